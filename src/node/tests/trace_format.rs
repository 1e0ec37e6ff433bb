//! Tests of the trace's JSON format, and of when a node writes each line.

use std::sync::mpsc::{Receiver, sync_channel};

use bytes::Bytes;

use crate::machine::ReplicatedState;
use crate::machine::kv::{self, KvStore};
use crate::node::tracer::{TraceSink, Tracer};
use crate::node::{Node, NodeInput, NodeOutput};
use crate::raft::event::StepDownReason;
use crate::raft::message::{AppendEntries, AppendEntriesReply, AppendOutcome};
use crate::raft::tests::cores::n;
use crate::raft::{
    Configuration, Digest, Entry, EntryKind, Envelope, Epoch, HardState, Index, LogPosition, Message, NodeId, Options,
    Raft, Recovered, SyncPoint, Term, Ticket,
};
use crate::safety::trace::json::{base64, from_base64};
use crate::safety::trace::{Json, TraceLine, TraceRecord, command_hash, message};

fn text(json: &Json) -> String {
    serde_json::to_string(json).unwrap()
}

fn line(record: TraceRecord) -> String {
    let text = text(&TraceLine { node: n(1), seq: 7, at_us: 1_500, record }.json());
    let parts = text.strip_prefix(r#"{"ev":""#).and_then(|rest| rest.split_once('"')).expect("`ev` comes first");
    let rest = parts.1.strip_prefix(r#","node":"n1","seq":7,"at_us":1500"#).expect("node, seq and time should follow");
    format!("{}{rest}", parts.0)
}

#[test]
fn trace_records_serialize_to_expected_json() {
    let at = LogPosition::new(10, 4);
    let hash = Digest(0xab);
    let h = "000000000000000000000000000000ab";
    let body = Json::Object(vec![("id", "n1/1/1".into())]);
    for (record, expected) in [
        (TraceRecord::Term { term: Term(4) }, r#"term,"term":4}"#.to_owned()),
        (TraceRecord::Vote { term: Term(4), candidate: n(2) }, r#"vote,"term":4,"for":"n2"}"#.to_owned()),
        (
            TraceRecord::Leader { term: Term(4), voters: vec![n(1), n(2)], outgoing: Vec::new() },
            r#"leader,"term":4,"voters":["n1","n2"]}"#.to_owned(),
        ),
        (TraceRecord::Append { term: Term(5), at, hash }, format!(r#"append,"term":5,"i":10,"et":4,"h":"{h}"}}"#)),
        (TraceRecord::Truncate { term: Term(4), from: Index(10) }, r#"truncate,"term":4,"from":10}"#.to_owned()),
        (
            TraceRecord::StepDown { term: Term(4), reason: StepDownReason::LostQuorum },
            r#"step_down,"term":4,"why":"lost quorum"}"#.to_owned(),
        ),
        (TraceRecord::Durable { index: Index(10) }, r#"durable,"i":10}"#.to_owned()),
        (TraceRecord::Commit { term: Term(4), index: Index(10) }, r#"commit,"term":4,"i":10}"#.to_owned()),
        (TraceRecord::Apply { at, hash }, format!(r#"apply,"i":10,"et":4,"h":"{h}"}}"#)),
        (
            TraceRecord::Snapshot { last: at, digest: hash, installed: true },
            format!(r#"snapshot,"i":10,"et":4,"h":"{h}","installed":true}}"#),
        ),
        (TraceRecord::Compact { to: at }, r#"compact,"i":10,"et":4}"#.to_owned()),
        (TraceRecord::Send { to: n(2), message: body.clone() }, r#"send,"to":"n2","m":{"id":"n1/1/1"}}"#.to_owned()),
        (TraceRecord::Recv { from: n(2), message: body }, r#"recv,"from":"n2","m":{"id":"n1/1/1"}}"#.to_owned()),
        (TraceRecord::Crash { reason: None }, "crash}".to_owned()),
        (TraceRecord::Crash { reason: Some("no disk".into()) }, r#"crash,"why":"no disk"}"#.to_owned()),
        (TraceRecord::Stop, "stop}".to_owned()),
        (TraceRecord::Gap { lost: 3 }, r#"gap,"lost":3}"#.to_owned()),
    ] {
        assert_eq!(line(record), expected);
    }
}

#[test]
fn startup_trace_line_lists_recovered_term_vote_and_log_range() {
    let mut chain = Digest::default();
    let entries = [2, 2, 3].into_iter().zip(1..).map(|(term, index)| {
        let position = LogPosition::new(index, term);
        let entry = Entry::chained(chain, position, EntryKind::Command, 0, Bytes::new());
        chain = entry.chain;
        entry
    });
    let recovered = Recovered {
        epoch: Epoch(4),
        hard_state: HardState { current_term: Term(3), voted_for: Some(n(2)) },
        entries: entries.collect(),
        ..Recovered::default()
    };
    assert_eq!(
        line(TraceRecord::boot(&recovered)),
        r#"boot,"term":3,"vote":"n2","commit":0,"snap":null,"first":1,"last":3,"terms":[[1,2],[3,3]],"epoch":4,"quarantined":false,"version":1}"#
    );
}

#[test]
fn traced_messages_serialize_with_id_and_cause() {
    let envelope = |message| Envelope { from: n(1), to: n(2), epoch: Epoch(3), number: 9, term: Term(8), message };
    let entry = Entry::chained(Digest(1), LogPosition::new(5, 8), EntryKind::NoOp, 0, Bytes::new());
    let append = Message::AppendEntries(AppendEntries {
        prev: LogPosition::new(4, 7),
        prev_chain: None,
        entries: vec![entry].into(),
        commit: Index(3),
        stream: 2,
        round: 6,
        your_epoch: Epoch(1),
        applied: None,
    });
    assert_eq!(
        text(&message::message(&envelope(append), Some("tick".into()))),
        r#"{"id":"n1/3/9","cause":"tick","from":"n1","to":"n2","type":"AppendEntries","term":8,"prev":[4,7],"entries":[[5,8]],"commit":3,"stream":2,"round":6}"#
    );
    let outcome = AppendOutcome::Rejected { prev: Index(4), hint: LogPosition::new(3, 6) };
    let reply = Message::AppendEntriesReply(AppendEntriesReply { stream: 2, round: 6, counted: true, outcome });
    assert_eq!(
        text(&message::message(&envelope(reply), None)),
        r#"{"id":"n1/3/9","from":"n1","to":"n2","type":"AppendEntriesReply","term":8,"reject":{"prev":4,"hint":[3,6]},"stream":2,"round":6,"counted":true}"#
    );
}

#[test]
fn trace_json_encodes_large_numbers_as_strings_and_binary_as_base64() {
    assert_eq!(text(&Json::Number(1 << 53)), "9007199254740992");
    assert_eq!(text(&Json::Number((1 << 53) + 1)), "\"9007199254740993\"");
    assert_eq!(text(&Json::bytes("ä\u{1b}\"".as_bytes())), "\"ä\\u001b\\\"\"");
    assert_eq!(text(&Json::bytes(b"\xff\xfe\xfd")), r#"{"b64":"//79"}"#);
    for (bytes, digits) in [("", ""), ("f", "Zg=="), ("fo", "Zm8="), ("foo", "Zm9v"), ("foobar", "Zm9vYmFy")] {
        assert_eq!(base64(bytes.as_bytes()), digits);
        assert_eq!(from_base64(digits).as_deref(), Some(bytes.as_bytes()));
    }
    for wrong in ["Z", "Zg=", "Zg", "Zh==", "=g==", "Zg==Zg==", "Z===", "Zm9v!mFy"] {
        assert_eq!(from_base64(wrong), None, "{wrong}");
    }
}

/// A single-node cluster whose writes only complete when `sync` is called.
struct SingleNode {
    node: Node,
    tracer: Tracer,
    pending: Vec<SyncPoint>,
    now_us: u64,
}

impl SingleNode {
    fn new(sink: &TraceSink) -> Self {
        let configuration = Configuration::first(1);
        let recovered = Recovered { epoch: Epoch(1), ..Recovered::default() };
        let tracer = Tracer::boot(sink.for_node(n(1)), 0, &configuration, &recovered);
        let raft = Raft::new(Options::new(n(1), configuration), recovered, 1);
        let node = Node::new(raft, ReplicatedState::new(Box::new(KvStore::default())), 100);
        Self { node, tracer, pending: Vec::new(), now_us: 0 }
    }

    fn turn(&mut self, inputs: Vec<NodeInput>) {
        self.now_us += 10_000;
        self.tracer.inputs(self.now_us, &inputs);
        let mut outputs = Vec::new();
        self.node.turn(self.now_us, inputs, &mut |output| outputs.push(output));
        self.tracer.outputs(self.now_us, self.node.causes(), &outputs);
        self.pending.extend(outputs.iter().filter_map(|output| match output {
            NodeOutput::Persist(persist) => Some(persist.point),
            _ => None,
        }));
    }

    fn sync(&mut self) {
        let pending = std::mem::take(&mut self.pending);
        if let Some(point) = pending.last().copied() {
            self.turn(vec![NodeInput::Persisted(point)]);
        }
    }

    fn elect(&mut self) {
        for _ in 0..40 {
            self.turn(vec![NodeInput::Tick]);
        }
    }
}

fn names(lines: &Receiver<TraceLine>) -> Vec<String> {
    let name = |line: &TraceLine| {
        let Some(Json::Text(name)) = line.json().field("ev").cloned() else { panic!("{line:?} has no name") };
        name
    };
    lines.try_iter().map(|line| name(&line)).collect()
}

#[test]
fn vote_is_traced_after_sync_but_append_is_traced_immediately() {
    let (sender, lines) = sync_channel(1_000);
    let mut single = SingleNode::new(&TraceSink::new(sender, false));
    single.elect();
    assert_eq!(names(&lines), ["boot"], "nothing is durable yet");
    single.sync();
    assert_eq!(names(&lines), ["vote", "leader", "append"]);
    single.sync();
    assert_eq!(names(&lines), ["durable", "commit", "apply"]);
    let command = kv::parse_command("SET a 1").unwrap();
    let hash = command_hash(&command);
    single.turn(vec![NodeInput::Submit { ticket: Ticket(1), command }]);
    let stored: Vec<_> = lines.try_iter().map(|line| line.record).collect();
    assert_eq!(stored, [TraceRecord::Append { term: Term(1), at: LogPosition::new(2, 1), hash }]);
    single.sync();
    let applied = lines.try_iter().last().map(|line| line.record);
    assert_eq!(applied, Some(TraceRecord::Apply { at: LogPosition::new(2, 1), hash }));
}

#[test]
fn trace_queue_overflow_writes_gap_record_without_skipping_numbers() {
    let (sender, lines) = sync_channel(2);
    let sink = TraceSink::new(sender, false);
    let mut single = SingleNode::new(&sink);
    single.elect();
    single.sync();
    single.sync();
    // The boot and vote records fit in the queue. The leader, append, durable, commit and apply
    // records were dropped.
    let traced: Vec<_> = lines.try_iter().map(|line| (line.seq, line.record)).collect();
    assert_eq!(traced.len(), 2);
    assert_eq!(traced[1], (2, TraceRecord::Vote { term: Term(1), candidate: NodeId(1) }));
    single.tracer.finish(7, TraceRecord::Crash { reason: None });
    let traced: Vec<_> = lines.try_iter().map(|line| (line.seq, line.record)).collect();
    assert_eq!(traced, [(3, TraceRecord::Gap { lost: 5 }), (4, TraceRecord::Crash { reason: None })]);
    assert_eq!(sink.last_gaps(), []);
    // Restart the node and overflow the trace queue again. This time no line follows the dropped
    // ones, so only `last_gaps` can report them.
    drop(SingleNode::new(&sink));
    let mut single = SingleNode::new(&sink);
    single.elect();
    single.sync();
    let last: Vec<_> = sink.last_gaps().into_iter().map(|line| (line.seq, line.record)).collect();
    assert_eq!(lines.try_iter().map(|line| line.seq).collect::<Vec<_>>(), [5, 6]);
    assert_eq!(last, [(7, TraceRecord::Gap { lost: 3 })]);
}
