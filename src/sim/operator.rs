//! A simulated operator who adds, promotes, demotes, removes and replaces members during the fault
//! phase (paper §6).
//!
//! Unless the plan exceeds the fault model, every configuration that may take effect has a majority
//! of undamaged disks.

use super::coverage::Situation;
use super::world::World;
use crate::check::CheckResult;
use crate::node::NodeInput;
use crate::raft::rng::Rng;
use crate::raft::{Configuration, Index, MemberChange, NodeId};

impl World<'_> {
    /// Asks a node, usually the leader, for a random membership change generated from the seed
    /// `draw`.
    pub(super) fn change_members(&mut self, draw: u64) -> CheckResult {
        let mut rng = Rng::new(draw);
        let any = rng.below(self.hosts.len() as u64) as usize;
        let host = self.leader().filter(|_| !rng.chance(1, 8)).unwrap_or(any);
        self.request_change(host, &mut rng)
    }

    /// Asks a partitioned leader to transfer leadership or, if the run allows it, to change the
    /// membership.
    pub(super) fn request_from_stranded_leader(&mut self, host: usize) -> CheckResult {
        let mut rng = Rng::new(self.timing.next_u64());
        if self.healing.has_begun() {
            return Ok(());
        }
        if self.plan.spares > 0 && rng.chance(1, 2) {
            return self.request_change(host, &mut rng);
        }
        let to = rng.chance(1, 2).then(|| Self::id(rng.below(self.hosts.len() as u64) as usize));
        let ticket = self.hosts[host].new_ticket();
        self.send_input(host, NodeInput::Transfer { ticket, to })
    }

    /// Asks the leader to set the address of its n-th member, to the correct or to a wrong address.
    pub(super) fn readdress(&mut self, member: u64, is_correct: bool) -> CheckResult {
        let Some(leader) = self.leader() else { return Ok(()) };
        let members = self.hosts[leader].members().map(Configuration::members).unwrap_or_default();
        let Some(node) = members.get(member as usize % members.len().max(1)).copied() else { return Ok(()) };
        let address = if is_correct { self.address_of(node) } else { format!("{node}:1") };
        let ticket = self.hosts[leader].new_ticket();
        let changes = vec![MemberChange::Move { node, address }];
        self.send_input(leader, NodeInput::ChangeMembers { ticket, changes, decided_on: None })
    }

    fn request_change(&mut self, host: usize, rng: &mut Rng) -> CheckResult {
        let Some(current) = self.hosts[host].members().cloned() else { return Ok(()) };
        let changes = draw_changes(rng, &current, self.hosts.len() as u64, |node| self.address_of(node));
        // Invalid changes are sent too, because the node must refuse them.
        let next = current.changed(&changes).unwrap_or_else(|_| current.clone());
        let unsound = self.unsound();
        if !self.plan.beyond_model && !is_tolerable(&next, &unsound) {
            return Ok(());
        }
        let decided_on = match rng.below(8) {
            0..=3 => None,
            // The operator based the request on an outdated configuration.
            4 => Some(Index(rng.below(current.index().0 + 1))),
            _ => Some(current.index()),
        };
        self.coverage.hit(Situation::MembershipChangeRequested);
        self.coverage.hit_if(Situation::SeveralMembersAtOnce, changes.len() > 1);
        self.trace.line(self.now_us, || format!("{} is asked for `{current}` to `{next}`", Self::id(host)));
        let ticket = self.hosts[host].new_ticket();
        self.send_input(host, NodeInput::ChangeMembers { ticket, changes, decided_on })
    }

    /// Returns the nodes that are permanently down or may have lost acknowledged data.
    pub(super) fn unsound(&self) -> Vec<NodeId> {
        (0..self.hosts.len()).filter(|host| self.is_unsound(*host)).map(Self::id).collect()
    }

    /// Returns whether every configuration that may take effect has a majority without `nodes`.
    pub(super) fn can_spare(&self, nodes: &[NodeId]) -> bool {
        self.checker.possible_members().all(|configuration| is_tolerable(configuration, nodes))
    }

    /// Returns the healed hosts that are current members, and so must make progress. This excludes
    /// a node that cannot start because its damaged log makes it look like the only voter.
    pub(super) fn working_members(&self) -> Vec<usize> {
        let current = self.checker.members();
        let works = |host: &usize| current.is_member(Self::id(*host)) && !self.hosts[*host].dead;
        self.healing.members().filter(works).collect()
    }

    /// Returns the healed hosts that must make progress and are voters.
    pub(super) fn working_voters(&self) -> Vec<usize> {
        let current = self.checker.members();
        self.working_members().into_iter().filter(|host| current.is_voter(Self::id(*host))).collect()
    }
}

fn is_tolerable(configuration: &Configuration, unsound: &[NodeId]) -> bool {
    configuration.is_majority(|voter| !unsound.contains(&voter))
}

fn draw_changes(
    rng: &mut Rng,
    current: &Configuration,
    hosts: u64,
    address_of: impl Fn(NodeId) -> String,
) -> Vec<MemberChange> {
    let pick = |rng: &mut Rng, nodes: &[NodeId]| nodes.get(rng.below(nodes.len().max(1) as u64) as usize).copied();
    let mut changes = Vec::new();
    for _ in 0..=rng.below(3) {
        let change = match rng.below(8) {
            0..=2 if current.next_id().0 <= hosts && changes.is_empty() => {
                // Sometimes try to reuse an old node id.
                let old = NodeId(1 + rng.below(current.next_id().0));
                let node = if rng.chance(1, 6) { old } else { current.next_id() };
                Some(MemberChange::Add { node, address: address_of(node) })
            }
            3 if rng.chance(1, 4) => pick(rng, &current.members()).map(MemberChange::Promote),
            0..=4 => pick(rng, current.learners()).map(MemberChange::Promote),
            5 => pick(rng, current.voters()).map(MemberChange::Demote),
            6 => pick(rng, current.voters()).map(MemberChange::Remove),
            _ => pick(rng, &current.members()).map(MemberChange::Remove),
        };
        changes.extend(change.filter(|change| !changes.contains(change)));
    }
    changes
}
