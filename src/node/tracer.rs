//! Writes the trace of a node while it runs.
//!
//! A `Tracer` sees all inputs and outputs of a node. A vote is traced once it is durable. A log
//! entry is traced when its write is requested, and again when it is applied.
//!
//! A node never waits for its trace. Lines that do not fit in the queue are counted, and a gap
//! record precedes the next line. A node's lines are numbered from 1, across restarts.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Mutex, MutexGuard};

use super::{NodeInput, NodeOutput};
use crate::raft::{
    Cause, Configuration, Digest, Entry, Envelope, Epoch, Event, EventKind, HardState, Index, LogPosition, NodeId,
    Persist, Recovered, SnapshotMeta, Term,
};
use crate::safety::trace::{TraceLine, TraceRecord, command_hash, message};
use crate::util::sync::lock;

/// The state of one node's trace: the last sequence number, the number of lines dropped since then,
/// and the time of the last write attempt.
#[derive(Debug, Default)]
struct Counters {
    seq: AtomicU64,
    lost: AtomicU64,
    at_us: AtomicU64,
}

/// Receives the traces of all nodes.
#[derive(Clone, Debug)]
pub struct TraceSink {
    lines: SyncSender<TraceLine>,
    traces_messages: bool,
    nodes: Arc<Mutex<BTreeMap<NodeId, Arc<Counters>>>>,
}

impl TraceSink {
    /// Creates a sink that sends trace lines to `lines`. Raft messages are traced only if
    /// `traces_messages` is set.
    pub(crate) fn new(lines: SyncSender<TraceLine>, traces_messages: bool) -> Self {
        Self { lines, traces_messages, nodes: Arc::default() }
    }

    /// Returns the trace sink for `node`. Its counters are preserved when the node restarts.
    pub(crate) fn for_node(&self, node: NodeId) -> NodeSink {
        let counters = Arc::clone(self.nodes().entry(node).or_default());
        NodeSink { sink: self.clone(), node, counters }
    }

    fn nodes(&self) -> MutexGuard<'_, BTreeMap<NodeId, Arc<Counters>>> {
        lock(&self.nodes)
    }

    /// Returns a `Gap` record for each node whose final trace lines were dropped. Call this when
    /// the trace ends. A gap is normally reported with the node's next line, but at the end there
    /// is no next line.
    pub(crate) fn last_gaps(&self) -> Vec<TraceLine> {
        let gap = |(node, counters): (&NodeId, &Arc<Counters>)| {
            let lost = counters.lost.swap(0, Ordering::Relaxed);
            let seq = counters.seq.load(Ordering::Relaxed) + 1;
            let at_us = counters.at_us.load(Ordering::Relaxed);
            (lost > 0).then_some(TraceLine { node: *node, seq, at_us, record: TraceRecord::Gap { lost } })
        };
        self.nodes().iter().filter_map(gap).collect()
    }
}

/// Receives the trace of one node.
#[derive(Clone, Debug)]
pub(crate) struct NodeSink {
    sink: TraceSink,
    node: NodeId,
    counters: Arc<Counters>,
}

impl NodeSink {
    /// Writes a trace line, or counts it as dropped if the queue is full. Calls never race, because
    /// a node has only one tracer at a time.
    fn write(&self, at_us: u64, record: TraceRecord) {
        self.counters.at_us.store(at_us, Ordering::Relaxed);
        let lost = self.counters.lost.load(Ordering::Relaxed);
        if lost > 0 && self.try_write(at_us, TraceRecord::Gap { lost }) {
            self.counters.lost.store(0, Ordering::Relaxed);
        }
        if !self.try_write(at_us, record) {
            self.counters.lost.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn try_write(&self, at_us: u64, record: TraceRecord) -> bool {
        let seq = self.counters.seq.load(Ordering::Relaxed) + 1;
        let written = self.sink.lines.try_send(TraceLine { node: self.node, seq, at_us, record }).is_ok();
        if written {
            self.counters.seq.store(seq, Ordering::Relaxed);
        }
        written
    }
}

/// A write that is not durable yet, with the data to trace once it is.
#[derive(Debug)]
struct PendingWrite {
    number: u64,
    hard_state: Option<HardState>,
    snapshot: Option<SnapshotMeta>,
    compact_to: Option<LogPosition>,
}

/// Writes the trace of a node from its start to its end.
#[derive(Debug)]
pub(crate) struct Tracer {
    sink: NodeSink,
    members: Configuration,
    is_leader: bool,
    applied: Index,
    /// The position and command hash of each entry that is not applied yet.
    unapplied: BTreeMap<Index, (LogPosition, Digest)>,
    /// Writes that are not durable yet.
    writes: VecDeque<PendingWrite>,
    installing: Option<SnapshotMeta>,
    /// The highest epoch (start count) seen from each peer.
    epochs: BTreeMap<NodeId, Epoch>,
}

impl Tracer {
    /// Starts the trace with the state recovered from disk.
    pub(crate) fn boot(sink: NodeSink, at_us: u64, configuration: &Configuration, recovered: &Recovered) -> Self {
        let boot = TraceRecord::boot(recovered);
        let TraceRecord::Boot { commit, .. } = &boot else { unreachable!("it is the boot") };
        let applied = *commit;
        let members = recovered.configuration(configuration);
        let mut tracer = Self {
            members,
            is_leader: false,
            sink,
            applied,
            unapplied: BTreeMap::new(),
            writes: VecDeque::new(),
            installing: None,
            epochs: BTreeMap::new(),
        };
        for entry in recovered.entries.iter().filter(|entry| entry.index > applied) {
            tracer.track_entry(entry);
        }
        tracer.write(at_us, boot);
        tracer
    }

    fn track_entry(&mut self, entry: &Entry) -> Digest {
        let hash = command_hash(&entry.command);
        self.unapplied.insert(entry.index, (entry.position(), hash));
        hash
    }

    fn write(&self, at_us: u64, record: TraceRecord) {
        self.sink.write(at_us, record);
    }

    /// Traces a batch of inputs. Call this before passing them to `Node::turn`.
    pub(crate) fn inputs(&mut self, at_us: u64, inputs: &[NodeInput]) {
        for input in inputs {
            match input {
                NodeInput::Receive(envelope) => self.trace_received(at_us, envelope),
                NodeInput::Persisted(point) => self.trace_persisted(at_us, point.number),
                NodeInput::Tick
                | NodeInput::Submit { .. }
                | NodeInput::InSession { .. }
                | NodeInput::ChangeMembers { .. }
                | NodeInput::Read { .. }
                | NodeInput::ReadLocal { .. }
                | NodeInput::Barrier(_)
                | NodeInput::Freeze(_)
                | NodeInput::Nudge(..)
                | NodeInput::Worked(_)
                | NodeInput::Transfer { .. }
                | NodeInput::SnapshotWritten(_)
                | NodeInput::Restored { .. }
                | NodeInput::SnapshotPostponed
                | NodeInput::SnapshotDamaged(_)
                | NodeInput::ChunkRead { .. } => {}
            }
        }
    }

    fn trace_received(&mut self, at_us: u64, envelope: &Envelope) {
        let newest_epoch = self.epochs.entry(envelope.from).or_default();
        *newest_epoch = envelope.epoch.max(*newest_epoch);
        if self.sink.sink.traces_messages {
            let message = message::message(envelope, None);
            self.write(at_us, TraceRecord::Recv { from: envelope.from, message });
        }
    }

    /// Traces the effects of all writes up to `number`, which are now durable.
    fn trace_persisted(&mut self, at_us: u64, number: u64) {
        while let Some(pending) = self.writes.pop_front_if(|pending| pending.number <= number) {
            match pending.hard_state {
                Some(HardState { current_term: term, voted_for: Some(candidate) }) => {
                    self.write(at_us, TraceRecord::Vote { term, candidate });
                }
                Some(HardState { current_term: term, voted_for: None }) => {
                    self.write(at_us, TraceRecord::Term { term });
                }
                None => {}
            }
            if let Some(meta) = pending.snapshot {
                let record = TraceRecord::Snapshot { last: meta.last, digest: meta.digest, installed: false };
                self.write(at_us, record);
            }
            if let Some(to) = pending.compact_to {
                self.write(at_us, TraceRecord::Compact { to });
            }
        }
    }

    /// Traces the outputs of one call to `Node::turn`. `causes_of_sends` has the cause of each sent
    /// message, in order.
    pub(crate) fn outputs(&mut self, at_us: u64, causes_of_sends: &[Cause], outputs: &[NodeOutput]) {
        // Trace `Durable` events first, so that they appear before the messages that were waiting
        // for the disk.
        //
        // Do not move one ahead of a `SnapshotInstalled` event. The snapshot replaces the log, and
        // any later `Durable` event refers to the new log.
        let is_installed = |output: &NodeOutput| {
            matches!(output, NodeOutput::Event(Event { kind: EventKind::SnapshotInstalled { .. }, .. }))
        };
        let installed = outputs.iter().position(is_installed).unwrap_or(outputs.len());
        for output in &outputs[..installed] {
            if let NodeOutput::Event(Event { kind: EventKind::Durable { index }, .. }) = output {
                self.write(at_us, TraceRecord::Durable { index: *index });
            }
        }
        let mut causes = causes_of_sends.iter();
        // The highest index traced so far among the entries of the next disk write.
        let mut traced = Index::ZERO;
        for (output_index, output) in outputs.iter().enumerate() {
            match output {
                NodeOutput::Send(envelope) => {
                    let cause = causes.next();
                    if self.sink.sink.traces_messages {
                        let cause = cause.map(|cause| message::cause(cause, |from| self.epochs.get(&from).copied()));
                        let message = message::message(envelope, cause);
                        self.write(at_us, TraceRecord::Send { to: envelope.to, message });
                    }
                }
                NodeOutput::Event(Event { term, kind, .. }) => match kind {
                    EventKind::Durable { .. } if output_index < installed => {}
                    EventKind::Truncated { from, .. } => {
                        self.truncate(at_us, *term, *from);
                        traced = traced.min(from.previous());
                    }
                    // Look ahead to the disk write that contains the appended entries, and trace
                    // them now. The trace must show entries before any event or message that refers
                    // to them.
                    EventKind::Appended { last, .. } => {
                        let (last_kept, persist) = next_write(&outputs[output_index + 1..]);
                        if let Some(persist) = persist {
                            self.trace_entries(at_us, *term, persist, traced, last.index.min(last_kept));
                            traced = last.index.min(last_kept);
                        }
                    }
                    kind => self.trace_event(at_us, *term, kind),
                },
                NodeOutput::Persist(persist) => {
                    self.trace_entries(at_us, persist.point.term, persist, traced, Index(u64::MAX));
                    traced = Index::ZERO;
                    self.remember_write(persist);
                }
                NodeOutput::TakeSnapshot { .. }
                | NodeOutput::Work(_)
                | NodeOutput::Frozen(..)
                | NodeOutput::Restore(_)
                | NodeOutput::ReadChunk(_)
                | NodeOutput::Answer(..)
                | NodeOutput::Transferred(..)
                | NodeOutput::Applied { .. } => {}
            }
        }
    }

    fn truncate(&mut self, at_us: u64, term: Term, from: Index) {
        self.unapplied.split_off(&from);
        self.write(at_us, TraceRecord::Truncate { term, from });
    }

    /// Writes an `Append` record for each entry of `persist` in the index range `(after, last]`.
    fn trace_entries(&mut self, at_us: u64, term: Term, persist: &Persist, after: Index, last: Index) {
        let entries = &persist.entries;
        let start = entries.partition_point(|entry| entry.index <= after);
        for entry in entries[start..].iter().take_while(|entry| entry.index <= last) {
            let hash = self.track_entry(entry);
            self.write(at_us, TraceRecord::Append { term, at: entry.position(), hash });
        }
    }

    fn remember_write(&mut self, persist: &Persist) {
        let mut snapshot = None;
        if let Some(info) = &persist.snapshot {
            if info.discard_log {
                self.installing = Some(info.meta.clone());
            } else {
                snapshot = Some(info.meta.clone());
            }
        }
        self.writes.push_back(PendingWrite {
            number: persist.point.number,
            hard_state: persist.hard_state,
            snapshot,
            compact_to: persist.compact_to.map(|base| base.position),
        });
    }

    fn trace_event(&mut self, at_us: u64, term: Term, kind: &EventKind) {
        match kind {
            EventKind::Durable { index } => self.write(at_us, TraceRecord::Durable { index: *index }),
            EventKind::BecameLeader => {
                self.is_leader = true;
                self.write(
                    at_us,
                    TraceRecord::Leader {
                        term,
                        voters: self.members.voters().to_vec(),
                        outgoing: self.members.outgoing().to_vec(),
                    },
                );
            }
            EventKind::MembersChanged { configuration } => self.members = configuration.clone(),
            EventKind::SteppedDown { why } if std::mem::take(&mut self.is_leader) => {
                self.write(at_us, TraceRecord::StepDown { term, reason: *why });
            }
            EventKind::Committed { index } => self.write(at_us, TraceRecord::Commit { term, index: *index }),
            EventKind::Applied { index } => {
                while self.applied < *index {
                    self.applied = self.applied.next();
                    if let Some((at, hash)) = self.unapplied.remove(&self.applied) {
                        self.write(at_us, TraceRecord::Apply { at, hash });
                    }
                }
            }
            EventKind::SnapshotInstalled { last } => {
                if let Some(meta) = self.installing.take_if(|meta| meta.last == *last) {
                    self.members = meta.configuration;
                    self.applied = last.index;
                    self.unapplied.clear();
                    self.write(at_us, TraceRecord::Snapshot { last: *last, digest: meta.digest, installed: true });
                }
            }
            _ => {}
        }
    }

    /// Writes the last line, when the node stops.
    pub(crate) fn finish(self, at_us: u64, record: TraceRecord) {
        self.write(at_us, record);
    }
}

/// Finds the first disk write in `outputs`. Also returns the last log index that survives any
/// truncations before that write, or `u64::MAX` if there are none.
fn next_write(outputs: &[NodeOutput]) -> (Index, Option<&Persist>) {
    let mut last_kept = Index(u64::MAX);
    for output in outputs {
        match output {
            NodeOutput::Event(Event { kind: EventKind::Truncated { from, .. }, .. }) => {
                last_kept = last_kept.min(from.previous());
            }
            NodeOutput::Persist(persist) => return (last_kept, Some(persist)),
            _ => {}
        }
    }
    (last_kept, None)
}
