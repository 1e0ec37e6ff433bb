//! Quarantine: a node that may have lost a part of its log.
//!
//! The proof of Leader Completeness (§5.4.3) needs voters that still have what they have acknowledged. A node in quarantine
//! may not, so it does not campaign, its log does not count towards a commit, and it votes only if it knows exactly how far
//! its log went: for candidates to whom its whole log would have given the vote. A leader makes it whole again. Why that is
//! safe is in `docs/internals/quarantine.md`.
//!
//! An entry that has changed in memory is a quarantine too. The disk still has it, so nothing is removed: the leader sends
//! the entry again.
//!
//! Kept true: a vote from quarantine is one that the whole log would have given; the log counts again only when it has all
//! that was committed with its help.
//! Not here: how a store notices a loss (`storage/judge.rs`), and knows how far its log went (`storage/mark.rs`).

use super::entry::Entry;
use super::event::EventKind;
use super::message::{AppendEntries, SnapshotMeta};
use super::types::{Index, LogPosition, NodeId};
use super::{Epoch, Raft, Recovered};
use crate::util::mutants::mutant;

/// What a node knows of its own losses.
#[derive(Clone, Debug, Default)]
pub(super) struct Quarantine {
    /// Entries may be missing that were acknowledged.
    has_lost: bool,
    /// Entries have changed in memory: the last one before the first of them.
    sound: Option<LogPosition>,
    /// The last entry that the log had, if that is known exactly.
    promised: Option<LogPosition>,
    /// Nothing is missing any more when the log is durable up to this index.
    ends_at: Option<Index>,
    /// A leader has reported that the log once reached this index, and the store has not been told yet.
    unstored: Option<Index>,
}

impl Quarantine {
    pub(super) fn new(recovered: &Recovered) -> Self {
        Self { has_lost: recovered.quarantine.is_some(), promised: recovered.promised, ..Self::default() }
    }

    pub(super) const fn is_on(&self) -> bool {
        self.has_lost || self.is_rotten()
    }

    /// Whether entries have changed in memory.
    pub(super) const fn is_rotten(&self) -> bool {
        self.sound.is_some()
    }

    /// Whether entries after `handed` have changed in memory, and must not be applied.
    pub(super) fn stops_applying(&self, handed: Index) -> bool {
        self.sound.is_some_and(|sound| sound.index >= handed)
    }

    /// Whether the whole log might refuse its vote to a candidate whose log ends at `last`.
    pub(super) fn forbids_vote(&self, last: LogPosition) -> bool {
        self.is_rotten()
            || (self.has_lost
                && self.promised.is_none_or(|promised| mutant!("quarantine_vote_ignores_mark", last < promised, false)))
    }
}

impl Raft {
    fn enter_quarantine(&mut self, change: impl FnOnce(&mut Quarantine)) {
        let was_on = self.quarantine.is_on();
        change(&mut self.quarantine);
        if !was_on {
            self.emit(EventKind::Quarantined);
        }
    }

    /// The leader remembers more of this log than there is: the node has forgotten what it promised.
    pub(super) fn on_lost_entries(&mut self, from: NodeId, had: Index, your_epoch: Epoch) {
        let has_less = self.leader == Some(from) && your_epoch == self.epoch && self.log.last().index < had;
        // A store that had more than it knows is an older copy, and so is what it says of its end.
        let is_older_copy = self.quarantine.promised.is_some_and(|promised| promised.index < had);
        if has_less && (!self.quarantine.has_lost || is_older_copy) {
            self.enter_quarantine(|quarantine| {
                *quarantine = Quarantine {
                    has_lost: true,
                    sound: quarantine.sound,
                    unstored: mutant!("ordered_quarantine_not_stored", Some(had), None),
                    ..Quarantine::default()
                };
            });
            // The leader forgets the loss once this node confirms it. Replies wait for this write, which follows the store's note.
            self.hard_state_changed = true;
        }
    }

    /// The index that a leader has just reported as lost. The store must record the quarantine before the next write.
    pub(crate) fn take_reported_loss(&mut self) -> Option<Index> {
        self.quarantine.unstored.take()
    }

    /// The log is the leader's up to `verified`, by a message that this node has accepted.
    pub(super) fn heal(&mut self, append: &AppendEntries, verified: Index) {
        if !self.quarantine.has_lost {
            return;
        }
        // The leader has counted out this incarnation's copies, and has then committed an entry of its own term.
        let has_all_committed = mutant!("leave_quarantine_by_stale_epoch", append.your_epoch == self.epoch, true)
            && append.commit <= verified
            && self.log.term_at(append.commit) == Some(self.hard_state.current_term);
        let reached = self.log.term_at(verified).map(|term| LogPosition { index: verified, term });
        let has_all_promised = self
            .quarantine
            .promised
            .is_some_and(|promised| mutant!("leave_quarantine_with_short_log", reached >= Some(promised), true));
        if has_all_committed {
            self.quarantine.ends_at.get_or_insert(append.commit);
        } else if has_all_promised {
            self.quarantine.ends_at.get_or_insert(verified);
        }
        self.leave_quarantine_if_whole();
    }

    pub(super) fn leave_quarantine_if_whole(&mut self) {
        if self
            .quarantine
            .ends_at
            .is_some_and(|index| mutant!("leave_quarantine_before_sync", index <= self.log.durable(), true))
        {
            self.quarantine = Quarantine { sound: self.quarantine.sound, ..Quarantine::default() };
            if !self.quarantine.is_on() {
                self.emit(EventKind::QuarantineLeft);
            }
        }
    }

    /// An entry has the same index and term as the leader's, but another chain. If that is because entries have changed in
    /// memory, returns the last one before them. Otherwise a rule of Raft was broken.
    pub(super) fn find_rot(&mut self) -> Option<LogPosition> {
        let sound = self.log.last_sound()?;
        self.enter_quarantine(|quarantine| quarantine.sound = Some(sound));
        Some(sound)
    }

    /// Replaces entries that have changed in memory by the leader's. An index and a term name one entry (Log Matching), so
    /// these are what the entries were, and what the disk has.
    pub(super) fn mend(&mut self, entries: &[Entry]) {
        if self.quarantine.is_rotten() {
            for entry in entries {
                self.log.mend(entry);
            }
            self.note_rot();
        }
    }

    /// The leader has compacted what it was asked for, and sends a snapshot that ends within this log.
    pub(super) fn mend_by_snapshot(&mut self, meta: &SnapshotMeta) {
        if self.quarantine.is_rotten() && self.log.has(meta.last) {
            self.log.mend_chain(meta.last.index, meta.chain);
            self.note_rot();
        }
    }

    fn note_rot(&mut self) {
        self.quarantine.sound = self.log.last_sound();
        if !self.quarantine.is_on() {
            self.emit(EventKind::QuarantineLeft);
        }
    }
}
