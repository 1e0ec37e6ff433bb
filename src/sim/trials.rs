//! Final trials on a recovered cluster, which test that its leader is stable and that it detects
//! corruption.
//!
//! - *Outsiders*: some members are cut off from the leader, but not from each other or from one
//!   follower. Alternatively, they receive no messages at all. They must not depose a leader that
//!   can reach a majority (thesis 4.2.3, 9.6).
//! - *Damage*: one member's state machine, or the end of its log, is corrupted in memory. The
//!   digests after a later write, or the hash chain of a later message, must reveal the corruption,
//!   and a corrupted log must be repaired. In some trials, just as the node notices, the leader
//!   pauses or is asked to transfer leadership to it.
//!
//! Trials begin after all other checks have passed, so they cannot hide another violation.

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

/// The value of `Trial::Damage::what` when the end of the log is corrupted.
const LOG: &str = "log";

/// A partition or corruption test that is running on the recovered cluster at the end of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trial {
    Outsiders { leader: usize, term: Term, until_us: u64 },
    Damage { host: usize, what: &'static str, until_us: u64, second: SecondFault },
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

impl World<'_> {
    /// Returns whether a node was deliberately corrupted in memory, which invalidates the checks of
    /// client results.
    pub(super) fn is_damaged_in_memory(&self) -> bool {
        matches!(self.healing.trial, Some(Trial::Damage { .. }))
    }

    /// Returns the deadline of a partition or corruption test that starts now. The test gets ten
    /// times the longest election timeout on the slowest clock, plus extra time for slow disks and
    /// links.
    fn trial_ends_us(&self) -> u64 {
        let longest_us = self.hosts.iter().map(Host::longest_election_timeout_us).max().unwrap_or(0);
        self.now_us + 10 * longest_us + self.plan.baseline.slack_us(8)
    }

    /// Returns whether the leader must survive the campaigns of members that are cut off from it.
    fn is_leader_protected(&self) -> bool {
        self.plan.options.check_quorum && self.plan.baseline.is_lossless()
    }

    /// Disconnects as many voters from the leader as possible while leaving it a majority. Returns
    /// false if this test is skipped.
    pub(super) fn try_outsiders(&mut self) -> bool {
        let members = self.working_voters();
        let majority = self.checker.members().majority();
        let Some(leader) = self.leader().filter(|leader| members.contains(leader)) else { return false };
        let Some(term) = self.hosts[leader].leader_term() else { return false };
        // During a membership change, the majority may need other nodes.
        let leader_config = self.hosts[leader].node().map(|node| node.status().configuration);
        if leader_config.is_none_or(|leader_config| leader_config.index() != self.checker.members().index()) {
            return false;
        }
        // An earlier candidate with a slow disk may still legitimately depose the leader.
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
        for (position, outsider) in outsiders.iter().enumerate() {
            let outsider = Self::id(*outsider);
            // The disconnected voters stay connected to one follower, unless they are to receive no
            // messages at all.
            let cut = others.iter().skip(usize::from(!deaf)).chain([&leader]).map(|host| Self::id(*host));
            for other in cut {
                rules.set(Links::One { from: other, to: outsider }, LinkRule::Cut { kind: None });
                if !deaf {
                    rules.set(Links::One { from: outsider, to: other }, LinkRule::Cut { kind: None });
                }
            }
            for other in outsiders.iter().take(if deaf { position } else { 0 }).map(|host| Self::id(*host)) {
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

    /// Corrupts a member's state machine or log in memory. Returns false if this test is skipped,
    /// for example because no other member could notice the corruption.
    pub(super) fn try_damage(&mut self) -> bool {
        let members = self.working_voters();
        if members.len() < 2 || !self.healing.requires_progress || !self.healing.rng.chance(1, 4) {
            return false;
        }
        // If the node may become the only voter, no other node could repair it.
        if self.checker.possible_members().any(|configuration| configuration.voters().len() < 2) {
            return false;
        }
        let members = self.working_members();
        let host = members[self.healing.rng.below(members.len() as u64) as usize];
        let Some(node) = self.hosts[host].node_mut() else { return false };
        let what = if self.healing.rng.chance(1, 2) && node.damage_log() {
            LOG
        } else {
            let Some(machine) = node.machine_mut() else { return false };
            let command = KvCommand::Set { key: "damaged".into(), value: "in memory".into() };
            machine.apply(&command.encode(), ApplyContext::default());
            "state machine"
        };
        let describe = || format!("the {what} of {} is damaged in memory", Self::id(host));
        self.trace.line(self.now_us, describe);
        self.report_planned(host, || super::HostEventKind::Planned(describe()));
        // If messages can be lost, allow extra time for elections.
        let until_us =
            self.trial_ends_us() + if self.plan.baseline.is_lossless() { 0 } else { self.recovery_timeout_us() };
        // A corrupted leader may spread its state through snapshots, so a majority may end up with
        // the corrupted state.
        let is_outvoted = self.leader() != Some(host) && self.plan.baseline.is_lossless();
        // A node with a damaged log does not vote, so the others must be able to elect a leader
        // without it.
        let is_spare =
            self.checker.members().is_majority(|voter| members.iter().any(|it| *it != host && Self::id(*it) == voter));
        let second = if is_spare && self.healing.rng.chance(2, 3) {
            SecondFault::Pending
        } else {
            SecondFault::Never { is_outvoted }
        };
        self.healing.trial = Some(Trial::Damage { host, what, until_us, second });
        true
    }

    /// Checks the running partition or corruption test, and returns whether it is over.
    pub(super) fn check_trial(&mut self, trial: Trial) -> Result<bool, Box<crate::check::Violation>> {
        match trial {
            Trial::Outsiders { leader, term, until_us } => {
                if self.hosts[leader].leader_term() != Some(term) {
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
                    // The node was being removed, so its peers ignore it and cannot detect the
                    // corruption.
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

    /// Returns whether every running node still considers this host a voter.
    fn is_voter_to_all(&self, host: usize) -> bool {
        let mut nodes = self.hosts.iter().filter_map(|host| host.node());
        nodes.all(|node| node.status().configuration.is_voter(Self::id(host)))
    }

    /// Counts the votes that are refused to disconnected members because the leader is still alive.
    pub(super) fn count_trial_event(&mut self, event: &EventKind) {
        let refuses = matches!(event, EventKind::VoteRefused { why: VoteRefusal::HearsLeader(_), .. });
        self.coverage.hit_if(Situation::StickinessNeeded, refuses && self.healing.trial.is_some());
    }

    /// Checks a node's event after one node was deliberately corrupted in memory.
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
            // The corrupted node has repaired its log, or has replaced its state with a snapshot.
            EventKind::QuarantineLeft | EventKind::SnapshotInstalled { .. } if host == damaged => self.damage_noticed(),
            EventKind::Quarantined | EventKind::StateDisputed { .. } if second == SecondFault::Pending => {
                let until_us = until_us + self.recovery_timeout_us();
                self.healing.trial = Some(Trial::Damage { host: damaged, what, until_us, second: SecondFault::Struck });
                let wait_us = self.healing.rng.below(100_000) * self.healing.rng.below(2);
                self.schedule(wait_us, SimEvent::SecondFault { host });
            }
            _ => {}
        }
        Ok(())
    }

    /// Pauses the leader, or asks it to transfer leadership to the node that noticed the
    /// corruption.
    pub(super) fn second_fault(&mut self, host: usize) -> CheckResult {
        let Some(leader) = self.leader() else { return Ok(()) };
        self.coverage.hit(Situation::FaultDuringDamage);
        if self.healing.rng.chance(1, 2) {
            self.pause(leader, 1_500_000);
            return Ok(());
        }
        let ticket = self.hosts[leader].new_ticket();
        self.send_input(leader, NodeInput::Transfer { ticket, to: Some(Self::id(host)) })
    }

    /// Ends the run successfully, because the corruption was detected or repaired.
    pub(super) fn damage_noticed(&mut self) {
        self.coverage.hit(Situation::DamageNoticed);
        self.finish();
    }
}
