//! What one view shows of each incident: whether it is present, since when, and in which words.

use std::collections::BTreeSet;

use super::links::Pair;
use crate::diagnosis::diagnose::{Diagnosis, is_in_doubt};
use crate::diagnosis::evidence::Evidence;
use crate::diagnosis::finding::{Finding, Severity, Subject};
use crate::diagnosis::kind::{Course, Kind, Role, Trait};
use crate::diagnosis::reasons::reason::NodeProblem;
use crate::diagnosis::reasons::watch_time::PEER_REPORT_TIMEOUT;
use crate::diagnosis::text::reason::describe_problems;
use crate::model::timing::SECOND_LOOK;
use crate::model::topology::Presence;
use crate::model::topology::links::PROBED_WITHIN;
use crate::model::topology::report_age;
use crate::model::{AlarmKind, Bound, ClusterEventKind, ConnectFailure, Feature, Hosting, NodeView, RunState};
use crate::util::time::{ClusterDuration, ClusterTime};

/// The longest time to connect again, with the time that two readings of counters take.
const SETTLE_TIME: ClusterDuration = ClusterDuration::from_secs(8);

/// What identifies an incident. A member has one for all its run states, under `Unreachable`, and one
/// for all the ways of losing the leader, under `Silent`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub subject: Subject,
    pub kind: Kind,
}

#[derive(Debug)]
pub(super) struct Sign {
    pub key: Key,
    pub kind: Kind,
    /// The event that begins the incident.
    pub event: ClusterEventKind,
    pub began: ClusterTime,
    pub bound: Bound,
    /// How long it must have lasted to get a line, or `None` if it can only keep an incident open.
    pub wait: Option<ClusterDuration>,
    /// Whether another fault of the same member can look like this.
    pub may_be_symptom: bool,
    /// The broken links that it stands for. The incident lasts until they work.
    pub links: BTreeSet<Pair>,
}

impl Sign {
    fn new(subject: Subject, kind: Kind, text: String, began: ClusterTime) -> Self {
        let node = subject.members().first().copied();
        let event = ClusterEventKind::Finding { node, kind: kind.name().to_owned(), text, ending: None };
        let may_be_symptom = matches!(kind.row().role, Role::Symptom | Role::SideEffect)
            || kind.is(Trait::Partition)
            || kind.is(Trait::Timed)
            || kind == Kind::DiskStuck;
        let wait = Some(ClusterDuration::ZERO);
        Self {
            key: Key { subject, kind },
            kind,
            event,
            began,
            bound: Bound::Exact,
            wait,
            may_be_symptom,
            links: BTreeSet::new(),
        }
    }

    /// Returns the event that begins the incident. It says so if its time is not the true beginning.
    pub(super) fn first_line(&self) -> ClusterEventKind {
        let mut event = self.event.clone();
        if self.bound == Bound::AtLeast
            && let ClusterEventKind::Finding { text, .. } = &mut event
        {
            text.push_str("; it may have begun earlier");
        }
        event
    }

    /// Nothing was seen of the member's absence, so it can have begun right after the last report.
    pub(super) fn of_unseen_restart(key: Key, reported_at: ClusterTime) -> Self {
        Self { bound: Bound::AtMost, ..Self::new(key.subject, Kind::Down, String::new(), reported_at) }
    }

    fn of_run_state(node: &NodeView, run_state: RunState, began: ClusterTime) -> Option<Self> {
        let sign = Self::new(Subject::Member(node.id), Kind::Unreachable, String::new(), began);
        Some(Self {
            kind: run_state.incident()?,
            event: ClusterEventKind::RunState { node: node.id, run_state },
            ..sign
        })
    }
}

impl Evidence<'_> {
    pub(super) fn is_attached(&self) -> bool {
        self.view.session.hosting == Hosting::Attached
    }

    /// Returns how long a report may be missing without that being news.
    pub(super) fn silence_limit(&self) -> ClusterDuration {
        self.to_cluster(self.stale_after).max(self.max_election_timeout)
    }

    /// Returns for how long connections and counters may lag behind a member's return.
    pub(super) fn settle_time(&self) -> ClusterDuration {
        SETTLE_TIME.max(2 * self.max_election_timeout)
    }

    /// Whether a member has just said itself that it runs.
    pub(super) fn is_in_sight(&self, node: &NodeView) -> bool {
        let is_recent = report_age(node) < self.stale_after || self.view.stopped;
        node.is_running() && self.is_reporting(node) && is_recent
    }

    /// Whether the peers of a member have heard from it since this console last did, and still do.
    fn is_vouched_for(&self, node: &NodeView) -> bool {
        let is_up = self.presence(node) == Presence::Up;
        if self.view.lacks(Feature::Probes) {
            return self.is_known() && is_up;
        }
        let Some(heard) = self.last_heard(node.id) else { return false };
        let is_later = node.role.is_none() || heard + self.max_election_timeout / 2 < self.to_cluster(report_age(node));
        // Without the leader's word, only the probes tell.
        let limit = if self.leader().is_some() { self.max_election_timeout } else { PROBED_WITHIN };
        self.is_known() && is_later && heard < limit
    }

    /// Whether the absence of a sign shows that an incident is over.
    pub(super) fn shows_end_of(&self, key: &Key) -> bool {
        let is_seen = |node: &NodeView| match key.kind {
            Kind::Unreachable if !self.is_attached() && node.run_state == RunState::Starting => true,
            Kind::Unreachable => self.is_in_sight(node) || self.is_vouched_for(node),
            Kind::Silent => (self.is_in_sight(node) || self.is_vouched_for(node)) && self.commit_source().is_some(),
            _ => self.is_in_sight(node) || (node.indirect().is_out_of_reach && self.is_vouched_for(node)),
        };
        let members = key.subject.members();
        let are_seen = members.iter().all(|member| self.view.node(*member).is_none_or(is_seen));
        match key.kind {
            Kind::Unreachable | Kind::OnlyHere | Kind::WritesUnknown => are_seen,
            kind if kind.is_about_writes() => self.verdict().is_healthy(),
            kind => are_seen && self.is_known() && (kind.row().role != Role::Symptom || self.commit_source().is_some()),
        }
    }

    /// Returns the sign of a member that does not report. `last_contact_at` is its last sign of life.
    pub(super) fn absence(&self, node: &NodeView, last_contact_at: ClusterTime) -> Option<Sign> {
        if node.run_state.incident().is_some_and(|kind| kind != Kind::Unreachable) {
            return Sign::of_run_state(node, node.run_state.clone(), self.view.now);
        }
        let is_first_contact = node.role.is_none() && node.run_state.incident().is_none();
        let is_starting = node.run_state == RunState::Starting && !self.is_attached();
        if self.is_in_sight(node) || is_first_contact || is_starting || node.indirect().is_out_of_reach {
            return None;
        }
        // The message of a timeout says how long ago the silence began, but the line is dated then.
        let is_timeout =
            matches!(node.failure(), Some(ConnectFailure::Timeout | ConnectFailure::NoAnswer | ConnectFailure::Other));
        let reason = match &node.run_state {
            RunState::Unreachable { reason, .. } if !is_timeout || node.native.is_none() => reason.clone(),
            _ => "it has stopped reporting".into(),
        };
        if self.is_vouched_for(node) {
            let text = format!("this console cannot reach {}, but its peers do: {reason}", node.id);
            let sign = Sign::new(Subject::Member(node.id), Kind::OnlyHere, text, self.reported_at(node));
            // A member that has answered before may only be waiting for the console to connect again.
            return Some(Sign {
                wait: Some(if node.role.is_some() { self.settle_time() } else { ClusterDuration::ZERO }),
                ..sign
            });
        }

        // Silence is the member's only if others report meanwhile. A refusal comes from its host.
        let has_leader = self.leader().is_some_and(|leader| self.is_in_sight(leader));
        let is_missed = self.is_known() && (has_leader || self.presence(node) != Presence::Up);
        if node.failure() == Some(ConnectFailure::Route)
            || !(is_missed || node.failure() == Some(ConnectFailure::Refused))
        {
            return None;
        }
        let wait = match node.failure() {
            // The finding says what the member has answered.
            Some(ConnectFailure::Reported(_)) => None,
            _ if self.may_be_vouched_for(node) => Some(self.to_cluster(PEER_REPORT_TIMEOUT)),
            _ if node.role.is_none() => Some(ClusterDuration::ZERO),
            None | Some(ConnectFailure::Timeout) if !has_leader => Some(self.silence_limit().max(PROBED_WITHIN)),
            _ => Some(self.silence_limit()),
        };
        let run_state = RunState::Unreachable { since: self.view.real_now, reason };
        Some(Sign { wait, ..Sign::of_run_state(node, run_state, last_contact_at)? })
    }

    /// Whether the peers of a member that this console misses may yet say that they reach it.
    pub(super) fn may_be_vouched_for(&self, node: &NodeView) -> bool {
        // The first readings of polled members come before those of their links.
        let is_unread = node.role.is_none() && node.indirect().peers.is_none();
        let is_early = self.view.nodes.iter().any(|peer| peer.is_running() && peer.is_warming_up());
        self.awaits_peers(node) || (self.view.lacks(Feature::Streaming) && is_unread && is_early)
    }

    /// Returns the sign of a member that reports, but is out of touch with a working leader.
    pub(super) fn lost_contact(&self, node: &NodeView) -> Option<Sign> {
        let leader = self.leader().filter(|leader| leader.id != node.id)?;
        if !self.is_attached() || !self.is_in_sight(node) || !self.verdict().is_healthy() {
            return None;
        }
        let age = self.to_cluster(report_age(node));
        let has_found_leader =
            |silence| node.leader.is_some() && node.vitals.in_role_for.is_some_and(|held| held < silence);
        let silence = match self.presence(node) {
            // A process that has stopped has sent this console nothing since then either.
            Presence::Silent { lasted }
                if lasted > age + self.max_election_timeout / 2 && !has_found_leader(lasted) =>
            {
                lasted
            }
            _ => ClusterDuration::ZERO,
        };
        // Polled members count only from when they gave their leader up.
        let limit = if self.view.lacks(Feature::Streaming) && node.leader.is_none() {
            ClusterDuration::ZERO
        } else {
            self.max_election_timeout
        };
        let leaderless = node.vitals.since_leader.filter(|since| *since > limit && !self.is_copying_from_leader(node));
        let lasted = silence.max(leaderless.map_or(ClusterDuration::ZERO, |since| since + age));
        if lasted == ClusterDuration::ZERO {
            return None;
        }

        let problem = self.replication_problem(leader, node.id, None);
        let mut text = format!("{} runs, but has lost contact with the leader", node.id);
        let mut kind = Kind::Silent;
        let mut wait = Some(self.silence_limit());
        match problem {
            Some(problem) if matches!(problem.kind(), Kind::LinkDown | Kind::Isolated) => {
                kind = problem.kind();
                text = describe_problems(&[(node.id, problem)]);
            }
            // A finding or the injection of a fault says why.
            Some(NodeProblem::Excluded { kind: AlarmKind::Address, .. }) => wait = None,
            Some(problem) if problem.kind().row().role == Role::Fault => return None,
            Some(NodeProblem::Reported(cause)) if cause.can_disable() => return None,
            _ => {}
        }
        let key = Key { subject: Subject::Member(node.id), kind: Kind::Silent };
        let sign = Sign::new(key.subject.clone(), kind, text, self.view.now.saturating_sub(lasted));
        let bound = if self.view.lacks(Feature::Streaming) { Bound::AtLeast } else { Bound::Exact };
        Some(Sign { key, bound, wait, links: self.broken_pairs(node.id), ..sign })
    }

    /// Returns a sign for each finding that the signs of members do not stand for.
    pub(super) fn signs_of(&self, found: &[Finding]) -> Vec<Sign> {
        // The verdict on writes explains the problems that it names, but those are incidents too.
        let certain = found.iter().filter(|finding| !is_in_doubt(finding, self.view)).cloned();
        let (of_writes, others): (Vec<_>, Vec<_>) = certain.partition(|finding| finding.kind.is_about_writes());
        let mut listed = Vec::new();
        for part in [of_writes, others].into_iter().filter(|part| !part.is_empty()) {
            listed.extend(Diagnosis::of(self, part).lasting(self.view).findings);
        }

        let mut signs = Vec::new();
        for finding in found.iter().filter(|finding| self.is_own_incident(finding)) {
            let is_listed =
                listed.iter().any(|it| it.kind == finding.kind && it.subjects.contains(&finding.subjects[0]));
            let mut sign = self.sign_of(finding);
            if !is_listed || !(self.is_known() || finding.subjects == [Subject::Cluster]) {
                sign.wait = None;
            }
            signs.push(sign);
        }
        signs
    }

    fn sign_of(&self, finding: &Finding) -> Sign {
        let now = self.view.now;
        let mut sign = Sign::new(finding.subjects[0].clone(), finding.kind, finding.to_string(), now);
        if finding.kind.row().course == Course::Measured {
            sign.bound = Bound::About;
        }
        // Every election makes followers look as if they were catching up, and a symptom can show before its fault.
        if matches!(finding.kind, Kind::CatchingUp | Kind::NotServing | Kind::NoData) {
            sign.wait = Some(SECOND_LOOK);
        }
        // Founders that start at about the same time wait for each other.
        let is_meeting = |kind: &AlarmKind| matches!(kind, AlarmKind::Meeting { .. });
        if finding.has_alarm(is_meeting) {
            sign.wait = Some(self.settle_time());
        }
        // A firewall that drops one direction looks like a wrong address.
        sign.may_be_symptom |= finding.has_alarm(|kind| *kind == AlarmKind::Address);
        match sign.key.subject {
            // Both directions are one incident.
            Subject::Link { from, to } if finding.kind == Kind::LinkDown => {
                sign.key.subject = Subject::Link { from: from.min(to), to: from.max(to) };
                let began = now.saturating_sub(self.closed_for(from, to).unwrap_or_default());
                let links = BTreeSet::from([Pair::of(from, to)]);
                Sign {
                    bound: Bound::About,
                    links,
                    ..Sign::new(sign.key.subject, sign.kind, finding.to_string(), began)
                }
            }
            // The line is dated at the beginning, so it does not say how long that is ago.
            Subject::Cluster if finding.kind.is_about_writes() => {
                let verdict = self.verdict();
                let text = finding.text.replacen(&verdict.to_string(), verdict.name(), 1);
                let lasted = verdict.waited().or_else(|| self.newest_report_age.map(|age| self.to_cluster(age)));
                let sign = Sign::new(Subject::Cluster, sign.kind, text, now.saturating_sub(lasted.unwrap_or_default()));
                let wait = match sign.kind {
                    Kind::WritesUnknown => Some(2 * self.silence_limit()),
                    // The leader's first report may not have arrived yet.
                    Kind::WritesSlow if self.is_before_sight(now) => None,
                    _ if finding.has_alarm(is_meeting) => Some(self.settle_time()),
                    _ => Some(ClusterDuration::ZERO),
                };
                Sign { wait, ..sign }
            }
            _ => sign,
        }
    }

    /// Whether a finding is an incident of its own. It is not if other events say the same.
    fn is_own_incident(&self, finding: &Finding) -> bool {
        let members = finding.members();
        let kind = finding.kind;
        if matches!(finding.subjects[0], Subject::Member(_)) && (kind.is(Trait::RunState) || kind == Kind::OnlyHere) {
            return members.iter().filter_map(|id| self.view.node(*id)).any(|node| node.indirect().is_out_of_reach);
        }
        let is_lost_contact = matches!(kind, Kind::Silent | Kind::Isolated | Kind::NoLeader | Kind::StaleLeader);
        let has_other_event = matches!(kind, Kind::Safety | Kind::LinkFault | Kind::Quarantined);
        if finding.severity == Severity::Note || is_lost_contact || has_other_event {
            return false;
        }
        // In its own cluster, the console logs the faults that it injects. Only the nodes' alarms are news.
        self.is_attached() || (!kind.is_about_writes() && self.view.alarms.iter().any(|it| members.contains(&it.about)))
    }
}
