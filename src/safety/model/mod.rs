//! The checker for simulated runs. It builds a model of the cluster from every disk write, message
//! and event, and checks each step against that model.

mod bounds;
mod cluster;
mod durability;
mod leaders;
mod members;
mod operations;
mod replication;
mod sessions;
mod state_machine;

use std::collections::BTreeMap;

use bytes::Bytes;

use super::rules::{self, Elections, LastStatus};
use super::{CheckResult, Property, violation};
use crate::machine::kv::{KvQuery, KvReply};
use crate::machine::sessions::SessionLimits;
use crate::raft::{
    Configuration, Digest, Envelope, Epoch, Event, EventKind, FixedLimits, Index, LogPosition, NodeId, Options,
    Persist, Recovered, SnapshotMeta, SnapshotRequest, Status, Term,
};

pub(crate) use bounds::LogBytes;
use bounds::{Bounds, Usage};
use cluster::{ClusterModel, LogModel, Write};
use operations::{OperationChecker, Outcomes};
use sessions::SessionModel;
pub(crate) use sessions::SessionStats;

/// Checks the safety properties during one simulated run of a cluster.
#[derive(Clone, Debug)]
pub(crate) struct Checker {
    cluster: ClusterModel,
    elections: Elections,
    last_status: Vec<LastStatus>,
    usage: Vec<Usage>,
    /// The resource bounds of each node. Empty if bounds are not checked.
    bounds: Vec<Bounds>,
    /// For each node, the highest index of a local read since the node started.
    last_local_read: Vec<Index>,
    /// For each node, the index of the last command that it applied.
    last_command: Vec<Index>,
    outcomes: Outcomes,
    sessions: SessionModel,
    operations: OperationChecker,
    /// The peer restarts that the node noticed in this iteration of its loop, as (peer, new epoch).
    restarted_peers: Vec<(NodeId, Epoch)>,
    /// Whether the run may lose more disks than the cluster tolerates, in which case acknowledged
    /// writes may be lost too.
    allows_data_loss: bool,
    /// How far clocks were moved forward in total.
    skipped_us: u64,
}

impl Checker {
    /// Creates a checker for a new cluster. If `allows_data_loss` is set, acknowledged writes are
    /// not required to survive.
    #[cfg(test)]
    pub(crate) fn new(configuration: Configuration, allows_data_loss: bool) -> Self {
        let nodes = configuration.voters().len();
        Self::with_spares(configuration, nodes, allows_data_loss)
    }

    /// Like [`new`](Self::new), but for `nodes` nodes, some of which may become members later.
    pub(crate) fn with_spares(configuration: Configuration, nodes: usize, allows_data_loss: bool) -> Self {
        let cluster = ClusterModel::new(configuration, nodes);
        Self {
            cluster,
            elections: Elections::default(),
            last_status: vec![LastStatus::default(); nodes],
            usage: vec![Usage::default(); nodes],
            bounds: Vec::new(),
            last_local_read: vec![Index::ZERO; nodes],
            last_command: vec![Index::ZERO; nodes],
            outcomes: Outcomes::default(),
            sessions: SessionModel::new(SessionLimits::DEFAULT),
            operations: OperationChecker::default(),
            restarted_peers: Vec::new(),
            allows_data_loss,
            skipped_us: 0,
        }
    }

    /// Enables checking the resource bounds in `options` on all nodes.
    pub(crate) fn with_bounds(mut self, options: &Options) -> Self {
        self.bounds = vec![Bounds::new(options, FixedLimits::DEFAULT); self.usage.len()];
        self
    }

    /// Overrides the default limits on client sessions.
    pub(crate) fn with_sessions(mut self, limits: SessionLimits) -> Self {
        self.sessions = SessionModel::new(limits);
        self
    }

    /// Returns statistics about client sessions.
    pub(crate) fn session_stats(&self) -> SessionStats {
        self.sessions.stats()
    }

    /// Overrides the resource bounds of one node. Has no effect before
    /// [`with_bounds`](Self::with_bounds).
    pub(crate) fn set_node_bounds(&mut self, options: &Options, limits: FixedLimits, may_fill_disk: bool) {
        if let Some(bounds) = self.bounds.get_mut(options.id.0 as usize - 1) {
            *bounds = Bounds::new(options, limits);
            bounds.may_fill_disk = may_fill_disk;
        }
    }

    /// Advances the virtual time to `now_us`.
    pub(crate) const fn set_time(&mut self, now_us: u64) {
        self.cluster.now_us = now_us + self.skipped_us;
    }

    /// Notes that a node's clock was moved forward. The log's time may advance by that much more.
    pub(crate) const fn skip_time(&mut self, us: u64) {
        self.skipped_us += us;
    }

    /// Returns the size of the log up to each index in a node's status, such as its commit index.
    /// Returns `None` while the node is installing a snapshot.
    pub(crate) fn log_bytes(&self, status: &Status) -> Option<LogBytes> {
        LogBytes::from_status(&self.cluster, status)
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
    pub(crate) fn members(&self) -> &Configuration {
        self.cluster.committed_members()
    }

    /// Returns the newest committed configuration, and every configuration that may follow it.
    pub(crate) fn possible_members(&self) -> impl Iterator<Item = &Configuration> {
        self.cluster.possible_members()
    }

    /// Returns the highest committed index.
    pub(crate) fn commit_index(&self) -> Index {
        self.cluster.commit_index()
    }

    /// Returns the term of the committed entry at `index`.
    pub(crate) fn committed_term(&self, index: Index) -> Option<Term> {
        self.cluster.committed_at(index).map(|(term, _)| term)
    }

    /// Returns the term of the entry at `index` in the node's log.
    pub(crate) fn term_in_log(&self, id: NodeId, index: Index) -> Option<Term> {
        self.cluster.node(id).log.get(index).map(|(term, _)| term)
    }

    /// Returns whether the node is in quarantine.
    pub(crate) fn is_quarantined(&self, id: NodeId) -> bool {
        self.cluster.node(id).quarantined
    }

    /// Returns the last index that a node in quarantine knows it has acknowledged.
    pub(crate) fn last_index_before_loss(&self, id: NodeId) -> Option<Index> {
        let node = self.cluster.node(id);
        node.last_index_before_loss.filter(|_| node.quarantined)
    }

    /// Returns whether the node's quarantine is recorded on its disk.
    pub(crate) fn has_stored_quarantine(&self, id: NodeId) -> bool {
        self.cluster.node(id).quarantine_on_disk
    }

    /// Checks the state that a node recovered from its disk at startup, and resets the node's
    /// model.
    pub(crate) fn booted(&mut self, id: NodeId, recovered: &Recovered) -> CheckResult {
        let node = self.cluster.node(id);
        let highest_term = node.hard_state.current_term.max(recovered.hard_state.current_term);
        self.last_status[id.0 as usize - 1].booted(
            id,
            node.hard_state,
            node.epoch,
            recovered.hard_state,
            recovered.epoch,
        )?;
        durability::check_recovery(node, id, recovered)?;
        let snapshot = recovered.snapshot.as_ref();
        if let Some(SnapshotMeta { last, chain, digest, .. }) = snapshot {
            state_machine::check_snapshot(&mut self.cluster, id, *last, *chain, *digest)?;
        }
        let snapshot_index = snapshot.map_or(Index::ZERO, |meta| meta.last.index);
        self.last_command[id.0 as usize - 1] = snapshot_index;
        self.last_local_read[id.0 as usize - 1] = Index::ZERO;
        *self.usage(id) = Usage::booted(&recovered.entries, snapshot.map_or(0, |meta| meta.size_bytes));
        let mut commits = if recovered.quarantine.is_some() { self.cluster.commits.clone() } else { BTreeMap::new() };
        // Ignore terms that the node never reached, since their leaders cannot have counted this
        // node toward a commit.
        commits.retain(|term, _| *term <= highest_term);
        let node = self.cluster.node_mut(id);
        node.commits_at_boot = commits;
        let log = LogModel::recovered(recovered);
        if recovered.quarantine.is_some() && node.log_before_loss.is_none() {
            node.log_before_loss = Some(std::mem::take(&mut node.durable));
        }
        node.is_running = true;
        node.epoch = recovered.epoch;
        node.durable = log.clone();
        node.log = log;
        node.pending.clear();
        node.deferred_compactions.clear();
        node.quarantined = recovered.quarantine.is_some();
        node.quarantine_on_disk = node.quarantined;
        node.last_index_before_loss = recovered.promised.map(|last| last.index);
        node.synced_index = node.durable.last_index();
        node.damaged = false;
        node.leader_term = None;
        node.commit = snapshot_index;
        node.applied = snapshot_index;
        node.installing = None;
        Ok(())
    }

    /// Checks a disk write that a node has requested, and applies it to the model.
    pub(crate) fn write_requested(&mut self, id: NodeId, persist: &Persist) -> CheckResult {
        if let Some(first) = persist.entries.first() {
            let index = first.index.previous();
            let term = self.cluster.node(id).log.get(index).map_or(Term::ZERO, |(term, _)| term);
            replication::check_log_matching(&mut self.cluster, id, LogPosition { index, term }, &persist.entries)?;
        }
        if let Some(snapshot) = &persist.snapshot {
            let SnapshotMeta { last, chain, digest, .. } = snapshot.meta;
            state_machine::check_snapshot(&mut self.cluster, id, last, chain, digest)?;
        }
        self.usage(id).record_entries(&persist.entries);
        if let Some(snapshot) = persist.snapshot.as_ref().filter(|snapshot| snapshot.discard_log) {
            self.usage(id).record_snapshot_install(snapshot.meta.size_bytes);
        }
        let write = Write::from_persist(persist);
        let node = self.cluster.node_mut(id);
        let before = persist.truncate_from.map(|from| (from, node.log.clone()));
        if let Err(error) = node.log.apply_end(&write) {
            return violation(Property::Order, || format!("{id}: {error}"));
        }
        let received = persist.snapshot.as_ref().filter(|snapshot| snapshot.discard_log);
        node.installing = received.map(|snapshot| snapshot.meta.last.index).or(node.installing);
        if write.moves_start() {
            node.deferred_compactions.push(write.clone());
        }
        node.synced_index = node.synced_index.min(write.last_unchanged());
        node.pending.push_back(write);
        if let Some((from, before)) = before {
            node.truncated = Some(node.truncated.map_or(from, |lowest| lowest.min(from)));
            replication::check_truncation(&self.cluster, id, &before, from, persist.point.term)?;
        }
        Ok(())
    }

    /// Checks an event reported by a node. Call this after passing in the writes from the same
    /// iteration of the node loop.
    pub(crate) fn event(&mut self, id: NodeId, event: &Event) -> CheckResult {
        self.usage(id).event(event);
        match &event.kind {
            EventKind::BecameLeader => {
                self.cluster.node_mut(id).leader_term = Some(event.term);
                leaders::check_election(&self.cluster, &mut self.elections, id, event.term)?;
                leaders::check_new_leader_log(&self.cluster, id, event.term)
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
                self.cluster.node_mut(id).log_before_loss = None;
                // While the node was quarantined, the checker counted it as still having the
                // entries that it lost. It no longer does, so check that a majority really has
                // every committed entry.
                self.committed_is_durable()
            }
            EventKind::PeerRestarted { peer, epoch } => {
                self.restarted_peers.push((*peer, *epoch));
                Ok(())
            }
            EventKind::Removed { .. } => members::check_removed(&self.cluster, id),
            EventKind::Violated { evidence } => violation(Property::Evidence, || format!("{id}: {evidence}")),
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
        violation(Property::Order, || format!("{id} applies {index}, but its commit index is {commit}"))
    }

    fn installed(&mut self, id: NodeId, last: Index) {
        let node = self.cluster.node_mut(id);
        // Only clear `installing` if it refers to this snapshot. A newer one may have arrived in
        // the same iteration of the node loop.
        node.installing = node.installing.filter(|next| *next != last);
        node.commit = last;
        node.applied = last;
        self.last_command[id.0 as usize - 1] = last;
    }

    fn committed(&mut self, id: NodeId, index: Index) -> CheckResult {
        let node = self.cluster.node_mut(id);
        let old = std::mem::replace(&mut node.commit, index);
        if index <= old {
            return violation(Property::Monotonic, || format!("{id} commits {index} after {old}"));
        }
        let leader_term = node.leader_term.unwrap_or_default();
        let cluster_commit = self.cluster.commit_index();
        let mut next = old.next();
        while next <= index {
            let Some(entry) = self.cluster.node(id).log.get(next) else {
                return violation(Property::Order, || format!("{id} commits {next}, which its log does not have"));
            };
            if let Some(known) = self.cluster.committed_at(next) {
                rules::check_same_commit(id, next, entry, known)?;
            } else {
                self.cluster.committed.push(entry);
                let known = self.cluster.entry_mut(next, entry.0);
                let command = known.and_then(|known| {
                    self.sessions.committed(next, known);
                    known.command.clone()
                });
                if let Some(command) = &command {
                    self.outcomes.committed(next, command)?;
                }
                let reply = self.operations.committed(next, command.as_deref())?;
                self.sessions.replied(reply);
            }
            next = next.next();
        }
        if index > cluster_commit {
            replication::check_commit_quorum(&self.cluster, id, leader_term, index)?;
            leaders::check_later_leader_logs(&self.cluster, index, leader_term)?;
        }
        // Record this leader's commit index even if the cluster has already committed a higher one.
        // A paused leader may learn of its own commit only after a later leader has committed more.
        if leader_term > Term::ZERO {
            let highest = self.cluster.commits.entry(leader_term).or_default();
            *highest = index.max(*highest);
        }
        Ok(())
    }

    /// Checks a message that a node is sending.
    pub(crate) fn sent(&mut self, envelope: &Envelope) -> CheckResult {
        if let crate::raft::Message::RequestVoteReply { granted: true } = envelope.message {
            self.elections.record_vote(&envelope.from, envelope.term, &envelope.to)?;
        }
        durability::check_message(&self.cluster, envelope)
    }

    /// Checks the command that a node applied at `index`.
    pub(crate) fn command_applied(&mut self, id: NodeId, index: Index, command: &[u8]) -> CheckResult {
        let before = std::mem::replace(&mut self.last_command[id.0 as usize - 1], index);
        state_machine::check_applied(&self.cluster, id, before, index, command)
    }

    /// Checks a snapshot that a node is taking of its state machine.
    pub(crate) fn snapshot_taken(&mut self, id: NodeId, request: &SnapshotRequest, digest: Digest) -> CheckResult {
        self.usage(id).record_snapshot_start();
        self.state_frozen(id, request, digest)
    }

    /// Checks the state that a node has captured for a snapshot or a backup.
    pub(crate) fn state_frozen(&mut self, id: NodeId, request: &SnapshotRequest, digest: Digest) -> CheckResult {
        members::check_snapshot(&self.cluster, id, request.last.index, &request.configuration)?;
        state_machine::check_snapshot(&mut self.cluster, id, request.last, request.chain, digest)?;
        state_machine::check_digest(&mut self.cluster, id, request.last.index, digest)
    }

    /// Checks a node's status after an iteration of the node loop. `was_leader` is whether the node
    /// was the leader before that iteration.
    pub(crate) fn status(&mut self, id: NodeId, status: &Status, was_leader: bool) -> CheckResult {
        self.last_status[id.0 as usize - 1].check(id, status)?;
        let node = self.cluster.node_mut(id);
        for write in std::mem::take(&mut node.deferred_compactions) {
            if let Err(error) = node.log.apply_start(&write) {
                return violation(Property::Order, || format!("{id}: {error}"));
            }
        }
        for (peer, epoch) in std::mem::take(&mut self.restarted_peers) {
            replication::check_peer_restart(&self.cluster, id, peer, epoch, status)?;
        }
        members::check_new(&mut self.cluster, id)?;
        members::check_active(&self.cluster, id, status)?;
        let node = self.cluster.node(id);
        replication::check_reported_log(node, id, status)?;
        leaders::check_append_only(node, id, was_leader, status)?;
        if let Some(bounds) = self.bounds.get(id.0 as usize - 1) {
            let members = self.cluster.members_at(&node.log, status.applied);
            let is_joining = members.is_first() && !members.is_member(id);
            let bytes = LogBytes::from_status(&self.cluster, status);
            self.usage[id.0 as usize - 1].check(bounds, node, is_joining, bytes, status)?;
        }
        self.cluster.node_mut(id).truncated = None;
        if status.applied > Index::ZERO {
            state_machine::check_digest(&mut self.cluster, id, status.applied, status.digest)?;
        }
        Ok(())
    }

    /// Records that the node's disk has synced all writes up to `number`.
    pub(crate) fn synced(&mut self, id: NodeId, number: u64) -> CheckResult {
        while self.cluster.node(id).pending.front().is_some_and(|write| write.number <= number) {
            self.persist_next_write(id)?;
        }
        let node = self.cluster.node_mut(id);
        // Entries that a pending write will remove are no longer guaranteed to survive.
        let last_unchanged = node.pending.iter().map(Write::last_unchanged).min();
        let last = node.durable.last_index();
        node.synced_index = last_unchanged.map_or(last, |last_unchanged| last_unchanged.min(last));
        Ok(())
    }

    /// Records that the node has persisted its quarantine. This happens when a node learns of its
    /// own data loss from the leader.
    pub(crate) fn quarantine_stored(&mut self, id: NodeId) {
        self.cluster.node_mut(id).quarantine_on_disk = true;
    }

    /// Records that a stopped node's disk was replaced by an older copy. The node cannot detect
    /// this loss by itself.
    pub(crate) fn rolled_back(&mut self, id: NodeId) {
        let node = self.cluster.node_mut(id);
        node.log_before_loss = Some(node.durable.clone());
        node.damaged = true;
        node.synced_index = Index::ZERO;
    }

    /// Records that the node has persisted the end of its quarantine.
    pub(crate) fn quarantine_cleared(&mut self, id: NodeId) {
        self.cluster.node_mut(id).quarantine_on_disk = false;
    }

    fn persist_next_write(&mut self, id: NodeId) -> CheckResult {
        let node = self.cluster.node_mut(id);
        let Some(write) = node.pending.pop_front() else { return Ok(()) };
        node.synced_index = node.synced_index.min(write.last_unchanged());
        if let Err(error) = node.durable.apply(&write) {
            return violation(Property::Order, || format!("{id}: {error}"));
        }
        write.hard_state.map_or(Ok(()), |hard_state| self.persist_hard_state(id, hard_state))
    }

    fn persist_hard_state(&mut self, id: NodeId, hard_state: crate::raft::HardState) -> CheckResult {
        self.cluster.node_mut(id).hard_state = hard_state;
        hard_state
            .voted_for
            .map_or(Ok(()), |candidate| self.elections.record_vote(&id, hard_state.current_term, &candidate))
    }

    /// Records a crash in which the node's oldest `kept` unsynced writes survived. If `torn` is
    /// set, the term and vote of the next write survived too.
    pub(crate) fn crashed(&mut self, id: NodeId, kept: usize, torn: bool) -> CheckResult {
        for _ in 0..kept {
            self.persist_next_write(id)?;
        }
        let node = self.cluster.node_mut(id);
        let vote = node.pending.front().and_then(|write| write.hard_state).filter(|_| torn);
        node.pending.clear();
        node.is_running = false;
        node.leader_term = None;
        if let Some(hard_state) = vote {
            self.persist_hard_state(id, hard_state)?;
        }
        self.check_durability()
    }

    /// Records that synced data on the node's disk was damaged.
    pub(crate) fn damaged(&mut self, id: NodeId) {
        self.cluster.node_mut(id).damaged = true;
    }

    /// Checks that acknowledged writes are on a majority of the disks.
    pub(crate) fn check_durability(&self) -> CheckResult {
        if self.allows_data_loss {
            Ok(())
        } else {
            durability::check_on_majority(&self.cluster, self.operations.acknowledged())
        }
    }

    /// Checks that all committed entries are on a majority of the disks, even if they were never
    /// acknowledged to a client.
    fn committed_is_durable(&self) -> CheckResult {
        if self.allows_data_loss {
            Ok(())
        } else {
            durability::check_on_majority(&self.cluster, self.cluster.commit_index())
        }
    }

    /// Records that a client has invoked an operation. `command` is `None` for a read.
    pub(crate) fn invoked(&mut self, operation: u64, command: Option<&[u8]>) {
        self.operations.invoked(operation, self.cluster.commit_index());
        if let Some(command) = command {
            self.outcomes.submitted(command);
        }
    }

    /// Checks the acknowledgment of a client's command.
    pub(crate) fn write_returned(
        &mut self,
        operation: u64,
        command: &[u8],
        position: LogPosition,
        reply: &[u8],
    ) -> CheckResult {
        self.operations.wrote(&self.cluster, operation, command, position, reply)
    }

    /// Checks that a command sent within a client session gets the same reply on every retry.
    pub(crate) fn replied_in_session(&mut self, operation: u64, position: LogPosition, reply: &Bytes) -> CheckResult {
        self.sessions.check_reply(operation, position, reply)
    }

    /// Checks the result of a client's read.
    pub(crate) fn read_returned(&mut self, operation: u64, query: &KvQuery, index: Index, reply: &[u8]) -> CheckResult {
        self.operations.read(&self.cluster, operation, query, index, reply)
    }

    /// Checks the result of a read that was answered after its client had given up.
    pub(crate) fn read_returned_late(
        &mut self,
        operation: u64,
        query: &KvQuery,
        index: Index,
        reply: &[u8],
    ) -> CheckResult {
        self.operations.read_late(operation, query, index, reply)
    }

    /// Checks a reply saying that `command` was not applied. The reply came after the client had
    /// stopped waiting for it.
    pub(crate) fn refused_late(&mut self, command: &[u8]) -> CheckResult {
        self.outcomes.refused(command)
    }

    /// Checks a node's reply to a local read.
    pub(crate) fn local_read(&mut self, id: NodeId, query: &KvQuery, index: Index, reply: &[u8]) -> CheckResult {
        let floor = &mut self.last_local_read[id.0 as usize - 1];
        let before = std::mem::replace(floor, index.max(*floor));
        operations::check_local_read(&self.cluster, &self.operations, id, before, query, index, reply)
    }

    /// Checks a reply saying that a client's request had no effect. `command` is `None` for a read.
    pub(crate) fn refused(&mut self, operation: u64, command: Option<&[u8]>) -> CheckResult {
        self.operations.gave_up(operation);
        command.map_or(Ok(()), |command| self.outcomes.refused(command))
    }

    /// Records that a client's request ended with an unknown outcome.
    pub(crate) fn outcome_unknown(&mut self, operation: u64) {
        self.operations.gave_up(operation);
    }

    /// Returns the expected reply of a state machine that has applied everything up to `index`.
    pub(crate) fn expected_reply(&self, index: Index, query: &KvQuery) -> KvReply {
        self.operations.expected_reply(index, query)
    }
}
