//! Whole clusters in virtual time, under every kind of fault, judged after every event.
//!
//! A seed stands for a [`RunPlan`]: a cluster, clients and a list of faults. A [`World`] runs the plan with the same
//! [`crate::node::Node`] that the tokio driver runs; disks, network, clocks and clients are simulated. In the first
//! phase of a run anything may fail. Then a majority is healed and must work again.
//!
//! | file | what |
//! | --- | --- |
//! | `plan.rs`, `schedule.rs`, `fault.rs` | the plan that a seed stands for |
//! | `climate.rs` | slowness that is no fault, and lasts |
//! | `world.rs` | the queue of events and the network |
//! | `host/` | a machine: node, disk, writer, crashes and restarts |
//! | `nemesis.rs` | injecting and ending faults |
//! | `moments.rs` | faults that wait for an election, a transfer, a snapshot |
//! | `meddling.rs` | messages that are held back, garbled or delivered terms later |
//! | `addresses.rs`, `settings.rs` | nodes that restart at another address, or with other settings |
//! | `conduct/` | the promises of each node, checked in every turn |
//! | `workload.rs` | clients |
//! | `local_reads.rs` | clients that read from one node alone |
//! | `former_leaders.rs` | clients that ask nodes which have missed a change of leaders |
//! | `driven.rs` | a cluster that is asked and driven from outside |
//! | `custody.rs` | single messages of it that are kept and released |
//! | `elections.rs` | how long a cluster is without a leader, for statistics |
//! | `liveness.rs` | healing, and the progress that must follow |
//! | `stalls.rs` | an onlooker who says why writes wait, and what to do |
//! | `interventions.rs` | somebody who does something, and what follows |
//! | `copies.rs` | a node on an older copy of its folder, or on an empty one |
//! | `handshakes.rs` | the first-start check, and refusals of a store |
//! | `disasters/` | scripts that break Raft's assumptions |
//! | `operator.rs`, `operations.rs` | membership changes under faults, and routine operations without any |
//! | `trials.rs` | provoking a cluster that is at peace |
//! | `upgrades.rs` | nodes that run an older version of the program at first |
//! | `coverage.rs` | situations that must occur sometimes |
//! | `trace.rs` | a line for each event; the traces of the nodes |
//! | `history.rs` | the history of client operations |
//! | `swarm.rs` | running many seeds, shrinking a failing one |
//! | `museum.rs` | deliberate bugs, and the properties that must find them |
//!
//! Kept true: a run is a function of its plan; the same seed gives the same trace, byte for byte.
//! Not here: which behaviour is right (`check/`), the command line (`cli/sim.rs`).

mod addresses;
mod climate;
mod conduct;
mod copies;
mod coverage;
mod custody;
mod disasters;
mod driven;
mod elections;
mod fault;
mod former_leaders;
mod handshakes;
mod history;
mod host;
mod interventions;
mod liveness;
mod local_reads;
mod meddling;
mod moments;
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
mod upgrades;
mod workload;
mod world;

pub use coverage::{Coverage, Situation};
pub use custody::{MessageLabel, Standing};
pub use driven::{DrivenPlan, DrivenReport, DrivenWorld, HostEvent, HostEventKind};
pub use elections::{ElectionSetting, ElectionTrial};
pub use history::HistorySink;
pub use host::{ReportedNode, Running};
pub use interventions::{Consequence, Intervene, Intervention, InterventionStage};
pub use plan::{Limits, Profile, RunPlan};
pub use stalls::{Cure, Flow, Onlooker, ReportedCluster};
pub use trace::{LineSink, ReportSink, TextSink, TurnReport};
pub use world::{RunReport, World};
