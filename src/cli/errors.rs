//! Errors that many subcommands share. `exit.rs` maps them to exit codes.

use std::path::PathBuf;

/// No node responded.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct UnreachableError(pub String);

impl UnreachableError {
    /// Returns the error for a view in which no node has responded.
    pub(crate) fn timed_out(view: &crate::model::ClusterView) -> Self {
        if let Some((_, cause)) = crate::diagnosis::route_failure(view) {
            return Self(format!("the route to the cluster is down: {}", crate::util::text::safe(cause)));
        }
        Self("no node responded in time; check that the nodes are running and the control addresses are correct".into())
    }
}

/// The operation is not allowed. The message says how to allow it.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct NotAllowed(pub String);

/// The command line is invalid.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct UsageError(pub String);

/// An error in a settings file or in the flags of a node.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("reading {path}: {source}")]
    Read {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// A line cannot be parsed.
    #[error("{path}:{line}: {message}")]
    Line { path: PathBuf, line: usize, message: String },
    /// A value is not valid.
    #[error("{location}`{key}`: {message}")]
    Value {
        /// The prefix `FILE:LINE: `, or an empty string if the value came from a flag.
        location: String,
        key: &'static str,
        message: String,
    },
    /// A required setting is missing.
    #[error("--{0} is missing: set it as a flag or in the --config file")]
    Missing(&'static str),
}

impl ConfigError {
    /// An error about the value of a flag.
    pub(crate) const fn flag(key: &'static str, message: String) -> Self {
        Self::Value { location: String::new(), key, message }
    }
}

/// Formats an error with its causes, and skips causes whose text is already in the message.
pub(super) fn with_causes(error: &anyhow::Error) -> String {
    let mut message = error.to_string();
    for cause in error.chain().skip(1).map(ToString::to_string) {
        if !message.contains(&cause) {
            message = format!("{message}: {cause}");
        }
    }
    message
}
