//! Redacts the values in a formatted command, as in `SET colour ‹4 bytes›`.
//!
//! This operates on text because nodes send commands to consoles already formatted. A truncated
//! value is reported with its full length. Text that cannot be fully parsed is redacted entirely.

use super::lexer;
use crate::machine::command_set::redacted;

/// The start of a truncation marker. It is followed by the number of omitted bytes and `)`.
const TRUNCATION_PREFIX: &str = "…(+";

/// Replaces each value in the output of [`describe_command`](super::describe_command) with its
/// length. Keys remain visible.
#[must_use]
pub fn mask_values(described: &str) -> String {
    try_mask(described).unwrap_or_else(|| redacted(described.len()))
}

fn try_mask(described: &str) -> Option<String> {
    let mut words = Vec::new();
    let mut rest = described;
    loop {
        let (word, after) = word(rest)?;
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

/// Splits off the first word. Returns its text, its original length in bytes, and the remainder.
fn word(line: &str) -> Option<((&str, usize), &str)> {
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
    let [parsed] = lexer::words(shown).ok()?.try_into().ok()?;
    let Some(count) = rest.strip_prefix(TRUNCATION_PREFIX) else { return Some(((shown, parsed.bytes.len()), rest)) };
    let (count, _) = count.split_once(')')?;
    let cut: usize = count.parse().ok()?;
    let (whole, rest) = line.split_at_checked(end + TRUNCATION_PREFIX.len() + count.len() + 1)?;
    Some(((whole, parsed.bytes.len().saturating_add(cut)), rest))
}
