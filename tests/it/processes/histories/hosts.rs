//! A few hosts, on which nodes run in this process, as separate processes, or in virtual time.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use raft_tui::engine::{AttachSpec, attach};
use raft_tui::machine::PlainText;
use raft_tui::model::Access;
use raft_tui::server::control::protocol::{FromConsole, NodeState, SubscriptionLevel};
use raft_tui::server::host::Ended;
use raft_tui::session::{ClusterError, Session};
use raft_tui::storage::memory::MemoryDisk;
use raft_tui::transport::clock::ClusterClock;
use raft_tui::transport::net::{Net, Tcp};
use raft_tui::{Client, NodeError, Server, ServerBuilder, ServerHandle};
use rustix::process::{Pid, Signal, kill_process};
use tokio::task::{JoinHandle, spawn_blocking};

use super::network::{Plug, Power};
use crate::support::command::{ChildGuard, clean_command};
use crate::support::consoles::{Console, Greeting, token};
use crate::support::nodes::PROGRAM;
use crate::support::ports::free_ports;
use crate::support::wait::{TIMEOUT, retry_async};

const HOSTS_MAX: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Embedded,
    Processes,
    /// The whole server runs, but its network, its store and its clock are in memory. The files
    /// beside the store are real.
    Virtual {
        seed: u64,
    },
}

/// A data directory, and the settings that go with it.
#[derive(Clone, Debug)]
pub struct Settings {
    pub dir: PathBuf,
    /// The store in virtual time.
    pub disk: MemoryDisk,
    pub cluster: String,
    pub chaos: bool,
    pub id: u64,
    pub host: usize,
    /// The host of each member that it lists. If it is not among them, it joins them.
    pub peers: BTreeMap<u64, usize>,
}

impl Settings {
    pub fn new(dir: PathBuf, id: u64, host: usize, peers: BTreeMap<u64, usize>) -> Self {
        Self { dir, disk: MemoryDisk::new(), cluster: "prod".to_owned(), chaos: false, id, host, peers }
    }
}

enum Running {
    Task(ServerHandle, JoinHandle<Result<(), NodeError>>),
    Process(ChildGuard),
    Virtual { plug: Plug, clock: ClusterClock, task: JoinHandle<Ended> },
}

pub struct Hosts {
    mode: Mode,
    ports: Vec<u16>,
    /// Without tokens, a node reads the list of all sockets for each connection.
    token_file: PathBuf,
    running: BTreeMap<usize, Running>,
    /// The consoles' plug in virtual time.
    plug: Option<Plug>,
    /// How late messages between nodes can be in virtual time.
    pub delay_max: Duration,
}

impl Hosts {
    pub fn new(mode: Mode, root: &Path) -> Self {
        let token_file = root.join("tokens");
        let file = File::options().write(true).create_new(true).mode(0o600).open(&token_file);
        file.and_then(|mut file| writeln!(file, "operator test {}", "01".repeat(32)))
            .expect("the file should be written");
        let (ports, plug) = match mode {
            Mode::Virtual { seed } => ((7001..=7005).chain(7101..=7105).collect(), Some(Plug::new(seed))),
            Mode::Embedded | Mode::Processes => (free_ports(2 * HOSTS_MAX), None),
        };
        Self { mode, ports, token_file, running: BTreeMap::new(), plug, delay_max: Duration::ZERO }
    }

    pub fn peer_address(&self, host: usize) -> String {
        format!("127.0.0.1:{}", self.ports[host])
    }

    pub fn control_address(&self, host: usize) -> String {
        format!("127.0.0.1:{}", self.ports[HOSTS_MAX + host])
    }

    /// Every founder has bootstrapping left on, which is the worst case.
    pub fn builder(&self, node: &Settings) -> ServerBuilder {
        let mut builder = Server::builder()
            .id(node.id)
            .data_dir(&node.dir)
            .cluster(&node.cluster)
            .chaos(node.chaos)
            .client_timeout(TIMEOUT)
            .listen(self.peer_address(node.host))
            .control(self.control_address(node.host))
            .token_file(&self.token_file);

        if self.plug.is_some() {
            // Fewer heartbeats make virtual time pass faster.
            let disk = node.disk.clone();
            builder = builder.storage(move |identity| disk.open(identity));
            builder = builder.election_timeout(Duration::from_millis(1_500)).heartbeat(Duration::from_millis(300));
        }

        if node.peers.contains_key(&node.id) {
            builder.peers(node.peers.iter().map(|(id, host)| (*id, self.peer_address(*host)))).bootstrap(true)
        } else {
            builder.join(node.peers.values().map(|host| self.peer_address(*host)))
        }
    }

    fn spawn(&self, node: &Settings) -> ChildGuard {
        let mut command = clean_command(PROGRAM);
        command.args(["node", "--cluster", &node.cluster, "--id", &node.id.to_string(), "-d"]).arg(&node.dir);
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

    async fn simulate(&self, network: &Plug, node: &Settings) -> Running {
        let plug = network.another(self.delay_max);
        let clock = ClusterClock::on_tokio_time(1, 1);
        let mut power = plug.power.subscribe();
        let stop = async move { drop(power.wait_for(|power| *power == Power::Off).await) };
        let start = self.builder(node).start_simulated(Arc::new(plug.clone()), clock.clone(), plug.random(), stop);
        let run = self.slowly(Box::pin(start)).await.expect("the node should start");
        Running::Virtual { plug, clock, task: tokio::spawn(run) }
    }

    /// Keeps virtual time from racing ahead of `work` that waits for a thread.
    pub async fn slowly<T>(&self, work: impl Future<Output = T>) -> T {
        let brake = async {
            loop {
                spawn_blocking(|| std::thread::sleep(Duration::from_micros(200))).await.expect("it should not panic");
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::select! {
            result = work => result,
            never = brake, if self.plug.is_some() => never,
        }
    }

    /// Starts a node on a free host, and returns its first state.
    pub async fn start(&mut self, node: &Settings) -> NodeState {
        let running = if let Some(network) = &self.plug {
            self.simulate(network, node).await
        } else if self.mode == Mode::Processes {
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
            Some(Running::Virtual { plug, task, .. }) => {
                plug.power.send_replace(Power::Off);
                let ended = self.slowly(task).await.expect("the task should end");
                assert!(matches!(ended, Ended::Stopped), "{ended:?}");
            }
            None => {}
        }
    }

    /// A node in virtual time also loses the length of the pause, as a virtual machine does.
    pub fn set_paused(&self, host: usize, is_paused: bool) {
        match &self.running[&host] {
            Running::Process(child) => {
                let signal = if is_paused { Signal::STOP } else { Signal::CONT };
                kill_process(Pid::from_child(&child.0), signal).expect("the signal should be sent");
            }
            Running::Virtual { plug, clock, .. } if is_paused => {
                plug.power.send_replace(Power::Paused);
                clock.stop();
            }
            Running::Virtual { plug, clock, .. } => {
                plug.power.send_replace(Power::On);
                clock.resume();
            }
            Running::Task(..) => panic!("a task cannot be paused"),
        }
    }

    fn net(&self) -> Arc<dyn Net> {
        match &self.plug {
            Some(plug) => Arc::new(plug.clone()),
            None => Arc::new(Tcp),
        }
    }

    pub async fn state(&self, host: usize) -> NodeState {
        retry_async(async || {
            let wire = self.net().dial(&self.control_address(host)).await.map_err(|error| error.to_string())?;
            let console = Console::connect(wire, Greeting::new(Access::Viewer, Some(token(1)))).await;
            let mut console = console.map_err(|error| format!("{error:?}"))?;
            console.send(&FromConsole::Follow(SubscriptionLevel::States { interval_ms: 1_000 })).await;
            let state = console.next_state().await;
            if state.own.is_some() { Ok(state) } else { Err("it is starting".to_owned()) }
        })
        .await
    }

    fn attach_spec(&self, hosts: &[usize]) -> AttachSpec {
        let addresses = hosts.iter().map(|host| self.control_address(*host)).collect();
        AttachSpec {
            token: Some(Arc::new(token(1))),
            follow_events: false,
            clock: || ClusterClock::on_tokio_time(1, 1),
            ..AttachSpec::new(self.net(), addresses)
        }
    }

    /// Attaches as `why` does.
    pub async fn console(&self, hosts: &[usize]) -> Result<Session, ClusterError> {
        Ok(attach(self.attach_spec(hosts)).await?.0)
    }

    /// Connects as the library's client does.
    pub async fn client(&self, hosts: &[usize], timeout: Duration) -> Result<Client, ClusterError> {
        let spec = AttachSpec {
            requires_one_cluster: true,
            is_client: true,
            commands: Some(&PlainText),
            client_timeout_ticks: timeout.as_millis() as u64 / 10,
            ..self.attach_spec(hosts)
        };
        Ok(Client::of_session(attach(spec).await?.0))
    }
}
