//! The simulated network, which decides whether and when each message arrives.

mod addresses;
mod handshakes;
mod message_faults;
mod tap;

use self::addresses::Addresses;
use self::handshakes::Handshakes;
pub(super) use self::handshakes::{ClusterChange, PeerRecords};
pub(super) use self::message_faults::Hold;
use self::message_faults::MessageFaults;
use self::tap::Tap;
pub(crate) use self::tap::{MessageLabel, Received};
use super::context::Context;
use super::coverage::Situation;
use super::events::SimEvent;
use super::host::{Hosts, host_index, node_id};
use super::plan::{RunPlan, Stream};
use crate::raft::{Envelope, NodeId};
use crate::transport::faults::{DropReason, Fate, Faults, LinkRule, Links, Rules};

/// The interval at which every node dials its peers, in virtual microseconds.
const DIAL_INTERVAL_US: u64 = 500_000;

pub(super) struct Network {
    host_count: usize,
    base_delay_us: u64,
    /// The loss rate that every link has even when it is healthy, in parts per million.
    baseline_loss: u32,
    link_faults: Faults,
    message_faults: MessageFaults,
    /// The nodes' addresses, or `None` if no address changes in this run.
    addresses: Option<Addresses>,
    /// The handshake state, or `None` if every handshake in this run would succeed.
    handshakes: Option<Handshakes>,
    /// The traffic recorder of an external driver, if there is one.
    tap: Option<Tap>,
}

impl Network {
    pub(super) fn new(plan: &RunPlan) -> Self {
        let host_count = plan.all_nodes() as usize;
        let rules = Rules::new((0..host_count).map(node_id), plan.base_delay_us);
        Self {
            host_count,
            base_delay_us: plan.base_delay_us,
            baseline_loss: plan.baseline.loss_per_million,
            link_faults: Faults::new(plan.rng(Stream::Network).next_u64(), rules),
            message_faults: MessageFaults::new(plan),
            addresses: Addresses::new(plan),
            handshakes: None,
            tap: None,
        }
    }

    /// Schedules the delivery of a message, unless a fault drops it.
    pub(super) fn send(&mut self, ctx: &mut Context<'_>, hosts: &Hosts, mut envelope: Envelope) {
        let from = envelope.from;
        let to = envelope.to;
        let kind = envelope.message.kind();
        ctx.trace.add_to_fingerprint([from.0 << 32 | to.0, envelope.number, kind as u64]);
        if !self.try_connect(ctx, hosts, from, to) {
            return;
        }
        self.message_faults.save_for_replay(&envelope);
        let fate = self.link_faults.decide(from, to, kind, ctx.now_us());
        match self.link_faults.limit_bandwidth(from, to, envelope.message.cost_bytes(), ctx.now_us(), fate) {
            Fate::Drop { reason } => {
                if let Some(tap) = &mut self.tap {
                    tap.record_dropped(&envelope, ctx.now_us(), reason);
                }
                match reason {
                    DropReason::Cut | DropReason::Damage => {}
                    DropReason::CutKind => ctx.coverage.hit(Situation::KindCut),
                    DropReason::Loss => ctx.coverage.hit(Situation::MessageLost),
                }
                ctx.log(|| format!("{from} ⇥ {to} {}", envelope.message));
            }
            Fate::Deliver { due_us, again_us } => {
                ctx.log(|| &envelope);
                if self.tap.as_mut().is_some_and(|tap| tap.try_hold(&envelope)) {
                    return;
                }
                let due_us = self.message_faults.apply(ctx, &mut envelope, due_us);
                if let Some(tap) = &mut self.tap {
                    tap.record_sent(&envelope, ctx.now_us(), Some(due_us));
                }
                let receiver_incarnation = hosts[host_index(to)].incarnation();
                if let Some(again_us) = again_us {
                    ctx.coverage.hit(Situation::MessageDuplicated);
                    let envelope = envelope.clone();
                    ctx.schedule(
                        again_us.saturating_sub(ctx.now_us()),
                        SimEvent::Deliver { envelope, receiver_incarnation },
                    );
                }
                ctx.schedule(due_us.saturating_sub(ctx.now_us()), SimEvent::Deliver { envelope, receiver_incarnation });
            }
        }
    }

    /// Returns whether an arriving message reaches its node, performing a handshake if needed.
    pub(super) fn admit(&mut self, ctx: &mut Context<'_>, hosts: &Hosts, envelope: &Envelope) -> bool {
        let from = host_index(envelope.from);
        let to = host_index(envelope.to);
        let is_admitted = hosts[to].is_up()
            && self.handshakes.as_mut().is_none_or(|handshakes| handshakes.is_admitted(ctx, hosts, from, to));
        if is_admitted && let Some(tap) = &mut self.tap {
            tap.record_received(envelope);
        }
        is_admitted
    }

    /// Handles a node's start. Resets its list of peer addresses, and may replay recent messages to
    /// and from the node.
    pub(super) fn on_node_started(&mut self, ctx: &mut Context<'_>, host: usize) {
        if let Some(addresses) = &mut self.addresses {
            addresses.reset_peer_directory(host);
        }
        if !ctx.is_healing() {
            self.message_faults.replay_after_restart(ctx, host);
        }
    }

    pub(super) const fn message_faults(&mut self) -> &mut MessageFaults {
        &mut self.message_faults
    }

    /// Starts recording traffic for an external driver. `tap` and `tap_mut` panic before this call.
    pub(super) fn enable_tap(&mut self) {
        self.tap = Some(Tap::default());
    }

    pub(super) const fn tap(&self) -> &Tap {
        self.tap.as_ref().expect("the tap is enabled")
    }

    pub(super) const fn tap_mut(&mut self) -> &mut Tap {
        self.tap.as_mut().expect("the tap is enabled")
    }
}

// Link rules.
impl Network {
    pub(super) const fn rules(&self) -> &Rules {
        self.link_faults.rules()
    }

    pub(super) fn set_rules(&mut self, rules: Rules) {
        self.link_faults.set_rules(rules);
    }

    /// Returns link rules without any faults or message loss.
    pub(super) fn clean_rules(&self) -> Rules {
        Rules::new((0..self.host_count).map(node_id), self.base_delay_us)
    }

    /// Returns the link rules without faults. They contain only the baseline message loss, which
    /// lasts for the whole run.
    pub(super) fn baseline_rules(&self) -> Rules {
        let mut rules = self.clean_rules();
        self.apply_baseline_loss(&mut rules, &self.links(|_, _| true));
        rules
    }

    /// Returns the directed links whose sending and receiving hosts satisfy `is_selected`.
    pub(super) fn links(&self, is_selected: impl Fn(usize, usize) -> bool) -> Vec<(NodeId, NodeId)> {
        let count = self.host_count;
        let all = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
        all.filter(|(from, to)| from != to && is_selected(*from, *to))
            .map(|(from, to)| (node_id(from), node_id(to)))
            .collect()
    }

    pub(super) fn add_rule(&mut self, links: &[(NodeId, NodeId)], rule: LinkRule) {
        let mut rules = self.rules().clone();
        for &(from, to) in links {
            rules.set(Links::One { from, to }, rule);
        }
        self.set_rules(rules);
    }

    /// Ends all faults on the given directed links.
    pub(super) fn heal(&mut self, links: &[(NodeId, NodeId)]) {
        let mut rules = self.rules().clone();
        for &(from, to) in links {
            rules.heal(Links::One { from, to });
        }
        self.apply_baseline_loss(&mut rules, links);
        self.set_rules(rules);
    }

    pub(super) fn heal_all(&mut self) {
        self.set_rules(self.baseline_rules());
    }

    /// Applies the baseline message loss to the given links, which must have no other rules.
    fn apply_baseline_loss(&self, rules: &mut Rules, links: &[(NodeId, NodeId)]) {
        if self.baseline_loss > 0 {
            for (from, to) in links {
                let loss = LinkRule::Loss { per_million: self.baseline_loss };
                rules.set(Links::One { from: *from, to: *to }, loss);
            }
        }
    }
}

// Addresses and handshakes.
impl Network {
    /// Returns a node's listen address, or an empty string if the run does not model addresses.
    pub(super) fn address_of(&self, node: NodeId) -> String {
        self.addresses.as_ref().and_then(|addresses| addresses.listen_address(node)).unwrap_or_default()
    }

    /// Gives hosts new listen addresses. Returns false if the run does not model addresses.
    pub(super) fn move_hosts(&mut self, hosts: &[usize]) -> bool {
        let Some(addresses) = &mut self.addresses else { return false };
        addresses.move_hosts(hosts);
        true
    }

    pub(super) fn schedule_dialing(&self, ctx: &mut Context<'_>) {
        if self.addresses.is_some() {
            ctx.schedule(DIAL_INTERVAL_US, SimEvent::Dial);
        }
    }

    /// Makes every node dial the peers that it is not connected to.
    pub(super) fn dial_all(&mut self, ctx: &mut Context<'_>, hosts: &Hosts) {
        self.schedule_dialing(ctx);
        for (from, to) in self.links(|_, _| true) {
            self.try_connect(ctx, hosts, from, to);
        }
    }

    fn try_connect(&mut self, ctx: &mut Context<'_>, hosts: &Hosts, from: NodeId, to: NodeId) -> bool {
        let rules = self.link_faults.rules();
        self.addresses.as_mut().is_none_or(|addresses| addresses.try_connect(ctx, hosts, rules, from, to))
    }

    /// Starts simulating handshakes. Each refused handshake increments the coverage counter
    /// `refusal_situation`, if given.
    pub(super) fn enable_handshakes(&mut self, refusal_situation: Option<Situation>) {
        self.handshakes = Some(Handshakes::new(self.host_count, refusal_situation));
    }

    /// Returns the handshake state. Panics unless `enable_handshakes` was called.
    pub(super) const fn handshakes(&self) -> &Handshakes {
        self.handshakes.as_ref().expect("handshakes are enabled")
    }

    pub(super) const fn handshakes_mut(&mut self) -> &mut Handshakes {
        self.handshakes.as_mut().expect("handshakes are enabled")
    }

    pub(super) fn record_store_start(&mut self, host: usize) {
        if let Some(handshakes) = &mut self.handshakes {
            handshakes.record_start(host);
        }
    }

    pub(super) fn has_met_peers(&self, host: usize) -> bool {
        self.handshakes.as_ref().is_some_and(|handshakes| handshakes.has_met_peers(host))
    }

    /// Returns whether a node must stay out of the cluster because a peer has refused its store.
    pub(super) fn is_excluded(&self, host: usize) -> bool {
        self.handshakes.as_ref().is_some_and(|handshakes| handshakes.is_excluded(host))
    }
}
