//! Passes a node's outputs to the cluster-wide safety checker and to the per-node invariant checks.

use crate::check::CheckResult;
use crate::node::driver::HaltReason;
use crate::node::{ClientOutcome, NodeOutput};
use crate::raft::{EventKind, Index, Status};
use crate::sim::coverage::Situation;
use crate::sim::invariants::Turn;
use crate::sim::workload::Response;
use crate::sim::world::World;

impl World<'_> {
    /// Returns whether the safety checker models this node. The checker cannot model a node after
    /// an operator has broken Raft's assumptions.
    pub(super) fn is_checked(&self, host: usize) -> bool {
        !self.is_disaster && !self.is_replaced(host)
    }

    pub(super) fn check_turn(&mut self, host: usize, led_before: bool, outputs: &[NodeOutput]) -> CheckResult {
        let is_modeled = self.is_checked(host) && !self.is_damaged_in_memory();
        let is_excluded = self.is_excluded(host);
        let Some(incarnation) = &mut self.hosts[host].running else { return Ok(()) };
        let is_idle = outputs.is_empty() && incarnation.invariants.has_only_ticked();
        let status = (!is_idle).then(|| incarnation.node.status());
        if let Some(status) = status.as_ref().filter(|_| !outputs.is_empty()) {
            incarnation.role = status.role;
            incarnation.term = status.hard_state.current_term;
            incarnation.commit = status.commit;
            incarnation.durable = status.durable;
            incarnation.configuration.clone_from(&status.configuration);
            if is_modeled {
                self.check_outputs(host, led_before, status, outputs)?;
            }
        }
        for output in outputs {
            if let NodeOutput::Event(event) = output {
                self.check_damage_event(host, &event.kind)?;
                self.check_operation_event(host, &event.kind)?;
                self.fire_trigger(host, &event.kind);
                if matches!(event.kind, EventKind::BecameCandidate | EventKind::BecameLeader) {
                    self.replay_earlier_terms(host);
                }
            }
        }
        let bytes = status.as_ref().filter(|_| is_modeled).and_then(|status| self.checker.log_bytes(status));
        bytes.zip(status.as_ref()).map_or(Ok(()), |(bytes, status)| bytes.check(status))?;
        let may_lead = is_modeled && status.as_ref().is_some_and(|status| self.checker.may_lead(status));
        let Some(incarnation) = &mut self.hosts[host].running else { return Ok(()) };
        // A node that has halted on a violation abandons its pending work, so skip its checks.
        if matches!(incarnation.node.ended(), Some((_, HaltReason::Violation))) {
            return Ok(());
        }
        let holds_lease = incarnation.node.holds_lease();
        let held = incarnation.node.collection_sizes();
        incarnation.invariants.check(&Turn {
            outputs,
            status: status.as_ref(),
            bytes,
            may_lead,
            is_excluded,
            holds_lease,
            held,
        })
    }

    /// Records the read results among a node's last outputs before a violation, because one of
    /// those results may be the evidence.
    pub(super) fn record_last_answers(&mut self, host: usize, outputs: &[NodeOutput]) {
        for output in outputs {
            if let NodeOutput::Answer(ticket, outcome @ ClientOutcome::Value { .. }) = output
                && let Some(operation) = self.hosts[host].operation_of(*ticket)
            {
                self.history.ended(self.now_us, operation, &Response::Outcome(outcome.clone()));
            }
        }
    }

    /// Passes a node's outputs to the safety checker: first writes, then events, then messages.
    fn check_outputs(&mut self, host: usize, led_before: bool, status: &Status, outputs: &[NodeOutput]) -> CheckResult {
        let id = Self::id(host);
        let now_us = self.now_us;
        self.checker.set_time(now_us);
        let applied_before = self.checker.applied_on(id);
        self.coverage.hit_if(Situation::VersionHeldBack, status.log_version.waits_for.is_some());
        for output in outputs {
            if let NodeOutput::Persist(persist) = output {
                self.checker.write_requested(id, persist)?;
            }
        }
        for output in outputs {
            match output {
                NodeOutput::Event(event) => {
                    self.count_event(host, event);
                    self.count_trial_event(&event.kind);
                    self.trace.line(now_us, || format!("{id}@{} {}", event.term, event.kind));
                    self.checker.event(id, event)?;
                }
                NodeOutput::Applied { index, command } => self.checker.command_applied(id, *index, command)?,
                NodeOutput::TakeSnapshot { request, digest, .. } => {
                    self.checker.snapshot_taken(id, request, *digest)?;
                }
                NodeOutput::Frozen(_, state) => self.checker.state_frozen(id, &state.covers, state.digest)?,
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
                self.checker.sent(envelope)?;
            }
        }
        self.check_session_answers(host, applied_before, outputs)?;
        self.checker.status(id, status, led_before)?;
        self.emit_turn_report(host, status, outputs);
        Ok(())
    }

    /// Checks the answers to session commands, even if their clients are no longer waiting.
    fn check_session_answers(&mut self, host: usize, applied_before: Index, outputs: &[NodeOutput]) -> CheckResult {
        let Some(incarnation) = &mut self.hosts[host].running else { return Ok(()) };
        for output in outputs {
            let NodeOutput::Answer(ticket, outcome) = output else { continue };
            match (incarnation.stamps.remove(ticket), outcome) {
                (Some(stamp), ClientOutcome::SessionExpired) => self.checker.sessions().check_expired(stamp)?,
                (Some(stamp), ClientOutcome::NotApplied { why }) if !why.is_transient() => {
                    self.checker.sessions().check_not_applied(stamp, applied_before)?;
                }
                _ => {}
            }
        }
        Ok(())
    }
}
