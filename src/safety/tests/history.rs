//! Tests of the linearizability checker for recorded client histories.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::raft::rng::Rng;
use crate::safety::clients::{Summary, check_history, check_history_with_limit};
use crate::safety::history::{Call, CallResult, HistoryEvent, HistoryRecord, Recorder};
use crate::safety::{Property, Violation};

/// A builder for a client history.
#[derive(Default)]
struct History {
    recorder: Recorder,
    clients: usize,
    t_ns: u64,
    records: Vec<HistoryRecord>,
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn set(value: &str) -> Call {
    Call::Set(bytes(value))
}

fn cas(expected: Option<&str>, new: &str) -> Call {
    Call::Cas { expected: expected.map(bytes), new: bytes(new) }
}

fn value(text: &str) -> CallResult {
    CallResult::Value(Some(bytes(text)))
}

impl History {
    /// Records an invocation by the given client, and returns the operation's number.
    fn invoke(&mut self, client: usize, key: &str, call: Call) -> u64 {
        while self.clients <= client {
            self.recorder.add_client();
            self.clients += 1;
        }
        self.t_ns += 1;
        let record = self.recorder.invoke(self.t_ns, client, bytes(key), call, None).unwrap();
        let op = record.op;
        self.records.push(record);
        op
    }

    fn end(&mut self, op: u64, event: HistoryEvent) {
        self.t_ns += 1;
        self.records.push(self.recorder.end(self.t_ns, op, event).unwrap());
    }

    fn ok(&mut self, op: u64, result: CallResult) {
        self.end(op, HistoryEvent::Ok { result, term: None, index: None });
    }

    fn fail(&mut self, op: u64) {
        self.end(op, HistoryEvent::Fail { reason: "not the leader".into() });
    }

    fn info(&mut self, op: u64) {
        self.end(op, HistoryEvent::Info { reason: "timeout".into() });
    }

    /// Records an operation that completes before any other starts.
    fn complete(&mut self, key: &str, call: Call, result: CallResult) {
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

struct OpenOperation {
    op: u64,
    key: Bytes,
    call: Call,
    applied: Option<CallResult>,
}

/// Generates a random linearizable history, switching to a new key every `ops_per_key` operations.
/// About `unknown` in 1,000 operations have an unknown outcome. Some of those take effect later,
/// and some never do.
fn random_history(seed: u64, operations: u64, clients: usize, ops_per_key: u64, unknown: u64) -> Vec<HistoryRecord> {
    let mut rng = Rng::new(seed);
    let mut history = History::default();
    let mut store = BTreeMap::new();
    let mut open: Vec<Option<OpenOperation>> = (0..clients).map(|_| None).collect();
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
                let is_counter = generation.is_multiple_of(4);
                let key = bytes(&format!("k{generation}"));
                let current = store.get(&key).cloned();
                let call = match rng.below(10) {
                    0..=2 if is_counter => Call::Incr(invoked.cast_signed()),
                    0..=2 => set(&format!("v{invoked}")),
                    3..=4 if !is_counter => Call::Cas { expected: current, new: bytes(&format!("v{invoked}")) },
                    5 => Call::Del,
                    _ => Call::Get,
                };
                let op = history.invoke(client, &format!("k{generation}"), call.clone());
                open[client] = Some(OpenOperation { op, key, call, applied: None });
            }
            None => {}
            Some(OpenOperation { op, .. }) if rng.chance(unknown, 2_000) => {
                history.info(*op);
                let OpenOperation { key, call, applied, .. } = open[client].take().unwrap();
                if applied.is_none() {
                    late.push((key, call));
                }
            }
            Some(OpenOperation { key, call, applied: applied @ None, .. }) => {
                *applied = Some(apply(&mut store, key, call));
            }
            Some(_) => {
                let OpenOperation { op, applied, .. } = open[client].take().unwrap();
                history.ok(op, applied.unwrap());
            }
        }
    }
    history.records
}

/// Asserts that the history is not linearizable, and returns the evidence.
fn assert_violation(history: &History) -> String {
    let Violation { property, evidence } = check_history(&history.records).unwrap_err();
    assert_eq!(property, Property::Linearizability, "{evidence}");
    evidence
}

fn assert_linearizable(history: &History) -> Summary {
    let summary = check_history(&history.records).unwrap_or_else(|violation| panic!("{violation}"));
    assert_eq!(summary.undecided, Vec::<Bytes>::new());
    summary
}

/// Builds a history of two acknowledged writes, followed by a read with the given result.
fn two_writes_then(read: CallResult) -> History {
    let mut history = History::default();
    history.complete("x", set("a"), CallResult::Done);
    history.complete("x", set("b"), CallResult::Done);
    history.complete("x", Call::Get, read);
    history
}

#[test]
fn sequential_history_passes_and_operations_are_counted() {
    let mut history = two_writes_then(value("b"));
    history.complete("y", Call::Incr(3), CallResult::Number(3));
    history.complete("y", Call::Incr(i64::MAX - 3), value("9223372036854775807"));
    let op = history.invoke(1, "x", set("c"));
    history.fail(op);
    history.invoke(1, "x", set("d"));
    let summary = assert_linearizable(&history);
    assert_eq!(summary, Summary { operations: 7, ok: 5, fail: 1, info: 1, linearizable: 2, undecided: Vec::new() });
}

#[test]
fn stale_read_violation_lists_the_operations_involved() {
    let evidence = assert_violation(&two_writes_then(value("a")));
    assert_eq!(
        evidence,
        "the operations on key `x` are not linearizable: no order explains operation 3 of c1 (get: ok `a`); \
         `a` was written by operation 1 of c1 (set `a`: ok)"
    );
}

#[test]
fn history_check_detects_lost_acknowledged_write() {
    let evidence = assert_violation(&two_writes_then(CallResult::Value(None)));
    assert!(evidence.contains("operation 3 of c1 (get: ok null)"), "{evidence}");
}

#[test]
fn history_check_detects_read_of_value_never_written() {
    let evidence = assert_violation(&two_writes_then(value("\u{1b}[2J")));
    assert!(evidence.ends_with("no operation wrote `\\x1b[2J`"), "{evidence}");
}

#[test]
fn write_with_unknown_outcome_may_take_effect_later() {
    let mut history = History::default();
    let op = history.invoke(1, "x", set("late"));
    history.info(op);
    history.complete("x", set("a"), CallResult::Done);
    history.complete("x", Call::Get, value("a"));
    history.complete("x", Call::Get, value("late"));
    assert_linearizable(&history);
    // A read has now seen "late" overwrite "a", so reading "a" again is a violation.
    history.complete("x", Call::Get, value("a"));
    assert_violation(&history);
}

#[test]
fn history_is_valid_if_write_with_unknown_outcome_is_never_applied() {
    let mut history = History::default();
    for _ in 0..10 {
        let op = history.invoke(1, "x", set("never"));
        history.info(op);
    }
    history.complete("x", set("a"), CallResult::Done);
    history.complete("x", Call::Get, value("a"));
    assert_linearizable(&history);
}

#[test]
fn write_with_unknown_outcome_cannot_apply_before_invocation() {
    let mut history = History::default();
    history.complete("x", Call::Get, value("early"));
    let op = history.invoke(1, "x", set("early"));
    history.info(op);
    assert_violation(&history);
}

#[test]
fn history_check_detects_read_of_failed_write() {
    let mut history = History::default();
    let op = history.invoke(1, "x", set("ghost"));
    history.fail(op);
    history.complete("x", Call::Get, CallResult::Value(None));
    assert_linearizable(&history);
    history.complete("x", Call::Get, value("ghost"));
    let evidence = assert_violation(&history);
    assert!(evidence.ends_with("`ghost` was written by operation 1 of c2 (set `ghost`: fail)"), "{evidence}");
}

#[test]
fn history_check_detects_impossible_cas_result() {
    let mut history = History::default();
    history.complete("x", cas(None, "a"), CallResult::Bool(true));
    history.complete("x", cas(Some("a"), "b"), CallResult::Bool(true));
    assert_linearizable(&history);
    for (expected, swapped) in [(Some("a"), true), (None, true), (Some("b"), false)] {
        let mut history = two_writes_then(value("b"));
        history.complete("x", cas(expected, "c"), CallResult::Bool(swapped));
        assert_violation(&history);
    }
}

#[test]
fn history_check_detects_impossible_increment_result() {
    let mut history = History::default();
    let first = history.invoke(0, "n", Call::Incr(5));
    let second = history.invoke(1, "n", Call::Incr(7));
    history.ok(second, CallResult::Number(7));
    history.ok(first, CallResult::Number(12));
    assert_linearizable(&history);
    // This value would mean that the increment by 5 was applied twice.
    history.complete("n", Call::Get, value("17"));
    assert_violation(&history);
}

#[test]
fn history_check_detects_successful_delete_of_missing_key() {
    let mut history = History::default();
    history.complete("x", Call::Del, CallResult::Bool(false));
    history.complete("x", set("a"), CallResult::Done);
    history.complete("x", Call::Del, CallResult::Bool(true));
    assert_linearizable(&history);
    history.complete("x", Call::Del, CallResult::Bool(true));
    assert_violation(&history);
}

#[test]
fn history_check_treats_each_key_independently() {
    let mut history = two_writes_then(value("b"));
    history.complete("y", Call::Get, CallResult::Value(None));
    assert_eq!(assert_linearizable(&history).linearizable, 2);
    history.complete("y", Call::Get, value("b"));
    assert!(assert_violation(&history).contains("key `y`"));
}

#[test]
fn history_check_rejects_malformed_histories() {
    let call = |op, client: &str| HistoryRecord {
        op,
        t_ns: 5,
        event: HistoryEvent::Invoke { client: client.into(), key: bytes("x"), call: set("a"), node: None },
    };
    let end = |op, event| HistoryRecord { op, t_ns: 5, event };
    let ok = |op, result| end(op, HistoryEvent::Ok { result, term: None, index: None });
    let info = |op| end(op, HistoryEvent::Info { reason: String::new() });
    let early = HistoryRecord { t_ns: 4, ..call(2, "c2") };
    for (records, evidence) in [
        (vec![ok(1, CallResult::Done)], "operation 1 ends without an invoke"),
        (vec![call(1, "c1"), ok(1, CallResult::Done), info(1)], "operation 1 ends twice"),
        (vec![call(1, "c1"), call(2, "c1")], "c1 invokes operation 2 while 1 is open"),
        (vec![call(1, "c1"), info(1), call(2, "c1")], "c1 invokes operation 2 after an info"),
        (vec![call(2, "c1"), call(1, "c2")], "operation 1 is invoked after a higher one, or twice"),
        (vec![call(1, "c1"), early], "time goes back at operation 2, from 5 to 4"),
        (vec![call(1, "c1"), ok(1, CallResult::Bool(true))], "operation 1 (set) has a result of the wrong type"),
    ] {
        let violation = check_history(&records).expect_err(evidence);
        assert_eq!((violation.property, violation.evidence.as_str()), (Property::Outcomes, evidence));
    }
}

#[test]
#[ignore = "slow"]
fn long_history_is_checked_within_search_step_limit() {
    for unknown in [0, 20, 100] {
        let records = random_history(7 + unknown, 20_000, 8, 400, unknown);
        let summary = check_history(&records).unwrap_or_else(|violation| panic!("{violation}"));
        assert_eq!((summary.operations, summary.undecided.len()), (20_000, 0), "{unknown}: {summary:?}");
    }
}

#[test]
fn detects_one_stale_read_in_long_history() {
    for seed in 0..4 {
        let mut records = random_history(seed, 4_000, 8, 400, 20);
        // Inject a stale read on a key from the middle of the history. The key's last read now
        // returns the first value written to it, which was overwritten long before.
        let key_of = |record: &HistoryRecord| match &record.event {
            HistoryEvent::Invoke { key, .. } => Some(key.clone()),
            _ => None,
        };
        let key = bytes("k5");
        let first = records.iter().find_map(|record| match &record.event {
            HistoryEvent::Invoke { key: written_key, call: Call::Set(value), .. } if *written_key == key => {
                Some(value.clone())
            }
            _ => None,
        });
        let is_read = |record: &&HistoryRecord| {
            key_of(record).as_ref() == Some(&key)
                && matches!(&record.event, HistoryEvent::Invoke { call: Call::Get, .. })
        };
        let reads: Vec<u64> = records.iter().filter(is_read).map(|record| record.op).collect();
        let last = records.iter_mut().rev().find_map(|record| match &mut record.event {
            HistoryEvent::Ok { result: CallResult::Value(value), .. } if reads.contains(&record.op) => Some(value),
            _ => None,
        });
        *last.unwrap() = first;
        let violation = check_history(&records).unwrap_err();
        assert!(violation.evidence.contains("key `k5`"), "{violation}");
    }
}

#[test]
fn history_summary_lists_keys_that_hit_step_limit() {
    let records = random_history(1, 800, 8, 400, 0);
    let summary = check_history_with_limit(&records, 50).unwrap();
    assert_eq!((summary.linearizable, summary.undecided), (1, vec![bytes("k0"), bytes("k1")]));
}
