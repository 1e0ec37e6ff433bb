//! Records the operations of the simulated clients (`docs/reference/formats.md`, "History of client operations").
//!
//! Operations have the same numbers as in the lines of a trace. The format has no LIST, which leaves a gap in the
//! numbers.
//!
//! Kept true: recording does not change the run; records are in the order of virtual time.
//! Not here: what a record is (`check/history/`), whether a history is right (`check/`), the file (`cli/sim.rs`).

use super::workload::Response;
use crate::check::history::{Call, HistoryEvent, HistoryRecord, Recorder};
use crate::machine::kv::KvReply;
use crate::node::ClientOutcome;
use crate::raft::{Index, NodeId, Term};

/// Receives the records of a history.
pub type HistorySink<'a> = &'a mut (dyn FnMut(&HistoryRecord) + Send);

/// Turns operations into records, if there is a sink for them.
#[derive(Default)]
pub(super) struct HistoryWriter<'a> {
    recorder: Recorder,
    clients: usize,
    sink: Option<HistorySink<'a>>,
}

impl<'a> HistoryWriter<'a> {
    pub(super) fn new(sink: HistorySink<'a>) -> Self {
        Self { sink: Some(sink), ..Self::default() }
    }

    /// A client starts an operation; `call` returns `None` for one that the format does not have.
    pub(super) fn invoked(
        &mut self,
        now_us: u64,
        client: usize,
        node: NodeId,
        call: impl FnOnce() -> Option<(bytes::Bytes, Call)>,
    ) {
        let Some(sink) = &mut self.sink else { return };
        let Some((key, call)) = call() else {
            self.recorder.skip();
            return;
        };
        while self.clients <= client {
            self.recorder.client();
            self.clients += 1;
        }
        if let Some(record) = self.recorder.invoke(ns(now_us), client, key, call, Some(node)) {
            sink(&record);
        }
    }

    /// An operation ends for its client.
    pub(super) fn ended(&mut self, now_us: u64, operation: u64, response: &Response) {
        let Some(sink) = &mut self.sink else { return };
        if let Some(record) = self.recorder.end(ns(now_us), operation, what(response)) {
            sink(&record);
        }
    }

    /// Ends the operations that are still open when the run is over.
    pub(super) fn close(&mut self, now_us: u64) {
        let Some(sink) = &mut self.sink else { return };
        for record in self.recorder.close(ns(now_us), "the run is over") {
            sink(&record);
        }
    }
}

const fn ns(us: u64) -> u64 {
    us * 1000
}

fn what(response: &Response) -> HistoryEvent {
    let answered = |reply: &[u8], term: Option<Term>, index: Index| match KvReply::decode(reply) {
        Ok(reply) => HistoryEvent::answered(&reply, term, Some(index)),
        Err(why) => HistoryEvent::Info { why: format!("the answer cannot be read: {why}") },
    };
    match response {
        Response::Outcome(ClientOutcome::Applied { position, reply }) => {
            answered(reply, Some(position.term), position.index)
        }
        Response::Outcome(ClientOutcome::Value { index, reply }) => answered(reply, None, *index),
        Response::Outcome(ClientOutcome::NotLeader { .. }) => HistoryEvent::Fail { why: "not leader".to_owned() },
        Response::Outcome(ClientOutcome::Busy { .. }) => HistoryEvent::Fail { why: "busy".to_owned() },
        Response::Outcome(ClientOutcome::NotApplied { .. }) => HistoryEvent::Fail { why: "not applied".to_owned() },
        Response::Outcome(ClientOutcome::ReadFailed { .. }) => HistoryEvent::Fail { why: "not read".to_owned() },
        Response::Outcome(ClientOutcome::Unknown { .. }) => HistoryEvent::Info { why: "unknown".to_owned() },
        Response::Outcome(ClientOutcome::SessionExpired) => HistoryEvent::Info { why: "session expired".to_owned() },
        Response::Timeout => HistoryEvent::Info { why: "timeout".to_owned() },
        Response::Disconnected => HistoryEvent::Info { why: "the node is gone".to_owned() },
    }
}
