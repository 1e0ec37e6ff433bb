//! A drill's compact history gives the same results as the complete list of its operations.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_tui::check::clients::check_history;
use raft_tui::check::history::{Call, CallResult, HistoryEvent, HistoryRecord, Recorder};
use raft_tui::drill::key_history::check_all;
use raft_tui::drill::ledger::{Ledger, ToSend};
use raft_tui::raft::rng::Rng;

const CLIENTS: usize = 3;

/// A store with lost replies, refusals and rare wrong reads.
fn respond(store: &mut BTreeMap<Bytes, Vec<Bytes>>, sent: ToSend, rng: &mut Rng) -> HistoryEvent {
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

/// Runs overlapping clients through several keys each. Some operations are still open at the end.
fn run(seed: u64) -> (Ledger, Vec<HistoryRecord>) {
    let (mut ledger, mut recorder) = (Ledger::new(CLIENTS, "a drill", 7, seed), Recorder::new());
    let (mut rng, mut store, mut records) = (Rng::new(seed), BTreeMap::new(), Vec::new());
    let mut open: BTreeMap<_, Option<ToSend>> = (0..CLIENTS).map(|_| (recorder.add_client(), None)).collect();
    for now in 0..2_000 {
        let client = rng.below(CLIENTS as u64) as usize;
        let slot = open.get_mut(&client).expect("a client");
        if let Some(sent) = slot.take() {
            let (op, event) = (sent.op, respond(&mut store, sent, &mut rng));
            records.extend(recorder.end(now, op, event.clone()));
            ledger.end(op, now, event);
        } else {
            let sent = slot.insert(ledger.begin(client, now, now).expect("an operation")).clone();
            records.extend(recorder.invoke(now, client, sent.key, sent.call, None));
        }
    }
    (ledger, records)
}

#[test]
fn verdict_and_evidence_are_those_of_the_complete_history() {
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
fn outages_and_failures_count_from_the_start_of_the_step_however_often_they_are_read() {
    let mut ledger = Ledger::new(1, "a drill", 7, 7);
    let mut write = |at_us, is_ok, since_us| {
        for _ in ["write", "read"] {
            let sent = ledger.begin(0, at_us, at_us).expect("an operation");
            let ok = HistoryEvent::Ok { result: CallResult::Done, term: None, index: None };
            ledger.end(sent.op, at_us, if is_ok { ok } else { HistoryEvent::Fail { reason: "refused".into() } });
        }
        let figures = ledger.figures(since_us, at_us);
        assert_eq!(figures, ledger.figures(since_us, at_us));
        (figures.outage_us, figures.failed_writes)
    };
    assert_eq!(write(10, true, 0), (10, 0));
    assert_eq!(write(50, false, 0), (40, 1));
    assert_eq!(write(110, true, 0), (100, 1));
    assert_eq!(write(120, true, 0), (100, 1));
    assert_eq!(write(130, true, 90), (20, 0));
    assert_eq!(write(140, false, 0), (100, 2));
}
