//! The list of Raft groups: typing filters it, and Enter opens the selected group. The main screen
//! shows its first rows.

use ratatui::buffer::Buffer;
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::Rect;
use ratatui::widgets::Widget;

use super::search::FilteredList;
use crate::diagnosis::group_list::{GroupHealth, GroupState};
use crate::session::groups::SurveyResult;
use crate::tui::action::{BrowseAction, OverlayAction};
use crate::tui::effect::Effect;
use crate::tui::elements::Tone;
use crate::tui::layout::{Areas, split_rows};
use crate::tui::pane_needs;
use crate::tui::state::{InputMode, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::update::toast;
use crate::tui::widgets::frame::{PaneFrame, draw_frame, draw_popup, inset};
use crate::tui::widgets::text::{spacer, span};
use crate::tui::widgets::writer::{LineWriter, draw_input};
use crate::tui::widgets::{ListView, TextView, selection_marker};
use crate::util::text::{clip, columns};

/// The main screen shows this many groups, and more if more have a problem.
const SUMMARY_GROUPS_MIN: usize = 3;
const SUMMARY_GROUPS_MAX: usize = 6;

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
        state.panels.charts.observe_groups(list, state.view.now);
    }
    state.session.set_groups(groups);
    state.display.invalidate();
    pane_needs::update(state);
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

/// Returns a heading and a line for each group.
fn table<'a>(state: &State, groups: impl Iterator<Item = &'a GroupHealth>, width: u16) -> Vec<String> {
    let mut rows = vec![GroupHealth::HEADING.map(String::from)];
    rows.extend(groups.map(GroupHealth::cells));
    for [name, ..] in &mut rows {
        *name = state.glyphs().transliterate(&clip(name, usize::from(width) * 2 / 5)).into_owned();
    }
    columns(&rows)
}

const fn slot_of(group: &GroupHealth) -> Slot {
    match group.state {
        GroupState::Critical => Slot::Bad,
        GroupState::Warning => Slot::Warn,
        GroupState::Ok => Slot::Text,
    }
}

/// Returns how many lines the main screen needs for the worst groups, including the heading.
pub(crate) fn summary_lines(state: &State) -> u16 {
    let Some(Ok(list)) = state.session.groups() else { return 0 };
    let all = list.groups();
    if all.len() < 2 {
        return 0;
    }
    let unhealthy = all.iter().filter(|group| group.state != GroupState::Ok).count();
    1 + unhealthy.clamp(SUMMARY_GROUPS_MIN, SUMMARY_GROUPS_MAX).min(all.len()) as u16
}

/// Draws the worst groups on the main screen.
pub(crate) fn draw_summary(state: &State, theme: &Theme, areas: &Areas, buf: &mut Buffer) {
    let Some(groups) = state.session.groups().filter(|_| !areas.groups.is_empty()) else { return };
    let muted = theme.style(Slot::Muted);
    let title = groups.as_ref().map_or_else(|_| "Groups".to_owned(), |list| list.summary());
    let note = [span(format!("{} all groups", state.keymap.key_of(BrowseAction::Groups)), muted)];
    let frame = PaneFrame { title: &title, note: &note, focused: false, boxed: areas.boxed };
    let inner = inset(draw_frame(state, theme, areas.groups, buf, &frame));
    let mut lines = Vec::new();
    match groups {
        Ok(list) => {
            let worst = || list.groups().iter().take(usize::from(inner.height.saturating_sub(1)));
            let slots = std::iter::once(Slot::Heading).chain(worst().map(slot_of));
            for (line, slot) in table(state, worst(), inner.width).into_iter().zip(slots) {
                lines.push(vec![span(line, theme.style(slot))]);
            }
        }
        Err(error) => lines.push(vec![span(error.clone(), muted)]),
    }
    TextView::new(state, &lines).render(inner, buf);
}

pub(crate) fn draw(state: &State, list: &FilteredList, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let Some(groups) = state.session.groups() else { return };
    let muted = theme.style(Slot::Muted);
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
    let lines = table(state, visible().map(|(_, group)| *group), inner.width);
    LineWriter::new(buf, inner, 1, state).skip(2).write(&lines[0], theme.style(Slot::Heading));
    let items = visible().zip(lines.into_iter().skip(1)).map(|((place, group), line)| {
        let marker = if place == list.selected { selection_marker(state, theme, true) } else { spacer(1) };
        vec![marker, spacer(1), span(line, theme.style(slot_of(group)))]
    });
    let [_, list_area] = split_rows(inner, [Length(2), Fill(1)]);
    ListView::new(state, theme, items.collect()).select(list.selected % height).render(list_area, buf);
}
