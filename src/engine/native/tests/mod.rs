//! Tests the launchers of native clusters.

mod in_process;
mod incidents;
mod replay;
mod rollback;
mod simulated;
