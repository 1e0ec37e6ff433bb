//! Per-follower flow control, which keeps heartbeats from queueing behind bulk data.
//!
//! Messages to a follower share one ordered connection. On a slow link, a megabyte of entries could
//! delay the next heartbeat past the election timeout. The leader therefore measures heartbeat
//! round trips, and shrinks the window when they exceed the fastest one seen. This is delay-based
//! congestion control, as in LEDBAT (RFC 6817), and it detects queueing in any layer.
//!
//! The window never shrinks to zero, so a follower always makes progress.

use super::types::Ticks;

/// The flow control window for one follower.
#[derive(Clone, Debug)]
pub(super) struct Flow {
    bytes_min: u64,
    bytes_max: u64,
    /// The round and send tick of the heartbeat that is being timed.
    measured: Option<(u64, Ticks)>,
    /// The shortest heartbeat round trip seen so far.
    shortest_ticks: Option<Ticks>,
    /// Whether a full window has blocked a send since the window last grew.
    was_full: bool,
}

impl Flow {
    pub(super) const fn new(bytes_min: u64) -> Self {
        Self { bytes_min, bytes_max: bytes_min, measured: None, shortest_ticks: None, was_full: false }
    }

    /// Returns the window size: the maximum bytes of entries or snapshot chunks in flight.
    pub(super) const fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    /// Returns the shortest measured heartbeat round trip.
    pub(super) const fn round_trip_ticks(&self) -> Option<Ticks> {
        self.shortest_ticks
    }

    /// Records that the window blocked a send, which allows the window to grow.
    pub(super) const fn mark_window_full(&mut self) {
        self.was_full = true;
    }

    /// Starts timing a heartbeat, unless one is already being timed.
    pub(super) fn on_heartbeat_sent(&mut self, round: u64, now: Ticks) {
        self.measured.get_or_insert((round, now));
    }

    /// Adjusts the window when the follower acknowledges a heartbeat round. The window shrinks if
    /// the heartbeat was queued for more than `queued_max` ticks, and grows to at most `window_max`
    /// bytes.
    pub(super) fn on_heartbeat_reply(&mut self, round: u64, now: Ticks, queued_max: Ticks, window_max: u64) {
        let Some((_, sent_at)) = self.measured.take_if(|(measured, _)| *measured <= round) else { return };
        let round_trip = now - sent_at;
        let shortest = self.shortest_ticks.map_or(round_trip, |shortest| shortest.min(round_trip));
        self.shortest_ticks = Some(shortest);
        if round_trip - shortest > queued_max {
            self.bytes_max = (self.bytes_max / 4 * 3).max(self.bytes_min);
        } else if std::mem::take(&mut self.was_full) {
            self.bytes_max = (self.bytes_max / 2 * 3).min(window_max).max(self.bytes_min);
        }
    }
}
