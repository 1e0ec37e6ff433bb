//! One test for each rule in Figure 2 of the Raft paper. Each test's comment quotes its rule,
//! sometimes shortened. The paper's other sections are covered in `paper_sections.rs`.

use crate::raft::event::EventKind;
use crate::raft::message::AppendOutcome;
use crate::raft::{HardState, Index, LogPosition, Message, MessageKind, Outcome, Role, Term};

use crate::raft::tests::cores::{Cores, n};
use crate::raft::tests::messages::{accepted, append, request_vote, vote};

/// Creates a leaderless cluster with the given logs. PreVote and CheckQuorum are disabled, as in
/// the paper.
fn cluster_with_logs(logs: &[&[u64]]) -> Cores {
    let mut cores = Cores::with(logs.len() as u64, |options| {
        options.pre_vote = false;
        options.check_quorum = false;
    });
    for (i, terms) in logs.iter().enumerate() {
        cores.set_log(n(i as u64 + 1), terms);
    }
    cores
}

fn hard_state_of(cores: &Cores, node: u64) -> HardState {
    cores.node(n(node)).disk.synced.hard_state
}

// The "State" box of Figure 2.

/// "currentTerm: latest term server has seen (initialized to 0 on first boot)"; "votedFor … (or
/// null if none)"; "log[] … (first index is 1)".
#[test]
fn new_node_has_term_zero_no_vote_and_empty_log() {
    let cores = Cores::new(3);
    let status = cores.status(n(1));
    assert_eq!(status.hard_state, HardState { current_term: Term(0), voted_for: None });
    assert_eq!((status.first_index, status.last), (Index(1), LogPosition::ZERO));
}

/// "Persistent state on all servers (updated on stable storage before responding to RPCs)."
#[test]
fn term_vote_and_log_are_unchanged_after_crash_and_restart() {
    let mut cores = cluster_with_logs(&[&[1], &[1], &[1]]);
    cores.inject(n(2), n(1), 5, request_vote(LogPosition::new(1, 1)));
    assert_eq!(hard_state_of(&cores, 1), HardState { current_term: Term(5), voted_for: Some(n(2)) });
    cores.inject_append(n(2), n(1), 5, append(&[1, 5], 1, 2, 0));
    cores.crash(n(1));
    cores.restart(n(1));
    let status = cores.status(n(1));
    assert_eq!(status.hard_state, HardState { current_term: Term(5), voted_for: Some(n(2)) });
    assert_eq!(cores.terms(n(1)), [1, 5]);
}

/// Persistent state is "updated on stable storage before responding to RPCs", so replies wait for
/// the sync.
#[test]
fn vote_and_append_replies_are_sent_only_after_disk_sync() {
    let mut cores = cluster_with_logs(&[&[1], &[1], &[1]]);
    cores.hold_disk(n(1));
    cores.inject(n(2), n(1), 5, request_vote(LogPosition::new(1, 1)));
    assert!(cores.take_sent(n(1), n(2)).is_empty());
    cores.sync(n(1), 1);
    assert!(cores.granted(n(1), n(2)));
    cores.inject_append(n(2), n(1), 5, append(&[1, 5], 1, 2, 0));
    assert!(cores.take_sent(n(1), n(2)).is_empty());
    cores.sync(n(1), 1);
    assert_eq!(cores.outcome(n(1), n(2)), AppendOutcome::Accepted { match_index: Index(2) });
}

/// "commitIndex … (initialized to 0, increases monotonically)"; "lastApplied … (initialized to 0,
/// increases monotonically)".
#[test]
fn commit_and_applied_indexes_never_decrease() {
    let mut cores = cluster_with_logs(&[&[1, 1, 1], &[1], &[1]]);
    assert_eq!((cores.status(n(1)).commit, cores.status(n(1)).applied), (Index(0), Index(0)));
    cores.inject_append(n(2), n(1), 1, append(&[1, 1, 1], 1, 3, 3));
    assert_eq!((cores.status(n(1)).commit, cores.status(n(1)).applied), (Index(3), Index(3)));
    cores.inject_append(n(2), n(1), 1, append(&[1, 1, 1], 1, 3, 1));
    assert_eq!((cores.status(n(1)).commit, cores.status(n(1)).applied), (Index(3), Index(3)));
}

/// "nextIndex[] … (initialized to leader last log index + 1)"; "matchIndex[] … (initialized to 0
/// …)".
#[test]
fn new_leader_initializes_next_and_match_index() {
    let mut cores = cluster_with_logs(&[&[1, 1, 1], &[1], &[1]]);
    cores.campaign(n(1));
    cores.deliver_where(|message| message.message.kind() == MessageKind::RequestVote);
    cores.deliver_where(|message| message.message.kind() == MessageKind::RequestVoteReply);
    for peer in cores.status(n(1)).peers {
        assert_eq!((peer.next_index, peer.match_index), (Index(4), Index(0)), "{peer:?}");
    }
}

// AppendEntries RPC, receiver.

/// "1. Reply false if term < currentTerm (§5.1)."
#[test]
fn append_entries_with_stale_term_is_rejected() {
    let mut cores = cluster_with_logs(&[&[1, 3], &[1], &[1]]);
    cores.inject_append(n(2), n(1), 2, append(&[1, 2], 1, 2, 2));
    let reply = cores.take_one_sent(n(1), n(2));
    assert_eq!(reply.term, Term(3));
    let Message::AppendEntriesReply(reply) = reply.message else { panic!("{reply}") };
    assert_eq!(reply.outcome, AppendOutcome::NotChecked);
    assert_eq!((cores.terms(n(1)), cores.status(n(1)).commit), (vec![1, 3], Index(0)));
}

/// "2. Reply false if log doesn't contain an entry at prevLogIndex whose term matches prevLogTerm
/// (§5.3)."
#[test]
fn append_entries_without_matching_prev_is_rejected() {
    for theirs in [&[1_u64, 1, 1][..], &[1, 2, 2]] {
        let mut cores = cluster_with_logs(&[&[1, 1], &[1], &[1]]);
        cores.inject_append(n(2), n(1), 2, append(theirs, 2, 3, 0));
        let prev_matches = theirs[1] == 1;
        match cores.outcome(n(1), n(2)) {
            AppendOutcome::Accepted { .. } => assert!(prev_matches, "prev 2@2 is not there"),
            AppendOutcome::Rejected { prev, .. } => assert!(!prev_matches && prev == Index(2)),
            other => panic!("{other:?}"),
        }
    }
    let mut cores = cluster_with_logs(&[&[1, 1], &[1], &[1]]);
    cores.inject_append(n(2), n(1), 1, append(&[1, 1, 1, 1], 3, 4, 0));
    let hint = LogPosition::new(2, 1);
    assert_eq!(cores.outcome(n(1), n(2)), AppendOutcome::Rejected { prev: Index(3), hint });
}

/// "3. If an existing entry conflicts with a new one (same index but different terms), delete the
/// existing entry and all that follow it (§5.3)."
#[test]
fn conflicting_suffix_is_truncated() {
    let mut cores = cluster_with_logs(&[&[1, 1, 1, 1], &[1], &[1]]);
    cores.inject_append(n(2), n(1), 2, append(&[1, 1, 2], 1, 3, 0));
    assert_eq!(cores.terms(n(1)), [1, 1, 2]);
    assert_eq!(cores.node(n(1)).disk.synced.last(), LogPosition::new(3, 2), "the disk should be truncated too");
}

/// "4. Append any new entries not already in the log."
#[test]
fn append_entries_skips_entries_already_in_log() {
    let mut cores = cluster_with_logs(&[&[1, 1, 1], &[1], &[1]]);
    cores.inject_append(n(2), n(1), 1, append(&[1, 1, 1, 1, 1], 1, 5, 0));
    assert_eq!(cores.terms(n(1)), [1; 5]);
    let appended = EventKind::Appended { first: LogPosition::new(4, 1), last: LogPosition::new(5, 1) };
    assert!(cores.node(n(1)).events.contains(&appended));
}

/// "5. If leaderCommit > commitIndex, set commitIndex = min(leaderCommit, index of last new
/// entry)."
#[test]
fn follower_commit_is_capped_at_last_new_entry() {
    for (leader_commit, last, commit) in [(1, 3, 1), (3, 3, 3), (9, 3, 3), (9, 2, 2)] {
        let mut cores = cluster_with_logs(&[&[1, 1, 1, 1], &[1], &[1]]);
        cores.inject_append(n(2), n(1), 1, append(&[1, 1, 1, 1], 1, last, leader_commit));
        assert_eq!(cores.status(n(1)).commit, Index(commit), "leader {leader_commit}, last {last}");
    }
}

// RequestVote RPC, receiver.

/// "1. Reply false if term < currentTerm (§5.1)."
#[test]
fn vote_request_with_stale_term_is_rejected() {
    let mut cores = cluster_with_logs(&[&[1, 3], &[1], &[1]]);
    cores.inject(n(2), n(1), 2, request_vote(LogPosition::new(9, 2)));
    let reply = cores.take_one_sent(n(1), n(2));
    assert_eq!((reply.term, reply.message), (Term(3), vote(false)));
}

/// "2. If votedFor is null or candidateId, and candidate's log is at least as up-to-date as
/// receiver's log, grant vote (§5.2, §5.4)."
#[test]
fn vote_is_granted_to_one_candidate_per_term() {
    let mut cores = cluster_with_logs(&[&[1, 2], &[1], &[1]]);
    cores.inject(n(2), n(1), 3, request_vote(LogPosition::new(2, 2)));
    assert!(cores.granted(n(1), n(2)));
    cores.inject(n(3), n(1), 3, request_vote(LogPosition::new(9, 2)));
    assert!(!cores.granted(n(1), n(3)), "n1 has already voted in term 3");
    cores.inject(n(2), n(1), 3, request_vote(LogPosition::new(2, 2)));
    assert!(cores.granted(n(1), n(2)), "the same candidate should get the vote again");
    assert_eq!(hard_state_of(&cores, 1).voted_for, Some(n(2)));
}

/// A vote is granted only if "candidate's log is at least as up-to-date as receiver's log".
#[test]
fn vote_is_refused_for_outdated_log() {
    let mut cores = cluster_with_logs(&[&[1, 2], &[1], &[1]]);
    cores.inject(n(2), n(1), 3, request_vote(LogPosition::new(1, 2)));
    assert!(!cores.granted(n(1), n(2)));
    assert_eq!(hard_state_of(&cores, 1), HardState { current_term: Term(3), voted_for: None });
}

// Rules for servers: all.

/// "If commitIndex > lastApplied: increment lastApplied, apply log[lastApplied] to state machine
/// (§5.3)."
#[test]
fn committed_entries_are_applied_in_order() {
    let mut cores = cluster_with_logs(&[&[1, 1, 1], &[1], &[1]]);
    cores.inject_append(n(2), n(1), 1, append(&[1, 1, 1], 0, 3, 3));
    let values: Vec<_> = cores.node(n(1)).machine.commands.iter().map(|(_, command)| command.to_vec()).collect();
    assert_eq!(values, [b"1@1", b"2@1", b"3@1"]);
}

/// "If RPC request or response contains term T > currentTerm: set currentTerm = T, convert to
/// follower (§5.1)."
#[test]
fn higher_term_converts_node_to_follower() {
    let messages = [
        Message::AppendEntries(append(&[1, 1], 1, 1, 0)),
        accepted(1, 0, 1),
        request_vote(LogPosition::new(1, 1)),
        vote(false),
        crate::raft::tests::messages::read_index(1),
    ];
    for message in messages {
        for lead in [false, true] {
            if lead && matches!(message, Message::RequestVoteReply { .. }) {
                // The one exception: a leader ignores late vote replies (see
                // `late_vote_refusal_does_not_depose_leader`).
                continue;
            }
            let mut cores = cluster_with_logs(&[&[1], &[1], &[1]]);
            cores.campaign(n(1));
            if lead {
                cores.stabilize();
            }
            cores.inject(n(2), n(1), 7, message.clone());
            let status = cores.status(n(1));
            assert_eq!((status.role, status.hard_state.current_term), (Role::Follower, Term(7)), "{message}");
        }
    }
}

// Rules for servers: followers.

/// "Respond to RPCs from candidates and leaders." A follower initiates no messages (§5.2:
/// "followers are passive").
#[test]
fn follower_sends_only_replies_before_its_election_timeout() {
    let mut cores = cluster_with_logs(&[&[1], &[1], &[1]]);
    cores.tick(n(1), 14);
    assert!(cores.wire.is_empty());
    cores.inject(n(2), n(1), 2, request_vote(LogPosition::new(1, 1)));
    assert!(cores.granted(n(1), n(2)));
    cores.inject_append(n(2), n(1), 2, append(&[1, 2], 1, 2, 0));
    assert!(matches!(cores.outcome(n(1), n(2)), AppendOutcome::Accepted { .. }));
}

/// "If election timeout elapses without receiving AppendEntries RPC from current leader or granting
/// vote to candidate: convert to candidate."
#[test]
fn follower_becomes_candidate_after_timeout() {
    let mut cores = cluster_with_logs(&[&[1], &[1], &[1]]);
    cores.tick(n(1), 30);
    assert_eq!(cores.status(n(1)).role, Role::Candidate);
}

/// A follower times out only "without receiving AppendEntries RPC from current leader or granting
/// vote".
#[test]
fn append_entries_and_granted_vote_reset_election_timer() {
    let mut cores = cluster_with_logs(&[&[1, 1], &[1], &[1]]);
    for (message, resets) in [
        (Message::AppendEntries(append(&[1, 1], 2, 2, 0)), true),
        (request_vote(LogPosition::new(1, 1)), false),
        (request_vote(LogPosition::new(2, 1)), true),
    ] {
        cores.tick(n(1), 9);
        let term = if message.kind() == MessageKind::Heartbeat { 1 } else { 2 };
        cores.inject(n(2), n(1), term, message.clone());
        assert_eq!(cores.status(n(1)).election_elapsed == 0, resets, "{message}");
    }
}

// Rules for servers: candidates.

/// "On conversion to candidate, start election: increment currentTerm, vote for self, reset
/// election timer, send RequestVote RPCs to all other servers."
#[test]
fn candidate_increments_term_and_requests_votes() {
    let mut cores = cluster_with_logs(&[&[1], &[1], &[1], &[1], &[1]]);
    cores.campaign(n(1));
    assert_eq!(hard_state_of(&cores, 1), HardState { current_term: Term(2), voted_for: Some(n(1)) });
    assert_eq!(cores.status(n(1)).election_elapsed, 0);
    for other in 2..=5 {
        let request = cores.take_one_sent(n(1), n(other));
        assert_eq!((request.term, request.message), (Term(2), request_vote(LogPosition::new(1, 1))));
    }
}

/// "If votes received from majority of servers: become leader."
#[test]
fn majority_of_votes_elects_leader() {
    for (count, needed) in [(2, 1), (3, 1), (4, 2), (5, 2), (7, 3)] {
        let mut cores = cluster_with_logs(&vec![&[1_u64][..]; count]);
        cores.campaign(n(1));
        for voter in 2..=needed + 1 {
            assert_eq!(cores.status(n(1)).role, Role::Candidate, "{count} nodes");
            cores.inject(n(voter), n(1), 2, vote(true));
        }
        assert_eq!(cores.status(n(1)).role, Role::Leader, "{count} nodes");
    }
}

/// "If AppendEntries RPC received from new leader: convert to follower."
#[test]
fn candidate_steps_down_for_new_leader() {
    for term in [2, 3] {
        let mut cores = cluster_with_logs(&[&[1], &[1], &[1]]);
        cores.campaign(n(1));
        cores.inject_append(n(2), n(1), term, append(&[1, term], 1, 2, 0));
        let status = cores.status(n(1));
        assert_eq!((status.role, status.leader), (Role::Follower, Some(n(2))));
        assert_eq!(cores.terms(n(1)), [1, term]);
    }
}

/// "If election timeout elapses: start new election."
#[test]
fn candidate_starts_new_election_after_timeout() {
    let mut cores = cluster_with_logs(&[&[1], &[1], &[1]]);
    cores.campaign(n(1));
    cores.campaign(n(1));
    assert_eq!(hard_state_of(&cores, 1), HardState { current_term: Term(3), voted_for: Some(n(1)) });
    assert_eq!(
        cores.take_sent(n(1), n(2)).len(),
        3,
        "expected a request and a retry in the first term, and a request in the next"
    );
}

/// "Servers retry RPCs if they do not receive a response in a timely manner" (§5.5).
#[test]
fn candidate_retries_only_unanswered_vote_requests() {
    let mut cores = cluster_with_logs(&[&[1], &[1], &[1], &[1], &[1]]);
    cores.campaign(n(1));
    cores.inject(n(2), n(1), 2, vote(true));
    cores.tick(n(1), 15);
    assert_eq!(cores.status(n(1)).hard_state.current_term, Term(2), "the retry should be in the same term");
    assert_eq!((cores.take_sent(n(1), n(2)).len(), cores.take_sent(n(1), n(3)).len()), (1, 2));
}

// Rules for servers: leaders.

/// "Upon election: send initial empty AppendEntries RPCs (heartbeat) to each server; repeat during
/// idle periods to prevent election timeouts (§5.2)." Here the first message carries the leader's
/// no-op (§8).
#[test]
fn leader_sends_initial_and_periodic_heartbeats() {
    let mut cores = cluster_with_logs(&[&[1], &[1], &[1]]);
    cores.campaign(n(1));
    cores.drop_where(|_| true);
    cores.inject(n(2), n(1), 2, vote(true));
    for other in [2, 3] {
        assert_eq!(cores.take_one_sent(n(1), n(other)).message.kind(), MessageKind::AppendEntries);
    }
    for _ in 0..10 {
        cores.tick(n(1), 5);
        for other in [2, 3] {
            assert_eq!(cores.take_one_sent(n(1), n(other)).message.kind(), MessageKind::Heartbeat);
        }
        cores.inject(n(2), n(1), 2, accepted(0, 0, 0));
    }
}

/// "If command received from client: append entry to local log, respond after entry applied to
/// state machine (§5.3)."
#[test]
fn leader_appends_command_at_once_and_applies_it_after_replication() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    let ticket = cores.propose(n(1), "x");
    let position = LogPosition::new(3, 2);
    assert_eq!(cores.answer(n(1), ticket), Some(&Outcome::Appended(position)));
    assert!(cores.status(n(1)).applied < position.index, "the entry is not replicated yet");
    cores.stabilize();
    assert_eq!(cores.status(n(1)).applied, position.index);
    assert_eq!(cores.node(n(1)).machine.commands.last().unwrap().1, "x");
}

/// "If last log index ≥ nextIndex for a follower: send AppendEntries RPC with log entries starting
/// at nextIndex."
#[test]
fn leader_sends_entries_from_next_index() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    assert_eq!(cores.status(n(1)).peers[0].next_index, Index(3));
    cores.propose(n(1), "x");
    let Message::AppendEntries(sent) = cores.take_one_sent(n(1), n(2)).message else {
        panic!("expected an AppendEntries")
    };
    assert_eq!(sent.prev, LogPosition::new(2, 2));
    assert_eq!(sent.entries.iter().map(crate::raft::Entry::position).collect::<Vec<_>>(), [LogPosition::new(3, 2)]);
    assert_eq!(sent.commit, Index(2));
}

/// "If successful: update nextIndex and matchIndex for follower (§5.3)."
#[test]
fn accepted_reply_advances_match_and_next_index() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    cores.propose(n(1), "x");
    cores.stabilize();
    for peer in cores.status(n(1)).peers {
        assert_eq!((peer.match_index, peer.next_index), (Index(3), Index(4)));
    }
}

/// "If AppendEntries fails because of log inconsistency: decrement nextIndex and retry (§5.3)."
#[test]
fn leader_lowers_next_index_and_retries_after_rejection() {
    let mut cores = cluster_with_logs(&[&[1, 1, 1], &[1], &[1]]);
    cores.campaign(n(1));
    cores.deliver_where(|message| message.message.kind() == MessageKind::RequestVote);
    cores.deliver_where(|message| message.message.kind() == MessageKind::RequestVoteReply);
    let first = cores.take_one_sent(n(1), n(2));
    let Message::AppendEntries(append) = &first.message else { panic!("{first}") };
    assert_eq!(append.prev, LogPosition::new(3, 1));
    cores.deliver_message(first);
    cores.deliver_where(|message| message.from == n(2));
    let retry = cores.take_one_sent(n(1), n(2));
    let Message::AppendEntries(append) = &retry.message else { panic!("{retry}") };
    assert_eq!((append.prev, append.entries.len()), (LogPosition::new(1, 1), 3));
    cores.deliver_message(retry);
    assert_eq!(cores.terms(n(2)), [1, 1, 1, 2]);
}

/// "If there exists an N such that N > commitIndex, a majority of matchIndex[i] ≥ N, and
/// log[N].term == currentTerm: set commitIndex = N (§5.3, §5.4)."
#[test]
fn leader_commits_current_term_entry_on_majority() {
    let mut cores = cluster_with_logs(&[&[1, 1], &[1, 1], &[1, 1], &[1, 1], &[1, 1]]);
    cores.campaign(n(1));
    for voter in [2, 3] {
        cores.inject(n(voter), n(1), 2, vote(true));
    }
    cores.wire.clear();
    for follower in [2, 3, 4] {
        cores.inject(n(follower), n(1), 2, accepted(1, 0, 2));
        assert_eq!(cores.status(n(1)).commit, Index(0), "entry 2 is of term 1");
    }
    cores.tick(n(1), 5);
    cores.deliver_where(|message| message.to == n(2));
    cores.stabilize();
    assert_eq!(cores.status(n(1)).commit, Index(3), "entry 3 is from term 2, and commits the earlier entries with it");
}
