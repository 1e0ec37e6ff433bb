//! Runs a background workload against real nodes, and checks its history for linearizability.

use std::path::PathBuf;
use std::process::{Child, Stdio};

use raft_tui::safety::clients::{Summary, check_history};
use raft_tui::safety::history::{self, HistoryRecord};
use rustix::process::{Pid, Signal, kill_process};

use super::nodes::Nodes;
use super::wait::retry;

/// A `raft-tui load` process, which is killed on drop.
pub struct Load {
    child: Child,
    file: PathBuf,
}

impl Load {
    /// Starts the workload. `arguments` set the number of clients, the operation mix and the rate.
    pub fn start(nodes: &Nodes, arguments: &[&str]) -> Self {
        let file = nodes.path("history.jsonl");
        let mut load = nodes.command("load");
        load.args(arguments).args(["--duration", "10h", "--history"]).arg(&file).stdout(Stdio::null());
        Self { child: load.spawn().expect("the process should start"), file }
    }

    /// Returns how many operations have succeeded since the start.
    pub fn successes(&self) -> u64 {
        std::fs::read_to_string(&self.file).unwrap_or_default().matches(r#""e":"ok""#).count() as u64
    }

    /// Waits until at least `count` operations have succeeded since the start.
    pub fn wait_for_successes(&self, count: u64) {
        retry(|| {
            let seen = self.successes();
            if seen >= count { Ok(()) } else { Err(format!("only {seen} of {count} operations have succeeded")) }
        });
    }

    /// Stops the workload after its pending operations, and asserts that its history is
    /// linearizable.
    pub fn finish(mut self) -> (Vec<HistoryRecord>, Summary) {
        kill_process(Pid::from_child(&self.child), Signal::INT).expect("the signal should be sent");
        let status = retry(|| {
            if let Some(status) = self.child.try_wait().expect("the process status should be available") {
                return Ok(status);
            }
            Err("the workload is still running")
        });
        assert!(status.success(), "the load ended with {status}");
        let text = std::fs::read_to_string(&self.file).expect("the file should be readable");
        let records = history::read(&text).expect("the history should parse");
        let summary = check_history(&records).unwrap_or_else(|violation| {
            let kept = std::env::temp_dir().join(format!("raft-tui-history-{}.jsonl", self.child.id()));
            let _ = std::fs::copy(&self.file, &kept);
            panic!("{violation:?}; the history is in {}", kept.display())
        });
        assert!(summary.undecided.is_empty(), "the checker could not decide {:?}", summary.undecided);
        (records, summary)
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        // The process has already exited, unless the test failed.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
