//! Records the operations of the simulated clients (see "History of client operations" in
//! `docs/reference/formats.md`).
//!
//! Operations have the same numbers as in the trace. The format cannot represent LIST, so those
//! operations leave gaps in the numbering. Records are in virtual time order, and recording does
//! not affect the run.

use bytes::Bytes;

use super::Response;
use crate::machine::kv::KvReply;
use crate::node::ClientOutcome;
use crate::raft::{Index, NodeId, Term};
use crate::safety::history::{Call, HistoryEvent, HistoryRecord, Recorder};

/// Receives the records of a history.
pub(crate) type HistorySink<'a> = &'a mut (dyn FnMut(&HistoryRecord) + Send);

/// Writes client operations as history records, if a sink is set.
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

    /// Records the start of an operation. `call` returns `None` if the history format cannot
    /// represent the operation.
    pub(super) fn invoked(
        &mut self,
        now_us: u64,
        client: usize,
        node: NodeId,
        call: impl FnOnce() -> Option<(Bytes, Call)>,
    ) {
        let Some(sink) = &mut self.sink else { return };
        let Some((key, call)) = call() else {
            self.recorder.skip();
            return;
        };
        while self.clients <= client {
            self.recorder.add_client();
            self.clients += 1;
        }
        if let Some(record) = self.recorder.invoke(to_nanos(now_us), client, key, call, Some(node)) {
            sink(&record);
        }
    }

    /// Records the response that ends an operation for its client.
    pub(super) fn ended(&mut self, now_us: u64, operation: u64, response: &Response) {
        let Some(sink) = &mut self.sink else { return };
        if let Some(record) = self.recorder.end(to_nanos(now_us), operation, history_event(response)) {
            sink(&record);
        }
    }

    /// Ends the operations that are still open when the run is over.
    pub(super) fn close(&mut self, now_us: u64) {
        let Some(sink) = &mut self.sink else { return };
        for record in self.recorder.close(to_nanos(now_us), "the run is over") {
            sink(&record);
        }
    }
}

const fn to_nanos(us: u64) -> u64 {
    us * 1000
}

fn history_event(response: &Response) -> HistoryEvent {
    let answered = |reply: &[u8], term: Option<Term>, index: Index| match KvReply::decode(reply) {
        Ok(reply) => HistoryEvent::from_reply(&reply, term, Some(index)),
        Err(error) => HistoryEvent::Info { reason: format!("the answer cannot be read: {error}") },
    };
    match response {
        Response::Outcome(ClientOutcome::Applied { position, reply }) => {
            answered(reply, Some(position.term), position.index)
        }
        Response::Outcome(ClientOutcome::Value { index, reply }) => answered(reply, None, *index),
        Response::Outcome(ClientOutcome::NotLeader { .. }) => HistoryEvent::Fail { reason: "not leader".to_owned() },
        Response::Outcome(ClientOutcome::Busy { .. }) => HistoryEvent::Fail { reason: "busy".to_owned() },
        Response::Outcome(ClientOutcome::NotApplied { .. }) => HistoryEvent::Fail { reason: "not applied".to_owned() },
        Response::Outcome(ClientOutcome::ReadFailed { .. }) => HistoryEvent::Fail { reason: "not read".to_owned() },
        Response::Outcome(ClientOutcome::Unknown { .. }) => HistoryEvent::Info { reason: "unknown".to_owned() },
        Response::Outcome(ClientOutcome::SessionExpired) => HistoryEvent::Info { reason: "session expired".to_owned() },
        Response::Timeout => HistoryEvent::Info { reason: "timeout".to_owned() },
        Response::Disconnected => HistoryEvent::Info { reason: "the node is gone".to_owned() },
    }
}
