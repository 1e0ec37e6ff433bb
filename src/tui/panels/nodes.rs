//! The node table, with its selection, filter and sort order.
//!
//! A stopped or unreachable node shows its last report dimmed, without timers or rates. A value
//! that was never reported is not drawn as a number.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::widgets::Widget;

use super::columns::{Column, Spec, fit_columns};
use super::log;
use crate::diagnosis::{self, Presence};
use crate::model::{ClusterView, NodeView, RunState};
use crate::raft::NodeId;
use crate::tui::elements::{Pane, Tone};
use crate::tui::event::{Key, KeyCode};
use crate::tui::filters::{self, matches_filter};
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::update::toast;
use crate::tui::widgets::context::DrawContext;
use crate::tui::widgets::frame::{PaneFrame, draw_frame};
use crate::tui::widgets::text::{Span, spacer, span, spans_width, truncate, width};
use crate::tui::widgets::writer::fill;
use crate::tui::widgets::{TableColumn, TableRow, TableView, selection_marker};
use crate::tui::{layout, operator_layout};
use crate::util::text::safe;

/// The selection, filter and order of the nodes, which also apply to the log pane.
#[derive(Clone, Debug)]
pub struct NodesPanel {
    selected: NodeId,
    /// Whether to select the first leader that appears. A selection by the user clears this.
    selects_leader: bool,
    filter: String,
    order: NodeOrder,
    /// The chosen columns. If empty, as many as fit are shown.
    columns: Vec<Column>,
    /// The nodes that stay at the top regardless of filtering and scrolling.
    pins: Vec<NodeId>,
}

impl NodesPanel {
    pub(crate) fn new(selected: NodeId) -> Self {
        Self {
            selected,
            selects_leader: false,
            filter: String::new(),
            order: NodeOrder::Id,
            columns: Vec::new(),
            pins: Vec::new(),
        }
    }

    pub(crate) const fn selected(&self) -> NodeId {
        self.selected
    }

    pub(crate) fn select(&mut self, selected: NodeId) {
        self.selected = selected;
    }

    pub(crate) const fn selects_leader(&self) -> bool {
        self.selects_leader
    }

    pub(crate) fn set_selects_leader(&mut self, selects_leader: bool) {
        self.selects_leader = selects_leader;
    }

    pub(crate) fn filter(&self) -> &str {
        &self.filter
    }

    #[cfg(test)]
    pub(crate) const fn order(&self) -> NodeOrder {
        self.order
    }

    pub(crate) fn columns(&self) -> &[Column] {
        &self.columns
    }

    pub(crate) fn set_columns(&mut self, columns: Vec<Column>) {
        self.columns = columns;
    }

    pub(crate) const fn filter_mut(&mut self) -> &mut String {
        &mut self.filter
    }

    /// Pins or unpins the selected node.
    pub(crate) fn toggle_pin(&mut self) {
        filters::toggle_pin(&mut self.pins, self.selected, NodeId::eq);
    }

    /// Copies the filter and order from `other`, and the selection if `view` has that node.
    pub(crate) fn copy_preferences(&mut self, other: &Self, view: &ClusterView) {
        self.filter.clone_from(&other.filter);
        self.order = other.order;
        if view.node(other.selected).is_some() {
            self.selected = other.selected;
        }
    }
}

/// The order of the nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum NodeOrder {
    #[default]
    Id,
    /// The leader, then nodes that are missing or not trusted, then the others.
    Health,
    /// Sorted by lag, largest first.
    Lag,
}

impl NodeOrder {
    /// Returns the label shown in the table's frame, which is empty for the default order.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Id => "",
            Self::Health => "by health",
            Self::Lag => "by lag",
        }
    }

    /// Returns the next sort order in the cycle.
    pub(crate) const fn next(self) -> Self {
        match self {
            Self::Id => Self::Health,
            Self::Health => Self::Lag,
            Self::Lag => Self::Id,
        }
    }
}

/// Returns the nodes that match the filter, in display order.
pub(crate) fn sorted_nodes(state: &State) -> Vec<&NodeView> {
    let view = &state.view;
    let mut nodes: Vec<_> = view.nodes.iter().filter(|node| shows_node(state, node)).collect();
    let leader = view.leader().map(|leader| leader.id);
    match state.panels.nodes.order {
        NodeOrder::Id => {}
        NodeOrder::Health => nodes.sort_by_key(|node| {
            let is_healthy = diagnosis::presence(view, node) == Presence::Up && !node.is_quarantined();
            (Some(node.id) != leader, is_healthy)
        }),
        NodeOrder::Lag => nodes.sort_by_key(|node| std::cmp::Reverse(view.lag(node))),
    }
    nodes.sort_by_key(|node| !state.panels.nodes.pins.contains(&node.id));
    nodes
}

fn shows_node(state: &State, node: &NodeView) -> bool {
    let filter = &state.panels.nodes.filter;
    if filter.is_empty() || state.panels.nodes.pins.contains(&node.id) {
        return true;
    }
    let role = node.role_name().unwrap_or_default();
    let address = node.connection.as_ref().map_or("", |reach| reach.address.as_str());
    let presence = diagnosis::presence(&state.view, node).name();
    matches_filter(filter, &format!("{} {role} {} {presence} {address}", node.id, node.run_state.name()))
}

/// Returns the nodes to show in `rows` rows. The selected node and the leader take priority, then
/// pinned nodes.
pub(crate) fn visible_nodes(state: &State, rows: usize) -> Vec<&NodeView> {
    let mut pinned = sorted_nodes(state);
    let count = pinned.partition_point(|node| state.panels.nodes.pins.contains(&node.id)).min(rows.saturating_sub(2));
    let all = pinned.split_off(count);
    let rows = rows - count;
    let first = first_row(state, &all, rows);
    let mut shown: Vec<_> = all.iter().copied().skip(first).take(rows).collect();
    let leader = state.view.leader().map(|leader| leader.id);
    let place = |id: Option<NodeId>| all.iter().position(|node| Some(node.id) == id);
    if let Some(at) = place(leader)
        && !(first..first + rows).contains(&at)
        && rows > 1
        && let Some(last) = shown.len().checked_sub(1)
    {
        let end = if at < first { 0 } else { last };
        // If the leader is scrolled out of view, show it in place of the first or last visible row.
        // If that row holds the selected node, replace the row at the other end.
        let end = if shown[end].id == state.panels.nodes.selected { last - end } else { end };
        shown[end] = all[at];
    }
    [pinned, shown].concat()
}

/// Returns the scroll offset that centers the selected node in `rows` rows.
fn first_row(state: &State, all: &[&NodeView], rows: usize) -> usize {
    let index = all.iter().position(|node| node.id == state.panels.nodes.selected).unwrap_or(0);
    index.saturating_sub(rows / 2).min(all.len().saturating_sub(rows))
}

pub(crate) fn cycle_order(state: &mut State) {
    state.panels.nodes.order = state.panels.nodes.order.next();
    let name = if state.panels.nodes.order == NodeOrder::Id { "by id" } else { state.panels.nodes.order.name() };
    toast(state, Tone::Info, format!("nodes {name}"));
}

pub(crate) fn select_by_digit(state: &mut State, key: Key) {
    let KeyCode::Char(c) = key.code else { return };
    let Some(digit) = c.to_digit(10) else { return };
    let number = if digit == 0 { 10 } else { digit };
    // If the members have names, the digit selects by position in the node list. Otherwise it is a
    // node ID.
    let named = state.view.nodes.get(number as usize - 1).filter(|node| node.label.is_some());
    let id = named.map_or_else(|| NodeId(u64::from(number)), |node| node.id);
    if state.view.node(id).is_some() {
        state.panels.nodes.select(id);
        state.panels.nodes.set_selects_leader(false);
    } else {
        toast(state, Tone::Warn, format!("there is no {id}: the cluster has {} nodes", state.view.nodes.len()));
    }
}

pub(crate) fn draw(state: &State, theme: &Theme, area: Rect, buf: &mut Buffer) {
    if area.is_empty() {
        return;
    }
    let context = DrawContext::new(state, theme);
    let areas = state.areas();
    let all = sorted_nodes(state);
    let count = all.len();
    let rows = usize::from(layout::inner(area, areas.boxed).height.saturating_sub(1)).max(1);
    let first = first_row(state, &all, rows);
    let muted = theme.style(Slot::Muted);
    let filter = &state.panels.nodes.filter;
    let mut shown = if !filter.is_empty() {
        format!("/{}  {count} of {}", safe(filter), state.view.nodes.len())
    } else if rows < count {
        format!("{}{}{} of {count}", first + 1, context.glyphs.range, (first + rows).min(count))
    } else {
        String::from(if areas.is_joined { "" } else { "1-9 select  Enter details" })
    };
    if state.panels.nodes.order != NodeOrder::Id {
        shown = format!("{}  {shown}", state.panels.nodes.order.name());
    }
    if !state.panels.nodes.pins.is_empty() {
        shown = format!("pinned {}  {shown}", crate::raft::format_node_ids(&state.panels.nodes.pins));
    }
    let mut note = vec![span(shown, muted)];
    let (title, whole) = if areas.is_joined {
        ("Nodes and their logs", Rect { width: area.width + areas.log.width, ..area })
    } else {
        ("Nodes", area)
    };
    if areas.is_joined {
        note.extend((!note[0].content.is_empty()).then(|| span("   ", muted)));
        note.extend(log::legend(state, theme, whole.width.saturating_sub(width(title) + spans_width(&note) + 8)));
    }
    let focused = state.layout.focus() == Pane::Nodes || (areas.is_joined && state.layout.focus() == Pane::Log);
    draw_frame(state, theme, whole, buf, &PaneFrame { title, note: &note, focused, boxed: areas.boxed });
    let inner = areas.inner(area);

    let short = if areas.is_joined { whole.width < layout::BOXED.0 } else { inner.width < 78 };
    let role_width = if short { 11 } else { 15 };
    let label = 2 + layout::name_width(state) + 1 + role_width;
    // The last column is followed by a blank one, unless the frames already leave a gap before the log.
    let has_gap = areas.is_joined && areas.boxed;
    let columns = fit_columns(&context, inner.width.saturating_sub(label + u16::from(!has_gap)), areas.is_joined);
    // Widen the area, so that the selected row's highlight also covers the gap between the table
    // and the log.
    let inner = Rect { width: inner.width + 2 * u16::from(has_gap), ..inner };
    let heading = |text: &'static str| vec![span(text, theme.style(Slot::Heading))];
    let mut header = TableRow { cells: vec![Vec::new(), heading("#"), heading("role")], rest: Vec::new() };
    header.cells.extend(columns.iter().map(|column| heading(column.heading)));
    let mut table_columns = label_columns(state, role_width);
    table_columns.extend(columns.iter().map(|column| TableColumn {
        margin: 1 + column.indent,
        width: column.width - column.indent,
        is_right_aligned: column.is_right_aligned,
    }));
    let visible = visible_nodes(state, rows);
    let selected = visible.iter().position(|node| node.id == state.panels.nodes.selected);
    let rows = visible.iter().map(|node| table_row(&context, node, &columns, role_width, short)).collect();
    TableView { state, theme, columns: table_columns, header, rows, selected }.render(inner, buf);
    if operator_layout::applies(&state.view) {
        let loud = Style::reset().patch(theme.style(Slot::Violation));
        for (node, row) in visible.into_iter().zip(inner.rows().skip(1)) {
            if context.is_lost(node) {
                fill(buf, row, loud);
            }
        }
    }
}

fn table_row(context: &DrawContext<'_>, node: &NodeView, columns: &[Spec], role_width: u16, short: bool) -> TableRow {
    let (role, style) = context.role(node, short);
    let role = span(truncate(&role, role_width, context.glyphs).into_owned(), style);
    let mut cells = label_cells(context, node.id, role, context.state.panels.nodes.selected == node.id);
    // A halted node shows the reason instead of its last numbers, which remain on its detail page.
    if let RunState::Halted { reason, .. } = &node.run_state {
        return TableRow { cells, rest: vec![spacer(1), span(safe(reason), context.theme.style(Slot::Bad))] };
    }
    cells.extend(columns.iter().map(|spec| spec.cell(context, node)));
    TableRow { cells, rest: Vec::new() }
}

/// Returns the columns that start every table of nodes: selection marker, name and role.
pub(crate) fn label_columns(state: &State, role_width: u16) -> Vec<TableColumn> {
    vec![TableColumn::left(0, 2), TableColumn::left(0, layout::name_width(state)), TableColumn::left(1, role_width)]
}

/// Returns a node's selection marker, name and role as table cells.
pub(crate) fn label_cells(context: &DrawContext<'_>, node: NodeId, role: Span, is_selected: bool) -> Vec<Vec<Span>> {
    let marker = selection_marker(context.state, context.theme, is_selected);
    vec![vec![marker], vec![span(node.to_string(), role.style)], vec![role]]
}
