//! Log compaction and InstallSnapshot (paper §7, Figure 13).
//!
//! A node snapshots its state machine once it has applied enough entries since the last snapshot.
//! When the snapshot is durable, the node removes the entries that it covers, except for a tail
//! that followers may still need. If a follower needs a removed entry, the leader sends its latest
//! snapshot in chunks. The follower verifies the checksum before installing the snapshot.
//!
//! A large state is snapshotted rarely, so its log grows long. Entries that no follower needs are
//! then evicted from memory before a snapshot covers them. If an evicted entry is needed after all,
//! the leader takes and sends a new snapshot.
//!
//! A snapshot never replaces committed entries with older state, and is acknowledged only once it
//! is durable and installed. No entries are applied during an installation.
//!
//! A chunk has up to 256 KiB. The leader keeps as much in flight as the link carries without
//! delaying heartbeats, up to 8 MiB. Each chunk has its own `stream` number, which the reply echoes
//! with `next_offset`, the number of bytes written (but not synced). An offset before the
//! acknowledged chunk means that an earlier chunk was lost. The leader then resumes there, one
//! chunk at a time until it gets a reply. It starts a transfer the same way, since the follower may
//! have partial data.
//!
//! A new snapshot would restart a transfer, so it is deferred until four times the usual entries
//! accumulate. The leader retains missing entries while they are smaller than the snapshot. Chunks
//! are acknowledged after being written, which bounds the follower's memory.

use std::collections::VecDeque;

use bytes::Bytes;

use super::chunks::{NextRead, SnapshotReceiver, SnapshotSender};
use super::divergence::DigestMismatch;
use super::event::{EventKind, IgnoreReason, ProgressMode};
use super::interface::{Base, ChunkRequest, PersistSnapshot, SnapshotPiece, SnapshotRequest};
use super::membership::ConfigurationHistory;
use super::message::{Envelope, InstallSnapshot, InstallSnapshotReply, Message, SnapshotMeta, SnapshotOutcome};
use super::space::Room;
use super::types::{Digest, Index, LogPosition, NodeId, Term, Ticks};
use super::{Raft, RoleState};
use crate::util::mutants::mutant;

/// Limits how often a large state machine is snapshotted. The next snapshot waits until the log has
/// grown by the last snapshot's size divided by this number. A smaller number would let the log use
/// too much memory.
const SNAPSHOT_BYTES_PER_LOG_BYTE: u64 = 4;

/// Entries that were evicted from memory cost only disk space and time at a restart. A log of those may
/// grow this many times larger before a snapshot is due, so that fewer bytes are written twice.
const EVICTED_LOG_FACTOR: u64 = 4;

/// What the core knows of the state machine.
#[derive(Clone, Debug)]
pub(super) struct MachineState {
    /// The state digest after each recently applied index.
    digests: VecDeque<(Index, Digest)>,
    /// The leader's state machine digest at an index that this node has not applied yet.
    expected: Option<(Index, Digest)>,
    pub(super) bytes_since_snapshot: u64,
    /// Size of the entries between the last snapshot and the one that is being taken.
    pub(super) bytes_being_snapshotted: u64,
    /// Size of the entries that are committed and not applied.
    pub(super) unapplied_bytes: u64,
    /// Whether a snapshot is being taken.
    pub(super) is_taking_snapshot: bool,
    /// Whether the latest snapshot file is damaged, which makes a new snapshot due.
    is_snapshot_damaged: bool,
    /// The end of the log when a snapshot was requested, until a snapshot covers that index.
    requested_up_to: Option<Index>,
}

impl MachineState {
    pub(super) fn new(snapshot: Option<&SnapshotMeta>) -> Self {
        let digests = snapshot.map(|meta| (meta.last.index, meta.digest)).into_iter().collect();
        Self {
            digests,
            expected: None,
            bytes_since_snapshot: 0,
            bytes_being_snapshotted: 0,
            unapplied_bytes: 0,
            is_taking_snapshot: false,
            requested_up_to: None,
            is_snapshot_damaged: false,
        }
    }

    pub(super) fn latest_digest(&self) -> Option<(Index, Digest)> {
        self.digests.back().copied()
    }

    /// Compares the leader's digest at `index` with this node's, and returns the mismatch, if any.
    /// If `index` is not applied yet, the comparison is deferred until it is.
    pub(super) fn expect_digest(&mut self, index: Index, digest: Digest) -> Option<DigestMismatch> {
        match self.digests.binary_search_by_key(&index, |(applied_index, _)| *applied_index) {
            Ok(found) => compare_digests(index, self.digests[found].1, digest),
            Err(position) if position == self.digests.len() => {
                self.expected.get_or_insert((index, digest));
                None
            }
            Err(_) => None,
        }
    }

    fn record_applied(&mut self, applied: &[(Index, Digest)], digests_max: usize) -> Option<DigestMismatch> {
        let reached = self.expected.take_if(|(index, _)| applied.last().is_some_and(|(last, _)| last >= index));
        self.digests.extend(applied);
        let excess = self.digests.len().saturating_sub(digests_max);
        self.digests.drain(..excess);
        let (index, theirs) = reached?;
        let (_, ours) = applied.iter().find(|(applied_index, _)| *applied_index == index)?;
        compare_digests(index, *ours, theirs)
    }
}

fn compare_digests(index: Index, ours: Digest, theirs: Digest) -> Option<DigestMismatch> {
    (ours != theirs).then_some(DigestMismatch { index, ours, theirs })
}

// Taking snapshots.
impl Raft {
    pub(super) fn on_applied(&mut self, applied: &[(Index, Digest)]) {
        let Some((index, _)) = applied.last().copied() else { return };
        assert!(
            index > self.applied && index <= self.dispatched,
            "the state machine applies what it was handed, in order"
        );
        let bytes = self.log.bytes_between(self.applied, index);
        self.machine.unapplied_bytes = self.machine.unapplied_bytes.saturating_sub(bytes);
        self.applied = index;
        self.emit(EventKind::Applied { index });
        if let Some(mismatch) = self.machine.record_applied(applied, self.limits.digests) {
            self.report_divergence(mismatch);
        }
        self.answer_ready_reads();
        self.take_snapshot_if_due();
        self.evict();
    }

    /// Returns the number of state machine digests in memory.
    pub(crate) fn digests_kept(&self) -> usize {
        self.machine.digests.len()
    }

    /// Evicts applied entries from memory if the state machine is large. A leader keeps every entry
    /// that some follower lacks, even if that follower is unresponsive.
    fn evict(&mut self) {
        let bytes_max = self.options.keep_in_memory_bytes;
        if self.snapshot.as_ref().is_none_or(|meta| meta.size_bytes / 4 <= bytes_max) || self.quarantine.is_active() {
            return;
        }
        // Keep the last applied entry in memory, because taking the next snapshot needs it.
        let mut last = self.applied.previous();
        if let RoleState::Leader(leader) = &self.role {
            last = leader.progress.values().map(|peer| peer.match_index).fold(last, Index::min);
        }
        self.log.evict(last, self.applied, bytes_max);
    }

    /// Returns whether the latest snapshot is of no use to a follower. Either its file is damaged,
    /// or the entries that follow it were evicted from memory.
    fn is_snapshot_unusable(&self) -> bool {
        let is_behind = self.snapshot.as_ref().is_some_and(|meta| meta.last.index < self.log.base().position.index);
        self.machine.is_snapshot_damaged || is_behind
    }

    /// Takes a snapshot before one is due, and then drops all entries that it covers, even those
    /// that a follower lacks: a demonstration asks for it in order to show a transfer. Entries that
    /// are in the log but not applied yet get a further snapshot once they are.
    pub(crate) fn request_snapshot(&mut self) {
        if self.halted.is_some() {
            return;
        }
        self.drop_covered_entries(true);
        let covered = self.snapshot.as_ref().map_or(Index::ZERO, |meta| meta.last.index);
        if self.log.last().index > covered {
            self.machine.requested_up_to = Some(self.log.last().index);
            self.take_snapshot_if_due();
        }
    }

    /// Returns the size of the applied entries at which a snapshot is due.
    fn log_bytes_due(&self) -> u64 {
        let bytes = self.snapshot_log_bytes();
        // An estimate of the memory relies on recent snapshots.
        if self.log.bytes() < bytes && !self.is_memory_estimated() {
            bytes.saturating_mul(EVICTED_LOG_FACTOR)
        } else {
            bytes
        }
    }

    pub(super) fn take_snapshot_if_due(&mut self) {
        let covered = self.snapshot.as_ref().map_or(Index::ZERO, |meta| meta.last.index);
        let entries = self.applied.0 - covered.0;
        let is_urgent = self.machine.is_snapshot_damaged || (self.is_snapshot_unusable() && self.is_sending_snapshot());
        let last_bytes = self.snapshot.as_ref().map_or(0, |meta| meta.size_bytes);
        let applied_bytes = self.machine.bytes_since_snapshot;
        let exceeds_threshold =
            entries >= self.options.snapshot_entries || (entries > 0 && applied_bytes >= self.log_bytes_due());
        // Snapshot a large state machine again only after the log has grown in proportion to the
        // snapshot size (thesis §5.1.2).
        let is_large = last_bytes > self.limits.large_snapshot_bytes;
        let is_worthwhile = !is_large || applied_bytes >= last_bytes / SNAPSHOT_BYTES_PER_LOG_BYTE;
        let is_requested = self.machine.requested_up_to.is_some() && entries > 0;
        let frees_space = entries > 0 && (self.would_snapshot_help() || (is_large && self.has_state_shrunk()));
        let due = is_urgent || is_requested || frees_space || (exceeds_threshold && is_worthwhile);
        // A new snapshot forces any follower that is receiving the current one to start over, so
        // postpone it. The log must not grow forever, though. Stop postponing once it is over a
        // limit and larger than the current snapshot.
        let is_within_limits = entries < self.options.snapshot_entries.saturating_mul(4)
            && mutant!("unbounded_log_during_snapshot", applied_bytes < self.snapshot_log_bytes(), true);
        let can_wait = is_within_limits || self.log.bytes() < last_bytes;
        let postpone = can_wait && !is_urgent && self.is_sending_snapshot();
        if !due || postpone || self.machine.is_taking_snapshot || !self.has_room_for_snapshot() {
            return;
        }
        let Some(request) = self.snapshot_request() else { return };
        self.machine.is_taking_snapshot = true;
        self.machine.bytes_being_snapshotted = std::mem::take(&mut self.machine.bytes_since_snapshot);
        self.record_snapshot_begun();
        mutant!("compact_before_snapshot_sync", (), {
            self.log.compact(self.applied.previous().max(self.log.base().position.index));
            self.pending_write.compact_to = Some(self.log.base());
        });
        self.effects.take_snapshot = Some(request);
    }

    /// Returns the metadata for a snapshot of the current state. Returns `None` if no snapshot may
    /// be taken now:
    /// - A received snapshot is being installed.
    /// - The state machine differs from the leader's.
    /// - This node is joining and does not know the membership yet.
    #[must_use]
    pub fn snapshot_request(&self) -> Option<SnapshotRequest> {
        if self.installing.is_some() || self.divergence.is_some() || self.is_membership_unknown() {
            return None;
        }
        let term = self.log.term_at(self.applied)?;
        let chain = self.log.chain_at(self.applied)?;
        // The last applied entry may have been compacted. In that case the latest snapshot ends at
        // that entry and has its timestamp.
        let compacted = || self.snapshot.as_ref().map_or(0, |meta| meta.proposed_at_us);
        Some(SnapshotRequest {
            last: LogPosition { index: mutant!("snapshot_index_too_low", self.applied, self.applied.previous()), term },
            chain,
            configuration: mutant!("snapshot_has_latest_config", self.members.at(self.applied), self.members.current())
                .clone(),
            proposed_at_us: self.log.get(self.applied).map_or_else(compacted, |entry| entry.proposed_at_us),
        })
    }

    /// Returns whether the configuration at the applied index is unknown. This is the case on a
    /// joining node until it learns the membership from the entry that added it.
    fn is_membership_unknown(&self) -> bool {
        self.members.at(self.applied).voters().is_empty()
    }

    /// Returns the lowest match index among the responsive followers that have room for more entries
    /// and are not receiving a snapshot.
    fn min_active_match(&self) -> Index {
        let RoleState::Leader(leader) = &self.role else { return self.applied };
        let timeout = self.options.election_timeout_ticks;
        let with_room = leader
            .progress
            .iter()
            .filter(|(id, _)| self.condition_of(**id).room > Room::Scarce || self.condition().needs_every_voter);
        let responsive = with_room.map(|(_, peer)| peer).filter(|peer| peer.silent_ticks(self.now) < timeout);
        responsive
            .filter(|peer| peer.mode != ProgressMode::Snapshot)
            .map(|peer| peer.match_index)
            .min()
            .unwrap_or(self.applied)
    }

    fn is_sending_snapshot(&self) -> bool {
        match &self.role {
            RoleState::Leader(leader) => leader
                .progress
                .iter()
                .any(|(id, peer)| peer.mode == ProgressMode::Snapshot && !self.is_snapshot_refused_by(*id)),
            RoleState::Follower | RoleState::PreCandidate(_) | RoleState::Candidate => false,
        }
    }

    /// Whether a follower has said that the latest snapshot does not fit on its disk.
    fn is_snapshot_refused_by(&self, peer: NodeId) -> bool {
        self.snapshot.as_ref().is_some_and(|meta| self.condition_of(peer).refused_snapshot == Some(meta.last.index))
    }

    /// Records that a snapshot was abandoned because it did not fit. It is taken again later.
    pub(crate) fn on_snapshot_postponed(&mut self) {
        self.machine.is_taking_snapshot = false;
        self.machine.bytes_since_snapshot += std::mem::take(&mut self.machine.bytes_being_snapshotted);
        self.record_snapshot_ended(true);
    }

    /// Drops the entries that were kept for followers although the snapshot covers them. Unless
    /// `is_urgent`, waits for the followers that are catching up.
    pub(super) fn drop_covered_entries(&mut self, is_urgent: bool) {
        let Some(meta) = &self.snapshot else { return };
        let base = Base { position: meta.last, chain: meta.chain };
        let is_sound = self.installing.is_none() && !self.machine.is_snapshot_damaged && !self.quarantine.is_active();
        let is_needed = !is_urgent && self.min_active_match() < base.position.index;
        if is_sound && !is_needed && self.log.first_index() <= base.position.index {
            self.compact_to(base);
        }
    }

    fn compact_to(&mut self, base: Base) {
        self.log.compact(base.position.index);
        self.members.compact(mutant!("compaction_forgets_config", self.applied, self.log.last().index));
        self.pending_write.compact_to = Some(base);
        self.emit(EventKind::Compacted { first: self.log.first_index() });
    }

    /// Records a newly written snapshot as the latest, and compacts the log.
    pub(super) fn on_snapshot_taken(&mut self, meta: SnapshotMeta) {
        self.machine.is_taking_snapshot = false;
        self.machine.bytes_being_snapshotted = 0;
        self.record_snapshot_ended(false);
        let was_requested = self.machine.requested_up_to.is_some();
        // A new leader may have truncated the log since the request.
        let log_end = self.log.last().index;
        self.machine.requested_up_to.take_if(|wanted| meta.last.index >= log_end.min(*wanted));
        let was_unusable = self.is_snapshot_unusable();
        let damaged = self.installing.is_none() && std::mem::take(&mut self.machine.is_snapshot_damaged);
        if damaged {
            // Forget the damaged snapshot. Its replacement may end at the same index, and the check
            // below would then discard the replacement.
            self.snapshot = None;
        }
        let newest = self.snapshot.as_ref().map_or(Index::ZERO, |newest| newest.last.index);
        if meta.last.index <= newest || mutant!("snapshot_during_install", self.installing.is_some(), false) {
            return;
        }
        self.emit(EventKind::SnapshotTaken { last: meta.last, size_bytes: meta.size_bytes });
        let mut keep_from =
            self.log.index_before_tail(meta.last.index, self.options.keep_entries, self.tail_bytes_max());
        // Keep the entries that a follower lacks, as long as sending the log is cheaper than
        // sending the snapshot.
        if mutant!("retain_log_for_any_follower", self.log.bytes() < meta.size_bytes, true) {
            keep_from = keep_from.min(self.min_active_match());
        }
        if was_requested {
            keep_from = meta.last.index;
        }
        // Compaction needs the term and chain hash of the entry at `keep_from`. That entry may have
        // been evicted from memory. If the snapshot ends at that entry, its metadata has both
        // values.
        let covered = (keep_from == meta.last.index).then_some(Base { position: meta.last, chain: meta.chain });
        let base = self.log.base_at(keep_from).or(covered).filter(|_| keep_from >= self.log.first_index());
        self.pending_write.snapshot = Some(PersistSnapshot { meta: meta.clone(), discard_log: false });
        self.snapshot = Some(meta);
        if was_unusable {
            self.restart_snapshot_transfers();
        }
        if let Some(base) = base {
            self.compact_to(base);
        }
        // Another snapshot may already be due. The usual check runs only when entries are applied,
        // which may not happen soon, so check now.
        self.take_snapshot_if_due();
    }
}

// Sending snapshots.
impl Raft {
    /// Starts sending the latest snapshot to a follower, unless the follower is unresponsive.
    pub(super) fn start_snapshot(&mut self, peer: NodeId) {
        let now = self.now;
        let timeout = self.options.election_timeout_ticks;
        let Some(meta) = self.snapshot.clone() else { return };
        let Some(progress) = self.progress_mut(peer) else { return };
        if progress.silent_ticks(now) >= timeout {
            return;
        }
        progress.send_snapshot(meta);
        self.emit(EventKind::PeerMode { peer, mode: ProgressMode::Snapshot });
        self.request_chunk(peer);
    }

    /// Asks the caller to read a follower's next snapshot chunk from disk, if the send window has
    /// room. Chunks are read one at a time, so that they are sent in order.
    fn request_chunk(&mut self, peer: NodeId) {
        if self.is_snapshot_refused_by(peer) {
            return;
        }
        if self.is_snapshot_unusable() {
            return self.take_snapshot_if_due();
        }
        let now = self.now;
        let Some(newest) = self.snapshot.clone() else { return };
        let RoleState::Leader(leader) = &mut self.role else { return };
        let round = leader.round;
        let Some(progress) = leader.progress.get_mut(&peer) else { return };
        let window_bytes = progress.flow.bytes_max().min(self.options.window_bytes);
        let length = window_bytes.min(self.options.chunk_bytes as u64);
        let Some(sending) = &mut progress.sending else { return };
        // Start over if there is a newer snapshot, because the old snapshot's file is deleted.
        if sending.meta != newest {
            *sending = SnapshotSender::new(newest);
        }
        match sending.next_read(length, window_bytes) {
            NextRead::At(offset) => {
                sending.mark_active(now, round);
                let request = ChunkRequest { meta: sending.meta.clone(), to: peer, offset, length: length as usize };
                self.effects.read_chunks.push(request);
            }
            NextRead::WindowIsFull => progress.flow.mark_window_full(),
            NextRead::Nothing => {}
        }
    }

    /// Resends a snapshot from the last acknowledged offset if a chunk's reply is overdue.
    pub(super) fn resume_snapshot(&mut self, peer: NodeId) {
        let now = self.now;
        let timeout: Ticks = 2 * self.options.heartbeat_ticks + self.options.election_timeout_ticks;
        let Some(progress) = self.progress_mut(peer) else { return };
        let acked_round = progress.round;
        let Some(sending) = &mut progress.sending else { return };
        if sending.is_overdue(now, timeout, acked_round) {
            sending.rewind(sending.acked);
            self.request_chunk(peer);
        }
    }

    /// Handles a corrupt or missing snapshot file. The state machine is still intact in memory, so
    /// the node takes a new snapshot immediately.
    pub(super) fn on_snapshot_damaged(&mut self, last: LogPosition) {
        for &peer in &*self.peers() {
            let sending = self.progress_mut(peer).and_then(|progress| progress.sending.as_mut());
            if let Some(sending) = sending.filter(|sending| sending.meta.last == last) {
                sending.read_failed();
            }
        }
        let is_newest = self.snapshot.as_ref().is_some_and(|meta| meta.last == last);
        if is_newest && !std::mem::replace(&mut self.machine.is_snapshot_damaged, true) {
            self.emit(EventKind::SnapshotDamaged { last });
            self.take_snapshot_if_due();
        }
    }

    /// Restarts all snapshot transfers from offset zero, after the snapshot file was replaced.
    fn restart_snapshot_transfers(&mut self) {
        for &peer in &*self.peers() {
            if let Some(sending) = self.progress_mut(peer).and_then(|progress| progress.sending.as_mut()) {
                sending.rewind(0);
                self.request_chunk(peer);
            }
        }
    }

    pub(super) fn on_chunk_read(&mut self, last: LogPosition, to: NodeId, offset: u64, chunk: Bytes) {
        let now = self.now;
        let RoleState::Leader(leader) = &mut self.role else { return };
        let round = leader.round;
        let Some(progress) = leader.progress.get_mut(&to) else { return };
        let your_epoch = progress.epoch;
        let Some(sending) = &mut progress.sending else { return };
        if sending.meta.last != last || !sending.finish_read(offset) {
            return;
        }
        let meta = sending.meta.clone();
        if chunk.is_empty() && offset < meta.size_bytes {
            return self.on_snapshot_damaged(last);
        }
        // Give each chunk a new `stream` number. The follower echoes it to say which chunk it is
        // answering.
        progress.stream += 1;
        let stream = progress.stream;
        sending.on_sent(stream, chunk.len() as u64);
        sending.mark_active(now, round);
        self.send(to, Message::InstallSnapshot(InstallSnapshot { meta, offset, chunk, stream, round, your_epoch }));
        self.request_chunk(to);
    }

    pub(super) fn on_install_snapshot_reply(&mut self, envelope: &Envelope, reply: &InstallSnapshotReply) {
        let now = self.now;
        let last = self.log.last().index;
        let peer = envelope.from;
        let RoleState::Leader(leader) = &mut self.role else {
            return self.ignore(envelope, IgnoreReason::LateAnswer);
        };
        let newest_round = leader.round;
        let Some(progress) = leader.progress.get_mut(&peer) else { return };
        if reply.round > newest_round {
            return self.ignore(envelope, IgnoreReason::Malformed);
        }
        progress.last_contact_at = now;
        progress.counted = reply.counted;
        progress.round = progress.round.max(reply.round);
        match (reply.outcome, &mut progress.sending) {
            (SnapshotOutcome::Installed { match_index }, _) if match_index > last => {
                return self.ignore(envelope, IgnoreReason::Malformed);
            }
            (SnapshotOutcome::Installed { match_index }, sending) => {
                let done = sending.as_ref().is_some_and(|sending| match_index >= sending.meta.last.index);
                progress.advance_match(match_index);
                if done {
                    let next = progress.match_index.next();
                    progress.probe(next);
                    progress.replicate();
                    self.emit(EventKind::PeerMode { peer, mode: ProgressMode::Replicate });
                }
                self.advance_commit();
            }
            (SnapshotOutcome::Continue { next_offset }, Some(sending))
                if reply.last == sending.meta.last && next_offset < sending.meta.size_bytes =>
            {
                if !sending.on_reply(reply.stream, next_offset) {
                    return self.ignore(envelope, IgnoreReason::LateAnswer);
                }
                sending.mark_active(now, newest_round);
                self.request_chunk(peer);
            }
            (SnapshotOutcome::Installing, Some(sending)) if reply.last == sending.meta.last => {
                sending.mark_active(now, newest_round);
            }
            (SnapshotOutcome::Corrupt, Some(sending)) if reply.last == sending.meta.last => {
                // Resend from the start. Reading offset zero also rechecks the leader's own
                // snapshot file, which may be the corrupt copy.
                sending.rewind(0);
                self.request_chunk(peer);
            }
            (SnapshotOutcome::Continue { .. } | SnapshotOutcome::Installing | SnapshotOutcome::Corrupt, _) => {
                self.ignore(envelope, IgnoreReason::LateAnswer);
            }
        }
        self.confirm_reads();
    }
}

// Receiving snapshots.
impl Raft {
    pub(super) fn on_install_snapshot(&mut self, from: NodeId, request: &InstallSnapshot) {
        if !self.follow(from) {
            return;
        }
        if self.installing.is_some() {
            return self.reply_to_chunk(from, request, SnapshotOutcome::Installing, None);
        }
        let last = request.meta.last;
        if last.term > self.hard_state.current_term || (last.index == Index::ZERO) != (last.term == Term::ZERO) {
            return self.emit(EventKind::Ignored {
                from,
                message: super::MessageKind::InstallSnapshot,
                why: IgnoreReason::Malformed,
            });
        }
        self.repair_from_snapshot(&request.meta);
        if let Some(committed) = self.conflicting_committed_entry(last) {
            return self.halt_on_violation(format!(
                "Leader Completeness (§5.4): entry {committed} is committed here, but the leader's snapshot ends at {last}"
            ));
        }
        if mutant!("install_older_snapshot", last.index <= self.commit, false) {
            let match_index = self.commit.min(self.log.durable());
            let outcome = SnapshotOutcome::Installed { match_index };
            return self.reply_to_chunk(from, request, outcome, self.hard_state_barrier());
        }
        // Figure 13, rule 6: if the log already has everything that the snapshot covers, keep the
        // log, including its later entries.
        let is_in_log = mutant!(
            "keep_log_of_snapshot_length",
            self.log.contains(last)
                && (self.quarantine.has_corrupt_entries() || self.log.chain_at(last.index) == Some(request.meta.chain)),
            self.log.last().index >= last.index
        );
        if mutant!("install_older_snapshot", is_in_log, false) {
            self.commit_to(last.index);
            let outcome = SnapshotOutcome::Installed { match_index: last.index };
            return self.reply_to_chunk(from, request, outcome, self.log_barrier(last.index));
        }
        // Without a reply, the leader tries again later. Its heartbeats are still answered.
        if !self.admit_snapshot(&request.meta) {
            return;
        }
        if !self.store_chunk(request) {
            let (next_offset, last_write) =
                self.receiving.as_ref().map_or((0, 0), |receiving| (receiving.next_offset, receiving.last_write));
            // Reply only once the chunk is written to disk. The leader limits its unacknowledged
            // chunks, so this bounds how many the follower buffers.
            return self.reply_to_chunk(from, request, SnapshotOutcome::Continue { next_offset }, Some(last_write));
        }
        let Some(receiving) = self.receiving.take() else { return };
        if mutant!("mix_snapshot_chunks", receiving.checksum() != receiving.meta.checksum, false) {
            self.emit(EventKind::Ignored {
                from,
                message: super::MessageKind::InstallSnapshot,
                why: IgnoreReason::Corrupt,
            });
            return self.reply_to_chunk(from, request, SnapshotOutcome::Corrupt, None);
        }
        self.emit(EventKind::SnapshotReceived { last });
        let meta = receiving.meta;
        self.pending_write.snapshot = Some(PersistSnapshot { meta: meta.clone(), discard_log: true });
        // This node's own snapshot may be in the same write. Its compaction would move the base back.
        self.pending_write.compact_to = None;
        self.installing = Some(meta);
        self.reply_to_chunk(from, request, SnapshotOutcome::Installing, None);
    }

    /// Returns a committed entry on this node that conflicts with the leader's snapshot, if any.
    /// `last` is the snapshot's last entry.
    fn conflicting_committed_entry(&self, last: LogPosition) -> Option<LogPosition> {
        let index = last.index.min(self.highest_known_commit());
        let term = self.log.term_at(index)?;
        let contradicts = if index == last.index { term != last.term } else { term > last.term };
        contradicts.then_some(LogPosition { index, term })
    }

    /// Stores a chunk if it is the next one expected. Returns whether the snapshot is complete.
    fn store_chunk(&mut self, request: &InstallSnapshot) -> bool {
        let write = self.last_write_number + 1;
        if self
            .receiving
            .as_ref()
            .is_none_or(|receiving| mutant!("mix_snapshot_chunks", receiving.meta != request.meta, false))
        {
            self.receiving = Some(SnapshotReceiver::new(request.meta.clone()));
        }
        let Some(receiving) = &mut self.receiving else { return false };
        let is_accepted = receiving.accept(request.offset, &request.chunk, write);
        let is_complete = receiving.is_complete();
        if is_accepted {
            self.pending_write.pieces.push(SnapshotPiece {
                last: receiving.meta.last,
                offset: request.offset,
                bytes: request.chunk.clone(),
            });
            self.set_incoming_bytes(request.offset + request.chunk.len() as u64);
        }
        is_complete
    }

    fn reply_to_chunk(&mut self, to: NodeId, request: &InstallSnapshot, outcome: SnapshotOutcome, after: Option<u64>) {
        let message = Message::InstallSnapshotReply(InstallSnapshotReply {
            last: request.meta.last,
            stream: request.stream,
            round: request.round,
            counted: !self.quarantine.is_active(),
            outcome,
        });
        let after = after.max(self.hard_state_barrier());
        self.send_after(to, self.hard_state.current_term, message, after);
    }

    /// Finishes installing a received snapshot, once it is durable and the state machine is
    /// restored from it. The log base, commit index and applied index all advance together.
    pub(super) fn on_snapshot_installed(&mut self, meta: SnapshotMeta) {
        if self.installing.as_ref() != Some(&meta) {
            return;
        }
        let last = meta.last;
        self.installing = None;
        mutant!("install_keeps_log", self.log.reset(Base { position: last, chain: meta.chain }));
        self.commit = last.index;
        self.dispatched = last.index;
        self.applied = last.index;
        mutant!(
            "install_keeps_config",
            self.members = ConfigurationHistory::recovered(&meta.configuration, Some(&meta), &[])
        );
        self.on_members_changed();
        self.machine = MachineState::new(Some(&meta));
        self.set_incoming_bytes(0);
        self.divergence = None;
        self.clock.record_command();
        self.emit(EventKind::SnapshotInstalled { last });
        self.check_removal();
        self.answer_ready_reads();
        if let Some(leader) = self.leader {
            let message = Message::InstallSnapshotReply(InstallSnapshotReply {
                last,
                stream: 0,
                round: 0,
                counted: !self.quarantine.is_active(),
                outcome: SnapshotOutcome::Installed { match_index: last.index },
            });
            self.send(leader, message);
        }
        self.snapshot = Some(meta);
    }
}
