//! Tests of outages and stopped leaders that an attached console sees only in part.

use crate::insight::{HistoryTracker, count_up, diagnose_topic};
use crate::model::{Backlog, ClusterView, ConnectFailure, Polling, RunState, Topic};
use crate::raft::{NodeId, Role, Term};
use crate::support::views::attached;

/// Returns five polled members that all name `leader`.
pub(super) fn polled(now_us: u64, leader: u64, term: u64) -> ClusterView {
    let mut view = ClusterView { now_us, real_us: now_us, ..attached() };
    for node in &mut view.nodes {
        node.role = Some(if node.id.0 == leader { Role::Leader } else { Role::Follower });
        node.leader = Some(NodeId(leader));
        node.term = Some(Term(term));
        node.followers = None;
        node.connection.as_mut().unwrap().age_us = Some(0);
        node.vitals.since_leader_us = Some(0);
        node.vitals.polling = Some(Polling {
            started_unix_ms: None,
            interval_us: 500_000,
            is_warm: true,
            counters_age_us: None,
            sources: Vec::new(),
            uptime_us: None,
            warning: None,
            is_about_setting: false,
        });
    }
    view
}

fn with_n3_refusing(mut view: ClusterView, for_us: u64) -> ClusterView {
    let since_us = view.real_us - for_us;
    view.nodes[2].run_state = RunState::Unreachable { since_us, reason: "connection refused".into() };
    view.nodes[2].connection.as_mut().unwrap().failure = Some(ConnectFailure::Refused);
    view
}

/// Answers `why outage` for a poll that follows one at 10 s in which n3 led.
fn why_outage(mut view: ClusterView) -> String {
    let mut history = HistoryTracker::default();
    history.record_view(&mut polled(10_000_000, 3, 7));
    history.record_view(&mut view);
    diagnose_topic(&view, Topic::Outage).message()
}

#[test]
fn failover_between_two_polls_is_an_outage() {
    assert_eq!(
        why_outage(with_n3_refusing(polled(10_500_000, 1, 8), 0)),
        "writes stopped 500ms: the leader was lost: n3 does not respond (connection refused)"
    );
}

#[test]
fn transfer_between_two_polls_is_no_outage() {
    assert!(why_outage(polled(10_500_000, 1, 8)).starts_with("writes were not interrupted"));
}

#[test]
fn leader_that_refuses_connections_is_up_only_if_it_outlasts_an_election_timeout() {
    let up = |for_us| count_up(&with_n3_refusing(polled(10_000_000, 3, 7), for_us));
    assert_eq!([up(100_000), up(5_000_000)], [Some(4), Some(5)]);
}

#[test]
fn outage_first_seen_after_the_election_begins_when_the_leader_was_lost() {
    let streamed = |now_us, leader, term| {
        let mut view = with_n3_refusing(polled(now_us, leader, term), now_us - 10_000_000);
        for node in &mut view.nodes {
            node.vitals.polling = None;
        }
        view.nodes[2].connection.as_mut().unwrap().age_us = Some(now_us - 10_000_000);
        view
    };
    let mut elected = streamed(10_250_000, 1, 8);
    elected.nodes[0].vitals.backlog = Backlog::Waiting(10_000);
    let commit = elected.nodes[0].commit.unwrap();
    let report = elected.nodes[0].native.as_mut().unwrap();
    let run = report.status.terms.last_mut().unwrap();
    (run.term, run.first.0) = (Term(8), commit.0 + 1);
    let mut history = HistoryTracker::default();
    history.record_view(&mut polled(10_000_000, 3, 7));
    history.record_view(&mut streamed(10_200_000, 3, 7));
    history.record_view(&mut elected);
    let outage = elected.history.ongoing_outage().unwrap();
    assert_eq!(outage.began_us, 10_000_000);
    assert_eq!(
        crate::insight::outage_cause(&elected.history, outage).to_string(),
        "the leader was lost: n3 does not respond (connection refused)"
    );
}

#[test]
fn slow_failover_is_not_blamed_on_the_followers_of_the_dead_leader() {
    let mut view = with_n3_refusing(ClusterView { now_us: 10_800_000, real_us: 10_800_000, ..attached() }, 800_000);
    for node in &mut view.nodes {
        node.connection.as_mut().unwrap().age_us = Some(if node.id.0 == 3 { 800_000 } else { 0 });
        node.vitals.since_leader_us = Some(if node.id.0 == 3 { 0 } else { 800_000 });
    }
    let why = why_outage(view);
    assert!(why.contains("the leader was lost: n3 does not respond"), "{why}");
}
