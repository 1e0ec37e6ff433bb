//! Runs a cluster as `raft-tui node` child processes that communicate over loopback TCP.
//!
//! The session connects to their control ports with a freshly generated token. Unless `keep` is
//! set, no child outlives the session: its standard input is a pipe from this process, and it exits
//! when that pipe closes.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::time::Instant;

use super::Spec;
use super::data_dir::{DataDir, Ports};
use super::kept::{self, AttachHint};
use crate::engine::attach::{AttachSpec, attach};
use crate::engine::supervisor::Supervisor;
use crate::machine;
use crate::model::{Access, Capabilities, Hosting, NodeView, Pace, RunState, StoredFile, Supported};
use crate::node::driver::HaltReason;
use crate::raft::{Configuration, Epoch, NodeId};
use crate::server::control::journal;
use crate::server::control::tokens::{Token, Tokens};
use crate::server::control::validate;
use crate::server::host;
use crate::session::clock::SessionClock;
use crate::session::hub::{Hub, HubConfig};
use crate::session::launcher::{
    ClockControl, ClusterInfo, DiskControl, Launcher, MembershipControl, ProcessControl, ProcessStatus,
};
use crate::session::member::Dial;
use crate::session::{ClusterError, Guard, NODES_MAX, Session};
use crate::storage::fjall::node_dir;
use crate::transport::clock::ClusterClock;
use crate::transport::net::{BoxFuture, Tcp};
use crate::util::time::RealTime;
use crate::util::{durable, output};

/// The capabilities of a cluster of child processes, whose pace is fixed at startup.
pub const CAPABILITIES: Capabilities = Capabilities {
    crash: Supported::Yes,
    restart: Supported::Yes,
    pause: Supported::Yes,
    links: Supported::Yes,
    clock: Supported::Yes,
    pace: Supported::No(FIXED_PACE),
    disks: Supported::Yes,
    files: Supported::Yes,
    arm: Supported::No("this cluster belongs to the console: there is no need to arm"),
    nudge: Supported::Yes,
    simulation: super::in_process::NOT_SIMULATED,
    clients: Supported::Yes,
    admin: Supported::Yes,
    owns_cluster: true,
};

const FIXED_PACE: &str = "child processes keep the pace they were started with: restart with --pace";

/// The interval between checks for exited processes during shutdown.
const REAP_INTERVAL: Duration = Duration::from_millis(2);

/// The name of the cluster.
const CLUSTER: &str = "demo";

/// Startup is retried if another process takes one of the chosen ports. This is the maximum number
/// of attempts.
const PORT_TRIES: usize = 5;

/// How long to wait for the processes to become ready before starting the session anyway.
const READY_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the processes have to exit gracefully before they are killed.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
const KILL_TIMEOUT: Duration = Duration::from_secs(1);

/// The number of bytes that are read from the end of a child's standard error.
const STDERR_TAIL_BYTES: u64 = 4 << 10;

/// The configuration of a cluster of child processes.
#[derive(Clone)]
pub(crate) struct ProcessSpec {
    /// The path of the `raft-tui` executable.
    pub program: PathBuf,
    /// The settings that are shared with in-process clusters.
    pub cluster: Spec,
    /// Leave the processes running when the session ends.
    pub keep: bool,
    /// The log level of the node processes.
    pub log_level: Option<String>,
    /// The base path of the trace files. Each incarnation of a node writes its own (see
    /// [`trace_file`]).
    pub trace: Option<PathBuf>,
    /// Whether the traces include messages between nodes.
    pub trace_messages: bool,
}

/// Starts the processes, or attaches to those that `keep` has left running. Must be called within a
/// tokio runtime.
pub(crate) async fn start(spec: ProcessSpec) -> Result<(Session, Guard, AttachHint), ClusterError> {
    let nodes = spec.cluster.nodes;
    if nodes == 0 || nodes > NODES_MAX {
        return Err(ClusterError::InvalidNodeCount { nodes, max: NODES_MAX });
    }
    let data_dir = match DataDir::open(&spec.cluster.disks, nodes) {
        Err(ClusterError::StillRunning { .. }) if spec.keep => return Box::pin(rejoin(spec)).await,
        opened => opened?.ok_or(ClusterError::MemoryProcesses)?,
    };
    if let Some(file) = &spec.trace {
        make_way_for_traces(file).map_err(io_error("moving the earlier traces of", file))?;
    }
    let token = Token::random();
    let token_file = kept::token_file(&data_dir.path);
    write_private(&token_file, &format!("{} console {}\n", Access::Chaos, token.to_hex()))?;

    let attach_spec = AttachSpec {
        mask_values: Some(false),
        access: Access::Chaos,
        token: Some(Arc::new(token)),
        client_timeout_ticks: spec.cluster.client_timeout_ticks,
        commands: Some(machine::default_commands()),
        ..AttachSpec::new(Arc::new(Tcp), Vec::new())
    };
    let (dial, hub) = attach_spec.dialer_and_config();
    let rules = if spec.keep { hub.rules } else { spec.cluster.rule_choice() };
    let hub =
        HubConfig { rules, outlives_session: spec.keep, signals: &crate::model::signal::SignalTable::EMPTY, ..hub };
    let mut cluster = ProcessCluster::new(spec, data_dir, token_file.clone(), dial);
    cluster.start_all().await?;
    let attach = AttachHint { addresses: cluster.control_addresses(), token_file, kept: Arc::clone(&cluster.kept) };
    let (session, guard) = Hub::new(hub, Box::new(cluster)).serve();
    Ok((session, guard, attach))
}

/// Attaches to the nodes that an earlier console has left running, and starts any that have stopped since.
async fn rejoin(spec: ProcessSpec) -> Result<(Session, Guard, AttachHint), ClusterError> {
    let data_dir = DataDir::open_beside_nodes(&spec.cluster.disks, spec.cluster.nodes)?;
    let data_dir = data_dir.ok_or(ClusterError::MemoryProcesses)?;
    let path = data_dir.path.clone();
    let token_file = kept::token_file(&path);
    let tokens =
        Tokens::read(&token_file).map_err(|error| ClusterError::AccessDenied { reason: error.to_string().into() })?;
    let attach_spec = AttachSpec {
        mask_values: Some(false),
        access: Access::Chaos,
        token: tokens.for_access(Access::Chaos).map(|holder| Arc::new(holder.token.clone())),
        ..AttachSpec::new(Arc::new(Tcp), Vec::new())
    };
    let ports = data_dir.ports()?.unwrap_or_default();
    let mut running = kept::running_nodes(&path, &ports);
    let mut cluster =
        ProcessCluster { ports, ..ProcessCluster::new(spec, data_dir, token_file, attach_spec.dialer_and_config().0) };
    for node in cluster.ids().into_iter().filter(|node| !running.contains(node)) {
        cluster.spawn(node)?;
    }
    cluster.ready().await;
    running.extend(cluster.ids().into_iter().filter(|node| cluster.is_alive(*node)));
    running.sort_unstable();
    let hint = AttachHint::of_running(&path, &cluster.ports, &running);
    let (session, guard) = attach(AttachSpec { addresses: hint.addresses.clone(), ..attach_spec }).await?;
    Ok((session, guard, hint))
}

/// Returns the trace path for an incarnation of a node: `FILE.n1` at first, and `FILE.n1.2` after a
/// restart.
#[must_use]
pub fn trace_file(file: &Path, node: NodeId, incarnation: u32) -> PathBuf {
    let mut name = file.as_os_str().to_owned();
    name.push(format!(".{node}"));
    if incarnation > 1 {
        name.push(format!(".{incarnation}"));
    }
    name.into()
}

/// Moves all traces of an earlier run aside. That of a restart would otherwise pass for one of this
/// run, and the nodes cannot tell the user what they have moved.
fn make_way_for_traces(file: &Path) -> std::io::Result<()> {
    let prefix = format!("{}.n", file.file_name().unwrap_or_default().display());
    for entry in fs::read_dir(durable::parent(file))? {
        let name = entry?.file_name();
        let Some(numbers) = name.to_str().and_then(|name| name.strip_prefix(&prefix)) else { continue };
        if numbers.split('.').all(|number| number.trim_start_matches("run").parse::<u64>().is_ok()) {
            output::make_way(&file.with_file_name(name))?;
        }
    }
    Ok(())
}

fn io_error<'a>(doing: &'static str, path: &'a Path) -> impl FnOnce(std::io::Error) -> ClusterError + 'a {
    move |source| ClusterError::Io { doing, path: path.to_owned(), source }
}

/// Writes a file that only the current user can read, replacing any existing file.
fn write_private(path: &Path, text: &str) -> Result<(), ClusterError> {
    durable::replace(path, durable::PRIVATE, text.as_bytes()).map_err(io_error("writing", path))
}

/// The state of a node's process, including what persists across restarts.
#[derive(Default)]
struct Process {
    paused: bool,
    /// The time at which the console killed the process.
    killed_at_us: Option<u64>,
    /// Whether to restart the node once its process has been reaped.
    restart_pending: bool,
    /// The node's epoch before its last restart. Reports with this epoch are stale.
    previous_epoch: Option<Epoch>,
    is_halt_expected: bool,
    ended: Option<RunState>,
    exit_code: Option<i32>,
    starts: u32,
    /// Whether the node has been removed from the cluster.
    is_removed: bool,
}

/// Starts and tracks the node processes of a cluster.
struct ProcessCluster {
    spec: ProcessSpec,
    data_dir: DataDir,
    token_file: PathBuf,
    ports: Ports,
    processes: BTreeMap<NodeId, Process>,
    supervisor: Supervisor,
    kept: Arc<OnceLock<Vec<u32>>>,
    dial: Dial,
    clock: ClusterClock,
    started: Instant,
    worst_halt: Option<HaltReason>,
}

impl ProcessCluster {
    fn new(spec: ProcessSpec, data_dir: DataDir, token_file: PathBuf, dial: Dial) -> Self {
        let pace = spec.cluster.pace;
        let nodes = spec.cluster.nodes;
        let members = Configuration::first(nodes).members().into_iter().chain(data_dir.added(nodes));
        let left = members.filter(|node| !host::was_removed(&node_dir(&data_dir.path, *node)));
        let processes = left.map(|node| (node, Process::default())).collect();
        Self {
            spec,
            data_dir,
            token_file,
            ports: Ports::default(),
            processes,
            supervisor: Supervisor::default(),
            kept: Arc::default(),
            dial,
            clock: ClusterClock::new(pace.cluster, pace.real),
            started: Instant::now(),
            worst_halt: None,
        }
    }

    /// Starts all processes, and waits until they are ready or have exited. Retries with new ports
    /// if one is in use.
    async fn start_all(&mut self) -> Result<(), ClusterError> {
        let nodes = self.spec.cluster.nodes;
        self.ports = self.data_dir.ports()?.unwrap_or_default();
        let bootstrapped = self.ports.bootstrapped;
        if (self.ports.control.len() as u64) < nodes || !self.ports.are_free() {
            self.ports.reallocate_initial(nodes)?;
        }
        if let Some(last) = self.ids().last() {
            self.ports.allocate_up_to(*last)?;
        }
        for attempt in 1.. {
            self.ports.bootstrapped = bootstrapped;
            self.data_dir.save_ports(&self.ports)?;
            for node in self.ids() {
                self.spawn(node)?;
            }
            let taken = self.ready().await;
            if taken && attempt < PORT_TRIES {
                self.kill_all().await;
                self.ports.reallocate_initial(nodes)?;
                continue;
            }
            break;
        }
        if self.processes.keys().all(|node| self.is_alive(*node)) {
            self.ports.bootstrapped = true;
            self.data_dir.save_ports(&self.ports)?;
        }
        Ok(())
    }

    /// Starts a new node that joins the cluster, and returns its peer address.
    fn spawn_joining(&mut self, node: NodeId) -> Result<String, ClusterError> {
        self.ports.allocate_up_to(node)?;
        self.data_dir.save_ports(&self.ports)?;
        self.processes.entry(node).or_default();
        if !self.is_alive(node) {
            self.spawn(node)?;
        }
        Ok(self.ports.peer_address(node))
    }

    /// Waits until all processes are ready or have exited. Returns `true` if one exited because its
    /// port was in use.
    async fn ready(&mut self) -> bool {
        let started = Instant::now();
        while started.elapsed() < READY_TIMEOUT {
            for (node, _) in self.poll() {
                if self.processes.get(&node).is_some_and(|process| process.exit_code == Some(ADDRESS_IN_USE)) {
                    return true;
                }
            }
            let ready = |node: &NodeId| self.ready_file(*node).exists();
            if self.processes.keys().all(|node| !self.is_alive(*node) || ready(node)) {
                return false;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        false
    }

    async fn kill_all(&mut self) {
        for node in self.ids() {
            self.supervisor.kill(node);
        }
        self.wait_for_exits(KILL_TIMEOUT).await;
        for process in self.processes.values_mut() {
            *process = Process::default();
        }
        self.worst_halt = None;
    }

    fn control_addresses(&self) -> Vec<String> {
        self.processes.keys().map(|node| self.ports.control_address(*node)).collect()
    }

    fn ready_file(&self, node: NodeId) -> PathBuf {
        kept::ready_file(&self.data_dir.path, node)
    }

    fn stderr_file(&self, node: NodeId) -> PathBuf {
        self.data_dir.path.join(format!("{node}.stderr"))
    }

    fn command(&self, node: NodeId) -> Command {
        let Spec { pace, link_delay_us, timing, seed, snapshot_entries, .. } = &self.spec.cluster;
        let first = Configuration::first(self.spec.cluster.nodes);
        let is_first = first.is_member(node);
        let peer = |first: &NodeId| {
            let address = self.ports.peer_address(*first);
            if is_first { format!("{first}={address}") } else { address }
        };
        let peers: Vec<_> = first.voters().iter().map(peer).collect();
        let mut command = without_node_settings(Command::new(&self.spec.program));
        command
            .arg("node")
            .args(["--id", &node.0.to_string()])
            .args(["--cluster", CLUSTER])
            .args([if is_first { "--peers" } else { "--join" }, &peers.join(",")])
            .args(["--listen", &self.ports.peer_address(node)])
            .args(["--control", &self.ports.control_address(node)])
            .arg("--data-dir")
            .arg(node_dir(&self.data_dir.path, node))
            .args(["--cluster-id", &format!("{:032x}", self.data_dir.cluster_id)])
            .arg("--token-file")
            .arg(&self.token_file)
            .arg("--ready-file")
            .arg(self.ready_file(node))
            .arg("--log-file")
            .arg(self.data_dir.path.join(format!("{node}.log")))
            .args(["--pace", &format!("{}/{}", pace.cluster, pace.real)])
            .args(["--link-delay", &format!("{link_delay_us}us")])
            .args(["--election-timeout", &format!("{}ms", timing.election_timeout_ticks * 10)])
            .args(["--heartbeat", &format!("{}ms", timing.heartbeat_ticks * 10)])
            .args(timing.lease_reads.then_some("--lease-reads"))
            .args(["--seed", &seed.to_string()])
            .args(["--snapshot-entries", &snapshot_entries.to_string()])
            .arg("--enable-chaos");
        if is_first && !self.ports.bootstrapped && self.data_dir.former(node).is_none() {
            command.arg("--bootstrap");
        }
        if let Some(file) = &self.spec.trace {
            let starts = self.processes.get(&node).map_or(0, |process| process.starts);
            command.arg("--trace").arg(trace_file(file, node, starts + 1));
            if self.spec.trace_messages {
                command.arg("--trace-messages");
            }
        }
        if let Some(level) = &self.spec.log_level {
            command.args(["--log-level", level]);
        }
        if self.spec.keep {
            command.stdin(Stdio::null());
        } else {
            command.arg("--die-with-parent").stdin(Stdio::piped());
        }
        // Use a separate process group, so that Ctrl-C in the terminal does not reach the node.
        command.process_group(0).stdout(Stdio::null());
        command
    }

    fn spawn(&mut self, node: NodeId) -> Result<(), ClusterError> {
        let ready = self.ready_file(node);
        if ready.exists() {
            fs::remove_file(&ready).map_err(io_error("removing", &ready))?;
        }
        let stderr = self.stderr_file(node);
        write_private(&stderr, "")?;
        let file = OpenOptions::new().append(true).open(&stderr).map_err(io_error("opening", &stderr))?;
        let mut command = self.command(node);
        self.supervisor
            .spawn(node, command.stderr(file))
            .map_err(io_error("starting a node with", &self.spec.program))?;
        let Some(process) = self.processes.get_mut(&node) else { return Ok(()) };
        let Process { previous_epoch, starts, .. } = *process;
        *process = Process { previous_epoch, starts: starts + 1, ..Process::default() };
        Ok(())
    }

    /// Returns the last line of a process's standard error, sanitized for display.
    fn last_stderr_line(&self, node: NodeId) -> String {
        use std::io::{Read as _, Seek as _, SeekFrom};
        let mut bytes = Vec::new();
        if let Ok(mut file) = fs::File::open(self.stderr_file(node)) {
            let length = file.metadata().map_or(0, |meta| meta.len());
            // Ignore read errors, because the output only serves as a diagnostic.
            let _ = file.seek(SeekFrom::Start(length.saturating_sub(STDERR_TAIL_BYTES)));
            let _ = file.take(STDERR_TAIL_BYTES).read_to_end(&mut bytes);
        }
        let text = String::from_utf8_lossy(&bytes);
        let last = text.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or_default();
        let mut last = last.strip_prefix("raft-tui: ").unwrap_or(last).to_owned();
        validate::sanitize(&mut last, 400);
        last
    }

    /// Records the exit of a process, and restarts it if requested. Returns a description of the
    /// exit, which is empty if the console killed the process.
    fn on_exit(&mut self, node: NodeId, status: Option<ExitStatus>) -> String {
        let now_us = self.started.elapsed().as_micros() as u64;
        let stderr = self.last_stderr_line(node);
        let was_removed = host::was_removed(&node_dir(&self.data_dir.path, node));
        let code = status.and_then(|status| status.code());
        let description = match (status.and_then(|status| status.signal()), code) {
            (Some(signal), _) => format!("its process was terminated by signal {signal}"),
            (None, Some(code)) => format!("its process exited with code {code}"),
            (None, None) => "its process exited".to_owned(),
        };
        let dir = node_dir(&self.data_dir.path, node);
        let Some(process) = self.processes.get_mut(&node) else { return description };
        process.paused = false;
        process.exit_code = code;
        let halt_reason = if was_removed { Some(HaltReason::Removed) } else { code.and_then(halt_reason) };
        let is_intentional = process.is_halt_expected || was_removed;
        // An injected disk fault has the exit code of a real one.
        let cause = if process.is_halt_expected { journal::cause_of_halt(&dir).or(halt_reason) } else { halt_reason };
        process.ended = Some(match (process.killed_at_us, halt_reason) {
            (Some(at_us), _) => RunState::Crashed { at: RealTime::from_micros(at_us) },
            (None, Some(_)) if !stderr.is_empty() => RunState::Halted { reason: stderr.into(), cause },
            (None, Some(_)) => RunState::Halted { reason: description.as_str().into(), cause },
            (None, None) => RunState::Crashed { at: RealTime::from_micros(now_us) },
        });
        if process.killed_at_us.is_none() && !is_intentional && self.worst_halt != Some(HaltReason::Violation) {
            self.worst_halt = halt_reason.or(self.worst_halt);
        }
        let reason = if process.killed_at_us.is_some() { String::new() } else { description };
        if std::mem::take(&mut process.restart_pending)
            && let Err(error) = self.spawn(node)
        {
            self.record_spawn_error(node, &error);
        }
        reason
    }

    fn record_spawn_error(&mut self, node: NodeId, error: &ClusterError) {
        if let Some(process) = self.processes.get_mut(&node) {
            process.ended = Some(RunState::Halted { reason: error.message(), cause: None });
        }
    }

    fn ids(&self) -> Vec<NodeId> {
        self.processes.keys().copied().collect()
    }

    /// Shuts all processes down unless `keep` is set, and returns a message for the user.
    async fn stop_all(&mut self) -> String {
        let worst_halt = self.worst_halt;
        let running: Vec<_> = self.ids().into_iter().filter(|node| self.is_alive(*node)).collect();
        for node in &running {
            // Resume the process first, because a stopped process cannot handle SIGTERM.
            self.supervisor.set_paused(*node, false);
        }
        if self.spec.keep {
            self.kept.get_or_init(|| self.supervisor.process_ids());
            return "the processes keep running".to_owned();
        }
        for node in &running {
            // `terminate` also closes standard input, which tells a leader not to transfer its
            // leadership. All nodes are stopping, so none could take over.
            self.supervisor.terminate(*node);
        }
        if !self.wait_for_exits(SHUTDOWN_TIMEOUT).await {
            for node in self.ids() {
                self.kill(node);
            }
            self.wait_for_exits(KILL_TIMEOUT).await;
        }
        self.worst_halt =
            worst_halt.or_else(|| self.worst_halt.filter(|halt_reason| *halt_reason == HaltReason::Violation));
        crate::session::launcher::SHUTDOWN_MESSAGE.to_owned()
    }

    /// Waits for all processes to exit. Returns `false` on timeout.
    async fn wait_for_exits(&mut self, timeout: Duration) -> bool {
        let deadline = Instant::now() + timeout;
        loop {
            for (node, status) in self.supervisor.reap() {
                if let Some(process) = self.processes.get_mut(&node) {
                    process.restart_pending = false;
                }
                self.on_exit(node, status);
            }
            if self.supervisor.is_empty() || Instant::now() >= deadline {
                return self.supervisor.is_empty();
            }
            tokio::time::sleep(REAP_INTERVAL).await;
        }
    }
}

impl Launcher for ProcessCluster {
    fn capabilities(&self) -> Capabilities {
        CAPABILITIES
    }

    fn info(&self) -> ClusterInfo {
        let Spec { seed, pace, .. } = self.spec.cluster;
        ClusterInfo {
            name: CLUSTER.into(),
            hosting: Hosting::Processes,
            seed,
            data_dir: self.data_dir.display_path(),
            pace,
        }
    }

    fn clock(&self) -> Arc<dyn SessionClock> {
        Arc::new(self.clock.clone())
    }

    fn dial(&self) -> Dial {
        Arc::clone(&self.dial)
    }

    fn addresses(&self) -> Vec<String> {
        self.control_addresses()
    }

    fn shutdown(&mut self) -> BoxFuture<'_, String> {
        Box::pin(self.stop_all())
    }

    fn process_status(&self) -> Option<&dyn ProcessStatus> {
        Some(self)
    }

    fn process_control(&mut self) -> Option<&mut dyn ProcessControl> {
        Some(self)
    }

    fn clock_control(&mut self) -> Option<&mut dyn ClockControl> {
        Some(self)
    }

    fn disk_control(&mut self) -> Option<&mut dyn DiskControl> {
        Some(self)
    }

    fn membership_control(&mut self) -> Option<&mut dyn MembershipControl> {
        Some(self)
    }
}

impl ProcessStatus for ProcessCluster {
    fn nodes(&self) -> Vec<NodeId> {
        let left = self.processes.iter().filter(|(_, process)| !process.is_removed);
        left.map(|(node, _)| *node).collect()
    }

    fn is_alive(&self, node: NodeId) -> bool {
        self.supervisor.is_alive(node)
    }

    fn process_id(&self, node: NodeId) -> Option<u32> {
        self.supervisor.process_id(node)
    }

    fn run_state(&self, view: &NodeView) -> Option<RunState> {
        let process = self.processes.get(&view.id)?;
        if process.restart_pending {
            return Some(RunState::Starting);
        }
        if !self.is_alive(view.id) {
            return process.ended.clone();
        }
        if let Some(at_us) = process.killed_at_us {
            return Some(RunState::Crashed { at: RealTime::from_micros(at_us) });
        }
        if process.paused || self.supervisor.is_stopped(view.id) {
            return Some(RunState::Paused);
        }
        let epoch = view.status().map(|status| status.epoch);
        (epoch.is_none() || process.previous_epoch == epoch).then_some(RunState::Starting)
    }

    fn worst_halt(&self) -> Option<HaltReason> {
        self.worst_halt
    }
}

impl ProcessControl for ProcessCluster {
    fn poll(&mut self) -> Vec<(NodeId, String)> {
        self.supervisor.reap().into_iter().map(|(node, status)| (node, self.on_exit(node, status))).collect()
    }

    fn kill(&mut self, node: NodeId) {
        let at_us = self.started.elapsed().as_micros() as u64;
        self.supervisor.kill(node);
        if let Some(process) = self.processes.get_mut(&node) {
            process.killed_at_us = Some(at_us);
        }
    }

    fn restart(&mut self, node: NodeId, epoch: Option<Epoch>) {
        let Some(process) = self.processes.get_mut(&node) else { return };
        process.previous_epoch = epoch;
        if self.supervisor.is_alive(node) {
            process.restart_pending = true;
        } else if let Err(error) = self.spawn(node) {
            self.record_spawn_error(node, &error);
        }
    }

    fn pause(&mut self, node: NodeId, pause: bool) {
        if let Some(process) = self.processes.get_mut(&node) {
            process.paused = pause;
        }
        self.supervisor.set_paused(node, pause);
    }
}

impl ClockControl for ProcessCluster {
    fn set_stopped(&mut self, stopped: bool) {
        if stopped {
            self.clock.stop();
        } else {
            self.clock.resume();
        }
    }

    fn has_separate_clocks(&self) -> bool {
        true
    }

    fn set_pace(&mut self, _: Pace) -> Result<(), String> {
        Err(FIXED_PACE.to_owned())
    }
}

impl DiskControl for ProcessCluster {
    fn flip_byte(&mut self, node: NodeId, file: StoredFile) -> Result<String, String> {
        self.data_dir.flip_byte(node, file)
    }

    fn expect_halt(&mut self, nodes: &[NodeId]) {
        for node in nodes {
            if let Some(process) = self.processes.get_mut(node) {
                process.is_halt_expected = true;
            }
        }
    }
}

impl MembershipControl for ProcessCluster {
    fn add(&mut self, node: NodeId) -> Result<String, String> {
        if self.nodes().len() as u64 >= NODES_MAX && !self.processes.contains_key(&node) {
            return Err(format!("a session can run at most {NODES_MAX} nodes: remove one first"));
        }
        self.spawn_joining(node).map_err(|error| error.to_string())
    }

    fn forget(&mut self, node: NodeId) {
        // The node exits by itself when it learns that it was removed.
        if let Some(process) = self.processes.get_mut(&node) {
            process.is_removed = true;
            process.is_halt_expected = true;
        }
    }
}

/// The exit code of a node whose address is already in use.
const ADDRESS_IN_USE: i32 = 69;

/// Maps a node's exit code to the reason why it halted.
const fn halt_reason(code: i32) -> Option<HaltReason> {
    Some(match code {
        65 => HaltReason::Corrupt,
        70 => HaltReason::Violation,
        73 => HaltReason::Locked,
        ADDRESS_IN_USE | 74 => HaltReason::Disk,
        75 => HaltReason::NoSpace,
        76 => HaltReason::WrongStore,
        64 | 77 | 78 => HaltReason::Newer,
        _ => return None,
    })
}

/// Removes the environment variables that configure a deployed node, so that demo nodes in a
/// container do not inherit them.
fn without_node_settings(mut command: Command) -> Command {
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with(super::NODE_VARIABLE_PREFIX) || name == "NOTIFY_SOCKET" {
            command.env_remove(name);
        }
    }
    command
}
