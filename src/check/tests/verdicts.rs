//! The judge judged: histories that are right, and histories in which one thing is wrong.

use crate::check::wing_gong::{KeyEffect, KeyOperation, SearchResult, search};
use crate::check::{CheckResult, Judge, Property};
use crate::machine::kv::{KvCommand, KvQuery, KvReply};
use crate::raft::event::ProgressMode;
use crate::raft::message::{AppendEntriesReply, AppendOutcome};
use crate::raft::rng::Rng;
use crate::raft::{
    Base, Cause, Configuration, Digest, Entry, EntryKind, Envelope, Epoch, Event, EventKind, HardState, Index,
    LogPosition, Message, NodeId, Options, PeerStatus, Persist, READS_WAITING_MAX, Raft, Recovered, Role,
    SESSIONS_SINCE, SnapshotRequest, Status, SyncPoint, Term,
};
use bytes::Bytes;

const STEPS: usize = 100_000;

fn value(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

fn get(invoked: u64, returned: u64, found: Option<&'static str>) -> KeyOperation {
    KeyOperation { invoked, returned: Some(returned), effect: KeyEffect::Get(found.map(value)) }
}

fn set(invoked: u64, returned: u64, text: &'static str) -> KeyOperation {
    KeyOperation { invoked, returned: Some(returned), effect: KeyEffect::Set(value(text)) }
}

fn impossible(operations: &[KeyOperation]) -> bool {
    matches!(search(operations, STEPS), SearchResult::Impossible(_))
}

#[test]
fn a_history_in_order_is_linearizable() {
    assert_eq!(search(&[], STEPS), SearchResult::Linearizable);
    assert_eq!(search(&[get(0, 1, None), set(2, 3, "a"), get(4, 5, Some("a"))], STEPS), SearchResult::Linearizable);
}

#[test]
fn operations_at_the_same_time_may_take_either_order() {
    for (first, second) in [(None, Some("a")), (Some("a"), Some("a")), (None, None)] {
        let history = [set(0, 10, "a"), get(1, 2, first), get(3, 4, second)];
        assert_eq!(search(&history, STEPS), SearchResult::Linearizable, "{first:?} {second:?}");
    }
    // Once somebody has seen it, nobody after may not see it.
    assert!(impossible(&[set(0, 10, "a"), get(1, 2, Some("a")), get(3, 4, None)]));
}

#[test]
fn a_stale_read_is_found() {
    assert!(impossible(&[set(0, 1, "a"), set(2, 3, "b"), get(4, 5, Some("a"))]));
}

#[test]
fn a_lost_write_is_found() {
    assert!(impossible(&[set(0, 1, "a"), get(2, 3, None)]));
}

#[test]
fn a_value_from_nowhere_is_found() {
    assert!(impossible(&[set(0, 1, "a"), get(2, 3, Some("b"))]));
}

#[test]
fn a_write_of_unknown_outcome_may_come_late_or_never() {
    let unknown = KeyOperation { invoked: 0, returned: None, effect: KeyEffect::Set(value("a")) };
    assert_eq!(search(&[unknown.clone(), get(5, 6, None)], STEPS), SearchResult::Linearizable);
    assert_eq!(search(&[unknown.clone(), get(5, 6, None), get(7, 8, Some("a"))], STEPS), SearchResult::Linearizable);
    assert!(impossible(&[unknown, get(5, 6, Some("a")), get(7, 8, None)]));
}

#[test]
fn only_one_of_two_swaps_from_the_same_value_succeeds() {
    let cas = |invoked, new, swapped| KeyOperation {
        invoked,
        returned: Some(10),
        effect: KeyEffect::Cas { expected: None, new: value(new), swapped: Some(swapped) },
    };
    assert_eq!(search(&[cas(0, "a", true), cas(1, "b", false)], STEPS), SearchResult::Linearizable);
    assert!(impossible(&[cas(0, "a", true), cas(1, "b", true)]));
}

#[test]
fn a_number_counted_twice_is_found() {
    let incr = |invoked, returned, delta, sum| KeyOperation {
        invoked,
        returned: Some(returned),
        effect: KeyEffect::Incr { delta, sum: Some(Some(sum)) },
    };
    assert_eq!(search(&[incr(0, 1, 1, 1), incr(2, 3, 2, 3)], STEPS), SearchResult::Linearizable);
    assert!(impossible(&[incr(0, 1, 1, 1), incr(2, 3, 2, 4)]));
}

#[test]
fn a_delete_that_found_what_was_not_there_is_found() {
    let delete = |invoked, existed| KeyOperation {
        invoked,
        returned: Some(invoked + 1),
        effect: KeyEffect::Delete(Some(existed)),
    };
    assert_eq!(
        search(&[delete(0, false), set(2, 3, "a"), delete(4, true), delete(6, false)], STEPS),
        SearchResult::Linearizable
    );
    assert!(impossible(&[delete(0, true)]));
}

#[test]
fn a_search_that_takes_too_long_says_so() {
    let history: Vec<_> = (0..40)
        .map(|at| KeyOperation {
            invoked: at,
            returned: Some(1_000),
            effect: KeyEffect::Incr { delta: 1 << at, sum: None },
        })
        .chain([KeyOperation { invoked: 2_000, returned: Some(2_001), effect: KeyEffect::Get(Some(value("never"))) }])
        .collect();
    assert_eq!(search(&history, 1_000), SearchResult::Undecided);
}

// A cluster of three, told to the judge by hand.
#[derive(Clone)]
struct Told {
    judge: Judge,
    writes: [u64; 3],
}

fn persist(number: u64, hard_state: Option<HardState>, entries: Vec<Entry>) -> Persist {
    let index = entries.last().map_or(Index::ZERO, |entry| entry.index);
    let point = SyncPoint { number, term: Term(1), index };
    Persist {
        point,
        hard_state,
        truncate_from: None,
        entries: entries.into(),
        snapshot: None,
        compact_to: None,
        pieces: Vec::new(),
    }
}

fn hard(term: u64, vote: u64) -> HardState {
    HardState { current_term: Term(term), voted_for: Some(NodeId(vote)) }
}

fn entry(before: Digest, index: u64, term: u64, command: Option<&KvCommand>) -> Entry {
    let kind = if command.is_some() { EntryKind::Command } else { EntryKind::NoOp };
    let bytes = command.map(KvCommand::encode).unwrap_or_default();
    Entry::chained(before, LogPosition::new(index, term), kind, 0, bytes)
}

fn event(term: u64, kind: EventKind) -> Event {
    Event { term: Term(term), cause: Cause::Tick, kind }
}

fn broken(verdict: CheckResult) -> Option<Property> {
    verdict.err().map(|violation| violation.property)
}

impl Told {
    fn new() -> Self {
        let mut judge = Judge::new(Configuration::first(3), false);
        for id in 1..=3 {
            judge
                .booted(NodeId(id), &Recovered { epoch: Epoch(1), ..Recovered::default() })
                .expect("a first incarnation");
        }
        Self { judge, writes: [0; 3] }
    }

    fn ask(&mut self, id: u64, hard_state: Option<HardState>, entries: Vec<Entry>) -> CheckResult {
        let number = &mut self.writes[id as usize - 1];
        *number += 1;
        self.judge.write_requested(NodeId(id), &persist(*number, hard_state, entries))
    }

    fn sync(&mut self, id: u64) -> CheckResult {
        self.judge.synced(NodeId(id), self.writes[id as usize - 1])
    }

    /// n1 leads term 1 with the votes of n1 and n2.
    fn elect(&mut self) {
        for id in [1, 2] {
            self.ask(id, Some(hard(1, 1)), vec![]).expect("a vote");
            self.sync(id).expect("synced");
        }
        self.judge.event(NodeId(1), &event(1, EventKind::BecameLeader)).expect("elected");
    }

    fn commit(&mut self, id: u64, index: u64) -> CheckResult {
        self.judge.event(NodeId(id), &event(1, EventKind::Committed { index: Index(index) }))
    }
}

fn command() -> KvCommand {
    KvCommand::Set { key: value("k"), value: value("v") }
}

#[test]
fn a_leader_needs_the_votes_of_a_majority() {
    let mut told = Told::new();
    told.ask(1, Some(hard(1, 1)), vec![]).expect("a vote");
    told.sync(1).expect("synced");
    assert_eq!(broken(told.judge.event(NodeId(1), &event(1, EventKind::BecameLeader))), Some(Property::ElectionSafety));
}

#[test]
fn a_term_has_one_leader_and_a_node_one_vote() {
    let mut told = Told::new();
    told.elect();
    assert_eq!(broken(told.judge.event(NodeId(3), &event(1, EventKind::BecameLeader))), Some(Property::ElectionSafety));
    let mut told = Told::new();
    told.elect();
    told.ask(2, Some(hard(1, 3)), vec![]).expect("asked");
    assert_eq!(broken(told.sync(2)), Some(Property::ElectionSafety));
}

#[test]
fn an_entry_that_a_member_cannot_read_is_found() {
    let session = || vec![Entry::chained(Digest(0), LogPosition::new(1, 1), EntryKind::Session, 0, Bytes::new())];
    let mut told = Told::new();
    told.elect();
    told.judge.runs(NodeId(3), SESSIONS_SINCE);
    told.clone().ask(1, None, session()).expect("all read it");
    told.judge.runs(NodeId(3), SESSIONS_SINCE - 1);
    assert_eq!(broken(told.ask(1, None, session())), Some(Property::Versions));
}

#[test]
fn one_place_of_one_term_has_one_history() {
    let mut told = Told::new();
    told.elect();
    told.ask(1, None, vec![entry(Digest(0), 1, 1, None)]).expect("appended");
    assert_eq!(broken(told.ask(2, None, vec![entry(Digest(0), 1, 1, Some(&command()))])), Some(Property::LogMatching));
}

#[test]
fn a_commit_needs_a_durable_majority() {
    let mut told = Told::new();
    told.elect();
    for id in [1, 2] {
        told.ask(id, None, vec![entry(Digest(0), 1, 1, None)]).expect("appended");
    }
    told.sync(1).expect("synced");
    assert_eq!(broken(told.commit(1, 1)), Some(Property::CommitOnQuorum));
    let mut told = Told::new();
    told.elect();
    for id in [1, 2] {
        told.ask(id, None, vec![entry(Digest(0), 1, 1, None)]).expect("appended");
        told.sync(id).expect("synced");
    }
    told.commit(1, 1).expect("committed");
    assert_eq!(told.judge.frontier(), Index(1));
}

#[test]
fn an_acknowledgement_that_leaves_before_the_sync_is_a_broken_promise() {
    let mut told = Told::new();
    told.elect();
    told.ask(1, None, vec![entry(Digest(0), 1, 1, None)]).expect("appended");
    told.ask(2, None, vec![entry(Digest(0), 1, 1, None)]).expect("appended");
    let outcome = AppendOutcome::Accepted { match_index: Index(1) };
    let reply = AppendEntriesReply { stream: 1, round: 1, counted: true, outcome };
    let envelope = Envelope {
        from: NodeId(2),
        to: NodeId(1),
        epoch: Epoch(1),
        number: 1,
        term: Term(1),
        message: Message::AppendEntriesReply(reply),
    };
    assert_eq!(broken(told.judge.sent(&envelope)), Some(Property::Promise));
    told.sync(2).expect("synced");
    told.judge.sent(&envelope).expect("kept");
}

#[test]
fn what_was_acknowledged_must_outlive_a_crash() {
    let mut told = Told::new();
    told.elect();
    let command = command();
    let first = entry(Digest(0), 1, 1, Some(&command));
    told.judge.invoked(7, Some(&command.encode()));
    for id in [1, 2] {
        told.ask(id, None, vec![first.clone()]).expect("appended");
        told.sync(id).expect("synced");
    }
    told.commit(1, 1).expect("committed");
    let position = LogPosition::new(1, 1);
    let reply = KvReply::Stored.encode();
    told.judge.write_returned(7, &command.encode(), position, &reply).expect("right");
    told.judge.crashed(NodeId(2), 0, false).expect("nothing is lost");
    // The disk comes back without it and does not say so.
    let recovered = Recovered { epoch: Epoch(2), hard_state: hard(1, 1), ..Recovered::default() };
    assert_eq!(broken(told.judge.booted(NodeId(2), &recovered)), Some(Property::Durability));
    let whole = Recovered { base: Base::default(), entries: vec![first], ..recovered };
    told.judge.booted(NodeId(2), &whole).expect("all is there");
}

#[test]
fn a_restart_may_not_forget_a_vote() {
    let mut told = Told::new();
    told.elect();
    told.judge.crashed(NodeId(2), 0, false).expect("nothing is lost");
    let recovered = Recovered { epoch: Epoch(2), ..Recovered::default() };
    assert_eq!(broken(told.judge.booted(NodeId(2), &recovered)), Some(Property::Monotonic));
}

/// Told of a node that comes back in quarantine with one entry less than was committed.
#[test]
fn quarantine_lasts_until_all_is_back_that_was_committed_before() {
    let mut told = Told::new();
    told.elect();
    let first = entry(Digest(0), 1, 1, None);
    let second = entry(first.chain, 2, 1, None);
    for id in [1, 2] {
        told.ask(id, None, vec![first.clone(), second.clone()]).expect("appended");
        told.sync(id).expect("synced");
    }
    told.commit(1, 2).expect("committed");
    told.judge.crashed(NodeId(2), 0, false).expect("nothing is lost yet");
    told.judge.damaged(NodeId(2));
    let quarantine = Some("an entry is gone".to_owned());
    let entries = vec![first];
    let recovered = Recovered { epoch: Epoch(2), hard_state: hard(1, 1), entries, quarantine, ..Recovered::default() };
    told.judge.booted(NodeId(2), &recovered).expect("it says so");
    let left = event(1, EventKind::QuarantineLeft);
    assert_eq!(broken(told.judge.clone().event(NodeId(2), &left)), Some(Property::Durability));
    told.ask(2, None, vec![second]).expect("appended");
    told.sync(2).expect("synced");
    told.judge.event(NodeId(2), &left).expect("all is back");
}

#[test]
fn a_damaged_entry_may_not_pass_for_a_sound_one() {
    let mut told = Told::new();
    let mut first = entry(Digest(0), 1, 1, None);
    told.ask(2, Some(hard(1, 1)), vec![first.clone()]).expect("appended");
    told.sync(2).expect("synced");
    told.judge.crashed(NodeId(2), 0, false).expect("nothing is lost");
    told.judge.damaged(NodeId(2));
    first.proposed_at_us ^= 1;
    let recovered = Recovered { epoch: Epoch(2), hard_state: hard(1, 1), entries: vec![first], ..Recovered::default() };
    assert_eq!(broken(told.judge.booted(NodeId(2), &recovered)), Some(Property::Detection));
}

#[test]
fn time_does_not_fall_along_a_log() {
    let mut told = Told::new();
    let at = |before, index, us| Entry::chained(before, LogPosition::new(index, 1), EntryKind::NoOp, us, Bytes::new());
    let first = at(Digest(0), 1, 500);
    let later = at(first.chain, 2, 500);
    let earlier = at(first.chain, 2, 499);
    told.ask(1, Some(hard(1, 1)), vec![first]).expect("appended");
    let mut other = told.judge.clone();
    assert_eq!(broken(other.write_requested(NodeId(1), &persist(2, None, vec![earlier]))), Some(Property::Order));
    told.ask(1, None, vec![later]).expect("equal times are fine");
}

#[test]
fn what_was_refused_may_not_be_committed() {
    let mut told = Told::new();
    told.elect();
    let command = command();
    told.judge.invoked(7, Some(&command.encode()));
    told.judge.refused(7, Some(&command.encode())).expect("refused");
    for id in [1, 2] {
        told.ask(id, None, vec![entry(Digest(0), 1, 1, Some(&command))]).expect("appended");
        told.sync(id).expect("synced");
    }
    assert_eq!(broken(told.commit(1, 1)), Some(Property::Outcomes));
}

#[test]
fn a_command_that_nobody_asked_for_may_not_be_committed() {
    let mut told = Told::new();
    told.elect();
    for id in [1, 2] {
        told.ask(id, None, vec![entry(Digest(0), 1, 1, Some(&command()))]).expect("appended");
        told.sync(id).expect("synced");
    }
    assert_eq!(broken(told.commit(1, 1)), Some(Property::Outcomes));
}

/// Operation 7, a write, is on the disks of a majority.
fn written() -> (Told, KvCommand) {
    let mut told = Told::new();
    told.elect();
    let command = command();
    told.judge.invoked(7, Some(&command.encode()));
    for id in [1, 2] {
        told.ask(id, None, vec![entry(Digest(0), 1, 1, Some(&command))]).expect("appended");
        told.sync(id).expect("synced");
    }
    (told, command)
}

#[test]
fn a_read_may_not_be_older_than_what_had_returned() {
    let (mut told, command) = written();
    told.commit(1, 1).expect("committed");
    told.judge.write_returned(7, &command.encode(), LogPosition::new(1, 1), &KvReply::Stored.encode()).expect("right");
    let query = KvQuery::Get { key: value("k") };
    told.judge.invoked(8, None);
    let stale = KvReply::Value(None).encode();
    assert_eq!(broken(told.judge.read_returned(8, &query, Index(0), &stale)), Some(Property::Linearizability));
    told.judge.invoked(9, None);
    assert_eq!(broken(told.judge.read_returned(9, &query, Index(1), &stale)), Some(Property::Linearizability));
    told.judge.invoked(10, None);
    told.judge.read_returned(10, &query, Index(1), &KvReply::Value(Some(value("v"))).encode()).expect("right");
}

#[test]
fn a_local_read_tells_what_its_node_has_applied_and_does_not_go_back() {
    let (mut told, _) = written();
    let query = KvQuery::Get { key: value("k") };
    let (old, new) = (KvReply::Value(None).encode(), KvReply::Value(Some(value("v"))).encode());
    let reads =
        |judge: &mut Judge, index, reply: &[u8]| broken(judge.local_read(NodeId(1), &query, Index(index), reply));
    assert_eq!(reads(&mut told.judge.clone(), 1, &new), Some(Property::LocalReads), "not committed");
    told.commit(1, 1).expect("committed");
    assert_eq!(reads(&mut told.judge.clone(), 1, &new), Some(Property::LocalReads), "not applied");
    assert_eq!(reads(&mut told.judge.clone(), 0, &new), Some(Property::LocalReads), "what comes after");
    let mut fresh = told.judge.clone();
    fresh.booted(NodeId(3), &Recovered { epoch: Epoch(2), ..Recovered::default() }).expect("a second incarnation");
    assert_eq!(broken(fresh.local_read(NodeId(3), &query, Index(0), &old)), None, "as old as its node is behind");
    told.judge.event(NodeId(1), &event(1, EventKind::Applied { index: Index(1) })).expect("applied");
    assert_eq!(reads(&mut told.judge.clone(), 1, &old), Some(Property::LocalReads), "another state");
    assert_eq!(reads(&mut told.judge, 1, &new), None);
    assert_eq!(reads(&mut told.judge, 0, &old), Some(Property::LocalReads), "back again");
}

// A leader and its follower n2, told to a judge that knows the bounds.
fn bounded() -> (Judge, Status) {
    let mut options = Options::new(NodeId(1), Configuration::first(3));
    (options.window_messages, options.window_bytes, options.append_bytes_max) = (2, 1_000, 100);
    (options.uncommitted_bytes_max, options.snapshot_entries, options.keep_entries) = (500, 10, 3);
    let mut judge = Judge::new(Configuration::first(3), false).with_bounds(&options);
    let recovered = Recovered { epoch: Epoch(1), ..Recovered::default() };
    judge.booted(NodeId(1), &recovered).expect("a first incarnation");
    let mut status = Raft::new(options, recovered, 1).status();
    status.peers = vec![PeerStatus {
        id: NodeId(2),
        match_index: Index(0),
        next_index: Index(1),
        mode: ProgressMode::Replicate,
        in_flight_messages: 0,
        in_flight_bytes: 0,
        silent_ticks: 0,
        snapshot: None,
        counted: true,
    }];
    judge.status(NodeId(1), &status, false).expect("nothing is held");
    (judge, status)
}

fn holds(change: impl FnOnce(&mut Status)) -> Option<Property> {
    let (mut judge, mut status) = bounded();
    change(&mut status);
    broken(judge.status(NodeId(1), &status, false))
}

#[test]
fn what_is_in_flight_and_what_waits_is_bounded() {
    let in_flight = |messages, bytes, mode| {
        holds(|status| {
            let peer = &mut status.peers[0];
            (peer.in_flight_messages, peer.in_flight_bytes, peer.mode) = (messages, bytes, mode);
        })
    };
    assert_eq!(in_flight(2, 1_100, ProgressMode::Replicate), None);
    assert_eq!(in_flight(3, 1_000, ProgressMode::Replicate), Some(Property::Bounds));
    assert_eq!(in_flight(2, 1_101, ProgressMode::Replicate), Some(Property::Bounds));
    assert_eq!(in_flight(1, 10, ProgressMode::Probe), Some(Property::Bounds));
    assert_eq!(holds(|status| status.pending_reads = 2 * READS_WAITING_MAX), None);
    assert_eq!(holds(|status| status.pending_reads = 2 * READS_WAITING_MAX + 1), Some(Property::Bounds));
}

#[test]
fn what_a_leader_has_not_committed_is_bounded_but_for_what_it_inherits() {
    let leads = |first: u64, then: u64| {
        let (mut judge, mut status) = bounded();
        judge.write_requested(NodeId(1), &persist(1, None, vec![entry(Digest(0), 1, 1, None)])).expect("appended");
        let largest = entry(Digest(0), 1, 1, None).cost_bytes();
        (status.role, status.hard_state, status.last) = (Role::Leader, hard(1, 1), LogPosition::new(1, 1));
        status.uncommitted_bytes = first + largest;
        judge.status(NodeId(1), &status, false).expect("whatever it inherits");
        status.uncommitted_bytes = then + largest;
        broken(judge.status(NodeId(1), &status, true))
    };
    assert_eq!(leads(0, 500), None);
    assert_eq!(leads(0, 501), Some(Property::Bounds));
    assert_eq!(leads(900, 800), None);
    assert_eq!(leads(900, 901), Some(Property::Bounds));
    assert_eq!(
        holds(|status| (status.role, status.uncommitted_bytes) = (Role::Leader, 1)),
        Some(Property::Bounds),
        "all is committed, and it counts something"
    );
}

/// n1 leads and has applied twelve entries, of which ten are enough for a snapshot.
fn applied_twelve() -> (Judge, Status) {
    let (_, mut status) = bounded();
    let mut options = Options::new(NodeId(1), Configuration::first(3));
    (options.snapshot_entries, options.keep_entries) = (10, 3);
    let mut told = Told::new();
    told.judge = told.judge.with_bounds(&options);
    told.elect();
    let mut before = Digest(0);
    for index in 1..=12 {
        let next = entry(before, index, 1, None);
        before = next.chain;
        for id in [1, 2] {
            told.ask(id, None, vec![next.clone()]).expect("appended");
            told.sync(id).expect("synced");
        }
    }
    told.commit(1, 12).expect("committed");
    told.judge.event(NodeId(1), &event(1, EventKind::Applied { index: Index(12) })).expect("applied");
    (status.role, status.hard_state, status.last) = (Role::Leader, hard(1, 1), LogPosition::new(12, 1));
    (status.durable, status.commit, status.applied) = (Index(12), Index(12), Index(12));
    let peer = &mut status.peers[0];
    (peer.match_index, peer.next_index) = (Index(12), Index(13));
    (told.judge, status)
}

#[test]
fn a_log_does_not_grow_without_a_snapshot_and_goes_when_there_is_one() {
    let (judge, status) = applied_twelve();
    let told = |judge: &Judge, status: &Status| broken(judge.clone().status(NodeId(1), status, true));
    assert_eq!(told(&judge, &status), Some(Property::Bounds), "no snapshot is taken");
    let sends = |mode| {
        let mut status = status.clone();
        status.peers[0].mode = mode;
        status
    };
    assert_eq!(told(&judge, &sends(ProgressMode::Snapshot)), None, "one is being sent");
    assert_eq!(told(&judge, &sends(ProgressMode::Probe)), Some(Property::Bounds));
    let (mut taking, last) = (judge, status.last);
    let chain = (1..=12).fold(Digest(0), |before, index| entry(before, index, 1, None).chain);
    let configuration = Configuration::first(3);
    let request = SnapshotRequest { last, chain, configuration, proposed_at_us: 0 };
    taking.snapshot_taken(NodeId(1), &request, status.digest).expect("taken");
    taking.status(NodeId(1), &status, true).expect("it is being taken");
    taking.event(NodeId(1), &event(1, EventKind::SnapshotTaken { last, size_bytes: 1_000 })).expect("taken");
    let keeps = |lacks, log_bytes, silent_ticks| {
        let mut status = Status { snapshot: last.index, log_bytes, ..status.clone() };
        let peer = &mut status.peers[0];
        (peer.match_index, peer.silent_ticks) = (Index(lacks), silent_ticks);
        told(&taking, &status)
    };
    assert_eq!(keeps(3, 900, 0), None, "a follower that answers lacks them");
    assert_eq!(keeps(12, 900, 0), Some(Property::Bounds), "nobody lacks them");
    assert_eq!(keeps(3, 900, 15), Some(Property::Bounds), "who lacks them does not answer");
    assert_eq!(keeps(3, 5_000, 0), Some(Property::Bounds), "they weigh more than the snapshot");
}

/// All orders, one after another, without any thought.
fn some_order_explains(left: &mut Vec<KeyOperation>, value: Option<&Bytes>) -> bool {
    if left.iter().all(|operation| operation.returned.is_none()) {
        return true;
    }
    let first_return = left.iter().filter_map(|operation| operation.returned).min().unwrap_or(u64::MAX);
    (0..left.len()).any(|at| {
        if left[at].invoked > first_return {
            return false;
        }
        let operation = left.remove(at);
        let number =
            value.map_or(Some(0), |value| str::from_utf8(value).ok().and_then(|text| text.parse::<i64>().ok()));
        let found = value.cloned();
        let after = match &operation.effect {
            KeyEffect::Get(read) => (*read == found).then_some(found),
            KeyEffect::Set(new) => Some(Some(new.clone())),
            KeyEffect::Delete(existed) => existed.is_none_or(|existed| existed == found.is_some()).then_some(None),
            KeyEffect::Cas { expected, new, swapped } => {
                let swaps = *expected == found;
                swapped.is_none_or(|told| told == swaps).then(|| if swaps { Some(new.clone()) } else { found })
            }
            KeyEffect::Incr { delta, sum } => {
                let right = number.map(|number| number + delta);
                let after = right.map_or(found, |right| Some(Bytes::from(right.to_string())));
                sum.is_none_or(|told| told == right).then_some(after)
            }
        };
        let explained = after.is_some_and(|after| some_order_explains(left, after.as_ref()));
        left.insert(at, operation);
        explained
    })
}

#[test]
fn the_search_finds_what_trying_all_orders_finds() {
    let mut rng = Rng::new(11);
    let mut found = [0, 0];
    for _ in 0..30_000 {
        let mut history: Vec<KeyOperation> = Vec::new();
        for _ in 0..=rng.below(6) {
            let invoked = rng.below(12);
            let returned = rng.chance(2, 3).then(|| invoked + rng.below(8));
            let mut text = || ["a", "b", "c", "1", "3"].map(value)[rng.below(5) as usize].clone();
            let (first, second) = (text(), text());
            let told = returned.is_some();
            let effect = match rng.below(8) {
                0..=1 if told => KeyEffect::Get(rng.chance(4, 5).then_some(first)),
                0..=3 => KeyEffect::Set(first),
                4 => KeyEffect::Delete(told.then(|| rng.chance(1, 2))),
                5..=6 => {
                    let expected = rng.chance(2, 3).then_some(first);
                    KeyEffect::Cas { expected, new: second, swapped: told.then(|| rng.chance(1, 2)) }
                }
                _ => {
                    let sum = told.then(|| rng.chance(2, 3).then(|| rng.below(5).cast_signed()));
                    KeyEffect::Incr { delta: 1 + rng.below(2).cast_signed(), sum }
                }
            };
            history.push(KeyOperation { invoked, returned, effect });
        }
        let right = some_order_explains(&mut history.clone(), None);
        found[usize::from(right)] += 1;
        let told = search(&history, STEPS);
        assert_ne!(told, SearchResult::Undecided);
        assert_eq!(told == SearchResult::Linearizable, right, "{history:?}");
    }
    assert!(found.iter().all(|count| *count > 5_000), "{found:?}");
}
