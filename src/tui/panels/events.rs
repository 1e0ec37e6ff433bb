//! The events pane, which lists pinned events, pending requests and then all events, newest first.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::widgets::Widget;

use crate::model::Hosting;
use crate::tui::action::BrowseAction;
use crate::tui::elements::{Pane, Tone};
use crate::tui::event_log::{EventCursor, EventLine, Routine};
use crate::tui::filters::{self, matches_filter};
use crate::tui::layout::Areas;
use crate::tui::operator_layout;
use crate::tui::state::{InputMode, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::frame::{PaneFrame, draw_frame};
use crate::tui::widgets::text::{Span, fit, spacer, span, tone_style, truncate_at_word, width, wrap_to_rows};
use crate::tui::widgets::{ListView, selection_marker};
use crate::util::text::safe;
use crate::util::time::UnixTime;
use crate::util::units::{clock, duration};

/// The width of the time column.
const TIME_WIDTH: u16 = 9;
/// The maximum number of rows per event.
const MAX_EVENT_ROWS: usize = 3;

/// The filter and the pins of the events pane.
#[derive(Clone, Debug, Default)]
pub struct EventsPanel {
    /// Whether every protocol event is shown, instead of only milestones.
    shows_all: bool,
    filter: String,
    /// The pinned events. These are copies, because the event log drops old lines.
    pins: Vec<EventLine>,
}

impl EventsPanel {
    pub(crate) const fn shows_all(&self) -> bool {
        self.shows_all
    }

    pub(crate) fn show_all(&mut self, shows_all: bool) {
        self.shows_all = shows_all;
    }

    pub(crate) fn filter(&self) -> &str {
        &self.filter
    }

    pub(crate) const fn filter_mut(&mut self) -> &mut String {
        &mut self.filter
    }

    /// Copies the filter and the level of detail from `other`.
    pub(crate) fn copy_preferences(&mut self, other: &Self) {
        self.shows_all = other.shows_all;
        self.filter.clone_from(&other.filter);
    }
}

/// Returns whether an event is shown. A filter searches all events, not only milestones.
fn shows_event(state: &State, line: &EventLine) -> bool {
    if state.panels.events.filter.is_empty() {
        state.panels.events.shows_all || line.milestone.is_some()
    } else {
        matches_filter(&state.panels.events.filter, event_text(state, line))
    }
}

pub(crate) fn event_text<'a>(state: &State, line: &'a EventLine) -> &'a str {
    line.milestone.as_ref().filter(|_| !state.panels.events.shows_all).unwrap_or(&line.text)
}

/// Whether the compact layout already shows all of `text`, in the event just above the notice line.
pub(crate) fn repeats(state: &State, areas: &Areas, text: &str) -> bool {
    let shows_newest = areas.is_compact
        && !areas.events.is_empty()
        && matches!(state.mode, InputMode::Browse)
        && state.requests.pending().is_empty()
        && state.events.cursor.is_none();
    let Some(newest) = state.events.lines.iter().rfind(|line| shows_event(state, line)) else { return false };
    let columns = areas.events.width.saturating_sub(2 + TIME_WIDTH + 1);
    let rows = wrap_event(state, newest, columns, areas.events.height.into());
    shows_newest && rows.first().is_some_and(|row| row.contains(text))
}

/// Returns the serial number of the newest event that is shown.
pub(crate) fn newest_event(state: &State) -> Option<u64> {
    state.events.lines.iter().rfind(|line| shows_event(state, line)).map(|line| line.serial)
}

/// Moves the selection by `by` events. Positive values move to older events.
pub(crate) fn move_selection(state: &mut State, by: i64) {
    let rows = usize::from(state.areas().event_rows().max(1));
    let lines = state.events.lines.iter().rev().filter(|line| shows_event(state, line));
    let shown: Vec<u64> = lines.map(|line| line.serial).collect();
    let Some(last) = shown.len().checked_sub(1) else { return };
    // `shown` is sorted newest first. If the line `serial` is now hidden, use the position of the
    // next older line.
    let place = |serial: u64| shown.iter().position(|other| *other <= serial).unwrap_or(last);
    let (top, now) = state.events.cursor.map_or((0, 0), |at| (place(at.top), place(at.selected)));
    let moved = if state.events.cursor.is_none() && by == 1 { 0 } else { by };
    let selected = now.saturating_add_signed(isize::try_from(moved).unwrap_or(isize::MAX)).min(last);
    if by < 0 && selected == 0 && now == 0 {
        state.events.cursor = None;
        return;
    }
    let top = top.min(selected).max((selected + 1).saturating_sub(rows));
    state.events.cursor = Some(EventCursor { top: shown[top], selected: shown[selected] });
}

pub(crate) fn draw(state: &State, theme: &Theme, area: Rect, buf: &mut Buffer) {
    if area.is_empty() {
        return;
    }
    let glyphs = state.glyphs();
    let areas = state.areas();
    let note = frame_note(state, theme);
    let focused = state.layout.focus() == Pane::Events;
    let frame = PaneFrame { title: "What happened", note: &note, focused, boxed: areas.boxed };
    let inner = if areas.is_compact { area } else { draw_frame(state, theme, area, buf, &frame) };
    let height = usize::from(inner.height);

    // Pinned events and pending requests each take at most half of the free rows, so that other
    // events stay visible.
    let pins = state.panels.events.pins.iter().rev().take(height / 2);
    let mut lines: Vec<_> = pins.map(|event| pinned_line(state, theme, event)).collect();
    for pending in state.requests.pending().iter().rev().take((height - lines.len()).div_ceil(2)) {
        let text = format!("waiting: {} {}", pending.line, glyphs.ellipsis);
        lines.push(vec![spacer(2), span(text, theme.style(Slot::Info))]);
    }

    let columns = inner.width.saturating_sub(2 + TIME_WIDTH + 1);
    let selected = state.events.cursor.filter(|_| focused).map(|at| at.selected);
    let first = top_serial(state, columns, (height - lines.len()) as u16).unwrap_or(u64::MAX);
    let events = state.events.lines.iter().rev().skip_while(|event| event.serial > first);
    let mut highlighted = 0..0;
    let mut starts = Vec::new();
    for event in events.filter(|event| shows_event(state, event)) {
        let start = lines.len();
        if start >= height {
            break;
        }
        let is_selected = selected == Some(event.serial);
        starts.push((event.serial, start));
        lines.extend(event_lines(state, theme, event, is_selected, columns, height - start));
        if is_selected {
            highlighted = start..lines.len();
        }
    }

    // Later events must not push out the beginning of what is still wrong. Each line that is kept
    // takes a row from the others, which can hide one more beginning.
    let mut kept = Vec::new();
    for beginning in open_beginnings(state).into_iter().take(height.div_ceil(2)) {
        let rows = height - kept.len();
        if !starts.iter().any(|(serial, start)| *serial == beginning.serial && *start < rows) {
            kept.extend(event_lines(state, theme, beginning, false, columns, 1));
        }
    }
    lines.truncate(height - kept.len());
    lines.extend(kept.into_iter().rev());
    ListView::new(state, theme, lines).highlight(highlighted).render(inner, buf);
}

/// Returns the first line of each incident that goes on, oldest first, unless the user is looking at others.
fn open_beginnings(state: &State) -> Vec<&EventLine> {
    if !operator_layout::applies(&state.view) || state.events.cursor.is_some() || !state.panels.events.filter.is_empty()
    {
        return Vec::new();
    }
    let mut lines = Vec::new();
    for incident in state.view.history.incidents.iter().filter(|incident| incident.ended.is_none()) {
        let begins = |line: &&EventLine| {
            let is_about_it = line.node.is_none_or(|node| incident.members.contains(&node));
            line.at == incident.began && line.milestone.is_some() && line.tone != Tone::Good && is_about_it
        };
        lines.extend(state.events.lines.iter().rev().take_while(|line| !line.is_from_journal).find(begins));
    }
    lines.sort_by_key(|line| line.serial);
    lines.dedup_by_key(|line| line.serial);
    lines
}

fn pinned_line(state: &State, theme: &Theme, event: &EventLine) -> Vec<Span> {
    let mut line = vec![span("* ", theme.style(Slot::Key))];
    line.extend(time_column(state, theme, event));
    line.push(span(event_text(state, event).to_owned(), tone_style(theme, event.tone)));
    line
}

/// Formats an event with its time and repeat count. The selected event also shows its cause.
fn event_lines(
    state: &State,
    theme: &Theme,
    event: &EventLine,
    is_selected: bool,
    columns: u16,
    rows: usize,
) -> Vec<Vec<Span>> {
    let muted = theme.style(Slot::Muted);
    let mut prefix = vec![selection_marker(state, theme, is_selected), spacer(1)];
    prefix.extend(time_column(state, theme, event));
    let mut lines = Vec::new();
    for text in wrap_event(state, event, columns, rows) {
        let mut line = std::mem::replace(&mut prefix, vec![spacer(2 + TIME_WIDTH + 1)]);
        line.push(span(text, tone_style(theme, event.tone)));
        lines.push(line);
    }
    if let Some(last) = lines.last_mut() {
        last.push(span(repeat_suffix(event), muted));
        if is_selected && let Some(cause) = &event.cause {
            last.push(span(format!("  because: {cause}"), muted));
        }
    }
    lines
}

/// Returns an event's time, padded to the start of the text column.
fn time_column(state: &State, theme: &Theme, event: &EventLine) -> [Span; 2] {
    let text = fit(&format_time(state, event), TIME_WIDTH, state.glyphs()).into_owned();
    let padding = spacer(TIME_WIDTH + 1 - width(&text));
    [span(text, theme.style(Slot::Muted)), padding]
}

/// Returns the frame's note about masking, the filter and the scroll position.
fn frame_note(state: &State, theme: &Theme) -> [Span; 3] {
    let muted = theme.style(Slot::Muted);
    let newest = state.events.newest();
    let note = match (state.events.cursor, newest) {
        (_, None) => span("nothing yet", muted),
        (None, Some(_)) => {
            let other = if state.panels.events.shows_all { "milestones only" } else { "all events" };
            span(format!("{} {other}", state.keymap.key_of(BrowseAction::AllEvents)), muted)
        }
        (Some(at), Some(_)) if newest_event(state) > Some(at.top) => {
            let newer = state.events.lines.iter().filter(|line| line.serial > at.top && shows_event(state, line));
            span(format!("{} newer  F follow", newer.count()), theme.style(Slot::Info))
        }
        (Some(_), Some(_)) => span("F follow", muted),
    };
    let filter = &state.panels.events.filter;
    let note = if filter.is_empty() {
        note
    } else {
        span(format!("/{}  Esc shows all", safe(filter)), theme.style(Slot::Info))
    };
    let hides_values = state.view.session.values_masked && state.panels.events.shows_all;
    let zone = if state.view.session.hosting == Hosting::Attached { "times in UTC  " } else { "" };
    [span(if hides_values { "values masked  " } else { "" }, muted), span(zone, muted), note]
}

/// Formats an event's time. Cluster time begins with the console, so it does not suit a journal's events.
pub(crate) fn format_time(state: &State, line: &EventLine) -> String {
    let is_dated = line.is_from_journal || state.view.session.hosting == Hosting::Attached;
    match line.unix_time {
        Some(at) if is_dated && at > UnixTime::ZERO => state.time_of_day(at),
        _ => clock(line.at),
    }
}

/// Formats the repeat count and duration of a merged line. Returns an empty string for a single
/// event.
fn repeat_suffix(line: &EventLine) -> String {
    match line.count {
        0 | 1 => String::new(),
        times if line.last_at > line.at => format!("  x{times} in {}", duration(line.last_at.since(line.at))),
        times => format!("  x{times}"),
    }
}

/// Wraps an event's text over at most `rows` rows. Commits, applies and repeated events get only one row.
fn wrap_event(state: &State, line: &EventLine, columns: u16, rows: usize) -> Vec<String> {
    let glyphs = state.glyphs();
    let text = glyphs.transliterate(event_text(state, line));
    let times = width(&repeat_suffix(line));
    if line.count > 1 || line.routine.is_some_and(Routine::is_normal_work) {
        return vec![truncate_at_word(&text, columns.saturating_sub(times), glyphs)];
    }
    wrap_to_rows(&text, columns, rows.min(MAX_EVENT_ROWS), glyphs)
}

/// Returns the serial number of the top line, chosen so that the selection fits within `rows`.
fn top_serial(state: &State, columns: u16, rows: u16) -> Option<u64> {
    let at = state.events.cursor?;
    let height =
        |serial| state.events.line(serial).map_or(1, |line| wrap_event(state, line, columns, MAX_EVENT_ROWS).len());
    let mut available = usize::from(rows).saturating_sub(height(at.selected));
    let mut top = at.selected;
    let newer = |than: u64| {
        let mut lines = state.events.lines.iter().skip_while(move |line| line.serial <= than);
        lines.find(|line| shows_event(state, line)).map(|line| line.serial)
    };
    while let Some(next) = newer(top).filter(|next| *next <= at.top && height(*next) <= available) {
        available -= height(next);
        top = next;
    }
    Some(top)
}

/// Switches between all events and milestones only.
pub(crate) fn toggle_all(state: &mut State) {
    state.panels.events.shows_all = !state.panels.events.shows_all;
    state.events.cursor = None;
}

/// Pins or unpins the selected event. If no event is selected, removes all pins. If there are no
/// pins either, pins the newest event.
pub(crate) fn toggle_pin(state: &mut State) {
    let newest = newest_event(state);
    let selected = state.events.cursor.map(|at| at.selected);
    let pins = &mut state.panels.events.pins;
    if selected.is_none() && !pins.is_empty() {
        pins.clear();
    } else if let Some(line) = selected.or(newest).and_then(|serial| state.events.line(serial)) {
        filters::toggle_pin(pins, line.clone(), |a, b| (a.at, &a.text) == (b.at, &b.text));
    }
}
