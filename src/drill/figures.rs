//! What a drill looks at: one moment of the cluster and of the drill's clients, as numbers and words. PURE.
//!
//! Kept true: a figure that is not known is `None`, never zero.
//! Not here: comparing it (`condition.rs`), what clients saw (`ledger.rs`).

use std::collections::BTreeMap;

use serde::Serialize;

use super::condition::{Figure, FigureUnit, Whom};
use super::ledger::ClientFigures;
use super::probe::ProbeName;
use crate::insight::{self, Hold, Presence};
use crate::model::target::Target;
use crate::model::{ClusterView, NodeView, Topic};
use crate::raft::event::ProgressMode;
use crate::raft::{NodeId, Term};
use crate::util::units;

/// Committed entries that a node may lack and still be in sync: under load some are always on their way.
const IN_SYNC_ENTRIES: u64 = 100;

/// What a figure is at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(untagged)]
pub enum Value {
    /// A number in the unit of its figure.
    Number(u64),
    /// A word.
    Word(&'static str),
}

impl Value {
    /// As it was measured, for people.
    #[must_use]
    pub fn shown(self, unit: FigureUnit) -> String {
        match (self, unit) {
            (Self::Number(us), FigureUnit::Time) => units::duration(us),
            (Self::Number(bytes), FigureUnit::Bytes) => units::size(bytes),
            (Self::Number(per_million), FigureUnit::Percent) => format!("{:.1}%", per_million as f64 / 1e4),
            (value, unit) => value.text(unit),
        }
    }

    /// As a condition has it.
    #[must_use]
    pub fn text(self, unit: FigureUnit) -> String {
        match (self, unit) {
            (Self::Word(word), _) => word.to_owned(),
            (Self::Number(us), FigureUnit::Time) => units::exact_duration(us),
            (Self::Number(bytes), FigureUnit::Bytes) => crate::model::values::print_size(bytes),
            (Self::Number(per_million), FigureUnit::Percent) => {
                crate::model::values::print_chance(u32::try_from(per_million).unwrap_or(u32::MAX))
            }
            (Self::Number(node), FigureUnit::Node) => NodeId(node).to_string(),
            (Self::Number(number), FigureUnit::Count | FigureUnit::Nodes | FigureUnit::Word(_)) => number.to_string(),
        }
    }
}

/// What conditions of a step refer to.
#[derive(Clone, Debug, Default)]
pub struct StepContext {
    /// The nodes that its fault is about.
    pub targets: Vec<NodeId>,
    /// The highest term when it began.
    pub term_before: Option<Term>,
    /// Whether each probe was ok, if it has a current result.
    pub probes: BTreeMap<ProbeName, bool>,
}

/// One moment.
#[derive(Clone, Copy, Debug)]
pub struct Look<'a> {
    /// When, in microseconds since the drill began.
    pub at_us: u64,
    /// The cluster.
    pub view: &'a ClusterView,
    /// The drill's clients.
    pub clients: &'a ClientFigures,
    /// The present step.
    pub step: &'a StepContext,
}

/// The highest term that any node reports.
#[must_use]
pub fn highest_term(view: &ClusterView) -> Option<Term> {
    view.nodes.iter().filter_map(|node| node.term).max()
}

/// The leader that a majority follows.
#[must_use]
pub fn followed_leader(view: &ClusterView) -> Option<&NodeView> {
    let leaders = view.self_declared_leaders();
    leaders.into_iter().find(|leader| view.believers(leader) >= view.quorum())
}

fn in_sync(view: &ClusterView) -> usize {
    let Some(leader) = followed_leader(view) else { return 0 };
    let commit = leader.commit.unwrap_or_default().0;
    let has_log = |node: &&NodeView| {
        node.id == leader.id
            || leader.follower(node.id).is_some_and(|follower| {
                follower.mode.is_none_or(|mode| mode == ProgressMode::Replicate)
                    && follower.match_index.is_some_and(|has| commit.saturating_sub(has.0) <= IN_SYNC_ENTRIES)
                    && insight::presence(view, node) == Presence::Up
            })
    };
    view.nodes.iter().filter(has_log).count()
}

/// What holds a node up.
fn why(view: &ClusterView, node: NodeId) -> &'static str {
    let explanation = insight::answer(view, Topic::Node(Target::Node(node)));
    let mut missing = explanation.reason.missing().iter();
    match missing.find(|(held, _)| *held == node).map(|(_, hold)| hold) {
        None => "nothing",
        Some(Hold::Cut { from, .. }) if *from == node => "cut-from-it",
        Some(Hold::Cut { .. }) => "cut-to-it",
        Some(hold) => hold.name(),
    }
}

impl Look<'_> {
    /// Which node that is now.
    #[must_use]
    pub fn node(&self, whom: Whom) -> Option<NodeId> {
        match whom {
            Whom::Node(node) => Some(node),
            Whom::Probe(_) => None,
            Whom::Target => self.step.targets.first().copied(),
            Whom::Leader => followed_leader(self.view).map(|leader| leader.id),
        }
    }

    /// A figure; `None` where it is not known.
    #[must_use]
    pub fn value(&self, figure: Figure, whom: Option<Whom>) -> Option<Value> {
        let Self { view, clients, step, .. } = self;
        if let Some(Whom::Probe(name)) = whom {
            return Some(Value::Word(if *step.probes.get(&name)? { "ok" } else { "failed" }));
        }
        // Of nodes that nobody hears nothing is known.
        let has_crashed = |node: &NodeView| matches!(node.run_state, crate::model::RunState::Crashed { .. });
        let up = insight::up(view)
            .or_else(|| (!view.nodes.is_empty() && view.nodes.iter().all(has_crashed)).then_some(0))?;
        let node = || view.node(self.node(whom?)?);
        let number = match figure {
            Figure::Leaders => u64::from(followed_leader(view).is_some()),
            Figure::Claimants => view.self_declared_leaders().len() as u64,
            Figure::Leader => followed_leader(view)?.id.0,
            Figure::Term => highest_term(view)?.0,
            Figure::Elections => highest_term(view)?.0.saturating_sub(step.term_before?.0),
            Figure::Commit => view.nodes.iter().filter_map(|node| node.commit).max()?.0,
            Figure::Up => up as u64,
            Figure::InSync => in_sync(view) as u64,
            Figure::Lag => view.lag(node()?)?,
            Figure::Role => return node()?.role_name().map(Value::Word),
            Figure::Presence => return Some(Value::Word(insight::presence(view, node()?).name())),
            Figure::Why => return Some(Value::Word(why(view, node()?.id))),
            Figure::Writes => clients.writes?,
            Figure::WritesOk => clients.writes_ok?,
            Figure::ReadsOk => clients.reads_ok?,
            Figure::P50 => clients.p50_us?,
            Figure::P99 => clients.p99_us?,
            Figure::Outage => clients.outage_us,
            Figure::FailedWrites => clients.failed_writes,
            Figure::TargetWrites => clients.target_writes?,
            Figure::StaleReads => clients.stale_reads,
            Figure::DiskFree => view.nodes.iter().filter_map(|node| Some(node.surroundings.disk?.free_bytes)).min()?,
            Figure::Uncommitted => {
                let commit = view.nodes.iter().filter_map(|node| node.commit).max()?;
                node()?.last?.index.0.saturating_sub(commit.0)
            }
            Figure::Probe => return None,
            Figure::Pruned => {
                let has = node()?.last?.index.0;
                followed_leader(view)?.first_index?.0.saturating_sub(has + 1)
            }
        };
        Some(Value::Number(number))
    }
}
