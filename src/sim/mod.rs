//! A deterministic simulator that runs whole clusters in virtual time, injects faults and checks
//! safety after every event.
//!
//! A seed determines a [`RunPlan`]: a cluster, its clients and a list of faults. A [`World`] runs
//! the plan with the same [`crate::node::Node`] that the tokio driver runs, but with simulated
//! disks, network, clocks and clients. In the first phase of a run, anything may fail. In the
//! second phase, a majority is healed and must make progress again.
//!
//! [`swarm`] runs many seeds and shrinks failing ones, and [`mutants`] lists the deliberate bugs
//! that the simulator must find. A [`DrivenWorld`] is a simulated cluster under external control.
//!
//! A run depends only on its plan, so the same seed gives the same trace, byte for byte.

mod addresses;
mod baseline;
mod coverage;
mod dir_replacement;
mod disasters;
mod driven;
mod elections;
mod fault;
mod former_leaders;
mod handshakes;
mod held_messages;
mod history;
mod host;
mod interventions;
mod invariants;
mod liveness;
mod local_reads;
mod message_faults;
pub mod mutants;
mod nemesis;
mod operations;
mod operator;
mod plan;
mod schedule;
mod sessions;
mod settings;
mod stalls;
pub mod swarm;
mod trace;
mod trials;
mod triggers;
mod upgrades;
mod workload;
mod world;

pub use coverage::{Coverage, Situation};
pub use driven::{DrivenPlan, DrivenReport, DrivenWorld, HostEvent, HostEventKind};
pub use elections::{ElectionSettings, ElectionTrial};
pub use held_messages::{MessageLabel, NodeProgress};
pub use history::HistorySink;
pub use host::{ProcessStatus, ReportedNode};
pub use interventions::{Intervention, InterventionCallback, InterventionResult, InterventionStage};
pub use plan::{Limits, Profile, RunPlan};
pub use stalls::{ReportedCluster, StallObserver, StallRemedy, WriteProgress};
pub use trace::{LineSink, ReportSink, TextSink, TurnReport};
pub use world::{RunReport, World};
