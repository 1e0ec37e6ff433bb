//! The control protocol between consoles and nodes (`docs/internals/control-protocol.md`).
//!
//! A node serves it in `port/`, which checks tokens (`tokens.rs`) and access (`access.rs`), ends faults (`leases.rs`) and records who
//! did what (`audit.rs`). A console connects with `client.rs`, and uses only replies that `validate.rs` has checked.

pub mod access;
pub mod audit;
pub mod client;
mod connection;
pub mod journal;
pub mod leases;
pub mod live_tokens;
pub mod port;
pub mod protocol;
pub mod state_parts;
pub mod tokens;
pub mod validate;
