//! Bounded resources (paper §7; thesis 10.2.1).
//!
//! For a leader: messages and bytes in flight to each follower, uncommitted bytes, waiting reads. For every node: the
//! length of its log before it takes a snapshot, and the entries it keeps behind one.
//!
//! There are five exceptions. One entry may exceed what is left of a bound. New configurations are never refused. A new leader starts
//! with the uncommitted bytes it inherits. Entries that a responding follower lacks are kept while they are smaller than the snapshot.
//! While a snapshot is being sent no newer one is taken, until the log outweighs it and has either `snapshot_bytes` or four times
//! `snapshot_entries`.
//!
//! Kept true: bounds come from the options, exceptions from observed events, and sizes from the judge's own model of the log.

use super::cluster_model::{ClusterModel, NodeModel};
use super::{CheckResult, Property, broken};
use crate::raft::event::ProgressMode;
use crate::raft::{
    Entry, EntryKind, Event, EventKind, FixedLimits, Index, NodeId, Options, PeerStatus, READS_WAITING_MAX, Role,
    Status, Term, Ticks,
};

/// The bounds that the options set.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    window_messages: usize,
    window_bytes: u64,
    append_bytes: u64,
    uncommitted_bytes: u64,
    snapshot_entries: u64,
    keep_entries: u64,
    timeout: Ticks,
    snapshot_bytes: u64,
    keep_in_memory_bytes: u64,
    limits: FixedLimits,
}

/// The size of a node's log from the first entry of the cluster up to each of the node's indexes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogBytes {
    /// Up to the entry before the first one on disk.
    before_first: u64,
    /// Up to the last entry that all followers have; as `last` without followers.
    matched: u64,
    snapshot: u64,
    pub(crate) applied: u64,
    pub(crate) commit: u64,
    pub(crate) last: u64,
}

impl LogBytes {
    pub(super) fn of(cluster: &ClusterModel, status: &Status) -> Option<Self> {
        let node = Some(cluster.node(status.id)).filter(|node| node.installing.is_none())?;
        let up_to = |index: Index| {
            if index == Index::ZERO {
                return Some(0);
            }
            let (term, _) = node.log.at(index).or_else(|| cluster.committed_at(index))?;
            Some(cluster.known(index, term)?.bytes_to)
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

    /// Checks the sizes that a node reports, by which it bounds its memory. Only applied entries may be evicted.
    pub(crate) fn check(self, status: &Status) -> CheckResult {
        let uncommitted = if status.role == Role::Leader { self.last - self.commit } else { 0 };
        let in_memory = self.last - self.applied..=self.last - self.before_first;
        if status.uncommitted_bytes == uncommitted && in_memory.contains(&status.log_bytes) {
            return Ok(());
        }
        broken(Property::Bounds, || {
            format!(
                "{} counts {} bytes in memory and {} uncommitted, but there are {in_memory:?} and {uncommitted}",
                status.id, status.log_bytes, status.uncommitted_bytes
            )
        })
    }
}

impl Bounds {
    pub(super) fn of(options: &Options, limits: FixedLimits) -> Self {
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
            timeout: options.election_timeout_ticks,
        }
    }
}

/// What one node has used since its start.
#[derive(Clone, Debug, Default)]
pub(super) struct Usage {
    /// Bytes of the largest entry it has stored.
    largest: u64,
    /// Bytes of all configurations it has stored.
    configurations: u64,
    /// Bytes of entries stored in this turn.
    stored: u64,
    /// After the previous turn: the term it led, and its uncommitted bytes.
    led: Option<(Term, u64)>,
    snapshot_bytes: u64,
    /// A snapshot is being taken.
    taking: bool,
    /// The size of the committed log when the last snapshot was begun or installed. `None` until the end of that turn.
    grows_from: Option<u64>,
    /// In this turn a snapshot was taken.
    taken: bool,
    /// In this turn the node became leader, or a follower came, left, restarted or changed its mode: what followers have
    /// before and after the turn does not say what was kept for them within it.
    unsure: bool,
    /// In this turn entries were applied.
    applied: bool,
    /// After the previous turn: the bytes of the log that were not in memory, and those that all followers had.
    evicted: (u64, u64),
    /// After the previous turn it was in quarantine.
    was_quarantined: bool,
    /// A follower needs a snapshot.
    sends_snapshot: bool,
    /// After the previous turn: size of the log, and the index before it.
    log_bytes: u64,
    before_first: Index,
    /// After the previous turn: `match_index` of each follower, and whether entries were kept for it.
    had: Vec<(Index, bool)>,
}

impl Usage {
    pub(super) fn booted(entries: &[Entry], snapshot_bytes: u64) -> Self {
        let largest = entries.iter().map(Entry::cost_bytes).max().unwrap_or(0);
        Self { largest, snapshot_bytes, ..Self::default() }
    }

    pub(super) fn stored(&mut self, entries: &[Entry]) {
        for entry in entries {
            let bytes = entry.cost_bytes();
            self.largest = self.largest.max(bytes);
            if entry.kind == EntryKind::Configuration {
                self.configurations += bytes;
            }
            self.stored += bytes;
        }
    }

    pub(super) fn installs(&mut self, size_bytes: u64) {
        (self.snapshot_bytes, self.grows_from) = (size_bytes, None);
    }

    pub(super) fn takes_snapshot(&mut self) {
        (self.taking, self.grows_from) = (true, None);
    }

    pub(super) fn event(&mut self, event: &Event) {
        match event.kind {
            EventKind::SnapshotTaken { size_bytes, .. } => {
                (self.taking, self.taken, self.snapshot_bytes) = (false, true, size_bytes);
            }
            EventKind::Applied { .. } => self.applied = true,
            EventKind::PeerRestarted { .. } | EventKind::MembersChanged { .. } => self.unsure = true,
            EventKind::PeerMode { mode, .. } => {
                self.sends_snapshot |= mode == ProgressMode::Snapshot;
                self.unsure = true;
            }
            EventKind::BecameLeader => (self.led, self.unsure) = (None, true),
            _ => {}
        }
    }

    /// Checks the node's status after a turn. A new node, which does not know the members at its applied index yet, takes no
    /// snapshot.
    pub(super) fn check(
        &mut self,
        bounds: &Bounds,
        node: &NodeModel,
        is_new: bool,
        bytes: Option<LogBytes>,
        status: &Status,
    ) -> CheckResult {
        let id = status.id;
        reads(id, status)?;
        if let Some(bytes) = bytes {
            self.evicted(bounds, bytes, status)?;
            self.grows_from.get_or_insert(bytes.commit);
        }
        self.windows(bounds, id, status)?;
        self.uncommitted(bounds, id, status)?;
        self.kept(bounds, bytes, status)?;
        self.needed(bounds, id, status)?;
        if !is_new {
            self.grown(bounds, node, bytes, status)?;
        }
        (self.stored, self.taken, self.applied, self.unsure) = (0, false, false, false);
        self.sends_snapshot = status.peers.iter().any(|peer| peer.mode == ProgressMode::Snapshot);
        (self.log_bytes, self.before_first) = (status.log_bytes, status.first_index.previous());
        self.was_quarantined = status.quarantined;
        self.had.clear();
        self.had.extend(status.peers.iter().map(|peer| (peer.match_index, is_awaited(bounds, peer))));
        Ok(())
    }

    fn windows(&self, bounds: &Bounds, id: NodeId, status: &Status) -> CheckResult {
        let most_bytes = bounds.window_bytes + bounds.append_bytes.max(self.largest);
        for peer in &status.peers {
            let (messages, bytes) = (peer.in_flight_messages, peer.in_flight_bytes);
            if messages > bounds.window_messages || bytes > most_bytes {
                return broken(Property::Bounds, || {
                    format!(
                        "{id} has {messages} messages with {bytes} bytes in flight to {}; the limits are {} and {most_bytes}",
                        peer.id, bounds.window_messages
                    )
                });
            }
            if peer.mode != ProgressMode::Replicate && (messages, bytes) != (0, 0) {
                return broken(Property::Bounds, || {
                    format!("{id} has {messages} messages in flight to {}, which is not in replicate mode", peer.id)
                });
            }
        }
        Ok(())
    }

    fn uncommitted(&mut self, bounds: &Bounds, id: NodeId, status: &Status) -> CheckResult {
        let term = status.hard_state.current_term;
        let before = std::mem::take(&mut self.led);
        if status.role != Role::Leader {
            return Ok(());
        }
        let bytes = status.uncommitted_bytes;
        self.led = Some((term, bytes));
        if (bytes == 0) != (status.commit == status.last.index) {
            return broken(Property::Bounds, || {
                format!(
                    "{id} reports {bytes} uncommitted bytes with commit index {} and last entry {}",
                    status.commit, status.last
                )
            });
        }
        let Some((_, inherited)) = before.filter(|(led, _)| *led == term) else { return Ok(()) };
        let most = inherited.max(bounds.uncommitted_bytes + self.largest) + self.configurations;
        if bytes <= most {
            return Ok(());
        }
        broken(Property::Bounds, || format!("{id} has {bytes} uncommitted bytes; the limit is {most}"))
    }

    /// Checks the entries that are kept behind a snapshot taken in this turn.
    fn kept(&self, bounds: &Bounds, bytes: Option<LogBytes>, status: &Status) -> CheckResult {
        let (id, before_first) = (status.id, status.first_index.previous());
        let kept_bytes = bytes.map_or(0, |bytes| bytes.snapshot.saturating_sub(bytes.before_first));
        let kept = status.snapshot.0.saturating_sub(before_first.0);
        if !self.taken || (kept <= bounds.keep_entries && kept_bytes <= bounds.limits.keep_bytes) {
            return Ok(());
        }
        // In the same turn a follower may have answered again, received all it lacked, or become silent; or the node has
        // stopped leading, and then nothing says whose answers came before that.
        let stopped = status.role != Role::Leader;
        let before = self.had.iter().filter(|(_, awaited)| *awaited || stopped).map(|(had, _)| *had);
        let now = status.peers.iter().enumerate().filter(|(_, peer)| is_awaited(bounds, peer)).map(|(place, peer)| {
            let had = self.had.get(place).map_or(peer.match_index, |(had, _)| *had);
            had.min(peer.match_index)
        });
        let lacks = before.chain(now).min().unwrap_or(Index(u64::MAX));
        let light = status.log_bytes < self.snapshot_bytes + self.stored;
        if light && (lacks < status.snapshot || self.unsure) {
            return Ok(());
        }
        broken(Property::Bounds, || {
            format!(
                "{id} keeps {kept} entries with {kept_bytes} bytes behind its snapshot at {}; the limits are {} and {}. Its \
                 followers lack entries after {lacks}; the log has {} bytes, the snapshot {}",
                status.snapshot, bounds.keep_entries, bounds.limits.keep_bytes, status.log_bytes, self.snapshot_bytes
            )
        })
    }

    /// Checks that a snapshot taken in this turn has left the entries that followers lack, if the log was lighter than
    /// the snapshot. Otherwise a slow follower may need one snapshot after another, for ever.
    fn needed(&self, bounds: &Bounds, id: NodeId, status: &Status) -> CheckResult {
        let light = self.log_bytes + self.stored < self.snapshot_bytes;
        if !self.taken || !light || self.unsure {
            return Ok(());
        }
        let before_first = status.first_index.previous();
        let lacking = status.peers.iter().zip(&self.had).find(|(peer, (had, was_awaited))| {
            let had_all = *had >= self.before_first;
            *was_awaited && is_awaited(bounds, peer) && had_all && peer.match_index.max(*had) < before_first
        });
        let Some((peer, _)) = lacking else { return Ok(()) };
        broken(Property::Bounds, || {
            format!("{id} has compacted its log up to {before_first}, but {} has only {}", peer.id, peer.match_index)
        })
    }

    /// Checks the entries since the last snapshot.
    fn grown(&self, bounds: &Bounds, node: &NodeModel, bytes: Option<LogBytes>, status: &Status) -> CheckResult {
        let entries = status.applied.0.saturating_sub(status.snapshot.0);
        let grown = bytes.zip(self.grows_from).map_or(0, |(bytes, from)| bytes.applied.saturating_sub(from));
        let is_long = entries >= bounds.snapshot_entries || (entries > 0 && grown >= bounds.snapshot_bytes);
        let is_worth = self.snapshot_bytes <= bounds.limits.large_snapshot_bytes || grown >= self.snapshot_bytes / 4;
        if !(self.applied && is_long && is_worth) || self.taking || node.installing.is_some() {
            return Ok(());
        }
        let is_within_limits = entries < bounds.snapshot_entries.saturating_mul(4) && grown < bounds.snapshot_bytes;
        let few = is_within_limits || status.log_bytes < self.snapshot_bytes + self.stored;
        let sends = self.sends_snapshot || status.peers.iter().any(|peer| peer.mode == ProgressMode::Snapshot);
        if few && sends {
            return Ok(());
        }
        broken(Property::Bounds, || {
            format!(
                "{} has applied {entries} entries with {grown} bytes since its snapshot at {} and does not take another; one \
                 is due after {} entries or {} bytes",
                status.id, status.snapshot, bounds.snapshot_entries, bounds.snapshot_bytes
            )
        })
    }

    /// Checks that a follower with a large state evicts applied entries, and that a leader evicts none that a follower lacks.
    fn evicted(&mut self, bounds: &Bounds, bytes: LogBytes, status: &Status) -> CheckResult {
        let (id, evicted) = (status.id, bytes.last.saturating_sub(status.log_bytes));
        let (evicted_before, matched_before) = std::mem::replace(&mut self.evicted, (evicted, bytes.matched));
        if !self.applied || self.taken || self.unsure {
            return Ok(());
        }
        if self.led.is_some() && evicted > evicted_before.max(matched_before).max(bytes.matched) {
            return broken(Property::Bounds, || format!("{id} evicts entries that a follower lacks"));
        }
        let is_large = self.snapshot_bytes / 4 > bounds.keep_in_memory_bytes;
        let is_exempt = self.led.is_some() || status.role == Role::Leader || self.was_quarantined || status.quarantined;
        let (held, most) = (bytes.applied.saturating_sub(evicted), bounds.keep_in_memory_bytes);
        if is_large && !is_exempt && held > most + self.largest {
            return broken(Property::Bounds, || {
                format!("{id} keeps {held} bytes of applied entries; the limit is {most}")
            });
        }
        Ok(())
    }
}

/// Whether entries are kept for this follower: it responds and does not need a snapshot.
fn is_awaited(bounds: &Bounds, peer: &PeerStatus) -> bool {
    peer.silent_ticks < bounds.timeout && peer.mode != ProgressMode::Snapshot
}

fn reads(id: NodeId, status: &Status) -> CheckResult {
    // Reads of its own clients, and on a leader those that followers have forwarded.
    let most = 2 * READS_WAITING_MAX;
    if status.pending_reads <= most {
        return Ok(());
    }
    broken(Property::Bounds, || format!("{} reads are waiting on {id}; the limit is {most}", status.pending_reads))
}
