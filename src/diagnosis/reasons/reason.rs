//! The data types of a diagnosis. All names and numbers in them come from node reports.

use std::time::Duration;

use crate::diagnosis::outage_causes::Cost;
use crate::diagnosis::verdict::Verdict;
use crate::diagnosis::{Kind, Subject};
use crate::model::{AlarmKind, Cause, ConnectFailure, DatabaseSize, LinkRule, LoggedOutage, OutagePhases, RefusalCode};
use crate::raft::event::{StepDownReason, VoteRefusal};
use crate::raft::{Index, NodeId, Term};
use crate::util::time::{ClusterDuration, Span};
use crate::util::units::percent;

/// A problem that keeps a node from replicating, voting or serving clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeProblem {
    /// The node's process has exited.
    Down,
    /// The node was added to the configuration but has never joined.
    NotJoined,
    /// The node was paused deliberately.
    Paused,
    Sealed,
    Halted,
    /// The node is opening its storage.
    Starting,
    /// Neither this console nor a leader has recent information about the node.
    NoData,
    /// Neither this console nor any peer can reach the node.
    Unreachable {
        failure: ConnectFailure,
        /// The time since the node last responded to its leader, if known.
        silence: Option<ClusterDuration>,
    },
    /// This console cannot query the node, and no other member reports on it.
    Unknown,
    /// This console cannot query the node, and the other members have lost contact with it.
    Lost,
    /// The engine's API reports a problem with the node.
    Reported(Cause),
    /// An alarm explains why the node cannot communicate with its peers.
    Excluded {
        kind: AlarmKind,
        /// The peers that refuse the node, or that it refuses.
        by: Vec<NodeId>,
    },
    /// The node is running, but its links to and from the leader are both blocked.
    Isolated {
        leader: NodeId,
    },
    /// A link in a polled cluster drops all messages.
    Blocked {
        from: NodeId,
        to: NodeId,
    },
    /// The node is running without a leader, although the other nodes have one.
    Leaderless,
    /// Reads through the node fail or get no response.
    NotServing,
    /// The node's data differs from the majority's.
    Diverged,
    /// Another cluster responds at the node's address.
    OtherCluster,
    /// The node has entries to write, but has completed no sync for `duration`.
    DiskStuck {
        duration: ClusterDuration,
    },
    /// The node's disk is slow.
    SlowSync {
        latency: Duration,
        /// Whether `latency` is the p99 of the sync times, and not their median.
        is_p99: bool,
    },
    /// The node has restarted repeatedly in the last minute.
    Restarts {
        times: usize,
    },
    /// Messages to or from the node often arrive late.
    Late {
        is_inbound: bool,
    },
    /// An injected fault drops all messages on a link.
    Cut {
        from: NodeId,
        to: NodeId,
        /// Whether the opposite direction is cut too.
        is_two_way: bool,
        /// The command that injected the fault, if only one can be meant.
        fault: Option<String>,
    },
    /// A link drops all messages although no fault is injected.
    Broken {
        from: NodeId,
        to: NodeId,
    },
    /// The node does not respond to its leader, for no known reason.
    Silent {
        /// The cluster time since the node's last response.
        duration: ClusterDuration,
    },
    /// The node may have lost part of its log, so it does not count toward a quorum.
    Quarantined,
    /// Writes to the node's disk are slow.
    Disk {
        /// The duration of a disk write, in cluster time.
        duration: ClusterDuration,
        /// Whether an injected fault blocks all writes to the disk.
        is_stalled: bool,
    },
    /// The node is receiving a snapshot.
    Snapshot {
        /// The percentage of the snapshot received so far.
        percent: u64,
    },
    /// An injected fault degrades a link.
    Link {
        from: NodeId,
        to: NodeId,
        /// The first active fault rule on the link.
        rule: LinkRule,
    },
    /// The leader is still searching for the last entry on which both logs agree.
    Probing {
        /// An upper bound on the number of missing entries.
        entries: u64,
    },
    /// The flow-control window is full, so the leader waits for the node's acknowledgments.
    WindowFull {
        /// The number of entries that the node lacks.
        entries: u64,
    },
    /// The node is catching up with the leader.
    Behind {
        /// The number of entries that the node lacks.
        entries: u64,
        /// The estimated cluster time until the node has caught up.
        remaining: Option<ClusterDuration>,
    },
    /// The node's state machine lags behind its commit index.
    Applying {
        /// The number of committed entries not yet applied.
        entries: u64,
    },
}

/// The voter set that lacks a majority.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VoterSet {
    /// The only voter set of a configuration that is not joint.
    #[default]
    All,
    /// The outgoing voters of a joint configuration.
    Old,
    /// The incoming voters of a joint configuration.
    New,
}

/// An election that the previous leader caused itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Handover {
    /// The term that `to` won.
    pub term: Term,
    pub from: NodeId,
    pub to: NodeId,
    pub kind: HandoverKind,
}

/// How a leader made way for the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HandoverKind {
    /// It handed over, and is not known to have stopped.
    Transfer,
    /// It was asked to stop, and handed over first.
    BeforeShutdown,
    /// It was asked to stop, and did not hand over.
    Shutdown,
}

/// The diagnosis of a cluster, node, link or log entry.
#[derive(Clone, Debug, PartialEq)]
pub enum Reason {
    Healthy {
        verdict: Verdict,
        /// The problems of individual nodes, which do not block writes.
        problems: Vec<(NodeId, NodeProblem)>,
    },
    /// The cluster works, but some configured endpoints are not members and may form another
    /// cluster.
    EndpointsDisagree {
        verdict: Verdict,
    },
    /// The node is up and has all entries.
    UpToDate {
        node: NodeId,
    },
    Committed {
        index: Index,
    },
    /// The requested index is beyond the end of the leader's log.
    NotWritten {
        index: Index,
        /// The leader's last log index.
        last: Index,
    },
    NoSuchNode {
        node: NodeId,
    },
    /// The cluster's clock is stopped.
    ClockStopped,
    /// No node has reported to this console for a while, or ever.
    NoReports {
        /// The connection error, if it is the same for all nodes.
        cause: Option<String>,
    },
    /// The node is healthy, but this console cannot reach it.
    UnreachableFromConsole {
        node: NodeId,
        cause: Option<String>,
    },
    /// No entry is being committed, and the reports do not show whether any are pending.
    NotMeasured,
    /// An alarm makes the cluster refuse writes.
    BlockedByAlarm {
        node: NodeId,
        kind: AlarmKind,
        text: String,
        database: Option<DatabaseSize>,
    },
    /// The reachable nodes have no leader and do not report the voter list.
    NoKnownPeers {
        nodes: Vec<NodeId>,
    },
    /// Fewer than a majority of the voters are running.
    TooFewRunning {
        voter_set: VoterSet,
        running: usize,
        total: usize,
        /// The quorum size.
        needed: usize,
        /// The voters that are not running, each with its problem.
        problems: Vec<(NodeId, NodeProblem)>,
    },
    /// No node has two-way connections to a majority.
    Partitioned {
        /// The quorum size.
        needed: usize,
        /// The descriptions of the active injected faults.
        faults: Vec<String>,
        /// The nodes on each side of the partition. They are listed only if no fault is injected.
        groups: Vec<Vec<NodeId>>,
        /// The voters that are not running, each with its problem.
        problems: Vec<(NodeId, NodeProblem)>,
    },
    /// The leader reaches too few voters to commit.
    LeaderCutOff {
        leader: NodeId,
        term: Option<Term>,
        voter_set: VoterSet,
        /// The number of voters that the leader reaches, including itself.
        reaches: usize,
        /// The quorum size.
        needed: usize,
        /// The voters that the leader cannot reach, each with its problem.
        problems: Vec<(NodeId, NodeProblem)>,
    },
    /// An election is in progress.
    Electing {
        candidate: NodeId,
        /// Whether the candidate is in the pre-vote phase.
        pre_vote: bool,
        /// The number of votes granted, including the candidate's own.
        votes: usize,
        /// The quorum size.
        needed: usize,
        /// Voters that have not answered.
        silent: Vec<NodeId>,
    },
    /// A candidate cannot win because too many voters have refused it.
    VotesRefused {
        candidate: NodeId,
        /// Whether the candidate is in the pre-vote phase.
        pre_vote: bool,
        /// The refusing voters, each with its reason.
        by: Vec<(NodeId, VoteRefusal)>,
    },
    /// A node that had campaigned alone has returned, and its term has deposed the leader (thesis 9.6).
    Disrupted {
        node: NodeId,
        leader: NodeId,
        term: Term,
    },
    /// Several elections in a row have had no winner.
    SplitVotes {
        /// How many elections had no winner.
        elections: u32,
    },
    /// Elections fail because messages between voters are lost or late.
    VotesLate {
        /// The nodes with faulty links.
        problems: Vec<(NodeId, NodeProblem)>,
    },
    /// The node with the newest log cannot lead, and refuses to vote for the others (§5.4.1).
    NewestLogCannotLead {
        newest: NodeId,
        /// The last index of the newest log.
        last: Index,
        /// The nodes that could lead if their logs were up to date.
        lagging: Vec<NodeId>,
        /// The problems that keep the node with the newest log from leading.
        problems: Vec<(NodeId, NodeProblem)>,
    },
    /// Too few voters can vote, or none is eligible as a candidate.
    NoViableCandidate {
        /// The voters that cannot participate, each with its problem.
        problems: Vec<(NodeId, NodeProblem)>,
    },
    /// Several leaders in a row have stepped down soon after their election.
    LeadersStepDown {
        /// The most recent leader that stepped down.
        leader: NodeId,
        term: Term,
        cause: StepDownReason,
        /// The number of consecutive leaders that stepped down.
        times: usize,
        /// The nodes with faulty links or disks.
        problems: Vec<(NodeId, NodeProblem)>,
    },
    /// There is no leader, because persisting a vote takes longer than the election timeout.
    VotesWaitForDisk {
        /// The nodes with slow disks.
        problems: Vec<(NodeId, NodeProblem)>,
    },
    /// There is no leader, and no election has started yet.
    NoLeader {
        /// Voters that did not report.
        not_reporting: Vec<NodeId>,
    },
    /// All voters respond and an election is overdue, but the cause is unknown.
    NoLeaderUnexplained,
    /// An entry is not yet stored on a majority.
    NotReplicated {
        voter_set: VoterSet,
        /// The index of the uncommitted entry.
        index: Index,
        /// The number of voters that have stored the entry.
        have: usize,
        /// The quorum size.
        needed: usize,
        /// The voters that lack the entry, each with its problem.
        problems: Vec<(NodeId, NodeProblem)>,
    },
    /// An entry from an earlier term commits only together with one from the current term (§5.4.2).
    EarlierTerm {
        index: Index,
        term: Term,
        /// The first entry of the leader's own term.
        term_start: Index,
        /// The number of voters that have stored the first entry of the current term.
        have: usize,
        /// The quorum size.
        needed: usize,
        /// The voters that lack the entry, each with its problem.
        problems: Vec<(NodeId, NodeProblem)>,
    },
    /// An entry is stored on a majority, and the leader is about to commit it.
    Committing {
        index: Index,
    },
    /// An uncommitted entry was overwritten by a later leader, or will be.
    Replaced {
        index: Index,
        /// The node that held or still holds the old entry.
        node: NodeId,
        /// The leader that overwrites the entry.
        by: Option<NodeId>,
        /// The term of the leader that overwrites the entry.
        term: Term,
        /// Whether the entry has already been overwritten.
        is_gone: bool,
    },
    /// A stale leader does not yet know about the leader of a newer term.
    Deposed {
        node: NodeId,
        term: Term,
        /// The current leader.
        leader: NodeId,
        newer: Term,
        /// The first index in the stale leader's log that will be overwritten.
        from: Option<Index>,
    },
    /// More than one node claims to be leader.
    TwoLeaders {
        /// The leader of the newest term.
        leader: NodeId,
        term: Term,
        /// The stale leaders, as `(node, term, time left)`. The time is an upper bound until the
        /// node steps down.
        stale: Vec<(NodeId, Term, ClusterDuration)>,
    },
    /// Reads wait for the first commit of a new leader (§8).
    ReadsNeedCommit {
        leader: NodeId,
        term: Term,
    },
    /// Reads are served normally.
    ReadsOk {
        /// The number of reads in progress.
        waiting: usize,
    },
    /// The leader refuses commands because its backlog is too large.
    Busy {
        leader: NodeId,
        /// The total size of the uncommitted entries.
        bytes: u64,
        /// The nodes that cause the backlog, each with its problem.
        problems: Vec<(NodeId, NodeProblem)>,
    },
    /// Commands wait for a leadership transfer to finish.
    TransferInProgress {
        leader: NodeId,
        to: NodeId,
    },
    /// Commands are accepted, but further membership changes must wait for the current one.
    MembershipChanging {
        index: Index,
    },
    /// Commands are accepted.
    CommandsAccepted,
    /// The leader has changed more than once recently.
    LeaderFlapping {
        /// The number of leader changes.
        times: usize,
        /// The cluster time over which the leader changes occurred.
        within: ClusterDuration,
        /// The reason for the most recent step-down, if known.
        cause: Option<StepDownReason>,
        /// The nodes with faulty links or disks.
        problems: Vec<(NodeId, NodeProblem)>,
        /// The changes that the previous leader caused itself.
        handovers: Vec<Handover>,
    },
    /// The leadership is stable.
    LeaderStable {
        leader: NodeId,
        /// Set if the previous leader caused the election itself.
        handover: Option<Handover>,
        /// Whether `lasted` is only a lower bound, because the election preceded the session.
        at_least: bool,
        /// The highest number of leader changes that any member's process has counted, and that
        /// process's uptime.
        counted: Option<(u64, ClusterDuration)>,
        /// The cluster time since the leader was elected.
        lasted: ClusterDuration,
    },
    /// The cluster tolerates `spare` more node failures.
    FaultTolerance {
        spare: usize,
        /// The nodes whose failure would stop writes. Empty if any single failure is tolerated.
        critical: Vec<NodeId>,
    },
    /// The session observed a write outage.
    Interrupted {
        outage: OutagePhases,
        cause: Box<Self>,
        is_lower_bound: bool,
    },
    /// The servers' logs show a period without a leader.
    LoggedOutage(LoggedOutage),
    /// The cause of a past outage was these incidents.
    Incidents {
        cost: Cost,
        texts: Vec<String>,
    },
    /// The cause of a past outage was a planned change of leader.
    HandedOver {
        from: NodeId,
        to: NodeId,
    },
    /// The cause of a past outage was the loss of its leader.
    LeaderLost {
        leader: NodeId,
        problems: Vec<(NodeId, NodeProblem)>,
    },
    /// The nodes' event journals show an outage that ended before this session began.
    InterruptedEarlier {
        at_least: ClusterDuration,
        ended_ago: ClusterDuration,
        old_leader: NodeId,
        /// Why the old leader stepped down, if its journal records that.
        cause: Option<StepDownReason>,
        new_leader: NodeId,
        term: Term,
    },
    /// The session has observed no outage.
    NeverInterrupted {
        /// Whether journals cover the time before this session.
        has_journals: bool,
        /// The cluster time for which the session has observed the cluster.
        lasted: ClusterDuration,
    },
    /// The link delivers messages.
    LinkOpen {
        from: NodeId,
        to: NodeId,
        /// The round-trip time measured by probes.
        round_trip: Option<ClusterDuration>,
    },
    /// The link's state is unknown, because it is idle or has no byte counters.
    LinkUnknown {
        from: NodeId,
        to: NodeId,
    },
    /// Writes are delayed, but the cause is unknown because the leader does not report to the
    /// console.
    LeaderNotReporting {
        /// The leader according to its followers.
        leader: Option<NodeId>,
    },
    /// One or more nodes are down, lagging or otherwise unhealthy.
    NodeBehind {
        problems: Vec<(NodeId, NodeProblem)>,
    },
}

impl NodeProblem {
    /// Returns the kind of the finding that reports this problem.
    pub(crate) const fn kind(&self) -> Kind {
        match self {
            Self::Down => Kind::Down,
            Self::NotJoined => Kind::NotJoined,
            Self::Paused => Kind::Paused,
            Self::Sealed => Kind::Sealed,
            Self::Halted => Kind::Halted,
            Self::Starting => Kind::Starting,
            Self::NoData | Self::Unknown => Kind::NoData,
            Self::Unreachable { .. } | Self::Lost => Kind::Unreachable,
            Self::Reported(cause) => cause.kind(),
            Self::Excluded { .. } => Kind::Excluded,
            Self::Isolated { .. } => Kind::Isolated,
            Self::Blocked { .. } | Self::Broken { .. } => Kind::LinkDown,
            Self::Cut { .. } | Self::Link { .. } => Kind::LinkFault,
            Self::Leaderless => Kind::NoLeader,
            Self::NotServing => Kind::NotServing,
            Self::Diverged => Kind::Diverged,
            Self::OtherCluster => Kind::OtherCluster,
            Self::DiskStuck { .. } | Self::Disk { is_stalled: true, .. } => Kind::DiskStuck,
            Self::SlowSync { .. } | Self::Disk { .. } => Kind::SlowDisk,
            Self::Restarts { .. } => Kind::Restarts,
            Self::Late { .. } => Kind::SlowNetwork,
            Self::Silent { .. } => Kind::Silent,
            Self::Quarantined => Kind::Quarantined,
            Self::Snapshot { .. }
            | Self::Probing { .. }
            | Self::WindowFull { .. }
            | Self::Behind { .. }
            | Self::Applying { .. } => Kind::CatchingUp,
        }
    }

    /// Returns what is at fault if `node` has this problem.
    pub(crate) const fn subject(&self, node: NodeId) -> Subject {
        match *self {
            Self::Blocked { from, to }
            | Self::Broken { from, to }
            | Self::Cut { from, to, .. }
            | Self::Link { from, to, .. } => Subject::Link { from, to },
            _ => Subject::Member(node),
        }
    }

    /// Returns the stable name used in JSON output.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Down | Self::NotJoined => "down",
            Self::Paused => "paused",
            Self::Sealed => "sealed",
            Self::Halted => "halted",
            Self::Starting => "starting",
            Self::Reported(cause) => cause.name(),
            Self::Unknown | Self::NoData | Self::Unreachable { silence: None, .. } => "unheard",
            Self::Excluded { .. } => "excluded",
            Self::Diverged => "diverged",
            Self::OtherCluster => "other-cluster",
            Self::Leaderless => "no-leader",
            Self::NotServing => "not-serving",
            Self::Restarts { .. } => "restarts",
            Self::Late { .. } => "late",
            Self::Cut { .. } => "cut",
            Self::Broken { .. } | Self::Blocked { .. } | Self::Isolated { .. } => "broken",
            Self::Lost | Self::Silent { .. } | Self::Unreachable { .. } => "silent",
            Self::Quarantined => "quarantined",
            Self::Disk { .. } | Self::DiskStuck { .. } | Self::SlowSync { .. } => "disk",
            Self::Snapshot { .. } => "snapshot",
            Self::Link { .. } => "link",
            Self::Probing { .. } => "probing",
            Self::WindowFull { .. } => "window",
            Self::Behind { .. } => "behind",
            Self::Applying { .. } => "applying",
        }
    }

    /// Creates a `Snapshot` problem for a transfer that has sent `sent` of `all` bytes.
    pub(super) fn snapshot((sent, all): (u64, u64)) -> Self {
        Self::Snapshot { percent: percent(sent, all) }
    }

    /// Returns the time that the problem's text shows, or 0 if there is none. Only a sync is timed
    /// in real time, so problems of different kinds cannot be compared.
    pub(crate) fn displayed_us(&self) -> u64 {
        match self {
            Self::Silent { duration } | Self::Disk { duration, .. } | Self::DiskStuck { duration } => duration.micros(),
            Self::SlowSync { latency, .. } => latency.micros(),
            _ => 0,
        }
    }
}

impl Reason {
    /// Returns the stable name used in JSON output.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Healthy { .. } => "good",
            Self::EndpointsDisagree { .. } => "endpoints-disagree",
            Self::UpToDate { .. } => "in-step",
            Self::Committed { .. } => "committed",
            Self::NotWritten { .. } => "not-written",
            Self::NoSuchNode { .. } => "no-such-node",
            Self::ClockStopped => "clock-stopped",
            Self::NoReports { .. } => "view-lost",
            Self::UnreachableFromConsole { .. } => "only-here",
            Self::NotMeasured => "not-measured",
            Self::BlockedByAlarm { .. } => "refuses",
            Self::NoKnownPeers { .. } => "alone",
            Self::TooFewRunning { .. } => "too-few-run",
            Self::Partitioned { .. } => "apart",
            Self::LeaderCutOff { .. } => "leader-cut-off",
            Self::Electing { .. } => "electing",
            Self::VotesRefused { .. } => "votes-refused",
            Self::Disrupted { .. } => "disrupted",
            Self::SplitVotes { .. } => "split-votes",
            Self::VotesLate { .. } => "votes-late",
            Self::NewestLogCannotLead { .. } => "newest-away",
            Self::NoViableCandidate { .. } => "nobody-can-win",
            Self::LeadersStepDown { .. } => "leaders-step-down",
            Self::VotesWaitForDisk { .. } => "votes-wait",
            Self::NoLeader { .. } | Self::NoLeaderUnexplained => "no-leader",
            Self::NotReplicated { .. } => "not-replicated",
            Self::EarlierTerm { .. } => "earlier-term",
            Self::Committing { .. } => "committing",
            Self::Replaced { .. } => "replaced",
            Self::Deposed { .. } => "deposed",
            Self::TwoLeaders { .. } => "two-leaders",
            Self::ReadsNeedCommit { .. } => "reads-need-commit",
            Self::ReadsOk { .. } => "reads-flow",
            Self::Busy { .. } => "busy",
            Self::TransferInProgress { .. } => "hands-over",
            Self::MembershipChanging { .. } => "members-change",
            Self::CommandsAccepted => "nothing-refused",
            Self::LeaderFlapping { .. } => "leaders-change",
            Self::LeaderStable { .. } => "leader-stays",
            Self::FaultTolerance { .. } => "may-fail",
            Self::Interrupted { .. }
            | Self::InterruptedEarlier { .. }
            | Self::Incidents { .. }
            | Self::HandedOver { .. }
            | Self::LeaderLost { .. }
            | Self::LoggedOutage(_) => "interrupted",
            Self::NeverInterrupted { .. } => "never-interrupted",
            Self::LinkOpen { .. } => "link-open",
            Self::LinkUnknown { .. } => "link-unknown",
            Self::LeaderNotReporting { .. } => "leader-unheard",
            Self::NodeBehind { .. } => "node-behind",
        }
    }

    /// Returns an error code if the requested node or entry does not exist.
    pub(crate) const fn refusal(&self) -> Option<RefusalCode> {
        match self {
            Self::NoSuchNode { .. } => Some(RefusalCode::UnknownNode),
            Self::NotWritten { .. } => Some(RefusalCode::OutOfBounds),
            _ => None,
        }
    }

    /// Whether the diagnosis describes a healthy state.
    pub(crate) const fn is_healthy(&self) -> bool {
        matches!(
            self,
            Self::Healthy { .. }
                | Self::UpToDate { .. }
                | Self::Committed { .. }
                | Self::ReadsOk { .. }
                | Self::CommandsAccepted
                | Self::LeaderStable { .. }
                | Self::NeverInterrupted { .. }
                | Self::LinkOpen { .. }
        )
    }

    /// Whether the condition is likely to resolve unaided, as an election in progress does.
    pub(crate) const fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Electing { .. }
                | Self::VotesRefused { .. }
                | Self::Disrupted { .. }
                | Self::SplitVotes { .. }
                | Self::NoLeader { .. }
                | Self::LeaderNotReporting { .. }
                | Self::Committing { .. }
                | Self::TransferInProgress { .. }
        )
    }

    /// Returns the nodes named in the diagnosis, each with its problem.
    pub(crate) fn problems(&self) -> &[(NodeId, NodeProblem)] {
        match self {
            Self::Healthy { problems, .. }
            | Self::TooFewRunning { problems, .. }
            | Self::Partitioned { problems, .. }
            | Self::LeaderCutOff { problems, .. }
            | Self::LeaderLost { problems, .. }
            | Self::NotReplicated { problems, .. }
            | Self::EarlierTerm { problems, .. }
            | Self::Busy { problems, .. }
            | Self::NewestLogCannotLead { problems, .. }
            | Self::NoViableCandidate { problems }
            | Self::LeadersStepDown { problems, .. }
            | Self::LeaderFlapping { problems, .. }
            | Self::VotesLate { problems }
            | Self::VotesWaitForDisk { problems }
            | Self::NodeBehind { problems } => problems,
            Self::Interrupted { cause: reason, .. } => reason.problems(),
            _ => &[],
        }
    }
}
