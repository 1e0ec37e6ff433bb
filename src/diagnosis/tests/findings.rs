//! Tests for the list of findings, and for the event log that compares two lists.

use std::time::Duration;

use super::outages::polled;
use crate::diagnosis::report::why::WhyDocument;
use crate::diagnosis::{IncidentTracker, Kind, Resource, Severity, diagnose};
use crate::model::narrate::describe_event;
use crate::model::topology::Topology;
use crate::model::{Alarm, AlarmKind, Cause, ClusterView, Hosting, LinkTraffic, RunState, Topic};
use crate::raft::{Index, LogPosition, NodeId};
use crate::support::views::{change, healthy, replacing};
use crate::util::time::{ClusterDuration, ClusterTime, RealTime};

fn attached() -> ClusterView {
    let mut view = healthy(3);
    view.session.hosting = Hosting::Attached;
    view
}

fn kinds(view: &ClusterView) -> Vec<Kind> {
    diagnose(view, None).findings.iter().map(|finding| finding.kind).collect()
}

fn report(view: &mut ClusterView, node: u64, cause: Cause) {
    view.alarms.push(Alarm::of_kind(NodeId(node), AlarmKind::Reported(cause), cause.name().to_owned()));
}

#[test]
fn kinds_have_distinct_names() {
    let names: std::collections::BTreeSet<_> = Kind::ALL.iter().map(|kind| kind.name()).collect();
    assert_eq!(names.len(), Kind::ALL.len());
}

#[test]
fn slow_disk_is_one_finding_however_it_is_measured() {
    let mut view = attached();
    view.nodes[0].vitals.recent_sync = Some(Duration::from_millis(200));
    view.nodes[0].vitals.sync.p99 = Some(Duration::from_millis(600));
    report(&mut view, 1, Cause::SlowCommits);
    report(&mut view, 2, Cause::SlowRequests);
    let findings = diagnose(&view, None).findings;
    let [finding] = &findings[..] else { panic!("{findings:?}") };
    assert_eq!(
        (finding.kind, finding.severity, finding.resource),
        (Kind::SlowDisk, Severity::Warning, Some(Resource::Disk))
    );
    assert_eq!(finding.members(), [NodeId(1)]);
}

#[test]
fn threshold_of_the_user_alone_decides_whether_a_disk_is_slow() {
    let mut view = attached();
    view.nodes[0].vitals.recent_sync = Some(Duration::from_millis(200));
    view.nodes[0].vitals.sync.p99 = Some(Duration::from_millis(250));
    report(&mut view, 1, Cause::SlowCommits);
    for (sync, is_slow) in [(None, true), (Some(2_000_000), false), (Some(240_000), true)] {
        view.limits.sync = sync.map(Duration::from_micros);
        let answer = WhyDocument::of(&view, Topic::Writes);
        assert_eq!(answer.text.contains("slow"), is_slow, "{sync:?}: {}", answer.text);
        assert_eq!(diagnose(&view, None).reason.problems().is_empty(), !is_slow);
    }
}

#[test]
fn worst_finding_comes_first_and_a_risk_explains_no_symptom() {
    let mut view = attached();
    view.nodes[0].environment.certificate_days = Some(-1);
    report(&mut view, 1, Cause::Stuck);
    assert_eq!(kinds(&view), [Kind::Stuck, Kind::Certificate]);
    view.nodes[0].run_state = RunState::Crashed { at: RealTime::from_micros(1) };
    assert_eq!(kinds(&view), [Kind::Down]);
    view.nodes[1].run_state = RunState::Crashed { at: RealTime::from_micros(1) };
    assert_eq!(kinds(&view), [Kind::WritesStalled]);
}

#[test]
fn quarantine_is_reported_also_while_the_leader_hears_nothing_from_the_node() {
    let mut view = attached();
    change(&mut view.nodes[0], |report| report.status.quarantined = true);
    change(&mut view.nodes[2], |report| report.status.peers[0].silent_ticks = 400);
    assert_eq!(crate::diagnosis::count_up(&view), Some(2));
    assert!(kinds(&view).contains(&Kind::Quarantined), "{:?}", kinds(&view));
}

/// Shows the log one view each second, which `edit` changes. Returns the events with their times.
fn log(seconds: u64, edit: impl Fn(u64, &mut ClusterView)) -> Vec<String> {
    let mut log = IncidentTracker::default();
    let mut lines = Vec::new();
    for second in 0..seconds {
        let mut view = ClusterView {
            now: ClusterTime::from_micros(second * 1_000_000),
            real_now: RealTime::from_micros(second * 1_000_000),
            pace: crate::model::Pace::REAL,
            ..attached()
        };
        edit(second, &mut view);
        for event in log.update(&mut view) {
            lines.push(format!("{}: {}", event.at.as_millis() / 1_000, describe_event(&event).unwrap()));
        }
    }
    lines
}

#[test]
fn figure_that_hovers_at_its_limit_is_one_problem() {
    let lines = log(200, |second, view| {
        if (10..=100).contains(&second) && second % 30 == 10 {
            view.nodes[0].vitals.sync.p99 = Some(Duration::from_millis(510));
        }
    });
    let ended = "101: the disk of n1 is no longer slow after about 1m31s, in which it came back 3 times";
    assert_eq!(lines, ["10: the disk of n1 is slow (sync p99 510ms)", ended]);
}

#[test]
fn problem_of_a_member_does_not_end_while_the_member_is_away() {
    let lines = log(60, |second, view| match second {
        0..5 => report(view, 1, Cause::Defragmenting),
        5..40 => view.nodes[0].run_state = RunState::Crashed { at: RealTime::from_micros(1) },
        _ => {}
    });
    let crash = ["5: n1 crashed: any data not synced to disk is lost", "40: n1 restarts after 35s"];
    assert_eq!(lines[1..3], crash);
    assert_eq!(
        [&lines[0], &lines[3]],
        ["0: n1 is defragmenting; it may have begun earlier", "4: n1 has finished defragmenting after at least 4.0s"]
    );
}

#[test]
fn symptom_gets_lines_only_if_it_outlasts_its_fault_for_long() {
    for (until, expected) in [(14, None), (40, Some("10: n1 is behind and not advancing"))] {
        let lines = log(30, |second, view| match second {
            5..10 => view.nodes[0].run_state = RunState::Crashed { at: RealTime::from_micros(1) },
            10.. if second < until => report(view, 1, Cause::Stuck),
            _ => {}
        });
        assert_eq!((lines[1].as_str(), lines.get(2).map(String::as_str)), ("10: n1 restarts after 5.0s", expected));
    }
}

#[test]
fn incident_ends_with_its_cause_whatever_else_is_wrong_with_the_member() {
    let lines = log(30, |second, view| {
        view.nodes[0].vitals.sync.p99 = Some(Duration::from_millis(510));
        if (10..15).contains(&second) {
            report(view, 1, Cause::HandshakeError);
        }
    });
    assert_eq!(lines[1..], ["10: n1 cannot accept TLS connections", "15: n1 accepts TLS connections again after 5.0s"]);
}

#[test]
fn member_without_a_leader_is_logged_from_its_last_contact_unless_that_is_brief() {
    let lines = log(30, |second, view| {
        if second == 5 || (11..20).contains(&second) {
            change(&mut view.nodes[0], |report| {
                report.status.leader = None;
                report.metrics.since_leader_us = second.saturating_sub(10).max(1) * 1_000_000;
            });
        }
    });
    let ended = "20: n1 is in contact with the leader again after 10s";
    assert_eq!(lines, ["10: n1 runs, but has lost contact with the leader", ended]);
}

/// Returns a cluster in which n3 has counted no bytes from n1 for 9 s.
fn silent_link(now: ClusterTime, receiver_age: ClusterDuration) -> ClusterView {
    let traffic = |peer, silence| LinkTraffic {
        peer: NodeId(peer),
        received_bytes: 1,
        sent_bytes: 1,
        silence,
        received_within: None,
        sending_for: ClusterDuration::from_secs(9),
    };
    let mut view = polled(now, 3, 7);
    view.nodes[0].vitals.traffic = vec![traffic(3, ClusterDuration::ZERO)];
    view.nodes[0].vitals.polling.as_mut().unwrap().counters_age = Some(ClusterDuration::from_micros(100));
    view.nodes[2].vitals.traffic = vec![traffic(1, ClusterDuration::from_secs(9))];
    view.nodes[2].vitals.polling.as_mut().unwrap().counters_age = Some(receiver_age);
    view
}

#[test]
fn link_is_not_blocked_if_a_long_sync_explains_its_silence() {
    for (sync, is_broken) in [(300_000, true), (8_500_000, false)] {
        let mut view = silent_link(ClusterTime::from_secs(10), ClusterDuration::from_micros(200));
        view.nodes[0].vitals.sync.p99 = Some(Duration::from_micros(sync));
        assert_eq!(Topology::of(&view).measured_link(NodeId(1), NodeId(3)).is_broken, is_broken);
    }
}

#[test]
fn link_is_not_blocked_if_the_receiver_has_since_begun_to_follow_the_sender() {
    for (following, is_broken) in [(300, true), (100, false)] {
        let mut view = silent_link(ClusterTime::from_secs(10), ClusterDuration::from_micros(200));
        view.nodes[2].leader = Some(NodeId(1));
        view.nodes[2].vitals.in_role_for = Some(ClusterDuration::from_micros(following));
        assert_eq!(Topology::of(&view).measured_link(NodeId(1), NodeId(3)).is_broken, is_broken);
    }
}

#[test]
fn blocked_link_stays_listed_whichever_end_was_read_last() {
    let mut log = IncidentTracker::default();
    let mut listed = Vec::new();
    for (look, receiver_age) in (0..).zip([200, 0, 200, 200, 0, 200]) {
        let mut view = silent_link(
            ClusterTime::from_micros(10_000_000 + look * 100_000),
            ClusterDuration::from_micros(receiver_age),
        );
        log.update(&mut view);
        listed.push(kinds(&view).contains(&Kind::LinkDown));
    }
    assert_eq!(listed, [false, true, true, true, true, true]);
}

#[test]
fn replica_that_copies_from_the_leader_is_catching_up_although_it_names_no_leader() {
    let mut view = attached();
    view.nodes[0].leader = None;
    view.nodes[0].vitals.since_leader = Some(ClusterDuration::from_secs(60));
    view.nodes[0].vitals.polling = Some(crate::model::Polling::default());
    assert_eq!(kinds(&view), [Kind::NoLeader]);
    report(&mut view, 1, Cause::CatchingUp);
    assert_eq!(kinds(&view), [Kind::CatchingUp]);
}

#[test]
fn node_that_only_a_learner_refuses_is_not_to_be_replaced() {
    for (refuser, step) in [(6, "remove the member n6"), (1, "replace n2")] {
        let mut view = replacing(false);
        let alarm = Alarm::of_kind(NodeId(refuser), AlarmKind::DataDirectory, "another store".into());
        view.alarms.push(Alarm { about: NodeId(2), ..alarm });
        change(&mut view.nodes[2], |report| report.status.peers[1].silent_ticks = 10_000);
        let findings = diagnose(&view, None).findings;
        let found = findings.iter().find(|finding| finding.kind == Kind::Excluded).expect("n2 should be excluded");
        assert!(found.text.contains(&format!("n{refuser} refuses the data directory of n2")), "{}", found.text);
        assert!(found.next_step.text.contains(step), "{}", found.next_step.text);
    }
}

/// Returns five polled members, of which the first has committed entry 340 and has a log up to `last`.
fn with_short_log(now: ClusterTime, last: u64, leader_last: u64) -> ClusterView {
    let mut view = polled(now, 3, 7);
    for (node, (last, commit)) in
        view.nodes.iter_mut().zip([(last, 340)].into_iter().chain([(leader_last, leader_last); 4]))
    {
        node.last = Some(LogPosition::new(last, 7));
        node.commit = Some(Index(commit));
        node.applied = node.commit;
    }
    view
}

#[test]
fn log_that_ends_before_the_commit_index_is_critical_unless_the_leader_has_the_entries() {
    for (last, leader_last, is_copying, expected) in [
        (17, 17, false, Some(Severity::Critical)),
        (17, 400, false, Some(Severity::Warning)),
        (17, 400, true, None),
        (340, 340, false, None),
    ] {
        let mut view = with_short_log(ClusterTime::from_micros(1), last, leader_last);
        if is_copying {
            report(&mut view, 1, Cause::CatchingUp);
        }
        let findings = diagnose(&view, None).findings;
        let found = findings.iter().find(|finding| finding.kind == Kind::LostEntries);
        assert_eq!(found.map(|finding| finding.severity), expected, "{findings:?}");
    }
}

#[test]
fn one_reading_of_a_short_log_is_no_finding() {
    for (lasts, expected) in [([339, 340, 339, 340], false), ([17; 4], true)] {
        let mut log = IncidentTracker::default();
        let mut is_found = false;
        for (second, last) in (1..).zip(lasts) {
            let mut view = with_short_log(ClusterTime::from_micros(second * 1_000_000), last, 340);
            log.update(&mut view);
            is_found |= kinds(&view).contains(&Kind::LostEntries);
        }
        assert_eq!(is_found, expected, "{lasts:?}");
    }
}

#[test]
fn member_that_says_why_it_has_no_leader_gets_no_time_to_find_one() {
    for cause in Cause::ALL.iter().copied().filter(|cause| cause.disables()) {
        let mut log = IncidentTracker::default();
        for second in 1..=3 {
            let mut view = polled(ClusterTime::from_micros(second * 1_000_000), 3, 7);
            view.nodes.iter_mut().for_each(|node| node.vitals.election_timeout = Some(ClusterDuration::from_secs(4)));
            view.nodes[0].leader = None;
            report(&mut view, 1, cause);
            log.update(&mut view);
            assert!(view.doubts.is_empty() || second < 3, "{cause:?}");
        }
    }
}
