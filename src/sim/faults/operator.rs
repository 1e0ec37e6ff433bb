//! A simulated operator who adds, promotes, demotes, removes and replaces members during the fault
//! phase (paper §6).
//!
//! In every configuration that may take effect, a majority of the voters has undamaged disks. The
//! exception is a plan with `beyond_model` set.

use crate::node::NodeInput;
use crate::raft::rng::Rng;
use crate::raft::{Configuration, Index, MemberChange, NodeId};
use crate::sim::context::Context;
use crate::sim::coverage::Situation;
use crate::sim::events::Action;
use crate::sim::host::{Hosts, node_id};
use crate::sim::network::Network;

/// Asks a node, usually the leader, for a random membership change generated from the seed
/// `draw`.
pub(super) fn change_members(ctx: &mut Context<'_>, hosts: &mut Hosts, network: &Network, draw: u64) -> Option<Action> {
    let mut rng = Rng::new(draw);
    let any = rng.below(hosts.len() as u64) as usize;
    let host = hosts.leader().filter(|_| !rng.chance(1, 8)).unwrap_or(any);
    request_change(ctx, hosts, network, host, &mut rng)
}

/// Asks a partitioned leader to transfer leadership or, if the run allows it, to change the
/// membership.
pub(in crate::sim) fn request_from_stranded_leader(
    ctx: &mut Context<'_>,
    hosts: &mut Hosts,
    network: &Network,
    host: usize,
) -> Option<Action> {
    let mut rng = Rng::new(ctx.timing.next_u64());
    if ctx.is_healing() {
        return None;
    }
    if ctx.plan.spares > 0 && rng.chance(1, 2) {
        return request_change(ctx, hosts, network, host, &mut rng);
    }
    let to = rng.chance(1, 2).then(|| node_id(rng.below(hosts.len() as u64) as usize));

    Some(hosts[host].request(|ticket| NodeInput::Transfer { ticket, to }))
}

/// Asks the leader to update the address of the member at position `member`. The new address is
/// wrong unless `is_correct` is set.
pub(super) fn readdress(hosts: &mut Hosts, network: &Network, member: u64, is_correct: bool) -> Option<Action> {
    let leader = hosts.leader()?;
    let members = hosts[leader].members().map_or_default(Configuration::members);
    let node = members.get(member as usize % members.len().max(1)).copied()?;
    let address = if is_correct { network.address_of(node) } else { format!("{node}:1") };
    let changes = vec![MemberChange::Move { node, address }];
    Some(hosts[leader].request(|ticket| NodeInput::ChangeMembers { ticket, changes, decided_on: None }))
}

fn request_change(
    ctx: &mut Context<'_>,
    hosts: &mut Hosts,
    network: &Network,
    host: usize,
    rng: &mut Rng,
) -> Option<Action> {
    let current = hosts[host].members()?.clone();
    let changes = draw_changes(rng, &current, hosts.len() as u64, |node| network.address_of(node));
    // Invalid changes are sent too, because the node must refuse them.
    let next = current.changed(&changes).unwrap_or_else(|_| current.clone());
    let unreliable = hosts.unreliable(ctx);
    if !ctx.plan.beyond_model && !next.is_majority(|voter| !unreliable.contains(&voter)) {
        return None;
    }
    let decided_on = match rng.below(8) {
        0..=3 => None,
        // Simulate a request that is based on an outdated configuration.
        4 => Some(Index(rng.below(current.index().0 + 1))),
        _ => Some(current.index()),
    };
    ctx.coverage.hit(Situation::MembershipChangeRequested);
    ctx.coverage.hit_if(Situation::SeveralMembersAtOnce, changes.len() > 1);
    ctx.log(|| format!("{} is asked for `{current}` to `{next}`", node_id(host)));
    Some(hosts[host].request(|ticket| NodeInput::ChangeMembers { ticket, changes, decided_on }))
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
