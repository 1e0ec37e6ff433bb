//! Ranks and describes the problems reported by external Raft implementations.

use super::next_step::NextStep;
use super::reason::NodeProblem;
use crate::diagnosis::evidence::Evidence;
use crate::model::{AlarmKind, Cause, ConnectFailure, NodeView, Repair, steps};
use crate::raft::NodeId;

impl Evidence<'_> {
    /// Returns the problems reported in a member's API responses.
    pub(crate) fn causes(&self, node: &NodeView) -> Vec<Cause> {
        if let Some(ConnectFailure::Reported(cause)) = node.failure() {
            return vec![cause];
        }
        // A member also reports `Disconnected` when all its peers are gone. Ignore the alarm in
        // that case, because the problem is with the peers.
        let is_survivor = || self.view.nodes.len() > 1 && self.reporting().all(|other| other.id == node.id);
        let mut causes = Vec::new();
        for alarm in self.view.alarms.iter().filter(|alarm| alarm.about == node.id) {
            match alarm.kind.cause() {
                Some(Cause::Disconnected) if is_survivor() => {}
                // Such reads fail in every election.
                Some(Cause::ReadsFail) if node.leader.is_none() => {}
                // Slow syncs make slow commits, and the user's threshold accepts these syncs.
                Some(Cause::SlowCommits) if self.slow_median(node).is_some() && self.slow_syncs(node).is_none() => {}
                Some(cause) if !causes.contains(&cause) => causes.push(cause),
                _ => {}
            }
        }
        causes
    }

    /// Returns the problems that the members report, keeping only those whose cause passes `test`.
    pub(crate) fn reported_problems(&self, test: impl Fn(Cause) -> bool) -> Vec<(NodeId, NodeProblem)> {
        let all = self.view.nodes.iter().flat_map(|node| self.causes(node).into_iter().map(|cause| (node.id, cause)));
        all.filter(|(_, cause)| test(*cause)).map(|(node, cause)| (node, NodeProblem::Reported(cause))).collect()
    }

    /// Returns the reported problem that prevents a member from communicating with its peers.
    pub(crate) fn disabling_cause(&self, node: NodeId) -> Option<NodeProblem> {
        self.causes(self.view.node(node)?).into_iter().find(|cause| cause.disables()).map(NodeProblem::Reported)
    }

    /// Adds the members' reported problems to `found`, skipping symptoms of problems already
    /// listed.
    pub(super) fn add_causes(&self, found: &mut Vec<(NodeId, NodeProblem)>) {
        for problem in self.reported_problems(|cause| !cause.is_secondary() && !cause.is_note()) {
            found.retain(|(node, issue)| *node != problem.0 || *issue != NodeProblem::NotServing);
            if !found.contains(&problem) {
                found.push(problem);
            }
        }
        let is_cluster_healthy = found.is_empty() && self.commit_source().is_some();
        for (node, issue) in self.reported_problems(Cause::is_secondary) {
            let is_explained = found.iter().any(|(other, _)| *other == node);
            if !is_explained && (is_cluster_healthy || issue == NodeProblem::Reported(Cause::Stuck)) {
                found.push((node, issue));
            }
        }
    }

    pub(super) fn step_for_cause(&self, cause: Cause, node: NodeId) -> NextStep {
        for alarm in self.view.alarms.iter().filter(|alarm| alarm.about == node) {
            if let AlarmKind::Signal { cause: failed, step } = &alarm.kind
                && *failed == cause
            {
                let client = self.view.engine.procedure(Repair::Client).map_or("", |client| &client.steps);
                let step = step.replace(steps::CLIENT, client);
                let step =
                    if cause.is_about_speed() { self.with_other_leader(node, &step) } else { NextStep::new(step) };
                return self.with_logs(step, &node.to_string());
            }
        }
        self.procedure(Repair::Fix(cause), node).unwrap_or_else(|| match cause {
            Cause::FallingBehind => NextStep::new(format!(
                "check the bandwidth from the leader to {node}, then the disk and CPU of {node}, or write less"
            )),
            Cause::CredentialRejected => NextStep::new(
                "give this console a valid credential: its own is wrong, has expired, was revoked or lacks permissions",
            ),
            _ => self.peer_logs_step(node),
        })
    }

    /// Returns advice for a server that is known only by its address.
    pub(crate) fn step_at(&self, cause: Cause, address: &str) -> NextStep {
        match self.procedure_at(Repair::Fix(cause), address) {
            None if matches!(cause, Cause::CredentialRejected | Cause::HandshakeError) => {
                self.logs_step(address).after("if it is listed by mistake, take it out of --endpoints. Otherwise ")
            }
            Some(step) if cause == Cause::Dropped => self.or_logs(&step, address),
            Some(step) => step,
            None => self.logs_step(address),
        }
    }

    /// Returns advice for a configured endpoint that belongs to no known member.
    pub(super) fn endpoint_step(&self) -> Option<NextStep> {
        self.view.alarms.iter().find_map(|alarm| match &alarm.kind {
            AlarmKind::Endpoint { address, cause } => Some(self.step_at(*cause, address)),
            _ => None,
        })
    }
}
