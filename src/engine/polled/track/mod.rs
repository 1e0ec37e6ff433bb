//! Combines the readings of one member into a report. The code is pure: callers pass in the time.
//!
//! Durations are lower bounds, because they start when a state was first observed. A source whose
//! last call failed contributes no values.

mod report;
mod signals;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use super::counters::Counters;
use super::directory::{Directory, LeaderCommit};
use super::outage::{self, Outage};
use super::rates::Rates;
use super::reading::{ListedMember, Measurement, RaftPosition, SourceError, SourceReading};
use crate::engine::EngineOptions;
use crate::model::confirmation::Confirmation;
use crate::model::growth::Growth;
use crate::model::lag_trend::{LagTrend, Positions};
use crate::model::timing::{SECOND_LOOK, STUCK_TIME};
use crate::model::{Cause, ConnectFailure, Figure, PolledChange};
use crate::raft::{Epoch, NodeId, Role, Term};
use crate::safety::revisions::RevisionSample;
use crate::util::text::{clip, safe};
use crate::util::time::{ClusterTime, RealTime};

/// The window for the commit rate.
const RATE_WINDOW_US: u64 = 2_000_000;

/// The Raft state normally comes from the first source that reports it. A source is skipped if
/// another source's reading is newer by more than this.
const OUTDATED_US: u64 = 1_200_000;

/// A member whose position is overdue by this much has been out of reach.
const GAP_US: u64 = 1_500_000;

/// A member that takes longer than this to report its position may have been frozen meanwhile.
const STALL_US: u64 = 1_000_000;

/// The number of revision samples to keep per member. Many are needed, because under write load few
/// of them can be compared with another member's samples.
const REVISIONS_MAX: usize = 64;

/// The maximum display width of text from a server.
const TEXT_CELLS: usize = 300;

/// The purpose of a source, which determines its schedule and the meaning of its failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceRole {
    /// Reports the role and the log indices. A member is unreachable if all such sources fail.
    Position,
    /// Lists the members.
    Members,
    /// Reports counters, and is polled more often while the cluster has a problem.
    Counters,
    /// Makes a linearizable read, which may wait for a long time.
    Probe,
    /// Reports additional problems and warnings.
    Details,
    /// Is made only to be timed. No command waits for it.
    Timing,
}

/// Describes a source, which is an API call that is polled. If several sources provide the same
/// field, the first source takes precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceSpec {
    pub name: &'static str,
    /// The information that is unavailable if this source fails, for display.
    pub provides: &'static str,
    pub role: SourceRole,
}

#[derive(Debug)]
struct Slot {
    spec: SourceSpec,
    last: Option<Result<SourceReading, SourceError>>,
    /// The start and end times of the call whose result is in `last`.
    began_us: u64,
    ended_us: u64,
    /// When the pending call began.
    pending_us: Option<u64>,
    /// When the current series of failed calls began.
    failing_us: Option<u64>,
    has_succeeded: bool,
    rates: Rates,
    /// Holds back the problems that one call can show by chance.
    confirmation: Confirmation<Cause>,
}

impl Slot {
    /// Returns the measurements of the last call, unless it reached another member than `member`.
    fn measurements(&self, member: Option<&String>) -> Vec<(Figure, Measurement)> {
        let applies =
            |reading: &&SourceReading| reading.only_for.as_ref().zip(member).is_none_or(|(its, ours)| its == ours);
        let Some(reading) = self.reading().filter(applies) else { return Vec::new() };
        let mut all = reading.measurements.clone();
        if let Some(traffic) = reading.counters.as_ref().and_then(|counters| counters.traffic.as_ref()) {
            let received = traffic.values().map(|(received, _)| *received as f64).sum();
            let sent = traffic.values().map(|(_, sent)| *sent as f64).sum();
            all.push((Figure::ReceivedBytes, Measurement::Counter(received)));
            all.push((Figure::SentBytes, Measurement::Counter(sent)));
        }
        if reading.probe == Some(Ok(())) {
            all.push((Figure::ReadTime, Measurement::Gauge(self.ended_us.saturating_sub(self.began_us) as f64)));
        }
        all
    }

    fn reading(&self) -> Option<&SourceReading> {
        self.last.as_ref()?.as_ref().ok()
    }

    fn error(&self) -> Option<&SourceError> {
        self.last.as_ref()?.as_ref().err()
    }
}

/// The state of the connection to a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Contact {
    /// The first calls to the member have not completed yet.
    Connecting,
    /// The member responds. The fields are the start and end times of the call that returned its
    /// Raft state.
    Live {
        began_us: u64,
        ended_us: u64,
    },
    Lost(SourceError),
}

/// The settings of a `MemberTracker`.
#[derive(Clone, Debug)]
pub struct TrackerConfig {
    /// The name of the engine.
    pub engine: String,
    /// The polling interval of the [`SourceRole::Position`] sources.
    pub interval_us: u64,
    /// The interval between attempts on a closed port, or `None` to keep polling all sources.
    pub redial_interval: Option<Duration>,
    /// The election timeout that the user gave.
    pub election_timeout_us: Option<u64>,
    /// The engine's default election timeout, which is assumed for members that do not report one.
    pub default_election_timeout_us: u64,
    /// The oldest release of the engine that is supported.
    pub oldest_version: &'static str,
    /// The user's endpoint, if there is only one and it could be a load balancer.
    pub possible_balancer: Option<String>,
    /// How long to put off the sources that give neither roles nor members.
    pub details_delay: Duration,
}

/// A brief command has normally ended by this time. Until then, it spares the servers their costly calls.
const BRIEF_COMMAND: Duration = Duration::from_millis(150);

impl TrackerConfig {
    pub(crate) fn new(
        engine: &str,
        options: &EngineOptions,
        default_election_timeout_us: u64,
        oldest_version: &'static str,
    ) -> Self {
        Self {
            engine: engine.to_owned(),
            interval_us: options.poll_interval().as_micros() as u64,
            redial_interval: outage::redial_interval(options),
            election_timeout_us: options.election_timeout.map(|timeout| timeout.as_micros() as u64),
            default_election_timeout_us,
            oldest_version,
            possible_balancer: options.possible_balancer().cloned(),
            details_delay: if options.is_brief { BRIEF_COMMAND } else { Duration::ZERO },
        }
    }

    /// Returns a message for the user if `version` is older than the oldest supported version.
    pub(crate) fn too_old(&self, version: &str) -> Option<String> {
        let Self { engine, oldest_version, .. } = self;
        is_older(version, oldest_version)
            .then(|| format!("{engine} {version} is older than {oldest_version}, the oldest supported version"))
    }
}

/// Returns whether `version`, such as `2.10.17-rc.1`, precedes `than`. Returns `false` if `version`
/// is empty or redacted.
pub(in crate::engine) fn is_older(version: &str, than: &str) -> bool {
    let numbers =
        |text: &str| -> Vec<u64> { text.split(['.', '-', '+']).map_while(|part| part.parse().ok()).collect() };
    !numbers(version).is_empty() && numbers(version) < numbers(than)
}

/// The state derived from earlier readings of one process.
#[derive(Debug, Default)]
struct History {
    member: Option<String>,
    position: Option<(usize, RaftPosition)>,
    first_us: Option<u64>,
    role_since_us: u64,
    /// When the position was last read, and when that last succeeded again after a gap.
    position_us: u64,
    returned_us: u64,
    leaderless_since_us: Option<u64>,
    /// An uncommitted index, and when it was first seen.
    backlog: Option<(u64, u64)>,
    /// An applied index that lags the commit index, and when it was first seen.
    stuck: Option<(u64, u64)>,
    /// A commit index that lags the leader's, and when it was first seen.
    behind: Option<(u64, u64)>,
    lag: Option<LagTrend>,
    group: Option<String>,
    commits: VecDeque<(u64, u64)>,
    sizes: Growth,
    revisions: VecDeque<RevisionSample>,
    counters: Option<Counters>,
    /// The last member list and the commit index at that time. Both are kept if the source fails.
    members: Option<(Vec<ListedMember>, u64)>,
    /// When each peer that joined during this history was first seen.
    added_us: BTreeMap<String, u64>,
    cluster: Option<(u128, String)>,
    /// When `members` was last read. `cluster_read_us` is the same for `cluster`.
    members_read_us: u64,
    cluster_read_us: u64,
}

impl History {
    /// Notes the peers that are new in the member list, or among the leader's followers.
    fn note_added_peers(&mut self, reading: &SourceReading, now_us: u64) {
        let Some((known, _)) = &self.members else { return };
        let listed = reading.members.iter().flatten().map(|member| &member.id);
        let followers = reading.position.iter().flat_map(|position| position.followers.iter().flatten());
        for id in listed.chain(followers.map(|follower| &follower.id)) {
            if known.iter().all(|member| member.id != *id) {
                self.added_us.entry(id.clone()).or_insert(now_us);
            }
        }
    }
}

/// Tracks the readings of the member at one address.
#[derive(Debug)]
pub(crate) struct MemberTracker {
    spec: TrackerConfig,
    slots: Vec<Slot>,
    history: History,
    epoch: Epoch,
    /// When the source of the Raft state last reconnected, possibly to a restarted process.
    connected_us: u64,
    /// When the last call for the position ended that took longer than `STALL_US`.
    stalled_us: Option<u64>,
    changes: Vec<(u64, PolledChange)>,
    signals: signals::Pending,
}

impl MemberTracker {
    pub(crate) fn new(spec: TrackerConfig, sources: impl IntoIterator<Item = SourceSpec>) -> Self {
        let slot = |spec| Slot {
            spec,
            last: None,
            began_us: 0,
            ended_us: 0,
            pending_us: None,
            failing_us: None,
            has_succeeded: false,
            rates: Rates::default(),
            confirmation: Confirmation::default(),
        };
        let slots = sources.into_iter().map(slot).collect();
        Self {
            spec,
            slots,
            history: History::default(),
            epoch: Epoch(1),
            connected_us: 0,
            stalled_us: None,
            changes: Vec::new(),
            signals: signals::Pending::default(),
        }
    }

    /// Returns a value from the first source that reports it.
    fn first<'a, T>(&'a self, of: impl Fn(&'a SourceReading) -> Option<T>) -> Option<T> {
        self.slots.iter().filter_map(Slot::reading).find_map(of)
    }

    /// Returns this member's entry in its own member list.
    fn own_entry(&self) -> Option<&ListedMember> {
        let (members, _) = self.history.members.as_ref()?;
        members.iter().find(|member| Some(&member.id) == self.history.member.as_ref())
    }

    fn with_role(&self, role: SourceRole) -> impl Iterator<Item = &Slot> {
        self.slots.iter().filter(move |slot| slot.spec.role == role)
    }

    pub(crate) fn election_timeout_us(&self) -> u64 {
        let reported = || self.first(|reading| reading.election_timeout_us);
        let us = self.spec.election_timeout_us.or_else(reported).unwrap_or(self.spec.default_election_timeout_us);
        // Raise the timeout to at least half the polling interval. Polling is too coarse to observe
        // a shorter one.
        us.max(self.spec.interval_us / 2)
    }

    /// Whether the last call of a source showed a problem that is not confirmed yet.
    pub(super) fn has_doubt(&self, source: usize) -> bool {
        !self.slots[source].confirmation.doubts().is_empty()
    }

    /// Whether a source has no result, because another member has answered since.
    pub(super) fn lacks_result(&self, source: usize) -> bool {
        self.slots[source].last.is_none()
    }

    /// Returns how long ago the member may last have been frozen, or `None` if it has always answered promptly.
    fn since_stall_us(&self, now_us: u64) -> Option<u64> {
        let mut pending = self.with_role(SourceRole::Position).filter_map(|slot| slot.pending_us);
        if pending.any(|began_us| now_us > began_us + STALL_US) {
            return Some(0);
        }
        self.stalled_us.map(|stalled_us| now_us.saturating_sub(stalled_us))
    }

    /// Records the start of a call.
    pub(crate) fn begin(&mut self, source: usize, now_us: u64) {
        self.slots[source].pending_us = Some(now_us);
    }

    /// Records the result of a call. Returns whether another member than before has answered it.
    pub(crate) fn end(
        &mut self,
        source: usize,
        now_us: u64,
        mut result: Result<SourceReading, SourceError>,
        directory: &mut Directory,
    ) -> bool {
        let member = result.as_ref().ok().and_then(|reading| reading.member.clone());
        let is_other_member = member.is_some_and(|member| self.identify(member));
        if let Some(group) = result.as_ref().ok().and_then(|reading| reading.group.clone())
            && self.history.group.replace(group.clone()).is_some_and(|former| former != group)
        {
            let change = "is in a new Raft group with the same name; terms and indices start again";
            self.changes.push((now_us, PolledChange::Other(change.into())));
            self.history = History { member: self.history.member.take(), group: Some(group), ..History::default() };
        }
        let slot = &mut self.slots[source];
        slot.began_us = slot.pending_us.take().unwrap_or(now_us);
        slot.ended_us = now_us;
        if slot.spec.role == SourceRole::Position && now_us > slot.began_us + STALL_US {
            self.stalled_us = Some(now_us);
        }
        slot.confirmation.look(ClusterTime::from_micros(now_us));
        if let Ok(reading) = &mut result {
            reading
                .problems
                .retain(|(cause, _)| !cause.needs_second_look() || slot.confirmation.confirms(*cause, SECOND_LOOK));
        }
        let has_failed = result.as_ref().map_or(true, |reading| matches!(reading.probe, Some(Err(_))));
        slot.failing_us = has_failed.then(|| slot.failing_us.unwrap_or(slot.began_us));
        slot.has_succeeded |= result.is_ok();
        slot.last = Some(result);
        let measurements = slot.measurements(self.history.member.as_ref());
        slot.rates.update(now_us, measurements);
        self.collect_signals(source);
        let slot = &self.slots[source];
        match slot.reading().cloned() {
            Some(reading) => self.add_reading(source, now_us, reading, directory),
            None if slot.spec.role == SourceRole::Counters => self.history.counters = None,
            None => {}
        }
        if let Contact::Lost(_) = self.contact() {
            // The member's state may change unseen while it is unreachable. Reset the parts of the
            // history that rely on continuous observation.
            let History { member, members, cluster, sizes, group, .. } = std::mem::take(&mut self.history);
            self.history = History { member, group, sizes, members, cluster, ..History::default() };
        }
        is_other_member
    }

    /// Records the member's ID. If a different member now responds at this address, resets the
    /// history and returns true.
    fn identify(&mut self, member: String) -> bool {
        let is_other = self.history.member.as_ref().is_some_and(|known| *known != member);
        if is_other {
            self.history = History::default();
            self.signals.note_other_member();
            for slot in &mut self.slots {
                slot.last = slot.last.take().filter(Result::is_err);
                slot.rates = Rates::default();
            }
        }
        self.history.member = Some(member);
        is_other
    }

    fn add_reading(&mut self, source: usize, now_us: u64, reading: SourceReading, directory: &mut Directory) {
        let history = &mut self.history;
        history.note_added_peers(&reading, now_us);
        if let Some(id) = reading.cluster {
            history.cluster_read_us = now_us;
            history.cluster =
                Some((id, reading.cluster_name.as_deref().map_or_else(|| cluster_name(&self.spec.engine, id), text)));
        }
        if let Some(members) = reading.members {
            directory.register(&members);
            history.members_read_us = now_us;
            let commit = history.position.as_ref().and_then(|(_, position)| position.commit);
            history.members = Some((members, commit.unwrap_or(0)));
        }
        // Forget the revisions after a reconnect, because the member may have been restored from a
        // backup.
        if reading.is_new_connection && reading.applied.is_some() {
            history.revisions.clear();
        }
        if let Some(sample) = reading.revision.filter(|sample| history.revisions.front() != Some(sample)) {
            history.revisions.push_front(sample);
            history.revisions.truncate(REVISIONS_MAX);
        }
        if let Some(sample) = reading.counters {
            match &mut history.counters {
                Some(counters) if !counters.is_restart(&sample) => counters.add(now_us, sample),
                Some(_) | None => history.counters = Some(Counters::new(now_us, sample)),
            }
            if let Some(counters) = &mut history.counters {
                counters.keepalives.add(self.slots[source].began_us, now_us, counters.last.keepalives);
            }
        }
        if let Some((bytes, _)) = reading.database {
            history.sizes.add(RealTime::from_micros(now_us), bytes);
        }
        let first_us = now_us.saturating_sub(reading.behind_us.unwrap_or(0));
        if let Some(position) = reading.position.filter(|_| self.position_source() == Some(source)) {
            self.advance(source, now_us, position, reading.is_new_connection, directory);
            self.compare_with_leader(now_us, first_us, directory);
        }
        let commit = self.history.position.as_ref().and_then(|(_, position)| position.commit);
        let applied = self.applied();
        let behind = applied.filter(|applied| commit > Some(*applied));
        let since_us = |applied| self.history.stuck.filter(|(at, _)| *at == applied).map_or(first_us, |(_, us)| us);
        self.history.stuck = behind.map(|applied| (applied, since_us(applied)));
    }

    /// Returns the member's applied index. Both its status reply and its counters may report one.
    /// The higher is used, because the status can be stale after a snapshot is installed.
    fn applied(&self) -> Option<u64> {
        let counted = self.history.counters.as_ref().and_then(|counters| counters.last.applied);
        self.first(|reading| reading.applied).max(counted)
    }

    /// Returns a hash that identifies the member's Raft group. It covers the cluster ID, the group
    /// ID and the member list, because some engines report neither ID.
    ///
    /// After a reconnect, the member may have restarted in another cluster. It therefore gets a
    /// unique hash until its cluster ID and member list have been read again.
    fn group(&self) -> u64 {
        let History { member, cluster, group, members, cluster_read_us, members_read_us, .. } = &self.history;
        let is_outdated = (cluster.is_some() && *cluster_read_us < self.connected_us)
            || (members.is_some() && *members_read_us < self.connected_us);
        let members: BTreeSet<_> = members.iter().flat_map(|(all, _)| all).map(|member| &member.id).collect();
        let identity = (cluster.as_ref().map(|(id, _)| id), group, members, is_outdated.then_some(member));
        BuildHasherDefault::<DefaultHasher>::new().hash_one(identity)
    }

    /// Notes whether the member lags the leader. A new lag counts from `first_us`.
    fn compare_with_leader(&mut self, now_us: u64, first_us: u64, directory: &mut Directory) {
        let before = self.history.behind.take();
        let trend = self.history.lag.take();
        let Some((_, RaftPosition { role, commit: Some(index), .. })) = self.history.position else { return };
        let group = self.group();
        if role == Role::Leader {
            directory.leader_commit = Some(LeaderCommit { group, index, read_us: now_us });
        }
        let is_ahead = |leader: LeaderCommit| {
            leader.group == group && leader.index > index && leader.read_us + STUCK_TIME.as_micros() / 2 > now_us
        };
        if let Some(leader) = directory.leader_commit
            && is_ahead(leader)
        {
            self.history.lag = LagTrend::follow(
                trend,
                Positions { at: ClusterTime::from_micros(now_us), own: index, leader: leader.index },
            );
            self.history.behind = before.filter(|(former, _)| *former == index).or(Some((index, first_us)));
        }
    }

    /// Returns the problems that this member's sources currently report, each with its evidence.
    fn problems(&self) -> impl Iterator<Item = &(Cause, String)> {
        let applies = |reading: &&SourceReading| reading.only_for.is_none() || reading.only_for == self.history.member;
        self.slots.iter().filter_map(Slot::reading).filter(applies).flat_map(|reading| &reading.problems)
    }

    /// Replaces a timeout error with a more specific cause, if another source has since reported
    /// one.
    fn explain(&self, error: &SourceError) -> SourceError {
        let failing_us = self.with_role(SourceRole::Position).filter_map(|slot| slot.failing_us).max();
        let recent = self.slots.iter().filter(|slot| Some(slot.ended_us) >= failing_us).filter_map(Slot::reading);
        if error.failure == ConnectFailure::NoAnswer && recent.clone().any(|reading| reading.is_host_silent) {
            return SourceError::new(ConnectFailure::Timeout, "no response, and a new connection gets none either");
        }
        match recent
            .filter_map(|reading| reading.timeout_cause.as_ref())
            .min_by_key(|(cause, _)| *cause == Cause::NotReady)
        {
            Some((cause, message)) if error.failure == ConnectFailure::NoAnswer => {
                SourceError::reported(*cause, text(message))
            }
            Some(_) | None => SourceError { message: text(&error.message), ..error.clone() },
        }
    }

    /// Returns the index in `slots` of the first source with an up-to-date Raft state.
    ///
    /// A source that is not a `SourceRole::Position` may report that state too. While a `Position`
    /// source is failing, the others count only if they have responded since the failures began.
    fn position_source(&self) -> Option<usize> {
        let failing_us = self.with_role(SourceRole::Position).filter_map(|slot| slot.failing_us).max();
        let has_position = |slot: &&Slot| {
            slot.reading().is_some_and(|reading| reading.position.is_some())
                && (slot.spec.role == SourceRole::Position || failing_us.is_none_or(|us| slot.ended_us >= us))
        };
        let newest_us = self.slots.iter().filter(has_position).map(|slot| slot.ended_us).max()?;
        self.slots.iter().position(|slot| has_position(&slot) && slot.ended_us + OUTDATED_US >= newest_us)
    }

    fn advance(
        &mut self,
        source: usize,
        now_us: u64,
        now: RaftPosition,
        is_new_connection: bool,
        directory: &mut Directory,
    ) {
        if self.history.position.is_some() && now_us > self.history.position_us + self.spec.interval_us + GAP_US {
            self.history.returned_us = now_us;
        }
        self.history.position_us = now_us;
        if is_new_connection {
            self.connected_us = self.slots[source].began_us;
        }
        let history = &mut self.history;
        let before = history.position.take();
        // A new connection normally signals a possible restart, but an HTTP proxy keeps the
        // connection open across restarts. The member's counters would also reveal a restart. If it
        // reports no counters, treat a drop in its commit index as a restart.
        let may_have_restarted =
            history.counters.is_none() && before.as_ref().is_some_and(|(_, before)| now.commit < before.commit);
        if is_new_connection || may_have_restarted || before.as_ref().is_none_or(|(former, _)| *former != source) {
            self.epoch = self.epoch.next();
            history.commits.clear();
        }
        let before = before.map(|(_, position)| position);
        if before.as_ref().is_none_or(|before| (before.role, &before.leader) != (now.role, &now.leader)) {
            history.role_since_us = now_us;
        }
        let has_changed = |before: &RaftPosition| {
            before.leader != now.leader
                || (now.leader.is_some() && before.term.zip(now.term).is_some_and(|(was, is)| was != is))
        };
        if before.as_ref().is_some_and(has_changed) {
            if now.leader.is_some() {
                // A new leader commits an empty entry, which is not a client write. Add one to the
                // earlier commit samples, so that the entry does not count toward the write rate.
                history.commits.iter_mut().for_each(|(_, commit)| *commit = commit.saturating_add(1));
            }
            let change = match now.leader.as_ref().and_then(|leader| directory.id(leader)) {
                _ if now.role == Role::Leader => PolledChange::Elected { term: now.term.map(Term) },
                Some(leader) => PolledChange::Follows { leader, term: now.term.map(Term) },
                None => PolledChange::Other("has lost its leader".into()),
            };
            self.changes.push((now_us, change));
        }
        history.first_us.get_or_insert(now_us);
        let is_leaderless = match now.role {
            Role::Leader => false,
            Role::Follower => now.reports_leader && now.leader.is_none(),
            Role::PreCandidate | Role::Candidate => true,
        };
        history.leaderless_since_us = is_leaderless.then(|| history.leaderless_since_us.unwrap_or(now_us));
        let waiting = |index: &u64| now.commit.is_some_and(|commit| commit < *index);
        let newest = now.last.map(|(index, _)| (index, now_us));
        history.backlog =
            history.backlog.into_iter().chain(newest).find(|(index, _)| newest.is_some() && waiting(index));
        history.commits.extend(now.commit.map(|commit| (now_us, commit)));
        while history.commits.len() > 2 && history.commits[1].0 + RATE_WINDOW_US <= now_us {
            history.commits.pop_front();
        }
        history.position = Some((source, now));
    }

    pub(crate) fn contact(&self) -> Contact {
        if let Some(error) = self
            .slots
            .iter()
            .filter_map(Slot::error)
            .find(|error| error.failure == ConnectFailure::Reported(Cause::Proxy))
        {
            return Contact::Lost(error.clone());
        }
        let positions = || self.with_role(SourceRole::Position);
        // Wait until every `Position` and `Members` source has a result. The first report then has
        // the member names and the best available Raft state.
        let is_early = positions().chain(self.with_role(SourceRole::Members)).any(|slot| slot.last.is_none());
        match self.position_source().map(|source| &self.slots[source]) {
            Some(slot) if !is_early && self.history.position.is_some() => {
                Contact::Live { began_us: slot.began_us, ended_us: slot.ended_us }
            }
            None if positions().all(|slot| slot.error().is_some()) => {
                let errors = || positions().filter_map(Slot::error);
                let error = errors()
                    .find(|error| matches!(error.failure, ConnectFailure::Tls | ConnectFailure::Expired { .. }))
                    .or_else(|| errors().last());
                // Delay reporting a timeout until the `Details` sources have had a chance to
                // explain it.
                let awaits_details = self.with_role(SourceRole::Details).any(|slot| slot.last.is_none());
                let error = error.filter(|error| !(awaits_details && error.failure == ConnectFailure::NoAnswer));
                error.map_or(Contact::Connecting, |error| Contact::Lost(self.explain(error)))
            }
            Some(_) | None => Contact::Connecting,
        }
    }

    /// Returns the outage if the member cannot be connected to. The source that keeps trying is the
    /// last `Position` source, preferably one that has worked before.
    pub(super) fn outage(&self, now_us: u64) -> Option<Outage> {
        let Contact::Lost(_) = self.contact() else { return None };
        let positions = self.slots.iter().enumerate().filter(|(_, slot)| slot.spec.role == SourceRole::Position);
        let (source, slot) = positions.max_by_key(|(_, slot)| slot.has_succeeded)?;
        let error = slot.error().filter(|error| error.is_unreachable && !error.is_persistent)?.clone();
        let is_first_failure = slot.has_succeeded && slot.failing_us == Some(slot.began_us);
        let outage = Outage {
            source,
            is_unconfirmed: is_first_failure && error.failure == ConnectFailure::Other,
            error,
            attempt_took: Duration::from_micros(slot.ended_us.saturating_sub(slot.began_us)),
            redial_interval: self.spec.redial_interval?,
        };
        let pending_for = slot.pending_us.map(|since_us| Duration::from_micros(now_us.saturating_sub(since_us)));
        outage.connected_after().is_none_or(|limit| pending_for < Some(limit)).then_some(outage)
    }

    /// Removes and returns the changes observed in this member so far. Each is a timestamp and a
    /// description.
    pub(crate) fn take_changes(&mut self) -> Vec<(u64, PolledChange)> {
        std::mem::take(&mut self.changes)
    }

    /// Returns a flag that is true if the member may have a problem, followed by the member's role
    /// and leader. Polling speeds up whenever this result changes.
    pub(crate) fn condition(&self, now_us: u64) -> (bool, Option<(Role, Option<String>)>) {
        let history = &self.history;
        let is_long = |since_us: u64| now_us.saturating_sub(since_us) > self.election_timeout_us() / 2;
        let position = history.position.as_ref().map(|(_, position)| position);
        let probe_waits = self.with_role(SourceRole::Probe).any(|slot| {
            (slot.reading().is_some() && slot.failing_us.is_some())
                || (slot.error().is_none() && slot.pending_us.is_some_and(is_long))
        });
        let followers = position.and_then(|position| position.followers.as_ref());
        let is_silent = |id: &str| {
            let traffic = history.counters.as_ref().and_then(|counters| counters.traffic(id, NodeId(0), now_us));
            traffic.is_some_and(|traffic| !traffic.silence.is_zero())
        };
        let is_unlisted =
            followers.zip(history.members.as_ref()).is_some_and(|(all, (listed, _))| all.len() + 1 != listed.len());
        let is_wrong = position.is_none()
            || probe_waits
            || is_unlisted
            || history.leaderless_since_us.is_some()
            || history.backlog.is_some_and(|(_, since_us)| is_long(since_us))
            || followers.into_iter().flatten().any(|follower| is_silent(&follower.id));
        (is_wrong, position.map(|position| (position.role, position.leader.clone())))
    }
}

/// Sanitizes and truncates text from a server.
fn text(untrusted: &str) -> String {
    clip(&safe(untrusted), TEXT_CELLS)
}

/// Returns the cluster name that is displayed and that `--confirm` expects.
pub(in crate::engine) fn cluster_name(engine: &str, id: u128) -> String {
    format!("{engine}-{}", format!("{id:08x}").split_at(8).0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a `MemberTracker` for a leader. One of its sources reports the Raft state, and the
    /// other the cluster ID.
    fn leader(id: &str, directory: &mut Directory) -> MemberTracker {
        let sources =
            [SourceRole::Position, SourceRole::Members].map(|role| SourceSpec { name: "", provides: "", role });
        let mut track =
            MemberTracker::new(TrackerConfig::new("test", &EngineOptions::default(), 1_000_000, "1"), sources);
        track.end(0, 1, Ok(reconnected(id)), directory);
        track.end(1, 2, Ok(SourceReading::default().with_cluster_name("lab".into())), directory);
        track
    }

    fn reconnected(id: &str) -> SourceReading {
        let position = Some(RaftPosition::with_role(Role::Leader));
        SourceReading { member: Some(id.into()), position, is_new_connection: true, ..SourceReading::default() }
    }

    #[test]
    fn broken_connection_is_an_unconfirmed_outage_until_the_next_attempt_fails() {
        let directory = &mut Directory::default();
        let mut track = leader("one", directory);
        for (now_us, is_unconfirmed) in [(3, true), (4, false)] {
            track.end(0, now_us, Err(SourceError::new(ConnectFailure::Other, "reset").unreachable()), directory);
            assert_eq!(track.outage(now_us).unwrap().is_unconfirmed, is_unconfirmed);
        }
        track.end(0, 5, Ok(reconnected("one")), directory);
        assert_eq!(track.outage(5), None);
    }

    #[test]
    fn only_a_slow_call_for_the_position_is_a_stall() {
        let directory = &mut Directory::default();
        let mut track = leader("one", directory);
        track.begin(1, 10);
        track.end(1, 2_000_000, Ok(SourceReading::default()), directory);
        track.begin(0, 2_000_000);
        assert_eq!(track.since_stall_us(2_900_000), None);
        assert_eq!(track.since_stall_us(3_100_000), Some(0));

        // The stall is remembered even if the contact was lost.
        track.end(0, 4_000_000, Err(SourceError::new(ConnectFailure::NoAnswer, "silent").unreachable()), directory);
        track.begin(0, 4_500_000);
        track.end(0, 4_600_000, Ok(reconnected("one")), directory);
        assert_eq!(track.since_stall_us(7_000_000), Some(3_000_000));
    }

    #[test]
    fn reconnected_member_is_grouped_apart_until_its_cluster_name_is_reread() {
        let directory = &mut Directory::default();
        let [mut one, other] = ["one", "other"].map(|id| leader(id, directory));
        assert_eq!(one.group(), other.group());
        one.end(0, 3, Ok(reconnected("one")), directory);
        assert_ne!(one.group(), other.group());
        one.end(1, 4, Ok(SourceReading::default().with_cluster_name("lab".into())), directory);
        assert_eq!(one.group(), other.group());
    }
}
