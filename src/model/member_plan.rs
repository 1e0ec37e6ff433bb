//! Plans the steps of a membership change (thesis 4.1, 4.2.1).
//!
//! A change that would leave no majority of running, connected voters is refused unless it is forced. So is one
//! that would make writes depend on a voter that cannot carry them.

use super::topology::Topology;
use super::topology::quorum::{Ability, Quorum};
use super::{Advice, ClusterView, MemberOperation, RefusalCode, Refused, message};
use crate::raft::{ChangeRefusal, Configuration, MemberChange, NodeId};

/// The steps and the result of a membership change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberPlan {
    /// The configuration changes, each of which starts after the previous one commits. The list is
    /// empty if the membership is already as requested.
    pub steps: Vec<Vec<MemberChange>>,
    /// The current configuration.
    pub before: Configuration,
    /// The members after the last step.
    pub after: Configuration,
    /// The new node, which has to be started.
    pub added: Option<NodeId>,
    /// The node that is removed permanently.
    pub removed: Option<NodeId>,
}

/// Why a change would leave no working majority.
#[derive(Clone, Copy)]
enum Obstacle {
    TooFewRunning { running: usize },
    TooFewConnected { connected: usize },
    Hindered { voter: NodeId, hindrance: &'static str },
}

impl MemberPlan {
    /// Plans a membership change. Fails if the change is invalid or too few voters would be
    /// running.
    pub(crate) fn of(view: &ClusterView, operation: &MemberOperation) -> Result<Self, Refused> {
        let plan = Self::unchecked(view, operation)?;
        if !matches!(operation, MemberOperation::Forced(_)) {
            plan.check(view, operation)?;
        }
        Ok(plan)
    }

    fn unchecked(view: &ClusterView, operation: &MemberOperation) -> Result<Self, Refused> {
        let now = view.members.after_joint();
        // Skip the steps that are already done, so that repeating an interrupted command resumes
        // it.
        let add = |node: NodeId, address: &Option<String>| {
            (!now.is_member(node)).then(|| MemberChange::Add { node, address: address.clone().unwrap_or_default() })
        };
        let promote = |node: NodeId| (!now.is_voter(node)).then_some(MemberChange::Promote(node));
        let remove = |node: NodeId| (!now.has_removed(node)).then_some(MemberChange::Remove(node));
        let (first, second) = match operation {
            MemberOperation::Add { node, learner: true, .. } if now.is_voter(*node) => {
                return Err(Refused::from(&ChangeRefusal::IsVoter(*node)));
            }
            MemberOperation::Add { node, address, learner } => {
                (add(*node, address), [promote(*node).filter(|_| !learner), None])
            }
            MemberOperation::Replace { old, new, .. } if now.is_voter(*new) && now.is_member(*old) => {
                return Err(Refused::from(&ChangeRefusal::UsedId { next: now.next_id() }));
            }
            MemberOperation::Replace { old, new, address } => (add(*new, address), [promote(*new), remove(*old)]),
            MemberOperation::Promote(node) => (promote(*node), [None, None]),
            MemberOperation::Demote(node) => {
                ((!now.learners().contains(node)).then_some(MemberChange::Demote(*node)), [None, None])
            }
            MemberOperation::Remove(node) => (remove(*node), [None, None]),
            MemberOperation::Move { node, address } => {
                let change = MemberChange::Move { node: *node, address: address.clone() };
                ((now.addresses().get(node) != Some(address)).then_some(change), [None, None])
            }
            MemberOperation::Forced(operation) => return Self::unchecked(view, operation),
        };
        let mut steps: Vec<Vec<_>> = vec![first.into_iter().collect(), second.into_iter().flatten().collect()];
        steps.retain(|step| !step.is_empty());
        let added = steps.iter().flatten().find_map(|change| match change {
            MemberChange::Add { node, .. } => Some(*node),
            _ => None,
        });
        let removed = steps.iter().flatten().find_map(|change| match change {
            MemberChange::Remove(node) => Some(*node),
            _ => None,
        });
        let before = view.members.clone();
        let after = steps.iter().try_fold(before.clone(), |before, step: &Vec<_>| {
            before.changed(step).map(|next| next.after_joint()).map_err(|reason| Refused::from(&reason))
        })?;
        let after = after.after_joint();
        Ok(Self { steps, before, after, added, removed })
    }

    /// Says why the members would have no working majority after this change, if that is its doing.
    /// A member that is in doubt counts as working.
    fn obstacle(&self, view: &ClusterView) -> Option<Obstacle> {
        let topology = Topology::of(view);
        let before = topology.quorum();
        let mut after = before.clone();
        after.change_members(self.after.clone(), self.added);

        let voters = self.after.voters();
        let majority = self.after.majority();
        let running = voters.len() - after.voters_with(Ability::Absent).len();
        if running < majority {
            return Some(Obstacle::TooFewRunning { running });
        }
        let connected = after.largest_group(voters, Ability::Hindered);
        if connected < majority {
            return Some(Obstacle::TooFewConnected { connected });
        }

        // A cluster whose disks are full has no majority to begin with. It may still change its members,
        // which is how it gets larger disks, as long as that does not take it further from one.
        let lacks = |quorum: &Quorum, members: &Configuration| {
            members.majority().saturating_sub(quorum.largest_group(members.voters(), Ability::InDoubt))
        };
        if lacks(&after, &self.after) <= lacks(&before, &self.before) {
            return None;
        }
        let voter = *after.voters_with(Ability::Hindered).first()?;
        Some(Obstacle::Hindered { voter, hindrance: topology.hindrance(view.node(voter)?)? })
    }

    fn describe(&self, obstacle: Obstacle) -> String {
        let too_few = |count: usize, state: &str| {
            let (voters, majority) = (self.after.voters().len(), self.after.majority());
            format!("only {count} of the {voters} voters would be {state}, and a majority is {majority}")
        };
        match obstacle {
            Obstacle::TooFewRunning { running } => too_few(running, "running"),
            Obstacle::TooFewConnected { connected } => too_few(connected, "connected"),
            Obstacle::Hindered { voter, hindrance } => format!("writes would depend on {voter}, which {hindrance}"),
        }
    }

    pub(crate) fn describe_lost_majority(&self, view: &ClusterView) -> Option<String> {
        self.obstacle(view).map(|obstacle| self.describe(obstacle))
    }

    /// Says why removing a member would leave no majority, if the links between the others are the reason.
    pub(crate) fn describe_missing_links(view: &ClusterView, removed: NodeId) -> Option<String> {
        let plan = Self::unchecked(view, &MemberOperation::Remove(removed)).ok()?;
        let obstacle = plan.obstacle(view)?;
        matches!(obstacle, Obstacle::TooFewConnected { .. }).then(|| plan.describe(obstacle))
    }

    fn check(&self, view: &ClusterView, operation: &MemberOperation) -> Result<(), Refused> {
        if self.steps.is_empty() {
            return Ok(());
        }
        let Some(obstacle) = self.obstacle(view) else { return Ok(()) };
        if view.known_leader().is_none() {
            return Err(Refused::no_leader());
        }

        let problem = self.describe(obstacle);
        let reason = match obstacle {
            Obstacle::Hindered { .. } => message!["{problem}: repair or replace it first"],
            Obstacle::TooFewConnected { .. } => message!["{problem}: repair their links first; ", Advice::AskWhy],
            Obstacle::TooFewRunning { .. } => {
                let force = Advice::ConsoleCommand(format!("member force {operation}"));
                message!["{problem}: restart some first, or use ", force, " if writes may stop until they are back"]
            }
        };
        Err(Refused::new(RefusalCode::NotReady, reason))
    }

    /// Describes the resulting fault tolerance, as in `4 voters tolerate 1 failure, as 3 did`.
    pub(crate) fn tolerance(&self) -> String {
        let tolerated = |members: &Configuration| members.voters().len() - members.majority();
        let before = self.before.voters().len();
        let voters = self.after.voters().len();
        let failures = tolerated(&self.after);
        let (nodes, verb) = if voters == 1 { ("voter", "tolerates") } else { ("voters", "tolerate") };
        let times = if failures == 1 { "failure" } else { "failures" };
        let is_same = before != voters && tolerated(&self.before) == failures;
        let as_before = if is_same { format!(", as {before} did") } else { String::new() };
        format!("{voters} {nodes} {verb} {failures} {times}{as_before}")
    }
}

impl From<&ChangeRefusal> for Refused {
    fn from(reason: &ChangeRefusal) -> Self {
        let code = match reason {
            ChangeRefusal::UnderWay | ChangeRefusal::Transfer | ChangeRefusal::NotReady => RefusalCode::NotReady,
            ChangeRefusal::Silent(_) | ChangeRefusal::Behind { .. } => RefusalCode::Unreachable,
            ChangeRefusal::Changed { .. } => RefusalCode::Changed,
            ChangeRefusal::NotAMember(_) => RefusalCode::UnknownNode,
            ChangeRefusal::Nothing
            | ChangeRefusal::UsedId { .. }
            | ChangeRefusal::IsVoter(_)
            | ChangeRefusal::IsLearner(_)
            | ChangeRefusal::NoVoters
            | ChangeRefusal::Address => RefusalCode::Invalid,
        };
        Self::new(code, reason.to_string())
    }
}
