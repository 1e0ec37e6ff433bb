//! Tests of key bindings and the operations that they send.

use crate::model::{Operation, Pace, Target};
use crate::raft::{Index, NodeId};
use crate::support::screen::{Screen, keys};
use crate::support::views;
use crate::tui::action::{BINDINGS, Context, key_reference};
use crate::tui::effect::Effect;
use crate::tui::elements::Pane;
use crate::tui::event::{Key, UiEvent};
use crate::tui::keymap::{KeyMatch, Keymap};
use crate::tui::panels::log::LogScroll;
use crate::tui::state::InputMode;

fn n(number: u64) -> Target {
    Target::Node(NodeId(number))
}

fn console() -> Screen {
    Screen::new(80, 24, views::busy()).with_sample_events()
}

#[test]
fn bindings_do_not_conflict_within_context() {
    for context in Context::ALL {
        let mut seen: Vec<&str> = Vec::new();
        let here = BINDINGS.iter().filter(|row| row.context == context || row.context == Context::Everywhere);
        for keys in here.flat_map(|row| row.keys) {
            assert!(!seen.contains(keys), "{keys} means two things in {context:?}");
            let begins = |one: &str, other: &str| one.strip_prefix(other).is_some_and(|rest| rest.starts_with(' '));
            for other in &seen {
                assert!(!begins(keys, other) && !begins(other, keys), "{keys} hides behind {other} in {context:?}");
            }
            seen.push(keys);
        }
    }
}

#[test]
fn every_default_key_resolves_to_its_action() {
    for row in BINDINGS {
        for name in row.keys {
            let pressed: Vec<Key> =
                name.split(' ').map(|key| key.parse().expect("the key name should parse")).collect();
            let keymap = Keymap::default();
            let key = pressed[pressed.len() - 1];
            if let [prefix, _] = pressed[..] {
                assert_eq!(keymap.lookup(row.context, prefix), KeyMatch::Prefix, "{name}");
                let next = keymap.continuations(row.context, prefix);
                assert!(next.iter().any(|(next, found)| *next == key && found.action == row.action), "{name}");
            } else {
                assert_eq!(keymap.lookup(row.context, key), KeyMatch::Action(row.action), "{name}");
            }
            assert_eq!(key.to_string(), name.split(' ').next_back().unwrap_or_default());
        }
    }
}

#[test]
fn action_names_are_unique() {
    let mut names: Vec<&str> = BINDINGS.iter().map(|row| row.name).collect();
    names.sort_unstable();
    let count = names.len();
    names.dedup();
    assert_eq!(names.len(), count);
}

#[test]
fn key_reference_matches_action_table() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/keys.md");
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(path, key_reference()).expect("docs can be written");
    }
    let written = std::fs::read_to_string(path).unwrap_or_default();
    assert!(
        written == key_reference(),
        "docs/reference/keys.md is not what the table says: BLESS=1 cargo test key_reference_matches"
    );
}

#[test]
fn fault_keys_target_selected_node() {
    let mut screen = console();
    screen.keys("2c5rj");
    assert_eq!(screen.take_requests(), [Operation::Crash(n(2)), Operation::Restart(n(5))]);
    screen.keys("3iH");
    assert_eq!(screen.take_requests(), [Operation::Isolate(n(3)), Operation::Heal]);
}

#[test]
fn request_is_shown_as_pending_until_answered() {
    let mut screen = console();
    screen.keys("1c");
    assert!(screen.shows(&["waiting: crash n1"]), "{}", screen.text());
    assert!(screen.shows(&["n1 ○ follower"]), "a pending crash must not change the node's row");
    screen.observe(views::applied());
    assert!(!screen.shows(&["waiting: crash n1"]));
    assert!(screen.keys("E").shows(&["$ crash n1:"]), "each action echoes its line:\n{}", screen.text());
}

#[test]
fn partition_editor_sends_drafted_groups() {
    let mut screen = console();
    screen.keys("pbb<enter>");
    let groups = vec![vec![NodeId(3), NodeId(4), NodeId(5)], vec![NodeId(1), NodeId(2)]];
    assert_eq!(screen.take_requests(), [Operation::Partition(groups)]);
}

#[test]
fn partition_editor_previews_majority_side() {
    let mut screen = Screen::new(80, 24, views::healthy(5));
    screen.keys("pbb");
    assert!(screen.shows(&["A", "n3 n4 n5", "  majority"]), "{}", screen.text());
    assert!(screen.shows(&["B", "n1 n2", "no majority"]), "{}", screen.text());
    assert!(screen.effects.is_empty());
    screen.keys("<esc>");
    assert!(screen.effects.is_empty() && matches!(screen.state.mode, InputMode::Browse));
}

#[test]
fn partition_editor_applies_the_first_preset_if_nothing_is_drafted() {
    let mut screen = Screen::new(80, 24, views::healthy(5));
    let preset = screen.duplicate().keys("pp<enter>").take_requests();
    assert_eq!((preset.len(), screen.keys("p<enter>").take_requests()), (1, preset));
}

#[test]
fn partition_editor_sends_nothing_if_all_nodes_are_in_one_group() {
    let mut screen = Screen::new(80, 24, views::partitioned());
    screen.keys("paaaaa<enter>");
    assert_eq!(screen.take_requests(), []);
    assert!(screen.shows(&["all nodes are in one group"]), "{}", screen.text());
}

#[test]
fn partition_editor_supports_presets_and_isolation() {
    let mut screen = Screen::new(80, 24, views::healthy(5));
    screen.keys("pp<enter>");
    let sides = |groups: &[&[u64]]| {
        Operation::Partition(groups.iter().map(|group| group.iter().copied().map(NodeId).collect()).collect())
    };
    assert_eq!(screen.take_requests(), [sides(&[&[2, 3], &[1, 4, 5]])], "the leader in the minority");
    screen.keys("ppp<enter>");
    assert_eq!(screen.take_requests(), [sides(&[&[1, 2], &[3, 4, 5]])], "the leader in the majority");
    screen.keys("p40<enter>");
    assert_eq!(screen.take_requests(), [sides(&[&[1, 2, 3, 5]])], "a node in no group is alone");
    screen.keys("p5ll<enter>");
    assert_eq!(screen.take_requests(), [sides(&[&[1, 2, 3, 4], &[5]])]);
}

#[test]
fn partition_editor_opens_with_current_partition() {
    let mut screen = Screen::new(80, 24, views::partitioned());
    screen.keys("p");
    assert!(screen.shows(&["A", "n1 n2", "no majority"]), "{}", screen.text());
    assert!(screen.shows(&["B", "n3 n4 n5", "  majority"]));
}

#[test]
fn prompt_history_recalls_submitted_lines() {
    let mut screen = console();
    screen.keys("sSET a 1<enter>sSET b 2<enter>");
    assert_eq!(screen.take_requests().len(), 2);
    screen.keys("s<up><up>");
    assert!(screen.shows(&["submit> SET a 1"]), "{}", screen.text());
    screen.keys("<down><down>");
    assert!(screen.shows(&["submit>"]) && !screen.shows(&["submit> SET"]));
    screen.keys("<up><enter>");
    let operations = screen.take_requests();
    screen.keys("S");
    assert_eq!(screen.take_requests(), operations, "S repeats the last command");
}

#[test]
fn invalid_command_keeps_prompt_open() {
    let mut screen = console();
    screen.keys(":crsh n1<enter>");
    assert_eq!(screen.take_requests(), []);
    assert!(screen.shows(&["crsh"]) && matches!(screen.state.mode, InputMode::Prompt(_)), "{}", screen.text());
    screen.keys("<ctrl-u>crash leader<enter>");
    assert_eq!(screen.take_requests(), [Operation::Crash(Target::Leader)]);
}

#[test]
fn command_prompt_runs_operations_and_shows_usage() {
    let mut screen = console();
    screen.keys(":delay n3>n5 80ms<enter>:loss n2 20%<enter>:pace 1/10<enter>:load 200/s 5s<enter>");
    assert_eq!(screen.take_requests().len(), 4);
    screen.keys(":par");
    assert!(screen.shows(&["partition 1,2/3,4,5", "cut every link"]), "{}", screen.text());
}

#[test]
fn pasted_text_reaches_text_fields_only() {
    let mut screen = console();
    screen.event(UiEvent::Paste(String::from("cqH")));
    assert!(screen.effects.is_empty(), "pasted text must not act as keys");
    screen.keys("c");
    assert!(screen.effects.is_empty(), "keys right after a paste are taken for its rest");
    screen.tick(1000);
    screen.keys("s");
    screen.event(UiEvent::Paste(String::from("SET k a\nquit\n")));
    assert!(screen.take_requests().is_empty(), "a paste is not run");
    let InputMode::Prompt(prompt) = &screen.state.mode else { panic!("the line is still open") };
    assert_eq!(prompt.input.value(), "SET k a quit");
    assert!(screen.shows(&["pasted 2 lines"]), "{}", screen.text());
}

#[test]
fn prompt_rejects_invisible_characters() {
    let mut screen = Screen::new(120, 40, views::busy()).with_sample_events();
    screen.keys("s");
    for hidden in ["SET a\u{202e}b v", "SET a\u{200b} v", "SET \x1b[2Ja v"] {
        screen.event(UiEvent::Paste(String::from(hidden)));
        let InputMode::Prompt(prompt) = &screen.state.mode else { panic!("the line is still open") };
        assert_eq!(prompt.input.value(), "", "{hidden:?}");
        assert!(screen.shows(&["not pasted", "is invisible"]), "{}", screen.text());
    }
    // Terminals without bracketed paste send pasted text as keys.
    screen.keys("SET \u{2066}x\u{2069} v<enter>");
    assert!(screen.take_requests().is_empty(), "a line with dropped characters must not be sent");
    assert!(screen.shows(&["U+2069 is invisible"]), "{}", screen.text());
    screen.keys("<ctrl-u>SET \"\\u{2066}x\" v<enter>");
    assert_eq!(screen.take_requests().len(), 1);
}

#[test]
fn clock_keys_pause_and_change_pace() {
    let mut screen = Screen::new(80, 24, views::healthy(5));
    screen.keys("<space>");
    assert_eq!(screen.take_requests(), [Operation::Stop]);
    screen.keys("<<");
    let pace = |real| Operation::Pace(Pace { cluster: 1, real });
    assert_eq!(screen.take_requests(), [pace(10), pace(25)], "two quick presses are two steps");
    let mut view = views::stopped();
    view.pace = Pace::REAL;
    let mut screen = Screen::new(80, 24, view);
    screen.keys("<space>>");
    assert_eq!(screen.take_requests(), [Operation::Resume]);
    assert!(screen.shows(&["cannot go faster"]), "{}", screen.text());
}

#[test]
fn load_key_starts_load_when_none_runs_and_stops_it_otherwise() {
    let mut screen = Screen::new(80, 24, views::healthy(5));
    screen.keys("a<enter>a50<enter>");
    let load = |per_second| Operation::Load { per_second, duration: None };
    assert_eq!(screen.take_requests(), [load(20), load(50)]);
    screen.view(views::busy());
    screen.keys("a");
    assert_eq!(screen.take_requests(), [Operation::LoadStop]);
}

#[test]
fn isolate_key_reconnects_isolated_node() {
    let mut view = views::healthy(3);
    for other in [2, 3] {
        let links = crate::model::Links::Between(NodeId(1), NodeId(other));
        let rule = crate::model::LinkRule::Cut { kind: None };
        view.links.push(crate::model::cluster_view::LinkState { links, rule });
    }
    let mut screen = Screen::new(80, 24, view);
    screen.keys("1i2i");
    let rejoin = Operation::HealLinks(crate::model::Links::Of(NodeId(1)));
    assert_eq!(screen.take_requests(), [rejoin, Operation::Isolate(n(2))]);
}

#[test]
fn unbound_key_shows_temporary_hint() {
    let mut screen = console();
    screen.keys("X");
    assert!(screen.shows(&["X does nothing here; ? lists the keys"]));
    screen.tick(10_000);
    assert!(!screen.shows(&["does nothing"]), "a message goes away by itself");
    screen.keys("7");
    assert!(screen.shows(&["there is no n7"]));
}

#[test]
fn unsupported_key_shows_reason() {
    let mut screen = Screen::with(80, 24, views::healthy(3), views::NONE);
    screen.keys("c");
    assert_eq!(screen.take_requests(), []);
    assert!(screen.shows(&["c: that cannot be done from here"]), "{}", screen.text());
    screen.keys("s");
    assert!(matches!(screen.state.mode, InputMode::Prompt(_)), "what needs nothing works");
}

#[test]
fn help_search_runs_selected_action() {
    let mut screen = console();
    screen.keys("2?crash<enter>");
    assert_eq!(screen.take_requests(), [Operation::Crash(n(2))]);
    screen.keys("?H<enter>");
    assert_eq!(screen.take_requests(), [Operation::Heal], "a key's own letter finds it first");
    screen.keys("?qqqq");
    assert!(screen.shows(&["no matches"]));
    screen.keys("<esc>");
    assert!(matches!(screen.state.mode, InputMode::Browse));
}

#[test]
fn q_and_ctrl_c_close_open_view_first_and_quit_on_second_press() {
    let mut screen = console();
    screen.keys("zq");
    assert!(!screen.state.layout.is_zoomed() && screen.effects.is_empty());
    screen.keys("q");
    assert_eq!(screen.effects, [Effect::Quit]);
    let mut screen = console();
    screen.keys("p<ctrl-c>");
    assert!(screen.effects.is_empty(), "Ctrl-C leaves what is open first");
    screen.keys("<ctrl-c>");
    assert_eq!(screen.effects, [Effect::Quit]);
}

#[test]
fn arrows_and_vi_keys_navigate_panes() {
    let mut screen = console();
    screen.keys("jj<down>k");
    assert_eq!(screen.state.panels.nodes.selected(), NodeId(3));
    screen.keys("gg");
    assert_eq!(screen.state.panels.nodes.selected(), NodeId(1));
    screen.keys("G");
    assert_eq!(screen.state.panels.nodes.selected(), NodeId(5));
    screen.keys("<tab>");
    assert_eq!(screen.state.layout.focus(), Pane::Log);
    screen.keys("hh");
    assert_eq!(
        (screen.state.panels.log.cursor(), screen.state.panels.log.scroll()),
        (Some(Index(129)), LogScroll::Follow)
    );
    screen.keys("<pgup>");
    assert!(screen.shows(&["F follow"]), "{}", screen.text());
    screen.keys("G");
    assert_eq!(screen.state.panels.log.scroll(), LogScroll::Follow);
    screen.keys("<tab>jj<enter>");
    assert!(screen.shows(&["Event"]) && screen.shows(&["because"]), "{}", screen.text());
    screen.keys("<esc><shift-tab><shift-tab><shift-tab>");
    assert_eq!(screen.state.layout.focus(), Pane::Events);
}

#[test]
fn event_selection_stays_fixed_as_events_arrive() {
    let mut screen = console();
    screen.keys("<tab><tab>jjj");
    // An event that is dated back is inserted, which changes the serial numbers.
    let shown = |screen: &Screen| {
        let at = screen.state.events.cursor.unwrap();
        [at.top, at.selected].map(|serial| screen.state.events.line(serial).map(|line| (line.at, line.text.clone())))
    };
    let before = shown(&screen);
    for observation in views::failover_events() {
        screen.observe(observation);
    }
    assert_eq!(shown(&screen), before);
    assert!(screen.shows(&["newer  F follow"]), "{}", screen.text());
    screen.keys("F");
    assert_eq!(screen.state.events.cursor, None);
}

#[test]
fn prefix_key_opens_menu_of_continuations() {
    let mut screen = console();
    screen.keys("o");
    assert!(screen.shows(&["t theme", "next theme"]) && !screen.shows(&["g glyphs"]), "{}", screen.text());
    screen.keys("t");
    assert_eq!(screen.effects, [Effect::NextTheme]);
    screen.keys("og");
    assert!(screen.state.display.is_ascii());
    assert!(screen.text().is_ascii(), "{}", screen.text());
}

#[test]
#[ignore = "slow"]
fn no_key_panics_in_any_mode() {
    let all = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789:;,.-+<>?!/ ";
    let named = [
        "<enter>",
        "<esc>",
        "<tab>",
        "<shift-tab>",
        "<up>",
        "<down>",
        "<left>",
        "<right>",
        "<pgup>",
        "<pgdn>",
        "<home>",
        "<end>",
        "<backspace>",
        "<delete>",
        "<f1>",
        "<ctrl-a>",
        "<ctrl-e>",
        "<ctrl-u>",
        "<ctrl-k>",
        "<ctrl-w>",
    ];
    let scripts: Vec<String> = all.chars().map(String::from).chain(named.into_iter().map(String::from)).collect();
    for open in ["", "s", ":", "R", "a", "p", "?", "<enter>", "<tab>", "<tab><tab>", "z", "g", "o"] {
        for view in [views::fresh(), views::partitioned(), views::healthy(1)] {
            let mut opened = Screen::new(80, 24, view).with_sample_events();
            opened.keys(open);
            for script in &scripts {
                let mut screen = opened.duplicate();
                screen.keys(script).keys(script);
                let _ = screen.buffer();
            }
        }
    }
    assert_eq!(keys("<<").len(), 2, "the script of two keys is two keys");
}
