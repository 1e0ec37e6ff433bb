//! What clients saw, one JSON object per line, for linearizability checkers (`docs/reference/formats.md`, "History of client
//! operations"; paper §8).
//!
//! A client invokes an operation (`invoke`) and learns that it took effect (`ok`), that it had no effect (`fail`), or
//! that its outcome is unknown (`info`). The order of the lines is the order in time: there is one writer, an `invoke`
//! is written before the request is sent, and the end after the response has arrived.
//!
//! | file | what |
//! | --- | --- |
//! | `mod.rs` | a record |
//! | `line.rs` | a record as a line, and back |
//! | `recorder.rs` | operation numbers, client names and time, by the rules of the format |
//!
//! Kept true: fields are only ever added; [`parse`] reads what [`line()`] writes.
//! Not here: whether a history is right (`check/clients.rs`), the file (`cli/`), LIST (the format does not have it).

mod line;
mod recorder;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use line::{HEADER, InvalidHistory, InvalidRecord, line, parse, read, text};
pub use recorder::Recorder;

use crate::machine::kv::{KvCommand, KvQuery, KvReply};

/// The longest value in bytes.
pub use crate::machine::kv::VALUE_MAX;
use crate::raft::{Index, NodeId, Term};

/// A line of a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryRecord {
    /// Number of the operation.
    pub op: u64,
    /// Time in nanoseconds, on a clock that never goes back.
    pub t_ns: u64,
    /// What happened to the operation.
    pub event: HistoryEvent,
}

/// The invocation of an operation, or its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HistoryEvent {
    /// A client invokes an operation.
    Invoke {
        /// Name of the client. After an `info` it continues under a new name.
        client: String,
        /// Key of the operation.
        key: Bytes,
        /// The operation on the key.
        call: Call,
        /// Node that was asked, if it is known.
        node: Option<NodeId>,
    },
    /// It took effect, between its `invoke` and now.
    Ok {
        result: CallResult,
        /// Term of the log entry; `None` for a read.
        term: Option<Term>,
        /// Index of the log entry; for a read, the last entry that it saw.
        index: Option<Index>,
    },
    /// It had no effect and never will.
    Fail {
        /// Reason, in a few words.
        why: String,
    },
    /// The outcome is unknown: it may take effect at any later time, or never.
    Info {
        /// Reason, in a few words.
        why: String,
    },
}

/// An operation on one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Call {
    Get,
    Set(Bytes),
    Del,
    Cas {
        /// Value that the key must have; `None`: it must not exist.
        expected: Option<Bytes>,
        /// Value to write then.
        new: Bytes,
    },
    /// Adds to a number; a missing key counts as zero.
    Incr(i64),
}

impl Call {
    /// The key of a command, and the operation on it.
    #[must_use]
    pub fn of_command(command: &KvCommand) -> (Bytes, Self) {
        match command.clone() {
            KvCommand::Set { key, value } => (key, Self::Set(value)),
            KvCommand::Delete { key } => (key, Self::Del),
            KvCommand::Cas { key, expected, new } => (key, Self::Cas { expected, new }),
            KvCommand::Incr { key, delta } => (key, Self::Incr(delta)),
        }
    }

    /// The key of a query, and the operation on it; `None` for LIST, which reads many keys.
    #[must_use]
    pub fn of_query(query: &KvQuery) -> Option<(Bytes, Self)> {
        match query {
            KvQuery::Get { key } => Some((key.clone(), Self::Get)),
            KvQuery::List { .. } => None,
        }
    }

    /// The same operation in the store's bytes.
    #[must_use]
    pub fn encode(self, key: Bytes) -> EncodedCall {
        EncodedCall::Command(match self {
            Self::Get => return EncodedCall::Query(KvQuery::Get { key }.encode()),
            Self::Set(value) => KvCommand::Set { key, value }.encode(),
            Self::Del => KvCommand::Delete { key }.encode(),
            Self::Cas { expected, new } => KvCommand::Cas { key, expected, new }.encode(),
            Self::Incr(delta) => KvCommand::Incr { key, delta }.encode(),
        })
    }

    /// Its name in the format.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Set(_) => "set",
            Self::Del => "del",
            Self::Cas { .. } => "cas",
            Self::Incr(_) => "incr",
        }
    }
}

/// An operation in the store's bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EncodedCall {
    Command(Bytes),
    Query(Bytes),
}

/// What a successful operation returned.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CallResult {
    /// `set` returns nothing.
    Done,
    /// `get` returns the value; `None` when the key does not exist.
    Value(Option<Bytes>),
    /// `del` returns whether the key existed, `cas` whether it has swapped.
    Yes(bool),
    /// `incr` returns the sum. One beyond 2^53 is written as text, and read as [`CallResult::Value`].
    Number(i64),
}

impl HistoryEvent {
    /// [`HistoryEvent::answered`] for a reply in the store's bytes.
    #[must_use]
    pub fn of_reply(reply: &[u8], term: Option<Term>, index: Option<Index>) -> Self {
        match KvReply::decode(reply) {
            Ok(reply) => Self::answered(&reply, term, index),
            Err(_) => Self::Info { why: "the reply is not a valid key-value reply".to_owned() },
        }
    }

    /// The end of an operation with a reply from the store. An error from the store is a `fail`: nothing was changed.
    #[must_use]
    pub fn answered(reply: &KvReply, term: Option<Term>, index: Option<Index>) -> Self {
        let result = match reply {
            KvReply::Stored => CallResult::Done,
            KvReply::Deleted(existed) => CallResult::Yes(*existed),
            KvReply::Swapped { swapped, .. } => CallResult::Yes(*swapped),
            KvReply::Number(number) => CallResult::Number(*number),
            KvReply::Value(value) => CallResult::Value(value.clone()),
            KvReply::Entries(..) => return Self::Fail { why: "this format does not support LIST".to_owned() },
            KvReply::Error(why) => return Self::Fail { why: why.clone() },
        };
        Self::Ok { result, term, index }
    }
}
