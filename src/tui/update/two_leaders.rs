//! Pauses the clock at the moment when two nodes both believe that they lead.

use super::{send, toast};
use crate::model::{ClusterView, Operation};
use crate::raft::NodeId;
use crate::tui::action::{BrowseAction, check_allowed};
use crate::tui::effect::Effect;
use crate::tui::elements::Tone;
use crate::tui::panels::presentation::active_show;
use crate::tui::state::State;

/// The clock rate at which a leader that is cut off outlasts the election of its successor.
pub(crate) const SLOW_RATE: &str = "1/8";

fn is_allowed(state: &State, operation: &Operation) -> bool {
    check_allowed(operation, state.session.capabilities(), &state.view.session.mode).is_yes()
}

/// Returns whether the console can pause this cluster.
pub(crate) fn is_available(state: &State) -> bool {
    state.replay.is_none() && is_allowed(state, &Operation::Stop)
}

pub(crate) fn toggle(state: &mut State) {
    state.pauses_at_two_leaders = !state.pauses_at_two_leaders;
    let verb = if state.pauses_at_two_leaders { "pauses" } else { "keeps running" };
    toast(state, Tone::Info, format!("the clock {verb} when two nodes both believe that they lead"));
}

/// Returns the faults that slow the clocks of `nodes`, if the cluster supports them.
pub(crate) fn slow_clocks(state: &State, nodes: &[NodeId]) -> Vec<Operation> {
    let skew = |node| state.session.grammar().parse(&format!("skew-clock {node} {SLOW_RATE}")).ok();
    nodes.iter().filter_map(skew).filter(|operation| is_allowed(state, operation)).collect()
}

/// Pauses the clock if a second leader has appeared since the view `before`.
pub(super) fn step(state: &mut State, before: &ClusterView) -> Vec<Effect> {
    // Scenes pause by themselves, and a pause would spoil a drill's measurements.
    let is_scripted = active_show(state).is_some() || state.drill.as_ref().is_some_and(|run| run.end.is_none());
    if !state.pauses_at_two_leaders || is_scripted || state.view.stopped || !is_available(state) {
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
