//! Leaders that hand over: when they are terminated, and on request under load.
//!
//! `RAFT_TUI_TRANSFERS=50 tests/full.sh processes::hand_over --nocapture` makes so many of them, and says how long
//! clients waited, with links and disks that are slow on purpose; then the same with leaders that are killed. The goal for transfers is
//! five round trips and five syncs at the median: 200 ms.

use std::io::Write as _;

use raft_tui::check::history::{HistoryEvent, HistoryRecord};
use raft_tui::raft::Term;
use rustix::process::Signal;

use crate::support::load::Load;
use crate::support::nodes::Nodes;
use crate::support::program::Program;
use crate::support::wait::eventually;

/// Transfers of every test run.
const TRANSFERS: usize = 4;

fn leader(console: &mut Program) -> u64 {
    let said = console.good("wait leader");
    let text = said["text"].as_str().expect("a sentence");
    text.trim_start_matches('n').split(' ').next().and_then(|id| id.parse().ok()).expect("a node is named")
}

#[test]
fn a_leader_hands_over_when_it_is_terminated() {
    let mut nodes = Nodes::start(3, &[]);
    let mut console = nodes.console();
    let first = leader(&mut console);
    console.good("wait converged");
    assert!(nodes.terminate(first).success());
    assert!(nodes.log(first).contains("leadership was transferred"));
    let next = leader(&mut console);
    assert_ne!(next, first);
    // Who does not lead has nothing to hand over.
    let other = 6 - first - next;
    assert!(nodes.terminate(other).success());
    assert!(!nodes.log(other).contains("leadership was"));
}

#[test]
fn a_second_signal_ends_it_at_once() {
    // Nobody can take over while the others stand still; that takes an election timeout to notice.
    let mut nodes = Nodes::start(3, &["--election-timeout", "2s", "--heartbeat", "100ms"]);
    let mut console = nodes.console();
    let first = leader(&mut console);
    console.good("wait converged");
    let others: Vec<u64> = (1..=3).filter(|id| *id != first).collect();
    for id in &others {
        nodes.pause(*id);
    }
    nodes.signal(first, Signal::TERM);
    eventually!(nodes.log(first).contains("shutdown requested"), "the first signal was not taken");
    assert!(nodes.terminate(first).success());
    assert!(!nodes.log(first).contains("leadership was not transferred"), "it waited until the transfer had failed");
}

/// How long no write was acknowledged at each change of the leader, in milliseconds, the shortest first: the longest silence before
/// the first entry of its term was. A new leader may first answer for entries of the old one.
fn gaps(records: &[HistoryRecord]) -> Vec<u64> {
    let (mut gaps, mut longest_ns) = (Vec::new(), 0);
    let mut last: Option<(u64, Term)> = None;
    for record in records {
        let HistoryEvent::Ok { term: Some(term), .. } = record.event else { continue };
        if let Some((last_ns, newest)) = last {
            longest_ns = longest_ns.max(record.t_ns - last_ns);
            if term > newest {
                gaps.push(std::mem::take(&mut longest_ns) / 1_000_000);
            }
        }
        last = Some((record.t_ns, last.map_or(term, |(_, newest)| newest.max(term))));
    }
    gaps.sort_unstable();
    gaps
}

/// Changes the leader again and again while clients write; what they saw is judged.
fn under_load(times: usize, mut change: impl FnMut(&mut Nodes, &mut Program)) -> Vec<u64> {
    let mut nodes = Nodes::start(3, &[]);
    let mut console = nodes.console();
    console.good("delay all 10ms");
    console.good("slow-disk all 20ms");
    let load = Load::start(&nodes, &["--clients", "16", "--keys", "40", "--mix", "set=80,cas=10,incr=10"]);
    for number in 0..=times {
        // A few in a row, so that the leader is at work.
        for _ in 0..5 {
            console.good(&format!("submit SET changes {number}"));
        }
        if number < times {
            change(&mut nodes, &mut console);
        }
    }
    let (records, summary) = load.end();
    assert!(summary.ok > 0, "{summary:?}");
    let gaps = gaps(&records);
    let median = gaps.get(gaps.len() / 2);
    let _ = writeln!(
        std::io::stderr(),
        "no write was acknowledged for {median:?} ms at the median of {gaps:?}; {summary:?}"
    );
    gaps
}

#[test]
#[ignore = "slow"]
fn transfers_under_load_lose_nothing() {
    let asked = std::env::var("RAFT_TUI_TRANSFERS").ok().and_then(|text| text.parse().ok());
    let times = asked.unwrap_or(TRANSFERS);
    let gaps = under_load(times, |_, console| {
        console.good_soon("step-down");
    });
    // The first may be over before the clients have begun.
    assert!(gaps.len() + 1 >= times, "{gaps:?}");
    if asked.is_some() {
        under_load(times, |nodes, console| {
            let leader = leader(console);
            nodes.kill(leader);
            console.good("wait leader");
            nodes.restart(leader);
            console.good(&format!("wait applied n{leader} 1"));
        });
    }
}
