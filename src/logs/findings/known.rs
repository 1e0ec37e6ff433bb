//! Quotes the lines of known faults, fatal errors and deaths, and says what the logs show about their end.

use std::collections::BTreeMap;

use super::peers::is_about_a_peer;
use super::{Finding, Sources, Standing, Weight};
use crate::diagnosis::Kind;
use crate::logs::bursts::{QUIET, RETRY, Span, joined};
use crate::logs::complaints::Topic;
use crate::logs::downtime::{Downtime, Reason, SETTLING};
use crate::logs::entry::Level;
use crate::logs::event::{self, Id, SECOND, between};
use crate::logs::faults::Meaning;
use crate::logs::groups::Group;

/// Healthy servers log a few short delays.
const DELAYS_MIN: u64 = 10;
const DELAY_MIN: i64 = SECOND / 2;

const PAST_STEP: &str = "find out what happened to {node} at that time";

/// The lines of one or more members that match one pattern.
#[derive(Default)]
struct Lines<'a> {
    groups: Vec<&'a Group>,
    spans: Vec<Span>,
}

impl<'a> Sources<'a> {
    /// Leaves out what the `last_words` of a member say already.
    pub(super) fn known_faults(&self, last_words: &BTreeMap<Id, Finding>) -> Vec<Finding> {
        let mut by_writer: BTreeMap<_, Lines<'a>> = BTreeMap::new();
        for &group in self.groups {
            let Some(writer) = group.place.member else { continue };
            let is_said = last_words.get(&writer).is_some_and(|words| {
                self.endings[&writer].has(group) && group.kind().is_none_or(|kind| kind.name() == words.kind)
            });
            let spans = self.telling_spans(group, writer);
            if let Some(spans) = spans.filter(|spans| !is_said && spans.is_empty() == group.bursts.is_empty()) {
                let lines = by_writer.entry((group.meaning, writer)).or_default();
                lines.groups.push(group);
                lines.spans.extend(spans);
            }
        }

        let mut alike: BTreeMap<_, Lines<'a>> = BTreeMap::new();
        for ((meaning, writer), mut lines) in by_writer {
            let standing = self.standing(&lines.groups, writer, &joined(lines.spans.clone(), QUIET));
            let count: u64 = lines.groups.iter().map(|group| group.count).sum();
            let is_trifle = match lines.groups[0].kind() {
                Some(Kind::SlowRequests | Kind::Late) if count < DELAYS_MIN => {
                    lines.groups.iter().all(|group| group.longest < DELAY_MIN)
                }
                // Any election and any restart causes these.
                Some(Kind::NoLeader | Kind::Clock) => {
                    standing.is_over() || (standing != Standing::Lasts && self.follow_starts(writer, &lines.spans))
                }
                _ => false,
            };
            if !is_trifle {
                // Lines without a pattern need not be alike.
                let shared = alike.entry((meaning, standing, meaning.fault().is_none().then_some(writer))).or_default();
                shared.groups.append(&mut lines.groups);
                shared.spans.append(&mut lines.spans);
            }
        }
        alike.into_iter().filter_map(|((_, standing, _), lines)| self.of_lines(standing, lines)).collect()
    }

    /// Whether all of these are times at which a member had just started.
    fn follow_starts(&self, member: Id, spans: &[Span]) -> bool {
        let starts = self.timelines.starts(member);
        let follows_a_start =
            |span: &Span| starts.iter().any(|start| *start <= span.from && span.to < start + SETTLING);
        !spans.is_empty() && spans.iter().all(follows_a_start)
    }

    /// Returns when a group was logged, except where it only accompanied a start, a downtime or an election.
    fn telling_spans(&self, group: &Group, writer: Id) -> Option<Vec<Span>> {
        let spans = group.spans().filter(|span| span.to >= self.since);
        Some(match (group.meaning, group.kind()) {
            _ if is_about_a_peer(group) => return None,
            (Meaning::Cause(_), _) => group.spans().collect(),
            (_, Some(Kind::SlowDisk)) => spans.collect(),
            // One member's absence does not explain why the rest still have no leader.
            (_, Some(Kind::NoLeader)) => spans.flat_map(|span| self.noise.outside_past(span)).collect(),
            (_, Some(_)) => spans.flat_map(|span| self.noise.outside(span)).collect(),
            _ if group.level == Level::Fatal => spans.collect(),
            // Servers also exit with a signal or an error code at the end of a shutdown.
            _ if group.topic == Topic::Death => spans.filter(|span| self.death_at(writer, span.to).is_some()).collect(),
            _ => return None,
        })
    }

    /// Returns the unplanned stop in which, or just before which, a member logged something.
    fn death_at(&self, member: Id, at: i64) -> Option<&Downtime> {
        let mut deaths =
            self.timelines.of_member(member).filter(|it| !matches!(it.reason, Reason::Shutdown | Reason::Unreachable));
        deaths.find(|it| it.span().widened(RETRY, 0).contains(at))
    }

    /// Decides what the logs show about a fault, which `groups` of one member state.
    fn standing(&self, groups: &[&Group], member: Id, episodes: &[Span]) -> Standing {
        let kind = groups[0].kind();
        let ending = &self.endings[&member];
        let is_of_latest_run = groups.iter().any(|group| ending.has(group));
        let Some(&last) = episodes.last() else {
            return if is_of_latest_run { Standing::Unknown } else { Standing::Ceased };
        };
        let is_alarm = matches!(kind, Some(Kind::NoSpace | Kind::Diverged));
        if is_alarm && let Some(standing) = self.standing_of_alarm(kind == Some(Kind::NoSpace), last) {
            return standing;
        }

        // A start ends nothing while the member keeps being restarted.
        let is_looping = self.restarts(member).is_some_and(|restarts| !self.has_ceased(member, &restarts));
        if is_looping && self.death_at(member, last.to).is_some() {
            return Standing::Unknown;
        }
        if !is_alarm && self.has_recovered(groups[0], member, last) {
            return Standing::Ended;
        }
        if groups.iter().any(|group| self.repetition(group).is_some()) {
            return Standing::Lasts;
        }

        // The member has stopped since, and its latest attempt to start does not say this.
        let stop = self.timelines.open(member).filter(|it| it.reason != Reason::Unreachable);
        let is_superseded = !is_of_latest_run && (ending.error.is_some() || stop.is_some_and(|it| it.was_launched));
        let has_died_later = self.timelines.has_died(member) && stop.is_some_and(|it| it.from > last.to + RETRY);
        // A server may give up on its storage with one line. Only if it retried does silence suggest success.
        let is_storage = matches!(
            kind,
            Some(Kind::DiskFull | Kind::LogError | Kind::DiskAlarm | Kind::MissingData | Kind::StorageLimit)
        );
        let is_final = is_storage && last.to < last.from + 2 * SECOND;
        if is_superseded || has_died_later || (self.has_ceased(member, episodes) && !is_final) {
            return Standing::Ceased;
        }
        Standing::Unknown
    }

    /// etcd's alarms outlast restarts. The releases that log an alarm when it is raised also log its end.
    fn standing_of_alarm(&self, is_about_space: bool, last: Span) -> Option<Standing> {
        let alarm = if is_about_space { "NOSPACE" } else { "CORRUPT" };
        let last_logged = |change: &str| {
            let lines = self.groups.iter().filter(|it| it.quote.starts_with(change) && it.quote.contains(alarm));
            lines.filter_map(|group| group.latest.at()).max()
        };
        let disarmed = last_logged("alarm disarmed");
        if disarmed >= Some(last.to) {
            return Some(Standing::Ended);
        }
        (last_logged("alarm raised") > disarmed).then_some(Standing::Lasts)
    }

    /// Whether a line shows that a member's complaint no longer holds.
    fn has_recovered(&self, group: &Group, member: Id, last: Span) -> bool {
        match group.kind() {
            // A request that was waiting may fail just after the leader was found.
            Some(Kind::NoLeader) => self.timelines.leader_after(member, last.to - SECOND).is_some(),
            _ if matches!(group.meaning, Meaning::Symptom(_)) || group.topic == Topic::Forced => false,
            kind => {
                let is_up = self.timelines.open(member).is_none_or(|it| it.from > last.to + QUIET);
                let has_restarted = self.timelines.start_after(member, last.to + 1).is_some();
                let is_back = self.death_at(member, last.to).is_some_and(|death| death.to.is_some());
                // Winning an election takes a write.
                let mut later = between(&self.cluster.events, last.to + SECOND, i64::MAX).iter();
                let has_written = matches!(kind, Some(Kind::DiskFull | Kind::LogError))
                    && later.any(|it| it.is(event::Kind::Leader) && it.is_by(member));
                (has_restarted && is_up) || is_back || has_written
            }
        }
    }

    fn of_lines(&self, standing: Standing, lines: Lines<'_>) -> Option<Finding> {
        // The finding gives the time of its last episode, so its quote must be from that.
        let episodes = joined(lines.spans, QUIET);
        let since = episodes.last().map_or(i64::MIN, |last| last.from);
        let longest = |group: &Group| {
            let recent = group.bursts.iter().filter(|burst| burst.last.us >= since);
            if group.bursts.is_empty() { Some(group.longest) } else { recent.map(|burst| burst.longest).max() }
        };
        let quoted = *lines.groups.iter().max_by_key(|group| (longest(group), group.latest.order()))?;
        let fault = quoted.meaning.fault();
        let weight = match quoted.kind() {
            _ if !matches!(quoted.meaning, Meaning::Symptom(_)) => Weight::Cause,
            Some(Kind::SlowDisk | Kind::NoLeader) => Weight::Symptom,
            _ => Weight::Minor,
        };
        // A repair could do harm once the fault is gone.
        let step = match fault {
            Some(fault) if !standing.is_over() => fault.step,
            _ => PAST_STEP,
        };
        let text = self.headline(&lines.groups, quoted, standing == Standing::Lasts && quoted.count > 1);
        let kind = fault.map_or(Kind::Down, |fault| fault.kind);
        let mut finding = self.finding(kind, weight, text, step, self.cluster.writer(quoted), &lines.groups);

        let mut citation = self.cite(quoted, since);
        // Of several delays, the longest says most.
        if quoted.longest > 0 && longest(quoted) == Some(quoted.longest) {
            self.cluster.strings.get(quoted.place.file).clone_into(&mut citation.file);
            (citation.line, citation.text) = (quoted.place.line, quoted.quote.clone());
        }
        finding.evidence.push(citation);
        // The end that refuses a connection says more than the one that is refused.
        if kind == Kind::Certificate && quoted.quote.contains("remote error") {
            let reasons = lines.groups.iter().filter(|group| !group.quote.contains("remote error"));
            finding.evidence.extend(reasons.max_by_key(|group| group.count).map(|group| self.cite(group, since)));
        }
        Some(finding.during(episodes, standing))
    }
}
