//! Keeps a node from filling its disk.
//!
//! The log shrinks only after a snapshot, and the old snapshot goes only once the new one is durable.
//! A node that cannot write one more snapshot can therefore free nothing. So it keeps room for that
//! snapshot, and a reserve for everything else. As the free space falls, it gives up in this order:
//!
//! | free space | what stops |
//! | --- | --- |
//! | a snapshot and the reserve | commands that add data |
//! | a snapshot and 1/2 of the reserve | a follower's log, unless its leader needs it for a majority |
//! | a snapshot and 3/8 of the reserve | new snapshots, taken or received |
//! | 3/8 of the reserve | all commands |
//! | 1/4 of the reserve | a follower's log, and snapshots that have begun |
//!
//! The rest is for elections, membership changes and restarts. Only a leader refuses commands, and
//! it does so before it appends them. A store that does not report its free space has no limits.
//! [`super::memory`] can bring about the first row too.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::entry::Entry;
use super::interface::{FixedLimits, SnapshotPiece};
use super::message::SnapshotMeta;
use super::types::{Index, LogPosition, Ticks};
use super::{Raft, RoleState};

/// With this much free space, the entries that wait for the disk are not worth counting.
const AMPLE_BYTES: u64 = 1 << 30;
/// The shortest pause after a snapshot before another one is taken to free space.
const PAUSE: Ticks = 100;
/// A low estimate of how fast a store frees an old snapshot.
const FREED_BYTES_PER_TICK: u64 = 1 << 20;

/// How much room a node has, from least to most.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Room {
    /// No command fits.
    Exhausted,
    /// A snapshot barely fits, or does not.
    Scarce,
    /// The node is using its reserve.
    Reserve,
    /// More data fits, but not much.
    Little,
    #[default]
    Plenty,
}

impl FixedLimits {
    /// The free space that a command or a new snapshot must leave.
    const fn start_floor_bytes(&self) -> u64 {
        self.reserve_bytes / 8 * 3
    }

    /// The free space at which a node stops even what has begun.
    pub(crate) const fn stop_floor_bytes(&self) -> u64 {
        self.reserve_bytes / 4
    }

    /// The smallest change of the free space that is worth acting on.
    const fn margin_bytes(&self) -> u64 {
        self.reserve_bytes / 64
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Space {
    /// The free space, less what waits to be written.
    free_bytes: Option<u64>,
    room: Room,
    /// The size of the state, if the state machine knows it.
    state_bytes: Option<u64>,
    /// The largest `state_bytes` since the last snapshot began.
    peak_bytes: u64,
    /// The size of the log before room became scarce.
    usual_log_bytes: u64,
    attempt: Attempt,
    /// The size of the store's file for a leader's snapshot, which outlives an interrupted transfer.
    incoming_bytes: u64,
    /// A leader's snapshot that does not fit.
    refused: Option<SnapshotMeta>,
}

/// The latest attempt to take a snapshot.
#[derive(Clone, Copy, Debug, Default)]
struct Attempt {
    began_at: Ticks,
    free_before: u64,
    /// The most that it can occupy for a while: first with its own file, then with the old one.
    borrowed_bytes: u64,
    returned_at: Ticks,
    /// The earliest time for another snapshot that only frees space, or that follows a failure.
    next_at: Ticks,
    has_failed: bool,
}

/// The disk space of a node, for its alarms and metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SpaceStatus {
    pub(crate) room: Room,
    /// The free space beyond what the node needs to accept data. Negative if that much is missing.
    pub(crate) headroom_bytes: i64,
    pub(crate) is_snapshot_postponed: bool,
    /// The size of a leader's snapshot that does not fit.
    pub(crate) refused_bytes: Option<u64>,
}

// Measuring.
impl Raft {
    /// Records the store's free space. Call this before each batch of inputs.
    pub(crate) fn set_free_bytes(&mut self, mut free_bytes: Option<u64>) {
        if let Some(free) = &mut free_bytes
            && *free < AMPLE_BYTES
        {
            *free = free.saturating_sub(self.log.bytes_between(self.log.durable(), self.log.last().index));
        }
        self.space.free_bytes = free_bytes;
        if self.space.room > Room::Scarce || self.log.bytes() < self.space.usual_log_bytes {
            self.space.usual_log_bytes = self.log.bytes();
        }
        self.space.room = free_bytes.map_or(Room::Plenty, |free| self.room_with(free));
        self.update_memory_room();
    }

    /// Records the size of the state, if the state machine knows it.
    pub(crate) fn set_state_bytes(&mut self, bytes: Option<u64>) {
        self.space.state_bytes = bytes;
        self.space.peak_bytes = self.space.peak_bytes.max(bytes.unwrap_or(0));
    }

    pub(super) fn room(&self) -> Room {
        self.space.room.min(self.memory.room)
    }

    pub(super) const fn disk_room(&self) -> Room {
        self.space.room
    }

    fn snapshot_bytes(&self) -> u64 {
        self.snapshot.as_ref().map_or(0, |meta| meta.size_bytes)
    }

    /// Returns the size of the last snapshot and of the entries that were applied since.
    fn stored_bytes(&self) -> u64 {
        self.snapshot_bytes() + self.machine.bytes_being_snapshotted + self.machine.bytes_since_snapshot
    }

    /// Returns the size of the state. If the state machine does not know it, assumes that each command
    /// since the last snapshot has added its own size.
    pub(crate) fn state_bytes(&self) -> u64 {
        self.space.state_bytes.unwrap_or_else(|| self.stored_bytes())
    }

    /// Like [`Self::state_bytes`], but assumes nothing about the commands since the last snapshot.
    pub(super) fn known_state_bytes(&self) -> u64 {
        self.space.state_bytes.unwrap_or_else(|| self.snapshot_bytes())
    }

    /// Whether the state has shrunk to less than half of its snapshot, which a restart would have to load.
    pub(super) fn has_state_shrunk(&self) -> bool {
        // The peak keeps a state machine that underrates its size from taking one snapshot after another.
        self.space.state_bytes.is_some_and(|bytes| bytes < self.snapshot_bytes().min(self.space.peak_bytes) / 2)
    }

    /// Returns the most that the entries which wait to be committed or applied can add to the state.
    pub(super) fn waiting_bytes(&self) -> u64 {
        let uncommitted = if let RoleState::Leader(leader) = &self.role { leader.uncommitted_bytes } else { 0 };
        self.machine.unapplied_bytes + uncommitted
    }

    fn next_snapshot_bytes(&self) -> u64 {
        self.state_bytes().saturating_add(self.waiting_bytes())
    }

    /// Returns the free space as it will be after the snapshot in progress. That snapshot uses the room
    /// that was kept for it, which must not look like a shortage.
    fn lasting_free_bytes(&self, free: u64) -> u64 {
        let Attempt { free_before, borrowed_bytes, returned_at, .. } = self.space.attempt;
        if !self.machine.is_taking_snapshot && self.now >= returned_at {
            return free.saturating_add(self.space.incoming_bytes);
        }
        let expected = free_before.saturating_sub(self.machine.bytes_since_snapshot);
        expected.clamp(free, free.saturating_add(borrowed_bytes))
    }

    /// Returns the free space at which this node accepts data. After a shortage that is a little more,
    /// so that it does not alternate with every command.
    fn needed_bytes(&self) -> u64 {
        let margin = if self.space.room < Room::Little { self.limits.margin_bytes() } else { 0 };
        self.next_snapshot_bytes().saturating_add(self.limits.reserve_bytes + margin)
    }

    fn room_with(&self, free: u64) -> Room {
        let reserve = self.limits.reserve_bytes;
        let lasting = self.lasting_free_bytes(free);
        let is_scarce = lasting < self.next_snapshot_bytes().saturating_add(reserve / 2);
        // Without snapshots, the log could fill the memory before it fills the disk.
        let is_log_too_long = is_scarce && self.log.bytes() > self.space.usual_log_bytes + reserve;
        if free < self.limits.start_floor_bytes() || is_log_too_long {
            Room::Exhausted
        } else if is_scarce {
            Room::Scarce
        } else if lasting < self.needed_bytes() {
            Room::Reserve
        } else if lasting - self.needed_bytes() < reserve / 4 {
            Room::Little
        } else {
            Room::Plenty
        }
    }

    pub(crate) fn space_status(&self) -> Option<SpaceStatus> {
        let lasting = self.lasting_free_bytes(self.space.free_bytes?);
        Some(SpaceStatus {
            room: self.space.room,
            headroom_bytes: i64::try_from(lasting).unwrap_or(i64::MAX).saturating_sub_unsigned(self.needed_bytes()),
            is_snapshot_postponed: self.space.attempt.has_failed || !self.snapshot_fits_in(lasting),
            refused_bytes: self.space.refused.as_ref().map(|meta| meta.size_bytes),
        })
    }
}

// Taking snapshots and freeing space.
impl Raft {
    /// A state of unknown size is worth a try, because its snapshot is stopped before it fills the disk.
    fn snapshot_fits_in(&self, free: u64) -> bool {
        free >= self.limits.start_floor_bytes().saturating_add(self.space.state_bytes.unwrap_or(0))
    }

    pub(super) fn has_room_for_snapshot(&self) -> bool {
        let attempt = self.space.attempt;
        if attempt.has_failed && self.now < attempt.next_at {
            return false;
        }
        self.space.free_bytes.is_none_or(|free| self.snapshot_fits_in(free))
    }

    /// Whether a snapshot should be taken early, for the space that it frees.
    ///
    /// It frees the old snapshot and the log, less its own size. That is worth the work if it ends a
    /// shortage, or if it is a good part of the state and more than the room that is left.
    pub(super) fn would_snapshot_help(&self) -> bool {
        let Some(free) = self.space.free_bytes else { return false };
        if self.now < self.space.attempt.next_at {
            return false;
        }
        if self.space.attempt.has_failed {
            return true;
        }
        let state = self.state_bytes();
        let gain = match self.space.state_bytes {
            Some(state) => self.stored_bytes().saturating_sub(state),
            // Only a snapshot can show how much was deleted.
            None if self.room() < Room::Little => return true,
            None => self.machine.bytes_since_snapshot,
        };
        let needed = self.needed_bytes();
        if free < needed {
            return gain >= (needed - free).min(state / 16);
        }
        if gain >= (free - needed).max(state / 16 + self.limits.margin_bytes()) {
            return true;
        }
        // A follower without room can only return through a snapshot, once the state has shrunk.
        state < self.space.peak_bytes / 8 * 7 && self.has_follower_without_room()
    }

    fn has_follower_without_room(&self) -> bool {
        self.peers.iter().any(|peer| self.room_of(*peer).is_some_and(|room| room <= Room::Scarce))
    }

    pub(super) fn record_snapshot_begun(&mut self) {
        self.space.peak_bytes = self.space.state_bytes.unwrap_or(0);
        self.space.attempt = Attempt {
            began_at: self.now,
            free_before: self.space.free_bytes.unwrap_or(0),
            borrowed_bytes: self.state_bytes().max(self.snapshot_bytes()),
            ..self.space.attempt
        };
    }

    /// Schedules the next attempt so that early snapshots take at most a fifth of the time.
    pub(super) fn record_snapshot_ended(&mut self, has_failed: bool) {
        let attempt = &mut self.space.attempt;
        attempt.has_failed = has_failed;
        attempt.returned_at = self.now + PAUSE + attempt.borrowed_bytes / FREED_BYTES_PER_TICK;
        attempt.next_at = attempt.returned_at.max(self.now + 4 * (self.now - attempt.began_at));
    }

    /// Frees what can be freed, and resumes what was postponed.
    pub(super) fn tick_space(&mut self) {
        let Some(free) = self.space.free_bytes else { return };
        let floor = self.limits.start_floor_bytes();
        self.space
            .refused
            .take_if(|meta| meta.last.index <= self.commit || free >= meta.size_bytes.saturating_add(floor));
        if self.receiving.is_none() && self.installing.is_none() && self.space.incoming_bytes > 0 {
            // An empty piece replaces what an interrupted transfer has left in the store.
            self.space.incoming_bytes = 0;
            self.pending_write.pieces.push(SnapshotPiece { last: LogPosition::ZERO, offset: 0, bytes: Bytes::new() });
        }
        if self.space.room < Room::Little || self.has_follower_without_room() {
            self.drop_covered_entries(self.space.room <= Room::Scarce);
        }
        self.take_snapshot_if_due();
    }
}

// Accepting a leader's entries and snapshots.
impl Raft {
    /// Takes the space for a leader's entries, or returns `false` if there is too little.
    ///
    /// A follower that is not needed stops early. It then has room for a snapshot, through which it
    /// can return once data is deleted.
    pub(super) fn claim_room_for(&mut self, entries: &[Entry]) -> bool {
        let Some(free) = self.space.free_bytes else { return true };
        let is_needed = self.leader.is_some_and(|leader| self.condition_of(leader).needs_every_voter);
        if self.space.room <= Room::Scarce && !is_needed {
            return false;
        }
        let left = free.saturating_sub(entries.iter().map(Entry::cost_bytes).sum());
        if left < self.limits.stop_floor_bytes() {
            return false;
        }
        self.space.free_bytes = Some(left);
        true
    }

    /// Whether the rest of a leader's snapshot fits. If not, gives up what has arrived of it.
    pub(super) fn admit_snapshot(&mut self, meta: &SnapshotMeta) -> bool {
        let needed = match &self.receiving {
            Some(receiving) if receiving.meta == *meta => {
                (meta.size_bytes - receiving.next_offset).saturating_add(self.limits.stop_floor_bytes())
            }
            Some(_) | None => meta.size_bytes.saturating_add(self.limits.start_floor_bytes()),
        };
        if self.space.free_bytes.is_some_and(|free| free < needed) {
            self.space.refused = Some(meta.clone());
            self.receiving = None;
            return false;
        }
        self.space.refused = None;
        true
    }

    pub(super) fn refused_snapshot(&self) -> Option<Index> {
        self.space.refused.as_ref().map(|meta| meta.last.index)
    }

    pub(super) const fn set_incoming_bytes(&mut self, bytes: u64) {
        self.space.incoming_bytes = bytes;
    }
}
