//! The in-memory network of a cluster that runs in a single process.
//!
//! Each attached node has an inbox, which a `DelayLine` delivers to. Messages in flight to a node
//! are lost when it is detached, even if it is attached again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;

use super::Link;
use super::clock::ClusterClock;
pub(crate) use super::delay_line::Counts;
use super::delay_line::{DelayLine, ProbeOnLink, Receivers, Undelivered};
use super::faults::{Faults, Rules};
use super::probes::{ClockReading, LinkMeasurements, Prober, probes_due};
use crate::model::sent::{SENT_RETENTION, SentMessage};
use crate::raft::{Conditions, Envelope, MessageKind, NodeId};

/// The default capacity of a node's inbox and of each link, in messages.
pub(crate) const QUEUE_CAPACITY: usize = 4_096;

#[derive(Debug)]
struct Port {
    inbox: mpsc::Sender<Envelope>,
    /// The node's `Link` holds a weak reference to this value, and can send only while the value
    /// exists.
    _attached: Arc<()>,
    probers: BTreeMap<NodeId, Prober>,
    /// The number of messages that arrived corrupted.
    damaged: u64,
}

type Ports = BTreeMap<NodeId, Port>;

impl Receivers for Ports {
    fn deliver(&mut self, envelope: Envelope) -> Result<(), Undelivered> {
        let port = self.get_mut(&envelope.to).ok_or(Undelivered::NoReceiver)?;
        port.probers.entry(envelope.from).or_default().receive_message(envelope.message.cost_bytes());
        port.inbox.try_send(envelope).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => Undelivered::QueueFull,
            mpsc::error::TrySendError::Closed(_) => Undelivered::NoReceiver,
        })
    }

    /// The in-memory network does not serialize messages, so there are no bytes to corrupt. The
    /// message is just counted and dropped.
    fn deliver_corrupted(&mut self, envelope: Envelope) {
        if let Some(port) = self.get_mut(&envelope.to) {
            port.damaged += 1;
        }
    }

    fn unix_us(&self) -> Option<u64> {
        None
    }

    fn probes(&mut self, now: ClockReading, rules: &Rules, probe_all_links: bool) -> Vec<ProbeOnLink> {
        let nodes: BTreeSet<_> = rules.members().chain(self.keys().copied()).collect();
        let mut probes = Vec::new();
        for (from, port) in self {
            for to in nodes.iter().copied().filter(|to| to != from) {
                for _ in 0..probes_due(rules, *from, to, probe_all_links) {
                    let probe = port.probers.entry(to).or_default().next_probe(now, rules.is_cut(to, *from));
                    probes.push(ProbeOnLink { from: *from, to, probe });
                }
            }
        }
        probes
    }

    fn deliver_probe(&mut self, ProbeOnLink { from, to, probe }: ProbeOnLink, now: ClockReading) {
        if let Some(port) = self.get_mut(&to) {
            port.probers.entry(from).or_default().receive(probe, now);
        }
    }
}

/// The state shared by all handles to a mesh. Dropping it aborts `delivery_task`.
#[derive(Debug)]
struct Shared {
    delay_line: Arc<DelayLine<Ports>>,
    clock: ClusterClock,
    capacity: usize,
    delivery_task: AbortHandle,
    conditions: watch::Sender<Conditions>,
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.delivery_task.abort();
    }
}

/// A handle to the in-memory network. Clones share the network, which stops when the last one is
/// dropped.
#[derive(Clone, Debug)]
pub(crate) struct Mesh {
    shared: Arc<Shared>,
}

impl Mesh {
    /// Creates a network without nodes. `seed` determines how the fault rules affect each message.
    /// Queues hold `capacity` messages (usually [`QUEUE_CAPACITY`]). Must be called within a tokio
    /// runtime.
    pub(crate) fn new(clock: ClusterClock, seed: u64, rules: Rules, capacity: usize) -> Self {
        let delay_line = Arc::new(DelayLine::new(clock.clone(), capacity, Faults::new(seed, rules), Ports::new()));
        let delivery_task = tokio::spawn({
            let delay_line = Arc::clone(&delay_line);
            async move { delay_line.run().await }
        });
        Self {
            shared: Arc::new(Shared {
                delay_line,
                clock,
                capacity,
                delivery_task: delivery_task.abort_handle(),
                conditions: watch::Sender::default(),
            }),
        }
    }

    /// Connects `node` to the network, replacing any earlier connection.
    pub(crate) fn attach(&self, node: NodeId) -> Link {
        let (inbox, incoming) = mpsc::channel(self.shared.capacity);
        let attached = Arc::new(());
        let mesh = Arc::downgrade(&self.shared);
        let is_attached = Arc::downgrade(&attached);
        self.set_port(node, Some(Port { inbox, _attached: attached, probers: BTreeMap::new(), damaged: 0 }));
        let outgoing = Box::new(move |envelope| {
            if let Some(mesh) = mesh.upgrade().filter(|_| is_attached.strong_count() > 0) {
                mesh.delay_line.send(envelope);
            }
        });
        Link { outgoing, incoming, is_excluded: Arc::default(), conditions: self.shared.conditions.clone() }
    }

    /// Disconnects `node`. Messages in flight to the node are lost, and so are messages that it
    /// sends afterwards.
    pub(crate) fn detach(&self, node: NodeId) {
        self.set_port(node, None);
    }

    fn set_port(&self, node: NodeId, port: Option<Port>) {
        let mut traffic = self.shared.delay_line.lock();
        traffic.discard(|envelope| envelope.to == node);
        match port {
            Some(port) => traffic.receivers.insert(node, port),
            None => traffic.receivers.remove(&node),
        };
    }

    /// Returns the current fault rules.
    pub(crate) fn rules(&self) -> Rules {
        self.shared.delay_line.lock().rules().clone()
    }

    /// Replaces the rules, for messages sent from now on.
    pub(crate) fn set_rules(&self, rules: Rules) {
        self.shared.delay_line.lock().set_rules(rules);
    }

    /// Returns the number of messages in flight.
    #[cfg(test)]
    pub(crate) fn in_flight(&self) -> usize {
        self.shared.delay_line.lock().in_flight()
    }

    /// Returns the counters for messages of `kind` on the link from `from` to `to`.
    #[cfg(test)]
    pub(crate) fn counts(&self, from: NodeId, to: NodeId, kind: MessageKind) -> Counts {
        self.shared.delay_line.lock().link_counts(from, to, kind)
    }

    /// Returns the sender, receiver and total counters of each link of `node` that has been used.
    pub(crate) fn totals_of(&self, node: NodeId) -> Vec<(NodeId, NodeId, Counts)> {
        self.shared.delay_line.lock().totals().filter(|(from, to, _)| *from == node || *to == node).collect()
    }

    /// Returns the number of corrupted messages that a node has received since it was attached.
    pub(crate) fn damaged(&self, node: NodeId) -> u64 {
        self.shared.delay_line.lock().receivers.get(&node).map_or(0, |port| port.damaged)
    }

    /// Returns a node's link measurements for each peer. The list is empty if the node is detached.
    pub(crate) fn link_measurements(&self, node: NodeId) -> Vec<LinkMeasurements> {
        let now_us = self.shared.clock.now().as_micros();
        let traffic = self.shared.delay_line.lock();
        let probers = traffic.receivers.get(&node).map(|port| &port.probers);
        probers.into_iter().flatten().filter_map(|(peer, prober)| prober.measurements(*peer, now_us)).collect()
    }

    /// Returns the newest message of each kind that a node has recently sent on each link.
    pub(crate) fn sent(&self, node: NodeId) -> Vec<SentMessage> {
        let since = self.shared.clock.now().saturating_sub(SENT_RETENTION);
        self.shared.delay_line.lock().sent_by(node, since).collect()
    }

    /// Returns and resets the counts of messages dropped by fault rules, by sender, receiver and
    /// kind.
    pub(crate) fn take_drops(&self) -> Vec<(NodeId, NodeId, MessageKind, u64)> {
        self.shared.delay_line.lock().take_drops()
    }
}
