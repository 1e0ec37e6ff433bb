//! Finds the fields of a JSON or `key=value` line.
//!
//! Pagers and editors cut lines off, so this reads as far as it can where a JSON parser would fail.

use std::borrow::Cow;

use memchr::memchr;

/// What a field holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// A server's message.
    Message,
    /// A whole line that a collector has wrapped, or else a message.
    Content,
    Level,
    Time,
    /// The pod, host or container.
    Origin,
    Error,
    /// The ID of the member that wrote the line.
    Member,
    Peer,
    /// Another value that is worth quoting, and holds no client's data.
    Detail,
    Other,
}

impl Role {
    pub(super) fn of(key: &str) -> Self {
        match key {
            "msg" => Self::Message,
            "@message" | "message" | "Message" | "MESSAGE" | "log" | "line" | "Line" | "content" | "textPayload"
            | "body" | "_raw" | "_msg" | "LogMessage" | "LogEntry" | "short_message" => Self::Content,
            "level" | "@level" | "lvl" | "severity" => Self::Level,
            "ts"
            | "time"
            | "timestamp"
            | "@timestamp"
            | "_time"
            | "date"
            | "TimeGenerated"
            | "__REALTIME_TIMESTAMP" => Self::Time,
            "pod" | "pod_name" | "PodName" | "host" | "hostname" | "_HOSTNAME" | "instance" | "container_name"
            | "CONTAINER_NAME" | "logStreamName" | "@logStream" => Self::Origin,
            "error" | "err" | "reason" | "alarm" => Self::Error,
            "local-member-id" => Self::Member,
            "remote-peer-id" | "remote-member-id" | "peer-id" | "peer" | "target" | "Address" | "server-id"
            | "server" | "remote-addr" => Self::Peer,
            "term"
            | "took"
            | "response type"
            | "exceeded-duration"
            | "signal"
            | "last-leader-addr"
            | "clock-drift"
            | "remote-peer-cluster-id"
            | "local-member-cluster-id" => Self::Detail,
            _ => Self::Other,
        }
    }

    pub(super) fn is_message(self) -> bool {
        matches!(self, Self::Message | Self::Content)
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Field<'a> {
    pub key: &'a str,
    /// The value without its quotes, and with its escapes.
    pub value: &'a str,
}

/// The fields of a line. Those of nested objects are included.
#[derive(Clone, Debug)]
pub(super) struct Fields<'a> {
    pub rest: &'a str,
    pub is_json: bool,
}

pub(super) fn json(text: &str) -> Fields<'_> {
    Fields { rest: text, is_json: true }
}

pub(super) fn pairs(text: &str) -> Fields<'_> {
    Fields { rest: text, is_json: false }
}

/// Returns the position of the first `wanted` byte at or after `from`, or else the length. It compares
/// eight bytes at once, which over a few words is much faster than a call to `memchr`.
#[inline]
pub(super) fn find_near(bytes: &[u8], mut from: usize, wanted: u8) -> usize {
    const ONES: u64 = u64::MAX / 255;
    while let Some(chunk) = bytes[from..].first_chunk() {
        let differences = u64::from_le_bytes(*chunk) ^ (ONES * u64::from(wanted));
        let zeros = differences.wrapping_sub(ONES) & !differences & (ONES << 7);
        if zeros != 0 {
            return from + zeros.trailing_zeros() as usize / 8;
        }
        from += 8;
    }
    from + bytes[from..].iter().take_while(|byte| **byte != wanted).count()
}

/// Returns the position of the quote that ends the string at `from`, or else the end of `bytes`.
#[inline]
fn string_end(bytes: &[u8], mut from: usize) -> usize {
    loop {
        let end = find_near(bytes, from, b'"');
        if end == bytes.len() || bytes[end - 1] != b'\\' || !is_escaped(&bytes[..end]) {
            return end;
        }
        from = end + 1;
    }
}

fn is_escaped(before: &[u8]) -> bool {
    before.iter().rev().take_while(|byte| **byte == b'\\').count() % 2 == 1
}

/// Returns the start of the key that ends at the `=` at `end`.
pub(super) fn key_start(bytes: &[u8], end: usize) -> usize {
    end - bytes[..end].iter().rev().take_while(|byte| byte.is_ascii_alphabetic() || matches!(byte, b'-' | b'_')).count()
}

impl<'a> Fields<'a> {
    /// Consumes the value that starts at `start`.
    #[inline]
    fn value(&mut self, start: usize) -> Option<&'a str> {
        let text = self.rest;
        let bytes = text.as_bytes();
        if *bytes.get(start)? == b'"' {
            let end = string_end(bytes, start + 1);
            self.rest = text.get(end + 1..).unwrap_or_default();
            return text.get(start + 1..end);
        }
        let is_end = |byte: u8| byte == b' ' || (self.is_json && matches!(byte, b',' | b'{' | b'}' | b'['));
        let end = start + bytes[start..].iter().take_while(|byte| !is_end(**byte)).count();
        self.rest = text.get(end..)?;
        text.get(start..end)
    }

    fn next_json(&mut self) -> Option<Field<'a>> {
        let text = self.rest;
        let bytes = text.as_bytes();
        let mut at = 0;
        loop {
            while *bytes.get(at)? != b'"' {
                at += 1;
            }
            let end = string_end(bytes, at + 1);
            let start = match bytes.get(end + 1..)? {
                [b' ', b':', b' ', ..] => end + 4,
                [b':', b' ', ..] => end + 3,
                [b':', ..] => end + 2,
                _ => {
                    at = end + 1;
                    continue;
                }
            };
            return Some(Field { key: text.get(at + 1..end)?, value: self.value(start)? });
        }
    }

    fn next_pair(&mut self) -> Option<Field<'a>> {
        let end = find_near(self.rest.as_bytes(), 0, b'=');
        let key = self.rest.get(key_start(self.rest.as_bytes(), end)..end)?;
        Some(Field { key, value: self.value(end + 1)? })
    }
}

impl<'a> Iterator for Fields<'a> {
    type Item = Field<'a>;

    fn next(&mut self) -> Option<Field<'a>> {
        if self.is_json { self.next_json() } else { self.next_pair() }
    }
}

/// Decodes the escapes in a field's value.
pub(super) fn unescaped(value: &str) -> Cow<'_, str> {
    if memchr(b'\\', value.as_bytes()).is_none() {
        return value.into();
    }
    // The value may end inside an escape, or have one that Go knows and JSON does not.
    serde_json::from_str(&["\"", value, "\""].concat()).unwrap_or_else(|_| value.replace("\\\"", "\"")).into()
}
