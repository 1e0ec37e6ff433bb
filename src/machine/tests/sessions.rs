//! Client sessions: commands that come again, in any order and on any node (thesis 6.3; T-73).
#![allow(clippy::unwrap_used, reason = "a test that finds nothing there has failed")]

use std::time::Duration;

use crate::machine::kv::{KvCommand, KvQuery, KvReply, KvStore};
use crate::machine::sessions::{KeptReply, SessionLimits, SessionRequest, Stamp};
use crate::machine::{ApplyContext, InSession, ReplicatedState, StateMachine};
use bytes::Bytes;
use proptest::prelude::*;

const SMALL: SessionLimits =
    SessionLimits { sessions: 3, in_flight: 4, kept_bytes: 1_000, idle: Duration::from_secs(10) };

/// A node's state, and where its log has got to.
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

    fn counted(&self) -> Option<Bytes> {
        let query = KvQuery::Get { key: "n".into() };
        let KvReply::Value(value) = KvReply::decode(&self.state.machine().query(&query.encode())).unwrap() else {
            panic!("a value")
        };
        value
    }

    /// The same state, by way of a snapshot.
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

fn acted(outcome: &InSession) -> bool {
    matches!(outcome, InSession::Applied { .. })
}

#[test]
fn a_command_that_comes_again_gets_the_first_reply_and_acts_once() {
    let mut replica = Replica::new();
    let session = replica.open();
    let InSession::Applied { reply, .. } = replica.incr(session, 1, 1) else { panic!("it is new") };
    let kept = KeptReply { index: 2, term: 1, reply };
    assert!(acted(&replica.incr(session, 2, 1)));
    assert_eq!(replica.incr(session, 1, 1), InSession::Repeated(kept.clone()));
    assert_eq!(replica.restored().incr(session, 1, 1), InSession::Repeated(kept));
    assert_eq!(replica.counted(), Some("2".into()));
}

#[test]
fn numbers_may_come_in_any_order() {
    let mut replica = Replica::new();
    let session = replica.open();
    for number in [3, 1, 4, 2] {
        assert!(acted(&replica.incr(session, number, 1)), "{number}");
    }
    assert!((1..=4).all(|number| !acted(&replica.incr(session, number, 1))));
    assert_eq!(replica.counted(), Some("4".into()));
}

#[test]
fn a_number_that_its_client_no_longer_waits_for_does_not_act_late() {
    let mut replica = Replica::new();
    let session = replica.open();
    assert!(acted(&replica.incr(session, 1, 1)));
    // Number 2 is on its way for long; its client has given up.
    assert!(acted(&replica.incr(session, 3, 3)));
    assert_eq!(replica.incr(session, 1, 1), InSession::Forgotten);
    assert_eq!(replica.incr(session, 2, 1), InSession::Forgotten);
    assert_eq!(replica.counted(), Some("2".into()));
}

#[test]
fn an_idle_session_expires_by_the_time_of_the_log() {
    let mut replica = Replica::new();
    let (idle, busy) = (replica.open(), replica.open());
    replica.seconds = 10;
    assert!(acted(&replica.incr(busy, 1, 1)));
    assert_eq!(replica.state.sessions().len(), 2, "after ten seconds, and no more, it may still be used");
    replica.seconds = 11;
    assert!(acted(&replica.incr(busy, 2, 2)));
    assert_eq!(replica.state.sessions().len(), 1, "another session's entry is enough");
    assert_eq!(replica.incr(idle, 1, 1), InSession::Expired);
    assert_eq!(replica.counted(), Some("2".into()));
}

#[test]
fn the_session_that_was_idle_for_longest_makes_room_for_a_new_one() {
    let mut replica = Replica::new();
    let [first, second, third] = [replica.open(), replica.open(), replica.open()];
    assert!(acted(&replica.incr(first, 1, 1)));
    let fourth = replica.open();
    assert_eq!(replica.incr(second, 1, 1), InSession::Expired);
    assert!([first, third, fourth].into_iter().all(|session| acted(&replica.incr(session, 9, 1))));
}

#[test]
fn a_session_has_so_many_unanswered_commands_and_no_more() {
    let mut replica = Replica::new();
    let session = replica.open();
    assert!((1..=4).all(|number| acted(&replica.incr(session, number, 1))));
    assert_eq!(replica.incr(session, 5, 1), InSession::TooMany);
    assert!(acted(&replica.incr(session, 5, 2)), "the client has the first reply, and sends the command again");
}

#[test]
fn kept_replies_take_so_many_bytes_and_no_more() {
    let mut replica = Replica::new();
    let (first, second) = (replica.open(), replica.open());
    let cas = |session, number| {
        // The reply names the present value.
        let (expected, new) = (Some("x".into()), "y".into());
        let command = KvCommand::Cas { key: "long".into(), expected, new }.encode();
        SessionRequest::Submit { stamp: Stamp { session, number, unanswered: 1 }, command }
    };
    let set = KvCommand::Set { key: "long".into(), value: vec![b'.'; 300].into() }.encode();
    replica.state.apply(&set, ApplyContext::default());
    assert!(acted(&replica.entry(&cas(first, 1))));
    assert!((1..=2).all(|number| acted(&replica.entry(&cas(second, number)))));
    assert_eq!(replica.incr(first, 2, 1), InSession::Expired, "it was idle for longest");
    assert_eq!(replica.state.sessions().len(), 1);
}

#[test]
fn an_entry_that_is_too_short_for_a_stamp_does_nothing() {
    let mut replica = Replica::new();
    replica.open();
    let before = replica.state.digest();
    let context = ApplyContext::new(2, 1, Duration::ZERO);
    assert_eq!(replica.state.apply_in_session(&"short".into(), context), InSession::Expired);
    assert_eq!(replica.state.digest(), before);
}

#[test]
fn without_sessions_snapshots_and_digests_are_those_of_the_machine() {
    let mut machine = KvStore::new();
    machine.execute(KvCommand::Set { key: "k".into(), value: "v".into() });
    let mut old_body = Vec::new();
    machine.snapshot()(&mut old_body).unwrap();
    let mut state = empty();
    state.restore(&mut old_body.as_slice()).unwrap();
    assert_eq!((state.digest(), body(&state)), (machine.digest(), old_body));
    // Shorter than the mark of a snapshot with sessions.
    let mut bare = empty();
    assert!(bare.restore(&mut &b"cut"[..]).is_err());
}

#[test]
fn a_snapshot_in_a_newer_format_is_named_and_a_cut_one_is_refused() {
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

/// Sessions by their place among those that were opened, numbers, the lowest that is waited for, and seconds that pass.
fn entries() -> impl Strategy<Value = Vec<(Option<usize>, u64, u64, u64)>> {
    prop::collection::vec((prop::option::weighted(0.9, 0..6_usize), 1..8_u64, 1..4_u64, 0..4_u64), 1..120)
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(128) })]

    #[test]
    fn nodes_agree_on_every_entry_wherever_they_restarted_from_a_snapshot(entries in entries(), restart in 0..120_usize) {
        let (mut one, mut other) = (Replica::new(), Replica::new());
        let mut opened = Vec::new();
        let mut acted_by = std::collections::BTreeSet::new();
        for (place, (session, number, unanswered, seconds)) in entries.into_iter().enumerate() {
            if place == restart {
                other = other.restored();
            }
            (one.seconds, other.seconds) = (one.seconds + seconds, other.seconds + seconds);
            let request = match session.and_then(|session| opened.get(session)) {
                Some(session) => incr(*session, number, unanswered),
                None => SessionRequest::Open,
            };
            let outcome = one.entry(&request);
            prop_assert_eq!(&outcome, &other.entry(&request));
            prop_assert_eq!(one.state.digest(), other.state.digest());
            if let (SessionRequest::Submit { stamp, .. }, true) = (&request, acted(&outcome)) {
                prop_assert!(acted_by.insert((stamp.session, stamp.number)), "{stamp:?} acted twice");
            }
            if outcome == InSession::Opened {
                opened.push(one.index);
            }
            prop_assert!(one.state.sessions().len() <= SMALL.sessions);
        }
        prop_assert_eq!(body(&one.state), body(&other.state));
    }
}
