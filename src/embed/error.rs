//! Errors from starting or running a node.
//!
//! Messages from lower layers suggest command-line flags. This module replaces each flag with the
//! corresponding builder method.

use crate::server::host::{HaltReason, HostError};
use crate::session::ClusterError;

/// An error returned when a node fails to start or halts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// A setting is missing or conflicts with another.
    #[error("{0}")]
    Settings(String),
    /// The data directory is locked, corrupt or full, or belongs to another node.
    #[error("{0}")]
    Folder(String),
    /// A listen address could not be bound.
    #[error("{0}")]
    Address(String),
    /// The node halted because of a disk failure or a safety violation.
    #[error("{0}")]
    Halted(String),
    /// The nodes started but did not elect a leader in time.
    #[error("no leader was elected: {0}; check that the machine is not overloaded")]
    NoLeader(String),
}

impl From<ClusterError> for NodeError {
    fn from(error: ClusterError) -> Self {
        let text = flags_to_methods(&error.to_string());
        match error {
            ClusterError::InvalidNodeCount { .. }
            | ClusterError::NodeCountMismatch { .. }
            | ClusterError::MemoryProcesses => Self::Settings(text),
            ClusterError::Unreachable { .. }
            | ClusterError::NoRaftState { .. }
            | ClusterError::AccessDenied { .. }
            | ClusterError::SeveralClusters { .. }
            | ClusterError::UncertainCluster { .. } => Self::Address(text),
            ClusterError::Locked { .. }
            | ClusterError::NotAClusterDir { .. }
            | ClusterError::WorldWritable { .. }
            | ClusterError::NewerFormat { .. }
            | ClusterError::Unreadable { .. }
            | ClusterError::Stores(_)
            | ClusterError::Create { .. }
            | ClusterError::Io { .. } => Self::Folder(text),
        }
    }
}

impl From<HostError> for NodeError {
    fn from(error: HostError) -> Self {
        let text = flags_to_methods(&error.to_string());
        match error {
            HostError::Members(_)
            | HostError::Exposed { .. }
            | HostError::NotBootstrapped { .. }
            | HostError::OtherCluster { .. }
            | HostError::NoChaos { .. }
            | HostError::Tokens(_)
            | HostError::Tls(_)
            | HostError::Halted { reason: HaltReason::Settings, .. } => Self::Settings(text),
            HostError::Peers(_) | HostError::Listen { .. } | HostError::JoinUnreachable { .. } => Self::Address(text),
            HostError::DataDir { .. } | HostError::DataLost { .. } | HostError::Audit { .. } => Self::Folder(text),
            HostError::Halted { .. } => Self::Halted(text),
        }
    }
}

/// Replaces each command-line flag in `text` with its builder method, so that `--data-dir` becomes
/// `data_dir()`.
pub(super) fn flags_to_methods(text: &str) -> String {
    let mut parts = text.split("--");
    let mut output = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        // Two hyphens within a word, such as a path, do not start a flag.
        if output.ends_with(|c: char| !c.is_whitespace() && !"(`".contains(c)) {
            output.push_str("--");
            output.push_str(part);
            continue;
        }
        let end = part.find(|c: char| !c.is_ascii_lowercase() && c != '-').unwrap_or(part.len());
        let (flag, rest) = part.split_at(end);
        let method = match flag {
            "tls-ca" | "tls-cert" | "tls-key" => "tls".to_owned(),
            "enable-chaos" => "chaos".to_owned(),
            "insecure-i-know" => "insecure".to_owned(),
            flag => flag.replace('-', "_"),
        };
        let call = format!("{method}()");
        // The three TLS flags all map to `tls()`. If they appear as a list, write `tls()` only
        // once.
        if output.ends_with(&format!("{call}, ")) {
            output.truncate(output.len() - 2);
        } else {
            output.push_str(&call);
        }
        output.push_str(rest);
    }
    output
}

#[cfg(test)]
mod tests {
    use super::flags_to_methods;

    #[test]
    fn errors_name_builder_methods_instead_of_cli_flags() {
        let flags = "give --tls-ca, --tls-cert, --tls-key and --token-file, or listen on 127.0.0.1";
        assert_eq!(flags_to_methods(flags), "give tls() and token_file(), or listen on 127.0.0.1");
        assert_eq!(flags_to_methods("choose another --data-dir"), "choose another data_dir()");
        assert_eq!(flags_to_methods("/srv/raft--a is full"), "/srv/raft--a is full");
    }
}
