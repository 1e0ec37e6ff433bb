//! Messages between nodes (paper §2: a network that may lose, delay, reorder and duplicate).
//!
//! A node holds a [`Link`]: two bounded queues. It tries to put a message into one of them; what does not fit is lost, and
//! Raft sends again. So a slow or dead peer never blocks a node.
//!
//! | file | what |
//! | --- | --- |
//! | `mesh.rs`, `tcp/` | the network within one process, and the one between processes |
//! | `faults.rs`, `delay_line.rs` | what a bad network does to each message; doing it |
//! | `probes.rs`, `sent.rs` | what nodes measure of the links between them; what they sent just now |
//! | `clock.rs`, `timer.rs` | the clock of a cluster, which can be stopped, slowed and sped up; sleeping by it |
//! | `net.rs`, `frame.rs`, `tls.rs`, `admission.rs` | what nodes and consoles share: streams, frames, encryption, bounds |
//! | `address.rs` | the syntax of `HOST:PORT` |
//! | `renewal.rs`, `expiry.rs` | certificates that change or end while a node runs |
//!
//! Kept true: sending never waits; a message is delivered whole, unaltered, or not at all.
//! Not here: what messages mean (`raft/`), when one may leave (`node/`).

pub mod address;
pub mod admission;
pub mod alarm;
pub(crate) mod certificate;
pub mod clock;
pub mod cluster_id;
mod delay_line;
mod delay_queue;
pub mod expiry;
pub mod faults;
pub mod frame;
pub mod in_process;
pub mod mesh;
pub mod net;
pub mod probes;
pub mod renewal;
pub mod resolve;
pub mod sent;
pub mod tcp;
#[cfg(test)]
mod tests;
pub mod timer;
pub mod tls;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::raft::Envelope;

/// One node's end of the network.
pub struct Link {
    outgoing: Box<dyn Fn(Envelope) + Send + Sync>,
    /// Messages from all others. It ends when the node is detached.
    pub incoming: mpsc::Receiver<Envelope>,
    is_excluded: Arc<AtomicBool>,
}

impl Link {
    /// Whether a peer refuses this node's store, so that the node must not lead.
    pub(crate) fn is_excluded(&self) -> bool {
        self.is_excluded.load(Ordering::Relaxed)
    }

    /// Puts a message into its receiver's queue, unless a fault rule delays or drops it. Never waits: when that queue is full, or
    /// this node is detached, the message is lost.
    pub fn send(&self, envelope: Envelope) {
        (self.outgoing)(envelope);
    }
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Link").field("incoming", &self.incoming).finish_non_exhaustive()
    }
}

/// Messages between a node and one of its peers that did not arrive, by reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dropped {
    /// Cut or lost by a fault rule, at either end.
    pub by_rule: u64,
    /// The queue to the peer was full.
    pub by_queue: u64,
    /// They waited too long for a connection.
    pub by_age: u64,
    /// The queue from the peer was full: the node was too slow.
    pub by_inbox: u64,
    /// The peer was not there.
    pub by_death: u64,
    /// Too long for a frame, or not in the node's own name.
    pub unfit: u64,
    /// The peer sent them in the name of another node or epoch.
    pub forged: u64,
}
