//! The JSON document for the `why` command (`docs/reference/formats.md`, "Why").

use serde::Serialize;

use super::VERSION;
use crate::insight::{self, Explanation};
use crate::model::narrate::safe;
use crate::model::{ClusterView, Topic, grammar};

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
        Self::new(view, topic, &insight::diagnose_topic(view, topic), "")
    }

    /// The document for an explanation, with `prefix` before its text.
    pub(crate) fn new(view: &ClusterView, topic: Topic, explanation: &Explanation, prefix: &str) -> Self {
        let missing = explanation.reason.problems().iter();
        let command = explanation.next_step.as_ref().and_then(|next| next.command.clone());
        Self {
            version: VERSION,
            about: topic.to_string(),
            verdict: insight::verdict(view).name(),
            reason: explanation.reason.name(),
            text: safe(&format!("{prefix}{}", explanation.reason)),
            remedy: explanation.remedy_line().or_else(|| command.clone().filter(|line| grammar::parse(line).is_ok())),
            next_step: explanation.next_step.as_ref().map(|next| next.text.clone()),
            command: explanation.remedy_line().or(command),
            evidence: explanation.evidence.clone(),
            missing: missing
                .map(|(node, problem)| MissingNode { node: node.to_string(), problem: problem.name() })
                .collect(),
        }
    }
}
