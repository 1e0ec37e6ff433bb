//! Notes in the event log when the member list of a polled cluster changes. Native nodes send such
//! events themselves.

use std::collections::BTreeMap;

use crate::model::{ClusterEventKind, ClusterView, Feature};
use crate::raft::NodeId;

#[derive(Debug, Default)]
pub(crate) struct MemberChanges {
    /// Whether each member is a voter. Empty until a member list has been received.
    members: BTreeMap<NodeId, bool>,
}

impl MemberChanges {
    /// Returns an event for each change since the previous view.
    pub(crate) fn update(&mut self, view: &ClusterView) -> Vec<ClusterEventKind> {
        if view.has(Feature::Events) || !view.knows_voters() || !super::is_known(view) {
            return Vec::new();
        }
        let voters = view.members.voters().iter().map(|id| (*id, true));
        let learners = view.members.learners().iter().map(|id| (*id, false));
        let before = std::mem::replace(&mut self.members, voters.chain(learners).collect());
        // If the two lists are disjoint, there was no old list, or it was only inferred from addresses.
        if before.keys().all(|id| !self.members.contains_key(id)) {
            return Vec::new();
        }
        let mut events = Vec::new();
        for (node, votes) in &self.members {
            let change = match (before.get(node), votes) {
                (None, true) => "was added as a voter",
                (None, false) => "was added as a learner",
                (Some(false), true) => "was promoted to a voter",
                (Some(_), _) => continue,
            };
            events.push(ClusterEventKind::Note { node: *node, note: change.to_owned() });
        }
        for node in before.keys().filter(|id| !self.members.contains_key(id)) {
            events.push(ClusterEventKind::Note { node: *node, note: "was removed".to_owned() });
        }
        events
    }
}
