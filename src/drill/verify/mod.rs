//! Checks the conditions, the faults and the client history of a drill. This module does no I/O.

pub(crate) mod client_verdict;
pub mod evaluate;
pub mod key_history;
pub mod ledger;
pub(crate) mod markers;
pub mod proof;
pub mod watch;
