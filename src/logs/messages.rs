//! Searches a message for the texts in the tables of `etcd`, `hashicorp` and `complaints`.

use std::sync::LazyLock;

use aho_corasick::{AhoCorasick, AhoCorasickKind, MatchKind, packed};
use xxhash_rust::xxh3::xxh3_64;

use super::complaints::{NOTABLE, Topic};
use super::event::{Fact, Library, Message};
use super::line::Line;
use super::{etcd, hashicorp};

const REMEMBERED: usize = 4_096;

struct Row {
    text: &'static str,
    event: Option<(Library, &'static Message)>,
    topic: Option<Topic>,
}

#[derive(Default)]
pub(super) struct Recognized<'a> {
    pub event: Option<(Library, Fact<&'a str>)>,
    pub topic: Option<Topic>,
}

struct Table {
    rows: Vec<Row>,
    /// The faster search, if the processor supports it.
    simd: Option<packed::Searcher>,
    search: AhoCorasick,
}

static TABLE: LazyLock<Table> = LazyLock::new(Table::new);

pub(super) struct Messages {
    /// The hashes of recent messages that had no known text. Servers repeat themselves.
    unknown: Vec<u64>,
}

impl Table {
    fn new() -> Self {
        let mut rows = Vec::new();
        for (library, table) in [(Library::Etcd, etcd::MESSAGES), (Library::Hashicorp, hashicorp::MESSAGES)] {
            rows.extend(table.iter().map(|message| Row {
                text: message.0,
                event: Some((library, message)),
                topic: None,
            }));
        }
        for &(text, topic) in NOTABLE {
            match rows.iter_mut().find(|row| row.text == text) {
                Some(row) => row.topic = Some(topic),
                None => rows.push(Row { text, event: None, topic: Some(topic) }),
            }
        }
        let texts = rows.iter().map(|row| row.text);
        let simd = packed::Config::new().heuristic_pattern_limits(false).builder().extend(texts.clone()).build();
        let search = AhoCorasick::builder()
            .match_kind(MatchKind::LeftmostFirst)
            .kind(Some(AhoCorasickKind::DFA))
            .prefilter(false)
            .build(texts);
        Self { rows, simd, search: search.expect("a few short texts should fit in an automaton") }
    }
}

impl Messages {
    pub(super) fn new() -> Self {
        Self { unknown: vec![0; REMEMBERED] }
    }

    /// Recognizes `message`, whose details may be anywhere in `body`.
    pub(super) fn find<'a>(&mut self, message: &'a str, body: &'a str) -> Option<Recognized<'a>> {
        let hash = xxh3_64(message.as_bytes());
        let slot = &mut self.unknown[hash as usize % REMEMBERED];
        if *slot == hash {
            return None;
        }
        let found = match &TABLE.simd {
            Some(simd) if message.len() >= simd.minimum_len() => simd.find(message),
            _ => TABLE.search.find(message),
        };
        let Some(found) = found else {
            *slot = hash;
            return None;
        };
        let line = Line { text: body, head: message.get(..found.start())?, tail: message.get(found.end()..)? };
        if line.is_client_data() {
            return None;
        }
        let row = &TABLE.rows[found.pattern().as_usize()];
        let event = match row.event {
            Some((library, &(_, kind, parse))) => Some((library, parse(&line, Fact::new(kind))?)),
            None => None,
        };
        Some(Recognized { event, topic: row.topic })
    }
}
