//! Handles the keys of the main screen: navigation, and actions on the selected node.

use super::{ask, dialog, drills, log, members, partition, prompt, replay, stage, toast, toasted, tour};
use crate::model::{Links, Operation, Pace, RunState, SimulationOperation, Target};
use crate::raft::NodeId;
use crate::tui::action::BrowseAction;
use crate::tui::effect::{Copied, Effect};
use crate::tui::elements::{Detail, LogScroll, Pane, Tone};
use crate::tui::event::{Code, Key};
use crate::tui::event_log::EventsAt;
use crate::tui::filters::{Filters, NodeOrder};
use crate::tui::flights::Flights;
use crate::tui::menu::Menu;
use crate::tui::seek::Seek;
use crate::tui::state::{Help, InputMode, PromptKind, State};
use crate::tui::timeline::Timeline;
use crate::tui::{command, entries, layout, order};

pub(super) fn act(state: &mut State, action: BrowseAction, key: Key) -> Vec<Effect> {
    match action {
        BrowseAction::Up => vertical(state, -1),
        BrowseAction::Down => vertical(state, 1),
        BrowseAction::Left => sideways(state, -1),
        BrowseAction::Right => sideways(state, 1),
        BrowseAction::First | BrowseAction::Last => edge(state, action == BrowseAction::First),
        BrowseAction::PageUp => page(state, -1),
        BrowseAction::PageDown => page(state, 1),
        BrowseAction::NextPane => next_pane(state, 1),
        BrowseAction::PreviousPane => next_pane(state, Pane::ALL.len() - 1),
        BrowseAction::Digit => digit(state, key),
        BrowseAction::Open if tour::confirm(state) => {}
        BrowseAction::AllEvents => (state.shows_all_events, state.events.at) = (!state.shows_all_events, None),
        BrowseAction::Open => open(state),
        BrowseAction::Zoom => state.zoomed = !state.zoomed,
        BrowseAction::NextEntry => log::next_standout(state),
        BrowseAction::Follow => follow(state),
        BrowseAction::Back => back(state),
        BrowseAction::Groups => super::groups::open(state),
        BrowseAction::Help => state.mode = InputMode::Help(Help::default()),
        BrowseAction::Why => ask_why(state),
        BrowseAction::Tour => tour::begin(state),
        BrowseAction::Faults => show(state, Detail::Faults),
        BrowseAction::Forecasts => show(state, Detail::Forecasts(None)),
        BrowseAction::Safety => show(state, Detail::Safety),
        BrowseAction::Timeline => open_timeline(state),
        BrowseAction::Picture => picture(state),
        BrowseAction::Drills | BrowseAction::Present if state.replay.is_some() => return replay::refuse(state),
        BrowseAction::Drills => drills::open(state),
        BrowseAction::Present => return stage::open(state),
        BrowseAction::StopAll => return drills::stop_all(state),
        BrowseAction::Links => show(state, Detail::Links),
        BrowseAction::Clients => show(state, Detail::Clients),
        BrowseAction::Messages => show(state, Detail::Messages),
        BrowseAction::Command => prompt::open(state, PromptKind::Command),
        BrowseAction::Menu => (state.menu, state.toast) = (Some(Menu::of_node(state, None)), None),
        BrowseAction::Crash => return ask(state, Operation::Crash(Target::Node(state.selected))),
        BrowseAction::Restart => return ask(state, Operation::Restart(Target::Node(state.selected))),
        BrowseAction::Pause => return pause(state),
        BrowseAction::Arm => dialog::arm(state),
        BrowseAction::Isolate => return isolate(state),
        BrowseAction::Step => return simulate(state, SimulationOperation::Step),
        BrowseAction::Campaign => return simulate(state, SimulationOperation::Campaign(state.selected)),
        BrowseAction::Partition => partition::open(state),
        BrowseAction::Heal => return ask(state, Operation::Heal),
        BrowseAction::Undo => return undo(state),
        BrowseAction::Transfer => return transfer(state),
        BrowseAction::Members => members::open(state),
        BrowseAction::Submit => prompt::open_submit(state),
        BrowseAction::SubmitAgain => return prompt::again(state),
        BrowseAction::Read => prompt::open(state, PromptKind::Read),
        BrowseAction::Load if state.view.load.is_some() => return ask(state, Operation::LoadStop),
        BrowseAction::Load => prompt::open(state, PromptKind::Load),
        BrowseAction::Clock => return ask(state, if state.view.stopped { Operation::Resume } else { Operation::Stop }),
        BrowseAction::Slower | BrowseAction::Faster => return pace(state, action == BrowseAction::Faster),
        BrowseAction::Filter => prompt::open_filter(state),
        BrowseAction::Past => return vec![Effect::Replay(Seek::Step { forward: false })],
        BrowseAction::SaveRecording => return vec![Effect::SaveRecording],
        BrowseAction::Copy => return selected(state).map(|of| Effect::Copy(Copied::Page(of))).into_iter().collect(),
        BrowseAction::CopyCommand => return copy_command(state),
        BrowseAction::Pin => order::toggle_pin(state),
        BrowseAction::Order => next_order(state),
        BrowseAction::Theme => return vec![Effect::NextTheme],
        BrowseAction::Glyphs => state.ascii = !state.ascii,
        BrowseAction::Motion => state.motion = !state.motion,
        BrowseAction::Quit => return quit(state),
    }
    Vec::new()
}

fn follow(state: &mut State) {
    log::edge(state, false);
    state.events.at = None;
}

fn show(state: &mut State, of: Detail) {
    state.mode = InputMode::Detail { of, scroll: 0 };
}

/// Leaves the zoom or the history if either is active, and quits otherwise.
fn quit(state: &mut State) -> Vec<Effect> {
    if std::mem::take(&mut state.zoomed) {
        return Vec::new();
    }
    if state.replay.as_ref().is_some_and(|position| position.is_live) {
        return vec![Effect::Replay(Seek::Last)];
    }
    dialog::quit(state)
}

fn simulate(state: &mut State, operation: SimulationOperation) -> Vec<Effect> {
    ask(state, Operation::Simulation(operation))
}

fn ask_why(state: &mut State) {
    state.why_about = None;
    state.mode = InputMode::Detail { of: Detail::Why, scroll: 0 };
}

fn open_timeline(state: &mut State) {
    let has_earlier_events = !state.view.past.before.events.is_empty();
    state.mode = InputMode::Timeline(Timeline::opened(state.view.now_us, has_earlier_events));
}

fn next_order(state: &mut State) {
    state.order = state.order.next();
    let name = if state.order == NodeOrder::Id { "by id" } else { state.order.name() };
    toast(state, Tone::Info, format!("nodes {name}"));
}

/// Shows or hides the diagram of the cluster.
fn picture(state: &mut State) {
    if crate::tui::state::shown(state).is_some() {
        return toast(state, Tone::Info, String::from("the node table is on the full dashboard: press Esc"));
    }
    (state.picture, state.flights) = (!state.picture, Flights::default());
    state.is_layout_automatic = false;
    state.focus = Pane::Nodes;
}

/// Copies the last operation as a shell command.
fn copy_command(state: &mut State) -> Vec<Effect> {
    let Some(line) = &state.last_line else {
        return toasted(state, "nothing to copy: you have not changed anything yet");
    };
    let line = state.attachment.shell_command(&state.view, line, state.grammar.parse(line).ok().as_ref());
    vec![Effect::Copy(Copied::Line(line))]
}

/// Opens the detail page of the selection.
fn open(state: &mut State) {
    if let Some(of) = selected(state) {
        show(state, of);
    }
}

/// Returns the detail page for the selection in the focused pane.
fn selected(state: &State) -> Option<Detail> {
    match (state.focus, state.events.at) {
        (Pane::Events, Some(at)) => Some(Detail::Event(at.selected)),
        (Pane::Events, None) => order::newest_event(state).map(Detail::Event),
        (Pane::Log, _) => entries::selected(state).map(Detail::Entry),
        (Pane::Nodes, _) => Some(Detail::Node),
    }
}

/// Undoes the newest active fault that this console injected.
fn undo(state: &mut State) -> Vec<Effect> {
    let view = state.view.clone();
    let Some(step) = state.undo.pop(&view) else {
        return toasted(state, "nothing to undo: you have no active faults");
    };
    // Effects are performed from the last to the first.
    step.operations.into_iter().rev().flat_map(|operation| ask(state, operation)).collect()
}

fn transfer(state: &mut State) -> Vec<Effect> {
    let leads = state.view.leader().is_some_and(|leader| leader.id == state.selected);
    ask(state, Operation::Transfer((!leads).then_some(state.selected)))
}

/// Pauses the selected node, or resumes it if it is paused.
fn pause(state: &mut State) -> Vec<Effect> {
    let node = state.selected;
    match state.selected_node().map(|node| &node.run_state) {
        Some(RunState::Paused) => ask(state, Operation::Unpause(Target::Node(node))),
        // An unreachable node may or may not be paused, so the user must choose the operation.
        Some(RunState::Unreachable { .. }) => {
            let text = format!("{node} is not responding: type :pause {node} or :unpause {node}");
            toast(state, Tone::Warn, text);
            Vec::new()
        }
        Some(
            RunState::Connecting
            | RunState::Sealed
            | RunState::Starting
            | RunState::Running
            | RunState::Crashed { .. }
            | RunState::Halted { .. },
        )
        | None => ask(state, Operation::Pause(Target::Node(node))),
    }
}

fn back(state: &mut State) {
    if state.toast.take().is_some() | state.tour.take().is_some() {
        return;
    }
    if state.zoomed {
        state.zoomed = false;
    } else if state.filters != Filters::default() {
        state.filters = Filters::default();
    } else if state.events.at.is_some() || state.log != LogScroll::Follow || state.entry.is_some() {
        follow(state);
    } else {
        state.focus = Pane::Nodes;
    }
}

/// Isolates the selected node, or reconnects it if it is isolated.
fn isolate(state: &mut State) -> Vec<Effect> {
    let node = state.selected;
    let cut = |from, to| state.view.is_cut(from, to);
    let others: Vec<NodeId> = state.view.nodes.iter().map(|other| other.id).filter(|id| *id != node).collect();
    let alone = !others.is_empty() && others.iter().all(|other| cut(node, *other) && cut(*other, node));
    let operation = if alone { Operation::HealLinks(Links::Of(node)) } else { Operation::Isolate(Target::Node(node)) };
    ask(state, operation)
}

/// Changes the pace by one step from the last requested pace, so that two quick presses make two
/// steps.
fn pace(state: &mut State, faster: bool) -> Vec<Effect> {
    let asked = state.asked.iter().rev().find_map(|asked| pace_of(&asked.operation));
    if let Some(pace) = command::next_pace(asked.unwrap_or(state.view.pace), faster) {
        return ask(state, Operation::Pace(pace));
    }
    let end = if faster { "the cluster runs in real time: it cannot go faster" } else { "1/100 is the slowest pace" };
    toast(state, Tone::Info, String::from(end));
    Vec::new()
}

fn pace_of(operation: &Operation) -> Option<Pace> {
    if let Operation::Pace(pace) = operation { Some(*pace) } else { None }
}

fn digit(state: &mut State, key: Key) {
    let Code::Char(c) = key.code else { return };
    let Some(digit) = c.to_digit(10) else { return };
    let number = if digit == 0 { 10 } else { digit };
    // Members that have names are selected by their row.
    let named = state.view.nodes.get(number as usize - 1).filter(|node| node.label.is_some());
    let id = named.map_or_else(|| NodeId(u64::from(number)), |node| node.id);
    if state.view.node(id).is_some() {
        (state.selected, state.selects_leader) = (id, false);
    } else {
        toast(state, Tone::Warn, format!("there is no {id}: the cluster has {} nodes", state.view.nodes.len()));
    }
}

fn next_pane(state: &mut State, by: usize) {
    let here = Pane::ALL.iter().position(|pane| *pane == state.focus).unwrap_or(0);
    state.focus = Pane::ALL[(here + by) % Pane::ALL.len()];
}

fn vertical(state: &mut State, by: i64) {
    match state.focus {
        Pane::Nodes | Pane::Log => {
            let nodes = order::nodes(state);
            let last = nodes.len().saturating_sub(1);
            let here = nodes.iter().position(|node| node.id == state.selected);
            // If the filter hides the selected node, select the first visible one.
            let place = here.map_or(0, |here| here.saturating_add_signed(by as isize).min(last));
            let id = nodes.get(place).map(|node| node.id);
            state.selected = id.unwrap_or(state.selected);
        }
        Pane::Events => scroll_events(state, by),
    }
}

/// Moves the log cursor if the log pane has the focus, and scrolls the log otherwise.
fn sideways(state: &mut State, by: i64) {
    if state.focus == Pane::Log { log::step(state, by) } else { log::scroll(state, by) }
}

fn page(state: &mut State, by: i64) {
    let areas = layout::areas(state.width, state.height, state);
    match state.focus {
        Pane::Nodes => vertical(state, by * i64::from(areas.node_rows().max(1))),
        Pane::Log => log::step(state, by * i64::from(entries::shown(state).len().max(2) as u16 - 1)),
        Pane::Events => scroll_events(state, by * i64::from(areas.event_rows().max(2) - 1)),
    }
}

fn edge(state: &mut State, first: bool) {
    match state.focus {
        Pane::Nodes => {
            let nodes = order::nodes(state);
            let id = if first { nodes.first() } else { nodes.last() }.map(|node| node.id);
            state.selected = id.unwrap_or(state.selected);
        }
        Pane::Log => log::edge(state, first),
        Pane::Events if first => state.events.at = None,
        Pane::Events => scroll_events(state, i64::MAX / 2),
    }
}

/// Moves the selection by `by` events. Positive values move to older events.
fn scroll_events(state: &mut State, by: i64) {
    let rows = usize::from(layout::areas(state.width, state.height, state).event_rows().max(1));
    let lines = state.events.lines.iter().rev().filter(|line| order::shows_event(state, line));
    let shown: Vec<u64> = lines.map(|line| line.serial).collect();
    let Some(last) = shown.len().checked_sub(1) else { return };
    // The list is sorted newest first. A line that is now hidden maps to the next older line.
    let place = |serial: u64| shown.iter().position(|one| *one <= serial).unwrap_or(last);
    let (top, now) = state.events.at.map_or((0, 0), |at| (place(at.top), place(at.selected)));
    let moved = if state.events.at.is_none() && by == 1 { 0 } else { by };
    let selected = now.saturating_add_signed(isize::try_from(moved).unwrap_or(isize::MAX)).min(last);
    if by < 0 && selected == 0 && now == 0 {
        state.events.at = None;
        return;
    }
    let top = top.min(selected).max((selected + 1).saturating_sub(rows));
    state.events.at = Some(EventsAt { top: shown[top], selected: shown[selected] });
}
