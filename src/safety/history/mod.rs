//! The history format, which records client operations as one JSON object per line for
//! linearizability checkers (`docs/reference/formats.md`, "History of client operations"; paper
//! §8).
//!
//! A client invokes an operation (`invoke`), and later learns that it took effect (`ok`), had no
//! effect (`fail`), or has an unknown outcome (`info`). Lines are in time order: there is a single
//! writer, an `invoke` is written before the request is sent, and a completion is written after the
//! response has arrived.
//!
//! Fields are only ever added to the format, and `parse` reads everything that `line` writes.
//! The format does not support LIST.

mod line;
mod recorder;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

#[cfg(test)]
pub(crate) use line::parse;
pub(crate) use line::{HEADER, line, parse_bytes, parse_call, text};
pub use line::{InvalidHistory, InvalidRecord, read};
pub use recorder::Recorder;

use crate::machine::kv::{KvCommand, KvQuery, KvReply};

/// The maximum size of a value, in bytes.
pub use crate::machine::kv::VALUE_MAX;
use crate::raft::{Index, NodeId, Term};

/// A line of a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryRecord {
    /// The number that identifies the operation.
    pub op: u64,
    /// The time in nanoseconds, on a monotonic clock.
    pub t_ns: u64,
    pub event: HistoryEvent,
}

/// The invocation or completion of a client operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HistoryEvent {
    /// A client invokes an operation.
    Invoke {
        /// The name of the client. After an operation with an unknown outcome (`info`), the client
        /// continues under a new name.
        client: String,
        key: Bytes,
        call: Call,
        /// The node that the request was sent to, if known.
        node: Option<NodeId>,
    },
    /// The operation took effect at some point between its invocation and this record.
    Ok {
        result: CallResult,
        /// The term of the operation's log entry, or `None` for a read.
        term: Option<Term>,
        /// The index of the operation's log entry. For a read, the index of the last entry that the
        /// read observed.
        index: Option<Index>,
    },
    /// The operation had no effect, and never will.
    Fail {
        /// A short description of the failure.
        reason: String,
    },
    /// The outcome is unknown. The operation may take effect at any later time, or never.
    Info {
        /// A short explanation of why the outcome is unknown.
        reason: String,
    },
}

/// An operation on one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Call {
    Get,
    Set(Bytes),
    Del,
    Cas {
        /// The value that the key must have for the swap, or `None` if the key must not exist.
        expected: Option<Bytes>,
        /// The value to write if the comparison succeeds.
        new: Bytes,
    },
    /// Adds to a number. A missing key counts as zero.
    Incr(i64),
}

impl Call {
    /// Splits a command into its key and the operation on that key.
    pub(crate) fn from_command(command: &KvCommand) -> (Bytes, Self) {
        match command.clone() {
            KvCommand::Set { key, value } => (key, Self::Set(value)),
            KvCommand::Delete { key } => (key, Self::Del),
            KvCommand::Cas { key, expected, new } => (key, Self::Cas { expected, new }),
            KvCommand::Incr { key, delta } => (key, Self::Incr(delta)),
        }
    }

    /// Splits a query into its key and the operation on that key. Returns `None` for LIST, which
    /// reads many keys.
    pub(crate) fn from_query(query: &KvQuery) -> Option<(Bytes, Self)> {
        match query {
            KvQuery::Get { key } => Some((key.clone(), Self::Get)),
            KvQuery::List { .. } | KvQuery::Page(_) => None,
        }
    }

    /// Encodes the operation as a command or query of the key-value store.
    pub(crate) fn encode(self, key: Bytes) -> EncodedCall {
        EncodedCall::Command(match self {
            Self::Get => return EncodedCall::Query(KvQuery::Get { key }.encode()),
            Self::Set(value) => KvCommand::Set { key, value }.encode(),
            Self::Del => KvCommand::Delete { key }.encode(),
            Self::Cas { expected, new } => KvCommand::Cas { key, expected, new }.encode(),
            Self::Incr(delta) => KvCommand::Incr { key, delta }.encode(),
        })
    }

    /// Returns the operation's name in the history format.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Set(_) => "set",
            Self::Del => "del",
            Self::Cas { .. } => "cas",
            Self::Incr(_) => "incr",
        }
    }
}

/// An operation encoded for the key-value store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EncodedCall {
    Command(Bytes),
    Query(Bytes),
}

/// The result of a successful operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CallResult {
    /// `set` returns nothing.
    Done,
    /// `get` returns the value, or `None` if the key does not exist.
    Value(Option<Bytes>),
    /// `del` returns whether the key existed, and `cas` returns whether it swapped.
    #[serde(rename = "Yes")]
    Bool(bool),
    /// `incr` returns the sum. In a history file, a sum beyond 2^53 is written as a string, so it
    /// is read back as [`CallResult::Value`].
    Number(i64),
}

impl HistoryEvent {
    /// Like [`HistoryEvent::from_reply`], but decodes the reply first.
    pub(crate) fn from_encoded_reply(reply: &[u8], term: Option<Term>, index: Option<Index>) -> Self {
        match KvReply::decode(reply) {
            Ok(reply) => Self::from_reply(&reply, term, index),
            Err(_) => Self::Info { reason: "the reply is not a valid key-value reply".to_owned() },
        }
    }

    /// Creates the completion event for a reply from the store. An error reply becomes a `fail`,
    /// because it means that nothing was changed.
    pub(crate) fn from_reply(reply: &KvReply, term: Option<Term>, index: Option<Index>) -> Self {
        let result = match reply {
            KvReply::Stored => CallResult::Done,
            KvReply::Deleted(existed) => CallResult::Bool(*existed),
            KvReply::Swapped { swapped, .. } => CallResult::Bool(*swapped),
            KvReply::Number(number) => CallResult::Number(*number),
            KvReply::Value(value) => CallResult::Value(value.clone()),
            KvReply::Entries(..) | KvReply::EntriesAt { .. } => {
                return Self::Fail { reason: "this format does not support LIST".to_owned() };
            }
            KvReply::Error(reason) => return Self::Fail { reason: reason.clone() },
        };
        Self::Ok { result, term, index }
    }
}
