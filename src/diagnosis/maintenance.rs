//! The figures of certificates, disks, databases and clocks, and a list of what was not measured.

use std::time::Duration;

use super::evidence::{Evidence, is_up_by_peers};
use super::finding::Finding;
use crate::model::narrate::safe;
use crate::model::{ClusterView, ConnectFailure, DatabaseSize, NodeView, RunState, SourceStatus};
use crate::raft::{NodeId, format_node_ids};
use crate::util::time::ClusterDuration;
use crate::util::units::{age, percent, size};

/// The worst known value of each figure among the members.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WorstFigures {
    /// The lag of a running member in entries, or `None` if that of some member is unknown.
    pub lag: Option<u64>,
    pub seen: Option<ClusterDuration>,
    pub certificate_days: Option<i64>,
    /// The p99 latency of disk syncs.
    pub sync: Option<Duration>,
    pub free_bytes: Option<u64>,
    pub clock: Option<Duration>,
    pub database: Option<DatabaseSize>,
}

impl WorstFigures {
    pub(crate) fn of(view: &ClusterView) -> Self {
        let evidence = Evidence::of(view);
        let mut lag = Some(0);
        let mut seen = None;
        for node in &view.nodes {
            if is_up_by_peers(view, node) {
                lag = None;
            } else if node.is_running() {
                lag = lag.zip(view.lag(node)).map(|(longest, own)| longest.max(own));
            }
            if node.is_running() || view.limits.seen.is_given() {
                seen = seen.max(time_unseen(view, node));
            }
        }
        Self {
            lag,
            seen,
            certificate_days: view.nodes.iter().filter_map(|node| certificate_days(&evidence, node)).min(),
            sync: evidence.reporting().filter_map(|node| node.vitals.sync.p99).max(),
            free_bytes: evidence.reporting().filter_map(|node| Some(node.environment.disk?.free_bytes)).min(),
            clock: evidence
                .reporting()
                .filter_map(|node| clock_offset_us(&evidence, node.id))
                .map(|us| Duration::from_micros(us.unsigned_abs()))
                .max(),
            database: evidence
                .reporting()
                .filter_map(|node| node.vitals.database)
                .max_by_key(|database| database.bytes),
        }
    }
}

/// Returns the time since the leader or this console last heard from `node`, whichever is longer.
pub(super) fn time_unseen(view: &ClusterView, node: &NodeView) -> Option<ClusterDuration> {
    let by_leader = view.leader().and_then(|leader| leader.follower(node.id)?.silence);
    let by_console = node.connection.as_ref().and_then(|connection| connection.age);
    by_leader.max(by_console.map(|age| view.pace.to_cluster(age)))
}

/// Returns the days until the first of a member's certificates expires.
pub(super) fn certificate_days(evidence: &Evidence<'_>, node: &NodeView) -> Option<i64> {
    match node.failure() {
        Some(ConnectFailure::Expired { days_left }) => Some(days_left.into()),
        _ if evidence.is_reporting(node) => node.environment.certificate_days,
        _ => None,
    }
}

/// Returns how far a node's clock is ahead of its peers' clocks. Each peer measures the offset,
/// which is then reduced by its margin of error. The result is the median.
pub(super) fn clock_offset_us(evidence: &Evidence<'_>, node: NodeId) -> Option<i64> {
    let mut measured = Vec::new();
    for other in evidence.reporting() {
        let Some(clock) = other.environment.links.iter().find(|link| link.peer == node).and_then(|link| link.clock)
        else {
            continue;
        };
        let certain = clock.ahead_us.unsigned_abs().saturating_sub(clock.error_us).cast_signed();
        measured.push(if clock.ahead_us < 0 { -certain } else { certain });
    }
    measured.sort_unstable();
    measured.get(measured.len() / 2).copied()
}

/// A database is nearly full above this percentage of its quota.
const FULL_PERCENT: u64 = 80;

/// A database is nearly full if it will reach its quota within this time.
const FULL_WITHIN: Duration = Duration::from_hours(1);

/// Fragmentation is ignored while a database is smaller than this percentage of its quota.
const FRAGMENTED_FROM_PERCENT: u64 = 25;

pub(super) fn is_nearly_full(database: &DatabaseSize) -> bool {
    database.quota_bytes.is_some_and(|quota| percent(database.bytes, quota) >= FULL_PERCENT)
        || database.time_to_quota().is_some_and(|left| left < FULL_WITHIN)
}

/// Whether less than half of a large database is in use.
pub(super) fn is_fragmented(database: &DatabaseSize) -> bool {
    database.quota_bytes.is_some_and(|quota| percent(database.bytes, quota) >= FRAGMENTED_FROM_PERCENT)
        && database.in_use_bytes.is_some_and(|in_use| in_use < database.bytes / 2)
}

/// Describes a database's size, as in `is 1.7 GB of a quota of 2.1 GB (80%), 1.1 GB in use`.
pub(crate) fn describe_database(database: &DatabaseSize) -> String {
    let quota = database.quota_bytes.map_or_else(
        // Say "quota unknown" only if the engine reports `in_use_bytes`. The other engines have no
        // quota at all.
        || if database.in_use_bytes.is_some() { " (quota unknown)".to_owned() } else { String::new() },
        |quota| format!(" of a quota of {} ({}%)", size(quota), percent(database.bytes, quota)),
    );
    let in_use = database.in_use_bytes.map_or_else(String::new, |bytes| format!(", {} in use", size(bytes)));
    let left = match (database.time_to_quota(), database.growth) {
        (Some(left), Some(growth)) if !left.is_zero() => {
            format!(", full in {} at the growth rate of the last {}", time_left(left), age(growth.within))
        }
        _ => String::new(),
    };
    format!("is {}{quota}{in_use}{left}", size(database.bytes))
}

/// Formats an estimated duration in whole minutes, hours or days.
fn time_left(left: Duration) -> String {
    match left.as_secs() / 60 {
        0 => "less than a minute".to_owned(),
        minutes @ 1..120 => format!("{minutes} min"),
        minutes @ 120..2_880 => format!("{} h", minutes / 60),
        minutes => format!("{} days", minutes / 1_440),
    }
}

/// Returns what limits the diagnosis: failing API calls, members that cannot be asked, and the
/// engine's warnings about its data.
pub(crate) fn unmeasured(view: &ClusterView, findings: &[Finding]) -> Vec<String> {
    let mut lines = missing_sources(view, findings);
    lines.extend(warnings(view, false));
    lines
}

/// Returns the API calls that fail on running members, and the members that cannot be asked.
/// Members and calls with the same failure share a line. A member whose fault is among `findings` is left out.
pub(super) fn missing_sources(view: &ClusterView, findings: &[Finding]) -> Vec<String> {
    let mut found: Vec<(&SourceStatus, Vec<NodeId>)> = Vec::new();
    for node in view.nodes.iter().filter(|node| node.is_running()) {
        if findings.iter().any(|finding| finding.names_cause() && finding.members().contains(&node.id)) {
            continue;
        }
        for source in node.missing_sources() {
            match found.iter_mut().find(|(known, _)| *known == source) {
                Some((_, nodes)) => nodes.push(node.id),
                None => found.push((source, vec![node.id])),
            }
        }
    }
    let mut groups: Vec<(Vec<&SourceStatus>, Vec<NodeId>)> = Vec::new();
    for (source, nodes) in found {
        match groups.iter_mut().find(|(sources, on)| *on == nodes && sources[0].missing == source.missing) {
            Some((sources, _)) => sources.push(source),
            None => groups.push((vec![source], nodes)),
        }
    }
    let describe = |(sources, nodes): (Vec<&SourceStatus>, Vec<NodeId>)| {
        let names = sources.iter().map(|source| source.name.as_str()).collect::<Vec<_>>().join(", ");
        let provides = sources.iter().map(|source| source.provides.as_str()).collect::<Vec<_>>().join("; ");
        let (is, shows) = if sources.len() == 1 { ("is", "it would show") } else { ("are", "they would show") };
        let reason = sources[0].missing.as_deref().unwrap_or_default();
        safe(&format!("{names} {is} missing on {} ({reason}); {shows} {provides}", format_node_ids(&nodes)))
    };
    groups.into_iter().map(describe).chain(super::evidence::indirect_evidence_note(view)).collect()
}

/// Returns the engine's distinct warnings about responsive members.
pub(crate) fn engine_warnings(view: &ClusterView) -> Vec<String> {
    warnings(view, true)
}

fn warnings(view: &ClusterView, includes_settings: bool) -> Vec<String> {
    let mut lines = std::collections::BTreeSet::new();
    for node in view.nodes.iter().filter(|node| node.is_running() || node.run_state == RunState::Sealed) {
        if let Some(polling) = &node.vitals.polling
            && let Some(warning) = &polling.warning
            && (includes_settings || !polling.is_about_setting)
        {
            lines.insert(format!("warning: {}", safe(warning)));
        }
    }
    lines.into_iter().collect()
}
