//! Hides the values in the description of a command: `SET colour ‹4 bytes›`.
//!
//! Works on the text, because nodes send consoles text. A value that was cut still counts with its full length.
//!
//! Kept true: text that is not understood to its end is hidden as a whole.
//! Not here: who hides values, and when (`session/hub/`).

use super::lexer;
use crate::machine::command_set::hidden;

/// Follows a value that was cut; the number of missing bytes and `)` come next.
const CUT: &str = "…(+";

/// Replaces each value in the output of [`describe_command`](super::describe_command) with its
/// length. Keys remain visible.
#[must_use]
pub fn mask_values(described: &str) -> String {
    understood(described).unwrap_or_else(|| hidden(described.len()))
}

fn understood(described: &str) -> Option<String> {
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
    let fits = match *keyword {
        "DELETE" => values.is_empty(),
        "INCR" => values.len() <= 1,
        "SET" => values.len() == 1,
        "CAS" => values.len() == 2,
        _ => false,
    };
    if !fits {
        return None;
    }
    let values: Vec<String> = values.iter().map(|(_, bytes)| format!(" {}", hidden(*bytes))).collect();
    Some(format!("{keyword} {key}{}", values.concat()))
}

/// The first word of a line, how many bytes it stands for, and the rest of the line.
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
    let [said] = lexer::words(shown).ok()?.try_into().ok()?;
    let Some(count) = rest.strip_prefix(CUT) else { return Some(((shown, said.bytes.len()), rest)) };
    let (count, _) = count.split_once(')')?;
    let cut: usize = count.parse().ok()?;
    let (whole, rest) = line.split_at_checked(end + CUT.len() + count.len() + 1)?;
    Some(((whole, said.bytes.len().saturating_add(cut)), rest))
}
