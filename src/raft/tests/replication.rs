//! Tests of log replication and of committing entries.

use crate::raft::event::{EventKind, IgnoreReason, ProgressMode};
use crate::raft::message::{AppendEntriesReply, AppendOutcome};
use crate::raft::{Configuration, Index, LogPosition, Message, MessageKind, NodeId, Outcome, PeerStatus, Role, Term};
use proptest::prelude::*;

use crate::raft::tests::cores::{Cores, n};
use crate::raft::tests::messages::{accepted, append, rejected, request_vote, with_entries};

fn cluster_with_logs(logs: &[&[u64]]) -> Cores {
    let mut cores = Cores::with(logs.len() as u64, |options| {
        options.pre_vote = false;
        options.check_quorum = false;
        options.keep_entries = 0;
    });
    for (i, terms) in logs.iter().enumerate() {
        cores.set_log(n(i as u64 + 1), terms);
    }
    cores
}

fn three_nodes(terms: &[u64]) -> Cores {
    cluster_with_logs(&[terms, &[1], &[1]])
}

/// Returns a cluster in which n1 has just won term 2 and its first messages were dropped.
fn just_elected(count: usize, terms: &[u64]) -> Cores {
    let mut cores = cluster_with_logs(&vec![terms; count]);
    cores.campaign(n(1));
    cores.deliver_where(|message| message.message.kind() == MessageKind::RequestVote);
    cores.deliver_where(|message| message.message.kind() == MessageKind::RequestVoteReply);
    cores.wire.clear();
    cores
}

fn peer(cores: &Cores, id: NodeId) -> PeerStatus {
    cores.status(n(1)).peers.into_iter().find(|peer| peer.id == id).unwrap()
}

fn sent(cores: &mut Cores, to: NodeId) -> crate::raft::message::AppendEntries {
    match cores.take_one_sent(n(1), to).message {
        Message::AppendEntries(append) => append,
        other => panic!("{other}"),
    }
}

fn ignored(cores: &Cores, why: IgnoreReason) -> usize {
    let wanted = |event: &&EventKind| matches!(event, EventKind::Ignored { why: w, .. } if *w == why);
    cores.node(n(1)).events.iter().filter(wanted).count()
}

#[test]
fn only_current_term_entries_commit_by_counting_replicas() {
    let mut cores = just_elected(3, &[1, 1]);
    for follower in [2, 3] {
        cores.inject(n(follower), n(1), 2, accepted(1, 0, 2));
    }
    assert_eq!((peer(&cores, n(2)).match_index, peer(&cores, n(3)).match_index), (Index(2), Index(2)));
    assert_eq!(cores.status(n(1)).commit, Index(0), "entry 2 of term 1 is everywhere and not committed");
    cores.stabilize();
    cores.run(5);
    assert_eq!(cores.status(n(1)).commit, Index(3));
}

#[test]
fn follower_commits_only_entries_known_to_match_leader() {
    let mut cores = three_nodes(&[1, 1, 1]);
    // Entries 2 and 3 are from an earlier leader. The new leader has committed different entries at
    // those indexes.
    cores.inject_append(n(2), n(1), 2, append(&[1, 2, 2], 1, 1, 3));
    assert_eq!(cores.status(n(1)).commit, Index(1));
    assert_eq!(cores.terms(n(1)), [1, 1, 1]);
    cores.inject_append(n(2), n(1), 2, append(&[1, 2, 2], 1, 2, 3));
    assert_eq!(cores.status(n(1)).commit, Index(2));
}

#[test]
fn follower_acknowledges_no_entries_beyond_the_request() {
    let mut cores = three_nodes(&[1, 1, 1]);
    cores.inject_append(n(2), n(1), 2, append(&[1, 2, 2], 1, 1, 0));
    assert_eq!(cores.outcome(n(1), n(2)), AppendOutcome::Accepted { match_index: Index(1) });
    let mut cores = three_nodes(&[1, 1, 1]);
    cores.inject_append(n(2), n(1), 1, append(&[1, 1, 1], 1, 2, 0));
    assert_eq!(cores.outcome(n(1), n(2)), AppendOutcome::Accepted { match_index: Index(2) });
}

#[test]
fn delayed_append_does_not_truncate_log() {
    let mut cores = three_nodes(&[1]);
    cores.inject_append(n(2), n(1), 1, append(&[1, 1, 1, 1], 1, 4, 0));
    cores.inject_append(n(2), n(1), 1, append(&[1, 1], 1, 2, 0));
    assert_eq!(cores.terms(n(1)), [1; 4]);
    assert!(!cores.node(n(1)).events.iter().any(|event| matches!(event, EventKind::Truncated { .. })));
}

#[test]
fn only_conflicting_entries_are_truncated() {
    let mut cores = three_nodes(&[1, 1, 2, 2, 2]);
    cores.inject_append(n(2), n(1), 3, append(&[1, 1, 2, 3], 1, 4, 0));
    assert_eq!(cores.terms(n(1)), [1, 1, 2, 3]);
    assert!(cores.node(n(1)).events.contains(&EventKind::Truncated { from: Index(4), to: Index(5) }));
}

#[test]
fn conflict_with_committed_entry_halts_node() {
    for (terms, prev, last) in [(&[1, 2, 2][..], 1, 3), (&[1, 2, 2], 2, 3)] {
        let mut cores = three_nodes(&[1]);
        cores.observer.checker.violations_are_expected = true;
        cores.inject_append(n(2), n(1), 1, append(&[1, 1, 1], 1, 3, 3));
        cores.inject_append(n(3), n(1), 2, append(terms, prev, last, 0));
        let halted = cores.status(n(1)).halted.unwrap_or_default();
        assert!(halted.contains("is committed here in term 1"), "{halted}");
        assert_eq!(cores.terms(n(1)), [1, 1, 1]);
    }
}

#[test]
fn heartbeat_detects_and_repairs_lost_entries() {
    let mut cores = Cores::led_by_n1(3, &[1, 1, 1]);
    cores.run(10);
    // n3 loses entries, and its storage does not report the loss. The next heartbeat detects it.
    cores.lose_from(n(3), Index(2), false);
    cores.tick(n(1), 5);
    let heartbeat = sent(&mut cores, n(3));
    assert_eq!(heartbeat.prev.index, Index(4), "prev is the last entry that was sent");
    cores.run(20);
    assert_eq!(cores.terms(n(3)), [1, 1, 1, 2]);
    assert_eq!(cores.status(n(3)).commit, Index(4));
}

#[test]
fn heartbeat_does_not_commit_missing_entries() {
    let mut cores = three_nodes(&[1]);
    cores.inject_append(n(2), n(1), 1, append(&[1, 1, 1], 3, 3, 3));
    assert_eq!(cores.status(n(1)).commit, Index(0));
    assert!(matches!(cores.outcome(n(1), n(2)), AppendOutcome::Rejected { .. }));
}

#[test]
fn reordered_replies_never_lower_match_index() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    for _ in 0..4 {
        cores.propose(n(1), "x");
    }
    cores.deliver_where(|message| message.to == n(2));
    let mut answers = cores.take_sent(n(2), n(1));
    assert_eq!(answers.len(), 4);
    answers.reverse();
    let doubled: Vec<_> = answers.iter().chain(&answers).cloned().collect();
    for answer in doubled {
        cores.deliver_message(answer);
        assert_eq!(peer(&cores, n(2)).match_index, Index(6));
        assert_eq!(peer(&cores, n(2)).next_index, Index(7));
    }
    assert_eq!(peer(&cores, n(2)).in_flight_messages, 0);
}

#[test]
fn leader_ignores_stale_append_entries_rejection() {
    let mut cores = Cores::led_by_n1(3, &[1, 1, 1]);
    cores.propose(n(1), "x");
    cores.stabilize();
    let before = peer(&cores, n(2));
    let late = ignored(&cores, IgnoreReason::LateAnswer);
    for stream in 0..4 {
        for prev in [1, 4, 5] {
            cores.inject(n(2), n(1), 2, rejected(stream, prev, LogPosition::new(1, 1)));
        }
    }
    let after = peer(&cores, n(2));
    assert_eq!((before.match_index, before.next_index, before.mode), (after.match_index, after.next_index, after.mode));
    assert_eq!(ignored(&cores, IgnoreReason::LateAnswer), late + 12);
}

#[test]
fn one_lost_append_rewinds_next_index_only_once() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    for _ in 0..6 {
        cores.propose(n(1), "x");
    }
    let mut to_n2 = cores.take_sent(n(1), n(2));
    to_n2.remove(0);
    for message in to_n2 {
        cores.deliver_message(message);
    }
    // The same lost message caused all five rejections, so the leader should act only on the first.
    assert_eq!(cores.deliver_where(|message| message.from == n(2)), 5);
    let refused = |event: &&EventKind| matches!(event, EventKind::PeerRejected { .. });
    assert_eq!(cores.node(n(1)).events.iter().filter(refused).count(), 1);
    cores.stabilize();
    assert_eq!(cores.terms(n(2)), cores.terms(n(1)));
}

#[test]
fn leader_ignores_append_replies_with_impossible_values() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    cores.inject(n(2), n(1), 2, accepted(2, 0, 77));
    cores.inject(n(2), n(1), 2, accepted(2, 999, 2));
    assert_eq!(ignored(&cores, IgnoreReason::Malformed), 2);
    assert_eq!(peer(&cores, n(2)).match_index, Index(2));
}

/// Generates a leader log and a follower log that diverge after a common prefix. After the prefix,
/// the leader's new terms are even and the follower's are odd, so that they never match.
fn two_logs() -> impl Strategy<Value = (Vec<u64>, Vec<u64>)> {
    let runs = || prop::collection::vec((1_u64..3, 1_usize..5), 0..7);
    (runs(), runs(), runs(), any::<bool>()).prop_map(|(common, leaders, followers, leader_goes_on)| {
        let mut log = Vec::new();
        let mut term = 1;
        let extend = |log: &mut Vec<u64>, term: &mut u64, runs: Vec<(u64, usize)>, parity: Option<u64>| {
            for (step, length) in runs {
                *term += step;
                if parity.is_some_and(|parity| *term % 2 != parity) {
                    *term += 1;
                }
                log.extend(std::iter::repeat_n(*term, length));
            }
        };
        extend(&mut log, &mut term, common, None);
        let mut leader = log.clone();
        let mut follower = log;
        if leader_goes_on {
            leader.push(term);
        } else {
            follower.push(term);
        }
        extend(&mut leader, &mut term.clone(), leaders, Some(0));
        extend(&mut follower, &mut term.clone(), followers, Some(1));
        (leader, follower)
    })
}

fn runs_after(log: &[u64], common: usize) -> usize {
    let mut terms = log[common..].to_vec();
    terms.dedup();
    terms.len()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn finding_log_match_takes_one_probe_per_term_at_most((leader, follower) in two_logs()) {
        let mut cores = cluster_with_logs(&[&leader, &follower, &leader]);
        let seen = leader.last().max(follower.last()).copied().unwrap_or(0);
        cores.set_term(n(1), Term(seen));
        cores.set_term(n(3), Term(seen));
        cores.cuts.insert((n(2), n(1)));
        cores.campaign(n(1));
        cores.drop_where(|message| message.to == n(2));
        cores.stabilize();
        assert!(cores.raft(n(1)).is_leader());
        cores.heal();
        cores.run(10);
        prop_assert_eq!(cores.terms(n(2)), cores.terms(n(1)));
        let common = leader.iter().zip(&follower).take_while(|(a, b)| a == b).count();
        let probes = cores.node(n(1)).events.iter()
            .filter(|event| matches!(event, EventKind::PeerRejected { peer, .. } if *peer == n(2))).count();
        let terms = runs_after(&leader, common) + runs_after(&follower, common);
        prop_assert!(probes <= terms + 1, "{} probes for {} conflicting terms", probes, terms);
    }

    #[test]
    fn majority_match_index_equals_brute_force_result(reached in prop::collection::vec(0_u64..20, 1..10)) {
        let configuration = Configuration::first(reached.len() as u64);
        let index = configuration.reached_by_majority(|voter| Index(reached[voter.0 as usize - 1]));
        let best = (0..=20).rev().find(|index| 2 * reached.iter().filter(|at| *at >= index).count() > reached.len());
        prop_assert_eq!(index, Index(best.unwrap()));
    }
}

#[test]
fn leader_detects_empty_follower_log_after_one_rejection() {
    let mut cores = cluster_with_logs(&[&[1, 2, 3, 4, 5, 6], &[], &[1]]);
    cores.elect(n(1));
    let probes = |cores: &Cores, id| {
        let wanted = |event: &&EventKind| matches!(event, EventKind::PeerRejected { peer, .. } if *peer == id);
        cores.node(n(1)).events.iter().filter(wanted).count()
    };
    assert_eq!(probes(&cores, n(2)), 1);
    assert_eq!(cores.terms(n(2)), cores.terms(n(1)));
}

#[test]
fn leader_sends_snapshot_when_backtracking_reaches_compacted_entries() {
    let mut cores = cluster_with_logs(&[&[1, 2, 3, 4], &[], &[1]]);
    cores.isolate(n(2));
    cores.elect(n(1));
    cores.snapshot(n(1));
    cores.heal();
    cores.run(30);
    let wanted = |event: &&EventKind| matches!(event, EventKind::PeerRejected { .. });
    assert!(cores.node(n(1)).events.iter().filter(wanted).count() <= 2);
    assert_eq!(cores.status(n(2)).applied, Index(5));
}

#[test]
fn leader_resets_in_flight_counts_when_follower_rejects_or_restarts() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    for _ in 0..5 {
        cores.propose(n(1), "0123456789");
    }
    assert_eq!((peer(&cores, n(2)).in_flight_messages, peer(&cores, n(2)).in_flight_bytes), (5, 5 * 58));
    cores.wire.clear();
    // A rejection switches the follower to probe mode.
    cores.tick(n(1), 5);
    cores.deliver_where(|message| message.to == n(2));
    cores.deliver_where(|message| message.from == n(2));
    assert_eq!(peer(&cores, n(2)).mode, ProgressMode::Probe);
    assert_eq!((peer(&cores, n(2)).in_flight_messages, peer(&cores, n(2)).in_flight_bytes), (0, 0));
    // A restart also switches the follower to probe mode.
    assert_eq!(peer(&cores, n(3)).in_flight_messages, 5);
    cores.crash(n(3));
    cores.restart(n(3));
    cores.inject(n(3), n(1), 2, accepted(0, 0, 0));
    assert_eq!((peer(&cores, n(3)).in_flight_messages, peer(&cores, n(3)).in_flight_bytes), (0, 0));
    cores.stabilize();
    cores.run(10);
    assert_eq!(cores.terms(n(3)), cores.terms(n(1)));
    assert_eq!((peer(&cores, n(3)).in_flight_messages, peer(&cores, n(3)).in_flight_bytes), (0, 0));
}

#[test]
fn full_replication_window_does_not_block_heartbeats() {
    let mut cores = Cores::with(3, |options| options.window_messages = 2);
    cores.elect(n(1));
    cores.hold_disk(n(2));
    for _ in 0..5 {
        cores.propose(n(1), "x");
    }
    cores.stabilize();
    assert_eq!(peer(&cores, n(2)).in_flight_messages, 2);
    cores.tick(n(1), 5);
    assert_eq!(cores.take_one_sent(n(1), n(2)).message.kind(), MessageKind::Heartbeat);
    cores.release_disk(n(2));
    cores.stabilize();
    assert_eq!(peer(&cores, n(2)).match_index, Index(6));
}

#[test]
fn entry_larger_than_replication_window_is_sent_alone() {
    let mut cores = Cores::with(3, |options| {
        options.window_bytes = 100;
        options.append_bytes_max = 100;
    });
    cores.elect(n(1));
    let long = "0123456789".repeat(30);
    for _ in 0..3 {
        cores.propose(n(1), &long);
    }
    assert_eq!(peer(&cores, n(2)).in_flight_messages, 1);
    cores.stabilize();
    assert_eq!(peer(&cores, n(2)).match_index, Index(4));
}

#[test]
fn heartbeat_reply_switches_follower_from_probing_to_replicating() {
    let mut cores = Cores::new(3);
    cores.elect(n(1));
    cores.cuts.insert((n(2), n(1)));
    cores.run(40);
    assert_eq!(peer(&cores, n(2)).mode, ProgressMode::Probe);
    cores.heal();
    cores.run(5);
    assert_eq!(peer(&cores, n(2)).mode, ProgressMode::Replicate);
}

#[test]
fn append_entries_with_index_gaps_or_impossible_terms_is_ignored() {
    let good = append(&[1, 1, 2, 2], 1, 4, 0);
    let gap = with_entries(&good, |entries| drop(entries.remove(1)));
    let far = with_entries(&good, |entries| drop(entries.remove(0)));
    let order = with_entries(&good, |entries| entries.swap(0, 2));
    let mut future = append(&[1, 1, 9], 1, 3, 0);
    future.commit = Index(0);
    let mut prev = good;
    prev.prev = LogPosition::new(0, 1);
    for (wrong, what) in [(gap, "gap"), (far, "gap after prev"), (order, "order"), (future, "term"), (prev, "prev")] {
        let mut cores = three_nodes(&[1]);
        cores.inject_append(n(2), n(1), 2, wrong);
        assert_eq!(cores.terms(n(1)), [1], "{what}");
        assert_eq!(ignored(&cores, IgnoreReason::Malformed), 1, "{what}");
        assert!(cores.wire.is_empty(), "{what}");
    }
}

#[test]
fn corrupt_entry_is_not_stored() {
    let mut cores = three_nodes(&[1]);
    let corrupt = with_entries(&append(&[1, 1, 1], 1, 3, 3), |entries| entries[1].command = "other".into());
    cores.inject_append(n(2), n(1), 1, corrupt);
    assert_eq!(cores.terms(n(1)), [1]);
    assert_eq!(ignored(&cores, IgnoreReason::Corrupt), 1);
    cores.inject_append(n(2), n(1), 1, append(&[1, 1, 1], 1, 3, 3));
    assert_eq!(cores.terms(n(1)), [1; 3]);
}

#[test]
fn follower_accepts_append_whose_previous_entry_is_compacted() {
    for prev in 0..=4 {
        let mut cores = three_nodes(&[1]);
        cores.inject_append(n(2), n(1), 1, append(&[1; 4], 1, 4, 4));
        cores.snapshot(n(1));
        assert_eq!(cores.status(n(1)).first_index, Index(5));
        cores.wire.clear();
        cores.inject_append(n(2), n(1), 1, append(&[1; 6], prev, 6, 5));
        assert_eq!(cores.outcome(n(1), n(2)), AppendOutcome::Accepted { match_index: Index(6) }, "prev {prev}");
        assert_eq!(cores.status(n(1)).commit, Index(5));
        // All entries in this request are already compacted on the follower.
        cores.inject_append(n(2), n(1), 1, append(&[1; 6], 1, 3, 5));
        assert_eq!(cores.outcome(n(1), n(2)), AppendOutcome::Accepted { match_index: Index(3) });
    }
}

#[test]
fn reply_delayed_by_disk_keeps_its_original_term() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    cores.hold_disk(n(2));
    cores.propose(n(1), "x");
    cores.deliver_where(|message| message.to == n(2));
    // Before its write completes, n2 moves to term 3 and votes in it.
    cores.inject(n(3), n(2), 3, request_vote(LogPosition::new(9, 2)));
    cores.release_disk(n(2));
    let answer = cores.take_one_sent(n(2), n(1));
    assert_eq!(answer.term, Term(2));
    assert_eq!(cores.take_one_sent(n(2), n(3)).term, Term(3));
    // n1 ignores the reply once it is in a later term.
    cores.inject(n(3), n(1), 3, request_vote(LogPosition::new(9, 2)));
    let before = ignored(&cores, IgnoreReason::OldTerm);
    cores.deliver_message(answer);
    assert_eq!(ignored(&cores, IgnoreReason::OldTerm), before + 1);
}

#[test]
fn raft_core_is_deterministic_for_identical_inputs() {
    let run = || {
        let mut cores = Cores::seeded(3, 5, |_| {});
        cores.run(40);
        let leader = cores.leader().unwrap();
        cores.hold_disk(leader);
        cores.propose(leader, "x");
        cores.read(leader);
        cores.run(20);
        cores.release_disk(leader);
        cores.crash(leader);
        cores.run(60);
        cores.take_transcript()
    };
    let first = run();
    assert!(first.lines().count() > 50);
    assert_eq!(first, run());
}

#[test]
fn uncommitted_bytes_limit_blocks_proposals_but_not_leader_no_op() {
    let mut cores = Cores::with(3, |options| options.uncommitted_bytes_max = 100);
    cores.elect(n(1));
    cores.isolate(n(1));
    cores.isolate(n(2));
    for _ in 0..3 {
        cores.propose(n(1), "0123456789");
    }
    let refused = cores.propose(n(1), "one more");
    assert_eq!(cores.answer(n(1), refused), Some(&Outcome::Busy { uncommitted_bytes: 116 }));
    assert_eq!(cores.status(n(1)).last.index, Index(3));
    // n1 is reelected with the backlog still uncommitted, and must be able to append its no-op.
    cores.run(40);
    assert_eq!(cores.status(n(1)).uncommitted_bytes, 0, "only a leader tracks uncommitted bytes");
    cores.heal();
    cores.wire.clear();
    cores.campaign(n(1));
    cores.stabilize();
    assert_eq!(cores.status(n(1)).role, Role::Leader);
    assert_eq!(cores.status(n(1)).uncommitted_bytes, 0);
    assert_eq!(cores.status(n(1)).commit, Index(4));
    let taken = cores.propose(n(1), "again");
    assert!(matches!(cores.answer(n(1), taken), Some(Outcome::Appended(_))));
}

#[test]
fn new_leader_counts_entries_of_earlier_terms_as_uncommitted_bytes() {
    let mut cores = cluster_with_logs(&[&[1, 1, 1], &[1], &[1]]);
    cores.campaign(n(1));
    cores.deliver_where(|message| message.message.kind() == MessageKind::RequestVote);
    cores.deliver_where(|message| message.message.kind() == MessageKind::RequestVoteReply);
    // Three entries and the no-op are uncommitted. Each counts as 48 bytes plus its command, which
    // is 3 bytes or empty.
    assert_eq!(cores.status(n(1)).uncommitted_bytes, 3 * 51 + 48);
    cores.stabilize();
    assert_eq!(cores.status(n(1)).uncommitted_bytes, 0);
}

#[test]
fn batched_apply_passes_each_entry_to_state_machine_once() {
    let mut cores = Cores::with(3, |options| options.apply_bytes_max = 100);
    cores.elect(n(1));
    cores.hold_machine(n(1));
    for i in 0..20 {
        cores.propose(n(1), format!("value {i}"));
    }
    cores.stabilize();
    assert_eq!((cores.status(n(1)).commit, cores.status(n(1)).applied), (Index(21), Index(1)));
    // The harness's state machine asserts that each index is applied once and in order.
    cores.release_machine(n(1));
    assert_eq!(cores.status(n(1)).applied, Index(21));
    assert_eq!(cores.node(n(1)).machine.commands.len(), 20);
    assert_eq!(cores.status(n(1)).commit, Index(21));
}

#[test]
fn ack_from_follower_reporting_data_loss_does_not_advance_commit_index() {
    let mut cores = cluster_with_logs(&[&[1], &[1], &[1]]);
    cores.campaign(n(1));
    cores.deliver_where(|message| message.message.kind() == MessageKind::RequestVote);
    cores.deliver_where(|message| message.message.kind() == MessageKind::RequestVoteReply);
    cores.deliver_where(|message| message.to == n(2));
    let answer = cores.take_one_sent(n(2), n(1));
    let Message::AppendEntriesReply(reply) = &answer.message else { panic!("{answer}") };
    for counted in [false, true] {
        let message = Message::AppendEntriesReply(AppendEntriesReply { counted, ..reply.clone() });
        cores.inject(n(2), n(1), 2, message);
        assert_eq!(peer(&cores, n(2)).match_index, Index(2));
        assert_eq!(cores.status(n(1)).commit, Index(if counted { 2 } else { 0 }));
    }
}
