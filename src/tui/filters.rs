//! The column names of the node table, and the word matching that all filters use.

use super::event_log::EventLine;
use crate::raft::NodeId;

/// The names of the columns that can be chosen for the table of nodes.
pub const COLUMNS: [&str; 25] = [
    "term",
    "vote",
    "follows",
    "first",
    "log",
    "durable",
    "commit",
    "apply",
    "sent",
    "received",
    "lag",
    "match",
    "next",
    "progress",
    "timer",
    "in-out",
    "sync-p99",
    "digest",
    "snapshot",
    "epoch",
    "in-memory",
    "age",
    "rtt",
    "database",
    "reads",
];

/// The maximum number of pins per pane. A further pin replaces the oldest.
pub(crate) const PINS_MAX: usize = 3;

/// What is to be shown in the panes; empty: everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filters {
    /// For the table of nodes and the matrix of logs.
    pub nodes: String,
    pub events: String,
}

/// What stays at the top of its pane, whatever is filtered or scrolled.
#[derive(Clone, Debug, Default)]
pub struct Pins {
    pub nodes: Vec<NodeId>,
    /// Copies: the list forgets old events.
    pub events: Vec<EventLine>,
}

/// Returns whether `text` contains every word of `filter`, ignoring case.
#[must_use]
pub fn matches_filter(filter: &str, text: &str) -> bool {
    let text = text.to_lowercase();
    filter.split_whitespace().all(|word| text.contains(&word.to_lowercase()))
}
