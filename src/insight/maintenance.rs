//! Warns about certificates, disks, databases, clocks and versions before they cause a failure.
//!
//! A metric that a node does not report never triggers a warning.

use super::evidence::Evidence;
use crate::model::narrate::safe;
use crate::model::{Alarm, AlarmKind, ClusterView, DatabaseSize, DiskSpace, NodeView, SourceStatus};
use crate::raft::{NodeId, format_node_ids};
use crate::util::units::{age, duration, percent, size};

/// The thresholds for maintenance warnings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MaintenanceLimits {
    /// The minimum remaining validity of a certificate, in days. If `None`, the node's own expiry
    /// alarm is used. That alarm's threshold scales with the certificate's lifetime.
    pub certificate_days: Option<i64>,
    /// The maximum p99 latency of a synced disk write.
    pub sync_us: u64,
    /// The minimum free space on a node's disk.
    pub free_bytes: u64,
    /// The maximum offset between a node's clock and its peers' clocks.
    pub clock_us: u64,
}

impl Default for MaintenanceLimits {
    fn default() -> Self {
        Self { certificate_days: None, sync_us: 500_000, free_bytes: 1 << 30, clock_us: 500_000 }
    }
}

/// The maintenance metrics of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MaintenanceMetrics {
    pub node: NodeId,
    /// The days until the first of the node's certificates expires.
    pub certificate_days: Option<i64>,
    /// Whether the node reports that a certificate is due for renewal.
    pub is_renewal_due: bool,
    /// Which certificate that is, for the members of other engines. It may be that of a CA.
    pub renewal_detail: Option<String>,
    /// The p99 latency of the node's disk syncs.
    pub sync_us: Option<u64>,
    pub disk: Option<DiskSpace>,
    pub database: Option<DatabaseSize>,
    /// How far the node's clock is ahead of its peers' clocks. Each peer measures the offset, which
    /// is then reduced by its margin of error. This field is the median of the results.
    pub clock_us: Option<i64>,
    /// The software version that the node runs.
    pub version: Option<String>,
}

/// Returns the maintenance metrics of all reporting nodes.
pub(crate) fn maintenance_metrics(view: &ClusterView) -> Vec<MaintenanceMetrics> {
    let evidence = Evidence::of(view);
    let reporting: Vec<&NodeView> = view.nodes.iter().filter(|node| evidence.is_reporting(node)).collect();
    let clock = |node: NodeId| {
        let of_node = |other: &&NodeView| {
            let clock = other.environment.links.iter().find(|link| link.peer == node)?.clock?;
            let certain = clock.ahead_us.unsigned_abs().saturating_sub(clock.error_us).cast_signed();
            Some(if clock.ahead_us < 0 { -certain } else { certain })
        };
        let mut measured: Vec<i64> = reporting.iter().filter_map(of_node).collect();
        measured.sort_unstable();
        measured.get(measured.len() / 2).copied()
    };
    let one = |node: &&NodeView| MaintenanceMetrics {
        node: node.id,
        certificate_days: node.environment.certificate_days,
        is_renewal_due: expiry_alarm(view, node.id).is_some(),
        renewal_detail: expiry_alarm(view, node.id).filter(|_| node.label.is_some()).map(|alarm| alarm.text.clone()),
        sync_us: node.vitals.sync.p99_us,
        database: node.vitals.database,
        disk: node.environment.disk,
        clock_us: clock(node.id),
        version: node
            .connection
            .as_ref()
            .map(|connection| connection.version.clone())
            .filter(|version| !version.is_empty()),
    };
    reporting.iter().map(one).collect()
}

fn expiry_alarm(view: &ClusterView, node: NodeId) -> Option<&Alarm> {
    view.alarms.iter().find(|alarm| alarm.node == node && alarm.kind == AlarmKind::CertificateExpiry)
}

impl MaintenanceMetrics {
    /// Returns a warning for each metric that violates its limit.
    pub(crate) fn warnings(&self, limits: &MaintenanceLimits) -> Vec<String> {
        let node = self.node;
        let is_due =
            |days: &i64| limits.certificate_days.map_or(self.is_renewal_due || *days < 0, |least| *days < least);
        let detail = self.renewal_detail.as_ref().map(|text| format!(" ({})", safe(text))).unwrap_or_default();
        let certificate = self.certificate_days.filter(is_due).map(|days| match days {
            ..0 => format!("a certificate of {node} has expired{detail}"),
            0 => format!("a certificate of {node} expires today{detail}"),
            1 => format!("a certificate of {node} expires in 1 day{detail}"),
            _ => format!("a certificate of {node} expires in {days} days{detail}"),
        });
        let slow = self.sync_us.filter(|us| *us > limits.sync_us);
        let slow = slow.map(|us| format!("the disk of {node} is slow (sync p99 {})", duration(us)));
        let full = self.disk.map(|disk| disk.free_bytes).filter(|free| *free < limits.free_bytes);
        let full = full.map(|free| format!("the disk of {node} has {} left", size(free)));
        let clock = self.clock_us.filter(|us| us.unsigned_abs() > limits.clock_us).map(|us| {
            let way = if us < 0 { "behind" } else { "ahead of" };
            format!("the clock of {node} is {} {way} the others", duration(us.unsigned_abs()))
        });
        let database = self.database.filter(|database| is_nearly_full(database) || is_fragmented(database));
        let database = database.map(|database| format!("the database of {node} {}", describe_database(&database)));
        [certificate, slow, full, database, clock].into_iter().flatten().collect()
    }
}

/// A database is nearly full above this percentage of its quota.
const FULL_PERCENT: u64 = 80;

/// A database is nearly full if it will reach its quota within this time.
const FULL_WITHIN_US: u64 = 3_600_000_000;

/// Fragmentation is ignored while a database is smaller than this percentage of its quota.
const FRAGMENTED_FROM_PERCENT: u64 = 25;

pub(super) fn is_nearly_full(database: &DatabaseSize) -> bool {
    database.quota_bytes.is_some_and(|quota| percent(database.bytes, quota) >= FULL_PERCENT)
        || database.time_to_quota_us().is_some_and(|us| us < FULL_WITHIN_US)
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
    let left = match (database.time_to_quota_us(), database.growth) {
        (Some(left_us @ 1..), Some((_, within_us))) => {
            format!(", full in {} at the growth rate of the last {}", time_left(left_us), age(within_us))
        }
        _ => String::new(),
    };
    format!("is {}{quota}{in_use}{left}", size(database.bytes))
}

/// Formats an estimated duration in whole minutes, hours or days.
fn time_left(us: u64) -> String {
    match us / 60_000_000 {
        0 => "less than a minute".to_owned(),
        minutes @ 1..120 => format!("{minutes} min"),
        minutes @ 120..2_880 => format!("{} h", minutes / 60),
        minutes => format!("{} days", minutes / 1_440),
    }
}

/// A warning if a cluster has enough members to tolerate a failure, but too few of them vote.
pub(crate) fn too_few_voters(view: &ClusterView) -> Option<String> {
    let is_fragile = !view.members.learners().is_empty() && view.members.voters().len() < 3 && view.nodes.len() >= 3;
    is_fragile.then(|| format!("{}: cannot tolerate a voter failure", super::describe_membership(view)))
}

/// Returns a warning if polled members run different versions. Native nodes raise their own alarm.
pub(crate) fn mixed_versions(view: &ClusterView) -> Option<String> {
    let polled = view.nodes.iter().filter(|node| node.is_running() && node.vitals.polling.is_some());
    let versions: Vec<_> = polled.filter_map(|node| Some((node.id, &node.connection.as_ref()?.version))).collect();
    let versions: Vec<_> = versions.into_iter().filter(|(_, version)| !version.is_empty()).collect();
    let each = versions.iter().map(|(node, version)| format!("{node} {version}"));
    let differ = versions.windows(2).any(|pair| pair[0].1 != pair[1].1);
    differ.then(|| format!("the members run different versions: {}", each.collect::<Vec<_>>().join(", ")))
}

/// Returns the API calls that fail on running members. Members and calls with the same failure
/// share a line. The engine's warnings come last.
pub(crate) fn missing_sources(view: &ClusterView) -> Vec<String> {
    let mut found: Vec<(&SourceStatus, Vec<NodeId>)> = Vec::new();
    for node in view.nodes.iter().filter(|node| node.is_running()) {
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
        let (is, shows) = if sources.len() == 1 { ("is", "it shows") } else { ("are", "they show") };
        let reason = sources[0].missing.as_deref().unwrap_or_default();
        safe(&format!("{names} {is} missing on {} ({reason}); {shows} {provides}", format_node_ids(&nodes)))
    };
    groups
        .into_iter()
        .map(describe)
        .chain(super::evidence::indirect_evidence_note(view))
        .chain(engine_warnings(view))
        .collect()
}

/// Returns the engine's distinct warnings about responsive members.
pub(crate) fn engine_warnings(view: &ClusterView) -> std::collections::BTreeSet<String> {
    let responding =
        view.nodes.iter().filter(|node| node.is_running() || node.run_state == crate::model::RunState::Sealed);
    responding
        .filter_map(|node| Some(format!("warning: {}", safe(node.vitals.polling.as_ref()?.warning.as_ref()?))))
        .collect()
}
