//! Changing the members of a cluster, step by step (paper §6, thesis 4).
//!
//! A new node is started, added as a learner, and promoted when it has the log. Each step is decided on the configuration
//! that the step before has led to, so that it acts once, whoever else changes the members at the same time.
//!
//! Kept true: an operation is answered when its last step is committed; none is taken twice.
//! Not here: what is planned and refused (`control/member_plan.rs`), how a configuration changes (`raft/membership.rs`), who starts nodes (`launch/`).

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::Hub;
use super::clients::Clients;
use super::operations::{Begun, Progress};
use crate::cluster::clock::SessionClock;
use crate::control::{Answer, ClusterView, MemberOperation, MemberPlan, OperationId, RefusalCode, Refused, narrate};
use crate::node::ClientOutcome;
use crate::raft::{ChangeRefusal, Configuration, Index, MemberChange, NodeId};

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
        let moves = |operation: &MemberOperation| matches!(operation, MemberOperation::Move { .. });
        let is_move = moves(operation) || matches!(operation, MemberOperation::Forced(forced) if moves(forced));
        if is_move && self.capabilities.is_own() {
            let why = "the nodes of this cluster are started here, which decides where they are";
            return Err(Refused::new(RefusalCode::Unsupported, why));
        }
        let mut plan = MemberPlan::of(&self.published.borrow().clone(), operation)?;
        if let (Some(new), [first, ..]) = (plan.added, plan.steps.as_mut_slice()) {
            self.start_new(new, first)?;
        }
        let (removed, done) = (plan.removed, format!("{}; {}", done(operation), plan.tolerance()));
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

    /// Starts the new node, if nodes are started here, and fills its address in.
    fn start_new(&mut self, new: NodeId, first: &mut [MemberChange]) -> Result<(), Refused> {
        let started = self.launcher.add(new).map_err(|why| Refused::new(RefusalCode::Unsupported, why))?;
        let Some(MemberChange::Add { address, .. }) = first.first_mut() else { return Ok(()) };
        match started {
            // Who starts it says where it is, whatever was typed.
            Some(known) => *address = known,
            None if address.is_empty() => {
                let why = format!(
                    "say where the others reach it, for example `member add {new} 10.0.0.{}:7001`, and start it there with \
                     `raft-tui node --join`",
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
        MemberOperation::Add { node, .. } | MemberOperation::Promote(node) => format!("{node} votes now"),
        MemberOperation::Remove(node) => format!("{node} is removed"),
        MemberOperation::Replace { old, new, .. } => format!("{new} has taken the place of {old}"),
        MemberOperation::Move { node, address } => format!("{node} is at {address} now"),
        MemberOperation::Forced(operation) => done(operation),
    }
}

async fn carry_out(
    plan: MemberPlan,
    clients: Clients,
    views: watch::Receiver<Arc<ClusterView>>,
    clock: Arc<dyn SessionClock>,
) -> Result<(), Refused> {
    let MemberPlan { steps, before: mut now, .. } = plan;
    for (number, changes) in steps.into_iter().enumerate() {
        let wanted = now.changed(&changes).map_err(|why| Refused::from(&why))?.after_joint();
        let step = Step { changes, now, wanted, is_first: number == 0 };
        now = step.take(&clients, views.clone(), &clock).await?;
    }
    Ok(())
}

/// One entry of the log, or two where voters change.
struct Step {
    changes: Vec<MemberChange>,
    now: Configuration,
    wanted: Configuration,
    is_first: bool,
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
                    return reached.unwrap_or_else(|| Err(self.not_yet(&views.borrow())));
                }
                Answer::Client { outcome: ClientOutcome::NotApplied { why }, .. } => why.into_owned(),
                Answer::Client { outcome: ClientOutcome::Unknown { why }, .. } => {
                    may_be_taken = true;
                    why.into_owned()
                }
                other => return Err(Refused::new(RefusalCode::NotReady, narrate::answer(&other))),
            };
            let is_under_way = why == ChangeRefusal::UnderWay.to_string();
            if is_under_way && self.is_first && !may_be_taken {
                return Err(Refused::new(RefusalCode::NotReady, why));
            }
            // A request times out long before a new node has a large state, and the leader goes on with it.
            let is_ours = is_under_way && may_be_taken;
            if is_ours {
                silent_until = until.min(clock.now() + SILENT_FOR);
            }
            let again_at = clock.now() + if is_ours { UNDER_WAY_AGAIN_AFTER } else { AGAIN_AFTER };
            if let Some(reached) = self.reached(&mut views, clock, again_at).await {
                return reached;
            }
            if clock.now() >= silent_until {
                let refused =
                    if is_ours { self.not_yet(&views.borrow()) } else { Refused::new(RefusalCode::NotReady, why) };
                return Err(refused);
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
                Err(_) => Some(Err(Refused::new(RefusalCode::NotRunning, "the console has ended"))),
            },
            () = clock.sleep_until(until) => None,
        }
    }

    fn not_yet(&self, view: &ClusterView) -> Refused {
        let (now, wanted) = (&view.members, &self.wanted);
        let why = format!(
            "the members are {now} and not {wanted} yet; the change may still complete: look again with `status`"
        );
        Refused::new(RefusalCode::NotReady, why)
    }

    /// Whether these members are what the step leads to, and not what somebody else has made of them.
    fn is_done(&self, now: Configuration) -> Result<Configuration, Refused> {
        let wanted = &self.wanted;
        let is_same = now.voters() == wanted.voters() && now.learners() == wanted.learners();
        if is_same && now.addresses() == wanted.addresses() {
            return Ok(now);
        }
        Err(Refused::from(&ChangeRefusal::Changed { now: now.index() }))
    }
}

/// The members by the leader's log, if they were changed by an entry after `before`, and that is complete and committed.
fn settled(view: &ClusterView, before: Index) -> Option<Configuration> {
    let status = view.leader()?.status()?;
    let members = &status.configuration;
    let is_settled = members.members_since() > before && !members.is_joint() && members.index() <= status.commit;
    is_settled.then(|| members.clone())
}
