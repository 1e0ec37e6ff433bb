//! Tests of the membership display and the members editor.

use super::snapshot;
use crate::model::{ClusterView, Hosting, MemberOperation, Operation, RunState, SessionMode};
use crate::raft::NodeId;
use crate::support::screen::Screen;
use crate::support::views;
use crate::util::time::RealTime;

#[test]
fn learner_and_joint_screens_match_snapshots() {
    for (width, height) in [(80, 24), (120, 40), (200, 60)] {
        for (name, view) in [("learner", views::replacing(false)), ("joint", views::replacing(true))] {
            let mut screen = Screen::new(width, height, view).with_sample_events();
            snapshot(&format!("members_{name}_{width}x{height}"), &screen.text());
            screen.keys("M");
            snapshot(&format!("members_{name}_editor_{width}x{height}"), &screen.text());
        }
    }
}

#[test]
fn replacement_draft_matches_snapshots() {
    for (width, height) in [(80, 24), (200, 60)] {
        let mut screen = Screen::new(width, height, views::healthy(5)).with_sample_events();
        screen.keys("2Mr");
        snapshot(&format!("members_replace_{width}x{height}"), &screen.text_with_styles());
    }
}

/// Returns the membership operation requested by the keys in `script`.
fn requested(view: ClusterView, script: &str) -> Option<MemberOperation> {
    let mut screen = Screen::new(120, 40, view);
    match screen.keys(script).take_requests().pop() {
        Some(Operation::Members(operation)) => Some(operation),
        None => None,
        other => panic!("{other:?}"),
    }
}

#[test]
fn editor_sends_same_operation_as_typed_command() {
    for (script, line) in [
        ("Ma<enter>", "member add n6"),
        ("Mal<enter>", "member add n6 learner"),
        ("2Mr<enter>", "member replace n2 n6"),
        ("M4x<enter>", "member remove n4"),
        ("4Ml<enter>", "member demote n4"),
        ("Max2x<enter>", "member remove n2"),
    ] {
        let typed = requested(views::healthy(5), &format!(":{line}<enter>"));
        assert!(typed.is_some(), "{line}");
        assert_eq!(requested(views::healthy(5), script), typed, "{script}");
    }
    assert_eq!(requested(views::replacing(false), "M6v<enter>"), Some(MemberOperation::Promote(NodeId(6))));
}

#[test]
fn editor_rejects_invalid_or_unsafe_changes() {
    let mut weak = views::healthy(3);
    weak.nodes[0].run_state = RunState::Crashed { at: RealTime::ZERO };
    for (view, script, says) in [
        (views::healthy(5), "M<enter>", "nothing would change"),
        (views::healthy(5), "M1x2x<enter>", "make one change"),
        (weak, "M2x<enter>", "only 1 of the 2 voters would be running"),
        (views::replacing(true), "M1x<enter>", "another change of the members is under way"),
    ] {
        assert_eq!(requested(view.clone(), script), None);
        let mut screen = Screen::new(80, 24, view);
        screen.keys(script);
        assert!(screen.shows(&[says]), "{script}:\n{}", screen.text());
    }
}

#[test]
fn adding_to_attached_cluster_prompts_for_address() {
    let view = views::in_session(views::healthy(5), |session| {
        session.hosting = Hosting::Attached;
        session.mode = SessionMode::Owner;
    });
    let mut screen = Screen::new(120, 40, view.clone());
    screen.keys("Ma<enter>");
    assert!(screen.shows(&[":member add n6 "]), "{}", screen.text());
    let wanted = MemberOperation::Add { node: NodeId(6), address: Some("10.0.0.6:7001".into()), learner: false };
    assert_eq!(requested(view, "Ma<enter>10.0.0.6:7001<enter>"), Some(wanted));
}

#[test]
fn new_voter_does_not_bridge_a_partition() {
    let mut view = views::partitioned();
    view.nodes[2].role = Some(crate::raft::Role::Follower);
    let mut screen = Screen::new(120, 40, view);
    assert!(screen.keys("Ma").shows(&["then", "4 usable"]), "{}", screen.text());
}
