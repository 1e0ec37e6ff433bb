//! The guided tour for people who are new to Raft.
//!
//! The user presses the keys, and a step ends when the cluster shows the result. The tour itself
//! only selects nodes and pauses the clock.

use crate::insight::logs;
use crate::model::{ClusterView, NodeView};
use crate::raft::NodeId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TourStep {
    Leader,
    Write,
    Log,
    Crash,
    Restart,
    Partition,
    MinorityWrite,
    Heal,
    End,
}

/// The state of a tour.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tour {
    pub step: TourStep,
    /// The leader that the step is about.
    pub leader: Option<NodeId>,
    /// The value that the minority's leader accepted but could not commit.
    pub lost: Option<String>,
    /// The number of applied commands when the step began.
    applied: u64,
}

impl Tour {
    #[must_use]
    pub fn at(step: TourStep, view: &ClusterView) -> Self {
        Self { step, leader: view.leader().map(|leader| leader.id), lost: None, applied: view.clients.applied }
    }

    /// Returns the next step, if the cluster shows that this one is done.
    #[must_use]
    pub fn next(&self, view: &ClusterView) -> Option<Self> {
        let is_settled = view.leader().is_some() && logs::standouts(view).is_empty();
        let successor = view
            .leader()
            .filter(|now| Some(now.id) != self.leader && now.commit.and_then(|it| now.term_at(it)) == now.term);
        let is_cut_off = |id| !view.members.is_majority(|voter| view.are_connected(id, voter));
        let keep = |step| Self { step, ..self.clone() };
        match self.step {
            TourStep::Write if view.clients.applied > self.applied => Some(Self::at(TourStep::Log, view)),
            TourStep::Crash if successor.is_some() => Some(keep(TourStep::Restart)),
            TourStep::Restart if view.nodes.iter().all(NodeView::is_running) && (is_settled || view.load.is_some()) => {
                Some(Self::at(TourStep::Partition, view))
            }
            TourStep::Partition if self.leader.is_some_and(is_cut_off) => Some(keep(TourStep::MinorityWrite)),
            TourStep::Partition if successor.is_some() => Some(Self::at(TourStep::Partition, view)),
            TourStep::MinorityWrite if view.links.is_empty() => Some(Self::at(TourStep::Partition, view)),
            TourStep::MinorityWrite if successor.is_some() => {
                let lost = logs::conflicting_write(view).map(|(value, _)| value.to_owned());
                Some(Self { lost, ..keep(TourStep::Heal) })
            }
            TourStep::Heal if view.links.is_empty() && (is_settled || view.load.is_some()) => Some(keep(TourStep::End)),
            _ => None,
        }
    }
}
