//! What a change of the members leads to: its steps, and how many voters may fail then (thesis 4.1, 4.2.1).
//!
//! Kept true: nothing is planned that would leave the cluster without a majority of running voters, unless it is forced.
//! Not here: who carries it out (`session/hub/members.rs`), the words for it (`grammar/`), its picture (`tui/view/members.rs`).

use super::refusal::NO_LEADER;
use super::{ClusterView, MemberOperation, NodeView, RefusalCode, Refused};
use crate::raft::{ChangeRefusal, Configuration, MemberChange, NodeId};

/// A change of the members, decided on those of now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberPlan {
    /// Each is one change of the configuration, and begins when the one before is committed. There are none if the members are
    /// already as the operation asks.
    pub steps: Vec<Vec<MemberChange>>,
    /// The members of now.
    pub before: Configuration,
    /// The members after the last step.
    pub after: Configuration,
    /// Who is new, and has to be started.
    pub added: Option<NodeId>,
    /// Who is removed for good.
    pub removed: Option<NodeId>,
}

impl MemberPlan {
    /// What an operation leads to; refused where the members do not allow it, and where too few voters would run.
    pub fn of(view: &ClusterView, operation: &MemberOperation) -> Result<Self, Refused> {
        let plan = Self::whatever_runs(view, operation)?;
        if !matches!(operation, MemberOperation::Forced(_)) {
            plan.check(view, operation)?;
        }
        Ok(plan)
    }

    fn whatever_runs(view: &ClusterView, operation: &MemberOperation) -> Result<Self, Refused> {
        let now = view.members.after_joint();
        // Each step is left out if an earlier attempt has taken it, so that the same command continues where that one stopped.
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
            MemberOperation::Forced(operation) => return Self::whatever_runs(view, operation),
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
            before.changed(step).map(|next| next.after_joint()).map_err(|why| Refused::from(&why))
        })?;
        let after = after.after_joint();
        Ok(Self { steps, before, after, added, removed })
    }

    /// Whether a voter runs when the change is made, as far as this console sees it.
    #[must_use]
    pub fn runs(&self, view: &ClusterView, voter: NodeId) -> bool {
        self.added == Some(voter) || view.node(voter).is_some_and(NodeView::is_running)
    }

    fn check(&self, view: &ClusterView, operation: &MemberOperation) -> Result<(), Refused> {
        let runs = |voter: NodeId| self.runs(view, voter);
        if self.steps.is_empty() || self.after.is_majority(runs) {
            return Ok(());
        }
        if view.leader().is_none() {
            return Err(Refused::new(RefusalCode::NoLeader, NO_LEADER));
        }
        let running = self.after.voters().iter().filter(|voter| runs(**voter)).count();
        let (voters, majority) = (self.after.voters().len(), self.after.majority());
        let why = format!(
            "only {running} of the {voters} voters would be running, and a majority is {majority}: restart \
             some first, or use `member force {operation}` if they are running but unreachable from this \
             console"
        );
        Err(Refused::new(RefusalCode::NotReady, why))
    }

    /// What the number of voters means: `4 voters tolerate 1 failure, as 3 did`.
    #[must_use]
    pub fn tolerance(&self) -> String {
        let tolerated = |members: &Configuration| members.voters().len() - members.majority();
        let (before, voters, failures) =
            (self.before.voters().len(), self.after.voters().len(), tolerated(&self.after));
        let (nodes, verb) = if voters == 1 { ("voter", "tolerates") } else { ("voters", "tolerate") };
        let times = if failures == 1 { "failure" } else { "failures" };
        let is_same = before != voters && tolerated(&self.before) == failures;
        let as_before = if is_same { format!(", as {before} did") } else { String::new() };
        format!("{voters} {nodes} {verb} {failures} {times}{as_before}")
    }
}

impl From<&ChangeRefusal> for Refused {
    fn from(why: &ChangeRefusal) -> Self {
        let code = match why {
            ChangeRefusal::UnderWay | ChangeRefusal::Transfer | ChangeRefusal::NotReady => RefusalCode::NotReady,
            ChangeRefusal::Silent(_) | ChangeRefusal::Behind { .. } | ChangeRefusal::Unread(_) => {
                RefusalCode::Unreachable
            }
            ChangeRefusal::Changed { .. } => RefusalCode::Changed,
            ChangeRefusal::NotAMember(_) => RefusalCode::UnknownNode,
            ChangeRefusal::Nothing
            | ChangeRefusal::UsedId { .. }
            | ChangeRefusal::IsVoter(_)
            | ChangeRefusal::IsLearner(_)
            | ChangeRefusal::NoVoters
            | ChangeRefusal::Address => RefusalCode::Invalid,
        };
        Self::new(code, why.to_string())
    }
}
