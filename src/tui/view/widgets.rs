//! Measures, truncates and wraps text by terminal columns.

use std::borrow::Cow;

use ratatui::buffer::{Buffer, Cell};
use ratatui::layout::Rect;
use ratatui::style::{Modifier, Style};
use unicode_segmentation::UnicodeSegmentation;
use unicode_width::UnicodeWidthStr;

use crate::tui::elements::Tone;
pub(super) use crate::tui::elements::middle;
use crate::tui::glyphs::Glyphs;
use crate::tui::layout;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};

/// Text is truncated at a word boundary if that wastes at most this many columns.
const WORD_MAX: u16 = 12;

/// Text in one style.
pub(super) type Span = (Cow<'static, str>, Style);

pub(super) fn span(text: impl Into<Cow<'static, str>>, style: Style) -> Span {
    (text.into(), style)
}

/// Returns the display width of `text`.
pub(super) fn width(text: &str) -> u16 {
    // Fast path: each ASCII character takes one column.
    let columns = if text.is_ascii() { text.len() } else { text.width() };
    u16::try_from(columns).unwrap_or(u16::MAX)
}

/// Pads `text` with spaces to a width of `columns`.
pub(super) fn padded(text: &str, columns: u16) -> String {
    format!("{text}{}", " ".repeat(usize::from(columns.saturating_sub(width(text)))))
}

/// Returns the total display width of `spans`.
pub(super) fn spans_width(spans: &[Span]) -> u16 {
    spans.iter().map(|(text, _)| width(text)).fold(0, u16::saturating_add)
}

/// Truncates `text` to `columns`, ending it with an ellipsis.
pub(super) fn cut<'a>(text: &'a str, columns: u16, glyphs: &Glyphs) -> Cow<'a, str> {
    if width(text) <= columns {
        return Cow::Borrowed(text);
    }
    let room = columns.saturating_sub(width(glyphs.ellipsis));
    let mut kept = String::new();
    let mut used = 0;
    for cluster in text.graphemes(true) {
        let wide = width(cluster);
        if used + wide > room {
            break;
        }
        used += wide;
        kept += cluster;
    }
    if columns > 0 {
        kept += glyphs.ellipsis;
    }
    Cow::Owned(kept)
}

/// Truncates `text` to `columns`, at a word boundary if possible.
pub(super) fn cut_at_word(text: &str, columns: u16, glyphs: &Glyphs) -> String {
    let cut = cut(text, columns, glyphs);
    match cut.strip_suffix(glyphs.ellipsis).and_then(|kept| kept.rsplit_once(' ')) {
        Some((words, _)) if width(text) > columns && !words.trim().is_empty() => format!("{words} {}", glyphs.ellipsis),
        _ => cut.into_owned(),
    }
}

/// Wraps `text` into lines at spaces.
pub(super) fn wrap(text: &str, columns: u16) -> Vec<String> {
    let columns = columns.max(8);
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        let mut word = word.to_owned();
        loop {
            let used = lines.last().map_or(0, |line| width(line));
            let gap = u16::from(used > 0);
            if used + gap + width(&word) <= columns {
                if let Some(last) = lines.last_mut() {
                    if gap > 0 {
                        last.push(' ');
                    }
                    *last += &word;
                }
                break;
            }
            if used > 0 {
                lines.push(String::new());
                continue;
            }
            // Split a word that is longer than a line.
            let head: String = word.chars().take(usize::from(columns / 2)).collect();
            word = word.chars().skip(usize::from(columns / 2)).collect();
            if let Some(last) = lines.last_mut() {
                *last = head;
            }
            lines.push(String::new());
        }
    }
    lines
}

/// Returns a run of cells in one row, which must lie within the buffer. This is faster than
/// indexing each cell.
fn cells(buf: &mut Buffer, x: u16, y: u16, columns: u16) -> &mut [Cell] {
    let first = if columns == 0 { 0 } else { buf.index_of(x, y) };
    &mut buf.content[first..first + usize::from(columns)]
}

/// Applies a style to every cell of `area`.
pub(super) fn fill(buf: &mut Buffer, area: Rect, style: Style) {
    for row in area.intersection(buf.area).rows() {
        for cell in cells(buf, row.x, row.y, row.width) {
            cell.set_style(style);
        }
    }
}

/// Writes a line from left to right.
pub(super) struct Pen<'b> {
    buf: &'b mut Buffer,
    glyphs: &'static Glyphs,
    x: u16,
    y: u16,
    right: u16,
}

impl<'b> Pen<'b> {
    /// Creates a writer for one row of `area`. If the row is out of range, the writer discards all
    /// text.
    pub(super) fn new(buf: &'b mut Buffer, area: Rect, row: u16, state: &State) -> Self {
        let area = area.intersection(buf.area);
        let right = if row < area.height { area.right() } else { area.x };
        Self { buf, glyphs: Glyphs::of(state.ascii), x: area.x, y: area.y.saturating_add(row), right }
    }

    /// Returns the remaining width.
    pub(super) fn left(&self) -> u16 {
        self.right.saturating_sub(self.x)
    }

    /// Returns the current x coordinate.
    pub(super) fn column(&self) -> u16 {
        self.x
    }

    /// Writes `text`, truncating it at the end of the line.
    pub(super) fn put(&mut self, text: &str, style: Style) -> &mut Self {
        let room = self.left();
        // Fast path: printable ASCII that fits needs no grapheme or width lookup.
        if text.len() <= usize::from(room) && text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
            let columns = text.len() as u16;
            for (cell, at) in cells(self.buf, self.x, self.y, columns).iter_mut().zip(0..) {
                cell.set_symbol(text.get(at..=at).unwrap_or_default()).set_style(style);
            }
            self.x += columns;
            return self;
        }
        if room > 0 {
            let text = self.glyphs.spell(text);
            let at_word = (width(&text) > room).then(|| cut_at_word(&text, room, self.glyphs));
            let at_word = at_word.filter(|kept| width(kept) + WORD_MAX >= room);
            let text = at_word.map_or_else(|| cut(&text, room, self.glyphs), Cow::Owned);
            (self.x, _) = self.buf.set_stringn(self.x, self.y, text, usize::from(room), style);
        }
        self
    }

    pub(super) fn spans(&mut self, spans: &[Span]) -> &mut Self {
        for (text, style) in spans {
            self.put(text, *style);
        }
        self
    }

    pub(super) fn skip(&mut self, columns: u16) -> &mut Self {
        self.x = self.x.saturating_add(columns).min(self.right.max(self.x));
        self
    }

    /// Advances to `column`, but never moves backward.
    pub(super) fn to(&mut self, column: u16) -> &mut Self {
        self.x = column.clamp(self.x, self.right.max(self.x));
        self
    }

    /// Writes left-aligned spans into a field of fixed width.
    pub(super) fn field(&mut self, spans: &[Span], columns: u16, to_right: bool) -> &mut Self {
        let end = self.x.saturating_add(columns);
        let used = spans_width(spans);
        if to_right {
            self.skip(columns.saturating_sub(used));
        }
        let right = self.right;
        self.right = self.right.min(end);
        self.spans(spans);
        self.right = right;
        self.to(end)
    }
}

/// The title and appearance of a pane's frame.
pub(super) struct Frame<'a> {
    /// Title, at the left of the upper border.
    pub(super) title: &'a str,
    /// Text at the right of the top border, omitted if it does not fit.
    pub(super) note: &'a [Span],
    pub(super) focused: bool,
    pub(super) boxed: bool,
}

/// Draws a pane's frame and returns the inner area.
pub(super) fn pane(state: &State, theme: &Theme, area: Rect, buf: &mut Buffer, frame: &Frame<'_>) -> Rect {
    let area = area.intersection(buf.area);
    if area.is_empty() {
        return Rect::ZERO;
    }
    let glyphs = Glyphs::of(state.ascii);
    let style = theme.style(if frame.focused { Slot::BorderFocus } else { Slot::Border });
    let right = area.right() - 1;
    // An unboxed pane has only a top border.
    let framed = if frame.boxed { area } else { Rect { height: 1, ..area } };
    border(framed, buf, glyphs, frame.focused, style);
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
    let room = area.width.saturating_sub(4 + width(&title));
    let note_fits = !frame.note.is_empty() && wanted <= room;
    if note_fits {
        plain(buf, area.right().saturating_sub(2 + wanted), wanted);
    }
    let mut pen = Pen::new(buf, Rect { x: start, width: area.width.saturating_sub(4), ..area }, 0, state);
    pen.put(&title, title_style);
    if note_fits && wanted <= pen.left() {
        let column = pen.column() + pen.left() - wanted;
        pen.to(column).put(" ", style).spans(frame.note).put(" ", style);
    }
    layout::inner(area, frame.boxed)
}

/// Draws a border around `area`, or a horizontal line if the area is one row high.
pub(super) fn border(area: Rect, buf: &mut Buffer, glyphs: &Glyphs, is_heavy: bool, style: Style) {
    let area = area.intersection(buf.area);
    if area.is_empty() {
        return;
    }
    let (line, side, corners) = if is_heavy {
        (glyphs.focus_horizontal, glyphs.focus_vertical, glyphs.focus_corners)
    } else {
        (glyphs.horizontal, glyphs.vertical, glyphs.corners)
    };
    let (right, bottom) = (area.right() - 1, area.bottom() - 1);
    for y in [area.y, bottom] {
        for cell in cells(buf, area.x, y, area.width) {
            cell.set_symbol(line).set_style(style);
        }
    }
    if area.height > 1 && area.width > 1 {
        for y in area.y..area.bottom() {
            buf[(area.x, y)].set_symbol(side).set_style(style);
            buf[(right, y)].set_symbol(side).set_style(style);
        }
        let places = [(area.x, area.y), (right, area.y), (area.x, bottom), (right, bottom)];
        for (place, corner) in places.into_iter().zip(corners) {
            buf[place].set_symbol(corner);
        }
    }
}

/// Clears `area` for a pop-up.
pub(super) fn blank(theme: &Theme, area: Rect, buf: &mut Buffer) {
    let area = area.intersection(buf.area);
    // Erase wide characters that the left edge would cut in half.
    if area.x > 0 {
        for y in area.y..area.bottom() {
            if width(buf[(area.x - 1, y)].symbol()) > 1 {
                buf[(area.x - 1, y)].set_symbol(" ");
            }
        }
    }
    for y in area.y..area.bottom() {
        for x in area.x..area.right() {
            buf[(x, y)].reset();
        }
    }
    buf.set_style(area, theme.style(Slot::Background).patch(theme.style(Slot::Overlay)));
}

pub(super) fn tone(theme: &Theme, tone: Tone) -> Style {
    theme.style(match tone {
        Tone::Plain => Slot::Text,
        Tone::Quiet => Slot::Muted,
        Tone::Good => Slot::Ok,
        Tone::Info => Slot::Info,
        Tone::Warn => Slot::Warn,
        Tone::Bad => Slot::Bad,
    })
}
