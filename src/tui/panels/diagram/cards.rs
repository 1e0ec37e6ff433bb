//! One node in the diagram: a card, or a single row if there are many nodes.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Modifier;

use super::reset_weight;
use crate::model::NodeView;
use crate::raft::Role;
use crate::tui::glyphs::Glyphs;
use crate::tui::layout;
use crate::tui::panels::columns::timer_spans;
use crate::tui::panels::data;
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
    draw_footer(context, node, Rect { y: card.bottom() - 1, height: 1, ..edge }, has_table, buf);

    let inner = Rect { x: card.x + 2, y: card.y + 1, width: card.width - 4, height: card.height - 2 };
    let pixel_size = PixelSize::of(state.display.is_ascii());
    let has_large_name = inner.height >= pixel_size.rows() + 2 && node.label.is_none();
    for (row, line) in (0..).zip(big_text::rows(&node.id.to_string(), pixel_size)).filter(|_| has_large_name) {
        LineWriter::new(buf, inner, row, state).write(&line, frame);
    }
    let mut lines = [data::line(context, node), activity(context, node, inner.width)];
    // If only one line fits, it shows the data, except before and during an election.
    if inner.height == 1 && lines[1].is_some() && (context.leader.is_none() || is_in_election(node)) {
        lines.reverse();
    }
    let first = if has_large_name { pixel_size.rows() } else { 0 };
    for (row, line) in (first..).zip(lines.iter().flatten()) {
        LineWriter::new(buf, inner, row, state).spans(line);
    }
}

/// Whether a node knows no leader, or has missed its heartbeats for half of a timeout.
fn is_in_election(node: &NodeView) -> bool {
    !node.is_leader()
        && node
            .status()
            .is_some_and(|status| status.leader.is_none() || 2 * status.election_elapsed > status.election_timeout)
}

/// Draws on a card's lower border: the node's side at the left, and its term at the right.
fn draw_footer(context: &DrawContext<'_>, node: &NodeView, edge: Rect, has_table: bool, buf: &mut Buffer) {
    let theme = context.theme;
    let votes = context.votes_in(node.id).map(|word| span(word, theme.style(Slot::Info)));
    let side = votes.or_else(|| context.side(node.id));
    let side_width = side.as_ref().map_or(0, |side| width(&side.content) + 2);
    let mut term_width = 0;
    if let Some(term) = node.term {
        let mut text = format!(" term {term} ");
        if let Some(commit) = node.commit.filter(|_| !has_table && !node.is_leader()) {
            let longer = format!("{text} commit {commit} ");
            text = if side_width + width(&longer) <= edge.width { longer } else { text };
        }
        term_width = width(&text);
        let style = if context.is_fresh(node) { theme.term(term.0) } else { theme.style(Slot::Muted) };
        let mut writer = LineWriter::new(buf, edge, 0, context.state);
        writer.skip(edge.width.saturating_sub(term_width)).write(&text, reset_weight(style));
    }
    if let Some(side) = side.filter(|_| side_width + term_width <= edge.width) {
        LineWriter::new(buf, edge, 0, context.state).write(&format!(" {} ", side.content), reset_weight(side.style));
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

/// Describes what a node is doing. A leader shows its commit index, and a candidate the votes that
/// it has received. A follower shows whom it voted for during an election, and otherwise its
/// election timer.
fn activity(context: &DrawContext<'_>, node: &NodeView, available: u16) -> Option<Vec<Span>> {
    const TIMEOUT: &str = "timeout ";
    let status = node.status().filter(|_| context.is_fresh(node))?;
    if node.is_leader() {
        return Some(vec![span(format!("commit {}", status.commit), context.theme.style(Slot::Muted))]);
    }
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
