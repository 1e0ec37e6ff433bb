//! Tests of the `server` module.

mod backup;
mod control_client;
mod control_port;
mod leases;
mod policy;
mod state_parts;
