//! Tests that encoded values round-trip, and that corrupt input is rejected without panicking or
//! allocating excessively.

use crate::raft::message::{
    AppendEntries, AppendEntriesReply, AppendOutcome, InstallSnapshot, InstallSnapshotReply, SnapshotOutcome,
};
use crate::raft::{
    Configuration, Digest, Entry, EntryKind, Envelope, Epoch, Event, HardState, Index, LogPosition, Message, NodeId,
    SnapshotMeta, Status, Term, Ticket,
};
use crate::util::codec::{LIMIT_BYTES, decode, encode};
use bytes::Bytes;
use proptest::prelude::*;

fn position() -> impl Strategy<Value = LogPosition> {
    (any::<u64>(), any::<u64>()).prop_map(|(index, term)| LogPosition::new(index, term))
}

fn bytes() -> impl Strategy<Value = Bytes> {
    prop::collection::vec(any::<u8>(), 0..80).prop_map(Bytes::from)
}

fn entry() -> BoxedStrategy<Entry> {
    (position(), any::<bool>(), any::<u64>(), bytes(), any::<u128>())
        .prop_map(|(position, command, proposed_at_us, bytes, chain)| Entry {
            term: position.term,
            index: position.index,
            kind: if command { EntryKind::Command } else { EntryKind::NoOp },
            proposed_at_us,
            command: bytes,
            chain: Digest(chain),
        })
        .boxed()
}

fn meta() -> BoxedStrategy<SnapshotMeta> {
    let voters = prop::collection::vec(any::<u64>(), 1..6);
    (position(), voters, any::<[u64; 2]>(), any::<[u128; 3]>())
        .prop_map(|(last, voters, [proposed_at_us, size_bytes], [chain, digest, checksum])| SnapshotMeta {
            last,
            chain: Digest(chain),
            configuration: Configuration::new(voters.into_iter().map(NodeId)),
            proposed_at_us,
            digest: Digest(digest),
            size_bytes,
            checksum: Digest(checksum),
        })
        .boxed()
}

fn append() -> BoxedStrategy<Message> {
    let chain = prop::option::of(any::<u128>().prop_map(Digest));
    let applied = prop::option::of((any::<u64>().prop_map(Index), any::<u128>().prop_map(Digest)));
    (position(), chain, prop::collection::vec(entry(), 0..4), any::<[u64; 4]>(), applied)
        .prop_map(|(prev, prev_chain, entries, [commit, stream, round, epoch], applied)| {
            let commit = Index(commit);
            let your_epoch = Epoch(epoch);
            Message::AppendEntries(AppendEntries {
                prev,
                prev_chain,
                entries: entries.into(),
                commit,
                stream,
                round,
                your_epoch,
                applied,
            })
        })
        .boxed()
}

fn message() -> BoxedStrategy<Message> {
    let outcome = prop_oneof![
        any::<u64>().prop_map(|index| AppendOutcome::Accepted { match_index: Index(index) }),
        (any::<u64>(), position()).prop_map(|(prev, hint)| AppendOutcome::Rejected { prev: Index(prev), hint }),
        Just(AppendOutcome::NotChecked),
        (any::<u64>(), any::<u64>(), any::<u128>()).prop_map(|(match_index, index, digest)| {
            AppendOutcome::Disputed { match_index: Index(match_index), index: Index(index), digest: Digest(digest) }
        }),
    ];
    let progress = prop_oneof![
        any::<u64>().prop_map(|next_offset| SnapshotOutcome::Continue { next_offset }),
        Just(SnapshotOutcome::Installing),
        Just(SnapshotOutcome::Corrupt),
        any::<u64>().prop_map(|index| SnapshotOutcome::Installed { match_index: Index(index) }),
    ];
    prop_oneof![
        position().prop_map(|last| Message::PreVote { last }),
        (any::<u64>(), any::<bool>())
            .prop_map(|(term, granted)| Message::PreVoteReply { campaign_term: Term(term), granted }),
        position().prop_map(|last| Message::RequestVote { last }),
        any::<bool>().prop_map(|granted| Message::RequestVoteReply { granted }),
        append(),
        (any::<[u64; 2]>(), any::<bool>(), outcome).prop_map(|([stream, round], counted, outcome)| {
            Message::AppendEntriesReply(AppendEntriesReply { stream, round, counted, outcome })
        }),
        (meta(), bytes(), any::<[u64; 4]>()).prop_map(|(meta, chunk, [offset, stream, round, epoch])| {
            let your_epoch = Epoch(epoch);
            Message::InstallSnapshot(InstallSnapshot { meta, offset, chunk, stream, round, your_epoch })
        }),
        (position(), any::<[u64; 2]>(), any::<bool>(), progress).prop_map(
            |(last, [stream, round], counted, outcome)| {
                Message::InstallSnapshotReply(InstallSnapshotReply { last, stream, round, counted, outcome })
            }
        ),
        any::<u64>().prop_map(|ticket| Message::ReadIndex { ticket: Ticket(ticket) }),
        any::<[u64; 3]>().prop_map(|[ticket, epoch, index]| Message::ReadIndexReply {
            ticket: Ticket(ticket),
            your_epoch: Epoch(epoch),
            index: Index(index),
        }),
        any::<[u64; 2]>().prop_map(|[had, epoch]| Message::LostEntries { had: Index(had), your_epoch: Epoch(epoch) }),
        position().prop_map(|last| Message::TimeoutNow { last }),
        position().prop_map(|last| Message::TransferVote { last }),
    ]
    .boxed()
}

fn envelope() -> BoxedStrategy<Envelope> {
    (any::<[u64; 5]>(), message())
        .prop_map(|([from, to, epoch, number, term], message)| Envelope {
            from: NodeId(from),
            to: NodeId(to),
            epoch: Epoch(epoch),
            number,
            term: Term(term),
            message,
        })
        .boxed()
}

/// Decodes `bytes` as each stored or transmitted type, to check that decoding never panics.
fn decode_as_all_types(bytes: &[u8]) {
    if let Ok(value) = decode::<Envelope>(bytes) {
        let again = encode(&value).unwrap();
        assert_eq!(decode::<Envelope>(&again).unwrap(), value);
    }
    let _ = decode::<Vec<Envelope>>(bytes);
    let _ = decode::<Entry>(bytes);
    let _ = decode::<Vec<Entry>>(bytes);
    let _ = decode::<SnapshotMeta>(bytes);
    let _ = decode::<HardState>(bytes);
    let _ = decode::<Event>(bytes);
    let _ = decode::<Status>(bytes);
    let _ = decode::<String>(bytes);
    let _ = decode::<Bytes>(bytes);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(512) })]

    #[test]
    fn raft_message_survives_encoding_and_decoding(envelope in envelope()) {
        let bytes = encode(&envelope).unwrap();
        prop_assert_eq!(decode::<Envelope>(&bytes).unwrap(), envelope);
    }

    #[test]
    fn hard_state_entry_and_snapshot_metadata_survive_encoding(entry in entry(), meta in meta(), vote in prop::option::of(any::<u64>()), term in any::<u64>()) {
        let hard_state = HardState { current_term: Term(term), voted_for: vote.map(NodeId) };
        prop_assert_eq!(decode::<HardState>(&encode(&hard_state).unwrap()).unwrap(), hard_state);
        prop_assert_eq!(decode::<Entry>(&encode(&entry).unwrap()).unwrap(), entry);
        prop_assert_eq!(decode::<SnapshotMeta>(&encode(&meta).unwrap()).unwrap(), meta);
    }

    #[test]
    fn decoding_rejects_truncated_or_padded_input(envelope in envelope(), more in any::<u8>(), cut in any::<prop::sample::Index>()) {
        let mut bytes = encode(&envelope).unwrap();
        let cut = cut.index(bytes.len());
        prop_assert!(decode::<Envelope>(&bytes[..cut]).is_err());
        bytes.push(more);
        prop_assert!(decode::<Envelope>(&bytes).is_err());
    }

    #[test]
    fn decoding_corrupt_input_never_panics(
        envelope in envelope(),
        flips in prop::collection::vec((any::<prop::sample::Index>(), 0..8_u8), 1..6),
        any in prop::collection::vec(any::<u8>(), 0..120),
    ) {
        let mut bytes = encode(&envelope).unwrap();
        for (at, bit) in flips {
            let at = at.index(bytes.len());
            bytes[at] ^= 1 << bit;
        }
        decode_as_all_types(&bytes);
        decode_as_all_types(&any);
    }
}

#[test]
fn encoding_rejects_value_over_size_limit() {
    let large = Bytes::from(vec![7; LIMIT_BYTES as usize]);
    assert!(encode(&large).is_err());
    let just = Bytes::from(vec![7; LIMIT_BYTES as usize - 9]);
    let bytes = encode(&just).unwrap();
    assert_eq!(decode::<Bytes>(&bytes).unwrap(), just);
}

/// Decoding a configuration sorts and deduplicates its members, and rejects an empty set.
#[test]
fn decoding_configuration_sorts_and_deduplicates_members() {
    let read = |voters: &[u64]| decode::<Configuration>(&encode(&voters.to_vec()).unwrap());
    for voters in [&[1, 2, 5][..], &[5, 1, 2], &[1, 2, 2, 5]] {
        assert_eq!(read(voters).unwrap(), Configuration::new([NodeId(2), NodeId(1), NodeId(5)]));
    }
    assert!(read(&[]).is_err());
}

/// Hashes are stored and sent to peers, so they must not depend on how the input is split.
#[test]
fn hashing_in_parts_equals_hashing_the_concatenation() {
    let bytes: Vec<u8> = (0..=u8::MAX).cycle().take(2_000).collect();
    for length in 0..bytes.len() {
        let (head, rest) = bytes[..length].split_at(length / 3);
        let mut whole = xxhash_rust::xxh3::Xxh3::new();
        whole.update(&bytes[..length]);
        assert_eq!(crate::util::codec::hash_of_parts(&[head, rest]), whole.digest128(), "{length} bytes");
    }
}
