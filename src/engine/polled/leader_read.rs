//! Sends a read through a member that it must pass on to its leader. That uses other connections than
//! Raft does, so it can fail in a cluster whose logs are in order.

use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;

use super::http::Channel;
use super::reading::{SourceError, SourceReading};
use super::token::BearerToken;
use super::track::{SourceRole, SourceSpec};
use super::{Source, json};
use crate::engine::EngineOptions;
use crate::model::{Cause, ConnectFailure};
use crate::transport::net::BoxFuture;

const INTERVAL: Duration = Duration::from_secs(3);
/// A call with a token appears in audit logs, so it is rare while it succeeds.
const AUDITED_INTERVAL: Duration = Duration::from_mins(1);

pub(in crate::engine) struct LeaderRead {
    path: &'static str,
    /// Set if the call needs a token.
    token: Option<Arc<BearerToken>>,
    channel: Channel,
    has_failed: bool,
}

impl LeaderRead {
    pub(in crate::engine) fn new(
        options: &EngineOptions,
        address: &str,
        path: &'static str,
        token: Option<Arc<BearerToken>>,
    ) -> Self {
        Self { path, token, channel: json::channel(options, address), has_failed: false }
    }

    /// Returns how the read has failed. Other sources report a member that is down or denies access.
    async fn failure(&mut self) -> Option<&'static str> {
        let token = match &self.token {
            Some(_) if self.channel.clearance().is_none() => return None,
            Some(token) => Some(token.get()?),
            None => None,
        };
        match self.channel.get_with_token(self.path, token.as_ref(), json::TIMEOUT).await {
            Ok(reply) if reply.status == StatusCode::INTERNAL_SERVER_ERROR => Some("ends with HTTP status 500"),
            Err(error) if error.failure == ConnectFailure::NoAnswer => Some("gets no answer"),
            Ok(_) | Err(_) => None,
        }
    }
}

impl Source for LeaderRead {
    fn spec(&self) -> SourceSpec {
        SourceSpec { name: self.path, provides: "whether a member serves its clients", role: SourceRole::Details }
    }

    fn interval(&self) -> Duration {
        if self.token.is_some() && !self.has_failed { AUDITED_INTERVAL } else { INTERVAL }
    }

    fn poll(&mut self) -> BoxFuture<'_, Result<SourceReading, SourceError>> {
        Box::pin(async {
            let failure = self.failure().await;
            self.has_failed = failure.is_some();
            let problem = failure.map(|failure| (Cause::ReadsFail, format!("GET {} {failure}", self.path)));
            Ok(SourceReading { problems: Vec::from_iter(problem), ..SourceReading::default() })
        })
    }

    fn reset(&mut self) {
        self.channel.disconnect();
    }
}
