//! The list of Raft groups. Only the visible rows are formatted.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use super::hints::draw_line;
use super::widgets::{Frame, Pen, blank, pane, span};
use crate::insight::group_list::{GroupHealth, GroupState};
use crate::tui::glyphs::Glyphs;
use crate::tui::state::{Help, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::update::groups::shown;
use crate::util::text::{clip, columns};

pub(super) fn draw(state: &State, list: &Help, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let Some(groups) = &state.groups else { return };
    blank(theme, area, buf);
    let (muted, glyphs) = (theme.style(Slot::Muted), Glyphs::of(state.ascii));
    let title = groups.as_ref().map_or_else(|_| "Groups".to_owned(), |groups| groups.summary());
    let inner = pane(
        state,
        theme,
        area,
        buf,
        &Frame { title: &title, note: &[span("Enter opens  Esc closes", muted)], focused: true, boxed: true },
    );
    let mut pen = Pen::new(buf, inner, 0, state);
    pen.skip(1).put("search ", theme.style(Slot::Key));
    draw_line(&mut pen, &list.filter, theme);
    let (all, height) = (shown(state), usize::from(inner.height.saturating_sub(2)).max(1));
    if all.is_empty() {
        Pen::new(buf, inner, 2, state)
            .skip(1)
            .put(groups.as_ref().map_or_else(String::as_str, |_| "no group matches"), muted);
        return;
    }
    let visible = || all.iter().enumerate().skip(list.selected / height * height).take(height);
    let mut rows: Vec<_> = std::iter::once(GroupHealth::HEADING.map(String::from))
        .chain(visible().map(|(_, group)| group.cells()))
        .collect();
    for [name, ..] in &mut rows {
        *name = glyphs.spell(&clip(name, usize::from(inner.width) * 2 / 5)).into_owned();
    }
    let lines = columns(&rows);
    Pen::new(buf, inner, 1, state).skip(2).put(&lines[0], theme.style(Slot::Heading));
    for ((y, (place, group)), line) in (2..inner.height).zip(visible()).zip(&lines[1..]) {
        let slot = match group.state {
            GroupState::Critical => Slot::Bad,
            GroupState::Warning => Slot::Warn,
            GroupState::Ok => Slot::Text,
        };
        if place == list.selected {
            buf.set_style(Rect { y: inner.y + y, height: 1, ..inner }, theme.style(Slot::Selection));
            Pen::new(buf, inner, y, state).put(glyphs.mark, theme.style(Slot::Key));
        }
        Pen::new(buf, inner, y, state).skip(2).put(line, theme.style(slot));
    }
}
