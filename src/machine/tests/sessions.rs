//! Tests of client sessions with retried and reordered commands (thesis 6.3).
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::time::Duration;

use crate::machine::kv::{KvCommand, KvQuery, KvReply, KvStore};
use crate::machine::sessions::{KeptReply, SessionLimits, SessionRequest, Stamp};
use crate::machine::{ApplyContext, InSession, ReplicatedState, StateMachine};
use bytes::Bytes;
use proptest::prelude::*;

const SMALL: SessionLimits =
    SessionLimits { sessions: 3, in_flight: 4, kept_bytes: 1_000, idle: Duration::from_secs(10) };

/// A node's replicated state, with the index and time of its last entry.
struct Replica {
    state: ReplicatedState,
    index: u64,
    seconds: u64,
}

impl Replica {
    fn new() -> Self {
        Self { state: empty(), index: 0, seconds: 0 }
    }

    fn entry(&mut self, request: &SessionRequest) -> InSession {
        self.index += 1;
        let context = ApplyContext::new(self.index, 1, Duration::from_secs(self.seconds));
        self.state.apply_in_session(&request.encode(), context)
    }

    fn open(&mut self) -> u64 {
        assert_eq!(self.entry(&SessionRequest::Open), InSession::Opened);
        self.index
    }

    fn incr(&mut self, session: u64, number: u64, unanswered: u64) -> InSession {
        self.entry(&incr(session, number, unanswered))
    }

    fn counter(&self) -> Option<Bytes> {
        let query = KvQuery::Get { key: "n".into() };
        let KvReply::Value(value) = KvReply::decode(&self.state.machine().query(&query.encode())).unwrap() else {
            panic!("GET should return a value")
        };
        value
    }

    /// Snapshots this replica, and restores the snapshot into a new replica.
    fn restored(&self) -> Self {
        let mut state = empty();
        state.restore(&mut body(&self.state).as_slice()).unwrap();
        Self { state, ..*self }
    }
}

fn empty() -> ReplicatedState {
    ReplicatedState::with_limits(Box::new(KvStore::new()), SMALL)
}

fn body(state: &ReplicatedState) -> Vec<u8> {
    let mut body = Vec::new();
    state.snapshot()(&mut body).unwrap();
    body
}

fn incr(session: u64, number: u64, unanswered: u64) -> SessionRequest {
    let command = KvCommand::Incr { key: "n".into(), delta: 1 }.encode();
    SessionRequest::Submit { stamp: Stamp { session, number, unanswered }, command }
}

fn was_applied(outcome: &InSession) -> bool {
    matches!(outcome, InSession::Applied { .. })
}

#[test]
fn retried_session_command_returns_cached_reply() {
    let mut replica = Replica::new();
    let session = replica.open();
    let InSession::Applied { reply, .. } = replica.incr(session, 1, 1) else { panic!("a new command should apply") };
    let kept = KeptReply { index: 2, term: 1, reply };
    assert!(was_applied(&replica.incr(session, 2, 1)));
    assert_eq!(replica.incr(session, 1, 1), InSession::Repeated(kept.clone()));
    assert_eq!(replica.restored().incr(session, 1, 1), InSession::Repeated(kept));
    assert_eq!(replica.counter(), Some("2".into()));
}

#[test]
fn out_of_order_session_commands_are_each_applied_exactly_once() {
    let mut replica = Replica::new();
    let session = replica.open();
    for number in [3, 1, 4, 2] {
        assert!(was_applied(&replica.incr(session, number, 1)), "{number}");
    }
    assert!((1..=4).all(|number| !was_applied(&replica.incr(session, number, 1))));
    assert_eq!(replica.counter(), Some("4".into()));
}

#[test]
fn command_abandoned_by_client_is_not_applied() {
    let mut replica = Replica::new();
    let session = replica.open();
    assert!(was_applied(&replica.incr(session, 1, 1)));
    // Command 2 is delayed in the network, so the client gives up on it and sends command 3.
    assert!(was_applied(&replica.incr(session, 3, 3)));
    assert_eq!(replica.incr(session, 1, 1), InSession::Forgotten);
    assert_eq!(replica.incr(session, 2, 1), InSession::Forgotten);
    assert_eq!(replica.counter(), Some("2".into()));
}

#[test]
fn idle_session_expires_based_on_log_timestamps() {
    let mut replica = Replica::new();
    let idle = replica.open();
    let busy = replica.open();
    replica.seconds = 10;
    assert!(was_applied(&replica.incr(busy, 1, 1)));
    assert_eq!(replica.state.sessions().len(), 2, "a session should survive exactly the idle timeout");
    replica.seconds = 11;
    assert!(was_applied(&replica.incr(busy, 2, 2)));
    assert_eq!(replica.state.sessions().len(), 1, "another session's entry should trigger the expiry");
    assert_eq!(replica.incr(idle, 1, 1), InSession::Expired);
    assert_eq!(replica.counter(), Some("2".into()));
}

#[test]
fn least_recently_used_session_is_evicted() {
    let mut replica = Replica::new();
    let [first, second, third] = [replica.open(), replica.open(), replica.open()];
    assert!(was_applied(&replica.incr(first, 1, 1)));
    let fourth = replica.open();
    assert_eq!(replica.incr(second, 1, 1), InSession::Expired);
    assert!([first, third, fourth].into_iter().all(|session| was_applied(&replica.incr(session, 9, 1))));
}

#[test]
fn session_rejects_commands_beyond_in_flight_limit() {
    let mut replica = Replica::new();
    let session = replica.open();
    assert!((1..=4).all(|number| was_applied(&replica.incr(session, number, 1))));
    assert_eq!(replica.incr(session, 5, 1), InSession::TooMany);
    assert!(was_applied(&replica.incr(session, 5, 2)), "a retry should apply once the first reply is acknowledged");
}

#[test]
fn session_reply_cache_stays_within_byte_limit() {
    let mut replica = Replica::new();
    let first = replica.open();
    let second = replica.open();
    let cas = |session, number| {
        // A failed swap replies with the current value, which is 300 bytes long.
        let command = KvCommand::Cas { key: "long".into(), expected: Some("x".into()), new: "y".into() }.encode();
        SessionRequest::Submit { stamp: Stamp { session, number, unanswered: 1 }, command }
    };
    let set = KvCommand::Set { key: "long".into(), value: vec![b'.'; 300].into() }.encode();
    replica.state.apply(&set, ApplyContext::default());
    assert!(was_applied(&replica.entry(&cas(first, 1))));
    assert!((1..=2).all(|number| was_applied(&replica.entry(&cas(second, number)))));
    assert_eq!(replica.incr(first, 2, 1), InSession::Expired, "the least recently used session should be evicted");
    assert_eq!(replica.state.sessions().len(), 1);
}

#[test]
fn session_entry_with_truncated_header_has_no_effect() {
    let mut replica = Replica::new();
    replica.open();
    let before = replica.state.digest();
    let context = ApplyContext::new(2, 1, Duration::ZERO);
    assert_eq!(replica.state.apply_in_session(&"short".into(), context), InSession::Expired);
    assert_eq!(replica.state.digest(), before);
}

#[test]
fn snapshot_without_sessions_equals_state_machine_snapshot() {
    let mut machine = KvStore::new();
    machine.execute(KvCommand::Set { key: "k".into(), value: "v".into() });
    let mut old_body = Vec::new();
    machine.snapshot()(&mut old_body).unwrap();
    let mut state = empty();
    state.restore(&mut old_body.as_slice()).unwrap();
    assert_eq!((state.digest(), body(&state)), (machine.digest(), old_body));
    // A body shorter than the session table's magic prefix is passed on to the state machine.
    // `KvStore` rejects this one.
    let mut bare = empty();
    assert!(bare.restore(&mut &b"cut"[..]).is_err());
}

#[test]
fn restore_rejects_truncated_or_newer_format_session_snapshot() {
    let mut replica = Replica::new();
    let session = replica.open();
    replica.incr(session, 1, 1);
    let whole = body(&replica.state);
    for length in 0..whole.len() {
        assert!(empty().restore(&mut &whole[..length]).is_err(), "cut to {length} bytes");
    }
    let mut newer = whole;
    newer[15] += 1;
    assert!(empty().restore(&mut newer.as_slice()).unwrap_err().to_string().contains("newer version"));
}

/// Generates session entries. Each tuple holds:
/// - which of the opened sessions to use
/// - the sequence number
/// - the lowest sequence number still awaiting a reply
/// - the elapsed seconds
fn entries() -> impl Strategy<Value = Vec<(Option<usize>, u64, u64, u64)>> {
    prop::collection::vec((prop::option::weighted(0.9, 0..6_usize), 1..8_u64, 1..4_u64, 0..4_u64), 1..120)
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(128) })]

    #[test]
    fn replica_restored_from_snapshot_gives_same_session_replies_and_digest(entries in entries(), restart in 0..120_usize) {
        let mut one = Replica::new();
        let mut other = Replica::new();
        let mut opened = Vec::new();
        let mut applied = std::collections::BTreeSet::new();
        for (position, (session, number, unanswered, seconds)) in entries.into_iter().enumerate() {
            if position == restart {
                other = other.restored();
            }
            one.seconds += seconds;
            other.seconds += seconds;
            let request = match session.and_then(|session| opened.get(session)) {
                Some(session) => incr(*session, number, unanswered),
                None => SessionRequest::Open,
            };
            let outcome = one.entry(&request);
            prop_assert_eq!(&outcome, &other.entry(&request));
            prop_assert_eq!(one.state.digest(), other.state.digest());
            if let (SessionRequest::Submit { stamp, .. }, true) = (&request, was_applied(&outcome)) {
                prop_assert!(applied.insert((stamp.session, stamp.number)), "{stamp:?} was applied twice");
            }
            if outcome == InSession::Opened {
                opened.push(one.index);
            }
            prop_assert!(one.state.sessions().len() <= SMALL.sessions);
        }
        prop_assert_eq!(body(&one.state), body(&other.state));
    }
}
