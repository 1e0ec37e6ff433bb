//! The connection settings that all engines share.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::Preset;
use super::dial::{ClientProxy, Dialer};
use super::login::ClientPort;
use super::polled::http::Interceptor;
use super::polled::plain_check::PlainCheck;
use super::polled::tls::ClientTls;
use super::secret::{self, Clearance, Origin, Protection, Secret};
use crate::model::Access;
use crate::raft::NodeId;
use crate::util::text::{absolute_shell_path, shell_word, without_bom};

/// The names of the environment variables that an engine's own command-line client reads. A field
/// is empty if the client has no such variable.
#[derive(Clone, Copy, Debug)]
pub struct ClientVariables {
    pub endpoints: &'static str,
    pub ca: &'static str,
    /// The variable with the CA certificates themselves.
    pub ca_pem: &'static str,
    pub ca_directory: &'static str,
    /// A Boolean variable, and the value of it that turns off the verification of servers.
    pub skip_verify: (&'static str, bool),
    pub cert: &'static str,
    pub key: &'static str,
    /// The variable with the user name, or with `user:password`.
    pub user: &'static str,
    pub password: &'static str,
    pub server_name: &'static str,
    pub token: &'static str,
    pub token_file: &'static str,
    /// The path of the client's token file, relative to the home directory.
    pub token_in_home: &'static str,
    pub use_tls: &'static str,
}

impl ClientVariables {
    pub(super) const NONE: Self = Self {
        endpoints: "",
        ca: "",
        ca_pem: "",
        ca_directory: "",
        skip_verify: ("", true),
        cert: "",
        key: "",
        user: "",
        password: "",
        server_name: "",
        token: "",
        token_file: "",
        token_in_home: "",
        use_tls: "",
    };

    /// Returns the name and the value of a variable that is set and not empty.
    ///
    /// Each `VAULT_` variable may also be spelled with `BAO_`.
    pub(crate) fn look_up(name: &str, environment: &dyn Fn(&str) -> Option<String>) -> Option<(String, String)> {
        let get = |name: &str| Some((name.to_owned(), environment(name).filter(|value| !value.is_empty())?));
        let bao = || get(&format!("BAO_{}", name.strip_prefix("VAULT_")?));
        match (get("VAULT_ADDR"), get("BAO_ADDR")) {
            _ if Self::ignores_bao(environment) => get(name),
            (None, Some(_)) => bao().or_else(|| get(name)),
            _ => get(name).or_else(bao),
        }
    }

    /// Whether Vault and OpenBao have different addresses, which may belong to different clusters.
    pub(super) fn ignores_bao(environment: &dyn Fn(&str) -> Option<String>) -> bool {
        let [vault, bao] = ["VAULT_ADDR", "BAO_ADDR"].map(|name| environment(name).filter(|value| !value.is_empty()));
        vault.is_some() && bao.is_some() && vault != bao
    }

    /// Prefixes the shell `command` with the environment variables that it needs to connect to
    /// `address`, on the console's own route.
    pub(super) fn command(&self, options: &EngineOptions, proxy: ClientProxy, address: &str, command: &str) -> String {
        let scheme = if options.tls.is_some() { "https" } else { "http" };
        let mut words = vec![format!("{}={scheme}://{address}", self.endpoints)];
        if let Some(tls) = &options.tls {
            let ca = if tls.files[0].as_ref().is_some_and(|path| path.is_dir()) { self.ca_directory } else { self.ca };
            let files = [ca, self.cert, self.key].into_iter().zip(&tls.files);
            words.extend(
                files.filter_map(|(name, file)| Some(format!("{name}={}", absolute_shell_path(file.as_ref()?)))),
            );
            words.extend(tls.is_unverified().then(|| format!("{}={}", self.skip_verify.0, self.skip_verify.1)));
            words.extend(tls.server_name.iter().map(|name| format!("{}={}", self.server_name, shell_word(name))));
        }
        options.on_route(proxy, &format!("{} {command}", words.join(" ")))
    }
}

/// A user and a password.
#[derive(Clone)]
pub struct Credentials {
    pub user: String,
    pub password: Secret,
    /// The file that the password was read from, if any.
    pub password_file: Option<PathBuf>,
}

/// How an engine's own client makes requests. Proxies in front of its servers may rely on the headers.
#[derive(Clone, Copy, Debug, Default)]
pub struct Conventions {
    /// The header that carries the token. The default is `Authorization: Bearer`.
    pub token_header: Option<&'static str>,
    pub headers: &'static [(&'static str, &'static str)],
    /// Set if the certificates of all servers list `server.REGION.DOMAIN`.
    pub role_domain: Option<&'static str>,
    pub plain_check: PlainCheck,
}

impl Conventions {
    pub(super) const NONE: Self =
        Self { token_header: None, headers: &[], role_domain: None, plain_check: PlainCheck::NONE };
}

/// How to reach the members of a cluster.
#[derive(Clone, Default)]
pub struct EngineOptions {
    pub conventions: Conventions,
    /// What a long `--timeout` adds to each time limit, for a slow route.
    pub extra_time: Duration,
    /// The addresses that the user gave, as `HOST:PORT`.
    pub addresses: Vec<String>,
    /// The addresses to try if none of `addresses` responds.
    pub fallback_addresses: Vec<String>,
    pub dialer: Dialer,
    pub tls: Option<ClientTls>,
    pub client_port: ClientPort,
    pub credentials: Option<Credentials>,
    pub token: Option<Secret>,
    /// The file from which to reload the token after a request is denied.
    pub token_file: Option<PathBuf>,
    /// Whether the token is the user's everyday login, which the console has found by itself.
    pub is_token_found: bool,
    pub preset: Option<&'static Preset>,
    /// Lets tests record and replay all calls.
    pub interceptor: Option<Arc<dyn Interceptor>>,
    /// The Raft group to follow, if the cluster has several.
    pub group: Option<String>,
    /// The port on which members serve metrics and health checks, if it is not the client port.
    pub metrics_port: Option<u16>,
    /// The port on which members serve HTTP, if it is not the client port.
    pub http_port: Option<u16>,
    /// Overrides the election timeout that the members report.
    pub election_timeout: Option<Duration>,
    /// Use only `addresses`, and not those that the members advertise.
    pub no_discover: bool,
    /// The access level. `Operator` allows writes and leader transfers. `Chaos` also polls faster,
    /// so that faults can be verified.
    pub access: Option<Access>,
    /// Whether the command normally ends before it needs counters or health checks.
    pub is_brief: bool,
    /// The prefix for every key that the console writes or reads.
    pub key_prefix: String,
    /// The members that the console has started, each as its ID in the engine and its `NodeId`.
    pub launched_members: Vec<(String, NodeId)>,
}

impl EngineOptions {
    /// Returns the user's endpoint, if there is only one and it could be a load balancer.
    pub(super) fn possible_balancer(&self) -> Option<&String> {
        match &self.addresses[..] {
            [only] if !crate::transport::address::is_loopback(only) && self.dialer.kube().is_none() => Some(only),
            _ => None,
        }
    }

    /// Returns the first line of `text` as a token, unless it contains spaces or other invalid
    /// characters. This rejects raft-tui's own token files, whose secrets must not be sent to an
    /// external engine.
    pub(crate) fn parse_token(text: &str) -> Option<Secret> {
        // A variable that is set with `$(cat FILE)` keeps the file's byte order mark.
        let token = without_bom(text).trim().lines().next()?.trim();
        token.bytes().all(|byte| byte.is_ascii_graphic()).then(|| Secret::new(token.to_owned()))
    }

    /// Returns the endpoint that the user gave for `address`, if any.
    pub(super) fn given(&self, address: &str) -> Option<&String> {
        self.addresses.iter().find(|given| *given == address || self.dialer.is_same(given, address))
    }

    /// Returns the permission to send secrets to the member at `address`, over a connection that
    /// uses `tls`.
    pub(super) fn clearance(&self, address: &str, tls: Option<&ClientTls>) -> Option<Clearance> {
        // With `--kube`, every address leads to a pod that the user has selected, or nowhere.
        let is_given = self.dialer.kube().is_some() || self.given(address).is_some();
        let protection = match tls {
            None => Protection::Plain,
            Some(tls) if tls.is_unverified() => Protection::UnverifiedTls,
            Some(_) => Protection::VerifiedTls,
        };
        secret::clearance(if is_given { Origin::Given } else { Origin::Discovered }, protection)
    }

    /// Makes a shell command of the engine's own client take the console's route.
    pub(super) fn on_route(&self, client: ClientProxy, command: &str) -> String {
        client.command(command, &self.dialer, self.tls.is_some(), &self.addresses)
    }

    /// Returns how often to poll a member's Raft state.
    pub(super) fn poll_interval(&self) -> Duration {
        Duration::from_millis(if self.access == Some(Access::Chaos) { 200 } else { 1_000 })
    }
}
