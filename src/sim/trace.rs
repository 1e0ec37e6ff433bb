//! The traces of a run: a fingerprint of all events, a line of text for each event, and a
//! machine-readable trace of each node.
//!
//! The text uses the `Display` output of envelopes and events, like the golden transcripts and the
//! console. The machine-readable lines come from each node's tracer. The same seed gives the same
//! fingerprint and the same lines in every process.

use std::fmt::Display;
use std::sync::mpsc::{Receiver, sync_channel};

use xxhash_rust::xxh3::Xxh3;

use crate::node::meters::LogFacts;
use crate::node::tracer::{NodeSink, TraceSink};
use crate::node::{Node, NodeOutput};
use crate::raft::{Event, NodeId, Status};
use crate::safety::trace::TraceLine;

/// The capacity of the trace queue, in lines. The queue is drained after every event, and one event
/// produces far fewer lines.
const LINES_PER_EVENT_MAX: usize = 1 << 16;

/// Receives a line of text for each event.
pub(crate) type TextSink<'a> = &'a mut (dyn FnMut(&str) + Send);

/// Receives the lines of the nodes' traces.
pub(crate) type LineSink<'a> = &'a mut (dyn FnMut(&TraceLine) + Send);

/// The report that a node could send to a console after processing a batch of inputs.
#[cfg_attr(not(test), expect(dead_code, reason = "only tests subscribe to these reports"))]
pub(crate) struct TurnReport<'a> {
    /// Virtual time in microseconds.
    pub at_us: u64,
    pub status: &'a Status,
    pub facts: LogFacts,
    /// The events that the node emitted for this batch of inputs.
    pub events: Vec<&'a Event>,
    pub outputs: &'a [NodeOutput],
}

/// Receives a report each time a node has processed a batch of inputs.
pub(crate) type ReportSink<'a> = &'a mut (dyn FnMut(&TurnReport<'_>) + Send);

/// Collects the traces of all nodes through a queue that is drained after every event.
struct NodeTraces<'a> {
    nodes: TraceSink,
    lines: Receiver<TraceLine>,
    sink: LineSink<'a>,
    /// Whether the lines after deliberate damage are kept too.
    shows_damage: bool,
    has_ended: bool,
}

/// The fingerprint and the optional traces of one run.
pub(super) struct Trace<'a> {
    hash: Xxh3,
    sink: Option<TextSink<'a>>,
    node_traces: Option<NodeTraces<'a>>,
    reports: Option<ReportSink<'a>>,
}

impl<'a> Trace<'a> {
    /// Creates a trace that writes its lines to `sink`, if there is one.
    pub(super) fn new(sink: Option<TextSink<'a>>) -> Self {
        Self { hash: Xxh3::new(), sink, node_traces: None, reports: None }
    }

    /// Adds numbers to the fingerprint.
    pub(super) fn add_to_fingerprint<const N: usize>(&mut self, numbers: [u64; N]) {
        for number in numbers {
            self.hash.update(&number.to_le_bytes());
        }
    }

    /// Writes a line to the text trace. The line is formatted only if there is a sink.
    pub(super) fn line<D: Display>(&mut self, now_us: u64, text: impl FnOnce() -> D) {
        if let Some(sink) = &mut self.sink {
            sink(&format!("{:>4}.{:06} {}", now_us / 1_000_000, now_us % 1_000_000, text()));
        }
    }

    /// Returns the fingerprint of all events so far.
    pub(super) fn fingerprint(&self) -> u64 {
        self.hash.digest()
    }

    pub(super) fn enable_node_traces(&mut self, messages: bool, sink: LineSink<'a>) {
        let (sender, lines) = sync_channel(LINES_PER_EVENT_MAX);
        self.node_traces = Some(NodeTraces {
            nodes: TraceSink::new(sender, messages),
            lines,
            sink,
            shows_damage: false,
            has_ended: false,
        });
    }

    /// Returns the sink for one node's trace, or `None` if node traces are disabled.
    pub(super) fn node_sink(&self, node: NodeId) -> Option<NodeSink> {
        self.node_traces.as_ref().map(|traces| traces.nodes.for_node(node))
    }

    pub(super) fn flush_node_traces(&mut self) {
        let Some(traces) = &mut self.node_traces else { return };
        for line in traces.lines.try_iter() {
            if !traces.has_ended {
                (traces.sink)(&line);
            }
        }
    }

    /// Ends the nodes' traces, before the simulator breaks an assumption of Raft on purpose. No trace
    /// shows such damage, so a checker would blame the protocol for its effects.
    pub(super) fn end_before_damage(&mut self) {
        self.flush_node_traces();
        if let Some(traces) = &mut self.node_traces {
            traces.has_ended = !traces.shows_damage;
        }
    }

    #[cfg(test)]
    pub(super) fn show_damage(&mut self) {
        self.node_traces.as_mut().expect("node traces should be enabled").shows_damage = true;
    }

    #[cfg(test)]
    pub(super) fn enable_reports(&mut self, sink: ReportSink<'a>) {
        self.reports = Some(sink);
    }

    /// Reports a node's status and events after a batch of inputs, if reports are enabled.
    pub(super) fn emit_turn_report(&mut self, at_us: u64, node: &mut Node, status: &Status, outputs: &[NodeOutput]) {
        let Some(sink) = &mut self.reports else { return };
        let events = outputs.iter().filter_map(|output| match output {
            NodeOutput::Event(event) => Some(event),
            _ => None,
        });
        sink(&TurnReport { at_us, status, facts: node.log_facts(status), events: events.collect(), outputs });
    }

    /// Exchanges the text sinks of two traces, so that a second cluster can write to this run's
    /// log.
    pub(super) const fn swap_text_sink(&mut self, other: &mut Self) {
        std::mem::swap(&mut self.sink, &mut other.sink);
    }
}
