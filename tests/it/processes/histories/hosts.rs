//! Four hosts, on which nodes run either in this process or as separate processes.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use raft_tui::model::Access;
use raft_tui::server::control::protocol::{FromConsole, NodeState, SubscriptionLevel};
use raft_tui::{NodeError, Server, ServerBuilder, ServerHandle};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

use crate::support::command::{ChildGuard, clean_command};
use crate::support::consoles::{Console, Greeting, token};
use crate::support::nodes::PROGRAM;
use crate::support::ports::free_ports;
use crate::support::wait::{TIMEOUT, retry_async};

pub const HOSTS: usize = 4;

/// A data directory, and the settings that go with it.
#[derive(Clone, Debug)]
pub struct Settings {
    pub dir: PathBuf,
    pub id: u64,
    pub host: usize,
    /// The host of each member that it lists. If it is not among them, it joins them.
    pub peers: BTreeMap<u64, usize>,
}

enum Running {
    Task(ServerHandle, JoinHandle<Result<(), NodeError>>),
    Process(ChildGuard),
}

pub struct Hosts {
    as_processes: bool,
    ports: Vec<u16>,
    /// Without tokens, a node reads the list of all sockets for each connection.
    pub token_file: PathBuf,
    running: BTreeMap<usize, Running>,
}

impl Hosts {
    pub fn new(as_processes: bool, root: &Path) -> Self {
        let token_file = root.join("tokens");
        let file = File::options().write(true).create_new(true).mode(0o600).open(&token_file);
        file.and_then(|mut file| writeln!(file, "operator test {}", "01".repeat(32)))
            .expect("the file should be written");
        Self { as_processes, ports: free_ports(2 * HOSTS), token_file, running: BTreeMap::new() }
    }

    pub fn peer_address(&self, host: usize) -> String {
        format!("127.0.0.1:{}", self.ports[host])
    }

    pub fn control_address(&self, host: usize) -> String {
        format!("127.0.0.1:{}", self.ports[HOSTS + host])
    }

    /// Every founder has bootstrapping left on, which is the worst case.
    pub fn builder(&self, node: &Settings) -> ServerBuilder {
        let builder = Server::builder().id(node.id).data_dir(&node.dir).cluster("prod").client_timeout(TIMEOUT);
        let builder = builder.listen(self.peer_address(node.host)).control(self.control_address(node.host));
        let builder = builder.election_timeout(Duration::from_millis(300)).token_file(&self.token_file);
        if node.peers.contains_key(&node.id) {
            builder.peers(node.peers.iter().map(|(id, host)| (*id, self.peer_address(*host)))).bootstrap(true)
        } else {
            builder.join(node.peers.values().map(|host| self.peer_address(*host)))
        }
    }

    fn spawn(&self, node: &Settings) -> ChildGuard {
        let mut command = clean_command(PROGRAM);
        command.args(["node", "--cluster", "prod", "--id", &node.id.to_string(), "-d"]).arg(&node.dir);
        command.args(["--listen", &self.peer_address(node.host), "--control", &self.control_address(node.host)]);
        command.arg("--token-file").arg(&self.token_file);
        if node.peers.contains_key(&node.id) {
            let peers: Vec<_> =
                node.peers.iter().map(|(id, host)| format!("{id}={}", self.peer_address(*host))).collect();
            command.args(["--bootstrap", "--peers", &peers.join(",")]);
        } else {
            let seeds: Vec<_> = node.peers.values().map(|host| self.peer_address(*host)).collect();
            command.args(["--join", &seeds.join(",")]);
        }
        ChildGuard(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("the node should start"))
    }

    /// Starts a node on a free host, and returns its first state.
    pub async fn start(&mut self, node: &Settings) -> NodeState {
        let running = if self.as_processes {
            Running::Process(self.spawn(node))
        } else {
            let server = Box::pin(self.builder(node).start()).await.expect("the node should start");
            Running::Task(server.handle(), tokio::spawn(server.run()))
        };
        assert!(self.running.insert(node.host, running).is_none(), "the host should be free");
        self.state(node.host).await
    }

    /// Kills a process, or stops a task.
    pub async fn stop(&mut self, host: usize) {
        match self.running.remove(&host) {
            Some(Running::Task(server, task)) => {
                server.stop();
                task.await.expect("the task should end").expect("the node should not have halted");
            }
            Some(Running::Process(child)) => drop(child),
            None => {}
        }
    }

    pub async fn state(&self, host: usize) -> NodeState {
        retry_async(async || {
            let wire = TcpStream::connect(self.control_address(host)).await.map_err(|error| error.to_string())?;
            let console = Console::connect(Box::new(wire), Greeting::new(Access::Viewer, Some(token(1)))).await;
            let mut console = console.map_err(|error| format!("{error:?}"))?;
            console.send(&FromConsole::Follow(SubscriptionLevel::States { interval_ms: 1_000 })).await;
            let state = console.next_state().await;
            if state.own.is_some() { Ok(state) } else { Err("it is starting".to_owned()) }
        })
        .await
    }
}
