//! Decides whether a member has restarted.

use std::time::Duration;

use super::NodeView;
use crate::raft::Epoch;
use crate::util::time::UnixTime;

/// The start time that a server reports for one process varies by less than this.
const START_JITTER: Duration = Duration::from_millis(1_500);

/// Identifies one run of a member's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Process {
    /// Our own nodes count their starts.
    Epoch(Epoch),
    /// The time of its start, by its own clock.
    Started(UnixTime),
    /// The member reports no start time. This is when its counters were last seen to begin again, if ever.
    Noticed(Option<UnixTime>),
}

impl Process {
    /// Returns `None` if the member does not say what identifies its process.
    pub(crate) fn of(node: &NodeView) -> Option<Self> {
        match &node.vitals.polling {
            Some(polling) => polling.started_unix_ms.map(Self::started_at),
            None => Some(Self::Epoch(node.status()?.epoch)),
        }
    }

    pub(crate) const fn started_at(unix_ms: u64) -> Self {
        Self::Started(UnixTime::from_millis(unix_ms))
    }

    /// Whether this is another process than `earlier`.
    pub(crate) fn differs_from(self, earlier: Self) -> bool {
        match (self, earlier) {
            (Self::Started(one) | Self::Noticed(Some(one)), Self::Started(other) | Self::Noticed(Some(other))) => {
                one.max(other).since(one.min(other)) > START_JITTER
            }
            // Until its start time has been read, a member looks like one that has none.
            (Self::Started(_), Self::Noticed(None)) => false,
            _ => self != earlier,
        }
    }
}
