//! Remembers when a message was logged, as a few spans of time instead of each line's time.

use std::collections::VecDeque;

use super::event::SECOND;
use super::timestamp::Timestamp;

/// Beyond this number, the oldest bursts of a message are forgotten.
pub(super) const BURSTS_MAX: usize = 64;
/// Servers retry at least every ten seconds, so a longer pause separates two bursts of a complaint.
pub(super) const RETRY: i64 = 12 * SECOND;
/// A complaint has ceased once the logs have gone on for this long without it.
pub(super) const QUIET: i64 = 60 * SECOND;
/// A message repeats once it has been logged three times over this much time.
pub(super) const REPEATING: i64 = 5 * SECOND;

/// A span of Unix time, with both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Span {
    pub from: i64,
    pub to: i64,
}

impl Span {
    pub(super) const fn at(time: i64) -> Self {
        Self { from: time, to: time }
    }

    pub(super) const fn widened(self, before: i64, after: i64) -> Self {
        Self { from: self.from.saturating_sub(before), to: self.to.saturating_add(after) }
    }

    pub(super) const fn contains(self, time: i64) -> bool {
        self.from <= time && time <= self.to
    }

    pub(super) const fn overlaps(self, other: Self) -> bool {
        self.from <= other.to && other.from <= self.to
    }
}

/// Sorts spans, and joins those that are at most `gap` apart.
pub(super) fn joined(mut spans: Vec<Span>, gap: i64) -> Vec<Span> {
    spans.sort_unstable();
    let mut joined: Vec<Span> = Vec::new();
    for span in spans {
        match joined.last_mut() {
            Some(last) if last.widened(0, gap).overlaps(span) => last.to = last.to.max(span.to),
            _ => joined.push(span),
        }
    }
    joined
}

/// Returns the parts of `span` that lie outside `covers`, which `joined` has returned.
pub(super) fn uncovered(mut span: Span, covers: &[Span]) -> Vec<Span> {
    let mut parts = Vec::new();
    for cover in &covers[covers.partition_point(|cover| cover.to < span.from)..] {
        if cover.from > span.to {
            break;
        }
        if cover.from > span.from {
            parts.push(Span { from: span.from, to: cover.from });
        }
        if cover.to >= span.to {
            return parts;
        }
        span.from = cover.to;
    }
    parts.push(span);
    parts
}

/// Lines with one message that follow each other closely.
#[derive(Clone, Copy, Debug)]
pub(super) struct Burst {
    pub first: Timestamp,
    pub last: Timestamp,
    pub count: u64,
    /// The longest delay that the lines report, or zero.
    pub longest: i64,
}

impl Burst {
    pub(super) const fn span(&self) -> Span {
        Span { from: self.first.us, to: self.last.us }
    }

    /// Whether the message was logged often and long enough to count as repeating.
    pub(super) const fn repeats(&self) -> bool {
        self.count >= 3 && self.last.us >= self.first.us + REPEATING
    }

    /// The mean time between two of its lines.
    pub(super) fn pause(&self) -> i64 {
        (self.last.us - self.first.us) / self.count.saturating_sub(1).max(1).cast_signed()
    }
}

/// Joins the last bursts, as far back as their message has kept its pace.
pub(super) fn last_series<'a>(mut bursts: impl DoubleEndedIterator<Item = &'a Burst>) -> Option<Burst> {
    let mut series = *bursts.next_back()?;
    for earlier in bursts.rev() {
        // A single line has no pace yet.
        let usual = if series.count > 1 { series.pause() } else { 5 * QUIET };
        if series.first.us - earlier.last.us > QUIET.max(2 * usual) {
            break;
        }
        series.first = earlier.first;
        series.count += earlier.count;
    }
    Some(series)
}

/// Adds `new` to sorted bursts. It joins one that is at most `gap` away.
pub(super) fn add(bursts: &mut VecDeque<Burst>, new: Burst, gap: i64) {
    let index = match bursts.back() {
        // Most logs are in order, which saves the search.
        Some(last) if last.first.us <= new.first.us => bursts.len() - usize::from(new.first.us <= last.last.us + gap),
        _ => bursts.partition_point(|known| known.last.us + gap < new.first.us),
    };
    match bursts.get_mut(index) {
        Some(known) if known.span().widened(gap, gap).overlaps(new.span()) => {
            if new.first.us < known.first.us {
                known.first = new.first;
            }
            if new.last.us > known.last.us {
                known.last = new.last;
            }
            known.count += new.count;
            known.longest = known.longest.max(new.longest);
        }
        _ => {
            bursts.reserve_exact(1);
            bursts.insert(index, new);
        }
    }
    if bursts.len() > BURSTS_MAX {
        bursts.pop_front();
    }
}
