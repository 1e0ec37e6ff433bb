//! Tests that the dashboard never panics or draws outside the screen, at any size and in any mode.

use ratatui::layout::Rect;

use super::past;
use crate::model::ClusterView;
use crate::support::screen::Screen;
use crate::support::views;
use crate::tui::layout::{SizeClass, areas};

const MODES: [&str; 22] = [
    "x<pgdn>",
    "g",
    ":<shift-tab>",
    "gs/log",
    "D/disk<enter>",
    "",
    "z",
    "<tab>",
    "<tab>z",
    "<tab><tab>jj",
    "sSET k v",
    ":crsh n1<enter>",
    "pbb",
    "?",
    "?crash",
    "<enter>",
    "<tab><tab>j<enter>",
    "gc",
    "gcz",
    "gc<tab>",
    "gt",
    "gt<left><left>m-<pgup>",
];

/// Key scripts that open each dialog of an attached console.
const ATTACHED: [&str; 6] = ["", "A", "Adbecause", "3c", ":crash all<enter>", "q"];

/// Returns the dashboard after pressing the keys in `script`, waiting until dialogs accept input,
/// and pressing `x`.
fn opened(view: &ClusterView, script: &str) -> Screen {
    let mut screen = Screen::new(80, 24, view.clone()).with_sample_events();
    screen.keys(script);
    screen.tick(1_000);
    screen.keys("x");
    screen
}

fn attached() -> Vec<Screen> {
    let mut screens = Vec::new();
    for view in [views::partly_unreachable(), views::drill(), views::never_reached()] {
        screens.extend(ATTACHED.iter().map(|script| opened(&view, script)));
    }
    screens
}

fn clusters() -> Vec<ClusterView> {
    vec![
        views::busy(),
        views::partitioned(),
        views::broken_disks(),
        views::fresh(),
        views::healthy(1),
        views::healthy(25),
        views::healthy(31),
        past::view_with_history(),
    ]
}

#[test]
#[ignore = "slow"]
fn panels_cover_screen_without_overlap() {
    for view in clusters() {
        let state = Screen::new(80, 24, view).state;
        for width in (1..=300).step_by(3) {
            for height in 1..=100 {
                let areas = areas(width, height, &state);
                let screen = Rect::new(0, 0, width, height);
                let all = [
                    areas.header,
                    areas.tabs,
                    areas.nodes,
                    areas.log,
                    areas.events,
                    areas.detail,
                    areas.leader,
                    areas.side,
                    areas.notice,
                    areas.hints,
                ];
                for (at, one) in all.iter().enumerate() {
                    assert_eq!(one.intersection(screen), *one, "{one:?} at {width}x{height}");
                    for other in &all[at + 1..] {
                        assert!(one.intersection(*other).is_empty(), "{one:?} and {other:?} at {width}x{height}");
                    }
                }
                if areas.class == SizeClass::Full {
                    let covered: u32 = all.iter().map(|area| area.area()).sum();
                    assert_eq!(covered, screen.area(), "nothing is left over at {width}x{height}");
                }
            }
        }
    }
}

#[test]
fn tiny_screens_show_leader_and_write_status() {
    let line = Screen::new(39, 1, views::busy());
    assert_eq!(line.text().trim_end(), "n3 leads, 4/5 up, writes work");
    let wide = Screen::new(70, 3, views::busy());
    assert!(wide.shows(&["raft-tui n3 leads, 4/5 up, writes work, enlarge to 60x16"]), "{}", wide.text());
    let single = Screen::new(45, 12, views::partitioned());
    assert!(single.shows(&["2 LEADERS"]) && single.shows(&["n1", "EX-LEADER"]), "{}", single.text());
}

mod sweeps {
    use super::*;

    /// Rotates through the modes and clusters, so that each is drawn at many different sizes.
    #[test]
    #[ignore = "slow"]
    fn drawing_does_not_panic_at_any_size() {
        let mut screens: Vec<Screen> = Vec::new();
        for view in clusters() {
            for mode in MODES {
                let mut screen = Screen::new(80, 24, view.clone()).with_sample_events();
                screen.keys(mode);
                screens.push(screen);
            }
        }
        screens.extend(attached());
        let count = screens.len();
        let mut turn = 0;
        for width in (1..=300).filter(|width| (*width <= 100 && width % 2 == 1) || width % 13 == 0) {
            for height in (1..=100).filter(|height| *height <= 36 || height % 9 == 0) {
                // Draw only one of `screens` at each size. Advance the index by a prime, so that no
                // screen is always drawn at the same heights.
                turn = (turn + 31) % count;
                let screen = &mut screens[turn];
                screen.state.display.resize(width, height);
                let _ = screen.buffer();
            }
        }
    }

    #[test]
    #[ignore = "slow"]
    fn drawing_does_not_panic_at_layout_breakpoints() {
        let mut screens = attached();
        for view in clusters() {
            for mode in MODES {
                let mut screen = Screen::new(80, 24, view.clone()).with_sample_events();
                screen.keys(mode);
                screens.push(screen);
            }
        }
        {
            for screen in &mut screens {
                for (width, height) in [
                    (1, 1),
                    (2, 1),
                    (1, 60),
                    (300, 1),
                    (300, 2),
                    (39, 10),
                    (40, 9),
                    (40, 10),
                    (59, 16),
                    (60, 15),
                    (60, 16),
                    (79, 23),
                    (80, 24),
                    (99, 31),
                    (100, 30),
                    (100, 32),
                    (149, 36),
                    (150, 36),
                    (200, 60),
                    (300, 100),
                ] {
                    screen.state.display.resize(width, height);
                    let _ = screen.buffer();
                }
            }
        }
    }
}
