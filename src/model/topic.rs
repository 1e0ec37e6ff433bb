//! What can be asked about a cluster with `why`.
//!
//! Not here: the answers (`insight/`).

use std::fmt;

use super::target::Target;
use super::values::{self, ValueError, node, split_first_word};
use crate::raft::{Index, NodeId};

/// What is to be explained.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Topic {
    /// Do writes go through, and if not, why?
    #[default]
    Writes,
    /// Is this node up and in step, and if not, why?
    Node(Target),
    /// Is this entry committed, and if not, why?
    Entry(Index),
    /// Does anything pass from one node to the other, and if not, why?
    Link { from: NodeId, to: NodeId },
    /// Why do reads wait?
    Reads,
    /// Why are commands refused?
    Refusals,
    /// Why does leadership move?
    Elections,
    /// Who may fail before writes stop?
    Failures,
    /// Why did writes not go through when they last did not?
    Outage,
}

/// Topics that are one word.
const WORDS: [(&str, Topic); 5] = [
    ("reads", Topic::Reads),
    ("refusals", Topic::Refusals),
    ("elections", Topic::Elections),
    ("failures", Topic::Failures),
    ("outage", Topic::Outage),
];

impl Topic {
    /// Reads what stands behind `why`: nothing, a node, `leader`, `entry` and an index, or one of the other words.
    pub fn parse(text: &str) -> Result<Self, ValueError> {
        let (first, rest) = split_first_word(text);
        let wrong = || {
            let words = WORDS.map(|(word, _)| word).join(", ");
            ValueError(format!(
                "why takes an optional topic: a node, leader, a link (why n1>n2), an entry (why entry 132), or \
                 one of {words}"
            ))
        };
        if let Some((_, topic)) = WORDS.iter().find(|(word, _)| first.eq_ignore_ascii_case(word) && rest.is_empty()) {
            return Ok(*topic);
        }
        match (first.to_ascii_lowercase().as_str(), rest) {
            ("", _) | ("writes", "") => Ok(Self::Writes),
            ("leader", "") => Ok(Self::Node(Target::Leader)),
            ("entry", index) if index.bytes().all(|byte| byte.is_ascii_digit()) => {
                index.parse().map(Index).map(Self::Entry).map_err(|_| wrong())
            }
            (link, "") if link.contains('>') => {
                values::link(first).map(|(from, to)| Self::Link { from, to }).map_err(|_| wrong())
            }
            (_, "") => node(first).map(Target::Node).map(Self::Node).map_err(|_| wrong()),
            _ => Err(wrong()),
        }
    }
}

/// As [`Topic::parse`] reads it.
impl fmt::Display for Topic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Writes => Ok(()),
            Self::Node(node) => write!(f, "{node}"),
            Self::Entry(index) => write!(f, "entry {index}"),
            Self::Link { from, to } => write!(f, "{from}>{to}"),
            Self::Reads | Self::Refusals | Self::Elections | Self::Failures | Self::Outage => {
                f.write_str(WORDS.iter().find(|(_, topic)| topic == self).map_or("", |(word, _)| word))
            }
        }
    }
}
