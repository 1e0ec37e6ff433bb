//! The recent readings of a cluster. A session adds to them, and may store them for the next one.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::measure::is_away;
use super::series::{Events, GROWTH_WINDOW, Series, WINDOW};
use crate::model::cluster_view::MEMBERS_MAX;
use crate::model::process::Process;
use crate::model::signal::{Reading, Signal, SignalTable};
use crate::model::{Cause, ClusterView, ConnectFailure, NodeView, RunState};
use crate::util::time::{UnixTime, millis};

/// The most series of one member, which bounds the file whatever the servers send.
const SERIES_MAX: usize = 512;

/// All times are by the console's clock, unless they say otherwise.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SignalHistory {
    /// Since when readings were taken, without a gap that is longer than the window.
    #[serde(rename = "since_ms", with = "millis")]
    pub(super) since: UnixTime,
    #[serde(rename = "last_ms", with = "millis")]
    pub(super) last_at: UnixTime,
    cluster: String,
    leadership: Option<Leadership>,
    #[serde(rename = "elected_ms", with = "millis")]
    pub(super) elected: Option<UnixTime>,
    pub(super) elections: Series,
    /// The members, by the engine's IDs.
    pub(super) members: BTreeMap<String, MemberPast>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Leadership {
    leader: String,
    term: Option<u64>,
    commit: Option<u64>,
}

impl Leadership {
    /// Some ways of reading a leader show no term.
    fn differs_from(&self, other: &Self) -> bool {
        self.leader != other.leader || self.term.zip(other.term).is_some_and(|(one, other)| one != other)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct MemberPast {
    /// The start of the process by the member's own clock.
    pub start_id: Option<u64>,
    /// The start of the process. If the engine reports none, this is when a restart was noticed.
    #[serde(rename = "started_ms", with = "millis")]
    pub started: Option<UnixTime>,
    /// If the engine reports no start, the last time before the latest restart that was noticed.
    #[serde(rename = "restarted_after_ms", with = "millis")]
    pub restarted_after: Option<UnixTime>,
    odometer: Option<[f64; 3]>,
    #[serde(rename = "odometer_ms", with = "millis")]
    odometer_at: UnixTime,
    /// The last odometer that this session has read, and when it last saw that fall.
    #[serde(skip)]
    pub counted: ([f64; 3], UnixTime),
    was_down: bool,
    /// Whether a restart was noticed since the readings about the process were last dropped.
    #[serde(skip)]
    is_new_process: bool,
    /// When the member was last seen not to be running.
    #[serde(rename = "absent_ms", with = "millis")]
    pub absent_at: UnixTime,
    pub restarts: Series,
    pub watched: Series,
    #[serde(rename = "answered_ms", with = "millis")]
    pub answered_at: UnixTime,
    /// The readings, by row, and then by peer. The member itself has the empty name.
    pub series: BTreeMap<String, BTreeMap<String, Series>>,
    /// When each row began to fail, for the faults that come and go.
    pub episodes: BTreeMap<String, Episodes>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Episodes {
    pub is_failing: bool,
    pub began: Series,
    #[serde(rename = "failed_ms", with = "millis")]
    pub failed_at: UnixTime,
    /// The value at the last failure.
    pub value: f64,
}

/// Returns the name under which the readings of a row are kept.
pub(super) fn key(signal: &Signal) -> String {
    format!("{} {:?}", signal.source, signal.form)
}

/// Returns the engine's ID of a member.
pub(super) fn engine_id(node: &NodeView) -> String {
    node.label.as_ref().map_or_else(|| node.id.0.to_string(), |label| label.native_id.clone())
}

impl MemberPast {
    fn note_restart(&mut self, now: UnixTime) {
        self.restarts.add_events(now, 1.0);
        self.started = Some(now);
        self.odometer = None;
        self.was_down = false;
        self.is_new_process = true;
    }

    pub(super) fn has_restarted_within(&self, now: UnixTime, window: Duration) -> bool {
        self.started.is_some_and(|started| now.since(started) <= window)
    }

    /// Notes whether the member runs. This reveals restarts on engines that report no start time.
    fn note_state(&mut self, node: &NodeView, now: UnixTime) {
        match node.run_state {
            RunState::Running if self.was_down && self.start_id.is_none() => {
                self.restarted_after = Some(self.absent_at);
                self.note_restart(now);
            }
            RunState::Running => self.was_down = false,
            _ if !is_away(node) => {}
            _ => {
                self.absent_at = now;
                self.was_down |= node.run_state == RunState::Sealed || node.failure() == Some(ConnectFailure::Refused);
            }
        }
    }
}

impl SignalHistory {
    /// Adds what was read about a member.
    pub(crate) fn record(&mut self, table: &SignalTable, node: &NodeView, reading: Reading, now: UnixTime) {
        let id = engine_id(node);
        if self.members.len() >= MEMBERS_MAX && !self.members.contains_key(&id) {
            return;
        }
        let member = self.members.entry(id).or_default();
        match reading {
            Reading::Value { source, peer, value } => {
                // A member without a start time has no totals that began at one.
                let started = member.start_id.and(member.started);
                let peer = peer.unwrap_or_default();
                let mut keys: Vec<_> =
                    table.signals().filter(|it| it.source == source).map(|it| (key(it), it)).collect();
                keys.sort_by(|one, other| one.0.cmp(&other.0));
                keys.dedup_by(|one, other| one.0 == other.0);
                for (key, signal) in keys {
                    let is_full = member.series.values().map(BTreeMap::len).sum::<usize>() >= SERIES_MAX;
                    let by_peer = member.series.entry(key).or_default();
                    if !is_full || by_peer.contains_key(&peer) {
                        by_peer.entry(peer.clone()).or_default().add(signal, value, now, started);
                    }
                }
            }
            Reading::Started { at_ms, uptime } => {
                let before = member.start_id.replace(at_ms);
                if before.is_none_or(|before| Process::started_at(at_ms).differs_from(Process::started_at(before))) {
                    if before.is_some() && uptime <= WINDOW {
                        member.note_restart(now);
                    }
                    member.started = Some(now.saturating_sub(uptime));
                }
            }
            Reading::Odometer(counts) => {
                if member.odometer.is_some_and(|before| counts.iter().zip(before).any(|(now, before)| *now < before)) {
                    member.restarted_after = Some(member.odometer_at);
                    member.note_restart(now);
                }
                let (before, fell_at) = member.counted;
                let has_fallen = counts.iter().zip(before).any(|(now, before)| *now < before);
                member.counted = (counts, if has_fallen { now } else { fell_at });
                member.odometer = Some(counts);
                member.odometer_at = now;
            }
            Reading::LeaderAge(age) => self.elected = Some(now.saturating_sub(age)),
            Reading::Watched(span) => {
                member.watched.add_events(now, span.as_millis() as f64);
                member.answered_at = now;
            }
        }
    }

    /// Notes who leads and who runs. Call this before [`Self::record`], because it forgets the
    /// readings of a cluster that was founded again.
    pub(crate) fn look(&mut self, view: &ClusterView, now: UnixTime) {
        let leadership = view.leader().map(|leader| Leadership {
            leader: engine_id(leader),
            term: leader.term.map(|term| term.0),
            commit: leader.commit.map(|commit| commit.0).filter(|commit| *commit > 0),
        });
        let is_unrelated = now < self.last_at || now.since(self.last_at) > GROWTH_WINDOW;
        if is_unrelated || self.is_founded_again(view, leadership.as_ref()) {
            *self = Self::default();
        }
        if now.since(self.last_at) > WINDOW {
            self.since = now;
            self.leadership = None;
            for member in self.members.values_mut() {
                member.odometer = None;
                member.was_down = false;
            }
        }
        self.last_at = now;
        self.cluster.clone_from(&view.name);
        if let Some(current) = leadership {
            if self.leadership.as_ref().is_some_and(|before| before.differs_from(&current)) {
                self.elections.add_events(now, 1.0);
            }
            self.leadership = Some(current);
        }
        for node in &view.nodes {
            if let Some(member) = self.members.get_mut(&engine_id(node)) {
                member.note_state(node, now);
            }
        }
    }

    fn is_founded_again(&self, view: &ClusterView, now: Option<&Leadership>) -> bool {
        let Some((before, now)) = self.leadership.as_ref().zip(now) else { return false };
        // A new leader may know of fewer commits than the former one, but not of far fewer.
        let has_shrunk = before.commit.zip(now.commit).is_some_and(|(before, now)| now < before / 2);
        let has_known_member = view.nodes.iter().any(|node| self.members.contains_key(&engine_id(node)));
        has_shrunk
            || before.term.zip(now.term).is_some_and(|(before, now)| now < before)
            || (!self.cluster.is_empty() && !view.name.is_empty() && self.cluster != view.name)
            || (view.knows_voters() && !self.members.is_empty() && !has_known_member)
    }

    /// Drops the readings that describe a process that has ended. Its disk and its network are still the same.
    pub(super) fn forget_ended_processes(&mut self, table: &SignalTable) {
        for member in self.members.values_mut() {
            if !std::mem::take(&mut member.is_new_process) && !member.was_down {
                continue;
            }
            for signal in table.signals().filter(|it| matches!(it.fault.cause, Cause::SlowProcess | Cause::Memory)) {
                let key = key(signal);
                if let Some(own) = member.series.get_mut(&key).and_then(|by_peer| by_peer.get_mut("")) {
                    own.forget_samples();
                }
                member.episodes.retain(|name, _| !name.starts_with(&key));
            }
        }
    }

    /// Drops what is too old to matter.
    pub(crate) fn tidy(&mut self, now: UnixTime) {
        for member in self.members.values_mut() {
            for by_peer in member.series.values_mut() {
                by_peer.retain(|_, series| !series.is_outdated(now));
            }
            member.series.retain(|_, by_peer| !by_peer.is_empty());
            member.episodes.retain(|_, episodes| now.since(episodes.failed_at) <= WINDOW);
        }
        self.members.retain(|_, member| !member.series.is_empty() || member.has_restarted_within(now, GROWTH_WINDOW));
    }

    pub(super) fn restarts(&self, node: &NodeView, now: UnixTime) -> Events {
        self.members.get(&engine_id(node)).map_or_default(|member| member.restarts.events(now))
    }
}
