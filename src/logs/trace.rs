//! Converts an incident into a node trace, from which a recording can be made.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::causes::Cause;
use super::downtime::{Reason, Timelines};
use super::event::{Id, Kind};
use super::findings::{Finding, State, Weight};
use super::members::Cluster;
use super::report::{Period, Time};
use super::timeline::Leadership;
use crate::util::units::counted;

/// A `gap` that also ends a downtime.
const UNKNOWN: &str = "unknown";

#[derive(Debug, Serialize)]
pub(crate) struct TraceLine {
    ev: &'static str,
    node: String,
    name: String,
    at_us: i64,
    unix_us: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    term: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    why: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    at_least_us: Option<u64>,
}

pub(super) fn lines(
    cluster: &Cluster,
    timelines: &Timelines,
    leaderships: &[Leadership],
    periods: &[Period],
    findings: &[Finding],
    since: i64,
    warnings: usize,
) -> Vec<TraceLine> {
    // Without Raft messages, a recording would seem to show that there never was a leader.
    if cluster.raft.is_none() {
        return Vec::new();
    }
    let members = cluster.members();
    let times =
        timelines.lives.values().flat_map(|it| it.starts.clone()).chain(timelines.downtimes.iter().map(|it| it.from));
    let start = times.chain(cluster.events.first().map(|event| event.time.us)).min().unwrap_or(0).max(since);
    let line = |ev, member: Id, at: i64, term| TraceLine {
        ev,
        node: format!("n{}", members.iter().take_while(|other| **other != member).count() + 1),
        name: cluster.name(member).to_owned(),
        // What happened before the window gives the state at its start.
        at_us: at.max(start) - start,
        unix_us: at.max(start).max(0),
        term,
        why: None,
        at_least_us: None,
    };
    let mut lines = Vec::new();
    if let Some(first) = leaderships.first().filter(|_| warnings > 0) {
        // The warnings name files, which a shared recording should not.
        let why = Some(format!("the report on these logs had {}", counted(warnings, "warning", "warnings")));
        lines.push(TraceLine { why, ..line("note", first.leader, start, None) });
    }
    let mut changes: Vec<Change> = Vec::new();
    for member in &members {
        changes.extend(changes_of(cluster, timelines, *member, since));
    }
    lines.extend(changes.into_iter().map(|it| line(it.ev, it.member, it.at, it.term)));
    // A member that was killed logs nothing, so its state is unknown from when its peers lose it.
    let mut still_running = BTreeSet::new();
    for event in cluster.events.iter().rev().take_while(|event| event.at() >= since) {
        match (event.fact.kind, event.fact.member, event.fact.peer) {
            (Kind::PeerGone, _, Some(peer)) if !still_running.contains(&peer) => {
                lines.push(line("gap", peer, event.at(), None));
            }
            (Kind::Start, Some(member), _) => _ = still_running.remove(&member),
            (
                Kind::Leader | Kind::Campaign | Kind::Follows | Kind::Voted | Kind::LostQuorum | Kind::Shutdown,
                Some(member),
                _,
            ) => {
                still_running.insert(member);
            }
            _ => {}
        }
    }
    for (leadership, period) in leaderships.iter().zip(periods) {
        let since = period.end.iter().map(|end| end.at.0).fold(leadership.first.at(), i64::min);
        lines.push(line("leader", leadership.leader, since, leadership.term));
        let Some(end) = &period.end else { continue };
        let Time(at) = end.at;
        if end.cause == Cause::MajorityDown {
            let is_quoted =
                |member| end.evidence.iter().any(|line| line.member.as_deref() == Some(cluster.name(member)));
            let down = members.iter().filter(|member| **member != leadership.leader && is_quoted(**member));
            lines.extend(down.map(|member| line("gap", *member, at, None)));
        }
        if matches!(end.cause, Cause::Crash | Cause::Down) || !cluster.logged.contains(&leadership.leader) {
            lines.push(line("gap", leadership.leader, at, None));
        }
        let gone = line("leader_gone", leadership.leader, at, None);
        lines.push(TraceLine { why: Some(end.text.clone()), at_least_us: end.leaderless_us(), ..gone });
    }
    for finding in findings.iter().filter(|it| it.weight < Weight::Unreachable || it.weight == Weight::Symptom) {
        if let Some(member) = members.iter().find(|it| finding.members.iter().any(|name| name == cluster.name(**it)))
            && let Some(episode) = finding.episodes.last()
        {
            // A shared recording has no quotes, so the kind stands for the line.
            let text = format!("{} ({})", finding.text, finding.kind);
            if finding.state == State::Ongoing {
                let why = Some(format!("still wrong when the logs end: {text}"));
                lines.push(TraceLine { why, ..line("note", *member, timelines.end, None) });
            }
            lines.push(TraceLine { why: Some(text), ..line("note", *member, episode.from, None) });
        }
    }
    for open in timelines.downtimes.iter().filter(|it| it.to.is_none()) {
        lines.push(TraceLine {
            why: Some("is not back when the logs end".to_owned()),
            ..line("note", open.member, timelines.end, None)
        });
    }
    lines.sort_by_key(|line| line.at_us);
    let mut ended = BTreeSet::new();
    lines.retain(|line| match line.ev {
        "stop" | "crash" | "unreachable" => {
            ended.insert(line.node.clone());
            true
        }
        "gap" | "step_down" => !ended.contains(&line.node),
        "boot" | "leader" | "reachable" => {
            ended.remove(&line.node);
            true
        }
        _ => true,
    });
    for line in lines.iter_mut().filter(|line| line.ev == UNKNOWN) {
        line.ev = "gap";
    }
    lines
}

struct Change {
    ev: &'static str,
    member: Id,
    at: i64,
    term: Option<u64>,
}

/// Returns when a member started, went down, came back and stepped down. Of those before `since`, only the last is kept.
fn changes_of(cluster: &Cluster, timelines: &Timelines, member: Id, since: i64) -> Vec<Change> {
    let mut changes = Vec::new();
    let mut start_terms = BTreeMap::new();
    for event in cluster.events.iter().filter(|event| event.is_by(member)) {
        // In hashicorp/raft, a follower's term may be that of a pre-vote.
        let term = if cluster.is_etcd() { event.fact.term } else { None };
        match event.fact.kind {
            Kind::Start => start_terms.extend(term.map(|term| (event.at(), term))),
            Kind::Follower if event.at() >= since => {
                changes.push(Change { ev: "step_down", member, at: event.at(), term });
            }
            _ => {}
        }
    }
    let mut starts: BTreeSet<i64> = timelines.starts(member).iter().copied().collect();
    for downtime in timelines.of_member(member) {
        let ev = match downtime.reason {
            Reason::Shutdown | Reason::Removed => "stop",
            _ if downtime.began_as_planned && downtime.was_launched => "stop",
            Reason::Fatal | Reason::Crash => "crash",
            Reason::Restart | Reason::Unreachable => "unreachable",
        };
        changes.push(Change { ev, member, at: downtime.dated_start(), term: None });
        match downtime.to {
            // The complaints have ended, and nothing shows whether it returned or was removed.
            Some(at) if !downtime.is_end_known => changes.push(Change { ev: UNKNOWN, member, at, term: None }),
            // The start is in the list already.
            _ if downtime.was_launched && ev != "unreachable" => {}
            Some(at) if ev == "unreachable" => changes.push(Change { ev: "reachable", member, at, term: None }),
            to => starts.extend(to),
        }
    }
    changes.extend(starts.into_iter().map(|at| Change {
        ev: if at < since { "reachable" } else { "boot" },
        member,
        at,
        term: start_terms.get(&at).copied(),
    }));
    changes.sort_by_key(|change| (change.at, change.ev == "step_down"));
    changes.split_off(changes.partition_point(|change| change.at < since).saturating_sub(1))
}
