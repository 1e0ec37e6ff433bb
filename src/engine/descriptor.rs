//! [`EngineDescriptor`] holds everything that the rest of the program knows about an engine.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::addressing::Addressing;
use super::backup::BackupFormat;
use super::dial::ClientProxy;
use super::local::LocalServer;
use super::login::LoginFiles;
use super::options::Conventions;
use super::plan::Planner;
use super::polled::log_stream;
use super::polled::tls::ClientTls;
use super::{AttachSpec, ClientVariables, ENGINES, EngineOptions, ExternalEngine};
use crate::model::signal::SignalTable;
use crate::model::{Access, EngineInfo, Procedure, Repair};
use crate::session::groups::SurveyGroups;
use crate::session::member::Dial;

/// The connection flags that every engine accepts.
const COMMON_FLAGS: [&str; 6] =
    ["--tls-cert", "--tls-key", "--tls-server-name", "--tls-skip-verify", "--election-timeout", "--no-discover"];

type NewGroupReader = fn(&EngineOptions) -> Box<dyn SurveyGroups>;

/// Describes one engine. Each engine's module defines a descriptor as `static ENGINE`.
pub struct EngineDescriptor {
    /// The lowercase name used in endpoints and in `--engine`.
    pub scheme: &'static str,
    /// The product name used in messages.
    pub name: &'static str,
    /// The port to use if an endpoint does not specify one.
    pub default_port: u16,
    pub addressing: Addressing,
    /// Starts watching a cluster. Must be called within a tokio runtime.
    pub connect: fn(&EngineOptions) -> Dial,
    /// Returns the repair instructions that `raft-tui why` suggests.
    pub advice: fn(&EngineOptions) -> Vec<Procedure>,
    pub signals: &'static SignalTable,
    pub variables: ClientVariables,
    pub conventions: Conventions,
    pub proxy: ClientProxy,
    /// The connection flags that this engine accepts in addition to the common flags.
    pub flags: &'static [&'static str],
    pub presets: &'static [Preset],
    /// Set if operations go to a client port with its own logins.
    pub login_files: Option<LoginFiles>,
    /// The engine's endpoints may be given as URLs in an environment variable. If this is true,
    /// such a URL defaults to port 80 or 443 instead of `default_port`.
    pub urls_imply_http_port: bool,
    /// Whether read-only monitoring needs the authentication token. If not, the token is loaded
    /// only when `--access` is given.
    pub watching_needs_token: bool,
    /// Creates a reader for all Raft groups, if a cluster has more than one.
    pub groups: Option<NewGroupReader>,
    /// The path at which the servers stream their warnings and errors, if they do.
    pub log: Option<&'static str>,
    /// Returns the name of the servers' systemd unit, if that is not always the scheme.
    pub unit: Option<fn() -> &'static str>,
    /// Set if `--engine` can start a local cluster.
    pub launcher: Option<LocalLauncher>,
    /// Whether the console refuses all changes to this engine's clusters.
    pub is_read_only: bool,
    /// Set if the engine has operations that run as a plan of several steps.
    pub planner: Option<Planner>,
    /// Set if `snapshot inspect` can read the engine's backups.
    pub backup_format: Option<BackupFormat>,
}

impl EngineDescriptor {
    /// Describes a read-only engine without any optional features.
    pub(crate) const fn new(
        scheme: &'static str,
        name: &'static str,
        default_port: u16,
        connect: fn(&EngineOptions) -> Dial,
    ) -> Self {
        Self {
            scheme,
            name,
            default_port,
            addressing: Addressing::NONE,
            connect,
            advice: |_| Vec::new(),
            signals: &SignalTable::EMPTY,
            variables: ClientVariables::NONE,
            conventions: Conventions::NONE,
            proxy: ClientProxy::HTTP,
            flags: &[],
            presets: &[],
            login_files: None,
            urls_imply_http_port: true,
            watching_needs_token: true,
            groups: None,
            log: None,
            unit: None,
            launcher: None,
            is_read_only: true,
            planner: None,
            backup_format: None,
        }
    }

    /// Returns the registered engines that satisfy a predicate.
    pub(crate) fn matching(predicate: impl Fn(&Self) -> bool) -> impl Iterator<Item = &'static Self> {
        ENGINES.iter().copied().filter(move |engine| predicate(engine))
    }

    pub(crate) fn accepts_flag(&self, flag: &str) -> bool {
        COMMON_FLAGS.contains(&flag) || self.flags.contains(&flag)
    }

    /// Whether a drill's own clients can write to a running cluster.
    pub(crate) fn has_store(&self) -> bool {
        self.accepts_flag("--key-prefix")
    }

    pub(super) fn info(&self, options: &EngineOptions) -> EngineInfo {
        let mut procedures = (self.advice)(options);
        procedures.push(self.read_logs(options));
        EngineInfo { name: self.name.to_owned(), procedures }
    }

    /// Says where the logs are, as far as the route or the preset knows.
    fn read_logs(&self, options: &EngineOptions) -> Procedure {
        let (command, place) = match (options.dialer.kube(), options.preset) {
            (Some(kube), _) => (format!("{} | raft-tui logs", kube.logs_command()), "here"),
            (None, Some(preset)) => (preset.logs_command.to_owned(), "there"),
            // The star covers units such as nats-server.
            (None, None) => (
                format!("journalctl -u '{}*' -n 5000 | raft-tui logs", self.unit.map_or(self.scheme, |unit| unit())),
                "there, or pass the files to `raft-tui logs`",
            ),
        };
        let steps = format!("look for the cause in what {{node}} logged: run `{command}` {place}");
        Procedure::new(Repair::ReadLogs, &steps, Some(&command))
    }

    /// Binds the engine to the connection settings of one cluster.
    pub fn configure(&self, options: EngineOptions) -> ExternalEngine {
        let options = EngineOptions { conventions: self.conventions, ..options };
        let info = self.info(&options);
        let groups = self.groups.map(|new_reader| -> Arc<dyn Fn() -> Box<dyn SurveyGroups> + Send + Sync> {
            let options = options.clone();
            Arc::new(move || new_reader(&options))
        });
        let log = self.log.map(|path| log_stream::listener(path, options.clone()));
        let connect = self.connect;
        ExternalEngine { info, signals: self.signals, connect: Arc::new(move || connect(&options)), groups, log }
    }

    /// Returns the settings for attaching to a cluster of this engine.
    pub fn attach_spec(&self, options: EngineOptions) -> AttachSpec {
        let defaults = AttachSpec::through(options.dialer.clone(), options.addresses.clone());
        AttachSpec {
            is_unverified: options.tls.iter().chain(&options.client_port.tls).any(ClientTls::is_unverified),
            access: options.access.unwrap_or(Access::Viewer),
            extra_time: options.extra_time,
            fallback_addresses: options.fallback_addresses.clone(),
            engine: Some(self.configure(options)),
            ..defaults
        }
    }
}

impl PartialEq for EngineDescriptor {
    fn eq(&self, other: &Self) -> bool {
        self.scheme == other.scheme
    }
}

impl Eq for EngineDescriptor {}

impl fmt::Debug for EngineDescriptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.scheme)
    }
}

/// Starts an engine's servers on this machine.
#[derive(Clone, Copy)]
pub struct LocalLauncher {
    pub server: &'static dyn LocalServer,
    /// The plural noun for the servers in messages, such as `etcd members`.
    pub noun: &'static str,
}

impl fmt::Debug for LocalLauncher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.noun)
    }
}

/// The connection settings of a well-known deployment, selected with `--preset`.
#[derive(Debug)]
pub struct Preset {
    pub name: &'static str,
    /// The address of the local member, including the scheme.
    pub endpoint: &'static str,
    pub tls_dir: &'static str,
    /// The names of the CA, the client certificate and the client key in `tls_dir`.
    pub tls_files: [&'static str; 3],
    pub http_port: Option<u16>,
    pub metrics_port: Option<u16>,
    pub election_timeout: Option<Duration>,
    /// Finds the addresses of the other members, for use while the local member is down.
    pub fallback_addresses: fn() -> Vec<String>,
    /// Passes the log of the member on this host to `raft-tui logs`.
    pub logs_command: &'static str,
}

impl Preset {
    /// Returns the presets of all engines.
    pub(crate) fn all() -> impl Iterator<Item = &'static Self> {
        ENGINES.iter().flat_map(|engine| engine.presets)
    }

    /// Whether the local member listens on `[::1]` instead of 127.0.0.1, as in an IPv6 cluster. This
    /// tries the metrics port, where a connection without a request is not logged.
    pub(crate) fn listens_on_ipv6(&self) -> bool {
        let Some(port) = self.metrics_port else { return false };
        let accepts = |ip: IpAddr| TcpStream::connect_timeout(&(ip, port).into(), Duration::from_millis(200)).is_ok();
        accepts(Ipv6Addr::LOCALHOST.into()) && !accepts(Ipv4Addr::LOCALHOST.into())
    }

    /// Returns the paths of the CA, the client certificate and the client key.
    pub(crate) fn tls_paths(&self) -> [PathBuf; 3] {
        self.tls_files.map(|file| Path::new(self.tls_dir).join(file))
    }
}

/// The scheme of an endpoint, such as `etcd+tls://`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scheme {
    pub engine: &'static EngineDescriptor,
    pub tls: bool,
}

impl Scheme {
    /// Parses the part of an endpoint before `://`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let text = text.to_ascii_lowercase();
        let (name, tls) = text.strip_suffix("+tls").map_or((text.as_str(), false), |name| (name, true));
        let engine = ENGINES.iter().find(|engine| engine.scheme == name)?;
        Some(Self { engine, tls })
    }
}

impl fmt::Display for Scheme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}://", self.engine.scheme, if self.tls { "+tls" } else { "" })
    }
}
