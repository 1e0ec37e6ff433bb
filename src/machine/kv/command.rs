//! The text and binary formats of the key-value store's commands, queries and replies.
//!
//! | command | reply | query | reply |
//! | --- | --- | --- | --- |
//! | `SET key value` | stored | `GET key` | the value, or none |
//! | `DELETE key` | whether it existed | `LIST [prefix [limit] [AFTER key]]` | entries in the order of keys |
//! | `CAS key expected new` | whether it was swapped | | |
//! | `INCR key [delta]` | the new number | | |
//!
//! Keywords are case-insensitive. `expected` may be the bare word `NONE`, which means that the key
//! must not exist; a quoted `"NONE"` is an ordinary value. The binary format starts with
//! [`FORMAT_VERSION`].
//!
//! Both formats round-trip, and both parsing and decoding check the size limits. The text of a
//! reply depends only on the command and the state.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::lexer::{ParseError, Word, print_word, split_words};
use super::listing::{KvPage, LATER_PAGE_FORMAT, REVISION_PAGE_FORMAT};
use super::{KEY_MAX, VALUE_MAX};
use crate::machine::command_set::redacted;
use crate::util::codec;
use crate::util::text::{nearest, sanitize_str};

/// First byte of every encoded command, query and reply.
pub const FORMAT_VERSION: u8 = 1;

/// Default number of entries returned by `LIST`.
pub const LIST_DEFAULT: u64 = 100;

/// Maximum number of entries returned by `LIST`.
pub const LIST_MAX: u64 = 1_000;

/// Maximum total size of the keys and values in a `LIST` reply. With its encoding, such a reply
/// fits into a frame of 1 MiB.
pub const LIST_BYTES_MAX: usize = 1_000_000;

/// The maximum width of a key or value in a one-line preview, in terminal cells.
const PREVIEW_CELLS: usize = 40;

/// The maximum number of entries in a one-line preview of a `LIST` reply.
pub(crate) const PREVIEW_ENTRIES: usize = 8;

/// A command that modifies the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum KvCommand {
    /// Sets the value of a key.
    Set {
        /// The key, at most [`KEY_MAX`] bytes long.
        key: Bytes,
        /// The value, at most [`VALUE_MAX`] bytes long.
        value: Bytes,
    },
    /// Removes a key.
    Delete {
        /// The key, at most [`KEY_MAX`] bytes long.
        key: Bytes,
    },
    /// Compare-and-swap: sets a key only if it has the expected value.
    Cas {
        /// The key, at most [`KEY_MAX`] bytes long.
        key: Bytes,
        /// The expected value, or `None` if the key must not exist.
        expected: Option<Bytes>,
        /// The new value, at most [`VALUE_MAX`] bytes long.
        new: Bytes,
    },
    /// Increments a value stored as a decimal 64-bit integer. A missing key counts as 0.
    Incr {
        /// The key, at most [`KEY_MAX`] bytes long.
        key: Bytes,
        /// The amount to add, which may be negative.
        delta: i64,
    },
}

/// A read-only query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum KvQuery {
    /// Returns the value of a key.
    Get {
        /// The key, at most [`KEY_MAX`] bytes long.
        key: Bytes,
    },
    /// Returns the entries whose keys start with a prefix.
    List {
        /// The prefix of the keys to list. An empty prefix matches all keys.
        prefix: Bytes,
        /// Maximum number of entries, from 1 to [`LIST_MAX`].
        limit: u64,
    },
    /// Like `List`, but may start after a key.
    #[serde(skip)]
    Page(KvPage),
}

/// A reply to a command or query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum KvReply {
    /// The reply to `SET`.
    Stored,
    /// The reply to `DELETE`: whether the key existed.
    Deleted(bool),
    /// The reply to `CAS`.
    Swapped {
        /// Whether the swap succeeded.
        swapped: bool,
        /// If the swap failed, the current value, or `None` if the key does not exist.
        current: Option<Bytes>,
    },
    /// The reply to `INCR`: the new value.
    Number(i64),
    /// The reply to `GET`: the value, or `None` if the key does not exist.
    Value(Option<Bytes>),
    /// The reply to `LIST`: the entries in key order, and whether more remain.
    Entries(Vec<(Bytes, Bytes)>, bool),
    /// The request was rejected for this reason and had no effect.
    Error(String),
    /// etcd's reply to `LIST`.
    EntriesAt {
        /// The entries in key order.
        entries: Vec<(Bytes, Bytes)>,
        /// Whether more remain.
        more: bool,
        /// The revision that was read.
        revision: i64,
        /// How many of the entries have a lease, with which they expire.
        leased: usize,
    },
}

/// A decoding or validation error. Clients receive its message in [`KvReply::Error`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KvError {
    /// The input is empty.
    #[error("empty request")]
    Empty,
    /// The format version is unknown: a newer release or another program wrote the input.
    #[error("request of format {0}, this store reads format {FORMAT_VERSION}")]
    Version(u8),
    /// The bytes after the format version cannot be decoded.
    #[error("malformed request")]
    Malformed,
    /// A key longer than [`KEY_MAX`].
    #[error("a key of {0} bytes: at most {KEY_MAX} are allowed")]
    LongKey(usize),
    /// A value longer than [`VALUE_MAX`].
    #[error("a value of {0} bytes: at most {VALUE_MAX} are allowed")]
    LongValue(usize),
    /// The limit of a LIST is out of range.
    #[error("a limit of {0} entries: 1 to {LIST_MAX} are allowed")]
    Limit(u64),
}

fn encode<T: Serialize>(value: &T) -> Bytes {
    // Values within this module's limits are far below the codec's limit. If encoding fails anyway,
    // the result is an empty request, which every decoder rejects.
    codec::encode(&(FORMAT_VERSION, value)).map_or_default(Bytes::from)
}

fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, KvError> {
    match bytes.split_first() {
        None => Err(KvError::Empty),
        Some((&FORMAT_VERSION, body)) => codec::decode(body).map_err(|_| KvError::Malformed),
        Some((&version, _)) => Err(KvError::Version(version)),
    }
}

fn check_sizes(key: &[u8], values: &[&[u8]]) -> Result<(), KvError> {
    if key.len() > KEY_MAX {
        return Err(KvError::LongKey(key.len()));
    }
    values.iter().find(|value| value.len() > VALUE_MAX).map_or(Ok(()), |value| Err(KvError::LongValue(value.len())))
}

impl KvCommand {
    /// Encodes the command.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        encode(self)
    }

    /// Decodes a command and checks its size limits.
    pub fn decode(bytes: &[u8]) -> Result<Self, KvError> {
        let command: Self = decode(bytes)?;
        match &command {
            Self::Set { key, value } => check_sizes(key, &[value])?,
            Self::Cas { key, expected, new } => check_sizes(key, &[expected.as_deref().unwrap_or_default(), new])?,
            Self::Delete { key } | Self::Incr { key, .. } => check_sizes(key, &[])?,
        }
        Ok(command)
    }

    /// Borrows the key and value of an encoded [`Self::Set`], or returns `None` if it isn't one.
    pub(super) fn borrow_set(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
        /// A borrowing version of [`KvCommand`] with only its first variant. It has the same
        /// encoding.
        #[derive(Deserialize)]
        enum Borrowed<'a> {
            Set(&'a [u8], &'a [u8]),
        }
        let Borrowed::Set(key, value) = decode(bytes).ok()?;
        check_sizes(key, &[value]).is_ok().then_some((key, value))
    }

    fn print(&self, cells: usize) -> String {
        let word = |bytes: &Bytes| print_word(bytes, cells);
        match self {
            Self::Set { key, value } => format!("SET {} {}", word(key), word(value)),
            Self::Delete { key } => format!("DELETE {}", word(key)),
            Self::Cas { key, expected, new } => {
                let expected = match expected {
                    None => "NONE".to_owned(),
                    Some(value) if value.eq_ignore_ascii_case(b"NONE") => format!("\"{}\"", word(value)),
                    Some(value) => word(value),
                };
                format!("CAS {} {expected} {}", word(key), word(new))
            }
            Self::Incr { key, delta: 1 } => format!("INCR {}", word(key)),
            Self::Incr { key, delta } => format!("INCR {} {delta}", word(key)),
        }
    }

    /// Returns a short label, usually the value that the command writes. Numeric values are
    /// prefixed with their key, so that they aren't mistaken for a term or an index.
    pub(super) fn label(&self) -> String {
        let word = |bytes: &Bytes| print_word(bytes, PREVIEW_CELLS);
        let is_number = |bytes: &Bytes| bytes.iter().all(u8::is_ascii_digit);
        match self {
            Self::Set { key, value } if is_number(value) => format!("{}={}", word(key), word(value)),
            Self::Set { value, .. } => word(value),
            // The log does not say whether the swap succeeds. The question mark comes first, so
            // that it remains if the label is truncated.
            Self::Cas { key, expected, new } => {
                let key = if is_number(new) { format!("{} ", word(key)) } else { String::new() };
                format!("?{key}{}>{}", expected.as_ref().map_or_default(word), word(new))
            }
            Self::Delete { key } => format!("DELETE {}", word(key)),
            Self::Incr { key, delta } => format!("{}{delta:+}", word(key)),
        }
    }
}

impl KvQuery {
    /// Encodes the query.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        if let Self::Page(page) = self { page.encode() } else { encode(self) }
    }

    /// Decodes a query and checks its limits.
    pub fn decode(bytes: &[u8]) -> Result<Self, KvError> {
        let query = match bytes {
            [LATER_PAGE_FORMAT, body @ ..] => {
                let (prefix, limit, after) = codec::decode(body).map_err(|_| KvError::Malformed)?;
                Self::Page(KvPage { prefix, limit, after: Some(after), revision: None })
            }
            [REVISION_PAGE_FORMAT, body @ ..] => {
                let (prefix, limit, after, revision) = codec::decode(body).map_err(|_| KvError::Malformed)?;
                Self::Page(KvPage { prefix, limit, after, revision: Some(revision) })
            }
            _ => decode(bytes)?,
        };
        query.check_limits()?;
        Ok(query)
    }

    fn check_limits(&self) -> Result<(), KvError> {
        match self {
            Self::Get { key } => check_sizes(key, &[])?,
            Self::Page(page) => {
                check_sizes(page.after.as_deref().unwrap_or_default(), &[])?;
                page.to_list().check_limits()?;
            }
            Self::List { prefix, limit } => {
                check_sizes(prefix, &[])?;
                if !(1..=LIST_MAX).contains(limit) {
                    return Err(KvError::Limit(*limit));
                }
            }
        }
        Ok(())
    }

    fn print(&self, cells: usize) -> String {
        match self {
            Self::Page(KvPage { prefix, limit, after: Some(after), .. }) => {
                format!("LIST {} {limit} AFTER {}", print_word(prefix, cells), print_word(after, cells))
            }
            Self::Page(page) => page.to_list().print(cells),
            Self::Get { key } => format!("GET {}", print_word(key, cells)),
            Self::List { prefix, limit } => match (prefix.is_empty(), *limit == LIST_DEFAULT) {
                (true, true) => "LIST".to_owned(),
                (false, true) => format!("LIST {}", print_word(prefix, cells)),
                (_, false) => format!("LIST {} {limit}", print_word(prefix, cells)),
            },
        }
    }
}

impl KvReply {
    /// Encodes the reply.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        // Avoid an allocation for the most common reply.
        if *self == Self::Stored { Bytes::from_static(&[FORMAT_VERSION, 0]) } else { encode(self) }
    }

    /// Decodes a reply.
    pub fn decode(bytes: &[u8]) -> Result<Self, KvError> {
        decode(bytes)
    }

    fn print(&self, cells: usize, entries_max: usize, separator: &str) -> String {
        match self {
            Self::Stored => "stored".to_owned(),
            Self::Deleted(true) => "deleted".to_owned(),
            Self::Deleted(false) => "nothing to delete".to_owned(),
            Self::Swapped { swapped: true, .. } => "swapped".to_owned(),
            Self::Swapped { swapped: false, current: None } => "not swapped: no such key".to_owned(),
            Self::Swapped { swapped: false, current: Some(found) } => {
                format!("not swapped: found {}", print_word(found, cells))
            }
            Self::Number(number) => number.to_string(),
            // A value that contains parentheses is always quoted, so this text can't be mistaken
            // for a value.
            Self::Value(None) => "(no such key)".to_owned(),
            Self::Value(Some(value)) => print_word(value, cells),
            Self::Entries(entries, false) | Self::EntriesAt { entries, more: false, .. } if entries.is_empty() => {
                "(no entries)".to_owned()
            }
            Self::Entries(entries, truncated) | Self::EntriesAt { entries, more: truncated, .. } => {
                let format_entry = |(key, value): &(Bytes, Bytes)| {
                    format!("{} = {}", print_word(key, cells), print_word(value, cells))
                };
                let mut lines: Vec<String> = entries.iter().take(entries_max).map(format_entry).collect();
                if *truncated || entries.len() > entries_max {
                    lines.push("(and more)".to_owned());
                }
                lines.join(separator)
            }
            Self::Error(problem) => format!("error: {}", sanitize_str(problem)),
        }
    }
}

impl fmt::Display for KvCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.print(usize::MAX))
    }
}

impl fmt::Display for KvQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.print(usize::MAX))
    }
}

/// Formats the reply for display, with one `LIST` entry per line and values quoted as needed.
impl fmt::Display for KvReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.print(usize::MAX, usize::MAX, "\n"))
    }
}

fn describe_undecodable(what: &str, bytes: &[u8], error: &KvError) -> String {
    format!("({} bytes, not a {what}: {error})", bytes.len())
}

/// Formats a command as one terminal-safe line, truncating long keys and values with `…(+n)`.
#[must_use]
pub fn describe_command(bytes: &[u8]) -> String {
    let command = KvCommand::decode(bytes).map(|command| command.print(PREVIEW_CELLS));
    command.unwrap_or_else(|error| describe_undecodable("command", bytes, &error))
}

/// Formats a query as one terminal-safe line, truncating a long key with `…(+n)`.
#[must_use]
pub fn describe_query(bytes: &[u8]) -> String {
    let query = KvQuery::decode(bytes).map(|query| query.print(PREVIEW_CELLS));
    query.unwrap_or_else(|error| describe_undecodable("query", bytes, &error))
}

/// Formats a reply as one terminal-safe line, truncating long values with `…(+n)` and long lists
/// with `(and more)`.
#[must_use]
pub fn describe_reply(bytes: &[u8]) -> String {
    let reply = KvReply::decode(bytes).map(|reply| reply.print(PREVIEW_CELLS, PREVIEW_ENTRIES, ", "));
    reply.unwrap_or_else(|error| describe_undecodable("reply", bytes, &error))
}

/// The start of a truncation marker. It is followed by the number of omitted bytes and `)`.
const TRUNCATION_PREFIX: &str = "…(+";

/// Replaces each value in the output of [`describe_command`] with its length, as in `SET colour ‹4
/// bytes›`. Keys remain visible.
///
/// This operates on text because nodes send commands to consoles already formatted. A truncated
/// value is reported with its full length. Text that cannot be fully parsed is redacted entirely.
#[must_use]
pub fn mask_values(described: &str) -> String {
    try_mask(described).unwrap_or_else(|| redacted(described.len()))
}

fn try_mask(described: &str) -> Option<String> {
    let mut words = Vec::new();
    let mut rest = described;
    loop {
        let (word, after) = split_first_word(rest)?;
        words.push(word);
        match after.strip_prefix(' ') {
            Some(more) => rest = more,
            None if after.is_empty() => break,
            None => return None,
        }
    }
    let [(keyword, _), (key, _), values @ ..] = words.as_slice() else { return None };
    let is_valid = match *keyword {
        "DELETE" => values.is_empty(),
        "INCR" => values.len() <= 1,
        "SET" => values.len() == 1,
        "CAS" => values.len() == 2,
        _ => false,
    };
    if !is_valid {
        return None;
    }
    let values: Vec<String> = values.iter().map(|(_, bytes)| format!(" {}", redacted(*bytes))).collect();
    Some(format!("{keyword} {key}{}", values.concat()))
}

/// Splits off the first word of a formatted command, in which words may be truncated. Returns the
/// word as shown, its length in bytes before truncation, and the rest of the line.
fn split_first_word(line: &str) -> Option<((&str, usize), &str)> {
    let end = if line.starts_with('"') {
        let mut is_escaped = false;
        let closes = |(_, c): &(usize, char)| {
            let closes = *c == '"' && !is_escaped;
            is_escaped = *c == '\\' && !is_escaped;
            closes
        };
        line.char_indices().skip(1).find(closes)?.0 + 1
    } else {
        line.find([' ', '…']).unwrap_or(line.len())
    };
    let (shown, rest) = line.split_at_checked(end)?;
    let [parsed] = split_words(shown).ok()?.try_into().ok()?;
    let Some(count) = rest.strip_prefix(TRUNCATION_PREFIX) else { return Some(((shown, parsed.bytes.len()), rest)) };
    let (count, _) = count.split_once(')')?;
    let omitted: usize = count.parse().ok()?;
    let (whole, rest) = line.split_at_checked(end + TRUNCATION_PREFIX.len() + count.len() + 1)?;
    Some(((whole, parsed.bytes.len().saturating_add(omitted)), rest))
}

const COMMANDS: [&str; 4] = ["SET", "DELETE", "CAS", "INCR"];
pub(super) const QUERIES: [&str; 2] = ["GET", "LIST"];

/// Keywords of other key-value stores and their equivalents here.
const SYNONYMS: [(&str, &str); 4] = [("PUT", "SET"), ("DEL", "DELETE"), ("REMOVE", "DELETE"), ("RM", "DELETE")];

/// Keywords that mean different things in other stores, and so lead only to a suggestion.
const FOREIGN_KEYWORDS: [(&str, &str); 6] =
    [("SWAP", "CAS"), ("ADD", "INCR"), ("READ", "GET"), ("KEYS", "LIST"), ("SCAN", "LIST"), ("RANGE", "LIST")];

/// Parses the arguments that follow the keyword of a command or query.
struct ArgParser<'a> {
    keyword: &'static str,
    usage: &'static str,
    rest: std::slice::Iter<'a, Word>,
    /// Describes the previous argument for errors such as `SET needs a value after the key`.
    previous: Option<&'static str>,
    position: usize,
}

impl<'a> ArgParser<'a> {
    fn take(&mut self, what: &'static str) -> Result<&'a Word, ParseError> {
        self.optional(what).ok_or_else(|| {
            let after = self.previous.map_or_default(|previous| format!(" after {previous}"));
            let message = format!("{} needs {what}{after}: {}", self.keyword, self.usage);
            ParseError { word: self.position + 1, message }
        })
    }

    fn optional(&mut self, what: &'static str) -> Option<&'a Word> {
        let word = self.rest.next()?;
        self.position = word.position;
        self.previous = Some(match what {
            "a key" => "the key",
            "an expected value or NONE" => "the expected value",
            "a delta" => "the delta",
            "a prefix" => "the prefix",
            "a limit" => "the limit",
            "AFTER" => "the word AFTER",
            _ => "the value",
        });
        Some(word)
    }

    fn is_next(&self, keyword: &str) -> bool {
        self.rest.as_slice().first().is_some_and(|word| word.is_keyword(keyword))
    }

    fn key(&mut self, what: &'static str) -> Result<Bytes, ParseError> {
        let word = self.take(what)?;
        check_sizes(&word.bytes, &[]).map_err(|error| self.error_at(word, format_args!("is {error}")))?;
        Ok(word.bytes.clone())
    }

    fn value(&self, word: &Word) -> Result<Bytes, ParseError> {
        check_sizes(b"", &[&word.bytes]).map_err(|error| self.error_at(word, format_args!("is {error}")))?;
        Ok(word.bytes.clone())
    }

    fn number<T: FromStr>(&self, word: &Word, what: &str) -> Result<T, ParseError> {
        let number = str::from_utf8(&word.bytes).ok().and_then(|text| text.parse().ok());
        number.ok_or_else(|| self.error_at(word, format_args!("is not a {what}: {}", self.usage)))
    }

    fn error_at(&self, word: &Word, problem: impl fmt::Display) -> ParseError {
        let ParseError { word, message } = word.error(problem);
        ParseError { word, message: format!("{}: {message}", self.keyword) }
    }

    fn end(mut self) -> Result<(), ParseError> {
        let Some(word) = self.rest.next() else { return Ok(()) };
        Err(self.error_at(
            word,
            format_args!("is unexpected (put text with spaces in straight quotes, \"like this\"): {}", self.usage),
        ))
    }
}

/// Returns the usage line for a keyword.
fn usage(keyword: &str) -> &'static str {
    match keyword {
        "SET" => "SET key value",
        "DELETE" => "DELETE key",
        "CAS" => "CAS key expected|NONE new",
        "INCR" => "INCR key [delta]",
        "GET" => "GET key",
        _ => "LIST [prefix [limit] [AFTER key]]",
    }
}

/// Matches the first word against `keywords` and returns a parser for the remaining words. `others`
/// only improves error messages: it lists the query keywords when parsing a command, and vice
/// versa.
fn parse_keyword<'a>(
    words: &'a [Word],
    (kind, keywords): (&str, &[&'static str]),
    (other_kind, others): (&str, &[&'static str]),
) -> Result<ArgParser<'a>, ParseError> {
    let all = keywords.join(", ");
    let Some((first, _)) = words.split_first() else {
        return Err(ParseError { word: 1, message: format!("a {kind} is missing: use one of {all}") });
    };
    let meant = SYNONYMS.iter().find(|(word, _)| first.is_keyword(word)).map(|(_, ours)| *ours);
    if let Some(keyword) = keywords.iter().copied().find(|keyword| first.is_keyword(keyword) || meant == Some(keyword))
    {
        let mut rest = words.iter();
        rest.next();
        return Ok(ArgParser { keyword, usage: usage(keyword), rest, previous: None, position: 1 });
    }
    if let Some(other) = others.iter().find(|other| first.is_keyword(other) || meant == Some(other)) {
        return Err(first.error(format_args!("is a {other_kind}, not a {kind} ({}): use one of {all}", usage(other))));
    }
    let known: Vec<&'static str> = keywords.iter().chain(others).copied().collect();
    let equivalent = FOREIGN_KEYWORDS.iter().find(|(word, _)| first.is_keyword(word)).map(|(_, ours)| *ours);
    let suggestion = equivalent.or_else(|| nearest(&String::from_utf8_lossy(&first.bytes), &known));
    let hint = suggestion.map_or_else(|| ": use".to_owned(), |suggestion| format!(": did you mean {suggestion}? Use"));
    Err(first.error(format_args!("is not a {kind}{hint} one of {all}")))
}

/// Rewrites `x=1`, `x = 1` or `set x=1` as `SET x 1`.
fn expand_assignment(line: &str) -> Option<String> {
    let (left, value) = line.split_once('=')?;
    let key = match left.split_whitespace().collect::<Vec<_>>()[..] {
        [key] if !COMMANDS.iter().chain(&QUERIES).any(|keyword| key.eq_ignore_ascii_case(keyword)) => key,
        [verb, key] if verb.eq_ignore_ascii_case("set") || verb.eq_ignore_ascii_case("put") => key,
        _ => return None,
    };
    // `x==1`, `x+=1` and `x!=1` mean something else.
    let is_plain = key.ends_with(char::is_alphanumeric) && !key.starts_with(['"', '\'']) && !value.starts_with('=');
    is_plain.then(|| format!("SET {key} {value}"))
}

impl FromStr for KvCommand {
    type Err = ParseError;

    fn from_str(line: &str) -> Result<Self, ParseError> {
        Self::parse(line).or_else(|error| expand_assignment(line).and_then(|line| Self::parse(&line).ok()).ok_or(error))
    }
}

impl KvCommand {
    fn parse(line: &str) -> Result<Self, ParseError> {
        let words = split_words(line)?;
        let mut args = parse_keyword(&words, ("command", &COMMANDS), ("query", &QUERIES))?;
        let key = args.key("a key")?;
        let command = match args.keyword {
            "SET" => {
                let word = args.take("a value")?;
                Self::Set { key, value: args.value(word)? }
            }
            "DELETE" => Self::Delete { key },
            "CAS" => {
                let word = args.take("an expected value or NONE")?;
                let expected = if word.is_keyword("NONE") { None } else { Some(args.value(word)?) };
                let word = args.take("a new value")?;
                Self::Cas { key, expected, new: args.value(word)? }
            }
            _ => {
                let delta = args.optional("a delta");
                let number = |word| args.number(word, "64-bit integer");
                Self::Incr { key, delta: delta.map(number).transpose()?.unwrap_or(1) }
            }
        };
        args.end()?;
        Ok(command)
    }
}

impl FromStr for KvQuery {
    type Err = ParseError;

    fn from_str(line: &str) -> Result<Self, ParseError> {
        let words = split_words(line)?;
        let mut args = parse_keyword(&words, ("query", &QUERIES), ("command", &COMMANDS))?;
        if args.keyword == "GET" {
            let key = args.key("a key")?;
            args.end()?;
            return Ok(Self::Get { key });
        }
        let prefix = if args.rest.len() == 0 { Bytes::new() } else { args.key("a prefix")? };
        let mut limit = LIST_DEFAULT;
        if !args.is_next("AFTER")
            && let Some(word) = args.optional("a limit")
        {
            limit = args.number(word, "number of entries")?;
            if !(1..=LIST_MAX).contains(&limit) {
                return Err(args.error_at(word, format_args!("is {}", KvError::Limit(limit))));
            }
        }
        let query = if args.is_next("AFTER") {
            args.optional("AFTER");
            Self::Page(KvPage { prefix, limit, after: Some(args.key("a key")?), revision: None })
        } else {
            Self::List { prefix, limit }
        };
        args.end()?;
        Ok(query)
    }
}
