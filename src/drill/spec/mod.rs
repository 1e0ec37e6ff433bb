//! The definition of a drill, and its validation. This module does no I/O.

pub mod catalog;
pub mod condition;
pub mod fault;
pub mod file;
pub mod names;
pub mod probe;
mod workload;

use std::time::Duration;

use crate::drill::PACE;
use crate::model::grammar::Grammar;
use crate::model::{ClusterView, Feature, NodeView, RunState, impact};
use crate::raft::{Configuration, NodeId, Role};
use crate::session::NODES_MAX;
use crate::util::time::{ClusterDuration, Span as _};
use crate::util::units::exact_duration;
use condition::{DrillCondition, MetricRef, Operand, TimeQualifier};
use fault::StepFault;
use file::{LOSE_LEADER, LOSE_QUORUM, TIME_BOX_MAX, TTL_MAX};
use probe::ApplicationProbe;

/// A validated drill definition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Drill {
    pub name: String,
    /// The expected behavior, in one sentence.
    pub hypothesis: String,
    /// The purpose of the drill, for non-technical readers.
    pub purpose: Option<String>,
    /// The minimum cluster size.
    pub min_nodes: u64,
    /// If set, the drill runs only on the cluster with this name.
    pub cluster: Option<String>,
    /// The person or team responsible for acting on the advice.
    pub owner: Option<String>,
    pub seed: Option<u64>,
    /// The weight of the drill in the score of a suite.
    pub severity: u64,
    /// The time limit for the whole drill.
    pub time_box: Duration,
    /// The maximum number of faults in one step.
    pub max_faults: u64,
    /// The forbidden faults: operation names, `lose-leader` or `lose-quorum`.
    pub never: Vec<String>,
    /// The conditions that must hold before the first step and after the last step.
    pub steady_state: Vec<DrillCondition>,
    /// Whether the file leaves `steady_state` out.
    pub has_default_steady_state: bool,
    /// The drill is aborted as soon as one of these conditions holds.
    pub abort_if: Vec<DrillCondition>,
    pub clients: u64,
    /// The total number of client operations per second.
    pub rate: u32,
    /// The duration of the baseline measurement.
    pub baseline: Duration,
    /// Whether the report compares each fault's forecast with its actual effect.
    pub forecast: bool,
    /// The question that the user is asked before the first step.
    pub question: Option<String>,
    pub alert: Option<ExpectedAlert>,
    pub steps: Vec<Step>,
    pub probes: Vec<ApplicationProbe>,
    /// The election timeout that the drill's time limits assume. If an external engine has a longer
    /// election timeout, the limits are scaled up.
    pub timed_for: Option<Duration>,
    /// The text of the drill file, without its commands, URLs and comments.
    pub shared_source: String,
}

/// An alert that monitoring must raise after the first fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpectedAlert {
    /// A shell command that fails while the alert is firing.
    pub run: String,
    /// The time within which the alert must fire.
    pub within: Duration,
}

/// When a step begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// Start as soon as the previous step ends.
    Now,
    /// Start this long after the drill became ready to run its first step.
    At(Duration),
    /// Start when this condition holds.
    When(DrillCondition),
}

/// A step of a drill.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// A short description of the step.
    pub note: String,
    pub start: Start,
    /// The leadership transfers and membership changes to run before the faults.
    pub prepare: Vec<String>,
    /// The faults to inject. Roles such as `leader` and `follower2` may stand for nodes.
    pub faults: Vec<String>,
    /// The leadership transfers and membership changes to run while the faults are active.
    pub concurrent: Vec<String>,
    /// The duration of the faults.
    pub ttl: Duration,
    /// The conditions that must hold while the faults are active.
    pub expect: Vec<DrillCondition>,
    /// The conditions that must hold after the faults are healed.
    pub after: Vec<DrillCondition>,
    /// The metrics to record while the faults are active.
    pub metrics: Vec<MetricRef>,
    /// Whether the step waits for the user to press Enter.
    pub manual: bool,
}

/// Builds the view of a healthy cluster led by `nodes[0]`, with an infinite election timeout.
fn healthy_cluster(nodes: &[NodeId]) -> ClusterView {
    let view = |id: &NodeId| {
        let mut node = NodeView::new(*id, RunState::Running, None);
        node.role = Some(if *id == nodes[0] { Role::Leader } else { Role::Follower });
        node.vitals.election_timeout = Some(ClusterDuration::MAX);
        node
    };
    let members = Configuration::new(nodes.iter().copied());
    ClusterView { nodes: nodes.iter().map(view).collect(), members, ..ClusterView::default() }
}

/// Returns the longest election timeout that any member reports, as the real time that it takes
/// during a drill.
pub(crate) fn election_timeout(view: &ClusterView) -> Option<Duration> {
    let timeouts = view.nodes.iter().filter_map(|node| node.vitals.election_timeout);
    Some(PACE.to_real(timeouts.max()?))
}

impl Drill {
    /// Scales the drill's time limits to the cluster, and returns notes for the report.
    pub(crate) fn adapt_to(&mut self, view: &ClusterView) -> Vec<String> {
        let lacks_pre_vote =
            view.lacks(Feature::Control) && view.nodes.iter().any(|node| node.vitals.pre_vote == Some(false));
        let note = "the members run without pre-vote, so a disconnected follower can cause an election";
        self.scale_to(view).into_iter().chain(lacks_pre_vote.then(|| note.to_owned())).collect()
    }

    /// Scales up the drill's time limits if an external engine's election timeout exceeds
    /// `timed_for`. The factor is the ratio of the two, rounded up to a multiple of 0.5. It
    /// applies to `time_box`, `ttl` and `within`. Returns a note for the report.
    fn scale_to(&mut self, view: &ClusterView) -> Option<String> {
        let timeout = election_timeout(view).filter(|_| view.lacks(Feature::Control))?;
        let halves = timeout.micros().saturating_mul(2).div_ceil(self.timed_for?.micros());
        if halves <= 2 {
            return None;
        }
        let scale = |limit: &mut Duration, max| {
            *limit = Duration::from_micros(limit.micros().saturating_mul(halves) / 2).min(max);
        };
        scale(&mut self.time_box, TIME_BOX_MAX);
        for step in &mut self.steps {
            scale(&mut step.ttl, TTL_MAX);
            for condition in step.expect.iter_mut().chain(&mut step.after) {
                if let TimeQualifier::Within(limit) = &mut condition.timing {
                    scale(limit, TTL_MAX);
                }
            }
        }
        Some(format!(
            "time limits are scaled by {} for the election timeout of {}",
            halves as f64 / 2.0,
            exact_duration(timeout)
        ))
    }

    /// Returns the entry of the `never` list that forbids `fault` on this cluster.
    pub(crate) fn forbidden_by(&self, view: &ClusterView, fault: &StepFault) -> Option<&str> {
        let text = fault.print(Grammar::default());
        let impact = || match fault {
            StepFault::Operation(operation) => impact::estimate(view, operation),
            StepFault::Overload(_) => None,
        };
        self.never.iter().map(String::as_str).find(|word| match *word {
            LOSE_QUORUM => impact().is_some_and(|impact| impact.loses_quorum),
            LOSE_LEADER => impact().is_some_and(|impact| impact.loses_leader),
            verb => text.split(' ').next() == Some(verb),
        })
    }

    /// Returns the entry of the drill's `never` list that forbids the fault in `text`. Returns
    /// `None` unless the fault is forbidden for every cluster size and every choice of leader.
    fn always_forbidden_by(&self, text: &str) -> Option<&str> {
        let mut nodes: Vec<_> = (1..=NODES_MAX).map(NodeId).collect();
        let mut word = None;
        for _ in 0..NODES_MAX {
            nodes.rotate_left(1);
            let filled = names::resolve_roles(text, &nodes, names::new_node(&nodes)).ok()?;
            let fault = StepFault::parse(&filled, Grammar::default()).ok()?;
            for size in self.min_nodes as usize..=nodes.len() {
                if names::resolve_roles(text, &nodes[..size], names::new_node(&nodes)).is_ok() {
                    word = Some(self.forbidden_by(&healthy_cluster(&nodes[..size]), &fault)?);
                }
            }
        }
        word
    }

    /// Checks whether the drill contradicts itself, and so cannot pass on any cluster. Returns the
    /// error message and the offending text from the drill file.
    pub(crate) fn find_contradiction(&self) -> Option<(String, String)> {
        if self.steps.iter().map(|step| step.ttl).sum::<Duration>() > self.time_box {
            let reason = "the steps' `ttl` values add up to more than `time_box`: raise it, or shorten them";
            return Some((reason.into(), "time_box".into()));
        }
        for fault in self.steps.iter().flat_map(|step| &step.faults) {
            if let Some(word) = self.always_forbidden_by(fault) {
                return Some((format!("`{word}` in `never` forbids this fault: remove one of them"), fault.clone()));
            }
        }
        let is_impossible = |condition: &&DrillCondition| {
            let (Operand::Number(number), Some(max)) = (condition.operand, condition.maximum(NODES_MAX)) else {
                return false;
            };
            !(0..=max).any(|value| condition.comparison.holds(value.cmp(&number)))
        };
        let condition = self.conditions().find(is_impossible)?;
        Some((format!("`{condition}` can never be true, in a cluster of any size"), condition.to_string()))
    }

    /// Iterates over all conditions in the drill.
    pub(crate) fn conditions(&self) -> impl Iterator<Item = &DrillCondition> {
        let in_steps = self.steps.iter().flat_map(|step| {
            let start = if let Start::When(condition) = &step.start { Some(condition) } else { None };
            start.into_iter().chain(&step.expect).chain(&step.after)
        });
        self.steady_state.iter().chain(&self.abort_if).chain(in_steps)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn drill_is_contradictory_if_a_step_always_violates_its_never_list() {
        for (never, fault, is_impossible) in [
            ("crash", "Crash follower", true),
            ("overload", "overload 5x", true),
            ("lose-leader", "isolate leader", true),
            ("lose-quorum", "crash all", true),
            ("isolate", "crash follower", false),
            ("lose-leader", "crash n1", false),
            ("lose-leader", "delay leader 1s", false),
            ("lose-quorum", "crash leader", false),
        ] {
            let text = format!(
                "[drill]\nname = 'x'\nhypothesis = 'y'\nnever = ['{never}']\n\
                 [[step]]\nfault = '{fault}'\nttl = '20s'\nexpect = ['leaders == 1']"
            );
            let found = super::file::parse(&text).unwrap().find_contradiction();
            assert_eq!(found.is_some(), is_impossible, "{never}, {fault}: {found:?}");
        }
    }
}
