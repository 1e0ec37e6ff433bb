//! Members that change under load: whoever is killed in whichever phase of a change, and an operator's usual day.
//!
//! `RAFT_TUI_PHASE_KILLS=20 tests/full.sh processes::changes --nocapture` kills so often in each phase.

use std::io::Write as _;
use std::time::{Duration, Instant};

use crate::support::load::Load;
use crate::support::nodes::Nodes;
use crate::support::operator::Members;
use crate::support::program::Program;
use crate::support::wait::{TIMEOUT, eventually};

/// How far a new node has come that replaces another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The entry that adds it as a learner is in the leader's log.
    Added,
    /// It gets the log.
    CatchesUp,
    /// The joint configuration is in the leader's log.
    Joint,
    /// The joint configuration is committed, and the new one in the leader's log.
    New,
    /// The node that it replaces knows that it was removed.
    Removed,
}

impl Phase {
    const ALL: [Self; 5] = [Self::Added, Self::CatchesUp, Self::Joint, Self::New, Self::Removed];

    /// Whether a node has come to this phase, by what the nodes log. `since`: the bytes that were there before.
    fn is_reached(self, nodes: &Nodes, since: &[(u64, usize)], new: u64, old: u64) -> bool {
        let learner = format!("learners n{new}");
        let has = |id: u64, is_it: &dyn Fn(&str) -> bool| {
            let skipped = since.iter().find(|(known, _)| *known == id).map_or(0, |(_, bytes)| *bytes);
            nodes.log(id).get(skipped..).is_some_and(|new| new.lines().any(is_it))
        };
        let any = |is_it: &dyn Fn(&str) -> bool| nodes.ids().into_iter().any(|id| has(id, is_it));
        match self {
            Self::Added => any(&|line| line.contains(&learner)),
            Self::CatchesUp => has(new, &|line| line.contains(&learner)),
            Self::Joint => any(&|line| line.contains(" → ")),
            Self::New => any(&|line| {
                let members = line.split_once(" members ").map_or("", |(_, members)| members);
                members.contains(&format!("n{new}")) && !members.contains("learners") && !members.contains(" → ")
            }),
            Self::Removed => has(old, &|line| line.contains("removed by entry")),
        }
    }
}

/// Replaces a member, and kills nodes as soon as the change has come so far.
fn kill_in(phase: Phase, number: usize, nodes: &mut Nodes, console: &mut Program, operator: &mut Program) {
    let leader = console.leader().trim_start_matches('n').parse().expect("an id");
    let before = Members::of(console);
    let old = before.voters[number % before.voters.len()];
    let since: Vec<_> = nodes.ids().into_iter().map(|id| (id, nodes.log(id).len())).collect();
    let new = nodes.join();
    assert!(operator.write(&format!("member replace n{old} n{new} {}", nodes.peer_address(new))));
    let began = Instant::now();
    while !phase.is_reached(nodes, &since, new, old) {
        assert!(began.elapsed() < TIMEOUT, "{phase:?} is not reached: {:#?}", operator.last());
        std::thread::sleep(Duration::from_millis(1));
    }
    let mut victims = match number % 4 {
        0 => vec![leader],
        1 => nodes.ids(),
        2 => vec![new],
        _ => vec![leader, old],
    };
    victims.dedup();
    for id in &victims {
        nodes.kill(*id);
    }
    for id in &victims {
        nodes.restart(*id);
    }
    let answer = operator.answer().expect("it is answered");
    assert_eq!(answer["ok"], true, "{phase:?}, {victims:?} killed, n{leader} led: {answer}");
    // All may have been killed a moment ago.
    eventually!(
        console.ask(&format!("submit SET newest n{new}"))["ok"] == true,
        "nothing can be written: {:#?}",
        console.last()
    );
    let after = Members::of(console);
    let mut wanted = before.voters;
    wanted.retain(|id| *id != old);
    wanted.push(new);
    assert_eq!((after.voters, after.learners, after.is_joint), (wanted, Vec::new(), false), "{phase:?}");
    eventually!(nodes.take_removed().contains(&old), "n{old} does not end: {}", nodes.said(old));
}

#[test]
#[ignore = "slow"]
fn a_change_of_members_ends_whoever_is_killed_in_whichever_phase() {
    let times = std::env::var("RAFT_TUI_PHASE_KILLS").ok().and_then(|text| text.parse().ok()).unwrap_or(1);
    let mut nodes = Nodes::start(3, &["--log-level", "info,raft_tui::node=debug"]);
    let (mut console, mut operator) = (nodes.console(), nodes.console());
    let load = Load::start(&nodes, &["--clients", "4", "--rate", "100/s", "--keys", "10"]);
    for number in 0..times {
        for (place, phase) in Phase::ALL.into_iter().enumerate() {
            // So that each phase lasts for a while.
            console.good("delay all 10ms");
            console.good("slow-disk all 10ms");
            kill_in(phase, number + place, &mut nodes, &mut console, &mut operator);
        }
    }
    console.good("heal");
    let (_, summary) = load.end();
    let _ = writeln!(std::io::stderr(), "killed {times} times in each of {:?}: {summary:?}", Phase::ALL);
    let newest = nodes.ids().into_iter().max().expect("there are nodes");
    assert_eq!(console.value("read newest"), format!("n{newest}"));
    let status = console.good("status");
    assert_eq!(status["status"]["cluster"]["alarms"], serde_json::json!([]), "nobody led in the term of another");
}

/// Waits until a node has all that is applied now.
pub fn wait_caught_up(console: &mut Program, id: u64) {
    console.good("wait leader timeout 60s");
    let status = console.good("status");
    let applied =
        status["status"]["nodes"].as_array().into_iter().flatten().filter_map(|node| node["applied"].as_u64());
    let newest = applied.max().expect("one has applied something");
    console.good(&format!("wait applied n{id} {newest} timeout 60s"));
}

#[test]
#[ignore = "slow"]
fn a_day_of_an_operator_costs_no_client_an_operation() {
    let mut nodes = Nodes::start(5, &[]);
    let mut console = nodes.console();
    let load = Load::start(&nodes, &["--clients", "8", "--rate", "400/s", "--keys", "20"]);
    // One is replaced.
    let new = nodes.join();
    console.good(&format!("member replace n2 n{new} {}", nodes.peer_address(new)));
    // One moves to another address.
    assert!(nodes.terminate(3).success());
    nodes.relocate(3);
    nodes.restart(3);
    console.good(&format!("member move n3 {}", nodes.peer_address(3)));
    wait_caught_up(&mut console, 3);
    // Another one leads.
    let leader = console.leader();
    let next = if leader == "n4" { "n5" } else { "n4" };
    console.good_soon(&format!("transfer {next}"));
    assert_eq!(console.leader(), next);
    // All are started again, one by one.
    nodes.take_removed();
    for id in nodes.ids() {
        assert!(nodes.terminate(id).success(), "n{id} says {}", nodes.said(id));
        nodes.restart(id);
        wait_caught_up(&mut console, id);
    }
    let members = Members::of(&mut console);
    assert_eq!((members.voters, members.learners), (vec![1, 3, 4, 5, new], Vec::new()));
    let (_, summary) = load.end();
    let _ = writeln!(std::io::stderr(), "{summary:?}");
    assert!(summary.ok > 200 && summary.fail + summary.info == 0, "{summary:?}");
}

#[test]
fn a_node_that_moved_is_named_until_the_others_are_told() {
    let mut nodes = Nodes::start(3, &[]);
    let mut console = nodes.console();
    let moved = if console.leader() == "n3" { 2 } else { 3 };
    // Only an address in the log raises an alarm. An outdated `--peers` is reported in the log file.
    console.good(&format!("member move n{moved} {}", nodes.peer_address(moved)));
    console.good("wait converged timeout 60s");
    nodes.kill(moved);
    nodes.relocate(moved);
    nodes.restart(moved);
    let alarms = |console: &mut Program| console.good("status")["status"]["cluster"]["alarms"].to_string();
    let advice = format!("member move n{moved} {}", nodes.peer_address(moved));
    eventually!(alarms(&mut console).contains(&advice), "nobody says that n{moved} moved: {}", alarms(&mut console));
    console.good(&advice);
    console.good("wait converged timeout 60s");
    eventually!(alarms(&mut console) == "[]", "the alarm stays: {}", alarms(&mut console));
}
