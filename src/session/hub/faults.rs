//! The faults of this session: rules on links and delays of disks, each a lease on every node that it touches.
//!
//! A fault is on all the nodes that it touches, or on none: if one of them refuses it, it is taken from the others again.
//! A node that was not there, or started again, gets it when it is back, for as long as the fault is to last. What a new
//! fault does to a link or a disk takes the place of what an older one did there.
//!
//! Kept true: what is in force is what nodes report, never what is kept here; a fault is renewed only up to the time that
//! was asked for; one that somebody healed is not put back.
//! Not here: leases (`server/control/leases.rs`), the operator's words (`operations.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::model::exchange::Fault;
use crate::model::{ActiveFault, ClockRate, LinkRule, LinkState, Links, Operation, Target, grammar};
use crate::raft::{Epoch, NodeId};
use crate::session::member::MemberState;
use crate::transport::faults::Rules;

/// How long a lease runs that is renewed for as long as the session lives.
pub(super) const RENEWED_LEASE: Duration = Duration::from_mins(1);

/// A node that did not take a fault is not asked again before this.
const AGAIN_AFTER: Duration = Duration::from_secs(3);

/// A lease that a node does not report so long after it was put there was healed by somebody.
const REPORTED_WITHIN: Duration = Duration::from_secs(2);

/// Rules that a fault's text names, the first; the rest is counted.
const RULES_NAMED_MAX: usize = 4;

/// Where a fault was put, and until when it holds there.
#[derive(Clone, Copy, Debug)]
struct Placed {
    epoch: Epoch,
    at: Instant,
    until: Instant,
    taken: bool,
}

/// A fault of this session.
#[derive(Clone, Debug)]
pub(super) struct OwnFault {
    pub(super) number: u64,
    pub(super) text: String,
    /// Rules of single directed links.
    links: Vec<(Links, LinkRule)>,
    disk_delay_us: Option<u64>,
    disk_full: bool,
    clock_rate: Option<ClockRate>,
    /// The nodes that it touches.
    pub(super) nodes: BTreeSet<NodeId>,
    /// When it ends; `None`: it stays until it is healed.
    until: Option<Instant>,
    placed: BTreeMap<NodeId, Placed>,
    /// Nodes were asked to take it, and have not all answered.
    pub(super) settling: bool,
}

/// What a fault is to do.
#[derive(Clone, Debug, Default)]
pub(super) struct FaultSpec {
    /// In the grammar's words.
    pub(super) text: String,
    pub(super) links: Vec<(Links, LinkRule)>,
    pub(super) disk_delay_us: Option<u64>,
    pub(super) disk_full: bool,
    pub(super) clock_rate: Option<ClockRate>,
    /// The nodes that it touches.
    pub(super) nodes: BTreeSet<NodeId>,
}

/// What is to be done on nodes because a fault has changed.
#[derive(Clone, Debug)]
pub(super) struct Changed {
    /// Take the fault away there.
    pub(super) heal: Vec<(NodeId, u64)>,
    /// Put it there again as it is now.
    pub(super) put: Vec<(NodeId, Fault)>,
}

impl OwnFault {
    fn lease(&self, now: Instant) -> Duration {
        self.until.map_or(RENEWED_LEASE, |until| until.saturating_duration_since(now))
    }

    /// As it goes to a node now.
    pub(super) fn request(&self, now: Instant) -> Fault {
        Fault {
            number: self.number,
            text: self.text.clone(),
            links: self.links.clone(),
            disk_delay_us: self.disk_delay_us,
            disk_full: self.disk_full,
            clock_rate: self.clock_rate,
            ttl_ms: (self.lease(now).as_millis() as u64).max(1),
        }
    }

    /// A node was asked to take it, or has answered.
    pub(super) fn place(&mut self, node: NodeId, epoch: Epoch, taken: bool, now: Instant) {
        self.placed.insert(node, Placed { epoch, at: now, until: now + self.lease(now), taken });
    }

    /// Whether a node, in its present start, should be asked to take it or to keep it longer.
    fn is_due(&self, node: NodeId, epoch: Epoch, now: Instant) -> bool {
        let Some(placed) = self.placed.get(&node).filter(|placed| placed.epoch == epoch) else { return true };
        if !placed.taken {
            return now.saturating_duration_since(placed.at) >= AGAIN_AFTER;
        }
        self.until.is_none() && placed.until.saturating_duration_since(now) < RENEWED_LEASE / 2
    }

    fn is_noop(&self) -> bool {
        let is_of_node = self.disk_delay_us.is_some() || self.disk_full || self.clock_rate.is_some();
        self.links.is_empty() && !is_of_node || self.nodes.is_empty()
    }
}

#[derive(Debug, Default)]
pub(super) struct OwnFaults {
    numbers: u64,
    pub(super) all: Vec<OwnFault>,
}

impl OwnFaults {
    /// A new one, to be put in force.
    pub(super) fn add(&mut self, spec: FaultSpec, ttl: Option<Duration>, now: Instant) -> u64 {
        self.numbers += 1;
        let FaultSpec { text, links, disk_delay_us, disk_full, clock_rate, nodes } = spec;
        self.all.push(OwnFault {
            number: self.numbers,
            text,
            links,
            disk_delay_us,
            disk_full,
            clock_rate,
            nodes,
            until: ttl.map(|ttl| now + ttl),
            placed: BTreeMap::new(),
            settling: true,
        });
        self.numbers
    }

    /// Whether this rule is to be on that link.
    pub(super) fn want(&self, link: &LinkState) -> bool {
        self.all.iter().any(|fault| fault.links.contains(&(link.links, link.rule)))
    }

    pub(super) fn get(&mut self, number: u64) -> Option<&mut OwnFault> {
        self.all.iter_mut().find(|fault| fault.number == number)
    }

    pub(super) fn remove(&mut self, number: u64) -> Option<OwnFault> {
        let place = self.all.iter().position(|fault| fault.number == number)?;
        Some(self.all.remove(place))
    }

    /// Faults that are over by themselves are forgotten, and those that somebody has healed.
    pub(super) fn forget_healed(&mut self, session: u128, states: &BTreeMap<NodeId, Arc<MemberState>>, now: Instant) {
        self.all.retain(|fault| fault.until.is_none_or(|until| until > now));
        self.all.retain(|fault| {
            let healed = fault.placed.iter().any(|(node, placed)| {
                let waited = now.saturating_duration_since(placed.at);
                let settled = placed.taken && waited > REPORTED_WITHIN && placed.until > now;
                let reported = |state: &MemberState| {
                    state.report.as_ref().map(|report| report.epoch) != Some(placed.epoch)
                        || state.faults.iter().any(|one| (one.session, one.number) == (session, fault.number))
                };
                settled && states.get(node).is_some_and(|state| !reported(state))
            });
            fault.settling || !healed
        });
    }

    /// What is to be put on which nodes now, of those that are there since these starts.
    pub(super) fn due(&mut self, live: &BTreeMap<NodeId, Epoch>, now: Instant) -> Vec<(NodeId, Fault)> {
        let mut due = Vec::new();
        for fault in self.all.iter_mut().filter(|fault| !fault.settling) {
            let nodes: Vec<_> = live.iter().filter(|(node, _)| fault.nodes.contains(node)).collect();
            for (node, epoch) in nodes {
                if fault.is_due(*node, *epoch, now) {
                    // Not asked again before there was time for an answer.
                    fault.place(*node, *epoch, false, now);
                    due.push((*node, fault.request(now)));
                }
            }
        }
        due
    }

    /// Nodes have stood still: what they held may have ended meanwhile.
    pub(super) fn put_again(&mut self, stood_still: impl Fn(NodeId) -> bool) {
        for fault in &mut self.all {
            fault.placed.retain(|node, _| !stood_still(*node));
        }
    }

    /// Takes away what faults but `except` do to links, as far as `ends` says so of a rule on one directed link.
    pub(super) fn thin_links(
        &mut self,
        except: Option<u64>,
        now: Instant,
        ends: impl Fn(NodeId, NodeId, LinkRule) -> bool,
    ) -> Changed {
        self.change(except, now, |fault| {
            let before = fault.links.len();
            fault.links.retain(|(links, rule)| match links {
                Links::One { from, to } => !ends(*from, *to, *rule),
                // They are kept as single directed links.
                Links::Between(..) | Links::Of(_) | Links::All => true,
            });
            if fault.links.len() < before {
                fault.text = describe_links(&fault.links);
                fault.nodes = touched(&fault.links);
            }
        })
    }

    /// Takes delays of these disks away from faults but `except`.
    pub(super) fn thin_disks(&mut self, except: Option<u64>, nodes: &BTreeSet<NodeId>, now: Instant) -> Changed {
        self.change(except, now, |fault| {
            let Some(delay_us) = fault.disk_delay_us else { return };
            if !fault.nodes.is_disjoint(nodes) {
                fault.nodes.retain(|node| !nodes.contains(node));
                fault.text = each(&fault.nodes, |node| Operation::SlowDisk { node, delay_us });
            }
        })
    }

    /// Lets faults but `except` leave the clocks of these nodes alone.
    pub(super) fn thin_clocks(&mut self, except: Option<u64>, nodes: &BTreeSet<NodeId>, now: Instant) -> Changed {
        self.change(except, now, |fault| {
            let Some(rate) = fault.clock_rate else { return };
            if !fault.nodes.is_disjoint(nodes) {
                fault.nodes.retain(|node| !nodes.contains(node));
                fault.text = each(&fault.nodes, |node| Operation::SkewClock { node, rate });
            }
        })
    }

    /// Forgets older faults that do the same as this one; gives where they are to be healed.
    pub(super) fn drop_twins(&mut self, number: u64) -> Vec<(NodeId, u64)> {
        let Some(newest) = self.get(number).cloned() else { return Vec::new() };
        let same = |fault: &mut OwnFault| {
            fault.number != number
                && (&fault.links, fault.disk_delay_us, fault.disk_full, fault.clock_rate, &fault.nodes)
                    == (&newest.links, newest.disk_delay_us, newest.disk_full, newest.clock_rate, &newest.nodes)
        };
        let twins: Vec<_> = self.all.extract_if(.., same).collect();
        twins.iter().flat_map(|fault| fault.nodes.iter().map(|node| (*node, fault.number))).collect()
    }

    fn change(&mut self, except: Option<u64>, now: Instant, change: impl Fn(&mut OwnFault)) -> Changed {
        let mut changed = Changed { heal: Vec::new(), put: Vec::new() };
        for fault in self.all.iter_mut().filter(|fault| Some(fault.number) != except) {
            let (nodes, text) = (fault.nodes.clone(), fault.text.clone());
            change(fault);
            if fault.text == text {
                continue;
            }
            let left = if fault.is_noop() { BTreeSet::new() } else { fault.nodes.clone() };
            changed.heal.extend(nodes.difference(&left).map(|node| (*node, fault.number)));
            changed.put.extend(left.iter().map(|node| (*node, fault.request(now))));
        }
        self.all.retain(|fault| !fault.is_noop());
        changed
    }
}

/// The same operation on each of these nodes, in the grammar's words.
pub(super) fn each<'a>(nodes: impl IntoIterator<Item = &'a NodeId>, operation: impl Fn(Target) -> Operation) -> String {
    let one = |node: &NodeId| grammar::print(&operation(Target::Node(*node)));
    nodes.into_iter().map(one).collect::<Vec<_>>().join("; ")
}

/// Rules in the grammar's words; two directions of one link are named together.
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
    let mut words: Vec<_> = named.iter().take(RULES_NAMED_MAX).map(one).collect();
    if named.len() > RULES_NAMED_MAX {
        words.push(format!("{} more", named.len() - RULES_NAMED_MAX));
    }
    words.join("; ")
}

/// Whether one rule takes the place of another on the same link.
pub(super) fn is_same_sort(one: LinkRule, other: LinkRule) -> bool {
    match (one, other) {
        (LinkRule::Cut { kind }, LinkRule::Cut { kind: of }) => kind == of,
        _ => std::mem::discriminant(&one) == std::mem::discriminant(&other),
    }
}

/// Rules as rules of single directed links between the members.
pub(super) fn single_links(members: &[NodeId], rules: &[(Links, LinkRule)]) -> Vec<(Links, LinkRule)> {
    let mut all = Rules::new(members.iter().copied(), 0);
    for (links, rule) in rules {
        all.set(*links, *rule);
    }
    all.list().collect()
}

/// The nodes at either end of single directed links.
pub(super) fn touched(rules: &[(Links, LinkRule)]) -> BTreeSet<NodeId> {
    let ends = |(links, _): &(Links, LinkRule)| match links {
        Links::One { from, to } => vec![*from, *to],
        Links::Between(one, other) => vec![*one, *other],
        Links::Of(node) => vec![*node],
        Links::All => Vec::new(),
    };
    rules.iter().flat_map(ends).collect()
}

/// Faults as they are shown: what nodes report, the same one once.
#[derive(Debug, Default)]
pub(super) struct Reported {
    /// Number, and since when in session time, by session and number there.
    seen: BTreeMap<(u128, u64), (u64, u64)>,
    numbers: u64,
}

impl Reported {
    /// Merges what the nodes report. Gives the faults, and in words what came and went.
    pub(super) fn merge(
        &mut self,
        session: u128,
        states: &[Arc<MemberState>],
        old: &[ActiveFault],
        now_us: u64,
    ) -> (Vec<ActiveFault>, Vec<String>) {
        let mut merged: BTreeMap<(u128, u64), ActiveFault> = BTreeMap::new();
        for (node, fault) in states.iter().flat_map(|state| state.faults.iter().map(|fault| (state.id, fault))) {
            let key = (fault.session, fault.number);
            let (number, since_us) = *self.seen.entry(key).or_insert_with(|| {
                self.numbers += 1;
                (self.numbers, now_us)
            });
            let left_us = fault.left_ms.saturating_mul(1_000);
            let active = merged.entry(key).or_insert_with(|| ActiveFault {
                number,
                text: fault.text.clone(),
                nodes: Vec::new(),
                disk_delay_us: fault.disk_delay_us,
                disk_full: fault.disk_full,
                since_us,
                left_us: None,
                by: Some(fault.by.clone()),
                own: fault.session == session,
            });
            active.nodes.push(node);
            active.left_us = active.left_us.max(Some(left_us));
        }
        self.seen.retain(|key, _| merged.contains_key(key));
        let mut faults: Vec<_> = merged.into_values().collect();
        faults.sort_by_key(|fault| fault.number);
        let has = |list: &[ActiveFault], fault: &ActiveFault| {
            list.iter().any(|one| (one.number, &one.text) == (fault.number, &fault.text))
        };
        let went = old.iter().filter(|fault| !has(&faults, fault)).map(|fault| format!("healed: {}", fault.text));
        let came = faults.iter().filter(|fault| !has(old, fault)).map(|fault| fault.text.clone());
        let told = went.chain(came).collect();
        (faults, told)
    }
}
