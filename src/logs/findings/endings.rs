//! Finds the last words of a member's log, with no knowledge of its product.
//!
//! A server that cannot start says why in a fatal line, or in a sentence that it prints past its logger.
//! Such a line is final if the log ends with it. Only the latest attempt to start counts, because an
//! earlier one may have failed for a reason that has since been corrected.

use std::cmp::Reverse;

use crate::logs::bursts::{BURSTS_MAX, QUIET, RETRY};
use crate::logs::complaints::Topic;
use crate::logs::downtime::Timelines;
use crate::logs::entry::Level;
use crate::logs::event::{Id, SECOND};
use crate::logs::faults::{Meaning, accompanies_restarts};
use crate::logs::groups::{Group, Latest};

const WORDS_MAX: usize = 3;
/// A server may flush its buffered lines after it has printed an error.
const FLUSH: i64 = 2 * SECOND;
/// A printed error may go on for this many lines.
const ERROR_LINES: u64 = 10;
/// How systemd and the kernel say that a process was killed.
const KILLS: [&str; 4] = ["code=killed", "status=137", "oom-kill", "Killed process"];

pub(in crate::logs) struct Ending<'a> {
    /// The messages from the last minute of the latest attempt, in order.
    pub lines: Vec<&'a Group>,
    /// The line with which the log ends, if it says why the process stopped.
    pub error: Option<&'a Group>,
    /// How often the member has tried to start since it last worked.
    pub attempts: u64,
    /// Whether there were other attempts, which failed in another way or have been forgotten.
    has_more_attempts: bool,
}

/// Why a line is among the last words. The gravest comes first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Gravity {
    Error,
    Cause,
    Part,
    Final,
    Death,
    Complaint(Level),
    Shutdown,
}

fn is_final(group: &Group) -> bool {
    let is_printed = group.is_printed && !matches!(group.meaning, Meaning::Routine | Meaning::Symptom(_));
    is_printed || (group.level == Level::Fatal && !group.is_by_supervisor)
}

fn is_error(group: &Group) -> bool {
    is_final(group) && group.topic == Topic::Problem
}

fn are_close(earlier: &Latest, later: &Latest, time: i64) -> bool {
    earlier.at().zip(later.at()).is_none_or(|(earlier, later)| earlier + time >= later)
}

/// Returns the index of the last final line, or of the printed error that it continues.
fn last_error(lines: &[&Group]) -> Option<usize> {
    let last = lines.iter().rposition(|it| is_final(it))?;
    if lines[last].topic == Topic::Problem {
        return Some(last);
    }
    // The lines of one error are close together, and are printed equally often.
    let start = lines[..last].iter().rposition(|it| {
        let is_near = it.latest.line + ERROR_LINES >= lines[last].latest.line;
        is_error(it) && it.is_printed && is_near && it.count >= lines[last].count
    });
    start.or(Some(last))
}

/// Returns where the attempt begins whose error is the last of `lines`. An attempt may fail before
/// its banner, and then the lines before its error are those of an earlier run or attempt.
fn attempt_start(lines: &[&Group]) -> usize {
    let [earlier @ .., error] = lines else { return 0 };
    if !error.is_printed {
        return earlier.iter().rposition(|it| is_error(it) && it.count < error.count).map_or(0, |index| index + 1);
    }
    let has_banner = lines[0].topic == Topic::Start && are_close(&lines[0].latest, &error.latest, RETRY);
    let has_ended = earlier.iter().any(|it| it.topic == Topic::Shutdown || is_error(it));
    if has_banner && !has_ended { 0 } else { earlier.len() }
}

impl<'a> Ending<'a> {
    pub(in crate::logs) fn of(member: Id, groups: &[&'a Group], timelines: &Timelines) -> Self {
        let mut lines: Vec<&Group> = groups.iter().copied().filter(|it| it.place.member == Some(member)).collect();
        lines.sort_by_key(|group| group.latest.order());
        let worked = timelines.starts(member).last().copied().unwrap_or(i64::MIN);
        let mut launches = 0;
        // Without times, nothing tells a failed start from a restart.
        for banner in lines.iter().filter(|it| it.topic == Topic::Start && !it.bursts.is_empty()) {
            // A journal may date a banner after the start that it announces.
            let is_exact = banner.latest.time.is_some_and(|time| time.has_fraction);
            launches += banner.count_since(worked + if is_exact { 1 } else { FLUSH });
        }
        let is_cut = lines.iter().any(|it| {
            let is_full = it.bursts.len() == BURSTS_MAX && it.spans().all(|span| span.from > worked);
            is_full && (it.topic == Topic::Start || is_final(it))
        });
        let errors = lines.iter().filter(|it| is_error(it) && it.is_printed && it.count_since(worked) > 0).count();

        let end = lines.iter().rfind(|it| !it.is_by_supervisor).map_or_default(|it| it.latest.clone());
        let is_down = timelines.open(member).is_some();
        lines.drain(..lines.iter().rposition(|it| it.topic == Topic::Start).unwrap_or(0));
        lines.retain(|group| {
            if !group.is_printed {
                return are_close(&group.latest, &end, QUIET);
            }
            // A printed line has the time of the line before it, which may be from an earlier attempt.
            let is_last = group.latest.file == end.file && group.latest.line + ERROR_LINES >= end.line;
            are_close(&group.latest, &end, FLUSH) || (is_last && (is_down || group.count_since(worked) > 1))
        });

        let error = last_error(&lines);
        let repeats = error.map_or(0, |index| lines[index].count_since(worked));
        // Without a word of trouble, a sentence that was printed once may be a greeting or a farewell.
        let error = error.filter(|index| lines[*index].topic == Topic::Problem || (repeats > 1 && is_down));
        let start = error.map_or(0, |index| attempt_start(&lines[..=index]));
        let error = error.map(|index| lines[index]);
        lines.drain(..start);
        let has_banner = lines.first().is_some_and(|it| it.topic == Topic::Start);
        // A running server may repeat an error too, so repeats are attempts only if a line shows a stop.
        let attempts = if has_banner || repeats < 2 || !is_down { launches } else { repeats };
        let has_failed_otherwise = errors > lines.iter().filter(|it| is_error(it) && it.is_printed).count();
        Self { lines, error, attempts, has_more_attempts: is_cut || has_failed_otherwise || launches > attempts }
    }

    pub(super) fn has(&self, group: &Group) -> bool {
        self.lines.iter().any(|line| std::ptr::eq(*line, group))
    }

    pub(super) fn retries(&self) -> String {
        format!("has tried to start {}{} times", if self.has_more_attempts { "at least " } else { "" }, self.attempts)
    }

    /// Returns the gravest of the last lines, and the very last if no line says why the process stopped.
    /// What a quiet member logged long before it `stopped` has nothing to do with that.
    pub(super) fn words(&self, stopped: Option<i64>) -> Vec<&'a Group> {
        // A killed process had no time to say why.
        let mut deaths: Vec<&Group> = self.lines.iter().copied().filter(|it| it.topic == Topic::Death).collect();
        if self.error.is_none() && deaths.iter().any(|it| KILLS.iter().any(|text| it.quote.contains(text))) {
            deaths.sort_by_key(|it| it.meaning);
            deaths.truncate(WORDS_MAX - 1);
            return deaths;
        }
        let last = self.lines.iter().copied().rfind(|it| !it.is_by_supervisor);
        let recent = last.and_then(|it| it.latest.at()).max(stopped).map(|end| end - RETRY);
        let last = last.filter(|it| it.latest.at() >= recent);
        let mut ranked = Vec::new();
        let mut is_stopping = false;
        let mut has_died = false;
        for (index, group) in self.lines.iter().enumerate() {
            let is_usual = self.error.is_none() && (is_stopping || accompanies_restarts(&group.quote));
            let is_expected = is_usual || group.meaning == Meaning::Routine;
            let is_recent = group.latest.at() >= recent;
            let gravity = match group.topic {
                _ if self.error.is_some_and(|error| std::ptr::eq(error, *group)) => Some(Gravity::Error),
                Topic::Problem | Topic::Death if is_recent && matches!(group.meaning, Meaning::Cause(_)) => {
                    Some(Gravity::Cause)
                }
                _ if self.error.is_some() && group.is_part() => Some(Gravity::Part),
                _ if is_final(group) => Some(Gravity::Final),
                Topic::Death if !has_died => Some(Gravity::Death),
                Topic::Problem if is_recent && !is_expected && !has_died => Some(Gravity::Complaint(group.level)),
                Topic::Shutdown if self.error.is_none() && !is_stopping => Some(Gravity::Shutdown),
                _ => None,
            };
            is_stopping |= group.topic == Topic::Shutdown;
            has_died |= group.topic == Topic::Death;
            ranked.extend(gravity.map(|gravity| (gravity, Reverse(index))));
        }
        ranked.sort_unstable();
        let mut words: Vec<&Group> = ranked.iter().map(|(_, index)| self.lines[index.0]).collect();
        // Go repeats the message of a panic.
        words.dedup_by_key(|group| group.quote.trim_start_matches("panic: ").to_owned());
        words.truncate(if words.iter().any(|it| it.is_part()) { WORDS_MAX } else { WORDS_MAX - 1 });
        if self.error.is_none()
            && let Some(last) = last.filter(|last| words.iter().all(|it| !std::ptr::eq(*it, *last)))
        {
            words.push(last);
        }
        words
    }
}
