//! Creates well-formed history records.
//!
//! Operation numbers increase, time never goes backward, and each operation completes at most once.
//! A client has at most one open operation, and continues under a new name after an `info`.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Call, HistoryEvent, HistoryRecord};
use crate::raft::NodeId;

#[derive(Clone, Debug)]
struct Client {
    name: u64,
    open: Option<u64>,
}

/// Assigns operation numbers and client names while a history is being recorded.
#[derive(Clone, Debug, Default)]
pub struct Recorder {
    last_op: u64,
    last_t_ns: u64,
    last_name: u64,
    clients: Vec<Client>,
    /// The client of each open operation.
    open: BTreeMap<u64, usize>,
}

impl Recorder {
    pub(crate) fn new() -> Self {
        Self::default()
    }

    /// Adds a client and returns its number, counting from 0.
    pub(crate) fn add_client(&mut self) -> usize {
        let name = self.next_name();
        self.clients.push(Client { name, open: None });
        self.clients.len() - 1
    }

    fn next_name(&mut self) -> u64 {
        self.last_name += 1;
        self.last_name
    }

    fn advance_time(&mut self, t_ns: u64) -> u64 {
        self.last_t_ns = self.last_t_ns.max(t_ns);
        self.last_t_ns
    }

    /// Consumes an operation number without creating a record.
    pub(crate) fn skip(&mut self) {
        self.last_op += 1;
    }

    /// Records an invocation, and must be called before the request is sent. Returns `None` if
    /// there is no such client.
    pub(crate) fn invoke(
        &mut self,
        t_ns: u64,
        client: usize,
        key: Bytes,
        call: Call,
        node: Option<NodeId>,
    ) -> Option<HistoryRecord> {
        // Linearizability checkers allow one open operation per client, so rename a client whose
        // previous operation is still open.
        if self.clients.get(client)?.open.is_some() {
            self.rename(client);
        }
        let t_ns = self.advance_time(t_ns);
        self.last_op += 1;
        let op = self.last_op;
        self.open.insert(op, client);
        let client = self.clients.get_mut(client)?;
        client.open = Some(op);
        Some(HistoryRecord {
            op,
            t_ns,
            event: HistoryEvent::Invoke { client: format!("c{}", client.name), key, call, node },
        })
    }

    /// Records the completion of an operation. Returns `None` if the operation has already
    /// completed.
    pub(crate) fn end(&mut self, t_ns: u64, op: u64, event: HistoryEvent) -> Option<HistoryRecord> {
        let client_index = self.open.remove(&op)?;
        let t_ns = self.advance_time(t_ns);
        let client = self.clients.get_mut(client_index)?;
        if client.open == Some(op) {
            client.open = None;
            if matches!(event, HistoryEvent::Info { .. }) {
                self.rename(client_index);
            }
        }
        Some(HistoryRecord { op, t_ns, event })
    }

    /// Ends the history by completing every open operation with an unknown outcome.
    pub(crate) fn close(&mut self, t_ns: u64, reason: &str) -> Vec<HistoryRecord> {
        let open: Vec<u64> = self.open.keys().copied().collect();
        open.into_iter().filter_map(|op| self.end(t_ns, op, HistoryEvent::Info { reason: reason.to_owned() })).collect()
    }

    fn rename(&mut self, client: usize) {
        let name = self.next_name();
        if let Some(client) = self.clients.get_mut(client) {
            client.name = name;
        }
    }
}
