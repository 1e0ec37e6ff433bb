//! Measures how far the state machine is behind, and lets a follower decline more entries.
//!
//! A follower that declines entries answers `NotChecked`, as it does while it installs a snapshot.
//! The leader's window fills, and only heartbeats follow. Once the follower is ready, it rejects
//! the next heartbeat, and the leader sends the entries again.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::Raft;
use super::entry::Entry;
use super::message::AppendEntries;
use super::types::{Index, Term, Ticks};

const LARGE_ENTRIES: u64 = 256;
const LARGE_AFTER: Ticks = 10;
/// Clients begin to time out when an entry has waited this long.
const STALLED_AFTER: Ticks = 200;
/// The maximum number of commit times to keep. Further commits share the last time.
const COMMITS_MAX: usize = 1_024;
/// A follower may be this many times further behind than a leader, in entries and in bytes. A fast
/// one then never declines entries, although it gets a whole window of them at once.
const FOLLOWER_ENTRIES_FACTOR: u64 = 5;
const FOLLOWER_BYTES_FACTOR: u64 = 2;

/// How far a state machine is behind its committed entries, from worst to best.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Backlog {
    Stalled,
    Large,
    #[default]
    Small,
}

#[derive(Clone, Debug, Default)]
pub(super) struct BacklogState {
    /// When the entries up to each index became ready to apply, oldest first.
    commits: VecDeque<(Index, Ticks)>,
    level: Backlog,
    /// The term in which this follower began to decline entries, if it still does.
    declining_in: Option<Term>,
}

impl BacklogState {
    pub(super) const fn level(&self) -> Backlog {
        self.level
    }
}

/// Committed entries that have waited too long for the state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stall {
    pub(crate) entries: u64,
    pub(crate) ticks: Ticks,
}

impl Raft {
    /// Counts the entries that wait for the state machine. Committed entries that are not durable
    /// here yet are waiting for the disk instead.
    pub(super) fn unapplied_entries(&self) -> u64 {
        self.commit.min(self.log.durable()).0.saturating_sub(self.applied.0)
    }

    pub(super) fn tick_backlog(&mut self) {
        let entries = self.unapplied_entries();
        let ready = Index(self.applied.0 + entries);
        let commits = &mut self.backlog.commits;
        while commits.pop_front_if(|(index, _)| *index <= self.applied).is_some() {}
        let is_full = commits.len() >= COMMITS_MAX;
        match commits.back_mut() {
            Some((index, _)) if is_full || *index == ready => *index = ready,
            _ if entries > 0 => commits.push_back((ready, self.now)),
            _ => {}
        }
        let waited = commits.front().map_or(0, |(_, since)| self.now - since);
        self.backlog.level = if waited >= STALLED_AFTER {
            Backlog::Stalled
        } else if waited >= LARGE_AFTER || entries > LARGE_ENTRIES {
            Backlog::Large
        } else {
            Backlog::Small
        };
    }

    pub(crate) fn stall(&self) -> Option<Stall> {
        if self.backlog.level != Backlog::Stalled {
            return None;
        }
        let (_, since) = self.backlog.commits.front()?;
        Some(Stall { entries: self.unapplied_entries(), ticks: self.now - since })
    }

    /// Whether this follower is too far behind for more entries. Once it is, it waits until it is within
    /// a leader's limits, because the leader sends a whole window in vain each time.
    fn is_backlog_full(&self, is_declining: bool) -> bool {
        let mut entries_max = self.options.unapplied_entries_max;
        let mut bytes_max = self.waiting_bytes_max();
        if !is_declining {
            entries_max = entries_max.saturating_mul(FOLLOWER_ENTRIES_FACTOR);
            bytes_max = bytes_max.saturating_mul(FOLLOWER_BYTES_FACTOR);
        }
        let entries = self.unapplied_entries();
        entries >= entries_max || (entries > 0 && self.machine.unapplied_bytes >= bytes_max)
    }

    /// Decides whether this follower leaves a request unchecked, because its state machine or its disk
    /// can take no more commands. Raft's own entries are always welcome.
    pub(super) fn declines(&mut self, append: &AppendEntries) -> bool {
        let last = append.entries.last().map_or(append.prev, Entry::position);
        if last.index <= self.commit || self.log.contains(last) || self.quarantine.has_corrupt_entries() {
            return false;
        }
        let term = self.hard_state.current_term;
        let is_declining = self.backlog.declining_in == Some(term);
        if !is_declining && !append.entries.iter().any(|entry| entry.kind.is_from_client()) {
            return false;
        }
        let declines = self.is_backlog_full(is_declining) || !self.claim_room_for(&append.entries);
        self.backlog.declining_in = declines.then_some(term);
        declines
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::tests::cores::{Cores, n};

    /// Returns a cluster whose follower n2 has not applied the last `entries`.
    fn with_backlog(entries: usize) -> Cores {
        let mut cores = Cores::with(3, |options| options.unapplied_entries_max = 300);
        cores.observer.recording = false;
        cores.elect(n(1));
        cores.hold_machine(n(2));
        for _ in 0..entries {
            cores.propose(n(1), "x");
            cores.run(1);
        }
        cores
    }

    #[test]
    fn follower_that_declines_entries_resumes_only_within_the_limit_of_a_leader() {
        let cores = with_backlog(310);
        assert!(!cores.raft(n(2)).is_backlog_full(false) && cores.raft(n(2)).is_backlog_full(true));
    }

    #[test]
    fn times_of_commits_are_bounded() {
        assert_eq!(with_backlog(COMMITS_MAX + 10).raft(n(2)).backlog.commits.len(), COMMITS_MAX);
    }
}
