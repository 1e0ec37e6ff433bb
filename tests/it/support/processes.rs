//! Node processes with fixed addresses, for tests that attach a console.

use std::path::PathBuf;
use std::process::{Child, Stdio};

use super::capture;
use super::command::clean_command;
use super::nodes::{CALM, PROGRAM};
use super::ports::free_ports;
use super::wait::{eventually, until};

/// A cluster whose nodes keep their ports across restarts. The processes are killed on drop.
pub struct Nodes {
    root: tempfile::TempDir,
    peers: Vec<u16>,
    control: Vec<u16>,
    children: Vec<Option<Child>>,
    chaos: bool,
}

impl Nodes {
    /// Starts `count` nodes and waits until they are ready. With `chaos`, the nodes allow fault
    /// injection and require a token.
    pub fn start(count: usize, chaos: bool) -> Self {
        let (peers, control) = (free_ports(count), free_ports(count));
        let root = tempfile::tempdir().expect("the temp dir should be created");
        let mut nodes = Self { root, peers, control, children: (0..count).map(|_| None).collect(), chaos };
        if chaos {
            let tokens = [("viewer", "vera", "11"), ("operator", "otto", "22"), ("chaos", "carl", "33")];
            let mut all = String::new();
            for (access, name, byte) in tokens {
                let line = format!("{access} {name} {}\n", byte.repeat(32));
                nodes.write_private(&format!("{access}.token"), &line);
                all.push_str(&line);
            }
            nodes.write_private("all.token", &all);
        }
        for id in 1..=count {
            nodes.start_node(id);
        }
        for id in 1..=count {
            nodes.wait_ready(id);
        }
        nodes
    }

    fn write_private(&self, name: &str, text: &str) {
        use std::io::Write as _;
        use std::os::unix::fs::OpenOptionsExt as _;
        let mut options = std::fs::OpenOptions::new();
        let file = options.create_new(true).write(true).mode(0o600).open(self.path(name));
        file.and_then(|mut file| file.write_all(text.as_bytes())).expect("the file should be writable");
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    pub fn token(&self, access: &str) -> String {
        self.path(&format!("{access}.token")).display().to_string()
    }

    pub fn address(&self, id: usize) -> String {
        format!("127.0.0.1:{}", self.control[id - 1])
    }

    pub fn peer_address(&self, id: usize) -> String {
        format!("127.0.0.1:{}", self.peers[id - 1])
    }

    /// Starts a node, which must not be running.
    pub fn start_node(&mut self, id: usize) {
        let peers: Vec<_> =
            self.peers.iter().enumerate().map(|(index, port)| format!("{}=127.0.0.1:{port}", index + 1)).collect();
        let ready = self.path(&format!("ready-{id}"));
        // Remove the stale ready file of the previous process.
        let _ = std::fs::remove_file(&ready);
        let mut command = clean_command(PROGRAM);
        command
            .args(["node", "--id", &id.to_string(), "--peers", &peers.join(","), "--bootstrap"])
            .args(["--listen", &format!("127.0.0.1:{}", self.peers[id - 1]), "--control", &self.address(id)])
            .arg("--data-dir")
            .arg(self.path(&format!("n{id}")))
            .arg("--ready-file")
            .arg(ready)
            .args(CALM)
            .stdin(Stdio::null())
            .stdout(Stdio::null());
        if self.chaos {
            command.args(["--chaos", "--enable-chaos", "--token-file", &self.token("all")]);
        }
        self.children[id - 1] = Some(capture::spawn(&mut command));
    }

    pub fn wait_ready(&mut self, id: usize) {
        until(&format!("n{id} to be ready"), || {
            let ended = self.children[id - 1]
                .as_mut()
                .and_then(|child| child.try_wait().expect("the process status should be available"));
            assert!(ended.is_none(), "n{id} ended: {ended:?}");
            self.path(&format!("ready-{id}")).exists()
        });
    }

    /// Sends SIGKILL to a node and waits for it to exit.
    pub fn kill(&mut self, id: usize) {
        if let Some(mut child) = self.children[id - 1].take() {
            child.kill().expect("the signal should be sent");
            child.wait().expect("the process should exit");
        }
    }

    /// Waits for a node to exit, and returns its exit code.
    pub fn wait_for_exit(&mut self, id: usize) -> Option<i32> {
        eventually!(!self.is_running(id), "n{id} is still running");
        self.children[id - 1]
            .take()
            .expect("the node should be running")
            .wait()
            .expect("the process should exit")
            .code()
    }

    /// Returns whether the node's process is still running.
    pub fn is_running(&mut self, id: usize) -> bool {
        self.children[id - 1]
            .as_mut()
            .is_some_and(|child| child.try_wait().expect("the process status should be available").is_none())
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for id in 1..=self.children.len() {
            self.kill(id);
        }
    }
}

/// Returns the ids of all processes whose command line contains `pattern`.
#[cfg(target_os = "linux")]
pub fn pids_matching(pattern: &str) -> Vec<u32> {
    let processes = std::fs::read_dir("/proc").expect("the directory should be readable");
    let pids = processes.flatten().filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let matches = |pid: &u32| {
        let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        // Zombie processes never match, because their command line is empty.
        String::from_utf8_lossy(&line).split('\0').any(|argument| argument.contains(pattern))
    };
    pids.filter(matches).collect()
}

/// Returns the ids of all processes whose command line contains `pattern`.
#[cfg(not(target_os = "linux"))]
pub fn pids_matching(pattern: &str) -> Vec<u32> {
    let listed =
        clean_command("ps").args(["-A", "-ww", "-o", "pid=", "-o", "args="]).output().expect("the command should run");
    let pid = |line: &str| line.split_whitespace().next()?.parse().ok();
    String::from_utf8_lossy(&listed.stdout).lines().filter(|line| line.contains(pattern)).filter_map(pid).collect()
}
