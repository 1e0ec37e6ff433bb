//! Resolves the nodes, links and groups named in an operation, and checks that they are members.

use std::collections::BTreeSet;

use crate::model::{Advice, ClusterView, Hosting, Links, RefusalCode, Refused, RunState, Setting, Target, message};
use crate::raft::{Configuration, NodeId, format_node_ids};

/// The members of a cluster and its current leader.
pub(super) struct Members {
    ids: Vec<NodeId>,
    leader: Option<NodeId>,
    votes: Configuration,
    /// The members that are down or frozen, and so count for no majority.
    stopped: Vec<NodeId>,
}

/// The groups of nodes in a network partition.
pub(super) struct PartitionGroups {
    pub(super) groups: Vec<Vec<NodeId>>,
    /// A message that lists the groups and says which has a majority.
    pub(super) summary: String,
}

impl Members {
    pub(super) fn new(ids: Vec<NodeId>, leader: Option<NodeId>, view: &ClusterView) -> Self {
        let is_stopped = |state: &RunState| super::availability::is_down(state) || *state == RunState::Paused;
        let stopped = view.nodes.iter().filter(|node| is_stopped(&node.run_state)).map(|node| node.id).collect();
        Self { ids, leader, votes: view.members.clone(), stopped }
    }

    pub(super) fn ids(&self) -> &[NodeId] {
        &self.ids
    }

    /// Checks that `node`, if given, is a member.
    pub(super) fn check_member(&self, node: Option<NodeId>) -> Result<(), Refused> {
        match node {
            Some(node) if self.ids.is_empty() => {
                let reason = message![
                    "{node} is unknown to ",
                    Advice::ThisProgram,
                    "; add a member's address to ",
                    Setting::Endpoints
                ];
                Err(Refused::new(RefusalCode::UnknownNode, reason))
            }
            Some(node) if !self.ids.contains(&node) => {
                let reason = format!("there is no {node}; the nodes are {}", format_node_ids(&self.ids));
                Err(Refused::new(RefusalCode::UnknownNode, reason))
            }
            Some(_) | None => Ok(()),
        }
    }

    pub(super) fn check_links(&self, links: Links) -> Result<(), Refused> {
        match links {
            Links::One { from, to } | Links::Between(from, to) => {
                self.check_member(Some(from))?;
                self.check_member(Some(to))?;
                if from == to {
                    return Err(Refused::new(RefusalCode::Invalid, format!("{from} has no link to itself")));
                }
                Ok(())
            }
            Links::Of(node) => self.check_member(Some(node)),
            Links::All => Ok(()),
        }
    }

    pub(super) fn targets(&self, target: Target) -> Result<Vec<NodeId>, Refused> {
        match target {
            Target::Node(node) => self.check_member(Some(node)).map(|()| vec![node]),
            Target::All => Ok(self.ids.clone()),
            Target::Leader => {
                let leader = self.leader.map(|leader| vec![leader]);
                leader.ok_or_else(Refused::no_leader)
            }
        }
    }

    /// Validates the groups of a partition. If only one group is given, all other nodes form the
    /// second.
    pub(super) fn partition(&self, groups: &[Vec<NodeId>]) -> Result<PartitionGroups, Refused> {
        let mut seen = BTreeSet::new();
        for node in groups.iter().flatten() {
            self.check_member(Some(*node))?;
            if !seen.insert(*node) {
                let reason = format!("{node} is in two groups; list each node once");
                return Err(Refused::new(RefusalCode::Invalid, reason));
            }
        }
        let rest: Vec<_> = self.ids.iter().copied().filter(|node| !seen.contains(node)).collect();
        let mut groups = groups.to_vec();
        if groups.len() == 1 && !rest.is_empty() {
            groups.push(rest);
        }
        let side = |group: &Vec<NodeId>| {
            let is_majority = self.votes.is_majority(|voter| group.contains(&voter) && !self.stopped.contains(&voter));
            let has = if is_majority { "a majority" } else { "no majority" };
            format!("{} ({has})", format_node_ids(group))
        };
        let summary = format!("split into {}", groups.iter().map(side).collect::<Vec<_>>().join(" | "));
        Ok(PartitionGroups { groups, summary })
    }
}

pub(super) fn not_running(target: Target) -> Refused {
    Refused::new(RefusalCode::NotRunning, format!("{target} is not running; restart it first"))
}

/// Returns those of the target's `nodes` that a restart has to wait for.
pub(super) fn restartable(view: &ClusterView, target: Target, nodes: Vec<NodeId>) -> Result<Vec<NodeId>, Refused> {
    let mut stopped = Vec::new();
    let mut out_of_reach = Vec::new();
    for node in nodes.into_iter().filter_map(|id| view.node(id)) {
        if view.session.hosting != Hosting::Attached {
            if super::availability::is_down(&node.run_state) {
                stopped.push(node.id);
            }
        } else if node.is_waiting() || node.run_state == RunState::Starting {
            stopped.push(node.id);
        } else if !node.is_running() {
            out_of_reach.push(node.id);
        }
    }
    if stopped.is_empty()
        && let Some(node) = out_of_reach.first()
    {
        let reason = format!(
            "start {node} on its own machine: a console can restart a node only after a timed crash, such as `crash {node} for 1m`"
        );
        return Err(Refused::new(RefusalCode::Unsupported, reason));
    }
    if stopped.is_empty() && target != Target::All {
        return Err(cannot_restart(view, target));
    }
    Ok(stopped)
}

/// Refuses to restart a node that has not crashed.
fn cannot_restart(view: &ClusterView, target: Target) -> Refused {
    match target {
        _ if view.session.hosting == Hosting::Attached => {
            let reason = format!("{target} is running; `restart` ends a timed crash, such as `crash {target} for 1m`");
            Refused::new(RefusalCode::AlreadyRunning, reason)
        }
        Target::Node(id) if view.node(id).is_some_and(|node| node.run_state == RunState::Paused) => {
            Refused::new(RefusalCode::AlreadyRunning, format!("{id} is frozen, not down; `thaw {id}` lets it continue"))
        }
        _ => already_running(target),
    }
}

pub(super) fn already_running(target: Target) -> Refused {
    Refused::new(RefusalCode::AlreadyRunning, format!("{target} is running; crash it first"))
}
