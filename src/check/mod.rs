//! Safety checkers for simulated runs, live clusters, traces and client histories (paper Figure 3).
//! This module performs no I/O.
//!
//! - [`Checker`] checks a simulated run against every [`Property`] that concerns the whole cluster.
//!   It maintains a model of the cluster, built from disk writes, messages and events, and each
//!   call checks only what has changed.
//! - [`live`] checks a running cluster from its status reports.
//! - [`traces`] checks the trace files written by real nodes.
//! - [`clients`] checks a recorded client history for linearizability.
//!
//! Checkers never affect the system that they observe, and the same calls always give the same
//! result. The rules for a single node's behavior and the liveness checks are in the `sim` module.

mod agreement;
mod bounds;
pub mod clients;
mod cluster_model;
mod commit_quorum;
mod committed_immutable;
mod durability;
mod election_safety;
pub mod history;
mod kv_model;
mod leader_append_only;
mod leader_completeness;
mod linearizable;
pub mod live;
mod local_reads;
mod log_matching;
mod log_model;
mod members;
mod monotonic;
mod order;
mod outcomes;
mod promises;
mod property;
#[doc(hidden)]
pub mod revisions;
mod sessions;
mod snapshots;
mod state_machine_safety;
#[cfg(test)]
mod tests;
pub mod trace;
pub mod traces;
mod versions;
mod window;
pub mod wing_gong;

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::machine::kv::{KvQuery, KvReply};
use crate::machine::sessions::SessionLimits;
use crate::raft::{
    Configuration, Digest, Envelope, Epoch, Event, EventKind, FixedLimits, Index, LogPosition, NodeId, Options,
    Persist, Recovered, SnapshotMeta, SnapshotRequest, Status, Term,
};
pub(crate) use bounds::LogBytes;
use bounds::{Bounds, Usage};
use cluster_model::ClusterModel;
use election_safety::Elections;
use linearizable::Witness;
use log_model::{LogModel, Write};
use monotonic::LastStatus;
use outcomes::Outcomes;
pub use property::Property;
use sessions::SessionModel;
pub use sessions::SessionStats;

/// A violated property and the evidence for it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{property}: {evidence}")]
pub struct Violation {
    pub property: Property,
    /// A one-sentence description of the violation.
    pub evidence: String,
}

/// The result of a check, which is an error if a property is violated.
pub type CheckResult = Result<(), Box<Violation>>;

/// Returns a [`Violation`] of `property` as an error.
pub fn broken(property: Property, evidence: impl FnOnce() -> String) -> CheckResult {
    Err(Box::new(Violation { property, evidence: evidence() }))
}

/// Checks the safety properties during one simulated run of a cluster.
#[derive(Clone, Debug)]
pub struct Checker {
    cluster: ClusterModel,
    elections: Elections,
    last_status: Vec<LastStatus>,
    usage: Vec<Usage>,
    /// The resource bounds of each node. Empty if bounds are not checked.
    bounds: Vec<Bounds>,
    /// For each node, the highest index of a local read since the node started.
    read_at: Vec<Index>,
    /// For each node, the index of the last command that it applied.
    last_command: Vec<Index>,
    outcomes: Outcomes,
    sessions: SessionModel,
    witness: Witness,
    /// The peer restarts that the node noticed in this iteration of its loop, as (peer, new epoch).
    restarted: Vec<(NodeId, Epoch)>,
    /// Whether the run may lose more disks than the cluster tolerates, in which case acknowledged
    /// writes may be lost too.
    disks_may_die: bool,
    /// The newest log entry version that each node supports, for nodes that run an older release.
    log_versions: BTreeMap<NodeId, u16>,
}

impl Checker {
    /// Creates a checker for a new cluster. If `disks_may_die` is set, acknowledged writes are not
    /// required to survive.
    #[must_use]
    pub fn new(configuration: Configuration, disks_may_die: bool) -> Self {
        let nodes = configuration.voters().len();
        Self::with_spares(configuration, nodes, disks_may_die)
    }

    /// Like [`new`](Self::new), but for `nodes` nodes, some of which may become members later.
    #[must_use]
    pub fn with_spares(configuration: Configuration, nodes: usize, disks_may_die: bool) -> Self {
        let cluster = ClusterModel::new(configuration, nodes);
        Self {
            cluster,
            elections: Elections::default(),
            last_status: vec![LastStatus::default(); nodes],
            usage: vec![Usage::default(); nodes],
            bounds: Vec::new(),
            read_at: vec![Index::ZERO; nodes],
            last_command: vec![Index::ZERO; nodes],
            outcomes: Outcomes::default(),
            sessions: SessionModel::new(SessionLimits::DEFAULT),
            witness: Witness::default(),
            restarted: Vec::new(),
            disks_may_die,
            log_versions: BTreeMap::new(),
        }
    }

    /// Enables checking the resource bounds in `options` on all nodes.
    #[must_use]
    pub fn with_bounds(mut self, options: &Options) -> Self {
        self.bounds = vec![Bounds::of(options, FixedLimits::DEFAULT); self.usage.len()];
        self
    }

    /// Overrides the default limits on client sessions.
    #[must_use]
    pub fn with_sessions(mut self, limits: SessionLimits) -> Self {
        self.sessions = SessionModel::new(limits);
        self
    }

    /// Returns statistics about client sessions.
    #[must_use]
    pub fn session_stats(&self) -> SessionStats {
        self.sessions.stats()
    }

    /// Overrides the resource bounds of one node. Has no effect before
    /// [`with_bounds`](Self::with_bounds).
    pub(crate) fn set_node_bounds(&mut self, options: &Options, limits: FixedLimits) {
        if let Some(bounds) = self.bounds.get_mut(options.id.0 as usize - 1) {
            *bounds = Bounds::of(options, limits);
        }
    }

    /// Advances the virtual time to `now_us`.
    pub(crate) const fn set_time(&mut self, now_us: u64) {
        self.cluster.now_us = now_us;
    }

    /// Returns the cumulative log sizes at the indexes in a node's status, or `None` while the node
    /// is installing a snapshot.
    pub(crate) fn log_bytes(&self, status: &Status) -> Option<LogBytes> {
        LogBytes::of(&self.cluster, status)
    }

    /// Returns whether the node is a voter in either its committed or its newest configuration.
    pub(crate) fn may_lead(&self, status: &Status) -> bool {
        let node = self.cluster.node(status.id);
        let votes = |members: &Configuration| members.is_voter(status.id);
        node.installing.is_none()
            && (votes(&status.configuration) || votes(self.cluster.members_at(&node.log, status.commit)))
    }

    /// Returns the last index that the node has applied.
    pub(crate) fn applied_on(&self, id: NodeId) -> Index {
        self.cluster.node(id).applied
    }

    pub(crate) const fn sessions(&self) -> &SessionModel {
        &self.sessions
    }

    fn usage(&mut self, id: NodeId) -> &mut Usage {
        &mut self.usage[id.0 as usize - 1]
    }

    /// Returns the newest committed configuration.
    #[must_use]
    pub fn members(&self) -> &Configuration {
        self.cluster.committed_members()
    }

    /// Returns the newest committed configuration, and every configuration that may follow it.
    pub fn possible_members(&self) -> impl Iterator<Item = &Configuration> {
        self.cluster.possible_members()
    }

    /// Returns the highest committed index.
    #[must_use]
    pub fn frontier(&self) -> Index {
        self.cluster.frontier()
    }

    /// Returns the term of the committed entry at `index`.
    #[must_use]
    pub fn committed_term(&self, index: Index) -> Option<Term> {
        self.cluster.committed_at(index).map(|(term, _)| term)
    }

    /// Returns the term of the entry at `index` in the node's log.
    #[must_use]
    pub fn term_in_log(&self, id: NodeId, index: Index) -> Option<Term> {
        self.cluster.node(id).log.at(index).map(|(term, _)| term)
    }

    /// Returns whether the node is in quarantine.
    #[must_use]
    pub fn is_quarantined(&self, id: NodeId) -> bool {
        self.cluster.node(id).quarantined
    }

    /// Returns whether the node's quarantine is recorded on its disk.
    pub(crate) fn has_stored_quarantine(&self, id: NodeId) -> bool {
        self.cluster.node(id).quarantine_on_disk
    }

    /// Checks the state that a node recovered from its disk at startup, and resets the node's
    /// model.
    pub fn booted(&mut self, id: NodeId, recovered: &Recovered) -> CheckResult {
        let node = self.cluster.node(id);
        let reached = node.hard_state.current_term.max(recovered.hard_state.current_term);
        self.last_status[id.0 as usize - 1].booted(node, id, recovered.hard_state, recovered.epoch)?;
        durability::check_recovery(node, id, recovered)?;
        let snapshot = recovered.snapshot.as_ref();
        if let Some(SnapshotMeta { last, chain, digest, .. }) = snapshot {
            snapshots::check(&mut self.cluster, id, *last, *chain, *digest)?;
        }
        let covered = snapshot.map_or(Index::ZERO, |meta| meta.last.index);
        self.last_command[id.0 as usize - 1] = covered;
        self.read_at[id.0 as usize - 1] = Index::ZERO;
        *self.usage(id) = Usage::booted(&recovered.entries, snapshot.map_or(0, |meta| meta.size_bytes));
        let mut commits = if recovered.quarantine.is_some() { self.cluster.commits.clone() } else { BTreeMap::new() };
        // Ignore terms that the node never reached, since their leaders cannot have counted this
        // node toward a commit.
        commits.retain(|term, _| *term <= reached);
        let node = self.cluster.node_mut(id);
        node.committed_before = commits;
        let log = LogModel::recovered(recovered);
        if recovered.quarantine.is_some() && node.lost.is_none() {
            node.lost = Some(std::mem::take(&mut node.durable));
        }
        node.up = true;
        node.epoch = recovered.epoch;
        node.durable = log.clone();
        node.log = log;
        node.pending.clear();
        node.start_moves.clear();
        node.quarantined = recovered.quarantine.is_some();
        node.quarantine_on_disk = node.quarantined;
        node.known_last_index = recovered.promised.map(|last| last.index);
        node.promised = node.durable.last_index();
        node.damaged = false;
        node.leader_term = None;
        node.commit = covered;
        node.applied = covered;
        node.installing = None;
        Ok(())
    }

    /// Records that the node runs a release that supports log entries up to `version`.
    pub fn set_log_version(&mut self, id: NodeId, version: u16) {
        self.log_versions.insert(id, version);
    }

    /// Checks a disk write that a node has requested, and applies it to the model.
    pub fn write_requested(&mut self, id: NodeId, persist: &Persist) -> CheckResult {
        if let Some(first) = persist.entries.first() {
            let index = first.index.previous();
            let term = self.cluster.node(id).log.at(index).map_or(Term::ZERO, |(term, _)| term);
            log_matching::check(&mut self.cluster, id, LogPosition { index, term }, &persist.entries)?;
        }
        if let Some(snapshot) = &persist.snapshot {
            let SnapshotMeta { last, chain, digest, .. } = snapshot.meta;
            snapshots::check(&mut self.cluster, id, last, chain, digest)?;
        }
        self.usage(id).stored(&persist.entries);
        if let Some(snapshot) = persist.snapshot.as_ref().filter(|snapshot| snapshot.discard_log) {
            self.usage(id).installs(snapshot.meta.size_bytes);
        }
        let write = Write::of(persist);
        let node = self.cluster.node_mut(id);
        let before = persist.truncate_from.map(|from| (from, node.log.clone()));
        if let Err(error) = node.log.apply_end(&write) {
            return broken(Property::Order, || format!("{id}: {error}"));
        }
        let received = persist.snapshot.as_ref().filter(|snapshot| snapshot.discard_log);
        node.installing = received.map(|snapshot| snapshot.meta.last.index).or(node.installing);
        if write.moves_start() {
            node.start_moves.push(write.clone());
        }
        node.promised = node.promised.min(write.last_unchanged());
        node.pending.push_back(write);
        if let Some((from, before)) = before {
            node.truncated = Some(node.truncated.map_or(from, |lowest| lowest.min(from)));
            committed_immutable::check(&self.cluster, id, &before, from, persist.point.term)?;
        }
        versions::check(&self.cluster, &self.log_versions, id, &persist.entries)
    }

    /// Checks an event reported by a node. Call this after passing in the writes from the same
    /// iteration of the node loop.
    pub fn event(&mut self, id: NodeId, event: &Event) -> CheckResult {
        self.usage(id).event(event);
        match &event.kind {
            EventKind::BecameLeader => {
                self.cluster.node_mut(id).leader_term = Some(event.term);
                self.elections.claimed(&self.cluster, id, event.term)?;
                leader_completeness::elected(&self.cluster, id, event.term)
            }
            EventKind::BecameFollower { .. } | EventKind::SteppedDown { .. } => {
                self.cluster.node_mut(id).leader_term = None;
                Ok(())
            }
            EventKind::Committed { index } => self.committed(id, *index),
            EventKind::Applied { index } => self.applied(id, *index),
            EventKind::SnapshotInstalled { last } => {
                self.installed(id, last.index);
                Ok(())
            }
            EventKind::Quarantined => {
                self.cluster.node_mut(id).quarantined = true;
                Ok(())
            }
            EventKind::QuarantineLeft => {
                let node = self.cluster.node_mut(id);
                node.quarantined = false;
                durability::check_quarantine_exit(&self.cluster, id, event.term)?;
                self.cluster.node_mut(id).lost = None;
                // The entries that the node lost no longer count as copies, so check durability
                // again.
                self.committed_is_durable()
            }
            EventKind::PeerRestarted { peer, epoch } => {
                self.restarted.push((*peer, *epoch));
                Ok(())
            }
            EventKind::Removed { .. } => members::check_removed(&self.cluster, id),
            EventKind::Violated { evidence } => broken(Property::Evidence, || format!("{id}: {evidence}")),
            EventKind::Started { .. }
            | EventKind::ElectionTimeout { .. }
            | EventKind::BecamePreCandidate { .. }
            | EventKind::BecameCandidate
            | EventKind::VoteCounted { .. }
            | EventKind::Voted { .. }
            | EventKind::VoteRefused { .. }
            | EventKind::PreVoteGranted { .. }
            | EventKind::Appended { .. }
            | EventKind::Truncated { .. }
            | EventKind::Durable { .. }
            | EventKind::PeerRejected { .. }
            | EventKind::PeerMode { .. }
            | EventKind::PeerLostData { .. }
            | EventKind::SnapshotDamaged { .. }
            | EventKind::StateDisputed { .. }
            | EventKind::SnapshotTaken { .. }
            | EventKind::SnapshotReceived { .. }
            | EventKind::Compacted { .. }
            | EventKind::MembersChanged { .. }
            | EventKind::Ignored { .. }
            | EventKind::TransferStarted { .. }
            | EventKind::TransferFailed { .. } => Ok(()),
        }
    }

    fn applied(&mut self, id: NodeId, index: Index) -> CheckResult {
        let node = self.cluster.node_mut(id);
        node.applied = index;
        let commit = node.commit;
        if index <= commit {
            return Ok(());
        }
        broken(Property::Order, || format!("{id} applies {index}, but its commit index is {commit}"))
    }

    fn installed(&mut self, id: NodeId, last: Index) {
        let node = self.cluster.node_mut(id);
        // Another snapshot may already have arrived in the same iteration of the node loop.
        node.installing = node.installing.filter(|next| *next != last);
        node.commit = last;
        node.applied = last;
        self.last_command[id.0 as usize - 1] = last;
    }

    fn committed(&mut self, id: NodeId, index: Index) -> CheckResult {
        let node = self.cluster.node_mut(id);
        let old = std::mem::replace(&mut node.commit, index);
        if index <= old {
            return broken(Property::Monotonic, || format!("{id} commits {index} after {old}"));
        }
        let leads = node.leader_term.unwrap_or_default();
        let frontier = self.cluster.frontier();
        let mut at = old.next();
        while at <= index {
            let Some(entry) = self.cluster.node(id).log.at(at) else {
                return broken(Property::Order, || format!("{id} commits {at}, which its log does not have"));
            };
            if let Some(known) = self.cluster.committed_at(at) {
                state_machine_safety::committed(id, at, entry, known)?;
            } else {
                self.cluster.committed.push(entry);
                let known = self.cluster.known_mut(at, entry.0);
                let command = known.and_then(|known| {
                    self.sessions.committed(at, known);
                    known.command.clone()
                });
                if let Some(command) = &command {
                    self.outcomes.committed(at, command)?;
                }
                let reply = self.witness.committed(at, command.as_deref())?;
                self.sessions.replied(reply);
            }
            at = at.next();
        }
        if index > frontier {
            commit_quorum::check(&self.cluster, id, leads, index)?;
            leader_completeness::committed(&self.cluster, index, leads)?;
        }
        // Record this even if a higher index is already committed. A paused leader may learn of its
        // own commit only after a later leader has committed more.
        if leads > Term::ZERO {
            let highest = self.cluster.commits.entry(leads).or_default();
            *highest = index.max(*highest);
        }
        Ok(())
    }

    /// Checks a message that a node is sending.
    pub fn sent(&mut self, envelope: &Envelope) -> CheckResult {
        if let crate::raft::Message::RequestVoteReply { granted: true } = envelope.message {
            self.elections.voted(&envelope.from, envelope.term, &envelope.to)?;
        }
        promises::check(&self.cluster, envelope)
    }

    /// Checks the command that a node applied at `index`.
    pub fn command_applied(&mut self, id: NodeId, index: Index, command: &[u8]) -> CheckResult {
        let before = std::mem::replace(&mut self.last_command[id.0 as usize - 1], index);
        state_machine_safety::applied(&self.cluster, id, before, index, command)
    }

    /// Checks a snapshot that a node is taking of its state machine.
    pub fn snapshot_taken(&mut self, id: NodeId, request: &SnapshotRequest, digest: Digest) -> CheckResult {
        self.usage(id).takes_snapshot();
        self.state_frozen(id, request, digest)
    }

    /// Checks the state that a node has captured for a snapshot or a backup.
    pub(crate) fn state_frozen(&mut self, id: NodeId, request: &SnapshotRequest, digest: Digest) -> CheckResult {
        members::check_snapshot(&self.cluster, id, request.last.index, &request.configuration)?;
        snapshots::check(&mut self.cluster, id, request.last, request.chain, digest)?;
        state_machine_safety::digest(&mut self.cluster, id, request.last.index, digest)
    }

    /// Checks a node's status after an iteration of the node loop. `led_before` is whether the node
    /// was the leader before that iteration.
    pub fn status(&mut self, id: NodeId, status: &Status, led_before: bool) -> CheckResult {
        self.last_status[id.0 as usize - 1].check(id, status)?;
        let node = self.cluster.node_mut(id);
        for write in std::mem::take(&mut node.start_moves) {
            if let Err(error) = node.log.apply_start(&write) {
                return broken(Property::Order, || format!("{id}: {error}"));
            }
        }
        for (peer, epoch) in std::mem::take(&mut self.restarted) {
            commit_quorum::check_peer_restart(&self.cluster, id, peer, epoch, status)?;
        }
        members::check_new(&mut self.cluster, id)?;
        members::check_active(&self.cluster, id, status)?;
        let node = self.cluster.node(id);
        order::check(node, id, status)?;
        leader_append_only::check(node, id, led_before, status)?;
        if let Some(bounds) = self.bounds.get(id.0 as usize - 1) {
            let members = self.cluster.members_at(&node.log, status.applied);
            let is_new = members.is_first() && !members.is_member(id);
            let bytes = LogBytes::of(&self.cluster, status);
            self.usage[id.0 as usize - 1].check(bounds, node, is_new, bytes, status)?;
        }
        self.cluster.node_mut(id).truncated = None;
        if status.applied > Index::ZERO {
            state_machine_safety::digest(&mut self.cluster, id, status.applied, status.digest)?;
        }
        Ok(())
    }

    /// Records that the node's disk has synced all writes up to `number`.
    pub fn synced(&mut self, id: NodeId, number: u64) -> CheckResult {
        while self.cluster.node(id).pending.front().is_some_and(|write| write.number <= number) {
            self.persist_next_write(id)?;
        }
        let node = self.cluster.node_mut(id);
        // Entries that a pending write will remove are no longer guaranteed to survive.
        let left = node.pending.iter().map(Write::last_unchanged).min();
        let last = node.durable.last_index();
        node.promised = left.map_or(last, |left| left.min(last));
        Ok(())
    }

    /// Records that the node has persisted a quarantine ordered by its leader.
    pub(crate) fn quarantine_stored(&mut self, id: NodeId) {
        self.cluster.node_mut(id).quarantine_on_disk = true;
    }

    /// Records that a stopped node's disk was replaced by an older copy. The node cannot detect
    /// this loss by itself.
    pub(crate) fn rolled_back(&mut self, id: NodeId) {
        let node = self.cluster.node_mut(id);
        node.lost = Some(node.durable.clone());
        node.damaged = true;
        node.promised = Index::ZERO;
    }

    /// Records that the node has persisted the end of its quarantine.
    pub fn quarantine_cleared(&mut self, id: NodeId) {
        self.cluster.node_mut(id).quarantine_on_disk = false;
    }

    fn persist_next_write(&mut self, id: NodeId) -> CheckResult {
        let node = self.cluster.node_mut(id);
        let Some(write) = node.pending.pop_front() else { return Ok(()) };
        node.promised = node.promised.min(write.last_unchanged());
        if let Err(error) = node.durable.apply(&write) {
            return broken(Property::Order, || format!("{id}: {error}"));
        }
        write.hard_state.map_or(Ok(()), |hard_state| self.persist_hard_state(id, hard_state))
    }

    fn persist_hard_state(&mut self, id: NodeId, hard_state: crate::raft::HardState) -> CheckResult {
        self.cluster.node_mut(id).hard_state = hard_state;
        hard_state.voted_for.map_or(Ok(()), |candidate| self.elections.voted(&id, hard_state.current_term, &candidate))
    }

    /// Records a crash in which the node's oldest `kept` unsynced writes survived. If `torn` is
    /// set, the term and vote of the next write survived too.
    pub fn crashed(&mut self, id: NodeId, kept: usize, torn: bool) -> CheckResult {
        for _ in 0..kept {
            self.persist_next_write(id)?;
        }
        let node = self.cluster.node_mut(id);
        let vote = node.pending.front().and_then(|write| write.hard_state).filter(|_| torn);
        node.pending.clear();
        node.up = false;
        node.leader_term = None;
        if let Some(hard_state) = vote {
            self.persist_hard_state(id, hard_state)?;
        }
        self.durability()
    }

    /// Records that synced data on the node's disk was damaged.
    pub fn damaged(&mut self, id: NodeId) {
        self.cluster.node_mut(id).damaged = true;
    }

    /// Checks that acknowledged writes are on a majority of the disks.
    pub fn durability(&self) -> CheckResult {
        if self.disks_may_die { Ok(()) } else { durability::check(&self.cluster, self.witness.acknowledged()) }
    }

    /// Checks that all committed entries are on a majority of the disks, even if they were never
    /// acknowledged to a client.
    fn committed_is_durable(&self) -> CheckResult {
        if self.disks_may_die { Ok(()) } else { durability::check(&self.cluster, self.cluster.frontier()) }
    }

    /// Records that a client has invoked an operation. `command` is `None` for a read.
    pub fn invoked(&mut self, operation: u64, command: Option<&[u8]>) {
        self.witness.invoked(operation, self.cluster.frontier());
        if let Some(command) = command {
            self.outcomes.submitted(command);
        }
    }

    /// Checks the acknowledgment of a client's command.
    pub fn write_returned(
        &mut self,
        operation: u64,
        command: &[u8],
        position: LogPosition,
        reply: &[u8],
    ) -> CheckResult {
        self.witness.wrote(&self.cluster, operation, command, position, reply)
    }

    /// Checks that all replies to a session command are identical, including replies to retries.
    pub fn replied_in_session(&mut self, operation: u64, position: LogPosition, reply: &Bytes) -> CheckResult {
        self.sessions.check_reply(operation, position, reply)
    }

    /// Checks the result of a client's read.
    pub fn read_returned(&mut self, operation: u64, query: &KvQuery, index: Index, reply: &[u8]) -> CheckResult {
        self.witness.read(&self.cluster, operation, query, index, reply)
    }

    /// Checks the result of a read that was answered after its client had given up.
    pub fn read_returned_late(&mut self, operation: u64, query: &KvQuery, index: Index, reply: &[u8]) -> CheckResult {
        self.witness.read_late(operation, query, index, reply)
    }

    /// Checks a "not applied" reply to a command whose client had already given up.
    pub fn refused_late(&mut self, command: &[u8]) -> CheckResult {
        self.outcomes.refused(command)
    }

    /// Checks a node's reply to a local read.
    pub fn local_read(&mut self, id: NodeId, query: &KvQuery, index: Index, reply: &[u8]) -> CheckResult {
        let floor = &mut self.read_at[id.0 as usize - 1];
        let before = std::mem::replace(floor, index.max(*floor));
        local_reads::check(&self.cluster, &self.witness, id, before, query, index, reply)
    }

    /// Checks a reply saying that a client's request had no effect. `command` is `None` for a read.
    pub fn refused(&mut self, operation: u64, command: Option<&[u8]>) -> CheckResult {
        self.witness.gave_up(operation);
        command.map_or(Ok(()), |command| self.outcomes.refused(command))
    }

    /// Records that a client's request ended with an unknown outcome.
    pub fn unknown(&mut self, operation: u64) {
        self.witness.gave_up(operation);
    }

    /// Returns the expected reply of a state machine that has applied everything up to `index`.
    #[must_use]
    pub fn expected_reply(&self, index: Index, query: &KvQuery) -> KvReply {
        self.witness.expected_reply(index, query)
    }
}
