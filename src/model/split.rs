//! Decides whether a node belongs to the cluster, or to a second one that has the same ID.
//!
//! A founder that is wiped and bootstrapped again keeps the cluster's ID and its own. So does an
//! etcd member with `--force-new-cluster`. Such a node acknowledges writes that the cluster never
//! gets, and its term may be the highest. Only its configuration gives it away.

use crate::raft::{Configuration, NodeId};

/// What one node says about its cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Claim<'a> {
    pub(crate) id: NodeId,
    pub(crate) configuration: &'a Configuration,
    /// The node that it follows, which is itself if it leads.
    pub(crate) leader: Option<NodeId>,
    /// Whether the configuration records which IDs it has removed, as that of other engines does
    /// not.
    pub(crate) knows_former_members: bool,
    /// Whether the configuration is known to be committed. Such a claim stays true after its node
    /// has stopped.
    pub(crate) is_committed: bool,
}

/// Whether `ours` lists too few of the voters in `theirs` to make a majority of them. Nodes with
/// these two configurations could elect a leader each.
pub(crate) fn lacks_majority_of(ours: &Configuration, theirs: &Configuration) -> bool {
    !theirs.voters().is_empty() && !theirs.is_majority(|voter| ours.is_member(voter))
}

impl Claim<'_> {
    /// Returns the claim of a node that shows that this one is out of date or in another cluster.
    /// Either way it is not the cluster's leader, whatever its term.
    pub(crate) fn overruled_by<'a, 'b>(&self, all: &'b [Claim<'a>]) -> Option<&'b Claim<'a>> {
        let ours = self.configuration;
        if ours.voters().is_empty() {
            return None;
        }
        all.iter().find(|other| {
            let theirs = other.configuration;
            // A report may be older than the change that added a follower.
            if other.leader == Some(self.id) || ours.is_member(other.id) || !theirs.is_member(other.id) {
                return false;
            }
            if self.knows_former_members && ours.has_removed(other.id) {
                return false;
            }
            // A leader knows every member that was ever committed.
            if self.knows_former_members && other.is_committed {
                return true;
            }
            theirs.is_member(self.id) && lacks_majority_of(ours, theirs) && other.support(all) > self.support(all)
        })
    }

    /// Whether this node leads a majority of its own voters, and so can acknowledge writes.
    pub(crate) fn leads_majority(&self, all: &[Claim<'_>]) -> bool {
        self.configuration.is_majority(|voter| all.iter().any(|it| it.id == voter && it.leader == Some(self.id)))
    }

    /// Ranks a configuration by the nodes that report it, and then by its size. A node that knows a
    /// leader vouches for a majority, which the console may be unable to reach.
    fn support(&self, all: &[Claim<'_>]) -> (usize, usize) {
        let voters = self.configuration.voters();
        let reporting = all.iter().filter(|other| other.configuration.voters() == voters).count();
        let implied = if self.leader.is_some() { self.configuration.majority() } else { 0 };
        (reporting.max(implied), voters.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::Index;

    /// Each node is its ID, its voters, the highest ID that it has known, and its leader or 0.
    type Node = (u64, &'static [u64], u64, u64);

    #[derive(Clone, Copy, PartialEq)]
    enum Knowledge {
        Polled,
        Uncommitted,
        Committed,
    }

    const ALL: [Knowledge; 3] = [Knowledge::Polled, Knowledge::Uncommitted, Knowledge::Committed];

    fn overruled(nodes: &[Node], knowledge: Knowledge) -> Vec<u64> {
        let configurations: Vec<_> = nodes
            .iter()
            .map(|(_, voters, last, _)| {
                Configuration::observed(
                    voters.iter().copied().map(NodeId).collect(),
                    Vec::new(),
                    NodeId(*last),
                    Index(1),
                )
            })
            .collect();
        let mut claims = Vec::new();
        for ((id, _, _, leader), configuration) in nodes.iter().zip(&configurations) {
            claims.push(Claim {
                id: NodeId(*id),
                configuration,
                leader: (*leader > 0).then_some(NodeId(*leader)),
                knows_former_members: knowledge != Knowledge::Polled,
                is_committed: knowledge == Knowledge::Committed,
            });
        }
        claims.iter().filter(|claim| claim.overruled_by(&claims).is_some()).map(|claim| claim.id.0).collect()
    }

    const THREE: &[u64] = &[1, 2, 3];

    #[test]
    fn founder_of_a_second_cluster_is_overruled_in_every_engine() {
        let alone = (1, &[1][..], 1, 1);
        for nodes in [
            &[alone, (2, THREE, 3, 2), (3, THREE, 3, 2)][..],
            &[alone, (2, THREE, 3, 0), (3, THREE, 3, 0)],
            &[alone, (2, THREE, 3, 3)],
            &[alone, (2, THREE, 3, 0)],
            &[(1, &[1], 1, 0), (2, THREE, 3, 2), (3, THREE, 3, 2)],
            &[alone, (2, &[1, 2], 2, 0)],
        ] {
            for knowledge in ALL {
                assert_eq!(overruled(nodes, knowledge), [1], "{nodes:?}");
            }
        }
    }

    #[test]
    fn committed_member_overrules_founders_that_never_knew_it() {
        let five = &[1, 2, 3, 4, 5][..];
        let grown = [(1, THREE, 3, 1), (2, THREE, 3, 1), (3, five, 5, 4), (4, five, 5, 4)];
        assert_eq!(overruled(&grown, Knowledge::Committed), [1, 2]);
        assert_eq!(
            overruled(&[(1, &[1], 1, 1), (2, &[2, 3], 3, 2)], Knowledge::Committed),
            [1],
            "even if it was removed"
        );
    }

    #[test]
    fn leader_of_the_only_cluster_is_not_overruled() {
        for (nodes, situation) in [
            (&[(1, THREE, 3, 1), (2, THREE, 3, 2), (3, THREE, 3, 2)][..], "an election"),
            (&[(1, &[1], 1, 1), (2, THREE, 3, 1), (3, THREE, 3, 1)], "its report is older than its followers'"),
            (&[(1, &[1, 4, 5], 5, 1), (3, THREE, 3, 0)], "a replaced member still runs"),
        ] {
            for knowledge in ALL {
                assert_eq!(overruled(nodes, knowledge), [0; 0], "{situation}");
            }
        }
        let shrunk = [(1, &[1][..], 3, 1), (2, THREE, 3, 0), (3, THREE, 3, 0)];
        for knowledge in [Knowledge::Uncommitted, Knowledge::Committed] {
            assert_eq!(overruled(&shrunk, knowledge), [0; 0], "it has removed the others");
        }
    }
}
