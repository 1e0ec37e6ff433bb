//! Opens a recording file or a recorder's directory, and finds a clock time in it.
//!
//! A time at which nothing was recorded is an error, because another moment would mislead.

use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;

use anyhow::bail;

use super::errors::UsageError;
use super::moment::Moment;
use super::stdio;
use crate::recording::directory::{self, Segment};
use crate::recording::file::{Loading, RecordingError};
use crate::recording::{Block, Record, Recording};
use crate::tui::seek::Seek;
use crate::util::clock_time::ClockTime;
use crate::util::text::utc;
use crate::util::time::UnixTime;

/// The most that is loaded from a directory at once.
const JOINED_BYTES: u64 = 32 << 20;

/// A recorder whose views are further apart than this was not running in between.
pub(super) const GAP_MS: u64 = 5_000;

/// A recording, and where `--at` points in it.
pub(super) struct Opened {
    pub recording: Recording,
    pub at: Option<Seek>,
    pub is_clock_time: bool,
}

impl Opened {
    /// Finds `at` in a single recording, where `03:12` is an offset.
    pub(super) fn new(recording: Recording, at: Option<Moment>) -> anyhow::Result<Self> {
        let Some(Moment { position: None, clock: Some(clock) }) = at else {
            return Ok(Self { recording, at: at.and_then(|at| at.position), is_clock_time: false });
        };
        let Some((first, last)) = clock_span(&recording) else {
            bail!(UsageError("this recording has no clock times; give --at an offset, such as 90s".into()));
        };
        let wanted = clock.resolve(first, last);
        let found = views_around(&recording, wanted)[0].filter(|_| wanted <= last);
        let Some((_, at_ms)) = found else {
            bail!(not_recorded(wanted, &format!("the recording covers {} to {}", time(first), time(last))));
        };
        Ok(Self::at_ms(recording, at_ms))
    }

    fn at_ms(recording: Recording, at_ms: u64) -> Self {
        let at = Seek::By(at_ms.saturating_sub(recording.span_ms().0).cast_signed());
        Self { recording, at: Some(at), is_clock_time: true }
    }
}

/// Opens a file, or the part of a directory around `at`. The default is its newest part.
pub(super) fn open(path: &Path, at: Option<Moment>, loading: Loading) -> anyhow::Result<Opened> {
    if !path.is_dir() {
        return Opened::new(read(path, loading)?, at);
    }
    let files = list(path)?;
    let opened = if let Some(clock) = at.and_then(|at| at.clock) {
        find(path, &files, clock)?
    } else {
        Opened::new(newest(path, groups(&files).into_iter())?, at)?
    };
    if let Some((first, last)) = clock_span(&opened.recording) {
        let [first, last, oldest] = [first, last, files[0].began_unix_ms].map(time);
        stdio::report(&format!("opened {first} to {last}; --at selects any time since {oldest}"));
    }
    Ok(opened)
}

/// Passes everything in a directory to `visit`, oldest first, in parts that fit in memory. Its second
/// argument is the run of the recorder.
pub(super) fn for_each(path: &Path, mut visit: impl FnMut(Recording, u32) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let files = list(path)?;
    newest(path, files.chunks(1))?;
    groups(&files).into_iter().try_for_each(|group| visit(join(group)?, group[0].run))
}

/// Reads a recording, and warns if damaged parts were skipped.
fn read(file: &Path, loading: Loading) -> Result<Recording, RecordingError> {
    let read = Recording::open_with(file, loading)?;
    if read.damaged_bytes > 0 {
        // A failure to write to standard error cannot be reported.
        let _ = writeln!(io::stderr(), "{}: skipped {} damaged bytes", file.display(), read.damaged_bytes);
    }
    Ok(read.recording)
}

/// Lists a directory's files. Fails if there are none.
fn list(path: &Path) -> Result<Vec<Segment>, RecordingError> {
    let files = directory::segments(path).map_err(RecordingError::io(path))?;
    if files.is_empty() {
        let message = "it is a directory without files from `raft-tui watch --record`; name a recording file";
        return Err(RecordingError::io(path)(io::Error::other(message)));
    }
    Ok(files)
}

fn are_consecutive(earlier: &Segment, later: &Segment) -> bool {
    earlier.run == later.run && later.part.checked_sub(1) == Some(earlier.part)
}

/// Splits the files into groups that can be joined, oldest first.
fn groups(files: &[Segment]) -> Vec<&[Segment]> {
    let largest = files.iter().map(|file| file.bytes).fold(1, u64::max);
    let count = (JOINED_BYTES / largest).max(1) as usize;
    files.chunk_by(are_consecutive).flat_map(|run| run.rchunks(count).rev()).collect()
}

/// Joins consecutive files, and skips damaged ones with a warning.
fn join(files: &[Segment]) -> Result<Recording, RecordingError> {
    let mut joined = Recording::default();
    for file in files {
        let name = file.path.display();
        match Recording::open(&file.path) {
            Ok(part) => {
                if part.damaged_bytes > 0 {
                    stdio::warn(&format!("{name}: skipped {} damaged bytes", part.damaged_bytes));
                }
                let end_ms = joined.span_ms().1;
                joined.blocks.extend(part.recording.blocks.into_iter().filter(|block| block.first_ms >= end_ms));
            }
            Err(RecordingError::Empty { .. } | RecordingError::NotARecording { .. }) => {
                stdio::warn(&format!("skipped {name}, which contains no readable data"));
            }
            // A running recorder has deleted its oldest file.
            Err(RecordingError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(joined)
}

/// Loads the last group that has readable data.
fn newest<'a>(
    path: &Path,
    groups: impl DoubleEndedIterator<Item = &'a [Segment]>,
) -> Result<Recording, RecordingError> {
    let found = groups.map(join).rfind(|joined| !joined.as_ref().is_ok_and(|joined| joined.blocks.is_empty()));
    found.unwrap_or_else(|| Err(RecordingError::Empty { path: path.to_owned(), is_damaged: true }))
}

/// Loads the file that holds a clock time, with the file before it and the file after it.
fn find(path: &Path, files: &[Segment], clock: ClockTime) -> anyhow::Result<Opened> {
    let first = files[0].began_unix_ms;
    let last = clock_span(&newest(path, files.chunks(1))?).map_or(first, |(_, last)| last);
    let wanted = clock.resolve(first, last);
    let has_begun = |file: &Segment| file.began_unix_ms <= wanted;
    let mut recording = Recording::default();
    for run in files.chunk_by(are_consecutive).rev() {
        // A file's first view can be slightly older than the time in its name.
        let is_near = run[0].began_unix_ms <= wanted + GAP_MS;
        let Some(position) = run.iter().rposition(has_begun).or_else(|| is_near.then_some(0)) else { continue };
        let joined = join(&run[position.saturating_sub(1)..run.len().min(position + 2)])?;
        if has_begun(&run[position]) || clock_span(&joined).is_some_and(|(first, _)| first <= wanted) {
            recording = joined;
            break;
        }
    }
    let [before, after] = views_around(&recording, wanted);
    if let Some((from, at_ms)) = before.or(after)
        && after.is_some_and(|(to, _)| to - from.min(wanted) <= GAP_MS)
    {
        return Ok(Opened::at_ms(recording, at_ms));
    }
    let next =
        after.map(|(unix_ms, _)| unix_ms).or_else(|| Some(files.iter().find(|it| !has_begun(it))?.began_unix_ms));
    let nearest: Vec<_> = before.map(|(unix_ms, _)| unix_ms).into_iter().chain(next).map(time).collect();
    let nearest = if nearest.is_empty() { time(last) } else { nearest.join(" or ") };
    bail!(not_recorded(wanted, &format!("try {nearest}")))
}

/// Returns each view's Unix time and its time in the recording, in milliseconds.
fn view_times(blocks: &[Block]) -> impl DoubleEndedIterator<Item = (u64, u64)> {
    let records = blocks.iter().flat_map(|block| block.records().unwrap_or_default());
    records.filter_map(|timed| match timed.record {
        Record::View(view) if view.unix_time > UnixTime::ZERO => Some((view.unix_time.as_millis(), timed.at_ms)),
        _ => None,
    })
}

/// Returns the times of the last view up to a Unix time, and of the first view from then on.
fn views_around(recording: &Recording, wanted_ms: u64) -> [Option<(u64, u64)>; 2] {
    let blocks = &recording.blocks;
    let has_begun = |from: &usize| view_times(&blocks[*from..]).next().is_some_and(|(unix_ms, _)| unix_ms <= wanted_ms);
    let begun = (0..blocks.len()).collect::<Vec<_>>().partition_point(has_begun);
    [
        view_times(&blocks[..begun]).rfind(|(unix_ms, _)| *unix_ms <= wanted_ms),
        view_times(&blocks[begun.saturating_sub(1)..]).find(|(unix_ms, _)| *unix_ms >= wanted_ms),
    ]
}

fn clock_span(recording: &Recording) -> Option<(u64, u64)> {
    Some((view_times(&recording.blocks).next()?.0, view_times(&recording.blocks).next_back()?.0))
}

fn time(unix_ms: u64) -> String {
    utc(Duration::from_millis(unix_ms))
}

fn not_recorded(unix_ms: u64, hint: &str) -> UsageError {
    UsageError(format!("nothing was recorded at {}; {hint} (a time without a zone is UTC)", time(unix_ms)))
}
