//! Entries are shared, not copied, on their way through the core.

use crate::raft::{
    Batch, Configuration, EntryKind, Envelope, Epoch, Input, Message, Options, Proposal, Raft, Recovered, Term, Ticket,
};
use crate::util::codec;

use crate::raft::tests::cores::{Cores, log_of, n};
use crate::raft::tests::forge::append;

fn propose(raft: &mut Raft, count: u64) {
    for ticket in (1..=count).map(Ticket) {
        let proposal = Proposal { ticket, kind: EntryKind::Command, command: "a".into(), proposed_at_us: 0 };
        raft.step(0, Input::Propose(proposal));
    }
}

#[test]
fn a_leader_sends_and_writes_the_entries_of_a_turn_without_a_copy() {
    let mut cores = Cores::new(3);
    cores.elect(n(1));
    let mut leader = cores.raft(n(1)).clone();
    propose(&mut leader, 10);
    let effects = leader.take_effects();
    let written = effects.persist.expect("they are written").entries;
    let is_shared = |message: &Message| match message {
        Message::AppendEntries(append) => append.entries.as_ptr_range() == written.as_ptr_range(),
        _ => false,
    };
    assert_eq!(written.len(), 10);
    assert_eq!(effects.sends.iter().filter(|send| is_shared(&send.envelope.message)).count(), 2);
}

#[test]
fn a_follower_writes_and_applies_the_entries_of_a_message_without_a_copy() {
    let options = Options::new(n(2), Configuration::first(3));
    let mut follower = Raft::new(options, Recovered::default(), 1);
    let append = append(&[1; 5], 0, 5, 5);
    let sent = append.entries.clone();
    let (from, to, message) = (n(1), n(2), Message::AppendEntries(append));
    let (epoch, term) = (Epoch(1), Term(1));
    follower.step(0, Input::Receive(Envelope { from, to, epoch, number: 1, term, message }));
    let write = follower.take_effects().persist.expect("they are written");
    assert_eq!((write.entries.as_ptr(), write.entries.len()), (sent.as_ptr(), 5));
    follower.step(0, Input::Persisted(write.point));
    let apply = follower.take_effects().apply;
    assert_eq!((apply.as_ptr(), apply.len()), (sent.as_ptr(), 5));
}

#[test]
fn a_part_of_a_batch_is_encoded_as_the_list_of_its_entries() {
    let entries = log_of(&[1, 1, 2, 2, 3]).entries;
    let mut part = Batch::from(entries.clone()).slice(1..4);
    part.advance(1);
    let bytes = codec::encode(&part).expect("it is small");
    assert_eq!(bytes, codec::encode(&entries[2..4].to_vec()).expect("it is small"));
    assert_eq!(codec::decode::<Batch>(&bytes).expect("it is whole"), part);
}
