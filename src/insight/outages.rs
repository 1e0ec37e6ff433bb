//! Finds the most recent outage, in what the session saw or else in the nodes' journals.

use std::collections::BTreeMap;

use super::evidence::Evidence;
use super::explain::explain;
use super::reason::Reason;
use super::verdict::{Verdict, verdict};
use crate::model::{ClusterView, OutageParts};
use crate::raft::event::StepDownReason;
use crate::raft::{Cause, Event, EventKind, MessageKind, NodeId, Term};

/// The start of one leader's term.
#[derive(Clone, Copy)]
struct Leadership {
    leader: NodeId,
    term: Term,
    ago_us: u64,
}

fn interrupted(outage: OutageParts, view: &ClusterView) -> Reason {
    let explanation = explain(view).map_or(Reason::NoLeader { unheard: Vec::new() }, |explanation| explanation.reason);
    Reason::Interrupted { outage, why: Box::new(explanation) }
}

impl Evidence<'_> {
    pub(super) fn explain_interrupted(&self) -> Reason {
        let view = self.view;
        if let Some(last) = view.past.interruptions.last() {
            return interrupted(last.outage(view.now_us), &last.seen);
        }
        // The session records no outage until it has seen a leader.
        if let (Verdict::Stalled { for_us }, false) = (verdict(view), view.stopped) {
            let for_us = for_us.unwrap_or(view.now_us);
            return interrupted(OutageParts { for_us, detect_us: None, elect_us: None, commit_us: None }, view);
        }
        let earlier = self.leaderships().windows(2).rev().find_map(|pair| self.outage_between(pair[0], pair[1]));
        earlier.unwrap_or(Reason::NeverInterrupted {
            for_us: view.now_us,
            has_journals: !view.past.before.known.is_empty(),
        })
    }

    /// Returns all known leaders, oldest first. Followers' journals are also used, because a
    /// leader's own journal may be unavailable.
    fn leaderships(&self) -> Vec<Leadership> {
        let mut by_term = BTreeMap::new();
        for (node, event, ago_us) in self.journal() {
            let leader = match event.kind {
                EventKind::BecameLeader
                | EventKind::SteppedDown { why: StepDownReason::LostQuorum | StepDownReason::DiskStalled } => node,
                EventKind::BecameFollower { leader: Some(leader) } => leader,
                _ => continue,
            };
            by_term.entry(event.term).or_insert(Leadership { leader, term: event.term, ago_us });
        }
        if let Some(observed) = self.view.past.leaders.first() {
            let ago_us = self.view.now_us.saturating_sub(observed.since_us);
            by_term.entry(observed.term).or_insert(Leadership { leader: observed.leader, term: observed.term, ago_us });
        }
        by_term.into_values().collect()
    }

    /// Returns the outage between two consecutive leaders, or `None` for a leadership transfer.
    fn outage_between(&self, old: Leadership, new: Leadership) -> Option<Reason> {
        let mut began_ago_us = new.ago_us;
        let mut cause = None;
        for (node, event, ago_us) in self.journal().filter(|(_, event, _)| (old.term..=new.term).contains(&event.term))
        {
            let is_old_leader = node == old.leader && ago_us <= old.ago_us;
            // Estimate how long before the event the writes must have stopped.
            let earlier_us = match event.kind {
                EventKind::SteppedDown { why: StepDownReason::HandedOver }
                    if is_old_leader && (event.term, new.term) == (old.term.next(), old.term.next()) =>
                {
                    return None;
                }
                EventKind::BecameCandidate if is_transfer(event) && event.term == new.term => return None,
                EventKind::SteppedDown { why: reason @ (StepDownReason::LostQuorum | StepDownReason::DiskStalled) }
                    if is_old_leader && event.term == old.term =>
                {
                    cause = Some(reason);
                    if reason == StepDownReason::LostQuorum { self.max_election_timeout_us } else { 0 }
                }
                EventKind::Started { .. } if is_old_leader => 0,
                EventKind::BecameCandidate if event.term > old.term && !is_transfer(event) => {
                    self.max_election_timeout_us / 2
                }
                _ => continue,
            };
            began_ago_us = began_ago_us.max(ago_us.saturating_add(earlier_us));
        }
        Some(Reason::InterruptedEarlier {
            at_least_us: began_ago_us - new.ago_us,
            ended_ago_us: new.ago_us,
            old_leader: old.leader,
            cause,
            new_leader: new.leader,
            term: new.term,
        })
    }
}

const fn is_transfer(event: &Event) -> bool {
    matches!(event.cause, Cause::Message { kind: MessageKind::TimeoutNow, .. })
}
