//! The checker's model of a log, which stores terms and hash chains but no commands (paper §5.3).
//!
//! The model is built from the node's disk writes, not from its reports. Indexes are contiguous
//! from the base onward.

use std::collections::VecDeque;

use crate::raft::{Base, Digest, HardState, Index, LogPosition, Persist, Recovered, Term};

/// The term and hash chain of each entry in one log.
#[derive(Clone, Debug, Default)]
pub(super) struct LogModel {
    base: Base,
    entries: VecDeque<(Term, Digest)>,
}

impl LogModel {
    pub(super) fn recovered(recovered: &Recovered) -> Self {
        Self {
            base: recovered.base,
            entries: recovered.entries.iter().map(|entry| (entry.term, entry.chain)).collect(),
        }
    }

    pub(super) fn base(&self) -> Base {
        self.base
    }

    pub(super) fn last(&self) -> LogPosition {
        match self.entries.back() {
            None => self.base.position,
            Some((term, _)) => LogPosition { index: self.last_index(), term: *term },
        }
    }

    pub(super) fn last_index(&self) -> Index {
        Index(self.base.position.index.0 + self.entries.len() as u64)
    }

    /// Returns the term and hash chain at `index`, which may be any entry in the log or the last
    /// compacted entry. Returns `None` for other indexes.
    pub(super) fn at(&self, index: Index) -> Option<(Term, Digest)> {
        let offset = index.0.checked_sub(self.base.position.index.0)?;
        if offset == 0 {
            return Some((self.base.position.term, self.base.chain));
        }
        self.entries.get(offset as usize - 1).copied()
    }

    /// Returns whether the log has `entry` at `index`, or has compacted that index.
    pub(super) fn covers(&self, index: Index, entry: (Term, Digest)) -> bool {
        index < self.base.position.index || self.at(index) == Some(entry)
    }

    /// Applies a write, or returns the reason why it is inconsistent with the log.
    pub(super) fn apply(&mut self, write: &Write) -> Result<(), String> {
        self.apply_end(write)?;
        self.apply_start(write)
    }

    /// Applies the parts of a write that change the end of the log: truncation and new entries.
    pub(super) fn apply_end(&mut self, write: &Write) -> Result<(), String> {
        if let Some(from) = write.truncate_from {
            let keep = from.0.checked_sub(self.base.position.index.0 + 1);
            let Some(keep) = keep else {
                return Err(format!("truncation from {from} reaches below the log's base {}", self.base.position));
            };
            self.entries.truncate(keep as usize);
        }
        if let Some(first) = write.first {
            if first != self.last_index().next() {
                return Err(format!("entries starting at {first} do not follow the last entry {}", self.last()));
            }
            self.entries.extend(&write.entries);
        }
        Ok(())
    }

    /// Applies the parts of a write that change the start of the log: a received snapshot and
    /// compaction.
    pub(super) fn apply_start(&mut self, write: &Write) -> Result<(), String> {
        if let Some(base) = write.replaced_by {
            *self = Self { base, entries: VecDeque::new() };
        }
        if let Some(to) = write.compact_to {
            if to.position.index > self.last_index() {
                return Err(format!("compaction to {} goes beyond the log's end {}", to.position, self.last()));
            }
            while self.base.position.index < to.position.index {
                let Some((term, chain)) = self.entries.pop_front() else { break };
                let index = self.base.position.index.next();
                self.base = Base { position: LogPosition { index, term }, chain };
            }
        }
        Ok(())
    }
}

/// A disk write, without the commands of its entries.
#[derive(Clone, Debug)]
pub(super) struct Write {
    pub(super) number: u64,
    pub(super) hard_state: Option<HardState>,
    truncate_from: Option<Index>,
    first: Option<Index>,
    entries: Vec<(Term, Digest)>,
    replaced_by: Option<Base>,
    compact_to: Option<Base>,
}

impl Write {
    pub(super) fn of(persist: &Persist) -> Self {
        let replaced_by = persist
            .snapshot
            .as_ref()
            .filter(|snapshot| snapshot.discard_log)
            .map(|snapshot| Base { position: snapshot.meta.last, chain: snapshot.meta.chain });
        Self {
            number: persist.point.number,
            hard_state: persist.hard_state,
            truncate_from: persist.truncate_from,
            first: persist.entries.first().map(|entry| entry.index),
            entries: persist.entries.iter().map(|entry| (entry.term, entry.chain)).collect(),
            replaced_by,
            compact_to: persist.compact_to,
        }
    }

    /// Returns the last index that the write does not change.
    pub(super) fn last_unchanged(&self) -> Index {
        let end = self.replaced_by.map(|base| base.position.index);
        self.truncate_from.map(Index::previous).or(end).unwrap_or(Index(u64::MAX))
    }

    /// Returns whether the write changes the first index of the log.
    pub(super) fn moves_start(&self) -> bool {
        self.replaced_by.is_some() || self.compact_to.is_some()
    }
}
