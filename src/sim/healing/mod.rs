//! The second phase of a run, in which the faults end and the cluster must make progress again.
//!
//! A random subset of the nodes is healed. The healed nodes with undamaged disks form a majority of
//! the cluster, and the other nodes stay down or cut off. Within a time limit, the healed nodes
//! must elect a leader, bring all their state machines to the same state, end every quarantine and
//! accept new writes. After that, their term must not change (paper §5.6, §9.3).

mod healed_nodes;
mod maintenance;
mod trials;

use bytes::Bytes;

use self::healed_nodes::HealedNodes;
use self::maintenance::Maintenance;
use self::trials::{CORRUPTED_KEY, Trial};
use super::clients::Clients;
use super::context::{Checked, Context, Phase};
use super::coverage::Situation;
use super::events::{Action, SimEvent};
use super::faults::DiskFault;
use super::host::{Host, Hosts, node_id};
use super::network::Network;
use super::plan::{RunPlan, Stream};
use crate::machine::kv::{KvQuery, KvReply, LIST_MAX};
use crate::node::{ClientOutcome, Node, NodeInput};
use crate::raft::event::VoteRefusal;
use crate::raft::rng::Rng;
use crate::raft::{EventKind, Index, NodeId, Role, Term, Ticket, TransferError};
use crate::safety::{CheckResult, Property, violation};
use crate::transport::faults::{LinkRule, Links};

/// The time within which the healed nodes must make progress again, in virtual microseconds.
const RECOVERY_TIMEOUT_US: u64 = 20_000_000;

/// The extra recovery time for runs with slow disks or links, in steps. A step is one disk write
/// plus one round trip.
const SLACK_STEPS: u64 = 100;

/// The interval between two progress checks, in virtual microseconds.
const CHECK_INTERVAL_US: u64 = 50_000;

/// How long the term must stay unchanged once the healed nodes have recovered, in microseconds.
const STABLE_US: u64 = 700_000;

/// The number of new writes that must be acknowledged after healing.
const PROBES: u64 = 2;

/// The state of the healing phase, which follows the fault phase of a run.
pub(super) struct Healing {
    rng: Rng,
    healed: HealedNodes,
    /// The time from which recovery is measured. Each maintenance operation resets it.
    begun_us: u64,
    /// The time by which all messages and faults from the fault phase have taken effect. Until
    /// then, they may still cause an election.
    quiet_from_us: u64,
    /// Whether progress is required, which is the case if enough disks are undamaged.
    requires_progress: bool,
    /// The time at which the healed nodes became stable, with their term and configuration index.
    stable: Option<(u64, Term, Index)>,
    /// The last time at which the healed nodes were working, but could not yet count as stable.
    /// They aren't stable while an old message or fault may still cause an election.
    worked_us: u64,
    next_probe_us: u64,
    /// The final partition or corruption test that is running on the recovered cluster, if any.
    trial: Option<Trial>,
    maintenance: Maintenance,
}

impl Healing {
    pub(super) fn new(plan: &RunPlan) -> Self {
        Self {
            rng: plan.rng(Stream::Healing),
            healed: HealedNodes::default(),
            begun_us: 0,
            quiet_from_us: 0,
            requires_progress: false,
            stable: None,
            worked_us: 0,
            next_probe_us: 0,
            trial: None,
            maintenance: Maintenance::default(),
        }
    }

    /// Returns whether this host's disk stays stalled until the end of the run.
    pub(super) fn keeps_disk_stalled(&self, host: usize) -> bool {
        self.healed.stalled() == Some(host)
    }

    /// Ends the fault phase, and heals a random subset of the nodes that includes a majority.
    pub(super) fn begin(&mut self, ctx: &mut Context<'_>, hosts: &mut Hosts, network: &mut Network) -> Vec<Action> {
        ctx.enter(Phase::Healing);
        network.message_faults().end();
        self.begun_us = ctx.now_us();
        // Allow extra time after the last delayed message arrives. It can take a slow disk write
        // and a reply before that message raises a node's term.
        self.quiet_from_us = ctx.queue.last_disruption_us() + ctx.plan.baseline.slack_us(2);
        let count = hosts.len();
        let majority = count / 2 + 1;
        self.requires_progress = hosts.has_reliable_majority(ctx);
        let healed = self.draw_hosts_to_heal(ctx, hosts);
        let reliable_count = healed.iter().filter(|host| !hosts[**host].is_unreliable(ctx)).count();
        ctx.coverage.hit_if(Situation::CoreSmallerThanCluster, healed.len() < count && self.requires_progress);
        let names: Vec<String> = healed.iter().map(|host| node_id(*host).to_string()).collect();
        ctx.log(|| format!("healed: {}", names.join(" ")));
        let mut rules = network.baseline_rules();
        // A node that can send but not receive disrupts the healed nodes, unless both PreVote and
        // CheckQuorum are enabled. Leave such one-way links only if they are.
        let protected = ctx.plan.options.pre_vote && ctx.plan.options.check_quorum;
        // The unhealed nodes may stay connected to each other, but are too few to elect a leader.
        let together = self.rng.chance(1, 2);
        for host in (0..count).filter(|host| !healed.contains(host)) {
            for other in (0..count).filter(|other| *other != host && (!together || healed.contains(other))) {
                rules.set(Links::Between(node_id(host), node_id(other)), LinkRule::Cut { kind: None });
            }
            if protected && self.rng.chance(1, 2) {
                for to in healed.iter().map(|to| node_id(*to)) {
                    rules.heal(Links::One { from: node_id(host), to });
                }
            }
        }
        let mut stalled = None;
        if reliable_count > majority && ctx.plan.spares == 0 && self.rng.chance(1, 4) {
            let position = self.rng.below(healed.len() as u64) as usize;
            stalled = Some(healed[position]);
            ctx.coverage.hit(Situation::CoreWithStalledDisk);
        }
        network.set_rules(rules);
        let mut actions = Vec::new();
        for host in 0..count {
            hosts[host].heal_clock(ctx);
            hosts[host].set_planned_crash(None);
            hosts[host].set_work_us(ctx.plan.apply_us);
            if healed.contains(&host) {
                let wait_us = self.rng.below(200_000);
                actions.extend([
                    Action::HealDisk { host },
                    Action::Resume { host },
                    Action::StartLater { host, wait_us },
                ]);
            } else if self.rng.chance(1, 2) {
                actions.push(Action::Crash { host, power: true, down_us: None });
            }
        }
        actions.extend(stalled.map(|host| Action::BreakDisk { host, fault: DiskFault::Stall }));
        actions.push(next_check());
        self.healed = HealedNodes::new(healed, stalled);
        actions
    }

    /// Chooses the hosts to heal: a majority with undamaged disks, plus some random others.
    fn draw_hosts_to_heal(&mut self, ctx: &Context<'_>, hosts: &Hosts) -> Vec<usize> {
        let count = hosts.len();
        let majority = count / 2 + 1;
        let mut reliable: Vec<usize> = (0..count).filter(|host| !hosts[*host].is_unreliable(ctx)).collect();
        // If the membership can change, any node may be needed for a majority.
        let changing = ctx.plan.spares > 0;
        let mut healed = Vec::new();
        while healed.len() < majority && !reliable.is_empty() {
            let position = self.rng.below(reliable.len() as u64) as usize;
            healed.push(reliable.swap_remove(position));
        }
        for host in 0..count {
            if !healed.contains(&host)
                && !hosts[host].cannot_restart()
                && !hosts[host].is_replaced()
                && (self.rng.chance(2, 3) || changing)
            {
                healed.push(host);
            }
        }
        healed.sort_unstable();
        healed
    }

    /// Checks whether the healed nodes make progress, and ends the run once they have been stable
    /// for long enough.
    pub(super) fn check_progress(
        &mut self,
        ctx: &mut Context<'_>,
        hosts: &mut Hosts,
        network: &mut Network,
        clients: &mut Clients<'_>,
    ) -> Checked<Vec<Action>> {
        if let Some(trial) = self.trial {
            if trial.check(ctx, hosts)? {
                return self.end(ctx, hosts, clients);
            }
            if let Some(host) = trial.corrupted_machine()
                && !ctx.is_over()
            {
                // Nodes compare the digests of their state machines only after a new write.
                clients.abandon_probe(&ctx.plan);
                self.send_probe(ctx, hosts, clients);
                clients.read_from(ctx, &CORRUPTED_KEY.into(), host, 0);
            }
            return Ok(vec![next_check()]);
        }
        if self.maintenance.is_busy() {
            let mut actions = self.maintenance.check_step(ctx, hosts, clients, &self.healed)?;
            self.begun_us = ctx.now_us();
            self.stable = None;
            actions.push(next_check());
            return Ok(actions);
        }
        let waited_us = ctx.now_us() - self.begun_us;
        if !self.requires_progress {
            if waited_us > 2_000_000 {
                return self.end(ctx, hosts, clients);
            }
            return Ok(self.check_again(ctx, clients));
        }
        let timeout_us = recovery_timeout_us(ctx);
        let mut actions = Vec::new();
        match (self.healed.why_not_recovered(ctx, hosts, clients), self.stable) {
            (_, Some((_, term, members))) if self.healed.highest_term(ctx, hosts) != term => {
                let current = self.healed.highest_term(ctx, hosts);
                // A rising term is a violation only if the network is lossless and the membership
                // is unchanged. A membership change that began before healing may legitimately
                // remove the leader.
                if ctx.plan.baseline.is_lossless() && ctx.checker.members().index() == members {
                    violation(Property::Liveness, || {
                        format!("term {term} rises to {current} although nothing is wrong")
                    })?;
                }
                self.stable = None;
            }
            // A message or fault from before healing may still raise the term.
            (None, None) if waited_us < timeout_us && !self.is_quiet(ctx, hosts) => self.worked_us = ctx.now_us(),
            (None, None) => {
                let term = self.healed.highest_term(ctx, hosts);
                self.stable = Some((ctx.now_us(), term, ctx.checker.members().index()));
            }
            (None, Some((since_us, ..))) => {
                // Votes from before healing may have elected an unhealed node. Give it time to step
                // down.
                let awaits_step_down =
                    self.healed.unhealed_leader(ctx, hosts).is_some() && ctx.now_us() < self.quiet_from_us + timeout_us;
                ctx.coverage.hit_if(Situation::LeaderOutsideCore, awaits_step_down);
                if ctx.now_us() - since_us >= STABLE_US && !awaits_step_down {
                    if self.maintenance.plan_next(ctx, hosts, network, clients, &self.healed, &mut self.rng) {
                        actions = self.maintenance.next_step(ctx, hosts)?;
                    } else {
                        self.trial = Trial::partition(ctx, hosts, network, &self.healed, &mut self.rng);
                        if self.trial.is_none() {
                            return self.end(ctx, hosts, clients);
                        }
                    }
                }
            }
            // A membership change that began before healing can't complete without an unhealed
            // node, so don't require progress.
            (Some(_), None) if waited_us >= timeout_us && self.healed.needs_unhealed_node(hosts) => {
                self.requires_progress = false;
            }
            (Some(reason), None) if ctx.now_us() - self.begun_us.max(self.worked_us) >= timeout_us + STABLE_US => {
                violation(Property::Liveness, || {
                    format!("{} s after healing {:?}: {reason}", waited_us / 1_000_000, self.healed.ids())
                })?;
            }
            (Some(reason), Some((since_us, ..))) if ctx.now_us() - since_us >= timeout_us + STABLE_US => {
                violation(Property::Liveness, || format!("the healed cluster has stopped working: {reason}"))?;
            }
            // The cluster has not recovered yet, or a probe write is in flight.
            (Some(_), _) => {}
        }
        actions.extend(self.check_again(ctx, clients));
        Ok(actions)
    }

    /// Returns true once the ended faults can no longer raise the term. All messages sent before
    /// healing must have arrived. If a node's disk is still stalled, its term must not exceed the
    /// healed nodes' highest term.
    fn is_quiet(&self, ctx: &Context<'_>, hosts: &Hosts) -> bool {
        let term = |host: usize| hosts[host].node().map(|node| node.status().hard_state.current_term);
        // A candidate requests votes only once its own vote is synced. The target of a leadership
        // transfer may therefore have a higher term that no other node has seen yet.
        let highest = self.healed.highest_term(ctx, hosts);
        let campaigns = |host: &Host| {
            let status = host.node().map(Node::status);
            status.is_some_and(|it| it.role == Role::Candidate && it.hard_state.current_term > highest)
        };
        // A candidate that is cut off may campaign forever, so wait only for a limited time.
        let waits_for_candidates = ctx.now_us() < self.quiet_from_us + STABLE_US;
        ctx.now_us() > self.quiet_from_us
            && !(waits_for_candidates && hosts.iter().any(campaigns))
            && self.healed.stalled().is_none_or(|stalled| term(stalled).is_some_and(|term| term <= highest))
    }

    fn check_again(&mut self, ctx: &Context<'_>, clients: &Clients<'_>) -> Vec<Action> {
        let mut actions = vec![next_check()];
        let enough = clients.probes_answered() >= PROBES;
        // Once `PROBES` probe writes have been acknowledged, send further ones less often. This
        // lets the nodes converge between writes.
        if !enough || (self.stable.is_none() && ctx.now_us() >= self.next_probe_us) {
            self.next_probe_us = ctx.now_us() + STABLE_US + ctx.plan.baseline.slack_us(4);
            actions.push(Action::Probe);
        }
        actions
    }

    /// Checks that no unhealed node is still a leader, if CheckQuorum is enabled.
    fn check_no_unhealed_leader(&self, ctx: &Context<'_>, hosts: &Hosts) -> CheckResult {
        match self.healed.unhealed_leader(ctx, hosts) {
            Some(host) if self.requires_progress => violation(Property::Liveness, || {
                format!("{} still leads although no majority has answered it since the core was healed", node_id(host))
            }),
            Some(_) | None => Ok(()),
        }
    }

    /// Runs the final checks on the whole cluster, and then either starts an in-memory corruption
    /// test or ends the run.
    fn end(&mut self, ctx: &mut Context<'_>, hosts: &mut Hosts, clients: &mut Clients<'_>) -> Checked<Vec<Action>> {
        self.check_no_unhealed_leader(ctx, hosts)?;
        if self.requires_progress {
            let baseline = ctx.plan.baseline;
            ctx.coverage.hit_if(Situation::BaselineSlowDisks, baseline.disk_us >= 200_000);
            ctx.coverage.hit_if(Situation::BaselineLongTrips, baseline.round_trip_us >= 200_000);
            ctx.coverage.hit_if(Situation::BaselineLoss, baseline.loss_per_million > 0);
            ctx.coverage.hit_if(Situation::BaselineStalls, baseline.stall_us > 0);
            ctx.coverage.hit_if(Situation::BaselineWrongClock, baseline.clock.is_some());
        }
        ctx.checker.check_durability()?;
        let query = KvQuery::List { prefix: Bytes::new(), limit: LIST_MAX };
        for (index, host) in hosts.iter().enumerate() {
            let Some((node, machine)) = host.node().and_then(|node| Some((node, node.machine()?))) else { continue };
            let applied: Index = node.status().applied;
            let actual = KvReply::decode(&machine.query(&query.encode()));
            let expected = ctx.checker.expected_reply(applied, &query);
            if actual.as_ref() != Ok(&expected) {
                let id = node_id(index);
                violation(Property::StateMachineSafety, || {
                    format!("the state machine of {id} at {applied} has {actual:?}, expected {expected:?}")
                })?;
            }
        }
        clients.search_histories(ctx)?;
        if self.trial.is_none()
            && self.requires_progress
            && let Some((trial, announcement)) = Trial::corrupt(ctx, hosts, &self.healed, &mut self.rng)
        {
            self.trial = Some(trial);
            return Ok(vec![announcement, next_check()]);
        }
        ctx.finish();
        Ok(Vec::new())
    }

    /// Sends a write to the healed nodes, in order to test whether they make progress.
    pub(super) fn send_probe(&mut self, ctx: &mut Context<'_>, hosts: &Hosts, clients: &mut Clients<'_>) {
        clients.probe(ctx, || self.healed.probe_target(hosts, &mut self.rng));
    }

    pub(super) fn check_event(
        &mut self,
        ctx: &mut Context<'_>,
        hosts: &Hosts,
        host: usize,
        event: &EventKind,
    ) -> CheckResult {
        if let Some(trial) = &mut self.trial {
            let protects_leader = matches!(event, EventKind::VoteRefused { why: VoteRefusal::HearsLeader(_), .. });
            ctx.coverage.hit_if(Situation::StickinessNeeded, protects_leader && hosts[host].is_modeled(ctx));
            trial.check_event(ctx, &mut self.rng, host, event)?;
        }
        self.maintenance.check_event(ctx, hosts, &self.healed, host, event)
    }

    pub(super) fn check_answer(
        &mut self,
        ctx: &Context<'_>,
        hosts: &Hosts,
        host: usize,
        ticket: Ticket,
        outcome: &ClientOutcome,
    ) -> CheckResult {
        self.maintenance.check_answer(ctx, hosts, &self.healed, host, ticket, outcome)
    }

    pub(super) const fn record_transfer(&mut self, outcome: Result<NodeId, TransferError>) {
        self.maintenance.record_transfer(outcome);
    }

    /// Pauses the leader, or asks it to transfer leadership to the node that noticed the
    /// corruption.
    pub(super) fn second_fault(&mut self, ctx: &mut Context<'_>, hosts: &mut Hosts, host: usize) -> Option<Action> {
        let leader = hosts.leader()?;
        ctx.coverage.hit(Situation::FaultDuringDamage);
        if self.rng.chance(1, 2) {
            return Some(Action::Pause { host: leader, for_us: 1_500_000 });
        }
        Some(hosts[leader].request(|ticket| NodeInput::Transfer { ticket, to: Some(node_id(host)) }))
    }
}

const fn next_check() -> Action {
    Action::Schedule { wait_us: CHECK_INTERVAL_US, event: SimEvent::CheckProgress }
}

/// Returns the time limit for recovery, allowing for the run's slow disks and links. The limit
/// grows with the log, because a follower may have to receive every entry one at a time.
fn recovery_timeout_us(ctx: &Context<'_>) -> u64 {
    RECOVERY_TIMEOUT_US + ctx.plan.baseline.slack_us(SLACK_STEPS + ctx.checker.commit_index().0)
}
