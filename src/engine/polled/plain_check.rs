//! Finds out whether a port without TLS is an engine's own, before a secret is sent to it.
//!
//! A user who forgets `+tls` or mistypes a port reaches a TLS server, a redirect to one, or another
//! program. None of them gives the answer that the engine gives to a request without a secret.

use super::http::Reply;
use super::reading::SourceError;
use crate::model::ConnectFailure;

/// Requests that need no secret, and that a member answers even if it is sealed or has no leader.
#[derive(Clone, Copy, Debug)]
pub struct PlainCheck {
    /// Paths of GET requests, or gRPC methods with an empty request. They are tried in order, until
    /// one gets the expected answer.
    pub paths: &'static [&'static str],
    pub is_expected: fn(&Reply) -> bool,
}

impl PlainCheck {
    /// No server passes this check, so secrets need TLS.
    pub const NONE: Self = Self { paths: &["/"], is_expected: |_| false };

    /// Turns an unexpected answer into the result of the call that was not made.
    pub(super) fn refusal(reply: Reply) -> Result<Reply, SourceError> {
        // A denial would pass for a verdict on the secret, and a success for a result of the call.
        let status = reply.status;
        let message = if reply.is_denial() {
            format!(
                "it denies a request without a token or password (HTTP status {status}), as a gateway may, so none \
                 was sent: use TLS, or name a server"
            )
        } else if status.is_success() {
            format!(
                "it does not answer as this engine does without TLS (HTTP status {status}), so no token or password \
                 was sent; check the scheme and the port"
            )
        } else {
            return Ok(reply);
        };
        Err(SourceError::new(ConnectFailure::Other, message))
    }
}

impl Default for PlainCheck {
    fn default() -> Self {
        Self::NONE
    }
}
