//! The in-memory log since the last snapshot (paper §5.3, §7).
//!
//! Entries are stored in the batches in which they arrived: one per message on a follower, and one
//! per group of proposals on a leader. Reading entries from a single batch shares it without
//! copying.
//!
//! Applied entries can be evicted from memory. They stay on disk, but the protocol treats them as
//! compacted.
//!
//! The log tracks which entries are unwritten, being written, and durable. Writes are numbered, and
//! an entry is durable only when its own write completes. This matters after a truncation: when the
//! write of the removed entries completes, their replacements must not count as durable.
//!
//! Indexes have no gaps, terms never decrease, and every entry extends the hash chain. Truncation
//! never removes a committed entry.

use std::collections::VecDeque;

use bytes::Bytes;

use super::batch::Batch;
use super::entry::{Entry, EntryKind};
use super::interface::Base;
use super::status::TermRun;
use super::types::{Digest, Index, LogPosition, Term};
use crate::util::mutants::mutant;

/// Compacted entries are freed gradually. Each compaction and each tick frees this many, rounded up
/// to whole batches.
const GARBAGE_ENTRIES_PER_STEP: usize = 256;

/// A disk write that is not durable yet, and the index at which the log ends after that write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PendingWrite {
    number: u64,
    last: Index,
}

#[derive(Clone, Debug)]
pub(super) struct Log {
    /// The entry just before the first in-memory entry.
    base: Base,
    /// The index of the first entry on disk.
    first_index: Index,
    /// The entries in memory, in non-empty batches. Each batch is paired with its first index,
    /// which allows a binary search.
    batches: VecDeque<(Index, Batch)>,
    /// A leader's newest entries, which follow `batches` and have not been put in a batch yet.
    unbatched: Vec<Entry>,
    /// The first index of each term. It lets the log find where two logs conflict without scanning
    /// the entries.
    terms: Vec<TermRun>,
    /// The total size of the entries in memory.
    bytes: u64,
    /// The lowest index that has changed since the last disk write.
    changed_from: Option<Index>,
    /// Whether the next disk write must truncate entries from an earlier write.
    truncated: bool,
    pending: VecDeque<PendingWrite>,
    durable: Index,
    /// Compacted entries that are not freed yet: freeing a long log at once would stall the node.
    garbage: VecDeque<Batch>,
}

impl Log {
    /// Creates a log from entries read from disk, all of which are durable.
    pub(super) fn recovered(base: Base, entries: Vec<Entry>) -> Self {
        let mut log = Self {
            base,
            first_index: base.position.index.next(),
            batches: VecDeque::new(),
            unbatched: Vec::new(),
            terms: Vec::new(),
            bytes: 0,
            changed_from: None,
            truncated: false,
            pending: VecDeque::new(),
            durable: base.position.index,
            garbage: VecDeque::new(),
        };
        let mut entries = entries.into_iter();
        while entries.len() > 0 {
            log.append_batch(entries.by_ref().take(GARBAGE_ENTRIES_PER_STEP).collect());
        }
        log.changed_from = None;
        log.durable = log.last().index;
        log
    }

    pub(super) fn base(&self) -> Base {
        self.base
    }

    /// Returns the position and chain hash of the entry at `index`. The log needs both after
    /// compacting up to that entry.
    pub(super) fn base_at(&self, index: Index) -> Option<Base> {
        Some(Base { position: LogPosition { index, term: self.term_at(index)? }, chain: self.chain_at(index)? })
    }

    /// Returns the index of the first entry on disk. That entry may no longer be in memory.
    pub(super) fn first_index(&self) -> Index {
        self.first_index
    }

    fn last_entry(&self) -> Option<&Entry> {
        self.unbatched.last().or_else(|| self.batches.back()?.1.last())
    }

    pub(super) fn last(&self) -> LogPosition {
        self.last_entry().map_or(self.base.position, Entry::position)
    }

    pub(super) fn last_chain(&self) -> Digest {
        self.last_entry().map_or(self.base.chain, |entry| entry.chain)
    }

    pub(super) fn last_proposed_at_us(&self) -> Option<u64> {
        self.last_entry().map(|entry| entry.proposed_at_us)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the total size of the entries after `after`, up to and including `last`.
    pub(super) fn bytes_between(&self, after: Index, last: Index) -> u64 {
        let count = last.0.saturating_sub(after.0) as usize;
        self.entries_from(after.next()).take(count).map(Entry::cost_bytes).sum()
    }

    /// Returns the last index to compact. The entries after it, up to `last`, are the longest run
    /// that fits in `entries_max` and `bytes_max`.
    pub(super) fn index_before_tail(&self, last: Index, entries_max: u64, bytes_max: u64) -> Index {
        let mut index = last;
        let mut bytes = 0;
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

    /// Finds the last batch that starts at or before `index`. Returns the batch's position and the
    /// offset of `index` from the batch's start.
    fn locate(&self, index: Index) -> Option<(usize, usize)> {
        let is_before = |(first, _): &(Index, Batch)| *first <= index;
        // Most lookups hit the newest batch.
        let count =
            if is_before(self.batches.back()?) { self.batches.len() } else { self.batches.partition_point(is_before) };
        let slot = count.checked_sub(1)?;
        Some((slot, (index.0 - self.batches[slot].0.0) as usize))
    }

    pub(super) fn get(&self, index: Index) -> Option<&Entry> {
        if let Some(offset) = self.unbatched.first().and_then(|first| index.0.checked_sub(first.index.0)) {
            return self.unbatched.get(offset as usize);
        }
        let (slot, offset) = self.locate(index)?;
        self.batches[slot].1.get(offset)
    }

    /// Iterates over the entries in memory, starting at index `from`.
    fn entries_from(&self, from: Index) -> impl Iterator<Item = &Entry> {
        let slot = self.locate(from).map_or(0, |(slot, _)| slot);
        let parts = self.batches.range(slot..).map(|(_, batch)| &**batch).chain([&*self.unbatched]);
        parts.flat_map(move |part| {
            let before = part.first().map_or(0, |first| from.0.saturating_sub(first.index.0));
            part.get(before as usize..).unwrap_or_default()
        })
    }

    /// Returns the term of the entry at `index`. Also works for the entry just before the first one
    /// in memory.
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

    /// Returns whether the log contains an entry with the given index and term.
    pub(super) fn contains(&self, position: LogPosition) -> bool {
        self.term_at(position.index) == Some(position.term)
    }

    /// Returns the last entry at or below `index` whose term is at most `term`. Used to find where
    /// to retry after a rejected AppendEntries (§5.3).
    pub(super) fn last_at_most(&self, index: Index, term: Term) -> LogPosition {
        let index = index.min(self.last().index);
        if index <= self.base.position.index {
            return self.base.position;
        }
        // Terms never decrease along the log, so binary search for the last term that is within
        // both bounds.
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

    /// Returns the last entry before the first break in the hash chain, or `None` if the chain is
    /// unbroken.
    pub(super) fn last_intact(&self) -> Option<LogPosition> {
        let mut last = self.base;
        for entry in self.entries_from(Index::ZERO) {
            if !entry.continues(last.chain) {
                return Some(last.position);
            }
            last = Base { position: entry.position(), chain: entry.chain };
        }
        None
    }

    /// Replaces an in-memory entry with `entry`. Does nothing unless the two have the same index
    /// and term, and `entry` continues the log's hash chain.
    pub(super) fn repair(&mut self, entry: &Entry) {
        let fits = self.contains(entry.position())
            && self.chain_at(entry.index.previous()).is_some_and(|before| entry.continues(before));
        if fits {
            self.modify_entry(entry.index, |ours| *ours = entry.clone());
        }
    }

    /// Overwrites the chain hash of the in-memory entry at `index`.
    pub(super) fn repair_chain(&mut self, index: Index, chain: Digest) {
        self.modify_entry(index, |entry| entry.chain = chain);
    }

    /// Modifies the entry at `index`, if it is in memory. The batch is copied, so existing clones
    /// of the batch are unaffected.
    fn modify_entry(&mut self, index: Index, change: impl FnOnce(&mut Entry)) {
        let Some(old) = self.get(index).cloned() else { return };
        let mut new = old.clone();
        change(&mut new);
        if new == old {
            return;
        }
        self.bytes = self.bytes + new.cost_bytes() - old.cost_bytes();
        self.batch_new_entries();
        let (slot, offset) = self.locate(index).expect("the entry is in memory");
        let mut entries = self.batches[slot].1.to_vec();
        entries[offset] = new;
        self.batches[slot].1 = entries.into();
    }

    /// Returns the entries starting at `from`, limited by `entries_max` and `bytes_max`. The first
    /// entry is included even if it exceeds `bytes_max`.
    pub(super) fn slice(&mut self, from: Index, entries_max: usize, bytes_max: u64) -> Batch {
        self.batch_new_entries();
        let Some((slot, offset)) = self.locate(from) else { return Batch::default() };
        let mut bytes = 0;
        let fitting = self.entries_from(from).take(entries_max).take_while(|entry| {
            let is_first = bytes == 0;
            bytes += entry.cost_bytes();
            is_first || bytes <= bytes_max
        });
        let count = fitting.count();
        let batch = &self.batches[slot].1;
        if offset + count <= batch.len() {
            return batch.slice(offset..offset + count);
        }
        // Iterate over `0..count`, whose length is known, so that `collect` allocates only once.
        let mut entries = self.entries_from(from);
        (0..count).map(|_| entries.next().expect("the log should have `count` entries").clone()).collect()
    }

    /// Creates the next entry of the hash chain, as leader of `term`, and appends it.
    pub(super) fn append(&mut self, term: Term, kind: EntryKind, proposed_at_us: u64, command: Bytes) -> &Entry {
        let position = LogPosition { index: self.last().index.next(), term };
        let entry = Entry::chained(self.last_chain(), position, kind, proposed_at_us, command);
        self.record_appended(std::slice::from_ref(&entry));
        self.unbatched.push_mut(entry)
    }

    /// Appends entries whose hash chain the caller has verified.
    pub(super) fn append_batch(&mut self, batch: Batch) {
        self.batch_new_entries();
        self.record_appended(&batch);
        self.push_batch(batch);
    }

    /// Does the bookkeeping for newly appended `entries`. Checks that they continue the log,
    /// records their terms and size, and marks them for the next disk write.
    fn record_appended(&mut self, entries: &[Entry]) {
        let mut last = self.last();
        for entry in entries {
            assert_eq!(entry.index, last.index.next(), "a log has no gaps: after {last} comes {}", entry.position());
            assert!(entry.term >= last.term, "terms do not fall along a log: {} after {last}", entry.position());
            if self.terms.last().is_none_or(|run| run.term != entry.term) {
                self.terms.push(TermRun { first: entry.index, term: entry.term });
            }
            self.bytes += entry.cost_bytes();
            self.changed_from.get_or_insert(entry.index);
            last = entry.position();
        }
    }

    /// Moves the entries in `unbatched` into a batch, so that they can be shared without copying.
    fn batch_new_entries(&mut self) {
        if !self.unbatched.is_empty() {
            let batch = self.unbatched.drain(..).collect();
            self.push_batch(batch);
        }
    }

    fn push_batch(&mut self, batch: Batch) {
        let Some(first) = batch.first().map(|entry| entry.index) else { return };
        self.drop_garbage(batch.len());
        // With an in-process transport, a follower receives slices of the leader's batches. Merge
        // adjacent slices back into one batch.
        if !self.batches.back_mut().is_some_and(|(_, newest)| newest.try_extend(&batch)) {
            self.batches.push_back((first, batch));
        }
    }

    /// Frees the memory of compacted entries, until at least `count` are freed or none remain.
    fn drop_garbage(&mut self, mut count: usize) {
        while count > 0
            && let Some(batch) = self.garbage.pop_front()
        {
            count = count.saturating_sub(batch.len());
        }
    }

    /// Frees a bounded number of compacted entries.
    pub(super) fn drop_some_garbage(&mut self) {
        self.drop_garbage(GARBAGE_ENTRIES_PER_STEP);
        if self.garbage.is_empty() {
            self.garbage.shrink_to_fit();
        }
    }

    /// Removes the entries at and after index `from`. Returns the last removed index.
    pub(super) fn truncate(&mut self, from: Index, commit: Index) -> Index {
        assert!(from > commit, "entry {from} is committed ({commit}) and cannot be removed");
        let last = self.last().index;
        self.batch_new_entries();
        let (slot, keep) = self.locate(from).expect("what is removed lies above the compaction boundary");
        self.bytes -= self.bytes_between(from.previous(), last);
        let kept = self.batches[slot].1.slice(0..keep);
        self.batches.truncate(slot);
        self.push_batch(kept);
        self.terms.truncate(self.terms.partition_point(|run| run.first < from));
        let end = from.previous();
        self.durable = self.durable.min(end);
        for write in &mut self.pending {
            mutant!("stale_completion_counts", write.last = write.last.min(end));
        }
        // The disk needs a truncation only if some of the removed entries were already sent to it.
        if self.changed_from.is_none_or(|changed| from < changed) {
            self.truncated = true;
        }
        self.changed_from = Some(self.changed_from.map_or(from, |changed| changed.min(from)));
        last
    }

    /// Evicts the oldest entries until the applied entries in memory total at most `bytes_max`.
    /// Never evicts entries after `last`.
    pub(super) fn evict(&mut self, last: Index, applied: Index, bytes_max: u64) {
        if self.bytes > bytes_max && last > self.base.position.index {
            let bytes_max = bytes_max + self.bytes_between(applied, self.last().index);
            let mut excess = self.bytes.saturating_sub(bytes_max);
            let evicted = self.entries_from(Index::ZERO).take_while(|entry| {
                let is_over_limit = excess > 0;
                excess = excess.saturating_sub(entry.cost_bytes());
                is_over_limit && entry.index <= last
            });
            if let Some(to) = evicted.last().map(|entry| entry.index) {
                self.evict_to(to);
            }
            // Release the deque's spare capacity. A ring buffer eventually touches its whole
            // allocation, so even unused slots occupy physical memory.
            if self.batches.capacity() > 4 * self.batches.len() {
                self.batches.shrink_to(2 * self.batches.len());
            }
        }
    }

    /// Evicts the entries up to and including `to`. Does nothing if `to` is not in memory.
    fn evict_to(&mut self, to: Index) {
        let Some(base) = self.base_at(to) else { return };
        self.batch_new_entries();
        self.bytes -= self.bytes_between(self.base.position.index, to);
        self.base = base;
        let next = to.next();
        while let Some((_, removed)) =
            self.batches.pop_front_if(|(first, batch)| first.0 + batch.len() as u64 <= next.0)
        {
            self.garbage.push_back(removed);
        }
        if let Some((first, batch)) = self.batches.front_mut() {
            batch.advance((next.0 - first.0) as usize);
            *first = next;
        }
    }

    /// Removes the entries up to and including index `to`. The log must contain that index.
    pub(super) fn compact(&mut self, to: Index) {
        self.evict_to(to);
        self.drop_some_garbage();
        self.first_index = to.next();
        let removed = self.terms.partition_point(|run| run.first <= to);
        if removed > 0 {
            let straddling = self.terms[removed - 1];
            self.terms.drain(..removed);
            let next = to.next();
            if to < self.last().index && self.terms.first().is_none_or(|run| run.first > next) {
                self.terms.insert(0, TermRun { first: next, term: straddling.term });
            }
        }
    }

    /// Replaces the log with an empty one that starts after the entry `base`. A durable snapshot
    /// must cover that entry.
    pub(super) fn reset(&mut self, base: Base) {
        *self = Self::recovered(base, Vec::new());
    }

    /// Takes the changes for disk write `number`: the index to truncate from, and the entries to
    /// append.
    pub(super) fn take_changes(&mut self, number: u64) -> (Option<Index>, Batch) {
        let Some(from) = self.changed_from.take() else { return (None, Batch::default()) };
        let entries = self.slice(from, usize::MAX, u64::MAX);
        let truncate_from = std::mem::take(&mut self.truncated).then_some(from);
        self.pending.push_back(PendingWrite { number, last: self.last().index });
        (truncate_from, entries)
    }

    pub(super) fn has_changes(&self) -> bool {
        self.changed_from.is_some()
    }

    /// Marks all writes up to and including `number` as durable.
    pub(super) fn persisted(&mut self, number: u64) {
        while self.pending.front().is_some_and(|write| write.number <= number) {
            let write = self.pending.pop_front().expect("the queue should not be empty");
            self.durable = self.durable.max(write.last);
        }
    }

    /// Returns the number of the write that will make `index` durable, or `None` if the entry is
    /// already durable or not yet part of a write.
    pub(super) fn pending_write_for(&self, index: Index) -> Option<u64> {
        if index <= self.durable {
            return None;
        }
        self.pending.iter().find(|write| write.last >= index).map(|write| write.number)
    }
}

impl super::Raft {
    /// Flips a bit in the last in-memory entry, so that the simulator can check that corruption is
    /// detected. Returns `false` if there is no such entry.
    pub(crate) fn corrupt_last_entry(&mut self) -> bool {
        let last = self.log.last_entry().map(|entry| entry.index);
        last.map(|index| self.log.modify_entry(index, |entry| entry.chain.0 ^= 1)).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::rng::Rng;

    /// Returns four random entries that extend `log`.
    fn next_entries(log: &Log, rng: &mut Rng) -> Vec<Entry> {
        let mut last = log.last();
        let mut chain = log.last_chain();
        let entry = |_| {
            last = LogPosition::new(last.index.0 + 1, last.term.0 + rng.below(2));
            let entry = Entry::chained(chain, last, EntryKind::Command, 0, vec![7; last.index.0 as usize % 9].into());
            chain = entry.chain;
            entry
        };
        (0..4).map(entry).collect()
    }

    /// Applies the same random operation to `log` and to `model`, its reference model.
    fn apply_random_operation(log: &mut Log, model: &mut Vec<Entry>, rng: &mut Rng) {
        let new = next_entries(log, rng);
        let cut = rng.below(5) as usize;
        let slot = rng.below(model.len().max(1) as u64) as usize;
        match (rng.below(7), model.get(slot).map(|entry| entry.index)) {
            (0, Some(index)) => {
                log.truncate(index, Index::ZERO);
                model.truncate(slot);
            }
            (1, Some(index)) => {
                log.compact(index);
                model.drain(..=slot);
            }
            (2, Some(index)) => {
                let bytes_max = rng.below(300);
                log.evict(index, log.last().index, bytes_max);
                while model.first().is_some_and(|first| first.index <= index) && bytes_of(model) > bytes_max {
                    model.remove(0);
                }
            }
            (3, Some(index)) => {
                let shared = log.slice(index, 1, 0);
                log.repair_chain(index, Digest(5));
                assert_eq!(shared[0], model[slot], "an existing slice should not change");
                model[slot].chain = Digest(5);
            }
            (4, _) => {
                model.extend_from_slice(&new[..cut]);
                for entry in &new[..cut] {
                    assert_eq!(log.append(entry.term, entry.kind, entry.proposed_at_us, entry.command.clone()), entry);
                }
            }
            _ => {
                let batch = Batch::from(new);
                model.extend_from_slice(&batch);
                log.append_batch(batch.slice(0..cut));
                log.append_batch(batch.slice(cut..4));
            }
        }
    }

    fn bytes_of(entries: &[Entry]) -> u64 {
        entries.iter().map(Entry::cost_bytes).sum()
    }

    #[test]
    fn log_holds_same_entries_as_vec_after_random_operations() {
        for seed in 0..100 {
            let mut log = Log::recovered(Base::default(), Vec::new());
            let mut model = Vec::new();
            let mut rng = Rng::new(seed);
            for _ in 0..60 {
                apply_random_operation(&mut log, &mut model, &mut rng);
                let base = log.base().position.index;
                let got: Vec<_> = (0..log.last().index.0 + 3).filter_map(|index| log.get(Index(index))).collect();
                assert_eq!(got, model.iter().collect::<Vec<_>>(), "seed {seed}");
                assert_eq!((log.bytes(), log.last().index.0 - base.0), (bytes_of(&model), model.len() as u64));
                let skipped = rng.below(model.len() as u64 + 2);
                let count = rng.below(12) as usize;
                let wanted: Vec<_> = model.iter().skip(skipped as usize).take(count).cloned().collect();
                let after = Index(base.0 + skipped);
                assert_eq!(log.bytes_between(after, Index(after.0 + count as u64)), bytes_of(&wanted), "seed {seed}");
                // Call `slice` only some of the time, because it moves unbatched entries into a
                // batch and the unbatched state needs testing too.
                if rng.chance(1, 2) {
                    assert_eq!(*log.slice(after.next(), count, u64::MAX), wanted, "seed {seed}");
                }
            }
        }
    }
}
