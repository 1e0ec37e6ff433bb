//! Opens the console's connections to the members of any engine: directly, through a proxy, or
//! through `kubectl port-forward`.
//!
//! A failure of the route says nothing about the member behind it, so [`DialError`] keeps the two
//! apart.

mod attempts;
mod client_proxy;
mod environment;
mod forward;
mod kube;
mod kube_cluster;
mod kubectl;
mod member;
mod pod;
mod pod_status;
mod proxy;

use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use tokio::net::UnixStream;
use tokio::time::{Instant, timeout};

use crate::model::ConnectFailure;
use crate::transport::address;
use crate::transport::net::{BoxFuture, Listener, Net, Tcp, Wire};
pub use client_proxy::ClientProxy;
pub use environment::EnvironmentProxy;
pub use kube::{Kube, PodSelector};
pub use kube_cluster::KubeCluster;
pub use proxy::Proxy;

/// How long a connection waits for the route itself. Every API call has a longer time limit, so a
/// hung route is not mistaken for a hung member.
const ROUTE_TIMEOUT: Duration = Duration::from_millis(1_300);

/// Why a connection could not be opened.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct DialError {
    pub failure: ConnectFailure,
    pub message: String,
}

impl DialError {
    const fn route(message: String) -> Self {
        Self { failure: ConnectFailure::Route, message }
    }

    fn refused(message: impl Into<String>) -> Self {
        Self { failure: ConnectFailure::Refused, message: message.into() }
    }
}

impl From<io::Error> for DialError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::ConnectionRefused => Self::refused("connection refused"),
            _ => Self { failure: ConnectFailure::Other, message: error.to_string() },
        }
    }
}

impl From<DialError> for io::Error {
    fn from(error: DialError) -> Self {
        match error.failure {
            ConnectFailure::Refused => Self::new(io::ErrorKind::ConnectionRefused, error.message),
            _ => Self::other(error.message),
        }
    }
}

/// The route to a cluster. Clones share their state.
#[derive(Clone, Default)]
pub enum Dialer {
    #[default]
    Direct,
    Proxy(Arc<Proxy>),
    Environment(Arc<EnvironmentProxy>),
    Kube(Arc<Kube>),
}

impl Dialer {
    /// Connects to `HOST:PORT`, or to the local socket `unix:PATH`.
    pub async fn connect(&self, address: &str) -> Result<Wire, DialError> {
        if let Some(path) = socket_path(address) {
            return match UnixStream::connect(path).await {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    Err(DialError::refused("the socket does not exist"))
                }
                stream => Ok(Box::new(stream?)),
            };
        }
        match self {
            Self::Direct => Ok(Tcp.dial(address).await?),
            Self::Proxy(proxy) => proxy.attempts.record(address, proxy.connect(address)).await,
            Self::Environment(proxy) => proxy.attempts.record(address, proxy.connect(address)).await,
            Self::Kube(kube) => kube.connect(address).await,
        }
    }

    /// Gives a proxy more time to answer.
    pub fn allow(&self, extra_time: Duration) {
        let proxy = match self {
            Self::Proxy(proxy) => Some(&**proxy),
            Self::Environment(variable) => variable.proxy.as_ref().ok(),
            Self::Direct | Self::Kube(_) => None,
        };
        if let Some(proxy) = proxy {
            proxy.extra_time.get_or_init(|| extra_time);
        }
    }

    /// Whether connections to `address` take a route, on whose far side host names are resolved.
    #[must_use]
    pub fn is_routed(&self, address: &str) -> bool {
        match self {
            Self::Direct => false,
            Self::Environment(proxy) => socket_path(address).is_none() && proxy.applies_to(address),
            Self::Proxy(_) | Self::Kube(_) => true,
        }
    }

    /// Starts the port forwards to `addresses`, so that they do not use up the time of a call.
    pub async fn prepare(&self, addresses: &[impl AsRef<str> + Sync]) {
        let Self::Kube(kube) = self else { return };
        let mut forwards = Vec::new();
        for address in addresses {
            forwards.extend(kube.forward(address.as_ref()));
        }
        for forward in forwards {
            drop(forward.local_port().await);
        }
    }

    /// Returns what the route knows about a failed connection to `address`, if anything.
    async fn diagnose(&self, address: &str, lost_at: Instant) -> Option<DialError> {
        let recent = match self {
            Self::Direct => return None,
            Self::Kube(kube) => return kube.check(address, lost_at).await.err(),
            Self::Proxy(proxy) => proxy.attempts.recent(address, lost_at),
            Self::Environment(proxy) => proxy.attempts.recent(address, lost_at),
        };
        match recent {
            Some(result) => result.err(),
            // A local socket does not take the route.
            None if socket_path(address).is_some() => None,
            None => timeout(ROUTE_TIMEOUT + Duration::from_millis(100), self.connect(address)).await.ok()?.err(),
        }
    }

    /// Returns a suffix that names the route to `addresses`, for a timeout that it may have caused.
    #[must_use]
    pub fn timeout_suffix(&self, addresses: &[impl AsRef<str>]) -> String {
        let is_routed = addresses.iter().any(|address| self.is_routed(address.as_ref()));
        match self {
            Self::Environment(proxy) if is_routed => proxy.hint(),
            Self::Direct | Self::Environment(_) => String::new(),
            Self::Proxy(proxy) => format!(" through {}", proxy.describe()),
            Self::Kube(_) => format!(" through kubectl ({})", kubectl::USE_SSH),
        }
    }

    /// Returns the pods, if the route is `--kube`.
    #[must_use]
    pub fn kube(&self) -> Option<&Kube> {
        if let Self::Kube(kube) = self { Some(kube) } else { None }
    }

    /// Returns the name of the Kubernetes context, if the route is `--kube`.
    #[must_use]
    pub fn kube_context(&self) -> Option<&str> {
        self.kube()?.cluster().context()
    }

    /// Whether two addresses lead to one port of one host, without resolving names.
    #[must_use]
    pub fn is_same(&self, one: &str, other: &str) -> bool {
        address::is_same(one, other)
            || (port(one) == port(other) && self.kube().is_some_and(|kube| kube.is_same_pod(one, other)))
    }

    /// Returns the further names for which the certificate at `address` may be issued, if that is a pod.
    #[must_use]
    pub fn pod_names(&self, address: &str) -> Vec<String> {
        self.kube().map_or_default(|kube| kube.server_names(address))
    }
}

impl fmt::Debug for Dialer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Direct => "Direct",
            Self::Proxy(_) => "Proxy",
            Self::Environment(_) => "Environment",
            Self::Kube(_) => "Kube",
        })
    }
}

fn socket_path(address: &str) -> Option<&str> {
    address.strip_prefix("unix:").filter(|path| !path.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Returns the host and port to name in an HTTP request to `address`.
#[must_use]
pub fn authority(address: &str) -> &str {
    socket_path(address).map_or(address, |_| "localhost")
}

fn port(address: &str) -> Option<u16> {
    address.rsplit_once(':')?.1.parse().ok()
}

/// Returns the host of an address, without the brackets of IPv6.
fn bare_host(address: &str) -> &str {
    address::host(address).trim_matches(['[', ']'])
}

impl Net for Dialer {
    fn dial<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Wire>> {
        Box::pin(async move { Ok(self.connect(address).await?) })
    }

    fn look_up<'a>(&'a self, address: &'a str) -> BoxFuture<'a, ()> {
        match self {
            _ if socket_path(address).is_some() => Box::pin(async {}),
            Self::Environment(variable) if variable.applies_to(address) => match &variable.proxy {
                Ok(proxy) => Tcp.look_up(&proxy.address),
                Err(_) => Box::pin(async {}),
            },
            Self::Direct | Self::Environment(_) => Tcp.look_up(address),
            Self::Proxy(proxy) => Tcp.look_up(&proxy.address),
            Self::Kube(_) => Box::pin(async move { self.prepare(&[address]).await }),
        }
    }

    fn redial_interval(&self) -> Duration {
        if self.kube().is_some() { forward::REDIAL_INTERVAL } else { Tcp.redial_interval() }
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Tcp.listen(address)
    }
}
