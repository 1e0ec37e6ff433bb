//! Defines `Launcher`, which connects a session to a cluster and may control its processes.
//!
//! A launcher that has started the nodes itself can also implement the optional control traits. The
//! hub checks the launcher's capabilities before it uses one of them for an operation.

use std::sync::Arc;

use super::clock::SessionClock;
use super::member::Dial;
use crate::model::exchange::Member;
use crate::model::{Capabilities, Hosting, NodeView, Pace, PodTrouble, RunState, StoredFile};
use crate::node::driver::HaltReason;
use crate::raft::{Epoch, NodeId};
use crate::transport::net::BoxFuture;

/// The message for the user after the nodes have been shut down together with the session.
pub(crate) const SHUTDOWN_MESSAGE: &str = "all nodes have stopped, all stores are closed";

/// Details of a cluster that its nodes do not report.
#[derive(Clone, Debug)]
pub(crate) struct ClusterInfo {
    /// The cluster name to show until a node reports one.
    pub name: String,
    pub hosting: Hosting,
    /// The random seed of the run, or 0 if there is none.
    pub seed: u64,
    /// The location of the cluster's data, formatted for display.
    pub data_dir: String,
    /// The current speed of cluster time.
    pub pace: Pace,
}

/// Provides a session with its clock and its connections to the nodes.
pub(crate) trait Launcher: Send + 'static {
    /// Returns the operations that this kind of cluster supports.
    fn capabilities(&self) -> Capabilities;

    fn info(&self) -> ClusterInfo;

    fn clock(&self) -> Arc<dyn SessionClock>;

    /// Returns a function that connects to a node by its address.
    fn dial(&self) -> Dial;

    /// Returns the addresses of some nodes, from which the others are discovered.
    fn addresses(&self) -> Vec<String>;

    /// Stops the nodes that should not outlive the session, and returns a message for the user.
    fn shutdown(&mut self) -> BoxFuture<'_, String>;

    fn pods(&self) -> Option<Arc<dyn Pods>> {
        None
    }

    fn process_status(&self) -> Option<&dyn ProcessStatus> {
        None
    }

    fn process_control(&mut self) -> Option<&mut dyn ProcessControl> {
        None
    }

    fn clock_control(&mut self) -> Option<&mut dyn ClockControl> {
        None
    }

    fn disk_control(&mut self) -> Option<&mut dyn DiskControl> {
        None
    }

    fn membership_control(&mut self) -> Option<&mut dyn MembershipControl> {
        None
    }
}

impl dyn Launcher {
    /// Returns the nodes that this launcher has started.
    pub(super) fn nodes(&self) -> Vec<NodeId> {
        self.process_status().map_or_default(ProcessStatus::nodes)
    }

    /// Returns whether this launcher has started the node, and the node has not exited.
    pub(super) fn is_alive(&self, node: NodeId) -> bool {
        self.process_status().is_some_and(|status| status.is_alive(node))
    }
}

/// The pods through which a session reaches the members.
pub(crate) trait Pods: Send + Sync {
    /// Returns a control address of a native node that stays the same when its pod is replaced.
    fn control_address(&self, member: &Member) -> Option<String>;

    /// Returns what is wrong with the pod of the first of these addresses and names that has one.
    fn trouble(&self, names: &[&str]) -> Option<PodTrouble>;
}

/// Reports the state of the nodes that a launcher has started.
pub(crate) trait ProcessStatus {
    fn nodes(&self) -> Vec<NodeId>;

    /// Returns whether the node has yet to exit. A node that is shutting down is still alive.
    fn is_alive(&self, node: NodeId) -> bool;

    /// Returns the ID of the node's process, if it has one of its own.
    fn process_id(&self, _node: NodeId) -> Option<u32> {
        None
    }

    /// Returns a run state that overrides the one in the node's last report, or `None` to keep the
    /// reported state.
    fn run_state(&self, view: &NodeView) -> Option<RunState>;

    /// Returns the most severe halt reason among all nodes that halted unexpectedly.
    fn worst_halt(&self) -> Option<HaltReason>;
}

/// Kills, restarts and pauses the nodes that a launcher has started.
pub(crate) trait ProcessControl {
    /// Returns the nodes that have exited since the previous call, each with a message for the
    /// user. The message is empty if the exit needs no explanation.
    fn poll(&mut self) -> Vec<(NodeId, String)>;

    /// Stops a node abruptly, as SIGKILL does.
    fn kill(&mut self, node: NodeId);

    /// Restarts a node once its previous run has exited and closed its store. `epoch` is the node's
    /// last known start count.
    fn restart(&mut self, node: NodeId, epoch: Option<Epoch>);

    /// Pauses or resumes one node.
    fn pause(&mut self, node: NodeId, pause: bool);
}

/// Controls the passage of cluster time.
pub(crate) trait ClockControl {
    /// Stops or resumes the cluster clock, and all nodes with it.
    fn set_stopped(&mut self, stopped: bool);

    /// Returns whether each node has a separate clock, which the session must stop and resume.
    fn has_separate_clocks(&self) -> bool {
        false
    }

    /// Changes the speed of cluster time, or returns an error message.
    fn set_pace(&mut self, pace: Pace) -> Result<(), String>;
}

/// Supports disk faults on the nodes that a launcher has started.
pub(crate) trait DiskControl {
    /// Corrupts one byte in a file of a stopped node, and returns a description of the damage.
    fn flip_byte(&mut self, node: NodeId, file: StoredFile) -> Result<String, String>;

    /// Tells the launcher that an injected disk fault will halt `nodes`. Their halt is then not an
    /// error.
    fn expect_halt(&mut self, nodes: &[NodeId]);
}

/// Starts and retires nodes when the membership changes.
pub(crate) trait MembershipControl {
    /// Starts a node that has not joined the cluster yet, and returns its peer address.
    fn add(&mut self, node: NodeId) -> Result<String, String>;

    /// Permanently retires a node that has been removed from the cluster.
    fn forget(&mut self, node: NodeId);
}
