//! Turns an entry into plain text that can be shown: without tokens, and without clients' keys.

use super::entry::{Entry, first_word};
use super::fields::{self, Fields, Role};
use crate::util::text::{is_safe, without_login};

/// The length limit for a quoted line, in bytes.
const QUOTE_MAX: usize = 600;

const HIDDEN: &str = "(hidden)";

/// A field or a word whose name ends in one of these is followed by a secret.
const SECRET_NAMES: [&str; 9] =
    ["token", "secret", "secretid", "secret_id", "password", "passwd", "authorization", "_key", "-key"];
/// The starts of Vault's tokens, JWTs, the tokens of k3s and Swarm, and the seeds of NATS.
const TOKEN_STARTS: [&str; 11] = ["hvs.", "hvb.", "hvr.", "s.", "b.", "eyJ", "K10", "SWMTKN", "SUA", "SAA", "SOA"];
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
    let lower = text.to_ascii_lowercase();
    // The tokens of Nomad and Consul are UUIDs, as are the IDs of their servers.
    let hides_uuids = ["token", "secret", "acl"].iter().any(|word| lower.contains(word));
    let mut cleaned = String::with_capacity(text.len());
    let mut rest = text.trim();
    while !rest.is_empty() {
        let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
        let length = rest.find(|c| !is_part(c)).unwrap_or(rest.len());
        if rest.starts_with("://") {
            let (authority, after) = rest.split_at(rest.find([' ', '"']).unwrap_or(rest.len()));
            let bare = without_login(authority);
            cleaned.push_str("://");
            rest = rest.split_at(rest.len() - after.len() - (bare.len() - "://".len())).1;
            continue;
        }
        let (word, after) = rest.split_at(rest.ceil_char_boundary(length.max(1)));
        rest = after;
        if is_token(word) || (hides_uuids && is_uuid(word)) {
            cleaned.push_str(HIDDEN);
        } else if is_uuid(word) {
            cleaned.push_str(word.split_at(8).0);
        } else if word != " " || !cleaned.ends_with(' ') {
            cleaned.push_str(word);
        }
        if let Some(after_value) = skip_private_value(word, after) {
            cleaned.extend([if word == "v1" { "/" } else { "=" }, HIDDEN]);
            rest = after_value;
        }
    }
    shortened(&cleaned, QUOTE_MAX)
}

pub(super) fn is_uuid(word: &str) -> bool {
    word.len() >= 36 && word.trim_end_matches('.').split('-').map(str::len).eq([8, 4, 4, 4, 12])
}

fn is_token(word: &str) -> bool {
    word.len() >= 26 && TOKEN_STARTS.iter().any(|start| word.starts_with(start)) && word.contains(char::is_uppercase)
}

/// If `name` introduces a secret or a client's data in `rest`, returns what follows that value.
fn skip_private_value<'a>(name: &str, rest: &'a str) -> Option<&'a str> {
    let end_of_word = |text: &'a str| text.trim_start_matches(|c| !matches!(c, ' ' | '"' | '&'));
    // The paths of the HTTP APIs hold the names of keys.
    if name == "v1" && rest.starts_with('/') && !rest.starts_with("/sys/") {
        return Some(end_of_word(rest));
    }
    if matches!(name, "Bearer" | "Basic") || name.starts_with("--") && is_secret_name(name) {
        return Some(end_of_word(rest.trim_start()));
    }
    let spaced = rest.trim_start_matches(['\\', '"']).strip_prefix([':', '='])?;
    if !is_secret_name(name) && !DATA_NAMES.contains(&name) {
        return None;
    }
    let value = spaced.trim_start_matches([' ', '\\']);
    if let Some(quoted) = value.strip_prefix('"') {
        return Some(quoted.split_once('"').map_or("", |(_, after)| after));
    }
    // In `invalid token: permission denied`, a sentence continues.
    let word = first_word(value).0.trim_end_matches([':', ',', '"']);
    let is_prose = word.len() < 16 && word.bytes().all(|byte| byte.is_ascii_alphabetic());
    if spaced.starts_with(' ') && (is_prose || name == "value") {
        return None;
    }
    if matches!(word, "Bearer" | "Basic") { None } else { Some(end_of_word(value)) }
}

fn is_secret_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    SECRET_NAMES.iter().any(|end| name.ends_with(end))
}
