//! The log since the last snapshot (paper §5.3, §7), in memory.
//!
//! Applied entries can be evicted: they stay on disk, and the protocol treats them as compacted.
//!
//! The log tracks which entries are new, which are in a disk write, and which are durable. Writes are numbered. An
//! entry is durable when its own write is complete, so the late completion of an earlier write cannot make an
//! overwritten suffix durable.
//!
//! Kept true: indexes have no gaps, terms do not fall, and every entry continues the chain; truncation never removes an
//! entry at or below the commit index.
//! Not here: which entries are committed (`commit.rs`), when to compact (`snapshot.rs`).

use std::collections::VecDeque;

use bytes::Bytes;

use super::entry::Entry;
use super::interface::Base;
use super::status::TermRun;
use super::types::{Digest, Index, LogPosition, Term};
use super::versions::version_of;
use crate::mutants::mutant;

/// Compacted commands that are freed at once, and then with each tick.
const FREED_AT_ONCE: usize = 256;

/// A write that is not durable yet, with the last index of the log after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PendingWrite {
    number: u64,
    last: Index,
}

#[derive(Clone, Debug)]
pub(super) struct Log {
    /// The entry before the first one in memory.
    base: Base,
    /// The first entry on disk.
    first_index: Index,
    entries: VecDeque<Entry>,
    /// First index of each term, so that the search for a conflict hint need not walk through the entries.
    terms: Vec<TermRun>,
    /// Size of the entries in memory.
    bytes: u64,
    /// Lowest index that has changed since the last write.
    changed_from: Option<Index>,
    /// Whether entries of an earlier write have been removed since the last write.
    truncated: bool,
    pending: VecDeque<PendingWrite>,
    durable: Index,
    /// Commands of compacted entries that are not freed yet: freeing a long log at once would stall the node.
    unfreed: VecDeque<Bytes>,
}

impl Log {
    /// A log that was read from disk, so all of it is durable.
    pub(super) fn recovered(base: Base, entries: Vec<Entry>) -> Self {
        let mut log = Self {
            base,
            first_index: base.position.index.next(),
            entries: VecDeque::with_capacity(entries.len()),
            terms: Vec::new(),
            bytes: 0,
            changed_from: None,
            truncated: false,
            pending: VecDeque::new(),
            durable: base.position.index,
            unfreed: VecDeque::new(),
        };
        for entry in entries {
            log.push(entry);
        }
        log.changed_from = None;
        log.durable = log.last().index;
        log
    }

    pub(super) fn base(&self) -> Base {
        self.base
    }

    /// The base that the log has if it begins after `index`.
    pub(super) fn base_at(&self, index: Index) -> Option<Base> {
        Some(Base { position: LogPosition { index, term: self.term_at(index)? }, chain: self.chain_at(index)? })
    }

    /// The first entry on disk, evicted or not.
    pub(super) fn first_index(&self) -> Index {
        self.first_index
    }

    pub(super) fn last(&self) -> LogPosition {
        self.entries.back().map_or(self.base.position, Entry::position)
    }

    pub(super) fn last_chain(&self) -> Digest {
        self.entries.back().map_or(self.base.chain, |entry| entry.chain)
    }

    pub(super) fn last_proposed_at_us(&self) -> Option<u64> {
        self.entries.back().map(|entry| entry.proposed_at_us)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The version that it takes to read its entries.
    pub(super) fn version(&self) -> u16 {
        version_of(&self.entries)
    }

    /// Size of the entries after `after` and up to `last`.
    pub(super) fn bytes_between(&self, after: Index, last: Index) -> u64 {
        let from = self.offset(after.next()).unwrap_or(0);
        let count = last.0.saturating_sub(after.0) as usize;
        self.entries.iter().skip(from).take(count).map(Entry::cost_bytes).sum()
    }

    /// The lowest index after which the entries up to `last` are within both limits.
    pub(super) fn before_tail(&self, last: Index, entries_max: u64, bytes_max: u64) -> Index {
        let (mut index, mut bytes) = (last, 0);
        while let Some(entry) = self.get(index).filter(|_| last.0 - index.0 < entries_max) {
            bytes += entry.cost_bytes();
            if bytes > bytes_max {
                break;
            }
            index = index.previous();
        }
        index
    }

    pub(super) fn durable(&self) -> Index {
        self.durable
    }

    pub(super) fn terms(&self) -> &[TermRun] {
        &self.terms
    }

    fn offset(&self, index: Index) -> Option<usize> {
        index.0.checked_sub(self.base.position.index.0 + 1).map(|offset| offset as usize)
    }

    pub(super) fn get(&self, index: Index) -> Option<&Entry> {
        self.offset(index).and_then(|offset| self.entries.get(offset))
    }

    /// Term of the entry at `index`, or of the base.
    pub(super) fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.base.position.index {
            return Some(self.base.position.term);
        }
        self.get(index).map(|entry| entry.term)
    }

    pub(super) fn chain_at(&self, index: Index) -> Option<Digest> {
        if index == self.base.position.index {
            return Some(self.base.chain);
        }
        self.get(index).map(|entry| entry.chain)
    }

    /// Whether the log has the entry at this index and term.
    pub(super) fn has(&self, position: LogPosition) -> bool {
        self.term_at(position.index) == Some(position.term)
    }

    /// The last entry at or below `index` whose term is at most `term`, for conflict hints (§5.3).
    pub(super) fn last_at_most(&self, index: Index, term: Term) -> LogPosition {
        let index = index.min(self.last().index);
        if index <= self.base.position.index {
            return self.base.position;
        }
        // Terms do not fall, so the runs with a term of at most `term` are a prefix.
        let runs = self.terms.partition_point(|run| run.term <= term && run.first <= index);
        if runs == 0 {
            return self.base.position;
        }
        let end = self.terms.get(runs).map_or_else(|| self.last().index, |next| next.first.previous()).min(index);
        if end <= self.base.position.index {
            return self.base.position;
        }
        LogPosition { index: end, term: self.terms[runs - 1].term }
    }

    /// The last entry before the first that does not continue the chain; `None` if all do.
    pub(super) fn last_sound(&self) -> Option<LogPosition> {
        let mut last = self.base;
        for entry in &self.entries {
            if !entry.continues(last.chain) {
                return Some(last.position);
            }
            last = Base { position: entry.position(), chain: entry.chain };
        }
        None
    }

    /// Puts an entry in its place in memory, if it is the one that is there, and continues the chain.
    pub(super) fn mend(&mut self, entry: &Entry) {
        let fits = self.has(entry.position())
            && self.chain_at(entry.index.previous()).is_some_and(|before| entry.continues(before));
        if let Some(offset) = self.offset(entry.index).filter(|_| fits) {
            self.bytes = self.bytes + entry.cost_bytes() - self.entries[offset].cost_bytes();
            self.entries[offset] = entry.clone();
        }
    }

    /// Corrects the chain at `index` in memory.
    pub(super) fn mend_chain(&mut self, index: Index, chain: Digest) {
        if let Some(entry) = self.offset(index).and_then(|offset| self.entries.get_mut(offset)) {
            entry.chain = chain;
        }
    }

    /// Entries from `from` on, within both limits. The first entry is included even if it exceeds `bytes_max`.
    pub(super) fn slice(&self, from: Index, entries_max: usize, bytes_max: u64) -> Vec<Entry> {
        let Some(offset) = self.offset(from) else { return Vec::new() };
        let offset = offset.min(self.entries.len());
        let mut bytes = 0;
        let fitting = self.entries.range(offset..).take(entries_max).take_while(|entry| {
            let is_first = bytes == 0;
            bytes += entry.cost_bytes();
            is_first || bytes <= bytes_max
        });
        self.entries.range(offset..offset + fitting.count()).cloned().collect()
    }

    pub(super) fn append(&mut self, entry: Entry) {
        let index = entry.index;
        debug_assert!(entry.continues(self.last_chain()), "{} does not continue the chain", entry.position());
        self.push(entry);
        self.changed_from = Some(self.changed_from.map_or(index, |from| from.min(index)));
    }

    fn push(&mut self, entry: Entry) {
        let last = self.last();
        assert_eq!(entry.index, last.index.next(), "a log has no gaps: after {last} comes {}", entry.position());
        assert!(entry.term >= last.term, "terms do not fall along a log: {} after {last}", entry.position());
        if self.terms.last().is_none_or(|run| run.term != entry.term) {
            self.terms.push(TermRun { first: entry.index, term: entry.term });
        }
        self.bytes += entry.cost_bytes();
        self.entries.push_back(entry);
        self.unfreed.pop_front();
    }

    /// Frees some of what was compacted.
    pub(super) fn free_some(&mut self) {
        self.unfreed.drain(..self.unfreed.len().min(FREED_AT_ONCE));
        if self.unfreed.is_empty() {
            self.unfreed.shrink_to_fit();
        }
    }

    /// Removes the entries from `from` on. Returns the last removed index.
    pub(super) fn truncate(&mut self, from: Index, commit: Index) -> Index {
        assert!(from > commit, "entry {from} is committed ({commit}) and cannot be removed");
        let last = self.last().index;
        let keep = self.offset(from).expect("what is removed lies above the compaction boundary");
        for entry in self.entries.drain(keep..) {
            self.bytes -= entry.cost_bytes();
        }
        self.terms.truncate(self.terms.partition_point(|run| run.first < from));
        let end = from.previous();
        self.durable = self.durable.min(end);
        for write in &mut self.pending {
            mutant!("Z05", write.last = write.last.min(end));
        }
        // Only entries that were part of a write need to be removed from the disk.
        if self.changed_from.is_none_or(|changed| from < changed) {
            self.truncated = true;
        }
        self.changed_from = Some(self.changed_from.map_or(from, |changed| changed.min(from)));
        last
    }

    /// Evicts entries up to `last` at most, until those up to `applied` have no more than `bytes_max`.
    pub(super) fn evict(&mut self, last: Index, applied: Index, bytes_max: u64) {
        if self.bytes > bytes_max && last > self.base.position.index {
            let bytes_max = bytes_max + self.bytes_between(applied, self.last().index);
            while self.bytes > bytes_max && self.evict_first(last) {}
            // A queue goes round all its room, so that is in memory however few entries it has.
            if self.entries.capacity() > 4 * self.entries.len() {
                self.entries.shrink_to(2 * self.entries.len());
            }
        }
    }

    /// Evicts the first entry in memory. False if that comes after `last`.
    fn evict_first(&mut self, last: Index) -> bool {
        let Some(gone) = self.entries.pop_front_if(|entry| entry.index <= last) else { return false };
        self.bytes -= gone.cost_bytes();
        self.base = Base { position: gone.position(), chain: gone.chain };
        self.unfreed.push_back(gone.command);
        true
    }

    /// Removes the entries up to and including `to`, which is in the log.
    pub(super) fn compact(&mut self, to: Index) {
        while self.evict_first(to) {}
        self.free_some();
        self.first_index = to.next();
        let gone = self.terms.partition_point(|run| run.first <= to);
        if gone > 0 {
            let straddling = self.terms[gone - 1];
            self.terms.drain(..gone);
            let next = to.next();
            if to < self.last().index && self.terms.first().is_none_or(|run| run.first > next) {
                self.terms.insert(0, TermRun { first: next, term: straddling.term });
            }
        }
    }

    /// Replaces the whole log by an empty one after `base`, which is durable.
    pub(super) fn reset(&mut self, base: Base) {
        *self = Self::recovered(base, Vec::new());
    }

    /// The changes for write `number`: first index to remove from the disk, and entries to append.
    pub(super) fn take_changes(&mut self, number: u64) -> (Option<Index>, Vec<Entry>) {
        let Some(from) = self.changed_from.take() else { return (None, Vec::new()) };
        let entries = self.slice(from, usize::MAX, u64::MAX);
        let cut = std::mem::take(&mut self.truncated).then_some(from);
        self.pending.push_back(PendingWrite { number, last: self.last().index });
        (cut, entries)
    }

    pub(super) fn has_changes(&self) -> bool {
        self.changed_from.is_some()
    }

    /// All writes up to `number` are durable.
    pub(super) fn persisted(&mut self, number: u64) {
        while self.pending.front().is_some_and(|write| write.number <= number) {
            let write = self.pending.pop_front().expect("the front was just looked at");
            self.durable = self.durable.max(write.last);
        }
    }

    /// Number of the write that makes `index` durable; `None` if it is durable, or not part of a write yet.
    pub(super) fn durable_after(&self, index: Index) -> Option<u64> {
        if index <= self.durable {
            return None;
        }
        self.pending.iter().find(|write| write.last >= index).map(|write| write.number)
    }
}

impl super::Raft {
    /// Flips a bit of the last entry in memory; false if there is none. The simulator checks that this is noticed.
    pub(crate) fn damage_log(&mut self) -> bool {
        let last = self.log.entries.back_mut();
        last.map(|entry| entry.chain.0 ^= 1).is_some()
    }
}
