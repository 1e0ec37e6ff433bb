//! Tests of outages and stopped leaders that an attached console sees only in part.

use std::time::Duration;

use crate::diagnosis::Kind;
use crate::diagnosis::{HistoryTracker, count_up, diagnose};
use crate::model::topology::Topology;
use crate::model::{Backlog, ClusterView, ConnectFailure, Polling, RunState, Topic};
use crate::model::{ClusterHistory, FaultKind, Incident, Interruption, PastLeader, PeersHeard};
use crate::raft::{NodeId, Role, Term};
use crate::support::views::attached;
use crate::util::time::{ClusterDuration, ClusterTime, RealTime};
use std::sync::Arc;

/// Returns five polled members that all name `leader`.
pub(super) fn polled(now: ClusterTime, leader: u64, term: u64) -> ClusterView {
    let mut view = ClusterView { now, real_now: RealTime::from_micros(now.as_micros()), ..attached() };
    for node in &mut view.nodes {
        node.role = Some(if node.id.0 == leader { Role::Leader } else { Role::Follower });
        node.leader = Some(NodeId(leader));
        node.term = Some(Term(term));
        node.followers = None;
        node.connection.as_mut().unwrap().age = Some(Duration::ZERO);
        node.vitals.since_leader = Some(ClusterDuration::ZERO);
        node.vitals.polling = Some(Polling {
            started_unix_ms: None,
            interval: Duration::from_millis(500),
            is_warm: true,
            counters_age: None,
            sources: Vec::new(),
            uptime: None,
            warning: None,
            is_about_setting: false,
            has_had_slow_syncs: false,
            peers_heard: None,
            since_stall: None,
        });
    }
    view
}

pub(super) fn with_n3_refusing(mut view: ClusterView, lasted: Duration) -> ClusterView {
    let since = view.real_now.saturating_sub(lasted);
    view.nodes[2].run_state = RunState::Unreachable { since, reason: "connection refused".into() };
    view.nodes[2].connection.as_mut().unwrap().failure = Some(ConnectFailure::Refused);
    view
}

/// Answers `why outage` for a poll that follows one at 10 s in which n3 led.
fn why_outage(mut view: ClusterView) -> String {
    let mut history = HistoryTracker::default();
    history.record_view(&mut polled(ClusterTime::from_secs(10), 3, 7));
    history.record_view(&mut view);
    diagnose(&view, None).about(&view, Topic::Outage).message()
}

#[test]
fn failover_between_two_polls_is_an_outage() {
    assert_eq!(
        why_outage(with_n3_refusing(polled(ClusterTime::from_millis(10_500), 1, 8), Duration::ZERO)),
        "writes stopped 500ms: the leader was lost: n3 does not respond (connection refused)"
    );
}

#[test]
fn transfer_between_two_polls_is_no_outage() {
    assert!(why_outage(polled(ClusterTime::from_millis(10_500), 1, 8)).starts_with("writes were not interrupted"));
}

#[test]
fn leader_that_refuses_connections_is_up_only_if_it_outlasts_an_election_timeout() {
    let up = |lasted| count_up(&with_n3_refusing(polled(ClusterTime::from_secs(10), 3, 7), lasted));
    assert_eq!([up(Duration::from_millis(100)), up(Duration::from_secs(5))], [Some(4), Some(5)]);
}

#[test]
fn outage_first_seen_after_the_election_begins_when_the_leader_was_lost() {
    let streamed = |now: ClusterTime, leader, term| {
        let lost = Duration::from_micros(now.as_micros() - 10_000_000);
        let mut view = with_n3_refusing(polled(now, leader, term), lost);
        for node in &mut view.nodes {
            node.vitals.polling = None;
        }
        view.nodes[2].connection.as_mut().unwrap().age = Some(lost);
        view
    };
    let mut elected = streamed(ClusterTime::from_millis(10_250), 1, 8);
    elected.nodes[0].vitals.backlog = Backlog::Waiting(ClusterDuration::from_millis(10));
    let commit = elected.nodes[0].commit.unwrap();
    let report = elected.nodes[0].native.as_mut().unwrap();
    let run = report.status.terms.last_mut().unwrap();
    (run.term, run.first.0) = (Term(8), commit.0 + 1);
    let mut history = HistoryTracker::default();
    history.record_view(&mut polled(ClusterTime::from_secs(10), 3, 7));
    history.record_view(&mut streamed(ClusterTime::from_millis(10_200), 3, 7));
    history.record_view(&mut elected);
    let outage = elected.history.ongoing_outage().unwrap();
    assert_eq!(outage.began, ClusterTime::from_secs(10));
    assert_eq!(
        crate::diagnosis::outage_cause(&elected.history, outage).to_string(),
        "the leader was lost: n3 does not respond (connection refused)"
    );
}

#[test]
fn slow_failover_is_not_blamed_on_the_followers_of_the_dead_leader() {
    let mut view = with_n3_refusing(
        ClusterView { now: ClusterTime::from_millis(10_800), real_now: RealTime::from_millis(10_800), ..attached() },
        Duration::from_millis(800),
    );
    for node in &mut view.nodes {
        node.connection.as_mut().unwrap().age =
            Some(if node.id.0 == 3 { Duration::from_millis(800) } else { Duration::ZERO });
        node.vitals.since_leader =
            Some(if node.id.0 == 3 { ClusterDuration::ZERO } else { ClusterDuration::from_millis(800) });
    }
    let why = why_outage(view);
    assert!(why.contains("the leader was lost: n3 does not respond"), "{why}");
}

#[test]
fn frozen_leader_costs_an_outage_even_if_no_call_has_failed_yet() {
    for (age_ms, is_outage) in [(1_020, true), (520, false)] {
        let at = |now_ms, leader, term| {
            let mut view = polled(ClusterTime::from_millis(now_ms), leader, term);
            for node in &mut view.nodes {
                node.vitals.election_timeout = Some(ClusterDuration::from_secs(1));
            }
            view
        };
        let mut before = at(10_000, 3, 7);
        let mut after = at(10_000 + age_ms, 1, 8);
        after.nodes[2] = before.nodes[2].clone();
        after.nodes[2].connection.as_mut().unwrap().age = Some(Duration::from_millis(age_ms));

        let mut history = HistoryTracker::default();
        history.record_view(&mut before);
        history.record_view(&mut after);
        assert_eq!(after.history.interruptions.len(), usize::from(is_outage), "{age_ms} ms");
    }
}

#[test]
fn writes_do_not_work_under_a_dead_leader_whose_report_is_still_fresh() {
    let mut view = with_n3_refusing(attached(), Duration::from_millis(100));
    for node in view.nodes.iter_mut().filter(|node| node.id.0 != 3) {
        node.leader = None;
    }
    assert!(!crate::diagnosis::verdict(&view).is_healthy());
}

#[test]
fn follower_that_reports_is_not_silent_because_its_leader_is() {
    let mut view = attached();
    for node in &mut view.nodes {
        let silence = Duration::from_millis(if node.id.0 == 3 { 900 } else { 0 });
        node.connection.as_mut().unwrap().age = Some(silence);
        node.vitals.since_leader =
            Some(ClusterDuration::from_millis(900).saturating_sub(view.pace.to_cluster(silence)));
    }
    for follower in view.nodes.iter().filter(|node| node.id.0 != 3) {
        assert_eq!(crate::diagnosis::presence(&view, follower), crate::diagnosis::Presence::Up);
    }
}

/// Returns the cause of an outage from 10 s to 12 s among five voters, in which n1 took over from n3.
fn cause_among(incidents: &[(u64, Kind, u64, Option<u64>)], is_transfer: bool) -> String {
    cause_with(incidents, if is_transfer { Leadership::HandedOver } else { Leadership::Lost })
}

#[derive(Clone, Copy, PartialEq)]
enum Leadership {
    Kept,
    Lost,
    HandedOver,
}

fn cause_with(incidents: &[(u64, Kind, u64, Option<u64>)], leadership: Leadership) -> String {
    let at = ClusterTime::from_secs;
    let incident = |(member, kind, began, ended): &(u64, Kind, u64, Option<u64>)| {
        let text = format!("n{member} {}", kind.name());
        Incident {
            ended: ended.map(at),
            ..Incident::new(vec![NodeId(*member)], FaultKind::Found(*kind), text, at(*began))
        }
    };
    let led = |leader, term, since| PastLeader { leader: NodeId(leader), term: Term(term), since: at(since) };
    let past = ClusterHistory {
        leaders: if leadership == Leadership::Kept { vec![led(3, 7, 1)] } else { vec![led(3, 7, 1), led(1, 8, 12)] },
        transfers: if leadership == Leadership::HandedOver { vec![Term(8)] } else { Vec::new() },
        incidents: incidents.iter().map(incident).collect(),
        ..ClusterHistory::default()
    };
    let outage = Interruption {
        began: at(10),
        noticed: None,
        elected: None,
        ended: Some(at(12)),
        view: Arc::new(polled(at(12), 1, 8)),
        is_lower_bound: false,
        logged: None,
    };
    crate::diagnosis::outage_cause(&past, &outage).to_string()
}

#[test]
fn cause_is_the_incidents_that_cost_the_leader_or_the_majority() {
    let leader = (3, Kind::Isolated, 10, Some(30));
    let others = [(4, Kind::Unreachable, 2, None), (5, Kind::LinkDown, 5, Some(12))];
    let lost = "the leader was lost: n3 isolated";
    assert_eq!(cause_among(&[leader], false), lost);
    assert_eq!(cause_among(&[others[0], leader], false), lost);
    assert_eq!(
        cause_among(&[leader, others[0], others[1]], false),
        "no majority was left: n4 unreachable; n5 link-down; n3 isolated"
    );

    // What was over, came later, or only made a member slow, has no part in it.
    for third in [(5, Kind::LinkDown, 5, Some(9)), (5, Kind::LinkDown, 20, None), (5, Kind::SlowDisk, 5, None)] {
        assert_eq!(cause_among(&[leader, others[0], third], false), lost, "{third:?}");
    }
}

#[test]
fn leader_that_stayed_is_not_called_lost() {
    let slow = |member| (member, Kind::SlowDisk, 9, Some(20));
    let (down, alarm) = ((5, Kind::Unreachable, 2, None), (3, Kind::DiskAlarm, 11, Some(12)));
    for (incidents, cause) in [
        (vec![slow(3), alarm], "writes waited: n3 slow-disk"),
        (vec![slow(3), slow(4)], "writes waited: n3 slow-disk"),
        (vec![slow(3), slow(4), slow(5)], "writes waited: n3 slow-disk; n4 slow-disk; n5 slow-disk"),
        (vec![slow(2), slow(4), down], "writes waited: n5 unreachable; n2 slow-disk; n4 slow-disk"),
    ] {
        assert_eq!(cause_with(&incidents, Leadership::Kept), cause);
    }
    assert_eq!(cause_with(&[slow(3), slow(4), slow(5)], Leadership::Lost), "the leader was lost: n3 slow-disk");
}

#[test]
fn handover_is_called_one_even_if_the_old_leader_then_stops() {
    let stop = (3, Kind::Unreachable, 12, Some(20));
    assert_eq!(cause_among(&[stop], true), "n3 handed its leadership over to n1");
    assert_eq!(cause_among(&[], false), "n3 lost its leadership");
}

#[test]
fn missing_keepalives_are_no_dead_link_if_any_member_stalled_while_they_were_counted() {
    let second = ClusterDuration::from_secs(1);
    let mut view = polled(ClusterTime::from_micros(60_000_000), 1, 2);
    for node in &mut view.nodes {
        // Only n2 and n3 miss one peer each.
        let peers = if [2, 3].contains(&node.id.0) { 3 } else { 4 };
        let polling = node.vitals.polling.as_mut().unwrap();
        polling.peers_heard = Some(PeersHeard { at_least: peers, at_most: peers, within: second * 4 });
        polling.counters_age = Some(second);
    }
    assert!(Topology::of(&view).is_broken(NodeId(2), NodeId(3)));

    for stalled in 0..view.nodes.len() {
        for (seconds_ago, is_broken) in [(0, false), (5, false), (6, true)] {
            let mut view = view.clone();
            view.nodes[stalled].vitals.polling.as_mut().unwrap().since_stall = Some(second * seconds_ago);
            let topology = Topology::of(&view);
            assert_eq!(topology.is_broken(NodeId(2), NodeId(3)), is_broken, "member {stalled}, {seconds_ago} s ago");
            assert_eq!(topology.is_counting_keepalives(), !is_broken, "the console should count again");
        }
    }
}
