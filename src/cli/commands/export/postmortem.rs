//! The beginning of the web page and of the Markdown: the period, its outages and its incidents.

use std::collections::{BTreeMap, BTreeSet};

use super::lanes::{Numbered, has_wall_clock, numbered};
use crate::diagnosis::outage_causes::{Cost, culprits, leader_after, successor_at_stop};
use crate::diagnosis::{self, Reason};
use crate::drill::report::document::{Document, ListItem, Span, literal, plain, spans};
use crate::model::narrate::describe_leaderless;
use crate::model::{Bound, ClusterView, Interruption, NodeView, Pace, VerdictKind};
use crate::raft::NodeId;
use crate::util::text::utc;
use crate::util::time::{ClusterDuration, ClusterTime, UnixTime};
use crate::util::units::{clock, counted, duration};

/// Formats a time by the wall clock if there is one, and otherwise by the cluster's.
pub(super) fn time_text(view: &ClusterView, at: ClusterTime) -> String {
    match view.unix_time_at(at).filter(|_| has_wall_clock(view)) {
        Some(unix_time) => utc(unix_time.since_start()).trim_end_matches('Z').replace('T', " "),
        None => clock(at),
    }
}

fn moment(view: &ClusterView, at: ClusterTime) -> Span {
    Span::Moment { text: time_text(view, at), at }
}

/// Builds the document from the first and the last view of a recording.
pub(super) fn document(first: &ClusterView, last: &ClusterView) -> Document {
    let mut page = Document::default();
    page.heading(1, spans![plain(&last.name), ": post-mortem"]);
    page.list(overview(first, last).into_iter().map(ListItem::new));
    let causes = numbers_of_causes(last);
    add_outages(&mut page, last, &causes);
    add_incidents(&mut page, last, &causes);
    page
}

fn overview(first: &ClusterView, view: &ClusterView) -> Vec<Vec<Span>> {
    let clock = if has_wall_clock(view) { "in UTC" } else { "on the cluster's clock" };
    let [from, to] = [first.now, view.now].map(|at| time_text(view, at));
    let mut lines = vec![
        spans![literal(format!("Recorded from {from} to {to}; all times are {clock}"))],
        spans![plain(&view.engine.name), ", ", literal(counted(view.nodes.len(), "node", "nodes"))],
    ];
    if first.unix_time > UnixTime::ZERO && !has_wall_clock(view) {
        let began = utc(first.unix_time.since_start()).replace('T', " ");
        lines.push(spans!["The recording began at ", literal(began)]);
    }
    if view.pace != Pace::REAL {
        lines.push(spans!["The cluster's clock ran at ", literal(view.pace)]);
    }
    lines.push(vec![Span::Strong(spans![literal(total(view))])]);
    lines.extend(gap(view).map(|gap| spans![gap]));
    lines.push(spans!["At the end: ", plain(&diagnosis::summary(&diagnosis::as_running(view)))]);
    lines
}

/// Formats the number of outages, and their total length.
fn total(view: &ClusterView) -> String {
    let outages = &view.history.interruptions;
    if outages.is_empty() {
        return "No outages were observed".to_owned();
    }
    let mut length = ClusterDuration::ZERO;
    let mut without_majority = ClusterDuration::ZERO;
    let mut bound = Bound::Exact;
    for outage in outages {
        let lasted = outage.ended.unwrap_or(view.now).since(outage.began);
        length += lasted;
        if lacked_majority(view, outage) {
            without_majority += lasted;
        }
        if outage.is_lower_bound || outage.logged.is_some() || outage.ended.is_none() {
            bound = Bound::AtLeast;
        }
    }

    let count = counted(outages.len(), "write outage", "write outages");
    let total = format!("{count}, {}{} in total", bound.words(), duration(length));
    if without_majority == ClusterDuration::ZERO || without_majority == length {
        return total;
    }
    format!("{total}; for {} of that, no majority was left", duration(without_majority))
}

fn lacked_majority(view: &ClusterView, outage: &Interruption) -> bool {
    matches!(diagnosis::outage_cause(&view.history, outage), Reason::Incidents { cost: Cost::Majority, .. })
}

/// Says why outages may be missing, if they may.
fn gap(view: &ClusterView) -> Option<&'static str> {
    let history = &view.history;
    let samples: Vec<_> = history.samples.iter().chain(&history.current_sample).collect();
    if view.nodes.iter().all(|node| node.commit.is_none()) && samples.iter().all(|it| it.writes > VerdictKind::Idle) {
        return Some("Writes were not measured, so outages may be missing here, or may have been longer.");
    }

    // The first sample includes the time until the members had responded.
    if samples.iter().skip(1).any(|sample| sample.writes == VerdictKind::Unknown) {
        return Some("For part of the time it is unknown whether writes worked, so outages may be missing.");
    }
    if history.interruptions.is_empty() && samples.last().is_some_and(|it| it.writes == VerdictKind::Stalled) {
        return Some("Writes were stalled at the end, and were never seen to work.");
    }
    None
}

/// Returns for each outage the numbers of the incidents behind it.
fn numbers_of_causes(view: &ClusterView) -> Vec<BTreeSet<usize>> {
    let past = &view.history;
    let numbers: BTreeMap<_, _> = numbered(view).map(|it| (std::ptr::from_ref(it.incident), it.number)).collect();
    let number = |incident| numbers[&std::ptr::from_ref(incident)];
    past.interruptions.iter().map(|outage| culprits(past, outage).incidents.into_iter().map(number).collect()).collect()
}

fn add_outages(page: &mut Document, view: &ClusterView, causes: &[BTreeSet<usize>]) {
    let outages = &view.history.interruptions;
    if !outages.is_empty() {
        page.heading(2, spans!["Write outages"]);
        let rows = outages.iter().zip(causes).map(|(outage, causes)| outage_row(view, outage, causes));
        page.titled_table(&["start", "length", "cause", "end"], rows);
    }
}

fn outage_row(view: &ClusterView, outage: &Interruption, causes: &BTreeSet<usize>) -> Vec<Span> {
    let past = &view.history;
    let (length, mut cause) = match &outage.logged {
        Some(logged) => (describe_leaderless(logged.at_least), logged.cause.clone()),
        // Without a majority, the phases would count the wait for a repair as an election.
        None if outage.is_lower_bound || lacked_majority(view, outage) => {
            (outage.length(view.now), diagnosis::outage_cause(past, outage).to_string())
        }
        None => (outage.outage(view.now).to_string(), diagnosis::outage_cause(past, outage).to_string()),
    };
    if !causes.is_empty() {
        let numbers: Vec<_> = causes.iter().map(ToString::to_string).collect();
        cause = format!("{cause} (see {})", numbers.join(", "));
    }

    let is_end_unknown = outage.logged.as_ref().is_some_and(|logged| logged.at_least.is_none());
    let end = match (outage.ended, leader_after(past, outage)) {
        _ if is_end_unknown => "not in the logs".to_owned(),
        (None, _) => "not within the recording".to_owned(),
        (Some(ended), None) => time_text(view, ended),
        (Some(ended), Some(led)) => format!("{}, with {} elected", time_text(view, ended), led.leader),
    };
    spans![moment(view, outage.began), literal(length), plain(&cause), plain(&end)]
}

fn add_incidents(page: &mut Document, view: &ClusterView, causes: &[BTreeSet<usize>]) {
    let past = &view.history;
    let blamed: BTreeSet<_> = causes.iter().flatten().collect();
    let (behind, others): (Vec<_>, Vec<_>) = numbered(view).partition(|it| blamed.contains(&it.number));

    // What an incident has cost is known only if all outages are, each with its cause.
    let is_explained = |(outage, causes): (&Interruption, &BTreeSet<usize>)| {
        !causes.is_empty() || matches!(diagnosis::outage_cause(past, outage), Reason::HandedOver { .. })
    };
    let is_cost_known = gap(view).is_none() && past.interruptions.iter().zip(causes).all(is_explained);
    let harmless = if is_cost_known { "Incidents that cost no writes" } else { "Other incidents" };
    for (title, incidents) in [(harmless, others), ("Incidents behind the outages", behind)] {
        if !incidents.is_empty() {
            page.heading(2, spans![title]);
            page.titled_table(&["start", "length", "what"], incidents.into_iter().map(|it| incident_row(view, it)));
        }
    }
}

fn incident_row(view: &ClusterView, Numbered { number, incident }: Numbered<'_>) -> Vec<Span> {
    let is_back = |member: &NodeId| view.node(*member).is_some_and(NodeView::is_running);
    let lasted = match incident.ended {
        Some(ended) => format!("{}{}", incident.bound.words(), duration(ended.since(incident.began))),
        // An incident is closed only once the member has kept responding for a moment.
        None if incident.is_run_state() && incident.members.iter().all(is_back) => {
            "until just before the end".to_owned()
        }
        None => "until the end".to_owned(),
    };

    // A quick handover is not an outage, so only this row explains the change of leader.
    let handover = successor_at_stop(&view.history, incident)
        .map_or_default(|to| format!("; it first handed its leadership over to {to}"));
    let what = format!("({number}) {}{handover}", incident.describe());
    spans![moment(view, incident.began), literal(lasted), plain(&what)]
}
