//! Writes the line that opens a report, and the summary that follows its findings.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::causes::Cause;
use super::downtime::Reason;
use super::findings::list;
use super::histories::{Change, Reset};
use super::members::Cluster;
use super::report::{Absence, Period, Report, Time};
use super::text::wording;
use crate::util::units::counted;

pub(super) const OWN_LOGS_STEP: &str = "raft-tui's own nodes record their elections, handovers and restarts in a \
    journal: run `raft-tui journal -d DIR` on the data directory of each";

pub(super) fn summary(report: &Report, cluster: &Cluster) -> Vec<String> {
    let mut lines = Vec::new();
    if report.is_healthy {
        lines.push("No fault found.".to_owned());
    }
    lines.extend(downtimes(report));
    lines.extend(cluster.resets.iter().map(|reset| of_reset(cluster, reset)));
    lines.extend(elections(&report.leaderships));
    lines
}

/// Says who leads when the logs end, or since when nobody is seen to. Only the winner of an election
/// need log it, so a successor may be missing.
pub(super) fn ending(last: Option<&Period>, names_leader: bool) -> Option<String> {
    let Some(last) = last else {
        return if names_leader { None } else { Some("These logs name no leader.".to_owned()) };
    };
    let leader = &last.leader;
    Some(match (&last.end, last.elected_at) {
        (Some(end), _) => format!("These logs show no leader since {}, when {leader} ceased to lead.", end.at),
        (None, Some(elected)) => format!("The last leader in these logs is {leader}, elected at {elected}."),
        (None, None) => format!("The last leader in these logs is {leader}."),
    })
}

/// Says what the lines show of a downtime. Those that ended badly have a finding.
fn outcome(downtime: &Absence) -> Option<&'static str> {
    Some(match (downtime.reason, downtime.to) {
        (Reason::Removed, _) => "Removed from the cluster",
        (Reason::Shutdown, Some(_)) => "Restarted cleanly",
        (Reason::Shutdown, None) => "Shut down",
        (Reason::Restart, _) => "Started again without a logged shutdown",
        (Reason::Unreachable, Some(_)) => "Missed by peers for a time",
        (Reason::Unreachable, None) => "Missed by peers, with no logged return",
        (Reason::Fatal | Reason::Crash, _) => return None,
    })
}

fn downtimes(report: &Report) -> Vec<String> {
    let mut outcomes: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for member in &report.members {
        for outcome in member.downtimes.iter().filter_map(outcome) {
            outcomes.entry(outcome).or_default().insert(&member.name);
        }
    }
    outcomes.iter().map(|(outcome, names)| format!("{outcome}: {}.", list(names))).collect()
}

fn of_reset(cluster: &Cluster, reset: &Reset) -> String {
    let (name, at) = (cluster.name(reset.member), Time(reset.at));
    match reset.change {
        Change::Cluster { old, new } => {
            let [old, new] = [old, new].map(|id| cluster.strings.get(id));
            format!("The cluster ID of {name} changed from {old} to {new} at {at}.")
        }
        Change::Term { old, new } => format!("{name} had reached term {old}, and started again in term {new} at {at}."),
    }
}

/// Counts the elections by cause and member.
fn elections(periods: &[Period]) -> Option<String> {
    let (_, replaced) = periods.split_last()?;
    let mut counts: BTreeMap<(Cause, &str), usize> = BTreeMap::new();
    for end in replaced.iter().filter_map(|period| period.end.as_ref()) {
        *counts.entry((end.cause, &end.member)).or_default() += 1;
    }
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, count)| Reverse(*count));
    let total: usize = counts.iter().map(|(_, count)| count).sum();
    let causes: Vec<_> = counts
        .iter()
        .map(|((cause, member), count)| format!("{count} after {} {member}", wording(*cause).summary))
        .collect();
    (total > 0).then(|| format!("{}: {}.", counted(total, "election", "elections"), causes.join(", ")))
}
