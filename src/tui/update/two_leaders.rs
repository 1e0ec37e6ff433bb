//! Pauses the clock at the moment when two nodes both believe that they lead.

use super::{send, toast};
use crate::model::{ClusterView, Operation};

use crate::tui::action::BrowseAction;
use crate::tui::effect::Effect;
use crate::tui::elements::Tone;
use crate::tui::panels::presentation::active_show;
use crate::tui::state::State;

pub(crate) fn toggle(state: &mut State) {
    state.pauses_at_two_leaders = !state.pauses_at_two_leaders;
    let verb = if state.pauses_at_two_leaders { "pauses" } else { "keeps running" };
    toast(state, Tone::Info, format!("the clock {verb} when two nodes both believe that they lead"));
}

/// Pauses the clock if a second leader has appeared since the view `before`.
pub(super) fn step(state: &mut State, before: &ClusterView) -> Vec<Effect> {
    // Scenes pause by themselves, and a pause would spoil a drill's measurements.
    let is_scripted = active_show(state).is_some() || state.drill.as_ref().is_some_and(|run| run.end.is_none());
    if !state.pauses_at_two_leaders || is_scripted || state.view.stopped || state.replay.is_some() {
        return Vec::new();
    }
    let text = match state.view.self_declared_leaders()[..] {
        [new, old, ..] if before.self_declared_leaders().len() < 2 => {
            let key = state.keymap.key_of(BrowseAction::Clock);
            format!("paused: {} was elected before {} stepped down; {key} resumes", new.id, old.id)
        }
        _ => return Vec::new(),
    };
    toast(state, Tone::Warn, text);
    send(state, Operation::Stop)
}
