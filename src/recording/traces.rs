//! Converts `--trace` output into a recording (`docs/reference/formats.md`).
//!
//! Most trace fields are optional, so other Raft implementations can write traces too. The
//! recording shows only what the traces state, and preserves the order of each node's lines.

use std::collections::{BTreeMap, BTreeSet};

use super::{Record, Recording, SessionRecorder};
use crate::check::trace::line::{ReadFrom, ReadLine, ReadMessage};
use crate::model::{
    ClusterEvent, ClusterEventKind, ClusterView, LogFacts, Metrics, NativeReport, NodeView, Pace, RunState, SentMessage,
};
use crate::raft::{
    Cause, Configuration, Digest, Epoch, Event, EventKind, HardState, Index, LogPosition, LogVersion, MessageKind,
    NodeId, Role, Status, Term, TermRun,
};

/// The factor by which playback is slowed if the trace contains messages.
const SLOWDOWN: u64 = 20;

/// The minimum interval between two recorded views.
const VIEW_INTERVAL_US: u64 = 2_000;

/// How long a message is shown after it was sent, in microseconds.
const MESSAGE_RETENTION_US: u64 = 500_000;

/// Returns a key that matches a message's `send` line with its `recv` line.
fn key(message: &ReadMessage, from: NodeId, to: NodeId) -> String {
    message.id.clone().unwrap_or_else(|| format!("{from}>{to} {} {}", message.r#type, message.term))
}

/// The parsed trace lines of one cluster.
#[derive(Debug, Default)]
pub(crate) struct Traces {
    /// The trace lines, each with the safety violation that it caused, if any.
    lines: Vec<(ReadLine, Option<String>)>,
}

/// A node's state, reconstructed from its trace.
struct TracedNode {
    status: Status,
    run_state: RunState,
    sent: Vec<SentMessage>,
}

impl Traces {
    /// Parses and adds a trace line. Returns an error message if the line is invalid.
    pub(crate) fn add_line(&mut self, text: &str) -> Result<(), String> {
        let line: ReadLine = serde_json::from_str(text).map_err(|error| {
if error.is_data() { String::from("a field is missing or has the wrong type; a line looks like {\"ev\":\"boot\",\"node\":\"n1\",\"at_us\":0}") } else { crate::util::codec::describe_json_error(&error) }
})?;
        if line.node.parse::<NodeId>().is_err() {
            return Err("invalid node name: expected n1, n2 and so on".to_owned());
        }
        self.lines.push((line, None));
        Ok(())
    }

    /// Attaches a safety violation to the most recently added line.
    pub(crate) fn mark_violation(&mut self, evidence: String) {
        if let Some((_, violation)) = self.lines.last_mut() {
            violation.get_or_insert(evidence);
        }
    }

    /// Converts the collected trace lines into a recording.
    pub(crate) fn into_recording(mut self) -> Recording {
        // The sort must be stable to preserve the order of a node's lines with equal timestamps.
        self.lines.sort_by_key(|(line, _)| line.at_us);
        let has_messages = self.lines.iter().any(|(line, _)| line.m.is_some());
        let mut arrivals: BTreeMap<String, Vec<u64>> = BTreeMap::new();
        for (line, _) in self.lines.iter().rev().filter(|(line, _)| line.ev == "recv") {
            if let (Some(message), Some(ReadFrom::Node(from))) = (&line.m, &line.from)
                && let (Ok(from), Ok(to)) = (from.parse(), line.node.parse())
            {
                arrivals.entry(key(message, from, to)).or_default().push(line.at_us);
            }
        }
        let mut cluster = Cluster::new(&self.lines, arrivals, if has_messages { SLOWDOWN } else { 1 });
        for (line, violation) in &self.lines {
            cluster.apply_line(line, violation.as_ref());
        }
        cluster.record_view(u64::MAX);
        cluster.recorder.recording()
    }
}

struct Cluster {
    nodes: BTreeMap<NodeId, TracedNode>,
    /// The leader of each term.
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
    fn new(lines: &[(ReadLine, Option<String>)], arrivals: BTreeMap<String, Vec<u64>>, slowdown: u64) -> Self {
        let ids: BTreeSet<NodeId> = lines.iter().filter_map(|(line, _)| line.node.parse().ok()).collect();
        // A configuration needs a voter, so use a placeholder for an empty trace.
        let members = if ids.is_empty() { Configuration::first(1) } else { Configuration::new(ids.iter().copied()) };
        let node = |id: NodeId| TracedNode {
            status: initial_status(id, &members),
            run_state: RunState::Starting,
            sent: Vec::new(),
        };
        let nodes = ids.iter().map(|id| (*id, node(*id))).collect();
        let leaders = BTreeMap::new();
        let recorder = SessionRecorder::new(usize::MAX);
        Self { nodes, leaders, arrivals, recorder, slowdown, now_us: 0, viewed_us: None, number: 0, changed: false }
    }

    fn at_ms(&self) -> u64 {
        self.now_us * self.slowdown / 1_000
    }

    fn emit(&mut self, kind: ClusterEventKind) {
        self.number += 1;
        let event = ClusterEvent { number: self.number, at_us: self.now_us, kind };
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
        let leaders = &self.leaders;
        let nodes = self.nodes.iter_mut().map(|(id, node)| {
            node.sent.retain(|message| message.sent_us + MESSAGE_RETENTION_US >= now_us);
            node.status.leader = leaders.get(&node.status.hard_state.current_term).copied();
            let report = NativeReport {
                status: node.status.clone(),
                heartbeat_ticks: 0,
                election_timeout_ticks: 0,
                metrics: Metrics::default(),
                notes: Vec::new(),
                traffic: None,
                facts: LogFacts::default(),
            };
            let view = NodeView::new(*id, node.run_state.clone(), Some(report));
            NodeView { sent: node.sent.clone(), reported_us: now_us, ..view }
        });
        let nodes: Vec<_> = nodes.collect();
        let view = ClusterView {
            version: self.number,
            name: "traces".into(),
            now_us,
            real_us: now_us * self.slowdown,
            pace: Pace { cluster: 1, real: self.slowdown as u32 },
            members: Configuration::new(nodes.iter().map(|node| node.id)),
            nodes,
            ..ClusterView::default()
        };
        self.recorder.record(self.at_ms(), Record::View(Box::new(view)));
    }

    fn apply_line(&mut self, line: &ReadLine, violation: Option<&String>) {
        let Ok(id) = line.node.parse::<NodeId>() else { return };
        self.record_view(line.at_us);
        self.now_us = line.at_us;
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let kind = node.apply_line(id, line);
        if line.ev == "leader" {
            self.leaders.insert(node.status.hard_state.current_term, id);
        }
        let term = node.status.hard_state.current_term;
        if let ("send", Some(message)) = (line.ev.as_str(), &line.m) {
            self.send(id, line, message);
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
        let sent = SentMessage { to, kind, is_success, index, sent_us: line.at_us, due_us };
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

fn initial_status(id: NodeId, members: &Configuration) -> Status {
    Status {
        id,
        epoch: Epoch(0),
        role: Role::Follower,
        hard_state: HardState::default(),
        configuration: members.clone(),
        leader: None,
        votes: Vec::new(),
        refusals: Vec::new(),
        first_index: Index(1),
        last: LogPosition::default(),
        durable: Index::ZERO,
        commit: Index::ZERO,
        applied: Index::ZERO,
        snapshot: Index::ZERO,
        log_bytes: 0,
        uncommitted_bytes: 0,
        election_elapsed: 0,
        election_timeout: 0,
        heartbeat_in: 0,
        digest: Digest::default(),
        terms: Vec::new(),
        quarantined: false,
        receiving: None,
        halted: None,
        peers: Vec::new(),
        pending_reads: 0,
        log_version: LogVersion { version: 0, waits_for: None },
    }
}

impl TracedNode {
    fn apply_line(&mut self, id: NodeId, line: &ReadLine) -> Option<TraceEvent> {
        let status = &mut self.status;
        if Term(line.term) > status.hard_state.current_term {
            let new = HardState { current_term: Term(line.term), voted_for: None };
            status.hard_state = new;
            status.role = Role::Follower;
        }
        let kind = match line.ev.as_str() {
            "boot" => {
                self.boot(line);
                let epoch = Epoch(line.epoch);
                let snapshot = self.status.snapshot;
                let last = self.status.last;
                let quarantined = line.quarantined;
                EventKind::Started { epoch, last, snapshot, quarantined }
            }
            "vote" => {
                let candidate: NodeId = line.r#for.as_deref()?.parse().ok()?;
                status.hard_state.voted_for = Some(candidate);
                if candidate == id {
                    status.role = Role::Candidate;
                    EventKind::BecameCandidate
                } else {
                    EventKind::Voted { candidate }
                }
            }
            "leader" => {
                status.role = Role::Leader;
                EventKind::BecameLeader
            }
            "step_down" => {
                status.role = Role::Follower;
                EventKind::BecameFollower { leader: None }
            }
            "crash" | "stop" => return Some(TraceEvent::Ended(self.end(line))),
            "gap" => return Some(TraceEvent::Note(format!("{} lines of its trace are missing here", line.lost))),
            _ => return self.log(line).map(TraceEvent::Event),
        };
        Some(TraceEvent::Event(kind))
    }

    /// Applies a trace line that concerns the node's log.
    fn log(&mut self, line: &ReadLine) -> Option<EventKind> {
        let entry = LogPosition::new(line.i, line.et);
        let status = &mut self.status;
        Some(match line.ev.as_str() {
            "append" => {
                self.append(entry);
                return None;
            }
            "truncate" => {
                let from = Index(line.start_index()?);
                let to = status.last.index;
                self.truncate(from);
                EventKind::Truncated { from, to }
            }
            "durable" => {
                status.durable = Index(line.i);
                return None;
            }
            "commit" => {
                status.commit = Index(line.i);
                EventKind::Committed { index: status.commit }
            }
            "apply" => {
                status.applied = Index(line.i);
                return None;
            }
            "snapshot" if line.installed => {
                status.snapshot = entry.index;
                status.last = entry;
                status.first_index = entry.index.next();
                status.commit = entry.index;
                status.applied = entry.index;
                status.durable = entry.index;
                status.terms.clear();
                EventKind::SnapshotInstalled { last: entry }
            }
            "snapshot" => {
                status.snapshot = entry.index;
                EventKind::SnapshotTaken { last: entry, size_bytes: 0 }
            }
            "compact" => {
                status.first_index = Index(line.i + 1);
                return None;
            }
            _ => return None,
        })
    }

    fn boot(&mut self, line: &ReadLine) {
        self.run_state = RunState::Running;
        let snapshot = line.snap.map_or_else(LogPosition::default, |(index, term)| LogPosition::new(index, term));
        let status = &mut self.status;
        status.epoch = Epoch(line.epoch);
        status.role = Role::Follower;
        status.hard_state.voted_for = line.vote.as_deref().and_then(|vote| vote.parse().ok());
        status.snapshot = snapshot.index;
        status.commit = snapshot.index;
        status.applied = snapshot.index;
        status.first_index = Index(line.first.max(1));
        status.terms =
            line.terms.iter().map(|(first, term)| TermRun { first: Index(*first), term: Term(*term) }).collect();
        let term = line.terms.last().map_or(snapshot.term.0, |(_, term)| *term);
        status.last = LogPosition::new(line.last, term);
        status.durable = Index(line.last);
        status.quarantined = line.quarantined;
    }

    fn append(&mut self, entry: LogPosition) {
        // Appending at an existing index implies a truncation, even without a `truncate` line.
        if entry.index <= self.status.last.index {
            self.truncate(entry.index);
        }
        let status = &mut self.status;
        if status.terms.last().is_none_or(|run| run.term != entry.term) {
            status.terms.push(TermRun { first: entry.index, term: entry.term });
        }
        status.last = entry;
    }

    fn truncate(&mut self, from: Index) {
        let status = &mut self.status;
        status.terms.retain(|run| run.first < from);
        let term = status.terms.last().map_or(Term::ZERO, |run| run.term);
        status.last = LogPosition { index: Index(from.0.saturating_sub(1)), term };
        status.durable = status.durable.min(status.last.index);
    }

    fn end(&mut self, line: &ReadLine) -> RunState {
        self.run_state = match &line.why {
            Some(reason) => RunState::Halted { reason: reason.clone() },
            None => RunState::Crashed { at_us: line.at_us },
        };
        self.run_state.clone()
    }
}
