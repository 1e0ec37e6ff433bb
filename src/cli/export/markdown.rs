//! A recording as a report in Markdown: the beginning of a post-mortem.
//!
//! Kept true: times are those of the day where they are known, in UTC; text from a cluster is only text.
//! Not here: reports of drills (`drill/report/`).

use std::fmt::Write as _;
use std::time::Duration;

use crate::drill::report::markdown::plain;
use crate::insight;
use crate::model::grammar::Grammar;
use crate::model::{ClusterView, Pace};
use crate::recording::Recording;
use crate::tui::replay::Replay;
use crate::tui::seek::Seek;
use crate::util::text::utc;
use crate::util::units::{age, clock, counted};

/// The most milestones and operations that are listed.
const EVENTS_MAX: usize = 500;

/// A moment of cluster time as a person finds it again.
fn time(view: &ClusterView, at_us: u64) -> String {
    view.unix_us_at(at_us).map_or_else(|| clock(at_us), |us| utc(Duration::from_micros(us)).replace('T', " "))
}

// Writing to a string cannot fail: what `write!` gives is of no interest here.

fn outages(page: &mut String, view: &ClusterView) {
    let interruptions = &view.past.interruptions;
    page.push_str("\n## Write outages\n\n");
    if interruptions.is_empty() {
        page.push_str("No outages were observed.\n");
        return;
    }
    page.push_str("| start | duration | cause |\n| --- | --- | --- |\n");
    for one in interruptions {
        let why = insight::explain(&one.seen).map_or_else(|| "unknown".to_owned(), |why| why.sentence());
        let _ = writeln!(page, "| {} | {} | {} |", time(view, one.began_us), one.outage(view.now_us), plain(&why));
    }
}

fn leaders(page: &mut String, view: &ClusterView) {
    page.push_str("\n## Leaders\n\n| start | node | term |\n| --- | --- | --- |\n");
    for one in &view.past.leaders {
        let _ = writeln!(page, "| {} | {} | {} |", time(view, one.since_us), one.leader, one.term);
    }
}

fn faults(page: &mut String, view: &ClusterView) {
    if view.past.faults.is_empty() {
        return;
    }
    page.push_str("\n## Faults and node downtime\n\n| start | duration | description |\n| --- | --- | --- |\n");
    for one in &view.past.faults {
        let lasted = one.ended_us.map_or_else(|| "until the end".to_owned(), |us| age(us.saturating_sub(one.began_us)));
        let _ = writeln!(page, "| {} | {lasted} | {} |", time(view, one.began_us), plain(&one.text));
    }
}

/// The report.
#[must_use]
pub fn page(recording: Recording, grammar: Grammar) -> String {
    let mut replay = Replay::of_file(recording, grammar);
    let first = replay.view();
    replay.seek(Seek::Last);
    let (view, position) = (replay.view(), replay.position());
    let lasted = age((position.last_ms - position.first_ms) * 1_000);
    let mut page = format!("# {}\n\n", plain(&view.name));
    let _ = writeln!(page, "- Recorded from {}, for {lasted}", time(&view, first.now_us));
    let _ = writeln!(page, "- {}", counted(view.nodes.len(), "node", "nodes"));
    if view.pace != Pace::REAL {
        let _ = writeln!(page, "- The cluster's clock ran at {}; all other durations are in cluster time", view.pace);
    }
    let _ = writeln!(page, "- At the end: {}", plain(&insight::summary(&view)));
    outages(&mut page, &view);
    leaders(&mut page, &view);
    faults(&mut page, &view);
    let told = replay
        .events()
        .lines
        .iter()
        .filter(|line| !line.earlier && (line.milestone.is_some() || line.text.starts_with("$ ")));
    let told: Vec<_> = told.collect();
    let left_out = told.len().saturating_sub(EVENTS_MAX);
    page.push_str("\n## Events\n\n");
    if left_out > 0 {
        let _ = writeln!(page, "Omitted the first {}.\n", counted(left_out, "event", "events"));
    }
    for line in &told[left_out..] {
        let _ =
            writeln!(page, "- {} {}", time(&view, line.at_us), plain(line.milestone.as_ref().unwrap_or(&line.text)));
    }
    page
}
