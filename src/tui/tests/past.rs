//! A sample cluster history, built from session observations and a node's journal.

use crate::diagnosis::HistoryTracker;
use crate::model::journal::{JournalEntry, JournalPart};
use crate::model::{ActiveFault, ClusterEventKind, ClusterView, RunState};
use crate::raft::{Cause, Event, EventKind, NodeId, Term};
use crate::support::views::{change, election, healthy};
use crate::util::time::{ClusterTime, RealTime, UnixTime};

/// The time of day when the session began.
pub(super) const START_UNIX: UnixTime = UnixTime::from_secs(1_797_951_600);

const SECOND: u64 = 1_000_000;

/// Returns the journal of n1, which led for a minute and shut down before the session began.
pub(super) fn journal() -> JournalPart {
    let entry = |before_s: u64, last: bool, event: ClusterEventKind| JournalEntry {
        unix_us: START_UNIX.as_micros() - before_s * SECOND,
        at_us: 0,
        is_last: last,
        kind: event,
    };
    let node =
        |kind| ClusterEventKind::Node { node: NodeId(1), event: Event { term: Term(6), cause: Cause::Tick, kind } };
    let ends = ClusterEventKind::ShuttingDown { node: NodeId(1) };
    JournalPart {
        now_unix_us: START_UNIX.as_micros(),
        entries: vec![
            entry(90, false, node(EventKind::BecameCandidate)),
            entry(89, false, node(EventKind::BecameLeader)),
            entry(60, false, ClusterEventKind::Faults { message: "isolate n2 (by cora)".into() }),
            entry(20, true, ends),
        ],
        missing: 0,
    }
}

/// Returns a view with five minutes of history. n1 crashed at 100 s, the link n3>n5 was slow from
/// 180 s to 220 s, and n2's disk has been slow since 280 s.
pub(super) fn view_with_history() -> ClusterView {
    let mut history = HistoryTracker::default();
    history.add_journal(NodeId(1), journal(), START_UNIX, START_UNIX);
    let fault = |text: &str| ActiveFault { text: text.into(), ..ActiveFault::default() };
    let mut last = healthy(5);
    for half in 0..=600_u64 {
        let at_s = half / 2;
        let mut view = if (100..103).contains(&at_s) { election() } else { healthy(5) };
        let term = if at_s < 100 { 7 } else { 8 };
        for node in &mut view.nodes {
            change(node, |report| {
                report.status.hard_state.current_term = Term(term);
                report.metrics.since_leader_us =
                    report.metrics.since_leader_us.max((at_s.clamp(100, 103) - 100) % 3 * SECOND);
                report.metrics.applied_per_second = 10.0 + (at_s % 60) as f32;
            });
        }
        if (100..140).contains(&at_s) {
            view.nodes[0].run_state = RunState::Crashed { at: RealTime::ZERO };
        }
        if (180..220).contains(&at_s) {
            view.faults.push(fault("delay n3>n5 80ms"));
        }
        if at_s >= 280 {
            view.faults.push(fault("slow-disk n2 200ms"));
        }
        view.now = ClusterTime::from_micros(half * SECOND / 2);
        view.real_now = RealTime::from_micros(view.now.as_micros());
        view.unix_time = START_UNIX + view.real_now.since_start();
        view.pace = crate::model::Pace::REAL;
        history.record_view(&mut view);
        last = view;
    }
    last
}
