//! What one call to a member yields, in terms that fit every engine. Members are identified by the engine's own ids.

use std::collections::BTreeMap;

use crate::check::revisions::RevisionSample;
use crate::model::{AlarmKind, Cause, ConnectFailure, PeerContact};
use crate::raft::Role;
use crate::raft::event::ProgressMode;

/// The content of one reply. A call leaves `None` whatever it does not show.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SourceReading {
    /// The id of the member that answered.
    pub member: Option<String>,
    /// Its name, for the case that no member list can be read.
    pub name: Option<String>,
    pub cluster: Option<u128>,
    pub cluster_name: Option<String>,
    /// The engine's id of the Raft group, if a cluster has several.
    pub group: Option<String>,
    /// The address may also lead to other members.
    pub is_shared_address: bool,
    /// What the member reports about its contact with others.
    pub peers: BTreeMap<String, PeerContact>,
    /// Problems of this member, each with its evidence.
    pub problems: Vec<(Cause, String)>,
    /// Problems of other members, each after the id of that member.
    pub peer_problems: Vec<(String, Cause, String)>,
    /// Ignore `problems` unless the other calls reach this member. Behind a load balancer they may not.
    pub only_for: Option<String>,
    /// The likely cause if the member's other calls time out. Otherwise it is not a problem.
    pub if_silent: Option<(Cause, String)>,
    /// The process responds, but its Raft does not run until it is unsealed.
    pub is_sealed: bool,
    /// A risk in its settings, or a limit on what can be seen.
    pub warning: Option<String>,
    pub version: Option<String>,
    pub position: Option<RaftPosition>,
    pub applied: Option<u64>,
    pub revision: Option<RevisionSample>,
    pub members: Option<Vec<ListedMember>>,
    pub counters: Option<CounterSample>,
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
    /// Set when that certificate is due for renewal.
    pub certificate_warning: Option<String>,
    /// The reply came over a new connection, so the process may have restarted since the last one.
    pub is_new_connection: bool,
    /// The size of the reply.
    pub bytes: u64,
}

impl SourceReading {
    /// Identifies the cluster by its name, for engines that report no id.
    #[must_use]
    pub fn of_cluster(self, name: String) -> Self {
        Self { cluster: Some(xxhash_rust::xxh3::xxh3_128(name.as_bytes())), cluster_name: Some(name), ..self }
    }
}

/// A member's place in the protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftPosition {
    pub role: Role,
    pub term: Option<u64>,
    pub vote: Option<String>,
    /// `None` with `reports_leader`: it has no leader.
    pub leader: Option<String>,
    pub reports_leader: bool,
    pub commit: Option<u64>,
    /// The index and the term of its last entry.
    pub last: Option<(u64, u64)>,
    /// On a leader, if the engine shows them.
    pub followers: Option<Vec<ListedFollower>>,
    /// The time since it heard from a leader, if the engine reports it.
    pub leader_silent_us: Option<u64>,
    /// The time since it heard from each peer, where the engine reports it.
    pub heard: BTreeMap<String, u64>,
    /// It leads, and would have stepped down promptly without a majority.
    pub has_lease: bool,
}

impl RaftPosition {
    /// A position of which only the role is known.
    #[must_use]
    pub const fn of(role: Role) -> Self {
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
            heard: BTreeMap::new(),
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
    /// Empty if it is unknown.
    pub name: String,
    /// The API address that only this member advertises.
    pub address: Option<String>,
    /// Where its peers expect it, as `HOST:PORT` or a URL.
    pub peer_address: String,
    pub is_learner: bool,
    pub has_never_started: bool,
}

/// An alarm that the cluster itself has raised.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterAlarm {
    pub kind: AlarmKind,
    /// `None`: the member that answered.
    pub member: Option<String>,
    pub text: String,
}

/// Totals since a process started. They mean something only as differences.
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
}

/// A cumulative histogram of disk syncs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SyncHistogram {
    /// Rising upper bounds in seconds, each with the number of syncs that took at most so long. The last is infinite.
    pub buckets: Vec<(f64, u64)>,
    pub sum_seconds: f64,
}

/// Why a call gave no reading.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct SourceError {
    /// The id of the member, if it responded far enough to show that.
    pub member: Option<String>,
    pub failure: ConnectFailure,
    /// What went wrong, and what to try.
    pub why: String,
    /// Asking again soon will give the same result.
    pub is_lasting: bool,
}

impl SourceError {
    #[must_use]
    pub fn new(failure: ConnectFailure, why: impl Into<String>) -> Self {
        Self { member: None, failure, why: why.into(), is_lasting: false }
    }

    /// The member responds, and shows why it has no Raft state.
    #[must_use]
    pub fn reported(cause: Cause, why: impl Into<String>) -> Self {
        Self::new(ConnectFailure::Reported(cause), why)
    }

    /// The reply cannot be parsed, or is not what the call should give.
    #[must_use]
    pub fn malformed(why: impl std::fmt::Display) -> Self {
        Self::new(ConnectFailure::Other, format!("unexpected reply: {why}"))
    }

    #[must_use]
    pub fn lasting(self) -> Self {
        Self { is_lasting: true, ..self }
    }
}
