//! Turns complaints, downtimes and lost leaders into findings, and orders them: what is still wrong
//! when the logs end, then the latest outage, then what is over.
//!
//! `endings` finds the last words of each log, and `lasting` the messages that still repeat. `stated`
//! names the faults that known messages state, `outages` the members that were down, and `leaders`
//! the leaders that were lost. `noise` says which complaints only accompany those, or a start.

mod endings;
mod lasting;
mod leaders;
mod noise;
mod outages;
mod stated;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

pub(super) use self::endings::Ending;
pub(super) use self::noise::Noise;
use super::bursts::{RETRY, Span, joined};
use super::downtime::Timelines;
use super::event::{Id, SECOND};
use super::groups::Group;
use super::members::Cluster;
use super::report::{Period, Time};
use crate::insight::Kind;
use crate::util::text::list_with_and;

/// What begins within this time of each other is taken to have one cause.
const WAVE: i64 = 30 * SECOND;
const NAMES_MAX: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum State {
    /// Nothing shows that it has ended.
    Ongoing,
    /// It belongs to the latest outage that has ended.
    Latest,
    Over,
}

/// What the logs show about the end of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Standing {
    /// The last lines show it.
    Lasts,
    /// It was logged lately, or is of a kind that is logged only once.
    Unknown,
    /// It is no longer logged.
    Ceased,
    /// A line shows the recovery.
    Ended,
}

impl Standing {
    const fn is_over(self) -> bool {
        matches!(self, Self::Ceased | Self::Ended)
    }
}

/// Orders the findings of one time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Weight {
    /// A stated fault with which its member went down.
    Deadly,
    Down,
    /// Any other stated fault.
    Cause,
    LostLeader,
    Unreachable,
    Stopped,
    /// An error that no pattern names.
    Unknown,
    Symptom,
    /// A complaint that is quoted, but need not be a fault.
    Remark,
    /// A delay, which is not an outage.
    Minor,
    /// Information that is quoted.
    Aside,
}

/// The latest line of a message, and how often the message was logged in the time that matters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Citation {
    pub member: String,
    pub count: u64,
    pub file: String,
    pub line: u64,
    pub text: String,
}

#[derive(Debug, Serialize)]
pub(super) struct Finding {
    pub kind: &'static str,
    pub state: State,
    /// Whether a line shows the state.
    pub proven: bool,
    /// The members whose logs show it.
    pub members: Vec<String>,
    pub text: String,
    pub next_step: String,
    pub first_at: Option<Time>,
    pub last_at: Option<Time>,
    /// What the member logged before it went down.
    pub last_words: Vec<String>,
    pub evidence: Vec<Citation>,
    /// When it happened, in order.
    #[serde(skip)]
    pub episodes: Vec<Span>,
    #[serde(skip)]
    pub weight: Weight,
}

impl Finding {
    fn new(kind: Kind, weight: Weight, text: String, next_step: String, members: &BTreeSet<&str>) -> Self {
        Self {
            kind: kind.name(),
            state: State::Ongoing,
            proven: true,
            members: members.iter().map(|name| (*name).to_owned()).collect(),
            text,
            next_step,
            first_at: None,
            last_at: None,
            last_words: Vec::new(),
            evidence: Vec::new(),
            episodes: Vec::new(),
            weight,
        }
    }

    fn during(self, episodes: Vec<Span>, standing: Standing) -> Self {
        Self {
            state: if standing.is_over() { State::Over } else { State::Ongoing },
            proven: matches!(standing, Standing::Lasts | Standing::Ended),
            first_at: episodes.first().map(|span| Time(span.from)),
            last_at: episodes.last().map(|span| Time(span.to)),
            episodes,
            ..self
        }
    }

    pub(super) const fn is_fault(&self) -> bool {
        !matches!(self.weight, Weight::Remark | Weight::Aside)
    }

    fn began(&self) -> i64 {
        self.episodes.last().map_or(i64::MAX, |span| span.from)
    }
}

/// What findings are made from.
pub(super) struct Sources<'a> {
    pub cluster: &'a Cluster,
    /// The servers' own groups, ranked.
    pub groups: &'a [&'a Group],
    pub timelines: &'a Timelines,
    pub periods: &'a [Period],
    pub endings: BTreeMap<Id, Ending<'a>>,
    pub noise: &'a Noise,
    /// What ended before this time is left out.
    pub since: i64,
}

impl Sources<'_> {
    /// Returns the findings, and the quotes that are no faults, in the order in which they are shown.
    pub(super) fn findings(&self) -> Vec<Finding> {
        let mut findings = self.stated_faults();
        findings.extend(self.cluster.resets.iter().map(|reset| self.of_reset(reset)));
        findings.extend(self.downtimes());
        findings.extend(self.failed_starts());
        findings.extend(self.restart_loops());
        findings.extend(self.lost_leaders());
        findings.extend(self.lost_contacts());
        findings.extend(
            self.lasting_messages(findings.iter().any(|it| it.state == State::Ongoing && it.weight != Weight::Minor)),
        );
        findings.retain(|it| it.state == State::Ongoing || it.last_at >= Some(Time(self.since)));
        mark_latest(&mut findings);
        findings
            .sort_by_key(|it| (it.state, Reverse(if it.state == State::Over { it.last_at } else { None }), it.weight));
        let ongoing = findings.partition_point(|it| it.state == State::Ongoing);
        put_newest_first(&mut findings[..ongoing]);
        findings
    }

    fn cite(&self, group: &Group, since: i64) -> Citation {
        Citation {
            member: self.cluster.writer(group).to_owned(),
            count: group.bursts.iter().filter(|it| it.last.us >= since).map(|it| it.count).sum::<u64>().max(1),
            file: self.cluster.strings.get(group.latest.file).to_owned(),
            line: group.latest.line,
            text: group.latest.text.quote(),
        }
    }
}

/// Puts the members that are down first, and then what began last. A cause begins just before its
/// effects, so what began together stays in the order of weight.
fn put_newest_first(findings: &mut [Finding]) {
    let onsets = joined(findings.iter().map(|it| Span::at(it.began())).collect(), WAVE);
    findings.sort_by_key(|it| match it.weight {
        Weight::Deadly | Weight::Down | Weight::Stopped => (0, Reverse(0)),
        Weight::Minor | Weight::Aside => (2, Reverse(0)),
        _ => (1, Reverse(onsets.partition_point(|wave| wave.from <= it.began()))),
    });
}

/// Marks the outage that ended last, with whatever happened during it or just before.
fn mark_latest(findings: &mut [Finding]) {
    let outages = findings.iter().filter(|it| it.state == State::Over && it.weight != Weight::Minor);
    let Some(latest) = outages.max_by_key(|it| it.last_at) else { return };
    let Some(&outage) = latest.episodes.last() else { return };
    let weight = latest.weight;
    for finding in findings.iter_mut().filter(|it| it.state == State::Over) {
        // A cause may end a little before its effect begins.
        let lead = if finding.weight < weight { RETRY } else { 0 };
        if finding.episodes.last().is_some_and(|span| span.overlaps(outage.widened(lead, 0))) {
            finding.state = State::Latest;
        }
    }
}

pub(super) fn list(names: &BTreeSet<&str>) -> String {
    let more = format!("{} more", names.len().saturating_sub(NAMES_MAX - 1));
    let mut names: Vec<_> = names.iter().copied().collect();
    if names.len() > NAMES_MAX {
        names.truncate(NAMES_MAX - 1);
        names.push(&more);
    }
    list_with_and(&names)
}
