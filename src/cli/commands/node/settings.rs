//! The settings of `raft-tui node`.
//!
//! [`NodeArguments`] declares each setting once, both as a flag and as a key of the settings file.
//! A flag takes precedence over the file.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::path::{Path, PathBuf};

use clap::Args;
use serde::Deserialize;
use tracing_subscriber::filter::Targets;

use super::file::{self, NodeFile, PeerList};
use super::service;
use crate::cli::errors::ConfigError;
use crate::cli::parse::{self, list_parts};
use crate::cli::paths::{self, CommandPaths, PathRole};
use crate::cli::{KEEP_ENTRIES_MAX, stdio, telemetry};
use crate::model::{Pace, values};
use crate::raft::NodeId;
use crate::server::{NodeConfig, Timing, TlsFiles, host};
use crate::transport::address::{self, Purpose};
use crate::util::text::sanitize_str;

pub(crate) const DEFAULT_CLUSTER_NAME: &str = "demo";

/// One node of a cluster of processes.
#[derive(Clone, Debug, Default, Args, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
#[command(max_term_width = 100)]
pub struct NodeArguments {
    /// Id of this node: 2, n2, or the name of a pod, where raft-0 is n1
    #[arg(long, value_name = "N")]
    #[serde(deserialize_with = "file::number_or_text")]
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

    /// Address for /metrics (Prometheus), /livez and /readyz; see docs/reference/metrics.md
    #[arg(long, value_name = "HOST:PORT")]
    metrics: Option<String>,

    /// All members with their peer addresses, including this one: 1=host:port,2=host:port
    #[arg(long, value_name = "MEMBERS")]
    peers: Option<PeerList>,

    /// Join a running cluster through these peer addresses, instead of using --peers
    #[arg(long, value_name = "HOST:PORT,…", conflicts_with_all = ["peers", "bootstrap"])]
    join: Option<String>,

    /// Data directory
    #[arg(long, short = 'd', value_name = "DIR")]
    data_dir: Option<PathBuf>,

    /// Read settings from this TOML file (see docs/node.toml); flags take precedence
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    pub(super) config: Option<PathBuf>,

    /// Check the settings, referenced files and data directory, then exit
    #[arg(long)]
    #[serde(skip)]
    pub(super) check: bool,

    /// Name of the cluster, the same for all members [default: demo]
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,

    /// Initialize an empty data directory for a new cluster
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

    /// Files of earlier releases may have this key. It has no effect.
    #[arg(skip)]
    pub(super) wire_version: Option<serde::de::IgnoredAny>,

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
    #[serde(skip)]
    cluster_id: Option<String>,

    /// Write the node's addresses to this file once it is listening
    #[arg(long, value_name = "FILE", hide = true)]
    #[serde(skip)]
    ready_file: Option<PathBuf>,

    /// Exit when the parent process closes standard input
    #[arg(long, hide = true)]
    #[serde(skip)]
    pub(super) die_with_parent: bool,
}

impl NodeArguments {
    /// Returns the arguments of `raft-tui node --config PATH`.
    pub(super) fn with_file(path: &Path) -> Self {
        Self { config: Some(path.to_owned()), ..Self::default() }
    }

    /// Returns each setting that is a path, with its key in the settings file.
    pub(super) const fn paths_mut(&mut self) -> [(&'static str, &mut Option<PathBuf>); 7] {
        [
            ("data-dir", &mut self.data_dir),
            ("token-file", &mut self.token_file),
            ("tls-ca", &mut self.tls_ca),
            ("tls-cert", &mut self.tls_cert),
            ("tls-key", &mut self.tls_key),
            ("log-file", &mut self.log_file),
            ("trace", &mut self.trace),
        ]
    }

    /// Reads the settings file, if there is one, combines it with the flags and validates the
    /// result.
    pub(super) fn settings(&self) -> Result<Settings, ConfigError> {
        let file = self.config.as_deref().map(NodeFile::read).transpose()?.unwrap_or_default();
        let sources = Sources { flags: self, file: &file };
        let node = sources.node_config()?;
        for warning in &file.warnings {
            stdio::warn(warning);
        }
        let log_level = sources.parse("--log-level", |args| &args.log_level, |text| telemetry::parse_level(text))?;
        Ok(Settings {
            log_file: sources.get(|args| &args.log_file).unwrap_or_else(|| host::log_file(&node.data_dir)),
            log_level: log_level
                .unwrap_or_else(|| telemetry::parse_level(telemetry::DEFAULT_LEVEL).unwrap_or_default()),
            trace: sources.get(|args| &args.trace),
            trace_messages: sources.is_on("trace-messages", |args| args.trace_messages),
            ready_file: self.ready_file.clone(),
            node,
        })
    }
}

/// The validated settings of a node process.
pub(super) struct Settings {
    pub(super) node: NodeConfig,
    pub(super) log_file: PathBuf,
    pub(super) log_level: Targets,
    pub(super) trace: Option<PathBuf>,
    pub(super) trace_messages: bool,
    pub(super) ready_file: Option<PathBuf>,
}

impl Settings {
    /// Fails if an output would overwrite an input or another output.
    pub(super) fn check_paths(&self, config: Option<&Path>) -> anyhow::Result<()> {
        let node = &self.node;
        let mut all = CommandPaths::default();
        let tls = node.tls.as_ref();
        let named = [
            ("--config", config, PathRole::Input),
            ("--token-file", node.token_file.as_deref(), PathRole::Input),
            ("--tls-ca", tls.map(|tls| &*tls.ca), PathRole::Input),
            ("--tls-cert", tls.map(|tls| &*tls.cert), PathRole::Input),
            ("--tls-key", tls.map(|tls| &*tls.key), PathRole::Input),
            ("--data-dir", Some(&node.data_dir), PathRole::Location),
            (
                "--log-file",
                Some(&*self.log_file).filter(|file| *file != host::log_file(&node.data_dir)),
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

/// An accessor for one optional field of `NodeArguments`.
type Field<T> = fn(&NodeArguments) -> &Option<T>;

/// Looks up each setting in the flags first, and then in the settings file.
struct Sources<'a> {
    flags: &'a NodeArguments,
    file: &'a NodeFile,
}

impl Sources<'_> {
    fn get<T: Clone>(&self, field: Field<T>) -> Option<T> {
        field(self.flags).as_ref().or_else(|| field(&self.file.values).as_ref()).cloned()
    }

    fn is_on(&self, flag: &str, switch: fn(&NodeArguments) -> bool) -> bool {
        switch(self.flags) || (switch(&self.file.values) && !service::is_turned_off(flag))
    }

    /// Parses a setting, or returns `None` if it is unset. Errors say where the value came from:
    /// the flag, or a line in the settings file.
    fn parse<T: Clone, V, E: ToString>(
        &self,
        flag: &'static str,
        field: Field<T>,
        parse: impl Fn(&T) -> Result<V, E>,
    ) -> Result<Option<V>, ConfigError> {
        self.get(field).as_ref().map(parse).transpose().map_err(|error| match field(self.flags) {
            Some(_) => ConfigError::flag(flag, error.to_string()),
            None => self.file.invalid(flag.trim_start_matches('-'), error.to_string()),
        })
    }

    fn node_config(&self) -> Result<NodeConfig, ConfigError> {
        let defaults = NodeConfig::default();
        let id_map = self.parse("--id-map", |args| &args.id_map, |text| service::id_map(text))?;
        let pod_ids = id_map.as_deref().unwrap_or_default();
        let id = self.parse("--id", |args| &args.id, |text| service::own_id(text.trim(), pod_ids))?;
        let listen = self.parse("--listen", |args| &args.listen, |text| parse::address(text))?;
        let control = self.parse("--control", |args| &args.control, |text| parse::address(text))?;
        let cluster = self.parse("--cluster", |args| &args.cluster, |text| cluster_name(text))?;
        let pace = self.parse("--pace", |args| &args.pace, |text| values::pace(text))?;
        let link_delay_us = self.parse("--link-delay", |args| &args.link_delay, |text| values::duration(text))?;
        let at_least_one = |entries: &u64| if *entries > 0 { Ok(*entries) } else { Err("must be at least one entry") };
        let snapshot_entries = self.parse("--snapshot-entries", |args| &args.snapshot_entries, at_least_one)?;
        let hex = |text: &String| u128::from_str_radix(text, 16).map_err(|_| "must have 32 hexadecimal digits");
        let cluster_id = self.parse("--cluster-id", |args| &args.cluster_id, hex)?;
        let data_dir = self.get(|args| &args.data_dir).ok_or(ConfigError::Missing("data-dir"))?;
        let (peers, join) = self.peers_and_join(&data_dir)?;
        let id = id.ok_or(ConfigError::Missing("id"))?;
        // A node that joins later may be given the same `--peers` as the founding members, so it is
        // missing from that list. With `bootstrap_once`, such a node joins through the listed
        // peers.
        let is_later_member = !peers.contains_key(&id) && (id_map.is_some() || host::has_joined(&data_dir));
        Ok(NodeConfig {
            id,
            data_dir,
            cluster: cluster.unwrap_or_else(|| DEFAULT_CLUSTER_NAME.to_owned()),
            cluster_id,
            peers,
            join,
            advertise_control: self.advertise_control()?,
            listen: listen.ok_or(ConfigError::Missing("listen"))?,
            control: control.ok_or(ConfigError::Missing("control"))?,
            pace: pace.map_or(defaults.pace, |(cluster, real)| Pace { cluster, real }),
            link_delay_us: link_delay_us.unwrap_or(defaults.link_delay_us),
            timing: Timing {
                lease_reads: self.is_on("lease-reads", |args| args.lease_reads),
                ..self.timing(defaults.timing)?
            },
            seed: self.get(|args| &args.seed).unwrap_or_else(|| RandomState::new().hash_one("seed") >> 32),
            snapshot_entries: snapshot_entries.unwrap_or(defaults.snapshot_entries),
            keep_entries_max: KEEP_ENTRIES_MAX,
            bootstrap: self.is_on("bootstrap", |args| args.bootstrap),
            bootstrap_once: self.is_on("bootstrap-once", |args| args.bootstrap_once) || is_later_member,
            chaos: self.is_on("chaos", |args| args.chaos),
            enable_chaos: self.is_on("enable-chaos", |args| args.enable_chaos),
            token_file: self.get(|args| &args.token_file),
            tls: self.tls(id)?,
            insecure: self.is_on("insecure-i-know", |args| args.insecure_i_know),
            metrics: self.parse("--metrics", |args| &args.metrics, |text| parse::address(text))?,
            ..defaults
        })
    }

    fn advertise_control(&self) -> Result<Option<String>, ConfigError> {
        let check = |text: &String| {
            address::check(text.trim(), Purpose::Advertise).map(|()| address::with_brackets(text.trim()))
        };
        self.parse("--advertise-control", |args| &args.advertise_control, check)
    }

    /// Parses `--election-timeout` and `--heartbeat`. If both are set and they conflict, the error
    /// is attributed to `--election-timeout`.
    fn timing(&self, default: Timing) -> Result<Timing, ConfigError> {
        let duration = |text: &String| values::duration(text).map_err(|error| error.to_string());
        let heartbeat_us = self.parse("--heartbeat", |args| &args.heartbeat, duration)?;
        let with_timeout = |text: &String| default.with(Some(duration(text)?), heartbeat_us);
        if let Some(timing) = self.parse("--election-timeout", |args| &args.election_timeout, with_timeout)? {
            return Ok(timing);
        }
        let timing = self.parse("--heartbeat", |args| &args.heartbeat, |_| default.with(None, heartbeat_us))?;
        Ok(timing.unwrap_or(default))
    }

    /// Returns the values of `--peers` and `--join`, at most one of which is non-empty. A node that
    /// has already joined a cluster needs neither.
    fn peers_and_join(&self, data_dir: &Path) -> Result<(BTreeMap<NodeId, String>, Vec<String>), ConfigError> {
        let addresses = |text: &String| list_parts(text).map(parse::address).collect::<Result<Vec<_>, _>>();
        let join = self.parse("--join", |args| &args.join, addresses)?.unwrap_or_default();
        let needs_peers = join.is_empty() && host::needs_peers(data_dir);
        if !needs_peers && self.get(|args| &args.peers).is_none_or(|peers| peers.is_empty()) {
            return Ok((BTreeMap::new(), join));
        }
        let peers = self.parse("--peers", |args| &args.peers, PeerList::parse)?.ok_or(ConfigError::Missing("peers"))?;
        Ok((if join.is_empty() { peers } else { BTreeMap::new() }, join))
    }

    /// Returns the TLS files. Either all three must be set, or none.
    fn tls(&self, id: NodeId) -> Result<Option<TlsFiles>, ConfigError> {
        let expand_id = |path: PathBuf| match path.to_str().filter(|_| !path.exists()) {
            Some(text) => text.replace("{id}", &id.0.to_string()).into(),
            None => path,
        };
        let ca = self.get(|args| &args.tls_ca);
        let cert = self.get(|args| &args.tls_cert).map(expand_id);
        let key = self.get(|args| &args.tls_key).map(expand_id);
        match (ca, cert, key) {
            (None, None, None) => Ok(None),
            (Some(ca), Some(cert), Some(key)) => Ok(Some(TlsFiles { ca, cert, key })),
            (None, ..) => Err(ConfigError::Missing("tls-ca")),
            (_, None, _) => Err(ConfigError::Missing("tls-cert")),
            (.., None) => Err(ConfigError::Missing("tls-key")),
        }
    }
}

pub(crate) fn cluster_name(text: &str) -> Result<String, String> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"._-".contains(&byte);
    if !text.is_empty() && text.len() <= 64 && text.bytes().all(is_allowed) {
        Ok(text.to_owned())
    } else {
        Err(format!(
            "`{}` is not a valid name: use up to 64 lowercase letters, digits, `.`, `_` or `-`",
            sanitize_str(text)
        ))
    }
}
