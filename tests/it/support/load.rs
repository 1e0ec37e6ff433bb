//! Clients of real nodes that write and read without an end, and a judge for what they saw.

use std::path::PathBuf;
use std::process::{Child, Stdio};

use raft_tui::check::clients::{Summary, check_history};
use raft_tui::check::history::{self, HistoryRecord};
use rustix::process::{Pid, Signal, kill_process};

use super::nodes::Nodes;
use super::wait::retry;

/// A running `raft-tui load`. Killed when it is dropped.
pub struct Load {
    child: Child,
    file: PathBuf,
}

impl Load {
    /// Starts one; `arguments` say how many clients do what, and how fast.
    pub fn start(nodes: &Nodes, arguments: &[&str]) -> Self {
        let file = nodes.path("history.jsonl");
        let mut load = nodes.command("load");
        load.args(arguments).args(["--duration", "10h", "--history"]).arg(&file).stdout(Stdio::null());
        Self { child: load.spawn().expect("the program starts"), file }
    }

    /// Lets what is under way end, and judges it.
    pub fn end(mut self) -> (Vec<HistoryRecord>, Summary) {
        kill_process(Pid::from_child(&self.child), Signal::INT).expect("a process of our own");
        let status = retry(|| {
            if let Some(status) = self.child.try_wait().expect("a process of our own") {
                return Ok(status);
            }
            Err("the load does not end")
        });
        assert!(status.success(), "the load ended with {status}");
        let text = std::fs::read_to_string(&self.file).expect("a history");
        let records = history::read(&text).expect("a history");
        let summary = check_history(&records).unwrap_or_else(|violation| {
            let kept = std::env::temp_dir().join(format!("raft-tui-history-{}.jsonl", self.child.id()));
            let _ = std::fs::copy(&self.file, &kept);
            panic!("{violation:?}; the history is in {}", kept.display())
        });
        assert!(summary.undecided.is_empty(), "nothing is known of {:?}", summary.undecided);
        (records, summary)
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        // It has ended already, unless the test has failed.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
