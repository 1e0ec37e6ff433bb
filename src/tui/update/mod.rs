//! Applies events to the state, and routes keys to the active panel.
//!
//! This code is pure, and returns side effects to the event loop. Actions never modify the cluster
//! view: they only send requests.
#![deny(clippy::wildcard_enum_match_arm)]

pub mod browse;
mod cluster;
mod mouse;
pub mod restart;
pub mod two_leaders;

use std::time::Duration;

use super::action::{self, Action, BrowseAction, Context, GlobalAction, OverlayAction, Requirement};
use super::effect::Effect;
use super::elements::{Detail, Toast, Tone};
use super::event::{Key, KeyCode, UiEvent};
use super::keymap::KeyMatch;
use super::pane_needs::HeldNeeds;
use super::panels::dialog::{self, AfterArming, Dialog, Question};
use super::panels::drills::{self, stop_all};
use super::panels::menu::{self, Menu};
use super::panels::presentation::{self, active_show};
use super::panels::{groups, help, log, members, page, partition, prompt, search, tabs, timeline, tour};
use super::state::{InputMode, State};
use super::{command, layout, replay};
use crate::model::{Operation, Pace, SimulationOperation, Supported, Topic};
use crate::recording::Record;
use crate::util::time::{ClusterTime, RealTime};

/// How long a toast is shown.
const TOAST_TIME: Duration = Duration::from_secs(4);
/// The longest expected interval between two views of a running cluster.
const MAX_VIEW_INTERVAL: Duration = Duration::from_millis(1_200);
/// Keys that arrive this soon after a paste are ignored as leftovers of the paste.
const PASTE_TAIL: Duration = Duration::from_millis(50);

/// Applies an event to the state, and returns the effects to perform.
pub fn update(state: &mut State, event: UiEvent) -> Vec<Effect> {
    match event {
        UiEvent::Key(key) if is_escape_and_key(state, key) => {
            let first = update(state, UiEvent::Key(Key::plain(KeyCode::Esc)));
            update(state, UiEvent::Key(Key { alt: false, ..key })).into_iter().chain(first).collect()
        }
        UiEvent::Key(key) => {
            let before = state.panels.nodes.selected();
            let effects = on_key(state, key);
            if state.panels.nodes.selected() != before {
                state.panels.nodes.set_selects_leader(false);
            }
            search::end_with_page(state);
            // The event loop performs effects last to first. Put the key's effects last, so that
            // they run before the tour's.
            tour::step(state).into_iter().chain(effects).collect()
        }
        UiEvent::Mouse(mouse) => {
            state.panels.nodes.set_selects_leader(false);
            mouse::handle_mouse(state, mouse)
        }
        UiEvent::Paste(text) => {
            on_paste(state, &text);
            Vec::new()
        }
        UiEvent::Resize { width, height } => {
            state.display.resize(width, height);
            state.panels.needs = HeldNeeds::default();
            layout::apply_automatic(state);
            Vec::new()
        }
        UiEvent::Tick { now } => {
            on_tick(state, now);
            Vec::new()
        }
        UiEvent::View(view) => {
            let before = state.view.clone();
            cluster::on_view(state, view);
            let mut effects = tour::step(state);
            effects.extend(dialog::continue_after_arming(state));
            effects.extend(two_leaders::step(state, &before));
            effects.extend(presentation::step(state));
            effects
        }
        UiEvent::Observed(observation) => {
            let mut effects = cluster::on_observation(state, observation);
            effects.extend(tour::step(state));
            effects.extend(presentation::step(state));
            effects
        }
        UiEvent::Drill(update) => {
            drills::on_update(state, update);
            Vec::new()
        }
        UiEvent::ThemeChanged { name } => {
            toast(state, Tone::Info, format!("theme {name}"));
            Vec::new()
        }
        // The event loop handles terminal replies, because they only affect how frames are drawn.
        UiEvent::Terminal(_) => Vec::new(),
        UiEvent::SessionEnded => {
            state.session.close();
            state.display.invalidate();
            Vec::new()
        }
    }
}

/// Terminals send Alt with a key as Esc followed by that key. Unless the combination has a meaning,
/// these are two keys that have arrived together.
fn is_escape_and_key(state: &State, key: Key) -> bool {
    let context = key_context(&state.mode);
    let is_editing = context == Context::Prompt && prompt::edit_request(key).is_some();
    let is_bound = state.keymap.has_key(key);
    key.alt && matches!(key.code, KeyCode::Char(_) | KeyCode::Enter) && !is_editing && !is_bound
}

/// Returns the key binding context of an input mode.
pub(crate) fn key_context(mode: &InputMode) -> Context {
    match mode {
        InputMode::Browse => Context::Browse,
        InputMode::Prompt(_) => Context::Prompt,
        InputMode::Partition(_) => Context::Partition,
        InputMode::Members(_) => Context::Members,
        InputMode::Timeline(_) => Context::Timeline,
        InputMode::Drills(_) => Context::Drills,
        InputMode::Help(_) | InputMode::Groups(_) | InputMode::Detail { .. } => Context::Overlay,
        InputMode::Dialog(Dialog::Pick(_) | Dialog::Preview(_)) => Context::Choice,
        InputMode::Dialog(Dialog::Arm(_) | Dialog::Confirm(_) | Dialog::Refusal(_)) => Context::Form,
    }
}

/// A line feed, with which scripts end a line. It counts as Enter unless the user has bound it.
const LINE_FEED: Key = Key { code: KeyCode::Char('j'), ctrl: true, alt: false };

fn on_key(state: &mut State, key: Key) -> Vec<Effect> {
    let key = if key == LINE_FEED && !state.keymap.has_key(key) { Key::plain(KeyCode::Enter) } else { key };
    let context = key_context(&state.mode);
    let typing = matches!(state.mode, InputMode::Prompt(_) | InputMode::Help(_) | InputMode::Groups(_));
    if !typing && state.clock.pasted_at().is_some_and(|at| state.clock.now() < at + PASTE_TAIL) {
        return Vec::new();
    }
    // The emergency stop always works, even in a dialog that has just opened.
    let has_no_text = matches!(context, Context::Partition | Context::Members | Context::Choice);
    let found = state.keymap.lookup(context, key);
    if found == KeyMatch::Action(Action::Global(GlobalAction::StopAll))
        || (has_no_text && found == KeyMatch::Nothing && state.keymap.is_bound_to(key, BrowseAction::StopAll))
    {
        state.menu = None;
        state.display.invalidate();
        return stop_all(state);
    }
    if dialog::ignores_input(state) {
        return Vec::new();
    }
    // The user has moved on.
    state.requests.after_arming = None;
    state.display.invalidate();
    if let Some(menu) = state.menu.take() {
        return menu::on_key(state, menu, key);
    }
    if search::handle_key(state, key) {
        return Vec::new();
    }
    let is_presenting = matches!(state.mode, InputMode::Browse) && active_show(state).is_some();
    if is_presenting && let KeyMatch::Action(action) = state.keymap.lookup(Context::Presentation, key) {
        return perform(state, action, key);
    }
    let is_replaying = matches!(state.mode, InputMode::Browse) && state.replay.is_some();
    if is_replaying && let KeyMatch::Action(action) = state.keymap.lookup(Context::Replay, key) {
        return perform(state, action, key);
    }
    match found {
        KeyMatch::Action(action) => perform(state, action, key),
        KeyMatch::Prefix => {
            state.menu = Some(Menu::for_prefix(state, context, key));
            state.toast = None;
            Vec::new()
        }
        KeyMatch::Nothing if tabs::can_switch(state) && state.keymap.is_bound_to(key, BrowseAction::NextTab) => {
            tabs::step(state, true)
        }
        KeyMatch::Nothing if tabs::can_switch(state) && state.keymap.is_bound_to(key, BrowseAction::PreviousTab) => {
            tabs::step(state, false)
        }
        KeyMatch::Nothing => {
            match &mut state.mode {
                InputMode::Prompt(_) => prompt::edit(state, key),
                InputMode::Help(help) if key == Key::char('?') && help.filter.value().is_empty() => {
                    state.mode = InputMode::Browse;
                }
                InputMode::Help(help) | InputMode::Groups(help) => search::edit_filter(help, key),
                InputMode::Browse => toast(state, Tone::Warn, format!("{key} does nothing here; ? lists the keys")),
                InputMode::Detail { .. } => return page::on_unbound_key(state, key),
                InputMode::Dialog(_) => dialog::edit(state, key),
                InputMode::Partition(_) => {
                    toast(
                        state,
                        Tone::Warn,
                        format!("{key} does nothing here: a, b and c move, Enter applies, Esc cancels"),
                    );
                }
                InputMode::Timeline(_) => return close_and_forward(state, key, Some(Topic::Outage)),
                // The list and the plan invite typing, and a letter of the main screen could start a fault.
                InputMode::Drills(_) if state.drill.is_none() => {
                    toast(
                        state,
                        Tone::Warn,
                        format!("{key} does nothing here: / searches, Enter goes on, Esc goes back"),
                    );
                }
                InputMode::Drills(_) => return close_and_forward(state, key, None),
                InputMode::Members(_) => {
                    let text =
                        format!("{key} does nothing here: a adds, r replaces, x removes, Enter applies, Esc cancels");
                    toast(state, Tone::Warn, text);
                }
            }
            Vec::new()
        }
    }
}

/// Performs an action that was chosen by a key, a menu or the help.
pub(crate) fn perform(state: &mut State, action: Action, key: Key) -> Vec<Effect> {
    let need = action::binding(action).map_or(Requirement::Nothing, |row| row.requirement);
    let is_live = !matches!(action, Action::Replay(_)) && need != Requirement::Nothing;
    if is_live && state.replay.is_some() {
        return replay::refuse(state);
    }
    if action == Action::Browse(BrowseAction::Restart) && !restart::is_possible(state) {
        return restart::offer_command(state);
    }
    if let Supported::No(reason) = need.check(state.session.capabilities(), &state.view.session.mode) {
        if let Some(access) = need.arming_level(state.session.capabilities(), &state.view.session)
            && matches!(action, Action::Browse(_))
        {
            dialog::open_arm_for(state, access, AfterArming::Key { action, key, node: state.panels.nodes.selected() });
            return Vec::new();
        }
        let obstacle = need.arming_obstacle(state.session.capabilities(), &state.view.session);
        toast(state, Tone::Warn, format!("{key}: {}", obstacle.as_deref().unwrap_or(reason)));
        return Vec::new();
    }
    match action {
        Action::Global(GlobalAction::Interrupt) => {
            match &state.mode {
                InputMode::Browse => return dialog::quit(state),
                // A second Ctrl-C quits immediately. The faults that this console injected expire
                // after it disconnects.
                InputMode::Dialog(Dialog::Pick(pick)) if pick.question == Question::Quit => return vec![Effect::Quit],
                InputMode::Prompt(_)
                | InputMode::Partition(_)
                | InputMode::Members(_)
                | InputMode::Timeline(_)
                | InputMode::Drills(_)
                | InputMode::Help(_)
                | InputMode::Groups(_)
                | InputMode::Detail { .. }
                | InputMode::Dialog(_) => {}
            }
            state.mode = InputMode::Browse;
            Vec::new()
        }
        Action::Global(GlobalAction::StopAll) => stop_all(state),
        Action::Global(GlobalAction::Mouse) => mouse::toggle(state),
        Action::Global(GlobalAction::SaveScreen) => vec![Effect::SaveScreen],
        Action::Global(GlobalAction::Redraw) => vec![Effect::Redraw],
        Action::Global(GlobalAction::Suspend) => vec![Effect::Suspend],
        Action::Browse(action) => browse::handle_action(state, action, key),
        Action::Prompt(action) => prompt::handle_action(state, action),
        Action::Partition(action) => partition::handle_action(state, action, key),
        Action::Members(action) => members::handle_action(state, action, key),
        Action::Timeline(action) => timeline::handle_action(state, action),
        Action::Replay(action) => replay::handle_action(action),
        Action::Drills(action) => drills::handle_action(state, action),
        Action::Presentation(action) => presentation::handle_action(state, action, key),
        Action::Overlay(action) => handle_overlay_action(state, action),
        Action::Dialog(action) => dialog::handle_action(state, action, key),
    }
}

fn on_paste(state: &mut State, text: &str) {
    state.display.invalidate();
    state.clock.record_paste();
    match &mut state.mode {
        InputMode::Prompt(_) => prompt::paste(state, text),
        InputMode::Dialog(_) => dialog::paste(state, text),
        InputMode::Help(_)
        | InputMode::Groups(_)
        | InputMode::Browse
        | InputMode::Partition(_)
        | InputMode::Members(_)
        | InputMode::Timeline(_)
        | InputMode::Drills(_)
        | InputMode::Detail { .. } => {
            let first = "pasting works only while you type a line: press s or : first";
            toast(state, Tone::Warn, String::from(first));
        }
    }
}

fn on_tick(state: &mut State, now: RealTime) {
    // Redraw once per second to update ages and countdowns. While views keep arriving this is
    // unnecessary, because `on_view` redraws as cluster time advances.
    let has_clock = (state.view.pace == Pace::REAL || state.view.pace.is_slow())
        && !state.view.stopped
        && now < state.clock.view_at() + MAX_VIEW_INTERVAL;
    if now.as_secs() != state.clock.now().as_secs() && !has_clock {
        state.display.invalidate();
    }
    if state.shows_flights() && state.replay.is_none() {
        state.display.invalidate_if(state.is_moving());
        state.panels.diagram.advance(now.since(state.clock.now()));
    }
    state.clock.advance_to(now);
    if state.toast.as_ref().is_some_and(|toast| toast.until <= now) {
        state.toast = None;
        state.display.invalidate();
    }
}

/// Shows a short message.
pub(crate) fn toast(state: &mut State, tone: Tone, text: String) {
    state.toast = Some(Toast { text, tone, until: state.clock.now() + TOAST_TIME });
    state.display.invalidate();
}

/// Resumes a simulated cluster from an earlier time.
pub(crate) fn rewind(state: &mut State, to: ClusterTime) -> Vec<Effect> {
    match state.session.capabilities().simulation {
        Supported::Yes => send(state, Operation::Simulation(SimulationOperation::Rewind { to, branch: None })),
        Supported::No(reason) => warn(state, reason),
    }
}

/// Requests an operation triggered by a single key. Faults on an attached cluster need confirmation
/// first.
pub(crate) fn request(state: &mut State, operation: Operation) -> Vec<Effect> {
    if dialog::preview(state, &operation) {
        return Vec::new();
    }
    request_typed(state, operation)
}

/// Requests an operation that the user submitted with Enter. Only dangerous operations need
/// confirmation.
pub(crate) fn request_typed(state: &mut State, operation: Operation) -> Vec<Effect> {
    if matches!(operation, Operation::Quit) {
        return dialog::quit(state);
    }
    if dialog::confirm(state, &operation) {
        return Vec::new();
    }
    send(state, operation)
}

/// Sends an operation without confirmation, and records it as pending.
pub(crate) fn send(state: &mut State, operation: Operation) -> Vec<Effect> {
    if state.replay.is_some() {
        return replay::refuse(state);
    }
    if matches!(operation, Operation::Submit { .. }) {
        log::jump_to_edge(state, false);
    }
    let line = command::line(state.session.grammar(), &operation);
    state.display.invalidate();
    let is_masked =
        state.view.session.values_masked && matches!(operation, Operation::Submit { .. } | Operation::Read { .. });
    let record = (!is_masked).then(|| Effect::Record(Record::Sent { line: line.clone() }));
    record.into_iter().chain([Effect::Send(state.requests.begin(operation, line, &state.view))]).collect()
}

/// Shows a warning that explains why an action was refused.
pub(crate) fn warn(state: &mut State, text: &str) -> Vec<Effect> {
    toast(state, Tone::Warn, text.to_owned());
    Vec::new()
}

/// Closes the open panel and passes `key` to the main screen. If the key opens the Why page, that
/// page explains `about`.
pub(super) fn close_and_forward(state: &mut State, key: Key, about: Option<Topic>) -> Vec<Effect> {
    state.mode = InputMode::Browse;
    state.search = None;
    let effects = on_key(state, key);
    if matches!(state.mode, InputMode::Detail { of: Detail::Why, .. }) {
        state.panels.diagnosis.set_topic(about);
    }
    effects
}

/// Routes a scrolling, run or close action to the open list or page.
pub(super) fn handle_overlay_action(state: &mut State, action: OverlayAction) -> Vec<Effect> {
    let page_size = state.display.height().saturating_sub(8).max(1);
    if matches!(state.mode, InputMode::Groups(_)) {
        groups::handle_action(state, action, page_size.into())
    } else if matches!(state.mode, InputMode::Help(_)) {
        help::handle_action(state, action, page_size.into())
    } else {
        page::handle_action(state, action)
    }
}
