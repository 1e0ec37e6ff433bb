//! The answer to `why`, as text and as JSON (`docs/reference/formats.md`, "Why").

use std::fmt::Write as _;
use std::time::Duration;

use serde::Serialize;

use super::VERSION;
use super::coverage::{self, CoverageDocument};
use super::finding::FindingDocument;
use crate::diagnosis::evidence::Evidence;
use crate::diagnosis::group_list::SurveyResult;
use crate::diagnosis::{Diagnosis, Finding, NextStep, diagnose, standing, unmeasured};
use crate::model::{ClusterView, Feature, Figure, NodeView, Topic, grammar};
use crate::util::text::safe;
use crate::util::units::duration;

/// A diagnosis as `why` prints it. All its texts are sanitized.
#[derive(Debug, Serialize)]
pub struct WhyDocument {
    version: u32,
    /// The topic, written as the argument of `why`.
    about: String,
    /// The write status, such as `ok` or `stalled`.
    verdict: &'static str,
    reason: &'static str,
    /// The worst finding, or else the reason.
    pub(crate) text: String,
    /// The console command that fixes the problem.
    remedy: Option<String>,
    /// The advice for the operator.
    pub(crate) next_step: Option<String>,
    /// The suggested command, for this console or for the engine's command-line tool.
    pub(crate) command: Option<String>,
    /// The evidence for the text, followed by what could not be measured.
    pub(crate) evidence: Vec<String>,
    missing: Vec<MissingNode>,
    findings: Vec<FindingDocument>,
    coverage: Option<CoverageDocument>,
    /// The findings that the text does not state.
    #[serde(skip)]
    others: Vec<Finding>,
}

#[derive(Debug, Serialize)]
struct MissingNode {
    node: String,
    #[serde(rename = "why")]
    problem: &'static str,
}

impl WhyDocument {
    /// Diagnoses a topic and builds its document.
    #[must_use]
    pub fn of(view: &ClusterView, topic: Topic) -> Self {
        Self::new(view, None, topic, &diagnose(view, None).about(view, topic))
    }

    /// `groups` is the survey from which the diagnosis was made.
    pub(crate) fn new(view: &ClusterView, groups: Option<&SurveyResult>, topic: Topic, diagnosis: &Diagnosis) -> Self {
        let mut document = Self::brief(view, topic, diagnosis);
        if !diagnosis.is_about_topic {
            document.add_standing(view, groups, diagnosis);
        }
        document.evidence.extend(unmeasured(view, &diagnosis.findings));
        document
    }

    /// Builds a document that says only what the diagnosis says.
    pub(crate) fn brief(view: &ClusterView, topic: Topic, diagnosis: &Diagnosis) -> Self {
        let reason = &diagnosis.reason;
        let (text, evidence, step) = match diagnosis.lead() {
            Some(lead) if diagnosis.is_about_topic => {
                (safe(&format!("{lead}; {reason}")), lead.evidence.clone(), Some(lead.next_step.clone()))
            }
            Some(lead) => (lead.to_string(), lead.evidence.clone(), Some(lead.next_step.clone())),
            None if diagnosis.is_about_topic => {
                (safe(&reason.to_string()), Evidence::of(view).evidence_lines(reason), diagnosis.step(view))
            }
            None if diagnosis.verdict.is_healthy() => {
                (format!("no problem found: {}", standing(view)), Vec::new(), None)
            }
            None => (format!("writes {}", diagnosis.verdict), Vec::new(), None),
        };

        // An operation of this console takes the place of the advice.
        let (next_step, command) = match (diagnosis.fix(), step) {
            (Some(fix), _) => (None, Some(safe(&grammar::print(fix)))),
            (None, Some(step)) => (Some(step.text.into()), step.command),
            (None, None) => (None, None),
        };
        let is_ours = next_step.is_none() || command.as_ref().is_some_and(|line| grammar::parse(line).is_ok());

        let (stated, others): (Vec<_>, Vec<_>) =
            diagnosis.findings.iter().cloned().partition(|finding| is_stated(diagnosis, finding));
        let missing = reason.problems().iter();
        Self {
            version: VERSION,
            about: topic.to_string(),
            verdict: diagnosis.verdict.name(),
            reason: reason.name(),
            text,
            remedy: if is_ours { command.clone() } else { None },
            next_step,
            command,
            evidence,
            missing: missing
                .map(|(node, problem)| MissingNode { node: node.to_string(), problem: problem.name() })
                .collect(),
            findings: FindingDocument::list(&[stated, others.clone()].concat()),
            coverage: CoverageDocument::of(view),
            others,
        }
    }

    /// Adds how the cluster as a whole is doing, and what the answer covers.
    fn add_standing(&mut self, view: &ClusterView, groups: Option<&SurveyResult>, diagnosis: &Diagnosis) {
        let Diagnosis { verdict, findings, .. } = diagnosis;
        let is_sound = verdict.is_healthy() && diagnosis.lead().is_none();
        if !findings.iter().any(Finding::names_cause) {
            self.evidence.extend(slowest_sync(view));
        }
        self.evidence.extend(coverage::lines(view, findings));
        if is_sound && view.lacks(Feature::Streaming) {
            self.evidence.push("if clients still fail, pass the servers' logs to `raft-tui logs`".to_owned());
        }

        // The session's own group may only hold definitions, so its writes say little about the others.
        match groups {
            Some(Ok(list)) if is_sound => {
                let _ = write!(self.text, "; {}", list.describe());
            }
            None if verdict.is_healthy() => {
                let _ = write!(self.text, "; writes {verdict}{}", slow_requests(view));
            }
            _ => {}
        }
    }

    fn step(&self) -> Option<NextStep> {
        Some(NextStep { text: self.next_step.clone()?.into(), command: self.command.clone() })
    }

    /// Formats the text and the remedy.
    pub(crate) fn message(&self) -> String {
        match (&self.next_step, &self.remedy) {
            (None, Some(line)) => format!("{}; try `{line}`", self.text),
            _ => self.text.clone(),
        }
    }

    /// Formats the answer as one line, without evidence.
    pub(crate) fn line(&self) -> String {
        let mut line = self.message();
        if let Some(step) = self.step() {
            let _ = write!(line, "; next: {step}");
        }
        for finding in &self.others {
            let _ = write!(line, "; also: {finding}");
        }
        line
    }

    /// Formats the answer as `raft-tui why` prints it.
    pub(crate) fn lines(&self) -> Vec<String> {
        let mut last_step = self.step();
        let mut lines = vec![self.message()];
        lines.extend(self.evidence.iter().map(|line| format!("  {line}")));
        lines.extend(last_step.iter().map(|step| format!("next: {step}")));

        let states_none = self.others.len() == self.findings.len();
        for finding in &self.others {
            lines.push(format!("{}: {finding}", if states_none && finding.is_note() { "note" } else { "also" }));
            lines.extend(finding.evidence.iter().map(|line| format!("  {line}")));
            if last_step.replace(finding.next_step.clone()).as_ref() != Some(&finding.next_step) {
                lines.push(format!("next: {}", finding.advice()));
            }
        }
        lines
    }
}

/// Whether the text with which the answer begins says what a finding says.
fn is_stated(diagnosis: &Diagnosis, finding: &Finding) -> bool {
    if let Some(lead) = diagnosis.lead() {
        return lead == finding;
    }
    let problems = diagnosis.reason.problems();
    let is_named = problems.iter().any(|(_, problem)| problem.kind() == finding.kind);
    diagnosis.is_about_topic && (is_named || finding.kind.is_about_writes() || problems.is_empty())
}

/// States the time of another engine's syncs, which can slow writes although it is below the threshold.
fn slowest_sync(view: &ClusterView) -> Option<String> {
    let running = view.nodes.iter().filter(|node| node.is_running() && view.lacks(Feature::Streaming));
    let (slowest, node) = running.filter_map(|node| Some((sync_time(node)?, node.id))).max()?;
    Some(format!("a disk sync takes up to {}, on {node}", duration(slowest)))
}

fn sync_time(node: &NodeView) -> Option<Duration> {
    let stored = node.vitals.figures.get(&Figure::DiskWrite).map(|us| Duration::from_micros(*us as u64));
    node.vitals.recent_sync.or(node.vitals.sync.p50).or(stored)
}

/// Says how long the leader takes for requests, if that is long enough for clients to notice.
fn slow_requests(view: &ClusterView) -> String {
    for (figure, request) in [(Figure::CommitTime, "commit"), (Figure::ReadTime, "read")] {
        if let Some(us) = view.leader().and_then(|leader| leader.vitals.figures.get(&figure))
            && *us >= 250_000.0
        {
            return format!(", but a {request} takes {}", duration(*us as u64));
        }
    }
    String::new()
}
