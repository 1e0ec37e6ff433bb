//! The operations that an operator can request. Each operation receives exactly one response.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::simulation::SimulationOperation;
use super::topic::Topic;
use crate::raft::{Index, NodeId};
use crate::util::time::ClusterDuration;

pub use super::faults::{ClockRate, LinkRule, Links};
pub use super::pace::Pace;

/// The disk delay value that blocks writes indefinitely.
pub(crate) const STALLED: ClusterDuration = ClusterDuration::MAX;

/// Matches a response to its request within a session.
pub type OperationId = u64;

/// An operation submitted to a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// An ID chosen by the caller, unique within the session.
    pub id: OperationId,
    pub operation: Operation,
    /// The real-time timeout for a command or read. `None` selects the session's default.
    pub timeout: Option<Duration>,
    /// How long a fault lasts on an attached cluster. `None` selects the session's default.
    pub fault_ttl: Option<Duration>,
}

impl Request {
    /// Creates a request with the default timeout.
    #[must_use]
    pub const fn new(id: OperationId, operation: Operation) -> Self {
        Self { id, operation, timeout: None, fault_ttl: None }
    }
}

/// The consistency level of a read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadLevel {
    /// The read sees every write that was acknowledged before the read began (thesis 6.4).
    #[default]
    Linearizable,
    /// The read returns one node's possibly stale state, and needs no leader or quorum.
    Local,
    /// The leader skips the quorum check while it holds a lease (thesis 6.4.1). This is
    /// linearizable as long as clock drift is small. Clusters without leases fall back to
    /// `Linearizable`.
    Lease,
}

impl ReadLevel {
    /// Returns the keyword used in commands.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Linearizable => "linearizable",
            Self::Local => "local",
            Self::Lease => "lease",
        }
    }
}

impl std::str::FromStr for ReadLevel {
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

/// The rules by which nodes elect a leader. Both are safe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ElectionRules {
    /// Any timeout starts an election, and a leader stays until it sees a newer term.
    Paper,
    /// With pre-vote and CheckQuorum, which spare a cluster needless elections.
    Production,
}

impl ElectionRules {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Paper => "paper",
            Self::Production => "production",
        }
    }
}

/// A storage file that fault injection can corrupt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoredFile {
    Log,
    /// The newest snapshot.
    Snapshot,
}

impl StoredFile {
    /// Returns the keyword used in commands.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::Snapshot => "snapshot",
        }
    }
}

/// A condition for the `wait` operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// A majority recognizes the same leader.
    Leader,
    /// There is a leader, and every running node has committed and applied its last entry.
    Converged,
    /// Every member takes part and keeps up, and no link is known to be broken. There are at least
    /// as many voters as `voters` says.
    Healthy { voters: Option<usize> },
    /// This node has applied at least this index.
    Applied { node: NodeId, index: Index },
    /// The node has crashed or halted.
    Down(NodeId),
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leader => write!(f, "leader"),
            Self::Converged => write!(f, "converged"),
            Self::Healthy { voters: None } => write!(f, "healthy"),
            Self::Healthy { voters: Some(voters) } => write!(f, "healthy {voters}"),
            Self::Applied { node, index } => write!(f, "applied {node} {index}"),
            Self::Down(node) => write!(f, "down {node}"),
        }
    }
}

/// A membership change (paper §6).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberOperation {
    /// Add a node, which becomes a voter once it has caught up.
    Add {
        /// The new node's ID, which must never have been used before.
        node: NodeId,
        /// The new node's Raft address. It is optional if the console starts the nodes.
        address: Option<String>,
        /// Whether the node stays a learner instead of becoming a voter.
        learner: bool,
    },
    /// Make a learner a voter.
    Promote(NodeId),
    /// Make a voter a learner.
    Demote(NodeId),
    /// Remove a member permanently.
    Remove(NodeId),
    /// Add a new node and remove another in the same step.
    Replace {
        old: NodeId,
        new: NodeId,
        /// The new node's Raft address. It is optional if the console starts the nodes.
        address: Option<String>,
    },
    /// Change a member's Raft address.
    Move { node: NodeId, address: String },
    /// Apply the wrapped change even if too few voters seem to be running. This is useful when
    /// voters are running but the console cannot reach them.
    Forced(Box<Self>),
}

impl fmt::Display for MemberOperation {
    /// Formats the change in command syntax.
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

/// An action that an operator can request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Replicate a state machine command, and respond once it is applied.
    Submit {
        /// The encoded state machine command.
        command: Bytes,
        /// If set, the command is sent only to this node. Redirects to the leader are then not
        /// followed.
        via: Option<NodeId>,
    },
    /// Query the state machine.
    Read {
        /// The encoded state machine query.
        query: Bytes,
        /// The node to query. The default is the leader, or any running node for a local read. A
        /// follower serves a linearizable read by requesting the read index from the leader.
        via: Option<NodeId>,
        level: ReadLevel,
    },
    /// Stop a node as if its process were killed.
    Crash(Target),
    /// Crash a node, which comes back at `Restart` or after this much real time.
    CrashFor {
        target: Target,
        duration: Duration,
    },
    /// Suspend a node's process. Its timers fire late after it resumes.
    Pause(Target),
    /// Resume a paused node.
    Unpause(Target),
    /// Start a stopped node.
    Restart(Target),
    /// Cut every link of a node.
    Isolate(Target),
    /// Cut every link between the groups. With one group, the unlisted nodes form a second group.
    /// With several, each unlisted node is isolated.
    Partition(Vec<Vec<NodeId>>),
    /// Apply a fault rule to network links.
    Link {
        links: Links,
        rule: LinkRule,
    },
    /// Remove all injected faults.
    Heal,
    /// Remove the faults on the given links.
    HealLinks(Links),
    /// Delay each write to a node's disk. A delay of zero removes the fault.
    SlowDisk {
        node: Target,
        /// The delay in cluster time. `STALLED` blocks writes until the fault ends.
        delay: ClusterDuration,
    },
    /// Leave no space on a node's disk: the node halts at its next write.
    FillDisk(Target),
    /// Make the next write of a node's disk fail: the node halts.
    FailDisk(Target),
    /// Speed up or slow down a node's clock. `ClockRate::NORMAL` removes the fault.
    SkewClock {
        node: Target,
        rate: ClockRate,
    },
    /// Flip a byte in a stopped node's file. The node must detect the corruption when it starts.
    FlipByte {
        node: NodeId,
        file: StoredFile,
    },
    /// Make a node take a snapshot now, and drop the entries that it covers.
    Snapshot(Target),
    /// Transfer leadership to the given node, or else to the most up-to-date one.
    Transfer(Option<NodeId>),
    Members(MemberOperation),
    /// Start the load generator.
    Load {
        /// The number of commands per second of cluster time.
        per_second: u32,
        /// The duration in cluster time, or `None` to run until [`Operation::LoadStop`].
        duration: Option<ClusterDuration>,
    },
    LoadStop,
    /// Wait until a condition is met or the timeout expires.
    Wait {
        condition: Condition,
        /// The timeout, in real time.
        timeout: Duration,
    },
    Status,
    /// Request a diagnosis.
    Why(Topic),
    /// Stop the cluster's clock, and with it all messages and timers.
    Stop,
    /// Resume the cluster's clock.
    Resume,
    /// Change the speed of the cluster's clock.
    Pace(Pace),
    /// Change the rules of elections in a demo.
    Rules(ElectionRules),
    /// Request temporary permission to change an attached cluster.
    Arm {
        access: Access,
        /// The real time after which the console becomes read-only again.
        duration: Duration,
        /// The operator's reason, which every node records in its audit log.
        reason: String,
    },
    /// Return the session to read-only mode.
    Disarm,
    /// An operation that only simulated clusters support.
    Simulation(SimulationOperation),
    /// End the session and stop the nodes that it started.
    Quit,
}

impl Operation {
    pub(crate) const fn changes_clock(&self) -> bool {
        matches!(self, Self::Stop | Self::Resume | Self::Pace(_))
    }
}

/// An access level for a remote cluster. Each level includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Access {
    Viewer,
    Operator,
    Chaos,
}

impl Access {
    /// Returns the access level's name, as used in token files, on the command line and on screen.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Chaos => "chaos",
        }
    }

    /// Returns what a console is called while it is armed for this level, as in `arm drill`.
    pub(crate) const fn arming_name(self) -> &'static str {
        match self {
            Self::Viewer => "read-only",
            Self::Operator => "operate",
            Self::Chaos => "drill",
        }
    }
}

impl fmt::Display for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// Whether a feature is supported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Supported {
    Yes,
    /// The feature is unsupported, with a short explanation for the user.
    No(&'static str),
}

impl Supported {
    pub(crate) const fn is_yes(self) -> bool {
        matches!(self, Self::Yes)
    }
}

/// The operations that a cluster supports. The dashboard hides the keys of unsupported operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capabilities {
    pub crash: Supported,
    /// Support for starting stopped nodes.
    pub restart: Supported,
    /// Support for pausing and resuming individual nodes.
    pub pause: Supported,
    /// Support for network faults.
    pub links: Supported,
    pub clock: Supported,
    /// Support for changing the speed of the cluster's clock.
    pub pace: Supported,
    /// Support for disk faults and clock skew.
    pub disks: Supported,
    /// Support for corrupting the files of a stopped node.
    pub files: Supported,
    /// Support for `arm` and `disarm`, which unlock and lock changes to the cluster.
    pub arm: Supported,
    /// Support for forcing an election timeout or a snapshot.
    pub nudge: Supported,
    /// Support for rewinding time and holding individual messages.
    pub simulation: Supported,
    /// Support for client commands and reads.
    pub clients: Supported,
    /// Support for leadership transfers and membership changes.
    pub admin: Supported,
    /// Whether the session owns the cluster exclusively. If so, it can change the cluster without
    /// `arm`, and its faults never expire.
    pub owns_cluster: bool,
}

/// The nodes to which an operation applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Node(NodeId),
    /// The leader of the newest term at the time the operation runs.
    Leader,
    All,
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(node) => write!(f, "{node}"),
            Self::Leader => write!(f, "leader"),
            Self::All => write!(f, "all"),
        }
    }
}
