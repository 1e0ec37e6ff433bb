//! The nodes that were healed at the end of the fault phase, and the test of whether they have
//! recovered.

use super::PROBES;
use crate::node::Node;
use crate::raft::rng::Rng;
use crate::raft::{NodeId, Status, Term};
use crate::sim::clients::Clients;
use crate::sim::context::Context;
use crate::sim::host::{Hosts, node_id};

#[derive(Default)]
pub(super) struct HealedNodes {
    /// The indexes of the healed hosts, in ascending order.
    indexes: Vec<usize>,
    /// A healed node whose disk never completes a request. It may follow, but must not lead.
    stalled: Option<usize>,
}

impl HealedNodes {
    pub(super) const fn new(indexes: Vec<usize>, stalled: Option<usize>) -> Self {
        Self { indexes, stalled }
    }

    pub(super) const fn stalled(&self) -> Option<usize> {
        self.stalled
    }

    pub(super) fn ids(&self) -> Vec<NodeId> {
        self.indexes.iter().map(|host| node_id(*host)).collect()
    }

    /// Returns the healed hosts, except the one with a permanently stalled disk.
    pub(super) fn members(&self) -> impl Iterator<Item = usize> + '_ {
        self.indexes.iter().copied().filter(|host| Some(*host) != self.stalled)
    }

    /// Returns the healed hosts that are current members, and so must make progress.
    ///
    /// Nodes that are permanently down are excluded. For example, a node refuses to start if its
    /// damaged log makes it look like the only voter.
    pub(super) fn working_members(&self, ctx: &Context<'_>, hosts: &Hosts) -> Vec<usize> {
        let current = ctx.checker.members();
        let works = |host: &usize| current.is_member(node_id(*host)) && !hosts[*host].is_permanently_down();
        self.members().filter(works).collect()
    }

    /// Returns the hosts in `working_members` that are voters.
    pub(super) fn working_voters(&self, ctx: &Context<'_>, hosts: &Hosts) -> Vec<usize> {
        let current = ctx.checker.members();
        self.working_members(ctx, hosts).into_iter().filter(|host| current.is_voter(node_id(*host))).collect()
    }

    /// Returns the leader among the healed hosts, or a random healed host if none leads.
    pub(super) fn probe_target(&self, hosts: &Hosts, rng: &mut Rng) -> Option<usize> {
        let leader = self
            .indexes
            .iter()
            .copied()
            .filter(|host| Some(*host) != self.stalled && hosts[*host].leader_term().is_some())
            .max_by_key(|host| hosts[*host].leader_term());
        let any = rng.below(self.indexes.len().max(1) as u64) as usize;
        leader.or_else(|| self.indexes.get(any).copied())
    }

    pub(super) fn highest_term(&self, ctx: &Context<'_>, hosts: &Hosts) -> Term {
        let members = self.working_members(ctx, hosts);
        let terms = members.into_iter().filter_map(|host| hosts[host].node());
        terms.map(|node| node.status().hard_state.current_term).max().unwrap_or_default()
    }

    /// Returns whether a healed node has a configuration in which the healed nodes lack a majority.
    pub(super) fn needs_unhealed_node(&self, hosts: &Hosts) -> bool {
        let healed: Vec<NodeId> = self.members().map(node_id).collect();
        let lacks = |node: &Node| !node.status().configuration.is_majority(|voter| healed.contains(&voter));
        self.members().filter_map(|host| hosts[host].node()).any(lacks)
    }

    /// Returns an unhealed node that still leads, although CheckQuorum should make it step down.
    pub(super) fn unhealed_leader(&self, ctx: &Context<'_>, hosts: &Hosts) -> Option<usize> {
        let leads = |host: &usize| {
            !self.indexes.contains(host) && !hosts[*host].is_paused() && hosts[*host].leader_term().is_some()
        };
        (0..hosts.len()).find(|host| ctx.plan.options.check_quorum && leads(host))
    }

    /// Returns the reason why the healed nodes have not yet recovered, or `None` if they have.
    pub(super) fn why_not_recovered(&self, ctx: &Context<'_>, hosts: &Hosts, clients: &Clients<'_>) -> Option<String> {
        let mut all: Vec<Status> = Vec::new();
        for host in self.working_members(ctx, hosts) {
            match hosts[host].node() {
                None => return Some(format!("{} is down", node_id(host))),
                Some(node) => all.push(node.status()),
            }
        }
        if let Some(host) = self.members().find(|host| self.must_learn_of_removal(ctx, hosts, *host)) {
            return Some(format!("{} was removed, and has not learned of it", node_id(host)));
        }
        let describe = |status: &Status| {
            format!(
                "{} {} term {} leader {:?} last {} commit {} applied {}{}",
                status.id,
                status.role.name(),
                status.hard_state.current_term,
                status.leader,
                status.last,
                status.commit,
                status.applied,
                if status.quarantined { " quarantined" } else { "" }
            )
        };
        let leader = all.iter().map(|status| status.leader).next().flatten();
        let settled = leader.is_some_and(|leader| ctx.checker.members().is_voter(leader))
            && leader != self.stalled.map(node_id)
            && all.iter().all(|status| status.leader == leader);
        let healthy = all
            .iter()
            .all(|status| !status.quarantined && !status.configuration.is_joint() && status.pending_reads == 0);
        let (applied, digest) = all.first().map(|status| (status.applied, status.digest))?;
        let converged = all.iter().all(|s| (s.applied, s.commit, s.digest) == (applied, applied, digest));
        let probed = clients.probes_answered() >= PROBES;
        if settled && healthy && converged && probed {
            return None;
        }
        let lines: Vec<_> = all.iter().map(describe).collect();
        Some(format!("{} probes answered; {}", clients.probes_answered(), lines.join("; ")))
    }

    /// Returns whether this node was removed but is still running, although it can learn of its
    /// removal. It can if a voter in its configuration is among the working members.
    fn must_learn_of_removal(&self, ctx: &Context<'_>, hosts: &Hosts, host: usize) -> bool {
        let id = node_id(host);
        let Some(known) = hosts[host].members().filter(|_| ctx.checker.members().has_removed(id)) else { return false };
        id < known.next_id() && self.working_members(ctx, hosts).into_iter().any(|other| known.is_voter(node_id(other)))
    }
}
