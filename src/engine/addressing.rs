//! Describes how an engine's own client chooses the address to connect to.

/// A client's variable that raft-tui does not apply, and what to do instead.
pub type Unsupported = (&'static str, &'static str);

/// The advice for a variable that serves to pass a reverse proxy.
pub(super) const BYPASS_REVERSE_PROXY: &str = "give a server's own address instead of the reverse proxy's";

/// The address conventions of an engine's client. A string is empty if it does not apply.
#[derive(Clone, Copy, Debug)]
pub struct Addressing {
    /// The URL that the client uses if no variable gives one.
    pub default_url: &'static str,
    /// The names of compatible products, which users may try as a scheme.
    pub aliases: &'static [&'static str],
    /// The variable with the URL of a local agent, which is used if no server's URL is set.
    pub agent_variable: &'static str,
    /// The variable that makes the client find its servers in DNS instead of using `default_url`.
    pub discovery_variable: &'static str,
    /// The conventional port for TLS, if the engine serves it on a separate port.
    pub tls_port: Option<u16>,
    /// Boolean variables, each with the value that selects TLS for an address without a scheme.
    pub tls_switches: &'static [(&'static str, bool)],
    /// Well-known ports of the engine that do not serve the API that raft-tui reads.
    pub other_ports: &'static [u16],
    /// The variables to name if they are set and a connection fails.
    pub unsupported: &'static [Unsupported],
}

impl Addressing {
    pub(super) const NONE: Self = Self {
        default_url: "",
        aliases: &[],
        agent_variable: "",
        discovery_variable: "",
        tls_port: None,
        tls_switches: &[],
        other_ports: &[],
        unsupported: &[],
    };
}
