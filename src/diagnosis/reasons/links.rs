//! Turns the state of links into the problems that a diagnosis names.

use super::reason::{NodeProblem, Reason};
use crate::diagnosis::evidence::Evidence;
use crate::model::topology::links::Reachability;
use crate::model::{ActiveFault, AlarmKind, Cause};
use crate::raft::NodeId;

impl Evidence<'_> {
    /// Returns the problem for a link that has an injected fault.
    pub(super) fn link_fault_problem(&self, from: NodeId, to: NodeId) -> Option<NodeProblem> {
        Some(NodeProblem::Link { from, to, rule: self.view.rules_on(from, to).next()? })
    }

    /// Returns `NodeProblem::Late` if messages to or from `node` are often late. Each slow link is
    /// blamed on only one of its ends: the node that has more slow links, or else the receiver,
    /// unless the sender's other links look bad too.
    pub(super) fn lateness(&self, node: NodeId) -> Option<NodeProblem> {
        let alarms = || self.view.alarms.iter().filter(|alarm| alarm.kind == AlarmKind::LateMessages);
        let count = |node: NodeId| alarms().filter(|alarm| alarm.node == node || alarm.about == node).count();
        let is_blamed_for = |sender| count(node) >= count(sender) && !self.seems_lossy(sender);
        let is_inbound = alarms().any(|alarm| alarm.node == node && is_blamed_for(alarm.about));
        let is_outbound = alarms().any(|alarm| alarm.about == node && count(node) > count(alarm.node));
        (is_inbound || is_outbound).then_some(NodeProblem::Late { is_inbound })
    }

    /// Whether a signal blames or suspects the network of `node`.
    pub(in crate::diagnosis) fn seems_lossy(&self, node: NodeId) -> bool {
        let mut suspicions = self.view.coverage.iter().flat_map(|coverage| &coverage.suspicions);
        suspicions.any(|it| (it.member, it.cause) == (node, Cause::LossyNetwork) && !it.is_faint)
            || self.view.alarms.iter().any(|it| (it.about, it.kind.cause()) == (node, Some(Cause::LossyNetwork)))
    }

    /// Returns the problem for a link that carries nothing without an injected fault.
    pub(super) fn broken_link_problem(&self, from: NodeId, to: NodeId) -> NodeProblem {
        if let Some(alarm) = self.refusal(from, to) {
            return NodeProblem::Excluded { kind: alarm.kind.clone(), by: vec![from] };
        }
        let is_polled = self.view.node(to).is_some_and(|node| node.vitals.polling.is_some());
        if is_polled { NodeProblem::Blocked { from, to } } else { NodeProblem::Broken { from, to } }
    }

    /// Returns what a node or its peers say keeps it from using its links.
    fn reported_obstacle(&self, node: NodeId) -> Option<NodeProblem> {
        self.disabling_cause(node).or_else(|| self.exclusion_problem(node))
    }

    /// Returns the broken links to or from `node`, or all broken links if `node` is `None`. Each
    /// link is paired with its receiver's ID.
    pub(super) fn broken_links(&self, node: Option<NodeId>) -> Vec<(NodeId, NodeProblem)> {
        let ids = || self.view.nodes.iter().map(|node| node.id);
        let pairs = ids().flat_map(|from| ids().map(move |to| (from, to)));
        let concerned = |from, to| from != to && node.is_none_or(|node| node == from || node == to);
        let broken = pairs.filter(|(from, to)| concerned(*from, *to) && self.is_broken(*from, *to));
        // Skip the links of a node whose silence is already explained by an alarm.
        let is_explained = |node| self.reported_obstacle(node).is_some();
        let unexplained = broken
            .filter(|(from, to)| !is_explained(*from) && !is_explained(*to) && self.refusal(*from, *to).is_none());
        unexplained.map(|(from, to)| (to, self.broken_link_problem(from, to))).collect()
    }

    /// Describes a link that an injected fault has cut.
    pub(super) fn cut_problem(&self, from: NodeId, to: NodeId) -> NodeProblem {
        let affects_an_end = |fault: &&ActiveFault| fault.nodes.contains(&from) || fault.nodes.contains(&to);
        let suspects: Vec<_> = self.view.faults.iter().filter(affects_an_end).collect();
        let fault = if let [only] = suspects[..] { Some(only.text.clone()) } else { None };
        NodeProblem::Cut { from, to, is_two_way: self.view.is_cut_by_rule(to, from), fault }
    }

    /// Diagnoses one link. Returns `None` if either node is unknown.
    pub(super) fn explain_link(&self, from: NodeId, to: NodeId) -> Option<Reason> {
        let (sender, receiver) = self.view.node(from).zip(self.view.node(to))?;
        let gone = [sender, receiver].into_iter().find_map(|node| Some((node.id, self.presence_problem(node)?)));
        let problem = if self.view.is_cut_by_rule(from, to) {
            Some((to, self.cut_problem(from, to)))
        } else if let Some(problem) = self.link_fault_problem(from, to) {
            Some((to, problem))
        } else if self.is_broken(from, to) {
            let reported = [to, from].into_iter().find_map(|end| Some((end, self.reported_obstacle(end)?)));
            Some(reported.unwrap_or_else(|| (to, self.broken_link_problem(from, to))))
        } else {
            gone
        };
        let round_trip = self.measured_link(from, to).round_trip;
        let is_unknown = receiver.vitals.polling.is_some() && self.reachability(from, to) == Reachability::Unknown;
        let open =
            if is_unknown { Reason::LinkUnknown { from, to } } else { Reason::LinkOpen { from, to, round_trip } };
        Some(problem.map_or(open, |problem| Reason::NodeBehind { problems: vec![problem] }))
    }
}
