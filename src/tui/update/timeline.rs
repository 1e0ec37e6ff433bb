//! The timeline: through the past, closer and from afar, and marks in it.

use super::{toast, toasted};
use crate::tui::action::TimelineAction;
use crate::tui::effect::Effect;
use crate::tui::elements::{Pane, Tone};
use crate::tui::event_log::EventsAt;
use crate::tui::seek::Seek;
use crate::tui::state::{InputMode, State};
use crate::tui::timeline::{MARKS_MAX, SPANS, Timeline, happened_us};
use crate::util::units::clock;

/// The number of cursor steps across the visible period.
const STEPS: i64 = 60;

pub(super) fn act(state: &mut State, action: TimelineAction) -> Vec<Effect> {
    let now_us = state.view.now_us;
    let oldest_us = state.view.past.before.events.first().map_or(0, |event| -event.since_us.cast_signed());
    let InputMode::Timeline(timeline) = &mut state.mode else { return Vec::new() };
    let span_us = timeline.span_us();
    match action {
        TimelineAction::Earlier => timeline.go(-span_us / STEPS, now_us, oldest_us),
        TimelineAction::Later => timeline.go(span_us / STEPS, now_us, oldest_us),
        TimelineAction::PageEarlier => timeline.go(-span_us / 2, now_us, oldest_us),
        TimelineAction::PageLater => timeline.go(span_us / 2, now_us, oldest_us),
        TimelineAction::Closer => timeline.span = timeline.span.saturating_sub(1),
        TimelineAction::Farther => timeline.span = (timeline.span + 1).min(SPANS.len() - 1),
        TimelineAction::Now => timeline.at_us = None,
        TimelineAction::Past => return look_back(state),
        TimelineAction::Mark => mark(state),
        TimelineAction::Events => show_events(state),
        TimelineAction::Close => state.mode = InputMode::Browse,
    }
    Vec::new()
}

/// Replays the main screen at the time under the cursor.
fn look_back(state: &mut State) -> Vec<Effect> {
    let InputMode::Timeline(Timeline { at_us, .. }) = state.mode else { return Vec::new() };
    let Some(at_us) = at_us else {
        return toasted(state, "choose a moment first: ← goes back");
    };
    let Ok(at_us) = u64::try_from(at_us) else {
        return toasted(state, "only events are available from before this console attached");
    };
    state.mode = InputMode::Browse;
    vec![Effect::Replay(Seek::At(at_us))]
}

/// Adds a mark at the time under the cursor.
fn mark(state: &mut State) {
    let InputMode::Timeline(Timeline { at_us, .. }) = state.mode else { return };
    let at_us = at_us.unwrap_or_else(|| state.view.now_us.cast_signed());
    if state.marks.len() == MARKS_MAX {
        state.marks.remove(0);
    }
    state.marks.push((state.marks.last().map_or(1, |(number, _)| number + 1), at_us));
    let when = if at_us < 0 { String::from("before attaching") } else { clock(at_us.cast_unsigned()) };
    toast(state, Tone::Info, format!("marked: {when}"));
}

/// Returns to the main screen, and selects the last event at or before the cursor.
fn show_events(state: &mut State) {
    let InputMode::Timeline(Timeline { at_us, .. }) = state.mode else { return };
    state.mode = InputMode::Browse;
    state.focus = Pane::Events;
    let newest = at_us.and_then(|at_us| state.events.lines.iter().rev().find(|line| happened_us(line) <= at_us));
    state.shows_all_events |= newest.is_some_and(|line| line.milestone.is_none());
    state.events.at = newest.map(|line| EventsAt { top: line.serial, selected: line.serial });
}
