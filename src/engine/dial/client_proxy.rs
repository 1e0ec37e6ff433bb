//! Describes how an engine's own client uses a proxy. The console reads the same variables, and
//! keeps the commands that it suggests on its own route.

use std::sync::Arc;

use super::{Dialer, EnvironmentProxy, Proxy};
use crate::transport::address;
use crate::util::text::{safe, shell_word};

#[derive(Clone, Copy, Debug)]
pub struct ClientProxy {
    /// The client's own variables, in order of precedence. They apply to every address.
    pub own_variables: &'static [&'static str],
    /// The variable that all Go programs share, for connections without and with TLS. It does not
    /// apply to loopback addresses or to those in `NO_PROXY`.
    pub shared_variable: Option<[&'static str; 2]>,
    pub supports_socks: bool,
    pub supports_http: bool,
}

impl ClientProxy {
    /// Go's HTTP client.
    pub const HTTP: Self = Self {
        own_variables: &[],
        shared_variable: Some(["HTTP_PROXY", "HTTPS_PROXY"]),
        supports_socks: true,
        supports_http: true,
    };

    fn shared_variable(&self, uses_tls: bool) -> Option<&'static str> {
        self.shared_variable.map(|names| names[usize::from(uses_tls)])
    }

    /// Returns the route that the client's variables select. Each may be in upper or lower case.
    pub fn read(&self, uses_tls: bool, environment: &dyn Fn(&str) -> Option<String>) -> Result<Dialer, String> {
        let get = |name: &str| environment(name).or_else(|| environment(&name.to_lowercase()));
        for name in self.own_variables {
            if let Some(value) = get(name) {
                return Ok(Dialer::Proxy(Arc::new(self.parse(name, &value)?)));
            }
        }
        let Some(name) = self.shared_variable(uses_tls) else { return Ok(Dialer::Direct) };
        let Some(value) = get(name) else { return Ok(Dialer::Direct) };
        let proxy = EnvironmentProxy::new(name, self.parse(name, &value), get("NO_PROXY").unwrap_or_default());
        Ok(Dialer::Environment(Arc::new(proxy)))
    }

    /// Parses a proxy as the client would. `source` names the setting in messages.
    pub fn parse(&self, source: &str, value: &str) -> Result<Proxy, String> {
        let scheme = if self.supports_http { "http" } else { "socks5" };
        let url = if value.contains("://") { value.to_owned() } else { format!("{scheme}://{value}") };
        let proxy: Proxy = url.parse().map_err(|usage| format!("invalid proxy in {source}: {usage}"))?;
        Ok(proxy.set_by(source))
    }

    /// Makes a shell command of the client take the same route as `dialer` does to the `given`
    /// addresses.
    ///
    /// If the client cannot take that route, the whole line becomes a comment that says where to
    /// run it. On this machine, the command could reach another server at the same address.
    #[must_use]
    pub fn command(&self, command: &str, dialer: &Dialer, uses_tls: bool, given: &[String]) -> String {
        match dialer {
            Dialer::Direct | Dialer::Environment(_) => command.to_owned(),
            Dialer::Proxy(proxy) => match self.variables_for(proxy, uses_tls, given) {
                Some(variables) => format!("{variables} {command}"),
                None => format!("# on a host behind the proxy: {command}"),
            },
            Dialer::Kube(_) => match dialer.kube_context() {
                Some(name) => format!("# inside the Kubernetes cluster {}: {command}", safe(name)),
                None => format!("# inside the Kubernetes cluster: {command}"),
            },
        }
    }

    /// Returns the assignments with which the client uses `proxy`, or `None` if it cannot.
    fn variables_for(&self, proxy: &Proxy, uses_tls: bool, given: &[String]) -> Option<String> {
        let is_supported = if proxy.is_socks() { self.supports_socks } else { self.supports_http };
        if !is_supported {
            return None;
        }
        let url = match proxy.source() {
            // The URL has a password, so let the shell supply it, or fail if it cannot.
            Some(name) if proxy.has_password() && self.own_variables.contains(&name) => format!("\"${{{name}:?}}\""),
            _ => shell_word(&proxy.to_string()),
        };
        if let Some(name) = self.own_variables.first() {
            return Some(format!("{name}={url}"));
        }
        // The console discovers loopback addresses only if it was given one.
        if given.iter().any(|address| address::is_loopback(address)) {
            return None;
        }
        Some(format!("NO_PROXY= no_proxy= {}={url}", self.shared_variable(uses_tls)?))
    }
}
