//! Finds out whether a port without TLS is an engine's own, before a secret is sent to it.
//!
//! A user who forgets `+tls` or mistypes a port reaches a TLS server, a redirect to one, or another
//! program. None of them gives the answer that the engine gives to a request without a secret.

use hyper::StatusCode;

use super::http::Reply;
use super::reading::SourceError;
use crate::model::ConnectFailure;

/// A request that needs no secret, and that a member answers even if it is sealed or has no leader.
#[derive(Clone, Copy, Debug)]
pub struct PlainCheck {
    /// The path of a GET request, or a gRPC method with an empty request.
    pub path: &'static str,
    pub is_expected: fn(&Reply) -> bool,
}

impl PlainCheck {
    /// No server passes this check, so secrets need TLS.
    pub const NONE: Self = Self { path: "/", is_expected: |_| false };

    /// Turns an unexpected answer into the result of the call that was not made.
    pub(super) fn refusal(reply: Reply) -> Result<Reply, SourceError> {
        // These statuses would pass for a result of the call, or for a verdict on its secret.
        let is_denial = matches!(reply.status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);
        if !reply.status.is_success() && !is_denial {
            return Ok(reply);
        }
        let message = format!(
            "it does not answer as this engine does without TLS (HTTP status {}), so no token or password was sent; \
             check the scheme and the port",
            reply.status
        );
        Err(SourceError::new(ConnectFailure::Other, message))
    }
}

impl Default for PlainCheck {
    fn default() -> Self {
        Self::NONE
    }
}
