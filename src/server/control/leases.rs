//! Leases on injected faults. This module performs no I/O.
//!
//! Each fault belongs to a console session. It ends when its TTL (at most [`TTL_MS_MAX`]) expires,
//! or when the session has been silent for `SILENCE_MS_MAX`. The effective faults are the
//! combination of all live leases, with later leases overriding earlier ones. Leases are never
//! written to disk, so they outlast a timed crash, but no other restart.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::protocol::{Fault, FaultView};
use crate::model::InjectedKind;
use crate::model::operation::{ClockRate, LinkRule, Links, STALLED};
pub use crate::model::policy::TTL_MS_MAX;
use crate::model::refusal::RefusalCode;
use crate::raft::NodeId;
use crate::transport::faults::Rules;
use crate::util::mutants::mutant;
use crate::util::text::sanitize_str;

/// A session's faults are healed once it has been silent for this many milliseconds.
pub(crate) const SILENCE_MS_MAX: u64 = 10_000;

/// The maximum number of active faults per session. It allows a fault on each of the 42 links and 7
/// disks of a seven-node cluster. It is half of [`ALL_FAULTS_MAX`], so that one session cannot use
/// up that limit.
pub(crate) const FAULTS_MAX: usize = 64;
/// The maximum number of active faults across all sessions. Faults are listed in the state sent to
/// consoles, so this bounds its size.
pub(crate) const ALL_FAULTS_MAX: usize = 128;

/// The maximum number of link rules in one fault.
const RULES_MAX: usize = 1_024;

/// The maximum number of unknown nodes in one fault.
const UNKNOWN_NODES_MAX: usize = 25;

/// The maximum length of a fault's description, in bytes.
const TEXT_BYTES_MAX: usize = 256;

/// The maximum message or disk delay, in microseconds of cluster time.
const DELAY_US_MAX: u64 = 60_000_000;

/// The maximum factor by which a fault can speed up or slow down a clock.
const CLOCK_RATE_MAX: u32 = 10;

/// Identifies a lease by its session ID and its fault number within that session.
pub(crate) type LeaseId = (u128, u64);

/// An active fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    /// The fault's owner: `name` if authenticated, or `~name` if not.
    pub owner: String,
    /// The fault in command syntax, sanitized for display.
    pub text: String,
    kind: InjectedKind,
    /// This lease's position in creation order. If two leases conflict, the newer one wins.
    sequence: u64,
    /// The fault's effect on the network, as rules for individual directed links.
    rules: Rules,
    disk_delay_us: Option<u64>,
    disk_full: bool,
    clock_rate: Option<ClockRate>,
    /// Whether the node stays down while this lease lasts.
    holds_down: bool,
    until_ms: u64,
}

impl Lease {
    fn has_effect(&self) -> bool {
        let affects_disk = self.disk_delay_us.is_some() || self.disk_full;
        !self.rules.is_clean() || affects_disk || self.clock_rate.is_some() || self.holds_down
    }
}

/// The leases of a node, saved for the next run of its process.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SavedLeases {
    /// When they were saved, by a clock that both runs share.
    machine_ms: u64,
    leases: Vec<SavedLease>,
}

#[derive(Debug, Serialize, Deserialize)]
struct SavedLease {
    session: u128,
    owner: String,
    /// The fault, with the time that was left of it.
    fault: Fault,
    #[serde(default)]
    kind: InjectedKind,
    holds_down: bool,
    /// How much longer its session could stay silent.
    silence_left_ms: u64,
}

impl SavedLeases {
    pub(crate) fn keep_only_crashes(&mut self) {
        self.leases.retain(|lease| lease.holds_down);
    }
}

/// The reason why a fault was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LeaseError {
    /// The TTL is zero or too long.
    #[error("a fault must last from 1 ms to 10 minutes: use a shorter duration and renew it as needed")]
    InvalidTtl,
    /// The session has reached its limit of faults.
    #[error("this session already has {FAULTS_MAX} active faults: heal one first")]
    TooMany,
    /// The node has reached its limit of faults across all sessions.
    #[error("this node already has {ALL_FAULTS_MAX} active faults: heal one first")]
    TooManyOnNode,
    /// The fault has no effect, too many rules, or too long a description.
    #[error(
        "a fault must have 1 to {RULES_MAX} link rules, or be a disk or clock fault; its text is limited \
         to {TEXT_BYTES_MAX} bytes"
    )]
    InvalidSize,
    /// A delay, probability or clock rate is out of range.
    #[error(
        "value out of range: the limits are one minute for a delay, 100% for a probability, and 10 times \
     faster or slower for a clock"
    )]
    OutOfRange,
    /// The link rules name too many unknown nodes.
    #[error("a fault may name at most {UNKNOWN_NODES_MAX} nodes that this node does not know")]
    TooManyUnknownNodes,
}

impl LeaseError {
    /// Returns the machine-readable code for this error.
    pub(crate) const fn code(&self) -> RefusalCode {
        match self {
            Self::InvalidTtl | Self::TooMany | Self::TooManyOnNode | Self::InvalidSize | Self::OutOfRange => {
                RefusalCode::OutOfBounds
            }
            Self::TooManyUnknownNodes => RefusalCode::UnknownNode,
        }
    }
}

/// The reason why a fault's lease ended by itself rather than on request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaseEnd {
    /// The lease's TTL expired.
    Expired,
    /// The session that owned the lease stopped sending messages.
    SessionSilent,
}

/// The fault leases of one node.
#[derive(Clone, Debug)]
pub(crate) struct Leases {
    members: Vec<NodeId>,
    live: BTreeMap<LeaseId, Lease>,
    /// When each session that holds a lease counts as silent, unless it sends a message first.
    silent_at_ms: BTreeMap<u128, u64>,
    sequence: u64,
}

impl Leases {
    /// Sets the cluster members. Faults added after this call apply their link rules to these
    /// members.
    pub(crate) fn set_members(&mut self, members: Vec<NodeId>) {
        self.members = members;
    }

    /// Creates an empty set of leases for a cluster with the given members.
    pub(crate) fn new(members: impl IntoIterator<Item = NodeId>) -> Self {
        let members = members.into_iter().collect();
        Self { members, live: BTreeMap::new(), silent_at_ms: BTreeMap::new(), sequence: 0 }
    }

    /// Activates a fault, replacing the session's fault with the same number. Returns true if a
    /// fault was replaced.
    pub(crate) fn activate(&mut self, session: u128, by: &str, fault: &Fault, now_ms: u64) -> Result<bool, LeaseError> {
        let holds_down = self.live.get(&(session, fault.number)).is_some_and(|lease| lease.holds_down);
        self.insert(session, by, fault, holds_down, now_ms)
    }

    /// Adds a lease whose only effect is to keep the node down.
    pub(crate) fn hold_down(
        &mut self,
        (session, number): LeaseId,
        by: &str,
        text: &str,
        kind: InjectedKind,
        ttl_ms: u64,
        now_ms: u64,
    ) -> Result<(), LeaseError> {
        let text = text.to_owned();
        let fault = Fault {
            number,
            text,
            kind,
            links: Vec::new(),
            disk_delay_us: None,
            disk_full: false,
            clock_rate: None,
            ttl_ms,
        };
        self.insert(session, by, &fault, true, now_ms).map(drop)
    }

    /// Lets the leases that fill the disk keep the node down.
    pub(crate) fn hold_down_while_full(&mut self) {
        for lease in self.live.values_mut() {
            lease.holds_down |= lease.disk_full;
        }
    }

    pub(crate) fn holds_down(&self) -> bool {
        self.live.values().any(|lease| lease.holds_down)
    }

    /// Lets the node start, and leaves all other effects in place. Returns whether it was kept down.
    pub(crate) fn release(&mut self) -> bool {
        let was_down = self.holds_down();
        self.live.retain(|_, lease| {
            lease.holds_down = false;
            lease.has_effect()
        });
        self.forget_sessions();
        was_down
    }

    pub(crate) fn save(&self, now_ms: u64, machine_ms: u64) -> SavedLeases {
        let mut live: Vec<_> = self.live.iter().collect();
        live.sort_by_key(|(_, lease)| lease.sequence);
        let mut leases = Vec::new();
        for (&(session, number), lease) in live {
            let fault = Fault {
                number,
                text: lease.text.clone(),
                kind: lease.kind,
                links: lease.rules.list().collect(),
                disk_delay_us: lease.disk_delay_us,
                disk_full: lease.disk_full,
                clock_rate: lease.clock_rate,
                ttl_ms: lease.until_ms.saturating_sub(now_ms),
            };
            let silence_left_ms = self.silent_at_ms.get(&session).map_or(0, |at_ms| at_ms.saturating_sub(now_ms));
            let owner = lease.owner.clone();
            leases.push(SavedLease {
                session,
                owner,
                fault,
                kind: lease.kind,
                holds_down: lease.holds_down,
                silence_left_ms,
            });
        }
        SavedLeases { machine_ms, leases }
    }

    /// Continues saved leases, which end when they would have ended without the interruption.
    pub(crate) fn restore(&mut self, saved: SavedLeases, now_ms: u64, machine_ms: u64) {
        let passed_ms = machine_ms.saturating_sub(saved.machine_ms);
        for SavedLease { session, owner, mut fault, kind, holds_down, silence_left_ms } in saved.leases {
            fault.kind = kind;
            fault.ttl_ms = fault.ttl_ms.saturating_sub(passed_ms);
            // This fails if the fault has no time left.
            if self.insert(session, &owner, &fault, holds_down, now_ms).is_ok() {
                self.silent_at_ms.insert(session, now_ms + silence_left_ms.saturating_sub(passed_ms));
            }
        }
    }

    fn insert(
        &mut self,
        session: u128,
        by: &str,
        fault: &Fault,
        holds_down: bool,
        now_ms: u64,
    ) -> Result<bool, LeaseError> {
        let Fault { number, text, kind, links, disk_delay_us, disk_full, clock_rate, ttl_ms } = fault;
        if *ttl_ms == 0 || *ttl_ms > TTL_MS_MAX {
            return Err(LeaseError::InvalidTtl);
        }
        let has_no_effect = links.is_empty() && disk_delay_us.is_none() && !disk_full && clock_rate.is_none();
        if (has_no_effect && !holds_down) || links.len() > RULES_MAX || text.len() > TEXT_BYTES_MAX {
            return Err(LeaseError::InvalidSize);
        }
        if disk_delay_us.is_some_and(|us| us > DELAY_US_MAX && us != STALLED.as_micros()) {
            return Err(LeaseError::OutOfRange);
        }
        let is_in_range = |ClockRate { node, cluster }: &ClockRate| {
            let max_rate = |one: u32| one.saturating_mul(CLOCK_RATE_MAX);
            *node > 0 && *cluster > 0 && *node <= max_rate(*cluster) && *cluster <= max_rate(*node)
        };
        if !clock_rate.iter().all(is_in_range) {
            return Err(LeaseError::OutOfRange);
        }
        let mut rules = Rules::new(self.members.iter().copied(), 0);
        // A fault may name a member that is still unknown to this node, because it is cut off.
        rules.add_members(links.iter().flat_map(|(links, _)| links.named_nodes()));
        if rules.members().count() > self.members.len() + UNKNOWN_NODES_MAX {
            return Err(LeaseError::TooManyUnknownNodes);
        }
        for (links, rule) in links {
            check_bounds(*rule)?;
            rules.set(*links, *rule);
        }
        let is_renewal = self.live.contains_key(&(session, *number));
        if !is_renewal && self.live.keys().filter(|(owner, _)| *owner == session).count() >= FAULTS_MAX {
            return Err(LeaseError::TooMany);
        }
        if !is_renewal && self.live.len() >= ALL_FAULTS_MAX {
            return Err(LeaseError::TooManyOnNode);
        }
        self.sequence += 1;
        let lease = Lease {
            owner: by.to_owned(),
            text: sanitize_str(text),
            kind: *kind,
            // A renewed lease keeps its sequence number. A new number would give it priority over
            // faults that were injected after it.
            sequence: self.live.get(&(session, *number)).map_or(self.sequence, |lease| lease.sequence),
            rules,
            disk_delay_us: *disk_delay_us,
            disk_full: *disk_full,
            clock_rate: *clock_rate,
            holds_down,
            until_ms: now_ms.saturating_add(*ttl_ms),
        };
        self.live.insert((session, *number), lease);
        self.silent_at_ms.insert(session, now_ms.saturating_add(SILENCE_MS_MAX));
        Ok(is_renewal)
    }

    /// Records a message from the session, which keeps its leases alive.
    pub(crate) fn keep_alive(&mut self, session: u128, now_ms: u64) {
        if let Some(silent_at_ms) = self.silent_at_ms.get_mut(&session) {
            *silent_at_ms = now_ms.saturating_add(SILENCE_MS_MAX).max(*silent_at_ms);
        }
    }

    pub(crate) fn heal(&mut self, id: LeaseId) -> Option<Lease> {
        let healed = self.live.remove(&id);
        self.forget_sessions();
        healed
    }

    /// Removes and returns the leases of all sessions.
    pub(crate) fn heal_all(&mut self) -> Vec<(LeaseId, Lease)> {
        self.silent_at_ms.clear();
        std::mem::take(&mut self.live).into_iter().collect()
    }

    /// Removes the fault rules for `links` from all leases. A lease that is left with no faults is
    /// removed, and such leases are returned.
    pub(crate) fn heal_links(&mut self, links: Links) -> Vec<(LeaseId, Lease)> {
        let ended = self.live.extract_if(.., |_, lease| {
            lease.rules.heal(links);
            !lease.has_effect()
        });
        let ended = ended.collect();
        self.forget_sessions();
        ended
    }

    /// Removes and returns the leases that have ended by `now_ms`, each with the reason.
    pub(crate) fn expire(&mut self, now_ms: u64) -> Vec<(LeaseId, Lease, LeaseEnd)> {
        let silent_at_ms = &self.silent_at_ms;
        let end_reason = |session: &u128, lease: &Lease| {
            let silent_at_ms = silent_at_ms.get(session).copied().unwrap_or(0);
            let silent = mutant!("fault_outlives_console", now_ms >= silent_at_ms, false);
            let expired = now_ms >= lease.until_ms;
            if expired { Some(LeaseEnd::Expired) } else { silent.then_some(LeaseEnd::SessionSilent) }
        };
        let ended = self.live.extract_if(.., |(session, _), lease| end_reason(session, lease).is_some());
        let ended: Vec<_> = ended
            .filter_map(|(id, lease)| {
                let end_reason = end_reason(&id.0, &lease)?;
                Some((id, lease, end_reason))
            })
            .collect();
        self.forget_sessions();
        ended
    }

    /// Returns the time at which the next lease will end, assuming that all sessions stay silent
    /// from now on.
    pub(crate) fn next_end_ms(&self) -> Option<u64> {
        let end = |((session, _), lease): (&LeaseId, &Lease)| {
            lease.until_ms.min(self.silent_at_ms.get(session).copied().unwrap_or(0))
        };
        self.live.iter().map(end).min()
    }

    /// Returns the link rules of all live leases, applied on top of `base_rules`.
    pub(crate) fn rules(&self, base_rules: &Rules) -> Rules {
        let mut all = base_rules.clone();
        for lease in self.in_order() {
            all.add_members(lease.rules.members());
            for (links, rule) in lease.rules.list() {
                all.set(links, rule);
            }
        }
        all
    }

    /// Returns the extra delay for each batch of disk writes, which is the maximum over all leases.
    pub(crate) fn disk_delay_us(&self) -> Option<u64> {
        self.live.values().filter_map(|lease| lease.disk_delay_us).max()
    }

    /// Returns whether any lease simulates a full disk.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.live.values().any(|lease| lease.disk_full)
    }

    /// Returns the node's clock rate, as set by the newest lease with a clock fault.
    pub(crate) fn clock_rate(&self) -> ClockRate {
        self.in_order().into_iter().rev().find_map(|lease| lease.clock_rate).unwrap_or(ClockRate::NORMAL)
    }

    /// Returns all live leases in the order in which they were created.
    pub(crate) fn views(&self, now_ms: u64) -> Vec<FaultView> {
        let mut views: Vec<_> = self.live.iter().collect();
        views.sort_by_key(|(_, lease)| lease.sequence);
        let view = |((session, number), lease): (&LeaseId, &Lease)| FaultView {
            injected_by: lease.owner.clone(),
            session: *session,
            number: *number,
            text: lease.text.clone(),
            kind: lease.kind,
            disk_delay_us: lease.disk_delay_us,
            disk_full: lease.disk_full,
            remaining_ms: lease.until_ms.saturating_sub(now_ms),
        };
        views.into_iter().map(view).collect()
    }

    /// Returns whether there are no live leases.
    pub(crate) fn is_empty(&self) -> bool {
        self.live.is_empty()
    }

    fn in_order(&self) -> Vec<&Lease> {
        let mut leases: Vec<_> = self.live.values().collect();
        leases.sort_by_key(|lease| lease.sequence);
        leases
    }

    fn forget_sessions(&mut self) {
        let live = &self.live;
        self.silent_at_ms.retain(|session, _| live.range((*session, 0)..=(*session, u64::MAX)).next().is_some());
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
    if fits { Ok(()) } else { Err(LeaseError::OutOfRange) }
}
