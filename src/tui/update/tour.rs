//! Advances the tour, and pauses the clock at the moments that it describes.

use super::{send, toast};
use crate::model::{Hosting, Operation};
use crate::tui::effect::Effect;
use crate::tui::elements::Tone;
use crate::tui::state::State;
use crate::tui::tour::{Tour, TourStep};

/// Starts the tour, or says why this cluster does not suit it.
pub fn begin(state: &mut State) {
    if state.view.session.hosting == Hosting::Attached || state.view.is_polled() || state.view.nodes.len() < 3 {
        let why = "the tour needs its own cluster of at least 3 raft-tui nodes: run raft-tui --tour";
        return toast(state, Tone::Warn, why.to_owned());
    }
    state.tour = Some(Tour::at(TourStep::Leader, &state.view));
}

/// Handles Enter. Returns false unless the tour was waiting for it.
pub(super) fn confirm(state: &mut State) -> bool {
    let Some(tour) = &state.tour else { return false };
    let next = match tour.step {
        TourStep::Leader => Some(TourStep::Write),
        TourStep::Log => Some(TourStep::Crash),
        TourStep::End => None,
        TourStep::Write
        | TourStep::Crash
        | TourStep::Restart
        | TourStep::Partition
        | TourStep::MinorityWrite
        | TourStep::Heal => {
            return false;
        }
    };
    enter(state, next.map(|step| Tour::at(step, &state.view)));
    true
}

fn enter(state: &mut State, tour: Option<Tour>) {
    if let Some(leader) = tour.as_ref().and_then(|tour| tour.leader).filter(|_| state.menu.is_none()) {
        state.selected = leader;
    }
    (state.tour, state.dirty) = (tour, true);
}

/// Goes to the next step if this one is done, and pauses or resumes the clock.
pub(super) fn step(state: &mut State) -> Vec<Effect> {
    let Some(tour) = &state.tour else { return Vec::new() };
    if let Some(next) = tour.next(&state.view) {
        // Pause only in-process clusters, because stopped processes cannot be partitioned or
        // healed.
        let pauses = matches!(next.step, TourStep::Partition | TourStep::Heal)
            && state.view.session.hosting == Hosting::InProcess;
        enter(state, Some(next));
        return if pauses { send(state, Operation::Stop) } else { Vec::new() };
    }
    let has_acted = state.asked.last().is_some_and(|asked| {
        asked.id + 1 == state.next_id
            && matches!(
                (tour.step, &asked.operation),
                (TourStep::MinorityWrite, Operation::Submit { .. }) | (TourStep::Heal, Operation::Heal)
            )
    });
    if has_acted { send(state, Operation::Resume) } else { Vec::new() }
}
