//! Link probes, which measure round-trip time, loss and clock offset between nodes.
//!
//! Once a second, each node sends each peer a probe that reports which of the peer's probes have
//! arrived. While a fault delays, throttles, loses, duplicates or reorders messages on a link,
//! probes are sent much more often, to measure the fault's real effect.
//!
//! From one stream of probes in each direction, both sides learn the round-trip time, the loss in
//! each direction, and the offset between their clocks (as in NTP, RFC 5905 §8). No node waits for
//! a reply: a late or lost probe is itself a measurement.
//!
//! Probes pass through the fault rules like messages, but never reach the Raft core, so they do not
//! reset election timers or confirm a leader. The state per peer has a fixed size, and probes from
//! an earlier run of a node are ignored.
//!
//! A probe has a sequence number, the sender's clock, how many of the peer's last 32 probes
//! arrived, and the age of the latest. The clock offset is exact to within half a round trip. An
//! idle node sends its probe together with a heartbeat or a reply, and `raft-tui sim` sends none. A
//! fault that targets one message type spares probes. A real one-way failure appears in both
//! directions, because TCP needs both, whereas an injected cut does not.
//!
//! Without probes, a broken link between followers would be invisible until an election. A link is
//! reported only after four missed probes, to avoid false alarms during restarts.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::faults::Rules;
pub use crate::model::{ClockOffset, LinkMeasurements, ProbeCounts, ProbeLoss};
use crate::raft::NodeId;
use crate::util::time::{ClusterDuration, ClusterTime};

/// Cluster time between two probes to a peer, in microseconds.
pub(crate) const PROBE_INTERVAL_US: u64 = 1_000_000;

/// The cluster time between two bursts of probes on a link with injected faults.
pub(super) const FAULTY_PROBE_INTERVAL: ClusterDuration = ClusterDuration::from_millis(50);
/// The number of probes sent back to back. Reordering only shows if probes follow each other
/// closely.
const BURST_SIZE: usize = 4;

/// The number of recent probes whose send time is stored.
const SEND_HISTORY: u64 = 256;

/// The number of recent probes over which loss is measured.
const LOSS_WINDOW: u64 = 32;

/// How long a clock offset estimate is kept unless a better one arrives, in microseconds of cluster
/// time.
const CLOCK_ESTIMATE_TTL_US: u64 = 60_000_000;

/// A probe counts as late if it takes this much longer than the fastest recent probe. TCP waits at
/// least 200 ms before retransmitting, so every retransmitted probe counts as late.
const LATE_US: i64 = 150_000;

/// The number of recent probes that are checked for lateness.
const LATENESS_WINDOW: usize = 16;
/// An alarm is raised if this many of the last `LATENESS_WINDOW` probes are late.
const LATE_MIN: usize = 4;

/// A measurement packet that a node periodically sends to each peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    /// The time at which the sender began probing this peer. It changes when the sender restarts.
    pub start: u64,
    /// The probe's sequence number on this link, starting at 1.
    pub number: u64,
    /// The sender's wall-clock time in microseconds since 1970, or `None` if both nodes share a
    /// clock.
    #[serde(rename = "clock_us")]
    pub unix_us: Option<u64>,
    /// A summary of the probes that the sender has received from this probe's recipient.
    pub received: Option<ReceivedProbes>,
}

/// A summary of the probes that a node has received from a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceivedProbes {
    /// The time at which the peer began probing, copied from [`Probe::start`] of its newest probe.
    pub start: u64,
    pub number: u64,
    /// The time since the newest probe arrived, in microseconds of cluster time.
    pub ago_us: u64,
    pub lost: ProbeLoss,
}

/// A simultaneous reading of a node's cluster clock and wall clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClockReading {
    /// Cluster time in microseconds.
    pub now_us: u64,
    /// See [`Probe::unix_us`].
    pub unix_us: Option<u64>,
}

/// Returns the number of probes to send now on a link. If injected faults degrade the link without
/// cutting it, this is `BURST_SIZE`. Otherwise it is 1 if `probe_all_links` is set, and 0 if not.
pub(super) fn probes_due(rules: &Rules, from: NodeId, to: NodeId, probe_all_links: bool) -> usize {
    let is_degraded = rules.is_degraded(from, to) || rules.is_degraded(to, from);
    if is_degraded && !rules.is_cut(from, to) { BURST_SIZE } else { usize::from(probe_all_links) }
}

/// Tracks which recent probes have arrived from a peer since that peer last started.
#[derive(Clone, Copy, Debug)]
struct Arrivals {
    start: u64,
    first: u64,
    newest: u64,
    newest_at_us: u64,
    /// Bit `n` is set if the probe with sequence number `newest - n` has arrived.
    arrived_bits: u32,
}

impl Arrivals {
    fn add(&mut self, number: u64, now_us: u64, counts: &mut ProbeCounts) {
        if number > self.newest {
            counts.sent += number - self.newest;
            counts.arrived += 1;
            let newer_count = u32::try_from(number - self.newest).unwrap_or(u32::MAX);
            self.arrived_bits = self.arrived_bits.checked_shl(newer_count).unwrap_or(0) | 1;
            self.newest = number;
            self.newest_at_us = now_us;
            return;
        }
        let slot = u32::try_from(self.newest - number).ok().and_then(|age| 1_u32.checked_shl(age)).unwrap_or(0);
        if self.arrived_bits & slot != 0 {
            counts.duplicated += 1;
        } else if number > self.first {
            counts.arrived += 1;
            counts.reordered += 1;
        }
        self.arrived_bits |= slot;
    }

    /// Returns how many of the peer's recent probes have not arrived by `now_us`.
    fn lost(&self, now_us: u64) -> ProbeLoss {
        // If the peer has gone silent, count each missed probe interval as a lost probe. Allow half
        // an interval for a probe that is still in flight.
        let silent_us = now_us.saturating_sub(self.newest_at_us);
        let newer_count = silent_us.saturating_sub(PROBE_INTERVAL_US / 2) / PROBE_INTERVAL_US;
        let arrived = u32::try_from(newer_count)
            .ok()
            .and_then(|newer_count| self.arrived_bits.checked_shl(newer_count))
            .unwrap_or(0);
        let window = (self.newest - self.first + 1).saturating_add(newer_count).min(LOSS_WINDOW);
        ProbeLoss { lost: (window - u64::from(arrived.count_ones()).min(window)) as u8, total: window as u8 }
    }
}

/// The probing state that a node keeps for one peer.
#[derive(Debug)]
pub(super) struct Prober {
    start: u64,
    /// The sequence number of the last probe that was sent.
    last_sent: u64,
    /// A ring buffer of recent send times, indexed by sequence number.
    sent_us: [u64; SEND_HISTORY as usize],
    due_since_us: u64,
    arrivals: Option<Arrivals>,
    /// The sequence number of the last outgoing probe for which a round-trip time was measured.
    last_acked: u64,
    lost_to: ProbeLoss,
    round_trip_us: Option<u64>,
    fastest_round_trip_us: u64,
    late_round_trips: u64,
    /// Whether an injected fault affects the link.
    is_faulty: bool,
    clock: Option<(ClockOffset, u64)>,
    counts: ProbeCounts,
    /// For each recent probe, the local arrival time minus the sender's departure time. The clocks
    /// differ, so only differences between these values are meaningful.
    transits_us: VecDeque<i64>,
}

impl Default for Prober {
    fn default() -> Self {
        Self {
            start: 0,
            last_sent: 0,
            sent_us: [0; SEND_HISTORY as usize],
            due_since_us: 0,
            arrivals: None,
            last_acked: 0,
            lost_to: ProbeLoss::default(),
            round_trip_us: None,
            fastest_round_trip_us: u64::MAX,
            late_round_trips: 0,
            is_faulty: false,
            clock: None,
            counts: ProbeCounts::default(),
            transits_us: VecDeque::new(),
        }
    }
}

impl Prober {
    /// Returns the next probe to send. Call this about every [`PROBE_INTERVAL_US`]. `is_cut` means
    /// that a local fault rule drops everything from the peer.
    pub(super) fn next_probe(&mut self, now: ClockReading, is_cut: bool) -> Probe {
        let slot = |number: u64| (number % SEND_HISTORY) as usize;
        let last_us = self.sent_us[slot(self.last_sent)];
        // If this node was paused, the missing probes are not the peer's fault.
        let was_paused = now.now_us.saturating_sub(last_us) > 3 * PROBE_INTERVAL_US;
        if self.last_sent == 0 {
            self.start = now.unix_us.unwrap_or(now.now_us);
        }
        if self.last_sent == 0 || is_cut || was_paused {
            self.due_since_us = now.now_us;
        }
        // Injected faults delay probes on purpose, which must not raise an alarm. So discard the
        // measured transit times if the link has such a fault. A short gap between probes implies
        // one, because only faulty links are probed that often.
        self.is_faulty = is_cut || now.now_us.saturating_sub(last_us) < PROBE_INTERVAL_US / 2;
        if self.is_faulty {
            self.transits_us.clear();
        }
        self.last_sent += 1;
        self.sent_us[slot(self.last_sent)] = now.now_us;
        let ack = |arrivals: Arrivals| ReceivedProbes {
            start: arrivals.start,
            number: arrivals.newest,
            ago_us: now.now_us.saturating_sub(arrivals.newest_at_us),
            lost: arrivals.lost(now.now_us),
        };
        Probe { start: self.start, number: self.last_sent, unix_us: now.unix_us, received: self.arrivals.map(ack) }
    }

    /// Counts the size of a Raft message received from the peer.
    pub(super) fn receive_message(&mut self, bytes: u64) {
        self.counts.message_bytes += bytes;
    }

    /// Records a probe received from the peer.
    pub(super) fn receive(&mut self, probe: Probe, now: ClockReading) {
        let Probe { start, number, .. } = probe;
        self.record_transit(probe, now);
        match &mut self.arrivals {
            Some(arrivals) if arrivals.start == start => arrivals.add(number, now.now_us, &mut self.counts),
            arrivals => {
                let newest_at_us = now.now_us;
                self.counts.sent += 1;
                self.counts.arrived += 1;
                *arrivals = Some(Arrivals { start, first: number, newest: number, newest_at_us, arrived_bits: 1 });
            }
        }
        let ack = probe.received.filter(|ack| ack.start == self.start && ack.number <= self.last_sent);
        if let Some(ack) = ack {
            self.record_round_trip(ack, probe.unix_us, now);
        } else {
            // The peer has received none of our probes. Count them all as lost, except the newest,
            // which may still be in flight.
            let sent = self.last_sent.saturating_sub(1).min(LOSS_WINDOW) as u8;
            self.lost_to = ProbeLoss { lost: sent, total: sent };
        }
    }

    fn record_transit(&mut self, probe: Probe, now: ClockReading) {
        let Some((theirs, ours)) = probe.unix_us.zip(now.unix_us) else { return };
        let transit_us = ours.cast_signed().saturating_sub(theirs.cast_signed());
        // Probes that arrive together were all held up by the same stall. Record only the first, so
        // that the stall counts once.
        if self
            .arrivals
            .is_some_and(|arrivals| now.now_us.saturating_sub(arrivals.newest_at_us) < PROBE_INTERVAL_US / 20)
        {
            return;
        }
        if self.transits_us.len() == LATENESS_WINDOW {
            self.transits_us.pop_front();
        }
        self.transits_us.push_back(transit_us);
    }

    /// If probes are often late, returns the number of late probes and the sample size. TCP
    /// retransmits lost packets, so late probes are the only sign of packet loss.
    pub(super) fn frequent_lateness(&self) -> Option<(usize, usize)> {
        let quickest_us = self.transits_us.iter().min()?;
        let is_late = |us: &i64| us.saturating_sub(*quickest_us) >= LATE_US;
        // Count the jumps in transit time, to distinguish packet loss from a clock adjustment. Both
        // make many probes look late, but a clock adjustment causes only one jump.
        let pairs = self.transits_us.iter().zip(self.transits_us.iter().skip(1));
        let jumps = pairs.filter(|(one, next)| one.abs_diff(**next) >= LATE_US.unsigned_abs()).count();
        let late = self.transits_us.iter().filter(|us| is_late(us)).count();
        (late.min(jumps) >= LATE_MIN).then_some((late, self.transits_us.len()))
    }

    /// Returns how many round trips took much longer than the fastest, without an injected fault.
    pub(super) const fn late_round_trips(&self) -> u64 {
        self.late_round_trips
    }

    fn record_round_trip(&mut self, ack: ReceivedProbes, clock_us: Option<u64>, now: ClockReading) {
        self.lost_to = ack.lost;
        if ack.number <= self.last_acked || self.last_sent - ack.number >= SEND_HISTORY {
            return;
        }
        self.last_acked = ack.number;
        let sent_us = self.sent_us[(ack.number % SEND_HISTORY) as usize];
        let round_trip_us = now.now_us.saturating_sub(sent_us).saturating_sub(ack.ago_us);
        self.round_trip_us = Some(round_trip_us);
        self.counts.round_trips += 1;
        self.counts.round_trips_us += round_trip_us;
        self.fastest_round_trip_us = self.fastest_round_trip_us.min(round_trip_us);
        if !self.is_faulty && round_trip_us - self.fastest_round_trip_us >= LATE_US.unsigned_abs() {
            self.late_round_trips += 1;
        }
        let Some((theirs, ours)) = clock_us.zip(now.unix_us) else { return };
        let error_us = round_trip_us / 2;
        let ahead_us = theirs.saturating_add(error_us).cast_signed().saturating_sub(ours.cast_signed());
        let is_old = |at_us: u64| now.now_us.saturating_sub(at_us) > CLOCK_ESTIMATE_TTL_US;
        // A shorter round trip gives a more accurate clock offset. Keep the most accurate estimate
        // until it gets too old.
        if self.clock.is_none_or(|(best, at_us)| error_us <= best.error_us || is_old(at_us)) {
            self.clock = Some((ClockOffset { ahead_us, error_us }, now.now_us));
        }
    }

    /// Returns the measurements at `now_us`, or `None` if no probe has been sent yet.
    pub(super) fn measurements(&self, peer: NodeId, now_us: u64) -> Option<LinkMeasurements> {
        (self.last_sent > 0).then(|| LinkMeasurements {
            peer,
            due_since: ClusterTime::from_micros(self.due_since_us),
            last_received: self.arrivals.map(|arrivals| ClusterTime::from_micros(arrivals.newest_at_us)),
            lost_from: self.arrivals.map_or_default(|arrivals| arrivals.lost(now_us)),
            lost_to: self.lost_to,
            round_trip: self.round_trip_us.map(ClusterDuration::from_micros),
            clock: self.clock.map(|(clock, _)| clock),
            counts: self.counts,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(2);
    const SECOND: u64 = PROBE_INTERVAL_US;
    /// The one-way delays from the first node to the second, and back.
    const DELAYS_US: (u64, u64) = (3_000, 5_000);

    /// Two nodes that probe each other. The second node's clock is 5 s ahead.
    #[derive(Default)]
    struct Pair {
        one: Prober,
        other: Prober,
        now_us: u64,
    }

    fn reading(now_us: u64, ahead_us: u64) -> ClockReading {
        ClockReading { now_us, unix_us: Some(1_000_000 * SECOND + now_us + ahead_us) }
    }

    impl Pair {
        /// Exchanges probes for `seconds` seconds. The two predicates decide which probes arrive in
        /// each direction.
        fn run(
            &mut self,
            seconds: u64,
            delivers_forward: impl Fn(u64) -> bool,
            delivers_backward: impl Fn(u64) -> bool,
        ) {
            for second in 0..seconds {
                self.now_us += SECOND;
                let now_us = self.now_us;
                let ours = self.one.next_probe(reading(now_us, 0), false);
                let theirs = self.other.next_probe(reading(now_us + 300_000, 5 * SECOND), false);
                if delivers_forward(second) {
                    self.other.receive(ours, reading(now_us + DELAYS_US.0, 5 * SECOND));
                }
                if delivers_backward(second) {
                    self.one.receive(theirs, reading(now_us + 300_000 + DELAYS_US.1, 0));
                }
            }
        }

        fn measure(&self) -> (LinkMeasurements, LinkMeasurements) {
            let now_us = self.now_us + SECOND / 2;
            let measure = |prober: &Prober| prober.measurements(PEER, now_us).expect("probing should have begun");
            (measure(&self.one), measure(&self.other))
        }
    }

    #[test]
    fn probes_measure_round_trip_time_and_clock_offset() {
        let mut pair = Pair::default();
        pair.run(10, |_| true, |_| true);
        let (one, other) = pair.measure();
        assert_eq!(one.round_trip, Some(ClusterDuration::from_micros(DELAYS_US.0 + DELAYS_US.1)));
        assert_eq!(other.round_trip, Some(ClusterDuration::from_micros(DELAYS_US.0 + DELAYS_US.1)));
        let ours = one.clock.unwrap();
        let theirs = other.clock.unwrap();
        assert!((ours.ahead_us - 5_000_000).unsigned_abs() <= ours.error_us, "{ours:?}");
        assert!((theirs.ahead_us + 5_000_000).unsigned_abs() <= theirs.error_us, "{theirs:?}");
        // `lost_to` covers only 9 probes. It is reported by the peer, whose last report was sent
        // before our 10th probe arrived.
        assert_eq!((one.lost_from, one.lost_to), (ProbeLoss { lost: 0, total: 10 }, ProbeLoss { lost: 0, total: 9 }));
    }

    #[test]
    fn probe_loss_is_counted_per_direction() {
        let mut pair = Pair::default();
        pair.run(64, |second| second % 4 != 1, |_| true);
        let (one, other) = pair.measure();
        assert_eq!((one.lost_from, one.lost_to), (ProbeLoss { lost: 0, total: 32 }, ProbeLoss { lost: 8, total: 32 }));
        assert_eq!(
            (other.lost_from, other.lost_to),
            (ProbeLoss { lost: 8, total: 32 }, ProbeLoss { lost: 0, total: 32 })
        );
    }

    #[test]
    fn prober_counts_lost_duplicated_and_reordered_probes() {
        let mut prober = Prober::default();
        // Probe 4 is lost, probe 7 overtakes probe 6, and probe 8 arrives twice.
        for number in [1, 2, 3, 5, 7, 6, 8, 8, 9] {
            prober.receive(Probe { start: 1, number, unix_us: None, received: None }, reading(number, 0));
        }
        let counts = prober.counts;
        assert_eq!((counts.sent, counts.arrived, counts.duplicated, counts.reordered), (9, 8, 1, 1));
    }

    #[test]
    fn pauses_and_clock_jumps_do_not_trigger_late_probe_alarm() {
        let late = |delay_us: &dyn Fn(u64) -> u64, ahead_us: &dyn Fn(u64) -> u64| {
            let mut prober = Prober::default();
            for number in 1..=16 {
                let probe = Probe { start: 1, number, unix_us: reading(number * SECOND, 0).unix_us, received: None };
                prober.receive(probe, reading(number * SECOND + delay_us(number), ahead_us(number)));
            }
            prober.frequent_lateness()
        };
        assert_eq!(late(&|number| if number % 3 == 0 { 210_000 } else { 900 }, &|_| 0), Some((5, 16)));
        assert_eq!(late(&|number| if (4..12).contains(&number) { (12 - number) * SECOND } else { 0 }, &|_| 0), None);
        assert_eq!(late(&|_| 900, &|number| if number > 6 { 30 * SECOND } else { 0 }), None);
    }

    #[test]
    fn round_trip_is_late_only_if_it_takes_much_longer_than_the_fastest() {
        let mut prober = Prober::default();
        for (number, took_us) in (1..).zip([200_000, 201_000, 410_000, 300_000, 600_000]) {
            let sent = prober.next_probe(reading(number * SECOND, 0), false);
            let ack = ReceivedProbes { start: sent.start, number, ago_us: 0, lost: ProbeLoss::default() };
            let reply = Probe { start: 1, number, unix_us: None, received: Some(ack) };
            prober.receive(reply, reading(number * SECOND + took_us, 0));
        }
        assert_eq!(prober.late_round_trips(), 2);
    }

    #[test]
    fn probes_reveal_one_way_link_failure_to_both_nodes() {
        let mut pair = Pair::default();
        pair.run(5, |_| true, |_| true);
        pair.run(40, |_| false, |_| true);
        let (one, other) = pair.measure();
        assert!(one.last_received > Some(ClusterTime::from_micros(44 * SECOND)), "{one:?}");
        assert_eq!(one.lost_to, ProbeLoss { lost: 32, total: 32 });
        assert_eq!(other.last_received, Some(ClusterTime::from_micros(5 * SECOND + DELAYS_US.0)));
        assert_eq!(other.lost_from, ProbeLoss { lost: 32, total: 32 });
        // Restart the peer. It acknowledges no probes, so the first node counts all of its probes
        // as lost.
        pair.other = Prober::default();
        pair.run(3, |_| false, |_| true);
        let (one, other) = pair.measure();
        assert_eq!((one.lost_to.lost, other.last_received), (32, None));
    }

    #[test]
    fn peer_silence_is_measured_afresh_after_local_process_pause() {
        let mut pair = Pair::default();
        pair.run(5, |_| true, |_| true);
        assert_eq!(pair.measure().0.due_since, ClusterTime::from_micros(SECOND));
        // The node is paused for a minute.
        pair.now_us += 60 * SECOND;
        pair.run(1, |_| false, |_| false);
        assert_eq!(pair.measure().0.due_since, ClusterTime::from_micros(66 * SECOND));
        pair.one.next_probe(reading(67 * SECOND, 0), true);
        assert_eq!(pair.measure().0.due_since, ClusterTime::from_micros(67 * SECOND));
    }
}
