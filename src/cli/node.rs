//! `raft-tui node`: one node in one process, for `raft-tui attach` and other consoles.
//!
//! Kept true: the first line on standard error says where the node listens; after a signal it shuts down cleanly within seconds.
//! Not here: the node (`server/host/`), the names of settings in a file (`config.rs`).

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs::{self, OpenOptions};
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use serde_json::json;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use tracing_subscriber::filter::Targets;

use super::Exit;
use super::config::{self, Config, Members, Name, NodeFile, list_parts};
use super::errors::ConfigError;
use super::paths::{self, CommandPaths, PathRole};
use super::shutdown::LEFTOVERS;
use super::stdio::{self, Printer};
use super::supervisor;
use super::telemetry::{self, Telemetry};
use super::trace::TraceFile;
use crate::insight::report::VERSION;
use crate::machine::DefaultMachine;
use crate::model::{Pace, values};
use crate::raft::NodeId;
use crate::server::Timing;
use crate::server::host::{self, Ended, HaltReason, Host, HostError, HostSpec, Monitoring, TlsFiles};
use crate::transport::address::{self, Purpose};
use crate::transport::tcp::handshake::VERSIONS;
use crate::util::signals::{self, Signals};
use crate::util::text::{is_safe, sanitize_str};

/// Name of a cluster when nothing is said.
pub(super) const CLUSTER: &str = "demo";

/// A client says itself how long it waits. One that has gone is forgotten after a minute, in ticks.
const CLIENT_KEPT_TICKS: u64 = 6_000;

/// How long consoles can still learn of a panic before the process exits.
const LAST_WORDS: Duration = Duration::from_millis(1_500);

/// One node of a cluster of processes.
#[derive(Clone, Debug, Default, Args)]
#[command(max_term_width = 100)]
pub struct NodeArguments {
    /// Id of this node: 2, n2, or the name of a pod, where raft-0 is n1
    #[arg(long, value_name = "N")]
    id: Option<String>,

    /// Other ids for some pod names, as needed after a lost volume: raft-1=4
    #[arg(long, value_name = "POD=ID,...")]
    id_map: Option<String>,

    /// Address to listen on for peers
    #[arg(long, value_name = "HOST:PORT")]
    listen: Option<String>,

    /// Address to listen on for consoles
    #[arg(long, value_name = "HOST:PORT")]
    control: Option<String>,

    /// Address that consoles should use, if the control port is mapped [default: that of --control]
    #[arg(long, value_name = "HOST:PORT")]
    advertise_control: Option<String>,

    /// Address for /metrics (Prometheus), /livez and /readyz; see docs/operating/monitoring.md
    #[arg(long, value_name = "HOST:PORT")]
    metrics: Option<String>,

    /// All members with their peer addresses, including this one: 1=host:port,2=host:port
    #[arg(long, value_name = "MEMBERS")]
    peers: Option<String>,

    /// Join a running cluster through these peer addresses, instead of using --peers
    #[arg(long, value_name = "HOST:PORT,…", conflicts_with_all = ["peers", "bootstrap"])]
    join: Option<String>,

    /// Data directory
    #[arg(long, short = 'd', value_name = "DIR")]
    data_dir: Option<PathBuf>,

    /// Read settings from this TOML file (see docs/node.toml); flags take precedence
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Check the settings, referenced files and data directory, then exit
    #[arg(long)]
    check: bool,

    /// Name of the cluster, the same for all members [default: demo]
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,

    /// Initialize an empty data directory; required on first start
    #[arg(long)]
    bootstrap: bool,

    /// Like --bootstrap, but exit if a reachable member remembers this node, and join if it is not in --peers
    #[arg(long)]
    bootstrap_once: bool,

    /// Permanently allow fault injection in the new cluster; must match on all members
    #[arg(long)]
    chaos: bool,

    /// Allow fault injection on this node, if the cluster allows it
    #[arg(long)]
    enable_chaos: bool,

    /// File with console tokens (mode 0600), created by `raft-tui token`
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,

    /// Certificate of the cluster's CA
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,

    /// This node's certificate; `{id}` stands for its number
    #[arg(long, value_name = "FILE")]
    tls_cert: Option<PathBuf>,

    /// This node's private key (mode 0600); `{id}` stands for its number
    #[arg(long, value_name = "FILE")]
    tls_key: Option<PathBuf>,

    /// Allow remote connections without tokens or encryption; anyone who can reach the ports has full control
    #[arg(long)]
    insecure_i_know: bool,

    /// Speed of cluster time, the same for all members: real, 1/10 [default: real]
    #[arg(long, value_name = "PACE")]
    pace: Option<String>,

    /// Delay each message to a peer by this long [default: 0ms]
    #[arg(long, value_name = "TIME")]
    link_delay: Option<String>,

    /// Minimum election timeout; the maximum is twice this [default: 300ms]
    #[arg(long, value_name = "TIME")]
    election_timeout: Option<String>,

    /// Heartbeat interval, at most a third of the election timeout [default: 50ms]
    #[arg(long, value_name = "TIME")]
    heartbeat: Option<String>,

    /// Let the leader serve lease reads without contacting a majority; relies on all members' clocks
    #[arg(long)]
    lease_reads: bool,

    /// Take a snapshot after this many entries; later if the state is larger than 32 MiB [default: 50000]
    #[arg(long, value_name = "ENTRIES")]
    snapshot_entries: Option<u64>,

    /// Highest peer protocol version to use, to allow a rollback; see docs/operating/upgrading.md
    /// [default: the newest]
    #[arg(long, value_name = "VERSION")]
    wire_version: Option<u16>,

    /// Random seed for election timeouts and faults [default: random]
    #[arg(long, value_name = "NUMBER")]
    seed: Option<u64>,

    /// The log file, or `-` for standard error [default: raft-tui.log in the data directory, rotated at 16 MiB]
    #[arg(long, value_name = "FILE")]
    log_file: Option<PathBuf>,

    /// What to log: error, warn, info, debug, trace, or a list such as `info,raft_tui::node=debug`
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<String>,

    /// Write a trace as JSON lines; see docs/reference/formats.md
    #[arg(long, value_name = "FILE")]
    trace: Option<PathBuf>,

    /// Include messages in the trace
    #[arg(long)]
    trace_messages: bool,

    /// Cluster ID, set by the program that launches the members
    #[arg(long, value_name = "HEX", hide = true)]
    cluster_id: Option<String>,

    /// Write the node's addresses to this file once it is listening
    #[arg(long, value_name = "FILE", hide = true)]
    ready_file: Option<PathBuf>,

    /// Exit when the parent process closes standard input
    #[arg(long, hide = true)]
    die_with_parent: bool,
}

/// All settings, from flags and file.
#[derive(Clone)]
struct Settings {
    spec: HostSpec,
    metrics: Option<String>,
    log_file: PathBuf,
    log_level: Targets,
    trace: Option<PathBuf>,
    trace_messages: bool,
    ready_file: Option<PathBuf>,
}

impl Settings {
    fn check_paths(&self, config: Option<&Path>) -> anyhow::Result<()> {
        let (spec, mut all) = (&self.spec, CommandPaths::default());
        let tls = spec.tls.as_ref();
        let named = [
            ("--config", config, PathRole::Input),
            ("--token-file", spec.token_file.as_deref(), PathRole::Input),
            ("--tls-ca", tls.map(|tls| &*tls.ca), PathRole::Input),
            ("--tls-cert", tls.map(|tls| &*tls.cert), PathRole::Input),
            ("--tls-key", tls.map(|tls| &*tls.key), PathRole::Input),
            ("--data-dir", Some(&spec.data_dir), PathRole::Location),
            (
                "--log-file",
                Some(&*self.log_file).filter(|file| *file != host::log_file(&spec.data_dir)),
                PathRole::Appended,
            ),
            ("--trace", self.trace.as_deref(), PathRole::OutputFile(paths::TRACE)),
        ];
        for (name, path, role) in named {
            if let Some(path) = path {
                all.add(name, path, role);
            }
        }
        all.check()
    }
}

/// Checks a settings file as a start would. Returns whether the first start still needs `--bootstrap`.
pub(super) fn check_file(path: &Path) -> anyhow::Result<bool> {
    let settings = NodeArguments { config: Some(path.to_owned()), ..NodeArguments::default() }.settings()?;
    settings.check_paths(Some(path))?;
    let metrics = settings.metrics.as_deref();
    let is_new = matches!(host::check(&settings.spec, metrics), Err(HostError::NotBootstrapped { .. }));
    host::check(&HostSpec { bootstrap: true, ..settings.spec }, metrics)?;
    Ok(is_new)
}

impl NodeArguments {
    /// Flags take precedence over the file.
    fn settings(self) -> Result<Settings, ConfigError> {
        let config = self.config.as_deref().map(Config::read).transpose()?.unwrap_or_default();
        let file = &config.node;
        let spec = self.spec(&config)?;
        for warning in &config.warnings {
            stdio::warn(warning);
        }
        let read = |text: &String| telemetry::parse_level(text).map_err(|why| why.to_string());
        let log_level = match config.either("--log-level", self.log_level.as_ref(), file.log_level.as_ref(), read)? {
            Some(level) => level,
            None => telemetry::parse_level(telemetry::DEFAULT_LEVEL).unwrap_or_default(),
        };
        let metrics = config
            .either("--metrics", self.metrics.as_ref(), file.metrics.as_ref(), |text: &String| config::address(text))?;
        let log_file = self.log_file.or_else(|| file.log_file.clone());
        Ok(Settings {
            log_file: log_file.unwrap_or_else(|| host::log_file(&spec.data_dir)),
            log_level,
            trace: self.trace.or_else(|| file.trace.clone()),
            trace_messages: self.trace_messages || file.trace_messages == Some(true),
            ready_file: self.ready_file,
            metrics,
            spec,
        })
    }

    fn spec(&self, config: &Config) -> Result<HostSpec, ConfigError> {
        let file = &config.node;
        let address = |text: &String| config::address(text);
        let id = self.id(config)?;
        let listen = config.either("--listen", self.listen.as_ref(), file.listen.as_ref(), address)?;
        let control = config.either("--control", self.control.as_ref(), file.control.as_ref(), address)?;
        let cluster =
            config.either("--cluster", self.cluster.as_ref(), file.cluster.as_ref(), |text| cluster_name(text))?;
        let pace = config.either("--pace", self.pace.as_ref(), file.pace.as_ref(), |text| {
            values::pace(text).map(|(cluster, real)| Pace { cluster, real }).map_err(|why| why.to_string())
        })?;
        let link_delay_us =
            config.either("--link-delay", self.link_delay.as_ref(), file.link_delay.as_ref(), |text| {
                values::duration(text).map_err(|why| why.to_string())
            })?;
        let snapshot_entries = config.either(
            "--snapshot-entries",
            self.snapshot_entries.as_ref(),
            file.snapshot_entries.as_ref(),
            |entries| {
                if *entries > 0 { Ok(*entries) } else { Err("must be at least one entry".to_owned()) }
            },
        )?;
        let cluster_id = config.either("--cluster-id", self.cluster_id.as_ref(), None, |text| {
            u128::from_str_radix(text, 16).map_err(|_| "must have 32 hexadecimal digits".to_owned())
        })?;
        let snapshot_entries = snapshot_entries.unwrap_or(50_000);
        let data_dir =
            self.data_dir.clone().or_else(|| file.data_dir.clone()).ok_or(ConfigError::Missing("data-dir"))?;
        let (peers, join) = self.others(config, &data_dir)?;
        // Later members share the settings of the founders, and `bootstrap_once` makes them join.
        let is_later_member = id.is_some_and(|id| !peers.contains_key(&id))
            && (self.id_map.is_some() || file.id_map.is_some() || host::has_joined(&data_dir));
        let yes = |flag: bool, in_file: Option<bool>| flag || in_file == Some(true);
        Ok(HostSpec {
            data_dir,
            id: id.ok_or(ConfigError::Missing("id"))?,
            bootstrap_once: yes(self.bootstrap_once, file.bootstrap_once) || is_later_member,
            advertise_control: self.advertise_control(config)?,
            storage: None,
            cluster: cluster.unwrap_or_else(|| CLUSTER.to_owned()),
            peers,
            join,
            listen: listen.ok_or(ConfigError::Missing("listen"))?,
            control: control.ok_or(ConfigError::Missing("control"))?,
            pace: pace.unwrap_or(Pace::REAL),
            link_delay_us: link_delay_us.unwrap_or(0),
            timing: Timing { lease_reads: yes(self.lease_reads, file.lease_reads), ..self.timing(config)? },
            seed: self.seed.or(file.seed).unwrap_or_else(|| RandomState::new().hash_one("seed") >> 32),
            snapshot_entries,
            keep_entries: (snapshot_entries / 10).min(super::KEEP_ENTRIES_MAX),
            client_timeout_ticks: CLIENT_KEPT_TICKS,
            machine: Arc::new(|| Box::new(DefaultMachine::default())),
            bootstrap: yes(self.bootstrap, file.bootstrap),
            chaos: yes(self.chaos, file.chaos),
            enable_chaos: yes(self.enable_chaos, file.enable_chaos),
            cluster_id,
            token_file: self.token_file.clone().or_else(|| file.token_file.clone()),
            tls: self.tls(file, id)?,
            insecure: yes(self.insecure_i_know, file.insecure_i_know),
            trace: None,
            wire_version: self.wire_version(config)?,
        })
    }

    fn id(&self, config: &Config) -> Result<Option<NodeId>, ConfigError> {
        let file = &config.node;
        let map = config
            .either("--id-map", self.id_map.as_ref(), file.id_map.as_ref(), |text| supervisor::id_map(text))?
            .unwrap_or_default();
        config.either("--id", self.id.as_ref(), file.id.as_ref().map(|Name(id)| id), |text| {
            supervisor::own_id(text.trim(), &map)
        })
    }

    fn advertise_control(&self, config: &Config) -> Result<Option<String>, ConfigError> {
        config.either(
            "--advertise-control",
            self.advertise_control.as_ref(),
            config.node.advertise_control.as_ref(),
            |text| {
                address::check(text.trim(), Purpose::Advertise)
                    .map(|()| text.trim().to_owned())
                    .map_err(|error| error.to_string())
            },
        )
    }

    fn wire_version(&self, config: &Config) -> Result<u16, ConfigError> {
        let file = &config.node;
        let wire_version =
            config.either("--wire-version", self.wire_version.as_ref(), file.wire_version.as_ref(), |version| {
                let is_known = (VERSIONS.0..=VERSIONS.1).contains(version);
                is_known.then_some(*version).ok_or_else(|| format!("must be {} to {}", VERSIONS.0, VERSIONS.1))
            })?;
        Ok(wire_version.unwrap_or(VERSIONS.1))
    }

    /// An error about both is one about the election timeout, if it is given.
    fn timing(&self, config: &Config) -> Result<Timing, ConfigError> {
        let file = &config.node;
        let duration = |text: &String| values::duration(text).map_err(|why| why.to_string());
        let (given, in_file) = (self.heartbeat.as_ref(), file.heartbeat.as_ref());
        let heartbeat_us = config.either("--heartbeat", given, in_file, duration)?;
        let timing = config.either(
            "--election-timeout",
            self.election_timeout.as_ref(),
            file.election_timeout.as_ref(),
            |text| Timing::PROCESS.with(Some(duration(text)?), heartbeat_us),
        )?;
        if let Some(timing) = timing {
            return Ok(timing);
        }
        let timing = config.either("--heartbeat", given, in_file, |_| Timing::PROCESS.with(None, heartbeat_us))?;
        Ok(timing.unwrap_or(Timing::PROCESS))
    }

    /// All members with their peer addresses, or where the cluster is that the node joins. One that has joined needs neither.
    fn others(&self, config: &Config, dir: &Path) -> Result<(BTreeMap<NodeId, String>, Vec<String>), ConfigError> {
        let join = config.either("--join", self.join.as_ref(), config.node.join.as_ref(), |text| {
            list_parts(text).map(config::address).collect::<Result<Vec<_>, _>>()
        })?;
        let join = join.unwrap_or_default();
        // A node that joins may leave the list empty.
        let is_blank = self
            .peers
            .as_ref()
            .map_or_else(|| config.node.peers == Some(Members(Vec::new())), |text| text.trim().is_empty());
        let members =
            if is_blank && (!join.is_empty() || host::has_joined(dir)) { None } else { self.members(config)? };
        match (join, members) {
            (join, _) if !join.is_empty() => Ok((BTreeMap::new(), join)),
            (_, Some(peers)) => Ok((peers, Vec::new())),
            (_, None) if host::has_joined(dir) => Ok((BTreeMap::new(), Vec::new())),
            (_, None) => Err(ConfigError::Missing("peers")),
        }
    }

    /// All members with their peer addresses.
    fn members(&self, config: &Config) -> Result<Option<BTreeMap<NodeId, String>>, ConfigError> {
        match (&self.peers, &config.node.peers) {
            (Some(text), _) => config::peers(text).map_err(|why| ConfigError::flag("--peers", why)).map(Some),
            (None, Some(Members(pairs))) => {
                config::members(pairs.clone()).map_err(|why| config.wrong("peers", why)).map(Some)
            }
            (None, None) => Ok(None),
        }
    }

    /// The three files of TLS, or none of them.
    fn tls(&self, file: &NodeFile, id: Option<NodeId>) -> Result<Option<TlsFiles>, ConfigError> {
        let own = |path: PathBuf| match path.to_str().zip(id).filter(|_| !path.exists()) {
            Some((text, id)) => text.replace("{id}", &id.0.to_string()).into(),
            None => path,
        };
        let either = |flag: &Option<PathBuf>, in_file: &Option<PathBuf>| flag.clone().or_else(|| in_file.clone());
        let ca = either(&self.tls_ca, &file.tls_ca);
        let cert = either(&self.tls_cert, &file.tls_cert);
        let key = either(&self.tls_key, &file.tls_key);
        match (ca, cert, key) {
            (None, None, None) => Ok(None),
            (Some(ca), Some(cert), Some(key)) => Ok(Some(TlsFiles { ca, cert: own(cert), key: own(key) })),
            (None, ..) => Err(ConfigError::Missing("tls-ca")),
            (_, None, _) => Err(ConfigError::Missing("tls-cert")),
            (.., None) => Err(ConfigError::Missing("tls-key")),
        }
    }
}

pub(super) fn cluster_name(text: &str) -> Result<String, String> {
    let fits = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"._-".contains(&byte);
    if !text.is_empty() && text.len() <= 64 && text.bytes().all(fits) {
        Ok(text.to_owned())
    } else {
        Err(format!(
            "`{}` is not a valid name: use up to 64 lowercase letters, digits, `.`, `_` or `-`",
            sanitize_str(text)
        ))
    }
}

/// One thread for the protocol and its connections: what they hand to each other wakes no other thread. The disk, a slow machine
/// and consoles have threads of their own.
fn runtime() -> anyhow::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build().context("starting the runtime")
}

/// Runs a node until it is asked to end, or ends by itself.
pub fn run(arguments: &NodeArguments) -> anyhow::Result<Exit> {
    supervisor::warn_of_unknown_variables();
    let from_file = arguments.config.is_some();
    let settings = match arguments.clone().settings() {
        Ok(settings) => settings,
        // On the command line alone, it is the command line that makes no sense.
        Err(error @ (ConfigError::Missing(_) | ConfigError::Value { .. })) if !from_file => {
            say(&format!("raft-tui: {error}"));
            return Ok(Exit::Usage);
        }
        Err(error) => return Err(error.into()),
    };
    settings.check_paths(arguments.config.as_deref())?;
    if arguments.check {
        host::check(&settings.spec, settings.metrics.as_deref())?;
        writeln!(Printer::Stdout, "the settings of {} are valid", settings.spec.id)?;
        return Ok(Exit::Fine);
    }
    serve(settings, arguments.die_with_parent)
}

fn serve(settings: Settings, die_with_parent: bool) -> anyhow::Result<Exit> {
    let Settings { mut spec, metrics, log_file, log_level, trace, trace_messages, ready_file } = settings;
    let telemetry = Telemetry::start(&log_level)?;
    let trace = trace.as_deref().map(|file| TraceFile::open(file, trace_messages)).transpose()?;
    spec.trace = trace.as_ref().map(TraceFile::sink);
    let runtime = runtime()?;
    let exit = runtime.block_on(async {
        let reopening = |kind| signal(kind).context("installing signal handlers");
        let reopening = [reopening(SignalKind::hangup())?, reopening(SignalKind::user_defined1())?];
        let mut urged = urged_to_end(die_with_parent)?;
        let mut again = urged.clone();
        let mut end = std::pin::pin!(async move {
            let _ = urged.wait_for(|urged| *urged >= Urged::Once).await;
            supervisor::notify("STOPPING=1");
        });
        let at_once = async move {
            let _ = again.wait_for(|urged| *urged >= Urged::Again).await;
        };
        let (id, cluster) = (spec.id, spec.cluster.clone());
        let started = tokio::select! {
            () = &mut end => return Ok(Exit::Fine),
            started = host::start(spec) => started,
        };
        let (host, monitoring) = monitored(started?, metrics).await?;
        if let Some(trace) = &trace {
            trace.beginning().begin();
        }
        telemetry.open(&log_file)?;
        telemetry::install_panic_hook(log_file.clone(), || ());
        end_after_panics();
        let (peers, consoles) = (host.peer_address(), host.control_address());
        let hello = format!("raft-tui node {id} of cluster {cluster}: peers on {peers}, consoles on {consoles}");
        say(&hello);
        tracing::info!("{hello}");
        tell_warnings(&host);
        supervisor::notify(&format!("READY=1\nSTATUS={hello}"));
        if let Some(file) = &ready_file {
            tell_ready(file, &host, monitoring.as_ref(), id.0)
                .with_context(|| format!("writing {}", file.display()))?;
        }
        let ended = tokio::select! {
            ended = host.run(end, at_once) => ended,
            never = reopen_log(&telemetry, &log_file, reopening) => match never {},
        };
        anyhow::Ok(match ended {
            Ended::Stopped => Exit::Fine,
            Ended::Halted { message: why, reason: trouble } => {
                let is_removed = trouble == HaltReason::Removed;
                say(&if is_removed { format!("raft-tui: {why}") } else { format!("raft-tui: {id} halted: {why}") });
                // For a process a disk that failed on purpose is a disk that failed.
                if trouble == HaltReason::OnPurpose { Exit::Io } else { Exit::of_trouble(trouble) }
            }
        })
    });
    runtime.shutdown_timeout(LEFTOVERS);
    let exit = match (trace.map(TraceFile::finish), exit) {
        (Some(Err(error)), Ok(Exit::Fine)) => Err(error),
        (Some(_) | None, exit) => exit,
    };
    telemetry.close(false);
    exit
}

async fn monitored(host: Host, address: Option<String>) -> anyhow::Result<(Host, Option<Monitoring>)> {
    let (host, monitoring) = host.monitored(address.as_deref()).await?;
    if let Some(address) = monitoring.as_ref().map(Monitoring::address) {
        say(&format!("raft-tui node: /metrics, /livez and /readyz on {address}"));
        tracing::info!(%address, "the monitoring port is open");
    }
    Ok((host, monitoring))
}

fn tell_warnings(host: &Host) {
    for warning in host.warnings() {
        say(&format!("raft-tui: {warning}"));
        tracing::warn!("{warning}");
    }
    if let Some(to_do) = host.join_instructions() {
        tracing::info!("{to_do}");
        // Nobody is left to tell when standard output is closed.
        let _ = writeln!(io::stdout(), "{to_do}");
    }
}

/// Opens the log again at each SIGHUP or SIGUSR1: whoever has put the file aside, as logrotate does, gets a new one.
async fn reopen_log(telemetry: &Telemetry, log_file: &Path, [mut hangup, mut user]: [Signal; 2]) -> Infallible {
    loop {
        tokio::select! {
            Some(()) = hangup.recv() => {}
            Some(()) = user.recv() => {}
            else => std::future::pending::<()>().await,
        }
        match telemetry.open(log_file) {
            Ok(()) => tracing::info!("the log file was reopened on a signal"),
            Err(error) => tracing::warn!(%error, "logging continues in the old file"),
        }
    }
}

/// How urgently the node is asked to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Urged {
    Never,
    /// SIGTERM: a leader may hand over first.
    Once,
    /// A second signal, one from a keyboard, or the end of its parent.
    Again,
}

/// Listens to what asks the node to end. Must be called within a tokio runtime.
fn urged_to_end(die_with_parent: bool) -> anyhow::Result<watch::Receiver<Urged>> {
    let mut signals = Signals::listen(signals::SERVICE_TERMINATION_SIGNALS).context("installing signal handlers")?;
    let orphaned = die_with_parent.then(orphaned).transpose().context("watching standard input")?;
    let (urge, urged) = watch::channel(Urged::Never);
    tokio::spawn(async move {
        let mut orphaned = std::pin::pin!(async move {
            match orphaned {
                Some(orphaned) => drop(orphaned.await),
                None => std::future::pending().await,
            }
        });
        loop {
            let how = tokio::select! {
                name = signals.next() => name,
                () = &mut orphaned => "",
            };
            let is_first = *urge.borrow() == Urged::Never;
            urge.send_replace(if is_first && how == "SIGTERM" { Urged::Once } else { Urged::Again });
            if how.is_empty() {
                return std::future::pending().await;
            }
        }
    });
    Ok(urged)
}

/// Ready when standard input is closed. A thread of its own: a read of it cannot be given up.
fn orphaned() -> io::Result<tokio::sync::oneshot::Receiver<()>> {
    let (tell, told) = tokio::sync::oneshot::channel();
    std::thread::Builder::new().name("parent".into()).spawn(move || {
        // An error is an end too.
        let _ = io::copy(&mut io::stdin().lock(), &mut io::sink());
        let _ = tell.send(());
    })?;
    Ok(told)
}

/// A node that panics anywhere has a mistake in it and must not go on; consoles are told first if that is still possible.
fn end_after_panics() {
    let tell = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        tell(panic);
        let what = panic.payload_as_str().map_or_else(|| "no message".to_owned(), sanitize_str);
        say(&format!("raft-tui crashed because of a bug: {what}"));
        std::thread::spawn(|| {
            std::thread::sleep(LAST_WORDS);
            std::process::exit(Exit::Broken as i32);
        });
    }));
}

fn say(line: &str) {
    let line = if is_safe(line) { line.to_owned() } else { sanitize_str(line) };
    // Nobody is left to tell when standard error is closed.
    let _ = writeln!(io::stderr(), "{}", super::lines::Form::for_people().spell(&line));
}

/// Written beside and renamed: whoever sees the file sees all of it.
fn tell_ready(file: &Path, host: &Host, monitoring: Option<&Monitoring>, id: u64) -> io::Result<()> {
    let ready = json!({
        "version": VERSION,
        "pid": std::process::id(),
        "node": id,
        "peer": host.peer_address().to_string(),
        "control": host.control_address().to_string(),
        "metrics": monitoring.map(|monitoring| monitoring.address().to_string()),
    });
    let mut name = file.as_os_str().to_owned();
    name.push(".new");
    let beside = PathBuf::from(name);
    let mut options = OpenOptions::new();
    let mut new = options.write(true).create(true).truncate(true).mode(0o600).open(&beside)?;
    writeln!(new, "{ready}")?;
    fs::rename(&beside, file)
}
