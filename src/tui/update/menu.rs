//! Keys and clicks while a menu is open.

use ratatui::layout::Position;

use super::{perform, prompt, stop_all, toasted};
use crate::control::Can;
use crate::tui::action::{Action, BrowseAction, Context, GlobalAction, OverlayAction};
use crate::tui::effect::Effect;
use crate::tui::event::{Key, Mouse, MouseAction};
use crate::tui::keymap::KeyMatch;
use crate::tui::layout;
use crate::tui::menu::{Menu, MenuChoice, MenuItem};
use crate::tui::state::{PromptKind, State};

/// The key of an item chooses it; a key without a meaning closes the menu.
pub(super) fn on_key(state: &mut State, menu: Menu, key: Key) -> Vec<Effect> {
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
    let last = menu.items.len().saturating_sub(1);
    let selected = match action {
        OverlayAction::Up => menu.selected.saturating_sub(1),
        OverlayAction::Down => (menu.selected + 1).min(last),
        OverlayAction::PageUp => 0,
        OverlayAction::PageDown => last,
        OverlayAction::Run => return menu.items.get(menu.selected).map(|item| choose(state, item)).unwrap_or_default(),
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
