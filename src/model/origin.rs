//! Notices that the endpoints no longer lead to the data that they led to before.
//!
//! Nodes that start again on empty disks found a healthy cluster, and cannot know what was lost.
//! Only someone who remembers the former cluster can tell.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::ClusterView;
use super::provenance::Provenance;
use crate::raft::NodeId;
use crate::util::time::{UnixTime, millis};

/// How long a replacement is reported. An alert that waits for two minutes still fires.
const WARNING_TIME: Duration = Duration::from_mins(5);

/// For this long after a `check`, other commands compare with what it saw.
const PREVIEW_TIME: Duration = Duration::from_hours(1);

/// The readings in a view may be this much older than the view.
const READINGS_AGE_MAX: Duration = Duration::from_secs(5);

/// A commit index never falls, but engines report it a little late.
const COMMIT_MARGIN: u64 = 1_000;

/// What identifies the data of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    pub cluster: u128,
    /// The ids of the members' stores. Other engines have none.
    pub stores: BTreeMap<NodeId, u128>,
}

impl Origin {
    fn provenance(&self) -> Provenance {
        Provenance { stores: self.stores.clone(), ..Provenance::default() }
    }
}

/// What shows that the data is not the same any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Replacement {
    ClusterId,
    Stores,
    Commit { before: u64, now: u64 },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Noticed {
    replacement: Replacement,
    #[serde(rename = "at_ms", with = "millis")]
    at: UnixTime,
}

/// What the last `check` saw.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct KnownOrigin {
    origin: Option<Origin>,
    commit: Option<u64>,
    noticed: Option<Noticed>,
    #[serde(rename = "checked_ms", with = "millis")]
    checked_at: UnixTime,
}

/// How far the log of a leader with a majority reaches.
struct Progress {
    commit: u64,
    /// After a restart, the log is ahead of the commit index that its members know.
    furthest: u64,
}

impl Progress {
    fn of(view: &ClusterView) -> Option<Self> {
        let leader = view.leader()?;
        if !view.knows_voters() || view.supporter_count(leader) < view.quorum() {
            return None;
        }

        // An index of zero is one that the leader has not learned yet.
        let commit = leader.commit?.0;
        let last = view.nodes.iter().filter_map(|node| node.last).map(|last| last.index.0).max();
        (commit > 0).then_some(Self { commit, furthest: commit.max(last.unwrap_or(0)) })
    }
}

impl KnownOrigin {
    /// Compares a view with what was known, and remembers the view instead.
    pub(crate) fn update(&mut self, view: &ClusterView) {
        let progress = Progress::of(view);
        if let Some(replacement) = self.compare(view.origin.as_ref(), progress.as_ref()) {
            *self = Self { noticed: Some(Noticed { replacement, at: view.unix_time }), ..Self::default() };
        }

        self.checked_at = view.unix_time;

        // What cannot be read during an outage must still be known after it.
        if let Some(progress) = progress {
            self.commit = Some(progress.commit);
        }
        if let Some(origin) = &view.origin
            && (self.origin.is_none() || !origin.stores.is_empty())
        {
            self.origin = Some(origin.clone());
        }
    }

    fn compare(&self, origin: Option<&Origin>, progress: Option<&Progress>) -> Option<Replacement> {
        if let Some((before, now)) = self.origin.as_ref().zip(origin) {
            if before.cluster != now.cluster {
                return Some(Replacement::ClusterId);
            }
            if before.provenance().is_separate_from(&now.provenance()) {
                return Some(Replacement::Stores);
            }
        }

        let before = self.commit?;
        let progress = progress?;
        let is_far_lower = progress.furthest < before / 2 || progress.furthest + COMMIT_MARGIN < before;
        is_far_lower.then_some(Replacement::Commit { before, now: progress.commit })
    }

    /// Returns what a `check` would report now. Only `check` starts the five minutes, so the
    /// comparison ends soon after the last one, or else the warning would never end.
    pub(crate) fn preview(mut self, view: &ClusterView) -> Option<Replacement> {
        let age = view.unix_time.since(self.checked_at);
        if age < READINGS_AGE_MAX {
            // That check may have seen a newer commit index than the view has.
            self.commit = None;
        }
        if age < PREVIEW_TIME {
            self.update(view);
        }
        self.recent_replacement(view.unix_time)
    }

    /// Returns the replacement that is still worth a warning at `now`.
    pub(crate) fn recent_replacement(&self, now: UnixTime) -> Option<Replacement> {
        let noticed = self.noticed?;
        (now.abs_diff(noticed.at) < WARNING_TIME).then_some(noticed.replacement)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::RunState;
    use crate::raft::{Index, LogPosition, Term};
    use crate::support::views::healthy;

    const START: UnixTime = UnixTime::from_secs(1_800_000_000);

    fn cluster(id: u128, stores: &[u128], commit: u64) -> ClusterView {
        let mut view = healthy(3);
        view.unix_time = START;
        view.origin = Some(Origin { cluster: id, stores: (1..).map(NodeId).zip(stores.iter().copied()).collect() });
        for node in &mut view.nodes {
            node.commit = Some(Index(commit));
            node.last = Some(LogPosition { index: Index(commit), term: Term(1) });
        }
        view
    }

    fn after(views: &[ClusterView]) -> Option<Replacement> {
        let mut known = KnownOrigin::default();
        for view in views {
            known = serde_json::from_str(&serde_json::to_string(&known).unwrap()).unwrap();
            known.update(view);
        }
        known.recent_replacement(START)
    }

    fn without_majority(mut view: ClusterView) -> ClusterView {
        let leader = view.leader().unwrap().id;
        for node in view.nodes.iter_mut().filter(|node| node.id != leader) {
            node.run_state = RunState::Starting;
        }
        view
    }

    #[test]
    fn other_ids_or_a_far_lower_commit_index_are_a_replacement_even_after_an_outage() {
        let before = cluster(u128::MAX, &[1, 2, 3], 90_000);
        let outage = without_majority(ClusterView { origin: None, ..cluster(0, &[], 1) });
        for (now, expected) in [
            (cluster(8, &[1, 2, 3], 90_000), Replacement::ClusterId),
            (cluster(u128::MAX, &[4, 5, 6], 99_000), Replacement::Stores),
            (cluster(u128::MAX, &[], 7), Replacement::Commit { before: 90_000, now: 7 }),
            (cluster(u128::MAX, &[1, 2, 3], 80_000), Replacement::Commit { before: 90_000, now: 80_000 }),
        ] {
            assert_eq!(after(&[before.clone(), now.clone()]), Some(expected));
            assert_eq!(after(&[before.clone(), outage.clone(), now.clone(), now]), Some(expected));
        }
    }

    #[test]
    fn repairs_restarts_and_minorities_are_no_replacement() {
        let before = cluster(7, &[1, 2, 3], 90_000);

        let mut restarted = before.clone();
        restarted.nodes.iter_mut().for_each(|node| node.commit = Some(Index(5)));
        let mut lower_term = before.clone();
        lower_term.nodes.iter_mut().for_each(|node| node.term = Some(Term(0)));

        let one_wiped = cluster(7, &[1, 2, 9], 90_000);
        let late_report = cluster(7, &[1, 2, 3], 89_900);
        for now in [restarted, lower_term, one_wiped, late_report, without_majority(cluster(7, &[], 5))] {
            assert_eq!(after(&[before.clone(), now, before.clone()]), None);
        }
    }

    #[test]
    fn other_commands_see_a_replacement_first_but_not_forever() {
        let mut known = KnownOrigin::default();
        known.update(&cluster(1, &[], 90_000));
        for (id, commit, seconds, is_reported) in [
            (2, 90_000, 1, true),
            (1, 7, 60, true),
            (1, 80_000, 1, false),
            (2, 7, 3_600, false),
            (1, 90_000, 60, false),
        ] {
            let view = ClusterView { unix_time: START + Duration::from_secs(seconds), ..cluster(id, &[], commit) };
            assert_eq!(known.clone().preview(&view).is_some(), is_reported, "{id}, {commit}, {seconds}");
        }
    }

    #[test]
    fn warning_lasts_five_minutes_and_returns_for_a_second_replacement() {
        let mut known = KnownOrigin::default();
        known.update(&cluster(1, &[], 10));
        for (id, minute) in [(2, 10), (3, 30)] {
            let at = START + Duration::from_mins(minute);
            for (seconds, is_reported) in [(0, true), (299, true), (300, false)] {
                let now = at + Duration::from_secs(seconds);
                known.update(&ClusterView { unix_time: now, ..cluster(id, &[], 10) });
                assert_eq!(known.recent_replacement(now).is_some(), is_reported, "{id}, {seconds}");
            }
        }
    }
}
