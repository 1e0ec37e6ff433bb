//! Polls what a server reports about itself as a whole: its storage limits and its health check.

use std::time::Duration;

use super::monitor::Monitor;
use crate::engine::EngineOptions;
use crate::engine::polled::Source;
use crate::engine::polled::reading::{SourceError, SourceReading};
use crate::engine::polled::track::{SourceRole, SourceSpec};
use crate::model::Cause;
use crate::transport::net::BoxFuture;

/// The interval between health checks. It is long because the server inspects every stream and
/// consumer for each check.
const INTERVAL: Duration = Duration::from_secs(30);
const UNHEALTHY_INTERVAL: Duration = Duration::from_secs(5);

/// The health check can fail briefly under load, so a failure is confirmed by a second check after
/// this delay.
const CONFIRM_AFTER: Duration = Duration::from_secs(2);

pub(super) struct Health {
    monitor: Monitor,
    is_healthy: bool,
}

impl Health {
    pub(super) fn new(options: &EngineOptions, address: &str) -> Self {
        Self { monitor: Monitor::new(options, address), is_healthy: false }
    }

    /// Runs the server's health check and returns the reported failure, if any. Raft failures are
    /// ignored: they occur in every election, and the Raft state is read separately anyway.
    async fn failure(&mut self) -> Result<Option<String>, SourceError> {
        Ok(self
            .monitor
            .health()
            .await?
            .filter(|error| !error.contains("meta leader") && !error.contains("group node unhealthy")))
    }

    async fn read(&mut self) -> Result<SourceReading, SourceError> {
        self.is_healthy = false;
        let settings = self.monitor.settings().await?;
        let mut problems = settings.problems;
        if self.failure().await?.is_some() {
            tokio::time::sleep(CONFIRM_AFTER).await;
            problems.extend(self.failure().await?.map(|error| (Cause::Unhealthy, format!("/healthz: {error}"))));
        }
        self.is_healthy = problems.is_empty();
        Ok(SourceReading { problems, only_for: Some(super::read::peer_id(&settings.name)), ..SourceReading::default() })
    }
}

impl Source for Health {
    fn spec(&self) -> SourceSpec {
        SourceSpec { name: "/healthz", provides: "storage limits and failed streams", role: SourceRole::Details }
    }

    fn interval(&self) -> Duration {
        if self.is_healthy { INTERVAL } else { UNHEALTHY_INTERVAL }
    }

    fn poll(&mut self) -> BoxFuture<'_, Result<SourceReading, SourceError>> {
        Box::pin(self.read())
    }
}
