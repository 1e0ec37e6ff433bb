//! Summarizes a recording in Markdown, as a starting point for a post-mortem.

use std::collections::BTreeSet;

use super::lanes::has_wall_clock;
use crate::diagnosis;
use crate::drill::report::document::{Document, ListItem, Span, literal, plain, spans};
use crate::model::grammar::Grammar;
use crate::model::narrate::describe_leaderless;
use crate::model::{ClusterEventKind, ClusterView, Pace, VerdictKind};
use crate::raft::{EventKind, Term};
use crate::recording::{Record, Recording};
use crate::tui::replay::Replay;
use crate::tui::seek::Seek;
use crate::util::text::utc;
use crate::util::time::{ClusterTime, UnixTime};
use crate::util::units::{clock, counted, duration};

/// The maximum number of milestones and operations in the report.
const EVENTS_MAX: usize = 500;

/// Formats a time by the wall clock if there is one, and otherwise by the cluster's.
fn time_text(view: &ClusterView, at: ClusterTime) -> String {
    match view.unix_time_at(at).filter(|_| has_wall_clock(view)) {
        Some(unix_time) => utc(unix_time.since_start()).trim_end_matches('Z').replace('T', " "),
        None => clock(at),
    }
}

fn time(view: &ClusterView, at: ClusterTime) -> Span {
    literal(time_text(view, at))
}

fn outages(page: &mut Document, view: &ClusterView) {
    let history = &view.history;
    page.heading(2, spans!["Write outages"]);
    let samples: Vec<_> = history.samples.iter().chain(&history.current_sample).collect();
    // The first sample includes the time until the members had responded.
    let has_blind_spot = samples.iter().skip(1).any(|sample| sample.writes == VerdictKind::Unknown);
    if view.nodes.iter().all(|node| node.commit.is_none()) && samples.iter().all(|it| it.writes > VerdictKind::Idle) {
        page.paragraph(spans!["Writes were not measured, so outages may be missing here, or may have been longer."]);
    } else if has_blind_spot {
        page.paragraph(spans!["For part of the time it is unknown whether writes worked, so outages may be missing."]);
    } else if history.interruptions.is_empty() && samples.last().is_some_and(|it| it.writes == VerdictKind::Stalled) {
        page.paragraph(spans!["Writes were stalled at the end, and were never seen to work."]);
    } else if history.interruptions.is_empty() {
        page.paragraph(spans!["No outages were observed."]);
    }
    if history.interruptions.is_empty() {
        return;
    }
    let rows = history.interruptions.iter().map(|outage| {
        let began = time(view, outage.began);
        if let Some(logged) = &outage.logged {
            return spans![began, literal(describe_leaderless(logged.at_least)), plain(&logged.cause)];
        }
        let cause = diagnosis::outage_cause(history, outage).to_string();
        let ongoing = if outage.ended.is_none() { ", until the end" } else { "" };
        let length = if outage.is_lower_bound { outage.length(view.now) } else { outage.outage(view.now).to_string() };
        spans![began, literal(format!("{length}{ongoing}")), plain(&cause)]
    });
    page.table(&["start", "duration", "cause"], rows);
}

/// Returns the terms whose election is in the recording.
fn recorded_elections(recording: &Recording) -> BTreeSet<Term> {
    let records = recording.blocks.iter().flat_map(|block| block.records().unwrap_or_default());
    let terms = records.filter_map(|timed| {
        let Record::Event(event) = timed.record else { return None };
        let ClusterEventKind::Node { event, .. } = event.kind else { return None };
        (event.kind == EventKind::BecameLeader).then_some(event.term)
    });
    terms.collect()
}

fn leaders(page: &mut Document, view: &ClusterView, elections: &BTreeSet<Term>) {
    page.heading(2, spans!["Leaders"]);
    let rows = view.history.leaders.iter().map(|led| {
        let before = if elections.contains(&led.term) { "" } else { "before " };
        spans![
            literal(format!("{before}{}", time_text(view, led.since))),
            plain(&led.leader.to_string()),
            literal(led.term)
        ]
    });
    page.table(&["start", "node", "term"], rows);
}

fn faults(page: &mut Document, view: &ClusterView) {
    let mut incidents: Vec<_> = view.history.incidents.iter().collect();
    if incidents.is_empty() {
        return;
    }
    incidents.sort_by_key(|incident| incident.began);
    page.heading(2, spans!["Faults and node downtime"]);
    let rows = incidents.into_iter().map(|incident| {
        let lasted = match incident.ended {
            Some(ended) => format!("{}{}", incident.bound.words(), duration(ended.since(incident.began))),
            None => "until the end".to_owned(),
        };
        spans![time(view, incident.began), literal(lasted), plain(&incident.describe())]
    });
    page.table(&["start", "duration", "description"], rows);
}

/// Renders the report.
pub(crate) fn page(recording: Recording, grammar: Grammar) -> String {
    let elections = recorded_elections(&recording);
    let mut replay = Replay::from_recording(recording, grammar);
    let first = replay.view();
    replay.seek(Seek::Last);
    let view = replay.view();
    let mut page = Document::default();
    page.heading(1, spans![plain(&view.name)]);
    let mut summary = vec![
        spans![
            "Recorded from ",
            time(&view, first.now),
            " to ",
            time(&view, view.now),
            if has_wall_clock(&view) { "; all times are in UTC" } else { "; all times are on the cluster's clock" }
        ],
        spans![literal(counted(view.nodes.len(), "node", "nodes"))],
    ];
    if first.unix_time > UnixTime::ZERO && !has_wall_clock(&view) {
        let began = utc(first.unix_time.since_start()).replace('T', " ");
        summary.push(spans!["The recording began at ", literal(began)]);
    }
    if view.pace != Pace::REAL {
        summary.push(spans!["The cluster's clock ran at ", literal(view.pace)]);
    }
    summary.push(spans!["At the end: ", plain(&diagnosis::summary(&diagnosis::as_running(&view)))]);
    page.list(summary.into_iter().map(ListItem::new));
    outages(&mut page, &view);
    leaders(&mut page, &view, &elections);
    faults(&mut page, &view);
    let events = replay
        .events()
        .lines
        .iter()
        .filter(|line| !line.is_from_journal && (line.milestone.is_some() || line.is_command));
    let mut events: Vec<_> = events.collect();
    events.sort_by_key(|line| line.at);
    let omitted = events.len().saturating_sub(EVENTS_MAX);
    page.heading(2, spans!["Events"]);
    if omitted > 0 {
        page.paragraph(spans!["Omitted the first ", literal(counted(omitted, "event", "events")), "."]);
    }
    page.list(events[omitted..].iter().map(|line| {
        ListItem::new(spans![time(&view, line.at), " ", plain(line.milestone.as_ref().unwrap_or(&line.text))])
    }));
    page.to_markdown()
}
