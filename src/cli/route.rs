//! The flags `--proxy` and `--kube`, which choose the route to a cluster.

use std::sync::Arc;
use std::time::Duration;

use clap::Args;

use super::contexts::{ClusterContext, TargetError};
use super::errors::UnreachableError;
use super::variables::variable;
use crate::engine::Scheme;
use crate::engine::dial::{Dialer, EnvironmentProxy, Kube, PodSelector, Proxy};

/// The host that stands in for the pods until they are listed.
const EVERY_POD: &str = "every-pod.invalid";

/// How long `kubectl` may take to list the pods without `--timeout`.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Default, Args)]
pub struct RouteArgs {
    /// Connect through `socks5://HOST:PORT`, such as that of `ssh -D`, or `http://HOST:PORT`
    #[arg(long, value_name = "URL", conflicts_with = "kube")]
    pub proxy: Option<String>,

    /// Connect to these pods with `kubectl port-forward`; give the endpoint without a host, as in `vault://`
    #[arg(long, value_name = "NAMESPACE/SELECTOR")]
    pub kube: Option<String>,
}

/// The variables that give the route to the cluster of `RAFT_TUI_ENDPOINTS`.
const VARIABLES: [&str; 2] = ["RAFT_TUI_PROXY", "RAFT_TUI_KUBE"];

/// Returns the variables that pass a cluster's route to a child process.
pub(super) fn variables(cluster: &ClusterContext) -> impl Iterator<Item = (&'static str, Option<String>)> {
    VARIABLES.into_iter().zip([cluster.proxy.clone(), cluster.kube.clone()])
}

impl RouteArgs {
    pub(super) fn from_variables() -> Self {
        let [proxy, kube] = VARIABLES.map(variable);
        Self { proxy, kube }
    }

    /// Replaces the route of a context if either flag is given. An empty value removes it.
    pub(super) fn apply(&self, to: &mut ClusterContext) {
        if self.proxy.is_some() || self.kube.is_some() {
            to.proxy = self.proxy.clone().filter(|url| !url.is_empty());
            to.kube = self.kube.clone().filter(|pods| !pods.is_empty());
        }
    }
}

enum Route {
    Proxy(Proxy),
    Kube(PodSelector),
}

fn parse(cluster: &ClusterContext) -> Result<Option<Route>, TargetError> {
    let route = match (&cluster.proxy, &cluster.kube) {
        (None, None) => return Ok(None),
        (Some(_), Some(_)) => Err("set either proxy or kube, not both".to_owned()),
        _ if cluster.endpoints.iter().any(|it| it.starts_with("lab:") || it.contains("://unix:")) => {
            Err("--proxy and --kube need an address on the network".to_owned())
        }
        (Some(url), None) => url.parse().map(Route::Proxy).map_err(|usage| format!("invalid --proxy: {usage}")),
        (None, Some(pods)) => pods.parse().map(Route::Kube).map_err(|usage| format!("invalid --kube: {usage}")),
    };
    route.map(Some).map_err(TargetError::Setting)
}

pub(super) fn check(cluster: &ClusterContext) -> Result<(), TargetError> {
    parse(cluster).map(drop)
}

/// Returns the route as a flag and its value, without the proxy's password.
pub(super) fn flag(cluster: &ClusterContext) -> Option<(&'static str, Option<String>)> {
    Some(match parse(cluster).ok()?? {
        Route::Proxy(proxy) => ("--proxy", Some(proxy.to_string())),
        Route::Kube(_) => ("--kube", cluster.kube.clone()),
    })
}

/// Returns the endpoints in a form that can be parsed: with `--kube`, a missing host becomes a
/// placeholder, which [`open`] replaces.
pub(super) fn endpoints(cluster: &ClusterContext) -> Vec<String> {
    let complete = |endpoint: &String| {
        let (scheme, rest) = endpoint.split_at(endpoint.find("://").map_or(0, |at| at + 3));
        let lacks_host = cluster.kube.is_some() && (rest.is_empty() || rest.starts_with(':'));
        if lacks_host { format!("{scheme}{EVERY_POD}{rest}") } else { endpoint.clone() }
    };
    cluster.endpoints.iter().map(complete).collect()
}

/// Returns the cluster's dialer. With `--kube`, this runs `kubectl` and puts the pods in
/// `addresses`.
pub(super) fn open(
    cluster: &ClusterContext,
    scheme: Option<Scheme>,
    addresses: &mut Vec<String>,
    timeout: Option<Duration>,
) -> anyhow::Result<Dialer> {
    Ok(match parse(cluster)? {
        Some(Route::Proxy(proxy)) => Dialer::Proxy(Arc::new(proxy.or_password(variable("RAFT_TUI_PROXY_PASSWORD")))),
        Some(Route::Kube(pods)) => {
            let kube =
                Kube::open(pods, timeout.unwrap_or(LIST_TIMEOUT)).map_err(|error| UnreachableError(error.message))?;
            let expand = |address: &String| match address.split_once(':') {
                Some((EVERY_POD, port)) if let Ok(port) = port.parse() => kube.addresses(port),
                _ => vec![address.clone()],
            };
            *addresses = addresses.iter().flat_map(expand).collect();
            Dialer::Kube(kube)
        }
        None => scheme
            .and_then(|scheme| EnvironmentProxy::read(&(scheme.engine.proxy_variables)(scheme.tls), &variable))
            .map_or(Dialer::Direct, |proxy| Dialer::Environment(Arc::new(proxy))),
    })
}
