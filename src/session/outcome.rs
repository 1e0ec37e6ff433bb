//! Classifies a client operation as successful, failed or indeterminate (Raft paper, §8).
//!
//! A request that was sent but not answered is indeterminate, and is never reported as failed.

use bytes::Bytes;

use super::{NoReply, Reply};
use crate::machine::{CommandSet, ReplyValue};
use crate::model::narrate::{self, safe};
use crate::model::{Answer, Operation, ReadLevel, RefusalCode};
use crate::node::ClientOutcome;
use crate::raft::{Index, NodeId, Term};
use crate::safety::history::{Call, EncodedCall, HistoryEvent};

/// The outcome of a client operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OperationOutcome {
    Ok {
        reply: Bytes,
        /// The decoded reply.
        value: ReplyValue,
        /// Whether a compare-and-swap replaced the value. `None` for other commands.
        swapped: Option<bool>,
        /// The term of the write's log entry, or `None` for a read.
        term: Option<Term>,
        /// The log index at which the operation took effect.
        index: Index,
        /// The node that served a read.
        node: Option<NodeId>,
    },
    /// The operation definitely had no effect.
    Fail {
        code: RefusalCode,
        /// The reason for the failure, sanitized for printing.
        reason: String,
    },
    /// The operation may or may not take effect.
    Info {
        code: RefusalCode,
        /// The reason why the outcome is unknown, sanitized for printing.
        reason: String,
    },
}

impl OperationOutcome {
    /// Classifies the result of a request. `commands` decodes the state machine's reply.
    pub(crate) fn from_result(result: Reply, commands: &dyn CommandSet) -> Self {
        match result {
            Ok(Answer::Client { outcome, node, .. }) => Self::from_client_outcome(outcome, node, commands),
            Ok(Answer::Refused { code, message: reason }) => Self::Fail { code, reason: safe(&reason) },
            Ok(Answer::TimedOut { message: reason }) => {
                Self::Info { code: RefusalCode::TimedOut, reason: safe(&reason) }
            }
            Ok(Answer::Done(message)) => Self::Fail { code: RefusalCode::Invalid, reason: safe(&message) },
            Ok(Answer::Status(_)) => {
                Self::Fail { code: RefusalCode::Invalid, reason: "unexpected status response".into() }
            }
            Err(NoReply::OutcomeUnknown) => {
                Self::Info { code: RefusalCode::TimedOut, reason: "no response in time".into() }
            }
            Err(NoReply::NotSent) => Self::not_sent("the cluster no longer accepts operations"),
        }
    }

    /// Returns the failure of a request that was never sent.
    pub(crate) fn not_sent(reason: &str) -> Self {
        Self::Fail { code: RefusalCode::Unreachable, reason: reason.into() }
    }

    fn from_client_outcome(outcome: ClientOutcome, node: Option<NodeId>, commands: &dyn CommandSet) -> Self {
        let code = RefusalCode::from_outcome(&outcome).unwrap_or(RefusalCode::Unknown);
        match outcome {
            ClientOutcome::Applied { position, reply } => {
                Self::ok(reply, commands, Some(position.term), position.index, None)
            }
            ClientOutcome::Value { index, reply } => Self::ok(reply, commands, None, index, node),
            ClientOutcome::Unknown { reason } => Self::Info { code, reason: safe(&reason.to_string()) },
            ClientOutcome::SessionExpired => Self::Info { code, reason: narrate::SESSION_EXPIRED.into() },
            ClientOutcome::NotApplied { reason } | ClientOutcome::ReadFailed { reason } => {
                Self::Fail { code, reason: safe(&reason.to_string()) }
            }
            ClientOutcome::NotLeader { .. } => Self::Fail { code, reason: "the node is not the leader".into() },
            ClientOutcome::Busy { .. } => Self::Fail { code, reason: "the node is busy".into() },
        }
    }

    fn ok(reply: Bytes, commands: &dyn CommandSet, term: Option<Term>, index: Index, node: Option<NodeId>) -> Self {
        match commands.reply_value(&reply) {
            ReplyValue::Refused(reason) => Self::Fail { code: RefusalCode::Rejected, reason: safe(&reason) },
            value => Self::Ok { swapped: commands.swapped(&reply), reply, value, term, index, node },
        }
    }

    /// Converts the outcome to the event that completes the operation in a client history.
    pub(crate) fn to_history_event(&self) -> HistoryEvent {
        match self {
            Self::Ok { reply, term, index, .. } => HistoryEvent::from_encoded_reply(reply, *term, Some(*index)),
            Self::Fail { reason, .. } => HistoryEvent::Fail { reason: reason.clone() },
            Self::Info { reason, .. } => HistoryEvent::Info { reason: reason.clone() },
        }
    }
}

/// Returns the session operation that performs `call` on `key`.
pub(crate) fn operation(key: Bytes, call: Call, via: Option<NodeId>) -> Operation {
    match call.encode(key) {
        EncodedCall::Command(command) => Operation::Submit { command, via },
        EncodedCall::Query(query) => Operation::Read { query, via, level: ReadLevel::Linearizable },
    }
}
