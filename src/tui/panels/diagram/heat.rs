//! The heat grid for large clusters, with one symbol per node that shows its lag.
//!
//! An unknown lag is never drawn as zero. The last line names the unhealthy nodes.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;

use super::placement::HEAT_LABEL;
use crate::model::NodeView;
use crate::raft::Role;
use crate::tui::theme::Slot;
use crate::tui::widgets::context::DrawContext;
use crate::tui::widgets::writer::LineWriter;

/// How each range of replication lag is drawn, as `(exclusive upper bound, symbol, legend, style)`.
const LEVELS: [(u64, &str, &str, Slot); 4] = [
    (1, ".", "in sync", Slot::Text),
    (100, ":", "lag < 100", Slot::Text),
    (10_000, "%", "lag < 10,000", Slot::Warn),
    (u64::MAX, "@", "more", Slot::Bad),
];

/// Returns a node's lag if it is a running follower that is not quarantined.
fn lag(context: &DrawContext<'_>, node: &NodeView) -> Option<u64> {
    let follows = context.is_fresh(node) && node.role == Some(Role::Follower) && !node.is_quarantined();
    context.view.lag(node).filter(|_| follows)
}

fn node_symbol(context: &DrawContext<'_>, node: &NodeView) -> (&'static str, Style) {
    match lag(context, node).and_then(|lag| LEVELS.iter().find(|(below, ..)| lag < *below)) {
        Some((_, symbol, _, slot)) => (symbol, context.theme.style(*slot)),
        None => (context.glyphs.node(node), context.role(node, true).1),
    }
}

pub(crate) fn draw(context: &DrawContext<'_>, cells: &[Rect], content_area: Rect, buf: &mut Buffer) {
    let state = context.state;
    let theme = context.theme;
    for (node, cell) in context.view.nodes.iter().zip(cells) {
        if cell.x == content_area.x + HEAT_LABEL {
            LineWriter::new(buf, content_area, cell.y - content_area.y, state)
                .skip(1)
                .write(&node.id.to_string(), theme.style(Slot::Heading));
        }
        let mark = if node.id == state.panels.nodes.selected() { context.glyphs.marker } else { " " };
        let (symbol, style) = node_symbol(context, node);
        LineWriter::new(buf, *cell, 0, state).write(mark, theme.style(Slot::Key)).write(symbol, style);
    }
    let mut writer = LineWriter::new(buf, content_area, content_area.height.saturating_sub(1), state);
    if cells.len() < context.view.nodes.len() {
        writer.write(&format!(" {} more: z  ", context.view.nodes.len() - cells.len()), theme.style(Slot::Warn));
    }
    // List the leader first, then other non-followers, then followers by descending lag.
    let mut named: Vec<_> = context.view.nodes.iter().map(|node| (node, lag(context, node))).collect();
    named.retain(|(_, lag)| lag.is_none_or(|lag| lag >= LEVELS[1].0));
    named.sort_by_key(|(node, lag)| (!node.is_leader(), context.is_fresh(node), lag.map(std::cmp::Reverse)));
    for (node, lag) in named {
        let words = lag.map_or_else(|| context.role(node, true).0, |lag| format!("lag {lag}"));
        writer.skip(1).write(&format!("{} {words}", node.id), node_symbol(context, node).1).skip(2);
    }
}

/// Writes the legend of the heat grid.
pub(crate) fn legend(context: &DrawContext<'_>, writer: &mut LineWriter<'_>) {
    for (_, symbol, words, slot) in LEVELS {
        writer
            .skip(1)
            .write(symbol, context.theme.style(slot))
            .skip(1)
            .write(words, context.theme.style(Slot::Muted))
            .skip(2);
    }
}
