//! Destructive advice is given only with evidence, on every engine.

use std::sync::Arc;

use crate::engine::{EngineDescriptor, EngineOptions, consul, etcd, nomad, vault};
use crate::insight::diagnose_topic;
use crate::model::{ClusterView, ConnectFailure, ConnectionInfo, DatabaseSize, EngineInfo, RunState, Topic};
use crate::support::views::{change, healthy};

/// Returns three nodes led by n3. `None` selects the native engine.
fn cluster(engine: Option<&'static EngineDescriptor>) -> ClusterView {
    let info = engine.map_or_else(EngineInfo::native, |engine| engine.configure(EngineOptions::default()).info);
    ClusterView { engine: Arc::new(info), ..healthy(3) }
}

fn advice(view: &ClusterView) -> String {
    diagnose_topic(view, Topic::parse("").expect("the empty topic should mean writes"))
        .next_step
        .map(|step| step.to_string())
        .unwrap_or_default()
}

fn disconnect(view: &mut ClusterView, index: usize, failure: ConnectFailure) {
    view.nodes[index].run_state = RunState::Unreachable { since_us: 1, reason: "no connection".into() };
    view.nodes[index].connection = Some(ConnectionInfo {
        address: "host:1".into(),
        failure: Some(failure),
        age_us: Some(9_000_000),
        ..ConnectionInfo::default()
    });
}

#[test]
fn removal_is_offered_only_if_port_is_closed_and_leader_lost_contact() {
    for (engine, command) in [
        (None, "member replace n1"),
        (Some(&etcd::ENGINE), "member remove n1"),
        (Some(&vault::ENGINE), "remove-peer n1"),
        (Some(&nomad::ENGINE), "remove-peer -peer-id n1"),
        (Some(&consul::ENGINE), "remove-peer -id n1"),
    ] {
        for (failure, silent_ticks, is_offered) in [
            (ConnectFailure::Refused, 500, true),
            (ConnectFailure::Refused, 0, false),
            (ConnectFailure::Timeout, 500, false),
            (ConnectFailure::Tls, 500, false),
            (ConnectFailure::Denied, 500, false),
        ] {
            let mut view = cluster(engine);
            change(&mut view.nodes[2], |report| report.status.peers[0].silent_ticks = silent_ticks);
            disconnect(&mut view, 0, failure);
            assert_eq!(advice(&view).contains(command), is_offered, "{failure:?}: {}", advice(&view));
        }
    }
}

#[test]
fn recovery_is_not_offered_while_a_majority_is_intact() {
    for (engine, command) in [
        (None, "raft-tui recover"),
        (Some(&etcd::ENGINE), "--bump-revision 1000000000 --mark-compacted"),
        (Some(&vault::ENGINE), "peers.json"),
        (Some(&nomad::ENGINE), "peers.json"),
    ] {
        let mut view = cluster(engine);
        change(&mut view.nodes[0], |report| {
            report.status.leader = None;
            report.metrics.since_leader_us = 9_000_000;
        });
        disconnect(&mut view, 1, ConnectFailure::Refused);
        disconnect(&mut view, 2, ConnectFailure::Refused);
        let text = advice(&view);
        assert!(text.starts_with("start n2 n3. Only if their data is lost") && text.contains(command), "{text}");
        view.nodes[1].run_state = RunState::Paused;
        assert!(!advice(&view).contains(command));
    }
}

#[test]
fn defragmentation_is_offered_only_while_all_members_respond() {
    let mut view = cluster(Some(&etcd::ENGINE));
    view.nodes[1].vitals.database =
        Some(DatabaseSize { bytes: 1 << 30, in_use_bytes: Some(1 << 20), quota_bytes: Some(2 << 30), growth: None });
    assert!(advice(&view).contains("defrag --command-timeout"));
    disconnect(&mut view, 0, ConnectFailure::Timeout);
    assert!(!advice(&view).contains("defrag"));
}
