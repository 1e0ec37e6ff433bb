//! Tracks the faults that this session has injected, and those that the nodes report.
//!
//! A fault is a lease on every node that it affects. If one node refuses the fault, it is removed
//! from the others. A node that reconnects or restarts receives the fault for its remaining
//! duration. A new fault on a link or disk replaces an older one of the same kind.
//!
//! Only the nodes' reports determine which faults are shown as active. A fault is never renewed
//! beyond its requested duration, nor reinstalled after another console has healed it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::requests::AddressedRequest;
use crate::model::exchange::Fault;
use crate::model::request::ControlRequest;
use crate::model::{ActiveFault, ClockRate, InjectedKind, LinkRule, LinkState, Links, Operation, Target, grammar};
use crate::raft::{Epoch, NodeId};
use crate::session::member::MemberState;
use crate::transport::faults::Rules;
use crate::util::time::{ClusterDuration, ClusterTime};

/// How long a node keeps a fault that has no time limit. The session keeps renewing this lease.
pub(super) const RENEWED_LEASE: Duration = Duration::from_mins(1);

/// The delay before a fault is resent to a node that did not accept it.
const RETRY_DELAY: Duration = Duration::from_secs(3);

/// How long an accepted fault may take to appear in the node's reports. If the fault is missing
/// after that, it is assumed to be healed.
const REPORT_GRACE: Duration = Duration::from_secs(2);

/// The maximum number of link rules that are listed in a fault's description.
const RULES_NAMED_MAX: usize = 4;

/// The state of a fault's lease on one node.
#[derive(Clone, Copy, Debug)]
struct Lease {
    epoch: Epoch,
    at: Instant,
    until: Instant,
    is_accepted: bool,
}

/// A fault that this session has injected.
#[derive(Clone, Debug)]
pub(super) struct InjectedFault {
    number: u64,
    text: String,
    /// The fault's link rules, each for one directed link.
    links: Vec<(Links, LinkRule)>,
    disk_delay: Option<ClusterDuration>,
    disk_full: bool,
    clock_rate: Option<ClockRate>,
    kind: InjectedKind,
    /// Whether the fault divides the cluster, so that a new member has to be on one side.
    is_split: bool,
    /// The nodes that the fault affects.
    pub(super) nodes: BTreeSet<NodeId>,
    /// The time at which the fault expires, or `None` if it lasts until healed.
    until: Option<Instant>,
    placed: BTreeMap<NodeId, Lease>,
    /// Whether some nodes have yet to answer the initial request to install the fault.
    pub(super) is_installing: bool,
}

/// The effects of a fault.
#[derive(Clone, Debug, Default)]
pub(super) struct FaultSpec {
    /// A description of the fault, in command syntax.
    pub(super) text: String,
    pub(super) links: Vec<(Links, LinkRule)>,
    pub(super) disk_delay: Option<ClusterDuration>,
    pub(super) disk_full: bool,
    pub(super) clock_rate: Option<ClockRate>,
    /// A timed crash is healed like any fault, but never sent again.
    pub(super) kind: InjectedKind,
    /// The nodes that the fault affects.
    pub(super) nodes: BTreeSet<NodeId>,
}

/// The requests that update the nodes after faults have been modified.
#[derive(Clone, Debug)]
pub(super) struct FaultUpdates {
    /// The faults to remove, as pairs of node and fault number.
    pub(super) heal: Vec<(NodeId, u64)>,
    /// The modified faults to reinstall on each node.
    pub(super) install: Vec<(NodeId, Fault)>,
}

impl InjectedFault {
    fn lease(&self, now: Instant) -> Duration {
        self.until.map_or(RENEWED_LEASE, |until| until.saturating_duration_since(now))
    }

    /// Returns the fault in the form sent to nodes, with its remaining duration.
    pub(super) fn request(&self, now: Instant) -> Fault {
        Fault {
            number: self.number,
            text: self.text.clone(),
            kind: self.kind,
            links: self.links.clone(),
            disk_delay_us: self.disk_delay.map(ClusterDuration::as_micros),
            disk_full: self.disk_full,
            clock_rate: self.clock_rate,
            ttl_ms: (self.lease(now).as_millis() as u64).max(1),
        }
    }

    /// Records that the fault was sent to a node, and whether the node has accepted it.
    pub(super) fn record_lease(&mut self, node: NodeId, epoch: Epoch, is_accepted: bool, now: Instant) {
        self.placed.insert(node, Lease { epoch, at: now, until: now + self.lease(now), is_accepted });
    }

    /// Returns whether the fault must be installed or renewed on `node`. A new `epoch` means that
    /// the node has restarted and needs the fault again.
    fn is_due(&self, node: NodeId, epoch: Epoch, now: Instant) -> bool {
        let Some(placed) = self.placed.get(&node).filter(|placed| placed.epoch == epoch) else { return true };
        if !placed.is_accepted {
            return now.saturating_duration_since(placed.at) >= RETRY_DELAY;
        }
        self.until.is_none() && placed.until.saturating_duration_since(now) < RENEWED_LEASE / 2
    }

    fn is_crash(&self) -> bool {
        self.kind == InjectedKind::TimedCrash
    }

    fn is_noop(&self) -> bool {
        let affects_node = self.is_crash() || self.disk_delay.is_some() || self.disk_full || self.clock_rate.is_some();
        (self.links.is_empty() && !affects_node) || self.nodes.is_empty()
    }
}

#[derive(Debug, Default)]
pub(super) struct InjectedFaults {
    last_number: u64,
    all: Vec<InjectedFault>,
    /// The time at which the nodes last confirmed that a fault was healed.
    healed_at: Option<Instant>,
}

impl InjectedFaults {
    pub(super) const fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn clear(&mut self) {
        self.all.clear();
    }

    pub(super) fn numbers(&self) -> Vec<u64> {
        self.all.iter().map(|fault| fault.number).collect()
    }

    pub(super) const fn healed_at(&self) -> Option<Instant> {
        self.healed_at
    }

    pub(super) const fn record_heal(&mut self, now: Instant) {
        self.healed_at = Some(now);
    }

    /// Forgets the given faults, and returns the requests that heal them on the nodes.
    pub(super) fn remove(&mut self, numbers: &[u64]) -> Vec<AddressedRequest> {
        let mut requests = Vec::new();
        for fault in self.all.extract_if(.., |fault| numbers.contains(&fault.number)) {
            let request = ControlRequest::HealFault { fault: fault.number };
            requests.extend(fault.nodes.iter().map(|node| (*node, request.clone(), None)));
        }
        requests
    }

    /// Registers a fault that is about to be installed, and returns its number.
    pub(super) fn add(&mut self, spec: FaultSpec, ttl: Option<Duration>, now: Instant) -> u64 {
        self.last_number += 1;
        let FaultSpec { text, links, disk_delay, disk_full, clock_rate, kind, nodes } = spec;
        self.all.push(InjectedFault {
            number: self.last_number,
            text,
            links,
            disk_delay,
            disk_full,
            clock_rate,
            kind,
            is_split: matches!(kind, InjectedKind::Partition | InjectedKind::Isolation),
            nodes,
            until: ttl.map(|ttl| now + ttl),
            placed: BTreeMap::new(),
            is_installing: true,
        });
        self.last_number
    }

    /// Returns whether any of the session's faults contains this link rule.
    pub(super) fn contains_rule(&self, link: &LinkState) -> bool {
        self.all.iter().any(|fault| fault.links.contains(&(link.links, link.rule)))
    }

    pub(super) fn get(&mut self, number: u64) -> Option<&mut InjectedFault> {
        self.all.iter_mut().find(|fault| fault.number == number)
    }

    /// Forgets the faults that have expired or that another console has healed.
    pub(super) fn forget_healed(&mut self, session: u128, states: &BTreeMap<NodeId, Arc<MemberState>>, now: Instant) {
        self.all.retain(|fault| fault.until.is_none_or(|until| until > now));
        self.all.retain(|fault| {
            let healed = fault.placed.iter().any(|(node, placed)| {
                let waited = now.saturating_duration_since(placed.at);
                let settled = placed.is_accepted && waited > REPORT_GRACE && placed.until > now;
                let reported = |state: &MemberState| {
                    state.report.as_ref().map(|report| report.epoch) != Some(placed.epoch)
                        || state.faults.iter().any(|one| (one.session, one.number) == (session, fault.number))
                };
                settled && states.get(node).is_some_and(|state| !reported(state))
            });
            fault.is_installing || !healed
        });
    }

    /// Returns the faults that must now be installed or renewed on the connected nodes.
    pub(super) fn take_due(&mut self, live: &BTreeMap<NodeId, Epoch>, now: Instant) -> Vec<(NodeId, Fault)> {
        let mut due = Vec::new();
        for fault in self.all.iter_mut().filter(|fault| !fault.is_installing && !fault.is_crash()) {
            let nodes: Vec<_> = live.iter().filter(|(node, _)| fault.nodes.contains(node)).collect();
            for (node, epoch) in nodes {
                if fault.is_due(*node, *epoch, now) {
                    // Record the attempt, so that the fault is not resent before the node can
                    // reply.
                    fault.record_lease(*node, *epoch, false, now);
                    due.push((*node, fault.request(now)));
                }
            }
        }
        due
    }

    /// Schedules the faults on resumed nodes to be installed again. A paused node cannot renew its
    /// faults, so they may have expired.
    pub(super) fn schedule_reinstall(&mut self, was_paused: impl Fn(NodeId) -> bool) {
        for fault in &mut self.all {
            fault.placed.retain(|node, _| !was_paused(*node));
        }
    }

    /// Puts the node `new` on the same side as `neighbor` in every partition and isolation.
    pub(super) fn place_beside(&mut self, new: NodeId, neighbor: NodeId) {
        for fault in self.all.iter_mut().filter(|fault| fault.is_split && !fault.nodes.contains(&new)) {
            for (links, rule) in fault.links.clone() {
                match links {
                    Links::One { from, to } if from == neighbor => {
                        fault.links.push((Links::One { from: new, to }, rule));
                    }
                    Links::One { from, to } if to == neighbor => fault.links.push((Links::One { from, to: new }, rule)),
                    _ => {}
                }
            }
            fault.nodes = affected_nodes(&fault.links);
            fault.placed.clear();
        }
    }

    /// Removes each link rule for which `ends` returns true. The fault numbered `except` is left
    /// unchanged.
    pub(super) fn remove_link_rules(
        &mut self,
        except: Option<u64>,
        now: Instant,
        ends: impl Fn(NodeId, NodeId, LinkRule) -> bool,
    ) -> FaultUpdates {
        self.change(except, now, |fault| {
            let before = fault.links.len();
            fault.links.retain(|(links, rule)| match links {
                Links::One { from, to } => !ends(*from, *to, *rule),
                // These variants do not occur, because rules are stored per directed link.
                Links::Between(..) | Links::Of(_) | Links::All => true,
            });
            if fault.links.len() < before {
                fault.text = describe_links(&fault.links);
                fault.kind = InjectedKind::Other;
                fault.nodes = affected_nodes(&fault.links);
            }
        })
    }

    /// Removes the disk delays of `nodes` from all faults other than `except`.
    pub(super) fn remove_disk_delays(
        &mut self,
        except: Option<u64>,
        nodes: &BTreeSet<NodeId>,
        now: Instant,
    ) -> FaultUpdates {
        self.change(except, now, |fault| {
            let Some(delay) = fault.disk_delay else { return };
            if !fault.nodes.is_disjoint(nodes) {
                fault.nodes.retain(|node| !nodes.contains(node));
                fault.text = format_per_node(&fault.nodes, |node| Operation::SlowDisk { node, delay });
            }
        })
    }

    /// Removes the clock skews of `nodes` from all faults other than `except`.
    pub(super) fn remove_clock_skews(
        &mut self,
        except: Option<u64>,
        nodes: &BTreeSet<NodeId>,
        now: Instant,
    ) -> FaultUpdates {
        self.change(except, now, |fault| {
            let Some(rate) = fault.clock_rate else { return };
            if !fault.nodes.is_disjoint(nodes) {
                fault.nodes.retain(|node| !nodes.contains(node));
                fault.text = format_per_node(&fault.nodes, |node| Operation::SkewClock { node, rate });
            }
        })
    }

    /// Forgets older faults that are identical to fault `number`. Returns the `(node, fault
    /// number)` pairs that must still be removed from the nodes.
    pub(super) fn remove_duplicates(&mut self, number: u64) -> Vec<(NodeId, u64)> {
        let Some(newest) = self.get(number).cloned() else { return Vec::new() };
        let same = |fault: &mut InjectedFault| {
            fault.number != number
                && (&fault.links, fault.disk_delay, fault.disk_full, fault.clock_rate, &fault.nodes)
                    == (&newest.links, newest.disk_delay, newest.disk_full, newest.clock_rate, &newest.nodes)
        };
        let duplicates: Vec<_> = self.all.extract_if(.., same).collect();
        duplicates.iter().flat_map(|fault| fault.nodes.iter().map(|node| (*node, fault.number))).collect()
    }

    fn change(&mut self, except: Option<u64>, now: Instant, change: impl Fn(&mut InjectedFault)) -> FaultUpdates {
        let mut changed = FaultUpdates { heal: Vec::new(), install: Vec::new() };
        for fault in self.all.iter_mut().filter(|fault| Some(fault.number) != except) {
            let nodes = fault.nodes.clone();
            let rules = fault.links.len();
            change(fault);
            if fault.nodes == nodes && fault.links.len() == rules {
                continue;
            }
            let left = if fault.is_noop() { BTreeSet::new() } else { fault.nodes.clone() };
            changed.heal.extend(nodes.difference(&left).map(|node| (*node, fault.number)));
            changed.install.extend(left.iter().map(|node| (*node, fault.request(now))));
        }
        self.all.retain(|fault| !fault.is_noop());
        changed
    }
}

/// Formats an operation once for each node, in command syntax.
pub(super) fn format_per_node<'a>(
    nodes: impl IntoIterator<Item = &'a NodeId>,
    operation: impl Fn(Target) -> Operation,
) -> String {
    let one = |node: &NodeId| grammar::print(&operation(Target::Node(*node)));
    nodes.into_iter().map(one).collect::<Vec<_>>().join("; ")
}

/// Formats link rules in command syntax, combining the two directions of a link.
fn describe_links(rules: &[(Links, LinkRule)]) -> String {
    let mut named: Vec<(Links, LinkRule)> = Vec::new();
    for (links, rule) in rules {
        let Links::One { from, to } = *links else { continue };
        let back = named.iter_mut().find(|one| **one == (Links::One { from: to, to: from }, *rule));
        match back {
            Some(back) => back.0 = Links::Between(to, from),
            None => named.push((*links, *rule)),
        }
    }
    let one = |(links, rule): &(Links, LinkRule)| grammar::print(&Operation::Link { links: *links, rule: *rule });
    let mut parts: Vec<_> = named.iter().take(RULES_NAMED_MAX).map(one).collect();
    if named.len() > RULES_NAMED_MAX {
        parts.push(format!("{} more", named.len() - RULES_NAMED_MAX));
    }
    parts.join("; ")
}

/// Returns whether two rules are of the same kind, so that one replaces the other on a link.
pub(super) fn is_same_kind(one: LinkRule, other: LinkRule) -> bool {
    match (one, other) {
        (LinkRule::Cut { kind }, LinkRule::Cut { kind: of }) => kind == of,
        _ => std::mem::discriminant(&one) == std::mem::discriminant(&other),
    }
}

/// Expands link rules into one rule per directed link between the members.
pub(super) fn directed_links(members: &[NodeId], rules: &[(Links, LinkRule)]) -> Vec<(Links, LinkRule)> {
    let mut all = Rules::new(members.iter().copied(), 0);
    for (links, rule) in rules {
        all.set(*links, *rule);
    }
    all.list().collect()
}

/// Returns the nodes at either end of the given links.
pub(super) fn affected_nodes(rules: &[(Links, LinkRule)]) -> BTreeSet<NodeId> {
    rules.iter().flat_map(|(links, _)| links.named_nodes()).collect()
}

/// The faults that the nodes report, deduplicated for display.
#[derive(Debug, Default)]
pub(super) struct ReportedFaults {
    /// Maps a fault's ID to the number shown to the user and the time the fault was first seen. The
    /// ID consists of a session and that session's own number for the fault.
    seen: BTreeMap<(u128, u64), (u64, ClusterTime)>,
    last_number: u64,
    active: Vec<ActiveFault>,
}

impl ReportedFaults {
    pub(super) fn active(&self) -> &[ActiveFault] {
        &self.active
    }

    /// Merges the faults that the nodes report. Returns the active faults, and a message for each
    /// fault that appeared or was healed.
    pub(super) fn merge(
        &mut self,
        session: u128,
        states: &[Arc<MemberState>],

        now: ClusterTime,
    ) -> (Vec<ActiveFault>, Vec<String>) {
        let mut merged: BTreeMap<(u128, u64), ActiveFault> = BTreeMap::new();
        for (node, fault) in states.iter().flat_map(|state| state.faults.iter().map(|fault| (state.id, fault))) {
            let key = (fault.session, fault.number);
            let (number, since) = *self.seen.entry(key).or_insert_with(|| {
                self.last_number += 1;
                (self.last_number, now)
            });
            let left = Duration::from_millis(fault.remaining_ms);
            let active = merged.entry(key).or_insert_with(|| ActiveFault {
                number,
                text: fault.text.clone(),
                kind: fault.kind,
                nodes: Vec::new(),
                disk_delay: fault.disk_delay_us.map(ClusterDuration::from_micros),
                disk_full: fault.disk_full,
                since,
                remaining: None,
                injected_by: Some(fault.injected_by.clone()),
                is_ours: fault.session == session,
            });
            active.nodes.push(node);
            active.remaining = active.remaining.max(Some(left));
        }
        self.seen.retain(|key, _| merged.contains_key(key));
        let mut faults: Vec<_> = merged.into_values().collect();
        faults.sort_by_key(|fault| fault.number);
        let has = |list: &[ActiveFault], fault: &ActiveFault| {
            list.iter().any(|one| (one.number, &one.text) == (fault.number, &fault.text))
        };
        let old = std::mem::replace(&mut self.active, faults.clone());
        let healed = old.iter().filter(|fault| !has(&faults, fault)).map(|fault| format!("healed: {}", fault.text));
        let added = faults.iter().filter(|fault| !has(&old, fault)).map(|fault| fault.text.clone());
        let messages = healed.chain(added).collect();
        (faults, messages)
    }
}
