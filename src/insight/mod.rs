//! Interprets node reports: whether the cluster accepts writes, why it does not, and how to fix it.
//!
//! All health information in the console comes from this module, so that no two outputs disagree.
//! The module does no I/O and never guesses a value that was not reported.

mod diagnose;
mod evidence;
mod forecast;
pub mod group_list;
mod history;
pub mod logs;
mod maintenance;
mod problem_tracker;
pub mod report;
#[cfg(test)]
mod tests;
mod text;
mod verdict;

pub use diagnose::elections::flapping;
pub use diagnose::integrity::{endpoints_disagree, second_clusters};
pub use diagnose::links::{MeasuredLink, Reachability, broken_links, groups, link};
pub use diagnose::next_step::NextStep;
pub use diagnose::reason::{Half, Hold, Reason};
pub use diagnose::watch_time::{time_to_count_members, time_to_diagnose};
pub use diagnose::{Explanation, answer, concerns, explain};
pub use evidence::{Presence, is_known, is_up_by_peers, presence, spare, tolerates, up};
pub use forecast::forecast;
pub use forecast::score::{Scorekeeper, judge};
pub use history::{History, Lately, lately};
pub use maintenance::{
    Upkeep, UpkeepLimits, database_words, engine_warnings, missing_sources, mixed_versions, too_few_voters, upkeep,
};
pub use problem_tracker::Findings;
pub use text::forecast::{
    expected, forecast_in_short, forecast_sentence, forecast_without_times, judged, outcome_in_words, score_words,
};
pub use text::reason::stepped_down;
pub use text::{membership_words, safety_scope, sentence, standing, summary};
pub use verdict::{Verdict, as_running, is_electing, is_idle, is_quiet, verdict, waiting_us};
