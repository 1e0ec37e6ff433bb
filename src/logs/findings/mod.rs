//! Chooses the lines to quote, and orders them: what is still wrong when the logs end, and then what is over.
//!
//! A finding is always a quote. `endings` finds the last words of each log, and `stops` quotes those of members that have
//! failed. `known` quotes the lines that match a pattern, `lasting` other messages that still repeat, and `peers` the
//! complaints about a member. `noise` says which complaints only accompany a start, a downtime or an election.
//!
//! A log that ends with a planned stop is judged as of the moment before it.

mod endings;
mod known;
mod lasting;
mod noise;
mod peers;
mod stops;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

pub(super) use self::endings::Ending;
pub(super) use self::noise::Noise;
use super::bursts::{Burst, QUIET, Span, joined};
use super::complaints::Topic;
use super::downtime::Timelines;
use super::entry::Level;
use super::event::{Id, SECOND};
use super::faults::Meaning;
use super::groups::Group;
use super::members::{Cluster, UNKNOWN_WRITER, name_or_null};
use super::report::Time;
use crate::diagnosis::Kind;
use crate::model::steps;
use crate::util::text::list_with_and;

/// What begins within this time of each other is taken to have one cause.
const WAVE: i64 = 30 * SECOND;
const NAMES_MAX: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum State {
    Ongoing,
    /// No line shows whether it has ended.
    Unknown,
    /// It is the latest that has ended.
    Latest,
    Over,
}

/// What the logs show about the end of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Standing {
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
    pub(super) const fn is_over(self) -> bool {
        matches!(self, Self::Ceased | Self::Ended)
    }
}

/// Orders the findings of one time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Weight {
    /// The error with which a log ends, or a death.
    Deadly,
    Cause,
    /// An error that repeats, and that no pattern names.
    Unknown,
    /// The last words of a member that has not come up.
    Starting,
    Restarts,
    Unreachable,
    Symptom,
    /// Complaints about a member that was shut down.
    Stopped,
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
    #[serde(serialize_with = "name_or_null")]
    pub member: String,
    pub count: u64,
    pub file: String,
    pub line: u64,
    pub text: String,
    #[serde(skip)]
    pub template: u64,
}

#[derive(Debug, Serialize)]
pub(super) struct Finding {
    pub kind: &'static str,
    pub state: State,
    /// Whether the state is known.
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
    #[serde(skip)]
    pub standing: Standing,
    /// Whether any of its lines has a time of its own.
    #[serde(skip)]
    has_times: bool,
}

impl Finding {
    fn during(self, episodes: Vec<Span>, standing: Standing) -> Self {
        // A line whose writer is unclear supports no claim.
        let standing = match standing {
            Standing::Lasts if self.members.is_empty() => Standing::Unknown,
            Standing::Ended if self.members.is_empty() => Standing::Ceased,
            known => known,
        };
        let state = match standing {
            Standing::Lasts => State::Ongoing,
            Standing::Unknown | Standing::Ceased => State::Unknown,
            Standing::Ended => State::Over,
        };
        let dated = if self.has_times { &episodes[..] } else { &[] };
        let (first_at, last_at) = (dated.first().map(|span| Time(span.from)), dated.last().map(|span| Time(span.to)));
        Self { state, proven: state != State::Unknown, first_at, last_at, episodes, standing, ..self }
    }

    pub(super) const fn is_fault(&self) -> bool {
        !matches!(self.weight, Weight::Remark | Weight::Aside)
    }

    fn ended(&self) -> Option<i64> {
        self.episodes.last().map(|span| span.to)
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
    pub endings: BTreeMap<Id, Ending<'a>>,
    pub noise: &'a Noise,
    /// What ended before this time is left out.
    pub since: i64,
}

impl Sources<'_> {
    /// Returns the findings, and the quotes that are no faults, in the order in which they are shown.
    pub(super) fn findings(&self) -> Vec<Finding> {
        let words =
            self.endings.iter().filter_map(|(member, ending)| Some((*member, self.last_words(*member, ending)?)));
        let last_words: BTreeMap<Id, Finding> = words.collect();
        let explained = last_words.keys().map(|member| self.cluster.name(*member)).collect();
        let mut findings = self.known_faults(&last_words);
        findings.extend(last_words.into_values());
        findings.extend(self.endings.keys().filter_map(|member| self.restart_loop(*member)));
        findings.extend(self.unreachable_peers(&explained));
        let is_wrong = findings.iter().any(|it| !it.standing.is_over() && it.weight < Weight::Stopped);
        findings.extend(self.lasting_messages(is_wrong));

        findings.retain(|it| !it.standing.is_over() || it.ended() >= Some(self.since));
        findings.sort_by_key(|it| (it.standing.is_over().then(|| Reverse(it.ended())), it.weight));
        let current = findings.partition_point(|it| !it.standing.is_over());
        put_newest_first(&mut findings[..current]);
        if let Some(latest) = findings.iter_mut().find(|it| it.state == State::Over) {
            latest.state = State::Latest;
        }
        findings
    }

    /// Starts a finding about `lines`. In its step, `{node}` stands for `subject`.
    fn finding(
        &self,
        kind: Kind,
        weight: Weight,
        text: String,
        step: &str,
        subject: &str,
        lines: &[&Group],
    ) -> Finding {
        let writers: BTreeSet<&str> = lines.iter().map(|group| self.cluster.writer(group)).collect();
        Finding {
            kind: kind.name(),
            state: State::Unknown,
            proven: false,
            members: writers.into_iter().filter(|name| *name != UNKNOWN_WRITER).map(str::to_owned).collect(),
            text,
            next_step: steps::for_node(step, subject),
            first_at: None,
            last_at: None,
            last_words: Vec::new(),
            evidence: Vec::new(),
            episodes: Vec::new(),
            weight,
            standing: Standing::Unknown,
            has_times: lines.iter().any(|group| group.last.is_some() || group.topic == Topic::Start),
        }
    }

    /// Says who logged `lines`, and at which level the `quoted` one is. It says nothing of what they mean.
    fn headline(&self, lines: &[&Group], quoted: &Group, repeats: bool) -> String {
        let writers: BTreeSet<&str> = lines.iter().map(|group| self.cluster.writer(group)).collect();
        let verb = match (repeats, writers.len()) {
            _ if quoted.is_by_supervisor => return format!("the system log says that {} died", list(&writers)),
            (false, _) => "logged",
            (true, 1) => "keeps logging",
            (true, _) => "keep logging",
        };
        let what = match quoted.level {
            _ if quoted.meaning == Meaning::Relayed => "an error from something that it calls or runs",
            Level::Fatal => "a fatal error",
            _ if quoted.is_printed => "text without a level",
            Level::Error => "an error",
            Level::Warning => "a warning",
            Level::Info | Level::Debug => "a message",
        };
        format!("{} {verb} {what}", list(&writers))
    }

    /// Leaves out what a server logs while it shuts down at the end of its log.
    fn bursts_before_stop<'g>(&self, group: &'g Group) -> impl DoubleEndedIterator<Item = &'g Burst> + use<'g> {
        let stop = group.place.member.and_then(|member| self.timelines.planned_stop(member));
        group.bursts.iter().filter(move |burst| stop.is_none_or(|stop| burst.first.us < stop))
    }

    /// Returns for how long after a time the logs could have shown more of a member's complaint.
    fn logged_after(&self, member: Id, time: i64) -> i64 {
        self.timelines.planned_stop(member).map_or_else(|| self.timelines.logged_after(time), |stop| stop - time)
    }

    /// A fault that comes and goes has ceased only after twice its usual pause.
    fn has_ceased(&self, member: Id, episodes: &[Span]) -> bool {
        let (Some(first), Some(last)) = (episodes.first(), episodes.last()) else { return false };
        let pauses = i64::try_from(episodes.len() - 1).unwrap_or(i64::MAX);
        let usual_pause = if pauses >= 2 { (last.from - first.to) / pauses } else { 0 };
        self.logged_after(member, last.to) > QUIET.max(2 * usual_pause)
    }

    fn cite(&self, group: &Group, since: i64) -> Citation {
        Citation {
            member: self.cluster.writer(group).to_owned(),
            count: group.bursts.iter().filter(|it| it.last.us >= since).map(|it| it.count).sum::<u64>().max(1),
            file: self.cluster.strings.get(group.latest.file).to_owned(),
            line: group.latest.line,
            text: group.latest.text.quote(),
            template: group.template,
        }
    }
}

/// Puts last words first, and then what began last. A cause begins just before its
/// effects, so what began together stays in the order of weight.
fn put_newest_first(findings: &mut [Finding]) {
    let onsets = joined(findings.iter().map(|it| Span::at(it.began())).collect(), WAVE);
    findings.sort_by_key(|it| match it.weight {
        Weight::Deadly => (0, Reverse(0)),
        Weight::Stopped => (2, Reverse(0)),
        Weight::Minor | Weight::Aside => (3, Reverse(0)),
        _ => (1, Reverse(onsets.partition_point(|wave| wave.from <= it.began()))),
    });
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
