//! One member of a cluster, in terms that fit every Raft implementation.
//!
//! Whatever an engine does not report is `None`, and must never be read as zero or as healthy.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::log_entry::{EntryContent, LogEntry};
use super::own_report::{OwnReport, RunState, Surroundings};
use crate::check::live;
use crate::node::meters::Latency;
use crate::raft::event::ProgressMode;
use crate::raft::status::{PeerStatus, Status};
use crate::raft::{Configuration, Epoch, Index, LogPosition, NodeId, Role, TICK_US, Term};
use crate::transport::alarm::Cause;
use crate::transport::sent::SentMessage;

/// From this age on a node's state is called stale: real time in microseconds.
pub const STALE_US: u64 = 2_000_000;

/// What a member reports about itself.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeReport {
    /// Rises whenever the process may have restarted.
    pub epoch: Epoch,
    pub role: Option<Role>,
    pub term: Option<Term>,
    pub voted_for: Option<NodeId>,
    pub leader: Option<NodeId>,
    pub first_index: Option<Index>,
    pub last: Option<LogPosition>,
    pub commit: Option<Index>,
    pub applied: Option<Index>,
    pub followers: Option<Vec<FollowerProgress>>,
    /// Voters and learners, as far as this member knows.
    pub configuration: Option<Configuration>,
    pub vitals: Vitals,
}

/// What a leader knows of one follower.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowerProgress {
    pub id: NodeId,
    /// The last index that the follower has confirmed.
    pub match_index: Option<Index>,
    pub next_index: Option<Index>,
    pub mode: Option<ProgressMode>,
    /// Unacknowledged messages, and their bytes.
    pub in_flight: Option<(usize, u64)>,
    /// Cluster time since the leader last heard from it; a lower bound for polled members.
    pub silent_us: Option<u64>,
    /// A snapshot that is being sent: acknowledged bytes, total bytes.
    pub snapshot: Option<(u64, u64)>,
    /// Whether its log counts towards a commit; false in quarantine.
    pub counted: bool,
}

/// Whether entries wait to be committed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Backlog {
    #[default]
    Unknown,
    Empty,
    /// The oldest entry has waited this long, in microseconds of cluster time.
    Waiting(u64),
}

/// Ages, rates and sizes. For polled members, ages are lower bounds: they start when the console first saw the state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Vitals {
    /// The shortest election timeout, in cluster time.
    pub election_timeout_us: Option<u64>,
    /// Cluster time since the member last knew of a working leader.
    pub since_leader_us: Option<u64>,
    /// For how long a polled member has had its present role and leader.
    pub in_role_us: Option<u64>,
    pub backlog: Backlog,
    /// Real time that the oldest write has been waiting for the disk.
    pub unsynced_us: Option<u64>,
    /// Real time that disk syncs take.
    pub sync: Latency,
    /// The median of the syncs of the last few seconds.
    pub recent_sync_us: Option<u64>,
    pub applied_per_second: Option<f32>,
    /// From a proposal until it is applied.
    pub apply_latency: Latency,
    pub database: Option<DatabaseSize>,
    /// The result of a linearizable read through this member.
    pub read_probe: Option<ReadProbe>,
    /// Byte counters for each peer, where the engine has no probes between its members.
    pub traffic: Vec<LinkTraffic>,
    /// How many leaders the process has seen, and the microseconds since it started.
    pub leaders_seen: Option<(u64, u64)>,
    /// Whether it asks for pre-votes before it starts an election.
    pub pre_vote: Option<bool>,
    /// `None` if the member streams its state.
    pub polling: Option<Polling>,
}

/// How a member is polled.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Polling {
    /// The interval of the most frequent calls.
    pub every_us: u64,
    /// Whether the samples span enough time to show a counter that stands still.
    pub is_warm: bool,
    /// How long ago the counters were read.
    pub counters_age_us: Option<u64>,
    pub sources: Vec<SourceStatus>,
    /// The age of the process when its counters were read.
    pub uptime_us: Option<u64>,
    /// A risk in its settings, or a limit on what can be seen.
    pub warning: Option<String>,
}

/// One of the calls by which a member is polled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceStatus {
    /// Such as `/metrics`.
    pub name: String,
    /// What cannot be seen without it.
    pub provides: String,
    /// Why it gives no data; `None` while it answers.
    pub missing: Option<String>,
}

/// The size of a member's database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseSize {
    pub bytes: u64,
    /// What would be left after defragmenting.
    pub in_use_bytes: Option<u64>,
    pub quota_bytes: Option<u64>,
    /// By how many bytes it has grown, and within how many microseconds.
    pub growth: Option<(u64, u64)>,
}

impl DatabaseSize {
    /// Microseconds until the quota is reached at the present growth; `None` if the database is not growing.
    #[must_use]
    pub fn left_us(&self) -> Option<u64> {
        let (grown, within_us) = self.growth.filter(|(grown, _)| *grown > 0)?;
        let free = self.quota_bytes?.saturating_sub(self.bytes);
        u64::try_from(u128::from(free) * u128::from(within_us) / u128::from(grown)).ok()
    }
}

/// The result of a linearizable read through one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadProbe {
    Ok,
    /// The read has had no answer for two election timeouts or more.
    Waiting {
        for_us: u64,
    },
    Failed {
        why: String,
    },
}

/// What a member's byte counters show about one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkTraffic {
    pub peer: NodeId,
    pub received_bytes: u64,
    pub sent_bytes: u64,
    /// Nothing has arrived from the peer for at least this long.
    pub silent_us: u64,
    /// Something has arrived from the peer within this time; `None` if the console never saw the counter rise.
    pub heard_within_us: Option<u64>,
    /// The member has been sending the peer more than keepalives for at least this long.
    pub sending_us: u64,
}

/// How another engine names a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberLabel {
    /// What the member's `NodeId` prints as.
    pub name: String,
    /// The id that the engine's own tools take.
    pub native_id: String,
    /// Where its peers wait for it, if it was added and has never joined.
    pub awaited_at: Option<String>,
    /// Its id and name exactly as the server sent them, which may be unsafe to show. Recordings omit them.
    #[serde(skip)]
    pub verbatim: Option<(String, String)>,
}

/// Why the console cannot reach a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConnectFailure {
    /// Nothing listens at its address, or a firewall rejects the connection.
    Refused,
    /// The connection attempt timed out.
    Timeout,
    /// It accepts connections, but does not answer.
    NoAnswer,
    Tls,
    /// It rejects the console's credentials.
    Denied,
    Other,
    /// It responds, and its reply shows why it reports no Raft state.
    Reported(Cause),
}

impl ConnectFailure {
    /// Its name in JSON output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Refused => "refused",
            Self::Timeout => "timeout",
            Self::NoAnswer => "no-answer",
            Self::Tls => "tls",
            Self::Denied => "denied",
            Self::Other | Self::Reported(_) => "other",
        }
    }
}

/// How the console reaches a node that is not in this process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reach {
    /// Where its peers reach it; empty if that is unknown. It is not recorded.
    #[serde(skip)]
    pub peer_address: String,
    /// Where it listens to consoles; empty when that is not known.
    pub address: String,
    /// Real time since it last reported itself, in microseconds; `None` before it did.
    pub age_us: Option<u64>,
    /// Real time of the last question and answer, in microseconds.
    pub round_trip_us: Option<u64>,
    /// The version that it runs; empty when that is not known.
    pub version: String,
    /// Faults can be injected into it; `None` when that is not known.
    pub chaos: Option<bool>,
    /// Why the last attempt to reach it failed, while it is unreachable.
    pub failure: Option<ConnectFailure>,
    /// Recordings keep this in a record of its own.
    #[serde(skip)]
    pub indirect: IndirectEvidence,
}

/// What is known about a polled member that does not respond to this console.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndirectEvidence {
    /// The user did not list its address, and no discovered address has worked. Failing to reach it is therefore no finding.
    pub is_out_of_reach: bool,
    /// The most favorable report of any other member.
    pub peers: Option<PeerContact>,
}

/// What one member reports about its contact with another. The most favorable value sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PeerContact {
    /// The last contact was at most this many microseconds ago.
    Within(u64),
    /// A connection is open, which it would also be to a frozen process.
    Connected,
    /// A few more readings will decide.
    Pending,
    Lost,
}

impl PeerContact {
    /// The same report after some time has passed.
    #[must_use]
    pub const fn aged(self, by_us: u64) -> Self {
        if let Self::Within(us) = self { Self::Within(us.saturating_add(by_us)) } else { self }
    }
}

/// A node as far as it is known. One that does not run keeps the values of its last report.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeView {
    /// Its id, unique in the cluster.
    pub id: NodeId,
    /// `None` for nodes that are known by their number.
    pub label: Option<MemberLabel>,
    pub run_state: RunState,
    /// Follower, pre-candidate, candidate or leader.
    pub role: Option<Role>,
    /// It gets the log and does not vote.
    pub is_learner: bool,
    pub term: Option<Term>,
    /// The candidate that it voted for in this term.
    pub voted_for: Option<NodeId>,
    /// The leader that it follows; itself when it leads.
    pub leader: Option<NodeId>,
    /// First index in its log.
    pub first_index: Option<Index>,
    /// Last entry of its log.
    pub last: Option<LogPosition>,
    pub commit: Option<Index>,
    pub applied: Option<Index>,
    /// The progress of its followers; `None` for a node that does not lead.
    pub followers: Option<Vec<FollowerProgress>>,
    pub vitals: Vitals,
    /// How it is reached; `None` for a node in this process.
    pub reach: Option<Reach>,
    /// What it has measured around it.
    pub surroundings: Surroundings,
    /// What it has sent just now, where that can be seen.
    pub sent: Vec<SentMessage>,
    /// The newest entries of its log; empty if it does not report them.
    pub tail: Arc<[LogEntry]>,
    /// Its cluster time when it reported last, in microseconds. Each node counts from its own start.
    pub reported_us: u64,
    /// Details that only raft-tui's own nodes report. No verdict may depend on them.
    pub own: Option<Box<OwnReport>>,
}

impl From<&PeerStatus> for FollowerProgress {
    fn from(peer: &PeerStatus) -> Self {
        Self {
            id: peer.id,
            match_index: Some(peer.match_index),
            next_index: Some(peer.next_index),
            mode: Some(peer.mode),
            in_flight: Some((peer.in_flight_messages, peer.in_flight_bytes)),
            silent_us: Some(peer.silent_ticks.saturating_mul(TICK_US)),
            snapshot: peer.snapshot,
            counted: peer.counted,
        }
    }
}

impl From<&OwnReport> for NodeReport {
    fn from(own: &OwnReport) -> Self {
        let OwnReport { status, metrics, .. } = own;
        Self {
            epoch: status.epoch,
            role: Some(status.role),
            term: Some(status.hard_state.current_term),
            voted_for: status.hard_state.voted_for,
            leader: status.leader,
            first_index: Some(status.first_index),
            last: Some(status.last),
            commit: Some(status.commit),
            applied: Some(status.applied),
            followers: (status.role == Role::Leader).then(|| status.peers.iter().map(Into::into).collect()),
            configuration: Some(status.configuration.clone()),
            vitals: Vitals {
                election_timeout_us: Some(own.election_timeout_ticks.saturating_mul(TICK_US)),
                since_leader_us: Some(metrics.since_leader_us),
                backlog: metrics.uncommitted_us.map_or(Backlog::Empty, Backlog::Waiting),
                unsynced_us: metrics.unsynced_us,
                sync: metrics.sync,
                applied_per_second: Some(metrics.applied_per_second),
                apply_latency: metrics.apply_latency,
                ..Vitals::default()
            },
        }
    }
}

impl NodeView {
    /// A member with what it reported last.
    #[must_use]
    pub fn reported(id: NodeId, run_state: RunState, report: NodeReport) -> Self {
        Self {
            id,
            label: None,
            run_state,
            role: report.role,
            is_learner: false,
            term: report.term,
            voted_for: report.voted_for,
            leader: report.leader,
            first_index: report.first_index,
            last: report.last,
            commit: report.commit,
            applied: report.applied,
            followers: report.followers,
            vitals: report.vitals,
            reach: None,
            surroundings: Surroundings::default(),
            sent: Vec::new(),
            tail: Arc::default(),
            reported_us: 0,
            own: None,
        }
    }

    /// One of raft-tui's own nodes with what it reported last; `None` if it never has.
    #[must_use]
    pub fn new(id: NodeId, run_state: RunState, own: Option<OwnReport>) -> Self {
        let report = own.as_ref().map(NodeReport::from).unwrap_or_default();
        Self { own: own.map(Box::new), ..Self::reported(id, run_state, report) }
    }

    /// What it is, in one word: a follower that does not vote is a learner.
    #[must_use]
    pub fn role_name(&self) -> Option<&'static str> {
        let role = self.role?;
        Some(if self.is_learner && role == Role::Follower { "learner" } else { role.name() })
    }

    /// Whether it runs, as far as is known, but reported itself too long ago to be relied on.
    #[must_use]
    pub fn is_stale(&self) -> bool {
        self.is_running() && self.reach.as_ref().and_then(|reach| reach.age_us).is_some_and(|age| age >= STALE_US)
    }

    /// Why this console cannot reach it.
    #[must_use]
    pub fn failure(&self) -> Option<ConnectFailure> {
        self.reach.as_ref()?.failure
    }

    #[must_use]
    pub fn indirect(&self) -> IndirectEvidence {
        self.reach.as_ref().map(|reach| reach.indirect).unwrap_or_default()
    }

    /// Whether it runs and takes part.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.run_state == RunState::Running
    }

    /// Whether it runs and calls itself leader.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.is_running() && self.role == Some(Role::Leader)
    }

    /// Whether it may have lost part of its log: its copies do not count.
    #[must_use]
    pub fn is_quarantined(&self) -> bool {
        self.status().is_some_and(|status| status.quarantined)
    }

    /// The state of its Raft core, where it tells that.
    #[must_use]
    pub fn status(&self) -> Option<&Status> {
        self.own.as_ref().map(|own| &own.status)
    }

    /// What this leader knows of a follower.
    #[must_use]
    pub fn follower(&self, id: NodeId) -> Option<&FollowerProgress> {
        self.followers.iter().flatten().find(|follower| follower.id == id)
    }

    /// What its byte counters show about a peer.
    #[must_use]
    pub fn traffic_with(&self, peer: NodeId) -> Option<&LinkTraffic> {
        self.vitals.traffic.iter().find(|traffic| traffic.peer == peer)
    }

    /// The calls that give no data for this member.
    pub fn missing_sources(&self) -> impl Iterator<Item = &SourceStatus> {
        self.vitals.polling.iter().flat_map(|polling| &polling.sources).filter(|source| source.missing.is_some())
    }

    /// The content of its entry at `index`, if it has reported that.
    #[must_use]
    pub fn content_at(&self, index: Index) -> Option<&EntryContent> {
        self.tail.iter().find(|entry| entry.position.index == index).map(|entry| &entry.content)
    }

    /// Term of its entry at `index`, if it has one in memory.
    #[must_use]
    pub fn term_at(&self, index: Index) -> Option<Term> {
        live::term_at(self.status()?, index)
    }
}
