//! What is replicated: a deterministic state machine (paper §2, §8).
//!
//! Bring your own by implementing [`StateMachine`]; the one that ships is the key-value store in [`kv`]. Commands,
//! queries and replies are bytes, so that Raft never looks into them. What people see of them is a [`CommandSet`].
//!
//! A command's effect must depend on nothing but the state, the command and its [`ApplyContext`]: no clock, no randomness,
//! no iteration order of a hash map, no floating point that differs between machines. `digest` is how a cluster notices
//! that this rule was broken: nodes with equal applied index must have equal digests.
//!
//! Beside the machine a node keeps the [`sessions`] of its clients, which make a command that is sent again act once; a
//! machine does not see them.
//!
//! Kept true: no-ops of the protocol never reach a machine.
//! Not here: when a machine is called (`node/`).

mod command_set;
pub mod kv;
mod replicated;
pub mod sessions;
mod translation;

use std::io;
use std::time::Duration;

pub use bytes::Bytes;

pub use command_set::{CommandSet, PlainText, ReplyValue};
pub use replicated::{InSession, ReplicatedState};
#[doc(hidden)]
pub use translation::{DescribedReply, ForeignCommands, Translation};

/// The machine of clusters that are started without one of their own.
pub type DefaultMachine = kv::KvStore;

/// Writes a snapshot that was frozen at one applied index, whatever happened since; may run on another thread.
pub type Frozen = Box<dyn FnOnce(&mut dyn io::Write) -> io::Result<()> + Send>;

/// What the log knows about a command besides its bytes; the same on every node.
///
/// Plain numbers, so that a machine can be written without knowing Raft's types. Fields may be added.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ApplyContext {
    /// Index of the entry. It rises from command to command, with gaps where the protocol has entries of its own.
    pub index: u64,
    /// Term of the leader that appended the entry.
    pub term: u64,
    /// Cluster time at which the leader received the command. It never falls from one command to the next.
    ///
    /// This is not the time of day: it counts from the start of the first leader's process. A new leader counts on from the
    /// last command, and adds at most the time that it has seen pass since then.
    pub time: Duration,
}

impl ApplyContext {
    /// The context of a command that stands at `index`, was appended in `term` and was proposed at `time`.
    #[must_use]
    pub const fn new(index: u64, term: u64, time: Duration) -> Self {
        Self { index, term, time }
    }
}

/// A deterministic machine that is given the committed commands, in order, on every node.
pub trait StateMachine: Send + 'static {
    /// Applies a command and returns the reply for the client who proposed it.
    ///
    /// Any bytes may come. Answer those that are no command with a reply that says so, the same on all nodes.
    fn apply(&mut self, command: &[u8], context: ApplyContext) -> Bytes;

    /// Answers a query from the present state without changing it.
    fn query(&self, query: &[u8]) -> Bytes;

    /// A frozen view of the present state. Must be cheap: the node waits for it.
    fn snapshot(&self) -> Frozen;

    /// Replaces the state by a snapshot's. After an error the machine is not used any more.
    fn restore(&mut self, body: &mut dyn io::Read) -> io::Result<()>;

    /// Fingerprint of the present state. Must be cheap: it is taken after every command.
    fn digest(&self) -> u128;

    /// Whether each command and query takes much less than a millisecond, whatever the state holds.
    ///
    /// Such a machine works on the task of the protocol, which saves its clients the way to another thread and back. All others
    /// have a thread of their own: however long a command takes, heartbeats go on. So if in doubt, leave the default.
    fn is_quick(&self) -> bool {
        false
    }

    /// How much there is in the present state, in a few words for people, such as `12 keys`. Must be cheap. Nothing that users
    /// stored belongs here.
    fn summary(&self) -> String {
        String::new()
    }

    /// How people write and read the commands. The default takes them as text.
    fn commands(&self) -> &'static dyn CommandSet {
        &PlainText
    }
}

/// The commands of [`DefaultMachine`].
#[must_use]
pub fn default_commands() -> &'static dyn CommandSet {
    &kv::KvCommands
}

/// Whether these are the commands of [`DefaultMachine`].
#[must_use]
pub fn is_default(commands: &dyn CommandSet) -> bool {
    commands.name() == default_commands().name()
}

/// The commands of the machine of this name ([`CommandSet::name`]), for a console without a machine. Those that this program
/// lacks are translated by a node.
#[must_use]
pub fn by_name(name: &str) -> &'static dyn CommandSet {
    let known: [&'static dyn CommandSet; 2] = [default_commands(), &PlainText];
    known.into_iter().find(|commands| commands.name() == name).unwrap_or(&ForeignCommands)
}

/// Whether a node must translate these commands.
#[doc(hidden)]
#[must_use]
pub fn is_foreign(commands: &dyn CommandSet) -> bool {
    commands.name() == ForeignCommands.name()
}
