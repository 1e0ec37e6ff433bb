//! Tests of linearizable reads, snapshots and log compaction.

use std::assert_matches;
use std::collections::BTreeMap;

use crate::raft::event::{EventKind, IgnoreReason, ProgressMode};
use crate::raft::message::{InstallSnapshotReply, SnapshotOutcome};
use crate::raft::{Envelope, Index, Input, LogPosition, Message, MessageKind, NodeId, Outcome, PeerStatus, Role, Term};

use crate::raft::tests::cores::{Cores, n};
use crate::raft::tests::messages::{accepted, append, read_index, snapshot, snapshot_chunk};
use crate::support::mutants;

fn three_nodes(terms: &[u64]) -> Cores {
    let mut cores = Cores::with(3, |options| {
        options.pre_vote = false;
        options.check_quorum = false;
        options.keep_entries = 0;
        options.chunk_bytes = 8;
    });
    for id in cores.ids() {
        cores.set_log(id, terms);
    }
    cores
}

/// Returns a cluster in which n3's log is empty and the leader n1 has compacted the entries that n3
/// needs.
fn cluster_needing_snapshot() -> Cores {
    let mut cores = three_nodes(&[]);
    cores.isolate(n(3));
    cores.elect(n(1));
    for i in 0..9 {
        cores.propose(n(1), format!("value {i}"));
    }
    cores.run(20);
    cores.snapshot(n(1));
    cores.set_term(n(3), Term(1));
    cores.heal();
    cores.take_transcript();
    cores
}

fn peer(cores: &Cores, id: NodeId) -> PeerStatus {
    cores.status(n(1)).peers.into_iter().find(|peer| peer.id == id).unwrap()
}

fn has_event(cores: &Cores, id: NodeId, wanted: impl Fn(&EventKind) -> bool) -> bool {
    cores.node(id).events.iter().any(wanted)
}

fn installed(event: &EventKind) -> bool {
    matches!(event, EventKind::SnapshotInstalled { .. })
}

// Reads.

#[test]
fn read_waits_for_commit_in_current_term() {
    let mut cores = three_nodes(&[1, 1]);
    cores.campaign(n(1));
    cores.deliver_where(|message| message.message.kind() == MessageKind::RequestVote);
    cores.deliver_where(|message| message.message.kind() == MessageKind::RequestVoteReply);
    let read = cores.read(n(1));
    // Hold back the no-op, but reply to every heartbeat.
    let no_ops = cores.take_where(|message| message.message.kind() == MessageKind::AppendEntries);
    for _ in 0..5 {
        cores.tick(n(1), 5);
        cores.deliver_where(|message| message.from == n(1));
        let answers = cores.take_where(|message| message.to == n(1));
        for answer in answers {
            let Message::AppendEntriesReply(reply) = &answer.message else { panic!("{answer}") };
            cores.inject(answer.from, n(1), 2, accepted(0, reply.round, 2));
        }
    }
    assert_eq!(cores.answer(n(1), read), None, "commit is {} of term 1", cores.status(n(1)).commit);
    for message in no_ops {
        cores.deliver_message(message);
    }
    cores.stabilize();
    assert_eq!(cores.answer(n(1), read), Some(&Outcome::ReadReady(Index(3))));
}

#[test]
fn heartbeat_sent_before_a_read_does_not_confirm_it() {
    mutants::activate_from_env();
    let mut cores = Cores::led_by_n1(3, &[1]);
    cores.tick(n(1), 5);
    cores.deliver_where(|message| message.message.kind() == MessageKind::Heartbeat);
    let earlier = cores.take_where(|message| message.to == n(1));
    assert_eq!(earlier.len(), 2);
    let read = cores.read(n(1));
    for answer in earlier.iter().chain(&earlier).cloned() {
        cores.deliver_message(answer);
    }
    assert_eq!(cores.answer(n(1), read), None, "the replies are to heartbeats sent before the read");
    cores.stabilize();
    assert_eq!(cores.answer(n(1), read), Some(&Outcome::ReadReady(Index(2))));
}

#[test]
fn duplicate_heartbeat_replies_do_not_confirm_read() {
    let mut cores = Cores::led_by_n1(5, &[1]);
    let read = cores.read(n(1));
    cores.deliver_where(|message| message.to == n(2));
    let answer = cores.take_one_sent(n(2), n(1));
    for _ in 0..3 {
        cores.deliver_message(answer.clone());
    }
    assert_eq!(cores.answer(n(1), read), None);
    cores.deliver_where(|message| message.to == n(3));
    cores.deliver_where(|message| message.from == n(3));
    assert!(cores.answer(n(1), read).is_some());
}

#[test]
fn leader_answers_two_followers_using_same_read_id() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    cores.inject(n(2), n(1), 2, read_index(7));
    cores.inject(n(3), n(1), 2, read_index(7));
    cores.drop_where(|message| message.message.kind() == MessageKind::ReadIndexReply);
    cores.deliver_where(|message| message.from == n(1));
    cores.deliver_where(|message| message.to == n(1));
    let answers = cores.take_where(|message| message.message.kind() == MessageKind::ReadIndexReply);
    let mut to: Vec<_> = answers.iter().map(|message| message.to).collect();
    to.sort_unstable();
    assert_eq!(to, [n(2), n(3)]);
}

#[test]
fn read_waits_until_read_index_is_applied() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    cores.hold_machine(n(1));
    cores.propose(n(1), "x");
    cores.stabilize();
    let read = cores.read(n(1));
    cores.stabilize();
    assert_eq!(cores.status(n(1)).pending_reads, 1);
    assert_eq!(cores.answer(n(1), read), None);
    cores.release_machine(n(1));
    assert_eq!(cores.answer(n(1), read), Some(&Outcome::ReadReady(Index(3))));
}

#[test]
fn follower_reads_at_leader_commit_index() {
    let mut cores = Cores::led_by_n1(3, &[1]);
    cores.propose(n(1), "x");
    cores.deliver_where(|message| message.to == n(3));
    cores.deliver_where(|message| message.from == n(3));
    assert_eq!((cores.status(n(1)).commit, cores.status(n(2)).applied), (Index(3), Index(2)));
    let read = cores.read(n(2));
    cores.stabilize();
    assert_eq!(cores.answer(n(2), read), Some(&Outcome::ReadReady(Index(3))));
}

#[test]
fn losing_the_leader_aborts_local_and_forwarded_reads() {
    let mut cores = Cores::new(3);
    cores.elect(n(1));
    let own = cores.read(n(1));
    cores.wire.clear();
    let forwarded = cores.read(n(2));
    cores.wire.clear();
    cores.isolate(n(1));
    cores.run(60);
    assert_matches!(cores.answer(n(1), own), Some(Outcome::ReadAborted { .. }));
    assert_matches!(cores.answer(n(2), forwarded), Some(Outcome::ReadAborted { .. }));
}

#[test]
fn lost_forwarded_reads_expire_oldest_first() {
    let mut cores = Cores::new(3);
    cores.elect(n(1));
    // A `Ticket` is a request ID chosen by the caller, so a later read may have a lower one.
    cores.step(n(2), Input::Read(crate::raft::Ticket(900)));
    cores.wire.clear();
    cores.run(60);
    cores.step(n(2), Input::Read(crate::raft::Ticket(5)));
    cores.wire.clear();
    cores.run(60);
    assert!(cores.answer(n(2), crate::raft::Ticket(900)).is_some());
    assert!(cores.answer(n(2), crate::raft::Ticket(5)).is_none());
    cores.run(60);
    assert!(cores.answer(n(2), crate::raft::Ticket(5)).is_some());
}

// Snapshots.

#[test]
fn conflicting_snapshot_discards_whole_log() {
    // The leader's log has terms 1 1 2. The follower's has only term 1, so the two conflict at
    // index 3.
    let snapshot = snapshot(&[1, 1, 2], 3);
    let mut cores = three_nodes(&[1, 1, 1, 1, 1, 1]);
    cores.inject(n(2), n(1), 2, snapshot_chunk(&snapshot, 0, snapshot.1.len()));
    assert!(cores.terms(n(1)).is_empty());
    assert_eq!(cores.status(n(1)).last, LogPosition::new(3, 2));
    let disk = &cores.node(n(1)).disk.synced;
    assert_eq!((disk.base.position, disk.entries.len()), (LogPosition::new(3, 2), 0));
}

#[test]
fn snapshot_matching_the_log_keeps_later_entries() {
    let snapshot = snapshot(&[1, 1, 2], 3);
    let mut cores = three_nodes(&[1, 1, 2, 2, 2]);
    cores.inject(n(2), n(1), 2, snapshot_chunk(&snapshot, 0, 3));
    assert_eq!(cores.terms(n(1)), [1, 1, 2, 2, 2]);
    assert_eq!((cores.status(n(1)).commit, cores.status(n(1)).applied), (Index(3), Index(3)));
    assert!(!has_event(&cores, n(1), installed));
}

#[test]
fn snapshot_of_committed_entries_is_acknowledged_without_installing() {
    let snapshot = snapshot(&[1, 1], 3);
    let mut cores = three_nodes(&[1]);
    cores.inject_append(n(2), n(1), 1, append(&[1; 4], 1, 4, 3));
    cores.wire.clear();
    cores.inject(n(2), n(1), 1, snapshot_chunk(&snapshot, 0, snapshot.1.len()));
    let reply = cores.snapshot_reply(n(1), n(2));
    assert_eq!(reply.outcome, SnapshotOutcome::Installed { match_index: Index(3) });
    assert_eq!(cores.terms(n(1)), [1; 4]);
    assert_eq!(cores.status(n(1)).snapshot, Index(0));
}

#[test]
fn snapshot_conflicting_with_committed_entry_halts_node() {
    let snapshot = snapshot(&[1, 1, 2], 3);
    let mut cores = three_nodes(&[1]);
    cores.observer.checker.violations_are_expected = true;
    cores.inject_append(n(2), n(1), 1, append(&[1; 4], 1, 4, 4));
    cores.inject(n(3), n(1), 2, snapshot_chunk(&snapshot, 0, snapshot.1.len()));
    assert!(cores.status(n(1)).halted.unwrap_or_default().contains("is committed here"));
    assert_eq!(cores.terms(n(1)), [1; 4]);
}

#[test]
fn received_snapshot_changes_log_and_commit_index_only_once_synced() {
    let snapshot = snapshot(&[1, 1, 2], 3);
    for crash in [false, true] {
        let mut cores = three_nodes(&[1, 1, 1, 1, 1, 1]);
        cores.hold_disk(n(1));
        cores.inject(n(2), n(1), 2, snapshot_chunk(&snapshot, 0, snapshot.1.len()));
        let status = cores.status(n(1));
        assert_eq!((status.last, status.commit, status.snapshot), (LogPosition::new(6, 1), Index(0), Index(0)));
        if crash {
            cores.crash(n(1));
            cores.restart(n(1));
            assert_eq!(cores.status(n(1)).last, LogPosition::new(6, 1), "the log should be unchanged");
        } else {
            cores.sync(n(1), usize::MAX);
            let status = cores.status(n(1));
            assert_eq!((status.last, status.commit, status.applied), (LogPosition::new(3, 2), Index(3), Index(3)));
            assert_eq!(status.snapshot, Index(3));
            cores.crash(n(1));
            cores.restart(n(1));
            assert_eq!(cores.status(n(1)).applied, Index(3));
        }
    }
}

#[test]
fn synced_snapshot_survives_crash_before_install_finishes() {
    let snapshot = snapshot(&[1, 1, 2], 3);
    let mut cores = three_nodes(&[1, 1, 1, 1]);
    cores.inject(n(2), n(1), 2, snapshot_chunk(&snapshot, 0, 8));
    cores.hold_disk(n(1));
    cores.inject(n(2), n(1), 2, snapshot_chunk(&snapshot, 8, snapshot.1.len()));
    // The write reaches the disk, but the node crashes before it sees the completion.
    let mut disk = cores.node(n(1)).disk.clone();
    disk.held = false;
    let mut other = cores.clone();
    other.sync(n(1), usize::MAX);
    disk.synced = other.node(n(1)).disk.synced.clone();
    cores.crash(n(1));
    cores.node_mut(n(1)).disk.synced = disk.synced;
    cores.restart(n(1));
    let status = cores.status(n(1));
    assert_eq!((status.last, status.commit, status.applied), (LogPosition::new(3, 2), Index(3), Index(3)));
}

#[test]
fn snapshot_is_acknowledged_after_durable_install() {
    let mut cores = cluster_needing_snapshot();
    cores.hold_disk(n(3));
    cores.run(20);
    assert_eq!(peer(&cores, n(3)).mode, ProgressMode::Snapshot);
    assert_eq!(peer(&cores, n(3)).match_index, Index(0), "the snapshot is not durable on n3 yet");
    cores.release_disk(n(3));
    cores.run(10);
    assert_eq!(peer(&cores, n(3)).match_index, Index(10));
}

#[test]
fn newer_snapshot_waits_until_current_install_finishes() {
    let older = snapshot(&[1, 1, 2], 3);
    let newer = snapshot(&[1, 1, 2, 2, 2], 3);
    let mut cores = three_nodes(&[]);
    cores.hold_disk(n(1));
    cores.inject(n(2), n(1), 2, snapshot_chunk(&older, 0, older.1.len()));
    cores.inject(n(2), n(1), 2, snapshot_chunk(&newer, 0, newer.1.len()));
    assert_eq!(cores.node(n(1)).disk.queue.iter().filter(|write| write.snapshot.is_some()).count(), 1);
    cores.release_disk(n(1));
    assert_eq!(cores.status(n(1)).commit, Index(3));
    cores.inject(n(2), n(1), 2, snapshot_chunk(&newer, 0, newer.1.len()));
    assert_eq!(cores.status(n(1)).commit, Index(5));
}

#[test]
fn snapshot_transfer_completes_despite_lost_chunks_and_follower_restart() {
    let mut cores = cluster_needing_snapshot();
    cores.tick(n(1), 5);
    // Exchange messages until n3 has rejected a heartbeat and received the first chunk.
    while cores.status(n(3)).receiving.is_none() {
        cores.deliver_where(|message| message.to == n(3) || message.from == n(3));
    }
    // Once the first chunk is acknowledged, the leader sends several at a time.
    let is_chunk = |message: &Envelope| message.message.kind() == MessageKind::InstallSnapshot;
    cores.deliver_where(|message| message.from == n(3));
    let mut chunks = cores.take_where(is_chunk);
    assert!(chunks.len() > 2, "{chunks:?}");
    cores.deliver_message(chunks.remove(0));
    let received = cores.status(n(3)).receiving.unwrap().0;
    assert_eq!(received, 16);
    // Drop the remaining chunks. After a timeout, the leader resends from the acknowledged offset.
    cores.drop_where(|message| message.message.kind() == MessageKind::InstallSnapshot);
    cores.wire.clear();
    let mut again = None;
    for _ in 0..30 {
        cores.tick(n(1), 1);
        let mut chunks = cores.take_where(|message| message.message.kind() == MessageKind::InstallSnapshot);
        cores.stabilize();
        again = again.or_else(|| chunks.pop());
    }
    let again = again.expect("the leader should resend a chunk");
    let Message::InstallSnapshot(sent) = &again.message else { panic!("{again}") };
    assert!(sent.offset > 0 && sent.offset >= received - 8, "{again}, but n3 has {received} bytes");
    cores.deliver_message(again);
    cores.crash(n(3));
    cores.restart(n(3));
    cores.run(60);
    assert_eq!(cores.status(n(3)).applied, Index(10));
    assert!(has_event(&cores, n(3), installed));
}

#[test]
fn snapshot_transfer_tolerates_lost_reordered_and_duplicate_chunks() {
    let is_chunk = |message: &Envelope| message.message.kind() == MessageKind::InstallSnapshot;
    for fault in ["none", "lost", "late", "doubled"] {
        let mut cores = cluster_needing_snapshot();
        cores.tick(n(1), 5);
        let mut rounds = 0;
        while cores.status(n(3)).applied < Index(10) {
            let mut chunks = cores.take_where(is_chunk);
            if chunks.len() > 2 {
                match fault {
                    "lost" if rounds < 8 => drop(chunks.remove(1)),
                    "late" if rounds < 8 => chunks.swap(0, 1),
                    "doubled" => chunks = chunks.iter().flat_map(|chunk| [chunk.clone(), chunk.clone()]).collect(),
                    _ => {}
                }
            }
            for chunk in chunks {
                cores.deliver_message(chunk);
            }
            cores.deliver_where(|message| !is_chunk(message));
            rounds += 1;
            assert!(rounds < 30, "{fault}: {}", cores.take_transcript());
        }
    }
}

/// What it took to bring n3 up to date with a snapshot, when a message needs one tick.
#[derive(Debug, PartialEq, Eq)]
struct Transfer {
    ticks: usize,
    chunks: usize,
}

fn is_transfer(envelope: &Envelope) -> bool {
    matches!(envelope.message.kind(), MessageKind::InstallSnapshot | MessageKind::InstallSnapshotReply)
}

/// Runs a transfer. For each of its messages, `arrivals` gets the earlier ones and returns what arrives.
fn transfer(mut arrivals: impl FnMut(&[Envelope], Envelope) -> Vec<Envelope>) -> Transfer {
    let mut cores = cluster_needing_snapshot();
    let mut sent = Vec::new();
    let mut ticks = 0;
    while peer(&cores, n(3)).match_index < Index(10) {
        cores.tick(n(1), 1);
        for envelope in cores.take_where(|_| true) {
            if is_transfer(&envelope) {
                for arrival in arrivals(&sent, envelope.clone()) {
                    let before = peer(&cores, n(3)).snapshot;
                    cores.deliver_message(arrival);
                    let after = peer(&cores, n(3)).snapshot;
                    assert!(after.is_none() || after >= before, "the transfer went back from {before:?} to {after:?}");
                }
                sent.push(envelope);
            } else {
                cores.deliver_message(envelope);
            }
        }
        ticks += usize::from(!sent.is_empty());
        assert!(ticks < 200, "{}", cores.take_transcript());
    }

    // Nothing is left of the transfer, even if all of its messages arrive once more.
    cores.stabilize();
    let before = (peer(&cores, n(3)), cores.status(n(3)).applied);
    for envelope in &sent {
        cores.deliver_message(envelope.clone());
        assert!(cores.wire.iter().all(|envelope| envelope.message.kind() != MessageKind::InstallSnapshot));
        cores.stabilize();
    }
    let follower = peer(&cores, n(3));
    assert_eq!((follower.mode, follower.snapshot, follower.in_flight_bytes), (ProgressMode::Replicate, None, 0));
    assert_eq!((follower, cores.status(n(3)).applied), before);
    assert_eq!(cores.status(n(3)).receiving, None);

    let chunks = sent.iter().filter(|envelope| envelope.from == n(1)).count();
    Transfer { ticks, chunks }
}

#[test]
fn snapshot_chunks_are_sent_once_and_together_however_often_old_replies_arrive() {
    let undisturbed = transfer(|_, envelope| vec![envelope]);
    let with_old_replies = transfer(|earlier, envelope| {
        let replies = earlier.iter().filter(|earlier| earlier.from == n(3)).cloned();
        std::iter::once(envelope).chain(replies).collect()
    });
    assert_eq!(with_old_replies, undisturbed);
    assert_eq!(undisturbed, Transfer { ticks: 4, chunks: 11 });
}

#[test]
fn lost_snapshot_message_costs_little_time_and_only_the_chunks_after_it() {
    // The first chunk and its reply come first. Then come the other ten chunks, their replies, and the last word.
    for lost in 0..=22 {
        let expected = match lost {
            // No later message shows these losses, so the leader must wait for its timeout.
            0 | 1 => Transfer { ticks: 32, chunks: 12 },
            11 | 22 => Transfer { ticks: 30, chunks: 12 },
            2..=10 => Transfer { ticks: 8, chunks: 23 - lost },
            _ => Transfer { ticks: 4, chunks: 11 },
        };
        let cost = transfer(|earlier, envelope| if earlier.len() == lost { Vec::new() } else { vec![envelope] });
        assert_eq!(cost, expected, "message {lost}");
    }
}

#[test]
fn follower_answers_misplaced_snapshot_chunk_with_expected_offset() {
    let snapshot = snapshot(&[1, 1, 2, 2], 3);
    let mut cores = three_nodes(&[]);
    for (from, to, next) in [(4, 8, 0), (0, 4, 4), (8, 12, 4), (0, 4, 4), (4, 8, 8)] {
        cores.inject(n(2), n(1), 2, snapshot_chunk(&snapshot, from, to));
        let reply = cores.snapshot_reply(n(1), n(2));
        assert_eq!(reply.outcome, SnapshotOutcome::Continue { next_offset: next }, "{from}..{to}");
    }
}

#[test]
fn snapshot_with_bad_checksum_is_rejected() {
    let mut broken = snapshot(&[1, 1, 2, 2], 3);
    broken.1[5] ^= 1;
    let mut cores = three_nodes(&[]);
    cores.inject(n(2), n(1), 2, snapshot_chunk(&broken, 0, broken.1.len()));
    assert!(has_event(&cores, n(1), |event| matches!(
        event,
        EventKind::Ignored { why: IgnoreReason::Corrupt, message: MessageKind::InstallSnapshot, .. }
    )));
    assert_eq!(cores.snapshot_reply(n(1), n(2)).outcome, SnapshotOutcome::Corrupt);
    assert_eq!((cores.status(n(1)).receiving, cores.status(n(1)).commit), (None, Index(0)));
    let intact = snapshot(&[1, 1, 2, 2], 3);
    cores.inject(n(2), n(1), 2, snapshot_chunk(&intact, 0, intact.1.len()));
    assert_eq!(cores.status(n(1)).commit, Index(4));
}

/// The leader's snapshot file is corrupted, truncated or deleted after it was verified at startup.
#[test]
fn leader_replaces_damaged_snapshot_file() {
    for damage in ["rot", "cut", "gone"] {
        let mut cores = cluster_needing_snapshot();
        let disk = &mut cores.node_mut(n(1)).disk;
        let (last, body) = disk.files.pop_last().unwrap();
        match damage {
            "rot" => {
                let mut corrupt = body.to_vec();
                corrupt[20] ^= 1;
                disk.files.insert(last, corrupt.into());
            }
            "cut" => {
                disk.files.insert(last, body.slice(..20));
            }
            _ => {}
        }
        cores.run(60);
        assert_eq!(cores.status(n(3)).applied, Index(10), "{damage}");
        let damaged = |event: &EventKind| matches!(event, EventKind::SnapshotDamaged { .. });
        assert_eq!(cores.node(n(1)).events.iter().filter(|event| damaged(event)).count(), 1, "{damage}");
        assert_eq!(cores.node(n(1)).disk.files[&last], body, "{damage}");
    }
}

#[test]
fn chunks_of_two_snapshots_are_never_mixed() {
    let older = snapshot(&[1, 1, 2], 3);
    let newer = snapshot(&[1, 1, 2, 2], 3);
    let mut cores = three_nodes(&[]);
    cores.inject(n(2), n(1), 2, snapshot_chunk(&older, 0, 8));
    cores.wire.clear();
    cores.inject(n(3), n(1), 3, snapshot_chunk(&newer, 8, newer.1.len()));
    let reply = cores.snapshot_reply(n(1), n(3));
    assert_eq!(reply.outcome, SnapshotOutcome::Continue { next_offset: 0 });
    assert_eq!(cores.status(n(1)).receiving, Some((0, newer.1.len() as u64)));
}

#[test]
fn partial_snapshot_is_dropped_when_entries_arrive() {
    let half = snapshot(&[1, 1, 2], 3);
    let mut cores = three_nodes(&[]);
    cores.inject(n(2), n(1), 2, snapshot_chunk(&half, 0, 8));
    assert!(cores.status(n(1)).receiving.is_some());
    cores.inject_append(n(3), n(1), 3, append(&[1, 1, 2, 3], 0, 4, 4));
    assert_eq!(cores.status(n(1)).receiving, None);
}

#[test]
fn leader_sends_snapshot_for_compacted_entries() {
    let mut cores = cluster_needing_snapshot();
    assert_eq!(cores.status(n(1)).first_index, Index(11));
    assert_eq!(peer(&cores, n(3)).match_index, Index(0));
    cores.run(20);
    assert_eq!(cores.status(n(3)).applied, Index(10));
}

#[test]
fn late_answer_to_an_older_snapshot_does_not_end_the_transfer_of_a_newer_one() {
    for index in 1..=10 {
        let mut cores = cluster_needing_snapshot();
        while peer(&cores, n(3)).mode != ProgressMode::Snapshot {
            if cores.wire.is_empty() { cores.tick_all(1) } else { cores.deliver_at(0) }
        }
        cores.node_mut(n(1)).events.clear();

        let outcome = SnapshotOutcome::Installed { match_index: Index(index) };
        let last = LogPosition { index: Index(index), term: Term(1) };
        let reply = InstallSnapshotReply { last, stream: 1, round: 0, counted: true, outcome };
        cores.inject(n(3), n(1), 1, Message::InstallSnapshotReply(reply));

        // The snapshot that is being sent ends at entry 10.
        let has_ended = has_event(&cores, n(1), |event| matches!(event, EventKind::PeerMode { .. }));
        assert_eq!(has_ended, index == 10, "installed up to entry {index}");
    }
}

#[test]
fn no_snapshot_is_sent_to_unresponsive_follower() {
    let mut cores = three_nodes(&[]);
    cores.crash(n(3));
    cores.elect(n(1));
    cores.propose(n(1), "x");
    cores.run(20);
    cores.snapshot(n(1));
    cores.run(100);
    let chunks = |line: &&str| line.contains("InstallSnapshot");
    assert_eq!(cores.take_transcript().lines().filter(chunks).count(), 0);
    assert_eq!(peer(&cores, n(3)).mode, ProgressMode::Probe);
    cores.restart(n(3));
    cores.run(20);
    assert_eq!(cores.status(n(3)).applied, Index(2), "n3 should catch up once it is back");
}

#[test]
fn heartbeats_continue_during_snapshot_transfer() {
    let mut cores = cluster_needing_snapshot();
    cores.run(3);
    cores.hold_disk(n(3));
    for _ in 0..10 {
        cores.run(5);
        assert_eq!(cores.status(n(3)).leader, Some(n(1)));
        assert!(peer(&cores, n(3)).silent_ticks < 10, "n3 should keep replying, so that it counts for CheckQuorum");
    }
    assert_eq!(cores.status(n(3)).role, Role::Follower);
}

#[test]
fn slightly_lagging_follower_needs_no_snapshot() {
    let mut cores = Cores::with(3, |options| {
        options.keep_entries = 5;
        options.snapshot_entries = 10;
    });
    cores.elect(n(1));
    for _ in 0..6 {
        cores.propose(n(1), "x");
    }
    cores.stabilize();
    cores.isolate(n(3));
    for _ in 0..4 {
        cores.propose(n(1), "x");
    }
    cores.run(2);
    assert_eq!((cores.status(n(1)).snapshot, cores.status(n(1)).first_index), (Index(10), Index(6)));
    cores.heal();
    cores.run(20);
    assert_eq!(cores.status(n(3)).applied, Index(11));
    assert!(!has_event(&cores, n(3), installed));
}

#[test]
fn leader_sends_snapshot_when_undelivered_entries_were_compacted() {
    let mut cores = Cores::with(3, |options| {
        options.keep_entries = 0;
        options.window_messages = 2;
    });
    cores.elect(n(1));
    cores.cuts.insert((n(1), n(3)));
    for _ in 0..6 {
        cores.propose(n(1), "x");
    }
    cores.stabilize();
    assert_eq!(peer(&cores, n(3)).in_flight_messages, 2);
    cores.snapshot(n(1));
    assert_eq!(cores.status(n(1)).first_index, Index(8));
    cores.heal();
    cores.run(40);
    assert_eq!(cores.status(n(3)).applied, Index(7));
}

#[test]
fn snapshot_is_taken_whenever_log_reaches_byte_limit() {
    let mut cores = Cores::with(1, |options| {
        options.keep_entries = 0;
        options.snapshot_bytes = 1_000;
    });
    cores.campaign(n(1));
    let long = "0123456789".repeat(20);
    let mut snapshots = Vec::new();
    for _ in 0..20 {
        cores.propose(n(1), &long);
        snapshots.push(cores.status(n(1)).snapshot);
    }
    snapshots.dedup();
    assert_eq!(snapshots, [0, 5, 10, 15, 20].map(Index));
}

#[test]
fn entries_kept_after_compaction_are_capped_at_32_mib() {
    let mut cores = Cores::with(1, |options| options.keep_entries = 5_000);
    cores.campaign(n(1));
    let long = "x".repeat(1_000_000);
    for _ in 0..40 {
        cores.propose(n(1), &long);
    }
    cores.snapshot(n(1));
    assert_eq!(
        (cores.status(n(1)).first_index, cores.status(n(1)).snapshot),
        (Index(9), Index(41)),
        "33 entries should fit in 32 MiB"
    );
}

/// Returns a cluster led by n1 in which nodes evict applied entries from memory. Every node has a
/// snapshot at index 3. Node `absent` has only those 3 entries, and the others have applied 13.
fn cluster_with_evicted_entries(absent: Option<NodeId>) -> Cores {
    let mut cores = Cores::with(3, |options| options.keep_in_memory_bytes = 0);
    cores.elect(n(1));
    for i in 0..12 {
        if i == 2 {
            cores.run(10);
            cores.ids().into_iter().for_each(|id| cores.snapshot(id));
            if let Some(id) = absent {
                cores.isolate(id);
            }
        }
        cores.propose(n(1), format!("value {i}"));
        cores.run(1);
    }
    cores.run(5);
    cores
}

#[test]
fn entries_evicted_from_memory_stay_on_disk() {
    let mut cores = cluster_with_evicted_entries(None);
    for id in cores.ids() {
        assert!(cores.raft(id).entry(Index(10)).is_none(), "{id}");
        assert_eq!((cores.status(id).first_index, cores.status(id).snapshot), (Index(1), Index(3)));
    }
    let digest = cores.status(n(1)).digest;
    cores.restart(n(2));
    assert!(cores.raft(n(2)).entry(Index(10)).is_some(), "the entry should be recovered from disk");
    cores.run(20);
    assert_eq!((cores.status(n(2)).applied, cores.status(n(2)).digest), (Index(13), digest));
}

#[test]
fn evicted_log_may_grow_four_times_as_far_as_one_in_memory() {
    let mut cores = Cores::with(3, |options| (options.keep_in_memory_bytes, options.snapshot_bytes) = (0, 10_000));
    cores.elect(n(1));
    cores.propose(n(1), "a state that counts as large");
    cores.run(10);
    cores.ids().into_iter().for_each(|id| cores.snapshot(id));
    // The leader keeps in memory what n3 lacks, and n2 evicts it.
    cores.isolate(n(3));
    let mut first_snapshot_at = BTreeMap::new();
    for written in 1..=50 {
        cores.propose(n(1), [0; 1_000]);
        cores.run(1);
        for id in [n(1), n(2)].into_iter().filter(|id| cores.status(*id).snapshot > Index(2)) {
            first_snapshot_at.entry(id).or_insert(written);
        }
    }
    assert!((9..=11).contains(&first_snapshot_at[&n(1)]), "{first_snapshot_at:?}");
    assert!((37..=41).contains(&first_snapshot_at[&n(2)]), "{first_snapshot_at:?}");
}

#[test]
fn leader_keeps_entries_in_memory_that_an_unreachable_follower_needs() {
    let mut cores = cluster_with_evicted_entries(Some(n(3)));
    cores.heal();
    cores.run(40);
    assert_eq!((cores.status(n(3)).applied, cores.status(n(3)).snapshot), (Index(13), Index(3)));
}

#[test]
fn new_leader_takes_snapshot_when_follower_needs_evicted_entries() {
    let mut cores = cluster_with_evicted_entries(Some(n(3)));
    cores.heal();
    cores.isolate(n(1));
    cores.run(200);
    assert_eq!(cores.status(n(2)).role, Role::Leader);
    assert_eq!((cores.status(n(3)).snapshot, cores.status(n(3)).applied), (Index(13), Index(14)));
}

#[test]
fn snapshot_thresholds_set_to_maximum_disable_automatic_snapshots() {
    let mut cores = Cores::with(1, |options| {
        options.snapshot_entries = u64::MAX;
        options.snapshot_bytes = u64::MAX;
        options.keep_entries = u64::MAX;
    });
    cores.campaign(n(1));
    for _ in 0..30 {
        cores.propose(n(1), "x");
    }
    assert_eq!((cores.status(n(1)).applied, cores.status(n(1)).snapshot), (Index(31), Index(0)));
    cores.snapshot(n(1));
    assert_eq!((cores.status(n(1)).first_index, cores.status(n(1)).snapshot), (Index(1), Index(31)));
}

#[test]
fn one_snapshot_is_taken_at_a_time() {
    let mut cores = Cores::with(1, |options| options.snapshot_entries = 3);
    cores.campaign(n(1));
    cores.node_mut(n(1)).snapshots_held = true;
    for _ in 0..20 {
        cores.propose(n(1), "x");
    }
    assert_eq!(cores.status(n(1)).snapshot, Index(0));
    // No further snapshot was started while the first one was pending. Finish a snapshot now, and
    // check that the next one is taken three entries later.
    cores.node_mut(n(1)).snapshots_held = false;
    cores.snapshot(n(1));
    assert_eq!(cores.status(n(1)).snapshot, Index(21));
    for _ in 0..3 {
        cores.propose(n(1), "x");
    }
    assert_eq!(cores.status(n(1)).snapshot, Index(24));
}

#[test]
fn entries_are_refused_during_snapshot_install() {
    let snapshot = snapshot(&[1, 1, 2], 3);
    let mut cores = three_nodes(&[1]);
    cores.hold_disk(n(1));
    cores.inject(n(2), n(1), 2, snapshot_chunk(&snapshot, 0, snapshot.1.len()));
    cores.inject_append(n(2), n(1), 2, append(&[1, 1, 2, 2], 1, 4, 4));
    assert_eq!((cores.terms(n(1)), cores.status(n(1)).commit), (vec![1], Index(0)));
    cores.release_disk(n(1));
    assert_eq!((cores.status(n(1)).applied, cores.status(n(1)).last.index), (Index(3), Index(3)));
    cores.inject_append(n(2), n(1), 2, append(&[1, 1, 2, 2], 3, 4, 4));
    assert_eq!(cores.status(n(1)).applied, Index(4));
}

#[test]
fn snapshot_messages_with_impossible_values_are_ignored() {
    let future = snapshot(&[1, 1, 9], 3);
    let mut cores = three_nodes(&[]);
    cores.inject(n(2), n(1), 2, snapshot_chunk(&future, 0, future.1.len()));
    assert!(cores.wire.is_empty());
    assert_eq!(cores.raft(n(1)).current_term(), Term(2));
    let impossible = SnapshotOutcome::Installed { match_index: Index(99) };
    let mut cores = Cores::led_by_n1(3, &[1]);
    let reply =
        InstallSnapshotReply { last: LogPosition::ZERO, stream: 1, round: 0, counted: true, outcome: impossible };
    cores.inject(n(2), n(1), 2, Message::InstallSnapshotReply(reply));
    assert_eq!(peer(&cores, n(2)).match_index, Index(2));
}

#[test]
fn interval_between_snapshots_grows_with_state_machine_size() {
    let mut cores = Cores::with(1, |options| options.snapshot_entries = 2);
    cores.elect(n(1));
    // The test state machine stores every command, so its state grows by 3 MiB per entry.
    let mut snapshots = Vec::new();
    for _ in 0..19 {
        cores.propose(n(1), vec![0; 3 << 20]);
        cores.run(1);
        snapshots.push(cores.status(n(1)).snapshot.0);
    }
    snapshots.dedup();
    assert_eq!(snapshots, [2, 4, 6, 8, 10, 12, 15, 19]);
}
