//! Knows the times at which healthy servers complain too: while a member starts or is down, and
//! while a leader is replaced.

use crate::logs::bursts::{QUIET, RETRY, Span, joined, uncovered};
use crate::logs::downtime::{Downtime, SETTLING, Timelines};
use crate::logs::event::SECOND;
use crate::logs::groups::Group;
use crate::logs::report::Period;

pub(in crate::logs) struct Noise {
    /// The disturbances that have ended.
    past: Vec<Span>,
    /// Those, and the downtimes that last.
    all: Vec<Span>,
}

impl Noise {
    pub(in crate::logs) fn of(timelines: &Timelines, periods: &[Period]) -> Self {
        let mut past: Vec<_> =
            timelines.downtimes.iter().filter(|it| it.to.is_some()).map(Downtime::aftermath).collect();
        for (member, life) in &timelines.lives {
            for start in &life.starts {
                let to = match timelines.contact_after(*member, *start) {
                    Some(contact) => (contact + RETRY).min(start + SETTLING),
                    None if timelines.logged_after(*start) >= SETTLING + QUIET => start + SETTLING,
                    // This start may have failed.
                    None => continue,
                };
                past.push(Span { from: start - SETTLING / 2, to });
            }
        }
        // The first members wait until a majority has started.
        let first_starts: Vec<i64> = timelines.lives.values().filter_map(|life| life.starts.first().copied()).collect();
        if let Some(elected) = periods.first().and_then(|period| period.elected_at)
            && let Some(&from) = first_starts.iter().min()
            && first_starts.iter().any(|start| (elected.0 - QUIET..=elected.0).contains(start))
        {
            past.push(Span { from, to: elected.0 + RETRY });
        }
        for pair in periods.windows(2) {
            if let (Some(end), Some(elected)) = (&pair[0].end, pair[1].elected_at) {
                past.push(Span { from: end.at.0.min(elected.0), to: elected.0 }.widened(2 * SECOND, RETRY));
            }
        }
        let all = past.iter().copied().chain(timelines.downtimes.iter().map(Downtime::aftermath)).collect();
        Self { past: joined(past, 0), all: joined(all, 0) }
    }

    pub(super) fn outside_past(&self, span: Span) -> Vec<Span> {
        uncovered(span, &self.past)
    }

    pub(super) fn outside(&self, span: Span) -> Vec<Span> {
        uncovered(span, &self.all)
    }

    /// Whether all lines of a group since a time were written during disturbances that have ended.
    pub(in crate::logs) fn covers(&self, group: &Group, since: i64) -> bool {
        !group.bursts.is_empty() && group.spans().all(|span| span.to < since || self.outside_past(span).is_empty())
    }
}
