//! Tests of selecting, previewing, running and aborting drills.

use std::time::Duration;

use super::snapshot;
use crate::drill::DrillVerdict;
use crate::drill::progress::DrillProgress;
use crate::drill::watch::{ConditionStatus, LiveCondition};
use crate::model::{Access, ClusterView, Hosting, Operation, SessionMode};
use crate::support::screen::Screen;
use crate::support::views;
use crate::tui::effect::Effect;
use crate::tui::event::UiEvent;
use crate::tui::panels::drills::{DrillRequest, DrillResult, DrillUpdate};
use crate::tui::state::InputMode;
use crate::tui::theme::Depth;

fn drill_request(pauses: bool, confirmed: bool) -> DrillRequest {
    DrillRequest { name: "kill-leader", pauses, confirmed }
}

/// Returns the progress of a drill with an active fault.
fn progress() -> DrillProgress {
    let condition = |condition: &str, ruling, is_true, seen: &str| LiveCondition {
        condition: condition.into(),
        status: ruling,
        is_true,
        observed: seen.into(),
    };
    DrillProgress {
        activity: "kill whoever leads".into(),
        steps: vec![(DrillVerdict::Held, "cut a follower off: as expected".into())],
        faults: vec!["crash n3".into()],
        remaining: Duration::from_millis(4_200),
        conditions: vec![
            condition("leader != target within 5s", Some(ConditionStatus::Held), true, "n1 after 600ms"),
            condition("writes > 0 within 5s", None, false, "0"),
            condition("elections == 0 always", Some(ConditionStatus::Failed), false, "1 after 500ms"),
        ],
        question: None,
        at: Duration::from_millis(5_800),
    }
}

fn end() -> DrillResult {
    DrillResult {
        verdict: DrillVerdict::Held,
        lines: vec![
            "HELD kill the leader: another node leads within 5 s, and no acknowledged write is lost".into(),
            "  kill whoever leads (crash n3, 6.0s)".into(),
            "    proved   n3 was down and has restarted (epoch 2)".into(),
        ],
        report_dir: Ok("/tmp/raft-tui-drill-kill-leader-20260101120000".into()),
    }
}

/// Returns one dashboard for each stage of a drill.
fn screens(width: u16, height: u16, view: &ClusterView) -> [(&'static str, Screen); 4] {
    let opened = |keys: &str| {
        let mut screen = Screen::new(width, height, view.clone()).with_sample_events();
        screen.keys(keys);
        screen
    };
    let mut runs = opened("D<enter><enter>");
    runs.event(UiEvent::Drill(DrillUpdate::Progress(progress())));
    let mut over = opened("D<enter><enter>");
    over.event(UiEvent::Drill(DrillUpdate::Ended(end())));
    [("list", opened("Djj")), ("plan", opened("D<enter>")), ("runs", runs), ("over", over)]
}

#[test]
fn drill_screens_match_snapshots() {
    for (width, height) in [(80, 24), (120, 40), (200, 60)] {
        for (name, screen) in screens(width, height, &views::healthy(5)) {
            snapshot(&format!("drills_{name}_{width}x{height}"), &screen.text());
        }
    }
    for (name, screen) in screens(80, 24, &views::healthy(5)) {
        let mut ascii = screen.theme("default", Depth::Mono);
        ascii.state.display.set_ascii(true);
        assert!(ascii.text().is_ascii(), "{name}: {}", ascii.text());
        snapshot(&format!("drills_{name}_80x24_mono_ascii"), &ascii.text_with_styles());
    }
}

#[test]
fn drill_can_be_previewed_run_and_aborted() {
    let mut screen = Screen::new(120, 40, views::healthy(5));
    screen.keys("D");
    assert!(screen.shows(&["kill-leader", "a new leader is elected"]), "{}", screen.text());
    screen.keys("<enter>");
    // The drill targets n3, which is the leader.
    assert!(screen.shows(&["fault", "crash n3"]) && screen.shows(&["affects", "n3"]), "{}", screen.text());
    assert!(screen.effects.is_empty() && screen.state.drill.is_none(), "nothing has begun");
    screen.keys("p<enter>");
    assert_eq!(std::mem::take(&mut screen.effects), [Effect::StartDrill(drill_request(true, false))]);
    let question = Some("press Enter to go on".to_owned());
    screen.event(UiEvent::Drill(DrillUpdate::Progress(DrillProgress { question, ..progress() })));
    assert!(screen.shows(&["ok", "leader != target within 5s"]) && screen.shows(&["not now", "writes"]));
    screen.keys("<enter>");
    assert_eq!(std::mem::take(&mut screen.effects), [Effect::AnswerDrill]);
    // The drill continues behind the main screen, and can be aborted from there.
    screen.keys("<esc>");
    assert!(matches!(screen.state.mode, InputMode::Browse));
    screen.keys("!");
    assert_eq!(std::mem::take(&mut screen.effects), [Effect::AbortDrill]);
    screen.event(UiEvent::Drill(DrillUpdate::Ended(end())));
    assert!(screen.shows(&["D shows the report"]), "{}", screen.text());
    screen.keys("D");
    assert!(screen.shows(&["report", "drill-kill-leader-20260101120000/drill.html"]), "{}", screen.text());
    screen.keys("<enter>");
    assert!(screen.state.drill.is_none() && screen.shows(&["kill-follower"]), "{}", screen.text());
    screen.keys("<esc>!");
    assert!(screen.effects.is_empty() && screen.shows(&["nothing to stop"]), "{}", screen.text());
}

#[test]
fn unsupported_drill_does_not_start() {
    let capabilities = crate::model::Capabilities { pause: views::NONE.pause, ..views::IN_PROCESS };
    let mut screen = Screen::with(120, 40, views::healthy(5), capabilities);
    screen.keys("Djj<enter>");
    assert!(screen.shows(&["cannot run here"]), "{}", screen.text());
    screen.keys("<enter>");
    assert!(screen.effects.is_empty() && screen.state.drill.is_none());
}

#[test]
fn attached_drill_requires_arming_and_confirmation() {
    let view = |mode| {
        views::in_session(views::healthy(5), |session| {
            session.hosting = Hosting::Attached;
            session.mode = mode;
            session.max_access = Access::Chaos;
        })
    };
    // These keys start the `isolate-leader` drill.
    let keys = "Djjj<enter><enter>";
    let mut watching = Screen::new(120, 40, view(SessionMode::Observe));
    watching.keys(keys);
    assert!(watching.effects.is_empty() && watching.shows(&[":arm drill 15m REASON"]), "{}", watching.text());
    let armed =
        SessionMode::Armed { access: Access::Chaos, remaining: Duration::from_mins(1), reason: "practice".into() };
    let mut screen = Screen::new(120, 40, view(armed));
    screen.tick(1_000);
    screen.keys(keys);
    assert!(screen.effects.is_empty() && screen.shows(&["n3"]), "{}", screen.text());
    assert!(matches!(screen.state.mode, InputMode::Dialog(_)), "{:?}", screen.state.mode);
    screen.tick(2_000);
    screen.keys("n3<enter>");
    let wanted = DrillRequest { name: "isolate-leader", ..drill_request(false, true) };
    assert_eq!(screen.effects, [Effect::StartDrill(wanted)], "{}", screen.text());
}

#[test]
fn emergency_stop_works_on_every_screen() {
    for script in [
        "!",
        "<f9>",
        "sSET k<f9>",
        "?part<f9>",
        "gt<f9>",
        "pbb<f9>",
        "p!",
        "M!",
        "D!",
        "x!",
        "g!",
        "gs!",
        "gt!",
        "D/k<f9>",
    ] {
        let mut screen = Screen::new(80, 24, views::busy());
        screen.keys(script);
        assert_eq!(
            screen.take_requests(),
            [Operation::Heal, Operation::LoadStop],
            "{script}: performed from the last to the first"
        );
        let mut quiet = Screen::new(80, 24, views::healthy(5));
        quiet.keys(script);
        assert_eq!(quiet.take_requests(), [], "{script}");
        assert!(quiet.state.toast.as_ref().is_some_and(|toast| toast.text.contains("nothing to stop")), "{script}");
    }
}

#[test]
fn production_drill_always_requires_cluster_name() {
    let mut screen = Screen::new(120, 40, views::drill());
    screen.state.session.attachment_mut().is_production = true;
    screen.keys("Djjjj<enter><enter>");
    assert!(screen.effects.is_empty() && screen.shows(&["type prod-eu"]), "{}", screen.text());
    screen.tick(2_000);
    screen.keys("prod-eu<enter>");
    let wanted = DrillRequest { name: "isolate-follower", ..drill_request(false, true) };
    assert_eq!(screen.effects, [Effect::StartDrill(wanted)], "{}", screen.text());
}
