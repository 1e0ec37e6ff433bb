//! The events of a cluster.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::incident::Bound;
use super::native_report::RunState;
use crate::raft::{Event, Index, MessageKind, NodeId, Term};
use crate::util::time::{ClusterDuration, ClusterTime};
use crate::util::units::duration;

/// A numbered and timestamped event in a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterEvent {
    /// The sequence number of the event. A gap means that events were dropped.
    pub number: u64,
    #[serde(rename = "at_us")]
    pub at: ClusterTime,
    #[serde(rename = "what")]
    pub kind: ClusterEventKind,
}

/// The kind of an event, with its details. It is encoded by position, so new variants go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClusterEventKind {
    /// A Raft protocol event on one node.
    Node { node: NodeId, event: Event },
    /// A node's run state changed.
    RunState { node: NodeId, run_state: RunState },
    /// A message from a node, such as a report of a storage repair.
    Note {
        node: NodeId,
        /// A description of the problem and the action taken.
        note: String,
    },
    /// A client's command was applied.
    Applied {
        /// The reporting node. In an in-process cluster, this is the first node that applied the
        /// command.
        node: NodeId,
        index: Index,
        /// The index of the previous client command. Any entries in between are internal.
        #[serde(rename = "after")]
        previous_index: Index,
        /// The command as display text.
        command: String,
    },
    /// The operator injected or healed a fault. The cluster view lists all active faults.
    Faults {
        /// A description of the change.
        #[serde(rename = "what")]
        message: String,
    },
    /// An injected fault dropped messages. Drops are aggregated over an interval.
    Dropped {
        from: NodeId,
        to: NodeId,
        kind: MessageKind,
        /// The number of messages dropped since the previous `Dropped` event.
        count: u64,
    },
    /// The cluster's clock was stopped or resumed, or its speed changed.
    Clock {
        /// A description of the change.
        #[serde(rename = "what")]
        message: String,
        /// Whether the user has stopped, resumed or paced the clock. Otherwise a simulation reports something.
        is_setting: bool,
    },
    /// A write outage ended at the time of this event. The session generates this event, not a node.
    Outage(OutagePhases),
    /// A forecast was compared with the operation's outcome.
    Forecast {
        /// A description of the operation, its outcome and the forecast.
        #[serde(rename = "what")]
        message: String,
        /// Whether the forecast was correct, or `None` if the result is inconclusive.
        #[serde(rename = "was_right")]
        was_correct: Option<bool>,
    },
    /// A change that the console saw between two polls of a member.
    Polled { node: NodeId, change: PolledChange },
    /// A finding began or ended. The session generates this event, not a node.
    Finding {
        /// The first member that the finding concerns.
        node: Option<NodeId>,
        /// The kind of the finding, as in JSON output.
        kind: String,
        text: String,
        /// `None` if the problem has just begun.
        ending: Option<Ending>,
    },
    /// No node has won the election of a term, and none can. The session generates this event.
    LostElection {
        term: Term,
        /// Each candidate with its number of votes, including its own.
        votes: Vec<(NodeId, usize)>,
        /// The number of votes in a majority.
        needed: usize,
    },
    /// The servers' logs show that a leadership ended at this time.
    LeaderGone {
        /// For how long there was no leader at least, or `None` if the logs do not show it.
        #[serde(rename = "at_least_us")]
        at_least: Option<ClusterDuration>,
        cause: String,
    },
    /// A node was asked to stop. Only its journal has this event.
    ShuttingDown { node: NodeId },
    /// A node has restarted, and its journal says how its previous run ended. The session generates this event.
    RunEnded { node: NodeId, end: RunEnd },
}

/// How a run of a node ended, according to its own journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunEnd {
    Shutdown,
    Halt,
    /// The journal has no last entry for the run.
    Kill,
}

impl RunEnd {
    /// Returns the words that follow the node's name.
    pub(crate) const fn words(self) -> &'static str {
        match self {
            Self::Shutdown => "was shut down on request",
            Self::Halt => "halted itself",
            Self::Kill => "was killed or lost power",
        }
    }
}

/// What the console saw change between two polls of a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PolledChange {
    /// The member has become the leader. Some engines do not report terms.
    Elected { term: Option<Term> },
    /// Anything else, as it is displayed after the member's name.
    Other(String),
    /// The member has begun to follow this leader.
    Follows { leader: NodeId, term: Option<Term> },
}

impl fmt::Display for PolledChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Elected { term: Some(term) } => write!(f, "is the leader in term {term}"),
            Self::Elected { term: None } => f.write_str("is the leader"),
            Self::Other(text) => f.write_str(text),
            Self::Follows { leader, term: Some(term) } => write!(f, "follows {leader} in term {term}"),
            Self::Follows { leader, term: None } => write!(f, "follows {leader}"),
        }
    }
}

/// How an incident has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ending {
    pub lasted: ClusterDuration,
    pub bound: Bound,
    /// Whether the member came back as a new process.
    pub is_restart: bool,
    /// Whether it is known to be the same process. Both are false if the engine does not report it.
    #[serde(skip)]
    pub is_same_process: bool,
}

impl Ending {
    /// Returns an ending that says nothing about the member's process.
    pub(crate) const fn after(lasted: ClusterDuration, bound: Bound) -> Self {
        Self { lasted, bound, is_restart: false, is_same_process: false }
    }
}

/// The duration of a write outage and of its phases, in cluster time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutagePhases {
    #[serde(rename = "for_us")]
    pub duration: ClusterDuration,
    /// The time until a node noticed the leader's failure. If there was no election, this field,
    /// `elect` and `commit` are all `None`. The first two also are if the election began
    /// before the outage.
    #[serde(rename = "detect_us")]
    pub detect: Option<ClusterDuration>,
    /// The time from noticing the failure until a new leader was elected.
    #[serde(rename = "elect_us")]
    pub elect: Option<ClusterDuration>,
    /// The time from the election until the new leader's first commit.
    #[serde(rename = "commit_us")]
    pub commit: Option<ClusterDuration>,
}

/// Formats the outage, as in `450ms (detect 280ms, elect 120ms, first commit 50ms)`.
impl fmt::Display for OutagePhases {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&duration(self.duration))?;
        let [Some(detect), Some(elect), Some(commit)] =
            [self.detect, self.elect, self.commit].map(|phase| phase.map(duration))
        else {
            return Ok(());
        };
        write!(f, " (detect {detect}, elect {elect}, first commit {commit})")
    }
}
