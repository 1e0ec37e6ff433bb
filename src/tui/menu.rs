//! Pop-up menus, which list the second keys of a key sequence or the actions for a node.
//!
//! An item behaves like its key or its command line. An unavailable item shows the reason.

use ratatui::layout::{Position, Rect};

use super::action::Action;
use super::event::Key;
use super::filters;
use crate::model::Can;

/// The width of a menu, including its frame.
const COLUMNS: u16 = 96;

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
    pub can: Can,
    pub choice: MenuChoice,
}

/// An open menu. It gets all keys until it is closed.
#[derive(Clone, Debug)]
pub struct Menu {
    /// The prefix key or the node's name.
    pub title: String,
    pub items: Vec<MenuItem>,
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
    pub fn shown(&self) -> impl Iterator<Item = &MenuItem> {
        let filter = self.filter.as_deref().unwrap_or_default();
        self.items.iter().filter(move |item| filters::fits(filter, &format!("{} {}", item.name, item.help)))
    }

    /// Returns the menu's area within `body`, including the frame.
    #[must_use]
    pub fn place(&self, body: Rect) -> Rect {
        let rows = u16::try_from(self.items.len() + 2).unwrap_or(u16::MAX);
        let Position { x, y } = self.at.unwrap_or_else(|| Position { x: body.x, y: body.bottom() });
        Rect { x, y, width: COLUMNS, height: rows }.clamp(body)
    }

    /// Returns the scroll offset that keeps the selected item within `rows` rows.
    #[must_use]
    pub fn first_shown(&self, rows: u16) -> usize {
        (self.selected + 1).saturating_sub(usize::from(rows))
    }
}
