//! Three node processes whose directories, ports and flags a test can change between starts.

use std::collections::BTreeMap;

use serde_json::Value;

use super::members::{Member, Running, ask, node, read, status, three, write};
use super::wait::until;

pub struct Cluster {
    pub root: tempfile::TempDir,
    pub members: BTreeMap<u64, Member>,
    pub running: BTreeMap<u64, Running>,
}

impl Cluster {
    /// Three that have a leader, and one write.
    pub fn start() -> Self {
        let mut cluster = Self::still();
        for id in 1..=3 {
            cluster.run(id);
        }
        cluster.write("first");
        cluster.settled();
        cluster
    }

    pub fn still() -> Self {
        let root = tempfile::tempdir().expect("a folder");
        let members = three(root.path(), &[]);
        Self { root, members, running: BTreeMap::new() }
    }

    pub fn run(&mut self, id: u64) {
        self.running.insert(id, self.members[&id].start());
    }

    pub fn terminate(&mut self, id: u64) {
        self.running.remove(&id).expect("it runs").terminate();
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

    /// All have met all, and have applied what was written.
    pub fn settled(&self) {
        until("all have applied all", || {
            let status = status(&self.controls());
            let last = &node(&status, 1)["log"]["last"];
            let same = |id| node(&status, id)["applied"] == *last && node(&status, id)["run_state"] == "running";
            (!last.is_null() && (1..=3).all(same)).then_some(())
        });
    }

    /// Everything that was acknowledged is there.
    pub fn has(&self, keys: &[&str]) {
        for key in keys {
            assert_eq!(read(&self.controls(), key), *key);
        }
    }

    /// Who leads, and the term.
    pub fn stand(&self) -> (Value, Value) {
        until("somebody leads", || {
            let status = status(&self.controls());
            let cluster = &status["cluster"];
            (!cluster["leader"].is_null()).then(|| (cluster["leader"].clone(), cluster["term"].clone()))
        })
    }

    /// `check` warns, in these words: once there is a leader, should the one who led be shut out.
    pub fn is_warned(&self, words: &str) {
        until(words, || {
            let output = ask("check", &self.controls(), &["--expect", "3"]);
            let said = String::from_utf8_lossy(&output.stdout).into_owned();
            (output.status.code() == Some(1) && said.contains(words)).then_some(())
        });
    }
}
