//! A small terminal keeps what the caption or the tour talks about on the screen.

use super::{Demo, has_converged};
use crate::engine::native::Spec;
use crate::model::Pace;
use crate::support::screen::Screen;
use crate::support::views;

async fn start(nodes: usize, width: u16, height: u16) -> Demo {
    let mut demo = Demo::start(&Spec { pace: Pace::INTERACTIVE, ..Spec::new(nodes as _).demo() }, width, height);
    demo.screen.state.display.set_ascii(false);
    wait_for(&mut demo, "writes work").await;
    while !has_converged(demo.view()) {
        demo.frame().await;
    }
    demo
}

/// Returns the screens up to the first one that shows `text`.
async fn wait_for(demo: &mut Demo, text: &str) -> Vec<String> {
    let mut screens = Vec::new();
    for _ in 0..600 {
        demo.frame().await;
        screens.push(demo.screen.text());
        if demo.screen.shows(&[text]) {
            return screens;
        }
    }
    demo.fail(&format!("there is no `{text}`"));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn conflict_stays_in_the_log_while_the_majority_writes() {
    for (width, height, value) in [(80, 24, "Rome"), (80, 24, "Amsterdam"), (90, 26, "Amsterdam"), (100, 30, "Rome")] {
        let mut demo = start(5, width, height).await;
        demo.screen.keys("LsSET city Oslo<enter>");
        wait_for(&mut demo, "city = Oslo").await;
        demo.screen.keys("p<enter>");
        wait_for(&mut demo, "EX-LEADER").await;
        demo.screen.keys(&format!("sSET city {value}<enter>"));
        wait_for(&mut demo, "is only on").await;
        for number in 0..8 {
            demo.screen.keys(&format!("LsSET city Lima{number}<enter>"));
            wait_for(&mut demo, &format!("city = Lima{number}")).await;
            let text = demo.screen.text();
            assert!(text.contains(&format!("{value} is only on")), "{text}");
            assert_eq!(text.matches(&format!("!{value}!")).count(), 2, "{text}");
            let newest = demo.view().leader().unwrap().last.unwrap().index;
            assert!(crate::tui::panels::log::visible_indexes(&demo.screen.state).contains(&newest.0), "{text}");
        }
    }
}

/// Whether the screen has a cell of a link, which is drawn in Braille patterns.
fn has_link(screen: &str) -> bool {
    screen.chars().any(|symbol| ('\u{2801}'..='\u{28ff}').contains(&symbol))
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn tour_shows_links_messages_and_the_wall() {
    for (nodes, width, height) in
        [(5, 80, 24), (4, 80, 24), (3, 80, 24), (5, 80, 25), (5, 90, 27), (5, 80, 28), (5, 120, 24)]
    {
        let mut demo = start(nodes, width, height).await;
        let steps = [
            ("gh", "Tour 1/9"),
            ("<enter>", "Tour 2/9"),
            ("sSET city Oslo<enter>", "Tour 3/9"),
            ("<enter>", "Tour 4/9"),
            ("c", "Tour 5/9"),
            ("r", "Tour 6/9"),
            ("p<enter>", "Tour 7/9"),
        ];
        let mut screens = Vec::new();
        for (keys, title) in steps {
            demo.screen.keys(keys);
            screens.extend(wait_for(&mut demo, title).await);
            let text = demo.screen.text();
            // A leader that is alone on its side has no link.
            assert!(has_link(&text) || text.contains('░'), "{text}");
            assert_eq!(usize::from(demo.screen.state.areas().node_rows()), nodes, "{text}");
        }
        let text = demo.screen.text();
        assert!(text.contains('░'), "{text}");
        assert!(screens.iter().any(|screen| screen.contains("Oslo ›") || screen.contains("‹ Oslo")), "{text}");
        assert!(demo.screen.keys("9").shows(&["there is no n9"]), "{}", demo.screen.text());
        assert!(demo.screen.keys("<esc>").shows(&["Cluster", "Timeline"]), "{}", demo.screen.text());
    }
}

/// Counts the pieces of advice on the notice line.
fn count_advice(screen: &Screen) -> usize {
    let text = screen.text();
    let line = text.lines().nth(screen.state.areas().notice.y.into()).unwrap();
    let marks = ["Try: ", "try :", "w: why", " heals.", "New here?", "to resume", "accept injected faults"];
    marks.iter().map(|mark| line.matches(mark).count()).sum()
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn notice_gives_one_piece_of_advice() {
    for (width, height) in [(80, 24), (200, 60)] {
        for view in
            [views::attached(), views::partly_unreachable(), views::drill(), views::broken_disks(), views::busy()]
        {
            let screen = Screen::new(width, height, view);
            assert!(count_advice(&screen) <= 1, "{}", screen.text());
        }
        let mut demo = start(5, width, height).await;
        for (keys, advice) in
            [("", "starts a tour"), ("Lc", "r restarts"), ("r", "submits a write"), ("Li", "s writes to")]
        {
            demo.screen.keys(keys);
            wait_for(&mut demo, advice).await;
            assert_eq!(count_advice(&demo.screen), 1, "{}", demo.screen.text());
        }
    }
}
