//! Notes for standard error, about keys, values and listings that may not be what the user expects.

use crate::machine::kv::{KvQuery, LIST_MAX, PREVIEW_ENTRIES, print_word};
use crate::machine::{self, CommandSet, ReplyValue};
use crate::model::{Answer, Operation};
use crate::node::ClientOutcome;
use crate::util::text::{is_safe, shell_word};

/// Returns a note if shell words contain an invisible character. It may be intended, so they are still sent.
pub(super) fn on_words(words: &[String]) -> Option<String> {
    let is_hidden = |c: &char| !c.is_ascii() && !is_safe(c.encode_utf8(&mut [0; 4]));
    let hidden = words.iter().flat_map(|word| word.chars()).find(is_hidden)?;
    Some(format!("note: the input contains the invisible character U+{:04X}", u32::from(hidden)))
}

/// Returns a note if a listing leaves out keys, or if its prefix matches none.
pub(super) fn on_listing(operation: &Operation, value: &ReplyValue, commands: &dyn CommandSet) -> Option<String> {
    let (Operation::Read { query, .. }, ReplyValue::Entries { entries, more }) = (operation, value) else {
        return None;
    };
    if !machine::is_default(commands) {
        return None;
    }
    let page = KvQuery::decode(query).ok()?.page()?;
    match entries.last() {
        Some((last, _)) if *more => {
            let next = next_page(&page.prefix, last).map_or_default(|next| format!(", and the next page is: {next}"));
            Some(format!("note: there are more keys; --all lists them all{next}"))
        }
        None if !page.prefix.is_empty() && page.after.is_none() => Some(format!(
            "note: no key starts with {}, which is a prefix and not a pattern or a file; `read LIST --all` lists all keys",
            print_word(&page.prefix, usize::MAX)
        )),
        _ => None,
    }
}

/// Returns a note if the one-line form of an answer leaves out keys.
pub(super) fn on_preview(answer: &Answer, commands: &dyn CommandSet) -> Option<&'static str> {
    let Answer::Client { outcome: ClientOutcome::Value { reply, .. }, .. } = answer else { return None };
    let ReplyValue::Entries { entries, more } = commands.reply_value(reply) else { return None };
    let is_cut = more || entries.len() > PREVIEW_ENTRIES;
    (is_cut && machine::is_default(commands))
        .then_some("note: there are more keys; continue with AFTER and the last key, or use `raft-tui read LIST --all`")
}

/// Returns the command that lists the keys after `last`, if both can be written as arguments.
fn next_page(prefix: &[u8], last: &[u8]) -> Option<String> {
    Some(format!("read LIST {} {LIST_MAX} AFTER {}", argument(prefix)?, argument(last)?))
}

/// Quotes a key for the shell, unless it is unsafe to print or could be taken for a flag.
fn argument(key: &[u8]) -> Option<String> {
    let key = str::from_utf8(key).ok()?;
    if !is_safe(key) || key.starts_with('-') {
        return None;
    }
    Some(shell_word(key))
}
