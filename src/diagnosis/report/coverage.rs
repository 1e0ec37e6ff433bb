//! What an answer covers, as text and as JSON (`docs/reference/diagnosis.md`).

use serde::Serialize;

use super::Number;
use crate::diagnosis::Finding;
use crate::model::ClusterView;
use crate::model::coverage::Coverage;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct CoverageDocument {
    watched_us: Number,
    past_us: Option<Number>,
    measured: Vec<String>,
    not_checked: Vec<String>,
    unconfirmed: Vec<String>,
}

impl CoverageDocument {
    pub(crate) fn of(view: &ClusterView) -> Option<Self> {
        let coverage = view.coverage.as_ref()?;
        Some(Self {
            watched_us: Number(view.watched().as_micros()),
            past_us: coverage.past.map(Number::micros),
            measured: coverage.measured.clone(),
            not_checked: coverage.not_checked.clone(),
            unconfirmed: unconfirmed(coverage),
        })
    }
}

fn unconfirmed(coverage: &Coverage) -> Vec<String> {
    coverage.suspicions.iter().filter(|it| !it.is_faint).map(|it| it.text.clone()).collect()
}

/// Returns recent changes, and the blind spots that the user can remove. Returns
/// nothing if a finding already names the resource at fault.
pub(crate) fn lines(view: &ClusterView, findings: &[Finding]) -> Vec<String> {
    let has_cause = findings.iter().any(Finding::names_cause);
    let Some(coverage) = view.coverage.as_ref().filter(|_| !has_cause) else { return Vec::new() };
    let mut lines = coverage.notes.clone();
    if !coverage.avoidable.is_empty() {
        lines.push(format!("not checked: {}", coverage.avoidable.join("; ")));
    }
    lines
}
