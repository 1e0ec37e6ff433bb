//! Renders a sample sheet of a theme, with each slot's name in that slot's style.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;

use super::{Slot, Theme};

/// Each row of the preview shows `PER_ROW` slot names, each `COLUMNS` wide.
const PER_ROW: u16 = 4;
const COLUMNS: u16 = 19;

/// Renders each slot's name in that slot's style. The result is 78 columns wide.
pub(crate) fn preview(theme: &Theme) -> Buffer {
    let slots = Slot::ALL.iter().map(|slot| (slot.name().to_owned(), theme.style(*slot)));
    let terms = (1..).zip(theme.terms()).map(|(number, style)| (format!("term_cycle.{number}"), *style));
    let samples: Vec<(String, Style)> = slots.chain(terms).collect();
    let groups = samples.chunk_by(|(one, _), (next, _)| one.split('.').next() == next.split('.').next());
    let rows: Vec<_> = groups.flat_map(|group| group.chunks(usize::from(PER_ROW))).collect();
    let mut sheet = Buffer::empty(Rect::new(0, 0, PER_ROW * COLUMNS + 2, rows.len() as u16 + 2));
    sheet.set_style(sheet.area, theme.style(Slot::Background));
    for (y, row) in (1..).zip(rows) {
        for (place, (name, style)) in (0..).zip(row) {
            sheet.set_string(2 + place * COLUMNS, y, name, *style);
        }
    }
    sheet
}
