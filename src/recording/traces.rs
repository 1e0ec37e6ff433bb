//! Converts `--trace` output into a recording (`docs/reference/formats.md`).
//!
//! Most trace fields are optional, so other Raft implementations can write traces too. The
//! recording shows only what the traces state, and preserves the order of each node's lines.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use serde::Deserialize;

use super::{Record, Recording, SessionRecorder};
use crate::check::trace::line::{ReadFrom, ReadLine, ReadMessage};
use crate::model::{
    ClusterEvent, ClusterEventKind, ClusterView, EngineInfo, LogFacts, MemberLabel, Metrics, NativeReport, NodeReport,
    NodeView, Pace, RunState, SentMessage,
};
use crate::raft::{
    Cause, Configuration, Digest, Epoch, Event, EventKind, HardState, Index, LogPosition, LogVersion, MessageKind,
    NodeId, Role, Status, Term, TermRun,
};
use crate::util::labels::LABELED;
use crate::util::text::sanitize_str;
use crate::util::time::{ClusterDuration, ClusterTime, RealTime, UnixTime};

/// The latest accepted time, about 285 years. Arithmetic on times up to this cannot overflow.
const TIME_MAX_US: u64 = 1 << 53;

/// The factor by which playback is slowed if the trace contains messages.
const SLOWDOWN: u64 = 20;

/// The minimum interval between two recorded views.
const VIEW_INTERVAL_US: u64 = 2_000;

/// How long a message is shown after it was sent.
const MESSAGE_RETENTION: ClusterDuration = ClusterDuration::from_millis(500);

/// Returns a key that matches a message's `send` line with its `recv` line.
fn key(message: &ReadMessage, from: NodeId, to: NodeId) -> String {
    message.id.clone().unwrap_or_else(|| format!("{from}>{to} {} {}", message.r#type, message.term))
}

/// The fields that only a replay reads, and those whose absence it must tell from zero.
#[derive(Debug, Deserialize)]
struct Stated {
    name: Option<String>,
    unix_us: Option<u64>,
    term: Option<u64>,
    last: Option<u64>,
    commit: Option<u64>,
    i: Option<u64>,
    et: Option<u64>,
    at_least_us: Option<u64>,
}

#[derive(Debug)]
struct Line {
    read: ReadLine,
    stated: Stated,
    /// The safety violation that the line caused.
    violation: Option<String>,
}

/// The parsed trace lines of one cluster.
#[derive(Debug, Default)]
pub(crate) struct Traces {
    lines: Vec<Line>,
    /// The title of the recording.
    pub name: Option<String>,
}

/// A node's state, reconstructed from its trace.
struct TracedNode {
    /// The ID in the recording. It differs from the number in the trace if the node has a name.
    id: NodeId,
    label: Option<MemberLabel>,
    report: NodeReport,
    /// The details of the log, if the trace accounts for all of it.
    log: Option<KnownLog>,
    run_state: RunState,
    sent: Vec<SentMessage>,
    is_removed: bool,
}

#[derive(Default)]
struct KnownLog {
    terms: Vec<TermRun>,
    snapshot: LogPosition,
    durable: Index,
    quarantined: bool,
}

fn describe_error(error: &serde_json::Error) -> String {
    if error.is_data() {
        r#"a field is missing or has the wrong type; a line looks like {"ev":"boot","node":"n1","at_us":0}"#.to_owned()
    } else {
        crate::util::codec::describe_json_error(error)
    }
}

impl Traces {
    /// Parses and adds a trace line. Returns an error message if the line is invalid.
    pub(crate) fn add_line(&mut self, text: &str) -> Result<(), String> {
        let line: ReadLine = serde_json::from_str(text).map_err(|error| describe_error(&error))?;
        let stated: Stated = serde_json::from_str(text).map_err(|error| describe_error(&error))?;
        if line.at_us > TIME_MAX_US || stated.unix_us > Some(TIME_MAX_US) {
            return Err("the time is too large: `at_us` and `unix_us` are in microseconds".to_owned());
        }
        if line.node.parse::<NodeId>().is_err() {
            return Err("invalid node name: expected n1, n2 and so on".to_owned());
        }
        self.lines.push(Line { read: line, stated, violation: None });
        Ok(())
    }

    /// Attaches a safety violation to the most recently added line.
    pub(crate) fn mark_violation(&mut self, evidence: String) {
        if let Some(Line { violation, .. }) = self.lines.last_mut() {
            violation.get_or_insert(evidence);
        }
    }

    /// Converts the collected trace lines into a recording.
    pub(crate) fn into_recording(mut self) -> Recording {
        // The sort must be stable to preserve the order of a node's lines with equal timestamps.
        self.lines.sort_by_key(|line| line.read.at_us);
        let has_messages = self.lines.iter().any(|line| line.read.m.is_some());
        // Clock times are derived from the pace, so they would be wrong in slow motion.
        let is_slowed = has_messages && self.lines.iter().all(|line| line.stated.unix_us.is_none());
        let mut arrivals: BTreeMap<String, Vec<u64>> = BTreeMap::new();
        for line in self.lines.iter().rev().map(|line| &line.read).filter(|line| line.ev == "recv") {
            if let (Some(message), Some(ReadFrom::Node(from))) = (&line.m, &line.from)
                && let (Ok(from), Ok(to)) = (from.parse(), line.node.parse())
            {
                arrivals.entry(key(message, from, to)).or_default().push(line.at_us);
            }
        }
        let mut cluster = Cluster::new(
            self.name.unwrap_or_else(|| "traces".into()),
            &self.lines,
            arrivals,
            if is_slowed { SLOWDOWN } else { 1 },
        );
        for line in &self.lines {
            cluster.apply_line(line);
        }
        cluster.record_view(u64::MAX);
        cluster.recorder.recording()
    }
}

struct Cluster {
    name: String,
    /// The nodes by their number in the trace.
    nodes: BTreeMap<NodeId, TracedNode>,
    engine: Arc<EngineInfo>,
    /// A cluster time and the Unix time at that moment.
    wall_clock: Option<(u64, u64)>,
    /// The leader of each term, until it steps down or restarts.
    leaders: BTreeMap<Term, NodeId>,
    /// The times at which messages arrived, latest first. Each message is identified by the result
    /// of `key`.
    arrivals: BTreeMap<String, Vec<u64>>,
    recorder: SessionRecorder,
    slowdown: u64,
    now_us: u64,
    viewed_us: Option<u64>,
    number: u64,
    /// Whether any state has changed since the last recorded view.
    changed: bool,
}

impl Cluster {
    fn new(name: String, lines: &[Line], arrivals: BTreeMap<String, Vec<u64>>, slowdown: u64) -> Self {
        let mut nodes = BTreeMap::new();
        for Line { read, stated, .. } in lines {
            let Ok(number) = read.node.parse() else { continue };
            let is_new = read.ev == "boot" && read.epoch == 1;
            let node = nodes.entry(number).or_insert_with(|| TracedNode::new(number, is_new));
            if let Some(name) = stated.name.as_deref().filter(|name| node.label.is_none() && !name.is_empty()) {
                node.set_name(name);
            }
        }
        let peers: BTreeSet<NodeId> = lines.iter().filter_map(|line| peer(&line.read)).collect();
        for number in peers {
            nodes.entry(number).or_insert_with(|| TracedNode::new(number, false));
        }
        // The repair instructions for raft-tui's nodes do not apply to other implementations.
        let is_native = lines.iter().any(|line| line.read.epoch > 0);
        let engine = if is_native {
            EngineInfo::native()
        } else {
            EngineInfo { name: EngineInfo::TRACED.into(), procedures: Vec::new() }
        };
        Self {
            name,
            nodes,
            engine: Arc::new(engine),
            wall_clock: lines.iter().find_map(|line| Some((line.read.at_us, line.stated.unix_us?))),
            leaders: BTreeMap::new(),
            arrivals,
            recorder: SessionRecorder::new(usize::MAX),
            slowdown,
            now_us: 0,
            viewed_us: None,
            number: 0,
            changed: false,
        }
    }

    fn at_ms(&self) -> u64 {
        self.now_us * self.slowdown / 1_000
    }

    fn emit(&mut self, kind: ClusterEventKind) {
        self.number += 1;
        let event = ClusterEvent { number: self.number, at: ClusterTime::from_micros(self.now_us), kind };
        self.recorder.record(self.at_ms(), Record::Event(event));
        self.changed = true;
    }

    /// Records a view if one is due before the next trace line at `next_us`.
    fn record_view(&mut self, next_us: u64) {
        let is_due = self.viewed_us.is_none_or(|viewed_us| self.now_us >= viewed_us + VIEW_INTERVAL_US);
        if !self.changed || next_us == self.now_us || !(is_due || next_us > self.now_us + VIEW_INTERVAL_US) {
            return;
        }
        self.changed = false;
        self.viewed_us = Some(self.now_us);
        let now_us = self.now_us;
        let now = ClusterTime::from_micros(now_us);
        let leaders = &self.leaders;
        let members = Configuration::new(self.nodes.values().filter(|node| !node.is_removed).map(|node| node.id));
        let nodes = self.nodes.values_mut().filter(|node| !node.is_removed).map(|node| {
            node.sent.retain(|message| message.sent_at + MESSAGE_RETENTION >= now);
            node.report.leader = node.report.term.and_then(|term| leaders.get(&term).copied());
            NodeView {
                label: node.label.clone(),
                sent: node.sent.clone(),
                reported_at: now,
                native: node.details(&members).map(Box::new),
                ..NodeView::from_report(node.id, node.run_state.clone(), node.report.clone())
            }
        });
        let mut nodes: Vec<_> = nodes.collect();
        nodes.sort_by_key(|node| node.id);
        let view = ClusterView {
            version: self.number,
            name: self.name.clone(),
            now,
            real_now: RealTime::from_micros(now_us * self.slowdown),
            pace: Pace { cluster: 1, real: self.slowdown as u32 },
            unix_time: self.wall_clock.map_or(UnixTime::ZERO, |(at_us, unix_us)| {
                UnixTime::from_micros((unix_us + now_us).saturating_sub(at_us))
            }),
            engine: Arc::clone(&self.engine),
            members,
            nodes,
            ..ClusterView::default()
        };
        self.recorder.record(self.at_ms(), Record::View(Box::new(view)));
    }

    fn apply_line(&mut self, Line { read: line, stated, violation }: &Line) {
        let Ok(number) = line.node.parse::<NodeId>() else { return };
        self.record_view(line.at_us);
        self.now_us = line.at_us;
        let peer = peer(line).and_then(|peer| self.nodes.get(&peer)).map(|peer| peer.id);
        let Some(node) = self.nodes.get_mut(&number) else { return };
        let id = node.id;
        let kind = node.apply_line(line, stated, peer, line.at_us * self.slowdown);
        let term = node.report.term.unwrap_or_default();
        match (line.ev.as_str(), &line.m) {
            ("leader", _) => self.leaders.extend(node.report.term.map(|term| (term, id))),
            ("step_down" | "boot", _) => self.leaders.retain(|_, leader| *leader != id),
            ("leader_gone", _) => {
                // Whatever the node itself believes, the others no longer follow it.
                node.report.role.take_if(|role| *role == Role::Leader);
                self.leaders.retain(|_, leader| *leader != id);
                let cause = sanitize_str(line.why.as_deref().unwrap_or_default());
                self.emit(ClusterEventKind::LeaderGone {
                    at_least: stated.at_least_us.map(ClusterDuration::from_micros),
                    cause,
                });
            }
            ("send", Some(message)) => self.send(number, line, message),
            _ => {}
        }
        let event = |kind| ClusterEventKind::Node { node: id, event: Event { term, cause: Cause::Tick, kind } };
        match kind {
            Some(TraceEvent::Event(kind)) => self.emit(event(kind)),
            Some(TraceEvent::Ended(run_state)) => self.emit(ClusterEventKind::RunState { node: id, run_state }),
            Some(TraceEvent::Note(note)) => self.emit(ClusterEventKind::Note { node: id, note }),
            None => self.changed = true,
        }
        if let Some(evidence) = violation {
            self.emit(event(EventKind::Violated { evidence: evidence.clone() }));
        }
    }

    fn send(&mut self, from: NodeId, line: &ReadLine, message: &ReadMessage) {
        let to = line.to.as_deref().and_then(|to| to.parse::<NodeId>().ok());
        let kind = MessageKind::ALL.into_iter().find(|kind| kind.name() == message.r#type);
        let (Some(to), Some(kind)) = (to, kind) else { return };
        let due_us = self.arrivals.get_mut(&key(message, from, to)).and_then(Vec::pop);
        let is_success = match message {
            ReadMessage { granted: Some(granted), .. } => Some(*granted),
            ReadMessage { r#match: Some(_), .. } => Some(true),
            ReadMessage { reject: Some(_), .. } => Some(false),
            _ => None,
        };
        let index = message.entries.last().map(|(index, _)| *index).or(message.r#match).map(Index);
        let to = self.nodes.get(&to).map_or(to, |node| node.id);
        let sent = SentMessage {
            to,
            kind,
            is_success,
            index,
            sent_at: ClusterTime::from_micros(line.at_us),
            due_at: due_us.map(ClusterTime::from_micros),
        };
        if let Some(node) = self.nodes.get_mut(&from) {
            node.sent.push(sent);
        }
    }
}

/// The event that a trace line adds to the recording.
enum TraceEvent {
    Event(EventKind),
    Ended(RunState),
    Note(String),
}

/// Returns the node that a line names as its candidate, receiver or sender.
fn peer(line: &ReadLine) -> Option<NodeId> {
    let sender = if let Some(ReadFrom::Node(sender)) = &line.from { Some(sender) } else { None };
    [line.r#for.as_ref(), line.vote.as_ref(), line.to.as_ref(), sender].into_iter().flatten().next()?.parse().ok()
}

fn no_data(since_us: u64) -> RunState {
    RunState::Unreachable { since: RealTime::from_micros(since_us), reason: RunState::NOT_RECORDED.to_owned() }
}

impl TracedNode {
    /// Creates a node as it is before its first line. `is_new` means that it has never run.
    fn new(id: NodeId, is_new: bool) -> Self {
        let run_state = if is_new { RunState::Starting } else { no_data(0) };
        Self {
            id,
            label: None,
            report: NodeReport::default(),
            log: None,
            run_state,
            sent: Vec::new(),
            is_removed: false,
        }
    }

    fn set_name(&mut self, name: &str) {
        let name = sanitize_str(name);
        // The number keeps the nodes in order, and the hash keeps the names of two traces apart.
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one((self.id.0, &name));
        self.id = NodeId(LABELED | (self.id.0 << 32) | (hash >> 32));
        self.label = Some(MemberLabel { native_id: name.clone(), name, pending_address: None, verbatim: None });
    }

    /// Returns the report that the panels need to draw the node's log, if the whole log is known.
    fn details(&self, members: &Configuration) -> Option<NativeReport> {
        let log = self.log.as_ref()?;
        let report = &self.report;
        let status = Status {
            id: self.id,
            epoch: report.epoch,
            role: report.role?,
            hard_state: HardState { current_term: report.term?, voted_for: report.voted_for },
            configuration: members.clone(),
            leader: report.leader,
            votes: Vec::new(),
            refusals: Vec::new(),
            first_index: report.first_index?,
            last: report.last?,
            durable: log.durable,
            commit: report.commit.unwrap_or(log.snapshot.index),
            applied: report.applied.unwrap_or(log.snapshot.index),
            snapshot: log.snapshot.index,
            log_bytes: 0,
            uncommitted_bytes: 0,
            election_elapsed: 0,
            election_timeout: 0,
            heartbeat_in: 0,
            digest: Digest::default(),
            terms: log.terms.clone(),
            quarantined: log.quarantined,
            receiving: None,
            halted: None,
            peers: Vec::new(),
            pending_reads: 0,
            log_version: LogVersion { version: 0, waits_for: None },
        };
        Some(NativeReport {
            status,
            heartbeat_ticks: 0,
            election_timeout_ticks: 0,
            metrics: Metrics::default(),
            notes: Vec::new(),
            traffic: None,
            facts: LogFacts::default(),
        })
    }

    fn apply_line(
        &mut self,
        line: &ReadLine,
        stated: &Stated,
        peer: Option<NodeId>,
        real_us: u64,
    ) -> Option<TraceEvent> {
        let ev = line.ev.as_str();
        match ev {
            "boot" => return Some(self.boot(line, stated, peer)),
            "note" => return line.why.as_deref().map(sanitize_str).map(TraceEvent::Note),
            "leader_gone" => return None,
            "member_removed" => {
                self.is_removed = true;
                return Some(TraceEvent::Note("was removed".to_owned()));
            }
            "unreachable" => {
                self.run_state = RunState::Unreachable {
                    since: RealTime::from_micros(real_us),
                    reason: "its peers lost it".to_owned(),
                };
                self.report = NodeReport::default();
                self.log = None;
                return Some(TraceEvent::Ended(self.run_state.clone()));
            }
            "gap" => {
                self.run_state = no_data(real_us);
                self.report = NodeReport::default();
                self.log = None;
                return (line.lost > 0)
                    .then(|| TraceEvent::Note(format!("{} lines of its trace are missing here", line.lost)));
            }
            _ => {}
        }
        if matches!(self.run_state, RunState::Unreachable { .. }) || matches!(ev, "vote" | "term" | "leader") {
            self.run_state = RunState::Running;
        }
        let report = &mut self.report;
        if stated.term.map(Term) > report.term {
            if report.term.is_some() || ev == "term" {
                report.role = Some(Role::Follower);
            }
            report.term = stated.term.map(Term);
            report.voted_for = None;
        }
        let (role, kind, text) = match ev {
            "vote" => {
                let candidate = peer?;
                report.voted_for = peer;
                if candidate == self.id {
                    (Role::Candidate, EventKind::BecameCandidate, "starts an election")
                } else {
                    (Role::Follower, EventKind::Voted { candidate }, "votes for another node")
                }
            }
            "leader" => (Role::Leader, EventKind::BecameLeader, "becomes the leader"),
            "step_down" => (Role::Follower, EventKind::BecameFollower { leader: None }, "steps down"),
            "crash" | "stop" => {
                self.run_state = match &line.why {
                    _ if ev == "stop" => RunState::Stopped,
                    Some(reason) => RunState::Halted { reason: reason.clone() },
                    None => RunState::Crashed { at: RealTime::from_micros(real_us) },
                };
                return Some(TraceEvent::Ended(self.run_state.clone()));
            }
            _ => return self.change_log(line, stated),
        };
        let was_follower = report.role.replace(role) == Some(Role::Follower);
        if ev == "step_down" && was_follower && report.term.is_none() {
            return None;
        }
        if stated.term.is_none() && ev != "step_down" {
            // An election may have changed the term.
            report.term = None;
        }
        // These events name the term, so a note replaces them if it is unknown.
        Some(if report.term.is_some() { TraceEvent::Event(kind) } else { TraceEvent::Note(text.to_owned()) })
    }

    /// Applies a trace line that concerns the node's log.
    fn change_log(&mut self, line: &ReadLine, stated: &Stated) -> Option<TraceEvent> {
        let index = stated.i.map(Index);
        let entry = stated.i.zip(stated.et).map(|(index, term)| LogPosition::new(index, term));
        let report = &mut self.report;
        match line.ev.as_str() {
            "append" => self.append(entry),
            "truncate" => {
                let from = line.start_index().map(Index);
                let last = report.last;
                self.truncate(from);
                let from = from?;
                return Some(match last {
                    Some(last) if last.index >= from => {
                        TraceEvent::Event(EventKind::Truncated { from, to: last.index })
                    }
                    _ => TraceEvent::Note(format!("removes its entries from {from} on")),
                });
            }
            "durable" => self.log.as_mut()?.durable = index?,
            "commit" => {
                report.commit = index;
                return Some(TraceEvent::Event(EventKind::Committed { index: index? }));
            }
            "apply" => report.applied = index,
            "snapshot" if line.installed => {
                report.last = entry;
                report.first_index = index.map(Index::next);
                report.commit = index;
                report.applied = index;
                let quarantined = self.log.as_ref().is_some_and(|log| log.quarantined);
                self.log = entry.map(|snapshot| KnownLog {
                    terms: Vec::new(),
                    snapshot,
                    durable: snapshot.index,
                    quarantined,
                });
                return Some(TraceEvent::Event(EventKind::SnapshotInstalled { last: entry? }));
            }
            "snapshot" => {
                let last = entry?;
                if let Some(log) = &mut self.log {
                    log.snapshot = last;
                }
                return Some(TraceEvent::Event(EventKind::SnapshotTaken { last, size_bytes: 0 }));
            }
            "compact" => report.first_index = index.map(Index::next),
            _ => {}
        }
        None
    }

    fn boot(&mut self, line: &ReadLine, stated: &Stated, voted_for: Option<NodeId>) -> TraceEvent {
        self.run_state = RunState::Running;
        let snapshot = line.snap.map_or_else(LogPosition::default, |(index, term)| LogPosition::new(index, term));
        let terms =
            line.terms.iter().map(|(first, term)| TermRun { first: Index(*first), term: Term(*term) }).collect();
        let quarantined = line.quarantined;
        let log = KnownLog { terms, snapshot, durable: Index(line.last), quarantined };
        let last = stated.last.and_then(|last| log.ending_at(Index(last)));
        let applied = (line.snap.is_some() || stated.commit == Some(0)).then_some(snapshot.index);
        let epoch = Epoch(line.epoch);
        self.log = last.map(|_| log);
        self.report = NodeReport {
            epoch,
            role: Some(Role::Follower),
            term: stated.term.map(Term),
            voted_for,
            first_index: if line.first > 0 { Some(Index(line.first)) } else { last.map(|_| snapshot.index.next()) },
            last,
            commit: stated.commit.map(Index).or(applied),
            applied,
            ..NodeReport::default()
        };
        match (stated.term, last) {
            (Some(_), Some(last)) => {
                TraceEvent::Event(EventKind::Started { epoch, last, snapshot: snapshot.index, quarantined })
            }
            (Some(term), None) => TraceEvent::Note(format!("starts in term {term}")),
            (None, _) => TraceEvent::Note("starts".to_owned()),
        }
    }

    fn append(&mut self, entry: Option<LogPosition>) {
        // Appending at an existing index implies a truncation, even without a `truncate` line.
        self.truncate(entry.map(|entry| entry.index));
        self.report.last = entry;
        if let Some((log, entry)) = self.log.as_mut().zip(entry)
            && log.terms.last().is_none_or(|run| run.term != entry.term)
        {
            log.terms.push(TermRun { first: entry.index, term: entry.term });
        }
    }

    fn truncate(&mut self, from: Option<Index>) {
        if from == Some(Index(1)) {
            // Whatever the log held, it is now known to be empty.
            self.log.get_or_insert_default();
            self.report.first_index = from;
        } else if from.is_none() || from > self.report.last.map(|last| last.index.next()) {
            self.log = None;
        }
        self.report.last = self.log.as_mut().zip(from).and_then(|(log, from)| {
            log.terms.retain(|run| run.first < from);
            log.durable = log.durable.min(from.previous());
            log.ending_at(from.previous())
        });
    }
}

impl KnownLog {
    /// Returns the position of the last entry, given its index, if its term is known.
    fn ending_at(&self, index: Index) -> Option<LogPosition> {
        let snapshot = (self.snapshot.index == index).then_some(self.snapshot);
        self.terms.last().map(|run| LogPosition { index, term: run.term }).or(snapshot)
    }
}
