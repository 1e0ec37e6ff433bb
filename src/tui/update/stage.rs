//! Scenes: the speaker's keys, and the operations that a step takes.
//!
//! Kept true: while the scenes are not on the screen nothing of them happens.

use super::{ask, browse, send, toast, toasted};
use crate::model::{Hosting, Operation, OperationId};
use crate::tui::action::{BrowseAction, StageAction};
use crate::tui::effect::Effect;
use crate::tui::elements::Tone;
use crate::tui::event::{Code, Key};
use crate::tui::state::State;

/// Resumes the presentation where it was left.
pub(super) fn open(state: &mut State) -> Vec<Effect> {
    if state.view.session.hosting == Hosting::Attached {
        return toasted(state, "scenes need their own cluster: run raft-tui --present");
    }
    let Some(stage) = &mut state.stage else {
        return toasted(state, "to show scenes, run raft-tui --present");
    };
    stage.is_active = true;
    state.picture = true;
    step(state)
}

pub(super) fn act(state: &mut State, action: StageAction, key: Key) -> Vec<Effect> {
    let view = state.view.clone();
    let Some(stage) = &mut state.stage else { return Vec::new() };
    match action {
        StageAction::Next => {
            stage.shows_selection = false;
            if let Err(why) = stage.show.next(&view) {
                toast(state, Tone::Warn, why);
            }
        }
        StageAction::Back => stage.show.back(),
        StageAction::Hold if view.stopped => return ask(state, Operation::Resume),
        StageAction::Hold => return ask(state, Operation::Stop),
        StageAction::Leave => {
            stage.is_active = false;
            toast(state, Tone::Info, String::from("F5 resumes the scenes"));
        }
        StageAction::Guess => {
            let Code::Char(digit) = key.code else { return Vec::new() };
            let said = digit.to_digit(10).map_or(usize::MAX, |digit| digit as usize);
            if !stage.show.asks() {
                stage.shows_selection = true;
                return browse::act(state, BrowseAction::Digit, key);
            }
            if stage.show.choices(&view).iter().any(|(number, _)| *number == said) {
                stage.show.guess(said);
            }
        }
    }
    step(state)
}

/// Sends the scene's next operation, if any, and updates the speaker's notes.
pub(super) fn step(state: &mut State) -> Vec<Effect> {
    let (view, grammar) = (state.view.clone(), state.grammar);
    let Some(stage) = state.stage.as_mut().filter(|stage| stage.is_active) else { return Vec::new() };
    let was_ready = stage.show.is_ready();
    let next = stage.show.observe(&view, grammar);
    state.dirty |= next.is_some() || was_ready != stage.show.is_ready();
    let mut effects = Vec::new();
    let notes = stage.show.notes(&view);
    if notes != stage.notes {
        stage.notes.clone_from(&notes);
        effects.push(Effect::Notes(notes));
    }
    if let Some(operation) = next {
        stage.show.sent(state.next_id);
        effects.extend(send(state, operation));
    }
    effects
}

/// Passes an answer to the show. Returns whether the show had sent the operation.
pub(super) fn answered(state: &mut State, id: OperationId, answer: &crate::model::Answer) -> bool {
    state.stage.as_mut().is_some_and(|stage| stage.show.answered(id, answer, state.grammar))
}
