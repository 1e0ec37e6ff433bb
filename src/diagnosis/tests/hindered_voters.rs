//! Tests that everything which counts voters agrees about one that cannot carry a majority.

use crate::diagnosis::{diagnose, forecast, tolerated_failures};
use crate::model::grammar::Grammar;
use crate::model::member_plan::MemberPlan;
use crate::model::{Alarm, AlarmKind, Cause, ClusterView, ExpectedWrites, Operation, impact};
use crate::raft::NodeId;
use crate::support::views::{change, healthy};

/// Returns three voters that n3 leads, of which `nodes` raise an alarm.
fn with_alarm(kind: &AlarmKind, nodes: &[u64]) -> ClusterView {
    let mut view = healthy(3);
    view.alarms = nodes.iter().map(|node| Alarm::of_kind(NodeId(*node), kind.clone(), String::new())).collect();
    view
}

fn parse(line: &str) -> Operation {
    Grammar::default().parse(line).unwrap()
}

fn refusal(view: &ClusterView, line: &str) -> Option<String> {
    let Operation::Members(change) = parse(line) else { panic!("`{line}` is no membership change") };
    MemberPlan::of(view, &change).err().map(|refused| refused.message.into())
}

fn loses_quorum(view: &ClusterView, line: &str) -> bool {
    impact::estimate(view, &parse(line)).is_some_and(|impact| impact.loses_quorum)
}

fn writes_after(view: &ClusterView, line: &str) -> ExpectedWrites {
    forecast(view, &parse(line)).unwrap().writes
}

#[test]
fn hindered_voter_is_no_spare() {
    for (kind, expected) in [
        (AlarmKind::FullDisk, ExpectedWrites::Stop),
        (AlarmKind::FullMemory, ExpectedWrites::Stop),
        (AlarmKind::Unapplied, ExpectedWrites::Unsure),
    ] {
        let view = with_alarm(&kind, &[1]);
        assert_eq!(tolerated_failures(&view), Some(0), "{kind:?}");
        for line in ["member demote n2", "member remove n2", "member remove n3"] {
            assert!(refusal(&view, line).unwrap().starts_with("writes would depend on n1"), "{kind:?}, {line}");
        }
        for line in ["crash n3", "crash n2", "isolate n2", "member force remove n2"] {
            assert!(loses_quorum(&view, line), "{kind:?}, {line}");
            assert_eq!(writes_after(&view, line), expected, "{kind:?}, {line}");
        }
    }
}

#[test]
fn voter_is_no_spare_with_any_cause_that_disables_it() {
    assert!(Cause::PeerAddress.disables() && Cause::LogError.disables() && !Cause::StorageLimit.disables());
    for cause in Cause::ALL.iter().copied() {
        let view = with_alarm(&AlarmKind::Reported(cause), &[1]);
        let is_out = cause.disables() || cause == Cause::Stuck;
        assert_eq!(tolerated_failures(&view), Some(usize::from(!is_out)), "{cause:?}");
        assert_eq!(loses_quorum(&view, "crash n2"), is_out, "{cause:?}");
        assert_eq!(refusal(&view, "member remove n2").is_some(), is_out, "{cause:?}");
        let is_behind = matches!(cause, Cause::CatchingUp | Cause::FallingBehind);
        assert_eq!(writes_after(&view, "crash n2") != ExpectedWrites::Continue, is_out || is_behind, "{cause:?}");
    }
}

#[test]
fn hindered_voter_may_be_stopped_and_replaced() {
    for kind in [AlarmKind::FullDisk, AlarmKind::FullMemory, AlarmKind::Unapplied] {
        let view = with_alarm(&kind, &[1]);
        assert!(!loses_quorum(&view, "crash n1"));
        assert_eq!(writes_after(&view, "crash n1"), ExpectedWrites::Continue);
        for line in ["member demote n1", "member remove n1", "member replace n1 n4", "member add n4"] {
            assert_eq!(refusal(&view, line), None, "{kind:?}, {line}");
        }
    }
}

#[test]
fn full_cluster_may_change_its_members_unless_that_takes_it_further_from_a_majority() {
    for kind in [AlarmKind::FullDisk, AlarmKind::FullMemory] {
        let view = with_alarm(&kind, &[1, 2]);
        for line in ["member add n4", "member replace n1 n4", "member remove n1"] {
            assert_eq!(refusal(&view, line), None, "{line}");
        }
        assert!(refusal(&view, "member remove n3").is_some());
    }
}

#[test]
fn refusal_is_explained_by_the_members_own_alarms() {
    let mut view = with_alarm(&AlarmKind::FullMemory, &[1, 2]);
    let leaders_guess = "out of disk space or memory on n1 n2".to_owned();
    view.alarms.push(Alarm::of_kind(NodeId(3), AlarmKind::NoSpace, leaders_guess));
    let explanation = diagnose(&view, None);
    assert_eq!(explanation.reason.to_string(), "out of memory on n1 n2: commands that add data are refused");
    assert!(explanation.step(&view).unwrap().text.contains("more memory"));

    view.alarms[1].kind = AlarmKind::FullDisk;
    let reason = diagnose(&view, None).reason.to_string();
    assert!(reason.starts_with("out of memory on n1, and of disk space on n2"), "{reason}");
}

#[test]
fn voter_with_little_room_still_counts() {
    let view = with_alarm(&AlarmKind::LowSpace, &[1]);
    assert_eq!((tolerated_failures(&view), refusal(&view, "member demote n2")), (Some(1), None));
}

#[test]
fn follower_with_a_full_disk_is_not_waited_for() {
    let mut view = with_alarm(&AlarmKind::FullDisk, &[1]);
    change(&mut view.nodes[2], |report| report.status.peers[0].match_index = crate::raft::Index(1));
    let diagnosis = diagnose(&view, None);
    let lag = diagnosis.all().find(|finding| finding.kind == crate::diagnosis::Kind::CatchingUp).unwrap();
    assert!(lag.next_step.text.starts_with("enlarge the disk of n1"), "{lag:?}");
}
