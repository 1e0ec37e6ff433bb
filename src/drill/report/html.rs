//! Drills as one HTML page, for people who were not there. PURE.
//!
//! Kept true: the page needs nothing but itself: no script, no font, no picture from elsewhere; text from a cluster or a file
//! is only text.
//! Not here: the picture of the course (`chart.rs`), the same as Markdown (`markdown.rs`).

use std::fmt::Write as _;

use super::super::verdict::DrillVerdict;
use super::super::watch::{Ruled, Ruling};
use super::{DrillReport, Outage, StepReport, SuiteReport, chart, text};
use crate::util::text::{escape_markup, safe};
use crate::util::units::{counted, duration, grouped, or_dash};

/// How pages of this program look.
pub const STYLE: &str = include_str!("page.css");

/// Text that is only text.
fn plain(text: &str) -> String {
    escape_markup(&safe(text))
}

/// The same, where what stands between backticks is code.
fn sentence(text: &str) -> String {
    let text = plain(text);
    let parts: Vec<_> = text.split('`').collect();
    if parts.len().is_multiple_of(2) {
        return text;
    }
    let one = |(place, part): (usize, &&str)| {
        if place.is_multiple_of(2) { (*part).to_owned() } else { format!("<code>{part}</code>") }
    };
    parts.iter().enumerate().map(one).collect()
}

// Writing to a string cannot fail: what `write!` gives is of no interest here.

fn verdict(verdict: DrillVerdict) -> String {
    format!("<span class=\"verdict {}\">{verdict}</span>", verdict.name())
}

/// A line with a sign in front of it.
fn fact(page: &mut String, ruling: Ruling, text: &str) {
    let (class, sign, word) = match ruling {
        Ruling::Held => ("yes", "✓", "held"),
        Ruling::Failed => ("no", "✗", "failed"),
        Ruling::Unknown => ("unknown", "?", "unknown"),
    };
    let _ =
        writeln!(page, "<li><span class=\"mark {class}\" role=\"img\" aria-label=\"{word}\">{sign}</span>{text}</li>");
}

fn ruled(page: &mut String, all: &[Ruled]) {
    for Ruled { condition, ruling, seen, .. } in all {
        let line = format!("<code>{}</code> <span class=\"quiet\">was {}</span>", plain(condition), plain(seen));
        fact(page, *ruling, &line);
    }
}

fn number(page: &mut String, name: &str, value: &str, more: &str) {
    let more = if more.is_empty() { String::new() } else { format!("<dd class=\"more\">{}</dd>", plain(more)) };
    let _ = writeln!(page, "<div><dt>{name}</dt><dd>{}</dd>{more}</div>", plain(value));
}

fn numbers(page: &mut String, report: &DrillReport) {
    page.push_str("<dl class=\"numbers\">\n");
    let longest_us = report.steps.iter().filter_map(|step| step.longest_outage_us).max();
    number(page, "Longest time without a write", &or_dash(longest_us.map(duration)), "");
    let elections: u64 = report.steps.iter().map(|step| step.elections).sum();
    let forecasts = text::forecasts(report.forecasts).map_or_else(String::new, |score| format!("forecasts: {score}"));
    number(page, "Elections", &elections.to_string(), &forecasts);
    let clients = &report.clients;
    let bad = format!("{} failed, {} unknown", clients.failed, clients.unknown);
    number(page, "Operations that succeeded", &grouped(clients.ok), &bad);
    let judged = match report.linearizable {
        Some(true) => "the history is linearizable",
        Some(false) => "the history is NOT linearizable",
        None => "linearizability was not checked",
    };
    number(page, "Acknowledged writes lost", &or_dash(report.linearizable.map(|_| clients.lost_writes)), judged);
    if let Some(baseline) = &report.baseline {
        let p99 = format!("p99 {}", or_dash(baseline.p99_us.map(duration)));
        number(page, "Baseline writes per second", &baseline.writes_per_second.to_string(), &p99);
    }
    if let Some(alert) = &report.alert {
        let after = alert.after_us.map_or_else(|| "not in time".to_owned(), |us| format!("after {}", duration(us)));
        number(page, "Alert fired", &after, &format!("allowed: {}", duration(alert.within_us)));
    }
    page.push_str("</dl>\n");
}

fn outage(page: &mut String, outage: &Outage) {
    let Outage { detect_us, elect_us, first_commit_us, .. } = outage;
    let parts = [("detect", detect_us), ("elect", elect_us), ("first commit", first_commit_us)];
    page.push_str("<div class=\"parts\" aria-hidden=\"true\">");
    for (_, us) in parts {
        let _ = write!(page, "<span style=\"flex-grow:{us}\"></span>");
    }
    page.push_str("</div>\n<p class=\"key\">");
    for (name, us) in parts {
        let _ = write!(page, "<span><i></i>{name} {}</span>", duration(*us));
    }
    page.push_str("</p>\n");
}

fn step(page: &mut String, step: &StepReport) {
    let _ = writeln!(page, "<section class=\"step\">\n<h3>{} {}</h3>", verdict(step.verdict), plain(&step.note));
    let (faults, lasted) = (plain(&step.faults.join("; ")), duration(step.lasted_us));
    let _ = writeln!(page, "<p class=\"quiet\"><code>{faults}</code>, for {lasted}</p>");
    if let Some(parts) = &step.outage {
        outage(page, parts);
    }
    page.push_str("<ul class=\"facts\">\n");
    if let Some(proof) = &step.proof {
        let (ruling, begin) =
            if proof.proved { (Ruling::Held, "Fault verified") } else { (Ruling::Failed, "Fault not verified") };
        fact(page, ruling, &format!("{begin}: {}", sentence(&proof.evidence)));
    }
    ruled(page, &step.expect);
    ruled(page, &step.after);
    for forecast in &step.forecasts {
        let ruling = match forecast.judged {
            "right" => Ruling::Held,
            "wrong" => Ruling::Failed,
            _ => Ruling::Unknown,
        };
        let (expected, came) = (sentence(&forecast.expected), sentence(&forecast.came));
        fact(page, ruling, &format!("Forecast: {expected} <span class=\"quiet\">{came}</span>"));
    }
    if let Some(worst) = &step.worst {
        let _ = writeln!(page, "<li><span class=\"mark\"></span>At the worst moment: {}</li>", sentence(worst));
    }
    for range in &step.figures {
        let line = format!("<code>{}</code>: {}", plain(&range.figure), plain(&range.text));
        let _ = writeln!(page, "<li><span class=\"mark\"></span>{line}</li>");
    }
    page.push_str("</ul>\n</section>\n");
}

/// What is of interest to whoever wants to know more.
fn more(page: &mut String, report: &DrillReport) {
    page.push_str("<details>\n<summary>Timeline and environment</summary>\n<table>\n");
    for moment in &report.timeline {
        let _ = writeln!(page, "<tr><td>{}</td><td>{}</td></tr>", duration(moment.at_us), plain(&moment.text));
    }
    let place = format!("{}, {} nodes, {}", report.cluster, report.nodes, report.hosting);
    let at = or_dash(report.at.as_ref());
    let rules = or_dash(report.rules.as_ref().map(text::rules));
    for (name, value) in [
        ("safety", rules),
        ("cluster", place),
        ("began", at),
        ("took", duration(report.took_us)),
        ("seed", report.seed.to_string()),
    ] {
        let _ = writeln!(page, "<tr><td>{name}</td><td>{}</td></tr>", plain(&value));
    }
    page.push_str("</table>\n</details>\n");
}

fn drill(page: &mut String, number: usize, report: &DrillReport) {
    // To the minute: who wants to know more finds it below.
    let minute = report.at.as_ref().and_then(|at| at.get(..16));
    let when = minute
        .map_or_else(String::new, |at| format!(" <span class=\"quiet\">{} UTC</span>", plain(&at.replace('T', " "))));
    let _ = writeln!(page, "<article class=\"card\" id=\"drill-{number}\">\n<div class=\"head\">");
    let _ = writeln!(page, "<p>{}{when}</p>\n<h2>{}</h2>", verdict(report.verdict), plain(&report.name));
    let _ = writeln!(page, "<p>{}</p>", sentence(&report.reason));
    if report.reason != report.hypothesis && !report.hypothesis.is_empty() {
        let _ = writeln!(page, "<p class=\"quiet\">Expected: {}</p>", plain(&report.hypothesis));
    }
    if let Some(why) = &report.why {
        let _ = writeln!(page, "<p class=\"quiet\">{}</p>", plain(why));
    }
    page.push_str("</div>\n");
    if report.baseline.is_some() {
        numbers(page, report);
    }
    let _ = writeln!(page, "{}", chart::svg(report));
    if let Some(guess) = &report.guess {
        let _ = writeln!(page, "<section class=\"step\">\n<h3>Guess</h3>\n<p>{}</p>", sentence(&text::guess(guess)));
        page.push_str("<ul class=\"facts\">\n");
        ruled(page, &guess.judged);
        page.push_str("</ul>\n</section>\n");
    }
    report.steps.iter().for_each(|part| step(page, part));
    for (title, steady) in [("Before", &report.steady_before), ("Afterwards", &report.steady_after)] {
        let is_wanted = report.verdict == DrillVerdict::Aborted && title == "Afterwards" && !steady.is_empty();
        if is_wanted || steady.iter().any(|ruled| ruled.ruling != Ruling::Held) {
            let _ = writeln!(page, "<section class=\"step\">\n<h3>{title}</h3>\n<ul class=\"facts\">");
            ruled(page, steady);
            page.push_str("</ul>\n</section>\n");
        }
    }
    if let Some(alert) = &report.alert {
        let _ = writeln!(page, "<p class=\"step\">Monitoring: {}</p>", sentence(&text::alert(alert)));
    }
    let owner = report.owner.as_ref().map_or_else(String::new, |owner| format!(" Owner: {}.", plain(owner)));
    for advice in &report.advice {
        let (what, evidence) = (sentence(&advice.advice), sentence(&advice.evidence));
        let _ = writeln!(
            page,
            "<p class=\"advice\"><strong>To do: {what}.</strong>{owner} <span class=\"quiet\">{evidence}</span></p>"
        );
    }
    if let Some(file) = &report.recording {
        let file = plain(file);
        let _ = writeln!(page, "<p>Replay this drill: <code>raft-tui replay <a href=\"{file}\">{file}</a></code></p>");
    }
    report.notes.iter().for_each(|note| {
        let _ = writeln!(page, "<p class=\"advice\">{}</p>", sentence(note));
    });
    more(page, report);
    page.push_str("</article>\n");
}

/// One page for all drills.
#[must_use]
pub fn page(suite: &SuiteReport) -> String {
    let name = plain(&suite.name);
    let mut page = format!(
        "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <title>{}: {name}</title>\n<style>\n{STYLE}</style>\n</head>\n<body>\n<main>\n",
        suite.verdict
    );
    if suite.drills.len() != 1 || !suite.not_run.is_empty() {
        let held = suite.drills.iter().filter(|drill| drill.verdict == DrillVerdict::Held).count();
        let all = counted(suite.drills.len() + suite.not_run.len(), "drill", "drills");
        let _ = writeln!(page, "<header class=\"head\">\n{}\n<h1>Drills: {name}</h1>", verdict(suite.verdict));
        let (score, most) = (suite.score, suite.score_max);
        let _ = writeln!(page, "<p>{held} of {all} held. Score {score} of {most}.</p>\n</header>\n<ul class=\"list\">");
        for (number, report) in (1..).zip(&suite.drills) {
            let (sign, name, reason) = (verdict(report.verdict), plain(&report.name), sentence(&report.reason));
            let _ = writeln!(
                page,
                "<li><span>{sign}</span><span><a href=\"#drill-{number}\">{name}</a><br><span class=\"quiet\">{reason}</span>\
                 </span></li>"
            );
        }
        page.push_str("</ul>\n");
        for sentence in text::missing(suite) {
            let _ = writeln!(page, "<p class=\"advice\">{}</p>", plain(&sentence));
        }
    }
    for (number, report) in (1..).zip(&suite.drills) {
        drill(&mut page, number, report);
    }
    let version = plain(suite.program);
    let command = plain(&suite.command);
    let _ = writeln!(
        page,
        "<footer>raft-tui {version}. Run it again: <code>{command}</code></footer>\n</main>\n</body>\n</html>"
    );
    page
}
