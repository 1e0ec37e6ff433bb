//! Tests of the detail pages, the help and the log pane.

use super::snapshot;
use crate::diagnosis::entries::{Cell, cell};
use crate::model::cluster_view::LinkState;
use crate::model::{Answer, ClusterView, LinkRule, Links, Observation, RunState};
use crate::node::ClientOutcome;
use crate::raft::{Index, LogPosition, NodeId, Term};
use crate::support::probes::{probe, silence};
use crate::support::screen::Screen;
use crate::support::views;
use crate::tui::elements::Pane;
use crate::tui::panels::log::LogScroll;
use crate::tui::theme::Depth;
use crate::util::time::{ClusterDuration, ClusterTime, RealTime};

/// Returns a cluster with a one-way cut, a delay, a lossy link, and a link that is broken without
/// an injected fault.
fn troubled_links() -> ClusterView {
    let mut view = views::healthy(5);
    probe(&mut view);
    silence(&mut view, 1, 2, 12_000_000);
    silence(&mut view, 4, 5, 8_000_000);
    silence(&mut view, 5, 4, 8_000_000);
    view.nodes[2].environment.links[0].lost_from.lost = 6;
    let one = |from, to| Links::One { from: NodeId(from), to: NodeId(to) };
    view.links = vec![
        LinkState { links: one(1, 2), rule: LinkRule::Cut { kind: None } },
        LinkState { links: one(3, 5), rule: LinkRule::Delay { delay_us: 80_000, jitter_us: 0 } },
    ];
    view
}

#[test]
fn links_page_matches_snapshots() {
    for (width, height) in [(80, 24), (120, 40)] {
        let mut screen = Screen::new(width, height, troubled_links());
        screen.keys("gk");
        snapshot(&format!("links_{width}x{height}"), &screen.text());
    }
    let mut screen = Screen::new(80, 24, views::healthy(25));
    screen.keys("gk");
    snapshot("links_of_many_80x24", &screen.text());
}

/// Returns a cluster in which a stale leader's log diverges at index 123, and the current leader's
/// log ends at `end`.
fn long_partition(end: u64) -> ClusterView {
    let mut view = views::partitioned();
    for node in &mut view.nodes[2..] {
        views::change(node, |own| {
            own.status.last = LogPosition::new(end, 7);
            own.status.commit = Index(end);
            own.status.durable = Index(end);
            own.status.applied = Index(end);
        });
    }
    view
}

#[test]
fn log_pane_shows_old_conflicting_entries_alongside_newest_entries() {
    let screen = Screen::new(120, 40, long_partition(500));
    assert!(screen.shows(&["n1", "!6!", "…"]) && screen.shows(&["123", "126", "500"]), "{}", screen.text());

    snapshot("log_conflict_120x40", &screen.text());
    snapshot("log_conflict_80x24", &Screen::new(80, 24, long_partition(500)).text());
}

#[test]
fn log_indexes_are_not_truncated() {
    let screen = Screen::new(120, 40, long_partition(23_694));
    let rendered = screen.text();
    let heads = rendered
        .lines()
        .skip_while(|line| !line.contains("─ Log "))
        .nth(1)
        .expect("the log pane should have an index row");
    let numbers: Vec<u64> = heads.split_whitespace().filter_map(|word| word.parse().ok()).collect();
    assert!(numbers.contains(&23_694) && numbers.iter().all(|index| *index <= 126 || *index > 23_600), "{heads}");
}

#[test]
fn next_entry_key_jumps_between_conflicts() {
    let mut screen = Screen::new(120, 40, long_partition(500));
    screen.keys("<tab>e");
    assert_eq!(
        (screen.state.panels.log.cursor(), screen.state.panels.nodes.selected()),
        (Some(Index(123)), NodeId(1)),
        "{}",
        screen.text()
    );
    screen.keys("e");
    assert_eq!((screen.state.panels.log.cursor(), screen.state.panels.nodes.selected()), (Some(Index(123)), NodeId(2)));
    screen.keys("<enter>");
    assert!(screen.shows(&["Entry 123"]) && screen.shows(&["n1", "in conflict"]), "{}", screen.text());
    snapshot("entry_in_conflict_120x40", &screen.text());
    // After scrolling past the conflict, an arrow at the edge points to it.
    screen.keys("<esc>F");
    screen.state.panels.log.set_scroll(LogScroll::From(Index(300)));
    assert!(screen.shows(&["n1", "‹"]), "{}", screen.text());
    let mut calm = Screen::new(120, 40, views::healthy(3));
    calm.keys("<tab>e");
    assert!(calm.shows(&["no entry is missing, uncommitted or in conflict"]), "{}", calm.text());
}

#[test]
fn log_pane_hides_same_term_follower_entries_past_leaders_last_index() {
    let mut view = views::healthy(3);
    views::change(&mut view.nodes[0], |own| {
        own.status.last = LogPosition::new(140, 7);
        own.status.commit = Index(140);
        own.status.applied = Index(140);
    });
    let leader = view.leader();
    assert_eq!(cell(&view.nodes[0], leader, Index(131)), Cell::Applied(7));
    assert_eq!(cell(&view.nodes[0], leader, Index(132)), Cell::Missing);
    // A node in a different term does not follow this leader, so its entries beyond the leader's
    // log are shown too.
    let mut view = view.clone();
    views::change(&mut view.nodes[0], |own| own.status.hard_state.current_term = Term(8));
    assert_eq!(cell(&view.nodes[0], view.leader(), Index(132)), Cell::Applied(7));
}

#[test]
fn clients_page_shows_unknown_outcome_as_open_bar() {
    let mut screen = Screen::new(120, 40, views::healthy(3));
    screen.keys("sSET a 1<enter>sSET b 2<enter>RGET a<enter>");
    let unknown = Answer::Client {
        outcome: ClientOutcome::Unknown { reason: "the leader failed".into() },
        node: None,
        elapsed: ClusterDuration::from_millis(400),
    };
    let answers = [views::applied_answer(b"OK", 31_000), unknown, views::value_answer(b"1", 900_000)];
    for (id, answer) in (1..).zip(answers) {
        screen.observe(Observation::Answered { id, answer });
    }
    screen.keys("<esc>gw");
    assert!(screen.shows(&["SET b 2", "?", "unknown"]) && screen.shows(&["SET a 1", "ok 31ms"]), "{}", screen.text());
    assert!(screen.shows(&["linearizable: so far"]), "{}", screen.text());
    snapshot("clients_120x40", &screen.text());
}

#[test]
fn node_page_scrolls_to_all_reported_values() {
    let mut view = views::healthy(3);
    probe(&mut view);
    let mut screen = Screen::new(80, 24, view);
    screen.keys("3<enter>");
    assert!(screen.shows(&["more: PgDn"]), "{}", screen.text());
    let mut seen = String::new();
    for _ in 0..6 {
        seen += &screen.text();
        screen.keys("<pgdn>");
    }
    for wanted in ["reported", "voters n1 n2 n3", "waiting", "last known", "no loss"] {
        assert!(seen.contains(wanted), "{wanted}: {seen}");
    }
}

#[test]
fn help_finds_operations_symbols_and_terms() {
    let found = |typed: &str, wanted: &[&str]| {
        let mut screen = Screen::new(120, 40, views::healthy(3));
        screen.keys(&format!("?{typed}"));
        assert!(screen.shows(wanted), "{typed}: {}", screen.text());
        screen
    };
    found("disk", &["slow-disk NODE", "delay each disk write"]);
    found("cut", &["cut LINKS"]);
    found("cut", &["Operations, typed after :"]);
    found("quarantine", &["Symbols"]);
    found("quorum", &["Glossary"]);
    let mut screen = found("loss", &["loss LINKS PERCENT"]);
    while !screen.shows(&["▶", "loss LINKS"]) {
        screen.keys("<down>");
    }
    screen.keys("<enter>n2 20%<enter>");
    assert_eq!(screen.take_requests().len(), 1);
}

#[test]
fn heal_answer_lists_nodes_that_are_still_stopped() {
    let mut view = views::healthy(5);
    view.nodes[4].run_state = RunState::Crashed { at: RealTime::from_micros(1) };
    view.nodes[3].run_state = RunState::Halted { reason: "the disk failed: replace it".into(), cause: None };
    let mut screen = Screen::new(120, 40, view);
    screen.keys("H");
    screen.observe(Observation::Answered { id: 1, answer: Answer::Done(String::from("healed")) });
    assert!(screen.shows(&["n4 is still halted: r restarts it; n5 is still down: r restarts it"]), "{}", screen.text());
    assert!(screen.shows(&["? help", "q quit"]), "{}", screen.text());
    assert!(screen.shows(&["n4", "HALTED", "the disk failed: replace it"]), "{}", screen.text());
    assert!(!screen.shows(&["no faults"]), "{}", screen.text());
    assert_eq!(screen.state.layout.focus(), Pane::Nodes);
}

type View = fn() -> ClusterView;

/// The monochrome snapshots show that no state is indicated by color alone.
#[test]
fn detail_pages_match_snapshots() {
    let pages: [(&str, &str, View); 9] = [
        ("why", "w", views::partitioned),
        ("why_a_link", "gkw", troubled_links),
        ("links", "gk", troubled_links),
        ("forecasts", "gf", views::busy),
        ("safety", "gs", views::busy),
        ("entry", "<tab>ll<enter>", views::partitioned),
        ("clients", "gw", views::busy),
        ("messages", "gm", views::election),
        ("inspector", "<enter>", views::busy),
    ];
    for (name, keys, view) in pages {
        for (width, height) in [(80, 24), (120, 40), (200, 60)] {
            let mut screen = Screen::new(width, height, view()).with_sample_events();
            screen.keys(keys);
            snapshot(&format!("page_{name}_{width}x{height}"), &screen.text());
        }
        for (theme, depth, end) in [("default", Depth::Mono, "mono"), ("light", Depth::True, "light")] {
            let mut screen = Screen::new(80, 24, view()).with_sample_events().theme(theme, depth);
            screen.keys(keys);
            snapshot(&format!("page_{name}_80x24_{end}"), &screen.text_with_styles());
        }
    }
}

/// The page shows when an entry was appended and when it was persisted. Each time is taken from the
/// first report in which the leader shows that progress.
#[test]
fn entry_page_shows_when_each_node_persisted_it() {
    let mut view = views::healthy(3);
    let leader = view.leader().expect("the cluster should have a leader").id;
    let end = view.leader().and_then(|leader| leader.last).expect("the leader should have a log").index.0;
    let mut screen = Screen::new(120, 40, view.clone());
    let mut report = |view: &mut ClusterView, at: ClusterTime, last: u64, durable: u64, matched: u64| {
        view.now = at;
        let node = view.nodes.iter_mut().find(|node| node.id == leader).expect("the leader should be a member");
        node.reported_at = at;
        views::change(node, |own| {
            own.status.last.index = Index(last);
            own.status.durable = Index(durable);
            for peer in &mut own.status.peers {
                peer.match_index = Index(matched);
            }
        });
        screen.view(view.clone());
    };
    report(&mut view, ClusterTime::from_secs(61), end + 1, end, end);
    report(&mut view, ClusterTime::from_millis(61_100), end + 1, end + 1, end);
    report(&mut view, ClusterTime::from_millis(61_200), end + 1, end + 1, end + 1);
    screen.state.panels.log.set_cursor(Some(Index(end + 1)));
    screen.keys("<tab><enter>");
    let rendered = screen.text();
    assert!(screen.shows(&["times", "proposed 01:01.000"]), "{rendered}");
    assert!(screen.shows(&["on disk", &format!("{leader} by 01:01.100"), "by 01:01.200"]), "{rendered}");
}
