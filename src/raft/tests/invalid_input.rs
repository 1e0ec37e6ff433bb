//! Tests that a node halts on, refuses or ignores input that violates Raft's rules or a limit.

use crate::raft::event::{EventKind, IgnoreReason};
use crate::raft::message::{AppendEntries, AppendOutcome, InstallSnapshotReply, SnapshotOutcome};
use crate::raft::{
    Base, Batch, Cause, Digest, Entry, Envelope, Index, Input, LogPosition, Message, Outcome, READS_WAITING_MAX, Raft,
    Term, Ticket, TransferError,
};

use crate::raft::tests::cores::{Cores, n};
use crate::raft::tests::messages::{append, snapshot, with_entries};

fn three_nodes(terms: &[u64]) -> Cores {
    let mut cores = Cores::with(3, |options| {
        options.pre_vote = false;
        options.check_quorum = false;
    });
    for id in cores.ids() {
        cores.set_log(id, terms);
    }
    cores
}

/// State Machine Safety (§5.4.3): the leader sends its state digest, and each follower compares it
/// with its own.
#[test]
fn follower_with_diverged_state_halts() {
    let sent = Some((Index(2), Digest(7)));
    // The leader's digest arrives either before or after the follower applies the entry.
    for later in [false, true] {
        let mut cores = three_nodes(&[]);
        cores.observer.checker.violations_are_expected = true;
        if later {
            cores.inject_append(n(2), n(1), 1, append(&[1; 3], 0, 3, 3));
            assert_eq!((cores.status(n(1)).applied, cores.status(n(1)).halted), (Index(3), None));
            cores.inject_append(n(2), n(1), 1, AppendEntries { applied: sent, ..append(&[1; 3], 3, 3, 3) });
        } else {
            let early = append(&[1; 3], 0, 3, 0);
            cores.inject_append(n(2), n(1), 1, AppendEntries { applied: sent, ..early });
            assert_eq!((cores.status(n(1)).applied, cores.status(n(1)).halted), (Index(0), None));
            cores.inject_append(n(2), n(1), 1, append(&[1; 3], 3, 3, 3));
        }
        // At first the follower only reports the mismatch and keeps running, because a majority may
        // show that the leader's state is the wrong one.
        assert!(cores.node(n(1)).events.contains(&EventKind::StateDisputed { index: Index(2) }), "{later}");
        assert_eq!(cores.status(n(1)).halted, None);
        for _ in 0..30 {
            cores.inject_append(n(2), n(1), 1, append(&[1; 3], 3, 3, 3));
            cores.tick(n(1), 5);
        }
        let halted = cores.status(n(1)).halted.unwrap_or_default();
        assert!(halted.contains("State Machine Safety") && halted.contains("after entry 2"), "{later}: {halted}");
    }
}

/// The node with the diverged state halts, even if it is the leader, and the other nodes continue.
#[test]
fn only_the_node_with_diverged_state_machine_halts() {
    for wrong in 1..=5 {
        let mut cores = Cores::led_by_n1(5, &[]);
        cores.observer.checker.violations_are_expected = true;
        let before = cores.propose(n(1), "before");
        cores.run(20);
        cores.node_mut(n(wrong)).machine.digest.0 ^= 1;
        cores.propose(n(1), "after");
        cores.run(400);
        for id in cores.ids() {
            let halted = cores.status(id).halted;
            assert_eq!(halted.is_some(), id == n(wrong), "n{wrong} is wrong, {id}: {halted:?}");
        }
        assert!(cores.answer(n(1), before).is_some());
        let leader = cores.leader().expect("the remaining nodes should have a leader");
        cores.propose(leader, "later");
        cores.run(20);
        let applied = cores.ids().into_iter().filter(|id| *id != n(wrong)).map(|id| cores.status(id).applied);
        assert_eq!(applied.collect::<std::collections::BTreeSet<_>>().len(), 1);
    }
}

#[test]
fn follower_does_not_halt_when_its_state_digest_matches_the_leader() {
    let mut cores = three_nodes(&[]);
    let (meta, _) = snapshot(&[1; 2], 3);
    let sent = AppendEntries { applied: Some((Index(2), meta.digest)), ..append(&[1; 3], 0, 3, 3) };
    cores.inject_append(n(2), n(1), 1, sent.clone());
    cores.inject_append(n(2), n(1), 1, sent);
    assert_eq!((cores.status(n(1)).applied, cores.status(n(1)).halted), (Index(3), None));
    assert!(!cores.node(n(1)).events.contains(&EventKind::StateDisputed { index: Index(2) }));
}

/// A node may crash after writing a snapshot but before discarding its old log (§7).
#[test]
fn restart_discards_log_that_ends_before_the_snapshot() {
    let (meta, _) = snapshot(&[1, 1, 2], 3);
    let cores = three_nodes(&[1, 1]);
    let mut recovered = cores.node(n(1)).disk.synced.recovered(None);
    recovered.hard_state.current_term = meta.last.term;
    recovered.snapshot = Some(meta.clone());
    assert_eq!(recovered.base, Base::default());
    let status = Raft::new(cores.node(n(1)).options.clone(), recovered, 1).status();
    assert_eq!((status.last, status.snapshot, status.commit), (meta.last, Index(3), Index(3)));
    assert_eq!(status.last, LogPosition::new(3, 2));
}

/// Log Matching (§5.3): an index and term identify one log prefix. This test simulates two leaders
/// of the same term that wrote different entries.
#[test]
fn node_with_intact_log_halts_on_log_matching_violation() {
    let rewrite = |append: AppendEntries| {
        with_entries(&append, |entries| {
            let mut before = Digest::default();
            for entry in entries {
                *entry = Entry::chained(before, entry.position(), entry.kind, 0, "another".into());
                before = entry.chain;
            }
        })
    };
    let theirs = rewrite(append(&[1; 2], 0, 2, 0));
    let after = AppendEntries {
        prev: LogPosition::new(2, 1),
        prev_chain: theirs.entries.last().map(|entry| entry.chain),
        entries: Batch::default(),
        ..theirs.clone()
    };
    for sent in [theirs, after] {
        let mut cores = three_nodes(&[1; 2]);
        cores.observer.checker.violations_are_expected = true;
        cores.inject_append(n(2), n(1), 1, sent);
        let halted = cores.status(n(1)).halted.unwrap_or_default();
        assert!(halted.contains("Log Matching") && halted.contains("this log is undamaged"), "{halted}");
    }
}

/// If a hash chain mismatch is caused by corruption in the node's own memory, the node acknowledges
/// nothing and asks for the entries again.
#[test]
fn node_with_corrupt_in_memory_entry_acknowledges_nothing() {
    let mut cores = three_nodes(&[1; 3]);
    let mut recovered = cores.node(n(1)).disk.synced.recovered(None);
    recovered.entries[1].chain.0 ^= 1;
    let node = cores.node_mut(n(1));
    node.raft = Some(Raft::new(node.options.clone(), recovered, 1));
    cores.inject_append(n(2), n(1), 1, append(&[1; 3], 1, 3, 0));
    let status = cores.status(n(1));
    assert!(status.quarantined && status.halted.is_none(), "{status:?}");
    let events = &cores.node(n(1)).events;
    assert_eq!(events.iter().filter(|event| **event == EventKind::Quarantined).count(), 1);
    let rejection = AppendOutcome::Rejected { prev: Index(1), hint: LogPosition::new(1, 1) };
    let sent = cores.take_sent(n(1), n(2));
    let [Envelope { message: Message::AppendEntriesReply(reply), .. }] = &sent[..] else { panic!("{sent:?}") };
    assert_eq!((reply.counted, reply.outcome), (false, rejection));
}

/// Acknowledged entries stay on disk while the leader's copies replace the corrupt ones in memory.
#[test]
fn leader_resends_entries_corrupted_in_follower_memory() {
    // The follower detects the corruption when an AppendEntries' `prev_chain` differs from its own
    // chain hash.
    for corrupt in [&[3][..], &[2, 3], &[0, 3]] {
        let mut cores = Cores::led_by_n1(3, &[1, 1, 1]);
        cores.run(5);
        let stored = cores.node(n(2)).disk.synced.clone();
        let mut recovered = stored.recovered(None);
        for i in corrupt {
            recovered.entries[*i].chain.0 ^= 1;
        }
        cores.crash(n(2));
        let node = cores.node_mut(n(2));
        node.raft = Some(Raft::new(node.options.clone(), recovered, 1));
        cores.isolate(n(3));
        cores.propose(n(1), "x");
        cores.run(60);
        let events = &cores.node(n(2)).events;
        assert!(events.contains(&EventKind::Quarantined) && events.contains(&EventKind::QuarantineLeft), "{corrupt:?}");
        assert!(!cores.status(n(2)).quarantined);
        assert_eq!(cores.status(n(1)).commit, Index(5), "n2 should count towards commits again");
        let log: Vec<_> = (1..=5).map(|index| cores.raft(n(2)).entry(Index(index)).cloned()).collect();
        let theirs: Vec<_> = (1..=5).map(|index| cores.raft(n(1)).entry(Index(index)).cloned()).collect();
        assert_eq!(log, theirs);
    }
}

#[test]
fn leader_ignores_reply_to_heartbeat_round_it_never_sent() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    let (meta, _) = snapshot(&[1], 3);
    let outcome = SnapshotOutcome::Installed { match_index: Index(1) };
    let reply = InstallSnapshotReply { last: meta.last, stream: 1, round: 1_000, counted: true, outcome };
    cores.inject(n(2), n(1), 2, Message::InstallSnapshotReply(reply));
    let malformed = |event: &EventKind| matches!(event, EventKind::Ignored { why: IgnoreReason::Malformed, .. });
    assert!(cores.node(n(1)).events.iter().any(malformed));
}

#[test]
fn read_is_aborted_when_queue_is_full() {
    let cores = Cores::led_by_n1(3, &[1]);
    let limit = READS_WAITING_MAX as u64;
    // No messages are delivered, so reads stay pending on both the leader and the follower.
    for id in [n(1), n(2)] {
        let mut raft = cores.raft(id).clone();
        for ticket in 1..=limit + 1 {
            raft.step(0, Input::Read(Ticket(ticket)));
        }
        let aborted = (Ticket(limit + 1), Outcome::ReadAborted { leader: Some(n(1)) });
        assert_eq!(raft.take_effects().replies, [aborted], "{id} should abort only the read over the limit");
        assert_eq!(raft.status().pending_reads, READS_WAITING_MAX, "{id}");
    }
}

#[test]
fn disk_event_cause_is_displayed_with_write_number() {
    assert_eq!(Cause::Disk { number: 7 }.to_string(), "disk 7");
}

#[test]
fn follower_with_diverged_state_does_not_become_leader() {
    for seed in 0..20 {
        let mut cores = Cores::seeded(3, seed, |_| {});
        cores.observer.checker.violations_are_expected = true;
        cores.elect(n(1));
        cores.node_mut(n(2)).machine.digest.0 ^= 1;
        cores.propose(n(1), "a");
        cores.run(20);
        let ticket = cores.transfer(n(1), Some(n(2)));
        let refused = Outcome::Transferred(Err(TransferError::Quarantined(n(2))));
        assert_eq!(cores.answer(n(1), ticket), Some(&refused));
        cores.crash(n(1));
        cores.run(60);
        assert_eq!(cores.leader(), Some(n(3)), "seed {seed}");
    }
}

/// Heartbeat rounds are numbered afresh in every term. A reply that echoed a round number from an
/// old term could wrongly confirm a read in the new term.
#[test]
fn reply_to_stale_leader_does_not_echo_heartbeat_round() {
    let mut cores = three_nodes(&[1]);
    cores.set_term(n(1), Term(2));
    cores.inject_append(n(2), n(1), 1, AppendEntries { round: 7, ..append(&[1], 1, 1, 0) });
    let rounds = cores.take_where(|_| true).into_iter().filter_map(|envelope| match envelope.message {
        Message::AppendEntriesReply(reply) => Some((envelope.term, reply.round)),
        _ => None,
    });
    assert_eq!(rounds.collect::<Vec<_>>(), [(Term(2), 0)]);
}
