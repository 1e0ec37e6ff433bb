//! The log pane, with one row per node and one column per entry. A cell shows the entry's value, or
//! its term under load.
//!
//! `[Oslo]` is applied, `(Oslo)` is committed, `Oslo` is neither, and `!Rome!` conflicts with the
//! leader's log. Color only distinguishes terms. `‹` and `›` point to problems beyond the edge.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::{Modifier, Style};

use super::nodes::Context;
use super::widgets::{Frame, Pen, Span, pane, span, spans_width, width};
use crate::insight::logs::{self, Cell, Standout, cell, standouts};
use crate::model::{NodeView, RunState};
use crate::raft::{Index, NodeId};
use crate::tui::action::BrowseAction;
use crate::tui::elements::{LogScroll, Pane};
use crate::tui::entries::{self, LogColumn, selected};
use crate::tui::glyphs::Glyphs;
use crate::tui::layout::{self, Areas};
use crate::tui::order;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::util::units::or_dash;

fn cell_text(theme: &Theme, glyphs: &Glyphs, cell: Cell, label: Option<String>) -> (String, Style) {
    let is_own = label.as_ref().is_some_and(|label| label.starts_with('*'));
    let style = |term, slot| if is_own { theme.style(Slot::Muted) } else { theme.term(term).patch(theme.style(slot)) };
    let (other, style) = match cell {
        Cell::Unknown => (glyphs.unknown, theme.style(Slot::Unknown)),
        Cell::Missing => (glyphs.missing, theme.style(Slot::EntryMissing)),
        Cell::Snapshot => ("==", theme.style(Slot::EntrySnapshot)),
        Cell::Conflict(_) => ("", theme.style(Slot::EntryConflict)),
        Cell::Pending(term) => ("", style(term, Slot::EntryPending)),
        Cell::Committed(term) => ("", style(term, Slot::EntryCommitted)),
        Cell::Applied(term) => ("", style(term, Slot::EntryApplied)),
    };
    (cell.marked(label).unwrap_or_else(|| format!(" {other}")), style)
}

/// A widget that draws the visible log entries of each node, below their indexes.
struct Matrix<'a> {
    context: &'a Context<'a>,
    inner: Rect,
    columns: Vec<LogColumn>,
    /// The width of the node labels before the first entry.
    label: u16,
    standouts: Vec<Standout>,
    /// The entry that Enter opens, if the log pane has the focus.
    selected: Option<Index>,
}

pub(super) fn draw(state: &State, theme: &Theme, areas: &Areas, buf: &mut Buffer) {
    let area = areas.log;
    if area.is_empty() {
        return;
    }
    if state.view.is_polled() {
        return super::positions::draw(state, theme, area, buf);
    }
    let context = Context::new(state, theme);
    let focused = state.focus == Pane::Log;
    if !areas.is_joined {
        let note = legend(state, theme, area.width.saturating_sub(12));
        pane(state, theme, area, buf, &Frame { title: "Log", note: &note, focused, boxed: areas.boxed });
    }
    let inner = areas.inner(area);
    let matrix = Matrix {
        context: &context,
        inner,
        columns: entries::columns(state, areas.log_room(state)),
        label: areas.log_label(state),
        standouts: standouts(&state.view),
        selected: focused.then(|| selected(state)).flatten(),
    };
    matrix.draw_indexes(buf);
    let line = state.zoomed && state.view.nodes.len() + 1 < usize::from(inner.height);
    let rows = usize::from(inner.height.saturating_sub(1 + u16::from(line)));
    for (row, node) in order::node_rows(state, rows).into_iter().enumerate() {
        matrix.draw_row(node, u16::try_from(row + 1).unwrap_or(u16::MAX), buf);
    }
    if line {
        draw_leader_line(&context, inner, buf);
    }
}

/// Returns as much of the log's legend as fits in `room`.
pub(super) fn legend(state: &State, theme: &Theme, room: u16) -> Vec<Span> {
    let follow = format!("{} follows the end", state.keymap.key_of(BrowseAction::Follow));
    let commit = state.view.leader().and_then(|leader| leader.commit);
    let parts = [
        (state.log != LogScroll::Follow).then_some(follow.as_str()),
        Some("[ ] committed"),
        // Either of two conflicting entries may survive until the leader commits its version.
        standouts(&state.view)
            .iter()
            .find(|one| one.is_conflict)
            .map(|one| if Some(Index(one.from)) <= commit { "! will be replaced" } else { "! conflict" }),
        Some(if logs::shows_values(&state.view) { "* internal entry" } else { "each cell shows its term" }),
    ];
    let mut spans: Vec<Span> = Vec::new();
    for part in parts.into_iter().flatten() {
        let text = format!("{}{part}", if spans.is_empty() { "" } else { "   " });
        if spans_width(&spans) + width(&text) <= room {
            spans.push(span(text, theme.style(Slot::Muted)));
        }
    }
    spans
}

impl Matrix<'_> {
    /// Returns the x coordinate of the column with index `place`.
    fn start_of(&self, place: usize) -> u16 {
        self.inner.x + self.label + self.columns.iter().take(place).map(|column| column.width).sum::<u16>()
    }

    /// Draws the indexes above the entries. If they overlap, the selected entry and then the newest
    /// entries take priority.
    fn draw_indexes(&self, buf: &mut Buffer) {
        let Context { state, theme, .. } = self.context;
        if self.columns.is_empty() {
            Pen::new(buf, self.inner, 0, state).skip(self.label + 1).put("no entries yet", theme.style(Slot::Muted));
        }
        let places = self.columns.iter().enumerate().rev();
        let mut indexes: Vec<_> = places.filter_map(|(place, column)| Some((place, Index(column.index?)))).collect();
        indexes.sort_by_key(|(_, index)| self.selected != Some(*index));
        let mut taken: Vec<(u16, u16)> = Vec::new();
        for (place, index) in indexes {
            let digits = layout::digits(index.0);
            let from = (self.start_of(place) + 2).min(self.start_of(place + 1).saturating_sub(digits));
            if from >= self.inner.x && taken.iter().all(|(start, end)| from > *end || from + digits < *start) {
                taken.push((from, from + digits));
                let slot = if self.selected == Some(index) { Slot::Cursor } else { Slot::Heading };
                Pen::new(buf, self.inner, 0, state).to(from).put(&index.to_string(), theme.style(slot));
            }
        }
    }

    fn draw_row(&self, node: &NodeView, y: u16, buf: &mut Buffer) {
        let Self { context, inner, .. } = self;
        let Context { state, theme, glyphs, .. } = context;
        let is_selected = context.is_selected(node);
        if is_selected {
            let band = Rect { y: inner.y + y, height: 1, ..*inner };
            buf.set_style(band.intersection(*inner).intersection(buf.area), theme.style(Slot::Selection));
        }
        let is_old = state.stale_us(node).is_some() || matches!(node.run_state, RunState::Unreachable { .. });
        let mut pen = Pen::new(buf, *inner, y, state);
        if self.label > 0 {
            let (_, style) = context.role(node, true);
            pen.field(&[span(if is_selected { glyphs.mark } else { " " }, theme.style(Slot::Key))], 2, false);
            pen.field(&[span(node.id.to_string(), style)], layout::name_width(state), false).skip(1);
            pen.put(glyphs.node(node), style);
        }
        let shows_values = logs::shows_values(context.view);
        for column in &self.columns {
            let Some(index) = column.index.map(Index) else {
                pen.field(&[span(glyphs.ellipsis, theme.style(Slot::Muted))], column.width, true);
                continue;
            };
            let label = shows_values.then(|| logs::label(context.view, node, index)).flatten();
            let label = label.map(|label| label.replace('…', glyphs.ellipsis));
            let (text, style) = cell_text(theme, glyphs, cell(node, context.leader, index), label);
            let style = if is_old { style.remove_modifier(Modifier::BOLD).add_modifier(Modifier::DIM) } else { style };
            let style = if is_selected && self.selected == Some(index) { theme.style(Slot::Cursor) } else { style };
            pen.skip(1).field(&[span(text, style)], column.width - 1, false);
        }
        self.draw_edges(node.id, y, buf);
    }

    /// Draws arrows at the edges of a row if the node has problem entries out of view.
    fn draw_edges(&self, node: NodeId, y: u16, buf: &mut Buffer) {
        let Context { state, theme, glyphs, .. } = self.context;
        let mut entries = self.columns.iter().filter_map(|column| column.index);
        let Some((first, last)) = entries.next().map(|first| (first, entries.next_back().unwrap_or(first))) else {
            return;
        };
        let left = self.inner.x.saturating_add(self.label);
        let right = self.start_of(self.columns.len());
        let of_node = || self.standouts.iter().filter(|one| one.node == node);
        let before = of_node().filter(|one| one.to < first).map(|one| one.is_conflict).max();
        let after = of_node().filter(|one| one.from > last).map(|one| one.is_conflict).max();
        for (glyph, column, beyond) in [(glyphs.before, left, before), (glyphs.after, right, after)] {
            if let Some(is_conflict) = beyond {
                let slot = if is_conflict { Slot::EntryConflict } else { Slot::Warn };
                Pen::new(buf, self.inner, y, state).to(column).put(glyph, theme.style(slot));
            }
        }
    }
}

/// Draws the leader's commit index and each follower's match and next index.
fn draw_leader_line(context: &Context<'_>, inner: Rect, buf: &mut Buffer) {
    let theme = context.theme;
    let y = inner.height.saturating_sub(1);
    let muted = theme.style(Slot::Muted);
    let mut pen = Pen::new(buf, inner, y, context.state);
    pen.skip(2);
    let Some(leader) = context.leader else {
        pen.put("no leader: no entries are sent", muted);
        return;
    };
    let text = theme.style(Slot::Text);
    let matches: Vec<(NodeId, Option<Index>)> =
        leader.followers.iter().flatten().map(|peer| (peer.id, peer.match_index)).collect();
    let nexts: Vec<(NodeId, Option<Index>)> =
        leader.followers.iter().flatten().map(|peer| (peer.id, peer.next_index)).collect();
    pen.put(&format!("{} knows", leader.id), theme.style(Slot::Leader));
    pen.put(&format!("  committed {}", or_dash(leader.commit)), text);
    let one = |(id, index): &(NodeId, Option<Index>)| format!(" {id} {}", or_dash(*index));
    for (word, values) in [("match", matches), ("next", nexts)] {
        let list: String = values.iter().map(one).collect();
        if u16::try_from(word.len() + list.len() + 3).unwrap_or(u16::MAX) > pen.left() {
            return;
        }
        pen.put(&format!("   {word}"), muted).put(&list, text);
    }
}
