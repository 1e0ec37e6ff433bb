//! Deserialization of trace lines.
//!
//! Missing fields get default values. Unknown fields are ignored, because later releases may add
//! some.

use serde::Deserialize;
use serde::de::IgnoredAny;

/// A parsed trace line. The event type `ev` determines which other fields are present.
#[derive(Debug, Deserialize)]
pub(crate) struct ReadLine {
    pub ev: String,
    /// The name of the node, such as `n1`.
    pub node: String,
    pub seq: Option<u64>,
    #[serde(default)]
    pub at_us: u64,
    #[serde(default)]
    pub term: u64,
    pub vote: Option<String>,
    pub r#for: Option<String>,
    #[serde(default)]
    pub epoch: u64,
    #[serde(default)]
    pub first: u64,
    #[serde(default)]
    pub last: u64,
    pub snap: Option<(u64, u64)>,
    #[serde(default)]
    pub terms: Vec<(u64, u64)>,
    #[serde(default)]
    pub quarantined: bool,
    pub from: Option<ReadFrom>,
    pub to: Option<String>,
    #[serde(default)]
    pub i: u64,
    #[serde(default)]
    pub et: u64,
    pub h: Option<String>,
    #[serde(default)]
    pub installed: bool,
    pub why: Option<String>,
    #[serde(default)]
    pub lost: u64,
    pub m: Option<ReadMessage>,
}

/// The `from` field of a trace line: the first truncated index, or the sender of a message.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub(crate) enum ReadFrom {
    Index(u64),
    Node(String),
}

/// The fields of a Raft message that are parsed from a trace line.
#[derive(Debug, Deserialize)]
pub(crate) struct ReadMessage {
    pub id: Option<String>,
    #[serde(default)]
    pub r#type: String,
    #[serde(default)]
    pub term: u64,
    pub granted: Option<bool>,
    /// In an acknowledgment, the last index at which the sender's log matches the leader's.
    pub r#match: Option<u64>,
    #[serde(default)]
    pub entries: Vec<(u64, u64)>,
    pub reject: Option<IgnoredAny>,
}

impl ReadLine {
    /// Returns the `from` field if it is a log index.
    pub(crate) const fn start_index(&self) -> Option<u64> {
        if let Some(ReadFrom::Index(index)) = &self.from { Some(*index) } else { None }
    }
}
