//! Explains an outage by the faults that cost the majority, whatever the members are trying meanwhile.

use super::reason::{NodeProblem, Reason};
use crate::diagnosis::evidence::Evidence;
use crate::model::NodeView;
use crate::model::topology::quorum::{Ability, Majority};
use crate::raft::NodeId;

impl Evidence<'_> {
    /// Returns the reason if no majority remains, and a fault that no console has injected has a part
    /// in that. Injected faults have reasons of their own, which quote them.
    pub(super) fn explain_lost_majority(&self) -> Option<Reason> {
        let quorum = self.quorum();
        if quorum.majority() != Majority::Lost {
            return None;
        }

        let mut problems = Vec::new();
        for node in self.view.nodes.iter().filter(|node| self.view.members.is_voter(node.id)) {
            let problem = match quorum.ability(node.id) {
                Ability::Absent => self.absence_problem(node),
                Ability::Hindered => self.disabling_cause(node.id).or_else(|| self.blocked_disk_problem(node)),
                Ability::InDoubt | Ability::Able => None,
            };
            problems.extend(problem.or_else(|| self.exclusion_problem(node.id)).map(|problem| (node.id, problem)));
        }

        // If only links are at fault, the sides say it in fewer words.
        let is_divided = self.connected_groups().len() > 1;
        if problems.is_empty() && is_divided && self.view.faults.is_empty() {
            return Some(self.explain_partition(self.view.quorum()));
        }

        problems.extend(self.broken_links_of_voters());

        // If only disks are at fault, the other reasons also say what waits for them.
        let are_all_disks = problems
            .iter()
            .all(|(_, problem)| matches!(problem, NodeProblem::Disk { .. } | NodeProblem::DiskStuck { .. }));
        if are_all_disks || problems.iter().all(|(node, problem)| self.remedy_of(*node, problem).is_some()) {
            return None;
        }
        problems.extend(self.cut_links());
        Some(if self.leader().is_some() {
            Reason::NodeBehind { problems }
        } else {
            Reason::NoViableCandidate { problems }
        })
    }

    pub(super) fn broken_links_of_voters(&self) -> Vec<(NodeId, NodeProblem)> {
        let mut links = self.broken_links(None);
        links.retain(|(node, link)| link.subject(*node).members().iter().all(|end| self.view.members.is_voter(*end)));
        links
    }

    fn absence_problem(&self, node: &NodeView) -> Option<NodeProblem> {
        self.presence_problem(node).or_else(|| self.replication_problem(self.leader()?, node.id, None))
    }
}
