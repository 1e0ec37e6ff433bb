//! The observations that support a diagnosis or a finding, as lines of text.

use super::next_step::with_address;
use super::reason::{NodeProblem, Reason};
use crate::diagnosis::evidence::Evidence;
use crate::diagnosis::text::ASSUMED_LINKS;
use crate::model::narrate::safe;
use crate::model::topology::members::is_lost_by_peers;
use crate::model::{AlarmKind, Cause, NodeView, ReadProbe, RunState};
use crate::raft::NodeId;
use crate::util::units::{age, duration};

impl Evidence<'_> {
    /// Returns the observations that support a diagnosis.
    pub(crate) fn evidence_lines(&self, reason: &Reason) -> Vec<String> {
        let mut lines = Vec::new();
        if matches!(reason, Reason::Interrupted { .. }) {
            return lines;
        }
        if matches!(reason, Reason::FaultTolerance { spare: 1.., .. }) && self.assumes_links() {
            lines.push(ASSUMED_LINKS.to_owned());
        }
        if matches!(reason, Reason::Partitioned { .. }) {
            let ends = |(node, link): &(NodeId, NodeProblem)| link.subject(*node).members();
            lines.extend(
                self.broken_links_of_voters().iter().map(ends).filter_map(|ends| self.dial_error(ends[0], ends[1])),
            );
        }
        for (node, problem) in reason.problems() {
            lines.extend(self.evidence_of(*node, problem));
        }
        if let Reason::LeaderFlapping { handovers, .. } = reason {
            lines.extend(handovers.iter().map(|handover| format!("term {}: {handover}", handover.term)));
        }
        if self.is_overdue() && matches!(reason, Reason::NoLeader { .. } | Reason::NoLeaderUnexplained) {
            for member in self.reporting() {
                if let Some((role, term)) = member.role_name().zip(member.term) {
                    lines.push(format!("{} is a {role} in term {term}", member.id));
                }
            }
        }
        let mut distinct = Vec::new();
        for line in lines.iter().map(|line| safe(line)) {
            if !distinct.contains(&line) {
                distinct.push(line);
            }
        }
        distinct
    }

    /// The broken links between a node and members other than the leader.
    pub(super) fn other_broken_links(&self, node: NodeId, leader: NodeId) -> Vec<(NodeId, NodeId)> {
        let others = self.view.nodes.iter().map(|other| other.id).filter(|other| ![node, leader].contains(other));
        others
            .flat_map(|other| [(node, other), (other, node)])
            .filter(|(from, to)| self.is_broken(*from, *to))
            .collect()
    }

    /// Returns the texts of the alarms about a member whose kind passes `test`.
    pub(crate) fn alarms_about(&self, node: NodeId, test: impl Fn(&AlarmKind) -> bool) -> Vec<String> {
        let alarms = self.view.distinct_alarms().into_iter().filter(|alarm| alarm.about == node && test(&alarm.kind));
        alarms.map(|alarm| alarm.prefix() + &alarm.text).collect()
    }

    /// Returns the observations behind one problem of a member.
    pub(crate) fn evidence_of(&self, node: NodeId, problem: &NodeProblem) -> Vec<String> {
        let Some(member) = self.view.node(node) else { return Vec::new() };
        let mut lines = self.observations(member, problem);
        if let Some(pod) = member.pod()
            && (!self.is_reporting(member) || matches!(problem, NodeProblem::Restarts { .. }))
        {
            lines.push(pod.summary.clone());
        }
        lines.extend(self.alarms_about(node, |kind| match problem {
            NodeProblem::Reported(cause) => kind.cause() == Some(*cause),
            NodeProblem::Excluded { .. } => kind.excludes_node(),
            NodeProblem::Blocked { .. } => *kind == AlarmKind::NoConnection,
            NodeProblem::Diverged => matches!(kind, AlarmKind::Diverged { .. }),
            NodeProblem::OtherCluster => matches!(kind, AlarmKind::OtherCluster { .. }),
            _ => false,
        }));
        if let Some(alarm) = self.exclusion_alarm(node, problem).filter(|alarm| alarm.about != node) {
            lines.push(alarm.prefix() + &alarm.text);
        }
        if let NodeProblem::Late { .. } = problem {
            let late = self.view.alarms.iter().filter(|alarm| alarm.kind == AlarmKind::LateMessages);
            let own = late.filter(|alarm| alarm.node == node || alarm.about == node);
            lines.extend(own.map(|alarm| alarm.prefix() + &alarm.text));
        }
        lines
    }

    /// Quotes why a node cannot connect to a peer, if it says so.
    fn dial_error(&self, from: NodeId, to: NodeId) -> Option<String> {
        let error = self.view.node(from)?.native.as_ref()?.traffic.as_ref()?.dial_errors.get(&to)?;
        Some(format!("{from} cannot connect to {to}: {error}"))
    }

    /// Lists the sync times of the other members, because shared disks are all slow at once.
    fn syncs_of_peers(&self, node: NodeId, is_p99: bool) -> Option<String> {
        let mut values = Vec::new();
        for peer in self.reporting().filter(|peer| peer.id != node) {
            let value = if is_p99 { peer.vitals.sync.p99 } else { peer.vitals.recent_sync };
            values.extend(value.map(|value| format!("{} on {}", duration(value), peer.id)));
        }
        let measure = if is_p99 { "the sync p99 is" } else { "a sync takes" };
        (!values.is_empty()).then(|| format!("for comparison, {measure} {}", values.join(", ")))
    }

    fn observations(&self, member: &NodeView, problem: &NodeProblem) -> Vec<String> {
        let node = member.id;
        let silence = |from: NodeId, to: NodeId| {
            Some(format!("{to} has received nothing from {from} for at least {}", age(self.closed_for(from, to)?)))
        };
        let lines = match (problem, &member.run_state) {
            (NodeProblem::Halted, RunState::Halted { reason, .. }) => [Some(format!("{node} halted: {reason}")), None],
            (NodeProblem::Reported(Cause::NotReady), RunState::Unreachable { reason, .. }) => {
                let contact = if is_lost_by_peers(member) { "have lost contact" } else { "are in contact" };
                let peers = member.indirect().peers.map(|_| format!("the other members {contact} with {node}"));
                [Some(format!("{node}: {reason}")), peers]
            }
            (
                NodeProblem::NotJoined | NodeProblem::Unknown | NodeProblem::Lost | NodeProblem::Reported(_),
                RunState::Unreachable { reason, .. },
            ) => [Some(format!("{node}: {reason}")), None],
            (NodeProblem::Unreachable { silence, .. }, RunState::Unreachable { reason, .. }) => {
                let leader = self.leader().zip(*silence);
                let silent = leader.map(|(leader, silence)| {
                    format!("{} has received nothing from {node} for at least {}", leader.id, age(silence))
                });
                let lost = is_lost_by_peers(member).then(|| format!("the other members have lost contact with {node}"));
                [Some(format!("{}: {reason}", with_address(member))), silent.or(lost)]
            }
            (NodeProblem::Broken { from, to } | NodeProblem::Blocked { from, to }, _) => {
                [silence(*from, *to), self.dial_error(*from, *to)]
            }
            (NodeProblem::Isolated { leader }, _) => {
                let links =
                    [(*leader, node), (node, *leader)].into_iter().chain(self.other_broken_links(node, *leader));
                return links.flat_map(|(from, to)| [silence(from, to), self.dial_error(from, to)]).flatten().collect();
            }
            (NodeProblem::DiskStuck { .. }, _) => {
                let lag = member.commit.zip(member.applied).filter(|(commit, applied)| commit > applied).map(
                    |(commit, applied)| {
                        format!("{node} knows that entry {commit} is committed, but has stayed at entry {applied}")
                    },
                );
                [
                    lag.or_else(|| {
                        Some(format!("{node} responds, but its election timer has stopped, as it does during a sync"))
                    }),
                    None,
                ]
            }
            (NodeProblem::SlowSync { is_p99: false, .. }, _) => {
                let own = member.vitals.sync.p99.map(|p99| format!("the sync p99 of {node} is {}", duration(p99)));
                [own, self.syncs_of_peers(node, false)]
            }
            (NodeProblem::SlowSync { is_p99: true, .. }, _) => [self.syncs_of_peers(node, true), None],
            (NodeProblem::NotServing, _) => match &member.vitals.read_probe {
                Some(ReadProbe::Waiting { lasted }) => {
                    [Some(format!("a read through {node} has had no response for {}", age(*lasted))), None]
                }
                Some(ReadProbe::Failed { message: reason }) => {
                    [Some(format!("a read through {node} failed: {reason}")), None]
                }
                Some(ReadProbe::Ok) | None => [None, None],
            },
            _ => [None, None],
        };
        lines.into_iter().flatten().collect()
    }
}
