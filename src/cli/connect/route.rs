//! The flags `--proxy`, `--kube` and `--kube-context`, which choose the route to a cluster.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use clap::Args;

use super::ClusterTarget;
use super::contexts::{ClusterContext, ProxyUrl, TargetError};
use super::variables::variable;
use crate::cli::errors::UnreachableError;
use crate::cli::stdio;
use crate::engine::Scheme;
use crate::engine::dial::{Dialer, Kube, KubeCluster, PodSelector, Proxy};
use crate::util::sync::lock;
use crate::util::text::{safe, shell_word};
use crate::util::url::Url;

/// The host that stands in for the pods until they are listed.
const EVERY_POD: &str = "every-pod.invalid";

/// How long a call of `kubectl` may take without `--timeout`.
const KUBECTL_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Default, Args)]
pub struct RouteArgs {
    /// Connect through `socks5://HOST:PORT`, such as that of `ssh -D`, or `http://HOST:PORT`
    #[arg(long, value_name = "URL", conflicts_with_all = ["kube", "kube_context"])]
    pub proxy: Option<ProxyUrl>,

    /// Connect to these pods with `kubectl port-forward`; give the endpoint without a host, as in `vault://`
    #[arg(long, value_name = "NAMESPACE/SELECTOR")]
    pub kube: Option<String>,

    /// The context of `kubectl` for --kube [default: the saved one, `RAFT_TUI_KUBE_CONTEXT`, or kubectl's current one]
    #[arg(long, value_name = "NAME")]
    pub kube_context: Option<String>,
}

/// The variables that give the route to the cluster of `RAFT_TUI_ENDPOINTS`.
const VARIABLES: [&str; 3] = ["RAFT_TUI_PROXY", "RAFT_TUI_KUBE", "RAFT_TUI_KUBE_CONTEXT"];

/// Returns the variables that pass a cluster's route to a child process.
pub(in crate::cli) fn variables(cluster: &ClusterContext) -> impl Iterator<Item = (&'static str, Option<String>)> {
    let proxy = cluster.proxy.as_ref().map(|url| url.0.clone());
    VARIABLES.into_iter().zip([proxy, cluster.kube.clone(), kube_context(cluster)])
}

impl RouteArgs {
    pub(in crate::cli) fn from_variables() -> Self {
        let [proxy, kube, kube_context] = VARIABLES.map(variable);
        Self { proxy: proxy.map(ProxyUrl), kube, kube_context }
    }

    /// Gives a route that has no Kubernetes context the one in the environment.
    pub(in crate::cli) fn default_kube_context(cluster: &mut ClusterContext) {
        if cluster.kube.is_some() && cluster.kube_context.is_none() {
            cluster.kube_context = Self::from_variables().kube_context;
        }
    }

    /// Replaces the route of a context with the flags that are given. An empty value removes a
    /// setting. Other pods are looked for in the same Kubernetes cluster.
    pub(in crate::cli) fn apply(&self, to: &mut ClusterContext) {
        if self.proxy.is_some() || self.kube.is_some() {
            to.proxy = self.proxy.clone().filter(|url| !url.0.is_empty());
            to.kube = self.kube.clone().filter(|pods| !pods.is_empty());
        }
        let context = match &self.kube_context {
            Some(name) => Some(name.clone()).filter(|name| !name.is_empty()),
            None if to.kube.is_none() && (self.proxy.is_some() || self.kube.is_some()) => None,
            None => return,
        };
        if context.is_none() || context != to.kube_context {
            to.kube_context = context;
            to.kube_server = None;
        }
    }

    /// Refuses a route that would put a password into the contexts file.
    pub(in crate::cli) fn check_savable(&self) -> Result<(), TargetError> {
        let proxy = self.proxy.as_ref().and_then(|url| url.0.parse::<Proxy>().ok());
        match proxy {
            Some(proxy) if proxy.has_password() => Err(TargetError::Setting(format!(
                "a context stores no password: pass --proxy {}, and set RAFT_TUI_PROXY_PASSWORD when you use it",
                safe(&proxy.to_string())
            ))),
            _ => Ok(()),
        }
    }

    /// Ties a context that is being saved to its Kubernetes cluster, if these flags choose one.
    /// Returns that cluster.
    pub(in crate::cli) fn pin(&self, cluster: &mut ClusterContext) -> Result<Option<KubeCluster>, TargetError> {
        let is_chosen = self.kube_context.is_some() || (self.kube.is_some() && cluster.kube_context.is_none());
        if cluster.kube.is_none() || !is_chosen {
            return Ok(None);
        }
        Self::default_kube_context(cluster);
        match KubeCluster::find(cluster.kube_context.as_deref(), KUBECTL_TIMEOUT) {
            Ok(found) => {
                cluster.kube_context = found.context().map(str::to_owned);
                cluster.kube_server = found.server().map(str::to_owned);
                Ok(Some(found))
            }
            Err(error) if self.kube_context.is_some() => Err(TargetError::Setting(error.message)),
            // A context may be saved before `kubectl` is set up.
            Err(error) => {
                stdio::warn(&format!("the Kubernetes cluster was not looked up: {error}"));
                Ok(None)
            }
        }
    }
}

enum Route {
    Proxy(Proxy),
    Kube(PodSelector),
}

fn parse(cluster: &ClusterContext) -> Result<Option<Route>, TargetError> {
    let route = match (&cluster.proxy, &cluster.kube) {
        (_, None) if cluster.kube_context.is_some() => Err("--kube-context needs --kube".to_owned()),
        (None, None) => return Ok(None),
        (Some(_), Some(_)) => Err("set either proxy or kube, not both".to_owned()),
        _ if cluster.endpoints.iter().any(|it| it.starts_with("lab:") || it.contains("://unix:")) => {
            Err("--proxy and --kube need an address on the network".to_owned())
        }
        (Some(url), None) => url.0.parse().map(Route::Proxy).map_err(|usage| format!("invalid --proxy: {usage}")),
        (None, Some(pods)) => pods.parse().map(Route::Kube).map_err(|usage| format!("invalid --kube: {usage}")),
    };
    route.map(Some).map_err(TargetError::Setting)
}

pub(in crate::cli) fn check(cluster: &ClusterContext) -> Result<(), TargetError> {
    parse(cluster).map(drop)
}

/// Returns the route as flags and their values, without the proxy's password.
pub(in crate::cli) fn flags(cluster: &ClusterContext) -> Vec<(&'static str, Option<String>)> {
    let flags = match parse(cluster) {
        Ok(Some(Route::Proxy(proxy))) => vec![("--proxy", Some(proxy.to_string()))],
        Ok(Some(Route::Kube(_))) => vec![("--kube", cluster.kube.clone()), ("--kube-context", kube_context(cluster))],
        Ok(None) | Err(_) => Vec::new(),
    };
    flags.into_iter().filter(|(_, value)| value.is_some()).collect()
}

/// Returns the endpoints in a form that can be parsed: with `--kube`, a missing host becomes a
/// placeholder, which [`open`] replaces.
pub(in crate::cli) fn endpoints(cluster: &ClusterContext) -> Vec<String> {
    let complete = |endpoint: &String| {
        let rest = Url::split(endpoint).rest;
        let prefix = endpoint.strip_suffix(rest).unwrap_or_default();
        let lacks_host = cluster.kube.is_some() && (rest.is_empty() || rest.starts_with(':'));
        if lacks_host { format!("{prefix}{EVERY_POD}{rest}") } else { endpoint.clone() }
    };
    cluster.endpoints.iter().map(complete).collect()
}

/// The Kubernetes clusters that this process has looked up, by the name that was asked for. A
/// command that connects again must not reach another cluster than it did before.
static KUBE_CLUSTERS: Mutex<BTreeMap<Option<String>, KubeCluster>> = Mutex::new(BTreeMap::new());

/// Returns the name of the route's Kubernetes context, if it is set or has been looked up.
fn kube_context(cluster: &ClusterContext) -> Option<String> {
    cluster.kube.as_ref()?;
    cluster.kube_context.clone().or_else(|| lock(&KUBE_CLUSTERS).get(&None)?.context().map(str::to_owned))
}

/// Returns the Kubernetes cluster of the route, if that is `--kube`.
pub(in crate::cli) fn kube_cluster(
    target: &ClusterTarget,
    timeout: Option<Duration>,
) -> anyhow::Result<Option<KubeCluster>> {
    let cluster = &target.cluster;
    if cluster.kube.is_none() {
        return Ok(None);
    }
    let mut known = lock(&KUBE_CLUSTERS);
    let found = match known.get(&cluster.kube_context) {
        Some(found) => found.clone(),
        None => KubeCluster::find(cluster.kube_context.as_deref(), timeout.unwrap_or(KUBECTL_TIMEOUT))
            .map_err(|error| UnreachableError(error.message))?,
    };
    known.insert(cluster.kube_context.clone(), found.clone());
    let (Some(name), Some(kube_context)) = (&target.context, found.context()) else { return Ok(Some(found)) };
    let save = safe(&format!("raft-tui context set {} --kube-context {}", shell_word(name), shell_word(kube_context)));
    if let Some(saved) = cluster.kube_server.as_deref().filter(|saved| found.server() != Some(saved)) {
        return Err(UnreachableError(format!(
            "context {name} was saved for the API server {}, but kubectl would use {found}: check KUBECONFIG. If the \
             cluster has moved, run `{save}`",
            safe(saved)
        ))
        .into());
    }

    // kubectl's current context may be any cluster by now. Only a route that was never saved may follow it.
    if cluster.kube_context.is_none() && target.has_saved_pods {
        return Err(UnreachableError(format!(
            "context {name} uses {found}, because that is kubectl's current one; to keep it there, run `{save}`"
        ))
        .into());
    }
    Ok(Some(found))
}

/// Returns what `--timeout` adds to the limit of each connection and call. A first report takes about
/// four of them, so each gets a quarter of what exceeds the default.
pub(in crate::cli) fn extra_time(timeout: Option<Duration>) -> Duration {
    timeout.unwrap_or_default().saturating_sub(KUBECTL_TIMEOUT) / 4
}

/// Returns the route that the engine's own client would take, unless the cluster has a route of
/// its own. `saved` is the proxy in that client's profile.
pub(in crate::cli) fn of_client(
    cluster: &ClusterContext,
    scheme: Scheme,
    saved: Option<Proxy>,
) -> Result<Dialer, TargetError> {
    if cluster.proxy.is_some() || cluster.kube.is_some() {
        return Ok(Dialer::Direct);
    }
    match (scheme.engine.proxy.read(scheme.tls, &variable).map_err(TargetError::Setting)?, saved) {
        (Dialer::Direct, Some(proxy)) => Ok(Dialer::Proxy(Arc::new(proxy))),
        (dialer, _) => Ok(dialer),
    }
}

/// Returns the dialer for `--proxy` or `--kube`, if one is set. With `--kube`, this runs `kubectl`
/// and puts the pods in `addresses`.
pub(in crate::cli) fn open(
    target: &ClusterTarget,
    addresses: &mut Vec<String>,
    timeout: Option<Duration>,
) -> anyhow::Result<Option<Dialer>> {
    Ok(match (parse(&target.cluster)?, kube_cluster(target, timeout)?) {
        (Some(Route::Proxy(proxy)), _) => {
            Some(Dialer::Proxy(Arc::new(proxy.or_password(variable("RAFT_TUI_PROXY_PASSWORD")))))
        }
        (Some(Route::Kube(pods)), Some(cluster)) => {
            let kube = Kube::open(cluster, pods, timeout.unwrap_or(KUBECTL_TIMEOUT))
                .map_err(|error| UnreachableError(error.message))?;
            let expand = |address: &String| match address.split_once(':') {
                Some((EVERY_POD, port)) if let Ok(port) = port.parse() => kube.addresses(port),
                _ => vec![address.clone()],
            };
            *addresses = addresses.iter().flat_map(expand).collect();
            Some(Dialer::Kube(kube))
        }
        _ => None,
    })
}
