//! Finds the messages that the logs end with and that no pattern names: those that still repeat, and
//! errors of the last minute.

use std::collections::{BTreeMap, BTreeSet};

use super::{Finding, Sources, Standing, Weight};
use crate::diagnosis::Kind;
use crate::logs::bursts::{Burst, QUIET, REPEATING, RETRY, Span, last_series};
use crate::logs::complaints::Topic;
use crate::logs::entry::Level;
use crate::logs::faults::{Meaning, accompanies_restarts};
use crate::logs::groups::Group;

/// Healthy servers log no message this often while one of them starts.
const FLOOD: u64 = 20;
const QUOTES_MAX: usize = 3;

const NO_ADVICE: &str = "start with what {node} logged; there is no advice for it here";

/// Who has logged what. Messages with the same subject share a finding.
#[derive(PartialEq)]
struct Subject<'a> {
    writers: BTreeSet<&'a str>,
    headline: String,
    weight: Weight,
}

impl Sources<'_> {
    /// Returns the lines with which a message still repeats when its member's log ends.
    pub(super) fn repetition(&self, group: &Group) -> Option<Burst> {
        let series = last_series(self.bursts_before_stop(group).filter(|it| !self.is_noise(group, it)))?;
        let member = group.place.member?;
        // What each failed start logs is among its last words.
        let is_retried = self.endings.get(&member).is_some_and(|ending| series.count <= ending.attempts);
        let is_of_earlier_process = self.timelines.is_superseded(member, series.last.us);
        if self.timelines.has_died(member) || is_retried || is_of_earlier_process || !series.repeats() {
            return None;
        }
        // Logs are collected one after the other, so those of the other members may go on a little longer.
        let own_end = self.timelines.planned_stop(member).or_else(|| self.timelines.last_line(member))?;
        let is_current = own_end - series.last.us <= REPEATING + 2 * series.pause()
            && self.logged_after(member, series.last.us) <= QUIET.max(2 * series.pause());
        is_current.then_some(series)
    }

    /// Whether lines only accompany a disturbance that is over. A flood of an unknown message does not.
    fn is_noise(&self, group: &Group, burst: &Burst) -> bool {
        let is_flood = burst.count >= FLOOD && burst.last.us >= burst.first.us + REPEATING;
        let is_known = group.kind().is_some() || accompanies_restarts(&group.quote);
        (is_known || !is_flood) && self.noise.outside_past(Span::at(burst.last.us)).is_empty()
    }

    /// Only an error that repeats is a finding. The rest is quoted without a verdict.
    /// While something else `is_wrong`, single errors and information are mostly its effects.
    pub(super) fn lasting_messages(&self, is_wrong: bool) -> Vec<Finding> {
        let mut alike: BTreeMap<u64, Vec<(&Group, Burst)>> = BTreeMap::new();
        for group in self.groups.iter().filter(|it| matches!(it.meaning, Meaning::Unknown | Meaning::Relayed)) {
            if let Some(series) = self.worth_quoting(group, is_wrong) {
                alike.entry(group.template).or_default().push((group, series));
            }
        }
        let mut messages = Vec::new();
        for all in alike.values() {
            let Some((group, series)) = all.iter().max_by_key(|(_, series)| series.count) else { continue };
            let groups: Vec<&Group> = all.iter().map(|(group, _)| *group).collect();
            let repeats = self.repetition(group).is_some();
            let weight = weight(group, repeats);
            let writers = groups.iter().map(|group| self.cluster.writer(group)).collect();
            let subject = Subject { writers, headline: self.headline(&groups, group, repeats), weight };

            let name = self.cluster.writer(group);
            let mut finding = self.finding(Kind::Unhealthy, weight, subject.headline.clone(), NO_ADVICE, name, &groups);
            finding.evidence.push(self.cite(group, series.first.us));
            let standing = if weight == Weight::Unknown { Standing::Lasts } else { Standing::Unknown };
            messages.push((series.first.us, group.place.line, subject, finding.during(vec![series.span()], standing)));
        }
        messages.sort_by_key(|(began, line, ..)| (*began, *line));

        // One fault often causes several messages.
        let mut findings: Vec<(Subject<'_>, Finding)> = Vec::new();
        for (began, _, subject, message) in messages {
            match findings.iter_mut().rfind(|(other, it)| *other == subject && it.began() + RETRY >= began) {
                Some((_, known)) if known.evidence.len() < QUOTES_MAX => known.evidence.extend(message.evidence),
                _ => findings.push((subject, message)),
            }
        }
        findings.into_iter().map(|(_, finding)| finding).collect()
    }

    fn worth_quoting(&self, group: &Group, is_wrong: bool) -> Option<Burst> {
        let last = *self.bursts_before_stop(group).next_back()?;
        if !matches!(group.topic, Topic::Problem | Topic::Note) || group.is_by_supervisor || group.count == 0 {
            return None;
        }
        let is_usual = accompanies_restarts(&group.quote);
        let end = Span::at(last.last.us);
        let is_disturbed = self.noise.outside(end).is_empty();
        if self.is_noise(group, &last) || (is_usual && is_disturbed) {
            return None;
        }
        let Some(series) = self.repetition(group) else {
            let is_recent = self.logged_after(group.place.member?, end.to) <= QUIET;
            let is_odd = group.level == Level::Error || (group.is_printed && last.count > 1);
            return (is_odd && is_recent && !is_usual && !is_disturbed && !is_wrong).then_some(last);
        };
        if group.topic == Topic::Problem {
            return Some(series);
        }
        // Healthy servers repeat some information all the time, so only what is new and frequent counts.
        let is_new = group.bursts.front()?.first.us == series.first.us
            && self.timelines.logged_before(group.place.member?, series.first.us) >= QUIET;
        (is_new && series.pause() < RETRY && !is_wrong).then_some(series)
    }
}

fn weight(group: &Group, repeats: bool) -> Weight {
    let is_own_error = group.level <= Level::Error && group.meaning != Meaning::Relayed;
    if is_own_error && repeats && !accompanies_restarts(&group.quote) {
        Weight::Unknown
    } else if group.topic == Topic::Problem || group.is_printed {
        Weight::Remark
    } else {
        Weight::Aside
    }
}
