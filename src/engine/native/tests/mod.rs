//! Tests the launchers of native clusters.

mod in_process;
mod replay;
mod rollback;
mod simulated;
