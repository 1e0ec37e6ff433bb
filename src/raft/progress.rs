//! What a leader knows of one follower's log (Figure 2 `nextIndex`, `matchIndex`; thesis 10.2.1 pipelining).
//!
//! There are three modes. *Probe* searches for the place where the logs agree, with one message at a time. *Replicate*
//! keeps a window of messages in flight. *Snapshot* sends a snapshot, because the leader's log no longer has the
//! entries. Each change of mode starts a new stream, so late replies to an earlier one can be recognised.
//!
//! Kept true: `match_index` never exceeds what the follower has reported as durable, and does not fall until the
//! follower restarts; `next_index` is above it; the window is empty after each change of mode.
//! Not here: what is sent and when (`replication.rs`).

use std::collections::VecDeque;

use super::chunks::Sending;
use super::event::ProgressMode;
use super::flow::Flow;
use super::limits::FixedLimits;
use super::message::SnapshotMeta;
use super::types::{Epoch, Index, Ticks};
use crate::util::mutants::mutant;

#[derive(Clone, Debug)]
pub(super) struct Progress {
    pub(super) epoch: Epoch,
    pub(super) match_index: Index,
    /// Last index that the follower had acknowledged before it restarted.
    pub(super) former_match: Index,
    /// It came back with less than that, and has not shown yet that it knows: what it had. Zero: nothing is missing.
    pub(super) lost: Index,
    pub(super) next_index: Index,
    pub(super) mode: ProgressMode,
    pub(super) stream: u64,
    /// In probe mode: a message is in flight.
    pub(super) probing: bool,
    /// Its state machine differs from the leader's, by its last answer.
    pub(super) disputes: bool,
    in_flight: VecDeque<(Index, u64)>,
    in_flight_bytes: u64,
    /// Tick of the last message from the follower.
    pub(super) last_contact_at: Ticks,
    /// Newest round of heartbeats that it has answered.
    pub(super) round: u64,
    /// Commit index that was last sent to it.
    pub(super) sent_commit: Index,
    /// Whether its log counts towards a commit; false while it is in quarantine.
    pub(super) counted: bool,
    pub(super) sending: Option<Sending>,
    pub(super) flow: Flow,
}

impl Progress {
    pub(super) fn new(epoch: Epoch, next_index: Index, now: Ticks, limits: &FixedLimits) -> Self {
        Self {
            epoch,
            match_index: Index::ZERO,
            former_match: Index::ZERO,
            lost: Index::ZERO,
            next_index,
            mode: ProgressMode::Probe,
            stream: 1,
            probing: false,
            disputes: false,
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            last_contact_at: now,
            round: 0,
            sent_commit: Index::ZERO,
            counted: true,
            sending: None,
            flow: Flow::new(limits.flow_bytes_min),
        }
    }

    /// `match_index` as it counts towards a commit.
    pub(super) fn counted_match(&self) -> Index {
        if mutant!("count_quarantined_acks", self.counted, true) { self.match_index } else { Index::ZERO }
    }

    fn change(&mut self, mode: ProgressMode) {
        self.mode = mode;
        self.stream += 1;
        self.probing = false;
        self.in_flight.clear();
        self.in_flight_bytes = 0;
        self.sending = None;
    }

    pub(super) fn probe(&mut self, next_index: Index) {
        self.next_index = next_index.max(self.match_index.next());
        self.change(ProgressMode::Probe);
    }

    pub(super) fn replicate(&mut self) {
        self.change(ProgressMode::Replicate);
    }

    pub(super) fn send_snapshot(&mut self, meta: SnapshotMeta) {
        self.change(ProgressMode::Snapshot);
        self.sending = Some(Sending::new(meta));
    }

    /// The follower has restarted: what it acknowledged before no longer counts.
    pub(super) fn restarted(&mut self, epoch: Epoch) {
        self.epoch = epoch;
        self.former_match = self.former_match.max(self.match_index).max(self.lost);
        self.lost = Index::ZERO;
        mutant!("keep_match_after_restart", self.match_index = Index::ZERO);
        self.sent_commit = Index::ZERO;
        self.round = 0;
        self.disputes = false;
        let next_index = self.next_index;
        self.probe(next_index);
    }

    /// The follower's log is equal to the leader's up to `index`, and durable. Returns whether `match_index` has risen.
    pub(super) fn matched(&mut self, index: Index) -> bool {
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

    pub(super) fn sent(&mut self, last: Index, bytes: u64) {
        self.in_flight.push_back((last, bytes));
        self.in_flight_bytes += bytes;
        self.next_index = last.next();
    }

    pub(super) fn window_has_room(&mut self, messages: usize, bytes: u64) -> bool {
        let bytes_max = self.flow.bytes_max().min(bytes);
        let has_room = self.in_flight.len() < messages && self.in_flight_bytes < bytes_max;
        if !has_room {
            self.flow.is_full();
        }
        mutant!("unbounded_window", has_room, true)
    }

    /// Most bytes of entries in the next message.
    pub(super) fn message_bytes_max(&self, most: u64) -> u64 {
        most.min(self.flow.bytes_max().saturating_sub(self.in_flight_bytes))
    }

    pub(super) fn in_flight(&self) -> (usize, u64) {
        (self.in_flight.len(), self.in_flight_bytes)
    }

    pub(super) fn silent_ticks(&self, now: Ticks) -> Ticks {
        now.saturating_sub(self.last_contact_at)
    }
}
