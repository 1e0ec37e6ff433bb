//! Drills on a terminal: what held, what did not, and what to do. PURE.
//!
//! Kept true: no line has more than one fact.
//! Not here: the same for those who were not there (`markdown.rs`).

use std::collections::BTreeMap;

use super::super::verdict::DrillVerdict;
use super::super::watch::{Ruled, Ruling};
use super::{AlertReport, DrillReport, ForecastScore, GuessReport, Outage, RulesChecked, StepReport, SuiteReport};
use crate::util::units::{counted, duration, grouped};

/// Its mark in front of a condition.
#[must_use]
pub const fn mark(ruling: Ruling) -> &'static str {
    match ruling {
        Ruling::Held => "ok",
        Ruling::Failed => "FAILED",
        Ruling::Unknown => "unknown",
    }
}

/// The parts of an outage, in one line.
#[must_use]
pub fn outage(outage: &Outage) -> String {
    let Outage { detect_us, elect_us, first_commit_us, .. } = outage;
    let whole = duration(detect_us + elect_us + first_commit_us);
    let [detect, elect, commit] = [*detect_us, *elect_us, *first_commit_us].map(duration);
    format!("{whole} from the fault to the first write: detect {detect}, elect {elect}, first commit {commit}")
}

/// Whether monitoring noticed, in a sentence.
#[must_use]
pub fn alert(alert: &AlertReport) -> String {
    let AlertReport { run, within_us, after_us, said } = alert;
    match after_us {
        Some(us) => format!("detected after {} by `{run}`: {}", duration(*us), said.as_deref().unwrap_or_default()),
        None => format!("not detected within {} by `{run}`", duration(*within_us)),
    }
}

/// How many forecasts came true, in a sentence; nothing where there was none.
#[must_use]
pub fn forecasts(score: ForecastScore) -> Option<String> {
    let ForecastScore { right, wrong, undecided } = score;
    (right + wrong + undecided > 0).then(|| format!("{right} right, {wrong} wrong, {undecided} undecided"))
}

/// How far the rules of Raft were checked, in a sentence.
#[must_use]
pub fn rules(rules: &RulesChecked) -> String {
    let RulesChecked { checks, covered, members } = rules;
    format!("{} checks covering {covered} of {members} nodes", grouped(*checks))
}

/// How much of a guess came true, in a sentence.
#[must_use]
pub fn guess(guess: &GuessReport) -> String {
    let right = guess.judged.iter().filter(|ruled| ruled.ruling == Ruling::Held).count();
    let score = match guess.judged.len() {
        0 => "not checked".to_owned(),
        all => format!("{right} of {all} came true"),
    };
    format!("{} {} ({score})", guess.question, guess.answer)
}

fn ruled(lines: &mut Vec<String>, all: &[Ruled]) {
    lines.extend(all.iter().map(|ruled| {
        let Ruled { condition, ruling, seen, .. } = ruled;
        format!("    {:<8} {condition}: {seen}", mark(*ruling))
    }));
}

fn step(lines: &mut Vec<String>, step: &StepReport) {
    lines.push(format!("  {} ({}, {})", step.note, step.faults.join("; "), duration(step.lasted_us)));
    for forecast in &step.forecasts {
        lines.push(format!("    forecast {}: {}", forecast.judged, forecast.expected));
        lines.push(format!("             {}", forecast.came));
    }
    if let Some(proof) = &step.proof {
        lines.push(format!("    {:<8} {}", if proof.proved { "proved" } else { "UNPROVED" }, proof.evidence));
    }
    ruled(lines, &step.expect);
    ruled(lines, &step.after);
    lines.extend(step.worst.iter().map(|worst| format!("    worst    {worst}")));
    lines.extend(step.figures.iter().map(|range| format!("    metric   {}: {}", range.figure, range.text)));
    if let Some(parts) = &step.outage {
        lines.push(format!("    outage   {}", outage(parts)));
    } else if let Some(us @ 1..) = step.longest_outage_us {
        lines.push(format!("    outage   longest time without a write: {}", duration(us)));
    }
}

/// The verdict, the outage and the losses of a drill. The dashboard shows these, and links to the full report.
#[must_use]
pub fn brief(report: &DrillReport) -> Vec<String> {
    let mut lines = vec![format!("{} {}: {}", report.verdict, report.name, report.reason)];
    let longest_us = report.steps.iter().filter_map(|step| step.longest_outage_us).max().filter(|us| *us > 0);
    lines.extend(longest_us.map(|us| format!("The longest time without a write was {}.", duration(us))));
    let clients = &report.clients;
    if clients.ok + clients.failed + clients.unknown > 0 {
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

/// One drill.
#[must_use]
pub fn drill(report: &DrillReport) -> String {
    let mut lines = vec![format!("{} {}: {}", report.verdict, report.name, report.reason)];
    if report.nodes > 0 {
        lines.push(format!("  cluster: {}, {} nodes, {}", report.cluster, report.nodes, report.hosting));
    }
    if let Some(said) = &report.guess {
        lines.push(format!("  guess: {}", guess(said)));
        ruled(&mut lines, &said.judged);
    }
    for part in &report.steps {
        step(&mut lines, part);
    }
    for (when, steady) in [("before", &report.steady_before), ("after", &report.steady_after)] {
        // Who ended a drill early wants to know that all is well again.
        let is_wanted = report.verdict == DrillVerdict::Aborted && when == "after" && !steady.is_empty();
        if is_wanted || steady.iter().any(|ruled| ruled.ruling != Ruling::Held) {
            lines.push(format!("  steady state {when} the drill"));
            ruled(&mut lines, steady);
        }
    }
    lines.extend(forecasts(report.forecasts).map(|score| format!("  forecasts: {score}")));
    lines.extend(report.alert.iter().map(|noticed| format!("  alert: {}", alert(noticed))));
    let clients = &report.clients;
    if clients.ok + clients.failed + clients.unknown > 0 {
        let judged = match report.linearizable {
            Some(true) => ", linearizable",
            Some(false) => ", NOT linearizable",
            None => "",
        };
        lines.push(format!(
            "  clients: ok {}, failed {}, unknown {}{judged}",
            clients.ok, clients.failed, clients.unknown
        ));
    }
    lines.extend(report.rules.iter().map(|checked| format!("  safety: {}", rules(checked))));
    lines.extend(report.notes.iter().map(|note| format!("  note: {note}")));
    lines.extend(report.advice.iter().map(|advice| format!("  advice: {} ({})", advice.advice, advice.evidence)));
    lines.join("\n")
}

/// How often each drill came to which verdict.
#[must_use]
pub fn repeats(suite: &SuiteReport) -> String {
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

/// Which drills of a suite had no result, and which were not run: a sentence each.
#[must_use]
pub fn missing(suite: &SuiteReport) -> Vec<String> {
    let without: Vec<_> =
        suite.drills.iter().filter(|drill| !drill.has_result()).map(|drill| drill.name.clone()).collect();
    let list = |what: &str, names: &[String]| (!names.is_empty()).then(|| format!("{what}: {}", names.join(", ")));
    let mut not_run = suite.not_run.clone();
    not_run.dedup();
    list("without a result", &without).into_iter().chain(list("not run", &not_run)).collect()
}

/// The last line of several drills.
#[must_use]
pub fn score(suite: &SuiteReport) -> String {
    let held = suite.drills.iter().filter(|drill| drill.verdict == DrillVerdict::Held).count();
    let all = counted(suite.drills.len() + suite.not_run.len(), "drill", "drills");
    let score = format!("{held} of {all} held, score {} of {}", suite.score, suite.score_max);
    let facts = [vec![score], missing(suite)].concat();
    format!("{} {}: {}", suite.verdict, suite.name, facts.join("; "))
}
