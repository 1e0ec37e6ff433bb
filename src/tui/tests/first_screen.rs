//! The first screen shows role, term, log length, commit index, apply index and message counts of
//! every node, with labels.

use crate::model::{ClusterView, Pace};
use crate::raft::{Index, LogPosition};
use crate::support::screen::Screen;
use crate::support::views;
use crate::tui::event::UiEvent;

/// Returns a cluster whose nodes have different numbers in every column. Also returns the table
/// rows expected for it.
fn cluster(count: u64, pace: Pace, scale: u64) -> (ClusterView, Vec<[String; 7]>) {
    let mut view = ClusterView { pace, ..views::healthy(count) };
    let mut rows = Vec::new();
    for node in &mut view.nodes {
        let behind = if node.is_leader() { 0 } else { node.id.0 };
        let [log, commit, applied] = [60, 40, 20].map(|base| base * scale - behind);
        let sent = 200 + node.id.0;
        let received = 300 + node.id.0;
        views::change(node, |own| {
            own.status.last = LogPosition::new(log + 9, own.status.last.term.0);
            own.status.first_index = Index(10);
            own.status.commit = Index(commit);
            own.status.applied = Index(applied);
            own.metrics.messages_out = sent * scale;
            own.metrics.messages_in = received * scale;
        });
        let role = if node.is_leader() { "LEADER" } else { "follower" };
        let term = node.term.expect("the node should have a term").0;
        let unit = if scale == 1 { "" } else { "k" };
        let [term, log, commit, applied] = [term, log, commit, applied].map(|number| number.to_string());
        rows.push([role.to_owned(), term, log, commit, applied, format!("{sent}{unit}"), format!("{received}{unit}")]);
    }
    (view, rows)
}

/// Returns the dashboard's initial screen on a terminal of this size.
fn first_screen(width: u16, height: u16, view: &ClusterView) -> Screen {
    let mut screen = Screen::new(width, height, view.clone());
    screen.state.layout.set_automatic(true);
    screen.event(UiEvent::Resize { width, height });
    screen
}

/// Asserts that the table has each value of `rows` below its label.
fn assert_table(screen: &Screen, rows: &[[String; 7]]) {
    const LABELS: [&str; 7] = ["role", "term", "length", "commit", "applied", "sent", "received"];
    let text = screen.text();
    let mut lines = text.lines().skip_while(|line| !line.contains("#  role"));
    let heading: Vec<char> = lines.next().unwrap_or_else(|| panic!("there is no table:\n{text}")).chars().collect();
    let end_of = |label: &str| {
        let label = if label == "received" && text.contains(" recv") { "recv" } else { label };
        let word: Vec<char> = format!(" {label}").chars().collect();
        let start = heading.windows(word.len()).position(|window| window == word);
        start.unwrap_or_else(|| panic!("there is no column `{label}`:\n{text}")) + word.len()
    };
    for (id, (row, line)) in (1..).zip(rows.iter().zip(lines.chain(std::iter::repeat("")))) {
        assert!(line.contains(&format!("n{id} ")) && line.contains(&row[0]), "n{id} has no row:\n{text}");
        for (label, value) in LABELS.iter().zip(row).skip(1) {
            let up_to_label: String = line.chars().take(end_of(label)).collect();
            assert!(up_to_label.ends_with(&format!(" {value}")), "{label} of n{id} is not {value}:\n{text}");
        }
    }
}

#[test]
fn large_numbers_fit_beside_the_log() {
    let (view, rows) = cluster(5, Pace::INTERACTIVE, 1_000);
    let screen = first_screen(100, 32, &view);
    assert!(screen.shows(&["Cluster"]) && screen.shows(&["Nodes and their logs"]), "{}", screen.text());
    assert_table(&screen, &rows);
}

#[test]
fn small_terminal_hides_diagram_unless_user_chose_it() {
    let (view, rows) = cluster(9, Pace::INTERACTIVE, 1);
    let mut screen = first_screen(120, 40, &view);
    assert!(screen.shows(&["Cluster"]));
    screen.event(UiEvent::Resize { width: 80, height: 24 });
    assert_table(&screen, &rows);
    screen.keys("gc").event(UiEvent::Resize { width: 80, height: 25 });
    assert!(screen.shows(&["Cluster"]));
}

#[test]
fn diagram_and_figures_of_up_to_five_nodes_fit_80x24() {
    for count in 1..=5 {
        let (view, rows) = cluster(count, Pace::DEMO, 1);
        let screen = first_screen(80, 24, &view);
        assert_table(&screen, &rows);
        assert_eq!(screen.state.areas().inner(screen.state.areas().diagram).height.min(12), 12);
        assert!(screen.shows(&["c crash", "r restart", "p partition", "s submit"]), "{}", screen.text());
        assert!(screen.shows(&["< 1/25 speed >"]), "{}", screen.text());
    }
}

#[test]
fn larger_window_never_shows_fewer_nodes() {
    for view in [5, 9, 25].map(views::healthy).into_iter().chain([views::attached()]) {
        let mut screen = first_screen(80, 24, &view);
        let mut narrower = [0; 42];
        for width in [40, 59, 60, 79, 80, 99, 100, 160] {
            for height in 10..42_u16 {
                screen.event(UiEvent::Resize { width, height });
                let shown = usize::from(screen.state.areas().node_rows()).min(view.nodes.len());
                let at = usize::from(height);
                assert!(shown >= narrower[at].max(narrower[at - 1]), "{width}x{height}:\n{}", screen.text());
                narrower[at] = shown;
            }
        }
    }
}

#[test]
fn table_keeps_its_distance_from_the_log() {
    for (width, height) in [(80, 24), (85, 24), (99, 28), (100, 24), (120, 24), (120, 40)] {
        for scale in [1, 10, 1_000] {
            let screen = first_screen(width, height, &cluster(5, Pace::INTERACTIVE, scale).0);
            let areas = screen.state.areas();
            assert!(areas.is_joined);
            let log = areas.inner(areas.log);
            let buffer = screen.buffer();
            let is_blank = |x: u16, y: u16| buffer[(x, y)].symbol() == " ";
            assert!(log.rows().all(|row| is_blank(log.x - 1, row.y)), "{}", screen.text());
            assert!(is_blank(log.x, log.y), "{}", screen.text());
        }
    }
}

mod sweeps {
    use super::*;

    #[test]
    #[ignore = "slow"]
    fn main_columns_are_visible_from_80x24_with_3_to_9_nodes() {
        // Test both sides of each width at which the layout changes. Test every height up to the last
        // one at which it changes.
        let widths = [80, 99, 100, 120, 132, 149, 150, 200];
        let heights = (24..=38).chain([40, 43, 48, 60]);
        let sizes = heights.flat_map(|height| widths.map(|width| (width, height)));
        for count in 3..=9 {
            let clusters = [cluster(count, Pace::INTERACTIVE, 1), cluster(count, Pace::REAL, 1_000)];
            for (width, height) in sizes.clone() {
                for (view, rows) in &clusters {
                    assert_table(&first_screen(width, height, view), rows);
                }
            }
        }
    }
}
