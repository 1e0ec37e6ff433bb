//! Finds the elections that a leader caused itself, by handing over or by shutting down on request.

use super::reason::{Handover, HandoverKind};
use crate::diagnosis::evidence::Evidence;
use crate::diagnosis::outages::is_transfer;
use crate::model::ClusterEventKind;
use crate::raft::event::StepDownReason;
use crate::raft::{EventKind, NodeId, Term};
use crate::util::time::ClusterDuration;

/// A node that is asked to stop does so within this time after it has handed over.
const SHUTDOWN_TIME_MAX: ClusterDuration = ClusterDuration::from_secs(1);

impl Evidence<'_> {
    /// Returns how the previous leader made way for that of `term`, if the events show that it did.
    pub(super) fn handover(&self, term: Term) -> Option<Handover> {
        let elections = self.elections();
        let elected = elections.get(&term)?;
        let previous = elections.range(..term).next_back();
        // Without the journal of the previous leader, the last known election may be an older one.
        let adjacent = previous.filter(|(led, _)| led.next() == term).map(|(_, election)| election.leader);
        let observed = adjacent.filter(|_| self.view.history.transfers.contains(&term));
        if let Some(from) = self.transferred_by(term, elected.leader).or(observed) {
            let has_stopped = self.shutdowns_ago(from).any(|ago| ago.abs_diff(elected.ago) < SHUTDOWN_TIME_MAX);
            let kind = if has_stopped { HandoverKind::BeforeShutdown } else { HandoverKind::Transfer };
            return Some(Handover { term, from, to: elected.leader, kind });
        }
        let (led, previous) = previous?;
        let from = previous.leader;
        let stopped_ago = self.shutdowns_ago(from).find(|ago| (elected.ago..previous.ago).contains(ago))?;
        // It was still the leader only if neither a step down nor a restart came first.
        let had_ended = self.journal().any(|(node, event, ago)| {
            let is_end = matches!(event.kind, EventKind::SteppedDown { .. } | EventKind::Started { .. });
            node == from && is_end && event.term >= *led && ago > stopped_ago
        });
        (!had_ended).then_some(Handover { term, from, to: elected.leader, kind: HandoverKind::Shutdown })
    }

    /// Returns the node that handed `term` to its `leader`, according to the journal of either.
    fn transferred_by(&self, term: Term, leader: NodeId) -> Option<NodeId> {
        for (node, event, _) in self.journal().filter(|(_, event, _)| event.term == term) {
            match (&event.kind, &event.cause) {
                (EventKind::BecameCandidate, crate::raft::Cause::Message { from, .. })
                    if node == leader && is_transfer(event) =>
                {
                    return Some(*from);
                }
                (EventKind::SteppedDown { why: StepDownReason::HandedOver }, _) => return Some(node),
                _ => {}
            }
        }
        None
    }

    /// Returns how long ago each requested shutdown of a node was, oldest first.
    fn shutdowns_ago(&self, id: NodeId) -> impl Iterator<Item = ClusterDuration> {
        let events = self.view.history.journals.events.iter();
        events
            .filter(move |earlier| earlier.event.kind == ClusterEventKind::ShuttingDown { node: id })
            .map(|earlier| earlier.ago(self.view.now))
    }
}
