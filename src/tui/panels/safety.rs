//! The Safety page, which lists Raft's safety properties with the evidence for any violation.
//!
//! The properties that cannot be checked are named together, and never shown as `ok`.

use crate::model::SafetyVerdict;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::text::{Span, span, wrap};
use crate::util::text::safe;
use crate::util::units::{checks, counted, grouped};

/// The maximum width of the page.
pub(crate) const WIDTH: u16 = 116;
/// The width of the name column.
const NAME_WIDTH: usize = 28;
/// The width of the verdict column.
const VERDICT_WIDTH: usize = 28;

/// Returns the style slot for a verdict.
pub(crate) const fn slot(verdict: &SafetyVerdict) -> Slot {
    match verdict {
        SafetyVerdict::Ok => Slot::Ok,
        SafetyVerdict::Violated { .. } => Slot::Violation,
        SafetyVerdict::Unknown { .. } => Slot::Unknown,
    }
}

/// Returns the lines of the Safety page for the given width.
pub(crate) fn lines(state: &State, theme: &Theme, columns: u16) -> Vec<Vec<Span>> {
    let safety = &state.view.safety;
    let muted = theme.style(Slot::Muted);
    let text = theme.style(Slot::Text);
    let has_room = usize::from(columns) >= NAME_WIDTH + VERDICT_WIDTH + 50;
    let mut lines = Vec::new();
    let mut unknown: Vec<(&str, Vec<&str>)> = Vec::new();
    for line in &safety.rules {
        let checks = format!("({})", checks(line.checks));
        let (verdict, evidence) = match &line.verdict {
            SafetyVerdict::Ok => (format!("ok {checks}"), None),
            SafetyVerdict::Violated { evidence, at, .. } => {
                (String::from(" VIOLATED "), Some(format!("{}, detected at {}", safe(evidence), state.time_of(*at))))
            }
            SafetyVerdict::Unknown { reason } => {
                match unknown.iter_mut().find(|(known, _)| known == reason) {
                    Some((_, names)) => names.push(line.rule.name()),
                    None => unknown.push((reason, vec![line.rule.name()])),
                }
                continue;
            }
        };
        let style = theme.style(slot(&line.verdict));
        let mut spans = vec![span(format!("{:<NAME_WIDTH$}", line.rule.name()), text)];
        // Omit the rule's description if the verdict needs the space.
        if has_room && verdict.chars().count() < VERDICT_WIDTH {
            let gap = " ".repeat(VERDICT_WIDTH - verdict.chars().count());
            spans.extend([span(verdict, style), span(gap, text), span(line.rule.description(), muted)]);
        } else {
            spans.push(span(verdict, style));
        }
        lines.push(spans);
        let wide = columns.saturating_sub(2);
        let evidence = evidence.into_iter().flat_map(|evidence| wrap(&evidence, wide));
        lines.extend(evidence.map(|part| vec![span(format!("  {part}"), theme.style(Slot::Bad))]));
    }
    for (reason, names) in unknown {
        let text = format!("unknown, because {}: {}", safe(reason), names.join(", "));
        lines.extend(wrap(&text, columns).into_iter().map(|part| vec![span(part, theme.style(Slot::Unknown))]));
    }
    let seen = format!("{} of {} checked", safety.covered, counted(safety.members, "node", "nodes"));
    let missed = format!(", {} events missed", grouped(safety.missed));
    lines.push(vec![span(if safety.missed > 0 { seen + &missed } else { seen }, muted)]);
    lines
}
