//! A Raft consensus library with a terminal console.
//!
//! Replicate any deterministic state machine across several nodes, either in one process or as
//! servers over TCP with TLS. The `raft-tui` binary monitors these clusters and injects faults.
//! The state, and the log since the last snapshot, must fit in memory.
//!
//! ```
//! use raft_tui::Cluster;
//! use raft_tui::machine::kv::{KvCommand, KvQuery, KvReply};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let cluster = Cluster::builder().nodes(3).in_memory().start().await?;
//! let client = cluster.client();
//! client.submit(KvCommand::Set { key: "city".into(), value: "Porto".into() }.encode()).await?;
//! let reply = client.read(KvQuery::Get { key: "city".into() }.encode()).await?;
//! assert_eq!(KvReply::decode(&reply)?, KvReply::Value(Some("Porto".into())));
//! cluster.shut_down().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Where to go next
//!
//! | Task | See |
//! | --- | --- |
//! | Replicate your own data | [`machine::StateMachine`], [`examples::counter`] |
//! | Test crashes and partitions in one process | [`Cluster`] |
//! | Run one server per process | [`Server`], [`examples::three_processes`] |
//! | Embed a server in your own service | [`ServerHandle`], [`examples::lock_service`] |
//! | Submit commands and queries | [`Client`] |
//! | Tell errors apart | [`ErrorKind`] |
//! | Change membership, transfer leadership or take a backup | [`ClusterAdmin`] |
//! | Use a custom storage backend | [`storage::Storage`], [`ServerBuilder::storage`], [`examples::file_store`] |
//! | Test a storage backend | [`storage::contract`] |
//! | Use the protocol without I/O | [`raft`], [`harness`], [`examples::core_by_hand`] |
//! | Learn about the architecture | `docs/internals/architecture.md` |
#![cfg_attr(
    not(feature = "console"),
    allow(
        dead_code,
        unused_imports,
        unreachable_pub,
        reason = "only the console and the simulator use some internal items"
    )
)]

// The hidden modules are `pub` only for the binary and its tests. They are not part of the API and
// may change at any time. `tests/it/tidy.rs` lists what each module may import.

/// The programs in `examples/`. Run one with `cargo run --example NAME`.
#[cfg(all(doc, not(doctest)))]
pub mod examples {
    macro_rules! pages {
        ($($name:ident),*) => {$(
            #[doc = concat!("`examples/", stringify!($name), ".rs`\n\n````no_run")]
            #[doc = include_str!(concat!("../examples/", stringify!($name), ".rs"))]
            #[doc = "````"]
            pub mod $name {}
        )*};
    }
    pages!(counter, three_processes, lock_service, file_store, core_by_hand);
}

// The Raft: the protocol, what it stores and sends, a running node, and the ways to reach one.
#[doc(hidden)]
pub mod util;

pub mod raft;

pub mod machine;

pub mod storage;

#[doc(hidden)]
pub mod model;

#[doc(hidden)]
pub mod transport;

#[doc(hidden)]
pub mod node;

#[doc(hidden)]
pub mod server;

#[doc(hidden)]
pub mod session;

#[doc(hidden)]
pub mod engine;

mod api;

// What tests it: the safety checks, a cluster that is stepped by hand, and the simulator.
#[doc(hidden)]
pub mod safety;

pub mod harness;

#[cfg(feature = "console")]
#[doc(hidden)]
pub mod sim;

#[cfg(test)]
mod support;
// The helpers in `support` name this crate as the integration tests do.
#[cfg(test)]
extern crate self as raft_tui;

#[cfg(doctest)]
#[doc = include_str!("../docs/guide/library.md")]
struct LibraryGuide;

// The console: what explains a cluster, what breaks it on purpose, and the two interfaces.
#[cfg(feature = "console")]
#[doc(hidden)]
pub mod diagnosis;

#[cfg(feature = "console")]
#[doc(hidden)]
pub mod recording;

#[cfg(feature = "console")]
mod logs;

#[cfg(feature = "console")]
#[doc(hidden)]
pub mod drill;

#[cfg(feature = "console")]
#[doc(hidden)]
pub mod tui;

#[cfg(feature = "console")]
#[doc(hidden)]
pub mod cli;

pub use api::{
    Applied, Client, ClientBuilder, Cluster, ClusterAdmin, ClusterBuilder, ConnectError, ErrorKind, Failure, NodeError,
    Notification, NotificationKind, Notifications, OperationError, ReadError, Server, ServerBuilder, ServerHandle,
    ServerStatus, SubmitError,
};
