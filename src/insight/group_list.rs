//! Summarizes the health of many Raft groups and finds their common problems. Each group is
//! evaluated like a single cluster.

use std::collections::BTreeMap;

use serde::Serialize;

use super::evidence::{Evidence, is_lost_by_peers, is_up_by_peers};
use super::{
    NextStep, NodeProblem, Presence, Reachability, Verdict, count_up, diagnose_topic, link, presence, verdict,
};
use crate::model::{ClusterView, ConnectFailure, NodeView, RunState, Topic};
use crate::util::text::safe;
use crate::util::units::counted;

/// The maximum number of group names listed in a message.
const NAMED_MAX: usize = 3;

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
    /// Descriptions of the group's problems. They omit times and counts, so that the same problem
    /// always has the same text.
    pub causes: Vec<String>,
    /// Whether the group has no leader but enough members to elect one.
    #[serde(skip)]
    pub can_elect: bool,
    #[serde(skip)]
    pub next_step: Option<NextStep>,
}

/// Describes a member's problem, if it has one.
fn cause(view: &ClusterView, node: &NodeView) -> Option<String> {
    let id = node.id;
    let leader = view.leader().map(|leader| leader.id).filter(|leader| *leader != node.id);
    if let Some(cause) = Evidence::of(view).causes(node).first() {
        return Some(super::text::reason::describe_cause(*cause, &id.to_string(), true));
    }
    if is_up_by_peers(view, node) {
        return None;
    }
    if node.failure().is_none() && is_lost_by_peers(node) {
        return Some(super::text::reason::describe_problems(&[(id, NodeProblem::Lost)]));
    }
    if let RunState::Unreachable { reason, .. } = &node.run_state {
        let failure = node
            .connection
            .as_ref()
            .and_then(|connection| connection.failure)
            .filter(|failure| *failure != ConnectFailure::Other);
        return Some(format!(
            "{id} is unreachable ({})",
            failure.map_or_else(|| safe(reason), |kind| kind.name().to_owned())
        ));
    }
    let leader = leader?;
    let is_closed = |(from, to): &_| matches!(link(view, *from, *to).reachability, Reachability::Closed { .. });
    match presence(view, node) {
        Presence::Up if node.leader == Some(leader) => None,
        _ if let Some((from, to)) = [(id, leader), (leader, id)].into_iter().find(is_closed) => {
            Some(format!("{from} cannot reach {to}"))
        }
        _ => Some(format!("{id} has lost contact with its leader")),
    }
}

impl GroupHealth {
    pub(crate) const HEADING: [&str; 8] = ["GROUP", "STATE", "LEADER", "TERM", "COMMIT", "UP", "LAG", "CAUSE"];

    pub(crate) fn of(view: &ClusterView) -> Self {
        let writes = verdict(view);
        let leader = view.known_leader();
        let mut causes: Vec<_> = view.nodes.iter().filter_map(|node| cause(view, node)).collect();
        if causes.is_empty() && !writes.is_healthy() {
            causes.push(if leader.is_some() {
                format!("writes are {}", writes.name())
            } else {
                "no leader is elected".to_owned()
            });
        }
        // Treat any group without a leader as critical. A single sample cannot tell a brief
        // election from an outage.
        let state = match writes {
            _ if leader.is_none() => GroupState::Critical,
            Verdict::Stalled { .. } => GroupState::Critical,
            _ if causes.is_empty() => GroupState::Ok,
            _ => GroupState::Warning,
        };
        Self {
            name: view.name.clone(),
            state,
            leader: leader.map(|(leader, _)| leader.to_string()),
            term: leader.and_then(|(_, term)| term).map(|term| term.0),
            commit: view.nodes.iter().filter_map(|node| node.commit).max().map(|index| index.0),
            members: view.nodes.len(),
            up: Some(view.nodes.iter().filter(|node| node.is_running() || is_up_by_peers(view, node)).count())
                .min(count_up(view)),
            lag: view.nodes.iter().filter(|node| node.is_running()).filter_map(|node| view.lag(node)).max(),
            causes,
            can_elect: leader.is_none() && !matches!(writes, Verdict::Stalled { .. }),
            next_step: (state != GroupState::Ok).then(|| diagnose_topic(view, Topic::Writes).next_step).flatten(),
        }
    }

    /// Returns the table row for this group, in the order of [`Self::HEADING`].
    pub(crate) fn cells(&self) -> [String; 8] {
        let number = |value: Option<u64>| value.map_or_else(|| "-".to_owned(), |value| value.to_string());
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

/// All groups of a cluster, the worst first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupList(Vec<GroupHealth>);

impl GroupList {
    pub(crate) fn new(mut groups: Vec<GroupHealth>) -> Self {
        // Compare lags only by order of magnitude, from 100 entries up. A lag of a few entries is
        // normal, and must not reorder the list.
        let badness = |group: &GroupHealth| (group.causes.len(), (group.lag.unwrap_or(0) / 100).checked_ilog10());
        groups.sort_by(|one, other| {
            (one.state, badness(other), &one.name).cmp(&(other.state, badness(one), &other.name))
        });
        Self(groups)
    }

    pub(crate) fn groups(&self) -> &[GroupHealth] {
        &self.0
    }

    fn with_state(&self, state: GroupState) -> &[GroupHealth] {
        &self.0
            [self.0.partition_point(|group| group.state < state)..self.0.partition_point(|group| group.state <= state)]
    }

    /// Formats a summary such as `1000 groups: 2 critical, 0 warning, 998 ok`.
    pub(crate) fn summary(&self) -> String {
        let [critical, warning, ok] =
            [GroupState::Critical, GroupState::Warning, GroupState::Ok].map(|state| self.with_state(state).len());
        format!("{}: {critical} critical, {warning} warning, {ok} ok", counted(self.0.len(), "group", "groups"))
    }

    /// Returns a message that names the groups in which writes are stalled, if there are any.
    pub(crate) fn stalled(&self) -> Option<String> {
        let stalled = self.with_state(GroupState::Critical);
        (!stalled.is_empty()).then(|| format!("writes are stalled in {}", Self::names(stalled.iter())))
    }

    /// Returns each distinct problem with the affected groups, most widespread first.
    pub(crate) fn causes(&self) -> Vec<(&str, String)> {
        let mut affected: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for (cause, group) in self.0.iter().flat_map(|group| group.causes.iter().map(move |cause| (cause, group))) {
            affected.entry(cause).or_default().push(group);
        }
        let mut affected: Vec<_> = affected.into_iter().collect();
        affected.sort_by_key(|(_, groups)| std::cmp::Reverse(groups.len()));
        affected.into_iter().map(|(cause, groups)| (cause, Self::names(groups.into_iter()))).collect()
    }

    /// Formats a list of groups, such as `5 groups (A B C ...)`.
    pub(crate) fn names<'a>(groups: impl ExactSizeIterator<Item = &'a GroupHealth>) -> String {
        let count = groups.len();
        let names: Vec<_> = groups.take(NAMED_MAX).map(|group| safe(&group.name)).collect();
        format!(
            "{} ({}{})",
            counted(count, "group", "groups"),
            names.join(" "),
            if count > NAMED_MAX { " ..." } else { "" }
        )
    }
}
