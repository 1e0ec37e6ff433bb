//! Resolves the login and the TLS settings of an engine that takes operations on a second port.

use std::path::PathBuf;

use super::contexts::{ClusterContext, TargetError};
use super::engine_args;
use super::engine_tls;
use super::variables::{named_variable, variable};
use crate::engine::login::{ClientProfile, any_url_needs_tls};
use crate::engine::secret::Secret;
use crate::engine::{Credentials, EngineOptions, Scheme};

/// Reads the saved settings of the engine's own client, if this session can have a use for them.
pub(in crate::cli) fn profile(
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
pub(in crate::cli) fn configure(
    cluster: &ClusterContext,
    scheme: Scheme,
    profile: ClientProfile,
    mut options: EngineOptions,
) -> anyhow::Result<EngineOptions> {
    let Some(files) = scheme.engine.login_files.filter(|_| cluster.access.is_some()) else { return Ok(options) };
    let names = &scheme.engine.variables;
    let tls = (!scheme.tls).then(|| engine_tls::load(cluster, names, &profile)).transpose()?;
    // As in the engine's own client, a certificate from any source rules out a login without TLS.
    let requires_tls = engine_tls::is_configured(cluster)
        || [names.ca, names.cert, names.key].into_iter().any(|name| variable(name).is_some())
        || [&profile.ca, &profile.cert, &profile.key].into_iter().any(Option::is_some)
        || variable(files.url_variable).is_some_and(|urls| any_url_needs_tls(&urls));
    options.client_port = profile.port;
    options.client_port.tls = tls;
    options.client_port.requires_tls |= requires_tls;

    let has_flag = cluster.user.is_some() || cluster.token_file.is_some();
    let from_variable = files.key_variables.iter().find_map(|name| named_variable(name)).filter(|_| !has_flag);
    let (mut setting, mut creds) = match (&cluster.creds, from_variable) {
        (None, Some((name, path))) => (name, Some(PathBuf::from(path))),
        (path, _) => ("--creds".to_owned(), path.clone()),
    };
    if creds.is_none() && options.credentials.is_none() && options.token.is_none() {
        match (variable(names.user).or(profile.user), variable(names.password).map(Secret::new).or(profile.password)) {
            (Some(user), Some(password)) => {
                options.credentials = Some(Credentials { user, password, password_file: None });
            }
            // The engine's client treats a user without a password as a token.
            (Some(token), None) => options.token = Some(Secret::new(token)),
            (None, _) => {
                setting = format!("`creds` or `nkey` in {}", profile.name);
                creds = profile.creds;
                options.token = profile.token;
            }
        }
    }
    if let Some(path) = creds {
        let key = (files.parse_key)(&engine_args::read_secret_file("credentials", &setting, &path)?);
        options.client_port.key =
            Some(key.map_err(|reason| TargetError::Password(format!("{} {reason}", path.display())))?);
    }
    Ok(options)
}
