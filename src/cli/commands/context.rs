//! `raft-tui context` lists and edits the saved connection settings of clusters.
//!
//! A change is written to disk before it is reported.

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::{Args, Subcommand};

use crate::cli::connect::contexts::{AccessArg, ClusterContext, ContextsFile, TargetError, check_name};
use crate::cli::connect::engine_args::{self, EngineArgs};
use crate::cli::connect::{self, check_cluster, split_endpoints};
use crate::cli::stdio;
use crate::cli::{Exit, toml_file};
use crate::model::Access;
use crate::util::redact::HIDDEN;
use crate::util::secrets::{may_be_secret, shown_path};
use crate::util::text::sanitize_str;

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Examples:
  raft-tui context set prod --endpoints 10.0.0.1:7101 --token-file ~/prod.token
  raft-tui context use prod
  raft-tui status

Contexts are stored in $RAFT_TUI_CONFIG [default: raft-tui/contexts.toml in
$XDG_CONFIG_HOME or ~/.config].";

#[derive(Clone, Debug, Args)]
pub struct ContextArguments {
    #[command(subcommand)]
    pub what: ContextCommand,
}

#[derive(Clone, Debug, Subcommand)]
pub enum ContextCommand {
    /// List all contexts; `*` marks the current one
    List,
    /// Show a context [default: the current one]
    Show {
        /// Context name
        name: Option<String>,
    },
    /// Switch to a context
    Use {
        /// Context name
        name: String,
    },
    /// Create or update a context; the first becomes current
    Set {
        /// Context name
        name: String,
        /// Node addresses. Other engines need a scheme, such as `etcd://` or `vault+tls://`
        #[arg(long, alias = "endpoint", value_name = "ADDR,…", value_delimiter = ',')]
        endpoints: Vec<String>,
        /// File with your token
        #[arg(long, value_name = "FILE")]
        token_file: Option<PathBuf>,
        /// Certificate of the cluster's CA
        #[arg(long, value_name = "FILE")]
        tls_ca: Option<PathBuf>,
        /// Highest access level to request
        #[arg(long, value_enum)]
        access: Option<AccessArg>,
        /// Console name shown to other users
        #[arg(long = "name", value_name = "NAME", value_parser = connect::name)]
        console: Option<String>,
        /// Show the cluster as production, and ask for its name before drills and loads
        #[arg(long, value_name = "true|false", num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
        production: Option<bool>,
        #[command(flatten)]
        engine: Box<EngineArgs>,
    },
    /// Delete a context
    Delete {
        /// Context name
        name: String,
    },
}

/// Runs the subcommand on the file at `path`.
pub(crate) fn run(arguments: &ContextArguments, path: &Path, out: &mut dyn Write) -> anyhow::Result<Exit> {
    let is_edit = !matches!(arguments.what, ContextCommand::List | ContextCommand::Show { .. });
    let _lock =
        is_edit.then(|| toml_file::lock(path)).transpose().with_context(|| format!("writing {}", path.display()))?;
    let mut settings = ContextsFile::load(path)?;
    match &arguments.what {
        ContextCommand::List => {
            let width = settings.contexts.keys().map(String::len).max().unwrap_or_default();
            for (name, cluster) in &settings.contexts {
                let mark = if settings.current.as_ref() == Some(name) { '*' } else { ' ' };
                let line = format!("{mark} {name:width$}  {}", cluster.shown_endpoints());
                writeln!(out, "{}", sanitize_str(line.trim_end()))?;
            }
        }
        ContextCommand::Show { name } => {
            let Some(name) = name.as_ref().or(settings.current.as_ref()) else {
                writeln!(out, "no current context; see `raft-tui context list`")?;
                return Ok(Exit::Failed);
            };
            show(name, &settings.get(name, path)?.resolved(path), out)?;
        }
        ContextCommand::Use { name } => {
            settings.get(name, path)?;
            settings.current = Some(name.clone());
            settings.save(path)?;
            writeln!(out, "switched to context {}", sanitize_str(name))?;
        }
        ContextCommand::Set { name, endpoints, token_file, tls_ca, access, console, production, engine } => {
            check_name(name)?;
            let endpoints = &split_endpoints(endpoints.iter().map(String::as_str));
            let mut cluster = settings.contexts.get(name).cloned().unwrap_or_default();
            if !endpoints.is_empty() {
                cluster.endpoints.clone_from(endpoints);
            }
            if cluster.endpoints.is_empty()
                && let Some(preset) = engine.preset
            {
                cluster.endpoints.push(preset.endpoint.to_owned());
            }
            if cluster.endpoints.is_empty() {
                return Err(TargetError::NoEndpoints.into());
            }
            let mut token_file = token_file.clone();
            let mut tls_ca = tls_ca.clone();
            let mut engine = engine.clone();
            // Store absolute paths, because a relative path would later be resolved against the
            // contexts file.
            let given = [
                &mut token_file,
                &mut tls_ca,
                &mut engine.tls_cert,
                &mut engine.tls_key,
                &mut engine.password_file,
                &mut engine.creds,
            ];
            for path in given.into_iter().flatten().filter(|path| !path.starts_with("~")) {
                if may_be_secret(path) {
                    let message = format!("there is no file {}: pass the path of a file", shown_path(path));
                    return Err(TargetError::Setting(message).into());
                }
                if !path.exists() {
                    stdio::warn(&format!("there is no file {}", sanitize_str(&shown_path(path))));
                }
                *path = std::path::absolute(&path)?;
            }
            cluster.token_file = token_file.or(cluster.token_file);
            engine.apply(tls_ca.as_ref(), &mut cluster);
            if let [scheme] = &cluster.endpoints[..]
                && scheme.ends_with("://")
                && cluster.kube.is_none()
            {
                let scheme = sanitize_str(scheme);
                let message = format!("without --kube, a context needs an address: pass --endpoints {scheme}HOST");
                return Err(TargetError::Setting(message).into());
            }
            check_cluster(&cluster)?;
            engine.route.check_savable()?;
            let place = engine.route.pin(&mut cluster)?.map_or_default(|found| format!(" for {found}"));
            cluster.access = access.or(cluster.access);
            cluster.name = console.clone().or(cluster.name);
            cluster.production = production.unwrap_or(cluster.production);
            settings.contexts.insert(name.clone(), cluster);
            settings.current.get_or_insert_with(|| name.clone());
            settings.save(path)?;
            writeln!(out, "saved context {name}{place}")?;
        }
        ContextCommand::Delete { name } => {
            settings.get(name, path)?;
            settings.contexts.remove(name);
            settings.current.take_if(|current| current == name);
            settings.save(path)?;
            writeln!(out, "deleted context {}", sanitize_str(name))?;
        }
    }
    Ok(Exit::Success)
}

fn show(name: &str, cluster: &ClusterContext, out: &mut dyn Write) -> std::io::Result<()> {
    let shown = |path: &Option<PathBuf>| path.as_deref().map(shown_path);
    writeln!(out, "name        {}", sanitize_str(name))?;
    writeln!(out, "endpoints   {}", sanitize_str(&cluster.shown_endpoints()))?;
    let access = cluster.access.map(|level| Access::from(level).to_string());
    let rows = [
        ("token file", shown(&cluster.token_file)),
        ("tls ca", shown(&cluster.tls_ca)),
        ("access", access),
        ("as", cluster.name.clone()),
    ];
    for (label, value) in rows {
        writeln!(out, "{label:<12}{}", sanitize_str(&value.unwrap_or_else(|| "none".into())))?;
    }
    for (flag, value) in engine_args::flags(cluster).into_iter().chain(connect::route::flags(cluster)) {
        let is_secret_file = ["--tls-key", "--creds", "--password-file"].contains(&flag);
        let value = match value {
            Some(path) if is_secret_file => Some(shown_path(Path::new(&path))),
            Some(user) if flag == "--user" && engine_args::has_password_in_user(cluster) => {
                user.split(':').next().map(|name| format!("{name}:{HIDDEN}"))
            }
            value => value,
        };
        let label = flag.trim_start_matches('-').replace('-', " ");
        writeln!(out, "{label:<11} {}", sanitize_str(value.as_deref().unwrap_or("yes")))?;
    }
    if let Some(server) = &cluster.kube_server {
        writeln!(out, "kube server {}", sanitize_str(server))?;
    }
    for (kind, hook) in &cluster.hooks {
        writeln!(out, "hook        {kind}: {}", crate::drill::hooks::print(&hook.run))?;
    }
    for name in cluster.probe.keys() {
        writeln!(out, "probe       {}", sanitize_str(name))?;
    }
    if cluster.production {
        writeln!(out, "production  yes")?;
    }
    Ok(())
}
