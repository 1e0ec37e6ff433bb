//! What an operator can ask of a cluster, and what he gets for an answer.
//!
//! Kept true: each operation gets exactly one answer, in words that say what now holds or what to try.
//! Not here: how it is written down (`grammar/`), who carries it out (`session/`).

use std::fmt;
use std::time::Duration;

use bytes::Bytes;

use super::simulation::SimulationOperation;
use super::target::Target;
use super::topic::Topic;
use serde::{Deserialize, Serialize};

use crate::raft::{Index, NodeId};
pub use crate::transport::clock::ClockRate;
pub use crate::transport::faults::{LinkRule, Links};

/// A delay of a disk on which no write ends.
pub const STALLED_US: u64 = u64::MAX;

/// Tells the answers of one session apart.
pub type OperationId = u64;

/// An operation on its way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// Chosen by the operator, unique in the session.
    pub id: OperationId,
    pub operation: Operation,
    /// How long a command or a read may take, in real time; `None`: as long as the session's clients wait.
    pub within: Option<Duration>,
}

impl Request {
    /// An operation that takes as long as it takes.
    #[must_use]
    pub const fn new(id: OperationId, operation: Operation) -> Self {
        Self { id, operation, within: None }
    }
}

/// How fresh a read is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Level {
    /// Nothing that was acknowledged before it began is missing (thesis 6.4).
    #[default]
    Linearizable,
    /// What the node that is asked has applied, however old; needs no leader and no majority.
    Local,
    /// Linearizable as long as the clocks of all members run nearly equally fast: a leader that a majority has just answered
    /// does not ask it again (thesis 6.4.1). Where the cluster does not allow that, it is the same as `Linearizable`.
    Lease,
}

impl Level {
    /// As it is written.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Linearizable => "linearizable",
            Self::Local => "local",
            Self::Lease => "lease",
        }
    }
}

impl std::str::FromStr for Level {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, Self::Err> {
        match word {
            "linearizable" => Ok(Self::Linearizable),
            "local" => Ok(Self::Local),
            "lease" => Ok(Self::Lease),
            _ => Err("expected linearizable, lease or local".to_owned()),
        }
    }
}

/// Cluster time over real time: `1/5` is slowed five times, `1/1` is real.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pace {
    /// Cluster time …
    pub cluster: u32,
    /// … for so much real time.
    pub real: u32,
}

impl Pace {
    /// Whether cluster time runs slower than real time.
    pub(crate) const fn is_slow(self) -> bool {
        self.cluster < self.real
    }

    /// Cluster time runs like real time.
    pub const REAL: Self = Self { cluster: 1, real: 1 };
    /// The default for people: elections can be followed by eye.
    pub const PEOPLE: Self = Self { cluster: 1, real: 5 };
}

impl fmt::Display for Pace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.real == 1 { write!(f, "{}x", self.cluster) } else { write!(f, "{}/{}x", self.cluster, self.real) }
    }
}

/// A file of a node's store that can be damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoredFile {
    Log,
    /// The newest snapshot.
    Snapshot,
}

impl StoredFile {
    /// As it is written.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::Snapshot => "snapshot",
        }
    }
}

/// What `wait` waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// A node leads that a majority believes in.
    Leader,
    /// A leader is known, every running node has its last entry, and has applied and committed alike.
    Converged,
    /// This node has applied at least this index.
    Applied { node: NodeId, index: Index },
    /// This node does not run (crashed or halted).
    Down(NodeId),
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leader => write!(f, "leader"),
            Self::Converged => write!(f, "converged"),
            Self::Applied { node, index } => write!(f, "applied {node} {index}"),
            Self::Down(node) => write!(f, "down {node}"),
        }
    }
}

/// A change of the members (paper §6).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberOperation {
    /// Take a new node in: it gets the log, and votes once it has it.
    Add {
        /// Its id, which no member has had before.
        node: NodeId,
        /// Where its peers reach it; a cluster that starts its nodes itself knows.
        address: Option<String>,
        /// It gets the log and never votes.
        learner: bool,
    },
    /// Let a learner vote.
    Promote(NodeId),
    /// Make a voter a learner.
    Demote(NodeId),
    /// Remove a member for good.
    Remove(NodeId),
    /// Take a new node in, and remove another one in the same step.
    Replace {
        old: NodeId,
        new: NodeId,
        /// See [`Self::Add`].
        address: Option<String>,
    },
    /// Tell the peers of a member that it is somewhere else now.
    Move { node: NodeId, address: String },
    /// The same, even if too few voters seem to run: a console may not reach all that do.
    Forced(Box<Self>),
}

impl fmt::Display for MemberOperation {
    /// As the grammar has it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = |address: &Option<String>| address.as_ref().map_or_else(String::new, |address| format!(" {address}"));
        match self {
            Self::Add { node, address, learner } => {
                write!(f, "add {node}{}{}", at(address), if *learner { " learner" } else { "" })
            }
            Self::Promote(node) => write!(f, "promote {node}"),
            Self::Demote(node) => write!(f, "demote {node}"),
            Self::Remove(node) => write!(f, "remove {node}"),
            Self::Replace { old, new, address } => write!(f, "replace {old} {new}{}", at(address)),
            Self::Move { node, address } => write!(f, "move {node} {address}"),
            Self::Forced(operation) => write!(f, "force {operation}"),
        }
    }
}

/// What an operator can ask for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Replicate a command of the machine; answered when it is applied.
    Submit {
        /// Bytes for the machine.
        command: Bytes,
        /// Ask this node, and do not go on to the leader.
        via: Option<NodeId>,
    },
    /// Read from the machine.
    Read {
        /// Bytes for the machine.
        query: Bytes,
        /// Ask this node (for a linearizable read a follower asks the leader for the index); otherwise the leader, or
        /// for a local read whoever runs.
        via: Option<NodeId>,
        level: Level,
    },
    /// Stop a node as if its process were killed.
    Crash(Target),
    /// Freeze a node where it stands, as a stopped process: its timers fire late.
    Pause(Target),
    /// Let a paused node go on.
    Unpause(Target),
    /// Start a node that does not run.
    Restart(Target),
    /// Cut every link of a node.
    Isolate(Target),
    /// Cut every link between the groups; nodes named in none are alone.
    Partition(Vec<Vec<NodeId>>),
    /// Change what links do.
    Link {
        links: Links,
        rule: LinkRule,
    },
    /// Take all network faults away.
    Heal,
    /// Take the faults of some links away.
    HealLinks(Links),
    /// Delay each write of a node's disk; zero takes the fault away.
    SlowDisk {
        node: Target,
        /// Microseconds of cluster time; [`STALLED_US`]: until the fault ends.
        delay_us: u64,
    },
    /// Leave no space on a node's disk: the node halts at its next write.
    FillDisk(Target),
    /// Make the next write of a node's disk fail: the node halts.
    FailDisk(Target),
    /// Let the clock of a node run faster or slower than those of the others; [`ClockRate::NORMAL`] takes the fault away.
    SkewClock {
        node: Target,
        rate: ClockRate,
    },
    /// Flip a byte in a file of a node that does not run. It must notice that when it starts.
    FlipByte {
        node: NodeId,
        file: StoredFile,
    },
    /// Let this node lead, or whoever is best prepared.
    Transfer(Option<NodeId>),
    Members(MemberOperation),
    /// Submit commands by itself.
    Load {
        /// A second of cluster time.
        per_second: u32,
        /// Microseconds of cluster time; `None`: until [`Operation::LoadStop`].
        duration_us: Option<u64>,
    },
    LoadStop,
    /// Answered when a condition holds, or when the time-out (microseconds of real time) is over.
    Wait {
        condition: Condition,
        /// How long at most.
        timeout_us: u64,
    },
    Status,
    /// Why something is as it is; answered with a sentence.
    Why(Topic),
    /// Stop the cluster's clock: nothing moves, no timer runs.
    Stop,
    /// Let the clock run again.
    Resume,
    /// Run slower or faster.
    Pace(Pace),
    /// Ask for the right to change an attached cluster, for a while.
    Arm {
        access: Access,
        /// How long, in microseconds of real time; then the console only watches again.
        duration_us: u64,
        /// Why; kept in the audit log of every node.
        reason: String,
    },
    /// Give that right back.
    Disarm,
    /// Something that only a simulated cluster can do.
    Simulation(SimulationOperation),
    /// Stop all nodes and end.
    Quit,
}

/// What somebody may do with a cluster that runs elsewhere; each level may do what those before it may.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Access {
    Viewer,
    Operator,
    Chaos,
}

impl Access {
    /// Its name in token files, on the command line and on the screen.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Chaos => "chaos",
        }
    }
}

impl fmt::Display for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// Whether something can be done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Can {
    Yes,
    /// It cannot; a short sentence says why, and what would help.
    No(&'static str),
}

impl Can {
    #[must_use]
    pub const fn is_yes(self) -> bool {
        matches!(self, Self::Yes)
    }
}

/// What a way of holding a cluster can do; a key whose capability is missing is dimmed with the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capabilities {
    pub crash: Can,
    /// Start nodes that do not run.
    pub restart: Can,
    /// Freeze single nodes and let them go on.
    pub pause: Can,
    /// Change what links do.
    pub links: Can,
    pub clock: Can,
    /// Run slower or faster.
    pub pace: Can,
    /// Slow or fail disks, and let the clocks of single nodes run wrong.
    pub disks: Can,
    /// Damage the files of a node that does not run.
    pub files: Can,
    /// Arm and disarm; a console that needs none may do everything at once.
    pub arm: Can,
    /// Go back in time, and hold single messages.
    pub simulation: Can,
    /// Submit commands and read.
    pub clients: Can,
    /// Move the leader and change the members.
    pub admin: Can,
    /// The cluster is the session's own: nothing needs arming, nobody else changes it, and faults stay until they are healed.
    pub is_own: bool,
}
