//! The topics of the `why` command.

use std::fmt;

use super::operation::Target;
use super::values::{self, ValueError, node, split_first_word};
use crate::raft::{Index, NodeId};

/// The subject of a diagnosis.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Topic {
    /// Whether the cluster accepts writes.
    #[default]
    Writes,
    /// Whether a node is up and has all entries.
    Node(Target),
    /// Whether a log entry is committed.
    Entry(Index),
    /// Whether a link delivers messages.
    Link { from: NodeId, to: NodeId },
    /// Whether the cluster serves reads.
    Reads,
    /// Whether the leader refuses commands.
    Refusals,
    /// The frequency and cause of leader changes.
    Elections,
    /// The node failures that the cluster can tolerate.
    Failures,
    /// The cause of the most recent write outage.
    Outage,
}

/// The topics that are selected by a single keyword.
const KEYWORDS: [(&str, Topic); 5] = [
    ("reads", Topic::Reads),
    ("refusals", Topic::Refusals),
    ("elections", Topic::Elections),
    ("failures", Topic::Failures),
    ("outage", Topic::Outage),
];

impl Topic {
    /// Parses the argument of `why`, which is empty, a node, a link, `entry INDEX` or a keyword.
    pub(crate) fn parse(text: &str) -> Result<Self, ValueError> {
        let (first, rest) = split_first_word(text);
        let invalid = || {
            let words = KEYWORDS.map(|(word, _)| word).join(", ");
            ValueError(format!(
                "why takes an optional topic: a node, leader, a link (why n1>n2), an entry (why entry 132), or \
                 one of {words}"
            ))
        };
        if let Some((_, topic)) = KEYWORDS.iter().find(|(word, _)| first.eq_ignore_ascii_case(word) && rest.is_empty())
        {
            return Ok(*topic);
        }
        match (first.to_ascii_lowercase().as_str(), rest) {
            ("", _) | ("writes", "") => Ok(Self::Writes),
            ("leader", "") => Ok(Self::Node(Target::Leader)),
            ("entry", index) if index.bytes().all(|byte| byte.is_ascii_digit()) => {
                index.parse().map(Index).map(Self::Entry).map_err(|_| invalid())
            }
            (link, "") if link.contains('>') => {
                values::link(first).map(|(from, to)| Self::Link { from, to }).map_err(|_| invalid())
            }
            (_, "") => node(first).map(Target::Node).map(Self::Node).map_err(|_| invalid()),
            _ => Err(invalid()),
        }
    }
}

/// Formats the topic in the syntax of `Topic::parse`.
impl fmt::Display for Topic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Writes => Ok(()),
            Self::Node(node) => write!(f, "{node}"),
            Self::Entry(index) => write!(f, "entry {index}"),
            Self::Link { from, to } => write!(f, "{from}>{to}"),
            Self::Reads | Self::Refusals | Self::Elections | Self::Failures | Self::Outage => {
                f.write_str(KEYWORDS.iter().find(|(_, topic)| topic == self).map_or("", |(word, _)| word))
            }
        }
    }
}
