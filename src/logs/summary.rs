//! Writes the summary that follows a report's findings, and its next step.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::causes::Cause;
use super::downtime::{Reason, Timelines};
use super::entry::Level;
use super::event::{Event, Id, Kind, SECOND};
use super::faults::Meaning;
use super::findings::{State, list};
use super::members::Cluster;
use super::report::{Complaint, Period, Report, Time};
use super::text::{duration, wording};
use crate::util::units::counted;

pub(super) const OWN_LOGS_STEP: &str = "raft-tui's own nodes record their elections, handovers and restarts in a \
    journal: run `raft-tui journal -d DIR` on the data directory of each";

pub(super) fn conclude(report: &mut Report, cluster: &Cluster, timelines: &Timelines) {
    let last = report.leaderships.last();
    let doubts: Vec<_> =
        cluster.members().into_iter().filter_map(|member| leaderless(cluster, timelines, member, last)).collect();
    let has_errors = report.complaints.iter().any(is_error);
    report.is_healthy =
        report.findings.is_empty() && doubts.is_empty() && !has_errors && !timelines.contacts.is_empty();
    if report.is_healthy {
        report.summary = vec![no_fault(report)];
        return;
    }
    if cluster.raft.is_some() {
        report.summary = summarize(&report.leaderships);
    }
    report.summary.extend(doubts);
    report.summary.extend(after_last_outage(report, timelines.end));
    report.next_step = next_step(report, has_errors);
}

fn is_error(complaint: &Complaint) -> bool {
    complaint.level <= Level::Error
        && !complaint.is_noise
        && !complaint.is_by_other_program
        && complaint.meaning != Meaning::Routine
}

/// If no finding lasts, says how much the logs show after them. The reader may be looking for something newer.
fn after_last_outage(report: &Report, end: i64) -> Option<String> {
    if report.findings.first()?.state == State::Ongoing {
        return None;
    }
    let last = report.findings.iter().filter_map(|it| it.last_at).max()?;
    let later = report
        .complaints
        .iter()
        .filter(|it| is_error(it) && it.meaning == Meaning::Unknown && it.first_at > Some(last));
    let writers: BTreeSet<&str> = later.map(|it| it.member.as_str()).collect();
    let errors =
        if writers.is_empty() { String::new() } else { format!("Later, {} logged new errors. ", list(&writers)) };
    Some(format!("{errors}The last fault was seen at {last}, and the logs continue for {}.", duration(end - last.0)))
}

fn no_fault(report: &Report) -> String {
    let unknown = report.complaints.iter().filter(|it| !it.is_harmless() && !it.is_by_other_program).count();
    let mut parts = vec![match unknown {
        0 => "No fault found".to_owned(),
        _ => format!("No known fault, but {} below may show one", counted(unknown, "message", "messages")),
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
    if let Some(last) = report.leaderships.last()
        && last.end.is_none()
    {
        parts.push(format!("{} leads", last.leader));
    }
    parts.join("; ") + "."
}

fn next_step(report: &Report, has_errors: bool) -> Option<String> {
    if let Some(finding) = report.findings.first() {
        let (first, rest) = finding.next_step.split_at(1);
        return Some(format!("{}{rest}.", first.to_uppercase()));
    }
    let missing: BTreeSet<_> = report.members.iter().filter(|it| !it.has_log).map(|it| it.name.as_str()).collect();
    if has_errors {
        Some("Start with the errors below; there is no advice for them here.".into())
    } else if !missing.is_empty() {
        Some(format!("Add the log of {}.", list(&missing)))
    } else if report.leaderships.is_empty() {
        Some("If this does not explain it, add the other members' logs, and older ones.".into())
    } else {
        None
    }
}

/// Counts the elections by cause and member.
fn summarize(periods: &[Period]) -> Vec<String> {
    let Some((last, replaced)) = periods.split_last() else {
        return vec!["These logs show no completed election.".into()];
    };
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
    let mut lines = Vec::new();
    if total > 0 {
        lines.push(format!("{total} {noun}: {}.", causes.join(", ")));
    }
    if last.end.is_some() {
        lines.push(format!("These logs show no successor to {}.", last.leader));
    }
    lines
}

/// Says so if a member's log ends without a leader.
fn leaderless(cluster: &Cluster, timelines: &Timelines, member: Id, last: Option<&Period>) -> Option<String> {
    let name = cluster.name(member);
    let own = cluster.events.iter().filter(|event| event.is_by(member));
    let has_leader = |event: &Event| {
        matches!(event.fact.kind, Kind::Leader | Kind::Follows)
            || (event.is(Kind::Follower) && event.fact.peer.is_some())
    };
    let recent = own.rev().take_while(|event| {
        !has_leader(event)
            && last.is_none_or(|last| {
                event.at() > last.first_seen_at.0 || (last.elected_at.is_none() && event.at() == last.first_seen_at.0)
            })
    });
    let contact = timelines.contacts.get(&member).and_then(|times| times.last());
    let first = recent
        .filter(|event| {
            (event.is(Kind::Campaign) || event.is(Kind::LostLeader))
                && contact.is_none_or(|at| event.at() > at + SECOND)
        })
        .last()?;
    if timelines.open(member).is_some_and(|downtime| downtime.reason.is_planned()) {
        return None;
    }
    Some(format!("{name} had no leader at {}, and its log names none after that.", Time(first.at())))
}
