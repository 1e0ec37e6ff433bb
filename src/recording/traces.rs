//! Converts `--trace` output into a recording (`docs/reference/formats.md`).
//!
//! Most trace fields are optional, so other Raft implementations can write traces too. The
//! recording shows only what the traces state, and preserves the order of each node's lines.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use serde::Deserialize;

use super::{Record, Recording, SessionRecorder};
use crate::model::{
    ClusterEvent, ClusterEventKind, ClusterView, EngineInfo, LogFacts, MemberLabel, Metrics, NativeReport, NodeReport,
    NodeView, Pace, RunState, SentMessage,
};
use crate::raft::{
    Cause, Configuration, Digest, Epoch, Event, EventKind, HardState, Index, LogPosition, LogVersion, MessageKind,
    NodeId, Role, Status, Term, TermRun,
};
use crate::safety::trace::line::{ReadFrom, ReadLine, ReadMessage};
use crate::util::input::TRACES;
use crate::util::labels::LABELED;
use crate::util::text::sanitize_str;
use crate::util::time::{ClusterDuration, ClusterTime, RealTime, UnixTime};
use crate::util::units::exact_size;

/// The latest accepted time, about 285 years. Arithmetic on times up to this cannot overflow.
const TIME_MAX_US: u64 = 1 << 53;

/// The factor by which playback is slowed if the trace contains messages.
const SLOWDOWN: u64 = 20;

/// The minimum interval between two recorded views.
const VIEW_INTERVAL_US: u64 = 2_000;

/// How long a message is shown after it was sent.
const MESSAGE_RETENTION: ClusterDuration = ClusterDuration::from_millis(500);

/// Returns a key that matches a message's `send` line with its `recv` line.
fn key(message: &ReadMessage, from: NodeId, to: NodeId) -> u64 {
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    match &message.id {
        Some(id) => hasher.hash_one(id),
        None => hasher.hash_one((from.0, to.0, &message.r#type, message.term)),
    }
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

struct Line {
    read: ReadLine,
    stated: Stated,
}

impl Line {
    fn parse(text: &str) -> Result<Self, String> {
        let read: ReadLine = serde_json::from_str(text).map_err(|error| describe_error(&error))?;
        let stated: Stated = serde_json::from_str(text).map_err(|error| describe_error(&error))?;
        if read.at_us > TIME_MAX_US || stated.unix_us > Some(TIME_MAX_US) {
            return Err("the time is too large: `at_us` and `unix_us` are in microseconds".to_owned());
        }
        Ok(Self { read, stated })
    }
}

/// The time of a line, and where its text is. The lines of one time sort in the order in which they were added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    at_us: u64,
    start: u32,
    end: u32,
}

/// A value, and the earliest line that states it.
type Earliest<T> = Option<(Place, T)>;

fn keep_earliest<T>(known: &mut Earliest<T>, place: Place, value: T) {
    if known.as_ref().is_none_or(|(earliest, _)| place < *earliest) {
        *known = Some((place, value));
    }
}

/// What must be known about a node before the first line is played.
#[derive(Debug, Default)]
struct Introduction {
    /// Whether it has never run before.
    is_new: Earliest<bool>,
    name: Earliest<String>,
}

/// The trace lines of one cluster. They are kept as text, which is a tenth of their parsed size.
#[derive(Debug, Default)]
pub(crate) struct Traces {
    text: String,
    places: Vec<Place>,
    /// The nodes that write a line or are named in one, by their number.
    nodes: BTreeMap<NodeId, Introduction>,
    /// The key and the time of each message that was received, and where its line begins.
    arrivals: BTreeSet<(u64, u64, u32)>,
    unix_us: Earliest<u64>,
    has_messages: bool,
    has_epochs: bool,
    /// The first safety violation, and the line that caused it.
    violation: Earliest<String>,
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
    /// Whether nothing says what the node does, as opposed to its peers having lost it.
    is_unrecorded: bool,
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
    /// Adds a trace line. Returns an error message if the line is invalid.
    pub(crate) fn add_line(&mut self, text: &str) -> Result<(), String> {
        let Line { read, stated } = Line::parse(text)?;
        let number = read.node.parse::<NodeId>().map_err(|_| "invalid node name: expected n1, n2 and so on")?;
        if (self.text.len() + text.len()) as u64 > TRACES.bytes {
            let limit = exact_size(TRACES.bytes);
            return Err(format!("the traces exceed {limit}, the limit for a replay; `raft-tui trace check` has none"));
        }
        let start = self.text.len() as u32;
        self.text += text;
        let place = Place { at_us: read.at_us, start, end: self.text.len() as u32 };
        self.places.push(place);

        let node = self.nodes.entry(number).or_default();
        keep_earliest(&mut node.is_new, place, read.ev == "boot" && read.epoch == 1);
        if let Some(name) = stated.name.filter(|name| !name.is_empty()) {
            keep_earliest(&mut node.name, place, name);
        }
        if let Some(peer) = peer(&read) {
            self.nodes.entry(peer).or_default();
        }

        if let Some(unix_us) = stated.unix_us {
            keep_earliest(&mut self.unix_us, place, unix_us);
        }
        if let ("recv", Some(message), Some(ReadFrom::Node(from))) = (read.ev.as_str(), &read.m, &read.from)
            && let Ok(from) = from.parse()
        {
            self.arrivals.insert((key(message, from, number), read.at_us, start));
        }
        self.has_messages |= read.m.is_some();
        self.has_epochs |= read.epoch > 0;
        Ok(())
    }

    /// Attaches the first safety violation to the most recently added line.
    pub(crate) fn mark_violation(&mut self, evidence: String) {
        if let Some(place) = self.places.last() {
            self.violation.get_or_insert((*place, evidence));
        }
    }

    /// Converts the collected trace lines into a recording.
    pub(crate) fn into_recording(mut self) -> Recording {
        self.places.sort_unstable();
        let mut cluster = Cluster::new(&mut self);
        for place in &self.places {
            // It has been parsed before, so this cannot fail.
            let text = self.text.get(place.start as usize..place.end as usize).unwrap_or_default();
            let Ok(line) = Line::parse(text) else { continue };
            let violation = self.violation.take_if(|(cause, _)| cause == place);
            cluster.apply_line(&line, violation.map(|(_, evidence)| evidence));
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
    /// Those of [`Traces::arrivals`] whose message has not been sent yet.
    arrivals: BTreeSet<(u64, u64, u32)>,
    recorder: SessionRecorder,
    slowdown: u64,
    now_us: u64,
    viewed_us: Option<u64>,
    number: u64,
    /// Whether any state has changed since the last recorded view.
    changed: bool,
}

impl Cluster {
    fn new(traces: &mut Traces) -> Self {
        let mut nodes = BTreeMap::new();
        for (&number, Introduction { is_new, name }) in &traces.nodes {
            let mut node = TracedNode::new(number, is_new.is_some_and(|(_, is_new)| is_new));
            if let Some((_, name)) = name {
                node.set_name(name);
            }
            nodes.insert(number, node);
        }
        // Clock times are derived from the pace, so they would be wrong in slow motion.
        let is_slowed = traces.has_messages && traces.unix_us.is_none();
        // The repair instructions for raft-tui's nodes do not apply to other implementations.
        let engine = if traces.has_epochs {
            EngineInfo::native()
        } else {
            EngineInfo { name: EngineInfo::TRACED.into(), procedures: Vec::new() }
        };
        Self {
            name: traces.name.take().unwrap_or_else(|| "traces".into()),
            nodes,
            engine: Arc::new(engine),
            wall_clock: traces.unix_us.map(|(place, unix_us)| (place.at_us, unix_us)),
            leaders: BTreeMap::new(),
            arrivals: std::mem::take(&mut traces.arrivals),
            recorder: SessionRecorder::new(usize::MAX),
            slowdown: if is_slowed { SLOWDOWN } else { 1 },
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
                is_unrecorded: node.is_unrecorded && matches!(node.run_state, RunState::Unreachable { .. }),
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

    fn apply_line(&mut self, Line { read: line, stated }: &Line, violation: Option<String>) {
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
            self.emit(event(EventKind::Violated { evidence }));
        }
    }

    fn send(&mut self, from: NodeId, line: &ReadLine, message: &ReadMessage) {
        let to = line.to.as_deref().and_then(|to| to.parse::<NodeId>().ok());
        let kind = MessageKind::ALL.into_iter().find(|kind| kind.name() == message.r#type);
        let (Some(to), Some(kind)) = (to, kind) else { return };
        let key = key(message, from, to);
        let same = (key, 0, 0)..=(key, u64::MAX, u32::MAX);
        let due_us = self.arrivals.extract_if(same, |_| true).next().map(|(_, at_us, _)| at_us);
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
    RunState::Unreachable {
        since: RealTime::from_micros(since_us),
        reason: "nothing was recorded for this time".into(),
    }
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
            is_unrecorded: true,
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
            damage: None,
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
                self.is_unrecorded = false;
                self.run_state =
                    RunState::Unreachable { since: RealTime::from_micros(real_us), reason: "its peers lost it".into() };
                self.report = NodeReport::default();
                self.log = None;
                return Some(TraceEvent::Ended(self.run_state.clone()));
            }
            "gap" => {
                self.run_state = no_data(real_us);
                self.is_unrecorded = true;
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
                    Some(reason) => RunState::Halted { reason: reason.as_str().into(), cause: None },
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
