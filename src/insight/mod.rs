//! What the reports of a cluster's nodes mean: does it take writes, who is there, why not, and what fixes it.
//!
//! | file | what |
//! | --- | --- |
//! | `evidence.rs` | who is there and who leads, by the best evidence there is |
//! | `verdict.rs` | the verdict on writes: unknown, stalled, slow, idle or ok |
//! | `explain.rs` | why, and the operation that fixes it |
//! | `integrity.rs` | different data, and second clusters |
//! | `next_step.rs`, `procedures.rs` | the evidence for a reason, and what to do about it |
//! | `causes.rs` | problems that another engine's replies show |
//! | `indirect.rs` | members that this console cannot ask |
//! | `undecided.rs` | how long a one-shot command must watch |
//! | `elections.rs` | past elections and restarts |
//! | `leaderless.rs`, `entries.rs` | why no node leads; why an entry is not committed, or gone |
//! | `links.rs` | what probes and byte counters found of the links between nodes |
//! | `logs.rs` | the state of each entry on each node |
//! | `questions.rs` | reads, refused commands, leadership, what may fail next |
//! | `outages.rs` | the most recent outage |
//! | `upkeep.rs` | what needs somebody before it fails: certificates, disks, clocks, versions |
//! | `forecast.rs`, `forecast_words.rs` | what an operation will lead to |
//! | `score.rs` | whether it did |
//! | `reason.rs`, `words.rs` | the reasons as data and as sentences |
//! | `history.rs` | the record of what a session saw |
//! | `moments.rs` | how it went, second by second |
//! | `before.rs` | what nodes' journals say of the time before it |
//!
//! Kept true: pure; everything that says whether a cluster works asks here, so that no two places disagree; what was not
//! reported is not guessed.
//! Not here: how reports are had (`session/`), how they are drawn (`tui/`, `report/`).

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
    expected, forecast_in_short, forecast_without_times, judged, outcome_in_words, score_words,
    sentence as forecast_sentence,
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

/// `3 voters`, or `2 voters and 1 learner`.
#[must_use]
pub fn membership_words(view: &ClusterView) -> String {
    let voters = counted(view.members.voters().len(), "voter", "voters");
    match view.members.learners().len() {
        0 => voters,
        learners => format!("{voters} and {}", counted(learners, "learner", "learners")),
    }
}

/// One sentence: who leads, how many nodes are up, whether writes go through.
#[must_use]
pub fn summary(view: &ClusterView) -> String {
    let seen = evidence::Evidence::of(view);
    let count = match up(view) {
        Some(up) if view.is_polled() && !view.knows_voters() => format!("{up} up of an unknown number of nodes"),
        Some(up) => format!("{up} of {} nodes up", view.nodes.len()),
        None if seen.is_known() => {
            format!("the state of {} is unknown", crate::raft::format_node_ids(&seen.unknown_members()))
        }
        None => return sentence(view),
    };
    let leads = match seen.leader() {
        Some(leader) if view.running() == 0 => format!("{} led at its last report", leader.id),
        Some(_) | None => who_leads(view),
    };
    format!("{leads}, {count}, {}", sentence(view))
}

/// What `safety ok` covers on a polled cluster, in parentheses. It is empty for raft-tui's own nodes, where all rules are checked.
#[must_use]
pub fn safety_scope(view: &ClusterView) -> String {
    let is_partial = view.is_polled() && view.safety.verdict() == SafetyVerdict::Ok;
    if is_partial { " (terms and indices, not data)".to_owned() } else { String::new() }
}

/// The summary without what changes all the time: ages, rates, and whether anybody writes just now.
#[must_use]
pub fn standing(view: &ClusterView) -> String {
    let verdict = verdict(view);
    let word = if verdict.is_good() { "good" } else { verdict.name() };
    let reason = explain(view).map_or("", |why| why.reason.name());
    format!("{}, {} up, {word} {reason}", who_leads(view), or_dash(up(view)))
}

/// Whether the cluster is quiet and runs at real pace.
#[must_use]
pub fn is_idle(view: &ClusterView) -> bool {
    view.pace == Pace::REAL && is_quiet(view)
}

/// Whether nothing is wrong and nothing happens: only timers and counts of heartbeats change.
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

/// The verdict with its reason: `writes stalled for 4.2s: …`.
#[must_use]
pub fn sentence(view: &ClusterView) -> String {
    let verdict = verdict(view);
    match explain(view) {
        Some(why) => format!("writes {verdict}: {}", why.sentence()),
        None => format!("writes {verdict}"),
    }
}
