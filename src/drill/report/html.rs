//! Lays out drill results as a self-contained HTML page, without scripts or external resources.

use std::fmt::Write as _;

use super::document::{Document, ListItem, Span, escape_html, plain, prose, spans};
use super::measured::Measured;
use super::{DrillReport, StepReport, SuiteReport, chart, text};
use crate::drill::verify::watch::{ConditionResult, ConditionStatus};
use crate::model::OutagePhases;
use crate::util::units::{duration, grouped, or_dash};

/// The style sheet shared by drill reports and exported recordings.
pub(crate) const STYLE: &str = include_str!("page.css");

// The results of `write!` are ignored because writing to a `String` cannot fail.

fn conditions(results: &[ConditionResult]) -> impl Iterator<Item = ListItem> {
    results.iter().map(|result| {
        let [name, observed] = text::condition(result);
        ListItem::checked(result.status, spans![name, ": ", Span::Muted(vec![observed])])
    })
}

fn stat(page: &mut String, name: &str, value: &str, detail: &str) {
    let detail =
        if detail.is_empty() { String::new() } else { format!("<dd class=\"more\">{}</dd>", escape_html(detail)) };
    let _ = writeln!(page, "<div><dt>{name}</dt><dd>{}</dd>{detail}</div>", escape_html(value));
}

fn stats(report: &DrillReport) -> String {
    let mut html = String::from("<dl class=\"numbers\">\n");
    let page = &mut html;
    for probe in &report.probes {
        let name = format!("Longest failure of {}", escape_html(&probe.name));
        let slowest = probe.slowest.map_or_default(|took| format!("; slowest success {}", duration(took)));
        stat(page, &name, &text::longest_failure(probe), &(text::success_rate(probe) + &slowest));
    }
    if report.has_clients() {
        stat(page, "Longest time without a write", &report.longest_outage().describe(text::wait), "");
    }
    let elections = Measured::combine(report.steps.iter().map(|step| step.elections), u64::saturating_add);
    let forecasts = text::forecasts(report.forecasts).map_or_else(String::new, |score| format!("forecasts: {score}"));
    stat(page, "Elections", &elections.describe(grouped), &forecasts);
    let clients = &report.clients;
    if clients.requests() > 0 {
        let bad = format!("{} failed, {} unknown", clients.failed, clients.unknown);
        stat(page, "Checked requests that succeeded", &grouped(clients.ok), &bad);
    }
    let linearizability = match report.linearizable {
        Some(true) => "the history is linearizable",
        Some(false) => "the history is NOT linearizable",
        None => "linearizability was not checked",
    };
    stat(page, "Acknowledged writes lost", &clients.lost_writes.describe(grouped), linearizability);
    if let Some(baseline) = &report.baseline {
        let p99 = format!("p99 {}", or_dash(baseline.p99.map(duration)));
        stat(page, "Baseline writes per second", &baseline.writes_per_second.to_string(), &p99);
    }
    if let Some(alert) = &report.alert {
        let after = alert.after.map_or_else(|| "not in time".to_owned(), |after| format!("after {}", duration(after)));
        stat(page, "Alert fired", &after, &format!("allowed: {}", duration(alert.within)));
    }
    html + "</dl>\n"
}

fn outage_bar(outage: OutagePhases) -> Option<String> {
    let parts = [("detect", outage.detect?), ("elect", outage.elect?), ("first commit", outage.commit?)];
    let mut page = String::from("<div class=\"parts\" aria-hidden=\"true\">");
    for (_, took) in parts {
        let _ = write!(page, "<span style=\"flex-grow:{}\"></span>", took.as_micros());
    }
    page.push_str("</div>\n<p class=\"key\">");
    for (name, took) in parts {
        let _ = write!(page, "<span><i></i>{name} {}</span>", duration(took));
    }
    Some(page + "</p>\n")
}

fn step(page: &mut Document, step: &StepReport, report: &DrillReport) {
    let mut items = Vec::new();
    if let Some(proof) = &step.proof {
        let (status, label) = if proof.verified {
            (ConditionStatus::Held, "Fault verified")
        } else {
            (ConditionStatus::Failed, text::NOT_VERIFIED)
        };
        items.push(ListItem::checked(status, spans![label, ": ", prose(&proof.evidence)]));
    }
    items.extend(conditions(&step.expect).chain(conditions(&step.after)));
    items.extend(text::observations(step, report));

    let mut body = Document::default();
    body.styled("quiet", text::faults(step));
    if let Some(bar) = step.write_outage.and_then(outage_bar) {
        body.html(bar);
    }
    body.list(items);
    page.section(spans![Span::Verdict(step.verdict), " ", plain(&step.note)], body);
}

/// Adds the collapsed section with the timeline.
fn details(page: &mut Document, report: &DrillReport) {
    let safety = report.safety.iter().map(|checks| spans!["safety", plain(&text::safety_coverage(checks))]);
    page.html("<details>\n<summary>Timeline</summary>\n");
    page.table(&[], text::timeline(report).chain(safety));
    page.html("</details>\n");
}

fn header(page: &mut Document, report: &DrillReport) {
    page.html("<div class=\"head\">\n");
    page.paragraph(spans![Span::Verdict(report.verdict)]);
    page.heading(2, spans![plain(&report.name)]);
    page.paragraph(spans![prose(&report.reason)]);
    if report.reason != report.hypothesis && !report.hypothesis.is_empty() {
        page.styled("quiet", spans!["Expected: ", plain(&report.hypothesis)]);
    }
    if let Some(purpose) = &report.purpose {
        page.styled("quiet", spans![plain(purpose)]);
    }
    page.html("</div>\n");
}

fn drill(report: &DrillReport) -> Document {
    let mut page = Document::default();
    header(&mut page, report);
    for caveat in text::caveats(report) {
        page.styled("advice", spans![prose(&caveat)]);
    }
    if report.has_clients() || !report.probes.is_empty() {
        page.html(stats(report));
    }
    page.html("<div class=\"about\">\n");
    page.table(&[], text::circumstances(report).into_iter().map(|(label, value)| spans![label, plain(&value)]));
    page.html("<details>\n<summary>The drill file, without its commands</summary>\n");
    page.listing(&report.source);
    page.html("</details>\n</div>\n");
    page.html(chart::svg(report) + "\n");
    if let Some(guess) = &report.guess {
        let mut body = Document::default();
        body.paragraph(spans![prose(&text::guess(guess))]);
        body.list(conditions(&guess.results));
        page.section(spans!["Guess"], body);
    }
    for step_report in &report.steps {
        step(&mut page, step_report, report);
    }
    for (title, results) in report.notable_steady_states("Before", "Afterwards") {
        page.section(spans![title], Document::from_list(conditions(results)));
    }
    if let Some(alert) = &report.alert {
        page.styled("step", spans!["Monitoring: ", prose(&text::alert(alert))]);
    }
    for advice in &report.advice {
        let mut line = spans![Span::Strong(spans!["To do: ", prose(&advice.advice), "."])];
        line.extend(report.owner.iter().flat_map(|owner| spans![" Owner: ", plain(owner), "."]));
        line.extend(spans![" ", Span::Muted(spans![prose(&advice.evidence)])]);
        page.styled("advice", line);
    }
    if let Some(file) = &report.recording {
        let file = escape_html(file);
        page.html(format!("<p>Replay this drill: <code>raft-tui replay <a href=\"{file}\">{file}</a></code></p>\n"));
    }
    if !report.clients.lost_keys.is_empty() {
        page.styled(
            "advice",
            spans!["Keys that lost a write include ", plain(&report.clients.lost_keys.join(", ")), "."],
        );
    }
    for note in &report.notes {
        page.styled("advice", spans![prose(note)]);
    }
    details(&mut page, report);
    page
}

/// Renders the page for a suite.
pub(crate) fn page(suite: &SuiteReport) -> String {
    let headline = escape_html(&text::headline(suite));
    let mut page = format!(
        "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <title>Drills on {headline}</title>\n<style>\n{STYLE}</style>\n</head>\n<body>\n<main>\n\
         <header class=\"head\">\n<h1>Drills on {headline}</h1>\n</header>\n"
    );
    if suite.drills.len() != 1 || !suite.not_run.is_empty() || !suite.left_out.is_empty() {
        page.push_str("<ul class=\"list\">\n");
        for (number, report) in (1..).zip(&suite.drills) {
            let badge = Span::Verdict(report.verdict).to_html();
            let name = escape_html(&report.name);
            let reason = prose(&text::overview(report)).to_html();
            let _ = writeln!(
                page,
                "<li><span>{badge}</span><span><a href=\"#drill-{number}\">{name}</a><br><span class=\"quiet\">{reason}</span>\
                 </span></li>"
            );
        }
        page.push_str("</ul>\n");
        for message in text::missing(suite) {
            let _ = writeln!(page, "<p class=\"advice\">{}</p>", prose(&message).to_html());
        }
    }
    for (number, report) in (1..).zip(&suite.drills) {
        let _ = writeln!(page, "<article class=\"card\" id=\"drill-{number}\">\n{}</article>", drill(report).to_html());
    }
    let version = escape_html(suite.program_version);
    let command = escape_html(&suite.command);
    let _ = writeln!(
        page,
        "<footer>raft-tui {version}. Run it again: <code>{command}</code></footer>\n</main>\n</body>\n</html>"
    );
    page
}
