//! Applies fault rules to messages in flight, then delays, delivers and counts them.
//!
//! Both the in-process network and the TCP transport send through a [`DelayLine`]. It asks
//! [`Faults`] for the fate of each message, and delivers the message immediately if it is due, or
//! else when cluster time reaches its due time. Nothing is delivered while the clock is stopped.
//!
//! A slow or missing receiver never delays a sender: its messages are dropped and counted. The
//! number of messages in flight on a link is bounded. Probes take the same path through a separate
//! queue, and are not counted as messages.

use std::collections::BTreeMap;
use std::collections::btree_map::OccupiedEntry;
use std::sync::{Mutex, MutexGuard};

use tokio::sync::Notify;

use super::clock::{ClusterClock, IDLE_SECOND_TIMEOUT_US};
use super::faults::{Fate, Faults, Rules};
use super::probes::{ClockReading, FAULTY_PROBE_INTERVAL, PROBE_INTERVAL_US, Probe};
use crate::model::sent::SentMessage;
use crate::raft::{Envelope, MessageKind, NodeId};
use crate::util::sync::lock;
use crate::util::time::{ClusterDuration, ClusterTime};

/// The destination of the messages and probes that leave a delay line.
pub(super) trait Receivers {
    /// Delivers a message to its receiver. Must not block.
    fn deliver(&mut self, envelope: Envelope) -> Result<(), Undelivered>;

    /// Delivers a message that was corrupted in transit. The receiver discards and counts it.
    fn deliver_corrupted(&mut self, envelope: Envelope);

    /// Returns the wall-clock time in microseconds since 1970, or `None` if all nodes share a
    /// clock.
    fn unix_us(&self) -> Option<u64>;

    /// Returns the link probes to send now. Links without injected faults are included only if
    /// `probe_all_links` is set.
    fn probes(&mut self, now: ClockReading, rules: &Rules, probe_all_links: bool) -> Vec<ProbeOnLink>;

    /// Delivers a probe to its receiver.
    fn deliver_probe(&mut self, probe: ProbeOnLink, now: ClockReading);
}

/// A probe with its sender and its receiver.
#[derive(Clone, Copy, Debug)]
pub(super) struct ProbeOnLink {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    pub(super) probe: Probe,
}

/// Why a message could not be delivered.
#[derive(Clone, Copy, Debug)]
pub(super) enum Undelivered {
    QueueFull,
    NoReceiver,
}

/// Counters for one message kind on one directed link. A message in flight is counted as sent, but
/// not yet as delivered or dropped. A duplicated message counts as delivered twice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    /// Messages accepted from the sender.
    pub sent: u64,
    /// Messages put into the receiver's queue.
    pub delivered: u64,
    /// Messages dropped by a fault rule.
    pub dropped_by_rule: u64,
    /// Messages dropped because the receiver's queue or the link was full.
    pub dropped_by_queue: u64,
    /// Messages dropped because the receiving node was not attached to the network.
    pub dropped_by_death: u64,
}

/// Statistics of one directed link. The arrays are indexed like [`MessageKind::ALL`].
#[derive(Clone, Copy, Debug, Default)]
struct LinkStats {
    counts: [Counts; MessageKind::ALL.len()],
    /// Messages dropped by a fault rule since the last call to [`Traffic::take_drops`].
    new_drops: [u64; MessageKind::ALL.len()],
    newest: [Option<SentMessage>; MessageKind::ALL.len()],
    in_flight: usize,
}

/// The mutable state of a delay line.
#[derive(Debug)]
pub(super) struct Traffic<R> {
    pub(super) receivers: R,
    faults: Faults,
    in_flight: DelayQueue<Envelope>,
    probes: DelayQueue<ProbeOnLink>,
    links: BTreeMap<(NodeId, NodeId), LinkStats>,
}

impl<R: Receivers> Traffic<R> {
    fn link(&mut self, envelope: &Envelope) -> &mut LinkStats {
        self.links.entry((envelope.from, envelope.to)).or_default()
    }

    fn counts(&mut self, envelope: &Envelope) -> &mut Counts {
        &mut self.link(envelope).counts[envelope.message.kind() as usize]
    }

    fn send(&mut self, envelope: Envelope, now: ClusterTime, is_stopped: bool, link_capacity: usize) {
        self.counts(&envelope).sent += 1;
        if self.faults.decide_corruption(envelope.from, envelope.to) {
            self.record_sent(&envelope, now, None);
            self.count_drop(&envelope);
            return self.receivers.deliver_corrupted(envelope);
        }
        let from = envelope.from;
        let to = envelope.to;
        let fate = self.faults.decide_intact(from, to, envelope.message.kind(), now.as_micros());
        match self.faults.limit_bandwidth(from, to, envelope.message.cost_bytes(), now.as_micros(), fate) {
            Fate::Drop { .. } => {
                self.record_sent(&envelope, now, None);
                self.count_drop(&envelope);
            }
            Fate::Deliver { due_us, again_us } => {
                let due = ClusterTime::from_micros(due_us);
                self.record_sent(&envelope, now, Some(due));
                let duplicate = again_us.map(|again_us| (ClusterTime::from_micros(again_us), envelope.clone()));
                for (due, envelope) in [(due, envelope)].into_iter().chain(duplicate) {
                    if due <= now && !is_stopped {
                        self.deliver(envelope);
                    } else {
                        self.delay(due, envelope, link_capacity);
                    }
                }
            }
        }
    }

    fn record_sent(&mut self, envelope: &Envelope, now: ClusterTime, due: Option<ClusterTime>) {
        let sent = SentMessage::new(envelope, now, due);
        self.link(envelope).newest[sent.kind as usize] = Some(sent);
    }

    fn count_drop(&mut self, envelope: &Envelope) {
        self.counts(envelope).dropped_by_rule += 1;
        self.link(envelope).new_drops[envelope.message.kind() as usize] += 1;
    }

    fn delay(&mut self, due: ClusterTime, envelope: Envelope, link_capacity: usize) {
        let link = self.link(&envelope);
        if link.in_flight >= link_capacity {
            self.counts(&envelope).dropped_by_queue += 1;
            return;
        }
        link.in_flight += 1;
        self.in_flight.push(due, envelope);
    }

    fn deliver(&mut self, envelope: Envelope) {
        let Envelope { from, to, .. } = envelope;
        let kind = envelope.message.kind();
        let delivered = self.receivers.deliver(envelope);
        let counts = &mut self.links.entry((from, to)).or_default().counts[kind as usize];
        match delivered {
            Ok(()) => counts.delivered += 1,
            Err(Undelivered::QueueFull) => counts.dropped_by_queue += 1,
            Err(Undelivered::NoReceiver) => counts.dropped_by_death += 1,
        }
    }

    fn deliver_due(&mut self, now: ClusterTime) {
        while let Some(envelope) = self.in_flight.pop_due(now) {
            self.link(&envelope).in_flight -= 1;
            self.deliver(envelope);
        }
        let unix_us = self.receivers.unix_us();
        while let Some(probe) = self.probes.pop_due(now) {
            self.receivers.deliver_probe(probe, ClockReading { now_us: now.as_micros(), unix_us });
        }
    }

    fn send_probes(&mut self, now: ClusterTime, probe_all_links: bool) {
        let reading = ClockReading { now_us: now.as_micros(), unix_us: self.receivers.unix_us() };
        for probe in self.receivers.probes(reading, self.faults.rules(), probe_all_links) {
            if let Fate::Deliver { due_us, again_us } = self.faults.decide_probe(probe.from, probe.to, now.as_micros())
            {
                self.probes.push(ClusterTime::from_micros(due_us), probe);
                if let Some(due_us) = again_us {
                    self.probes.push(ClusterTime::from_micros(due_us), probe);
                }
            }
        }
    }

    fn next_due(&self) -> Option<ClusterTime> {
        [self.in_flight.next_due(), self.probes.next_due()].into_iter().flatten().min()
    }

    /// Drops the in-flight messages that match `is_lost`, because their receiver is gone.
    pub(super) fn discard(&mut self, is_lost: impl Fn(&Envelope) -> bool) {
        for envelope in self.in_flight.extract(is_lost) {
            self.link(&envelope).in_flight -= 1;
            self.counts(&envelope).dropped_by_death += 1;
        }
    }

    /// Whether the fault rules allow an incoming message from another process. A blocked message is
    /// counted as dropped.
    pub(super) fn admits(&mut self, envelope: &Envelope) -> bool {
        let passes = self.faults.rules().passes(envelope.from, envelope.to, envelope.message.kind());
        if !passes {
            self.count_drop(envelope);
        }
        passes
    }

    pub(super) fn rules(&self) -> &Rules {
        self.faults.rules()
    }

    pub(super) fn set_rules(&mut self, rules: Rules) {
        self.faults.set_rules(rules);
    }

    /// Returns the number of messages in flight.
    #[cfg(test)]
    pub(super) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Returns the counters for messages of `kind` on the link from `from` to `to`.
    #[cfg(test)]
    pub(super) fn link_counts(&self, from: NodeId, to: NodeId, kind: MessageKind) -> Counts {
        self.links.get(&(from, to)).map_or_default(|link| link.counts[kind as usize])
    }

    /// Returns the sender, receiver and total counters of each link that has carried a message.
    pub(super) fn totals(&self) -> impl Iterator<Item = (NodeId, NodeId, Counts)> + '_ {
        let total = |link: &LinkStats| {
            link.counts.iter().fold(Counts::default(), |sum, kind| Counts {
                sent: sum.sent + kind.sent,
                delivered: sum.delivered + kind.delivered,
                dropped_by_rule: sum.dropped_by_rule + kind.dropped_by_rule,
                dropped_by_queue: sum.dropped_by_queue + kind.dropped_by_queue,
                dropped_by_death: sum.dropped_by_death + kind.dropped_by_death,
            })
        };
        self.links.iter().map(move |((from, to), link)| (*from, *to, total(link)))
    }

    /// Returns the newest message of each kind that `node` has sent on each link since `since`.
    pub(super) fn sent_by(&self, node: NodeId, since: ClusterTime) -> impl Iterator<Item = SentMessage> + '_ {
        let links = self.links.range((node, NodeId(0))..=(node, NodeId(u64::MAX)));
        let newest = links.flat_map(|(_, link)| link.newest.iter().flatten().copied());
        newest.filter(move |sent| sent.sent_at >= since)
    }

    /// Returns and resets the counts of messages dropped by fault rules, by sender, receiver and
    /// kind.
    pub(super) fn take_drops(&mut self) -> Vec<(NodeId, NodeId, MessageKind, u64)> {
        let mut drops = Vec::new();
        for ((from, to), link) in &mut self.links {
            for kind in MessageKind::ALL {
                let count = std::mem::take(&mut link.new_drops[kind as usize]);
                if count > 0 {
                    drops.push((*from, *to, kind, count));
                }
            }
        }
        drops
    }
}

/// Delivers messages to the receivers `R`, with delays measured in cluster time.
#[derive(Debug)]
pub(super) struct DelayLine<R> {
    clock: ClusterClock,
    /// The maximum number of messages in flight on one link.
    link_capacity: usize,
    traffic: Mutex<Traffic<R>>,
    /// Wakes [`Self::run`] when an item may be due before its current sleep ends.
    reschedule: Notify,
}

impl<R: Receivers> DelayLine<R> {
    pub(super) fn new(clock: ClusterClock, link_capacity: usize, faults: Faults, receivers: R) -> Self {
        let in_flight = DelayQueue::default();
        let probes = DelayQueue::default();
        let traffic = Traffic { receivers, faults, in_flight, probes, links: BTreeMap::new() };
        Self { clock, link_capacity, traffic: Mutex::new(traffic), reschedule: Notify::new() }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Traffic<R>> {
        lock(&self.traffic)
    }

    /// Sends a message, on the sender's thread.
    pub(super) fn send(&self, envelope: Envelope) {
        let mut traffic = self.lock();
        let (now, is_stopped) = self.clock.read();
        let due_before = traffic.next_due();
        if !is_stopped && due_before.is_some() {
            // Deliver overdue messages first. Otherwise the new message could overtake them when
            // the delivery task is running late.
            traffic.deliver_due(now);
        }
        traffic.send(envelope, now, is_stopped, self.link_capacity);
        let due = traffic.next_due();
        if due.is_some() && due != due_before {
            self.reschedule.notify_one();
        }
    }

    /// Sends probes and delivers due messages. Never returns.
    pub(super) async fn run(&self) {
        tokio::join!(self.delivery_loop(), self.probe_loop());
    }

    async fn probe_loop(&self) {
        let mut next_probe_at = self.clock.now();
        let mut probe_all_at = next_probe_at;
        loop {
            // On an idle node, send the probes when the node wakes up for a heartbeat. This saves a
            // separate wake-up and socket write.
            let is_idle = tokio::select! {
                biased;
                () = self.clock.idle_second() => true,
                () = self.clock.sleep_until(next_probe_at) => false,
            };
            let (now, is_stopped) = self.clock.read();
            if is_stopped {
                continue;
            }
            let probe_all_links = is_idle || now >= probe_all_at;
            if probe_all_links {
                probe_all_at = now
                    + ClusterDuration::from_micros(if is_idle { IDLE_SECOND_TIMEOUT_US } else { PROBE_INTERVAL_US });
            }
            let mut traffic = self.lock();
            traffic.send_probes(now, probe_all_links);
            if is_idle {
                traffic.deliver_due(now);
            }
            let is_clean = traffic.rules().is_clean();
            drop(traffic);
            self.reschedule.notify_one();
            next_probe_at = if is_clean { probe_all_at } else { probe_all_at.min(now + FAULTY_PROBE_INTERVAL) };
        }
    }

    async fn delivery_loop(&self) {
        loop {
            let due = self.lock().next_due();
            let Some(due) = due else {
                self.reschedule.notified().await;
                continue;
            };
            tokio::select! {
                () = self.clock.sleep_until(due) => {
                    let (now, is_stopped) = self.clock.read();
                    if !is_stopped {
                        self.lock().deliver_due(now);
                    }
                }
                () = self.reschedule.notified() => {}
            }
        }
    }
}

/// A queue ordered by due time. Items with equal due times leave in insertion order.
#[derive(Debug)]
struct DelayQueue<T> {
    /// The queued items, keyed by due time and then by insertion order.
    items: BTreeMap<(ClusterTime, u64), T>,
    pushed: u64,
}

impl<T> Default for DelayQueue<T> {
    fn default() -> Self {
        Self { items: BTreeMap::new(), pushed: 0 }
    }
}

impl<T> DelayQueue<T> {
    fn push(&mut self, due: ClusterTime, item: T) {
        self.pushed += 1;
        self.items.insert((due, self.pushed), item);
    }

    /// Removes and returns the next item, if it is due by `now`.
    fn pop_due(&mut self, now: ClusterTime) -> Option<T> {
        self.items.first_entry().filter(|first| first.key().0 <= now).map(OccupiedEntry::remove)
    }

    /// Returns the due time of the next item, in microseconds of cluster time.
    fn next_due(&self) -> Option<ClusterTime> {
        self.items.first_key_value().map(|((due, _), _)| *due)
    }

    /// Removes and returns all items that match the predicate.
    fn extract(&mut self, predicate: impl Fn(&T) -> bool) -> Vec<T> {
        self.items.extract_if(.., |_, item| predicate(item)).map(|(_, item)| item).collect()
    }

    #[cfg(test)]
    fn len(&self) -> usize {
        self.items.len()
    }
}
