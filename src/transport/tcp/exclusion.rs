//! Persists which peers have rejected this node's data directory as wiped or outdated
//! ([`Refusals`]), and shares that set between the node's connections.
//!
//! While any peer rejects it, the node is *excluded*: it sends and accepts no Raft messages, does
//! not lead, and serves no reads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use tokio::sync::watch;

use super::KnownPeers;
use super::refusals::Refusals;
use crate::raft::names;

/// How often a node that is excluded from its cluster repeats its handshakes, to learn whether the
/// peers that rejected it have been removed.
const RECHECK_INTERVAL: Duration = Duration::from_secs(3);

pub(super) struct Exclusion {
    known: Arc<dyn KnownPeers>,
    refusals: watch::Sender<Refusals>,
    /// Whether `refusals` excludes this node, cached in an atomic because every message checks it.
    pub(super) flag: Arc<AtomicBool>,
    /// Held while the refusals are written to disk.
    storing: tokio::sync::Mutex<()>,
}

impl Exclusion {
    pub(super) fn new(known: Arc<dyn KnownPeers>) -> Self {
        let refusals = Refusals(known.refused_by());
        let flag = Arc::new(AtomicBool::new(refusals.excludes_node()));
        Self { known, refusals: watch::Sender::new(refusals), flag, storing: tokio::sync::Mutex::default() }
    }

    pub(super) fn is_active(&self) -> bool {
        self.flag.load(Relaxed)
    }

    /// Completes when the node has been excluded for [`RECHECK_INTERVAL`].
    pub(super) async fn recheck_due(&self) {
        loop {
            // This cannot fail, because `self` owns the channel's sender.
            drop(self.refusals.subscribe().wait_for(Refusals::excludes_node).await);
            tokio::time::sleep(RECHECK_INTERVAL).await;
            if self.is_active() {
                return;
            }
        }
    }

    /// Applies the result of a handshake, and stores the refusals if they changed.
    pub(super) async fn update(&self, change: impl FnOnce(&mut Refusals)) {
        let has_changed = self.refusals.send_if_modified(|refusals| {
            let before = refusals.clone();
            change(refusals);
            self.flag.store(refusals.excludes_node(), Relaxed);
            *refusals != before
        });
        if !has_changed {
            return;
        }
        if let Some(alarm) = self.alarm() {
            tracing::warn!("{alarm}");
        } else {
            tracing::info!("peers no longer refuse this node's data directory");
        }
        let _guard = self.storing.lock().await;
        let known = Arc::clone(&self.known);
        let refused_by = self.refusals.borrow().0.clone();
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || known.store_refused_by(&refused_by)).await {
            tracing::error!("cannot save the list of peers that refuse this node: {error}");
        }
    }

    /// Returns the alarm text if this node is excluded from its cluster.
    pub(super) fn alarm(&self) -> Option<String> {
        let refused_by: Vec<_> = self.refusals.borrow().0.iter().copied().collect();
        (!refused_by.is_empty()).then(|| {
            format!(
                "this node neither votes nor serves, because its data directory is not the one known to {}: use `member replace`, \
                 or, if a majority is affected, stop those nodes and run `raft-tui recover` on an intact one",
                names(&refused_by)
            )
        })
    }
}
