//! Tests the ledger of client operations and its compact history.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use crate::drill::report::measured::Measured;
use crate::drill::verify::key_history::check_all;
use crate::drill::verify::ledger::{ClientRequest, Ledger};
use crate::drill::verify::markers::Markers;
use crate::raft::Term;
use crate::raft::rng::Rng;
use crate::safety::clients::check_history;
use crate::safety::history::{Call, CallResult, HistoryEvent, HistoryRecord, Recorder};

const CLIENTS: usize = 3;

const fn micros(count: u64) -> Duration {
    Duration::from_micros(count)
}

/// Simulates a store that sometimes loses replies, refuses requests or returns wrong values.
fn respond(store: &mut BTreeMap<Bytes, Vec<Bytes>>, sent: ClientRequest, rng: &mut Rng) -> HistoryEvent {
    if rng.below(20) == 0 {
        return HistoryEvent::Fail { reason: "refused".into() };
    }
    let versions = store.entry(sent.key).or_default();
    let result = match (sent.call, rng.below(1_500)) {
        (Call::Set(value), _) => {
            versions.push(value);
            CallResult::Done
        }
        (_, 0) => CallResult::Value(versions.first().cloned()),
        (_, 1) => CallResult::Value(versions.last().map(|number| [b"0", &number[..]].concat().into())),
        _ => CallResult::Value(versions.last().cloned()),
    };
    if rng.below(100) == 0 {
        HistoryEvent::Info { reason: "timeout".into() }
    } else {
        HistoryEvent::Ok { result, term: None, index: None }
    }
}

/// Simulates concurrent clients that each use several keys. Some operations are still pending at
/// the end.
fn run(seed: u64) -> (Ledger, Vec<HistoryRecord>) {
    let mut ledger = Ledger::new(CLIENTS, "a drill", 7, seed);
    let mut recorder = Recorder::new();
    let mut rng = Rng::new(seed);
    let mut store = BTreeMap::new();
    let mut records = Vec::new();
    let mut open: BTreeMap<_, Option<ClientRequest>> = (0..CLIENTS).map(|_| (recorder.add_client(), None)).collect();
    for now in 0..2_000 {
        let client = rng.below(CLIENTS as u64) as usize;
        let slot = open.get_mut(&client).expect("the client should be registered");
        if let Some(sent) = slot.take() {
            let op = sent.op;
            let event = respond(&mut store, sent, &mut rng);
            records.extend(recorder.end(now, op, event.clone()));
            ledger.end(op, micros(now), event);
        } else {
            let sent = slot.insert(ledger.begin(client, micros(now)).expect("the client should be idle")).clone();
            records.extend(recorder.invoke(now, client, sent.key, sent.call, None));
        }
    }
    (ledger, records)
}

#[test]
fn compact_history_gets_same_linearizability_verdict_as_full_history() {
    let is_violated = |seed: &u64| {
        let (mut ledger, records) = run(*seed);
        let expected = check_history(&records).map(|summary| summary.undecided.len());
        assert_eq!(check_all(ledger.take_histories()), expected, "seed {seed}");
        expected.is_err()
    };
    let violated = (0..40).filter(is_violated).count();
    assert!((5..35).contains(&violated), "both verdicts must occur, but {violated} of 40 were violations");
}

#[test]
fn outage_and_failed_write_metrics_exclude_time_before_step_start() {
    let mut ledger = Ledger::new(1, "a drill", 7, 7);
    let mut write = |at, is_ok, since| {
        let [at, since] = [at, since].map(micros);
        for _ in ["write", "read"] {
            let sent = ledger.begin(0, at).expect("the client should be idle");
            let ok = HistoryEvent::Ok { result: CallResult::Done, term: None, index: None };
            ledger.end(sent.op, at, if is_ok { ok } else { HistoryEvent::Fail { reason: "refused".into() } });
        }
        let metrics = ledger.metrics(since, at);
        assert_eq!(metrics, ledger.metrics(since, at));
        (metrics.outage.as_micros(), metrics.failed_writes)
    };
    assert_eq!(write(10, true, 0), (10, 0));
    assert_eq!(write(50, false, 0), (40, 1));
    assert_eq!(write(110, true, 0), (100, 1));
    assert_eq!(write(120, true, 0), (100, 1));
    assert_eq!(write(130, true, 90), (20, 0));
    assert_eq!(write(140, false, 0), (100, 2));
}

/// Completes an operation successfully. A read returns `value`.
fn answer(ledger: &mut Ledger, sent: &ClientRequest, at: Duration, value: Option<&str>) {
    let result = match sent.call {
        Call::Get => CallResult::Value(value.map(|value| value.to_owned().into())),
        _ => CallResult::Done,
    };
    ledger.end(sent.op, at, HistoryEvent::Ok { result, term: Some(Term(1)), index: None });
}

#[test]
fn stale_reads_and_lost_writes_are_counted() {
    let mut ledger = Ledger::new(1, "a drill", 7, 7);
    let first = ledger.begin(0, micros(0)).expect("the write should start");
    answer(&mut ledger, &first, micros(1), None);
    let read = ledger.begin(0, micros(2)).expect("the read should start");
    answer(&mut ledger, &read, micros(3), None);
    assert_eq!(ledger.totals().stale_reads, Measured::Exactly(1), "the write was acknowledged before the read began");
    let second = ledger.begin(0, micros(4)).expect("the write should start");
    ledger.end(second.op, micros(5), HistoryEvent::Info { reason: "no answer".into() });
    let reads = ledger.final_reads(micros(6));
    // The write of 2 has an unknown outcome, so 2 is a valid final value.
    ledger.check_final_value(&reads[0].key, Some(&"2".into()));
    assert!(ledger.totals().lost_keys.is_empty());
    ledger.check_final_value(&reads[0].key, None);
    assert_eq!(ledger.totals().lost_writes, Measured::AtLeast(1));
}

#[test]
fn outage_is_longest_gap_between_acknowledged_writes() {
    let mut ledger = Ledger::new(1, "a drill", 7, 7);
    for at in [0, 100, 900, 1_000].map(micros) {
        // Writes and reads alternate, so two operations include exactly one write.
        for _ in 0..2 {
            let sent = ledger.begin(0, at).expect("the client should be idle");
            answer(&mut ledger, &sent, at, Some("9"));
        }
    }
    let metrics = ledger.metrics(Duration::ZERO, micros(1_200));
    assert_eq!(
        (metrics.outage, metrics.writes, metrics.failed_writes),
        (micros(800), None, 0),
        "the first window is incomplete"
    );
    assert_eq!(
        ledger.metrics(Duration::ZERO, micros(1_000_500)).writes,
        Some(2),
        "only those of the last second count"
    );
}

#[test]
fn no_write_counts_as_lost_or_kept_until_its_key_is_read_back() {
    let mut ledger = Ledger::new(1, "d", 7, 7);
    let [kept, other, _unacknowledged] = [(); 3].map(|()| ledger.markers.begin());
    ledger.markers.acknowledge(kept.clone());
    ledger.markers.acknowledge(other.clone());
    ledger.check_final_value(&kept, Some(&Markers::VALUE));
    assert_eq!((ledger.totals().lost_writes, ledger.totals().unread_keys), (Measured::Unknown, 1));
    ledger.check_final_value(&other, Some(&Markers::VALUE));
    assert_eq!(ledger.totals().lost_writes, Measured::Exactly(0));
    ledger.check_final_value(&other, None);
    assert_eq!(ledger.totals().lost_keys, ["drill-d-0000000000000007-once-0001"]);
}

#[test]
fn one_stall_among_many_fast_operations_shows_in_the_latency() {
    let mut ledger = Ledger::new(1, "d", 7, 7);
    ledger.set_rate(1_000);
    let mut now = Duration::ZERO;
    for number in 0..801 {
        let sent = ledger.begin(0, now).expect("the client should be idle");
        now += Duration::from_millis(if number == 400 { 200 } else { 1 });
        answer(&mut ledger, &sent, now, None);
    }
    let metrics = ledger.metrics(Duration::ZERO, now);
    assert_eq!((metrics.p50, metrics.p99), (Some(Duration::from_millis(1)), Some(Duration::from_millis(200))));
}

#[test]
fn late_reply_to_request_from_before_fault_is_no_success_during_it() {
    let mut ledger = Ledger::new(1, "a drill", 7, 1);
    ledger.note_fault(Duration::from_millis(1));
    for (sent_at, writes) in [(micros(900), 0), (Duration::from_millis(300), 1)] {
        // A client writes and reads in turns.
        for result in [CallResult::Done, CallResult::Value(None)] {
            let sent = ledger.begin(0, sent_at).expect("the client should be idle");
            ledger.end(
                sent.op,
                sent_at + Duration::from_millis(200),
                HistoryEvent::Ok { result, term: None, index: None },
            );
        }
        let metrics = ledger.metrics(Duration::from_millis(1), Duration::from_millis(1_100));
        assert_eq!(metrics.writes, Some(writes));
        assert_eq!(metrics.writes_ok.is_some(), writes > 0);
        assert_eq!(metrics.reads_ok.is_some(), writes > 0);
        assert_eq!(metrics.p99, Some(Duration::from_millis(200)));
    }
}
