//! Finds the problems of the cluster as a whole: its data, elections, versions and membership.

use crate::diagnosis::describe_membership;
use crate::diagnosis::evidence::Evidence;
use crate::diagnosis::finding::{Finding, Severity, Subject};
use crate::diagnosis::kind::Kind;
use crate::diagnosis::reasons::elections::flapping;
use crate::diagnosis::reasons::integrity::endpoints_disagree;
use crate::diagnosis::reasons::next_step::NextStep;
use crate::model::coverage::Repeats;
use crate::model::origin::Replacement;
use crate::model::timing::SECOND_LOOK;
use crate::model::topology::Presence;
use crate::model::{Feature, Repair};
use crate::util::units::{age, counted};

pub(super) fn replacement(evidence: &Evidence<'_>) -> Vec<Finding> {
    let sign = match evidence.view.replacement {
        None => return Vec::new(),
        Some(Replacement::ClusterId) => "the cluster's id has changed".to_owned(),
        Some(Replacement::Stores) => "the members have other data directories".to_owned(),
        Some(Replacement::Commit { before, now }) => format!("the commit index fell from {before} to {now}"),
    };
    let text = format!("the data was replaced, or the endpoints lead elsewhere: {sign} since an earlier check");
    let step = NextStep::new(
        "if you have restored or founded this cluster, do nothing: the warning ends after five minutes. Otherwise \
         stop its clients, and find out whether the members have their volumes and the endpoints are right",
    );
    vec![Finding::new(Kind::Replaced, Subject::Cluster, text, step)]
}

/// Events show a burst within a minute. Readings reach back ten minutes, and into earlier runs.
pub(super) fn elections(evidence: &Evidence<'_>) -> Vec<Finding> {
    let view = evidence.view;
    let text = match (flapping(view), view.coverage.as_ref().and_then(|coverage| coverage.elections)) {
        (Some(times), _) => format!("a leader was elected at least {times} times in the last minute"),
        // The journals of native nodes tell elections from transfers, which the readings cannot.
        (None, Some(Repeats { times, within })) if view.lacks(Feature::Events) => {
            format!("a leader was elected at least {times} times in the last {}", age(within))
        }
        (None, _) => return Vec::new(),
    };
    let step = evidence.explain_leaders_change().and_then(|reason| evidence.next_step(&reason));
    vec![Finding::new(Kind::Elections, Subject::Cluster, text, step.unwrap_or_else(|| evidence.elections_step()))]
}

/// Compares the versions of polled members. Native nodes raise their own alarm.
pub(super) fn versions(evidence: &Evidence<'_>) -> Vec<Finding> {
    let mut versions = Vec::new();
    for node in evidence.view.nodes.iter().filter(|node| node.is_running() && node.vitals.polling.is_some()) {
        if let Some(connection) = node.connection.as_ref().filter(|connection| !connection.version.is_empty()) {
            versions.push((node.id, &connection.version));
        }
    }
    if versions.windows(2).all(|pair| pair[0].1 == pair[1].1) {
        return Vec::new();
    }
    let each: Vec<_> = versions.iter().map(|(node, version)| format!("{node} {version}")).collect();
    let text = format!("the members run different versions: {}", each.join(", "));
    let step = NextStep::new("finish the upgrade, one member at a time");
    vec![Finding::new(Kind::Versions, Subject::Cluster, text, step)]
}

/// Warns if a cluster has enough members to tolerate a failure, but too few of them vote.
pub(super) fn voters(evidence: &Evidence<'_>) -> Vec<Finding> {
    let view = evidence.view;
    let Some(learner) = view.members.learners().first() else { return Vec::new() };
    if view.members.voters().len() >= 3 || view.nodes.len() < 3 {
        return Vec::new();
    }
    // The promotion of a learner that is not up would be refused.
    let is_up = view.node(*learner).is_some_and(|node| evidence.presence(node) == Presence::Up);
    let step = if is_up { evidence.procedure(Repair::Promote, *learner) } else { None };
    let step = step.unwrap_or_else(|| NextStep::new(format!("make {learner} a voter once it runs and has caught up")));
    let text = format!("{}: cannot tolerate a voter failure", describe_membership(view));
    vec![Finding::new(Kind::TooFewVoters, Subject::Cluster, text, step)]
}

pub(super) fn member_count(evidence: &Evidence<'_>) -> Vec<Finding> {
    let view = evidence.view;
    if view.may_have_unknown_members() {
        let step =
            NextStep::new("list all members in --endpoints, and give a credential that may read the member list");
        let finding = Finding::new(Kind::MembersUnknown, Subject::Cluster, "the membership is unknown", step);
        return vec![finding.confirmed_after(SECOND_LOOK)];
    }
    let members = view.nodes.len() as u64;
    let add = view.leader().and_then(|leader| evidence.procedure(Repair::Add, leader.id));
    let add = add.unwrap_or_else(|| NextStep::new("add it again, or add a new one"));
    let add = evidence.or_logs(&add.after("find out whether a member has left or was removed. If so, "), "it");
    let finding = match view.limits.members {
        // The finding about the split gives the numbers.
        Some(expected) if members < expected && endpoints_disagree(view) => return Vec::new(),
        Some(expected) if members != expected => {
            let text = format!("{}, {expected} expected", counted(view.nodes.len(), "member", "members"));
            let remove = NextStep::new("remove the member that is too many, or correct --expect");
            Finding::new(Kind::MemberCount, Subject::Cluster, text, if members < expected { add } else { remove })
        }
        None if view.leader().is_none() => return Vec::new(),
        None if view.lacks(Feature::Membership) && members == 2 && view.members.voters().len() == 2 => {
            let text = "2 voters cannot tolerate a failure; if there were more, they have left or been removed";
            Finding::new(Kind::MemberCount, Subject::Cluster, text, add).with_severity(Severity::Note)
        }
        _ => return Vec::new(),
    };
    vec![finding]
}
