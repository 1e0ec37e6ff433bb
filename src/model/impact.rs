//! Estimates whether an operation would cost a cluster its leader or its quorum.
//!
//! This says what a fault does, and `Topology` whether a majority remains. A delay of an election
//! timeout or more counts as a cut. Healing has no impact.

use std::time::Duration;

use super::cluster_view::{ClusterView, Hosting};
use super::faults::ClockRate;
use super::grammar;
use super::member_plan::MemberPlan;
use super::narrate::safe;
use super::node_view::NodeView;
use super::operation::{LinkRule, Links, MemberOperation, Operation, Target};
use super::pace::TICK;
use super::topology::Topology;
use super::topology::quorum::{Ability, Majority, Quorum};
use crate::raft::{NodeId, Ticks, format_node_ids};
use crate::util::time::ClusterDuration;
use crate::util::units::or_dash;

/// The rule that drops all messages on a link.
pub(crate) const CUT: LinkRule = LinkRule::Cut { kind: None };

/// The assumed minimum election timeout, if no node reports its own.
const TIMEOUT_TICKS: u64 = 15;

/// The consequences of a disruptive operation. All texts are sanitized.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Impact {
    /// The operation as a command line.
    pub line: String,
    /// A description of the affected nodes or links.
    pub target: String,
    /// A description of how many nodes stop counting toward the majority.
    pub count: String,
    /// A description of how long the effect lasts.
    pub duration: &'static str,
    pub loses_leader: bool,
    /// Whether the cluster would lose its quorum.
    pub loses_quorum: bool,
    /// The text that the user must type to confirm the operation. Empty if the cluster keeps both
    /// its leader and its quorum.
    pub confirmation: String,
}

impl Impact {
    /// Whether neither the leader nor the quorum would be lost.
    pub(crate) const fn is_mild(&self) -> bool {
        !self.loses_leader && !self.loses_quorum
    }
}

/// Replaces `Target::Leader` with the current leader's ID. The operation then affects the node that
/// the user confirmed, even if the leader changes.
pub(crate) fn resolve(view: &ClusterView, mut operation: Operation) -> Operation {
    if let Operation::Crash(target)
    | Operation::CrashFor { target, .. }
    | Operation::Pause(target)
    | Operation::Isolate(target)
    | Operation::SlowDisk { node: target, .. }
    | Operation::FillDisk(target)
    | Operation::FailDisk(target)
    | Operation::SkewClock { node: target, .. } = &mut operation
        && *target == Target::Leader
        && let Some(leader) = view.leader()
    {
        *target = Target::Node(leader.id);
    }
    operation
}

/// What a fault does to nodes and links.
#[derive(Default)]
struct Effect {
    /// The nodes that the operation targets.
    targets: Vec<NodeId>,
    stopped: Vec<NodeId>,
    /// The nodes that run on, but store nothing.
    stalled: Vec<NodeId>,
    cut: Vec<(NodeId, NodeId)>,
    /// The links that the operation affects, whether or not it cuts them.
    touched: Vec<(NodeId, NodeId)>,
    /// Whether the operation replaces the cuts that were injected before.
    replaces: bool,
}

impl Effect {
    fn applied_to(&self, now: &Quorum) -> Quorum {
        let mut after = now.clone();
        if self.replaces {
            after.heal();
        }
        for (from, to) in &self.cut {
            after.cut(*from, *to);
        }
        for node in &self.stopped {
            after.impair(*node, Ability::Absent);
        }
        for node in &self.stalled {
            after.impair(*node, Ability::Hindered);
        }
        after
    }

    /// Whether it takes anything that works now. Repeating an active fault does not.
    fn takes_from(&self, now: &Quorum) -> bool {
        let takes_node = self.stopped.iter().chain(&self.stalled).any(|node| now.ability(*node) > Ability::Absent);
        takes_node || self.cut.iter().any(|(from, to)| now.passes(*from, *to))
    }
}

pub(crate) fn target_nodes(view: &ClusterView, target: Target) -> Vec<NodeId> {
    match target {
        Target::Node(node) => vec![node],
        Target::Leader => view.leader().map(|leader| leader.id).into_iter().collect(),
        Target::All => view.nodes.iter().map(|node| node.id).collect(),
    }
}

/// The shortest election timeout that any node reports, in ticks.
pub(crate) fn shortest_election_timeout(nodes: &[NodeView]) -> Ticks {
    let timeouts = nodes.iter().filter_map(|node| Some(node.vitals.election_timeout? / TICK));
    timeouts.min().unwrap_or(TIMEOUT_TICKS)
}

/// The median of the election timeouts that the nodes report, in ticks. One member with a very
/// short timeout must not make every normal wait look like a fault.
pub(crate) fn usual_election_timeout(nodes: &[NodeView]) -> Ticks {
    let mut timeouts: Vec<_> = nodes.iter().filter_map(|node| Some(node.vitals.election_timeout? / TICK)).collect();
    timeouts.sort_unstable();
    timeouts.get(timeouts.len() / 2).copied().unwrap_or(TIMEOUT_TICKS)
}

/// Whether a rule prevents heartbeats from arriving within the election timeout.
pub(super) fn severs(view: &ClusterView, rule: LinkRule) -> bool {
    match rule {
        LinkRule::Cut { .. } => true,
        LinkRule::Loss { .. } | LinkRule::Corrupt { .. } => rule.stops_all(),
        LinkRule::Delay { delay_us, .. } => {
            ClusterDuration::from_micros(delay_us) >= shortest_election_timeout(&view.nodes) * TICK
        }
        LinkRule::Duplicate { .. } | LinkRule::Reorder { .. } | LinkRule::Bandwidth { .. } => false,
    }
}

fn effect(view: &ClusterView, operation: &Operation) -> Option<Effect> {
    let ids: Vec<NodeId> = view.nodes.iter().map(|node| node.id).collect();
    let pairs = || ids.iter().flat_map(|from| ids.iter().map(move |to| (*from, *to))).filter(|(from, to)| from != to);
    let mut after = Effect::default();
    match operation {
        Operation::Crash(target)
        | Operation::CrashFor { target, .. }
        | Operation::Pause(target)
        | Operation::FillDisk(target)
        | Operation::FailDisk(target) => {
            after.targets = target_nodes(view, *target);
            after.stopped.clone_from(&after.targets);
        }
        Operation::Isolate(target) => {
            let targets = target_nodes(view, *target);
            after.cut = pairs().filter(|(from, to)| targets.contains(from) || targets.contains(to)).collect();
            after.targets = targets;
        }
        Operation::Partition(groups) => {
            // If only one group is given, the unlisted nodes form a second group. If several are
            // given, each unlisted node is isolated.
            let rest = groups.len();
            let side = |id: &NodeId| groups.iter().position(|group| group.contains(id)).unwrap_or(rest);
            let apart = |from: &NodeId, to: &NodeId| side(from) != side(to) || (rest > 1 && side(from) == rest);
            after.cut = pairs().filter(|(from, to)| apart(from, to)).collect();
            after.replaces = true;
        }
        Operation::Link { links, rule } => {
            after.touched = pairs().filter(|(from, to)| links.covers(*from, *to)).collect();
            if severs(view, *rule) {
                after.cut.clone_from(&after.touched);
            }
        }
        Operation::SlowDisk { node, delay } => {
            after.targets = target_nodes(view, *node);
            if Topology::of(view).is_stall(*delay) {
                after.stalled.clone_from(&after.targets);
            }
        }
        Operation::SkewClock { node, .. } => after.targets = target_nodes(view, *node),
        Operation::FlipByte { node, .. } => after.targets = vec![*node],
        Operation::Submit { .. }
        | Operation::Read { .. }
        | Operation::Unpause(_)
        | Operation::Restart(_)
        | Operation::Heal
        | Operation::HealLinks(_)
        | Operation::Load { .. }
        | Operation::LoadStop
        | Operation::Snapshot(_)
        | Operation::Transfer(_)
        | Operation::Members(_)
        | Operation::Wait { .. }
        | Operation::Status
        | Operation::Why(_)
        | Operation::Stop
        | Operation::Resume
        | Operation::Rules(_)
        | Operation::Pace(_)
        | Operation::Arm { .. }
        | Operation::Disarm
        | Operation::Simulation(_)
        | Operation::Quit => return None,
    }
    Some(after)
}

/// Returns what is left of a quorum after a fault, a change of members or a transfer. Returns `None`
/// for other operations, which take nothing away.
pub(crate) fn quorum_after(view: &ClusterView, operation: &Operation, now: &Quorum) -> Option<Quorum> {
    match operation {
        Operation::Transfer(_) => Some(now.clone()),
        Operation::Members(change) => {
            let plan = MemberPlan::of(view, change).ok()?;
            let mut after = now.clone();
            after.change_members(plan.after, plan.added);
            Some(after)
        }
        _ => Some(effect(view, operation)?.applied_to(now)),
    }
}

/// Returns the link rules that a network fault installs, in order.
pub(super) fn new_rules(view: &ClusterView, operation: &Operation) -> Vec<(Links, LinkRule)> {
    if let Operation::Link { links, rule } = operation {
        return vec![(*links, *rule)];
    }
    let cut = effect(view, operation).map_or_default(|after| after.cut);
    cut.into_iter().map(|(from, to)| (Links::One { from, to }, CUT)).collect()
}

/// Returns the form of a fault that an attached console can undo.
pub(crate) fn undoable(fault: Operation, duration: Duration) -> Operation {
    match fault {
        Operation::Crash(target) => Operation::CrashFor { target, duration },
        other => other,
    }
}

/// Returns how long a fault on an attached cluster lasts, unless the user says otherwise.
pub(crate) const fn default_ttl(loses_quorum: bool) -> Duration {
    Duration::from_secs(if loses_quorum { 30 } else { 60 })
}

/// Whether the operation's effect on an attached cluster ends when the session closes. This is true
/// of link, disk and clock faults, of a timed crash, and of a load generator with no time limit.
pub(crate) const fn ends_with_session(operation: &Operation) -> bool {
    match operation {
        Operation::Isolate(_) | Operation::Partition(_) | Operation::FillDisk(_) | Operation::CrashFor { .. } => true,
        Operation::Link { rule, .. } => !rule.is_noop(),
        Operation::SlowDisk { delay, .. } => !delay.is_zero(),
        Operation::SkewClock { rate, .. } => !rate.is_normal(),
        Operation::Load { duration, .. } => duration.is_none(),
        Operation::Submit { .. }
        | Operation::Read { .. }
        | Operation::Crash(_)
        | Operation::Pause(_)
        | Operation::Unpause(_)
        | Operation::Restart(_)
        | Operation::Heal
        | Operation::HealLinks(_)
        | Operation::FailDisk(_)
        | Operation::FlipByte { .. }
        | Operation::Snapshot(_)
        | Operation::Transfer(_)
        | Operation::Members(_)
        | Operation::LoadStop
        | Operation::Wait { .. }
        | Operation::Status
        | Operation::Why(_)
        | Operation::Stop
        | Operation::Resume
        | Operation::Rules(_)
        | Operation::Pace(_)
        | Operation::Arm { .. }
        | Operation::Disarm
        | Operation::Simulation(_)
        | Operation::Quit => false,
    }
}

/// Whether the operation injects a fault.
pub(crate) const fn is_fault(operation: &Operation) -> bool {
    matches!(
        operation,
        Operation::Crash(_)
            | Operation::CrashFor { .. }
            | Operation::Pause(_)
            | Operation::FailDisk(_)
            | Operation::Isolate(_)
            | Operation::Partition(_)
            | Operation::Link { .. }
            | Operation::SlowDisk { .. }
            | Operation::FillDisk(_)
            | Operation::SkewClock { .. }
            | Operation::FlipByte { .. }
    )
}

/// Returns the operation that undoes a fault.
pub(crate) const fn undo(operation: &Operation) -> Operation {
    match operation {
        Operation::Crash(target) | Operation::CrashFor { target, .. } | Operation::FailDisk(target) => {
            Operation::Restart(*target)
        }
        Operation::FlipByte { node, .. } => Operation::Restart(Target::Node(*node)),
        Operation::Pause(target) => Operation::Unpause(*target),
        _ => Operation::Heal,
    }
}

/// Returns the full sequence of operations that undoes a fault.
pub(crate) fn undo_all(operation: &Operation) -> Vec<Operation> {
    let restart = if let Operation::FillDisk(target) = operation { Some(Operation::Restart(*target)) } else { None };
    [undo(operation)].into_iter().chain(restart).collect()
}

/// Returns the operations that undo the fault injected by `operation`. They leave other faults
/// active where possible.
pub(crate) fn undo_only(operation: &Operation) -> Vec<Operation> {
    match operation {
        Operation::Link { links, .. } => vec![Operation::HealLinks(*links)],
        Operation::Isolate(Target::Node(node)) => vec![Operation::HealLinks(Links::Of(*node))],
        Operation::SlowDisk { node, .. } => vec![Operation::SlowDisk { node: *node, delay: ClusterDuration::ZERO }],
        Operation::SkewClock { node, .. } => vec![Operation::SkewClock { node: *node, rate: ClockRate::NORMAL }],
        _ => undo_all(operation),
    }
}

/// Estimates the impact of a fault or a forced membership change. Returns `None` for other
/// operations.
pub(crate) fn estimate(view: &ClusterView, operation: &Operation) -> Option<Impact> {
    if let Operation::Members(change) = operation {
        return of_members(view, operation, change);
    }
    let projected = effect(view, operation)?;
    let now = Topology::of(view).quorum();
    let after = projected.applied_to(&now);
    let before = now.could_lead(Ability::Able);
    let left = after.could_lead(Ability::Able);

    // A leader whose disk stalls steps down by itself, so only a stop or a cut takes it.
    let takes = projected.takes_from(&now);
    let is_taken = |leader: &&NodeView| {
        let is_cut_off = before.contains(&leader.id) && !left.contains(&leader.id) && projected.stalled.is_empty();
        takes && (projected.stopped.contains(&leader.id) || is_cut_off)
    };
    let lost = view.leader().filter(is_taken);

    // Unknown is not safe.
    let loses_quorum = takes && after.majority() != Majority::Remains;
    let cluster = safe(&view.name).trim().to_owned();
    let confirmation = match lost {
        None if !loses_quorum => String::new(),
        Some(leader) if !loses_quorum => leader.id.to_string(),
        _ if cluster.is_empty() => String::from("quorum"),
        _ => cluster,
    };
    let taken = before.iter().filter(|id| !left.contains(id)).count();
    let mut count = format!("{taken} of {} nodes would stop counting toward the majority", view.nodes.len());
    let in_doubt = after.voters_with(Ability::InDoubt);
    if loses_quorum && after.majority() == Majority::InDoubt && !in_doubt.is_empty() {
        count = format!("the majority would depend on {}, whose state is in doubt", format_node_ids(&in_doubt));
    }
    let target = match (projected.targets.as_slice(), lost) {
        ([], Some(leader)) => format!("links of {}, which leads term {}", leader.id, or_dash(leader.term)),
        ([], None) => links(&projected),
        ([one], Some(leader)) if *one == leader.id => format!("{one}, which leads term {}", or_dash(leader.term)),
        (targets, _) if projected.cut.is_empty() => format_node_ids(targets),
        (targets, _) => format!("{}: {}", format_node_ids(targets), links(&projected)),
    };
    let duration = if matches!(operation, Operation::Pause(_)) {
        "until it is resumed (P)"
    } else if projected.stopped.is_empty() {
        "until it is healed (H), expires, or this console exits"
    } else if view.session.hosting == Hosting::Attached && matches!(operation, Operation::Crash(_)) {
        "until a supervisor or a person restarts it; this console cannot"
    } else if view.session.hosting == Hosting::Attached {
        "until it is restarted (r), expires, or this console exits"
    } else {
        "until it is restarted (r)"
    };
    Some(Impact {
        line: safe(&grammar::print(operation)),
        target,
        count,
        duration,
        loses_leader: lost.is_some(),
        loses_quorum,
        confirmation,
    })
}

/// Returns the impact of a forced membership change that leaves too few working voters for a
/// quorum. The same change is refused if it is not forced.
fn of_members(view: &ClusterView, operation: &Operation, change: &MemberOperation) -> Option<Impact> {
    let MemberOperation::Forced(_) = change else { return None };
    let plan = MemberPlan::of(view, change).ok()?;
    let count = plan.describe_lost_majority(view)?;
    let cluster = safe(&view.name).trim().to_owned();
    Some(Impact {
        line: safe(&grammar::print(operation)),
        target: format!("the members {}", plan.before),
        count,
        duration: "permanently; if the other voters are lost, you must recover from a backup or a survivor \
         (docs/operating/backup.md)",
        loses_leader: false,
        loses_quorum: true,
        confirmation: if cluster.is_empty() { String::from("quorum") } else { cluster },
    })
}

/// Describes the affected links, counting each direction separately.
fn links(projected: &Effect) -> String {
    let touched = if projected.touched.is_empty() { &projected.cut } else { &projected.touched };
    match touched.as_slice() {
        [(from, to)] => format!("the link {from}>{to}"),
        many => format!("{} links", many.len()),
    }
}

/// Whether no majority remains once these rules are added to the faults that stand.
pub(crate) fn leaves_no_majority(view: &ClusterView, new: &[(Links, LinkRule)]) -> bool {
    let mut quorum = Topology::of(view).quorum();
    for (links, rule) in new {
        for (from, to) in effect(view, &Operation::Link { links: *links, rule: *rule }).map_or_default(|it| it.cut) {
            quorum.cut(from, to);
        }
    }
    quorum.majority() == Majority::Lost
}

impl ClusterView {
    /// Whether an injected rule drops all messages from `from` to `to`. For the true state of a
    /// link, ask [`Topology`].
    pub(crate) fn is_cut_by_rule(&self, from: NodeId, to: NodeId) -> bool {
        self.rules_on(from, to).any(LinkRule::stops_all)
    }

    /// Whether an injected rule cuts either direction between two different nodes.
    #[must_use]
    pub fn is_parted_by_rule(&self, one: NodeId, other: NodeId) -> bool {
        one != other && (self.is_cut_by_rule(one, other) || self.is_cut_by_rule(other, one))
    }
}
