//! Summarizes a recording in Markdown, as a starting point for a post-mortem.

use std::time::Duration;

use crate::drill::report::document::{Document, ListItem, Span, literal, plain, spans};
use crate::insight;
use crate::model::grammar::Grammar;
use crate::model::{ClusterView, Pace};
use crate::recording::Recording;
use crate::tui::replay::Replay;
use crate::tui::seek::Seek;
use crate::util::text::utc;
use crate::util::units::{age, clock, counted};

/// The maximum number of milestones and operations in the report.
const EVENTS_MAX: usize = 500;

/// Formats a cluster time as UTC if the wall-clock time is known, and as an offset otherwise.
fn time(view: &ClusterView, at_us: u64) -> Span {
    literal(view.unix_us_at(at_us).map_or_else(|| clock(at_us), |us| utc(Duration::from_micros(us)).replace('T', " ")))
}

fn outages(page: &mut Document, view: &ClusterView) {
    let interruptions = &view.history.interruptions;
    page.heading(2, spans!["Write outages"]);
    if interruptions.is_empty() {
        page.paragraph(spans!["No outages were observed."]);
        return;
    }
    let rows = interruptions.iter().map(|outage| {
        let cause = insight::explain(&outage.view).map_or_else(|| "unknown".to_owned(), |cause| cause.message());
        spans![time(view, outage.began_us), literal(outage.outage(view.now_us)), plain(&cause)]
    });
    page.table(&["start", "duration", "cause"], rows);
}

fn leaders(page: &mut Document, view: &ClusterView) {
    page.heading(2, spans!["Leaders"]);
    let changes = view.history.leaders.iter();
    let rows = changes.map(|change| spans![time(view, change.since_us), literal(change.leader), literal(change.term)]);
    page.table(&["start", "node", "term"], rows);
}

fn faults(page: &mut Document, view: &ClusterView) {
    if view.history.faults.is_empty() {
        return;
    }
    page.heading(2, spans!["Faults and node downtime"]);
    let rows = view.history.faults.iter().map(|fault| {
        let lasted =
            fault.ended_us.map_or_else(|| "until the end".to_owned(), |us| age(us.saturating_sub(fault.began_us)));
        spans![time(view, fault.began_us), literal(lasted), plain(&fault.text)]
    });
    page.table(&["start", "duration", "description"], rows);
}

/// Renders the report.
pub(crate) fn page(recording: Recording, grammar: Grammar) -> String {
    let mut replay = Replay::from_recording(recording, grammar);
    let first = replay.view();
    replay.seek(Seek::Last);
    let view = replay.view();
    let position = replay.position();
    let lasted = age((position.last_ms - position.first_ms) * 1_000);
    let mut page = Document::default();
    page.heading(1, spans![plain(&view.name)]);
    let mut summary = vec![
        spans!["Recorded from ", time(&view, first.now_us), ", for ", literal(lasted)],
        spans![literal(counted(view.nodes.len(), "node", "nodes"))],
    ];
    if view.pace != Pace::REAL {
        summary.push(spans![
            "The cluster's clock ran at ",
            literal(view.pace),
            "; all other durations are in cluster time"
        ]);
    }
    summary.push(spans!["At the end: ", plain(&insight::summary(&view))]);
    page.list(summary.into_iter().map(ListItem::new));
    outages(&mut page, &view);
    leaders(&mut page, &view);
    faults(&mut page, &view);
    let events = replay
        .events()
        .lines
        .iter()
        .filter(|line| !line.is_from_journal && (line.milestone.is_some() || line.text.starts_with("$ ")));
    let events: Vec<_> = events.collect();
    let omitted = events.len().saturating_sub(EVENTS_MAX);
    page.heading(2, spans!["Events"]);
    if omitted > 0 {
        page.paragraph(spans!["Omitted the first ", literal(counted(omitted, "event", "events")), "."]);
    }
    page.list(events[omitted..].iter().map(|line| {
        ListItem::new(spans![time(&view, line.at_us), " ", plain(line.milestone.as_ref().unwrap_or(&line.text))])
    }));
    page.to_markdown()
}
