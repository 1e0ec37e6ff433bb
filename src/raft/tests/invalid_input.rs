//! What a node does when somebody breaks a rule or asks for more than there may be: it stops, refuses or ignores, and
//! never goes on as if nothing were wrong.

use crate::raft::event::{EventKind, IgnoreReason};
use crate::raft::message::{AppendEntries, AppendOutcome, InstallSnapshotReply, SnapshotOutcome};
use crate::raft::{
    Base, Batch, Cause, Digest, Entry, Envelope, Index, Input, LogPosition, Message, Outcome, Raft, Term, Ticket,
    TransferError,
};

use crate::raft::tests::cores::{Cores, n};
use crate::raft::tests::forge::{append, changed, snapshot};

fn three(terms: &[u64]) -> Cores {
    let mut cores = Cores::with(3, |options| {
        options.pre_vote = false;
        options.check_quorum = false;
    });
    for id in cores.ids() {
        cores.set_log(id, terms);
    }
    cores
}

/// State Machine Safety (§5.4.3): the leader tells the digest of its machine, and each node compares.
#[test]
fn a_machine_that_differs_from_the_leaders_stops_its_node() {
    let told = Some((Index(2), Digest(7)));
    // The leader's digest comes before this machine has applied the entry, or after it.
    for later in [false, true] {
        let mut cores = three(&[]);
        cores.observer.laws.violations_are_expected = true;
        if later {
            cores.hear_append(n(2), n(1), 1, append(&[1; 3], 0, 3, 3));
            assert_eq!((cores.status(n(1)).applied, cores.status(n(1)).halted), (Index(3), None));
            cores.hear_append(n(2), n(1), 1, AppendEntries { applied: told, ..append(&[1; 3], 3, 3, 3) });
        } else {
            let early = append(&[1; 3], 0, 3, 0);
            cores.hear_append(n(2), n(1), 1, AppendEntries { applied: told, ..early });
            assert_eq!((cores.status(n(1)).applied, cores.status(n(1)).halted), (Index(0), None));
            cores.hear_append(n(2), n(1), 1, append(&[1; 3], 3, 3, 3));
        }
        // It disagrees first, and takes no snapshot of a state that may be wrong; a majority may find the leader wrong.
        assert!(cores.node(n(1)).events.contains(&EventKind::StateDisputed { index: Index(2) }), "{later}");
        assert_eq!(cores.status(n(1)).halted, None);
        for _ in 0..30 {
            cores.hear_append(n(2), n(1), 1, append(&[1; 3], 3, 3, 3));
            cores.tick(n(1), 5);
        }
        let halted = cores.status(n(1)).halted.unwrap_or_default();
        assert!(halted.contains("State Machine Safety") && halted.contains("after entry 2"), "{later}: {halted}");
    }
}

/// Whoever is wrong stops, be it the leader, and the others go on.
#[test]
fn a_state_that_a_majority_does_not_share_stops_its_node_and_no_other() {
    for wrong in 1..=5 {
        let mut cores = Cores::led_by_n1(5, &[]);
        cores.observer.laws.violations_are_expected = true;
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
        let leader = cores.leader().expect("the others elect one of them");
        cores.propose(leader, "later");
        cores.run(20);
        let applied = cores.ids().into_iter().filter(|id| *id != n(wrong)).map(|id| cores.status(id).applied);
        assert_eq!(applied.collect::<std::collections::BTreeSet<_>>().len(), 1);
    }
}

#[test]
fn a_machine_that_agrees_with_the_leaders_goes_on() {
    let mut cores = three(&[]);
    let (meta, _) = snapshot(&[1; 2], 3);
    let told = AppendEntries { applied: Some((Index(2), meta.digest)), ..append(&[1; 3], 0, 3, 3) };
    cores.hear_append(n(2), n(1), 1, told.clone());
    cores.hear_append(n(2), n(1), 1, told);
    assert_eq!((cores.status(n(1)).applied, cores.status(n(1)).halted), (Index(3), None));
}

/// A crash may come after the snapshot was written and before the log was thrown away (§7).
#[test]
fn a_log_without_the_end_of_its_snapshot_is_replaced_by_it() {
    let (meta, _) = snapshot(&[1, 1, 2], 3);
    let cores = three(&[1, 1]);
    let mut recovered = cores.node(n(1)).disk.synced.recovered(None);
    recovered.hard_state.current_term = meta.last.term;
    recovered.snapshot = Some(meta.clone());
    assert_eq!(recovered.base, Base::default());
    let status = Raft::new(cores.node(n(1)).options.clone(), recovered, 1).status();
    assert_eq!((status.last, status.snapshot, status.commit), (meta.last, Index(3), Index(3)));
    assert_eq!(status.last, LogPosition::new(3, 2));
}

/// Log Matching (§5.3): one place of one term has one history. Here two leaders of one term gave it two.
#[test]
fn another_history_of_the_same_place_stops_a_node_whose_log_is_whole() {
    let others = |append: AppendEntries| {
        changed(&append, |entries| {
            let mut before = Digest::default();
            for entry in entries {
                *entry = Entry::chained(before, entry.position(), entry.kind, 0, "another".into());
                before = entry.chain;
            }
        })
    };
    let theirs = others(append(&[1; 2], 0, 2, 0));
    let after = AppendEntries {
        prev: LogPosition::new(2, 1),
        prev_chain: theirs.entries.last().map(|entry| entry.chain),
        entries: Batch::default(),
        ..theirs.clone()
    };
    for told in [theirs, after] {
        let mut cores = three(&[1; 2]);
        cores.observer.laws.violations_are_expected = true;
        cores.hear_append(n(2), n(1), 1, told);
        let halted = cores.status(n(1)).halted.unwrap_or_default();
        assert!(halted.contains("Log Matching") && halted.contains("this log is undamaged"), "{halted}");
    }
}

/// The same, but it is this node whose bytes have changed since they were read: it promises nothing, and asks for them again.
#[test]
fn a_node_that_finds_its_own_log_rotten_is_in_quarantine() {
    let mut cores = three(&[1; 3]);
    let mut recovered = cores.node(n(1)).disk.synced.recovered(None);
    recovered.entries[1].chain.0 ^= 1;
    let node = cores.node_mut(n(1));
    node.raft = Some(Raft::new(node.options.clone(), recovered, 1));
    cores.hear_append(n(2), n(1), 1, append(&[1; 3], 1, 3, 0));
    let status = cores.status(n(1));
    assert!(status.quarantined && status.halted.is_none(), "{status:?}");
    let events = &cores.node(n(1)).events;
    assert_eq!(events.iter().filter(|event| **event == EventKind::Quarantined).count(), 1);
    let asks_again = AppendOutcome::Rejected { prev: Index(1), hint: LogPosition::new(1, 1) };
    let said = cores.said(n(1), n(2));
    let [Envelope { message: Message::AppendEntriesReply(reply), .. }] = &said[..] else { panic!("{said:?}") };
    assert_eq!((reply.counted, reply.outcome), (false, asks_again));
}

/// What was acknowledged stays on the disk all the while, and in memory the leader's entries take the place of the rotten ones.
#[test]
fn a_log_that_has_changed_in_memory_is_mended_by_its_leader() {
    // It shows when the leader names the entry before new ones.
    for rotten in [&[3][..], &[2, 3], &[0, 3]] {
        let mut cores = Cores::led_by_n1(3, &[1, 1, 1]);
        cores.run(5);
        let stored = cores.node(n(2)).disk.synced.clone();
        let mut recovered = stored.recovered(None);
        for place in rotten {
            recovered.entries[*place].chain.0 ^= 1;
        }
        cores.crash(n(2));
        let node = cores.node_mut(n(2));
        node.raft = Some(Raft::new(node.options.clone(), recovered, 1));
        cores.isolate(n(3));
        cores.propose(n(1), "x");
        cores.run(60);
        let events = &cores.node(n(2)).events;
        assert!(events.contains(&EventKind::Quarantined) && events.contains(&EventKind::QuarantineLeft), "{rotten:?}");
        assert!(!cores.status(n(2)).quarantined);
        assert_eq!(cores.status(n(1)).commit, Index(5), "its copies count again");
        let log: Vec<_> = (1..=5).map(|index| cores.raft(n(2)).entry(Index(index)).cloned()).collect();
        let theirs: Vec<_> = (1..=5).map(|index| cores.raft(n(1)).entry(Index(index)).cloned()).collect();
        assert_eq!(log, theirs);
    }
}

#[test]
fn a_round_that_the_leader_never_began_is_malformed() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    let (meta, _) = snapshot(&[1], 3);
    let outcome = SnapshotOutcome::Installed { match_index: Index(1) };
    let reply = InstallSnapshotReply { last: meta.last, stream: 1, round: 1_000, counted: true, outcome };
    cores.hear(n(2), n(1), 2, Message::InstallSnapshotReply(reply));
    let malformed = |event: &EventKind| matches!(event, EventKind::Ignored { why: IgnoreReason::Malformed, .. });
    assert!(cores.node(n(1)).events.iter().any(malformed));
}

#[test]
fn a_node_with_too_many_reads_waiting_aborts_the_next() {
    let mut cores = three(&[1]);
    let mut raft = cores.node_mut(n(1)).raft.take().expect("it runs");
    for ticket in 1..=65_537 {
        raft.step(0, Input::Read(Ticket(ticket)));
    }
    let replies = raft.take_effects().replies;
    assert_eq!(replies.last(), Some(&(Ticket(65_537), Outcome::ReadAborted { leader: None })));
}

#[test]
fn causes_have_words() {
    assert_eq!(Cause::Disk { number: 7 }.to_string(), "disk 7");
}

#[test]
fn a_node_that_disputes_its_leaders_state_is_neither_elected_first_nor_handed_leadership() {
    for seed in 0..20 {
        let mut cores = Cores::seeded(3, seed, |_| {});
        cores.observer.laws.violations_are_expected = true;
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

/// Rounds restart in every term, so a round of an old term could confirm a read of a new one.
#[test]
fn the_reply_to_a_leader_of_an_old_term_confirms_no_round() {
    let mut cores = three(&[1]);
    cores.set_term(n(1), Term(2));
    cores.hear_append(n(2), n(1), 1, AppendEntries { round: 7, ..append(&[1], 1, 1, 0) });
    let rounds = cores.take_where(|_| true).into_iter().filter_map(|envelope| match envelope.message {
        Message::AppendEntriesReply(reply) => Some((envelope.term, reply.round)),
        _ => None,
    });
    assert_eq!(rounds.collect::<Vec<_>>(), [(Term(2), 0)]);
}
