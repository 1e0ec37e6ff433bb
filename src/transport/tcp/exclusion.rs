//! A node that a peer refuses for its store stays out of the whole cluster.
//!
//! One peer that remembers another store, or a later start, proves that this node has forgotten what it promised. Peers that
//! cannot know this would still accept it: two wiped nodes of three would elect each other and serve an empty state. So the node
//! sends and accepts no Raft messages until every peer that refused it has accepted it again. This survives restarts.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use super::KnownPeers;
use crate::raft::{NodeId, names};
use crate::util::sync::lock;

/// The peers that refuse this node for its store.
pub(super) struct Exclusion {
    known: Arc<dyn KnownPeers>,
    refused_by: Mutex<BTreeSet<NodeId>>,
    /// Whether that set is not empty; it is read for every message.
    is_on: AtomicBool,
    /// Held while the set is changed and stored.
    storing: tokio::sync::Mutex<()>,
}

impl Exclusion {
    pub(super) fn new(known: Arc<dyn KnownPeers>) -> Self {
        let refused_by = known.refused_by();
        let is_on = AtomicBool::new(!refused_by.is_empty());
        Self { known, refused_by: Mutex::new(refused_by), is_on, storing: tokio::sync::Mutex::default() }
    }

    pub(super) fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    /// Records whether `peer` has just refused or accepted this node's store.
    pub(super) async fn record(&self, peer: NodeId, refuses: bool) {
        {
            let mut refused_by = lock(&self.refused_by);
            if !(if refuses { refused_by.insert(peer) } else { refused_by.remove(&peer) }) {
                return;
            }
            self.is_on.store(!refused_by.is_empty(), Relaxed);
        }
        if let Some(alarm) = self.alarm() {
            tracing::warn!("{alarm}");
        } else {
            tracing::info!("peers no longer refuse this node's data directory");
        }
        let _alone = self.storing.lock().await;
        let (known, refused_by) = (Arc::clone(&self.known), lock(&self.refused_by).clone());
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || known.store_refused_by(&refused_by)).await {
            tracing::error!("cannot save the list of peers that refuse this node: {error}");
        }
    }

    /// Why this node takes no part, if it does not.
    pub(super) fn alarm(&self) -> Option<String> {
        let refused_by: Vec<_> = lock(&self.refused_by).iter().copied().collect();
        (!refused_by.is_empty()).then(|| {
            format!(
                "this node neither votes nor serves, because its data directory is not the one known to {}: use `member replace`, \
                 or, if a majority is affected, stop those nodes and run `raft-tui recover` on an intact one",
                names(&refused_by)
            )
        })
    }
}
