//! The `lease` file, which records for how many milliseconds this node promises a leader not to
//! vote for another node.
//!
//! A leader relies on that promise to serve lease reads. A node that restarts with a shorter
//! election timeout, or without lease reads, must still wait for as long as it promised before. The
//! file keeps the longer duration until that wait is over.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use super::HostError;
use crate::model::TICK;
use crate::raft::{Options, Ticks};
use crate::storage::StorageError;
use crate::transport::clock::ClusterClock;
use crate::util::durable;

const FILE: &str = "lease";

/// With lease reads, a node that replies to a leader promises not to vote for a while. This holds
/// the length of that promise before and after the node's last restart. Both are in milliseconds of
/// real time, and zero means that lease reads are off.
#[derive(Clone, Debug)]
pub(super) struct LeasePromise {
    path: PathBuf,
    previous_ms: u64,
    current_ms: u64,
    /// The duration of a tick in real time.
    tick: Duration,
}

impl LeasePromise {
    pub(super) fn read(data_dir: &Path, options: &Options, clock: &ClusterClock) -> Result<Self, HostError> {
        let path = data_dir.join(FILE);
        let previous_ms = read_promised_ms(data_dir)?;
        let tick = clock.to_real(TICK);
        let current_ms =
            if options.leases { (options.election_timeout_ticks * tick.as_micros() as u64).div_ceil(1_000) } else { 0 };
        Ok(Self { path, previous_ms, current_ms, tick })
    }

    /// Returns how long the node promised not to vote before it restarted, in ticks of the current
    /// length.
    pub(super) fn previous_ticks(&self) -> Ticks {
        self.previous_ms.saturating_mul(1_000).div_ceil(self.tick.as_micros() as u64)
    }

    /// Saves the lease duration to disk if it has increased since the last run. Must be called
    /// before the node replies to any leader, because each reply promises not to vote for that
    /// long.
    pub(super) fn extend(&self) -> Result<(), StorageError> {
        if self.current_ms > self.previous_ms { self.store() } else { Ok(()) }
    }

    /// If the node was restarted with a shorter lease duration, saves the new duration to disk. A
    /// leader may still rely on the old duration, so this first waits for that to pass. Never
    /// returns.
    pub(super) async fn shorten(self) -> Infallible {
        if self.current_ms < self.previous_ms {
            tracing::info!("lease reads were allowed with a longer timeout; not voting for {} ms", self.previous_ms);
            tokio::time::sleep(Duration::from_millis(self.previous_ms)).await;
            if let Ok(Err(error)) = tokio::task::spawn_blocking(move || self.store()).await {
                tracing::warn!(%error, "the next start will wait for the previous election timeout again");
            }
        }
        std::future::pending().await
    }

    fn store(&self) -> Result<(), StorageError> {
        let stored = durable::replace(&self.path, durable::PRIVATE, format!("{}\n", self.current_ms).as_bytes());
        stored.map_err(|source| StorageError::Io { doing: "writing", path: self.path.clone(), source })
    }
}

/// Returns what the last run of the node has promised.
pub(super) fn read_promised_ms(data_dir: &Path) -> Result<u64, HostError> {
    let path = data_dir.join(FILE);
    let previous = match fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
        read => read.and_then(|text| text.trim().parse().map_err(io::Error::other)),
    };
    previous.map_err(|error| HostError::DataDir {
        path,
        reason: format!("cannot be read ({error}): wait for the previous election timeout to pass, then delete it")
            .into(),
    })
}
