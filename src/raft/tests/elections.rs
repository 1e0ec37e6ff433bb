//! Tests of elections, PreVote, CheckQuorum and election timers.

use std::collections::BTreeSet;

use crate::raft::event::{EventKind, StepDownReason};
use crate::raft::message::AppendOutcome;
use crate::raft::{
    Configuration, Envelope, Epoch, HardState, Index, LogPosition, Message, MessageKind, NodeId, Role, Term,
};

use crate::raft::tests::cores::{Cores, n};
use crate::raft::tests::messages::{append, pre_vote, request_vote, snapshot, snapshot_chunk, vote};
use crate::util::sweep::sweep;

fn cluster_with_leader() -> Cores {
    let mut cores = Cores::new(3);
    cores.elect(n(1));
    cores
}

fn kinds(cores: &Cores, from: NodeId) -> Vec<MessageKind> {
    cores.wire.iter().filter(|message| message.from == from).map(|message| message.message.kind()).collect()
}

#[test]
fn granting_pre_vote_changes_neither_term_nor_vote_nor_election_timer() {
    let mut cores = Cores::new(3);
    cores.tick(n(1), 10);
    let before = cores.status(n(1));
    let disk = cores.node(n(1)).disk.synced.hard_state;
    for term in [1, 5] {
        cores.inject(n(2), n(1), term, pre_vote(LogPosition::new(4, 3)));
        assert!(cores.granted(n(1), n(2)));
    }
    assert_eq!(cores.status(n(1)), before, "the term, vote and timer should be unchanged");
    assert_eq!(cores.node(n(1)).disk.synced.hard_state, disk);
}

#[test]
fn pre_vote_request_does_not_clear_recorded_vote() {
    let mut cores = Cores::new(3);
    cores.inject(n(2), n(1), 1, request_vote(LogPosition::ZERO));
    assert!(cores.granted(n(1), n(2)));
    cores.inject(n(3), n(1), 2, pre_vote(LogPosition::ZERO));
    assert!(cores.granted(n(1), n(3)));
    cores.inject(n(3), n(1), 1, request_vote(LogPosition::ZERO));
    assert!(!cores.granted(n(1), n(3)));
}

#[test]
fn pre_candidate_adopts_term_from_refusal() {
    let mut cores = Cores::new(3);
    cores.set_term(n(2), Term(9));
    cores.campaign(n(1));
    cores.deliver_where(|message| message.to == n(2));
    assert_eq!(cores.wire.iter().find(|message| message.from == n(2)).unwrap().term, Term(9));
    cores.deliver_where(|message| message.from == n(2));
    let status = cores.status(n(1));
    assert_eq!((status.role, status.hard_state.current_term), (Role::Follower, Term(9)));
    // Having adopted the higher term, n1 can win.
    cores.campaign(n(1));
    cores.stabilize();
    assert_eq!(cores.leader(), Some(n(1)));
    assert_eq!(cores.raft(n(1)).current_term(), Term(10));
}

#[test]
fn late_vote_refusal_does_not_depose_leader() {
    let mut cores = Cores::new(3);
    cores.elect(n(1));
    cores.stabilize();
    let late = [Message::PreVoteReply { campaign_term: Term(1), granted: false }, vote(false)];
    for (node, reply) in [n(1), n(2)].into_iter().flat_map(|node| late.clone().map(|reply| (node, reply))) {
        cores.inject(n(3), node, 9, reply);
        assert_eq!(cores.raft(node).current_term(), Term(1), "{node}");
    }
    assert_eq!(cores.leader(), Some(n(1)));
    // The leader learns the higher term when it next contacts n3.
    cores.set_term(n(3), Term(9));
    cores.run(60);
    assert!(cores.leader().is_some_and(|leader| cores.raft(leader).current_term() > Term(9)));
}

#[test]
fn pre_vote_reply_uses_requested_term_only_when_granted() {
    let mut cores = Cores::new(3);
    cores.set_term(n(1), Term(4));
    for (requested, term, granted) in [(7, 7, true), (5, 5, true), (4, 4, false), (2, 4, false)] {
        cores.inject(n(2), n(1), requested, pre_vote(LogPosition::ZERO));
        let reply = cores.take_one_sent(n(1), n(2));
        assert_eq!(reply.term, Term(term));
        assert_eq!(reply.message, Message::PreVoteReply { campaign_term: Term(requested), granted });
    }
}

#[test]
fn starting_pre_vote_forgets_leader_and_earlier_votes() {
    let mut cores = cluster_with_leader();
    cores.isolate(n(2));
    cores.campaign(n(2));
    let status = cores.status(n(2));
    assert_eq!((status.role, status.leader, status.votes), (Role::PreCandidate, None, vec![n(2)]));
    cores.heal();
    cores.inject(n(3), n(2), 1, Message::PreVoteReply { campaign_term: Term(2), granted: false });
    assert_eq!(cores.status(n(2)).refusals, [n(3)]);
    cores.campaign(n(2));
    assert_eq!(cores.status(n(2)).refusals, [], "a new pre-vote should start with no replies");
}

#[test]
fn followers_using_pre_vote_elect_new_leader_after_leader_crashes() {
    // A pre-candidate must forget the dead leader. Otherwise it would refuse every other candidate
    // forever (etcd#8334).
    let mut cores = cluster_with_leader();
    cores.run(20);
    cores.crash(n(1));
    cores.run(80);
    assert!(cores.leader().is_some_and(|leader| leader != n(1)));
}

#[test]
fn leader_ignores_late_pre_vote_replies() {
    let mut cores = Cores::new(5);
    cores.campaign(n(1));
    cores.deliver_where(|message| message.message.kind() == MessageKind::PreVote);
    let late = cores.take_where(|message| message.from == n(5));
    cores.stabilize();
    assert_eq!(cores.leader(), Some(n(1)));
    for message in late {
        cores.deliver_message(message);
    }
    assert_eq!((cores.leader(), cores.raft(n(1)).current_term()), (Some(n(1)), Term(1)));
}

#[test]
fn follower_grants_pre_vote_to_its_restarted_leader() {
    // The leader restarts and campaigns again. Followers normally refuse candidates while they have
    // a leader, but not when the candidate is that leader.
    let mut cores = cluster_with_leader();
    cores.run(10);
    cores.crash(n(1));
    cores.restart(n(1));
    cores.inject(n(1), n(2), 2, pre_vote(LogPosition::new(1, 1)));
    assert!(cores.granted(n(2), n(1)));
}

#[test]
fn leader_steps_down_when_heartbeat_reply_carries_higher_term() {
    let mut cores = cluster_with_leader();
    // Put n3 in a higher term, as if it had campaigned while cut off. It now rejects the leader's
    // heartbeats.
    cores.set_term(n(3), Term(6));
    cores.tick(n(1), 5);
    cores.deliver_where(|message| message.to == n(3));
    let reply = cores.take_one_sent(n(3), n(1));
    assert_eq!(reply.term, Term(6));
    cores.deliver_message(reply);
    assert_eq!((cores.status(n(1)).role, cores.raft(n(1)).current_term()), (Role::Follower, Term(6)));
    cores.run(100);
    assert!(cores.leader().is_some(), "the cluster should elect a new leader");
    assert!(cores.ids().into_iter().all(|id| cores.raft(id).current_term() >= Term(7)));
}

#[test]
fn reply_to_stale_install_snapshot_carries_newer_term() {
    let mut cores = cluster_with_leader();
    cores.set_term(n(3), Term(6));
    cores.wire.clear();
    let snapshot = snapshot(&[1], 3);
    cores.inject(n(1), n(3), 1, snapshot_chunk(&snapshot, 0, snapshot.1.len()));
    assert_eq!(cores.take_one_sent(n(3), n(1)).term, Term(6));
}

/// Cuts every link except those in `keep`, runs the cluster for 300 ticks, and returns the leader.
fn run_with_links(cores: &mut Cores, keep: &[(u64, u64)]) -> Option<NodeId> {
    for a in cores.ids() {
        for b in cores.ids() {
            if a != b && !keep.contains(&(a.0, b.0)) && !keep.contains(&(b.0, a.0)) {
                cores.cuts.insert((a, b));
            }
        }
    }
    cores.run(300);
    cores.leader()
}

#[test]
fn partial_partition_elects_a_node_that_reaches_a_majority() {
    // The leader n1 can reach only n2. Nodes n2, n3 and n4 reach each other, and n5 reaches only
    // n4.
    let mut cores = Cores::new(5);
    cores.elect(n(1));
    let leader = run_with_links(&mut cores, &[(1, 2), (2, 3), (3, 4), (2, 4), (4, 5)]);
    assert!(!cores.raft(n(1)).is_leader(), "n1 can reach only n2");
    let leader = leader.expect("a node that reaches a majority should lead");
    assert!([n(2), n(3), n(4)].contains(&leader));
    cores.propose(leader, "x");
    cores.run(10);
    assert!(cores.status(leader).uncommitted_bytes == 0, "the new leader should be able to commit");
}

#[test]
fn node_reaching_both_partition_sides_becomes_leader() {
    let mut cores = Cores::new(5);
    cores.elect(n(1));
    // Only n3 can reach both sides of the partition.
    let leader = run_with_links(&mut cores, &[(1, 3), (2, 3), (3, 4), (3, 5)]);
    assert_eq!(leader, Some(n(3)));
    assert!(cores.node(n(1)).events.contains(&EventKind::SteppedDown { why: StepDownReason::LostQuorum }));
}

#[test]
fn leader_that_cannot_receive_messages_steps_down() {
    let mut cores = cluster_with_leader();
    cores.cuts.extend([(n(2), n(1)), (n(3), n(1))]);
    cores.run(100);
    assert!(!cores.raft(n(1)).is_leader());
    assert!(cores.leader().is_some_and(|leader| leader != n(1)));
}

#[test]
fn follower_that_cannot_receive_does_not_disrupt_leader() {
    let mut cores = cluster_with_leader();
    cores.cuts.insert((n(1), n(3)));
    cores.run(300);
    assert!(cores.raft(n(1)).is_leader());
    assert_eq!(cores.raft(n(1)).current_term(), Term(1));
}

#[test]
fn isolated_leader_steps_down_aborts_reads_and_stops_heartbeats() {
    let mut cores = cluster_with_leader();
    let read = cores.read(n(1));
    cores.wire.clear();
    cores.isolate(n(1));
    cores.tick(n(1), 29);
    assert!(cores.node(n(1)).events.contains(&EventKind::SteppedDown { why: StepDownReason::LostQuorum }));
    assert!(cores.answer(n(1), read).is_some(), "the read should be aborted");
    cores.heal();
    cores.wire.clear();
    cores.tick(n(1), 14);
    assert!(cores.wire.is_empty(), "the former leader should send nothing: {:?}", cores.wire);
}

#[test]
fn check_quorum_counts_leader_itself_toward_majority() {
    let mut cores = Cores::new(5);
    cores.elect(n(1));
    cores.crash(n(4));
    cores.crash(n(5));
    cores.run(200);
    assert!(cores.raft(n(1)).is_leader(), "the leader and two followers are a majority of five");
    cores.crash(n(3));
    cores.run(40);
    assert!(!cores.raft(n(1)).is_leader());
}

#[test]
fn majority_is_more_than_half_for_every_cluster_size() {
    for (count, majority) in [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3), (6, 4), (7, 4), (8, 5), (9, 5)] {
        let configuration = Configuration::first(count);
        assert_eq!(configuration.majority(), majority);
        for yes in 0..=count {
            assert_eq!(configuration.is_majority(|voter| voter.0 <= yes), yes as usize >= majority, "{yes} of {count}");
        }
        assert_eq!(configuration.reached_by_majority(|voter| Index(voter.0)), Index(count - majority as u64 + 1));
    }
}

#[test]
fn clusters_of_one_two_and_four_nodes_commit_commands() {
    for count in [1, 2, 4] {
        let mut cores = Cores::new(count);
        cores.elect(n(1));
        cores.propose(n(1), "x");
        cores.stabilize();
        for id in cores.ids() {
            assert_eq!(cores.status(id).applied, Index(2), "{count} nodes");
        }
    }
    let mut cores = Cores::new(4);
    cores.crash(n(3));
    cores.crash(n(4));
    cores.run(100);
    assert_eq!(cores.leader(), None, "two of four are not a majority");
}

#[test]
fn duplicate_votes_and_pre_votes_do_not_elect_candidate() {
    let mut cores = Cores::new(5);
    cores.campaign(n(1));
    let yes = |term| Message::PreVoteReply { campaign_term: Term(term), granted: true };
    cores.inject(n(2), n(1), 1, yes(1));
    cores.inject(n(2), n(1), 1, yes(1));
    cores.inject(n(3), n(1), 1, vote(true));
    assert_eq!(
        cores.status(n(1)).role,
        Role::Follower,
        "a vote reply in term 1 should move n1 to term 1 as a follower"
    );
    let mut cores = Cores::new(5);
    cores.campaign(n(1));
    for _ in 0..3 {
        cores.inject(n(2), n(1), 1, yes(1));
    }
    assert_eq!(cores.status(n(1)).role, Role::PreCandidate);
    cores.inject(n(3), n(1), 1, yes(1));
    assert_eq!(cores.status(n(1)).role, Role::Candidate);
    cores.inject(n(4), n(1), 1, yes(1));
    cores.inject(n(5), n(1), 1, yes(1));
    assert_eq!(cores.status(n(1)).votes, [n(1)], "pre-votes should not count as votes");
    for _ in 0..3 {
        cores.inject(n(2), n(1), 1, vote(true));
    }
    assert_eq!(cores.status(n(1)).role, Role::Candidate);
    // A voter's first reply stands, even if it was a refusal.
    cores.inject(n(3), n(1), 1, vote(false));
    cores.inject(n(3), n(1), 1, vote(true));
    assert_eq!((cores.status(n(1)).votes, cores.status(n(1)).refusals), (vec![n(1), n(2)], vec![n(3)]));
}

#[test]
fn votes_sent_before_voter_restarted_are_ignored() {
    let mut cores = Cores::new(3);
    cores.campaign(n(1));
    cores.deliver_where(|_| true);
    cores.crash(n(2));
    cores.restart(n(2));
    cores.tick(n(2), 1);
    cores.inject(n(2), n(1), 0, Message::ReadIndex { ticket: crate::raft::Ticket(1) });
    let old = Envelope {
        from: n(2),
        to: n(1),
        epoch: Epoch(1),
        number: 9,
        term: Term(1),
        message: Message::PreVoteReply { campaign_term: Term(1), granted: true },
    };
    cores.wire.clear();
    cores.deliver_message(old);
    assert_eq!(cores.status(n(1)).role, Role::PreCandidate);
}

#[test]
fn any_leader_message_resets_election_timer() {
    let snapshot = snapshot(&[1, 1, 1, 1, 1, 1], 3);
    for message in [
        Message::AppendEntries(append(&[1, 1], 2, 2, 0)),
        Message::AppendEntries(append(&[1, 1, 1], 3, 3, 0)),
        snapshot_chunk(&snapshot, 0, 2),
        snapshot_chunk(&snapshot, 9, 12),
    ] {
        let mut cores = Cores::new(3);
        cores.set_log(n(1), &[1, 1]);
        cores.tick(n(1), 10);
        cores.inject(n(2), n(1), 1, message.clone());
        assert_eq!(cores.status(n(1)).election_elapsed, 0, "{message}");
    }
}

#[test]
fn refused_vote_does_not_reset_election_timer() {
    let mut cores = Cores::new(3);
    cores.set_log(n(1), &[1, 1]);
    cores.tick(n(1), 10);
    cores.inject(n(2), n(1), 5, request_vote(LogPosition::new(1, 1)));
    assert!(!cores.granted(n(1), n(2)));
    assert_eq!(cores.status(n(1)).election_elapsed, 10);
    assert_eq!(cores.raft(n(1)).current_term(), Term(5));
}

#[test]
fn node_does_not_campaign_while_installing_snapshot() {
    let snapshot = snapshot(&[1, 1, 1], 3);
    let mut cores = Cores::new(3);
    // The snapshot becomes durable, but the state machine is still being restored.
    cores.node_mut(n(1)).installs_held = true;
    cores.inject(n(2), n(1), 1, snapshot_chunk(&snapshot, 0, snapshot.1.len()));
    cores.wire.clear();
    cores.tick(n(1), 100);
    assert_eq!((cores.status(n(1)).role, cores.wire.len()), (Role::Follower, 0));
    cores.release_install(n(1));
    assert_eq!(cores.status(n(1)).commit, Index(3));
    cores.wire.clear();
    cores.campaign(n(1));
    assert_eq!(kinds(&cores, n(1)), [MessageKind::PreVote; 2]);
}

#[test]
fn rejoining_node_does_not_depose_leader() {
    let mut cores = cluster_with_leader();
    cores.isolate(n(3));
    cores.run(200);
    cores.heal();
    cores.run(200);
    assert_eq!((cores.leader(), cores.raft(n(1)).current_term()), (Some(n(1)), Term(1)));
    // A high-term vote request without a pre-vote does not disrupt the cluster either.
    cores.inject(n(3), n(2), 40, request_vote(LogPosition::new(9, 9)));
    assert_eq!(cores.raft(n(2)).current_term(), Term(1));
    assert!(cores.take_sent(n(2), n(3)).is_empty());
}

#[test]
fn election_timeouts_vary_but_are_reproducible_from_seed() {
    let draw = |seed| {
        let mut cores = Cores::seeded(5, seed, |options| options.pre_vote = false);
        let ids = cores.ids();
        let mut drawn = Vec::new();
        for id in ids {
            for _ in 0..5 {
                drawn.push(cores.status(id).election_timeout);
                cores.campaign(id);
            }
        }
        drawn
    };
    assert_eq!(draw(7), draw(7));
    assert_ne!(draw(7), draw(8));
    let drawn = draw(7);
    assert!(drawn.iter().collect::<BTreeSet<_>>().len() >= 8, "{drawn:?}");
    assert_ne!(drawn[..5], drawn[5..10], "n1 and n2 should use different random streams");
}

#[test]
fn cluster_has_a_leader_after_follower_clock_jumps_far_ahead() {
    let mut cores = cluster_with_leader();
    cores.tick(n(2), sweep(3_000, 100_000));
    cores.stabilize();
    cores.run(100);
    assert!(cores.leader().is_some());
}

#[test]
fn node_halts_on_seeing_two_leaders_in_one_term() {
    let mut cores = Cores::new(3);
    cores.observer.checker.violations_are_expected = true;
    cores.inject_append(n(2), n(1), 1, append(&[1], 0, 1, 0));
    assert!(matches!(cores.outcome(n(1), n(2)), AppendOutcome::Accepted { .. }));
    cores.inject_append(n(3), n(1), 1, append(&[1], 0, 1, 0));
    let halted = cores.status(n(1)).halted.unwrap_or_default();
    assert!(halted.contains("n2 and n3 both claim to lead term 1"), "{halted}");
    cores.tick(n(1), 100);
    cores.inject(n(2), n(1), 9, request_vote(LogPosition::new(9, 8)));
    assert!(cores.wire.is_empty(), "a halted node should send nothing");
    assert_eq!(cores.status(n(1)).hard_state, HardState { current_term: Term(1), voted_for: None });
}
