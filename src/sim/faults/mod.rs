//! Describes the faults of a run as a list that can be printed, shrunk and replayed.
//!
//! A fault names its victim by role, such as the leader or the second follower, so that it still
//! has a victim after the shrinker has removed other faults. The `Debug` output of several of these
//! types appears in traces.

mod dir_replacement;
mod nemesis;
mod operator;
mod schedule;

use std::fmt;

pub(super) use self::dir_replacement::DirReplacement;
pub(super) use self::nemesis::{Heal, Nemesis, schedule_cpu_stall};
pub(super) use self::operator::request_from_stranded_leader;
pub(super) use self::schedule::{add_burst, draw_faults};
use crate::raft::event::ProgressMode;
use crate::raft::rng::Rng;
use crate::raft::{EventKind, MessageKind, NodeId, Ticks};
use crate::transport::faults::LinkRule;

/// Selects the node that a fault hits. The node is determined when the fault happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Victim {
    /// The leader of the highest term.
    Leader,
    /// The n-th running node other than the leader, counting from 0 and wrapping around.
    Follower(u64),
    /// The n-th node, counting from 0 and wrapping around.
    Node(u64),
    /// The node involved in the protocol event that triggered the fault. If the fault has no
    /// trigger, this is the leader.
    Involved,
}

/// The nodes that stay on the leader's side of a partition. Each variant is a group that a buggy
/// quorum calculation could mistake for a majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Companions {
    /// All non-voters, plus as many voters as possible without forming a majority.
    Learners,
    /// The outgoing voters of the membership change in progress.
    OldVoters,
    /// The incoming voters of the membership change in progress.
    NewVoters,
}

/// A fault of a running node's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskFault {
    Slow {
        latency_us: u64,
    },
    StallOnce {
        stall_us: u64,
    },
    /// No disk operation completes until the disk is healed.
    Stall,
    /// The next sync fails.
    FailSync,
    /// The next write fails.
    FailWrite,
    /// The next snapshot cannot be written.
    FailSnapshot,
    Full {
        space_bytes: u64,
    },
}

/// Damage done to a disk while its node is down. `permille` is a position in the log, in
/// thousandths of the log's length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Damage {
    /// Corrupts one log entry.
    Entry {
        permille: u64,
    },
    /// Removes all log entries from the given position to the end.
    Tail {
        permille: u64,
    },
    Snapshot,
    /// Removes the file that holds the term and vote.
    Fence,
}

/// A fault that affects a single node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeFault {
    /// Cuts the node's links in one or both directions.
    Isolate {
        inward: bool,
        outward: bool,
    },
    /// Crashes the node, either immediately or after it has produced `after_outputs` more outputs.
    /// If `power` is set, the crash is a power failure, so unsynced writes may be lost.
    Crash {
        power: bool,
        after_outputs: Option<u64>,
    },
    Pause,
    /// Pauses the node and cuts its links. After the node resumes, its links stay cut for another
    /// `isolated_us`. During that time it acts on outdated information.
    Sleep {
        isolated_us: u64,
    },
    /// Sets the length of the node's tick, in thousandths of the normal length.
    Clock {
        permille: u64,
    },
    /// Delays one kind of message to or from the node until the fault ends.
    Hold {
        kind: MessageKind,
        inward: bool,
    },
    /// Corrupts a running node's snapshots on disk. The node notices when it next sends a snapshot.
    RotSnapshots,
    /// Makes the node's state machine take up to `work_us` for each batch of work.
    SlowMachine {
        work_us: u64,
    },
    /// Flips a bit in the next entry that the node sends.
    Garble,
    Disk(DiskFault),
    /// Crashes the node and damages its disk.
    Damage(Damage),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FaultKind {
    /// Splits the network in two. Bit n of `sides` selects the side of the n-th node.
    Partition {
        sides: u64,
    },
    /// Cuts off the leader, together with `others` additional nodes. The rest of the cluster may
    /// elect a new leader.
    IsolateLeader {
        others: u64,
    },
    /// Partitions the leader and a few other nodes from the rest, and then asks the leader for a
    /// leadership transfer or a membership change.
    Strand {
        companions: Companions,
    },
    /// Restarts one node, or all nodes, with the given election timeout and lease setting.
    Reconfigure {
        victim: Option<Victim>,
        timeout_ticks: Ticks,
        leases: bool,
    },
    /// Restarts one node, or all nodes, at a new address.
    Move {
        victim: Option<Victim>,
    },
    /// Asks the leader to set a member's address, either to the correct one or to a wrong one.
    Readdress {
        member: u64,
        is_correct: bool,
    },
    /// Cuts one directed link, for one kind of message or for all. `from` and `to` select nodes in
    /// the same way as [`Victim::Node`].
    CutLink {
        from: u64,
        to: u64,
        kind: Option<MessageKind>,
    },
    /// Applies a link rule, such as delay or loss, to one node's links or to all links.
    Links {
        victim: Option<Victim>,
        rule: LinkRule,
    },
    CrashAll {
        power: bool,
    },
    /// Asks a node to transfer leadership to the node `to`, or to the best candidate.
    Transfer {
        from: Victim,
        to: Option<u64>,
    },
    /// Requests a random membership change, generated from the seed `draw`.
    ChangeMembers {
        draw: u64,
    },
    Node {
        victim: Victim,
        fault: NodeFault,
    },
}

impl FaultKind {
    /// Returns whether an observer can detect this fault from the reports of the simulated nodes.
    const fn is_reported(self) -> bool {
        !matches!(
            self,
            Self::Reconfigure { .. }
                | Self::Move { .. }
                | Self::Readdress { .. }
                | Self::Node { fault: NodeFault::SlowMachine { .. }, .. }
        )
    }
}

/// A fault with its start time and duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PlannedFault {
    /// The fault's position in the original list. It does not change when other faults are removed.
    pub number: usize,
    pub at_us: u64,
    pub for_us: u64,
    pub kind: FaultKind,
    /// If set, the fault is delayed until this protocol event first occurs after `at_us`.
    pub trigger: Option<Trigger>,
}

impl fmt::Display for Victim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leader => write!(f, "leader"),
            Self::Follower(n) => write!(f, "follower {n}"),
            Self::Node(n) => write!(f, "node {n}"),
            Self::Involved => write!(f, "the node involved"),
        }
    }
}

fn one_or_all(victim: Option<Victim>) -> String {
    victim.map_or_else(|| "all".to_owned(), |victim| victim.to_string())
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Partition { sides } => write!(f, "partition {sides:b}"),
            Self::IsolateLeader { others } => write!(f, "cut off the leader and {others} more"),
            Self::Strand { companions } => write!(f, "cut off the leader with {companions:?}"),
            Self::Reconfigure { victim, timeout_ticks, leases } => {
                let leases = if *leases { "on" } else { "off" };
                write!(f, "restart {} with a timeout of {timeout_ticks} ticks and leases {leases}", one_or_all(*victim))
            }
            Self::Move { victim } => write!(f, "restart {} at a new address", one_or_all(*victim)),
            Self::Readdress { member, is_correct } => {
                write!(f, "give member {member} {} address", if *is_correct { "its current" } else { "a wrong" })
            }
            Self::CutLink { from, to, kind: None } => write!(f, "cut node {from} > node {to}"),
            Self::CutLink { from, to, kind: Some(kind) } => write!(f, "cut {kind} node {from} > node {to}"),
            Self::Links { victim: None, rule } => write!(f, "all links {rule:?}"),
            Self::Links { victim: Some(victim), rule } => write!(f, "links of {victim} {rule:?}"),
            Self::ChangeMembers { draw } => write!(f, "change the members ({draw:x})"),
            Self::CrashAll { power } => write!(f, "{} all", if *power { "power off" } else { "crash" }),
            Self::Transfer { from, to: None } => write!(f, "{from} hands over"),
            Self::Transfer { from, to: Some(to) } => write!(f, "{from} hands over to node {to}"),
            Self::Node { victim, fault } => write!(f, "{fault}: {victim}"),
        }
    }
}

impl fmt::Display for NodeFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Isolate { inward: true, outward: true } => write!(f, "isolate"),
            Self::Isolate { inward: true, .. } => write!(f, "deafen"),
            Self::Isolate { .. } => write!(f, "mute"),
            Self::Crash { power, after_outputs } => {
                write!(f, "{}", if *power { "power off" } else { "crash" })?;
                after_outputs.map_or(Ok(()), |outputs| write!(f, " after {outputs} outputs"))
            }
            Self::Pause => write!(f, "pause"),
            Self::Sleep { isolated_us } => write!(f, "pause, and isolate for {isolated_us} us more"),
            Self::Clock { permille } => write!(f, "clock at {permille} permille"),
            Self::Hold { kind, inward: true } => write!(f, "hold back {kind} on the way in"),
            Self::Hold { kind, .. } => write!(f, "hold back {kind} on the way out"),
            Self::RotSnapshots => write!(f, "damage the snapshots"),
            Self::SlowMachine { work_us } => write!(f, "state machine takes up to {work_us} us"),
            Self::Garble => write!(f, "garble the next entry on the way out"),
            Self::Disk(fault) => write!(f, "disk {fault:?}"),
            Self::Damage(damage) => write!(f, "damage {damage:?}"),
        }
    }
}

impl fmt::Display for PlannedFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = |us: u64| format!("{}.{:03} s", us / 1_000_000, us / 1000 % 1000);
        let trigger = self.trigger.map_or_default(|trigger| format!(", at the next {trigger:?},"));
        write!(f, "[{}] at {}{trigger} {} for {}", self.number, ms(self.at_us), self.kind, ms(self.for_us))
    }
}

/// An event that a fault can wait for. The variant names appear in traces.
///
/// An election, a leadership transfer or a snapshot installation takes only milliseconds. A fault
/// at a random time rarely happens during one of these. A fault with a trigger instead starts
/// waiting at its planned time, and is injected just after the next matching event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trigger {
    Start,
    Campaign,
    Vote,
    Election,
    StepDown,
    Truncation,
    MembersChange,
    Transfer,
    SnapshotTaken,
    SnapshotNeeded,
    SnapshotReceived,
    Quarantine,
    QuarantineEnd,
}

impl Trigger {
    /// The triggers that `draw` chooses from. Those in the longest and most complex protocol phases
    /// are listed twice, to make them more likely.
    const DRAWN: [Self; 16] = [
        Self::Start,
        Self::Campaign,
        Self::Vote,
        Self::Election,
        Self::Election,
        Self::StepDown,
        Self::Truncation,
        Self::MembersChange,
        Self::MembersChange,
        Self::Transfer,
        Self::SnapshotTaken,
        Self::SnapshotNeeded,
        Self::SnapshotReceived,
        Self::SnapshotReceived,
        Self::Quarantine,
        Self::QuarantineEnd,
    ];

    fn draw(rng: &mut Rng) -> Self {
        Self::DRAWN[rng.below(Self::DRAWN.len() as u64) as usize]
    }

    /// Converts an event reported by `node` to its `Trigger`, if it has one. Also returns the node
    /// that the event affects most.
    const fn from_event(node: NodeId, event: &EventKind) -> Option<(Self, NodeId)> {
        Some(match *event {
            EventKind::Started { .. } => (Self::Start, node),
            EventKind::BecameCandidate => (Self::Campaign, node),
            EventKind::Voted { .. } => (Self::Vote, node),
            EventKind::BecameLeader => (Self::Election, node),
            EventKind::SteppedDown { .. } => (Self::StepDown, node),
            EventKind::Truncated { .. } => (Self::Truncation, node),
            EventKind::MembersChanged { .. } => (Self::MembersChange, node),
            EventKind::TransferStarted { to } => (Self::Transfer, to),
            EventKind::SnapshotTaken { .. } => (Self::SnapshotTaken, node),
            EventKind::PeerMode { peer, mode: ProgressMode::Snapshot } => (Self::SnapshotNeeded, peer),
            EventKind::SnapshotReceived { .. } => (Self::SnapshotReceived, node),
            EventKind::Quarantined => (Self::Quarantine, node),
            EventKind::QuarantineLeft => (Self::QuarantineEnd, node),
            _ => return None,
        })
    }
}
