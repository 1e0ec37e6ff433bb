//! The Clients page, which shows this console's reads and writes as bars, with the linearizability
//! verdict.
//!
//! A call with an unknown outcome has an open-ended bar, because it may still be applied.

use super::widgets::{Span, cut, padded, span, wrap};
use super::{safety, side};
use crate::model::{SafetyRule, SafetyVerdict};
use crate::tui::calls::{CallEnd, OwnCall};
use crate::tui::clean::clean;
use crate::tui::glyphs::Glyphs;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::util::units::{checks, clock, duration};

/// The maximum width of a call's command line.
const LINE: u16 = 26;
/// The width of the outcome column.
const OUTCOME: u16 = 16;
/// The number of recent calls that determine the time scale.
const SCALED: usize = 24;

fn outcome(call: &OwnCall) -> (String, Slot) {
    match call.end {
        None => (String::from("waiting"), Slot::Info),
        Some((_, CallEnd::Unknown)) => (String::from("unknown"), Slot::Warn),
        Some((_, CallEnd::Failed)) => (String::from("not applied"), Slot::Warn),
        Some((to_us, CallEnd::Ok)) => (format!("ok {}", duration(to_us.saturating_sub(call.from_us))), Slot::Ok),
    }
}

/// Returns when a call ended, or `None` if it may still take effect.
fn end_us(call: &OwnCall) -> Option<u64> {
    call.end.filter(|(_, end)| *end != CallEnd::Unknown).map(|(to_us, _)| to_us)
}

/// Renders a call as a bar, on a scale of `columns` cells from `from_us` to `to_us`.
fn bar(call: &OwnCall, (from_us, to_us): (u64, u64), columns: u16, glyphs: &Glyphs) -> String {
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
    let said = match &line.verdict {
        SafetyVerdict::Ok => format!("so far, in {}", checks(line.checks)),
        SafetyVerdict::Violated { evidence, .. } => format!("VIOLATED: {}", clean(evidence)),
        SafetyVerdict::Unknown { reason } => format!("unknown: {}", clean(reason)),
    };
    vec![span("linearizable: ", muted), span(said, theme.style(safety::slot(&line.verdict)))]
}

pub(super) fn lines(state: &State, theme: &Theme, columns: u16) -> Vec<Vec<Span>> {
    let (muted, text) = (theme.style(Slot::Muted), theme.style(Slot::Text));
    let glyphs = Glyphs::of(state.ascii);
    let mut lines = vec![verdict(state, theme)];
    lines.extend(side::clients(state, theme));
    lines.push(Vec::new());
    let scaled: Vec<&OwnCall> = state.calls.newest().take(SCALED).collect();
    let Some(from_us) = scaled.iter().map(|call| call.from_us).min() else {
        lines.push(vec![span("no writes or reads yet: s submits, R reads", muted)]);
        return lines;
    };
    let ends = scaled.iter().map(|call| end_us(call).unwrap_or(state.view.now_us));
    let to_us = ends.max().unwrap_or(from_us).max(from_us + 1);
    let room = columns.saturating_sub(LINE + OUTCOME + 2);
    for call in state.calls.newest() {
        let (said, slot) = outcome(call);
        let drawn = if call.from_us >= from_us { bar(call, (from_us, to_us), room, glyphs) } else { String::new() };
        lines.push(vec![
            span(padded(&cut(&call.line, LINE, glyphs), LINE + 1), text),
            span(padded(&drawn, room + 1), theme.style(slot)),
            span(said, theme.style(slot)),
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
