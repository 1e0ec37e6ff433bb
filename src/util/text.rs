//! Escapes untrusted text for display on a terminal, and provides other text formatting helpers.
//!
//! Every string from the network, the disk, a key or a value is `Untrusted`.
//! `Untrusted::display` outputs only visible characters. It escapes control characters and
//! invalid bytes as `\x1b`, other invisible characters as `\u{202e}`, and a backslash as `\\`. The
//! mapping is injective, so the input can be recovered and different keys never print the same.
//! (Lookalike letters from different scripts, or the two encodings of `é`, still look the same.)
//!
//! Escaping is not idempotent, because a second pass escapes the backslashes of the first. So text
//! is sanitized only once, just before it is displayed, and nodes and consoles exchange the
//! original bytes. `is_safe` checks whether text can be displayed unchanged.
//!
//! The following are also escaped because they are invisible or render inconsistently: spaces other
//! than U+0020, variation selectors, private use characters, fillers, and combining characters that
//! have no base or are past the fourth in a row. U+2026 is escaped before `(+`, where it would
//! forge a truncation marker.
//!
//! The output never contains control, bidi or invisible characters. Widths follow `unicode-width`.

use std::borrow::Cow;
use std::fmt;
use std::fmt::Write as _;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use unicode_segmentation::UnicodeSegmentation;
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

/// Strips the byte order mark from text that was copied from the start of a file, such as a line of
/// concatenated logs. Files themselves lose their mark when they are decoded.
#[cfg(feature = "console")]
pub(crate) fn without_bom(text: &str) -> &str {
    text.strip_prefix('\u{feff}').unwrap_or(text)
}

/// The maximum number of combining characters on one base character.
const COMBINING_MAX: usize = 4;

/// Bytes from an external source that may contain terminal escape sequences. This type deliberately
/// doesn't implement `Display`, so it can't be printed unsanitized.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Untrusted(Bytes);

impl Untrusted {
    /// Returns the full content, escaped for display on a terminal.
    pub(crate) fn display(&self) -> String {
        sanitize(&self.0)
    }

    /// Like [`Untrusted::display`], but truncates to `cells` terminal cells and appends `…(+n)`
    /// with the number of omitted bytes.
    ///
    /// Never splits an escape or a grapheme. Uses a plain `…` if the count doesn't fit.
    pub(crate) fn display_max(&self, cells: usize) -> String {
        let (whole, used) = escape_prefix(&self.0, Escapes::Plain, cells);
        if used == self.0.len() {
            return whole;
        }
        let reserve = width(&truncation_marker(self.0.len()));
        if cells < reserve {
            let Some(available) = cells.checked_sub(1) else { return String::new() };
            return escape_prefix(&self.0, Escapes::Plain, available).0 + "…";
        }
        let (mut shown, used) = escape_prefix(&self.0, Escapes::Plain, cells - reserve);
        shown.push_str(&truncation_marker(self.0.len() - used));
        shown
    }
}

impl fmt::Debug for Untrusted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Untrusted({})", self.display_max(200))
    }
}

impl From<Bytes> for Untrusted {
    fn from(bytes: Bytes) -> Self {
        Self(bytes)
    }
}

impl From<Vec<u8>> for Untrusted {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes.into())
    }
}

impl From<String> for Untrusted {
    fn from(text: String) -> Self {
        Self(text.into())
    }
}

impl From<&str> for Untrusted {
    fn from(text: &str) -> Self {
        Self(Bytes::copy_from_slice(text.as_bytes()))
    }
}

impl From<&[u8]> for Untrusted {
    fn from(bytes: &[u8]) -> Self {
        Self(Bytes::copy_from_slice(bytes))
    }
}

/// Escapes `bytes` for display on a terminal.
pub(crate) fn sanitize(bytes: &[u8]) -> String {
    // Fast path: nearly all displayed text is plain ASCII.
    if bytes.iter().all(|&b| (0x20..0x7f).contains(&b) && b != b'\\')
        && let Ok(text) = str::from_utf8(bytes)
    {
        return text.to_owned();
    }
    escape_prefix(bytes, Escapes::Plain, usize::MAX).0
}

/// Escapes `text` for display on a terminal.
pub(crate) fn sanitize_str(text: &str) -> String {
    sanitize(text.as_bytes())
}

/// Returns whether `text` is free of characters that could move the cursor, or hide or reorder the
/// surrounding text.
pub(crate) fn is_safe(text: &str) -> bool {
    is_printable_ascii(text) || text.chars().all(is_visible)
}

/// Whether `text` is safe, and each of its bytes takes one cell.
pub(crate) fn is_printable_ascii(text: &str) -> bool {
    // Without an early exit, the compiler checks many bytes at once.
    text.bytes().fold(true, |is_printable, byte| is_printable & matches!(byte, b' '..=b'~'))
}

/// Escapes `text` only if it contains unsafe characters. Use this for text that may already be
/// escaped, to avoid escaping it twice.
pub(crate) fn safe(text: &str) -> String {
    if is_safe(text) { text.to_owned() } else { sanitize_str(text) }
}

/// Escapes text for use in HTML or XML, including double-quoted attributes.
pub(crate) fn escape_markup(text: &str) -> String {
    let mut safe = String::new();
    for c in text.chars() {
        match c {
            '&' => safe.push_str("&amp;"),
            '<' => safe.push_str("&lt;"),
            '>' => safe.push_str("&gt;"),
            '"' => safe.push_str("&quot;"),
            // XML 1.0 cannot represent these characters.
            c if (c.is_control() && c != '\n') || matches!(c, '\u{fffe}' | '\u{ffff}') => safe.push(' '),
            c => safe.push(c),
        }
    }
    safe
}

/// Returns the width of `text` in terminal cells.
#[must_use]
pub fn width(text: &str) -> usize {
    // Fast path: each ASCII character takes one cell.
    if text.is_ascii() { text.len() } else { UnicodeWidthStr::width(text) }
}

/// Truncates already sanitized text to `cells` terminal cells, ending with `…` if it was too long.
pub(crate) fn clip(text: &str, cells: usize) -> String {
    clip_with(text, cells, "…").into_owned()
}

/// Like [`clip`], with another `ellipsis` of one cell.
pub(crate) fn clip_with<'a>(text: &'a str, cells: usize, ellipsis: &str) -> Cow<'a, str> {
    if graphemes_within(text, cells) == text.len() {
        return Cow::Borrowed(text);
    }
    let Some(available) = cells.checked_sub(1) else { return Cow::Borrowed("") };
    let (kept, _) = text.split_at(graphemes_within(text, available));
    Cow::Owned(format!("{kept}{ellipsis}"))
}

/// Returns the first `count` characters of text that is not yet sanitized, and `…` if it has more.
pub(crate) fn first_chars(text: &str, count: usize) -> String {
    let (kept, rest) = split_after_chars(text, count);
    if rest.is_empty() { kept.to_owned() } else { format!("{kept}…") }
}

/// Wraps `text` at spaces into lines of `cells` cells. Each line after the first begins with
/// `indent`, which consists of spaces.
pub(crate) fn wrap(text: &str, cells: usize, indent: &str) -> Vec<String> {
    let available = cells.saturating_sub(indent.len()).max(2);
    let has_words = |line: &str| line.contains(|c| c != ' ');
    let mut lines = Vec::new();
    let mut line = String::new();
    for mut word in text.split(' ') {
        if has_words(&line) && width(&line) + 1 + width(word) > cells {
            lines.push(std::mem::replace(&mut line, indent.to_owned()));
        }

        // Split a word that is longer than a line. Each of its characters may take two cells.
        while width(word) > available {
            let (head, rest) = split_after_chars(word, available / 2);
            lines.push(std::mem::replace(&mut line, indent.to_owned()) + head);
            word = rest;
        }

        if has_words(&line) {
            line.push(' ');
        }
        line.push_str(word);
    }
    lines.push(line);
    lines
}

fn split_after_chars(text: &str, count: usize) -> (&str, &str) {
    text.split_at(text.chars().take(count).map(char::len_utf8).sum())
}

/// Suggests the candidate closest to `word`, allowing up to two typos or a prefix match. Case is
/// ignored.
pub(crate) fn nearest<'a>(word: &str, candidates: &[&'a str]) -> Option<&'a str> {
    let word: String = word.chars().take(64).flat_map(char::to_lowercase).collect();
    let close = |candidate: &&&'a str| {
        let other = candidate.to_lowercase();
        let is_prefix = word.len() >= 2 && other.starts_with(&word);
        let distance = strsim::osa_distance(&word, &other);
        (is_prefix || distance <= word.len().max(other.len()).div_ceil(3).min(2)).then_some(distance)
    };
    let scored = candidates.iter().filter_map(|c| close(&c).map(|distance| (distance, *c)));
    scored.min_by_key(|(distance, _)| *distance).map(|(_, candidate)| candidate)
}

/// The escape style used by [`escape_prefix`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Escapes {
    /// Uses numeric escapes and leaves quotes unchanged.
    Plain,
    /// For double-quoted words: also escapes `"`, and uses `\n`, `\t`, `\r` and `\0`.
    Quoted,
}

/// Escapes the longest prefix of `bytes` that fits in `cells` terminal cells. Returns the text and
/// the number of input bytes consumed.
pub(crate) fn escape_prefix(bytes: &[u8], escapes: Escapes, cells: usize) -> (String, usize) {
    let mut out = String::with_capacity(bytes.len().min(cells.saturating_mul(2)).min(1 << 16));
    // The points at which the text can be cut without splitting an escape sequence, as `(output
    // length, input length)`.
    let mut cuts = Vec::new();
    let bounded = cells != usize::MAX;
    // The loop sums character widths, which overestimates the width of some non-ASCII graphemes. So
    // scan well past `cells` unless ASCII alone fills them, and trim the result afterwards.
    let scan_limit = cells.saturating_mul(4).saturating_add(16);
    let mut seen = 0_usize;
    let mut ascii = 0;
    let mut used = 0;
    let mut combining = COMBINING_MAX;
    'input: for chunk in bytes.utf8_chunks() {
        let mut chars = chunk.valid().chars();
        while let Some(c) = chars.next() {
            let zero_width = c.width() == Some(0);
            let forges_cut = c == '…' && chars.as_str().starts_with("(+");
            let quote = escapes == Escapes::Quoted && c == '"';
            let before = out.len();
            if is_visible(c) && c != '\\' && !forges_cut && !quote && (!zero_width || combining < COMBINING_MAX) {
                combining = if zero_width { combining + 1 } else { 0 };
                out.push(c);
                seen += c.width().unwrap_or(0).max(1);
                ascii += usize::from(c.is_ascii());
            } else {
                // A combining character that comes next would attach to this escape sequence.
                // Setting the count to its maximum makes that character get escaped too.
                combining = COMBINING_MAX;
                push_escape(&mut out, c, escapes);
                seen += out.len() - before;
                ascii += out.len() - before;
            }
            used += c.len_utf8();
            if bounded {
                cuts.push((out.len(), used));
                if seen > scan_limit || ascii > cells {
                    break 'input;
                }
            }
        }
        for byte in chunk.invalid() {
            combining = COMBINING_MAX;
            push_byte(&mut out, *byte);
            seen += 4;
            ascii += 4;
            used += 1;
            if bounded {
                cuts.push((out.len(), used));
                if seen > scan_limit || ascii > cells {
                    break 'input;
                }
            }
        }
    }
    if !bounded {
        return (out, used);
    }
    let boundary = graphemes_within(&out, cells);
    if boundary == out.len() {
        return (out, used);
    }
    // Cutting at `boundary` could split an escape sequence. In that case, cut before the sequence
    // instead.
    let last = cuts.partition_point(|(end, _)| *end <= boundary).checked_sub(1);
    let (end, input) = last.and_then(|last| cuts.get(last)).copied().unwrap_or((0, 0));
    out.truncate(end);
    (out, input)
}

/// Returns the `…(+n)` suffix that stands for `bytes` omitted bytes. Escaping ensures that
/// untrusted text cannot imitate this suffix.
pub(crate) fn truncation_marker(bytes: usize) -> String {
    format!("…(+{bytes})")
}

/// Formats a Unix timestamp as RFC 3339 in UTC: `2026-11-22T16:00:00.123Z`.
pub(crate) fn utc(since: Duration) -> String {
    utc_micros(since.as_micros().try_into().unwrap_or(i64::MAX))
}

/// Like [`utc`], for microseconds since 1970, which may be negative.
pub(crate) fn utc_micros(us: i64) -> String {
    let at = time::UtcDateTime::UNIX_EPOCH.saturating_add(time::Duration::microseconds(us));
    let (hour, minute, second, millisecond) = at.as_hms_milli();
    format!("{}T{hour:02}:{minute:02}:{second:02}.{millisecond:03}Z", at.date())
}

/// Returns the byte length of the longest prefix of whole graphemes that fits in `cells` cells.
fn graphemes_within(text: &str, cells: usize) -> usize {
    // Fast path: a printable ASCII character is a grapheme of one cell if another one follows it.
    let ascii = text.bytes().take(cells.saturating_add(1)).take_while(|byte| matches!(byte, b' '..=b'~')).count();
    let mut end = ascii.saturating_sub(1);
    let mut taken = end;
    for grapheme in text.split_at(end).1.graphemes(true) {
        taken = taken.saturating_add(width(grapheme));
        if taken > cells {
            break;
        }
        end += grapheme.len();
    }
    end
}

fn push_escape(out: &mut String, c: char, escapes: Escapes) {
    match (c, escapes) {
        ('\\', _) => out.push_str("\\\\"),
        ('"', _) => out.push_str("\\\""),
        ('\n', Escapes::Quoted) => out.push_str("\\n"),
        ('\t', Escapes::Quoted) => out.push_str("\\t"),
        ('\r', Escapes::Quoted) => out.push_str("\\r"),
        ('\0', Escapes::Quoted) => out.push_str("\\0"),
        (c, _) if c.is_ascii() => push_byte(out, c as u8),
        (c, _) => {
            // Writing to a String cannot fail.
            let _ = write!(out, "\\u{{{:x}}}", u32::from(c));
        }
    }
}

fn push_byte(out: &mut String, byte: u8) {
    let _ = write!(out, "\\x{byte:02x}");
}

/// Returns whether a character is visible and doesn't affect the surrounding text.
pub(crate) fn is_visible(c: char) -> bool {
    if c.is_ascii() {
        return !c.is_ascii_control();
    }
    if c.is_whitespace() || c.width().is_none() || u32::from(c) & 0xFFFE == 0xFFFE {
        return false;
    }
    !matches!(u32::from(c),
        0xAD | 0x34F | 0x61C                           // soft hyphen, grapheme joiner, Arabic letter mark
        | 0x600..=0x605 | 0x6DD | 0x70F | 0x890..=0x891 | 0x8E2 // Arabic and Syriac number signs (format characters)
        | 0x115F..=0x1160 | 0x3164 | 0xFFA0            // Hangul fillers
        | 0x17B4..=0x17B5 | 0x180B..=0x180F            // Khmer inherent vowels, Mongolian selectors
        | 0x200B..=0x200F | 0x2028..=0x202E            // zero width, direction marks, separators, embeddings
        | 0x2060..=0x206F | 0x2800                     // joiners, invisible operators, isolates; blank Braille
        | 0xE000..=0xF8FF                              // private use
        | 0xFDD0..=0xFDEF | 0xFE00..=0xFE0F | 0xFEFF   // noncharacters, variation selectors, byte order mark
        | 0xFFF0..=0xFFFC                              // annotations, object replacement
        | 0x110BD | 0x110CD | 0x13430..=0x1345F        // Kaithi signs, Egyptian format controls
        | 0x1BCA0..=0x1BCA3 | 0x1D173..=0x1D17A        // shorthand and musical format controls
        | 0xE0000..=0xE0FFF | 0xF0000..                // tags, more selectors, private planes
    )
}

/// Quotes a word for the shell if necessary. For example, `n3>n2` would otherwise be a redirection.
pub(crate) fn shell_word(word: &str) -> String {
    let is_plain = !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_.,:/".contains(c));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

/// Quotes a path for the shell. A leading `-` gets a `./` prefix so that it isn't read as a flag.
pub(crate) fn shell_path(path: impl AsRef<std::ffi::OsStr>) -> String {
    let path = path.as_ref().to_string_lossy();
    if path.len() > 1 && path.starts_with('-') { shell_word(&format!("./{path}")) } else { shell_word(&path) }
}

/// Like [`shell_path`], for a command that may be run in another directory.
pub(crate) fn absolute_shell_path(path: &std::path::Path) -> String {
    shell_path(std::path::absolute(path).as_deref().unwrap_or(path))
}

/// Joins words as in `a, b and c`.
pub(crate) fn list_with_and(words: &[&str]) -> String {
    match words {
        [others @ .., last] if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => words.concat(),
    }
}

/// Aligns rows of cells in columns that are two spaces apart.
pub(crate) fn columns<const N: usize>(rows: &[[String; N]]) -> Vec<String> {
    let widths: [usize; N] = std::array::from_fn(|at| rows.iter().map(|row| width(&row[at])).max().unwrap_or(0));
    let padded = |(cell, cells): (&String, usize)| cell.clone() + &" ".repeat(cells + 2 - width(cell));
    rows.iter().map(|row| row.iter().zip(widths).map(padded).collect::<String>().trim_end().to_owned()).collect()
}

/// Joins words into a command line for the shell.
#[cfg(feature = "console")]
pub(crate) fn shell_words(words: &[String]) -> String {
    words.iter().map(|word| shell_word(word)).collect::<Vec<_>>().join(" ")
}
