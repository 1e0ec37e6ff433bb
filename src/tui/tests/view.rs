//! Snapshot tests of the main screen, and tests of monochrome, ASCII and unsafe text.

use std::sync::Arc;
use std::time::Duration;

use ratatui::Terminal;
use ratatui::backend::CrosstermBackend;
use ratatui::style::Color;

use super::snapshot;
use crate::model::{
    Answer, ClusterEvent, ClusterEventKind, ClusterView, ConnectionInfo, Observation, RefusalCode, RunState,
};
use crate::raft::{Index, NodeId, Role, Term};
use crate::support::screen::Screen;
use crate::support::{board, views};
use crate::tui::event::UiEvent;
use crate::tui::theme::Depth;
use crate::util::time::{ClusterTime, RealTime};

const SIZES: [(u16, u16); 3] = [(80, 24), (120, 40), (200, 60)];
const THEMES: [(&str, &str, Depth); 3] =
    [("default", "default", Depth::Sixteen), ("light", "light", Depth::True), ("mono", "default", Depth::Mono)];

#[test]
fn main_screen_matches_snapshots() {
    for (width, height) in SIZES {
        for (name, theme, depth) in THEMES {
            let screen = Screen::new(width, height, views::busy()).with_sample_events().theme(theme, depth);
            snapshot(&format!("busy_{width}x{height}_{name}"), &screen.text_with_styles());
        }
    }
}

#[test]
fn partitioned_cluster_matches_snapshots() {
    for (width, height) in SIZES {
        let mut screen = Screen::new(width, height, views::partitioned()).with_sample_events();
        screen.keys("1");
        snapshot(&format!("partitioned_{width}x{height}"), &screen.text());
    }
    let screen = Screen::new(80, 24, views::partitioned()).theme("default", Depth::Mono);
    snapshot("partitioned_80x24_mono", &screen.text_with_styles());
}

#[test]
fn cluster_states_match_snapshots() {
    let states: [(&str, ClusterView); 7] = [
        ("fresh", views::fresh()),
        ("healthy", views::healthy(5)),
        ("election", views::election()),
        ("broken_disks", views::broken_disks()),
        ("stopped", views::stopped()),
        ("one_node", views::healthy(1)),
        ("many_nodes", views::healthy(25)),
    ];
    for (name, view) in states {
        snapshot(&format!("{name}_80x24"), &Screen::new(80, 24, view.clone()).with_sample_events().text());
        snapshot(&format!("{name}_120x40"), &Screen::new(120, 40, view).with_sample_events().text());
    }
}

#[test]
fn popups_and_prompts_match_snapshots() {
    let scripts = [
        ("help", "?"),
        ("help_search", "?part"),
        ("partition", "pbb"),
        ("detail_of_the_leader", "3<enter>"),
        ("submit", "sSET k"),
        ("command", ":delay"),
        ("zoomed_log", "<tab>z"),
    ];
    for (name, script) in scripts {
        for (theme, depth) in [("default", Depth::Sixteen), ("mono", Depth::Mono)] {
            let mut screen = Screen::new(80, 24, views::busy()).with_sample_events().theme("default", depth);
            screen.keys(script);
            snapshot(&format!("{name}_80x24_{theme}"), &screen.text_with_styles());
        }
        let mut screen = Screen::new(120, 40, views::busy()).with_sample_events();
        screen.keys(script);
        snapshot(&format!("{name}_120x40"), &screen.text());
    }
}

#[test]
fn safety_page_matches_snapshots() {
    for (name, view) in [("safety_violated", board::unsafe_cluster()), ("safety_unknown", views::partly_unreachable())]
    {
        for (width, height) in SIZES {
            let mut screen = Screen::new(width, height, view.clone()).with_sample_events();
            screen.keys("gs");
            snapshot(&format!("{name}_{width}x{height}"), &screen.text());
        }
        let mut screen = Screen::new(80, 24, view).theme("default", Depth::Mono);
        screen.keys("gs");
        snapshot(&format!("{name}_80x24_mono"), &screen.text_with_styles());
    }
}

#[test]
fn small_screens_match_snapshots() {
    for (width, height) in [(72, 20), (60, 16), (50, 12), (40, 10), (30, 4)] {
        snapshot(
            &format!("busy_{width}x{height}"),
            &Screen::new(width, height, views::busy()).with_sample_events().text(),
        );
    }
}

#[test]
#[ignore = "slow"]
fn ascii_mode_draws_only_ascii() {
    for view in [
        views::busy(),
        views::partitioned(),
        views::broken_disks(),
        views::election(),
        views::fresh(),
        views::healthy(25),
        views::partly_unreachable(),
        views::drill(),
        views::never_reached(),
        views::replacing(false),
        views::replacing(true),
    ] {
        for (width, height) in [(80, 24), (120, 40), (200, 60), (50, 12), (20, 3)] {
            for script in ["", "pbb", "<enter>", "?", "sSET k", "<tab><tab>jj", "A", "3c", "q", "M", "2Mr", "gc"] {
                let mut screen = Screen::new(width, height, view.clone());
                screen.state.display.set_ascii(true);
                screen.keys(script);
                let rendered = screen.text();
                let odd: Vec<char> = rendered.chars().filter(|c| !c.is_ascii()).collect();
                assert!(odd.is_empty(), "{odd:?} in {width}x{height} after {script}:\n{rendered}");
            }
        }
    }
    let mut screen = Screen::new(80, 24, views::partitioned());
    screen.state.display.set_ascii(true);
    snapshot("partitioned_80x24_ascii", &screen.text());
}

#[test]
fn monochrome_mode_draws_no_colors() {
    for (name, _, _) in THEMES {
        for view in [
            views::busy(),
            views::partitioned(),
            views::broken_disks(),
            views::stopped(),
            views::partly_unreachable(),
            views::drill(),
        ] {
            let theme = if name == "mono" { "dark" } else { name };
            for script in ["", "pbb", "<enter>", "?", "sSET k"] {
                let mut screen = Screen::new(120, 40, view.clone()).with_sample_events().theme(theme, Depth::Mono);
                screen.keys(script);
                for cell in screen.buffer().content() {
                    assert_eq!((cell.fg, cell.bg), (Color::Reset, Color::Reset), "{:?}", cell.symbol());
                }
            }
        }
    }
}

/// Returns the symbols and modifiers of n1's table row in monochrome.
fn row_of(view: ClusterView) -> String {
    let screen = Screen::new(80, 24, view).theme("default", Depth::Mono);
    let buffer = screen.buffer();
    let row =
        (0..24).find(|y| (0..6).map(|x| buffer[(x, *y)].symbol()).collect::<String>().contains("n1")).unwrap_or(0);
    let cell = |x: u16| format!("{}{:?}", buffer[(x, row)].symbol(), buffer[(x, row)].modifier);
    (0..22).map(cell).collect::<Vec<_>>().concat()
}

#[test]
fn node_states_differ_in_monochrome() {
    type Change = fn(&mut ClusterView);
    let changes: [(&str, Change); 13] = [
        ("follower", |_| {}),
        ("pre-candidate", |view| views::change(&mut view.nodes[0], |own| own.status.role = Role::PreCandidate)),
        ("candidate", |view| views::change(&mut view.nodes[0], |own| own.status.role = Role::Candidate)),
        ("leader", |view| {
            view.nodes[0] = views::leader(1, 5);
            views::change(&mut view.nodes[0], |own| own.status.hard_state.current_term = Term(8));
        }),
        ("stale leader", |view| {
            view.nodes[0] = views::leader(1, 5);
            views::change(&mut view.nodes[0], |own| own.status.hard_state.current_term = Term(6));
        }),
        ("crashed", |view| view.nodes[0].run_state = RunState::Crashed { at: RealTime::ZERO }),
        ("halted", |view| view.nodes[0].run_state = RunState::Halted { reason: "disk".into(), cause: None }),
        ("starting", |view| view.nodes[0].run_state = RunState::Starting),
        ("quarantined", |view| views::change(&mut view.nodes[0], |own| own.status.quarantined = true)),
        ("paused", |view| view.nodes[0].run_state = RunState::Paused),
        ("unreachable", |view| {
            view.nodes[0].run_state = RunState::Unreachable { since: RealTime::ZERO, reason: "timed out".into() };
        }),
        ("stale", |view| {
            view.nodes[0].connection =
                Some(ConnectionInfo { age: Some(Duration::from_secs(3)), ..ConnectionInfo::default() });
        }),
        ("old and leader", |view| {
            view.nodes[0] = views::leader(1, 5);
            views::change(&mut view.nodes[0], |own| own.status.hard_state.current_term = Term(8));
            view.nodes[0].connection =
                Some(ConnectionInfo { age: Some(Duration::from_secs(3)), ..ConnectionInfo::default() });
        }),
    ];
    let mut seen: Vec<(&str, String)> = Vec::new();
    for (name, change) in changes {
        let mut view = views::healthy(5);
        change(&mut view);
        let row = row_of(view);
        for (other, earlier) in &seen {
            assert!(*earlier != row, "{name} and {other} look alike without colours");
        }
        seen.push((name, row));
    }
}

#[test]
fn entry_states_differ_in_monochrome() {
    let mut view = views::partitioned();
    views::change(&mut view.nodes[3], |own| own.status.applied = Index(128));
    views::change(&mut view.nodes[3], |own| own.status.commit = Index(129));
    views::change(&mut view.nodes[4], |own| own.status.first_index = Index(120));
    let mut screen = Screen::new(80, 24, view).theme("default", Depth::Mono);
    screen.keys("<tab>");
    for form in ["[7]", "(7)", " 7 ", "!6!", "·", "[snapshot 1–96]", "◀"] {
        assert!(screen.text().contains(form), "{form} is missing:\n{}", screen.text());
    }
}

#[test]
fn unknown_values_are_drawn_as_dashes() {
    let mut view = views::election();
    views::change(&mut view.nodes[3], |own| own.metrics.sync.p99 = None);
    let mut screen = Screen::new(100, 24, view);
    screen.state.panels.nodes.set_columns({
        use crate::tui::Column::{Applied, Commit, InOut, Lag, Last, SyncP99, Term, Timer};
        vec![Term, Last, Commit, Applied, Lag, Timer, InOut, SyncP99]
    });
    let rendered = screen.text();
    let row = rendered.lines().find(|line| line.contains("n4") && line.contains("CANDIDATE")).unwrap_or_default();
    assert!(row.trim_end().ends_with('–'), "its sync time: {row}");
    let down = rendered.lines().find(|line| line.contains("DOWN")).unwrap_or_default();
    assert_eq!(
        down.matches('–').count(),
        4,
        "lag without a leader, timer, messages and sync of a node that is down: {down}"
    );
    assert!(screen.shows(&["electing a leader"]));
}

#[test]
fn header_names_both_competing_leaders() {
    let screen = Screen::new(120, 40, views::partitioned());
    assert!(screen.shows(&["2 LEADERS: n3 term 7, n1 term 6"]), "{}", screen.text());
    assert!(screen.shows(&["n1", "EX-LEADER"]));
    assert!(screen.shows(&["none may fail"]), "the side that leads has three of five");
}

/// Returns a dashboard that has received the untrusted `text` in every kind of input that carries a
/// string.
fn hostile(view: ClusterView, text: &str, width: u16, height: u16, script: &str) -> Screen {
    let mut screen = Screen::new(width, height, view).with_sample_events();
    let cluster_event =
        |kind| Observation::Event(Arc::new(ClusterEvent { number: 99, at: ClusterTime::from_secs(42), kind }));
    screen.observe(cluster_event(ClusterEventKind::Note { node: NodeId(1), note: text.to_owned() }));
    screen.observe(cluster_event(ClusterEventKind::Faults { message: text.to_owned() }));
    screen.observe(cluster_event(ClusterEventKind::Applied {
        node: NodeId(1),
        index: Index(1),
        previous_index: Index::ZERO,
        command: text.to_owned(),
    }));
    screen.keys("c");
    screen.observe(Observation::Answered {
        id: 1,
        answer: Answer::Refused { code: RefusalCode::Invalid, message: text.into() },
    });
    screen.tick(20_000);
    screen.keys(script);
    screen.event(UiEvent::Paste(text.to_owned()));
    screen
}

/// Checks that a frame contains only printable text, cursor movements and style sequences.
fn check_frame_bytes(bytes: &[u8]) -> Result<(), String> {
    let text = str::from_utf8(bytes).map_err(|error| error.to_string())?;
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        if c != '\x1b' {
            if !crate::util::text::is_safe(&c.to_string()) {
                return Err(format!("{c:?} reaches the terminal"));
            }
            continue;
        }
        if chars.next() != Some('[') {
            return Err(String::from("an escape sequence other than CSI"));
        }
        let end = chars.by_ref().find(|c| !c.is_ascii_digit() && !";:?".contains(*c));
        if !end.is_some_and(|end| "mHJKhl".contains(end)) {
            return Err(format!("a sequence that ends in {end:?}"));
        }
    }
    Ok(())
}

#[test]
fn hostile_text_never_reaches_the_terminal() {
    assert_hostile_text_is_escaped(&[(80, 24)]);
}

#[test]
#[ignore = "slow"]
fn hostile_text_never_reaches_a_terminal_of_another_size() {
    assert_hostile_text_is_escaped(&[(120, 40), (200, 60), (50, 12), (30, 3)]);
}

fn assert_hostile_text_is_escaped(sizes: &[(u16, u16)]) {
    for text in views::HOSTILE {
        for &(width, height) in sizes {
            let scripts = ["", "1<enter>", "4<enter>", "<tab><tab>j<enter>", "s", ":", "pbb", "?"];
            let lab = scripts.map(|script| (views::hostile(text), script));
            let attached = ["", "1<enter>", "5<enter>", "3c", ":crash all<enter>", "q", "A"];
            let attached = attached.map(|script| (views::hostile_attached(text), script));
            for (view, script) in lab.into_iter().chain(attached) {
                let screen = hostile(view, text, width, height, script);
                let buffer = screen.buffer();
                for cell in buffer.content() {
                    assert!(crate::util::text::is_safe(cell.symbol()), "{:?} of {text:?} is in a cell", cell.symbol());
                }
                let mut bytes = Vec::new();
                let viewport = ratatui::Viewport::Fixed(buffer.area);
                let mut terminal =
                    Terminal::with_options(CrosstermBackend::new(&mut bytes), ratatui::TerminalOptions { viewport })
                        .expect("an in-memory terminal should open");
                terminal.get_frame().buffer_mut().merge(&buffer);
                terminal.flush().expect("bytes can be written");
                drop(terminal);
                if let Err(reason) = check_frame_bytes(&bytes) {
                    panic!("{reason}: {text:?} at {width}x{height} after {script}");
                }
                let mut parser =
                    vt100::Parser::new(height.try_into().expect("rows"), width.try_into().expect("columns"), 0);
                parser.process(&bytes);
                let seen: Vec<String> =
                    parser.screen().contents().lines().map(|line| line.trim_end().to_owned()).collect();
                let drawn: Vec<String> = screen.text().lines().map(str::to_owned).collect();
                for (row, line) in seen.iter().enumerate() {
                    assert_eq!(Some(line), drawn.get(row), "row {row} at {width}x{height} after {script}");
                }
            }
        }
    }
}
