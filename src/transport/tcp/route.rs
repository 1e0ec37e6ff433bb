//! The addresses at which one peer may be reached.
//!
//! The handshake proves which node responds, so trying a wrong address is harmless. A node
//! therefore tries every address that it knows, and a mistyped or outdated one cannot cut it off
//! from a peer.

use crate::raft::NodeId;

/// The address at which the operator expects a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Configured {
    pub(super) address: String,
    /// Whether the address comes from `member add` or `member move`, rather than from `--peers`.
    pub(super) is_in_log: bool,
}

impl Configured {
    /// Returns the warning that the configured address failed with `error`, and that the peer was
    /// reached at `used` instead.
    pub(super) fn advice(&self, peer: NodeId, used: &str, error: &str) -> String {
        let (source, advice) = if self.is_in_log {
            ("the cluster's log", format!("start it there, or run `member move {peer} {used}`"))
        } else {
            ("--peers", "correct --peers on this node".to_owned())
        };
        format!("{peer} is reachable at {used}, not at {} as {source} says ({error}): {advice}", self.address)
    }
}

/// All addresses of one peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Route {
    pub(super) configured: Option<Configured>,
    /// The other addresses, the most trusted first.
    pub(super) fallbacks: Vec<String>,
}

impl Route {
    /// Returns the distinct addresses, in the order in which to try them.
    pub(crate) fn candidates(&self, first: Option<&String>, last: Option<&String>) -> Vec<String> {
        let configured = self.configured.as_ref().map(|configured| &configured.address);
        let mut candidates: Vec<String> = Vec::new();
        for address in first.into_iter().chain(configured).chain(&self.fallbacks).chain(last) {
            if !address.is_empty() && !candidates.contains(address) {
                candidates.push(address.clone());
            }
        }
        candidates
    }
}
