//! The faults of a run as a list that can be read, shortened and replayed.
//!
//! Kept true: a fault names its victim by role (the leader, the second follower), so that it still has one when the
//! shrinker has removed other faults.
//! Not here: injecting them (`nemesis.rs`), drawing them (`plan.rs`).

use std::fmt;

use super::moments::Trigger;
use crate::raft::{MessageKind, Ticks};
use crate::transport::faults::LinkRule;

/// The node that a fault hits, chosen when the fault happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Victim {
    /// The leader of the highest term.
    Leader,
    /// The n-th running node that does not lead; counts from 0 and wraps.
    Follower(u64),
    /// The n-th node; counts from 0 and wraps.
    Node(u64),
    /// The node that the fault's moment concerns; the leader if the fault waits for none.
    Involved,
}

/// The nodes that stay with a leader that is cut off. Each could make a wrong count of the voters look right.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Company {
    /// Every node that does not vote, and one voter less than a majority.
    Learners,
    /// The voters before the change that is in progress.
    OldVoters,
    /// The voters after it.
    NewVoters,
}

/// What goes wrong with a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    Slow {
        latency_us: u64,
    },
    StallOnce {
        stall_us: u64,
    },
    /// No request completes until the disk is healed.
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

/// What is lost or altered on a disk while its node is down. A `permille` is a place in the log, in thousandths of its
/// length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// One entry.
    Entry {
        permille: u64,
    },
    /// All entries from there to the end.
    Tail {
        permille: u64,
    },
    Snapshot,
    /// The file with term and vote.
    Fence,
}

/// What goes wrong with one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeFault {
    /// Cuts its links, in one direction or in both.
    Isolate {
        inward: bool,
        outward: bool,
    },
    /// Crashes it, at once or after so many more of its outputs. With `power`, unsynced writes may be lost.
    Crash {
        power: bool,
        after_outputs: Option<u64>,
    },
    Pause,
    /// Pauses it and cuts its links. They are healed so much later than it resumes: it wakes up without news.
    Sleep {
        deaf_us: u64,
    },
    /// A tick of its clock takes so many thousandths of its usual length.
    Clock {
        permille: u64,
    },
    /// Messages of one kind to it, or from it, arrive only when this ends.
    Hold {
        kind: MessageKind,
        inward: bool,
    },
    /// Its snapshots rot on the disk while it runs. It notices when it sends one.
    RotSnapshots,
    /// Its state machine needs up to `work_us` for each piece of work.
    SlowMachine {
        work_us: u64,
    },
    /// A bit flips in the next entry that it sends.
    Garble,
    Disk(DiskFault),
    /// Crashes it and damages its disk.
    Damage(Damage),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// Cuts the network in two; bit n of `sides` says on which side the n-th node is.
    Partition {
        sides: u64,
    },
    /// Cuts the leader and so many others off from the rest, which may elect another leader.
    Retreat {
        others: u64,
    },
    /// Cuts the leader off with some company, and then asks it for a transfer or a change of the members.
    Strand {
        company: Company,
    },
    /// Restarts one node, or all, with these settings.
    Reconfigure {
        victim: Option<Victim>,
        timeout_ticks: Ticks,
        leases: bool,
    },
    /// Restarts one node, or all, at a new address.
    Move {
        victim: Option<Victim>,
    },
    /// An operator tells the leader an address of a member: the right one, or one with a typo.
    Readdress {
        member: u64,
        is_right: bool,
    },
    /// Cuts one directed link, for one kind of message or for all. `from` and `to` count as in [`Victim::Node`].
    CutLink {
        from: u64,
        to: u64,
        kind: Option<MessageKind>,
    },
    /// Puts a rule on the links of one node, or on all links.
    Links {
        victim: Option<Victim>,
        rule: LinkRule,
    },
    CrashAll {
        power: bool,
    },
    /// An operator asks a node to hand leadership over, to this one or to the best.
    Transfer {
        asked: Victim,
        to: Option<u64>,
    },
    /// An operator changes the members; `draw` decides how.
    ChangeMembers {
        draw: u64,
    },
    Node {
        victim: Victim,
        fault: NodeFault,
    },
}

impl FaultKind {
    /// Whether an onlooker can learn of it from what simulated nodes report.
    pub(super) const fn is_reported(self) -> bool {
        !matches!(
            self,
            Self::Reconfigure { .. }
                | Self::Move { .. }
                | Self::Readdress { .. }
                | Self::Node { fault: NodeFault::SlowMachine { .. }, .. }
        )
    }
}

/// A fault with its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedFault {
    /// Place in the list as it was drawn; it stays the same when other faults are removed.
    pub number: usize,
    pub at_us: u64,
    pub for_us: u64,
    pub kind: FaultKind,
    /// The event that it waits for, starting at `at_us`.
    pub when: Option<Trigger>,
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
            Self::Retreat { others } => write!(f, "cut off the leader and {others} more"),
            Self::Strand { company } => write!(f, "cut off the leader with {company:?}"),
            Self::Reconfigure { victim, timeout_ticks, leases } => {
                let leases = if *leases { "on" } else { "off" };
                write!(f, "restart {} with a timeout of {timeout_ticks} ticks and leases {leases}", one_or_all(*victim))
            }
            Self::Move { victim } => write!(f, "restart {} at a new address", one_or_all(*victim)),
            Self::Readdress { member, is_right } => {
                write!(f, "give member {member} {} address", if *is_right { "its current" } else { "a wrong" })
            }
            Self::CutLink { from, to, kind: None } => write!(f, "cut node {from} > node {to}"),
            Self::CutLink { from, to, kind: Some(kind) } => write!(f, "cut {kind} node {from} > node {to}"),
            Self::Links { victim: None, rule } => write!(f, "all links {rule:?}"),
            Self::Links { victim: Some(victim), rule } => write!(f, "links of {victim} {rule:?}"),
            Self::ChangeMembers { draw } => write!(f, "change the members ({draw:x})"),
            Self::CrashAll { power } => write!(f, "{} all", if *power { "power off" } else { "crash" }),
            Self::Transfer { asked, to: None } => write!(f, "{asked} hands over"),
            Self::Transfer { asked, to: Some(to) } => write!(f, "{asked} hands over to node {to}"),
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
            Self::Sleep { deaf_us } => write!(f, "pause, and isolate for {deaf_us} us more"),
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
        let when = self.when.map(|moment| format!(", at the next {moment:?},")).unwrap_or_default();
        write!(f, "[{}] at {}{when} {} for {}", self.number, ms(self.at_us), self.kind, ms(self.for_us))
    }
}
