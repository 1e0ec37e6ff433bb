//! Proptest strategies for the fuzzer's inputs: arbitrary messages, mixed with plausible replies.

use crate::raft::message::{
    AppendEntries, AppendEntriesReply, AppendOutcome, InstallSnapshot, InstallSnapshotReply, SnapshotOutcome,
};
use crate::raft::{
    Configuration, Digest, Entry, EntryKind, Envelope, Epoch, Index, LogPosition, Message, NodeId, SnapshotMeta, Term,
    Ticket,
};
use bytes::Bytes;
use proptest::prelude::*;
use xxhash_rust::xxh3::xxh3_128;

use crate::raft::tests::cores::log_of;

/// Logs that other nodes might have, each given as the terms of its entries. Where two logs start
/// with the same terms, they start with the same entries.
pub(super) const SAMPLE_LOGS: [&[u64]; 4] =
    [&[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 8, 8], &[1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3], &[1, 1, 4, 4, 4, 7, 7], &[2, 2, 2, 9]];

/// One input to the core under test.
#[derive(Clone, Debug)]
pub(super) enum Action {
    Ticks(u64),
    /// The disk completes this many pending writes.
    Sync(usize),
    /// The state machine applies the pending entries.
    Apply,
    /// A requested snapshot finishes writing.
    SnapshotTaken,
    Propose(usize),
    Read,
    /// A message arrives. If an offset is given, the message's term is the core's term plus the
    /// offset.
    Receive(Box<Envelope>, Option<u64>),
    /// A peer replies to a message that the core sent. The first field picks the message, counting
    /// back from the newest. The second picks the reply: 0 accepts, and other values reject or
    /// partly accept.
    Reply(usize, u8),
    /// A leader sends the tail of a sample log, and marks it committed. The fields are the position
    /// in `SAMPLE_LOGS`, the log index that precedes the tail, and the leader's ID.
    Lead(usize, usize, u64),
    /// A leader sends a complete snapshot.
    Snapshot(Box<SnapshotMeta>, u64),
    /// The last message is delivered again.
    Duplicate,
}

fn number() -> impl Strategy<Value = u64> {
    prop_oneof![
        20 => 0..14_u64,
        1 => Just(u64::MAX),
        1 => Just(u64::MAX - 1),
        1 => Just(1 << 62),
        1 => any::<u64>(),
    ]
}

fn small() -> impl Strategy<Value = u64> {
    prop_oneof![30 => 0..10_u64, 1 => number()]
}

fn position() -> impl Strategy<Value = LogPosition> {
    prop_oneof![
        4 => (0..SAMPLE_LOGS.len(), 0..13_usize).prop_map(|(sample, index)| {
            let index = index.min(SAMPLE_LOGS[sample].len());
            index.checked_sub(1).map_or(LogPosition::ZERO, |last| LogPosition::new(index as u64, SAMPLE_LOGS[sample][last]))
        }),
        1 => (number(), number()).prop_map(|(index, term)| LogPosition::new(index, term)),
    ]
}

fn digest() -> impl Strategy<Value = Digest> {
    prop_oneof![Just(Digest::default()), any::<u128>().prop_map(Digest)]
}

/// Generates an AppendEntries from one of the `SAMPLE_LOGS` logs, occasionally corrupted.
fn append() -> BoxedStrategy<AppendEntries> {
    let corruption = prop_oneof![10 => Just(0_u8), 1 => 1..8_u8];
    let log = (0..SAMPLE_LOGS.len(), 0..12_usize, 0..6_usize, corruption, position());
    let rest = (small(), 0..4_u64, 0..6_u64, 0..3_u64, prop::option::weighted(0.1, (number(), digest())));
    (log, rest)
        .prop_map(|((sample, prev, count, corruption, arbitrary), (commit, stream, round, your_epoch, applied))| {
            let log = log_of(SAMPLE_LOGS[sample]).entries;
            let prev = prev.min(log.len());
            let before = prev.checked_sub(1).map(|last| &log[last]);
            let mut append = AppendEntries {
                prev: before.map_or(LogPosition::ZERO, Entry::position),
                prev_chain: Some(before.map_or_default(|entry| entry.chain)),
                entries: log[prev..log.len().min(prev + count)].to_vec().into(),
                commit: Index(commit),
                stream,
                round,
                your_epoch: Epoch(your_epoch),
                applied: applied.map(|(index, digest)| (Index(index), digest)),
            };
            let mut entries = append.entries.to_vec();
            let last = entries.len().saturating_sub(1);
            match (corruption, entries.get_mut(last)) {
                (1, _) => append.prev = arbitrary,
                (2, _) => append.prev_chain = Some(Digest(7)),
                (3, _) => append.prev_chain = None,
                (4, Some(entry)) => entry.chain = Digest(9),
                (5, Some(entry)) => entry.command = Bytes::from_static(b"rot"),
                (6, Some(entry)) => (entry.index, entry.term) = (arbitrary.index, arbitrary.term),
                (7, Some(_)) => {
                    // Replace the last entry with one that has different content but a valid chain
                    // hash.
                    let before = last.checked_sub(1).map(|position| entries[position].chain);
                    let before = before.or(append.prev_chain).unwrap_or_default();
                    let position = entries[last].position();
                    entries[last] = Entry::chained(before, position, EntryKind::NoOp, 5, Bytes::new());
                }
                _ => {}
            }
            AppendEntries { entries: entries.into(), ..append }
        })
        .boxed()
}

pub(super) fn body_of(last: LogPosition) -> Bytes {
    Bytes::from(format!("the state at {last}"))
}

fn snapshot_meta() -> BoxedStrategy<SnapshotMeta> {
    (position(), digest(), any::<bool>(), number(), prop::collection::vec(1..6_u64, 1..4))
        .prop_map(|(last, chain, valid, size_bytes, voters)| {
            let body = body_of(last);
            SnapshotMeta {
                last,
                chain,
                configuration: if valid {
                    Configuration::first(3)
                } else {
                    Configuration::new(voters.into_iter().map(NodeId))
                },
                proposed_at_us: size_bytes,
                digest: Digest(xxh3_128(&body)),
                size_bytes: if valid { body.len() as u64 } else { size_bytes },
                checksum: Digest(xxh3_128(&body)),
            }
        })
        .boxed()
}

fn message() -> BoxedStrategy<Message> {
    let outcome = prop_oneof![
        small().prop_map(|index| AppendOutcome::Accepted { match_index: Index(index) }),
        (small(), position()).prop_map(|(prev, hint)| AppendOutcome::Rejected { prev: Index(prev), hint }),
        Just(AppendOutcome::NotChecked),
        small().prop_map(|index| AppendOutcome::Disputed {
            match_index: Index(index),
            index: Index(index),
            digest: Digest(9)
        }),
    ];
    let progress = prop_oneof![
        number().prop_map(|next_offset| SnapshotOutcome::Continue { next_offset }),
        Just(SnapshotOutcome::Installing),
        Just(SnapshotOutcome::Corrupt),
        small().prop_map(|index| SnapshotOutcome::Installed { match_index: Index(index) }),
    ];
    prop_oneof![
        1 => position().prop_map(|last| Message::PreVote { last }),
        2 => (number(), any::<bool>())
            .prop_map(|(term, granted)| Message::PreVoteReply { campaign_term: Term(term), granted }),
        2 => position().prop_map(|last| Message::RequestVote { last }),
        3 => any::<bool>().prop_map(|granted| Message::RequestVoteReply { granted }),
        6 => append().prop_map(Message::AppendEntries),
        3 => (0..6_u64, small(), any::<bool>(), outcome).prop_map(|(stream, round, counted, outcome)| {
            Message::AppendEntriesReply(AppendEntriesReply { stream, round, counted, outcome })
        }),
        2 => (snapshot_meta(), 0..3_usize, number(), 0..4_u64).prop_map(|(meta, part, arbitrary, stream)| {
            let body = body_of(meta.last);
            let half = body.len() / 2;
            let (offset, chunk) = match part {
                0 => (0, body.slice(..half)),
                1 => (half as u64, body.slice(half..)),
                _ => (arbitrary, body.slice(..arbitrary.min(3) as usize)),
            };
            Message::InstallSnapshot(InstallSnapshot { meta, offset, chunk, stream, round: arbitrary, your_epoch: Epoch(1) })
        }),
        1 => (position(), 0..4_u64, small(), any::<bool>(), progress).prop_map(|(last, stream, round, counted, outcome)| {
            Message::InstallSnapshotReply(InstallSnapshotReply { last, stream, round, counted, outcome })
        }),
        1 => number().prop_map(|ticket| Message::ReadIndex { ticket: Ticket(ticket) }),
        1 => (0..6_u64, 0..3_u64, number()).prop_map(|(ticket, your_epoch, index)| Message::ReadIndexReply {
            ticket: Ticket(ticket),
            your_epoch: Epoch(your_epoch),
            index: Index(index),
        }),
        1 => (number(), 0..3_u64).prop_map(|(had, epoch)| Message::LostEntries {
            had: Index(had),
            your_epoch: Epoch(epoch),
        }),
        1 => position().prop_map(|last| Message::TimeoutNow { last }),
        1 => position().prop_map(|last| Message::TransferVote { last }),
    ]
    .boxed()
}

/// Builds a peer's reply to a message from the core. `reply_kind` is 0 for an acceptance.
pub(super) fn reply_to(request: &Envelope, reply_kind: u8) -> Option<Message> {
    let granted = reply_kind == 0;
    Some(match &request.message {
        Message::PreVote { .. } => Message::PreVoteReply { campaign_term: request.term, granted },
        Message::RequestVote { .. } | Message::TransferVote { .. } => Message::RequestVoteReply { granted },
        Message::AppendEntries(append) => {
            let verified = append.prev.index.0 + append.entries.len() as u64;
            let outcome = match reply_kind {
                0 => AppendOutcome::Accepted { match_index: Index(verified) },
                1 => AppendOutcome::Rejected { prev: append.prev.index, hint: LogPosition::ZERO },
                2 => AppendOutcome::Rejected { prev: append.prev.index, hint: LogPosition::new(2, 1) },
                _ => AppendOutcome::Accepted { match_index: Index(verified / 2) },
            };
            Message::AppendEntriesReply(AppendEntriesReply {
                stream: append.stream,
                round: append.round,
                counted: reply_kind != 3,
                outcome,
            })
        }
        Message::InstallSnapshot(install) => {
            let next_offset = install.offset + install.chunk.len() as u64;
            let outcome = match reply_kind {
                0 if next_offset >= install.meta.size_bytes => {
                    SnapshotOutcome::Installed { match_index: install.meta.last.index }
                }
                0 => SnapshotOutcome::Continue { next_offset },
                1 => SnapshotOutcome::Continue { next_offset: 0 },
                _ => SnapshotOutcome::Installing,
            };
            Message::InstallSnapshotReply(InstallSnapshotReply {
                last: install.meta.last,
                stream: install.stream,
                round: install.round,
                counted: true,
                outcome,
            })
        }
        Message::ReadIndex { ticket } => {
            Message::ReadIndexReply { ticket: *ticket, your_epoch: Epoch(1), index: Index(u64::from(reply_kind)) }
        }
        Message::PreVoteReply { .. }
        | Message::RequestVoteReply { .. }
        | Message::AppendEntriesReply(_)
        | Message::InstallSnapshotReply(_)
        | Message::ReadIndexReply { .. }
        | Message::Removed { .. }
        | Message::LostEntries { .. }
        | Message::TimeoutNow { .. } => return None,
    })
}

fn envelope() -> BoxedStrategy<Envelope> {
    let from = prop_oneof![20 => 2..4_u64, 1 => Just(1), 1 => Just(9)];
    let to = prop_oneof![30 => Just(1_u64), 1 => Just(2)];
    let epoch = prop_oneof![20 => Just(1_u64), 1 => number()];
    (from, to, epoch, number(), small(), message())
        .prop_map(|(from, to, epoch, number, term, message)| Envelope {
            from: NodeId(from),
            to: NodeId(to),
            epoch: Epoch(epoch),
            number,
            term: Term(term),
            message,
        })
        .boxed()
}

pub(super) fn action() -> BoxedStrategy<Action> {
    prop_oneof![
        3 => (1..40_u64).prop_map(Action::Ticks),
        5 => (1..4_usize).prop_map(Action::Sync),
        3 => Just(Action::Apply),
        1 => Just(Action::SnapshotTaken),
        2 => (0..40_usize).prop_map(Action::Propose),
        1 => Just(Action::Read),
        14 => (envelope(), prop::option::weighted(0.6, prop_oneof![4 => Just(0_u64), 1 => Just(1)]))
            .prop_map(|(envelope, term_offset)| Action::Receive(Box::new(envelope), term_offset)),
        12 => (0..6_usize, prop_oneof![6 => Just(0_u8), 1 => 1..4_u8]).prop_map(|(nth_latest, reply_kind)| Action::Reply(nth_latest, reply_kind)),
        2 => (0..SAMPLE_LOGS.len(), 0..8_usize, 2..4_u64).prop_map(|(sample, prev, from)| Action::Lead(sample, prev, from)),
        1 => (snapshot_meta(), 0..2_u64).prop_map(|(meta, term_offset)| Action::Snapshot(Box::new(meta), term_offset)),
        1 => Just(Action::Duplicate),
    ]
    .boxed()
}
