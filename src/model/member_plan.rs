//! Plans the steps of a membership change (thesis 4.1, 4.2.1).
//!
//! A change that would leave no majority of running voters is refused unless it is forced. So is one
//! that would make writes depend on a voter that cannot carry them.

use super::{Advice, ClusterView, MemberOperation, NodeView, RefusalCode, Refused, message};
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

    /// Whether a voter is running or will be started by this change.
    fn runs(&self, view: &ClusterView, voter: NodeId) -> bool {
        self.added == Some(voter) || view.node(voter).is_some_and(NodeView::is_running)
    }

    /// Returns how many voters beyond a majority can store writes. It is negative if there are too few.
    fn margin(&self, view: &ClusterView, members: &Configuration) -> isize {
        let is_able = |voter: &&NodeId| self.runs(view, **voter) && view.hindrance(**voter).is_none();
        members.voters().iter().filter(is_able).count().cast_signed() - members.majority().cast_signed()
    }

    /// Says why the members would have no working majority after this change, if that is its doing.
    ///
    /// A cluster whose disks are full has no such majority to begin with. It may still change its members,
    /// which is how it gets larger disks, as long as that does not take it further from one.
    pub(crate) fn describe_lost_majority(&self, view: &ClusterView) -> Option<String> {
        let voters = self.after.voters();
        let majority = self.after.majority();
        let running = voters.iter().filter(|voter| self.runs(view, **voter)).count();
        if running < majority {
            let count = voters.len();
            return Some(format!(
                "only {running} of the {count} voters would be running, and a majority is {majority}"
            ));
        }
        if self.margin(view, &self.after) >= self.margin(view, &self.before).min(0) {
            return None;
        }
        let (voter, hindrance) = voters.iter().find_map(|voter| Some((voter, view.hindrance(*voter)?)))?;
        Some(format!("writes would depend on {voter}, which {}", hindrance.description()))
    }

    fn check(&self, view: &ClusterView, operation: &MemberOperation) -> Result<(), Refused> {
        if self.steps.is_empty() {
            return Ok(());
        }
        let Some(problem) = self.describe_lost_majority(view) else { return Ok(()) };
        if view.leader().is_none() {
            return Err(Refused::no_leader());
        }
        let reason = if self.after.is_majority(|voter| self.runs(view, voter)) {
            message!["{problem}: repair or replace it first"]
        } else {
            let force = Advice::ConsoleCommand(format!("member force {operation}"));
            let condition = message!["if they are running but unreachable from ", Advice::ThisProgram];
            message!["{problem}: restart some first, or use ", force, " ", condition]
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
