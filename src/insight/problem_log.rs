//! Compares each list of findings with the one before, and writes an event when a problem begins
//! and when it has ended.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use super::diagnose::{Diagnosis, explains, is_in_doubt};
use super::evidence::{Evidence, Presence};
use super::finding::{Finding, Severity, Subject};
use super::kind::{Course, Kind, Role};
use super::rules;
use crate::model::confirmation::Confirmation;
use crate::model::timing::SECOND_LOOK;
use crate::model::{ClusterEventKind, ClusterView, Hosting};
use crate::raft::NodeId;
use crate::util::time::{ClusterDuration, ClusterTime};
use crate::util::units::{age, counted};

/// How long a problem must be absent before it has ended.
const QUIET_TIME: ClusterDuration = ClusterDuration::from_secs(3);

/// The same for a figure that is compared with a limit. While it hovers there, it is one problem.
const HOVER_TIME: ClusterDuration = ClusterDuration::from_secs(60);

/// A problem that has begun, and has not ended yet.
#[derive(Debug)]
struct Problem {
    began: ClusterTime,
    last_seen: ClusterTime,
    /// Since when it has been measured to be absent.
    absent_since: Option<ClusterTime>,
    /// How often it has come back.
    returns: usize,
}

/// The findings of a session over time.
#[derive(Debug, Default)]
pub(crate) struct ProblemLog {
    confirmation: Confirmation<Option<NodeId>>,
    /// The links that needed no second look in the previous view.
    links_known_down: BTreeSet<Subject>,
    open: BTreeMap<(Kind, Subject), Problem>,
    /// When each fault of each member was last seen, whether or not it is logged.
    faults_seen: BTreeMap<(NodeId, Kind), ClusterTime>,
}

impl ProblemLog {
    /// Looks at a new view, and notes in it which findings are still in doubt. Returns the events.
    pub(crate) fn update(&mut self, view: &mut ClusterView) -> Vec<ClusterEventKind> {
        let mut found = rules::run(&Evidence::of(view), rules::Scope::Session);
        self.keep_links_certain(&Evidence::of(view), &mut found);
        self.confirmation.look(view.watched());
        for finding in found
            .iter()
            .filter(|finding| finding.confirm_after > ClusterDuration::ZERO && !is_certainly_explained(finding, &found))
        {
            self.confirmation.confirms(finding.members().first().copied(), finding.confirm_after);
        }
        view.doubts.clone_from(self.confirmation.doubts());
        found.retain(|finding| !is_in_doubt(finding, view));

        let evidence = Evidence::of(view);
        if (found.is_empty() && self.open.is_empty()) || !evidence.is_known() {
            return Vec::new();
        }
        let diagnosis = Diagnosis::of(&evidence, found).lasting(view);
        self.note_faults(&diagnosis, view.now);
        let mut events = self.end_problems(&evidence, &diagnosis);
        events.extend(self.begin_problems(&evidence, &diagnosis));
        events
    }

    /// A blocked link is in doubt whenever its sender was read after its receiver, which is so for a
    /// part of every polling interval. Once it was certain, only a sign of recovery renews the doubt.
    fn keep_links_certain(&mut self, evidence: &Evidence<'_>, found: &mut [Finding]) {
        let known = std::mem::take(&mut self.links_known_down);
        for finding in found.iter_mut().filter(|finding| finding.kind == Kind::LinkDown) {
            let may_be_over = finding.members().iter().any(|member| evidence.has_just_found_leader(*member));
            if known.contains(&finding.subjects[0]) && !may_be_over {
                finding.confirm_after = ClusterDuration::ZERO;
            }
            if finding.confirm_after == ClusterDuration::ZERO {
                self.links_known_down.insert(finding.subjects[0].clone());
            }
        }
    }

    fn begin_problems(&mut self, evidence: &Evidence<'_>, diagnosis: &Diagnosis) -> Vec<ClusterEventKind> {
        let mut begun = Vec::new();
        for finding in diagnosis.findings.iter().filter(|finding| is_logged(finding, evidence.view)) {
            let is_new =
                finding.subjects.iter().any(|subject| !self.open.contains_key(&(finding.kind, subject.clone())));
            if is_new && !self.may_be_aftereffect(evidence, finding) {
                begun.push(finding);
            }
        }
        let now = evidence.view.now;
        let mut events = Vec::new();
        for finding in begun {
            for subject in &finding.subjects {
                let problem = Problem { began: now, last_seen: now, absent_since: None, returns: 0 };
                self.open.entry((finding.kind, subject.clone())).or_insert(problem);
            }
            events.push(event(finding.kind, &finding.subjects[0], finding.to_string(), None));
        }
        events
    }

    fn note_faults(&mut self, diagnosis: &Diagnosis, now: ClusterTime) {
        for fault in diagnosis.all().filter(|finding| finding.kind.row().role == Role::Fault) {
            for member in fault.members() {
                self.faults_seen.insert((member, fault.kind), now);
            }
        }
    }

    /// Whether another fault of the same member has only just ended. Counters then still show the
    /// member as silent or behind.
    fn may_be_aftereffect(&self, evidence: &Evidence<'_>, finding: &Finding) -> bool {
        if finding.kind != Kind::LinkDown && !matches!(finding.kind.row().role, Role::Symptom | Role::SideEffect) {
            return false;
        }
        let now = evidence.view.now;
        let window = SECOND_LOOK.max(2 * evidence.max_election_timeout);
        let members = finding.members();
        self.faults_seen.iter().any(|((member, kind), seen)| {
            let has_just_ended = *seen < now && now < *seen + window;
            has_just_ended && *kind != finding.kind && members.contains(member)
        })
    }

    fn end_problems(&mut self, evidence: &Evidence<'_>, diagnosis: &Diagnosis) -> Vec<ClusterEventKind> {
        let view = evidence.view;
        let now = view.now;
        let is_healthy = diagnosis.verdict.is_healthy();
        let mut events = Vec::new();
        self.open.retain(|(kind, subject), problem| {
            let is_present = diagnosis.all().any(|finding| finding.kind == *kind && finding.subjects.contains(subject));
            if is_present {
                problem.returns += usize::from(problem.absent_since.is_some());
                problem.last_seen = now;
            }
            // An outage or another problem of the member can hide this one, which is then unknown and
            // not over.
            let is_visible = |member: &NodeId| {
                view.node(*member).is_none_or(|node| evidence.presence(node) == Presence::Up)
                    && !diagnosis.impairs(*member)
            };
            if is_present || !is_healthy || !subject.members().iter().all(is_visible) {
                problem.absent_since = None;
                return true;
            }
            let quiet = if kind.row().course == Course::Measured { HOVER_TIME } else { QUIET_TIME };
            if now < *problem.absent_since.get_or_insert(now) + quiet {
                return true;
            }
            // The end of an outage has an event of its own, with its phases.
            let outage_end = view.history.interruptions.last().and_then(|outage| outage.ended);
            if !(kind.is_about_writes() && outage_end >= Some(problem.began)) {
                events.push(problem.ended(*kind, subject, view));
            }
            false
        });
        events
    }
}

impl Problem {
    fn ended(&self, kind: Kind, subject: &Subject, view: &ClusterView) -> ClusterEventKind {
        // Writes have not worked again just because their state became unknown.
        let ended = match self.absent_since {
            Some(since) if kind.is_about_writes() => since,
            _ => self.last_seen,
        };
        let lasted = ended.since(self.began);
        let mut text = match subject.members().iter().find(|member| view.node(**member).is_none()) {
            Some(member) => format!("{member} was removed, which ended its problem ({})", kind.name()),
            None => kind.row().ended.replace("{}", &subject.to_string()),
        };
        let _ = write!(text, " after {}", age(lasted));
        if self.returns > 0 {
            let _ = write!(text, ", in which it came back {}", counted(self.returns, "time", "times"));
        }
        event(kind, subject, text, Some(lasted))
    }
}

/// Whether a symptom will be dropped anyway, so that nobody needs to wait for its second look.
fn is_certainly_explained(symptom: &Finding, all: &[Finding]) -> bool {
    all.iter().any(|cause| {
        cause.confirm_after == ClusterDuration::ZERO && cause.kind < symptom.kind && explains(cause, symptom)
    })
}

fn event(kind: Kind, subject: &Subject, text: String, lasted: Option<ClusterDuration>) -> ClusterEventKind {
    ClusterEventKind::Finding { node: subject.members().first().copied(), kind: kind.name().to_owned(), text, lasted }
}

/// Whether a finding gets lines in the event log. It gets none if other events say the same.
fn is_logged(finding: &Finding, view: &ClusterView) -> bool {
    let members = finding.members();
    let is_run_state = matches!(
        finding.kind,
        Kind::Halted
            | Kind::Down
            | Kind::Paused
            | Kind::Sealed
            | Kind::Starting
            | Kind::Unreachable
            | Kind::OnlyHere
            | Kind::NoData
    );
    if is_run_state && !members.is_empty() {
        // Only the members that this console expects to reach have events about their run state.
        return members.iter().filter_map(|member| view.node(*member)).any(|node| node.indirect().is_out_of_reach);
    }
    if finding.severity == Severity::Note || matches!(finding.kind, Kind::Safety | Kind::LinkFault | Kind::Quarantined)
    {
        return false;
    }
    // In its own cluster, the console logs the faults that it injects. Only the nodes' alarms are news.
    view.session.hosting == Hosting::Attached
        || (!finding.kind.is_about_writes() && view.alarms.iter().any(|alarm| members.contains(&alarm.about)))
}
