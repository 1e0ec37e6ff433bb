//! Carries Raft messages between nodes (paper §2: the network may lose, delay, reorder and
//! duplicate messages).
//!
//! A node sends and receives through a [`Link`], which is backed by either the in-memory [`mesh`]
//! or the [`tcp`] transport. Queues are bounded and sending never blocks: a message that does not
//! fit is dropped, and Raft retries. A slow or dead peer therefore never stalls a node. A message
//! is delivered intact or not at all.
//!
//! This module also contains fault injection, the cluster clock, and the framing and TLS code that
//! the control protocol shares.

pub mod admission;
pub mod alarm;
pub mod certificate;
pub mod clock;
pub mod cluster_id;
mod delay_line;
pub mod faults;
pub mod frame;
pub mod in_process;
pub mod mesh;
pub mod net;
pub mod probes;
pub mod renewal;
pub mod resolve;
pub mod tcp;
#[cfg(test)]
mod tests;
pub mod timer;
pub mod tls;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::{mpsc, watch};

pub use crate::model::Dropped;
pub(crate) use crate::model::address;
use crate::raft::{Conditions, Envelope};

/// One node's end of the network.
pub struct Link {
    outgoing: Box<dyn Fn(Envelope) + Send + Sync>,
    /// Messages from all peers. The channel closes when the node is detached.
    pub incoming: mpsc::Receiver<Envelope>,
    is_excluded: Arc<AtomicBool>,
    /// The node enters its own condition here, and the transport those of its peers.
    pub(crate) conditions: watch::Sender<Conditions>,
}

impl Link {
    /// Whether this node's data directory may belong to another history. If so, it must not lead.
    pub(crate) fn is_excluded(&self) -> bool {
        self.is_excluded.load(Ordering::Relaxed)
    }

    /// Queues a message for its receiver, unless a fault rule delays or drops it. Never blocks: the
    /// message is lost if the queue is full or this node is detached.
    pub fn send(&self, envelope: Envelope) {
        (self.outgoing)(envelope);
    }
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Link").field("incoming", &self.incoming).finish_non_exhaustive()
    }
}
