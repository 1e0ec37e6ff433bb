//! The library's interface: a cluster in this process, one server in a process of its own, and clients of both.
//!
//! | file | what |
//! | --- | --- |
//! | `cluster.rs` | [`Cluster`]: all nodes in this process, with faults for tests |
//! | `server.rs` | [`Server`]: one node, over TCP |
//! | `handle.rs` | [`ServerHandle`]: the state of a server, and its local client |
//! | `admin.rs` | [`ClusterAdmin`]: membership, leadership and backups |
//! | `client.rs` | [`Client`]: submits commands and reads |
//! | `notification.rs` | what happens in a cluster |
//! | `error.rs` | why a node does not start, or stopped by itself |
//!
//! Everything here is exported at the crate's root.
//!
//! Kept true: no type of the rooms below is in a signature, so that they can change; lengths of time are [`Duration`]s.
//! Not here: how a cluster is held (`session/`), flags (`cli/`).
//!
//! [`Duration`]: std::time::Duration

mod admin;
mod client;
mod cluster;
mod error;
mod handle;
mod notification;
mod server;

pub use admin::ClusterAdmin;
pub use client::{Applied, Client, ClientBuilder, ConnectError, ReadError, SubmitError};
pub use cluster::{Cluster, ClusterBuilder, OperationError};
pub use error::NodeError;
pub use handle::{ServerHandle, ServerStatus};
pub use notification::{Notification, NotificationKind, Notifications};
pub use server::{Server, ServerBuilder};
