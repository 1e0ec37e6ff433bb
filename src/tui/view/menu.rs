//! A menu, over everything else: key, name, and what it does or why it cannot be done.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use super::widgets::{Frame, Pen, blank, cut_at_word, pane, span, width};
use crate::model::Can;
use crate::tui::clean::clean;
use crate::tui::glyphs::Glyphs;
use crate::tui::menu::Menu;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};

pub(super) fn draw(state: &State, menu: &Menu, theme: &Theme, body: Rect, buf: &mut Buffer) {
    let place = menu.place(body);
    blank(theme, place, buf);
    let note = match &menu.filter {
        Some(filter) => [span(format!("/{}  Esc closes", clean(filter)), theme.style(Slot::Info))],
        None => [span("press a key  / searches  Esc closes", theme.style(Slot::Muted))],
    };
    let inner = pane(state, theme, place, buf, &Frame { title: &menu.title, note: &note, focused: true, boxed: true });
    let glyphs = Glyphs::of(state.ascii);
    let names = menu.items.iter().map(|item| width(item.name)).max().unwrap_or(0);
    if menu.shown().next().is_none() {
        Pen::new(buf, inner, 0, state).skip(2).put("no matches", theme.style(Slot::Muted));
    }
    let items = menu.shown().enumerate().skip(menu.first_shown(inner.height));
    for (row, (at, item)) in (0..inner.height).zip(items) {
        if at == menu.selected {
            buf.set_style(Rect { y: inner.y + row, height: 1, ..inner }, theme.style(Slot::Selection));
        }
        let (key, name, text) = match item.can {
            Can::Yes => (Slot::Key, Slot::Text, item.help),
            Can::No(why) => (Slot::Placeholder, Slot::Placeholder, why),
        };
        let mut pen = Pen::new(buf, inner, row, state);
        pen.put(if at == menu.selected { glyphs.mark } else { " " }, theme.style(Slot::Key)).skip(1);
        pen.put(&item.key.to_string(), theme.style(key)).skip(1);
        pen.field(&[span(item.name, theme.style(name))], names + 2, false);
        pen.put(&cut_at_word(text, pen.left(), glyphs), theme.style(Slot::Muted));
    }
}
