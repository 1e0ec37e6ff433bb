//! Tests of the preview dialog for single-key faults on attached clusters.

use std::time::Duration;

use crate::model::{LinkRule, LinkState, Links, Operation, RunState, Target};
use crate::raft::NodeId;
use crate::support::screen::Screen;
use crate::support::views;
use crate::tui::event::UiEvent;
use crate::tui::panels::dialog::Dialog;
use crate::tui::state::InputMode;
use crate::util::time::RealTime;

fn n(number: u64) -> Target {
    Target::Node(NodeId(number))
}

/// Returns a dashboard in which fault injection is unlocked. Presses the keys in `script`, and then
/// waits until a newly opened dialog would accept keys.
fn armed(script: &str) -> Screen {
    let mut screen = Screen::new(80, 24, views::drill());
    screen.keys(script);
    screen.tick(1_000);
    screen
}

#[test]
fn fault_key_shows_preview_until_enter() {
    for (keys, operation, words) in [
        (
            "1c",
            Operation::CrashFor { target: n(1), duration: Duration::from_mins(1) },
            ["crash n1", "1 of 5 nodes", "restarted (r)"],
        ),
        ("2i", Operation::Isolate(n(2)), ["isolate n2", "n2: 8 links", "until it is healed (H)"]),
    ] {
        let mut screen = armed(keys);
        assert_eq!(screen.take_requests(), []);
        let rendered = screen.text();
        for text in words.into_iter().chain(["prod-eu", "DRILL", "n3 stays leader, writes continue"]) {
            assert!(rendered.contains(text), "{keys}: {text} is missing:\n{rendered}");
        }
        // Repeating the key, pressing a choice key or pasting must not confirm the fault.
        screen.keys("ciyd ");
        screen.event(UiEvent::Paste(String::from("\n")));
        screen.tick(2_000);
        assert!(
            screen.effects.is_empty() && matches!(screen.state.mode, InputMode::Dialog(Dialog::Preview(_))),
            "{keys}"
        );
        screen.keys("<enter>");
        assert_eq!(screen.take_requests(), [operation]);
        for close in ["<esc>", "q", "<ctrl-c>"] {
            let mut screen = armed(keys);
            screen.keys(close);
            assert!(screen.effects.is_empty() && matches!(screen.state.mode, InputMode::Browse), "{close}");
        }
    }
    let mut screen = Screen::new(80, 24, views::drill());
    screen.tick(5_000);
    screen.keys("1c<enter><esc>");
    screen.tick(5_199);
    screen.keys("<enter><esc>");
    assert!(screen.effects.is_empty() && matches!(screen.state.mode, InputMode::Dialog(_)), "too soon");
    screen.tick(5_200);
    screen.keys("<enter>");
    assert_eq!(screen.take_requests(), [Operation::CrashFor { target: n(1), duration: Duration::from_mins(1) }]);
}

#[test]
fn preview_forecast_updates_with_cluster() {
    let mut screen = armed("1c");
    assert!(screen.shows(&["writes continue"]), "{}", screen.text());
    let mut view = views::drill();
    for place in [1, 3] {
        view.nodes[place].run_state = RunState::Crashed { at: RealTime::ZERO };
    }
    screen.view(view);
    assert!(!screen.shows(&["writes continue"]), "only two of five would be left:\n{}", screen.text());
}

#[test]
fn previewed_fault_is_cancelled_if_cluster_changes() {
    let mut screen = armed("1c");
    let mut view = views::drill();
    view.nodes[2] = views::follower(3);
    view.nodes[0] = views::leader(1, 5);
    screen.view(view);
    screen.keys("<enter>");
    assert_eq!(screen.take_requests(), []);
    assert!(screen.shows(&["the cluster has changed, nothing was done"]), "{}", screen.text());
    let mut screen = armed("1c");
    screen.view(views::attached());
    screen.keys("<enter>");
    assert!(screen.take_requests().is_empty() && screen.shows(&["no longer armed"]), "{}", screen.text());
    // Repairs need no confirmation.
    let mut view = views::drill();
    let cut = |to| LinkState { links: Links::Between(NodeId(2), NodeId(to)), rule: LinkRule::Cut { kind: None } };
    view.links = [1, 3, 4, 5].map(cut).to_vec();
    view.nodes[3].run_state = RunState::Crashed { at: RealTime::ZERO };
    view.nodes[3].set_waiting(true);
    let mut screen = Screen::new(80, 24, view);
    screen.keys("2irH");
    let mended = [Operation::HealLinks(Links::Of(NodeId(2))), Operation::Restart(n(4)), Operation::Heal];
    assert_eq!(screen.take_requests(), mended);
}
