//! Runs a local cluster of an external engine, as unmodified processes connected through a relay.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tempfile::TempDir;
use tokio::net::TcpSocket;
use tokio::task::JoinSet;

use crate::engine::EngineOptions;
use crate::engine::attach::{self, AttachSpec, ExternalEngine};
use crate::engine::relay::Relay;
use crate::engine::supervisor::Supervisor;
use crate::model::{Access, Capabilities, EngineInfo, Hosting, NodeView, Pace, RunState, Supported};
use crate::node::driver::HaltReason;
use crate::raft::{Epoch, NodeId};
use crate::session::clock::SessionClock;
use crate::session::hub::{Hub, HubConfig};
use crate::session::launcher::{ClusterInfo, Launcher, ProcessControl, ProcessStatus, SHUTDOWN_MESSAGE};
use crate::session::member::Dial;
use crate::session::{ClusterError, Guard, Session};
use crate::transport::clock::ClusterClock;
use crate::transport::net::{BoxFuture, Tcp};
use crate::util::durable;
use crate::util::process::ProcessGroup;
use crate::util::text::{clip, sanitize};
use crate::util::time::RealTime;

const CAPABILITIES: Capabilities = Capabilities {
    nudge: Supported::No("only raft-tui's own nodes can be made to time out or take a snapshot"),
    restart: Supported::Yes,
    pause: Supported::Yes,
    links: if cfg!(target_os = "linux") {
        Supported::Yes
    } else {
        Supported::No("link faults on other engines require Linux")
    },
    clock: Supported::No("this engine runs in real time; `freeze` stops a member"),
    pace: Supported::No("this engine runs in real time; on etcd, a longer --election-timeout slows elections down"),
    disks: Supported::No("the disks and clocks of this engine cannot be changed from outside"),
    files: Supported::No("the files of this engine cannot be damaged from here"),
    arm: crate::engine::native::in_process::CAPABILITIES.arm,
    owns_cluster: true,
    ..attach::CAPABILITIES
};

/// The maximum cluster size. It is small because each etcd member preallocates 128 MiB of log.
const MEMBERS_MAX: u64 = 9;
/// A client's timeout, as a multiple of the election timeout.
const CLIENT_TIMEOUTS: u64 = 5;

#[derive(Clone, Debug)]
pub struct LocalSpec {
    pub program: PathBuf,
    pub nodes: u64,
    pub election_timeout: Option<Duration>,
    /// The seed for the jitter of link delays.
    pub seed: u64,
}

/// The startup settings of one member.
pub struct LocalMember {
    pub id: NodeId,
    /// The address at which the console polls the member.
    pub polled: SocketAddr,
    /// The address on which the member listens for relayed peer traffic.
    pub peer: SocketAddr,
    /// An address in addition to `polled` and `peer`, for engines that listen on a third port.
    pub spare: SocketAddr,
    /// The relay address through which each member is reached by its peers.
    pub advertised: BTreeMap<NodeId, SocketAddr>,
    pub data: PathBuf,
}

/// The engine-specific steps for starting a local server.
pub trait LocalServer: Sync {
    /// Returns the default name of the server's executable.
    fn program(&self) -> &'static str;

    /// Checks that the executable is the expected server, and that it supports the settings.
    fn check(&self, spec: &LocalSpec) -> Result<(), String>;

    fn election_timeout(&self, spec: &LocalSpec) -> Duration;

    /// Returns the ID that the engine will assign to a member.
    fn member_id(&self, id: NodeId, advertised: SocketAddr) -> String;

    fn engine(&self, options: EngineOptions) -> ExternalEngine;

    /// Adds a member's arguments to the command, and writes its configuration files.
    fn configure(&self, command: &mut Command, spec: &LocalSpec, member: &LocalMember) -> io::Result<()>;

    /// Performs one-time cluster setup while the members are starting.
    fn prepare(&self, _options: EngineOptions) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }
}

/// A port that stays reserved while its member is down: the socket is bound, but does not listen.
struct Port {
    address: SocketAddr,
    _reserved: Option<TcpSocket>,
}

impl Port {
    fn bind() -> io::Result<TcpSocket> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind(([127, 0, 0, 1], 0).into()).map(|()| socket)
    }

    fn reserve() -> io::Result<Self> {
        let socket = Self::bind()?;
        // Keep the socket only on Linux. On other systems, it would prevent the member from
        // listening on the port.
        Ok(Self { address: socket.local_addr()?, _reserved: cfg!(target_os = "linux").then_some(socket) })
    }
}

struct Process {
    client: Port,
    peer: Port,
    spare: Port,
    /// The address of the member's relay.
    advertised: SocketAddr,

    /// The time at which the process was last started or resumed.
    started: Instant,
    /// The run state of a process that is paused or has exited, or `None` while it runs.
    state: Option<RunState>,
}

struct LocalCluster {
    server: &'static dyn LocalServer,
    info: EngineInfo,
    spec: LocalSpec,
    processes: BTreeMap<NodeId, Process>,
    supervisor: Supervisor,
    relay: Arc<Relay>,
    dial: Dial,
    clock: ClusterClock,
    _tasks: JoinSet<()>,
    /// Dropping this field kills all members. It is declared before `directory`, so that they die
    /// before their data is deleted.
    group: ProcessGroup,
    directory: TempDir,
}

impl LocalSpec {
    /// Returns a command with a minimal environment, because etcd treats every `ETCD_*` variable as
    /// a flag.
    fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path))).stdin(Stdio::null());
        // etcd 3.4 does not start on ARM without this variable.
        command.envs(cfg!(target_arch = "aarch64").then_some(("ETCD_UNSUPPORTED_ARCH", "arm64")));
        command
    }

    /// Checks that the output of `--version` starts with `prefix`, and returns it.
    pub(super) fn check_program(&self, prefix: &str, advice: &str) -> Result<String, String> {
        let reason = match self.command().arg("--version").output() {
            Ok(output) if output.stdout.starts_with(prefix.as_bytes()) => {
                return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
            }
            Ok(_) => format!("its --version does not report `{prefix}`"),
            Err(error) => error.to_string(),
        };
        Err(format!("cannot run {}: {reason}. {advice}, or pass its path with --program", self.program.display()))
    }
}

/// Starts the members, and also returns their client addresses. Must be called within a tokio
/// runtime.
pub(crate) fn start(
    server: &'static dyn LocalServer,
    spec: LocalSpec,
) -> Result<(Session, Guard, Vec<String>), ClusterError> {
    if spec.nodes > MEMBERS_MAX {
        return Err(ClusterError::InvalidNodeCount { nodes: spec.nodes, max: MEMBERS_MAX });
    }
    launch(server, spec).map_err(|source| ClusterError::Io {
        doing: "starting the servers in",
        path: durable::temp_dir(),
        source,
    })
}

fn launch(server: &'static dyn LocalServer, spec: LocalSpec) -> io::Result<(Session, Guard, Vec<String>)> {
    let ids: Vec<_> = (1..=spec.nodes).map(NodeId).collect();
    let mut processes = BTreeMap::new();
    let mut listeners = Vec::new();
    for id in &ids {
        let client = Port::reserve()?;
        let peer = Port::reserve()?;
        let listener = Port::bind()?.listen(128)?;
        let spare = Port::reserve()?;
        let advertised = listener.local_addr()?;
        listeners.push((listener, *id, peer.address));
        processes.insert(*id, Process { client, peer, spare, advertised, started: Instant::now(), state: None });
    }
    let addresses: Vec<_> = processes.values().map(|process| process.client.address.to_string()).collect();
    let options = EngineOptions {
        addresses: addresses.clone(),
        election_timeout: spec.election_timeout,
        access: Some(Access::Chaos),
        launched_members: processes
            .iter()
            .map(|(id, process)| (server.member_id(*id, process.advertised), *id))
            .collect(),
        ..EngineOptions::default()
    };
    let engine = server.engine(options.clone());
    let info = engine.info.clone();
    let client_timeout_ticks = server.election_timeout(&spec).as_millis() as u64 / 10 * CLIENT_TIMEOUTS;
    let (dial, hub) = AttachSpec {
        engine: Some(engine),
        access: Access::Chaos,
        client_timeout_ticks,
        mask_values: Some(false),
        ..AttachSpec::new(Arc::new(Tcp), Vec::new())
    }
    .dialer_and_config();
    let relay = Relay::new(&ids, hub.session, spec.seed);
    let mut tasks: JoinSet<()> =
        listeners.into_iter().map(|(listener, id, peer)| Arc::clone(&relay).serve(listener, id, peer)).collect();
    tasks.spawn(server.prepare(options));
    let mut cluster = LocalCluster {
        server,
        info,
        _tasks: tasks,
        dial: Arc::clone(&relay).wrap(dial),
        clock: ClusterClock::new(1, 1),
        group: ProcessGroup::new()?,
        directory: tempfile::Builder::new()
            .prefix(&format!("raft-tui-{}-", server.program()))
            .tempdir_in(durable::temp_dir())?,
        spec,
        processes,
        supervisor: Supervisor::default(),
        relay,
    };
    for id in ids {
        cluster.restart(id, None);
    }
    let (session, guard) = Hub::new(HubConfig { outlives_session: false, ..hub }, Box::new(cluster)).serve();
    Ok((session, guard, addresses))
}

impl LocalCluster {
    fn command(&self, id: NodeId, process: &Process) -> io::Result<Command> {
        let member = LocalMember {
            id,
            polled: process.client.address,
            peer: process.peer.address,
            spare: process.spare.address,
            advertised: self.processes.iter().map(|(id, process)| (*id, process.advertised)).collect(),
            data: self.directory.path().join(id.to_string()),
        };
        let log = File::create(member.data.with_extension("log"))?;
        let mut command = self.spec.command();
        self.server.configure(&mut command, &self.spec, &member)?;
        command.process_group(self.group.id()).stdout(Stdio::null()).stderr(log);
        Ok(command)
    }
}

impl Launcher for LocalCluster {
    fn capabilities(&self) -> Capabilities {
        CAPABILITIES
    }

    fn info(&self) -> ClusterInfo {
        let data_dir = format!("{} (removed on exit)", self.directory.path().display());
        ClusterInfo {
            name: self.info.name.clone(),
            hosting: Hosting::Processes,
            seed: self.spec.seed,
            data_dir,
            pace: Pace::REAL,
        }
    }

    fn clock(&self) -> Arc<dyn SessionClock> {
        Arc::new(self.clock.clone())
    }

    fn dial(&self) -> Dial {
        Arc::clone(&self.dial)
    }

    fn addresses(&self) -> Vec<String> {
        self.processes.values().map(|process| process.client.address.to_string()).collect()
    }

    fn shutdown(&mut self) -> BoxFuture<'_, String> {
        for node in self.nodes() {
            self.kill(node);
        }
        Box::pin(std::future::ready(SHUTDOWN_MESSAGE.to_owned()))
    }

    fn process_status(&self) -> Option<&dyn ProcessStatus> {
        Some(self)
    }

    fn process_control(&mut self) -> Option<&mut dyn ProcessControl> {
        Some(self)
    }
}

impl ProcessStatus for LocalCluster {
    fn nodes(&self) -> Vec<NodeId> {
        self.processes.keys().copied().collect()
    }

    fn is_alive(&self, node: NodeId) -> bool {
        self.supervisor.is_alive(node)
    }

    fn process_id(&self, node: NodeId) -> Option<u32> {
        self.supervisor.process_id(node)
    }

    fn run_state(&self, view: &NodeView) -> Option<RunState> {
        let process = self.processes.get(&view.id)?;
        // A member counts as starting until it responds. An etcd member responds only once it has
        // joined a majority.
        let has_answered =
            view.connection.as_ref().and_then(|reach| reach.age).is_some_and(|age| age < process.started.elapsed());
        process.state.clone().or_else(|| (!has_answered).then_some(RunState::Starting))
    }

    fn worst_halt(&self) -> Option<HaltReason> {
        None
    }
}

impl ProcessControl for LocalCluster {
    fn poll(&mut self) -> Vec<(NodeId, String)> {
        let ended = self.supervisor.reap().into_iter().filter_map(|(id, status)| {
            let status = status?;
            let log = std::fs::read(self.directory.path().join(format!("{id}.log"))).unwrap_or_default();
            let last =
                log.rsplit(|byte| *byte == b'\n').find(|line| !line.is_empty()).filter(|_| status.code().is_some());
            let last = last.map_or_default(|line| format!(": {}", clip(&sanitize(line), 300)));
            let reason = format!("{} exited with {status}{last}", self.info.name);
            self.processes.get_mut(&id)?.state = Some(RunState::Halted { reason: reason.into(), cause: None });
            Some((id, String::new()))
        });
        ended.collect()
    }

    fn kill(&mut self, node: NodeId) {
        if self.supervisor.kill_and_wait(node)
            && let Some(process) = self.processes.get_mut(&node)
        {
            process.state = Some(RunState::Crashed { at: RealTime::from_micros(self.clock.now().as_micros()) });
        }
    }

    fn restart(&mut self, node: NodeId, _: Option<Epoch>) {
        let Some(process) = self.processes.get(&node).filter(|_| !self.is_alive(node)) else { return };
        let spawned = self.command(node, process).and_then(|mut command| self.supervisor.spawn(node, &mut command));
        let Some(process) = self.processes.get_mut(&node) else { return };
        match spawned {
            Ok(pid) => {
                self.relay.set_process(node, pid);
                process.started = Instant::now();
                process.state = None;
            }
            Err(error) => {
                process.state = Some(RunState::Halted {
                    reason: format!("cannot start {}: {error}", self.info.name).into(),
                    cause: None,
                });
            }
        }
    }

    fn pause(&mut self, node: NodeId, pause: bool) {
        if self.supervisor.set_paused(node, pause)
            && let Some(process) = self.processes.get_mut(&node)
        {
            process.state = pause.then_some(RunState::Paused);
            process.started = Instant::now();
        }
    }
}
