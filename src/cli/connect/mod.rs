//! Resolves the target cluster and the access level from flags, environment variables and contexts.
//!
//! Addresses come from these sources, in order of precedence: the command line, `--context`,
//! `RAFT_TUI_ENDPOINTS`, `RAFT_TUI_CONTEXT` and the current context.
//!
//! For other settings, a flag overrides an environment variable, which overrides the context. A
//! context applies only if it was named explicitly or supplies the addresses.
//!
//! The dashboard and all subcommands share this logic. Secrets are never taken from the command
//! line, and their files must be readable only by their owner.

pub(super) mod addresses;
mod client_port;
pub mod contexts;
pub mod engine_args;
mod engine_tls;
pub(super) mod route;
mod variables;

use std::env;
use std::ffi::OsStr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::builder::{EnumValueParser, PossibleValue, TypedValueParser};
use clap::{Arg, Args, Command};

use super::errors::NotAllowed;
use super::parse::list_parts;
use crate::engine::AttachSpec;
use crate::engine::{EngineDescriptor, EngineOptions};
use crate::model::Access;
use crate::server::control::protocol::NAME_BYTES_MAX;
use crate::server::control::tokens::{Tokens, to_valid_name};
use crate::session::member::READ_ONLY;
use crate::session::past_file::PastFile;
use crate::transport::address;
use crate::transport::address::Purpose;
use crate::transport::tls::Tls;
use crate::util::redact::without_login;
use crate::util::text::is_safe;
use crate::util::url::Url;
use contexts::{AccessArg, ClusterContext, ContextsFile, TargetError};
use engine_args::EngineArgs;

/// If this variable is set, no readings are kept between runs.
pub(crate) const NO_PAST_VARIABLE: &str = "RAFT_TUI_NO_PAST";

/// How to connect to a cluster.
#[derive(Clone, Debug, Default, Args)]
pub struct ConnectArgs {
    /// Context to use; see `raft-tui context set` [env: `RAFT_TUI_CONTEXT`] [default: the current one]
    #[arg(long, value_name = "NAME")]
    pub context: Option<String>,

    /// File with your token (mode 0600) from `raft-tui token`, NATS, Vault, Nomad or Consul
    #[arg(long, value_name = "FILE", env = "RAFT_TUI_TOKEN_FILE", hide_env_values = true)]
    pub token_file: Option<PathBuf>,

    /// Use TLS and verify nodes against this CA certificate [etcd: also `ETCDCTL_CACERT`]
    #[arg(long, alias = "cacert", value_name = "FILE", env = "RAFT_TUI_TLS_CA", hide_env_values = true)]
    pub tls_ca: Option<PathBuf>,

    /// Highest access level to request [default: the token's level; operator without a token; viewer for other engines]
    #[arg(long, value_name = "ACCESS", value_parser = Trimmed(EnumValueParser::<AccessArg>::new()), env = "RAFT_TUI_ACCESS",
        hide_env_values = true)]
    pub access: Option<AccessArg>,

    /// Console name shown to other users [default: from the token]
    #[arg(long, value_name = "NAME", value_parser = name, env = "RAFT_TUI_NAME", hide_env_values = true)]
    pub name: Option<String>,

    #[command(flatten)]
    pub engine: EngineArgs,
}

/// Whether values of commands are hidden.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Masking {
    /// Hide command values in events: `SET key ‹12 bytes›`. Keys and responses to your own commands stay visible
    /// [default: true, unless a demo started the nodes]
    #[arg(
        long,
        value_name = "true|false",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true
    )]
    pub mask_values: Option<bool>,
}

/// A parser that first trims whitespace, which is easy to overlook in environment files.
#[derive(Clone, Debug)]
pub(crate) struct Trimmed<P>(pub P);

impl<P: TypedValueParser> TypedValueParser for Trimmed<P> {
    type Value = P::Value;

    fn parse_ref(&self, command: &Command, arg: Option<&Arg>, value: &OsStr) -> Result<P::Value, clap::Error> {
        let value = value.to_str().map_or(value, |text| OsStr::new(text.trim()));
        self.0.parse_ref(command, arg, value)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        self.0.possible_values()
    }
}

/// Parses the name of a console.
pub(crate) fn name(text: &str) -> Result<String, String> {
    let text = text.trim();
    if (1..=NAME_BYTES_MAX).contains(&text.chars().count()) && is_safe(text) {
        Ok(text.to_owned())
    } else {
        Err(format!("must be 1 to {NAME_BYTES_MAX} printable characters"))
    }
}

/// The environment variables that select a cluster. Empty variables count as unset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Environment {
    /// `RAFT_TUI_ENDPOINTS`, separated by commas.
    pub endpoints: Vec<String>,
    /// The context name from `RAFT_TUI_CONTEXT`.
    pub context: Option<String>,
}

impl Environment {
    /// Reads the values from this process's environment.
    pub(crate) fn from_process() -> Self {
        let variable = |name: &str| env::var_os(name).map(|value| value.to_string_lossy().trim().to_owned());
        let text = |name: &str| variable(name).filter(|value| !value.is_empty());
        let endpoints = text("RAFT_TUI_ENDPOINTS").unwrap_or_default();
        Self { endpoints: split_endpoints(endpoints.split(',')), context: text("RAFT_TUI_CONTEXT") }
    }
}

pub(super) fn split_endpoints<'a>(endpoints: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let parts = endpoints.into_iter().flat_map(list_parts);
    parts.map(|part| addresses::with_engine_scheme(part).unwrap_or_else(|| part.to_owned())).collect()
}

/// The cluster that a command will connect to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterTarget {
    /// The settings, merged from flags, variables and the context.
    pub cluster: ClusterContext,
    /// The name of the context that was used, if any.
    pub context: Option<String>,
    /// Whether that context has a Kubernetes route, whose cluster is then the one that is meant.
    pub has_saved_pods: bool,
}

struct SortedEndpoints {
    scheme: Option<String>,
    addresses: Vec<String>,
}

/// Returns the file that keeps something between runs, unless the user has turned that off.
fn state_file(name: &str) -> Option<PastFile> {
    if env::var_os(NO_PAST_VARIABLE).is_some_and(|value| !value.is_empty() && value != "0") {
        return None;
    }
    Some(PastFile::new(&crate::util::settings::state_dir()?, name))
}

/// Selects a token from a file that contains several.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TokenChoice {
    /// The least privileged token that grants the given access level.
    For(Access),
    /// The token with the highest access level.
    Best,
}

impl ConnectArgs {
    /// Resolves the target cluster. `endpoints` are the addresses from the command line, if any.
    pub fn resolve(&self, endpoints: &[String], environment: &Environment) -> anyhow::Result<ClusterTarget> {
        let mut endpoints = split_endpoints(endpoints.iter().map(String::as_str));
        let mut name = self.context.as_ref();
        if endpoints.is_empty()
            && name.is_none()
            && let Some(preset) = self.engine.preset
        {
            endpoints.push(preset.endpoint.to_owned());
        }
        let uses_variables = endpoints.is_empty() && name.is_none();
        if uses_variables {
            endpoints.clone_from(&environment.endpoints);
            // If the environment names both endpoints and a context, the context supplies every
            // setting except the endpoints.
            name = environment.context.as_ref();
        }
        if endpoints.is_empty()
            && name.is_none()
            && self.engine.route.kube.as_ref().is_some_and(|pods| !pods.is_empty())
        {
            let message =
                "--kube needs an endpoint without a host: ENGINE://, ENGINE://:PORT, or :PORT for raft-tui nodes";
            return Err(TargetError::Setting(message.into()).into());
        }
        let mut target = ClusterTarget { cluster: ClusterContext::default(), context: None, has_saved_pods: false };
        if endpoints.is_empty() || name.is_some() {
            let path = ContextsFile::path()?;
            let settings = ContextsFile::load(&path)?;
            let name = name.or(settings.current.as_ref()).ok_or(TargetError::NoEndpoints)?;
            target.cluster = settings.get(name, &path)?.resolved(&path);
            target.context = Some(name.clone());
        }
        let saves_pods = target.cluster.kube.is_some();
        target.cluster.endpoints = split_endpoints(target.cluster.endpoints.iter().map(String::as_str));
        if uses_variables && !environment.endpoints.is_empty() {
            route::RouteArgs::from_variables().apply(&mut target.cluster);
        }
        self.engine.route.apply(&mut target.cluster);
        let uses_pods = target.cluster.kube.is_some();
        target.has_saved_pods = uses_pods && saves_pods;
        let ClusterContext { endpoints: to, token_file, access, name, .. } = &mut target.cluster;
        if !endpoints.is_empty() {
            *to = endpoints;
        }
        *token_file = self.token_file.clone().or_else(|| token_file.take());
        *access = self.access.or(*access);
        *name = self.name.clone().or_else(|| name.take());
        if to.is_empty() {
            return Err(TargetError::NoEndpoints.into());
        }
        if let Some(expanded) = addresses::from_client_environment(to).filter(|_| !uses_pods) {
            *to = expanded?;
        }
        self.engine.apply(self.tls_ca.as_ref(), &mut target.cluster);
        route::RouteArgs::default_kube_context(&mut target.cluster);
        check_cluster(&target.cluster)?;
        let to = &target.cluster.endpoints;
        if let Some(lab) = to.iter().find(|endpoint| endpoint.starts_with("lab:")).filter(|_| to.len() > 1) {
            return Err(TargetError::InvalidLab(lab.clone()).into());
        }
        Ok(target)
    }
}

impl ClusterTarget {
    /// Returns whether the cluster runs an engine other than raft-tui's.
    pub(crate) fn is_foreign(&self) -> bool {
        self.engine().is_some()
    }

    /// Returns the cluster's engine, or `None` for raft-tui nodes.
    pub(super) fn engine(&self) -> Option<&'static EngineDescriptor> {
        Some(engine_args::parse_endpoints(&route::endpoints(&self.cluster)).ok()??.0.engine)
    }

    /// Returns `N` if the endpoint is `lab:N`, which stands for a new in-process cluster.
    pub(crate) fn lab(&self) -> Option<u64> {
        let [one] = self.cluster.endpoints.as_slice() else { return None };
        one.strip_prefix("lab:")?.parse().ok()
    }

    /// Returns the command-line flags that connect to this cluster.
    pub(super) fn arguments(&self) -> Vec<String> {
        let ClusterContext { endpoints, token_file, tls_ca, .. } = &self.cluster;
        let path = |path: &Option<PathBuf>| Some(std::path::absolute(path.as_ref()?).ok()?.display().to_string());
        let flags = [
            ("--endpoints", Some(endpoints.join(","))),
            ("--token-file", path(token_file)),
            ("--tls-ca", path(tls_ca)),
        ];
        let set = flags
            .into_iter()
            .filter(|(_, value)| value.is_some())
            .chain(engine_args::flags(&self.cluster))
            .chain(route::flags(&self.cluster));
        set.flat_map(|(flag, value)| [Some(flag.to_owned()), value]).flatten().collect()
    }

    /// Returns the shortest flags that point another command at this cluster, quoted for the shell.
    pub(super) fn connection_flags(&self) -> String {
        if let Some(name) = &self.context
            && let connect = (ConnectArgs { context: Some(name.clone()), ..ConnectArgs::default() })
            && connect.resolve(&[], &Environment::default()).is_ok_and(|alone| alone.arguments() == self.arguments())
        {
            return format!("--context {name}");
        }
        crate::util::text::shell_words(&self.arguments())
    }

    /// Returns flags that point another command at one member of an external engine. They contain
    /// the placeholder `{address}`, except in Kubernetes, where the pods are listed afresh.
    fn member_flags(&self) -> Result<String, TargetError> {
        match engine_args::parse_endpoints(&route::endpoints(&self.cluster))? {
            Some((scheme, _)) if self.cluster.kube.is_none() => {
                // The first two arguments are `--endpoints` and its value.
                let others = crate::util::text::shell_words(&self.arguments()[2..]);
                Ok(format!("--endpoints {scheme}{{address}} {others}").trim_end().to_owned())
            }
            _ => Ok(self.connection_flags()),
        }
    }

    /// Returns the access level for a cluster of an external engine. No raft-tui token limits
    /// access to such a cluster, so it is read-only unless the user passes `--access`.
    pub(super) fn engine_access(&self, choice: TokenChoice) -> Result<Access, NotAllowed> {
        let granted = self.cluster.access.map_or(Access::Viewer, Access::from);
        match choice {
            _ if let Some(engine) = self.engine().filter(|engine| engine.is_read_only) => match choice {
                TokenChoice::For(Access::Viewer) | TokenChoice::Best => Ok(Access::Viewer),
                TokenChoice::For(_) => Err(NotAllowed(format!(
                    "raft-tui only watches this engine: use the `{}` command for changes",
                    engine.scheme
                ))),
            },
            TokenChoice::For(needed) if needed > granted => Err(NotAllowed(READ_ONLY.to_owned())),
            TokenChoice::For(Access::Viewer) | TokenChoice::Best => Ok(granted.min(Access::Operator)),
            TokenChoice::For(_) => Ok(granted),
        }
    }

    /// Builds the settings for attaching. Fails if a file is invalid or no token grants the access.
    pub(crate) fn spec(&self, choice: TokenChoice) -> anyhow::Result<AttachSpec> {
        self.spec_within(choice, None)
    }

    /// Returns the options of an external engine with its route, or `None` for raft-tui nodes.
    pub(super) fn engine_options(&self, timeout: Option<Duration>) -> anyhow::Result<Option<EngineOptions>> {
        let Some((scheme, addresses)) = engine_args::parse_endpoints(&route::endpoints(&self.cluster))? else {
            return Ok(None);
        };
        let mut options = engine_args::options(&self.cluster, scheme, addresses)?;
        if let Some(dialer) = route::open(self, &mut options.addresses, timeout)? {
            options.dialer = dialer;
        }
        options.extra_time = route::extra_time(timeout);
        options.dialer.allow(options.extra_time);
        Ok(Some(options))
    }

    /// Returns the file for this cluster's readings, unless the user has turned it off.
    pub(super) fn past_file(&self) -> Option<PastFile> {
        let SortedEndpoints { scheme, addresses } = self.sorted_endpoints();
        state_file(&format!("{scheme:?} {addresses:?} {:?} {:?}", route::flags(&self.cluster), self.cluster.group))
    }

    /// Returns the file in which `check` remembers this cluster's origin. A `lab:` is always new,
    /// and a stream may be deleted and created again.
    pub(super) fn origin_file(&self) -> Option<PastFile> {
        if self.lab().is_some() || self.cluster.group.is_some() {
            return None;
        }
        state_file(&format!("origin of {}", self.description()))
    }

    /// Returns the endpoints, the route and the group, which tell this cluster from any other.
    /// Nothing is looked up for that, and it has no password.
    pub(super) fn description(&self) -> String {
        let SortedEndpoints { scheme, addresses } = self.sorted_endpoints();
        let mut text = scheme.map_or_default(|scheme| format!("{scheme}://")) + &addresses.join(",");

        // The same address can lead to another cluster on each route.
        let ClusterContext { proxy, kube, kube_context, group, .. } = &self.cluster;
        let kube_config = kube.as_ref().and_then(|_| env::var("KUBECONFIG").ok());
        let proxy = proxy.as_ref().map(|url| without_login(&url.0));
        let parts = [("proxy", &proxy), ("kube", kube), ("in", kube_context), ("of", &kube_config), ("group", group)];
        for (word, value) in parts {
            if let Some(value) = value {
                text = format!("{text} {word} {value}");
            }
        }
        text
    }

    fn sorted_endpoints(&self) -> SortedEndpoints {
        // Only the first address of a list needs a scheme, so it must not decide their order.
        let list = self.cluster.endpoints.join(",");
        let mut addresses: Vec<_> = list.split(',').map(|it| Url::split(it).address.to_owned()).collect();
        addresses.sort_unstable();
        SortedEndpoints { scheme: Url::split(&list).scheme.map(str::to_owned), addresses }
    }

    /// Like [`Self::spec`], with a time limit for listing pods.
    pub(super) fn spec_within(&self, choice: TokenChoice, timeout: Option<Duration>) -> anyhow::Result<AttachSpec> {
        self.spec_for(choice, timeout, false)
    }

    /// Like [`Self::spec_within`]. A brief command needs only the roles and the members.
    pub(super) fn spec_for(
        &self,
        choice: TokenChoice,
        timeout: Option<Duration>,
        is_brief: bool,
    ) -> anyhow::Result<AttachSpec> {
        let mut endpoints = route::endpoints(&self.cluster);
        let ClusterContext { token_file, tls_ca, access: access_limit, name, .. } = &self.cluster;
        if let Some(engine) = self.engine()
            && let access = self.engine_access(choice)?
            && let Some(options) = self.engine_options(timeout)?
        {
            let mut spec = engine.attach_spec(EngineOptions { access: Some(access), is_brief, ..options });
            if let Some(engine) = &mut spec.engine {
                engine.info.add_connection(&self.connection_flags(), &self.member_flags()?);
            }
            return Ok(AttachSpec {
                past_file: self.past_file(),
                is_preset: engine_args::detect_preset(&self.cluster).is_some(),
                is_production: self.cluster.production,
                ..spec
            });
        }
        let access_limit = access_limit.map(Access::from);
        let mut spec = AttachSpec::through(route::open(self, &mut endpoints, timeout)?.unwrap_or_default(), endpoints);
        spec.extra_time = route::extra_time(timeout);
        spec.route.allow(spec.extra_time);
        if let (TokenChoice::For(needed), Some(access_limit)) = (choice, access_limit)
            && needed > access_limit
        {
            let from = self.context.as_ref().map_or_else(String::new, |name| format!(" (context {name})"));
            let message = format!("this needs {needed} access, but --access limits it to {access_limit}{from}");
            return Err(NotAllowed(message).into());
        }
        if let Some(file) = token_file {
            let tokens = Tokens::read(file)?;
            spec.token_file = Some(file.clone());
            let best = tokens.holders().iter().max_by_key(|holder| holder.access);
            let holder = match (choice, access_limit) {
                (TokenChoice::For(needed), _) => Some(tokens.for_access(needed).ok_or_else(|| {
                    NotAllowed(format!("this needs {needed} access, but no token in {} grants it", file.display()))
                })?),
                (TokenChoice::Best, Some(access_limit)) => tokens.for_access(access_limit).or(best),
                (TokenChoice::Best, None) => best,
            };
            if let Some(holder) = holder {
                spec.access = access_limit.map_or(holder.access, |access_limit| access_limit.min(holder.access));
                spec.name.clone_from(&holder.name);
                spec.token = Some(Arc::new(holder.token.clone()));
            }
        } else if let Some(access_limit) = access_limit {
            spec.access = access_limit;
        }
        if let TokenChoice::For(needed) = choice {
            spec.access = needed;
        }
        if let Some(name) = name {
            spec.name = to_valid_name(name.trim());
        }
        spec.past_file = self.past_file();
        spec.is_production = self.cluster.production;
        spec.tls = tls_ca.as_deref().map(Tls::load_ca_only).transpose()?.map(Arc::new);
        Ok(spec)
    }
}

/// Checks that the endpoints are valid, and that the other settings fit their engine.
pub(crate) fn check_cluster(cluster: &ClusterContext) -> Result<(), TargetError> {
    route::check(cluster)?;
    let endpoints = route::endpoints(cluster);
    let engine = engine_args::parse_endpoints(&endpoints)?.map(|(scheme, _)| scheme.engine);
    engine_args::check_flags(cluster, engine)?;
    engine_args::check_values(cluster)?;
    if engine.is_some() {
        return Ok(());
    }
    endpoints.iter().try_for_each(|endpoint| check_endpoint(endpoint))
}

/// Validates an endpoint. It must be a node's control address, or `lab:N` for a new in-process
/// cluster of `N` nodes.
fn check_endpoint(endpoint: &str) -> Result<(), TargetError> {
    match endpoint.strip_prefix("lab:") {
        Some(nodes) if nodes.parse().is_ok_and(|nodes: u64| (1..=25).contains(&nodes)) => Ok(()),
        Some(_) => Err(TargetError::InvalidLab(endpoint.to_owned())),
        None => address::check(endpoint, Purpose::Connect).map_err(|_| TargetError::Endpoint(endpoint.to_owned())),
    }
}
