//! Tests for the messages and severities of events.

use crate::model::narrate::{Severity, describe_event, severity};
use crate::model::{ClusterEvent, ClusterEventKind, OutagePhases, RunState};
use crate::raft::event::{IgnoreReason, ProgressMode, StepDownReason, VoteRefusal};
use crate::raft::{Cause, Epoch, Event, EventKind, Index, LogPosition, MessageKind, NodeId, Term, Ticket};
use crate::util::time::{ClusterDuration, ClusterTime, RealTime};
use Severity::{Error, Info, Notice, Warn};

const N1: NodeId = NodeId(1);
const N2: NodeId = NodeId(2);
const N3: NodeId = NodeId(3);

fn cluster_event(kind: ClusterEventKind) -> ClusterEvent {
    ClusterEvent { number: 1, at: ClusterTime::ZERO, kind }
}

/// Creates a Raft event on n1 in term 8.
fn event(cause: Cause, kind: EventKind) -> ClusterEvent {
    cluster_event(ClusterEventKind::Node { node: N1, event: Event { term: Term(8), cause, kind } })
}

fn message(kind: MessageKind) -> Cause {
    Cause::Message { from: N3, number: 5, kind }
}

fn check(table: Vec<(EventKind, Severity, &str)>) {
    for (kind, expected, text) in table {
        let input = event(Cause::Tick, kind);
        assert_eq!(describe_event(&input).unwrap_or_default(), text);
        assert_eq!(severity(&input), expected, "{text}");
    }
}

#[test]
fn election_events_have_expected_text_and_severity() {
    check(vec![
        (
            EventKind::Started { epoch: Epoch(1), last: LogPosition::ZERO, snapshot: Index(0), quarantined: false },
            Info,
            "n1 starts in term 8 with an empty log",
        ),
        (
            EventKind::Started {
                epoch: Epoch(2),
                last: LogPosition::new(9, 7),
                snapshot: Index(0),
                quarantined: false,
            },
            Info,
            "n1 starts, epoch 2, in term 8 with a log up to entry 9 of term 7",
        ),
        (
            EventKind::Started { epoch: Epoch(3), last: LogPosition::new(9, 7), snapshot: Index(6), quarantined: true },
            Error,
            "n1 starts, epoch 3, in term 8 with a log up to entry 9 of term 7, a snapshot up to 6; it may have lost entries",
        ),
        (
            EventKind::ElectionTimeout { waited_ticks: 23 },
            Warn,
            "n1 received no heartbeat for 230ms: its election timeout expired (§5.2)",
        ),
        (
            EventKind::BecamePreCandidate { campaign_term: Term(9) },
            Info,
            "n1 asks whether it could win term 9 before it starts an election (pre-vote, thesis 9.6)",
        ),
        (EventKind::PreVoteGranted { candidate: N2 }, Info, ""),
        (EventKind::BecameCandidate, Notice, "n1 starts an election for term 8 and asks for votes (§5.2)"),
        (EventKind::Voted { candidate: N1 }, Info, "n1 votes for itself in term 8 (§5.2)"),
        (EventKind::Voted { candidate: N2 }, Info, "n1 votes for n2 in term 8 (§5.2)"),
        (
            EventKind::VoteCounted { from: N1, granted: true, pre: false, have: 1, need: 3 },
            Info,
            "n1 has 1 of the 3 votes it needs for term 8: its own",
        ),
        (
            EventKind::VoteCounted { from: N3, granted: true, pre: false, have: 2, need: 3 },
            Info,
            "n1 has 2 of the 3 votes it needs for term 8: n3 voted for it",
        ),
        (EventKind::VoteCounted { from: N3, granted: false, pre: false, have: 2, need: 3 }, Info, ""),
        (EventKind::VoteCounted { from: N3, granted: true, pre: true, have: 2, need: 3 }, Info, ""),
        (EventKind::BecameLeader, Notice, "n1 leads term 8: a majority voted for it (§5.2)"),
        (EventKind::BecameFollower { leader: Some(N3) }, Info, "n1 follows n3 in term 8"),
        (EventKind::BecameFollower { leader: None }, Info, "n1 is in term 8 and waits for a leader (§5.1)"),
    ]);
}

#[test]
fn step_down_and_vote_refusal_events_state_their_reason() {
    let refused = |pre, why| EventKind::VoteRefused { candidate: N2, pre, why };
    check(vec![
        (
            EventKind::SteppedDown { why: StepDownReason::HigherTerm },
            Warn,
            "n1 steps down: it saw the newer term 8 (§5.1)",
        ),
        (
            EventKind::SteppedDown { why: StepDownReason::LostQuorum },
            Warn,
            "n1 steps down: no majority responded within an election timeout (thesis 6.2)",
        ),
        (
            EventKind::SteppedDown { why: StepDownReason::DiskStalled },
            Warn,
            "n1 steps down: its disk is not responding, and the other nodes form a majority",
        ),
        (
            EventKind::SteppedDown { why: StepDownReason::LeaderExists },
            Warn,
            "n1 gives up its election: another leads term 8 (§5.2)",
        ),
        (
            refused(false, VoteRefusal::OldTerm),
            Info,
            "n1 refuses n2 its vote: the request is from a term before 8 (§5.1)",
        ),
        (
            refused(false, VoteRefusal::AlreadyVoted(N3)),
            Info,
            "n1 refuses n2 its vote: it has voted for n3 in term 8 (§5.2)",
        ),
        (
            refused(false, VoteRefusal::AlreadyVoted(N1)),
            Info,
            "n1 refuses n2 its vote: it has voted for itself in term 8 (§5.2)",
        ),
        (refused(true, VoteRefusal::OldTerm), Info, ""),
        (refused(false, VoteRefusal::LogBehind), Info, "n1 refuses n2 its vote: its own log is newer (§5.4.1)"),
        (
            refused(true, VoteRefusal::HearsLeader(N3)),
            Info,
            "n1 refuses n2 its pre-vote: it is still in contact with its leader n3 (thesis 4.2.3)",
        ),
        (
            refused(true, VoteRefusal::HearsLeader(N1)),
            Info,
            "n1 refuses n2 its pre-vote: it is the leader itself (thesis 4.2.3)",
        ),
        (refused(false, VoteRefusal::Quarantined), Info, "n1 refuses n2 its vote: it may have lost part of its log"),
    ]);
    let asked = event(message(MessageKind::RequestVote), EventKind::BecameFollower { leader: None });
    assert_eq!(describe_event(&asked), None, "only the vote should be displayed");
    let spoke = event(message(MessageKind::Heartbeat), EventKind::SteppedDown { why: StepDownReason::LeaderExists });
    assert_eq!(describe_event(&spoke).unwrap(), "n1 gives up its election: n3 leads term 8 (§5.2)");
}

#[test]
fn replication_events_have_expected_text_and_severity() {
    check(vec![
        (EventKind::Appended { first: LogPosition::new(1, 8), last: LogPosition::new(2, 8) }, Info, ""),
        (
            EventKind::Truncated { from: Index(12), to: Index(14) },
            Warn,
            "n1 removes entries 12..14, which conflict with its leader's log (§5.3)",
        ),
        (
            EventKind::Truncated { from: Index(12), to: Index(12) },
            Warn,
            "n1 removes entry 12, which conflicts with its leader's log (§5.3)",
        ),
        (EventKind::Durable { index: Index(3) }, Info, ""),
        (
            EventKind::Committed { index: Index(17) },
            Info,
            "n1 commits up to entry 17: a majority holds it on disk (§5.3)",
        ),
        (EventKind::Applied { index: Index(17) }, Info, ""),
        (
            EventKind::PeerRejected { peer: N2, next: Index(4) },
            Info,
            "n1 finds that n2's log differs from its own, and tries again from entry 4 (§5.3)",
        ),
        (EventKind::PeerMode { peer: N2, mode: ProgressMode::Probe }, Info, ""),
        (EventKind::PeerMode { peer: N2, mode: ProgressMode::Replicate }, Info, ""),
        (
            EventKind::PeerMode { peer: N2, mode: ProgressMode::Snapshot },
            Notice,
            "n1 sends n2 a snapshot: its log no longer has the entries that n2 needs (§7)",
        ),
        (EventKind::PeerRestarted { peer: N2, epoch: Epoch(4) }, Info, "n1 sees that n2 has restarted (epoch 4)"),
        (
            EventKind::PeerLostData { peer: N2, had: Index(40), has: Index(12) },
            Error,
            "n2 has lost entries that it had acknowledged to n1: it had 40 and has 12",
        ),
    ]);
    for cause in [message(MessageKind::Heartbeat), message(MessageKind::AppendEntries)] {
        assert_eq!(describe_event(&event(cause, EventKind::Committed { index: Index(17) })), None, "{cause}");
    }
    for cause in [message(MessageKind::AppendEntriesReply), Cause::Disk { number: 3 }, Cause::Client(Ticket(1))] {
        assert!(describe_event(&event(cause, EventKind::Committed { index: Index(17) })).is_some(), "{cause}");
    }
}

#[test]
fn snapshot_events_have_expected_text_and_severity() {
    check(vec![
        (
            EventKind::SnapshotTaken { last: LogPosition::new(50, 7), size_bytes: 900 },
            Info,
            "n1 has written a snapshot of its state at entry 50 (900 B, §7)",
        ),
        (
            EventKind::SnapshotTaken { last: LogPosition::new(50, 7), size_bytes: 12_800 },
            Info,
            "n1 has written a snapshot of its state at entry 50 (12.5 KiB, §7)",
        ),
        (
            EventKind::SnapshotTaken { last: LogPosition::new(50, 7), size_bytes: 3 << 20 },
            Info,
            "n1 has written a snapshot of its state at entry 50 (3.0 MiB, §7)",
        ),
        (
            EventKind::SnapshotReceived { last: LogPosition::new(50, 7) },
            Info,
            "n1 has received the whole snapshot up to entry 50 and writes it to its disk (§7)",
        ),
        (
            EventKind::SnapshotInstalled { last: LogPosition::new(50, 7) },
            Notice,
            "n1 has replaced its log and its state with the snapshot up to entry 50 (§7)",
        ),
        (
            EventKind::Compacted { first: Index(45) },
            Info,
            "n1 removes its log before entry 45: the snapshot covers it (§7)",
        ),
    ]);
}

#[test]
fn quarantine_ignore_and_violation_events_have_expected_text_and_severity() {
    let ignored = |why| EventKind::Ignored { from: N2, message: MessageKind::AppendEntries, why };
    check(vec![
        (
            EventKind::Quarantined,
            Error,
            "n1 may have lost part of its log: it does not campaign or count toward a majority until a \
             leader repairs it",
        ),
        (
            EventKind::QuarantineLeft,
            Notice,
            "n1 leaves quarantine: its log is complete, so it votes and counts toward a majority again",
        ),
        (ignored(IgnoreReason::OldTerm), Info, ""),
        (ignored(IgnoreReason::OldEpoch), Info, ""),
        (ignored(IgnoreReason::LateAnswer), Info, ""),
        (ignored(IgnoreReason::WrongReceiver), Info, ""),
        (ignored(IgnoreReason::NotAMember), Warn, "n1 ignores AppendEntries from n2: n2 is no longer a member"),
        (ignored(IgnoreReason::Malformed), Warn, "n1 ignores AppendEntries from n2: it is malformed"),
        (ignored(IgnoreReason::Corrupt), Error, "n1 ignores AppendEntries from n2: its checksum is wrong"),
        (
            EventKind::Violated { evidence: "two leaders in term 8".into() },
            Error,
            "n1 stops: safety violation: two leaders in term 8",
        ),
    ]);
}

#[test]
fn cluster_events_have_expected_text_and_severity() {
    let dropped = |kind| ClusterEventKind::Dropped { from: N3, to: N2, kind, count: 4 };
    let table = [
        (ClusterEventKind::RunState { node: N2, run_state: RunState::Starting }, Info, ""),
        (ClusterEventKind::RunState { node: N2, run_state: RunState::Running }, Info, ""),
        (
            ClusterEventKind::RunState { node: N2, run_state: RunState::Crashed { at: RealTime::from_micros(5) } },
            Warn,
            "n2 crashed: any data not synced to disk is lost",
        ),
        (
            ClusterEventKind::RunState {
                node: N2,
                run_state: RunState::Halted { reason: "no space left".into(), cause: None },
            },
            Error,
            "n2 halts: no space left",
        ),
        (ClusterEventKind::Note { node: N2, note: "a torn tail was cut".into() }, Warn, "n2: a torn tail was cut"),
        (
            ClusterEventKind::Applied {
                node: N3,
                index: Index(17),
                previous_index: Index::ZERO,
                command: "SET a 1".into(),
            },
            Info,
            "n3 applies entry 17: SET a 1",
        ),
        (ClusterEventKind::Faults { message: "isolate n3".into() }, Notice, "by the operator: isolate n3"),
        (
            ClusterEventKind::Clock { message: "the clock stands still".into(), is_setting: false },
            Notice,
            "the clock stands still",
        ),
        (
            ClusterEventKind::Outage(OutagePhases {
                duration: ClusterDuration::from_millis(1_834),
                detect: Some(ClusterDuration::from_millis(1_414)),
                elect: Some(ClusterDuration::from_millis(206)),
                commit: Some(ClusterDuration::from_millis(214)),
            }),
            Warn,
            "writes waited 1.8s (detect 1.4s, elect 206ms, first commit 214ms)",
        ),
        (
            ClusterEventKind::Outage(OutagePhases {
                duration: ClusterDuration::from_millis(4_200),
                detect: None,
                elect: None,
                commit: None,
            }),
            Warn,
            "writes waited 4.2s",
        ),
        (dropped(MessageKind::Heartbeat), Info, ""),
        (dropped(MessageKind::RequestVoteReply), Info, "a fault on n3>n2 dropped 4 RequestVoteReply"),
    ];
    for (what, expected, text) in table {
        let input = cluster_event(what);
        assert_eq!(describe_event(&input).unwrap_or_default(), text);
        assert_eq!(severity(&input), expected, "{text}");
    }
}

#[test]
fn event_messages_are_sanitized() {
    let nasty = "a\u{1b}]52;c;x\u{7}\r\nb\u{202e}\u{9b}".to_owned();
    for kind in [
        ClusterEventKind::Applied { node: N1, index: Index(1), previous_index: Index::ZERO, command: nasty.clone() },
        ClusterEventKind::Note { node: N1, note: nasty.clone() },
        ClusterEventKind::Faults { message: nasty.clone() },
        ClusterEventKind::Clock { message: nasty.clone(), is_setting: false },
        ClusterEventKind::RunState {
            node: N1,
            run_state: RunState::Halted { reason: nasty.clone().into(), cause: None },
        },
        ClusterEventKind::Node {
            node: N1,
            event: Event { term: Term(1), cause: Cause::Tick, kind: EventKind::Violated { evidence: nasty.clone() } },
        },
    ] {
        let text = describe_event(&cluster_event(kind)).unwrap();
        assert!(!text.contains(|c: char| c.is_control() || c == '\u{202e}'), "{text:?}");
    }
}

#[test]
fn long_command_is_truncated_and_shows_size() {
    let kind = ClusterEventKind::Applied {
        node: N1,
        index: Index(1),
        previous_index: Index::ZERO,
        command: "x".repeat(5_000),
    };
    let text = describe_event(&cluster_event(kind)).unwrap();
    assert!(text.ends_with("xxx… (5000 bytes)"), "{text}");
    assert!(text.chars().count() < 160, "{text}");
}
