//! Asks at the moment at which a fault begins, when every report still says that all is well.

use std::assert_matches;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::cluster::{Cluster, Situation, TIME_TO_SHOW, injection};
use super::experiment::Experiment;
use crate::diagnosis::gate::{Permission, judge_since};
use crate::model::{Answer, Operation, Pace, Target, grammar};
use crate::raft::NodeId;
use crate::support::fault_pairs::Fault;
use crate::util::sweep::sweep;

fn healthy(seed: u64) -> Situation {
    Situation { voters: 3, learners: 0, faults: Vec::new(), seed }
}

/// Returns the faults that the nodes feel at once, each with a seed. A stalled disk shows only at the next write.
fn faults() -> impl Iterator<Item = (Fault, u64)> {
    let felt = Fault::all(3).into_iter().filter(|fault| injection(*fault).is_some());
    felt.zip(0..).step_by(sweep(4, 1)).filter(|(fault, _)| !matches!(fault, Fault::StallDisk(_)))
}

async fn wait(cluster: &Cluster, line: &str) -> Answer {
    let operation = grammar::parse(line).expect("the line should be valid");
    cluster.console.request(operation, None).await.expect("the console should answer")
}

#[tokio::test(start_paused = true)]
async fn no_yes_rests_on_evidence_from_before_a_fault() {
    for (fault, seed) in faults() {
        let mut cluster = Cluster::start(&healthy(seed)).await;
        cluster.begin(fault).await;

        // What was on its way when the fault began still arrives.
        sleep(Duration::from_millis(10)).await;
        let asked = Instant::now();
        let mut allowed = Vec::new();
        while asked.elapsed() < TIME_TO_SHOW {
            sleep(Duration::from_millis(250)).await;
            let (view, since) = (cluster.view(), Pace::REAL.to_cluster(asked.elapsed()));
            for member in 1..=3 {
                let ruling = judge_since(&view, &Operation::Crash(Target::Node(NodeId(member))), since);
                if ruling.permission == Permission::Yes && !allowed.contains(&member) {
                    allowed.push(member);
                }
            }
        }

        let situation = Situation { faults: vec![fault], ..healthy(seed) };
        let leader = cluster.owner.latest().leader().map(|leader| leader.id);
        for member in 1..=3 {
            let goes_on = Experiment::new(&situation, leader).accepts_write_after(&format!("crash n{member}"));
            assert!(goes_on || !allowed.contains(&member), "a wrong yes: {fault:?}, without n{member}");

            // A follower that is parted from its leader counts as behind, even if that leader is to stop.
            let is_parted = matches!(fault, Fault::OneWay(..) | Fault::Cut(..)) && fault.members().contains(&1);
            assert!(!goes_on || is_parted || allowed.contains(&member), "a needless no: {fault:?}, without n{member}");
        }
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn wait_healthy_ends_only_once_a_young_fault_is_repaired() {
    for (fault, seed) in faults() {
        let mut cluster = Cluster::start(&healthy(seed)).await;
        assert!(wait(&cluster, "wait healthy 3 timeout 3s").await.is_ok(), "seed {seed}");

        cluster.begin(fault).await;
        sleep(Duration::from_millis(10)).await;
        let answer = wait(&cluster, "wait healthy timeout 8s").await;
        let Answer::TimedOut { message } = answer else { panic!("{fault:?}: {answer:?}") };
        assert!(message.to_string().contains(&format!("n{}", fault.members()[0])), "{fault:?}: {message}");

        cluster.repair(fault).await;
        let answer = wait(&cluster, "wait healthy 3 timeout 8s").await;
        assert!(answer.is_ok(), "{fault:?}: {answer:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn learner_is_no_voter_for_a_wait_or_a_stop() {
    let cluster = Cluster::start(&Situation { voters: 2, learners: 1, ..healthy(0) }).await;
    assert!(wait(&cluster, "wait healthy 2").await.is_ok());
    let answer = wait(&cluster, "wait healthy 3 timeout 3s").await;
    assert_matches!(&answer, Answer::TimedOut { message } if message.to_string().ends_with("only 2 voters"));

    let view = cluster.view();
    assert!(
        crate::diagnosis::describe_stop(&view, None, NodeId(2))
            .starts_with("no: writes would stop, because n3 has no vote")
    );
    assert_eq!(crate::diagnosis::describe_stop(&view, None, NodeId(3)), "yes: writes continue");
}
