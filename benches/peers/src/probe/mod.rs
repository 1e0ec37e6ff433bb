//! A minimal replicated log that gives an upper bound for raft-tui's performance on this machine.
//!
//! This probe uses tokio, bincode and fjall, but not Raft. Node 1 is always the leader, and a write
//! is acknowledged once a majority has synced it. Each node is a process with a network thread, a
//! disk thread and fjall's worker. There are no elections, reads, snapshots or failure recovery.

mod client;
mod node;
mod store;
mod wire;

pub(crate) use client::ProbeClient;
pub(crate) use node::ProbeNode;

/// The id of the node that leads.
pub(crate) const LEADER: usize = 1;
