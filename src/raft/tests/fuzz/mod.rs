//! One core, and everything that anybody could say to it: well-typed messages of any content from anybody, between ticks,
//! answers of a disk and a machine that take their time, and clients.
//!
//! It never panics; its own invariants (`raft/invariants.rs`) hold after every step, and those below, seen from outside;
//! what it promises is durable; and it accuses the world only of what the world did.
//!
//! `FUZZ_CASES=20000 cargo test --release --test it pure::fuzz_core` looks longer.

mod said;

use std::cell::RefCell;
use std::collections::BTreeMap;

use crate::cores::{Disk, Stored};
use crate::raft::message::{
    AppendEntries, AppendEntriesReply, AppendOutcome, InstallSnapshot, InstallSnapshotReply, SnapshotOutcome,
};
use crate::raft::{
    Base, Batch, Configuration, Digest, Effects, Entry, EntryKind, Envelope, Epoch, EventKind, HardState, Index, Input,
    LogPosition, Message, NodeId, Options, Proposal, Raft, Send, SnapshotMeta, Status, SyncPoint, TICK_US, Term,
    Ticket,
};
use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::TestRunner;
use xxhash_rust::xxh3::xxh3_128;

use crate::raft::tests::cores::{log_of, n};
use crate::util::sweep::sweep;
use said::{Action, SHAPES, action, answer_to, body_of};

/// What the world has done by which it could be accused.
#[derive(Debug, Default)]
struct Evidence {
    /// Digests that leaders have told.
    digests: Vec<(Index, Digest)>,
}

/// A message to the core from the first epoch of `from`.
fn said_by(from: NodeId, term: Term, message: Message) -> Envelope {
    Envelope { from, to: n(1), epoch: Epoch(1), number: 0, term, message }
}

/// A core between a disk, a machine and the world.
struct Lone {
    raft: Raft,
    clock_us: u64,
    disk: Disk,
    /// What the core knows of the entry before its first.
    base: Base,
    outbox: Vec<Send>,
    handed: Vec<Entry>,
    digests: BTreeMap<Index, Digest>,
    digest: Digest,
    taken: Option<SnapshotMeta>,
    evidence: Evidence,
    violated: Option<String>,
    tickets: u64,
    said: Option<Envelope>,
    /// What has left.
    sent: Vec<Envelope>,
    /// Words of all events.
    told: String,
}

impl Lone {
    fn new(shape: usize, length: usize, vote: Option<u64>, pre_vote: bool, quarantine: bool) -> Self {
        let terms = &SHAPES[shape][..length.min(SHAPES[shape].len())];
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
            handed: Vec::new(),
            digests: BTreeMap::new(),
            digest: Digest::default(),
            taken: None,
            evidence: Evidence::default(),
            violated: None,
            tickets: 0,
            said: None,
            sent: Vec::new(),
            told: String::new(),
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
                    std::mem::take(&mut self.handed).into_iter().map(|entry| self.apply(&entry)).collect();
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
                let (kind, command) = (EntryKind::Command, vec![7; length].into());
                let proposal = Proposal { ticket: self.ticket(), kind, command, proposed_at_us: 1 };
                self.step(Input::Propose(proposal));
            }
            Action::Read => {
                let ticket = self.ticket();
                self.step(Input::Read(ticket));
            }
            Action::Receive(envelope, above) => self.receive_in_term(*envelope, above),
            Action::Lead(shape, prev, from) => self.receive_log(shape, prev, from),
            Action::Answer(which, how) => self.receive_answer(which, how),
            Action::Snapshot(meta, above) => self.receive_snapshot(*meta, above),
            Action::Again => {
                if let Some(envelope) = self.said.clone() {
                    self.receive(&envelope);
                }
            }
        }
    }

    /// A message whose term counts from that of the core, if `above` is given.
    fn receive_in_term(&mut self, mut envelope: Envelope, above: Option<u64>) {
        if let Some(above) = above {
            let status = self.raft.status();
            let leads = matches!(envelope.message, Message::AppendEntries(_) | Message::InstallSnapshot(_));
            // Mostly there is one leader a term, so that not every walk is over at once.
            let honest = leads && !envelope.number.is_multiple_of(8);
            let above = if honest && status.leader == Some(n(1)) { 1 } else { above };
            envelope.term = Term(status.hard_state.current_term.0.saturating_add(above));
            if let (0, true, Some(leader)) = (above, honest, status.leader) {
                envelope.from = leader;
            }
        }
        self.receive(&envelope);
    }

    /// The leader of the last term of a log sends its entries after `prev`, and commits them.
    fn receive_log(&mut self, shape: usize, prev: usize, from: u64) {
        let log = log_of(SHAPES[shape]).entries;
        let prev = prev.min(log.len() - 1);
        let last = log[log.len() - 1].position();
        let before = prev.checked_sub(1).map(|place| &log[place]);
        let append = AppendEntries {
            prev: before.map_or(LogPosition::ZERO, Entry::position),
            prev_chain: Some(before.map(|entry| entry.chain).unwrap_or_default()),
            entries: log[prev..].to_vec().into(),
            commit: last.index,
            stream: 1,
            round: 1,
            your_epoch: Epoch(1),
            applied: None,
        };
        self.receive(&said_by(NodeId(from), last.term, Message::AppendEntries(append)));
    }

    /// A peer answers one of the last messages of the core.
    fn receive_answer(&mut self, which: usize, how: u8) {
        let asked = self.sent.iter().rev().nth(which).cloned();
        if let Some((asked, message)) = asked.and_then(|asked| answer_to(&asked, how).map(|message| (asked, message))) {
            self.receive(&said_by(asked.to, asked.term, message));
        }
    }

    /// A leader sends a whole snapshot in two pieces.
    fn receive_snapshot(&mut self, meta: SnapshotMeta, above: u64) {
        let status = self.raft.status();
        let term = Term(status.hard_state.current_term.0.saturating_add(above));
        let from = status.leader.filter(|leader| above == 0 && *leader != n(1)).unwrap_or(n(2));
        let body = body_of(meta.last);
        let meta = SnapshotMeta { size_bytes: body.len() as u64, ..meta };
        for (offset, chunk) in [(0, body.slice(..4)), (4, body.slice(4..))] {
            let (meta, your_epoch) = (meta.clone(), Epoch(1));
            let piece = InstallSnapshot { meta, offset, chunk, stream: 1, round: 1, your_epoch };
            self.receive(&said_by(from, term, Message::InstallSnapshot(piece)));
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
        let accused = self.contradicts(envelope);
        if let Message::AppendEntries(append) = &envelope.message {
            self.evidence.digests.extend(append.applied);
        }
        self.said = Some(envelope.clone());
        // Words are made of whatever came.
        assert!(!envelope.to_string().is_empty());
        let before = self.raft.status();
        let was_halted = self.violated.is_some();
        self.step(Input::Receive(envelope.clone()));
        if let Some(evidence) = self.violated.as_ref().filter(|_| !was_halted) {
            assert!(accused, "{evidence}\nis no contradiction: {envelope:?}\n{before:?}");
        }
    }

    /// Whether the message cannot be true, given what is certain here.
    fn contradicts(&self, envelope: &Envelope) -> bool {
        let status = self.raft.status();
        let (commit, same_term) = (status.commit, envelope.term == status.hard_state.current_term);
        let here = |index: Index| match self.raft.entry(index) {
            Some(entry) => Some((entry.term, entry.chain)),
            None => Some((self.base.position.term, self.base.chain)).filter(|_| index == self.base.position.index),
        };
        let term_at = |index: Index| here(index).map(|(term, _)| term);
        let two_leaders = same_term && status.leader.is_some_and(|leader| leader != envelope.from);
        match &envelope.message {
            Message::AppendEntries(append) => {
                let other_term =
                    |at: LogPosition| at.index <= commit && term_at(at.index).is_some_and(|term| term != at.term);
                let other_chain = |at: LogPosition, chain: Digest| {
                    here(at.index).is_some_and(|(term, known)| term == at.term && known != chain)
                };
                let digest = append
                    .applied
                    .is_some_and(|(index, told)| self.digests.get(&index).is_some_and(|known| *known != told));
                two_leaders
                    || digest
                    || other_term(append.prev)
                    || append
                        .entries
                        .iter()
                        .any(|entry| other_term(entry.position()) || other_chain(entry.position(), entry.chain))
                    || append.prev_chain.is_some_and(|chain| other_chain(append.prev, chain))
            }
            Message::InstallSnapshot(piece) => {
                let last = piece.meta.last;
                // Terms never fall along a log, so a snapshot beyond the commit index cannot end in an earlier term.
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
        self.take();
        if let (true, false, Some(evidence)) = (applies, was_halted, &self.violated) {
            let told = |(index, told): &(Index, Digest)| self.digests.get(index).is_some_and(|known| known != told);
            assert!(self.evidence.digests.iter().any(told), "{evidence} was told by nobody");
        }
        self.compare(&before, &self.raft.status());
    }

    fn take(&mut self) {
        let Effects { sends, persist, apply, events, take_snapshot, read_chunks, replies: _ } =
            self.raft.take_effects();
        for event in events {
            self.told.push_str(&event.kind.to_string());
            self.told.push('\n');
            if let EventKind::Violated { evidence } = event.kind {
                self.violated = Some(evidence);
            }
        }
        if self.violated.is_some() {
            assert!(sends.is_empty(), "it goes on speaking: {sends:?}");
        }
        if let Some(base) = persist.as_ref().and_then(|persist| persist.compact_to) {
            self.base = base;
        }
        self.disk.queue.extend(persist);
        self.outbox.extend(sends);
        self.let_go();
        self.handed.extend_from_slice(&apply);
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
            // What the next write of the group takes back is no longer promised, and was durable.
            self.let_go();
        }
        let Some(point) = point else { return };
        self.step(Input::Persisted(point));
        if let Some(meta) = installed {
            // The rest of the writes belongs to the log that was replaced.
            self.base = Base { position: meta.last, chain: meta.chain };
            self.digest = meta.digest;
            self.digests = BTreeMap::from([(meta.last.index, meta.digest)]);
            self.handed.clear();
            self.step(Input::SnapshotInstalled(meta));
        }
    }

    /// Messages whose write is durable leave; what they promise must be durable then.
    fn let_go(&mut self) {
        let waits = self.disk.queue.front().map_or(u64::MAX, |write| write.point.number);
        let (go, stay): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.outbox).into_iter().partition(|send| send.after.is_none_or(|after| after < waits));
        self.outbox = stay;
        for Send { envelope, .. } in go {
            assert!(!envelope.to_string().is_empty());
            self.sent.push(envelope.clone());
            let durable = self.disk.synced.hard_state;
            // Whoever has entered a higher term since does not send it any more.
            if envelope.term < durable.current_term {
                continue;
            }
            let last = self.disk.synced.last().index;
            match envelope.message {
                Message::RequestVoteReply { granted: true } => {
                    assert_eq!(durable, HardState { current_term: envelope.term, voted_for: Some(envelope.to) });
                }
                Message::RequestVote { last: told } => {
                    assert_eq!(durable, HardState { current_term: envelope.term, voted_for: Some(n(1)) });
                    assert!(told.index <= last, "it asks for votes with {told}, durable is {last}");
                }
                Message::AppendEntriesReply(AppendEntriesReply {
                    outcome: AppendOutcome::Accepted { match_index },
                    ..
                })
                | Message::InstallSnapshotReply(InstallSnapshotReply {
                    outcome: SnapshotOutcome::Installed { match_index },
                    ..
                }) => assert!(match_index <= last, "it acknowledges {match_index}, durable is {last}"),
                _ => {}
            }
        }
    }

    fn compare(&self, before: &Status, after: &Status) {
        assert!(after.hard_state.current_term >= before.hard_state.current_term, "{before:?}\n{after:?}");
        let same = after.hard_state.current_term == before.hard_state.current_term;
        assert!(!same || before.hard_state.voted_for.is_none() || after.hard_state == before.hard_state);
        assert!(after.commit >= before.commit && after.applied >= before.applied, "{before:?}\n{after:?}");
        assert!(after.applied <= after.commit && after.commit <= after.last.index, "{after:?}");
        let mut chain = None;
        let mut place = (after.first_index.previous(), Term::ZERO);
        while place.0 < after.last.index {
            let index = place.0.next();
            let entry = self.raft.entry(index).unwrap_or_else(|| panic!("entry {index} is missing: {after:?}"));
            assert!(entry.index == index && entry.term >= place.1, "{} after {place:?}", entry.position());
            assert!(chain.is_none_or(|chain| entry.continues(chain)), "{} breaks the chain", entry.position());
            chain = Some(entry.chain);
            place = (index, entry.term);
        }
    }
}

fn cases() -> u32 {
    std::env::var("FUZZ_CASES").ok().and_then(|count| count.parse().ok()).unwrap_or_else(|| sweep(400, 2_000))
}

/// What a batch must have met, or it has not tried much.
const MET: [&str; 11] = [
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
fn whatever_is_said_to_it_a_core_keeps_its_word() {
    let start = (0..SHAPES.len(), 0..12_usize, prop::option::of(1..4_u64), any::<bool>(), prop::bool::weighted(0.15));
    let incarnation = (start, prop::collection::vec(action(), 1..120));
    // The seed is fixed so that the coverage check below cannot fail by chance.
    let rng_seed = proptest::test_runner::RngSeed::Fixed(cases().into());
    let config = ProptestConfig {
        rng_seed,
        failure_persistence: None,
        max_shrink_iters: 20_000,
        ..ProptestConfig::with_cases(cases())
    };
    let met = RefCell::new(BTreeMap::<&str, u64>::new());
    let ran = TestRunner::new(config).run(&incarnation, |((shape, length, vote, pre_vote, quarantine), actions)| {
        let mut lone = Lone::new(shape, length, vote, pre_vote, quarantine);
        lone.take();
        for action in actions {
            lone.act(action);
        }
        for word in MET {
            *met.borrow_mut().entry(word).or_default() += u64::from(lone.told.contains(word));
        }
        Ok(())
    });
    if let Err(failure) = ran {
        panic!("{failure}");
    }
    assert!(met.borrow().values().all(|count| *count > 0), "{met:?}");
}

/// Found by the walks above: numbers that leave no room to count on.
mod found {
    use crate::raft::event::IgnoreReason;

    use super::*;

    fn hear(term: u64, message: Message) -> Lone {
        let mut lone = Lone::new(0, 6, None, true, false);
        lone.take();
        lone.receive(&Envelope { from: n(2), to: n(1), epoch: Epoch(1), number: 1, term: Term(term), message });
        assert!(lone.told.contains(&IgnoreReason::Malformed.to_string()), "{}", lone.told);
        assert_eq!(lone.raft.current_term(), Term(5), "it changes nothing");
        lone
    }

    #[test]
    fn a_term_after_which_there_is_none_is_not_entered() {
        let mut lone = hear(u64::MAX, Message::RequestVote { last: LogPosition::new(9, 9) });
        for _ in 0..100 {
            lone.step(Input::Tick);
        }
    }

    #[test]
    fn an_index_after_which_there_is_none_is_no_place_in_a_log() {
        let append = crate::raft::tests::forge::append(&[1, 1], 0, 1, 0);
        hear(5, Message::AppendEntries(AppendEntries { prev: LogPosition::new(u64::MAX, 5), ..append }));
    }

    #[test]
    fn a_snapshot_of_a_later_term_than_its_leaders_is_no_snapshot() {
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
        let piece = InstallSnapshot { meta, offset: 0, chunk: body, stream: 1, round: 1, your_epoch: Epoch(1) };
        let mut lone = hear(5, Message::InstallSnapshot(piece));
        lone.sync(9);
    }

    #[test]
    fn a_snapshot_taken_here_is_kept_apart_from_one_that_is_coming() {
        let mut lone = Lone::new(0, 6, None, true, false);
        lone.take();
        let log = lone.disk.synced.entries.clone();
        let (last, term) = (log[3].position(), Term(5));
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
        let piece = InstallSnapshot { meta, offset: 0, chunk, stream: 1, round: 1, your_epoch: Epoch(1) };
        lone.receive(&said_by(n(2), term, Message::InstallSnapshot(piece)));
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
        lone.receive(&said_by(n(2), term, Message::AppendEntries(append)));
        lone.act(Action::Apply);
        assert!(lone.taken.is_some() && !lone.disk.queue.is_empty(), "the piece waits for the disk");
        lone.act(Action::SnapshotTaken);
        lone.sync(9);
        assert_eq!(lone.disk.synced.snapshot.as_ref().map(|(meta, _)| meta.last), Some(last));
    }

    #[test]
    fn a_piece_beyond_all_bytes_has_words() {
        let (meta, body) = crate::raft::tests::forge::snapshot(&[1, 1], 3);
        let piece = InstallSnapshot {
            meta,
            offset: u64::MAX,
            chunk: Bytes::from(body),
            stream: 1,
            round: 1,
            your_epoch: Epoch(1),
        };
        assert!(Message::InstallSnapshot(piece).to_string().contains("18446744073709551615"));
    }
}
