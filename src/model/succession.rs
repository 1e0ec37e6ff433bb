//! What a node that has given way knows about the successor of its cluster.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::raft::{LogPosition, NodeId};

/// What has last answered at the peer address where a successor was found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Occupant {
    /// The node has not dialed the address since it started.
    #[default]
    Unknown,
    Successor,
    /// A member of the node's own cluster.
    Member(NodeId),
    /// A third cluster, or a server that the node cannot identify.
    Other,
    Nobody,
}

/// Where a successor was found, and what is there now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sighting {
    pub address: String,
    pub occupant: Occupant,
    /// The last entry that both clusters have. Release 0.8.0 did not record it.
    pub shared: Option<LogPosition>,
}

impl fmt::Display for Sighting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let address = &self.address;
        let present = match self.occupant {
            Occupant::Successor => return write!(f, "the newer cluster answers at {address}"),
            Occupant::Unknown => return write!(f, "the newer cluster was last seen at {address}"),
            Occupant::Member(node) => &format!("{node} of the old cluster"),
            Occupant::Other => "another server",
            Occupant::Nobody => "nothing",
        };
        write!(f, "the newer cluster is gone from {address}, where {present} answers now")
    }
}

/// What an operator needs to decide between a held node's cluster and its successor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Succession {
    pub sighting: Sighting,
    /// The last entry of the held node.
    pub last: LogPosition,
    /// The absolute path of its data directory, quoted for a shell.
    pub data_dir: String,
}
