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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::views;
    use crate::transport::net::BoxFuture;

    /// Groups with these names. Without any, the survey fails.
    struct Groups(Vec<&'static str>);

    impl SurveyGroups for Groups {
        fn survey<'a>(
            &'a mut self,
            each: &'a mut (dyn FnMut(ClusterView) + Send),
        ) -> BoxFuture<'a, Result<(), String>> {
            for name in &self.0 {
                each(ClusterView { name: (*name).to_owned(), ..views::healthy(3) });
            }
            let result = if self.0.is_empty() { Err("no answer".to_owned()) } else { Ok(()) };
            Box::pin(async { result })
        }
    }

    const FAULT: Obstacle = Obstacle::Cut { one: NodeId(1), other: NodeId(2) };

    fn as_its_name_says(group: &ClusterView) -> Vec<Obstacle> {
        match group.name.split(' ').next() {
            Some("fault") => vec![FAULT],
            Some("doubt") => vec![Obstacle::WritesInDoubt],
            _ => Vec::new(),
        }
    }

    #[tokio::test]
    async fn every_group_with_a_fault_is_named_wherever_the_doubtful_ones_stand() {
        let mut names = vec!["fault a", "doubt a", "healthy", "fault b", "doubt b"];
        for _ in 0..names.len() {
            names.rotate_left(1);
            let mut open = GroupChecklist::new(&mut Groups(names.clone())).look(as_its_name_says).await;
            open.names.sort();
            assert_eq!(open.names, ["fault a", "fault b"], "{names:?}");
            assert_eq!(open.obstacles, [FAULT], "{names:?}");
        }
    }

    #[tokio::test]
    async fn each_group_must_pass_once() {
        let mut groups = Groups(vec!["fault a", "doubt a", "healthy"]);
        let mut checklist = GroupChecklist::new(&mut groups);
        assert_eq!(checklist.look(as_its_name_says).await.names, ["fault a"]);

        // The healthy group has passed, so it is not asked again.
        let only_the_fault_passes = |group: &ClusterView| if group.name == "fault a" { vec![] } else { vec![FAULT] };
        assert_eq!(checklist.look(only_the_fault_passes).await.names, ["doubt a"]);
        assert_eq!(checklist.look(|_| Vec::new()).await, OpenGroups::default());
    }

    #[tokio::test]
    async fn groups_that_cannot_be_read_have_not_passed() {
        let open = GroupChecklist::new(&mut Groups(Vec::new())).look(|_| Vec::new()).await;
        assert_eq!(open.obstacles, [Obstacle::GroupsUnread("no answer".to_owned())]);
    }
}
