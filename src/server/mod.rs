//! One node as a server: its store, its peer connections and its control port.

mod config;
pub mod control;
pub mod host;
#[cfg(test)]
mod tests;

pub use config::Timing;
pub(crate) use config::{NodeConfig, StorageFactory, TlsFiles};
