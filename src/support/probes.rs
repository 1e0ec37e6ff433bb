//! Adds link probe measurements to test views.

use raft_tui::model::{ClusterView, LinkMeasurements, ProbeCounts, ProbeLoss};
use raft_tui::raft::NodeId;
use raft_tui::util::time::{ClusterDuration, ClusterTime};

/// Gives every link one minute of probe measurements without loss.
pub fn probe(view: &mut ClusterView) {
    let ids: Vec<_> = view.nodes.iter().map(|node| node.id).collect();
    for node in &mut view.nodes {
        node.reported_at = ClusterTime::from_secs(100);
        let probed = |peer: &NodeId| LinkMeasurements {
            peer: *peer,
            due_since: ClusterTime::from_secs(40),
            last_received: Some(ClusterTime::from_millis(99_500)),
            lost_from: ProbeLoss { lost: 0, total: 32 },
            lost_to: ProbeLoss { lost: 0, total: 32 },
            round_trip: Some(ClusterDuration::from_micros(400 + 100 * (node.id.0 + peer.0))),
            clock: None,
            counts: ProbeCounts::default(),
        };
        node.environment.links = ids.iter().filter(|id| **id != node.id).map(probed).collect();
    }
}

/// Marks the link from `from` to `to` as having delivered nothing for `for_us`.
pub fn silence(view: &mut ClusterView, from: u64, to: u64, for_us: u64) {
    let lost = ProbeLoss { lost: (for_us / 1_000_000).min(32) as u8, total: 32 };
    for (here, there) in [(to, from), (from, to)] {
        let node = view.nodes.iter_mut().find(|node| node.id == NodeId(here)).expect("the node should exist");
        let link = node
            .environment
            .links
            .iter_mut()
            .find(|link| link.peer == NodeId(there))
            .expect("the link should have probe measurements");
        if here == to {
            link.last_received = Some(ClusterTime::from_micros(100_000_000 - for_us));
            link.lost_from = lost;
        } else {
            link.lost_to = lost;
        }
    }
}
