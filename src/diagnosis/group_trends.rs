//! Samples the busiest Raft groups of a cluster at each survey, for the dashboard's charts.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::group_list::{GroupList, GroupState};
use crate::util::time::{ClusterDuration, ClusterTime};

/// The most groups in a sample.
const GROUPS_MAX: usize = 8;

/// One group between two surveys.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct GroupReading {
    pub name: String,
    pub commits_per_second: Option<f64>,
    pub lag: Option<f64>,
}

/// The groups between two surveys: those with a problem first, then the busiest.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct GroupSample {
    pub from: ClusterTime,
    pub to: ClusterTime,
    pub groups: Vec<GroupReading>,
}

/// The samples of a session, oldest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupTrends {
    samples: VecDeque<GroupSample>,
    /// The last survey, and its time.
    last: Option<(Arc<GroupList>, ClusterTime)>,
}

impl GroupTrends {
    /// Adds a sample of a new survey, and drops those older than `retention`.
    pub(crate) fn record(&mut self, list: &Arc<GroupList>, now: ClusterTime, retention: ClusterDuration) {
        let Some((before, from)) = self.last.replace((Arc::clone(list), now)) else { return };
        if now <= from {
            return;
        }
        let seconds = now.since(from).as_secs_f64();
        let commits: BTreeMap<_, _> = before.groups().iter().map(|group| (&group.name, group.commit)).collect();
        let mut ranked = Vec::new();
        for group in list.groups() {
            let earlier = commits.get(&group.name).copied().flatten();
            let entries = group.commit.zip(earlier).and_then(|(now, earlier)| now.checked_sub(earlier));
            ranked.push((group, entries));
        }
        ranked.sort_by_key(|(group, entries)| (group.state == GroupState::Ok, std::cmp::Reverse(*entries)));
        let groups = ranked.into_iter().take(GROUPS_MAX).map(|(group, entries)| GroupReading {
            name: group.name.clone(),
            commits_per_second: entries.map(|entries| entries as f64 / seconds),
            lag: group.lag.map(|lag| lag as f64),
        });
        self.samples.push_back(GroupSample { from, to: now, groups: groups.collect() });
        while self.samples.pop_front_if(|first| first.to + retention < now).is_some() {}
    }

    /// Returns whether a survey has been recorded.
    pub(crate) const fn has_survey(&self) -> bool {
        self.last.is_some()
    }

    /// Returns the samples that end from `from` to `to`, inclusive.
    pub(crate) fn between(&self, from: ClusterTime, to: ClusterTime) -> impl Iterator<Item = &GroupSample> {
        self.samples.iter().filter(move |sample| (from..=to).contains(&sample.to))
    }
}
