//! Collapses repeated events in text output, such as the pre-votes of an isolated node.
//!
//! Events with the same kind, node and term form a series. A different event from that node ends
//! the series. Only the 1st, 4th, 16th and so on are printed, followed by the final count. JSON
//! output includes every event.

use std::collections::BTreeMap;

use super::lines::LineFormat;
use crate::model::narrate::{ElectionRetry, describe_event, election_retry};
use crate::model::{ClusterEvent, ClusterEventKind};
use crate::raft::{NodeId, Term};
use crate::util::time::{ClusterDuration, ClusterTime, UnixTime};
use crate::util::units::clock;

/// An event no longer counts as a repeat if this much cluster time has passed since it last
/// occurred.
const SERIES_GAP: ClusterDuration = ClusterDuration::from_secs(1);

/// A repeating event is printed again each time its count has grown by this factor.
const PRINT_FACTOR: u64 = 4;

/// The maximum number of different repeating events that are tracked at once.
const SERIES_MAX: usize = 256;

#[derive(Debug)]
struct Series {
    term: Term,
    text: String,
    since: ClusterTime,
    last_at: ClusterTime,
    count: u64,
    printed: u64,
}

impl Series {
    fn line(&mut self) -> Option<String> {
        if self.count == self.printed {
            return None;
        }
        self.printed = self.count;
        Some(format!("{} {} (no. {} since {})", clock(self.last_at), self.text, self.count, clock(self.since)))
    }
}

/// Formats events as lines, and collapses repetitions.
#[derive(Debug)]
pub(crate) struct EventCollapser {
    form: LineFormat,
    series: BTreeMap<(NodeId, ElectionRetry), Series>,
}

impl EventCollapser {
    pub(crate) const fn new(form: LineFormat) -> Self {
        Self { form, series: BTreeMap::new() }
    }

    /// Returns the lines to print for an event. `unix_time` is the wall-clock time, if known.
    pub(crate) fn lines(&mut self, event: &ClusterEvent, unix_time: Option<UnixTime>) -> Vec<String> {
        let line = self.form.event(event, unix_time);
        if self.form == LineFormat::Json {
            return line.into_iter().collect();
        }
        let Some(line) = line else { return Vec::new() };
        if let Some((node, term, kind)) = election_retry(event) {
            return self.add_repeat(node, term, kind, event, line);
        }
        let node = match &event.kind {
            ClusterEventKind::Node { node, .. }
            | ClusterEventKind::RunState { node, .. }
            | ClusterEventKind::Note { node, .. }
            | ClusterEventKind::ShuttingDown { node }
            | ClusterEventKind::RunEnded { node, .. } => Some(*node),
            ClusterEventKind::Applied { .. }
            | ClusterEventKind::Faults { .. }
            | ClusterEventKind::Dropped { .. }
            | ClusterEventKind::Forecast { .. }
            | ClusterEventKind::Clock { .. }
            | ClusterEventKind::Finding { .. }
            | ClusterEventKind::Polled { .. }
            | ClusterEventKind::LeaderGone { .. }
            | ClusterEventKind::LostElection { .. }
            | ClusterEventKind::Outage(_) => None,
        };
        let mut lines = node.map_or_default(|node| self.end(Some(node)));
        lines.push(line);
        lines
    }

    /// Ends every series of repeated events. Returns a line with the final count of each series,
    /// unless that count was already printed.
    pub(crate) fn finish(&mut self) -> Vec<String> {
        self.end(None)
    }

    fn add_repeat(
        &mut self,
        node: NodeId,
        term: Term,
        kind: ElectionRetry,
        event: &ClusterEvent,
        line: String,
    ) -> Vec<String> {
        let at = event.at;
        if let Some(series) = self.series.get_mut(&(node, kind))
            && series.term == term
            && at.since(series.last_at) < SERIES_GAP
        {
            series.count += 1;
            series.last_at = at;
            series.text = describe_event(event).unwrap_or_default();
            let printed =
                if series.count >= series.printed.saturating_mul(PRINT_FACTOR) { series.line() } else { None };
            return printed.into_iter().collect();
        }
        let text = describe_event(event).unwrap_or_default();
        let series = Series { term, text, since: at, last_at: at, count: 1, printed: 1 };
        let mut lines = if self.series.len() < SERIES_MAX { Vec::new() } else { self.end(None) };
        let former = self.series.insert((node, kind), series);
        lines.extend(former.and_then(|mut former| former.line()));
        lines.push(line);
        lines
    }

    fn end(&mut self, node: Option<NodeId>) -> Vec<String> {
        let of_node = |(of, _): &(NodeId, ElectionRetry), _: &mut Series| node.is_none_or(|node| node == *of);
        let mut ended: Vec<_> = self.series.extract_if(.., of_node).map(|(_, series)| series).collect();
        ended.sort_by_key(|series| series.last_at);
        ended.iter_mut().filter_map(Series::line).collect()
    }
}
