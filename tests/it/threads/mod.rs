//! Threads, temporary folders, tokio.

mod embed;
mod embedded_server;
mod headless_machine;
mod peer_flood;
