//! Draws the state into a buffer by composing the panels.
//!
//! Drawing reads no clock, changes no state, and must not panic at any size. Unknown values appear
//! as `–`. States differ by text or symbol, never by color alone.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use super::layout::{self, Areas, SizeClass};
use super::panels::presentation::{self, active_show};
use super::panels::{
    charts, diagram, dialog, drills, events, figures, groups, header, help, hints, inspector, log, members, menu,
    nodes, notice, page, partition, problem, side, timeline, tour,
};
use super::state::{InputMode, State};
use super::theme::{Slot, Theme};
use super::widgets::writer;

/// Draws the whole screen into a blank buffer.
pub fn draw(state: &State, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let area = area.intersection(buf.area);
    if area.is_empty() {
        return;
    }
    writer::fill(buf, area, theme.style(Slot::Background));
    let areas = layout::areas(area.width, area.height, state);
    if areas.class == SizeClass::Line {
        header::draw_one_line(state, theme, areas.header, buf);
        return;
    }
    if layout::is_popup_docked(state) {
        // A pop-up's height depends on its contents, so draw it first. The panes get the rows that
        // it leaves blank.
        draw_popup(state, theme, areas.body, buf);
        let popup_rows = areas.body.rows().skip_while(|row| buf[row.as_position()].symbol() == " ").count();
        draw_main(state, theme, area, popup_rows as u16, buf);
    } else {
        draw_main(state, theme, area, 0, buf);
        draw_popup(state, theme, areas.body, buf);
    }
    notice::draw(state, theme, &areas, buf);
    hints::draw(state, theme, areas.hints, buf);
    if let Some(open) = &state.menu {
        menu::draw(state, open, theme, areas.body, buf);
    }
}

/// Draws the scene or the panels, above a pop-up of `popup_rows` rows.
fn draw_main(state: &State, theme: &Theme, screen: Rect, popup_rows: u16, buf: &mut Buffer) {
    let areas = layout::areas_above_popup(screen.width, screen.height, popup_rows, state);
    match active_show(state).filter(|_| areas.class == SizeClass::Full) {
        Some(show) => {
            presentation::draw(state, show, theme, Rect { height: areas.body.bottom() - popup_rows, ..screen }, buf);
        }
        None => draw_panels(state, theme, &areas, buf),
    }
}

/// Draws the open editor, list, dialog or page.
fn draw_popup(state: &State, theme: &Theme, body: Rect, buf: &mut Buffer) {
    match &state.mode {
        InputMode::Browse | InputMode::Prompt(_) => {}
        InputMode::Partition(draft) => partition::draw(state, draft, theme, body, buf),
        InputMode::Members(draft) => members::draw(state, draft, theme, body, buf),
        InputMode::Drills(open) => drills::draw(state, open, theme, body, buf),
        InputMode::Timeline(open) => timeline::draw(state, open, theme, body, buf),
        InputMode::Groups(list) => groups::draw(state, list, theme, body, buf),
        InputMode::Help(help) => help::draw(state, help, theme, body, buf),
        InputMode::Dialog(dialog) => dialog::draw(state, dialog, theme, body, buf),
        InputMode::Detail { of, scroll } => page::draw(state, *of, *scroll, theme, body, buf),
    }
}

/// Redraws only the header on top of the last frame. Falls back to a full redraw if that frame
/// cannot be reused.
pub(crate) fn draw_header(state: &State, theme: &Theme, last: &Buffer, buf: &mut Buffer) {
    let areas = layout::areas(buf.area.width, buf.area.height, state);
    if last.area != buf.area || areas.class == SizeClass::Line || active_show(state).is_some() {
        return draw(state, theme, buf.area, buf);
    }
    let top = Rect { height: areas.header.bottom().max(areas.tabs.bottom()), ..buf.area };
    let below = top.area() as usize;
    buf.content[below..].clone_from_slice(&last.content[below..]);
    buf.set_style(top, theme.style(Slot::Background));
    header::draw(state, theme, &areas, buf);
}

/// Draws the panels of the main screen.
fn draw_panels(state: &State, theme: &Theme, areas: &Areas, buf: &mut Buffer) {
    header::draw(state, theme, areas, buf);
    diagram::draw(state, theme, areas, buf);
    nodes::draw(state, theme, areas.nodes, buf);
    problem::draw(state, theme, areas, buf);
    groups::draw_summary(state, theme, areas, buf);
    charts::draw(state, theme, areas, buf);
    figures::draw(state, theme, areas, buf);
    log::draw(state, theme, areas, buf);
    tour::draw(state, theme, areas, buf);
    log::draw_entry_list(state, theme, areas, buf);
    if !areas.headline.is_empty() {
        presentation::draw_headline(
            state,
            theme,
            layout::inner(areas.headline, false),
            presentation::largest_pixels(state),
            buf,
        );
    }
    events::draw(state, theme, areas.events, buf);
    inspector::draw(state, theme, areas.detail, buf);
    inspector::draw_leader(state, theme, areas.leader, buf);
    side::draw(state, theme, areas.side, buf);
}
