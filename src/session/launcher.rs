//! What only the parent of a node can do to it: kill, restart and pause it, or stop its clock.
//!
//! The hub asks a [`Launcher`] without knowing which one it is; its capabilities say what it cannot
//! do. A node runs at most once at a time, and starts again only after it has closed its store.

use std::sync::Arc;

use super::clock::SessionClock;
use super::member::Dial;
use crate::machine::CommandSet;
use crate::model::{Can, Capabilities, EngineInfo, Hosting, NodeView, Pace, RunState, StoredFile};
use crate::node::driver::HaltReason;
use crate::raft::{Epoch, NodeId};
use crate::transport::net::BoxFuture;

/// The answer when nodes end with their session.
pub(crate) const ALL_ENDED: &str = "all nodes have stopped, all stores are closed";

/// What is shown of a cluster and its nodes do not tell.
#[derive(Clone, Debug)]
pub struct Origin {
    /// Its name, until a node tells it.
    pub name: String,
    /// Where the nodes run.
    pub hosting: Hosting,
    /// The seed of this run; 0 where it has none.
    pub seed: u64,
    /// Where its data is, and whether it stays.
    pub data_dir: String,
}

/// Starts nodes and ends them. What has a default is for launchers that can do it; the hub asks the
/// capabilities first.
pub trait Launcher: Send + 'static {
    /// What can be done.
    fn capabilities(&self) -> Capabilities;

    /// What is shown of the cluster.
    fn origin(&self) -> Origin;

    /// The Raft implementation that the nodes run.
    fn engine(&self) -> EngineInfo {
        EngineInfo::native()
    }

    /// Whether nobody else can reach the cluster.
    fn has_all_clients(&self) -> bool {
        self.origin().hosting == Hosting::InProcess
    }

    /// The commands of the machine that its nodes run. `None`: the nodes tell its name.
    fn commands(&self) -> Option<&'static dyn CommandSet> {
        None
    }

    /// The clocks by which the session lives.
    fn clock(&self) -> Arc<dyn SessionClock>;

    /// How fast cluster time runs.
    fn pace(&self) -> Pace {
        Pace::REAL
    }

    /// Opens the way to nodes.
    fn dial(&self) -> Dial;

    /// Addresses of some nodes; the others are found from them.
    fn addresses(&self) -> Vec<String>;

    /// The nodes that it starts and ends.
    fn nodes(&self) -> Vec<NodeId> {
        Vec::new()
    }

    /// Which nodes have ended since this was asked last, with a sentence where nobody asked for it.
    fn poll(&mut self) -> Vec<(NodeId, String)> {
        Vec::new()
    }

    /// What it knows of a node beyond what the node reports.
    fn run_state(&self, _view: &NodeView) -> Option<RunState> {
        None
    }

    /// Whether the node has not ended yet, also where it was told to.
    fn is_alive(&self, _node: NodeId) -> bool {
        false
    }

    /// Ends a node as if its process were killed. False: the node must be asked to do that itself.
    fn kill(&mut self, _node: NodeId) -> bool {
        false
    }

    /// Flips a byte in a file of a node that has ended, and says where; an error says why not.
    fn flip_byte(&mut self, _node: NodeId, _file: StoredFile) -> Result<String, String> {
        match self.capabilities().files {
            Can::No(why) => Err(why.to_owned()),
            Can::Yes => Err("the location of its files is unknown".to_owned()),
        }
    }

    /// Starts a node that does not run, or one that is ending once it has ended. `epoch` is its
    /// last known start.
    fn restart(&mut self, _node: NodeId, _epoch: Option<Epoch>) {}

    /// Starts a new node that knows no members yet, and gives the address at which its peers reach
    /// it. `None`: nodes are started elsewhere. An error says why not.
    fn add(&mut self, _node: NodeId) -> Result<Option<String>, String> {
        Ok(None)
    }

    /// A node was removed from the cluster: it ends, for good.
    fn forget(&mut self, _node: NodeId) {}

    /// Freezes a node, or lets it go on.
    fn pause(&mut self, _node: NodeId, _pause: bool) {}

    /// Stops cluster time and all nodes with it, or lets them go on.
    fn set_stopped(&mut self, _stopped: bool) {}

    /// Changes the pace; an error says why not.
    fn set_pace(&mut self, _pace: Pace) -> Result<(), String> {
        match self.capabilities().pace {
            Can::No(why) => Err(why.to_owned()),
            Can::Yes => Ok(()),
        }
    }

    /// These nodes will halt because they were asked to: that is no trouble.
    fn expect_halt(&mut self, _nodes: &[NodeId]) {}

    /// Whether nodes outlive the session, so that it must heal its faults when it ends.
    fn outlives_session(&self) -> bool {
        true
    }

    /// Ends what ends with the session, and says what became of the cluster.
    fn end(&mut self) -> BoxFuture<'_, String>;

    /// The worst that made a node stop by itself.
    fn worst(&self) -> Option<HaltReason> {
        None
    }
}
