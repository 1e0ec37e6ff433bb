//! One node as a server: its store, its peer connections and its control port.

pub mod control;
pub mod host;
#[cfg(test)]
mod tests;
mod timing;

pub use timing::Timing;
