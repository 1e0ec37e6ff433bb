//! Handles the keys of the main screen: navigation, and actions on the selected node.

use super::{request, restart, toast, two_leaders, warn};
use crate::model::{ElectionRules, Links, Operation, Pace, RunState, SimulationOperation, Target};
use crate::raft::NodeId;
use crate::tui::action::BrowseAction;
use crate::tui::effect::{ClipboardContent, Effect};
use crate::tui::elements::{Detail, Pane, Tone};
use crate::tui::event::Key;
use crate::tui::panels::log::{self, LogScroll};
use crate::tui::panels::menu::Menu;
use crate::tui::panels::prompt::{self, PromptKind};
use crate::tui::panels::search::FilteredList;
use crate::tui::panels::{
    diagnosis, diagram, dialog, drills, events, groups, members, nodes, partition, presentation, problem, tabs,
    timeline, tour,
};
use crate::tui::seek::Seek;
use crate::tui::state::{InputMode, State};
use crate::tui::{command, operator_layout, replay};

pub(crate) fn handle_action(state: &mut State, action: BrowseAction, key: Key) -> Vec<Effect> {
    match action {
        BrowseAction::Up => move_vertically(state, -1),
        BrowseAction::Down => move_vertically(state, 1),
        BrowseAction::Left => move_horizontally(state, -1),
        BrowseAction::Right => move_horizontally(state, 1),
        BrowseAction::First | BrowseAction::Last => jump_to_edge(state, action == BrowseAction::First),
        BrowseAction::PageUp => move_by_page(state, -1),
        BrowseAction::PageDown => move_by_page(state, 1),
        BrowseAction::NextPane => next_pane(state, 1),
        BrowseAction::PreviousPane => next_pane(state, Pane::ALL.len() - 1),
        BrowseAction::Digit => nodes::select_by_digit(state, key),
        BrowseAction::SelectLeader => select_leader(state),
        BrowseAction::PauseAtTwoLeaders => two_leaders::toggle(state),
        BrowseAction::Open if tour::confirm(state) => {}
        BrowseAction::AllEvents => events::toggle_all(state),
        BrowseAction::Open => open(state),
        BrowseAction::Zoom => state.layout.set_zoomed(!state.layout.is_zoomed()),
        BrowseAction::NextEntry => log::select_next_problem(state),
        BrowseAction::Follow => follow(state),
        BrowseAction::Back => return back(state),
        BrowseAction::Groups => groups::open(state),
        BrowseAction::Help => state.mode = InputMode::Help(FilteredList::default()),
        BrowseAction::Why => diagnosis::open(state),
        BrowseAction::Tour => tour::begin(state),
        BrowseAction::Faults => open_page(state, Detail::Faults),
        BrowseAction::Forecasts => open_page(state, Detail::Forecasts(None)),
        BrowseAction::NextTab | BrowseAction::PreviousTab => return tabs::step(state, action == BrowseAction::NextTab),
        BrowseAction::Snapshot => return request(state, Operation::Snapshot(Target::All)),
        BrowseAction::Safety => open_page(state, Detail::Safety),
        BrowseAction::Timeline => timeline::open(state),
        BrowseAction::Diagram => diagram::toggle(state),
        BrowseAction::Drills | BrowseAction::Present if state.replay.is_some() => return replay::refuse(state),
        BrowseAction::Drills => drills::open(state),
        BrowseAction::Present => return presentation::open(state),
        BrowseAction::StopAll => return drills::stop_all(state),
        BrowseAction::Links => open_page(state, Detail::Links),
        BrowseAction::Clients => open_page(state, Detail::Clients),
        BrowseAction::Messages => open_page(state, Detail::Messages),
        BrowseAction::Command => prompt::open(state, PromptKind::Command),
        BrowseAction::Menu => {
            state.menu = Some(Menu::for_node(state, None));
            state.toast = None;
        }
        BrowseAction::Crash => return restart::request_crash(state),
        BrowseAction::Restart => return restart::request_restart(state),
        BrowseAction::Rules => return switch_rules(state),
        BrowseAction::Pause => return pause(state),
        BrowseAction::Arm => dialog::open_arm(state),
        BrowseAction::Isolate => return isolate(state),
        BrowseAction::Step => return simulate(state, SimulationOperation::Step),
        BrowseAction::Campaign => return simulate(state, SimulationOperation::Campaign(state.panels.nodes.selected())),
        BrowseAction::Partition => partition::open(state),
        BrowseAction::Heal => return request(state, Operation::Heal),
        BrowseAction::Undo => return undo(state),
        BrowseAction::Transfer => return transfer(state),
        BrowseAction::Members => members::open(state),
        BrowseAction::Submit => prompt::open_submit(state),
        BrowseAction::SubmitAgain => return prompt::resubmit(state),
        BrowseAction::Read => prompt::open(state, PromptKind::Read),
        BrowseAction::Load if state.view.load.is_some() => return request(state, Operation::LoadStop),
        BrowseAction::Load => prompt::open(state, PromptKind::Load),
        BrowseAction::Clock => {
            return request(state, if state.view.stopped { Operation::Resume } else { Operation::Stop });
        }
        BrowseAction::Slower | BrowseAction::Faster => return change_pace(state, action == BrowseAction::Faster),
        BrowseAction::Filter => prompt::open_filter(state),
        BrowseAction::Past => return vec![Effect::Replay(Seek::Step { forward: false })],
        BrowseAction::SaveRecording => return vec![Effect::SaveRecording],
        BrowseAction::Copy => return copy(state),
        BrowseAction::CopyCommand => return copy_command(state),
        BrowseAction::Pin if state.layout.focus() == Pane::Events => events::toggle_pin(state),
        BrowseAction::Pin => state.panels.nodes.toggle_pin(),
        BrowseAction::Order => nodes::cycle_order(state),
        BrowseAction::Theme => return vec![Effect::NextTheme],
        BrowseAction::Glyphs => state.display.set_ascii(!state.display.is_ascii()),
        BrowseAction::Motion => state.display.set_animated(!state.display.is_animated()),
        BrowseAction::Quit => return quit(state),
    }
    Vec::new()
}

fn switch_rules(state: &mut State) -> Vec<Effect> {
    let is_paper = state.view.rules == Some(ElectionRules::Paper);
    request(state, Operation::Rules(if is_paper { ElectionRules::Production } else { ElectionRules::Paper }))
}

fn select_leader(state: &mut State) {
    let Some(leader) = state.view.leader() else {
        return toast(state, Tone::Warn, String::from("no node reports that it leads"));
    };
    state.panels.nodes.select(leader.id);
    if let Some(presentation) = &mut state.presentation {
        presentation.shows_selection = true;
    }
}

fn follow(state: &mut State) {
    log::jump_to_edge(state, false);
    state.events.cursor = None;
}

fn open_page(state: &mut State, of: Detail) {
    state.mode = InputMode::Detail { of, scroll: 0 };
}

/// Goes back one level: unzooms the pane, or else returns from a replay to the live cluster. Quits
/// if neither applies.
fn quit(state: &mut State) -> Vec<Effect> {
    if state.layout.is_zoomed() {
        state.layout.set_zoomed(false);
        return Vec::new();
    }
    if state.replay.as_ref().is_some_and(|position| position.is_live) {
        return vec![Effect::Replay(Seek::Last)];
    }
    dialog::quit(state)
}

fn simulate(state: &mut State, operation: SimulationOperation) -> Vec<Effect> {
    request(state, Operation::Simulation(operation))
}

/// Copies the command that is suggested for a problem, or else the selection's details.
fn copy(state: &State) -> Vec<Effect> {
    if let Some(command) = restart::offered_command(state) {
        return vec![Effect::Copy(ClipboardContent::Line(command))];
    }
    let command =
        problem::suggested_command(state).filter(|_| matches!(state.layout.focus(), Pane::Nodes | Pane::Charts));
    let content = command.map(ClipboardContent::Line).or_else(|| selected_page(state).map(ClipboardContent::Page));
    content.map(Effect::Copy).into_iter().collect()
}

/// Copies the last operation as a shell command.
fn copy_command(state: &mut State) -> Vec<Effect> {
    let Some(line) = state.requests.last_line() else {
        return warn(state, "nothing to copy: you have not changed anything yet");
    };
    if state.session.grammar().is_abbreviated(line) {
        return warn(state, "not copied: only the start of that long key or value was kept");
    }
    let line =
        state.session.attachment().shell_command(&state.view, line, state.session.grammar().parse(line).ok().as_ref());
    vec![Effect::Copy(ClipboardContent::Line(line))]
}

/// Opens the detail page of the selection.
fn open(state: &mut State) {
    if let Some(of) = selected_page(state) {
        open_page(state, of);
    }
}

/// Returns the detail page for the selection in the focused pane.
fn selected_page(state: &State) -> Option<Detail> {
    match (state.layout.focus(), state.events.cursor) {
        (Pane::Events, Some(at)) => Some(Detail::Event(at.selected)),
        (Pane::Events, None) => events::newest_event(state).map(Detail::Event),
        (Pane::Log, _) => log::selected_entry(state).map(Detail::Entry),
        (Pane::Nodes | Pane::Charts, _) => Some(Detail::Node),
    }
}

/// Undoes the newest active fault that this console injected.
fn undo(state: &mut State) -> Vec<Effect> {
    let Some(step) = state.requests.pop_undo(&state.view) else {
        return warn(state, "nothing to undo: you have no active faults");
    };
    // The event loop performs effects last to first. Reverse the operations, so that they run in
    // their original order.
    step.operations.into_iter().rev().flat_map(|operation| request(state, operation)).collect()
}

fn transfer(state: &mut State) -> Vec<Effect> {
    let leads = state.view.leader().is_some_and(|leader| leader.id == state.panels.nodes.selected());
    request(state, Operation::Transfer((!leads).then_some(state.panels.nodes.selected())))
}

/// Freezes the selected node, or thaws it if it is frozen.
fn pause(state: &mut State) -> Vec<Effect> {
    let node = state.panels.nodes.selected();
    match state.selected_node().map(|node| &node.run_state) {
        Some(RunState::Paused) => request(state, Operation::Unpause(Target::Node(node))),
        // An unreachable node may or may not be paused, so the user must choose the operation.
        Some(RunState::Unreachable { .. }) => {
            let text = format!("{node} is not responding: type :freeze {node} or :thaw {node}");
            toast(state, Tone::Warn, text);
            Vec::new()
        }
        Some(
            RunState::Connecting
            | RunState::Sealed
            | RunState::Starting
            | RunState::Running
            | RunState::Crashed { .. }
            | RunState::Stopped
            | RunState::Halted { .. },
        )
        | None => request(state, Operation::Pause(Target::Node(node))),
    }
}

fn back(state: &mut State) -> Vec<Effect> {
    if state.toast.take().is_some() | state.tour.take().is_some() {
        return Vec::new();
    }
    if state.layout.is_zoomed() {
        state.layout.set_zoomed(false);
    } else if !state.panels.nodes.filter().is_empty() || !state.panels.events.filter().is_empty() {
        state.panels.nodes.filter_mut().clear();
        state.panels.events.filter_mut().clear();
    } else if state.events.cursor.is_some()
        || state.panels.log.scroll() != LogScroll::Follow
        || state.panels.log.cursor().is_some()
    {
        follow(state);
    } else if state.replay.as_ref().is_some_and(|position| position.is_live) {
        return vec![Effect::Replay(Seek::Last)];
    } else {
        state.layout.set_focus(Pane::Nodes);
    }
    Vec::new()
}

/// Isolates the selected node, or reconnects it if it is isolated.
fn isolate(state: &mut State) -> Vec<Effect> {
    let node = state.panels.nodes.selected();
    let cut = |from, to| state.view.is_cut_by_rule(from, to);
    let others: Vec<NodeId> = state.view.nodes.iter().map(|other| other.id).filter(|id| *id != node).collect();
    let alone = !others.is_empty() && others.iter().all(|other| cut(node, *other) && cut(*other, node));
    let operation = if alone { Operation::HealLinks(Links::Of(node)) } else { Operation::Isolate(Target::Node(node)) };
    request(state, operation)
}

/// Requests the next faster or slower pace. If a pace request is still pending, starts from that
/// pace, so that two quick key presses both count.
fn change_pace(state: &mut State, faster: bool) -> Vec<Effect> {
    let pending = state.requests.pending().iter().rev().find_map(|pending| pace_of(&pending.operation));
    if let Some(pace) = command::next_pace(pending.unwrap_or(state.view.pace), faster) {
        return request(state, Operation::Pace(pace));
    }
    let end = if faster { "the cluster runs in real time: it cannot go faster" } else { "1/100 is the slowest pace" };
    toast(state, Tone::Info, String::from(end));
    Vec::new()
}

fn pace_of(operation: &Operation) -> Option<Pace> {
    if let Operation::Pace(pace) = operation { Some(*pace) } else { None }
}

fn next_pane(state: &mut State, by: usize) {
    let here = Pane::ALL.iter().position(|pane| *pane == state.layout.focus()).unwrap_or(0);
    let mut panes = (1..Pane::ALL.len()).map(|step| Pane::ALL[(here + step * by) % Pane::ALL.len()]);
    state.layout.set_focus(panes.find(|pane| operator_layout::has_pane(&state.view, *pane)).unwrap_or_default());
}

fn move_vertically(state: &mut State, by: i64) {
    match state.layout.focus() {
        Pane::Nodes | Pane::Log | Pane::Charts => {
            let nodes = nodes::sorted_nodes(state);
            let last = nodes.len().saturating_sub(1);
            let here = nodes.iter().position(|node| node.id == state.panels.nodes.selected());
            // If the filter hides the selected node, select the first visible one.
            let place = here.map_or(0, |here| here.saturating_add_signed(by as isize).min(last));
            let id = nodes.get(place).map(|node| node.id);
            if let Some(id) = id {
                state.panels.nodes.select(id);
            }
        }
        Pane::Events => events::move_selection(state, by),
    }
}

/// Moves the log cursor if the log pane has the focus. Otherwise changes the time span of the
/// charts, or scrolls the log if there are none.
fn move_horizontally(state: &mut State, by: i64) {
    if state.layout.focus() == Pane::Log {
        log::move_cursor(state, by);
    } else if operator_layout::applies(&state.view) {
        state.panels.charts.change_span(state.view.now, -by as isize);
    } else {
        log::scroll(state, by);
    }
}

fn move_by_page(state: &mut State, by: i64) {
    let areas = state.areas();
    match state.layout.focus() {
        Pane::Nodes | Pane::Charts => move_vertically(state, by * i64::from(areas.node_rows().max(1))),
        Pane::Log => log::move_cursor(state, by * i64::from(log::visible_indexes(state).len().max(2) as u16 - 1)),
        Pane::Events => events::move_selection(state, by * i64::from(areas.event_rows().max(2) - 1)),
    }
}

fn jump_to_edge(state: &mut State, first: bool) {
    match state.layout.focus() {
        Pane::Nodes | Pane::Charts => {
            let nodes = nodes::sorted_nodes(state);
            let id = if first { nodes.first() } else { nodes.last() }.map(|node| node.id);
            if let Some(id) = id {
                state.panels.nodes.select(id);
            }
        }
        Pane::Log => log::jump_to_edge(state, first),
        Pane::Events if first => state.events.cursor = None,
        Pane::Events => events::move_selection(state, i64::MAX / 2),
    }
}
