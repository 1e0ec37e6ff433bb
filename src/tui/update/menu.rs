//! Keys and clicks while a menu is open.

use ratatui::layout::Position;

use super::{perform, prompt, stop_all, toasted};
use crate::model::Can;
use crate::raft::NodeId;
use crate::tui::action::{Action, BrowseAction, Context, GlobalAction, OverlayAction, Row};
use crate::tui::effect::Effect;
use crate::tui::event::{Code, Key, Mouse, MouseAction};
use crate::tui::keymap::KeyMatch;
use crate::tui::menu::{Menu, MenuChoice, MenuItem};
use crate::tui::state::{PromptKind, State};
use crate::tui::{action, layout};

/// Handles a key in an open menu. An item's key chooses the item, and an unbound key closes the
/// menu.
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

/// Applies `key` to the menu's filter. Returns whether the key was consumed.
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

/// Actions on a node, and their keys in its menu.
const NODE_ACTIONS: [(char, BrowseAction); 6] = [
    ('w', BrowseAction::Why),
    ('c', BrowseAction::Crash),
    ('r', BrowseAction::Restart),
    ('P', BrowseAction::Pause),
    ('i', BrowseAction::Isolate),
    ('T', BrowseAction::Transfer),
];

/// The faults that only the node menu offers, as key, operation, default argument and description.
const NODE_FAULTS: [(char, &str, &str, &str); 10] = [
    ('o', "cut", ">", "cut a link in one direction"),
    ('d', "delay", " 80ms", "delay its messages"),
    ('l', "loss", " 20%", "drop some of its messages"),
    ('u', "duplicate", " 20%", "deliver some of its messages twice"),
    ('e', "reorder", " 20%", "deliver some of its messages out of order"),
    ('b', "bandwidth", " 100kB/s", "limit the bandwidth of its links"),
    ('k', "skew-clock", " 2", "speed up or slow down its clock"),
    ('s', "slow-disk", " 50ms", "delay each write to its disk"),
    ('F', "fill-disk", "", "simulate a full disk"),
    ('f', "fail-disk", "", "fail the next write to its disk"),
];

impl MenuItem {
    fn of_action(state: &State, key: Key, row: &Row) -> Self {
        let can = row.need.met(state.capabilities, &state.view.session.mode);
        Self { key, name: row.name, help: row.help, can, choice: MenuChoice::Action(row.action) }
    }
}

impl Menu {
    /// Creates a menu of the keys that can follow `prefix`.
    #[must_use]
    pub fn of_prefix(state: &State, context: Context, prefix: Key) -> Self {
        let items = state.keymap.continuations(context, prefix);
        let items = items.into_iter().map(|(key, row)| MenuItem::of_action(state, key, row)).collect();
        Self { title: prefix.to_string(), items, filter: None, selected: 0, at: None }
    }

    /// Creates a menu of the actions for the selected node.
    #[must_use]
    pub fn of_node(state: &State, at: Option<Position>) -> Self {
        let node = state.selected;
        let actions = NODE_ACTIONS.into_iter().filter_map(|(key, action)| {
            Some(MenuItem::of_action(state, Key::char(key), action::row(Action::Browse(action))?))
        });
        let faults = NODE_FAULTS.into_iter().filter_map(|(key, name, value, help)| {
            let receiver = if value == ">" { other_node(state)?.to_string() } else { String::new() };
            let line = format!("{name} {node}{value}{receiver}");
            let can = action::may(&state.grammar.parse(&line).ok()?, state.capabilities, &state.view.session.mode);
            Some(MenuItem { key: Key::char(key), name, help, can, choice: MenuChoice::Line(line) })
        });
        Self { title: node.to_string(), items: actions.chain(faults).collect(), filter: None, selected: 0, at }
    }
}

/// Returns a default peer for a link fault on the selected node, preferring the leader.
fn other_node(state: &State) -> Option<NodeId> {
    state.view.leader().into_iter().chain(&state.view.nodes).map(|node| node.id).find(|id| *id != state.selected)
}
