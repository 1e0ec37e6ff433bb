//! The drills panel: the list of drills, a drill's plan, its progress and its report.

use std::sync::Arc;

use crate::drill::fault::StepFault;
use crate::drill::file::{self, Step};
use crate::drill::progress::DrillProgress;
use crate::drill::{Drill, DrillVerdict, catalog, names};
use crate::insight;
use crate::model::grammar::Grammar;
use crate::model::impact::{self, Impact};
use crate::model::{Can, Capabilities, ClusterView, Operation, policy};

/// The state of the open drills panel.
#[derive(Clone, Debug)]
pub struct Drills {
    /// The listed drills, each with the name that `raft-tui drill run` accepts.
    pub all: Arc<Vec<(&'static str, Drill)>>,
    pub selected: usize,
    /// Whether the plan of the selected drill is shown instead of the list.
    pub is_open: bool,
    /// Whether each step waits for Enter.
    pub pauses: bool,
    /// The scroll offset, in lines.
    pub scroll: u16,
}

impl Drills {
    /// Lists all built-in drills.
    #[must_use]
    pub fn listed() -> Self {
        Self::matching("")
    }

    /// Lists the drills whose name or hypothesis contains every word of `words`.
    #[must_use]
    pub fn matching(words: &str) -> Self {
        let all = catalog::DRILLS.iter().filter_map(|(name, text)| Some((*name, file::parse(text).ok()?)));
        let all = all.filter(|(name, drill)| super::filters::fits(words, &format!("{name} {}", drill.hypothesis)));
        Self { all: Arc::new(all.collect()), selected: 0, is_open: false, pauses: false, scroll: 0 }
    }

    /// Returns the selected drill and its name.
    #[must_use]
    pub fn picked(&self) -> Option<&(&'static str, Drill)> {
        self.all.get(self.selected)
    }
}

/// A drill started from the dashboard.
#[derive(Clone, Debug)]
pub struct DrillRun {
    pub title: String,
    pub progress: DrillProgress,
    /// Whether the user has asked the drill to stop.
    pub aborts: bool,
    pub end: Option<DrillEnd>,
}

/// The result of a finished drill.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DrillEnd {
    pub verdict: DrillVerdict,
    /// The lines of the short text report.
    pub lines: Vec<String>,
    /// The directory of the full report, or the reason why no report was saved.
    pub folder: Result<String, String>,
}

/// An update from the running drill.
#[derive(Clone, Debug)]
pub enum DrillNews {
    Progress(DrillProgress),
    Ended(DrillEnd),
}

/// A request to start a drill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DrillWish {
    /// The drill's name in the catalog.
    pub name: &'static str,
    /// Whether each step waits for Enter.
    pub pauses: bool,
    /// Whether the user has accepted that an attached cluster may lose its leader or majority.
    pub confirmed: bool,
}

/// A drill's fault, resolved against the current state of the cluster.
#[derive(Clone, Debug)]
pub struct FaultPreview {
    /// The fault's command line, with roles replaced by node names.
    pub text: String,
    /// The parsed operation, or `None` if the fault is an overload or is invalid.
    pub operation: Option<Operation>,
    pub impact: Option<Impact>,
    /// The forecast for the fault, if one can be made.
    pub expected: Option<String>,
    /// The reason why this cluster cannot run the fault, if any.
    pub impossible: Option<String>,
}

/// Previews the faults of `step` as if the step started now.
#[must_use]
pub fn preview(view: &ClusterView, capabilities: &Capabilities, grammar: Grammar, step: &Step) -> Vec<FaultPreview> {
    let roles = names::roles(view);
    let new = names::new_node(&view.nodes.iter().map(|node| node.id).collect::<Vec<_>>());
    let one = |text: &String| {
        let filled = names::fill(text, &roles, new).map_err(|why| why.0);
        let fault = filled.and_then(|filled| StepFault::parse(&filled, grammar));
        let nothing =
            FaultPreview { text: text.clone(), operation: None, impact: None, expected: None, impossible: None };
        match fault {
            Err(why) => FaultPreview { impossible: Some(why), ..nothing },
            Ok(StepFault::Overload(_)) => nothing,
            Ok(StepFault::Operation(operation)) => {
                let undo = impact::undo_all(&operation);
                let cannot =
                    std::iter::once(&operation).chain(&undo).find_map(|one| match policy::can(one, capabilities) {
                        Can::No(why) => Some(why.to_owned()),
                        Can::Yes => None,
                    });
                FaultPreview {
                    text: grammar.print(&operation),
                    impact: impact::of(view, &operation),
                    // Times depend on the drill's load, which has not started yet.
                    expected: insight::forecast(view, &operation).as_ref().map(insight::forecast_without_times),
                    impossible: cannot,
                    operation: Some(operation),
                }
            }
        }
    };
    step.faults.iter().map(one).collect()
}
