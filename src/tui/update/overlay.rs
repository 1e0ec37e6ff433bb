//! The help and the detail of something.

use super::perform;
use crate::insight;
use crate::model::{Judgement, Operation, PastForecast, Target, Topic, policy};
use crate::raft::NodeId;
use crate::tui::action::{Context, OverlayAction, Row};
use crate::tui::effect::{Copied, Effect};
use crate::tui::elements::{Detail, Pane};
use crate::tui::entries;
use crate::tui::event::{Code, Key};
use crate::tui::help::{HelpEntry, find};
use crate::tui::state::{Help, InputMode, PromptKind, State};

/// Applies an editing key to the list's filter.
pub(super) fn filter(help: &mut Help, key: Key) {
    if let Some(request) = super::prompt::request(key) {
        help.filter.handle(request);
        help.selected = 0;
    }
}

/// Returns whether the forecast turned out to be wrong.
pub fn is_wrong(past: &PastForecast) -> bool {
    matches!(past.judged, Some(Judgement::Wrong { .. }))
}

/// Handles a key that detail pages do not bind. A main-screen key closes the page and then takes
/// effect.
pub(super) fn other_key(state: &mut State, key: Key) -> Vec<Effect> {
    if let (InputMode::Detail { of, .. }, Code::Char('y')) = (&state.mode, key.code) {
        return vec![Effect::Copy(Copied::Page(*of))];
    }
    let scrolled = match key.code {
        Code::Char('j') => Some(OverlayAction::Down),
        Code::Char('k') => Some(OverlayAction::Up),
        Code::Char('q') => Some(OverlayAction::Close),
        Code::Char(_)
        | Code::Enter
        | Code::Esc
        | Code::Tab
        | Code::BackTab
        | Code::Backspace
        | Code::Delete
        | Code::Up
        | Code::Down
        | Code::Left
        | Code::Right
        | Code::Home
        | Code::End
        | Code::PageUp
        | Code::PageDown
        | Code::F(_)
        | Code::Other => None,
    };
    if let Some(action) = scrolled {
        return act(state, action);
    }
    let shows = |wanted: Detail| matches!(state.mode, InputMode::Detail { of, .. } if of == wanted);
    let about = if shows(Detail::Links) { worst_link(state) } else { None };
    let about = about.or_else(|| shows(Detail::Clients).then_some(Topic::Reads));
    close_for(state, key, about)
}

/// Closes the open panel and passes `key` to the main screen. If the key opens the Why page, that
/// page explains `about`.
pub(super) fn close_for(state: &mut State, key: Key, about: Option<Topic>) -> Vec<Effect> {
    (state.mode, state.search) = (InputMode::Browse, None);
    let effects = super::on_key(state, key);
    if matches!(state.mode, InputMode::Detail { of: Detail::Why, .. }) {
        state.why_about = about;
    }
    effects
}

/// Returns a blocked link, preferring one of the selected node.
fn worst_link(state: &State) -> Option<Topic> {
    let ids = || state.view.nodes.iter().map(|node| node.id);
    let is_closed =
        |from, to| matches!(insight::link(&state.view, from, to).reachability, insight::Reachability::Closed { .. });
    let is_bad = |(from, to): &(NodeId, NodeId)| from != to && (state.view.is_cut(*from, *to) || is_closed(*from, *to));
    let mut bad: Vec<_> = ids().flat_map(|from| ids().map(move |to| (from, to))).filter(is_bad).collect();
    bad.sort_by_key(|(from, to)| ![from, to].contains(&&state.selected));
    bad.first().map(|(from, to)| Topic::Link { from: *from, to: *to })
}

pub(super) fn act(state: &mut State, action: OverlayAction) -> Vec<Effect> {
    let page = state.height.saturating_sub(8).max(1);
    match (&mut state.mode, action) {
        (InputMode::Groups(_), _) => return super::groups::act(state, action, page.into()),
        (InputMode::Help(help), OverlayAction::Run) => {
            let (selected, filter) = (help.selected, help.filter.value().to_owned());
            match find(state, &filter).into_iter().nth(selected) {
                Some(HelpEntry::Key(row)) => {
                    state.mode = InputMode::Browse;
                    return run(state, row);
                }
                Some(HelpEntry::Operation(how, _)) => {
                    let word = how.split(' ').next().unwrap_or_default();
                    super::prompt::open_with(state, PromptKind::Command, format!("{word} "));
                }
                // There is nothing to be done with a sign or a word.
                Some(HelpEntry::Sign(..) | HelpEntry::Word(..)) => {}
                None => state.mode = InputMode::Browse,
            }
        }
        (InputMode::Detail { of: Detail::Why, .. }, OverlayAction::Run) => {
            state.mode = InputMode::Browse;
            if let Some(remedy) = remedy(state) {
                return super::ask(state, remedy);
            }
        }
        (InputMode::Detail { of: Detail::Forecasts(shown), scroll }, OverlayAction::Run) => {
            // From each to the one before that was wrong, and back to the list.
            let earlier = |past: &&PastForecast| shown.is_none_or(|shown| past.number < shown);
            let wrong = state.view.forecast_log.forecasts.iter().rev().filter(|past| is_wrong(past));
            (*shown, *scroll) = (wrong.into_iter().find(earlier).map(|past| past.number), 0);
        }
        (_, OverlayAction::Run | OverlayAction::Close) => state.mode = InputMode::Browse,
        (InputMode::Help(_), moved) => {
            let InputMode::Help(help) = &state.mode else { return Vec::new() };
            let last = find(state, help.filter.value()).len().saturating_sub(1);
            let InputMode::Help(help) = &mut state.mode else { return Vec::new() };
            help.selected = match moved {
                OverlayAction::Up => help.selected.saturating_sub(1),
                OverlayAction::Down => help.selected + 1,
                OverlayAction::PageUp => help.selected.saturating_sub(usize::from(page)),
                OverlayAction::PageDown => help.selected + usize::from(page),
                OverlayAction::Run | OverlayAction::Close => help.selected,
            }
            .min(last);
        }
        (InputMode::Detail { scroll, .. }, moved) => {
            *scroll = match moved {
                OverlayAction::Up => scroll.saturating_sub(1),
                OverlayAction::Down => scroll.saturating_add(1),
                OverlayAction::PageUp => scroll.saturating_sub(page),
                OverlayAction::PageDown => scroll.saturating_add(page),
                OverlayAction::Run | OverlayAction::Close => *scroll,
            }
            .min(200);
        }
        (
            InputMode::Browse
            | InputMode::Prompt(_)
            | InputMode::Partition(_)
            | InputMode::Members(_)
            | InputMode::Timeline(_)
            | InputMode::Drills(_)
            | InputMode::Dialog(_),
            _,
        ) => {}
    }
    Vec::new()
}

/// Returns the topics of the Why page: writes, and the node, entry or page that the user was
/// viewing.
pub fn topics(state: &State) -> [Topic; 2] {
    let node = Topic::Node(Target::Node(state.selected));
    let entry = entries::marked(state).filter(|_| state.focus == Pane::Log).map(Topic::Entry);
    [Topic::Writes, state.why_about.or(entry).unwrap_or(node)]
}

/// Returns the first suggested fix that the session may run, preferring the fix for writes.
pub fn remedy(state: &State) -> Option<Operation> {
    let session = &state.view.session;
    let remedies = topics(state).into_iter().filter_map(|topic| insight::answer(&state.view, topic).remedy);
    remedies.into_iter().find(|remedy| policy::of(remedy).is_met(session))
}

fn run(state: &mut State, row: &'static Row) -> Vec<Effect> {
    let name = row.keys.first().and_then(|keys| keys.split(' ').next_back());
    match (row.context, name.and_then(|name| name.parse::<Key>().ok())) {
        (Context::Browse | Context::Everywhere, Some(key)) => perform(state, row.action, key),
        (Context::Partition, _) => super::toasted(state, "that key works in the partition editor: press p first"),
        (Context::Timeline, _) => super::toasted(state, "that key works in the timeline: press g t first"),
        (Context::Drills, _) => super::toasted(state, "that key works in the drill list: press D first"),
        (Context::Stage, _) => super::toasted(state, "that key works while scenes are shown: raft-tui --present"),
        (Context::Replay, _) => super::toasted(state, "that key works in history: press , first"),
        (Context::Members, _) => super::toasted(state, "that key works in the members editor: press M first"),
        (Context::Prompt, _) => super::toasted(state, "that key works while you type a line: press s or : first"),
        (Context::Choice | Context::Form, _) => super::toasted(state, "that key works only in a dialog"),
        (Context::Overlay, _) | (_, None) => super::toasted(state, "that key works while the help is open"),
    }
}
