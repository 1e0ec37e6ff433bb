//! Follows the bytes on a server's routes from one `/routez` reply to the next.

use std::collections::BTreeMap;

use tokio::time::Instant;

use super::read::{Routez, peer_id};

/// The total bytes received from and sent to each peer. The server's own counters reset whenever it
/// reconnects to a peer, so the console keeps running totals.
#[derive(Default)]
pub(super) struct Traffic {
    routes: BTreeMap<u64, (u64, u64)>,
    peers: BTreeMap<String, (u64, u64)>,
    /// When the bytes from each peer were last seen to have risen.
    received_at: BTreeMap<String, Instant>,
}

impl Traffic {
    /// Adds the traffic since the previous `/routez` reply. Returns the updated totals for the
    /// connected peers.
    pub(super) fn add(&mut self, routez: &Routez) -> BTreeMap<String, (u64, u64)> {
        let before = std::mem::take(&mut self.routes);
        let mut connected = BTreeMap::new();
        for route in &routez.routes {
            let was = before.get(&route.rid).copied().unwrap_or_default();
            let peer = peer_id(&route.remote_name);
            if !before.is_empty() && route.in_bytes > was.0 {
                self.received_at.insert(peer.clone(), Instant::now());
            }
            let total = self.peers.entry(peer.clone()).or_default();
            total.0 = total.0.saturating_add(route.in_bytes.saturating_sub(was.0));
            total.1 = total.1.saturating_add(route.out_bytes.saturating_sub(was.1));
            self.routes.insert(route.rid, (route.in_bytes, route.out_bytes));
            connected.insert(peer, *total);
        }
        connected
    }

    /// Returns how long ago data from each peer was last seen to have arrived.
    pub(super) fn received_ago_us(&self) -> BTreeMap<String, u64> {
        self.received_at.iter().map(|(peer, at)| (peer.clone(), at.elapsed().as_micros() as u64)).collect()
    }
}
