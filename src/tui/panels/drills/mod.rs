//! The drills panel: the list of drills, a drill's plan, its progress and its report.

mod start;

use std::sync::Arc;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::widgets::Widget;

pub use self::start::DrillRequest;
use self::start::{FaultPreview, NEEDS_REAL_TIME, lacks_real_time, preview};
pub(crate) use self::start::{request, start};
use crate::drill::progress::DrillProgress;
use crate::drill::watch::{ConditionStatus, LiveCondition};
use crate::drill::{Drill, DrillVerdict, catalog, file};
use crate::model::{Operation, policy};
use crate::tui::action::DrillsAction;
use crate::tui::effect::Effect;
use crate::tui::elements::Tone;
use crate::tui::event_log::EventLine;
use crate::tui::filters::matches_filter;
use crate::tui::layout::popup;
use crate::tui::state::{InputMode, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::update::{send, toast, warn};
use crate::tui::widgets::frame::{draw_popup, inset};
use crate::tui::widgets::text::{Span, padded, span, truncate, wrap, wrap_lines};
use crate::tui::widgets::{ListView, TextView, labeled_lines};
use crate::util::text::{safe, shell_words};
use crate::util::units::{duration, exact_duration};

/// The maximum width of the panel.
const WIDTH: u16 = 130;
/// The width of the name column.
const NAME_WIDTH: u16 = 18;
/// The width of the label column.
const LABEL_WIDTH: usize = 10;

/// A drill, and the name or path with which `raft-tui drill run` runs it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedDrill {
    pub name: String,
    pub drill: Arc<Drill>,
}

/// The user's own drill files.
#[derive(Clone, Debug, Default)]
pub struct OwnDrills {
    pub drills: Vec<ListedDrill>,
    /// What is wrong with each file that is meant to be a drill, but cannot be read.
    pub errors: Vec<String>,
}

/// The state of the open drills panel.
#[derive(Clone, Debug)]
pub struct DrillsPanel {
    pub all: Vec<ListedDrill>,
    pub selected: usize,
    /// Whether the plan of the selected drill is shown instead of the list.
    pub shows_plan: bool,
    /// Whether the drill waits for Enter at each of its steps.
    pub pauses: bool,
    /// The scroll offset, in lines.
    pub scroll: u16,
}

impl DrillsPanel {
    /// Lists the drills whose name or hypothesis contains every word of `words`, the user's own first.
    pub(crate) fn matching(state: &State, words: &str) -> Self {
        let mut all = state.panels.own_drills.drills.clone();
        for (name, text) in catalog::DRILLS {
            all.extend(file::parse(text).map(|drill| ListedDrill { name: (*name).to_owned(), drill: Arc::new(drill) }));
        }
        all.retain(|listed| matches_filter(words, &format!("{} {}", listed.name, listed.drill.hypothesis)));
        Self { all, selected: 0, shows_plan: false, pauses: false, scroll: 0 }
    }

    fn selected_drill(&self) -> Option<&ListedDrill> {
        self.all.get(self.selected)
    }
}

/// A drill started from the dashboard.
#[derive(Clone, Debug)]
pub struct DrillRun {
    pub title: String,
    pub progress: DrillProgress,
    /// Whether the user has asked the drill to stop.
    pub is_aborting: bool,
    pub end: Option<DrillResult>,
}

/// The result of a finished drill.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DrillResult {
    pub verdict: DrillVerdict,
    /// The lines of the short text report.
    pub lines: Vec<String>,
    /// The directory of the full report, or the reason why no report was saved.
    pub report_dir: Result<String, String>,
}

/// An update from the running drill.
#[derive(Clone, Debug)]
pub enum DrillUpdate {
    Progress(DrillProgress),
    Ended(DrillResult),
}

/// Opens the drills panel, which shows the running drill or else the list.
pub(crate) fn open(state: &mut State) {
    state.mode = InputMode::Drills(DrillsPanel::matching(state, ""));
}

/// Opens the plan of the drill with this name or path, if it is in the list.
pub(crate) fn open_plan(state: &mut State, name: &str) {
    let mut drills = DrillsPanel::matching(state, "");
    if let Some(position) = drills.all.iter().position(|listed| listed.name == name) {
        drills.selected = position;
        drills.shows_plan = true;
    }
    state.mode = InputMode::Drills(drills);
}

pub(crate) fn handle_action(state: &mut State, action: DrillsAction) -> Vec<Effect> {
    let InputMode::Drills(drills) = &state.mode else { return Vec::new() };
    let (.., lines, area) = lay_out(state, drills, &Theme::plain(), state.areas().body);
    let max_scroll = (lines.len() as u16).saturating_sub(area.height.saturating_sub(2));
    let InputMode::Drills(drills) = &mut state.mode else { return Vec::new() };
    let last = drills.all.len().saturating_sub(1);
    let is_list = state.drill.is_none() && !drills.shows_plan;
    match action {
        DrillsAction::Up if is_list => drills.selected = drills.selected.saturating_sub(1),
        DrillsAction::Down if is_list => drills.selected = (drills.selected + 1).min(last),
        DrillsAction::Up => drills.scroll = drills.scroll.min(max_scroll).saturating_sub(1),
        DrillsAction::Down => drills.scroll = drills.scroll.saturating_add(1).min(max_scroll),
        DrillsAction::Pauses => drills.pauses = !drills.pauses,
        DrillsAction::Abort => return stop_all(state),
        DrillsAction::Go => return on_enter(state),
        DrillsAction::Back if drills.shows_plan && state.drill.is_none() => {
            drills.shows_plan = false;
            drills.scroll = 0;
        }
        DrillsAction::Back => state.mode = InputMode::Browse,
    }
    Vec::new()
}

/// Handles Enter, which opens a drill's plan, starts the drill, confirms a step or closes the
/// report.
fn on_enter(state: &mut State) -> Vec<Effect> {
    let InputMode::Drills(drills) = &mut state.mode else { return Vec::new() };
    drills.scroll = 0;
    match &state.drill {
        Some(run) if run.end.is_some() => {
            state.drill = None;
            drills.shows_plan = false;
            Vec::new()
        }
        Some(run) if run.progress.question.is_some() => vec![Effect::AnswerDrill],
        Some(_) => warn(state, "the drill is running: ! stops it, Esc shows the cluster"),
        None if !drills.shows_plan => {
            drills.shows_plan = drills.selected_drill().is_some();
            Vec::new()
        }
        None => match drills.selected_drill().cloned() {
            Some(listed) => {
                let pauses = drills.pauses;
                request(state, DrillRequest { listed, pauses, confirmed: false })
            }
            None => Vec::new(),
        },
    }
}

/// Performs the emergency stop: ends the drill and the load, and heals all faults, as far as the
/// session allows.
pub(crate) fn stop_all(state: &mut State) -> Vec<Effect> {
    if state.replay.is_some() {
        return vec![Effect::StopAll];
    }
    // The event loop performs effects last to first. So the drill is aborted first, and the faults
    // are healed last.
    let mut effects = Vec::new();
    if !state.view.faults.is_empty() && policy::required_for(&Operation::Heal).is_met(&state.view.session) {
        effects.extend(send(state, Operation::Heal));
    }
    if state.view.load.is_some() && policy::required_for(&Operation::LoadStop).is_met(&state.view.session) {
        effects.extend(send(state, Operation::LoadStop));
    }
    if let Some(run) = state.drill.as_mut().filter(|run| run.end.is_none()) {
        run.is_aborting = true;
        effects.push(Effect::AbortDrill);
    }
    if effects.is_empty() {
        return warn(state, "nothing to stop: no drill, no load, and no fault that this console may heal");
    }
    effects
}

/// Stores the running drill's progress or result.
pub(crate) fn on_update(state: &mut State, update: DrillUpdate) {
    let Some(run) = &mut state.drill else { return };
    state.display.invalidate();
    match update {
        DrillUpdate::Progress(progress) => run.progress = progress,
        DrillUpdate::Ended(end) => {
            let text = format!("{}: {}; D shows the report", run.title, end.verdict);
            // The event log keeps the verdict and the path after the report has been closed.
            let location = end.report_dir.as_ref().map_or_default(|dir| format!("; the report is {dir}/drill.html"));
            let line = format!("drill {}: {}{location}", run.title, end.verdict);
            run.end = Some(end);
            record(state, &line);
            if !matches!(state.mode, InputMode::Drills(_)) {
                toast(state, Tone::Info, text);
            }
        }
    }
}

/// Adds a line about a drill to the milestones.
fn record(state: &mut State, text: &str) {
    let now = state.view.now;
    let line = EventLine::remark(now, state.view.unix_time_at(now), safe(text), Tone::Info);
    state.events.push(EventLine { milestone: Some(safe(text)), ..line });
}

type Lines = Vec<Vec<Span>>;

/// Returns the panel's title, note and lines, and its area within `body`.
fn lay_out<'a>(
    state: &'a State,
    drills: &'a DrillsPanel,
    theme: &Theme,
    body: Rect,
) -> (&'a str, &'static str, Lines, Rect) {
    let columns = popup(state, body, WIDTH, 0).width.saturating_sub(4);
    let (title, note, lines) = match (&state.drill, drills.selected_drill()) {
        (Some(run), _) => match &run.end {
            Some(end) => (run.title.as_str(), "Enter: go back", report_lines(end, theme, columns)),
            None => (run.title.as_str(), "Esc hides; the drill continues", progress_lines(run, theme, columns)),
        },
        (None, Some(ListedDrill { drill, .. })) if drills.shows_plan => {
            (drill.name.as_str(), "not started", plan_lines(state, drills, theme, columns))
        }
        (None, None) => ("Drills", "/ searches", vec![vec![span("no matching drills", theme.style(Slot::Muted))]]),
        (None, Some(_)) => {
            let note = if lacks_real_time(state) { NEEDS_REAL_TIME } else { "/ searches  Enter shows what it does" };
            ("Drills", note, list_lines(state, &drills.all, theme, columns))
        }
    };
    let rows = u16::try_from(lines.len() + 2).unwrap_or(u16::MAX);
    (title, note, lines, popup(state, body, WIDTH, rows))
}

pub(crate) fn draw(state: &State, drills: &DrillsPanel, theme: &Theme, body: Rect, buf: &mut Buffer) {
    let (title, note, lines, area) = lay_out(state, drills, theme, body);
    let inner = inset(draw_popup(state, theme, &safe(title), &[span(note, theme.style(Slot::Muted))], area, buf));
    if state.drill.is_none() && !drills.shows_plan && drills.selected_drill().is_some() {
        let [start, end] = [drills.selected, drills.selected + 1]
            .map(|count| list_lines(state, &drills.all[..count], theme, inner.width).len());
        ListView::new(state, theme, lines).highlight(start..end).scroll_to(end - 1).render(inner, buf);
    } else {
        TextView::new(state, &lines).scroll(drills.scroll).render(inner, buf);
    }
}

/// Appends a label and a value, wrapping the value as needed.
fn push_labeled(lines: &mut Lines, theme: &Theme, columns: u16, word: &str, value: &str, style: Style) {
    lines.extend(labeled_lines(theme, word, LABEL_WIDTH, &safe(value), style, columns));
}

/// Returns the errors in the user's files, and then the name and the wrapped hypothesis of each drill.
fn list_lines(state: &State, drills: &[ListedDrill], theme: &Theme, columns: u16) -> Lines {
    let mut lines = Lines::new();
    for error in &state.panels.own_drills.errors {
        lines.extend(wrap(&safe(error), columns).into_iter().map(|part| vec![span(part, theme.style(Slot::Warn))]));
    }
    for ListedDrill { name, drill } in drills {
        let name = safe(name.rsplit('/').next().unwrap_or_default());
        let mut label = padded(&truncate(&name, NAME_WIDTH - 1, state.glyphs()), NAME_WIDTH);
        for part in wrap(&safe(&drill.hypothesis), columns.saturating_sub(NAME_WIDTH)) {
            let label = std::mem::replace(&mut label, padded("", NAME_WIDTH));
            lines.push(vec![span(label, theme.style(Slot::Key)), span(part, theme.style(Slot::Text))]);
        }
    }
    lines
}

/// Returns a command as its file has it: a line for the shell gets no second layer of quotes.
fn as_written(command: &[String]) -> String {
    match command {
        [shell, flag, line] if shell == "sh" && flag == "-c" => line.clone(),
        _ => shell_words(command),
    }
}

/// Returns the lines that describe what the selected drill would do now.
fn plan_lines(state: &State, drills: &DrillsPanel, theme: &Theme, columns: u16) -> Lines {
    let Some(listed @ ListedDrill { name, drill }) = drills.selected_drill() else { return Lines::new() };
    let text = theme.style(Slot::Text);
    let muted = theme.style(Slot::Muted);
    let mut lines = Lines::new();
    push_labeled(&mut lines, theme, columns, "expected", &drill.hypothesis, theme.style(Slot::Title));
    if let Some(reason) = &drill.purpose {
        push_labeled(&mut lines, theme, columns, "question", reason, muted);
    }
    // The commands come before the steps, so that a long plan cannot hide them below the screen.
    let probes =
        if drill.probes.is_empty() { &state.session.attachment().drills.settings.probes } else { &drill.probes };
    let probes = probes.iter().map(|probe| format!("{}, as the probe {}", as_written(&probe.command), probe.name));
    for command in probes.chain(drill.alert.iter().map(|alert| format!("{}, as the alert", alert.run))) {
        push_labeled(&mut lines, theme, columns, "runs here", &command, theme.style(Slot::Warn));
    }
    for (number, step) in (1..).zip(&drill.steps) {
        lines.push(Vec::new());
        let lasts = exact_duration(step.ttl);
        push_labeled(
            &mut lines,
            theme,
            columns,
            &format!("step {number}"),
            &format!("{}, for {lasts}", step.note),
            text,
        );
        for text in &step.prepare {
            push_labeled(&mut lines, theme, columns, "first", text, muted);
        }
        // Who leads after the first step, and so who has which role, is not known yet.
        if number == 1 {
            for fault in preview(state, step) {
                push_fault(&mut lines, theme, columns, &fault);
            }
        } else {
            for fault in &step.faults {
                push_labeled(&mut lines, theme, columns, "fault", fault, theme.style(Slot::Input));
            }
        }
        for text in &step.concurrent {
            push_labeled(&mut lines, theme, columns, "meanwhile", text, muted);
        }
        let conditions = step.expect.iter().chain(&step.after).map(ToString::to_string).collect::<Vec<_>>();
        push_labeled(&mut lines, theme, columns, "checks", &conditions.join("; "), muted);
    }
    lines.push(Vec::new());
    if let Some(refusal) = start::refusal(state, listed) {
        push_labeled(&mut lines, theme, columns, "not here", &refusal.reason, theme.style(Slot::Bad));
        if let Some(command) = &refusal.command {
            push_labeled(&mut lines, theme, columns, "command", command, theme.style(Slot::Key));
        }
        return lines;
    }
    let pauses = if drills.pauses { "each step waits for Enter" } else { "without waiting" };
    push_labeled(
        &mut lines,
        theme,
        columns,
        "Enter",
        &format!("runs it on this cluster, {pauses} (p changes that)"),
        text,
    );
    push_labeled(
        &mut lines,
        theme,
        columns,
        "command",
        &state.session.attachment().drill_command(&state.view, name),
        muted,
    );
    lines
}

fn push_fault(lines: &mut Lines, theme: &Theme, columns: u16, fault: &FaultPreview) {
    push_labeled(lines, theme, columns, "fault", &fault.text, theme.style(Slot::Input));
    if let Some(impact) = &fault.impact {
        let slot = if impact.is_mild() { Slot::Text } else { Slot::Warn };
        push_labeled(
            lines,
            theme,
            columns,
            "affects",
            &format!("{}; {}", impact.target, impact.count),
            theme.style(slot),
        );
    }
    if let Some(expected) = &fault.expected {
        push_labeled(lines, theme, columns, "forecast", expected, theme.style(Slot::Text));
    }
}

const fn verdict_slot(verdict: DrillVerdict) -> Slot {
    match verdict {
        DrillVerdict::Held => Slot::Ok,
        DrillVerdict::Refused | DrillVerdict::Inconclusive | DrillVerdict::Aborted => Slot::Warn,
        DrillVerdict::Broke | DrillVerdict::Violated => Slot::Bad,
    }
}

/// Returns the lines that describe the running drill's progress.
fn progress_lines(run: &DrillRun, theme: &Theme, columns: u16) -> Lines {
    let progress = &run.progress;
    let mut lines = Lines::new();
    for (verdict, reason) in &progress.steps {
        push_labeled(&mut lines, theme, columns, &verdict.to_string(), reason, theme.style(verdict_slot(*verdict)));
    }
    let doing = if run.is_aborting { "healing its faults and stopping" } else { &progress.activity };
    push_labeled(&mut lines, theme, columns, &duration(progress.at), doing, theme.style(Slot::Title));
    for fault in &progress.faults {
        let left = duration(progress.remaining);
        push_labeled(
            &mut lines,
            theme,
            columns,
            "fault",
            &format!("{fault}, for {left} more"),
            theme.style(Slot::Warn),
        );
    }
    lines.extend(wrap_lines(
        progress.conditions.iter().map(|condition| condition_line(condition, theme)).collect(),
        columns,
    ));
    if let Some(question) = &progress.question {
        lines.push(Vec::new());
        push_labeled(&mut lines, theme, columns, "Enter", question, theme.style(Slot::Key));
    }
    push_labeled(&mut lines, theme, columns, "!", "heals its faults and stops the drill", theme.style(Slot::Muted));
    lines
}

/// Formats a condition with its status and its currently observed value.
fn condition_line(
    LiveCondition { condition, status: ruling, is_true, observed: seen }: &LiveCondition,
    theme: &Theme,
) -> Vec<Span> {
    let (word, slot) = match (ruling, is_true) {
        (Some(ConditionStatus::Held), _) => ("ok", Slot::Ok),
        (Some(ConditionStatus::Failed), _) => ("FAILED", Slot::Bad),
        (Some(ConditionStatus::Unknown), _) => ("unknown", Slot::Warn),
        (None, true) => ("true now", Slot::Text),
        (None, false) => ("not now", Slot::Muted),
    };
    vec![
        span(format!("{word:<LABEL_WIDTH$}"), theme.style(slot)),
        span(safe(condition), theme.style(Slot::Text)),
        span(format!(": {}", safe(seen)), theme.style(Slot::Muted)),
    ]
}

fn report_lines(end: &DrillResult, theme: &Theme, columns: u16) -> Lines {
    let mut lines = Lines::new();
    for (at, line) in end.lines.iter().enumerate() {
        let style = theme.style(if at == 0 { verdict_slot(end.verdict) } else { Slot::Text });
        let indent = line.len() - line.trim_start().len();
        let parts = wrap(&safe(line.trim_start()), columns.saturating_sub(u16::try_from(indent).unwrap_or(0)));
        lines.extend(parts.into_iter().map(|part| vec![span(format!("{:indent$}{part}", ""), style)]));
    }
    lines.push(Vec::new());
    let (location, slot) = match &end.report_dir {
        Ok(dir) => (format!("{dir}/drill.html"), Slot::Key),
        Err(reason) => (reason.clone(), Slot::Warn),
    };
    push_labeled(&mut lines, theme, columns, "report", &location, theme.style(slot));
    lines
}
