//! A trace checker that is independent of raft-tui's own. It is written solely from the
//! specification in `docs/reference/formats.md`.

use std::collections::BTreeMap;

use serde_json::Value;

/// The state of one node, reconstructed from the trace so far.
#[derive(Debug, Default)]
struct Node {
    seq: u64,
    alive: bool,
    term: u64,
    /// The highest term in any of the node's events, even if that term is not durable yet.
    newest_term: u64,
    vote: Option<(u64, String)>,
    /// The term and hash of each log entry, by index.
    log: BTreeMap<u64, (u64, String)>,
    first: u64,
    durable: u64,
    commit: u64,
    applied: u64,
}

/// Checks a trace line by line, and panics at the first violation of Raft's rules.
#[derive(Debug, Default)]
pub struct Checker {
    voters: usize,
    nodes: BTreeMap<String, Node>,
    pub leaders: BTreeMap<u64, String>,
    /// The term and hash of the entry that was first applied at each index, on any node.
    applied: BTreeMap<u64, (u64, String)>,
    /// The number of events of each kind.
    pub counts: BTreeMap<String, u64>,
    /// All sent messages, by message id.
    pub sent: BTreeMap<String, Value>,
}

impl Checker {
    /// Creates a checker for a cluster with the given number of voters.
    pub fn new(voters: usize) -> Self {
        Self { voters, ..Self::default() }
    }

    /// Checks the next line of the trace.
    pub fn check_line(&mut self, text: &str) {
        let line = Line { text, fields: serde_json::from_str(text).unwrap_or_else(|error| panic!("{text}: {error}")) };
        let id = line.string("node").expect("the field should be a string");
        let event = line.string("ev").expect("the field should be a string");
        let node = self.nodes.entry(id.clone()).or_default();
        *self.counts.entry(event.clone()).or_default() += 1;
        assert_eq!(line.number("seq"), node.seq + 1, "{text}");
        node.seq += 1;
        assert_eq!(node.alive, event != "boot", "{text}");
        node.newest_term = node.newest_term.max(line.fields["term"].as_u64().unwrap_or(0));
        match event.as_str() {
            "leader" => {
                let term = line.number("term");
                let other = self.leaders.insert(term, id.clone());
                assert!(other.is_none(), "{text}: {other:?} also led this term");
                assert_eq!(line.fields["voters"].as_array().expect("the field should be an array").len(), self.voters);
                assert_eq!(node.vote, Some((term, id)), "{text}: the leader's vote should be durable");
                for (index, applied) in self.applied.range(node.first..) {
                    assert_eq!(node.log.get(index), Some(applied), "{text}: the leader lacks an applied entry");
                }
            }
            "apply" => {
                node.on_apply(&line);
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
                self.sent.insert(message["id"].as_str().expect("the field should be a string").to_owned(), message);
            }
            "recv" => {}
            "boot" => node.on_boot(&line),
            "vote" | "term" | "step_down" => node.on_term_change(&event, &line),
            "crash" | "stop" => node.alive = false,
            _ => node.on_log_change(&event, &line),
        }
    }
}

/// One line of a trace.
struct Line<'a> {
    text: &'a str,
    fields: Value,
}

impl Line<'_> {
    fn string(&self, name: &str) -> Option<String> {
        self.fields[name].as_str().map(str::to_owned)
    }

    fn number(&self, name: &str) -> u64 {
        self.fields[name].as_u64().unwrap_or_else(|| panic!("{name} in {}", self.text))
    }

    /// Returns the term and hash of the log entry that this line describes.
    fn entry(&self) -> (u64, String) {
        (self.number("et"), self.string("h").expect("the field should be a string"))
    }
}

impl Node {
    fn on_boot(&mut self, line: &Line<'_>) {
        let text = line.text;
        let term = line.number("term");
        let last = line.number("last");
        let vote = line.string("vote").map(|vote| (term, vote));
        assert!(self.vote.is_none() || term > self.term || vote == self.vote, "{text}: {self:?}");
        assert!(last >= self.durable && term >= self.term, "{text}: {self:?}");
        self.log.retain(|index, _| *index <= last);
        let snap = line.fields["snap"][0].as_u64().unwrap_or(0);
        assert_eq!(line.number("commit"), snap, "{text}");
        self.alive = true;
        self.term = term;
        self.vote = vote;
        self.first = line.number("first");
        self.durable = last;
        self.commit = snap;
        self.applied = snap;
        for run in line.fields["terms"].as_array().expect("the field should be an array") {
            let index = run[0].as_u64().expect("the field should be a number");
            let term = run[1].as_u64().expect("the field should be a number");
            assert!(self.log.get(&index).is_none_or(|(known, _)| *known == term), "{text}: {self:?}");
        }
    }

    fn on_term_change(&mut self, event: &str, line: &Line<'_>) {
        let text = line.text;
        let term = line.number("term");
        match event {
            "vote" => {
                assert!(term > self.term || (term == self.term && self.vote.is_none()), "{text}: {self:?}");
                self.term = term;
                self.vote = Some((term, line.string("for").expect("the field should be a string")));
            }
            "term" => {
                assert!(term > self.term, "{text}: {self:?}");
                self.term = term;
                self.vote = None;
            }
            _ => assert!(term >= self.term, "{text}: {self:?}"),
        }
    }

    fn on_apply(&mut self, line: &Line<'_>) {
        let text = line.text;
        let index = line.number("i");
        assert_eq!(index, self.applied + 1, "{text}");
        assert!(index <= self.commit && index <= self.durable, "{text}: {self:?}");
        assert_eq!(self.log.get(&index), Some(&line.entry()), "{text}");
        self.applied = index;
    }

    fn on_log_change(&mut self, event: &str, line: &Line<'_>) {
        let text = line.text;
        if event == "truncate" {
            let from = line.number("from");
            assert!(from > self.commit, "{text}: {self:?}");
            self.log.split_off(&from);
            self.durable = self.durable.min(from - 1);
            return;
        }
        let index = line.number("i");
        match event {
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
                    self.first = index + 1;
                    self.durable = index;
                    self.commit = index;
                    self.applied = index;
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
