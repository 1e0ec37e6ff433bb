//! Tests of attached clusters: missing data, arming and confirmation dialogs.

use std::time::Duration;

use super::snapshot;
use crate::engine::attach::CAPABILITIES;
use crate::model::ConnectFailure;
use crate::model::{
    Access, ActiveFault, Answer, ClusterView, Hosting, Observation, Operation, RefusalCode, RunState, SessionMode,
    Supported, Target,
};
use crate::raft::{NodeId, Term};
use crate::support::screen::Screen;
use crate::support::views;
use crate::tui::effect::Effect;
use crate::tui::event::UiEvent;
use crate::tui::panels::dialog::Dialog;
use crate::tui::state::InputMode;
use crate::tui::theme::Depth;
use crate::tui::theme::Slot;
use crate::util::time::ClusterDuration;
use crate::util::time::{ClusterTime, RealTime};

const SIZES: [(u16, u16); 3] = [(80, 24), (120, 40), (200, 60)];
const THEMES: [(&str, &str, Depth); 2] = [("light", "light", Depth::True), ("mono", "default", Depth::Mono)];

fn n(number: u64) -> Target {
    Target::Node(NodeId(number))
}

fn operate() -> ClusterView {
    let mut view = views::drill();
    view.session.mode = SessionMode::Armed {
        access: Access::Operator,
        remaining: Duration::from_secs(872),
        reason: String::from("new key"),
    };
    view
}

/// Returns a dashboard in which fault injection is unlocked. Presses the keys in `script`, and then
/// waits until a newly opened dialog would accept keys.
fn armed(script: &str) -> Screen {
    let mut screen = Screen::new(80, 24, views::drill());
    screen.keys(script);
    screen.tick(1_000);
    screen
}

fn answer(screen: &mut Screen, id: u64, answer: Answer) {
    screen.observe(Observation::Answered { id, answer });
}

#[test]
fn stale_leader_is_not_counted_as_second_leader() {
    let mut view = views::attached();
    let mut old = views::leader(1, 5);
    views::change(&mut old, |own| own.status.hard_state.current_term = Term(6));
    old.connection = view.nodes[0].connection.take();
    let both = |view: &ClusterView| Screen::new(80, 24, view.clone()).shows(&["2 LEADERS"]);
    view.nodes[0] = old;
    assert!(both(&view), "a leader with a recent report is counted");
    view.nodes[0].connection.as_mut().expect("an attached node should have connection data").age =
        Some(Duration::from_secs(5));
    assert!(!both(&view) && Screen::new(80, 24, view).shows(&["n3 leads term 7"]));
}

#[test]
fn attached_screens_match_snapshots() {
    for (width, height) in SIZES {
        for (name, theme, depth) in THEMES {
            let pictures = [
                ("half_heard", views::partly_unreachable(), ""),
                ("drill", views::drill(), ""),
                ("arm", views::attached(), "A<right>game day 7"),
                ("confirm", views::drill(), "3c"),
            ];
            for (what, view, script) in pictures {
                let mut screen = Screen::new(width, height, view).with_sample_events().theme(theme, depth);
                screen.keys(script);
                snapshot(&format!("attached_{what}_{width}x{height}_{name}"), &screen.text_with_styles());
            }
        }
    }
}

#[test]
fn attached_popups_match_snapshots() {
    let pictures = [
        ("detail_of_a_silent_node", views::partly_unreachable(), "5<enter>"),
        ("detail_of_a_node_never_heard", views::never_reached(), "5<enter>"),
        ("confirm_quorum", views::drill(), ":partition 1,2/3,4/5<enter>"),
        ("preview", views::drill(), "2i"),
        ("preview_crash", views::drill(), "1c"),
        ("masked", views::in_session(views::attached(), |session| session.values_masked = true), ""),
        ("masked_help", views::in_session(views::attached(), |session| session.values_masked = true), "?"),
        ("disarm", views::drill(), "A"),
        (
            "arm_no_drill",
            views::in_session(views::attached(), |session| session.max_access = Access::Operator),
            "Agame day 7",
        ),
        ("quit", views::drill(), "q"),
        ("help", views::attached(), "?"),
    ];
    for (what, view, script) in pictures {
        let mut screen = Screen::new(80, 24, view).with_sample_events();
        screen.keys(script);
        snapshot(&format!("attached_{what}_80x24"), &screen.text());
    }
}

#[test]
fn header_shows_cluster_and_session_mode() {
    for (width, height) in SIZES {
        let observe = Screen::new(width, height, views::attached());
        assert!(observe.shows(&["prod-eu", "n3 leads term 7", "15:00:00"]), "{}", observe.text());
        assert!(width < 110 || observe.shows(&["age 0.1s  15:00:00 UTC"]), "{}", observe.text());
        assert!(observe.shows(&["Cluster", "read-only"]) && observe.shows(&["accepts faults"]));

        let drill = Screen::new(width, height, views::drill());
        assert!(drill.shows(&["DRILL 09:58 left"]), "{}", drill.text());
        assert!(Screen::new(width, height, operate()).shows(&["OPERATE 14:32 left"]));
        assert!(Screen::new(width, height, views::partly_unreachable()).shows(&["ALARMS 2"]));
    }
    assert!(!Screen::new(80, 24, views::healthy(5)).shows(&["read-only"]));
    assert!(!Screen::new(80, 24, views::healthy(5)).shows(&["accepts faults"]));
    let mut processes = views::stopped();
    processes.session.hosting = Hosting::Processes;
    let processes = Screen::new(120, 40, processes);
    assert!(processes.shows(&["processes"]) && processes.shows(&["PAUSED"]));
    let mut safe = views::attached();
    safe.session.chaos = false;
    assert!(!Screen::new(80, 24, safe).shows(&["accepts faults"]));
    assert!(Screen::new(70, 3, views::attached()).shows(&["ATTACHED OBSERVE n3 leads"]));
}

#[test]
fn arming_and_fault_countdowns_keep_running_without_cluster_updates() {
    let mut screen = Screen::new(80, 24, views::drill());
    screen.tick(60_000);
    assert!(screen.shows(&["DRILL 08:58 left"]), "{}", screen.text());
    let mut screen = Screen::new(200, 60, views::drill());
    assert!(screen.shows(&["delay n3>n2 80ms  41s left  by alice"]), "{}", screen.text());
    screen.tick(11_000);
    assert!(screen.shows(&["delay n3>n2 80ms  30s left  by alice"]));
    assert!(screen.shows(&["loss n1 20%  0s left"]), "{}", screen.text());
}

#[test]
fn down_unreachable_stale_and_paused_nodes_look_different() {
    for (width, height) in SIZES {
        let mut view = views::partly_unreachable();
        view.nodes[0].run_state = RunState::Crashed { at: view.real_now.saturating_sub(Duration::from_millis(12_400)) };
        let mut screen = Screen::new(width, height, view);
        assert!(screen.shows(&["n1 ✗ DOWN 12s"]), "{}", screen.text());
        assert!(screen.shows(&["n2 ○ stale 3s"]));
        assert!(screen.shows(&["n4 ‖ FROZEN"]));
        assert!(screen.shows(&["n5 ? no data", "12s"]), "{}", screen.text());
        assert!(screen.shows(&["age"]) && screen.shows(&["3.2s"]));
        screen.tick(2_000);
        assert!(screen.shows(&["n5 ? no data", "14s"]), "{}", screen.text());
        assert!(screen.shows(&["n3 ★ stale 2s"]), "a session that has stopped to publish is old too");
    }
}

#[test]
fn only_the_row_of_a_lost_member_is_filled() {
    let filled_rows = |view: ClusterView| -> Vec<u16> {
        let screen = Screen::new(120, 40, view).theme("dark", Depth::True);
        let buffer = screen.buffer();
        let loud = screen.theme.style(Slot::Violation).bg;
        (0..40).filter(|y| (0..120).any(|x| Some(buffer[(x, *y)].bg) == loud)).collect()
    };
    assert!(filled_rows(views::attached()).is_empty());
    assert_eq!(filled_rows(views::never_reached()), [8], "the row of n5");
    let mut behind_a_broken_route = views::never_reached();
    behind_a_broken_route.nodes[4].connection.as_mut().unwrap().failure = Some(ConnectFailure::Route);
    assert!(filled_rows(behind_a_broken_route).is_empty());
}

#[test]
fn node_without_report_shows_no_numbers() {
    for (width, height) in SIZES {
        let rendered = Screen::new(width, height, views::never_reached()).text();
        let row = rendered.lines().find_map(|line| line.split_once("n5 ? no answer")).map(|(_, cells)| cells);
        let cells = row.unwrap_or_else(|| panic!("{rendered}")).replace("10.0.0.5", "");
        assert!(cells.contains('–') && !cells.contains(|c: char| c.is_ascii_digit()), "{cells}");
    }
    let mut screen = Screen::new(80, 24, views::never_reached());
    screen.keys("5<enter>");
    assert!(screen.shows(&["because", "no route to host", "may or may not"]), "{}", screen.text());
    assert!(screen.shows(&["10.0.0.5:7300", "no report yet"]));
    assert!(!screen.shows(&["election"]) && !screen.shows(&["digest"]));
}

#[test]
fn refused_key_opens_the_arming_form_at_its_level_and_then_continues() {
    let cases = [
        (views::attached(), "2c", Access::Chaos, "Enter: do it"),
        (operate(), "3c", Access::Chaos, "type n3 to do it"),
        (views::attached(), "p", Access::Chaos, "Partition"),
        (views::attached(), "s", Access::Operator, "submit"),
    ];
    for (view, keys, access, then) in cases {
        let mut screen = Screen::new(80, 24, view.clone());
        screen.keys(keys).keys("<enter>");
        // A console that is armed already offers the reason that it has.
        let reason = if let SessionMode::Armed { reason, .. } = &view.session.mode {
            reason.clone()
        } else {
            assert!(screen.shows(&["enter a reason"]) && screen.take_requests().is_empty(), "{}", screen.text());
            screen.keys("practice<enter>");
            "practice".to_owned()
        };
        let arm = Operation::Arm { access, duration: Duration::from_mins(15), reason };
        assert_eq!(screen.take_requests(), [arm]);
        screen.view(view);
        assert!(matches!(screen.state.mode, InputMode::Browse), "the nodes have not accepted it yet");
        screen.view(if access == Access::Chaos { views::drill() } else { operate() });
        assert!(!matches!(screen.state.mode, InputMode::Browse) && screen.shows(&[then]), "{}", screen.text());
        assert_eq!(screen.take_requests(), [], "nothing happens without the usual confirmation");
    }
}

#[test]
fn refused_key_is_forgotten_if_arming_fails_or_the_user_moves_on() {
    for is_refused in [false, true] {
        let mut screen = Screen::new(80, 24, views::attached());
        screen.keys("2cpractice<enter>");
        if is_refused {
            answer(&mut screen, 1, Answer::Refused { code: RefusalCode::AccessDenied, message: "no".into() });
        } else {
            screen.keys("j");
        }
        screen.view(views::drill());
        assert!(matches!(screen.state.mode, InputMode::Browse), "{}", screen.text());
    }
}

#[test]
fn key_that_arming_cannot_allow_says_why() {
    let viewer = views::in_session(views::attached(), |session| session.max_access = Access::Viewer);
    let no_faults = views::in_session(views::attached(), |session| session.chaos = false);
    for (view, key, reason) in [(viewer, "s", "only viewer access"), (no_faults, "c", "fault injection is off")] {
        let mut screen = Screen::new(120, 40, view);
        screen.keys(key);
        assert!(matches!(screen.state.mode, InputMode::Browse) && screen.shows(&[reason]), "{}", screen.text());
        screen.keys("R");
        assert!(matches!(screen.state.mode, InputMode::Prompt(_)), "reads need no arming");
    }
}

/// A user must still be able to heal faults after the access granted by `arm` has expired.
#[test]
fn healing_needs_no_arming() {
    let mut screen = Screen::new(80, 24, views::attached());
    screen.keys("H");
    assert_eq!(screen.take_requests(), [Operation::Heal]);
    let mut view = views::attached();
    view.faults = vec![ActiveFault { number: 1, text: "isolate n3".into(), is_ours: true, ..ActiveFault::default() }];
    let mut screen = Screen::new(80, 24, view);
    screen.keys("!");
    assert_eq!(screen.take_requests(), [Operation::Heal], "{}", screen.text());
}

#[test]
fn arm_dialog_validates_reason_and_duration() {
    let mut screen = Screen::new(80, 24, views::attached());
    assert!(screen.shows(&["A arm"]), "{}", screen.text());
    screen.keys("A<enter><enter>");
    assert!(screen.shows(&["enter a reason"]), "{}", screen.text());
    assert_eq!(screen.take_requests(), []);
    screen.keys("a new key<enter>");
    let arm = |access, minutes: u64, reason: &str| Operation::Arm {
        access,
        duration: Duration::from_micros(minutes * 60_000_000),
        reason: String::from(reason),
    };
    assert_eq!(screen.take_requests(), [arm(Access::Operator, 15, "a new key")]);
    screen.keys("A<right>game day<tab><ctrl-u>5m<enter>");
    assert_eq!(screen.take_requests(), [arm(Access::Chaos, 5, "game day")]);
    for reason in ["old", "drill", "quorum loss", "hot", "left"] {
        screen.keys(&format!("A{reason}<enter>"));
        assert_eq!(screen.take_requests(), [arm(Access::Operator, 15, reason)], "each letter is one of the reason");
    }
    screen.keys("Adod<tab><ctrl-u>soon<enter>");
    assert!(screen.shows(&["`soon` is not a duration"]), "{}", screen.text());
    screen.keys("<ctrl-u>0s<enter>");
    assert!(screen.shows(&["cannot be zero"]), "{}", screen.text());
    screen.keys("<ctrl-u><enter>");
    assert_eq!(screen.take_requests(), [arm(Access::Operator, 15, "dod")]);
    screen.keys("A<right><esc>");
    assert!(matches!(screen.state.mode, InputMode::Browse) && screen.take_requests().is_empty());
    let message = String::from("bob is armed for 4m more");
    answer(&mut screen, 8, Answer::Refused { code: RefusalCode::Invalid, message: message.into() });
    assert!(screen.shows(&["refused: bob is armed"]), "{}", screen.text());
}

#[test]
fn arm_dialog_offers_only_permitted_access() {
    let mut view = views::attached();
    view.session.max_access = Access::Operator;
    let mut screen = Screen::new(80, 24, view.clone());
    screen.keys("A<right>");
    assert!(screen.shows(&["(operate)"]) && screen.shows(&["only operator access"]), "{}", screen.text());
    screen.keys("drill<enter>");
    let [Operation::Arm { access: Access::Operator, reason, .. }] = &screen.take_requests()[..] else {
        panic!("not asked")
    };
    assert_eq!(reason, "drill");

    // An access level can become unavailable while the dialog is open.
    let mut screen = Screen::new(80, 24, views::attached());
    screen.keys("A<right>game day");
    screen.view(view.clone());
    screen.keys("<enter>");
    assert!(screen.shows(&["(drill)"]) && screen.shows(&["no longer available"]), "{}", screen.text());
    assert_eq!(screen.take_requests(), []);

    view.session.max_access = Access::Viewer;
    let mut screen = Screen::new(80, 24, view);
    screen.keys("A");
    assert!(screen.shows(&["only viewer access"]), "{}", screen.text());
    assert!(matches!(screen.state.mode, InputMode::Browse));

    let mut screen = Screen::new(80, 24, views::in_session(views::attached(), |session| session.chaos = false));
    screen.keys("A<right>");
    assert!(screen.shows(&["(operate)"]) && screen.shows(&["fault injection is off"]), "{}", screen.text());
}

#[test]
fn pasted_arm_reason_is_sanitized() {
    let mut screen = Screen::new(80, 24, views::attached());
    screen.keys("A<right>");
    screen.event(UiEvent::Paste(String::from("ticket 7\n\u{202e}\x1b[2J")));
    screen.tick(1_000);
    screen.keys("<enter>");
    let [Operation::Arm { reason, .. }] = &screen.take_requests()[..] else { panic!("{}", screen.text()) };
    assert!(reason.starts_with("ticket 7") && crate::util::text::is_safe(reason), "{reason:?}");
}

#[test]
fn arm_key_in_armed_session_sends_disarm_only_after_enter() {
    let mut screen = armed("A");
    assert!(screen.shows(&["(disarm)"]) && screen.shows(&["DRILL 09:57 left"]), "{}", screen.text());
    screen.keys("<esc>");
    assert_eq!(screen.take_requests(), []);
    screen.keys("A");
    screen.tick(2_000);
    screen.keys("<enter>");
    assert_eq!(screen.take_requests(), [Operation::Disarm]);
    assert!(screen.shows(&["A disarm"]) || screen.shows(&["asked: disarm"]), "{}", screen.text());
}

#[test]
fn local_cluster_hides_the_arm_key() {
    let mut screen = Screen::new(120, 40, views::healthy(5));
    assert!(!screen.shows(&["A arm"]));
    screen.keys("A");
    assert!(screen.shows(&["no need to arm"]), "{}", screen.text());
    screen.keys("?arm");
    assert!(!screen.shows(&["allow changes"]), "{}", screen.text());
}

#[test]
fn pause_key_pauses_or_resumes_only_reachable_nodes() {
    let mut view = views::healthy(5);
    view.session.hosting = Hosting::Processes;
    view.nodes[1].run_state = RunState::Paused;
    let reason = String::from("timed out");
    view.nodes[2].run_state = RunState::Unreachable { since: RealTime::ZERO, reason: reason.into() };
    let mut screen = Screen::new(160, 24, view);
    assert!(screen.shows(&["P freeze"]), "{}", screen.text());
    screen.keys("1P2P3P");
    assert_eq!(screen.take_requests(), [Operation::Pause(n(1)), Operation::Unpause(n(2))]);
    assert!(screen.shows(&["n3 is not responding", ":thaw n3"]), "{}", screen.text());
}

#[test]
fn crashing_leader_requires_typing_its_name() {
    let mut screen = armed("3c");
    assert_eq!(screen.take_requests(), []);
    let rendered = screen.text();
    for text in ["crash n3", "loses the leader", "1 of 5 nodes", "prod-eu", "restarted (r)", "type n3"] {
        assert!(rendered.contains(text), "{text} is missing:\n{rendered}");
    }
    assert!(rendered.contains("one of n1 n2 n4 n5 takes over"), "{rendered}");
    screen.keys("c<enter>");
    assert_eq!(screen.take_requests(), [], "the key that opened it does not confirm");
    assert!(screen.shows(&["type n3 to confirm, or press Esc"]), "{}", screen.text());
    screen.keys("<ctrl-u>n3<enter>");
    assert_eq!(screen.take_requests(), [Operation::CrashFor { target: n(3), duration: Duration::from_mins(1) }]);
}

#[test]
fn empty_or_cancelled_confirmation_sends_nothing() {
    for keys in ["<enter><esc>", "<esc>", "<ctrl-c>", "  <enter><esc>"] {
        let mut screen = armed("3c");
        screen.keys(keys);
        assert!(
            screen.effects.is_empty() && matches!(screen.state.mode, InputMode::Browse),
            "{keys}:\n{}",
            screen.text()
        );
    }
}

#[test]
fn confirmation_dialog_ignores_keys_for_200_ms_after_opening() {
    let mut screen = Screen::new(80, 24, views::drill());
    screen.tick(5_000);
    screen.keys("3cn3<enter><esc>");
    screen.tick(5_199);
    screen.keys("n3<enter><ctrl-c>");
    assert!(screen.effects.is_empty());
    let InputMode::Dialog(Dialog::Confirm(confirm)) = &screen.state.mode else { panic!("{}", screen.text()) };
    assert_eq!(confirm.typed.value(), "");
    screen.tick(5_200);
    screen.keys("n3<enter>");
    assert_eq!(screen.take_requests(), [Operation::CrashFor { target: n(3), duration: Duration::from_mins(1) }]);
}

#[test]
fn confirmation_rejects_pasted_name() {
    let mut screen = armed("3c");
    screen.event(UiEvent::Paste(String::from("n3\n")));
    screen.keys("<enter>");
    assert!(screen.effects.is_empty(), "{}", screen.text());
    screen.tick(2_000);
    let InputMode::Dialog(Dialog::Confirm(confirm)) = &screen.state.mode else { panic!("{}", screen.text()) };
    assert_eq!(confirm.typed.value(), "");
}

#[test]
fn losing_quorum_requires_typing_cluster_name() {
    for line in [
        "crash all",
        "partition 1,2/3,4/5",
        "isolate all",
        "cut all",
        "loss all 100%",
        "delay all 10s",
        "pause all",
        "fail-disk all",
    ] {
        let mut screen = armed(&format!(":{line}<enter>"));
        assert!(screen.shows(&["QUORUM"]) && screen.shows(&["type prod-eu"]), "{line}:\n{}", screen.text());
        assert!(screen.shows(&["writes stop: no majority"]), "{}", screen.text());
        screen.keys("n3<enter>");
        assert_eq!(screen.take_requests(), [], "{line}");
        screen.keys("<ctrl-u>prod-eu<enter>");
        assert_eq!(screen.take_requests().len(), 1, "{line}");
    }
    let mut view = views::drill();
    for place in [0, 1] {
        view.nodes[place].run_state = RunState::Unreachable { since: RealTime::ZERO, reason: "timed out".into() };
    }
    let mut screen = Screen::new(80, 24, view);
    screen.keys("5c");
    assert!(screen.shows(&["QUORUM"]) && screen.shows(&["type prod-eu"]), "{}", screen.text());
    assert!(screen.shows(&["effect on writes is unknown"]), "unreachable nodes are not counted:\n{}", screen.text());
}

#[test]
fn forced_membership_change_requires_cluster_name() {
    let mut view = operate();
    for place in [0, 1] {
        view.nodes[place].run_state = RunState::Unreachable { since: RealTime::ZERO, reason: "timed out".into() };
        view.nodes[2].followers.as_mut().unwrap()[place].silence = Some(ClusterDuration::from_secs(10));
    }
    let mut screen = Screen::new(80, 24, view);
    screen.keys(":member force remove n5<enter>");
    screen.tick(1_000);
    assert!(screen.shows(&["only 2 of the 4 voters"]) && screen.shows(&["type prod-eu"]), "{}", screen.text());
    screen.keys("n5<enter>");
    assert_eq!(screen.take_requests(), []);
    screen.keys("<ctrl-u>prod-eu<enter>");
    assert!(matches!(screen.take_requests()[..], [Operation::Members(_)]), "{}", screen.text());
}

#[test]
fn every_fault_that_loses_leader_needs_confirmation() {
    for (line, resolved) in [
        ("crash leader", Some(Operation::Crash(n(3)))),
        ("isolate leader", Some(Operation::Isolate(n(3)))),
        ("pause leader", Some(Operation::Pause(n(3)))),
        ("fail-disk n3", None),
        ("isolate n3", None),
        ("partition 1,3/2,4,5", None),
        ("partition 3", None),
        ("cut n3", None),
        ("loss n3 100%", None),
        ("delay n3 2s", None),
    ] {
        let mut screen = armed(&format!(":{line}<enter>"));
        assert!(screen.shows(&["loses the leader"]) && screen.shows(&["type n3"]), "{line}:\n{}", screen.text());
        screen.keys("n3<enter>");
        let operations = screen.take_requests();
        assert_eq!(operations.len(), 1, "{line}");
        if let Some(resolved) = resolved {
            assert_eq!(operations, [resolved], "the target is the leader that the dialog named");
        }
    }
}

#[test]
fn typed_fault_that_keeps_leader_and_quorum_needs_no_confirmation() {
    for line in [
        "crash n1",
        "isolate n2",
        "partition 1,2/3,4,5",
        "partition 1,2",
        "delay n3>n2 80ms",
        "cut n3>n2",
        "loss n3 20%",
        "slow-disk n3 50ms",
        "heal",
        "restart all",
        "unpause all",
    ] {
        let mut screen = armed(&format!(":{line}<enter>"));
        assert_eq!(screen.take_requests().len(), 1, "{line}:\n{}", screen.text());
    }
    let mut screen = armed("pp<enter>");
    assert!(screen.shows(&["loses the leader"]), "the editor's partition is asked about too:\n{}", screen.text());
    screen.keys("n3<enter>");
    assert_eq!(screen.take_requests().len(), 1);
}

#[test]
fn local_cluster_needs_no_confirmation() {
    for held in [Hosting::InProcess, Hosting::Processes] {
        let mut view = views::healthy(5);
        view.session.hosting = held;
        let mut screen = Screen::new(80, 24, view);
        screen.keys("3c:crash all<enter>3i1cq");
        let operations = screen.effects.iter().filter(|effect| matches!(effect, Effect::Send(_))).count();
        assert_eq!((operations, screen.effects.last()), (4, Some(&Effect::Quit)));
    }
}

#[test]
fn fault_typed_in_unarmed_session_is_sent_without_confirmation_dialog() {
    let mut screen = Screen::new(80, 24, views::attached());
    screen.keys(":crash leader<enter>");
    assert_eq!(screen.take_requests(), [Operation::Crash(Target::Leader)]);
}

#[test]
fn confirmation_is_cancelled_if_impact_changes() {
    let mut screen = armed("3c");
    let mut view = views::drill();
    view.nodes.reverse();
    screen.view(view);
    screen.keys("n3<enter>");
    assert_eq!(screen.take_requests(), [Operation::CrashFor { target: n(3), duration: Duration::from_mins(1) }]);

    let mut screen = armed("3c");
    let mut view = views::drill();
    view.nodes[2] = views::follower(3);
    view.nodes[0] = views::leader(1, 5);
    screen.view(view);
    screen.keys("n3<enter>");
    assert_eq!(screen.take_requests(), []);
    assert!(screen.shows(&["the cluster has changed, nothing was done"]), "{}", screen.text());

    let mut screen = armed("3c");
    screen.view(views::attached());
    screen.keys("n3<enter>");
    assert!(screen.take_requests().is_empty() && screen.shows(&["no longer armed"]), "{}", screen.text());
}

#[test]
fn quit_with_active_faults_offers_to_heal() {
    for key in ["q", "<ctrl-c>", ":quit<enter>"] {
        let mut screen = armed(key);
        assert!(screen.effects.is_empty(), "{key}");
        assert!(screen.shows(&["(heal all, then quit)"]) && screen.shows(&["it keeps running"]), "{}", screen.text());
        assert!(screen.shows(&["1 active fault from this console"]), "alice's is hers:\n{}", screen.text());
        screen.keys("<enter>");
        assert_eq!(screen.take_requests(), [Operation::Heal]);
        answer(&mut screen, 1, Answer::Done(String::from("healed")));
        assert_eq!(screen.effects, [Effect::Quit], "not before they are healed");
    }
    let mut screen = armed("q");
    screen.keys("<enter>");
    screen.take_requests();
    answer(&mut screen, 1, Answer::Refused { code: RefusalCode::Invalid, message: "not armed".into() });
    assert!(screen.effects.is_empty() && screen.shows(&["refused: not armed"]), "{}", screen.text());
    let mut screen = armed("q");
    screen.keys("l<enter>");
    assert_eq!(screen.effects, [Effect::Quit]);
    let mut screen = armed("q");
    screen.keys("c<enter>");
    assert!(screen.effects.is_empty() && matches!(screen.state.mode, InputMode::Browse));
    let mut screen = armed("q");
    screen.keys("<ctrl-c>");
    assert_eq!(screen.effects, [Effect::Quit], "a second Ctrl-C quits");
}

#[test]
fn quit_ignores_faults_of_other_consoles() {
    let mut view = views::drill();
    view.faults.remove(1);
    let mut screen = Screen::new(120, 40, view);
    assert!(screen.shows(&["q quit (the cluster keeps running)"]), "{}", screen.text());
    screen.keys("q");
    assert_eq!(screen.effects, [Effect::Quit]);

    let mut view = views::drill();
    view.faults.remove(1);
    view.faults[0].is_ours = true;
    let mut screen = Screen::new(120, 40, view);
    screen.keys("q");
    assert!(screen.effects.is_empty(), "it would end with the console, whatever name it has");
}

#[test]
fn replay_of_an_earlier_release_says_when_a_node_has_returned() {
    use crate::model::{ClusterEvent, ClusterEventKind};
    use crate::recording::{Record, SessionRecorder};
    let mut recorder = SessionRecorder::new(usize::MAX);
    let reason = String::from("connection refused");
    for (number, run_state) in [
        (1, RunState::Unreachable { since: RealTime::ZERO, reason: reason.into() }),
        (2, RunState::Running),
        (3, RunState::Paused),
        (5, RunState::Running),
    ] {
        let kind = ClusterEventKind::RunState { node: NodeId(5), run_state };
        recorder.record(number, Record::Event(ClusterEvent { number, at: ClusterTime::from_secs(number), kind }));
        recorder.record(number, Record::View(Box::new(views::attached())));
    }
    let replay =
        crate::tui::replay::Replay::from_recording(recorder.recording(), crate::model::grammar::Grammar::default());
    let lines = replay.events().lines.iter().filter(|line| line.node == Some(NodeId(5)));
    let reported: Vec<&str> = lines.map(|line| line.text.as_str()).collect();
    assert_eq!(reported.len(), 4, "{reported:?}");
    assert!(reported[0].contains("n5 is unreachable") && reported[0].contains("connection refused"));
    assert_eq!(
        [reported[1], reported[3]],
        ["n5 is reachable again after 1.0s", "n5 continues where it was frozen after 2.0s"]
    );
}

#[test]
fn text_and_json_status_show_stale_paused_and_unreachable_nodes() {
    use crate::cli::lines::{InputLine, LineFormat};
    let operations = InputLine { line: 1, text: String::from("status") };
    let commands = crate::machine::default_commands();
    let status =
        |form: LineFormat, view| form.response(&operations, &Answer::Status(std::sync::Arc::new(view)), commands);
    let said = status(LineFormat::Text, views::partly_unreachable());
    for text in [
        "n2: last report 3.2s ago",
        "paused",
        "n5: unreachable at 10.0.0.5:7300: connection refused",
        "alarm on n1: clock is 4.1 s ahead",
    ] {
        assert!(said.contains(text), "{text} is missing:\n{said}");
    }
    let said = status(LineFormat::Text, views::drill());
    assert!(said.contains("fault 1: delay n3>n2 80ms, by alice, 41s left"), "{said}");
    assert!(said.contains("armed: drill for 9m58s more"), "{said}");
    let never = status(LineFormat::Text, views::never_reached());
    let row = never.lines().find(|line| line.contains("= n5")).unwrap_or_default();
    assert_eq!(row.matches('–').count(), 8, "{row}");
    let json = |view| -> serde_json::Value {
        serde_json::from_str(&status(LineFormat::Json, view)).unwrap_or_else(|error| panic!("{error}"))
    };
    let half = &json(views::partly_unreachable())["status"];
    let cluster = &half["cluster"];
    assert_eq!((&cluster["hosting"], &cluster["mode"]), (&"attached".into(), &"observe".into()));
    assert_eq!((&cluster["mode_left_us"], &cluster["alarms"][0]["node"]), (&().into(), &"n1".into()));
    assert_eq!(
        (&half["nodes"][3]["run_state"], &half["nodes"][4]["run_state"]),
        (&"paused".into(), &"unreachable".into())
    );
    assert_eq!(half["nodes"][1]["seen_us"], 3_200_000);
    assert_eq!(half["nodes"][1]["round_trip_us"], 1_760);
    assert_eq!(half["nodes"][1]["address"], "10.0.0.2:7300");
    let drill = &json(views::drill())["status"]["cluster"];
    assert_eq!((&drill["mode"], &drill["mode_left_us"]), (&"drill".into(), &598_000_000.into()));
    assert_eq!((&drill["faults"][0]["left_us"], &drill["faults"][0]["by"]), (&41_600_000.into(), &"alice".into()));
    assert_eq!(drill["faults"][1]["by"], serde_json::Value::Null);
    let never = &json(views::never_reached())["status"]["nodes"][4];
    assert_eq!((&never["term"], &never["role"], &never["seen_us"]), (&().into(), &().into(), &().into()));
    for text in views::HOSTILE {
        for form in [LineFormat::Text, LineFormat::Json] {
            let said = status(form, views::hostile_attached(text));
            assert!(said.lines().all(crate::util::text::is_safe), "{said:?}");
        }
    }
}

#[test]
fn missing_capability_is_reported_before_missing_access() {
    let mut capabilities = views::ALL;
    capabilities.pause = Supported::No("a cluster that runs elsewhere cannot be paused");
    let mut screen = Screen::with(80, 24, views::attached(), capabilities);
    screen.keys("P");
    assert!(screen.shows(&["P: a cluster that runs elsewhere"]), "{}", screen.text());
}

#[test]
fn arm_dialog_redirects_text_typed_in_access_field_to_reason_field() {
    let mut screen = Screen::new(80, 24, views::attached());
    screen.keys("Aadd a key<enter>");
    let reason = String::from("add a key");
    assert_eq!(
        screen.take_requests(),
        [Operation::Arm { access: Access::Operator, duration: Duration::from_mins(15), reason }]
    );
    screen.keys("Ahealth<enter>");
    assert!(
        matches!(&screen.take_requests()[..], [Operation::Arm { reason, .. }] if reason == "health"),
        "{}",
        screen.text()
    );
}

#[test]
fn unsupported_actions_have_no_hint_and_short_message() {
    let mut screen = Screen::with(80, 24, views::drill(), CAPABILITIES);
    assert!(!screen.shows(&["P freeze"]) && screen.shows(&["c crash", "r restart"]), "{}", screen.text());
    for key in ["r", "P", " "] {
        screen.keys(if key == " " { "<space>" } else { key });
        assert!(!screen.text().lines().last().is_some_and(|line| line.contains('…')), "{}", screen.text());
    }
    let mut confirm = armed(":crash n3<enter>");
    assert!(confirm.shows(&["until a supervisor or a person restarts it"]), "{}", confirm.text());
    confirm.keys("<esc>");
}

#[test]
fn screen_layout_does_not_shift_when_round_trip_time_grows() {
    let rows = |us| {
        let mut view = views::attached();
        for node in &mut view.nodes {
            node.connection.as_mut().expect("an attached node should have connection data").round_trip = Some(us);
        }
        view.session.hosting = Hosting::Processes;
        let rendered = Screen::new(120, 40, view).text();
        rendered.lines().position(|line| line.contains("program ")).unwrap_or_else(|| panic!("{rendered}"))
    };
    assert_eq!(rows(Duration::from_micros(900)), rows(Duration::from_micros(123_456)));
}

#[test]
fn paused_cluster_is_not_shown_as_stale() {
    let mut view = views::partly_unreachable();
    view.session.hosting = Hosting::Processes;
    view.stopped = true;
    let screen = Screen::new(120, 40, view);
    assert!(!screen.shows(&["stale"]), "{}", screen.text());
}
