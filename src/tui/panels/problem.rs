//! The "What is wrong" pane, which shows the cause of a problem and the next step.

use ratatui::buffer::Buffer;
use ratatui::widgets::Widget;

use super::health;
use crate::model::{Hosting, policy};
use crate::tui::action::BrowseAction;
use crate::tui::advice::for_dashboard;
use crate::tui::command;
use crate::tui::layout::Areas;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::TextView;
use crate::tui::widgets::frame::{PaneFrame, draw_frame, inset};
use crate::tui::widgets::text::{padded, span, wrap};
use crate::util::text::safe;

const LABEL_WIDTH: u16 = 9;

/// Details take at most one in this many rows of the screen.
const DETAIL_SHARE: u16 = 10;

/// One row of the pane.
pub(crate) struct ProblemLine {
    label: &'static str,
    text: String,
    slot: Slot,
}

/// Returns the rows for a pane with an inner width of `columns`, or none if nothing is wrong. The
/// main cause and the next step are always complete. Details are added while all fits in `rows`.
pub(crate) fn lines(state: &State, columns: u16, rows: u16) -> Vec<ProblemLine> {
    let view = &state.view;
    let findings = health::findings(state, view);
    let Some(worst) = findings.first() else { return Vec::new() };
    let paragraph = |label, text: &str, slot| -> Vec<_> {
        let labels = std::iter::once(label).chain(std::iter::repeat(""));
        let parts = wrap(&safe(text), columns.saturating_sub(LABEL_WIDTH + 2));
        labels.zip(parts).map(|(label, text)| ProblemLine { label, text, slot }).collect()
    };
    let next = match worst.remedy.as_ref().map(|remedy| (remedy, command::line(state.session.grammar(), remedy))) {
        Some((remedy, line)) if policy::required_for(remedy).is_met(&view.session) => format!("type :{line}"),
        Some((_, line)) => format!("run `{line}`; {} unlocks changes", state.keymap.key_of(BrowseAction::Arm)),
        None => for_dashboard(state, &worst.next_step.message()),
    };
    let next = paragraph("next", &next, Slot::Text);

    let mut lines = paragraph("cause", &worst.to_string(), health::slot_of(worst));
    let others = findings[1..].iter().map(|finding| paragraph("also", &finding.to_string(), health::slot_of(finding)));
    let evidence = worst.evidence.iter().map(|text| paragraph("evidence", text, Slot::Muted));
    let rows = usize::from(rows).min(lines.len() + next.len() + usize::from(state.display.height() / DETAIL_SHARE));
    for detail in others.chain(evidence) {
        if lines.len() + detail.len() + next.len() > rows {
            break;
        }
        lines.extend(detail);
    }
    lines.extend(next);
    lines
}

/// Returns the command that the pane suggests, in a form that a shell can run.
pub(crate) fn suggested_command(state: &State) -> Option<String> {
    if state.view.session.hosting != Hosting::Attached {
        return None;
    }
    let worst = health::findings(state, &state.view).into_iter().next()?;
    match (&worst.remedy, worst.remedy_line()) {
        (Some(remedy), Some(line)) => Some(state.session.attachment().shell_command(&state.view, &line, Some(remedy))),
        _ => worst.next_step.command,
    }
}

pub(crate) fn draw(state: &State, theme: &Theme, areas: &Areas, buf: &mut Buffer) {
    if areas.problem.is_empty() {
        return;
    }
    let muted = theme.style(Slot::Muted);
    let mut note = format!("{} details", state.keymap.key_of(BrowseAction::Why));
    if suggested_command(state).is_some() {
        note = format!("{} copies the first command  {note}", state.keymap.key_of(BrowseAction::Copy));
    }
    let note = [span(note, muted)];
    let frame = PaneFrame { title: "What is wrong", note: &note, focused: false, boxed: areas.boxed };
    let inner = draw_frame(state, theme, areas.problem, buf, &frame);
    let styled =
        |line: ProblemLine| vec![span(padded(line.label, LABEL_WIDTH), muted), span(line.text, theme.style(line.slot))];
    let mut lines = lines(state, inner.width, inner.height);
    // The pane keeps its height for a few seconds, whatever it has to say.
    if lines.is_empty() {
        lines.push(ProblemLine { label: "", text: "nothing any more".to_owned(), slot: Slot::Muted });
    } else if lines.len() > usize::from(inner.height) {
        lines.truncate(usize::from(inner.height));
        if let Some(last) = lines.last_mut() {
            last.text = format!("{} {}", last.text, state.glyphs().ellipsis);
        }
    }
    let lines: Vec<_> = lines.into_iter().map(styled).collect();
    TextView::new(state, &lines).render(inset(inner), buf);
}
