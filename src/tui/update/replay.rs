//! The past: the keys that lead through it.
//!
//! Not here: the way itself (`tui/replay.rs`).

use super::toasted;
use crate::tui::action::ReplayAction;
use crate::tui::effect::Effect;
use crate::tui::seek::Seek;
use crate::tui::state::State;

pub(super) fn act(action: ReplayAction) -> Vec<Effect> {
    vec![Effect::Replay(match action {
        ReplayAction::GoOn => return vec![Effect::GoOnFromHere],
        ReplayAction::Back => Seek::Step { forward: false },
        ReplayAction::Forward => Seek::Step { forward: true },
        ReplayAction::Earlier => Seek::By(-1_000),
        ReplayAction::Later => Seek::By(1_000),
        ReplayAction::MuchEarlier => Seek::By(-10_000),
        ReplayAction::MuchLater => Seek::By(10_000),
        ReplayAction::Play => Seek::Play,
        ReplayAction::Slower => Seek::Speed { faster: false },
        ReplayAction::Faster => Seek::Speed { faster: true },
        ReplayAction::First => Seek::First,
        ReplayAction::Last => Seek::Last,
    })]
}

/// Tells the user that history and recordings are read-only.
pub(super) fn refuse(state: &mut State) -> Vec<Effect> {
    let is_live = state.replay.as_ref().is_some_and(|position| position.is_live);
    let text = if is_live {
        "history is read-only: F returns to the live view"
    } else {
        "this is a recording: it cannot be changed"
    };
    toasted(state, text)
}
