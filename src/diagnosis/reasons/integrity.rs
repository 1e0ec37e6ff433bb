//! Detects members that hold different data or serve a second cluster. These problems take priority
//! over all other advice.

use super::next_step::NextStep;
use crate::diagnosis::evidence::Evidence;
use crate::model::{AlarmKind, Cause, ClusterView, Feature, NodeView, Repair};
use crate::raft::{NodeId, format_node_ids};

/// Which cluster has more nodes says nothing about which has the data, so this names neither.
pub(in crate::diagnosis) const SPLIT_STEP: &str = "if an endpoint is listed by mistake, take it out of --endpoints. Otherwise a server was bootstrapped, restored or \
     forced into a cluster of its own: decide which cluster has the right data; writes that only the others have go \
     out of service. Then stop the servers of the others, move their data directories aside, and join them to that cluster";

const REPLACED_STEP: &str = "if the cluster was restored or recovered, quit and attach again, and restart its clients. \
    Otherwise find out which cluster has your data before you stop any node";

impl Evidence<'_> {
    pub(crate) fn lockout_step(&self) -> Option<NextStep> {
        Some(NextStep::new(match self.view.session.lockout.as_ref()?.code {
            crate::model::RefusalCode::OtherCluster => REPLACED_STEP,
            _ => "put a token that the nodes accept into the token file of this console",
        }))
    }

    pub(in crate::diagnosis) fn has_alarm(&self, node: NodeId, kind: &AlarmKind) -> bool {
        self.view.has_alarm(node, kind)
    }

    /// Whether a member now belongs to another cluster. Returns false if it is still in contact
    /// with this cluster's leader. In that case the console just has the wrong address for it.
    pub(crate) fn is_in_other_cluster(&self, node: NodeId) -> bool {
        self.has_alarm(node, &AlarmKind::OtherCluster { is_member: true })
            && self.silence(node).is_none_or(|silence| silence > self.max_election_timeout / 2)
    }

    /// Whether `node` may have formed its own cluster after its peers rejected its data directory.
    pub(crate) fn has_formed_second_cluster(&self, node: &NodeView) -> bool {
        let is_alone =
            node.is_running() && node.status().is_some_and(|status| status.configuration.voters() == [node.id]);
        self.has_alarm(node.id, &AlarmKind::DataDirectory) && (node.is_leader() || is_alone)
    }

    pub(super) fn integrity_step(&self) -> Option<NextStep> {
        let second_cluster = || self.view.nodes.iter().find_map(|node| self.second_cluster_step(node));
        self.superseded_step().or_else(second_cluster).or_else(|| self.data_step())
    }

    pub(crate) fn second_cluster_step(&self, node: &NodeView) -> Option<NextStep> {
        let id = node.id;
        if self.is_in_other_cluster(id) {
            let neutral = if self.reporting().next().is_none() { REPLACED_STEP } else { SPLIT_STEP };
            return self.relative_step().or_else(|| Some(NextStep::new(neutral)));
        }
        // Advise replacing the member only if there is a leader to do it. If a majority has lost
        // its data, the advice is to recover the cluster instead.
        if self.leader().is_some() && self.has_formed_second_cluster(node) {
            return Some(NextStep::new(format!(
                "stop {id} and keep its data directory, which may hold writes that it acknowledged in a second cluster. Then \
                 follow \"A lost disk\" in docs/operating/backup.md"
            )));
        }
        None
    }

    /// Returns the advice while members hold different data.
    pub(crate) fn data_step(&self) -> Option<NextStep> {
        self.view.data_alarm()?;
        let absent: Vec<_> =
            self.view.nodes.iter().filter(|node| !self.is_reporting(node)).map(|node| node.id).collect();
        // Use the divergence check, not the CORRUPT alarm, to find the damaged members. The leader
        // raises that alarm, and a damaged leader may blame an intact member.
        let diverged: Vec<_> =
            self.view.nodes.iter().map(|node| node.id).filter(|node| self.has_diverged(*node)).collect();
        let replacement = |node| {
            let step = self.procedure(Repair::Fix(Cause::MissingData), node);
            step.map_or_else(|| "replace it with a new member".to_owned(), |step| step.text.into())
        };
        let text = match (&diverged[..], &absent[..]) {
            ([], []) => "remove no member until you know which data is right. If all differ, restore every member \
                         from one backup, as \"Restore a backup\" in the guide describes. To find out"
                .to_owned(),
            ([], [first, ..]) => format!(
                "if you stopped {first} for damaged data, {}. Otherwise start all members, and remove no member until \
                 you know which data is right. To find out",
                replacement(*first)
            ),
            ([first, ..], _) => format!(
                "send no clients to {}. Stop {first}, back up its data directory, {}. To confirm the difference first",
                format_node_ids(&diverged),
                replacement(*first)
            ),
        };
        let compare = self
            .reporting()
            .find(|node| !node.is_learner)
            .and_then(|node| self.procedure(Repair::CompareData, node.id));
        Some(compare.unwrap_or_else(|| NextStep::new("compare the data of all members")).after(&format!("{text}, ")))
    }
}

/// Whether the console polls an endpoint that is not a member of the cluster. Such an endpoint may
/// belong to another cluster.
pub(crate) fn endpoints_disagree(view: &ClusterView) -> bool {
    view.lacks(Feature::Membership)
        && view.alarms.iter().any(|alarm| alarm.kind == AlarmKind::OtherCluster { is_member: false })
}
