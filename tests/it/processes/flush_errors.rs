//! A node reports the real cause when the database fails in the background. strace makes the write of a table fail.

use std::process::{Command, Stdio};

use crate::support::nodes::{PROGRAM, free_ports};
use crate::support::require::{Need, require};
use crate::support::wait::until;

/// The exit code and standard error of a node whose first table fails with `errno`.
fn fail_first_table(errno: &str) -> (Option<i32>, String) {
    let directory = tempfile::tempdir().expect("a directory");
    let data = directory.path().canonicalize().expect("it exists").join("data");
    let [peer, control] = free_ports(2)
        .try_into()
        .map(|ports: [u16; 2]| ports.map(|port| format!("127.0.0.1:{port}")))
        .expect("two ports");
    let errors = directory.path().join("stderr");
    // With -D the node itself is the child.
    let mut node = Command::new("strace")
        .args(["-D", "-f", "-qq", "-o", "/dev/null", "-e", &format!("inject=write:error={errno}")])
        .args((0..8).flat_map(|table| ["-P".into(), data.join(format!("db/keyspaces/1/tables/{table}"))]))
        .args([PROGRAM, "node", "--id", "1", "--cluster", "flush", "--bootstrap", "--peers", &format!("1={peer}")])
        .args(["--listen", &peer, "--control", &control, "--data-dir"])
        .arg(&data)
        .stdout(Stdio::null())
        .stderr(std::fs::File::create(&errors).expect("a file of our own"))
        .spawn()
        .map(Killed)
        .expect("strace starts");
    let status = until("the node stops", || {
        let mut load = Command::new(PROGRAM);
        load.args(["load", "--endpoints", &control, "--duration", "1s", "--value-size", "32768"]);
        load.output().expect("it runs");
        node.0.try_wait().expect("a process of our own")
    });
    (status.code(), std::fs::read_to_string(errors).expect("it is text"))
}

struct Killed(std::process::Child);

impl Drop for Killed {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
#[ignore = "needs strace"]
fn a_failed_flush_ends_the_node_with_its_cause_and_exit_code() {
    if !require(&[Need::Strace]) {
        return;
    }
    for (errno, exit_code, cause) in [("ENOSPC", 75, "No space left on device"), ("EIO", 74, "Input/output error")] {
        let (code, said) = fail_first_table(errno);
        assert_eq!(code, Some(exit_code), "{said}");
        assert!(said.contains(cause), "{said}");
    }
}
