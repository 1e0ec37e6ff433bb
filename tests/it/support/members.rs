//! Node processes whose directories, ports and peer lists a test can set freely, even to wrong
//! values.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::command::clean_command;
use super::nodes::{PROGRAM, calm_unless_set};
use super::ports::free_ports;
use super::wait::{retry, until};

/// The command-line settings of one node.
#[derive(Clone)]
pub struct Member {
    /// The cluster id. If `None`, the first start derives the id from the cluster's name and
    /// members.
    pub cluster: Option<&'static str>,
    pub id: u64,
    pub dir: PathBuf,
    pub listen: u16,
    pub control: u16,
    pub peers: BTreeMap<u64, u16>,
    pub extra_args: Vec<String>,
}

/// Returns valid settings for a cluster of three nodes.
pub fn three_members(root: &Path, extra_args: &[&str]) -> BTreeMap<u64, Member> {
    let ports = free_ports(6);
    let peers: BTreeMap<_, _> = (1..=3).zip(ports[..3].iter().copied()).collect();
    let member = |id: u64| Member {
        cluster: Some("0a"),
        id,
        dir: root.join(format!("n{id}")),
        listen: peers[&id],
        control: ports[2 + id as usize],
        peers: peers.clone(),
        extra_args: extra_args.iter().map(ToString::to_string).collect(),
    };
    (1..=3).map(|id| (id, member(id))).collect()
}

impl Member {
    /// Builds the node's command line, without `--bootstrap`.
    pub fn command(&self) -> Command {
        let peers: Vec<_> = self.peers.iter().map(|(id, port)| format!("{id}=127.0.0.1:{port}")).collect();
        let mut command = clean_command(PROGRAM);
        command
            .args(["node", "--id", &self.id.to_string(), "--peers", &peers.join(",")])
            .args(self.cluster.map(|id| ["--cluster-id", id]).into_iter().flatten())
            .args(["--listen", &format!("127.0.0.1:{}", self.listen)])
            .args(["--control", &format!("127.0.0.1:{}", self.control)])
            .arg("--data-dir")
            .arg(&self.dir)
            .args(&self.extra_args)
            .args(calm_unless_set(&self.extra_args))
            .stdin(Stdio::null())
            .stdout(Stdio::null());
        command
    }

    /// Starts the node, with `--bootstrap` if its data directory does not exist.
    pub fn start(&self) -> NodeProcess {
        let mut command = self.command();
        if !self.dir.exists() {
            command.arg("--bootstrap");
        }
        let log = std::fs::OpenOptions::new().create(true).append(true).open(self.dir.with_extension("stderr"));
        let child = command.stderr(log.expect("the file should be created")).spawn().expect("the process should start");
        NodeProcess { child }
    }

    /// Runs the node until it exits, and returns its exit code and standard error.
    pub fn run_to_exit(&self, extra_args: &[&str]) -> (Option<i32>, String) {
        let output = self.command().args(extra_args).stderr(Stdio::piped()).output().expect("the command should run");
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

/// A node process, which is killed on drop.
pub struct NodeProcess {
    child: Child,
}

impl NodeProcess {
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("the signal should be sent");
    }

    pub fn has_exited(&mut self) -> bool {
        self.child.try_wait().expect("the process status should be available").is_some()
    }

    /// Returns the exit code, or `None` if the process is still running.
    pub fn exit_code(&mut self) -> Option<i32> {
        self.child.try_wait().expect("the process status should be available").map(|status| status.code().unwrap_or(-1))
    }

    /// Sends SIGTERM and waits for the process to exit.
    pub fn terminate(mut self) {
        self.signal(Signal::TERM);
        until("the node to exit", || self.has_exited().then_some(()));
    }

    /// Returns the resident memory of the process, in KiB.
    #[cfg(target_os = "linux")]
    pub fn resident_kib(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid())).expect("/proc should be readable");
        let line =
            status.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("/proc should report the memory size");
        line.split_whitespace().next().expect("the text should not be empty").parse().expect("the number should parse")
    }

    /// Returns the number of open file descriptors, including sockets.
    #[cfg(target_os = "linux")]
    pub fn open_files(&self) -> usize {
        std::fs::read_dir(format!("/proc/{}/fd", self.pid())).expect("/proc should be readable").count()
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Runs a subcommand against these control ports.
pub fn run_subcommand(verb: &str, controls: &[u16], extra_args: &[&str]) -> Output {
    let endpoints: Vec<_> = controls.iter().map(|port| format!("127.0.0.1:{port}")).collect();
    let mut command = clean_command(PROGRAM);
    command.args([verb, "--endpoints", &endpoints.join(",")]).args(extra_args).stdin(Stdio::null());
    command.output().expect("the command should run")
}

/// Returns the output of `status -o json`, or null if it is not JSON.
pub fn status(controls: &[u16]) -> Value {
    serde_json::from_slice(&run_subcommand("status", controls, &["-o", "json"]).stdout).unwrap_or_default()
}

/// Returns the entry for node `id` in a status document.
pub fn node(status: &Value, id: u64) -> &Value {
    let nodes = status["nodes"].as_array().map_or_default(Vec::as_slice);
    nodes.iter().find(|node| node["id"] == format!("n{id}")).unwrap_or(&Value::Null)
}

/// Waits until node `reporter` raises an alarm that contains `pattern`, and returns the alarm's
/// text.
pub fn wait_for_alarm(controls: &[u16], reporter: u64, pattern: &str) -> String {
    let mut last_alarms = Value::Null;
    retry(|| {
        last_alarms = match status(controls) {
            Value::Null => last_alarms.take(),
            status => status["cluster"]["alarms"].clone(),
        };
        let alarms = last_alarms.as_array().map_or_default(Vec::as_slice);
        let found = alarms.iter().filter(|alarm| alarm["node"] == format!("n{reporter}"));
        if let Some(text) = found.filter_map(|alarm| alarm["text"].as_str()).find(|text| text.contains(pattern)) {
            return Ok(text.to_owned());
        }
        Err(format!("n{reporter} has no alarm with `{pattern}`: {last_alarms}"))
    })
}

/// Repeats a write until it is acknowledged.
pub fn write(controls: &[u16], key: &str, value: &str) {
    until("a write is acknowledged", || {
        run_subcommand("submit", controls, &[&format!("SET {key} {value}")]).status.success().then_some(())
    });
}

/// Repeats a read until it succeeds, and returns the value.
pub fn read(controls: &[u16], key: &str) -> String {
    until("a read is answered", || {
        let output = run_subcommand("read", controls, &[key]);
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
    })
}

/// Copies a directory recursively.
pub fn copy_dir(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("the directory should be created");
    for entry in std::fs::read_dir(from).expect("the directory should be readable").flatten() {
        let path = entry.path();
        let target = to.join(entry.file_name());
        if path.is_dir() {
            copy_dir(&path, &target);
        } else {
            std::fs::copy(&path, &target).expect("the file should be copied");
        }
    }
}
