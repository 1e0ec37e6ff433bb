//! Clients with sessions, which retry a command on any node until they learn its outcome (thesis
//! 6.3).
//!
//! In half of the runs, some clients use sessions. Such a client opens a session as its first
//! operation, and opens another if the session expires. Clients sometimes acknowledge fewer replies
//! than they have received, so that nodes must cache more replies.
//!
//! A retried command keeps its sequence number. A command that may have been applied in one session
//! is never sent in another.

use bytes::Bytes;

use super::Request;
use super::{Clients, Response};
use crate::machine::sessions::{SessionRequest, Stamp};
use crate::node::ClientOutcome;
use crate::sim::context::{Checked, Context};
use crate::sim::coverage::Situation;
use crate::sim::events::SimEvent;
use crate::sim::host::host_index;
use crate::sim::plan::RunPlan;

/// The retry state of a session command that is in progress.
#[derive(Clone, Debug)]
pub(super) struct InSession {
    stamp: Stamp,
    /// The number of retries left.
    retries_left: u64,
    first_host: usize,
    host: usize,
    /// Whether an earlier attempt had an unknown outcome, and so may have been applied.
    maybe_applied: bool,
}

impl InSession {
    pub(super) fn request(&self, command: &Bytes) -> SessionRequest {
        SessionRequest::Submit { stamp: self.stamp, command: command.clone() }
    }
}

/// Returns the response for a command that was never confirmed but may have been applied.
fn unknown() -> Response {
    Response::Outcome(ClientOutcome::Unknown { reason: "an earlier attempt may have acted".into() })
}

impl Clients<'_> {
    /// Returns whether the client must open a session before its next operation.
    pub(super) fn needs_session(&self, client: usize, plan: &RunPlan) -> bool {
        (client as u64) < plan.session_clients && self.states[client].session.is_none()
    }

    /// Assigns a sequence number to the client's next command. Returns `None` if it has no session.
    pub(super) fn next_session_command(&mut self, client: usize, host: usize) -> Option<InSession> {
        let (session, last) = self.states[client].session.as_mut()?;
        *last += 1;
        let session = *session;
        let number = *last;
        let unanswered = number.saturating_sub(self.rng.below(4)).max(1);
        let retries_left = 1 + self.rng.below(8);
        let stamp = Stamp { session, number, unanswered };
        Some(InSession { stamp, retries_left, first_host: host, host, maybe_applied: false })
    }

    /// Retries a session command if its response calls for it. Returns `None` after a retry, and
    /// otherwise the final response for the client.
    pub(super) fn retry_in_session(
        &mut self,
        ctx: &mut Context<'_>,
        operation: u64,
        response: Response,
    ) -> Checked<Option<Response>> {
        if let Response::Outcome(ClientOutcome::Applied { position, reply }) = &response
            && !ctx.is_memory_corrupted()
        {
            ctx.checker.replied_in_session(operation, *position, reply)?;
        }
        let Some(pending) = self.operations.get_mut(&operation) else { return Ok(Some(response)) };
        let Some(sent) = &mut pending.in_session else { return Ok(Some(response)) };
        let leader = match &response {
            Response::Outcome(ClientOutcome::Applied { .. }) => {
                ctx.coverage.hit_if(Situation::AnsweredElsewhere, sent.host != sent.first_host);
                return Ok(Some(response));
            }
            Response::Outcome(ClientOutcome::SessionExpired) => {
                ctx.coverage.hit(Situation::SessionGone);
                self.states[pending.client].session = None;
                return Ok(Some(unknown()));
            }
            Response::Outcome(ClientOutcome::NotLeader { leader }) => leader.map(host_index),
            Response::Outcome(
                ClientOutcome::Busy { .. }
                | ClientOutcome::NotApplied { .. }
                | ClientOutcome::Value { .. }
                | ClientOutcome::ReadFailed { .. },
            ) => None,
            Response::Outcome(ClientOutcome::Unknown { .. }) | Response::Timeout | Response::Disconnected => {
                sent.maybe_applied = true;
                None
            }
        };
        let Some(retries_left) = sent.retries_left.checked_sub(1) else {
            return Ok(Some(if sent.maybe_applied { unknown() } else { response }));
        };
        let timed_out = matches!(response, Response::Timeout);
        // A timed-out attempt may still be in flight, and arrive long after the command completed.
        // Simulate this by sometimes sending a late copy.
        let copy = match &pending.request {
            Request::Command(_, bytes) if timed_out && self.rng.chance(1, 4) => Some((sent.host, sent.request(bytes))),
            _ => None,
        };
        sent.retries_left = retries_left;
        sent.stamp.unanswered = sent.stamp.number;
        let count = ctx.plan.all_nodes();
        let host = leader.unwrap_or_else(|| self.rng.below(count) as usize);
        sent.host = host;
        let wait_us = self.rng.below(20_000);
        let copy_wait_us = self.rng.below(2_000_000);
        ctx.schedule(wait_us, SimEvent::RequestArrives { operation, host });
        if timed_out {
            ctx.schedule(ctx.plan.response_timeout_us, SimEvent::ClientTimeout { operation });
        }
        if let Some((host, request)) = copy {
            ctx.schedule(copy_wait_us, SimEvent::LateCopy { host, request });
        }
        Ok(None)
    }

    /// Handles the response to a client's request to open a session.
    pub(super) fn on_open_response(
        &mut self,
        ctx: &mut Context<'_>,
        operation: u64,
        client: usize,
        response: &Response,
    ) {
        ctx.checker.outcome_unknown(operation);
        if let Response::Outcome(ClientOutcome::Applied { position, .. }) = response {
            ctx.coverage.hit(Situation::SessionOpened);
            self.states[client].session = Some((position.index.0, 0));
        }
    }
}
