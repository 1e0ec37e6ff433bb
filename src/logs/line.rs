//! Reads the details of a known message.

use crate::util::time::parse_go_duration;

/// The length limit for IDs and names.
const TEXT_MAX: usize = 200;

/// A line that contains the text of a known message.
pub(super) struct Line<'a> {
    pub text: &'a str,
    /// What precedes the known text in the message.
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
    let us = parse_go_duration(word(text)?)?.as_micros().try_into().ok()?;

    // A duration of decades comes from a zero timestamp.
    (1_000..1_000_000_000_000_000).contains(&us).then_some(us)
}

#[cfg(test)]
mod tests {
    #[test]
    fn duration_is_read_from_the_first_word_unless_it_is_tiny_or_absurd() {
        let read = ["1ms", "4.1s, expected less than 1s", "1m2.5s) to execute"].map(super::duration);
        assert_eq!(read, [Some(1_000), Some(4_100_000), Some(62_500_000)]);
        for text in ["552µs", "999us", "20ns", "-1s", "2562047h47m16.854775807s", "5", ""] {
            assert_eq!(super::duration(text), None, "{text}");
        }
    }
}
