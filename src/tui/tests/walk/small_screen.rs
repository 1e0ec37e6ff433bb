//! A small terminal keeps what the caption or the tour talks about on the screen.

use super::{Demo, has_converged};
use crate::engine::native::Spec;
use crate::model::Pace;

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
