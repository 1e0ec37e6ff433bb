//! Destructive advice is given only with evidence, on every engine.

use std::sync::Arc;
use std::time::Duration;

use crate::diagnosis::group_list::GroupAssessor;
use crate::diagnosis::report::why::WhyDocument;
use crate::diagnosis::{Kind, diagnose};
use crate::engine::{ENGINES, EngineDescriptor, EngineOptions, consul, etcd, nats, nomad, vault};
use crate::model::{
    Alarm, AlarmKind, Cause, ClusterView, ConnectFailure, ConnectionInfo, DatabaseSize, EngineInfo, Figure, Hosting,
    Limits, MemberLabel, PeerContact, Repair, RunState, Topic,
};
use crate::raft::{Configuration, Index, NodeId};
use crate::support::views::{change, healthy};
use crate::util::time::{ClusterDuration, ClusterTime, RealTime};

/// Returns three nodes led by n3. `None` selects the native engine.
fn cluster(engine: Option<&'static EngineDescriptor>) -> ClusterView {
    let info = engine.map_or_else(EngineInfo::native, |engine| engine.configure(EngineOptions::default()).info);
    ClusterView { engine: Arc::new(info), ..healthy(3) }
}

fn advice(view: &ClusterView) -> String {
    WhyDocument::of(view, Topic::Writes)
        .lines()
        .into_iter()
        .filter_map(|line| Some(line.strip_prefix("next: ")?.to_owned()))
        .collect()
}

fn disconnect(view: &mut ClusterView, index: usize, failure: ConnectFailure) {
    view.nodes[index].run_state =
        RunState::Unreachable { since: RealTime::from_micros(1), reason: "no connection".into() };
    view.nodes[index].connection = Some(ConnectionInfo {
        address: "host:1".into(),
        failure: Some(failure),
        age: Some(Duration::from_secs(9)),
        ..ConnectionInfo::default()
    });
}

#[test]
fn removal_is_offered_only_if_member_is_unreachable_and_leader_lost_contact() {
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
            (ConnectFailure::Timeout, 500, true),
            (ConnectFailure::Timeout, 0, false),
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
fn member_that_peers_call_active_is_frozen_if_its_leader_receives_nothing() {
    for (silent_ticks, step) in [(0, "its peers still hear from it"), (500, "it is frozen")] {
        let mut view = cluster(Some(&etcd::ENGINE));
        view.real_now += Duration::from_secs(30);
        change(&mut view.nodes[2], |report| report.status.peers[0].silent_ticks = silent_ticks);
        disconnect(&mut view, 0, ConnectFailure::NoAnswer);
        view.nodes[0].connection.as_mut().unwrap().indirect.peers =
            Some(PeerContact::Within(ClusterDuration::from_secs(5)));
        assert!(advice(&view).contains(step), "{}", advice(&view));
    }
}

#[test]
fn recovery_is_not_offered_while_a_majority_is_intact() {
    for (engine, command) in [
        (None, "recover the cluster from n1"),
        (Some(&etcd::ENGINE), "docs/guide/etcd.md"),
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
        let (first, last_resort) = text.split_once("Only if their data is lost").unwrap();
        assert!(first.starts_with("start n2 n3") && last_resort.contains(command), "{text}");
        view.nodes[1].run_state = RunState::Paused;
        assert!(!advice(&view).contains(command));
    }
}

#[test]
fn recovery_is_not_offered_while_a_stranger_answers_for_a_missing_voter() {
    for stranger in [NodeId(2), NodeId(3)] {
        let mut view = cluster(None);
        change(&mut view.nodes[0], |report| {
            report.status.leader = None;
            report.metrics.since_leader_us = 9_000_000;
        });
        disconnect(&mut view, 1, ConnectFailure::Refused);
        disconnect(&mut view, 2, ConnectFailure::Refused);
        view.alarms.push(Alarm { about: stranger, ..Alarm::of_kind(NodeId(1), AlarmKind::Identity, String::new()) });
        let text = advice(&view);
        assert!(text.contains(&format!("settings of {stranger}")) && !text.contains("recover"), "{text}");
    }
}

#[test]
fn defragmentation_is_offered_only_while_all_members_respond() {
    let mut view = cluster(Some(&etcd::ENGINE));
    view.nodes[1].vitals.database =
        Some(DatabaseSize { bytes: 1 << 30, in_use_bytes: Some(1 << 20), quota_bytes: Some(2 << 30), growth: None });
    assert!(advice(&view).contains("defrag --command-timeout"));
    disconnect(&mut view, 0, ConnectFailure::Timeout);
    assert!(advice(&view).contains("bring all members back") && !advice(&view).contains("defrag --"));
}

#[test]
fn reclaim_is_not_advised_for_a_database_that_is_full_of_live_keys() {
    let mut view = cluster(Some(&etcd::ENGINE));
    for (in_use_mib, compacted, is_reclaim) in [(55, 5_000.0, false), (55, 0.0, true), (40, 5_000.0, true)] {
        let vitals = &mut view.nodes[1].vitals;
        vitals.database = Some(DatabaseSize {
            bytes: 56 << 20,
            in_use_bytes: Some(in_use_mib << 20),
            quota_bytes: Some(64 << 20),
            growth: None,
        });
        vitals.figures =
            [(Figure::Revision, 5_003.0), (Figure::CompactedRevision, compacted), (Figure::Keys, 900.0)].into();
        let text = advice(&view);
        assert_eq!(text.starts_with("reclaim space"), is_reclaim, "{text}");
        assert!(text.contains("delete keys") && text.contains("--quota-backend-bytes"), "{text}");
    }
}

#[test]
fn each_of_two_faults_gets_its_step() {
    let mut view = cluster(None);
    change(&mut view.nodes[2], |report| report.status.peers[0].silent_ticks = 500);
    disconnect(&mut view, 0, ConnectFailure::Refused);
    view.nodes[1].vitals.sync.p99 = Some(Duration::from_millis(900));
    let text = advice(&view);
    assert!(text.starts_with("start n1") && text.contains("why the disk of n2 is slow"), "{text}");
}

#[test]
fn expired_server_certificate_is_the_fault_of_its_member() {
    let mut view = cluster(Some(&etcd::ENGINE));
    disconnect(&mut view, 0, ConnectFailure::Expired { days_left: -3 });
    let answer = WhyDocument::of(&view, Topic::Writes);
    assert!(answer.text.starts_with("the server certificate of n1 has expired"), "{}", answer.text);
    assert_eq!(diagnose(&view, None).findings.len(), 1, "{answer:?}");
    assert!(advice(&view).contains("both its server and its peer certificate"));
    assert_eq!(crate::diagnosis::WorstFigures::of(&view).certificate_days, Some(-3));
}

fn pending_label() -> MemberLabel {
    MemberLabel { name: "n1".into(), native_id: "1".into(), pending_address: Some("host:2".into()), verbatim: None }
}

#[test]
fn every_step_for_a_member_that_is_down_leads_to_its_log() {
    type Fault = fn(&mut ClusterView);
    let faults: [(&str, Fault); 9] = [
        ("crashed", |view| view.nodes[0].run_state = RunState::Crashed { at: RealTime::from_micros(1) }),
        ("halted", |view| view.nodes[0].run_state = RunState::Halted { reason: "a reason".into(), cause: None }),
        ("refuses connections", |view| disconnect(view, 0, ConnectFailure::Refused)),
        ("times out", |view| disconnect(view, 0, ConnectFailure::Timeout)),
        ("frozen", |view| disconnect(view, 0, ConnectFailure::NoAnswer)),
        ("never joined", |view| {
            disconnect(view, 0, ConnectFailure::Refused);
            view.nodes[0].label = Some(pending_label());
        }),
        ("majority", |view| {
            disconnect(view, 0, ConnectFailure::Refused);
            disconnect(view, 2, ConnectFailure::Refused);
            change(&mut view.nodes[1], |report| report.status.leader = None);
        }),
        ("removed", |view| {
            *view = ClusterView { engine: Arc::clone(&view.engine), ..healthy(3) };
            let kind = AlarmKind::Endpoint { address: "host:4".into(), cause: Cause::Dropped };
            view.alarms.push(Alarm::of_kind(NodeId(3), kind, "it is gone".into()));
        }),
        ("removed and not listed", |view| {
            *view = ClusterView { engine: Arc::clone(&view.engine), ..healthy(3) };
            view.limits.members = Some(4);
        }),
    ];
    for engine in ENGINES.iter().copied().map(Some).chain([None]) {
        for (name, fault) in faults {
            let mut view = cluster(engine);
            view.session.hosting = Hosting::Attached;
            change(&mut view.nodes[2], |report| report.status.peers[0].silent_ticks = 500);
            fault(&mut view);
            let text = advice(&view);
            let first = text.split("Only if").next().unwrap();
            let has_command = engine.is_none() || first.contains("| raft-tui logs`");
            assert!(first.contains("look for the cause in what") && has_command, "{engine:?}, {name}: {text}");
        }
    }
}

#[test]
fn step_for_hanging_vault_requests_names_both_causes() {
    let step = cluster(Some(&vault::ENGINE)).engine.procedure(Repair::Fix(Cause::RequestsFail)).unwrap().steps.clone();
    assert!(["disk", "audit devices", "standby takes over"].iter().all(|part| step.contains(part)), "{step}");
}

#[test]
fn promotion_is_offered_only_for_a_learner_that_is_up() {
    for has_joined in [true, false] {
        let mut view = cluster(Some(&etcd::ENGINE));
        view.members = Configuration::observed(vec![NodeId(2), NodeId(3)], vec![NodeId(1)], NodeId(3), Index(1));
        view.nodes[0].is_learner = true;
        if !has_joined {
            disconnect(&mut view, 0, ConnectFailure::Refused);
            view.nodes[0].label = Some(pending_label());
        }
        let finding = diagnose(&view, None).findings.into_iter().find(|it| it.kind == Kind::TooFewVoters).unwrap();
        assert_eq!(finding.advice().contains("member promote"), has_joined, "{finding:?}");
    }
}

#[test]
fn slow_server_is_relieved_of_the_groups_that_it_leads() {
    let mut view = cluster(Some(&nats::ENGINE));
    for node in &mut view.nodes {
        node.label = Some(MemberLabel {
            name: node.id.to_string(),
            native_id: node.id.to_string(),
            pending_address: None,
            verbatim: None,
        });
    }
    let mut assessor = GroupAssessor::new(Limits::default());
    assessor.begin(ClusterTime::ZERO, None);
    assessor.add(ClusterView { name: "MY ORDERS".into(), ..view.clone() });
    let groups = Ok(Arc::new(assessor.finish()));
    for (slow, successor) in [(&[3][..], Some("n1")), (&[3, 1], Some("n2")), (&[1], None), (&[3, 1, 2], None)] {
        let kind = AlarmKind::Signal { cause: Cause::SlowDisk, step: "check the disk".into() };
        view.alarms = slow.iter().map(|node| Alarm::of_kind(NodeId(*node), kind.clone(), "slow".into())).collect();
        let text =
            WhyDocument::new(&view, Some(&groups), Topic::Writes, &diagnose(&view, Some(&groups))).lines().join("\n");
        let expected =
            successor.map(|to| format!("transfer {to} --access operator --arm rebalance --group 'MY ORDERS'"));
        assert!(expected.map_or_else(|| !text.contains("--group"), |expected| text.contains(&expected)), "{text}");
    }
}
