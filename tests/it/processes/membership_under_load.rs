//! Tests membership changes under load, including node crashes in each phase of a change.
//!
//! `RAFT_TUI_PHASE_KILLS` sets the number of kills per phase.

use std::io::Write as _;
use std::time::{Duration, Instant};

use crate::support::load::Load;
use crate::support::nodes::{FAILOVER, Nodes};
use crate::support::operator::Members;
use crate::support::program::Program;
use crate::support::wait::{TIMEOUT, eventually};

/// A phase in the replacement of one member by a new node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The leader has appended the entry that adds the new node as a learner.
    Added,
    /// The new node is receiving the log.
    CatchingUp,
    /// The joint configuration is in the leader's log.
    Joint,
    /// The joint configuration is committed, and the leader has appended the final configuration.
    New,
    /// The replaced node has learned of its removal.
    Removed,
}

impl Phase {
    const ALL: [Self; 5] = [Self::Added, Self::CatchingUp, Self::Joint, Self::New, Self::Removed];

    /// Returns whether the nodes' text logs show that the membership change has reached this phase.
    /// `since` pairs each node ID with the byte offset at which to start reading its log.
    fn is_reached(self, nodes: &Nodes, since: &[(u64, usize)], new: u64, old: u64) -> bool {
        let learner = format!("learners n{new}");
        let has = |id: u64, matches: &dyn Fn(&str) -> bool| {
            let skipped = since.iter().find(|(known, _)| *known == id).map_or(0, |(_, bytes)| *bytes);
            nodes.log(id).get(skipped..).is_some_and(|new| new.lines().any(matches))
        };
        let any = |matches: &dyn Fn(&str) -> bool| nodes.ids().into_iter().any(|id| has(id, matches));
        match self {
            Self::Added => any(&|line| line.contains(&learner)),
            Self::CatchingUp => has(new, &|line| line.contains(&learner)),
            Self::Joint => any(&|line| line.contains(" → ")),
            Self::New => any(&|line| {
                let members = line.split_once(" members ").map_or("", |(_, members)| members);
                members.contains(&format!("n{new}")) && !members.contains("learners") && !members.contains(" → ")
            }),
            Self::Removed => has(old, &|line| line.contains("removed by entry")),
        }
    }
}

/// Replaces a member, and kills some nodes as soon as the change reaches `phase`.
fn kill_during(phase: Phase, number: usize, nodes: &mut Nodes, console: &mut Program, operator: &mut Program) {
    let leader = console.leader().trim_start_matches('n').parse().expect("the node id should parse");
    let before = Members::fetch(console);
    let old = before.voters[number % before.voters.len()];
    let since: Vec<_> = nodes.ids().into_iter().map(|id| (id, nodes.log(id).len())).collect();
    let new = nodes.join();
    assert!(operator.write(&format!("member replace n{old} n{new} {}", nodes.peer_address(new))));
    let started = Instant::now();
    while !phase.is_reached(nodes, &since, new, old) {
        assert!(started.elapsed() < TIMEOUT, "{phase:?} is not reached: {:#?}", operator.recent_output());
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
    let answer = operator.answer().expect("the program should answer");
    assert_eq!(answer["ok"], true, "{phase:?}, {victims:?} killed, n{leader} led: {answer}");
    // Retry the write, because all nodes may have just been restarted.
    eventually!(
        console.request(&format!("submit SET newest n{new}"))["ok"] == true,
        "nothing can be written: {:#?}",
        console.recent_output()
    );
    let after = Members::fetch(console);
    let mut expected = before.voters;
    expected.retain(|id| *id != old);
    expected.push(new);
    assert_eq!((after.voters, after.learners, after.is_joint), (expected, Vec::new(), false), "{phase:?}");
    eventually!(nodes.take_removed().contains(&old), "n{old} is still running: {}", nodes.stderr_tail(old));
}

#[test]
#[ignore = "real time"]
fn member_replacement_survives_kills_in_every_phase() {
    let times = std::env::var("RAFT_TUI_PHASE_KILLS").ok().and_then(|text| text.parse().ok()).unwrap_or(1);
    let mut nodes = Nodes::start(3, &[FAILOVER, &["--log-level", "info,raft_tui::node=debug"]].concat());
    let mut console = nodes.console();
    let mut operator = nodes.console();
    let load = Load::start(&nodes, &["--clients", "4", "--rate", "100/s", "--keys", "10"]);
    for number in 0..times {
        for (index, phase) in Phase::ALL.into_iter().enumerate() {
            // Slow down links and disks, so that each phase lasts long enough to be observed.
            console.request_ok("delay all 10ms");
            console.request_ok("slow-disk all 10ms");
            kill_during(phase, number + index, &mut nodes, &mut console, &mut operator);
        }
    }
    console.request_ok("heal");
    let (_, summary) = load.finish();
    let _ = writeln!(std::io::stderr(), "killed {times} times in each of {:?}: {summary:?}", Phase::ALL);
    let newest = nodes.ids().into_iter().max().expect("the cluster should have nodes");
    assert_eq!(console.value("read newest"), format!("n{newest}"));
    let status = console.request_ok("status");
    let alarms = status["status"]["cluster"]["alarms"].as_array().expect("the status should list alarms");
    // A node that wins several elections is killed each time, and is rightly reported for its restarts. The
    // others measure speed, which this test has lowered, and which a busy machine lowers further.
    let true_kinds = ["restarts", "slow-process", "slow-network", "slow-disk", "late-messages"];
    let is_true = |alarm: &serde_json::Value| true_kinds.iter().any(|kind| alarm["kind"] == *kind);
    assert!(alarms.iter().all(is_true), "there should be no other alarms: {alarms:?}");
}

/// Waits until node `id` reaches the highest index that any node has applied so far.
pub fn wait_caught_up(console: &mut Program, id: u64) {
    console.request_ok("wait leader timeout 60s");
    let status = console.request_ok("status");
    let applied =
        status["status"]["nodes"].as_array().into_iter().flatten().filter_map(|node| node["applied"].as_u64());
    let newest = applied.max().expect("a node should report its applied index");
    console.request_ok(&format!("wait applied n{id} {newest} timeout 60s"));
}

#[test]
#[ignore = "real time"]
fn routine_maintenance_fails_no_client_operation() {
    let mut nodes = Nodes::start(5, &[]);
    let mut console = nodes.console();
    let load = Load::start(&nodes, &["--clients", "8", "--rate", "400/s", "--keys", "20"]);
    load.wait_for_successes(1);
    // Replace a member.
    let new = nodes.join();
    console.request_ok(&format!("member replace n2 n{new} {}", nodes.peer_address(new)));
    // Move a member to another address.
    assert!(nodes.terminate(3).success());
    nodes.relocate(3);
    nodes.restart(3);
    console.request_ok(&format!("member move n3 {}", nodes.peer_address(3)));
    wait_caught_up(&mut console, 3);
    // Transfer leadership.
    let leader = console.leader();
    let next = if leader == "n4" { "n5" } else { "n4" };
    console.transfer_with_retries(&format!("transfer {next}"));
    assert_eq!(console.leader(), next);
    // Restart all nodes, one at a time.
    nodes.take_removed();
    for id in nodes.ids() {
        load.wait_for_successes(40 * id);
        assert!(nodes.terminate(id).success(), "n{id} failed: {}", nodes.stderr_tail(id));
        nodes.restart(id);
        wait_caught_up(&mut console, id);
    }
    let members = Members::fetch(&mut console);
    assert_eq!((members.voters, members.learners), (vec![1, 3, 4, 5, new], Vec::new()));
    let (_, summary) = load.finish();
    let _ = writeln!(std::io::stderr(), "{summary:?}");
    assert!(summary.ok > 200 && summary.fail + summary.info == 0, "{summary:?}");
}

#[test]
#[ignore = "real time"]
fn moved_node_raises_alarm_until_its_address_is_updated() {
    let mut nodes = Nodes::start(3, FAILOVER);
    let mut console = nodes.console();
    let moved = if console.leader() == "n3" { 2 } else { 3 };
    // Record the node's current address in the Raft log, because only an address from there raises
    // an alarm once it is outdated. An outdated address from `--peers` is merely logged.
    console.request_ok(&format!("member move n{moved} {}", nodes.peer_address(moved)));
    console.request_ok("wait converged timeout 60s");
    nodes.kill(moved);
    nodes.relocate(moved);
    nodes.restart(moved);
    let alarms = |console: &mut Program| console.request_ok("status")["status"]["cluster"]["alarms"].to_string();
    let advice = format!("member move n{moved} {}", nodes.peer_address(moved));
    eventually!(
        alarms(&mut console).contains(&advice),
        "no alarm reports that n{moved} moved: {}",
        alarms(&mut console)
    );
    console.request_ok(&advice);
    console.request_ok("wait converged timeout 60s");
    eventually!(alarms(&mut console) == "[]", "the alarm stays: {}", alarms(&mut console));
}
