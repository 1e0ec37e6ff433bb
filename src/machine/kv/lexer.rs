//! Splits a command line into words, each of which can hold arbitrary bytes.
//!
//! A bare word ends at whitespace and is taken literally, including backslashes and inner quotes
//! (`{"a":1}` is one word). A word that starts with `'` or `"` ends at the matching quote. It
//! supports the escapes `\n \t \r \0 \\ \" \'`, `\xNN` for a byte and `\u{...}` for a character.
//!
//! The output of [`print_word`] is terminal-safe and, unless truncated, parses to the same bytes.

use std::fmt;

use bytes::Bytes;

use crate::util::text::{Escapes, Untrusted, escape_prefix, truncation_marker};

/// The maximum width of a word quoted in an error message, in terminal cells.
const SHOWN_CELLS: usize = 32;

/// An error from parsing a command or query. The message is safe to print to a terminal.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
#[non_exhaustive]
pub struct ParseError {
    /// Number of the word that is wrong or missing, counted from 1.
    pub word: usize,
    /// A message that identifies the word and the expected input.
    pub message: String,
}

/// One word of a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Word {
    /// The word's content, with quotes removed and escapes resolved.
    pub(super) bytes: Bytes,
    /// Whether the word was quoted. A quoted word is never a keyword.
    pub(super) quoted: bool,
    /// The word's position in the line, starting at 1.
    pub(super) position: usize,
}

impl Word {
    /// Returns whether the word is unquoted and equals `keyword`, ignoring case.
    pub(super) fn is_keyword(&self, keyword: &str) -> bool {
        !self.quoted && self.bytes.eq_ignore_ascii_case(keyword.as_bytes())
    }

    /// Builds a parse error that names this word, such as `word 3 "x" is ...`.
    pub(super) fn error(&self, problem: impl fmt::Display) -> ParseError {
        ParseError { word: self.position, message: format!("{self} {problem}") }
    }
}

impl fmt::Display for Word {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "word {} `{}`", self.position, Untrusted::from(self.bytes.clone()).display_max(SHOWN_CELLS))
    }
}

/// Splits `line` into words.
pub(super) fn split_words(line: &str) -> Result<Vec<Word>, ParseError> {
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while let Some(first) = rest.chars().next() {
        let position = words.len() + 1;
        if matches!(first, '"' | '\'') {
            let (bytes, after) = parse_quoted(rest, first, position)?;
            words.push(Word { bytes: bytes.into(), quoted: true, position });
            rest = after;
        } else {
            let (bare, after) =
                rest.find(char::is_whitespace).and_then(|at| rest.split_at_checked(at)).unwrap_or((rest, ""));
            words.push(Word { bytes: Bytes::copy_from_slice(bare.as_bytes()), quoted: false, position });
            rest = after;
        }
        rest = rest.trim_start();
    }
    Ok(words)
}

/// Parses the quoted word at the start of `text`. Returns its bytes and the remaining text.
fn parse_quoted(text: &str, quote: char, position: usize) -> Result<(Vec<u8>, &str), ParseError> {
    let fail = |problem: String| {
        let shown = Untrusted::from(text).display_max(SHOWN_CELLS);
        ParseError { word: position, message: format!("word {position} `{shown}` {problem}") }
    };
    let mut bytes = Vec::new();
    let mut chars = text.chars();
    chars.next();
    while let Some(c) = chars.next() {
        if c == quote {
            let after = chars.as_str();
            return match after.chars().next() {
                Some(next) if !next.is_whitespace() => Err(fail(
                    "continues after its closing quote: add a space there, or quote the whole word".to_owned(),
                )),
                _ => Ok((bytes, after)),
            };
        }
        if c == '\\' {
            parse_escape(&mut chars, &mut bytes).map_err(fail)?;
        } else {
            bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
        }
    }
    Err(fail(format!("has no closing quote: end it with {quote}")))
}

/// Parses the escape sequence after a backslash and appends its value to `bytes`.
fn parse_escape(chars: &mut std::str::Chars<'_>, bytes: &mut Vec<u8>) -> Result<(), String> {
    let byte = match chars.next() {
        Some('n') => b'\n',
        Some('t') => b'\t',
        Some('r') => b'\r',
        Some('0') => 0,
        Some(c @ ('\\' | '"' | '\'')) => c as u8,
        Some('x') => {
            let digits = [chars.next(), chars.next()].map(|c| c.and_then(|c| c.to_digit(16)));
            let [Some(high), Some(low)] = digits else {
                return Err("has \\x without two hexadecimal digits after it, as in \\x1b".to_owned());
            };
            (high * 16 + low) as u8
        }
        Some('u') => {
            let inner = chars.as_str().strip_prefix('{').and_then(|rest| rest.split_once('}'));
            let number = inner.filter(|(digits, _)| digits.bytes().all(|b| b.is_ascii_hexdigit()));
            let found = number.and_then(|(digits, rest)| Some((u32::from_str_radix(digits, 16).ok()?, rest)));
            let Some((c, rest)) = found.and_then(|(number, rest)| Some((char::from_u32(number)?, rest))) else {
                return Err("has \\u without a code point in braces after it, as in \\u{1f980}".to_owned());
            };
            *chars = rest.chars();
            bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
            return Ok(());
        }
        Some(c) => {
            let c = Untrusted::from(c.to_string()).display();
            return Err(format!(r#"has the unknown escape \{c}: there are \n \t \r \0 \\ \" \' \xNN \u{{...}}"#));
        }
        None => return Err("ends in a backslash, and has no closing quote".to_owned()),
    };
    bytes.push(byte);
    Ok(())
}

/// Formats `bytes` as one word, quoting and escaping it if necessary.
///
/// Output wider than about `cells` columns is truncated with `…(+n)`, where `n` is the number of
/// omitted bytes. Truncated output does not round-trip.
pub fn print_word(bytes: &[u8], cells: usize) -> String {
    let plain = |b: &u8| b.is_ascii_alphanumeric() || b"_-./:@%+,=*~^!?{}[]<>&|$".contains(b);
    let bare = !bytes.is_empty() && bytes.iter().all(plain);
    // Fast path: most words need no quoting, and this runs for every applied command.
    if bare
        && bytes.len() <= cells
        && let Ok(word) = str::from_utf8(bytes)
    {
        return word.to_owned();
    }
    let (shown, used) = escape_prefix(bytes, Escapes::Quoted, cells);
    let mut out = if bare { shown } else { format!("\"{shown}\"") };
    if used < bytes.len() {
        out.push_str(&truncation_marker(bytes.len() - used));
    }
    out
}
