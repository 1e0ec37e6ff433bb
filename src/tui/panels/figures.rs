//! The pane with another engine's own figures: a table of all members, or a summary of the selected one.

use std::collections::BTreeSet;

use ratatui::buffer::Buffer;
use ratatui::widgets::Widget;

use super::nodes;
use crate::model::{ClusterView, Figure, NodeView, Unit};
use crate::tui::layout::{self, Areas};
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::context::DrawContext;
use crate::tui::widgets::frame::{PaneFrame, draw_frame, inset};
use crate::tui::widgets::text::{Span, spacer, span, spans_width};
use crate::tui::widgets::{TableColumn, TableRow, TableView, TextView};
use crate::util::text::safe;

const LABEL_WIDTH: u16 = 14;
const VALUE_WIDTH: u16 = 11;

/// Returns the figures that at least one member has reported, with their labels and units.
pub(crate) fn listed(view: &ClusterView) -> Vec<(Figure, &'static str, Unit)> {
    let mut known: BTreeSet<_> = view.nodes.iter().flat_map(|node| node.vitals.figures.keys().copied()).collect();
    if known.contains(&Figure::RequestTime) {
        known.remove(&Figure::ReadTime);
    }
    known.into_iter().filter_map(|figure| figure.listing().map(|(label, unit)| (figure, label, unit))).collect()
}

fn column_width(state: &State) -> u16 {
    layout::name_width(state).max(VALUE_WIDTH) + 1
}

/// Returns the width of the table with all members, including its frame.
pub(crate) fn table_width(state: &State) -> u16 {
    column_width(state).saturating_mul(state.view.nodes.len() as u16).saturating_add(LABEL_WIDTH + 4)
}

fn cell(context: &DrawContext<'_>, node: &NodeView, figure: Figure, unit: Unit) -> Vec<Span> {
    context.value(
        node,
        node.vitals.figures.get(&figure).filter(|_| context.is_fresh(node)).map(|value| unit.format(*value)),
    )
}

pub(crate) fn draw(state: &State, theme: &Theme, areas: &Areas, buf: &mut Buffer) {
    let Some(selected) = state.selected_node().filter(|_| !areas.figures.is_empty()) else { return };
    let context = DrawContext::new(state, theme);
    let muted = theme.style(Slot::Muted);
    let engine = safe(&state.view.engine.name);
    let title = if areas.boxed { engine } else { format!("{engine} on {}", selected.id) };
    let width = column_width(state);
    let columns = inset(areas.inner(areas.figures)).width;
    let members = nodes::visible_nodes(state, usize::from(columns.saturating_sub(LABEL_WIDTH) / width).max(1));
    let mut note = Vec::new();
    if areas.boxed && members.len() < state.view.nodes.len() {
        note.push(span(format!("showing {} of {}", members.len(), state.view.nodes.len()), muted));
    }
    let frame = PaneFrame { title: &title, note: &note, focused: false, boxed: areas.boxed };
    let inner = inset(draw_frame(state, theme, areas.figures, buf, &frame));
    if !areas.boxed {
        let mut lines: Vec<Vec<Span>> = Vec::new();
        for (figure, label, unit) in listed(&state.view) {
            let item =
                [vec![span(label, muted), spacer(1)], cell(&context, selected, figure, unit), vec![spacer(3)]].concat();
            match lines.last_mut() {
                Some(line) if spans_width(line) + spans_width(&item) <= inner.width + 3 => line.extend(item),
                _ => lines.push(item),
            }
        }
        return TextView::new(state, &lines).render(inner, buf);
    }
    let row = |label: &'static str, value: &dyn Fn(&NodeView) -> Vec<Span>| TableRow {
        cells: std::iter::once(vec![span(label, muted)]).chain(members.iter().map(|node| value(node))).collect(),
        rest: Vec::new(),
    };
    let header = row("", &|node| vec![span(node.id.to_string(), theme.style(Slot::Heading))]);
    let rows = listed(&state.view)
        .into_iter()
        .map(|(figure, label, unit)| row(label, &|node| cell(&context, node, figure, unit)))
        .collect();
    let mut columns = vec![TableColumn::left(0, LABEL_WIDTH)];
    columns.resize(members.len() + 1, TableColumn { margin: 1, width: width - 1, is_right_aligned: true });
    TableView { state, theme, columns, header, rows, selected: None }.render(inner, buf);
}
