//! The timeline panel, which shows terms, leaders, members and writes in lanes along a time axis.
//!
//! Times are cluster time in microseconds, and are negative before the session began. The cursor is
//! always visible. Periods without data are left blank.

mod members;

use std::time::Duration;

use ratatui::buffer::Buffer;
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::Rect;

use super::events;
use crate::diagnosis;
use crate::model::EarlierEvent;
use crate::model::{ClusterEventKind, Hosting, TimelineSample, VerdictKind};
use crate::raft::{EventKind, NodeId, Term};
use crate::tui::action::TimelineAction;
use crate::tui::effect::Effect;
use crate::tui::elements::{Pane, Tone};
use crate::tui::event_log::{EventCursor, EventLine, event_time_us};
use crate::tui::glyphs::Glyphs;
use crate::tui::layout::split_rows;
use crate::tui::seek::Seek;
use crate::tui::state::{InputMode, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::update::{toast, warn};
use crate::tui::widgets::frame::{draw_popup, inset};
use crate::tui::widgets::text::{Span, span, tone_style, truncate_at_word, width};
use crate::tui::widgets::writer::LineWriter;
use crate::util::text::{safe, utc};
use crate::util::time::{ClusterDuration, ClusterTime, UnixTime};
use crate::util::units::{age, duration, exact_duration, or_dash, rate};

/// The zoom levels, each as a duration in microseconds and a label.
const SPANS: [(u64, &str); 6] = [
    (5_000_000, "5 s"),
    (15_000_000, "15 s"),
    (60_000_000, "1 min"),
    (300_000_000, "5 min"),
    (900_000_000, "15 min"),
    (3_600_000_000, "1 h"),
];

/// The maximum number of timeline marks. A further mark replaces the oldest.
pub(crate) const MARKS_MAX: usize = 20;

/// The number of cursor steps across the visible period.
const STEPS: i64 = 60;

/// The least and the greatest width of a lane's label.
const LABEL_WIDTH: u16 = 9;
const LABEL_WIDTH_MAX: u16 = 22;
/// The height of the axis, of the lanes that are always there, and of the line about the cursor.
const FIXED_HEIGHT: u16 = 8;
/// The maximum height of the marks lane.
const MARK_ROWS: u16 = 4;
/// The rows of the list that the marks leave alone.
const LIST_ROWS: u16 = 5;

/// The timeline state that persists while the timeline is closed.
#[derive(Clone, Debug, Default)]
pub struct TimelinePanel {
    /// The number and cluster time of each mark that the user has set.
    marks: Vec<(u64, i64)>,
}

impl TimelinePanel {
    pub(crate) fn marks(&self) -> &[(u64, i64)] {
        &self.marks
    }
}

/// The zoom level and cursor of the timeline, while it is open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeline {
    /// The zoom level, as an index into `SPANS`.
    pub span: usize,
    /// The time under the cursor, or `None` to follow the present.
    pub at_us: Option<i64>,
}

impl Timeline {
    /// Creates a timeline that is zoomed out just enough to show the whole session, but at most
    /// five minutes. If there are events from before the session, it shows five minutes.
    pub(crate) fn opened(now: ClusterTime, has_earlier_events: bool) -> Self {
        let is_too_short = |(us, _): &&(u64, &str)| *us < 300_000_000 && (has_earlier_events || *us < now.as_micros());
        Self { span: SPANS.iter().take_while(is_too_short).count(), at_us: None }
    }

    /// Returns the visible duration, in microseconds.
    pub(crate) fn span_us(&self) -> i64 {
        SPANS.get(self.span).map_or(60_000_000, |(us, _)| us.cast_signed())
    }

    /// Returns the start and end of the visible period. The period normally ends now. It moves back
    /// as needed to keep the cursor at least a quarter of the width from the left edge.
    pub(crate) fn window(&self, now: ClusterTime) -> (i64, i64) {
        let span_us = self.span_us();
        let now_us = now.as_signed_micros();
        let to_us = self.at_us.map_or(now_us, |at_us| now_us.min(at_us + span_us / 4 * 3));
        (to_us - span_us, to_us)
    }

    /// Moves the cursor by `by_us`. On reaching the present, the timeline follows live data again.
    pub(crate) fn move_cursor(&mut self, by_us: i64, now: ClusterTime, oldest_us: i64) {
        let now_us = now.as_signed_micros();
        let at_us = self.at_us.unwrap_or(now_us).saturating_add(by_us).max(oldest_us);
        self.at_us = (at_us < now_us).then_some(at_us);
    }
}

pub(crate) fn handle_action(state: &mut State, action: TimelineAction) -> Vec<Effect> {
    let now = state.view.now;
    let oldest_us = state.view.history.journals.events.first().map_or(0, position_us);
    let InputMode::Timeline(timeline) = &mut state.mode else { return Vec::new() };
    let span_us = timeline.span_us();
    match action {
        TimelineAction::Earlier => timeline.move_cursor(-span_us / STEPS, now, oldest_us),
        TimelineAction::Later => timeline.move_cursor(span_us / STEPS, now, oldest_us),
        TimelineAction::PageEarlier => timeline.move_cursor(-span_us / 2, now, oldest_us),
        TimelineAction::PageLater => timeline.move_cursor(span_us / 2, now, oldest_us),
        TimelineAction::ZoomIn => timeline.span = timeline.span.saturating_sub(1),
        TimelineAction::ZoomOut => timeline.span = (timeline.span + 1).min(SPANS.len() - 1),
        TimelineAction::Now => timeline.at_us = None,
        TimelineAction::Past => return replay_at_cursor(state),
        TimelineAction::Mark => mark(state),
        TimelineAction::Events => show_events(state),
        TimelineAction::Close => state.mode = InputMode::Browse,
    }
    Vec::new()
}

/// Replays the main screen at the time under the cursor.
fn replay_at_cursor(state: &mut State) -> Vec<Effect> {
    let InputMode::Timeline(Timeline { at_us, .. }) = state.mode else { return Vec::new() };
    let Some(at_us) = at_us else {
        return warn(state, "choose a moment first: ← goes back");
    };
    let Ok(at_us) = u64::try_from(at_us) else {
        return warn(state, "only events are available from before this console attached");
    };
    state.mode = InputMode::Browse;
    vec![Effect::Replay(Seek::At(ClusterTime::from_micros(at_us)))]
}

/// Adds a mark at the time under the cursor.
fn mark(state: &mut State) {
    let InputMode::Timeline(Timeline { at_us, .. }) = state.mode else { return };
    let at_us = at_us.unwrap_or_else(|| state.view.now.as_signed_micros());
    if state.panels.timeline.marks.len() == MARKS_MAX {
        state.panels.timeline.marks.remove(0);
    }
    state.panels.timeline.marks.push((state.panels.timeline.marks.last().map_or(1, |(number, _)| number + 1), at_us));
    let when = if at_us < 0 {
        String::from("before attaching")
    } else {
        state.time_of(ClusterTime::from_micros(at_us.cast_unsigned()))
    };
    toast(state, Tone::Info, format!("marked: {when}"));
}

/// Returns to the main screen, and selects the last event at or before the cursor.
fn show_events(state: &mut State) {
    let InputMode::Timeline(Timeline { at_us, .. }) = state.mode else { return };
    state.mode = InputMode::Browse;
    state.layout.set_focus(Pane::Events);
    let newest = at_us.and_then(|at_us| state.events.lines.iter().rev().find(|line| event_time_us(line) <= at_us));
    if newest.is_some_and(|line| line.milestone.is_none()) {
        state.panels.events.show_all(true);
    }
    state.events.cursor = newest.map(|line| EventCursor { top: line.serial, selected: line.serial });
}

pub(crate) fn open(state: &mut State) {
    let has_earlier_events = !state.view.history.journals.events.is_empty();
    state.mode = InputMode::Timeline(Timeline::opened(state.view.now, has_earlier_events));
}

/// Adjacent columns that have the same value in one lane (row) of the timeline.
#[derive(Clone, PartialEq)]
struct Segment {
    /// The label drawn at the start of the segment, if it fits.
    word: String,
    /// The symbol that fills the rest of the segment.
    symbol: &'static str,
    slot: Slot,
}

/// The cluster's state during the period of one column.
#[derive(Clone, Default)]
struct Sample {
    moment: Option<TimelineSample>,
    term: Option<Term>,
    leader: Option<NodeId>,
}

/// A label attached to a point in time.
struct Note {
    from_us: i64,
    text: String,
    slot: Slot,
}

/// A note with its row and starting column in a lane.
struct PlacedNote {
    row: u16,
    begins: u16,
    parts: [(String, Slot); 2],
}

/// The time scale and styles shared by all lanes (rows) of the timeline.
struct Lanes<'a> {
    state: &'a State,
    theme: &'a Theme,
    glyphs: &'static Glyphs,
    from_us: i64,
    to_us: i64,
    label_width: u16,
    columns: u16,
}

pub(crate) fn draw(state: &State, timeline: &Timeline, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let muted = theme.style(Slot::Muted);
    let (mut from_us, mut to_us) = timeline.window(state.view.now);
    if from_us < 0 && state.view.history.journals.events.is_empty() {
        // Nothing is known of the time before the session, so give it no space.
        (from_us, to_us) = (0, timeline.span_us().min(state.view.now.as_signed_micros()).max(1));
    }
    let is_whole = to_us - from_us < timeline.span_us();
    let span_name = SPANS.get(timeline.span).filter(|_| !is_whole).map_or("whole session", |(_, name)| *name);
    let note = [span(format!("{span_name}  + - zoom"), muted)];
    let inner = draw_popup(state, theme, "Timeline", &note, area, buf);
    let content_area = inset(inner);
    let rows = members::rows(&state.view, content_area.height.saturating_sub(FIXED_HEIGHT).max(1));
    let label_width = rows.iter().map(|row| width(&row.label) + 1).fold(LABEL_WIDTH, u16::max).min(LABEL_WIDTH_MAX);
    let columns = content_area.width.saturating_sub(label_width);
    if columns == 0 || content_area.height == 0 {
        return;
    }
    let glyphs = state.glyphs();
    let lanes = Lanes { state, theme, glyphs, from_us, to_us, label_width, columns };
    let cells = lanes.cells();
    lanes.axis(content_area, buf);
    let mut row = 1;
    let mut lane = |word: &str, rows: u16, buf: &mut Buffer| {
        LineWriter::new(buf, content_area, row, state).field(&[span(word.to_owned(), muted)], label_width - 1);
        let popup_area =
            Rect { x: content_area.x + label_width, y: content_area.y + row, width: columns, height: rows };
        row += rows;
        popup_area.intersection(content_area)
    };
    lanes.draw_segments(cells.iter().map(|cell| lanes.term(cell)), lane("term", 1, buf), buf);
    lanes.draw_segments(cells.iter().map(|cell| lanes.leader(cell)), lane("leader", 1, buf), buf);
    for members in &rows {
        lanes.draw_segments(lanes.states(members, &cells).into_iter(), lane(&members.label, 1, buf), buf);
    }
    let per_second = |cell: &Sample| cell.moment.as_ref()?.per_second.map(f64::from);
    lanes.levels(&cells, per_second, lane("writes/s", 1, buf), buf);
    let p99_us = |cell: &Sample| cell.moment.as_ref()?.latency.p99.map(|p99| p99.as_micros() as f64);
    lanes.levels(&cells, p99_us, lane("p99", 1, buf), buf);
    lanes.draw_segments(cells.iter().map(|cell| lanes.verdict(cell)), lane("verdict", 1, buf), buf);
    let spare_rows = content_area.height.saturating_sub(FIXED_HEIGHT + LIST_ROWS + rows.len() as u16);
    let marks = lanes.placed(&lanes.marks(), spare_rows.clamp(1, MARK_ROWS));
    lanes.notes(&marks, lane("marks", marks.iter().map(|placed| placed.row + 1).max().unwrap_or(1), buf), buf);
    let at_us = timeline.at_us.unwrap_or(to_us).clamp(from_us, to_us);
    let column = lanes.column(at_us.min(to_us - 1)).unwrap_or(columns - 1);
    if timeline.at_us.is_some() {
        let line = Rect {
            x: content_area.x + label_width + column,
            y: content_area.y,
            width: 1,
            height: row.min(content_area.height),
        };
        buf.set_style(line.intersection(buf.area), theme.style(Slot::Selection));
        LineWriter::new(buf, line, 0, state).write(glyphs.below, theme.style(Slot::Key));
    }
    let [_, below] = split_rows(content_area, [Length(row.min(content_area.height)), Fill(1)]);
    let cell = cells.get(usize::from(column)).map(|cell| lanes.during(cell, at_us, at_us));
    lanes.moment(at_us, cell.as_ref(), timeline.at_us.is_none(), below, buf);
}

impl Lanes<'_> {
    /// Returns the column for a time, or `None` if the time is out of view.
    fn column(&self, at_us: i64) -> Option<u16> {
        let span_us = (self.to_us - self.from_us).max(1);
        let into_us = at_us.checked_sub(self.from_us).filter(|us| (0..span_us).contains(us))?;
        u16::try_from(i128::from(into_us) * i128::from(self.columns) / i128::from(span_us)).ok()
    }

    /// Returns the first and last column that show the time from `from_us` to `to_us`, or `None` if
    /// that time is out of view.
    fn range(&self, from_us: i64, to_us: i64) -> Option<(u16, u16)> {
        if to_us < self.from_us || from_us >= self.to_us {
            return None;
        }
        let first = self.column(from_us.max(self.from_us))?;
        Some((first, self.column(to_us.clamp(from_us.max(self.from_us), self.to_us - 1))?))
    }

    /// Returns the cluster's state for each column.
    fn cells(&self) -> Vec<Sample> {
        let past = &self.state.view.history;
        let mut cells = vec![Sample::default(); usize::from(self.columns)];
        self.before(&mut cells);
        let mut moments = past.samples.iter().chain(&past.current_sample).peekable();
        while let Some(moment) = moments.next() {
            let next = moments.peek().map_or(self.state.view.now + ClusterDuration::from_micros(1), |next| next.at);
            // Extend each sample up to the next, but by at most three seconds, so that unobserved
            // periods stay blank.
            let end_us = next.min(moment.at + ClusterDuration::from_secs(3)).as_signed_micros() - 1;
            let Some((first, last)) = self.range(moment.at.as_signed_micros(), end_us) else { continue };
            for cell in cells.iter_mut().take(usize::from(last) + 1).skip(usize::from(first)) {
                let joined = cell.moment.take().map_or_else(|| *moment, |before| before.merge(moment));
                cell.moment = Some(joined);
            }
        }
        let start_us = |column: i64| self.from_us + (self.to_us - self.from_us) * column / i64::from(self.columns);
        for (column, cell) in (0..).zip(&mut cells) {
            *cell = self.during(cell, start_us(column), start_us(column + 1));
        }
        cells
    }

    /// Narrows `cell` to the time from `from_us` to `to_us`.
    fn during(&self, cell: &Sample, from_us: i64, to_us: i64) -> Sample {
        let Some(moment) = cell.moment else { return cell.clone() };
        let [from, to] = [from_us, to_us].map(|us| ClusterTime::from_micros(us.max(0).cast_unsigned()));
        let moment = diagnosis::state_during(&self.state.view, moment, from, to);
        Sample { moment: Some(moment), term: moment.term, leader: moment.leader }
    }

    /// Fills in the terms and leaders from before this session, using the nodes' journals.
    fn before(&self, cells: &mut [Sample]) {
        let mut term = None;
        let mut leader = None;
        let mut events = self.state.view.history.journals.events.iter().peekable();
        while let Some(event) = events.next() {
            if let ClusterEventKind::Node { node, event } = &event.event.kind {
                term = term.max(Some(event.term));
                match &event.kind {
                    EventKind::BecameLeader => leader = Some(*node),
                    EventKind::SteppedDown { .. } | EventKind::Started { .. } if leader == Some(*node) => leader = None,
                    _ => {}
                }
            }
            if event.is_last && node_of(&event.event.kind) == leader {
                leader = None;
            }
            let from_us = position_us(event);
            let to_us = events.peek().map_or(0, |next| position_us(next));
            let Some((first, last)) = self.range(from_us, (to_us - 1).max(from_us)) else { continue };
            for cell in cells.iter_mut().take(usize::from(last) + 1).skip(usize::from(first)) {
                cell.term = term;
                cell.leader = leader;
            }
        }
    }

    fn term(&self, cell: &Sample) -> Option<Segment> {
        let word = format!("t{}", cell.term?);
        Some(Segment { word, symbol: self.glyphs.horizontal, slot: Slot::Text })
    }

    fn leader(&self, cell: &Sample) -> Option<Segment> {
        cell.term?;
        let missing = Segment { word: String::from("none"), symbol: self.glyphs.missing, slot: Slot::Warn };
        let led =
            |leader: NodeId| Segment { word: leader.to_string(), symbol: self.glyphs.horizontal, slot: Slot::Leader };
        Some(cell.leader.map_or(missing, led))
    }

    fn verdict(&self, cell: &Sample) -> Option<Segment> {
        let (word, symbol, slot) = match cell.moment.as_ref()?.writes {
            VerdictKind::Ok => ("ok", self.glyphs.horizontal, Slot::Ok),
            VerdictKind::Idle => ("idle", self.glyphs.missing, Slot::Muted),
            VerdictKind::Slow if cell.leader.is_none() => ("wait", "~", Slot::Warn),
            VerdictKind::Slow => ("slow", "~", Slot::Warn),
            VerdictKind::Stalled => ("STALLED", self.glyphs.levels[7], Slot::Bad),
            VerdictKind::Unknown => ("unknown", "?", Slot::Unknown),
        };
        Some(Segment { word: word.into(), symbol, slot })
    }

    /// Draws a lane as runs of equal values, each starting with its label.
    fn draw_segments(&self, cells: impl Iterator<Item = Option<Segment>>, area: Rect, buf: &mut Buffer) {
        let mut runs: Vec<(Option<Segment>, usize)> = Vec::new();
        for cell in cells {
            match runs.last_mut() {
                Some((same, count)) if *same == cell => *count += 1,
                _ => runs.push((cell, 1)),
            }
        }
        let mut writer = LineWriter::new(buf, area, 0, self.state);
        let last = runs.len().saturating_sub(1);
        let mut unwritten: Option<Segment> = None;
        for (at, (segment, mut count)) in runs.into_iter().enumerate() {
            let Some(segment) = segment else {
                writer.skip(u16::try_from(count).unwrap_or(u16::MAX));
                continue;
            };
            // The label of a short segment follows it, if the next one has none.
            if let Some(short) = unwritten.take()
                && segment.word.is_empty()
                && usize::from(width(&short.word)) < count
            {
                writer.write(&short.word, self.theme.style(short.slot));
                count -= usize::from(width(&short.word));
            }

            let Segment { word, symbol, slot } = &segment;
            let used = usize::from(width(word));
            // A space separates each segment that has a label from the next.
            let gap = if at == last || word.is_empty() { symbol } else { " " };
            if used < count {
                writer.write(&format!("{word}{}{gap}", symbol.repeat(count - used - 1)), self.theme.style(*slot));
            } else {
                writer.write(&symbol.repeat(count), self.theme.style(*slot));
                unwritten = Some(segment);
            }
        }
    }

    /// Draws a lane as a bar chart, scaled to the largest visible value.
    fn levels(&self, cells: &[Sample], value: impl Fn(&Sample) -> Option<f64>, area: Rect, buf: &mut Buffer) {
        let max = cells.iter().filter_map(&value).fold(0.0, f64::max);
        let mut writer = LineWriter::new(buf, area, 0, self.state);
        for cell in cells {
            let symbol = match value(cell) {
                None => " ",
                Some(value) if value <= 0.0 => self.glyphs.missing,
                Some(value) => self.glyphs.level(value / max),
            };
            writer.write(symbol, self.theme.style(Slot::Info));
        }
    }

    /// Positions notes in a lane of the timeline. Overlapping notes are stacked in up to `rows`
    /// rows. Notes that still do not fit are omitted.
    fn placed(&self, notes: &[Note], rows: u16) -> Vec<PlacedNote> {
        let mut ends = vec![0; usize::from(rows)];
        let mut placed = Vec::new();
        for note in notes {
            let Some(first) = self.column(note.from_us) else { continue };
            let (extent, text) = (String::from("^"), safe(&note.text));
            // Near the right edge, put the text to the left of its marker.
            let is_before = first + width(&extent) + width(&text) > self.columns && first > width(&text);
            let begins = if is_before { first - width(&text) } else { first };
            let Some(row) = ends.iter().position(|end| *end <= begins) else { continue };
            ends[row] = begins + width(&extent) + width(&text) + 1;
            let extent = (extent, note.slot);
            let text = (text, Slot::Muted);
            let parts = if is_before { [text, extent] } else { [extent, text] };
            placed.push(PlacedNote { row: u16::try_from(row).unwrap_or(u16::MAX), begins, parts });
        }
        placed
    }

    fn notes(&self, notes: &[PlacedNote], area: Rect, buf: &mut Buffer) {
        for PlacedNote { row, begins, parts } in notes {
            let mut writer = LineWriter::new(buf, area, *row, self.state);
            writer.skip(*begins);
            for (text, slot) in parts {
                writer.write(text, self.theme.style(*slot));
            }
        }
    }

    /// Returns notes for the user's marks and for write outages.
    fn marks(&self) -> Vec<Note> {
        let marked = self.state.panels.timeline.marks().iter().map(|(number, at_us)| Note {
            from_us: *at_us,
            text: format!("m{number}"),
            slot: Slot::Key,
        });
        let stopped = self.state.view.history.interruptions.iter().map(|one| {
            let text = match &one.logged {
                Some(logged) => crate::model::narrate::describe_leaderless(logged.at_least),
                None => format!("waited {}", one.length(self.state.view.now)),
            };
            let from_us = one.began.as_signed_micros();
            Note { from_us, text, slot: Slot::Bad }
        });
        let mut notes: Vec<_> = marked.chain(stopped).collect();
        notes.sort_by_key(|note| note.from_us);
        notes
    }

    fn unix_time(&self, at_us: i64) -> Option<UnixTime> {
        let view = &self.state.view;
        match u64::try_from(at_us) {
            Ok(at_us) => view.unix_time_at(ClusterTime::from_micros(at_us)),
            Err(_) => view.unix_time_at(ClusterTime::ZERO)?.checked_sub(Duration::from_micros(at_us.unsigned_abs())),
        }
    }

    /// Draws the time axis: with the time of day if attached, and else relative to the present.
    fn axis(&self, content_area: Rect, buf: &mut Buffer) {
        let muted = self.theme.style(Slot::Muted);
        let now_us = self.state.view.now.as_signed_micros();
        let parts = if self.columns >= 60 { 5 } else { 2 };
        for part in 0..=parts {
            let at_us = self.from_us + (self.to_us - self.from_us) / parts * part;
            let ago_us = (now_us - at_us).max(0).cast_unsigned();
            let text = if ago_us < 1_000 {
                String::from("now")
            } else if self.state.view.session.hosting == Hosting::Attached
                && let Some(at) = self.unix_time(at_us)
            {
                self.state.time_of_day(at)
            } else if ago_us < 10_000_000 && !ago_us.is_multiple_of(1_000_000) {
                format!("-{}", age(ago_us))
            } else {
                format!("-{}", exact_duration(ago_us / 1_000_000 * 1_000_000))
            };
            let column = self.label_width + self.column(at_us.min(self.to_us - 1)).unwrap_or(self.columns);
            let column = if part == parts { column.saturating_sub(width(&text) - 1) } else { column };
            LineWriter::new(buf, content_area, 0, self.state).skip(column).write(&text, muted);
        }
    }

    /// Draws the cluster's state at the cursor, and the events up to that time, newest first.
    fn moment(&self, at_us: i64, cell: Option<&Sample>, is_now: bool, area: Rect, buf: &mut Buffer) {
        let muted = self.theme.style(Slot::Muted);
        let text = self.theme.style(Slot::Text);
        let when = match u64::try_from(at_us) {
            Ok(at_us) => self.state.time_of(ClusterTime::from_micros(at_us)),
            Err(_) => format!("{} before attaching", duration(at_us.unsigned_abs())),
        };
        let now_us = self.state.view.now.as_signed_micros();
        let unix_time = self.unix_time(at_us);
        let mut line: Vec<Span> =
            vec![span(if is_now { String::from("now") } else { when }, self.theme.style(Slot::Key))];
        line.extend(unix_time.map(|at| span(format!("  {}", utc(at.since_start())), muted)));
        if let Some(cell) = cell.filter(|cell| cell.term.is_some()) {
            let leads = cell.leader.map_or_else(|| String::from("no leader"), |leader| format!("{leader} leads"));
            line.push(span(format!("  {leads} term {}", or_dash(cell.term)), text));
        }
        if let Some(moment) = cell.and_then(|cell| cell.moment.as_ref()) {
            let written = moment.per_second.filter(|per_second| *per_second > 0.0);
            let written = written.map_or_else(String::new, |per_second| format!(" {}/s", rate(per_second)));
            let p99 = moment.latency.p99.map_or_else(String::new, |us| format!(" p99 {}", duration(us)));
            let waits = moment.writes == VerdictKind::Slow && moment.leader.is_none();
            line.push(span(
                format!("  writes {}{written}{p99}", if waits { "wait" } else { moment.writes.name() }),
                text,
            ));
        }
        LineWriter::new(buf, area, 0, self.state).spans(&line);
        let is_shown = |line: &EventLine| line.milestone.is_some() || self.state.panels.events.shows_all();
        let by_then = |line: &&EventLine| is_shown(line) && (is_now || event_time_us(line) <= at_us.min(now_us));
        let mut lines: Vec<_> = self.state.events.lines.iter().filter(by_then).collect();
        lines.sort_by_key(|line| event_time_us(line));
        for (row, line) in (1..area.height).zip(lines.into_iter().rev()) {
            let mut writer = LineWriter::new(buf, area, row, self.state);
            writer.field(&[span(events::format_time(self.state, line), muted)], LABEL_WIDTH).skip(1);
            let text = truncate_at_word(
                &self.glyphs.transliterate(events::event_text(self.state, line)),
                writer.remaining(),
                self.glyphs,
            );
            writer.write(&text, tone_style(self.theme, line.tone));
        }
    }
}

const fn node_of(what: &ClusterEventKind) -> Option<NodeId> {
    match what {
        ClusterEventKind::Node { node, .. }
        | ClusterEventKind::RunState { node, .. }
        | ClusterEventKind::Note { node, .. }
        | ClusterEventKind::ShuttingDown { node }
        | ClusterEventKind::RunEnded { node, .. } => Some(*node),
        _ => None,
    }
}

/// Returns the place of a journal event on the timeline, which is negative.
fn position_us(event: &EarlierEvent) -> i64 {
    -event.distance().as_micros().cast_signed()
}
