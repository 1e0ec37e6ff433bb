//! Lays out drill results for a terminal, and provides the wording that all formats share.

use std::collections::BTreeMap;
use std::time::Duration;

use super::document::{Document, ListItem, Span, code, literal, plain, prose, spans};
use super::measured::{BlindSpot, Measured};
use super::probe::ProbeReport;
use super::verdict::DrillVerdict;
use super::{
    AlertReport, DrillReport, ForecastScore, GuessReport, MemberInfo, RequestRate, SafetyCoverage, StepReport,
    SuiteReport, real_duration,
};
use crate::drill::verify::ledger::ClientTotals;
use crate::drill::verify::watch::{ConditionResult, ConditionStatus};
use crate::util::time::Span as _;
use crate::util::units::{duration, grouped};

pub(super) const NOT_VERIFIED: &str = "Fault not verified";

fn cluster(report: &DrillReport) -> String {
    let context = report.context.as_ref().map_or_default(|name| format!(" (context {name})"));
    format!("{}{context}, {} {} nodes, {}", report.cluster, report.nodes, report.engine, report.hosting)
}

pub(super) fn outcomes(totals: &ClientTotals) -> String {
    format!("ok {}, failed {}, unknown {}", totals.ok, totals.failed, totals.unknown)
}

/// Describes a step's faults and their duration.
pub(super) fn faults(step: &StepReport) -> Vec<Span> {
    spans![code(&step.faults.join("; ")), ", for ", literal(duration(step.duration))]
}

/// Returns list items that describe the cluster during the step's longest write stall, the effect
/// on its users, and the range of each metric.
pub(super) fn observations(step: &StepReport, report: &DrillReport) -> impl Iterator<Item = ListItem> {
    let impact = impact(step, report).into_iter().map(|(label, text)| {
        let (initial, rest) = label.split_at(1);
        spans![literal(initial.to_uppercase()), rest, ": ", plain(&text)]
    });
    let worst = step.worst.iter().map(|worst| spans!["At the worst moment: ", prose(worst)]);
    let ranges = step.metrics.iter().map(|range| spans![code(&range.metric), ": ", plain(&range.text)]);
    impact.chain(worst).chain(ranges).map(ListItem::new)
}

/// Returns one table row for each event in the timeline.
pub(super) fn timeline(report: &DrillReport) -> impl Iterator<Item = Vec<Span>> {
    report.timeline.iter().map(|event| {
        let time = match event.at.as_ref().and_then(|at| at.split_once('T')) {
            Some((_, clock)) => format!("{clock} ({})", duration(event.elapsed)),
            None => duration(event.elapsed),
        };
        spans![plain(&time), plain(&event.text)]
    })
}

/// Returns who ran the drill, when, why, and on what.
pub(super) fn circumstances(report: &DrillReport) -> Vec<(&'static str, String)> {
    let mut facts = Vec::new();
    if report.nodes > 0 {
        facts.push(("Cluster", cluster(report)));
    }
    let mut members = Vec::new();
    for MemberInfo { name, address, version } in &report.members {
        if let Some(address) = address {
            members.push(format!("{name} at {address} ({})", version.as_deref().unwrap_or("unknown version")));
        }
    }
    if !members.is_empty() {
        facts.push(("Members", members.join(", ")));
    }
    facts.extend(report.operator.clone().map(|operator| ("Operator", operator)));
    facts.extend(report.occasion.clone().map(|occasion| ("Reason", occasion)));
    let began = report.at.as_ref().map_or_default(|at| format!("began {at}, "));
    facts.push(("Run", format!("{began}took {}, seed {}", duration(report.duration), report.seed)));
    facts
}

/// Returns what a reader must know before trusting the rest of the report.
pub(super) fn caveats(report: &DrillReport) -> Vec<String> {
    let mut lines: Vec<_> = report.warning.iter().map(|warning| format!("WARNING: {warning}")).collect();
    lines.extend(report.steps_not_run.iter().map(|step| format!("Not run: {step}")));
    for spot in report.blind_spots.iter().filter(|spot| spot.is_long()) {
        lines.push(format!("Not observed from {} to {}: {}", duration(spot.from), duration(spot.to), spot.reason));
    }
    let pauses = report.blind_spots.iter().filter(|spot| !spot.is_long());
    if let Some(longest) = pauses.map(BlindSpot::duration).max() {
        lines.push(format!("The console itself paused for up to {}, so short waits may be unknown", duration(longest)));
    }
    lines
}

pub(super) fn success_rate(probe: &ProbeReport) -> String {
    let runs = probe.ok + probe.failed;
    let unknown = if probe.unknown > 0 { format!(", and {} are unknown", probe.unknown) } else { String::new() };
    match (probe.ok * 100).checked_div(runs) {
        Some(percent) => format!("{} of {runs} runs succeeded ({percent}%){unknown}", probe.ok),
        None => "no run has a result".to_owned(),
    }
}

/// Formats an outage. It keeps the tenths of a second, which `duration` drops above ten seconds.
pub(super) fn wait(span: Duration) -> String {
    if (10..60).contains(&span.as_secs()) { format!("{:.1}s", span.micros() as f64 / 1e6) } else { duration(span) }
}

pub(super) fn longest_failure(probe: &ProbeReport) -> String {
    match probe.longest_failure {
        Measured::Exactly(Duration::ZERO) => "none".to_owned(),
        other => other.describe(wait),
    }
}

/// Describes a drill for the list at the top of a suite's report.
pub(super) fn overview(report: &DrillReport) -> String {
    let mut sentences = vec![report.reason.clone()];
    if !report.steps.is_empty() {
        for probe in &report.probes {
            sentences.push(format!("Longest failure of {}: {}", probe.name, longest_failure(probe)));
        }
    }
    sentences.join(". ")
}

/// Describes a probe's success rate and longest failure in one line.
pub(super) fn probe(probe: &ProbeReport) -> String {
    let slowest = probe.slowest.map_or_default(|took| format!("; slowest success: {}", duration(took)));
    format!("{}: {}; longest failure: {}{slowest}", probe.name, success_rate(probe), longest_failure(probe))
}

/// Returns the number of lost writes, with the first of their keys.
pub(super) fn lost_writes(totals: &ClientTotals) -> String {
    let count = totals.lost_writes.describe(grouped);
    match totals.lost_keys.as_slice() {
        [] => count,
        [first, second, third, _, ..] => format!("{count} ({first}, {second}, {third} and more)"),
        keys => format!("{count} ({})", keys.join(", ")),
    }
}

/// Returns what the probes and clients saw during a step, each fact with a label.
fn impact(step: &StepReport, report: &DrillReport) -> Vec<(&'static str, String)> {
    let mut facts = Vec::new();
    // The report opens with these figures for the whole drill.
    if report.steps.len() > 1 {
        facts.extend(step.probes.iter().map(|it| ("probe", probe(it))));
    }
    match (step.write_outage, step.time_without_write()) {
        (_, Measured::AtLeast(waited)) => {
            facts.push(("outage", format!("at least {}: writes had not resumed", wait(waited))));
        }
        (Some(outage), Measured::Exactly(waited)) if waited > real_duration(outage) => {
            facts.push((
                "outage",
                format!(
                    "writes stopped {outage}, as the members reported it; the drill's clients needed {} to write again",
                    wait(waited)
                ),
            ));
        }
        (Some(outage), _) => facts.push(("outage", format!("writes stopped {outage}"))),
        (None, waited) if report.has_clients() => {
            facts.push(("outage", format!("longest time without a write: {}", waited.describe(wait))));
        }
        (None, _) => {}
    }
    if let Some(RequestRate { requested, reached }) = step.rate
        && reached * 4 < requested * 3
    {
        facts.push(("load", format!("the clients sent {reached} of the requested {requested} requests per second, because each waits for its answer")));
    }
    facts.extend(step.target_reads.map(|count| ("reads", format!("the target answered {count} after the fault"))));
    facts
}

/// Returns the name of a condition and its observed value.
pub(super) fn condition(result: &ConditionResult) -> [Span; 2] {
    match &result.plain_words {
        Some([condition, observed]) => [plain(condition), plain(observed)],
        None => [code(&result.condition), plain(&result.observed)],
    }
}

/// Describes whether monitoring detected the fault.
pub(crate) fn alert(alert: &AlertReport) -> String {
    let AlertReport { within, after, output } = alert;
    match after {
        Some(after) => {
            format!("detected after {}: {}", duration(*after), output.as_deref().unwrap_or_default())
        }
        None => format!("not detected within {}", duration(*within)),
    }
}

/// Describes how many forecasts came true, or returns `None` if there were none.
pub(crate) fn forecasts(score: ForecastScore) -> Option<String> {
    let ForecastScore { right, wrong, undecided } = score;
    (right + wrong + undecided > 0).then(|| format!("{right} right, {wrong} wrong, {undecided} undecided"))
}

/// Describes the coverage of the Raft safety checks.
pub(crate) fn safety_coverage(rules: &SafetyCoverage) -> String {
    let SafetyCoverage { checks, covered, members } = rules;
    if *checks == 0 {
        return "not checked".to_owned();
    }
    format!("{} checks covering {covered} of {members} nodes", grouped(*checks))
}

/// Describes the user's guess and how much of it came true.
pub(crate) fn guess(guess: &GuessReport) -> String {
    let right = guess.results.iter().filter(|result| result.status == ConditionStatus::Held).count();
    let score = match guess.results.len() {
        0 => "not checked".to_owned(),
        all => format!("{right} of {all} came true"),
    };
    format!("{} {} ({score})", guess.question, guess.answer)
}

fn conditions(results: &[ConditionResult]) -> impl Iterator<Item = ListItem> {
    results.iter().map(|result| {
        let [name, observed] = condition(result);
        ListItem::checked(result.status, spans![name, ": ", observed])
    })
}

fn step(page: &mut Document, step: &StepReport, report: &DrillReport) {
    let mut items = Vec::new();
    if let Some(proof) = &step.proof {
        items.push(ListItem::labeled(if proof.verified { "proved" } else { "UNPROVED" }, &proof.evidence));
    }
    items.extend(conditions(&step.expect).chain(conditions(&step.after)));
    items.extend(step.worst.iter().map(|worst| ListItem::labeled("worst", worst)));
    for range in &step.metrics {
        items.push(ListItem::labeled("metric", &format!("{}: {}", range.metric, range.text)));
    }
    items.extend(impact(step, report).iter().map(|(label, text)| ListItem::labeled(label, text)));
    let title = format!("{} ({}, {})", step.note, step.faults.join("; "), duration(step.duration));
    page.section(spans![plain(&title)], Document::from_list(items));
}

/// Summarizes a drill's verdict, outage and lost writes for the dashboard.
pub(crate) fn brief(report: &DrillReport) -> Vec<String> {
    let mut lines = vec![format!("{} {}: {}", report.verdict, report.name, report.reason)];
    lines.extend(caveats(report));
    if !report.steps.is_empty() {
        lines.push(format!("The longest time without a write was {}.", report.longest_outage().describe(wait)));
    }
    let clients = &report.clients;
    if clients.requests() > 0 {
        lines.push(format!(
            "Requests: {} succeeded, {} failed, {} unknown.",
            clients.ok, clients.failed, clients.unknown
        ));
        lines.push(String::from(match report.linearizable {
            Some(true) => "Clients saw no lost write and no stale read.",
            Some(false) => "Clients saw a lost write or a stale read.",
            None => "The drill could not check for lost writes.",
        }));
    }
    lines
}

/// Renders the report for one drill, without a trailing newline.
pub(crate) fn drill(report: &DrillReport) -> String {
    let mut body = Document::default();
    body.list(caveats(report).iter().map(|line| ListItem::new(spans![plain(line)])));
    body.list(report.probes.iter().map(|it| ListItem::new(spans!["probe ", plain(&probe(it))])));
    if report.nodes > 0 {
        body.paragraph(spans!["cluster: ", plain(&cluster(report))]);
    }
    if let Some(prediction) = &report.guess {
        body.section(
            spans!["guess: ", plain(&guess(prediction))],
            Document::from_list(conditions(&prediction.results)),
        );
    }
    for step_report in &report.steps {
        step(&mut body, step_report, report);
    }
    for (when, results) in report.notable_steady_states("before", "after") {
        body.section(spans!["steady state ", when, " the drill"], Document::from_list(conditions(results)));
    }
    let mut lines = Vec::new();
    lines.extend(forecasts(report.forecasts).map(|score| format!("forecasts: {score}")));
    lines.extend(report.alert.iter().map(|result| format!("alert: {}", alert(result))));
    let clients = &report.clients;
    if clients.requests() > 0 {
        let linearizability = match report.linearizable {
            Some(true) => ", linearizable",
            Some(false) => ", NOT linearizable",
            None => "",
        };
        lines.push(format!("clients: {}{linearizability}; lost writes: {}", outcomes(clients), lost_writes(clients)));
    }
    lines.extend(report.safety.iter().map(|checked| format!("safety: {}", safety_coverage(checked))));
    lines.extend(report.notes.iter().map(|note| format!("note: {note}")));
    lines.extend(report.advice.iter().map(|advice| format!("advice: {} ({})", advice.advice, advice.evidence)));
    body.list(lines.iter().map(|line| ListItem::new(spans![plain(line)])));

    let mut page = Document::default();
    page.section(spans![Span::Verdict(report.verdict), " ", plain(&report.name), ": ", plain(&report.reason)], body);
    page.to_lines().join("\n")
}

/// Lists how often each repeated drill reached each verdict.
pub(crate) fn repeats(suite: &SuiteReport) -> String {
    let mut all: Vec<(&str, BTreeMap<DrillVerdict, usize>)> = Vec::new();
    for drill in &suite.drills {
        if all.last().is_none_or(|(name, _)| *name != drill.name) {
            all.push((&drill.name, BTreeMap::new()));
        }
        if let Some((_, verdicts)) = all.last_mut() {
            *verdicts.entry(drill.verdict).or_default() += 1;
        }
    }
    let line = |(name, verdicts): &(&str, BTreeMap<DrillVerdict, usize>)| {
        let counts: Vec<_> = verdicts.iter().map(|(verdict, count)| format!("{} {count}", verdict.name())).collect();
        let differ = if verdicts.len() > 1 { "; its verdicts DIFFER" } else { "" };
        format!("{name}: {}{differ}", counts.join(", "))
    };
    all.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// Says why a suite has ended before its last drills.
pub(super) fn why_not_run(suite: &SuiteReport) -> String {
    match suite.drills.last() {
        Some(last) if !suite.is_cut_short => {
            let verdict = last.verdict.name();
            format!("the drill before, `{}`, ended as {verdict}, so the cluster got no further fault", last.name)
        }
        _ => "the run was interrupted, or has not got that far".to_owned(),
    }
}

/// Returns a line for each group of drills that did not begin, with the reason.
pub(crate) fn missing(suite: &SuiteReport) -> Vec<String> {
    let mut not_run = suite.not_run.clone();
    not_run.dedup();
    let groups =
        [(&not_run, why_not_run(suite)), (&suite.left_out, "the context has no hook for their faults".to_owned())];
    let groups = groups.into_iter().filter(|(names, _)| !names.is_empty());
    groups.map(|(names, reason)| format!("not run: {} ({reason})", names.join(", "))).collect()
}

/// Counts the drills of a suite by their result, as in `17 held, 0 broke, 3 not run`.
pub(super) fn tally(suite: &SuiteReport) -> String {
    let mut counts: BTreeMap<DrillVerdict, usize> = BTreeMap::new();
    for drill in &suite.drills {
        *counts.entry(drill.verdict).or_default() += 1;
    }
    let mut take = |verdict| counts.remove(&verdict).unwrap_or(0);
    let not_run = take(DrillVerdict::Refused) + suite.not_run.len() + suite.left_out.len();
    let mut parts = vec![format!("{} held", take(DrillVerdict::Held)), format!("{} broke", take(DrillVerdict::Broke))];
    parts.extend(counts.iter().map(|(verdict, count)| format!("{count} {}", verdict.name())));
    parts.push(format!("{not_run} not run"));
    parts.join(", ")
}

/// Returns the verdict that heads a suite. A suite has none if every drill that the cluster allows has
/// held, because `REFUSED` would make its best possible result look like a failure.
pub(super) fn leading_verdict(suite: &SuiteReport) -> Option<DrillVerdict> {
    let has_held = suite.drills.iter().any(|drill| drill.verdict == DrillVerdict::Held);
    if suite.verdict == DrillVerdict::Refused && has_held { None } else { Some(suite.verdict) }
}

/// Says on which cluster a suite ran, on which day, and how its drills ended.
pub(super) fn headline(suite: &SuiteReport) -> String {
    let Some(first) = suite.drills.iter().find(|drill| drill.nodes > 0) else { return tally(suite) };
    let date = first.at.as_ref().and_then(|at| at.split_once('T')).map(|(date, _)| format!(", {date}"));
    format!("{}{}: {}", first.cluster, date.unwrap_or_default(), tally(suite))
}

/// Renders the summary line of a suite.
pub(crate) fn summary(suite: &SuiteReport) -> String {
    let verdict = leading_verdict(suite).map_or_else(String::new, |verdict| format!("{verdict} "));
    let mut facts = vec![format!("{verdict}{} on {}", suite.name, headline(suite))];
    facts.extend(missing(suite));
    facts.join("; ")
}
