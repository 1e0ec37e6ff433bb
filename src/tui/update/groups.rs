//! The list of Raft groups: typing filters it, and Enter opens the selected group.

use super::toast;
use crate::insight::group_list::GroupHealth;
use crate::session::groups::SurveyResult;
use crate::tui::action::OverlayAction;
use crate::tui::effect::Effect;
use crate::tui::elements::Tone;
use crate::tui::state::{Help, InputMode, State};

/// Returns the groups that match the filter of the open list.
pub fn shown(state: &State) -> Vec<&GroupHealth> {
    let (InputMode::Groups(list), Some(Ok(groups))) = (&state.mode, &state.groups) else { return Vec::new() };
    let wanted = list.filter.value().to_lowercase();
    groups.groups().iter().filter(|group| wanted.is_empty() || group.name.to_lowercase().contains(&wanted)).collect()
}

fn selected(state: &State) -> Option<String> {
    let InputMode::Groups(list) = &state.mode else { return None };
    Some(shown(state).get(list.selected)?.name.clone())
}

pub(super) fn open(state: &mut State) {
    if state.groups.is_some() {
        state.mode = InputMode::Groups(Help::default());
    } else {
        toast(state, Tone::Warn, "there is no list: attach to a cluster that has many Raft groups".to_owned());
    }
}

/// Replaces the list of groups. The selection follows its group, unless the top row is selected.
pub fn replace(state: &mut State, groups: SurveyResult) {
    let name = selected(state);
    (state.groups, state.dirty) = (Some(groups), true);
    let place = shown(state).iter().position(|group| Some(&group.name) == name.as_ref());
    if let InputMode::Groups(list) = &mut state.mode
        && list.selected > 0
    {
        list.selected = place.unwrap_or(0);
    }
}

pub(super) fn act(state: &mut State, action: OverlayAction, page: usize) -> Vec<Effect> {
    let last = shown(state).len().saturating_sub(1);
    let InputMode::Groups(Help { selected: place, .. }) = &mut state.mode else { return Vec::new() };
    match action {
        OverlayAction::Up => *place = place.saturating_sub(1),
        OverlayAction::Down => *place = last.min(*place + 1),
        OverlayAction::PageUp => *place = place.saturating_sub(page),
        OverlayAction::PageDown => *place = last.min(*place + page),
        OverlayAction::Run => return selected(state).map(Effect::OpenGroup).into_iter().collect(),
        OverlayAction::Close => state.mode = InputMode::Browse,
    }
    Vec::new()
}
