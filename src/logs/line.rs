//! Reads the parts of a line: the prefix that a log collector added, fields and the message.

use std::borrow::Cow;

use super::timestamp::{self, Timestamp};

/// The length limit for IDs, names and quoted messages.
const TEXT_MAX: usize = 200;

/// The only fields of a JSON line that are quoted as evidence.
const QUOTED_FIELDS: [&str; 6] = ["term", "took", "exceeded-duration", "signal", "peer-id", "last-leader-addr"];

/// A line that contains the text of a known message.
pub(super) struct Line<'a> {
    pub text: &'a str,
    /// What precedes the known text.
    pub head: &'a str,
    /// What follows it.
    pub tail: &'a str,
}

impl<'a> Line<'a> {
    /// Returns the text from the value of `key=value` or `"key":value` to the end of the line.
    fn value(&self, key: &str) -> Option<&'a str> {
        positions(self.text, key).find_map(|start| {
            let rest = self.text.get(start + key.len()..)?;
            let value = match self.text.as_bytes()[..start].last() {
                Some(b'"') => rest.strip_prefix("\":")?.trim_start(),
                Some(b' ') | None => rest.strip_prefix('=')?,
                Some(_) => return None,
            };
            Some(value.strip_prefix('"').unwrap_or(value))
        })
    }

    /// Returns the first word of a field.
    pub(super) fn field(&self, key: &str) -> Option<&'a str> {
        word(self.value(key)?)
    }

    /// Whether the known text is only part of a client's request, such as the name of a key.
    pub(super) fn is_client_data(&self) -> bool {
        ["key:", "key=", "key\":", "path=", "url="].iter().any(|marker| after(self.head, marker).is_some())
    }

    /// Returns the most complete timestamp, preferring the server's own to the collector's.
    pub(super) fn timestamp(&self) -> Option<Timestamp> {
        let own =
            ["ts", "@timestamp", "time", "timestamp"].iter().find_map(|key| timestamp::of_field(self.value(key)?));
        if own.is_some_and(|time| time.has_fraction) {
            return own;
        }
        timestamp::all(self.head).chain(own).max_by_key(|time| (time.has_year, time.has_zone, time.has_fraction))
    }

    /// Returns the pod, container, host or file that the line's prefix names.
    pub(super) fn label(&self) -> Option<&'a str> {
        if self.text.starts_with('{') {
            return self.field("_HOSTNAME");
        }
        if let Some(rest) = self.head.strip_prefix("[pod/") {
            return word(rest);
        }
        if let Some((_, rest)) = timestamp::parse(self.head) {
            // journald and syslog: `TIME HOST PROGRAM[PID]:`
            let mut words = rest.split_ascii_whitespace();
            let host = words.next().filter(|host| !host.starts_with('[') && !host.ends_with(':'))?;
            let is_level = host.bytes().all(|byte| byte.is_ascii_uppercase());
            return word(host).filter(|_| !is_level && words.next().is_some_and(|program| program.ends_with(':')));
        }
        // Compose: `NAME | `. grep: `NAME.log:`.
        let (first, rest) = self.head.split_once(' ').unwrap_or((self.head, ""));
        if rest.trim_start().starts_with('|') {
            word(first)
        } else {
            word(first.split_once(".log:")?.0.rsplit('/').next()?)
        }
    }

    /// Returns the message without prefixes, to be quoted as evidence.
    pub(super) fn message(&self) -> Box<str> {
        let Some(message) = ["msg", "@message"].iter().find_map(|key| self.value(key)) else {
            let head = self.head.split(" [term").next().unwrap_or_default();
            let start = head.rfind(": ").map_or(0, |colon| colon + 2);
            return printable(self.text.get(start..).unwrap_or_default()).into();
        };
        let (message, fields) = message.split_once('"').unwrap_or((message, ""));
        let mut text = printable(message);
        // The recognized words may be in a field, such as `error`, whose other content is not quoted.
        let matched = self.text.get(self.head.len()..self.text.len() - self.tail.len()).unwrap_or_default();
        if self.head.len() > self.text.len() - fields.len() && !matched.contains(['"', '{']) {
            text.extend([": ", matched]);
        }
        for key in QUOTED_FIELDS.into_iter().filter(|key| key.len() < fields.len()) {
            if let Some(value) = self.field(key) {
                text.extend([" ", key, "=", value]);
            }
        }
        text.into()
    }
}

fn printable(text: &str) -> String {
    let text = text.get(..text.floor_char_boundary(TEXT_MAX)).unwrap_or_default();
    if text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        return text.to_owned();
    }
    text.replace(|c: char| !c.is_ascii_graphic() && !c.is_alphanumeric(), " ")
}

/// Removes colors, and the quoting that Docker's and journald's JSON formats add.
pub(super) fn unwrapped(text: &str) -> Cow<'_, str> {
    let mut text = Cow::Borrowed(text);
    if text.starts_with("{\"log\":") || after(&text, "MESSAGE\"").is_some() {
        text = text.replace("\\\"", "\"").into();
    }
    if memchr::memchr(0x1b, text.as_bytes()).is_some() {
        let mut parts = text.split('\x1b');
        let first = parts.next();
        let rest = parts.filter_map(|part| Some(part.split_once(|c: char| c.is_ascii_alphabetic())?.1));
        text = first.into_iter().chain(rest).collect::<String>().into();
    }
    text
}

/// Finds `needle` without the setup of a general search, which dominates on short lines.
fn positions(text: &str, needle: &str) -> impl Iterator<Item = usize> {
    let (text, needle) = (text.as_bytes(), needle.as_bytes());
    memchr::memchr_iter(needle[0], text).filter(move |start| text[*start..].starts_with(needle))
}

pub(super) fn after<'a>(text: &'a str, marker: &str) -> Option<&'a str> {
    text.get(positions(text, marker).next()? + marker.len()..)
}

/// Returns the ID, name, address or number at the start of `text`.
pub(super) fn word(text: &str) -> Option<&str> {
    let is_part = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_' | b':' | b'[' | b']');
    text.get(..text.bytes().take(TEXT_MAX).take_while(is_part).count()).filter(|word| !word.is_empty())
}

pub(super) fn number(text: &str) -> Option<u64> {
    text.get(..text.bytes().take_while(u8::is_ascii_digit).count())?.parse().ok()
}

/// Parses a Go duration of at least a millisecond, such as `1m2.5s`.
pub(super) fn duration(text: &str) -> Option<i64> {
    let mut rest = word(text)?;
    let mut total = 0.0;
    while !rest.is_empty() {
        let (value, unit) = rest.split_at(rest.find(char::is_alphabetic)?);
        let (name, us) =
            [("ms", 1e3), ("s", 1e6), ("m", 6e7), ("h", 3.6e9)].into_iter().find(|(name, _)| unit.starts_with(name))?;
        total += value.parse::<f64>().ok()? * us;
        rest = unit.strip_prefix(name)?;
    }
    (0.0..1e15).contains(&total).then_some(total as i64)
}
