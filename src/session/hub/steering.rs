//! Lets a demonstration decide when things happen: it pauses the clock, and forces election
//! timeouts and snapshots.

use std::collections::BTreeMap;
use std::time::Duration;

use super::operations::{Progress, StartResult};
use super::pending::{Goal, Snapshots};
use super::requests::{Replies, combine_errors, refusals};
use super::targets::not_running;
use super::{Hub, REQUEST_TIMEOUT};
use crate::model::request::{ControlRequest, Nudge};
use crate::model::{
    ClusterEventKind, ClusterView, ElectionRules, NodeView, OperationId, Pace, RefusalCode, Refused, RunState, Target,
};
use crate::raft::{Epoch, NodeId, Role, format_node_ids};

/// How long `snapshot` waits for the snapshots to be recorded.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(30);

/// Whether each run of a node was last told to stop its clock. `None` means that it did not confirm.
pub(super) type NodeClocks = BTreeMap<NodeId, (Epoch, Option<bool>)>;

impl Hub {
    pub(super) fn set_stopped(&mut self, stopped: bool) -> Progress {
        self.stop_clock(stopped);
        let text = if stopped { "the cluster's clock is stopped" } else { "the cluster's clock runs" };
        self.emit(ClusterEventKind::Clock { message: text.into(), is_setting: true });
        Progress::Done(text.into())
    }

    /// Stops or resumes the cluster clock.
    pub(super) fn stop_clock(&mut self, stopped: bool) {
        if let Some(clock) = self.launcher.clock_control() {
            clock.set_stopped(stopped);
        }
        self.sync_node_clocks();
        if !stopped {
            self.faults.schedule_reinstall(|_| true);
        }
    }

    /// Notifies the nodes that have separate clocks whether the cluster clock is stopped. A node
    /// that has restarted is notified again.
    pub(super) fn sync_node_clocks(&mut self) {
        if !self.launcher.clock_control().is_some_and(|clock| clock.has_separate_clocks()) {
            return;
        }
        let (_, is_stopped) = self.clock.cluster_now();
        for node in self.nodes.ids() {
            let Some(epoch) = self.nodes.epoch(node).filter(|_| !self.is_frozen(node)) else { continue };
            let told = match self.node_clocks.get(&node) {
                Some((of, told)) if *of == epoch => *told,
                _ => Some(false),
            };
            if told == Some(is_stopped) {
                continue;
            }
            self.node_clocks.insert(node, (epoch, Some(is_stopped)));
            let sent = self.send_all(vec![(node, ControlRequest::SetClock { is_stopped }, None)], REQUEST_TIMEOUT);
            self.spawn_then(sent, move |hub, replies| {
                if !refusals(&replies).is_empty() {
                    hub.node_clocks.insert(node, (epoch, None));
                }
            });
        }
    }

    pub(super) fn set_pace(&mut self, pace: Pace) -> StartResult {
        if let Some(clock) = self.launcher.clock_control() {
            clock.set_pace(pace).map_err(|reason| Refused::new(RefusalCode::OutOfBounds, reason))?;
        }
        let text = format!("cluster time runs at {pace}");
        self.emit(ClusterEventKind::Clock { message: text.clone(), is_setting: true });
        Ok(Progress::Done(text))
    }

    /// Lets the election timeout of a follower expire.
    pub(super) fn campaign(&mut self, id: OperationId, node: NodeId) -> StartResult {
        self.members().check_member(Some(node))?;
        let view = self.publisher.latest();
        let Some(running) = view.node(node).filter(|it| it.is_running()) else {
            return Err(cannot_act(&view, Target::Node(node)));
        };
        let obstacle = match running.role {
            Some(Role::Leader) => Some("is the leader, so it has no election timer: choose a follower"),
            Some(Role::PreCandidate | Role::Candidate) => Some("is already campaigning"),
            _ if !view.members.is_voter(node) || running.is_quarantined() => Some("may not lead"),
            _ => None,
        };
        if let Some(obstacle) = obstacle {
            return Err(Refused::new(RefusalCode::OutOfBounds, format!("{node} {obstacle}")));
        }
        let mut done = format!("the election timeout of {node} expires{}", when(view.stopped));
        if view.rules != Some(ElectionRules::Paper)
            && let Some(leader) = running.leader.filter(|leader| view.node(*leader).is_some_and(NodeView::is_leader))
        {
            done = format!("{done}; nodes that still hear from {leader} will not support it");
        }
        self.send_and_answer(id, vec![(node, ControlRequest::Nudge(Nudge::Timeout), None)], done);
        Ok(Progress::Pending)
    }

    /// Makes the running nodes among `target` take a snapshot, and answers once they have.
    pub(super) fn snapshot(&mut self, id: OperationId, target: Target) -> StartResult {
        let view = self.publisher.latest();
        let mut nodes = self.members().targets(target)?;
        nodes.retain(|node| view.members.is_member(*node) && view.node(*node).is_some_and(NodeView::is_running));
        if nodes.is_empty() {
            return Err(cannot_act(&view, target));
        }
        let done =
            format!("a snapshot replaces the applied entries of {}{}", format_node_ids(&nodes), when(view.stopped));
        let requests = nodes.iter().map(|node| (*node, ControlRequest::Nudge(Nudge::Snapshot), None)).collect();
        if view.stopped {
            self.send_and_answer(id, requests, done);
            return Ok(Progress::Pending);
        }
        let sent = self.send_all(requests, REQUEST_TIMEOUT);
        self.spawn_then(sent, move |hub, replies: Replies| {
            let refused = refusals(&replies);
            if refused.len() == replies.len() {
                return hub.answer(id, combine_errors(&refused).into());
            }
            let done =
                if refused.is_empty() { done } else { format!("{done}; failed on {}", combine_errors(&refused)) };
            nodes.retain(|node| refused.iter().all(|(other, _)| other != node));
            let covers = nodes.iter().map(|node| view.node(*node).and_then(|node| node.applied)).collect();
            let until = hub.clock.now() + SNAPSHOT_TIMEOUT;
            hub.pending.add_transition(id, nodes, Goal::Snapshotted(Snapshots { until, covers, done }));
            hub.publish();
            hub.resolve_transitions();
        });
        Ok(Progress::Pending)
    }
}

const fn when(is_stopped: bool) -> &'static str {
    if is_stopped { " when the clock resumes" } else { "" }
}

/// Refuses a request to a node that is frozen or down.
fn cannot_act(view: &ClusterView, target: Target) -> Refused {
    match target {
        Target::Node(id) if view.node(id).is_some_and(|node| matches!(node.run_state, RunState::Paused)) => {
            Refused::new(RefusalCode::NotRunning, format!("{id} is frozen; thaw it first"))
        }
        _ => not_running(target),
    }
}
