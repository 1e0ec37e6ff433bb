//! Formats the answer to whether an operation may go ahead.

use super::ASSUMED_LINKS;
use crate::diagnosis::finding::describe_groups;
use crate::diagnosis::gate::{Permission, Ruling, judge};
use crate::diagnosis::group_list::SurveyResult;
use crate::diagnosis::obstacles::Obstacle;
use crate::model::{ClusterView, Operation, Target};
use crate::raft::NodeId;
use crate::util::text::safe;

/// The most obstacles that a line names.
const NAMED_MAX: usize = 2;

/// Formats obstacles as sanitized text. `groups` are the Raft groups in which they were found, if any.
pub(crate) fn describe_obstacles(obstacles: &[Obstacle], groups: &[String]) -> String {
    // One doubt mostly stands for the others, and a fault is news in itself.
    let named = if obstacles.iter().all(Obstacle::is_doubt) { 1 } else { NAMED_MAX };
    let mut clauses: Vec<_> = obstacles.iter().take(named).map(ToString::to_string).collect();
    if obstacles.len() > named {
        clauses.push(format!("and {} more", obstacles.len() - named));
    }
    let place = if groups.is_empty() { String::new() } else { format!(", in {}", describe_groups(groups)) };
    safe(&(clauses.join(", ") + &place))
}

/// Formats the answer and its reason as one sanitized line. The command and the dashboard share it.
pub(crate) fn describe_ruling(ruling: &Ruling) -> String {
    let obstacles = describe_obstacles(&ruling.obstacles, &ruling.groups);
    let reason = match (ruling.permission, ruling.obstacles.first()) {
        (Permission::Yes, _) => describe_yes(ruling),
        (Permission::No, Some(Obstacle::Stalled(_) | Obstacle::Refused(_))) | (Permission::Unknown, _) => obstacles,
        (Permission::No, _) => format!("writes would stop, because {obstacles}"),
    };
    format!("{}: {reason}", ruling.permission.name())
}

/// Answers in one line whether a member may stop now. `groups` are the other Raft groups, if the cluster has any.
pub(crate) fn describe_stop(view: &ClusterView, groups: Option<&SurveyResult>, member: NodeId) -> String {
    let ruling = judge(view, &Operation::Crash(Target::Node(member)));

    // A list of groups does not show which of them can do without the member.
    if ruling.permission == Permission::Yes && groups.is_some() {
        return format!("unknown: this group can do without it; `raft-tui forecast crash {member}` asks all groups");
    }
    describe_ruling(&ruling)
}

fn describe_yes(ruling: &Ruling) -> String {
    let mut text = "writes continue".to_owned();
    if !ruling.groups.is_empty() {
        text = format!("{text} after an election in {}", describe_groups(&ruling.groups));
    } else if ruling.needs_election() {
        text.push_str(" after an election");
    }
    if ruling.stops_absent_member {
        text.push_str(", and it takes no part already");
    }
    if ruling.assumes_links {
        text = format!("{text}; {ASSUMED_LINKS}");
    }
    text
}
