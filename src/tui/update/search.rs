//! `/` in a page or in the list of drills: only rows with the typed words are shown.
//!
//! Kept true: a search ends with its page.
//! Not here: the filters of nodes and events, which stay until Esc (`prompt.rs`).

use super::prompt;
use crate::tui::action::{Action, BrowseAction, Context, PromptAction};
use crate::tui::drills::Drills;
use crate::tui::event::Key;
use crate::tui::keymap::KeyMatch;
use crate::tui::state::{InputMode, Search, State};

/// Whether what is open is a list that can be searched.
fn is_list(state: &State) -> bool {
    matches!(state.mode, InputMode::Detail { .. })
        || matches!(&state.mode, InputMode::Drills(drills) if !drills.is_open && state.drill.is_none())
}

/// Takes a key that begins, changes or ends a search; false for all other keys.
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
