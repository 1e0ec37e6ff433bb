//! A finding in its JSON form (`docs/reference/findings.md`).

use serde::Serialize;

use crate::diagnosis::finding::{Finding, Subject};
use crate::diagnosis::kind::Resource;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FindingDocument {
    pub kind: &'static str,
    pub severity: &'static str,
    /// The members, links or addresses, separated by spaces, or `None` for the whole cluster.
    pub subject: Option<String>,
    members: Vec<String>,
    groups: Vec<String>,
    resource: Option<&'static str>,
    text: String,
    evidence: Vec<String>,
    next_step: String,
    command: Option<String>,
}

impl FindingDocument {
    pub(crate) fn list(findings: &[Finding]) -> Vec<Self> {
        findings.iter().map(Self::of).collect()
    }

    fn of(finding: &Finding) -> Self {
        let subjects: Vec<_> = finding.subjects.iter().map(ToString::to_string).collect();
        Self {
            kind: finding.kind.name(),
            severity: finding.severity.name(),
            subject: (finding.subjects != [Subject::Cluster]).then(|| subjects.join(" ")),
            members: finding.members().iter().map(ToString::to_string).collect(),
            groups: finding.groups.iter().map(|name| crate::util::text::safe(name)).collect(),
            resource: finding.resource.map(Resource::name),
            text: finding.to_string(),
            evidence: finding.evidence.clone(),
            next_step: finding.next_step.text.to_string(),
            command: finding.remedy_line().or_else(|| finding.next_step.command.clone()),
        }
    }
}
