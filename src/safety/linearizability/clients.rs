//! Checks a recorded history of client operations for linearizability, one key at a time (paper
//! §8).
//!
//! The records are in time order, and no key exists at the start. An operation that ends with
//! `info`, or never ends, may take effect at any later time or not at all. An operation that ends
//! with `fail` must never take effect.
//!
//! Only invocations and results are used, not terms or indexes. The search for each key is bounded,
//! and keys that exceed the bound are listed in the summary.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::wing_gong::{self, KeyEffect, KeyOperation, SearchResult};
use crate::safety::history::{Call, CallResult, HistoryEvent, HistoryRecord};
use crate::safety::{Property, Violation};
use crate::util::text::sanitize;

/// The maximum number of search steps for one key.
pub(crate) const STEPS_MAX: usize = 200_000;

/// The maximum number of operations listed in a violation's evidence.
const LISTED_OPERATIONS_MAX: usize = 8;

/// Statistics about a history in which no violation was found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    pub operations: u64,
    /// The number of operations that took effect.
    pub ok: u64,
    /// The number of operations that had no effect.
    pub fail: u64,
    /// The number of operations with an unknown outcome, including those that never ended.
    pub info: u64,
    /// The number of keys whose operations are linearizable.
    pub linearizable: u64,
    /// The keys for which the search reached its step limit without a result.
    pub undecided: Vec<Bytes>,
}

/// How an operation ended. `position` locates its completion record in the history.
enum Completion {
    Ok { position: u64, result: CallResult },
    Fail,
    Unknown,
}

struct Operation {
    op: u64,
    client: String,
    key: Bytes,
    call: Call,
    /// The position of the invocation record in the history. Positions are unique, so they are used
    /// instead of timestamps to order operations.
    invoked: u64,
    end: Option<Completion>,
}

fn malformed(evidence: String) -> Violation {
    Violation { property: Property::Outcomes, evidence }
}

/// Checks a history. Fails with [`Property::Outcomes`] if the history is malformed, or with
/// [`Property::Linearizability`] if a key's operations are not linearizable. The evidence lists the
/// operations involved.
pub fn check_history(records: &[HistoryRecord]) -> Result<Summary, Violation> {
    check_history_with_limit(records, STEPS_MAX)
}

/// Like [`check_history`], but with at most `steps_max` search steps per key.
pub(crate) fn check_history_with_limit(records: &[HistoryRecord], steps_max: usize) -> Result<Summary, Violation> {
    let operations = pair_records(records)?;
    let mut summary = Summary { operations: operations.len() as u64, ..Summary::default() };
    let mut keys: BTreeMap<&Bytes, Vec<&Operation>> = BTreeMap::new();
    for operation in &operations {
        match &operation.end {
            Some(Completion::Ok { .. }) => summary.ok += 1,
            Some(Completion::Fail) => summary.fail += 1,
            Some(Completion::Unknown) | None => summary.info += 1,
        }
        keys.entry(&operation.key).or_default().push(operation);
    }
    for (key, operations_on_key) in keys {
        let key_operations: Vec<KeyOperation> = operations_on_key
            .iter()
            .map(|operation| to_key_operation(operation))
            .collect::<Result<Vec<_>, _>>()?
            .into_iter()
            .flatten()
            .collect();
        match wing_gong::search(&key_operations, steps_max) {
            SearchResult::Linearizable => summary.linearizable += 1,
            SearchResult::Undecided => summary.undecided.push(key.clone()),
            SearchResult::Impossible(stuck) => {
                let evidence = evidence(key, &operations_on_key, &stuck);
                return Err(Violation { property: Property::Linearizability, evidence });
            }
        }
    }
    Ok(summary)
}

/// Pairs each invocation with its completion, and checks that the history is well-formed.
fn pair_records(records: &[HistoryRecord]) -> Result<Vec<Operation>, Violation> {
    let mut operations: Vec<Operation> = Vec::new();
    let mut positions: BTreeMap<u64, usize> = BTreeMap::new();
    let mut open_by_client: BTreeMap<String, u64> = BTreeMap::new();
    let mut retired: BTreeSet<String> = BTreeSet::new();
    let mut last_t_ns = 0;
    for (position, HistoryRecord { op, t_ns, event }) in records.iter().enumerate() {
        if *t_ns < last_t_ns {
            return Err(malformed(format!("time goes back at operation {op}, from {last_t_ns} to {t_ns}")));
        }
        last_t_ns = *t_ns;
        if let HistoryEvent::Invoke { client, key, call, .. } = event {
            if operations.last().is_some_and(|last| last.op >= *op) {
                return Err(malformed(format!("operation {op} is invoked after a higher one, or twice")));
            }
            let name = || sanitize(client.as_bytes());
            if retired.contains(client) {
                return Err(malformed(format!("{} invokes operation {op} after an info", name())));
            }
            if let Some(other) = open_by_client.insert(client.clone(), *op) {
                return Err(malformed(format!("{} invokes operation {op} while {other} is open", name())));
            }
            positions.insert(*op, operations.len());
            let client = client.clone();
            let key = key.clone();
            let call = call.clone();
            operations.push(Operation { op: *op, client, key, call, invoked: position as u64, end: None });
            continue;
        }
        let operation = positions.get(op).and_then(|position| operations.get_mut(*position));
        let Some(operation) = operation else {
            return Err(malformed(format!("operation {op} ends without an invoke")));
        };
        if operation.end.is_some() {
            return Err(malformed(format!("operation {op} ends twice")));
        }
        open_by_client.remove(&operation.client);
        operation.end = Some(match event {
            HistoryEvent::Ok { result, .. } => Completion::Ok { position: position as u64, result: result.clone() },
            HistoryEvent::Fail { .. } => Completion::Fail,
            HistoryEvent::Info { .. } | HistoryEvent::Invoke { .. } => {
                retired.insert(operation.client.clone());
                Completion::Unknown
            }
        });
    }
    Ok(operations)
}

/// Converts an operation for the search. Returns `None` for a failed operation or a read without a
/// result.
fn to_key_operation(operation: &Operation) -> Result<Option<KeyOperation>, Violation> {
    let (returned, result) = match &operation.end {
        Some(Completion::Fail) => return Ok(None),
        Some(Completion::Ok { position, result }) => (Some(*position), Some(result)),
        Some(Completion::Unknown) | None => (None, None),
    };
    let wrong =
        || malformed(format!("operation {} ({}) has a result of the wrong type", operation.op, operation.call.name()));
    let effect = effect(&operation.call, result).map_err(|WrongResult| wrong())?;
    Ok(effect.map(|effect| KeyOperation { invoked: operation.invoked, returned, effect }))
}

/// The error for a result whose type does not match its operation.
pub(super) struct WrongResult;

/// Returns an operation's effect on its key, or its possible effect if the result is unknown.
/// Returns `None` for a read without a result.
pub(super) fn effect(call: &Call, result: Option<&CallResult>) -> Result<Option<KeyEffect>, WrongResult> {
    let flag = |result: Option<&CallResult>| match result {
        None => Ok(None),
        Some(CallResult::Bool(flag)) => Ok(Some(*flag)),
        Some(CallResult::Done | CallResult::Value(_) | CallResult::Number(_)) => Err(WrongResult),
    };
    Ok(Some(match (call, result) {
        (Call::Get, None) => return Ok(None),
        (Call::Get, Some(CallResult::Value(value))) => KeyEffect::Get(value.clone()),
        (Call::Set(value), None | Some(CallResult::Done)) => KeyEffect::Set(value.clone()),
        (Call::Del, result) => KeyEffect::Delete(flag(result)?),
        (Call::Cas { expected, new }, result) => {
            KeyEffect::Cas { expected: expected.clone(), new: new.clone(), swapped: flag(result)? }
        }
        (Call::Incr(delta), None) => KeyEffect::Incr { delta: *delta, sum: None },
        (Call::Incr(delta), Some(CallResult::Number(sum))) => KeyEffect::Incr { delta: *delta, sum: Some(Some(*sum)) },
        // The result of an increment is stored as a string if an `f64` cannot represent it exactly.
        (Call::Incr(delta), Some(CallResult::Value(Some(text)))) => {
            let sum = str::from_utf8(text).ok().and_then(|text| text.parse().ok()).ok_or(WrongResult)?;
            KeyEffect::Incr { delta: *delta, sum: Some(Some(sum)) }
        }
        (Call::Get | Call::Set(_) | Call::Incr(_), Some(_)) => return Err(WrongResult),
    }))
}

pub(super) fn format_value(bytes: Option<&Bytes>) -> String {
    bytes.map_or_else(|| "null".to_owned(), |bytes| format!("`{}`", sanitize(bytes)))
}

fn describe(operation: &Operation) -> String {
    let request = match &operation.call {
        Call::Get | Call::Del => operation.call.name().to_owned(),
        Call::Set(value) => format!("set {}", format_value(Some(value))),
        Call::Cas { expected, new } => {
            format!("cas {} to {}", format_value(expected.as_ref()), format_value(Some(new)))
        }
        Call::Incr(delta) => format!("incr {delta}"),
    };
    let ended = match &operation.end {
        Some(Completion::Ok { result: CallResult::Done, .. }) => "ok".to_owned(),
        Some(Completion::Ok { result: CallResult::Value(value), .. }) => format!("ok {}", format_value(value.as_ref())),
        Some(Completion::Ok { result: CallResult::Bool(flag), .. }) => format!("ok {flag}"),
        Some(Completion::Ok { result: CallResult::Number(number), .. }) => format!("ok {number}"),
        Some(Completion::Fail) => "fail".to_owned(),
        Some(Completion::Unknown) | None => "unknown".to_owned(),
    };
    format!("operation {} of {} ({request}: {ended})", operation.op, sanitize(operation.client.as_bytes()))
}

/// Describes the operations that could not be linearized, along with the writes whose values they
/// read.
fn evidence(key: &Bytes, all: &[&Operation], stuck: &[KeyOperation]) -> String {
    let find = |wanted: &KeyOperation| all.iter().find(|operation| operation.invoked == wanted.invoked);
    let completed = stuck.iter().filter(|operation| operation.returned.is_some()).filter_map(find);
    let mut descriptions: Vec<String> =
        completed.clone().take(LISTED_OPERATIONS_MAX).map(|operation| describe(operation)).collect();
    for operation in completed.take(LISTED_OPERATIONS_MAX) {
        let Some(Completion::Ok { result: CallResult::Value(Some(value)), .. }) = &operation.end else { continue };
        let mut writers = all.iter().filter(|other| match &other.call {
            Call::Set(new) | Call::Cas { new, .. } => new == value,
            Call::Get | Call::Del | Call::Incr(_) => false,
        });
        match (writers.next(), all.iter().any(|other| matches!(other.call, Call::Incr(_)))) {
            (Some(writer), _) => {
                descriptions.push(format!("{} was written by {}", format_value(Some(value)), describe(writer)));
            }
            (None, false) => descriptions.push(format!("no operation wrote {}", format_value(Some(value)))),
            (None, true) => {}
        }
    }
    let key = sanitize(key);
    format!("the operations on key `{key}` are not linearizable: no order explains {}", descriptions.join("; "))
}
