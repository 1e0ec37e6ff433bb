//! The control protocol between consoles and nodes. `protocol.rs` has its messages.
//!
//! A node serves the protocol in [`port`], which authenticates and authorizes consoles, expires
//! faults, and writes the audit log. A console connects with [`client`], and passes everything it
//! receives through [`validate`].
//!
//! # Versions
//!
//! The two sides use the highest version that both support.
//!
//! A `Provenance` comes with the `Welcome`, and before a state if it has changed. It has the store
//! ids that the node knows, its cluster's ancestry, and the successor to which it has given way.
//! Version 10 has only the predecessor in place of the last two. Two nodes are of different clusters
//! if their store ids differ and none is shared.
//!
//! Starting at version 11, any message and any state can have *facts*, which are optional (`wire.rs`).
//! A new one needs no new version. The reason for a failed request is such a fact, beside its text.
//! Version 10 has only the texts, and `version10.rs` writes and reads those that its clients act on.
//!
//! # State and events
//!
//! A node sends its full state once, and then only the parts that changed. Updates are numbered
//! consecutively, and a console that misses one requests the full state again.
//!
//! A client follows only the *leadership*: it gets a state when the role, the leader or the members
//! change. It asks for more when its caller wants status or events. A console chooses among three
//! more levels: *state*; *events*, which adds all events except client commands; and *everything*.
//! All nodes apply the same commands, so the console requests everything only from the current or
//! most recent leader.
//!
//! Each command event refers to the previous one (`after`), so the console can count gaps. A node
//! process reports at most 1,000 commands per second, after a burst of 2,000, because reporting all
//! costs up to 20% of its throughput. In-process nodes report all. Events are batched, but a change
//! of role or leader is sent immediately, because clients wait for it.
//!
//! # Sessions
//!
//! A *control session* is identified by a random number that a console keeps across connections.
//! One that began with a token can only be resumed with that token, or with another once that is
//! revoked. Each request number runs once per session (`port/requests.rs`), except that reads, and
//! a client's commands in a client session, are simply repeated.
//!
//! A *client session* (`machine/sessions.rs`) deduplicates commands even across restarts and leader
//! changes. `InSession(Open)` appends a log entry, whose index is the session id.
//! `InSession(Submit {stamp, command})` carries that id, a sequence number, and the lowest number
//! still outstanding. A leader holds back a session with large replies, and answers one command
//! with `Busy`; its retry should carry the current lowest number. After two retries that do not,
//! the leader releases the replies that it has sent.
//!
//! `SessionExpired` means that this attempt was not applied, but an earlier one may have been. A
//! client therefore must not retry automatically in a new session.
//!
//! # Other requests
//!
//! `BeginBackup` freezes a copy of the state once the node has applied all previously acknowledged
//! writes. `ReadBackup` fetches it in chunks, and the last response has the size and checksum. Both
//! can be retried.
//!
//! `Journal` returns the newest milestones, with their wall-clock and cluster times and a count of
//! lost entries. It includes the node's current time, so that the console can merge journals from
//! several machines. Viewers may read it.
//!
//! Resending a fault's number renews its lease. Of several disk delays, the longest applies. A
//! timed crash passes the leases to the new run in `RAFT_TUI_PREVIOUS_RUN`. While a lease keeps a
//! node down, its `Welcome` has epoch 0 and its state has no report.
//!
//! # Limits
//!
//! Each limit is a constant in the module that enforces it, and `docs/reference/limits.md` has
//! those that users meet. A request beyond one is answered with `Busy`. When the handshakes
//! overflow, further connections wait as long as handshakes succeed, so that many clients can
//! reconnect at once. Otherwise the oldest is closed, because real consoles finish quickly.
//! Deadlines count bytes and not frames (`traffic.rs`, `pings.rs`), and a console drops a node
//! after 6 s without a byte.

pub mod access;
pub mod audit;
pub mod client;
mod connection;
pub mod journal;
pub mod leases;
pub mod live_tokens;
mod pings;
pub mod port;
pub mod protocol;
pub mod state_parts;
pub mod tokens;
mod traffic;
pub mod validate;
mod version10;
mod wire;
