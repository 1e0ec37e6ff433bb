//! Turns complaints, downtimes and lost leaders into findings, and orders them: what is still wrong
//! when the logs end, then the latest outage, then what is over.
//!
//! `stated` covers the faults that messages state, and `outages` the members and leaders that were
//! lost. `noise` says which complaints only accompany those, or a start.

mod noise;
mod outages;
mod stated;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

pub(super) use self::noise::Noise;
use super::bursts::Span;
use super::complaints::{Group, RETRY};
use super::downtime::Timelines;
use super::event::Id;
use super::members::Cluster;
use super::ranking::Runs;
use super::report::{Period, Time};
use crate::insight::Kind;
use crate::util::text::list_with_and;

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
    Symptom,
    /// A delay, which is not an outage.
    Minor,
}

#[derive(Debug, Serialize)]
pub(super) struct Finding {
    pub kind: &'static str,
    pub state: State,
    /// The members whose logs show it.
    pub members: Vec<String>,
    pub text: String,
    pub next_step: String,
    pub first_at: Option<Time>,
    pub last_at: Option<Time>,
    /// What the member logged before it went down.
    pub last_words: Vec<String>,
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
            members: members.iter().map(|name| (*name).to_owned()).collect(),
            text,
            next_step,
            first_at: None,
            last_at: None,
            last_words: Vec::new(),
            episodes: Vec::new(),
            weight,
        }
    }

    fn during(self, episodes: Vec<Span>, is_over: bool) -> Self {
        Self {
            state: if is_over { State::Over } else { State::Ongoing },
            first_at: episodes.first().map(|span| Time(span.from)),
            last_at: episodes.last().map(|span| Time(span.to)),
            episodes,
            ..self
        }
    }
}

/// What findings are made from.
pub(super) struct Sources<'a> {
    pub cluster: &'a Cluster,
    /// The servers' own groups, ranked.
    pub groups: &'a [&'a Group],
    pub timelines: &'a Timelines,
    pub periods: &'a [Period],
    pub runs: &'a BTreeMap<Id, Runs>,
    pub noise: &'a Noise,
    /// What ended before this time is left out.
    pub since: i64,
}

impl Sources<'_> {
    pub(super) fn findings(&self) -> Vec<Finding> {
        let mut findings = self.stated_faults();
        findings.extend(self.cluster.resets.iter().map(|reset| self.of_reset(reset)));
        findings.extend(self.downtimes());
        findings.extend(self.restart_loops());
        findings.extend(self.lost_leaders());
        findings.extend(self.lost_contacts());
        findings.retain(|it| it.state == State::Ongoing || it.last_at >= Some(Time(self.since)));
        if findings.iter().all(|it| it.state == State::Over)
            && let Some(last) = findings.iter().filter_map(|it| it.last_at).max()
        {
            findings.extend(self.new_error(last.0 - RETRY));
        }
        mark_latest(&mut findings);
        findings
            .sort_by_key(|it| (it.state, Reverse(if it.state == State::Over { it.last_at } else { None }), it.weight));
        findings
    }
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
