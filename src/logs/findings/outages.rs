//! Describes the members that were down, or that cannot start.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::{Finding, Sources, Standing, Weight, list};
use crate::insight::Kind;
use crate::logs::bursts::{RETRY, Span};
use crate::logs::complaints::Topic;
use crate::logs::downtime::{Downtime, Reason, last_forced};
use crate::logs::entry::Level;
use crate::logs::event::{Id, SECOND};
use crate::logs::faults::Meaning;
use crate::logs::groups::Group;
use crate::logs::text::duration;
use crate::model::steps;

/// A member keeps restarting if it went down this many times in a row, each soon after the last.
const LOOP_STARTS: usize = 3;
const LOOP_WITHIN: i64 = 300 * SECOND;
pub(super) const WAS_UNREACHABLE: &str = "read the system log of {node}, and look for network faults at that time";
const FATAL: &str = "stopped with a panic or a fatal error";
const FATAL_STEP: &str = "correct what the last words of {node} name; the lines around them may say more";
const UNSEAL: &str = "unseal {node}, unless the last lines show another obstacle";

impl Sources<'_> {
    pub(super) fn downtimes(&self) -> Vec<Finding> {
        let mut alike: BTreeMap<_, Vec<&Downtime>> = BTreeMap::new();
        for downtime in self.timelines.downtimes.iter().filter(|it| it.span().to >= self.since && Self::is_fault(it)) {
            alike.entry((downtime.member, downtime.reason, downtime.to.is_some())).or_default().push(downtime);
        }
        let mut findings: Vec<_> = alike.values().filter_map(|downtimes| self.of_downtimes(downtimes)).collect();
        findings.sort_by_key(|finding| Reverse(finding.episodes.last().copied()));
        findings
    }

    /// Describes the logs that end badly although they show no stop, as when they hold only the latest start.
    pub(super) fn failed_starts(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        let mut sealed = BTreeSet::new();
        for (&member, ending) in &self.endings {
            if self.is_vault() && self.is_starting(member) && ending.error.is_none() {
                sealed.insert(self.cluster.name(member));
            }
        }
        for (&member, ending) in self.endings.iter().filter(|(member, _)| self.timelines.open(**member).is_none()) {
            let name = self.cluster.name(member);
            let words = ending.words(None);
            let is_fatal = ending.error.is_some_and(|error| error.level == Level::Fatal);
            let has_error = words.iter().any(|it| it.level == Level::Error) && self.is_starting(member);
            let (kind, text) = if is_fatal {
                (Kind::Down, format!("{name} {FATAL}"))
            } else if sealed.contains(name) {
                (Kind::Sealed, format!("{name} has started, and has logged no unseal"))
            } else if ending.attempts > 1 {
                (Kind::Down, format!("{name} {}", ending.retries()))
            } else if has_error || ending.error.is_some() {
                (Kind::Unhealthy, format!("the log of {name} ends with an error"))
            } else {
                continue;
            };
            // A fatal error with a time is a downtime, and a known error has a finding of its own.
            let is_named = kind == Kind::Unhealthy && words.first().is_some_and(|it| it.kind().is_some());
            if is_named || (is_fatal && self.timelines.of_member(member).next().is_some()) {
                continue;
            }
            let step = if kind == Kind::Sealed {
                steps::for_node(UNSEAL, list(&sealed))
            } else {
                steps::for_node(FATAL_STEP, name)
            };
            let finding = Finding::new(kind, Weight::Down, text, step, &[name].into());
            let end = Vec::from_iter(self.timelines.last_line(member).map(Span::at));
            let standing = if kind == Kind::Down { Standing::Lasts } else { Standing::Unknown };
            findings.push(self.with_last_words(finding, &words).during(end, standing));
        }
        findings
    }

    /// Whether a member's log has a banner, and no start of Raft.
    fn is_starting(&self, member: Id) -> bool {
        self.endings[&member].attempts > 0 && self.timelines.starts(member).is_empty()
    }

    fn is_vault(&self) -> bool {
        self.groups.iter().any(|group| group.is_banner_of("Vault") || group.is_banner_of("OpenBao"))
    }

    fn with_last_words(&self, finding: Finding, words: &[&Group]) -> Finding {
        let evidence: Vec<_> = words.iter().map(|group| self.cite(group, i64::MAX)).collect();
        Finding { last_words: evidence.iter().map(|line| line.text.clone()).collect(), evidence, ..finding }
    }

    fn is_fault(downtime: &Downtime) -> bool {
        match downtime.reason {
            Reason::Removed => downtime.to.is_none() && downtime.was_launched,
            Reason::Shutdown => downtime.to.is_none() || downtime.was_removed,
            _ => true,
        }
    }

    /// Whether all of several members have stopped, as they do when a cluster is shut down on purpose.
    fn have_all_stopped(&self) -> bool {
        let members = &self.cluster.logged;
        members.len() > 1 && members.iter().all(|it| self.timelines.open(*it).is_some_and(|it| !it.was_launched))
    }

    /// Whether a member's log ends with an error, or in failed starts, during this downtime.
    fn has_failed(&self, downtime: &Downtime) -> bool {
        downtime.to.is_none()
            && self.endings.get(&downtime.member).is_some_and(|it| it.error.is_some() || it.attempts > 1)
    }

    /// Describes the last of a member's downtimes with one reason.
    fn of_downtimes(&self, downtimes: &[&Downtime]) -> Option<Finding> {
        let last = downtimes.last()?;
        let name = self.cluster.name(last.member);
        let mut writers: BTreeSet<&str> = last.witnesses.iter().map(|id| self.cluster.name(*id)).collect();
        let witnesses = list(&writers);
        let ending = self.endings.get(&last.member).filter(|_| last.to.is_none());
        let words = match ending {
            Some(ending) if last.reason != Reason::Unreachable || ending.error.is_some() => {
                ending.words(Some(last.from))
            }
            _ => self.gravest_during(last),
        };
        let has_exited = words.iter().any(|it| it.topic == Topic::Death);
        let (kind, mut weight, what) = match last.reason {
            Reason::Shutdown => (Kind::Down, Weight::Stopped, "was shut down".to_owned()),
            Reason::Removed => (Kind::Down, Weight::Stopped, "was removed from the cluster".to_owned()),
            Reason::Fatal => (Kind::Down, Weight::Down, FATAL.to_owned()),
            Reason::Crash if has_exited => (Kind::Down, Weight::Down, "exited or was killed".to_owned()),
            Reason::Crash => (Kind::Down, Weight::Down, "stopped without logging a shutdown".to_owned()),
            Reason::Restart => (Kind::Down, Weight::Stopped, "stopped, and its log does not show how".to_owned()),
            Reason::Silent if last.was_removed => (Kind::Unreachable, Weight::Down, "went silent".to_owned()),
            Reason::Silent if self.has_failed(last) => (Kind::Down, Weight::Down, format!("was lost by {witnesses}")),
            Reason::Silent => (
                Kind::Unreachable,
                Weight::Down,
                format!("is gone: its log ends without a shutdown, and {witnesses} lost it"),
            ),
            Reason::Unreachable => {
                (Kind::Unreachable, Weight::Unreachable, format!("could not be reached by {witnesses}"))
            }
        };
        let outcome = match (last.reason, last.to, ending) {
            _ if last.was_removed => ", and was removed from the cluster".to_owned(),
            (.., Some(ending)) if ending.attempts > 1 => format!(", and {}", ending.retries()),
            (Reason::Silent | Reason::Unreachable, ..) => String::new(),
            (_, Some(to), _) if last.is_start_known => format!(", and ran again after {}", duration(to - last.from)),
            (_, Some(_), _) => ", and started again".to_owned(),
            _ if last.was_launched && !last.is_running => ", and stopped again after its next start".to_owned(),
            _ if last.was_launched => ", and has started again, but these logs do not show that it rejoined".to_owned(),
            _ => ", and these logs show no return".to_owned(),
        };
        if last.reason != Reason::Unreachable {
            writers.insert(name);
        }
        if self.has_failed(last) {
            weight = Weight::Down;
        } else if last.reason == Reason::Shutdown && self.have_all_stopped() {
            weight = Weight::Remark;
        }
        let episodes: Vec<_> = downtimes.iter().map(|it| self.episode(it)).collect();
        let complaints = self.complaints_about(last);
        // A log of warnings ends with the last complaint, even if the member is back.
        let is_missed = complaints.iter().any(|group| {
            let witness = group.place.member.and_then(|member| self.timelines.lives.get(&member));
            witness.is_some_and(|life| life.logs_information) && self.repetition(group).is_some()
        });
        let standing = match last.to {
            None if last.reason == Reason::Unreachable && !is_missed => Standing::Unknown,
            None => Standing::Lasts,
            Some(_) if self.goes_on(&episodes) => Standing::Unknown,
            Some(_) if last.is_end_known => Standing::Ended,
            Some(_) => Standing::Ceased,
        };
        let finding = Finding::new(kind, weight, format!("{name} {what}{outcome}"), self.shared_step(last), &writers);
        let mut finding = self.with_last_words(finding, &words);
        if let Some(latest) = complaints.iter().max_by_key(|it| it.latest.at())
            && words.is_empty()
        {
            finding.evidence.push(self.cite(latest, last.from));
        }
        Some(finding.during(episodes, standing))
    }

    /// Returns the fatal errors, stated faults and reports of death whose latest line is from a downtime.
    fn gravest_during(&self, downtime: &Downtime) -> Vec<&Group> {
        let mut words = Vec::new();
        for group in self.groups.iter().copied().filter(|it| it.place.member == Some(downtime.member)) {
            let is_cause = matches!(group.meaning, Meaning::Cause(_)) && group.topic != Topic::Forced;
            let is_grave = is_cause || group.level == Level::Fatal || group.topic == Topic::Death;
            let is_during = group.latest.at().is_some_and(|at| downtime.span().widened(RETRY, 0).contains(at));
            if is_grave && is_during && downtime.reason != Reason::Unreachable {
                words.push(group);
            }
        }
        words.truncate(1);
        words
    }

    /// Returns the known complaints of peers whose latest line is about a downtime.
    fn complaints_about(&self, downtime: &Downtime) -> Vec<&Group> {
        let name = self.cluster.name(downtime.member);
        let about = self.groups.iter().copied().filter(|it| it.kind().is_some() && it.peer.as_deref() == Some(name));
        about.filter(|it| it.latest.at().is_some_and(|at| downtime.span().contains(at))).collect()
    }

    /// What repeats is also absent between two rounds, so the end of the last one shows nothing.
    pub(super) fn goes_on(&self, episodes: &[Span]) -> bool {
        episodes.len() >= LOOP_STARTS && !self.has_ceased(episodes)
    }

    pub(super) fn keeps_dying(&self, member: Id) -> bool {
        let deaths = self.timelines.of_member(member).filter(|it| !it.reason.is_planned());
        self.goes_on(&deaths.map(|it| self.episode(it)).collect::<Vec<_>>())
    }

    fn episode(&self, downtime: &Downtime) -> Span {
        Span { from: downtime.dated_start(), to: downtime.to.unwrap_or_else(|| self.timelines.end.max(downtime.from)) }
    }

    /// Members that are down for the same reason share one step.
    fn shared_step(&self, downtime: &Downtime) -> String {
        let step = self.step_for(downtime);
        let mut names = BTreeSet::from([self.cluster.name(downtime.member)]);
        if downtime.to.is_none()
            && !self.has_failed(downtime)
            && (downtime.reason == Reason::Silent || downtime.is_running)
        {
            let others = self.timelines.downtimes.iter().filter(|it| {
                it.to.is_none()
                    && it.reason == downtime.reason
                    && it.is_running == downtime.is_running
                    && !self.has_failed(it)
            });
            names.extend(others.map(|it| self.cluster.name(it.member)));
        }
        steps::for_node(step, list(&names))
    }

    fn step_for(&self, downtime: &Downtime) -> &'static str {
        let has_started = self.timelines.start_after(downtime.member, downtime.from).is_some();
        match (downtime.reason, downtime.to) {
            _ if downtime.was_removed => "if the removal of {node} was not planned, find out who made it",
            (_, Some(_)) if !self.cluster.logged.contains(&downtime.member) => {
                "add the log of {node}, which shows the cause"
            }
            (Reason::Unreachable, Some(_)) => WAS_UNREACHABLE,
            (Reason::Fatal, _) => FATAL_STEP,
            (_, Some(_)) => "find out in the system log of {node} why it stopped",
            _ if self.has_failed(downtime) => FATAL_STEP,
            // Members that were left out could form a second cluster.
            _ if !downtime.was_launched && last_forced(self.groups) > Some(downtime.from) => {
                "before you start {node}, check the forced membership: a member that was left out must not run with its old data"
            }
            (Reason::Unreachable, None) => steps::UNREACHABLE,
            _ if downtime.is_running && self.is_vault() && !has_started => UNSEAL,
            _ if downtime.was_launched => "read what {node} logged after the latest start",
            (Reason::Shutdown | Reason::Removed, None) if self.is_vault() => {
                "start and unseal {node}, unless that is done or it should stay down"
            }
            (Reason::Shutdown | Reason::Removed, None) => {
                "start {node}, unless that is done or it should stay down. If the shutdown was not planned, find out what sent the signal"
            }
            (Reason::Crash, None) => "find out from its last words and its system log why {node} stopped, and start it",
            _ => {
                "check on {node}: look for a hang, an OOM kill, a failed liveness probe or a reboot, and start any server that is not running"
            }
        }
    }

    /// A crash loop or a failing liveness probe stops one member again and again, unlike a rolling restart.
    pub(super) fn restart_loops(&self) -> Vec<Finding> {
        let mut loops: BTreeMap<Id, &[Downtime]> = BTreeMap::new();
        for row in self.timelines.downtimes.chunk_by(|one, next| {
            one.member == next.member && one.reason == next.reason && next.from < one.from + LOOP_WITHIN
        }) {
            if row.len() >= LOOP_STARTS && row[0].reason != Reason::Unreachable {
                loops.insert(row[0].member, row);
            }
        }
        let mut findings = Vec::new();
        for (member, row) in loops {
            let name = self.cluster.name(member);
            let text = format!("{name} stopped {} times in a row", row.len());
            let step = format!(
                "unless that was planned, read the last lines before each start of {name}, and look for OOM kills and failed liveness probes"
            );
            let episodes: Vec<_> = row.iter().map(|it| self.episode(it)).collect();
            let standing = if self.goes_on(&episodes) { Standing::Unknown } else { Standing::Ceased };
            let whole = Span { from: episodes[0].from, to: episodes[row.len() - 1].to };
            findings.push(
                Finding::new(Kind::Restarts, Weight::Symptom, text, step, &[name].into()).during(vec![whole], standing),
            );
        }
        findings
    }
}
