//! Collects the connection settings for external engines such as etcd. They come from flags, from
//! presets, and from the environment variables that each engine's own client uses.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

use anyhow::Context as _;
use clap::builder::PossibleValue;
use clap::{Args, ValueEnum};

pub use super::addresses::parse_endpoints;
use super::client_port;
use super::contexts::{ClusterContext, TargetError};
use super::engine_tls;
use super::route;
use super::variables::variable;
use crate::cli::stdio;
use crate::engine::local::{self, LocalSpec};
use crate::engine::secret::Secret;
use crate::engine::{Credentials, ENGINES, EngineDescriptor, EngineOptions, LocalLauncher, Preset, Scheme};
use crate::model::values;
use crate::session::{Guard, Session};
use crate::util::secrets;
use crate::util::units::exact_duration;

/// The connection flags of other engines, and the route to any cluster.
#[derive(Clone, Debug, Default, Args)]
pub struct EngineArgs {
    /// Use the address and certificates of a Kubernetes control plane node
    #[arg(long, value_enum, value_name = "NAME")]
    pub preset: Option<&'static Preset>,

    /// Client certificate [env: as for the engine's own client]
    #[arg(long, alias = "cert", value_name = "FILE")]
    pub tls_cert: Option<PathBuf>,

    /// Its key [env: as for the engine's own client]
    #[arg(long, alias = "key", value_name = "FILE")]
    pub tls_key: Option<PathBuf>,

    /// Name to verify in server certificates [default: the host]
    #[arg(long, value_name = "NAME")]
    pub tls_server_name: Option<String>,

    /// Accept any server certificate (insecure)
    #[arg(long, alias = "insecure-skip-tls-verify")]
    pub tls_skip_verify: bool,

    /// .creds file or NKey seed file [env: `NATS_CREDS`, `NATS_NKEY`]
    #[arg(long, value_name = "FILE")]
    pub creds: Option<PathBuf>,

    /// Group to follow, from `raft-tui groups` [default: the metadata group]
    #[arg(long, value_name = "NAME")]
    pub group: Option<String>,

    /// User to log in as [env: `ETCDCTL_USER`, `NATS_USER`]
    #[arg(long, value_name = "NAME")]
    pub user: Option<String>,

    /// File with the password [or the password in `ETCDCTL_PASSWORD`, `NATS_PASSWORD`]
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,

    /// Plain HTTP port of --listen-metrics-urls
    #[arg(long, value_name = "PORT", value_parser = port)]
    pub metrics_port: Option<u16>,

    /// Port of --listen-client-http-urls
    #[arg(long, value_name = "PORT", value_parser = port)]
    pub http_port: Option<u16>,

    /// Election timeout [default: as reported, or the engine's default]
    #[arg(long = "election-timeout", value_name = "TIME", value_parser = election_timeout)]
    pub member_election_timeout: Option<Duration>,

    /// Use only keys with this prefix; drills on a running cluster need it
    #[arg(long, value_name = "PREFIX")]
    pub key_prefix: Option<String>,

    /// Use only the given addresses, as with tunnels
    #[arg(long)]
    pub no_discover: bool,

    #[command(flatten)]
    pub route: route::RouteArgs,
}

fn port(text: &str) -> Result<u16, String> {
    match text.trim().parse() {
        Ok(0) | Err(_) => Err("must be a number from 1 to 65535".into()),
        Ok(port) => Ok(port),
    }
}

fn election_timeout(text: &str) -> Result<Duration, String> {
    match values::duration(text.trim()).map_err(|error| error.to_string())? {
        us @ 10_000..=60_000_000 => Ok(Duration::from_micros(us)),
        _ => Err("must be between 10ms and 1m".into()),
    }
}

impl ValueEnum for &'static Preset {
    fn value_variants<'a>() -> &'a [Self] {
        static PRESETS: LazyLock<Vec<&Preset>> = LazyLock::new(|| Preset::all().collect());
        &PRESETS
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        Some(PossibleValue::new(self.name).help(self.tls_dir))
    }
}

/// Returns the preset that `cluster` was configured from, if any. A saved context does not record
/// the preset's name, so this matches on the endpoint and the CA path.
pub(super) fn detect_preset(cluster: &ClusterContext) -> Option<&'static Preset> {
    Preset::all()
        .find(|preset| cluster.endpoints == [preset.endpoint] && cluster.tls_ca.as_ref() == preset.tls_paths().first())
}

/// Adds advice to `error` if this machine lacks the files of the chosen preset.
fn explain_preset(error: anyhow::Error, preset: Option<&Preset>) -> anyhow::Error {
    let is_installed = |preset: &&Preset| Path::new(preset.tls_dir).try_exists().unwrap_or(true);
    let Some(preset) = preset.filter(|preset| !is_installed(preset)) else { return error };
    let hint = Preset::all().find(|other| Path::new(other.tls_dir).exists()).map_or_else(
        || format!("Run this on a control plane node of {}", preset.name),
        |other| format!("This machine has the files for --preset {}", other.name),
    );
    super::addresses::with_hint(error, &hint)
}

impl EngineArgs {
    /// Overrides a context's settings with these arguments. Flags take precedence over the preset.
    pub(in crate::cli) fn apply(&self, tls_ca: Option<&PathBuf>, to: &mut ClusterContext) {
        fn set<T: Clone>(setting: &mut Option<T>, value: Option<&T>) {
            *setting = value.cloned().or_else(|| setting.take());
        }
        if let Some(preset) = self.preset {
            [to.tls_ca, to.tls_cert, to.tls_key] = preset.tls_paths().map(Some);
            to.http_port = preset.http_port;
        }
        set(&mut to.tls_ca, tls_ca);
        set(&mut to.tls_cert, self.tls_cert.as_ref());
        set(&mut to.tls_key, self.tls_key.as_ref());
        // A new CA turns verification back on.
        to.tls_skip_verify = self.tls_skip_verify || (to.tls_skip_verify && tls_ca.is_none());
        set(&mut to.creds, self.creds.as_ref());
        set(&mut to.user, self.user.as_ref());
        set(&mut to.password_file, self.password_file.as_ref());
        set(&mut to.metrics_port, self.metrics_port.as_ref());
        set(&mut to.http_port, self.http_port.as_ref());
        let timeout = self.member_election_timeout.map(|timeout| exact_duration(timeout.as_micros() as u64));
        set(&mut to.election_timeout, timeout.as_ref());
        set(&mut to.key_prefix, self.key_prefix.as_ref());
        set(&mut to.group, self.group.as_ref());
        set(&mut to.tls_server_name, self.tls_server_name.as_ref());
        to.no_discover |= self.no_discover;
        self.route.apply(to);
    }
}

/// Returns a context's engine-specific settings as command-line flags and their values.
pub(in crate::cli) fn flags(cluster: &ClusterContext) -> Vec<(&'static str, Option<String>)> {
    let path = |path: &Option<PathBuf>| Some(std::path::absolute(path.as_ref()?).ok()?.display().to_string());
    let valued = [
        ("--tls-cert", path(&cluster.tls_cert)),
        ("--tls-key", path(&cluster.tls_key)),
        ("--tls-server-name", cluster.tls_server_name.clone()),
        ("--group", cluster.group.clone()),
        ("--creds", path(&cluster.creds)),
        ("--user", cluster.user.clone()),
        ("--password-file", path(&cluster.password_file)),
        ("--metrics-port", cluster.metrics_port.map(|port| port.to_string())),
        ("--http-port", cluster.http_port.map(|port| port.to_string())),
        ("--key-prefix", cluster.key_prefix.clone()),
        ("--election-timeout", cluster.election_timeout.clone()),
    ];
    let set = valued.into_iter().filter(|(_, value)| value.is_some());
    set.chain(cluster.tls_skip_verify.then_some(("--tls-skip-verify", None)))
        .chain(cluster.no_discover.then_some(("--no-discover", None)))
        .collect()
}

/// Whether the user is given as `NAME:PASSWORD`. Beside a password file, a colon is part of the name.
pub(in crate::cli) fn has_password_in_user(cluster: &ClusterContext) -> bool {
    cluster.password_file.is_none() && cluster.user.as_ref().is_some_and(|user| user.contains(':'))
}

/// Refuses a value that is invalid, whether a flag or a context has it.
pub(in crate::cli) fn check_values(cluster: &ClusterContext) -> Result<(), TargetError> {
    if has_password_in_user(cluster) {
        let message = "--user takes only the name: put the password in a file, and pass --password-file";
        return Err(TargetError::Setting(message.into()));
    }
    for (key, value) in [("metrics_port", cluster.metrics_port), ("http_port", cluster.http_port)] {
        in_context(key, value.map(|value| port(&value.to_string())))?;
    }
    in_context("election_timeout", cluster.election_timeout.as_deref().map(election_timeout))?;
    in_context("name", cluster.name.as_deref().map(super::name))?;
    Ok(())
}

/// Names the key of a context whose value the parser of its flag has refused.
fn in_context<T>(key: &str, parsed: Option<Result<T, String>>) -> Result<Option<T>, TargetError> {
    parsed.transpose().map_err(|message| TargetError::Setting(format!("{key} in the context: {message}")))
}

/// Refuses a setting that the engine would ignore.
pub(in crate::cli) fn check_flags(
    cluster: &ClusterContext,
    engine: Option<&'static EngineDescriptor>,
) -> Result<(), TargetError> {
    for (flag, _) in flags(cluster) {
        if engine.is_none_or(|engine| !engine.accepts_flag(flag)) {
            let names: Vec<_> =
                EngineDescriptor::matching(|engine| engine.accepts_flag(flag)).map(|engine| engine.scheme).collect();
            return Err(TargetError::Setting(format!(
                "{flag} is for {}: start the address with a scheme such as {}://, or use a context without it",
                names.join(", "),
                names[0]
            )));
        }
    }
    Ok(())
}

/// Reads a file with a secret, and warns if other users have access to it. `setting` is the flag,
/// variable or field that names the file.
pub(in crate::cli) fn read_secret_file(kind: &str, setting: &str, path: &Path) -> Result<String, TargetError> {
    let text = secrets::read_external(path).map_err(|error| {
        TargetError::Password(format!("{setting}: cannot read the file {}: {error}", secrets::shown_path(path)))
    })?;
    if let Some(warning) = secrets::warning(kind, path) {
        stdio::warn(&warning);
    }
    Ok(text)
}

/// Reads the first line of a file with a secret.
fn read_secret(kind: &str, setting: &str, path: &Path) -> Result<String, TargetError> {
    Ok(read_secret_file(kind, setting, path)?.lines().next().unwrap_or_default().to_owned())
}

/// Returns the authentication token for an external engine, if one is needed. If it came from a
/// file, also returns that file's path.
fn token(
    cluster: &ClusterContext,
    engine: &'static EngineDescriptor,
) -> Result<(Option<Secret>, Option<PathBuf>), TargetError> {
    let names = engine.variables;
    if names.token.is_empty() || (!engine.watching_needs_token && cluster.access.is_none()) {
        return Ok((None, None));
    }
    let in_home = || {
        Some(Path::new(&variable("HOME")?).join(names.token_in_home))
            .filter(|file| file.is_file() && variable(names.token).is_none())
    };
    let file = cluster.token_file.clone().or_else(|| variable(names.token_file).map(PathBuf::from)).or_else(in_home);
    let setting =
        if cluster.token_file.is_some() || names.token_file.is_empty() { "--token-file" } else { names.token_file };
    let text =
        file.as_ref().map(|file| read_secret("token", setting, file)).transpose()?.or_else(|| variable(names.token));
    let invalid =
        || TargetError::Password(format!("the token must be a single word: check --token-file and {}", names.token));
    let token = text.as_deref().map(|text| EngineOptions::parse_token(text).ok_or_else(invalid)).transpose()?;
    Ok((token, file))
}

fn credentials(
    cluster: &ClusterContext,
    engine: &'static EngineDescriptor,
) -> Result<Option<Credentials>, TargetError> {
    let names = engine.variables;
    let password = cluster
        .password_file
        .as_ref()
        .map(|path| read_secret("password", "--password-file", path))
        .transpose()?
        .or_else(|| variable(names.password));
    let (user, inline) = match (&cluster.user, variable(names.user)) {
        (Some(user), _) => (user.clone(), None),
        (None, Some(both)) => match both.split_once(':').filter(|_| password.is_none()) {
            Some((user, inline)) => (user.to_owned(), Some(inline.to_owned())),
            // `client_port` finds the password in a profile, or uses the name as a token.
            None if password.is_none() && engine.login_files.is_some() => return Ok(None),
            None => (both, None),
        },
        (None, None) if cluster.password_file.is_some() => {
            return Err(TargetError::Setting("--password-file needs --user".into()));
        }
        (None, None) => return Ok(None),
    };
    let password = password.or(inline).ok_or_else(|| TargetError::Setting("--user needs --password-file".into()))?;
    Ok(Some(Credentials { user, password: Secret::new(password), password_file: cluster.password_file.clone() }))
}

/// Builds the engine options for a cluster, and reads its certificate, token and password files.
/// The route is that of the engine's own client, which `route::open` may replace.
pub fn options(cluster: &ClusterContext, scheme: Scheme, mut addresses: Vec<String>) -> anyhow::Result<EngineOptions> {
    let timeout = in_context("election_timeout", cluster.election_timeout.as_deref().map(election_timeout))?;
    let (token, token_file) = token(cluster, scheme.engine)?;
    let preset = detect_preset(cluster);
    if cluster.proxy.is_none() && cluster.kube.is_none() && preset.is_some_and(Preset::listens_on_ipv6) {
        addresses = addresses.iter().map(|address| address.replace("127.0.0.1", "[::1]")).collect();
    }
    let mut profile = client_port::profile(cluster, scheme, &addresses)?;
    let by_client = route::of_client(cluster, scheme, profile.proxy.take())?;
    let options = EngineOptions {
        fallback_addresses: preset
            .filter(|_| !cluster.no_discover)
            .map_or_default(|preset| (preset.fallback_addresses)()),
        addresses,
        dialer: by_client,
        tls: engine_tls::for_endpoints(cluster, scheme, &profile).map_err(|error| explain_preset(error, preset))?,
        credentials: credentials(cluster, scheme.engine)?,
        token,
        // A variable may name the file too, but no engine has both that and a file in the home directory.
        is_token_found: token_file.is_some()
            && cluster.token_file.is_none()
            && !scheme.engine.variables.token_in_home.is_empty(),
        token_file,
        preset,
        group: cluster.group.clone(),
        metrics_port: cluster.metrics_port.or_else(|| preset?.metrics_port),
        http_port: cluster.http_port,
        election_timeout: timeout.or_else(|| preset?.election_timeout),
        no_discover: cluster.no_discover,
        key_prefix: cluster.key_prefix.clone().unwrap_or_default(),
        ..EngineOptions::default()
    };
    client_port::configure(cluster, scheme, profile, options)
}

/// An engine that `--engine` can start.
#[derive(Clone, Copy, Debug)]
pub struct LocalEngine {
    scheme: &'static str,
    pub(in crate::cli) launcher: LocalLauncher,
}

impl ValueEnum for LocalEngine {
    fn value_variants<'a>() -> &'a [Self] {
        static LOCAL_ENGINES: LazyLock<Vec<LocalEngine>> = LazyLock::new(|| {
            ENGINES
                .iter()
                .filter_map(|engine| Some(LocalEngine { scheme: engine.scheme, launcher: engine.launcher? }))
                .collect()
        });
        &LOCAL_ENGINES
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        Some(PossibleValue::new(self.scheme))
    }
}

#[derive(Clone, Debug, Args)]
pub struct LocalEngineArguments {
    /// Start real servers of this kind instead of raft-tui's own nodes
    #[arg(long, value_enum, value_name = "NAME", conflicts_with = "processes")]
    pub engine: Option<LocalEngine>,

    /// The server's executable [default: the one on the PATH]
    #[arg(long, value_name = "FILE", requires = "engine")]
    pub program: Option<PathBuf>,
}

impl LocalEngineArguments {
    /// Starts the cluster, and also returns its endpoints.
    pub(in crate::cli) fn start(
        &self,
        nodes: u64,
        election_timeout: Option<Duration>,
        seed: u64,
    ) -> anyhow::Result<(Session, Guard, Vec<String>)> {
        let LocalEngine { scheme, launcher } = self.engine.context("--engine is not set")?;
        let server = launcher.server;
        let spec = LocalSpec {
            program: self.program.clone().unwrap_or_else(|| server.program().into()),
            nodes,
            election_timeout,
            seed,
        };
        server.check(&spec).map_err(TargetError::Setting)?;
        let (session, guard, addresses) = local::start(server, spec)?;
        Ok((session, guard, addresses.iter().map(|address| format!("{scheme}://{address}")).collect()))
    }
}
