//! Threads, temporary folders, tokio.

mod drill;
mod embed;
mod embedded_server;
mod headless_load;
mod headless_machine;
mod peer_flood;
