//! A leader's view of one follower's log (Figure 2 `nextIndex` and `matchIndex`; thesis 10.2.1).
//!
//! There are three modes. *Probe* searches for the last matching entry, one message at a time.
//! *Replicate* keeps a window of messages in flight. *Snapshot* sends a snapshot, because the
//! leader no longer has the entries. Each mode change forgets the messages in flight and increments
//! the `stream` counter. Replies echo that counter, so the leader can recognize those from before
//! the change.
//!
//! `match_index` never exceeds what the follower has reported as durable, and `next_index` is
//! always above it. `match_index` decreases only if the follower restarts or finds its log damaged.

use std::collections::VecDeque;

use super::chunks::SnapshotSender;
use super::event::ProgressMode;
use super::interface::FixedLimits;
use super::message::SnapshotMeta;
use super::types::{Epoch, Index, Ticks};
use crate::util::mutants::mutant;

#[derive(Clone, Debug)]
pub(super) struct Progress {
    pub(super) epoch: Epoch,
    pub(super) match_index: Index,
    /// Last index that the follower had acknowledged before it restarted.
    pub(super) match_before_restart: Index,
    /// If the follower lost entries in a restart, the index to report to it. Zero if nothing was
    /// lost.
    pub(super) lost_up_to: Index,
    pub(super) next_index: Index,
    pub(super) mode: ProgressMode,
    /// A counter that is sent in requests and echoed in replies, so that the leader can recognize
    /// stale replies. It increases when `mode` changes, and with each snapshot chunk.
    pub(super) stream: u64,
    /// Whether a probe is in flight. Only meaningful in probe mode.
    pub(super) probing: bool,
    /// Whether the follower's last reply reported a state digest different from the leader's.
    pub(super) has_diverged: bool,
    /// The last index and the size in bytes of each unacknowledged AppendEntries.
    in_flight: VecDeque<(Index, u64)>,
    in_flight_bytes: u64,
    /// Tick of the last message from the follower.
    pub(super) last_contact_at: Ticks,
    /// The latest heartbeat round that the follower has acknowledged.
    pub(super) round: u64,
    /// The commit index last sent to the follower.
    pub(super) sent_commit: Index,
    /// Whether the follower's log counts towards a commit. False while the follower may be missing
    /// entries that it once acknowledged.
    pub(super) counted: bool,
    pub(super) sending: Option<SnapshotSender>,
    pub(super) flow: FlowControl,
}

impl Progress {
    pub(super) fn new(epoch: Epoch, next_index: Index, now: Ticks, limits: &FixedLimits) -> Self {
        Self {
            epoch,
            match_index: Index::ZERO,
            match_before_restart: Index::ZERO,
            lost_up_to: Index::ZERO,
            next_index,
            mode: ProgressMode::Probe,
            stream: 1,
            probing: false,
            has_diverged: false,
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            last_contact_at: now,
            round: 0,
            sent_commit: Index::ZERO,
            counted: true,
            sending: None,
            flow: FlowControl::new(limits.flow_bytes_min),
        }
    }

    /// Returns `match_index`, or zero if the follower does not count towards a commit.
    pub(super) fn counted_match(&self) -> Index {
        if mutant!("count_quarantined_acks", self.counted, true) { self.match_index } else { Index::ZERO }
    }

    fn set_mode(&mut self, mode: ProgressMode) {
        self.mode = mode;
        self.stream += 1;
        self.probing = false;
        self.in_flight.clear();
        self.in_flight_bytes = 0;
        self.sending = None;
    }

    pub(super) fn probe(&mut self, next_index: Index) {
        self.next_index = next_index.max(self.match_index.next());
        self.set_mode(ProgressMode::Probe);
    }

    pub(super) fn replicate(&mut self) {
        self.set_mode(ProgressMode::Replicate);
    }

    pub(super) fn send_snapshot(&mut self, meta: SnapshotMeta) {
        self.set_mode(ProgressMode::Snapshot);
        self.sending = Some(SnapshotSender::new(meta));
    }

    /// Resets the progress after the follower restarts. Its earlier acknowledgements no longer
    /// count.
    pub(super) fn on_restart(&mut self, epoch: Epoch) {
        self.epoch = epoch;
        self.match_before_restart = self.match_before_restart.max(self.match_index).max(self.lost_up_to);
        self.lost_up_to = Index::ZERO;
        mutant!("keep_match_after_restart", self.match_index = Index::ZERO);
        self.sent_commit = Index::ZERO;
        self.round = 0;
        self.has_diverged = false;
        let next_index = self.next_index;
        self.probe(next_index);
    }

    /// Records that the follower's log matches and is durable up to `index`. Returns whether
    /// `match_index` advanced.
    pub(super) fn advance_match(&mut self, index: Index) -> bool {
        if index <= self.match_index {
            return false;
        }
        self.match_index = index;
        mutant!("next_below_match", self.next_index = self.next_index.max(index.next()));
        while let Some(&(last, bytes)) = self.in_flight.front() {
            if last > index {
                break;
            }
            self.in_flight.pop_front();
            self.in_flight_bytes -= bytes;
        }
        true
    }

    pub(super) fn on_sent(&mut self, last: Index, bytes: u64) {
        self.in_flight.push_back((last, bytes));
        self.in_flight_bytes += bytes;
        self.next_index = last.next();
    }

    pub(super) fn window_has_capacity(&mut self, messages: usize, bytes: u64) -> bool {
        let bytes_max = self.flow.bytes_max().min(bytes);
        let has_capacity = self.in_flight.len() < messages && self.in_flight_bytes < bytes_max;
        if !has_capacity {
            self.flow.mark_window_full();
        }
        mutant!("unbounded_window", has_capacity, true)
    }

    /// Returns how many bytes of entries the next message may carry. This is the free space in the
    /// send window, capped at `limit`.
    pub(super) fn message_bytes_max(&self, limit: u64) -> u64 {
        limit.min(self.flow.bytes_max().saturating_sub(self.in_flight_bytes))
    }

    pub(super) fn in_flight(&self) -> (usize, u64) {
        (self.in_flight.len(), self.in_flight_bytes)
    }

    pub(super) fn silent_ticks(&self, now: Ticks) -> Ticks {
        now.saturating_sub(self.last_contact_at)
    }
}

/// Per-follower flow control, which keeps heartbeats from queueing behind bulk data.
///
/// Messages to a follower share one ordered connection. On a slow link, a megabyte of entries could
/// delay the next heartbeat past the election timeout. The leader therefore measures heartbeat
/// round trips, and shrinks the window when they exceed the fastest one seen. This is delay-based
/// congestion control, as in LEDBAT (RFC 6817), and it detects queueing in any layer.
///
/// The window never shrinks to zero, so a follower always makes progress.
#[derive(Clone, Debug)]
pub(super) struct FlowControl {
    bytes_min: u64,
    bytes_max: u64,
    /// The round and send tick of the heartbeat that is being timed.
    timed_heartbeat: Option<(u64, Ticks)>,
    /// The shortest heartbeat round trip seen so far.
    min_round_trip_ticks: Option<Ticks>,
    /// Whether a message has had to wait for room in the send window since the window last grew.
    was_full: bool,
}

impl FlowControl {
    pub(super) const fn new(bytes_min: u64) -> Self {
        Self { bytes_min, bytes_max: bytes_min, timed_heartbeat: None, min_round_trip_ticks: None, was_full: false }
    }

    /// Returns the window size: the maximum bytes of entries or snapshot chunks in flight.
    pub(super) const fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    /// Returns the shortest measured heartbeat round trip.
    pub(super) const fn round_trip_ticks(&self) -> Option<Ticks> {
        self.min_round_trip_ticks
    }

    /// Records that a message had to wait because the send window was full. The window only grows
    /// if it has been full.
    pub(super) const fn mark_window_full(&mut self) {
        self.was_full = true;
    }

    /// Starts timing a heartbeat, unless one is already being timed.
    pub(super) fn on_heartbeat_sent(&mut self, round: u64, now: Ticks) {
        self.timed_heartbeat.get_or_insert((round, now));
    }

    /// Resizes the send window when the follower acknowledges a heartbeat round. The window shrinks
    /// if queueing delayed the heartbeat by more than `queued_max` ticks. It never grows beyond
    /// `window_max` bytes.
    pub(super) fn on_heartbeat_reply(&mut self, round: u64, now: Ticks, queued_max: Ticks, window_max: u64) {
        let Some((_, sent_at)) = self.timed_heartbeat.take_if(|(timed_heartbeat, _)| *timed_heartbeat <= round) else {
            return;
        };
        let round_trip = now - sent_at;
        let shortest = self.min_round_trip_ticks.map_or(round_trip, |shortest| shortest.min(round_trip));
        self.min_round_trip_ticks = Some(shortest);
        if round_trip - shortest > queued_max {
            self.bytes_max = (self.bytes_max / 4 * 3).max(self.bytes_min);
        } else if std::mem::take(&mut self.was_full) {
            self.bytes_max = (self.bytes_max / 2 * 3).min(window_max).max(self.bytes_min);
        }
    }
}
