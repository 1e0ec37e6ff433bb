//! Assesses the many Raft groups of a cluster, each like a cluster of its own, and joins their
//! findings.
//!
//! The servers are read at slightly different moments, while groups come and go. Every finding in a
//! group therefore needs a second look.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Serialize;

use super::diagnose::Diagnosis;
use super::evidence::{Evidence, count_up, is_up_by_peers};
use super::finding::{Finding, Severity, Subject, describe_groups};
use super::kind::Kind;
use super::reasons::next_step::NextStep;
use super::rules::{self, Scope};
use crate::model::confirmation::Confirmation;
use crate::model::lag_trend::{LagTrend, Positions};
use crate::model::timing::{SECOND_LOOK, STUCK_TIME};
use crate::model::{Alarm, AlarmKind, Cause, ClusterView, Limits};
use crate::raft::{Index, NodeId};
use crate::util::text::safe;
use crate::util::time::{ClusterDuration, ClusterTime};
use crate::util::units::counted;

/// The latest list of Raft groups, or an error message.
pub type SurveyResult = Result<Arc<GroupList>, String>;

/// The health of a Raft group. The most severe state sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum GroupState {
    Critical,
    Warning,
    Ok,
}

/// One group, as `raft-tui groups -o json` prints it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct GroupHealth {
    /// The name accepted by `--group`. It comes from a server and is not sanitized.
    pub name: String,
    pub state: GroupState,
    pub leader: Option<String>,
    pub term: Option<u64>,
    pub commit: Option<u64>,
    pub members: usize,
    pub up: Option<usize>,
    /// The largest lag of a running member, in entries.
    pub lag: Option<u64>,
    /// The texts of the group's findings, the worst first.
    pub causes: Vec<String>,
}

impl GroupHealth {
    pub(crate) const HEADING: [&str; 8] = ["GROUP", "STATE", "LEADER", "TERM", "COMMIT", "UP", "LAG", "CAUSE"];

    fn of(view: &ClusterView, diagnosis: Diagnosis) -> Self {
        let leader = view.known_leader();
        Self {
            name: view.name.clone(),
            state: match diagnosis.severity() {
                Some(Severity::Critical) => GroupState::Critical,
                Some(Severity::Warning | Severity::Unknown) => GroupState::Warning,
                Some(Severity::Note) | None => GroupState::Ok,
            },
            leader: leader.map(|(leader, _)| leader.to_string()),
            term: leader.and_then(|(_, term)| term).map(|term| term.0),
            commit: view.nodes.iter().filter_map(|node| node.commit).max().map(|index| index.0),
            members: view.nodes.len(),
            up: Some(view.nodes.iter().filter(|node| node.is_running() || is_up_by_peers(view, node)).count())
                .min(count_up(view)),
            lag: view.nodes.iter().filter(|node| node.is_running()).filter_map(|node| view.lag(node)).max(),
            causes: diagnosis.findings.into_iter().map(|finding| finding.text).collect(),
        }
    }

    /// Returns the table row for this group, in the order of [`Self::HEADING`].
    pub(crate) fn cells(&self) -> [String; 8] {
        let state = match self.state {
            GroupState::Critical => "critical",
            GroupState::Warning => "warning",
            GroupState::Ok => "ok",
        };
        let leader = self.leader.as_deref().unwrap_or("-");
        let up = format!("{}/{}", number(self.up.map(|up| up as u64)), self.members);
        [
            safe(&self.name),
            state.into(),
            leader.into(),
            number(self.term),
            number(self.commit),
            up,
            number(self.lag),
            self.causes.join(", "),
        ]
    }
}

fn number(value: Option<u64>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// An engine's words for the data that it keeps on one server only, outside of any Raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unreplicated {
    /// A noun in the plural.
    pub what: &'static str,
    pub step: &'static str,
}

/// A limit that refuses writes, although Raft works.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReachedLimit {
    pub text: String,
    pub step: &'static str,
    /// Whether it concerns single applications, which may rely on it.
    pub is_note: bool,
}

/// All groups of a cluster, the worst first.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GroupList {
    groups: Vec<GroupHealth>,
    /// Each finding once, with the groups in which it was found.
    findings: BTreeMap<(Kind, Subject), Finding>,
    /// The IDs that the engine has for the members.
    engine_ids: BTreeMap<NodeId, String>,
    /// The groups that each member leads.
    led: BTreeMap<NodeId, Vec<LedGroup>>,
    unreplicated: Option<Unreplicated>,
}

/// A group, and the followers that could lead it instead.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct LedGroup {
    pub name: String,
    pub successors: Vec<NodeId>,
}

impl GroupList {
    #[cfg(test)]
    pub(crate) fn of(groups: Vec<GroupHealth>) -> Self {
        Self { groups, ..Self::default() }
    }

    pub(crate) fn groups(&self) -> &[GroupHealth] {
        &self.groups
    }

    pub(crate) fn has_stalled_group(&self) -> bool {
        self.groups.first().is_some_and(|worst| worst.state == GroupState::Critical)
    }

    pub(super) fn findings(&self) -> impl Iterator<Item = &Finding> {
        self.findings.values()
    }

    pub(super) const fn unreplicated(&self) -> Option<Unreplicated> {
        self.unreplicated
    }

    /// Returns the ID that a member of these groups has in `view`.
    pub(super) fn same_member_in(&self, view: &ClusterView, member: NodeId) -> Option<NodeId> {
        let engine_id = self.engine_ids.get(&member)?;
        let node =
            view.nodes.iter().find(|node| node.label.as_ref().is_some_and(|label| label.native_id == *engine_id));
        node.map(|node| node.id)
    }

    /// Returns the groups that a member of `view` leads.
    pub(super) fn led_by(&self, view: &ClusterView, member: NodeId) -> &[LedGroup] {
        let own = self.led.iter().find(|(leader, _)| self.same_member_in(view, **leader) == Some(member));
        own.map_or(&[], |(_, groups)| groups)
    }

    /// Formats a summary such as `1000 groups: 2 critical, 0 warning, 998 ok`.
    pub(crate) fn summary(&self) -> String {
        let [critical, warning, ok] = [GroupState::Critical, GroupState::Warning, GroupState::Ok]
            .map(|state| self.groups.iter().filter(|group| group.state == state).count());
        format!("{}: {critical} critical, {warning} warning, {ok} ok", counted(self.groups.len(), "group", "groups"))
    }

    /// Formats the groups, as in `5 groups (A B C ...)`.
    pub(super) fn describe(&self) -> String {
        describe_groups(&self.groups.iter().map(|group| group.name.clone()).collect::<Vec<_>>())
    }
}

/// What a second look must find again.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Suspect {
    group: String,
    subject: Subject,
    /// The entry at which a member stays. If it moves on, that is a new suspicion.
    stuck_at: Option<Index>,
    /// The advice for this finding discards data, so no other problem of the member confirms it.
    lacks_data: bool,
}

/// Turns successive surveys into lists of groups.
#[derive(Debug, Default)]
pub(crate) struct GroupAssessor {
    limits: Limits,
    confirmation: Confirmation<Suspect>,
    now: ClusterTime,
    /// The replicas that lag, by group, in this survey and in the one before.
    lags: BTreeMap<(String, NodeId), LagTrend>,
    earlier_lags: BTreeMap<(String, NodeId), LagTrend>,
    list: GroupList,
}

impl GroupAssessor {
    pub(crate) fn new(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Starts a survey.
    pub(crate) fn begin(&mut self, now: ClusterTime, unreplicated: Option<Unreplicated>) {
        self.confirmation.look(now);
        self.now = now;
        self.earlier_lags = std::mem::take(&mut self.lags);
        self.list = GroupList { unreplicated, ..GroupList::default() };
    }

    pub(crate) fn add(&mut self, mut view: ClusterView) {
        view.limits = self.limits;
        self.follow_lags(&mut view);
        let evidence = Evidence::of(&view);
        let mut found = rules::run(&evidence, Scope::Survey);
        found.retain(|finding| {
            let subject = finding.subjects[0].clone();
            let (stuck_at, needed) = match subject {
                Subject::Member(id) if finding.kind == Kind::Stuck => {
                    (view.node(id).and_then(|node| node.commit), STUCK_TIME)
                }
                _ if finding.kind == Kind::FallingBehind => (None, ClusterDuration::ZERO),
                _ => (None, finding.confirm_after.max(SECOND_LOOK)),
            };
            let lacks_data = matches!(finding.kind, Kind::MissingData | Kind::LostEntries);
            self.confirmation.confirms(Suspect { group: view.name.clone(), subject, stuck_at, lacks_data }, needed)
        });
        for node in &view.nodes {
            if let Some(label) = &node.label {
                self.list.engine_ids.entry(node.id).or_insert_with(|| label.native_id.clone());
            }
        }
        for finding in &found {
            self.join(finding, &view.name);
        }
        if let Some(leader) = evidence.leader() {
            let successors = evidence.successors(leader).map(|node| node.id).collect();
            self.list.led.entry(leader.id).or_default().push(LedGroup { name: view.name.clone(), successors });
        }
        self.list.groups.push(GroupHealth::of(&view, Diagnosis::of(&evidence, found)));
    }

    /// Raises an alarm for each replica that is falling behind.
    fn follow_lags(&mut self, view: &mut ClusterView) {
        let Some(Index(leader)) = view.leader().and_then(|leader| leader.commit) else { return };
        for node in &view.nodes {
            let Some(Index(own)) = node.commit else { continue };
            let key = (view.name.clone(), node.id);
            let Some(trend) = LagTrend::follow(self.earlier_lags.remove(&key), Positions { at: self.now, own, leader })
            else {
                continue;
            };
            self.lags.insert(key, trend);
            if let Some(text) = trend.evidence() {
                view.alarms.push(Alarm::of_kind(node.id, AlarmKind::Reported(Cause::FallingBehind), text));
            }
        }
    }

    /// Adds the limits that the survey has found to be reached.
    pub(crate) fn add_limits(&mut self, limits: Vec<ReachedLimit>) {
        for ReachedLimit { text, step, is_note } in limits {
            let (kind, severity) =
                if is_note { (Kind::Throttled, Severity::Note) } else { (Kind::StorageLimit, Severity::Warning) };
            let finding = Finding::new(kind, Subject::Cluster, text, NextStep::new(step)).with_severity(severity);
            self.list.findings.insert((kind, Subject::Cluster), finding);
        }
    }

    /// Adds a group to a finding. The group in which it is worst gives the words.
    fn join(&mut self, finding: &Finding, group: &str) {
        let key = (finding.kind, finding.subjects[0].clone());
        let joined = self.list.findings.entry(key).or_insert_with(|| finding.clone());
        if finding.severity > joined.severity {
            *joined = finding.clone();
        }
        if finding.severity == joined.severity && joined.groups.last().is_none_or(|last| last != group) {
            joined.groups.push(group.to_owned());
        }
    }

    /// Returns the time of the first look at the oldest suspicion that is still in doubt.
    pub(crate) fn oldest_doubt(&self) -> Option<ClusterTime> {
        self.confirmation.doubts().values().copied().chain(self.lags.values().map(|trend| trend.since())).min()
    }

    /// Returns the list of the present survey.
    pub(crate) fn finish(&mut self) -> GroupList {
        let mut list = std::mem::take(&mut self.list);
        list.groups.sort_by(|one, other| {
            (one.state, badness(other), &one.name).cmp(&(other.state, badness(one), &other.name))
        });
        for finding in list.findings.values_mut() {
            if finding.kind == Kind::WritesStalled {
                let first =
                    if finding.groups.len() > 1 { format!("; in {},", safe(&finding.groups[0])) } else { ":".into() };
                let reason = std::mem::take(&mut finding.text);
                finding.groups.sort_unstable();
                finding.text = format!("writes are stalled in {}{first} {reason}", describe_groups(&finding.groups));
            }
            finding.groups.sort_unstable();
        }
        list
    }
}

/// Ranks groups of one state. Lags count only by their order of magnitude, from 100 entries up,
/// because a lag of a few entries is normal and must not reorder the list.
fn badness(group: &GroupHealth) -> (usize, Option<u32>) {
    (group.causes.len(), (group.lag.unwrap_or(0) / 100).checked_ilog10())
}
