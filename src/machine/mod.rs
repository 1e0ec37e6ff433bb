//! The replicated state machine (paper §2, §8).
//!
//! Implement [`StateMachine`] to replicate your own data, or use the key-value store in [`kv`].
//! Commands, queries and replies are opaque bytes to Raft. A [`CommandSet`] parses and formats
//! them.
//!
//! A command's effect must depend only on the state, the command and its [`ApplyContext`]. Avoid
//! clocks, randomness, hash map iteration order and platform-dependent floating point. The cluster
//! detects divergence by comparing each node's `digest` at the same applied index.
//!
//! Nodes deduplicate retried commands using client [`sessions`]. Neither sessions nor Raft's no-op
//! entries are visible to the state machine.

mod command_set;
mod digest;
pub mod kv;
mod replicated;
#[doc(hidden)]
pub mod sessions;
#[cfg(test)]
mod tests;
mod translation;

use std::io;
use std::time::Duration;

pub use bytes::Bytes;

pub use command_set::{CommandSet, PlainText, ReplyValue};
pub use digest::StateDigest;
#[doc(hidden)]
pub use replicated::{InSession, ReplicatedState};
pub(crate) use translation::RemoteCommandSet;
#[doc(hidden)]
pub use translation::Translation;

/// The state machine used when none is configured.
pub type DefaultMachine = kv::KvStore;

/// A closure that serializes the state as of one applied index, regardless of later commands. It
/// may run on another thread.
pub type Frozen = Box<dyn FnOnce(&mut dyn io::Write) -> io::Result<()> + Send>;

/// Metadata of a command's log entry, identical on every node.
///
/// More fields may be added in the future.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ApplyContext {
    /// Index of the entry. Indexes increase, with gaps for Raft's internal entries.
    pub index: u64,
    /// Term of the leader that appended the entry.
    pub term: u64,
    /// Cluster time at which the leader received the command. It never decreases.
    ///
    /// This is not wall-clock time: it is measured from the start of the first leader's process. A
    /// new leader continues from the timestamp of the last command. To that, the leader adds at
    /// most the time that has elapsed on its own clock since it saw the command.
    pub time: Duration,
}

impl ApplyContext {
    /// Creates the context for a command at `index`, appended in `term` and proposed at `time`.
    #[must_use]
    pub const fn new(index: u64, term: u64, time: Duration) -> Self {
        Self { index, term, time }
    }
}

/// A deterministic state machine that applies committed commands in order on every node.
pub trait StateMachine: Send + 'static {
    /// Applies a command and returns the reply for the client.
    ///
    /// `command` may contain arbitrary bytes. If it is invalid, return a deterministic error reply.
    fn apply(&mut self, command: &[u8], context: ApplyContext) -> Bytes;

    /// Evaluates a read-only query against the current state.
    ///
    /// `query` may contain arbitrary bytes. Backups and readiness probes send an empty one.
    fn query(&self, query: &[u8]) -> Bytes;

    /// Captures the current state for a snapshot. This blocks the node, so it must be cheap.
    fn snapshot(&self) -> Frozen;

    /// Replaces the state with a snapshot. The state machine is not used again after an error.
    fn restore(&mut self, body: &mut dyn io::Read) -> io::Result<()>;

    /// Returns a hash of the state. This is called after every command, so it must be cheap.
    /// [`StateDigest`] maintains one incrementally.
    fn digest(&self) -> u128;

    /// Returns `true` if every command and query takes well under a millisecond in any state.
    ///
    /// If so, the state machine runs on the protocol task, which avoids two thread switches.
    /// Otherwise it runs on a dedicated thread, where slow commands cannot delay heartbeats. If in
    /// doubt, keep the default.
    fn is_quick(&self) -> bool {
        false
    }

    /// Returns the approximate size of a snapshot of the current state. This must be cheap.
    ///
    /// A node keeps this much disk space free. By default, it assumes that each command since the last
    /// snapshot has added its own size. See also [`CommandSet::adds_data`].
    fn size_bytes(&self) -> Option<u64> {
        None
    }

    /// Returns roughly how much memory the current state occupies. This must be cheap.
    ///
    /// A node refuses commands that [add data](CommandSet::adds_data) before two copies of the state outgrow
    /// its memory limit. By default, it goes by the growth of the process and the size of its snapshots.
    fn memory_bytes(&self) -> Option<u64> {
        None
    }

    /// Returns a short description of the state's size, such as `12 keys`. This must be cheap and
    /// must not include user data.
    fn summary(&self) -> String {
        String::new()
    }

    /// Returns up to `count` keys with their values as display text, for the dashboard of a demo.
    #[doc(hidden)]
    fn sample(&self, _count: usize) -> Option<Vec<(String, String)>> {
        None
    }

    /// Returns the parser and formatter for commands. The default treats them as plain text.
    fn commands(&self) -> &'static dyn CommandSet {
        &PlainText
    }
}

/// Returns the command set of [`DefaultMachine`].
#[must_use]
pub fn default_commands() -> &'static dyn CommandSet {
    &kv::KvCommands
}

/// Returns `true` if `commands` is the command set of [`DefaultMachine`].
#[doc(hidden)]
#[must_use]
pub fn is_default(commands: &dyn CommandSet) -> bool {
    commands.name() == default_commands().name()
}

/// Looks up a command set by its [`CommandSet::name`]. For an unknown name, returns a placeholder
/// that relies on a node to parse and format commands.
#[doc(hidden)]
#[must_use]
pub fn by_name(name: &str) -> &'static dyn CommandSet {
    let known: [&'static dyn CommandSet; 2] = [default_commands(), &PlainText];
    known.into_iter().find(|commands| commands.name() == name).unwrap_or(&RemoteCommandSet)
}

/// Returns `true` if `commands` is a placeholder that relies on a node for parsing and formatting.
#[doc(hidden)]
#[must_use]
pub fn is_foreign(commands: &dyn CommandSet) -> bool {
    commands.name() == RemoteCommandSet.name()
}
