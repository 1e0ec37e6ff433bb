//! The tabs below the header, which lead to the dashboard's pages.

use ratatui::buffer::Buffer;
use ratatui::layout::{Position, Rect};

use super::{groups, presentation, timeline};
use crate::tui::action::BrowseAction;
use crate::tui::availability;
use crate::tui::effect::Effect;
use crate::tui::elements::Detail;
use crate::tui::state::{InputMode, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::text::width;
use crate::tui::widgets::writer::LineWriter;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tab {
    Cluster,
    Groups,
    Timeline,
    Network,
    Checks,
    Scenes,
}

impl Tab {
    const ALL: [Self; 6] = [Self::Cluster, Self::Groups, Self::Timeline, Self::Network, Self::Checks, Self::Scenes];

    const fn title(self) -> &'static str {
        match self {
            Self::Cluster => "Cluster",
            Self::Groups => "Groups",
            Self::Timeline => "Timeline",
            Self::Network => "Network",
            Self::Checks => "Checks",
            Self::Scenes => "Scenes",
        }
    }

    /// Returns the tab whose title is `word`, in any case.
    pub(crate) fn named(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|tab| tab.title().eq_ignore_ascii_case(word))
    }

    fn is_available(self, state: &State) -> bool {
        match self {
            Self::Groups => state.session.groups().is_some(),
            Self::Scenes => availability::is_demo(state),
            Self::Cluster | Self::Timeline | Self::Network | Self::Checks => true,
        }
    }

    const fn current(state: &State) -> Self {
        match state.mode {
            InputMode::Groups(_) => Self::Groups,
            InputMode::Timeline(_) => Self::Timeline,
            InputMode::Detail { of: Detail::Network | Detail::Links | Detail::Messages, .. } => Self::Network,
            InputMode::Detail {
                of: Detail::Checks | Detail::Safety | Detail::Clients | Detail::Faults | Detail::Forecasts(_),
                ..
            } => Self::Checks,
            _ => Self::Cluster,
        }
    }
}

/// Returns whether the open page can be left for another tab without losing any input.
pub(crate) const fn can_switch(state: &State) -> bool {
    matches!(state.mode, InputMode::Browse | InputMode::Groups(_) | InputMode::Timeline(_) | InputMode::Detail { .. })
}

pub(crate) fn open(state: &mut State, tab: Tab) -> Vec<Effect> {
    state.mode = InputMode::Browse;
    state.search = None;
    match tab {
        Tab::Cluster => {}
        Tab::Groups => groups::open(state),
        Tab::Timeline => timeline::open(state),
        Tab::Network => state.mode = InputMode::Detail { of: Detail::Network, scroll: 0 },
        Tab::Checks => state.mode = InputMode::Detail { of: Detail::Checks, scroll: 0 },
        Tab::Scenes => return presentation::open(state),
    }
    Vec::new()
}

/// Returns the tabs in the row. The scenes change the cluster, so only their own key leads to them.
fn in_row(state: &State) -> impl Iterator<Item = Tab> {
    Tab::ALL.into_iter().filter(|tab| tab.is_available(state) && *tab != Tab::Scenes)
}

/// Opens the next or the previous tab.
pub(crate) fn step(state: &mut State, is_forward: bool) -> Vec<Effect> {
    let tabs: Vec<_> = in_row(state).collect();
    let here = tabs.iter().position(|tab| *tab == Tab::current(state)).unwrap_or(0);
    let next = if is_forward { here + 1 } else { here + tabs.len() - 1 };
    open(state, tabs[next % tabs.len()])
}

/// Returns the tabs that fit in `row`, with their areas.
fn place(state: &State, row: Rect) -> Vec<(Tab, Rect)> {
    let mut placed = Vec::new();
    let mut x = row.x;
    for tab in in_row(state) {
        let area = Rect { x, width: width(tab.title()) + 2, ..row };
        if area.right() > row.right() {
            break;
        }
        placed.push((tab, area));
        x = area.right() + 1;
    }
    placed
}

pub(crate) fn tab_at(state: &State, row: Rect, at: Position) -> Option<Tab> {
    place(state, row).into_iter().find(|(_, area)| area.contains(at)).map(|(tab, _)| tab)
}

pub(crate) fn draw(state: &State, theme: &Theme, row: Rect, buf: &mut Buffer) {
    let mut writer = LineWriter::new(buf, row, 0, state);
    for (tab, area) in place(state, row) {
        let slot = if tab == Tab::current(state) { Slot::Cursor } else { Slot::Hint };
        writer.advance_to(area.x).write(&format!(" {} ", tab.title()), theme.style(slot));
    }
    let [previous, next] = [BrowseAction::PreviousTab, BrowseAction::NextTab].map(|action| state.keymap.key_of(action));
    let mut hint = format!("{previous} {next} switch");
    if availability::is_demo(state) {
        hint = format!("{hint}, {} scenes", state.keymap.key_of(BrowseAction::Present).to_uppercase());
    }
    if width(&hint) + 2 <= writer.remaining() {
        writer.skip(2).write(&hint, theme.style(Slot::Muted));
    }
}
