//! The probe: the parts of raft-tui (tokio, bincode, fjall) without Raft. It shows what this machine allows such a design.
//!
//! Node 1 always leads. Each node is a process with one thread for the network and one for the disk, beside fjall's worker.
//!
//! Kept true: a write is acknowledged only when a majority has synced it.
//! Not here: terms, elections, sessions, a state machine, snapshots, reads, or a way back after any failure.

mod client;
mod node;
mod store;
mod wire;

pub(crate) use client::ProbeClient;
pub(crate) use node::ProbeNode;

/// The id of the node that leads.
pub(crate) const LEADER: usize = 1;
