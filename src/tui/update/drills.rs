//! Drills: picked from a list, looked at, run, and ended early.

use super::{dialog, send, toast, toasted};
use crate::model::impact::Impact;
use crate::model::{Access, Operation, SessionMode, policy};
use crate::tui::action::DrillsAction;
use crate::tui::clean::clean;
use crate::tui::dialog::Dialog;
use crate::tui::drills::{DrillNews, DrillRun, DrillWish, Drills, preview};
use crate::tui::effect::Effect;
use crate::tui::elements::Tone;
use crate::tui::state::{InputMode, State};

/// Opens the drills panel, which shows the running drill or else the list.
pub(super) fn open(state: &mut State) {
    state.mode = InputMode::Drills(Drills::listed());
}

pub(super) fn act(state: &mut State, action: DrillsAction) -> Vec<Effect> {
    let InputMode::Drills(drills) = &mut state.mode else { return Vec::new() };
    let (last, is_list) = (drills.all.len().saturating_sub(1), state.drill.is_none() && !drills.is_open);
    match action {
        DrillsAction::Up if is_list => drills.selected = drills.selected.saturating_sub(1),
        DrillsAction::Down if is_list => drills.selected = (drills.selected + 1).min(last),
        DrillsAction::Up => drills.scroll = drills.scroll.saturating_sub(1),
        DrillsAction::Down => drills.scroll = drills.scroll.saturating_add(1).min(200),
        DrillsAction::Pauses => drills.pauses = !drills.pauses,
        DrillsAction::Abort => return stop_all(state),
        DrillsAction::Go => return go(state),
        DrillsAction::Back if drills.is_open && state.drill.is_none() => (drills.is_open, drills.scroll) = (false, 0),
        DrillsAction::Back => state.mode = InputMode::Browse,
    }
    Vec::new()
}

/// Handles Enter, which opens a drill's plan, starts the drill, confirms a step or closes the
/// report.
fn go(state: &mut State) -> Vec<Effect> {
    let InputMode::Drills(drills) = &mut state.mode else { return Vec::new() };
    drills.scroll = 0;
    match &state.drill {
        Some(run) if run.end.is_some() => {
            (state.drill, drills.is_open) = (None, false);
            Vec::new()
        }
        Some(run) if run.progress.question.is_some() => vec![Effect::AnswerDrill],
        Some(_) => toasted(state, "the drill is running: ! stops it, Esc shows the cluster"),
        None if !drills.is_open => {
            drills.is_open = drills.picked().is_some();
            Vec::new()
        }
        None => begin(state),
    }
}

/// Starts the selected drill. Asks for confirmation in production, or if an attached cluster would
/// lose its leader or majority.
fn begin(state: &mut State) -> Vec<Effect> {
    let InputMode::Drills(drills) = &state.mode else { return Vec::new() };
    let Some((name, drill)) = drills.picked() else { return Vec::new() };
    let wish = DrillWish { name, pauses: drills.pauses, confirmed: false };
    if !matches!(state.view.session.mode, SessionMode::Own) && !state.view.session.mode.allows(Access::Chaos) {
        return toasted(state, "read-only: press A and arm for a drill");
    }
    let faults: Vec<_> =
        drill.steps.iter().flat_map(|step| preview(&state.view, &state.capabilities, state.grammar, step)).collect();
    if let Some(why) = faults.iter().find_map(|fault| fault.impossible.clone()) {
        return toasted(state, &format!("cannot run here: {why}"));
    }
    let worst = faults
        .into_iter()
        .filter_map(|fault| fault.operation.zip(fault.impact))
        .min_by_key(|(_, impact)| impact.is_mild());
    match worst {
        Some((operation, impact)) if state.attachment.is_production => {
            dialog::ask(state, operation, Impact { wants: clean(&state.view.name), ..impact });
        }
        None if state.attachment.is_production => {
            return toasted(
                state,
                "in production, run this drill with `raft-tui drill run`, which asks for the cluster's name",
            );
        }
        Some((operation, _)) if dialog::confirm(state, &operation) => {}
        _ => return start(state, wish),
    }
    if let InputMode::Dialog(Dialog::Confirm(confirm)) = &mut state.mode {
        confirm.drill = Some(DrillWish { confirmed: true, ..wish });
    }
    Vec::new()
}

pub(super) fn start(state: &mut State, wish: DrillWish) -> Vec<Effect> {
    let mut drills = Drills::listed();
    drills.selected = drills.all.iter().position(|(name, _)| *name == wish.name).unwrap_or(0);
    let title = drills.picked().map_or_else(String::new, |(_, drill)| drill.name.clone());
    (state.mode, state.search) = (InputMode::Drills(drills), None);
    state.drill =
        Some(DrillRun { title, progress: crate::drill::progress::DrillProgress::default(), aborts: false, end: None });
    vec![Effect::StartDrill(wish)]
}

/// Performs the emergency stop: ends the drill and the load, and heals all faults, as far as the
/// session allows.
pub fn stop_all(state: &mut State) -> Vec<Effect> {
    if state.replay.is_some() {
        return vec![Effect::StopAll];
    }
    // Effects are performed from the last to the first.
    let mut effects = Vec::new();
    if !state.view.faults.is_empty() && policy::of(&Operation::Heal).is_met(&state.view.session) {
        effects.extend(send(state, Operation::Heal));
    }
    if state.view.load.is_some() && policy::of(&Operation::LoadStop).is_met(&state.view.session) {
        effects.extend(send(state, Operation::LoadStop));
    }
    if let Some(run) = state.drill.as_mut().filter(|run| run.end.is_none()) {
        run.aborts = true;
        effects.push(Effect::AbortDrill);
    }
    if effects.is_empty() {
        return toasted(state, "nothing to stop: no drill, no load, and no fault that this console may heal");
    }
    effects
}

/// Stores the running drill's progress or result.
pub(super) fn hear(state: &mut State, news: DrillNews) {
    let Some(run) = &mut state.drill else { return };
    state.dirty = true;
    match news {
        DrillNews::Progress(progress) => run.progress = progress,
        DrillNews::Ended(end) => {
            let text = format!("{}: {}; D shows the report", run.title, end.verdict);
            run.end = Some(end);
            if !matches!(state.mode, InputMode::Drills(_)) {
                toast(state, Tone::Info, text);
            }
        }
    }
}
