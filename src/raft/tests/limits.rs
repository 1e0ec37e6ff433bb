//! Tests that a leader's log size and entry timestamps stay bounded despite slow followers and
//! skewed clocks.

use crate::raft::event::ProgressMode;
use crate::raft::{EntryKind, Input, MessageKind, NodeId, Proposal, Ticket};

use crate::raft::tests::cores::{Cores, n};

#[test]
fn leader_snapshots_past_byte_limit_despite_unfinished_snapshot_transfer() {
    let mut cores = Cores::with(3, |options| {
        options.snapshot_bytes = 10_000;
        options.keep_entries = 0;
    });
    let write = |cores: &mut Cores, count: usize| {
        for _ in 0..count {
            cores.propose(n(1), [b'x'; 1_000]);
            cores.tick_all(1);
            while !cores.wire.is_empty() {
                cores.drop_where(|envelope| envelope.message.kind() == MessageKind::InstallSnapshot);
                for envelope in cores.take_where(|_| true) {
                    cores.deliver_message(envelope);
                }
            }
        }
    };
    cores.elect(n(1));
    cores.isolate(n(3));
    write(&mut cores, 30);
    cores.heal();
    write(&mut cores, 10);
    let before = cores.status(n(1));
    assert!(before.peers.iter().any(|peer| peer.mode == ProgressMode::Snapshot), "{before:?}");
    write(&mut cores, 100);
    assert!(cores.status(n(1)).snapshot > before.snapshot);
}

const HOUR_US: u64 = 3_600_000_000;

/// Proposes a command at the given leader clock time, and returns the entry's timestamp.
fn propose_at(cores: &mut Cores, id: NodeId, proposed_at_us: u64) -> u64 {
    let proposal = Proposal { ticket: Ticket(900), kind: EntryKind::Command, command: "x".into(), proposed_at_us };
    cores.step(id, Input::Propose(proposal));
    cores.stabilize();
    cores.raft(id).entry(cores.status(id).last.index).unwrap().proposed_at_us
}

#[test]
fn new_leader_timestamps_continue_from_last_entry_whatever_its_clock() {
    for clock_us in [5, 3 * HOUR_US] {
        let mut cores = Cores::new(3);
        cores.elect(n(1));
        assert_eq!(propose_at(&mut cores, n(1), HOUR_US), HOUR_US);
        cores.transfer(n(1), Some(n(2)));
        cores.stabilize();
        assert_eq!(propose_at(&mut cores, n(2), clock_us), HOUR_US);
        assert_eq!(propose_at(&mut cores, n(2), clock_us + 7), HOUR_US + 7);
    }
}

#[test]
fn entry_timestamps_do_not_jump_when_snapshot_receiver_becomes_leader() {
    let mut cores = Cores::with(3, |options| options.keep_entries = 0);
    cores.elect(n(1));
    propose_at(&mut cores, n(1), HOUR_US);
    cores.isolate(n(3));
    cores.run(3_000);
    let last_us = propose_at(&mut cores, n(1), HOUR_US + 30_000_000);
    cores.snapshot(n(1));
    cores.heal();
    cores.run(20);
    assert_eq!(cores.status(n(3)).snapshot, cores.status(n(1)).last.index);
    cores.transfer(n(1), Some(n(3)));
    cores.stabilize();
    let added_us = propose_at(&mut cores, n(3), 3 * HOUR_US) - last_us;
    assert!(added_us < 1_000_000, "{added_us}");
}
