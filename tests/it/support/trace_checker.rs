//! A stranger's judge of traces, written from `docs/reference/formats.md` alone.

use std::collections::BTreeMap;

use serde_json::Value;

/// What is known of a node in the middle of its trace.
#[derive(Debug, Default)]
struct Node {
    seq: u64,
    alive: bool,
    term: u64,
    /// The newest that any line told, durable or not.
    newest_term: u64,
    vote: Option<(u64, String)>,
    /// Term and hash by index.
    log: BTreeMap<u64, (u64, String)>,
    first: u64,
    durable: u64,
    commit: u64,
    applied: u64,
}

/// Reads a trace as a stranger would, with nothing but `docs/reference/formats.md`.
#[derive(Debug, Default)]
pub struct Checker {
    voters: usize,
    nodes: BTreeMap<String, Node>,
    pub leaders: BTreeMap<u64, String>,
    /// By index: what any node applied there.
    applied: BTreeMap<u64, (u64, String)>,
    /// Lines of each kind.
    pub counts: BTreeMap<String, u64>,
    /// Messages by id.
    pub sent: BTreeMap<String, Value>,
}

impl Checker {
    /// For a cluster of so many.
    pub fn of(voters: usize) -> Self {
        Self { voters, ..Self::default() }
    }

    /// The next line.
    pub fn line(&mut self, text: &str) {
        let line = Line { text, fields: serde_json::from_str(text).unwrap_or_else(|error| panic!("{text}: {error}")) };
        let (id, ev) = (line.word("node").expect("who"), line.word("ev").expect("what"));
        let node = self.nodes.entry(id.clone()).or_default();
        *self.counts.entry(ev.clone()).or_default() += 1;
        assert_eq!(line.number("seq"), node.seq + 1, "{text}");
        node.seq += 1;
        assert_eq!(node.alive, ev != "boot", "{text}");
        node.newest_term = node.newest_term.max(line.fields["term"].as_u64().unwrap_or(0));
        match ev.as_str() {
            "leader" => {
                let term = line.number("term");
                let other = self.leaders.insert(term, id.clone());
                assert!(other.is_none(), "{text}: {other:?} led it too");
                assert_eq!(line.fields["voters"].as_array().expect("voters").len(), self.voters);
                assert_eq!(node.vote, Some((term, id)), "{text}: its own vote is durable");
                for (index, applied) in self.applied.range(node.first..) {
                    assert_eq!(node.log.get(index), Some(applied), "{text}: a leader has what was applied");
                }
            }
            "apply" => {
                node.applies(&line);
                let entry = line.entry();
                assert_eq!(*self.applied.entry(node.applied).or_insert_with(|| entry.clone()), entry, "{text}");
            }
            "send" => {
                let message = line.fields["m"].clone();
                assert!(message["cause"].is_string(), "{text}");
                if let Some(promised) = message["match"].as_u64() {
                    let is_late = message["term"].as_u64() < Some(node.newest_term);
                    assert!(is_late || promised <= node.durable, "{text}: {node:?}");
                }
                self.sent.insert(message["id"].as_str().expect("an id").to_owned(), message);
            }
            "recv" => {}
            "boot" => node.boots(&line),
            "vote" | "term" | "step_down" => node.changes_term(&ev, &line),
            "crash" | "stop" => node.alive = false,
            _ => node.changes_log(&ev, &line),
        }
    }
}

/// One line of a trace.
struct Line<'a> {
    text: &'a str,
    fields: Value,
}

impl Line<'_> {
    fn word(&self, name: &str) -> Option<String> {
        self.fields[name].as_str().map(str::to_owned)
    }

    fn number(&self, name: &str) -> u64 {
        self.fields[name].as_u64().unwrap_or_else(|| panic!("{name} in {}", self.text))
    }

    /// Term and hash.
    fn entry(&self) -> (u64, String) {
        (self.number("et"), self.word("h").expect("a hash"))
    }
}

impl Node {
    fn boots(&mut self, line: &Line<'_>) {
        let (text, term, last) = (line.text, line.number("term"), line.number("last"));
        let vote = line.word("vote").map(|vote| (term, vote));
        assert!(self.vote.is_none() || term > self.term || vote == self.vote, "{text}: {self:?}");
        assert!(last >= self.durable && term >= self.term, "{text}: {self:?}");
        self.log.retain(|index, _| *index <= last);
        let snap = line.fields["snap"][0].as_u64().unwrap_or(0);
        assert_eq!(line.number("commit"), snap, "{text}");
        (self.alive, self.term, self.vote) = (true, term, vote);
        (self.first, self.durable, self.commit, self.applied) = (line.number("first"), last, snap, snap);
        for run in line.fields["terms"].as_array().expect("runs") {
            let (index, term) = (run[0].as_u64().expect("index"), run[1].as_u64().expect("term"));
            assert!(self.log.get(&index).is_none_or(|(known, _)| *known == term), "{text}: {self:?}");
        }
    }

    fn changes_term(&mut self, ev: &str, line: &Line<'_>) {
        let (text, term) = (line.text, line.number("term"));
        match ev {
            "vote" => {
                assert!(term > self.term || term == self.term && self.vote.is_none(), "{text}: {self:?}");
                (self.term, self.vote) = (term, Some((term, line.word("for").expect("for whom"))));
            }
            "term" => {
                assert!(term > self.term, "{text}: {self:?}");
                (self.term, self.vote) = (term, None);
            }
            _ => assert!(term >= self.term, "{text}: {self:?}"),
        }
    }

    fn applies(&mut self, line: &Line<'_>) {
        let (text, index) = (line.text, line.number("i"));
        assert_eq!(index, self.applied + 1, "{text}");
        assert!(index <= self.commit && index <= self.durable, "{text}: {self:?}");
        assert_eq!(self.log.get(&index), Some(&line.entry()), "{text}");
        self.applied = index;
    }

    fn changes_log(&mut self, ev: &str, line: &Line<'_>) {
        let text = line.text;
        if ev == "truncate" {
            let from = line.number("from");
            assert!(from > self.commit, "{text}: {self:?}");
            self.log.split_off(&from);
            self.durable = self.durable.min(from - 1);
            return;
        }
        let index = line.number("i");
        match ev {
            "append" => {
                let last = self.log.last_key_value().map_or(self.first - 1, |(index, _)| *index);
                assert_eq!(index, last.max(self.first - 1) + 1, "{text}: {self:?}");
                self.log.insert(index, line.entry());
            }
            "durable" => {
                assert!(index > self.durable && self.log.contains_key(&index), "{text}: {self:?}");
                self.durable = index;
            }
            "commit" => {
                assert!(index > self.commit && self.log.contains_key(&index), "{text}: {self:?}");
                self.commit = index;
            }
            "snapshot" => {
                if line.fields["installed"] == true {
                    self.log.clear();
                    (self.first, self.durable, self.commit, self.applied) = (index + 1, index, index, index);
                }
                assert!(index <= self.applied, "{text}: {self:?}");
            }
            "compact" => {
                self.first = index + 1;
                self.log = self.log.split_off(&self.first);
            }
            other => panic!("{other} is not documented: {text}"),
        }
    }
}
