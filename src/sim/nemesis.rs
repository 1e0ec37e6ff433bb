//! Injects the planned faults, and ends each one when its duration has elapsed.
//!
//! Unless the plan exceeds the fault model, a majority of the disks is undamaged at all times, so
//! an intact copy of every committed entry remains.

use super::coverage::Situation;
use super::fault::{Companions, Damage, DiskFault, FaultKind, NodeFault, Victim};
use super::message_faults::Hold;
use super::world::{SimEvent, World};
use crate::check::CheckResult;
use crate::node::{Node, NodeInput};
use crate::raft::{Index, MessageKind, NodeId, Role};
use crate::storage::faults::{Failure, Kind, Stall, When};
use crate::transport::faults::{LinkRule, Links, Rules};

/// The action that ends a fault.
#[derive(Clone, Debug)]
pub(super) enum Heal {
    Links(Vec<(NodeId, NodeId)>),
    Resume { host: usize, incarnation: u64 },
    Clock { host: usize },
    Disk { host: usize },
    Machine { host: usize },
}

impl World<'_> {
    fn find_victim(&self, victim: Victim, involved: Option<usize>) -> Option<usize> {
        let count = self.hosts.len() as u64;
        match victim {
            Victim::Leader => self.leader(),
            Victim::Involved => involved.or_else(|| self.leader()),
            Victim::Node(n) => Some((n % count) as usize),
            Victim::Follower(n) => {
                let leader = self.leader();
                let others: Vec<_> =
                    (0..self.hosts.len()).filter(|host| Some(*host) != leader && self.hosts[*host].is_up()).collect();
                others.get((n as usize).checked_rem(others.len())?).copied()
            }
        }
    }

    fn one_or_all(&self, victim: Option<Victim>, involved: Option<usize>) -> Vec<usize> {
        match victim {
            Some(victim) => self.find_victim(victim, involved).into_iter().collect(),
            None => (0..self.hosts.len()).collect(),
        }
    }

    pub(super) fn pairs(&self, covered: impl Fn(usize, usize) -> bool) -> Vec<(NodeId, NodeId)> {
        let count = self.hosts.len();
        let all = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
        all.filter(|(from, to)| from != to && covered(*from, *to))
            .map(|(from, to)| (Self::id(from), Self::id(to)))
            .collect()
    }

    /// Applies a rule to the given directed links for `for_us`.
    fn set_rule(&mut self, pairs: Vec<(NodeId, NodeId)>, rule: LinkRule, for_us: u64) {
        let mut rules: Rules = self.net.rules().clone();
        for (from, to) in &pairs {
            rules.set(Links::One { from: *from, to: *to }, rule);
        }
        self.net.set_rules(rules);
        self.heal_later(for_us, Heal::Links(pairs));
    }

    fn heal_later(&mut self, for_us: u64, heal: Heal) {
        let era = self.era;
        self.schedule(for_us, SimEvent::Heal { heal, era });
    }

    /// Injects the plan's fault at `fault_index`. If the fault waits for a protocol event that has
    /// not yet occurred, registers the fault for that event instead.
    pub(super) fn inject(&mut self, fault_index: usize, involved: Option<usize>) -> CheckResult {
        if self.healing.has_begun() || self.stalls.is_recovering() || self.interventions.is_in_progress() {
            return Ok(());
        }
        let fault = self.plan.faults[fault_index];
        if fault.trigger.is_some() && involved.is_none() {
            self.armed.push(fault_index);
            return Ok(());
        }
        if self.is_observed() && !fault.kind.is_reported() {
            return Ok(());
        }
        self.faults += 1;
        self.trace.add_to_fingerprint([fault.number as u64]);
        self.trace.line(self.now_us, || fault);
        self.report_planned(0, || super::HostEventKind::Planned(fault.to_string()));
        match fault.kind {
            FaultKind::Partition { sides } => self.partition(sides, fault.for_us),
            FaultKind::IsolateLeader { others } => {
                let Some(leader) = self.leader() else { return Ok(()) };
                let count = self.hosts.len() as u64;
                let sides =
                    (0..=others).map(|more| 1 << ((leader as u64 + more) % count)).fold(0, |all, one| all | one);
                self.partition(sides, fault.for_us);
            }
            FaultKind::Strand { companions } => self.strand(companions, fault.for_us),
            FaultKind::Reconfigure { victim, timeout_ticks, leases } => {
                for host in self.one_or_all(victim, involved) {
                    self.reconfigure(host, timeout_ticks, leases, fault.for_us)?;
                }
            }
            FaultKind::Move { victim } => return self.move_hosts(&self.one_or_all(victim, involved), fault.for_us),
            FaultKind::Readdress { member, is_correct } => return self.readdress(member, is_correct),
            FaultKind::CutLink { from, to, kind } => self.cut_link(from as usize, to as usize, kind, fault.for_us),
            FaultKind::Links { victim, rule } => {
                let host = victim.and_then(|victim| self.find_victim(victim, involved));
                let pairs = self.pairs(|from, to| host.is_none_or(|host| host == from || host == to));
                self.set_rule(pairs, rule, fault.for_us);
            }
            FaultKind::ChangeMembers { draw } => return self.change_members(draw),
            FaultKind::CrashAll { power } => {
                for host in 0..self.hosts.len() {
                    let more_us = self.timing.below(100_000);
                    self.crash_for(host, power, Some(fault.for_us + more_us))?;
                }
            }
            FaultKind::Transfer { from, to } => {
                let Some(host) = self.find_victim(from, involved) else { return Ok(()) };
                let to = to.map(|to| Self::id((to % self.hosts.len() as u64) as usize));
                let ticket = self.hosts[host].new_ticket();
                return self.send_input(host, NodeInput::Transfer { ticket, to });
            }
            FaultKind::Node { victim, fault: node_fault } => {
                if let Some(host) = self.find_victim(victim, involved) {
                    self.inject_node_fault(host, node_fault, fault.for_us)?;
                }
            }
        }
        Ok(())
    }

    /// Injects a fault that affects a single node.
    fn inject_node_fault(&mut self, host: usize, fault: NodeFault, for_us: u64) -> CheckResult {
        match fault {
            NodeFault::Isolate { inward, outward } => self.isolate(host, inward, outward, for_us),
            NodeFault::Crash { power, after_outputs: Some(outputs) } => {
                self.hosts[host].crash_after = Some((outputs, power, for_us));
            }
            NodeFault::Crash { power, after_outputs: None } => return self.crash_for(host, power, Some(for_us)),
            NodeFault::Pause => self.pause(host, for_us),
            NodeFault::Sleep { isolated_us } => {
                self.isolate(host, true, true, for_us + isolated_us);
                self.pause(host, for_us);
            }
            NodeFault::Hold { kind, inward } => {
                let until_us = self.now_us + for_us;
                self.message_faults.hold(Hold { node: Self::id(host), kind, inward, until_us });
            }
            NodeFault::RotSnapshots => self.rot_snapshots(host),
            NodeFault::SlowMachine { work_us } => {
                self.hosts[host].work_us = work_us;
                self.heal_later(for_us, Heal::Machine { host });
            }
            NodeFault::Garble => self.message_faults.garble(Self::id(host)),
            NodeFault::Clock { permille } => {
                let permille = self.plan.clamp_drift(permille);
                self.coverage.hit_if(Situation::ClockFast, permille < 1000);
                self.coverage.hit_if(Situation::ClockSlow, permille > 1000);
                self.hosts[host].clock.set_pace(permille, self.now_us);
                self.heal_later(for_us, Heal::Clock { host });
            }
            NodeFault::Disk(fault) => {
                self.break_disk(host, fault);
                self.heal_later(for_us, Heal::Disk { host });
            }
            NodeFault::Damage(damage) => return self.damage_disk(host, damage, for_us),
        }
        Ok(())
    }

    pub(super) fn pause(&mut self, host: usize, for_us: u64) {
        self.coverage.hit_if(Situation::PausedLeader, self.leader() == Some(host));
        self.coverage.hit_if(Situation::PausedWithLease, self.hosts[host].node().is_some_and(Node::holds_lease));
        self.hosts[host].set_paused(true);
        let incarnation = self.hosts[host].incarnation;
        self.heal_later(for_us, Heal::Resume { host, incarnation });
    }

    /// Cuts all links between two sides. Bit n of `sides` selects the side of the n-th node.
    fn partition(&mut self, sides: u64, for_us: u64) {
        let side = |host: usize| sides >> host & 1;
        let pairs = self.pairs(|from, to| side(from) != side(to));
        self.set_rule(pairs, LinkRule::Cut { kind: None }, for_us);
    }

    /// Partitions the leader and a minority from the other nodes. `companions` selects the minority
    /// by membership role.
    fn strand(&mut self, companions: Companions, for_us: u64) {
        let Some(leader) = self.leader() else { return };
        let Some(members) = self.hosts[leader].members().cloned() else { return };
        let count = self.hosts.len();
        let first = self.timing.below(count as u64) as usize;
        let mut side = vec![Self::id(leader)];
        for node in (0..count).map(|host| Self::id((first + host) % count)) {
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
        self.coverage.hit_if(Situation::StrandedWithLearners, members.learners().iter().any(|it| side.contains(it)));
        self.coverage.hit_if(Situation::StrandedWhileJoint, members.is_joint() && side.len() > 1);
        self.partition(side.iter().fold(0, |sides, node| sides | 1 << (node.0 - 1)), for_us);
        if !self.is_observed() {
            let wait_us = self.timing.below(for_us);
            self.schedule(wait_us, SimEvent::RequestFromStranded { host: leader });
        }
    }

    fn isolate(&mut self, host: usize, inward: bool, outward: bool, for_us: u64) {
        self.coverage.hit_if(Situation::LeaderIsolated, self.leader() == Some(host) && inward && outward);
        self.coverage.hit_if(Situation::OneWayCut, inward != outward);
        let pairs = self.pairs(|from, to| (outward && from == host) || (inward && to == host));
        self.set_rule(pairs, LinkRule::Cut { kind: None }, for_us);
    }

    fn cut_link(&mut self, from: usize, to: usize, kind: Option<MessageKind>, for_us: u64) {
        let count = self.hosts.len();
        let from = from % count;
        let to = to % count;
        self.coverage.hit_if(Situation::OneWayCut, kind.is_none() && from != to);
        let pairs = self.pairs(|sender, receiver| (sender, receiver) == (from, to));
        self.set_rule(pairs, LinkRule::Cut { kind }, for_us);
    }

    pub(super) fn break_disk(&mut self, host: usize, fault: DiskFault) {
        let mut rules = self.plan.disk.clone();
        let next = |kind| vec![Failure { kind, when: When::Nth(1) }];
        match fault {
            DiskFault::Slow { latency_us } => rules.latency_us += latency_us,
            DiskFault::StallOnce { stall_us } => rules.stall = Some(Stall::OnceUs(stall_us)),
            DiskFault::Stall => rules.stall = Some(Stall::UntilHealed),
            DiskFault::FailSync => rules.failures = next(Kind::Sync),
            DiskFault::FailWrite => rules.failures = next(Kind::Write),
            DiskFault::FailSnapshot => rules.failures = next(Kind::SnapshotWrite),
            DiskFault::Full { space_bytes } => rules.space_bytes = Some(space_bytes),
        }
        self.hosts[host].disk_faults.set_rules(rules);
    }

    /// Returns whether a node is unreliable: it is permanently down, or its disk may have lost data
    /// that it acknowledged.
    pub(super) fn is_unsound(&self, host: usize) -> bool {
        let this = &self.hosts[host];
        this.dead || this.damaged || self.is_replaced(host) || self.checker.is_quarantined(Self::id(host))
    }

    /// Returns whether this host's disk can be damaged without exceeding the number of damaged
    /// disks that the cluster tolerates.
    pub(super) fn may_damage(&self, host: usize) -> bool {
        let mut unsound = self.unsound();
        unsound.push(Self::id(host));
        self.plan.beyond_model || self.can_spare(&unsound)
    }

    /// Corrupts the snapshots of a running node, unless it is installing one.
    fn rot_snapshots(&mut self, host: usize) {
        if !self.hosts[host].is_settled() || !self.may_damage(host) {
            return;
        }
        self.checker.damaged(Self::id(host));
        self.hosts[host].damaged = true;
        self.hosts[host].has_rotten_snapshots = true;
        self.hosts[host].disk.rot_snapshots();
    }

    fn damage_disk(&mut self, host: usize, damage: Damage, down_us: u64) -> CheckResult {
        if !self.may_damage(host) {
            return Ok(());
        }
        self.coverage.hit_if(Situation::DamagedAgain, self.hosts[host].damaged);
        self.coverage.hit_if(Situation::DamageAfterUnsyncedSurvived, self.hosts[host].has_unsynced_survivors);
        self.crash_for(host, true, Some(down_us))?;
        let id = Self::id(host);
        self.checker.damaged(id);
        self.hosts[host].damaged = true;
        let disk = self.hosts[host].disk.clone();
        let (_, last, _) = disk.durable();
        let at = |permille: u64| Index(1 + last.index.0 * permille / 1000);
        if let Damage::Entry { permille } | Damage::Tail { permille } = damage
            && permille % 2 == 0
        {
            disk.doubt_mark();
        }
        match damage {
            Damage::Entry { permille } => {
                self.coverage.hit_if(Situation::RotLogEntry, last.index > Index::ZERO);
                disk.rot_entry(at(permille));
            }
            Damage::Tail { permille } => {
                self.coverage.hit_if(Situation::RotLogTail, last.index >= at(permille));
                disk.lose_synced_from(at(permille));
            }
            Damage::Snapshot => {
                self.coverage.hit(Situation::RotSnapshot);
                disk.rot_snapshots();
            }
            Damage::Fence => {
                disk.lose_fence();
                self.hosts[host].fence_lost = true;
            }
        }
        Ok(())
    }

    pub(super) fn heal(&mut self, heal: Heal) -> CheckResult {
        match heal {
            Heal::Links(pairs) => {
                let mut rules = self.net.rules().clone();
                for (from, to) in &pairs {
                    rules.heal(Links::One { from: *from, to: *to });
                }
                self.plan.baseline.apply_loss(&mut rules, &pairs);
                self.net.set_rules(rules);
                Ok(())
            }
            Heal::Resume { host, incarnation } if self.hosts[host].incarnation == incarnation => self.resume(host),
            Heal::Resume { .. } => Ok(()),
            Heal::Clock { host } => {
                self.hosts[host].clock.set_pace(self.plan.clock_permille(host), self.now_us);
                Ok(())
            }
            Heal::Disk { host } => self.heal_disk(host),
            Heal::Machine { host } => {
                self.hosts[host].work_us = self.plan.apply_us;
                Ok(())
            }
        }
    }

    pub(super) fn resume(&mut self, host: usize) -> CheckResult {
        let was_paused = self.hosts[host].is_paused();
        self.hosts[host].set_paused(false);
        self.coverage
            .hit_if(Situation::ResumedWithBacklog, was_paused && self.hosts[host].role() != Some(Role::Leader));
        self.run_batched_turn(host)
    }

    pub(super) fn heal_disk(&mut self, host: usize) -> CheckResult {
        let rules = self.plan.disk.clone();
        self.coverage.hit_if(Situation::DiskStalled, self.hosts[host].disk_faults.is_stalled());
        self.hosts[host].disk_faults.set_rules(rules);
        self.start_writing(host)
    }
}
