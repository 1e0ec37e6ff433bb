//! Spawns, signals and reaps the child processes of a local cluster, for any engine.
//!
//! A process is forgotten as soon as it is reaped, so a signal never reaches a reused process ID.

use std::collections::BTreeMap;
use std::io;
use std::process::{Child, Command, ExitStatus};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use crate::raft::NodeId;

/// Owns at most one child process per node.
#[derive(Default)]
pub(super) struct Supervisor {
    children: BTreeMap<NodeId, Child>,
}

impl Supervisor {
    /// Starts a process for a node that has none, and returns its process ID.
    pub(super) fn spawn(&mut self, node: NodeId, command: &mut Command) -> io::Result<u32> {
        let child = command.spawn()?;
        let pid = child.id();
        self.children.insert(node, child);
        Ok(pid)
    }

    /// Returns whether the node has a process that has not been reaped.
    pub(super) fn is_alive(&self, node: NodeId) -> bool {
        self.children.contains_key(&node)
    }

    pub(super) fn process_id(&self, node: NodeId) -> Option<u32> {
        self.children.get(&node).map(Child::id)
    }

    pub(super) fn process_ids(&self) -> Vec<u32> {
        self.children.values().map(Child::id).collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.children.is_empty()
    }

    /// Sends SIGSTOP or SIGCONT to a node. Returns whether the signal was sent.
    pub(super) fn set_paused(&self, node: NodeId, paused: bool) -> bool {
        self.signal(node, if paused { Signal::STOP } else { Signal::CONT })
    }

    /// Returns whether a signal has stopped a node's process, whoever has sent it.
    pub(super) fn is_stopped(&self, node: NodeId) -> bool {
        // Without NOWAIT, the system would report each stop only once.
        let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let Some(child) = self.children.get(&node) else { return false };
        waitid(WaitId::Pid(Pid::from_child(child)), options).is_ok_and(|status| status.is_some_and(|it| it.stopped()))
    }

    /// Sends SIGTERM to a node, and closes its standard input.
    pub(super) fn terminate(&mut self, node: NodeId) {
        self.signal(node, Signal::TERM);
        if let Some(child) = self.children.get_mut(&node) {
            child.stdin = None;
        }
    }

    /// Sends SIGKILL to a node. A later call to [`Self::reap`] reports the exit.
    pub(super) fn kill(&self, node: NodeId) {
        self.signal(node, Signal::KILL);
    }

    /// Kills a node's process, and blocks until it has exited. Returns whether there was one.
    pub(super) fn kill_and_wait(&mut self, node: NodeId) -> bool {
        let Some(mut child) = self.children.remove(&node) else { return false };
        // These calls fail only if the process has already exited.
        let _ = child.kill().and_then(|()| child.wait());
        true
    }

    /// Returns the nodes whose processes have exited, each with its exit status if available.
    pub(super) fn reap(&mut self) -> Vec<(NodeId, Option<ExitStatus>)> {
        let mut exits = Vec::new();
        self.children.retain(|node, child| {
            let Some(status) = child.try_wait().transpose() else { return true };
            exits.push((*node, status.ok()));
            false
        });
        exits
    }

    fn signal(&self, node: NodeId, signal: Signal) -> bool {
        let Some(child) = self.children.get(&node) else { return false };
        kill_process(Pid::from_child(child), signal)
            .inspect_err(|error| tracing::warn!(%node, %error, "cannot send a signal to the node"))
            .is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::wait::until;

    #[test]
    fn child_is_known_to_be_stopped_for_as_long_as_it_is() {
        let node = NodeId(1);
        let mut supervisor = Supervisor::default();
        supervisor.spawn(node, Command::new("cat").stdin(std::process::Stdio::piped())).unwrap();
        assert!(!supervisor.is_stopped(node));

        for _ in 0..2 {
            supervisor.signal(node, Signal::STOP);
            until("the child to stop", || supervisor.is_stopped(node).then_some(()));
            assert!(supervisor.reap().is_empty() && supervisor.is_stopped(node));
            supervisor.signal(node, Signal::CONT);
            until("the child to continue", || (!supervisor.is_stopped(node)).then_some(()));
        }
        assert!(supervisor.kill_and_wait(node));
    }
}
