//! Helpers that build client histories, either step by step or randomly from a correct store.

use std::collections::BTreeMap;

use crate::check::history::{Call, CallResult, HistoryEvent, HistoryRecord, Recorder};
use crate::raft::rng::Rng;
use bytes::Bytes;

/// A builder for a client history.
#[derive(Default)]
pub(crate) struct History {
    recorder: Recorder,
    clients: usize,
    t_ns: u64,
    pub records: Vec<HistoryRecord>,
}

pub(crate) fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub(crate) fn set(value: &str) -> Call {
    Call::Set(bytes(value))
}

pub(crate) fn cas(expected: Option<&str>, new: &str) -> Call {
    Call::Cas { expected: expected.map(bytes), new: bytes(new) }
}

pub(crate) fn value(text: &str) -> CallResult {
    CallResult::Value(Some(bytes(text)))
}

impl History {
    /// Records an invocation by the given client, and returns the operation's number.
    pub(crate) fn invoke(&mut self, client: usize, key: &str, call: Call) -> u64 {
        while self.clients <= client {
            self.recorder.client();
            self.clients += 1;
        }
        self.t_ns += 1;
        let record = self.recorder.invoke(self.t_ns, client, bytes(key), call, None).unwrap();
        let op = record.op;
        self.records.push(record);
        op
    }

    pub(crate) fn end(&mut self, op: u64, event: HistoryEvent) {
        self.t_ns += 1;
        self.records.push(self.recorder.end(self.t_ns, op, event).unwrap());
    }

    pub(crate) fn ok(&mut self, op: u64, result: CallResult) {
        self.end(op, HistoryEvent::Ok { result, term: None, index: None });
    }

    pub(crate) fn fail(&mut self, op: u64) {
        self.end(op, HistoryEvent::Fail { reason: "not the leader".into() });
    }

    pub(crate) fn info(&mut self, op: u64) {
        self.end(op, HistoryEvent::Info { reason: "timeout".into() });
    }

    /// Records an operation that completes before any other starts.
    pub(crate) fn complete(&mut self, key: &str, call: Call, result: CallResult) {
        let op = self.invoke(0, key, call);
        self.ok(op, result);
    }
}

fn apply(store: &mut BTreeMap<Bytes, Bytes>, key: &Bytes, call: &Call) -> CallResult {
    match call {
        Call::Get => CallResult::Value(store.get(key).cloned()),
        Call::Set(value) => {
            store.insert(key.clone(), value.clone());
            CallResult::Done
        }
        Call::Del => CallResult::Bool(store.remove(key).is_some()),
        Call::Cas { expected, new } => {
            let swaps = store.get(key) == expected.as_ref();
            if swaps {
                store.insert(key.clone(), new.clone());
            }
            CallResult::Bool(swaps)
        }
        Call::Incr(delta) => {
            let old = store.get(key).map_or(0, |value| str::from_utf8(value).unwrap().parse().unwrap());
            store.insert(key.clone(), bytes(&i64::to_string(&(old + delta))));
            CallResult::Number(old + delta)
        }
    }
}

struct Open {
    op: u64,
    key: Bytes,
    call: Call,
    applied: Option<CallResult>,
}

/// Generates a random linearizable history, switching to a new key every `ops_per_key` operations.
/// About `unknown` in 1,000 operations have an unknown outcome. Some of those take effect later,
/// and some never do.
pub(crate) fn random_history(
    seed: u64,
    operations: u64,
    clients: usize,
    ops_per_key: u64,
    unknown: u64,
) -> Vec<HistoryRecord> {
    let mut rng = Rng::new(seed);
    let mut history = History::default();
    let mut store = BTreeMap::new();
    let mut open: Vec<Option<Open>> = (0..clients).map(|_| None).collect();
    let mut late: Vec<(Bytes, Call)> = Vec::new();
    let mut invoked = 0;
    while invoked < operations || open.iter().any(Option::is_some) {
        if !late.is_empty() && rng.chance(1, 40) {
            let (key, call) = late.swap_remove(rng.below(late.len() as u64) as usize);
            if rng.chance(1, 2) {
                apply(&mut store, &key, &call);
            }
        }
        let client = rng.below(clients as u64) as usize;
        match &mut open[client] {
            None if invoked < operations => {
                invoked += 1;
                let generation = invoked / ops_per_key;
                let number = generation.is_multiple_of(4);
                let key = bytes(&format!("k{generation}"));
                let known = store.get(&key).cloned();
                let call = match rng.below(10) {
                    0..=2 if number => Call::Incr(invoked.cast_signed()),
                    0..=2 => set(&format!("v{invoked}")),
                    3..=4 if !number => Call::Cas { expected: known, new: bytes(&format!("v{invoked}")) },
                    5 => Call::Del,
                    _ => Call::Get,
                };
                let op = history.invoke(client, &format!("k{generation}"), call.clone());
                open[client] = Some(Open { op, key, call, applied: None });
            }
            None => {}
            Some(Open { op, .. }) if rng.chance(unknown, 2_000) => {
                history.info(*op);
                let Open { key, call, applied, .. } = open[client].take().unwrap();
                if applied.is_none() {
                    late.push((key, call));
                }
            }
            Some(Open { key, call, applied: applied @ None, .. }) => *applied = Some(apply(&mut store, key, call)),
            Some(_) => {
                let Open { op, applied, .. } = open[client].take().unwrap();
                history.ok(op, applied.unwrap());
            }
        }
    }
    history.records
}
