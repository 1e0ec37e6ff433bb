//! Dispatches the user's operations to the launcher and the nodes.
//!
//! Operations that change the cluster are refused until the user unlocks them with `arm`. An
//! operation is answered when it has taken effect, and not when it starts.

use std::collections::BTreeMap;
use std::time::Duration;

use super::conditions::{self, Wait};
use super::crashes::TimedCrash;
use super::pending::Goal;
use super::requests::{AddressedRequest, Replies, combine_errors, refusals};
use super::targets::{Members, not_running};
use super::{FaultDuration, Hub, REQUEST_TIMEOUT};
use crate::machine;
use crate::model::exchange::Precondition;
use crate::model::grammar::Grammar;
use crate::model::refusal::UNKNOWN_COMMANDS;
use crate::model::request::ControlRequest;
use crate::model::{
    Access, Answer, Feature, Operation, OperationId, RefusalCode, Refused, Request, RunState, SimulationOperation,
    Supported, Target, policy,
};
use crate::raft::{NodeId, format_node_ids};
use crate::session::analysis;
use crate::util::mutants::mutant;

/// The timeout for a leadership transfer. It is long because the leader measures its own deadline
/// in cluster time, which may be slowed down.
const TRANSFER_TIMEOUT: Duration = Duration::from_mins(1);

/// The state of an operation immediately after it was started.
pub(super) enum Progress {
    /// The operation is complete, with this message for the user.
    Done(String),
    /// The operation is still running, and will be answered later.
    Pending,
}

pub(super) type StartResult = Result<Progress, Refused>;

impl Hub {
    pub(super) fn execute(&mut self, request: Request) {
        let Request { id, operation, timeout, fault_ttl } = request;
        self.fault_duration = fault_ttl.map_or(self.config.fault_duration, FaultDuration::Fixed);
        let is_client = matches!(operation, Operation::Submit { .. } | Operation::Read { .. });
        if !is_client || (tracing::enabled!(tracing::Level::DEBUG) && !self.masks_values()) {
            tracing::info!(operation = %Grammar::new(self.commands()).print(&operation), "asked");
        }
        let allowed = self.check_allowed(&operation);
        // Make no forecast for an external engine. Checking a forecast against the outcome requires
        // node events, which such engines do not report.
        let view = self.publisher.latest();
        if allowed.is_ok()
            && !is_client
            && view.has(Feature::Events)
            && let Some(forecast) = self.analysis.begin_forecast(id, &view, &operation)
        {
            self.emit(forecast);
        }
        let begun = allowed.and_then(|()| self.begin(id, operation, timeout, fault_ttl));
        match begun {
            Ok(Progress::Pending) => {}
            Ok(Progress::Done(done)) => {
                self.publish();
                self.answer(id, Answer::Done(done));
            }
            Err(refused)
                if refused.code == RefusalCode::NoLeader
                    && let Some(obstacle) = self.clients.obstacle() =>
            {
                self.answer(id, obstacle.into());
            }
            Err(refused) => self.answer(id, refused.into()),
        }
    }

    fn check_allowed(&self, operation: &Operation) -> Result<(), Refused> {
        if let Supported::No(reason) = policy::support_for(operation, &self.capabilities) {
            return Err(Refused::new(RefusalCode::Unsupported, reason));
        }
        let needed = policy::required_for(operation).armed_for();
        if needed > Access::Viewer
            && let Some(refused) = self.rollback.refusal()
        {
            return Err(refused);
        }
        // Arming protects a console's user from accidents. An application's writes are its purpose.
        if self.config.is_client
            && self.config.access >= Access::Operator
            && matches!(operation, Operation::Submit { .. })
        {
            return Ok(());
        }
        if self.mode().allows(needed) {
            return Ok(());
        }
        let word = if needed == Access::Chaos { "drill" } else { "operate" };
        let reason = format!("read-only: arm first, for example `arm {word} 15m reason`");
        Err(Refused::new(RefusalCode::NotArmed, reason))
    }

    fn begin(
        &mut self,
        id: OperationId,
        operation: Operation,
        timeout: Option<Duration>,
        fault_ttl: Option<Duration>,
    ) -> StartResult {
        match operation {
            Operation::Submit { command, via } => {
                self.members().check_member(via)?;
                let clients = self.clients.clone();
                self.events.responder(id).spawn(async move { clients.submit(command, via, timeout).await });
            }
            Operation::Read { query, via, level } => {
                self.members().check_member(via)?;
                let clients = self.clients.clone();
                self.events.responder(id).spawn(async move { clients.read(query, via, level, timeout).await });
            }
            Operation::Crash(target) => {
                return mutant!("skip_crash", self.crash(id, target), Ok(Progress::Done("nothing was done".into())));
            }
            Operation::CrashFor { target, duration } => {
                // A drill measures from the moment of the crash, so it cannot wait for a new connection.
                let crash = TimedCrash { duration, awaits_reconnection: fault_ttl.is_none() };
                return self.crash_for(id, target, crash);
            }
            Operation::Restart(target) => return self.restart(id, target),
            Operation::Pause(target) => return self.pause(target, true),
            Operation::Unpause(target) => return self.pause(target, false),
            Operation::Isolate(target) => return self.isolate(id, target),
            Operation::Partition(groups) => return self.partition(id, &groups),
            Operation::Link { links, rule } => return self.set_link(id, links, rule),
            Operation::Heal => self.heal(id),
            Operation::HealLinks(links) => return self.heal_links(id, links),
            Operation::SlowDisk { node, delay } => return self.slow_disk(id, node, delay),
            Operation::FillDisk(target) => return self.fill_disk(id, target),
            Operation::FailDisk(target) => return self.fail_disk(id, target, fault_ttl),
            Operation::SkewClock { node, rate } => return self.skew_clock(id, node, rate),
            Operation::FlipByte { node, file } => return self.flip_byte(node, file),
            Operation::Snapshot(target) => return self.snapshot(id, target),
            Operation::Simulation(SimulationOperation::Campaign(node)) => return self.campaign(id, node),
            Operation::Transfer(to) => return self.transfer(id, to),
            Operation::Members(operation) => return self.change_members(id, &operation),
            Operation::Load { .. } if !self.capabilities.owns_cluster && !machine::is_default(self.commands()) => {
                return Err(Refused::new(RefusalCode::Unsupported, UNKNOWN_COMMANDS));
            }
            Operation::Load { .. } if !self.capabilities.owns_cluster && self.config.holds_users_keys => {
                let reason = "this load could overwrite keys of the cluster's users, and would leave new ones: run \
                              `raft-tui load`, which does neither";
                return Err(Refused::new(RefusalCode::Unsupported, reason));
            }
            Operation::Load { per_second, duration } => return Ok(self.start_load(id, per_second, duration)),
            Operation::LoadStop => {
                let ran = self.stop_load();
                return Ok(Progress::Done(if ran { "the load has stopped" } else { "no load was running" }.into()));
            }
            Operation::Wait { condition, timeout } => {
                self.publish();
                if let Some(refused) = conditions::impossible(condition, &self.publisher.latest()) {
                    return Err(refused);
                }
                self.pending.add_wait(Wait { id, condition, started: self.clock.now(), timeout });
                self.ask_for_reports();
            }
            Operation::Status => self.begin_status(id, None),
            Operation::Why(topic) => self.begin_status(id, Some(topic)),
            Operation::Stop => return Ok(self.set_stopped(true)),
            Operation::Resume => return Ok(self.set_stopped(false)),
            Operation::Pace(pace) => return self.set_pace(pace),
            Operation::Rules(rules) => return self.set_rules(rules),
            Operation::Arm { access, duration, reason } => return self.arm(id, access, duration, reason),
            Operation::Disarm => return Ok(self.disarm(id)),
            Operation::Simulation(SimulationOperation::Step) => self.begin_step(id),
            // A simulation handles its own operations before they reach the hub. So this cluster is
            // not simulated.
            Operation::Simulation(_) => {
                return Err(Refused::new(RefusalCode::Unsupported, "this operation requires a simulated cluster"));
            }
            // The main loop handles `Quit`.
            Operation::Quit => {}
        }
        Ok(Progress::Pending)
    }

    pub(super) fn members(&self) -> Members {
        let own = self.launcher.nodes();
        let ids = if own.is_empty() { self.nodes.ids() } else { own };
        Members::new(ids, self.nodes.leader(), &self.publisher.latest())
    }

    /// Returns a precondition for each of `nodes`. It makes a request fail if the node's state has
    /// changed. The map is empty for `Target::All`, and if no one but this console can change the
    /// cluster.
    pub(super) fn preconditions(&self, target: Target, nodes: &[NodeId]) -> BTreeMap<NodeId, Precondition> {
        let nodes = if target == Target::All || self.capabilities.owns_cluster { &[] } else { nodes };
        nodes.iter().filter_map(|node| Some((*node, self.nodes.precondition(*node)?))).collect()
    }

    /// Returns whether the console has frozen a node's process, which then answers no request.
    pub(super) fn is_frozen(&self, node: NodeId) -> bool {
        let view = self.publisher.latest();
        view.session.hosting == crate::model::Hosting::Processes
            && view.has(Feature::Control)
            && view.node(node).is_some_and(|node| node.run_state == RunState::Paused)
    }

    fn pause(&mut self, target: Target, pause: bool) -> StartResult {
        let mut nodes = self.members().targets(target)?;
        nodes.retain(|node| self.launcher.is_alive(*node));
        if nodes.is_empty() {
            return Err(not_running(target));
        }
        if let Some(processes) = self.launcher.process_control() {
            for node in &nodes {
                mutant!("skip_pause", processes.pause(*node, pause));
            }
        }
        let names = format_node_ids(&nodes);
        if pause {
            return Ok(Progress::Done(format!("{names} is frozen")));
        }
        // Nodes drop faults that are not renewed in time, which may have happened during the pause.
        self.faults.schedule_reinstall(|node| nodes.contains(&node));
        Ok(Progress::Done(format!("{names} runs again")))
    }

    /// Starts a leadership transfer. The leader replies when another node has taken over, or when
    /// its deadline expires.
    fn transfer(&mut self, id: OperationId, to: Option<NodeId>) -> StartResult {
        self.members().check_member(to)?;
        // A native leader chooses its successor itself.
        let view = self.publisher.latest();
        let to = if view.lacks(Feature::Control) { to.or_else(|| analysis::best_successor(&view)) } else { to };
        let requests: Vec<AddressedRequest> = self
            .members()
            .targets(Target::Leader)?
            .into_iter()
            .map(|leader| (leader, ControlRequest::Transfer { to }, self.nodes.precondition(leader)))
            .collect();
        let sent = self.send_all(requests, TRANSFER_TIMEOUT);
        self.spawn_then(sent, move |hub, replies: Replies| {
            let refused = refusals(&replies);
            let until = hub.clock.now() + REQUEST_TIMEOUT;
            let goal = match combine_errors(&refused) {
                _ if refused.is_empty() => Goal::Transferred(until),
                unconfirmed if unconfirmed.may_take_effect() => Goal::MaybeTransferred(until),
                refused => return hub.answer(id, refused.into()),
            };
            hub.pending.add_transition(id, replies.iter().map(|(node, _)| *node).collect(), goal);
            hub.publish();
        });
        Ok(Progress::Pending)
    }
}
