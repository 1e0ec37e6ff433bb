//! The lines of the Events pane.

use std::collections::VecDeque;
use std::sync::Arc;

use super::elements::Tone;
use crate::model::JournalHistory;
use crate::model::narrate::ElectionRetry;
use crate::raft::{NodeId, Term};
use crate::util::time::{ClusterDuration, ClusterTime, UnixTime};

/// How many events are kept.
pub(crate) const MAX_EVENTS: usize = 4000;

/// A line of the events pane. All of its text is sanitized.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventLine {
    /// The line's sequence number.
    pub serial: u64,
    /// If `is_from_journal` is set, the time counts backward from the session's start.
    pub at: ClusterTime,
    /// The local wall-clock time, if known.
    pub unix_time: Option<UnixTime>,
    /// Whether the event predates this session and was read from a node's journal.
    pub is_from_journal: bool,
    /// Whether the line is a command with its answer.
    pub is_command: bool,
    /// The time of the last event merged into this line.
    pub last_at: ClusterTime,
    pub node: Option<NodeId>,
    pub text: String,
    /// A plain-language version of `text`, if the event is a milestone.
    pub milestone: Option<String>,
    /// The cause of the event, if known.
    pub cause: Option<String>,
    pub tone: Tone,
    /// The kind of recurring event, if this line can be merged with similar ones.
    pub routine: Option<Routine>,
    /// The number of events merged into this line.
    pub count: u64,
}

impl EventLine {
    /// Creates a line for the answer to an operation. Both texts must be sanitized.
    pub(crate) fn answer(
        at: ClusterTime,
        unix_time: Option<UnixTime>,
        command: &str,
        result: Option<&str>,
        tone: Tone,
        is_milestone: bool,
    ) -> Self {
        let result = result.map_or_default(|result| format!(": {result}"));
        let text = format!("$ {command}{result}");

        // A write is clear without its verb.
        let summary = command.strip_prefix("submit ").unwrap_or(command);
        Self {
            milestone: is_milestone.then(|| format!("you: {summary}{result}")),
            is_command: true,
            ..Self::remark(at, unix_time, text, tone)
        }
    }

    /// Creates a line in which the console itself remarks on something. `text` must be sanitized.
    pub(crate) const fn remark(at: ClusterTime, unix_time: Option<UnixTime>, text: String, tone: Tone) -> Self {
        Self {
            milestone: None,
            is_command: false,
            serial: 0,
            at,
            unix_time,
            is_from_journal: false,
            last_at: at,
            node: None,
            text,
            cause: None,
            tone,
            routine: None,
            count: 1,
        }
    }
}

/// A kind of recurring event, whose repetitions are merged into one line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Routine {
    Committed,
    Applied,
    /// An unsuccessful election attempt in the given term.
    FailedElection(ElectionRetry, Term),
}

impl Routine {
    /// Returns whether the event is part of normal operation.
    pub(crate) const fn is_normal_work(self) -> bool {
        matches!(self, Self::Committed | Self::Applied)
    }
}

/// Commits or applies that are closer together than this are merged, so that a load does not
/// bury other events.
const MERGE_WINDOW: ClusterDuration = ClusterDuration::from_millis(300);

/// Failed election attempts that are closer together than this are merged into one line. They
/// repeat after each election timeout.
const ELECTION_MERGE_WINDOW: ClusterDuration = ClusterDuration::from_secs(1);

/// How many recent lines to search for one into which a new event can be merged. This is enough for
/// a few lines per node.
const MERGE_LOOKBACK: usize = 32;

/// A bounded log of events that drops its oldest lines.
#[derive(Clone, Debug, Default)]
pub struct EventLog {
    /// The lines, the oldest first.
    pub lines: VecDeque<EventLine>,
    /// The serial number of the next line.
    pub next_serial: u64,
    /// The scroll position and selection, or `None` to follow the newest events.
    pub cursor: Option<EventCursor>,
    /// The journal events from before this session that `lines` already includes.
    pub journal: Arc<JournalHistory>,
    /// Disables the size limit. A replay sets this, because its recording is already bounded.
    pub keeps_all: bool,
}

/// A position in the event log that stays fixed as new events arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventCursor {
    /// Serial number of the top line.
    pub top: u64,
    /// Serial number of the selected line.
    pub selected: u64,
}

impl EventLog {
    /// Appends a line and assigns its serial number.
    ///
    /// A recurring event is merged into a recent line of the same kind, unless a non-recurring
    /// event came in between.
    pub(crate) fn push(&mut self, line: EventLine) {
        if let Some(routine) = line.routine {
            let within = if routine.is_normal_work() { MERGE_WINDOW } else { ELECTION_MERGE_WINDOW };
            let joins = |earlier: &&mut EventLine| {
                earlier.routine == line.routine && earlier.node == line.node && line.at.since(earlier.last_at) < within
            };
            let passes = |earlier: &&mut EventLine| {
                earlier.routine.is_some_and(|earlier| earlier.is_normal_work() || !routine.is_normal_work())
            };
            let max = if routine.is_normal_work() { 2 } else { MERGE_LOOKBACK };
            let recent = self.lines.iter_mut().rev().take_while(passes).take(max);
            if let Some(earlier) = recent.into_iter().find(joins) {
                earlier.count += 1;
                earlier.last_at = line.at;
                // When commit or apply events are merged, the line shows the latest one. Any other
                // merged line keeps the text and time of its first event, so that the lines stay in
                // order.
                if routine.is_normal_work() {
                    *earlier = EventLine { serial: earlier.serial, count: earlier.count, ..line };
                }
                return;
            }
        }
        self.lines.push_back(EventLine { serial: self.next_serial, ..line });
        self.next_serial += 1;
        if self.lines.len() > MAX_EVENTS && !self.keeps_all {
            // Prefer to drop a line that is not a milestone. Otherwise a long-running load would
            // push all milestones out of the log.
            let oldest = self.lines.iter().take(MAX_EVENTS / 2).position(|line| line.milestone.is_none());
            self.lines.remove(oldest.unwrap_or(0));
        }
        if let (Some(at), Some(oldest)) = (self.cursor.as_mut(), self.lines.front()) {
            at.top = at.top.max(oldest.serial);
            at.selected = at.selected.max(oldest.serial);
        }
    }

    /// Adds a line that may be dated before the newest ones. Returns its serial number, from which on
    /// those of the other lines have risen by one.
    pub(crate) fn insert_by_time(&mut self, line: EventLine) -> u64 {
        self.push(line);
        let mut position = self.lines.len() - 1;
        while position > 0 && event_time_us(&self.lines[position - 1]) > event_time_us(&self.lines[position]) {
            self.lines.swap(position - 1, position);
            self.lines[position - 1].serial = self.lines[position].serial;
            self.lines[position].serial += 1;
            position -= 1;
        }
        let serial = self.lines[position].serial;
        if let Some(at) = &mut self.cursor {
            at.top += u64::from(at.top >= serial);
            at.selected += u64::from(at.selected >= serial);
        }
        serial
    }

    /// Replaces the lines from before this session with `earlier`, which is sorted oldest first.
    /// All lines are then renumbered. Returns how far the serial numbers of this session's lines
    /// have moved.
    pub(crate) fn replace_journal_lines(&mut self, earlier: Vec<EventLine>) -> i64 {
        let known = self.lines.iter().take_while(|line| line.is_from_journal).count();
        let first = self.lines.get(known).map_or(self.next_serial, |line| line.serial);
        self.lines.drain(..known);
        let available = MAX_EVENTS.saturating_sub(self.lines.len());
        for line in earlier.into_iter().rev().take(available) {
            self.lines.push_front(line);
        }
        let now = self.lines.iter().take_while(|line| line.is_from_journal).count() as u64;
        let moved = now.cast_signed() - first.cast_signed();
        for (serial, line) in (0..).zip(&mut self.lines) {
            line.serial = serial;
        }
        self.next_serial = self.lines.len() as u64;
        if let Some(at) = &mut self.cursor {
            at.top = at.top.saturating_add_signed(moved);
            at.selected = at.selected.saturating_add_signed(moved);
        }
        moved
    }

    /// Serial number of the newest line.
    pub(crate) fn newest(&self) -> Option<u64> {
        self.lines.back().map(|line| line.serial)
    }

    /// Returns the line with this serial number.
    pub(crate) fn line(&self, serial: u64) -> Option<&EventLine> {
        // Use a binary search, because rewinding a simulation leaves gaps in the serial numbers.
        self.lines.get(self.lines.binary_search_by_key(&serial, |line| line.serial).ok()?)
    }
}

/// Returns an event's cluster time, which is negative for events before this session.
pub(crate) fn event_time_us(line: &EventLine) -> i64 {
    if line.is_from_journal { -line.at.as_signed_micros() } else { line.at.as_signed_micros() }
}
