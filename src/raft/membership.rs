//! Changing the members of a cluster (paper §6; thesis 4.2, 4.3).
//!
//! A new member starts as a learner. Before learners become voters, they have to catch up, in rounds: each round
//! replicates what the log had at its start, and the last one must be shorter than an election timeout. Then the leader
//! appends a joint configuration, and once that is committed the new one. Whoever leads at that time does it, so a crash of
//! the leader cannot leave the cluster in between. Changes of learners and addresses alone need one entry.
//!
//! Kept true: at most one configuration is uncommitted; a leader appends none before it has committed an entry of its own
//! term; a node that was removed neither campaigns nor disturbs the others.
//! Not here: majorities (`configuration.rs`), which configuration is in force (`members.rs`).

use std::collections::BTreeMap;

use bytes::Bytes;

use super::configuration::{ChangeRefusal, Configuration, MemberChange};
use super::entry::EntryKind;
use super::event::{EventKind, StepDownReason};
use super::interface::{ChangeMembers, Outcome};
use super::message::Message;
use super::types::{Index, NodeId, Ticket, Ticks};
use super::{Progress, Raft, RoleState};
use crate::util::codec;
use crate::util::mutants::mutant;

/// Rounds in which a learner has to catch up before it is promoted (thesis 4.2.1).
const ROUNDS_MAX: u32 = 10;

/// A change that waits until the learners which it promotes have caught up.
#[derive(Clone, Debug)]
pub(super) struct CatchUp {
    ticket: Ticket,
    next: Configuration,
    promoted: Vec<NodeId>,
    round: u32,
    /// Last index of the log when the round began.
    goal: Index,
    /// A round of heartbeats that began after the request: who answers it is there.
    heartbeats: u64,
    began_at: Ticks,
    /// The furthest that the learners have come together, in entries and in bytes of a snapshot, and when they got there.
    furthest: (u64, u64),
    advanced_at: Ticks,
}

impl CatchUp {
    /// The learner that it promotes and that `changes` remove, if there is one.
    fn cancelled_by(&self, changes: &[MemberChange]) -> Option<NodeId> {
        let removed = self.promoted.iter().copied().find(|learner| changes.contains(&MemberChange::Remove(*learner)));
        mutant!("promotion_blocks_removal", removed, None)
    }

    /// Ticks since its learners last made progress. A snapshot that starts over is no progress.
    fn stalled_ticks(&mut self, progress: &BTreeMap<NodeId, Progress>, now: Ticks) -> Ticks {
        let learners = || self.promoted.iter().filter_map(|learner| progress.get(learner));
        let entries = learners().map(|peer| peer.match_index.min(self.goal).0).sum();
        let bytes = learners().filter_map(|peer| peer.sending.as_ref()).map(|sending| sending.acked).sum();
        if (entries, bytes) > self.furthest {
            (self.furthest, self.advanced_at) = ((entries, bytes), now);
        }
        now - self.advanced_at
    }
}

// On every node.
impl Raft {
    /// Takes up the configuration of an entry that was just appended, if it has one: it is in force at once.
    pub(super) fn take_up(&mut self, configuration: Configuration) {
        self.emit(EventKind::MembersChanged { configuration: configuration.clone() });
        self.members.append(configuration);
        self.on_members_changed();
    }

    pub(super) fn on_entries_truncated(&mut self, from: Index) {
        self.recount_version();
        if self.members.truncate(from) {
            self.emit(EventKind::MembersChanged { configuration: self.members.current().clone() });
            self.on_members_changed();
        }
    }

    /// Decides anew who is sent messages.
    pub(super) fn on_members_changed(&mut self) {
        let others = self.members.current().without(self.options.id);
        let next_index = self.log.last().index.next();
        let now = self.now;
        if let RoleState::Leader(leader) = &mut self.role {
            for &member in &*others {
                let epoch = self.epochs.get(&member).copied().unwrap_or_default();
                leader.progress.entry(member).or_insert_with(|| Progress::new(epoch, next_index, now, &self.limits));
            }
            // Those that have left still get the log for a while, so that they learn of it.
            self.peers = leader.progress.keys().copied().collect();
        } else {
            self.peers = others;
        }
    }

    /// Notices that this node was removed: the entry that says so is committed.
    pub(super) fn notice_removal(&mut self) {
        let configuration = self.members.current();
        let index = configuration.index();
        if !self.removed && index <= self.commit && configuration.has_removed(self.options.id) {
            self.removed = true;
            self.emit(EventKind::Removed { index });
        }
    }

    /// Tells a node that asks for votes that it was removed, if it was. It gets no vote then.
    pub(super) fn tells_removed(&mut self, from: NodeId) -> bool {
        let is_removed = self.is_removed_for_good(from);
        if is_removed {
            self.send(from, Message::Removed { index: self.members.current().index() });
        }
        is_removed
    }

    /// Whether a node was removed, and that is committed. Ids are never used again, so nothing that it says counts any more.
    pub(super) fn is_removed_for_good(&self, node: NodeId) -> bool {
        let configuration = self.members.current();
        mutant!(
            "removed_node_not_notified",
            configuration.index() <= self.commit && configuration.has_removed(node),
            false
        )
    }

    /// A member says that this node was removed. Ids are never used again, so that stays true.
    pub(super) fn on_removed(&mut self, index: Index) {
        if !std::mem::replace(&mut self.removed, true) {
            self.emit(EventKind::Removed { index });
            self.become_follower(None);
        }
    }

    /// A node that has no leader and may not campaign asks whether it was removed: a learner, a node in quarantine, or one whose log
    /// removes it. It does not campaign, whatever the answers are.
    pub(super) fn ask_whether_removed(&mut self) {
        let (configuration, id) = (self.members.current(), self.options.id);
        if self.removed
            || !(configuration.has_removed(id)
                || mutant!("removed_learner_not_notified", configuration.is_member(id), false))
        {
            return;
        }
        let (term, last) = (self.hard_state.current_term.next(), self.log.last());
        for &peer in &*self.peers() {
            self.send_after(peer, term, Message::PreVote { last }, None);
        }
    }
}

// On a leader.
impl Raft {
    pub(super) fn on_change_members(&mut self, request: ChangeMembers) {
        let ChangeMembers { ticket, changes, decided_on } = request;
        match self.plan_change(&changes, decided_on) {
            Err(outcome) => self.effects.replies.push((ticket, outcome)),
            Ok(next) => {
                self.cancel_catch_up(&changes);
                let promoted: Vec<_> =
                    next.voters().iter().copied().filter(|voter| !self.members.current().is_voter(*voter)).collect();
                if promoted.is_empty() {
                    let position = self.append_configuration(&next);
                    return self.effects.replies.push((ticket, Outcome::Appended(position)));
                }
                let (goal, began_at) = (self.log.last().index, self.now);
                self.broadcast_heartbeats();
                if let RoleState::Leader(leader) = &mut self.role {
                    let heartbeats = leader.round;
                    leader.catch_up = Some(CatchUp {
                        ticket,
                        next,
                        promoted,
                        round: 1,
                        goal,
                        heartbeats,
                        began_at,
                        furthest: (0, 0),
                        advanced_at: began_at,
                    });
                }
            }
        }
    }

    /// Whether a change waits for learners to catch up.
    pub(crate) const fn is_promoting(&self) -> bool {
        matches!(&self.role, RoleState::Leader(leader) if leader.catch_up.is_some())
    }

    /// Ends the promotion of a learner that `changes` remove.
    fn cancel_catch_up(&mut self, changes: &[MemberChange]) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        let Some(catch_up) = &leader.catch_up else { return };
        if let Some(learner) = catch_up.cancelled_by(changes) {
            self.effects.replies.push((catch_up.ticket, Outcome::ChangeRefused(ChangeRefusal::NotAMember(learner))));
            leader.catch_up = None;
        }
    }

    /// A leader that steps down promotes nobody.
    pub(super) fn abort_catch_up(&mut self, catch_up: Option<&CatchUp>, leader: Option<NodeId>) {
        if let Some(CatchUp { ticket, .. }) = catch_up {
            self.effects.replies.push((*ticket, Outcome::NotLeader { leader }));
        }
    }

    fn plan_change(&self, changes: &[MemberChange], decided_on: Option<Index>) -> Result<Configuration, Outcome> {
        let RoleState::Leader(leader) = &self.role else {
            return Err(Outcome::NotLeader { leader: self.leader });
        };
        let current = self.members.current();
        let is_promoting = leader.catch_up.as_ref().is_some_and(|catch_up| catch_up.cancelled_by(changes).is_none());
        let same_members = current.members_since()..=current.index();
        let refusal = if decided_on.is_some_and(|decided_on| !same_members.contains(&decided_on)) {
            ChangeRefusal::Changed { now: current.index() }
        } else if mutant!("config_change_before_noop", !self.has_committed_own_term(), false) {
            ChangeRefusal::NotReady
        } else if self.transfer.is_some() {
            ChangeRefusal::Transfer
        } else if current.index() > self.commit && current.members_since() < current.index() {
            // Only the log version is being raised, which takes a moment.
            ChangeRefusal::NotReady
        } else if mutant!("overlapping_config_changes", current.index() > self.commit, false)
            || mutant!("change_during_promotion", is_promoting, false)
        {
            ChangeRefusal::UnderWay
        } else {
            match current.changed(changes).and_then(|next| self.readable(next)) {
                Ok(next) => return Ok(next),
                Err(refusal) => refusal,
            }
        };
        Err(Outcome::ChangeRefused(refusal))
    }

    pub(super) fn append_configuration(&mut self, next: &Configuration) -> super::LogPosition {
        let next = next.at(self.log.last().index.next());
        let bytes = codec::encode(&next).expect("a configuration is far below the limit of a value");
        self.append(EntryKind::Configuration, 0, Bytes::from(bytes))
    }

    /// Ends rounds of catching up, and promotes learners when they are close enough.
    pub(super) fn go_on_catching_up(&mut self) {
        let last = self.log.last().index;
        let (now, timeout) = (self.now, self.options.longest_election_timeout_ticks());
        let RoleState::Leader(leader) = &mut self.role else { return };
        let Some(catch_up) = &mut leader.catch_up else { return };
        let is_stalled =
            catch_up.stalled_ticks(&leader.progress, now) >= self.limits.promotion_stall_ticks.max(10 * timeout);
        let lags = |node: &&NodeId| {
            let has_all = |peer: &Progress| peer.match_index >= catch_up.goal && peer.round >= catch_up.heartbeats;
            !leader.progress.get(node).is_some_and(|peer| peer.counted && has_all(peer))
        };
        let is_silent = |node: &&NodeId| leader.progress.get(node).is_none_or(|peer| peer.silent_ticks(now) >= timeout);
        let is_short = now - catch_up.began_at < timeout;
        let is_last = catch_up.round >= ROUNDS_MAX;
        let silent = catch_up.promoted.iter().find(is_silent).copied();
        let behind = catch_up.promoted.iter().find(lags).copied();
        let refusal = match (silent, behind) {
            (Some(silent), _) => Some(ChangeRefusal::Silent(silent)),
            (None, Some(node)) if mutant!("promotion_waits_forever", is_stalled, false) => {
                Some(ChangeRefusal::Behind { node, rounds: catch_up.round })
            }
            // A first round may take long: it can need a snapshot.
            (None, Some(_)) if is_short || !is_last => return,
            (None, None) if is_short => None,
            (None, None) if !is_last => {
                (catch_up.round, catch_up.goal, catch_up.began_at) = (catch_up.round + 1, last, now);
                return;
            }
            (None, behind) => {
                let node = behind.unwrap_or(catch_up.promoted[0]);
                Some(ChangeRefusal::Behind { node, rounds: ROUNDS_MAX })
            }
        };
        let Some(CatchUp { ticket, next, .. }) = leader.catch_up.take() else { return };
        let outcome = match refusal {
            Some(refusal) => Outcome::ChangeRefused(refusal),
            None => Outcome::Appended(self.append_configuration(&next)),
        };
        self.effects.replies.push((ticket, outcome));
    }

    /// What follows from a configuration that is committed: a joint one is left, and a leader that is no voter any more steps
    /// down (thesis 4.2.2).
    pub(super) fn finish_change(&mut self) {
        let configuration = self.members.current();
        if !self.is_leader()
            || mutant!("leave_joint_before_commit", configuration.index() > self.commit, false)
            || !self.has_committed_own_term()
        {
            return;
        }
        if configuration.is_joint() {
            let next = configuration.after_joint();
            self.append_configuration(&next);
            // The new voters alone may have more than both sets had.
            self.advance_commit();
        }
    }

    /// A leader that is no voter any more has led until the others can do without it.
    pub(super) fn leave_office(&mut self) {
        let configuration = self.members.current();
        let is_out = configuration.index() <= self.commit && !configuration.is_voter(self.options.id);
        if !self.is_leader() || !is_out {
            return;
        }
        // Nobody has to wait for an election timeout.
        if let Ok((to, _)) = self.transfer_target(None) {
            let last = self.log.last();
            self.send(to, Message::TimeoutNow { last });
        }
        self.step_down(StepDownReason::NotAVoter, None);
    }

    /// Forgets the followers that were removed, once they have had the time to learn of it.
    pub(super) fn forget_removed(&mut self) {
        let configuration = self.members.current();
        let told_for = self.options.longest_election_timeout_ticks();
        let is_committed = configuration.index() <= self.commit;
        let now = self.now;
        let RoleState::Leader(leader) = &mut self.role else { return };
        let earlier = leader.members_committed_at.filter(|(index, _)| *index == configuration.index());
        leader.members_committed_at = is_committed.then(|| earlier.unwrap_or_else(|| (configuration.index(), now)));
        let since = leader.members_committed_at.map_or(now, |(_, at)| at);
        let before = leader.progress.len();
        leader.progress.retain(|peer, _| configuration.is_member(*peer) || now - since < told_for);
        if leader.progress.len() != before {
            self.on_members_changed();
        }
    }
}
