//! What an operation of a client came to, as one of three: it took effect, it certainly did not, or nobody knows (paper §8).
//!
//! Kept true: what was sent and not answered is never called a failure.
//! Not here: how it is asked (`handle.rs`), how it is written for programs (`cli/headless/outcome.rs`).

use bytes::Bytes;

use super::handle::AskResult;
use crate::check::history::{Call, EncodedCall, HistoryEvent};
use crate::machine::{CommandSet, ReplyValue};
use crate::model::narrate::{self, safe};
use crate::model::{Answer, Level, Operation, RefusalCode};
use crate::node::ClientOutcome;
use crate::raft::{Index, NodeId, Term};

/// What an operation came to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OperationOutcome {
    Ok {
        reply: Bytes,
        /// What the reply says.
        value: ReplyValue,
        /// Of a compare-and-swap: whether it has swapped.
        swapped: Option<bool>,
        /// Of which term the entry is; none for a read.
        term: Option<Term>,
        /// Where in the log.
        index: Index,
        /// Who answered a read.
        node: Option<NodeId>,
    },
    /// It certainly had no effect.
    Fail {
        code: RefusalCode,
        /// Why, safe to print.
        why: String,
    },
    /// It may take effect later, or never.
    Info {
        code: RefusalCode,
        /// Why nothing is known, safe to print.
        why: String,
    },
}

impl OperationOutcome {
    /// What asking came to, in a cluster whose machine has these commands.
    #[must_use]
    pub fn of(asked: AskResult, commands: &dyn CommandSet) -> Self {
        match asked {
            AskResult::Answered(Answer::Client { outcome, node, .. }) => Self::of_client(outcome, node, commands),
            AskResult::Answered(Answer::Refused { code, why }) => Self::Fail { code, why: safe(&why) },
            AskResult::Answered(Answer::TimedOut { why }) => {
                Self::Info { code: RefusalCode::TimedOut, why: safe(&why) }
            }
            AskResult::Answered(Answer::Done(said)) => Self::Fail { code: RefusalCode::Invalid, why: safe(&said) },
            AskResult::Answered(Answer::Status(_)) => {
                Self::Fail { code: RefusalCode::Invalid, why: "unexpected status response".into() }
            }
            AskResult::NoAnswer => Self::Info { code: RefusalCode::TimedOut, why: "no response in time".into() },
            AskResult::NotTaken => Self::not_sent("the cluster no longer accepts operations"),
        }
    }

    /// It has reached nobody.
    #[must_use]
    pub fn not_sent(why: &str) -> Self {
        Self::Fail { code: RefusalCode::Unreachable, why: why.into() }
    }

    fn of_client(outcome: ClientOutcome, node: Option<NodeId>, commands: &dyn CommandSet) -> Self {
        let code = RefusalCode::of_client(&outcome).unwrap_or(RefusalCode::Unknown);
        match outcome {
            ClientOutcome::Applied { position, reply } => {
                Self::ok(reply, commands, Some(position.term), position.index, None)
            }
            ClientOutcome::Value { index, reply } => Self::ok(reply, commands, None, index, node),
            ClientOutcome::Unknown { reason: why } => Self::Info { code, why: safe(&why.to_string()) },
            ClientOutcome::SessionExpired => Self::Info { code, why: narrate::SESSION_EXPIRED.into() },
            ClientOutcome::NotApplied { reason: why } | ClientOutcome::ReadFailed { reason: why } => {
                Self::Fail { code, why: safe(&why.to_string()) }
            }
            ClientOutcome::NotLeader { .. } => Self::Fail { code, why: "the node is not the leader".into() },
            ClientOutcome::Busy { .. } => Self::Fail { code, why: "the node is busy".into() },
        }
    }

    fn ok(reply: Bytes, commands: &dyn CommandSet, term: Option<Term>, index: Index, node: Option<NodeId>) -> Self {
        match commands.reply_value(&reply) {
            ReplyValue::Refused(why) => Self::Fail { code: RefusalCode::Rejected, why: safe(&why) },
            value => Self::Ok { swapped: commands.swapped(&reply), reply, value, term, index, node },
        }
    }

    /// As the end of an operation in a history.
    #[must_use]
    pub fn what(&self) -> HistoryEvent {
        match self {
            Self::Ok { reply, term, index, .. } => HistoryEvent::from_encoded_reply(reply, *term, Some(*index)),
            Self::Fail { why, .. } => HistoryEvent::Fail { reason: why.clone() },
            Self::Info { why, .. } => HistoryEvent::Info { reason: why.clone() },
        }
    }
}

/// The operation that asks this of a key.
#[must_use]
pub fn operation(key: Bytes, call: Call, via: Option<NodeId>) -> Operation {
    match call.encode(key) {
        EncodedCall::Command(command) => Operation::Submit { command, via },
        EncodedCall::Query(query) => Operation::Read { query, via, level: Level::Linearizable },
    }
}
