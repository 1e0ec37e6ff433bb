//! The drills panel: the list of drills, a drill's plan, its progress and its report.

use std::sync::Arc;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::widgets::Widget;

use super::dialog::{self, Dialog};
use crate::drill::fault::StepFault;
use crate::drill::file::{self, Step};
use crate::drill::progress::DrillProgress;
use crate::drill::watch::{ConditionStatus, LiveCondition};
use crate::drill::{Drill, DrillVerdict, catalog, names};
use crate::insight;
use crate::model::grammar::Grammar;
use crate::model::impact::{self, Impact};
use crate::model::{Access, Capabilities, ClusterView, Hosting, Operation, Pace, SessionMode, Supported, policy};
use crate::tui::action::DrillsAction;
use crate::tui::command;
use crate::tui::effect::Effect;
use crate::tui::elements::Tone;
use crate::tui::filters::matches_filter;
use crate::tui::layout::popup;
use crate::tui::state::{InputMode, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::update::{send, toast, warn};
use crate::tui::widgets::frame::{draw_popup, inset};
use crate::tui::widgets::text::{Span, span, wrap, wrap_lines};
use crate::tui::widgets::{ListView, TextView, labeled_lines};
use crate::util::text::safe;
use crate::util::units::{duration, exact_duration};

/// The maximum width of the panel.
const WIDTH: u16 = 130;
/// The width of the name column.
const NAME_WIDTH: u16 = 18;
/// The width of the label column.
const LABEL_WIDTH: usize = 10;

const NEEDS_REAL_TIME: &str = "to run drills on processes, restart with --pace real";

/// The state of the open drills panel.
#[derive(Clone, Debug)]
pub struct DrillsPanel {
    /// The listed drills, each with the name that `raft-tui drill run` accepts.
    pub all: Arc<Vec<(&'static str, Drill)>>,
    pub selected: usize,
    /// Whether the plan of the selected drill is shown instead of the list.
    pub shows_plan: bool,
    /// Whether the drill waits for Enter at each of its steps.
    pub pauses: bool,
    /// The scroll offset, in lines.
    pub scroll: u16,
}

impl DrillsPanel {
    /// Lists all built-in drills.
    pub(crate) fn listed() -> Self {
        Self::matching("")
    }

    /// Lists the drills whose name or hypothesis contains every word of `words`.
    pub(crate) fn matching(words: &str) -> Self {
        let all = catalog::DRILLS.iter().filter_map(|(name, text)| Some((*name, file::parse(text).ok()?)));
        let all = all.filter(|(name, drill)| matches_filter(words, &format!("{name} {}", drill.hypothesis)));
        Self { all: Arc::new(all.collect()), selected: 0, shows_plan: false, pauses: false, scroll: 0 }
    }

    /// Returns the selected drill and its name.
    fn selected_drill(&self) -> Option<&(&'static str, Drill)> {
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

/// A request to start a drill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DrillRequest {
    /// The drill's name in the catalog.
    pub name: &'static str,
    /// Whether the drill waits for Enter at each of its steps.
    pub pauses: bool,
    /// Whether the user has accepted that an attached cluster may lose its leader or majority.
    pub confirmed: bool,
}

/// A drill's fault, resolved against the current state of the cluster.
#[derive(Clone, Debug)]
pub(crate) struct FaultPreview {
    /// The fault's command line. Targets such as `leader` are replaced by node names.
    pub text: String,
    /// The parsed operation, or `None` if the fault is an overload or is invalid.
    pub operation: Option<Operation>,
    pub impact: Option<Impact>,
    /// The forecast for the fault, if one can be made.
    pub expected: Option<String>,
    /// The reason why this cluster cannot run the fault, if any.
    pub unsupported: Option<String>,
}

/// Previews the faults of `step` as if the step started now.
pub(crate) fn preview(
    view: &ClusterView,
    capabilities: &Capabilities,
    grammar: Grammar,
    step: &Step,
) -> Vec<FaultPreview> {
    let roles = names::roles(view);
    let new = names::new_member(view);
    let one = |text: &String| {
        let filled = names::resolve_roles(text, &roles, new).map_err(|reason| reason.0);
        let fault = filled.and_then(|filled| StepFault::parse(&filled, grammar));
        let nothing =
            FaultPreview { text: text.clone(), operation: None, impact: None, expected: None, unsupported: None };
        match fault {
            Err(reason) => FaultPreview { unsupported: Some(reason), ..nothing },
            Ok(StepFault::Overload(_)) => nothing,
            Ok(StepFault::Operation(operation)) => {
                let is_attached = view.session.hosting == Hosting::Attached && !view.is_polled();
                let operation = if is_attached { impact::undoable(operation, step.ttl) } else { operation };
                let undo = impact::undo_all(&operation);
                let cannot = std::iter::once(&operation).chain(&undo).find_map(|one| {
                    match policy::support_for(one, capabilities) {
                        Supported::No(reason) => Some(reason.to_owned()),
                        Supported::Yes => None,
                    }
                });
                FaultPreview {
                    text: command::line(grammar, &operation),
                    impact: impact::estimate(view, &operation),
                    // Omit the predicted durations. They depend on the drill's load, which has not
                    // started yet.
                    expected: insight::forecast(view, &operation).as_ref().map(insight::forecast_without_times),
                    unsupported: cannot,
                    operation: Some(operation),
                }
            }
        }
    };
    step.faults.iter().map(one).collect()
}

/// Opens the drills panel, which shows the running drill or else the list.
pub(crate) fn open(state: &mut State) {
    state.mode = InputMode::Drills(DrillsPanel::listed());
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
        None => confirm_and_start(state),
    }
}

/// Whether the cluster is fixed at a pace at which a drill would be refused.
fn lacks_real_time(state: &State) -> bool {
    state.view.pace != Pace::REAL && state.view.session.hosting == Hosting::Processes
}

/// Starts the selected drill. Asks for confirmation in production, or if an attached cluster would
/// lose its leader or majority.
fn confirm_and_start(state: &mut State) -> Vec<Effect> {
    let InputMode::Drills(drills) = &state.mode else { return Vec::new() };
    let Some((name, drill)) = drills.selected_drill() else { return Vec::new() };
    let request = DrillRequest { name, pauses: drills.pauses, confirmed: false };
    if lacks_real_time(state) {
        return warn(state, NEEDS_REAL_TIME);
    }
    if !matches!(state.view.session.mode, SessionMode::Owner) && !state.view.session.mode.allows(Access::Chaos) {
        let obstacle = state.view.session.arm_error(Access::Chaos);
        return warn(state, obstacle.as_deref().unwrap_or("not armed for drill: type :arm drill 15m REASON"));
    }
    let faults: Vec<_> = drill
        .steps
        .iter()
        .flat_map(|step| preview(&state.view, &state.session.capabilities(), state.session.grammar(), step))
        .collect();
    if let Some(reason) = faults.iter().find_map(|fault| fault.unsupported.clone()) {
        return warn(state, &format!("cannot run here: {reason}"));
    }
    let worst = faults
        .into_iter()
        .filter_map(|fault| fault.operation.zip(fault.impact))
        .min_by_key(|(_, impact)| impact.is_mild());
    match worst {
        Some((operation, impact)) if state.session.attachment().is_production => {
            dialog::open_confirm(state, operation, Impact { confirmation: safe(&state.view.name), ..impact });
        }
        None if state.session.attachment().is_production => {
            return warn(
                state,
                "in production, run this drill with `raft-tui drill run`, which asks for the cluster's name",
            );
        }
        Some((operation, _)) if dialog::confirm(state, &operation) => {}
        _ => return start(state, request),
    }
    if let InputMode::Dialog(Dialog::Confirm(confirm)) = &mut state.mode {
        confirm.drill = Some(DrillRequest { confirmed: true, ..request });
    }
    Vec::new()
}

pub(crate) fn start(state: &mut State, request: DrillRequest) -> Vec<Effect> {
    let mut drills = DrillsPanel::listed();
    drills.selected = drills.all.iter().position(|(name, _)| *name == request.name).unwrap_or(0);
    let title = drills.selected_drill().map_or_else(String::new, |(_, drill)| drill.name.clone());
    state.mode = InputMode::Drills(drills);
    state.search = None;
    state.drill = Some(DrillRun { title, progress: DrillProgress::default(), is_aborting: false, end: None });
    vec![Effect::StartDrill(request)]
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
            run.end = Some(end);
            if !matches!(state.mode, InputMode::Drills(_)) {
                toast(state, Tone::Info, text);
            }
        }
    }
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
        (None, Some((_, drill))) if drills.shows_plan => {
            (drill.name.as_str(), "not started", plan_lines(state, drills, theme, columns))
        }
        (None, None) => ("Drills", "/ searches", vec![vec![span("no matching drills", theme.style(Slot::Muted))]]),
        (None, Some(_)) if lacks_real_time(state) => {
            ("Drills", NEEDS_REAL_TIME, list_lines(&drills.all, theme, columns))
        }
        (None, Some(_)) => ("Drills", "/ searches  Enter shows what it does", list_lines(&drills.all, theme, columns)),
    };
    let rows = u16::try_from(lines.len() + 2).unwrap_or(u16::MAX);
    (title, note, lines, popup(state, body, WIDTH, rows))
}

pub(crate) fn draw(state: &State, drills: &DrillsPanel, theme: &Theme, body: Rect, buf: &mut Buffer) {
    let (title, note, lines, area) = lay_out(state, drills, theme, body);
    let inner = inset(draw_popup(state, theme, &safe(title), &[span(note, theme.style(Slot::Muted))], area, buf));
    if state.drill.is_none() && !drills.shows_plan && drills.selected_drill().is_some() {
        let [start, end] = [drills.selected, drills.selected + 1]
            .map(|count| list_lines(&drills.all[..count], theme, inner.width).len());
        ListView::new(state, theme, lines).highlight(start..end).scroll_to(end - 1).render(inner, buf);
    } else {
        TextView::new(state, &lines).scroll(drills.scroll).render(inner, buf);
    }
}

/// Appends a label and a value, wrapping the value as needed.
fn push_labeled(lines: &mut Lines, theme: &Theme, columns: u16, word: &str, value: &str, style: Style) {
    lines.extend(labeled_lines(theme, word, LABEL_WIDTH, &safe(value), style, columns));
}

/// Returns the name and the wrapped hypothesis of each drill.
fn list_lines(drills: &[(&str, Drill)], theme: &Theme, columns: u16) -> Lines {
    let mut lines = Lines::new();
    for (name, drill) in drills {
        for (row, part) in wrap(&drill.hypothesis, columns.saturating_sub(NAME_WIDTH)).into_iter().enumerate() {
            let name = format!("{:<width$}", if row == 0 { name } else { "" }, width = usize::from(NAME_WIDTH));
            lines.push(vec![span(name, theme.style(Slot::Key)), span(part, theme.style(Slot::Text))]);
        }
    }
    lines
}

/// Returns the lines that describe what the selected drill would do now.
fn plan_lines(state: &State, drills: &DrillsPanel, theme: &Theme, columns: u16) -> Lines {
    let Some((name, drill)) = drills.selected_drill() else { return Lines::new() };
    let text = theme.style(Slot::Text);
    let muted = theme.style(Slot::Muted);
    let mut lines = Lines::new();
    push_labeled(&mut lines, theme, columns, "expected", &drill.hypothesis, theme.style(Slot::Title));
    if let Some(reason) = &drill.purpose {
        push_labeled(&mut lines, theme, columns, "question", reason, muted);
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
        for fault in preview(&state.view, &state.session.capabilities(), state.session.grammar(), step) {
            push_fault(&mut lines, theme, columns, &fault);
        }
        for text in &step.concurrent {
            push_labeled(&mut lines, theme, columns, "meanwhile", text, muted);
        }
        let conditions = step.expect.iter().chain(&step.after).map(ToString::to_string).collect::<Vec<_>>();
        push_labeled(&mut lines, theme, columns, "checks", &conditions.join("; "), muted);
    }
    lines.push(Vec::new());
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
    if let Some(reason) = &fault.unsupported {
        return push_labeled(lines, theme, columns, "", &format!("cannot run here: {reason}"), theme.style(Slot::Bad));
    }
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
