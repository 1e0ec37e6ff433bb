//! The data types of a session's history. Times are the session's cluster time unless stated
//! otherwise.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::cluster_view::ClusterView;
use super::event::{ClusterEvent, OutagePhases};
use super::incident::{Bound, Incident};
use super::metrics::Latency;
use super::pace::Pace;
use crate::raft::{NodeId, Term};
use crate::util::time::{ClusterDuration, ClusterTime, UnixTime};
use crate::util::units::duration;

/// A cluster's write status, without details.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum VerdictKind {
    Ok,
    Idle,
    Unknown,
    Slow,
    Stalled,
}

impl VerdictKind {
    /// Returns the name used in text and JSON output.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Idle => "idle",
            Self::Unknown => "unknown",
            Self::Slow => "slow",
            Self::Stalled => "stalled",
        }
    }
}

/// A timeline sample that covers about one second, starting at `at`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TimelineSample {
    pub at: ClusterTime,
    /// The Unix time at the start of the sample.
    pub unix_time: UnixTime,
    /// The worst write status during the sample.
    pub writes: VerdictKind,
    /// The highest term during the sample.
    pub term: Option<Term>,
    /// The last leader during the sample, if there was one.
    pub leader: Option<NodeId>,
    /// The commands applied per second across all clients, if known.
    pub per_second: Option<f32>,
    /// The highest latency from proposal to apply during the sample.
    pub latency: Latency,
}

impl TimelineSample {
    /// Merges a later sample into this one.
    pub(crate) fn merge(self, later: &Self) -> Self {
        let is_as_good = |status: VerdictKind| status <= VerdictKind::Idle;
        let writes = if is_as_good(self.writes) && is_as_good(later.writes) {
            later.writes.min(self.writes)
        } else {
            later.writes.max(self.writes)
        };
        Self {
            at: self.at,
            unix_time: self.unix_time,
            writes,
            term: self.term.max(later.term),
            leader: later.leader.or(self.leader),
            per_second: later.per_second.or(self.per_second),
            latency: if later.latency.p99 >= self.latency.p99 { later.latency } else { self.latency },
        }
    }
}

/// The events from before the session, merged from the nodes' journals.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalHistory {
    /// The journal events, oldest first.
    pub events: Vec<EarlierEvent>,
    /// The nodes whose journals are included.
    pub known: Vec<NodeId>,
    /// The nodes that keep no journal or run a version without journals.
    pub unknown: Vec<NodeId>,
    /// The Unix times of each node's unplanned restarts, including those during the session.
    #[serde(skip)]
    pub unplanned_restarts: BTreeMap<NodeId, Vec<UnixTime>>,
    /// The number of journal events that were lost or unreadable.
    pub missing: u64,
    /// What each node's journal ended with when it was last fetched.
    #[serde(skip)]
    pub latest: BTreeMap<NodeId, Arc<JournalEnd>>,
}

impl JournalHistory {
    /// Whether no node has answered the request for its journal yet.
    pub(crate) const fn is_empty(&self) -> bool {
        self.known.is_empty() && self.unknown.is_empty()
    }
}

/// The newest events of one node's journal. Times are by the local clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JournalEnd {
    pub fetched_at: UnixTime,
    /// Oldest first.
    pub events: Vec<(UnixTime, ClusterEvent)>,
}

/// A journal event from before the session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlierEvent {
    /// The time between the event and the start of the session.
    pub before_start: Duration,
    /// The Unix time of the event, by the local clock.
    pub unix_time: UnixTime,
    /// Whether this was the last event before the node stopped.
    pub is_last: bool,
    /// The event, timestamped in its node's cluster time.
    pub event: ClusterEvent,
}

impl EarlierEvent {
    /// Returns how far before the session the event lies on the axis of cluster time. The pace of
    /// that time is unknown, so it counts as real time.
    pub(crate) fn distance(&self) -> ClusterDuration {
        Pace::REAL.to_cluster(self.before_start)
    }

    pub(crate) fn ago(&self, now: ClusterTime) -> ClusterDuration {
        self.distance() + now.since_start()
    }
}

/// The observed leader of one term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PastLeader {
    pub term: Term,
    pub leader: NodeId,
    /// The time of the election, or else the time at which the node was first seen as leader.
    pub since: ClusterTime,
}

/// A node that has raised its term while it was cut off from a working leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoneCandidate {
    pub node: NodeId,
    pub leader: NodeId,
    /// The leader's term.
    pub term: Term,
    /// Set once the node's term has made the leader step down.
    pub returned: Option<Return>,
}

/// When a [`LoneCandidate`] reached the leader again, and with which term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Return {
    pub term: Term,
    pub at: ClusterTime,
}

/// A node's peak replication lag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeakLag {
    pub node: NodeId,
    #[serde(rename = "at_us")]
    pub at: ClusterTime,
    /// The number of entries that the node lacked.
    pub entries: u64,
}

/// How many of the newest terms a diagnosis considers.
pub(crate) const RECENT_TERMS: u64 = 8;

/// The part of the history on which a cluster's status depends. Recordings store it with each view,
/// so that one moment can be shown without replaying what came before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusHistory {
    /// The start of the ongoing outage.
    #[serde(rename = "outage_began_us")]
    pub outage_began: Option<ClusterTime>,
    /// The times of the most recent elections.
    pub elections: Vec<(Term, ClusterTime)>,
    pub lags: Vec<PeakLag>,
}

/// The cluster history that a session has recorded.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterHistory {
    /// The observed leaders, oldest first.
    pub leaders: Vec<PastLeader>,
    /// When each observed election began, by term.
    pub elections: BTreeMap<Term, ClusterTime>,
    /// The terms that began with a transfer of leadership.
    pub transfers: Vec<Term>,
    pub lone_candidates: Vec<LoneCandidate>,
    /// The observed write outages, oldest first.
    pub interruptions: Vec<Interruption>,
    /// The peak lag of each node that is currently behind.
    pub lags: Vec<PeakLag>,
    /// The journal events from before the session.
    pub journals: Arc<JournalHistory>,
    /// The completed one-second timeline samples, oldest first.
    pub samples: Arc<VecDeque<TimelineSample>>,
    /// The timeline sample for the current second.
    pub current_sample: Option<TimelineSample>,
    /// What has gone wrong, in the order in which it became known.
    pub incidents: Vec<Incident>,
    /// When an attached console last had no current report, after it had had one.
    pub blind_at: Option<ClusterTime>,
    /// In a replay, what the recorded session knew at this moment. The status prefers it.
    pub recorded: Option<StatusHistory>,
}

impl ClusterHistory {
    /// Returns what the status depends on, or `None` if no session has tracked the history.
    pub(crate) fn for_status(&self) -> Option<StatusHistory> {
        let recent = self.leaders.iter().rev().take(RECENT_TERMS as usize);
        self.recorded.clone().or_else(|| {
            self.current_sample.map(|_| StatusHistory {
                outage_began: self.outage_began(),
                elections: recent.map(|led| (led.term, led.since)).collect(),
                lags: self.lags.clone(),
            })
        })
    }

    /// Returns the start of the ongoing outage.
    pub(crate) fn outage_began(&self) -> Option<ClusterTime> {
        match &self.recorded {
            Some(recorded) => recorded.outage_began,
            None => self.ongoing_outage().map(|outage| outage.began),
        }
    }

    pub(crate) fn peak_lag(&self, node: NodeId) -> Option<&PeakLag> {
        self.recorded.as_ref().map_or(&self.lags, |recorded| &recorded.lags).iter().find(|lag| lag.node == node)
    }

    pub(crate) fn ongoing_outage(&self) -> Option<&Interruption> {
        self.interruptions.last().filter(|last| last.ended.is_none())
    }

    /// Returns the injected faults, and the times in which a member did not run or answer.
    pub(crate) fn faults(&self) -> impl Iterator<Item = &Incident> {
        self.incidents.iter().filter(|incident| incident.is_run_state() || incident.finding().is_none())
    }

    /// Returns the outages that were not over at `since`, oldest first.
    pub(crate) fn outages_since(&self, since: ClusterTime) -> impl Iterator<Item = &Interruption> {
        self.interruptions.iter().filter(move |outage| outage.ended.is_none_or(|ended| ended > since))
    }

    /// Returns the latest `depth` leaders as a session knew them at one moment, if it knew any. It learns
    /// of an election from a view and from an event, in either order, and their times differ.
    pub(crate) fn leaders_as_known(&self, recorded: &StatusHistory, depth: usize) -> Option<Vec<PastLeader>> {
        let newest = recorded.elections.iter().map(|(term, _)| *term).max()?;
        let mut leaders: Vec<_> = latest(&self.leaders, depth, |led| led.term <= newest).copied().collect();
        for (term, since) in &recorded.elections {
            if let Some(led) = leaders.iter_mut().rfind(|led| led.term == *term) {
                led.since = *since;
            }
        }
        Some(leaders)
    }

    /// Returns the history as it was known at `now`, with the latest `depth` items of each kind.
    pub(crate) fn until(&self, now: ClusterTime, depth: usize) -> Self {
        let is_over = |at: &ClusterTime| *at <= now;
        let known = |began: ClusterTime| began <= now;
        let interruption = |item: &Interruption| Interruption {
            noticed: item.noticed.filter(is_over),
            elected: item.elected.filter(is_over),
            ended: item.ended.filter(is_over),
            ..item.clone()
        };
        let incident = |item: &Incident| Incident { ended: item.ended.filter(is_over), ..item.clone() };
        let samples = self.samples.iter().chain(&self.current_sample).take_while(|item| known(item.at)).copied();
        let lone = |item: &LoneCandidate| LoneCandidate { returned: item.returned.filter(|it| known(it.at)), ..*item };
        let elections = self.elections.iter().rev().filter(|(_, began)| known(**began)).take(depth);

        // An incident that lasts is kept, however many have come and gone since.
        let too_many = self.incidents.iter().filter(|item| known(item.began)).count().saturating_sub(depth);
        let incidents = self.incidents.iter().filter(|item| known(item.began)).enumerate();
        let incidents = incidents.filter(|(place, item)| *place >= too_many || item.ended.is_none_or(|at| at > now));
        Self {
            transfers: self.transfers.clone(),
            lone_candidates: self.lone_candidates.iter().map(lone).collect(),
            leaders: latest(&self.leaders, depth, |item| known(item.since)).copied().collect(),
            elections: elections.map(|(term, began)| (*term, *began)).collect(),
            interruptions: latest(&self.interruptions, depth, |item| known(item.began)).map(interruption).collect(),
            lags: self.lags.iter().filter(|item| known(item.at)).copied().collect(),
            journals: Arc::clone(&self.journals),
            samples: Arc::new(samples.collect()),
            current_sample: None,
            blind_at: self.blind_at.filter(is_over),
            recorded: None,
            incidents: incidents.map(|(_, item)| incident(item)).collect(),
        }
    }
}

/// Returns the latest `count` of the items that are known, oldest first.
fn latest<T>(items: &[T], count: usize, is_known: impl Fn(&T) -> bool) -> impl Iterator<Item = &T> {
    let newest_first: Vec<_> = items.iter().rev().filter(|item| is_known(item)).take(count).collect();
    newest_first.into_iter().rev()
}

/// A period in which writes were slow or stalled.
#[derive(Clone, Debug, PartialEq)]
pub struct Interruption {
    pub began: ClusterTime,
    /// The time at which a node first requested votes, if there was an election.
    pub noticed: Option<ClusterTime>,
    /// The time at which the leader that ended the outage was elected, if there was an election.
    pub elected: Option<ClusterTime>,
    /// The time at which writes resumed, or `None` during the outage.
    pub ended: Option<ClusterTime>,
    /// The cluster view that best shows the cause of the outage.
    pub view: Arc<ClusterView>,
    /// Whether the console has not seen the beginning or the end, so that the outage may have lasted longer.
    pub is_lower_bound: bool,
    /// Set if only the servers' logs show the outage.
    pub logged: Option<LoggedOutage>,
}

/// A period without a leader, according to logs. Clients usually waited longer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedOutage {
    pub at_least: Option<ClusterDuration>,
    pub cause: String,
}

impl Interruption {
    /// Formats the length of the outage.
    pub(crate) fn length(&self, now: ClusterTime) -> String {
        let bound = if self.is_lower_bound { Bound::AtLeast } else { Bound::Exact };
        format!("{}{}", bound.words(), duration(self.outage(now).duration))
    }

    /// Returns the duration of the outage and its phases. An ongoing outage is measured up to
    /// `now`.
    pub(crate) fn outage(&self, now: ClusterTime) -> OutagePhases {
        let until = |to: Option<ClusterTime>, from: Option<ClusterTime>| Some(to?.since(from?));
        OutagePhases {
            duration: self.ended.unwrap_or(now).since(self.began),
            detect: until(self.noticed, Some(self.began)),
            elect: until(self.elected, self.noticed),
            commit: until(self.ended, self.elected),
        }
    }
}
