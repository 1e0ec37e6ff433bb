//! Moving among the entries of the logs.
//!
//! Kept true: the entry that was moved to is in view. Not here: which entries stand out, and which
//! are in view (`tui/entries.rs`).

use super::toast;
use crate::insight::logs::standouts;
use crate::raft::Index;
use crate::tui::elements::{LogScroll, Tone};
use crate::tui::entries::{fitting, selected, shown};
use crate::tui::layout;
use crate::tui::state::State;

/// Returns the first visible index when `last` is the last visible index.
fn first_before(state: &State, last: u64) -> u64 {
    let room = layout::areas(state.width, state.height, state).log_room(state);
    fitting(state, (1..=last).rev(), room).last().and_then(|column| column.index).unwrap_or(last)
}

/// Returns the first entry that any log still has.
fn oldest(state: &State) -> u64 {
    state.view.nodes.iter().filter_map(|node| node.first_index).min().map_or(1, |first| first.0.max(1))
}

/// Selects an entry and scrolls it into view.
pub(super) fn go(state: &mut State, index: u64) {
    state.entry = Some(Index(index));
    let shown = shown(state);
    if shown.contains(&index) {
        return;
    }
    let is_before = shown.first().is_none_or(|first| index < *first);
    let first = if is_before { index } else { first_before(state, index) };
    state.log = if index >= layout::log_end(state) { LogScroll::Follow } else { LogScroll::From(Index(first.max(1))) };
}

/// Moves the log cursor by `by` entries.
pub(super) fn step(state: &mut State, by: i64) {
    if let Some(now) = selected(state) {
        let next = now.0.saturating_add_signed(by).clamp(oldest(state), layout::log_end(state).max(1));
        go(state, next);
    }
}

/// Scrolls the log without moving the cursor.
pub(super) fn scroll(state: &mut State, by: i64) {
    let at_end = first_before(state, layout::log_end(state));
    let first = if let LogScroll::From(first) = state.log { first.0 } else { at_end };
    let next = first.saturating_add_signed(by).max(oldest(state).saturating_sub(1).max(1));
    let is_end = next >= at_end;
    state.log = if is_end { LogScroll::Follow } else { LogScroll::From(Index(next)) };
}

/// Jumps to the first entry, or resumes following the end of the log.
pub(super) fn edge(state: &mut State, first: bool) {
    state.entry = None;
    state.log = LogScroll::Follow;
    if first {
        let oldest = oldest(state);
        (state.entry, state.log) = (Some(Index(oldest)), LogScroll::From(Index(oldest)));
    }
}

/// Selects the next missing, uncommitted or conflicting entry and its node, wrapping around at the
/// end.
pub(super) fn next_standout(state: &mut State) {
    let all = standouts(&state.view);
    let here = state.entry.map(|entry| (entry.0, state.selected));
    let next =
        all.iter().find(|one| here.is_none_or(|here| (one.from, one.node) > here)).or_else(|| all.first()).copied();
    match next {
        Some(next) => {
            state.selected = next.node;
            go(state, next.from);
        }
        None => toast(state, Tone::Good, String::from("no entry is missing, uncommitted or in conflict")),
    }
}
