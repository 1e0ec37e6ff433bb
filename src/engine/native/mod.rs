//! Our own nodes as an engine. `member.rs` talks to one node, and a launcher starts them:
//!
//! | launcher | the nodes are |
//! | --- | --- |
//! | `in_process.rs` | tasks of this process, with a network and a clock of their own |
//! | `processes/` | child processes, connected by TCP |
//! | `simulated/` | hosts of the simulator, in virtual or in real time |
//!
//! `own.rs` has what nodes in this process share. Nodes that run elsewhere need no launcher (`engine/attach.rs`).

pub mod folder;
pub mod in_process;
pub mod member;
mod own;
mod ports;
pub mod processes;
#[cfg(feature = "console")]
pub mod simulated;
mod spec;

pub use in_process::start;
pub use processes::{ProcessSpec, start as start_processes, trace_file};
#[cfg(feature = "console")]
#[cfg(feature = "console")]
pub use simulated::exact::{BranchScripts, RunScript, RunScriptError, SeedPlan, start_exact};
#[cfg(feature = "console")]
pub use simulated::start as start_simulated;
pub use spec::{Disks, Spec};

/// Starts the names of the variables that configure `raft-tui node`.
pub const NODE_VARIABLE_PREFIX: &str = "RAFT_TUI_NODE_";
