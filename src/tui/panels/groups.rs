//! The list of Raft groups: typing filters it, and Enter opens the selected group.

use ratatui::buffer::Buffer;
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::Rect;
use ratatui::widgets::Widget;

use super::search::FilteredList;
use crate::insight::group_list::{GroupHealth, GroupState};
use crate::session::groups::SurveyResult;
use crate::tui::action::OverlayAction;
use crate::tui::effect::Effect;
use crate::tui::elements::Tone;
use crate::tui::layout::split_rows;
use crate::tui::state::{InputMode, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::update::toast;
use crate::tui::widgets::frame::draw_popup;
use crate::tui::widgets::text::{spacer, span};
use crate::tui::widgets::writer::{LineWriter, draw_input};
use crate::tui::widgets::{ListView, selection_marker};
use crate::util::text::{clip, columns};

/// Returns the groups that match the filter of the open list.
fn matching_groups(state: &State) -> Vec<&GroupHealth> {
    let (InputMode::Groups(list), Some(Ok(groups))) = (&state.mode, state.session.groups()) else {
        return Vec::new();
    };
    let wanted = list.filter.value().to_lowercase();
    groups.groups().iter().filter(|group| wanted.is_empty() || group.name.to_lowercase().contains(&wanted)).collect()
}

fn selected(state: &State) -> Option<String> {
    let InputMode::Groups(list) = &state.mode else { return None };
    Some(matching_groups(state).get(list.selected)?.name.clone())
}

pub(crate) fn open(state: &mut State) {
    if state.session.groups().is_some() {
        state.mode = InputMode::Groups(FilteredList::default());
    } else {
        toast(state, Tone::Warn, "this cluster has only one Raft group".to_owned());
    }
}

/// Replaces the list of groups. The selected group stays selected even if it moves. A selection in
/// the top row stays in the top row.
pub(crate) fn replace(state: &mut State, groups: SurveyResult) {
    let name = selected(state);
    if let Ok(list) = &groups {
        state.panels.charts.observe_groups(list, state.view.now_us);
    }
    state.session.set_groups(groups);
    state.display.invalidate();
    let index = matching_groups(state).iter().position(|group| Some(&group.name) == name.as_ref());
    if let InputMode::Groups(list) = &mut state.mode
        && list.selected > 0
    {
        list.selected = index.unwrap_or(0);
    }
}

pub(crate) fn handle_action(state: &mut State, action: OverlayAction, page: usize) -> Vec<Effect> {
    let last = matching_groups(state).len().saturating_sub(1);
    let InputMode::Groups(FilteredList { selected: place, .. }) = &mut state.mode else { return Vec::new() };
    match action {
        OverlayAction::Run => return selected(state).map(Effect::OpenGroup).into_iter().collect(),
        OverlayAction::Close => state.mode = InputMode::Browse,
        _ => *place = action.scroll(*place, page, last),
    }
    Vec::new()
}

pub(crate) fn draw(state: &State, list: &FilteredList, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let Some(groups) = state.session.groups() else { return };
    let muted = theme.style(Slot::Muted);
    let glyphs = state.glyphs();
    let title = groups.as_ref().map_or_else(|_| "Groups".to_owned(), |groups| groups.summary());
    let inner = draw_popup(state, theme, &title, &[span("Enter opens  Esc closes", muted)], area, buf);
    let mut writer = LineWriter::new(buf, inner, 0, state);
    writer.skip(1).write("search ", theme.style(Slot::Key));
    draw_input(&mut writer, &list.filter, theme);
    let all = matching_groups(state);
    let height = usize::from(inner.height.saturating_sub(2)).max(1);
    if all.is_empty() {
        LineWriter::new(buf, inner, 2, state)
            .skip(1)
            .write(groups.as_ref().map_or_else(String::as_str, |_| "no group matches"), muted);
        return;
    }
    let visible = || all.iter().enumerate().skip(list.selected / height * height).take(height);
    let mut rows: Vec<_> = std::iter::once(GroupHealth::HEADING.map(String::from))
        .chain(visible().map(|(_, group)| group.cells()))
        .collect();
    for [name, ..] in &mut rows {
        *name = glyphs.transliterate(&clip(name, usize::from(inner.width) * 2 / 5)).into_owned();
    }
    let lines = columns(&rows);
    LineWriter::new(buf, inner, 1, state).skip(2).write(&lines[0], theme.style(Slot::Heading));
    let items = visible().zip(lines.into_iter().skip(1)).map(|((place, group), line)| {
        let slot = match group.state {
            GroupState::Critical => Slot::Bad,
            GroupState::Warning => Slot::Warn,
            GroupState::Ok => Slot::Text,
        };
        let marker = if place == list.selected { selection_marker(state, theme, true) } else { spacer(1) };
        vec![marker, spacer(1), span(line, theme.style(slot))]
    });
    let [_, list_area] = split_rows(inner, [Length(2), Fill(1)]);
    ListView::new(state, theme, items.collect()).select(list.selected % height).render(list_area, buf);
}
