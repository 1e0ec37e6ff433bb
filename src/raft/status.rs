//! The status of a node's core, as plain data for observers.

use serde::{Deserialize, Serialize};

use super::configuration::Configuration;
use super::entry::Entry;
use super::event::ProgressMode;
use super::types::{Digest, Epoch, HardState, Index, LogPosition, NodeId, Term, Ticks};
use super::{Progress, Raft, RoleState};

/// The roles of the paper (§5.1), with the pre-candidate of thesis 9.6.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// Answers leaders and candidates, and copies the leader's log.
    Follower,
    /// Runs a pre-vote to find out whether the node could win an election.
    PreCandidate,
    /// Asks for votes in a new term.
    Candidate,
    /// Takes commands from clients and replicates them.
    Leader,
}

impl Role {
    /// Returns the role's name in lowercase.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Follower => "follower",
            Self::PreCandidate => "pre-candidate",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
        }
    }
}

/// Consecutive entries of one term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TermRun {
    /// The index of the first entry with this term. The entries continue until the next `TermRun`
    /// starts.
    pub first: Index,
    /// The term that these consecutive entries share.
    pub term: Term,
}

/// A follower's replication progress, as tracked by the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PeerStatus {
    /// The follower's ID.
    pub id: NodeId,
    /// The last index at which the follower's log is known to match and be durable.
    pub match_index: Index,
    /// Index of the next entry to send.
    pub next_index: Index,
    /// How the leader sends its log to the follower.
    pub mode: ProgressMode,
    /// Number of messages with unacknowledged entries.
    pub in_flight_messages: usize,
    /// The total size of the unacknowledged entries, in bytes.
    pub in_flight_bytes: u64,
    /// Ticks since the follower's last message.
    pub silent_ticks: Ticks,
    /// The progress of the snapshot being sent, as (acknowledged bytes, total bytes).
    pub snapshot: Option<(u64, u64)>,
    /// Whether the follower's log counts towards a commit. False while the follower may be missing
    /// entries that it once acknowledged.
    pub counted: bool,
}

/// The kinds of entries that a node uses. Only recordings of earlier releases have other values
/// than [`Self::CURRENT`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogVersion {
    /// The version of the newest kind.
    pub version: u16,
    /// The member that a leader waits for before it uses newer kinds.
    pub waits_for: Option<NodeId>,
}

impl LogVersion {
    /// Every peer that passes the handshake can read every kind.
    pub const CURRENT: Self = Self { version: 5, waits_for: None };
}

/// State of a node's core at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Status {
    /// Id of the node.
    pub id: NodeId,
    /// The number of times the node has started.
    pub epoch: Epoch,
    /// Current role.
    pub role: Role,
    /// The current term and vote, which may not be durable yet.
    pub hard_state: HardState,
    /// The latest configuration in the log.
    pub configuration: Configuration,
    /// The leader of the current term, if known. This may be the node itself.
    pub leader: Option<NodeId>,
    /// While campaigning: voters that have granted their vote or pre-vote.
    pub votes: Vec<NodeId>,
    /// While campaigning: voters that have refused.
    pub refusals: Vec<NodeId>,
    /// The first index in the log. It is at most `snapshot + 1`.
    pub first_index: Index,
    /// Last entry of the log.
    pub last: LogPosition,
    /// Last index that is durable on this node.
    pub durable: Index,
    /// Last index that the node knows to be committed.
    pub commit: Index,
    /// Last index that the state machine has applied.
    pub applied: Index,
    /// Last index that the snapshot covers; zero without one.
    pub snapshot: Index,
    /// Size of the log in memory.
    pub log_bytes: u64,
    /// On a leader: bytes of uncommitted entries.
    pub uncommitted_bytes: u64,
    /// Ticks since the election timer was reset.
    pub election_elapsed: Ticks,
    /// Ticks after which the election timer expires.
    pub election_timeout: Ticks,
    /// On a leader: ticks until the next heartbeat.
    pub heartbeat_in: Ticks,
    /// The digest of the state machine as of index `applied`.
    pub digest: Digest,
    /// Terms of all entries in the log.
    pub terms: Vec<TermRun>,
    /// Whether the node is quarantined because its log may be incomplete. Such a node does not
    /// campaign or count towards a commit.
    pub quarantined: bool,
    /// The progress of the snapshot being received, as (received bytes, total bytes).
    pub receiving: Option<(u64, u64)>,
    /// The safety violation that halted the node, if any.
    pub halted: Option<String>,
    /// On a leader: progress of its followers.
    pub peers: Vec<PeerStatus>,
    /// Number of waiting reads.
    pub pending_reads: usize,
    /// The log format version that all members support.
    #[doc(hidden)]
    pub log_version: LogVersion,
}

impl Raft {
    /// Returns this node's ID.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.options.id
    }

    /// Returns `true` if this node is the leader of its term.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        matches!(self.role, RoleState::Leader(_))
    }

    /// Returns `true` if this node is a candidate (not a pre-candidate).
    #[must_use]
    pub fn is_candidate(&self) -> bool {
        matches!(self.role, RoleState::Candidate)
    }

    /// Returns the latest term this node has seen.
    #[must_use]
    pub fn current_term(&self) -> Term {
        self.hard_state.current_term
    }

    /// Returns the last durable log index.
    #[must_use]
    pub fn durable(&self) -> Index {
        self.log.durable()
    }

    pub(crate) const fn commit(&self) -> Index {
        self.commit
    }

    /// Returns the last applied log index.
    #[must_use]
    pub const fn applied(&self) -> Index {
        self.applied
    }

    /// Returns the safety violation that halted this node, if any.
    #[must_use]
    pub fn halted(&self) -> Option<&str> {
        self.halted.as_deref()
    }

    /// Returns the configuration that was active at `index`. Log compaction discards old
    /// configurations, so an `index` below the applied index may return a later configuration
    /// instead.
    #[must_use]
    pub fn configuration_at(&self, index: Index) -> &Configuration {
        self.members.at(index)
    }

    /// Returns the entry at `index`, if it is in memory.
    #[must_use]
    pub fn entry(&self, index: Index) -> Option<&Entry> {
        self.log.get(index)
    }

    /// Returns the current status.
    #[must_use]
    pub fn status(&self) -> Status {
        let (role, votes, leader) = match &self.role {
            RoleState::Follower => (Role::Follower, None, None),
            RoleState::PreCandidate(votes) => (Role::PreCandidate, Some(votes), None),
            RoleState::Candidate => (Role::Candidate, self.votes.as_ref(), None),
            RoleState::Leader(leader) => (Role::Leader, None, Some(leader)),
        };
        let voters_who_replied = |wanted: bool| -> Vec<NodeId> {
            let votes = votes.into_iter().flatten();
            votes.filter(|(_, granted)| **granted == wanted).map(|(voter, _)| *voter).collect()
        };
        Status {
            id: self.options.id,
            epoch: self.epoch,
            role,
            hard_state: self.hard_state,
            configuration: self.members.current().clone(),
            leader: self.leader,
            votes: voters_who_replied(true),
            refusals: voters_who_replied(false),
            first_index: self.log.first_index(),
            last: self.log.last(),
            durable: self.log.durable(),
            commit: self.commit,
            applied: self.applied,
            snapshot: self.snapshot.as_ref().map_or(Index::ZERO, |meta| meta.last.index),
            log_bytes: self.log.bytes(),
            uncommitted_bytes: leader.map_or(0, |leader| leader.uncommitted_bytes),
            election_elapsed: self.election_elapsed(),
            election_timeout: self.election_timeout,
            heartbeat_in: leader.map_or(0, |leader| leader.heartbeat_at.saturating_sub(self.now)),
            digest: self.machine.latest_digest().map_or_else(Digest::default, |(_, digest)| digest),
            terms: self.log.terms().to_vec(),
            quarantined: self.quarantine.is_active(),
            receiving: self.receiving.as_ref().map(|part| (part.next_offset, part.meta.size_bytes)),
            halted: self.halted.clone(),
            peers: leader.map_or_else(Vec::new, |leader| {
                leader.progress.iter().map(|(id, progress)| self.peer_status(*id, progress)).collect()
            }),
            pending_reads: self.pending_reads(),
            log_version: LogVersion::CURRENT,
        }
    }

    fn peer_status(&self, id: NodeId, progress: &Progress) -> PeerStatus {
        let (in_flight_messages, in_flight_bytes) = progress.in_flight();
        PeerStatus {
            id,
            match_index: progress.match_index,
            next_index: progress.next_index,
            mode: progress.mode,
            in_flight_messages,
            in_flight_bytes,
            silent_ticks: progress.silent_ticks(self.now),
            snapshot: progress.sending.as_ref().map(|sending| (sending.acked, sending.meta.size_bytes)),
            counted: progress.counted,
        }
    }
}
