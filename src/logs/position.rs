//! Follows the time while a file is read, also through the lines that are otherwise ignored.

use super::entry::Entry;
use super::timestamp::{self, Timestamp};
use super::window::{Side, Window};

#[derive(Default)]
pub(super) struct Position {
    /// Where in the window the last line with a time is.
    pub side: Side,
    /// The time of that line.
    pub last: Option<Timestamp>,
    /// The latest time up to the end of the window.
    end: Option<Timestamp>,
    /// The time field of the last ignored line, or nothing. Parsing them all would take a tenth longer.
    unparsed: String,
}

impl Position {
    /// Moves to a line, and returns its time.
    pub(super) fn advance(&mut self, entry: &Entry<'_>, window: &mut Window) -> Option<Timestamp> {
        let time = entry.time();
        // In a banner, a line may end with the time of the build.
        if let Some(time) = time
            && (entry.level.is_some() || entry.message.len() > "UTC".len())
        {
            self.unparsed.clear();
            self.side = window.place(time);
            self.include(time);
        } else {
            self.catch_up();
        }
        time
    }

    /// Moves past a line whose time is not needed yet.
    pub(super) fn skip(&mut self, entry: &Entry<'_>, window: &mut Window) {
        match entry.only_time_field() {
            Some(field) if self.end.is_some() && !window.has_bounds() => field.clone_into(&mut self.unparsed),
            _ => _ = self.advance(entry, window),
        }
    }

    pub(super) fn end(mut self) -> Option<Timestamp> {
        self.catch_up();
        self.end
    }

    fn catch_up(&mut self) {
        if let Some(time) = timestamp::of_field(&self.unparsed) {
            self.include(time);
        }
        self.unparsed.clear();
    }

    fn include(&mut self, time: Timestamp) {
        // A time without a year would be out of order among those with one.
        if self.side == Side::After || (!time.has_year && self.end.is_some_and(|end| end.has_year)) {
            return;
        }
        self.last = Some(time);
        if self.end.is_none_or(|end| end.is_before(time)) {
            self.end = Some(time);
        }
    }
}
