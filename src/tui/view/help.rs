//! The help page: keys, words, operations and symbols under their headings. Typing searches it, and
//! Enter runs the selected entry.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use super::hints::draw_line;
use super::widgets::{Frame, Pen, Span, blank, middle, padded, pane, span, width, wrap};
use crate::model::Can;
use crate::tui::glyphs::Glyphs;
use crate::tui::help::{HelpEntry, find};
use crate::tui::state::{Help, State};
use crate::tui::theme::{Slot, Theme};

/// The width of the key column.
const KEYS: u16 = 12;
/// The width of the help panel.
const COLUMNS: u16 = 100;

pub(super) fn draw(state: &State, help: &Help, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let found = find(state, help.filter.value());
    let (mut lines, mut selected, mut heading) = (Vec::new(), 0..0, "");
    for (place, entry) in found.iter().enumerate() {
        if entry.heading() != std::mem::replace(&mut heading, entry.heading()) {
            lines.push(vec![span(heading, theme.style(Slot::Heading))]);
        }
        let first = lines.len();
        lines.extend(rows(state, theme, entry, COLUMNS.min(area.width).saturating_sub(4)));
        if place == help.selected {
            selected = first..lines.len();
        }
    }
    let place = middle(area, COLUMNS, u16::try_from(lines.len()).unwrap_or(u16::MAX).max(2).saturating_add(3));
    blank(theme, place, buf);
    let muted = theme.style(Slot::Muted);
    let note = [span("type to search  Enter runs  Esc closes", muted)];
    let title = if state.view.session.values_masked { "Help (values are masked)" } else { "Help" };
    let inner = pane(state, theme, place, buf, &Frame { title, note: &note, focused: true, boxed: true });
    let mut pen = Pen::new(buf, inner, 0, state);
    pen.skip(1).put("search ", theme.style(Slot::Key));
    draw_line(&mut pen, &help.filter, theme);
    if found.is_empty() {
        Pen::new(buf, inner, 2, state).skip(1).put("no matches; press Backspace to edit the search", muted);
    }
    let first = selected.end.saturating_sub(usize::from(inner.height.saturating_sub(1))).min(selected.start);
    for (y, (at, line)) in (1..inner.height).zip(lines.iter().enumerate().skip(first)) {
        if selected.contains(&at) {
            buf.set_style(Rect { y: inner.y + y, height: 1, ..inner }, theme.style(Slot::Selection));
        }
        Pen::new(buf, inner, y, state).spans(line);
        if at == selected.start {
            Pen::new(buf, inner, y, state).put(Glyphs::of(state.ascii).mark, theme.style(Slot::Key));
        }
    }
}

/// Formats a help entry, wrapping its description as needed.
fn rows(state: &State, theme: &Theme, entry: &HelpEntry, columns: u16) -> Vec<Vec<Span>> {
    let (name, text, slots) = match entry {
        HelpEntry::Key(row) => {
            let keys = if state.ascii { state.keymap.keys(row).join(" ").into() } else { state.keymap.shown(row) };
            match row.need.met(state.capabilities, &state.view.session.mode) {
                Can::Yes => (keys, row.help.into(), [Slot::Key, Slot::Text]),
                Can::No(why) => (keys, format!("{} ({why})", row.help).into(), [Slot::Placeholder; 2]),
            }
        }
        HelpEntry::Operation(how, what) => ((*how).into(), what.clone(), [Slot::Key, Slot::Text]),
        HelpEntry::Sign(name, what) | HelpEntry::Word(name, what) => {
            ((*name).into(), (*what).into(), [Slot::Title, Slot::Text])
        }
    };
    let indent = KEYS.max(width(&name) + 2);
    let row = |(at, part): (usize, String)| {
        let name = format!("  {}", padded(if at == 0 { &name } else { "" }, indent));
        vec![span(name, theme.style(slots[0])), span(part, theme.style(slots[1]))]
    };
    wrap(&Glyphs::of(state.ascii).spell(&text), columns.saturating_sub(indent))
        .into_iter()
        .enumerate()
        .map(row)
        .collect()
}
