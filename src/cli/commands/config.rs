//! `raft-tui config`: prints the dashboard's settings, and checks every kind of settings file.

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::{Args, Subcommand};

use super::node;
use crate::cli::Exit;
use crate::cli::connect::contexts::ContextsFile;
use crate::cli::connect::{ClusterTarget, TokenChoice, check_cluster, split_endpoints};
use crate::cli::errors::{ConfigError, with_causes};
use crate::cli::parse::read_settings_file;
use crate::cli::preferences::{self, Preferences};

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Examples:
  raft-tui config show > config.toml
  raft-tui config check config.toml
  raft-tui config check

Exit codes: 0 the files are valid; 78 a file is invalid or cannot be read.";

#[derive(Clone, Debug, Args)]
pub struct ConfigArguments {
    #[command(subcommand)]
    action: ConfigAction,
}

#[derive(Clone, Debug, Subcommand)]
enum ConfigAction {
    /// Print a config.toml template with all dashboard settings
    Show,
    /// Check settings, key bindings, contexts or a node.toml
    Check {
        /// File to check [default: config.toml, keys.toml and contexts.toml in ~/.config/raft-tui]
        #[arg(value_name = "FILE")]
        file: Option<PathBuf>,
    },
}

/// Checks that the tokens and certificates of every context can be read, without connecting.
fn check_contexts(path: &Path) -> anyhow::Result<()> {
    let settings = ContextsFile::load(path)?;
    for name in settings.current.iter().chain(settings.contexts.keys()) {
        let check = || {
            let mut cluster = settings.get(name, path)?.resolved(path);
            cluster.endpoints = split_endpoints(cluster.endpoints.iter().map(String::as_str));
            anyhow::ensure!(!cluster.endpoints.is_empty(), "no endpoints are set");
            check_cluster(&cluster)?;
            cluster.probes()?;
            // Checking a file must not run kubectl.
            cluster.endpoints = crate::cli::connect::route::endpoints(&cluster);
            cluster.kube = None;
            cluster.kube_context = None;
            ClusterTarget { cluster, context: Some(name.clone()), has_saved_pods: false }.spec(TokenChoice::Best)
        };
        if let Err(error) = check() {
            let header = format!("[contexts.{name}]");
            let line =
                read_settings_file(path)?.lines().position(|line| line.trim().starts_with(&header)).unwrap_or(0) + 1;
            let message = format!("context `{name}`: {}", with_causes(&error));
            return Err(ConfigError::Line { path: path.to_owned(), line, message }.into());
        }
    }
    Ok(())
}

/// Validates a node settings file, a contexts file or a preferences file. The file's keys determine
/// which it is. Returns text to append to the success message.
fn check(path: &Path) -> anyhow::Result<&'static str> {
    let text = read_settings_file(path)?;
    let has = |keys: &[&str]| {
        text.lines().filter_map(|line| line.split(['=', '.', ']']).next()).any(|key| keys.contains(&key.trim()))
    };
    if has(&["id", "listen", "control", "data-dir", "peers", "[peers"]) {
        let is_new = node::check_file(path).with_context(|| format!("cannot start a node with {}", path.display()))?;
        return Ok(if is_new { "; the first start needs --bootstrap" } else { "" });
    }
    if has(&["current", "[contexts"]) {
        check_contexts(path)?;
    } else if let Some(problem) = Preferences::parse(path, &text)?.problems.into_iter().next() {
        return Err(problem.into());
    }
    Ok("")
}

pub(crate) fn run(arguments: &ConfigArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
    match &arguments.action {
        ConfigAction::Show => write!(out, "{}", preferences::example())?,
        ConfigAction::Check { file: Some(path) } => writeln!(out, "{} is fine{}", path.display(), check(path)?)?,
        ConfigAction::Check { file: None } => {
            if let Some(problem) = Preferences::load()?.problems.into_iter().next() {
                return Err(problem.into());
            }
            // An invalid contexts file causes only a warning. The dashboard works without contexts,
            // and a token file that one refers to may be only temporarily missing.
            let is_valid = |path: &PathBuf| {
                check_contexts(path).inspect_err(|error| crate::cli::stdio::warn(&with_causes(error))).is_ok()
            };
            let contexts = ContextsFile::path().ok().filter(is_valid);
            let files: Vec<_> = preferences::default_paths().into_iter().chain(contexts).collect();
            if files.is_empty() {
                writeln!(out, "cannot locate the settings: HOME is not set")?;
            }
            for path in files {
                writeln!(out, "{} {}", path.display(), if path.is_file() { "is fine" } else { "does not exist" })?;
            }
        }
    }
    Ok(Exit::Success)
}
