//! Fuzzes a single core with arbitrary well-typed messages, interleaved with ticks, client requests
//! and delayed disk and state machine completions.
//!
//! The core must never panic, and its invariants must hold after every step. Everything that it
//! acknowledges must be durable, and it may report a safety violation only if the inputs really
//! contain one.
//!
//! For a longer run, use `FUZZ_CASES=20000 cargo test --release --lib raft::tests::fuzz`.

mod strategies;

use std::cell::RefCell;
use std::collections::BTreeMap;

use crate::harness::{Disk, Stored};
use crate::raft::message::{
    AppendEntries, AppendEntriesReply, AppendOutcome, InstallSnapshot, InstallSnapshotReply, SnapshotOutcome,
};
use crate::raft::{
    Base, Batch, Configuration, Digest, Effects, Entry, EntryKind, Envelope, Epoch, EventKind, HardState, Index, Input,
    LogPosition, Message, NodeId, Options, OutgoingMessage, Proposal, Raft, SnapshotMeta, Status, SyncPoint, TICK_US,
    Term, Ticket,
};
use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::TestRunner;
use xxhash_rust::xxh3::xxh3_128;

use crate::raft::tests::cores::{log_of, n};
use crate::util::sweep::sweep;
use strategies::{Action, SAMPLE_LOGS, action, body_of, reply_to};

/// A record of earlier inputs. When the core reports a safety violation, this shows whether the
/// inputs really contained one.
#[derive(Debug, Default)]
struct Evidence {
    /// The state digests that leaders have sent.
    digests: Vec<(Index, Digest)>,
}

/// Builds the envelope for a message to the core under test, from a node `from` that has never
/// restarted.
fn envelope_from(from: NodeId, term: Term, message: Message) -> Envelope {
    Envelope { from, to: n(1), epoch: Epoch(1), number: 0, term, message }
}

/// A single core with a simulated disk, state machine and network.
struct Harness {
    raft: Raft,
    clock_us: u64,
    disk: Disk,
    /// The position just before the first entry of the core's log.
    base: Base,
    outbox: Vec<OutgoingMessage>,
    dispatched: Vec<Entry>,
    digests: BTreeMap<Index, Digest>,
    digest: Digest,
    taken: Option<SnapshotMeta>,
    evidence: Evidence,
    violated: Option<String>,
    tickets: u64,
    last_received: Option<Envelope>,
    /// The messages that the core has sent.
    sent: Vec<Envelope>,
    /// The text of all events, one per line.
    event_log: String,
}

impl Harness {
    fn new(sample: usize, length: usize, vote: Option<u64>, pre_vote: bool, quarantine: bool) -> Self {
        let terms = &SAMPLE_LOGS[sample][..length.min(SAMPLE_LOGS[sample].len())];
        let mut stored = Stored { epoch: Epoch(1), ..log_of(terms) };
        stored.hard_state.voted_for = vote.map(NodeId);
        let options = Options {
            pre_vote,
            append_entries_max: 2,
            window_messages: 2,
            chunk_bytes: 4,
            snapshot_entries: 4,
            keep_entries: 1,
            uncommitted_bytes_max: 600,
            ..Options::new(n(1), Configuration::first(3))
        };
        let recovered = stored.recovered(quarantine.then(|| "for a test".to_owned()));
        Self {
            raft: Raft::new(options, recovered, 5),
            clock_us: 0,
            disk: Disk { synced: stored, ..Disk::default() },
            base: Base::default(),
            outbox: Vec::new(),
            dispatched: Vec::new(),
            digests: BTreeMap::new(),
            digest: Digest::default(),
            taken: None,
            evidence: Evidence::default(),
            violated: None,
            tickets: 0,
            last_received: None,
            sent: Vec::new(),
            event_log: String::new(),
        }
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Ticks(count) => {
                for _ in 0..count {
                    self.step(Input::Tick);
                }
            }
            Action::Sync(count) => self.sync(count),
            Action::Apply => {
                let applied: Vec<_> =
                    std::mem::take(&mut self.dispatched).into_iter().map(|entry| self.apply(&entry)).collect();
                if !applied.is_empty() {
                    self.step(Input::Applied(applied));
                }
            }
            Action::SnapshotTaken => {
                if let Some(meta) = self.taken.take() {
                    self.step(Input::SnapshotTaken(meta));
                }
            }
            Action::Propose(length) => {
                let proposal = Proposal {
                    ticket: self.ticket(),
                    kind: EntryKind::Command,
                    command: vec![7; length].into(),
                    proposed_at_us: 1,
                };
                self.step(Input::Propose(proposal));
            }
            Action::Read => {
                let ticket = self.ticket();
                self.step(Input::Read(ticket));
            }
            Action::Receive(envelope, term_offset) => self.receive_in_term(*envelope, term_offset),
            Action::Lead(sample, prev, from) => self.receive_log(sample, prev, from),
            Action::Reply(nth_latest, reply_kind) => self.receive_reply(nth_latest, reply_kind),
            Action::Snapshot(meta, term_offset) => self.receive_snapshot(*meta, term_offset),
            Action::Duplicate => {
                if let Some(envelope) = self.last_received.clone() {
                    self.receive(&envelope);
                }
            }
        }
    }

    /// Delivers a message. If `term_offset` is set, the message's term becomes the core's term plus
    /// `term_offset`.
    fn receive_in_term(&mut self, mut envelope: Envelope, term_offset: Option<u64>) {
        if let Some(term_offset) = term_offset {
            let status = self.raft.status();
            let leads = matches!(envelope.message, Message::AppendEntries(_) | Message::InstallSnapshot(_));
            // Two leaders in one term would halt the core and end the run early, so allow that only
            // occasionally.
            let honest = leads && !envelope.number.is_multiple_of(8);
            let term_offset = if honest && status.leader == Some(n(1)) { 1 } else { term_offset };
            envelope.term = Term(status.hard_state.current_term.0.saturating_add(term_offset));
            if let (0, true, Some(leader)) = (term_offset, honest, status.leader) {
                envelope.from = leader;
            }
        }
        self.receive(&envelope);
    }

    /// Sends the core an AppendEntries with the entries of `SAMPLE_LOGS[sample]` after index
    /// `prev`, all committed. Node `from` poses as the leader of the last entry's term.
    fn receive_log(&mut self, sample: usize, prev: usize, from: u64) {
        let log = log_of(SAMPLE_LOGS[sample]).entries;
        let prev = prev.min(log.len() - 1);
        let last = log[log.len() - 1].position();
        let before = prev.checked_sub(1).map(|position| &log[position]);
        let append = AppendEntries {
            prev: before.map_or(LogPosition::ZERO, Entry::position),
            prev_chain: Some(before.map_or_default(|entry| entry.chain)),
            entries: log[prev..].to_vec().into(),
            commit: last.index,
            stream: 1,
            round: 1,
            your_epoch: Epoch(1),
            applied: None,
        };
        self.receive(&envelope_from(NodeId(from), last.term, Message::AppendEntries(append)));
    }

    /// Delivers a peer's reply to one of the core's recent messages.
    fn receive_reply(&mut self, nth_latest: usize, reply_kind: u8) {
        let request = self.sent.iter().rev().nth(nth_latest).cloned();
        if let Some((request, message)) =
            request.and_then(|request| reply_to(&request, reply_kind).map(|message| (request, message)))
        {
            self.receive(&envelope_from(request.to, request.term, message));
        }
    }

    /// Delivers a complete snapshot in two chunks.
    fn receive_snapshot(&mut self, meta: SnapshotMeta, term_offset: u64) {
        let status = self.raft.status();
        let term = Term(status.hard_state.current_term.0.saturating_add(term_offset));
        let from = status.leader.filter(|leader| term_offset == 0 && *leader != n(1)).unwrap_or(n(2));
        let body = body_of(meta.last);
        let meta = SnapshotMeta { size_bytes: body.len() as u64, ..meta };
        for (offset, chunk) in [(0, body.slice(..4)), (4, body.slice(4..))] {
            let install =
                InstallSnapshot { meta: meta.clone(), offset, chunk, stream: 1, round: 1, your_epoch: Epoch(1) };
            self.receive(&envelope_from(from, term, Message::InstallSnapshot(install)));
        }
    }

    fn ticket(&mut self) -> Ticket {
        self.tickets += 1;
        Ticket(self.tickets)
    }

    fn apply(&mut self, entry: &Entry) -> (Index, Digest) {
        assert!(self.disk.synced.entries.contains(entry), "{} is applied before it is durable", entry.position());
        self.digest = Digest(xxh3_128(&[&self.digest.0.to_le_bytes()[..], &entry.command[..]].concat()));
        self.digests.insert(entry.index, self.digest);
        (entry.index, self.digest)
    }

    fn receive(&mut self, envelope: &Envelope) {
        let is_violation = self.contradicts(envelope);
        if let Message::AppendEntries(append) = &envelope.message {
            self.evidence.digests.extend(append.applied);
        }
        self.last_received = Some(envelope.clone());
        // Formatting must not panic on any message.
        assert!(!envelope.to_string().is_empty());
        let before = self.raft.status();
        let was_halted = self.violated.is_some();
        self.step(Input::Receive(envelope.clone()));
        if let Some(evidence) = self.violated.as_ref().filter(|_| !was_halted) {
            assert!(
                is_violation,
                "{evidence}\nwas reported for a message that violates nothing: {envelope:?}\n{before:?}"
            );
        }
    }

    /// Returns whether the message contradicts the core's known leader, log or state digests.
    fn contradicts(&self, envelope: &Envelope) -> bool {
        let status = self.raft.status();
        let commit = status.commit;
        let same_term = envelope.term == status.hard_state.current_term;
        let local_entry = |index: Index| match self.raft.entry(index) {
            Some(entry) => Some((entry.term, entry.chain)),
            None => (index == self.base.position.index).then_some((self.base.position.term, self.base.chain)),
        };
        let term_at = |index: Index| local_entry(index).map(|(term, _)| term);
        let two_leaders = same_term && status.leader.is_some_and(|leader| leader != envelope.from);
        match &envelope.message {
            Message::AppendEntries(append) => {
                let other_term =
                    |at: LogPosition| at.index <= commit && term_at(at.index).is_some_and(|term| term != at.term);
                let other_chain = |at: LogPosition, chain: Digest| {
                    local_entry(at.index).is_some_and(|(term, known)| term == at.term && known != chain)
                };
                let digest = append
                    .applied
                    .is_some_and(|(index, sent)| self.digests.get(&index).is_some_and(|known| *known != sent));
                two_leaders
                    || digest
                    || other_term(append.prev)
                    || append
                        .entries
                        .iter()
                        .any(|entry| other_term(entry.position()) || other_chain(entry.position(), entry.chain))
                    || append.prev_chain.is_some_and(|chain| other_chain(append.prev, chain))
            }
            Message::InstallSnapshot(install) => {
                let last = install.meta.last;
                // Terms never decrease along a log, so a snapshot beyond the commit index cannot
                // end in an earlier term.
                let earlier_term = last.index > commit && term_at(commit).is_some_and(|term| term > last.term);
                let other_term = last.index <= commit && term_at(last.index).is_some_and(|term| term != last.term);
                two_leaders || earlier_term || other_term
            }
            _ => false,
        }
    }

    fn step(&mut self, input: Input) {
        let before = self.raft.status();
        let applies = matches!(input, Input::Applied(_));
        let was_halted = self.violated.is_some();
        self.clock_us += if input == Input::Tick { TICK_US } else { 0 };
        self.raft.step(self.clock_us, input);
        self.perform_effects();
        if let (true, false, Some(evidence)) = (applies, was_halted, &self.violated) {
            let differs = |(index, sent): &(Index, Digest)| self.digests.get(index).is_some_and(|known| known != sent);
            assert!(self.evidence.digests.iter().any(differs), "{evidence}, but no leader sent a different digest");
        }
        self.check_invariants(&before, &self.raft.status());
    }

    fn perform_effects(&mut self) {
        let Effects { sends, persist, apply, events, take_snapshot, read_chunks, replies: _ } =
            self.raft.take_effects();
        for event in events {
            self.event_log.push_str(&event.kind.to_string());
            self.event_log.push('\n');
            if let EventKind::Violated { evidence } = event.kind {
                self.violated = Some(evidence);
            }
        }
        if self.violated.is_some() {
            assert!(sends.is_empty(), "a halted core should send nothing: {sends:?}");
        }
        if let Some(base) = persist.as_ref().and_then(|persist| persist.compact_to) {
            self.base = base;
        }
        self.disk.queue.extend(persist);
        self.outbox.extend(sends);
        self.release_sends();
        self.dispatched.extend_from_slice(&apply);
        if let Some(request) = take_snapshot {
            let body = body_of(request.last);
            self.taken = Some(SnapshotMeta {
                last: request.last,
                chain: request.chain,
                configuration: request.configuration,
                proposed_at_us: request.proposed_at_us,
                digest: self.digest,
                size_bytes: body.len() as u64,
                checksum: Digest(xxh3_128(&body)),
            });
            self.disk.files.insert(request.last, body);
        }
        for request in read_chunks {
            let body = body_of(request.meta.last);
            let from = (request.offset as usize).min(body.len());
            let chunk = body.slice(from..(from + request.length).min(body.len()));
            self.raft.step(
                self.clock_us,
                Input::ChunkRead { last: request.meta.last, to: request.to, offset: request.offset, chunk },
            );
        }
    }

    fn sync(&mut self, count: usize) {
        let mut point: Option<SyncPoint> = None;
        let mut installed = None;
        for _ in 0..count {
            let term = self.disk.synced.hard_state.current_term;
            let Some(write) = self.disk.sync_one() else { break };
            assert!(self.disk.synced.hard_state.current_term >= term, "term {term} is forgotten: {write:?}");
            point = Some(write.point);
            if let Some(snapshot) = write.snapshot.filter(|snapshot| snapshot.discard_log) {
                installed = Some(snapshot.meta);
            }
            // Send the waiting messages after each write. They may acknowledge entries that the
            // next write truncates.
            self.release_sends();
        }
        let Some(point) = point else { return };
        self.step(Input::Persisted(point));
        if let Some(meta) = installed {
            // The snapshot replaces the log. Drop the old log's digests and its entries that wait
            // to be applied.
            self.base = Base { position: meta.last, chain: meta.chain };
            self.digest = meta.digest;
            self.digests = BTreeMap::from([(meta.last.index, meta.digest)]);
            self.dispatched.clear();
            self.step(Input::SnapshotInstalled(meta));
        }
    }

    /// Sends the messages whose write has completed, and checks that everything they acknowledge is
    /// durable.
    fn release_sends(&mut self) {
        let first_unsynced = self.disk.queue.front().map_or(u64::MAX, |write| write.point.number);
        let (ready, waiting): (Vec<_>, Vec<_>) = std::mem::take(&mut self.outbox)
            .into_iter()
            .partition(|send| send.after.is_none_or(|after| after < first_unsynced));
        self.outbox = waiting;
        for OutgoingMessage { envelope, .. } in ready {
            assert!(!envelope.to_string().is_empty());
            self.sent.push(envelope.clone());
            let durable = self.disk.synced.hard_state;
            // Skip the checks for a message from an earlier term, because the vote and log on disk
            // may have changed since.
            if envelope.term < durable.current_term {
                continue;
            }
            let last = self.disk.synced.last().index;
            match envelope.message {
                Message::RequestVoteReply { granted: true } => {
                    assert_eq!(durable, HardState { current_term: envelope.term, voted_for: Some(envelope.to) });
                }
                Message::RequestVote { last: claimed } => {
                    assert_eq!(durable, HardState { current_term: envelope.term, voted_for: Some(n(1)) });
                    assert!(
                        claimed.index <= last,
                        "the core requests votes with {claimed}, but only {last} is durable"
                    );
                }
                Message::AppendEntriesReply(AppendEntriesReply {
                    outcome: AppendOutcome::Accepted { match_index },
                    ..
                })
                | Message::InstallSnapshotReply(InstallSnapshotReply {
                    outcome: SnapshotOutcome::Installed { match_index },
                    ..
                }) => assert!(match_index <= last, "the core acknowledges {match_index}, but only {last} is durable"),
                _ => {}
            }
        }
    }

    fn check_invariants(&self, before: &Status, after: &Status) {
        assert!(after.hard_state.current_term >= before.hard_state.current_term, "{before:?}\n{after:?}");
        let same = after.hard_state.current_term == before.hard_state.current_term;
        assert!(!same || before.hard_state.voted_for.is_none() || after.hard_state == before.hard_state);
        assert!(after.commit >= before.commit && after.applied >= before.applied, "{before:?}\n{after:?}");
        assert!(after.applied <= after.commit && after.commit <= after.last.index, "{after:?}");
        let mut chain = None;
        let mut position = (after.first_index.previous(), Term::ZERO);
        while position.0 < after.last.index {
            let index = position.0.next();
            let entry = self.raft.entry(index).unwrap_or_else(|| panic!("entry {index} is missing: {after:?}"));
            assert!(entry.index == index && entry.term >= position.1, "{} after {position:?}", entry.position());
            assert!(chain.is_none_or(|chain| entry.continues(chain)), "{} breaks the chain", entry.position());
            chain = Some(entry.chain);
            position = (index, entry.term);
        }
    }
}

fn cases() -> u32 {
    std::env::var("FUZZ_CASES").ok().and_then(|count| count.parse().ok()).unwrap_or_else(|| sweep(400, 2_000))
}

/// Each of these strings must appear in the events of at least one fuzz case. A missing one means
/// that the fuzzer covers too little.
const REQUIRED_EVENTS: [&str; 11] = [
    "candidate",
    "leader",
    "commit",
    "apply",
    "append",
    "truncate",
    "installed",
    "bytes",
    "leaves quarantine",
    "VIOLATED",
    "votes for",
];

#[test]
fn core_keeps_invariants_under_arbitrary_input() {
    let start =
        (0..SAMPLE_LOGS.len(), 0..12_usize, prop::option::of(1..4_u64), any::<bool>(), prop::bool::weighted(0.15));
    let scenario = (start, prop::collection::vec(action(), 1..120));
    // The seed is fixed so that the coverage check below cannot fail by chance.
    let rng_seed = proptest::test_runner::RngSeed::Fixed(cases().into());
    let config = ProptestConfig {
        rng_seed,
        failure_persistence: None,
        max_shrink_iters: 20_000,
        ..ProptestConfig::with_cases(cases())
    };
    let coverage = RefCell::new(BTreeMap::<&str, u64>::new());
    let ran = TestRunner::new(config).run(&scenario, |((sample, length, vote, pre_vote, quarantine), actions)| {
        let mut harness = Harness::new(sample, length, vote, pre_vote, quarantine);
        harness.perform_effects();
        for action in actions {
            harness.act(action);
        }
        for word in REQUIRED_EVENTS {
            *coverage.borrow_mut().entry(word).or_default() += u64::from(harness.event_log.contains(word));
        }
        Ok(())
    });
    if let Err(failure) = ran {
        panic!("{failure}");
    }
    assert!(coverage.borrow().values().all(|count| *count > 0), "{coverage:?}");
}

/// Regression tests for bugs that the fuzzer found, mostly integer overflows.
mod regressions {
    use crate::raft::event::IgnoreReason;

    use super::*;

    fn assert_malformed(term: u64, message: Message) -> Harness {
        let mut harness = Harness::new(0, 6, None, true, false);
        harness.perform_effects();
        harness.receive(&Envelope { from: n(2), to: n(1), epoch: Epoch(1), number: 1, term: Term(term), message });
        assert!(harness.event_log.contains(&IgnoreReason::Malformed.to_string()), "{}", harness.event_log);
        assert_eq!(harness.raft.current_term(), Term(5), "the message should have no effect");
        harness
    }

    #[test]
    fn message_with_u64_max_term_is_rejected() {
        let mut harness = assert_malformed(u64::MAX, Message::RequestVote { last: LogPosition::new(9, 9) });
        for _ in 0..100 {
            harness.step(Input::Tick);
        }
    }

    #[test]
    fn append_entries_with_u64_max_prev_index_is_rejected() {
        let append = crate::raft::tests::messages::append(&[1, 1], 0, 1, 0);
        assert_malformed(5, Message::AppendEntries(AppendEntries { prev: LogPosition::new(u64::MAX, 5), ..append }));
    }

    #[test]
    fn snapshot_from_future_term_is_rejected() {
        let last = LogPosition::new(9, 8);
        let body = body_of(last);
        let meta = SnapshotMeta {
            last,
            chain: Digest(1),
            configuration: Configuration::first(3),
            proposed_at_us: 0,
            digest: Digest(xxh3_128(&body)),
            size_bytes: body.len() as u64,
            checksum: Digest(xxh3_128(&body)),
        };
        let install = InstallSnapshot { meta, offset: 0, chunk: body, stream: 1, round: 1, your_epoch: Epoch(1) };
        let mut harness = assert_malformed(5, Message::InstallSnapshot(install));
        harness.sync(9);
    }

    #[test]
    fn node_can_take_snapshot_while_receiving_another() {
        let mut harness = Harness::new(0, 6, None, true, false);
        harness.perform_effects();
        let log = harness.disk.synced.entries.clone();
        let last = log[3].position();
        let term = Term(5);
        let body = body_of(last);
        let meta = SnapshotMeta {
            last,
            chain: Digest(1),
            configuration: Configuration::first(3),
            proposed_at_us: 0,
            digest: Digest(1),
            size_bytes: body.len() as u64,
            checksum: Digest(xxh3_128(&body)),
        };
        let chunk = body.slice(..4);
        let install = InstallSnapshot { meta, offset: 0, chunk, stream: 1, round: 1, your_epoch: Epoch(1) };
        harness.receive(&envelope_from(n(2), term, Message::InstallSnapshot(install)));
        let append = AppendEntries {
            prev: last,
            prev_chain: Some(log[3].chain),
            entries: Batch::default(),
            commit: last.index,
            stream: 1,
            round: 1,
            your_epoch: Epoch(1),
            applied: None,
        };
        harness.receive(&envelope_from(n(2), term, Message::AppendEntries(append)));
        harness.act(Action::Apply);
        assert!(harness.taken.is_some() && !harness.disk.queue.is_empty(), "the chunk should be waiting for the disk");
        harness.act(Action::SnapshotTaken);
        harness.sync(9);
        assert_eq!(harness.disk.synced.snapshot.as_ref().map(|(meta, _)| meta.last), Some(last));
    }

    #[test]
    fn formatting_snapshot_chunk_at_maximum_offset_does_not_overflow() {
        let (meta, body) = crate::raft::tests::messages::snapshot(&[1, 1], 3);
        let install = InstallSnapshot {
            meta,
            offset: u64::MAX,
            chunk: Bytes::from(body),
            stream: 1,
            round: 1,
            your_epoch: Epoch(1),
        };
        assert!(Message::InstallSnapshot(install).to_string().contains("18446744073709551615"));
    }
}
