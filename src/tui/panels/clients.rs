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
use crate::tui::widgets::text::{Span, padded, sanitize, span, truncate, wrap};
use crate::util::units::{checks, clock, duration};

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

/// A read or write sent by this console. Times are cluster time in microseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClientCall {
    pub id: OperationId,
    /// The sanitized command line.
    pub line: String,
    pub from_us: u64,
    /// The completion time and outcome, or `None` while the call is pending.
    pub end: Option<(u64, CallOutcome)>,
}

/// The most recent client calls, oldest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientCalls(VecDeque<ClientCall>);

impl ClientCalls {
    /// Records the start of a read or write. Other operations are ignored.
    pub(crate) fn begin(&mut self, id: OperationId, operation: &Operation, line: &str, now_us: u64) {
        if matches!(operation, Operation::Submit { .. } | Operation::Read { .. }) {
            self.0.push_back(ClientCall { id, line: line.to_owned(), from_us: now_us, end: None });
            if self.0.len() > MAX_CALLS {
                self.0.pop_front();
            }
        }
    }

    /// Records the outcome of the call with this id.
    pub(crate) fn end(&mut self, id: OperationId, answer: &Answer, now_us: u64) {
        let Some(call) = self.0.iter_mut().find(|call| call.id == id) else { return };
        let elapsed_us = match answer {
            Answer::Client { elapsed_us, .. } => *elapsed_us,
            Answer::Done(_) | Answer::Status(_) | Answer::Refused { .. } | Answer::TimedOut { .. } => {
                now_us.saturating_sub(call.from_us)
            }
        };
        let end = match answer {
            answer if answer.is_ok() => CallOutcome::Ok,
            answer if answer.is_uncertain() => CallOutcome::Unknown,
            _ => CallOutcome::Failed,
        };
        call.end = Some((call.from_us.saturating_add(elapsed_us), end));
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
        Some((to_us, CallOutcome::Ok)) => (format!("ok {}", duration(to_us.saturating_sub(call.from_us))), Slot::Ok),
    }
}

/// Returns when a call ended, or `None` if it may still take effect.
fn end_us(call: &ClientCall) -> Option<u64> {
    call.end.filter(|(_, end)| *end != CallOutcome::Unknown).map(|(to_us, _)| to_us)
}

/// Renders a call as a bar, on a scale of `columns` cells from `from_us` to `to_us`.
fn bar(call: &ClientCall, (from_us, to_us): (u64, u64), columns: u16, glyphs: &Glyphs) -> String {
    let columns = u64::from(columns);
    let place =
        |us: u64| us.saturating_sub(from_us).min(to_us - from_us) * columns.saturating_sub(1) / (to_us - from_us);
    let from = place(call.from_us);
    let to = end_us(call).map_or_else(|| columns.saturating_sub(1), place).max(from);
    let open = if end_us(call).is_none() { "?" } else { glyphs.vertical };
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
        SafetyVerdict::Violated { evidence, .. } => format!("VIOLATED: {}", sanitize(evidence)),
        SafetyVerdict::Unknown { reason } => format!("unknown: {}", sanitize(reason)),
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
    let Some(from_us) = scaled.iter().map(|call| call.from_us).min() else {
        lines.push(vec![span("no writes or reads yet: s submits, R reads", muted)]);
        return lines;
    };
    let ends = scaled.iter().map(|call| end_us(call).unwrap_or(state.view.now_us));
    let to_us = ends.max().unwrap_or(from_us).max(from_us + 1);
    let available = columns.saturating_sub(COMMAND_WIDTH + OUTCOME_WIDTH + 2);
    for call in state.requests.calls().newest() {
        let (label, slot) = outcome(call);
        let drawn =
            if call.from_us >= from_us { bar(call, (from_us, to_us), available, glyphs) } else { String::new() };
        lines.push(vec![
            span(padded(&truncate(&call.line, COMMAND_WIDTH, glyphs), COMMAND_WIDTH + 1), text),
            span(padded(&drawn, available + 1), theme.style(slot)),
            span(label, theme.style(slot)),
        ]);
    }
    let scale = format!(
        "from {} to {}, newest first; ? may still be applied. The load is counted, not listed.",
        clock(from_us),
        clock(to_us)
    );
    lines.push(Vec::new());
    lines.extend(wrap(&scale, columns).into_iter().map(|part| vec![span(part, muted)]));
    lines
}
