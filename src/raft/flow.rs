//! How much may be on its way to a follower, so that heartbeats do not wait behind it.
//!
//! Messages to a follower share one connection and arrive in order. On a slow link, a megabyte of entries would keep the
//! next heartbeat from arriving within an election timeout. So the leader measures how long heartbeats take: where they
//! take longer than at the best of times, something is queued in front of them, and less is sent at once. This is
//! congestion control by delay, as in LEDBAT (RFC 6817). It sees every queue on the way, in any layer.
//!
//! Kept true: some bytes may always be in flight, so a follower always makes progress.
//! Not here: what is sent (`replication.rs`, `snapshot.rs`).

use super::types::Ticks;

/// What a leader knows of the way to one follower.
#[derive(Clone, Debug)]
pub(super) struct Flow {
    bytes_min: u64,
    bytes_max: u64,
    /// A heartbeat whose answer is awaited: its round, and when it was sent.
    measured: Option<(u64, Ticks)>,
    /// The shortest time from a heartbeat to its answer.
    shortest_ticks: Option<Ticks>,
    /// More was to be sent than was allowed.
    is_short: bool,
}

impl Flow {
    pub(super) const fn new(bytes_min: u64) -> Self {
        Self { bytes_min, bytes_max: bytes_min, measured: None, shortest_ticks: None, is_short: false }
    }

    /// Most bytes of entries or of a snapshot that may be in flight.
    pub(super) const fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    /// The shortest measured time from a heartbeat to its answer.
    pub(super) const fn round_trip_ticks(&self) -> Option<Ticks> {
        self.shortest_ticks
    }

    /// Something has to wait because of the limit.
    pub(super) const fn is_full(&mut self) {
        self.is_short = true;
    }

    /// A heartbeat is sent.
    pub(super) fn sent(&mut self, round: u64, now: Ticks) {
        self.measured.get_or_insert((round, now));
    }

    /// The follower has answered a round. The heartbeat may have been queued for `queued_max` ticks; `most` is the largest
    /// limit.
    pub(super) fn answered(&mut self, round: u64, now: Ticks, queued_max: Ticks, most: u64) {
        let Some((_, sent_at)) = self.measured.take_if(|(measured, _)| *measured <= round) else { return };
        let took = now - sent_at;
        let shortest = self.shortest_ticks.map_or(took, |shortest| shortest.min(took));
        self.shortest_ticks = Some(shortest);
        if took - shortest > queued_max {
            self.bytes_max = (self.bytes_max / 4 * 3).max(self.bytes_min);
        } else if std::mem::take(&mut self.is_short) {
            self.bytes_max = (self.bytes_max / 2 * 3).min(most).max(self.bytes_min);
        }
    }
}
