//! The built-in key-value store.
//!
//! [`KvStore`] supports the commands `SET`, `DELETE`, `CAS` and `INCR`, and the queries `GET` and
//! `LIST`. [`KvCommands`] parses and formats them. Keys and values are arbitrary bytes, limited by
//! [`KEY_MAX`] and [`VALUE_MAX`].
//!
//! A formatted command always parses back to the same command.
//!
//! The store keeps its keys in pages, to avoid 80 bytes of overhead per key. During a snapshot, a
//! write copies up to 4 KiB.

mod command;
mod lexer;
mod listing;
mod pages;
mod store;

use bytes::Bytes;

pub(crate) use command::PREVIEW_ENTRIES;
pub use command::{
    FORMAT_VERSION, KvCommand, KvError, KvQuery, KvReply, LIST_BYTES_MAX, LIST_DEFAULT, LIST_MAX, describe_command,
    describe_query, describe_reply, mask_values,
};
pub use lexer::{ParseError, print_word};
pub use listing::KvPage;
pub use store::KvStore;

use super::{CommandSet, ReplyValue};

/// Maximum key length in bytes.
pub const KEY_MAX: usize = 1 << 10;

/// Maximum value length in bytes.
pub const VALUE_MAX: usize = 64 << 10;

/// The number of distinct keys that the load generator writes to.
const LOAD_KEYS: u64 = 100;

/// The start of the keys that the load generator writes to.
const LOAD_PREFIX: &str = "load-";

/// Parses a command such as `SET k v` into the bytes that are proposed.
pub fn parse_command(line: &str) -> Result<Bytes, ParseError> {
    Ok(line.parse::<KvCommand>()?.encode())
}

/// Parses a query such as `GET k` into the bytes that are sent with a read.
pub fn parse_query(line: &str) -> Result<Bytes, ParseError> {
    Ok(line.parse::<KvQuery>()?.encode())
}

/// Returns whether a shell argument is a key or a value, but would be a keyword in a line.
fn is_mistaken_for_keyword(word: &str, is_last: bool) -> bool {
    match word.to_ascii_uppercase().as_str() {
        // These stand where a key or a value can stand too, so only their case tells them apart.
        keyword @ ("LIST" | "NONE") => word != keyword,
        // These need a word after them.
        "GET" | "VIA" => is_last,
        _ => false,
    }
}

/// The command set of the key-value store.
#[derive(Clone, Copy, Debug, Default)]
pub struct KvCommands;

impl CommandSet for KvCommands {
    fn name(&self) -> &'static str {
        "kv"
    }

    fn parse_command(&self, text: &str) -> Result<Bytes, String> {
        parse_command(text).map_err(|error| error.message)
    }

    /// Accepts a bare key as shorthand for `GET key`. A key named `list` must be quoted.
    fn parse_query(&self, text: &str) -> Result<Bytes, String> {
        let first = text.split_whitespace().next().unwrap_or_default();
        let is_query = command::QUERIES.iter().any(|keyword| first.eq_ignore_ascii_case(keyword));
        let query = if is_query { parse_query(text) } else { parse_query(&format!("GET {text}")) };
        query.map_err(|error| error.message)
    }

    fn adds_data(&self, command: &[u8]) -> bool {
        !matches!(KvCommand::decode(command), Ok(KvCommand::Delete { .. }))
    }

    /// Joins command-line words into one line, in which each key and value means exactly its word. A
    /// single word is taken to be the complete line.
    fn join_words(&self, words: &[String]) -> String {
        if let [line] = words {
            return line.clone();
        }

        let mut joined = Vec::new();
        for (position, word) in (1..).zip(words) {
            let is_split_or_unquoted =
                word.is_empty() || word.contains(char::is_whitespace) || word.starts_with(['"', '\'']);
            if is_split_or_unquoted {
                joined.push(print_word(word.as_bytes(), usize::MAX));
            } else if is_mistaken_for_keyword(word, position == words.len()) {
                joined.push(format!("\"{word}\""));
            } else {
                joined.push(word.clone());
            }
        }
        joined.join(" ")
    }

    fn describe_command(&self, command: &[u8]) -> String {
        describe_command(command)
    }

    fn label_command(&self, command: &[u8]) -> String {
        KvCommand::decode(command).map_or_else(|_| describe_command(command), |command| command.label())
    }

    fn describe_query(&self, query: &[u8]) -> String {
        describe_query(query)
    }

    fn describe_reply(&self, reply: &[u8]) -> String {
        describe_reply(reply)
    }

    fn print_reply(&self, reply: &[u8]) -> String {
        KvReply::decode(reply).map_or_else(|_| describe_reply(reply), |reply| reply.to_string())
    }

    fn reply_value(&self, reply: &[u8]) -> ReplyValue {
        match KvReply::decode(reply) {
            Ok(KvReply::Stored) => ReplyValue::Done,
            Ok(KvReply::Deleted(yes) | KvReply::Swapped { swapped: yes, .. }) => ReplyValue::Bool(yes),
            Ok(KvReply::Number(number)) => ReplyValue::Number(number),
            Ok(KvReply::Value(value)) => value.map_or(ReplyValue::Missing, ReplyValue::Bytes),
            Ok(KvReply::Entries(entries, more) | KvReply::EntriesAt { entries, more, .. }) => {
                ReplyValue::Entries { entries, more }
            }
            Ok(KvReply::Error(reason)) => ReplyValue::Refused(reason),
            Err(_) => ReplyValue::Bytes(Bytes::copy_from_slice(reply)),
        }
    }

    fn swapped(&self, reply: &[u8]) -> Option<bool> {
        match KvReply::decode(reply) {
            Ok(KvReply::Swapped { swapped, .. }) => Some(swapped),
            _ => None,
        }
    }

    fn mask_values(&self, described: &str) -> String {
        mask_values(described)
    }

    fn generate(&self, number: u64) -> Bytes {
        let key = format!("{LOAD_PREFIX}{}", number % LOAD_KEYS);
        KvCommand::Set { key: key.into(), value: number.to_string().into() }.encode()
    }

    fn command_examples(&self) -> &'static [&'static str] {
        &["SET key value", "DELETE key", "CAS key old new", "INCR key"]
    }

    fn query_examples(&self) -> &'static [&'static str] {
        &["key", "LIST prefix"]
    }
}
