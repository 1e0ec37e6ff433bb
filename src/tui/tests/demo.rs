//! Tests of what a newcomer sees first: the header, the help and the start of the tour.

use crate::model::{ClusterView, Hosting, RunState};
use crate::support::screen::Screen;
use crate::support::views;
use crate::util::time::RealTime;

fn header(view: ClusterView) -> String {
    Screen::new(160, 40, view).text().lines().next().unwrap_or_default().to_owned()
}

fn without_majority() -> ClusterView {
    let mut view = views::healthy(5);
    for node in &mut view.nodes[..3] {
        node.run_state = RunState::Crashed { at: RealTime::ZERO };
    }
    view
}

#[test]
fn pausing_the_cluster_leaves_health_summary_in_header_unchanged() {
    for view in [views::healthy(5), views::election(), views::partitioned(), without_majority()] {
        let running = header(view.clone());
        let paused = header(ClusterView { stopped: true, ..view });
        let (before, _) = paused.split_once("PAUSED").expect("the header shows the pause");
        assert!(running.starts_with(before.trim_end()), "{running}\n{paused}");
    }
}

#[test]
fn header_distinguishes_election_from_lost_majority() {
    let election = Screen::new(120, 40, views::election());
    assert!(
        election.shows(&["electing a leader", "writes wait"]) && !election.shows(&["try :"]),
        "{}",
        election.text()
    );
    assert!(header(without_majority()).contains("WRITES STALLED"));
}

#[test]
fn help_lists_main_keys_and_glossary() {
    for keys in ["?", ":help<enter>"] {
        let mut screen = Screen::new(120, 40, views::healthy(5));
        let text = screen.keys(keys).text();
        let main_keys = text.lines().skip_while(|line| !line.contains("Main keys")).skip(1);
        let count = main_keys.take_while(|line| !line.contains("Type to search")).count();
        assert!((10..=20).contains(&count), "{count} keys:\n{text}");
    }
    for word in ["term", "commit", "applied", "quorum", "pre-vote", "timeout", "heartbeat"] {
        let mut screen = Screen::new(120, 60, views::healthy(5));
        assert!(screen.keys(&format!("?{word}")).shows(&["Glossary"]), "{}", screen.text());
    }
}

#[test]
fn tour_opens_on_leader_of_local_cluster_and_is_refused_when_attached() {
    let mut view = views::healthy(5);
    let mut screen = Screen::new(80, 24, view.clone());
    assert!(screen.keys("gh").shows(&["Tour 1/9", "n3"]), "{}", screen.text());
    assert!(!screen.keys("<esc>").shows(&["Tour 1/9"]));
    view.session.hosting = Hosting::Attached;
    assert!(Screen::new(80, 24, view).keys("gh").shows(&["the tour needs its own cluster"]));
}
