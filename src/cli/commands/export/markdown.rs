//! Writes a recording's post-mortem in Markdown, followed by its leaders and events.

use std::collections::BTreeSet;

use super::postmortem::{self, time_text};
use crate::drill::report::document::{Document, ListItem, literal, plain, spans};
use crate::model::grammar::Grammar;
use crate::model::{ClusterEventKind, ClusterView};
use crate::raft::{EventKind, Term};
use crate::recording::{Record, Recording};
use crate::tui::replay::Replay;
use crate::tui::seek::Seek;
use crate::util::units::counted;

/// The maximum number of milestones and operations in the report.
const EVENTS_MAX: usize = 500;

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

/// Renders the report.
pub(crate) fn page(recording: Recording, grammar: Grammar) -> String {
    let elections = recorded_elections(&recording);
    let mut replay = Replay::from_recording(recording, grammar);
    let first = replay.view();
    replay.seek(Seek::Last);
    let view = replay.view();
    let mut page = postmortem::document(&first, &view);
    leaders(&mut page, &view, &elections);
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
        ListItem::new(spans![
            literal(time_text(&view, line.at)),
            " ",
            plain(line.milestone.as_ref().unwrap_or(&line.text))
        ])
    }));
    page.to_markdown()
}
