//! What a group of writes does to a log (paper §5.3, §7): PURE, the same for every store.
//!
//! A [`LogShape`] is a log without its commands: where it starts, and term and fingerprint of each entry. [`plan`] turns a
//! group of writes into what a store has to change. It refuses a group that would leave a log with a hole, a broken chain
//! or a snapshot ahead of it: the core asserts the same on its side.
//!
//! Kept true: after a plan the log is contiguous and chained from its base.
//! Not here: bytes (`records.rs`), disks.

use std::collections::{BTreeSet, VecDeque};

use crate::raft::{Base, Digest, Entry, HardState, Index, LogPosition, Persist, PersistSnapshot, Term};

/// A log without its commands.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LogShape {
    base: Base,
    chains: VecDeque<Digest>,
    /// The index from which on each term holds, for terms above that of the base.
    terms: Vec<(Index, Term)>,
}

impl LogShape {
    pub(super) fn new(base: Base) -> Self {
        Self { base, chains: VecDeque::new(), terms: Vec::new() }
    }

    pub(super) fn base(&self) -> Base {
        self.base
    }

    pub(super) fn first(&self) -> Index {
        self.base.position.index.next()
    }

    pub(super) fn last(&self) -> LogPosition {
        self.at(self.last_index()).map_or(self.base.position, |(position, _)| position)
    }

    pub(super) fn chain(&self) -> Digest {
        self.chains.back().copied().unwrap_or(self.base.chain)
    }

    fn last_index(&self) -> Index {
        Index(self.base.position.index.0 + self.chains.len() as u64)
    }

    /// Position and fingerprint at `index`, from the base on.
    pub(super) fn at(&self, index: Index) -> Option<(LogPosition, Digest)> {
        let offset = index.0.checked_sub(self.base.position.index.0)?;
        if offset == 0 {
            return Some((self.base.position, self.base.chain));
        }
        let term =
            self.terms.iter().rfind(|(first, _)| *first <= index).map_or(self.base.position.term, |(_, term)| *term);
        self.chains.get(offset as usize - 1).map(|chain| (LogPosition { index, term }, *chain))
    }

    /// Removes the entries from `from` on; returns their indexes.
    pub(super) fn cut_from(&mut self, from: Index) -> std::ops::RangeInclusive<u64> {
        let last = self.last_index();
        let keep = from.0.saturating_sub(self.first().0).min(self.chains.len() as u64);
        self.chains.truncate(keep as usize);
        self.terms.retain(|(first, _)| *first < from);
        self.last_index().0 + 1..=last.0
    }

    /// Adds an entry; the error says why it does not continue the log.
    pub(super) fn push(&mut self, entry: &Entry) -> Result<(), String> {
        let last = self.last();
        if entry.index != last.index.next() {
            return Err(format!("entry {} does not follow {last}", entry.position()));
        }
        if entry.term < last.term {
            return Err(format!("entry {} has a lower term than {last} before it", entry.position()));
        }
        if !entry.continues(self.chain()) {
            return Err(format!("the chain breaks at entry {}", entry.position()));
        }
        if entry.term > last.term {
            self.terms.push((entry.index, entry.term));
        }
        self.chains.push_back(entry.chain);
        Ok(())
    }
}

/// What a store has to change for a group of writes.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Plan<'a> {
    /// Term and vote, when they change.
    pub(super) hard_state: Option<HardState>,
    /// Entries to write, in order.
    pub(super) puts: Vec<&'a Entry>,
    /// Entries to remove at the end of the log, before `puts` are written; those that are compacted are not among them.
    pub(super) removes: BTreeSet<Index>,
    /// The newest snapshot of the group.
    pub(super) snapshot: Option<PersistSnapshot>,
    /// The last position that is in the log both before and after, when the log loses something at its end.
    pub(super) common: Option<(LogPosition, Digest)>,
}

impl Plan<'_> {
    fn cut_from(&mut self, shape: &mut LogShape, from: Index) {
        self.removes.extend(shape.cut_from(from).map(Index));
        self.puts.retain(|entry| entry.index < from);
    }

    fn keep_in_common(&mut self, position: LogPosition, chain: Digest) {
        if self.common.is_none_or(|(lowest, _)| position.index < lowest.index) {
            self.common = Some((position, chain));
        }
    }
}

/// Turns `writes` into one change, and `shape` into that of the log after it.
pub(super) fn plan<'a>(shape: &mut LogShape, writes: &'a [Persist]) -> Result<Plan<'a>, String> {
    let mut plan = Plan::default();
    for write in writes {
        if write.hard_state.is_some() {
            plan.hard_state = write.hard_state;
        }
        if let Some(from) = write.truncate_from {
            if from < shape.first() {
                return Err(format!("truncation from {from} reaches below the log, which starts at {}", shape.first()));
            }
            if from <= shape.last_index() {
                plan.cut_from(shape, from);
                plan.keep_in_common(shape.last(), shape.chain());
            }
        }
        for entry in &write.entries {
            shape.push(entry)?;
        }
        plan.puts.extend(&write.entries);
        if let Some(snapshot) = &write.snapshot {
            name_snapshot(shape, &mut plan, snapshot)?;
        }
        if let Some(to) = write.compact_to {
            compact(shape, &mut plan, to)?;
        }
    }
    Ok(plan)
}

fn name_snapshot(shape: &mut LogShape, plan: &mut Plan<'_>, snapshot: &PersistSnapshot) -> Result<(), String> {
    let last = snapshot.meta.last;
    if snapshot.discard_log {
        if last.index < shape.base.position.index {
            return Err(format!("snapshot {last} lies below the log, which starts at {}", shape.first()));
        }
        // Before the install the log has what precedes the snapshot, after it only what the snapshot covers: the end of
        // what both have is the entry before it, if the log reaches that far, else the end of the log.
        let shared = last.index.previous().min(shape.last_index());
        let (position, chain) = shape.at(shared).unwrap_or_default();
        if position.index < shape.last_index() {
            plan.keep_in_common(position, chain);
        }
        plan.cut_from(shape, Index::ZERO);
        plan.removes.retain(|index| *index > last.index);
        *shape = LogShape::new(Base { position: last, chain: snapshot.meta.chain });
    } else {
        match shape.at(last.index) {
            Some(here) if here == (last, snapshot.meta.chain) => {}
            Some((here, _)) => return Err(format!("snapshot {last} differs from the log, which has {here} there")),
            None => return Err(format!("snapshot {last} is not within the log, which ends at {}", shape.last())),
        }
    }
    plan.snapshot = Some(snapshot.clone());
    Ok(())
}

fn compact(shape: &mut LogShape, plan: &mut Plan<'_>, to: Base) -> Result<(), String> {
    let index = to.position.index;
    // At or below the base: a snapshot that replaced the log has been there already.
    if index > shape.base.position.index && shape.at(index) != Some((to.position, to.chain)) {
        return Err(format!("compaction to {} does not fit the log, which ends at {}", to.position, shape.last()));
    }
    if index > shape.base.position.index {
        shape.chains.drain(..(index.0 - shape.base.position.index.0) as usize);
        shape.terms.retain(|(first, _)| *first > index);
        shape.base = to;
    }
    plan.puts.retain(|entry| entry.index > index);
    Ok(())
}
