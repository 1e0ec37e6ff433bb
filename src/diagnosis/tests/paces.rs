//! Tests that a cluster gets the same diagnosis however fast its clock runs.

use std::time::Duration;

use super::outages::{polled, with_n3_refusing};
use crate::diagnosis::evidence::Evidence;
use crate::diagnosis::{HistoryTracker, WorstFigures, count_up, forecast, wait_to_diagnose};
use crate::model::{ClusterView, ExpectedWrites, Pace, RunState, grammar};
use crate::support::probes::{probe, silence};
use crate::support::views::{attached, change, election, healthy};
use crate::util::time::{ClusterDuration, ClusterTime, RealTime};

const PACES: [Pace; 4] = [Pace::REAL, Pace::INTERACTIVE, Pace::DEMO, Pace { cluster: 10, real: 1 }];

/// Returns the view of a cluster in which the same has happened at another pace.
fn at_pace(mut view: ClusterView, pace: Pace) -> ClusterView {
    let stretch = |real: Duration| pace.to_real(Pace::REAL.to_cluster(real));
    view.pace = pace;
    view.real_now = RealTime::after(stretch(view.real_now.since_start()));
    for node in &mut view.nodes {
        if let RunState::Unreachable { since, .. } = &mut node.run_state {
            *since = RealTime::after(stretch(since.since_start()));
        }
        if let Some(connection) = &mut node.connection {
            connection.age = connection.age.map(stretch);
        }
        node.vitals.unsynced_for = node.vitals.unsynced_for.map(stretch);
        node.vitals.sync.p99 = node.vitals.sync.p99.map(stretch);
        if let Some(report) = &mut node.native {
            report.metrics.sync.p99 = report.metrics.sync.p99.map(stretch);
        }
    }
    view
}

/// Returns five nodes that have just reported. n3 leads.
fn fresh_reports() -> ClusterView {
    let mut view = attached();
    for node in &mut view.nodes {
        node.connection.as_mut().unwrap().age = Some(Duration::ZERO);
    }
    view
}

#[test]
fn leader_that_closed_its_port_is_up_only_if_a_follower_has_heard_from_it_since() {
    // A message that was under way when the port closed proves nothing.
    for (heard_ms, up) in [(150, 4), (110, 4), (10, 5)] {
        let mut view = with_n3_refusing(fresh_reports(), Duration::from_millis(120));
        for node in &mut view.nodes {
            node.vitals.since_leader = Some(ClusterDuration::from_millis(heard_ms));
        }
        for pace in PACES {
            assert_eq!(count_up(&at_pace(view.clone(), pace)), Some(up), "heard {heard_ms} ms ago at {pace}");
        }
    }
}

#[test]
fn probe_counts_as_contact_only_if_it_came_after_the_console_lost_the_node() {
    for (lost_s, has_contact) in [(1, false), (3, true)] {
        let mut view = fresh_reports();
        probe(&mut view);
        for peer in [1, 2, 4, 5] {
            silence(&mut view, 3, peer, 2_000_000);
        }
        let view = with_n3_refusing(view, Duration::from_secs(lost_s));
        for pace in PACES {
            let view = at_pace(view.clone(), pace);
            assert_eq!(Evidence::of(&view).has_peer_contact(&view.nodes[2]), has_contact, "{lost_s} s at {pace}");
        }
    }
}

#[test]
fn outage_between_two_views_begins_with_the_last_report_of_the_leader() {
    for pace in PACES {
        let mut before = polled(ClusterTime::from_secs(10), 3, 7);
        before.nodes[2].connection.as_mut().unwrap().age = Some(Duration::from_millis(10));
        // Views are half a second of real time apart at every pace.
        let later = before.now + ClusterDuration::from_millis(400).max(pace.to_cluster(Duration::from_millis(500)));
        let mut after = at_pace(with_n3_refusing(polled(later, 1, 8), Duration::ZERO), pace);

        let mut history = HistoryTracker::default();
        history.record_view(&mut at_pace(before, pace));
        history.record_view(&mut after);
        let starts: Vec<_> = after.history.interruptions.iter().map(|outage| outage.began).collect();
        assert_eq!(starts, [ClusterTime::from_millis(9_990)], "at {pace}");
    }
}

#[test]
fn forecast_weighs_the_disk_against_the_election_timeout() {
    let writes = |view: &ClusterView, line| forecast(view, &grammar::parse(line).unwrap()).unwrap().writes;
    for (unsynced_ms, expected) in [(20, ExpectedWrites::Continue), (100, ExpectedWrites::Unsure)] {
        let mut view = healthy(3);
        view.nodes[1].vitals.unsynced_for = Some(Duration::from_millis(unsynced_ms));
        for pace in PACES {
            assert_eq!(writes(&at_pace(view.clone(), pace), "crash n1"), expected, "{unsynced_ms} ms at {pace}");
        }
    }

    // Before the first commit is measured, syncs stand in for it.
    let mut view = healthy(3);
    for node in &mut view.nodes {
        change(node, |report| {
            report.metrics.commit_latency.p99 = None;
            report.metrics.sync.p99 = Some(Duration::from_millis(30));
        });
    }
    let [real, others @ ..] = PACES.map(|pace| writes(&at_pace(view.clone(), pace), "crash leader"));
    assert!(matches!(real, ExpectedWrites::Wait { .. }), "{real:?}");
    assert_eq!(others, [real; 3]);
}

#[test]
fn time_since_a_member_was_seen_is_the_longer_one_of_the_leader_and_the_console() {
    for (console_ms, seen_ms) in [(50, 100), (200, 200)] {
        let mut view = fresh_reports();
        for follower in view.nodes[2].followers.iter_mut().flatten() {
            follower.silence = Some(ClusterDuration::from_millis(100));
        }
        view.nodes[0].connection.as_mut().unwrap().age = Some(Duration::from_millis(console_ms));
        for pace in PACES {
            let seen = WorstFigures::of(&at_pace(view.clone(), pace)).seen;
            assert_eq!(seen, Some(ClusterDuration::from_millis(seen_ms)), "{console_ms} ms at {pace}");
        }
    }
}

#[test]
fn wait_for_an_election_lasts_its_longest_timeout_in_real_time() {
    let limits = PACES.map(|pace| wait_to_diagnose(&at_pace(election(), pace), Duration::ZERO).unwrap().limit);
    assert_eq!(limits, [1_000, 1_500, 7_500, 1_000].map(Duration::from_millis));
}
