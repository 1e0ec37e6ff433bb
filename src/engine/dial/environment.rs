//! The proxy that `HTTP_PROXY` or `HTTPS_PROXY` names.
//!
//! It is obeyed as the engines' own clients obey it. Nothing that it applies to is tried directly,
//! because the same address may belong to another server on this side of the proxy.

use std::net::IpAddr;

use super::attempts::Attempts;
use super::{DialError, Proxy, bare_host, port};
use crate::transport::address;
use crate::transport::net::{Net as _, Tcp, Wire};

pub struct EnvironmentProxy {
    variable: &'static str,
    /// An invalid value is reported only if the proxy is needed.
    pub(super) proxy: Result<Proxy, String>,
    /// The value of `NO_PROXY`.
    exceptions: String,
    pub(super) attempts: Attempts,
}

impl EnvironmentProxy {
    pub(super) fn new(variable: &'static str, proxy: Result<Proxy, String>, exceptions: String) -> Self {
        Self { variable, proxy, exceptions, attempts: Attempts::default() }
    }

    pub(super) fn applies_to(&self, address: &str) -> bool {
        !is_exempt(&self.exceptions, address)
    }

    /// Returns a suffix for a failure. The variable is often meant only for the internet.
    pub(super) fn hint(&self) -> String {
        format!(" ({} applies to every host that NO_PROXY does not list)", self.variable)
    }

    pub(super) async fn connect(&self, address: &str) -> Result<Wire, DialError> {
        if !self.applies_to(address) {
            return Ok(Tcp.dial(address).await?);
        }

        let result = match &self.proxy {
            Ok(proxy) => proxy.connect(address).await,
            Err(message) => Err(DialError::route(message.clone())),
        };
        result.map_err(|error| DialError { message: format!("{error}{}", self.hint()), ..error })
    }
}

/// Applies `NO_PROXY` as Go's HTTP client does.
fn is_exempt(list: &str, address: &str) -> bool {
    let host = bare_host(address).to_ascii_lowercase();
    let ip = host.parse::<IpAddr>().ok();
    let matches = |entry: &str| {
        if let Some((network, bits)) = entry.split_once('/') {
            return ip.is_some_and(|ip| is_in_network(ip, network, bits));
        }
        if let Ok(listed) = entry.parse() {
            return ip == Some(listed);
        }
        let name = bare_host(entry);
        let has_host = match (ip, name.strip_prefix("*.").or_else(|| name.strip_prefix('.'))) {
            (Some(ip), _) => name.parse() == Ok(ip),
            (None, Some(domain)) => host.ends_with(&format!(".{domain}")),
            (None, None) => host == name || host.ends_with(&format!(".{name}")),
        };
        entry == "*" || (has_host && port(entry).is_none_or(|listed| Some(listed) == port(address)))
    };
    address::is_loopback(address)
        || list.to_ascii_lowercase().split(',').map(str::trim).filter(|entry| !entry.is_empty()).any(matches)
}

fn is_in_network(ip: IpAddr, network: &str, bits: &str) -> bool {
    let common_bits = match (ip, network.parse()) {
        (IpAddr::V4(ip), Ok(IpAddr::V4(network))) => (ip.to_bits() ^ network.to_bits()).leading_zeros(),
        (IpAddr::V6(ip), Ok(IpAddr::V6(network))) => (ip.to_bits() ^ network.to_bits()).leading_zeros(),
        _ => return false,
    };
    bits.parse().is_ok_and(|bits: u32| common_bits >= bits)
}

#[cfg(test)]
mod tests {
    use super::is_exempt;

    #[test]
    fn no_proxy_matches_domains_networks_and_ports() {
        for (list, exempt, proxied) in [
            ("", "localhost:1", "a.test:1"),
            ("x, A.test", "b.a.test:1", "ba.test:1"),
            (".a.test", "b.a.test:1", "a.test:1"),
            ("*.a.test", "b.a.test:1", "a.test:1"),
            ("a.test:2", "a.test:2", "a.test:1"),
            ("10.0.0.0/9", "10.127.0.1:1", "10.128.0.1:1"),
            ("fd00::1", "[fd00::1]:2", "[fd00::2]:1"),
        ] {
            assert!(is_exempt(list, exempt) && !is_exempt(list, proxied) && is_exempt("*", proxied), "{list}");
        }
    }
}
