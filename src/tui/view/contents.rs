//! Entries as a list, below the zoomed log: what each holds and how far it has come.
//!
//! Kept true: it lists the entries that the log above shows, the newest first, and the selected one
//! among them. Not here: what an entry is on each node (`log.rs`), all that is known of one
//! (`entry.rs`).

use ratatui::buffer::Buffer;

use super::nodes::Context;
use super::widgets::{Frame, Pen, pane};
use crate::insight::logs::{Cell, cell};
use crate::model::EntryContent;
use crate::raft::Index;
use crate::tui::entries;
use crate::tui::layout::{self, Areas};
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::util::units::clock;

pub(super) fn draw(state: &State, theme: &Theme, areas: &Areas, buf: &mut Buffer) {
    if areas.contents.is_empty() {
        return;
    }
    let context = Context::new(state, theme);
    let frame = Frame { title: "Entries", note: &[], focused: false, boxed: areas.boxed };
    let inner = pane(state, theme, areas.contents, buf, &frame);
    if state.view.is_polled() {
        Pen::new(buf, inner, 0, state).skip(2).put("entries are not read from this cluster", theme.style(Slot::Muted));
        return;
    }
    let mut shown = entries::shown(state);
    shown.reverse();
    let rows = usize::from(inner.height);
    let marked = entries::selected(state);
    let place = marked.and_then(|marked| shown.iter().position(|index| Index(*index) == marked)).unwrap_or(0);
    let hidden = (place + 1).saturating_sub(rows);
    let wide = usize::from(layout::digits(layout::log_end(state)));
    let muted = theme.style(Slot::Muted);
    for (row, index) in (0..inner.height).zip(shown.into_iter().skip(hidden).map(Index)) {
        let mut pen = Pen::new(buf, inner, row, state);
        let is_marked = state.entry.is_some() && marked == Some(index);
        pen.put(if is_marked { context.glyphs.mark } else { " " }, theme.style(Slot::Key)).skip(1);
        let (word, term, slot) = match context.leader.map(|leader| cell(leader, None, index)) {
            Some(Cell::Applied(term)) => ("applied", Some(term), Slot::EntryApplied),
            Some(Cell::Committed(term)) => ("committed", Some(term), Slot::EntryCommitted),
            Some(Cell::Pending(term) | Cell::Conflict(term)) => ("pending", Some(term), Slot::EntryPending),
            Some(Cell::Snapshot) => ("in snapshot", None, Slot::EntrySnapshot),
            Some(Cell::Missing | Cell::Unknown) | None => ("no leader", None, Slot::Muted),
        };
        let term = term.map_or_else(String::new, |term| format!("t{term}"));
        pen.put(&format!("{:>wide$} {term:<4} ", index.0), theme.style(slot)).put(&format!("{word:<12}"), muted);
        let at = state.told.committed_us(index).map(clock).unwrap_or_default();
        pen.put(&format!("{at:<10}"), muted);
        let content = context.leader.and_then(|leader| leader.content_at(index)).map(EntryContent::text);
        match state.told.command(index).map(|(command, _)| command).or(content) {
            Some(command) => pen.put(command, theme.style(Slot::Text)),
            None if word == "applied" => pen.put("internal entry or unknown command", muted),
            None => pen.put(context.glyphs.unknown, muted),
        };
    }
}
