//! The entries that the log pane shows, the width of each, and the selected one.

use super::elements::LogScroll;
use super::layout::{self, digits};
use super::state::State;
use crate::insight::logs::{self, Cell, cell, standouts};
use crate::raft::Index;
use crate::util::text::width;

/// One column of the log pane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogColumn {
    /// The entry's index, or `None` for a gap of omitted entries.
    pub index: Option<u64>,
    /// The width in terminal cells, including the leading space.
    pub width: u16,
}

const GAP: LogColumn = LogColumn { index: None, width: 2 };

/// Returns columns for as many of `indexes` as fit in `room`.
pub fn fitting(state: &State, indexes: impl Iterator<Item = u64>, mut room: u16) -> Vec<LogColumn> {
    let view = &state.view;
    let term = view.nodes.iter().filter_map(|node| node.last).map(|last| last.term.0).max().unwrap_or(0);
    let least = (digits(term) + 2).max(digits(layout::log_end(state)).min(4)) + 1;
    let shows_values = logs::shows_values(view);
    let column = |index: u64| {
        let labels =
            view.nodes.iter().filter(|_| shows_values).filter_map(|node| logs::label(view, node, Index(index)));
        let width = labels.map(|label| width(&label) as u16 + 3).fold(least, u16::max);
        room = room.checked_sub(width)?;
        Some(LogColumn { index: Some(index), width })
    };
    indexes.map_while(column).collect()
}

/// Returns the columns that fit in `room`. While the pane follows the end of the log, an older
/// conflict stays pinned at the left.
#[must_use]
pub fn columns(state: &State, room: u16) -> Vec<LogColumn> {
    let end = layout::log_end(state);
    if let LogScroll::From(first) = state.log {
        return fitting(state, first.0.max(1)..=end, room);
    }
    let newest = |from: u64, room: u16| fitting(state, (from..=end).rev(), room).into_iter().rev().collect::<Vec<_>>();
    let first_of = |columns: &[LogColumn]| columns.first().and_then(|column| column.index);
    let all = newest(1, room);
    let hidden = standouts(&state.view).into_iter().find(|one| one.is_conflict && Some(one.from) < first_of(&all));
    let Some(conflict) = hidden else { return all };
    let pinned = fitting(state, conflict.from..=conflict.to, room * 2 / 5);
    if pinned.is_empty() {
        return all;
    }
    let (next, used) = (conflict.from + pinned.len() as u64, pinned.iter().map(|column| column.width).sum::<u16>());
    [pinned, vec![GAP], newest(next, room.saturating_sub(used + GAP.width))].concat()
}

/// Returns the indexes of the visible log entries.
#[must_use]
pub fn shown(state: &State) -> Vec<u64> {
    let room = layout::areas(state.width, state.height, state).log_room(state);
    columns(state, room).into_iter().filter_map(|column| column.index).collect()
}

/// Returns the entry under the cursor. Without a cursor, returns the selected node's first visible
/// entry that is conflicting or uncommitted.
#[must_use]
pub fn marked(state: &State) -> Option<Index> {
    let standout = || {
        let (node, leader) = (state.selected_node()?, state.view.leader());
        let stands_out = |index: &Index| matches!(cell(node, leader, *index), Cell::Conflict(_) | Cell::Pending(_));
        shown(state).into_iter().map(Index).find(stands_out)
    };
    state.entry.or_else(standout)
}

/// Returns the entry that Enter opens: the marked one, or the last.
#[must_use]
pub fn selected(state: &State) -> Option<Index> {
    marked(state).or_else(|| Some(Index(layout::log_end(state))).filter(|end| *end > Index::ZERO))
}
