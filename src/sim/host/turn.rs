//! Runs a node on a batch of inputs, and passes its outputs to the cluster-wide safety checker and
//! to the per-node invariant checks.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::Incarnation;
use super::{Host, Hosts, node_id};
use crate::machine::sessions::SessionRequest;
use crate::model::RefusalCode;
use crate::node::driver::HaltReason;
use crate::node::writer::Job;
use crate::node::{ClientOutcome, NodeInput, NodeOutput};
use crate::raft::{EventKind, Index, Role, Status, TICK_US, Ticket};
use crate::safety::{CheckResult, Property, violation};
use crate::sim::context::Context;
use crate::sim::coverage::Situation;
use crate::sim::events::HostTask;
use crate::sim::invariants::Turn;
use crate::storage::faults::DiskRequest;
use crate::transport::faults::Rules;

impl Host {
    /// Queues an input for the node's next batch. The input is dropped if the node is down.
    pub(in crate::sim) fn queue_input(&mut self, ctx: &mut Context<'_>, input: NodeInput) {
        let batch_us = ctx.plan.batch_us;
        let Some(incarnation) = &mut self.running else { return };
        match input {
            // Missed ticks are merged into one, rather than delivered in a burst.
            NodeInput::Tick => incarnation.tick_due = true,
            input => incarnation.inbox.push(input),
        }
        if !incarnation.paused && !incarnation.turn_scheduled {
            incarnation.turn_scheduled = true;
            let wait_us = ctx.timing.below(batch_us);
            self.schedule(ctx, wait_us, HostTask::ProcessInputs);
        }
    }

    /// Removes and returns the queued inputs. Returns `None` if the node is down or paused.
    pub(in crate::sim) fn take_queued_inputs(&mut self, ctx: &mut Context<'_>) -> Option<Vec<NodeInput>> {
        let incarnation = self.running.as_mut()?;
        incarnation.turn_scheduled = false;
        if incarnation.paused {
            return None;
        }
        let mut inputs = std::mem::take(&mut incarnation.inbox);
        if std::mem::take(&mut incarnation.tick_due) {
            inputs.push(NodeInput::Tick);
        }
        ctx.coverage.hit_if(Situation::ManyInputsInATurn, inputs.len() > 3);
        Some(inputs)
    }

    /// Runs the node on one batch of inputs and writes its trace. A panic is reported as a
    /// violation.
    pub(in crate::sim) fn run_node(
        &mut self,
        ctx: &mut Context<'_>,
        is_excluded: bool,
        inputs: impl IntoIterator<Item = NodeInput>,
        outputs: &mut Vec<NodeOutput>,
    ) -> CheckResult {
        let now_us = ctx.now_us();
        let clock_us = self.clock.now_us(ctx.now_us());
        let is_slow = self.work_us > 0;
        let uptime_us = self.clock.uptime_us(now_us);
        let timeout_us = ctx.plan.client_timeout_ticks * TICK_US;
        let free_bytes = self.free_bytes(ctx);
        let timing = &mut ctx.timing;
        let coverage = &mut ctx.coverage;
        let Some(incarnation) = &mut self.running else { return Ok(()) };
        let Incarnation { node, tracer, invariants, stamps, .. } = incarnation;
        node.set_rejected_by_peer(is_excluded);
        node.set_free_bytes(free_bytes);
        let inputs = inputs.into_iter().inspect(|input| {
            invariants.input(uptime_us, timeout_us, input);
            if let Some(situation) = Situation::of_input(input) {
                coverage.hit(situation);
            }
            if let NodeInput::InSession { ticket, request: SessionRequest::Submit { stamp, .. } } = input {
                stamps.insert(*ticket, *stamp);
            }
            if let Some(tracer) = tracer.as_mut() {
                tracer.inputs(now_us, std::slice::from_ref(input));
            }
        });
        let result = catch_unwind(AssertUnwindSafe(|| {
            let has_time = &mut || !is_slow || timing.chance(2, 3);
            node.turn_within(clock_us, inputs, has_time, &mut |output| outputs.push(output));
        }));
        if let Err(panic) = result {
            let message = panic.downcast_ref::<String>().map(String::as_str);
            let message =
                message.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic without a message");
            return violation(Property::Assertion, || format!("{}: {message}", self.id));
        }
        incarnation.queue_records(uptime_us);
        if let Some(tracer) = incarnation.tracer.as_mut().filter(|_| !outputs.is_empty()) {
            // Like a real node, trace the whole turn, even if a crash will prevent some of its outputs.
            tracer.outputs(now_us, incarnation.node.causes(), outputs);
        }
        free_bytes.map_or(Ok(()), |free_bytes| self.check_space(ctx, free_bytes, outputs))
    }

    /// Caches and returns the node's status after a batch of inputs. Returns `None` if the only
    /// input was a tick that produced no output.
    pub(in crate::sim) fn refresh_status(&mut self, outputs: &[NodeOutput]) -> Option<Status> {
        let incarnation = self.running.as_mut()?;
        let is_idle = outputs.is_empty() && incarnation.invariants.has_only_ticked();
        let status = (!is_idle).then(|| incarnation.node.status());
        if let Some(status) = status.as_ref().filter(|_| !outputs.is_empty()) {
            incarnation.role = status.role;
            incarnation.term = status.hard_state.current_term;
            incarnation.commit = status.commit;
            incarnation.durable = status.durable;
            incarnation.configuration.clone_from(&status.configuration);
        }
        status
    }

    pub(in crate::sim) fn check_invariants(
        &mut self,
        ctx: &mut Context<'_>,
        is_excluded: bool,
        status: Option<&Status>,
        outputs: &[NodeOutput],
    ) -> CheckResult {
        let is_modeled = self.is_modeled(ctx);
        let bytes = status.filter(|_| is_modeled).and_then(|status| ctx.checker.log_bytes(status));
        bytes.zip(status).map_or(Ok(()), |(bytes, status)| bytes.check(status))?;
        let may_lead = is_modeled && status.is_some_and(|status| ctx.checker.may_lead(status));
        let Some(incarnation) = &mut self.running else { return Ok(()) };
        // A node that has halted on a violation abandons its pending work, so skip its checks.
        if matches!(incarnation.node.halt_reason(), Some((_, HaltReason::Violation))) {
            return Ok(());
        }
        let holds_lease = incarnation.node.holds_lease();
        let held = incarnation.node.collection_sizes();
        let is_short_of_space = incarnation.node.is_short_of_space();
        incarnation.invariants.check(&Turn {
            outputs,
            status,
            bytes,
            may_lead,
            is_excluded,
            holds_lease,
            is_short_of_space,
            held,
        })?;
        ctx.coverage.hit_if(Situation::DivergedNodeRefusesRead, incarnation.invariants.take_excused_read());
        Ok(())
    }

    /// Checks the answers to session commands, even if their clients are no longer waiting.
    fn check_session_answers(
        &mut self,
        ctx: &Context<'_>,
        applied_before: Index,
        outputs: &[NodeOutput],
    ) -> CheckResult {
        let Some(incarnation) = &mut self.running else { return Ok(()) };
        for output in outputs {
            let NodeOutput::Answer(ticket, outcome) = output else { continue };
            match (incarnation.stamps.remove(ticket), outcome) {
                (Some(stamp), ClientOutcome::SessionExpired) => ctx.checker.sessions().check_expired(stamp)?,
                // A refusal for lack of space concerns only this attempt, like a transient one.
                (Some(stamp), ClientOutcome::NotApplied { reason })
                    if !reason.is_transient() && reason.code() != Some(RefusalCode::NoSpace) =>
                {
                    ctx.checker.sessions().check_not_applied(stamp, applied_before)?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Executes an output that affects only this host, such as a disk write.
    pub(in crate::sim) fn execute(&mut self, ctx: &mut Context<'_>, output: NodeOutput) {
        let Some(incarnation) = &mut self.running else { return };
        match output {
            NodeOutput::Persist(persist) => {
                incarnation.unsynced_since_us.get_or_insert_with(|| ctx.now_us());
                incarnation.queue.add(Job::Persist(Box::new(persist)));
            }
            NodeOutput::TakeSnapshot { request, digest, frozen } => {
                incarnation.taking_snapshot = true;
                ctx.coverage.hit_if(Situation::SnapshotOfJoint, request.configuration.is_joint());
                let fate = self.disk_faults.decide(DiskRequest::SnapshotWrite { bytes: 512 });
                // A stalled disk would never finish the snapshot write. Nothing waits for this
                // write, so let it finish after a fixed delay instead.
                let wait_us = fate.delay_us.unwrap_or(500_000) + ctx.timing.below(ctx.plan.snapshot_us);
                self.schedule(ctx, wait_us, HostTask::SnapshotWritten { request, digest, frozen, result: fate.result });
            }
            NodeOutput::Work(machine) => {
                ctx.coverage.hit(Situation::MachineWorks);
                let wait_us = 1 + ctx.timing.below(self.work_us.max(1));
                self.schedule(ctx, wait_us, HostTask::Work(machine));
            }
            // The safety checker has already verified this copy of the state machine.
            NodeOutput::Frozen(..) => {}
            NodeOutput::Restore(meta) => {
                incarnation.installing = true;
                let wait_us = ctx.timing.below(ctx.plan.snapshot_us);
                self.schedule(ctx, wait_us, HostTask::Restore(meta));
            }
            NodeOutput::ReadChunk(request) => {
                let wait_us = ctx.timing.below(3_000);
                self.schedule(ctx, wait_us, HostTask::ReadChunk(request));
            }
            NodeOutput::Event(event) => {
                ctx.trace.add_to_fingerprint([event.term.0]);
                if event.kind == EventKind::QuarantineLeft {
                    incarnation.queue.add(Job::EndQuarantine);
                }
            }
            NodeOutput::Applied { index, .. } => ctx.trace.add_to_fingerprint([index.0]),
            NodeOutput::Send(_) | NodeOutput::Answer(..) | NodeOutput::Transferred(..) => {
                unreachable!("the world routes the outputs that leave a host")
            }
        }
    }

    /// Records that the node has answered a request. Returns the number of the client operation, or
    /// `None` if the request did not come from a simulated client.
    pub(in crate::sim) fn finish_request(
        &mut self,
        ctx: &mut Context<'_>,
        ticket: Ticket,
        outcome: &ClientOutcome,
    ) -> Option<u64> {
        let incarnation = self.running.as_mut()?;
        let is_unknown = matches!(outcome, ClientOutcome::Unknown { .. });
        ctx.coverage.hit_if(Situation::SnapshotCoversWaiting, incarnation.restoring && is_unknown);
        let operation = incarnation.tickets.remove(&ticket)?;
        if matches!(outcome, ClientOutcome::Value { .. }) {
            let leads = incarnation.role == Role::Leader;
            ctx.coverage.hit(if leads { Situation::ReadAtLeader } else { Situation::ReadAtFollower });
        }
        Some(operation)
    }
}

impl Hosts {
    /// Passes a node's outputs to the safety checker: first writes, then events, then messages.
    pub(in crate::sim) fn check_outputs(
        &mut self,
        ctx: &mut Context<'_>,
        links: &Rules,
        host: usize,
        led_before: bool,
        status: &Status,
        outputs: &[NodeOutput],
    ) -> CheckResult {
        let id = node_id(host);
        let now_us = ctx.now_us();
        ctx.checker.set_time(now_us);
        let applied_before = ctx.checker.applied_on(id);
        for output in outputs {
            if let NodeOutput::Persist(persist) = output {
                ctx.checker.write_requested(id, persist)?;
            }
        }
        for output in outputs {
            match output {
                NodeOutput::Event(event) => {
                    self.count_event(ctx, links, host, event);
                    ctx.log(|| format!("{id}@{} {}", event.term, event.kind));
                    ctx.checker.event(id, event)?;
                }
                NodeOutput::Applied { index, command } => ctx.checker.command_applied(id, *index, command)?,
                NodeOutput::TakeSnapshot { request, digest, .. } => {
                    ctx.checker.snapshot_taken(id, request, *digest)?;
                }
                NodeOutput::Frozen(_, state) => ctx.checker.state_frozen(id, &state.covers, state.digest)?,
                NodeOutput::Send(_)
                | NodeOutput::Persist(_)
                | NodeOutput::Work(_)
                | NodeOutput::Restore(_)
                | NodeOutput::ReadChunk(_)
                | NodeOutput::Answer(..)
                | NodeOutput::Transferred(..) => {}
            }
        }
        for output in outputs {
            if let NodeOutput::Send(envelope) = output {
                ctx.checker.sent(envelope)?;
            }
        }
        self.hosts[host].check_session_answers(ctx, applied_before, outputs)?;
        ctx.checker.status(id, status, led_before)?;
        if let Some(node) = self.hosts[host].node_mut() {
            ctx.trace.emit_turn_report(now_us, node, status, outputs);
        }
        Ok(())
    }
}
