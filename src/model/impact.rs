//! What an operation would take from a cluster: nothing that matters, the leader, or the majority. Pure.
//!
//! An estimate, from what is known now: nodes that do not answer are counted as not there.
//!
//! Kept true: links are judged in both directions, as a leader needs answers; a link that an operation would only slow
//! beyond an election timeout counts as cut; what heals takes nothing.
//! Not here: what will happen (`insight/forecast.rs`), who is asked before it is done (`tui/`, `cli/`), who may do it (`policy.rs`).

use super::grammar;
use super::member_plan::MemberPlan;
use super::narrate::safe;
use super::node_view::NodeView;
use super::observation::{ClusterView, Hosting, LinkState};
use super::operation::{LinkRule, Links, MemberOperation, Operation};
use super::target::Target;
use crate::raft::{Configuration, NodeId, TICK_US, Ticks, format_node_ids};
use crate::transport::clock::ClockRate;
use crate::transport::faults::Rules;
use crate::util::units::or_dash;

/// Nothing passes.
pub const CUT: LinkRule = LinkRule::Cut { kind: None };

/// The shortest election timeout, where none is reported.
const TIMEOUT_TICKS: u64 = 15;

/// What would be done, and lost. Its texts are safe to show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Impact {
    /// The line that asks for it.
    pub line: String,
    /// What it is done to.
    pub object: String,
    /// How many nodes it takes from those that could lead.
    pub count: String,
    /// How long it lasts.
    pub lasts: &'static str,
    pub leader: bool,
    /// Nobody can be elected any more.
    pub quorum: bool,
    /// What is to be typed; nothing, where neither would be lost.
    pub wants: String,
}

impl Impact {
    /// Whether neither the leader nor the quorum would be lost.
    #[must_use]
    pub const fn is_mild(&self) -> bool {
        !self.leader && !self.quorum
    }
}

/// The operation with `leader` replaced by who leads now: what is confirmed is what is done.
#[must_use]
pub fn resolve(view: &ClusterView, mut operation: Operation) -> Operation {
    if let Operation::Crash(target)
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

/// Nodes and links as they would be.
struct After<'a> {
    view: &'a ClusterView,
    /// Nodes that it names.
    hit: Vec<NodeId>,
    gone: Vec<NodeId>,
    cut: Vec<(NodeId, NodeId)>,
    /// Links that it does something to, whether or not that cuts them.
    touched: Vec<(NodeId, NodeId)>,
    /// Cuts of now do not stay.
    replaces: bool,
}

impl<'a> After<'a> {
    fn now(view: &'a ClusterView) -> Self {
        Self { view, hit: Vec::new(), gone: Vec::new(), cut: Vec::new(), touched: Vec::new(), replaces: false }
    }

    fn is_able(&self, node: &NodeView) -> bool {
        node.is_running() && !node.is_quarantined() && !self.gone.contains(&node.id)
    }

    fn passes(&self, from: NodeId, to: NodeId) -> bool {
        !self.cut.contains(&(from, to)) && (self.replaces || !self.view.is_cut(from, to))
    }

    /// Who could lead: those that speak with a majority, both ways.
    fn could_lead(&self) -> Vec<NodeId> {
        let able: Vec<NodeId> = self.view.nodes.iter().filter(|node| self.is_able(node)).map(|node| node.id).collect();
        let members = &self.view.members;
        let meets = |one: NodeId, other: NodeId| {
            other == one || able.contains(&other) && self.passes(one, other) && self.passes(other, one)
        };
        let could = |one: &NodeId| members.is_voter(*one) && members.is_majority(|other| meets(*one, other));
        able.iter().copied().filter(could).collect()
    }
}

pub(super) fn hit(view: &ClusterView, target: Target) -> Vec<NodeId> {
    match target {
        Target::Node(node) => vec![node],
        Target::Leader => view.leader().map(|leader| leader.id).into_iter().collect(),
        Target::All => view.nodes.iter().map(|node| node.id).collect(),
    }
}

/// The shortest election timeout that any node reports, in ticks.
#[must_use]
pub fn shortest_election_timeout(nodes: &[NodeView]) -> Ticks {
    let timeouts = nodes.iter().filter_map(|node| Some(node.vitals.election_timeout_us? / TICK_US));
    timeouts.min().unwrap_or(TIMEOUT_TICKS)
}

/// Whether a rule keeps a leader from being heard in time.
fn severs(view: &ClusterView, rule: LinkRule) -> bool {
    match rule {
        LinkRule::Cut { .. } => true,
        LinkRule::Loss { .. } | LinkRule::Corrupt { .. } => rule.stops_all(),
        LinkRule::Delay { delay_us, .. } => delay_us >= shortest_election_timeout(&view.nodes) * TICK_US,
        LinkRule::Duplicate { .. } | LinkRule::Reorder { .. } | LinkRule::Bandwidth { .. } => false,
    }
}

fn after<'a>(view: &'a ClusterView, operation: &Operation) -> Option<After<'a>> {
    let ids: Vec<NodeId> = view.nodes.iter().map(|node| node.id).collect();
    let pairs = || ids.iter().flat_map(|from| ids.iter().map(move |to| (*from, *to))).filter(|(from, to)| from != to);
    let mut after = After::now(view);
    match operation {
        Operation::Crash(target)
        | Operation::Pause(target)
        | Operation::FillDisk(target)
        | Operation::FailDisk(target) => {
            after.hit = hit(view, *target);
            after.gone.clone_from(&after.hit);
        }
        Operation::Isolate(target) => {
            let hit = hit(view, *target);
            after.cut = pairs().filter(|(from, to)| hit.contains(from) || hit.contains(to)).collect();
            after.hit = hit;
        }
        Operation::Partition(groups) => {
            // One group alone means these against all others; nodes in none of several are alone.
            let rest = groups.len();
            let side = |id: &NodeId| groups.iter().position(|group| group.contains(id)).unwrap_or(rest);
            let apart = |from: &NodeId, to: &NodeId| side(from) != side(to) || rest > 1 && side(from) == rest;
            after.cut = pairs().filter(|(from, to)| apart(from, to)).collect();
            after.replaces = true;
        }
        Operation::Link { links, rule } => {
            after.touched = pairs().filter(|(from, to)| links.covers(*from, *to)).collect();
            if severs(view, *rule) {
                after.cut.clone_from(&after.touched);
            }
        }
        Operation::SlowDisk { node, .. } | Operation::SkewClock { node, .. } => after.hit = hit(view, *node),
        Operation::FlipByte { node, .. } => after.hit = vec![*node],
        Operation::Submit { .. }
        | Operation::Read { .. }
        | Operation::Unpause(_)
        | Operation::Restart(_)
        | Operation::Heal
        | Operation::HealLinks(_)
        | Operation::Load { .. }
        | Operation::LoadStop
        | Operation::Transfer(_)
        | Operation::Members(_)
        | Operation::Wait { .. }
        | Operation::Status
        | Operation::Why(_)
        | Operation::Stop
        | Operation::Resume
        | Operation::Pace(_)
        | Operation::Arm { .. }
        | Operation::Disarm
        | Operation::Simulation(_)
        | Operation::Quit => return None,
    }
    Some(after)
}

/// The rules that a fault of links puts on them, in the order in which they are set.
pub(super) fn new_rules(view: &ClusterView, operation: &Operation) -> Vec<(Links, LinkRule)> {
    if let Operation::Link { links, rule } = operation {
        return vec![(*links, *rule)];
    }
    let cut = after(view, operation).map(|after| after.cut).unwrap_or_default();
    cut.into_iter().map(|(from, to)| (Links::One { from, to }, CUT)).collect()
}

/// Whether it lasts no longer than the session, where the cluster is not its own: a fault, or a load without an end.
#[must_use]
pub const fn ends_with_session(operation: &Operation) -> bool {
    match operation {
        Operation::Isolate(_) | Operation::Partition(_) | Operation::FillDisk(_) => true,
        Operation::Link { rule, .. } => !rule.is_noop(),
        Operation::SlowDisk { delay_us, .. } => *delay_us > 0,
        Operation::SkewClock { rate, .. } => !rate.is_normal(),
        Operation::Load { duration_us, .. } => duration_us.is_none(),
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
        | Operation::Transfer(_)
        | Operation::Members(_)
        | Operation::LoadStop
        | Operation::Wait { .. }
        | Operation::Status
        | Operation::Why(_)
        | Operation::Stop
        | Operation::Resume
        | Operation::Pace(_)
        | Operation::Arm { .. }
        | Operation::Disarm
        | Operation::Simulation(_)
        | Operation::Quit => false,
    }
}

/// Whether it is done to break something.
#[must_use]
pub const fn is_fault(operation: &Operation) -> bool {
    matches!(
        operation,
        Operation::Crash(_)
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

/// What takes an operation back.
#[must_use]
pub const fn undo(operation: &Operation) -> Operation {
    match operation {
        Operation::Crash(target) | Operation::FailDisk(target) => Operation::Restart(*target),
        Operation::FlipByte { node, .. } => Operation::Restart(Target::Node(*node)),
        Operation::Pause(target) => Operation::Unpause(*target),
        _ => Operation::Heal,
    }
}

/// All that takes an operation back, in this order.
#[must_use]
pub fn undo_all(operation: &Operation) -> Vec<Operation> {
    let restart = if let Operation::FillDisk(target) = operation { Some(Operation::Restart(*target)) } else { None };
    [undo(operation)].into_iter().chain(restart).collect()
}

/// The same, but faults on other links and nodes stay in force, where an operation can tell them apart.
#[must_use]
pub fn undo_alone(operation: &Operation) -> Vec<Operation> {
    match operation {
        Operation::Link { links, .. } => vec![Operation::HealLinks(*links)],
        Operation::Isolate(Target::Node(node)) => vec![Operation::HealLinks(Links::Of(*node))],
        Operation::SlowDisk { node, .. } => vec![Operation::SlowDisk { node: *node, delay_us: 0 }],
        Operation::SkewClock { node, .. } => vec![Operation::SkewClock { node: *node, rate: ClockRate::NORMAL }],
        _ => undo_all(operation),
    }
}

/// What an operation would do, if it is a fault, or a forced change of the members.
#[must_use]
pub fn of(view: &ClusterView, operation: &Operation) -> Option<Impact> {
    if let Operation::Members(change) = operation {
        return of_members(view, operation, change);
    }
    let now = After::now(view);
    let then = after(view, operation)?;
    let (before, left) = (now.could_lead(), then.could_lead());
    let takes_node = view.nodes.iter().any(|node| node.is_running() && then.gone.contains(&node.id));
    let takes_link = then.cut.iter().any(|(from, to)| now.passes(*from, *to));
    // What is there already takes nothing.
    let takes = takes_node || takes_link;
    let leader = view.leader().filter(|_| takes);
    let lost = leader
        .filter(|leader| then.gone.contains(&leader.id) || before.contains(&leader.id) && !left.contains(&leader.id));
    let quorum = takes && left.is_empty();
    let cluster = safe(&view.name).trim().to_owned();
    let wants = match lost {
        None if !quorum => String::new(),
        Some(leader) if !quorum => leader.id.to_string(),
        _ if cluster.is_empty() => String::from("quorum"),
        _ => cluster,
    };
    let taken = before.iter().filter(|id| !left.contains(id)).count();
    let object = match (then.hit.as_slice(), lost) {
        ([], Some(leader)) => format!("links of {}, which leads term {}", leader.id, or_dash(leader.term)),
        ([], None) => links(&then),
        ([one], Some(leader)) if *one == leader.id => format!("{one}, which leads term {}", or_dash(leader.term)),
        (hit, _) if then.cut.is_empty() => format_node_ids(hit),
        (hit, _) => format!("{}: {}", format_node_ids(hit), links(&then)),
    };
    let lasts = if matches!(operation, Operation::Pause(_)) {
        "until it is resumed (P)"
    } else if then.gone.is_empty() {
        "until it is healed (H), expires, or this console exits"
    } else if view.session.hosting == Hosting::Attached {
        "until it is restarted on its own machine"
    } else {
        "until it is restarted (r)"
    };
    Some(Impact {
        line: safe(&grammar::print(operation)),
        object,
        count: format!("{taken} of {} nodes would stop counting toward the majority", view.nodes.len()),
        lasts,
        leader: lost.is_some(),
        quorum,
        wants,
    })
}

/// What a forced change of the members takes: it ends for good what fewer than a majority of the new voters can do. Without force
/// that is refused.
fn of_members(view: &ClusterView, operation: &Operation, change: &MemberOperation) -> Option<Impact> {
    let MemberOperation::Forced(_) = change else { return None };
    let plan = MemberPlan::of(view, change).ok()?;
    let runs = |voter: &&NodeId| plan.runs(view, **voter);
    let running = plan.after.voters().iter().filter(runs).count();
    let (voters, quorum) = (plan.after.voters().len(), plan.after.majority());
    if running >= quorum {
        return None;
    }
    let cluster = safe(&view.name).trim().to_owned();
    Some(Impact {
        line: safe(&grammar::print(operation)),
        object: format!("the members {}", plan.before),
        count: format!("only {running} of the {voters} voters would be running, and a majority is {quorum}"),
        lasts: "permanently; if the other voters are lost, you must recover from a backup or a survivor \
         (docs/operating/backup.md)",
        leader: false,
        quorum: true,
        wants: if cluster.is_empty() { String::from("quorum") } else { cluster },
    })
}

/// Links that it does something to, in each direction.
fn links(then: &After<'_>) -> String {
    let touched = if then.touched.is_empty() { &then.cut } else { &then.touched };
    match touched.as_slice() {
        [(from, to)] => format!("the link {from}>{to}"),
        many => format!("{} links", many.len()),
    }
}

/// Whether no node could reach a majority over links that pass everything in both directions, with `new` rules on top of
/// those in force.
#[must_use]
pub fn leaves_no_majority(members: &Configuration, active: &[LinkState], new: &[(Links, LinkRule)]) -> bool {
    let mut rules = Rules::new(members.members(), 0);
    let active = active.iter().map(|state| (state.links, state.rule));
    for (links, rule) in active.chain(new.iter().copied()) {
        rules.set(links, rule);
    }
    let open = |node: NodeId, other: NodeId| other == node || !(rules.is_cut(node, other) || rules.is_cut(other, node));
    !members.voters().iter().any(|node| members.is_majority(|other| open(*node, other)))
}

impl ClusterView {
    /// Whether nothing at all passes from `from` to `to`.
    #[must_use]
    pub fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.rules_on(from, to).any(LinkRule::stops_all)
    }

    /// Whether two nodes can speak with each other, both ways; a node can with itself.
    #[must_use]
    pub fn are_connected(&self, one: NodeId, other: NodeId) -> bool {
        one == other || !(self.is_cut(one, other) || self.is_cut(other, one))
    }
}
