//! Finds the failures that a drill did not inject, on its targets and on the other members.
//!
//! An injected fault must never prolong a real outage, so any such failure aborts the drill.

use std::collections::BTreeMap;
use std::time::Duration;

use super::sight::{all_silent_for, silent_for};
use super::timeline::Noticed;
use crate::diagnosis::{self, Presence};
use crate::drill::spec::election_timeout;
use crate::drill::verify::evaluate::majority_leader;
use crate::drill::verify::proof::FaultClaim;
use crate::model::process::Process;
use crate::model::{AlarmKind, ClusterView, ConnectFailure, Hosting, Links, NodeView, Operation, RunState, impact};
use crate::raft::NodeId;

/// How long a node must be down to count as failed. This leaves the console time to reconnect after
/// a dropped connection.
const DOWN_GRACE: Duration = Duration::from_millis(300);
/// How long a node must be silent to count as failed. A node that is merely busy responds sooner.
const SILENCE_GRACE: Duration = Duration::from_secs(2);
/// A report may be this much older than the view says.
const VIEW_AGE: Duration = Duration::from_millis(150);

/// The time allowed for an election, as a multiple of the election timeout. It leaves room for
/// split votes.
const ELECTION_TIMEOUTS: u32 = 8;

/// Describes why a node is not running, or returns `None` if it is.
pub(super) fn describe_absence(node: &NodeView) -> Option<String> {
    match &node.run_state {
        RunState::Running if node.is_stale() => Some(format!("{} does not respond", node.id)),
        RunState::Running => None,
        RunState::Unreachable { reason, .. } => Some(format!("{} does not respond ({reason})", node.id)),
        other => Some(format!("{} is {}", node.id, other.name())),
    }
}

/// Describes what keeps a member from taking its full part in the cluster, if anything does.
pub(super) fn member_fault(view: &ClusterView, node: &NodeView) -> Option<String> {
    if let Some(absence) = describe_absence(node) {
        return Some(absence);
    }
    let leader = majority_leader(view).map(|leader| leader.id);
    if leader.is_none() || node.leader != leader || diagnosis::presence(view, node) != Presence::Up {
        return Some(format!("{} is not in contact with a leader", node.id));
    }
    node.is_quarantined().then(|| format!("{} is in quarantine", node.id))
}

/// Describes the first reason why the cluster is not whole, if there is one.
pub(super) fn cluster_fault(view: &ClusterView) -> Option<String> {
    let absence = view.nodes.iter().find_map(describe_absence);
    if let Some(fault) = absence.or_else(|| view.nodes.iter().find_map(|node| member_fault(view, node))) {
        return Some(fault);
    }
    let dropped = view.alarms.iter().find(|alarm| matches!(alarm.kind, AlarmKind::Endpoint { .. }));
    if let Some(alarm) = dropped.or_else(|| view.data_alarm()) {
        return Some(alarm.text.clone());
    }
    let voters = view.members.voters().len();
    (diagnosis::spare_voters(view) < voters.saturating_sub(1) / 2)
        .then(|| format!("a voter cannot store entries ({})", diagnosis::summary(view)))
}

/// Returns whether the node's process is known to have ended. Silence does not show that.
fn has_died(node: &NodeView) -> bool {
    matches!(node.run_state, RunState::Crashed { .. } | RunState::Halted { .. } | RunState::Sealed)
        || node.failure() == Some(ConnectFailure::Refused)
}

struct Symptom {
    /// `None` stands for the whole cluster.
    node: Option<NodeId>,
    text: String,
    /// How long the symptom must last to count as a failure.
    grace: Duration,
}

/// The intended effects of a step's faults.
#[derive(Default)]
struct Expected {
    targets: Vec<NodeId>,
    /// The nodes that stop and start again.
    restarting: Vec<NodeId>,
    frozen: Vec<NodeId>,
    /// A hook's packet filter may also cut its target off from the console.
    is_hooked: bool,
    loses_majority: bool,
    is_undone: bool,
}

#[derive(Default)]
pub(super) struct FailureMonitor {
    /// The nodes that are watched, each with its process if the engine identifies that.
    watched: BTreeMap<NodeId, Option<Process>>,
    expected: Option<Expected>,
    failing_since: BTreeMap<Option<NodeId>, Duration>,
    has_found_failure: bool,
}

impl FailureMonitor {
    /// Adds the running nodes to those that must keep running.
    pub(super) fn watch(&mut self, view: &ClusterView) {
        for node in view.nodes.iter().filter(|node| node.is_running()) {
            self.watched.entry(node.id).or_insert_with(|| Process::of(node));
        }
    }

    /// Stops watching a node that the drill removes from the cluster.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.watched.remove(&node);
    }

    pub(super) fn begin_step(&mut self, targets: Vec<NodeId>) {
        self.expected = Some(Expected { targets, ..Expected::default() });
    }

    /// Registers the intended effects of `fault`, so that they do not abort the drill.
    pub(super) fn expect(&mut self, view: &ClusterView, fault: &Operation, claim: &FaultClaim, is_hooked: bool) {
        let expected = self.expected.get_or_insert_default();
        match claim {
            FaultClaim::Paused(nodes) => expected.frozen.extend(nodes),
            _ => expected.restarting.extend(claim.stopped()),
        }
        expected.is_hooked |= is_hooked;
        expected.loses_majority |= impact::estimate(view, fault).is_some_and(|impact| impact.loses_quorum);
        if let Operation::Link { links: Links::One { to, .. } | Links::Between(_, to), .. } = fault {
            expected.targets.push(*to);
        }
        self.watched.retain(|node, _| !expected.restarting.contains(node));
    }

    pub(super) const fn note_undo(&mut self) {
        if let Some(expected) = &mut self.expected {
            expected.is_undone = true;
        }
    }

    /// From now on, the targets must keep running like any other node.
    pub(super) fn note_healed(&mut self, view: &ClusterView) {
        self.expected = None;
        self.watch(view);
    }

    pub(super) const fn has_found_failure(&self) -> bool {
        self.has_found_failure
    }

    /// Describes the drill's first failure, once its symptom has lasted long enough.
    pub(super) fn find_new(&mut self, view: &ClusterView, now: Duration) -> Option<Noticed> {
        if self.has_found_failure {
            return None;
        }
        let failure = match self.restart(view) {
            Some(text) => Some(Noticed { at: now, text }),
            None => self.lasting_symptom(view, now),
        };
        self.has_found_failure = failure.is_some();
        failure
    }

    fn restart(&mut self, view: &ClusterView) -> Option<String> {
        for (id, known) in &mut self.watched {
            let Some(process) = view.node(*id).and_then(Process::of) else { continue };
            if known.replace(process).is_some_and(|earlier| process.differs_from(earlier)) {
                return Some(format!("{id} has restarted, which is not part of the drill"));
            }
        }
        None
    }

    fn lasting_symptom(&mut self, view: &ClusterView, now: Duration) -> Option<Noticed> {
        let mut symptoms: Vec<_> = view.nodes.iter().filter_map(|node| self.node_symptom(view, node)).collect();
        symptoms.extend(self.cluster_symptom(view));
        self.failing_since.retain(|node, _| symptoms.iter().any(|symptom| symptom.node == *node));
        for symptom in symptoms {
            let began = *self.failing_since.entry(symptom.node).or_insert(now);
            let lasted = now.saturating_sub(began);
            // Unless some member has answered since, the console's own network may be at fault.
            if view.session.hosting == Hosting::Attached && all_silent_for(view).saturating_add(VIEW_AGE) > lasted {
                if lasted > SILENCE_GRACE / 2 {
                    self.failing_since.remove(&symptom.node);
                }
            } else if lasted >= symptom.grace {
                return Some(Noticed { at: began, text: symptom.text });
            }
        }
        None
    }

    fn node_symptom(&self, view: &ClusterView, node: &NodeView) -> Option<Symptom> {
        let id = node.id;
        let process = self.watched.get(&id)?;
        let none = Expected::default();
        let expected = self.expected.as_ref().unwrap_or(&none);
        let is_frozen = expected.frozen.contains(&id);
        let may_be_filtered = expected.is_hooked && !is_frozen && expected.targets.first() == Some(&id);
        // A filter may refuse connections, so rely on the start time if there is one.
        if may_be_filtered && process.is_some() {
            return None;
        }
        if has_died(node) {
            let state = match &node.run_state {
                RunState::Unreachable { reason, .. } | RunState::Halted { reason, .. } => reason,
                other => other.name(),
            };
            let text = format!("{id} failed ({state}){}", self.describe_origin(view, id));
            return Some(Symptom { node: Some(id), text, grace: DOWN_GRACE });
        }
        let is_silent = !node.is_running() || (node.is_stale() && view.session.hosting == Hosting::Attached);
        if !is_silent || is_frozen || may_be_filtered {
            return None;
        }
        let text = format!("{id} stopped responding to the console{}", self.describe_origin(view, id));
        Some(Symptom { node: Some(id), text, grace: SILENCE_GRACE })
    }

    /// Returns the end of a sentence about a node's failure.
    fn describe_origin(&self, view: &ClusterView, failed: NodeId) -> String {
        if let Some(expected) = self.expected.as_ref().filter(|expected| expected.is_hooked && !expected.is_undone)
            && let Some(target) = expected.restarting.iter().chain(&expected.frozen).next()
            && let Some((target, failed)) = view.node(*target).zip(view.node(failed))
            && target.is_running()
            && silent_for(target) < silent_for(failed)
        {
            return format!(
                ", while the hook's target {} still answers: check `members` and the hook in the context",
                target.id
            );
        }
        ", which is not part of the drill".to_owned()
    }

    /// These checks protect attached clusters. On a local cluster, the same symptoms harm nobody,
    /// so they count toward the drill's result instead of aborting it.
    fn cluster_symptom(&self, view: &ClusterView) -> Option<Symptom> {
        let expected = self.expected.as_ref()?;
        if view.session.hosting != Hosting::Attached || expected.is_undone {
            return None;
        }
        if let Some(fault) = view.faults.iter().find(|fault| !fault.is_ours) {
            return Some(Symptom {
                node: None,
                text: format!("another console injected `{}`", fault.text),
                grace: Duration::ZERO,
            });
        }
        let Some(leader) = majority_leader(view) else {
            if expected.loses_majority {
                return None;
            }
            let text =
                format!("there is no leader, although the fault leaves a majority ({})", diagnosis::summary(view));
            let grace = (election_timeout(view)? * ELECTION_TIMEOUTS).max(2 * SILENCE_GRACE);
            return Some(Symptom { node: None, text, grace });
        };
        for node in self.watched.keys().filter_map(|id| view.node(*id)) {
            let is_spared = !expected.targets.contains(&leader.id) && !expected.targets.contains(&node.id);
            let is_silent = matches!(diagnosis::presence(view, node), Presence::Silent { .. });
            if is_spared && is_silent && !view.is_parted_by_rule(leader.id, node.id) {
                let text = format!("{} stopped responding to the leader, which is not part of the drill", node.id);
                return Some(Symptom { node: Some(node.id), text, grace: SILENCE_GRACE });
            }
        }
        None
    }
}
