//! Tests of menus, completion, search and copied commands.

use std::sync::Arc;
use std::time::Duration;

use super::snapshot;
use crate::engine::EngineOptions;
use crate::model::grammar::{Grammar, parse};
use crate::model::{ConnectFailure, ConnectionInfo, Hosting, RunState};
use crate::model::{Operation, Target};
use crate::raft::NodeId;
use crate::support::screen::Screen;
use crate::support::views;
use crate::tui::effect::{ClipboardContent, Effect};
use crate::tui::panels::prompt::candidates;
use crate::util::time::RealTime;

fn console() -> Screen {
    Screen::new(80, 24, views::healthy(5)).with_sample_events()
}

#[test]
fn node_menu_sends_same_operation_as_typed_command() {
    for (script, line) in [
        ("2xc", "crash n2"),
        ("2x<down><enter>", "crash n2"),
        ("2x/isol<enter>", "isolate n2"),
        ("x/diskk<backspace><down><enter><enter>", "fill-disk n1"),
        ("2xo<enter>", "cut n2>n3"),
        ("3xo<enter>", "cut n3>n1"),
        ("4xd<ctrl-w>1s<enter>", "delay n4 1s"),
        ("x<pgdn><enter><enter>", "fail-disk n1"),
    ] {
        assert_eq!(
            console().keys(script).take_requests(),
            [parse(line).expect("the operation should parse")],
            "{script}"
        );
    }
    for script in ["x<esc>", "x<ctrl-c>", "xq", "xd<esc>", "x/disk<esc>", "x/zzz<enter>"] {
        let mut screen = console();
        screen.keys(script);
        assert!(screen.effects.is_empty() && screen.state.menu.is_none(), "{script}: {:?}", screen.effects);
    }
}

#[test]
fn unavailable_menu_items_are_hidden_and_send_nothing() {
    let capabilities = crate::model::Capabilities { owns_cluster: false, ..views::ALL };
    let mut screen = Screen::with(80, 24, views::attached(), capabilities);
    assert!(!screen.keys("x").shows(&["d delay"]) && screen.shows(&["A arms the console"]), "{}", screen.text());
    assert_eq!(screen.keys("d<enter><esc>xc<enter>").take_requests(), []);
}

#[test]
fn node_menu_closes_when_node_is_removed() {
    let mut screen = console();
    screen.keys("5x").view(views::healthy(4));
    assert!(screen.state.menu.is_none());
}

#[test]
fn completion_offers_keywords_and_nodes() {
    let view = views::healthy(3);
    for (line, expected) in [
        ("cr", "crash crash-after"),
        ("CRASH ", "n1 n2 n3 leader all"),
        ("member re", "remove replace"),
        ("cut n2>", "n2>n1 n2>n3"),
        ("cut n2<>n", "n2<>n1 n2<>n3"),
        ("cut n2 type=requestvoter", "type=RequestVoteReply"),
        ("delay n2 80ms ", "jitter"),
        ("read local via ", "n1 n2 n3"),
        ("submit s", "SET"),
        ("delay n2 ", ""),
        ("nonsense ", ""),
    ] {
        assert_eq!(candidates(Grammar::default(), &view, line).join(" "), expected, "{line}");
    }
}

#[test]
fn tab_cycles_through_completions() {
    for (script, target) in [
        (":iso<tab>l<tab>", Target::Leader),
        (":iso<tab><tab><tab>", Target::Node(NodeId(2))),
        (":iso<tab><tab><shift-tab>", Target::All),
        (":iso n4<left><left><left><tab>", Target::Node(NodeId(4))),
    ] {
        assert_eq!(console().keys(script).keys("<enter>").take_requests(), [Operation::Isolate(target)], "{script}");
    }
}

#[test]
fn page_search_captures_keys_and_ends_with_page() {
    let mut screen = console();
    let whole = screen.keys("<enter>").text();
    assert_eq!(screen.keys("/crash!").take_requests(), []);
    assert!(screen.shows(&["no matching rows"]), "{}", screen.text());
    assert_eq!(screen.keys("<esc>").text(), whole);
    assert_eq!(screen.keys("/crash<enter>q<enter>").text(), whole);
}

#[test]
fn drill_search_runs_matching_drill() {
    let mut screen = console();
    assert_eq!(screen.keys("D/nonsense<enter><enter><enter>").effects, []);
    screen.keys("<esc>/isolate-fol<enter><enter><enter>");
    assert!(matches!(&screen.effects[..], [Effect::StartDrill(wish)] if wish.listed.name == "isolate-follower"));
}

#[test]
fn command_copied_to_clipboard_is_quoted_for_the_shell() {
    let mut screen = Screen::new(80, 24, views::attached());
    screen.state.requests.set_last_line(Some(String::from("submit SET a>b it's")));
    let copied = String::from(r"raft-tui ctl 'submit SET a>b it'\''s'");
    assert_eq!(screen.keys("Y").effects, [Effect::Copy(ClipboardContent::Line(copied))]);
}

#[test]
fn copied_fault_includes_endpoints_and_duration() {
    let copied = |view| {
        let mut screen = Screen::new(80, 24, view);
        screen.state.session.attachment_mut().arguments = vec!["--endpoints".into(), "a:1,b:2".into()];
        screen.state.requests.set_last_line(Some(String::from("cut n3>n2")));
        let [Effect::Copy(ClipboardContent::Line(line))] = &screen.keys("Y").effects[..] else {
            panic!("nothing was copied")
        };
        line.clone()
    };
    assert_eq!(copied(views::healthy(5)), "raft-tui ctl 'cut n3>n2' --endpoints lab:5 --yes");
    let attached = copied(views::drill());
    assert!(attached.contains("' --endpoints a:1,b:2 --arm ") && attached.ends_with(" --hold 30s"), "{attached}");
}

#[test]
fn copying_a_restart_command_prepends_a_crash_command() {
    let mut screen = console();
    screen.state.requests.set_last_line(Some(String::from("restart n3")));
    let line = r"printf 'crash n3\nrestart n3\n' | raft-tui ctl --script - --endpoints lab:5 --yes";
    assert_eq!(screen.keys("Y").effects, [Effect::Copy(ClipboardContent::Line(line.to_owned()))]);
}

#[test]
fn header_marks_production_and_faults_page_lists_every_fault() {
    let mut screen = Screen::new(80, 24, views::drill());
    assert!(!screen.shows(&["PROD"]));
    screen.state.session.attachment_mut().is_production = true;
    assert!(screen.shows(&["PROD"]), "{}", screen.text());
    screen.keys("gF");
    assert!(views::drill().faults.iter().all(|fault| screen.shows(&[&format!("#{} {}", fault.number, fault.text)])));
}

#[test]
fn header_shows_that_certificates_are_not_verified() {
    let mut screen = Screen::new(80, 24, views::drill());
    assert!(!screen.shows(&["UNVERIFIED"]));
    screen.state.session.attachment_mut().is_unverified = true;
    assert!(screen.shows(&["UNVERIFIED"]), "{}", screen.text());
}

#[test]
fn header_names_the_kubernetes_cluster() {
    for width in [80, 160] {
        let mut screen = Screen::new(width, 24, views::drill());
        screen.state.session.attachment_mut().kube_context = Some("arn:aws:eks:eu-west-1:1:cluster/staging".into());
        assert!(screen.text().lines().nth(1).unwrap().contains("staging"), "{}", screen.text());
    }
}

#[test]
fn menus_completion_and_search_match_snapshots() {
    for (name, script) in
        [("menu_node", "2x"), ("menu_go", "g"), ("completion", ":crash <tab><tab><tab>"), ("search", "gs/leader")]
    {
        snapshot(&format!("{name}_80x24"), &console().keys(script).text());
    }
}

#[test]
fn copied_step_is_the_first_one_and_never_the_removal_of_a_member() {
    let mut view = views::healthy(3);
    view.session.hosting = Hosting::Attached;
    view.engine = Arc::new(crate::engine::etcd::ENGINE.configure(EngineOptions::default()).info);
    views::change(&mut view.nodes[2], |report| report.status.peers[0].silent_ticks = 500);
    view.nodes[0].run_state =
        RunState::Unreachable { since: RealTime::from_micros(1), reason: "connection refused".into() };
    view.nodes[0].connection = Some(ConnectionInfo {
        failure: Some(ConnectFailure::Refused),
        age: Some(Duration::from_secs(9)),
        ..ConnectionInfo::default()
    });
    let mut screen = Screen::new(120, 40, view);
    assert!(screen.text().contains("Only if"), "{}", screen.text());
    let logs = "journalctl -u 'etcd*' -n 5000 | raft-tui logs".to_owned();
    assert_eq!(screen.keys("y").effects, [Effect::Copy(ClipboardContent::Line(logs))]);
}
