//! A cluster in which each node has its own network namespace. A bridge connects the nodes and one
//! more host for the operator.
//!
//! Like a cluster on several machines, it uses the kernel's network stack, separate IP addresses,
//! TLS between nodes, and tokens for consoles.

use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use raft_tui::raft::NodeId;
use serde_json::Value;

use super::authority::Authority;
use super::capture;
use super::command::{ChildGuard, CommandOutput, clean_command, finish};
use super::nodes::PROGRAM;
use super::require::{Need, require};
use super::wait::eventually;

/// The host number of the operator's machine on the virtual network.
pub const OPERATOR: u64 = 99;

pub const PEER_PORT: u16 = 7001;

/// The default expiry time of certificates, counted from 1970. It falls in the year 2130.
pub const DEFAULT_EXPIRY: Duration = Duration::from_hours(24 * 58_440);

/// A virtual network of hosts. Dropping it removes all its processes, namespaces and files.
pub struct Lan {
    name: String,
    nodes: Vec<Option<ChildGuard>>,
    pub authority: Authority,
}

pub fn address(host: u64) -> String {
    format!("10.77.0.{host}")
}

fn ip(arguments: &[&str]) -> Result<(), String> {
    let output = clean_command("ip").args(arguments).output().map_err(|error| format!("ip: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("ip {}: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr).trim()))
}

impl Lan {
    /// Starts a cluster and waits until it accepts a write. Returns `None` if the test is skipped.
    pub fn start(nodes: u64) -> Option<Self> {
        let mut lan = Self::without_nodes(nodes)?;
        for host in lan.hosts() {
            lan.start_node(host, |flags| flags);
        }
        lan.until("the first write", |lan| lan.set("k", 0));
        Some(lan)
    }

    /// Creates the hosts, tokens and certificates, but starts no nodes.
    pub fn without_nodes(nodes: u64) -> Option<Self> {
        static NEXT_ID: AtomicU32 = AtomicU32::new(0);
        if !require(&[Need::NetworkNamespaces]) {
            return None;
        }
        let name = format!("rt{}-{}", std::process::id(), NEXT_ID.fetch_add(1, Ordering::Relaxed));
        let lan = Self { name, nodes: (0..nodes).map(|_| None).collect(), authority: Authority::new(DEFAULT_EXPIRY) };
        lan.connect().expect("the namespaces should be created");
        lan.write_tokens("tokens", "5a");
        for host in lan.hosts() {
            lan.authority.sign(NodeId(host), DEFAULT_EXPIRY);
        }
        Some(lan)
    }

    fn connect(&self) -> Result<(), String> {
        let switch = self.switch();
        ip(&["netns", "add", &switch])?;
        ip(&["-n", &switch, "link", "add", "br0", "type", "bridge"])?;
        ip(&["-n", &switch, "link", "set", "br0", "up"])?;
        for host in self.hosts().chain([OPERATOR]) {
            let namespace = self.namespace(host);
            let port = format!("p{host}");
            ip(&["netns", "add", &namespace])?;
            ip(&["-n", &switch, "link", "add", &port, "type", "veth", "peer", "name", "eth0", "netns", &namespace])?;
            ip(&["-n", &switch, "link", "set", &port, "master", "br0", "up"])?;
            ip(&["-n", &namespace, "addr", "add", &format!("{}/24", address(host)), "dev", "eth0"])?;
            ip(&["-n", &namespace, "link", "set", "eth0", "up"])?;
            ip(&["-n", &namespace, "link", "set", "lo", "up"])?;
        }
        Ok(())
    }

    /// Returns the node ids, which are also the host numbers.
    pub fn hosts(&self) -> std::ops::RangeInclusive<u64> {
        1..=self.nodes.len() as u64
    }

    fn switch(&self) -> String {
        format!("{}s", self.name)
    }

    pub fn namespace(&self, host: u64) -> String {
        format!("{}h{host}", self.name)
    }

    /// Connects `host` to the virtual switch, or disconnects it. `state` is `up` or `down`.
    pub fn set_link(&self, host: u64, state: &str) {
        ip(&["-n", &self.switch(), "link", "set", &format!("p{host}"), state]).expect("the bridge port should exist");
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.authority.file(name)
    }

    /// Writes a token file with a single operator token, which consists of `digits` repeated 32
    /// times.
    pub fn write_tokens(&self, name: &str, digits: &str) {
        let file = std::fs::OpenOptions::new().create_new(true).write(true).mode(0o600).open(self.path(name));
        file.and_then(|mut file| writeln!(file, "operator drill {}", digits.repeat(32)))
            .expect("the file should be writable");
    }

    pub fn command_on(&self, host: u64) -> Command {
        let mut command = clean_command("ip");
        command.args(["netns", "exec", &self.namespace(host)]).current_dir(self.path(""));
        command
    }

    /// Runs a system tool on a host.
    pub fn run_on(&self, host: u64, arguments: &[&str]) {
        let output = finish(self.command_on(host).args(arguments));
        assert_eq!(output.code, 0, "{arguments:?}: {output:?}");
    }

    /// Starts or restarts a node. `change` edits the node's flags, in which paths are relative to
    /// [`Self::path`].
    pub fn start_node(&mut self, host: u64, change: impl FnOnce(String) -> String) {
        self.kill(host);
        let flags = change(self.flags(host));
        let mut command = self.command_on(host);
        command.args([PROGRAM, "node"]).args(flags.split_whitespace()).stdin(Stdio::null()).stdout(Stdio::null());
        self.nodes[host as usize - 1] = Some(ChildGuard(capture::spawn(&mut command)));
    }

    pub fn kill(&mut self, host: u64) {
        self.nodes[host as usize - 1] = None;
    }

    pub fn flags(&self, host: u64) -> String {
        let peers: Vec<_> = self.hosts().map(|host| format!("{host}={}:{PEER_PORT}", address(host))).collect();
        format!(
            "--bootstrap --cluster lan --id {host} --listen {at}:{PEER_PORT} --control {at}:9001 --peers {} --data-dir data{host} \
             --token-file tokens --tls-ca ca.pem --tls-cert n{host}.pem --tls-key n{host}.key",
            peers.join(","),
            at = address(host),
        )
    }

    pub fn pid(&self, host: u64) -> u32 {
        self.nodes[host as usize - 1].as_ref().expect("the node should be running").0.id()
    }

    /// Builds a subcommand that runs on `host` and connects to all nodes.
    pub fn console(&self, host: u64, arguments: &[&str]) -> Command {
        let endpoints: Vec<_> = self.hosts().map(|host| format!("{}:9001", address(host))).collect();
        let (verb, rest) = arguments.split_first().expect("the arguments should name a subcommand");
        let mut command = self.command_on(host);
        command.args([
            PROGRAM,
            verb,
            "--endpoints",
            &endpoints.join(","),
            "--token-file",
            "tokens",
            "--tls-ca",
            "ca.pem",
        ]);
        command.args(rest);
        command
    }

    pub fn run(&self, arguments: &[&str]) -> CommandOutput {
        finish(&mut self.console(OPERATOR, arguments))
    }

    pub fn status(&self) -> Value {
        serde_json::from_str(&self.run(&["status", "-o", "json"]).stdout).unwrap_or(Value::Null)
    }

    pub fn leader(&self) -> Option<u64> {
        self.status()["cluster"]["leader"].as_str()?.strip_prefix('n')?.parse().ok()
    }

    pub fn until(&self, what: &str, mut holds: impl FnMut(&Self) -> bool) {
        eventually!(holds(self), "timeout waiting for {what}; the status is {:#}", self.status());
    }

    /// Writes a key, and returns whether the write was acknowledged.
    pub fn set(&self, key: &str, value: u64) -> bool {
        self.run(&["submit", "SET", key, &value.to_string()]).code == 0
    }

    pub fn get(&self, key: &str) -> String {
        self.run(&["read", key]).stdout.trim().to_owned()
    }
}

impl Drop for Lan {
    fn drop(&mut self) {
        for namespace in self.hosts().chain([OPERATOR]).map(|host| self.namespace(host)).chain([self.switch()]) {
            let _ = ip(&["netns", "del", &namespace]);
        }
    }
}
