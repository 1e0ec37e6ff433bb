//! One test for each claim in §5 to §8 of the Raft paper. Each test's comment quotes its claim,
//! sometimes shortened. Figure 2 is covered in `paper_figure_2.rs`, §6 in `membership.rs`, and
//! Figures 7 and 8 by golden transcripts.

use std::collections::BTreeSet;

use crate::harness::Machine;
use crate::raft::event::EventKind;
use crate::raft::message::{AppendOutcome, SnapshotOutcome};
use crate::raft::{
    Configuration, EntryKind, Index, Input, LogPosition, Message, MessageKind, NodeId, Options, Outcome, Proposal,
    Role, Term, Ticket,
};
use bytes::Bytes;

use crate::raft::tests::cores::{Cores, n};
use crate::raft::tests::messages::{append, request_vote, snapshot, snapshot_chunk, vote};

/// Creates a leaderless cluster with the given logs. PreVote and CheckQuorum are disabled, as in
/// the paper.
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

fn three_nodes() -> Cores {
    cluster_with_logs(&[&[1], &[1], &[1]])
}

// §5.1 Raft basics.

/// "Terms are numbered with consecutive integers. Each term begins with an election."
#[test]
fn each_election_increments_the_term() {
    let mut cores = three_nodes();
    for term in 2..6 {
        cores.campaign(n(1));
        assert_eq!(cores.raft(n(1)).current_term(), Term(term));
    }
}

/// "Raft ensures that there is at most one leader in a given term." The safety checker also
/// verifies this in every test cluster.
#[test]
fn split_vote_elects_no_leader() {
    let mut cores = cluster_with_logs(&[&[1], &[1], &[1], &[1]]);
    cores.campaign(n(1));
    cores.campaign(n(2));
    cores.deliver_where(|message| message.from == n(1) && message.to == n(3));
    cores.deliver_where(|message| message.from == n(2) && message.to == n(4));
    cores.stabilize();
    assert_eq!(cores.leader(), None);
    cores.campaign(n(1));
    cores.stabilize();
    assert_eq!(cores.leader(), Some(n(1)), "the next term should elect a leader");
}

/// "If a server receives a request with a stale term number, it rejects the request." The reply
/// carries the newer term.
#[test]
fn stale_requests_are_rejected_with_newer_term() {
    let snapshot = snapshot(&[1, 1], 3);
    for request in [
        request_vote(LogPosition::new(9, 2)),
        Message::AppendEntries(append(&[1, 2], 1, 2, 0)),
        snapshot_chunk(&snapshot, 0, snapshot.1.len()),
    ] {
        let mut cores = cluster_with_logs(&[&[1, 3], &[1], &[1]]);
        cores.inject(n(2), n(1), 2, request);
        assert_eq!(cores.take_one_sent(n(1), n(2)).term, Term(3));
        assert_eq!((cores.terms(n(1)), cores.status(n(1)).leader), (vec![1, 3], None));
    }
}

// §5.2 Leader election.

/// "When servers start up, they begin as followers."
#[test]
fn servers_start_as_followers() {
    let mut cores = three_nodes();
    cores.elect(n(1));
    cores.crash(n(1));
    cores.restart(n(1));
    assert_eq!((cores.status(n(1)).role, cores.status(n(1)).leader), (Role::Follower, None));
}

/// "A server remains in follower state as long as it receives valid RPCs from a leader or
/// candidate."
#[test]
fn heartbeats_prevent_election_timeouts() {
    let mut cores = Cores::new(3);
    cores.elect(n(1));
    cores.run(500);
    for follower in [n(2), n(3)] {
        let timeouts = |event: &&EventKind| matches!(event, EventKind::ElectionTimeout { .. });
        assert_eq!(cores.node(follower).events.iter().filter(timeouts).count(), 0);
    }
    assert_eq!(cores.raft(n(1)).current_term(), Term(1));
}

/// "Leaders send periodic heartbeats … to all followers in order to maintain their authority."
#[test]
fn leader_sends_heartbeats_every_interval() {
    let mut cores = Cores::led_by_n1(5, &[1]);
    // A new leader sends its first heartbeat on the next tick.
    cores.tick(n(1), 1);
    cores.wire.clear();
    cores.tick(n(1), 4);
    assert!(cores.wire.is_empty());
    cores.tick(n(1), 1);
    for follower in 2..=5 {
        assert_eq!(cores.take_one_sent(n(1), n(follower)).message.kind(), MessageKind::Heartbeat);
    }
}

/// "A candidate … remains in candidate state": "if the term in the RPC is smaller than the
/// candidate's current term, then the candidate rejects the RPC and continues in candidate state."
#[test]
fn candidate_rejects_leader_with_stale_term() {
    let mut cores = three_nodes();
    cores.campaign(n(1));
    cores.wire.clear();
    cores.inject_append(n(2), n(1), 1, append(&[1, 1], 1, 2, 2));
    assert_eq!(cores.status(n(1)).role, Role::Candidate);
    assert_eq!(cores.outcome(n(1), n(2)), AppendOutcome::NotChecked);
}

/// "A candidate wins an election if it receives votes from a majority of the servers in the full
/// cluster for the same term." Duplicate votes and votes from other terms do not count.
#[test]
fn duplicate_and_stale_votes_do_not_count() {
    let mut cores = cluster_with_logs(&[&[1], &[1], &[1], &[1], &[1]]);
    cores.campaign(n(1));
    cores.campaign(n(1));
    cores.inject(n(2), n(1), 3, vote(true));
    cores.inject(n(2), n(1), 3, vote(true));
    cores.inject(n(3), n(1), 2, vote(true));
    cores.inject(n(4), n(1), 3, vote(false));
    assert_eq!(cores.status(n(1)).role, Role::Candidate);
    cores.inject(n(5), n(1), 3, vote(true));
    assert_eq!(cores.status(n(1)).role, Role::Leader);
}

/// "Each server will vote for at most one candidate in a given term, on a first-come-first-served
/// basis", across crashes.
#[test]
fn vote_survives_crash() {
    let mut cores = three_nodes();
    cores.inject(n(2), n(1), 2, request_vote(LogPosition::new(1, 1)));
    assert!(cores.granted(n(1), n(2)));
    cores.crash(n(1));
    cores.restart(n(1));
    cores.inject(n(3), n(1), 2, request_vote(LogPosition::new(5, 1)));
    assert!(!cores.granted(n(1), n(3)));
}

/// "Election timeouts are chosen randomly from a fixed interval (e.g., 150–300ms)."
#[test]
fn election_timeouts_are_random_in_a_fixed_interval() {
    let mut seen = BTreeSet::new();
    for seed in 0..40 {
        let mut cores = Cores::seeded(3, seed, |_| {});
        for _ in 0..3 {
            let timeout = cores.status(n(1)).election_timeout;
            assert!((15..30).contains(&timeout), "{timeout}");
            seen.insert(timeout);
            cores.campaign(n(1));
        }
    }
    assert_eq!(seen.len(), 15, "every timeout in the range should occur: {seen:?}");
}

/// "Each candidate restarts its randomized election timeout at the start of an election."
#[test]
fn candidate_draws_new_timeout_per_election() {
    let mut cores = three_nodes();
    let mut seen = BTreeSet::new();
    for _ in 0..20 {
        cores.campaign(n(1));
        assert_eq!(cores.status(n(1)).election_elapsed, 0);
        seen.insert(cores.status(n(1)).election_timeout);
    }
    assert!(seen.len() > 5, "{seen:?}");
}

// §5.3 Log replication.

/// "The leader … issues AppendEntries RPCs in parallel to each of the other servers", so one
/// follower never delays another.
#[test]
fn crashed_followers_do_not_block_replication() {
    let mut cores = Cores::led_by_n1(5, &[1]);
    cores.crash(n(4));
    cores.crash(n(5));
    for _ in 0..20 {
        cores.propose(n(1), "x");
    }
    cores.stabilize();
    assert_eq!(cores.status(n(1)).commit, Index(22));
}

/// "If followers crash or run slowly, or if network packets are lost, the leader retries
/// AppendEntries RPCs indefinitely … until all followers eventually store all log entries."
#[test]
fn leader_retries_until_followers_catch_up() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    cores.crash(n(3));
    for _ in 0..10 {
        cores.propose(n(1), "x");
    }
    cores.run(200);
    cores.restart(n(3));
    cores.run(10);
    assert_eq!(cores.terms(n(3)), cores.terms(n(1)));
    assert_eq!(cores.status(n(3)).applied, Index(12));
}

/// "A log entry is committed once the leader that created the entry has replicated it on a majority
/// of the servers. This also commits all preceding entries in the leader's log, including entries
/// created by previous leaders."
#[test]
fn committing_an_entry_commits_all_preceding_entries() {
    let mut cores = cluster_with_logs(&[&[1, 2, 2, 3], &[1], &[1]]);
    cores.elect(n(1));
    let committed: Vec<_> =
        cores.node(n(1)).events.iter().filter(|event| matches!(event, EventKind::Committed { .. })).collect();
    assert_eq!(committed, [&EventKind::Committed { index: Index(5) }], "all entries should commit in one step");
    assert_eq!(cores.node(n(1)).machine.commands.len(), 4);
}

/// "The leader keeps track of the highest index it knows to be committed, and it includes that
/// index in future AppendEntries RPCs (including heartbeats)": a follower then applies in log
/// order.
#[test]
fn follower_learns_commit_index_from_next_message() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    cores.propose(n(1), "x");
    cores.deliver_where(|message| message.to == n(2));
    cores.deliver_where(|message| message.from == n(2));
    assert_eq!((cores.status(n(1)).commit, cores.status(n(2)).commit), (Index(3), Index(2)));
    cores.stabilize();
    assert_eq!((cores.status(n(2)).commit, cores.status(n(2)).applied), (Index(3), Index(3)));
}

/// "If two entries in different logs have the same index and term, then they store the same
/// command", and "the logs are identical in all preceding entries". The hash chain verifies this,
/// and a violation halts the node.
#[test]
fn follower_halts_if_previous_entry_has_same_term_but_different_hash() {
    let mut cores = three_nodes();
    cores.observer.checker.violations_are_expected = true;
    let mut other = append(&[1, 1], 1, 2, 0);
    other.prev_chain = Some(crate::raft::Digest(7));
    cores.inject_append(n(2), n(1), 1, other);
    let halted = cores.status(n(1)).halted.unwrap_or_default();
    assert!(halted.contains("Log Matching"), "{halted}");
    assert!(cores.wire.is_empty(), "a halted node should send nothing");
}

/// "The leader handles inconsistencies by forcing the followers' logs to duplicate its own." This
/// test tries every short follower log against one leader log. Figure 7 is a golden transcript.
#[test]
fn leader_overwrites_divergent_follower_logs() {
    let all: Vec<Vec<u64>> = (0..3_usize.pow(4))
        .map(|code| {
            let mut terms: Vec<u64> = (0..4).map(|digit| (code / 3_usize.pow(digit) % 3) as u64).collect();
            terms.retain(|term| *term > 0);
            terms
        })
        .filter(|terms| terms.is_sorted())
        .collect();
    for theirs in &all {
        let mut cores = cluster_with_logs(&[&[1, 1, 3, 3, 3], theirs, &[1]]);
        cores.set_term(n(2), Term(3));
        cores.elect(n(1));
        assert_eq!(cores.terms(n(2)), [1, 1, 3, 3, 3, 4], "{theirs:?}");
    }
}

/// "A leader never overwrites or deletes entries in its own log (… Leader Append-Only)."
#[test]
fn leader_halts_rather_than_truncate_its_log() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    cores.observer.checker.violations_are_expected = true;
    cores.inject_append(n(2), n(1), 2, append(&[1], 1, 1, 0));
    assert_eq!(cores.terms(n(1)), [1, 2]);
    assert!(cores.status(n(1)).halted.unwrap_or_default().contains("Election Safety"));
}

/// "With this optimization, one AppendEntries RPC will be required for each term with conflicting
/// entries, rather than one RPC per entry."
#[test]
fn log_backtracking_takes_one_rpc_per_conflicting_term() {
    let mut cores = cluster_with_logs(&[&[1, 1, 1, 4, 4, 4, 4, 4, 4], &[1, 1, 1, 2, 2, 2, 3, 3, 3, 3], &[1]]);
    cores.set_term(n(2), Term(4));
    cores.elect(n(1));
    let rejections = cores
        .node(n(1))
        .events
        .iter()
        .filter(|event| matches!(event, EventKind::PeerRejected { peer, .. } if *peer == n(2)));
    assert!(rejections.count() <= 2, "expected at most one rejection each for terms 2 and 3");
    assert_eq!(cores.terms(n(2)), cores.terms(n(1)));
}

// §5.4 Safety.

/// "If the logs have last entries with different terms, then the log with the later term is more
/// up-to-date. If the logs end with the same term, then whichever log is longer is more
/// up-to-date."
#[test]
fn voter_compares_logs_by_last_term_then_length() {
    for (mine, theirs, granted) in [
        (&[1, 1][..], LogPosition::new(2, 1), true),
        (&[1, 1], LogPosition::new(3, 1), true),
        (&[1, 1], LogPosition::new(1, 1), false),
        (&[1, 1], LogPosition::new(1, 2), true),
        (&[1, 2], LogPosition::new(9, 1), false),
        (&[1, 1, 1], LogPosition::new(1, 2), true),
        (&[], LogPosition::ZERO, true),
        (&[1], LogPosition::ZERO, false),
    ] {
        let mut cores = cluster_with_logs(&[mine, &[1], &[1]]);
        cores.inject(n(2), n(1), 3, request_vote(theirs));
        assert_eq!(cores.granted(n(1), n(2)), granted, "{mine:?} and {theirs}");
    }
}

/// "The voting process … prevent[s] a candidate from winning an election unless its log contains
/// all committed entries."
#[test]
fn candidate_missing_committed_entry_cannot_win() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    cores.isolate(n(3));
    cores.propose(n(1), "x");
    cores.run(20);
    assert_eq!(cores.status(n(1)).commit, Index(3));
    cores.crash(n(1));
    cores.heal();
    for _ in 0..5 {
        cores.campaign(n(3));
        cores.stabilize();
        assert!(!cores.raft(n(3)).is_leader());
    }
    cores.elect(n(2));
}

/// "Raft never commits log entries from previous terms by counting replicas." (Figure 8 is a golden
/// transcript.)
#[test]
fn earlier_term_entries_are_not_committed_by_counting_replicas() {
    let mut cores = cluster_with_logs(&[&[1, 2], &[1, 2], &[1, 2]]);
    cores.campaign(n(1));
    cores.deliver_where(|message| message.message.kind() == MessageKind::RequestVote);
    cores.deliver_where(|message| message.message.kind() == MessageKind::RequestVoteReply);
    cores.wire.clear();
    for follower in [2, 3] {
        cores.inject(n(follower), n(1), 3, crate::raft::tests::messages::accepted(1, 0, 2));
    }
    assert_eq!(cores.status(n(1)).peers[0].match_index, Index(2));
    assert_eq!(cores.status(n(1)).commit, Index(0));
}

/// "Log entries retain their original term numbers when a leader replicates entries from previous
/// terms."
#[test]
fn entries_keep_their_term_under_a_new_leader() {
    let mut cores = cluster_with_logs(&[&[1, 2, 2], &[1], &[1]]);
    cores.elect(n(1));
    assert_eq!(cores.terms(n(2)), [1, 2, 2, 3]);
}

// §5.5 Follower and candidate crashes.

/// "If a server crashes after completing an RPC but before responding, then it will receive the
/// same RPC again after it restarts. Raft RPCs are idempotent, so this causes no harm."
#[test]
fn append_entries_is_idempotent() {
    let mut cores = three_nodes();
    let request = append(&[1, 2, 2], 1, 3, 2);
    for _ in 0..3 {
        cores.inject_append(n(2), n(1), 2, request.clone());
        assert_eq!(cores.outcome(n(1), n(2)), AppendOutcome::Accepted { match_index: Index(3) });
        assert_eq!(cores.terms(n(1)), [1, 2, 2]);
        cores.crash(n(1));
        cores.restart(n(1));
    }
}

// §5.6 Timing and availability.

/// "broadcastTime ≪ electionTimeout": the heartbeat interval leaves room for lost messages.
#[test]
fn three_heartbeats_fit_in_election_timeout() {
    let options = Options::new(NodeId(1), Configuration::first(3));
    assert!(3 * options.heartbeat_ticks <= options.election_timeout_ticks);
}

// §7 Log compaction.

/// "Each server takes snapshots independently, covering just the committed entries in its log",
/// with "the last included index", "the last included term" and "the latest configuration".
#[test]
fn snapshot_holds_applied_commands_last_index_term_and_configuration() {
    let mut cores = Cores::led_by_n1(3, &[1, 1]);
    cores.isolate(n(2));
    cores.propose(n(2), "lost");
    cores.snapshot(n(2));
    let (meta, body) = cores.node(n(2)).disk.synced.snapshot.clone().unwrap();
    assert_eq!((meta.last, &meta.configuration), (LogPosition::new(3, 2), &Configuration::first(3)));
    let commands: Vec<_> = Machine::restore(&meta, &body).commands.into_iter().map(|(_, command)| command).collect();
    assert_eq!(commands, ["1@1", "2@1"]);
    assert_eq!(cores.status(n(1)).snapshot, Index(0), "n1 should not have taken a snapshot");
}

/// "Once a server completes writing a snapshot, it may delete all log entries up through the last
/// included index, as well as any prior snapshot."
#[test]
fn snapshot_compacts_covered_entries() {
    let mut cores = cluster_with_logs(&[&[1, 1, 1], &[1], &[1]]);
    cores.elect(n(1));
    cores.snapshot(n(1));
    let disk = &cores.node(n(1)).disk.synced;
    assert_eq!((disk.base.position, disk.entries.len()), (LogPosition::new(4, 2), 0));
    cores.propose(n(1), "x");
    cores.stabilize();
    cores.snapshot(n(1));
    assert_eq!(cores.node(n(1)).disk.synced.snapshot.as_ref().unwrap().0.last, LogPosition::new(5, 2));
    cores.crash(n(1));
    cores.restart(n(1));
    assert_eq!(cores.status(n(1)).applied, Index(5));
}

/// "… the AppendEntries consistency check for the first log entry following the snapshot … requires
/// a previous log index and term."
#[test]
fn append_entries_right_after_snapshot_passes_consistency_check() {
    let mut cores = cluster_with_logs(&[&[1, 1, 1], &[1], &[1]]);
    cores.elect(n(1));
    cores.snapshot(n(2));
    assert_eq!(cores.status(n(2)).first_index, Index(5));
    cores.propose(n(1), "x");
    cores.stabilize();
    assert_eq!(cores.status(n(2)).applied, Index(5));
}

/// "The leader must occasionally send snapshots to followers that lag behind", when "the leader has
/// already discarded the next log entry that it needs to send".
#[test]
fn lagging_follower_receives_snapshot() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    cores.node_mut(n(1)).options.keep_entries = 0;
    cores.crash(n(3));
    for i in 0..6_000 {
        cores.propose(n(1), format!("{i}"));
    }
    cores.stabilize();
    cores.snapshot(n(1));
    cores.restart(n(3));
    cores.run(30);
    assert!(cores.node(n(3)).events.iter().any(|event| matches!(event, EventKind::SnapshotInstalled { .. })));
    assert_eq!(cores.node(n(3)).machine.digest, cores.node(n(1)).machine.digest);
}

/// Figure 13: "1. Reply immediately if term < currentTerm"; "2. Create new snapshot file if first
/// chunk"; "3. Write data into snapshot file at given offset"; "4. Reply and wait for more data
/// chunks if done is false".
#[test]
fn snapshot_chunks_are_assembled_and_acknowledged() {
    let snapshot = snapshot(&[1, 1, 2, 2, 2], 3);
    let end = snapshot.1.len();
    let mut cores = three_nodes();
    for (from, to) in [(0, 7), (7, 12)] {
        cores.inject(n(2), n(1), 2, snapshot_chunk(&snapshot, from, to));
        let reply = cores.snapshot_reply(n(1), n(2));
        assert_eq!(reply.outcome, SnapshotOutcome::Continue { next_offset: to as u64 });
    }
    cores.inject(n(2), n(1), 2, snapshot_chunk(&snapshot, 12, end));
    let answers: Vec<_> =
        cores.take_sent(n(1), n(2)).into_iter().map(|envelope| envelope.message.to_string()).collect();
    assert_eq!(
        answers,
        ["InstallSnapshotReply last=5@2 installing", "InstallSnapshotReply last=5@2 match=5"],
        "the snapshot should be acknowledged once it is installed"
    );
}

/// Figure 13: "6. If existing log entry has same index and term as snapshot's last included entry,
/// retain log entries following it and reply."
#[test]
fn installing_snapshot_that_matches_log_keeps_later_entries() {
    let snapshot = snapshot(&[1, 1, 2], 3);
    let mut cores = cluster_with_logs(&[&[1, 1, 2, 2, 2], &[1], &[1]]);
    cores.inject(n(2), n(1), 2, snapshot_chunk(&snapshot, 0, 3));
    assert_eq!(cores.terms(n(1)), [1, 1, 2, 2, 2]);
    assert_eq!(cores.status(n(1)).commit, Index(3));
    let reply = cores.snapshot_reply(n(1), n(2));
    assert_eq!(reply.outcome, SnapshotOutcome::Installed { match_index: Index(3) });
}

/// Figure 13: "7. Discard the entire log"; "8. Reset state machine using snapshot contents (and
/// load snapshot's cluster configuration)."
#[test]
fn conflicting_snapshot_replaces_log() {
    let snapshot = snapshot(&[1, 1, 2], 3);
    let mut cores = cluster_with_logs(&[&[1, 1, 1, 1, 1], &[1], &[1]]);
    cores.inject(n(2), n(1), 2, snapshot_chunk(&snapshot, 0, snapshot.1.len()));
    let status = cores.status(n(1));
    assert_eq!((status.last, status.commit, status.applied), (LogPosition::new(3, 2), Index(3), Index(3)));
    assert_eq!((cores.node(n(1)).disk.synced.entries.len(), cores.node(n(1)).machine.commands.len()), (0, 3));
}

// §8 Client interaction.

/// "If the client's first choice is not the leader, that server will reject the client's request
/// and supply information about the most recent leader it has heard from."
#[test]
fn follower_redirects_client_to_leader() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    let ticket = cores.propose(n(2), "x");
    assert_eq!(cores.answer(n(2), ticket), Some(&Outcome::NotLeader { leader: Some(n(1)) }));
}

/// "Raft handles this by having each leader commit a blank no-op entry into the log at the start of
/// its term."
#[test]
fn leader_starts_term_with_no_op() {
    let cores = Cores::led_by_n1(3, &[1]);
    let entry = cores.raft(n(1)).entry(Index(2)).unwrap();
    assert_eq!((entry.kind, entry.term), (EntryKind::NoOp, Term(2)));
    assert_eq!((cores.status(n(1)).applied, cores.node(n(1)).machine.commands.len()), (Index(2), 1));
}

/// "Raft handles this by having the leader exchange heartbeat messages with a majority of the
/// cluster before responding to read-only requests."
#[test]
fn read_waits_for_heartbeat_quorum() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    let ticket = cores.read(n(1));
    assert_eq!(cores.answer(n(1), ticket), None);
    assert_eq!(cores.deliver_where(|message| message.message.kind() == MessageKind::Heartbeat), 2);
    cores.deliver_where(|message| message.from == n(2));
    assert_eq!(cores.answer(n(1), ticket), Some(&Outcome::ReadReady(Index(2))));
}

/// "A leader must check whether it has been deposed before processing a read-only request."
#[test]
fn deposed_leader_does_not_serve_reads() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    cores.isolate(n(1));
    let ticket = cores.read(n(1));
    cores.elect(n(2));
    cores.propose(n(2), "x");
    cores.run(20);
    assert_eq!(cores.answer(n(1), ticket), None);
    cores.heal();
    cores.run(20);
    assert!(matches!(cores.answer(n(1), ticket), Some(Outcome::ReadAborted { .. })));
}

/// All nodes agree on each command's timestamp. Timestamps never decrease, and keep advancing even
/// if a new leader's clock is behind its predecessor's.
#[test]
fn entry_timestamps_advance_across_leaders_with_skewed_clocks() {
    let mut cores = cluster_with_logs(&[&[], &[], &[]]);
    let propose = |cores: &mut Cores, id, at_us| {
        let proposal = Proposal {
            ticket: Ticket(at_us),
            kind: EntryKind::Command,
            command: Bytes::from_static(b"x"),
            proposed_at_us: at_us,
        };
        cores.step(id, Input::Propose(proposal));
        cores.stabilize();
    };
    cores.campaign(n(1));
    cores.stabilize();
    propose(&mut cores, n(1), 1_000);
    propose(&mut cores, n(1), 5_000);
    // The second leader's clock is behind the first's, and the third leader's is ahead.
    cores.campaign(n(2));
    cores.stabilize();
    propose(&mut cores, n(2), 100);
    propose(&mut cores, n(2), 350);
    cores.campaign(n(3));
    cores.stabilize();
    propose(&mut cores, n(3), 9_000);
    let raft = cores.raft(n(1));
    let entries = (1..=raft.status().last.index.0).filter_map(|index| raft.entry(Index(index)));
    let times: Vec<_> =
        entries.filter(|entry| entry.kind == EntryKind::Command).map(|entry| entry.proposed_at_us).collect();
    assert_eq!(times, [1_000, 5_000, 5_000, 5_250, 9_000]);
}
