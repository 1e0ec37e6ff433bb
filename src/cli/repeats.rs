//! Collapses repeated events in text output, such as the pre-votes of an isolated node.
//!
//! The 1st, 4th, 16th and so on of a series are printed, and so is the final count. A series
//! consists of events of one kind, node and term, and ends at any other event of that node. JSON
//! output includes every event.

use std::collections::BTreeMap;

use super::lines::Form;
use crate::model::narrate::{Vain, in_vain, sentence};
use crate::model::{ClusterEvent, ClusterEventKind, RunState};
use crate::raft::{NodeId, Term};
use crate::util::units::clock;

/// A gap of this much cluster time between two events starts a new series.
const WITHIN_US: u64 = 1_000_000;

/// A series is printed again each time its count has grown by this factor.
const GROWS: u64 = 4;

/// The maximum number of series that are tracked at once.
const SEEN_MAX: usize = 256;

#[derive(Debug)]
struct Seen {
    term: Term,
    text: String,
    since_us: u64,
    last_us: u64,
    count: u64,
    told: u64,
}

impl Seen {
    fn line(&mut self) -> Option<String> {
        if self.count == self.told {
            return None;
        }
        self.told = self.count;
        Some(format!("{} {} (no. {} since {})", clock(self.last_us), self.text, self.count, clock(self.since_us)))
    }
}

/// Formats events as lines, and collapses repetitions.
#[derive(Debug)]
pub struct Repeats {
    form: Form,
    run_states: BTreeMap<NodeId, RunState>,
    seen: BTreeMap<(NodeId, Vain), Seen>,
}

impl Repeats {
    #[must_use]
    pub const fn new(form: Form) -> Self {
        Self { form, run_states: BTreeMap::new(), seen: BTreeMap::new() }
    }

    /// Returns the lines to print for an event. `unix_us` is the wall-clock time, if known.
    pub fn lines(&mut self, happened: &ClusterEvent, unix_us: Option<u64>) -> Vec<String> {
        let before = match &happened.what {
            ClusterEventKind::RunState { node, run_state } => self.run_states.insert(*node, run_state.clone()),
            _ => None,
        };
        let line = self.form.happened(happened, before.as_ref(), unix_us);
        if self.form == Form::Json {
            return line.into_iter().collect();
        }
        let Some(line) = line else { return Vec::new() };
        if let Some((node, term, vain)) = in_vain(happened) {
            return self.again(node, term, vain, happened, line);
        }
        let node = match &happened.what {
            ClusterEventKind::Node { node, .. }
            | ClusterEventKind::RunState { node, .. }
            | ClusterEventKind::Note { node, .. } => Some(*node),
            ClusterEventKind::Applied { .. }
            | ClusterEventKind::Faults { .. }
            | ClusterEventKind::Dropped { .. }
            | ClusterEventKind::Forecast { .. }
            | ClusterEventKind::Clock { .. }
            | ClusterEventKind::Polled { .. }
            | ClusterEventKind::Outage(_) => None,
        };
        let mut lines = node.map(|node| self.end(Some(node))).unwrap_or_default();
        lines.push(line);
        lines
    }

    /// Ends all series, and returns the final counts that have not been printed yet.
    pub fn rest(&mut self) -> Vec<String> {
        self.end(None)
    }

    fn again(&mut self, node: NodeId, term: Term, vain: Vain, happened: &ClusterEvent, line: String) -> Vec<String> {
        let at_us = happened.at_us;
        if let Some(seen) = self.seen.get_mut(&(node, vain))
            && seen.term == term
            && at_us.saturating_sub(seen.last_us) < WITHIN_US
        {
            seen.count = seen.count + 1;
            seen.last_us = at_us;
            seen.text = sentence(happened).unwrap_or_default();
            let told = if seen.count >= seen.told.saturating_mul(GROWS) { seen.line() } else { None };
            return told.into_iter().collect();
        }
        let text = sentence(happened).unwrap_or_default();
        let seen = Seen { term, text, since_us: at_us, last_us: at_us, count: 1, told: 1 };
        let mut lines = if self.seen.len() < SEEN_MAX { Vec::new() } else { self.end(None) };
        let former = self.seen.insert((node, vain), seen);
        lines.extend(former.and_then(|mut former| former.line()));
        lines.push(line);
        lines
    }

    fn end(&mut self, node: Option<NodeId>) -> Vec<String> {
        let of_node = |(of, _): &(NodeId, Vain), _: &mut Seen| node.is_none_or(|node| node == *of);
        let mut ended: Vec<_> = self.seen.extract_if(.., of_node).map(|(_, seen)| seen).collect();
        ended.sort_by_key(|seen| seen.last_us);
        ended.iter_mut().filter_map(Seen::line).collect()
    }
}
