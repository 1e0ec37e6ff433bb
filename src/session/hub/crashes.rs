//! Crashes and restarts nodes.
//!
//! The launcher kills and starts the nodes that it owns. Any other node can be restarted only while a
//! fault keeps it down, because its process then still answers on the control port.

use std::collections::BTreeMap;
use std::time::Duration;

use super::faults::FaultSpec;
use super::operations::{Progress, StartResult};
use super::pending::Goal;
use super::requests::{Replies, combine_errors, refusals, send_to_waiting};
use super::targets::{not_running, restartable};
use super::{Hub, REQUEST_TIMEOUT, availability};
use crate::model::exchange::{ControlReply, Precondition};
use crate::model::request::ControlRequest;
use crate::model::{Answer, InjectedKind, NodeView, OperationId, Refused, Target};
use crate::raft::{NodeId, format_node_ids};
use crate::session::member::ReplyResult;

/// The timeout for a node to start or to exit.
const PROCESS_TIMEOUT: Duration = Duration::from_mins(1);

/// How long a node may take to answer again after a timed crash.
const WAITING_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct TimedCrash {
    pub(super) duration: Duration,
    /// Whether the operation is complete only once the crashed nodes answer again, so that they
    /// receive whatever comes next.
    pub(super) awaits_reconnection: bool,
}

impl Hub {
    fn is_down(&self, node: NodeId) -> bool {
        self.publisher.latest().node(node).is_some_and(|view| availability::is_down(&view.run_state))
    }

    fn running_targets(&mut self, target: Target) -> Result<Vec<NodeId>, Refused> {
        self.publish();
        let mut nodes = self.members().targets(target)?;
        nodes.retain(|node| !self.is_down(*node));
        if nodes.is_empty() { Err(not_running(target)) } else { Ok(nodes) }
    }

    pub(super) fn crash(&mut self, id: OperationId, target: Target) -> StartResult {
        let nodes = self.running_targets(target)?;
        let preconditions = self.preconditions(target, &nodes);
        if let Some(processes) = self.launcher.process_control() {
            for node in &nodes {
                processes.kill(*node);
            }
            self.pending.add_transition(id, nodes, Goal::Down(self.clock.now() + PROCESS_TIMEOUT));
            self.publish();
            return Ok(Progress::Pending);
        }
        let requests = nodes.iter().map(|node| (*node, ControlRequest::Crash, preconditions.get(node).copied()));
        let sent = self.send_all(requests.collect(), REQUEST_TIMEOUT);
        self.spawn_then(sent, move |hub, replies| {
            // A node may crash before it can send its reply.
            let crashed = |answer: &ReplyResult| match answer {
                Ok(reply) => matches!(reply, ControlReply::Done(_)),
                Err(error) => error.was_sent,
            };
            let now = hub.clock.now();
            let (gone, failed): (Replies, Replies) = replies.into_iter().partition(|(_, answer)| crashed(answer));
            for (node, _) in &gone {
                hub.nodes.confirm_crash(*node, now);
            }
            let refused = combine_errors(&refusals(&failed));
            let nodes: Vec<_> = gone.iter().map(|(node, _)| *node).collect();
            match (nodes.is_empty(), failed.is_empty()) {
                (true, _) => hub.answer(id, refused.into()),
                (false, true) => {
                    hub.pending.add_transition(id, nodes, Goal::Disconnected(now + REQUEST_TIMEOUT));
                }
                (false, false) => {
                    hub.answer(id, Answer::Done(format!("{} crashed; failed on {refused}", format_node_ids(&nodes))));
                }
            }
        });
        Ok(Progress::Pending)
    }

    pub(super) fn crash_for(&mut self, id: OperationId, target: Target, crash: TimedCrash) -> StartResult {
        let nodes = self.running_targets(target)?;
        if self.capabilities.owns_cluster && !self.config.outlives_session {
            let progress = self.crash(id, target)?;
            let due = self.clock.now() + crash.duration;
            self.pending.restarts.extend(nodes.into_iter().map(|node| (node, due)));
            return Ok(progress);
        }
        let preconditions = self.preconditions(target, &nodes);
        if nodes.len() == 1 {
            self.send_timed_crashes(id, nodes, &preconditions, crash);
            return Ok(Progress::Pending);
        }
        // If one of several nodes would refuse, none should crash.
        let checks = nodes.iter().map(|node| (*node, ControlRequest::CheckReturn, None)).collect();
        self.spawn_then(self.send_all(checks, REQUEST_TIMEOUT), move |hub, replies| {
            let refused = refusals(&replies);
            if refused.is_empty() {
                return hub.send_timed_crashes(id, nodes, &preconditions, crash);
            }
            hub.answer(id, combine_errors(&refused).into());
        });
        Ok(Progress::Pending)
    }

    fn send_timed_crashes(
        &mut self,
        id: OperationId,
        nodes: Vec<NodeId>,
        preconditions: &BTreeMap<NodeId, Precondition>,
        crash: TimedCrash,
    ) {
        let duration = crash.duration;
        let mut requests = Vec::new();
        for node in &nodes {
            let spec = FaultSpec { kind: InjectedKind::TimedCrash, nodes: [*node].into(), ..FaultSpec::default() };
            let fault = self.faults.add(spec, Some(duration), self.clock.now());
            let request = ControlRequest::CrashFor { fault, ttl_ms: duration.as_millis() as u64 };
            requests.push((*node, request, preconditions.get(node).copied()));
        }
        let epochs = nodes.iter().map(|node| self.nodes.epoch(*node)).collect();
        self.spawn_then(self.send_all(requests, REQUEST_TIMEOUT), move |hub, replies| {
            let refused = refusals(&replies);
            if refused.is_empty() {
                let goal = Goal::Waiting { until: hub.clock.now() + WAITING_TIMEOUT, epochs, crash };
                return hub.pending.add_transition(id, nodes, goal);
            }
            let error = combine_errors(&refused);
            if refused.len() == nodes.len() {
                return hub.answer(id, error.into());
            }
            hub.answer(id, Answer::Done(format!("the nodes crashed, except for {error}")));
        });
    }

    pub(super) fn restart(&mut self, id: OperationId, target: Target) -> StartResult {
        let view = self.publisher.latest();
        let nodes = restartable(&view, target, self.members().targets(target)?)?;
        if nodes.is_empty() {
            return Ok(Progress::Done("all nodes are already running".into()));
        }
        self.complete_crashes(&nodes);
        let mut requests = Vec::new();
        for &node in &nodes {
            let is_held = view.node(node).is_some_and(NodeView::is_waiting);
            if !is_held && self.capabilities.owns_cluster {
                self.restart_process(node);
            } else if let Some(connection) = self.nodes.get(node).filter(|_| is_held) {
                // Just after the crash, the request has to wait for the new connection.
                let reply = send_to_waiting(&connection.handle, ControlRequest::Restart, WAITING_TIMEOUT);
                requests.push(async move { (node, reply.await) });
            }
        }
        let goal = Goal::Up(self.clock.now() + PROCESS_TIMEOUT);
        if requests.is_empty() {
            self.pending.add_transition(id, nodes, goal);
            self.publish();
            return Ok(Progress::Pending);
        }
        self.spawn_then(futures_util::future::join_all(requests), move |hub, replies| {
            let mut refused = refusals(&replies);
            // A node that starts closes its connections, so a missing reply is not a failure.
            refused.retain(|(_, refused)| !refused.may_take_effect());
            if refused.is_empty() {
                return hub.pending.add_transition(id, nodes, goal);
            }
            hub.answer(id, combine_errors(&refused).into());
        });
        Ok(Progress::Pending)
    }

    /// Restarts the launcher's nodes whose timed crashes are over.
    pub(super) fn restart_due_nodes(&mut self) {
        let now = self.clock.now();
        let due: Vec<_> = self.pending.restarts.extract_if(.., |_, due| *due <= now).map(|(node, _)| node).collect();
        self.complete_crashes(&due);
        for node in due {
            if self.is_down(node) {
                self.restart_process(node);
            }
        }
    }

    fn restart_process(&mut self, node: NodeId) {
        self.pending.restarts.remove(&node);
        let epoch = self.nodes.get(node).and_then(super::nodes::Node::last_epoch);
        if let Some(processes) = self.launcher.process_control() {
            processes.restart(node, epoch);
        }
    }
}
