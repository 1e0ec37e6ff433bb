//! The Clients page, which shows this console's reads and writes as bars, with the linearizability
//! verdict.
//!
//! A call with an unknown outcome has an open-ended bar, because it may still be applied.

use std::collections::VecDeque;

use super::{safety, side};
use crate::model::{Answer, Operation, OperationId, SafetyRule, SafetyVerdict};
use crate::tui::glyphs::Glyphs;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::text::{Span, padded, span, truncate, wrap};
use crate::util::text::safe;
use crate::util::time::{ClusterDuration, ClusterTime};
use crate::util::units::{checks, duration};

/// The maximum number of client calls kept.
const MAX_CALLS: usize = 200;

/// The maximum width of a call's command line.
const COMMAND_WIDTH: u16 = 26;
/// The width of the outcome column.
const OUTCOME_WIDTH: u16 = 16;
/// The number of recent calls that determine the time scale.
const SCALED_CALLS: usize = 24;

/// The outcome of a client call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallOutcome {
    /// The write was applied, or the read was answered.
    Ok,
    /// The call definitely had no effect.
    Failed,
    /// The outcome is unknown, and the write may still be applied.
    Unknown,
}

/// A read or write sent by this console.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClientCall {
    pub id: OperationId,
    /// The sanitized command line.
    pub line: String,
    pub from: ClusterTime,
    /// The completion time and outcome, or `None` while the call is pending.
    pub end: Option<(ClusterTime, CallOutcome)>,
}

/// The most recent client calls, oldest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientCalls(VecDeque<ClientCall>);

impl ClientCalls {
    /// Records the start of a read or write. Other operations are ignored.
    pub(crate) fn begin(&mut self, id: OperationId, operation: &Operation, line: &str, now: ClusterTime) {
        if matches!(operation, Operation::Submit { .. } | Operation::Read { .. }) {
            self.0.push_back(ClientCall { id, line: line.to_owned(), from: now, end: None });
            if self.0.len() > MAX_CALLS {
                self.0.pop_front();
            }
        }
    }

    /// Records the outcome of the call with this id.
    pub(crate) fn end(&mut self, id: OperationId, answer: &Answer, now: ClusterTime) {
        let Some(call) = self.0.iter_mut().find(|call| call.id == id) else { return };
        let elapsed = match answer {
            Answer::Client { elapsed, .. } => *elapsed,
            Answer::Done(_) | Answer::Status(_) | Answer::Refused { .. } | Answer::TimedOut { .. } => {
                now.since(call.from)
            }
        };
        let end = match answer {
            answer if answer.is_ok() => CallOutcome::Ok,
            answer if answer.is_uncertain() => CallOutcome::Unknown,
            _ => CallOutcome::Failed,
        };
        call.end = Some((call.from + elapsed, end));
    }

    /// Returns the calls, newest first.
    pub(crate) fn newest(&self) -> impl Iterator<Item = &ClientCall> {
        self.0.iter().rev()
    }
}

fn outcome(call: &ClientCall) -> (String, Slot) {
    match call.end {
        None => (String::from("waiting"), Slot::Info),
        Some((_, CallOutcome::Unknown)) => (String::from("unknown"), Slot::Warn),
        Some((_, CallOutcome::Failed)) => (String::from("not applied"), Slot::Warn),
        Some((to, CallOutcome::Ok)) => (format!("ok {}", duration(to.since(call.from))), Slot::Ok),
    }
}

/// Returns when a call ended, or `None` if it may still take effect.
fn ended_at(call: &ClientCall) -> Option<ClusterTime> {
    call.end.filter(|(_, end)| *end != CallOutcome::Unknown).map(|(to, _)| to)
}

/// Renders a call as a bar, on a scale of `columns` cells from `from` to `to`.
fn bar(call: &ClientCall, (from, to): (ClusterTime, ClusterTime), columns: u16, glyphs: &Glyphs) -> String {
    let columns = u64::from(columns);
    let place = |at: ClusterTime| at.min(to).since(from) * columns.saturating_sub(1) / to.since(from);
    let from = place(call.from);
    let to = ended_at(call).map_or_else(|| columns.saturating_sub(1), place).max(from);
    let open = if ended_at(call).is_none() { "?" } else { glyphs.vertical };
    let body = glyphs.bar_full.repeat(usize::try_from(to - from).unwrap_or(0));
    format!("{}{body}{open}", " ".repeat(usize::try_from(from).unwrap_or(0)))
}

/// Returns the line with the linearizability verdict for this console's calls.
fn verdict(state: &State, theme: &Theme) -> Vec<Span> {
    let rules = &state.view.safety.rules;
    let muted = theme.style(Slot::Muted);
    let Some(line) = rules.iter().find(|line| line.rule == SafetyRule::Linearizability) else {
        return vec![span("linearizable: not checked yet", muted)];
    };
    let text = match &line.verdict {
        SafetyVerdict::Ok => format!("so far, in {}", checks(line.checks)),
        SafetyVerdict::Violated { evidence, .. } => format!("VIOLATED: {}", safe(evidence)),
        SafetyVerdict::Unknown { reason } => format!("unknown: {}", safe(reason)),
    };
    vec![span("linearizable: ", muted), span(text, theme.style(safety::slot(&line.verdict)))]
}

pub(crate) fn lines(state: &State, theme: &Theme, columns: u16) -> Vec<Vec<Span>> {
    let muted = theme.style(Slot::Muted);
    let text = theme.style(Slot::Text);
    let glyphs = state.glyphs();
    let mut lines = vec![verdict(state, theme)];
    lines.extend(side::client_lines(state, theme));
    lines.push(Vec::new());
    let scaled: Vec<&ClientCall> = state.requests.calls().newest().take(SCALED_CALLS).collect();
    let Some(from) = scaled.iter().map(|call| call.from).min() else {
        lines.push(vec![span("no writes or reads yet: s submits, R reads", muted)]);
        return lines;
    };
    let ends = scaled.iter().map(|call| ended_at(call).unwrap_or(state.view.now));
    let to = ends.max().unwrap_or(from).max(from + ClusterDuration::from_micros(1));
    let available = columns.saturating_sub(COMMAND_WIDTH + OUTCOME_WIDTH + 2);
    for call in state.requests.calls().newest() {
        let (label, slot) = outcome(call);
        let drawn = if call.from >= from { bar(call, (from, to), available, glyphs) } else { String::new() };
        lines.push(vec![
            span(padded(&truncate(&call.line, COMMAND_WIDTH, glyphs), COMMAND_WIDTH + 1), text),
            span(padded(&drawn, available + 1), theme.style(slot)),
            span(label, theme.style(slot)),
        ]);
    }
    let scale = format!(
        "from {} to {}, newest first; ? may still be applied. The load is counted, not listed.",
        state.time_of(from),
        state.time_of(to)
    );
    lines.push(Vec::new());
    lines.extend(wrap(&scale, columns).into_iter().map(|part| vec![span(part, muted)]));
    lines
}
