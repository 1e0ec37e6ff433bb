//! The judge of histories that somebody else has recorded: what it lets pass, and what it does not.

use crate::check::clients::{Summary, judge, judge_within};
use crate::check::history::{Call, CallResult, HistoryEvent, HistoryRecord};
use crate::check::{Property, Violation};
use bytes::Bytes;

use crate::check::tests::histories::{History, bytes, cas, drawn, set, value};

/// The evidence against a history that cannot be.
fn wrong(history: &History) -> String {
    let Violation { property, evidence } = judge(&history.records).expect_err("it cannot be");
    assert_eq!(property, Property::Linearizability, "{evidence}");
    evidence
}

fn fine(history: &History) -> Summary {
    let summary = judge(&history.records).unwrap_or_else(|violation| panic!("{violation}"));
    assert_eq!(summary.too_hard, Vec::<Bytes>::new());
    summary
}

/// Two acknowledged writes, and then what a read says.
fn two_writes_then(read: CallResult) -> History {
    let mut history = History::default();
    history.did("x", set("a"), CallResult::Done);
    history.did("x", set("b"), CallResult::Done);
    history.did("x", Call::Get, read);
    history
}

#[test]
fn a_history_in_order_passes_and_is_counted() {
    let mut history = two_writes_then(value("b"));
    history.did("y", Call::Incr(3), CallResult::Number(3));
    history.did("y", Call::Incr(i64::MAX - 3), value("9223372036854775807"));
    let op = history.invoke(1, "x", set("c"));
    history.fail(op);
    history.invoke(1, "x", set("d"));
    let summary = fine(&history);
    assert_eq!(summary, Summary { operations: 7, ok: 5, fail: 1, info: 1, linearizable: 2, too_hard: Vec::new() });
}

#[test]
fn a_stale_read_is_caught_and_its_operations_are_named() {
    let evidence = wrong(&two_writes_then(value("a")));
    assert_eq!(
        evidence,
        "the operations on key `x` are not linearizable: no order explains operation 3 of c1 (get: ok `a`); \
         `a` was written by operation 1 of c1 (set `a`: ok)"
    );
}

#[test]
fn a_lost_acknowledged_write_is_caught() {
    let evidence = wrong(&two_writes_then(CallResult::Value(None)));
    assert!(evidence.contains("operation 3 of c1 (get: ok null)"), "{evidence}");
}

#[test]
fn a_value_that_nobody_wrote_is_caught() {
    let evidence = wrong(&two_writes_then(value("\u{1b}[2J")));
    assert!(evidence.ends_with("no operation wrote `\\x1b[2J`"), "{evidence}");
}

#[test]
fn an_unknown_write_may_appear_later() {
    let mut history = History::default();
    let op = history.invoke(1, "x", set("late"));
    history.info(op);
    history.did("x", set("a"), CallResult::Done);
    history.did("x", Call::Get, value("a"));
    history.did("x", Call::Get, value("late"));
    fine(&history);
    // Once it has been seen, it has taken effect, and does so only once.
    history.did("x", Call::Get, value("a"));
    wrong(&history);
}

#[test]
fn an_unknown_write_may_never_appear() {
    let mut history = History::default();
    for _ in 0..10 {
        let op = history.invoke(1, "x", set("never"));
        history.info(op);
    }
    history.did("x", set("a"), CallResult::Done);
    history.did("x", Call::Get, value("a"));
    fine(&history);
}

#[test]
fn an_unknown_write_does_not_appear_before_it_was_asked_for() {
    let mut history = History::default();
    history.did("x", Call::Get, value("early"));
    let op = history.invoke(1, "x", set("early"));
    history.info(op);
    wrong(&history);
}

#[test]
fn a_failed_write_that_appears_is_caught() {
    let mut history = History::default();
    let op = history.invoke(1, "x", set("ghost"));
    history.fail(op);
    history.did("x", Call::Get, CallResult::Value(None));
    fine(&history);
    history.did("x", Call::Get, value("ghost"));
    let evidence = wrong(&history);
    assert!(evidence.ends_with("`ghost` was written by operation 1 of c2 (set `ghost`: fail)"), "{evidence}");
}

#[test]
fn a_swap_that_cannot_have_been_is_caught() {
    let mut history = History::default();
    history.did("x", cas(None, "a"), CallResult::Yes(true));
    history.did("x", cas(Some("a"), "b"), CallResult::Yes(true));
    fine(&history);
    for (expected, swapped) in [(Some("a"), true), (None, true), (Some("b"), false)] {
        let mut history = two_writes_then(value("b"));
        history.did("x", cas(expected, "c"), CallResult::Yes(swapped));
        wrong(&history);
    }
}

#[test]
fn a_sum_that_cannot_have_been_is_caught() {
    let mut history = History::default();
    let (first, second) = (history.invoke(0, "n", Call::Incr(5)), history.invoke(1, "n", Call::Incr(7)));
    history.ok(second, CallResult::Number(7));
    history.ok(first, CallResult::Number(12));
    fine(&history);
    // Counted twice.
    history.did("n", Call::Get, value("17"));
    wrong(&history);
}

#[test]
fn a_deletion_of_what_is_not_there_is_caught() {
    let mut history = History::default();
    history.did("x", Call::Del, CallResult::Yes(false));
    history.did("x", set("a"), CallResult::Done);
    history.did("x", Call::Del, CallResult::Yes(true));
    fine(&history);
    history.did("x", Call::Del, CallResult::Yes(true));
    wrong(&history);
}

#[test]
fn keys_are_judged_by_themselves() {
    let mut history = two_writes_then(value("b"));
    history.did("y", Call::Get, CallResult::Value(None));
    assert_eq!(fine(&history).linearizable, 2);
    history.did("y", Call::Get, value("b"));
    assert!(wrong(&history).contains("key `y`"));
}

#[test]
fn records_that_break_the_rules_of_the_format_are_caught() {
    let call = |op, client: &str| HistoryRecord {
        op,
        t_ns: 5,
        event: HistoryEvent::Invoke { client: client.into(), key: bytes("x"), call: set("a"), node: None },
    };
    let end = |op, event| HistoryRecord { op, t_ns: 5, event };
    let ok = |op, result| end(op, HistoryEvent::Ok { result, term: None, index: None });
    let info = |op| end(op, HistoryEvent::Info { why: String::new() });
    let early = HistoryRecord { t_ns: 4, ..call(2, "c2") };
    for (records, evidence) in [
        (vec![ok(1, CallResult::Done)], "operation 1 ends without an invoke"),
        (vec![call(1, "c1"), ok(1, CallResult::Done), info(1)], "operation 1 ends twice"),
        (vec![call(1, "c1"), call(2, "c1")], "c1 invokes operation 2 while 1 is open"),
        (vec![call(1, "c1"), info(1), call(2, "c1")], "c1 invokes operation 2 after an info"),
        (vec![call(2, "c1"), call(1, "c2")], "operation 1 is invoked after a higher one, or twice"),
        (vec![call(1, "c1"), early], "time goes back at operation 2, from 5 to 4"),
        (vec![call(1, "c1"), ok(1, CallResult::Yes(true))], "operation 1 (set) has a result of the wrong type"),
    ] {
        let violation = judge(&records).expect_err(evidence);
        assert_eq!((violation.property, violation.evidence.as_str()), (Property::Outcomes, evidence));
    }
}

#[test]
#[ignore = "slow"]
fn a_long_history_is_judged_before_the_steps_are_used_up() {
    for unknown in [0, 20, 100] {
        let records = drawn(7 + unknown, 20_000, 8, 400, unknown);
        let summary = judge(&records).unwrap_or_else(|violation| panic!("{violation}"));
        assert_eq!((summary.operations, summary.too_hard.len()), (20_000, 0), "{unknown}: {summary:?}");
    }
}

#[test]
fn one_wrong_answer_in_a_long_history_is_caught() {
    for seed in 0..4 {
        let mut records = drawn(seed, 4_000, 8, 400, 20);
        // The last read of the middle key sees what the first write of it wrote, long overwritten.
        let key_of = |record: &HistoryRecord| match &record.event {
            HistoryEvent::Invoke { key, .. } => Some(key.clone()),
            _ => None,
        };
        let key = bytes("k5");
        let first = records.iter().find_map(|record| match &record.event {
            HistoryEvent::Invoke { key: of, call: Call::Set(value), .. } if *of == key => Some(value.clone()),
            _ => None,
        });
        let asked = |record: &&HistoryRecord| {
            key_of(record).as_ref() == Some(&key)
                && matches!(&record.event, HistoryEvent::Invoke { call: Call::Get, .. })
        };
        let reads: Vec<u64> = records.iter().filter(asked).map(|record| record.op).collect();
        let last = records.iter_mut().rev().find_map(|record| match &mut record.event {
            HistoryEvent::Ok { result: CallResult::Value(value), .. } if reads.contains(&record.op) => Some(value),
            _ => None,
        });
        *last.expect("it is read") = first;
        let violation = judge(&records).expect_err("it cannot be");
        assert!(violation.evidence.contains("key `k5`"), "{violation}");
    }
}

#[test]
fn what_is_too_hard_is_said_and_not_passed_over() {
    let records = drawn(1, 800, 8, 400, 0);
    let summary = judge_within(&records, 50).expect("nothing is found");
    assert_eq!((summary.linearizable, summary.too_hard), (1, vec![bytes("k0"), bytes("k1")]));
}
