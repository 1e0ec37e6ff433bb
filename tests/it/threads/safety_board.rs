//! The board of a session over real nodes, under the faults that show five bugs: with a bug compiled in and chosen it turns
//! red, and without it stays green. `processes::museum` runs the red half, a process for each bug.

use raft_tui::engine::native::Spec;
use raft_tui::model::{ClusterView, Request, SafetyVerdict, grammar};
use raft_tui::raft::NodeId;

use crate::support::session::Driven;

/// What is done to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Hardship {
    /// Each write of a follower takes long, so that what is acknowledged and what is durable can differ.
    SlowDisks,
    /// A leader that was cut off comes back with entries that others have replaced.
    FormerLeader,
    /// A leader that was cut off is asked to read before it knows that there is another.
    StaleReads,
    /// Nodes restart one after the other, while others write.
    Restarts,
}

const ALL: [Hardship; 4] = [Hardship::SlowDisks, Hardship::FormerLeader, Hardship::StaleReads, Hardship::Restarts];

/// Real nodes with real disks, at the speed of real time.
fn start(seed: u64) -> Driven {
    Driven::start(Spec { seed, client_timeout_ticks: 100, ..Spec::new(3).real_time() })
}

fn leader(cluster: &Driven) -> NodeId {
    cluster.view().leader().map_or(NodeId(1), |leader| leader.id)
}

/// Asks, and does not wait for the answer: nobody may be there to give one.
async fn send(cluster: &Driven, line: &str) {
    let operation = grammar::parse(line).expect("it is an operation");
    cluster.session.operations.send(Request::new(0, operation)).await.expect("the cluster listens");
}

/// Until some node can be asked; a broken cluster may have none.
async fn wait_for_a_leader(cluster: &mut Driven) {
    cluster.ask("wait leader timeout 5s").await;
}

async fn once(cluster: &mut Driven, hardship: Hardship, number: u64) {
    wait_for_a_leader(cluster).await;
    cluster.ask(&format!("submit SET a {number}")).await;
    let led = leader(cluster);
    match hardship {
        Hardship::SlowDisks => {
            let follower = if led == NodeId(1) { 2 } else { 1 };
            cluster.ask(&format!("slow-disk n{follower} 200ms")).await;
            for value in 0..4 {
                cluster.ask(&format!("submit SET b {value}")).await;
            }
            cluster.ask("wait converged timeout 5s").await;
            cluster.ask(&format!("slow-disk n{follower} 0ms")).await;
        }
        Hardship::FormerLeader => {
            cluster.ask(&format!("isolate {led}")).await;
            // More than the others write meanwhile, so that there is something in the place of each of their entries.
            for value in 0..9 {
                send(cluster, &format!("submit via {led} SET lost {value}")).await;
            }
            wait_for_a_leader(cluster).await;
            for value in 0..4 {
                cluster.ask(&format!("submit SET c {value}")).await;
            }
            cluster.ask("heal").await;
            cluster.ask("wait converged timeout 5s").await;
        }
        Hardship::StaleReads => {
            // Slowly enough to ask the old leader between the first write of the new one and its own step down.
            cluster.ask("pace 1/10").await;
            cluster.ask(&format!("isolate {led}")).await;
            wait_for_a_leader(cluster).await;
            cluster.ask(&format!("submit SET a {number}x")).await;
            for _ in 0..4 {
                send(cluster, &format!("read via {led} a")).await;
            }
            cluster.ask("pace real").await;
            cluster.ask("heal").await;
            cluster.ask("wait converged timeout 5s").await;
        }
        Hardship::Restarts => {
            for node in 1..=3 {
                cluster.ask(&format!("crash n{node}")).await;
                cluster.ask(&format!("restart n{node}")).await;
                wait_for_a_leader(cluster).await;
                cluster.ask(&format!("submit SET d {number}{node}")).await;
            }
            cluster.ask("wait converged timeout 5s").await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn correct_nodes_stay_safe_under_the_faults_that_show_bugs() {
    let mut cluster = start(1);
    for hardship in ALL {
        for number in 0..2 {
            once(&mut cluster, hardship, number).await;
        }
        let board = cluster.view().safety.clone();
        assert_eq!(board.violations().count(), 0, "{hardship:?}: {board:#?}");
    }
    cluster.all_good(&["wait leader", "wait converged", "submit SET e 1"]).await;
    assert_eq!(cluster.value("read e").await, "1");
    let all_hold = |view: &ClusterView| view.safety.rules.iter().all(|line| line.verdict == SafetyVerdict::Ok);
    let safety = cluster.until("all rules hold", all_hold).await.safety.clone();
    assert!(safety.rules.iter().all(|line| line.checks > 0), "{safety:#?}");
    assert_eq!((safety.covered, safety.members), (3, 3));
    cluster.end().await;
}

/// Bugs, and what shows each.
#[cfg(feature = "mutants")]
const BUGS: [(&str, Hardship); 5] = [
    ("ack_before_sync", Hardship::SlowDisks),
    ("commit_beyond_verified", Hardship::FormerLeader),
    ("keep_conflicting_suffix", Hardship::FormerLeader),
    ("read_without_quorum", Hardship::StaleReads),
    ("nondeterministic_apply", Hardship::Restarts),
];

/// A minute of cluster time.
#[cfg(feature = "mutants")]
const FOUND_WITHIN_US: u64 = 60_000_000;

/// A chosen bug is one of the whole process, so this test needs one of its own.
#[cfg(feature = "mutants")]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a process of its own and the name of a bug"]
async fn the_chosen_bug_turns_the_board_red() {
    let name = std::env::var(crate::support::mutants::VARIANT).expect("the environment names a bug");
    let (_, hardship) = BUGS.into_iter().find(|(bug, _)| *bug == name).expect("it is one of five");
    crate::support::mutants::activate_from_env();
    let mut cluster = start(u64::from(std::process::id()));
    let mut number = 0;
    loop {
        let view = cluster.view();
        if let Some(line) = view.safety.violations().next() {
            println!("{name} after {:.1} s: {}: {}", view.now_us as f64 / 1e6, line.rule.name(), line.verdict);
            break;
        }
        assert!(view.now_us < FOUND_WITHIN_US, "{name} is not seen: {:#?}", view.safety);
        once(&mut cluster, hardship, number).await;
        number += 1;
    }
}
