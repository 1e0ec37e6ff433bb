//! Frames for panes and pop-ups.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::{Modifier, Style};
use ratatui::widgets::{Block, Borders, Clear, Widget};

use super::text::{Span, spans_width, width};
use super::writer::LineWriter;
use crate::tui::glyphs::Glyphs;
use crate::tui::layout;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};

/// The title and appearance of a pane's frame.
pub(crate) struct PaneFrame<'a> {
    /// Title, at the left of the upper border.
    pub(crate) title: &'a str,
    /// Text at the right of the top border, omitted if it does not fit.
    pub(crate) note: &'a [Span],
    pub(crate) focused: bool,
    pub(crate) boxed: bool,
}

/// Draws a pane's frame and returns the inner area.
pub(crate) fn draw_frame(state: &State, theme: &Theme, area: Rect, buf: &mut Buffer, frame: &PaneFrame<'_>) -> Rect {
    let area = area.intersection(buf.area);
    if area.is_empty() {
        return Rect::ZERO;
    }
    let glyphs = state.glyphs();
    let style = theme.style(if frame.focused { Slot::BorderFocus } else { Slot::Border });
    let right = area.right() - 1;
    // An unboxed pane has only a top border.
    let framed = if frame.boxed { area } else { Rect { height: 1, ..area } };
    draw_border(framed, buf, glyphs, frame.focused, style);
    let plain = |buf: &mut Buffer, from: u16, columns: u16| {
        // Keep the border's bold or dim modifier from affecting the title.
        for x in from..from.saturating_add(columns).min(right) {
            buf[(x, area.y)].modifier = Modifier::empty();
        }
    };
    let title_style = if frame.focused { style.patch(theme.style(Slot::Title)) } else { theme.style(Slot::Title) };
    let title = format!(" {} ", frame.title);
    let start = area.x.saturating_add(2);
    plain(buf, start, width(&title));
    let wanted = spans_width(frame.note).saturating_add(2);
    let available = area.width.saturating_sub(4 + width(&title));
    let note_fits = !frame.note.is_empty() && wanted <= available;
    if note_fits {
        plain(buf, area.right().saturating_sub(2 + wanted), wanted);
    }
    let mut writer = LineWriter::new(buf, Rect { x: start, width: area.width.saturating_sub(4), ..area }, 0, state);
    writer.write(&title, title_style);
    if note_fits && wanted <= writer.remaining() {
        let column = writer.column() + writer.remaining() - wanted;
        writer.advance_to(column).write(" ", style).spans(frame.note).write(" ", style);
    }
    layout::inner(area, frame.boxed)
}

/// Draws a border around `area`, or a horizontal line if the area is one row high.
pub(crate) fn draw_border(area: Rect, buf: &mut Buffer, glyphs: &Glyphs, is_heavy: bool, style: Style) {
    let area = area.intersection(buf.area);
    if area.is_empty() {
        return;
    }
    let (line, side, corners) = if is_heavy {
        (glyphs.focus_horizontal, glyphs.focus_vertical, glyphs.focus_corners)
    } else {
        (glyphs.horizontal, glyphs.vertical, glyphs.corners)
    };
    let [top_left, top_right, bottom_left, bottom_right] = corners;
    let symbols = ratatui::symbols::border::Set {
        top_left,
        top_right,
        bottom_left,
        bottom_right,
        vertical_left: side,
        vertical_right: side,
        horizontal_top: line,
        horizontal_bottom: line,
    };
    let borders = if area.height > 1 && area.width > 1 { Borders::ALL } else { Borders::TOP | Borders::BOTTOM };
    Block::new().borders(borders).border_set(symbols).border_style(style).render(area, buf);
}

/// Clears `area` for a pop-up.
pub(crate) fn clear(theme: &Theme, area: Rect, buf: &mut Buffer) {
    let area = area.intersection(buf.area);
    // Erase wide characters that the left edge would cut in half.
    if area.x > 0 {
        for y in area.y..area.bottom() {
            if width(buf[(area.x - 1, y)].symbol()) > 1 {
                buf[(area.x - 1, y)].set_symbol(" ");
            }
        }
    }
    Clear.render(area, buf);
    buf.set_style(area, theme.style(Slot::Background).patch(theme.style(Slot::Overlay)));
}

/// Clears `area`, draws a pop-up's frame, and returns the inner area.
pub(crate) fn draw_popup(
    state: &State,
    theme: &Theme,
    title: &str,
    note: &[Span],
    area: Rect,
    buf: &mut Buffer,
) -> Rect {
    clear(theme, area, buf);
    draw_frame(state, theme, area, buf, &PaneFrame { title, note, focused: true, boxed: true })
}

/// Returns `area` without one column of padding on each side.
pub(crate) const fn inset(area: Rect) -> Rect {
    Rect { x: area.x + 1, width: area.width.saturating_sub(2), ..area }
}
