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
