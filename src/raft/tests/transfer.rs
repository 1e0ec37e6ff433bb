//! Tests of leadership transfer (thesis 3.10).

use crate::raft::event::{EventKind, IgnoreReason, StepDownReason};
use crate::raft::{
    Envelope, Index, LogPosition, Message, MessageKind, NodeId, Outcome, Role, Term, Ticket, TransferError,
};

use crate::raft::tests::cores::{Cores, n};

fn is_kind(kind: MessageKind) -> impl Fn(&Envelope) -> bool {
    move |envelope| envelope.message.kind() == kind
}

fn transfer_result(cores: &Cores, id: NodeId, ticket: Ticket) -> Option<Result<NodeId, TransferError>> {
    match cores.answer(id, ticket)? {
        Outcome::Transferred(outcome) => Some(*outcome),
        other => panic!("{other:?}"),
    }
}

/// Returns a cluster led by n1 in which all followers are caught up.
fn cluster_with_leader(count: u64) -> Cores {
    let mut cores = Cores::new(count);
    cores.elect(n(1));
    cores.propose(n(1), "x");
    cores.run(6);
    cores
}

#[test]
fn leadership_transfers_to_named_or_most_up_to_date_follower() {
    for (to, winner) in [(Some(n(3)), n(3)), (None, n(2))] {
        let mut cores = cluster_with_leader(3);
        if to.is_none() {
            // n3 is a little behind.
            cores.hold_disk(n(3));
            cores.propose(n(1), "y");
            cores.stabilize();
        }
        let term = cores.status(n(1)).hard_state.current_term;
        let ticket = cores.transfer(n(1), to);
        cores.stabilize();
        assert!(cores.raft(winner).is_leader(), "the transfer should not need a tick");
        assert_eq!(cores.status(winner).hard_state.current_term, term.next());
        assert_eq!(transfer_result(&cores, n(1), ticket), Some(Ok(winner)));
        assert!(cores.node(n(1)).events.contains(&EventKind::SteppedDown { why: StepDownReason::HandedOver }));
    }
}

#[test]
fn leadership_transfer_to_ineligible_node_is_refused_with_reason() {
    let refused = |change: &dyn Fn(&mut Cores), receiver: u64, to: Option<u64>| {
        let mut cores = cluster_with_leader(3);
        change(&mut cores);
        let before = cores.status(n(1)).last;
        let ticket = cores.transfer(n(receiver), to.map(n));
        let error = transfer_result(&cores, n(receiver), ticket).unwrap().unwrap_err();
        cores.propose(n(1), "y");
        assert!(cores.status(n(1)).last > before, "the leader should still accept commands");
        error
    };
    let nothing = |_: &mut Cores| {};
    let lose = |cores: &mut Cores| {
        cores.lose_from(n(2), Index(1), true);
        // Let n2 tell the leader that it lost entries, but drop the messages that would restore
        // them.
        for _ in 0..8 {
            cores.tick_all(1);
            cores.drop_where(is_kind(MessageKind::AppendEntries));
            cores.deliver_where(|_| true);
        }
    };
    let fall_behind = |cores: &mut Cores| {
        let options = &cores.node(n(1)).options;
        let command = vec![0; 1 << 20];
        let count = options.window_bytes / command.len() as u64 + 1;
        cores.hold_disk(n(2));
        for _ in 0..count {
            cores.propose(n(1), &command);
        }
    };
    let leave = |cores: &mut Cores| {
        cores.isolate(n(2));
        cores.run(15);
    };
    assert_eq!(refused(&nothing, 2, None), TransferError::NotLeader { leader: Some(n(1)) });
    assert_eq!(refused(&nothing, 1, Some(1)), TransferError::LeadsAlready(n(1)));
    assert_eq!(refused(&nothing, 1, Some(9)), TransferError::NotAVoter(n(9)));
    assert_eq!(refused(&leave, 1, Some(2)), TransferError::NotInContact(n(2)));
    assert_eq!(refused(&lose, 1, Some(2)), TransferError::Quarantined(n(2)));
    assert_eq!(refused(&fall_behind, 1, Some(2)), TransferError::Behind(n(2)));
    let mut alone = Cores::new(1);
    alone.campaign(n(1));
    let ticket = alone.transfer(n(1), None);
    assert_eq!(transfer_result(&alone, n(1), ticket), Some(Err(TransferError::Nobody)));
}

#[test]
fn leadership_transfer_to_follower_needing_snapshot_is_refused() {
    let mut cores = Cores::with(3, |options| options.keep_entries = 0);
    cores.isolate(n(2));
    cores.elect(n(1));
    cores.propose(n(1), "x");
    cores.stabilize();
    cores.snapshot(n(1));
    cores.heal();
    while !cores.wire.iter().any(is_kind(MessageKind::InstallSnapshot)) {
        cores.tick_all(1);
        cores.deliver_where(|envelope| envelope.message.kind() != MessageKind::InstallSnapshot);
    }
    let ticket = cores.transfer(n(1), Some(n(2)));
    assert_eq!(transfer_result(&cores, n(1), ticket), Some(Err(TransferError::NeedsSnapshot(n(2)))));
}

/// After any kind of failed transfer, the leader resumes within one election timeout and appends
/// the queued commands.
#[test]
fn leader_appends_queued_commands_after_transfer_times_out() {
    let faults: [&dyn Fn(&mut Cores); 3] = [
        &|cores| cores.crash(n(2)),
        &|cores| cores.isolate(n(2)),
        // With a stalled disk, the target never acknowledges the whole log.
        &|cores| cores.hold_disk(n(2)),
    ];
    for fault in faults {
        let mut cores = cluster_with_leader(3);
        fault(&mut cores);
        let held = cores.propose(n(1), "before");
        let ticket = cores.transfer(n(1), Some(n(2)));
        let commands: Vec<_> = ["y", "z"].into_iter().map(|command| cores.propose(n(1), command)).collect();
        let again = cores.transfer(n(1), None);
        assert_eq!(transfer_result(&cores, n(1), again), Some(Err(TransferError::UnderWay(n(2)))));
        assert!(
            cores.answer(n(1), held).is_some() && commands.iter().all(|ticket| cores.answer(n(1), *ticket).is_none())
        );
        let timeout = cores.node(n(1)).options.election_timeout_ticks;
        cores.run(timeout);
        assert_eq!(transfer_result(&cores, n(1), ticket), Some(Err(TransferError::TookTooLong(n(2)))));
        assert!(cores.raft(n(1)).is_leader());
        for (i, command) in commands.into_iter().enumerate() {
            let position = LogPosition::new(4 + i as u64, 1);
            assert_eq!(cores.answer(n(1), command), Some(&Outcome::Appended(position)));
        }
        cores.stabilize();
        assert_eq!(cores.status(n(1)).commit, Index(5));
        let next = cores.transfer(n(1), Some(n(3)));
        cores.stabilize();
        assert_eq!(
            transfer_result(&cores, n(1), next),
            Some(Ok(n(3))),
            "the failed transfer should not affect the next one"
        );
    }
}

/// With a long round trip, a transfer needs more than one election timeout.
#[test]
fn leadership_transfer_deadline_allows_ten_round_trips() {
    let mut cores = Cores::new(3);
    cores.elect(n(1));
    // Delay every message from the first heartbeat on, so that the fastest round trip is 3 ticks.
    for _ in 0..12 {
        cores.tick_all(1);
        let sent = cores.take_where(|_| true);
        cores.tick_all(1);
        for envelope in sent {
            cores.deliver_message(envelope);
        }
    }
    cores.isolate(n(2));
    let ticket = cores.transfer(n(1), Some(n(2)));
    let took = (1..100).find(|_| {
        cores.run(1);
        transfer_result(&cores, n(1), ticket).is_some()
    });
    assert_eq!(took, Some(10 * 3), "the transfer should outlast the election timeout of 15 ticks");
}

/// The old leader does not know its successor immediately, so it queues commands until it can
/// redirect them.
#[test]
fn commands_during_leadership_transfer_are_redirected_to_successor() {
    let mut cores = cluster_with_leader(3);
    let ticket = cores.transfer(n(1), Some(n(2)));
    let early = cores.propose(n(1), "early");
    cores.deliver_where(is_kind(MessageKind::TimeoutNow));
    cores.deliver_where(is_kind(MessageKind::TransferVote));
    assert_eq!((cores.status(n(1)).role, cores.status(n(1)).leader), (Role::Follower, None));
    let late = cores.propose(n(1), "late");
    assert_eq!((cores.answer(n(1), early), cores.answer(n(1), late)), (None, None));
    cores.stabilize();
    for command in [early, late] {
        assert_eq!(cores.answer(n(1), command), Some(&Outcome::NotLeader { leader: Some(n(2)) }));
    }
    assert_eq!(transfer_result(&cores, n(1), ticket), Some(Ok(n(2))));
}

#[test]
fn leadership_transfer_pauses_appends_until_target_catches_up() {
    let mut cores = cluster_with_leader(3);
    cores.hold_disk(n(2));
    cores.propose(n(1), "x");
    cores.stabilize();
    let last = cores.status(n(1)).last;
    cores.transfer(n(1), Some(n(2)));
    cores.propose(n(1), "y");
    cores.stabilize();
    assert_eq!(cores.status(n(1)).last, last);
    assert!(!cores.raft(n(2)).is_candidate() && !cores.wire.iter().any(is_kind(MessageKind::TimeoutNow)));
    cores.release_disk(n(2));
    cores.deliver_where(is_kind(MessageKind::AppendEntriesReply));
    let sent: Vec<_> = cores.take_where(is_kind(MessageKind::TimeoutNow));
    assert_eq!(sent.iter().map(|envelope| &envelope.message).collect::<Vec<_>>(), [&Message::TimeoutNow { last }]);
}

/// A `TimeoutNow` message may be delayed or come from the wrong node.
#[test]
fn transfer_target_campaigns_only_if_caught_up_and_asked_by_leader() {
    let campaigns = |from: u64, term: u64, last: LogPosition| {
        let mut cores = cluster_with_leader(3);
        cores.inject(n(from), n(2), term, Message::TimeoutNow { last });
        let not_ready = |event: &EventKind| matches!(event, EventKind::Ignored { why: IgnoreReason::NotReady, .. });
        let is_candidate = cores.status(n(2)).role == Role::Candidate;
        assert!(is_candidate || term == 0 || cores.node(n(2)).events.iter().any(not_ready));
        is_candidate
    };
    let last = LogPosition::new(2, 1);
    assert!(campaigns(1, 1, last));
    assert!(!campaigns(1, 0, last), "the message is from an old term");
    assert!(!campaigns(3, 1, last), "the message is not from the leader");
    assert!(!campaigns(1, 1, LogPosition::new(3, 1)), "the leader's log is longer");
    assert!(!campaigns(1, 1, LogPosition::new(1, 1)), "the leader's log is shorter");
}

#[test]
fn leadership_transfer_bypasses_pre_vote_and_leader_stickiness() {
    let mut cores = cluster_with_leader(5);
    // The old leader crashes right after sending `TimeoutNow`, while the voters still consider it
    // active.
    cores.transfer(n(1), Some(n(2)));
    cores.deliver_where(is_kind(MessageKind::TimeoutNow));
    cores.crash(n(1));
    assert_eq!(cores.status(n(2)).role, Role::Candidate);
    assert!(!cores.wire.iter().any(is_kind(MessageKind::PreVote)));
    cores.stabilize();
    assert!(cores.raft(n(2)).is_leader());
}

#[test]
fn leadership_transfer_vote_is_refused_if_already_cast_or_log_is_behind() {
    let mut cores = cluster_with_leader(3);
    let last = cores.status(n(3)).last;
    cores.tick(n(3), 40);
    cores.wire.clear();
    cores.inject(n(1), n(3), 7, Message::RequestVote { last });
    assert!(cores.granted(n(3), n(1)));
    cores.inject(n(2), n(3), 7, Message::TransferVote { last });
    assert!(!cores.granted(n(3), n(2)));
    assert_eq!(cores.status(n(3)).hard_state.voted_for, Some(n(1)));
    // A voter with a more up-to-date log also refuses.
    cores.inject(n(2), n(3), 8, Message::TransferVote { last: LogPosition::new(1, 1) });
    assert!(!cores.granted(n(3), n(2)));
    assert_eq!(cores.status(n(3)).hard_state.current_term, Term(8));
}
