//! The JSON document for the `why` command (`docs/reference/formats.md`, "Why").

use serde::Serialize;

use super::VERSION;
use super::coverage::CoverageDocument;
use super::finding::FindingDocument;
use crate::insight::{self, Answer};
use crate::model::{ClusterView, Topic, VerdictKind, grammar};

/// A diagnosis in its JSON form.
#[derive(Debug, Serialize)]
pub struct WhyDocument {
    version: u32,
    /// The topic, written as the argument of `why`.
    about: String,
    /// The write status, such as `ok` or `stalled`.
    verdict: &'static str,
    reason: &'static str,
    text: String,
    /// The console command that fixes the problem.
    remedy: Option<String>,
    /// The advice for the operator.
    next_step: Option<String>,
    /// The suggested command, for this console or for the engine's command-line tool.
    command: Option<String>,
    evidence: Vec<String>,
    missing: Vec<MissingNode>,
    findings: Vec<FindingDocument>,
    coverage: Option<CoverageDocument>,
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
        Self::new(view, topic, &insight::answer(view, None, topic))
    }

    /// Sets a verdict that does not come from a view.
    pub(crate) fn with_verdict(self, verdict: VerdictKind) -> Self {
        Self { verdict: verdict.name(), ..self }
    }

    pub(crate) fn new(view: &ClusterView, topic: Topic, answer: &Answer) -> Self {
        let missing = answer.reason.problems().iter();
        let command = answer.next_step.as_ref().and_then(|next| next.command.clone());
        Self {
            version: VERSION,
            about: topic.to_string(),
            verdict: insight::verdict(view).name(),
            reason: answer.reason.name(),
            text: answer.headline.clone(),
            remedy: answer.remedy_line().or_else(|| command.clone().filter(|line| grammar::parse(line).is_ok())),
            next_step: answer.next_step.as_ref().map(|next| next.text.clone()),
            command: answer.remedy_line().or(command),
            evidence: answer.evidence.clone(),
            missing: missing
                .map(|(node, problem)| MissingNode { node: node.to_string(), problem: problem.name() })
                .collect(),
            findings: FindingDocument::list(&answer.findings),
            coverage: CoverageDocument::of(view),
        }
    }
}
