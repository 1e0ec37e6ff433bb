//! Which nodes an operation means: nodes, links and groups, held against the members that there are.
//!
//! Kept true: what comes out names members only; an error says who they are or what to try.
//! Not here: what is done to them (`operations.rs`).

use std::collections::BTreeSet;

use crate::model::{Links, NO_LEADER, RefusalCode, Refused, Target};
use crate::raft::{Configuration, NodeId, format_node_ids};

/// The members of a cluster, and who leads it now.
pub(super) struct Members {
    ids: Vec<NodeId>,
    leader: Option<NodeId>,
    votes: Configuration,
}

/// The groups of a partition.
pub(super) struct Sides {
    pub(super) groups: Vec<Vec<NodeId>>,
    /// Which of them has a majority, in words.
    pub(super) summary: String,
}

impl Members {
    pub(super) fn new(ids: Vec<NodeId>, leader: Option<NodeId>, votes: Configuration) -> Self {
        Self { ids, leader, votes }
    }

    pub(super) fn ids(&self) -> &[NodeId] {
        &self.ids
    }

    /// Whether a node that was named is one of them.
    pub(super) fn known(&self, node: Option<NodeId>) -> Result<(), Refused> {
        match node {
            Some(node) if !self.ids.contains(&node) => {
                let why = format!("there is no {node}; the nodes are {}", format_node_ids(&self.ids));
                Err(Refused::new(RefusalCode::UnknownNode, why))
            }
            Some(_) | None => Ok(()),
        }
    }

    pub(super) fn known_links(&self, links: Links) -> Result<(), Refused> {
        match links {
            Links::One { from, to } | Links::Between(from, to) => {
                self.known(Some(from))?;
                self.known(Some(to))?;
                if from == to {
                    return Err(Refused::new(RefusalCode::Invalid, format!("{from} has no link to itself")));
                }
                Ok(())
            }
            Links::Of(node) => self.known(Some(node)),
            Links::All => Ok(()),
        }
    }

    pub(super) fn targets(&self, target: Target) -> Result<Vec<NodeId>, Refused> {
        match target {
            Target::Node(node) => self.known(Some(node)).map(|()| vec![node]),
            Target::All => Ok(self.ids.clone()),
            Target::Leader => {
                let leader = self.leader.map(|leader| vec![leader]);
                let why = NO_LEADER;
                leader.ok_or_else(|| Refused::new(RefusalCode::NoLeader, why))
            }
        }
    }

    /// The sides of a partition. One group alone means: these against all others.
    pub(super) fn sides(&self, groups: &[Vec<NodeId>]) -> Result<Sides, Refused> {
        let mut seen = BTreeSet::new();
        for node in groups.iter().flatten() {
            self.known(Some(*node))?;
            if !seen.insert(*node) {
                let why = format!("{node} is in two groups; list each node once");
                return Err(Refused::new(RefusalCode::Invalid, why));
            }
        }
        let rest: Vec<_> = self.ids.iter().copied().filter(|node| !seen.contains(node)).collect();
        let mut groups = groups.to_vec();
        if groups.len() == 1 && !rest.is_empty() {
            groups.push(rest);
        }
        let side = |group: &Vec<NodeId>| {
            let has = if self.votes.is_majority(|voter| group.contains(&voter)) { "a majority" } else { "no majority" };
            format!("{} ({has})", format_node_ids(group))
        };
        let summary = format!("split into {}", groups.iter().map(side).collect::<Vec<_>>().join(" | "));
        Ok(Sides { groups, summary })
    }
}
