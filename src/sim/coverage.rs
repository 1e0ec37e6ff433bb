//! Coverage counters: how often a batch of simulated runs reached each situation worth testing.
//!
//! Every situation is counted somewhere in the simulator. The printed names must stay stable.

use crate::machine::sessions::SessionRequest;
use crate::node::NodeInput;

macro_rules! situations {
    ($($name:ident $text:literal),* $(,)?) => {
        /// A situation that tests should reach.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[allow(missing_docs, reason = "each is explained by its printed name")]
        pub(crate) enum Situation { $($name),* }
        impl Situation {
            /// All situations, in the order of their declaration.
            pub(crate) const ALL: &'static [Self] = &[$(Self::$name),*];
            /// Returns the name of the situation as printed in reports.
            pub(crate) const fn name(self) -> &'static str {
                match self { $(Self::$name => $text),* }
            }
        }
    };
}

situations! {
    LeaderElected "a leader is elected",
    LeaderAfterCrash "another leader follows one that crashed",
    SplitVote "an election ends without a winner",
    TwoCandidates "two candidates campaign in one term",
    SingleNodeCluster "a cluster of one works",
    EvenCluster "a cluster of an even number works",
    PreVoteHasLeader "a pre-vote is refused because a leader is heard",
    PreVoteLogBehind "a pre-vote is refused because the log is behind",
    PreVoteOldTerm "a pre-vote is refused because its term is old",
    PreVoteTeachesTerm "a refused pre-vote frees a node that is behind",
    VoteAlreadyGiven "a vote is refused because it was given",
    VoteLogBehind "a vote is refused because the log is behind",
    VoteHasLeader "a vote is refused because a leader is heard",
    VoteQuarantined "a vote is refused in quarantine",
    VoterJustStarted "a node that has just started refuses its vote",
    StepDownHigherTerm "a leader or candidate steps down before a higher term",
    StepDownLostQuorum "a leader steps down because it lost its quorum",
    StepDownDiskStalled "a leader steps down because its disk stalls",
    StepDownLeaderExists "a candidate steps down before a leader",
    StepDownHandedOver "a leader steps down because it has handed over",
    TransferDone "leadership is transferred",
    TransferRefused "a transfer is refused",
    TransferFailed "a transfer runs out of time",
    TransferDisconnected "a transfer ends because its connection has closed",
    HandoverForRoom "a leader hands over to a node with more room",
    TransferNotReady "a node that is told to lead is not ready",
    NextLeaderCrashed "a node crashes to which leadership is handed over",
    MembershipChangeRequested "an operator asks for other members",
    SeveralMembersAtOnce "several members change at once",
    JointLeft "voters have changed through a joint configuration",
    ConfigurationReverted "a configuration that was not committed is taken back",
    JointAtElection "a leader is elected while voters change",
    LearnerPromoted "a learner becomes a voter",
    PromotedInPartition "a learner becomes a voter while links are cut",
    MembersUnsure "a leader is elected that does not know that the newest members are committed",
    LeaderRemoved "a leader steps down because it is no longer a voter",
    RemovedLearned "a node learns that it was removed",
    CrashWhileJoint "a node crashes while voters change",
    SnapshotOfJoint "a snapshot is taken while voters change",
    LeaderCrashed "a leader crashes",
    LeaderCrashedUnsynced "a leader crashes between append and sync",
    CandidateCrashed "a candidate crashes",
    VoteUnsyncedAtCrash "a vote is not synced when its node crashes",
    CrashBetweenOutputs "a node crashes between two outputs of one turn",
    AllDown "all nodes are down",
    PowerLostWrite "power loss takes an unsynced write",
    PowerKeptWrite "power loss leaves an unsynced write",
    PowerTornWrite "power loss tears a write: the vote is there, the log is not",
    RestartWithLog "a node starts again with a log",
    RestartWithSnapshot "a node starts again from a snapshot",
    PausedLeader "a leader is paused",
    ResumedWithBacklog "a paused node resumes with a backlog",
    ManyInputsInATurn "many inputs make one turn",
    MachineWorks "a slow state machine works beside the protocol",
    ClockFast "a clock runs fast",
    ClockSlow "a clock runs slow",
    LeaderIsolated "a leader is cut off",
    OneWayCut "a link is cut one way",
    KindCut "one kind of message is cut",
    MessageLost "a message is lost",
    MessageDuplicated "a message arrives twice",
    MessageHeld "a message is held back for longer than an election",
    EntryGarbled "a bit flips in an entry on its way",
    MessageToNewIncarnation "a message reaches a later incarnation than it was sent to",
    AnswerToFormerIncarnation "an answer to a read of a former incarnation has the ticket of one that waits",
    OldTermIgnored "a message of an old term is ignored",
    OldEpochIgnored "a message of an old incarnation is ignored",
    LateAnswerIgnored "a late answer is ignored",
    ConflictTruncated "a conflicting suffix is removed",
    PeerRejected "a follower rejects and the leader goes back",
    BackToProbe "a silent follower is probed again",
    CommitOfEarlierTerm "entries of earlier terms are committed with one of the own",
    CommitBeforeOwnSync "a leader commits what its own disk does not have yet",
    EntryReplaced "an appended command loses its place to another leader's",
    SnapshotTaken "a snapshot is taken",
    LogCompacted "a log is compacted",
    SnapshotModeEntered "a follower needs a snapshot",
    SnapshotInstalled "a snapshot is installed",
    SnapshotSeveralChunks "a snapshot travels in several chunks",
    SnapshotStartedAgain "a snapshot is sent again from its start",
    SnapshotOfCommitted "a snapshot arrives that is committed already",
    CrashWhileInstalling "a node crashes while it installs a snapshot",
    CrashWhileTaking "a node crashes while it takes a snapshot",
    SnapshotTakenWhileInstalling "a snapshot is ready while a received one is installed",
    SnapshotCoversWaiting "a snapshot covers a command whose client waits",
    AppendWhileInstalling "entries arrive while a snapshot is installed",
    PeerRestarted "a leader notices that a follower started again",
    PeerLostData "a leader notices that a follower lost data",
    QuarantineEntered "a node starts in quarantine",
    QuarantineLeft "a node leaves quarantine",
    RotLogEntry "a synced entry rots",
    RotLogTail "a synced tail is lost",
    RotFoundWhileRunning "a node that runs finds its snapshot damaged",
    RotSnapshot "a snapshot rots",
    FenceLost "a node without its vote never runs again",
    BeyondModel "more disks die than the model allows",
    SyncFailed "a sync fails and the node stops",
    WriteFailed "a write fails and the node stops",
    NoSpace "a disk is full and the node stops",
    DataRefused "a leader refuses data for lack of space",
    SnapshotPostponed "a node has no room for a snapshot",
    SnapshotAbandoned "a disk fills while a snapshot is written",
    SnapshotRefused "a leader's snapshot does not fit on a follower",
    SnapshotWriteFailed "a snapshot cannot be written and the node stops",
    DiskStalled "a disk stalls and goes on",
    GroupCommit "one sync makes several writes durable",
    WriteAcknowledged "a write is acknowledged",
    WriteRefused "a write is refused by a node that does not lead",
    WriteBusy "a write is refused because too much is uncommitted",
    WriteUnknown "a write ends unknown",
    UnknownButCommitted "a write that ended unknown is committed",
    AnswerTooLate "an answer comes after its client has given up",
    ReadAtLeader "a leader answers a read",
    ReadByLease "a leader is asked to read by its lease",
    PausedWithLease "a leader is paused while it has a lease",
    ReadWithoutLease "a leader that has lost its lease is asked to read by it",
    ReadAtFollower "a follower answers a read",
    ReadFailed "a read is given up",
    LocalRead "a node answers a local read",
    LocalReadBehind "a local read is older than what is committed",
    LocalReadAlone "a node that hears no leader answers a local read",
    LocalReadOfNewIncarnation "a node answers a local read before it has applied anything in its incarnation",
    ReadAtFormerLeader "a former leader is asked for a read after a newer one has acknowledged a write",
    ReadAtFormerFollower "a follower of a former leader is asked for a read after a newer one has acknowledged a write",
    ReadBeforeOwnCommit "a new leader is asked before it has committed",
    CasSwapped "a compare-and-set swaps",
    CasNotSwapped "a compare-and-set finds something else",
    IncrCounted "a number is counted up",
    DeleteFound "a delete finds its key",
    ListAnswered "a list is answered",
    CoreSmallerThanCluster "a minority stays dead and the rest goes on",
    BaselineSlowDisks "a core works although each durable write takes 200 ms or more",
    BaselineLongTrips "a core works although each round trip takes 200 ms or more",
    BaselineLoss "a core works although one message in twenty is lost",
    BaselineStalls "a core works although its processors are busy",
    BaselineWrongClock "a core works although one of its clocks is wrong",
    CoreWithStalledDisk "a healed core works although one of its disks never answers again",
    StickinessNeeded "a follower that hears its leader refuses a candidate that does not",
    OlderCopyRefused "a node starts on an older copy of its folder, and is refused",
    WipedDirRefused "a node starts on an empty folder, and is refused",
    DamageNoticed "a node's memory goes wrong, and the nodes notice",
    SearchDecided "a history is judged by search",
    SessionOpened "a client opens a session",
    CommandRepeated "a command of a session comes again, and does not act",
    AnsweredElsewhere "a command of a session is answered by another node than it was first sent to",
    LateCopy "a command of a session reaches a leader after it was sent to others",
    SessionExpired "a session expires",
    SessionReplaced "a session makes room for another",
    SessionGone "a client hears that its session has expired",
    SessionRestored "sessions are restored from a snapshot",
    TriggeredFault "a fault strikes just after the event that it waited for",
    StrandedWithLearners "a leader is cut off with learners",
    StrandedWhileJoint "a leader is cut off with a part of its voters while they change",
    MessageOfEarlierTerm "messages of earlier terms arrive when their node campaigns or leads again",
    RemovedNodeEnded "a removed node stops permanently",
    PromiseShortened "a node restarts with a shorter election timeout than it has promised",
    AllMoved "all nodes restart at new addresses",
    ReachedAtFallback "a node is reached at another address than its configured one",
    OperationDone "an operation on a healthy cluster succeeds",
    PromotionStuck "a learner that makes no progress is to be promoted",
    DiskRestored "a follower restarts on an earlier snapshot of its volume",
    LossReported "a node enters quarantine because its leader remembers more of its log",
    FaultDuringDamage "a second fault strikes while a node's memory is wrong",
    VoteRequestOvertaken "a candidate hears the winner of its term before its own vote is synced",
    LateWinner "a node wins a term after a higher term has committed entries",
    LateCommit "a leader commits in its term after a higher term has committed entries",
    TruncatedForPastLeader "a follower removes entries for the leader of a term that has passed",
    DivergedNodeRefusesRead "a node whose state differs from its leader's refuses a read for no other reason",
    LossBeyondMark "a node in quarantine is told that it has lost more than its mark shows",
    QuarantineResumed "a node crashes between leaving quarantine and storing that",
    OnlyVoterLost "a damaged log makes a node take itself for the only voter",
    DamageAfterUnsyncedSurvived "a disk is damaged after a write has survived a crash without a sync",
    KeptForFollower "a leader keeps more entries behind a snapshot because a follower lacks them",
    LeaderOutsideCore "a node outside the healed core still leads when the core works",
    DamagedAgain "a disk is damaged again before its node has recovered",
    HaltedWithLog "a node halts, as it must, and keeps its log",
    FirstStartRefused "the first-start check stops a wiped founder",
    FirstStartAfterRefusal "a founder is wiped again after the members have refused it",
    FirstStartAfterRecovery "a founder starts beside a cluster that was recovered without it",
    FirstStartBesideStrangers "a founder starts while another cluster dials it",
    SecondClusterStopped "a refusal stops a second cluster",
    CopyReadmitted "a copy is readmitted after a member that refused it was removed",
    RollbackSurvived "a rolled-back node withholds its vote until its log is restored",
    ForgeryIgnored "a node ignores an impossible message",
    InputSubmit "a node gets a command without a session",
    InputOpenSession "a node gets a request to open a session",
    InputInSession "a node gets a command in a session",
    InputRead "a node gets a linearizable read",
    InputLeaseRead "a node gets a read by lease",
    InputBarrier "a node gets a barrier",
    InputReadLocal "a node gets a local read through its queue",
    InputFreeze "a node gets a request for a backup",
    InputChangeMembers "a node gets a change of members",
    InputChangeKnownMembers "a node gets a change of members that was decided on one configuration",
    InputTransferTo "a node gets a transfer to a named node",
    InputTransferToAny "a node gets a transfer to any node",
}

impl Situation {
    /// Returns the situation in which a node gets this kind of request from a client or an operator.
    /// A new kind of input does not compile until it is listed here, and then shows as missing until
    /// the simulator sends it.
    pub(super) const fn of_input(input: &NodeInput) -> Option<Self> {
        Some(match input {
            NodeInput::Submit { .. } => Self::InputSubmit,
            NodeInput::InSession { request: SessionRequest::Open, .. } => Self::InputOpenSession,
            NodeInput::InSession { request: SessionRequest::Submit { .. }, .. } => Self::InputInSession,
            NodeInput::Read { by_lease: false, .. } => Self::InputRead,
            NodeInput::Read { by_lease: true, .. } => Self::InputLeaseRead,
            NodeInput::Barrier(_) => Self::InputBarrier,
            NodeInput::ReadLocal { .. } => Self::InputReadLocal,
            NodeInput::Freeze(_) => Self::InputFreeze,
            NodeInput::ChangeMembers { decided_on: None, .. } => Self::InputChangeMembers,
            NodeInput::ChangeMembers { decided_on: Some(_), .. } => Self::InputChangeKnownMembers,
            NodeInput::Transfer { to: Some(_), .. } => Self::InputTransferTo,
            NodeInput::Transfer { to: None, .. } => Self::InputTransferToAny,
            // A nudge only brings forward a timeout or a snapshot, which ticks and writes cause too.
            NodeInput::Nudge(..)
            | NodeInput::Tick
            | NodeInput::Receive(_)
            | NodeInput::Worked(_)
            | NodeInput::Persisted(_)
            | NodeInput::SnapshotWritten(_)
            | NodeInput::Restored { .. }
            | NodeInput::ChunkRead { .. }
            | NodeInput::SnapshotPostponed
            | NodeInput::SnapshotDamaged(_) => return None,
        })
    }

    /// The situations that are so rare that a batch of runs may miss them.
    /// `sim/tests/regressions.rs` has a seed for each.
    pub(crate) const RARE: [Self; 12] = [
        Self::SnapshotTakenWhileInstalling,
        Self::VoteRequestOvertaken,
        Self::LateWinner,
        Self::LateCommit,
        Self::TruncatedForPastLeader,
        Self::QuarantineResumed,
        Self::OnlyVoterLost,
        Self::DamageAfterUnsyncedSurvived,
        Self::KeptForFollower,
        Self::LeaderOutsideCore,
        Self::DivergedNodeRefusesRead,
        Self::LossBeyondMark,
    ];
}

/// How often each situation occurred.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Coverage {
    counts: Vec<u64>,
}

impl Default for Coverage {
    fn default() -> Self {
        Self { counts: vec![0; Situation::ALL.len()] }
    }
}

impl Coverage {
    /// Counts one occurrence of a situation.
    pub(super) fn hit(&mut self, situation: Situation) {
        self.counts[situation as usize] += 1;
    }

    /// Counts a situation if `condition` holds.
    pub(super) fn hit_if(&mut self, situation: Situation, condition: bool) {
        self.counts[situation as usize] += u64::from(condition);
    }

    /// Returns how often a situation occurred.
    pub(crate) fn count(&self, situation: Situation) -> u64 {
        self.counts[situation as usize]
    }

    /// Adds the counts of another run.
    pub(super) fn add(&mut self, other: &Self) {
        for (count, more) in self.counts.iter_mut().zip(&other.counts) {
            *count += more;
        }
    }

    /// Returns the situations that never occurred, excluding the rare ones.
    pub(crate) fn missing(&self) -> Vec<Situation> {
        Situation::ALL
            .iter()
            .copied()
            .filter(|situation| self.count(*situation) == 0 && !Situation::RARE.contains(situation))
            .collect()
    }
}
