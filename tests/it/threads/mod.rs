//! Threads, temporary folders, tokio.

mod drill;
mod embed;
mod embedded_server;
mod headless_client;
mod headless_golden;
mod headless_load;
mod headless_machine;
mod headless_status;
mod peer_flood;
mod plain;
mod telemetry;
