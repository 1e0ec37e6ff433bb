//! Follows the time through the lines of one program in a file.

use super::entry::Entry;
use super::event::{DAY, SECOND};
use super::timestamp::Timestamp;
use super::window::{Side, Window};

/// How a collector's clock differs from the server's.
///
/// A journal prints its prefix in local time, without a zone or a year. Most lines also have the server's
/// own time, which shows the difference. It is then applied to the lines that have only the prefix.
#[derive(Clone, Copy)]
pub(super) struct Zone {
    offset: i64,
    /// The server's time in the line that showed it.
    sample: Timestamp,
}

impl Zone {
    fn between(collector: Timestamp, server: Timestamp) -> Option<Self> {
        let mut zone = Self { offset: 0, sample: server };
        let mut local = collector;
        if !server.has_year || !zone.convert(&mut local) {
            return None;
        }
        zone.offset = server.zone_offset_from(local);
        (zone.offset.abs() < DAY).then_some(zone)
    }

    /// Moves a time to the server's clock, if it lacks a part that the server's times have.
    pub(super) fn convert(self, time: &mut Timestamp) -> bool {
        if time.has_year && (time.has_zone || !self.sample.has_zone) {
            return false;
        }
        if !time.has_year {
            time.assume_year(self.sample.us + 183 * DAY);
        }
        *time = Timestamp { us: time.us + self.offset, has_year: true, has_zone: self.sample.has_zone, ..*time };
        true
    }
}

#[derive(Clone, Copy, Default)]
pub(super) struct Position {
    /// Where in the window the last line with a time is.
    pub side: Side,
    /// The time of that line.
    pub last: Option<Timestamp>,
    pub zone: Option<Zone>,
}

pub(super) fn written_at(entry: &Entry<'_>) -> Option<Timestamp> {
    // In a banner, a line may end with the time of the build.
    if entry.level.is_none() && entry.message.len() <= "UTC".len() { None } else { entry.time() }
}

impl Position {
    /// Moves to a line that was `written_at` this time, and returns it on the server's clock. A program that
    /// has no time of its own, such as systemd, is dated by `nearby`, the zone of the server's latest line.
    pub(super) fn advance(
        &mut self,
        entry: &Entry<'_>,
        mut time: Timestamp,
        nearby: Option<Zone>,
        window: &mut Window,
    ) -> Timestamp {
        let collector = entry.outer_time().unwrap_or(time);
        match (self.zone, Zone::between(collector, time)) {
            (Some(known), _) if known.sample.has_zone && !time.has_zone => {
                time = collector;
                known.convert(&mut time);
            }
            (_, Some(zone)) if entry.level.is_some() => self.zone = Some(zone),
            (Some(known), _) => _ = known.convert(&mut time),
            (None, _) => _ = nearby.map(|zone| zone.convert(&mut time)),
        }
        // A journal has whole seconds, which can put a banner before the shutdown that it follows.
        if let Some(last) = self.last
            && !time.has_fraction
            && (time.us..time.us + SECOND).contains(&last.us)
        {
            time.us = last.us;
        }
        self.side = window.place(time);
        if self.side != Side::After {
            self.last = Some(time);
        }
        time
    }
}
