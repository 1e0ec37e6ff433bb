//! Writes styled text at exact positions in a row, never outside the given area.

use ratatui::buffer::{Buffer, Cell};
use ratatui::layout::Rect;
use ratatui::style::Style;

use super::text::{Span, fit, padded, width};
use crate::tui::glyphs::Glyphs;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};

/// Returns a run of cells in one row, which must lie within the buffer. This is faster than
/// indexing each cell.
fn cells(buf: &mut Buffer, x: u16, y: u16, columns: u16) -> &mut [Cell] {
    let first = if columns == 0 { 0 } else { buf.index_of(x, y) };
    &mut buf.content[first..first + usize::from(columns)]
}

/// Applies a style to every cell of `area`.
pub(crate) fn fill(buf: &mut Buffer, area: Rect, style: Style) {
    for row in area.intersection(buf.area).rows() {
        for cell in cells(buf, row.x, row.y, row.width) {
            cell.set_style(style);
        }
    }
}

/// Writes a line from left to right.
pub(crate) struct LineWriter<'b> {
    buf: &'b mut Buffer,
    glyphs: &'static Glyphs,
    x: u16,
    y: u16,
    left: u16,
    right: u16,
    /// Whether the line or the current field already ends with an ellipsis.
    is_cut: bool,
}

impl<'b> LineWriter<'b> {
    /// Creates a writer for one row of `area`. If the row is out of range, the writer discards all
    /// text.
    pub(crate) fn new(buf: &'b mut Buffer, area: Rect, row: u16, state: &State) -> Self {
        let area = area.intersection(buf.area);
        let right = if row < area.height { area.right() } else { area.x };
        Self {
            buf,
            glyphs: state.glyphs(),
            x: area.x,
            y: area.y.saturating_add(row),
            left: area.x,
            right,
            is_cut: false,
        }
    }

    /// Returns the remaining width.
    pub(crate) fn remaining(&self) -> u16 {
        self.right.saturating_sub(self.x)
    }

    /// Returns the current x coordinate.
    pub(crate) fn column(&self) -> u16 {
        self.x
    }

    /// Writes `text`. If it does not fit, the line ends with an ellipsis and takes no more text.
    pub(crate) fn write(&mut self, text: &str, style: Style) -> &mut Self {
        if self.is_cut {
            return self;
        }
        let available = self.remaining();
        // Fast path: printable ASCII that fits needs no grapheme or width lookup.
        if text.len() <= usize::from(available) && text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
            let columns = text.len() as u16;
            for (cell, at) in cells(self.buf, self.x, self.y, columns).iter_mut().zip(0..) {
                cell.set_symbol(text.get(at..=at).unwrap_or_default()).set_style(style);
            }
            self.x += columns;
            return self;
        }
        if available > 0 {
            let text = self.glyphs.transliterate(text);
            self.is_cut = width(&text) > available;
            let text = fit(&text, available, self.glyphs);
            (self.x, _) = self.buf.set_stringn(self.x, self.y, text, usize::from(available), style);
        } else if !text.trim().is_empty() {
            self.cut_full_line();
        }
        self
    }

    /// Replaces the last character of a full line with an ellipsis.
    fn cut_full_line(&mut self) {
        self.is_cut = true;
        match cells(self.buf, self.left, self.y, self.right.saturating_sub(self.left)) {
            [.., wide, _] if width(wide.symbol()) > 1 => _ = wide.set_symbol(self.glyphs.ellipsis),
            [.., last] => _ = last.set_symbol(self.glyphs.ellipsis),
            [] => {}
        }
    }

    pub(crate) fn spans(&mut self, spans: &[Span]) -> &mut Self {
        for span in spans {
            self.write(&span.content, span.style);
        }
        self
    }

    pub(crate) fn skip(&mut self, columns: u16) -> &mut Self {
        self.x = self.x.saturating_add(columns).min(self.right.max(self.x));
        self
    }

    /// Advances to `column`, but never moves backward.
    pub(crate) fn advance_to(&mut self, column: u16) -> &mut Self {
        self.x = column.clamp(self.x, self.right.max(self.x));
        self
    }

    /// Writes left-aligned spans into a field of fixed width.
    pub(crate) fn field(&mut self, spans: &[Span], columns: u16) -> &mut Self {
        let end = self.x.saturating_add(columns);
        let line = (self.left, self.right, self.is_cut);
        self.left = self.x;
        self.right = self.right.min(end);
        self.spans(spans);
        (self.left, self.right, self.is_cut) = line;
        self.advance_to(end)
    }
}

/// Draws a text field and its cursor. An ellipsis marks each end that is scrolled out of view.
pub(crate) fn draw_input(writer: &mut LineWriter<'_>, input: &tui_input::Input, theme: &Theme) {
    let style = theme.style(Slot::Input);
    let available = usize::from(writer.remaining().saturating_sub(2)).max(1);
    let scroll = input.visual_scroll(available);
    let mut seen = 0;
    let mut before = String::new();
    let mut under = String::from(" ");
    let mut after = String::new();
    for (at, c) in input.value().chars().enumerate() {
        let wide = unicode_width::UnicodeWidthChar::width(c).unwrap_or(0);
        if seen >= scroll && seen + wide <= scroll + available {
            match at.cmp(&input.cursor()) {
                std::cmp::Ordering::Less => before.push(c),
                std::cmp::Ordering::Equal => under = c.to_string(),
                std::cmp::Ordering::Greater => after.push(c),
            }
        }
        seen += wide;
    }
    let ellipsis = writer.glyphs.ellipsis;
    if scroll > 0 && !before.is_empty() {
        let first = before.remove(0);
        before.insert_str(0, &padded(ellipsis, width(&first.to_string())));
    }
    if seen > scroll + available {
        after += ellipsis;
    }
    writer.write(&before, style).write(&under, theme.style(Slot::Cursor)).write(&after, style);
}
