//! Lists what keeps a cluster from being whole. `wait healthy` ends when the list is empty, and a
//! forecast takes the reasons for its answer from it.

use std::fmt;

use super::evidence::Evidence;
use super::reasons::reason::Reason;
use super::verdict::Verdict;
use crate::model::topology::Presence;
use crate::model::topology::quorum::{Ability, Quorum};
use crate::model::{ClusterView, NodeView, Refused};
use crate::raft::{NodeId, format_node_ids};
use crate::util::time::ClusterDuration;
use crate::util::units::counted;

/// Something that is wrong, or is not known to be right.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Obstacle {
    /// Writes do not work now.
    Stalled(Reason),
    /// Writes are slow now, or their state is unknown.
    WritesInDoubt,
    /// A member takes no part. `state` follows its name.
    Impaired {
        member: NodeId,
        state: &'static str,
    },
    /// A member runs, but would have to catch up first.
    Behind(NodeId),
    /// A member runs, but has no vote.
    Learner(NodeId),
    /// Nothing new shows that a member takes part.
    MemberInDoubt(NodeId),
    /// This console cannot read a member.
    Unread(NodeId),
    Cut {
        one: NodeId,
        other: NodeId,
    },
    /// Nothing new shows that a link works.
    LinkInDoubt {
        one: NodeId,
        other: NodeId,
    },
    /// The members that a majority needs are slow, or their links lose messages.
    Degraded,
    VotersUnknown,
    VotersChanging,
    TooFewVoters {
        voters: usize,
    },
    /// The operation would leave no majority, even in a healthy cluster.
    NoMajorityLeft {
        voters: Vec<NodeId>,
    },
    Refused(Refused),
    /// The other Raft groups of the cluster cannot be read.
    GroupsUnread(String),
}

impl Obstacle {
    /// Returns the name used in JSON output.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Stalled(_) => "stalled",
            Self::WritesInDoubt => "writes-in-doubt",
            Self::Impaired { .. } => "impaired",
            Self::Behind(_) => "behind",
            Self::Learner(_) => "learner",
            Self::MemberInDoubt(_) => "member-in-doubt",
            Self::Unread(_) | Self::GroupsUnread(_) | Self::VotersUnknown => "unread",
            Self::Cut { .. } => "cut",
            Self::LinkInDoubt { .. } => "link-in-doubt",
            Self::Degraded => "degraded",
            Self::VotersChanging => "voters-changing",
            Self::TooFewVoters { .. } | Self::NoMajorityLeft { .. } => "too-few-voters",
            Self::Refused(_) => "refused",
        }
    }

    /// Returns the members that are at fault.
    pub(crate) fn members(&self) -> Vec<NodeId> {
        match *self {
            Self::Impaired { member, .. }
            | Self::Behind(member)
            | Self::Learner(member)
            | Self::MemberInDoubt(member)
            | Self::Unread(member) => vec![member],
            Self::Cut { one, other } | Self::LinkInDoubt { one, other } => vec![one, other],
            _ => Vec::new(),
        }
    }

    /// Whether this is a lack of evidence, and not a fault that was seen.
    pub(crate) const fn is_doubt(&self) -> bool {
        matches!(
            self,
            Self::WritesInDoubt
                | Self::MemberInDoubt(_)
                | Self::Unread(_)
                | Self::LinkInDoubt { .. }
                | Self::Degraded
                | Self::VotersUnknown
                | Self::GroupsUnread(_)
        )
    }
}

/// Formats a clause, which is not sanitized.
impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stalled(reason) => write!(f, "writes are stalled: {reason}"),
            Self::WritesInDoubt => write!(f, "writes are not seen to work"),
            Self::Impaired { member, state } => write!(f, "{member} {state}"),
            Self::Behind(member) => write!(f, "{member} is far behind"),
            Self::Learner(member) => write!(f, "{member} has no vote"),
            Self::MemberInDoubt(member) => write!(f, "{member} is not seen to keep up with a leader"),
            Self::Unread(member) => write!(f, "this console cannot read {member}"),
            Self::Cut { one, other } => write!(f, "the link between {one} and {other} is broken"),
            Self::LinkInDoubt { one, other } => write!(f, "the link between {one} and {other} is not seen to work"),
            Self::Degraded => write!(f, "the majority would depend on a slow disk or a lossy link"),
            Self::VotersUnknown => write!(f, "this console cannot read the list of voters"),
            Self::VotersChanging => write!(f, "the voters are changing"),
            Self::TooFewVoters { voters } => write!(f, "the cluster has only {}", counted(*voters, "voter", "voters")),
            Self::NoMajorityLeft { voters } => {
                write!(f, "no majority of the voters {} would be left", format_node_ids(voters))
            }
            Self::Refused(refused) => write!(f, "{}", refused.message),
            Self::GroupsUnread(error) => write!(f, "the Raft groups cannot be read: {error}"),
        }
    }
}

/// Returns what `wait healthy` still waits for, first cuts, then other faults, then doubts.
/// `voters` is the least number of voters, and `since` the age of the wait.
pub(crate) fn keeping_from_health(view: &ClusterView, voters: Option<usize>, since: ClusterDuration) -> Vec<Obstacle> {
    let evidence = Evidence::of(view);
    let mut obstacles = evidence.obstacles(since);

    let present = view.members.voters().len();
    if view.knows_voters() && voters.is_some_and(|wanted| present < wanted) {
        obstacles.push(Obstacle::TooFewVoters { voters: present });
    }
    if !view.members.outgoing().is_empty() {
        obstacles.push(Obstacle::VotersChanging);
    }
    obstacles.extend(evidence.obstacle_to_writes());
    obstacles.sort_by_key(|obstacle| (obstacle.is_doubt(), !matches!(obstacle, Obstacle::Cut { .. })));
    obstacles
}

impl Evidence<'_> {
    /// Returns an obstacle unless writes work now.
    pub(super) fn obstacle_to_writes(&self) -> Option<Obstacle> {
        match self.verdict() {
            Verdict::Stalled { .. } => Some(Obstacle::Stalled(self.reason().clone())),
            Verdict::Slow { .. } | Verdict::Unknown { .. } => Some(Obstacle::WritesInDoubt),
            Verdict::Idle | Verdict::Ok { .. } if !self.view.knows_voters() => Some(Obstacle::VotersUnknown),
            Verdict::Idle | Verdict::Ok { .. } => None,
        }
    }

    /// Lists the members and links that are not seen to work, by evidence that is no older than `since`.
    pub(super) fn obstacles(&self, since: ClusterDuration) -> Vec<Obstacle> {
        let quorum = self.quorum();
        let mut obstacles = Vec::new();

        // The links of a member that does not run say nothing new.
        let mut running = Vec::new();
        for node in self.view.nodes.iter().filter(|node| !self.view.is_outsider(node.id)) {
            obstacles.extend(self.obstacle_of_member(node, quorum.ability(node.id), since));
            if quorum.ability(node.id) > Ability::Absent {
                running.push(node);
            }
        }

        for (position, one) in running.iter().enumerate() {
            for other in &running[position + 1..] {
                obstacles.extend(self.obstacle_of_link(one, other, &quorum, since));
            }
        }
        obstacles
    }

    fn obstacle_of_member(&self, node: &NodeView, ability: Ability, since: ClusterDuration) -> Option<Obstacle> {
        let member = node.id;
        if ability == Ability::Absent {
            return Some(Obstacle::Impaired { member, state: describe_absence(self.presence(node)) });
        }
        if let Some(state) = self.hindrance(node) {
            return Some(Obstacle::Impaired { member, state });
        }
        if !self.is_reporting(node) && self.vouched_for(node).is_none() {
            return Some(Obstacle::Unread(member));
        }
        if ability == Ability::InDoubt {
            return Some(Obstacle::MemberInDoubt(member));
        }
        if self.is_behind(node) {
            return Some(Obstacle::Behind(member));
        }
        if self.is_confirmed(node, since) { None } else { Some(Obstacle::MemberInDoubt(member)) }
    }

    fn obstacle_of_link(
        &self,
        one: &NodeView,
        other: &NodeView,
        quorum: &Quorum,
        since: ClusterDuration,
    ) -> Option<Obstacle> {
        if !quorum.are_connected(one.id, other.id) {
            return Some(Obstacle::Cut { one: one.id, other: other.id });
        }

        // A learner needs only its link to the leader.
        let is_needed = one.is_leader() || other.is_leader() || !(one.is_learner || other.is_learner);
        if is_needed && !self.is_link_confirmed(one, other, since) {
            return Some(Obstacle::LinkInDoubt { one: one.id, other: other.id });
        }
        None
    }
}

const fn describe_absence(presence: Presence) -> &'static str {
    match presence {
        Presence::Down => "is down",
        Presence::Halted => "has halted",
        Presence::Paused => "is paused",
        Presence::Sealed => "is sealed",
        Presence::Silent { .. } => "does not answer the leader",
        Presence::Up | Presence::NoData | Presence::Starting => "does not answer",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::Configuration;
    use crate::support::views;

    const WAITED: ClusterDuration = ClusterDuration::from_micros(60_000_000);

    #[test]
    fn cluster_is_not_healthy_while_its_voters_change_or_are_unknown() {
        for is_joint in [false, true] {
            let obstacles = keeping_from_health(&views::replacing(is_joint), None, WAITED);
            assert_eq!(obstacles.contains(&Obstacle::VotersChanging), is_joint, "{obstacles:?}");
        }

        let mut view = views::healthy(3);
        assert_eq!(Evidence::of(&view).obstacle_to_writes(), None);
        view.members = Configuration::unknown();
        assert!(Evidence::of(&view).obstacle_to_writes().is_some());
    }
}
