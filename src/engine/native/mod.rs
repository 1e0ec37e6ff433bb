//! The engine for raft-tui's own nodes.
//!
//! The console can start these nodes as tasks in this process, as child processes, or as simulated
//! hosts. It can also attach to nodes that are already running.

pub mod data_dir;
mod hosted;
pub mod in_process;
pub(super) mod kept;
pub mod member;
mod ports;
pub mod processes;
pub mod signals;
#[cfg(feature = "console")]
pub mod simulated;
mod spec;
#[cfg(all(test, feature = "console"))]
mod tests;

pub use in_process::start;
pub use processes::trace_file;
pub(crate) use processes::{ProcessSpec, start as start_processes};
#[cfg(feature = "console")]
pub(crate) use simulated::exact::SeedPlan;
#[cfg(feature = "console")]
pub use simulated::exact::{BranchScripts, RunScript, RunScriptError, start_replayable};
#[cfg(feature = "console")]
pub use simulated::start as start_simulated;
pub use spec::{Disks, Spec};

/// The prefix of the environment variables that configure `raft-tui node`.
pub(crate) const NODE_VARIABLE_PREFIX: &str = "RAFT_TUI_NODE_";
