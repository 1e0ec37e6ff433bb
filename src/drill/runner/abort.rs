//! Decides when a drill must be aborted.
//!
//! An injected fault must never prolong a real outage. A drill is therefore also aborted on any
//! failure that it did not cause.

use super::Interrupt;
use crate::drill::spec::{Drill, election_timeout_us};
use crate::drill::verify::evaluate::{Sample, majority_leader};
use crate::drill::verify::proof::FaultClaim;
use crate::drill::verify::watch::ConditionWatch;
use crate::insight::{self, Presence};
use crate::model::{ClusterView, Hosting, Links, Operation, RunState, impact};
use crate::raft::NodeId;
use crate::util::units::duration;

/// How long a node must be down to count as failed. This leaves the console time to reconnect after
/// a dropped connection.
const DOWN_GRACE_US: u64 = 300_000;
/// How long a node must be silent to count as failed. A node that is merely busy responds sooner.
const SILENCE_GRACE_US: u64 = 2_000_000;

/// The time allowed for an election, as a multiple of the election timeout. It leaves room for
/// split votes.
const ELECTION_TIMEOUTS: u64 = 8;

/// Tracks the reasons to abort a drill.
pub(super) struct AbortMonitor {
    interrupt: Interrupt,
    is_interrupted: bool,
    guards: Vec<ConditionWatch>,
    time_box_us: u64,
    /// The time spent waiting for the user, which does not count toward the time limit.
    prompt_us: u64,
    bystanders: Option<Bystanders>,
    has_unrelated_failure: bool,
    is_enabled: bool,
}

impl AbortMonitor {
    pub(super) fn new(drill: &Drill, interrupt: Interrupt) -> Self {
        Self {
            interrupt,
            is_interrupted: false,
            guards: drill.abort_if.iter().copied().map(ConditionWatch::guard).collect(),
            time_box_us: drill.time_box_us,
            prompt_us: 0,
            bystanders: None,
            has_unrelated_failure: false,
            is_enabled: true,
        }
    }

    /// Waits for `delay`, but returns early when the interrupt arrives.
    pub(super) async fn wait(&mut self, delay: impl Future) {
        tokio::select! {
            _ = delay => {}
            () = &mut self.interrupt, if !self.is_interrupted => self.is_interrupted = true,
        }
    }

    /// Excludes time spent waiting for the user from the drill's time limit.
    pub(super) const fn add_prompt_time(&mut self, us: u64) {
        self.prompt_us += us;
    }

    /// Turns off aborting, so that a drill that has already ended early can clean up.
    pub(super) const fn disable(&mut self) {
        self.is_enabled = false;
    }

    pub(super) const fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    pub(super) const fn has_unrelated_failure(&self) -> bool {
        self.has_unrelated_failure
    }

    /// Returns whether the drill should wait only briefly for the cluster to recover.
    pub(super) const fn is_urgent(&self) -> bool {
        self.is_interrupted || self.has_unrelated_failure
    }

    /// Starts watching the `running` nodes for failures that the drill did not cause.
    pub(super) fn watch_bystanders(&mut self, running: Vec<NodeId>, targets: Vec<NodeId>) {
        self.bystanders = Some(Bystanders { running, targets, keeps_majority: true, failing_since_us: None });
    }

    pub(super) fn unwatch_bystanders(&mut self) {
        self.bystanders = None;
    }

    /// Registers the intended effects of `fault`, so that they do not abort the drill.
    pub(super) fn expect_fault(&mut self, view: &ClusterView, fault: &Operation, claim: &FaultClaim, is_hooked: bool) {
        if let Some(bystanders) = &mut self.bystanders {
            bystanders.expect(view, fault, claim, is_hooked);
        }
    }

    /// Returns a description of a failure that the drill did not cause, if there is one.
    pub(super) fn detect_unrelated_failure(&mut self, view: &ClusterView, now_us: u64) -> Option<String> {
        let failure = self.bystanders.as_mut()?.failure(view, now_us)?;
        self.has_unrelated_failure = true;
        Some(failure)
    }

    pub(super) fn observe(&mut self, sample: &Sample<'_>) {
        for guard in &mut self.guards {
            guard.observe(sample);
        }
    }

    /// Returns why the drill must abort, if it must: an `abort_if` condition held, the time limit
    /// expired, or the drill was interrupted.
    pub(super) fn reason(&self, now_us: u64) -> Option<String> {
        if let Some(guard) = self.guards.iter().find(|guard| guard.has_held()) {
            let result = guard.result();
            return Some(format!("abort_if `{}`: {}", result.condition, result.observed));
        }
        if now_us.saturating_sub(self.prompt_us) > self.time_box_us {
            return Some(format!("the time limit of {} (`time_box`) expired", duration(self.time_box_us)));
        }
        self.is_interrupted.then(|| "the drill was interrupted".to_owned())
    }
}

/// The parts of the cluster that must keep working while a step's faults are active.
struct Bystanders {
    /// The nodes that are expected to keep running during the faults.
    running: Vec<NodeId>,
    /// The nodes that the faults target.
    targets: Vec<NodeId>,
    /// Whether the faults leave a working majority.
    keeps_majority: bool,
    failing_since_us: Option<u64>,
}

impl Bystanders {
    fn expect(&mut self, view: &ClusterView, fault: &Operation, claim: &FaultClaim, is_hooked: bool) {
        // Stop watching the nodes that the fault stops. Do the same for a hook's targets, because
        // the hook's packet filter may also cut them off from the console.
        self.running.retain(|node| !(claim.stopped().contains(node) || (is_hooked && self.targets.contains(node))));
        self.keeps_majority &= impact::estimate(view, fault).is_none_or(|impact| !impact.loses_quorum);
        if let Operation::Link { links: Links::One { to, .. } | Links::Between(_, to), .. } = fault {
            self.targets.push(*to);
        }
    }

    /// Returns a description of a failure once its symptom has lasted long enough.
    fn failure(&mut self, view: &ClusterView, now_us: u64) -> Option<String> {
        let Some((symptom, grace_us)) = self.symptom(view) else {
            self.failing_since_us = None;
            return None;
        };
        (now_us >= *self.failing_since_us.get_or_insert(now_us) + grace_us).then_some(symptom)
    }

    fn symptom(&self, view: &ClusterView) -> Option<(String, u64)> {
        let nodes = || self.running.iter().filter_map(|id| view.node(*id));
        if let Some(node) = nodes().find(|node| !node.is_running()) {
            let state = match &node.run_state {
                RunState::Unreachable { reason, .. } | RunState::Halted { reason } => reason,
                other => other.name(),
            };
            return Some((format!("{} failed ({state}), which is not part of the drill", node.id), DOWN_GRACE_US));
        }
        // The checks below protect attached clusters. On a local cluster, the same symptoms harm
        // nobody, so they count toward the drill's result instead of aborting it.
        if view.session.hosting != Hosting::Attached {
            return None;
        }
        if let Some(fault) = view.faults.iter().find(|fault| !fault.is_ours) {
            return Some((format!("another console injected `{}`", fault.text), 0));
        }
        let leader = majority_leader(view).map(|leader| leader.id);
        let should_respond = |id| {
            leader.is_some_and(|leader| {
                view.are_connected(leader, id) && !self.targets.contains(&leader) && !self.targets.contains(&id)
            })
        };
        let is_silent = |node| matches!(insight::presence(view, node), Presence::Silent { .. });
        if let Some(node) = nodes().find(|node| node.is_stale() || (should_respond(node.id) && is_silent(node))) {
            return Some((format!("{} stopped responding, which is not part of the drill", node.id), SILENCE_GRACE_US));
        }
        let limit_us = (election_timeout_us(view)? * ELECTION_TIMEOUTS).max(2 * SILENCE_GRACE_US);
        (self.keeps_majority && leader.is_none()).then(|| {
            (format!("there is no leader, although the fault leaves a majority ({})", insight::summary(view)), limit_us)
        })
    }
}
