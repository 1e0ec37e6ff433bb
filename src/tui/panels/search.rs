//! The `/` search in detail pages and in the drill list. A search ends when its page closes.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use super::drills::DrillsPanel;
use super::{hints, prompt};
use crate::tui::action::{Action, BrowseAction, Context, PromptAction};
use crate::tui::event::Key;
use crate::tui::keymap::KeyMatch;
use crate::tui::state::{InputMode, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::writer::{LineWriter, draw_input};

/// A search within the open page.
#[derive(Clone, Debug, Default)]
pub struct Search {
    pub input: tui_input::Input,
    /// Whether key presses edit the search text. After Enter, they go to the page again.
    pub is_typing: bool,
}

/// The filter and selection of a searchable list.
#[derive(Clone, Debug, Default)]
pub struct FilteredList {
    pub filter: tui_input::Input,
    /// The index of the selected row among those that match the filter.
    pub selected: usize,
}

/// Returns whether the open panel can be searched.
fn is_searchable(state: &State) -> bool {
    matches!(state.mode, InputMode::Detail { .. })
        || matches!(&state.mode, InputMode::Drills(drills) if !drills.shows_plan && state.drill.is_none())
}

/// Handles a key that starts, edits or ends a search. Returns whether the key was consumed.
pub(crate) fn handle_key(state: &mut State, key: Key) -> bool {
    if !is_searchable(state) {
        return false;
    }
    match (&mut state.search, state.keymap.lookup(Context::Prompt, key)) {
        (_, KeyMatch::Action(Action::Global(_))) => return false,
        (Some(_), KeyMatch::Action(Action::Prompt(PromptAction::Cancel))) => state.search = None,
        (Some(search), KeyMatch::Action(_)) if search.is_typing => search.is_typing = false,
        (Some(search), _) if search.is_typing => {
            if let Some(request) = prompt::edit_request(key) {
                search.input.handle(request);
            }
        }
        (search, _) if state.keymap.is_bound_to(key, BrowseAction::Filter) => {
            search.get_or_insert_with(Search::default).is_typing = true;
        }
        _ => return false,
    }
    let words = state.search_text().to_owned();
    if let InputMode::Drills(drills) = &state.mode {
        state.mode = InputMode::Drills(DrillsPanel { pauses: drills.pauses, ..DrillsPanel::matching(state, &words) });
    } else if let InputMode::Detail { scroll, .. } = &mut state.mode {
        *scroll = 0;
    }
    true
}

/// Forgets the search of a page that was closed.
pub(crate) fn end_with_page(state: &mut State) {
    if !matches!(state.mode, InputMode::Detail { .. } | InputMode::Drills(_)) {
        state.search = None;
    }
}

/// Applies an editing key to the list's filter.
pub(crate) fn edit_filter(help: &mut FilteredList, key: Key) {
    if let Some(request) = prompt::edit_request(key) {
        help.filter.handle(request);
        help.selected = 0;
    }
}

/// Draws the search text. It is drawn with a cursor while the user types, and followed by the key
/// hints afterwards.
pub(crate) fn draw(state: &State, search: &Search, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let mut writer = LineWriter::new(buf, area, 0, state);
    writer.skip(1).write("/", theme.style(Slot::Key));
    if search.is_typing {
        draw_input(&mut writer, &search.input, theme);
        writer.skip(2).write("Enter done  Esc shows all", theme.style(Slot::Muted));
    } else {
        writer.write(state.search_text(), theme.style(Slot::Input)).skip(1);
        let rest = Rect { x: writer.column(), width: writer.remaining(), ..area };
        hints::draw_keys(state, theme, rest, buf);
    }
}
