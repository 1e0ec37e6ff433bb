//! Tests for collapsing repeated events.

use crate::cli::lines::LineFormat;
use crate::cli::repeats::EventCollapser;
use crate::model::{ClusterEvent, ClusterEventKind};
use crate::raft::{Cause, Event, EventKind, NodeId, Term};
use crate::util::time::ClusterTime;

fn node_event(node: u64, at_ms: u64, kind: EventKind) -> ClusterEvent {
    let event = Event { term: Term(7), cause: Cause::Tick, kind };
    ClusterEvent {
        number: at_ms,
        at: ClusterTime::from_micros(at_ms * 1_000),
        kind: ClusterEventKind::Node { node: NodeId(node), event },
    }
}

/// Generates failed election attempts, 200 ms apart, with two events each.
fn attempts(node: u64, from_ms: u64, count: u64) -> impl Iterator<Item = ClusterEvent> {
    (0..count).flat_map(move |number| {
        let at_ms = from_ms + number * 200;
        [
            node_event(node, at_ms, EventKind::ElectionTimeout { waited_ticks: 20 + number % 3 }),
            node_event(node, at_ms, EventKind::BecamePreCandidate { campaign_term: Term(8) }),
        ]
    })
}

fn lines(repeats: &mut EventCollapser, all: impl Iterator<Item = ClusterEvent>) -> Vec<String> {
    all.flat_map(|one| repeats.lines(&one, None)).collect()
}

#[test]
fn repeated_event_prints_at_powers_of_four_and_with_final_count() {
    let mut repeats = EventCollapser::new(LineFormat::Text);
    let printed = lines(&mut repeats, attempts(3, 3_000, 25));
    let pre_votes: Vec<_> = printed.iter().filter(|line| line.contains("could win term 8")).collect();
    let ends: Vec<_> = pre_votes.iter().map(|line| line.split(" (").nth(2).unwrap_or("no count")).collect();
    assert_eq!(ends, ["no count", "no. 4 since 00:03.000)", "no. 16 since 00:03.000)"], "{printed:#?}");
    assert!(printed[0].starts_with("00:03.000 n3 received no heartbeat for 200ms"), "{printed:#?}");
    assert_eq!(printed.len(), 6);

    let then = lines(&mut repeats, [node_event(3, 8_000, EventKind::BecameCandidate)].into_iter());
    assert_eq!(then.len(), 3, "both counts, then the news: {then:#?}");
    assert!(
        then[..2].iter().all(|line| line.starts_with("00:07.800 n3") && line.ends_with("(no. 25 since 00:03.000)"))
    );
    assert!(then[2].contains("starts an election"), "{then:#?}");
    assert!(repeats.finish().is_empty());
}

#[test]
fn events_are_not_collapsed_across_nodes_kinds_or_long_gaps() {
    let mut repeats = EventCollapser::new(LineFormat::Text);
    // A new series of repeats starts for a different node, after a long gap, or after an unrelated
    // event.
    assert_eq!(lines(&mut repeats, attempts(3, 3_000, 3)).len(), 2);
    assert_eq!(lines(&mut repeats, attempts(2, 3_000, 1)).len(), 2);
    let later = lines(&mut repeats, attempts(3, 9_000, 1));
    assert_eq!(later.len(), 4, "how many there were, then the new: {later:#?}");
    let led = node_event(1, 9_100, EventKind::BecameLeader);
    assert_eq!(lines(&mut repeats, [led.clone(), led].into_iter()).len(), 2);
    lines(&mut repeats, attempts(3, 9_200, 2));
    let rest = repeats.finish();
    assert!(rest.len() == 2 && rest.iter().all(|line| line.ends_with("(no. 3 since 00:09.000)")), "{rest:#?}");
}

#[test]
fn json_output_keeps_every_event() {
    let mut repeats = EventCollapser::new(LineFormat::Json);
    assert_eq!(lines(&mut repeats, attempts(3, 3_000, 50)).len(), 100);
    assert!(repeats.finish().is_empty());
}
