//! Evaluates the conditions of drills and scenes against one sample of the cluster.
//!
//! An unknown metric is `None`, never zero. A comparison with an unknown metric is neither true nor
//! false.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use super::ledger::ClientMetrics;
use crate::diagnosis::entries::{Cell, cell};
use crate::diagnosis::{self, NodeProblem, Presence};
use crate::drill::spec::condition::{DrillCondition, Metric, MetricUnit, Operand, Subject};
use crate::drill::spec::probe::ProbeName;
use crate::model::topology::Topology;
use crate::model::{ClusterView, NodeView, RunState, Topic};
use crate::model::{Feature, Target};
use crate::raft::event::ProgressMode;
use crate::raft::{Index, NodeId, Role, Term};
use crate::util::time::Span as _;
use crate::util::units;

/// The number of committed entries that a node may lack and still count as in sync. Some entries
/// are always in flight under load.
const MAX_IN_SYNC_LAG: u64 = 100;

/// The value of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(untagged)]
pub enum Value {
    /// A number in the unit of the metric.
    Number(u64),
    Word(&'static str),
}

impl Value {
    /// Formats a measured value for display, with rounding.
    pub(crate) fn display(self, unit: MetricUnit) -> String {
        match (self, unit) {
            (Self::Number(us), MetricUnit::Time) => units::duration(us),
            (Self::Number(bytes), MetricUnit::Bytes) => units::size(bytes),
            (Self::Number(per_million), MetricUnit::Percent) => format!("{:.1}%", per_million as f64 / 1e4),
            (value, unit) => value.text(unit),
        }
    }

    /// Formats the value exactly, in the syntax of a condition.
    pub(crate) fn text(self, unit: MetricUnit) -> String {
        match (self, unit) {
            (Self::Word(word), _) => word.to_owned(),
            (Self::Number(us), MetricUnit::Time) => units::exact_duration(us),
            (Self::Number(bytes), MetricUnit::Bytes) => crate::model::values::print_size(bytes),
            (Self::Number(per_million), MetricUnit::Percent) => {
                crate::model::values::print_percent(u32::try_from(per_million).unwrap_or(u32::MAX))
            }
            (Self::Number(node), MetricUnit::Node) => NodeId(node).to_string(),
            (Self::Number(number), MetricUnit::Count | MetricUnit::Nodes | MetricUnit::Word(_)) => number.to_string(),
        }
    }
}

/// The state of the current step that conditions can refer to.
#[derive(Clone, Debug, Default)]
pub(crate) struct StepContext {
    /// The nodes that the step's faults target.
    pub targets: Vec<NodeId>,
    /// The highest term at the start of the step.
    pub term_before: Option<Term>,
    /// Whether each application probe succeeded. Probes without a current result are omitted.
    pub probes: BTreeMap<ProbeName, bool>,
}

/// The state of the cluster and of the drill's clients at one point in time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample<'a> {
    /// The time since the drill started, or in a scene since the session did.
    pub at: Duration,
    pub view: &'a ClusterView,
    /// The client metrics, or `None` in a scene, which has no clients.
    pub clients: Option<&'a ClientMetrics>,
    pub step: &'a StepContext,
}

/// Returns the highest term that any node reports.
pub(crate) fn highest_term(view: &ClusterView) -> Option<Term> {
    view.nodes.iter().filter_map(|node| node.term).max()
}

/// Returns the leader that a majority follows.
pub(crate) fn majority_leader(view: &ClusterView) -> Option<&NodeView> {
    let leaders = view.self_declared_leaders();
    leaders.into_iter().find(|leader| view.supporter_count(leader) >= view.quorum())
}

fn in_sync(view: &ClusterView) -> usize {
    let Some(leader) = majority_leader(view) else { return 0 };
    view.nodes.iter().filter(|node| node.id == leader.id || is_in_sync(view, leader, node)).count()
}

fn is_in_sync(view: &ClusterView, leader: &NodeView, node: &NodeView) -> bool {
    let follower = leader.follower(node.id);
    let lag = match follower.and_then(|follower| follower.match_index) {
        Some(last_index) => Some(leader.commit.unwrap_or_default().0.saturating_sub(last_index.0)),
        // Some engines' leaders do not report their followers' progress.
        None if view.lacks(Feature::Entries) && node.leader == Some(leader.id) => view.lag(node),
        None => None,
    };
    follower.and_then(|follower| follower.mode).is_none_or(|mode| mode == ProgressMode::Replicate)
        && lag.is_some_and(|lag| lag <= MAX_IN_SYNC_LAG)
        && diagnosis::presence(view, node) == Presence::Up
}

/// Returns the keyword for the reason that `node` is blocked.
fn block_reason(view: &ClusterView, node: NodeId) -> &'static str {
    let diagnosis = diagnosis::diagnose(view, None).about(view, Topic::Node(Target::Node(node)));
    let mut missing = diagnosis.reason.problems().iter();
    match missing.find(|(held, _)| *held == node).map(|(_, hold)| hold) {
        None => "nothing",
        Some(NodeProblem::Cut { from, .. }) if *from == node => "cut-from-it",
        Some(NodeProblem::Cut { .. }) => "cut-to-it",
        Some(hold) => hold.name(),
    }
}

/// A test of a log entry's state. The argument is `None` if the log lacks the entry.
pub(crate) type EntryTest = fn(Option<Cell>) -> bool;

/// A statement about the cluster: a drill condition, or one of the forms that only scenes use.
pub(crate) enum Fact {
    /// The log entry that writes `value` passes `test` on all `nodes`, as in `Rome is conflicting
    /// on n1 n2`. If `nodes` is empty, all running nodes are checked.
    Entry {
        value: String,
        test: EntryTest,
        nodes: Vec<NodeId>,
    },
    /// `n2 has 2 votes`
    Votes(NodeId, usize),
    /// `n4 voted for n2`
    VotedFor(NodeId, NodeId),
    /// `n3 has a snapshot`
    HasSnapshot(NodeId),
    /// `n3 is removed`
    Removed(NodeId),
    /// `n1 reaches n2` if the flag is true, and `n1 cannot reach n2` if it is false.
    Reaches(NodeId, NodeId, bool),
    /// The response to the last operation contains this text, as in `the answer has Oslo`.
    Answer(String),
    Condition(DrillCondition),
}

impl Sample<'_> {
    /// Returns whether `condition` is true, and the metric's value. Returns `None` if either side
    /// of the comparison is unknown.
    pub(crate) fn evaluate(&self, condition: &DrillCondition) -> Option<(bool, Value)> {
        let value = self.value(condition.metric, condition.subject)?;
        let operand = match condition.operand {
            Operand::Number(number) => Value::Number(number),
            Operand::All => Value::Number(self.view.nodes.len() as u64),
            Operand::Majority => Value::Number(self.view.quorum() as u64),
            Operand::TermBefore(more) => Value::Number(self.step.term_before?.0.saturating_add(more)),
            Operand::Word(word) => Value::Word(word),
            Operand::Node(subject) => Value::Number(self.node(subject)?.0),
        };
        Some((condition.comparison.holds(value.cmp(&operand)), value))
    }

    /// Returns whether `fact` is true. Returns `None` if the fact is about the log and no running
    /// node reports its entries.
    ///
    /// Log entries up to index `since` are ignored. `answer` is the response to the last operation.
    pub(crate) fn evaluate_fact(&self, fact: &Fact, since: Index, answer: &str) -> Option<bool> {
        let view = self.view;
        Some(match fact {
            Fact::Entry { value, test, nodes } => {
                let state = |node: &NodeView| {
                    let mut entries = node.tail.iter().filter(|entry| entry.position.index > since);
                    let entry = entries.rfind(|entry| entry.content.value() == Some(value))?;
                    Some(cell(node, view.leader(), entry.position.index))
                };
                let is_selected =
                    |node: &&NodeView| nodes.contains(&node.id) || (nodes.is_empty() && node.is_running());
                view.nodes.iter().find(|node| node.is_running() && !node.tail.is_empty())?;
                view.nodes.iter().filter(is_selected).all(|node| test(state(node)))
            }
            Fact::Votes(id, count) => view
                .node(*id)
                .and_then(NodeView::status)
                .is_some_and(|status| status.role == Role::Candidate && status.votes.len() == *count),
            Fact::VotedFor(voter, candidate) => {
                view.node(*voter).is_some_and(|node| node.voted_for == Some(*candidate))
            }
            Fact::HasSnapshot(id) => {
                view.node(*id).and_then(NodeView::status).is_some_and(|status| status.snapshot > since)
            }
            Fact::Removed(id) => view.members.has_removed(*id) && !view.members.is_joint(),
            Fact::Reaches(from, to, expected) => {
                let both_run = [from, to].iter().all(|id| view.node(**id).is_some_and(NodeView::is_running));
                (both_run && Topology::of(view).are_connected(*from, *to)) == *expected
            }
            Fact::Answer(word) => answer.contains(word),
            Fact::Condition(condition) => self.evaluate(condition).is_some_and(|(holds, _)| holds),
        })
    }

    /// Resolves a subject to a node id.
    pub(crate) fn node(&self, subject: Subject) -> Option<NodeId> {
        match subject {
            Subject::Node(node) => Some(node),
            Subject::Member(name) => self.view.member_named(name.as_str()),
            Subject::Probe(_) => None,
            Subject::Target => self.step.targets.first().copied(),
            Subject::Leader => majority_leader(self.view).map(|leader| leader.id),
        }
    }

    /// Returns the value of a metric, or `None` if it is unknown.
    pub(crate) fn value(&self, metric: Metric, subject: Option<Subject>) -> Option<Value> {
        let Self { view, clients, step, .. } = *self;
        if let Some(Subject::Probe(name)) = subject {
            return Some(Value::Word(if *step.probes.get(&name)? { "ok" } else { "failed" }));
        }
        // If no node is reachable, all metrics are unknown. The exception is when every node is
        // known to have crashed: then `up` is 0.
        let has_crashed = |node: &NodeView| matches!(node.run_state, RunState::Crashed { .. });
        let up = diagnosis::count_up(view)
            .or_else(|| (!view.nodes.is_empty() && view.nodes.iter().all(has_crashed)).then_some(0))?;
        let node = || view.node(self.node(subject?)?);
        let number = match metric {
            Metric::Leaders => u64::from(majority_leader(view).is_some()),
            Metric::Claimants => view.self_declared_leaders().len() as u64,
            Metric::Leader => majority_leader(view)?.id.0,
            Metric::Term => highest_term(view)?.0,
            Metric::Elections => highest_term(view)?.0.saturating_sub(step.term_before?.0),
            Metric::Commit => view.nodes.iter().filter_map(|node| node.commit).max()?.0,
            Metric::Up => up as u64,
            Metric::InSync => in_sync(view) as u64,
            Metric::Lag => view.lag(node()?)?,
            // The last report of a member that has stopped says nothing about its role now.
            Metric::Role if !node()?.is_running() => return None,
            Metric::Role => return node()?.role_name().map(Value::Word),
            Metric::Presence => return Some(Value::Word(diagnosis::presence(view, node()?).name())),
            Metric::Why => return Some(Value::Word(block_reason(view, node()?.id))),
            Metric::Writes => clients?.writes?,
            Metric::WritesOk => clients?.writes_ok?,
            Metric::ReadsOk => clients?.reads_ok?,
            Metric::P50 => clients?.p50?.micros(),
            Metric::P99 => clients?.p99?.micros(),
            Metric::Outage => clients?.outage.micros(),
            Metric::FailedWrites => clients?.failed_writes,
            // No write reaches a target that is cut off from the console.
            Metric::TargetWrites
                if step
                    .targets
                    .iter()
                    .filter_map(|id| view.node(*id))
                    .any(|node| matches!(node.run_state, RunState::Unreachable { .. })) =>
            {
                return None;
            }
            Metric::TargetWrites => clients?.target_writes?,
            Metric::StaleReads => clients?.stale_reads,
            Metric::DiskFree => view.nodes.iter().filter_map(|node| Some(node.environment.disk?.free_bytes)).min()?,
            Metric::Uncommitted => {
                let commit = view.nodes.iter().filter_map(|node| node.commit).max()?;
                node()?.last?.index.0.saturating_sub(commit.0)
            }
            Metric::Probe => return None,
            Metric::Pruned => {
                let last_index = node()?.last?.index.0;
                majority_leader(view)?.first_index?.0.saturating_sub(last_index + 1)
            }
        };
        Some(Value::Number(number))
    }
}
