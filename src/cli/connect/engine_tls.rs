//! Resolves the TLS settings for external engines. Flags and contexts come first, then the
//! variables of the engine's own client, then its saved profile, and last the system's CAs.

use std::path::{Path, PathBuf};

use anyhow::Context as _;

use super::contexts::{ClusterContext, TargetError};
use super::variables::{named_variable, variable};
use crate::cli::stdio;
use crate::engine::login::ClientProfile;
use crate::engine::polled::tls::{ClientTls, Trust};
use crate::engine::{ClientVariables, Scheme};
use crate::transport::tls::TlsError;
use crate::util::secrets;

/// The usual locations of the system's CA bundle.
const SYSTEM_CAS: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// Returns the flag or variable that turns verification off. `--tls-ca` overrides a variable.
fn skipped_by(cluster: &ClusterContext, names: &ClientVariables) -> Result<Option<String>, TargetError> {
    if cluster.tls_skip_verify {
        return Ok(Some("--tls-skip-verify".into()));
    }
    let (name, skips) = names.skip_verify;
    let Some((name, value)) = named_variable(name).filter(|_| cluster.tls_ca.is_none()) else { return Ok(None) };
    match value.to_lowercase().as_str() {
        "1" | "t" | "true" => Ok(skips.then_some(name)),
        "0" | "f" | "false" => Ok((!skips).then_some(name)),
        _ => Err(TargetError::Setting(format!("{name} must be true or false"))),
    }
}

/// Loads the system's CAs. As in Go, the two variables replace them only if both are set.
fn system_trust() -> Trust {
    let set: Vec<_> =
        ["SSL_CERT_FILE", "SSL_CERT_DIR"].into_iter().filter_map(|it| Some((it, variable(it)?))).collect();
    let names: Vec<_> = set.iter().map(|(name, _)| *name).collect();
    let mut trust = Trust::new((!names.is_empty()).then(|| names.join(" or ")));
    let bundle = SYSTEM_CAS.into_iter().find(|file| set.len() < 2 && Path::new(file).is_file());
    let paths = set.iter().flat_map(|(name, paths)| paths.split(':').map(move |path| (*name, path)));
    for (name, path) in paths.chain(bundle.map(|file| ("the system's CAs", file))) {
        if let Err(error) = trust.add_path(Path::new(path)) {
            stdio::warn(&format!("{name}: {error}"));
        }
    }
    trust
}

fn trust(cluster: &ClusterContext, names: &ClientVariables, profile: &ClientProfile) -> anyhow::Result<Trust> {
    let from_path = |source: &str, path: &Path| Trust::from_path(source, path).context(source.to_owned());
    if let Some(path) = &cluster.tls_ca {
        let own = "RAFT_TUI_TLS_CA";
        let source = if variable(own).is_some_and(|it| Path::new(&it) == path) { own } else { "--tls-ca" };
        Ok(Trust::from_path(source, path)?)
    } else if let Some((name, path)) = named_variable(names.ca) {
        from_path(&name, Path::new(&path))
    } else if let Some((name, pem)) = named_variable(names.ca_pem) {
        Ok(Trust::from_pem(&name, &pem)?)
    } else if let Some((name, path)) = named_variable(names.ca_directory) {
        from_path(&name, Path::new(&path))
    } else if let Some(path) = &profile.ca {
        from_path(&profile.name, path)
    } else {
        Ok(system_trust())
    }
}

/// Returns whether a flag or the context has a setting that needs TLS.
pub(in crate::cli) const fn is_configured(cluster: &ClusterContext) -> bool {
    cluster.tls_ca.is_some() || cluster.tls_cert.is_some() || cluster.tls_key.is_some() || cluster.tls_skip_verify
}

/// Reads the certificates and the key, and warns about unsafe settings.
pub(in crate::cli) fn load(
    cluster: &ClusterContext,
    names: &ClientVariables,
    profile: &ClientProfile,
) -> anyhow::Result<ClientTls> {
    let file = |set: &Option<PathBuf>, name, saved: &Option<PathBuf>| {
        set.clone().or_else(|| variable(name).map(PathBuf::from)).or_else(|| saved.clone())
    };
    let cert = file(&cluster.tls_cert, names.cert, &profile.cert);
    let key = file(&cluster.tls_key, names.key, &profile.key);
    if cert.is_some() != key.is_some() {
        let message =
            format!("--tls-cert and --tls-key must be used together, as must {} and {}", names.cert, names.key);
        return Err(TargetError::Setting(message).into());
    }
    let trust = if let Some(source) = skipped_by(cluster, names)? {
        stdio::warn(&format!("server certificates are not verified, because of {source}"));
        None
    } else {
        Some(trust(cluster, names, profile)?)
    };
    if let Some(Err(error)) = key.as_deref().map(secrets::read_external) {
        let setting = match (&cluster.tls_key, named_variable(names.key)) {
            (Some(_), _) => "--tls-key".to_owned(),
            (None, Some((name, _))) => name,
            (None, None) => format!("`key` in {}", profile.name),
        };
        return Err(
            anyhow::Error::new(TlsError::Read { path: key.unwrap_or_default(), source: error }).context(setting)
        );
    }
    let mut tls = ClientTls::new(trust, cert.as_deref().zip(key.as_deref()))?;
    if let Some(warning) = key.and_then(|key| secrets::warning("key", &key)) {
        stdio::warn(&warning);
    }
    tls.server_name = cluster.tls_server_name.clone().or_else(|| variable(names.server_name));
    Ok(tls)
}

/// Returns the TLS settings for the endpoints, or `None` if their scheme has no TLS.
pub(in crate::cli) fn for_endpoints(
    cluster: &ClusterContext,
    scheme: Scheme,
    profile: &ClientProfile,
) -> anyhow::Result<Option<ClientTls>> {
    if !scheme.tls && is_configured(cluster) && scheme.engine.login_files.is_none() {
        let secure = Scheme { tls: true, ..scheme };
        return Err(TargetError::Setting(format!("{scheme} does not use certificates: write {secure}")).into());
    }
    scheme.tls.then(|| load(cluster, &scheme.engine.variables, profile)).transpose()
}
