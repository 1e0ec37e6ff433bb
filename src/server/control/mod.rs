//! The control protocol between consoles and nodes (`docs/internals/control-protocol.md`).
//!
//! A node serves the protocol in [`port`], which authenticates and authorizes consoles, expires
//! faults, and writes the audit log. A console connects with [`client`], and passes everything it
//! receives through [`validate`].

pub mod access;
pub mod audit;
pub mod client;
mod connection;
pub mod journal;
pub mod leases;
pub mod live_tokens;
mod pings;
pub mod port;
pub mod protocol;
pub mod state_parts;
pub mod tokens;
mod traffic;
pub mod validate;
