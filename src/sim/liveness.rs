//! The second phase of a run, in which the faults end and the cluster must make progress again.
//!
//! A random subset of the nodes, called the core, is healed. Its nodes with undamaged disks form a
//! majority of the cluster, and the other nodes stay down or cut off. Within a time limit, the core
//! must elect a leader, bring all its state machines to the same state, end every quarantine and
//! accept new writes. After that, its term must not change (paper §5.6, §9.3).

use super::coverage::Situation;
use super::fault::DiskFault;
use super::host::Host;
use super::plan::{RunPlan, Stream};
use super::trials::Trial;
use super::world::{SimEvent, World};
use crate::check::{CheckResult, Property, broken};
use crate::machine::kv::{KvQuery, KvReply, LIST_MAX};
use crate::node::Node;
use crate::raft::rng::Rng;
use crate::raft::{Index, NodeId, Role, Status, Term};
use crate::transport::faults::{LinkRule, Links, Rules};

/// The time within which the healed nodes must make progress again, in virtual microseconds.
const RECOVERY_TIMEOUT_US: u64 = 20_000_000;

/// The extra time allowed in runs with slow disks or links, as a number of disk writes and round
/// trips.
const SLACK_STEPS: u64 = 100;

/// The interval between two progress checks, in virtual microseconds.
const CHECK_INTERVAL_US: u64 = 50_000;

/// How long the term must stay unchanged once the healed nodes have recovered, in microseconds.
const STABLE_US: u64 = 700_000;

/// The number of new writes that must be acknowledged after healing.
const PROBES: u64 = 2;

/// The state of the healing phase, which follows the fault phase of a run.
pub(super) struct Healing {
    pub(super) rng: Rng,
    begun_us: Option<u64>,
    core: Vec<usize>,
    /// A healed node whose disk never completes a request. It may follow, but must not lead.
    stalled: Option<usize>,
    /// The time by which all messages and faults from before healing have taken effect. Until then,
    /// they may still raise the term.
    quiet_from_us: u64,
    /// Whether progress is required, which is the case if enough disks are undamaged.
    pub(super) requires_progress: bool,
    /// The time at which the healed nodes became stable, with their term and configuration index.
    stable: Option<(u64, Term, Index)>,
    /// The last time at which the healed nodes were working but an old message or fault could still
    /// raise their term.
    worked_us: u64,
    next_probe_us: u64,
    /// The final partition or corruption test that is running on the recovered cluster, if any.
    pub(super) trial: Option<Trial>,
}

impl Healing {
    pub(super) fn new(plan: &RunPlan) -> Self {
        Self {
            rng: plan.rng(Stream::Healing),
            begun_us: None,
            core: Vec::new(),
            stalled: None,
            quiet_from_us: 0,
            requires_progress: false,
            stable: None,
            worked_us: 0,
            next_probe_us: 0,
            trial: None,
        }
    }

    /// Returns the healed hosts, except the one with a permanently stalled disk.
    pub(super) fn members(&self) -> impl Iterator<Item = usize> + '_ {
        self.core.iter().copied().filter(|host| Some(*host) != self.stalled)
    }

    /// Returns whether this host's disk stays stalled until the end of the run.
    pub(super) fn stalls(&self, host: usize) -> bool {
        self.stalled == Some(host)
    }

    pub(super) const fn has_stalled_disk(&self) -> bool {
        self.stalled.is_some()
    }

    pub(super) fn has_begun(&self) -> bool {
        self.begun_us.is_some()
    }

    /// Returns the leader among the healed hosts, or a random healed host if none leads.
    pub(super) fn probe_target(&mut self, hosts: &[Host]) -> Option<usize> {
        let leader = self
            .core
            .iter()
            .copied()
            .filter(|host| Some(*host) != self.stalled && hosts[*host].leader_term().is_some())
            .max_by_key(|host| hosts[*host].leader_term());
        let any = self.rng.below(self.core.len().max(1) as u64) as usize;
        leader.or_else(|| self.core.get(any).copied())
    }
}

impl World<'_> {
    /// Ends the fault phase, and heals a random subset of the nodes that includes a majority.
    pub(super) fn begin_healing(&mut self) -> CheckResult {
        self.era += 1;
        self.message_faults.end();
        self.armed.clear();
        self.healing.begun_us = Some(self.now_us);
        // The last delayed message may raise a term only after a slow disk write and a reply.
        self.healing.quiet_from_us = self.last_disruption_us() + self.plan.baseline.slack_us(2);
        let count = self.hosts.len();
        let majority = count / 2 + 1;
        self.healing.requires_progress = self.can_spare(&self.unsound());
        let core = self.draw_core();
        let sound_core = core.iter().filter(|host| !self.is_unsound(**host)).count();
        self.coverage.hit_if(Situation::CoreSmallerThanCluster, core.len() < count && self.healing.requires_progress);
        let names: Vec<String> = core.iter().map(|host| Self::id(*host).to_string()).collect();
        self.trace.line(self.now_us, || format!("healed: {}", names.join(" ")));
        let mut rules = Rules::new((0..count).map(Self::id), self.plan.base_delay_us);
        self.plan.baseline.apply_loss(&mut rules, &self.pairs(|_, _| true));
        // Only PreVote and CheckQuorum together keep a node that can send but not receive from
        // disrupting the healed nodes.
        let protected = self.plan.options.pre_vote && self.plan.options.check_quorum;
        // The unhealed nodes may stay connected to each other, but are too few to elect a leader.
        let together = self.healing.rng.chance(1, 2);
        for host in (0..count).filter(|host| !core.contains(host)) {
            for other in (0..count).filter(|other| *other != host && (!together || core.contains(other))) {
                rules.set(Links::Between(Self::id(host), Self::id(other)), LinkRule::Cut { kind: None });
            }
            if protected && self.healing.rng.chance(1, 2) {
                for to in core.iter().map(|to| Self::id(*to)) {
                    rules.heal(Links::One { from: Self::id(host), to });
                }
            }
        }
        if sound_core > majority && self.plan.spares == 0 && self.healing.rng.chance(1, 4) {
            let position = self.healing.rng.below(core.len() as u64) as usize;
            self.healing.stalled = Some(core[position]);
            self.coverage.hit(Situation::CoreWithStalledDisk);
        }
        self.net.set_rules(rules);
        self.healing.core.clone_from(&core);
        for host in 0..count {
            self.hosts[host].clock.set_pace(self.plan.clock_permille(host), self.now_us);
            self.hosts[host].crash_after = None;
            self.hosts[host].work_us = self.plan.apply_us;
            if core.contains(&host) {
                self.heal_disk(host)?;
                self.resume(host)?;
                let incarnation = self.hosts[host].incarnation;
                let wait_us = self.healing.rng.below(200_000);
                self.schedule(wait_us, SimEvent::Start { host, incarnation });
            } else if self.healing.rng.chance(1, 2) {
                self.crash_for(host, true, None)?;
            }
        }
        if let Some(stalled) = self.healing.stalled {
            self.break_disk(stalled, DiskFault::Stall);
        }
        self.schedule(CHECK_INTERVAL_US, SimEvent::CheckProgress);
        Ok(())
    }

    /// Chooses the hosts to heal: a majority with undamaged disks, plus some random others.
    fn draw_core(&mut self) -> Vec<usize> {
        let count = self.hosts.len();
        let majority = count / 2 + 1;
        let mut sound: Vec<usize> = (0..count).filter(|host| !self.is_unsound(*host)).collect();
        // If the membership can change, any node may be needed for a majority.
        let changing = self.plan.spares > 0;
        let mut core = Vec::new();
        while core.len() < majority && !sound.is_empty() {
            let position = self.healing.rng.below(sound.len() as u64) as usize;
            core.push(sound.swap_remove(position));
        }
        for host in 0..count {
            if !core.contains(&host)
                && !self.hosts[host].dead
                && !self.hosts[host].fence_lost
                && !self.is_replaced(host)
                && (self.healing.rng.chance(2, 3) || changing)
            {
                core.push(host);
            }
        }
        core.sort_unstable();
        core
    }

    /// Checks whether the healed nodes make progress, and ends the run once they have been stable
    /// for long enough.
    pub(super) fn check_progress(&mut self) -> CheckResult {
        let Some(begun_us) = self.healing.begun_us else { return Ok(()) };
        let waited_us = self.now_us - begun_us;
        if let Some(trial) = self.healing.trial {
            if self.check_trial(trial)? {
                return self.end();
            }
            self.schedule(CHECK_INTERVAL_US, SimEvent::CheckProgress);
            return Ok(());
        }
        if self.operations.is_busy() {
            self.check_operation()?;
            self.healing.begun_us = Some(self.now_us);
            self.healing.stable = None;
            self.schedule(CHECK_INTERVAL_US, SimEvent::CheckProgress);
            return Ok(());
        }
        if !self.healing.requires_progress {
            if waited_us > 2_000_000 {
                return self.end();
            }
            self.check_again();
            return Ok(());
        }
        let recovery_timeout_us = self.recovery_timeout_us();
        match (self.why_not_working(), self.healing.stable) {
            (_, Some((_, term, members))) if self.highest_term() != term => {
                let current = self.highest_term();
                // A membership change that began before healing may legitimately remove the leader.
                if self.plan.baseline.is_lossless() && self.checker.members().index() == members {
                    return broken(Property::Liveness, || {
                        format!("term {term} rises to {current} although nothing is wrong")
                    });
                }
                self.healing.stable = None;
            }
            // A message or fault from before healing may still raise the term.
            (None, None) if waited_us < recovery_timeout_us && !self.is_quiet() => self.healing.worked_us = self.now_us,
            (None, None) => {
                let term = self.highest_term();
                self.healing.stable = Some((self.now_us, term, self.checker.members().index()));
            }
            (None, Some((since_us, ..))) => {
                // Votes from before healing may have elected an unhealed node. Give it time to step
                // down.
                let awaits_step_down = self.leader_outside_core().is_some()
                    && self.now_us < self.healing.quiet_from_us + self.recovery_timeout_us();
                self.coverage.hit_if(Situation::LeaderOutsideCore, awaits_step_down);
                if self.now_us - since_us >= STABLE_US
                    && !awaits_step_down
                    && !self.try_operation()?
                    && !self.try_outsiders()
                {
                    return self.end();
                }
            }
            // A membership change from before healing needs an unhealed node, so progress is
            // impossible.
            (Some(_), None) if waited_us >= recovery_timeout_us && self.needs_an_outsider() => {
                self.healing.requires_progress = false;
            }
            (Some(reason), None)
                if self.now_us - begun_us.max(self.healing.worked_us) >= recovery_timeout_us + STABLE_US =>
            {
                return broken(Property::Liveness, || {
                    format!("{} s after healing {:?}: {reason}", waited_us / 1_000_000, self.core_ids())
                });
            }
            (Some(reason), Some((since_us, ..))) if self.now_us - since_us >= recovery_timeout_us + STABLE_US => {
                return broken(Property::Liveness, || format!("the healed cluster has stopped working: {reason}"));
            }
            // The cluster has not recovered yet, or a probe write is in flight.
            (Some(_), _) => {}
        }
        self.check_again();
        Ok(())
    }

    /// Returns the time limit for recovery, allowing for the run's slow disks and links. The limit
    /// grows with the log, because a follower may have to receive every entry one at a time.
    pub(super) fn recovery_timeout_us(&self) -> u64 {
        RECOVERY_TIMEOUT_US + self.plan.baseline.slack_us(SLACK_STEPS + self.checker.frontier().0)
    }

    /// Returns whether nothing from before healing can still raise the term: all old messages have
    /// arrived, and the node with the stalled disk has no higher term.
    fn is_quiet(&self) -> bool {
        let term = |host: usize| self.hosts[host].node().map(|node| node.status().hard_state.current_term);
        // The target of a leadership transfer requests votes only once its own vote is synced.
        let highest = self.highest_term();
        let campaigns = |host: &Host| {
            let status = host.node().map(Node::status);
            status.is_some_and(|it| it.role == Role::Candidate && it.hard_state.current_term > highest)
        };
        // A candidate that is cut off may campaign forever, so wait only for a limited time.
        let waits_for_candidates = self.now_us < self.healing.quiet_from_us + STABLE_US;
        self.now_us > self.healing.quiet_from_us
            && !(waits_for_candidates && self.hosts.iter().any(campaigns))
            && self.healing.stalled.is_none_or(|stalled| term(stalled).is_some_and(|term| term <= self.highest_term()))
    }

    /// Returns whether a healed node has a configuration in which the healed nodes lack a majority.
    fn needs_an_outsider(&self) -> bool {
        let core: Vec<NodeId> = self.healing.members().map(Self::id).collect();
        let lacks = |node: &Node| !node.status().configuration.is_majority(|voter| core.contains(&voter));
        self.healing.members().filter_map(|host| self.hosts[host].node()).any(lacks)
    }

    fn check_again(&mut self) {
        self.schedule(CHECK_INTERVAL_US, SimEvent::CheckProgress);
        let enough = self.workload.probes_answered() >= PROBES;
        // Space out the later probe writes, so that the nodes can converge between them.
        if !enough || (self.healing.stable.is_none() && self.now_us >= self.healing.next_probe_us) {
            self.healing.next_probe_us = self.now_us + STABLE_US + self.plan.baseline.slack_us(4);
            let client = self.plan.clients as usize;
            self.invoke(client);
        }
    }

    fn core_ids(&self) -> Vec<NodeId> {
        self.healing.core.iter().map(|host| Self::id(*host)).collect()
    }

    fn highest_term(&self) -> Term {
        let members = self.working_members();
        let terms = members.into_iter().filter_map(|host| self.hosts[host].node());
        terms.map(|node| node.status().hard_state.current_term).max().unwrap_or_default()
    }

    /// Returns the reason why the healed nodes have not yet recovered, or `None` if they have.
    pub(super) fn why_not_working(&self) -> Option<String> {
        let mut all: Vec<Status> = Vec::new();
        for host in self.working_members() {
            match self.hosts[host].node() {
                None => return Some(format!("{} is down", Self::id(host))),
                Some(node) => all.push(node.status()),
            }
        }
        if let Some(host) = self.healing.members().find(|host| self.must_learn_of_removal(*host)) {
            return Some(format!("{} was removed, and has not learned of it", Self::id(host)));
        }
        let describe = |status: &Status| {
            format!(
                "{} {} term {} leader {:?} last {} commit {} applied {}{}",
                status.id,
                status.role.name(),
                status.hard_state.current_term,
                status.leader,
                status.last,
                status.commit,
                status.applied,
                if status.quarantined { " quarantined" } else { "" }
            )
        };
        let leader = all.iter().map(|status| status.leader).next().flatten();
        let settled = leader.is_some_and(|leader| self.checker.members().is_voter(leader))
            && leader != self.healing.stalled.map(Self::id)
            && all.iter().all(|status| status.leader == leader);
        let healthy = all
            .iter()
            .all(|status| !status.quarantined && !status.configuration.is_joint() && status.pending_reads == 0);
        let (applied, digest) = all.first().map(|status| (status.applied, status.digest))?;
        let converged = all.iter().all(|s| (s.applied, s.commit, s.digest) == (applied, applied, digest));
        let probed = self.workload.probes_answered() >= PROBES;
        if settled && healthy && converged && probed {
            return None;
        }
        let lines: Vec<_> = all.iter().map(describe).collect();
        Some(format!("{} probes answered; {}", self.workload.probes_answered(), lines.join("; ")))
    }

    /// Returns whether a removed node is still running even though it knows a healthy voter that
    /// could report the removal.
    fn must_learn_of_removal(&self, host: usize) -> bool {
        let id = Self::id(host);
        let this = &self.hosts[host];
        let Some(known) = this.members().filter(|_| self.checker.members().has_removed(id)) else { return false };
        id < known.next_id() && self.working_members().into_iter().any(|other| known.is_voter(Self::id(other)))
    }

    /// Returns an unhealed node that still leads, although CheckQuorum should make it step down.
    fn leader_outside_core(&self) -> Option<usize> {
        let leads = |host: &usize| {
            !self.healing.core.contains(host)
                && !self.hosts[*host].is_paused()
                && self.hosts[*host].leader_term().is_some()
        };
        (0..self.hosts.len()).find(|host| self.plan.options.check_quorum && leads(host))
    }

    /// Checks that no unhealed node is still a leader, if CheckQuorum is enabled.
    fn no_leader_outside_core(&self) -> CheckResult {
        match self.leader_outside_core() {
            Some(host) if self.healing.requires_progress => broken(Property::Liveness, || {
                format!("{} still leads although no majority has answered it since the core was healed", Self::id(host))
            }),
            Some(_) | None => Ok(()),
        }
    }

    /// Runs the final checks on the whole cluster, and then either starts an in-memory corruption
    /// test or ends the run.
    fn end(&mut self) -> CheckResult {
        self.no_leader_outside_core()?;
        if self.healing.requires_progress {
            let baseline = self.plan.baseline;
            self.coverage.hit_if(Situation::BaselineSlowDisks, baseline.disk_us >= 200_000);
            self.coverage.hit_if(Situation::BaselineLongTrips, baseline.round_trip_us >= 200_000);
            self.coverage.hit_if(Situation::BaselineLoss, baseline.loss_per_million > 0);
            self.coverage.hit_if(Situation::BaselineStalls, baseline.stall_us > 0);
            self.coverage.hit_if(Situation::BaselineWrongClock, baseline.clock.is_some());
        }
        self.checker.durability()?;
        let query = KvQuery::List { prefix: bytes::Bytes::new(), limit: LIST_MAX };
        for host in &self.hosts {
            let Some((node, machine)) = host.node().and_then(|node| Some((node, node.machine()?))) else { continue };
            let applied: Index = node.status().applied;
            let actual = KvReply::decode(&machine.query(&query.encode()));
            let expected = self.checker.expected_reply(applied, &query);
            if actual.as_ref() != Ok(&expected) {
                let id = host.id;
                return broken(Property::StateMachineSafety, || {
                    format!("the state machine of {id} at {applied} has {actual:?}, expected {expected:?}")
                });
            }
        }
        self.search_histories()?;
        if self.healing.trial.is_none() && self.try_damage() {
            self.schedule(CHECK_INTERVAL_US, SimEvent::CheckProgress);
        } else {
            self.finish();
        }
        Ok(())
    }
}
