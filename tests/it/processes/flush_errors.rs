//! Tests that a node reports the real cause when its database fails in the background. The tests
//! use strace to inject an error into the write of a table file.

use std::process::Stdio;

use crate::support::command::clean_command;
use crate::support::nodes::PROGRAM;
use crate::support::ports::free_ports;
use crate::support::require::{Need, require};
use crate::support::wait::until;

/// Runs a node, and makes its first write to a database table file fail with `errno`. Returns the
/// node's exit code and standard error.
fn fail_first_table(errno: &str) -> (Option<i32>, String) {
    let directory = tempfile::tempdir().expect("the temp dir should be created");
    let data = directory.path().canonicalize().expect("the path should exist").join("data");
    let [peer, control] = free_ports(2)
        .try_into()
        .map(|ports: [u16; 2]| ports.map(|port| format!("127.0.0.1:{port}")))
        .expect("the address should be free");
    let errors = directory.path().join("stderr");
    // With `-D`, strace detaches itself, so the spawned child is the node and not the tracer.
    let mut node = clean_command("strace")
        .args(["-D", "-f", "-qq", "-o", "/dev/null", "-e", &format!("inject=write:error={errno}")])
        .args((0..8).flat_map(|table| ["-P".into(), data.join(format!("db/keyspaces/1/tables/{table}"))]))
        .args([PROGRAM, "node", "--id", "1", "--cluster", "flush", "--bootstrap", "--peers", &format!("1={peer}")])
        .args(["--listen", &peer, "--control", &control, "--data-dir"])
        .arg(&data)
        .stdout(Stdio::null())
        .stderr(std::fs::File::create(&errors).expect("the file should be created"))
        .spawn()
        .map(KillOnDrop)
        .expect("the process should start");
    let status = until("the node stops", || {
        let mut load = clean_command(PROGRAM);
        load.args(["load", "--endpoints", &control, "--duration", "1s", "--value-size", "32768"]);
        load.output().expect("the command should run");
        node.0.try_wait().expect("the process status should be available")
    });
    (status.code(), std::fs::read_to_string(errors).expect("the output should be readable"))
}

struct KillOnDrop(std::process::Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
#[ignore = "needs strace"]
fn failed_flush_stops_node_with_cause_and_exit_code() {
    if !require(&[Need::Strace]) {
        return;
    }
    for (errno, exit_code, cause) in [("ENOSPC", 75, "No space left on device"), ("EIO", 74, "Input/output error")] {
        let (code, stderr) = fail_first_table(errno);
        assert_eq!(code, Some(exit_code), "{stderr}");
        assert!(stderr.contains(cause), "{stderr}");
    }
}
