//! The engine-independent state of one cluster member.
//!
//! A value that an engine does not report is `None`, and must never be treated as zero or healthy.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::cause::Cause;
use super::figures::Figures;
use super::log_entry::{EntryContent, LogEntry};
use super::metrics::Latency;
use super::native_report::{NativeReport, NodeEnvironment, RunState};
use super::pace::TICK;
use super::sent::SentMessage;
use crate::raft::event::ProgressMode;
use crate::raft::status::{PeerStatus, Status};
use crate::raft::{Configuration, Epoch, Index, LogPosition, NodeId, Role, Term};
use crate::util::time::{ClusterDuration, ClusterTime, micros, optional_micros};

/// The real-time age at which a node's report is stale.
pub(crate) const STALE_AGE: Duration = Duration::from_secs(2);

/// The shortest observation from which a database's growth is extrapolated. It covers two of the
/// compactions that Kubernetes runs every five minutes.
const GROWTH_WINDOW_MIN: Duration = Duration::from_mins(10);

/// The Raft state that a member reports about itself.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeReport {
    /// A counter that increases whenever the process may have restarted.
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

/// A leader's replication progress for one follower.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowerProgress {
    pub id: NodeId,
    /// The last index that the follower has confirmed.
    pub match_index: Option<Index>,
    pub next_index: Option<Index>,
    pub mode: Option<ProgressMode>,
    /// The number and total size of unacknowledged messages.
    pub in_flight: Option<(usize, u64)>,
    /// The cluster time since the follower's last response. This is a lower bound for polled
    /// members.
    #[serde(rename = "silent_us")]
    pub silence: Option<ClusterDuration>,
    /// The acknowledged and total bytes of a snapshot in transfer.
    pub snapshot: Option<(u64, u64)>,
    /// Whether the follower counts toward a commit quorum. It does not while it is quarantined,
    /// because it may have lost part of its log.
    pub counted: bool,
}

/// Whether entries wait to be committed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Backlog {
    #[default]
    Unknown,
    Empty,
    /// The oldest entry in the backlog has waited this long.
    Waiting(ClusterDuration),
}

/// A member's health metrics. For polled members, ages are lower bounds, measured from when the
/// console first saw the state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Vitals {
    /// The shortest election timeout, in cluster time.
    #[serde(rename = "election_timeout_us")]
    pub election_timeout: Option<ClusterDuration>,
    /// Cluster time since the member last knew of a working leader.
    #[serde(rename = "since_leader_us")]
    pub since_leader: Option<ClusterDuration>,
    /// For how long a polled member has had its present role and leader.
    #[serde(rename = "in_role_us")]
    pub in_role_for: Option<ClusterDuration>,
    pub backlog: Backlog,
    /// How long the oldest unsynced write has been waiting for the disk, in real time.
    #[serde(rename = "unsynced_us", default, with = "optional_micros")]
    pub unsynced_for: Option<Duration>,
    /// The latency of disk syncs, in real time.
    pub sync: Latency<Duration>,
    /// The median sync latency over the last few seconds.
    #[serde(rename = "recent_sync_us", default, with = "optional_micros")]
    pub recent_sync: Option<Duration>,
    pub applied_per_second: Option<f32>,
    /// The latency from proposing a command to applying it.
    pub apply_latency: Latency,
    pub database: Option<DatabaseSize>,
    /// The result of a linearizable read through this member.
    pub read_probe: Option<ReadProbe>,
    /// Byte counters for each peer. They are used for engines whose members send each other no
    /// probes.
    pub traffic: Vec<LinkTraffic>,
    /// The number of leaders that the member's process has seen, and its uptime.
    pub leaders_seen: Option<(u64, ClusterDuration)>,
    /// Whether the member has pre-vote enabled.
    pub pre_vote: Option<bool>,
    /// The polling status, or `None` if the member streams its state.
    pub polling: Option<Polling>,
    /// The engine's own figures.
    #[serde(skip)]
    pub figures: Figures,
}

/// How a member is polled.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Polling {
    /// The shortest polling interval.
    #[serde(rename = "every_us", with = "micros")]
    pub interval: Duration,
    /// Whether the console has polled the member for long enough to notice a counter that has
    /// stopped increasing.
    pub is_warm: bool,
    /// How long ago the counters were read.
    #[serde(rename = "counters_age_us")]
    pub counters_age: Option<ClusterDuration>,
    pub sources: Vec<SourceStatus>,
    /// The age of the process when its counters were read.
    #[serde(rename = "uptime_us")]
    pub uptime: Option<ClusterDuration>,
    /// When the process started, by its own clock.
    #[serde(skip)]
    pub started_unix_ms: Option<u64>,
    /// A warning about a risky setting or about limited monitoring data.
    pub warning: Option<String>,
    /// Whether `warning` is only advice about a setting, which a diagnosis leaves out.
    #[serde(skip)]
    pub is_about_setting: bool,
    /// Whether its disk has been slow at some time. Only a second reading shows whether it still is.
    #[serde(skip)]
    pub has_had_slow_syncs: bool,
    /// `None` if the engine counts no keepalives.
    #[serde(skip)]
    pub peers_heard: Option<PeersHeard>,
    /// How long ago the member was last so slow to answer that it may have been frozen.
    #[serde(skip)]
    pub since_stall: Option<ClusterDuration>,
}

/// From how many peers a member has had keepalives lately. The bounds meet once it was watched for long enough.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeersHeard {
    pub at_least: usize,
    pub at_most: usize,
    /// The time in which the keepalives were counted.
    pub within: ClusterDuration,
}

/// The status of one API call that is used to poll a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceStatus {
    /// The name of the API call, such as `/metrics`.
    pub name: String,
    /// A description of the data that the call provides.
    pub provides: String,
    /// The reason why the call returns no data, or `None` if it works.
    pub missing: Option<String>,
}

/// The size of a member's database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseSize {
    pub bytes: u64,
    /// The size that the database would have after defragmentation.
    pub in_use_bytes: Option<u64>,
    pub quota_bytes: Option<u64>,
    pub growth: Option<RecentGrowth>,
}

/// By how many bytes a database has grown lately, and in what time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecentGrowth {
    pub bytes: u64,
    #[serde(with = "micros")]
    pub within: Duration,
}

impl DatabaseSize {
    /// Returns the time until the database reaches its quota at the recent growth rate.
    /// Returns `None` if it is not growing, was watched too briefly, or has no known quota.
    pub(crate) fn time_to_quota(&self) -> Option<Duration> {
        let RecentGrowth { bytes: grown, within } = self.growth?;
        if grown == 0 || within < GROWTH_WINDOW_MIN {
            return None;
        }
        let free = self.quota_bytes?.saturating_sub(self.bytes);
        let micros = u128::from(free) * within.as_micros() / u128::from(grown);
        u64::try_from(micros).ok().map(Duration::from_micros)
    }
}

/// The result of a linearizable read through one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadProbe {
    Ok,
    /// The read has had no answer for two election timeouts or more.
    Waiting {
        #[serde(rename = "for_us")]
        lasted: ClusterDuration,
    },
    Failed {
        #[serde(rename = "why")]
        message: String,
    },
}

/// A member's traffic counters for one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkTraffic {
    pub peer: NodeId,
    pub received_bytes: u64,
    pub sent_bytes: u64,
    /// Nothing has arrived from the peer for at least this long.
    #[serde(rename = "silent_us")]
    pub silence: ClusterDuration,
    /// An upper bound on the time since data last arrived, or `None` if the counter has never
    /// increased.
    #[serde(rename = "heard_within_us")]
    pub received_within: Option<ClusterDuration>,
    /// The member has been sending data other than keepalives to the peer for at least this long.
    #[serde(rename = "sending_us")]
    pub sending_for: ClusterDuration,
}

/// The name and ID of a member of an external engine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberLabel {
    /// The name displayed for the member's `NodeId`.
    pub name: String,
    /// The member ID used by the engine's own tools.
    pub native_id: String,
    /// The configured peer address of a member that was added but has never joined.
    #[serde(rename = "awaited_at")]
    pub pending_address: Option<String>,
    /// The member's ID and name as the server sent them. They are not sanitized.
    #[serde(skip)]
    pub verbatim: Option<(String, String)>,
}

/// Why the console cannot reach a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConnectFailure {
    /// Nothing listens at the member's address, or a firewall rejects the connection.
    Refused,
    /// The connection attempt timed out.
    Timeout,
    /// The member accepts connections but does not respond.
    NoAnswer,
    Tls,
    /// The member rejects the console's credentials.
    Denied,
    Other,
    /// The member responds with an error that explains why it has no Raft state.
    Reported(Cause),
    /// The proxy or port forward failed, which says nothing about the member.
    Route,
    /// TLS fails because the member's certificate has expired. `days_left` is negative.
    Expired {
        days_left: i32,
    },
}

impl ConnectFailure {
    /// A native node has no room for another client or console.
    pub(crate) const FULL: Self = Self::Reported(Cause::Throttled);

    /// Whether the member responds, but TLS or the credentials fail.
    pub(crate) const fn is_rejection(self) -> bool {
        matches!(self, Self::Tls | Self::Expired { .. } | Self::Denied)
    }

    /// Returns the name used in JSON output.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Refused => "refused",
            Self::Timeout => "timeout",
            Self::NoAnswer => "no-answer",
            Self::Tls | Self::Expired { .. } => "tls",
            Self::Denied => "denied",
            Self::Route => "route",
            Self::Other | Self::Reported(_) => "other",
        }
    }
}

/// Information about the console's connection to a node in another process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectionInfo {
    /// Whether the process waits for a restart.
    #[serde(skip)]
    pub is_waiting: bool,
    /// The ID of a process that the console has started. Recordings omit it.
    #[serde(skip)]
    pub process_id: Option<u32>,
    /// The node's Raft address, or empty if unknown. Recordings omit it.
    #[serde(skip)]
    pub peer_address: String,
    /// The node's control address, or empty if unknown.
    pub address: String,
    /// The real time since the node's last report, or `None` before the first.
    #[serde(rename = "age_us", default, with = "optional_micros")]
    pub age: Option<Duration>,
    /// The real-time latency of the last request.
    #[serde(rename = "round_trip_us", default, with = "optional_micros")]
    pub round_trip: Option<Duration>,
    /// The node's software version, or empty if unknown.
    pub version: String,
    /// Whether the node accepts injected faults, if known.
    pub chaos: Option<bool>,
    /// The last connection error, while the node is unreachable.
    pub failure: Option<ConnectFailure>,
    /// What the peers report about the node.
    #[serde(skip)]
    pub indirect: IndirectEvidence,
    /// What is wrong with the node's pod, if the console lists pods.
    #[serde(skip)]
    pub pod: Option<super::PodTrouble>,
}

/// Indirect information about a polled member that does not respond to this console.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndirectEvidence {
    /// True if the console does not expect to reach this member. That is the case if the user did
    /// not list the member's address, and none of the addresses that the console discovered by
    /// itself has worked.
    pub is_out_of_reach: bool,
    /// The strongest sign of contact with this member that any peer reports.
    pub peers: Option<PeerContact>,
}

/// What one member reports about its contact with another. The most favorable value sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PeerContact {
    /// The last contact was at most this long ago.
    Within(ClusterDuration),
    /// A connection is open, although the process behind it may be frozen.
    Connected,
    /// The console needs more samples to tell whether the two members are in contact.
    Pending,
    Lost,
}

impl PeerContact {
    /// Adds `by` to the age of the last contact.
    pub(crate) fn aged(self, by: ClusterDuration) -> Self {
        if let Self::Within(age) = self { Self::Within(age + by) } else { self }
    }
}

/// The known state of a node. A stopped node keeps the values from its last report.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeView {
    pub id: NodeId,
    /// The engine's name for the member, or `None` for a node identified by number.
    pub label: Option<MemberLabel>,
    pub run_state: RunState,
    pub role: Option<Role>,
    /// Whether the node replicates the log without voting.
    pub is_learner: bool,
    pub term: Option<Term>,
    /// The candidate that the node voted for in the current term.
    pub voted_for: Option<NodeId>,
    /// The leader known to the node, which may be the node itself.
    pub leader: Option<NodeId>,
    /// The first index in the node's log.
    pub first_index: Option<Index>,
    /// The position of the last entry in the node's log.
    pub last: Option<LogPosition>,
    pub commit: Option<Index>,
    pub applied: Option<Index>,
    /// The replication progress of each follower, or `None` unless the node is a leader.
    pub followers: Option<Vec<FollowerProgress>>,
    pub vitals: Vitals,
    /// The connection details, or `None` for a node in this process.
    #[serde(rename = "reach")]
    pub connection: Option<ConnectionInfo>,
    /// The node's measurements of its links, disk and certificates.
    #[serde(rename = "surroundings")]
    pub environment: NodeEnvironment,
    /// The messages that the node sent recently, if they are observable.
    pub sent: Vec<SentMessage>,
    /// The newest log entries, or empty if the node does not report them.
    pub tail: Arc<[LogEntry]>,
    /// A few keys of the node's data, if it reports them.
    #[serde(skip)]
    pub data: Option<super::DataSample>,
    /// Whether the node is `Unreachable` only because a trace or a log says nothing about this time.
    #[serde(skip)]
    pub is_unrecorded: bool,
    /// The cluster time of the node's last report, measured from that node's own start.
    #[serde(rename = "reported_us")]
    pub reported_at: ClusterTime,
    /// Details that only raft-tui's own nodes report. The verdict on whether writes succeed must
    /// not depend on these details.
    #[serde(rename = "own")]
    pub native: Option<Box<NativeReport>>,
}

impl From<&PeerStatus> for FollowerProgress {
    fn from(peer: &PeerStatus) -> Self {
        Self {
            id: peer.id,
            match_index: Some(peer.match_index),
            next_index: Some(peer.next_index),
            mode: Some(peer.mode),
            in_flight: Some((peer.in_flight_messages, peer.in_flight_bytes)),
            silence: Some(peer.silent_ticks * TICK),
            snapshot: peer.snapshot,
            counted: peer.counted,
        }
    }
}

impl From<&NativeReport> for NodeReport {
    fn from(report: &NativeReport) -> Self {
        let NativeReport { status, metrics, .. } = report;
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
                election_timeout: Some(report.election_timeout_ticks * TICK),
                since_leader: Some(ClusterDuration::from_micros(metrics.since_leader_us)),
                backlog: metrics
                    .uncommitted_us
                    .map(ClusterDuration::from_micros)
                    .map_or(Backlog::Empty, Backlog::Waiting),
                unsynced_for: metrics.unsynced_us.map(Duration::from_micros),
                sync: metrics.sync,
                applied_per_second: Some(metrics.applied_per_second),
                apply_latency: metrics.apply_latency,
                ..Vitals::default()
            },
        }
    }
}

impl NodeView {
    /// Returns the number of entries that the log holds. It falls at a snapshot.
    pub(crate) fn log_length(&self) -> Option<u64> {
        Some(self.last?.index.0.saturating_add(1).saturating_sub(self.first_index?.0.max(1)))
    }

    /// Creates the view of a member from its latest report.
    pub(crate) fn from_report(id: NodeId, run_state: RunState, report: NodeReport) -> Self {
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
            connection: None,
            environment: NodeEnvironment::default(),
            sent: Vec::new(),
            tail: Arc::default(),
            data: None,
            is_unrecorded: false,
            reported_at: ClusterTime::ZERO,
            native: None,
        }
    }

    /// Creates the view of a native node from its latest report, if there is one.
    #[must_use]
    pub fn new(id: NodeId, run_state: RunState, native: Option<NativeReport>) -> Self {
        let report = native.as_ref().map_or_default(NodeReport::from);
        Self { native: native.map(Box::new), ..Self::from_report(id, run_state, report) }
    }

    /// Returns the name of the node's role, which is `learner` for a non-voting follower.
    pub(crate) fn role_name(&self) -> Option<&'static str> {
        let role = self.role?;
        Some(if self.is_learner && role == Role::Follower { "learner" } else { role.name() })
    }

    /// Whether the node is believed to be running but its last report is too old to trust.
    pub(crate) fn is_stale(&self) -> bool {
        self.is_running()
            && self.connection.as_ref().and_then(|connection| connection.age).is_some_and(|age| age >= STALE_AGE)
    }

    /// Whether the console has not yet sampled a polled member for long enough to judge it.
    pub(crate) fn is_warming_up(&self) -> bool {
        self.vitals.polling.as_ref().is_some_and(|polling| !polling.is_warm)
    }

    /// Returns what is wrong with the node's pod, if the console lists pods.
    pub(crate) fn pod(&self) -> Option<&super::PodTrouble> {
        self.connection.as_ref()?.pod.as_ref()
    }

    /// Returns the connection error if this console cannot reach the node.
    pub(crate) fn failure(&self) -> Option<ConnectFailure> {
        self.connection.as_ref()?.failure
    }

    pub(crate) fn indirect(&self) -> IndirectEvidence {
        self.connection.as_ref().map_or_default(|connection| connection.indirect)
    }

    #[must_use]
    pub fn is_running(&self) -> bool {
        self.run_state == RunState::Running
    }

    /// Whether an injected fault keeps the node down, while its process waits for a restart.
    pub(crate) fn is_waiting(&self) -> bool {
        self.is_stopped_by_fault() && self.connection.as_ref().is_some_and(|connection| connection.is_waiting)
    }

    pub(crate) const fn set_waiting(&mut self, is_waiting: bool) {
        if let Some(connection) = &mut self.connection {
            connection.is_waiting = is_waiting;
        }
    }

    /// Whether the node is known to have crashed, halted or been frozen.
    pub(crate) const fn is_stopped_by_fault(&self) -> bool {
        matches!(self.run_state, RunState::Crashed { .. } | RunState::Halted { .. } | RunState::Paused)
    }

    /// Whether the node is running and claims to be the leader.
    pub(crate) fn is_leader(&self) -> bool {
        self.is_running() && self.role == Some(Role::Leader)
    }

    /// Whether the node is excluded from quorums because it may have lost part of its log.
    #[must_use]
    pub fn is_quarantined(&self) -> bool {
        self.status().is_some_and(|status| status.quarantined)
    }

    /// Returns the state of the Raft core, which only native nodes report.
    #[must_use]
    pub fn status(&self) -> Option<&Status> {
        self.native.as_ref().map(|report| &report.status)
    }

    /// Returns this leader's replication progress for a follower.
    pub(crate) fn follower(&self, id: NodeId) -> Option<&FollowerProgress> {
        self.followers.iter().flatten().find(|follower| follower.id == id)
    }

    /// Returns the node's traffic counters for a peer.
    pub(crate) fn traffic_with(&self, peer: NodeId) -> Option<&LinkTraffic> {
        self.vitals.traffic.iter().find(|traffic| traffic.peer == peer)
    }

    /// Returns the API calls that yield no data for this member.
    pub(crate) fn missing_sources(&self) -> impl Iterator<Item = &SourceStatus> {
        self.vitals.polling.iter().flat_map(|polling| &polling.sources).filter(|source| source.missing.is_some())
    }

    /// Returns the content of the entry at `index`, if the node has reported it.
    pub(crate) fn content_at(&self, index: Index) -> Option<&EntryContent> {
        self.tail.iter().find(|entry| entry.position.index == index).map(|entry| &entry.content)
    }

    /// Returns the term of the entry at `index`, if the node's log contains that entry.
    pub(crate) fn term_at(&self, index: Index) -> Option<Term> {
        term_at(self.status()?, index)
    }
}

/// Returns the term of the entry at `index`, if the node's status covers that index.
pub(crate) fn term_at(status: &Status, index: Index) -> Option<Term> {
    if index < status.first_index || index > status.last.index {
        return None;
    }
    let run = status.terms.partition_point(|run| run.first <= index);
    run.checked_sub(1).map(|run| status.terms[run].term)
}
