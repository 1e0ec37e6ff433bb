//! Tests that entries pass through the core without being copied.

use crate::raft::{
    Batch, Configuration, EntryKind, Envelope, Epoch, Input, Message, Options, Proposal, Raft, Recovered, Term, Ticket,
};
use crate::util::codec;

use crate::raft::tests::cores::{Cores, log_of, n};
use crate::raft::tests::messages::append;

fn propose(raft: &mut Raft, count: u64) {
    for ticket in (1..=count).map(Ticket) {
        let proposal = Proposal { ticket, kind: EntryKind::Command, command: "a".into(), proposed_at_us: 0 };
        raft.step(0, Input::Propose(proposal));
    }
}

#[test]
fn leader_shares_entry_allocation_between_disk_write_and_messages() {
    let mut cores = Cores::new(3);
    cores.elect(n(1));
    let mut leader = cores.raft(n(1)).clone();
    propose(&mut leader, 10);
    let effects = leader.take_effects();
    let written = effects.persist.unwrap().entries;
    let is_shared = |message: &Message| match message {
        Message::AppendEntries(append) => append.entries.as_ptr_range() == written.as_ptr_range(),
        _ => false,
    };
    assert_eq!(written.len(), 10);
    assert_eq!(effects.sends.iter().filter(|send| is_shared(&send.envelope.message)).count(), 2);
}

#[test]
fn follower_writes_and_applies_received_batch_without_copying() {
    let options = Options::new(n(2), Configuration::first(3));
    let mut follower = Raft::new(options, Recovered::default(), 1);
    let append = append(&[1; 5], 0, 5, 5);
    let sent = append.entries.clone();
    let message = Message::AppendEntries(append);
    follower
        .step(0, Input::Receive(Envelope { from: n(1), to: n(2), epoch: Epoch(1), number: 1, term: Term(1), message }));
    let write = follower.take_effects().persist.unwrap();
    assert_eq!((write.entries.as_ptr(), write.entries.len()), (sent.as_ptr(), 5));
    follower.step(0, Input::Persisted(write.point));
    let apply = follower.take_effects().apply;
    assert_eq!((apply.as_ptr(), apply.len()), (sent.as_ptr(), 5));
}

#[test]
fn batch_slice_serializes_like_a_plain_entry_list() {
    let entries = log_of(&[1, 1, 2, 2, 3]).entries;
    let mut part = Batch::from(entries.clone()).slice(1..4);
    part.advance(1);
    let bytes = codec::encode(&part).unwrap();
    assert_eq!(bytes, codec::encode(&entries[2..4].to_vec()).unwrap());
    assert_eq!(codec::decode::<Batch>(&bytes).unwrap(), part);
}
