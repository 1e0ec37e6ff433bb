//! The `/` search in detail pages and in the drill list. A search ends when its page closes.

use super::prompt;
use crate::tui::action::{Action, BrowseAction, Context, PromptAction};
use crate::tui::drills::Drills;
use crate::tui::event::Key;
use crate::tui::keymap::KeyMatch;
use crate::tui::state::{InputMode, Search, State};

/// Returns whether the open panel can be searched.
fn is_list(state: &State) -> bool {
    matches!(state.mode, InputMode::Detail { .. })
        || matches!(&state.mode, InputMode::Drills(drills) if !drills.is_open && state.drill.is_none())
}

/// Handles a key that starts, edits or ends a search. Returns whether the key was consumed.
pub(super) fn takes(state: &mut State, key: Key) -> bool {
    if !is_list(state) {
        return false;
    }
    match (&mut state.search, state.keymap.look_up(Context::Prompt, key)) {
        (_, KeyMatch::Action(Action::Global(_))) => return false,
        (Some(_), KeyMatch::Action(Action::Prompt(PromptAction::Cancel))) => state.search = None,
        (Some(search), KeyMatch::Action(_)) if search.is_typed => search.is_typed = false,
        (Some(search), _) if search.is_typed => {
            if let Some(request) = prompt::request(key) {
                search.input.handle(request);
            }
        }
        (search, _) if state.keymap.means(key, BrowseAction::Filter) => {
            search.get_or_insert_with(Search::default).is_typed = true;
        }
        _ => return false,
    }
    let words = state.searched().to_owned();
    if let InputMode::Drills(drills) = &mut state.mode {
        *drills = Drills { pauses: drills.pauses, ..Drills::matching(&words) };
    } else if let InputMode::Detail { scroll, .. } = &mut state.mode {
        *scroll = 0;
    }
    true
}

/// Forgets the search of a page that was closed.
pub(super) fn end_with_page(state: &mut State) {
    if !matches!(state.mode, InputMode::Detail { .. } | InputMode::Drills(_)) {
        state.search = None;
    }
}
