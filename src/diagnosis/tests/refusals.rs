//! A refused handshake is neither a blocked link nor a dead server.

use std::time::Duration;

use crate::diagnosis::report::why::WhyDocument;
use crate::model::{Alarm, AlarmKind, ClusterView, ConnectFailure, ConnectionInfo, Hosting, RunState, Target, Topic};
use crate::raft::{NodeId, Role};
use crate::support::probes::{probe, silence};
use crate::support::views::{change, healthy};
use crate::util::time::RealTime;

const GUESSES: [&str; 7] =
    ["firewall", "blocked", "cannot reach", "cut off", "is split", "wait a moment", "member replace"];

fn attached(size: u64) -> ClusterView {
    let mut view = healthy(size);
    view.session.hosting = Hosting::Attached;
    probe(&mut view);
    view
}

fn lose_leader(view: &mut ClusterView) {
    for node in &mut view.nodes {
        change(node, |report| {
            report.status.role = Role::PreCandidate;
            report.status.leader = None;
            report.status.peers.clear();
            report.metrics.since_leader_us = 9_000_000;
        });
    }
}

/// Silences the link between two nodes, of which `from` says why.
fn refuse(view: &mut ClusterView, kind: &AlarmKind, from: u64, about: u64) {
    silence(view, from, about, 9_000_000);
    silence(view, about, from, 9_000_000);
    view.alarms.push(Alarm { about: NodeId(about), ..Alarm::of_kind(NodeId(from), kind.clone(), "the cause".into()) });
}

fn disconnect(view: &mut ClusterView, index: usize, failure: ConnectFailure) {
    view.nodes[index].run_state =
        RunState::Unreachable { since: RealTime::from_micros(1), reason: "no connection".into() };
    view.nodes[index].connection =
        Some(ConnectionInfo { failure: Some(failure), age: Some(Duration::from_secs(9)), ..ConnectionInfo::default() });
}

fn assert_cause_comes_first(view: &ClusterView, topic: Topic) {
    let text = WhyDocument::of(view, topic).lines().join("\n");
    let (first, _) = text.split_once("next: ").unwrap_or_else(|| panic!("{topic}: no step in {text}"));
    assert!(first.contains("the cause") && !GUESSES.iter().any(|guess| text.contains(guess)), "{topic}: {text}");
}

#[test]
fn refusals_that_prevent_an_election_are_its_diagnosis_whichever_end_reports_them() {
    for kind in [AlarmKind::Tls, AlarmKind::Identity, AlarmKind::DataDirectory] {
        for reports in [&[(1, 2)][..], &[(2, 1)], &[(1, 2), (2, 1)]] {
            let mut view = attached(3);
            lose_leader(&mut view);
            disconnect(&mut view, 2, ConnectFailure::Refused);
            for (from, about) in reports {
                refuse(&mut view, &kind, *from, *about);
            }
            assert_cause_comes_first(&view, Topic::Writes);
            assert_cause_comes_first(&view, Topic::Link { from: NodeId(1), to: NodeId(2) });
        }
    }
}

#[test]
fn nodes_that_all_refuse_each_other_are_no_partition() {
    for kind in [AlarmKind::Tls, AlarmKind::Identity, AlarmKind::DataDirectory] {
        for size in 2..=5 {
            let mut view = attached(size);
            lose_leader(&mut view);
            for from in 1..=size {
                for about in (1..=size).filter(|about| *about != from) {
                    refuse(&mut view, &kind, from, about);
                }
            }
            assert_cause_comes_first(&view, Topic::Writes);
        }
    }
}

#[test]
fn refusal_beside_a_leader_is_no_blocked_link() {
    for kind in [AlarmKind::Tls, AlarmKind::Identity] {
        for (from, about) in [(1, 3), (3, 1), (1, 2), (2, 1)] {
            let mut view = attached(3);
            refuse(&mut view, &kind, from, about);
            if from == 3 || about == 3 {
                change(&mut view.nodes[2], |report| report.status.peers[0].silent_ticks = 900);
            }
            for topic in [Topic::Writes, Topic::Node(Target::Node(NodeId(1)))] {
                assert_cause_comes_first(&view, topic);
            }
            assert_cause_comes_first(&view, Topic::Link { from: NodeId(from), to: NodeId(about) });
        }
    }
}

#[test]
fn one_refused_node_does_not_keep_the_others_from_an_election() {
    let mut view = attached(3);
    lose_leader(&mut view);
    for peer in [2, 3] {
        refuse(&mut view, &AlarmKind::Tls, 1, peer);
        refuse(&mut view, &AlarmKind::Tls, peer, 1);
    }
    let headline = WhyDocument::of(&view, Topic::Writes).text;
    assert!(!headline.contains("no node can get a majority"), "{headline}");
}

#[test]
fn refusal_of_a_stray_process_excludes_no_member_whose_probes_arrive() {
    let mut view = attached(3);
    lose_leader(&mut view);
    disconnect(&mut view, 2, ConnectFailure::Refused);
    refuse(&mut view, &AlarmKind::Identity, 1, 2);
    probe(&mut view);
    let headline = WhyDocument::of(&view, Topic::Writes).text;
    assert!(!headline.contains("no node can get a majority"), "{headline}");
}

#[test]
fn member_that_rejects_this_console_is_not_reported_as_down() {
    for (failure, step) in [(ConnectFailure::Tls, "certificate"), (ConnectFailure::Denied, "credentials")] {
        let mut view = healthy(3);
        change(&mut view.nodes[2], |report| report.status.peers[0].silent_ticks = 900);
        disconnect(&mut view, 0, failure);
        let answer = WhyDocument::of(&view, Topic::Writes);
        assert!(answer.text.starts_with("n1 is running but cannot be asked"), "{}", answer.text);
        let next = answer.next_step.unwrap();
        assert!(next.contains(step) && !next.contains("start") && !next.contains("is running"), "{next}");
    }
}

#[test]
fn certificates_are_suspected_only_after_a_failure_of_tls() {
    for (kind, suspect) in [(AlarmKind::Tls, "compare the certificate"), (AlarmKind::Identity, "compare the release")] {
        let mut view = attached(3);
        refuse(&mut view, &kind, 3, 1);
        change(&mut view.nodes[2], |report| report.status.peers[0].silent_ticks = 900);
        let text = WhyDocument::of(&view, Topic::Node(Target::Node(NodeId(1)))).lines().join("\n");
        assert!(text.contains(suspect), "{text}");
    }
}
