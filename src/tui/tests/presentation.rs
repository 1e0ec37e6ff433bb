//! Tests of presentation mode.

use crate::drill::scene::{Scene, file};
use crate::model::{Answer, ClusterView, Observation, Operation, RunState, Target};
use crate::raft::{NodeId, Role, Term};
use crate::support::screen::Screen;
use crate::support::views;
use crate::tui::effect::Effect;
use crate::tui::panels::presentation::Presentation;
use crate::util::time::RealTime;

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
    vec![file::parse(SCENE).expect("the scene should parse"); count]
}

/// Returns a cluster without faults or load, in which n3 leads.
fn healthy_cluster() -> ClusterView {
    let mut view = views::healthy(5);
    view.load = None;
    view.version = 1;
    view
}

fn presenting(width: u16, height: u16) -> Screen {
    let mut screen = Screen::new(width, height, healthy_cluster());
    screen.state.presentation = Presentation::begin(scenes(2));
    screen.view(healthy_cluster());
    screen.view(healthy_cluster());
    screen.view(ClusterView { version: 2, ..healthy_cluster() });
    screen
}

/// Returns a cluster in which n3 is down and n4 has taken over.
fn after_the_crash() -> ClusterView {
    let mut view = ClusterView { version: 9, ..healthy_cluster() };
    for node in &mut view.nodes {
        node.leader = Some(NodeId(4));
        node.term = Some(Term(8));
        node.role = Some(if node.id == NodeId(4) { Role::Leader } else { Role::Follower });
    }
    view.nodes[2].run_state = RunState::Crashed { at: RealTime::ZERO };
    view
}

#[test]
fn page_down_runs_next_scene_step_and_scores_audience_guess() {
    let mut screen = presenting(80, 24);
    assert!(screen.shows(&["1/2", "Lose the leader", "PgDn: next"]), "{}", screen.text());
    assert!(screen.shows(&["n3 leads."]), "{}", screen.text());
    screen.keys("<pgdn>");
    assert!(screen.shows(&["n3 crashes. Who leads next?"]) && screen.shows(&["1 n1", "5 n5", "0 nobody"]));
    assert_eq!(screen.take_requests(), [], "waiting for the audience first");
    screen.keys("9").keys("4");
    assert!(screen.shows(&["You say: n4"]), "{}", screen.text());
    screen.keys("<pgdn>");
    assert_eq!(screen.take_requests(), [Operation::Crash(Target::Node(NodeId(3)))]);
    let id = screen.state.requests.next_id() - 1;
    screen.observe(Observation::Answered { id, answer: Answer::Done("n3 crashed".into()) });
    // A view from before the crash must not complete the step.
    screen.view(ClusterView { version: 3, ..healthy_cluster() });
    screen.keys("<pgdn>");
    assert!(screen.shows(&["not yet", "leader != n3"]), "{}", screen.text());
    screen.view(after_the_crash());
    assert!(screen.shows(&["n4 leads term 8."]) && screen.shows(&["You said n4"]), "{}", screen.text());
    assert!(screen.shows(&["guesses 1 of 1"]), "{}", screen.text());
}

#[test]
fn speaker_notes_are_written_but_not_displayed() {
    let mut screen = presenting(80, 24);
    screen.keys("<pgdn>");
    let notes = screen
        .effects
        .iter()
        .rev()
        .find_map(|effect| if let Effect::WriteNotes(text) = effect { Some(text) } else { None });
    let notes = notes.expect("speaker notes should be written");
    assert!(notes.contains("Look at the bars.") && notes.contains("Next scene: Lose the leader"), "{notes}");
    assert!(!screen.shows(&["Look at the bars."]));
}

#[test]
fn speaker_can_skip_stuck_step_and_go_back() {
    let mut screen = presenting(80, 24);
    screen.keys("<pgdn><pgdn>");
    assert_eq!(screen.take_requests().len(), 1);
    // The crash is never answered.
    screen.keys("<pgdn>");
    assert!(screen.shows(&["not yet"]), "{}", screen.text());
    screen.keys("<pgdn>");
    assert!(screen.shows(&["2/2"]), "{}", screen.text());
    // The cluster is repaired before a scene starts.
    screen.view(ClusterView { version: 10, stopped: true, ..after_the_crash() });
    screen.keys("<pgup>");
    assert!(screen.shows(&["1/2"]), "{}", screen.text());
    assert_eq!(screen.take_requests(), [Operation::Resume]);
}

#[test]
fn esc_shows_dashboard_and_f5_resumes_scenes() {
    let mut screen = presenting(120, 40);
    screen.keys("<esc>");
    assert!(screen.shows(&["What happened"]) && !screen.shows(&["PgDn: next"]), "{}", screen.text());
    screen.keys("<f5>");
    assert!(screen.shows(&["PgDn: next"]), "{}", screen.text());
    // Other keys work as they do on the main screen.
    screen.keys("2c");
    assert_eq!(screen.take_requests(), [Operation::Crash(Target::Node(NodeId(2)))]);
    let mut plain = Screen::new(120, 40, healthy_cluster());
    plain.keys("<f5>");
    assert!(plain.shows(&["1/9", "Elect a leader"]), "{}", plain.text());
}

#[test]
#[ignore = "slow"]
fn presentation_draws_at_every_size() {
    let mut screen = presenting(80, 24);
    screen.keys("<pgdn>");
    for ascii in [false, true] {
        screen.state.display.set_ascii(ascii);
        for (width, height) in
            (1..=220).step_by(7).flat_map(|width| (1..=70).step_by(3).map(move |height| (width, height)))
        {
            screen.state.display.resize(width, height);
            assert_eq!(screen.buffer().area.width, width);
            assert!(!ascii || screen.text().is_ascii(), "{}", screen.text());
        }
    }
}

#[test]
fn log_scene_shows_headline_and_all_logs_on_small_screens() {
    let scene = file::parse(&SCENE.replace("[scene]", "[scene]\nlogs = true")).expect("the scene should parse");
    for (width, height) in [(80, 24), (100, 30), (120, 36), (200, 60)] {
        let mut screen = Screen::new(width, height, healthy_cluster());
        screen.state.presentation = Presentation::begin(vec![scene.clone()]);
        screen.view(healthy_cluster());
        assert!(["n1", "n5"].iter().all(|node| screen.shows(&[node, " 7 ◀"])), "{}", screen.text());
        assert!(screen.shows(&["█"]), "{}", screen.text());
        assert!(screen.keys("gc").shows(&["press Esc"]), "{}", screen.text());
    }
}

#[test]
fn space_pauses_and_period_steps_as_on_the_dashboard() {
    let step = Operation::Simulation(crate::model::SimulationOperation::Step);
    assert_eq!(presenting(80, 24).keys("<space>.").take_requests(), [Operation::Stop, step]);
}

#[test]
fn scene_that_counts_five_nodes_is_skipped_on_six() {
    let six = ClusterView { load: None, version: 1, ..views::healthy(6) };
    let mut screen = Screen::new(120, 40, six.clone());
    screen.keys("<f5>]]");
    screen.view(six.clone());
    // This includes the scene that continues the one before it.
    for version in 2..=6 {
        screen.view(ClusterView { version, ..six.clone() });
        assert!(
            screen.shows(&["This scene is skipped"]) && screen.shows(&["needs 5 nodes, not 6"]),
            "{}",
            screen.text()
        );
        screen.keys("<pgdn>");
    }
}

#[test]
fn scene_starts_again_if_a_detour_has_undone_it() {
    let text = format!("{SCENE}[step.facts]\n\"has crashed\" = [\"leader != s1\"]\n");
    let mut screen = Screen::new(80, 24, healthy_cluster());
    screen.state.presentation = Presentation::begin(vec![file::parse(&text).expect("the scene should parse")]);
    for version in 1..=3 {
        screen.view(ClusterView { version, ..healthy_cluster() });
    }
    screen.keys("<pgdn><pgdn>");
    let id = screen.state.requests.next_id() - 1;
    screen.observe(Observation::Answered { id, answer: Answer::Done("n3 crashed".into()) });
    screen.view(after_the_crash());
    screen.view(ClusterView { version: 10, ..after_the_crash() });
    assert!(screen.keys("<esc><f5>").shows(&["n4 leads term 8."]), "{}", screen.text());
    screen.keys("<esc>").view(ClusterView { version: 11, ..healthy_cluster() });
    assert!(screen.keys("<f5>").shows(&["n3 leads."]), "{}", screen.text());
}
