//! Linearizability checks that use only what clients observed. They search for a valid order of the
//! operations, either in a recorded history or among the recent operations on a running cluster.

pub mod clients;
pub(super) mod window;
pub mod wing_gong;
