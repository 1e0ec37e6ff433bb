//! Polls what a server reports about itself as a whole: its figures, storage limits and health.

use std::time::Duration;

use tokio::time::Instant;

use super::monitor::Monitor;
use crate::engine::EngineOptions;
use crate::engine::polled::Source;
use crate::engine::polled::reading::{SourceError, SourceReading};
use crate::engine::polled::track::{SourceRole, SourceSpec};
use crate::model::Cause;
use crate::transport::net::BoxFuture;

const INTERVAL: Duration = Duration::from_secs(5);

const CLOSE_INTERVAL: Duration = Duration::from_millis(1_200);

/// The interval between health checks that pass. It is long because the server inspects every
/// stream and consumer for each check.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

pub(super) struct Health {
    monitor: Monitor,
    /// When the health check last passed, unless there has been a problem since.
    passed_at: Option<Instant>,
}

impl Health {
    pub(super) fn new(options: &EngineOptions, address: &str) -> Self {
        Self { monitor: Monitor::new(options, address), passed_at: None }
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
        let passed_at = self.passed_at.take().filter(|at| at.elapsed() < CHECK_INTERVAL);
        let settings = self.monitor.settings().await?;
        let mut problems = settings.problems;
        if passed_at.is_none() {
            problems.extend(self.failure().await?.map(|error| (Cause::Unhealthy, format!("/healthz: {error}"))));
        }
        self.passed_at = problems.is_empty().then(|| passed_at.unwrap_or_else(Instant::now));
        Ok(SourceReading { problems, only_for: Some(super::read::peer_id(&settings.name)), ..settings.measured })
    }
}

impl Source for Health {
    fn spec(&self) -> SourceSpec {
        SourceSpec { name: "/healthz", provides: "storage limits and failed streams", role: SourceRole::Details }
    }

    fn interval(&self) -> Duration {
        INTERVAL
    }

    fn close_interval(&self) -> Option<Duration> {
        // A health check that has not passed is repeated with each call, and is expensive.
        self.passed_at.map(|_| CLOSE_INTERVAL)
    }

    fn poll(&mut self) -> BoxFuture<'_, Result<SourceReading, SourceError>> {
        Box::pin(self.read())
    }

    fn reset(&mut self) {
        self.monitor.disconnect();
        self.passed_at = None;
    }
}
