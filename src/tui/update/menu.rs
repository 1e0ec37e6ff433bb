//! Keys and clicks while a menu is open.

use ratatui::layout::Position;

use super::{perform, prompt, stop_all, toasted};
use crate::control::Can;
use crate::tui::action::{Action, BrowseAction, Context, GlobalAction, OverlayAction};
use crate::tui::effect::Effect;
use crate::tui::event::{Code, Key, Mouse, MouseAction};
use crate::tui::keymap::KeyMatch;
use crate::tui::layout;
use crate::tui::menu::{Menu, MenuChoice, MenuItem};
use crate::tui::state::{PromptKind, State};

/// The key of an item chooses it; a key without a meaning closes the menu.
pub(super) fn on_key(state: &mut State, mut menu: Menu, key: Key) -> Vec<Effect> {
    if edits_filter(state, &mut menu.filter, key) {
        state.menu = Some(Menu { selected: 0, ..menu });
        return Vec::new();
    }
    if let Some(item) = menu.items.iter().find(|item| item.key == key) {
        return choose(state, item);
    }
    match state.keymap.look_up(Context::Overlay, key) {
        KeyMatch::Action(Action::Overlay(action)) => act(state, menu, action),
        KeyMatch::Action(Action::Global(GlobalAction::Interrupt)) => Vec::new(),
        KeyMatch::Action(action) => perform(state, action, key),
        KeyMatch::Prefix | KeyMatch::Nothing if state.keymap.means(key, BrowseAction::StopAll) => stop_all(state),
        KeyMatch::Prefix | KeyMatch::Nothing => toasted(state, &format!("{key} is not in this menu; ? lists the keys")),
    }
}

/// Whether the key begins or changes the filter.
fn edits_filter(state: &State, filter: &mut Option<String>, key: Key) -> bool {
    match (filter.as_mut(), key.code) {
        (None, _) if state.keymap.means(key, BrowseAction::Filter) => *filter = Some(String::new()),
        (Some(text), Code::Backspace) => _ = text.pop(),
        (Some(text), Code::Char(c)) if !key.ctrl && !key.alt && !state.keymap.means(key, BrowseAction::StopAll) => {
            text.push(c);
        }
        _ => return false,
    }
    true
}

/// A click on an item chooses it; a click elsewhere closes the menu.
pub(super) fn on_mouse(state: &mut State, menu: Menu, mouse: Mouse) -> Vec<Effect> {
    let inner = layout::inner(menu.place(layout::areas(state.width, state.height, state).body), true);
    match mouse.action {
        MouseAction::Up => act(state, menu, OverlayAction::Up),
        MouseAction::Down => act(state, menu, OverlayAction::Down),
        MouseAction::Click if inner.contains(Position { x: mouse.column, y: mouse.row }) => {
            let selected = menu.first_shown(inner.height) + usize::from(mouse.row - inner.y);
            act(state, Menu { selected, ..menu }, OverlayAction::Run)
        }
        MouseAction::Click | MouseAction::RightClick | MouseAction::Drag => Vec::new(),
    }
}

fn act(state: &mut State, menu: Menu, action: OverlayAction) -> Vec<Effect> {
    let last = menu.shown().count().saturating_sub(1);
    let selected = match action {
        OverlayAction::Up => menu.selected.saturating_sub(1),
        OverlayAction::Down => (menu.selected + 1).min(last),
        OverlayAction::PageUp => 0,
        OverlayAction::PageDown => last,
        OverlayAction::Run => {
            return menu.shown().nth(menu.selected).map(|item| choose(state, item)).unwrap_or_default();
        }
        OverlayAction::Close => return Vec::new(),
    };
    state.menu = Some(Menu { selected, ..menu });
    Vec::new()
}

fn choose(state: &mut State, item: &MenuItem) -> Vec<Effect> {
    match (&item.choice, item.can) {
        (MenuChoice::Action(action), _) => perform(state, *action, item.key),
        (MenuChoice::Line(_), Can::No(why)) => toasted(state, &format!("{}: {why}", item.name)),
        (MenuChoice::Line(line), Can::Yes) => {
            prompt::open_with(state, PromptKind::Command, line.clone());
            Vec::new()
        }
    }
}
