//! Pop-up menus, which list the second keys of a key sequence or the actions for a node.
//!
//! An item behaves like its key or its command line. Only the items that work are listed.

use ratatui::buffer::Buffer;
use ratatui::layout::{Position, Rect};
use ratatui::widgets::Widget;

use super::drills::stop_all;
use super::prompt::{self, PromptKind};
use crate::model::Supported;
use crate::raft::NodeId;
use crate::tui::action::{self, Action, Binding, BrowseAction, Context, GlobalAction, OverlayAction};
use crate::tui::effect::Effect;
use crate::tui::event::{Key, KeyCode, Mouse, MouseAction};
use crate::tui::filters::matches_filter;
use crate::tui::keymap::KeyMatch;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::update::{perform, warn};
use crate::tui::widgets::frame::draw_popup;
use crate::tui::widgets::text::{spacer, span, spans_width, truncate_at_word, width};
use crate::tui::widgets::writer::LineWriter;
use crate::tui::widgets::{ListView, selection_marker};
use crate::tui::{availability, layout};
use crate::util::text::safe;

/// The width of a menu, including its frame.
const WIDTH: u16 = 96;

/// Actions on a node, and their keys in its menu.
const NODE_ACTIONS: [(char, BrowseAction); 7] = [
    ('w', BrowseAction::Why),
    ('c', BrowseAction::Crash),
    ('r', BrowseAction::Restart),
    ('P', BrowseAction::Pause),
    ('t', BrowseAction::Campaign),
    ('i', BrowseAction::Isolate),
    ('T', BrowseAction::Transfer),
];

/// The faults that only the node menu offers, as `(key, operation, default argument, description)`.
const NODE_FAULTS: [(char, &str, &str, &str); 10] = [
    ('o', "cut", ">", "cut a link in one direction"),
    ('d', "delay", " 80ms", "delay its messages"),
    ('l', "loss", " 20%", "drop some of its messages"),
    ('u', "duplicate", " 20%", "deliver some of its messages twice"),
    ('e', "reorder", " 20%", "deliver some of its messages out of order"),
    ('b', "bandwidth", " 100kB/s", "limit the bandwidth of its links"),
    ('k', "skew-clock", " 2", "speed up or slow down its clock"),
    ('s', "slow-disk", " 50ms", "delay each write to its disk"),
    ('F', "fill-disk", "", "fill the disk without warning"),
    ('f', "fail-disk", "", "fail the next write to its disk"),
];

/// What choosing an item does.
#[derive(Clone, Debug)]
pub enum MenuChoice {
    Action(Action),
    /// Opens the command prompt with this line, so that the user can edit it and read its forecast.
    Line(String),
}

/// A row of a menu.
#[derive(Clone, Debug)]
pub struct MenuItem {
    pub key: Key,
    pub name: &'static str,
    pub help: &'static str,
    /// Whether the session allows the item's action.
    pub availability: Supported,
    is_listed: bool,
    pub choice: MenuChoice,
}

/// An open menu. It gets all keys until it is closed.
#[derive(Clone, Debug)]
pub struct Menu {
    /// The title, which is the key that opened the menu or the name of the node that it acts on.
    pub title: String,
    pub items: Vec<MenuItem>,
    /// The items that are not shown. Their keys still work, or say why they do not.
    pub unlisted: Vec<MenuItem>,
    /// A last line that says how to get more items.
    pub footer: Option<String>,
    /// The text typed after `/`. While this is set, letters edit the filter instead of choosing
    /// items.
    pub filter: Option<String>,
    /// The index of the selected item among those that match the filter.
    pub selected: usize,
    /// The position of the click that opened the menu. Without one, the menu appears above the key
    /// hints.
    pub at: Option<Position>,
}

impl Menu {
    /// Returns the items that match the filter.
    fn matching_items(&self) -> impl Iterator<Item = &MenuItem> {
        let filter = self.filter.as_deref().unwrap_or_default();
        self.items.iter().filter(move |item| matches_filter(filter, &format!("{} {}", item.name, item.help)))
    }

    /// Returns the menu's area within `body`, including the frame.
    pub(crate) fn area(&self, body: Rect) -> Rect {
        let rows = u16::try_from(self.items.len() + usize::from(self.footer.is_some()) + 2).unwrap_or(u16::MAX);
        let Position { x, y } = self.at.unwrap_or_else(|| Position { x: body.x, y: body.bottom() });
        Rect { x, y, width: WIDTH, height: rows }.clamp(body)
    }

    /// Returns the scroll offset that keeps the selected item within `rows` rows.
    fn scroll_offset(&self, rows: u16) -> usize {
        (self.selected + 1).saturating_sub(usize::from(rows))
    }
}

impl MenuItem {
    fn for_action(state: &State, key: Key, row: &Binding) -> Self {
        // The settings file has older names for some actions.
        let name = match row.action {
            Action::Browse(BrowseAction::Diagram) => "diagram",
            Action::Browse(BrowseAction::Pause) => "freeze",
            Action::Browse(BrowseAction::Campaign) => "timeout",
            _ => row.name,
        };
        let is_listed =
            availability::works(state, row) && !row.is_rare() && row.action != Action::Browse(BrowseAction::First);
        let availability = availability::check(state, row);
        Self { key, name, help: row.help, availability, is_listed, choice: MenuChoice::Action(row.action) }
    }
}

impl Menu {
    /// Creates a menu of the keys that can follow `prefix`.
    pub(crate) fn for_prefix(state: &State, context: Context, prefix: Key) -> Self {
        let items = state.keymap.continuations(context, prefix);
        let (items, unlisted) =
            items.into_iter().map(|(key, row)| MenuItem::for_action(state, key, row)).partition(|item| item.is_listed);
        Self { title: prefix.to_string(), items, unlisted, footer: None, filter: None, selected: 0, at: None }
    }

    /// Creates a menu of the actions for the selected node.
    pub(crate) fn for_node(state: &State, at: Option<Position>) -> Self {
        let node = state.panels.nodes.selected();
        let actions = NODE_ACTIONS.into_iter().filter_map(|(key, action)| {
            Some(MenuItem::for_action(state, Key::char(key), action::binding(Action::Browse(action))?))
        });
        let faults = NODE_FAULTS.into_iter().filter_map(|(key, name, value, help)| {
            let receiver = if value == ">" { other_node(state)?.to_string() } else { String::new() };
            let line = format!("{name} {node}{value}{receiver}");
            let availability = action::check_allowed(
                &state.session.grammar().parse(&line).ok()?,
                state.session.capabilities(),
                &state.view.session.mode,
            );
            let is_listed = availability.is_yes();
            Some(MenuItem { key: Key::char(key), name, help, availability, is_listed, choice: MenuChoice::Line(line) })
        });
        let (items, unlisted) = actions.chain(faults).partition(|item| item.is_listed);
        Self {
            title: node.to_string(),
            items,
            unlisted,
            footer: availability::how_to_get_more(state),
            filter: None,
            selected: 0,
            at,
        }
    }
}

/// Handles a key in an open menu. An item's key chooses the item, and an unbound key closes the
/// menu.
pub(crate) fn on_key(state: &mut State, mut menu: Menu, key: Key) -> Vec<Effect> {
    if edits_filter(state, &mut menu.filter, key) {
        state.menu = Some(Menu { selected: 0, ..menu });
        return Vec::new();
    }
    if let Some(item) = menu.items.iter().chain(&menu.unlisted).find(|item| item.key == key) {
        return choose(state, item);
    }
    match state.keymap.lookup(Context::Overlay, key) {
        KeyMatch::Action(Action::Overlay(action)) => handle_action(state, menu, action),
        KeyMatch::Action(Action::Global(GlobalAction::Interrupt)) => Vec::new(),
        KeyMatch::Action(action) => perform(state, action, key),
        KeyMatch::Prefix | KeyMatch::Nothing if state.keymap.is_bound_to(key, BrowseAction::StopAll) => stop_all(state),
        KeyMatch::Prefix | KeyMatch::Nothing => warn(state, &format!("{key} is not in this menu; ? lists the keys")),
    }
}

/// Applies `key` to the menu's filter. Returns whether the key was consumed.
fn edits_filter(state: &State, filter: &mut Option<String>, key: Key) -> bool {
    match (filter.as_mut(), key.code) {
        (None, _) if state.keymap.is_bound_to(key, BrowseAction::Filter) => *filter = Some(String::new()),
        (Some(text), KeyCode::Backspace) => _ = text.pop(),
        (Some(text), KeyCode::Char(c))
            if !key.ctrl && !key.alt && !state.keymap.is_bound_to(key, BrowseAction::StopAll) =>
        {
            text.push(c);
        }
        _ => return false,
    }
    true
}

/// A click on an item chooses it; a click elsewhere closes the menu.
pub(crate) fn on_mouse(state: &mut State, menu: Menu, mouse: Mouse) -> Vec<Effect> {
    let inner = layout::inner(menu.area(state.areas().body), true);
    match mouse.action {
        MouseAction::Up => handle_action(state, menu, OverlayAction::Up),
        MouseAction::Down => handle_action(state, menu, OverlayAction::Down),
        MouseAction::Click if inner.contains(Position { x: mouse.column, y: mouse.row }) => {
            let selected = menu.scroll_offset(inner.height) + usize::from(mouse.row - inner.y);
            handle_action(state, Menu { selected, ..menu }, OverlayAction::Run)
        }
        MouseAction::Click | MouseAction::RightClick | MouseAction::Drag => Vec::new(),
    }
}

fn handle_action(state: &mut State, menu: Menu, action: OverlayAction) -> Vec<Effect> {
    let last = menu.matching_items().count().saturating_sub(1);
    let selected = match action {
        OverlayAction::Up => menu.selected.saturating_sub(1),
        OverlayAction::Down => (menu.selected + 1).min(last),
        OverlayAction::PageUp => 0,
        OverlayAction::PageDown => last,
        OverlayAction::Run => {
            return menu.matching_items().nth(menu.selected).map_or_default(|item| choose(state, item));
        }
        OverlayAction::Close => return Vec::new(),
    };
    state.menu = Some(Menu { selected, ..menu });
    Vec::new()
}

fn choose(state: &mut State, item: &MenuItem) -> Vec<Effect> {
    match (&item.choice, item.availability) {
        (MenuChoice::Action(action), _) => perform(state, *action, item.key),
        (MenuChoice::Line(_), Supported::No(reason)) => warn(state, &format!("{}: {reason}", item.name)),
        (MenuChoice::Line(line), Supported::Yes) => {
            prompt::open_with(state, PromptKind::Command, line.clone());
            Vec::new()
        }
    }
}

/// Returns a default peer for a link fault on the selected node, preferring the leader.
fn other_node(state: &State) -> Option<NodeId> {
    state
        .view
        .leader()
        .into_iter()
        .chain(&state.view.nodes)
        .map(|node| node.id)
        .find(|id| *id != state.panels.nodes.selected())
}

pub(crate) fn draw(state: &State, menu: &Menu, theme: &Theme, body: Rect, buf: &mut Buffer) {
    let place = menu.area(body);
    let note = match &menu.filter {
        Some(filter) => [span(format!("/{}  Esc closes", safe(filter)), theme.style(Slot::Info))],
        None => [span("press a key  / searches  Esc closes", theme.style(Slot::Muted))],
    };
    let inner = draw_popup(state, theme, &menu.title, &note, place, buf);
    let glyphs = state.glyphs();
    let names = menu.items.iter().map(|item| width(item.name)).max().unwrap_or(0);
    if menu.matching_items().next().is_none() {
        LineWriter::new(buf, inner, 0, state).skip(2).write("no matches", theme.style(Slot::Muted));
    }
    let items = menu.matching_items().enumerate().map(|(at, item)| {
        let mut line = vec![
            selection_marker(state, theme, at == menu.selected),
            spacer(1),
            span(item.key.to_string(), theme.style(Slot::Key)),
            spacer(1),
            span(item.name, theme.style(Slot::Text)),
            spacer(names + 2 - width(item.name)),
        ];
        let remaining = inner.width.saturating_sub(spans_width(&line));
        line.push(span(truncate_at_word(item.help, remaining, glyphs), theme.style(Slot::Muted)));
        line
    });
    let footer = menu.footer.iter().map(|text| vec![spacer(2), span(text.clone(), theme.style(Slot::Muted))]);
    ListView::new(state, theme, items.chain(footer).collect()).select(menu.selected).render(inner, buf);
}
