//! Answers `why`, from the list of findings and the diagnosis of the topic.

use std::fmt::Write as _;
use std::time::Duration;

use super::assess::assess;
use super::diagnose::next_step::NextStep;
use super::diagnose::reason::Reason;
use super::diagnose::{diagnose_topic, explain_topic};
use super::finding::Finding;
use super::group_list::SurveyResult;
use super::kind::Kind;
use super::maintenance::unmeasured;
use super::report::coverage;
use super::rules::kind_of;
use super::text::standing;
use super::verdict::verdict;
use crate::model::narrate::safe;
use crate::model::{ClusterView, Figure, NodeView, Operation, Target, Topic, grammar};
use crate::util::units::duration;

/// The answer to `why`. All its texts are sanitized.
#[derive(Clone, Debug, PartialEq)]
pub struct Answer {
    /// The diagnosis of the topic.
    pub reason: Reason,
    /// The worst finding, or else the diagnosis.
    pub headline: String,
    /// The evidence for the headline, followed by what could not be measured.
    pub evidence: Vec<String>,
    /// The operation of this console that fixes the problem.
    pub remedy: Option<Operation>,
    /// The advice for the operator, unless there is a remedy.
    pub next_step: Option<NextStep>,
    /// The findings that concern the topic, the worst first.
    pub findings: Vec<Finding>,
    /// How many of the findings the headline states.
    stated: usize,
}

/// Answers a question. `groups` is the survey of the cluster's Raft groups, if it has several.
#[must_use]
pub fn answer(view: &ClusterView, groups: Option<&SurveyResult>, topic: Topic) -> Answer {
    let findings = assess(view, groups).findings;
    let mut answer = match explain_topic(view, topic) {
        None => about_cluster(view, groups, findings),
        Some(explanation) => {
            let member = match topic {
                Topic::Node(Target::Node(node)) => Some(node),
                Topic::Node(Target::Leader) => view.leader().map(|leader| leader.id),
                _ => None,
            };
            let findings =
                findings.into_iter().filter(|finding| member.is_some_and(|id| finding.members().contains(&id)));
            let mut answer = Answer {
                headline: safe(&explanation.reason.to_string()),
                reason: explanation.reason,
                evidence: explanation.evidence,
                remedy: explanation.remedy,
                next_step: explanation.next_step,
                findings: findings.collect(),
                stated: 0,
            };
            answer.add_member_findings();
            answer
        }
    };
    answer.evidence.extend(unmeasured(view, &answer.findings));
    answer
}

fn about_cluster(view: &ClusterView, groups: Option<&SurveyResult>, findings: Vec<Finding>) -> Answer {
    let reason = diagnose_topic(view, Topic::Writes).reason;
    let verdict = verdict(view);
    let mut answer = Answer {
        reason,
        headline: format!("writes {verdict}"),
        evidence: Vec::new(),
        remedy: None,
        next_step: None,
        findings,
        stated: 0,
    };
    // A cluster that has shrunk to two members has probably lost one, which comes first.
    let is_sound =
        verdict.is_healthy() && answer.findings.iter().all(|it| it.is_note() && it.kind != Kind::MemberCount);
    if is_sound {
        answer.headline = format!("no problem found: {}", standing(view));
    } else {
        answer.lead_with_worst();
    }
    if !answer.findings.iter().any(Finding::names_cause) {
        answer.evidence.extend(slowest_sync(view));
    }
    answer.evidence.extend(coverage::lines(view, &answer.findings));
    if is_sound && view.is_polled() {
        answer.evidence.push("if clients still fail, pass the servers' logs to `raft-tui logs`".to_owned());
    }

    // The session's own group may only hold definitions, so its writes say little about the others.
    match groups {
        Some(Ok(list)) if is_sound => {
            let _ = write!(answer.headline, "; {}", list.describe());
        }
        None if verdict.is_healthy() => {
            let _ = write!(answer.headline, "; writes {verdict}{}", slow_requests(view));
        }
        _ => {}
    }
    answer
}

/// States the time of another engine's syncs, which can slow writes although it is below the threshold.
fn slowest_sync(view: &ClusterView) -> Option<String> {
    let running = view.nodes.iter().filter(|node| node.is_running() && view.is_polled());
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

impl Answer {
    /// Returns the answer that consists of one finding.
    pub(super) fn of_finding(reason: Reason, finding: Finding) -> Self {
        Self {
            reason,
            headline: finding.to_string(),
            evidence: finding.evidence.clone(),
            remedy: None,
            next_step: Some(finding.next_step.clone()),
            findings: vec![finding],
            stated: 1,
        }
    }

    fn lead_with_worst(&mut self) {
        let Some(worst) = self.findings.first() else { return };
        self.headline = worst.to_string();
        self.evidence.clone_from(&worst.evidence);
        self.remedy.clone_from(&worst.remedy);
        self.next_step = if worst.remedy.is_some() { None } else { Some(worst.next_step.clone()) };
        self.stated = 1;
    }

    /// Combines the diagnosis of one member with the findings about it.
    fn add_member_findings(&mut self) {
        if self.reason.is_healthy() {
            let diagnosis = self.headline.clone();
            self.lead_with_worst();
            if self.stated > 0 {
                let _ = write!(self.headline, "; {diagnosis}");
            }
            return;
        }
        let (stated, others): (Vec<_>, Vec<_>) = std::mem::take(&mut self.findings).into_iter().partition(|finding| {
            let is_named = self.reason.problems().iter().any(|(_, problem)| kind_of(problem) == finding.kind);
            is_named || finding.kind.is_about_writes() || self.reason.problems().is_empty()
        });
        self.stated = stated.len();
        self.findings = [stated, others].concat();
    }

    /// Returns the findings that the headline does not state.
    #[must_use]
    pub fn other_findings(&self) -> &[Finding] {
        &self.findings[self.stated..]
    }

    /// Formats the remedy as a command line.
    pub(crate) fn remedy_line(&self) -> Option<String> {
        self.remedy.as_ref().map(|remedy| safe(&grammar::print(remedy)))
    }

    /// Formats the headline and the remedy.
    #[must_use]
    pub fn message(&self) -> String {
        match self.remedy_line() {
            Some(line) => format!("{}; try `{line}`", self.headline),
            None => self.headline.clone(),
        }
    }

    /// Formats the answer as one line, without evidence.
    pub(crate) fn line(&self) -> String {
        let mut line = self.message();
        if let Some(step) = &self.next_step {
            let _ = write!(line, "; next: {step}");
        }
        for finding in self.other_findings() {
            let _ = write!(line, "; also: {finding}");
        }
        line
    }

    /// Formats the answer as `raft-tui why` prints it.
    pub(crate) fn lines(&self) -> Vec<String> {
        let mut lines = vec![self.message()];
        lines.extend(self.evidence.iter().map(|line| format!("  {line}")));
        lines.extend(self.next_step.iter().map(|step| format!("next: {step}")));
        let mut last_step = self.next_step.as_ref();
        for finding in self.other_findings() {
            lines.push(format!("{}: {finding}", if self.stated == 0 && finding.is_note() { "note" } else { "also" }));
            lines.extend(finding.evidence.iter().map(|line| format!("  {line}")));
            if last_step != Some(&finding.next_step) {
                lines.push(format!("next: {}", finding.advice()));
            }
            last_step = Some(&finding.next_step);
        }
        lines
    }
}
