//! Samples the busiest Raft groups of a cluster at each survey, for the dashboard's charts.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::group_list::{GroupList, GroupState};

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
    pub from_us: u64,
    pub to_us: u64,
    pub groups: Vec<GroupReading>,
}

/// The samples of a session, oldest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupTrends {
    samples: VecDeque<GroupSample>,
    /// The last survey, and its time.
    last: Option<(Arc<GroupList>, u64)>,
}

impl GroupTrends {
    /// Adds a sample of a new survey, and drops those older than `keep_us`.
    pub(crate) fn record(&mut self, list: &Arc<GroupList>, now_us: u64, keep_us: u64) {
        let Some((before, from_us)) = self.last.replace((Arc::clone(list), now_us)) else { return };
        if now_us <= from_us {
            return;
        }
        let seconds = (now_us - from_us) as f64 / 1e6;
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
        self.samples.push_back(GroupSample { from_us, to_us: now_us, groups: groups.collect() });
        while self.samples.pop_front_if(|first| first.to_us.saturating_add(keep_us) < now_us).is_some() {}
    }

    /// Returns whether a survey has been recorded.
    pub(crate) const fn has_survey(&self) -> bool {
        self.last.is_some()
    }

    /// Returns the samples that end from `from_us` to `to_us`, inclusive.
    pub(crate) fn between(&self, from_us: u64, to_us: u64) -> impl Iterator<Item = &GroupSample> {
        self.samples.iter().filter(move |sample| (from_us..=to_us).contains(&sample.to_us))
    }
}
