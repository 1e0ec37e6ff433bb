//! The partition editor.

use super::{ask_written, toast};
use crate::model::Operation;
use crate::tui::action::PartitionAction as Act;
use crate::tui::effect::Effect;
use crate::tui::elements::Tone;
use crate::tui::event::{Code, Key, Mouse, MouseAction};
use crate::tui::layout;
use crate::tui::partition::{Draft, EditorLayout, GROUPS, Side};
use crate::tui::state::{InputMode, State};

/// Opens the editor with the cluster's current partition.
pub(super) fn open(state: &mut State) {
    state.mode = InputMode::Partition(Draft::of(&state.view));
}

pub(super) fn act(state: &mut State, action: Act, key: Key) -> Vec<Effect> {
    let InputMode::Partition(draft) = &mut state.mode else { return Vec::new() };
    let last = draft.places.len().saturating_sub(1);
    draft.complaint = None;
    match action {
        Act::Up => draft.cursor = draft.cursor.saturating_sub(1),
        Act::Down => draft.cursor = if draft.cursor >= last { 0 } else { draft.cursor + 1 },
        Act::Left => shift(draft, false),
        Act::Right => shift(draft, true),
        Act::Digit => {
            if let Code::Char(c) = key.code
                && let Some(digit) = c.to_digit(10)
            {
                let place = draft.places.iter().position(|(id, _)| id.0 == u64::from(digit));
                match place {
                    Some(place) => draft.cursor = place,
                    None => toast(state, Tone::Warn, format!("there is no n{digit}")),
                }
            }
        }
        Act::Group => {
            if let Code::Char(c) = key.code
                && let Some(group) = "abcdef".find(c)
            {
                place(draft, Side::Group(group));
            }
        }
        Act::Alone => place(draft, Side::Alone),
        Act::Preset => draft.next_preset(&state.view),
        Act::Clear => draft.clear(),
        Act::Cancel => state.mode = InputMode::Browse,
        Act::Apply => {
            if !draft.cuts() {
                draft.complaint = Some("all nodes are in one group: move some with a to f (Esc H heals)");
                return Vec::new();
            }
            let groups = draft.groups();
            state.mode = InputMode::Browse;
            return ask_written(state, Operation::Partition(groups));
        }
    }
    Vec::new()
}

/// Handles the mouse. A click picks a node, and dragging moves the node to the group under the
/// pointer.
pub(super) fn on_mouse(state: &mut State, mouse: Mouse) -> Vec<Effect> {
    let (body, names) = (layout::areas(state.width, state.height, state).body, layout::name_width(state));
    let InputMode::Partition(draft) = &mut state.mode else { return Vec::new() };
    let editor = EditorLayout::new(draft, body, names);
    match mouse.action {
        MouseAction::Up => return act(state, Act::Up, Key::plain(Code::Other)),
        MouseAction::Down => return act(state, Act::Down, Key::plain(Code::Other)),
        MouseAction::RightClick => return Vec::new(),
        MouseAction::Click => draft.dragged = editor.node_at(mouse.column, mouse.row),
        MouseAction::Drag => {}
    }
    let Some(dragged) = draft.dragged else { return Vec::new() };
    draft.cursor = dragged;
    if let (Some(side), Some(place)) = (editor.side_at(mouse.column), draft.places.get_mut(dragged)) {
        (place.1, draft.preset, draft.complaint) = (side, None, None);
    }
    Vec::new()
}

/// Assigns the selected node to `side`, and selects the next node.
fn place(draft: &mut Draft, side: Side) {
    let last = draft.places.len().saturating_sub(1);
    if let Some(at) = draft.places.get_mut(draft.cursor) {
        at.1 = side;
    }
    draft.preset = None;
    draft.cursor = if draft.cursor >= last { 0 } else { draft.cursor + 1 };
}

fn shift(draft: &mut Draft, right: bool) {
    draft.preset = None;
    if let Some((_, side)) = draft.places.get_mut(draft.cursor) {
        *side = match (*side, right) {
            (Side::Alone, true) | (Side::Group(0), false) => Side::Group(0),
            (Side::Alone, false) => Side::Group(GROUPS - 1),
            (Side::Group(group), true) if group + 1 >= GROUPS => Side::Alone,
            (Side::Group(group), true) => Side::Group(group + 1),
            (Side::Group(group), false) => Side::Group(group - 1),
        };
    }
}
