//! Injects the planned faults, and ends each one when its duration has elapsed.
//!
//! A majority of the disks stays undamaged at all times, so an intact copy of every committed entry
//! remains. The exception is a plan with `beyond_model` set.

use super::operator::{change_members, readdress};
use super::{Companions, FaultKind, NodeFault, PlannedFault, Trigger, Victim};
use crate::node::{Node, NodeInput};
use crate::raft::{EventKind, MessageKind, NodeId};
use crate::sim::context::Context;
use crate::sim::coverage::Situation;
use crate::sim::events::{Action, SimEvent};
use crate::sim::host::{Hosts, PlannedCrash, host_index, node_id};
use crate::sim::network::{Hold, Network};
use crate::transport::faults::LinkRule;

/// The action that ends a fault.
#[derive(Clone, Debug)]
pub(in crate::sim) enum Heal {
    Links(Vec<(NodeId, NodeId)>),
    Resume { host: usize, incarnation: u64 },
    Clock { host: usize },
    Disk { host: usize },
    Machine { host: usize },
}

/// The fault injector.
#[derive(Default)]
pub(in crate::sim) struct Nemesis {
    /// The faults that are waiting for a protocol event, as indexes into the plan's fault list.
    waiting: Vec<usize>,
    /// The number of calls to `cancel_heals`. A heal is ignored if this number has changed since
    /// the heal was scheduled.
    generation: u64,
    injected: u64,
}

impl Nemesis {
    /// Returns the number of faults injected so far.
    pub(in crate::sim) const fn injected(&self) -> u64 {
        self.injected
    }

    /// Keeps all active faults from ending at their scheduled time.
    pub(in crate::sim) const fn cancel_heals(&mut self) {
        self.generation += 1;
    }

    /// Cancels the scheduled heals, and the faults that are still waiting for a protocol event.
    pub(in crate::sim) fn stop(&mut self) {
        self.cancel_heals();
        self.waiting.clear();
    }

    /// Returns the planned fault at `fault_index` if it should be injected now. If the fault must
    /// wait for a protocol event, adds it to `waiting` instead.
    pub(in crate::sim) fn activate(
        &mut self,
        ctx: &mut Context<'_>,
        fault_index: usize,
        involved: Option<usize>,
    ) -> Option<PlannedFault> {
        if ctx.is_healing() || ctx.observer.suspends_faults {
            return None;
        }
        let fault = ctx.plan.faults[fault_index];
        if fault.trigger.is_some() && involved.is_none() {
            self.waiting.push(fault_index);
            return None;
        }
        if ctx.observer.is_installed && !fault.kind.is_reported() {
            return None;
        }
        self.injected += 1;
        ctx.trace.add_to_fingerprint([fault.number as u64]);
        ctx.log(|| fault);
        Some(fault)
    }

    /// Schedules the first of the faults that are waiting for this protocol event.
    pub(in crate::sim) fn fire_trigger(&mut self, ctx: &mut Context<'_>, host: usize, event: &EventKind) {
        let Some((trigger, involved)) = Trigger::from_event(node_id(host), event) else { return };
        let Some(position) =
            self.waiting.iter().position(|fault_index| ctx.plan.faults[*fault_index].trigger == Some(trigger))
        else {
            return;
        };
        let fault_index = self.waiting.remove(position);
        ctx.coverage.hit(Situation::TriggeredFault);
        let within_us = 100 << ctx.timing.below(9);
        let wait_us = ctx.timing.below(within_us);
        ctx.schedule(wait_us, SimEvent::Fault { fault_index, involved: Some(host_index(involved)) });
    }

    /// Injects a fault. `involved` is the host whose protocol event triggered the fault, if any.
    pub(in crate::sim) fn inject(
        &self,
        ctx: &mut Context<'_>,
        hosts: &mut Hosts,
        network: &mut Network,
        fault: PlannedFault,
        involved: Option<usize>,
    ) -> Vec<Action> {
        let mut actions = Vec::new();
        match fault.kind {
            FaultKind::Partition { sides } => self.partition(ctx, network, sides, fault.for_us),
            FaultKind::IsolateLeader { others } => {
                let Some(leader) = hosts.leader() else { return actions };
                let count = hosts.len() as u64;
                let sides =
                    (0..=others).map(|more| 1 << ((leader as u64 + more) % count)).fold(0, |all, one| all | one);
                self.partition(ctx, network, sides, fault.for_us);
            }
            FaultKind::Strand { companions } => self.strand(ctx, hosts, network, companions, fault.for_us),
            FaultKind::Reconfigure { victim, timeout_ticks, leases } => {
                for host in one_or_all(hosts, victim, involved) {
                    hosts[host].reconfigure(ctx, timeout_ticks, leases);
                    actions.push(Action::Crash { host, power: false, down_us: Some(fault.for_us) });
                }
            }
            FaultKind::Move { victim } => {
                let moved = one_or_all(hosts, victim, involved);
                if network.move_hosts(&moved) {
                    ctx.coverage.hit_if(Situation::AllMoved, moved.len() == hosts.len() && moved.len() > 1);
                    let down_us = Some(fault.for_us);
                    actions.extend(moved.into_iter().map(|host| Action::Crash { host, power: false, down_us }));
                }
            }
            FaultKind::Readdress { member, is_correct } => {
                actions.extend(readdress(hosts, network, member, is_correct));
            }
            FaultKind::CutLink { from, to, kind } => {
                self.cut_link(ctx, network, from as usize, to as usize, kind, fault.for_us);
            }
            FaultKind::Links { victim, rule } => {
                let host = victim.and_then(|victim| find_victim(hosts, victim, involved));
                let links = network.links(|from, to| host.is_none_or(|host| host == from || host == to));
                self.add_rule(ctx, network, links, rule, fault.for_us);
            }
            FaultKind::ChangeMembers { draw } => actions.extend(change_members(ctx, hosts, network, draw)),
            FaultKind::CrashAll { power } => {
                for host in 0..hosts.len() {
                    let more_us = ctx.timing.below(100_000);
                    actions.push(Action::Crash { host, power, down_us: Some(fault.for_us + more_us) });
                }
            }
            FaultKind::Transfer { from, to } => {
                let Some(host) = find_victim(hosts, from, involved) else { return actions };
                let to = to.map(|to| node_id((to % hosts.len() as u64) as usize));
                actions.push(hosts[host].request(|ticket| NodeInput::Transfer { ticket, to }));
            }
            FaultKind::Node { victim, fault: node_fault } => {
                if let Some(host) = find_victim(hosts, victim, involved) {
                    actions = self.inject_node_fault(ctx, hosts, network, host, node_fault, fault.for_us);
                }
            }
        }
        actions
    }

    /// Injects a fault that affects a single node.
    fn inject_node_fault(
        &self,
        ctx: &mut Context<'_>,
        hosts: &mut Hosts,
        network: &mut Network,
        host: usize,
        fault: NodeFault,
        for_us: u64,
    ) -> Vec<Action> {
        match fault {
            NodeFault::Isolate { inward, outward } => {
                let links = links_to_isolate(ctx, hosts, network, host, inward, outward);
                self.add_rule(ctx, network, links, LinkRule::Cut { kind: None }, for_us);
            }
            NodeFault::Crash { power, after_outputs: Some(outputs) } => {
                hosts[host].set_planned_crash(Some(PlannedCrash { outputs_left: outputs, power, down_us: for_us }));
            }
            NodeFault::Crash { power, after_outputs: None } => {
                return vec![Action::Crash { host, power, down_us: Some(for_us) }];
            }
            NodeFault::Pause => self.pause(ctx, hosts, host, for_us),
            NodeFault::Sleep { isolated_us } => {
                let links = links_to_isolate(ctx, hosts, network, host, true, true);
                self.add_rule(ctx, network, links, LinkRule::Cut { kind: None }, for_us + isolated_us);
                self.pause(ctx, hosts, host, for_us);
            }
            NodeFault::Hold { kind, inward } => {
                let until_us = ctx.now_us() + for_us;
                network.message_faults().hold(Hold { node: node_id(host), kind, inward, until_us });
            }
            NodeFault::RotSnapshots => {
                if hosts[host].is_up_and_not_installing() && hosts.may_damage(ctx, host) {
                    hosts[host].corrupt_snapshots(ctx);
                }
            }
            NodeFault::SlowMachine { work_us } => {
                hosts[host].set_work_us(work_us);
                self.heal_later(ctx, for_us, Heal::Machine { host });
            }
            NodeFault::Garble => network.message_faults().corrupt_next_entry(node_id(host)),
            NodeFault::Clock { permille } => {
                let permille = ctx.plan.clamp_drift(permille);
                ctx.coverage.hit_if(Situation::ClockFast, permille < 1000);
                ctx.coverage.hit_if(Situation::ClockSlow, permille > 1000);
                hosts[host].clock.set_tick_length(permille, ctx.now_us());
                self.heal_later(ctx, for_us, Heal::Clock { host });
            }
            NodeFault::Disk(fault) => {
                hosts[host].break_disk(ctx, fault);
                self.heal_later(ctx, for_us, Heal::Disk { host });
            }
            NodeFault::Damage(damage) => {
                if hosts.may_damage(ctx, host) {
                    hosts[host].count_upcoming_damage(ctx);
                    return vec![
                        Action::Crash { host, power: true, down_us: Some(for_us) },
                        Action::DamageDisk { host, damage },
                    ];
                }
            }
        }
        Vec::new()
    }

    pub(in crate::sim) fn pause(&self, ctx: &mut Context<'_>, hosts: &mut Hosts, host: usize, for_us: u64) {
        ctx.coverage.hit_if(Situation::PausedLeader, hosts.leader() == Some(host));
        ctx.coverage.hit_if(Situation::PausedWithLease, hosts[host].node().is_some_and(Node::holds_lease));
        hosts[host].set_paused(true);
        let incarnation = hosts[host].incarnation();
        self.heal_later(ctx, for_us, Heal::Resume { host, incarnation });
    }

    /// Briefly pauses a random node, as if it were starved of CPU time.
    pub(in crate::sim) fn stall_cpu(&self, ctx: &mut Context<'_>, hosts: &mut Hosts) {
        schedule_cpu_stall(ctx);
        let host = ctx.timing.below(hosts.len() as u64) as usize;
        if !hosts[host].is_paused() {
            let stall_us = 1 + ctx.timing.below(ctx.plan.baseline.stall_us);
            self.pause(ctx, hosts, host, stall_us);
        }
    }

    /// Cuts all links between two sides. Bit n of `sides` selects the side of the n-th node.
    fn partition(&self, ctx: &mut Context<'_>, network: &mut Network, sides: u64, for_us: u64) {
        let side = |host: usize| sides >> host & 1;
        let links = network.links(|from, to| side(from) != side(to));
        self.add_rule(ctx, network, links, LinkRule::Cut { kind: None }, for_us);
    }

    /// Cuts the leader and a few other nodes off from the majority. In a joint configuration,
    /// `companions` selects whether old or new voters stay with the leader.
    fn strand(&self, ctx: &mut Context<'_>, hosts: &Hosts, network: &mut Network, companions: Companions, for_us: u64) {
        let Some(leader) = hosts.leader() else { return };
        let Some(members) = hosts[leader].members().cloned() else { return };
        let count = hosts.len();
        let first = ctx.timing.below(count as u64) as usize;
        let mut side = vec![node_id(leader)];
        for node in (0..count).map(|host| node_id((first + host) % count)) {
            let stays = match companions {
                Companions::OldVoters if members.is_joint() => members.outgoing().contains(&node),
                Companions::NewVoters if members.is_joint() => members.voters().contains(&node),
                _ => true,
            };
            // Keep as many nodes with the leader as possible without forming a majority.
            if stays && !members.is_majority(|voter| voter == node || side.contains(&voter)) {
                side.push(node);
            }
        }
        ctx.coverage.hit_if(Situation::StrandedWithLearners, members.learners().iter().any(|it| side.contains(it)));
        ctx.coverage.hit_if(Situation::StrandedWhileJoint, members.is_joint() && side.len() > 1);
        self.partition(ctx, network, side.iter().fold(0, |sides, node| sides | 1 << (node.0 - 1)), for_us);
        if !ctx.observer.is_installed {
            let wait_us = ctx.timing.below(for_us);
            ctx.schedule(wait_us, SimEvent::RequestFromStranded { host: leader });
        }
    }

    fn cut_link(
        &self,
        ctx: &mut Context<'_>,
        network: &mut Network,
        from: usize,
        to: usize,
        kind: Option<MessageKind>,
        for_us: u64,
    ) {
        let count = ctx.plan.all_nodes() as usize;
        let from = from % count;
        let to = to % count;
        ctx.coverage.hit_if(Situation::OneWayCut, kind.is_none() && from != to);
        let links = network.links(|sender, receiver| (sender, receiver) == (from, to));
        self.add_rule(ctx, network, links, LinkRule::Cut { kind }, for_us);
    }

    /// Applies a rule to the given directed links for `for_us`.
    fn add_rule(
        &self,
        ctx: &mut Context<'_>,
        network: &mut Network,
        links: Vec<(NodeId, NodeId)>,
        rule: LinkRule,
        for_us: u64,
    ) {
        network.add_rule(&links, rule);
        self.heal_later(ctx, for_us, Heal::Links(links));
    }

    fn heal_later(&self, ctx: &mut Context<'_>, for_us: u64, heal: Heal) {
        ctx.schedule(for_us, SimEvent::Heal { heal, generation: self.generation });
    }

    /// Ends a fault whose duration has elapsed.
    pub(in crate::sim) fn heal(
        &self,
        ctx: &Context<'_>,
        hosts: &mut Hosts,
        network: &mut Network,
        heal: Heal,
        generation: u64,
    ) -> Option<Action> {
        if generation != self.generation {
            return None;
        }
        match heal {
            Heal::Links(links) => network.heal(&links),
            Heal::Clock { host } => hosts[host].heal_clock(ctx),
            Heal::Machine { host } => hosts[host].set_work_us(ctx.plan.apply_us),
            Heal::Disk { host } => return Some(Action::HealDisk { host }),
            Heal::Resume { host, incarnation } => {
                return (hosts[host].incarnation() == incarnation).then_some(Action::Resume { host });
            }
        }
        None
    }
}

pub(in crate::sim) fn schedule_cpu_stall(ctx: &mut Context<'_>) {
    if ctx.plan.baseline.stall_us > 0 {
        let wait_us = 1 + ctx.timing.below(500_000);
        ctx.schedule(wait_us, SimEvent::CpuStall);
    }
}

fn find_victim(hosts: &Hosts, victim: Victim, involved: Option<usize>) -> Option<usize> {
    let count = hosts.len() as u64;
    match victim {
        Victim::Leader => hosts.leader(),
        Victim::Involved => involved.or_else(|| hosts.leader()),
        Victim::Node(n) => Some((n % count) as usize),
        Victim::Follower(n) => {
            let leader = hosts.leader();
            let others: Vec<_> =
                (0..hosts.len()).filter(|host| Some(*host) != leader && hosts[*host].is_up()).collect();
            others.get((n as usize).checked_rem(others.len())?).copied()
        }
    }
}

fn one_or_all(hosts: &Hosts, victim: Option<Victim>, involved: Option<usize>) -> Vec<usize> {
    match victim {
        Some(victim) => find_victim(hosts, victim, involved).into_iter().collect(),
        None => (0..hosts.len()).collect(),
    }
}

/// Returns the links that must be cut to isolate a node, and updates the coverage counters.
fn links_to_isolate(
    ctx: &mut Context<'_>,
    hosts: &Hosts,
    network: &Network,
    host: usize,
    inward: bool,
    outward: bool,
) -> Vec<(NodeId, NodeId)> {
    ctx.coverage.hit_if(Situation::LeaderIsolated, hosts.leader() == Some(host) && inward && outward);
    ctx.coverage.hit_if(Situation::OneWayCut, inward != outward);
    network.links(|from, to| (outward && from == host) || (inward && to == host))
}
