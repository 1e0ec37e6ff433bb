//! The rules. Each looks at the evidence, and returns what it finds, with the words and the next
//! step. A rule does not ask whether another one explains its finding: `diagnose` does that.

mod alarms;
mod cluster;
pub(super) mod groups;
mod integrity;
mod maintenance;
mod members;
mod problems;
mod writes;

use super::evidence::Evidence;
use super::finding::Finding;

/// What a rule is run on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// The group that the session watches, with its servers.
    Session,
    /// One reading of any of a cluster's many Raft groups.
    Survey,
    Both,
}

type Rule = fn(&Evidence<'_>) -> Vec<Finding>;

const RULES: &[(Rule, Scope)] = &[
    (integrity::safety, Scope::Session),
    (integrity::lost_entries, Scope::Both),
    (integrity::other_clusters, Scope::Session),
    (integrity::split, Scope::Session),
    (writes::verdict, Scope::Session),
    (writes::stalled_group, Scope::Survey),
    (writes::route, Scope::Session),
    (members::problems, Scope::Session),
    (members::problems_of_replicas, Scope::Survey),
    (members::hidden_from_console, Scope::Session),
    (members::leaders, Scope::Both),
    (members::lag, Scope::Both),
    (members::last_seen, Scope::Session),
    (alarms::of_nodes, Scope::Session),
    (alarms::of_endpoints, Scope::Session),
    (maintenance::certificates, Scope::Session),
    (maintenance::disk_space, Scope::Session),
    (maintenance::databases, Scope::Session),
    (maintenance::clocks, Scope::Session),
    (cluster::replacement, Scope::Session),
    (cluster::elections, Scope::Session),
    (cluster::versions, Scope::Session),
    (cluster::voters, Scope::Session),
    (cluster::member_count, Scope::Session),
];

pub(super) fn run(evidence: &Evidence<'_>, scope: Scope) -> Vec<Finding> {
    // A console that is locked out has only old reports, which say nothing about the present.
    if let Some(finding) = writes::lockout(evidence) {
        return vec![finding];
    }
    let rules = RULES.iter().filter(|(_, its_scope)| [scope, Scope::Both].contains(its_scope));
    rules.flat_map(|(rule, _)| rule(evidence)).collect()
}
