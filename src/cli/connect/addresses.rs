//! Parses the addresses of external engines, in raft-tui's syntax and in that of their own clients,
//! and suggests corrections.

use super::contexts::TargetError;
use super::variables::{named_variable, variable};
use crate::cli::Exit;
use crate::cli::errors::with_causes;
use crate::cli::parse::list_parts;
use crate::engine::{ENGINES, EngineDescriptor, Scheme};
use crate::session::ClusterError;
use crate::session::Silence;
use crate::transport::address::{self, Purpose};
use crate::util::url::Url;

/// Parses the endpoints of an external engine into a scheme and addresses. Returns `None` if there
/// is no scheme, which means that they are raft-tui nodes.
///
/// The first endpoint's scheme applies to the whole list.
pub fn parse_endpoints(endpoints: &[String]) -> Result<Option<(Scheme, Vec<String>)>, TargetError> {
    let scheme_of = |endpoint: &String| {
        let scheme = Url::split(endpoint).scheme?;
        Some(Scheme::parse(scheme).ok_or_else(|| unknown_scheme(endpoint)))
    };
    let schemes = endpoints.iter().filter_map(scheme_of).collect::<Result<Vec<_>, _>>()?;
    let Some(scheme) = schemes.first().copied() else { return Ok(None) };
    if schemes.iter().any(|other| *other != scheme) || endpoints.first().and_then(scheme_of).is_none() {
        return Err(TargetError::Setting("put one scheme before the first address; it applies to all of them".into()));
    }
    let address = |endpoint: &String| {
        complete(Url::split(endpoint).rest, scheme.engine.default_port)
            .ok_or_else(|| TargetError::Address(format!("{scheme}HOST:{}", scheme.engine.default_port)))
    };
    Ok(Some((scheme, endpoints.iter().map(address).collect::<Result<_, _>>()?)))
}

fn has_port(address: &str) -> bool {
    address.rsplit(']').next().is_some_and(|end| end.contains(':'))
}

fn port(address: &str) -> Option<u16> {
    address.rsplit_once(':')?.1.parse().ok()
}

/// Fills in a missing host or port. Returns `None` if the address is invalid.
fn complete(address: &str, default_port: u16) -> Option<String> {
    if let Some(path) = address.strip_prefix("unix:") {
        return (!path.is_empty() && !path.contains(char::is_control)).then(|| address.to_owned());
    }
    let address = match address.trim_end_matches('/') {
        port if port.starts_with(':') => format!("127.0.0.1{port}"),
        whole if has_port(whole) => whole.to_owned(),
        host => format!("{host}:{default_port}"),
    };
    address::check(&address, Purpose::Connect).is_ok().then_some(address)
}

/// Gives an engine's own client URL, such as `https://HOST:2379`, the scheme that its port implies.
pub(super) fn with_engine_scheme(endpoint: &str) -> Option<String> {
    let Url { scheme: Some(scheme @ ("http" | "https")), rest, .. } = Url::split(endpoint) else { return None };
    let address = rest.trim_end_matches('/');
    if address.contains(['@', '/']) {
        return None;
    }
    let port = port(address)?;
    let engine =
        EngineDescriptor::matching(|it| it.default_port == port || it.addressing.tls_port == Some(port)).next()?;
    Some(format!("{}{address}", Scheme { engine, tls: scheme == "https" }))
}

fn unknown_scheme(endpoint: &str) -> TargetError {
    let scheme = Url::split(endpoint).scheme.unwrap_or_default().to_ascii_lowercase();
    let advice = match scheme.as_str() {
        "http" | "https" | "tls" => suggest_by_port(endpoint),
        "unix" | "unixs" => Some(format!("For a socket, use a form such as {}://unix:PATH", ENGINES[0].scheme)),
        _ => suggest_by_alias(&scheme),
    };
    match advice {
        Some(advice) => TargetError::Setting(format!("`{scheme}://` does not name an engine. {advice}")),
        None => TargetError::Scheme(endpoint.to_owned()),
    }
}

/// Suggests the scheme for a product that shares the engine of another.
fn suggest_by_alias(scheme: &str) -> Option<String> {
    let name = scheme.trim_end_matches("+tls");
    let engine = EngineDescriptor::matching(|engine| engine.addressing.aliases.contains(&name)).next()?;
    Some(format!("Use {}", Scheme { engine, tls: name != scheme }))
}

/// Suggests an endpoint for a URL or an address whose port is typical of an engine.
pub(in crate::cli) fn suggest_by_port(url: &str) -> Option<String> {
    // Drop the user and the password, which must not appear in a message.
    let url = Url::split(url);
    let scheme = url.scheme.unwrap_or_default();
    let address = url.address.split('/').next()?;
    let port = port(address)?;
    let address = complete(address, port)?;
    let serves_api =
        |engine: &EngineDescriptor| engine.default_port == port || engine.addressing.tls_port == Some(port);
    let engine = EngineDescriptor::matching(|it| serves_api(it) || it.addressing.other_ports.contains(&port)).next()?;
    let tls = scheme.eq_ignore_ascii_case("https") || engine.addressing.tls_port == Some(port);
    let port = if serves_api(engine) { port } else { engine.default_port };
    let or =
        if scheme.is_empty() && !tls { format!(" ({} with TLS)", Scheme { engine, tls: true }) } else { String::new() };
    Some(format!("For {}, use {}{}:{port}{or}", engine.name, Scheme { engine, tls }, address::host(&address)))
}

/// Reads a boolean variable as Go does.
fn switch(name: &str) -> Option<bool> {
    match variable(name)?.to_lowercase().as_str() {
        "1" | "t" | "true" => Some(true),
        "0" | "f" | "false" => Some(false),
        _ => None,
    }
}

/// Returns whether the client's variables select TLS for an address without a scheme.
fn implies_tls(engine: &EngineDescriptor, address: &str) -> bool {
    // An engine with a separate port for TLS also serves plain HTTP to clients with certificates.
    let has_certificates = [engine.variables.ca, engine.variables.cert].into_iter().any(|it| variable(it).is_some());
    (has_certificates && engine.addressing.tls_port.is_none_or(|it| port(address) == Some(it)))
        || engine.addressing.tls_switches.iter().any(|(name, value)| switch(name) == Some(*value))
}

/// Converts a URL of the engine's client into an address, and returns whether it uses TLS.
fn convert(engine: &EngineDescriptor, url: &str) -> Result<(bool, String), &'static str> {
    if let Some((scheme @ ("unix" | "unixs"), path)) = url.split_once(':') {
        return Ok((scheme == "unixs", format!("unix:{}", path.strip_prefix("//").unwrap_or(path))));
    }
    let Url { scheme, rest, .. } = Url::split(url);
    if rest.trim_end_matches('/').contains(['@', '/']) {
        return Err("has a user or a path, which is not supported");
    }
    let implied = |port| if engine.urls_imply_http_port { port } else { engine.default_port };
    let (tls, port) = match scheme.unwrap_or_default().to_ascii_lowercase().as_str() {
        "https" => (true, implied(443)),
        "http" => (false, implied(80)),
        "" => (implies_tls(engine, rest), engine.default_port),
        _ => (false, engine.default_port),
    };
    Ok((tls, complete(rest, port).ok_or("is not a valid address")?))
}

/// Expands a bare scheme such as `etcd://` into the addresses that the engine's client would use.
/// Returns `None` unless `endpoints` is a single bare scheme.
pub(in crate::cli) fn from_client_environment(endpoints: &[String]) -> Option<Result<Vec<String>, TargetError>> {
    let [only] = endpoints else { return None };
    Some(client_endpoints(Scheme::parse(only.strip_suffix("://")?)?).map_err(TargetError::Setting))
}

fn client_endpoints(scheme: Scheme) -> Result<Vec<String>, String> {
    let engine = scheme.engine;
    let addressing = engine.addressing;
    let example = format!("{scheme}HOST:{}", engine.default_port);
    let (name, urls) = match [addressing.agent_variable, engine.variables.endpoints]
        .into_iter()
        .find_map(named_variable)
    {
        Some(found) => found,
        None if variable(addressing.discovery_variable).is_some() => return Err(unsupported(engine).join(". ")),
        None if addressing.default_url.is_empty() => return Err(format!("{scheme} needs an address, as in {example}")),
        None => (engine.variables.endpoints.to_owned(), addressing.default_url.to_owned()),
    };
    let invalid = |problem: &str| format!("{name} {problem}: give a server's own address, as in {example}");
    // Quotes stay in the value if it comes from a file such as Docker's `--env-file`.
    let urls = urls.replace(['"', '\''], "");
    let converted =
        list_parts(&urls).map(|url| convert(engine, url)).collect::<Result<Vec<_>, _>>().map_err(invalid)?;
    if converted.is_empty() {
        return Err(invalid("has no address"));
    }
    let forces_tls = scheme.tls || switch(engine.variables.use_tls) == Some(true);
    if !forces_tls && converted.windows(2).any(|pair| pair[0].0 != pair[1].0) {
        return Err(invalid("mixes addresses with and without TLS"));
    }
    Ok(converted
        .iter()
        .map(|(tls, address)| format!("{}{address}", Scheme { engine, tls: *tls || forces_tls }))
        .collect())
}

/// Describes each variable that is set and that only the engine's own client applies.
fn unsupported(engine: &EngineDescriptor) -> Vec<String> {
    let set = engine.addressing.unsupported.iter().filter_map(|(name, advice)| Some((named_variable(name)?.0, advice)));
    set.map(|(name, advice)| format!("raft-tui does not use {name}: {advice}")).collect()
}

/// Returns the reasons why the engine's own client might connect where raft-tui did not.
fn engine_hints(Scheme { engine, tls }: Scheme, addresses: &[String]) -> Vec<String> {
    let addressing = engine.addressing;
    let mut hints = unsupported(engine);
    if let Some((agent, url)) = named_variable(addressing.agent_variable)
        && let Ok((tls, address)) = convert(engine, &url)
        && !addresses.contains(&address)
    {
        hints.push(format!("To connect through {agent}, use {}{address}", Scheme { engine, tls }));
    }
    let Some(first) = addresses.first() else { return hints };
    match (port(first), addressing.tls_port) {
        (Some(port), _) if addressing.other_ports.contains(&port) => hints.extend(suggest_by_port(first)),
        (Some(port), Some(tls_port)) if tls && port == engine.default_port => {
            hints.push(format!("{} usually serves TLS on port {tls_port}", engine.name));
        }
        _ => {}
    }
    if first == Url::split(addressing.default_url).rest && variable(engine.variables.endpoints).is_none() {
        hints.push(format!("This is the default address; {} is not set", engine.variables.endpoints));
    }
    hints
}

/// Appends a sentence to an error's message, unless it is already there. Keeps the exit code.
pub(in crate::cli) fn with_hint(error: anyhow::Error, hint: &str) -> anyhow::Error {
    let message = with_causes(&error);
    if message.contains(hint) { error } else { error.context(format!("{message}. {hint}")) }
}

/// If `error` is a failure to connect to `endpoints`, adds hints about addresses and variables.
pub(in crate::cli) fn explain_failure(error: anyhow::Error, endpoints: &[String]) -> anyhow::Error {
    let is_denied = matches!(error.downcast_ref(), Some(ClusterError::AccessDenied { .. }));
    let is_full = matches!(error.downcast_ref(), Some(ClusterError::Full { .. }));
    let silence = match error.downcast_ref() {
        Some(ClusterError::Unreachable { silence, .. }) => *silence,
        _ => Silence::Unexplained,
    };
    if is_full || silence == Silence::Outage || (!is_denied && Exit::from_error(&error) != Exit::Unreachable) {
        return error;
    }
    let hints = match parse_endpoints(endpoints) {
        Ok(Some((scheme, addresses))) => engine_hints(scheme, &addresses),
        // With `--kube`, an endpoint may be a bare scheme.
        Err(_) => match endpoints.first().and_then(|first| Scheme::parse(first.strip_suffix("://")?)) {
            Some(scheme) => engine_hints(scheme, &[format!(":{}", scheme.engine.default_port)]),
            None => Vec::new(),
        },
        Ok(None) => match endpoints.iter().find_map(|endpoint| suggest_by_port(endpoint)) {
            Some(hint) => vec![hint],
            None if is_denied || silence == Silence::ServerResponds => Vec::new(),
            None => vec![format!("Other engines need a scheme, as in {}://HOST:PORT", ENGINES[0].scheme)],
        },
    };
    hints.iter().fold(error, |error, hint| with_hint(error, hint))
}
