//! Real `raft-tui node` processes on loopback, held by a test: killed, stopped, started again, by their ids.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use super::program::Program;
use super::wait::{eventually, retry};

/// The program.
pub const PROGRAM: &str = env!("CARGO_BIN_EXE_raft-tui");

/// Exit code of a node that was removed from its cluster.
pub const REMOVED: i32 = 76;

/// Nodes of one cluster, each a process; killed when this is dropped.
pub struct Nodes {
    folder: tempfile::TempDir,
    /// Those that the cluster started with have ids up to this one.
    first: u64,
    /// Of all nodes that there ever were: for peers and for consoles.
    ports: BTreeMap<u64, (u16, u16)>,
    children: BTreeMap<u64, Child>,
    removed: BTreeSet<u64>,
    extra: Vec<String>,
    /// The binary of the nodes that are started from now on.
    program: PathBuf,
    /// Each runs under strace, which writes `n1.calls` and so on.
    is_traced: bool,
}

/// Loopback ports that are free now.
pub fn free_ports(count: usize) -> Vec<u16> {
    let taken: Vec<_> = (0..count).map(|_| TcpListener::bind("127.0.0.1:0").expect("a free port")).collect();
    taken.iter().map(|listener| listener.local_addr().expect("it is bound").port()).collect()
}

impl Nodes {
    /// Bootstraps so many, with faults allowed by both keys, and these arguments besides; `{id}` in one is the node's.
    pub fn start(count: u64, extra: &[&str]) -> Self {
        Self::start_with(count, extra, false)
    }

    /// The same, under strace if that is wanted.
    pub fn start_with(count: u64, extra: &[&str], is_traced: bool) -> Self {
        let mut nodes = Self::prepare(count, extra);
        nodes.is_traced = is_traced;
        nodes.start_all();
        nodes
    }

    /// A cluster whose nodes do not run yet.
    pub fn prepare(count: u64, extra: &[&str]) -> Self {
        let ports = free_ports(2 * count as usize);
        let nodes = Self {
            folder: tempfile::tempdir().expect("a folder"),
            first: count,
            ports: (1..=count).zip(ports.chunks(2).map(|pair| (pair[0], pair[1]))).collect(),
            children: BTreeMap::new(),
            removed: BTreeSet::new(),
            extra: extra.iter().map(ToString::to_string).collect(),
            program: PROGRAM.into(),
            is_traced: false,
        };
        write_secret(&nodes.path("tokens"), &format!("chaos nemesis {}\n", "c4".repeat(32)));
        nodes
    }

    /// Starts nodes with another binary from now on.
    pub fn use_program(&mut self, program: &Path) {
        program.clone_into(&mut self.program);
    }

    /// Starts all nodes, none of which may run.
    pub fn start_all(&mut self) {
        for id in self.ids() {
            self.restart(id);
        }
        // Programs that find nobody there do not wait for long.
        eventually!(TcpStream::connect(self.control(1)).is_ok(), "n1 does not listen: {}", self.said(1));
    }

    /// A file in the cluster's folder.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// The nodes that were not removed.
    pub fn ids(&self) -> Vec<u64> {
        self.ports.keys().copied().filter(|id| !self.removed.contains(id)).collect()
    }

    /// Where consoles find the nodes, as `--endpoints` takes it.
    pub fn endpoints(&self) -> String {
        self.ids().into_iter().map(|id| self.control(id)).collect::<Vec<_>>().join(",")
    }

    /// Where peers reach a node.
    pub fn peer_address(&self, id: u64) -> String {
        format!("127.0.0.1:{}", self.ports[&id].0)
    }

    /// What a node has logged; empty before it does.
    pub fn log(&self, id: u64) -> String {
        std::fs::read_to_string(self.path(&format!("n{id}/raft-tui.log"))).unwrap_or_default()
    }

    /// Ends a node that was removed and cannot know it.
    pub fn discard(&mut self, id: u64) {
        self.kill(id);
        self.removed.insert(id);
    }

    /// Starts a new node, which has to be added; gives its id.
    pub fn join(&mut self) -> u64 {
        let id = self.ports.keys().last().expect("there are nodes") + 1;
        let ports = free_ports(2);
        self.ports.insert(id, (ports[0], ports[1]));
        self.restart(id);
        id
    }

    /// Gives a node that does not run another address.
    pub fn relocate(&mut self, id: u64) {
        let listen = free_ports(1)[0];
        self.ports.entry(id).and_modify(|ports| ports.0 = listen);
    }

    /// Where consoles find one of them.
    pub fn control(&self, id: u64) -> String {
        format!("127.0.0.1:{}", self.ports[&id].1)
    }

    /// Starts a node that does not run.
    pub fn restart(&mut self, id: u64) {
        let dir = self.path(&format!("n{id}"));
        let mut command = Command::new(if self.is_traced { Path::new("strace") } else { &self.program });
        if self.is_traced {
            // With -D the node itself is the child.
            command.args(["-D", "-f", "-qq", "-s0", "-o"]).arg(self.path(&format!("n{id}.calls"))).arg(&self.program);
        }
        command.args(["node", "--id", &id.to_string(), "--cluster", "proof", "--chaos", "--enable-chaos"]);
        if id <= self.first {
            let peers: Vec<_> = (1..=self.first).map(|id| format!("{id}={}", self.peer_address(id))).collect();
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
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log.expect("a file of our own"))
            .spawn()
            .expect("the program starts");
        let former = self.children.insert(id, child);
        assert!(former.is_none(), "n{id} ran already");
    }

    fn child(&self, id: u64) -> &Child {
        self.children.get(&id).unwrap_or_else(|| panic!("n{id} does not run"))
    }

    /// The process of a node that runs.
    pub fn pid(&self, id: u64) -> u32 {
        self.child(id).id()
    }

    /// Sends a signal to a node that runs.
    pub fn signal(&self, id: u64, signal: Signal) {
        let pid = i32::try_from(self.pid(id)).ok().and_then(Pid::from_raw).expect("a process id");
        kill_process(pid, signal).expect("a process of our own");
    }

    /// SIGKILL, and waits for its end.
    pub fn kill(&mut self, id: u64) {
        let mut child = self.children.remove(&id).unwrap_or_else(|| panic!("n{id} does not run"));
        child.kill().expect("a process of our own");
        child.wait().expect("a process of our own");
    }

    /// SIGSTOP.
    pub fn pause(&self, id: u64) {
        self.signal(id, Signal::STOP);
    }

    /// SIGCONT.
    pub fn unpause(&self, id: u64) {
        self.signal(id, Signal::CONT);
    }

    /// Waits for a node to end by itself; gives its exit code.
    pub fn wait_end(&mut self, id: u64) -> Option<i32> {
        let mut child = self.children.remove(&id).unwrap_or_else(|| panic!("n{id} does not run"));
        retry(|| {
            if let Some(status) = child.try_wait().expect("a process of our own") {
                return Ok(status.code());
            }
            Err(format!("n{id} does not end; it says {}", self.said(id)))
        })
    }

    /// SIGTERM, and waits for its end.
    pub fn terminate(&mut self, id: u64) -> ExitStatus {
        self.signal(id, Signal::TERM);
        let mut child = self.children.remove(&id).expect("it was signalled");
        retry(|| {
            if let Some(status) = child.try_wait().expect("a process of our own") {
                return Ok(status);
            }
            Err(format!("n{id} does not end on SIGTERM; it says {}", self.said(id)))
        })
    }

    /// The nodes that have ended because they were removed. Whatever else ends without being asked fails the test.
    pub fn take_removed(&mut self) -> Vec<u64> {
        let ended = |child: &mut Child| child.try_wait().expect("a process of our own");
        let ended: Vec<_> =
            self.children.iter_mut().filter_map(|(id, child)| Some((*id, ended(child)?.code()))).collect();
        for (id, code) in &ended {
            assert_eq!(*code, Some(REMOVED), "n{id} ended: {}", self.said(*id));
            self.children.remove(id);
            self.removed.insert(*id);
        }
        ended.into_iter().map(|(id, _)| id).collect()
    }

    /// The end of what a node wrote to standard error.
    pub fn said(&self, id: u64) -> String {
        let text = std::fs::read_to_string(self.path(&format!("n{id}.stderr"))).unwrap_or_default();
        let lines: Vec<_> = text.lines().collect();
        lines[lines.len().saturating_sub(5)..].join(" | ")
    }

    /// A subcommand that talks to the cluster.
    pub fn command(&self, verb: &str) -> Command {
        let mut command = Command::new(PROGRAM);
        command.arg(verb);
        if verb != "attach" {
            command.args(["--endpoints", &self.endpoints()]);
        }
        command.arg("--token-file").arg(self.path("tokens"));
        command
    }

    /// A console without a screen, armed for faults.
    pub fn console(&self) -> Program {
        let mut command = self.command("attach");
        command.arg("--json").arg(self.endpoints());
        let mut console = Program::spawn(&mut command);
        console.good("wait leader");
        console.good("arm drill 60m nemesis");
        console
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for child in self.children.values_mut() {
            // One that has ended by itself needs no killing.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// A file that only its owner may read.
pub fn write_secret(path: &Path, text: &str) {
    use std::io::Write as _;
    use std::os::unix::fs::OpenOptionsExt as _;
    let file = std::fs::OpenOptions::new().create_new(true).write(true).mode(0o600).open(path);
    file.and_then(|mut file| file.write_all(text.as_bytes())).expect("a file of our own");
}
