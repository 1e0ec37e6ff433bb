//! Tests of selecting, previewing, running and aborting drills.

use std::time::Duration;

use super::snapshot;
use crate::drill::progress::DrillProgress;
use crate::drill::watch::{ConditionStatus, LiveCondition};
use crate::drill::{DrillVerdict, catalog, file};
use crate::model::{Access, ClusterView, Hosting, Operation, SessionMode};
use crate::support::screen::Screen;
use crate::support::views;
use crate::tui::effect::Effect;
use crate::tui::event::UiEvent;
use crate::tui::panels::drills::{DrillRequest, DrillResult, DrillUpdate, ListedDrill};
use crate::tui::state::InputMode;
use crate::tui::theme::Depth;

fn drill_request(name: &str, pauses: bool, confirmed: bool) -> DrillRequest {
    let drill = file::parse(catalog::text(name).expect("the drill should be built in")).expect("it should parse");
    DrillRequest { listed: ListedDrill { name: name.into(), drill: drill.into() }, pauses, confirmed }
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
    assert_eq!(std::mem::take(&mut screen.effects), [Effect::StartDrill(drill_request("kill-leader", true, false))]);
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
    assert!(screen.shows(&["not here"]), "{}", screen.text());
    // At the refusal, no letter runs as a key.
    screen.keys("<enter>game day: quit, crash, Load<enter><enter>");
    assert!(screen.effects.is_empty() && screen.state.drill.is_none());
    assert!(screen.shows(&["The drill was not started"]), "{}", screen.text());
}

#[test]
fn attached_drill_requires_arming_and_confirmation() {
    let view = |mode| {
        views::in_session(views::healthy(5), |session| {
            session.hosting = Hosting::Attached;
            session.mode = mode;
            session.max_access = Access::Chaos;
            session.chaos = true;
        })
    };
    // These keys start the `isolate-leader` drill.
    let keys = "Djjj<enter><enter>";
    let mut watching = Screen::new(120, 40, view(SessionMode::Observe));
    watching.keys(keys);
    assert!(
        watching.effects.is_empty() && watching.shows(&["run the drill: isolate the leader"]),
        "{}",
        watching.text()
    );
    watching.keys("so long, quorum<enter>");
    assert!(matches!(&watching.take_requests()[..], [Operation::Arm { reason, .. }] if reason == "so long, quorum"));
    let armed =
        SessionMode::Armed { access: Access::Chaos, remaining: Duration::from_mins(1), reason: "practice".into() };
    watching.view(view(armed.clone()));
    assert!(watching.shows(&["type n3 to do it"]), "{}", watching.text());
    let mut screen = Screen::new(120, 40, view(armed));
    screen.tick(1_000);
    screen.keys(keys);
    assert!(screen.effects.is_empty() && screen.shows(&["n3"]), "{}", screen.text());
    assert!(matches!(screen.state.mode, InputMode::Dialog(_)), "{:?}", screen.state.mode);
    screen.tick(2_000);
    screen.keys("n3<enter>");
    let wanted = drill_request("isolate-leader", false, true);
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
    let wanted = drill_request("isolate-follower", false, true);
    assert_eq!(screen.effects, [Effect::StartDrill(wanted)], "{}", screen.text());
}

/// Returns a dashboard on an armed cluster that shows the plan of a drill with these lines.
fn plan_of_own(lines: &str) -> Screen {
    let text = format!("[drill]\nname = 'mine'\nhypothesis = 'it holds'\n{lines}");
    let drill = file::parse(&text).expect("the drill should parse");
    let mut screen = Screen::new(120, 40, views::drill());
    screen.state.panels.own_drills.drills.push(ListedDrill { name: "mine.toml".into(), drill: drill.into() });
    screen.tick(1_000);
    assert!(screen.keys("D").shows(&["mine.toml", "it holds"]), "{}", screen.text());
    screen.keys("<enter>");
    screen
}

const SLOW_FOLLOWER: &str = "[[step]]\nfault = 'delay follower 10ms'\nttl = '3s'\nexpect = ['elections == 0']\n";

#[test]
fn commands_of_a_file_are_shown_before_they_run() {
    let screen = plan_of_own(&format!("[probe.app]\nrun = \"touch 'a b'\"\n{SLOW_FOLLOWER}"));
    assert!(screen.effects.is_empty() && screen.shows(&["runs here", "touch 'a b'"]), "{}", screen.text());
}

#[test]
fn drill_that_changes_the_members_needs_the_name_of_the_cluster() {
    let mut screen = plan_of_own(&format!("{SLOW_FOLLOWER}meanwhile = 'member remove follower2'\n"));
    screen.keys("<enter>");
    assert!(screen.effects.is_empty() && screen.shows(&["type prod-eu"]), "{}", screen.text());
    screen.tick(2_000);
    screen.keys("prod-eu<enter>");
    assert!(matches!(&screen.effects[..], [Effect::StartDrill(request)] if request.confirmed), "{}", screen.text());
}
