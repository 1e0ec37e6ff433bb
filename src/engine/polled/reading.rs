//! The engine-neutral result of polling a member. Members are identified by the engine's IDs.

use std::collections::BTreeMap;

use crate::model::signal::Reading;
use crate::model::{AlarmKind, Cause, ConnectFailure, Figure, PeerContact};
use crate::raft::Role;
use crate::raft::event::ProgressMode;
use crate::safety::revisions::RevisionSample;

/// The contents of one reply. Values that the reply does not include are `None` or empty.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SourceReading {
    /// The id of the member that answered.
    pub member: Option<String>,
    /// The member's name, used if no member list is available.
    pub name: Option<String>,
    pub cluster: Option<u128>,
    pub cluster_name: Option<String>,
    /// The engine's id of the Raft group, if a cluster has several.
    pub group: Option<String>,
    /// Whether several members may respond at the polled address, as they do behind a load
    /// balancer.
    pub is_shared_address: bool,
    /// What the member reports about its contact with others.
    pub peers: BTreeMap<String, PeerContact>,
    /// Problems of this member, each with its evidence.
    pub problems: Vec<(Cause, String)>,
    /// Problems of other members, as member ID, cause and evidence.
    pub peer_problems: Vec<(String, Cause, String)>,
    /// If set, `problems`, `measurements` and `signals` count only if the tracked member has this ID. A load
    /// balancer may have routed this call to a different member than the other calls.
    pub only_for: Option<String>,
    /// A problem that would explain timeouts. It is reported as the cause if other calls to this
    /// member time out.
    pub timeout_cause: Option<(Cause, String)>,
    /// Whether the member is a sealed Vault server, which responds to requests but does not run
    /// Raft.
    pub is_sealed: bool,
    /// A warning about missing information.
    pub warning: Option<String>,
    /// A warning about a risky setting, which only `status` and the dashboard show.
    pub setting_advice: Option<String>,
    pub version: Option<String>,
    pub position: Option<RaftPosition>,
    pub applied: Option<u64>,
    /// How long the member had been behind the leader, if earlier readings did not show that.
    pub behind_us: Option<u64>,
    pub revision: Option<RevisionSample>,
    pub members: Option<Vec<ListedMember>>,
    pub counters: Option<CounterSample>,
    /// The raw values of the figures that the dashboard shows.
    pub measurements: Vec<(Figure, Measurement)>,
    /// The values for the engine's table of signals.
    pub signals: Vec<Reading>,
    /// The time of the fastest recent call that needed neither Raft nor the disk.
    pub route_us: Option<u64>,
    /// Whether that call hung, and a new connection beside it got no response either.
    pub is_host_silent: bool,
    /// Whether the duration of this call is a signal, like that of a successful `probe`.
    pub is_timed_read: bool,
    /// The size of the database, and how much of it is in use.
    pub database: Option<(u64, Option<u64>)>,
    pub quota_bytes: Option<u64>,
    /// The result of a linearizable read.
    pub probe: Option<Result<(), String>>,
    pub alarms: Option<Vec<ClusterAlarm>>,
    pub election_timeout_us: Option<u64>,
    pub pre_vote: Option<bool>,
    /// Days until the member's certificate expires.
    pub certificate_days: Option<i64>,
    /// A warning that the member's certificate is due for renewal.
    pub certificate_warning: Option<String>,
    /// Whether the reply came over a new connection. If so, the process may have restarted since
    /// the previous reply.
    pub is_new_connection: bool,
    /// The size of the reply.
    pub bytes: u64,
}

impl SourceReading {
    /// Identifies the cluster by its name, for engines that report no id.
    pub(crate) fn with_cluster_name(self, name: String) -> Self {
        Self { cluster: Some(xxhash_rust::xxh3::xxh3_128(name.as_bytes())), cluster_name: Some(name), ..self }
    }
}

/// A raw value from which a [`Figure`] is derived. Times are in microseconds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Measurement {
    Gauge(f64),
    /// A cumulative count, which is shown as a rate.
    Counter(f64),
    /// Cumulative totals of observations, which are shown as their recent mean.
    Mean {
        sum: f64,
        count: f64,
    },
    /// Like `Mean`, for observations that are rarer than polls. The last mean stays valid.
    SparseMean {
        sum: f64,
        count: f64,
    },
}

/// Returns a gauge for each figure whose value is known.
pub(in crate::engine) fn gauges<const N: usize>(values: [(Figure, Option<u64>); N]) -> Vec<(Figure, Measurement)> {
    values.into_iter().filter_map(|(figure, value)| Some((figure, Measurement::Gauge(value? as f64)))).collect()
}

/// A member's Raft state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftPosition {
    pub role: Role,
    pub term: Option<u64>,
    pub vote: Option<String>,
    /// The leader's ID. `None` means no leader if `reports_leader` is true, and otherwise unknown.
    pub leader: Option<String>,
    pub reports_leader: bool,
    pub commit: Option<u64>,
    /// The index and the term of the last log entry.
    pub last: Option<(u64, u64)>,
    /// The progress of the followers, if this member is the leader and reports it.
    pub followers: Option<Vec<ListedFollower>>,
    /// The time since the last message from a leader, if the engine reports it.
    pub leader_silent_us: Option<u64>,
    /// The microseconds since the last message from each peer, if the engine reports them.
    pub peer_contact_us: BTreeMap<String, u64>,
    /// Whether the member is a leader that is guaranteed to step down promptly if it loses contact
    /// with a majority.
    pub has_lease: bool,
}

impl RaftPosition {
    /// Returns a state in which only the role is known.
    #[must_use]
    pub const fn with_role(role: Role) -> Self {
        Self {
            role,
            term: None,
            vote: None,
            leader: None,
            reports_leader: false,
            commit: None,
            last: None,
            followers: None,
            leader_silent_us: None,
            peer_contact_us: BTreeMap::new(),
            has_lease: false,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedFollower {
    pub id: String,
    pub match_index: Option<u64>,
    pub next_index: Option<u64>,
    pub mode: Option<ProgressMode>,
    pub silent_us: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListedMember {
    pub id: String,
    /// The member's name, or an empty string if it is unknown.
    pub name: String,
    /// The member's API address, or `None` if it is unknown or another member advertises it too.
    pub address: Option<String>,
    /// The member's Raft address, as `HOST:PORT` or a URL.
    pub peer_address: String,
    pub is_learner: bool,
    pub has_never_started: bool,
    /// Whether the member's API is known to need TLS, which this session does not use. Its address
    /// is then not guessed.
    pub needs_tls: bool,
}

/// An alarm that the cluster itself has raised.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterAlarm {
    pub kind: AlarmKind,
    /// The affected member, or `None` for the member that responded.
    pub member: Option<String>,
    pub text: String,
}

/// Cumulative counters since the process started.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CounterSample {
    /// When the process started, in milliseconds since 1970.
    pub started_unix_ms: Option<u64>,
    pub uptime_us: Option<u64>,
    /// Bytes received from and sent to each peer.
    pub traffic: Option<BTreeMap<String, (u64, u64)>>,
    pub syncs: Option<SyncHistogram>,
    pub leaders_seen: Option<u64>,
    pub applied: Option<u64>,
    pub keepalives: Option<KeepaliveCount>,
}

/// The keepalives that a member has received from all its peers together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeepaliveCount {
    pub received: u64,
    /// How many each peer sends in a period.
    pub per_round: u64,
    pub period_us: u64,
}

/// A cumulative histogram of disk syncs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SyncHistogram {
    /// The upper bounds in seconds, ascending, each with its cumulative count. The last bound is
    /// infinite.
    pub buckets: Vec<(f64, u64)>,
    pub sum_seconds: f64,
}

/// The error of a failed poll.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct SourceError {
    /// The member's ID, if it was received before the failure.
    pub member: Option<String>,
    pub failure: ConnectFailure,
    /// What went wrong, and what to try.
    #[serde(rename = "why")]
    pub message: String,
    /// Whether an immediate retry would fail in the same way.
    #[serde(rename = "is_lasting")]
    pub is_persistent: bool,
    /// Whether no connection could be opened, or it was closed without a reply.
    #[serde(skip)]
    pub is_unreachable: bool,
}

impl SourceError {
    #[must_use]
    pub fn new(failure: ConnectFailure, message: impl Into<String>) -> Self {
        Self { member: None, failure, message: message.into(), is_persistent: false, is_unreachable: false }
    }

    /// Returns the error for a member that responds without its Raft state. `cause` is the reason
    /// that the member gave.
    pub(crate) fn reported(cause: Cause, message: impl Into<String>) -> Self {
        Self::new(ConnectFailure::Reported(cause), message)
    }

    /// Returns the error for an unparsable or unexpected reply.
    pub(crate) fn malformed(message: impl std::fmt::Display) -> Self {
        Self::new(ConnectFailure::Other, format!("unexpected reply: {message}"))
    }

    pub(super) fn unreachable(self) -> Self {
        Self { is_unreachable: true, ..self }
    }

    pub(crate) fn persistent(self) -> Self {
        Self { is_persistent: true, ..self }
    }
}
