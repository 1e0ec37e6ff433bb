//! Parses the `--at` of `replay` and `export`: a position in a recording, or a clock time.

use crate::model::values::{self, ValueError};
use crate::tui::seek::Seek;
use crate::util::clock_time::ClockTime;
use crate::util::time::ClusterTime;

/// The possible meanings of `--at`. `03:12` has both.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    pub(super) position: Option<Seek>,
    pub(super) clock: Option<ClockTime>,
}

impl Moment {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        match (parse_position(text), ClockTime::parse(text)) {
            (Err(error), None) => {
                Err(format!("{error}; or write a clock time, as in 03:12:45 or 2026-03-01T03:12+01:00"))
            }
            (position, clock) => Ok(Self { position: position.ok(), clock }),
        }
    }
}

/// Parses a position in a recording. A plain duration is an offset from the start of the recording,
/// while a timestamp such as `00:01.230` is in cluster time. The two time scales differ if the
/// cluster's clock was slowed down or stopped.
pub(super) fn parse_position(text: &str) -> Result<Seek, ValueError> {
    if text.eq_ignore_ascii_case("end") {
        return Ok(Seek::Last);
    }
    let us = values::duration(text)?;
    Ok(if text.contains(':') && text.contains('.') {
        Seek::At(ClusterTime::from_micros(us))
    } else {
        Seek::By((us / 1_000).cast_signed())
    })
}
