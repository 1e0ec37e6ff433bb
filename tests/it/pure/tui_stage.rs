//! Tests of presentation mode.

use raft_tui::drill::scene::{Scene, file};
use raft_tui::model::{Answer, ClusterView, Observation, Operation, RunState, Target};
use raft_tui::raft::{NodeId, Role, Term};
use raft_tui::tui::effect::Effect;
use raft_tui::tui::stage::Presentation;

use crate::support::screen::Screen;
use crate::support::views;

const SCENE: &str = r#"[scene]
title = "Lose the leader"
paper = "§5.2"

[[step]]
say = "{s1} leads."

[[step]]
ask = "{s1} crashes. Who leads next?"
say = "{s1} has crashed."
notes = "Look at the bars."
run = ["crash s1"]
until = ["leaders == 1", "leader != s1"]
then = "{leader} leads term {term}."
"#;

fn scenes(count: usize) -> Vec<Scene> {
    vec![file::parse(SCENE).expect("it is right"); count]
}

/// Returns a cluster without faults or load, in which n3 leads.
fn whole() -> ClusterView {
    let mut view = views::healthy(5);
    view.load = None;
    view.version = 1;
    view
}

fn presenting(width: u16, height: u16) -> Screen {
    let mut screen = Screen::new(width, height, whole());
    screen.state.stage = Presentation::begin(scenes(2));
    screen.view(whole());
    screen.view(whole());
    screen.view(ClusterView { version: 2, ..whole() });
    screen
}

/// Returns a cluster in which n3 is down and n4 has taken over.
fn after_the_crash() -> ClusterView {
    let mut view = ClusterView { version: 9, ..whole() };
    for node in &mut view.nodes {
        (node.leader, node.term) = (Some(NodeId(4)), Some(Term(8)));
        node.role = Some(if node.id == NodeId(4) { Role::Leader } else { Role::Follower });
    }
    view.nodes[2].run_state = RunState::Crashed { at_us: 0 };
    view
}

#[test]
fn the_speaker_goes_on_and_the_cluster_does_what_the_scene_says() {
    let mut screen = presenting(80, 24);
    assert!(screen.shows(&["1/2", "Lose the leader", "PgDn: next"]), "{}", screen.picture());
    assert!(screen.shows(&["n3 leads."]), "{}", screen.picture());
    screen.keys("<pgdn>");
    assert!(screen.shows(&["n3 crashes. Who leads next?"]) && screen.shows(&["1 n1", "5 n5", "0 nobody"]));
    assert_eq!(screen.asked(), [], "waiting for the audience first");
    screen.keys("9").keys("4");
    assert!(screen.shows(&["You say: n4"]), "{}", screen.picture());
    screen.keys("<pgdn>");
    assert_eq!(screen.asked(), [Operation::Crash(Target::Node(NodeId(3)))]);
    let id = screen.state.next_id - 1;
    screen.observe(Observation::Answered { id, answer: Answer::Done("n3 crashed".into()) });
    // A view from before the crash must not complete the step.
    screen.view(ClusterView { version: 3, ..whole() });
    screen.keys("<pgdn>");
    assert!(screen.shows(&["not yet", "leader != n3"]), "{}", screen.picture());
    screen.view(after_the_crash());
    assert!(screen.shows(&["n4 leads term 8."]) && screen.shows(&["You said n4"]), "{}", screen.picture());
    assert!(screen.shows(&["guesses 1 of 1"]), "{}", screen.picture());
}

#[test]
fn the_speaker_is_told_what_the_audience_does_not_see() {
    let mut screen = presenting(80, 24);
    screen.keys("<pgdn>");
    let notes =
        screen.effects.iter().rev().find_map(|effect| if let Effect::Notes(text) = effect { Some(text) } else { None });
    let notes = notes.expect("they are written");
    assert!(notes.contains("Look at the bars.") && notes.contains("Next scene: Lose the leader"), "{notes}");
    assert!(!screen.shows(&["Look at the bars."]));
}

#[test]
fn a_speaker_who_insists_is_never_stuck_and_can_go_back() {
    let mut screen = presenting(80, 24);
    screen.keys("<pgdn><pgdn>");
    assert_eq!(screen.asked().len(), 1);
    // The crash is never answered.
    screen.keys("<pgdn>");
    assert!(screen.shows(&["not yet"]), "{}", screen.picture());
    screen.keys("<pgdn>");
    assert!(screen.shows(&["2/2"]), "{}", screen.picture());
    // The cluster is repaired before a scene starts.
    screen.view(ClusterView { version: 10, stopped: true, ..after_the_crash() });
    screen.keys("<pgup>");
    assert!(screen.shows(&["1/2"]), "{}", screen.picture());
    assert_eq!(screen.asked(), [Operation::Resume]);
}

#[test]
fn the_whole_dashboard_is_one_key_away_and_the_scenes_wait() {
    let mut screen = presenting(120, 40);
    screen.keys("<esc>");
    assert!(screen.shows(&["What happened"]) && !screen.shows(&["PgDn: next"]), "{}", screen.picture());
    screen.keys("<f5>");
    assert!(screen.shows(&["PgDn: next"]), "{}", screen.picture());
    // Other keys work as they do on the main screen.
    screen.keys("2c");
    assert_eq!(screen.asked(), [Operation::Crash(Target::Node(NodeId(2)))]);
    let mut plain = Screen::new(120, 40, whole());
    plain.keys("<f5>");
    assert!(plain.shows(&["raft-tui --present"]), "{}", plain.picture());
}

#[test]
#[ignore = "slow"]
fn the_stage_is_drawn_at_every_size() {
    let mut screen = presenting(80, 24);
    screen.keys("<pgdn>");
    for ascii in [false, true] {
        screen.state.ascii = ascii;
        for (width, height) in
            (1..=220).step_by(7).flat_map(|width| (1..=70).step_by(3).map(move |height| (width, height)))
        {
            (screen.state.width, screen.state.height) = (width, height);
            assert_eq!(screen.buffer().area.width, width);
            assert!(!ascii || screen.picture().is_ascii(), "{}", screen.picture());
        }
    }
}

#[test]
fn a_scene_about_entries_shows_all_logs_on_small_screens_too() {
    let scene = file::parse(&SCENE.replace("[scene]", "[scene]\nlogs = true")).expect("it is right");
    for (width, height) in [(80, 24), (100, 30), (120, 36), (200, 60)] {
        let mut screen = Screen::new(width, height, whole());
        screen.state.stage = Presentation::begin(vec![scene.clone()]);
        screen.view(whole());
        assert!(["n1", "n5"].iter().all(|node| screen.shows(&[node, "[7]"])), "{}", screen.picture());
        assert!(screen.keys("gc").shows(&["press Esc"]), "{}", screen.picture());
    }
}
