//! Decides from a node's reply whether a client request is retried, and what its outcome is if not.

use crate::machine::sessions::SessionRequest;
use crate::model::exchange::ControlReply;
use crate::model::request::ControlRequest;
use crate::model::{RefusalCode, narrate};
use crate::node::{ClientOutcome, FailureReason};
use crate::raft::NodeId;
use crate::session::member::ReplyResult;

pub(super) fn timed_out(reason: impl Into<FailureReason>) -> FailureReason {
    reason.into().or_code(RefusalCode::TimedOut)
}

/// The state of a client request across its retries.
pub(super) struct RequestState {
    pub(super) is_read: bool,
    /// Whether the request is safe to resend even if an earlier attempt took effect. This holds for
    /// commands with a sequence number, and for opening a session.
    is_repeatable: bool,
    /// Whether the request opens a client session. An unknown outcome is harmless in that case.
    is_opening: bool,
    /// The refusal code that is returned to the caller unchanged, because it concerns the request
    /// itself.
    pub(super) final_refusal: Option<RefusalCode>,
    /// The reason why the latest attempt failed.
    pub(super) last_error: FailureReason,
    /// The error of an earlier attempt that may have taken effect, if there was one.
    pub(super) maybe_acted: Option<FailureReason>,
}

/// The client's next action after an attempt.
pub(super) enum Next {
    /// Return this outcome to the caller.
    Answer(ClientOutcome),
    /// Retry the request, at the given node if the leader is known.
    Retry { at: Option<NodeId>, cause: FailureReason },
}

impl RequestState {
    pub(super) fn new(request: &ControlRequest) -> Self {
        Self {
            is_read: matches!(request, ControlRequest::Read { .. } | ControlRequest::Translate(_)),
            is_repeatable: matches!(request, ControlRequest::InSession(_)),
            is_opening: matches!(request, ControlRequest::InSession(SessionRequest::Open)),
            final_refusal: match request {
                ControlRequest::Translate(_) => Some(RefusalCode::Invalid),
                _ => None,
            },
            last_error: FailureReason::NoLeaderInTime,
            maybe_acted: None,
        }
    }

    /// Returns the outcome of a request that will not be retried any more.
    pub(super) fn give_up(self) -> ClientOutcome {
        let code = self.last_error.code().unwrap_or(RefusalCode::TimedOut);
        match self.maybe_acted {
            Some(reason) => ClientOutcome::Unknown { reason: reason.or_code(code) },
            None if self.is_read => ClientOutcome::ReadFailed { reason: self.last_error.or_code(code) },
            None => ClientOutcome::NotApplied { reason: self.last_error.or_code(code) },
        }
    }

    /// Converts a node's reply, or a transport error, into the outcome of one attempt.
    fn outcome(&self, answered: ReplyResult) -> ClientOutcome {
        match answered {
            Ok(ControlReply::Client(outcome)) => outcome,
            Ok(ControlReply::Refused { code, message }) => {
                ClientOutcome::NotApplied { reason: FailureReason::Coded(code, message) }
            }
            // `Done` is not a valid reply to a client request, so the outcome is unknown.
            Ok(ControlReply::Done(text)) => {
                ClientOutcome::Unknown { reason: format!("the node responded without a result: {text}").into() }
            }
            Ok(ControlReply::Backup(_) | ControlReply::Journal(_) | ControlReply::Reported) => {
                ClientOutcome::Unknown { reason: "the node sent an unexpected response".into() }
            }
            Err(error) if error.was_sent && !self.is_read => {
                ClientOutcome::Unknown { reason: timed_out(error.message) }
            }
            // The request was a read or was never sent, so it had no effect. `ReadFailed` marks it
            // as safe to retry, even if it is a write.
            Err(error) => ClientOutcome::ReadFailed { reason: error.message.into() },
        }
    }

    pub(super) fn next(&mut self, answered: ReplyResult, node: NodeId) -> Next {
        let outcome = self.outcome(answered);
        let (at, cause) = match outcome {
            ClientOutcome::Unknown { reason: FailureReason::ReplyTooLarge }
            | ClientOutcome::ReadFailed { reason: FailureReason::ValueTooLarge } => return Next::Answer(outcome),
            ClientOutcome::Unknown { reason } if self.is_repeatable => {
                self.maybe_acted = if self.is_opening { None } else { Some(reason.clone()) };
                (None, reason)
            }
            ClientOutcome::SessionExpired if self.maybe_acted.is_some() => {
                // Retrying in a new session could apply the command twice.
                return Next::Answer(ClientOutcome::Unknown { reason: narrate::SESSION_EXPIRED.into() });
            }
            // `NotApplied` covers only this attempt. An earlier attempt may still have been
            // applied.
            ClientOutcome::NotApplied { reason } if self.maybe_acted.is_some() || reason.is_transient() => {
                (None, reason)
            }
            ClientOutcome::Applied { .. }
            | ClientOutcome::Value { .. }
            | ClientOutcome::Unknown { .. }
            | ClientOutcome::SessionExpired
            | ClientOutcome::NotApplied { .. } => return Next::Answer(outcome),
            ClientOutcome::NotLeader { leader: Some(leader) } => {
                (Some(leader).filter(|leader| *leader != node), format!("{node} is not the leader, {leader} is").into())
            }
            ClientOutcome::NotLeader { leader: None } => {
                (None, format!("{node} is not the leader and does not know of one").into())
            }
            ClientOutcome::Busy { uncommitted_bytes } => (
                None,
                format!("{node} is busy: {uncommitted_bytes} bytes are waiting to be committed, applied or read")
                    .into(),
            ),
            ClientOutcome::ReadFailed { reason } => (None, reason),
        };
        Next::Retry { at, cause }
    }
}
