//! Replies that `nats.rs` and `read_only_servers.rs` recorded from real NATS, Vault, Nomad and Consul servers.

use raft_tui::engine::kind::EngineOptions;
use raft_tui::engine::polled::directory::Directory;
use raft_tui::engine::polled::json::go_duration;
use raft_tui::engine::polled::reading::{ListedMember, SourceError, SourceReading};
use raft_tui::engine::polled::snapshot;
use raft_tui::engine::polled::track::TrackSpec;
use raft_tui::engine::{nomad, vault};
use raft_tui::insight;
use raft_tui::model::{ClusterView, ConnectFailure};
use serde_json::{Value, json};

use crate::support::command::run;
use crate::support::recorded_nats::RecordedNats;

fn replies(name: &str) -> Value {
    let file = format!("{}/tests/fixtures/replies/{name}.json", env!("CARGO_MANIFEST_DIR"));
    serde_json::from_slice(&std::fs::read(file).expect("it is recorded")).expect("it is JSON")
}

fn view(replies: &Value, read: impl Fn(&Value) -> SourceReading) -> ClusterView {
    let spec = TrackSpec::new("recorded", &EngineOptions::default(), 5_000_000);
    let readings = replies.as_array().expect("a list").iter().map(read).collect();
    snapshot::view(&spec, &mut Directory::default(), readings, |_| {
        SourceError::new(ConnectFailure::Refused, "connection refused")
    })
}

#[test]
fn nomad_and_consul_are_judged_by_what_each_server_reports() {
    for engine in ["nomad", "consul"] {
        for (case, up, works) in [("healthy", 3, true), ("follower-killed", 2, true), ("quorum-lost", 1, false)] {
            let view =
                view(&replies(&format!("{engine}-{case}")), |reply| nomad::read::agent(reply).expect("a server"));
            assert_eq!(
                (view.nodes.len(), insight::up(&view), insight::verdict(&view).is_good()),
                (3, Some(up), works),
                "{engine} {case}"
            );
        }
    }
    assert!(
        nomad::read::agent(&json!({"stats": {"client": {}}})).is_err_and(|error| error.why.contains("client agent"))
    );
}

#[test]
fn a_sealed_vault_member_does_not_count() {
    let recorded = replies("vault-sealed");
    let listed = vault::read::members(&recorded["autopilot"], &recorded["ha"]).into_iter().zip(0..);
    let address = |reply: &Value| reply["address"].as_str().expect("an address").to_owned();
    let members: Vec<_> = listed
        .map(|((member, _), place)| ListedMember { id: address(&recorded["members"][place]), ..member })
        .collect();
    let view = view(&recorded["members"], |reply| {
        let health = serde_json::from_value(reply["health"].clone()).expect("it is complete");
        SourceReading {
            members: Some(members.clone()),
            ..vault::read::member(&address(reply), &health, &reply["leader"]).expect("a member")
        }
    });
    assert_eq!(view.nodes.iter().filter(|node| node.run_state.name() == "sealed").count(), 1);
    assert_eq!((insight::verdict(&view).name(), insight::tolerates(&view)), ("idle", Some(0)));
}

#[test]
fn durations_are_read_as_go_prints_them() {
    let read = ["0", "552µs", "1m2.5s", "never", "", "5"].map(go_duration);
    assert_eq!(read, [Some(0), Some(552), Some(62_500_000), None, None, None]);
}

#[test]
fn nats_groups_are_rated_by_their_majority() {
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
        status.has(&["shop:ORDERS/billing", "leader", "s0", "s1", "s2", "synced to disk only every 2m"]),
        "{status:?}"
    );
}
