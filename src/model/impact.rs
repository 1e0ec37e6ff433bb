//! Estimates whether an operation would cost a cluster its leader or its quorum.
//!
//! Unresponsive nodes count as down. A link must work in both directions, because a leader needs
//! replies. A delay of an election timeout or more counts as a cut. Healing has no impact.

use std::time::Duration;

use super::cluster_view::{ClusterView, Hosting, LinkState};
use super::faults::{ClockRate, Rules};
use super::grammar;
use super::member_plan::MemberPlan;
use super::narrate::safe;
use super::node_view::NodeView;
use super::operation::{LinkRule, Links, MemberOperation, Operation, Target};
use super::pace::TICK;
use crate::raft::{Configuration, NodeId, Ticks, format_node_ids};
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

/// The state of the nodes and links after an operation.
struct Topology<'a> {
    view: &'a ClusterView,
    /// The nodes that the operation targets.
    targets: Vec<NodeId>,
    stopped: Vec<NodeId>,
    cut: Vec<(NodeId, NodeId)>,
    /// The links that the operation affects, whether or not it cuts them.
    touched: Vec<(NodeId, NodeId)>,
    /// Whether the operation replaces the existing link cuts.
    replaces: bool,
}

impl<'a> Topology<'a> {
    fn now(view: &'a ClusterView) -> Self {
        Self { view, targets: Vec::new(), stopped: Vec::new(), cut: Vec::new(), touched: Vec::new(), replaces: false }
    }

    fn is_available(&self, node: &NodeView) -> bool {
        node.is_running() && self.view.hindrance(node.id).is_none() && !self.stopped.contains(&node.id)
    }

    fn passes(&self, from: NodeId, to: NodeId) -> bool {
        !self.cut.contains(&(from, to)) && (self.replaces || !self.view.is_cut(from, to))
    }

    /// Returns the voters that have two-way connections to a majority.
    fn could_lead(&self) -> Vec<NodeId> {
        let able: Vec<NodeId> =
            self.view.nodes.iter().filter(|node| self.is_available(node)).map(|node| node.id).collect();
        let members = &self.view.members;
        let reaches = |one: NodeId, other: NodeId| {
            other == one || (able.contains(&other) && self.passes(one, other) && self.passes(other, one))
        };
        let could = |one: &NodeId| members.is_voter(*one) && members.is_majority(|other| reaches(*one, other));
        able.iter().copied().filter(could).collect()
    }
}

pub(super) fn target_nodes(view: &ClusterView, target: Target) -> Vec<NodeId> {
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
fn severs(view: &ClusterView, rule: LinkRule) -> bool {
    match rule {
        LinkRule::Cut { .. } => true,
        LinkRule::Loss { .. } | LinkRule::Corrupt { .. } => rule.stops_all(),
        LinkRule::Delay { delay_us, .. } => {
            ClusterDuration::from_micros(delay_us) >= shortest_election_timeout(&view.nodes) * TICK
        }
        LinkRule::Duplicate { .. } | LinkRule::Reorder { .. } | LinkRule::Bandwidth { .. } => false,
    }
}

fn after<'a>(view: &'a ClusterView, operation: &Operation) -> Option<Topology<'a>> {
    let ids: Vec<NodeId> = view.nodes.iter().map(|node| node.id).collect();
    let pairs = || ids.iter().flat_map(|from| ids.iter().map(move |to| (*from, *to))).filter(|(from, to)| from != to);
    let mut after = Topology::now(view);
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
        Operation::SlowDisk { node, .. } | Operation::SkewClock { node, .. } => {
            after.targets = target_nodes(view, *node);
        }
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

/// Returns the link rules that a network fault installs, in order.
pub(super) fn new_rules(view: &ClusterView, operation: &Operation) -> Vec<(Links, LinkRule)> {
    if let Operation::Link { links, rule } = operation {
        return vec![(*links, *rule)];
    }
    let cut = after(view, operation).map_or_default(|after| after.cut);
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
    let now = Topology::now(view);
    let projected = after(view, operation)?;
    let before = now.could_lead();
    let left = projected.could_lead();
    let takes_node = view.nodes.iter().any(|node| node.is_running() && projected.stopped.contains(&node.id));
    let takes_link = projected.cut.iter().any(|(from, to)| now.passes(*from, *to));
    // The operation has an impact only if it stops a running node or cuts a working link. Repeating
    // an active fault does neither.
    let takes = takes_node || takes_link;
    let leader = view.leader().filter(|_| takes);
    let lost = leader.filter(|leader| {
        projected.stopped.contains(&leader.id) || (before.contains(&leader.id) && !left.contains(&leader.id))
    });
    let loses_quorum = takes && left.is_empty();
    let cluster = safe(&view.name).trim().to_owned();
    let confirmation = match lost {
        None if !loses_quorum => String::new(),
        Some(leader) if !loses_quorum => leader.id.to_string(),
        _ if cluster.is_empty() => String::from("quorum"),
        _ => cluster,
    };
    let taken = before.iter().filter(|id| !left.contains(id)).count();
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
        count: format!("{taken} of {} nodes would stop counting toward the majority", view.nodes.len()),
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
fn links(projected: &Topology<'_>) -> String {
    let touched = if projected.touched.is_empty() { &projected.cut } else { &projected.touched };
    match touched.as_slice() {
        [(from, to)] => format!("the link {from}>{to}"),
        many => format!("{} links", many.len()),
    }
}

/// Whether adding the `new` rules to the `active` ones leaves no voter with two-way connections to
/// a majority.
pub(crate) fn leaves_no_majority(members: &Configuration, active: &[LinkState], new: &[(Links, LinkRule)]) -> bool {
    let mut rules = Rules::new(members.members(), 0);
    let active = active.iter().map(|state| (state.links, state.rule));
    for (links, rule) in active.chain(new.iter().copied()) {
        rules.set(links, rule);
    }
    let open = |node: NodeId, other: NodeId| other == node || !(rules.is_cut(node, other) || rules.is_cut(other, node));
    !members.voters().iter().any(|node| members.is_majority(|other| open(*node, other)))
}

impl ClusterView {
    /// Whether an injected fault drops all messages from `from` to `to`.
    pub(crate) fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.rules_on(from, to).any(LinkRule::stops_all)
    }

    /// Whether neither direction between two nodes is cut. A node is connected to itself.
    #[must_use]
    pub fn are_connected(&self, one: NodeId, other: NodeId) -> bool {
        one == other || !(self.is_cut(one, other) || self.is_cut(other, one))
    }
}
