//! Menus: the keys that can follow `g` or `o`, and what can be done to a node.
//!
//! Kept true: an item does what its key or its typed line does; one that cannot be done now says why.
//! Not here: keys and clicks (`update/menu.rs`), how it is drawn (`view/menu.rs`).

use ratatui::layout::{Position, Rect};

use super::action::{self, Action, BrowseAction, Context, Row};
use super::event::Key;
use super::order;
use super::state::State;
use crate::control::Can;
use crate::raft::NodeId;

/// Columns of a menu with its frame.
const COLUMNS: u16 = 96;

/// Actions on a node, and their keys in its menu.
const NODE_ACTIONS: [(char, BrowseAction); 6] = [
    ('w', BrowseAction::Why),
    ('c', BrowseAction::Crash),
    ('r', BrowseAction::Restart),
    ('P', BrowseAction::Pause),
    ('i', BrowseAction::Isolate),
    ('T', BrowseAction::Transfer),
];

/// Faults that have no key on the main screen: key in the menu, operation, usual value, and what it does.
const NODE_FAULTS: [(char, &str, &str, &str); 10] = [
    ('o', "cut", ">", "cut a link in one direction"),
    ('d', "delay", " 80ms", "delay its messages"),
    ('l', "loss", " 20%", "lose some of its messages"),
    ('u', "duplicate", " 20%", "deliver some of its messages twice"),
    ('e', "reorder", " 20%", "deliver some of its messages out of order"),
    ('b', "bandwidth", " 100kB/s", "limit the bandwidth of its links"),
    ('k', "skew-clock", " 2", "let its clock run faster or slower"),
    ('s', "slow-disk", " 50ms", "delay each write to its disk"),
    ('F', "fill-disk", "", "leave no space on its disk"),
    ('f', "fail-disk", "", "fail the next write to its disk"),
];

/// What choosing an item does.
#[derive(Clone, Debug)]
pub enum MenuChoice {
    Action(Action),
    /// Opens `:` with this line, so that its values can be changed and its forecast read.
    Line(String),
}

/// A row of a menu.
#[derive(Clone, Debug)]
pub struct MenuItem {
    pub key: Key,
    pub name: &'static str,
    pub help: &'static str,
    /// Whether this session may do it.
    pub can: Can,
    pub choice: MenuChoice,
}

impl MenuItem {
    fn of_action(state: &State, key: Key, row: &Row) -> Self {
        let can = row.need.met(state.capabilities, &state.view.session.mode);
        Self { key, name: row.name, help: row.help, can, choice: MenuChoice::Action(row.action) }
    }
}

/// An open menu. It gets all keys until it is closed.
#[derive(Clone, Debug)]
pub struct Menu {
    /// The key that was pressed, or the node.
    pub title: String,
    pub items: Vec<MenuItem>,
    /// What was typed after `/`. From then on letters are text, and choose nothing.
    pub filter: Option<String>,
    /// Its place among those that are shown.
    pub selected: usize,
    /// Where the mouse opened it; `None`: it stands above the key hints.
    pub at: Option<Position>,
}

impl Menu {
    /// The keys that can follow the first key of a sequence.
    #[must_use]
    pub fn of_prefix(state: &State, context: Context, prefix: Key) -> Self {
        let items = state.keymap.continuations(context, prefix);
        let items = items.into_iter().map(|(key, row)| MenuItem::of_action(state, key, row)).collect();
        Self { title: prefix.to_string(), items, filter: None, selected: 0, at: None }
    }

    /// What can be done to the selected node.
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

    /// The items that the filter leaves.
    pub fn shown(&self) -> impl Iterator<Item = &MenuItem> {
        let filter = self.filter.as_deref().unwrap_or_default();
        self.items.iter().filter(move |item| order::fits(filter, &format!("{} {}", item.name, item.help)))
    }

    /// Where it stands within `body`, with its frame.
    #[must_use]
    pub fn place(&self, body: Rect) -> Rect {
        let rows = u16::try_from(self.items.len() + 2).unwrap_or(u16::MAX);
        let Position { x, y } = self.at.unwrap_or_else(|| Position { x: body.x, y: body.bottom() });
        Rect { x, y, width: COLUMNS, height: rows }.clamp(body)
    }

    /// The first item that is shown in so many rows: the selected one is always among them.
    #[must_use]
    pub fn first_shown(&self, rows: u16) -> usize {
        (self.selected + 1).saturating_sub(usize::from(rows))
    }
}

/// The far end of a link of the selected node: the leader, or else any other node.
fn other_node(state: &State) -> Option<NodeId> {
    state.view.leader().into_iter().chain(&state.view.nodes).map(|node| node.id).find(|id| *id != state.selected)
}
