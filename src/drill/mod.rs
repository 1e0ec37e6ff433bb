//! Drills inject faults into a cluster and check that it behaves as expected.
//!
//! [`spec`] parses a drill file, `run` executes it over a session, [`verify`] checks the faults
//! and conditions, and [`report`] presents the results.
//!
//! A drill never passes unless its faults were verified. It has no more access than its session,
//! and faults injected through the session end with it even if the runner dies.
//!
//! Drills share their load generator (`workload.rs`) with `raft-tui load`, and their evaluator of
//! conditions (`verify/evaluate.rs`) with scenes. One document tree (`report/document.rs`) renders
//! as text, Markdown or HTML. Hooks belong to drills, so an engine needs no fault injector for
//! them.

pub mod hooks;
pub mod report;
mod runner;
pub mod scene;
pub mod spec;
#[cfg(test)]
mod tests;
pub mod verify;
pub(crate) mod workload;

pub use report::verdict::DrillVerdict;
pub(crate) use report::{DrillReport, SuiteReport};
pub(crate) use runner::{DrillSettings, dry_run, is_covered, needed_access, run, uses_hooks};
pub use runner::{Interrupt, command, progress};
pub(crate) use spec::file::DrillFileError;
pub use spec::{Drill, catalog, fault, file, names};
pub use verify::watch;

use crate::model::Pace;

/// The pace at which every drill runs. The runner sets it, and refuses a cluster where it cannot.
///
/// A drill's own times are real. It holds them as a `Duration` since it started.
const PACE: Pace = Pace::REAL;
