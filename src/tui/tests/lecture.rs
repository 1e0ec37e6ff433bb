//! Tests of what a live demonstration needs: a visible diagram, complete text and few keys.

use crate::model::{ClusterView, ElectionRules, EntryContent, LogEntry, Operation, Pace, grammar};
use crate::support::screen::Screen;
use crate::support::views;
use crate::tui::input::InputParser;
use crate::tui::keymap::Keymap;
use crate::tui::panels::prompt::{self, PromptKind};
use crate::tui::state::InputMode;
use crate::tui::update::update;
use crate::util::time::RealTime;

#[test]
fn popups_leave_every_node_of_the_diagram_visible() {
    for (width, height) in [(80, 24), (120, 36), (120, 40), (160, 50)] {
        for (keys, title) in [("pp", " Partition "), ("w", " Why "), ("M", " Members "), ("gF", " Faults ")] {
            let text = Screen::new(width, height, views::healthy(5)).keys("gc").keys(keys).text();
            let (above, _) = text.split_once(title).expect("the pop-up should be open");
            let diagram = above.split("Nodes and their logs").next().unwrap_or_default();
            assert_eq!(diagram.matches("○ follower").count(), 4, "{text}");
            assert!(diagram.contains("n3 ★ LEADER"), "{text}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn docked_popups_keep_their_frame_at_any_height() {
    for (width, height) in [40, 100, 150].into_iter().flat_map(|width| (10..50).map(move |height| (width, height))) {
        for keys in ["gcp0000", "gcw", "gcghp"] {
            let text = Screen::new(width, height, views::healthy(5)).keys(keys).text();
            let rows = text.lines().skip_while(|row| !row.starts_with("┏━ Partition") && !row.starts_with("┏━ Why"));
            let after = rows.skip(1).find(|row| !row.starts_with('┃'));
            assert!(after.is_some_and(|row| row.starts_with('┗')), "{text}");
        }
    }
}

#[test]
fn large_screen_gives_its_extra_rows_to_cards_and_entries() {
    let areas = Screen::new(160, 50, views::healthy(5)).keys("gc").state.areas();
    assert!(
        areas.diagram.height >= 26 && areas.event_rows() >= 8 && areas.contents.height == areas.events.height,
        "{areas:?}"
    );
}

#[test]
fn faults_and_drill_summaries_are_wrapped() {
    for (width, height, keys) in [(80, 24, "D"), (160, 50, "D"), (60, 24, "gf"), (120, 40, "")] {
        let mut screen = Screen::new(width, height, views::partitioned());
        let buffer = screen.keys(keys).buffer();
        let areas = screen.state.areas();
        if keys.is_empty() {
            assert!(screen.shows(&["Load and faults"]), "{}", screen.text());
            assert!(areas.side.positions().all(|at| buffer[at].symbol() != "…"), "{}", screen.text());
        } else {
            let text = screen.text();
            assert!(!text.lines().filter_map(|row| row.split('┃').nth(1)).any(|row| row.contains('…')), "{text}");
        }
    }
}

#[test]
fn scrolling_stops_at_the_end_of_a_page() {
    for keys in ["<enter>", "D<enter>"] {
        let mut screen = Screen::new(60, 16, views::busy());
        let end = screen.keys(keys).keys(&"<down>".repeat(80)).text();
        assert_ne!(screen.keys("<up>").text(), end);
    }
}

#[test]
fn views_menu_lists_only_views_that_apply_and_other_keys_still_work() {
    let after = |keys| Screen::new(120, 40, views::partitioned()).keys(keys).text();
    let menu = after("g");
    assert!(menu.contains("h tour") && menu.contains("F faults"), "{menu}");
    assert!(!["r groups", "g first", "f forecasts"].iter().any(|item| menu.contains(item)), "{menu}");
    assert!(!Screen::new(120, 40, views::attached()).keys("g").shows(&["h tour"]));
    assert_eq!(after("gf"), after("gF"));
    assert!(after("gr").contains("only one Raft group"));
}

fn requests(screen: &mut Screen) -> Vec<String> {
    screen.take_requests().iter().map(grammar::print).collect()
}

#[test]
fn leader_key_selects_the_leader_or_says_that_there_is_none() {
    assert_eq!(requests(Screen::new(80, 24, views::healthy(5)).keys("1Lc")), ["crash n3"]);
    assert!(Screen::new(80, 24, views::election()).keys("L").shows(&["no node reports that it leads"]));
}

#[test]
fn second_leader_pauses_the_clock_once_if_requested() {
    for (keys, expected) in [("", vec![]), ("ol", vec![Operation::Stop]), ("olol", vec![])] {
        let mut screen = Screen::new(80, 24, views::healthy(5));
        screen.keys(keys).view(views::partitioned());
        screen.view(views::partitioned());
        assert_eq!(screen.take_requests(), expected, "{keys}");
    }
}

#[test]
fn partition_editor_opens_on_the_split_that_enter_applies() {
    for keys in ["p", "pp", "ppt"] {
        let mut screen = Screen::new(80, 24, views::healthy(5));
        let shown = screen.keys(keys).text();
        let sent = requests(screen.keys("<enter>"));
        assert!(sent.len() == 1 && shown.contains(&sent[0]), "{sent:?}\n{shown}");
    }
}

#[test]
fn prompts_do_what_was_plainly_meant() {
    for (keys, meant) in [
        ("sput a 1", Some("submit SET a 1")),
        ("sx=1", Some("submit SET x 1")),
        ("svia n2 x = 1", Some("submit via n2 SET x 1")),
        ("sset a=b c", Some("submit SET a=b c")),
        ("sdel a", Some("submit DELETE a")),
        ("sget a", Some("read a")),
        (":set a 1", Some("submit SET a 1")),
        (":get a", Some("read a")),
        (":crsh", None),
        ("sx+=1", None),
        ("sOslo", None),
    ] {
        let sent = Screen::new(80, 24, views::healthy(5)).keys(keys).keys("<enter>").take_requests();
        assert_eq!(sent, Vec::from_iter(meant.map(|line| grammar::parse(line).unwrap())), "{keys}");
    }
}

#[test]
fn ambiguous_line_gets_a_hint_and_changes_nothing() {
    for (line, hint) in [
        ("remove n1", "`member remove n1`"),
        ("rm 3", "`member remove 3`"),
        ("DELETE n2", "`submit DELETE n2`"),
        ("del partition", "`submit del partition`"),
        ("set theme nord", "`theme nord`"),
        ("set pace real", "`pace real`"),
        ("set nodes=3", "`submit set nodes=3`"),
        ("set n2 leader", "`submit set n2 leader`"),
        ("put node2 down", "`submit put node2 down`"),
        ("incr term", "`submit incr term`"),
        ("set pre_vote on", "`submit set pre_vote on`"),
        ("leader=n2", "`submit leader=n2`"),
        ("pace = 2", "`submit pace = 2`"),
        ("add", "`member add n6`"),
    ] {
        let mut screen = Screen::new(80, 24, views::healthy(5));
        assert_eq!(screen.keys(&format!(":{line}<enter>")).take_requests(), [], "{line}");
        assert!(screen.shows(&[hint]), "{}", screen.text());
    }
}

#[test]
fn prompt_for_reads_never_writes() {
    for line in ["del city", "set a 1", "a = 1"] {
        let mut screen = Screen::new(80, 24, views::healthy(5));
        prompt::open_with(&mut screen.state, PromptKind::Read, line.to_owned());
        assert_eq!(screen.keys("<enter>").take_requests(), [], "{line}");
    }
}

#[test]
fn each_line_ending_is_one_enter() {
    for ending in ["\r", "\n", "\r\n"] {
        let mut events = Vec::new();
        InputParser::default().read(format!("sSET a 1{ending}").as_bytes(), RealTime::ZERO, &mut events);
        let mut screen = Screen::new(80, 24, views::healthy(5));
        for event in events {
            screen.effects.extend(update(&mut screen.state, event));
        }
        assert_eq!(requests(&mut screen), ["submit SET a 1"]);
        assert!(matches!(screen.state.mode, InputMode::Browse), "{ending:?}");
    }
}

#[test]
fn escape_and_a_key_that_arrive_together_both_count() {
    assert_eq!(requests(Screen::new(80, 24, views::healthy(5)).keys("?<alt-2>c")), ["crash n2"]);
}

#[test]
fn look_at_the_scenes_repairs_nothing_without_a_warning() {
    let mut view = views::healthy(5);
    view.nodes[4].run_state = crate::model::RunState::Paused;
    let mut screen = Screen::new(80, 24, view);
    assert_eq!(screen.keys("<f5>").take_requests(), []);
    assert!(screen.shows(&["the scenes heal all faults"]), "{}", screen.text());
    assert_ne!(screen.keys("<f5>").take_requests(), []);
}

#[test]
fn scenes_have_their_own_rules_and_pace_only_while_they_are_shown() {
    let view = ClusterView { pace: Pace::DEMO, rules: Some(ElectionRules::Paper), ..views::healthy(5) };
    let mut screen = Screen::new(80, 24, view.clone());
    for leave in ["<esc>", "<f5>"] {
        let sent = requests(screen.keys("<f5>"));
        assert!(sent.ends_with(&["rules production".into(), "pace 1/5".into()]), "{sent:?}");
        screen.view(ClusterView { pace: Pace::INTERACTIVE, rules: Some(ElectionRules::Production), ..view.clone() });
        assert_eq!(requests(screen.keys(leave)), ["rules paper", "pace 1/25"]);
    }
}

#[test]
fn key_bindings_that_were_valid_in_earlier_releases_stay_valid() {
    for (name, key) in [
        ("load", "L"),
        ("load", "L a"),
        ("links", "o l"),
        ("stage-next", "space"),
        ("stage-hold", "."),
        ("forecasts", "X"),
    ] {
        let keymap = Keymap::with_overrides(&[(name, vec![key.to_owned()])]).expect("the binding should be accepted");
        assert_eq!(keymap.problem(name, &[name]), None);
    }
}

#[test]
fn log_cells_abbreviate_everything_but_the_users_writes() {
    let command = |text: &str| EntryContent::Command { label: "Oslo".into(), text: text.into() };
    for (content, cell) in
        [(EntryContent::NewClient, " * "), (command("DELETE drill-1"), " * "), (command("SET city Oslo"), "t7 Oslo ")]
    {
        let mut view = views::healthy(3);
        view.load = None;
        let position = view.nodes[0].last.expect("the log should have entries");
        view.nodes[0].tail = [LogEntry { position, content }].into();
        let screen = Screen::new(120, 40, view);
        assert!(screen.shows(&["n1", cell]), "{}", screen.text());
    }
}

#[test]
fn node_details_show_entry_ranges_and_all_progress_columns() {
    let mut screen = Screen::new(160, 50, views::healthy(5));
    assert!(screen.shows(&["inflight silent"]), "{}", screen.text());
    assert!(screen.keys("<enter>").shows(&["entries 104–122: term 6"]), "{}", screen.text());
}
