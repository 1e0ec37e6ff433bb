//! The settings of an engine that is watched on one port, and takes operations on a client port
//! with its own TLS settings and logins.

use std::path::PathBuf;

use super::dial::Proxy;
use super::polled::tls::ClientTls;
use super::secret::Secret;
use crate::util::url::Url;

/// Looks up an environment variable.
pub(super) type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

type ReadProfile = fn(Lookup<'_>, &[String]) -> Result<ClientProfile, String>;

/// Reads the login files of the engine's own client.
#[derive(Clone, Copy)]
pub struct LoginFiles {
    /// The variables that stand for `--creds`, in order of precedence.
    pub(crate) key_variables: &'static [&'static str],
    /// The variable with the client's URLs, in which `tls://` asks for TLS.
    pub(crate) url_variable: &'static str,
    pub(crate) parse_key: fn(&str) -> Result<UserKey, &'static str>,
    /// Returns the saved settings for a cluster at the given addresses, which may be empty.
    pub(crate) profile: ReadProfile,
}

/// A key with which a user signs the server's challenge.
#[derive(Clone)]
pub(crate) struct UserKey {
    pub(super) seed: Secret<[u8; 32]>,
    pub(super) jwt: Option<Secret>,
}

/// The settings that the engine's own client has saved. Flags and variables override them.
#[derive(Default)]
pub(crate) struct ClientProfile {
    /// The profile's name in messages.
    pub(crate) name: String,
    pub(crate) user: Option<String>,
    pub(crate) password: Option<Secret>,
    pub(crate) token: Option<Secret>,
    /// The proxy through which the client connects.
    pub(crate) proxy: Option<Proxy>,
    pub(crate) creds: Option<PathBuf>,
    pub(crate) ca: Option<PathBuf>,
    pub(crate) cert: Option<PathBuf>,
    pub(crate) key: Option<PathBuf>,
    pub(crate) port: ClientPort,
}

/// Whether any URL in a list that is separated by commas has a scheme that requires TLS.
pub(crate) fn any_url_needs_tls(urls: &str) -> bool {
    let schemes = urls.split(',').filter_map(|url| Url::split(url).scheme);
    schemes
        .map(|scheme| scheme.trim_matches([' ', '"', '\'']).to_ascii_lowercase())
        .any(|scheme| scheme == "tls" || scheme == "wss")
}

/// How to connect to the client port.
#[derive(Clone, Default)]
pub struct ClientPort {
    /// The TLS settings for this port, if the monitoring port has none.
    pub(crate) tls: Option<ClientTls>,
    /// Whether to use TLS even if the server does not ask for it.
    pub(crate) requires_tls: bool,
    /// Whether the TLS handshake precedes the server's greeting.
    pub(crate) tls_first: bool,
    pub(crate) inbox_prefix: Option<String>,
    pub(crate) key: Option<UserKey>,
    /// Names saved settings that are not used, for the message of a failed connection.
    pub(crate) unused: Option<String>,
}
