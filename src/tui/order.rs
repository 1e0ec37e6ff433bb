//! Which nodes and events the panes show, and in which order the nodes stand.
//!
//! Kept true: without a filter all nodes are shown; the leader is always among the rows of nodes
//! that fit. Not here: how rows are drawn (`view/`), keys (`update/browse.rs`).

use super::elements::Pane;
use super::event_log::EventLine;
use super::filters::{NodeOrder, fits};
use super::state::State;
use crate::insight::{self, Presence};
use crate::model::NodeView;
use crate::raft::NodeId;

/// The maximum number of pins per pane. A further pin replaces the oldest.
const PINS_MAX: usize = 3;

/// Pins what is selected, or unpins it. Among events, with none selected, it unpins all if there
/// are pins.
pub fn toggle_pin(state: &mut State) {
    fn toggle<T>(pins: &mut Vec<T>, new: T, is_same: impl Fn(&T, &T) -> bool) {
        match pins.iter().position(|pin| is_same(pin, &new)) {
            Some(at) => drop(pins.remove(at)),
            None => pins.push(new),
        }
        pins.drain(..pins.len().saturating_sub(PINS_MAX));
    }
    let newest = newest_event(state);
    let State { pins, events, .. } = state;
    let selected = events.at.map(|at| at.selected);
    if state.focus != Pane::Events {
        toggle(&mut pins.nodes, state.selected, NodeId::eq);
    } else if selected.is_none() && !pins.events.is_empty() {
        pins.events.clear();
    } else if let Some(line) = selected.or(newest).and_then(|serial| events.line(serial)) {
        toggle(&mut pins.events, line.clone(), |one, other| (one.at_us, &one.text) == (other.at_us, &other.text));
    }
}

/// Returns whether an event is shown. A filter searches all events, not only milestones.
#[must_use]
pub fn shows_event(state: &State, line: &EventLine) -> bool {
    if state.filters.events.is_empty() {
        state.shows_all_events || line.milestone.is_some()
    } else {
        fits(&state.filters.events, event_text(state, line))
    }
}

#[must_use]
pub fn event_text<'a>(state: &State, line: &'a EventLine) -> &'a str {
    line.milestone.as_ref().filter(|_| !state.shows_all_events).unwrap_or(&line.text)
}

/// Returns the serial number of the newest event that is shown.
#[must_use]
pub fn newest_event(state: &State) -> Option<u64> {
    state.events.lines.iter().rfind(|line| shows_event(state, line)).map(|line| line.serial)
}

/// Returns the nodes that match the filter, in display order.
#[must_use]
pub fn nodes(state: &State) -> Vec<&NodeView> {
    let view = &state.view;
    let mut nodes: Vec<_> = view.nodes.iter().filter(|node| shows_node(state, node)).collect();
    let leader = view.leader().map(|leader| leader.id);
    match state.order {
        NodeOrder::Id => {}
        NodeOrder::TroubleFirst => nodes.sort_by_key(|node| {
            let is_well = insight::presence(view, node) == Presence::Up && !node.is_quarantined();
            (Some(node.id) != leader, is_well)
        }),
        NodeOrder::Lag => nodes.sort_by_key(|node| std::cmp::Reverse(view.lag(node))),
    }
    nodes.sort_by_key(|node| !state.pins.nodes.contains(&node.id));
    nodes
}

fn shows_node(state: &State, node: &NodeView) -> bool {
    let filter = &state.filters.nodes;
    if filter.is_empty() || state.pins.nodes.contains(&node.id) {
        return true;
    }
    let role = node.role_name().unwrap_or_default();
    let address = node.reach.as_ref().map_or("", |reach| reach.address.as_str());
    let presence = insight::presence(&state.view, node).name();
    fits(filter, &format!("{} {role} {} {presence} {address}", node.id, node.run_state.name()))
}

/// Returns the nodes to show in `rows` rows. The selected node and the leader take priority, then
/// pinned nodes.
#[must_use]
pub fn node_rows(state: &State, rows: usize) -> Vec<&NodeView> {
    let mut pinned = nodes(state);
    let count = pinned.partition_point(|node| state.pins.nodes.contains(&node.id)).min(rows.saturating_sub(2));
    let (all, rows) = (pinned.split_off(count), rows - count);
    let first = first_row(state, &all, rows);
    let mut shown: Vec<_> = all.iter().copied().skip(first).take(rows).collect();
    let leader = state.view.leader().map(|leader| leader.id);
    let place = |id: Option<NodeId>| all.iter().position(|node| Some(node.id) == id);
    if let Some(at) = place(leader)
        && !(first..first + rows).contains(&at)
        && rows > 1
        && let Some(last) = shown.len().checked_sub(1)
    {
        let end = if at < first { 0 } else { last };
        // Put the leader at the opposite end if it would replace the selected node.
        let end = if shown[end].id == state.selected { last - end } else { end };
        shown[end] = all[at];
    }
    [pinned, shown].concat()
}

/// Returns the scroll offset that centers the selected node in `rows` rows.
#[must_use]
pub fn first_row(state: &State, all: &[&NodeView], rows: usize) -> usize {
    let place = all.iter().position(|node| node.id == state.selected).unwrap_or(0);
    place.saturating_sub(rows / 2).min(all.len().saturating_sub(rows))
}
