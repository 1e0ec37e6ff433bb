//! A deterministic simulator that runs whole clusters in virtual time, injects faults and checks
//! safety after every event.
//!
//! A seed determines a `RunPlan`: a cluster, its clients and a list of faults. A `World` runs
//! the plan with the same [`crate::node::Node`] that the tokio driver runs, but with simulated
//! disks, network, clocks and clients. In the first phase of a run, anything may fail. In the
//! second phase, a majority is healed and must make progress again.
//!
//! [`swarm`] runs many seeds and shrinks failing ones, and [`mutants`] lists the deliberate bugs
//! that the simulator must find. A `DrivenWorld` is a simulated cluster under external control.
//!
//! A run depends only on its plan, so the same seed gives the same trace, byte for byte.
//!
//! A `World` owns the parts below and passes each event to one of them. No part has access to the
//! world: a part that needs to run or crash a node returns an `Action` for the world to perform.
//!
//! | module | responsibility |
//! | --- | --- |
//! | `context`, `events` | virtual time, the event queue and other services that all parts use |
//! | `host` | each node with its disk and clock, checked by `invariants` |
//! | `network` | links, addresses, handshakes and message delivery |
//! | `clients` | client operations and their history |
//! | `faults` | the first phase: drawing, injecting and ending faults |
//! | `healing` | the second phase: liveness checks and maintenance operations |
//!
//! # Faults
//!
//! | what goes wrong | details |
//! | --- | --- |
//! | links | cuts, loss, delay, duplicates, flipped bits, closed connections, and old messages that arrive after a restart or several terms later |
//! | partitions | random ones, and ones that leave the leader with its learners or with one half of a joint configuration |
//! | nodes | crashes, power cuts, pauses, wrong clocks, slow state machines, damage in memory |
//! | disks | slow, stalled, filling up, full, failing, damaged, wiped, or replaced by an older copy |
//! | operators | transfers, membership changes, new or mistyped addresses, restarts with other timeouts |
//! | limits | the limits on messages, logs, reads and sessions are small in some seeds; the maximum size of a command is not |
//!
//! A quarter of the fault classes in a seed wait for an event, such as an election or the arrival
//! of a snapshot, and strike just after it. In one seed of six, several rare faults strike the same
//! node. Most seeds end with a script from `disasters`, with restored volumes, wiped founders or
//! impossible messages. `--trace` shows these scripts; `--screen` does not.
//!
//! # Checks
//!
//! | what is checked | when |
//! | --- | --- |
//! | the safety properties of the paper, durability, linearizability, exactly-once commands | after every event |
//! | each node's invariants: why it votes, campaigns or steps down, who confirmed a read or a lease, whether its responses are correct, and its memory use | after every event |
//! | a healed majority elects a leader, catches up and accepts writes; a removed node learns of its removal | after healing |
//! | transfers and membership changes succeed without an election timeout or an unknown outcome | on the healed cluster, if its disks and links are fast |
//!
//! Besides the protocol and the node, the simulator runs the real address selection, pauses between
//! dials, first-start check and refusal of stores, and writes the commit and quarantine records in
//! the real order.

mod clients;
mod context;
mod coverage;
mod disasters;
mod driven;
mod elections;
mod events;
mod faults;
mod healing;
mod host;
mod invariants;

pub mod mutants;
mod network;
#[cfg(test)]
mod observers;
mod plan;
pub mod swarm;
#[cfg(test)]
mod tests;
mod trace;
mod world;

pub use coverage::Coverage;
pub(crate) use coverage::Situation;
pub(crate) use driven::DrivenPlan;
pub(crate) use driven::{DrivenWorld, HostEvent, HostEventKind};
pub(crate) use elections::{ElectionSettings, ElectionTrial};
pub(crate) use network::MessageLabel;
#[cfg(test)]
pub(crate) use observers::{
    Intervention, InterventionStage, ProcessStatus, ReportedCluster, StallRemedy, WriteProgress,
};
pub(crate) use plan::{EVENTS_MAX, RunPlan};
pub use plan::{Limits, Profile};
#[cfg(test)]
pub(crate) use trace::TurnReport;
pub use world::RunReport;
pub(crate) use world::World;
