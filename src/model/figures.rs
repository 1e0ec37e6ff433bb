//! The figures that an engine's operators watch besides the Raft state, such as etcd's key count.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::util::units::{duration, grouped, rate, size};

/// The current figures of one member. A figure that the member does not report is absent.
pub type Figures = BTreeMap<Figure, f64>;

/// A kind of figure. Recordings encode the variants by position, so add new ones at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Figure {
    Revision,
    Keys,
    Watchers,
    Requests,
    Writes,
    /// The mean time that the server takes for a client's request.
    RequestTime,
    /// The duration of the console's last linearizable read through the member.
    ReadTime,
    WriteTime,
    Connections,
    Subscriptions,
    MessagesIn,
    MessagesOut,
    SlowConsumers,
    ApplyQueue,
    GossipMembers,
    GossipFailed,
    Goroutines,
    ClockSkew,
    Memory,
    DiskFree,
    SentBytes,
    ReceivedBytes,
    PeerRoundTrip,
    /// The time since a follower last heard from its leader.
    LeaderContact,
    Storage,
    StorageLimit,
    /// The revision before which the history has been deleted.
    CompactedRevision,
    /// The duration of the console's last call that needed neither Raft nor the disk.
    ResponseTime,
    /// The mean time that the member takes to store new entries.
    DiskWrite,
    /// The mean time that the leader takes to commit an entry.
    CommitTime,
}

/// The unit of a figure or a chart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    Count,
    PerSecond,
    Microseconds,
    Bytes,
    BytesPerSecond,
    Share,
}

impl Unit {
    pub(crate) fn format(self, value: f64) -> String {
        let whole = value.round() as u64;
        match self {
            Self::Count => grouped(whole),
            Self::PerSecond => format!("{}/s", rate(value as f32)),
            Self::Microseconds => duration(whole),
            Self::Bytes => size(whole),
            Self::BytesPerSecond => format!("{}/s", size(whole)),
            Self::Share => format!("{:.0}%", value * 100.0),
        }
    }
}

impl Figure {
    /// Returns the figure's label and unit in the list of figures. Returns `None` for those that
    /// the node table or a chart shows instead.
    pub(crate) const fn listing(self) -> Option<(&'static str, Unit)> {
        Some(match self {
            Self::Revision => ("revision", Unit::Count),
            Self::Keys => ("keys", Unit::Count),
            Self::Watchers => ("watchers", Unit::Count),
            Self::Requests => ("requests", Unit::PerSecond),
            Self::Writes => ("writes", Unit::PerSecond),
            Self::RequestTime => ("request time", Unit::Microseconds),
            Self::ReadTime => ("read time", Unit::Microseconds),
            Self::WriteTime => ("write p99", Unit::Microseconds),
            Self::Connections => ("connections", Unit::Count),
            Self::Subscriptions => ("subscriptions", Unit::Count),
            Self::MessagesIn => ("messages in", Unit::PerSecond),
            Self::MessagesOut => ("messages out", Unit::PerSecond),
            Self::SlowConsumers => ("slow consumers", Unit::PerSecond),
            Self::ApplyQueue => ("apply queue", Unit::Count),
            Self::GossipMembers => ("gossip members", Unit::Count),
            Self::GossipFailed => ("gossip failed", Unit::Count),
            Self::Goroutines => ("goroutines", Unit::Count),
            Self::ClockSkew => ("clock skew", Unit::Microseconds),
            Self::Memory => ("memory", Unit::Bytes),
            Self::DiskFree => ("disk free", Unit::Bytes),
            Self::ResponseTime => ("response time", Unit::Microseconds),
            Self::CommitTime => ("commit time", Unit::Microseconds),
            Self::SentBytes
            | Self::DiskWrite
            | Self::ReceivedBytes
            | Self::PeerRoundTrip
            | Self::LeaderContact
            | Self::Storage
            | Self::StorageLimit
            | Self::CompactedRevision => return None,
        })
    }
}
