//! Summarizes a few seconds of a running server's log.

use std::collections::BTreeSet;

use super::complaints::{self, Details, Topic};
use super::entry::{self, Level};
use super::faults::Meaning;
use super::groups::{Group, Grouping, Line, Place};
use super::{quote, ranking};

const QUOTES_MAX: usize = 3;
const QUOTE_BYTES: usize = 300;

/// Lines about single requests repeat the errors that clients got, and this console causes some.
const REQUEST_WORDS: [&str; 3] = ["request failed", "Request error", "error authenticating built API request"];

pub(crate) struct Quote {
    pub count: u64,
    /// Plain text without tokens.
    pub text: String,
}

/// Returns the peer that a message names, if only in Go's `write tcp FROM->TO: error`.
fn peer_of(group: &Group) -> Option<String> {
    if group.peer.is_some() {
        return group.peer.clone();
    }
    let (_, destination) = group.quote.split_once("->")?;
    Some(destination.split_once(": ")?.0.to_owned())
}

/// Returns the most telling and frequent complaints in `log`, each message only once.
pub(crate) fn main_complaints(log: &str) -> Vec<Quote> {
    let mut grouping = Grouping::default();
    for line in log.lines() {
        entry::decode(line, &mut |entry| {
            if let Some(level) = complaints::level(entry).filter(|level| *level <= Level::Warning) {
                let details = &Details::of(entry);
                grouping.add(&Line {
                    entry,
                    details,
                    place: Place::default(),
                    level,
                    topic: Topic::Problem,
                    is_printed: false,
                    delay: details.took.unwrap_or(0),
                    time: None,
                    nearest_time: None,
                    is_in_window: true,
                });
            }
        });
    }
    let mut groups = grouping.groups;
    groups
        .retain(|group| group.meaning != Meaning::Routine && !REQUEST_WORDS.iter().any(|it| group.quote.contains(it)));
    groups.sort_by_key(ranking::rank);
    // A peer that cannot be reached causes several messages, which must not hide the one that says why.
    let mut peers = BTreeSet::new();
    groups.retain(|it| matches!(it.meaning, Meaning::Cause(_)) || peer_of(it).is_none_or(|peer| peers.insert(peer)));
    let mut seen = BTreeSet::new();
    groups.retain(|it| seen.insert((it.meaning, if it.kind().is_none() { it.template } else { 0 })));
    groups
        .iter()
        .take(QUOTES_MAX)
        .map(|it| Quote { count: it.count, text: quote::shortened(&it.quote, QUOTE_BYTES) })
        .collect()
}
