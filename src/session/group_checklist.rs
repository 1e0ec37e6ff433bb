//! Reads the Raft groups of a cluster again and again, until each has passed a test.
//!
//! A group needs to pass only once, and groups that appear after the first reading are left out.
//! Among thousands that come and go, one is electing its leader at any moment.

use std::collections::BTreeMap;

use tokio::time::Instant;

use super::groups::SurveyGroups;
use crate::diagnosis::obstacles::Obstacle;
use crate::model::{AlarmKind, Cause, ClusterView};
use crate::raft::{Index, NodeId};

/// What keeps the remaining groups from passing.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct OpenGroups {
    /// The obstacles in the first of `names`. There are none once all groups have passed.
    pub obstacles: Vec<Obstacle>,
    /// The groups with a fault, or else those that are in doubt.
    pub names: Vec<String>,
}

impl OpenGroups {
    fn add(&mut self, name: &str, obstacles: Vec<Obstacle>) {
        let has_fault = |obstacles: &[Obstacle]| !obstacles.iter().all(Obstacle::is_doubt);
        if self.names.is_empty() || (has_fault(&obstacles) && !has_fault(&self.obstacles)) {
            *self = Self { obstacles, names: vec![name.to_owned()] };
        } else if has_fault(&obstacles) == has_fault(&self.obstacles) {
            self.names.push(name.to_owned());
        }
    }
}

/// The commit indices of a group's replicas at one moment.
struct Reading {
    at: Instant,
    commits: BTreeMap<NodeId, Index>,
}

pub(crate) struct GroupChecklist<'a> {
    source: &'a mut dyn SurveyGroups,
    /// The groups that have not passed yet, or `None` before the first reading.
    open: Option<BTreeMap<String, Reading>>,
}

impl<'a> GroupChecklist<'a> {
    pub(crate) const fn new(source: &'a mut dyn SurveyGroups) -> Self {
        Self { source, open: None }
    }

    /// Reads all groups once. A group passes if `test` finds no obstacle in it.
    pub(crate) async fn look(&mut self, mut test: impl FnMut(&ClusterView) -> Vec<Obstacle> + Send) -> OpenGroups {
        let mut still_open = BTreeMap::new();
        let mut result = OpenGroups::default();
        let mut each = |mut view: ClusterView| {
            if let Some(open) = &self.open {
                let Some(earlier) = open.get(&view.name) else { return };
                add_progress(&mut view, earlier);
            }
            let obstacles = test(&view);
            if !obstacles.is_empty() {
                result.add(&view.name, obstacles);
                let commits = view.nodes.iter().filter_map(|node| Some((node.id, node.commit?))).collect();
                still_open.insert(view.name, Reading { at: Instant::now(), commits });
            }
        };
        if let Err(error) = self.source.survey(&mut each).await {
            return OpenGroups { obstacles: vec![Obstacle::GroupsUnread(error)], names: Vec::new() };
        }
        self.open = Some(still_open);
        result
    }
}

/// Adds how fast each replica has advanced. A single reading takes every replica that lags for stuck.
fn add_progress(view: &mut ClusterView, earlier: &Reading) {
    let seconds = earlier.at.elapsed().as_secs_f32();
    for node in &mut view.nodes {
        let Some((now, before)) = node.commit.zip(earlier.commits.get(&node.id)) else { continue };
        if now > *before {
            node.vitals.applied_per_second = Some((now.0 - before.0) as f32 / seconds);
            view.alarms.retain(|alarm| alarm.about != node.id || alarm.kind != AlarmKind::Reported(Cause::Stuck));
        }
    }
}
