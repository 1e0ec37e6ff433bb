//! The client history of one key, stored compactly until the drill checks it.
//!
//! A drill at its limits makes 1.7 million operations. A history is linearizable exactly if the
//! history of each key is, so only one key at a time is expanded for the check.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::safety::Violation;
use crate::safety::clients::check_history;
use crate::safety::history::{Call, CallResult, HistoryEvent, HistoryRecord};
use crate::util::codec;

/// The initial buffer size, which fits the typical 200 operations on a key. Growing thousands of
/// buffers in small steps would fragment the heap.
const INITIAL_CAPACITY: usize = 2 << 10;

/// The parts of a [`HistoryEvent`] that the linearizability check needs. Timestamps are omitted
/// because the order of events is sufficient.
#[derive(Serialize, Deserialize)]
enum StoredEvent {
    // Compact variants for the common case: a client name such as `c7`, and a decimal value. The
    // value is stored as the difference from the previous one.
    Get { client: u64 },
    Set { client: u64, value: i64 },
    Read { value: i64 },
    // All other events are stored in full.
    Invoke { client: String, call: Call },
    Ok(CallResult),
    Fail,
    Unknown,
}

/// Encodes each number of a sequence as the difference from the previous number.
#[derive(Clone, Copy, Debug, Default)]
struct DeltaCodec(u64);

impl DeltaCodec {
    const fn encode(&mut self, number: u64) -> i64 {
        number.wrapping_sub(std::mem::replace(&mut self.0, number)).cast_signed()
    }

    const fn decode(&mut self, difference: i64) -> u64 {
        self.0 = self.0.wrapping_add_signed(difference);
        self.0
    }
}

/// Parses a decimal number, but only if formatting the number gives the same text.
fn decimal(text: &[u8]) -> Option<u64> {
    str::from_utf8(text).ok()?.parse().ok().filter(|number: &u64| number.to_string().as_bytes() == text)
}

impl StoredEvent {
    fn new(event: HistoryEvent, values: &mut DeltaCodec) -> Self {
        match event {
            HistoryEvent::Invoke { client, call, .. } => {
                match (client.as_bytes().strip_prefix(b"c").and_then(decimal), &call) {
                    (Some(client), Call::Get) => Self::Get { client },
                    (Some(client), Call::Set(value)) if let Some(value) = decimal(value) => {
                        Self::Set { client, value: values.encode(value) }
                    }
                    _ => Self::Invoke { client, call },
                }
            }
            HistoryEvent::Ok { result: CallResult::Value(Some(ref value)), .. } if let Some(value) = decimal(value) => {
                Self::Read { value: values.encode(value) }
            }
            HistoryEvent::Ok { result, .. } => Self::Ok(result),
            HistoryEvent::Fail { .. } => Self::Fail,
            HistoryEvent::Info { .. } => Self::Unknown,
        }
    }

    fn expand(self, key: &Bytes, values: &mut DeltaCodec) -> HistoryEvent {
        let invoke = |client, call| HistoryEvent::Invoke { client, key: key.clone(), call, node: None };
        let ok = |result| HistoryEvent::Ok { result, term: None, index: None };
        let mut text = |difference| Bytes::from(values.decode(difference).to_string());
        match self {
            Self::Get { client } => invoke(format!("c{client}"), Call::Get),
            Self::Set { client, value } => invoke(format!("c{client}"), Call::Set(text(value))),
            Self::Read { value } => ok(CallResult::Value(Some(text(value)))),
            Self::Invoke { client, call } => invoke(client, call),
            Self::Ok(result) => ok(result),
            Self::Fail => HistoryEvent::Fail { reason: String::new() },
            Self::Unknown => HistoryEvent::Info { reason: String::new() },
        }
    }
}

/// All events on one key, in about 8 bytes per operation.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyHistory {
    /// The encoded events. Each is a delta-encoded operation number followed by a [`StoredEvent`].
    events: Vec<u8>,
    ops: DeltaCodec,
    values: DeltaCodec,
}

impl KeyHistory {
    pub(crate) fn push(&mut self, record: HistoryRecord) {
        let stored = (self.ops.encode(record.op), StoredEvent::new(record.event, &mut self.values));
        let bytes = codec::encode(&stored).expect("a reply is smaller than the codec's limit");
        if self.events.capacity() == 0 {
            self.events.reserve_exact(INITIAL_CAPACITY);
        }
        self.events.extend(bytes);
    }

    fn records(&self, key: &Bytes) -> Vec<HistoryRecord> {
        let mut rest = self.events.as_slice();
        let mut records = Vec::new();
        let mut ops = DeltaCodec::default();
        let mut values = DeltaCodec::default();
        while !rest.is_empty() {
            let (op, event): (i64, StoredEvent) = codec::decode_next(&mut rest).expect("`push` encoded it");
            records.push(HistoryRecord { op: ops.decode(op), t_ns: 0, event: event.expand(key, &mut values) });
        }
        records
    }

    /// Returns the values of all acknowledged writes.
    pub(crate) fn acknowledged(&self) -> Vec<Bytes> {
        let mut written = BTreeMap::new();
        let mut acknowledged = Vec::new();
        for HistoryRecord { op, event, .. } in self.records(&Bytes::new()) {
            if let HistoryEvent::Invoke { call: Call::Set(value), .. } = event {
                written.insert(op, value);
            } else if matches!(event, HistoryEvent::Ok { .. }) {
                acknowledged.extend(written.remove(&op));
            }
        }
        acknowledged
    }
}

/// Checks each key's history for linearizability. Returns the number of keys that remain undecided
/// because the checker reached its search limit.
pub(crate) fn check_all(histories: impl IntoIterator<Item = (Bytes, KeyHistory)>) -> Result<usize, Violation> {
    histories.into_iter().map(|(key, history)| Ok(check_history(&history.records(&key))?.undecided.len())).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_uses_at_most_10_bytes_per_operation() {
        let mut history = KeyHistory::default();
        for op in (1_680_000_u64..).step_by(128).take(200) {
            let client = "c64".into();
            let key = "k".repeat(70).into();
            let call = Call::Set((op / 2).to_string().into());
            let done = HistoryEvent::Ok { result: CallResult::Done, term: None, index: None };
            for event in [HistoryEvent::Invoke { client, key, call, node: None }, done] {
                history.push(HistoryRecord { op, t_ns: op * 500_000, event });
            }
        }
        assert!(history.events.len() <= 200 * 10, "{}", history.events.len());
    }
}
