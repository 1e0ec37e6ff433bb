//! The Raft implementations that a session can hold: our own nodes (`native/`), and others that are
//! polled from outside.

pub mod attach;
#[cfg(feature = "engines")]
pub mod etcd;
#[cfg(feature = "engines")]
pub mod kind;
#[cfg(feature = "engines")]
pub mod local;
pub mod native;
#[cfg(feature = "engines")]
pub mod nats;
#[cfg(feature = "engines")]
pub mod nomad;
#[cfg(feature = "engines")]
pub mod polled;
#[cfg(feature = "engines")]
mod relay;
mod supervisor;
#[cfg(feature = "engines")]
pub mod vault;

pub use attach::{AttachSpec, ForeignEngine, attach};
