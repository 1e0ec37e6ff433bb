//! Threads, temporary folders, tokio.

mod cluster_local;
mod drill;
mod embed;
mod embedded_server;
mod headless_client;
mod headless_golden;
mod headless_load;
mod headless_machine;
mod headless_status;
mod journal;
mod members;
mod peer_flood;
mod plain;
mod remote;
mod safety_board;
mod telemetry;
