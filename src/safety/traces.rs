//! Checks the trace files written by real nodes (`docs/reference/formats.md`).
//!
//! A node's lines are in the order of its actions, so they are checked one by one. Lines of
//! different nodes have no reliable order, so cross-node facts are compared in whatever order they
//! arrive, and Leader Completeness is checked at the end.
//!
//! The checks rely on the trace lines alone. If a node has dropped trace lines (a `gap`), its later
//! lines are not checked against its earlier state.

use std::collections::BTreeMap;

use imbl::OrdMap;

use super::rules::{self, Agreement, CommitTerms, Elections};
use super::trace::line::ReadLine;
use super::{CheckResult, Property, violation};
use crate::raft::{Index, Term};
use crate::util::codec::describe_json_error;
use crate::util::text::sanitize_str;

/// A log entry's term, and the hash of its command if a trace line included it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry {
    term: u64,
    hash: Option<String>,
}

impl Entry {
    /// Returns whether the two entries could be the same. An unknown hash matches any hash.
    fn is_consistent_with(&self, other: &Self) -> bool {
        self.term == other.term && (self.hash.is_none() || other.hash.is_none() || self.hash == other.hash)
    }
}

/// Returns the entry that a trace line refers to.
fn entry(line: &ReadLine) -> Entry {
    Entry { term: line.et, hash: line.h.clone() }
}

/// The state of a node, reconstructed from the trace lines read so far.
#[derive(Debug, Default)]
struct NodeState {
    seq: u64,
    epoch: u64,
    /// Whether the node's log and indexes are known. They are known from a `boot` line until the
    /// next gap in the trace.
    is_log_known: bool,
    term: u64,
    vote: Option<String>,
    /// The highest term in any of the node's trace lines, even if the node never persisted that
    /// term.
    newest_term: u64,
    log: OrdMap<u64, Entry>,
    first: u64,
    durable: u64,
    commit: u64,
    applied: u64,
}

impl NodeState {
    fn last(&self) -> u64 {
        self.log.get_max().map_or_else(|| self.first.saturating_sub(1), |(index, _)| *index)
    }
}

/// The winner of an election, and its log at that time.
#[derive(Debug)]
struct ElectedLeader {
    node: String,
    term: u64,
    first: u64,
    log: OrdMap<u64, Entry>,
}

/// The reason why a trace line cannot be checked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum UnreadableLine {
    /// The line is not in the trace format.
    #[error("it is not a valid trace line: {0}; pass only files that were written with --trace")]
    Format(String),
    /// The line can be replayed, but lacks a field that the checks need.
    #[error("the checks need the field `{0}`, which --trace writes")]
    Unstated(&'static str),
    /// A sequence number was skipped, so an earlier line is missing from the file.
    #[error("it is event number {found} of {node}, but number {wanted} is missing")]
    Missing {
        node: String,
        /// The expected sequence number.
        wanted: u64,
        /// The actual sequence number.
        found: u64,
    },
    /// A `boot` line is repeated or out of order. The checker has already read this run of the
    /// node, or a later one.
    #[error(
        "this run of {0} is older than one that was already read: pass the files of one cluster, each \
     only once"
    )]
    Order(String),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TraceCounts {
    /// The number of nodes that wrote at least one line.
    pub nodes: usize,
    pub lines: u64,
    /// The number of elections that were won.
    pub elections: usize,
    /// The number of entries that at least one node applied.
    pub applied: usize,
    /// The number of places where a node reported that lines are missing from its trace.
    pub gaps: u64,
}

/// Checks the traces of one cluster, line by line.
#[derive(Debug, Default)]
pub(crate) struct TraceChecker {
    nodes: BTreeMap<String, NodeState>,
    elections: Elections<String>,
    elected: Vec<ElectedLeader>,
    /// The hash of each entry's command, keyed by index and term.
    hashes: Agreement<(u64, u64), String, ()>,
    applied: Agreement<u64, Entry, String>,
    /// The state machine's digest at each index where a snapshot was taken.
    digests: Agreement<u64, String, String>,
    committed: CommitTerms,
    counts: TraceCounts,
}

impl TraceChecker {
    /// Starts a new file, in which each node's sequence numbers restart at 1.
    pub(crate) fn begin_file(&mut self) {
        for node in self.nodes.values_mut() {
            node.seq = 0;
        }
    }

    /// Checks the next line of the file. The outer error is an unreadable line, and the inner error
    /// is a safety violation.
    pub(crate) fn line(&mut self, text: &str) -> Result<CheckResult, UnreadableLine> {
        let incomplete = || "a field is missing or has the wrong type".to_owned();
        let line: ReadLine = serde_json::from_str(text).map_err(|error| {
            let is_incomplete = error.is_data() && text.trim_start().starts_with('{');
            UnreadableLine::Format(if is_incomplete { incomplete() } else { describe_json_error(&error) })
        })?;
        let seq = line.seq.ok_or(UnreadableLine::Unstated("seq"))?;
        if line.ev == "boot" && line.epoch == 0 {
            return Err(UnreadableLine::Unstated("epoch"));
        }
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
        Ok(self.check_line(&name, &line))
    }

    fn check_line(&mut self, name: &str, line: &ReadLine) -> CheckResult {
        let node = self.nodes.entry(name.to_owned()).or_default();
        node.newest_term = node.newest_term.max(line.term);
        match line.ev.as_str() {
            "boot" => node.check_boot(name, line)?,
            "vote" | "term" => {
                node.check_term(name, line)?;
                self.check_vote(name, line)?;
            }
            "leader" => self.check_leader(name, line)?,
            "gap" => {
                self.counts.gaps += 1;
                node.is_log_known = false;
            }
            "apply" => self.check_apply(name, line)?,
            "send" => node.check_send(name, line)?,
            "append" | "truncate" | "durable" | "commit" | "snapshot" | "compact" => {
                if node.is_log_known {
                    node.check_log_change(name, line)?;
                }
                self.check_agreement(name, line)?;
            }
            // Received messages need no check. The effects of a shutdown or crash are checked at
            // the next `boot` line.
            _ => {}
        }
        Ok(())
    }

    fn check_vote(&mut self, name: &str, line: &ReadLine) -> CheckResult {
        let Some(candidate) = &line.r#for else { return Ok(()) };
        self.elections.record_vote(&name.to_owned(), Term(line.term), &sanitize_str(candidate))
    }

    fn check_leader(&mut self, name: &str, line: &ReadLine) -> CheckResult {
        self.elections.record_election(&name.to_owned(), Term(line.term))?;
        if let Some(node) = self.nodes.get(name).filter(|node| node.is_log_known) {
            let first = node.first;
            let log = node.log.clone();
            self.elected.push(ElectedLeader { node: name.to_owned(), term: line.term, first, log });
        }
        Ok(())
    }

    fn check_apply(&mut self, name: &str, line: &ReadLine) -> CheckResult {
        let entry = entry(line);
        if let Some(node) = self.nodes.get_mut(name).filter(|node| node.is_log_known) {
            node.check_apply(name, line.i, &entry)?;
        }
        let term = entry.term;
        let Some((first, other)) = self.applied.record(line.i, entry, name.to_owned(), Entry::is_consistent_with)
        else {
            return Ok(());
        };
        violation(Property::StateMachineSafety, || {
            format!(
                "{name} applies entry {} of term {term}, but {other} applies one of term {} (§5.4.3)",
                line.i, first.term
            )
        })
    }

    /// Checks the facts in a line that must be the same on all nodes.
    fn check_agreement(&mut self, name: &str, line: &ReadLine) -> CheckResult {
        match (line.ev.as_str(), &line.h) {
            ("append", Some(hash)) if self.hashes.record((line.i, line.et), hash.clone(), (), String::eq).is_some() => {
                return violation(Property::LogMatching, || {
                    format!(
                        "on {name}, entry {} of term {} differs from the same entry on other nodes (§5.3)",
                        line.i, line.et
                    )
                });
            }
            ("snapshot", Some(digest)) => {
                if let Some((_, other)) = self.digests.record(line.i, digest.clone(), name.to_owned(), String::eq) {
                    return violation(Property::StateMachineSafety, || {
                        format!("after entry {} the state of {name} differs from that of {other} (§5.4.3)", line.i)
                    });
                }
            }
            ("commit", _) => self.committed.record(Index(line.i), Term(line.term)),
            _ => {}
        }
        Ok(())
    }

    /// Checks Leader Completeness once all files have been read, and returns the totals.
    pub(crate) fn finish(self) -> Result<TraceCounts, Box<super::Violation>> {
        for leader in &self.elected {
            for (index, (entry, _)) in self.applied.range(leader.first..) {
                let is_older = self.committed.term_of(Index(*index)).is_some_and(|term| term.0 < leader.term);
                if is_older && !leader.log.get(index).is_some_and(|known| known.is_consistent_with(entry)) {
                    violation(Property::LeaderCompleteness, || {
                        let node = &leader.node;
                        let term = leader.term;
                        format!("{node} was elected in term {term} without entry {index}, which was committed (§5.4)")
                    })?;
                }
            }
        }
        let nodes = self.nodes.len();
        let elections = self.elections.count();
        let applied = self.applied.len();
        Ok(TraceCounts { nodes, elections, applied, ..self.counts })
    }
}

impl NodeState {
    fn check_boot(&mut self, name: &str, line: &ReadLine) -> CheckResult {
        let lost_vote = line.term == self.term && self.vote.is_some() && line.vote != self.vote;
        if line.term < self.term || lost_vote {
            return violation(Property::Durability, || {
                format!("{name} starts and has forgotten its term or vote (§5.2)")
            });
        }
        if line.last < self.durable && !line.quarantined {
            return violation(Property::Durability, || {
                format!("{name} starts with a log up to {}, but {} was durable (§5.3)", line.last, self.durable)
            });
        }
        let mut log = OrdMap::new();
        for (position, (from, term)) in line.terms.iter().enumerate() {
            let to = line.terms.get(position + 1).map_or(line.last, |(next, _)| next.saturating_sub(1));
            for index in (*from).max(line.first)..=to {
                let new = Entry { term: *term, hash: None };
                let known = self.log.get(&index).filter(|known| known.is_consistent_with(&new)).cloned();
                log.insert(index, known.unwrap_or(new));
            }
        }
        let (commit, _) = line.snap.unwrap_or_default();
        *self = Self {
            seq: self.seq,
            epoch: line.epoch,
            is_log_known: true,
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

    fn check_term(&mut self, name: &str, line: &ReadLine) -> CheckResult {
        let is_new = line.term > self.term || (line.term == self.term && self.vote.is_none() && line.r#for.is_some());
        if self.is_log_known && !is_new {
            return violation(Property::Monotonic, || {
                format!("{name} was in term {} and goes to {} (§5.1)", self.term, line.term)
            });
        }
        self.term = line.term;
        self.vote.clone_from(&line.r#for);
        Ok(())
    }

    /// Checks that a node only acknowledges durable entries. Replies to the leader of an earlier
    /// term are skipped, because the acknowledged entries may have been replaced since.
    fn check_send(&self, name: &str, line: &ReadLine) -> CheckResult {
        let Some(message) = line.m.as_ref().filter(|message| self.is_log_known && message.term >= self.newest_term)
        else {
            return Ok(());
        };
        message.r#match.map_or(Ok(()), |index| rules::check_acknowledgment(name, index, self.durable))
    }

    fn check_apply(&mut self, name: &str, index: u64, entry: &Entry) -> CheckResult {
        if index != self.applied.saturating_add(1) || index > self.commit || index > self.durable {
            return violation(Property::Order, || {
                let Self { applied, commit, durable, .. } = self;
                format!("{name} applies entry {index} after {applied}, with {commit} committed and {durable} durable")
            });
        }
        if !self.log.get(&index).is_some_and(|known| known.is_consistent_with(entry)) {
            return violation(Property::StateMachineSafety, || {
                format!("{name} applies an entry {index} that differs from the one in its log (§5.3)")
            });
        }
        self.applied = index;
        Ok(())
    }

    fn check_log_change(&mut self, name: &str, line: &ReadLine) -> CheckResult {
        let index = line.i;
        let last = self.last();
        match line.ev.as_str() {
            "append" if index != last.saturating_add(1) => {
                return violation(Property::Order, || format!("{name} appends entry {index} after {last}"));
            }
            "append" => {
                self.log.insert(index, entry(line));
            }
            "truncate" => {
                let from = line.start_index().unwrap_or_default();
                if from <= self.commit {
                    return violation(Property::CommittedImmutable, || {
                        format!("{name} removes entries starting at {from}, but {} is committed (§5.3)", self.commit)
                    });
                }
                self.log = self.log.split(&from).0;
                self.durable = self.durable.min(from - 1);
            }
            "durable" | "commit" if index > last => {
                return violation(Property::Order, || {
                    format!("{name} has entries up to {last}, but reports {index} as {}", line.ev)
                });
            }
            "durable" => self.durable = self.durable.max(index),
            "commit" if index <= self.commit => {
                return violation(Property::Monotonic, || {
                    format!("the commit index of {name} goes from {} to {index}", self.commit)
                });
            }
            "commit" => self.commit = index,
            "snapshot" if line.installed => {
                self.log = OrdMap::new();
                self.first = index.saturating_add(1);
                self.durable = index;
                self.commit = index;
                self.applied = index;
            }
            "compact" => {
                self.first = index.saturating_add(1);
                self.log = self.log.split(&index).1;
            }
            _ => {}
        }
        Ok(())
    }
}
