//! The network of a cluster that lives in one process.
//!
//! Each attached node has a queue; a `DelayLine` carries messages into it.
//!
//! Kept true: what was under way to a node that was detached is lost, also when the node is attached again.
//! Not here: delays and drops (`delay_line.rs`), what faults mean (`faults.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use super::Link;
use super::clock::ClusterClock;
pub use super::delay_line::Counts;
use super::delay_line::{DelayLine, ProbeOnLink, Receivers, Undelivered};
use super::faults::{Faults, Rules};
use super::probes::{ClockReading, Probed, Prober, due};
use super::sent::{REMEMBERED_US, SentMessage};
use crate::raft::{Envelope, Epoch, MessageKind, NodeId};

/// How many messages fit into the queue of a node, and how many may be under way on one link.
pub const QUEUE_CAPACITY: usize = 4_096;

#[derive(Debug)]
struct Port {
    epoch: Epoch,
    inbox: mpsc::Sender<Envelope>,
    /// The node can send as long as this is here.
    _attached: Arc<()>,
    probers: BTreeMap<NodeId, Prober>,
    /// Messages that arrived damaged.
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

    /// There are no bytes that could be damaged: it is as if they had been.
    fn deliver_damaged(&mut self, envelope: Envelope) {
        if let Some(port) = self.get_mut(&envelope.to) {
            port.damaged += 1;
        }
    }

    fn clock_us(&self) -> Option<u64> {
        None
    }

    fn probes(&mut self, now: ClockReading, rules: &Rules, everywhere: bool) -> Vec<ProbeOnLink> {
        let all: BTreeSet<_> = rules.members().chain(self.keys().copied()).collect();
        let mut probes = Vec::new();
        for (from, port) in self {
            for to in all.iter().copied().filter(|to| to != from) {
                for _ in 0..due(rules, *from, to, everywhere) {
                    let probe = port.probers.entry(to).or_default().next(now, rules.is_cut(to, *from));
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

/// Ends the mesh's task when the last handle is dropped.
#[derive(Debug)]
struct Shared {
    line: Arc<DelayLine<Ports>>,
    clock: ClusterClock,
    capacity: usize,
    carrier: AbortHandle,
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.carrier.abort();
    }
}

/// A handle to the network; clones are handles to the same. It ends with the last of them.
#[derive(Clone, Debug)]
pub struct Mesh {
    shared: Arc<Shared>,
}

impl Mesh {
    /// A network without nodes, under these rules; `seed` decides what they do to each message. Queues hold `capacity`
    /// messages (usually [`QUEUE_CAPACITY`]). Must be called within a tokio runtime.
    #[must_use]
    pub fn new(clock: ClusterClock, seed: u64, rules: Rules, capacity: usize) -> Self {
        let line = Arc::new(DelayLine::new(clock.clone(), capacity, Faults::new(seed, rules), Ports::new()));
        let carrier = tokio::spawn({
            let line = Arc::clone(&line);
            async move { line.run().await }
        });
        Self { shared: Arc::new(Shared { line, clock, capacity, carrier: carrier.abort_handle() }) }
    }

    /// Connects `node`, which runs in `epoch`, to the network. If it was attached before, it is detached first.
    pub fn attach(&self, node: NodeId, epoch: Epoch) -> Link {
        let (inbox, incoming) = mpsc::channel(self.shared.capacity);
        let attached = Arc::new(());
        let (mesh, is_attached) = (Arc::downgrade(&self.shared), Arc::downgrade(&attached));
        self.replace(node, Some(Port { epoch, inbox, _attached: attached, probers: BTreeMap::new(), damaged: 0 }));
        let outgoing = Box::new(move |envelope| {
            if let Some(mesh) = mesh.upgrade().filter(|_| is_attached.strong_count() > 0) {
                mesh.line.send(envelope);
            }
        });
        Link { outgoing, incoming, is_excluded: Arc::default() }
    }

    /// Disconnects `node`: what it sends from now on is lost, and so is what is under way to it.
    pub fn detach(&self, node: NodeId) {
        self.replace(node, None);
    }

    fn replace(&self, node: NodeId, port: Option<Port>) {
        let mut traffic = self.shared.line.lock();
        traffic.discard(|envelope| envelope.to == node);
        match port {
            Some(port) => traffic.receivers.insert(node, port),
            None => traffic.receivers.remove(&node),
        };
    }

    /// The attached nodes, each with the epoch in which it runs.
    #[must_use]
    pub fn attached(&self) -> Vec<(NodeId, Epoch)> {
        self.shared.line.lock().receivers.iter().map(|(node, port)| (*node, port.epoch)).collect()
    }

    /// The rules in force.
    #[must_use]
    pub fn rules(&self) -> Rules {
        self.shared.line.lock().rules().clone()
    }

    /// Replaces the rules, for messages sent from now on.
    pub fn set_rules(&self, rules: Rules) {
        self.shared.line.lock().set_rules(rules);
    }

    /// How many messages are under way.
    #[must_use]
    pub fn under_way(&self) -> usize {
        self.shared.line.lock().under_way()
    }

    /// What became of the messages of `kind` from `from` to `to`.
    #[must_use]
    pub fn counts(&self, from: NodeId, to: NodeId, kind: MessageKind) -> Counts {
        self.shared.line.lock().counts_of(from, to, kind)
    }

    /// What became of all messages on each link that has carried any, by sender and receiver.
    #[must_use]
    pub fn totals(&self) -> Vec<(NodeId, NodeId, Counts)> {
        self.shared.line.lock().totals().collect()
    }

    /// Messages that reached a node damaged since it was attached.
    #[must_use]
    pub fn damaged(&self, node: NodeId) -> u64 {
        self.shared.line.lock().receivers.get(&node).map_or(0, |port| port.damaged)
    }

    /// What a node has measured of the links between it and each other node; nothing while it is not attached.
    #[must_use]
    pub fn probed(&self, node: NodeId) -> Vec<Probed> {
        let now_us = self.shared.clock.now_us();
        let traffic = self.shared.line.lock();
        let probers = traffic.receivers.get(&node).map(|port| &port.probers);
        probers.into_iter().flatten().filter_map(|(peer, prober)| prober.view(*peer, now_us)).collect()
    }

    /// What a node has sent just now: of each kind the newest message on each link.
    #[must_use]
    pub fn sent(&self, node: NodeId) -> Vec<SentMessage> {
        let since_us = self.shared.clock.now_us().saturating_sub(REMEMBERED_US);
        self.shared.line.lock().sent_by(node, since_us).collect()
    }

    /// Messages dropped by a rule since this was called last, by sender, receiver and kind.
    pub fn take_drops(&self) -> Vec<(NodeId, NodeId, MessageKind, u64)> {
        self.shared.line.lock().take_drops()
    }
}
