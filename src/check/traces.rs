//! Checks traces: what real nodes wrote of themselves (`docs/reference/formats.md`).
//!
//! The lines of one node are in the order in which it did things, so they are judged one by one. Lines of different nodes
//! are in no order that could be relied upon: what concerns several nodes is compared in whatever order it comes, and
//! Leader Completeness at the end.
//!
//! Kept true: nothing is believed but the lines; what follows a gap is not judged by what came before it.
//! Not here: finding and reading files (`cli/trace_check.rs`), the judge of simulated runs ([`Judge`](super::Judge)).

use std::collections::BTreeMap;

use imbl::OrdMap;

use super::agreement::Agreement;
use super::election_safety::Elections;
use super::leader_completeness::CommittedIn;
use super::trace::line::ReadLine;
use super::{CheckResult, Property, broken, promises};
use crate::raft::{Index, Term};
use crate::util::codec::no_object;
use crate::util::text::sanitize_str;

/// An entry: its term, and the hash of its command where a line told it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry {
    term: u64,
    hash: Option<String>,
}

impl Entry {
    /// Whether both can be the same, as far as the hashes are known.
    fn fits(&self, other: &Self) -> bool {
        self.term == other.term && (self.hash.is_none() || other.hash.is_none() || self.hash == other.hash)
    }
}

/// The entry that a line is about.
fn entry(line: &ReadLine) -> Entry {
    Entry { term: line.et, hash: line.h.clone() }
}

/// A node in the middle of its trace.
#[derive(Debug, Default)]
struct Node {
    seq: u64,
    epoch: u64,
    /// Its log and indexes are known: it has started, and no line of this incarnation is missing.
    known: bool,
    term: u64,
    vote: Option<String>,
    /// The newest term that any line told, durable or not.
    newest_term: u64,
    log: OrdMap<u64, Entry>,
    first: u64,
    durable: u64,
    commit: u64,
    applied: u64,
}

impl Node {
    fn last(&self) -> u64 {
        self.log.get_max().map_or_else(|| self.first.saturating_sub(1), |(index, _)| *index)
    }
}

/// Who won an election, and with which log.
#[derive(Debug)]
struct Elected {
    node: String,
    term: u64,
    first: u64,
    log: OrdMap<u64, Entry>,
}

/// Why a line says nothing about Raft.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnreadableLine {
    /// It is not one of a trace.
    #[error("it is not a valid trace line: {0}; pass only files that were written with --trace")]
    Format(String),
    /// A line before it is missing, though the node did not say so.
    #[error("it is event number {found} of {node}, but number {wanted} is missing")]
    Missing {
        node: String,
        /// Which one should be here.
        wanted: u64,
        /// Which one is here.
        found: u64,
    },
    /// The node started earlier than what was read before.
    #[error(
        "this run of {0} is older than one that was already read: pass the files of one cluster, each \
     only once"
    )]
    Order(String),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TraceCounts {
    /// Nodes that wrote anything.
    pub nodes: usize,
    pub lines: u64,
    /// Elections that were won.
    pub elections: usize,
    /// Entries that any node has applied.
    pub applied: usize,
    /// Places at which lines are missing, by the nodes' own account.
    pub gaps: u64,
}

/// Reads traces of one cluster, line by line.
#[derive(Debug, Default)]
pub struct TraceJudge {
    nodes: BTreeMap<String, Node>,
    elections: Elections<String>,
    elected: Vec<Elected>,
    /// Hash of an entry's command by index and term.
    hashes: Agreement<(u64, u64), String, ()>,
    applied: Agreement<u64, Entry, String>,
    /// Digests of the state after an entry, by snapshots.
    digests: Agreement<u64, String, String>,
    committed: CommittedIn,
    counts: TraceCounts,
}

impl TraceJudge {
    /// A file begins: in it the lines of each node are counted from 1.
    pub fn begin_file(&mut self) {
        for node in self.nodes.values_mut() {
            node.seq = 0;
        }
    }

    /// The next line of the file; an error is a broken rule.
    pub fn line(&mut self, text: &str) -> Result<CheckResult, UnreadableLine> {
        let incomplete = || "a field is missing or has the wrong type".to_owned();
        let line: ReadLine = serde_json::from_str(text).map_err(|error| {
            let is_other = error.is_data() && text.trim_start().starts_with('{');
            UnreadableLine::Format(if is_other { incomplete() } else { no_object(&error) })
        })?;
        let seq = line.seq.ok_or_else(|| UnreadableLine::Format(incomplete()))?;
        let name = sanitize_str(&line.node);
        let node = self.nodes.entry(name.clone()).or_default();
        if seq != node.seq + 1 {
            return Err(UnreadableLine::Missing { node: name, wanted: node.seq + 1, found: seq });
        }
        if line.ev == "boot" && line.epoch <= node.epoch {
            return Err(UnreadableLine::Order(name));
        }
        node.seq = seq;
        self.counts.lines += 1;
        Ok(self.judge(&name, &line))
    }

    fn judge(&mut self, name: &str, line: &ReadLine) -> CheckResult {
        let node = self.nodes.entry(name.to_owned()).or_default();
        node.newest_term = node.newest_term.max(line.term);
        match line.ev.as_str() {
            "boot" => node.boots(name, line)?,
            "vote" | "term" => {
                node.enters_term(name, line)?;
                self.votes(name, line)?;
            }
            "leader" => self.leads(name, line)?,
            "gap" => {
                self.counts.gaps += 1;
                node.known = false;
            }
            "apply" => self.applies(name, line)?,
            "send" => node.promises(name, line)?,
            "append" | "truncate" | "durable" | "commit" | "snapshot" | "compact" => {
                if node.known {
                    node.changes_log(name, line)?;
                }
                self.compares(name, line)?;
            }
            // What arrives, and the end of an incarnation, which says nothing that the next start does not.
            _ => {}
        }
        Ok(())
    }

    fn votes(&mut self, name: &str, line: &ReadLine) -> CheckResult {
        let Some(candidate) = &line.r#for else { return Ok(()) };
        self.elections.voted(&name.to_owned(), Term(line.term), &sanitize_str(candidate))
    }

    fn leads(&mut self, name: &str, line: &ReadLine) -> CheckResult {
        self.elections.elected(&name.to_owned(), Term(line.term))?;
        if let Some(node) = self.nodes.get(name).filter(|node| node.known) {
            let (first, log) = (node.first, node.log.clone());
            self.elected.push(Elected { node: name.to_owned(), term: line.term, first, log });
        }
        Ok(())
    }

    fn applies(&mut self, name: &str, line: &ReadLine) -> CheckResult {
        let entry = entry(line);
        if let Some(node) = self.nodes.get_mut(name).filter(|node| node.known) {
            node.applies(name, line.i, &entry)?;
        }
        let term = entry.term;
        let Some((first, other)) = self.applied.told(line.i, entry, name.to_owned(), Entry::fits) else {
            return Ok(());
        };
        broken(Property::StateMachineSafety, || {
            let (one, two) = (term, first.term);
            format!("{name} applies entry {} of term {one}, but {other} applies one of term {two} (§5.4.3)", line.i)
        })
    }

    /// What must be the same on all nodes.
    fn compares(&mut self, name: &str, line: &ReadLine) -> CheckResult {
        match (line.ev.as_str(), &line.h) {
            ("append", Some(hash)) if self.hashes.told((line.i, line.et), hash.clone(), (), String::eq).is_some() => {
                return broken(Property::LogMatching, || {
                    format!(
                        "on {name}, entry {} of term {} differs from the same entry on other nodes (§5.3)",
                        line.i, line.et
                    )
                });
            }
            ("snapshot", Some(digest)) => {
                if let Some((_, other)) = self.digests.told(line.i, digest.clone(), name.to_owned(), String::eq) {
                    return broken(Property::StateMachineSafety, || {
                        format!("after entry {} the state of {name} differs from that of {other} (§5.4.3)", line.i)
                    });
                }
            }
            ("commit", _) => self.committed.told(Index(line.i), Term(line.term)),
            _ => {}
        }
        Ok(())
    }

    /// All files were read: what only shows then.
    pub fn finish(self) -> Result<TraceCounts, Box<super::Violation>> {
        for leader in &self.elected {
            for (index, (entry, _)) in self.applied.range(leader.first..) {
                let is_older = self.committed.of(Index(*index)).is_some_and(|term| term.0 < leader.term);
                if is_older && !leader.log.get(index).is_some_and(|known| known.fits(entry)) {
                    broken(Property::LeaderCompleteness, || {
                        let (node, term) = (&leader.node, leader.term);
                        format!("{node} was elected in term {term} without entry {index}, which was committed (§5.4)")
                    })?;
                }
            }
        }
        let (nodes, elections, applied) = (self.nodes.len(), self.elections.count(), self.applied.len());
        Ok(TraceCounts { nodes, elections, applied, ..self.counts })
    }
}

impl Node {
    fn boots(&mut self, name: &str, line: &ReadLine) -> CheckResult {
        let lost_vote = line.term == self.term && self.vote.is_some() && line.vote != self.vote;
        if line.term < self.term || lost_vote {
            return broken(Property::Durability, || format!("{name} starts and has forgotten its term or vote (§5.2)"));
        }
        if line.last < self.durable && !line.quarantined {
            return broken(Property::Durability, || {
                format!("{name} starts with a log up to {}, but {} was durable (§5.3)", line.last, self.durable)
            });
        }
        let mut log = OrdMap::new();
        for (place, (from, term)) in line.terms.iter().enumerate() {
            let to = line.terms.get(place + 1).map_or(line.last, |(next, _)| next.saturating_sub(1));
            for index in (*from).max(line.first)..=to {
                let new = Entry { term: *term, hash: None };
                let known = self.log.get(&index).filter(|known| known.fits(&new)).cloned();
                log.insert(index, known.unwrap_or(new));
            }
        }
        let (commit, _) = line.snap.unwrap_or_default();
        *self = Self {
            seq: self.seq,
            epoch: line.epoch,
            known: true,
            term: line.term,
            vote: line.vote.clone(),
            newest_term: line.term,
            log,
            first: line.first,
            durable: line.last,
            commit,
            applied: commit,
        };
        Ok(())
    }

    fn enters_term(&mut self, name: &str, line: &ReadLine) -> CheckResult {
        let is_new = line.term > self.term || line.term == self.term && self.vote.is_none() && line.r#for.is_some();
        if self.known && !is_new {
            return broken(Property::Monotonic, || {
                format!("{name} was in term {} and goes to {} (§5.1)", self.term, line.term)
            });
        }
        (self.term, self.vote) = (line.term, line.r#for.clone());
        Ok(())
    }

    /// What a node acknowledges is on its disk. An answer to the leader of a former term may be late: what it was about may
    /// have been replaced since.
    fn promises(&self, name: &str, line: &ReadLine) -> CheckResult {
        let Some(message) = line.m.as_ref().filter(|message| self.known && message.term >= self.newest_term) else {
            return Ok(());
        };
        message.r#match.map_or(Ok(()), |index| promises::acknowledged(name, index, self.durable))
    }

    fn applies(&mut self, name: &str, index: u64, entry: &Entry) -> CheckResult {
        if index != self.applied + 1 || index > self.commit || index > self.durable {
            return broken(Property::Order, || {
                let Self { applied, commit, durable, .. } = self;
                format!("{name} applies entry {index} after {applied}, with {commit} committed and {durable} durable")
            });
        }
        if !self.log.get(&index).is_some_and(|known| known.fits(entry)) {
            return broken(Property::StateMachineSafety, || {
                format!("{name} applies an entry {index} that differs from the one in its log (§5.3)")
            });
        }
        self.applied = index;
        Ok(())
    }

    fn changes_log(&mut self, name: &str, line: &ReadLine) -> CheckResult {
        let (index, last) = (line.i, self.last());
        match line.ev.as_str() {
            "append" if index != last + 1 => {
                return broken(Property::Order, || format!("{name} appends entry {index} after {last}"));
            }
            "append" => {
                self.log.insert(index, entry(line));
            }
            "truncate" => {
                let from = line.from_index().unwrap_or_default();
                if from <= self.commit {
                    return broken(Property::CommittedImmutable, || {
                        format!("{name} removes entries starting at {from}, but {} is committed (§5.3)", self.commit)
                    });
                }
                self.log = self.log.split(&from).0;
                self.durable = self.durable.min(from - 1);
            }
            "durable" | "commit" if index > last => {
                return broken(Property::Order, || {
                    format!("{name} has entries up to {last}, but reports {index} as {}", line.ev)
                });
            }
            "durable" => self.durable = self.durable.max(index),
            "commit" if index <= self.commit => {
                return broken(Property::Monotonic, || {
                    format!("the commit index of {name} goes from {} to {index}", self.commit)
                });
            }
            "commit" => self.commit = index,
            "snapshot" if line.installed => {
                self.log = OrdMap::new();
                (self.first, self.durable, self.commit, self.applied) = (index + 1, index, index, index);
            }
            "compact" => {
                self.first = index + 1;
                self.log = self.log.split(&index).1;
            }
            _ => {}
        }
        Ok(())
    }
}
