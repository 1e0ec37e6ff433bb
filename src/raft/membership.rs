//! Cluster membership changes (paper §6; thesis 4.2, 4.3).
//!
//! A new member starts as a learner, and must catch up before it becomes a voter. Each catch-up
//! round replicates the entries that the log had at the start of the round, and the final round
//! must be shorter than an election timeout. The leader then appends a joint configuration. Once
//! that commits, the current leader appends the new configuration, so a leader crash cannot leave
//! the change half done. Changes that affect only learners or addresses need a single entry.
//!
//! At most one configuration is uncommitted at a time, and a leader appends none until it has
//! committed an entry of its own term. A removed node neither campaigns nor disrupts the cluster.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::configuration::{ChangeRefusal, Configuration, MemberChange};
use super::entry::{Entry, EntryKind};
use super::event::{EventKind, StepDownReason};
use super::interface::{ChangeMembers, Outcome};
use super::message::{Message, SnapshotMeta};
use super::types::{Index, NodeId, Ticket, Ticks};
use super::{Progress, Raft, RoleState};
use crate::util::codec;
use crate::util::mutants::mutant;

/// The maximum number of catch-up rounds before a promotion is refused (thesis 4.2.1).
const ROUNDS_MAX: u32 = 10;

/// Tracks the configurations in the log, and which one is active (paper §6; thesis 4.1).
///
/// A node uses the latest configuration in its log, whether or not it is committed. The active
/// configuration therefore changes when a configuration entry is appended, and reverts when that
/// entry is truncated. The configuration as of the applied index is also kept, for snapshots.
#[derive(Clone, Debug)]
pub(super) struct ConfigurationHistory {
    /// The oldest configuration that is still needed. Earlier ones can no longer be restored by a
    /// log truncation or stored in a new snapshot.
    oldest: Configuration,
    newer: Vec<Configuration>,
}

impl ConfigurationHistory {
    /// Recovers the configurations at startup. `initial` is the cluster's initial configuration.
    pub(super) fn recovered(initial: &Configuration, snapshot: Option<&SnapshotMeta>, log: &[Entry]) -> Self {
        let covered = snapshot.map_or(Index::ZERO, |meta| meta.last.index);
        let newer = log.iter().filter(|entry| entry.index > covered).filter_map(Configuration::of).collect();
        Self { oldest: snapshot.map_or(initial, |meta| &meta.configuration).clone(), newer }
    }

    /// Returns the active configuration.
    pub(super) fn current(&self) -> &Configuration {
        self.newer.last().unwrap_or(&self.oldest)
    }

    /// Returns the configuration that was active after the entry at `index`.
    pub(super) fn at(&self, index: Index) -> &Configuration {
        self.newer.iter().rev().find(|newer| newer.index() <= index).unwrap_or(&self.oldest)
    }

    /// Returns whether `node` is a voter in the last committed configuration or in a later one.
    ///
    /// A voter that is being removed may be the only node whose log is recent enough to win. It
    /// must therefore be able to campaign until the removal commits (thesis 4.2.2).
    pub(super) fn may_stand_for_election(&self, node: NodeId, commit: Index) -> bool {
        let committed = self.at(commit);
        let later = self.newer.iter().filter(|newer| newer.index() > commit);
        std::iter::once(committed).chain(later).any(|configuration| configuration.is_voter(node))
    }

    pub(super) fn append(&mut self, configuration: Configuration) {
        self.newer.push(configuration);
    }

    /// Removes the configurations at and after index `from`. Returns whether the active
    /// configuration changed.
    pub(super) fn truncate(&mut self, from: Index) -> bool {
        let before = self.newer.len();
        mutant!("keep_truncated_config", self.newer.retain(|newer| newer.index() < from));
        self.newer.len() != before
    }

    /// Drops the configurations that were superseded at or before `index`.
    pub(super) fn compact(&mut self, index: Index) {
        self.oldest = self.at(index).clone();
        self.newer.retain(|newer| newer.index() > index);
    }
}

/// A pending promotion of learners to voters, which waits for the learners to catch up.
#[derive(Clone, Debug)]
pub(super) struct CatchUp {
    ticket: Ticket,
    next: Configuration,
    promoted: Vec<NodeId>,
    round: u32,
    /// The last log index at the start of the current catch-up round.
    target_index: Index,
    /// The number of a heartbeat round that started after the promotion was requested. A learner
    /// must acknowledge this round to prove that it is alive.
    heartbeat_round: u64,
    round_started_at: Ticks,
    /// The most progress seen so far, summed over the learners, as (replicated entries, snapshot
    /// bytes received).
    best_progress: (u64, u64),
    /// The tick at which the learners last made progress.
    advanced_at: Ticks,
}

impl CatchUp {
    /// Returns a learner whose pending promotion is cancelled because `changes` removes it, if any.
    fn cancelled_by(&self, changes: &[MemberChange]) -> Option<NodeId> {
        let removed = self.promoted.iter().copied().find(|learner| changes.contains(&MemberChange::Remove(*learner)));
        mutant!("promotion_blocks_removal", removed, None)
    }

    /// Returns the ticks since the learners last made progress. Resending a snapshot from the start
    /// does not count as progress.
    fn stalled_ticks(&mut self, progress: &BTreeMap<NodeId, Progress>, now: Ticks) -> Ticks {
        let learners = || self.promoted.iter().filter_map(|learner| progress.get(learner));
        let entries = learners().map(|peer| peer.match_index.min(self.target_index).0).sum();
        let bytes = learners().filter_map(|peer| peer.sending.as_ref()).map(|sending| sending.acked).sum();
        if (entries, bytes) > self.best_progress {
            self.best_progress = (entries, bytes);
            self.advanced_at = now;
        }
        now - self.advanced_at
    }
}

// Membership handling that is common to all roles.
impl Raft {
    /// Activates the configuration of a newly appended entry, without waiting for it to commit.
    pub(super) fn activate_configuration(&mut self, configuration: Configuration) {
        self.emit(EventKind::MembersChanged { configuration: configuration.clone() });
        self.members.append(configuration);
        self.on_members_changed();
    }

    pub(super) fn on_entries_truncated(&mut self, from: Index) {
        if self.members.truncate(from) {
            self.emit(EventKind::MembersChanged { configuration: self.members.current().clone() });
            self.on_members_changed();
        }
    }

    /// Recomputes the peer list after a configuration change.
    pub(super) fn on_members_changed(&mut self) {
        let others = self.members.current().members_except(self.options.id);
        let next_index = self.log.last().index.next();
        let now = self.now;
        if let RoleState::Leader(leader) = &mut self.role {
            for &member in &*others {
                let epoch = self.epochs.get(&member).copied().unwrap_or_default();
                leader.progress.entry(member).or_insert_with(|| Progress::new(epoch, next_index, now, &self.limits));
            }
            // Removed members keep receiving entries for a while, so that they learn of their
            // removal.
            self.peers = leader.progress.keys().copied().collect();
        } else {
            self.peers = others;
        }
    }

    /// Marks this node as removed if a committed configuration has removed it.
    pub(super) fn check_removal(&mut self) {
        let configuration = self.members.current();
        let index = configuration.index();
        if !self.removed && index <= self.commit && configuration.has_removed(self.options.id) {
            self.removed = true;
            self.emit(EventKind::Removed { index });
        }
    }

    /// Sends `Removed` to the candidate `from` if its removal from the cluster is committed.
    /// Returns `true` in that case, and the caller must not vote for it.
    pub(super) fn notify_if_removed(&mut self, from: NodeId) -> bool {
        let is_removed = self.is_removal_committed(from);
        if is_removed {
            self.send(from, Message::Removed { index: self.members.current().index() });
        }
        is_removed
    }

    /// Returns whether the removal of `node` is committed. Node IDs are never reused, so the
    /// removal is permanent.
    pub(super) fn is_removal_committed(&self, node: NodeId) -> bool {
        let configuration = self.members.current();
        mutant!(
            "removed_node_not_notified",
            configuration.index() <= self.commit && configuration.has_removed(node),
            false
        )
    }

    /// Handles a `Removed` message. Even a delayed one is valid, because a removed node's ID can
    /// never rejoin the cluster.
    pub(super) fn on_removed(&mut self, index: Index) {
        if !std::mem::replace(&mut self.removed, true) {
            self.emit(EventKind::Removed { index });
            self.become_follower(None);
        }
    }

    /// Finds out whether this node was removed from the cluster, by sending pre-vote requests.
    /// Peers answer a removed node with `Removed`. The replies never start an election, so learners
    /// and other nodes that may not campaign can use this too.
    pub(super) fn probe_for_removal(&mut self) {
        let configuration = self.members.current();
        let id = self.options.id;
        if self.removed
            || !(configuration.has_removed(id)
                || mutant!("removed_learner_not_notified", configuration.is_member(id), false))
        {
            return;
        }
        let term = self.hard_state.current_term.next();
        let last = self.log.last();
        for &peer in &*self.peers() {
            self.send_after(peer, term, Message::PreVote { last }, None);
        }
    }
}

// Membership changes, as handled by the leader.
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
                let target_index = self.log.last().index;
                let round_started_at = self.now;
                self.broadcast_heartbeats();
                if let RoleState::Leader(leader) = &mut self.role {
                    let heartbeat_round = leader.round;
                    leader.catch_up = Some(CatchUp {
                        ticket,
                        next,
                        promoted,
                        round: 1,
                        target_index,
                        heartbeat_round,
                        round_started_at,
                        best_progress: (0, 0),
                        advanced_at: round_started_at,
                    });
                }
            }
        }
    }

    /// Returns whether a membership change is waiting for learners to catch up.
    pub(crate) const fn is_promoting(&self) -> bool {
        matches!(&self.role, RoleState::Leader(leader) if leader.catch_up.is_some())
    }

    /// Cancels the pending promotion if `changes` remove one of its learners.
    fn cancel_catch_up(&mut self, changes: &[MemberChange]) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        let Some(catch_up) = &leader.catch_up else { return };
        if let Some(learner) = catch_up.cancelled_by(changes) {
            self.effects.replies.push((catch_up.ticket, Outcome::ChangeRefused(ChangeRefusal::NotAMember(learner))));
            leader.catch_up = None;
        }
    }

    /// Fails the pending promotion, if any, when the leader steps down.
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
        } else if mutant!("overlapping_config_changes", current.index() > self.commit, false)
            || mutant!("change_during_promotion", is_promoting, false)
        {
            ChangeRefusal::UnderWay
        } else {
            match current.changed(changes) {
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

    /// Tracks the learners that are waiting to become voters, and promotes them once they have
    /// caught up.
    pub(super) fn advance_catch_up(&mut self) {
        let last = self.log.last().index;
        let now = self.now;
        let timeout = self.options.longest_election_timeout_ticks();
        let RoleState::Leader(leader) = &mut self.role else { return };
        let Some(catch_up) = &mut leader.catch_up else { return };
        let is_stalled =
            catch_up.stalled_ticks(&leader.progress, now) >= self.limits.promotion_stall_ticks.max(10 * timeout);
        let lags = |node: &&NodeId| {
            let is_caught_up =
                |peer: &Progress| peer.match_index >= catch_up.target_index && peer.round >= catch_up.heartbeat_round;
            !leader.progress.get(node).is_some_and(|peer| peer.counted && is_caught_up(peer))
        };
        let is_silent = |node: &&NodeId| leader.progress.get(node).is_none_or(|peer| peer.silent_ticks(now) >= timeout);
        let is_fast_round = now - catch_up.round_started_at < timeout;
        let is_last_round = catch_up.round >= ROUNDS_MAX;
        let silent = catch_up.promoted.iter().find(is_silent).copied();
        let behind = catch_up.promoted.iter().find(lags).copied();
        let refusal = match (silent, behind) {
            (Some(silent), _) => Some(ChangeRefusal::Silent(silent)),
            (None, Some(node)) if mutant!("promotion_waits_forever", is_stalled, false) => {
                Some(ChangeRefusal::Behind { node, rounds: catch_up.round })
            }
            // A learner is still behind, so keep waiting. The first catch-up round can be
            // especially slow, because it may need a snapshot.
            (None, Some(_)) if is_fast_round || !is_last_round => return,
            (None, None) if is_fast_round => None,
            (None, None) if !is_last_round => {
                catch_up.round += 1;
                catch_up.target_index = last;
                catch_up.round_started_at = now;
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

    /// Appends the final configuration once the joint configuration is committed (§6).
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
            // The old voters no longer count, so more entries may now be committable.
            self.advance_commit();
        }
    }

    /// Steps down if a committed configuration no longer lists this leader as a voter (thesis
    /// 4.2.2).
    pub(super) fn step_down_if_not_voter(&mut self) {
        let configuration = self.members.current();
        let is_non_voter = configuration.index() <= self.commit && !configuration.is_voter(self.options.id);
        if !self.is_leader() || !is_non_voter {
            return;
        }
        // Transfer leadership, so that the cluster need not wait for an election timeout.
        if let Ok((to, _)) = self.transfer_target(None) {
            let last = self.log.last();
            self.send(to, Message::TimeoutNow { last });
        }
        self.step_down(StepDownReason::NotAVoter, None);
    }

    /// Stops replicating to removed followers once they have had time to learn of their removal.
    pub(super) fn drop_removed_followers(&mut self) {
        let configuration = self.members.current();
        let grace_ticks = self.options.longest_election_timeout_ticks();
        let is_committed = configuration.index() <= self.commit;
        let now = self.now;
        let RoleState::Leader(leader) = &mut self.role else { return };
        let earlier = leader.members_committed_at.filter(|(index, _)| *index == configuration.index());
        leader.members_committed_at = is_committed.then(|| earlier.unwrap_or_else(|| (configuration.index(), now)));
        let since = leader.members_committed_at.map_or(now, |(_, at)| at);
        let before = leader.progress.len();
        leader.progress.retain(|peer, _| configuration.is_member(*peer) || now - since < grace_ticks);
        if leader.progress.len() != before {
            self.on_members_changed();
        }
    }
}
