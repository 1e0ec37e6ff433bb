//! Quarantine for a node that may have lost part of its log.
//!
//! The proof of Leader Completeness (§5.4.3) assumes that voters keep the entries they have
//! acknowledged. A node that may have lost entries is therefore quarantined: it does not campaign,
//! and its log does not count towards a commit, but it still receives entries. Without a leader, it
//! sends pre-votes only to learn whether it was removed. If it could never vote, one flipped bit
//! would stop a two-node cluster permanently. `storage/verify.rs` detects the loss.
//!
//! # Rules
//!
//! The *mark* (`storage/mark.rs`) records the last acknowledged log position, **M**. M is *exact*
//! if no update to the mark can have been lost: the node last shut down cleanly with a trusted log,
//! or the machine has not rebooted since the mark was written. Both slots of the mark must also be
//! readable, because the damaged one could be the newer. Positions are compared by term, then by
//! index.
//!
//! 1. **Voting.** With an exact M, the node votes only for a candidate whose last entry is at or
//!    above both M and the end of its own log. Without an exact M, it does not vote.
//! 2. **Leaving quarantine.** The log must be durable up to either an entry at or above M that the
//!    current leader confirmed, or an entry of the leader's term that the leader committed after
//!    noticing the restart. The second condition does not need M, but cannot be met with only two
//!    voters.
//!
//! # Safety argument
//!
//! Compare the node with a twin that lost nothing, whose log **L** ends at M. Let the twin miss
//! every AppendEntries during the quarantine, which Raft permits. Both have the same term and vote,
//! because those are stored in the fence file.
//!
//! - **Votes.** The twin may vote for any candidate at or above M. The node's condition is at least
//!   as strict.
//! - **Acknowledgments.** Those sent in quarantine do not count, so the twin need not have sent
//!   them.
//! - **Final log.** Let **R** be the node's log up to the confirmed entry, and send all of R to the
//!   twin. If L conflicts with R, the twin truncates L and has R. If L is a prefix of R, it also
//!   has R. Otherwise R ends below M, and the quarantine continues. So a node that leaves
//!   quarantine is identical to its twin.
//! - **Interrupted truncation.** After a crash between lowering the mark and truncating the log, M
//!   precedes the entries to be removed. They conflict with a newer leader's log, so they were
//!   never committed, and the twin could have removed them too.
//! - **A second loss.** Once the log passes M, the mark is advanced and synced before any
//!   acknowledgment. M therefore covers everything acknowledged before the store records the end of
//!   the quarantine.
//!
//! # Special cases
//!
//! **Rolled-back directory.** The leader notifies a follower that has fewer entries than it
//! acknowledged, even one that is already in quarantine. A mark below those entries is not exact.
//! The follower records this in its fence before it replies, so that it survives a restart.
//!
//! **Single voter.** A node whose damaged log lists no other voter waits for a leader if it has
//! ever had a peer. Otherwise it exits.
//!
//! **Directories that 0.1.1 quarantined by mistake.** The node restores entries from the renamed
//! database if its current log is a prefix of the old one and the result reaches M. It then has its
//! twin's log. M need not be exact, because the old log would have been trusted against the same M.
//!
//! **Memory corruption.** A node that finds a corrupted entry in memory asks the leader to resend
//! the log from that entry. Until then it does not vote, or apply that entry or later ones. It
//! leaves its disk intact, because a crash after truncating would hide the loss. If the leader has
//! compacted the entry, only its fingerprint can be repaired. If that is not enough, a restart
//! reloads the entry from disk.
//!
//! # Tests
//!
//! The tests in row T-13 of `tests/known-bugs.md`, the random walks in `raft/tests/random.rs` and
//! `raft-tui sim` cover the rules, including the mutants Q01 to Q06. `storage/tests/simulator.rs`
//! tests the mark under power failures, torn pages and bit flips, and detects the mutant F07.

use super::entry::Entry;
use super::event::EventKind;
use super::message::{AppendEntries, SnapshotMeta};
use super::types::{Index, LogPosition, NodeId};
use super::{Epoch, Raft, Recovered};
use crate::util::mutants::mutant;

/// What a node knows about lost or corrupt entries in its own log.
#[derive(Clone, Debug, Default)]
pub(super) struct Quarantine {
    /// Whether acknowledged entries may be missing.
    has_lost_entries: bool,
    /// The entry just before the first one that is corrupt in memory, or `None` if none is corrupt.
    last_intact: Option<LogPosition>,
    /// Where the log ended before this node lost entries, if known exactly.
    last_before_loss: Option<LogPosition>,
    /// A node that lost entries is quarantined until its log is durable up to this index.
    restored_at_index: Option<Index>,
    /// The last index that this node had before it lost entries, as reported by the leader. Cleared
    /// once the loss is passed on to storage.
    reported_loss: Option<Index>,
}

impl Quarantine {
    pub(super) fn new(recovered: &Recovered) -> Self {
        Self {
            has_lost_entries: recovered.quarantine.is_some(),
            last_before_loss: recovered.promised,
            ..Self::default()
        }
    }

    pub(super) const fn is_active(&self) -> bool {
        self.has_lost_entries || self.has_corrupt_entries()
    }

    /// Returns whether any entry is corrupt in memory.
    pub(super) const fn has_corrupt_entries(&self) -> bool {
        self.last_intact.is_some()
    }

    /// Returns whether applying must pause because an upcoming entry is corrupt in memory.
    /// `dispatched` is the last index passed to the state machine.
    pub(super) fn blocks_apply(&self, dispatched: Index) -> bool {
        self.last_intact.is_some_and(|last_intact| last_intact.index >= dispatched)
    }

    /// Returns whether this node must refuse to vote for a candidate whose log ends at `last`. It
    /// must if its own log might have been more up to date before it lost entries.
    pub(super) fn forbids_vote(&self, last: LogPosition) -> bool {
        self.has_corrupt_entries()
            || (self.has_lost_entries
                && self.last_before_loss.is_none_or(|last_before_loss| {
                    mutant!("quarantine_vote_ignores_mark", last < last_before_loss, false)
                }))
    }
}

impl Raft {
    fn enter_quarantine(&mut self, change: impl FnOnce(&mut Quarantine)) {
        let was_active = self.quarantine.is_active();
        change(&mut self.quarantine);
        if !was_active {
            self.emit(EventKind::Quarantined);
        }
    }

    /// Handles a leader's report that this node has lost acknowledged entries, up to index `had`.
    pub(super) fn on_lost_entries(&mut self, from: NodeId, had: Index, your_epoch: Epoch) {
        let is_missing_entries = self.leader == Some(from) && your_epoch == self.epoch && self.log.last().index < had;
        // `last_before_loss` is where storage believes the log used to end. If this node
        // acknowledged entries beyond that, its data directory is an outdated copy and
        // `last_before_loss` is wrong.
        let is_older_copy =
            self.quarantine.last_before_loss.is_some_and(|last_before_loss| last_before_loss.index < had);
        if is_missing_entries && (!self.quarantine.has_lost_entries || is_older_copy) {
            self.enter_quarantine(|quarantine| {
                *quarantine = Quarantine {
                    has_lost_entries: true,
                    last_intact: quarantine.last_intact,
                    reported_loss: mutant!("ordered_quarantine_not_stored", Some(had), None),
                    ..Quarantine::default()
                };
            });
            // Only this leader knows of the loss, so the quarantine must survive a restart. Force a
            // disk write, which the next reply will wait for.
            self.hard_state_changed = true;
        }
    }

    /// If the leader has reported that this node lost entries, returns the last index that the node
    /// used to have, and clears the report. The caller must record the loss in storage before the
    /// next write.
    pub(crate) fn take_reported_loss(&mut self) -> Option<Index> {
        self.quarantine.reported_loss.take()
    }

    /// Checks whether an accepted AppendEntries has restored the entries that this node lost.
    /// `verified` is the last index known to match the leader's log.
    pub(super) fn check_loss_repaired(&mut self, append: &AppendEntries, verified: Index) {
        if !self.quarantine.has_lost_entries {
            return;
        }
        // If this node's log includes an entry committed in the leader's term, it has every
        // committed entry. The leader must also know that this node restarted (`your_epoch`).
        // Otherwise the leader could still count acknowledgements from before the data loss.
        let has_all_committed = mutant!("leave_quarantine_by_stale_epoch", append.your_epoch == self.epoch, true)
            && append.commit <= verified
            && self.log.term_at(append.commit) == Some(self.hard_state.current_term);
        let reached = self.log.term_at(verified).map(|term| LogPosition { index: verified, term });
        let reaches_old_end = self.quarantine.last_before_loss.is_some_and(|last_before_loss| {
            mutant!("leave_quarantine_with_short_log", reached >= Some(last_before_loss), true)
        });
        if has_all_committed {
            self.quarantine.restored_at_index.get_or_insert(append.commit);
        } else if reaches_old_end {
            self.quarantine.restored_at_index.get_or_insert(verified);
        }
        self.leave_quarantine_if_repaired();
    }

    pub(super) fn leave_quarantine_if_repaired(&mut self) {
        if self
            .quarantine
            .restored_at_index
            .is_some_and(|index| mutant!("leave_quarantine_before_sync", index <= self.log.durable(), true))
        {
            self.quarantine = Quarantine { last_intact: self.quarantine.last_intact, ..Quarantine::default() };
            if !self.quarantine.is_active() {
                self.emit(EventKind::QuarantineLeft);
            }
        }
    }

    /// Checks whether the log is corrupt in memory, after its hash chain differed from the
    /// leader's.
    ///
    /// If so, quarantines this node and returns the last intact entry. Otherwise returns `None`,
    /// and the difference is a safety violation.
    pub(super) fn find_corruption(&mut self) -> Option<LogPosition> {
        let last_intact = self.log.last_intact()?;
        self.enter_quarantine(|quarantine| quarantine.last_intact = Some(last_intact));
        Some(last_intact)
    }

    /// Replaces entries that are corrupt in memory with the leader's copies. The disk needs no
    /// update: by Log Matching, it already holds the same entries as the leader sent.
    pub(super) fn repair_entries(&mut self, entries: &[Entry]) {
        if self.quarantine.has_corrupt_entries() {
            for entry in entries {
                self.log.repair(entry);
            }
            self.recheck_corruption();
        }
    }

    /// Repairs a corrupt in-memory hash chain with the hash from the leader's snapshot. Does
    /// nothing unless the log contains the snapshot's last entry.
    ///
    /// The leader normally resends corrupt entries, but sends a snapshot if it has compacted them.
    pub(super) fn repair_from_snapshot(&mut self, meta: &SnapshotMeta) {
        if self.quarantine.has_corrupt_entries() && self.log.contains(meta.last) {
            self.log.repair_chain(meta.last.index, meta.chain);
            self.recheck_corruption();
        }
    }

    fn recheck_corruption(&mut self) {
        self.quarantine.last_intact = self.log.last_intact();
        if !self.quarantine.is_active() {
            self.emit(EventKind::QuarantineLeft);
        }
    }
}
