//! The log pane, with one row per node and one column per entry. A block shows the entry's term and
//! value, or only its term under load.
//!
//! A marker follows each node's last committed entry. `‹` and `›` point to problems beyond the edge.

mod blocks;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Modifier;
use ratatui::widgets::Widget;

use self::blocks::{Blocks, Label};
use super::{nodes, presentation};
use crate::diagnosis::entries::{self, Cell, LogAnomaly, cell, find_anomalies};
use crate::drill::verify::ledger;
use crate::model::{EntryContent, NodeView, RunState};
use crate::raft::{Index, NodeId};
use crate::tui::action::BrowseAction;
use crate::tui::elements::{Pane, Tone};
use crate::tui::layout::{self, Areas, digits};
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::update::toast;
use crate::tui::widgets::context::DrawContext;
use crate::tui::widgets::frame::{PaneFrame, draw_frame};
use crate::tui::widgets::text::{Span, spacer, span, spans_width, width};
use crate::tui::widgets::writer::LineWriter;
use crate::tui::widgets::{ListView, selection_marker};
use crate::util::units::{clock, or_dash};

const GAP: LogColumn = LogColumn { content: Content::Gap, width: 2, shows_value: false };

/// The scroll position and cursor of the log pane.
#[derive(Clone, Debug, Default)]
pub struct LogPanel {
    scroll: LogScroll,
    /// The entry that the user has moved to, if any.
    cursor: Option<Index>,
}

impl LogPanel {
    pub(crate) const fn scroll(&self) -> LogScroll {
        self.scroll
    }

    #[cfg(test)]
    pub(crate) fn set_scroll(&mut self, scroll: LogScroll) {
        self.scroll = scroll;
    }

    pub(crate) const fn cursor(&self) -> Option<Index> {
        self.cursor
    }

    #[cfg(test)]
    pub(crate) fn set_cursor(&mut self, cursor: Option<Index>) {
        self.cursor = cursor;
    }
}

/// The scroll position of the log pane.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LogScroll {
    #[default]
    Follow,
    /// The pane starts at this log index.
    From(Index),
}

/// What a column of the log pane shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Content {
    Entry(u64),
    /// Entries are omitted here.
    Gap,
    Snapshot,
}

/// One column of the log pane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LogColumn {
    content: Content,
    /// The width in terminal cells, including the leading space.
    width: u16,
    /// Whether the blocks show their values, and not only their terms.
    shows_value: bool,
}

impl LogColumn {
    const fn index(&self) -> Option<u64> {
        match self.content {
            Content::Entry(index) => Some(index),
            Content::Gap | Content::Snapshot => None,
        }
    }
}

/// Returns the label of an entry's block. Internal entries and the writes of a drill are
/// abbreviated, so that the user's writes stand out. Scenes talk about them, and the zoomed log has room.
fn block_label(state: &State, node: &NodeView, index: Index) -> Label {
    let view = &state.view;
    let is_detailed = state.layout.is_zoomed() || presentation::active_show(state).is_some();
    let is_from_drill = |text: &str| text.split(' ').nth(1).is_some_and(|key| key.starts_with(ledger::PREFIX));
    let label = match node.content_at(index) {
        None => None,
        Some(EntryContent::Command { text, .. }) if !is_from_drill(text) => entries::label(view, node, index),
        Some(_) if !is_detailed => return Label::Internal,
        Some(EntryContent::Elected) => {
            let leader = node.term_at(index).and_then(|term| entries::leader_of(view, term));
            Some(leader.map_or_else(|| "*".into(), |id| format!("*{id}")))
        }
        Some(EntryContent::NewClient | EntryContent::Command { .. }) => Some("*".into()),
        Some(_) => entries::label(view, node, index),
    };
    label.map_or(Label::Unknown, Label::Value)
}

/// Returns the label of an entry's block, with or without its value.
fn column_label(state: &State, node: &NodeView, index: Index, shows_value: bool) -> Label {
    match block_label(state, node, index) {
        Label::Value(_) | Label::Unknown if !shows_value => Label::TermOnly,
        label => label,
    }
}

/// Returns columns for as many of `indexes` as fit in `available`.
fn fit_columns(state: &State, indexes: impl Iterator<Item = u64>, available: u16) -> Vec<LogColumn> {
    fit_columns_with(state, indexes, available, |_| true)
}

/// Like [`fit_columns`], but only the entries that `keeps_value` accepts have room for a value.
fn fit_columns_with(
    state: &State,
    indexes: impl Iterator<Item = u64>,
    mut available: u16,
    keeps_value: impl Fn(u64) -> bool,
) -> Vec<LogColumn> {
    let view = &state.view;
    let term = view.nodes.iter().filter_map(|node| node.last).map(|last| last.term.0).max().unwrap_or(0);
    let narrowest = Label::TermOnly.width(term).max(digits(layout::log_end(state)).min(4));
    let shows_values = entries::shows_values(view);
    let mut columns = Vec::new();
    for index in indexes {
        let shows_value = keeps_value(index);
        let mut widest = 0;
        for node in view.nodes.iter().filter(|_| shows_values) {
            if let Some(term) = node.term_at(Index(index)) {
                widest = widest.max(column_label(state, node, Index(index), shows_value).width(term.0));
            }
        }
        if widest != Label::Internal.width(term) {
            widest = widest.max(narrowest);
        }
        let Some(left) = available.checked_sub(widest + 1) else { break };
        available = left;
        columns.push(LogColumn { content: Content::Entry(index), width: widest + 1, shows_value });
    }
    columns
}

/// Returns the last index of a node's snapshot, if that has replaced entries of its log.
fn snapshot_end(node: &NodeView) -> Option<Index> {
    node.status().filter(|status| status.first_index > Index(1)).map(|status| status.snapshot)
}

/// Returns the column for the snapshots, if a node has one and it leaves room for the entries.
fn snapshot_column(state: &State, available: u16) -> Option<LogColumn> {
    let last = state.view.nodes.iter().filter_map(snapshot_end).max()?;
    let widths = [&blocks::snapshot_text(state.glyphs(), last), "snap"].map(|text| width(text) + 3);
    let width = widths.into_iter().find(|width| 2 * width <= available)?;
    Some(LogColumn { content: Content::Snapshot, width, shows_value: false })
}

/// Returns the width that is left for entries beside the snapshots.
fn entries_width(state: &State, available: u16) -> u16 {
    available - snapshot_column(state, available).map_or(0, |column| column.width)
}

/// Returns the columns that fit in `available`. While the pane follows the end of the log, they
/// include the conflict that the caption describes.
fn visible_columns(state: &State, available: u16) -> Vec<LogColumn> {
    let columns = full_columns(state, available);
    match described_conflict(state) {
        Some(conflict) if state.panels.log.scroll == LogScroll::Follow && !has_entry(&columns, conflict) => {
            narrow_columns(state, conflict, available)
        }
        _ => columns,
    }
}

fn has_entry(columns: &[LogColumn], index: u64) -> bool {
    columns.iter().any(|column| column.index() == Some(index))
}

/// Returns the index of the first conflicting write, or else that of the first conflicting entry.
fn described_conflict(state: &State) -> Option<u64> {
    let view = &state.view;
    let first = find_anomalies(view).into_iter().find(|one| one.is_conflict)?;
    let write = entries::conflicting_write(view).filter(|_| entries::shows_values(view));
    let index = write.map_or(first.from, |write| write.index.0);
    (index <= layout::log_end(state)).then_some(index)
}

/// Returns columns in which only the entry at `conflict` shows its value. If that does not make
/// enough room, the entries between it and the newest ones are left out.
fn narrow_columns(state: &State, conflict: u64, available: u16) -> Vec<LogColumn> {
    let value_fits = !fit_columns(state, conflict..=conflict, available).is_empty();
    let fit = |from: u64, to: u64, available: u16| {
        let mut columns =
            fit_columns_with(state, (from..=to).rev(), available, |index| value_fits && index == conflict);
        columns.reverse();
        columns
    };
    let end = layout::log_end(state);
    let newest = fit(oldest_index(state), end, available);
    if has_entry(&newest, conflict) {
        return newest;
    }
    let mut columns = fit(conflict, conflict, available);
    let used = columns.iter().map(|column| column.width).sum::<u16>();
    if let Some(left) = available.checked_sub(used + GAP.width) {
        columns.push(GAP);
        columns.extend(fit(conflict + 1, end, left));
    }
    columns
}

/// Returns the columns that fit in `available` at their full width. The snapshots are at the left.
/// While the pane follows the end of the log, conflicting entries that would be out of view take
/// their place.
fn full_columns(state: &State, available: u16) -> Vec<LogColumn> {
    let end = layout::log_end(state);
    let oldest = oldest_index(state);
    let snapshot: Vec<_> = snapshot_column(state, available).into_iter().collect();
    if let LogScroll::From(first) = state.panels.log.scroll {
        return [snapshot, fit_columns(state, first.0.max(oldest)..=end, entries_width(state, available))].concat();
    }
    let newest = |from: u64, available: u16| {
        fit_columns(state, (from..=end).rev(), available).into_iter().rev().collect::<Vec<_>>()
    };
    let entries = newest(oldest, entries_width(state, available));
    let first = entries.first().and_then(LogColumn::index);
    let hidden = find_anomalies(&state.view).into_iter().find(|one| one.is_conflict && Some(one.from) < first);
    let pinned = hidden.map_or_default(|one| fit_columns(state, one.from..=one.to, available * 2 / 5));
    let Some(last_pinned) = pinned.last().and_then(LogColumn::index) else { return [snapshot, entries].concat() };
    let used = pinned.iter().map(|column| column.width).sum::<u16>();
    let rest = newest(last_pinned + 1, available.saturating_sub(used + GAP.width));
    let is_adjacent = rest.first().and_then(LogColumn::index) == Some(last_pinned + 1);
    [pinned, if is_adjacent { Vec::new() } else { vec![GAP] }, rest].concat()
}

/// Returns the indexes of the visible log entries.
pub(crate) fn visible_indexes(state: &State) -> Vec<u64> {
    let available = state.areas().log_cells_width(state);
    visible_columns(state, available).iter().filter_map(LogColumn::index).collect()
}

/// Returns the index of the entry that is `x` cells from the left of the pane's inner area.
pub(crate) fn index_at(state: &State, areas: &Areas, x: u16) -> Option<u64> {
    let mut x = x.checked_sub(areas.log_label_width(state))?;
    for column in visible_columns(state, areas.log_cells_width(state)) {
        match x.checked_sub(column.width) {
            Some(rest) => x = rest,
            None => return column.index(),
        }
    }
    None
}

/// Returns the entry under the cursor. Without a cursor, returns the selected node's first visible
/// entry that is conflicting or uncommitted.
pub(crate) fn marked_entry(state: &State) -> Option<Index> {
    let standout = || {
        let node = state.selected_node()?;
        let leader = state.view.leader();
        let stands_out = |index: &Index| matches!(cell(node, leader, *index), Cell::Conflict(_) | Cell::Pending(_));
        visible_indexes(state).into_iter().map(Index).find(stands_out)
    };
    state.panels.log.cursor.or_else(standout)
}

/// Returns the entry that Enter opens: the marked one, or the last.
pub(crate) fn selected_entry(state: &State) -> Option<Index> {
    marked_entry(state).or_else(|| Some(Index(layout::log_end(state))).filter(|end| *end > Index::ZERO))
}

/// Returns the log index at which the pane must start in order to end at index `last`.
fn first_before(state: &State, last: u64) -> u64 {
    let available = entries_width(state, state.areas().log_cells_width(state));
    let columns = fit_columns(state, (oldest_index(state)..=last).rev(), available);
    columns.last().and_then(LogColumn::index).unwrap_or(last)
}

/// Returns the first entry that any log still has.
fn oldest_index(state: &State) -> u64 {
    state.view.nodes.iter().filter_map(|node| node.first_index).min().map_or(1, |first| first.0.max(1))
}

/// Selects an entry and scrolls it into view.
pub(crate) fn select_entry(state: &mut State, index: u64) {
    state.panels.log.cursor = Some(Index(index));
    let shown = visible_indexes(state);
    if shown.contains(&index) {
        return;
    }
    let is_before = shown.first().is_none_or(|first| index < *first);
    let first = if is_before { index } else { first_before(state, index) };
    state.panels.log.scroll =
        if index >= layout::log_end(state) { LogScroll::Follow } else { LogScroll::From(Index(first.max(1))) };
}

/// Moves the log cursor by `by` entries.
pub(crate) fn move_cursor(state: &mut State, by: i64) {
    if let Some(now) = selected_entry(state) {
        let next = now.0.saturating_add_signed(by).max(oldest_index(state)).min(layout::log_end(state).max(1));
        select_entry(state, next);
    }
}

/// Scrolls the log without moving the cursor.
pub(crate) fn scroll(state: &mut State, by: i64) {
    let at_end = first_before(state, layout::log_end(state));
    let first = if let LogScroll::From(first) = state.panels.log.scroll { first.0 } else { at_end };
    let next = first.saturating_add_signed(by).max(oldest_index(state));
    let is_end = next >= at_end;
    state.panels.log.scroll = if is_end { LogScroll::Follow } else { LogScroll::From(Index(next)) };
}

/// Jumps to the first entry, or resumes following the end of the log.
pub(crate) fn jump_to_edge(state: &mut State, first: bool) {
    state.panels.log.cursor = None;
    state.panels.log.scroll = LogScroll::Follow;
    if first {
        let oldest = oldest_index(state);
        state.panels.log.cursor = Some(Index(oldest));
        state.panels.log.scroll = LogScroll::From(Index(oldest));
    }
}

/// Selects the next missing, uncommitted or conflicting entry and its node, wrapping around at the
/// end.
pub(crate) fn select_next_problem(state: &mut State) {
    let all = find_anomalies(&state.view);
    let here = state.panels.log.cursor.map(|entry| (entry.0, state.panels.nodes.selected()));
    let next =
        all.iter().find(|one| here.is_none_or(|here| (one.from, one.node) > here)).or_else(|| all.first()).copied();
    match next {
        Some(next) => {
            state.panels.nodes.select(next.node);
            select_entry(state, next.from);
        }
        None => toast(state, Tone::Good, String::from("no entry is missing, uncommitted or in conflict")),
    }
}

/// A widget that draws the visible log entries of each node, below their indexes.
struct LogMatrix<'a> {
    context: &'a DrawContext<'a>,
    columns: Vec<LogColumn>,
    /// The width of the node labels before the first entry.
    label: u16,
    standouts: Vec<LogAnomaly>,
    shows_values: bool,
    /// The entry that Enter opens, if the log pane has the focus.
    selected: Option<Index>,
}

pub(crate) fn draw(state: &State, theme: &Theme, areas: &Areas, buf: &mut Buffer) {
    let area = areas.log;
    if area.is_empty() {
        return;
    }
    let context = DrawContext::new(state, theme);
    let focused = state.layout.focus() == Pane::Log;
    if !areas.is_joined {
        let note = legend(state, theme, area.width.saturating_sub(12));
        draw_frame(state, theme, area, buf, &PaneFrame { title: "Log", note: &note, focused, boxed: areas.boxed });
    }
    let inner = areas.inner(area);
    let matrix = LogMatrix {
        context: &context,
        columns: visible_columns(state, areas.log_cells_width(state)),
        label: areas.log_label_width(state),
        standouts: find_anomalies(&state.view),
        shows_values: entries::shows_values(&state.view),
        selected: focused.then(|| selected_entry(state)).flatten(),
    };
    let has_footer = state.layout.is_zoomed() && state.view.nodes.len() + 1 < usize::from(inner.height);
    matrix.render(Rect { height: inner.height - u16::from(has_footer), ..inner }, buf);
    if has_footer {
        draw_leader_line(&context, inner, buf);
    }
}

/// Returns as much of the log's legend as fits in `available`.
pub(crate) fn legend(state: &State, theme: &Theme, available: u16) -> Vec<Span> {
    let view = &state.view;
    let muted = theme.style(Slot::Muted);
    let words = |text: &str| vec![span(text.to_owned(), muted)];
    let mut parts = Vec::new();
    if state.panels.log.scroll != LogScroll::Follow {
        parts.push(words(&format!("{} follows the end", state.keymap.key_of(BrowseAction::Follow))));
    }
    let blocks = Blocks::new(state, theme);
    let shows_values = entries::shows_values(view);
    if blocks.are_filled {
        let term = view.nodes.iter().filter_map(|node| node.last).map(|last| last.term.0).max().unwrap_or(1);
        let sample = |cell, label: Label| blocks.entry(cell, &label, label.width(term));
        let committed = sample(Cell::Committed(term), Label::Legend("solid: committed"));
        parts.push([committed, vec![spacer(1)], sample(Cell::Pending(term), Label::Legend("faint: not yet"))].concat());
    } else {
        parts.push(words("[ ] committed"));
    }
    // Say "will be replaced" only once the leader has committed its own entry at the conflicting
    // index. Until then, either entry may survive.
    if let Some(conflict) = find_anomalies(view).iter().find(|one| one.is_conflict) {
        let is_lost = Some(Index(conflict.from)) <= view.leader().and_then(|leader| leader.commit);
        parts.push(words(if is_lost { "! will be replaced" } else { "! differs from the leader" }));
    }
    let mut entries = view.nodes.iter().flat_map(|node| node.tail.iter());
    if shows_values && entries.any(|entry| entry.content.value().is_some_and(|label| label.starts_with('?'))) {
        parts.push(words("?a>b: b if it was a"));
    }
    parts.push(words(if shows_values { "t: term" } else { "each cell shows its term" }));
    parts.push(words(&format!("{} commit index", state.glyphs().commit)));
    if shows_values {
        parts.push(words("* internal"));
    }
    let mut spans: Vec<Span> = Vec::new();
    for part in parts {
        let gap = if spans.is_empty() { 0 } else { 3 };
        if spans_width(&spans) + gap + spans_width(&part) <= available {
            spans.push(spacer(gap));
            spans.extend(part);
        }
    }
    spans
}

impl Widget for LogMatrix<'_> {
    fn render(self, area: Rect, buf: &mut Buffer) {
        self.draw_indexes(area, buf);
        let visible = nodes::visible_nodes(self.context.state, usize::from(area.height.saturating_sub(1)));
        for (node, row) in visible.into_iter().zip(area.rows().skip(1)) {
            self.draw_row(node, row, buf);
        }
    }
}

impl LogMatrix<'_> {
    /// Returns the x coordinate of the column with index `index`.
    fn start_of(&self, area: Rect, index: usize) -> u16 {
        area.x + self.label + self.columns.iter().take(index).map(|column| column.width).sum::<u16>()
    }

    /// Draws each entry's index above it. Where the numbers would overlap, the selected entry has
    /// priority, and then the newest entries.
    fn draw_indexes(&self, area: Rect, buf: &mut Buffer) {
        let DrawContext { state, theme, .. } = self.context;
        if self.columns.is_empty() {
            LineWriter::new(buf, area, 0, state).skip(self.label + 1).write("no entries yet", theme.style(Slot::Muted));
        }
        let places = self.columns.iter().enumerate().rev();
        let mut indexes: Vec<_> = places.filter_map(|(place, column)| Some((place, Index(column.index()?)))).collect();
        indexes.sort_by_key(|(_, index)| self.selected != Some(*index));
        let mut taken: Vec<(u16, u16)> = Vec::new();
        for (place, index) in indexes {
            let digits = digits(index.0);
            let from = (self.start_of(area, place) + 2).min(self.start_of(area, place + 1).saturating_sub(digits));
            // The first cell stays blank, so that no index reads as part of the table's heading.
            if from > area.x && taken.iter().all(|(start, end)| from > *end || from + digits < *start) {
                taken.push((from, from + digits));
                let slot = if self.selected == Some(index) { Slot::Cursor } else { Slot::Heading };
                LineWriter::new(buf, area, 0, state).advance_to(from).write(&index.to_string(), theme.style(slot));
            }
        }
    }

    fn draw_row(&self, node: &NodeView, area: Rect, buf: &mut Buffer) {
        let context = self.context;
        let DrawContext { state, theme, glyphs, .. } = context;
        let is_selected = context.is_selected(node);
        if is_selected {
            buf.set_style(area, theme.style(Slot::Selection));
        }
        let is_old = state.stale_age(node).is_some() || matches!(node.run_state, RunState::Unreachable { .. });
        let mut writer = LineWriter::new(buf, area, 0, state);
        if self.label > 0 {
            let (_, style) = context.role(node, true);
            writer.field(&[span(if is_selected { glyphs.marker } else { " " }, theme.style(Slot::Key))], 2);
            writer.field(&[span(node.id.to_string(), style)], layout::name_width(state)).skip(1);
            writer.write(glyphs.node(node), style);
        }
        let blocks = Blocks::new(state, theme);
        let is_in_snapshot = |column: &LogColumn| match column.content {
            Content::Snapshot => true,
            Content::Entry(index) => cell(node, context.leader, Index(index)) == Cell::Snapshot,
            Content::Gap => false,
        };
        // The space after a block holds the commit marker, or says that entries are left out.
        let mut gap = None;
        let first = self.columns.iter().find_map(LogColumn::index).map(Index);
        for run in self.columns.chunk_by(|one, next| is_in_snapshot(one) && is_in_snapshot(next)) {
            let columns = run.iter().map(|column| column.width).sum::<u16>() - 1;
            let last = run[run.len() - 1];
            let mut spans = match (last.content, snapshot_end(node)) {
                (Content::Gap, _) => vec![span(glyphs.ellipsis, theme.style(Slot::Muted))],
                (_, Some(end)) if is_in_snapshot(&last) => vec![blocks.snapshot(end, columns)],
                (Content::Snapshot, _) => Vec::new(),
                (Content::Entry(index), _) => self.entry(blocks, node, Index(index), last),
            };
            for part in &mut spans {
                if is_selected && self.selected.is_some() && self.selected == last.index().map(Index) {
                    part.style = theme.style(Slot::Cursor);
                } else if is_old && !blocks.are_filled {
                    part.style = part.style.remove_modifier(Modifier::BOLD).add_modifier(Modifier::DIM);
                }
            }
            self.draw_gap(&mut writer, gap);
            writer.field(&spans, columns);
            let end = match last.content {
                Content::Entry(index) => Some(Index(index)),
                Content::Snapshot => snapshot_end(node).and(node.first_index).map(|first| Index(first.0 - 1)),
                Content::Gap => None,
            };
            let is_committed = |index: Index| cell(node, context.leader, index).is_committed();
            gap = match end {
                Some(end) if last.content == Content::Snapshot && first > Some(end.next()) => Some(glyphs.ellipsis),
                Some(end) if is_committed(end) && !is_committed(end.next()) => Some(glyphs.commit),
                _ => None,
            };
        }
        self.draw_gap(&mut writer, gap);
        self.draw_edges(node.id, area, buf);
    }

    fn entry(&self, blocks: Blocks<'_>, node: &NodeView, index: Index, column: LogColumn) -> Vec<Span> {
        let label = if self.shows_values {
            column_label(self.context.state, node, index, column.shows_value)
        } else {
            Label::TermOnly
        };
        let label = match label {
            Label::Value(value) => Label::Value(value.replace('…', self.context.glyphs.ellipsis)),
            other => other,
        };
        blocks.entry(cell(node, self.context.leader, index), &label, column.width - 1)
    }

    fn draw_gap(&self, writer: &mut LineWriter<'_>, symbol: Option<&'static str>) {
        let style = self.context.theme.style(Slot::Title);
        writer.field(symbol.map(|symbol| span(symbol, style)).as_slice(), 1);
    }

    /// Draws arrows at the edges of a row if the node has problem entries out of view.
    fn draw_edges(&self, node: NodeId, area: Rect, buf: &mut Buffer) {
        let DrawContext { state, theme, glyphs, .. } = self.context;
        let mut entries = self.columns.iter().filter_map(LogColumn::index);
        let Some((first, last)) = entries.next().map(|first| (first, entries.next_back().unwrap_or(first))) else {
            return;
        };
        let left = area.x.saturating_add(self.label);
        let right = self.start_of(area, self.columns.len());
        let for_node = || self.standouts.iter().filter(|one| one.node == node);
        let before = for_node().filter(|one| one.to < first).map(|one| one.is_conflict).max();
        let after = for_node().filter(|one| one.from > last).map(|one| one.is_conflict).max();
        for (glyph, column, beyond) in [(glyphs.before, left, before), (glyphs.after, right, after)] {
            if let Some(is_conflict) = beyond {
                let slot = if is_conflict { Slot::EntryConflict } else { Slot::Warn };
                LineWriter::new(buf, area, 0, state).advance_to(column).write(glyph, theme.style(slot));
            }
        }
    }
}

/// Draws the leader's commit index and each follower's match and next index.
fn draw_leader_line(context: &DrawContext<'_>, inner: Rect, buf: &mut Buffer) {
    let theme = context.theme;
    let y = inner.height.saturating_sub(1);
    let muted = theme.style(Slot::Muted);
    let mut writer = LineWriter::new(buf, inner, y, context.state);
    writer.skip(2);
    let Some(leader) = context.leader else {
        writer.write("no leader: no entries are sent", muted);
        return;
    };
    let text = theme.style(Slot::Text);
    let matches: Vec<(NodeId, Option<Index>)> =
        leader.followers.iter().flatten().map(|peer| (peer.id, peer.match_index)).collect();
    let nexts: Vec<(NodeId, Option<Index>)> =
        leader.followers.iter().flatten().map(|peer| (peer.id, peer.next_index)).collect();
    writer.write(&format!("{} knows", leader.id), theme.style(Slot::Leader));
    writer.write(&format!("  committed {}", or_dash(leader.commit)), text);
    let one = |(id, index): &(NodeId, Option<Index>)| format!(" {id} {}", or_dash(*index));
    for (word, values) in [("match", matches), ("next", nexts)] {
        let list: String = values.iter().map(one).collect();
        if u16::try_from(word.len() + list.len() + 3).unwrap_or(u16::MAX) > writer.remaining() {
            return;
        }
        writer.write(&format!("   {word}"), muted).write(&list, text);
    }
}

/// Lists the contents of the visible entries, newest first.
pub(crate) fn draw_entry_list(state: &State, theme: &Theme, areas: &Areas, buf: &mut Buffer) {
    if areas.contents.is_empty() {
        return;
    }
    let context = DrawContext::new(state, theme);
    let frame = PaneFrame { title: "Entries", note: &[], focused: false, boxed: areas.boxed };
    let inner = draw_frame(state, theme, areas.contents, buf, &frame);
    let mut shown = visible_indexes(state);
    shown.reverse();
    let marked = selected_entry(state);
    let place = marked.and_then(|marked| shown.iter().position(|index| Index(*index) == marked)).unwrap_or(0);
    let wide = usize::from(digits(layout::log_end(state)));
    let muted = theme.style(Slot::Muted);
    let items = shown.into_iter().map(Index).map(|index| {
        let is_marked = state.panels.log.cursor.is_some() && marked == Some(index);
        let (word, term, slot) = match context.leader.map(|leader| cell(leader, None, index)) {
            Some(Cell::Applied(term)) => ("applied", Some(term), Slot::EntryApplied),
            Some(Cell::Committed(term)) => ("committed", Some(term), Slot::EntryCommitted),
            Some(Cell::Pending(term) | Cell::Conflict(term)) => ("pending", Some(term), Slot::EntryPending),
            Some(Cell::Snapshot) => ("in snapshot", None, Slot::EntrySnapshot),
            Some(Cell::Missing) => ("leader lacks", None, Slot::Muted),
            Some(Cell::Unknown) => ("unknown", None, Slot::Muted),
            None => ("no leader", None, Slot::Muted),
        };
        let term = term.map_or_else(String::new, |term| format!("t{term}"));
        let committed_at = state.entry_history.committed_at(index).map_or_default(clock);
        let content = context.leader.and_then(|leader| match leader.content_at(index)? {
            EntryContent::Command { text, .. } => Some(text.clone()),
            _ => entries::label(context.view, leader, index),
        });
        let description = match state.entry_history.command(index).map(|(command, _)| command).or(content.as_deref()) {
            Some(command) => span(command.to_owned(), theme.style(Slot::Text)),
            None if slot == Slot::EntryApplied => span("internal or unknown", muted),
            None => span(context.glyphs.unknown, muted),
        };
        vec![
            selection_marker(state, theme, is_marked),
            spacer(1),
            span(format!("{:>wide$} {term:<4} ", index.0), theme.style(slot)),
            span(format!("{word:<12}"), muted),
            span(format!("{committed_at:<10}"), muted),
            description,
        ]
    });
    ListView::new(state, theme, items.collect()).scroll_to(place).render(inner, buf);
}
