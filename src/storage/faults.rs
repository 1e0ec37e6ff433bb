//! A deterministic model of disk faults. No I/O.
//!
//! `DiskRules` describe how the disk behaves. `DiskFaults` applies them with seeded randomness
//! to decide each request's `DiskOutcome`: how long it takes, whether it fails, and how much of
//! it survives a crash. The same rules, seed and requests always produce the same outcomes.

use serde::{Deserialize, Serialize};

use crate::raft::rng::Rng;

/// An I/O operation that a store issues to its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DiskRequest {
    /// Write entries, term or vote.
    Write {
        /// Size of the write.
        bytes: u64,
    },
    /// Make all previous writes durable.
    Sync,
    /// Read the log or a part of a snapshot.
    Read,
    /// Write and sync the body of a snapshot.
    SnapshotWrite {
        /// The size of the snapshot body.
        bytes: u64,
    },
}

/// Whether a disk request succeeds, or how it fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DiskStatus {
    /// The request succeeds.
    Done,
    /// The request fails with a device error (EIO).
    Failed,
    /// The request fails because the disk is full (ENOSPC).
    NoSpace,
}

/// How much of an unsynced write survives a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Survival {
    /// The whole write survives.
    Kept,
    /// None of the write survives.
    Lost,
    /// Only part of the write survives. The term and vote are written first, so they may be intact,
    /// but the partly written entries fail their checksum.
    Torn,
}

/// The simulated outcome of a disk request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DiskOutcome {
    /// The request's duration in microseconds, or `None` if it stalls until the rules change.
    pub delay_us: Option<u64>,
    pub result: DiskStatus,
    /// How much of the request's data survives if the request fails, or if a crash comes before the
    /// next sync.
    pub survives: Survival,
}

/// A period during which the disk doesn't respond.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Stall {
    /// The next request takes this many microseconds longer, once.
    OnceUs(u64),
    /// No request completes until the rules change.
    UntilHealed,
}

/// The kind of a `DiskRequest`, without its parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    Write,
    Sync,
    Read,
    SnapshotWrite,
}

impl DiskRequest {
    pub(crate) const fn kind(self) -> Kind {
        match self {
            Self::Write { .. } => Kind::Write,
            Self::Sync => Kind::Sync,
            Self::Read => Kind::Read,
            Self::SnapshotWrite { .. } => Kind::SnapshotWrite,
        }
    }

    const fn bytes(self) -> u64 {
        match self {
            Self::Write { bytes } | Self::SnapshotWrite { bytes } => bytes,
            Self::Sync | Self::Read => 0,
        }
    }
}

/// Selects which disk requests a failure rule applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum When {
    /// Only the n-th request of the rule's kind, counting from 1 since the rules were set.
    Nth(u64),
    /// Selects requests at random, with this probability in parts per million.
    PerMillion(u32),
}

/// A rule that makes disk requests of one kind fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Failure {
    pub kind: Kind,
    pub when: When,
}

/// The probabilities that a crash loses or tears an unsynced write. All other writes survive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TornTail {
    /// The probability that a crash loses an unsynced write ([`Survival::Lost`]), in parts per
    /// million.
    pub lost_per_million: u32,
    /// The probability that a crash leaves an unsynced write partly written ([`Survival::Torn`]),
    /// in parts per million.
    pub torn_per_million: u32,
}

/// The fault configuration of a disk. The default has no faults and no latency.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DiskRules {
    /// How long each request takes, in microseconds.
    pub latency_us: u64,
    /// The maximum random delay added to each request, in microseconds.
    pub jitter_us: u64,
    pub stall: Option<Stall>,
    /// Rules for requests that fail with a device error.
    pub failures: Vec<Failure>,
    /// The number of bytes that can be written before the disk is full, or `None` for no limit.
    pub space_bytes: Option<u64>,
    /// What a crash does to unsynced writes.
    pub torn_tail: TornTail,
}

/// Applies [`DiskRules`] to requests using seeded randomness.
#[derive(Clone, Debug)]
pub(crate) struct DiskFaults {
    rules: DiskRules,
    requests: Rng,
    crashes: Rng,
    /// For each failure rule, the number of matching requests since the rules were set.
    request_counts: Vec<u64>,
    written_bytes: u64,
}

impl DiskFaults {
    /// Creates a disk without faults. `seed` drives the randomness of any fault rules that are set
    /// later.
    pub(crate) fn new(seed: u64) -> Self {
        let root = Rng::new(seed);
        // Disk requests and crashes use separate random streams, so that an extra request doesn't
        // change crash outcomes.
        Self {
            rules: DiskRules::default(),
            requests: root.fork(1),
            crashes: root.fork(2),
            request_counts: Vec::new(),
            written_bytes: 0,
        }
    }

    pub(crate) fn rules(&self) -> &DiskRules {
        &self.rules
    }

    /// Replaces the rules and resets their counters.
    pub(crate) fn set_rules(&mut self, rules: DiskRules) {
        self.request_counts = vec![0; rules.failures.len()];
        self.written_bytes = 0;
        self.rules = rules;
    }

    /// Returns whether all requests are stalled until the rules change.
    pub(crate) fn is_stalled(&self) -> bool {
        self.rules.stall == Some(Stall::UntilHealed)
    }

    /// Decides the outcome of `request`. While the disk is stalled, `delay_us` is `None` and the
    /// caller must call this again after the rules change.
    pub(crate) fn decide(&mut self, request: DiskRequest) -> DiskOutcome {
        if self.is_stalled() {
            return DiskOutcome { delay_us: None, result: DiskStatus::Done, survives: Survival::Lost };
        }
        let jitter_us = if self.rules.jitter_us == 0 { 0 } else { self.requests.below(self.rules.jitter_us + 1) };
        let mut delay_us = self.rules.latency_us.saturating_add(jitter_us);
        if let Some(Stall::OnceUs(us)) = self.rules.stall {
            delay_us = delay_us.saturating_add(us);
            self.rules.stall = None;
        }
        let mut result = DiskStatus::Done;
        for (failure, count) in self.rules.failures.iter().zip(&mut self.request_counts) {
            if failure.kind != request.kind() {
                continue;
            }
            *count += 1;
            let fails = match failure.when {
                When::Nth(nth) => *count == nth,
                When::PerMillion(share) => self.requests.chance_per_million(share),
            };
            if fails {
                result = DiskStatus::Failed;
            }
        }
        if let Some(space_bytes) = self.rules.space_bytes {
            let total_bytes = self.written_bytes.saturating_add(request.bytes());
            if request.bytes() > 0 && total_bytes > space_bytes {
                result = DiskStatus::NoSpace;
            } else {
                self.written_bytes = total_bytes;
            }
        }
        let survives = match (result, request.kind()) {
            (DiskStatus::Done, Kind::Read | Kind::Sync) => Survival::Kept,
            // The data may or may not be durable after a failed sync (ATC'20, "Can applications
            // recover from fsync failures?").
            (DiskStatus::Failed, Kind::Sync) if self.requests.chance(1, 2) => Survival::Kept,
            (DiskStatus::Done, _) => self.survival(),
            _ => Survival::Lost,
        };
        DiskOutcome { delay_us: Some(delay_us), result, survives }
    }

    fn survival(&mut self) -> Survival {
        let TornTail { lost_per_million, torn_per_million } = self.rules.torn_tail;
        let drawn = self.crashes.below(1_000_000);
        if drawn < u64::from(lost_per_million) {
            Survival::Lost
        } else if drawn < u64::from(lost_per_million) + u64::from(torn_per_million) {
            Survival::Torn
        } else {
            Survival::Kept
        }
    }

    /// Decides how a crash affects each of `unsynced` writes, oldest first. All writes after a torn
    /// or lost one are lost.
    pub(crate) fn crash(&mut self, unsynced: usize) -> Vec<Survival> {
        let mut outcomes = Vec::with_capacity(unsynced);
        while outcomes.len() < unsynced {
            let survival = self.survival();
            outcomes.push(survival);
            if survival != Survival::Kept {
                outcomes.resize(unsynced, Survival::Lost);
            }
        }
        outcomes
    }
}
