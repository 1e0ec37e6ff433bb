//! Changing the members of a cluster, step by step (paper §6, thesis 4).
//!
//! A new node is started, added as a learner, and promoted when it has the log. Each step is decided on the configuration
//! that the step before has led to, so that it acts once, whoever else changes the members at the same time.
//!
//! Kept true: an operation is answered when its last step is committed; none is taken twice.
//! Not here: what is planned and refused (`model/member_plan.rs`), how a configuration changes (`raft/membership.rs`), who starts nodes (`launcher.rs`).

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::Hub;
use super::clients::Clients;
use super::operations::{Begun, Progress};
use crate::model::{Answer, ClusterView, MemberOperation, MemberPlan, OperationId, RefusalCode, Refused, narrate};
use crate::node::{ClientOutcome, FailureReason};
use crate::raft::{ChangeRefusal, Configuration, Index, MemberChange, NodeId};
use crate::session::clock::SessionClock;
use crate::transport::address::is_same;

/// How long a step may take: a new node may need the whole state.
const STEP_WITHIN: Duration = Duration::from_mins(2);

/// How long a step is asked for again while nobody works on it: a leader may have to be elected, a new node to be started.
const SILENT_FOR: Duration = Duration::from_secs(20);

/// Time between two attempts.
const AGAIN_AFTER: Duration = Duration::from_millis(200);

/// The same while the leader works on the step. Each attempt is a line in its audit log.
const UNDER_WAY_AGAIN_AFTER: Duration = Duration::from_secs(5);

impl Hub {
    pub(super) fn change_members(&mut self, id: OperationId, operation: &MemberOperation) -> Begun {
        if self.published.borrow().is_polled() {
            let why = if self.capabilities.is_own {
                "the members of this cluster are fixed: choose their number with --nodes"
            } else {
                crate::session::member::MEMBERS_BY_CTL
            };
            return Err(Refused::new(RefusalCode::Unsupported, why));
        }
        let moves = |operation: &MemberOperation| matches!(operation, MemberOperation::Move { .. });
        let is_move = moves(operation) || matches!(operation, MemberOperation::Forced(forced) if moves(forced));
        if is_move && self.capabilities.is_own {
            let why = "this console starts the nodes and assigns their addresses, so you cannot set one";
            return Err(Refused::new(RefusalCode::Unsupported, why));
        }
        let mut plan = MemberPlan::of(&self.published.borrow().clone(), operation)?;
        if !self.capabilities.is_own {
            self.check_address(operation, &plan.before)?;
        }
        if let (Some(new), [first, ..]) = (plan.added, plan.steps.as_mut_slice()) {
            self.start_new(new, first)?;
        }
        let (removed, done) = (plan.removed, format!("{}; {}", done(operation), plan.tolerance()));
        let done = if plan.steps.is_empty() { format!("nothing to change: {done}") } else { done };
        let changed = carry_out(plan, self.clients.clone(), self.published.subscribe(), Arc::clone(&self.clock));
        self.later(changed, move |hub, result: Result<(), Refused>| {
            if let (Ok(()), Some(removed)) = (&result, removed) {
                hub.launcher.forget(removed);
            }
            hub.publish();
            hub.answer(id, result.map_or_else(Answer::from, |()| Answer::Done(done)));
        });
        Ok(Progress::Later)
    }

    /// Refuses an address that another member has, and a repeated `add` that names another address than the first.
    fn check_address(&self, operation: &MemberOperation, members: &Configuration) -> Result<(), Refused> {
        let (node, address, leaving) = match operation {
            MemberOperation::Add { node, address: Some(address), .. } | MemberOperation::Move { node, address } => {
                (*node, address, None)
            }
            MemberOperation::Replace { old, new, address: Some(address) } => (*new, address, Some(*old)),
            _ => return Ok(()),
        };
        let address_of =
            |member| members.addresses().get(&member).map(String::as_str).or_else(|| self.nodes.peer_address(member));
        let has_it = |member: &NodeId| address_of(*member).is_some_and(|known| is_same(known, address));
        let others = members.members().into_iter().filter(|member| *member != node && Some(*member) != leaving);
        if let Some(owner) = others.into_iter().find(has_it) {
            let why = format!("{address} is the address of {owner}: each member needs its own");
            return Err(Refused::new(RefusalCode::Invalid, why));
        }
        let is_new = !matches!(operation, MemberOperation::Move { .. });
        match address_of(node).filter(|known| is_new && members.is_member(node) && !is_same(known, address)) {
            Some(known) => {
                let next = members.next_id();
                let why =
                    format!("{node} is already a member, at {known}: use `member move`, or {next} for a new node");
                Err(Refused::new(RefusalCode::Invalid, why))
            }
            None => Ok(()),
        }
    }

    /// Starts the new node, if nodes are started here, and fills its address in.
    fn start_new(&mut self, new: NodeId, first: &mut [MemberChange]) -> Result<(), Refused> {
        let started = self.launcher.add(new).map_err(|why| Refused::new(RefusalCode::Unsupported, why))?;
        let Some(MemberChange::Add { address, .. }) = first.first_mut() else { return Ok(()) };
        match started {
            // Who starts it says where it is, whatever was typed.
            Some(known) => *address = known,
            None if address.is_empty() => {
                let why = format!(
                    "specify the new node's peer address, for example `member add {new} 10.0.0.{}:7001`, and start \
                     it on that host with `raft-tui node --join`",
                    new.0
                );
                return Err(Refused::new(RefusalCode::Invalid, why));
            }
            None => {}
        }
        Ok(())
    }
}

/// What holds when an operation is done.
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

async fn carry_out(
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
        let wanted = now.changed(&changes).map_err(|why| Refused::from(&why))?.after_joint();
        let step = Step { changes, now, wanted };
        let advice =
            if number == 0 { "" } else { "; the new node is a learner: run the same command again to continue" };
        let taken = step.take(&clients, views.clone(), &clock).await;
        now = taken.map_err(|refused| Refused::new(refused.code, refused.why + advice))?;
    }
    Ok(())
}

/// Waits until a leader shows that these members are committed: an earlier attempt may not have finished.
async fn confirm(
    wanted: &Configuration,
    mut views: watch::Receiver<Arc<ClusterView>>,
    clock: &dyn SessionClock,
) -> Result<(), Refused> {
    let is_reached = |view: &Arc<ClusterView>| committed(view).is_some_and(|now| has_same_members(now, wanted));
    tokio::select! {
        biased;
        true = async { views.wait_for(is_reached).await.is_ok() } => Ok(()),
        () = clock.sleep_until(clock.now() + SILENT_FOR) => {
            Err(Refused::unknown(format!("no leader has confirmed yet that the members are {wanted}; see `status`")))
        }
    }
}

fn has_same_members(one: &Configuration, other: &Configuration) -> bool {
    (one.voters(), one.learners(), one.addresses()) == (other.voters(), other.learners(), other.addresses())
}

/// One entry of the log, or two where voters change.
struct Step {
    changes: Vec<MemberChange>,
    now: Configuration,
    wanted: Configuration,
}

impl Step {
    /// Asks for the step until it is taken, or certainly is not. A leader that fails may take the step with it, so the next one is
    /// asked again: the step is decided on the members of now, and so cannot be taken twice.
    async fn take(
        &self,
        clients: &Clients,
        mut views: watch::Receiver<Arc<ClusterView>>,
        clock: &Arc<dyn SessionClock>,
    ) -> Result<Configuration, Refused> {
        let (until, mut silent_until) = (clock.now() + STEP_WITHIN, clock.now() + SILENT_FOR);
        let mut may_be_taken = false;
        loop {
            let answer = clients.change_members(self.changes.clone(), self.now.index()).await;
            let why = match answer {
                Answer::Client { outcome: ClientOutcome::Applied { .. }, .. } => {
                    let reached = self.reached(&mut views, clock, until).await;
                    let reached = reached.unwrap_or_else(|| Err(self.not_yet(&views.borrow())));
                    return reached.map_err(|refused| Refused::unknown(refused.why));
                }
                Answer::Client { outcome: ClientOutcome::NotApplied { reason: why }, .. } => why,
                Answer::Client { outcome: ClientOutcome::Unknown { reason: why }, .. } => {
                    may_be_taken = true;
                    why
                }
                other => return Err(failure(narrate::answer(&other), may_be_taken)),
            };
            let is_under_way = why == FailureReason::ChangeInProgress;
            let why = why.to_string();
            // The promotion that is under way may be that of an interrupted attempt at this very step.
            may_be_taken |=
                is_under_way && self.changes.iter().any(|change| matches!(change, MemberChange::Promote(_)));
            if is_under_way && !may_be_taken {
                return Err(Refused::new(RefusalCode::NotReady, why));
            }
            // A request times out long before a new node has a large state, and the leader goes on with it.
            let is_ours = is_under_way && may_be_taken;
            if is_ours {
                silent_until = until.min(clock.now() + SILENT_FOR);
            }
            let again_at = clock.now() + if is_ours { UNDER_WAY_AGAIN_AFTER } else { AGAIN_AFTER };
            if let Some(reached) = self.reached(&mut views, clock, again_at).await {
                return reached.map_err(|refused| if may_be_taken { Refused::unknown(refused.why) } else { refused });
            }
            if clock.now() >= silent_until {
                return Err(if is_ours { self.not_yet(&views.borrow()) } else { failure(why, may_be_taken) });
            }
        }
    }

    /// Waits until the members are others than those before the step; `None` if they still are not at `until`.
    async fn reached(
        &self,
        views: &mut watch::Receiver<Arc<ClusterView>>,
        clock: &Arc<dyn SessionClock>,
        until: Instant,
    ) -> Option<Result<Configuration, Refused>> {
        tokio::select! {
            biased;
            view = views.wait_for(|view| settled(view, self.now.index()).is_some()) => match view {
                Ok(view) => settled(&view, self.now.index()).map(|now| self.is_done(now)),
                Err(_) => Some(Err(Refused::new(RefusalCode::NotRunning, "the console has exited"))),
            },
            () = clock.sleep_until(until) => None,
        }
    }

    fn not_yet(&self, view: &ClusterView) -> Refused {
        let (now, wanted) = (&view.members, &self.wanted);
        let why =
            format!("the members are {now} and not {wanted} yet; the change may still complete: check with `status`");
        Refused::unknown(why)
    }

    /// Whether these members are what the step leads to, and not what somebody else has made of them.
    fn is_done(&self, now: Configuration) -> Result<Configuration, Refused> {
        if has_same_members(&now, &self.wanted) {
            return Ok(now);
        }
        Err(Refused::from(&ChangeRefusal::Changed { now: now.index() }))
    }
}

/// Why a step has not succeeded. It counts as refused only if no attempt can have reached a log.
fn failure(why: String, may_be_taken: bool) -> Refused {
    if may_be_taken {
        Refused::unknown(format!("{why}; the change may still take effect: see `status`, or run the command again"))
    } else {
        Refused::new(RefusalCode::NotReady, why)
    }
}

/// The members by the leader's log, if their last change is complete and committed.
fn committed(view: &ClusterView) -> Option<&Configuration> {
    let status = view.leader()?.status()?;
    Some(&status.configuration).filter(|members| !members.is_joint() && members.index() <= status.commit)
}

/// The same, if they were changed by an entry after `before`.
fn settled(view: &ClusterView, before: Index) -> Option<Configuration> {
    committed(view).filter(|members| members.members_since() > before).cloned()
}
