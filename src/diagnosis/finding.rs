//! A finding: one thing that is wrong with a cluster, and what to do about it.

use std::fmt;

use super::kind::{Kind, Resource};
use super::reasons::next_step::NextStep;
use super::reasons::reason::NodeProblem;
use crate::model::AlarmKind;
use crate::model::{Alarm, Operation, grammar};
use crate::raft::NodeId;
use crate::util::mutants::mutant;
use crate::util::text::safe;
use crate::util::time::ClusterDuration;
use crate::util::units::counted;

/// The most group names that a message lists.
const NAMED_GROUPS_MAX: usize = 3;

/// How bad a finding is. The worst is the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// It is worth knowing, but `check` stays OK.
    Note,
    Warning,
    /// The state of the cluster could not be measured.
    Unknown,
    Critical,
}

impl Severity {
    /// Returns the name used in text and JSON output.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Note => "note",
            Self::Warning => "warning",
            Self::Unknown => "unknown",
            Self::Critical => "critical",
        }
    }
}

/// What a finding is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    Cluster,
    Member(NodeId),
    Link {
        from: NodeId,
        to: NodeId,
    },
    /// A listed address that belongs to no known member.
    Endpoint(String),
}

impl Subject {
    pub(crate) fn members(&self) -> Vec<NodeId> {
        match self {
            Self::Member(node) => vec![*node],
            Self::Link { from, to } => vec![*from, *to],
            Self::Cluster | Self::Endpoint(_) => Vec::new(),
        }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => f.write_str("cluster"),
            Self::Member(node) => write!(f, "{node}"),
            Self::Link { from, to } => write!(f, "{from}>{to}"),
            Self::Endpoint(address) => f.write_str(&safe(address)),
        }
    }
}

/// One thing that is wrong. Its kind and subject identify it; its texts are only for people, and
/// are sanitized.
#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    pub kind: Kind,
    /// A rule gives one subject. Members with the same problem are joined afterwards.
    pub subjects: Vec<Subject>,
    /// What is at fault, or `None` if that cannot be seen from here.
    pub resource: Option<Resource>,
    pub severity: Severity,
    pub text: String,
    pub evidence: Vec<String>,
    pub next_step: NextStep,
    /// The operation of this console that fixes the problem, if there is one.
    pub remedy: Option<Operation>,
    /// The Raft groups in which it was found, if the cluster has several.
    pub groups: Vec<String>,
    /// How long it must last before it is reported. This is zero unless a race between two
    /// readings could produce it.
    pub(crate) confirm_after: ClusterDuration,
    /// The problems of members that the text names.
    pub(crate) problems: Vec<(NodeId, NodeProblem)>,
    /// The alarm whose text this finding repeats.
    pub(super) alarm: Option<Alarm>,
}

impl Finding {
    /// Creates a warning.
    pub(super) fn new(kind: Kind, subject: Subject, text: impl AsRef<str>, next_step: NextStep) -> Self {
        Self {
            kind,
            subjects: vec![subject],
            resource: kind.row().resource,
            severity: Severity::Warning,
            text: mutant!("unsanitized_text", safe(text.as_ref()), text.as_ref().to_owned()),
            evidence: Vec::new(),
            next_step,
            remedy: None,
            groups: Vec::new(),
            confirm_after: ClusterDuration::ZERO,
            problems: Vec::new(),
            alarm: None,
        }
    }

    pub(super) fn with_severity(self, severity: Severity) -> Self {
        Self { severity, ..self }
    }

    pub(super) fn with_evidence(mut self, lines: impl IntoIterator<Item = String>) -> Self {
        self.add_evidence(lines);
        self
    }

    /// Makes the finding wait until it has lasted for `wait`.
    pub(super) fn confirmed_after(self, wait: ClusterDuration) -> Self {
        Self { confirm_after: wait, ..self }
    }

    pub(super) fn add_evidence(&mut self, lines: impl IntoIterator<Item = String>) {
        for line in lines {
            let line = safe(&line);
            if !self.evidence.contains(&line) {
                self.evidence.push(line);
            }
        }
    }

    /// Whether the finding repeats an alarm of some kind, or names a member that such an alarm excludes.
    pub(super) fn has_alarm(&self, is_wanted: impl Fn(&AlarmKind) -> bool) -> bool {
        let excludes = |problem: &NodeProblem| matches!(problem, NodeProblem::Excluded { kind, .. } if is_wanted(kind));
        self.alarm.as_ref().is_some_and(|alarm| is_wanted(&alarm.kind))
            || self.problems.iter().any(|(_, problem)| excludes(problem))
    }

    pub(crate) fn is_note(&self) -> bool {
        self.severity == Severity::Note
    }

    /// Whether the finding says which resource impairs a member.
    pub(crate) const fn names_cause(&self) -> bool {
        self.kind.impairs() && self.resource.is_some()
    }

    /// Returns the members that the finding concerns, in order.
    #[must_use]
    pub fn members(&self) -> Vec<NodeId> {
        let mut members: Vec<_> = self.subjects.iter().flat_map(Subject::members).collect();
        members.extend(self.problems.iter().map(|(node, _)| *node));
        members.sort_unstable();
        members.dedup();
        members
    }

    /// Formats the finding after its severity, as in `WARNING: m3 is sealed`.
    #[must_use]
    pub fn with_label(&self) -> String {
        format!("{}: {self}", self.severity.name().to_ascii_uppercase())
    }

    /// Formats the remedy if there is one, and otherwise the next step.
    pub(crate) fn advice(&self) -> String {
        match self.remedy_line() {
            Some(line) => format!("try `{line}`"),
            None => self.next_step.to_string(),
        }
    }

    /// Formats the remedy as a command line.
    pub(crate) fn remedy_line(&self) -> Option<String> {
        self.remedy.as_ref().map(|remedy| safe(&grammar::print(remedy)))
    }
}

/// Adds to a text the command line that fixes the problem, if there is one.
pub(crate) fn with_remedy(text: &str, remedy: Option<&Operation>) -> String {
    match remedy {
        Some(remedy) => format!("{text}; try `{}`", safe(&grammar::print(remedy))),
        None => text.to_owned(),
    }
}

/// Formats the text, followed by the groups in which the problem was found.
impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)?;
        if self.groups.is_empty() || self.kind == Kind::WritesStalled {
            return Ok(());
        }
        write!(f, " in {}", describe_groups(&self.groups))
    }
}

/// Formats a list of groups, such as `5 groups (A B C ...)`.
pub(super) fn describe_groups(names: &[String]) -> String {
    let listed: Vec<_> = names.iter().take(NAMED_GROUPS_MAX).map(|name| safe(name)).collect();
    let more = if names.len() > NAMED_GROUPS_MAX { " ..." } else { "" };
    format!("{} ({}{more})", counted(names.len(), "group", "groups"), listed.join(" "))
}
