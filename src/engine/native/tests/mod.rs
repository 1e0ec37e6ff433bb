//! Tests the launchers of native clusters.

mod in_process;
mod incidents;
mod outside;
mod replay;
mod rollback;
mod simulated;
mod stragglers;
mod two_faults;
