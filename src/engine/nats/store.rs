//! Times a read of the Raft group that was written to last. A group holds its lock while it writes
//! to the disk, and NATS has no metric for that time.

use std::time::Duration;

use tokio::time::Instant;

use super::monitor::Monitor;
use crate::engine::EngineOptions;
use crate::engine::polled::Source;
use crate::engine::polled::reading::{SourceError, SourceReading};
use crate::engine::polled::track::{SourceRole, SourceSpec};
use crate::transport::net::BoxFuture;

const INTERVAL: Duration = Duration::from_secs(3);
const CLOSE_INTERVAL: Duration = Duration::from_millis(130);
const CHOICE_INTERVAL: Duration = Duration::from_mins(2);

/// With more groups or accounts than this, it costs too much to look for the busiest.
const GROUPS_MAX: u64 = 200;
const ACCOUNTS_MAX: usize = 20;

/// A group says something about the disk only if it was written to within this time.
const BUSY_WITHIN_MS: u64 = 15_000;

/// The account and the internal name of a group.
type Choice = Option<(String, String)>;

pub(super) struct Store {
    monitor: Monitor,
    chosen: Option<(Choice, Instant)>,
}

impl Store {
    pub(super) fn new(options: &EngineOptions, address: &str) -> Self {
        Self { monitor: Monitor::new(options, address), chosen: None }
    }

    async fn choose(&mut self) -> Result<Choice, SourceError> {
        if self.monitor.settings().await?.groups > GROUPS_MAX {
            return Ok(None);
        }
        let mut busiest = None;
        for account in self.monitor.accounts().await?.into_iter().take(ACCOUNTS_MAX) {
            let (groups, reply) = self.monitor.raft_groups_of(&account, "").await?;
            for (name, group) in groups {
                // The age is known to within a second, so prefer a stream among the recent ones.
                let age_ms = group.written_at().and_then(|time| reply.age_ms(time)).unwrap_or(u64::MAX);
                let candidate = (age_ms / 2_000, !name.starts_with('S'), account.clone(), name);
                if busiest.as_ref().is_none_or(|best| candidate < *best) {
                    busiest = Some(candidate);
                }
            }
        }
        Ok(busiest.map(|(_, _, account, name)| (account, name)))
    }

    async fn read(&mut self) -> Result<SourceReading, SourceError> {
        let Some((choice, _)) = self.chosen.as_ref().filter(|(_, at)| at.elapsed() < CHOICE_INTERVAL) else {
            self.chosen = Some((self.choose().await?, Instant::now()));
            return Ok(SourceReading::default());
        };
        let Some((account, name)) = choice else { return Ok(SourceReading::default()) };
        let (groups, reply) = self.monitor.raft_groups_of(account, name).await?;
        let age_ms = groups.get(name).and_then(|group| reply.age_ms(group.written_at()?));
        if groups.is_empty() {
            self.chosen = None;
        }
        Ok(SourceReading {
            is_timed_read: age_ms.is_some_and(|ms| ms <= BUSY_WITHIN_MS),
            is_new_connection: reply.is_new_connection,
            bytes: reply.received_bytes,
            ..SourceReading::default()
        })
    }
}

impl Source for Store {
    fn spec(&self) -> SourceSpec {
        SourceSpec { name: "/raftz of a stream", provides: "slow disks", role: SourceRole::Timing }
    }

    fn interval(&self) -> Duration {
        INTERVAL
    }

    fn close_interval(&self) -> Option<Duration> {
        Some(CLOSE_INTERVAL)
    }

    fn poll(&mut self) -> BoxFuture<'_, Result<SourceReading, SourceError>> {
        Box::pin(self.read())
    }

    fn reset(&mut self) {
        self.monitor.disconnect();
    }
}
