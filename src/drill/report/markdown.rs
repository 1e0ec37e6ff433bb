//! Drills as Markdown, for people who were not there. PURE.
//!
//! Kept true: text from a drill's file cannot change the structure of the page.
//! Not here: the same on a terminal (`text.rs`).

use std::fmt::Write as _;

use super::super::watch::Ruled;
use super::text::{self, alert, mark, outage};
use super::{DrillReport, StepReport, SuiteReport};
use crate::util::units::duration;

/// Text that is only text.
#[must_use]
pub fn plain(text: &str) -> String {
    let mut safe = String::new();
    for c in crate::util::text::safe(text).chars() {
        if matches!(c, '\\' | '`' | '*' | '_' | '[' | ']' | '<' | '>' | '#' | '|' | '&' | '~' | '$') {
            safe.push('\\');
        }
        safe.push(c);
    }
    safe
}

/// A condition or a fault, as code.
fn code(text: &str) -> String {
    format!("`{}`", crate::util::text::sanitize_str(text).replace('`', "'").replace('|', "\\|"))
}

// Writing to a string cannot fail: what `write!` gives is of no interest here.

fn ruled(page: &mut String, title: &str, all: &[Ruled]) {
    if all.is_empty() {
        return;
    }
    let _ = write!(page, "\n| {title} | | observed |\n| --- | --- | --- |\n");
    for Ruled { condition, ruling, seen, .. } in all {
        let _ = writeln!(page, "| {} | {} | {} |", code(condition), mark(*ruling), plain(seen));
    }
}

fn step(page: &mut String, number: usize, step: &StepReport) {
    let _ = write!(page, "\n### {number}. {}: {}\n\n{}\n\n", plain(&step.note), step.verdict, plain(&step.reason));
    let _ = writeln!(page, "- Fault: {}, for {}", code(&step.faults.join("; ")), duration(step.lasted_us));
    for forecast in &step.forecasts {
        let (fault, expected, came) = (code(&forecast.fault), plain(&forecast.expected), plain(&forecast.came));
        let _ = writeln!(page, "- Forecast for {fault}: {expected}. **{}**: {came}", forecast.judged);
    }
    if let Some(proof) = &step.proof {
        let _ = writeln!(page, "- {}: {}", if proof.proved { "Proved" } else { "NOT proved" }, plain(&proof.evidence));
    }
    match &step.outage {
        Some(parts) => {
            let _ = writeln!(page, "- Outage: {}", outage(parts));
        }
        None => {
            let _ = writeln!(
                page,
                "- Longest time without a write: {}",
                crate::util::units::or_dash(step.longest_outage_us.map(duration))
            );
        }
    }
    let _ = writeln!(page, "- Elections: {}", step.elections);
    if let Some(worst) = &step.worst {
        let _ = writeln!(page, "- At the worst moment: {}", plain(worst));
    }
    for range in &step.figures {
        let _ = writeln!(page, "- {}: {}", code(&range.figure), plain(&range.text));
    }
    ruled(page, "during the fault", &step.expect);
    ruled(page, "afterwards", &step.after);
}

/// What users of the cluster would have noticed, for readers who read nothing else.
fn summary(page: &mut String, report: &DrillReport) {
    let Some(longest_us) = report.steps.iter().filter_map(|step| step.longest_outage_us).max() else { return };
    let clients = &report.clients;
    let all = clients.ok + clients.failed + clients.unknown;
    if all == 0 {
        return;
    }
    let _ = write!(page, "**In short:** the longest time without a write was {}.", duration(longest_us));
    let _ = write!(page, " {} of {all} requests succeeded.", clients.ok);
    let _ = write!(page, " Acknowledged writes lost: {}.\n\n", clients.lost_writes);
}

fn drill(page: &mut String, report: &DrillReport) {
    let _ = write!(page, "\n## {}: {}\n\n", plain(&report.name), report.verdict);
    if report.reason != report.hypothesis {
        let _ = write!(page, "{}\n\n", plain(&report.reason));
    }
    summary(page, report);
    let _ = writeln!(page, "- Hypothesis: {}", plain(&report.hypothesis));
    if let Some(why) = &report.why {
        let _ = writeln!(page, "- Why: {}", plain(why));
    }
    if let Some(owner) = &report.owner {
        let _ = writeln!(page, "- Owner: {}", plain(owner));
    }
    let (cluster, took) = (plain(&report.cluster), duration(report.took_us));
    let _ = writeln!(
        page,
        "- Cluster: {cluster}, {} nodes, {}; {took}, seed {}",
        report.nodes, report.hosting, report.seed
    );
    if let Some(baseline) = &report.baseline {
        let at = |us: Option<u64>| us.map_or_else(|| "–".to_owned(), duration);
        let (p50, p99) = (at(baseline.p50_us), at(baseline.p99_us));
        let _ = writeln!(page, "- Baseline: {} writes per second, p50 {p50}, p99 {p99}", baseline.writes_per_second);
    }
    if let Some(guess) = &report.guess {
        let _ = writeln!(page, "- Guess: {}", plain(&text::guess(guess)));
        ruled(page, "guessed", &guess.judged);
    }
    ruled(page, "before", &report.steady_before);
    for (number, part) in (1..).zip(&report.steps) {
        step(page, number, part);
    }
    ruled(page, "steady state after the drill", &report.steady_after);
    if let Some(score) = text::forecasts(report.forecasts) {
        let _ = write!(page, "\nForecasts: {score}.\n");
    }
    if let Some(noticed) = &report.alert {
        let _ = write!(page, "\nMonitoring: {}.\n", plain(&alert(noticed)));
    }
    let clients = &report.clients;
    let _ = write!(page, "\nClients: ok {}, failed {}, unknown {}", clients.ok, clients.failed, clients.unknown);
    if report.linearizable.is_some() {
        let _ = write!(page, "; stale reads {}, lost writes {}", clients.stale_reads, clients.lost_writes);
    }
    let _ = writeln!(
        page,
        "; {}.",
        match report.linearizable {
            Some(true) => "linearizable",
            Some(false) => "**not linearizable**",
            None => "linearizability was not checked",
        }
    );
    if let Some(checked) = &report.rules {
        let _ = write!(page, "\nSafety: {}.\n", text::rules(checked));
    }
    happened(page, report);
}

/// What happened, and what follows from it.
fn happened(page: &mut String, report: &DrillReport) {
    if !report.timeline.is_empty() {
        page.push_str("\n| time | event |\n| --- | --- |\n");
        for moment in &report.timeline {
            let _ = writeln!(page, "| {} | {} |", duration(moment.at_us), plain(&moment.text));
        }
    }
    if let Some(file) = &report.recording {
        let _ = write!(page, "\nReplay this drill: `raft-tui replay {file}`\n");
    }
    for note in &report.notes {
        let _ = write!(page, "\nNote: {}\n", plain(note));
    }
    if !report.advice.is_empty() {
        page.push_str("\n**Advice**\n\n");
        for advice in &report.advice {
            let (what, evidence) = (plain(&advice.advice), plain(&advice.evidence));
            let _ = writeln!(page, "- {what} ({evidence}; rule {})", advice.rule);
        }
    }
}

/// One page for all drills.
#[must_use]
pub fn page(suite: &SuiteReport) -> String {
    let mut page = format!("# Drills: {}\n\n", plain(&suite.name));
    let (score, most, version) = (suite.score, suite.score_max, suite.program);
    let _ = writeln!(page, "**{}**, score {score} of {most}, raft-tui {version}", suite.verdict);
    if suite.drills.len() > 1 {
        page.push_str("\n| drill | verdict | |\n| --- | --- | --- |\n");
        for report in &suite.drills {
            let (name, reason) = (plain(&report.name), plain(&report.reason));
            let _ = writeln!(page, "| {name} | {} | {reason} |", report.verdict);
        }
    }
    for sentence in text::missing(suite) {
        let _ = write!(page, "\n{}.\n", plain(&sentence));
    }
    for report in &suite.drills {
        drill(&mut page, report);
    }
    let _ = write!(page, "\nRun it again: {}\n", code(&suite.command));
    page
}
