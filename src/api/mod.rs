//! The library's high-level API: an in-process [`Cluster`], a standalone [`Server`], and a
//! [`Client`] for both.
//!
//! Everything here is re-exported at the crate root. Signatures contain no internal types, so that
//! the internals can change freely. All time spans are [`Duration`]s.
//!
//! [`Duration`]: std::time::Duration

mod admin;
mod advice;
mod client;
mod cluster;
mod error;
mod failure;
mod handle;
mod kind;
mod local;
mod notification;
mod server;

pub use admin::ClusterAdmin;
pub use client::{Applied, Client, ClientBuilder};
pub use cluster::{Cluster, ClusterBuilder};
pub use error::{ConnectError, NodeError, OperationError, ReadError, SubmitError};
pub use failure::Failure;
pub use handle::{ServerHandle, ServerStatus};
pub use kind::ErrorKind;
pub use notification::{Notification, NotificationKind, Notifications};
pub use server::{Server, ServerBuilder};
