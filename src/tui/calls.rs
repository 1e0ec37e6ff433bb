//! What this console asked of the machine: commands and reads, when, and what became of them.
//!
//! Kept true: only the newest are kept; an operation without an end stays open, however long ago it
//! began. Not here: the load, which is counted and not listed (`ClientsView`).

use std::collections::VecDeque;

use crate::model::{Answer, Operation, OperationId};

/// The maximum number of client calls kept.
const KEPT: usize = 200;

/// The outcome of a client call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallEnd {
    /// The write was applied, or the read was answered.
    Ok,
    /// The call definitely had no effect.
    Failed,
    /// The outcome is unknown, and the write may still be applied.
    Unknown,
}

/// A read or write sent by this console. Times are cluster time in microseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnCall {
    pub id: OperationId,
    /// The sanitized command line.
    pub line: String,
    pub from_us: u64,
    /// The completion time and outcome, or `None` while the call is pending.
    pub end: Option<(u64, CallEnd)>,
}

/// The most recent client calls, oldest first.
#[derive(Clone, Debug, Default)]
pub struct OwnCalls(VecDeque<OwnCall>);

impl OwnCalls {
    /// Records the start of a read or write. Other operations are ignored.
    pub fn begin(&mut self, id: OperationId, operation: &Operation, line: &str, now_us: u64) {
        if matches!(operation, Operation::Submit { .. } | Operation::Read { .. }) {
            self.0.push_back(OwnCall { id, line: line.to_owned(), from_us: now_us, end: None });
            if self.0.len() > KEPT {
                self.0.pop_front();
            }
        }
    }

    /// Records the outcome of the call with this id.
    pub fn end(&mut self, id: OperationId, answer: &Answer, now_us: u64) {
        let Some(call) = self.0.iter_mut().find(|call| call.id == id) else { return };
        let took_us = match answer {
            Answer::Client { took_us, .. } => *took_us,
            Answer::Done(_) | Answer::Status(_) | Answer::Refused { .. } | Answer::TimedOut { .. } => {
                now_us.saturating_sub(call.from_us)
            }
        };
        let end = match answer {
            answer if answer.is_good() => CallEnd::Ok,
            answer if answer.is_uncertain() => CallEnd::Unknown,
            _ => CallEnd::Failed,
        };
        call.end = Some((call.from_us.saturating_add(took_us), end));
    }

    /// Returns the calls, newest first.
    pub fn newest(&self) -> impl Iterator<Item = &OwnCall> {
        self.0.iter().rev()
    }
}
