//! The Raft implementations that a session can use: raft-tui's own nodes in [`native`], and the
//! other engines in the registry below.
//!
//! # Adding an engine
//!
//! An engine is one directory here and one line in the registry. It only translates a server's
//! replies. Shared code schedules the polls, diagnoses problems, and provides the commands and the
//! dashboard. `src/engine/tests/toy.rs` is a complete read-only engine for `toy://` addresses.
//!
//! 1. Copy that file to `mod.rs` in a new directory `toy`. An engine must define a static named
//!    `ENGINE`. The arguments of `EngineDescriptor::new` are the scheme, the product name, the
//!    default port, and the function that starts polling.
//! 2. Add `pub mod toy;` to the end of the registry.
//! 3. Save the reply below as the file `state` in an empty directory, and run
//!    `python3 -m http.server --bind 127.0.0.1 9000` there.
//! 4. Run `cargo run -- status --endpoints toy://127.0.0.1`, which shows that `a` leads term 2.
//!    `why`, `check --expect 1`, `watch`, `attach`, contexts and `toy+tls://` now work too.
//!
//! ```text
//! {"id": "a", "leader": "a", "term": 2, "commit": 7, "last_index": 7, "last_term": 2,
//!  "members": [["a", "127.0.0.1:9000"]]}
//! ```
//!
//! To try a failure, serve three members, stop the leader, and let the others report a new leader
//! in a higher term. `why` then gives the engine's advice. As long as the others still name the old
//! leader, the console assumes that only its own connection has failed.
//!
//! `polled/mod.rs` has the rules for sources and their readings.
//!
//! ## Optional features
//!
//! Set these fields of the descriptor. `descriptor.rs` has the complete list.
//!
//! | field | feature | example |
//! | --- | --- | --- |
//! | `advice` | Repair steps for `why`. `Repair` and `Procedure` in `model/engine_info.rs` list the situations and the placeholders. | `vault/mod.rs` |
//! | `signals` | The table that finds slow members and fills the charts. A source puts its values in `signals`, and a `Pulse` times the idle call. | `consul/signals.rs` |
//! | `variables` | The environment variables of the engine's client. Naming a `token` variable also enables `--token-file`. | `vault/mod.rs` |
//! | `flags` | Accepts `--user`, `--password-file`, `--group`, `--metrics-port`, `--http-port` or `--key-prefix`. The values arrive in `EngineOptions`. | `nats/mod.rs` |
//! | `proxy` | How the engine's client uses a proxy, if not as Go's HTTP client does. Pass each suggested command through `options.on_route`. | `nats/mod.rs` |
//! | `presets` | Values for `--preset`. | `etcd/presets.rs` |
//! | `groups` | Clusters with many Raft groups. | `nats/groups.rs` |
//! | `launcher` | `--engine` starts a local cluster, using a `LocalServer`. | `etcd/local.rs` |
//! | `is_read_only: false` | Writes, reads and leader transfers. Implement `EngineApi::send`, which takes a `ControlRequest`, and wrap the result of `polled::dial` with `operable`. | `nats/api.rs` |
//! | `planner` | Operations of several steps, with `--dry-run` and confirmations. Requires `is_read_only: false`. | `etcd/planner.rs` |
//!
//! ## Before you ship an engine
//!
//! 1. Record replies from real servers: healthy, with a follower killed, with a link cut, and
//!    without a majority. Note which values are stale or wrong during a fault. An `Interceptor`
//!    serves such replies in unit tests, as in `src/engine/tests/mod.rs`.
//! 2. Add the server to `tests/servers.sh` and `tests/it/support/servers.rs`, and run
//!    `servers_conform` on it.
//! 3. Add its rows to `tests/deployments/`, as `tests/deployment-table.md` describes, and list it
//!    in `tests/it/engines/deployments/table.rs`.
//! 4. Add a column to `docs/reference/engines.md`, and mention the scheme in the help text of
//!    `attach`.

#[cfg(feature = "console")]
pub mod addressing;
pub mod attach;
#[cfg(feature = "console")]
pub mod backup;
#[cfg(feature = "console")]
mod descriptor;
pub mod dial;
#[cfg(feature = "console")]
pub mod local;
#[cfg(feature = "console")]
pub mod login;
pub mod native;
#[cfg(feature = "console")]
mod options;
#[cfg(feature = "console")]
pub mod plan;
#[cfg(feature = "console")]
pub mod polled;
#[cfg(feature = "console")]
mod relay;
pub mod secret;
mod signals;
mod supervisor;
#[cfg(feature = "console")]
mod telemetry;
#[cfg(all(test, feature = "console"))]
mod tests;

pub use attach::{AttachSpec, ExternalEngine, LogListener, StreamedLog, attach};
#[cfg(feature = "console")]
pub use descriptor::{EngineDescriptor, LocalLauncher, Preset, Scheme};
#[cfg(feature = "console")]
pub use options::{ClientVariables, Credentials, EngineOptions};

/// Declares each engine's module, and collects their `ENGINE` statics into `ENGINES`.
///
/// The macro has the name and syntax of `cfg_if!`, because rustfmt would not find and format
/// modules that are declared inside an arbitrary macro.
macro_rules! cfg_if {
    (if #[$condition:meta] { $(pub mod $engine:ident;)* }) => {
        $(#[$condition] pub mod $engine;)*

        /// All engines, in the order in which messages list them.
        #[$condition]
        pub static ENGINES: &[&EngineDescriptor] = &[$(&$engine::ENGINE),*];
    };
}

// The engine registry. Add a new engine at the end.
cfg_if! {
    if #[cfg(feature = "console")] {
        pub mod etcd;
        pub mod nats;
        pub mod vault;
        pub mod nomad;
        pub mod consul;
    }
}
