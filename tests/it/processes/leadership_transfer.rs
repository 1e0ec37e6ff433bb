//! Tests leadership transfers, both at shutdown and on request under load.
//!
//! `RAFT_TUI_TRANSFERS` sets the number of transfers. Setting it also adds a comparison run, which
//! kills the leader instead of transferring leadership.
//!
//! Links and disks are slowed down on purpose. With `--nocapture`, the test prints how long clients
//! had to wait. The median transfer should take at most five round trips and five syncs, which is
//! 200 ms.

use std::io::Write as _;

use raft_tui::raft::Term;
use raft_tui::safety::history::{HistoryEvent, HistoryRecord};
use rustix::process::Signal;

use crate::support::load::Load;
use crate::support::nodes::{FAILOVER, Nodes};
use crate::support::program::Program;
use crate::support::wait::eventually;

/// The default number of leadership transfers.
const TRANSFERS: usize = 4;

fn leader(console: &mut Program) -> u64 {
    let answer = console.request_ok("wait leader");
    let text = answer["text"].as_str().expect("the field should be a string");
    text.trim_start_matches('n')
        .split(' ')
        .next()
        .and_then(|id| id.parse().ok())
        .expect("the answer should name a node")
}

#[test]
#[ignore = "real time"]
fn leader_transfers_leadership_on_sigterm() {
    let mut nodes = Nodes::start(3, FAILOVER);
    let mut console = nodes.console();
    let first = leader(&mut console);
    console.request_ok("wait converged");
    assert!(nodes.terminate(first).success());
    assert!(nodes.log(first).contains("leadership was transferred"));
    let next = leader(&mut console);
    assert_ne!(next, first);
    let why = || nodes.command("why").arg("elections").output().expect("the command should run").stdout;
    let cause = format!("n{first} handed over to n{next}");
    eventually!(String::from_utf8_lossy(&why()).contains(&cause), "`why elections` should name the handover");
    // A follower does not attempt a transfer when it is terminated.
    let other = 6 - first - next;
    assert!(nodes.terminate(other).success());
    assert!(!nodes.log(other).contains("leadership was"));
}

#[test]
#[ignore = "real time"]
fn second_sigterm_skips_leadership_transfer() {
    // The followers are paused below, so the first SIGTERM starts a leadership transfer that hangs
    // for a whole election timeout. Make that timeout long enough to send the second SIGTERM.
    let mut nodes = Nodes::start(3, &["--election-timeout", "2s", "--heartbeat", "100ms"]);
    let mut console = nodes.console();
    let first = leader(&mut console);
    console.request_ok("wait converged");
    let others: Vec<u64> = (1..=3).filter(|id| *id != first).collect();
    for id in &others {
        nodes.pause(*id);
    }
    nodes.signal(first, Signal::TERM);
    eventually!(nodes.log(first).contains("shutdown requested"), "the first signal was not handled");
    assert!(nodes.terminate(first).success());
    assert!(!nodes.log(first).contains("leadership was not transferred"), "the node should not wait for the transfer");
}

/// Returns the write outage of each leader change, in milliseconds and in ascending order.
///
/// A new leader may first acknowledge writes from the old term, so the outage need not be the gap
/// right before the new term's first write. It is measured as the longest gap between
/// acknowledgements since the previous term change.
fn gaps(records: &[HistoryRecord]) -> Vec<u64> {
    let mut gaps = Vec::new();
    let mut longest_ns = 0;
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

/// Calls `change` repeatedly to move the leadership under load, and checks the client history.
/// Returns the durations of the resulting outages.
fn under_load(times: usize, mut change: impl FnMut(&mut Nodes, &mut Program)) -> Vec<u64> {
    let mut nodes = Nodes::start(3, FAILOVER);
    let mut console = nodes.console();
    console.request_ok("delay all 10ms");
    console.request_ok("slow-disk all 20ms");
    let load = Load::start(&nodes, &["--clients", "16", "--keys", "40", "--mix", "set=80,cas=10,incr=10"]);
    for number in 0..=times {
        // Commit a few writes, so that the leader is established before the next change.
        for _ in 0..5 {
            console.request_ok(&format!("submit SET changes {number}"));
        }
        if number < times {
            change(&mut nodes, &mut console);
        }
    }
    let (records, summary) = load.finish();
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
#[ignore = "real time"]
fn transfers_under_load_lose_no_writes() {
    let requested = std::env::var("RAFT_TUI_TRANSFERS").ok().and_then(|text| text.parse().ok());
    let times = requested.unwrap_or(TRANSFERS);
    let gaps = under_load(times, |_, console| {
        console.transfer_with_retries("step-down");
    });
    // Allow one outage fewer than there were transfers, because the first transfer may finish
    // before the clients start.
    assert!(gaps.len() + 1 >= times, "{gaps:?}");
    if requested.is_some() {
        under_load(times, |nodes, console| {
            let leader = leader(console);
            nodes.kill(leader);
            console.request_ok("wait leader");
            nodes.restart(leader);
            console.request_ok(&format!("wait applied n{leader} 1"));
        });
    }
}
