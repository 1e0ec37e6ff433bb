//! One node in the diagram: a card, or a single row if there are many nodes.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Modifier;

use super::reset_weight;
use crate::model::NodeView;
use crate::raft::Role;
use crate::tui::glyphs::Glyphs;
use crate::tui::layout;
use crate::tui::panels::nodes::timer_spans;
use crate::tui::theme::Slot;
use crate::tui::widgets::big_text::{self, PixelSize};
use crate::tui::widgets::context::DrawContext;
use crate::tui::widgets::frame::draw_border;
use crate::tui::widgets::text::{Span, span, width};
use crate::tui::widgets::writer::LineWriter;

/// Draws a node's card. With `has_table`, the card omits the indexes that the node table shows.
pub(crate) fn draw_card(context: &DrawContext<'_>, node: &NodeView, card: Rect, has_table: bool, buf: &mut Buffer) {
    let state = context.state;
    let theme = context.theme;
    let glyphs = context.glyphs;
    let (_, style) = context.role(node, true);
    let frame = if style == theme.style(Slot::Follower) { theme.style(Slot::Border) } else { style };
    draw_border(card, buf, glyphs, node.is_leader(), reset_weight(frame));
    let edge = Rect { x: card.x + 1, width: card.width - 2, ..card };
    // Reverse video makes the leader stand out in any theme.
    let style = reset_weight(style).add_modifier(if node.is_leader() { Modifier::REVERSED } else { Modifier::empty() });
    let mark = if context.is_selected(node) { glyphs.marker } else { " " };
    let title = title(context, node, edge.width - 1);
    LineWriter::new(buf, edge, 0, state).write(mark, style).write(&title, style).write(" ", style);
    let votes = context.votes_in(node.id).map(|word| span(word, theme.style(Slot::Info)));
    let snapshot = node.status().map(|status| status.snapshot).filter(|index| index.0 > 0 && !has_table);
    let snapshot = snapshot.map(|index| span(format!("snapshot up to {index}"), theme.style(Slot::Info)));
    let snapshot = snapshot.filter(|label| width(&label.content) + 2 <= edge.width);
    if let Some(Span { content: word, style }) = votes.or_else(|| context.side(node.id)).or(snapshot) {
        LineWriter::new(buf, edge, card.height - 1, state).write(&format!(" {word} "), reset_weight(style));
    }

    let inner = Rect { x: card.x + 2, y: card.y + 1, width: card.width - 4, height: card.height - 2 };
    let pixel_size = PixelSize::of(state.display.is_ascii());
    let has_large_name = inner.height >= pixel_size.rows() + 2 && node.label.is_none();
    for (row, line) in (0..).zip(big_text::rows(&node.id.to_string(), pixel_size)).filter(|_| has_large_name) {
        LineWriter::new(buf, inner, row, state).write(&line, frame);
    }
    let plain = theme.style(if context.is_fresh(node) { Slot::Text } else { Slot::Muted });
    let term = term_line(node, inner.width, has_table).map(|text| vec![span(text, plain)]);
    let lines: Vec<_> = term.into_iter().chain(activity(context, node, inner.width)).collect();
    let first = if has_large_name { pixel_size.rows() } else { 0 };
    for (row, line) in (first..).zip(&lines[lines.len().saturating_sub(usize::from(inner.height))..]) {
        LineWriter::new(buf, inner, row, state).spans(line);
    }
}

/// Returns the node's name and role, in the longest form that fits.
fn title(context: &DrawContext<'_>, node: &NodeView, available: u16) -> String {
    let roles = [false, true].map(|is_short| context.role(node, is_short).0);
    let without_symbol = roles[1].split_once(' ').map(|(_, word)| word.to_owned());
    let mut titles = roles.into_iter().chain(without_symbol).map(|role| format!("{} {role}", node.id));
    titles
        .find(|title| width(title) <= available)
        .unwrap_or_else(|| format!("{} {}", node.id, context.glyphs.node(node)))
}

/// Returns `term T  commit C`, or only the term if both do not fit or `has_table` is set. Returns
/// `None` if the term does not fit either.
fn term_line(node: &NodeView, available: u16, has_table: bool) -> Option<String> {
    let term = format!("term {}", node.term?);
    let with_commit = node.commit.filter(|_| !has_table).map(|commit| format!("{term}  commit {commit}"));
    with_commit.into_iter().chain([term]).find(|text| width(text) <= available)
}

/// Describes a node's part in elections. A candidate shows the votes that it has received. A
/// follower shows whom it voted for during an election, and otherwise its election timer.
fn activity(context: &DrawContext<'_>, node: &NodeView, available: u16) -> Option<Vec<Span>> {
    const TIMEOUT: &str = "timeout ";
    let status = node.status().filter(|_| context.is_fresh(node) && !node.is_leader())?;
    let is_running_for_leader = |id: &_| {
        context
            .view
            .node(*id)
            .is_some_and(|it| it.is_running() && it.role == Some(Role::Candidate) && it.term == node.term)
    };
    Some(if status.role != Role::Follower || status.receiving.is_some() {
        timer_spans(context, node, available)
    } else if let Some(candidate) = node.voted_for.filter(is_running_for_leader) {
        vec![span(format!("voted for {candidate}"), context.theme.style(Slot::Candidate))]
    } else {
        [vec![span(TIMEOUT, context.theme.style(Slot::Muted))], timer_spans(context, node, available - width(TIMEOUT))]
            .concat()
    })
}

/// Draws a node as a one-line tile, for large clusters.
pub(crate) fn draw_tile(context: &DrawContext<'_>, node: &NodeView, tile: Rect, buf: &mut Buffer) {
    let theme = context.theme;
    let is_selected = context.is_selected(node);
    if is_selected {
        buf.set_style(tile.intersection(buf.area), theme.style(Slot::Selection));
    }
    let (role, style) = context.role(node, true);
    let mut writer = LineWriter::new(buf, Rect { width: tile.width.saturating_sub(1), ..tile }, 0, context.state);
    if tile.width >= 9 {
        writer.write(if is_selected { context.glyphs.marker } else { " " }, theme.style(Slot::Key));
    }
    writer.field(&[span(node.id.to_string(), style)], layout::name_width(context.state));
    let symbol = Glyphs::node(context.glyphs, node);
    writer.skip(u16::from(tile.width >= 9)).write(if tile.width >= 17 { &role } else { symbol }, style);
    let lag = context.view.lag(node).filter(|lag| *lag > 0).map(|lag| format!(" lag {lag}"));
    if let Some(lag) = lag.filter(|lag| width(lag) <= writer.remaining()) {
        writer.write(&lag, theme.style(Slot::Muted));
    }
}
