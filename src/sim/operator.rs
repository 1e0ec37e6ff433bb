//! An operator who adds, promotes, demotes, removes and replaces members while everything else goes wrong (paper §6).
//!
//! Kept true: unless the plan goes beyond the model, every configuration that may come into force has a majority of sound
//! disks.
//! Not here: how members change (`raft/membership.rs`), whether they may (`check/members.rs`).

use super::coverage::Situation;
use super::world::World;
use crate::check::CheckResult;
use crate::node::NodeInput;
use crate::raft::rng::Rng;
use crate::raft::{Configuration, Index, MemberChange, NodeId};

impl World<'_> {
    /// Asks a node, mostly the leader, for a change of the members; `draw` decides which.
    pub(super) fn change_members(&mut self, draw: u64) -> CheckResult {
        let mut rng = Rng::new(draw);
        let any = rng.below(self.hosts.len() as u64) as usize;
        let host = self.leader().filter(|_| !rng.chance(1, 8)).unwrap_or(any);
        self.ask_for_change(host, &mut rng)
    }

    /// Asks a leader that was cut off for a transfer, or for a change if the run has any.
    pub(super) fn ask_stranded(&mut self, host: usize) -> CheckResult {
        let mut rng = Rng::new(self.timing.next_u64());
        if self.healing.has_begun() {
            return Ok(());
        }
        if self.plan.spares > 0 && rng.chance(1, 2) {
            return self.ask_for_change(host, &mut rng);
        }
        let to = rng.chance(1, 2).then(|| Self::id(rng.below(self.hosts.len() as u64) as usize));
        let ticket = self.hosts[host].new_ticket();
        self.give(host, NodeInput::Transfer { ticket, to })
    }

    /// Tells the leader an address of its n-th member.
    pub(super) fn readdress(&mut self, member: u64, is_right: bool) -> CheckResult {
        let Some(leader) = self.leader() else { return Ok(()) };
        let members = self.hosts[leader].members().map(Configuration::members).unwrap_or_default();
        let Some(node) = members.get(member as usize % members.len().max(1)).copied() else { return Ok(()) };
        let address = if is_right { self.address_of(node) } else { format!("{node}:1") };
        let (ticket, changes) = (self.hosts[leader].new_ticket(), vec![MemberChange::Move { node, address }]);
        self.give(leader, NodeInput::ChangeMembers { ticket, changes, decided_on: None })
    }

    fn ask_for_change(&mut self, host: usize, rng: &mut Rng) -> CheckResult {
        let Some(now) = self.hosts[host].members().cloned() else { return Ok(()) };
        let changes = draw_changes(rng, &now, self.hosts.len() as u64, |node| self.address_of(node));
        // A change that is impossible must be refused.
        let next = now.changed(&changes).unwrap_or_else(|_| now.clone());
        let unsound = self.unsound();
        if !self.plan.beyond_model && !is_tolerable(&next, &unsound) {
            return Ok(());
        }
        let decided_on = match rng.below(8) {
            0..=3 => None,
            // The operator looked some time ago.
            4 => Some(Index(rng.below(now.index().0 + 1))),
            _ => Some(now.index()),
        };
        self.coverage.hit(Situation::MembersAsked);
        self.coverage.hit_if(Situation::SeveralMembersAtOnce, changes.len() > 1);
        self.trace.line(self.now_us, || format!("{} is asked for `{now}` to `{next}`", Self::id(host)));
        let ticket = self.hosts[host].new_ticket();
        self.give(host, NodeInput::ChangeMembers { ticket, changes, decided_on })
    }

    /// The nodes that cannot be relied on.
    pub(super) fn unsound(&self) -> Vec<NodeId> {
        (0..self.hosts.len()).filter(|host| self.is_unsound(*host)).map(Self::id).collect()
    }

    /// Whether every configuration that may come into force has a majority without these nodes.
    pub(super) fn can_spare(&self, nodes: &[NodeId]) -> bool {
        self.judge.possible_members().all(|configuration| is_tolerable(configuration, nodes))
    }

    /// The nodes of the healed core that must work: those that are members now. One that by its damaged log is the only
    /// voter does not start; the others do without it.
    pub(super) fn working_members(&self) -> Vec<usize> {
        let now = self.judge.members();
        let works = |host: &usize| now.is_member(Self::id(*host)) && !self.hosts[*host].dead;
        self.healing.members().filter(works).collect()
    }

    /// Those of the core that must work and vote.
    pub(super) fn working_voters(&self) -> Vec<usize> {
        let now = self.judge.members();
        self.working_members().into_iter().filter(|host| now.is_voter(Self::id(*host))).collect()
    }
}

fn is_tolerable(configuration: &Configuration, unsound: &[NodeId]) -> bool {
    configuration.is_majority(|voter| !unsound.contains(&voter))
}

fn draw_changes(
    rng: &mut Rng,
    now: &Configuration,
    hosts: u64,
    address_of: impl Fn(NodeId) -> String,
) -> Vec<MemberChange> {
    let pick = |rng: &mut Rng, nodes: &[NodeId]| nodes.get(rng.below(nodes.len().max(1) as u64) as usize).copied();
    let mut changes = Vec::new();
    for _ in 0..=rng.below(3) {
        let change = match rng.below(8) {
            0..=2 if now.next_id().0 <= hosts && changes.is_empty() => {
                // Some operators try an old id again.
                let old = NodeId(1 + rng.below(now.next_id().0));
                let node = if rng.chance(1, 6) { old } else { now.next_id() };
                Some(MemberChange::Add { node, address: address_of(node) })
            }
            3 if rng.chance(1, 4) => pick(rng, &now.members()).map(MemberChange::Promote),
            0..=4 => pick(rng, now.learners()).map(MemberChange::Promote),
            5 => pick(rng, now.voters()).map(MemberChange::Demote),
            6 => pick(rng, now.voters()).map(MemberChange::Remove),
            _ => pick(rng, &now.members()).map(MemberChange::Remove),
        };
        changes.extend(change.filter(|change| !changes.contains(change)));
    }
    changes
}
