//! Tests the real binary against replies that `nats.rs` recorded from NATS servers.

use crate::support::command::run;
use crate::support::recorded_nats::RecordedNats;

#[test]
#[ignore = "real time"]
fn nats_group_warns_on_lost_follower_and_is_critical_without_quorum() {
    for (case, state) in [("healthy", "ok"), ("follower-killed", "warning"), ("quorum-lost", "critical")] {
        let nats = RecordedNats::start(case);
        let report = run(&["groups", "-o", "json", "--endpoints", &nats.endpoints()]).json();
        let states: Vec<_> = report["groups"].as_array().unwrap().iter().map(|group| &group["state"]).collect();
        assert_eq!(states, [state; 4], "{case}: {report}");
    }
}

#[test]
fn nats_consumer_is_found_by_name() {
    let nats = RecordedNats::start("healthy");
    let status = run(&["status", "--group", "ORDERS/billing", "--endpoints", &nats.endpoints()]);
    assert!(
        status.contains_all(&["shop:ORDERS/billing", "leader", "s0", "s1", "s2", "synced to disk only every 2m"]),
        "{status:?}"
    );
}
