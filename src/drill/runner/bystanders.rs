//! Notices failures that the drill did not cause, so that its fault never prolongs a real outage.

use crate::drill::adapt::election_timeout_us;
use crate::drill::figures::followed_leader;
use crate::drill::proof::FaultClaim;
use crate::insight::{self, Presence};
use crate::model::{ClusterView, Hosting, Links, Operation, RunState, impact};
use crate::raft::NodeId;

/// How long a node must be gone, or silent, before that counts. A console reconnects faster, and a busy node answers sooner.
const GONE_US: u64 = 300_000;
const SILENT_US: u64 = 2_000_000;

/// An election may take this many election timeouts, split votes included.
const ELECTION_TIMEOUTS: u64 = 8;

/// What must keep working while the faults of a step are in force.
#[derive(Debug, Default)]
pub(super) struct Bystanders {
    /// The nodes that no fault stops.
    pub(super) running: Vec<NodeId>,
    /// The nodes that a fault is about.
    pub(super) targets: Vec<NodeId>,
    /// The faults leave a majority.
    pub(super) keeps_majority: bool,
    pub(super) failing_since_us: Option<u64>,
}

impl Bystanders {
    /// Excuses what a fault is meant to do.
    pub(super) fn expect(&mut self, view: &ClusterView, fault: &Operation, claim: &FaultClaim, is_hooked: bool) {
        // A packet filter may cut its member off from the console too.
        self.running.retain(|node| !(claim.stopped().contains(node) || is_hooked && self.targets.contains(node)));
        self.keeps_majority &= impact::of(view, fault).is_none_or(|impact| !impact.quorum);
        if let Operation::Link { links: Links::One { to, .. } | Links::Between(_, to), .. } = fault {
            self.targets.push(*to);
        }
    }

    /// What has failed, once that is certain.
    pub(super) fn failure(&mut self, view: &ClusterView, now_us: u64) -> Option<String> {
        let Some((what, certain_us)) = self.symptom(view) else {
            self.failing_since_us = None;
            return None;
        };
        (now_us >= *self.failing_since_us.get_or_insert(now_us) + certain_us).then_some(what)
    }

    fn symptom(&self, view: &ClusterView) -> Option<(String, u64)> {
        let nodes = || self.running.iter().filter_map(|id| view.node(*id));
        if let Some(node) = nodes().find(|node| !node.is_running()) {
            let state = match &node.run_state {
                RunState::Unreachable { why, .. } | RunState::Halted { why } => why,
                other => other.name(),
            };
            return Some((format!("{} failed ({state}), which is not part of the drill", node.id), GONE_US));
        }
        // On the console's own cluster, what follows is a result of the drill and harms no one.
        if view.session.hosting != Hosting::Attached {
            return None;
        }
        if let Some(fault) = view.faults.iter().find(|fault| !fault.own) {
            return Some((format!("another console injected `{}`", fault.text), 0));
        }
        let leader = followed_leader(view).map(|leader| leader.id);
        let should_hear = |id| {
            leader.is_some_and(|leader| {
                view.are_connected(leader, id) && !self.targets.contains(&leader) && !self.targets.contains(&id)
            })
        };
        let is_silent = |node| matches!(insight::presence(view, node), Presence::Silent { .. });
        if let Some(node) = nodes().find(|node| node.is_stale() || should_hear(node.id) && is_silent(node)) {
            return Some((format!("{} stopped responding, which is not part of the drill", node.id), SILENT_US));
        }
        let limit_us = (election_timeout_us(view)? * ELECTION_TIMEOUTS).max(2 * SILENT_US);
        (self.keeps_majority && leader.is_none()).then(|| {
            (format!("there is no leader, although the fault leaves a majority ({})", insight::summary(view)), limit_us)
        })
    }
}
