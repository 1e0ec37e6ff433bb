//! Decides which member is at fault when nodes refuse each other's handshakes.
//!
//! A refusal shows that the network delivers and that both processes run. It therefore takes the
//! place of any guess about a blocked link or a slow election.

use super::reason::NodeProblem;
use crate::diagnosis::evidence::Evidence;
use crate::model::{Alarm, AlarmKind};
use crate::raft::NodeId;

impl Evidence<'_> {
    /// Returns an alarm, raised at either end, that says why two nodes refuse each other.
    pub(super) fn refusal(&self, one: NodeId, other: NodeId) -> Option<&Alarm> {
        self.view.alarms.iter().find(|alarm| {
            let is_on_link = [(one, other), (other, one)].contains(&(alarm.node, alarm.about));
            one != other && is_on_link && matches!(alarm.kind, AlarmKind::Tls | AlarmKind::Identity)
        })
    }

    fn refusing_peers(&self, node: NodeId) -> Vec<NodeId> {
        let peers = self.view.nodes.iter().map(|peer| peer.id);
        peers.filter(|peer| self.refusal(node, *peer).is_some()).collect()
    }

    /// Returns the peers whose refusals are blamed on `node`.
    ///
    /// Both ends of a failed handshake complain about each other. A leader is in the right, and only
    /// its links count. Without one, the blame goes to the end that does not report to this console
    /// either, or else to the one with more refusals. In a tie, it goes to the higher ID, so that the
    /// link is named once.
    pub(super) fn accusers(&self, node: NodeId) -> Vec<NodeId> {
        let mut peers = self.refusing_peers(node);
        if let Some(leader) = self.leader() {
            peers.retain(|peer| *peer == leader.id);
        } else {
            // If probes arrive, it is some other process with that ID which was refused.
            peers.retain(|peer| !self.delivers(node, *peer) && !self.delivers(*peer, node));
            peers.retain(|peer| self.suspicion_rank(*peer) < self.suspicion_rank(node));
        }
        peers
    }

    fn suspicion_rank(&self, node: NodeId) -> impl Ord + use<> {
        let is_reporting = self.view.node(node).is_some_and(|node| self.is_reporting(node));
        (!is_reporting, self.refusing_peers(node).len(), node)
    }

    /// Returns the kind of alarm by which the peers refuse the data directory of `node`, if they do.
    pub(super) fn refused_directory(&self, node: NodeId) -> Option<AlarmKind> {
        [AlarmKind::DataDirectory, AlarmKind::Duplicate].into_iter().find(|kind| self.has_alarm(node, kind))
    }

    /// Returns why a node cannot communicate with its peers, if an alarm explains that.
    pub(in crate::diagnosis) fn exclusion_problem(&self, node: NodeId) -> Option<NodeProblem> {
        if let Some(kind) = self.refused_directory(node) {
            let alarms = self.view.alarms.iter().filter(|alarm| alarm.about == node && alarm.kind == kind);
            let mut by: Vec<_> = alarms.map(|alarm| alarm.node).filter(|peer| *peer != node).collect();
            by.sort_unstable();
            by.dedup();
            return Some(NodeProblem::Excluded { kind, by });
        }
        let own = || self.view.alarms.iter().filter(|alarm| alarm.node == node).map(|alarm| alarm.kind.clone());
        if let Some(kind) = own().find(|kind| matches!(kind, AlarmKind::Superseded { .. })) {
            return Some(NodeProblem::Excluded { kind, by: Vec::new() });
        }
        let by = self.accusers(node);
        if let Some(alarm) = by.first().and_then(|peer| self.refusal(node, *peer)) {
            return Some(NodeProblem::Excluded { kind: alarm.kind.clone(), by });
        }
        if let Some(kind) = own().find(|kind| matches!(kind, AlarmKind::Meeting { .. })) {
            return Some(NodeProblem::Excluded { kind, by: Vec::new() });
        }
        let leader = self.leader().filter(|leader| leader.id != node)?.id;
        let mut of_leader = self.view.alarms.iter().filter(|alarm| (alarm.node, alarm.about) == (leader, node));
        let alarm = of_leader.find(|alarm| alarm.kind == AlarmKind::Address)?;
        Some(NodeProblem::Excluded { kind: alarm.kind.clone(), by: vec![leader] })
    }

    /// Returns the voters that their peers refuse.
    pub(super) fn excluded_voters(&self) -> Vec<(NodeId, NodeProblem)> {
        let voters = self.view.nodes.iter().filter(|node| self.view.members.is_voter(node.id));
        voters.filter_map(|node| Some((node.id, self.exclusion_problem(node.id)?))).collect()
    }

    /// Returns the alarm that says why `node` is excluded. The node may have raised it itself.
    pub(in crate::diagnosis) fn exclusion_alarm(&self, node: NodeId, problem: &NodeProblem) -> Option<&Alarm> {
        let NodeProblem::Excluded { kind, by } = problem else { return None };
        let about_node = self.view.distinct_alarms().into_iter().find(|it| it.about == node && it.kind == *kind);
        about_node.or_else(|| self.refusal(node, *by.first()?))
    }
}
