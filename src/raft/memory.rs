//! Keeps a node's state from outgrowing its memory.
//!
//! A node that runs out of memory is killed, and again at each restart, so nobody could delete
//! anything. The guard of [`super::space`] therefore refuses new data a while before. It goes by the size
//! of the state and not by the memory in use, which need not fall after a deletion.
//!
//! A node needs most while it installs a leader's snapshot: the old state, the new one, and a log of up
//! to a quarter of the state. A reserve covers the rest. With a small limit, the reserve is small too, and
//! so are the buffers that it must cover.
//!
//! Memory never lowers the room below [`Room::Reserve`], so followers keep their logs going. If the limit
//! is unknown, nothing here has any effect.

use super::Raft;
use super::space::Room;

/// The reserve is half of the limit, up to this size.
const RESERVE_BYTES_MAX: u64 = 256 << 20;

/// A state is taken to occupy at most this many times the size of its snapshot. Any further memory
/// belongs to the program around it.
const OVERHEAD_MAX: u64 = 4;

/// The measured memory of a node's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(clippy::struct_field_names, reason = "the names carry the unit")]
pub(crate) struct MemoryUse {
    pub(crate) limit_bytes: u64,
    pub(crate) free_bytes: u64,
    /// How much more the process uses than before the node loaded its state.
    pub(crate) grown_bytes: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Memory {
    measured: Option<MemoryUse>,
    /// The memory that the state occupies, if the state machine knows it.
    state_bytes: Option<u64>,
    /// The largest that the state is known to have been, as a snapshot.
    peak_bytes: u64,
    pub(super) room: Room,
}

/// The memory of a node, for its alarms and metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemoryStatus {
    pub(crate) is_full: bool,
    pub(crate) limit_bytes: u64,
    /// The memory that the state occupies.
    pub(crate) state_bytes: u64,
    /// How much the state can grow. Negative if it must shrink by that much.
    pub(crate) headroom_bytes: i64,
}

/// Returns the largest state with which a node can do all its work.
pub(crate) fn capacity_bytes(limit_bytes: u64) -> u64 {
    let reserve = RESERVE_BYTES_MAX.min(limit_bytes / 2);
    (limit_bytes - reserve) / 9 * 4
}

impl Raft {
    pub(crate) const fn set_memory_use(&mut self, measured: Option<MemoryUse>) {
        self.memory.measured = measured;
    }

    /// Records the memory that the state occupies, if the state machine knows it.
    pub(crate) const fn set_state_memory_bytes(&mut self, bytes: Option<u64>) {
        self.memory.state_bytes = bytes;
    }

    /// Estimates the memory of a state machine that does not know it. Returns `None` while a second copy
    /// would fit, so that a wrong estimate refuses nothing in a process that is not in danger.
    fn estimated_state_bytes(&self) -> Option<u64> {
        let MemoryUse { limit_bytes, free_bytes, grown_bytes } = self.memory.measured?;
        let known = self.known_state_bytes();

        // Such a state is on a disk.
        if known / 2 > grown_bytes {
            return None;
        }

        // A process keeps the memory of deleted data, and reuses it later.
        let peak = self.memory.peak_bytes.max(known);
        let in_use = (u128::from(grown_bytes) * u128::from(known + 1) / u128::from(peak + 1)) as u64;

        // The commands since the last snapshot may only have overwritten something.
        let plausible = known.saturating_mul(OVERHEAD_MAX).saturating_add(self.state_bytes() - known);
        let estimate = in_use.min(plausible);
        (estimate + limit_bytes / 10 > free_bytes).then_some(estimate)
    }

    /// Whether only the process's growth shows how much memory the state occupies.
    pub(super) const fn is_memory_estimated(&self) -> bool {
        self.memory.measured.is_some() && self.memory.state_bytes.is_none()
    }

    pub(super) fn update_memory_room(&mut self) {
        self.memory.peak_bytes = self.memory.peak_bytes.max(self.known_state_bytes());
        self.memory.room = match self.memory_status() {
            Some(status) if status.headroom_bytes < 0 => Room::Reserve,
            Some(status) if status.headroom_bytes.unsigned_abs() < status.state_bytes / 16 => Room::Little,
            Some(_) | None => Room::Plenty,
        };
    }

    /// After a shortage the state must shrink a little more, so that the room does not alternate with
    /// every command.
    pub(crate) fn memory_status(&self) -> Option<MemoryStatus> {
        let limit_bytes = self.memory.measured?.limit_bytes;
        let state_bytes = self.memory.state_bytes.or_else(|| self.estimated_state_bytes())?;
        let is_full = self.memory.room < Room::Little;
        let capacity = capacity_bytes(limit_bytes);
        let margin = if is_full { capacity / 128 } else { 0 };
        // A leader counts what it has admitted. More than its limit waits only while a restart replays the log.
        let admitted = if self.is_leader() { self.waiting_bytes().min(self.waiting_bytes_max()) } else { 0 };
        let needed = state_bytes.saturating_add(admitted + margin);
        let headroom_bytes = i64::try_from(capacity).unwrap_or(i64::MAX).saturating_sub_unsigned(needed);
        Some(MemoryStatus { is_full, limit_bytes, state_bytes, headroom_bytes })
    }

    /// Returns `bytes`, or `1 / parts` of the memory if that is less.
    fn within_memory(&self, bytes: u64, parts: u64) -> u64 {
        self.memory.measured.map_or(bytes, |measured| bytes.min(measured.limit_bytes / parts))
    }

    /// Returns the size of the applied entries after which a snapshot is due. A restart reads back up to
    /// four times as much.
    pub(super) fn snapshot_log_bytes(&self) -> u64 {
        self.within_memory(self.options.snapshot_bytes, 16)
    }

    /// Returns the size of the entries that may stay in memory after a snapshot.
    pub(super) fn tail_bytes_max(&self) -> u64 {
        self.within_memory(self.limits.keep_bytes, 32)
    }

    /// Returns the size of the entries that may wait to be committed or applied.
    pub(super) fn waiting_bytes_max(&self) -> u64 {
        self.within_memory(self.options.uncommitted_bytes_max, 32)
    }
}
