//! Generates event log messages for polled members when a problem begins or ends, or the membership
//! changes. Native nodes send such events themselves.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;

use super::diagnose::reason::NodeProblem;
use super::evidence::Evidence;
use super::maintenance::{describe_database, is_fragmented, is_nearly_full};
use super::text::reason::describe_problems;
use crate::model::ClusterView;
use crate::raft::NodeId;

type Notes = Vec<(NodeId, String)>;

/// Tracks the problems and membership already logged, so that only changes are reported.
#[derive(Debug, Default)]
pub(crate) struct ProblemTracker {
    problems: Vec<(NodeId, NodeProblem)>,
    /// The members whose database needs attention.
    databases: BTreeSet<NodeId>,
    /// Whether each member is a voter. Empty until a member list has been received.
    members: BTreeMap<NodeId, bool>,
}

/// Whether two problems are the same, ignoring their durations.
fn is_same((node, one): &(NodeId, NodeProblem), (other_node, other): &(NodeId, NodeProblem)) -> bool {
    let is_link = matches!(one, NodeProblem::Blocked { .. });
    node == other_node && if is_link { one == other } else { discriminant(one) == discriminant(other) }
}

/// Describes a node's problem, omitting the leading node name.
fn note(prefix: &str, finding: &(NodeId, NodeProblem)) -> (NodeId, String) {
    let text = describe_problems(std::slice::from_ref(finding));
    (finding.0, format!("{prefix}{}", text.strip_prefix(&format!("{} ", finding.0)).unwrap_or(&text)))
}

impl ProblemTracker {
    /// Returns a message for each change since the previous view.
    pub(crate) fn update(&mut self, view: &ClusterView) -> Notes {
        let evidence = view.is_polled().then(|| Evidence::of(view));
        let Some(evidence) = evidence.filter(Evidence::is_known) else { return Vec::new() };
        [self.diff_members(view), self.diff_problems(&evidence), self.diff_databases(&evidence)].concat()
    }

    fn diff_members(&mut self, view: &ClusterView) -> Notes {
        if !view.knows_voters() {
            return Vec::new();
        }
        let voters = view.members.voters().iter();
        let learners = view.members.learners().iter();
        let now = voters.map(|id| (*id, true)).chain(learners.map(|id| (*id, false))).collect();
        let before = std::mem::replace(&mut self.members, now);
        // Report no changes if the old and new member lists are disjoint. In that case there was no
        // old list, or it was only inferred from addresses.
        if before.keys().all(|id| !self.members.contains_key(id)) {
            return Vec::new();
        }
        let changed = self.members.iter().filter_map(|(id, votes)| {
            let change = match (before.get(id), votes) {
                (None, true) => "was added as a voter",
                (None, false) => "was added as a learner",
                (Some(false), true) => "was promoted to a voter",
                (Some(_), _) => return None,
            };
            Some((*id, change))
        });
        let removed = before.keys().filter(|id| !self.members.contains_key(id)).map(|id| (*id, "was removed"));
        changed.chain(removed).map(|(id, change)| (id, change.to_owned())).collect()
    }

    fn diff_problems(&mut self, evidence: &Evidence<'_>) -> Notes {
        let mut now = evidence.all_problems();
        now.retain(|(_, problem)| {
            matches!(
                problem,
                NodeProblem::Blocked { .. }
                    | NodeProblem::Isolated { .. }
                    | NodeProblem::NotServing
                    | NodeProblem::DiskStuck { .. }
                    | NodeProblem::SlowSync { .. }
            )
        });
        // Report problems as resolved only in a healthy cluster, because one problem can hide
        // another.
        if now.is_empty()
            && evidence.leader().is_some()
            && super::count_up(evidence.view) == Some(evidence.view.nodes.len())
        {
            return self.problems.drain(..).map(|old| note("resolved: ", &old)).collect();
        }
        // Traffic counters and probes are slow to show a recovery. Ignore the problems of a member
        // that has only just found its leader.
        let has_just_recovered = |id: &NodeId| {
            let node = evidence.view.node(*id).filter(|node| node.leader.is_some());
            node.and_then(|node| node.vitals.in_role_us).is_some_and(|us| us < evidence.max_election_timeout_us)
        };
        // Just after a member's disk recovers, the traffic counters still show the member as
        // silent. That is not a blocked link.
        let had_stuck_disk = |id: &NodeId| {
            self.problems.iter().any(|(node, problem)| node == id && matches!(problem, NodeProblem::DiskStuck { .. }))
        };
        now.retain(|(node, problem)| match problem {
            NodeProblem::Blocked { from, to } => {
                !had_stuck_disk(from) && !has_just_recovered(from) && !has_just_recovered(to)
            }
            _ => !has_just_recovered(node),
        });
        now.retain(|new| !self.problems.iter().any(|old| is_same(old, new)));
        self.problems.extend(now.iter().cloned());
        now.iter().map(|new| note("", new)).collect()
    }

    fn diff_databases(&mut self, evidence: &Evidence<'_>) -> Notes {
        let known = evidence.reporting().filter_map(|node| Some((node.id, node.vitals.database?)));
        let changed = known.filter(|(_, database)| database.quota_bytes.is_some()).filter_map(|(id, database)| {
            let (has_changed, prefix) = if is_nearly_full(&database) || is_fragmented(&database) {
                (self.databases.insert(id), "")
            } else {
                (self.databases.remove(&id), "resolved: ")
            };
            has_changed.then(|| (id, format!("{prefix}the database {}", describe_database(&database))))
        });
        changed.collect()
    }
}
