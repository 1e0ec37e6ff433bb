//! Interprets node reports: whether the cluster accepts writes, why it does not, and how to fix it.
//!
//! All health information in the console comes from this module, so that no two outputs disagree.
//! The module does no I/O and never guesses a value that was not reported.

mod before;
mod causes;
mod elections;
mod entries;
mod evidence;
mod explain;
mod findings;
mod forecast;
mod forecast_words;
pub mod group_list;
mod history;
mod indirect;
mod integrity;
mod leaderless;
mod links;
pub mod logs;
mod moments;
mod next_step;
mod outages;
mod procedures;
mod questions;
mod reason;
pub mod report;
mod score;
mod undecided;
mod upkeep;
mod verdict;
mod words;

pub use elections::flapping;
pub use evidence::{Presence, is_known, presence, spare, tolerates, up};
pub use explain::{Explanation, answer, concerns, explain};
pub use findings::Findings;
pub use forecast::forecast;
pub use forecast_words::{
    expected, forecast_in_short, forecast_sentence, forecast_without_times, judged, outcome_in_words, score_words,
};
pub use history::History;
pub use indirect::is_up_by_peers;
pub use integrity::{endpoints_disagree, second_clusters};
pub use links::{MeasuredLink, Reachability, broken_links, groups, link};
pub use moments::{Lately, lately};
pub use next_step::NextStep;
pub use reason::{Half, Hold, Reason};
pub use score::{Scorekeeper, judge};
pub use undecided::{time_to_count_members, time_to_diagnose};
pub use upkeep::{
    Upkeep, UpkeepLimits, database_words, engine_warnings, missing_sources, mixed_versions, too_few_voters, upkeep,
};
pub use verdict::{Verdict, as_running, is_electing, verdict, waiting_us};
pub use words::stepped_down;

use crate::model::narrate::who_leads;
use crate::model::{ClusterView, Pace, SafetyVerdict};
use crate::util::units::{counted, or_dash};

/// Formats the membership, such as `3 voters` or `2 voters and 1 learner`.
#[must_use]
pub fn membership_words(view: &ClusterView) -> String {
    let voters = counted(view.members.voters().len(), "voter", "voters");
    match view.members.learners().len() {
        0 => voters,
        learners => format!("{voters} and {}", counted(learners, "learner", "learners")),
    }
}

/// Summarizes the leader, the number of nodes that are up and the write status in one line.
#[must_use]
pub fn summary(view: &ClusterView) -> String {
    let evidence = evidence::Evidence::of(view);
    let count = match up(view) {
        Some(up) if view.is_polled() && !view.knows_voters() => format!("{up} up of an unknown number of nodes"),
        Some(up) => format!("{up} of {} nodes up", view.nodes.len()),
        None if evidence.is_known() => {
            format!("the state of {} is unknown", crate::raft::format_node_ids(&evidence.unknown_members()))
        }
        None => return sentence(view),
    };
    let leads = match evidence.leader() {
        Some(leader) if view.running() == 0 => format!("{} led at its last report", leader.id),
        Some(_) | None => who_leads(view),
    };
    format!("{leads}, {count}, {}", sentence(view))
}

/// Returns a suffix that states the limits of `safety ok` on a polled cluster. The suffix is empty
/// for native nodes, where all rules are checked.
#[must_use]
pub fn safety_scope(view: &ClusterView) -> String {
    let is_partial = view.is_polled() && view.safety.verdict() == SafetyVerdict::Ok;
    if is_partial { " (terms and indices, not data)".to_owned() } else { String::new() }
}

/// Summarizes the cluster without volatile values such as ages, rates and write activity.
#[must_use]
pub fn standing(view: &ClusterView) -> String {
    let verdict = verdict(view);
    let status = if verdict.is_good() { "good" } else { verdict.name() };
    let reason = explain(view).map_or("", |explanation| explanation.reason.name());
    format!("{}, {} up, {status} {reason}", who_leads(view), or_dash(up(view)))
}

/// Whether the cluster is healthy, has no client activity and runs in real time.
#[must_use]
pub fn is_idle(view: &ClusterView) -> bool {
    view.pace == Pace::REAL && is_quiet(view)
}

/// Whether the cluster is healthy and inactive, so that only timers and heartbeat counts change.
#[must_use]
pub fn is_quiet(view: &ClusterView) -> bool {
    let applied = view.leader().and_then(|leader| leader.applied);
    view.faults.is_empty()
        && view.load.is_none()
        && view.clients.waiting == 0
        && view.nodes.iter().all(|node| node.is_running() && node.applied == applied && !node.is_stale())
        && verdict(view) == Verdict::Idle
        && up(view) == Some(view.nodes.len())
}

/// Formats the write status with its reason, such as `writes stalled for 4.2s: …`.
#[must_use]
pub fn sentence(view: &ClusterView) -> String {
    let verdict = verdict(view);
    match explain(view) {
        Some(explanation) => format!("writes {verdict}: {}", explanation.sentence()),
        None => format!("writes {verdict}"),
    }
}
