//! Lays out drill results as a Markdown report.

use super::document::{Document, ListItem, Span, code, literal, plain, spans};
use super::{Baseline, DrillReport, StepReport, SuiteReport, text};
use crate::drill::verify::watch::ConditionResult;
use crate::util::units::{duration, grouped};

fn conditions(page: &mut Document, title: &'static str, results: &[ConditionResult]) {
    if !results.is_empty() {
        let row = |result: &ConditionResult| {
            let [name, observed] = text::condition(result);
            spans![name, result.status.label(), observed]
        };
        page.table(&[title, "", "observed"], results.iter().map(row));
    }
}

fn step(page: &mut Document, number: usize, step: &StepReport, report: &DrillReport) {
    let mut items = vec![[spans!["Fault: "], text::faults(step)].concat()];
    if let Some(proof) = &step.proof {
        let label = if proof.verified { "Proved" } else { text::NOT_VERIFIED };
        items.push(spans![label, ": ", plain(&proof.evidence)]);
    }
    items.push(spans!["Elections: ", literal(step.elections.describe(grouped))]);

    let mut body = Document::default();
    body.paragraph(spans![plain(&step.reason)]);
    body.list(items.into_iter().map(ListItem::new).chain(text::observations(step, report)));
    conditions(&mut body, "during the fault", &step.expect);
    conditions(&mut body, "afterwards", &step.after);
    page.section(spans![literal(number), ". ", plain(&step.note), ": ", Span::Verdict(step.verdict)], body);
}

/// Adds a paragraph that summarizes the impact on users of the cluster.
fn summary(page: &mut Document, report: &DrillReport) {
    for caveat in text::caveats(report) {
        page.paragraph(spans![Span::Strong(spans![plain(&caveat)])]);
    }
    for probe in &report.probes {
        page.paragraph(spans![Span::Strong(spans!["Probe"]), " ", plain(&text::probe(probe)), "."]);
    }
    let clients = &report.clients;
    if clients.requests() > 0 && !report.steps.is_empty() {
        page.paragraph(spans![
            Span::Strong(spans![if report.probes.is_empty() { "In short:" } else { "The drill's own clients:" }]),
            literal(format!(" the longest time without a write was {}.", report.longest_outage().describe(text::wait))),
            literal(format!(
                " {} of the {} requests of the checked clients succeeded. Acknowledged writes lost: ",
                clients.ok,
                clients.requests()
            )),
            plain(&text::lost_writes(clients)),
            "."
        ]);
    }
}

fn setup(page: &mut Document, report: &DrillReport) {
    let mut items = vec![spans!["Hypothesis: ", plain(&report.hypothesis)]];
    items.extend(report.purpose.iter().map(|purpose| spans!["Why: ", plain(purpose)]));
    items.extend(report.owner.iter().map(|owner| spans!["Owner: ", plain(owner)]));
    items.extend(text::circumstances(report).into_iter().map(|(label, value)| spans![label, ": ", plain(&value)]));
    if let Some(Baseline { writes_per_second, p50, p99 }) = report.baseline {
        let [p50, p99] = [p50, p99].map(|latency| latency.map_or_else(|| "–".to_owned(), duration));
        items.push(spans![literal(format!("Baseline: {writes_per_second} writes per second, p50 {p50}, p99 {p99}"))]);
    }
    items.extend(report.guess.iter().map(|guess| spans!["Guess: ", plain(&text::guess(guess))]));
    page.list(items.into_iter().map(ListItem::new));
}

fn clients(page: &mut Document, report: &DrillReport) {
    let totals = &report.clients;
    if totals.requests() == 0 {
        return page.paragraph(spans!["Lost writes and stale reads were not checked."]);
    }
    let anomalies = literal(format!(
        "stale reads {}, lost writes {}; ",
        totals.stale_reads.describe(grouped),
        totals.lost_writes.describe(grouped)
    ));
    let mut line = spans!["Clients: ", literal(text::outcomes(totals)), "; "];
    line.extend(match report.linearizable {
        Some(true) => spans![anomalies, "linearizable."],
        Some(false) => spans![anomalies, Span::Strong(spans!["not linearizable"]), "."],
        None => spans![anomalies, "linearizability was not checked."],
    });
    page.paragraph(line);
}

fn drill(page: &mut Document, report: &DrillReport) {
    page.heading(2, spans![plain(&report.name), ": ", Span::Verdict(report.verdict)]);
    if report.reason != report.hypothesis {
        page.paragraph(spans![plain(&report.reason)]);
    }
    summary(page, report);
    setup(page, report);
    if let Some(guess) = &report.guess {
        conditions(page, "guessed", &guess.results);
    }
    conditions(page, "before", &report.steady_before);
    for (number, step_report) in (1..).zip(&report.steps) {
        step(page, number, step_report, report);
    }
    conditions(page, "steady state after the drill", &report.steady_after);
    if let Some(score) = text::forecasts(report.forecasts) {
        page.paragraph(spans!["Forecasts: ", literal(score), "."]);
    }
    if let Some(alert) = &report.alert {
        page.paragraph(spans!["Monitoring: ", plain(&text::alert(alert)), "."]);
    }
    clients(page, report);
    if let Some(checks) = &report.safety {
        page.paragraph(spans!["Safety: ", literal(text::safety_coverage(checks)), "."]);
    }
    if !report.timeline.is_empty() {
        page.table(&["time", "event"], text::timeline(report));
    }
    if let Some(file) = &report.recording {
        page.paragraph(spans!["Replay this drill: ", code(&format!("raft-tui replay {file}"))]);
    }
    for note in &report.notes {
        page.paragraph(spans!["Note: ", plain(note)]);
    }
    if !report.advice.is_empty() {
        page.paragraph(spans![Span::Strong(spans!["Advice"])]);
        page.list(report.advice.iter().map(|advice| {
            ListItem::new(spans![plain(&advice.advice), " (", plain(&advice.evidence), "; rule ", advice.rule, ")"])
        }));
    }
    page.paragraph(spans!["The drill file, without its commands; the results above show which conditions applied:"]);
    page.listing(&report.source);
}

/// Renders the report for a suite.
pub(crate) fn page(suite: &SuiteReport) -> String {
    let mut page = Document::default();
    page.heading(1, spans!["Drills: ", plain(&text::headline(suite))]);
    if suite.drills.len() > 1 {
        let row = |drill: &DrillReport| {
            spans![plain(&drill.name), Span::Verdict(drill.verdict), plain(&text::overview(drill))]
        };
        page.table(&["drill", "verdict", ""], suite.drills.iter().map(row));
    }
    for line in text::missing(suite) {
        page.paragraph(spans![plain(&line), "."]);
    }
    for report in &suite.drills {
        drill(&mut page, report);
    }
    page.paragraph(spans!["raft-tui ", suite.program_version, ". Run it again: ", code(&suite.command)]);
    page.to_markdown()
}
