//! Tests of the `raft` module.

mod availability;
mod batches;
pub(crate) mod cores;
mod durability;
mod elections;
pub(crate) mod forge;
mod fuzz;
mod golden;
mod invalid_input;
mod laws;
mod leases;
mod limits;
mod membership;
mod paper;
mod paper_sections;
mod random;
mod replication;
mod rng;
mod script;
mod slowness;
mod snapshots;
mod telling;
mod transfer;
mod versions;
mod wire_format;
