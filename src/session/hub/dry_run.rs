//! Finds the operations of a script that would be refused, without sending anything.
//!
//! Permissions are not checked, so that a viewer can try out any operation.

use super::targets::{Members, already_running, not_running, restartable};
use super::{availability, conditions, membership};
use crate::model::projection::project;
use crate::model::{
    Capabilities, ClusterView, Links, NodeView, Operation, RefusalCode, Refused, Supported, Target, Topic, policy,
};
use crate::raft::{NodeId, TransferError};

/// A cluster as it would be after the operations checked so far.
pub(crate) struct DryRun {
    view: ClusterView,
    capabilities: Capabilities,
    /// Whether an earlier operation may have changed which nodes run and which one leads.
    is_uncertain: bool,
}

impl DryRun {
    pub(crate) fn new(view: &ClusterView, capabilities: Capabilities) -> Self {
        Self { view: view.clone(), capabilities, is_uncertain: false }
    }

    /// Moves past the next operation. Returns the reason if it is certain to be refused.
    pub(crate) fn advance(&mut self, operation: &Operation) -> Option<Refused> {
        let refused = self.check(operation).err().filter(|refused| {
            !self.is_uncertain
                || matches!(refused.code, RefusalCode::UnknownNode | RefusalCode::Unsupported | RefusalCode::Invalid)
        });
        self.is_uncertain |= matches!(operation, Operation::Wait { .. });
        if let Some(projected) = project(&self.view, operation) {
            self.view = projected;
            self.is_uncertain = true;
        }
        refused
    }

    fn check(&self, operation: &Operation) -> Result<(), Refused> {
        if let Supported::No(reason) = policy::support_for(operation, &self.capabilities) {
            return Err(Refused::new(RefusalCode::Unsupported, reason));
        }
        self.check_against_cluster(operation)
    }

    /// Checks an operation as if this console could run it.
    pub(crate) fn check_against_cluster(&self, operation: &Operation) -> Result<(), Refused> {
        let view = &self.view;
        let leader = view.leader().map(|leader| leader.id);
        let members = Members::new(view.nodes.iter().map(|node| node.id).collect(), leader, view);
        let is_down = |target: Target| {
            let is_down = |id: &NodeId| view.node(*id).is_some_and(|node| availability::is_down(&node.run_state));
            members.targets(target).map(|nodes| nodes.iter().all(is_down))
        };
        match operation {
            Operation::Submit { via, .. } | Operation::Read { via, .. } => members.check_member(*via),
            Operation::Crash(target)
            | Operation::CrashFor { target, .. }
            | Operation::Pause(target)
            | Operation::Unpause(target) => {
                if is_down(*target)? {
                    Err(not_running(*target))
                } else {
                    Ok(())
                }
            }
            Operation::Restart(target) => restartable(view, *target, members.targets(*target)?).map(drop),
            Operation::FlipByte { node, .. } => {
                let target = Target::Node(*node);
                if is_down(target)? { Ok(()) } else { Err(already_running(target)) }
            }
            Operation::Why(Topic::Link { from, to }) => members.check_links(Links::One { from: *from, to: *to }),
            Operation::Isolate(target)
            | Operation::Why(Topic::Node(target @ Target::Node(_)))
            | Operation::Snapshot(target)
            | Operation::FillDisk(target)
            | Operation::FailDisk(target)
            | Operation::SlowDisk { node: target, .. }
            | Operation::SkewClock { node: target, .. } => members.targets(*target).map(drop),
            Operation::Simulation(crate::model::SimulationOperation::Campaign(node)) => {
                members.check_member(Some(*node))
            }
            Operation::Partition(groups) => members.partition(groups).map(drop),
            Operation::Link { links, .. } | Operation::HealLinks(links) => members.check_links(*links),
            Operation::Transfer(to) => {
                members.check_member(*to)?;
                members.targets(Target::Leader)?;
                let can_take_over = |node: &NodeView| {
                    Some(node.id) != leader && view.members.is_voter(node.id) && !availability::is_down(&node.run_state)
                };
                match *to {
                    Some(to) if Some(to) == leader => Err(TransferError::LeadsAlready(to).into()),
                    Some(to) if !view.members.is_voter(to) => Err(TransferError::NotAVoter(to).into()),
                    Some(to) if is_down(Target::Node(to))? => Err(TransferError::NotInContact(to).into()),
                    None if !view.nodes.iter().any(can_take_over) => Err(TransferError::Nobody.into()),
                    _ => Ok(()),
                }
            }
            Operation::Members(change) => membership::plan_change(view, &self.capabilities, change).map(drop),
            Operation::Wait { condition, .. } => conditions::impossible(*condition, view).map_or(Ok(()), Err),
            Operation::Heal
            | Operation::Load { .. }
            | Operation::LoadStop
            | Operation::Status
            | Operation::Why(_)
            | Operation::Stop
            | Operation::Resume
            | Operation::Rules(_)
            | Operation::Pace(_)
            | Operation::Arm { .. }
            | Operation::Disarm
            | Operation::Simulation(_)
            | Operation::Quit => Ok(()),
        }
    }
}
