//! Drills, over everything else: the list, what one would do, the one that runs, and its report.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;

use super::widgets::{Frame, Pen, Span, blank, middle, pane, span, wrap};
use crate::drill::DrillVerdict;
use crate::drill::watch::{LiveCondition, Ruling};
use crate::tui::clean::clean;
use crate::tui::drills::{DrillEnd, DrillRun, Drills, FaultPreview, preview};
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::util::units::{duration, exact_duration};

/// The maximum width of the panel.
const COLUMNS: u16 = 116;
/// The width of the name column.
const NAME: u16 = 18;
/// The width of the label column.
const LABEL: usize = 10;

type Lines = Vec<Vec<Span>>;

pub(super) fn draw(state: &State, drills: &Drills, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let muted = theme.style(Slot::Muted);
    let columns = COLUMNS.min(area.width).saturating_sub(4);
    let (title, note, lines, at) = match (&state.drill, drills.picked()) {
        (Some(run), _) => match &run.end {
            Some(end) => (run.title.clone(), "Enter: go back", ended(end, theme, columns), drills.scroll),
            None => (run.title.clone(), "Esc hides; the drill continues", running(run, theme, columns), drills.scroll),
        },
        (None, Some((_, drill))) if drills.is_open => {
            (drill.name.clone(), "not started", planned(state, drills, theme, columns), drills.scroll)
        }
        (None, _) => (String::from("Drills"), "/ searches  Enter shows what it does", list(drills, theme, columns), 0),
    };
    let rows = u16::try_from(lines.len()).unwrap_or(u16::MAX);
    let mut place = middle(area, COLUMNS, rows.saturating_add(2));
    if state.drill.is_some() {
        // Dock the panel at the bottom, so that the cluster stays visible during the drill.
        place = Rect { y: area.bottom() - place.height, height: place.height, ..area };
    }
    blank(theme, place, buf);
    let note = [span(note, muted)];
    let inner =
        pane(state, theme, place, buf, &Frame { title: &clean(&title), note: &note, focused: true, boxed: true });
    let inner = Rect { x: inner.x + 1, width: inner.width.saturating_sub(2), ..inner };
    // The selected line of the list is always seen.
    let is_list = state.drill.is_none() && !drills.is_open;
    let selected = if is_list { u16::try_from(drills.selected).unwrap_or(0) } else { 0 };
    let most = rows.saturating_sub(inner.height);
    let wrapped = if is_list { rows.saturating_sub(u16::try_from(drills.all.len().max(1)).unwrap_or(rows)) } else { 0 };
    let selected = selected..selected + wrapped + 1;
    let first = at.max(selected.end.saturating_sub(inner.height)).min(most);
    for (row, line) in (0..inner.height).zip(lines.iter().skip(usize::from(first))) {
        if is_list && selected.contains(&(row + first)) {
            buf.set_style(Rect { y: inner.y + row, height: 1, ..inner }, theme.style(Slot::Selection));
        }
        Pen::new(buf, inner, row, state).spans(line);
    }
}

/// Appends a label and a value, wrapping the value as needed.
fn say(lines: &mut Lines, theme: &Theme, columns: u16, word: &str, value: &str, style: Style) {
    for (at, part) in wrap(&clean(value), columns.saturating_sub(LABEL as u16)).into_iter().enumerate() {
        let label = format!("{:<LABEL$}", if at == 0 { word } else { "" });
        lines.push(vec![span(label, theme.style(Slot::Muted)), span(part, style)]);
    }
}

/// Returns one line per drill. The selected drill's hypothesis is wrapped over further lines.
fn list(drills: &Drills, theme: &Theme, columns: u16) -> Lines {
    if drills.all.is_empty() {
        return vec![vec![span("no matching drills", theme.style(Slot::Muted))]];
    }
    let mut lines = Lines::new();
    for (at, (name, drill)) in drills.all.iter().enumerate() {
        let columns = if at == drills.selected { columns.saturating_sub(NAME) } else { u16::MAX };
        for (row, part) in wrap(&drill.hypothesis, columns).into_iter().enumerate() {
            let name = format!("{:<width$}", if row == 0 { name } else { "" }, width = usize::from(NAME));
            lines.push(vec![span(name, theme.style(Slot::Key)), span(part, theme.style(Slot::Text))]);
        }
    }
    lines
}

/// Returns the lines that describe what the selected drill would do now.
fn planned(state: &State, drills: &Drills, theme: &Theme, columns: u16) -> Lines {
    let Some((name, drill)) = drills.picked() else { return Lines::new() };
    let (text, muted) = (theme.style(Slot::Text), theme.style(Slot::Muted));
    let mut lines = Lines::new();
    say(&mut lines, theme, columns, "expected", &drill.hypothesis, theme.style(Slot::Title));
    if let Some(why) = &drill.why {
        say(&mut lines, theme, columns, "question", why, muted);
    }
    for (number, step) in (1..).zip(&drill.steps) {
        lines.push(Vec::new());
        let lasts = exact_duration(step.ttl_us);
        say(&mut lines, theme, columns, &format!("step {number}"), &format!("{}, for {lasts}", step.note), text);
        for fault in preview(&state.view, &state.capabilities, state.grammar, step) {
            planned_fault(&mut lines, theme, columns, &fault);
        }
        for text in &step.meanwhile {
            say(&mut lines, theme, columns, "meanwhile", text, muted);
        }
        let conditions = step.expect.iter().chain(&step.after).map(ToString::to_string).collect::<Vec<_>>();
        say(&mut lines, theme, columns, "checks", &conditions.join("; "), muted);
    }
    lines.push(Vec::new());
    let pauses = if drills.pauses { "each step waits for Enter" } else { "without pauses" };
    say(&mut lines, theme, columns, "Enter", &format!("runs it on this cluster, {pauses} (p changes that)"), text);
    say(&mut lines, theme, columns, "command", &format!("raft-tui drill run {name}"), muted);
    lines
}

fn planned_fault(lines: &mut Lines, theme: &Theme, columns: u16, fault: &FaultPreview) {
    say(lines, theme, columns, "fault", &fault.text, theme.style(Slot::Input));
    if let Some(why) = &fault.impossible {
        return say(lines, theme, columns, "", &format!("cannot run here: {why}"), theme.style(Slot::Bad));
    }
    if let Some(impact) = &fault.impact {
        let slot = if impact.is_mild() { Slot::Text } else { Slot::Warn };
        say(lines, theme, columns, "affects", &format!("{}; {}", impact.object, impact.count), theme.style(slot));
    }
    if let Some(expected) = &fault.expected {
        say(lines, theme, columns, "forecast", expected, theme.style(Slot::Text));
    }
}

const fn slot(verdict: DrillVerdict) -> Slot {
    match verdict {
        DrillVerdict::Held => Slot::Ok,
        DrillVerdict::Refused | DrillVerdict::Inconclusive | DrillVerdict::Aborted => Slot::Warn,
        DrillVerdict::Broke | DrillVerdict::Violated => Slot::Bad,
    }
}

/// Returns the lines that describe the running drill's progress.
fn running(run: &DrillRun, theme: &Theme, columns: u16) -> Lines {
    let progress = &run.progress;
    let mut lines = Lines::new();
    for (verdict, why) in &progress.steps {
        say(&mut lines, theme, columns, &verdict.to_string(), why, theme.style(slot(*verdict)));
    }
    let doing = if run.aborts { "healing its faults and stopping" } else { &progress.doing };
    say(&mut lines, theme, columns, &duration(progress.at_us), doing, theme.style(Slot::Title));
    for fault in &progress.faults {
        let left = duration(progress.left_us);
        say(&mut lines, theme, columns, "fault", &format!("{fault}, for {left} more"), theme.style(Slot::Warn));
    }
    lines.extend(progress.conditions.iter().map(|condition| live(condition, theme)));
    if let Some(question) = &progress.question {
        lines.push(Vec::new());
        say(&mut lines, theme, columns, "Enter", question, theme.style(Slot::Key));
    }
    lines.push(Vec::new());
    say(&mut lines, theme, columns, "!", "heals its faults and stops the drill", theme.style(Slot::Muted));
    lines
}

/// Formats a condition with its status and its currently observed value.
fn live(LiveCondition { condition, ruling, is_true, seen }: &LiveCondition, theme: &Theme) -> Vec<Span> {
    let (word, slot) = match (ruling, is_true) {
        (Some(Ruling::Held), _) => ("ok", Slot::Ok),
        (Some(Ruling::Failed), _) => ("FAILED", Slot::Bad),
        (Some(Ruling::Unknown), _) => ("unknown", Slot::Warn),
        (None, true) => ("true now", Slot::Text),
        (None, false) => ("not now", Slot::Muted),
    };
    vec![
        span(format!("{word:<LABEL$}"), theme.style(slot)),
        span(clean(condition), theme.style(Slot::Text)),
        span(format!(": {}", clean(seen)), theme.style(Slot::Muted)),
    ]
}

fn ended(end: &DrillEnd, theme: &Theme, columns: u16) -> Lines {
    let mut lines = Lines::new();
    for (at, line) in end.lines.iter().enumerate() {
        let style = theme.style(if at == 0 { slot(end.verdict) } else { Slot::Text });
        let indent = line.len() - line.trim_start().len();
        let parts = wrap(&clean(line.trim_start()), columns.saturating_sub(u16::try_from(indent).unwrap_or(0)));
        lines.extend(parts.into_iter().map(|part| vec![span(format!("{:indent$}{part}", ""), style)]));
    }
    lines.push(Vec::new());
    let (where_it_is, slot) = match &end.folder {
        Ok(folder) => (format!("{folder}/drill.html"), Slot::Key),
        Err(why) => (why.clone(), Slot::Warn),
    };
    say(&mut lines, theme, columns, "report", &where_it_is, theme.style(slot));
    lines
}
