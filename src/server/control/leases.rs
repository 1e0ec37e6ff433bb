//! Faults as leases: each belongs to a session, ends with its time, and soon after the session falls silent. Pure.
//!
//! Nothing of this is on disk: a node that starts again is healthy, whatever was done to it before.
//!
//! Kept true: no fault outlives [`TTL_MS_MAX`], nor its session's last word by more than [`SILENCE_MS_MAX`]; what is in
//! force is what all live leases say together, the later put over the earlier.
//! Not here: who may (`policy.rs`), what rules do to messages (`transport/faults.rs`).

use std::collections::BTreeMap;

use super::protocol::{Fault, FaultView};
use crate::model::operation::{ClockRate, LinkRule, Links, STALLED_US};
use crate::model::refusal::RefusalCode;
use crate::raft::NodeId;
use crate::transport::faults::Rules;
use crate::util::mutants::mutant;
use crate::util::text::sanitize_str;

/// Longest lease in milliseconds.
pub const TTL_MS_MAX: u64 = 10 * 60 * 1_000;

/// So long after a session's last word its faults are healed, in milliseconds.
pub const SILENCE_MS_MAX: u64 = 10_000;

/// Most live faults of one session, and of all. Seven nodes have 42 links and seven disks, and a drill may put a fault on
/// each; nobody takes more than half of the room of all. What states of a node cost at most is set by the second.
pub const FAULTS_MAX: usize = 64;
/// See [`FAULTS_MAX`].
pub const ALL_FAULTS_MAX: usize = 128;

/// Most rules in one fault.
pub const RULES_MAX: usize = 1_024;

/// Longest text of a fault in bytes.
pub const TEXT_BYTES_MAX: usize = 256;

/// Longest delay of a message or a disk, in microseconds of cluster time.
pub const DELAY_US_MAX: u64 = 60_000_000;

/// A clock runs at most so many times as fast as usual, and at least one in so many.
pub const CLOCK_RATE_MAX: u32 = 10;

/// Which lease: of which session, with which number there.
pub type LeaseId = (u128, u64);

/// A fault in force.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    /// Whose, as `name` or, unproved, `~name`.
    pub by: String,
    /// In the grammar's words, safe to show.
    pub text: String,
    /// Rises with each put: the later goes over the earlier.
    placed: u64,
    /// What it does to links, as rules of single directed links.
    rules: Rules,
    disk_delay_us: Option<u64>,
    disk_full: bool,
    clock_rate: Option<ClockRate>,
    until_ms: u64,
}

/// Why a fault is not taken.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeaseError {
    /// No time, or too much.
    #[error("a fault must last from 1 ms to 10 minutes: use a shorter duration and renew it as needed")]
    Time,
    /// The session has many already.
    #[error("this session already has {FAULTS_MAX} active faults: heal one first")]
    TooMany,
    /// All sessions together have many already.
    #[error("this node already has {ALL_FAULTS_MAX} active faults: heal one first")]
    TooManyInAll,
    /// It says nothing, or too much.
    #[error(
        "a fault must have 1 to {RULES_MAX} link rules, or be a disk or clock fault; its text is limited \
         to {TEXT_BYTES_MAX} bytes"
    )]
    Size,
    /// A number out of bounds.
    #[error(
        "value out of range: the limits are one minute for a delay, 100% for a probability, and 10 times \
     faster or slower for a clock"
    )]
    Bounds,
    /// A node that is none.
    #[error("there is no {0} in this cluster")]
    NoSuchNode(NodeId),
}

impl LeaseError {
    /// Its kind, for programs.
    #[must_use]
    pub const fn code(&self) -> RefusalCode {
        match self {
            Self::Time | Self::TooMany | Self::TooManyInAll | Self::Size | Self::Bounds => RefusalCode::OutOfBounds,
            Self::NoSuchNode(_) => RefusalCode::UnknownNode,
        }
    }
}

/// Why a lease ended by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseEnd {
    /// Its time was up.
    Time,
    /// Its session fell silent.
    Silence,
}

/// All leases of one node.
#[derive(Clone, Debug)]
pub struct Leases {
    members: Vec<NodeId>,
    live: BTreeMap<LeaseId, Lease>,
    /// When each session with a lease was heard last.
    heard_ms: BTreeMap<u128, u64>,
    placed: u64,
}

impl Leases {
    /// The members have changed: rules are about these links from now on.
    pub fn set_members(&mut self, members: Vec<NodeId>) {
        self.members = members;
    }

    /// None, in a cluster of these members.
    #[must_use]
    pub fn new(members: impl IntoIterator<Item = NodeId>) -> Self {
        let members = members.into_iter().collect();
        Self { members, live: BTreeMap::new(), heard_ms: BTreeMap::new(), placed: 0 }
    }

    /// Puts a fault in force, or another in the place of the one with its number. True: it was there before.
    pub fn put(&mut self, session: u128, by: &str, fault: &Fault, now_ms: u64) -> Result<bool, LeaseError> {
        let Fault { number, text, links, disk_delay_us, disk_full, clock_rate, ttl_ms } = fault;
        if *ttl_ms == 0 || *ttl_ms > TTL_MS_MAX {
            return Err(LeaseError::Time);
        }
        let says_nothing = links.is_empty() && disk_delay_us.is_none() && !disk_full && clock_rate.is_none();
        if says_nothing || links.len() > RULES_MAX || text.len() > TEXT_BYTES_MAX {
            return Err(LeaseError::Size);
        }
        if disk_delay_us.is_some_and(|us| us > DELAY_US_MAX && us != STALLED_US) {
            return Err(LeaseError::Bounds);
        }
        let is_near = |ClockRate { own, cluster }: &ClockRate| {
            let most = |one: u32| one.saturating_mul(CLOCK_RATE_MAX);
            *own > 0 && *cluster > 0 && *own <= most(*cluster) && *cluster <= most(*own)
        };
        if !clock_rate.iter().all(is_near) {
            return Err(LeaseError::Bounds);
        }
        let mut rules = Rules::new(self.members.iter().copied(), 0);
        for (links, rule) in links {
            self.check_nodes(*links)?;
            check_bounds(*rule)?;
            rules.set(*links, *rule);
        }
        let known = self.live.contains_key(&(session, *number));
        if !known && self.live.keys().filter(|(owner, _)| *owner == session).count() >= FAULTS_MAX {
            return Err(LeaseError::TooMany);
        }
        if !known && self.live.len() >= ALL_FAULTS_MAX {
            return Err(LeaseError::TooManyInAll);
        }
        self.placed += 1;
        let lease = Lease {
            by: by.to_owned(),
            text: sanitize_str(text),
            // Renewing does not put a fault over those that came after it.
            placed: self.live.get(&(session, *number)).map_or(self.placed, |lease| lease.placed),
            rules,
            disk_delay_us: *disk_delay_us,
            disk_full: *disk_full,
            clock_rate: *clock_rate,
            until_ms: now_ms.saturating_add(*ttl_ms),
        };
        self.live.insert((session, *number), lease);
        self.heard_ms.insert(session, now_ms);
        Ok(known)
    }

    fn check_nodes(&self, links: Links) -> Result<(), LeaseError> {
        let nodes = match links {
            Links::One { from, to } => vec![from, to],
            Links::Between(one, other) => vec![one, other],
            Links::Of(node) => vec![node],
            Links::All => Vec::new(),
        };
        let unknown = nodes.into_iter().find(|node| !self.members.contains(node));
        unknown.map_or(Ok(()), |node| Err(LeaseError::NoSuchNode(node)))
    }

    /// The session was heard.
    pub fn alive(&mut self, session: u128, now_ms: u64) {
        if let Some(heard_ms) = self.heard_ms.get_mut(&session) {
            *heard_ms = now_ms.max(*heard_ms);
        }
    }

    pub fn heal(&mut self, id: LeaseId) -> Option<Lease> {
        let healed = self.live.remove(&id);
        self.forget_sessions();
        healed
    }

    /// Takes all away, whoever put them there.
    pub fn heal_all(&mut self) -> Vec<(LeaseId, Lease)> {
        self.heard_ms.clear();
        std::mem::take(&mut self.live).into_iter().collect()
    }

    /// Takes what is done to some links away, whoever does it; gives the leases of which nothing is left.
    pub fn heal_links(&mut self, links: Links) -> Vec<(LeaseId, Lease)> {
        let ended = self.live.extract_if(.., |_, lease| {
            lease.rules.heal(links);
            lease.rules.is_clean() && lease.disk_delay_us.is_none() && !lease.disk_full && lease.clock_rate.is_none()
        });
        let ended = ended.collect();
        self.forget_sessions();
        ended
    }

    /// Takes away what has ended by now, and says why it did.
    pub fn expire(&mut self, now_ms: u64) -> Vec<(LeaseId, Lease, LeaseEnd)> {
        let heard_ms = &self.heard_ms;
        let why = |session: &u128, lease: &Lease| {
            let heard_ms = heard_ms.get(session).copied().unwrap_or(0);
            let silent = mutant!("fault_outlives_console", now_ms >= heard_ms.saturating_add(SILENCE_MS_MAX), false);
            let over = now_ms >= lease.until_ms;
            if over { Some(LeaseEnd::Time) } else { silent.then_some(LeaseEnd::Silence) }
        };
        let ended = self.live.extract_if(.., |(session, _), lease| why(session, lease).is_some());
        let ended: Vec<_> = ended
            .filter_map(|(id, lease)| {
                let why = why(&id.0, &lease)?;
                Some((id, lease, why))
            })
            .collect();
        self.forget_sessions();
        ended
    }

    /// When the next ends if nothing more is heard.
    #[must_use]
    pub fn next_end_ms(&self) -> Option<u64> {
        let end = |((session, _), lease): (&LeaseId, &Lease)| {
            let heard_ms = self.heard_ms.get(session).copied().unwrap_or(0);
            lease.until_ms.min(heard_ms.saturating_add(SILENCE_MS_MAX))
        };
        self.live.iter().map(end).min()
    }

    /// What all live leases do to links, on top of `clean`.
    #[must_use]
    pub fn rules(&self, clean: &Rules) -> Rules {
        let mut all = clean.clone();
        for lease in self.in_order() {
            for (links, rule) in lease.rules.list() {
                all.set(links, rule);
            }
        }
        all
    }

    /// How much longer each group of disk writes takes: the longest that any lease says.
    #[must_use]
    pub fn disk_delay_us(&self) -> Option<u64> {
        self.live.values().filter_map(|lease| lease.disk_delay_us).max()
    }

    /// Whether any lease leaves no space on the disk.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        self.live.values().any(|lease| lease.disk_full)
    }

    /// How fast the clock of the node runs: as the newest lease says that has it run wrong.
    #[must_use]
    pub fn clock_rate(&self) -> ClockRate {
        self.in_order().into_iter().rev().find_map(|lease| lease.clock_rate).unwrap_or(ClockRate::USUAL)
    }

    /// All live leases, in the order in which they were put.
    #[must_use]
    pub fn views(&self, now_ms: u64) -> Vec<FaultView> {
        let mut views: Vec<_> = self.live.iter().collect();
        views.sort_by_key(|(_, lease)| lease.placed);
        let view = |((session, number), lease): (&LeaseId, &Lease)| FaultView {
            by: lease.by.clone(),
            session: *session,
            number: *number,
            text: lease.text.clone(),
            disk_delay_us: lease.disk_delay_us,
            disk_full: lease.disk_full,
            left_ms: lease.until_ms.saturating_sub(now_ms),
        };
        views.into_iter().map(view).collect()
    }

    /// Whether nothing is in force.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.live.is_empty()
    }

    fn in_order(&self) -> Vec<&Lease> {
        let mut leases: Vec<_> = self.live.values().collect();
        leases.sort_by_key(|lease| lease.placed);
        leases
    }

    fn forget_sessions(&mut self) {
        let live = &self.live;
        self.heard_ms.retain(|session, _| live.range((*session, 0)..=(*session, u64::MAX)).next().is_some());
    }
}

fn check_bounds(rule: LinkRule) -> Result<(), LeaseError> {
    let fits = match rule {
        LinkRule::Cut { .. } | LinkRule::Bandwidth { .. } => true,
        LinkRule::Delay { delay_us, jitter_us } => delay_us <= DELAY_US_MAX && jitter_us <= DELAY_US_MAX,
        LinkRule::Loss { per_million }
        | LinkRule::Duplicate { per_million }
        | LinkRule::Reorder { per_million }
        | LinkRule::Corrupt { per_million } => per_million <= 1_000_000,
    };
    if fits { Ok(()) } else { Err(LeaseError::Bounds) }
}
