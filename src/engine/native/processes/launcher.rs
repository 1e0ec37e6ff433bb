//! Child processes as the hub's launcher.
//!
//! Not here: the processes themselves (`mod.rs`).

use std::sync::Arc;

use super::{CAPABILITIES, CLUSTER, Supervisor};
use crate::machine::{self, CommandSet};
use crate::model::{Capabilities, Hosting, NodeView, Pace, RunState, StoredFile};
use crate::node::driver::HaltReason;
use crate::raft::{Epoch, NodeId};
use crate::session::NODES_MAX;
use crate::session::clock::SessionClock;
use crate::session::launcher::{Launcher, Origin};
use crate::session::member::Dial;
use crate::transport::net::BoxFuture;

/// The processes as the hub's launcher.
pub(super) struct Processes {
    pub(super) supervisor: Supervisor,
    pub(super) dial: Dial,
}

impl Launcher for Processes {
    fn capabilities(&self) -> Capabilities {
        CAPABILITIES
    }

    fn commands(&self) -> Option<&'static dyn CommandSet> {
        // They run this program.
        Some(machine::default_commands())
    }

    fn origin(&self) -> Origin {
        let Supervisor { spec, folder, .. } = &self.supervisor;
        Origin { name: CLUSTER.into(), hosting: Hosting::Processes, seed: spec.cluster.seed, data_dir: folder.shown() }
    }

    fn clock(&self) -> Arc<dyn SessionClock> {
        Arc::new(self.supervisor.clock.clone())
    }

    fn pace(&self) -> Pace {
        self.supervisor.spec.cluster.pace
    }

    fn dial(&self) -> Dial {
        Arc::clone(&self.dial)
    }

    fn addresses(&self) -> Vec<String> {
        self.supervisor.control_addresses()
    }

    fn nodes(&self) -> Vec<NodeId> {
        let left = self.supervisor.processes.iter().filter(|(_, process)| !process.forgotten);
        left.map(|(node, _)| *node).collect()
    }

    fn add(&mut self, node: NodeId) -> Result<Option<String>, String> {
        if self.nodes().len() as u64 >= NODES_MAX && !self.supervisor.processes.contains_key(&node) {
            return Err(format!("a session can run at most {NODES_MAX} nodes: remove one first"));
        }
        self.supervisor.add(node).map(Some).map_err(|error| error.to_string())
    }

    fn forget(&mut self, node: NodeId) {
        // It ends by itself when it hears of it.
        if let Some(process) = self.supervisor.processes.get_mut(&node) {
            (process.forgotten, process.halts_on_purpose) = (true, true);
        }
    }

    fn poll(&mut self) -> Vec<(NodeId, String)> {
        self.supervisor.poll()
    }

    fn run_state(&self, view: &NodeView) -> Option<RunState> {
        self.supervisor.run_state(view)
    }

    fn is_alive(&self, node: NodeId) -> bool {
        self.supervisor.is_alive(node)
    }

    fn kill(&mut self, node: NodeId) -> bool {
        self.supervisor.kill(node);
        true
    }

    fn restart(&mut self, node: NodeId, epoch: Option<Epoch>) {
        self.supervisor.restart(node, epoch);
    }

    fn flip_byte(&mut self, node: NodeId, file: StoredFile) -> Result<String, String> {
        self.supervisor.folder.flip_byte(node, file)
    }

    fn pause(&mut self, node: NodeId, pause: bool) {
        self.supervisor.pause(node, pause);
    }

    fn set_stopped(&mut self, stopped: bool) {
        self.supervisor.set_stopped(stopped);
    }

    fn expect_halt(&mut self, nodes: &[NodeId]) {
        self.supervisor.expect_halt(nodes);
    }

    fn outlives_session(&self) -> bool {
        self.supervisor.spec.keep
    }

    fn end(&mut self) -> BoxFuture<'_, String> {
        Box::pin(self.supervisor.end())
    }

    fn worst(&self) -> Option<HaltReason> {
        self.supervisor.worst
    }
}
