//! Tests that use real threads, temporary directories and a tokio runtime.

mod custom_store;
mod embed;
mod embedded_server;
mod error_kinds;
mod headless_machine;
mod peer_flood;
mod small_volumes;
mod ways_back;
