//! Checks that a node's resource usage stays bounded (paper §7; thesis 10.2.1).
//!
//! For a leader, the bounds cover the messages and bytes in flight to each follower, the
//! uncommitted bytes and the pending reads. For every node, they cover the length of the log before
//! a snapshot is taken, and the entries retained behind a snapshot.
//!
//! There are six exceptions:
//!
//! - A single entry may exceed the remainder of a bound.
//! - Configuration entries are never refused.
//! - A new leader starts with the uncommitted bytes that it inherits.
//! - Entries that a responsive follower lacks are retained while they are smaller than the
//!   snapshot.
//! - While a snapshot is being sent, no newer one is taken until the log is larger than that
//!   snapshot and has reached either `snapshot_bytes` or four times `snapshot_entries`.
//! - On a disk that fills, snapshots may be postponed, and no entries need be retained.
//!
//! The bounds come from the node's options, the exceptions from observed events, and the sizes from
//! the checker's own model of the log.

use super::cluster::{ClusterModel, NodeModel};
use crate::raft::event::ProgressMode;
use crate::raft::{
    Entry, EntryKind, Event, EventKind, FixedLimits, Index, NodeId, Options, PeerStatus, READS_WAITING_MAX, Role,
    Status, Term, Ticks,
};
use crate::safety::{CheckResult, Property, violation};

/// The resource bounds that follow from a node's options.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    window_messages: usize,
    window_bytes: u64,
    append_bytes: u64,
    uncommitted_bytes: u64,
    snapshot_entries: u64,
    keep_entries: u64,
    election_timeout: Ticks,
    snapshot_bytes: u64,
    keep_in_memory_bytes: u64,
    limits: FixedLimits,
    pub(super) may_fill_disk: bool,
}

/// The size of a node's log in bytes up to various indexes, such as its commit index. Each size
/// counts from index 1, so it includes compacted entries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogBytes {
    /// The total size of the entries that have been compacted away.
    before_first: u64,
    /// The size of the log up to the last entry that all followers have. Equals `last` if there are
    /// no followers.
    matched: u64,
    snapshot: u64,
    pub(crate) applied: u64,
    pub(crate) commit: u64,
    pub(crate) last: u64,
}

impl LogBytes {
    pub(super) fn from_status(cluster: &ClusterModel, status: &Status) -> Option<Self> {
        let node = Some(cluster.node(status.id)).filter(|node| node.installing.is_none())?;
        let up_to = |index: Index| {
            if index == Index::ZERO {
                return Some(0);
            }
            let (term, _) = node.log.get(index).or_else(|| cluster.committed_at(index))?;
            Some(cluster.entry(index, term)?.cumulative_bytes)
        };
        Some(Self {
            before_first: up_to(status.first_index.previous())?,
            matched: up_to(status.peers.iter().map(|peer| peer.match_index).min().unwrap_or(status.last.index))?,
            snapshot: up_to(status.snapshot)?,
            applied: up_to(status.applied)?,
            commit: up_to(status.commit)?,
            last: up_to(status.last.index)?,
        })
    }

    /// Checks that the log sizes in a node's status are accurate, since the node relies on them to
    /// limit its memory use. Also checks that only applied entries were evicted from memory.
    pub(crate) fn check(self, status: &Status) -> CheckResult {
        let uncommitted = if status.role == Role::Leader { self.last - self.commit } else { 0 };
        let in_memory = self.last - self.applied..=self.last - self.before_first;
        if status.uncommitted_bytes == uncommitted && in_memory.contains(&status.log_bytes) {
            return Ok(());
        }
        violation(Property::Bounds, || {
            format!(
                "{} counts {} bytes in memory and {} uncommitted, but there are {in_memory:?} and {uncommitted}",
                status.id, status.log_bytes, status.uncommitted_bytes
            )
        })
    }
}

impl Bounds {
    pub(super) fn new(options: &Options, limits: FixedLimits) -> Self {
        Self {
            snapshot_bytes: options.snapshot_bytes,
            keep_in_memory_bytes: options.keep_in_memory_bytes,
            limits,
            window_messages: options.window_messages,
            window_bytes: options.window_bytes,
            append_bytes: options.append_bytes_max,
            uncommitted_bytes: options.uncommitted_bytes_max,
            snapshot_entries: options.snapshot_entries,
            keep_entries: options.keep_entries,
            election_timeout: options.election_timeout_ticks,
            may_fill_disk: false,
        }
    }
}

/// A node's resource usage since it started.
#[derive(Clone, Debug, Default)]
pub(super) struct Usage {
    /// The size of the largest entry that the node has stored, in bytes.
    largest_entry_bytes: u64,
    /// The total size of the configuration entries that the node has stored, in bytes.
    configuration_bytes: u64,
    /// The size of the entries stored in this iteration of the node loop, in bytes.
    stored_bytes: u64,
    /// The term and the number of uncommitted bytes in the node's previous status, or `None` if the
    /// node was not the leader.
    previous_uncommitted: Option<(Term, u64)>,
    snapshot_bytes: u64,
    /// Whether a snapshot is being taken.
    taking_snapshot: bool,
    /// The size of the committed log when the last snapshot was started or installed. Log growth is
    /// measured from this size. `None` until the node's next status provides the value.
    bytes_at_last_snapshot: Option<u64>,
    /// Whether a snapshot was completed in this iteration of the node loop.
    snapshot_taken: bool,
    /// Whether the follower progress saved from the previous status is unreliable, in which case
    /// checks that need it are skipped. This happens when the node becomes leader, or when a
    /// follower joins, leaves, restarts or changes replication mode.
    followers_changed: bool,
    /// Whether entries were applied in this iteration of the node loop.
    applied: bool,
    /// The number of log bytes that the node had evicted from memory, as of its previous status.
    evicted_bytes: u64,
    /// The start of the log after the previous turn.
    first_index: Index,
    /// The number of log bytes that all followers had, as of the node's previous status.
    matched_bytes: u64,
    /// Whether the node's previous status showed it in quarantine.
    was_quarantined: bool,
    /// Whether any follower needs a snapshot.
    sends_snapshot: bool,
    /// The size of the log in the node's previous status.
    log_bytes: u64,
    /// The index just before the log's first entry, as of the node's previous status.
    before_first: Index,
    /// For each follower, as of the leader's previous status: the `match_index`, and whether the
    /// leader was retaining entries for that follower.
    follower_progress: Vec<(Index, bool)>,
}

impl Usage {
    pub(super) fn booted(entries: &[Entry], snapshot_bytes: u64) -> Self {
        let largest_entry_bytes = entries.iter().map(Entry::cost_bytes).max().unwrap_or(0);
        Self { largest_entry_bytes, snapshot_bytes, ..Self::default() }
    }

    pub(super) fn record_entries(&mut self, entries: &[Entry]) {
        for entry in entries {
            let bytes = entry.cost_bytes();
            self.largest_entry_bytes = self.largest_entry_bytes.max(bytes);
            if entry.kind == EntryKind::Configuration {
                self.configuration_bytes += bytes;
            }
            self.stored_bytes += bytes;
        }
    }

    pub(super) fn record_snapshot_install(&mut self, size_bytes: u64) {
        self.snapshot_bytes = size_bytes;
        self.bytes_at_last_snapshot = None;
    }

    pub(super) fn record_snapshot_start(&mut self) {
        self.taking_snapshot = true;
        self.bytes_at_last_snapshot = None;
    }

    pub(super) fn event(&mut self, event: &Event) {
        match event.kind {
            EventKind::SnapshotTaken { size_bytes, .. } => {
                self.taking_snapshot = false;
                self.snapshot_taken = true;
                self.snapshot_bytes = size_bytes;
            }
            EventKind::Applied { .. } => self.applied = true,
            EventKind::PeerRestarted { .. } | EventKind::MembersChanged { .. } => self.followers_changed = true,
            EventKind::PeerMode { mode, .. } => {
                self.sends_snapshot |= mode == ProgressMode::Snapshot;
                self.followers_changed = true;
            }
            EventKind::BecameLeader => {
                self.previous_uncommitted = None;
                self.followers_changed = true;
            }
            _ => {}
        }
    }

    /// Checks the resource usage in a node's status. `is_joining` exempts a joining node from
    /// taking snapshots, because such a node does not yet know the membership to store in a
    /// snapshot.
    pub(super) fn check(
        &mut self,
        bounds: &Bounds,
        node: &NodeModel,
        is_joining: bool,
        bytes: Option<LogBytes>,
        status: &Status,
    ) -> CheckResult {
        let id = status.id;
        check_pending_reads(id, status)?;
        if let Some(bytes) = bytes {
            self.check_eviction(bounds, bytes, status)?;
            self.bytes_at_last_snapshot.get_or_insert(bytes.commit);
        }
        self.check_windows(bounds, id, status)?;
        self.check_uncommitted(bounds, id, status)?;
        self.check_retained(bounds, bytes, status)?;
        if !bounds.may_fill_disk {
            self.check_compaction(bounds, id, status)?;
        }
        if !is_joining && !bounds.may_fill_disk {
            self.check_snapshot_due(bounds, node, bytes, status)?;
        }
        self.stored_bytes = 0;
        self.snapshot_taken = false;
        self.applied = false;
        self.followers_changed = false;
        self.sends_snapshot = status.peers.iter().any(|peer| peer.mode == ProgressMode::Snapshot);
        self.log_bytes = status.log_bytes;
        self.before_first = status.first_index.previous();
        self.was_quarantined = status.quarantined;
        self.follower_progress.clear();
        self.follower_progress
            .extend(status.peers.iter().map(|peer| (peer.match_index, is_retained_for(bounds, peer))));
        Ok(())
    }

    fn check_windows(&self, bounds: &Bounds, id: NodeId, status: &Status) -> CheckResult {
        let max_bytes = bounds.window_bytes + bounds.append_bytes.max(self.largest_entry_bytes);
        for peer in &status.peers {
            let messages = peer.in_flight_messages;
            let bytes = peer.in_flight_bytes;
            if messages > bounds.window_messages || bytes > max_bytes {
                return violation(Property::Bounds, || {
                    format!(
                        "{id} has {messages} messages with {bytes} bytes in flight to {}; the limits are {} and {max_bytes}",
                        peer.id, bounds.window_messages
                    )
                });
            }
            if peer.mode != ProgressMode::Replicate && (messages, bytes) != (0, 0) {
                return violation(Property::Bounds, || {
                    format!("{id} has {messages} messages in flight to {}, which is not in replicate mode", peer.id)
                });
            }
        }
        Ok(())
    }

    fn check_uncommitted(&mut self, bounds: &Bounds, id: NodeId, status: &Status) -> CheckResult {
        let term = status.hard_state.current_term;
        let before = std::mem::take(&mut self.previous_uncommitted);
        if status.role != Role::Leader {
            return Ok(());
        }
        let bytes = status.uncommitted_bytes;
        self.previous_uncommitted = Some((term, bytes));
        if (bytes == 0) != (status.commit == status.last.index) {
            return violation(Property::Bounds, || {
                format!(
                    "{id} reports {bytes} uncommitted bytes with commit index {} and last entry {}",
                    status.commit, status.last
                )
            });
        }
        let Some((_, inherited)) = before.filter(|(leader_term, _)| *leader_term == term) else { return Ok(()) };
        let limit = inherited.max(bounds.uncommitted_bytes + self.largest_entry_bytes) + self.configuration_bytes;
        if bytes <= limit {
            return Ok(());
        }
        violation(Property::Bounds, || format!("{id} has {bytes} uncommitted bytes; the limit is {limit}"))
    }

    /// Checks that a node compacts its log after taking a snapshot. Only a limited number of
    /// entries that the snapshot covers may remain.
    fn check_retained(&self, bounds: &Bounds, bytes: Option<LogBytes>, status: &Status) -> CheckResult {
        let id = status.id;
        let before_first = status.first_index.previous();
        let kept_bytes = bytes.map_or(0, |bytes| bytes.snapshot.saturating_sub(bytes.before_first));
        let kept = status.snapshot.0.saturating_sub(before_first.0);
        if !self.snapshot_taken || (kept <= bounds.keep_entries && kept_bytes <= bounds.limits.keep_bytes) {
            return Ok(());
        }
        // A leader may delay compaction for a responsive follower. Consider the followers that were
        // responsive in either the previous status or this one. If the leader has since stepped
        // down, its status no longer lists followers, so assume that all were responsive.
        let stepped_down = status.role != Role::Leader;
        let before = self
            .follower_progress
            .iter()
            .filter(|(_, was_retained_for)| *was_retained_for || stepped_down)
            .map(|(matched, _)| *matched);
        let now = status.peers.iter().enumerate().filter(|(_, peer)| is_retained_for(bounds, peer)).map(
            |(position, peer)| {
                let matched = self.follower_progress.get(position).map_or(peer.match_index, |(matched, _)| *matched);
                matched.min(peer.match_index)
            },
        );
        let lowest_match = before.chain(now).min().unwrap_or(Index(u64::MAX));
        let is_log_smaller = status.log_bytes < self.snapshot_bytes + self.stored_bytes;
        if is_log_smaller && (lowest_match < status.snapshot || self.followers_changed) {
            return Ok(());
        }
        violation(Property::Bounds, || {
            format!(
                "{id} keeps {kept} entries with {kept_bytes} bytes behind its snapshot at {}; the limits are {} and {}. Its \
                 followers lack entries after {lowest_match}; the log has {} bytes, the snapshot {}",
                status.snapshot, bounds.keep_entries, bounds.limits.keep_bytes, status.log_bytes, self.snapshot_bytes
            )
        })
    }

    /// Checks that compaction keeps the entries that responsive followers still need. Otherwise, a
    /// slow follower could need one snapshot after another indefinitely. This is only required
    /// while the log is smaller than the snapshot.
    fn check_compaction(&self, bounds: &Bounds, id: NodeId, status: &Status) -> CheckResult {
        let is_log_smaller = self.log_bytes + self.stored_bytes < self.snapshot_bytes;
        if !self.snapshot_taken || !is_log_smaller || self.followers_changed {
            return Ok(());
        }
        let before_first = status.first_index.previous();
        let lacking =
            status.peers.iter().zip(&self.follower_progress).find(|(peer, (previous_match, was_retained_for))| {
                let could_catch_up = *previous_match >= self.before_first;
                *was_retained_for
                    && is_retained_for(bounds, peer)
                    && could_catch_up
                    && peer.match_index.max(*previous_match) < before_first
            });
        let Some((peer, _)) = lacking else { return Ok(()) };
        violation(Property::Bounds, || {
            format!("{id} has compacted its log up to {before_first}, but {} has only {}", peer.id, peer.match_index)
        })
    }

    /// Checks that the node starts a new snapshot once it has applied enough of the log since its
    /// previous snapshot.
    fn check_snapshot_due(
        &self,
        bounds: &Bounds,
        node: &NodeModel,
        bytes: Option<LogBytes>,
        status: &Status,
    ) -> CheckResult {
        let entries = status.applied.0.saturating_sub(status.snapshot.0);
        let grown =
            bytes.zip(self.bytes_at_last_snapshot).map_or(0, |(bytes, from)| bytes.applied.saturating_sub(from));
        // The log may grow four times as far while most of it is evicted from memory.
        let has_evicted = bytes.is_some_and(|bytes| status.log_bytes < bytes.last - bytes.snapshot);
        let is_small_in_memory = has_evicted && status.log_bytes < bounds.snapshot_bytes + self.stored_bytes;
        let bytes_due = bounds.snapshot_bytes.saturating_mul(if is_small_in_memory { 4 } else { 1 });
        let is_long = entries >= bounds.snapshot_entries || (entries > 0 && grown >= bytes_due);
        let is_worthwhile =
            self.snapshot_bytes <= bounds.limits.large_snapshot_bytes || grown >= self.snapshot_bytes / 4;
        if !(self.applied && is_long && is_worthwhile) || self.taking_snapshot || node.installing.is_some() {
            return Ok(());
        }
        let is_within_limits = entries < bounds.snapshot_entries.saturating_mul(4) && grown < bounds.snapshot_bytes;
        let may_defer = is_within_limits || status.log_bytes < self.snapshot_bytes + self.stored_bytes;
        let is_sending_snapshot =
            self.sends_snapshot || status.peers.iter().any(|peer| peer.mode == ProgressMode::Snapshot);
        if may_defer && is_sending_snapshot {
            return Ok(());
        }
        violation(Property::Bounds, || {
            format!(
                "{} has applied {entries} entries with {grown} bytes since its snapshot at {} and does not take another; one \
                 is due after {} entries or {} bytes",
                status.id, status.snapshot, bounds.snapshot_entries, bounds.snapshot_bytes
            )
        })
    }

    /// Checks which entries a node evicts from memory. A follower with a large state machine must
    /// evict applied entries. A leader must keep the entries that its followers still need.
    fn check_eviction(&mut self, bounds: &Bounds, bytes: LogBytes, status: &Status) -> CheckResult {
        let id = status.id;
        let evicted = bytes.last.saturating_sub(status.log_bytes);
        let evicted_before = std::mem::replace(&mut self.evicted_bytes, evicted);
        let matched_before = std::mem::replace(&mut self.matched_bytes, bytes.matched);
        // A node that is short of space compacts its log between snapshots too. That is no eviction.
        let has_compacted = std::mem::replace(&mut self.first_index, status.first_index) < status.first_index;
        if !self.applied || self.snapshot_taken || self.followers_changed || has_compacted {
            return Ok(());
        }
        if self.previous_uncommitted.is_some() && evicted > evicted_before.max(matched_before).max(bytes.matched) {
            return violation(Property::Bounds, || format!("{id} evicts entries that a follower lacks"));
        }
        let is_large = self.snapshot_bytes / 4 > bounds.keep_in_memory_bytes;
        let is_exempt = self.previous_uncommitted.is_some()
            || status.role == Role::Leader
            || self.was_quarantined
            || status.quarantined;
        let held = bytes.applied.saturating_sub(evicted);
        let limit = bounds.keep_in_memory_bytes;
        if is_large && !is_exempt && held > limit + self.largest_entry_bytes {
            return violation(Property::Bounds, || {
                format!("{id} keeps {held} bytes of applied entries; the limit is {limit}")
            });
        }
        Ok(())
    }
}

/// Returns whether the leader retains entries for a follower, which it does if the follower is
/// responsive and does not need a snapshot.
fn is_retained_for(bounds: &Bounds, peer: &PeerStatus) -> bool {
    peer.silent_ticks < bounds.election_timeout && peer.mode != ProgressMode::Snapshot
}

fn check_pending_reads(id: NodeId, status: &Status) -> CheckResult {
    // The node can hold `READS_WAITING_MAX` reads of its own, and as many again forwarded by
    // followers.
    let limit = 2 * READS_WAITING_MAX;
    if status.pending_reads <= limit {
        return Ok(());
    }
    violation(Property::Bounds, || format!("{} reads are waiting on {id}; the limit is {limit}", status.pending_reads))
}
