//! Notes for standard error, about keys, values and listings that may not be what the user expects.

use crate::machine::kv::{KvQuery, LIST_MAX, PREVIEW_ENTRIES, print_word};
use crate::machine::{self, CommandSet, ReplyValue};
use crate::model::{Answer, Operation};
use crate::node::ClientOutcome;
use crate::util::text::{is_safe, safe, shell_word};

/// Returns notes on the shell words of a write or a read. The words may be intended, so they are still sent.
pub(super) fn on_words(words: &[String], operation: &Operation, commands: &dyn CommandSet) -> Vec<String> {
    let mut notes = Vec::new();
    let is_hidden = |c: &char| !c.is_ascii() && !is_safe(c.encode_utf8(&mut [0; 4]));
    if let Some(hidden) = words.iter().flat_map(|word| word.chars()).find(is_hidden) {
        notes.push(format!("note: the input contains the invisible character U+{:04X}", u32::from(hidden)));
    }
    if !matches!(operation, Operation::Submit { .. }) || !machine::is_default(commands) {
        return notes;
    }
    // The note does not repeat the value, which may be a secret.
    if words.iter().skip(1).any(|word| word.starts_with(['"', '\''])) {
        let advice = r#"to keep them, add the other kind around them, as in "'\"text\"'""#;
        notes.push(format!("note: the quotes around a key or value are not stored; {advice}"));
    }
    notes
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
    let prefix = if page.prefix.is_empty() { "''".to_owned() } else { argument(&page.prefix) };
    match entries.last() {
        Some((last, _)) if *more => Some(format!(
            "note: there are more keys; --all lists them all, and the next page is: read LIST {prefix} {LIST_MAX} AFTER {}",
            argument(last)
        )),
        None if !page.prefix.is_empty() && page.after.is_none() => Some(format!(
            "note: no key starts with {prefix}, which is a prefix and not a pattern or a file; `read LIST --all` lists all keys"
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

fn argument(key: &[u8]) -> String {
    safe(&shell_word(&print_word(key, usize::MAX)))
}
