//! Formats events and operation results as one-line messages, with references to the Raft paper.
//!
//! Text from a client, a disk or the network is always sanitized.

use super::answer::Answer;
use super::client_outcome::ClientOutcome;
use super::cluster_view::ClusterView;
use super::event::{ClusterEvent, ClusterEventKind};
use super::message::Message;
use super::native_report::RunState;
use super::pace::TICK;
use crate::machine::{self, CommandSet};
use crate::raft::event::{IgnoreReason, ProgressMode, StepDownReason, VoteRefusal};
use crate::raft::{Cause, Configuration, Event, EventKind, Index, LogPosition, MessageKind, NodeId, Term};
use crate::util::text::clip;
pub(crate) use crate::util::text::safe;
use crate::util::time::ClusterDuration;
use crate::util::units::{duration, size};

/// The maximum width of a quoted command, in terminal cells.
const QUOTE_MAX: usize = 100;

/// The importance of an event to the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    /// Routine protocol activity.
    Info,
    /// A leader change, a node state change or an operator action.
    Notice,
    /// Something that reduces availability.
    Warn,
    /// Data or a node is lost.
    Error,
}

impl Severity {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Notice => "notice",
            Self::Warn => "warn",
            Self::Error => "error",
        }
    }
}

pub(crate) fn severity(cluster_event: &ClusterEvent) -> Severity {
    match &cluster_event.kind {
        ClusterEventKind::Node { event, .. } => event_severity(&event.kind),
        ClusterEventKind::RunState { run_state: RunState::Halted { .. }, .. } => Severity::Error,
        ClusterEventKind::RunState {
            run_state:
                RunState::Crashed { .. }
                | RunState::Stopped
                | RunState::Paused
                | RunState::Sealed
                | RunState::Unreachable { .. },
            ..
        }
        | ClusterEventKind::Note { .. }
        | ClusterEventKind::ShuttingDown { .. }
        | ClusterEventKind::RunEnded { .. }
        | ClusterEventKind::Finding { ending: None, .. }
        | ClusterEventKind::Forecast { was_correct: Some(false), .. }
        | ClusterEventKind::LeaderGone { .. }
        | ClusterEventKind::LostElection { .. }
        | ClusterEventKind::Outage(_) => Severity::Warn,
        ClusterEventKind::Faults { .. }
        | ClusterEventKind::Clock { .. }
        | ClusterEventKind::Forecast { .. }
        | ClusterEventKind::Finding { .. }
        | ClusterEventKind::Polled { .. } => Severity::Notice,
        ClusterEventKind::RunState {
            run_state: RunState::Connecting | RunState::Starting | RunState::Running, ..
        }
        | ClusterEventKind::Applied { .. }
        | ClusterEventKind::Dropped { .. } => Severity::Info,
    }
}

fn event_severity(kind: &EventKind) -> Severity {
    match kind {
        EventKind::Violated { .. }
        | EventKind::StateDisputed { .. }
        | EventKind::SnapshotDamaged { .. }
        | EventKind::PeerLostData { .. }
        | EventKind::Quarantined
        | EventKind::Started { quarantined: true, .. }
        | EventKind::Ignored { why: IgnoreReason::Corrupt, .. } => Severity::Error,
        EventKind::SteppedDown { why: StepDownReason::HandedOver } | EventKind::TransferStarted { .. } => {
            Severity::Notice
        }
        EventKind::SteppedDown { .. }
        | EventKind::Truncated { .. }
        | EventKind::ElectionTimeout { .. }
        | EventKind::TransferFailed { .. }
        | EventKind::Ignored { why: IgnoreReason::Malformed | IgnoreReason::NotAMember, .. } => Severity::Warn,
        EventKind::BecameCandidate
        | EventKind::BecameLeader
        | EventKind::SnapshotInstalled { .. }
        | EventKind::PeerMode { mode: ProgressMode::Snapshot, .. }
        | EventKind::QuarantineLeft => Severity::Notice,
        _ => Severity::Info,
    }
}

/// Describes an event without a timestamp. Returns `None` for events that are not displayed.
pub(crate) fn describe_event(cluster_event: &ClusterEvent) -> Option<String> {
    match &cluster_event.kind {
        ClusterEventKind::Node { node, event } => is_displayed(event).then(|| with_reference(*node, event)),
        ClusterEventKind::RunState { node, run_state } => match run_state {
            // The end of the incident, or the more detailed `Started` event, is displayed instead.
            RunState::Connecting | RunState::Starting | RunState::Running => None,
            RunState::Stopped => Some(format!("{node} shuts down cleanly")),
            RunState::Sealed => Some(format!("{node} is sealed")),
            RunState::Paused => Some(format!("{node} is frozen: it does nothing, and its timers will fire late")),
            RunState::Unreachable { reason, .. } => {
                Some(format!("{node} is unreachable and may or may not be running: {}", safe(reason)))
            }
            RunState::Crashed { .. } => Some(format!("{node} crashed: any data not synced to disk is lost")),
            RunState::Halted { reason, .. } => Some(format!("{node} halts: {}", safe(reason))),
        },
        ClusterEventKind::Note { node, note } => Some(format!("{node}: {}", safe(note))),
        ClusterEventKind::ShuttingDown { node } => Some(format!("{node}: it is shutting down on request")),
        ClusterEventKind::RunEnded { node, end } => {
            Some(format!("the journal of {node} shows that it {}", end.words()))
        }
        ClusterEventKind::Finding { text, .. } => Some(safe(text)),
        ClusterEventKind::Polled { node, change } => {
            Some(format!("{node} {} (seen between two polls)", safe(&change.to_string())))
        }
        ClusterEventKind::Applied { node, index, command, .. } => {
            Some(format!("{node} applies entry {index}: {}", quote(command)))
        }
        ClusterEventKind::Faults { message } => Some(format!("by the operator: {}", safe(message))),
        ClusterEventKind::Clock { message, .. } | ClusterEventKind::Forecast { message, .. } => Some(safe(message)),
        ClusterEventKind::LostElection { term, votes, needed } => Some(describe_lost_election(*term, votes, *needed)),
        ClusterEventKind::LeaderGone { at_least, cause } => {
            Some(format!("{}: {}", describe_leaderless(*at_least), safe(cause)))
        }
        ClusterEventKind::Outage(outage) => Some(format!("writes waited {outage}")),
        ClusterEventKind::Dropped { from, to, kind, count } => match kind {
            MessageKind::RequestVote
            | MessageKind::RequestVoteReply
            | MessageKind::TimeoutNow
            | MessageKind::TransferVote
            | MessageKind::InstallSnapshot
            | MessageKind::InstallSnapshotReply => Some(format!("a fault on {from}>{to} dropped {count} {kind}")),
            // Do not display dropped messages of these kinds. They recur with every heartbeat or
            // election.
            MessageKind::PreVote
            | MessageKind::PreVoteReply
            | MessageKind::Heartbeat
            | MessageKind::AppendEntries
            | MessageKind::AppendEntriesReply
            | MessageKind::ReadIndex
            | MessageKind::ReadIndexReply
            | MessageKind::LostEntries
            | MessageKind::Removed => None,
        },
    }
}

/// Whether a Raft event is displayed to the user.
pub(crate) const fn is_displayed(event: &Event) -> bool {
    match &event.kind {
        // Hide this event if a vote request caused it. The vote or refusal that follows is
        // displayed instead.
        EventKind::BecameFollower { leader: None } => !is_vote_request(event.cause),
        // Display these events only on the leader, because followers merely repeat its decision.
        EventKind::Committed { .. } | EventKind::MembersChanged { .. } => !is_follower_cause(event.cause),
        // Display only real votes that were granted. The voter reports a refusal in its own event,
        // and individual pre-votes would be too much detail.
        EventKind::VoteCounted { granted, pre, .. } => *granted && !*pre,
        // A pre-vote request from an old term has no effect.
        EventKind::VoteRefused { pre: true, why: VoteRefusal::OldTerm, .. }
        | EventKind::PreVoteGranted { .. }
        // Routine protocol activity is not displayed.
        | EventKind::Appended { .. }
        | EventKind::Durable { .. }
        | EventKind::Applied { .. }
        | EventKind::PeerMode { mode: ProgressMode::Probe | ProgressMode::Replicate, .. }
        | EventKind::Ignored {
            why: IgnoreReason::OldTerm | IgnoreReason::OldEpoch | IgnoreReason::LateAnswer | IgnoreReason::WrongReceiver,
            ..
        } => false,
        _ => true,
    }
}

/// A part of a failing election. A node repeats it for as long as it finds no leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ElectionRetry {
    /// The node's election timeout expires.
    Timeout,
    /// The node requests pre-votes.
    PreVote,
    /// The node refuses a pre-vote to the given candidate.
    Refusal(NodeId),
    /// The node fails to get a majority of pre-votes.
    PreVoteLost,
}

/// Classifies an event as a step of a failing election, so that repeats can be collapsed.
pub(crate) fn election_retry(cluster_event: &ClusterEvent) -> Option<(NodeId, Term, ElectionRetry)> {
    let ClusterEventKind::Node { node, event } = &cluster_event.kind else { return None };
    let step = match &event.kind {
        EventKind::ElectionTimeout { .. } => ElectionRetry::Timeout,
        EventKind::BecamePreCandidate { .. } => ElectionRetry::PreVote,
        EventKind::VoteRefused { candidate, pre: true, .. } => ElectionRetry::Refusal(*candidate),
        EventKind::BecameFollower { leader: None } if is_pre_vote_reply(event.cause) => ElectionRetry::PreVoteLost,
        _ => return None,
    };
    Some((*node, event.term, step))
}

/// Formats an operation's result for the default state machine.
pub(crate) fn describe_answer(answer: &Answer) -> String {
    describe_answer_with(answer, machine::default_commands())
}

/// Formats an operation's result as one line, using `commands` to describe state machine replies.
pub(crate) fn describe_answer_with(answer: &Answer, commands: &dyn CommandSet) -> String {
    word_answer(answer, commands, &Message::to_string)
}

/// The same, with the advice in other words than the command line's.
pub(crate) fn word_answer(answer: &Answer, commands: &dyn CommandSet, words: &dyn Fn(&Message) -> String) -> String {
    match answer {
        Answer::Done(text) => safe(text),
        Answer::Client { outcome, node, elapsed } => client_outcome(outcome, *node, *elapsed, commands, words),
        Answer::Status(view) => describe_leader(view),
        Answer::Refused { message, .. } => format!("refused: {}", safe(&words(message))),
        Answer::TimedOut { message } => format!("timed out: {}", safe(&words(message))),
    }
}

/// Describes the current leader according to the nodes' reports.
pub(crate) fn describe_leader(view: &ClusterView) -> String {
    let leads = |leader: NodeId, term: Option<Term>| match term {
        Some(term) => format!("{leader} leads term {term}"),
        None => format!("{leader} leads"),
    };
    match (view.leader(), view.unreachable_leader()) {
        (Some(leader), _) => leads(leader.id, leader.term),
        (None, Some((leader, term))) => format!("{} according to its followers", leads(leader, term)),
        (None, None) => "no leader".into(),
    }
}

/// The message for a command whose client session has expired.
pub(crate) const SESSION_EXPIRED: &str =
    "the client's session has expired; the command may have been applied: read to find out";

/// Describes the outcome of a client command or query.
fn client_outcome(
    outcome: &ClientOutcome,
    node: Option<NodeId>,
    elapsed: ClusterDuration,
    commands: &dyn CommandSet,
    words: &dyn Fn(&Message) -> String,
) -> String {
    let took = duration(elapsed);
    match outcome {
        ClientOutcome::Applied { position, reply } => {
            let reply = commands.describe_reply(reply);
            let entry = position.index.non_zero().map_or_default(|index| format!("entry {index} of "));
            format!("{reply} ({entry}term {}, after {took})", position.term)
        }
        ClientOutcome::Value { index, reply } => {
            let reply = commands.describe_reply(reply);
            let from = node.map_or_else(String::new, |node| format!(" from {node}"));
            let entry = index.non_zero().map_or_default(|index| format!(" at entry {index}"));
            format!("{reply} (read{from}{entry}, after {took})")
        }
        ClientOutcome::NotApplied { reason } | ClientOutcome::ReadFailed { reason } => {
            format!("not applied: {}", safe(&words(&reason.message())))
        }
        ClientOutcome::NotLeader { .. } => "not applied: the node is not the leader".into(),
        ClientOutcome::Busy { .. } => "not applied: the node is busy".into(),
        // By now, the node may no longer lead.
        ClientOutcome::Unknown { reason: super::FailureReason::Unconfirmed } => {
            "outcome unknown to the client: the node logged it as leader, but no majority confirmed it in time"
                .to_owned()
        }
        ClientOutcome::Unknown { reason } => {
            format!("outcome unknown, it may still be applied: {}", safe(&words(&reason.message())))
        }
        ClientOutcome::SessionExpired => format!("unknown: {SESSION_EXPIRED}"),
    }
}

/// Sanitizes a command for display. A long command is truncated and followed by its size.
fn quote(text: &str) -> String {
    let safe = safe(text);
    let shown = clip(&safe, QUOTE_MAX);
    if shown == safe { safe } else { format!("{shown} ({} bytes)", text.len()) }
}

/// Describes a Raft event, and cites the part of the paper or the thesis that explains it.
fn with_reference(node: NodeId, event: &Event) -> String {
    let text = describe_raft_event(node, event);
    match reference(&event.kind) {
        Some(reference) => format!("{text} ({reference})"),
        None => text,
    }
}

fn reference(kind: &EventKind) -> Option<&'static str> {
    Some(match kind {
        EventKind::BecameFollower { leader: None }
        | EventKind::SteppedDown { why: StepDownReason::HigherTerm }
        | EventKind::VoteRefused { why: VoteRefusal::OldTerm, .. } => "§5.1",
        EventKind::ElectionTimeout { .. }
        | EventKind::BecameCandidate
        | EventKind::BecameLeader
        | EventKind::Voted { .. }
        | EventKind::SteppedDown { why: StepDownReason::LeaderExists }
        | EventKind::VoteRefused { why: VoteRefusal::AlreadyVoted(_), .. } => "§5.2",
        EventKind::Committed { .. } | EventKind::PeerRejected { .. } | EventKind::Truncated { .. } => "§5.3",
        EventKind::VoteRefused { why: VoteRefusal::LogBehind, .. } => "§5.4.1",
        EventKind::StateDisputed { .. } => "§5.4.3",
        EventKind::PeerMode { mode: ProgressMode::Snapshot, .. }
        | EventKind::SnapshotTaken { size_bytes: 0, .. }
        | EventKind::SnapshotReceived { .. }
        | EventKind::SnapshotInstalled { .. }
        | EventKind::Compacted { .. } => "§7",
        EventKind::TransferStarted { .. } | EventKind::SteppedDown { why: StepDownReason::HandedOver } => "thesis 3.10",
        EventKind::MembersChanged { configuration } if configuration.is_joint() => "thesis 4.3",
        EventKind::MembersChanged { .. } => "thesis 4.1",
        EventKind::Removed { .. } | EventKind::SteppedDown { why: StepDownReason::NotAVoter } => "thesis 4.2.2",
        EventKind::VoteRefused { why: VoteRefusal::HearsLeader(_), .. } => "thesis 4.2.3",
        EventKind::SteppedDown { why: StepDownReason::LostQuorum } => "thesis 6.2",
        EventKind::VoteRefused { why: VoteRefusal::JustStarted, .. } => "thesis 6.4.1",
        _ => return None,
    })
}

/// Describes a Raft event, without its reference.
pub(crate) fn describe_raft_event(node: NodeId, event: &Event) -> String {
    let term = event.term;
    match &event.kind {
        EventKind::Started { epoch, last, snapshot, quarantined } => {
            let epoch = if epoch.0 > 1 { format!(", epoch {epoch},") } else { String::new() };
            let warning = if *quarantined { "; it may have lost entries" } else { "" };
            format!("{node} starts{epoch} in term {term} with {}{warning}", describe_log(*last, *snapshot))
        }
        EventKind::ElectionTimeout { waited_ticks } => {
            format!("{node} received no heartbeat for {}: its election timeout expired", duration(*waited_ticks * TICK))
        }
        EventKind::BecamePreCandidate { campaign_term } => {
            format!(
                "{node} asks whether it could win term {campaign_term} before it starts an election (pre-vote, thesis 9.6)"
            )
        }
        EventKind::BecameCandidate => format!("{node} starts an election for term {term} and asks for votes"),
        EventKind::VoteCounted { from, have, need, .. } => {
            let voter = if node == *from { "its own".into() } else { format!("{from} voted for it") };
            format!("{node} has {have} of the {need} votes it needs for term {term}: {voter}")
        }
        EventKind::BecameLeader => format!("{node} leads term {term}: a majority voted for it"),
        EventKind::BecameFollower { leader: Some(leader) } => format!("{node} follows {leader} in term {term}"),
        EventKind::BecameFollower { leader: None } => format!("{node} is in term {term} and waits for a leader"),
        EventKind::SteppedDown { why: reason } => stepped_down(node, event, *reason),
        EventKind::Voted { candidate } => {
            format!("{node} votes for {} in term {term}", self_or(node, *candidate))
        }
        EventKind::VoteRefused { candidate, pre, why: reason } => refused(node, event, *candidate, *pre, *reason),
        EventKind::Truncated { from, to } => truncated(node, *from, *to),
        EventKind::Committed { index } => {
            format!("{node} commits up to entry {index}: a majority holds it on disk")
        }
        EventKind::PeerRejected { peer, next } => {
            format!("{node} finds that {peer}'s log differs from its own, and tries again from entry {next}")
        }
        EventKind::PeerMode { peer, mode: ProgressMode::Snapshot } => {
            format!("{node} sends {peer} a snapshot: its log no longer has the entries that {peer} needs")
        }
        EventKind::PeerRestarted { peer, epoch } => {
            format!("{node} sees that {peer} has restarted (epoch {epoch})")
        }
        EventKind::PeerLostData { peer, had, has } => {
            format!("{peer} has lost entries that it had acknowledged to {node}: it had {had} and has {has}")
        }
        // Traces do not state the size.
        EventKind::SnapshotTaken { last, size_bytes: 0 } => {
            format!("{node} has written a snapshot of its state at entry {}", last.index)
        }
        EventKind::SnapshotTaken { last, size_bytes } => {
            format!("{node} has written a snapshot of its state at entry {} ({}, §7)", last.index, size(*size_bytes))
        }
        EventKind::SnapshotReceived { last } => {
            format!("{node} has received the whole snapshot up to entry {} and writes it to its disk", last.index)
        }
        EventKind::SnapshotInstalled { last } => {
            format!("{node} has replaced its log and its state with the snapshot up to entry {}", last.index)
        }
        EventKind::Compacted { first } => {
            format!("{node} removes its log before entry {first}: the snapshot covers it")
        }
        EventKind::Ignored { from, message, why: reason } => ignored(node, *from, *message, *reason),
        kind => describe_rare_event(node, kind),
    }
}

fn describe_rare_event(node: NodeId, kind: &EventKind) -> String {
    match kind {
        EventKind::Quarantined => {
            format!(
                "{node} may have lost part of its log: it does not campaign or count toward a majority until a \
                 leader repairs it"
            )
        }
        EventKind::QuarantineLeft => {
            format!("{node} leaves quarantine: its log is complete, so it votes and counts toward a majority again")
        }
        EventKind::MembersChanged { configuration } => members_changed(node, configuration),
        EventKind::Removed { index } => {
            format!("{node} was removed from the cluster by entry {index}: it no longer takes part")
        }
        EventKind::SnapshotDamaged { last } => {
            format!("{node} finds that its snapshot at entry {} is damaged, and takes a new snapshot", last.index)
        }
        EventKind::TransferStarted { to } => {
            format!("{node} transfers leadership to {to}; new commands wait for the transfer")
        }
        EventKind::TransferFailed { to } => format!("{node}: the leadership transfer to {to} timed out"),
        EventKind::StateDisputed { index } => {
            format!("the state of {node} differs from its leader's after entry {index}: the minority will stop")
        }
        EventKind::Violated { evidence } => format!("{node} stops: safety violation: {}", safe(evidence)),
        kind => safe(&kind.to_string()),
    }
}

fn members_changed(node: NodeId, configuration: &Configuration) -> String {
    if configuration.members_since() < configuration.index() {
        let version = configuration.log_version();
        return format!("{node} now uses entries of version {version}: all members support them");
    }
    let list = |nodes: &[NodeId]| nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let voters = list(configuration.voters());
    let learners = match configuration.learners() {
        [] => String::new(),
        learners => format!(", learners {}", list(learners)),
    };
    if configuration.is_joint() {
        let before = list(configuration.outgoing());
        return format!("{node} needs two majorities now: of {before} and of {voters}{learners}");
    }
    format!("{node} now uses these voters: {voters}{learners}")
}

fn describe_log(last: LogPosition, snapshot: Index) -> String {
    match (last.index, snapshot) {
        (Index::ZERO, _) => "an empty log".to_owned(),
        (index, Index::ZERO) => format!("a log up to entry {index} of term {}", last.term),
        (index, _) => format!("a log up to entry {index} of term {}, a snapshot up to {snapshot}", last.term),
    }
}

fn truncated(node: NodeId, from: Index, to: Index) -> String {
    if from == to {
        format!("{node} removes entry {from}, which conflicts with its leader's log")
    } else {
        format!("{node} removes entries {from}..{to}, which conflict with its leader's log")
    }
}

fn ignored(node: NodeId, from: NodeId, message: MessageKind, cause: IgnoreReason) -> String {
    let reason = match cause {
        IgnoreReason::NotAMember => format!("{from} is no longer a member"),
        IgnoreReason::Malformed => "it is malformed".to_owned(),
        IgnoreReason::Corrupt => "its checksum is wrong".to_owned(),
        other => other.to_string(),
    };
    format!("{node} ignores {message} from {from}: {reason}")
}

fn self_or(node: NodeId, other: NodeId) -> String {
    if node == other { "itself".into() } else { other.to_string() }
}

const fn is_follower_cause(cause: Cause) -> bool {
    matches!(
        cause,
        Cause::Message { kind: MessageKind::Heartbeat | MessageKind::AppendEntries | MessageKind::InstallSnapshot, .. }
            | Cause::Boot
            | Cause::Machine
    )
}

const fn is_pre_vote_reply(cause: Cause) -> bool {
    matches!(cause, Cause::Message { kind: MessageKind::PreVoteReply, .. })
}

const fn is_vote_request(cause: Cause) -> bool {
    matches!(cause, Cause::Message { kind: MessageKind::RequestVote | MessageKind::TransferVote, .. })
}

fn stepped_down(node: NodeId, event: &Event, reason: StepDownReason) -> String {
    let term = event.term;
    match reason {
        StepDownReason::HigherTerm => format!("{node} steps down: it saw the newer term {term}"),
        StepDownReason::LostQuorum => {
            format!("{node} steps down: no majority responded within an election timeout")
        }
        StepDownReason::DiskStalled => {
            format!("{node} steps down: its disk is not responding, and the other nodes form a majority")
        }
        StepDownReason::HandedOver => format!("{node} steps down: it has transferred leadership"),
        StepDownReason::NotAVoter => {
            format!("{node} steps down: it is no longer a voter in the committed configuration")
        }
        StepDownReason::LeaderExists => {
            let leader = match event.cause {
                Cause::Message { from, .. } => from.to_string(),
                Cause::Boot | Cause::Tick | Cause::Client(_) | Cause::Disk { .. } | Cause::Machine => "another".into(),
            };
            format!("{node} gives up its election: {leader} leads term {term}")
        }
    }
}

fn refused(node: NodeId, event: &Event, candidate: NodeId, pre: bool, cause: VoteRefusal) -> String {
    let term = event.term;
    let reason = match cause {
        VoteRefusal::OldTerm => format!("the request is from a term before {term}"),
        VoteRefusal::AlreadyVoted(other) => format!("it has voted for {} in term {term}", self_or(node, other)),
        VoteRefusal::LogBehind => "its own log is newer".into(),
        VoteRefusal::HearsLeader(leader) if leader == node => "it is the leader itself".into(),
        VoteRefusal::HearsLeader(leader) => format!("it is still in contact with its leader {leader}"),
        VoteRefusal::Quarantined => "it may have lost part of its log".into(),
        VoteRefusal::JustStarted => "it has just started, and a leader may still hold a lease".into(),
    };
    let text = if pre { "pre-vote" } else { "vote" };
    format!("{node} refuses {candidate} its {text}: {reason}")
}

fn describe_lost_election(term: Term, votes: &[(NodeId, usize)], needed: usize) -> String {
    let counts: Vec<_> = votes.iter().map(|(node, count)| format!("{node} got {count}")).collect();
    let what = if votes.len() > 1 { "the vote is split" } else { "too few votes" };
    format!("nobody wins term {term}: {what}, {} of the {needed} needed", counts.join(" and "))
}

/// Describes the time between two leaders, as far as logs show it.
pub(crate) fn describe_leaderless(at_least: Option<ClusterDuration>) -> String {
    match at_least {
        Some(ClusterDuration::ZERO) => "leader replaced".to_owned(),
        Some(lasted) => format!("no leader for at least {}", duration(lasted)),
        None => "no known leader".to_owned(),
    }
}
