//! Tests of the linearizability search and the simulation checker, using valid histories and
//! histories with a single defect.

use crate::check::wing_gong::{KeyEffect, KeyOperation, SearchResult, search};
use crate::check::{CheckResult, Checker, Property};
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
fn sequential_history_is_linearizable() {
    assert_eq!(search(&[], STEPS), SearchResult::Linearizable);
    assert_eq!(search(&[get(0, 1, None), set(2, 3, "a"), get(4, 5, Some("a"))], STEPS), SearchResult::Linearizable);
}

#[test]
fn concurrent_operations_may_linearize_in_either_order() {
    for (first, second) in [(None, Some("a")), (Some("a"), Some("a")), (None, None)] {
        let history = [set(0, 10, "a"), get(1, 2, first), get(3, 4, second)];
        assert_eq!(search(&history, STEPS), SearchResult::Linearizable, "{first:?} {second:?}");
    }
    // Once one read has observed the write, every later read must observe it too.
    assert!(impossible(&[set(0, 10, "a"), get(1, 2, Some("a")), get(3, 4, None)]));
}

#[test]
fn linearizability_search_detects_stale_read() {
    assert!(impossible(&[set(0, 1, "a"), set(2, 3, "b"), get(4, 5, Some("a"))]));
}

#[test]
fn linearizability_search_detects_lost_write() {
    assert!(impossible(&[set(0, 1, "a"), get(2, 3, None)]));
}

#[test]
fn linearizability_search_detects_read_of_value_never_written() {
    assert!(impossible(&[set(0, 1, "a"), get(2, 3, Some("b"))]));
}

#[test]
fn write_with_unknown_outcome_may_apply_late_or_never() {
    let unknown = KeyOperation { invoked: 0, returned: None, effect: KeyEffect::Set(value("a")) };
    assert_eq!(search(&[unknown.clone(), get(5, 6, None)], STEPS), SearchResult::Linearizable);
    assert_eq!(search(&[unknown.clone(), get(5, 6, None), get(7, 8, Some("a"))], STEPS), SearchResult::Linearizable);
    assert!(impossible(&[unknown, get(5, 6, Some("a")), get(7, 8, None)]));
}

#[test]
fn linearizability_search_allows_only_one_competing_cas_to_succeed() {
    let cas = |invoked, new, swapped| KeyOperation {
        invoked,
        returned: Some(10),
        effect: KeyEffect::Cas { expected: None, new: value(new), swapped: Some(swapped) },
    };
    assert_eq!(search(&[cas(0, "a", true), cas(1, "b", false)], STEPS), SearchResult::Linearizable);
    assert!(impossible(&[cas(0, "a", true), cas(1, "b", true)]));
}

#[test]
fn linearizability_search_detects_increment_applied_twice() {
    let incr = |invoked, returned, delta, sum| KeyOperation {
        invoked,
        returned: Some(returned),
        effect: KeyEffect::Incr { delta, sum: Some(Some(sum)) },
    };
    assert_eq!(search(&[incr(0, 1, 1, 1), incr(2, 3, 2, 3)], STEPS), SearchResult::Linearizable);
    assert!(impossible(&[incr(0, 1, 1, 1), incr(2, 3, 2, 4)]));
}

#[test]
fn linearizability_search_detects_successful_delete_of_missing_key() {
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
fn linearizability_search_gives_up_at_step_limit() {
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

/// Feeds the checker the scripted actions of a three-node cluster.
#[derive(Clone)]
struct Fixture {
    checker: Checker,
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

fn violated_property(verdict: CheckResult) -> Option<Property> {
    verdict.err().map(|violation| violation.property)
}

impl Fixture {
    fn new() -> Self {
        let mut checker = Checker::new(Configuration::first(3), false);
        for id in 1..=3 {
            checker.booted(NodeId(id), &Recovered { epoch: Epoch(1), ..Recovered::default() }).unwrap();
        }
        Self { checker, writes: [0; 3] }
    }

    fn write(&mut self, id: u64, hard_state: Option<HardState>, entries: Vec<Entry>) -> CheckResult {
        let number = &mut self.writes[id as usize - 1];
        *number += 1;
        self.checker.write_requested(NodeId(id), &persist(*number, hard_state, entries))
    }

    fn sync(&mut self, id: u64) -> CheckResult {
        self.checker.synced(NodeId(id), self.writes[id as usize - 1])
    }

    /// Elects n1 as the leader of term 1, with the votes of n1 and n2.
    fn elect(&mut self) {
        for id in [1, 2] {
            self.write(id, Some(hard(1, 1)), vec![]).unwrap();
            self.sync(id).unwrap();
        }
        self.checker.event(NodeId(1), &event(1, EventKind::BecameLeader)).unwrap();
    }

    fn commit(&mut self, id: u64, index: u64) -> CheckResult {
        self.checker.event(NodeId(id), &event(1, EventKind::Committed { index: Index(index) }))
    }
}

fn command() -> KvCommand {
    KvCommand::Set { key: value("k"), value: value("v") }
}

#[test]
fn checker_rejects_leader_without_majority_of_votes() {
    let mut fixture = Fixture::new();
    fixture.write(1, Some(hard(1, 1)), vec![]).unwrap();
    fixture.sync(1).unwrap();
    assert_eq!(
        violated_property(fixture.checker.event(NodeId(1), &event(1, EventKind::BecameLeader))),
        Some(Property::ElectionSafety)
    );
}

#[test]
fn checker_detects_second_leader_or_vote_in_one_term() {
    let mut fixture = Fixture::new();
    fixture.elect();
    assert_eq!(
        violated_property(fixture.checker.event(NodeId(3), &event(1, EventKind::BecameLeader))),
        Some(Property::ElectionSafety)
    );
    let mut fixture = Fixture::new();
    fixture.elect();
    fixture.write(2, Some(hard(1, 3)), vec![]).unwrap();
    assert_eq!(violated_property(fixture.sync(2)), Some(Property::ElectionSafety));
}

#[test]
fn checker_detects_entry_version_unsupported_by_a_member() {
    let session = || vec![Entry::chained(Digest(0), LogPosition::new(1, 1), EntryKind::Session, 0, Bytes::new())];
    let mut fixture = Fixture::new();
    fixture.elect();
    fixture.checker.set_log_version(NodeId(3), SESSIONS_SINCE);
    fixture.clone().write(1, None, session()).unwrap();
    fixture.checker.set_log_version(NodeId(3), SESSIONS_SINCE - 1);
    assert_eq!(violated_property(fixture.write(1, None, session())), Some(Property::Versions));
}

#[test]
fn checker_detects_different_entries_with_same_index_and_term() {
    let mut fixture = Fixture::new();
    fixture.elect();
    fixture.write(1, None, vec![entry(Digest(0), 1, 1, None)]).unwrap();
    assert_eq!(
        violated_property(fixture.write(2, None, vec![entry(Digest(0), 1, 1, Some(&command()))])),
        Some(Property::LogMatching)
    );
}

#[test]
fn checker_rejects_commit_not_durable_on_majority() {
    let mut fixture = Fixture::new();
    fixture.elect();
    for id in [1, 2] {
        fixture.write(id, None, vec![entry(Digest(0), 1, 1, None)]).unwrap();
    }
    fixture.sync(1).unwrap();
    assert_eq!(violated_property(fixture.commit(1, 1)), Some(Property::CommitOnQuorum));
    let mut fixture = Fixture::new();
    fixture.elect();
    for id in [1, 2] {
        fixture.write(id, None, vec![entry(Digest(0), 1, 1, None)]).unwrap();
        fixture.sync(id).unwrap();
    }
    fixture.commit(1, 1).unwrap();
    assert_eq!(fixture.checker.frontier(), Index(1));
}

#[test]
fn checker_detects_acknowledgment_sent_before_sync() {
    let mut fixture = Fixture::new();
    fixture.elect();
    fixture.write(1, None, vec![entry(Digest(0), 1, 1, None)]).unwrap();
    fixture.write(2, None, vec![entry(Digest(0), 1, 1, None)]).unwrap();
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
    assert_eq!(violated_property(fixture.checker.sent(&envelope)), Some(Property::Promise));
    fixture.sync(2).unwrap();
    fixture.checker.sent(&envelope).unwrap();
}

#[test]
fn checker_detects_acknowledged_write_lost_in_crash() {
    let mut fixture = Fixture::new();
    fixture.elect();
    let command = command();
    let first = entry(Digest(0), 1, 1, Some(&command));
    fixture.checker.invoked(7, Some(&command.encode()));
    for id in [1, 2] {
        fixture.write(id, None, vec![first.clone()]).unwrap();
        fixture.sync(id).unwrap();
    }
    fixture.commit(1, 1).unwrap();
    let position = LogPosition::new(1, 1);
    let reply = KvReply::Stored.encode();
    fixture.checker.write_returned(7, &command.encode(), position, &reply).unwrap();
    fixture.checker.crashed(NodeId(2), 0, false).unwrap();
    // The node restarts without the entry, and is not quarantined.
    let recovered = Recovered { epoch: Epoch(2), hard_state: hard(1, 1), ..Recovered::default() };
    assert_eq!(violated_property(fixture.checker.booted(NodeId(2), &recovered)), Some(Property::Durability));
    let whole = Recovered { base: Base::default(), entries: vec![first], ..recovered };
    fixture.checker.booted(NodeId(2), &whole).unwrap();
}

#[test]
fn checker_detects_vote_forgotten_after_restart() {
    let mut fixture = Fixture::new();
    fixture.elect();
    fixture.checker.crashed(NodeId(2), 0, false).unwrap();
    let recovered = Recovered { epoch: Epoch(2), ..Recovered::default() };
    assert_eq!(violated_property(fixture.checker.booted(NodeId(2), &recovered)), Some(Property::Monotonic));
}

/// A node restarts in quarantine, missing one committed entry.
#[test]
fn checker_rejects_leaving_quarantine_without_committed_entries() {
    let mut fixture = Fixture::new();
    fixture.elect();
    let first = entry(Digest(0), 1, 1, None);
    let second = entry(first.chain, 2, 1, None);
    for id in [1, 2] {
        fixture.write(id, None, vec![first.clone(), second.clone()]).unwrap();
        fixture.sync(id).unwrap();
    }
    fixture.commit(1, 2).unwrap();
    fixture.checker.crashed(NodeId(2), 0, false).unwrap();
    fixture.checker.damaged(NodeId(2));
    let quarantine = Some("an entry is gone".to_owned());
    let entries = vec![first];
    let recovered = Recovered { epoch: Epoch(2), hard_state: hard(1, 1), entries, quarantine, ..Recovered::default() };
    fixture.checker.booted(NodeId(2), &recovered).unwrap();
    let left = event(1, EventKind::QuarantineLeft);
    assert_eq!(violated_property(fixture.checker.clone().event(NodeId(2), &left)), Some(Property::Durability));
    fixture.write(2, None, vec![second]).unwrap();
    fixture.sync(2).unwrap();
    fixture.checker.event(NodeId(2), &left).unwrap();
}

#[test]
fn checker_detects_damaged_entry_in_recovered_log() {
    let mut fixture = Fixture::new();
    let mut first = entry(Digest(0), 1, 1, None);
    fixture.write(2, Some(hard(1, 1)), vec![first.clone()]).unwrap();
    fixture.sync(2).unwrap();
    fixture.checker.crashed(NodeId(2), 0, false).unwrap();
    fixture.checker.damaged(NodeId(2));
    first.proposed_at_us ^= 1;
    let recovered = Recovered { epoch: Epoch(2), hard_state: hard(1, 1), entries: vec![first], ..Recovered::default() };
    assert_eq!(violated_property(fixture.checker.booted(NodeId(2), &recovered)), Some(Property::Detection));
}

#[test]
fn checker_detects_decreasing_log_timestamps() {
    let mut fixture = Fixture::new();
    let at = |before, index, us| Entry::chained(before, LogPosition::new(index, 1), EntryKind::NoOp, us, Bytes::new());
    let first = at(Digest(0), 1, 500);
    let later = at(first.chain, 2, 500);
    let earlier = at(first.chain, 2, 499);
    fixture.write(1, Some(hard(1, 1)), vec![first]).unwrap();
    let mut other = fixture.checker.clone();
    assert_eq!(
        violated_property(other.write_requested(NodeId(1), &persist(2, None, vec![earlier]))),
        Some(Property::Order)
    );
    fixture.write(1, None, vec![later]).unwrap();
}

#[test]
fn checker_detects_commit_of_refused_command() {
    let mut fixture = Fixture::new();
    fixture.elect();
    let command = command();
    fixture.checker.invoked(7, Some(&command.encode()));
    fixture.checker.refused(7, Some(&command.encode())).unwrap();
    for id in [1, 2] {
        fixture.write(id, None, vec![entry(Digest(0), 1, 1, Some(&command))]).unwrap();
        fixture.sync(id).unwrap();
    }
    assert_eq!(violated_property(fixture.commit(1, 1)), Some(Property::Outcomes));
}

#[test]
fn checker_detects_commit_of_command_never_submitted() {
    let mut fixture = Fixture::new();
    fixture.elect();
    for id in [1, 2] {
        fixture.write(id, None, vec![entry(Digest(0), 1, 1, Some(&command()))]).unwrap();
        fixture.sync(id).unwrap();
    }
    assert_eq!(violated_property(fixture.commit(1, 1)), Some(Property::Outcomes));
}

/// Returns a cluster in which operation 7, a write, is durable on a majority but not yet committed.
fn written() -> (Fixture, KvCommand) {
    let mut fixture = Fixture::new();
    fixture.elect();
    let command = command();
    fixture.checker.invoked(7, Some(&command.encode()));
    for id in [1, 2] {
        fixture.write(id, None, vec![entry(Digest(0), 1, 1, Some(&command))]).unwrap();
        fixture.sync(id).unwrap();
    }
    (fixture, command)
}

#[test]
fn checker_requires_reads_to_reflect_completed_writes() {
    let (mut fixture, command) = written();
    fixture.commit(1, 1).unwrap();
    fixture.checker.write_returned(7, &command.encode(), LogPosition::new(1, 1), &KvReply::Stored.encode()).unwrap();
    let query = KvQuery::Get { key: value("k") };
    fixture.checker.invoked(8, None);
    let stale = KvReply::Value(None).encode();
    assert_eq!(
        violated_property(fixture.checker.read_returned(8, &query, Index(0), &stale)),
        Some(Property::Linearizability)
    );
    fixture.checker.invoked(9, None);
    assert_eq!(
        violated_property(fixture.checker.read_returned(9, &query, Index(1), &stale)),
        Some(Property::Linearizability)
    );
    fixture.checker.invoked(10, None);
    fixture.checker.read_returned(10, &query, Index(1), &KvReply::Value(Some(value("v"))).encode()).unwrap();
}

#[test]
fn checker_requires_local_read_to_match_applied_state() {
    let (mut fixture, _) = written();
    let query = KvQuery::Get { key: value("k") };
    let old = KvReply::Value(None).encode();
    let new = KvReply::Value(Some(value("v"))).encode();
    let reads = |checker: &mut Checker, index, reply: &[u8]| {
        violated_property(checker.local_read(NodeId(1), &query, Index(index), reply))
    };
    assert_eq!(reads(&mut fixture.checker.clone(), 1, &new), Some(Property::LocalReads), "the index is not committed");
    fixture.commit(1, 1).unwrap();
    assert_eq!(reads(&mut fixture.checker.clone(), 1, &new), Some(Property::LocalReads), "the index is not applied");
    assert_eq!(
        reads(&mut fixture.checker.clone(), 0, &new),
        Some(Property::LocalReads),
        "the value is newer than the index"
    );
    let mut fresh = fixture.checker.clone();
    fresh.booted(NodeId(3), &Recovered { epoch: Epoch(2), ..Recovered::default() }).unwrap();
    assert_eq!(
        violated_property(fresh.local_read(NodeId(3), &query, Index(0), &old)),
        None,
        "a lagging node may return an old value"
    );
    fixture.checker.event(NodeId(1), &event(1, EventKind::Applied { index: Index(1) })).unwrap();
    assert_eq!(
        reads(&mut fixture.checker.clone(), 1, &old),
        Some(Property::LocalReads),
        "the value is older than the index"
    );
    assert_eq!(reads(&mut fixture.checker, 1, &new), None);
    assert_eq!(reads(&mut fixture.checker, 0, &old), Some(Property::LocalReads), "the read index went backward");
}

/// Returns a checker with tight resource bounds, and the status of n1 with n2 as its follower.
fn bounded() -> (Checker, Status) {
    let mut options = Options::new(NodeId(1), Configuration::first(3));
    (options.window_messages, options.window_bytes, options.append_bytes_max) = (2, 1_000, 100);
    (options.uncommitted_bytes_max, options.snapshot_entries, options.keep_entries) = (500, 10, 3);
    let mut checker = Checker::new(Configuration::first(3), false).with_bounds(&options);
    let recovered = Recovered { epoch: Epoch(1), ..Recovered::default() };
    checker.booted(NodeId(1), &recovered).unwrap();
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
    checker.status(NodeId(1), &status, false).unwrap();
    (checker, status)
}

fn check_status(change: impl FnOnce(&mut Status)) -> Option<Property> {
    let (mut checker, mut status) = bounded();
    change(&mut status);
    violated_property(checker.status(NodeId(1), &status, false))
}

#[test]
fn checker_enforces_limits_on_in_flight_messages_and_reads() {
    let in_flight = |messages, bytes, mode| {
        check_status(|status| {
            let peer = &mut status.peers[0];
            (peer.in_flight_messages, peer.in_flight_bytes, peer.mode) = (messages, bytes, mode);
        })
    };
    assert_eq!(in_flight(2, 1_100, ProgressMode::Replicate), None);
    assert_eq!(in_flight(3, 1_000, ProgressMode::Replicate), Some(Property::Bounds));
    assert_eq!(in_flight(2, 1_101, ProgressMode::Replicate), Some(Property::Bounds));
    assert_eq!(in_flight(1, 10, ProgressMode::Probe), Some(Property::Bounds));
    assert_eq!(check_status(|status| status.pending_reads = 2 * READS_WAITING_MAX), None);
    assert_eq!(check_status(|status| status.pending_reads = 2 * READS_WAITING_MAX + 1), Some(Property::Bounds));
}

#[test]
fn checker_limits_uncommitted_bytes_unless_inherited_from_earlier_leader() {
    let leads = |first: u64, then: u64| {
        let (mut checker, mut status) = bounded();
        checker.write_requested(NodeId(1), &persist(1, None, vec![entry(Digest(0), 1, 1, None)])).unwrap();
        let largest = entry(Digest(0), 1, 1, None).cost_bytes();
        (status.role, status.hard_state, status.last) = (Role::Leader, hard(1, 1), LogPosition::new(1, 1));
        status.uncommitted_bytes = first + largest;
        checker.status(NodeId(1), &status, false).unwrap();
        status.uncommitted_bytes = then + largest;
        violated_property(checker.status(NodeId(1), &status, true))
    };
    assert_eq!(leads(0, 500), None);
    assert_eq!(leads(0, 501), Some(Property::Bounds));
    assert_eq!(leads(900, 800), None);
    assert_eq!(leads(900, 901), Some(Property::Bounds));
    assert_eq!(
        check_status(|status| (status.role, status.uncommitted_bytes) = (Role::Leader, 1)),
        Some(Property::Bounds),
        "a fully committed log should have no uncommitted bytes"
    );
}

/// Returns a cluster whose leader n1 has applied twelve entries, with a snapshot due after ten.
fn applied_twelve() -> (Checker, Status) {
    let (_, mut status) = bounded();
    let mut options = Options::new(NodeId(1), Configuration::first(3));
    (options.snapshot_entries, options.keep_entries) = (10, 3);
    let mut fixture = Fixture::new();
    fixture.checker = fixture.checker.with_bounds(&options);
    fixture.elect();
    let mut before = Digest(0);
    for index in 1..=12 {
        let next = entry(before, index, 1, None);
        before = next.chain;
        for id in [1, 2] {
            fixture.write(id, None, vec![next.clone()]).unwrap();
            fixture.sync(id).unwrap();
        }
    }
    fixture.commit(1, 12).unwrap();
    fixture.checker.event(NodeId(1), &event(1, EventKind::Applied { index: Index(12) })).unwrap();
    (status.role, status.hard_state, status.last) = (Role::Leader, hard(1, 1), LogPosition::new(12, 1));
    (status.durable, status.commit, status.applied) = (Index(12), Index(12), Index(12));
    let peer = &mut status.peers[0];
    (peer.match_index, peer.next_index) = (Index(12), Index(13));
    (fixture.checker, status)
}

#[test]
fn checker_requires_growing_log_to_be_snapshotted_and_compacted() {
    let (checker, status) = applied_twelve();
    let check = |checker: &Checker, status: &Status| violated_property(checker.clone().status(NodeId(1), status, true));
    assert_eq!(check(&checker, &status), Some(Property::Bounds), "a snapshot is overdue");
    let sends = |mode| {
        let mut status = status.clone();
        status.peers[0].mode = mode;
        status
    };
    assert_eq!(check(&checker, &sends(ProgressMode::Snapshot)), None, "a snapshot transfer defers the next snapshot");
    assert_eq!(check(&checker, &sends(ProgressMode::Probe)), Some(Property::Bounds));
    let mut taking = checker;
    let last = status.last;
    let chain = (1..=12).fold(Digest(0), |before, index| entry(before, index, 1, None).chain);
    let configuration = Configuration::first(3);
    let request = SnapshotRequest { last, chain, configuration, proposed_at_us: 0 };
    taking.snapshot_taken(NodeId(1), &request, status.digest).unwrap();
    taking.status(NodeId(1), &status, true).unwrap();
    taking.event(NodeId(1), &event(1, EventKind::SnapshotTaken { last, size_bytes: 1_000 })).unwrap();
    let keeps = |lacks, log_bytes, silent_ticks| {
        let mut status = Status { snapshot: last.index, log_bytes, ..status.clone() };
        let peer = &mut status.peers[0];
        (peer.match_index, peer.silent_ticks) = (Index(lacks), silent_ticks);
        check(&taking, &status)
    };
    assert_eq!(keeps(3, 900, 0), None, "a responsive follower needs the entries");
    assert_eq!(keeps(12, 900, 0), Some(Property::Bounds), "no follower needs the entries");
    assert_eq!(keeps(3, 900, 15), Some(Property::Bounds), "only an unresponsive follower needs the entries");
    assert_eq!(keeps(3, 5_000, 0), Some(Property::Bounds), "the entries are larger than the snapshot");
}

/// Checks linearizability by brute force, trying every order of the operations.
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
                swapped.is_none_or(|actual| actual == swaps).then(|| if swaps { Some(new.clone()) } else { found })
            }
            KeyEffect::Incr { delta, sum } => {
                let expected_sum = number.map(|number| number + delta);
                let after = expected_sum.map_or(found, |expected_sum| Some(Bytes::from(expected_sum.to_string())));
                sum.is_none_or(|actual| actual == expected_sum).then_some(after)
            }
        };
        let explained = after.is_some_and(|after| some_order_explains(left, after.as_ref()));
        left.insert(at, operation);
        explained
    })
}

#[test]
fn linearizability_search_agrees_with_brute_force() {
    let mut rng = Rng::new(11);
    let mut found = [0, 0];
    for _ in 0..30_000 {
        let mut history: Vec<KeyOperation> = Vec::new();
        for _ in 0..=rng.below(6) {
            let invoked = rng.below(12);
            let returned = rng.chance(2, 3).then(|| invoked + rng.below(8));
            let mut text = || ["a", "b", "c", "1", "3"].map(value)[rng.below(5) as usize].clone();
            let first = text();
            let second = text();
            let has_result = returned.is_some();
            let effect = match rng.below(8) {
                0..=1 if has_result => KeyEffect::Get(rng.chance(4, 5).then_some(first)),
                0..=3 => KeyEffect::Set(first),
                4 => KeyEffect::Delete(has_result.then(|| rng.chance(1, 2))),
                5..=6 => {
                    let expected = rng.chance(2, 3).then_some(first);
                    KeyEffect::Cas { expected, new: second, swapped: has_result.then(|| rng.chance(1, 2)) }
                }
                _ => {
                    let sum = has_result.then(|| rng.chance(2, 3).then(|| rng.below(5).cast_signed()));
                    KeyEffect::Incr { delta: 1 + rng.below(2).cast_signed(), sum }
                }
            };
            history.push(KeyOperation { invoked, returned, effect });
        }
        let expected = some_order_explains(&mut history.clone(), None);
        found[usize::from(expected)] += 1;
        let result = search(&history, STEPS);
        assert_ne!(result, SearchResult::Undecided);
        assert_eq!(result == SearchResult::Linearizable, expected, "{history:?}");
    }
    assert!(found.iter().all(|count| *count > 5_000), "{found:?}");
}
