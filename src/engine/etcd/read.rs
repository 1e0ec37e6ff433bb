//! Pure functions that parse etcd's replies into readings.
//!
//! IDs are hexadecimal in `raft.status` and in metrics, and decimal elsewhere. Readings always use
//! hexadecimal, as `etcdctl` does.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use prost::Message as _;
use serde::Deserialize;

use super::messages::{MemberListResponse, ResponseHeader, StatusResponse};
use super::signals;
use crate::engine::polled::limits::{self, check_count, check_member_count};
use crate::engine::polled::page::Page as _;
use crate::engine::polled::prometheus::{self, Metrics};
use crate::engine::polled::reading::{
    ClusterAlarm, CounterSample, KeepaliveCount, ListedFollower, ListedMember, RaftPosition, SourceError,
    SourceReading, SyncHistogram,
};
use crate::model::cluster_view::MEMBERS_MAX;
use crate::model::signal::{Reading, Value};
use crate::model::{AlarmKind, Cause, Figure, PeerContact};
use crate::raft::Role;
use crate::raft::event::ProgressMode;
use crate::safety::revisions::RevisionSample;
use crate::util::time::ClusterDuration;

/// The election timeouts that etcd accepts, in milliseconds.
const ELECTION_TIMEOUT_MS: std::ops::RangeInclusive<u64> = 5..=50_000;

/// The maximum number of peers in a metrics page, including removed peers.
const PEERS_MAX: usize = 4_096;

/// A member has at most one alarm of each kind.
pub(super) const ALARMS_MAX: usize = 2 * MEMBERS_MAX;

/// An etcd member closes its Raft stream from a peer after receiving nothing for this long.
const STREAM_TIMEOUT_US: u64 = 5_000_000;

/// The maximum number of histogram buckets that are read.
const BUCKETS_MAX: usize = 64;

#[derive(Deserialize)]
struct Vars {
    #[serde(rename = "raft.status")]
    status: Option<RaftStatus>,
    /// The server's command line. It may contain secrets, so only specific flags are extracted.
    #[serde(default)]
    cmdline: Vec<String>,
}

/// etcd's `raft.status` variable. Its `applied` field is not read, because it runs ahead of what
/// the state machine has applied.
#[derive(Deserialize)]
struct RaftStatus {
    id: String,
    term: u64,
    vote: String,
    commit: u64,
    lead: String,
    #[serde(rename = "raftState")]
    state: String,
    #[serde(default)]
    progress: BTreeMap<String, Progress>,
}

#[derive(Deserialize)]
struct Progress {
    #[serde(rename = "match")]
    match_index: u64,
    next: u64,
    state: String,
}

#[derive(Deserialize)]
struct Health {
    health: String,
    #[serde(default)]
    reason: String,
}

/// Formats a member ID. Returns `None` for zero, which means no member.
fn id(number: u64) -> Option<String> {
    (number != 0).then(|| format!("{number:x}"))
}

fn hex_id(text: &str) -> Option<String> {
    id(u64::from_str_radix(text, 16).ok()?)
}

/// The value of a flag on a Go command line: `--name=value`, `--name value`, or the same with one
/// dash.
fn flag<'a>(cmdline: &'a [String], name: &str) -> Option<&'a str> {
    cmdline.iter().enumerate().rev().find_map(|(at, word)| {
        let rest = word.strip_prefix('-')?.trim_start_matches('-').strip_prefix(name)?;
        if rest.is_empty() { Some(cmdline.get(at + 1).map_or("", String::as_str)) } else { rest.strip_prefix('=') }
    })
}

/// Parses the reply to `GET /debug/vars`.
pub fn vars(body: &[u8]) -> Result<SourceReading, SourceError> {
    limits::STATE.check_json(body)?;
    let Vars { status, cmdline } = serde_json::from_slice(body).map_err(|error| {
        // Report only the line and column. serde's message could quote part of the server's command
        // line, which may contain secrets.
        SourceError::malformed(format!("invalid JSON at line {}, column {}", error.line(), error.column()))
    })?;
    let status = status.ok_or_else(|| SourceError::malformed("it has no `raft.status`").persistent())?;
    check_member_count(status.progress.len())?;
    let role = match status.state.as_str() {
        "StateFollower" => Role::Follower,
        "StatePreCandidate" => Role::PreCandidate,
        "StateCandidate" => Role::Candidate,
        "StateLeader" => Role::Leader,
        _ => return Err(SourceError::malformed("`raftState` is not a role")),
    };
    let member = hex_id(&status.id).ok_or_else(|| SourceError::malformed("`id` is not a member id"))?;
    let follower = |(id, progress): (&String, &Progress)| {
        Some(ListedFollower {
            silent_us: None,
            id: hex_id(id).filter(|id| *id != member)?,
            // A new leader reports match index 0 until the follower answers, so 0 means unknown.
            match_index: Some(progress.match_index).filter(|index| *index > 0),
            next_index: Some(progress.next),
            mode: match progress.state.trim_start_matches("Progress") {
                "StateProbe" => Some(ProgressMode::Probe),
                "StateReplicate" => Some(ProgressMode::Replicate),
                "StateSnapshot" => Some(ProgressMode::Snapshot),
                _ => None,
            },
        })
    };
    let leads = role == Role::Leader;
    // Estimate the leader's last index as the highest match index of any member. Since etcd 3.6,
    // the leader's own match index lags until it has synced its disk.
    let sent = status.progress.values().map(|progress| progress.match_index).max();
    let position = RaftPosition {
        term: Some(status.term),
        vote: hex_id(&status.vote),
        leader: hex_id(&status.lead),
        reports_leader: true,
        commit: Some(status.commit),
        // A leader's last entry is always of its own term.
        last: sent.filter(|_| leads).map(|index| (index.max(status.commit), status.term)),
        followers: leads.then(|| status.progress.iter().filter_map(follower).collect()),
        ..RaftPosition::with_role(role)
    };
    let timeout_ms = flag(&cmdline, "election-timeout").and_then(|ms| ms.parse().ok());
    Ok(SourceReading {
        name: flag(&cmdline, "name").map(str::to_owned),
        position: Some(position),
        election_timeout_us: timeout_ms.filter(|ms| ELECTION_TIMEOUT_MS.contains(ms)).map(|ms: u64| ms * 1_000),
        pre_vote: flag(&cmdline, "pre-vote").map(|value| !matches!(value, "false" | "0")),
        member: Some(member),
        ..SourceReading::default()
    })
}

fn reading_from_header(header: Option<ResponseHeader>) -> Result<SourceReading, SourceError> {
    let header =
        header.filter(|header| header.member_id != 0).ok_or_else(|| SourceError::malformed("it has no member id"))?;
    Ok(SourceReading {
        member: id(header.member_id),
        cluster: Some(header.cluster_id.into()),
        ..SourceReading::default()
    })
}

fn alarm(name: &str, member: Option<String>) -> ClusterAlarm {
    let (kind, meaning) = match name {
        "NOSPACE" => (AlarmKind::NoSpace, ": a database has reached its quota, and all writes are refused"),
        "CORRUPT" => (AlarmKind::Corrupt, ": the members' data differs, and all writes are refused"),
        _ => (AlarmKind::Other, ""),
    };
    ClusterAlarm { kind, member, text: format!("alarm {name}{meaning}") }
}

/// Parses a `Maintenance/Status` reply, including its alarms. etcd has a separate call for listing
/// alarms, but that call appends to the Raft log.
pub fn status(message: &[u8]) -> Result<SourceReading, SourceError> {
    let status = StatusResponse::decode(message).map_err(SourceError::malformed)?;
    let reading = reading_from_header(status.header)?;
    let leader = id(status.leader);
    let role = if leader == reading.member { Role::Leader } else { Role::Follower };
    let raised = |error: &String| {
        let field = |name| error.split_whitespace().find_map(|word| word.strip_prefix(name));
        Some(alarm(field("alarm:")?, field("memberID:").and_then(|number| id(number.parse().ok()?))))
    };
    let size = |bytes: i64| u64::try_from(bytes).ok().filter(|bytes| *bytes > 0);
    Ok(SourceReading {
        version: Some(status.version).filter(|version| !version.is_empty()),
        position: Some(RaftPosition {
            leader,
            reports_leader: true,
            commit: Some(status.raft_index),
            has_lease: role == Role::Leader,
            ..RaftPosition::with_role(role)
        }),
        // Zero means unknown, because etcd versions before 3.4 do not send `raft_applied_index`.
        applied: Some(status.raft_applied_index).filter(|index| *index > 0),
        database: size(status.db_size).map(|bytes| (bytes, size(status.db_size_in_use))),
        quota_bytes: size(status.db_size_quota),
        alarms: Some(status.errors.iter().filter_map(raised).take(ALARMS_MAX).collect()),
        ..reading
    })
}

/// Extracts the revision from a `Status` reply, given the applied index of the previous reply.
pub(super) fn revision(message: &[u8], applied_before: u64) -> Option<RevisionSample> {
    StatusResponse::decode(message).ok()?.revision_after(applied_before)
}

/// Parses a `Cluster/MemberList` reply. `address` chooses among a member's client URLs.
pub fn member_list(
    message: &[u8],
    uses_tls: bool,
    address: impl Fn(&[String]) -> Option<String>,
) -> Result<SourceReading, SourceError> {
    let list = MemberListResponse::decode(message).map_err(SourceError::malformed)?;
    list.check_size()?;
    if list.members.iter().any(|member| member.id == 0) {
        return Err(SourceError::reported(
            Cause::Proxy,
            "this is a gRPC proxy, which hides the members: pass their own addresses",
        )
        .persistent());
    }
    let advertised: Vec<_> =
        list.members.iter().flat_map(|member| BTreeSet::from_iter(member.client_urls.clone())).collect();
    let members = list.members.into_iter().filter_map(|mut member| {
        // A URL that several members advertise belongs to a load balancer.
        member.client_urls.retain(|url| advertised.iter().filter(|other| *other == url).count() == 1);
        let address = address(&member.client_urls);
        let peer_address = member.peer_urls.into_iter().next().unwrap_or_default();
        Some(ListedMember {
            id: id(member.id)?,
            has_never_started: member.name.is_empty(),
            needs_tls: !uses_tls && member.client_urls.iter().any(|url| url.starts_with("https:")),
            name: member.name,
            address,
            peer_address,
            is_learner: member.is_learner,
        })
    });
    Ok(SourceReading { members: Some(members.collect()), ..reading_from_header(list.header)? })
}

/// Parses a reply to `GET /metrics` that was sent at `now_unix_ms`, by the server's clock.
pub fn metrics(body: &[u8], now_unix_ms: u64) -> Result<SourceReading, SourceError> {
    let page = str::from_utf8(body).map_err(|_| SourceError::malformed("it is not text"))?;
    let mut reading = SourceReading::default();
    let mut counters = CounterSample::default();
    let mut traffic = BTreeMap::<String, (u64, u64)>::new();
    let mut syncs = SyncHistogram::default();
    let mut size = None;
    let mut in_use = None;
    let mut has_leader = None;
    let mut keepalive_bytes = None;
    for sample in prometheus::samples(page) {
        let peer = |label| hex_id(sample.label(label)?).zip(sample.as_u64());
        match sample.name {
            // etcd counts the keepalives of all peers under member ID 0.
            "etcd_network_peer_received_bytes_total" if sample.label("From") == Some("0") => {
                keepalive_bytes = sample.as_u64();
            }
            "etcd_network_peer_received_bytes_total" if let Some((from, bytes)) = peer("From") => {
                traffic.entry(from).or_default().0 = bytes;
            }
            "etcd_network_peer_sent_bytes_total" if let Some((to, bytes)) = peer("To") => {
                traffic.entry(to).or_default().1 = bytes;
            }
            "etcd_network_active_peers" if let Some((remote, active)) = peer("Remote") => {
                reading.peers.insert(
                    remote,
                    if active > 0 {
                        PeerContact::Within(ClusterDuration::from_micros(STREAM_TIMEOUT_US))
                    } else {
                        PeerContact::Lost
                    },
                );
            }
            "etcd_disk_wal_fsync_duration_seconds_bucket" if syncs.buckets.len() < BUCKETS_MAX => {
                syncs.buckets.extend(sample.label("le").and_then(|bound| bound.parse().ok()).zip(sample.as_u64()));
            }
            "etcd_disk_wal_fsync_duration_seconds_sum" => syncs.sum_seconds = sample.value,
            "etcd_server_id" => reading.member = sample.label("server_id").and_then(hex_id),
            "etcd_server_version" => reading.version = sample.label("server_version").map(str::to_owned),
            "etcd_server_has_leader" => has_leader = sample.as_u64(),
            "etcd_server_leader_changes_seen_total" => counters.leaders_seen = sample.as_u64(),
            "etcd_server_proposals_applied_total" => counters.applied = sample.as_u64(),
            "etcd_server_quota_backend_bytes" => reading.quota_bytes = sample.as_u64().filter(|bytes| *bytes > 0),
            "etcd_mvcc_db_total_size_in_bytes" => size = sample.as_u64(),
            "etcd_mvcc_db_total_size_in_use_in_bytes" => in_use = sample.as_u64(),
            "process_start_time_seconds" => counters.started_unix_ms = Some((sample.value * 1e3) as u64),
            _ => {}
        }
    }
    let uptime_ms = counters.started_unix_ms.map(|ms| now_unix_ms.saturating_sub(ms));
    let started = counters.started_unix_ms.zip(uptime_ms);
    reading
        .signals
        .extend(started.map(|(at_ms, uptime_ms)| Reading::Started { at_ms, uptime: Duration::from_millis(uptime_ms) }));
    let metrics = Metrics::new(page, &signals::TABLE);
    reading.add_page(&signals::TABLE, signals::CALL, &metrics);
    reading.timeout_cause = present_state(&metrics);
    // etcd keeps reporting its last round trip after it has lost all of its peers.
    if reading.peers.values().all(|contact| *contact == PeerContact::Lost) {
        reading.measurements.retain(|(figure, _)| *figure != Figure::PeerRoundTrip);
    }
    // Reject a truncated page. Metrics are sorted by name, so `has_leader` comes after the traffic
    // counters. Its presence shows that no traffic counter was cut off.
    if has_leader.is_none() || !page.ends_with('\n') {
        return Err(SourceError::malformed("it is truncated, or has none of etcd's metrics"));
    }
    check_count(traffic.len().max(reading.peers.len()), PEERS_MAX, "peers")?;
    counters.uptime_us = uptime_ms.and_then(|ms| ms.checked_mul(1_000));
    counters.syncs = Some(syncs).filter(|syncs| syncs.buckets.last().is_some_and(|(bound, _)| bound.is_infinite()));
    counters.traffic = Some(traffic);
    counters.keepalives = keepalive_bytes.zip(reading.version.as_deref()).and_then(|(bytes, it)| keepalives(bytes, it));
    // A restarted member that is waiting for a majority serves only its metrics, so derive its role
    // from them.
    reading.position = (has_leader == Some(0))
        .then(|| RaftPosition { reports_leader: true, ..RaftPosition::with_role(Role::Follower) });
    Ok(SourceReading { counters: Some(counters), database: size.map(|bytes| (bytes, in_use)), ..reading })
}

/// Converts `bytes` to a count of keepalives. Returns `None` for a release in which they have another size.
fn keepalives(bytes: u64, version: &str) -> Option<KeepaliveCount> {
    // A keepalive is an empty Raft message. Since etcd 3.6, that has no empty snapshot in it.
    let size = if version.starts_with("3.4.") || version.starts_with("3.5.") { 30 } else { 20 };

    // Each peer has two streams, and sends on both three times in their timeout.
    let count = KeepaliveCount { received: bytes / size, per_round: 2, period_us: STREAM_TIMEOUT_US / 3 };
    bytes.is_multiple_of(size).then_some(count)
}

/// Returns a state that would explain why the member's other calls time out.
fn present_state(metrics: &Metrics<'_>) -> Option<(Cause, String)> {
    signals::STATES.iter().find_map(|signal| {
        let level = match metrics.values(&signal.source).first()?.1 {
            Value::Gauge(value) => value,
            Value::Limited { value, limit } if limit > 0.0 => value / limit,
            _ => return None,
        };
        (level >= signal.floor).then(|| (signal.fault.cause, signal.describe(level)))
    })
}

/// Parses the reply to `GET /health`, regardless of its status code.
pub fn health(body: &[u8]) -> Result<SourceReading, SourceError> {
    limits::STATE.check_json(body)?;
    let Health { health, reason } =
        serde_json::from_slice(body).map_err(|_| SourceError::malformed("it is not a health report"))?;
    let (probe, alarms) = match reason.strip_prefix("ALARM ") {
        _ if health == "true" => (Some(Ok(())), Vec::new()),
        // etcd's health check normally performs a read, but skips it while an alarm is active. The
        // probe result is then unknown.
        Some(name) => (None, vec![alarm(name, None)]),
        // With authentication on, etcd 3.5.0 denies its own read, but only after a majority has
        // confirmed it.
        None if reason.starts_with("RANGE ERROR:auth: ") => (Some(Ok(())), Vec::new()),
        None => (Some(Err(reason)), Vec::new()),
    };
    Ok(SourceReading { probe, alarms: Some(alarms), ..SourceReading::default() })
}
