//! The contexts file, which stores the connection settings of clusters by name.
//!
//! ```toml
//! current = "prod"
//!
//! [contexts.prod]
//! endpoints = ["10.0.0.1:7101", "10.0.0.2:7101"]
//! token_file = "/home/me/prod.token"
//! tls_ca = "/home/me/prod-ca.pem"
//! access = "operator"
//! name = "ann"
//! ```
//!
//! The path is `$RAFT_TUI_CONFIG`, or `raft-tui/contexts.toml` in `$XDG_CONFIG_HOME` or
//! `~/.config`. A new file is readable only by its owner. Unknown keys are rejected.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{env, fmt, io};

use anyhow::Context as _;
use serde::{Deserialize, Serialize};

use crate::drill::file::{ProbeTable, parse_probe};
use crate::drill::hooks::{Hook, HookKind, HookMembers};
use crate::drill::spec::probe::ApplicationProbe;
use crate::engine::ENGINES;
use crate::model::Access;
use crate::server::control::tokens::is_valid_name;
use crate::util::input;
use crate::util::redact::without_login;
use crate::util::settings::{describe_toml_error, resolve_path};
use crate::util::text::sanitize_str;
use crate::util::url::Url;
use clap::ValueEnum;

/// The connection settings of one cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterContext {
    /// The addresses of the cluster's nodes.
    pub endpoints: Vec<String>,
    /// The file with the token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_file: Option<PathBuf>,
    /// Certificate of the cluster's CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls_ca: Option<PathBuf>,
    /// The client certificate. This field and those up to `no_discover` apply only to external
    /// engines such as etcd.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls_cert: Option<PathBuf>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls_key: Option<PathBuf>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_file: Option<PathBuf>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metrics_port: Option<u16>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http_port: Option<u16>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub election_timeout: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_prefix: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls_server_name: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls_skip_verify: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub creds: Option<PathBuf>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_discover: bool,
    /// The URL of a SOCKS5 or HTTP proxy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<ProxyUrl>,
    /// The pods to reach through `kubectl`, as `NAMESPACE/SELECTOR`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kube: Option<String>,
    /// The context of `kubectl` that has those pods. Without it, a saved route is refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kube_context: Option<String>,
    /// The API server that `kube_context` had when it was saved, and must still have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kube_server: Option<String>,
    /// The highest access to request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<AccessArg>,
    /// The name that others see for this console.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Whether this is a production cluster. The dashboard then shows a warning, and drills require
    /// the cluster name as confirmation.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub production: bool,
    /// The members on which the fault injection commands in `hooks` may act.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub members: HookMembers,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub hooks: BTreeMap<HookKind, Hook>,
    /// The probes for the drills that define none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub probe: BTreeMap<String, ProbeTable>,
}

/// The URL of a proxy as the user wrote it, which may include a password.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ProxyUrl(pub(in crate::cli) String);

impl fmt::Debug for ProxyUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ProxyUrl(secret)")
    }
}

impl From<String> for ProxyUrl {
    fn from(url: String) -> Self {
        Self(url)
    }
}

impl ClusterContext {
    pub(in crate::cli) fn probes(&self) -> Result<Vec<ApplicationProbe>, TargetError> {
        let mut probes = Vec::new();
        for (name, table) in &self.probe {
            let invalid =
                |error| TargetError::Setting(format!("probe `{}` of the context: {error}", name.escape_debug()));
            probes.push(parse_probe(name, 0, table).map_err(invalid)?);
        }
        Ok(probes)
    }

    /// Returns the endpoints for display. A file that was edited by hand may have a login in one.
    pub(in crate::cli) fn shown_endpoints(&self) -> String {
        self.endpoints.iter().map(|endpoint| without_login(endpoint)).collect::<Vec<_>>().join(",")
    }

    /// Returns the settings that are file paths.
    fn paths(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        let Self { token_file, tls_ca, tls_cert, tls_key, password_file, creds, .. } = self;
        [token_file, tls_ca, tls_cert, tls_key, password_file, creds].into_iter().flatten()
    }

    /// Returns a copy with relative paths resolved against the contexts file `file`.
    pub(in crate::cli) fn resolved(&self, file: &Path) -> Self {
        let resolve = |written: &Path| {
            let resolved = resolve_path(file, written);
            resolved.warning.inspect(|warning| crate::cli::stdio::warn(warning));
            resolved.path
        };
        let mut cluster = self.clone();
        for path in cluster.paths() {
            *path = resolve(path);
        }
        let programs = cluster.hooks.values_mut().flat_map(|hook| [hook.run.first_mut(), hook.undo.first_mut()]);
        for program in programs.flatten().filter(|program| program.contains('/')) {
            *program = std::path::absolute(resolve(Path::new(program))).unwrap_or_default().display().to_string();
        }
        cluster
    }
}

/// The contents of the contexts file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ContextsFile {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current: Option<String>,
    #[serde(default)]
    pub contexts: BTreeMap<String, ClusterContext>,
}

/// An error in the endpoints, the connection flags or the contexts file.
#[derive(Debug, thiserror::Error)]
pub enum TargetError {
    #[error(
        "no cluster given: use --endpoints HOST:PORT (`raft-tui attach HOST:PORT`), RAFT_TUI_ENDPOINTS, or \
         `raft-tui context set NAME --endpoints HOST:PORT`"
    )]
    NoEndpoints,
    /// The endpoint `lab:N` stands for a new in-process cluster, but the command needs one that is
    /// already running.
    #[error("lab:{0} is a new cluster in this process, so there is nothing to attach to: use `raft-tui --nodes {0}`")]
    Lab(u64),
    #[error("`{}` is not a control address: write HOST:PORT{}", sanitize_str(&without_login(.0)), endpoint_hint(.0))]
    Endpoint(String),
    /// The scheme of an endpoint does not belong to any engine.
    #[error(
        "unknown scheme `{}://`: use {}, or HOST:PORT for raft-tui nodes",
        sanitize_str(Url::split(.0).scheme.unwrap_or_default()),
        scheme_hint()
    )]
    Scheme(String),
    /// An endpoint of an external engine is invalid. The string describes the expected form. The
    /// endpoint itself is not shown, because it may contain a password.
    #[error("invalid endpoint: write {0}, without a user or a path")]
    Address(String),
    /// A setting is invalid, or conflicts with another setting.
    #[error("{0}")]
    Setting(String),
    /// A password or token is unreadable or invalid.
    #[error("{0}")]
    Password(String),
    /// A `lab:N` endpoint has an invalid size, or is combined with other endpoints.
    #[error("`{}` is not a valid lab cluster: use lab:1 to lab:25, without other addresses", sanitize_str(.0))]
    InvalidLab(String),
    #[error("there is no context `{}` in {file}: {}", sanitize_str(.name), context_hint(.names))]
    UnknownContext {
        name: String,
        file: String,
        /// The contexts that exist.
        names: Vec<String>,
    },
    /// A context name is empty, is too long, or would need quoting in a shell.
    #[error("`{}` is not a valid context name: use 1 to 64 letters, digits, `.`, `_` or `-`", sanitize_str(.0))]
    Name(String),
    /// The contexts file cannot be parsed.
    #[error("{file}, line {line}: {message}")]
    File {
        file: String,
        /// The line, counted from 1.
        line: usize,
        message: String,
    },
    /// The environment gives no location for the contexts file.
    #[error("cannot locate the contexts file: set RAFT_TUI_CONFIG to a file, or HOME to your home directory")]
    NoConfigPath,
}

const HOOK_RUN_EXAMPLE: &str =
    "run = [\"ssh\", \"{host}\", \"raft-fault\", \"{seconds}\", \"systemd-crash\", \"etcd\"]";
const HOOK_UNDO_EXAMPLE: &str = "undo = [\"ssh\", \"{host}\", \"raft-fault\", \"undo\", \"systemd-crash\", \"etcd\"]";

/// Returns a valid example line for a setting, for use in error messages.
#[expect(clippy::unnecessary_wraps, reason = "the other file has settings without an example")]
fn example(name: &str) -> Option<String> {
    let line = match name {
        "current" => "current = \"prod\"",
        "token_file" => "token_file = \"/home/ann/prod.token\"",
        "tls_ca" => "tls_ca = \"/home/ann/prod-ca.pem\"",
        "tls_skip_verify" => "tls_skip_verify = true",
        "metrics_port" => "metrics_port = 2381",
        "http_port" => "http_port = 2382",
        "election_timeout" => "election_timeout = \"1s\"",
        "no_discover" => "no_discover = true",
        "proxy" => "proxy = \"socks5://127.0.0.1:1080\"",
        "kube" => "kube = \"prod/app=db\"",
        "kube_context" => "kube_context = \"staging\"",
        "kube_server" => "kube_server = \"https://10.0.0.1:6443\"",
        "access" => "access = \"operator\"",
        "name" => "name = \"ann\"",
        "key_prefix" => "key_prefix = \"/raft-tui/\"",
        "run" => HOOK_RUN_EXAMPLE,
        "undo" => HOOK_UNDO_EXAMPLE,
        "contexts" => "[contexts.prod]",
        _ => "endpoints = [\"10.0.0.1:7101\"]",
    };
    Some(line.to_owned())
}

/// Returns a hint that lists the valid endpoint schemes. It spells out the syntax for the first
/// engine, and only names the others.
fn scheme_hint() -> String {
    let schemes: Vec<_> = ENGINES.iter().map(|engine| engine.scheme).collect();
    let [first, others @ .., last] = &schemes[..] else { return schemes.concat() };
    format!("{first}://HOST:PORT or {first}+tls://HOST:PORT (likewise {} and {last})", others.join(", "))
}

fn endpoint_hint(endpoint: &str) -> &'static str {
    if endpoint.contains('@') { ", without a user or a password" } else { ", as in 127.0.0.1:7101" }
}

fn context_hint(names: &[String]) -> String {
    if names.is_empty() {
        "no contexts are defined".into()
    } else {
        format!("choose from {}", sanitize_str(&names.join(", ")))
    }
}

impl ContextsFile {
    /// Returns the path of the contexts file, which may not exist.
    pub(crate) fn path() -> Result<PathBuf, TargetError> {
        let set = |name: &str| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
        let file = || Some(crate::util::settings::config_dir(|name| env::var(name).ok())?.join("contexts.toml"));
        set("RAFT_TUI_CONFIG").or_else(file).ok_or(TargetError::NoConfigPath)
    }

    /// Reads the contexts file. A missing file is treated as empty.
    pub(crate) fn load(path: &Path) -> anyhow::Result<Self> {
        let text = match input::read_text(path, input::SETTINGS) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            Err(error) => return Err(anyhow::Error::new(error).context(format!("reading {}", path.display()))),
        };
        Ok(toml::from_str(&text).map_err(|error| {
            let (line, message) = describe_toml_error(&text, &error, example);
            TargetError::File { file: path.display().to_string(), line, message }
        })?)
    }

    /// Saves the changed settings, and preserves the rest of the file.
    pub(crate) fn save(&self, path: &Path) -> anyhow::Result<()> {
        let old = toml::to_string(&Self::load(path)?)?;
        let new = toml::to_string(self)?;
        crate::cli::toml_file::update(path, &old, &new).with_context(|| format!("writing {}", path.display()))
    }

    /// Looks up a context by name. `path` is only used in the error.
    pub(crate) fn get(&self, name: &str, path: &Path) -> Result<&ClusterContext, TargetError> {
        self.contexts.get(name).ok_or_else(|| TargetError::UnknownContext {
            name: name.to_owned(),
            file: path.display().to_string(),
            names: self.contexts.keys().cloned().collect(),
        })
    }
}

/// Checks the name of a context.
pub(crate) fn check_name(name: &str) -> Result<(), TargetError> {
    if is_valid_name(name) { Ok(()) } else { Err(TargetError::Name(name.to_owned())) }
}

/// The access to request or to grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AccessArg {
    /// Watch and read.
    Viewer,
    /// Also submit commands.
    Operator,
    /// Also inject faults.
    Chaos,
}

impl From<AccessArg> for Access {
    fn from(access: AccessArg) -> Self {
        match access {
            AccessArg::Viewer => Self::Viewer,
            AccessArg::Operator => Self::Operator,
            AccessArg::Chaos => Self::Chaos,
        }
    }
}
