//! Tests of membership changes: learners, joint consensus and removed nodes.

use crate::raft::event::{EventKind, StepDownReason};
use crate::raft::{ChangeRefusal, Configuration, Index, MemberChange, Message, NodeId, Options, Outcome, Role, Ticket};

use crate::raft::tests::cores::{Cores, n};
use crate::raft::tests::messages::accepted;

fn add(node: u64) -> MemberChange {
    MemberChange::Add { node: n(node), address: String::new() }
}

fn promote(node: u64) -> MemberChange {
    MemberChange::Promote(n(node))
}

fn remove(node: u64) -> MemberChange {
    MemberChange::Remove(n(node))
}

fn ids(ids: impl IntoIterator<Item = u64>) -> Vec<NodeId> {
    ids.into_iter().map(NodeId).collect()
}

fn cluster_with_leader(count: u64) -> Cores {
    let mut cores = Cores::new(count);
    cores.elect(n(1));
    cores
}

/// Starts node `id`, adds it as a learner through the leader n1, and lets it catch up.
fn add_learner(cores: &mut Cores, id: u64) {
    cores.join(&Options::new(n(id), Configuration::unknown()));
    let ticket = cores.change_members(n(1), [add(id)]);
    cores.run(5);
    assert!(matches!(cores.answer(n(1), ticket), Some(Outcome::Appended(_))), "{:?}", cores.answer(n(1), ticket));
    assert_eq!(cores.status(n(id)).last, cores.status(n(1)).last);
}

fn refusal(cores: &Cores, ticket: Ticket) -> Option<&ChangeRefusal> {
    match cores.answer(n(1), ticket) {
        Some(Outcome::ChangeRefused(why)) => Some(why),
        _ => None,
    }
}

fn voters(cores: &Cores, id: u64) -> Vec<NodeId> {
    cores.status(n(id)).configuration.voters().to_vec()
}

#[test]
fn learner_receives_entries_but_does_not_count_toward_quorum() {
    let mut cores = cluster_with_leader(2);
    add_learner(&mut cores, 3);
    // With one of the two voters isolated, the learner must not complete a majority.
    cores.isolate(n(2));
    let ticket = cores.propose(n(1), "a");
    cores.run(5);
    assert!(matches!(cores.answer(n(1), ticket), Some(Outcome::Appended(at)) if cores.status(n(1)).commit < at.index));
    assert_eq!(cores.status(n(3)).last, cores.status(n(1)).last, "the learner should still receive the entry");
    cores.run(60);
    assert_eq!(cores.leader(), None, "a learner should not count towards CheckQuorum");
    // A learner never campaigns.
    assert!(!cores.node(n(3)).events.iter().any(|event| matches!(event, EventKind::BecamePreCandidate { .. })));
}

#[test]
fn learner_reports_its_leader_only_while_it_hears_it() {
    let mut cores = cluster_with_leader(1);
    add_learner(&mut cores, 2);
    for _ in 0..2 {
        cores.run(100);
        assert_eq!(cores.raft(n(2)).recently_seen_leader(), Some(n(1)));
        cores.isolate(n(2));
        cores.run(100);
        assert_eq!(cores.raft(n(2)).recently_seen_leader(), None);
        cores.heal();
    }
}

#[test]
fn voters_change_through_joint_configuration() {
    let mut cores = cluster_with_leader(3);
    add_learner(&mut cores, 4);
    let ticket = cores.change_members(n(1), [promote(4), remove(3)]);
    cores.run(20);
    assert!(matches!(cores.answer(n(1), ticket), Some(Outcome::Appended(_))));
    let joint =
        |event: &EventKind| matches!(event, EventKind::MembersChanged { configuration } if configuration.is_joint());
    assert!(cores.node(n(2)).events.iter().any(joint));
    for id in [1, 2, 4] {
        let configuration = cores.status(n(id)).configuration;
        assert_eq!((configuration.voters(), configuration.is_joint()), (&ids([1, 2, 4])[..], false), "n{id}");
    }
    let removed = cores.node(n(3)).events.iter().filter(|event| matches!(event, EventKind::Removed { .. })).count();
    assert_eq!(removed, 1, "n3 should report its removal once");
}

#[test]
fn new_leader_refuses_membership_changes_before_first_commit() {
    let mut cores = Cores::new(3);
    cores.campaign(n(1));
    cores.deliver_where(|message| matches!(message.message, Message::PreVote { .. }));
    cores.deliver_where(|message| matches!(message.message, Message::PreVoteReply { .. }));
    cores.deliver_where(|message| matches!(message.message, Message::RequestVote { .. }));
    cores.deliver_where(|message| matches!(message.message, Message::RequestVoteReply { .. }));
    assert!(cores.raft(n(1)).is_leader());
    let ticket = cores.change_members(n(1), [remove(3)]);
    assert_eq!(refusal(&cores, ticket), Some(&ChangeRefusal::NotReady));
    cores.stabilize();
    let ticket = cores.change_members(n(1), [remove(3)]);
    assert_eq!(refusal(&cores, ticket), None);
}

#[test]
fn membership_change_is_refused_while_another_is_uncommitted() {
    let mut cores = cluster_with_leader(3);
    cores.isolate(n(1));
    let first = cores.change_members(n(1), [add(4)]);
    assert_eq!(refusal(&cores, first), None);
    let second = cores.change_members(n(1), [add(5)]);
    assert_eq!(refusal(&cores, second), Some(&ChangeRefusal::UnderWay));
    // The next change is accepted once the first one has committed.
    cores.heal();
    cores.run(20);
    let third = cores.change_members(n(1), [add(5)]);
    assert_eq!(refusal(&cores, third), None);
}

#[test]
fn joint_configuration_needs_both_majorities() {
    let mut cores = cluster_with_leader(3);
    for id in [4, 5, 6] {
        add_learner(&mut cores, id);
    }
    let before = cores.status(n(1)).commit;
    // n1's side of the partition has a majority of the new voters, but only one of the three old
    // ones.
    cores.partition(&[ids([2, 3]), ids([1, 4, 5, 6])]);
    let ticket = cores.change_members(n(1), [promote(4), promote(5), promote(6), remove(2)]);
    cores.run(8);
    let Some(Outcome::Appended(joint)) = cores.answer(n(1), ticket).cloned() else {
        panic!("the change should be accepted")
    };
    assert_eq!(cores.status(n(1)).commit, before, "the old voters have not agreed");
    assert!(cores.status(n(6)).last.index >= joint.index, "the new voters should have the joint configuration");
    cores.heal();
    cores.run(40);
    let status = cores.status(cores.leader().unwrap());
    assert!(!status.configuration.is_joint(), "the leader should leave the joint configuration");
    assert!(status.commit > joint.index);
}

#[test]
fn new_leader_completes_interrupted_membership_change() {
    let mut cores = cluster_with_leader(3);
    add_learner(&mut cores, 4);
    cores.change_members(n(1), [promote(4), remove(1)]);
    // Deliver a heartbeat, its reply and the entry. The followers then have the joint
    // configuration, but no node knows that it is committed.
    for _ in 0..3 {
        cores.deliver_where(|_| true);
    }
    assert!(cores.status(n(2)).configuration.is_joint());
    cores.crash(n(1));
    cores.drop_where(|_| true);
    // The next leader needs both majorities, since it does not know that the joint configuration is
    // committed.
    cores.run(80);
    let leader = cores.leader().unwrap();
    let configuration = cores.status(leader).configuration;
    assert_eq!((configuration.voters(), configuration.is_joint()), (&ids([2, 3, 4])[..], false));
}

#[test]
fn truncating_uncommitted_membership_change_restores_previous_voters() {
    let mut cores = cluster_with_leader(3);
    cores.isolate(n(1));
    cores.change_members(n(1), [remove(2)]);
    assert!(cores.status(n(1)).configuration.is_joint());
    cores.run(80);
    assert_ne!(cores.leader(), Some(n(1)));
    cores.heal();
    cores.run(20);
    assert_eq!(voters(&cores, 1), ids([1, 2, 3]));
    assert!(!cores.status(n(1)).configuration.is_joint());
}

#[test]
fn snapshot_stores_configuration_as_of_its_last_entry() {
    let mut cores = cluster_with_leader(3);
    add_learner(&mut cores, 4);
    cores.isolate(n(1));
    let applied = cores.status(n(1)).applied;
    cores.change_members(n(1), [remove(2)]);
    cores.snapshot(n(1));
    let (meta, _) = cores.node(n(1)).disk.synced.snapshot.clone().unwrap();
    assert_eq!((meta.last.index, meta.configuration.is_joint()), (applied, false));
    assert_eq!(meta.configuration.learners(), ids([4]));
    cores.restart(n(1));
    assert!(cores.status(n(1)).configuration.is_joint(), "the joint configuration should be recovered from the log");
}

#[test]
fn new_node_learns_members_from_snapshot() {
    let mut cores = Cores::with(3, |options| options.keep_entries = 0);
    cores.elect(n(1));
    add_learner(&mut cores, 4);
    cores.change_members(n(1), [remove(3)]);
    cores.run(10);
    for _ in 0..3 {
        cores.propose(n(1), "a");
        cores.run(2);
    }
    // Compact the entry that adds n5 before n5 can receive it.
    cores.join(&Options::new(n(5), Configuration::unknown()));
    cores.isolate(n(5));
    cores.change_members(n(1), [add(5)]);
    cores.run(30);
    cores.snapshot(n(1));
    cores.heal();
    cores.run(30);
    assert_eq!(cores.status(n(5)).snapshot, cores.status(n(1)).last.index, "n5 should receive only a snapshot");
    let configuration = cores.status(n(5)).configuration;
    assert_eq!((configuration.voters(), configuration.learners()), (&ids([1, 2])[..], &ids([4, 5])[..]));
    assert!(configuration.has_removed(n(3)));
}

#[test]
fn leader_removing_itself_leads_until_removal_commits() {
    let mut cores = cluster_with_leader(3);
    let ticket = cores.change_members(n(1), [remove(1)]);
    assert!(cores.raft(n(1)).is_leader(), "the removal is not committed yet");
    cores.stabilize();
    assert!(matches!(cores.answer(n(1), ticket), Some(Outcome::Appended(_))));
    let why = cores.node(n(1)).events.iter().find_map(|event| match event {
        EventKind::SteppedDown { why } => Some(*why),
        _ => None,
    });
    assert_eq!(why, Some(StepDownReason::NotAVoter));
    assert!(cores.node(n(1)).events.iter().any(|event| matches!(event, EventKind::Removed { .. })));
    cores.run(80);
    let (leader, other) = if cores.raft(n(2)).is_leader() { (n(2), n(3)) } else { (n(3), n(2)) };
    assert_eq!((cores.leader(), voters(&cores, 2)), (Some(leader), ids([2, 3])));
    // One of the two remaining voters is not a majority, and the removed node does not count.
    cores.crash(other);
    let commit = cores.status(leader).commit;
    cores.propose(leader, "a");
    cores.run(5);
    assert_eq!(cores.status(leader).commit, commit);
}

#[test]
fn promotion_waits_for_learner_catch_up() {
    let mut cores = cluster_with_leader(3);
    add_learner(&mut cores, 4);
    cores.cuts.insert((n(1), n(4)));
    cores.propose(n(1), "a");
    cores.run(3);
    let ticket = cores.change_members(n(1), [promote(4)]);
    cores.run(3);
    assert_eq!(cores.answer(n(1), ticket), None, "the promotion should wait for the learner");
    assert!(!cores.status(n(1)).configuration.is_joint());
    let other = cores.change_members(n(1), [add(5)]);
    assert_eq!(refusal(&cores, other), Some(&ChangeRefusal::UnderWay));
    cores.heal();
    cores.run(10);
    assert!(matches!(cores.answer(n(1), ticket), Some(Outcome::Appended(_))));
    assert_eq!(voters(&cores, 1), ids([1, 2, 3, 4]));
}

#[test]
fn crashed_learner_does_not_block_membership_changes() {
    let mut cores = cluster_with_leader(3);
    add_learner(&mut cores, 4);
    cores.crash(n(4));
    let ticket = cores.change_members(n(1), [promote(4)]);
    cores.run(60);
    assert_eq!(refusal(&cores, ticket), Some(&ChangeRefusal::Silent(n(4))));
    let ticket = cores.change_members(n(1), [remove(4)]);
    cores.run(5);
    assert!(matches!(cores.answer(n(1), ticket), Some(Outcome::Appended(_))));
}

#[test]
fn removing_crashed_voter_shrinks_quorum() {
    let mut cores = cluster_with_leader(4);
    cores.crash(n(4));
    cores.change_members(n(1), [remove(4)]);
    cores.run(5);
    assert_eq!(voters(&cores, 1), ids([1, 2, 3]));
    cores.crash(n(3));
    let ticket = cores.propose(n(1), "a");
    cores.run(5);
    let Some(Outcome::Appended(at)) = cores.answer(n(1), ticket).cloned() else {
        panic!("the proposal should be appended")
    };
    assert!(cores.status(n(1)).commit >= at.index, "two of three are a majority");
}

#[test]
fn node_ids_are_never_reused() {
    let mut cores = cluster_with_leader(3);
    let ticket = cores.change_members(n(1), [add(3)]);
    assert_eq!(refusal(&cores, ticket), Some(&ChangeRefusal::UsedId { next: n(4) }));
    cores.change_members(n(1), [remove(3)]);
    cores.run(10);
    let ticket = cores.change_members(n(1), [add(3)]);
    assert_eq!(refusal(&cores, ticket), Some(&ChangeRefusal::UsedId { next: n(4) }));
}

#[test]
fn node_votes_for_candidate_missing_from_its_configuration() {
    let mut cores = cluster_with_leader(3);
    add_learner(&mut cores, 4);
    cores.isolate(n(3));
    cores.change_members(n(1), [promote(4), remove(1)]);
    cores.run(5);
    cores.heal();
    // n3 does not know about n4, but n4 needs n3's vote to win.
    cores.isolate(n(2));
    cores.crash(n(1));
    cores.run(80);
    assert_eq!(cores.leader(), Some(n(4)));
    assert_eq!(cores.status(n(3)).leader, Some(n(4)));
}

#[test]
fn removed_node_learns_of_removal_after_partition_and_stops_campaigning() {
    let mut cores = cluster_with_leader(3);
    cores.isolate(n(3));
    cores.change_members(n(1), [remove(3)]);
    cores.run(80);
    let term = cores.status(n(1)).hard_state.current_term;
    cores.heal();
    cores.run(80);
    assert_eq!(cores.status(n(1)).hard_state.current_term, term);
    assert_eq!(cores.leader(), Some(n(1)));
    let removed = |event: &EventKind| matches!(event, EventKind::Removed { .. });
    assert_eq!(cores.node(n(3)).events.iter().filter(|event| removed(event)).count(), 1);
    let campaigns = cores.node(n(3)).events.len();
    cores.run(200);
    assert_eq!(cores.node(n(3)).events.len(), campaigns, "the removed node should stay inactive");
    assert_eq!(cores.status(n(3)).role, Role::Follower);
}

/// The removed node reached a higher term before learning of its removal, and replies to an old
/// message from the leader.
#[test]
fn late_reply_from_removed_node_is_ignored() {
    let mut cores = cluster_with_leader(3);
    cores.isolate(n(3));
    cores.change_members(n(1), [remove(3)]);
    cores.run(80);
    let term = cores.status(n(1)).hard_state.current_term;
    cores.inject(n(3), n(1), term.0 + 1, Message::RequestVoteReply { granted: false });
    cores.inject(n(3), n(1), term.0 + 1, accepted(1, 0, 1));
    assert_eq!(cores.status(n(1)).hard_state.current_term, term);
    assert_eq!(cores.leader(), Some(n(1)));
}

#[test]
fn removed_node_rediscovers_its_removal_after_restart() {
    let mut cores = cluster_with_leader(3);
    cores.change_members(n(1), [remove(3)]);
    cores.stabilize();
    cores.run(1);
    let last = cores.status(n(3)).last;
    assert!(cores.status(n(3)).configuration.has_removed(n(3)) || last < cores.status(n(1)).last);
    cores.node_mut(n(3)).events.clear();
    cores.restart(n(3));
    cores.run(80);
    assert!(cores.node(n(3)).events.iter().any(|event| matches!(event, EventKind::Removed { .. })));
}

#[test]
fn change_based_on_stale_configuration_is_refused() {
    let mut cores = cluster_with_leader(3);
    let decided_on = cores.status(n(1)).configuration.index();
    cores.change_members(n(1), [add(4)]);
    cores.run(3);
    let request =
        crate::raft::ChangeMembers { ticket: Ticket(77), changes: vec![add(5)], decided_on: Some(decided_on) };
    cores.step(n(1), crate::raft::Input::ChangeMembers(request));
    let now = cores.status(n(1)).configuration.index();
    assert_ne!(now, Index::ZERO);
    assert_eq!(refusal(&cores, Ticket(77)), Some(&ChangeRefusal::Changed { now }));
}

#[test]
fn invalid_membership_changes_are_refused_with_reason() {
    let three = Configuration::first(3);
    let refused = |changes: &[MemberChange]| three.changed(changes).expect_err("the change should be refused");
    assert_eq!(refused(&[]), ChangeRefusal::Nothing);
    assert_eq!(refused(&[remove(1), remove(2), remove(3)]), ChangeRefusal::NoVoters);
    assert_eq!(refused(&[remove(4)]), ChangeRefusal::NotAMember(n(4)));
    assert_eq!(refused(&[promote(2)]), ChangeRefusal::IsVoter(n(2)));
    assert_eq!(refused(&[MemberChange::Demote(n(2)), MemberChange::Demote(n(2))]), ChangeRefusal::IsLearner(n(2)));
    let far = MemberChange::Move { node: n(1), address: "x".repeat(300) };
    assert_eq!(refused(&[far]), ChangeRefusal::Address);
}

/// Starts promoting n4, which replies to heartbeats but whose disk is stalled. Returns the cluster
/// and the promotion's ticket.
fn stalled_promotion() -> (Cores, Ticket) {
    let mut cores = cluster_with_leader(3);
    add_learner(&mut cores, 4);
    cores.hold_disk(n(4));
    cores.propose(n(1), "a");
    cores.run(3);
    let ticket = cores.change_members(n(1), [promote(4)]);
    cores.run(100);
    assert_eq!(cores.answer(n(1), ticket), None);
    (cores, ticket)
}

#[test]
fn promotion_of_learner_with_stalled_disk_is_refused() {
    let (mut cores, ticket) = stalled_promotion();
    cores.run(3_000);
    assert_eq!(refusal(&cores, ticket), Some(&ChangeRefusal::Behind { node: n(4), rounds: 1 }));
}

#[test]
fn removing_a_learner_cancels_its_promotion() {
    let (mut cores, promotion) = stalled_promotion();
    let removal = cores.change_members(n(1), [remove(4)]);
    assert!(matches!(cores.answer(n(1), removal), Some(Outcome::Appended(_))));
    assert_eq!(refusal(&cores, promotion), Some(&ChangeRefusal::NotAMember(n(4))));
}

#[test]
fn removed_leader_transfers_leadership_despite_continuous_proposals() {
    let mut cores = cluster_with_leader(3);
    cores.change_members(n(1), [remove(1)]);
    // No ticks pass, and the followers are always one command behind.
    for _ in 0..20 {
        if cores.raft(n(1)).is_leader() {
            cores.propose(n(1), "load");
        }
        for envelope in cores.take_where(|_| true) {
            cores.deliver_message(envelope);
        }
    }
    assert!(cores.leader().is_some_and(|leader| leader != n(1)), "{:?}", cores.leader());
}

#[test]
fn learner_removed_while_offline_discovers_its_removal() {
    let mut cores = cluster_with_leader(3);
    add_learner(&mut cores, 4);
    cores.crash(n(4));
    cores.change_members(n(1), [remove(4)]);
    cores.run(100);
    cores.restart(n(4));
    cores.run(100);
    assert!(cores.node(n(4)).events.iter().any(|event| matches!(event, EventKind::Removed { .. })));
    assert_eq!(cores.leader(), Some(n(1)));
}

#[test]
fn node_with_damaged_log_discovers_it_was_removed_while_offline() {
    let mut cores = cluster_with_leader(3);
    cores.crash(n(3));
    cores.change_members(n(1), [remove(3)]);
    cores.run(100);
    cores.lose_from(n(3), Index(1), true);
    assert!(cores.status(n(3)).quarantined);
    cores.run(100);
    assert!(cores.node(n(3)).events.iter().any(|event| matches!(event, EventKind::Removed { .. })));
}

#[test]
fn leader_keeps_replicating_to_just_removed_node() {
    let mut cores = cluster_with_leader(3);
    cores.run(100);
    cores.change_members(n(1), [remove(3)]);
    cores.stabilize();
    cores.run(1);
    assert!(cores.status(n(1)).peers.iter().any(|peer| peer.id == n(3)));
}
