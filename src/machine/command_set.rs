//! Parsing and formatting of a state machine's commands, queries and replies.
//!
//! Raft treats them as opaque bytes, but a console must parse typed commands, display log entries
//! and redact values. A [`CommandSet`] provides this. It is separate from the state machine because
//! a console attached to a remote cluster runs no state machine.
//!
//! Formatted output is terminal-safe (see [`crate::util::text`]) and must not be escaped again. It
//! is always a single line, except for [`CommandSet::print_reply`].

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::util::text::{safe, truncation_marker};

/// The maximum number of bytes shown in a one-line preview of a command, query or reply.
const PREVIEW_BYTES: usize = 100;

/// Parses and formats a state machine's commands, queries and replies.
///
/// Only `name` is required. The defaults treat commands as plain text. Formatted output is
/// displayed without further escaping, so it must be safe to print to a terminal.
pub trait CommandSet: Send + Sync + 'static {
    /// Returns the name that identifies the state machine to consoles (see
    /// [`by_name`](super::by_name)). It must be stable across versions.
    fn name(&self) -> &'static str;

    /// Parses the argument of the console's `submit` into a command. Errors must be safe to print
    /// unescaped.
    fn parse_command(&self, text: &str) -> Result<Bytes, String> {
        Ok(Bytes::copy_from_slice(text.trim().as_bytes()))
    }

    /// Parses the argument of `read` into a query. Errors must be safe to print unescaped.
    fn parse_query(&self, text: &str) -> Result<Bytes, String> {
        Ok(Bytes::copy_from_slice(text.trim().as_bytes()))
    }

    /// Returns `false` if a command never makes the state larger, like a deletion.
    ///
    /// A cluster whose disks or memory are nearly full accepts only such commands. `command` may contain
    /// arbitrary bytes.
    fn adds_data(&self, _command: &[u8]) -> bool {
        true
    }

    /// Joins shell arguments into one line for `parse_command` or `parse_query`.
    fn join_words(&self, words: &[String]) -> String {
        words.join(" ")
    }

    /// Formats a command as one line, possibly truncated, in [`CommandSet::parse_command`] syntax.
    fn describe_command(&self, command: &[u8]) -> String {
        describe(command)
    }

    /// Returns a short label for a command in the dashboard's log. The dashboard truncates the
    /// label to 12 columns.
    fn label_command(&self, command: &[u8]) -> String {
        self.describe_command(command)
    }

    /// Formats a query as one line, possibly truncated, in [`CommandSet::parse_query`] syntax.
    fn describe_query(&self, query: &[u8]) -> String {
        describe(query)
    }

    /// Formats a reply as one line, possibly truncated.
    fn describe_reply(&self, reply: &[u8]) -> String {
        describe(reply)
    }

    /// Formats a reply in full, on multiple lines if necessary.
    fn print_reply(&self, reply: &[u8]) -> String {
        print(reply)
    }

    /// Converts a reply to a structured value for JSON and `--raw` output.
    fn reply_value(&self, reply: &[u8]) -> ReplyValue {
        ReplyValue::Bytes(Bytes::copy_from_slice(reply))
    }

    /// Returns whether a compare-and-swap succeeded, or `None` for any other reply.
    ///
    /// The CLI exits with an error after a failed swap, so scripts can use it to acquire a lock.
    fn swapped(&self, _reply: &[u8]) -> Option<bool> {
        None
    }

    /// Redacts user data in the output of [`CommandSet::describe_command`]. Unrecognized text is
    /// redacted entirely.
    fn mask_values(&self, described: &str) -> String {
        redacted(described.len())
    }

    /// Returns a command for the load generator. `number` starts at 0.
    fn generate(&self, number: u64) -> Bytes {
        Bytes::from(number.to_string())
    }

    /// Returns one valid command of each kind, most common first, for help and error messages.
    fn command_examples(&self) -> &'static [&'static str] {
        &["some text"]
    }

    /// Returns one valid query of each kind, most common first, for help and error messages.
    fn query_examples(&self) -> &'static [&'static str] {
        &["some text"]
    }
}

impl fmt::Debug for dyn CommandSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CommandSet({})", self.name())
    }
}

/// A structured reply that is independent of the state machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ReplyValue {
    /// The command was applied and returned no value.
    Done,
    /// The requested item does not exist.
    Missing,
    /// A boolean.
    Bool(bool),
    /// An integer.
    Number(i64),
    /// Text, or any bytes.
    Bytes(Bytes),
    /// Keys and their values.
    Entries {
        /// The entries, in the order the state machine returned them.
        entries: Vec<(Bytes, Bytes)>,
        /// Whether the list was truncated.
        more: bool,
    },
    /// The request was rejected and had no effect. Escape the reason before displaying it.
    Refused(String),
}

/// A command set for plain text. Invalid UTF-8 is displayed in hexadecimal.
#[derive(Clone, Copy, Debug, Default)]
pub struct PlainText;

impl CommandSet for PlainText {
    fn name(&self) -> &'static str {
        "text"
    }
}

/// Formats UTF-8 as text with unprintable characters escaped, and other bytes as hex (`0x00ff`).
fn print(bytes: &[u8]) -> String {
    match str::from_utf8(bytes) {
        Ok("") => "(empty)".to_owned(),
        Ok(text) => safe(text),
        Err(_) => format!("0x{}", data_encoding::HEXLOWER.encode(bytes)),
    }
}

/// Formats a one-line preview of `bytes`, followed by the number of omitted bytes, if any.
fn describe(bytes: &[u8]) -> String {
    if bytes.len() <= PREVIEW_BYTES {
        return print(bytes);
    }
    let end = str::from_utf8(bytes).map_or(PREVIEW_BYTES, |text| text.floor_char_boundary(PREVIEW_BYTES));
    let (shown, omitted) = bytes.split_at(end);
    print(shown) + &truncation_marker(omitted.len())
}

/// Returns the placeholder for a redacted value of the given length.
pub(super) fn redacted(bytes: usize) -> String {
    if bytes == 1 { "‹1 byte›".to_owned() } else { format!("‹{bytes} bytes›") }
}
