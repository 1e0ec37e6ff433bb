//! Three node processes whose directories, ports and flags a test can change between starts.

use std::collections::BTreeMap;

use serde_json::Value;

use super::members::{Member, NodeProcess, node, read, run_subcommand, status, three_members, write};
use super::wait::until;

pub struct Cluster {
    pub root: tempfile::TempDir,
    pub members: BTreeMap<u64, Member>,
    pub running: BTreeMap<u64, NodeProcess>,
}

impl Cluster {
    /// Starts three nodes, writes the key `first`, and waits until all nodes have applied it.
    pub fn start() -> Self {
        let mut cluster = Self::prepare();
        for id in 1..=3 {
            cluster.start_node(id);
        }
        cluster.write("first");
        cluster.wait_converged();
        cluster
    }

    pub fn prepare() -> Self {
        let root = tempfile::tempdir().expect("the temp dir should be created");
        let members = three_members(root.path(), &[]);
        Self { root, members, running: BTreeMap::new() }
    }

    pub fn start_node(&mut self, id: u64) {
        self.running.insert(id, self.members[&id].start());
    }

    pub fn terminate(&mut self, id: u64) {
        self.running.remove(&id).expect("the node should be running").terminate();
    }

    pub fn control(&self, id: u64) -> u16 {
        self.members[&id].control
    }

    pub fn controls(&self) -> Vec<u16> {
        self.members.values().map(|member| member.control).collect()
    }

    pub fn write(&self, key: &str) {
        write(&self.controls(), key, key);
    }

    /// Waits until all three nodes are running and have applied the whole log.
    pub fn wait_converged(&self) {
        until("all nodes to apply the log", || {
            let status = status(&self.controls());
            let last = &node(&status, 1)["log"]["last"];
            let same = |id| node(&status, id)["applied"] == *last && node(&status, id)["run_state"] == "running";
            (!last.is_null() && (1..=3).all(same)).then_some(())
        });
    }

    /// Asserts that each key still has the value that [`Self::write`] gave it.
    pub fn assert_has_keys(&self, keys: &[&str]) {
        for key in keys {
            assert_eq!(read(&self.controls(), key), *key);
        }
    }

    /// Waits for a leader, and returns its id and term.
    pub fn leader_and_term(&self) -> (Value, Value) {
        until("a leader", || {
            let status = status(&self.controls());
            let cluster = &status["cluster"];
            (!cluster["leader"].is_null()).then(|| (cluster["leader"].clone(), cluster["term"].clone()))
        })
    }

    /// Waits until `raft-tui check` gives a warning that contains `text`. If the other nodes have
    /// stopped accepting the previous leader, they must elect a new one first.
    pub fn wait_for_warning(&self, text: &str) {
        until(text, || {
            let output = run_subcommand("check", &self.controls(), &["--expect", "3"]);
            let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
            (output.status.code() == Some(1) && stdout.contains(text)).then_some(())
        });
    }
}
