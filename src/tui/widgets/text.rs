//! Measures, truncates and wraps text by terminal columns.

use std::borrow::Cow;

use ratatui::style::Style;

use crate::tui::elements::Tone;
use crate::tui::glyphs::Glyphs;
use crate::tui::theme::{Slot, Theme};
use crate::util::text;

/// Text is truncated at a word boundary if that wastes at most this many columns.
const WORD_MAX: u16 = 12;

/// Text in one style.
pub(crate) type Span = ratatui::text::Span<'static>;

pub(crate) fn span(text: impl Into<Cow<'static, str>>, style: Style) -> Span {
    Span::styled(text, style)
}

/// Returns the display width of `text`.
pub(crate) fn width(text: &str) -> u16 {
    u16::try_from(text::width(text)).unwrap_or(u16::MAX)
}

/// Pads `text` with spaces to a width of `columns`.
pub(crate) fn padded(text: &str, columns: u16) -> String {
    format!("{text}{}", " ".repeat(usize::from(columns.saturating_sub(width(text)))))
}

/// Returns the total display width of `spans`.
pub(crate) fn spans_width(spans: &[Span]) -> u16 {
    spans.iter().map(|span| width(&span.content)).fold(0, u16::saturating_add)
}

/// Truncates `text` to `columns`, ending it with an ellipsis.
pub(crate) fn truncate<'a>(text: &'a str, columns: u16, glyphs: &Glyphs) -> Cow<'a, str> {
    text::clip_with(text, columns.into(), glyphs.ellipsis)
}

/// Truncates `text` to `columns`, at a word boundary if possible.
pub(crate) fn truncate_at_word(text: &str, columns: u16, glyphs: &Glyphs) -> String {
    let cut = truncate(text, columns, glyphs);
    match cut.strip_suffix(glyphs.ellipsis).and_then(|kept| kept.rsplit_once(' ')) {
        Some((words, _)) if width(text) > columns && !words.trim().is_empty() => format!("{words} {}", glyphs.ellipsis),
        _ => cut.into_owned(),
    }
}

/// Wraps `text` into lines at spaces.
pub(crate) fn wrap(text: &str, columns: u16) -> Vec<String> {
    text::wrap(text, columns.max(8).into(), "")
}

/// Wraps `text` into at most `rows` lines. If it needs more, the last line ends with an ellipsis.
pub(crate) fn wrap_to_rows(text: &str, columns: u16, rows: usize, glyphs: &Glyphs) -> Vec<String> {
    let mut lines = wrap(text, columns);
    if lines.len() > rows {
        let rest = lines.split_off(rows.saturating_sub(1)).join(" ");
        lines.push(truncate_at_word(&rest, columns, glyphs));
        lines.truncate(rows);
    }
    lines
}

/// Wraps the styled lines that are wider than `columns` at spaces, and indents their continuations.
pub(crate) fn wrap_lines(lines: Vec<Vec<Span>>, columns: u16) -> Vec<Vec<Span>> {
    const INDENT: u16 = 3;
    let mut wrapped = Vec::new();
    for line in lines {
        let mut row = Vec::new();
        for part in line {
            for word in part.content.split_inclusive(' ') {
                let (used, needed) = (spans_width(&row), width(word.trim_end()));
                if used > INDENT && needed > 0 && used.saturating_add(needed) > columns {
                    wrapped.push(std::mem::replace(&mut row, vec![spacer(INDENT)]));
                }
                let fits = spans_width(&row).saturating_add(width(word)) <= columns;
                row.push(span(if fits { word } else { word.trim_end() }.to_owned(), part.style));
            }
        }
        wrapped.push(row);
    }
    wrapped
}

pub(crate) fn tone_style(theme: &Theme, tone: Tone) -> Style {
    theme.style(match tone {
        Tone::Plain => Slot::Text,
        Tone::Quiet => Slot::Muted,
        Tone::Good => Slot::Ok,
        Tone::Info => Slot::Info,
        Tone::Warn => Slot::Warn,
        Tone::Bad => Slot::Bad,
    })
}

/// Truncates `text` to `columns`, preferably between words. If `glyphs` is the ASCII set, Unicode
/// punctuation is replaced first.
pub(crate) fn fit<'a>(text: &'a str, columns: u16, glyphs: &Glyphs) -> Cow<'a, str> {
    let text = glyphs.transliterate(text);
    if width(&text) <= columns {
        return text;
    }
    let at_word = truncate_at_word(&text, columns, glyphs);
    Cow::Owned(if width(&at_word) + WORD_MAX >= columns {
        at_word
    } else {
        truncate(&text, columns, glyphs).into_owned()
    })
}

/// Fits a line into `columns`. Unlike ratatui's clipping, this marks truncation with an ellipsis.
pub(crate) fn fit_spans(mut spans: Vec<Span>, mut columns: u16, glyphs: &Glyphs) -> Vec<Span> {
    let last_text = spans.iter().rposition(|part| !part.content.trim_start().is_empty());
    for (at, part) in spans.iter_mut().enumerate() {
        if let Cow::Owned(plain) = glyphs.transliterate(&part.content) {
            part.content = Cow::Owned(plain);
        }
        // If more text follows, one column must remain for it or for the ellipsis.
        let needed = width(&part.content).saturating_add(u16::from(Some(at) < last_text));
        if needed > columns {
            part.content = Cow::Owned(if Some(at) > last_text {
                " ".repeat(usize::from(columns))
            } else {
                fit(&format!("{}{}", part.content, glyphs.ellipsis), columns, glyphs).into_owned()
            });
            spans.truncate(at + 1);
            break;
        }
        columns -= width(&part.content);
    }
    spans
}

/// Returns unstyled blank space of the given width.
pub(crate) fn spacer(columns: u16) -> Span {
    Span::raw(" ".repeat(usize::from(columns)))
}
