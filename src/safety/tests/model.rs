//! Tests that the checker for simulated runs detects violations in scripted node actions.

use bytes::Bytes;

use crate::machine::kv::{KvCommand, KvQuery, KvReply};
use crate::raft::event::ProgressMode;
use crate::raft::message::{AppendEntriesReply, AppendOutcome};
use crate::raft::{
    Base, Cause, Configuration, Digest, Entry, EntryKind, Envelope, Epoch, Event, EventKind, HardState, Index,
    LogPosition, Message, NodeId, Options, PeerStatus, Persist, READS_WAITING_MAX, Raft, Recovered, Role,
    SnapshotRequest, Status, SyncPoint, Term,
};
use crate::safety::{CheckResult, Checker, Property};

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

fn voted_in_term(term: u64, vote: u64) -> HardState {
    HardState { current_term: Term(term), voted_for: Some(NodeId(vote)) }
}

fn entry(before: Digest, index: u64, term: u64, command: Option<&KvCommand>) -> Entry {
    let kind = if command.is_some() { EntryKind::Command } else { EntryKind::NoOp };
    let bytes = command.map_or_default(KvCommand::encode);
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
            self.write(id, Some(voted_in_term(1, 1)), vec![]).unwrap();
            self.sync(id).unwrap();
        }
        self.checker.event(NodeId(1), &event(1, EventKind::BecameLeader)).unwrap();
    }

    fn commit(&mut self, id: u64, index: u64) -> CheckResult {
        self.checker.event(NodeId(id), &event(1, EventKind::Committed { index: Index(index) }))
    }
}

fn command() -> KvCommand {
    KvCommand::Set { key: Bytes::from("k"), value: Bytes::from("v") }
}

#[test]
fn checker_rejects_leader_without_majority_of_votes() {
    let mut fixture = Fixture::new();
    fixture.write(1, Some(voted_in_term(1, 1)), vec![]).unwrap();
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
    fixture.write(2, Some(voted_in_term(1, 3)), vec![]).unwrap();
    assert_eq!(violated_property(fixture.sync(2)), Some(Property::ElectionSafety));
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
    assert_eq!(fixture.checker.commit_index(), Index(1));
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
    let recovered = Recovered { epoch: Epoch(2), hard_state: voted_in_term(1, 1), ..Recovered::default() };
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
fn checker_rejects_ending_data_loss_recovery_without_committed_entries() {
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
    let recovered =
        Recovered { epoch: Epoch(2), hard_state: voted_in_term(1, 1), entries, quarantine, ..Recovered::default() };
    fixture.checker.booted(NodeId(2), &recovered).unwrap();
    let remaining = event(1, EventKind::QuarantineLeft);
    assert_eq!(violated_property(fixture.checker.clone().event(NodeId(2), &remaining)), Some(Property::Durability));
    fixture.write(2, None, vec![second]).unwrap();
    fixture.sync(2).unwrap();
    fixture.checker.event(NodeId(2), &remaining).unwrap();
}

#[test]
fn checker_lets_data_loss_recovery_end_without_commits_of_later_terms() {
    let mut fixture = Fixture::new();
    fixture.elect();
    for id in [1, 2] {
        fixture.write(id, None, vec![entry(Digest(0), 1, 1, None)]).unwrap();
        fixture.sync(id).unwrap();
    }
    fixture.commit(1, 1).unwrap();
    // n3 has never reached term 1, so no leader of that term can have counted on it.
    fixture.checker.crashed(NodeId(3), 0, false).unwrap();
    fixture.checker.damaged(NodeId(3));
    let recovered = Recovered { epoch: Epoch(2), quarantine: Some("damage".to_owned()), ..Recovered::default() };
    fixture.checker.booted(NodeId(3), &recovered).unwrap();
    fixture.checker.event(NodeId(3), &event(1, EventKind::QuarantineLeft)).unwrap();
}

#[test]
fn checker_detects_damaged_entry_in_recovered_log() {
    let mut fixture = Fixture::new();
    let mut first = entry(Digest(0), 1, 1, None);
    fixture.write(2, Some(voted_in_term(1, 1)), vec![first.clone()]).unwrap();
    fixture.sync(2).unwrap();
    fixture.checker.crashed(NodeId(2), 0, false).unwrap();
    fixture.checker.damaged(NodeId(2));
    first.proposed_at_us ^= 1;
    let recovered =
        Recovered { epoch: Epoch(2), hard_state: voted_in_term(1, 1), entries: vec![first], ..Recovered::default() };
    assert_eq!(violated_property(fixture.checker.booted(NodeId(2), &recovered)), Some(Property::Detection));
}

#[test]
fn checker_detects_decreasing_log_timestamps() {
    let mut fixture = Fixture::new();
    let at = |before, index, us| Entry::chained(before, LogPosition::new(index, 1), EntryKind::NoOp, us, Bytes::new());
    let first = at(Digest(0), 1, 500);
    let later = at(first.chain, 2, 500);
    let earlier = at(first.chain, 2, 499);
    fixture.write(1, Some(voted_in_term(1, 1)), vec![first]).unwrap();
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
fn cluster_with_uncommitted_write() -> (Fixture, KvCommand) {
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
    let (mut fixture, command) = cluster_with_uncommitted_write();
    fixture.commit(1, 1).unwrap();
    fixture.checker.write_returned(7, &command.encode(), LogPosition::new(1, 1), &KvReply::Stored.encode()).unwrap();
    let query = KvQuery::Get { key: Bytes::from("k") };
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
    fixture.checker.read_returned(10, &query, Index(1), &KvReply::Value(Some(Bytes::from("v"))).encode()).unwrap();
}

#[test]
fn checker_requires_local_read_to_match_applied_state() {
    let (mut fixture, _) = cluster_with_uncommitted_write();
    let query = KvQuery::Get { key: Bytes::from("k") };
    let old = KvReply::Value(None).encode();
    let new = KvReply::Value(Some(Bytes::from("v"))).encode();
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
fn checker_with_tight_bounds() -> (Checker, Status) {
    let mut options = Options::new(NodeId(1), Configuration::first(3));
    options.window_messages = 2;
    options.window_bytes = 1_000;
    options.append_bytes_max = 100;
    options.uncommitted_bytes_max = 500;
    options.snapshot_entries = 10;
    options.keep_entries = 3;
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
    let (mut checker, mut status) = checker_with_tight_bounds();
    change(&mut status);
    violated_property(checker.status(NodeId(1), &status, false))
}

#[test]
fn checker_enforces_limits_on_in_flight_messages_and_reads() {
    let in_flight = |messages, bytes, mode| {
        check_status(|status| {
            let peer = &mut status.peers[0];
            peer.in_flight_messages = messages;
            peer.in_flight_bytes = bytes;
            peer.mode = mode;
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
        let (mut checker, mut status) = checker_with_tight_bounds();
        checker.write_requested(NodeId(1), &persist(1, None, vec![entry(Digest(0), 1, 1, None)])).unwrap();
        let largest = entry(Digest(0), 1, 1, None).cost_bytes();
        status.role = Role::Leader;
        status.hard_state = voted_in_term(1, 1);
        status.last = LogPosition::new(1, 1);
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
        check_status(|status| {
            status.role = Role::Leader;
            status.uncommitted_bytes = 1;
        }),
        Some(Property::Bounds),
        "a fully committed log should have no uncommitted bytes"
    );
}

/// Returns a cluster whose leader n1 has applied twelve entries, with a snapshot due after ten.
fn leader_with_snapshot_due() -> (Checker, Status) {
    let (_, mut status) = checker_with_tight_bounds();
    let mut options = Options::new(NodeId(1), Configuration::first(3));
    options.snapshot_entries = 10;
    options.keep_entries = 3;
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
    status.role = Role::Leader;
    status.hard_state = voted_in_term(1, 1);
    status.last = LogPosition::new(12, 1);
    status.durable = Index(12);
    status.commit = Index(12);
    status.applied = Index(12);
    let peer = &mut status.peers[0];
    peer.match_index = Index(12);
    peer.next_index = Index(13);
    (fixture.checker, status)
}

#[test]
fn checker_requires_growing_log_to_be_snapshotted_and_compacted() {
    let (checker, status) = leader_with_snapshot_due();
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
    let keeps = |match_index, log_bytes, silent_ticks| {
        let mut status = Status { snapshot: last.index, log_bytes, ..status.clone() };
        let peer = &mut status.peers[0];
        peer.match_index = Index(match_index);
        peer.silent_ticks = silent_ticks;
        check(&taking, &status)
    };
    assert_eq!(keeps(3, 900, 0), None, "a responsive follower needs the entries");
    assert_eq!(keeps(12, 900, 0), Some(Property::Bounds), "no follower needs the entries");
    assert_eq!(keeps(3, 900, 15), Some(Property::Bounds), "only an unresponsive follower needs the entries");
    assert_eq!(keeps(3, 5_000, 0), Some(Property::Bounds), "the entries are larger than the snapshot");
}
