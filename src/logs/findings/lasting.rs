//! Finds the messages that the logs end with and that no pattern names: those that still repeat, and
//! errors of the last minute.

use std::collections::{BTreeMap, BTreeSet};

use super::{Finding, Sources, Standing, Weight, list};
use crate::insight::Kind;
use crate::logs::bursts::{Burst, QUIET, RETRY, Span, last_series};
use crate::logs::complaints::Topic;
use crate::logs::downtime::Downtime;
use crate::logs::entry::Level;
use crate::logs::event::SECOND;
use crate::logs::faults::{Meaning, accompanies_restarts};
use crate::logs::groups::Group;

/// A message repeats once it has been logged this often, over this much time.
const REPEATS_MIN: u64 = 3;
const LENGTH_MIN: i64 = 5 * SECOND;
/// Healthy servers log no message this often while one of them starts.
const FLOOD: u64 = 20;
const QUOTES_MAX: usize = 3;

const NO_ADVICE: &str = "start with what {node} logged; there is no advice for it here. `raft-tui why` shows whether the \
    cluster works now";

/// Who has logged what. Messages with the same subject share a finding.
#[derive(PartialEq)]
struct Subject<'a> {
    writers: BTreeSet<&'a str>,
    content: Content,
    repeats: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Content {
    Relayed,
    Error { is_usual: bool },
    Warning,
    Failure,
    Printed,
    Other,
}

impl Content {
    fn of(group: &Group) -> Self {
        match group.level {
            _ if group.meaning == Meaning::Relayed => Self::Relayed,
            Level::Fatal | Level::Error => Self::Error { is_usual: accompanies_restarts(&group.quote) },
            Level::Warning => Self::Warning,
            _ if group.topic == Topic::Problem => Self::Failure,
            _ if group.is_printed => Self::Printed,
            _ => Self::Other,
        }
    }
}

impl Sources<'_> {
    /// Returns the lines with which a message still repeats when its member's log ends.
    pub(super) fn repetition(&self, group: &Group) -> Option<Burst> {
        let series = last_series(group.bursts.iter().filter(|it| !self.is_noise(group, it)))?;
        let member = group.place.member?;
        let has_stopped = self.timelines.open(member).is_some_and(Downtime::has_stopped);
        // What each failed start logs is among its last words.
        let is_retried = self.endings.get(&member).is_some_and(|ending| series.count <= ending.attempts);
        if has_stopped || is_retried || series.count < REPEATS_MIN || series.last.us < series.first.us + LENGTH_MIN {
            return None;
        }
        // Logs are collected one after the other, so those of the other members may go on a little longer.
        let own_end = self.timelines.last_line(member).unwrap_or(series.last.us);
        let is_current = own_end - series.last.us <= LENGTH_MIN + 2 * series.pause()
            && self.timelines.logged_after(series.last.us) <= QUIET.max(2 * series.pause());
        is_current.then_some(series)
    }

    /// Whether lines only accompany a disturbance that is over. A flood of an unknown message does not.
    fn is_noise(&self, group: &Group, burst: &Burst) -> bool {
        let is_flood = burst.count >= FLOOD && burst.last.us >= burst.first.us + LENGTH_MIN;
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
            let writers = all.iter().map(|(group, _)| self.cluster.writer(group)).collect();
            let subject = Subject { writers, content: Content::of(group), repeats: self.repetition(group).is_some() };
            let finding = self.of_message(group, *series, &subject);
            messages.push((series.first.us, group.place.line, subject, finding));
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

    fn of_message(&self, group: &Group, series: Burst, subject: &Subject<'_>) -> Finding {
        let verb = match (subject.repeats, subject.writers.len()) {
            (false, _) => "logged",
            (true, 1) => "keeps logging",
            (true, _) => "keep logging",
        };
        let (what, weight) = match subject.content {
            Content::Relayed => ("errors from something that it calls or runs", Weight::Remark),
            Content::Error { .. } if !subject.repeats => ("an error", Weight::Remark),
            Content::Error { is_usual: false } => ("errors", Weight::Unknown),
            Content::Error { is_usual: true } => ("errors", Weight::Remark),
            Content::Warning => ("warnings", Weight::Remark),
            Content::Failure => ("failures", Weight::Remark),
            Content::Printed => ("text without a level", Weight::Remark),
            Content::Other => ("new messages", Weight::Aside),
        };
        let text = format!("{} {verb} {what}", list(&subject.writers));
        let step = NO_ADVICE.replace("{node}", self.cluster.writer(group));
        let mut finding = Finding::new(Kind::Unhealthy, weight, text, step, &subject.writers);
        finding.evidence.push(self.cite(group, series.first.us));
        finding.during(vec![series.span()], if weight == Weight::Unknown { Standing::Lasts } else { Standing::Unknown })
    }

    fn worth_quoting(&self, group: &Group, is_wrong: bool) -> Option<Burst> {
        let last = *group.bursts.back()?;
        if !matches!(group.topic, Topic::Problem | Topic::Note) || group.is_by_supervisor || group.count == 0 {
            return None;
        }
        let is_usual = accompanies_restarts(&group.quote);
        let end = Span::at(last.last.us);
        if self.is_noise(group, &last) || (is_usual && self.noise.outside(end).is_empty()) {
            return None;
        }
        let Some(series) = self.repetition(group) else {
            let is_recent = self.timelines.logged_after(end.to) <= QUIET;
            let is_odd = group.level == Level::Error || (group.is_printed && last.count > 1);
            return (is_odd && is_recent && !is_usual && !is_wrong).then_some(last);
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
