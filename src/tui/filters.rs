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

/// The order of the nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NodeOrder {
    #[default]
    Id,
    /// The leader, then nodes that are missing or not trusted, then the others.
    TroubleFirst,
    /// Sorted by lag, largest first.
    Lag,
}

impl NodeOrder {
    /// Returns the label shown in the table's frame, which is empty for the default order.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Id => "",
            Self::TroubleFirst => "by health",
            Self::Lag => "by lag",
        }
    }

    /// Returns the next sort order in the cycle.
    #[must_use]
    pub const fn next(self) -> Self {
        match self {
            Self::Id => Self::TroubleFirst,
            Self::TroubleFirst => Self::Lag,
            Self::Lag => Self::Id,
        }
    }
}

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
pub fn fits(filter: &str, text: &str) -> bool {
    let text = text.to_lowercase();
    filter.split_whitespace().all(|word| text.contains(&word.to_lowercase()))
}
