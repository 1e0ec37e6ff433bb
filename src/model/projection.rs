//! Predicts the run states, link rules and membership directly after an operation.
//!
//! Link rules are combined as in the real network. Consequences such as elections are not modeled.

use super::cluster_view::{ActiveFault, ClusterView, LinkState};
use super::faults::Rules;
use super::impact::{self, CUT};
use super::member_plan::MemberPlan;
use super::message::Message;
use super::native_report::RunState;
use super::node_view::NodeView;
use super::operation::{LinkRule, Links, Operation, Target};
use crate::raft::{NodeId, Role};

/// Returns the cluster's state directly after an operation. Returns `None` if the operation affects
/// no node, link or member, or would be refused.
pub(crate) fn project(view: &ClusterView, operation: &Operation) -> Option<ClusterView> {
    let mut projected = apply(view, operation)?;
    if let Operation::Restart(target) | Operation::Unpause(target) = operation {
        forget_probes(&mut projected, &impact::target_nodes(view, *target));
    }
    // On a node with an injected disk delay, that delay explains `unsynced_for`. Clear the field, so
    // that the disk does not look slow if the operation heals the fault.
    let delayed = view.faults.iter().filter(|fault| fault.disk_delay.is_some()).flat_map(|fault| &fault.nodes);
    for node in projected.nodes.iter_mut().filter(|node| delayed.clone().any(|id| *id == node.id)) {
        node.vitals.unsynced_for = None;
    }
    Some(projected)
}

fn apply(view: &ClusterView, operation: &Operation) -> Option<ClusterView> {
    let mut projected = view.clone();
    let change = |projected: &mut ClusterView, target: Target, change: &dyn Fn(&mut NodeView)| {
        let targets = impact::target_nodes(view, target);
        projected.nodes.iter_mut().filter(|node| targets.contains(&node.id)).for_each(change);
    };
    match operation {
        Operation::Crash(target) | Operation::CrashFor { target, .. } => change(&mut projected, *target, &|node| {
            if !matches!(node.run_state, RunState::Halted { .. }) {
                node.run_state = RunState::Crashed { at: view.real_now };
                node.set_waiting(matches!(operation, Operation::CrashFor { .. }));
            }
        }),
        Operation::FillDisk(target) | Operation::FailDisk(target) => change(&mut projected, *target, &|node| {
            if node.is_running() {
                node.run_state = RunState::Halted { reason: Message::default(), cause: None };
                node.set_waiting(true);
            }
        }),
        Operation::Pause(target) => change(&mut projected, *target, &|node| {
            if node.is_running() {
                node.run_state = RunState::Paused;
            }
        }),
        Operation::Unpause(target) => change(&mut projected, *target, &|node| {
            if node.run_state == RunState::Paused {
                node.run_state = RunState::Running;
            }
        }),
        Operation::Restart(target) => change(&mut projected, *target, &|node| {
            if matches!(
                node.run_state,
                RunState::Crashed { .. } | RunState::Halted { .. } | RunState::Unreachable { .. }
            ) {
                if let Some(connection) = &mut node.connection {
                    connection.failure = None;
                }
                node.run_state = RunState::Running;
                node.role = node.role.and(Some(Role::Follower));
                node.leader = None;
            }
        }),
        Operation::SlowDisk { node, delay } => {
            let nodes = impact::target_nodes(view, *node);
            for fault in projected.faults.iter_mut().filter(|fault| fault.disk_delay.is_some()) {
                fault.nodes.retain(|node| !nodes.contains(node));
            }
            let disk_delay = Some(*delay).filter(|delay| !delay.is_zero());
            projected.faults.push(ActiveFault { nodes, disk_delay, ..ActiveFault::default() });
        }
        Operation::Isolate(_) | Operation::Partition(_) | Operation::Link { .. } => {
            let ends_cuts = matches!(operation, Operation::Partition(_));
            let new = impact::new_rules(view, operation);
            update_link_rules(&mut projected, |rules| {
                if ends_cuts {
                    rules.retain(|(_, rule)| *rule != CUT);
                }
                rules.extend(new);
            });
        }
        Operation::Heal => {
            projected.links.clear();
            projected.faults.clear();
        }
        Operation::HealLinks(links) => update_link_rules(&mut projected, |rules| {
            rules.retain(|(one, _)| !matches!(one, Links::One { from, to } if links.covers(*from, *to)));
        }),
        Operation::Members(change) => {
            let plan = MemberPlan::of(view, change).ok()?;
            projected.nodes.retain(|node| plan.after.is_member(node.id));
            projected.nodes.extend(plan.added.map(|node| NodeView::new(node, RunState::Running, None)));
            projected.members = plan.after;
        }
        Operation::Transfer(_) => {}
        _ => return None,
    }
    Some(projected)
}

/// Discards the measurements of all links to and from `nodes`. These nodes were stopped, so their
/// silence must not be taken for a link failure.
fn forget_probes(projected: &mut ClusterView, nodes: &[NodeId]) {
    for node in &mut projected.nodes {
        let is_hit = nodes.contains(&node.id);
        node.environment.links.retain(|link| !is_hit && !nodes.contains(&link.peer));
    }
}

/// Expands the fault rules to one per directed link, and applies `change` to that list.
fn update_link_rules(projected: &mut ClusterView, change: impl FnOnce(&mut Vec<(Links, LinkRule)>)) {
    let ids: Vec<NodeId> = projected.nodes.iter().map(|node| node.id).collect();
    let single = |rules: &[(Links, LinkRule)]| {
        let mut all = Rules::new(ids.iter().copied(), 0);
        for (links, rule) in rules {
            all.set(*links, *rule);
        }
        all.list().collect::<Vec<_>>()
    };
    let now: Vec<_> = projected.links.iter().map(|state| (state.links, state.rule)).collect();
    let mut rules = single(&now);
    change(&mut rules);
    projected.links = single(&rules).into_iter().map(|(links, rule)| LinkState { links, rule }).collect();
}
