//! `why elections` names the elections that a leader caused itself, and no others.

use std::sync::Arc;
use std::time::Duration;

use crate::diagnosis::reasons::elections::flapping;
use crate::diagnosis::report::why::WhyDocument;
use crate::model::history::EarlierEvent;
use crate::model::{ClusterEvent, ClusterEventKind, ClusterView, Topic};
use crate::raft::event::StepDownReason;
use crate::raft::{Cause, Event, EventKind, MessageKind, NodeId, Term};
use crate::support::views::healthy;
use crate::util::time::{ClusterTime, UnixTime};

/// A cluster that n3 leads, and the journals of its nodes. Each entry is 100 ms newer than the one before.
struct Journals {
    view: ClusterView,
    ago: Duration,
    term: u64,
}

impl Journals {
    fn led_by(node: u64) -> Self {
        let view = ClusterView { now: ClusterTime::ZERO, history: Arc::default(), ..healthy(3) };
        Self { view, ago: Duration::from_secs(19), term: 0 }.elect(node, Cause::Tick)
    }

    fn add(mut self, kind: ClusterEventKind) -> Self {
        self.ago -= Duration::from_millis(100);
        let event = ClusterEvent { number: 0, at: ClusterTime::ZERO, kind };
        let earlier = EarlierEvent { before_start: self.ago, unix_time: UnixTime::ZERO, is_last: false, event };
        Arc::make_mut(&mut Arc::make_mut(&mut self.view.history).journals).events.push(earlier);
        self
    }

    fn event(self, node: u64, cause: Cause, kind: EventKind) -> Self {
        let event = Event { term: Term(self.term), cause, kind };
        self.add(ClusterEventKind::Node { node: NodeId(node), event })
    }

    fn elect(mut self, node: u64, cause: Cause) -> Self {
        self.term += 1;
        self.ago -= Duration::from_secs(2);
        self.event(node, cause, EventKind::BecameCandidate).event(node, Cause::Tick, EventKind::BecameLeader)
    }

    fn transfer(self, from: u64, to: u64) -> Self {
        self.elect(to, Cause::Message { from: NodeId(from), number: 1, kind: MessageKind::TimeoutNow })
    }

    fn shut_down(self, node: u64) -> Self {
        self.add(ClusterEventKind::ShuttingDown { node: NodeId(node) })
    }

    fn why(&self) -> String {
        WhyDocument::of(&self.view, Topic::Elections).lines().join("\n")
    }
}

#[test]
fn rolling_restart_needs_no_step_and_no_warning() {
    let mut journals = Journals::led_by(1);
    for (from, to) in [(1, 2), (2, 3), (3, 1), (1, 2), (2, 3)] {
        journals = journals.transfer(from, to).shut_down(from);
    }
    let why = journals.why();
    assert!(why.contains("5 times") && why.contains("each time for a planned shutdown"), "{why}");
    assert!(why.contains("term 2: n1 handed over to n2 and shut down on request") && !why.contains("next:"), "{why}");
    assert_eq!(flapping(&journals.view), None);
}

#[test]
fn unplanned_election_among_handovers_keeps_its_step() {
    let why = Journals::led_by(1).transfer(1, 2).elect(3, Cause::Tick).why();
    assert!(why.contains("; 1 time it moved by a handover") && why.contains("next:"), "{why}");
}

#[test]
fn last_election_is_explained_only_if_its_leader_made_way() {
    let stepped_down = EventKind::SteppedDown { why: StepDownReason::LostQuorum };
    for (journals, cause) in [
        (Journals::led_by(1).transfer(1, 3), Some("n1 handed over to n3")),
        (Journals::led_by(1).shut_down(1).elect(3, Cause::Tick), Some("n1 shut down on request and n3 was elected")),
        (Journals::led_by(1).shut_down(2).elect(3, Cause::Tick), None),
        (Journals::led_by(1).elect(3, Cause::Tick).shut_down(1), None),
        (Journals::led_by(1).event(1, Cause::Tick, stepped_down).shut_down(1).elect(3, Cause::Tick), None),
    ] {
        let why = journals.why();
        assert!(why.starts_with("n3 has led for"), "{why}");
        assert_eq!(why.split_once(", since ").map(|(_, cause)| cause), cause, "{why}");
    }
}
