//! The rules. Each looks at the evidence, and returns what it finds, with the words and the next
//! step. A rule does not ask whether another one explains its finding: `assess` does that.

mod alarms;
mod cluster;
pub(super) mod groups;
pub(super) mod integrity;
mod maintenance;
pub(super) mod members;
mod problems;
pub(super) mod writes;

use super::evidence::Evidence;
use super::finding::Finding;
pub(super) use problems::{has_just_found_leader, kind_of, subject_of};

const RULES: &[fn(&Evidence<'_>) -> Vec<Finding>] = &[
    integrity::safety,
    integrity::lost_entries,
    integrity::other_clusters,
    integrity::split,
    writes::verdict,
    writes::route,
    members::problems,
    members::hidden_from_console,
    members::leaders,
    members::lag,
    members::last_seen,
    alarms::of_nodes,
    alarms::of_endpoints,
    maintenance::certificates,
    maintenance::disk_space,
    maintenance::databases,
    maintenance::clocks,
    cluster::elections,
    cluster::versions,
    cluster::voters,
    cluster::member_count,
];

pub(super) fn run(evidence: &Evidence<'_>) -> Vec<Finding> {
    // A console that is locked out has only old reports, which say nothing about the present.
    if let Some(finding) = writes::lockout(evidence) {
        return vec![finding];
    }
    RULES.iter().flat_map(|rule| rule(evidence)).collect()
}
