//! Turns an entry into plain text that can be shown: without tokens, and without clients' keys.

use super::entry::Entry;
use super::fields::{self, Fields, Role};
use crate::util::redact::{self, HIDDEN, is_uuid};
use crate::util::text::is_safe;

/// The length limit for a quoted line, in bytes.
const QUOTE_MAX: usize = 600;

/// The fields that name a client's data.
const DATA_NAMES: [&str; 5] = ["key", "range_end", "value", "lease_id", "request_path"];

/// The text of an entry that may be quoted later. Few are, so it is not cleaned until then.
#[derive(Clone, Debug, Default)]
pub(super) struct Unquoted {
    message: String,
    fields: String,
    is_json: bool,
}

impl Unquoted {
    pub(super) fn new(entry: &Entry<'_>) -> Self {
        let mut text = Self::default();
        text.replace(entry);
        text
    }

    pub(super) fn replace(&mut self, entry: &Entry<'_>) {
        let fields = entry.structure.as_ref().map_or_else(|| fields::pairs(""), |it| it.fields.clone());
        if entry.message.len() + fields.rest.len() > QUOTE_MAX {
            *self = Self { message: of(entry), ..Self::default() };
            return;
        }
        entry.message.clone_into(&mut self.message);
        fields.rest.clone_into(&mut self.fields);
        self.is_json = fields.is_json;
    }

    pub(super) fn quote(&self) -> String {
        with_details(&self.message, Fields { rest: &self.fields, is_json: self.is_json })
    }
}

/// Returns the message of an entry, with the fields that explain it.
pub(super) fn of(entry: &Entry<'_>) -> String {
    match &entry.structure {
        Some(structure) => with_details(entry.message, structure.fields.clone()),
        None => clean(entry.message),
    }
}

fn with_details(message: &str, fields: Fields<'_>) -> String {
    let mut text = fields::unescaped(message).into_owned();
    let mut details: Vec<_> = fields.filter(|field| !field.value.is_empty()).collect();
    details.retain(|field| matches!(Role::of(field.key), Role::Error | Role::Peer | Role::Detail));
    details.sort_by_key(|field| (Role::of(field.key) == Role::Error, field.key));
    for field in details {
        let value = fields::unescaped(field.value);
        if matches!(field.key, "error" | "err") {
            text.extend([": ", &value]);
        } else {
            text.extend([" ", field.key, "=", &value]);
        }
    }
    clean(&text)
}

/// Removes the middle of a long text. Errors are wrapped from the inside out, so the cause is at the end.
pub(super) fn shortened(text: &str, bytes: usize) -> String {
    if text.len() <= bytes {
        return text.to_owned();
    }
    let kept = bytes.saturating_sub("...".len());
    let start = text.split_at(text.floor_char_boundary(kept / 2)).0;
    let end = text.split_at(text.ceil_char_boundary(text.len() - (kept - kept / 2))).1;
    format!("{start}...{end}")
}

fn clean(text: &str) -> String {
    let mut text = text.replace("\\\"", "\"");
    if !text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        text = text.replace(|c: char| c.is_control() || !is_safe(c.encode_utf8(&mut [0; 4])), " ");
    }
    let text = redact::secrets_and(text.trim(), &DATA_NAMES);

    let mut cleaned = String::with_capacity(text.len());
    let mut rest = text.as_str();
    while !rest.is_empty() {
        let (word, after) = redact::split_word(rest);
        rest = after;
        if is_uuid(word) {
            cleaned.push_str(word.split_at(8).0);
        } else if word != " " || !cleaned.ends_with(' ') {
            cleaned.push_str(word);
        }

        // The paths of the HTTP APIs hold the names of keys.
        if word == "v1" && after.starts_with('/') && !after.starts_with("/sys/") {
            cleaned.extend(["/", HIDDEN]);
            rest = redact::skip_value(after);
        }
    }
    shortened(&cleaned, QUOTE_MAX)
}
