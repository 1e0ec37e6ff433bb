//! The checklist of `docs/internals/checklist.md`, T-53 to T-61: changes of the members, with what they add to T-14, T-24, T-29, T-30
//! and T-67.

use crate::raft::event::{EventKind, StepDownReason};
use crate::raft::{ChangeRefusal, Configuration, Index, MemberChange, Message, NodeId, Options, Outcome, Role, Ticket};

use crate::raft::tests::cores::{Cores, n};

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

fn led(count: u64) -> Cores {
    let mut cores = Cores::new(count);
    cores.elect(n(1));
    cores
}

/// A new node, which the leader n1 knows as a learner that has everything.
fn with_learner(cores: &mut Cores, id: u64) {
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
fn a_learner_gets_the_log_and_decides_nothing() {
    let mut cores = led(2);
    with_learner(&mut cores, 3);
    // T-24, T-59: with one of two voters gone, the learner does not make up for it.
    cores.isolate(n(2));
    let ticket = cores.propose(n(1), "a");
    cores.run(5);
    assert!(matches!(cores.answer(n(1), ticket), Some(Outcome::Appended(at)) if cores.status(n(1)).commit < at.index));
    assert_eq!(cores.status(n(3)).last, cores.status(n(1)).last, "it has the entry all the same");
    cores.run(60);
    assert_eq!(cores.leader(), None, "a learner does not keep a leader in office");
    // T-29: it never campaigns.
    assert!(!cores.node(n(3)).events.iter().any(|event| matches!(event, EventKind::BecamePreCandidate { .. })));
}

#[test]
fn voters_are_replaced_through_a_joint_configuration() {
    let mut cores = led(3);
    with_learner(&mut cores, 4);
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
    assert_eq!(removed, 1, "it learns once that it was removed");
}

#[test]
fn t53_a_new_leader_changes_nothing_before_it_has_committed_an_entry() {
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
fn t54_one_configuration_at_a_time_is_uncommitted() {
    let mut cores = led(3);
    cores.isolate(n(1));
    let first = cores.change_members(n(1), [add(4)]);
    assert_eq!(refusal(&cores, first), None);
    let second = cores.change_members(n(1), [add(5)]);
    assert_eq!(refusal(&cores, second), Some(&ChangeRefusal::UnderWay));
    // A new leader that finds one uncommitted waits too.
    cores.heal();
    cores.run(20);
    let third = cores.change_members(n(1), [add(5)]);
    assert_eq!(refusal(&cores, third), None);
}

#[test]
fn t55_while_joint_both_majorities_are_needed() {
    let mut cores = led(3);
    for id in [4, 5, 6] {
        with_learner(&mut cores, id);
    }
    let before = cores.status(n(1)).commit;
    // n1 and all new voters are three of the four new ones, and one of the three old ones.
    cores.partition(&[ids([2, 3]), ids([1, 4, 5, 6])]);
    let ticket = cores.change_members(n(1), [promote(4), promote(5), promote(6), remove(2)]);
    cores.run(8);
    let Some(Outcome::Appended(joint)) = cores.answer(n(1), ticket).cloned() else { panic!("it is not refused") };
    assert_eq!(cores.status(n(1)).commit, before, "the old voters have not agreed");
    assert!(cores.status(n(6)).last.index >= joint.index, "the new ones have it");
    cores.heal();
    cores.run(40);
    let status = cores.status(cores.leader().expect("a leader"));
    assert!(!status.configuration.is_joint(), "whoever leads ends it");
    assert!(status.commit > joint.index);
}

#[test]
fn t55_the_next_leader_ends_the_joint_phase() {
    let mut cores = led(3);
    with_learner(&mut cores, 4);
    cores.change_members(n(1), [promote(4), remove(1)]);
    // A heartbeat, its answer, the entry: the others have the joint configuration, and nobody knows that it is committed.
    for _ in 0..3 {
        cores.deliver_where(|_| true);
    }
    assert!(cores.status(n(2)).configuration.is_joint());
    cores.crash(n(1));
    cores.drop_where(|_| true);
    // T-61: it is elected without knowing, with both majorities.
    cores.run(80);
    let leader = cores.leader().expect("a leader");
    let configuration = cores.status(leader).configuration;
    assert_eq!((configuration.voters(), configuration.is_joint()), (&ids([2, 3, 4])[..], false));
}

#[test]
fn t56_truncation_brings_the_former_configuration_back() {
    let mut cores = led(3);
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
fn t56_a_snapshot_has_the_configuration_of_its_own_index() {
    let mut cores = led(3);
    with_learner(&mut cores, 4);
    cores.isolate(n(1));
    let applied = cores.status(n(1)).applied;
    cores.change_members(n(1), [remove(2)]);
    cores.snapshot(n(1));
    let (meta, _) = cores.node(n(1)).disk.synced.snapshot.clone().expect("one was taken");
    assert_eq!((meta.last.index, meta.configuration.is_joint()), (applied, false));
    assert_eq!(meta.configuration.learners(), ids([4]));
    cores.restart(n(1));
    assert!(cores.status(n(1)).configuration.is_joint(), "its log says so");
}

#[test]
fn t57_a_new_node_learns_the_members_from_a_snapshot() {
    let mut cores = led(3);
    with_learner(&mut cores, 4);
    cores.change_members(n(1), [remove(3)]);
    cores.run(10);
    for _ in 0..3 {
        cores.propose(n(1), "a");
        cores.run(2);
    }
    cores.snapshot(n(1));
    cores.join(&Options::new(n(5), Configuration::unknown()));
    cores.change_members(n(1), [add(5)]);
    cores.run(30);
    let configuration = cores.status(n(5)).configuration;
    assert_eq!((configuration.voters(), configuration.learners()), (&ids([1, 2])[..], &ids([4, 5])[..]));
    assert!(configuration.has_removed(n(3)));
}

#[test]
fn t58_a_leader_that_removes_itself_leads_until_that_is_committed() {
    let mut cores = led(3);
    let ticket = cores.change_members(n(1), [remove(1)]);
    assert!(cores.raft(n(1)).is_leader(), "the others do not have it yet");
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
    // One of two is not enough, whatever the removed one says.
    cores.crash(other);
    let commit = cores.status(leader).commit;
    cores.propose(leader, "a");
    cores.run(5);
    assert_eq!(cores.status(leader).commit, commit);
}

#[test]
fn t59_a_learner_catches_up_before_it_votes() {
    let mut cores = led(3);
    with_learner(&mut cores, 4);
    cores.cuts.insert((n(1), n(4)));
    cores.propose(n(1), "a");
    cores.run(3);
    let ticket = cores.change_members(n(1), [promote(4)]);
    cores.run(3);
    assert_eq!(cores.answer(n(1), ticket), None, "it waits for the learner");
    assert!(!cores.status(n(1)).configuration.is_joint());
    let other = cores.change_members(n(1), [add(5)]);
    assert_eq!(refusal(&cores, other), Some(&ChangeRefusal::UnderWay));
    cores.heal();
    cores.run(10);
    assert!(matches!(cores.answer(n(1), ticket), Some(Outcome::Appended(_))));
    assert_eq!(voters(&cores, 1), ids([1, 2, 3, 4]));
}

#[test]
fn t59_a_learner_that_is_down_holds_nothing_back() {
    let mut cores = led(3);
    with_learner(&mut cores, 4);
    cores.crash(n(4));
    let ticket = cores.change_members(n(1), [promote(4)]);
    cores.run(60);
    assert_eq!(refusal(&cores, ticket), Some(&ChangeRefusal::Silent(n(4))));
    let ticket = cores.change_members(n(1), [remove(4)]);
    cores.run(5);
    assert!(matches!(cores.answer(n(1), ticket), Some(Outcome::Appended(_))));
}

#[test]
fn t60_removing_a_voter_that_is_down_commits_what_waited_for_it() {
    let mut cores = led(4);
    cores.crash(n(4));
    cores.change_members(n(1), [remove(4)]);
    cores.run(5);
    assert_eq!(voters(&cores, 1), ids([1, 2, 3]));
    cores.crash(n(3));
    let ticket = cores.propose(n(1), "a");
    cores.run(5);
    let Some(Outcome::Appended(at)) = cores.answer(n(1), ticket).cloned() else { panic!("it leads") };
    assert!(cores.status(n(1)).commit >= at.index, "two of three are a majority");
}

#[test]
fn t14_an_id_is_never_used_again() {
    let mut cores = led(3);
    let ticket = cores.change_members(n(1), [add(3)]);
    assert_eq!(refusal(&cores, ticket), Some(&ChangeRefusal::UsedId { next: n(4) }));
    cores.change_members(n(1), [remove(3)]);
    cores.run(10);
    let ticket = cores.change_members(n(1), [add(3)]);
    assert_eq!(refusal(&cores, ticket), Some(&ChangeRefusal::UsedId { next: n(4) }));
}

#[test]
fn t29_a_voter_follows_and_elects_members_that_it_does_not_know() {
    let mut cores = led(3);
    with_learner(&mut cores, 4);
    cores.isolate(n(3));
    cores.change_members(n(1), [promote(4), remove(1)]);
    cores.run(5);
    cores.heal();
    // n3 has never heard of n4, and has the second vote that it needs.
    cores.isolate(n(2));
    cores.crash(n(1));
    cores.run(80);
    assert_eq!(cores.leader(), Some(n(4)));
    assert_eq!(cores.status(n(3)).leader, Some(n(4)));
}

#[test]
fn t30_a_removed_node_disturbs_nobody_and_learns_of_it() {
    let mut cores = led(3);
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
    assert_eq!(cores.node(n(3)).events.len(), campaigns, "it is silent from then on");
    assert_eq!(cores.status(n(3)).role, Role::Follower);
}

/// It had campaigned before it learned of its removal, and answers what its leader of then had sent.
#[test]
fn a_late_answer_of_a_removed_node_deposes_nobody() {
    let mut cores = led(3);
    cores.isolate(n(3));
    cores.change_members(n(1), [remove(3)]);
    cores.run(80);
    let term = cores.status(n(1)).hard_state.current_term;
    cores.hear(n(3), n(1), term.0 + 1, Message::RequestVoteReply { granted: false });
    assert_eq!(cores.status(n(1)).hard_state.current_term, term);
    assert_eq!(cores.leader(), Some(n(1)));
}

#[test]
fn a_removed_node_that_has_the_entry_asks_whether_it_is_committed() {
    let mut cores = led(3);
    cores.change_members(n(1), [remove(3)]);
    cores.stabilize();
    cores.run(1);
    let last = cores.status(n(3)).last;
    assert!(cores.status(n(3)).configuration.has_removed(n(3)) || last < cores.status(n(1)).last);
    cores.restart(n(3));
    cores.run(80);
    assert!(cores.node(n(3)).events.iter().any(|event| matches!(event, EventKind::Removed { .. })));
}

#[test]
fn a_change_that_is_repeated_acts_once() {
    let mut cores = led(3);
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
fn impossible_changes_are_refused_with_a_reason() {
    let three = Configuration::first(3);
    let refused = |changes: &[MemberChange]| three.changed(changes).expect_err("refused");
    assert_eq!(refused(&[]), ChangeRefusal::Nothing);
    assert_eq!(refused(&[remove(1), remove(2), remove(3)]), ChangeRefusal::NoVoters);
    assert_eq!(refused(&[remove(4)]), ChangeRefusal::NotAMember(n(4)));
    assert_eq!(refused(&[promote(2)]), ChangeRefusal::IsVoter(n(2)));
    assert_eq!(refused(&[MemberChange::Demote(n(2)), MemberChange::Demote(n(2))]), ChangeRefusal::IsLearner(n(2)));
    let far = MemberChange::Move { node: n(1), address: "x".repeat(300) };
    assert_eq!(refused(&[far]), ChangeRefusal::Address);
}

/// n1 leads and promotes n4, which answers heartbeats but writes nothing.
fn stalled_promotion() -> (Cores, Ticket) {
    let mut cores = led(3);
    with_learner(&mut cores, 4);
    cores.hold_disk(n(4));
    cores.propose(n(1), "a");
    cores.run(3);
    let ticket = cores.change_members(n(1), [promote(4)]);
    cores.run(100);
    assert_eq!(cores.answer(n(1), ticket), None);
    (cores, ticket)
}

#[test]
fn a_promotion_is_refused_when_the_learner_makes_no_progress() {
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
fn a_leader_that_is_removed_under_load_hands_over_without_an_election_timeout() {
    let mut cores = led(3);
    cores.change_members(n(1), [remove(1)]);
    // No tick passes. The followers are always one command behind.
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
fn a_learner_that_was_down_during_its_removal_learns_of_it() {
    let mut cores = led(3);
    with_learner(&mut cores, 4);
    cores.crash(n(4));
    cores.change_members(n(1), [remove(4)]);
    cores.run(100);
    cores.restart(n(4));
    cores.run(100);
    assert!(cores.node(n(4)).events.iter().any(|event| matches!(event, EventKind::Removed { .. })));
    assert_eq!(cores.leader(), Some(n(1)));
}

#[test]
fn a_node_in_quarantine_that_was_down_during_its_removal_learns_of_it() {
    let mut cores = led(3);
    cores.crash(n(3));
    cores.change_members(n(1), [remove(3)]);
    cores.run(100);
    cores.lose_from(n(3), Index(1), true);
    assert!(cores.status(n(3)).quarantined);
    cores.run(100);
    assert!(cores.node(n(3)).events.iter().any(|event| matches!(event, EventKind::Removed { .. })));
}

#[test]
fn a_leader_keeps_sending_to_a_node_whose_removal_commits_between_two_ticks() {
    let mut cores = led(3);
    cores.run(100);
    cores.change_members(n(1), [remove(3)]);
    cores.stabilize();
    cores.run(1);
    assert!(cores.status(n(1)).peers.iter().any(|peer| peer.id == n(3)));
}
