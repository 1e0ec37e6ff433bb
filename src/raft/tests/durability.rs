//! Tests that terms, votes and entries are durable before a node relies on them, and of recovery
//! from lost entries and stalled disks.

use crate::raft::event::{EventKind, StepDownReason};
use crate::raft::message::AppendOutcome;
use crate::raft::{
    Envelope, HardState, Index, Input, LogPosition, Message, MessageKind, Outcome, Role, SyncPoint, Term,
};

use crate::raft::tests::cores::{Cores, n};
use crate::raft::tests::messages::{append, request_vote};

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

#[test]
fn vote_is_durable_before_reply() {
    let mut cores = three_nodes(&[1]);
    cores.hold_disk(n(1));
    cores.inject(n(2), n(1), 2, request_vote(LogPosition::new(1, 1)));
    assert!(cores.wire.is_empty(), "the vote of term 2 is not durable yet");
    cores.sync(n(1), 1);
    assert!(cores.granted(n(1), n(2)));
    assert_eq!(cores.node(n(1)).disk.synced.hard_state.voted_for, Some(n(2)));
}

#[test]
fn reply_to_duplicate_vote_request_waits_for_disk_sync() {
    let mut cores = three_nodes(&[1]);
    cores.hold_disk(n(1));
    for _ in 0..2 {
        cores.inject(n(2), n(1), 2, request_vote(LogPosition::new(1, 1)));
    }
    assert!(cores.wire.is_empty(), "both replies should wait for the vote to be durable");
}

#[test]
fn term_and_vote_share_one_write() {
    let mut cores = three_nodes(&[1]);
    cores.hold_disk(n(1));
    cores.inject(n(2), n(1), 2, request_vote(LogPosition::new(1, 1)));
    let writes: Vec<_> = cores.node(n(1)).disk.queue.iter().map(|write| write.hard_state).collect();
    assert_eq!(writes, [Some(HardState { current_term: Term(2), voted_for: Some(n(2)) })], "one write holds both");
    cores.campaign(n(3));
    cores.crash(n(3));
    assert_eq!(cores.node(n(3)).disk.synced.hard_state, HardState { current_term: Term(2), voted_for: Some(n(3)) });
}

#[test]
fn candidate_syncs_own_vote_before_requesting_votes() {
    let mut cores = three_nodes(&[1]);
    cores.hold_disk(n(1));
    cores.campaign(n(1));
    assert!(cores.wire.is_empty(), "term 2 is not durable yet");
    assert_eq!(cores.status(n(1)).votes, []);
    cores.sync(n(1), 1);
    assert_eq!(cores.status(n(1)).votes, [n(1)]);
    assert_eq!(cores.wire.len(), 2);
}

#[test]
fn single_voter_becomes_leader_only_after_its_vote_is_durable() {
    let mut cores = Cores::new(1);
    cores.hold_disk(n(1));
    cores.campaign(n(1));
    assert_eq!(cores.status(n(1)).role, Role::Candidate);
    cores.sync(n(1), 1);
    assert_eq!(cores.status(n(1)).role, Role::Leader);
}

#[test]
fn vote_request_is_sent_only_once_log_and_own_vote_are_durable() {
    let mut cores = three_nodes(&[1]);
    cores.hold_disk(n(1));
    cores.inject_append(n(2), n(1), 1, append(&[1, 1, 1], 1, 3, 0));
    // The new entries are still waiting for the disk, and any later write queues behind them.
    cores.tick(n(1), 14);
    cores.sync(n(1), 1);
    cores.campaign(n(1));
    assert_eq!(cores.take_sent(n(1), n(3)).len(), 0);
    cores.sync(n(1), 1);
    assert_eq!(cores.take_one_sent(n(1), n(3)).message, request_vote(LogPosition::new(3, 1)));
    assert_eq!(cores.node(n(1)).disk.synced.last(), LogPosition::new(3, 1));
}

#[test]
fn entries_are_acknowledged_after_sync() {
    let mut cores = three_nodes(&[1]);
    cores.hold_disk(n(1));
    cores.inject_append(n(2), n(1), 1, append(&[1, 1, 1], 1, 3, 0));
    assert!(cores.wire.is_empty());
    // The resent entries are already in memory, but still not durable.
    cores.inject_append(n(2), n(1), 1, append(&[1, 1, 1], 1, 3, 0));
    assert!(cores.wire.is_empty(), "entry 3 is in memory, not on disk");
    cores.sync(n(1), 1);
    assert_eq!(cores.take_sent(n(1), n(2)).len(), 2);
}

#[test]
fn heartbeat_reply_reports_only_durable_entries() {
    let mut cores = three_nodes(&[1]);
    cores.hold_disk(n(1));
    cores.inject_append(n(2), n(1), 1, append(&[1, 1, 1], 1, 3, 0));
    cores.inject_append(n(2), n(1), 1, append(&[1, 1, 1], 3, 3, 0));
    assert_eq!(cores.outcome(n(1), n(2)), AppendOutcome::Accepted { match_index: Index(1) });
}

#[test]
fn new_term_is_synced_before_entries_of_that_term() {
    let mut cores = three_nodes(&[1]);
    cores.hold_disk(n(1));
    cores.inject_append(n(2), n(1), 5, append(&[1, 5], 1, 2, 0));
    let writes = &cores.node(n(1)).disk.queue;
    assert_eq!(writes.len(), 1);
    assert_eq!(writes[0].hard_state.unwrap().current_term, Term(5));
    // The harness panics if a disk holds an entry from a term above its stored term.
    cores.release_disk(n(1));
    assert_eq!(cores.node(n(1)).disk.synced.last(), LogPosition::new(2, 5));
}

#[test]
fn syncing_truncated_entries_does_not_mark_their_replacements_durable() {
    let mut cores = three_nodes(&[1]);
    cores.hold_disk(n(1));
    cores.inject_append(n(2), n(1), 1, append(&[1, 1, 1], 1, 3, 0));
    cores.inject_append(n(3), n(1), 2, append(&[1, 2, 2], 1, 3, 0));
    // The first write held entries 2 and 3 of term 1, which term 2 has since overwritten.
    cores.sync(n(1), 1);
    assert_eq!(cores.status(n(1)).durable, Index(1));
    assert!(cores.take_sent(n(1), n(3)).is_empty());
    cores.sync(n(1), 1);
    assert_eq!(cores.status(n(1)).durable, Index(3));
    assert_eq!(cores.outcome(n(1), n(3)), AppendOutcome::Accepted { match_index: Index(3) });
}

#[test]
fn truncated_then_rewritten_entry_is_not_durable_until_synced_again() {
    // Entry A is overwritten by B, then by A again. Completing the first write of A must not mark
    // the second copy of A as durable.
    let mut cores = three_nodes(&[1]);
    cores.hold_disk(n(1));
    cores.inject_append(n(2), n(1), 2, append(&[1, 2], 1, 2, 0));
    cores.inject_append(n(3), n(1), 3, append(&[1, 3], 1, 2, 0));
    cores.inject_append(n(2), n(1), 4, append(&[1, 2, 4], 1, 3, 0));
    assert_eq!(cores.terms(n(1)), [1, 2, 4]);
    cores.sync(n(1), 1);
    assert_eq!(cores.status(n(1)).durable, Index(1));
    cores.sync(n(1), 1);
    assert_eq!(cores.status(n(1)).durable, Index(1));
    cores.sync(n(1), 1);
    assert_eq!(cores.status(n(1)).durable, Index(3));
}

#[test]
fn out_of_order_sync_completions_never_lower_durable_index() {
    let mut cores = three_nodes(&[1]);
    cores.hold_disk(n(1));
    for last in 2..=4 {
        cores.inject_append(n(2), n(1), 1, append(&[1; 4], last - 1, last, 0));
    }
    let points: Vec<SyncPoint> = cores.node(n(1)).disk.queue.iter().map(|write| write.point).collect();
    cores.step(n(1), Input::Persisted(points[2]));
    assert_eq!(cores.status(n(1)).durable, Index(4));
    cores.step(n(1), Input::Persisted(points[0]));
    cores.step(n(1), Input::Persisted(points[1]));
    assert_eq!(cores.status(n(1)).durable, Index(4));
}

#[test]
fn leader_counts_own_entry_toward_commit_only_after_sync() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    cores.hold_disk(n(1));
    cores.propose(n(1), "x");
    // Only n2 will have the entry on disk. The leader's copy is not synced, so there is no majority
    // yet.
    let to_n2 = cores.take_one_sent(n(1), n(2));
    cores.wire.clear();
    cores.deliver_message(to_n2);
    cores.stabilize();
    assert_eq!(cores.status(n(1)).commit, Index(2));
    cores.sync(n(1), 1);
    assert_eq!(cores.status(n(1)).commit, Index(3));
}

#[test]
fn leader_applies_committed_entry_only_after_its_own_disk_syncs() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    cores.hold_disk(n(1));
    cores.propose(n(1), "x");
    cores.stabilize();
    let status = cores.status(n(1));
    assert_eq!((status.commit, status.durable, status.applied), (Index(3), Index(2), Index(2)));
    assert_eq!(cores.status(n(2)).applied, Index(3));
    cores.release_disk(n(1));
    assert_eq!(cores.status(n(1)).applied, Index(3));
}

#[test]
fn single_voter_commits_after_sync() {
    let mut cores = Cores::new(1);
    cores.campaign(n(1));
    cores.hold_disk(n(1));
    cores.propose(n(1), "x");
    assert_eq!(cores.status(n(1)).commit, Index(1));
    cores.sync(n(1), 1);
    assert_eq!(cores.status(n(1)).commit, Index(2));
}

#[test]
fn restarted_leader_never_reuses_position_of_unsynced_entry() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    cores.hold_disk(n(1));
    cores.propose(n(1), "x");
    cores.deliver_where(|message| message.to == n(2));
    cores.crash(n(1));
    cores.wire.clear();
    cores.restart(n(1));
    assert_eq!(cores.terms(n(1)), [1, 2], "n1 should have lost 3@2, which n2 still has");
    // n1 must win a new term before it writes index 3 again. If it wrote a different entry 3 in
    // term 2, the safety checker would panic.
    let refused = cores.propose(n(1), "y");
    assert!(matches!(cores.answer(n(1), refused), Some(Outcome::NotLeader { .. })));
    cores.campaign(n(1));
    cores.deliver_where(|message| message.to == n(3));
    cores.deliver_where(|message| message.from == n(3));
    cores.propose(n(1), "y");
    assert_eq!(cores.terms(n(1))[2..], [3, 3]);
    cores.stabilize();
    assert_eq!(cores.terms(n(2)), [1, 2, 3, 3]);
}

#[test]
fn failed_sync_withholds_messages_that_depend_on_it() {
    // To the core, a failed sync is a write that never completes. It must not send any message that
    // depends on that write. Halting the node is handled outside the core.
    let mut cores = three_nodes(&[1]);
    cores.hold_disk(n(1));
    cores.inject(n(2), n(1), 2, request_vote(LogPosition::new(1, 1)));
    cores.inject_append(n(3), n(1), 3, append(&[1, 3], 1, 2, 0));
    cores.tick(n(1), 100);
    assert!(cores.wire.is_empty(), "{:?}", cores.wire);
    assert_eq!(
        cores.status(n(1)).hard_state.current_term,
        Term(3),
        "the node should not campaign for a term that it cannot persist"
    );
}

#[test]
fn new_leader_does_not_commit_unsynced_no_op() {
    let mut cores = three_nodes(&[1]);
    cores.campaign(n(1));
    cores.deliver_where(|message| message.message.kind() == MessageKind::RequestVote);
    cores.hold_disk(n(1));
    cores.deliver_where(|message| message.message.kind() == MessageKind::RequestVoteReply);
    let write = &cores.node(n(1)).disk.queue[0];
    assert_eq!(write.entries.iter().map(crate::raft::Entry::position).collect::<Vec<_>>(), [LogPosition::new(2, 2)]);
    cores.isolate(n(3));
    cores.stabilize();
    assert_eq!(cores.status(n(1)).peers[0].match_index, Index(2));
    assert_eq!(cores.status(n(1)).commit, Index(0), "the no-op is durable only on n2");
    cores.release_disk(n(1));
    assert_eq!(cores.status(n(1)).commit, Index(2));
}

#[test]
fn leader_emits_event_when_follower_has_lost_entries() {
    let mut cores = Cores::led_by_n1(3, &[1, 1, 1]);
    cores.propose(n(1), "x");
    cores.stabilize();
    assert_eq!(cores.status(n(1)).peers[0].match_index, Index(5));
    cores.lose_from(n(2), Index(3), true);
    cores.run(10);
    let lost = EventKind::PeerLostData { peer: n(2), had: Index(5), has: Index(2) };
    assert!(cores.node(n(1)).events.contains(&lost));
    assert!(cores.node(n(2)).events.contains(&EventKind::QuarantineLeft), "n2 should have left quarantine");
}

/// A directory restored from a backup looks intact, so only the leader knows that entries are
/// missing.
#[test]
fn leader_notifies_follower_that_unknowingly_lost_entries() {
    let mut cores = Cores::led_by_n1(3, &[1, 1, 1]);
    cores.propose(n(1), "x");
    cores.stabilize();
    cores.lose_from(n(2), Index(3), false);
    assert!(!cores.status(n(2)).quarantined);
    // Drop the first `LostEntries` message, to check that the leader resends it.
    let is_lost_entries = |message: &Envelope| message.message.kind() == MessageKind::LostEntries;
    let mut is_first = true;
    for _ in 0..100 {
        cores.tick(n(1), 1);
        if is_first && cores.wire.iter().any(is_lost_entries) {
            is_first = false;
            cores.wire.clear();
        }
        // Do not deliver AppendEntries, because they would repair the log immediately.
        cores.deliver_where(|message| message.message.kind() != MessageKind::AppendEntries);
        if cores.status(n(2)).quarantined {
            break;
        }
    }
    assert!(cores.status(n(2)).quarantined && !is_first);
    cores.inject(n(3), n(2), 2, Message::PreVote { last: LogPosition::new(9, 2) });
    assert!(!cores.granted(n(2), n(3)));
    cores.run(20);
    assert!(!cores.status(n(2)).quarantined, "the leader should have repaired the log");
    assert!(cores.node(n(2)).events.contains(&EventKind::QuarantineLeft));
}

/// An older copy of a directory that is also damaged knows of a loss, but not of the whole loss.
#[test]
fn leader_notifies_quarantined_follower_that_lost_more_than_it_knows() {
    let mut cores = Cores::led_by_n1(3, &[1, 1, 1]);
    cores.propose(n(1), "x");
    cores.stabilize();
    cores.lose_from(n(2), Index(4), false);
    cores.lose_exactly_from(n(2), Index(3));
    let mut reports = 0;
    for _ in 0..100 {
        cores.tick(n(1), 1);
        // Drop the entries, which would repair the log, and the first reports.
        cores.wire.retain(|envelope| match envelope.message.kind() {
            MessageKind::AppendEntries => false,
            MessageKind::LostEntries => {
                reports += 1;
                reports > 2
            }
            _ => true,
        });
        for envelope in std::mem::take(&mut cores.wire) {
            cores.deliver_message(envelope);
        }
    }
    cores.inject_append(n(1), n(2), 2, append(&[1, 1, 1], 2, 3, 0));
    assert_eq!(cores.status(n(2)).last.index, Index(3));
    assert!(cores.status(n(2)).quarantined, "two committed entries are still missing");
}

#[test]
fn node_that_lost_entries_neither_votes_nor_campaigns() {
    let mut cores = Cores::new(3);
    cores.elect(n(1));
    cores.isolate(n(1));
    cores.lose_from(n(2), Index(1), true);
    cores.tick(n(2), 200);
    assert_eq!(cores.status(n(2)).role, Role::Follower);
    let sent = cores.take_where(|envelope| envelope.from == n(2));
    assert!(
        sent.iter().all(|it| matches!(it.message, Message::PreVote { .. })),
        "n2 should only probe for its removal"
    );
    cores.inject(n(3), n(2), 2, Message::PreVote { last: LogPosition::new(9, 1) });
    assert!(!cores.granted(n(2), n(3)));
    cores.inject(n(3), n(2), 2, request_vote(LogPosition::new(9, 1)));
    assert!(!cores.granted(n(2), n(3)));
}

/// A node that lost entries may still vote if it knows where its log used to end. It must vote as
/// it would have with the complete log.
#[test]
fn node_that_knows_which_entries_it_lost_votes_as_if_it_had_them() {
    for ((index, term), grants) in [((4, 2), true), ((1, 3), true), ((3, 2), false), ((9, 1), false)] {
        let mut cores = Cores::new(3);
        cores.set_log(n(2), &[1, 1, 2, 2]);
        cores.lose_exactly_from(n(2), Index(3));
        let last = LogPosition::new(index, term);
        cores.inject(n(3), n(2), 4, Message::PreVote { last });
        assert_eq!(cores.granted(n(2), n(3)), grants, "{last}");
        cores.wire.clear();
        cores.inject(n(3), n(2), 4, request_vote(last));
        assert_eq!(cores.granted(n(2), n(3)), grants, "{last}");
        cores.tick(n(2), 200);
        assert_eq!(cores.status(n(2)).role, Role::Follower, "a quarantined node should not campaign");
    }
}

#[test]
fn node_stops_reporting_data_loss_once_resent_entries_are_durable() {
    let mut cores = Cores::new(3);
    cores.set_log(n(2), &[1, 1, 2, 2]);
    cores.lose_exactly_from(n(2), Index(2));
    // Nothing is committed in the leader's term.
    cores.inject_append(n(1), n(2), 4, append(&[1, 1, 2, 2], 1, 3, 0));
    assert!(cores.status(n(2)).quarantined, "one entry is still missing");
    cores.hold_disk(n(2));
    cores.inject_append(n(1), n(2), 4, append(&[1, 1, 2, 2], 3, 4, 0));
    assert!(cores.status(n(2)).quarantined, "the last entry is not durable yet");
    cores.release_disk(n(2));
    assert!(!cores.status(n(2)).quarantined);
}

/// One of two voters has lost entries and the other has the full log. The cluster recovers without
/// an operator.
#[test]
fn two_node_cluster_recovers_when_one_loses_entries() {
    for restarts in 0..3 {
        let mut cores = Cores::new(2);
        cores.elect(n(1));
        cores.propose(n(1), "x");
        cores.stabilize();
        cores.lose_exactly_from(n(2), Index(1));
        cores.restart(n(1));
        for _ in 0..restarts {
            cores.restart(n(2));
        }
        assert!(cores.status(n(2)).quarantined);
        cores.run(400);
        assert!(cores.raft(n(1)).is_leader() && !cores.status(n(2)).quarantined);
        cores.propose(n(1), "y");
        cores.run(10);
        assert_eq!(cores.status(n(2)).applied, cores.status(n(1)).last.index);
    }
}

#[test]
fn follower_that_lost_entries_does_not_count_toward_commit() {
    let mut cores = Cores::led_by_n1(3, &[1, 1]);
    cores.isolate(n(3));
    cores.lose_from(n(2), Index(2), true);
    cores.hold_disk(n(2));
    cores.propose(n(1), "x");
    cores.run(10);
    assert_eq!(cores.status(n(1)).commit, Index(3), "n2 has not synced the entries yet");
    assert!(!cores.status(n(1)).peers[0].counted);
    cores.release_disk(n(2));
    cores.run(10);
    assert!(!cores.status(n(2)).quarantined);
    assert_eq!(cores.status(n(1)).commit, Index(4));
}

#[test]
fn single_voter_halts_after_data_loss() {
    let mut cores = Cores::new(1);
    cores.campaign(n(1));
    cores.observer.checker.violations_are_expected = true;
    cores.lose_from(n(1), Index(1), true);
    assert!(cores.status(n(1)).halted.unwrap_or_default().contains("only voter"));
}

#[test]
fn restarted_node_resumes_with_commit_index_at_snapshot() {
    let mut cores = Cores::led_by_n1(3, &[1, 1, 1]);
    cores.snapshot(n(2));
    cores.propose(n(1), "x");
    cores.stabilize();
    cores.crash(n(2));
    cores.restart(n(2));
    assert_eq!((cores.status(n(2)).commit, cores.status(n(2)).applied), (Index(4), Index(4)));
    let early = cores.read(n(2));
    assert!(matches!(cores.answer(n(2), early), Some(Outcome::ReadAborted { .. })), "n2 does not know the leader yet");
    cores.run(10);
    assert_eq!(cores.status(n(2)).applied, Index(5));
}

#[test]
fn leader_steps_down_on_stalled_disk() {
    let mut cores = Cores::new(3);
    cores.elect(n(1));
    cores.hold_disk(n(1));
    cores.propose(n(1), "x");
    cores.run(100);
    assert!(cores.raft(n(1)).is_leader(), "the stall is still within the limit");
    cores.run(60);
    assert!(cores.node(n(1)).events.contains(&EventKind::SteppedDown { why: StepDownReason::DiskStalled }));
    assert_eq!(cores.leader().filter(|leader| *leader != n(1)), cores.leader(), "n1 should no longer lead");
    let candidacies = |cores: &Cores| {
        cores.node(n(1)).events.iter().filter(|event| matches!(event, EventKind::BecamePreCandidate { .. })).count()
    };
    let before = candidacies(&cores);
    cores.isolate(n(1));
    cores.run(100);
    assert_eq!(candidacies(&cores), before, "n1 should not campaign until its disk responds");
    cores.release_disk(n(1));
    cores.run(100);
    assert!(candidacies(&cores) > before);
}

#[test]
fn leader_keeps_leading_when_follower_disk_stalls() {
    let mut cores = Cores::new(3);
    cores.elect(n(1));
    cores.hold_disk(n(2));
    cores.propose(n(1), "x");
    cores.run(400);
    assert!(cores.raft(n(1)).is_leader());
    assert_eq!(cores.status(n(1)).commit, Index(2), "commits should continue");
}

#[test]
fn leader_keeps_leading_when_all_disks_stall() {
    let mut cores = Cores::new(3);
    cores.elect(n(1));
    for id in cores.ids() {
        cores.hold_disk(id);
    }
    cores.propose(n(1), "x");
    cores.run(300);
    assert!(cores.raft(n(1)).is_leader());
}
