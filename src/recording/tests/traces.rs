//! Tests for replaying node traces in the dashboard.

use crate::model::grammar::Grammar;
use crate::model::narrate::describe_event;
use crate::model::{ClusterView, RunState};
use crate::raft::{Index, NodeId, Role, Term};
use crate::recording::Record;
use crate::recording::traces::Traces;
use crate::safety::traces::{TraceChecker, UnreadableLine};
use crate::sim::{Limits, Profile, RunPlan, World};
use crate::support::screen::Screen;
use crate::support::views;
use crate::tui::replay::Replay;
use crate::tui::seek::Seek;
use crate::util::sweep::sweep;
use crate::util::time::{ClusterTime, UnixTime};

fn screen(traces: Traces) -> (Replay, Screen) {
    let mut replay = Replay::from_recording(traces.into_recording(), Grammar::default());
    replay.seek(Seek::Last);
    let mut screen = Screen::new(120, 40, views::healthy(3));
    replay.show(&mut screen.state);
    (replay, screen)
}

/// A minimal trace, as another Raft implementation could write it (`docs/reference/formats.md`).
const FOREIGN: &str = r#"
{"ev":"boot","node":"n1","at_us":0}
{"ev":"boot","node":"n2","at_us":0}
{"ev":"boot","node":"n3","at_us":0}
{"ev":"vote","node":"n2","at_us":150000,"term":1,"for":"n2"}
{"ev":"send","node":"n2","at_us":150100,"to":"n1","m":{"type":"RequestVote","term":1}}
{"ev":"send","node":"n2","at_us":150100,"to":"n3","m":{"type":"RequestVote","term":1}}
{"ev":"recv","node":"n1","at_us":160000,"from":"n2","m":{"type":"RequestVote","term":1}}
{"ev":"vote","node":"n1","at_us":161000,"term":1,"for":"n2"}
{"ev":"leader","node":"n2","at_us":171000,"term":1}
{"ev":"append","node":"n2","at_us":172000,"term":1,"i":1,"et":1}
{"ev":"append","node":"n1","at_us":182000,"term":1,"i":1,"et":1}
{"ev":"commit","node":"n2","at_us":192000,"term":1,"i":1}
{"ev":"crash","node":"n3","at_us":193000}
"#;

#[test]
fn third_party_trace_is_shown_in_dashboard() {
    let mut traces = Traces::default();
    for line in FOREIGN.lines().filter(|line| !line.is_empty()) {
        traces.add_line(line).unwrap_or_else(|why| panic!("{line}: {why}"));
    }
    let (replay, mut screen) = screen(traces);
    let view = replay.view();
    let node = |id: u64| view.node(NodeId(id)).expect("the node should exist");
    assert_eq!((node(2).role, node(2).term, node(2).commit), (Some(Role::Leader), Some(Term(1)), Some(Index(1))));
    assert_eq!((node(1).leader, node(1).last.map(|last| last.index)), (Some(NodeId(2)), Some(Index(1))));
    assert!(!node(3).is_running(), "{:?}", node(3).run_state);
    assert!(screen.keys("E").shows(&["n2 starts an election for term 1"]), "{}", screen.text());
    screen.keys("gm");
    assert!(screen.shows(&["RequestVote, lost"]) && screen.shows(&["Messages"]), "{}", screen.text());
    for wrong in ["", "{}", r#"{"ev":"boot","node":"server-1"}"#, "[1]"] {
        assert!(Traces::default().add_line(wrong).is_err(), "{wrong}");
    }
    assert!(Traces::default().into_recording().blocks.is_empty());
}

#[test]
fn simulator_trace_replays_to_final_state() {
    for seed in 1..=sweep(1, 8) {
        let mut traces = Traces::default();
        let mut applied = Vec::new();
        let mut take = |line: &crate::safety::trace::TraceLine| {
            let json = serde_json::to_string(&line.json()).expect("the trace line should serialize");
            traces.add_line(&json).unwrap_or_else(|why| panic!("{json}: {why}"));
            if let crate::safety::trace::TraceRecord::Apply { at, .. } = line.record {
                applied.push((line.node, at.index));
            }
        };
        let limits = Limits { nodes: Some(3), events: Some(2_000), ..Limits::default() };
        let ran =
            World::new(RunPlan::draw(seed, Profile::Network, &limits), None).with_node_traces(true, &mut take).run();
        assert_eq!(ran.violation, None);
        let (replay, screen) = screen(traces);
        let view: &ClusterView = &replay.view();
        for node in view.nodes.iter().filter(|node| node.is_running()) {
            let last = applied.iter().rev().find(|(id, _)| *id == node.id).map(|(_, index)| *index);
            assert!(node.status().is_some(), "seed {seed}: the log of {} should be known", node.id);
            assert!(node.applied >= last, "seed {seed}: {:?} {last:?}", node.applied);
        }
        assert!(view.nodes.iter().any(|node| !node.sent.is_empty()), "seed {seed}: messages are seen");
        assert!(screen.shows(&["REPLAY"]), "{}", screen.text());
    }
}

/// Returns the event texts and the last view of a trace.
fn replayed(lines: &[&str]) -> (Vec<String>, ClusterView) {
    let mut traces = Traces::default();
    for line in lines {
        traces.add_line(line).unwrap_or_else(|why| panic!("{line}: {why}"));
    }
    let mut texts = Vec::new();
    let mut last = ClusterView::default();
    for block in traces.into_recording().blocks {
        for timed in block.records().expect("the block should be readable") {
            match timed.record {
                Record::Event(event) => texts.extend(describe_event(&event)),
                Record::View(view) => last = *view,
                _ => {}
            }
        }
    }
    (texts, last)
}

#[test]
fn omitted_fields_stay_unknown() {
    let (texts, view) = replayed(&[
        r#"{"ev":"boot","node":"n1","at_us":0,"term":2}"#,
        r#"{"ev":"boot","node":"n2","at_us":0}"#,
        r#"{"ev":"leader","node":"n2","at_us":1}"#,
        r#"{"ev":"commit","node":"n3","at_us":2,"term":2}"#,
        r#"{"ev":"send","node":"n3","at_us":3,"to":"n4","m":{"type":"Heartbeat","term":2}}"#,
    ]);
    assert_eq!(texts, ["n1: starts in term 2", "n2: starts", "n2: becomes the leader"]);
    for node in &view.nodes {
        assert_eq!((node.first_index, node.last, node.commit, node.applied), (None, None, None, None));
        assert!(node.native.is_none());
    }
    assert_eq!((view.nodes[1].term, view.nodes[2].role), (None, None));
    assert!(view.nodes[2].is_running());
    assert!(matches!(view.nodes[3].run_state, RunState::Unreachable { .. }));
}

#[test]
fn stop_is_a_clean_shutdown() {
    let (texts, view) = replayed(&[r#"{"ev":"stop","node":"n1","at_us":0,"why":"SIGTERM"}"#]);
    assert_eq!(texts, ["n1 shuts down cleanly"]);
    assert_eq!(view.nodes[0].run_state.name(), "stopped");
}

#[test]
fn state_is_unknown_after_gap() {
    let (_, view) =
        replayed(&[r#"{"ev":"leader","node":"n1","at_us":0,"term":2}"#, r#"{"ev":"gap","node":"n1","at_us":1}"#]);
    assert_eq!((view.nodes[0].role, view.nodes[0].term), (None, None));
}

#[test]
fn names_notes_and_clock_times_are_shown() {
    let (texts, view) = replayed(&[
        r#"{"ev":"vote","node":"n1","name":"traced-a","at_us":0,"term":2,"for":"n2"}"#,
        r#"{"ev":"note","node":"n2","name":"traced-b","at_us":5,"unix_us":1700000000000005,"why":"slow sync"}"#,
    ]);
    assert_eq!(texts, ["traced-a votes for traced-b in term 2 (§5.2)", "traced-b: slow sync"]);
    assert_eq!(view.unix_time_at(ClusterTime::ZERO), Some(UnixTime::from_secs(1_700_000_000)));
    assert!(!view.nodes[1].is_running(), "a note does not show that the node runs");
}

#[test]
fn minimal_line_is_valid_but_cannot_be_checked() {
    let check = |line| TraceChecker::default().line(line).err();
    assert_eq!(check(r#"{"ev":"boot","node":"n1","at_us":0}"#), Some(UnreadableLine::Unstated("seq")));
    assert_eq!(check(r#"{"ev":"boot","node":"n1","at_us":0,"seq":1}"#), Some(UnreadableLine::Unstated("epoch")));
}

#[test]
fn huge_numbers_do_not_overflow() {
    let max = u64::MAX;
    for field in ["at_us", "unix_us"] {
        let result = Traces::default().add_line(&format!(r#"{{"ev":"boot","node":"n1","{field}":{max}}}"#));
        assert!(result.is_err_and(|message| message.contains("microseconds")));
    }
    let (_, view) =
        replayed(&[&format!(r#"{{"ev":"compact","node":"n1","at_us":9007199254740992,"i":{max},"m":{{}}}}"#)]);
    assert_eq!(view.nodes[0].first_index, Some(Index(max)));
}
