//! Why writes wait, a node is behind or an entry is not committed, as data.
//!
//! Kept true: names and numbers are those that nodes reported.
//! Not here: which reason it is (`explain.rs`), its sentence (`words.rs`).

use super::verdict::Verdict;
use crate::model::{AlarmKind, Cause, ConnectFailure, DatabaseSize, LinkRule, OutageParts};
use crate::raft::event::{StepDownReason, VoteRefusal};
use crate::raft::{Index, NodeId, Term};
use crate::util::units::percent;

/// Why a node's copy of the log is missing where it is needed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hold {
    /// Its process has ended.
    Down,
    /// It was added, and has never joined.
    NotJoined,
    /// It was frozen on purpose.
    Paused,
    Sealed,
    Halted,
    /// It opens its store.
    Starting,
    /// Neither this console nor a leader hears it.
    Unheard,
    /// The console cannot reach it, and no other node hears it.
    Unreachable {
        failure: ConnectFailure,
        /// For how long its leader has not heard it, if a leader says so.
        silent_us: Option<u64>,
    },
    /// This console cannot ask it, and no other member reports on it.
    Unknown,
    /// This console cannot ask it, and the other members have lost contact with it.
    Lost,
    /// The engine's replies show this problem.
    Reported(Cause),
    /// An alarm explains why it cannot talk to its peers.
    Excluded {
        kind: AlarmKind,
    },
    /// It runs, and nothing passes between it and the leader in either direction.
    Isolated {
        leader: NodeId,
    },
    /// Like `Broken`, in a cluster into which no faults can be injected.
    Blocked {
        from: NodeId,
        to: NodeId,
    },
    /// It runs, and has no leader although the others do.
    Leaderless,
    /// Reads through it fail, or get no answer.
    NotServing,
    /// Its data differs from the majority's.
    Diverged,
    /// Another cluster responds at its address.
    OtherCluster,
    /// It has completed no sync for so long, in microseconds, although it has entries to write.
    DiskStuck {
        for_us: u64,
    },
    /// Its median sync takes so long, in microseconds.
    SlowSync {
        us: u64,
    },
    /// It has restarted so often in the last minute.
    Restarts {
        times: usize,
    },
    /// Messages to it, or from it, often arrive late.
    Late {
        is_inbound: bool,
    },
    /// Nothing passes from one node to the other.
    Cut {
        from: NodeId,
        to: NodeId,
    },
    /// Nothing passes from one node to the other, and no fault explains it.
    Broken {
        from: NodeId,
        to: NodeId,
    },
    /// The leader has not heard it, and no fault that is known explains that.
    Silent {
        /// For so long, in microseconds of cluster time.
        for_us: u64,
    },
    /// It may have lost a part of its log, so its copies do not count.
    Quarantined,
    /// A write takes long on its disk.
    Disk {
        /// So long, in microseconds of cluster time.
        for_us: u64,
        /// An injected fault blocks all its writes.
        is_stalled: bool,
    },
    /// It is being sent a snapshot.
    Snapshot {
        /// How much of it has arrived, in percent.
        percent: u64,
    },
    /// Something is done to the link from one node to the other.
    Link {
        from: NodeId,
        to: NodeId,
        /// The first rule that is in force on it.
        rule: LinkRule,
    },
    /// Its leader still looks for the place where the logs agree.
    Probing {
        /// How many entries it lacks at most.
        entries: u64,
    },
    /// Its leader sends no more until it has acknowledged what it was sent.
    Window {
        /// How many it lacks.
        entries: u64,
    },
    /// Entries are on their way.
    Behind {
        /// How many it lacks.
        entries: u64,
        /// When it will have them if it goes on like this, in microseconds of cluster time.
        left_us: Option<u64>,
    },
    /// It has the entries, and its state machine is busy with them.
    Applying {
        /// How many it has not applied.
        entries: u64,
    },
}

/// Which voters a majority is missing of.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Half {
    /// There is one set of voters.
    #[default]
    Whole,
    /// Voters change: those before the change.
    Old,
    /// Voters change: those after it.
    New,
}

/// Why something is as it is.
#[derive(Clone, Debug, PartialEq)]
pub enum Reason {
    Good {
        verdict: Verdict,
        /// Voters that could not acknowledge any, and why.
        missing: Vec<(NodeId, Hold)>,
    },
    /// This cluster works, but some endpoints belong to another one, or it is too small for them.
    EndpointsDisagree { verdict: Verdict },
    /// A node is up and lacks nothing.
    InStep { node: NodeId },
    /// An entry is committed.
    Committed { index: Index },
    /// An entry is in no log.
    NotWritten {
        index: Index,
        /// The last that there is.
        last: Index,
    },
    /// There is no such node.
    NoSuchNode { node: NodeId },
    /// The cluster's clock stands still.
    ClockStopped,
    /// No node has reported to this console for a while, or ever.
    ViewLost {
        /// Why nodes cannot be reached, where that is the same for all.
        why: Option<String>,
    },
    /// A node works, and only this console does not hear it.
    OnlyHere { node: NodeId, why: Option<String> },
    /// The reports do not show whether entries wait, and none is being committed.
    NotMeasured,
    /// An alarm makes the cluster refuse writes.
    Refuses { node: NodeId, kind: AlarmKind, text: String, database: Option<DatabaseSize> },
    /// The nodes that report have no leader, and do not say who the voters are.
    Alone { nodes: Vec<NodeId> },
    /// A majority does not run.
    TooFewRun {
        half: Half,
        run: usize,
        of: usize,
        /// How many make a majority.
        needed: usize,
        /// Those that do not run, and why.
        missing: Vec<(NodeId, Hold)>,
    },
    /// No node has a way to a majority, in both directions.
    Apart {
        /// How many make a majority.
        needed: usize,
        /// The faults that cut links.
        faults: Vec<String>,
        /// The sides of a partition that no fault explains.
        groups: Vec<Vec<NodeId>>,
        /// Those that do not run, and why.
        missing: Vec<(NodeId, Hold)>,
    },
    /// A leader reaches too few nodes; it cannot commit.
    LeaderCutOff {
        leader: NodeId,
        term: Option<Term>,
        half: Half,
        /// How many voters it reaches, itself included.
        reaches: usize,
        /// How many make a majority.
        needed: usize,
        /// Those that it does not reach, and why.
        missing: Vec<(NodeId, Hold)>,
    },
    /// A node asks for votes.
    Electing {
        candidate: NodeId,
        /// It only asks whether it could win.
        pre_vote: bool,
        /// How many said yes, itself included.
        votes: usize,
        /// How many make a majority.
        needed: usize,
        /// Voters that have not answered.
        silent: Vec<NodeId>,
    },
    /// So many voters refuse a node that it cannot win.
    VotesRefused {
        candidate: NodeId,
        /// It only asks whether it could win.
        pre_vote: bool,
        /// Who refuses, and why.
        by: Vec<(NodeId, VoteRefusal)>,
    },
    /// Nodes stand against each other again and again, and none gets a majority.
    SplitVotes {
        /// How many elections had no winner.
        elections: u32,
    },
    /// Messages between voters are lost or late, so that no election comes to an end.
    VotesLate {
        /// Whose links have faults.
        missing: Vec<(NodeId, Hold)>,
    },
    /// Whoever has the newest log refuses the others, and cannot lead itself (§5.4.1).
    NewestAway {
        newest: NodeId,
        /// Its last entry.
        last: Index,
        /// Those that could lead otherwise, and lack it.
        lack: Vec<NodeId>,
        /// Why it cannot lead.
        missing: Vec<(NodeId, Hold)>,
    },
    /// Too few voters can take part in an election, or none may stand.
    NobodyCanWin {
        /// Those that cannot take part, and why.
        missing: Vec<(NodeId, Hold)>,
    },
    /// Leaders are elected and do not stay.
    LeadersStepDown {
        /// The last.
        leader: NodeId,
        term: Term,
        why: StepDownReason,
        /// How many terms ended like that.
        times: usize,
        /// Whose links or disks have faults.
        missing: Vec<(NodeId, Hold)>,
    },
    /// No node leads, and votes must be on disks that are slower than elections.
    VotesWait {
        /// Whose disks are slow.
        missing: Vec<(NodeId, Hold)>,
    },
    /// No node leads, and none asks for votes yet.
    NoLeader {
        /// Voters that did not report.
        unheard: Vec<NodeId>,
    },
    /// All voters respond, an election is overdue, and no rule explains that.
    NoLeaderUnexplained,
    /// An entry lacks copies.
    NotReplicated {
        half: Half,
        /// The first entry that waits.
        index: Index,
        /// How many copies count.
        have: usize,
        /// How many are needed.
        needed: usize,
        /// Who has none yet, and why.
        missing: Vec<(NodeId, Hold)>,
    },
    /// An entry of an earlier term counts only together with one of this term (§5.4.2).
    EarlierTerm {
        index: Index,
        term: Term,
        /// The first entry of the leader's own term.
        own: Index,
        /// How many copies of that count.
        have: usize,
        /// How many are needed.
        needed: usize,
        /// Who has none yet, and why.
        missing: Vec<(NodeId, Hold)>,
    },
    /// An entry has enough copies, and the leader is about to say so.
    Committing { index: Index },
    /// An entry that a node had was never committed: another leader's stands in its place, or will.
    Replaced {
        index: Index,
        /// Who had it, or still has it.
        node: NodeId,
        /// The leader whose entries replace it.
        by: Option<NodeId>,
        /// The term that it led.
        term: Term,
        /// It is gone already.
        is_gone: bool,
    },
    /// A node does not know yet that another one leads a newer term.
    Deposed {
        node: NodeId,
        term: Term,
        /// Who leads now.
        leader: NodeId,
        newer: Term,
        /// The first of its entries that will be replaced.
        from: Option<Index>,
    },
    /// More than one node calls itself leader.
    TwoLeaders {
        /// The one that counts.
        leader: NodeId,
        term: Term,
        /// The others with their terms, and when each steps down at the latest: in microseconds of cluster time.
        stale: Vec<(NodeId, Term, u64)>,
    },
    /// Reads wait for the first commit of a new leader (§8).
    ReadsNeedCommit { leader: NodeId, term: Term },
    /// No read waits for anything but its round.
    ReadsFlow {
        /// How many are under way.
        waiting: usize,
    },
    /// The leader refuses commands, as too many wait.
    Busy {
        leader: NodeId,
        /// Bytes that are not committed.
        bytes: u64,
        /// Who holds them back, and why.
        missing: Vec<(NodeId, Hold)>,
    },
    /// Commands wait while leadership moves.
    HandsOver { leader: NodeId, to: NodeId },
    /// Commands are taken; a change of the members has to wait for the one under way.
    MembersChange { index: Index },
    /// Commands are taken.
    NothingRefused,
    /// Leadership has moved more than once lately.
    LeadersChange {
        /// How often.
        times: usize,
        /// Since so long, in microseconds of cluster time.
        within_us: u64,
        /// Why leaders mostly stopped leading, where that is known.
        why: Option<StepDownReason>,
        /// Whose links or disks have faults.
        missing: Vec<(NodeId, Hold)>,
    },
    /// Leadership has not moved often lately.
    LeaderStays {
        leader: NodeId,
        /// It already led when the session began, and nobody says since when.
        at_least: bool,
        /// How many changes of leader a process has counted, and within how many microseconds since its start.
        counted: Option<(u64, u64)>,
        /// So long, in microseconds of cluster time.
        for_us: u64,
    },
    /// How many nodes may fail.
    MayFail {
        spare: usize,
        /// Nodes of which the next one that fails stops the writes; empty while any may fail.
        critical: Vec<NodeId>,
    },
    /// Writes did not go through for a while.
    Interrupted { outage: OutageParts, why: Box<Self> },
    /// The journals show an outage that ended before this session began.
    InterruptedEarlier {
        at_least_us: u64,
        ended_ago_us: u64,
        old_leader: NodeId,
        /// Why the old leader stepped down, if its journal says.
        cause: Option<StepDownReason>,
        new_leader: NodeId,
        term: Term,
    },
    /// Writes went through for as long as this session looks.
    NeverInterrupted {
        /// Whether journals cover the time before this session.
        has_journals: bool,
        /// So long, in microseconds of cluster time.
        for_us: u64,
    },
    /// A link works.
    LinkOpen {
        from: NodeId,
        to: NodeId,
        /// Of its probes, in microseconds.
        round_trip_us: Option<u64>,
    },
    /// Nothing is being sent on a link, or nobody counts what arrives.
    LinkUnknown { from: NodeId, to: NodeId },
    /// An entry is known to wait, and not who lacks it: its leader does not report.
    LeaderUnheard {
        /// Who leads, by its followers.
        leader: Option<NodeId>,
    },
    /// A node is not up, or behind.
    NodeBehind { missing: Vec<(NodeId, Hold)> },
}

impl Hold {
    /// Its name for programs; it never changes.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Down | Self::NotJoined => "down",
            Self::Paused => "paused",
            Self::Sealed => "sealed",
            Self::Halted => "halted",
            Self::Starting => "starting",
            Self::Reported(cause) => cause.name(),
            Self::Unknown | Self::Unheard | Self::Unreachable { silent_us: None, .. } => "unheard",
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
            Self::Window { .. } => "window",
            Self::Behind { .. } => "behind",
            Self::Applying { .. } => "applying",
        }
    }

    /// Progress of a snapshot.
    pub(super) fn snapshot((sent, all): (u64, u64)) -> Self {
        Self::Snapshot { percent: percent(sent, all) }
    }

    /// The longest time among holds of one kind.
    pub(super) const fn for_us(&self) -> u64 {
        match self {
            Self::Silent { for_us }
            | Self::Disk { for_us, .. }
            | Self::DiskStuck { for_us }
            | Self::SlowSync { us: for_us } => *for_us,
            _ => 0,
        }
    }
}

impl Reason {
    /// Its name for programs; it never changes.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Good { .. } => "good",
            Self::EndpointsDisagree { .. } => "endpoints-disagree",
            Self::InStep { .. } => "in-step",
            Self::Committed { .. } => "committed",
            Self::NotWritten { .. } => "not-written",
            Self::NoSuchNode { .. } => "no-such-node",
            Self::ClockStopped => "clock-stopped",
            Self::ViewLost { .. } => "view-lost",
            Self::OnlyHere { .. } => "only-here",
            Self::NotMeasured => "not-measured",
            Self::Refuses { .. } => "refuses",
            Self::Alone { .. } => "alone",
            Self::TooFewRun { .. } => "too-few-run",
            Self::Apart { .. } => "apart",
            Self::LeaderCutOff { .. } => "leader-cut-off",
            Self::Electing { .. } => "electing",
            Self::VotesRefused { .. } => "votes-refused",
            Self::SplitVotes { .. } => "split-votes",
            Self::VotesLate { .. } => "votes-late",
            Self::NewestAway { .. } => "newest-away",
            Self::NobodyCanWin { .. } => "nobody-can-win",
            Self::LeadersStepDown { .. } => "leaders-step-down",
            Self::VotesWait { .. } => "votes-wait",
            Self::NoLeader { .. } | Self::NoLeaderUnexplained => "no-leader",
            Self::NotReplicated { .. } => "not-replicated",
            Self::EarlierTerm { .. } => "earlier-term",
            Self::Committing { .. } => "committing",
            Self::Replaced { .. } => "replaced",
            Self::Deposed { .. } => "deposed",
            Self::TwoLeaders { .. } => "two-leaders",
            Self::ReadsNeedCommit { .. } => "reads-need-commit",
            Self::ReadsFlow { .. } => "reads-flow",
            Self::Busy { .. } => "busy",
            Self::HandsOver { .. } => "hands-over",
            Self::MembersChange { .. } => "members-change",
            Self::NothingRefused => "nothing-refused",
            Self::LeadersChange { .. } => "leaders-change",
            Self::LeaderStays { .. } => "leader-stays",
            Self::MayFail { .. } => "may-fail",
            Self::Interrupted { .. } | Self::InterruptedEarlier { .. } => "interrupted",
            Self::NeverInterrupted { .. } => "never-interrupted",
            Self::LinkOpen { .. } => "link-open",
            Self::LinkUnknown { .. } => "link-unknown",
            Self::LeaderUnheard { .. } => "leader-unheard",
            Self::NodeBehind { .. } => "node-behind",
        }
    }

    /// Whether nothing is wrong.
    #[must_use]
    pub const fn is_good(&self) -> bool {
        matches!(
            self,
            Self::Good { .. }
                | Self::InStep { .. }
                | Self::Committed { .. }
                | Self::ReadsFlow { .. }
                | Self::NothingRefused
                | Self::LeaderStays { .. }
                | Self::NeverInterrupted { .. }
                | Self::LinkOpen { .. }
        )
    }

    /// Whether an election may end it at any moment.
    #[must_use]
    pub const fn is_passing(&self) -> bool {
        matches!(
            self,
            Self::Electing { .. }
                | Self::VotesRefused { .. }
                | Self::SplitVotes { .. }
                | Self::NoLeader { .. }
                | Self::LeaderUnheard { .. }
                | Self::Committing { .. }
                | Self::HandsOver { .. }
        )
    }

    /// The nodes that are missing where they are needed, and why.
    #[must_use]
    pub fn missing(&self) -> &[(NodeId, Hold)] {
        match self {
            Self::Good { missing, .. }
            | Self::TooFewRun { missing, .. }
            | Self::Apart { missing, .. }
            | Self::LeaderCutOff { missing, .. }
            | Self::NotReplicated { missing, .. }
            | Self::EarlierTerm { missing, .. }
            | Self::Busy { missing, .. }
            | Self::NewestAway { missing, .. }
            | Self::NobodyCanWin { missing }
            | Self::LeadersStepDown { missing, .. }
            | Self::LeadersChange { missing, .. }
            | Self::VotesLate { missing }
            | Self::VotesWait { missing }
            | Self::NodeBehind { missing } => missing,
            Self::Interrupted { why, .. } => why.missing(),
            _ => &[],
        }
    }
}
