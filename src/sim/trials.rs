//! Trials at the end of a run, when the healed core is at peace: is it left in peace, and does it notice damage?
//!
//! - *Outsiders*: some members lose their leader, but not each other, nor one of the followers; or they go deaf. They must
//!   not depose a leader that a majority hears (thesis 4.2.3, 9.6).
//! - *Damage*: in the memory of one member, its state machine or the end of its log goes wrong. The digests of a later
//!   write, or the chain of a later message, must show it; and a log must be mended. In some of these trials the leader
//!   pauses, or is asked to hand over to the damaged node, just when that node notices.
//!
//! Kept true: trials begin when everything else has been checked, so they cannot hide another violation.
//! Not here: how the core got there (`liveness.rs`).

use super::coverage::Situation;
use super::host::Host;
use super::world::{SimEvent, World};
use crate::check::{CheckResult, Property, broken};
use crate::machine::ApplyContext;
use crate::machine::kv::KvCommand;
use crate::node::NodeInput;
use crate::raft::event::VoteRefusal;
use crate::raft::{EventKind, Term};
use crate::transport::faults::{LinkRule, Links};

/// What is damaged, if it is the end of the log.
const LOG: &str = "log";

/// A trial that is under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trial {
    Outsiders { leader: usize, term: Term, until_us: u64 },
    Damage { host: usize, what: &'static str, until_us: u64, second: SecondFault },
}

/// Whether another fault strikes when the damage is noticed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SecondFault {
    Waits,
    Struck,
    /// None does. Only the damaged node may stop, if the others can tell that it is the one.
    Never {
        is_outvoted: bool,
    },
}

impl World<'_> {
    /// Whether a state machine was damaged on purpose. Nobody may be judged by it any more.
    pub(super) fn is_damaged_in_memory(&self) -> bool {
        matches!(self.healing.trial, Some(Trial::Damage { .. }))
    }

    /// How long a trial may take: several of the longest election timeouts, by the slowest clock.
    fn trial_ends_us(&self) -> u64 {
        let longest_us = self.hosts.iter().map(Host::longest_election_timeout_us).max().unwrap_or(0);
        self.now_us + 10 * longest_us + self.plan.climate.slack_us(8)
    }

    /// Whether members that do not hear the leader must not depose it.
    fn is_leader_protected(&self) -> bool {
        self.plan.options.check_quorum && self.plan.climate.keeps_leaders()
    }

    /// Cuts as many members off from the leader as it can spare. False if it cannot spare any.
    pub(super) fn try_outsiders(&mut self) -> bool {
        let members = self.working_voters();
        let majority = self.judge.members().majority();
        let Some(leader) = self.leader().filter(|leader| members.contains(leader)) else { return false };
        let Some(term) = self.hosts[leader].leads() else { return false };
        // While members change, others may be needed for a majority.
        let knows = self.hosts[leader].node().map(|node| node.status().configuration);
        if knows.is_none_or(|knows| knows.index() != self.judge.members().index()) {
            return false;
        }
        // One that was elected candidate earlier, and whose disk is slow, may depose the leader by right.
        if self.hosts.iter().any(|host| host.term() > Some(term)) {
            return false;
        }
        let spared = members.len().saturating_sub(majority);
        if spared == 0 || majority < 2 || !self.is_leader_protected() || !self.healing.rng.chance(1, 2) {
            return false;
        }
        let mut followers: Vec<usize> = members.into_iter().filter(|host| *host != leader).collect();
        let first = self.healing.rng.below(followers.len() as u64) as usize;
        followers.rotate_left(first);
        let (outsiders, others) = followers.split_at(spared);
        let deaf = self.healing.rng.chance(1, 3);
        let mut rules = self.net.rules().clone();
        for (place, outsider) in outsiders.iter().enumerate() {
            let outsider = Self::id(*outsider);
            // The first of the others stays connected both ways.
            let cut = others.iter().skip(usize::from(!deaf)).chain([&leader]).map(|host| Self::id(*host));
            for other in cut {
                rules.set(Links::One { from: other, to: outsider }, LinkRule::Cut { kind: None });
                if !deaf {
                    rules.set(Links::One { from: outsider, to: other }, LinkRule::Cut { kind: None });
                }
            }
            for other in outsiders.iter().take(if deaf { place } else { 0 }).map(|host| Self::id(*host)) {
                rules.set(Links::Between(outsider, other), LinkRule::Cut { kind: None });
            }
        }
        self.net.set_rules(rules);
        self.trace.line(self.now_us, || {
            let names: Vec<String> = outsiders.iter().map(|host| Self::id(*host).to_string()).collect();
            format!(
                "{} no longer receive from their leader{}",
                names.join(" "),
                if deaf { ", or from any other node" } else { "" }
            )
        });
        self.healing.trial = Some(Trial::Outsiders { leader, term, until_us: self.trial_ends_us() });
        true
    }

    /// Damages the state machine or the log of a member in memory. False if no other member could notice.
    pub(super) fn try_damage(&mut self) -> bool {
        let members = self.working_voters();
        if members.len() < 2 || !self.healing.demanded || !self.healing.rng.chance(1, 4) {
            return false;
        }
        // Where it is about to be the only voter, nobody could mend it.
        if self.judge.possible_members().any(|configuration| configuration.voters().len() < 2) {
            return false;
        }
        let members = self.working_members();
        let host = members[self.healing.rng.below(members.len() as u64) as usize];
        let Some(node) = self.hosts[host].node_mut() else { return false };
        let what = if self.healing.rng.chance(1, 2) && node.damage_log() {
            LOG
        } else {
            let Some(machine) = node.machine_mut() else { return false };
            let wrong = KvCommand::Set { key: "damaged".into(), value: "in memory".into() };
            machine.apply(&wrong.encode(), ApplyContext::default());
            "state machine"
        };
        let told = || format!("the {what} of {} is damaged in memory", Self::id(host));
        self.trace.line(self.now_us, told);
        self.note_planned(host, || super::HostEventKind::Planned(told()));
        // Where messages get lost, there may be elections first.
        let until_us = self.trial_ends_us() + if self.plan.climate.keeps_leaders() { 0 } else { self.bound_us() };
        // A damaged leader may spread its state through snapshots, and then no majority disagrees with it.
        let is_outvoted = self.leader() != Some(host) && self.plan.climate.keeps_leaders();
        // A node with a damaged log does not vote, so the others must be able to elect a leader without it.
        let is_spare =
            self.judge.members().is_majority(|voter| members.iter().any(|it| *it != host && Self::id(*it) == voter));
        let second = if is_spare && self.healing.rng.chance(2, 3) {
            SecondFault::Waits
        } else {
            SecondFault::Never { is_outvoted }
        };
        self.healing.trial = Some(Trial::Damage { host, what, until_us, second });
        true
    }

    /// Checks the trial that is under way. True when it is over.
    pub(super) fn check_trial(&mut self, trial: Trial) -> Result<bool, Box<crate::check::Violation>> {
        match trial {
            Trial::Outsiders { leader, term, until_us } => {
                if self.hosts[leader].leads() != Some(term) {
                    broken(Property::Liveness, || {
                        format!(
                            "{} led {term} and could reach a majority, but members that it could not reach have deposed it",
                            Self::id(leader)
                        )
                    })?;
                }
                Ok(self.now_us >= until_us)
            }
            Trial::Damage { host, what, until_us, .. } => {
                if self.now_us >= until_us && !self.is_voter_to_all(host) {
                    // It was being removed, and nobody listens to it any more. Its state cannot be judged either.
                    self.finish();
                    return Ok(false);
                }
                if self.now_us >= until_us {
                    broken(Property::Detection, || {
                        format!(
                            "the {what} of {} is damaged, but the damage was not detected or not handled",
                            Self::id(host)
                        )
                    })?;
                }
                if what != LOG {
                    // Digests are compared after the next write.
                    let client = self.plan.clients as usize;
                    self.abandon(client);
                    self.invoke(client);
                    self.read_at(client + 1 + host, &"damaged".into(), host, 0);
                }
                Ok(false)
            }
        }
    }

    /// Whether every node that runs still knows this one as a voter.
    fn is_voter_to_all(&self, host: usize) -> bool {
        let mut nodes = self.hosts.iter().filter_map(|host| host.node());
        nodes.all(|node| node.status().configuration.is_voter(Self::id(host)))
    }

    /// Counts refusals that protect a leader from members that do not hear it.
    pub(super) fn note_trial(&mut self, event: &EventKind) {
        let refuses = matches!(event, EventKind::VoteRefused { why: VoteRefusal::HearsLeader(_), .. });
        self.coverage.hit_if(Situation::StickinessNeeded, refuses && self.healing.trial.is_some());
    }

    /// An event of a node while the memory of one is damaged.
    pub(super) fn check_damage_event(&mut self, host: usize, event: &EventKind) -> CheckResult {
        let Some(Trial::Damage { host: damaged, what, until_us, second }) = self.healing.trial else { return Ok(()) };
        match event {
            EventKind::Violated { evidence }
                if host != damaged && second == (SecondFault::Never { is_outvoted: true }) =>
            {
                return broken(Property::Evidence, || {
                    format!("{} stops, but the {what} of {} is damaged: {evidence}", Self::id(host), Self::id(damaged))
                });
            }
            EventKind::Violated { .. } => self.damage_noticed(),
            // A damaged log is noticed first, and then it has to heal; or what was damaged is gone.
            EventKind::QuarantineLeft | EventKind::SnapshotInstalled { .. } if host == damaged => self.damage_noticed(),
            EventKind::Quarantined | EventKind::StateDisputed { .. } if second == SecondFault::Waits => {
                let until_us = until_us + self.bound_us();
                self.healing.trial = Some(Trial::Damage { host: damaged, what, until_us, second: SecondFault::Struck });
                let wait_us = self.healing.rng.below(100_000) * self.healing.rng.below(2);
                self.after(wait_us, SimEvent::SecondFault { host });
            }
            _ => {}
        }
        Ok(())
    }

    /// The leader pauses, or is asked to hand over to a node that has noticed damage.
    pub(super) fn second_fault(&mut self, host: usize) -> CheckResult {
        let Some(leader) = self.leader() else { return Ok(()) };
        self.coverage.hit(Situation::FaultDuringDamage);
        if self.healing.rng.chance(1, 2) {
            self.pause(leader, 1_500_000);
            return Ok(());
        }
        let ticket = self.hosts[leader].new_ticket();
        self.give(leader, NodeInput::Transfer { ticket, to: Some(Self::id(host)) })
    }

    /// A node has noticed damage and stopped, or its leader has mended it.
    pub(super) fn damage_noticed(&mut self) {
        self.coverage.hit(Situation::DamageNoticed);
        self.finish();
    }
}
