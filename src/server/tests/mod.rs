//! Tests of the `server` module.

mod backup;
mod certificates;
mod control_client;
mod control_port;
mod journal;
mod lease_expiry;
mod leases;
mod policy;
mod readers;
mod slow_links;
mod state_parts;
mod timed_crashes;
mod wire;
