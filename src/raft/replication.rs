//! Log replication (paper §5.3; thesis §10.2.1), on the leader and on the follower.
//!
//! The leader copies its log to followers with AppendEntries. A follower accepts entries only if
//! its log contains the preceding entry, and acknowledges them only once they are durable. A
//! heartbeat is an AppendEntries without entries. Its `prev` is the last entry sent, so lost
//! messages and lost logs are detected within one heartbeat.
//!
//! An acknowledgement covers only `prev` and the entries of the request that it replies to (Log
//! Matching, Figure 3). Committed entries are never truncated.
//!
//! A leader sends entries before syncing them, but counts itself only afterward. Dropping held
//! replies of old terms and delaying commit notices are safe, because both look like network faults
//! to the core.

use bytes::Bytes;

use super::batch::Batch;
use super::configuration::Configuration;
use super::entry::{Entry, EntryKind};
use super::event::{EventKind, IgnoreReason, ProgressMode, StepDownReason};
use super::message::{AppendEntries, AppendEntriesReply, AppendOutcome, Envelope, Message, MessageKind};
use super::types::{Index, LogPosition, NodeId, Term};
use super::{Progress, Raft, RoleState};
use crate::util::mutants::mutant;

/// The `AppendEntries::stream` value that marks a keep-alive heartbeat. Such a heartbeat resets the
/// follower's election timer but does not check its log.
const KEEP_ALIVE: u64 = 0;

// Log replication, as handled by the leader.
impl Raft {
    /// Appends an entry of the current term to the leader's log.
    pub(super) fn append(&mut self, kind: EntryKind, proposed_at_us: u64, command: Bytes) -> LogPosition {
        let proposed_at_us = self.log_time_us(kind, proposed_at_us);
        let entry = self.log.append(self.hard_state.current_term, kind, proposed_at_us, command);
        let position = entry.position();
        if let RoleState::Leader(leader) = &mut self.role {
            leader.uncommitted_bytes += entry.cost_bytes();
        }
        let configuration = Configuration::of(entry);
        self.emit(EventKind::Appended { first: position, last: position });
        if let Some(configuration) = configuration {
            self.activate_configuration(configuration);
        }
        position
    }

    pub(super) fn tick_leader(&mut self) {
        self.check_quorum();
        self.drop_removed_followers();
        self.advance_catch_up();
        let now = self.now;
        let timeout = self.options.election_timeout_ticks;
        let RoleState::Leader(leader) = &mut self.role else { return };
        let mut silent = Vec::new();
        for (peer, progress) in &mut leader.progress {
            // Messages in flight to a follower that does not answer are probably lost.
            if progress.mode != ProgressMode::Probe && progress.silent_ticks(now) >= timeout {
                let next_index = progress.match_index.next();
                progress.probe(next_index);
                silent.push(*peer);
            }
        }
        let heartbeat_due = now >= leader.heartbeat_at;
        for peer in silent {
            self.emit(EventKind::PeerMode { peer, mode: ProgressMode::Probe });
        }
        if heartbeat_due {
            self.broadcast_heartbeats();
        }
    }

    /// Starts a round of heartbeats. A reply to it confirms that this node was leader when the
    /// round started.
    pub(super) fn broadcast_heartbeats(&mut self) {
        let next_heartbeat = self.now + self.options.heartbeat_ticks;
        let now_us = self.clock.now_us;
        let lease_us = self.lease_us();
        let RoleState::Leader(leader) = &mut self.role else { return };
        leader.round += 1;
        leader.lease.record_round(leader.round, now_us, now_us.saturating_sub(lease_us));
        leader.heartbeat_at = next_heartbeat;
        for &peer in &*self.peers() {
            self.send_heartbeat(peer);
        }
    }

    fn send_heartbeat(&mut self, peer: NodeId) {
        self.send_lost_entries(peer);
        let RoleState::Leader(leader) = &mut self.role else { return };
        let Some(progress) = leader.progress.get_mut(&peer) else { return };
        let prev = progress.next_index.previous();
        progress.flow.on_heartbeat_sent(leader.round, self.now);
        match progress.mode {
            ProgressMode::Snapshot => {
                self.send_keep_alive(peer);
                self.resume_snapshot(peer);
            }
            ProgressMode::Probe | ProgressMode::Replicate if self.log.term_at(prev).is_some() => {
                progress.probing = true;
                self.send_append(peer, prev, Batch::default());
            }
            ProgressMode::Probe | ProgressMode::Replicate => {
                progress.probing = false;
                self.send_keep_alive(peer);
                self.send_entries(peer);
            }
        }
    }

    fn send_keep_alive(&mut self, peer: NodeId) {
        let RoleState::Leader(leader) = &self.role else { return };
        let message = Message::AppendEntries(AppendEntries {
            prev: LogPosition::ZERO,
            prev_chain: None,
            entries: Batch::default(),
            commit: Index::ZERO,
            stream: KEEP_ALIVE,
            round: leader.round,
            your_epoch: leader.progress.get(&peer).map_or_default(|progress| progress.epoch),
            applied: None,
        });
        self.send(peer, message);
    }

    fn send_append(&mut self, peer: NodeId, prev: Index, entries: Batch) {
        let commit = self.commit;
        let prev_term = self.log.term_at(prev).expect("the caller has checked that the entry is in the log");
        let prev_chain = self.log.chain_at(prev);
        let applied = self.machine.latest_digest();
        let RoleState::Leader(leader) = &mut self.role else { return };
        let round = leader.round;
        let Some(progress) = leader.progress.get_mut(&peer) else { return };
        progress.sent_commit = commit;
        let message = Message::AppendEntries(AppendEntries {
            prev: LogPosition { index: prev, term: prev_term },
            prev_chain,
            entries,
            commit,
            stream: progress.stream,
            round,
            your_epoch: progress.epoch,
            applied,
        });
        self.send(peer, message);
    }

    /// Sends a follower as many entries as its replication mode and send window allow.
    pub(super) fn send_entries(&mut self, peer: NodeId) {
        loop {
            let RoleState::Leader(leader) = &mut self.role else { return };
            let Some(progress) = leader.progress.get_mut(&peer) else { return };
            let next = progress.next_index;
            let prev = next.previous();
            // If the entries that the follower needs are compacted, send it a snapshot. Do not wait
            // for room in the send window: the messages that fill it may be lost, and cannot be
            // resent.
            if progress.mode != ProgressMode::Snapshot && self.log.term_at(prev).is_none() {
                return self.start_snapshot(peer);
            }
            let can_send = match progress.mode {
                ProgressMode::Probe => !progress.probing,
                ProgressMode::Replicate => {
                    next <= self.log.last().index
                        && progress.window_has_capacity(self.options.window_messages, self.options.window_bytes)
                }
                ProgressMode::Snapshot => false,
            };
            if !can_send {
                return;
            }
            let bytes_max = progress.message_bytes_max(self.options.append_bytes_max);
            let entries = self.log.slice(next, self.options.append_entries_max, bytes_max);
            match (progress.mode, entries.last()) {
                (ProgressMode::Replicate, Some(last)) => {
                    progress.on_sent(last.index, entries.iter().map(Entry::cost_bytes).sum());
                }
                (ProgressMode::Replicate | ProgressMode::Probe | ProgressMode::Snapshot, _) => progress.probing = true,
            }
            self.send_append(peer, prev, entries);
        }
    }

    /// Sends the entries, read confirmations and commit index that the leader has accumulated since
    /// the last `take_effects`.
    pub(super) fn flush_leader(&mut self) {
        if !self.is_leader() {
            return;
        }
        self.finish_change();
        self.start_read_round();
        for &peer in &*self.peers() {
            self.send_entries(peer);
            self.send_commit(peer);
        }
        self.advance_transfer();
        self.step_down_if_not_voter();
    }

    /// Sends a new commit index to a follower that has no entries in flight. Other followers get
    /// the index with their next entries.
    fn send_commit(&mut self, peer: NodeId) {
        let commit = self.commit;
        let RoleState::Leader(leader) = &self.role else { return };
        let Some(progress) = leader.progress.get(&peer) else { return };
        let idle = progress.mode == ProgressMode::Replicate && progress.in_flight().0 == 0;
        let prev = progress.next_index.previous();
        if idle && progress.sent_commit < commit && self.log.term_at(prev).is_some() {
            self.send_append(peer, prev, Batch::default());
        }
    }

    pub(super) fn on_append_entries_reply(&mut self, envelope: &Envelope, reply: &AppendEntriesReply) {
        let now = self.now;
        let last = self.log.last().index;
        let RoleState::Leader(leader) = &mut self.role else {
            return self.ignore(envelope, IgnoreReason::LateAnswer);
        };
        let newest_round = leader.round;
        let Some(progress) = leader.progress.get_mut(&envelope.from) else { return };
        if reply.round > newest_round {
            return self.ignore(envelope, IgnoreReason::Malformed);
        }
        progress.last_contact_at = now;
        progress.counted = reply.counted;
        if !reply.counted {
            // The follower needs only the committed entries to leave quarantine. A report of later
            // ones would put it back in.
            progress.lost_up_to = progress.lost_up_to.min(self.commit);
        }
        progress.round = progress.round.max(reply.round);
        progress.flow.on_heartbeat_reply(
            reply.round,
            now,
            self.options.election_timeout_ticks / 3,
            self.options.window_bytes,
        );
        match reply.outcome {
            AppendOutcome::NotChecked => {}
            AppendOutcome::Accepted { match_index } | AppendOutcome::Disputed { match_index, .. }
                if match_index > last =>
            {
                return self.ignore(envelope, IgnoreReason::Malformed);
            }
            AppendOutcome::Accepted { match_index } => {
                self.record_follower_divergence(envelope.from, None);
                self.on_accepted(envelope.from, reply.stream, match_index);
            }
            AppendOutcome::Disputed { match_index, index, .. } => {
                self.on_accepted(envelope.from, reply.stream, match_index);
                self.record_follower_divergence(envelope.from, Some(index));
            }
            AppendOutcome::Rejected { prev, hint } => self.on_rejected(envelope, reply.stream, prev, hint),
        }
        self.advance_catch_up();
        self.confirm_reads();
    }

    fn on_accepted(&mut self, peer: NodeId, stream: u64, match_index: Index) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        let Some(progress) = leader.progress.get_mut(&peer) else { return };
        progress.advance_match(mutant!("ack_covers_all_sent", match_index, {
            if stream == progress.stream { progress.next_index.previous() } else { match_index }
        }));
        // The follower accepted the probe, so the logs match. Start replicating, even if some of
        // the follower's entries are not durable yet.
        if progress.mode == ProgressMode::Probe && stream == progress.stream && progress.probing {
            progress.replicate();
            self.emit(EventKind::PeerMode { peer, mode: ProgressMode::Replicate });
        }
        self.advance_commit();
    }

    fn on_rejected(&mut self, envelope: &Envelope, stream: u64, prev: Index, hint: LogPosition) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        let Some(progress) = leader.progress.get_mut(&envelope.from) else { return };
        // A quarantined follower is not `counted`. It may reject entries that it had acknowledged,
        // because they were corrupted in its memory. Lower its match index accordingly.
        if stream == progress.stream && !progress.counted {
            progress.match_index = progress.match_index.min(hint.index);
        }
        // A healthy follower never loses acknowledged entries while it runs, so a rejection at or
        // below `match_index` is stale.
        let is_stale = stream != progress.stream
            || prev <= progress.match_index
            || (progress.mode == ProgressMode::Probe && prev != progress.next_index.previous());
        if is_stale {
            return self.ignore(envelope, IgnoreReason::LateAnswer);
        }
        mutant!("rejection_moves_match", (), progress.match_index = hint.index);
        let lost = (hint.index < progress.match_before_restart).then_some(progress.match_before_restart);
        if let Some(had) = lost {
            progress.match_before_restart = Index::ZERO;
            progress.lost_up_to = had;
        }
        // Search backwards for the last matching entry a whole term at a time, so that each term
        // costs at most one probe. The follower's `hint` has skipped the conflicting terms in its
        // log. Now skip those in the leader's log.
        let base = self.log.base().position.index;
        let last_match = if prev <= base || hint.index < base {
            // The log no longer has these entries, so the follower needs a snapshot.
            mutant!("probe_instead_of_snapshot", base.previous(), base)
        } else {
            self.log.last_at_most(hint.index.min(prev.previous()), hint.term).index
        };
        let old_mode = progress.mode;
        progress.probe(last_match.next());
        let next = progress.next_index;
        self.emit(EventKind::PeerRejected { peer: envelope.from, next });
        if old_mode != ProgressMode::Probe {
            self.emit(EventKind::PeerMode { peer: envelope.from, mode: ProgressMode::Probe });
        }
        if let Some(had) = lost {
            self.emit(EventKind::PeerLostData { peer: envelope.from, had, has: hint.index });
            self.send_lost_entries(envelope.from);
        }
    }

    /// Tells a follower that it lost entries across a restart. The message is repeated until the
    /// follower has the entries again. The follower may be unable to detect the loss itself, because
    /// a directory restored from a backup looks intact. If that directory is also damaged, the
    /// follower quarantines itself, but underestimates its loss.
    fn send_lost_entries(&mut self, peer: NodeId) {
        let Some(progress) = self.progress_mut(peer) else { return };
        let had = progress.lost_up_to;
        let your_epoch = progress.epoch;
        if had > progress.match_index {
            self.send(peer, Message::LostEntries { had, your_epoch });
        }
    }

    pub(super) fn progress_mut(&mut self, peer: NodeId) -> Option<&mut Progress> {
        match &mut self.role {
            RoleState::Leader(leader) => leader.progress.get_mut(&peer),
            RoleState::Follower | RoleState::PreCandidate(_) | RoleState::Candidate => None,
        }
    }
}

// Log replication, as handled by a follower.
impl Raft {
    pub(super) fn not_checked_reply(&self, stream: u64, round: u64) -> Message {
        self.append_reply(stream, round, AppendOutcome::NotChecked)
    }

    fn append_reply(&self, stream: u64, round: u64, outcome: AppendOutcome) -> Message {
        Message::AppendEntriesReply(AppendEntriesReply {
            stream,
            round,
            counted: !self.quarantine.is_active(),
            outcome,
        })
    }

    /// Accepts `leader` as the leader of the current term (§5.2). Halts and returns `false` if the
    /// term already has a different leader.
    pub(super) fn follow(&mut self, leader: NodeId) -> bool {
        match (&self.role, self.leader) {
            (RoleState::Leader(_), _) => {
                let term = self.hard_state.current_term;
                self.halt_on_violation(format!(
                    "Election Safety (§5.2): {leader} claims to lead term {term}, but this node leads it"
                ));
                return false;
            }
            (_, Some(other)) if other != leader => {
                let term = self.hard_state.current_term;
                self.halt_on_violation(format!(
                    "Election Safety (§5.2): {other} and {leader} both claim to lead term {term}"
                ));
                return false;
            }
            (RoleState::Candidate | RoleState::PreCandidate(_), _) => {
                self.step_down(StepDownReason::LeaderExists, Some(leader));
            }
            (RoleState::Follower, _) => {
                if self.leader.is_none() {
                    self.become_follower(Some(leader));
                }
            }
        }
        self.votes = None;
        self.terms_without_leader = 0;
        self.reset_election_timer();
        self.last_leader_contact = Some((leader, self.now));
        if self.options.leases {
            // The leader's lease assumes that this node will not vote for a full election timeout
            // from now. Ticks that are due but not yet processed would shorten that wait, so
            // discard them.
            self.clock.discard_overdue_ticks();
        }
        self.end_transfer();
        true
    }

    pub(super) fn on_append_entries(&mut self, from: NodeId, mut append: AppendEntries) {
        if !self.follow(from) {
            return;
        }
        if mutant!("append_during_install", self.installing.is_some(), false) {
            let message = self.not_checked_reply(append.stream, append.round);
            return self.send(from, message);
        }
        if !is_well_formed(&append, self.hard_state.current_term) {
            return self.emit(EventKind::Ignored {
                from,
                message: Message::AppendEntries(append).kind(),
                why: IgnoreReason::Malformed,
            });
        }
        if self.declines(&append) {
            let message = self.not_checked_reply(append.stream, append.round);
            return self.send(from, message);
        }
        let entries = std::mem::take(&mut append.entries);
        let heartbeat = entries.is_empty();
        match self.store_entries(&append, entries) {
            Ok(verified) => self.accept(from, &append, verified, heartbeat),
            Err(AppendError::Mismatch) => {
                let hint = self.log.last_at_most(append.prev.index, append.prev.term);
                self.reject(from, &append, hint);
            }
            // Rejecting makes the leader resend the corrupt entries.
            Err(AppendError::CorruptInMemory { last_intact }) => self.reject(from, &append, last_intact),
            Err(AppendError::Corrupt) => {
                self.emit(EventKind::Ignored {
                    from,
                    message: if heartbeat { MessageKind::Heartbeat } else { MessageKind::AppendEntries },
                    why: IgnoreReason::Corrupt,
                });
            }
            Err(AppendError::Violated(evidence)) => self.halt_on_violation(evidence),
        }
    }

    fn reject(&mut self, from: NodeId, append: &AppendEntries, hint: LogPosition) {
        let outcome = AppendOutcome::Rejected { prev: append.prev.index, hint };
        let message = self.append_reply(append.stream, append.round, outcome);
        self.send(from, message);
    }

    fn accept(&mut self, from: NodeId, append: &AppendEntries, verified: Index, heartbeat: bool) {
        // Commit only as far as this message has verified, because the rest of the log may differ
        // from the leader's (§5.3; Figure 2, rule 5).
        let commit_max = mutant!("commit_beyond_verified", verified, self.log.last().index);
        self.commit_to(append.commit.min(commit_max));
        if let Some((index, digest)) = append.applied
            && let Some(mismatch) = mutant!("skip_digest_check", self.machine.expect_digest(index, digest), None)
        {
            self.report_divergence(mismatch);
        }
        self.check_loss_repaired(append, verified);
        let verified = mutant!("ack_whole_log", verified, self.log.last().index);
        let (match_index, after) = if heartbeat {
            // A heartbeat reply does not wait for pending disk writes. It reports only what is
            // already durable.
            (
                mutant!("heartbeat_acks_before_sync", verified.min(self.log.durable()), verified),
                self.hard_state_barrier(),
            )
        } else {
            (verified, mutant!("ack_before_sync", self.log_barrier(verified), None))
        };
        let message = self.append_reply(append.stream, append.round, self.accepted_outcome(match_index));
        self.send_after(from, self.hard_state.current_term, message, after);
    }

    /// Applies receiver rules 2 to 4 for AppendEntries (Figure 2). Returns the last index known to
    /// match the leader's log.
    fn store_entries(&mut self, append: &AppendEntries, mut entries: Batch) -> Result<Index, AppendError> {
        self.check_previous(append)?;
        let verified = entries.last().map_or(append.prev.index, |entry| entry.index);
        self.repair_entries(&entries);
        let new = self.first_new_entry(&entries)?;
        mutant!("truncate_after_message", (), {
            if verified < self.log.last().index && verified >= self.commit {
                self.log.truncate(verified.next(), self.commit);
            }
        });
        if let Some(position) = new {
            entries.advance(position);
            self.append_received(entries)?;
        }
        Ok(verified)
    }

    /// Runs the AppendEntries consistency check: the entry at `prev` must match the leader's.
    fn check_previous(&mut self, append: &AppendEntries) -> Result<(), AppendError> {
        let prev = append.prev;
        // The entries before the log's base are compacted, and therefore committed. They cannot
        // conflict with the leader's.
        if prev.index < self.log.base().position.index {
            return Ok(());
        }
        match self.log.term_at(prev.index) {
            Some(term) if term == prev.term => {}
            Some(term) if prev.index <= self.highest_known_commit() => {
                return Err(AppendError::Violated(format!(
                    "Leader Completeness (§5.4): entry {} is committed here in term {term}, but the leader has term {}",
                    prev.index, prev.term
                )));
            }
            Some(_) | None => return Err(AppendError::Mismatch),
        }
        match (append.prev_chain, self.log.chain_at(prev.index)) {
            (Some(theirs), Some(ours)) if mutant!("skip_previous_chain", theirs != ours, false) => {
                Err(self.chain_mismatch_error(prev))
            }
            (Some(_) | None, Some(_) | None) => Ok(()),
        }
    }

    /// Finds the first entry that the log lacks, or has with a different term. Returns its offset
    /// in `entries`.
    fn first_new_entry(&mut self, entries: &[Entry]) -> Result<Option<usize>, AppendError> {
        let base = self.log.base().position.index;
        for (position, entry) in entries.iter().enumerate().filter(|(_, entry)| entry.index > base) {
            match self.log.term_at(entry.index) {
                Some(term) if term == entry.term => {
                    if self.log.chain_at(entry.index) != Some(entry.chain) {
                        return Err(self.chain_mismatch_error(entry.position()));
                    }
                }
                Some(term) if entry.index <= self.highest_known_commit() => {
                    return Err(AppendError::Violated(format!(
                        "State Machine Safety (§5.4): entry {} is committed here in term {term}, but the leader has {}",
                        entry.index,
                        entry.position()
                    )));
                }
                Some(_) | None => return Ok(Some(position)),
            }
        }
        Ok(None)
    }

    /// Appends new entries, after removing a conflicting suffix.
    fn append_received(&mut self, entries: Batch) -> Result<(), AppendError> {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return Ok(()) };
        let first = first.position();
        let last = last.position();
        let mut chain = self.log.chain_at(first.index.previous()).unwrap_or_default();
        let mut configurations = Vec::new();
        for entry in &entries {
            if mutant!("skip_entry_chain", !entry.continues(chain), false) {
                return Err(AppendError::Corrupt);
            }
            if entry.kind == EntryKind::Configuration {
                configurations.push(Configuration::of(entry).ok_or(AppendError::Corrupt)?);
            }
            chain = entry.chain;
        }
        if first.index <= self.log.last().index {
            let to = mutant!("keep_conflicting_suffix", self.log.truncate(first.index, self.commit), return Ok(()));
            self.emit(EventKind::Truncated { from: first.index, to });
            self.on_entries_truncated(first.index);
        }
        self.emit(EventKind::Appended { first, last });
        if entries.iter().any(|entry| entry.kind.is_from_client()) {
            self.clock.record_command();
        }
        self.log.append_batch(entries);
        for configuration in configurations {
            self.activate_configuration(configuration);
        }
        Ok(())
    }

    /// Returns the error for a local entry that has the same index and term as the leader's, but a
    /// different chain hash. Either this log is corrupt in memory, or Log Matching was violated.
    fn chain_mismatch_error(&mut self, position: LogPosition) -> AppendError {
        match self.find_corruption() {
            Some(last_intact) => AppendError::CorruptInMemory { last_intact },
            None => AppendError::Violated(format!(
                "Log Matching (§5.3): the logs differ before entry {position}, which both have, and this log is undamaged"
            )),
        }
    }
}

/// Why a follower did not store the entries of an AppendEntries.
enum AppendError {
    /// The log does not contain the entry that precedes the new ones.
    Mismatch,
    /// A received entry's hash chain does not match its content.
    Corrupt,
    /// The local entries after `last_intact` are corrupt in memory.
    CorruptInMemory { last_intact: LogPosition },
    /// A safety property was violated. Holds a description of the violation.
    Violated(String),
}

/// Returns whether the entries follow `prev` without gaps, with non-decreasing terms that do not
/// exceed the sender's term.
fn is_well_formed(append: &AppendEntries, term: Term) -> bool {
    let mut previous = append.prev;
    if previous.term > term || (previous.index == Index::ZERO) != (previous.term == Term::ZERO) {
        return false;
    }
    for entry in &append.entries {
        if entry.index != previous.index.next() || entry.term < previous.term || entry.term > term {
            return false;
        }
        previous = entry.position();
    }
    true
}
