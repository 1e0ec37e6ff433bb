//! The charts as one line, for when there is no room for more.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use super::series::{Plot, Window};
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::text::{Span, spacer, span, spans_width};
use crate::tui::widgets::writer::LineWriter;

/// The width of each small chart.
const COLUMNS: u16 = 8;

/// Draws as many of `plots` as fit, each with the highest value of any of its lanes.
pub(super) fn draw(state: &State, theme: &Theme, window: &Window<'_>, plots: &[Plot], area: Rect, buf: &mut Buffer) {
    let mut writer = LineWriter::new(buf, area, 0, state);
    for plot in plots {
        let item = item(state, theme, window, plot);
        if spans_width(&item) > writer.remaining() {
            return;
        }
        writer.field(&item, spans_width(&item)).skip(3);
    }
}

fn item(state: &State, theme: &Theme, window: &Window<'_>, plot: &Plot) -> Vec<Span> {
    let levels = state.glyphs().levels;
    let mut highest = vec![None; usize::from(COLUMNS)];
    for lane in &plot.lanes {
        for (known, bar) in highest.iter_mut().zip(lane.bars(window, COLUMNS)) {
            *known = [*known, bar].into_iter().flatten().reduce(f64::max);
        }
    }
    let mut bars = String::new();
    for bar in highest {
        let level = bar.map(|value| ((value / plot.top * levels.len() as f64).round() as usize).clamp(1, levels.len()));
        bars += level.map_or(" ", |level| levels[level - 1]);
    }
    let current = plot.lanes.iter().filter_map(|lane| lane.current).reduce(f64::max);
    let value = current.map_or_else(|| state.glyphs().unknown.to_owned(), |value| plot.unit.format(value));
    vec![
        span(plot.title, theme.style(Slot::Muted)),
        spacer(1),
        span(bars.trim_start().to_owned(), super::lane_style(theme, Some(0))),
        spacer(1),
        span(value, theme.style(Slot::Text)),
    ]
}
