//! Final trials on a recovered cluster, which test that its leader is stable and that it detects
//! corruption.
//!
//! - *Partition*: some members are cut off from the leader, but not from each other or from one
//!   follower. Alternatively, they receive no messages at all. They must not depose a leader that
//!   can reach a majority (thesis 4.2.3, 9.6).
//! - *Corruption*: one member's state machine, or the end of its log, is corrupted in memory. The
//!   digests after a later write, or the hash chain of a later message, must reveal the corruption,
//!   and a corrupted log must be repaired. In some trials, just as the node notices, the leader
//!   pauses or is asked to transfer leadership to it.
//!
//! Trials begin after all other checks have passed, so they cannot hide another violation.

use super::healed_nodes::HealedNodes;
use super::recovery_timeout_us;
use crate::machine::ApplyContext;
use crate::machine::kv::KvCommand;
use crate::raft::rng::Rng;
use crate::raft::{EventKind, Term};
use crate::safety::{CheckResult, Property, violation};
use crate::sim::context::{Checked, Context, Phase};
use crate::sim::events::{Action, SimEvent};
use crate::sim::host::{Host, Hosts, node_id};
use crate::sim::network::Network;
use crate::transport::faults::{LinkRule, Links};

/// The value of `Trial::Corruption::target` when the end of the log is corrupted.
const LOG: &str = "log";

/// The key that is written directly to one node's state machine in order to corrupt it.
pub(super) const CORRUPTED_KEY: &str = "damaged";

/// A partition or corruption test that is running on the recovered cluster at the end of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trial {
    Partition { leader: usize, term: Term, until_us: u64 },
    Corruption { host: usize, target: &'static str, until_us: u64, second: SecondFault },
}

/// Whether a second fault strikes when the in-memory corruption is noticed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SecondFault {
    Pending,
    Struck,
    /// No second fault strikes. If `is_outvoted` is set, the other nodes can identify the corrupted
    /// node, so only that node may halt.
    Never {
        is_outvoted: bool,
    },
}

impl Trial {
    /// Disconnects as many voters from the leader as possible while leaving it a majority. Returns
    /// `None` if this test is skipped.
    pub(super) fn partition(
        ctx: &mut Context<'_>,
        hosts: &Hosts,
        network: &mut Network,
        healed: &HealedNodes,
        rng: &mut Rng,
    ) -> Option<Self> {
        let members = healed.working_voters(ctx, hosts);
        let majority = ctx.checker.members().majority();
        let leader = hosts.leader().filter(|leader| members.contains(leader))?;
        let term = hosts[leader].leader_term()?;
        // Skip the trial during a membership change, because the leader's majority may then depend
        // on nodes outside `members`.
        let leader_config = hosts[leader].node().map(|node| node.status().configuration);
        if leader_config.is_none_or(|leader_config| leader_config.index() != ctx.checker.members().index()) {
            return None;
        }
        // Skip the trial if a node has a higher term than the leader. It may be a candidate whose
        // slow disk has delayed its vote requests, and it may legitimately depose the leader.
        if hosts.iter().any(|host| host.term() > Some(term)) {
            return None;
        }
        let spared = members.len().saturating_sub(majority);
        if spared == 0 || majority < 2 || !is_leader_protected(ctx) || !rng.chance(1, 2) {
            return None;
        }
        let mut followers: Vec<usize> = members.into_iter().filter(|host| *host != leader).collect();
        let first = rng.below(followers.len() as u64) as usize;
        followers.rotate_left(first);
        let (outsiders, others) = followers.split_at(spared);
        let deaf = rng.chance(1, 3);
        let mut rules = network.rules().clone();
        for (position, outsider) in outsiders.iter().enumerate() {
            let outsider = node_id(*outsider);
            // If `deaf` is set, the outsiders receive no messages at all. Otherwise, they keep
            // their links to one follower on the leader's side.
            let cut = others.iter().skip(usize::from(!deaf)).chain([&leader]).map(|host| node_id(*host));
            for other in cut {
                rules.set(Links::One { from: other, to: outsider }, LinkRule::Cut { kind: None });
                if !deaf {
                    rules.set(Links::One { from: outsider, to: other }, LinkRule::Cut { kind: None });
                }
            }
            for other in outsiders.iter().take(if deaf { position } else { 0 }).map(|host| node_id(*host)) {
                rules.set(Links::Between(outsider, other), LinkRule::Cut { kind: None });
            }
        }
        network.set_rules(rules);
        ctx.log(|| {
            let names: Vec<String> = outsiders.iter().map(|host| node_id(*host).to_string()).collect();
            format!(
                "{} no longer receive from their leader{}",
                names.join(" "),
                if deaf { ", or from any other node" } else { "" }
            )
        });
        Some(Self::Partition { leader, term, until_us: deadline_us(ctx, hosts) })
    }

    /// Corrupts a member's state machine or log in memory. Returns the trial and the action that
    /// announces it. Returns `None` if the test is skipped, for example because no other member
    /// could notice the corruption.
    pub(super) fn corrupt(
        ctx: &mut Context<'_>,
        hosts: &mut Hosts,
        healed: &HealedNodes,
        rng: &mut Rng,
    ) -> Option<(Self, Action)> {
        let members = healed.working_voters(ctx, hosts);
        if members.len() < 2 || !rng.chance(1, 4) {
            return None;
        }
        // Skip the trial if the cluster may shrink to one voter. If that voter were corrupted, no
        // other node could repair it.
        if ctx.checker.possible_members().any(|configuration| configuration.voters().len() < 2) {
            return None;
        }
        let members = healed.working_members(ctx, hosts);
        let host = members[rng.below(members.len() as u64) as usize];
        let node = hosts[host].node_mut()?;
        let target = if rng.chance(1, 2) && node.corrupt_last_entry() {
            LOG
        } else {
            let machine = node.machine_mut()?;
            let command = KvCommand::Set { key: CORRUPTED_KEY.into(), value: "in memory".into() };
            machine.apply(&command.encode(), ApplyContext::default());
            "state machine"
        };
        let description = format!("the {target} of {} is damaged in memory", node_id(host));
        ctx.log(|| &description);
        ctx.trace.end_before_damage();
        ctx.enter(Phase::MemoryCorrupted);
        // If messages can be lost, allow extra time for elections.
        let until_us =
            deadline_us(ctx, hosts) + if ctx.plan.baseline.is_lossless() { 0 } else { recovery_timeout_us(ctx) };
        // The other nodes can outvote the corrupted node only if it doesn't lead. A corrupted
        // leader may spread its state to a majority through snapshots.
        let is_outvoted = hosts.leader() != Some(host) && ctx.plan.baseline.is_lossless();
        // A node with a damaged log does not vote, so the others must be able to elect a leader
        // without it.
        let is_spare =
            ctx.checker.members().is_majority(|voter| members.iter().any(|it| *it != host && node_id(*it) == voter));
        let second =
            if is_spare && rng.chance(2, 3) { SecondFault::Pending } else { SecondFault::Never { is_outvoted } };
        Some((Self::Corruption { host, target, until_us, second }, Action::Announce { host, description }))
    }

    /// Returns the host whose state machine was corrupted, if any.
    pub(super) fn corrupted_machine(&self) -> Option<usize> {
        match *self {
            Self::Corruption { host, target, .. } if target != LOG => Some(host),
            _ => None,
        }
    }

    /// Checks the running partition or corruption test, and returns whether it is over.
    pub(super) fn check(&self, ctx: &mut Context<'_>, hosts: &Hosts) -> Checked<bool> {
        match *self {
            Self::Partition { leader, term, until_us } => {
                if hosts[leader].leader_term() != Some(term) {
                    violation(Property::Liveness, || {
                        format!(
                            "{} led {term} and could reach a majority, but members that it could not reach have deposed it",
                            node_id(leader)
                        )
                    })?;
                }
                Ok(ctx.now_us() >= until_us)
            }
            Self::Corruption { host, target, until_us, .. } => {
                if ctx.now_us() >= until_us && !is_voter_to_all(hosts, host) {
                    // The node was being removed, so its peers ignore it and cannot detect the
                    // corruption.
                    ctx.finish();
                    return Ok(false);
                }
                if ctx.now_us() >= until_us {
                    violation(Property::Detection, || {
                        format!(
                            "the {target} of {} is damaged, but the damage was not detected or not handled",
                            node_id(host)
                        )
                    })?;
                }
                Ok(false)
            }
        }
    }

    /// Checks an event reported by `host`. Does nothing unless this trial has corrupted a node's
    /// memory.
    pub(super) fn check_event(
        &mut self,
        ctx: &mut Context<'_>,
        rng: &mut Rng,
        host: usize,
        event: &EventKind,
    ) -> CheckResult {
        let Self::Corruption { host: damaged, target, until_us, second } = *self else { return Ok(()) };
        match event {
            EventKind::Violated { evidence }
                if host != damaged && second == (SecondFault::Never { is_outvoted: true }) =>
            {
                return violation(Property::Evidence, || {
                    format!("{} stops, but the {target} of {} is damaged: {evidence}", node_id(host), node_id(damaged))
                });
            }
            EventKind::Violated { .. } => ctx.corruption_detected(),
            // The corrupted node has repaired its log, or has replaced its state with a snapshot.
            EventKind::QuarantineLeft | EventKind::SnapshotInstalled { .. } if host == damaged => {
                ctx.corruption_detected();
            }
            EventKind::Quarantined | EventKind::StateDisputed { .. } if second == SecondFault::Pending => {
                let until_us = until_us + recovery_timeout_us(ctx);
                *self = Self::Corruption { host: damaged, target, until_us, second: SecondFault::Struck };
                let wait_us = rng.below(100_000) * rng.below(2);
                ctx.schedule(wait_us, SimEvent::SecondFault { host });
            }
            _ => {}
        }
        Ok(())
    }
}

/// Returns the deadline of a partition or corruption test that starts now. The test gets ten
/// times the longest election timeout on the slowest clock, plus extra time for slow disks and
/// links.
fn deadline_us(ctx: &Context<'_>, hosts: &Hosts) -> u64 {
    let longest_us = hosts.iter().map(Host::longest_election_timeout_us).max().unwrap_or(0);
    ctx.now_us() + 10 * longest_us + ctx.plan.baseline.slack_us(8)
}

/// Returns whether the leader must keep its leadership when members that are cut off from it start
/// elections.
fn is_leader_protected(ctx: &Context<'_>) -> bool {
    ctx.plan.options.check_quorum && ctx.plan.baseline.is_lossless()
}

/// Returns whether every running node still considers this host a voter.
fn is_voter_to_all(hosts: &Hosts, host: usize) -> bool {
    let mut nodes = hosts.iter().filter_map(|host| host.node());
    nodes.all(|node| node.status().configuration.is_voter(node_id(host)))
}
