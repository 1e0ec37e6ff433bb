//! Reduces a message to the words that do not vary, and finds the peer among the others.
//!
//! Numbers, IDs, paths and quoted names vary. That needs no knowledge of the product.

use super::fields;

const PEER_MAX: usize = 120;

/// This port and the higher ones change with each connection.
const EPHEMERAL_PORTS: u16 = 32_768;

/// Returns what follows the last `separator`, or all of `text`. On one word, `rsplit` is much slower.
pub(super) fn after_last(text: &str, separator: u8) -> &str {
    text.split_at(text.bytes().rposition(|byte| byte == separator).map_or(0, |at| at + 1)).1
}

fn split_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.split_at(address.len() - address.bytes().rev().take_while(u8::is_ascii_digit).count());
    Some((host.strip_suffix(':')?, port.parse().ok()?))
}

pub(super) fn is_hex_id(word: &str) -> bool {
    (10..=16).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns the peer that a word of a message names: an ID after a word such as `peer`, or an address.
fn named_peer<'a>(previous: &str, word: &'a str) -> Option<&'a str> {
    if word.len() < "a:123".len() || !word.bytes().any(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let bare = word.trim_matches(['"', '\\', '(', ')', '{', '}', ':', ',', '.', '\'']);
    if matches!(previous, "peer" | "member" | "dial" | "read" | "write" | "to") && is_hex_id(bare) {
        return Some(bare);
    }
    let remote = after_last(bare, b'>');
    let address = if remote.starts_with("http") { remote.split('/').nth(2)? } else { remote };
    let (host, _) = split_port(address)?;
    let is_host = previous == "tcp" || (host.contains(['.', '[']) && !matches!(after_last(host, b'.'), "go" | "rs"));
    is_host.then_some(address)
}

/// Returns a peer's name without a port that changes, or `None` if it is not a plain name.
pub(super) fn stable_peer<'a>(peer: &'a str, line: [&str; 2]) -> Option<&'a str> {
    let peer = after_last(peer, b'@');
    let name = match split_port(peer) {
        Some((host, port)) if port >= EPHEMERAL_PORTS && !line.iter().any(|text| text.contains("dial ")) => host,
        _ if crate::util::redact::is_uuid(peer) => peer.get(..8)?,
        _ => peer,
    };
    let is_plain = name
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_' | b':' | b'[' | b']'));
    (is_plain && (1..=PEER_MAX).contains(&name.len())).then_some(name)
}

/// Appends the words of `text` that do not vary to `template`, and looks for the peer among the others.
pub(super) fn push_template<'a>(text: &'a str, template: &mut Vec<u8>, peer: &mut Option<&'a str>) {
    let bytes = text.as_bytes();
    let mut start = 0;
    while let Some(found) = bytes[start..].iter().position(|byte| matches!(byte, b'/'..=b'9' | b'"')) {
        let at = start + found;
        let from = bytes[start..at].iter().rposition(|byte| *byte == b' ').map_or(start, |space| start + space + 1);
        let to = fields::find_near(bytes, at, b' ');
        template.extend_from_slice(&bytes[start..from]);
        if peer.is_none() {
            let previous = after_last(text.split_at(from).0.trim_ascii_end(), b' ');
            *peer = text.get(from..to).and_then(|word| named_peer(previous, word));
        }
        start = to;
    }
    template.extend_from_slice(&bytes[start..]);
}
