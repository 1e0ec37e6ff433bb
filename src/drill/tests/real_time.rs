//! Tests that drills verify the faults of real in-process nodes.

use super::runner::{drill, run_on};
use crate::drill::report::verdict::DrillVerdict;
use crate::engine::native;
use crate::session::{Guard, Session};
use crate::support::session::{calm_cluster, without_injectors};

fn start() -> (Session, Guard) {
    let mut spec = calm_cluster(3);
    // The drills wait only a few seconds for a new leader.
    spec.timing.election_timeout_ticks = 50;
    native::start(spec).expect("the cluster starts")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn combined_network_faults_are_verified() {
    let step = "fault = [\"delay all 60ms\", \"loss all 5%\", \"duplicate all 5%\", \"reorder all 10%\"]\nttl = \"6s\"\n\
                expect = [\"leaders == 1 within 6s\"]";
    let report = run_on(start(), &drill("max_faults = 4", step)).await;
    assert_eq!(report.verdict, DrillVerdict::Held, "{report:#?}");
    let proof = report.steps[0].proof.as_ref().expect("the step should have a proof");
    for expected in ["longer", "were lost", "arrived twice", "were reordered"] {
        assert!(proof.evidence.contains(expected), "{proof:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn disk_corruption_and_bandwidth_faults_are_verified() {
    let step = "fault = \"stall-disk leader\"\nttl = \"8s\"\nexpect = [\"leader != target within 8s\"]\n\
                [[step]]\nfault = \"fill-disk follower\"\nttl = \"3s\"\nexpect = [\"presence target == halted within 3s\"]\n\
                [[step]]\nfault = \"corrupt all 5%\"\nttl = \"3s\"\nexpect = [\"leaders == 1 within 3s\"]\n\
                [[step]]\nfault = \"bandwidth follower 4kB/s\"\nttl = \"4s\"\nexpect = [\"leaders == 1 within 4s\"]";
    let report = run_on(start(), &drill("", step)).await;
    assert_eq!(report.verdict, DrillVerdict::Held, "{report:#?}");
    let proofs: Vec<_> = report.steps.iter().filter_map(|step| step.proof.as_ref()).collect();
    let [stalled, full, damaged, narrow] = proofs.as_slice() else { panic!("{report:#?}") };
    assert!(stalled.evidence.contains("the median wait for a disk write"), "{stalled:?}");
    assert!(full.evidence.contains("has restarted"), "{full:?}");
    assert!(damaged.evidence.contains("corrupted in transit"), "{damaged:?}");
    assert!(narrow.evidence.contains("carried"), "{narrow:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn ineffective_fault_makes_drill_inconclusive() {
    // The verdict must not depend on the condition. A healthy cluster fails `up == 0`, and meets
    // all the other conditions.
    let cases = [
        ("crash follower", "up == 0"),
        ("isolate follower", "leaders == 1"),
        ("slow-disk leader 400ms", "up == 3"),
        ("delay leader 100ms", "leaders == 1"),
        ("loss all 20%", "leaders == 1"),
        ("duplicate all 20%", "leaders == 1"),
        ("reorder all 20%", "leaders == 1"),
        ("corrupt all 5%", "leaders == 1"),
        ("bandwidth all 4kB/s", "leaders == 1"),
        ("stall-disk leader", "up == 3"),
        ("fill-disk follower", "up == 3"),
    ];
    let run = |(fault, expected): &(&str, &str)| {
        let fault = (*fault).to_owned();
        let expected = (*expected).to_owned();
        async move {
            let step = format!("fault = \"{fault}\"\nttl = \"3s\"\nexpect = [\"{expected}\"]");
            let (session, guard) = start();
            let report = run_on((without_injectors(session), guard), &drill("", &step)).await;
            assert_eq!(report.verdict, DrillVerdict::Inconclusive, "{fault}: {report:#?}");
            assert!(report.reason.contains("could not be verified"), "{fault}: {report:#?}");
        }
    };
    // Limit the concurrency, because a cluster that is starved of CPU never reaches steady state.
    for some in cases.chunks(4) {
        futures_util::future::join_all(some.iter().map(run)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn freezing_a_node_in_this_process_is_proved_by_its_silence() {
    let step = "fault = \"freeze leader\"\nttl = \"5s\"\nexpect = [\"leader != target within 5s\"]";
    let report = run_on(start(), &drill("", step)).await;
    assert_eq!(report.verdict, DrillVerdict::Held, "{report:#?}");
}
