//! The judge of simulated runs and recorded histories (paper Figure 3). Pure.
//!
//! | property | section | file |
//! | --- | --- | --- |
//! | Election Safety, by claims and by votes | §5.2 | `election_safety.rs` |
//! | Leader Append-Only | §5.3 | `leader_append_only.rs` |
//! | Log Matching | §5.3 | `log_matching.rs` |
//! | Leader Completeness | §5.4 | `leader_completeness.rs` |
//! | State Machine Safety | §5.4.3 | `state_machine_safety.rs` |
//! | commit on a durable majority, in the leader's own term | §5.3, §5.4.2 | `commit_quorum.rs` |
//! | committed entries are never removed | §5.4.3 | `committed_immutable.rs` |
//! | values that must not fall | Figure 2 | `monotonic.rs` |
//! | order of a node's indexes | Figure 2 | `order.rs` |
//! | no promise before persistence | §5, Figure 2 | `promises.rs` |
//! | durability of acknowledged writes | §8 | `durability.rs` |
//! | snapshots contain the committed entries | §7 | `snapshots.rs` |
//! | bounded resources | §7 | `bounds.rs` |
//! | three outcomes | §8 | `outcomes.rs` |
//! | linearizability, by index | §8, thesis 6.4 | `linearizable.rs`, `kv_model.rs` |
//! | exactly once | thesis 6.3 | `sessions.rs` |
//! | every member reads the log | | `versions.rs` |
//! | local reads | §8 | `local_reads.rs` |
//! | linearizability, by search | §8 | `wing_gong.rs` |
//! | linearizability of a recorded history | §8 | `history.rs` |
//! | traces of real nodes | Figure 3 | `traces.rs` |
//! | clusters that run | Figure 3, §8 | `live.rs`, `window.rs` |
//!
//! [`Judge`] keeps a model of the whole cluster (`cluster_model.rs`, `log_model.rs`), built from disk writes, messages
//! and events. Each call checks only what has changed.
//!
//! Kept true: a judge changes nothing in what it judges; the same calls give the same result.
//! Not here: running a cluster (`sim/`), the promises of a single node (`sim/conduct/`), whether it makes progress (`sim/liveness.rs`).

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
pub use sessions::SessionsSeen;

/// A broken property with its evidence.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{property}: {evidence}")]
pub struct Violation {
    pub property: Property,
    /// What was observed, in one sentence.
    pub evidence: String,
}

/// Result of a check; an error is a broken property.
pub type CheckResult = Result<(), Box<Violation>>;

/// Reports a broken property.
pub fn broken(property: Property, evidence: impl FnOnce() -> String) -> CheckResult {
    Err(Box::new(Violation { property, evidence: evidence() }))
}

/// Judges one run of one cluster.
#[derive(Clone, Debug)]
pub struct Judge {
    cluster: ClusterModel,
    elections: Elections,
    last_status: Vec<LastStatus>,
    usage: Vec<Usage>,
    /// The bounds of each node; empty if they are not checked.
    bounds: Vec<Bounds>,
    /// Per node: highest index of a local read since its start.
    read_at: Vec<Index>,
    /// Per node: index of the last command it applied.
    last_command: Vec<Index>,
    outcomes: Outcomes,
    sessions: SessionModel,
    witness: Witness,
    /// Peers of which a node has noticed in this turn that they have started again, with their epoch.
    restarted: Vec<(NodeId, Epoch)>,
    /// More disks may be lost than a cluster survives, so acknowledged writes may be lost too.
    disks_may_die: bool,
    /// What nodes read that run an older version of the program.
    older: BTreeMap<NodeId, u16>,
}

impl Judge {
    /// A judge for a new cluster. With `disks_may_die` it does not require acknowledged writes to survive.
    #[must_use]
    pub fn new(configuration: Configuration, disks_may_die: bool) -> Self {
        let nodes = configuration.voters().len();
        Self::with_spares(configuration, nodes, disks_may_die)
    }

    /// The same for `nodes` nodes, of which some may become members later.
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
            older: BTreeMap::new(),
        }
    }

    /// Also checks the bounds that these options set, for all nodes.
    #[must_use]
    pub fn with_bounds(mut self, options: &Options) -> Self {
        self.bounds = vec![Bounds::of(options, FixedLimits::DEFAULT); self.usage.len()];
        self
    }

    /// With other bounds for the sessions of clients than nodes usually have.
    #[must_use]
    pub fn with_sessions(mut self, limits: SessionLimits) -> Self {
        self.sessions = SessionModel::new(limits);
        self
    }

    /// What has happened to the sessions of clients.
    #[must_use]
    pub fn sessions_seen(&self) -> SessionsSeen {
        self.sessions.seen()
    }

    /// The options of one node, if it has its own. After [`Judge::with_bounds`].
    pub(crate) fn bound(&mut self, options: &Options, limits: FixedLimits) {
        if let Some(bounds) = self.bounds.get_mut(options.id.0 as usize - 1) {
            *bounds = Bounds::of(options, limits);
        }
    }

    /// Virtual time has advanced to `now_us`.
    pub(crate) const fn set_time(&mut self, now_us: u64) {
        self.cluster.now_us = now_us;
    }

    /// The sizes in the log of a node with this status; `None` while a snapshot replaces it.
    pub(crate) fn log_bytes(&self, status: &Status) -> Option<LogBytes> {
        LogBytes::of(&self.cluster, status)
    }

    /// Whether a node with this status votes in its committed configuration, or in its newest one.
    pub(crate) fn may_lead(&self, status: &Status) -> bool {
        let node = self.cluster.node(status.id);
        let votes = |members: &Configuration| members.is_voter(status.id);
        node.installing.is_none()
            && (votes(&status.configuration) || votes(self.cluster.members_at(&node.log, status.commit)))
    }

    /// The last index that the node has applied.
    pub(crate) fn applied_on(&self, id: NodeId) -> Index {
        self.cluster.node(id).applied
    }

    pub(crate) const fn sessions(&self) -> &SessionModel {
        &self.sessions
    }

    fn usage(&mut self, id: NodeId) -> &mut Usage {
        &mut self.usage[id.0 as usize - 1]
    }

    /// The newest committed configuration.
    #[must_use]
    pub fn members(&self) -> &Configuration {
        self.cluster.committed_members()
    }

    /// The newest committed configuration, and all that may follow it.
    pub fn possible_members(&self) -> impl Iterator<Item = &Configuration> {
        self.cluster.possible_members()
    }

    /// The highest committed index.
    #[must_use]
    pub fn frontier(&self) -> Index {
        self.cluster.frontier()
    }

    /// The term of the committed entry at `index`.
    #[must_use]
    pub fn committed_term(&self, index: Index) -> Option<Term> {
        self.cluster.committed_at(index).map(|(term, _)| term)
    }

    /// The term of the entry that the node has at `index`.
    #[must_use]
    pub fn term_in_log(&self, id: NodeId, index: Index) -> Option<Term> {
        self.cluster.node(id).log.at(index).map(|(term, _)| term)
    }

    /// Whether the node is in quarantine.
    #[must_use]
    pub fn is_quarantined(&self, id: NodeId) -> bool {
        self.cluster.node(id).quarantined
    }

    /// Whether the node's disk says that it is in quarantine.
    pub(crate) fn has_stored_quarantine(&self, id: NodeId) -> bool {
        self.cluster.node(id).quarantine_on_disk
    }

    /// The node starts with what its disk gave back.
    pub fn booted(&mut self, id: NodeId, recovered: &Recovered) -> CheckResult {
        let node = self.cluster.node(id);
        let reached = node.hard_state.current_term.max(recovered.hard_state.current_term);
        self.last_status[id.0 as usize - 1].booted(node, id, recovered.hard_state, recovered.epoch)?;
        durability::recovered(node, id, recovered)?;
        let snapshot = recovered.snapshot.as_ref();
        if let Some(SnapshotMeta { last, chain, digest, .. }) = snapshot {
            snapshots::check(&mut self.cluster, id, *last, *chain, *digest)?;
        }
        let covered = snapshot.map_or(Index::ZERO, |meta| meta.last.index);
        self.last_command[id.0 as usize - 1] = covered;
        self.read_at[id.0 as usize - 1] = Index::ZERO;
        *self.usage(id) = Usage::booted(&recovered.entries, snapshot.map_or(0, |meta| meta.size_bytes));
        let mut commits = if recovered.quarantine.is_some() { self.cluster.commits.clone() } else { BTreeMap::new() };
        // The leader of a term that the node never reached cannot have counted its copies.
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
        node.knows_promised = recovered.promised.map(|last| last.index);
        node.promised = node.durable.last_index();
        node.damaged = false;
        node.leads = None;
        (node.commit, node.applied) = (covered, covered);
        node.installing = None;
        Ok(())
    }

    /// The node runs a program that reads entries up to this version.
    pub fn runs(&mut self, id: NodeId, version: u16) {
        self.older.insert(id, version);
    }

    /// The node asks its disk for a write.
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
        if let Err(why) = node.log.apply_end(&write) {
            return broken(Property::Order, || format!("{id}: {why}"));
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
        versions::check(&self.cluster, &self.older, id, &persist.entries)
    }

    /// The node reports an event. To be called after the writes of the same turn.
    pub fn event(&mut self, id: NodeId, event: &Event) -> CheckResult {
        self.usage(id).event(event);
        match &event.kind {
            EventKind::BecameLeader => {
                self.cluster.node_mut(id).leads = Some(event.term);
                self.elections.claimed(&self.cluster, id, event.term)?;
                leader_completeness::elected(&self.cluster, id, event.term)
            }
            EventKind::BecameFollower { .. } | EventKind::SteppedDown { .. } => {
                self.cluster.node_mut(id).leads = None;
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
                durability::whole_again(&self.cluster, id, event.term)?;
                self.cluster.node_mut(id).lost = None;
                // What it had promised counts no more, only what it has.
                self.committed_is_durable()
            }
            EventKind::PeerRestarted { peer, epoch } => {
                self.restarted.push((*peer, *epoch));
                Ok(())
            }
            EventKind::Removed { .. } => members::was_removed(&self.cluster, id),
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
        // The next snapshot may have arrived in the same turn.
        node.installing = node.installing.filter(|next| *next != last);
        (node.commit, node.applied) = (last, last);
        self.last_command[id.0 as usize - 1] = last;
    }

    fn committed(&mut self, id: NodeId, index: Index) -> CheckResult {
        let node = self.cluster.node_mut(id);
        let old = std::mem::replace(&mut node.commit, index);
        if index <= old {
            return broken(Property::Monotonic, || format!("{id} commits {index} after {old}"));
        }
        let leads = node.leads.unwrap_or_default();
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
        // A leader that was paused may learn late of what it had committed, and a later one has committed more by then.
        if leads > Term::ZERO {
            let highest = self.cluster.commits.entry(leads).or_default();
            *highest = index.max(*highest);
        }
        Ok(())
    }

    /// The node sends a message.
    pub fn sent(&mut self, envelope: &Envelope) -> CheckResult {
        if let crate::raft::Message::RequestVoteReply { granted: true } = envelope.message {
            self.elections.voted(&envelope.from, envelope.term, &envelope.to)?;
        }
        promises::check(&self.cluster, envelope)
    }

    /// The node applied the command at `index`.
    pub fn command_applied(&mut self, id: NodeId, index: Index, command: &[u8]) -> CheckResult {
        let before = std::mem::replace(&mut self.last_command[id.0 as usize - 1], index);
        state_machine_safety::applied(&self.cluster, id, before, index, command)
    }

    /// The node takes a snapshot of its state machine.
    pub fn snapshot_taken(&mut self, id: NodeId, request: &SnapshotRequest, digest: Digest) -> CheckResult {
        self.usage(id).takes_snapshot();
        self.state_frozen(id, request, digest)
    }

    /// The node freezes its state, for a snapshot or a backup.
    pub(crate) fn state_frozen(&mut self, id: NodeId, request: &SnapshotRequest, digest: Digest) -> CheckResult {
        members::in_snapshot(&self.cluster, id, request.last.index, &request.configuration)?;
        snapshots::check(&mut self.cluster, id, request.last, request.chain, digest)?;
        state_machine_safety::digest(&mut self.cluster, id, request.last.index, digest)
    }

    /// The node's status after a turn; `led_before` says whether it led before the turn.
    pub fn status(&mut self, id: NodeId, status: &Status, led_before: bool) -> CheckResult {
        self.last_status[id.0 as usize - 1].check(id, status)?;
        let node = self.cluster.node_mut(id);
        for write in std::mem::take(&mut node.start_moves) {
            if let Err(why) = node.log.apply_start(&write) {
                return broken(Property::Order, || format!("{id}: {why}"));
            }
        }
        for (peer, epoch) in std::mem::take(&mut self.restarted) {
            commit_quorum::counts_what_is_there(&self.cluster, id, peer, epoch, status)?;
        }
        members::check_new(&mut self.cluster, id)?;
        members::in_force(&self.cluster, id, status)?;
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

    /// The node's disk has synced all writes up to `number`.
    pub fn synced(&mut self, id: NodeId, number: u64) -> CheckResult {
        while self.cluster.node(id).pending.front().is_some_and(|write| write.number <= number) {
            self.settle_one(id)?;
        }
        let node = self.cluster.node_mut(id);
        // Entries that a pending write removes are no longer promised.
        let left = node.pending.iter().map(Write::last_unchanged).min();
        let last = node.durable.last_index();
        node.promised = left.map_or(last, |left| left.min(last));
        Ok(())
    }

    /// The node's disk has recorded a quarantine that its leader ordered.
    pub(crate) fn quarantine_stored(&mut self, id: NodeId) {
        self.cluster.node_mut(id).quarantine_on_disk = true;
    }

    /// The disk of a node that is down was replaced by an earlier copy, which cannot tell what is missing.
    pub(crate) fn rolled_back(&mut self, id: NodeId) {
        let node = self.cluster.node_mut(id);
        (node.lost, node.damaged, node.promised) = (Some(node.durable.clone()), true, Index::ZERO);
    }

    /// The node's disk has recorded the end of its quarantine.
    pub fn quarantine_cleared(&mut self, id: NodeId) {
        self.cluster.node_mut(id).quarantine_on_disk = false;
    }

    fn settle_one(&mut self, id: NodeId) -> CheckResult {
        let node = self.cluster.node_mut(id);
        let Some(write) = node.pending.pop_front() else { return Ok(()) };
        node.promised = node.promised.min(write.last_unchanged());
        if let Err(why) = node.durable.apply(&write) {
            return broken(Property::Order, || format!("{id}: {why}"));
        }
        write.hard_state.map_or(Ok(()), |hard_state| self.settle_hard_state(id, hard_state))
    }

    fn settle_hard_state(&mut self, id: NodeId, hard_state: crate::raft::HardState) -> CheckResult {
        self.cluster.node_mut(id).hard_state = hard_state;
        hard_state.voted_for.map_or(Ok(()), |candidate| self.elections.voted(&id, hard_state.current_term, &candidate))
    }

    /// The node crashed. Its oldest `kept` unsynced writes survived, and with `torn` also term and vote of the next
    /// one.
    pub fn crashed(&mut self, id: NodeId, kept: usize, torn: bool) -> CheckResult {
        for _ in 0..kept {
            self.settle_one(id)?;
        }
        let node = self.cluster.node_mut(id);
        let vote = node.pending.front().and_then(|write| write.hard_state).filter(|_| torn);
        node.pending.clear();
        node.up = false;
        node.leads = None;
        if let Some(hard_state) = vote {
            self.settle_hard_state(id, hard_state)?;
        }
        self.durability()
    }

    /// Synced data on the node's disk was damaged.
    pub fn damaged(&mut self, id: NodeId) {
        self.cluster.node_mut(id).damaged = true;
    }

    /// Checks that acknowledged writes are on a majority of the disks.
    pub fn durability(&self) -> CheckResult {
        if self.disks_may_die { Ok(()) } else { durability::check(&self.cluster, self.witness.acknowledged()) }
    }

    /// Checks that all that is committed is on a majority of the disks, whether or not a client knows of it.
    fn committed_is_durable(&self) -> CheckResult {
        if self.disks_may_die { Ok(()) } else { durability::check(&self.cluster, self.cluster.frontier()) }
    }

    /// A client starts an operation; `command` is `None` for a read.
    pub fn invoked(&mut self, operation: u64, command: Option<&[u8]>) {
        self.witness.invoked(operation, self.cluster.frontier());
        if let Some(command) = command {
            self.outcomes.submitted(command);
        }
    }

    /// A client's command was acknowledged.
    pub fn write_returned(
        &mut self,
        operation: u64,
        command: &[u8],
        position: LogPosition,
        reply: &[u8],
    ) -> CheckResult {
        self.witness.wrote(&self.cluster, operation, command, position, reply)
    }

    /// A client was told the reply to a command of its session, perhaps once more.
    pub fn replied_in_session(&mut self, operation: u64, position: LogPosition, reply: &Bytes) -> CheckResult {
        self.sessions.told(operation, position, reply)
    }

    /// A client's read returned.
    pub fn read_returned(&mut self, operation: u64, query: &KvQuery, index: Index, reply: &[u8]) -> CheckResult {
        self.witness.read(&self.cluster, operation, query, index, reply)
    }

    /// A read was answered after its client had given up.
    pub fn read_returned_late(&mut self, operation: u64, query: &KvQuery, index: Index, reply: &[u8]) -> CheckResult {
        self.witness.read_late(operation, query, index, reply)
    }

    /// The client of a command that had given up is told that it had no effect.
    pub fn refused_late(&mut self, command: &[u8]) -> CheckResult {
        self.outcomes.refused(command)
    }

    /// The node answered a local read.
    pub fn local_read(&mut self, id: NodeId, query: &KvQuery, index: Index, reply: &[u8]) -> CheckResult {
        let floor = &mut self.read_at[id.0 as usize - 1];
        let before = std::mem::replace(floor, index.max(*floor));
        local_reads::check(&self.cluster, &self.witness, id, before, query, index, reply)
    }

    /// A client was told that its request had no effect; `command` is `None` for a read.
    pub fn refused(&mut self, operation: u64, command: Option<&[u8]>) -> CheckResult {
        self.witness.gave_up(operation);
        command.map_or(Ok(()), |command| self.outcomes.refused(command))
    }

    /// The outcome of a client's request stays unknown.
    pub fn unknown(&mut self, operation: u64) {
        self.witness.gave_up(operation);
    }

    /// The expected reply of a state machine that has applied everything up to `index`.
    #[must_use]
    pub fn expected_reply(&self, index: Index, query: &KvQuery) -> KvReply {
        self.witness.expected_reply(index, query)
    }
}
