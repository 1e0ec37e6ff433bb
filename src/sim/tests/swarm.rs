//! Runs a few seeds of every fault profile. CI runs tens of thousands with `raft-tui sim`.

use crate::sim::swarm::{self, SwarmTotals};
use crate::sim::{Limits, Profile};
use crate::util::sweep::sweep;

fn batch(profile: Profile, seeds: std::ops::Range<u64>) -> SwarmTotals {
    let mut batch = SwarmTotals::default();
    for seed in seeds {
        let report = swarm::run(seed, profile, &Limits::default());
        if let Some((violation, at_us)) = &report.violation {
            panic!("seed {seed} of {profile:?} at {at_us} us: {violation}");
        }
        batch.add(report);
    }
    batch
}

#[test]
fn fault_free_simulation_injects_no_faults_and_answers_client_requests() {
    let batch = batch(Profile::Quiet, 0..sweep(1, 10));
    assert_eq!(batch.faults, 0);
    assert!(batch.answered > sweep(100, 1_000), "{}", batch.answered);
}

#[test]
#[ignore = "slow"]
fn network_faults_cause_no_violations() {
    assert!(batch(Profile::Network, 0..sweep(3, 15)).faults > sweep(20, 100));
}

#[test]
fn crashes_cause_no_violations() {
    assert!(batch(Profile::Crash, 0..sweep(3, 15)).faults > sweep(10, 50));
}

#[test]
fn disk_faults_cause_no_violations() {
    assert!(batch(Profile::Disk, 0..sweep(3, 15)).faults > sweep(10, 50));
}

#[test]
#[ignore = "slow"]
fn combined_faults_cause_no_violations() {
    let batch = batch(Profile::Everything, 0..40);
    assert!(batch.faults > 1_000, "{}", batch.faults);
    let missing = batch.coverage.missing();
    // It takes about two thousand seeds to reach every situation. This test runs only forty, so
    // allow some to be missing.
    assert!(missing.len() < 25, "{:?}", missing.iter().map(|situation| situation.name()).collect::<Vec<_>>());
}

#[test]
#[ignore = "slow"]
fn all_cluster_sizes_run_without_violations() {
    for nodes in 1..=7 {
        let limits = Limits { nodes: Some(nodes), events: Some(3_000), ..Limits::default() };
        let report = swarm::run(100 + nodes, Profile::Everything, &limits);
        assert_eq!(report.violation, None, "{nodes} nodes");
    }
}
