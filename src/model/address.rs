//! The syntax of `HOST:PORT`, for every flag, setting and command that takes an address.

use std::net::{IpAddr, Ipv6Addr};

use crate::raft::configuration::ADDRESS_BYTES_MAX;
use crate::util::redact::without_login;
use crate::util::text::sanitize_str;

/// What an address is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The address will be listened on. Port 0 picks a free port, and a wildcard host means all
    /// interfaces.
    Listen,
    /// This machine will connect to the address, so its port must not be 0.
    Connect,
    /// Other machines will connect to the address, so it must not have port 0 or a wildcard host.
    Advertise,
}

/// The error for a string that is not a valid `HOST:PORT` address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{}` is not an address: {problem}write HOST:PORT, as in 10.0.0.1:7001", sanitize_str(.text))]
pub(crate) struct AddressError {
    text: String,
    problem: &'static str,
}

/// Checks that `text` is a host name, an IPv4 address or an IPv6 address, followed by a colon and a
/// port.
pub(crate) fn check(text: &str, purpose: Purpose) -> Result<(), AddressError> {
    let invalid = |problem| Err(AddressError { text: without_login(text), problem });
    if text.contains("://") {
        return invalid("URLs are not accepted; ");
    }
    if text.contains('@') {
        return invalid("a user or a password is not accepted; ");
    }
    let Some((host, port)) = split(text).filter(|(host, _)| is_host(host) && text.len() <= ADDRESS_BYTES_MAX) else {
        return invalid("");
    };
    if port == 0 && purpose != Purpose::Listen {
        return invalid("nothing listens on port 0; ");
    }
    if purpose == Purpose::Advertise && ip(host).is_some_and(|ip| ip.is_unspecified()) {
        return invalid("other nodes cannot connect to a wildcard; ");
    }
    Ok(())
}

/// Returns the host part of `HOST:PORT`. An IPv6 host keeps its brackets.
pub(crate) fn host(address: &str) -> &str {
    split(address).map_or(address, |(host, _)| host)
}

/// Puts an IPv6 host in brackets. A manifest that fills in the host cannot know whether it needs them.
pub(crate) fn with_brackets(address: &str) -> String {
    match split(address) {
        Some((host, port)) if host.contains(':') => format!("[{}]:{port}", without_brackets(host)),
        _ => address.to_owned(),
    }
}

/// Whether the host is a name, and not an IP address.
pub(crate) fn is_name(address: &str) -> bool {
    ip(host(address)).is_none()
}

/// Whether only this machine can reach the address.
pub(crate) fn is_loopback(address: &str) -> bool {
    let host = host(address);
    host.eq_ignore_ascii_case("localhost") || ip(host).is_some_and(|ip| ip.to_canonical().is_loopback())
}

/// Whether two addresses are the same, without resolving names.
pub(crate) fn is_same(one: &str, other: &str) -> bool {
    let canonical = |address| {
        let (host, port) = split(address)?;
        let host = if host.eq_ignore_ascii_case("localhost") { "127.0.0.1" } else { host };
        Some((ip(host).map_or_else(|| host.to_ascii_lowercase(), |ip| ip.to_canonical().to_string()), port))
    };
    canonical(one).is_some_and(|one| Some(one) == canonical(other))
}

fn split(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':').filter(|(_, port)| port.bytes().all(|byte| byte.is_ascii_digit()))?;
    Some((host, port.parse().ok()?))
}

fn without_brackets(host: &str) -> &str {
    host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host)
}

fn ip(host: &str) -> Option<IpAddr> {
    without_brackets(host).parse().ok()
}

fn is_host(host: &str) -> bool {
    let is_valid_name = |name: &str| {
        !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
    };
    let inner = without_brackets(host);
    let (ipv6, zone) = inner.split_once('%').unwrap_or((inner, "0"));
    is_valid_name(host) || (ipv6.parse::<Ipv6Addr>().is_ok() && is_valid_name(zone))
}

#[cfg(test)]
mod tests {
    use super::{Purpose, check, is_loopback, is_same, with_brackets};

    #[test]
    fn port_zero_is_only_for_listening_and_wildcard_host_cannot_be_advertised() {
        let accepted =
            |text| [Purpose::Listen, Purpose::Connect, Purpose::Advertise].map(|purpose| check(text, purpose).is_ok());
        for text in ["10.0.0.1:7001", "node-1.example_a.org.:1", "[::1]:7001", "[fe80::1%2]:65535"] {
            assert_eq!(accepted(text), [true; 3], "{text}");
        }
        let long = format!("{}:1", "a".repeat(254));
        for text in
            ["", ":1", "a", "a:", "a:+1", "a:65536", "http://a:1", "a:1/", "u@a:1", "a b:1", "[a]:1", "ä:1", &long]
        {
            assert_eq!(accepted(text), [false; 3], "{text}");
        }
        assert_eq!(accepted("a:0"), [true, false, false]);
        assert_eq!([accepted("0.0.0.0:1"), accepted("[::]:1")], [[true, true, false]; 2]);
    }

    #[test]
    fn only_a_bare_ipv6_host_gets_brackets() {
        assert_eq!(with_brackets("fd00::1:7101"), "[fd00::1]:7101");
        for address in ["[fd00::1]:7101", "10.0.0.1:7101", "raft-0.raft:7101"] {
            assert_eq!(with_brackets(address), address);
        }
    }

    #[test]
    fn is_loopback_recognizes_loopback_addresses() {
        for local in ["127.0.0.1:7102", "[::1]:7101", "localhost:7101", "127.7.7.7:1", "[::ffff:127.0.0.1]:7101"] {
            assert!(is_loopback(local), "{local}");
        }
        for remote in ["10.0.0.1:7101", "[2001:db8::1]:7101", "node-1:7101", "localhost.example:7101", "0.0.0.0:7101"] {
            assert!(!is_loopback(remote), "{remote}");
        }
    }

    #[test]
    fn address_comparison_ignores_case_leading_zeros_and_localhost_spelling() {
        assert!(is_same("localhost:1", "127.0.0.1:01") && is_same("A:1", "a:1") && is_same("[::1]:1", "[0::1]:1"));
        assert!(!is_same("a:1", "a:2") && !is_same("", ""));
    }
}
