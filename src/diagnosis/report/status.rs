//! The JSON document for a cluster's status (`docs/reference/formats.md`, "Status").
//!
//! The `status`, `watch` and `ctl` commands and headless sessions all write this document. It lists
//! every member, including unreachable ones. Unknown values are `null`.

use std::collections::BTreeMap;

use serde::Serialize;

use super::coverage::CoverageDocument;
use super::finding::FindingDocument;
use super::{Number, VERSION};
use crate::diagnosis::{self, Diagnosis, Verdict};
use crate::model::narrate::safe;
use crate::model::{
    ActiveFault, Alarm, ClusterView, ConnectFailure, Dropped, FollowerProgress, Hosting, Metrics, NativeReport,
    NodeView, PeerTraffic, RuleView, RunState, SafetyVerdict, SafetyView, SessionMode, SourceStatus, Traffic,
};
use crate::raft::status::Status;
use crate::raft::{NodeId, event};
use crate::util::text::utc;

/// The whole state of a cluster.
#[derive(Debug, Serialize)]
pub struct StatusDocument {
    version: u32,
    cluster: ClusterStatus,
    /// The descriptions from `cluster.faults`, repeated here for simple scripts.
    faults: Vec<String>,
    nodes: Vec<NodeStatus>,
    findings: Vec<FindingDocument>,
    #[serde(skip_serializing_if = "Option::is_none")]
    coverage: Option<CoverageDocument>,
}

#[derive(Debug, Serialize)]
struct ClusterStatus {
    name: String,
    engine: String,
    hosting: &'static str,
    at_us: Number,
    /// The time of day in UTC, by the clock of this machine.
    at: Option<String>,
    pace: String,
    stopped: bool,
    leader: Option<String>,
    term: Option<Number>,
    stale_leaders: Vec<String>,
    members: usize,
    running: usize,
    /// The number of nodes that participate in the cluster.
    up: Option<usize>,
    /// The number of further node failures that the cluster tolerates.
    tolerates: Option<usize>,
    quorum: Option<usize>,
    voters: Vec<String>,
    /// The old voters of a joint configuration.
    outgoing: Vec<String>,
    /// Members that do not vote.
    learners: Vec<String>,
    /// The newest version of the log entry format that all members support, or `null` without a
    /// leader.
    log_version: Option<u16>,
    /// The member that blocks a log version upgrade, because it is disconnected or runs an older
    /// release.
    log_version_waits_for: Option<String>,
    /// The write status: `unknown`, `stalled`, `slow`, `idle` or `ok`.
    verdict: &'static str,
    /// How long the current write status has lasted, if known.
    verdict_us: Option<Number>,
    /// The commands applied per second of cluster time, across all clients.
    applied_per_second: Option<f32>,
    /// The reason why writes are unhealthy, or `null` if they are healthy.
    writes: Option<String>,
    mode: &'static str,
    mode_left_us: Option<Number>,
    chaos: bool,
    chaos_allowed: bool,
    values_masked: bool,
    faults: Vec<FaultStatus>,
    alarms: Vec<AlarmStatus>,
    safety: SafetyStatus,
}

/// The results of the console's Raft safety checks.
#[derive(Debug, Serialize)]
struct SafetyStatus {
    /// The overall result: `ok`, `violated` or `unknown`.
    verdict: &'static str,
    checks: Number,
    /// The number of nodes that the safety checks currently cover.
    covered: usize,
    missed_events: Number,
    rules: Vec<RuleStatus>,
}

#[derive(Debug, Serialize)]
struct RuleStatus {
    name: &'static str,
    verdict: &'static str,
    checks: Number,
    /// The evidence for a violation, or the reason why the result is unknown.
    #[serde(rename = "why")]
    reason: Option<String>,
}

#[derive(Debug, Serialize)]
struct FaultStatus {
    number: u64,
    text: String,
    nodes: Vec<String>,
    disk_delay_us: Option<Number>,
    since_us: Number,
    left_us: Option<Number>,
    by: Option<String>,
}

#[derive(Debug, Serialize)]
struct AlarmStatus {
    number: Number,
    node: String,
    kind: &'static str,
    about: String,
    text: String,
    since_us: Number,
}

#[derive(Debug, Serialize)]
struct NodeStatus {
    id: String,
    name: String,
    /// The member ID used by the engine's own tools.
    native_id: String,
    address: Option<String>,
    run_state: &'static str,
    /// Whether the node participates in the cluster, such as `up` or `silent`.
    presence: &'static str,
    #[serde(rename = "why")]
    reason: Option<String>,
    /// The kind of connection error, if the node is unreachable.
    failure: Option<&'static str>,
    seen_us: Option<Number>,
    round_trip_us: Option<Number>,
    program: Option<String>,
    chaos: Option<bool>,
    role: Option<&'static str>,
    term: Option<Number>,
    vote: Option<String>,
    leader: Option<String>,
    commit: Option<Number>,
    applied: Option<Number>,
    lag: Option<Number>,
    peers: Option<Vec<PeerReport>>,
    bytes: Option<Bytes>,
    sync: Option<Sync>,
    database: Option<Database>,
    sources: Option<Vec<SourceReport>>,
    #[serde(flatten)]
    native: NativeStatus,
}

/// The fields that only native nodes report. They are `null` for other nodes.
#[derive(Debug, Default, Serialize)]
struct NativeStatus {
    log: Option<Log>,
    durable: Option<Number>,
    snapshot: Option<Number>,
    quarantined: Option<bool>,
    receiving: Option<[Number; 2]>,
    messages: Option<Messages>,
    dropped: Option<Drops>,
    listener: Option<Listener>,
    elections: Option<Number>,
    digest: Option<String>,
}

#[derive(Debug, Serialize)]
struct Log {
    first: Number,
    last: Number,
    last_term: Number,
    length: Number,
    bytes: Number,
}

#[derive(Debug, Serialize)]
struct Messages {
    received: Number,
    sent: Number,
    by_type: BTreeMap<&'static str, Count>,
}

#[derive(Debug, Serialize)]
struct Count {
    received: Number,
    sent: Number,
}

#[derive(Debug, Serialize)]
struct Bytes {
    received: Number,
    sent: Number,
    by_peer: BTreeMap<String, Count>,
}

#[derive(Debug, Serialize)]
struct Drops {
    total: Number,
    by_reason: BTreeMap<&'static str, Number>,
}

#[derive(Debug, Serialize)]
struct Listener {
    #[serde(rename = "turned_away")]
    rejected: Number,
    malformed: Number,
}

#[derive(Debug, Serialize)]
#[allow(clippy::struct_field_names, reason = "units are part of the names that programs read")]
struct Sync {
    p50_us: Option<Number>,
    p99_us: Option<Number>,
    /// The age of the oldest write that is not durable yet.
    waiting_us: Option<Number>,
}

#[derive(Debug, Serialize)]
struct Database {
    bytes: Number,
    in_use_bytes: Option<Number>,
    quota_bytes: Option<Number>,
    /// The time until the database reaches its quota at the recent growth rate.
    left_us: Option<Number>,
}

#[derive(Debug, Serialize)]
struct SourceReport {
    name: String,
    provides: String,
    missing: Option<String>,
}

#[derive(Debug, Serialize)]
struct PeerReport {
    id: String,
    r#match: Option<Number>,
    next: Option<Number>,
    state: Option<&'static str>,
    in_flight_messages: Option<Number>,
    in_flight_bytes: Option<Number>,
    last_contact_us: Option<Number>,
    snapshot: Option<[Number; 2]>,
    counted: bool,
}

impl StatusDocument {
    #[must_use]
    pub fn of(view: &ClusterView) -> Self {
        Self::with(view, &diagnosis::diagnose(view, None))
    }

    pub(crate) fn with(view: &ClusterView, diagnosis: &Diagnosis) -> Self {
        Self {
            version: VERSION,
            findings: FindingDocument::list(&diagnosis.findings),
            coverage: None,
            cluster: ClusterStatus::of(view, diagnosis),
            faults: view.faults.iter().map(|fault| safe(&fault.text)).collect(),
            nodes: view.nodes.iter().map(|node| NodeStatus::of(view, node)).collect(),
        }
    }

    /// Builds the output of `raft-tui status`, which also says what it covers.
    pub(crate) fn for_command(view: &ClusterView, diagnosis: &Diagnosis) -> Self {
        Self { coverage: CoverageDocument::of(view), ..Self::with(view, diagnosis) }
    }
}

/// Returns the sanitized reason why a node is halted or unreachable.
pub(super) fn run_state_reason(run_state: &RunState) -> Option<String> {
    match run_state {
        RunState::Halted { reason, .. } | RunState::Unreachable { reason, .. } => Some(safe(reason)),
        RunState::Connecting
        | RunState::Starting
        | RunState::Running
        | RunState::Paused
        | RunState::Sealed
        | RunState::Crashed { .. }
        | RunState::Stopped => None,
    }
}

impl ClusterStatus {
    fn of(view: &ClusterView, diagnosis: &Diagnosis) -> Self {
        let leaders = view.self_declared_leaders();
        let leader = view.known_leader();
        let session = &view.session;
        let verdict = diagnosis.verdict;
        let log_version = view.leader().and_then(NodeView::status).map(|status| status.log_version);
        Self {
            name: safe(&view.name),
            engine: safe(&view.engine.name),
            hosting: session.hosting.name(),
            at_us: Number(view.now.as_micros()),
            at: view.unix_time_at(view.now).map(|at| utc(at.since_start())),
            pace: view.pace.to_string(),
            stopped: view.stopped,
            leader: leader.map(|(leader, _)| leader.to_string()),
            term: leader.and_then(|(_, term)| term).map(|term| Number(term.0)),
            stale_leaders: leaders.iter().skip(1).map(|leader| leader.id.to_string()).collect(),
            members: view.nodes.len(),
            running: view.running_count(),
            up: diagnosis::count_up(view),
            tolerates: diagnosis::tolerated_failures(view),
            quorum: view.knows_voters().then(|| view.quorum()),
            voters: view.members.voters().iter().map(ToString::to_string).collect(),
            outgoing: view.members.outgoing().iter().map(ToString::to_string).collect(),
            learners: view.members.learners().iter().map(ToString::to_string).collect(),
            log_version: log_version.map(|log| log.version),
            log_version_waits_for: log_version.and_then(|log| log.waits_for).map(|node| node.to_string()),
            verdict: verdict.name(),
            verdict_us: verdict.displayed_us().map(Number),
            applied_per_second: match verdict {
                Verdict::Ok { per_second, .. } => per_second,
                Verdict::Idle => Some(0.0),
                Verdict::Unknown { .. } | Verdict::Stalled { .. } | Verdict::Slow { .. } => None,
            },
            writes: (!verdict.is_healthy()).then(|| diagnosis.message()),
            mode: session.mode.name(),
            mode_left_us: match session.mode {
                SessionMode::Armed { remaining, .. } => Some(Number::micros(remaining)),
                SessionMode::Owner | SessionMode::Observe => None,
            },
            chaos: session.chaos,
            chaos_allowed: session.chaos_allowed,
            values_masked: session.values_masked,
            faults: view.faults.iter().map(FaultStatus::of).collect(),
            alarms: view.alarms.iter().map(AlarmStatus::of).collect(),
            safety: SafetyStatus::of(&view.safety),
        }
    }
}

impl SafetyStatus {
    fn of(safety: &SafetyView) -> Self {
        Self {
            verdict: safety.verdict().name(),
            checks: Number(safety.checks()),
            covered: safety.covered,
            missed_events: Number(safety.missed),
            rules: safety.rules.iter().map(RuleStatus::of).collect(),
        }
    }
}

impl RuleStatus {
    fn of(line: &RuleView) -> Self {
        let reason = match &line.verdict {
            SafetyVerdict::Ok => None,
            SafetyVerdict::Violated { evidence: reason, .. } | SafetyVerdict::Unknown { reason } => Some(safe(reason)),
        };
        Self { name: line.rule.name(), verdict: line.verdict.name(), checks: Number(line.checks), reason }
    }
}

impl FaultStatus {
    fn of(fault: &ActiveFault) -> Self {
        Self {
            number: fault.number,
            text: safe(&fault.text),
            nodes: fault.nodes.iter().map(ToString::to_string).collect(),
            disk_delay_us: fault.disk_delay.map(Number::micros),
            since_us: Number(fault.since.as_micros()),
            left_us: fault.remaining.map(Number::micros),
            by: fault.injected_by.as_deref().map(safe),
        }
    }
}

impl AlarmStatus {
    fn of(alarm: &Alarm) -> Self {
        Self {
            number: Number(alarm.number),
            node: alarm.node.to_string(),
            kind: alarm.kind.name(),
            about: alarm.about.to_string(),
            text: safe(&alarm.text),
            since_us: Number(alarm.since.as_micros()),
        }
    }
}

impl NodeStatus {
    fn of(view: &ClusterView, node: &NodeView) -> Self {
        let text = |text: &String| (!text.is_empty()).then(|| safe(text));
        let connection = node.connection.as_ref();
        let vitals = &node.vitals;
        let source = |source: &SourceStatus| SourceReport {
            name: safe(&source.name),
            provides: safe(&source.provides),
            missing: source.missing.as_deref().map(safe),
        };
        Self {
            id: node.id.to_string(),
            name: node.id.to_string(),
            native_id: node.label.as_ref().map_or_else(|| node.id.to_string(), |label| safe(&label.native_id)),
            address: connection.and_then(|connection| text(&connection.address)),
            run_state: node.run_state.name(),
            presence: diagnosis::presence(view, node).name(),
            reason: run_state_reason(&node.run_state),
            failure: connection.and_then(|connection| connection.failure).map(ConnectFailure::name),
            seen_us: connection.and_then(|connection| connection.age).map(Number::micros),
            round_trip_us: connection.and_then(|connection| connection.round_trip).map(Number::micros),
            program: connection.and_then(|connection| text(&connection.version)),
            chaos: match connection {
                Some(connection) => connection.chaos,
                None => (view.session.hosting == Hosting::InProcess).then_some(true),
            },
            role: node.role_name(),
            term: node.term.map(|term| Number(term.0)),
            vote: node.voted_for.map(|vote| vote.to_string()),
            leader: node.leader.map(|leader| leader.to_string()),
            commit: node.commit.map(|index| Number(index.0)),
            applied: node.applied.map(|index| Number(index.0)),
            lag: view.lag(node).map(Number),
            peers: node.followers.as_ref().map(|followers| followers.iter().map(PeerReport::of).collect()),
            bytes: Bytes::of(node),
            sync: (node.native.is_some() || vitals.sync.p99.or(vitals.unsynced_for).is_some()).then(|| Sync {
                p50_us: vitals.sync.p50.map(Number::micros),
                p99_us: vitals.sync.p99.map(Number::micros),
                waiting_us: vitals.unsynced_for.map(Number::micros),
            }),
            database: vitals.database.map(|database| Database {
                bytes: Number(database.bytes),
                in_use_bytes: database.in_use_bytes.map(Number),
                quota_bytes: database.quota_bytes.map(Number),
                left_us: database.time_to_quota().map(Number::micros),
            }),
            sources: vitals.polling.as_ref().map(|polling| polling.sources.iter().map(source).collect()),
            native: node.native.as_deref().map_or_default(NativeStatus::of),
        }
    }
}

impl NativeStatus {
    fn of(report: &NativeReport) -> Self {
        let NativeReport { status, metrics, traffic, .. } = report;
        Self {
            log: Some(Log::of(status)),
            durable: Some(Number(status.durable.0)),
            snapshot: Some(Number(status.snapshot.0)),
            quarantined: Some(status.quarantined),
            receiving: status.receiving.map(|(received, all)| [Number(received), Number(all)]),
            messages: Some(Messages::of(metrics)),
            dropped: traffic.as_ref().map(Drops::of),
            listener: traffic.as_ref().map(Listener::of),
            elections: Some(Number(metrics.elections)),
            digest: Some(format!("{:032x}", status.digest.0)),
        }
    }
}

impl Log {
    fn of(status: &Status) -> Self {
        Self {
            first: Number(status.first_index.0),
            last: Number(status.last.index.0),
            last_term: Number(status.last.term.0),
            length: Number((status.last.index.0 + 1).saturating_sub(status.first_index.0)),
            bytes: Number(status.log_bytes),
        }
    }
}

impl Messages {
    fn of(metrics: &Metrics) -> Self {
        let by_type = metrics.messages_by_kind.iter();
        Self {
            received: Number(metrics.messages_in),
            sent: Number(metrics.messages_out),
            by_type: by_type.map(|(kind, received, sent)| (kind.name(), Count::of(*received, *sent))).collect(),
        }
    }
}

impl Count {
    const fn of(received: u64, sent: u64) -> Self {
        Self { received: Number(received), sent: Number(sent) }
    }
}

impl Bytes {
    fn of(node: &NodeView) -> Option<Self> {
        let peer_traffic = |peer: &PeerTraffic| peer.bytes.map(|(received, sent)| (peer.id, received, sent));
        let streamed = node.native.iter().flat_map(|report| &report.traffic).flat_map(|traffic| &traffic.peers);
        let polled = node.vitals.traffic.iter().map(|link| (link.peer, link.received_bytes, link.sent_bytes));
        let peers: Vec<_> = streamed.filter_map(peer_traffic).chain(polled).collect();
        let sum = |of: fn(&(NodeId, u64, u64)) -> u64| Number(peers.iter().map(of).fold(0, u64::saturating_add));
        (!peers.is_empty()).then(|| Self {
            received: sum(|peer| peer.1),
            sent: sum(|peer| peer.2),
            by_peer: peers.iter().map(|(id, received, sent)| (id.to_string(), Count::of(*received, *sent))).collect(),
        })
    }
}

impl Drops {
    fn of(traffic: &Traffic) -> Self {
        let sum =
            |of: fn(&Dropped) -> u64| traffic.peers.iter().map(|peer| of(&peer.dropped)).fold(0, u64::saturating_add);
        let by_reason = [
            ("rule", sum(|dropped| dropped.by_rule)),
            ("queue", sum(|dropped| dropped.by_queue)),
            ("age", sum(|dropped| dropped.by_age)),
            ("inbox", sum(|dropped| dropped.by_inbox)),
            ("death", sum(|dropped| dropped.by_detach)),
            ("unfit", sum(|dropped| dropped.invalid)),
            ("forged", sum(|dropped| dropped.forged)),
        ];
        Self {
            total: Number(by_reason.iter().map(|(_, count)| *count).fold(0, u64::saturating_add)),
            by_reason: by_reason.into_iter().map(|(reason, count)| (reason, Number(count))).collect(),
        }
    }
}

impl Listener {
    const fn of(traffic: &Traffic) -> Self {
        Self { rejected: Number(traffic.rejected), malformed: Number(traffic.malformed) }
    }
}

impl PeerReport {
    fn of(peer: &FollowerProgress) -> Self {
        Self {
            id: peer.id.to_string(),
            r#match: peer.match_index.map(|index| Number(index.0)),
            next: peer.next_index.map(|index| Number(index.0)),
            state: peer.mode.map(|mode| match mode {
                event::ProgressMode::Probe => "probe",
                event::ProgressMode::Replicate => "replicate",
                event::ProgressMode::Snapshot => "snapshot",
            }),
            in_flight_messages: peer.in_flight.map(|(messages, _)| Number(messages as u64)),
            in_flight_bytes: peer.in_flight.map(|(_, bytes)| Number(bytes)),
            last_contact_us: peer.silence.map(Number::micros),
            snapshot: peer.snapshot.map(|(sent, all)| [Number(sent), Number(all)]),
            counted: peer.counted,
        }
    }
}
