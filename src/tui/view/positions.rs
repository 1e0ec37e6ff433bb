//! The log pane for members that report indices but no entries: one bar for each member.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use super::nodes::Context;
use super::widgets::{Frame, Pen, pane, span};
use crate::tui::clean::clean;
use crate::tui::elements::Pane;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::{layout, order};
use crate::util::units::or_dash;

/// A bar covers at least this many entries, so that a small lag looks small.
const SPAN_MIN: u64 = 100;

pub(super) fn draw(state: &State, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let context = Context::new(state, theme);
    let muted = theme.style(Slot::Muted);
    let note = [span(format!("{} reports indices, not entries", clean(&state.view.engine.name)), muted)];
    let boxed = layout::areas(state.width, state.height, state).boxed;
    let frame = Frame { title: "Log", note: &note, focused: state.focus == Pane::Log, boxed };
    let inner = pane(state, theme, area, buf, &frame);
    let indices = || state.view.nodes.iter().flat_map(|node| [node.applied, node.commit]).flatten();
    let end = indices().max().unwrap_or_default().0;
    let start = indices().min().unwrap_or_default().0.min(end.saturating_sub(SPAN_MIN));
    let digits = usize::from(layout::digits(end));
    for (row, node) in (0..inner.height).zip(order::node_rows(state, usize::from(inner.height))) {
        let mut pen = Pen::new(buf, inner, row, state);
        let name = [span(node.id.to_string(), context.role(node, true).1)];
        pen.skip(2).field(&name, layout::name_width(state), false).skip(1);
        let slot = if context.is_fresh(node) { Slot::Text } else { Slot::Muted };
        let (applied, commit) = (or_dash(node.applied), or_dash(node.commit));
        pen.put(&format!("applied {applied:>digits$}  commit {commit:>digits$}  "), theme.style(slot));
        let room = u128::from(pen.left().saturating_sub(1));
        let cells = |index: u64| (u128::from(index - start) * room / u128::from((end - start).max(1))) as usize;
        let done = node.applied.map_or(0, |index| cells(index.0));
        let rest = node.commit.map_or(0, |index| cells(index.0)).saturating_sub(done);
        pen.put(&context.glyphs.bar_full.repeat(done), theme.style(Slot::TimerElapsed));
        pen.put(&context.glyphs.bar_rest.repeat(rest), theme.style(Slot::TimerRest));
    }
}
