//! Answers whether an operation may go ahead: yes, no or unknown.
//!
//! A forecast says what follows from the faults that have shown. A yes also needs new evidence for
//! each member and link of some majority that remains.

use super::diagnose::diagnose;
use super::evidence::Evidence;
use super::forecast::{forecast, without_effect};
use super::obstacles::Obstacle;
use crate::model::topology::quorum::{Ability, Majority, Quorum};
use crate::model::{ClusterView, ExpectedWrites, Forecast, Operation, RefusalCode, Refused, Target, impact};
use crate::raft::NodeId;
use crate::util::time::ClusterDuration;

/// The worst is the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Permission {
    /// Writes continue, at worst after an election.
    Yes,
    Unknown,
    /// Writes would stop, or the operation would be refused.
    No,
}

impl Permission {
    /// Returns the word in text and JSON output.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Yes => "yes",
            Self::Unknown => "unknown",
            Self::No => "no",
        }
    }
}

/// Whether an operation may go ahead, and why.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Ruling {
    pub permission: Permission,
    pub forecast: Forecast,
    /// What is in the way. It is empty for a yes.
    pub obstacles: Vec<Obstacle>,
    /// Whether a yes needs links between followers that the engine does not show.
    pub assumes_links: bool,
    /// Whether the operation stops only what takes no part anyway.
    pub stops_absent_member: bool,
    /// The other Raft groups in which the obstacles were found or, for a yes, which need an election.
    pub groups: Vec<String>,
}

impl Ruling {
    fn yes(forecast: Forecast, assumes_links: bool) -> Self {
        Self {
            permission: Permission::Yes,
            forecast,
            obstacles: Vec::new(),
            assumes_links,
            stops_absent_member: false,
            groups: Vec::new(),
        }
    }

    /// Returns a no if one of the obstacles is certain, and otherwise an unknown.
    pub(crate) fn against(mut forecast: Forecast, obstacles: Vec<Obstacle>) -> Self {
        let permission = if obstacles.iter().all(Obstacle::is_doubt) { Permission::Unknown } else { Permission::No };

        // The forecast must not promise more than the answer. What is refused changes nothing.
        if permission == Permission::Unknown {
            forecast.writes = ExpectedWrites::Unsure;
        } else if !matches!(obstacles[..], [Obstacle::Refused(_)]) {
            forecast =
                Forecast { writes: ExpectedWrites::Stop, can_lead: Vec::new(), can_commit: Vec::new(), ..forecast };
        }
        Self { permission, forecast, obstacles, assumes_links: false, stops_absent_member: false, groups: Vec::new() }
    }

    pub(crate) fn refused(view: &ClusterView, operation: &Operation, refused: Refused) -> Self {
        Self::against(without_effect(&Evidence::of(view), operation.clone()), vec![Obstacle::Refused(refused)])
    }

    /// Whether a new leader must be elected before writes resume.
    pub(crate) const fn needs_election(&self) -> bool {
        matches!(self.forecast.writes, ExpectedWrites::Wait { .. })
    }

    /// Returns the member that the operation stops, if it stops just one.
    pub(crate) const fn stopped_member(&self) -> Option<NodeId> {
        match stop_target(&self.forecast.operation) {
            Some(Target::Node(member)) => Some(member),
            _ => None,
        }
    }

    /// Returns what to do about the first obstacle. `view` is that of the session.
    pub(crate) fn first_step(&self, view: &ClusterView) -> Option<String> {
        let obstacle = self.obstacles.first()?;
        if !self.groups.is_empty() {
            let step = match obstacle {
                Obstacle::NoMajorityLeft { .. } => "give these groups three replicas, or plan for their outage",
                _ => "see what `raft-tui groups` says about these groups",
            };
            return Some(step.to_owned());
        }

        // `why` has a step for each fault that it names.
        let members = obstacle.members();
        let diagnosis = diagnose(view, None);
        let finding = match obstacle {
            Obstacle::Stalled(_) => diagnosis.findings.first(),
            _ => diagnosis
                .findings
                .iter()
                .find(|it| it.kind.impairs() && members.iter().all(|id| it.members().contains(id))),
        };
        let step = match (obstacle, finding) {
            (Obstacle::Refused(_), _) => return None,
            (Obstacle::NoMajorityLeft { .. }, _) if self.stopped_member().is_none() => return None,
            (Obstacle::NoMajorityLeft { .. }, _) => {
                "bring the cluster to three voters, or plan for an outage".to_owned()
            }
            (Obstacle::Learner(member), _) => format!("make {member} a voter, or wait until its engine does"),
            (_, Some(finding)) => finding.advice(),
            (Obstacle::Behind(member), None) => format!("wait until {member} has caught up"),
            (Obstacle::Unread(_), None) => "give this console the address of each member, in --endpoints".to_owned(),
            (_, None) => "see what `raft-tui why` says".to_owned(),
        };
        Some(step)
    }
}

/// Returns what an operation stops, if it stops members.
pub(crate) const fn stop_target(operation: &Operation) -> Option<Target> {
    match operation {
        Operation::Crash(target) | Operation::CrashFor { target, .. } | Operation::Pause(target) => Some(*target),
        _ => None,
    }
}

/// Judges an operation by what a session has seen since it began.
pub(crate) fn judge(view: &ClusterView, operation: &Operation) -> Ruling {
    judge_since(view, operation, view.watched().since_start())
}

/// Judges an operation by evidence that is no older than `since`.
pub(crate) fn judge_since(view: &ClusterView, operation: &Operation, since: ClusterDuration) -> Ruling {
    let now = Evidence::of(view);
    let leader = view.known_leader().map(|(leader, _)| leader);
    let operation = match (operation, leader) {
        (Operation::Crash(Target::Leader), Some(leader)) => Operation::Crash(Target::Node(leader)),
        _ => impact::resolve(view, operation.clone()),
    };
    let target = stop_target(&operation);
    let stopped = target.map_or_default(|target| impact::target_nodes(view, target));

    let predicted = forecast(view, &operation);
    if predicted.is_none() && target.is_none() && leader.is_some() {
        let reason = "the operation has no effect, or none that can be predicted; to ask about a restart, use `crash`";
        return Ruling::refused(view, &operation, Refused::new(RefusalCode::Invalid, reason));
    }
    let has_effect = predicted.is_some();
    let forecast = predicted.unwrap_or_else(|| without_effect(&now, operation.clone()));

    // Only a repair, or the end of a leader that is itself at fault, can bring writes back.
    let stops_leader = leader.is_some_and(|leader| stopped.contains(&leader));
    let is_blocked = view.alarms.iter().any(|alarm| alarm.kind.stops_writes());
    let may_help = has_effect && !is_blocked && (stops_leader || !impact::is_fault(&operation));
    if !may_help && let Some(obstacle) = now.obstacle_to_writes() {
        return Ruling::against(forecast, vec![obstacle]);
    }
    if !view.knows_voters() {
        return Ruling::against(forecast, vec![Obstacle::VotersUnknown]);
    }
    if target.is_some() && stopped.is_empty() {
        return Ruling::against(forecast, vec![Obstacle::WritesInDoubt]);
    }

    // Nothing is lost with a member that already takes no part.
    let is_absent = |member: &NodeId| view.node(*member).is_some_and(|node| now.is_absent(node));
    if target.is_some() && !stops_leader && stopped.iter().all(is_absent) {
        return Ruling { stops_absent_member: true, ..Ruling::yes(without_effect(&now, operation), false) };
    }

    let mut obstacles = now.obstacles(since);
    obstacles.retain(|obstacle| obstacle.members().iter().all(|member| !stopped.contains(member)));
    weigh(&now, forecast, &obstacles)
}

/// Decides whether a majority remains in spite of the obstacles.
fn weigh(now: &Evidence<'_>, forecast: Forecast, obstacles: &[Obstacle]) -> Ruling {
    let view = now.view;
    let majority_despite = |obstacles: &[Obstacle]| {
        let after = impact::quorum_after(view, &forecast.operation, &without(now.quorum(), obstacles));
        after.map_or(Majority::Remains, |quorum| quorum.majority())
    };
    let (mut doubts, mut faults): (Vec<_>, Vec<_>) = obstacles.iter().cloned().partition(Obstacle::is_doubt);

    if forecast.writes == ExpectedWrites::Stop || majority_despite(&faults) == Majority::Lost {
        // A learner that is down is no reason. One that runs would have helped as a voter.
        faults.retain(|fault| fault.members().iter().all(|member| view.members.is_voter(*member)));
        if faults.is_empty() {
            faults.extend(view.members.learners().iter().copied().map(Obstacle::Learner));
            faults.push(Obstacle::NoMajorityLeft { voters: view.members.voters().to_vec() });
        }

        // A member lags because its link is cut, and not the other way round.
        faults.sort_by_key(|fault| !matches!(fault, Obstacle::Cut { .. }));
        return Ruling::against(forecast, faults);
    }

    if forecast.writes == ExpectedWrites::Unsure || majority_despite(obstacles) != Majority::Remains {
        if doubts.is_empty() {
            doubts.push(now.obstacle_to_writes().filter(Obstacle::is_doubt).unwrap_or(Obstacle::Degraded));
        }
        return Ruling::against(forecast, doubts);
    }

    let needs_election = matches!(forecast.writes, ExpectedWrites::Wait { .. });
    Ruling::yes(forecast, needs_election && now.assumes_links())
}

/// Takes the members and links of these obstacles out of a quorum.
fn without(mut quorum: Quorum, obstacles: &[Obstacle]) -> Quorum {
    for obstacle in obstacles {
        match *obstacle {
            Obstacle::Behind(member) => quorum.impair(member, Ability::Hindered),
            Obstacle::MemberInDoubt(member) | Obstacle::Unread(member) => quorum.impair(member, Ability::InDoubt),
            Obstacle::LinkInDoubt { one, other } => quorum.cut(one, other),
            // The quorum has the other faults already.
            _ => {}
        }
    }
    quorum
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::Index;
    use crate::support::views;

    #[test]
    fn member_may_not_stop_if_the_rest_need_one_that_is_far_behind() {
        for (count, behind, is_needed) in [(3, 0, false), (3, 1, true), (5, 1, false), (5, 2, true)] {
            let mut view = views::healthy(count);
            views::change(&mut view.nodes[2], |leader| {
                for peer in leader.status.peers.iter_mut().filter(|peer| peer.id != NodeId(1)).take(behind) {
                    peer.match_index = Index(1);
                }
            });

            let ruling = judge(&view, &Operation::Crash(Target::Node(NodeId(1))));
            let is_no = ruling.permission == Permission::No;
            assert_eq!(is_no, is_needed, "{behind} of {count} behind: {:?}", ruling.obstacles);
        }
    }
}
