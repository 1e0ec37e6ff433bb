//! Diagnoses a view: runs the rules, drops the findings that others explain, and sorts the rest.
//!
//! Every output prints from the resulting [`Diagnosis`], so that no two of them disagree.

use std::cmp::Reverse;
use std::fmt::Write as _;

use super::evidence::{Evidence, is_known};
use super::finding::{Finding, Severity, Subject, with_remedy};
use super::group_list::SurveyResult;
use super::kind::{Kind, Resource, Role, Trait};
use super::reasons::next_step::NextStep;
use super::reasons::reason::{NodeProblem, Reason};
use super::rules::{self, Scope};
use super::text::reason::{describe_problems, is_alike};
use super::verdict::{Verdict, is_electing};
use crate::model::{AlarmKind, ClusterView, NodeView, Operation, RunState, Target, Topic, message};
use crate::raft::{NodeId, format_node_ids};
use crate::util::text::safe;
use crate::util::time::ClusterDuration;

/// The most lines of evidence for one finding. Further lines are replaced by a count.
const EVIDENCE_MAX: usize = 8;

/// Whether a cluster accepts writes, why, and what is wrong with it.
#[derive(Clone, Debug, PartialEq)]
pub struct Diagnosis {
    pub verdict: Verdict,
    /// The reason for the verdict, or the answer to a topic.
    pub reason: Reason,
    /// The operation of this console that removes the reason.
    pub remedy: Option<Operation>,
    /// The findings, the worst first.
    pub findings: Vec<Finding>,
    /// The findings that one of the others explains. Their problems are still present.
    pub explained: Vec<Finding>,
    /// Whether the reason answers a topic.
    pub(super) is_about_topic: bool,
}

/// Diagnoses a cluster. `groups` is the survey of its Raft groups, if it has several.
#[must_use]
pub fn diagnose(view: &ClusterView, groups: Option<&SurveyResult>) -> Diagnosis {
    let evidence = Evidence::of(view);
    let mut found = rules::run(&evidence, Scope::Session);
    found.retain(|finding| !is_in_doubt(finding, view));
    if let Some(groups) = groups {
        rules::groups::add(&mut found, &evidence, groups);
    }
    let mut diagnosis = Diagnosis::of(&evidence, found);
    if let Some(Ok(list)) = groups {
        rules::groups::add_transfers(&mut diagnosis.findings, list, view);
    }
    diagnosis
}

/// Whether the session has yet to confirm a finding.
pub(super) fn is_in_doubt(finding: &Finding, view: &ClusterView) -> bool {
    finding.confirm_after > ClusterDuration::ZERO && view.doubts.contains_key(&finding.members().first().copied())
}

impl Diagnosis {
    /// Returns a diagnosis that has no findings yet.
    pub(super) const fn new(verdict: Verdict, reason: Reason) -> Self {
        Self { verdict, reason, remedy: None, findings: Vec::new(), explained: Vec::new(), is_about_topic: false }
    }

    pub(super) fn of(evidence: &Evidence<'_>, found: Vec<Finding>) -> Self {
        let mut assessment = Self::new(evidence.verdict(), evidence.reason().clone());
        assessment.remedy = evidence.remedy_for_writes();
        assessment.add_without_symptoms(found);
        assessment.join_alike();
        assessment.name_slow_disks();
        for finding in &mut assessment.findings {
            if finding.evidence.len() > EVIDENCE_MAX {
                let more = finding.evidence.split_off(EVIDENCE_MAX - 1).len();
                finding.evidence.push(format!("and {more} more"));
            }
        }
        assessment
    }

    /// Narrows the diagnosis to a topic of `why`, unless the state of writes answers that.
    #[must_use]
    pub fn about(mut self, view: &ClusterView, topic: Topic) -> Self {
        let evidence = Evidence::of(view);
        let Some(reason) = evidence.reason_about(topic) else { return self };
        let member = match topic {
            Topic::Node(Target::Node(node)) => Some(node),
            Topic::Node(Target::Leader) => view.leader().map(|leader| leader.id),
            _ => None,
        };
        self.findings.retain(|finding| member.is_some_and(|id| finding.members().contains(&id)));
        Self { remedy: evidence.remedy(&reason), reason, is_about_topic: true, ..self }
    }

    /// Returns the finding with which an answer begins. Without one, it begins with the reason.
    pub(crate) fn lead(&self) -> Option<&Finding> {
        let begins_with_reason = if self.is_about_topic {
            !self.reason.is_healthy()
        } else {
            // A cluster that has shrunk to two members has probably lost one, which comes first.
            self.verdict.is_healthy() && self.findings.iter().all(|it| it.is_note() && it.kind != Kind::MemberCount)
        };
        if begins_with_reason { None } else { self.findings.first() }
    }

    /// Returns the operation that fixes what an answer begins with.
    pub(crate) fn fix(&self) -> Option<&Operation> {
        self.lead().map_or(&self.remedy, |lead| &lead.remedy).as_ref()
    }

    /// Returns the advice for the reason, unless it has a remedy.
    pub(crate) fn step(&self, view: &ClusterView) -> Option<NextStep> {
        if self.remedy.is_some() { None } else { Evidence::of(view).next_step(&self.reason) }
    }

    /// Formats the reason and its remedy as sanitized text.
    pub(crate) fn message(&self) -> String {
        with_remedy(&safe(&self.reason.to_string()), self.remedy.as_ref())
    }

    /// Sorts the findings, and turns each one that a worse one explains into evidence for that.
    fn add_without_symptoms(&mut self, mut found: Vec<Finding>) {
        found.sort_by_key(|finding| (Reverse(finding.severity), finding.kind));
        // For each explained finding, the position of the listed one that stands for it.
        let mut owners: Vec<usize> = Vec::new();
        for finding in found {
            let listed = self.findings.iter().zip(0..);
            let mut earlier = listed.chain(self.explained.iter().zip(owners.iter().copied()));
            let Some((cause, owner)) = earlier.find(|(cause, _)| states(cause, &finding) || explains(cause, &finding))
            else {
                self.findings.push(finding);
                continue;
            };
            // A side effect may be on any member, so it says nothing about this one.
            let is_relevant = finding.kind.row().role != Role::SideEffect || share_member(cause, &finding);
            if is_relevant {
                let adds_text = finding.evidence.is_empty() && (finding.alarm.is_some() || !finding.kind.impairs());
                let lines = if adds_text { vec![finding.text.clone()] } else { finding.evidence.clone() };
                self.findings[owner].add_evidence(lines);
            }
            self.explained.push(finding);
            owners.push(owner);
        }
    }

    /// A starved process makes its syncs look slow, and a slow disk can keep a process waiting. The
    /// disk was measured, so it stays in the text and the step of a finding that has absorbed it.
    fn name_slow_disks(&mut self) {
        for finding in &mut self.findings {
            if !matches!(finding.kind, Kind::SlowProcess | Kind::FallingBehind | Kind::Overloaded) {
                continue;
            }
            let mut disks = self.explained.iter().filter(|it| matches!(it.kind, Kind::SlowDisk | Kind::DiskStuck));
            if let Some(disk) = disks.find(|disk| share_member(finding, disk)) {
                let members = format_node_ids(&disk.members());
                let _ = write!(finding.text, ", and disk writes are slow on {members}");
                let check = format!("check the disk of {members}, which may be the cause or only seem slow");
                finding.next_step.text = message!["{check}. Also ", &finding.next_step.text];
            }
        }
    }

    /// Joins the findings of members that have the same problem, as in `m2 m3 are sealed`.
    fn join_alike(&mut self) {
        let mut joined: Vec<Finding> = Vec::new();
        for finding in std::mem::take(&mut self.findings) {
            match joined.iter_mut().find(|first| are_alike(first, &finding)) {
                Some(first) => {
                    first.subjects.extend(finding.subjects);
                    first.problems.extend(finding.problems);
                    first.add_evidence(finding.evidence);
                }
                None => joined.push(finding),
            }
        }
        for finding in joined.iter_mut().filter(|finding| finding.subjects.len() > 1) {
            finding.text = describe_problems(&finding.problems);
            let others: Vec<_> = finding.subjects[1..].iter().map(ToString::to_string).collect();
            let others = match finding.subjects[0] {
                Subject::Member(_) => others.join(" "),
                _ if finding.members().len() > 2 => {
                    format!("the other links of {}", format_node_ids(&finding.members()))
                }
                _ => "the other direction".to_owned(),
            };
            finding.next_step.text.push(format!(" (and likewise {others})"));
        }
        self.findings = joined;
    }

    /// Leaves out the verdict on writes during a normal election, and before the members have been
    /// sampled. A console that keeps watching has no need to report these.
    pub(crate) fn lasting(mut self, view: &ClusterView) -> Self {
        let is_warming_up = view.nodes.iter().filter(|node| node.is_running()).any(NodeView::is_warming_up);
        let is_connecting =
            view.nodes.iter().all(|node| matches!(node.run_state, RunState::Connecting | RunState::Starting));
        self.findings.retain(|finding| match finding.kind {
            _ if is_connecting => false,
            Kind::WritesUnknown => !(is_warming_up && is_known(view)),
            Kind::WritesSlow | Kind::WritesStalled => !finding.groups.is_empty() || !is_electing(view),
            _ => true,
        });
        self
    }

    /// Returns the severity of the worst finding.
    #[must_use]
    pub fn severity(&self) -> Option<Severity> {
        self.findings.first().map(|finding| finding.severity)
    }

    /// Whether a finding says that a member works badly now.
    pub(crate) fn impairs(&self, member: NodeId) -> bool {
        self.all().any(|finding| finding.kind.impairs() && finding.members().contains(&member))
    }

    /// Returns the listed and the explained findings.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().chain(&self.explained)
    }
}

/// Whether `one` already says what `other` says.
fn states(one: &Finding, other: &Finding) -> bool {
    let names_it = |(node, problem): &(NodeId, NodeProblem)| {
        problem.kind() == other.kind && problem.subject(*node) == other.subjects[0]
    };
    let is_same = (one.kind, &one.subjects) == (other.kind, &other.subjects) && one.alarm == other.alarm;
    is_same || one.problems.iter().any(names_it)
}

pub(super) fn explains(cause: &Finding, symptom: &Finding) -> bool {
    let is_general = [cause, symptom].iter().any(|finding| finding.subjects == [Subject::Cluster]);
    if is_independent(cause, symptom) {
        return false;
    }
    if cause.kind.explains(symptom.kind) {
        return is_general || share_member(cause, symptom);
    }
    // The verdict on writes stands for the problems that it names.
    for (node, problem) in &cause.problems {
        if problem.kind().explains(symptom.kind) && symptom.members().contains(node) {
            return true;
        }
    }
    // A node whose certificate is refused raises an alarm about itself.
    if let Some(alarm) =
        symptom.alarm.as_ref().filter(|alarm| alarm.kind == AlarmKind::Tls && alarm.node == alarm.about)
    {
        for (_, problem) in &cause.problems {
            if matches!(problem, NodeProblem::Excluded { kind: AlarmKind::Tls, by } if by.contains(&alarm.node)) {
                return true;
            }
        }
    }
    // If no member is known, the endpoints are all that the verdict on writes can point to.
    if cause.kind == Kind::WritesStalled
        && cause.problems.is_empty()
        && matches!(symptom.subjects[0], Subject::Endpoint(_))
    {
        return true;
    }
    // A partition is made of links that are down.
    if cause.kind == Kind::WritesStalled
        && cause.resource == Some(Resource::Network)
        && symptom.kind.is(Trait::Partition)
    {
        return true;
    }
    let can_explain = matches!(cause.kind.row().role, Role::Fault | Role::Symptom);
    match symptom.kind.row().role {
        Role::Symptom => can_explain && share_member(cause, symptom),
        Role::SideEffect => can_explain,
        Role::Fault | Role::Risk => false,
    }
}

/// Whether two findings are different faults, although one kind can look like the other.
fn is_independent(cause: &Finding, symptom: &Finding) -> bool {
    // Probes do not wait for a disk, and this console uses no link between members.
    let is_probed = symptom.problems.iter().any(|(_, problem)| matches!(problem, NodeProblem::Broken { .. }));
    match cause.kind {
        Kind::SlowDisk => is_probed,
        Kind::LinkDown => symptom.kind == Kind::OnlyHere,
        _ => false,
    }
}

fn share_member(one: &Finding, other: &Finding) -> bool {
    let members = one.members();
    other.members().iter().any(|member| members.contains(member))
}

fn are_alike(one: &Finding, other: &Finding) -> bool {
    let (Some((_, problem)), Some((_, other_problem))) = (one.problems.first(), other.problems.first()) else {
        return false;
    };
    (one.kind, one.severity, &one.groups) == (other.kind, other.severity, &other.groups)
        && is_alike(problem, other_problem)
}
