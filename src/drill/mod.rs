//! Drills: a fault with a question, an answer written down before, and a verdict afterwards.
//!
//! ```text
//!   file.rs ─► runner/ ─► a Session (cluster/)
//!                │  ▲
//!                │  └─ clients.rs: writes and reads all the time
//!                ▼
//!   proof.rs, watch.rs, advice.rs ─► report/
//! ```
//!
//! | file | what |
//! | --- | --- |
//! | `file.rs`, `catalog.rs` | a drill as TOML; those that come with the program |
//! | `condition.rs`, `figures.rs`, `watch.rs` | what is expected, what is looked at, and what became of it |
//! | `names.rs`, `fault.rs` | roles in place of nodes; what a step does |
//! | `proof.rs`, `over.rs` | was the fault really in force, and is it over |
//! | `ledger.rs`, `key_history.rs`, `clients.rs` | the drill's own clients |
//! | `probe.rs`, `command.rs` | probes of the user's application, and running a user's command |
//! | `hooks/` | faults made by the user's commands |
//! | `adapt.rs` | other timers and other state machines |
//! | `lock.rs` | one drill at a time |
//! | `runner/`, `progress.rs` | the course of a drill, over any session, and how far it has come |
//! | `verdict.rs`, `advice.rs`, `report/` | what came of it |
//!
//! Kept true: a fault that was not proved never counts as survived; a drill does nothing that its session may not do; whatever
//! happens to the runner, its faults end with its session.
//! Not here: how faults are put in force (`session/hub/`), flags and exit codes (`cli/`).

mod adapt;
pub mod advice;
pub mod catalog;
mod clients;
pub mod command;
pub mod condition;
mod contradictions;
mod evaluation;
pub mod fault;
pub mod figures;
pub mod file;
pub mod hooks;
pub mod key_history;
pub mod ledger;
mod lock;
pub mod names;
pub mod over;
pub mod probe;
pub mod progress;
pub mod proof;
pub mod report;
mod runner;
pub mod scene;
pub mod verdict;
pub mod watch;

pub use file::{Drill, DrillFileError};
pub use report::{DrillReport, SuiteReport};
pub use runner::{DrillSettings, Interrupt, needed_access, run, uses_hooks};
pub use verdict::DrillVerdict;
