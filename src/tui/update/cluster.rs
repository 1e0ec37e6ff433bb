//! Applies cluster views, cluster events and answers to the state. No other update changes the
//! cluster view.

use std::sync::Arc;

use super::toast;
use crate::diagnosis;
use crate::model::narrate::{self, Severity};
use crate::model::{
    Answer, ClusterEvent, ClusterEventKind, ClusterView, EarlierEvent, Feature, Hosting, LogEntry, Observation,
    Operation, OperationId, SimulationOperation,
};
use crate::raft::{EventKind, NodeId};
use crate::recording::Record;
use crate::tui::effect::Effect;
use crate::tui::elements::{Detail, Tone};
use crate::tui::event_log::{EventLine, Routine};
use crate::tui::panels::{dialog, presentation};
use crate::tui::requests::PendingOperation;
use crate::tui::state::{InputMode, State};
use crate::tui::{changes, command, layout, milestones, operator_layout, pane_needs};
use crate::util::text::safe;
use crate::util::time::{ClusterDuration, ClusterTime, UnixTime};

/// The redraw interval for the panels of an idle cluster. The header is redrawn every second.
const IDLE_REDRAW_INTERVAL: ClusterDuration = ClusterDuration::from_secs(5);

/// Applies a new cluster view.
pub(super) fn on_view(state: &mut State, view: Arc<ClusterView>) {
    let old = &state.view;
    let passes = |every: ClusterDuration| old.now.periods(every) != view.now.periods(every);
    // An attached console may share a machine with a node, so it draws steady writes less often.
    let is_steady =
        view.session.hosting == Hosting::Attached && view.has(Feature::Streaming) && changes::is_steady(old, &view);
    state.display.is_steady = is_steady;
    state.display.invalidate_if(if is_steady {
        passes(changes::STEADY_INTERVAL)
    } else {
        // If only timers and counters have changed, redraw only in slow motion. At full speed the
        // user cannot follow them.
        !changes::is_unchanged(old, &view) || (view.pace.is_slow() && old.nodes != view.nodes)
    });
    if passes(ClusterDuration::from_secs(1)) {
        let is_idle = matches!(state.mode, InputMode::Browse) && diagnosis::is_idle(old) && diagnosis::is_idle(&view);
        state.display.invalidate_header();
        state.display.invalidate_if(!is_idle || view.lacks(Feature::Streaming) || passes(IDLE_REDRAW_INTERVAL));
    }
    if view.node(state.panels.nodes.selected()).is_none()
        && let Some(first) = view.nodes.first()
    {
        // The selected node was removed, so select another. Close any open menu, which would
        // otherwise act on the new selection.
        state.panels.nodes.select(first.id);
        state.menu = None;
    }
    if let Some(leader) = view.leader().filter(|_| state.panels.nodes.selects_leader() && state.menu.is_none()) {
        state.panels.nodes.select(leader.id);
        state.panels.nodes.set_selects_leader(false);
        state.display.invalidate();
    }
    state.panels.diagram.observe(&view, state.layout.shows_diagram());
    if operator_layout::applies(&view) {
        state.panels.charts.observe(&view, state.events.keeps_all);
    }
    state.clock.record_view();
    state.entry_history.reported(&view);
    let has_other_count = view.nodes.len() != state.view.nodes.len();
    state.view = view;
    if has_other_count {
        layout::apply_automatic(state);
    }
    // What does not need a redraw does not need other rows either.
    if state.display.is_dirty() && operator_layout::applies(&state.view) {
        pane_needs::update(state);
    }
    dialog::refresh_forecast(state);
    let known = &state.events.journal;
    let reported = &state.view.history.journals;
    if !Arc::ptr_eq(known, reported) && known.events != reported.events {
        load_journal_events(state);
    }
}

/// Inserts the journal events from before this session at the old end of the event log.
fn load_journal_events(state: &mut State) {
    let before = Arc::clone(&state.view.history.journals);
    let line = |event: &EarlierEvent| {
        let text = narrate::describe_event(&event.event)?;
        let line = event_line(&state.view, &event.event, &text, Some(event.unix_time), None);
        Some(EventLine { at: ClusterTime::ZERO + event.distance(), is_from_journal: true, routine: None, ..line })
    };
    state.events.journal = Arc::clone(&before);
    let moved = state.events.replace_journal_lines(before.events.iter().filter_map(line).collect());
    if let InputMode::Detail { of: Detail::Event(serial), .. } = &mut state.mode {
        *serial = serial.saturating_add_signed(moved);
    }
    state.display.invalidate();
}

/// Applies a cluster event or the answer to an operation.
pub(super) fn on_observation(state: &mut State, observation: Observation) -> Vec<Effect> {
    match observation {
        Observation::Event(cluster_event) => on_event(state, &cluster_event),
        // The event loop has already switched to the new branch's history.
        Observation::Branch { .. } => state.display.invalidate(),
        Observation::Answered { id, answer } => return on_answer(state, id, &answer),
    }
    Vec::new()
}

fn on_answer(state: &mut State, id: OperationId, answer: &Answer) -> Vec<Effect> {
    let Some(pending) = state.requests.finish(id, answer, state.view.now) else { return Vec::new() };
    state.display.invalidate();
    if matches!(pending.operation, Operation::Arm { .. }) && !answer.is_ok() {
        state.requests.after_arming = None;
    }
    let is_from_scene = presentation::on_answer(state, id, answer);
    if state.requests.quits_after(id) && answer.is_ok() {
        return vec![Effect::Quit];
    }
    let (mut message, tone) = command::answer(state, answer);
    if matches!(pending.operation, Operation::Heal) && answer.is_ok() {
        message += &command::stopped_nodes_suffix(&state.view);
    }
    // The view's clock can lag behind events, so give the operation's result a timestamp no earlier
    // than that of the last event.
    let latest =
        state.events.lines.back().filter(|line| !line.is_from_journal).map_or(ClusterTime::ZERO, |line| line.at);
    let at = state.view.now.max(latest);
    let is_milestone = !milestones::is_echo(&pending.operation, answer);
    let (command, result) = match masked(state, &pending) {
        Some(command) => (command, None),
        None => (pending.line.clone(), Some(message.clone())),
    };
    let mut effects = vec![Effect::Record(Record::Answer { at, command, result, is_ok: answer.is_ok(), is_milestone })];
    let unix_time = state.view.unix_time_at(at);
    state.events.push(EventLine::answer(at, unix_time, &pending.line, Some(&message), tone, is_milestone));

    if is_from_scene || (pending.operation.changes_clock() && answer.is_ok()) {
        // Clear the toast. Keep a warning, because it may be about a key that the user pressed
        // while the operation ran. An operation from a presentation scene clears warnings too.
        state.toast.take_if(|toast| is_from_scene || toast.tone != Tone::Warn);
    } else if !answer.is_ok() {
        toast(state, tone, format!("{}: {message}", pending.line));
    } else if let Operation::Simulation(SimulationOperation::Compare(branch)) = pending.operation {
        effects.push(Effect::Compare(branch));
    } else {
        toast(state, tone, message);
    }
    effects
}

/// Returns an operation's command line with its values masked, if it has any and the session masks them.
fn masked(state: &State, pending: &PendingOperation) -> Option<String> {
    let has_values = matches!(pending.operation, Operation::Submit { .. } | Operation::Read { .. });
    let is_masked = has_values && state.view.session.values_masked;
    is_masked.then(|| state.session.grammar().commands().mask_values(&pending.line))
}

fn on_event(state: &mut State, cluster_event: &ClusterEvent) {
    let mut dropped = None;
    match &cluster_event.kind {
        ClusterEventKind::Node { node, event } => {
            if let EventKind::Committed { index } = event.kind {
                state.entry_history.committed(index, cluster_event.at);
            } else if let EventKind::Truncated { from, to } = event.kind {
                dropped = state.entry_history.discarded(*node, &(from..=to), event.term);
            }
        }
        ClusterEventKind::Applied { index, command, .. } => {
            state.entry_history.applied(*index, cluster_event.at, safe(command));
        }
        ClusterEventKind::RunState { .. }
        | ClusterEventKind::Note { .. }
        | ClusterEventKind::ShuttingDown { .. }
        | ClusterEventKind::RunEnded { .. }
        | ClusterEventKind::Polled { .. }
        | ClusterEventKind::Finding { .. }
        | ClusterEventKind::Faults { .. }
        | ClusterEventKind::Dropped { .. }
        | ClusterEventKind::LeaderGone { .. }
        | ClusterEventKind::LostElection { .. }
        | ClusterEventKind::Outage(_)
        | ClusterEventKind::Forecast { .. }
        | ClusterEventKind::Clock { .. } => {}
    }
    let Some(message) = narrate::describe_event(cluster_event) else { return };
    let unix_time = state.view.unix_time_at(cluster_event.at);
    let mut line = event_line(&state.view, cluster_event, &message, unix_time, dropped.as_ref());
    if milestones::is_restart_of_process(&state.view, cluster_event) {
        line.milestone = None;
    }
    if matches!(cluster_event.kind, ClusterEventKind::RunState { .. } | ClusterEventKind::Finding { .. }) {
        let inserted = state.events.insert_by_time(line);
        if let InputMode::Detail { of: Detail::Event(serial), .. } = &mut state.mode {
            *serial += u64::from(*serial >= inserted);
        }
    } else {
        state.events.push(line);
    }
    let can_wait = state.display.is_steady && routine(cluster_event).is_some_and(Routine::is_normal_work);
    state.display.invalidate_if(!can_wait);
}

fn event_line(
    view: &ClusterView,
    cluster_event: &ClusterEvent,
    message: &str,
    unix_time: Option<UnixTime>,
    dropped: Option<&LogEntry>,
) -> EventLine {
    let cause = match &cluster_event.kind {
        ClusterEventKind::Node { event, .. } => Some(event.cause.to_string()),
        ClusterEventKind::RunState { .. }
        | ClusterEventKind::Note { .. }
        | ClusterEventKind::ShuttingDown { .. }
        | ClusterEventKind::RunEnded { .. }
        | ClusterEventKind::Polled { .. }
        | ClusterEventKind::Finding { .. }
        | ClusterEventKind::Applied { .. }
        | ClusterEventKind::Faults { .. }
        | ClusterEventKind::Dropped { .. }
        | ClusterEventKind::Forecast { .. }
        | ClusterEventKind::Clock { .. }
        | ClusterEventKind::LeaderGone { .. }
        | ClusterEventKind::LostElection { .. }
        | ClusterEventKind::Outage(_) => None,
    };
    EventLine {
        serial: 0,
        at: cluster_event.at,
        unix_time,
        is_from_journal: false,
        is_command: false,
        last_at: cluster_event.at,
        node: node(&cluster_event.kind),
        text: safe(message),
        milestone: milestones::describe(view, cluster_event, message, dropped).map(|text| safe(&text)),
        cause,
        tone: tone(cluster_event),
        routine: routine(cluster_event),
        count: 1,
    }
}

fn node(what: &ClusterEventKind) -> Option<NodeId> {
    match what {
        ClusterEventKind::Node { node, .. }
        | ClusterEventKind::RunState { node, .. }
        | ClusterEventKind::Note { node, .. }
        | ClusterEventKind::ShuttingDown { node }
        | ClusterEventKind::RunEnded { node, .. }
        | ClusterEventKind::Polled { node, .. }
        | ClusterEventKind::Applied { node, .. } => Some(*node),
        ClusterEventKind::Dropped { to, .. } => Some(*to),
        ClusterEventKind::Finding { node, .. } => *node,
        ClusterEventKind::Faults { .. }
        | ClusterEventKind::Forecast { .. }
        | ClusterEventKind::Clock { .. }
        | ClusterEventKind::LeaderGone { .. }
        | ClusterEventKind::LostElection { .. }
        | ClusterEventKind::Outage(_) => None,
    }
}

/// Classifies recurring events, so that repetitions can be merged into one line.
fn routine(cluster_event: &ClusterEvent) -> Option<Routine> {
    if let Some((_, term, attempts)) = narrate::election_retry(cluster_event) {
        return Some(Routine::FailedElection(attempts, term));
    }
    match &cluster_event.kind {
        ClusterEventKind::Applied { .. } => Some(Routine::Applied),
        ClusterEventKind::Node { event, .. } if matches!(event.kind, EventKind::Committed { .. }) => {
            Some(Routine::Committed)
        }
        ClusterEventKind::Node { .. }
        | ClusterEventKind::RunState { .. }
        | ClusterEventKind::Note { .. }
        | ClusterEventKind::ShuttingDown { .. }
        | ClusterEventKind::RunEnded { .. }
        | ClusterEventKind::Polled { .. }
        | ClusterEventKind::Finding { .. }
        | ClusterEventKind::Faults { .. }
        | ClusterEventKind::Dropped { .. }
        | ClusterEventKind::Forecast { .. }
        | ClusterEventKind::Clock { .. }
        | ClusterEventKind::LeaderGone { .. }
        | ClusterEventKind::LostElection { .. }
        | ClusterEventKind::Outage(_) => None,
    }
}

fn tone(cluster_event: &ClusterEvent) -> Tone {
    if routine(cluster_event) == Some(Routine::Committed) {
        return Tone::Quiet;
    }
    let good = match &cluster_event.kind {
        ClusterEventKind::Node { event, .. } => {
            matches!(event.kind, EventKind::BecameLeader | EventKind::QuarantineLeft)
        }
        ClusterEventKind::Finding { ending, .. } => ending.is_some(),
        ClusterEventKind::RunState { .. }
        | ClusterEventKind::Note { .. }
        | ClusterEventKind::ShuttingDown { .. }
        | ClusterEventKind::RunEnded { .. }
        | ClusterEventKind::Polled { .. }
        | ClusterEventKind::Applied { .. }
        | ClusterEventKind::Faults { .. }
        | ClusterEventKind::Dropped { .. }
        | ClusterEventKind::Forecast { .. }
        | ClusterEventKind::Clock { .. }
        | ClusterEventKind::LeaderGone { .. }
        | ClusterEventKind::LostElection { .. } => false,
        ClusterEventKind::Outage(_) => true,
    };
    match narrate::severity(cluster_event) {
        _ if good => Tone::Good,
        Severity::Error => Tone::Bad,
        Severity::Warn => Tone::Warn,
        Severity::Notice => Tone::Info,
        Severity::Info => Tone::Plain,
    }
}
