//! Changes the cluster's membership step by step (Raft paper §6, thesis chapter 4).
//!
//! A new node is started, added as a learner, and promoted once it has caught up. Each step is
//! conditional on the configuration produced by the previous step, so it takes effect at most once
//! even if another console changes the membership concurrently. The operation is answered when its
//! last step is committed.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::Hub;
use super::clients::Clients;
use super::operations::{Progress, StartResult};
use crate::model::topology::Topology;
use crate::model::{
    Advice, Answer, Capabilities, ClusterView, Feature, MemberOperation, MemberPlan, Message, OperationId, RefusalCode,
    Refused, message, narrate,
};
use crate::node::{ClientOutcome, FailureReason};
use crate::raft::{ChangeRefusal, Configuration, Index, MemberChange, NodeId};
use crate::session::clock::SessionClock;
use crate::transport::address::is_same;

/// The timeout for one step of a membership change. It is long because a new node may need to
/// download the whole state.
const STEP_TIMEOUT: Duration = Duration::from_mins(2);

/// How long a membership change is retried while no leader is working on it. This allows time for
/// an election, or for a new node to start.
const NO_PROGRESS_TIMEOUT: Duration = Duration::from_secs(20);

/// The delay between attempts at a membership change.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The delay between requests for a membership change that the leader is already working on. The
/// delay is long because each request adds a line to the audit log.
const IN_PROGRESS_RETRY_DELAY: Duration = Duration::from_secs(5);

impl Hub {
    pub(super) fn change_members(&mut self, id: OperationId, operation: &MemberOperation) -> StartResult {
        if let MemberOperation::Remove(node) = *operation
            && self.is_outsider(node)
        {
            return Ok(self.discard(node));
        }
        let view = self.publisher.latest();
        let mut plan = plan_change(&view, &self.capabilities, operation)?;
        if let (Some(new), [first, ..]) = (plan.added, plan.steps.as_mut_slice()) {
            self.start_new(new, first)?;
            if let Some(neighbor) = Topology::of(&view).quorum().best_connected() {
                self.faults.place_beside(new, neighbor);
            }
        }
        let removed = plan.removed;
        let done = format!("{}; {}", done(operation), plan.tolerance());
        let done = if plan.steps.is_empty() { format!("nothing to change: {done}") } else { done };
        let changed = execute_plan(plan, self.clients.clone(), self.publisher.subscribe(), Arc::clone(&self.clock));
        self.spawn_then(changed, move |hub, result: Result<(), Refused>| {
            if result.is_ok()
                && let Some(removed) = removed
                && let Some(membership) = hub.launcher.membership_control()
            {
                membership.forget(removed);
            }
            hub.publish();
            hub.answer(id, result.map_or_else(Answer::from, |()| Answer::Done(done)));
        });
        Ok(Progress::Pending)
    }

    /// Returns whether the console has started `node` for a change that has not added it.
    pub(super) fn is_outsider(&self, node: NodeId) -> bool {
        self.launcher.nodes().contains(&node) && self.publisher.latest().is_outsider(node)
    }

    /// Stops a node that never joined.
    fn discard(&mut self, node: NodeId) -> Progress {
        if let Some(processes) = self.launcher.process_control() {
            processes.kill(node);
        }
        if let Some(membership) = self.launcher.membership_control() {
            membership.forget(node);
        }
        Progress::Done(format!("{node} was not a member, and is stopped"))
    }

    /// Starts the node `new` if the console manages the nodes. Stores its address in the
    /// `MemberChange::Add` at the start of `first`.
    fn start_new(&mut self, new: NodeId, first: &mut [MemberChange]) -> Result<(), Refused> {
        let started = self
            .launcher
            .membership_control()
            .map(|membership| membership.add(new))
            .transpose()
            .map_err(|reason| Refused::new(RefusalCode::Unsupported, reason))?;
        // The address that the launcher chose replaces any that the user typed.
        if let (Some(known), Some(MemberChange::Add { address, .. })) = (started, first.first_mut()) {
            *address = known;
        }
        Ok(())
    }
}

/// Plans a membership change, and checks that this session can make it.
pub(super) fn plan_change(
    view: &ClusterView,
    capabilities: &Capabilities,
    operation: &MemberOperation,
) -> Result<MemberPlan, Refused> {
    if view.lacks(Feature::Control) {
        let reason = if capabilities.owns_cluster {
            "the members of this cluster are fixed: choose their number with --nodes"
        } else {
            crate::session::member::USE_CTL_MEMBER
        };
        return Err(Refused::new(RefusalCode::Unsupported, reason));
    }
    let moves = |operation: &MemberOperation| matches!(operation, MemberOperation::Move { .. });
    let is_move = moves(operation) || matches!(operation, MemberOperation::Forced(forced) if moves(forced));
    if is_move && capabilities.owns_cluster {
        let reason =
            message![Advice::ThisProgram, " starts the nodes and assigns their addresses, so you cannot set one"];
        return Err(Refused::new(RefusalCode::Unsupported, reason));
    }
    let plan = MemberPlan::of(view, operation)?;
    if !capabilities.owns_cluster {
        check_address(view, operation)?;
        if let Some(MemberChange::Add { node, address }) = plan.steps.iter().flatten().next()
            && address.is_empty()
        {
            let reason = format!(
                "specify the new node's peer address, for example `member add {node} 10.0.0.{}:7001`, and start \
                 it on that host with `raft-tui node --join`",
                node.0
            );
            return Err(Refused::new(RefusalCode::Invalid, reason));
        }
    }
    Ok(plan)
}

/// Rejects an address that belongs to another member, and an attempt to add an existing member
/// with a different address.
fn check_address(view: &ClusterView, operation: &MemberOperation) -> Result<(), Refused> {
    let (node, address, leaving) = match operation {
        MemberOperation::Add { node, address: Some(address), .. } | MemberOperation::Move { node, address } => {
            (*node, address, None)
        }
        MemberOperation::Replace { old, new, address: Some(address) } => (*new, address, Some(*old)),
        _ => return Ok(()),
    };
    let members = &view.members;
    let reported = |member: NodeId| {
        Some(view.node(member)?.connection.as_ref()?.peer_address.as_str()).filter(|known| !known.is_empty())
    };
    let address_of = |member| members.addresses().get(&member).map(String::as_str).or_else(|| reported(member));
    let has_address = |member: &NodeId| address_of(*member).is_some_and(|known| is_same(known, address));
    let others = members.members().into_iter().filter(|member| *member != node && Some(*member) != leaving);
    if let Some(owner) = others.into_iter().find(has_address) {
        let reason = format!("{address} is the address of {owner}: each member needs its own");
        return Err(Refused::new(RefusalCode::Invalid, reason));
    }
    let is_new = !matches!(operation, MemberOperation::Move { .. });
    match address_of(node).filter(|known| is_new && members.is_member(node) && !is_same(known, address)) {
        Some(known) => {
            let next = members.next_id();
            let command = Advice::ConsoleCommand("member move".into());
            let reason =
                message!["{node} is already a member, at {known}: use ", command, ", or {next} for a new node"];
            Err(Refused::new(RefusalCode::Invalid, reason))
        }
        None => Ok(()),
    }
}

/// Returns the success message for a membership operation.
fn done(operation: &MemberOperation) -> String {
    match operation {
        MemberOperation::Add { node, learner: true, .. } | MemberOperation::Demote(node) => {
            format!("{node} is a learner now")
        }
        MemberOperation::Add { node, .. } | MemberOperation::Promote(node) => format!("{node} is a voter now"),
        MemberOperation::Remove(node) => format!("{node} is removed"),
        MemberOperation::Replace { old, new, .. } => format!("{new} has replaced {old}"),
        MemberOperation::Move { node, address } => {
            format!("the address of {node} is now {address}; `status` shows an alarm if it is unreachable there")
        }
        MemberOperation::Forced(operation) => done(operation),
    }
}

async fn execute_plan(
    plan: MemberPlan,
    clients: Clients,
    views: watch::Receiver<Arc<ClusterView>>,
    clock: Arc<dyn SessionClock>,
) -> Result<(), Refused> {
    let MemberPlan { steps, before: mut now, after, .. } = plan;
    if steps.is_empty() {
        return confirm(&after, views, &*clock).await;
    }
    for (number, changes) in steps.into_iter().enumerate() {
        let wanted = now.changed(&changes).map_err(|reason| Refused::from(&reason))?.after_joint();
        let step = Step { changes, now, wanted };
        let taken = step.execute(&clients, views.clone(), &clock).await;
        now = taken.map_err(|mut refused| {
            if number > 0 {
                refused.message.push(message!["; the new node is a learner: ", Advice::Repeat, " to continue"]);
            }
            refused
        })?;
    }
    Ok(())
}

/// Waits until a leader reports that the `wanted` membership is committed. An earlier attempt at
/// the change may still be in progress.
async fn confirm(
    wanted: &Configuration,
    mut views: watch::Receiver<Arc<ClusterView>>,
    clock: &dyn SessionClock,
) -> Result<(), Refused> {
    let is_reached = |view: &Arc<ClusterView>| committed(view).is_some_and(|now| has_same_members(now, wanted));
    tokio::select! {
        biased;
        true = async { views.wait_for(is_reached).await.is_ok() } => Ok(()),
        () = clock.sleep_until(clock.now() + NO_PROGRESS_TIMEOUT) => {
            let state = format!("no leader has confirmed yet that the members are {wanted}");
            Err(Refused::unknown(message!["{state}; see ", Advice::Status]))
        }
    }
}

fn has_same_members(one: &Configuration, other: &Configuration) -> bool {
    (one.voters(), one.learners(), one.addresses()) == (other.voters(), other.learners(), other.addresses())
}

/// One step of a membership change. It takes one log entry, or two if the voters change.
struct Step {
    changes: Vec<MemberChange>,
    now: Configuration,
    wanted: Configuration,
}

impl Step {
    /// Requests the membership change until it commits or fails.
    ///
    /// A leader crash may lose the change, so the request is repeated to the next leader. It is
    /// conditional on the current configuration, and so cannot be applied twice.
    async fn execute(
        &self,
        clients: &Clients,
        mut views: watch::Receiver<Arc<ClusterView>>,
        clock: &Arc<dyn SessionClock>,
    ) -> Result<Configuration, Refused> {
        let until = clock.now() + STEP_TIMEOUT;
        let mut progress_deadline = clock.now() + NO_PROGRESS_TIMEOUT;
        let mut maybe_applied = false;
        loop {
            let answer = clients.change_members(self.changes.clone(), self.now.index()).await;
            let reason = match answer {
                Answer::Client { outcome: ClientOutcome::Applied { .. }, .. } => {
                    let reached = self.wait_for_change(&mut views, clock, until).await;
                    let reached = reached.unwrap_or_else(|| Err(self.timeout_error(&views.borrow())));
                    return reached.map_err(|refused| Refused::unknown(refused.message));
                }
                Answer::Client { outcome: ClientOutcome::NotApplied { reason }, .. } => reason,
                Answer::Client { outcome: ClientOutcome::Unknown { reason }, .. } => {
                    maybe_applied = true;
                    reason
                }
                other => return Err(failure(narrate::describe_answer(&other).into(), maybe_applied)),
            };
            if reason.code() == Some(RefusalCode::OtherCluster) {
                let code = if maybe_applied { RefusalCode::TimedOut } else { RefusalCode::OtherCluster };
                return Err(Refused::new(code, reason.message()));
            }
            let is_in_progress = reason == FailureReason::ChangeInProgress;
            let reason = reason.message();
            // The leader may report that a change is already in progress. If we are promoting a
            // node, that change may be our own, from an earlier attempt that was interrupted.
            maybe_applied |=
                is_in_progress && self.changes.iter().any(|change| matches!(change, MemberChange::Promote(_)));
            if is_in_progress && !maybe_applied {
                return Err(Refused::new(RefusalCode::NotReady, reason));
            }
            // The change in progress may be our own. Our request can time out while a new node
            // downloads a large snapshot, and the leader then carries on with the change.
            let is_ours = is_in_progress && maybe_applied;
            if is_ours {
                progress_deadline = until.min(clock.now() + NO_PROGRESS_TIMEOUT);
            }
            let retry_at = clock.now() + if is_ours { IN_PROGRESS_RETRY_DELAY } else { RETRY_DELAY };
            if let Some(reached) = self.wait_for_change(&mut views, clock, retry_at).await {
                return reached
                    .map_err(|refused| if maybe_applied { Refused::unknown(refused.message) } else { refused });
            }
            if clock.now() >= progress_deadline {
                return Err(if is_ours { self.timeout_error(&views.borrow()) } else { failure(reason, maybe_applied) });
            }
        }
    }

    /// Waits for a new membership to be committed. Returns `None` if the deadline passes first.
    async fn wait_for_change(
        &self,
        views: &mut watch::Receiver<Arc<ClusterView>>,
        clock: &Arc<dyn SessionClock>,
        until: Instant,
    ) -> Option<Result<Configuration, Refused>> {
        tokio::select! {
            biased;
            view = views.wait_for(|view| settled(view, self.now.index()).is_some()) => match view {
                Ok(view) => settled(&view, self.now.index()).map(|now| self.check_result(now)),
                Err(_) => Some(Err(Refused::new(RefusalCode::NotRunning, "the console has exited"))),
            },
            () = clock.sleep_until(until) => None,
        }
    }

    fn timeout_error(&self, view: &ClusterView) -> Refused {
        let now = &view.members;
        let wanted = &self.wanted;
        let state = format!("the members are {now} and not {wanted} yet");
        Refused::unknown(message!["{state}; the change may still complete: check with ", Advice::Status])
    }

    /// Checks that the new membership is the intended one, and not the result of a concurrent
    /// change.
    fn check_result(&self, now: Configuration) -> Result<Configuration, Refused> {
        if has_same_members(&now, &self.wanted) {
            return Ok(now);
        }
        Err(Refused::from(&ChangeRefusal::Changed { now: now.index() }))
    }
}

/// Returns the error for a failed step of a membership change. If `maybe_applied` is set, an
/// attempt may have reached a node's log, so the outcome is unknown.
fn failure(reason: Message, maybe_applied: bool) -> Refused {
    if maybe_applied {
        Refused::unknown(message![
            reason,
            "; the change may still take effect: see ",
            Advice::Status,
            ", or ",
            Advice::Repeat
        ])
    } else {
        Refused::new(RefusalCode::NotReady, reason)
    }
}

/// Returns the leader's configuration if it is committed and not a joint configuration.
fn committed(view: &ClusterView) -> Option<&Configuration> {
    let status = view.leader()?.status()?;
    Some(&status.configuration).filter(|members| !members.is_joint() && members.index() <= status.commit)
}

/// Returns the committed configuration if the membership changed after index `before`.
fn settled(view: &ClusterView, before: Index) -> Option<Configuration> {
    committed(view).filter(|members| members.members_since() > before).cloned()
}
