//! Finds drills that contradict themselves, and so cannot pass on any cluster.

use super::condition::{DrillCondition, Operand};
use super::fault::StepFault;
use super::file::{LOSE_LEADER, LOSE_QUORUM};
use super::{Drill, names};
use crate::model::grammar::Grammar;
use crate::model::{ClusterView, NodeView, RunState, impact};
use crate::raft::{Configuration, NodeId, Role};
use crate::session::NODES_MAX;

/// A healthy cluster that the first of `nodes` leads, and whose election timeout outlasts any delay.
fn healthy_cluster(nodes: &[NodeId]) -> ClusterView {
    let view = |id: &NodeId| {
        let mut node = NodeView::new(*id, RunState::Running, None);
        node.role = Some(if *id == nodes[0] { Role::Leader } else { Role::Follower });
        node.vitals.election_timeout_us = Some(u64::MAX);
        node
    };
    let members = Configuration::new(nodes.iter().copied());
    ClusterView { nodes: nodes.iter().map(view).collect(), members, ..ClusterView::default() }
}

impl Drill {
    /// The entry of `never` that forbids a fault on this cluster.
    pub(super) fn prohibition(&self, view: &ClusterView, fault: &StepFault) -> Option<&str> {
        let text = fault.print(Grammar::default());
        let impact = || match fault {
            StepFault::Operation(operation) => impact::of(view, operation),
            StepFault::Overload(_) => None,
        };
        self.never.iter().map(String::as_str).find(|word| match *word {
            LOSE_QUORUM => impact().is_some_and(|impact| impact.quorum),
            LOSE_LEADER => impact().is_some_and(|impact| impact.leader),
            verb => text.split(' ').next() == Some(verb),
        })
    }

    /// The entry of `never` that forbids a fault on clusters of every size, whichever node leads.
    fn prohibition_everywhere(&self, text: &str) -> Option<&str> {
        let mut nodes: Vec<_> = (1..=NODES_MAX).map(NodeId).collect();
        let mut word = None;
        for _ in 0..NODES_MAX {
            nodes.rotate_left(1);
            let filled = names::fill(text, &nodes, names::new_node(&nodes)).ok()?;
            let fault = StepFault::parse(&filled, Grammar::default()).ok()?;
            for size in self.nodes_min as usize..=nodes.len() {
                if names::fill(text, &nodes[..size], names::new_node(&nodes)).is_ok() {
                    word = Some(self.prohibition(&healthy_cluster(&nodes[..size]), &fault)?);
                }
            }
        }
        word
    }

    /// Why the drill cannot hold on any cluster, and the text in its file that this is about.
    #[must_use]
    pub fn impossibility(&self) -> Option<(String, String)> {
        if self.steps.iter().map(|step| step.ttl_us).sum::<u64>() > self.time_box_us {
            let why = "the steps' `ttl` values add up to more than `time_box`: raise it, or shorten them";
            return Some((why.into(), "time_box".into()));
        }
        for fault in self.steps.iter().flat_map(|step| &step.faults) {
            if let Some(word) = self.prohibition_everywhere(fault) {
                return Some((format!("`{word}` in `never` forbids this fault: remove one of them"), fault.clone()));
            }
        }
        let is_impossible = |condition: &&DrillCondition| {
            let (Operand::Number(number), Some(most)) = (condition.operand, condition.maximum(NODES_MAX)) else {
                return false;
            };
            !(0..=most).any(|value| condition.comparison.holds(value.cmp(&number)))
        };
        let condition = self.conditions().find(is_impossible)?;
        Some((format!("`{condition}` can never be true, in a cluster of any size"), condition.to_string()))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_fault_that_never_always_forbids_is_a_contradiction() {
        for (never, fault, is_impossible) in [
            ("crash", "Crash follower", true),
            ("overload", "overload 5x", true),
            ("lose-leader", "isolate leader", true),
            ("lose-quorum", "crash all", true),
            ("isolate", "crash follower", false),
            ("lose-leader", "crash n1", false),
            ("lose-leader", "delay leader 1s", false),
            ("lose-quorum", "crash leader", false),
        ] {
            let text = format!(
                "[drill]\nname = 'x'\nhypothesis = 'y'\nnever = ['{never}']\n\
                 [[step]]\nfault = '{fault}'\nttl = '20s'\nexpect = ['leaders == 1']"
            );
            let found = crate::drill::file::parse(&text).unwrap().impossibility();
            assert_eq!(found.is_some(), is_impossible, "{never}, {fault}: {found:?}");
        }
    }
}
