//! A node's recent history, for diagnosis: votes that it refused, terms that it led, and entries
//! that another leader replaced. All lists are bounded, and none changes while the cluster is
//! stable.

use serde::{Deserialize, Serialize};

use crate::raft::event::{StepDownReason, VoteRefusal};
use crate::raft::{Cause, Event, EventKind, Index, NodeId, Term};

/// The maximum number of vote refusals to remember. At most one is kept per candidate.
const REFUSED_MAX: usize = 8;
/// The maximum number of this node's leadership terms to remember.
const LED_MAX: usize = 4;
/// The maximum number of truncated entry ranges to remember.
const REPLACED_MAX: usize = 4;

/// A vote or pre-vote that a node refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedVote {
    pub candidate: NodeId,
    /// Whether the request was a pre-vote rather than a real vote.
    pub pre_vote: bool,
    #[serde(rename = "why")]
    pub reason: VoteRefusal,
}

/// A term in which this node was the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LedTerm {
    pub term: Term,
    /// The reason that the node stepped down, or `None` while it still leads.
    pub ended: Option<StepDownReason>,
}

/// A range of entries that a node truncated because they conflicted with a leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplacedRun {
    /// The first truncated index.
    pub from: Index,
    /// The last truncated index.
    pub to: Index,
    /// The leader whose entries replaced the truncated ones, if known.
    pub by: Option<NodeId>,
    /// The term in which the entries were truncated.
    pub term: Term,
}

/// A node's recent elections, leadership terms and log truncations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecentActivity {
    /// For each candidate, the last vote request that this node refused. The list is cleared when
    /// the node learns of a leader.
    pub refused: Vec<RefusedVote>,
    /// The number of elections that the node has started since it last knew a leader.
    pub campaigns: u32,
    /// The terms in which the node was the leader, oldest first.
    pub led: Vec<LedTerm>,
    /// The entry ranges that the node truncated, oldest first.
    pub replaced: Vec<ReplacedRun>,
    /// The target of the leadership transfer in progress, if any.
    pub transfer: Option<NodeId>,
    /// Whether the node is rejecting commands because too many are pending.
    pub is_busy: bool,
}

fn push_bounded<T>(list: &mut Vec<T>, item: T, max: usize) {
    if list.len() == max {
        list.remove(0);
    }
    list.push(item);
}

impl RecentActivity {
    /// Updates the history from a protocol event.
    pub(crate) fn record_event(&mut self, event: &Event) {
        match event.kind {
            EventKind::VoteRefused { candidate, pre, why } => {
                let refused = RefusedVote { candidate, pre_vote: pre, reason: why };
                match self.refused.iter_mut().find(|vote| vote.candidate == candidate) {
                    Some(previous) => *previous = refused,
                    None => push_bounded(&mut self.refused, refused, REFUSED_MAX),
                }
            }
            EventKind::Voted { candidate } | EventKind::PreVoteGranted { candidate } => {
                self.refused.retain(|vote| vote.candidate != candidate);
            }
            EventKind::BecameCandidate => self.campaigns = self.campaigns.saturating_add(1),
            EventKind::BecameFollower { leader: Some(_) } => self.on_leader_known(),
            EventKind::BecameLeader => {
                self.on_leader_known();
                push_bounded(&mut self.led, LedTerm { term: event.term, ended: None }, LED_MAX);
            }
            EventKind::SteppedDown { why } => {
                self.transfer = None;
                if let Some(led) = self.led.last_mut() {
                    led.ended.get_or_insert(why);
                }
            }
            EventKind::Truncated { from, to } => {
                let by = if let Cause::Message { from, .. } = event.cause { Some(from) } else { None };
                push_bounded(&mut self.replaced, ReplacedRun { from, to, by, term: event.term }, REPLACED_MAX);
            }
            EventKind::TransferStarted { to } => self.transfer = Some(to),
            EventKind::TransferFailed { .. } => self.transfer = None,
            _ => {}
        }
    }

    fn on_leader_known(&mut self) {
        self.refused.clear();
        self.campaigns = 0;
    }
}
