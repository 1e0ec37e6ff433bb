//! Resolves the login and the TLS settings of an engine that takes operations on a second port.

use std::path::PathBuf;

use super::contexts::{ClusterContext, TargetError};
use super::variables::variable;
use super::{engine_args, engine_tls};
use crate::engine::login::ClientProfile;
use crate::engine::{Credentials, EngineOptions, Scheme};

/// Reads the saved settings of the engine's own client, if this session can have a use for them.
pub(super) fn profile(
    cluster: &ClusterContext,
    scheme: Scheme,
    addresses: &[String],
) -> Result<ClientProfile, TargetError> {
    match scheme.engine.login_files.filter(|_| scheme.tls || cluster.access.is_some()) {
        Some(files) => (files.profile)(&variable, addresses).map_err(TargetError::Password),
        None => Ok(ClientProfile::default()),
    }
}

/// Completes `options`. Nothing is read without `--access`, because watching needs no login.
pub(super) fn configure(
    cluster: &ClusterContext,
    scheme: Scheme,
    profile: ClientProfile,
    mut options: EngineOptions,
) -> anyhow::Result<EngineOptions> {
    let Some(files) = scheme.engine.login_files.filter(|_| cluster.access.is_some()) else { return Ok(options) };
    let names = &scheme.engine.variables;
    let tls = (!scheme.tls).then(|| engine_tls::load(cluster, names, &profile)).transpose()?;
    options.client_port = profile.port;
    options.client_port.tls = tls;
    options.client_port.requires_tls |= engine_tls::is_configured(cluster);

    let has_flag = cluster.user.is_some() || cluster.token_file.is_some();
    let from_variable = files.key_variables.iter().find_map(|name| variable(name)).filter(|_| !has_flag);
    let mut creds = cluster.creds.clone().or_else(|| from_variable.map(PathBuf::from));
    if creds.is_none() && options.credentials.is_none() && options.token.is_none() {
        match (variable(names.user).or(profile.user), variable(names.password).or(profile.password)) {
            (Some(user), Some(password)) => {
                options.credentials = Some(Credentials { user, password, password_file: None });
            }
            // The engine's client treats a user without a password as a token.
            (Some(token), None) => options.token = Some(token),
            (None, _) => (creds, options.token) = (profile.creds, profile.token),
        }
    }
    if let Some(path) = creds {
        let key = (files.parse_key)(&engine_args::read_secret_file("credentials", &path)?);
        options.client_port.key =
            Some(key.map_err(|reason| TargetError::Password(format!("{} {reason}", path.display())))?);
    }
    Ok(options)
}
