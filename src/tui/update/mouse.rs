//! Handles the mouse. A click selects, a second click opens, a right click shows a menu, and the
//! wheel scrolls.
//!
//! A click on a key hint presses that key. Every other mouse action has a keyboard equivalent too.

use ratatui::layout::{Position, Rect};

use crate::raft::NodeId;
use crate::tui::action::{BrowseAction, OverlayAction};
use crate::tui::effect::Effect;
use crate::tui::elements::{Pane, Tone};
use crate::tui::event::{Key, KeyCode, Mouse, MouseAction, UiEvent};
use crate::tui::layout::Areas;
use crate::tui::panels::diagram::placement;
use crate::tui::panels::menu::{self, Menu};
use crate::tui::panels::presentation::active_show;
use crate::tui::panels::{header, hints, log, nodes, partition, tabs};
use crate::tui::state::{InputMode, State};
use crate::tui::update::{self, browse, toast};

/// The number of lines scrolled per wheel step.
const WHEEL_LINES: usize = 3;

/// Toggles mouse capture. Without capture, the mouse selects text in the terminal.
pub(super) fn toggle(state: &mut State) -> Vec<Effect> {
    state.display.set_mouse(!state.display.has_mouse());
    let text =
        if state.display.has_mouse() { "a click selects, the wheel scrolls" } else { "the mouse selects text again" };
    toast(state, Tone::Info, String::from(text));
    vec![Effect::Mouse(state.display.has_mouse())]
}

pub(super) fn handle_mouse(state: &mut State, mouse: Mouse) -> Vec<Effect> {
    let wheel = match mouse.action {
        MouseAction::Up => Some((BrowseAction::Up, OverlayAction::Up)),
        MouseAction::Down => Some((BrowseAction::Down, OverlayAction::Down)),
        MouseAction::Click | MouseAction::RightClick | MouseAction::Drag => None,
    };
    state.display.invalidate();
    if let Some(menu) = state.menu.take() {
        return menu::on_mouse(state, menu, mouse);
    }
    if mouse.action == MouseAction::Click {
        let areas = state.areas();
        let at = Position { x: mouse.column, y: mouse.row };
        if let Some(key) = hints::key_at(state, areas.hints, at) {
            return update::update(state, UiEvent::Key(key));
        }
        let has_tabs = tabs::can_switch(state) && active_show(state).is_none();
        if let Some(tab) = tabs::tab_at(state, header::tabs_area(state, &areas), at).filter(|_| has_tabs) {
            return tabs::open(state, tab);
        }
    }
    match (&state.mode, wheel) {
        (InputMode::Partition(_), _) => partition::on_mouse(state, mouse),
        _ if mouse.action == MouseAction::Drag => Vec::new(),
        (InputMode::Help(_) | InputMode::Groups(_) | InputMode::Detail { .. }, Some((_, action))) => {
            (0..WHEEL_LINES).flat_map(|_| update::handle_overlay_action(state, action)).collect()
        }
        (InputMode::Browse, _) if active_show(state).is_some() => Vec::new(),
        (InputMode::Browse, wheel) => {
            let areas = state.areas();
            let at = Position { x: mouse.column, y: mouse.row };
            let Some(pane) = pane_at(&areas, at) else { return Vec::new() };
            state.layout.set_focus(pane);
            match wheel {
                Some((action, _)) if pane == Pane::Events => (0..WHEEL_LINES)
                    .flat_map(|_| browse::handle_action(state, action, Key::plain(KeyCode::Other)))
                    .collect(),
                Some((action, _)) => browse::handle_action(state, action, Key::plain(KeyCode::Other)),
                None if mouse.action == MouseAction::RightClick => {
                    if let Some(node) = node_at(state, &areas, at) {
                        state.panels.nodes.select(node);
                        state.menu = Some(Menu::for_node(state, Some(at)));
                    }
                    Vec::new()
                }
                None => click(state, &areas, at),
            }
        }
        _ => Vec::new(),
    }
}

fn pane_at(areas: &Areas, at: Position) -> Option<Pane> {
    let panes = [
        (areas.diagram, Pane::Nodes),
        (areas.nodes, Pane::Nodes),
        (areas.log, Pane::Log),
        (areas.charts, Pane::Charts),
        (areas.events, Pane::Events),
    ];
    panes.into_iter().find(|(area, _)| area.contains(at)).map(|(_, pane)| pane)
}

/// Returns the node whose card or row is under the pointer.
fn node_at(state: &State, areas: &Areas, at: Position) -> Option<NodeId> {
    if areas.diagram.contains(at) {
        return card_at(state, areas.cards(), at);
    }
    let row = row_at(areas.inner(areas.nodes), at).filter(|_| areas.nodes.contains(at))?;
    nodes::visible_nodes(state, usize::from(areas.node_rows())).get(row).map(|node| node.id)
}

fn click(state: &mut State, areas: &Areas, at: Position) -> Vec<Effect> {
    if areas.log.contains(at) {
        return click_entry(state, areas, at);
    }
    let Some(node) = node_at(state, areas, at) else { return Vec::new() };
    if state.panels.nodes.selected() == node {
        return browse::handle_action(state, BrowseAction::Open, Key::plain(KeyCode::Other));
    }
    state.panels.nodes.select(node);
    Vec::new()
}

/// Returns the index of the table row at `at`, not counting the heading.
fn row_at(inner: Rect, at: Position) -> Option<usize> {
    at.y.checked_sub(inner.y + 1).map(usize::from)
}

fn card_at(state: &State, cards: Rect, at: Position) -> Option<NodeId> {
    let nodes = state.panels.diagram.ring_order().order(&state.view);
    placement::place_nodes(cards, nodes.len())
        .all()
        .iter()
        .position(|card| card.contains(at))
        .and_then(|place| nodes.get(place))
        .map(|node| node.id)
}

/// Selects the entry under the pointer, or opens it if it is already selected.
fn click_entry(state: &mut State, areas: &Areas, at: Position) -> Vec<Effect> {
    let inner = areas.inner(areas.log);
    let Some(index) = log::index_at(state, areas, at.x.saturating_sub(inner.x)) else { return Vec::new() };
    if state.panels.log.cursor().is_some_and(|entry| entry.0 == index) {
        return browse::handle_action(state, BrowseAction::Open, Key::plain(KeyCode::Other));
    }
    log::select_entry(state, index);
    Vec::new()
}
