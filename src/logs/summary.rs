//! Writes the summary that follows a report's findings, and its next step.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::causes::Cause;
use super::downtime::{Reason, Timelines};
use super::findings::{State, Weight, list};
use super::report::{Period, Report};
use super::text::{duration, wording};
use crate::util::units::counted;

pub(super) const OWN_LOGS_STEP: &str = "raft-tui's own nodes record their elections, handovers and restarts in a \
    journal: run `raft-tui journal -d DIR` on the data directory of each";

pub(super) fn conclude(report: &mut Report, timelines: &Timelines) {
    let remark = report.remarks.iter().find(|it| it.weight != Weight::Aside);
    let names_leader = !timelines.leaders.is_empty() || !report.leaderships.is_empty();
    report.is_healthy = report.findings.is_empty() && remark.is_none() && names_leader;
    let first = report.findings.first();
    let step = match remark {
        Some(remark) if report.has_remark_first || first.is_none_or(|it| it.state != State::Ongoing) => {
            Some(&remark.next_step)
        }
        _ => first.map(|it| &it.next_step),
    };
    report.next_step = step.map(|step| {
        let (first, rest) = step.split_at(1);
        format!("{}{rest}.", first.to_uppercase())
    });
    if report.findings.is_empty() {
        report.summary = vec![no_fault(report, names_leader)];
        return;
    }
    report.summary = summarize(&report.leaderships);
    // Only the winner of an election need log it.
    if let Some(last) = report.leaderships.last().filter(|last| last.end.is_some())
        && report.members.iter().filter(|member| member.has_log).count() > 1
    {
        report.summary.push(format!("These logs show no successor to {}.", last.leader));
    }
    // The reader may be looking for something newer than what is over.
    if first.is_some_and(|it| it.state != State::Ongoing)
        && let Some(last) = report.findings.iter().filter_map(|it| it.last_at).max()
    {
        let rest = duration((timelines.end - last.0) / 1_000 * 1_000);
        report.summary.push(format!("The last fault was seen at {last}, and the logs continue for {rest}."));
    }
}

fn no_fault(report: &Report, names_leader: bool) -> String {
    let unknown = report.complaints.iter().filter(|it| !it.is_harmless() && !it.is_by_other_program).count();
    let mut parts = vec![match unknown {
        0 if report.is_healthy => "No fault found".to_owned(),
        0 => "No known fault".to_owned(),
        _ => format!("No known fault, but {} may show one", counted(unknown, "message", "messages")),
    }];
    let mut by_outcome: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for member in &report.members {
        let outcome = match member.downtimes.last() {
            Some(last) if last.reason == Reason::Removed => "left the cluster",
            Some(last) if last.to.is_some() => "restarted cleanly",
            Some(_) => "shut down",
            None if member.has_log => continue,
            None => "had no log here",
        };
        by_outcome.entry(outcome).or_default().insert(&member.name);
    }
    parts.extend(by_outcome.iter().map(|(outcome, names)| format!("{} {outcome}", list(names))));
    match report.leaderships.last() {
        Some(last) if last.end.is_none() => parts.push(format!("the last leader was {}", last.leader)),
        Some(last) => parts.push(format!("these logs show no successor to {}", last.leader)),
        None if names_leader => {}
        None => parts.push("these logs name no leader".to_owned()),
    }
    parts.join("; ") + "."
}

/// Counts the elections by cause and member.
fn summarize(periods: &[Period]) -> Vec<String> {
    let Some((_, replaced)) = periods.split_last() else { return Vec::new() };
    let mut counts: BTreeMap<(Cause, &str), usize> = BTreeMap::new();
    for end in replaced.iter().filter_map(|period| period.end.as_ref()) {
        *counts.entry((end.cause, &end.member)).or_default() += 1;
    }
    let mut counts: Vec<_> = counts.into_iter().collect();
    counts.sort_by_key(|(_, count)| Reverse(*count));
    let total: usize = counts.iter().map(|(_, count)| count).sum();
    let noun = if total == 1 { "election" } else { "elections" };
    let causes: Vec<_> = counts
        .iter()
        .map(|((cause, member), count)| format!("{count} after {} {member}", wording(*cause).summary))
        .collect();
    if total == 0 { Vec::new() } else { vec![format!("{total} {noun}: {}.", causes.join(", "))] }
}
