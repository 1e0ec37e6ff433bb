//! A cluster of `raft-tui node` processes on loopback, which a test can kill, pause and restart.

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use super::command::clean_command;
use super::ports::free_ports;
use super::program::Program;
use super::wait::{eventually, retry};

/// The path of the binary under test.
pub const PROGRAM: &str = env!("CARGO_BIN_EXE_raft-tui");

/// Exit code of a node that was removed from its cluster.
pub const EXIT_REMOVED: i32 = 76;

/// The election timeout of most tests. It is long enough that a busy machine causes no elections.
pub const CALM: &[&str] = &["--election-timeout", "1s"];

/// The default election timeout of a node, for tests of failover.
pub const FAILOVER: &[&str] = &["--election-timeout", "300ms"];

/// Returns [`CALM`], unless the test has chosen an election timeout or a pace in `arguments`.
pub fn calm_unless_set(arguments: &[String]) -> &'static [&'static str] {
    if arguments.iter().any(|argument| argument == "--election-timeout" || argument == "--pace") { &[] } else { CALM }
}

/// A cluster of node processes, which are killed on drop.
pub struct Nodes {
    root: tempfile::TempDir,
    /// The size of the initial cluster. Nodes with higher ids joined later.
    initial_size: u64,
    /// The peer port and control port of each node, including removed nodes.
    ports: BTreeMap<u64, (u16, u16)>,
    children: BTreeMap<u64, Child>,
    removed: BTreeSet<u64>,
    extra: Vec<String>,
    cluster_name: &'static str,
    /// The binary that is used to start nodes.
    program: PathBuf,
    /// Whether nodes run under strace, which writes to `n1.calls`, `n2.calls` and so on.
    is_traced: bool,
}

impl Nodes {
    /// Starts `count` nodes with fault injection enabled. Each node also gets the arguments in
    /// `extra`, with `{id}` replaced by its id.
    pub fn start(count: u64, extra: &[&str]) -> Self {
        Self::start_with(count, extra, false)
    }

    /// Like [`Self::start`], but runs the nodes under strace if `is_traced` is set.
    pub fn start_with(count: u64, extra: &[&str], is_traced: bool) -> Self {
        let mut nodes = Self::prepare(count, extra);
        nodes.is_traced = is_traced;
        nodes.start_all();
        nodes
    }

    /// Prepares a cluster without starting its nodes.
    pub fn prepare(count: u64, extra: &[&str]) -> Self {
        let ports = free_ports(2 * count as usize);
        let nodes = Self {
            root: tempfile::tempdir().expect("the temp dir should be created"),
            initial_size: count,
            ports: (1..=count).zip(ports.chunks(2).map(|pair| (pair[0], pair[1]))).collect(),
            children: BTreeMap::new(),
            removed: BTreeSet::new(),
            extra: extra.iter().map(ToString::to_string).collect(),
            cluster_name: "proof",
            program: PROGRAM.into(),
            is_traced: false,
        };
        write_secret(&nodes.path("tokens"), &format!("chaos nemesis {}\n", "c4".repeat(32)));
        nodes
    }

    /// Sets the executable for nodes that are started after this call.
    pub fn use_program(&mut self, program: &Path) {
        program.clone_into(&mut self.program);
    }

    /// Sets the cluster's name for the nodes that start from now on.
    pub const fn use_cluster_name(&mut self, name: &'static str) {
        self.cluster_name = name;
    }

    /// Starts all nodes. Panics if a node is already running.
    pub fn start_all(&mut self) {
        for id in self.ids() {
            self.restart(id);
        }
        // Wait for a listener, because subcommands give up quickly if they cannot connect.
        eventually!(TcpStream::connect(self.control(1)).is_ok(), "n1 does not listen: {}", self.stderr_tail(1));
    }

    /// Returns the path of a file in the cluster's temporary directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    /// Returns the ids of all nodes that have not been removed.
    pub fn ids(&self) -> Vec<u64> {
        self.ports.keys().copied().filter(|id| !self.removed.contains(id)).collect()
    }

    /// Returns the control addresses of all nodes, in the format of `--endpoints`.
    pub fn endpoints(&self) -> String {
        self.ids().into_iter().map(|id| self.control(id)).collect::<Vec<_>>().join(",")
    }

    pub fn peer_address(&self, id: u64) -> String {
        format!("127.0.0.1:{}", self.ports[&id].0)
    }

    /// Returns the contents of a node's log file, or an empty string if there is none yet.
    pub fn log(&self, id: u64) -> String {
        std::fs::read_to_string(self.path(&format!("n{id}/raft-tui.log"))).unwrap_or_default()
    }

    /// Kills a removed node that could not be notified of its removal.
    pub fn discard(&mut self, id: u64) {
        self.kill(id);
        self.removed.insert(id);
    }

    /// Starts a new node with `--join`, and returns its id. The caller must add it as a member.
    pub fn join(&mut self) -> u64 {
        let id = self.ports.keys().last().expect("the cluster should have nodes") + 1;
        let ports = free_ports(2);
        self.ports.insert(id, (ports[0], ports[1]));
        self.restart(id);
        id
    }

    /// Assigns a new peer address to a stopped node.
    pub fn relocate(&mut self, id: u64) {
        let listen = free_ports(1)[0];
        self.ports.entry(id).and_modify(|ports| ports.0 = listen);
    }

    /// Returns the control address of a node.
    pub fn control(&self, id: u64) -> String {
        format!("127.0.0.1:{}", self.ports[&id].1)
    }

    /// Starts a node, which must not be running.
    pub fn restart(&mut self, id: u64) {
        let dir = self.path(&format!("n{id}"));
        let mut command = clean_command(if self.is_traced { Path::new("strace") } else { &self.program });
        if self.is_traced {
            // With `-D`, strace detaches itself, so the spawned child is the node and not the
            // tracer.
            command.args(["-D", "-f", "-qq", "-s0", "-o"]).arg(self.path(&format!("n{id}.calls"))).arg(&self.program);
        }
        command.args(["node", "--id", &id.to_string(), "--cluster", self.cluster_name, "--chaos", "--enable-chaos"]);
        if id <= self.initial_size {
            let peers: Vec<_> = (1..=self.initial_size).map(|id| format!("{id}={}", self.peer_address(id))).collect();
            command.args(["--peers", &peers.join(",")]);
            command.args((!dir.exists()).then_some("--bootstrap"));
        } else {
            let others: Vec<_> = self.ids().into_iter().filter(|other| *other != id).collect();
            let others: Vec<_> = others.into_iter().map(|other| self.peer_address(other)).collect();
            command.args(["--join", &others.join(",")]);
        }
        let log = std::fs::OpenOptions::new().create(true).append(true).open(self.path(&format!("n{id}.stderr")));
        let child = command
            .args(["--listen", &self.peer_address(id), "--control", &self.control(id)])
            .arg("--data-dir")
            .arg(&dir)
            .arg("--token-file")
            .arg(self.path("tokens"))
            .args(self.extra.iter().map(|argument| argument.replace("{id}", &id.to_string())))
            .args(calm_unless_set(&self.extra))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log.expect("the file should be created"))
            .spawn()
            .expect("the process should start");
        let previous = self.children.insert(id, child);
        assert!(previous.is_none(), "n{id} was already running");
    }

    fn child(&self, id: u64) -> &Child {
        self.children.get(&id).unwrap_or_else(|| panic!("n{id} is not running"))
    }

    /// Returns the process id of a running node.
    pub fn pid(&self, id: u64) -> u32 {
        self.child(id).id()
    }

    /// Sends a signal to a running node.
    pub fn signal(&self, id: u64, signal: Signal) {
        let pid = i32::try_from(self.pid(id)).ok().and_then(Pid::from_raw).expect("the pid should be valid");
        kill_process(pid, signal).expect("the signal should be sent");
    }

    /// Sends SIGKILL to a node and waits for it to exit.
    pub fn kill(&mut self, id: u64) {
        let mut child = self.children.remove(&id).unwrap_or_else(|| panic!("n{id} is not running"));
        child.kill().expect("the signal should be sent");
        child.wait().expect("the process should exit");
    }

    /// Suspends a node with SIGSTOP.
    pub fn pause(&self, id: u64) {
        self.signal(id, Signal::STOP);
    }

    /// Resumes a node with SIGCONT.
    pub fn unpause(&self, id: u64) {
        self.signal(id, Signal::CONT);
    }

    /// Waits for a node to exit, and returns its exit code.
    pub fn wait_for_exit(&mut self, id: u64) -> Option<i32> {
        let mut child = self.children.remove(&id).unwrap_or_else(|| panic!("n{id} is not running"));
        retry(|| {
            if let Some(status) = child.try_wait().expect("the process status should be available") {
                return Ok(status.code());
            }
            Err(format!("n{id} is still running: {}", self.stderr_tail(id)))
        })
    }

    /// Sends SIGTERM to a node and waits for it to exit.
    pub fn terminate(&mut self, id: u64) -> ExitStatus {
        self.signal(id, Signal::TERM);
        let mut child = self.children.remove(&id).expect("the node should be running");
        retry(|| {
            if let Some(status) = child.try_wait().expect("the process status should be available") {
                return Ok(status);
            }
            Err(format!("n{id} is still running after SIGTERM: {}", self.stderr_tail(id)))
        })
    }

    /// Reaps the nodes that exited after their removal from the cluster, and returns their ids.
    /// Panics if a node exited for any other reason.
    pub fn take_removed(&mut self) -> Vec<u64> {
        let ended = |child: &mut Child| child.try_wait().expect("the process status should be available");
        let ended: Vec<_> =
            self.children.iter_mut().filter_map(|(id, child)| Some((*id, ended(child)?.code()))).collect();
        for (id, code) in &ended {
            assert_eq!(*code, Some(EXIT_REMOVED), "n{id} ended: {}", self.stderr_tail(*id));
            self.children.remove(id);
            self.removed.insert(*id);
        }
        ended.into_iter().map(|(id, _)| id).collect()
    }

    /// Returns the last five lines of a node's standard error.
    pub fn stderr_tail(&self, id: u64) -> String {
        let text = std::fs::read_to_string(self.path(&format!("n{id}.stderr"))).unwrap_or_default();
        let lines: Vec<_> = text.lines().collect();
        lines[lines.len().saturating_sub(5)..].join(" | ")
    }

    /// Builds a subcommand that connects to the cluster.
    pub fn command(&self, verb: &str) -> Command {
        let mut command = clean_command(PROGRAM);
        command.arg(verb);
        if verb != "attach" {
            command.args(["--endpoints", &self.endpoints()]);
        }
        command.arg("--token-file").arg(self.path("tokens"));
        command
    }

    /// Attaches a JSON console that is allowed to inject faults.
    pub fn console(&self) -> Program {
        let mut command = self.command("attach");
        command.arg("--json").arg(self.endpoints());
        let mut console = Program::spawn(&mut command);
        console.request_ok("wait leader");
        console.request_ok("arm drill 60m nemesis");
        console
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for child in self.children.values_mut() {
            // The process may have exited already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Creates a file that only its owner can read.
pub fn write_secret(path: &Path, text: &str) {
    use std::io::Write as _;
    use std::os::unix::fs::OpenOptionsExt as _;
    let file = std::fs::OpenOptions::new().create_new(true).write(true).mode(0o600).open(path);
    file.and_then(|mut file| file.write_all(text.as_bytes())).expect("the file should be writable");
}
