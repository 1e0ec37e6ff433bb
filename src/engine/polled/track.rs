//! Turns the readings of one member into a report, for any engine. Pure: callers pass the time, in microseconds.
//!
//! Ages are lower bounds, because they start when a state was first seen. A source whose last call failed contributes nothing.

use std::collections::VecDeque;

use super::counters::Counters;
use super::directory::Directory;
use super::reading::{ListedMember, RaftPosition, SourceError, SourceReading};
use crate::check::revisions::RevisionSample;
use crate::engine::kind::EngineOptions;
use crate::model::exchange::Member;
use crate::model::{
    Access, Alarm, Backlog, ConnectFailure, DatabaseSize, FollowerProgress, Latency, LinkTraffic, NodeReport, Polling,
    ReadProbe, RunState, SourceStatus, Surroundings, Vitals,
};
use crate::raft::{Configuration, Epoch, Index, LogPosition, NodeId, Role, Term};
use crate::session::member::{MemberIdentity, MemberState};
use crate::util::text::{clip, safe};

/// The rate of commits covers this time.
const RATE_WINDOW_US: u64 = 2_000_000;

/// The growth of the database covers this time at most, in samples that are this far apart.
const GROWTH_WINDOW_US: u64 = 3_600_000_000;
const GROWTH_EVERY_US: u64 = 10_000_000;

/// A source with a better position is passed over when its reading is this much older than another's.
const OUTDATED_US: u64 = 1_200_000;

/// How many revisions are kept. Under writes, few samples of two members are close enough to compare.
const REVISIONS_MAX: usize = 64;

/// Longest text from a server, in cells.
const TEXT_CELLS: usize = 300;

/// What a call is for, which decides when it is made and what its failure means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceRole {
    /// Gives the role and the indices. A member on which all of these fail is unreachable.
    Position,
    /// Lists the members.
    Members,
    /// Gives counters. It is called more often while something is wrong.
    Counters,
    /// Makes a linearizable read, which may wait for a long time.
    Probe,
}

/// One of the calls by which members are polled. Where several give the same value, the first one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceSpec {
    pub name: &'static str,
    /// What cannot be seen without it.
    pub provides: &'static str,
    pub role: SourceRole,
}

#[derive(Debug)]
struct Slot {
    spec: SourceSpec,
    last: Option<Result<SourceReading, SourceError>>,
    /// When the call that gave `last` began and ended.
    began_us: u64,
    ended_us: u64,
    /// When the call that is under way began.
    pending_us: Option<u64>,
    /// When the first of the calls that failed in a row began.
    failing_us: Option<u64>,
}

impl Slot {
    fn reading(&self) -> Option<&SourceReading> {
        self.last.as_ref()?.as_ref().ok()
    }

    fn error(&self) -> Option<&SourceError> {
        self.last.as_ref()?.as_ref().err()
    }
}

/// Whether a member answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Contact {
    /// The first calls are under way.
    Connecting,
    /// Its position is from a call that began and ended at these times.
    Live {
        began_us: u64,
        ended_us: u64,
    },
    Lost(SourceError),
}

/// The settings of a [`Track`].
#[derive(Clone, Debug)]
pub struct TrackSpec {
    /// The name of the engine.
    pub engine: String,
    /// The interval of the position sources.
    pub every_us: u64,
    /// The election timeout that the user gave.
    pub election_timeout_us: Option<u64>,
    /// The engine's default, for members that do not report theirs.
    pub default_election_timeout_us: u64,
}

impl TrackSpec {
    #[must_use]
    pub fn new(engine: &str, options: &EngineOptions, default_election_timeout_us: u64) -> Self {
        Self {
            engine: engine.to_owned(),
            every_us: options.poll_interval().as_micros() as u64,
            election_timeout_us: options.election_timeout.map(|timeout| timeout.as_micros() as u64),
            default_election_timeout_us,
        }
    }
}

/// What has been derived from the readings of one process.
#[derive(Debug, Default)]
struct History {
    member: Option<String>,
    position: Option<(usize, RaftPosition)>,
    first_us: Option<u64>,
    role_since_us: u64,
    leaderless_since_us: Option<u64>,
    /// An index that waits to be committed, and since when.
    backlog: Option<(u64, u64)>,
    /// An applied index that stays behind the commit index, and since when.
    stuck: Option<(u64, u64)>,
    commits: VecDeque<(u64, u64)>,
    sizes: VecDeque<(u64, u64)>,
    revisions: VecDeque<RevisionSample>,
    counters: Option<Counters>,
    /// The last member list, and the commit index at that time. It outlasts a failure of its source.
    members: Option<(Vec<ListedMember>, u64)>,
    cluster: Option<(u128, String)>,
}

/// All that is known about the member at one address.
#[derive(Debug)]
pub struct Track {
    spec: TrackSpec,
    slots: Vec<Slot>,
    history: History,
    epoch: Epoch,
    changes: Vec<(u64, String)>,
}

impl Track {
    #[must_use]
    pub fn new(spec: TrackSpec, sources: impl IntoIterator<Item = SourceSpec>) -> Self {
        let slot = |spec| Slot { spec, last: None, began_us: 0, ended_us: 0, pending_us: None, failing_us: None };
        let slots = sources.into_iter().map(slot).collect();
        Self { spec, slots, history: History::default(), epoch: Epoch(1), changes: Vec::new() }
    }

    /// The first value that any source has.
    fn first<'a, T>(&'a self, of: impl Fn(&'a SourceReading) -> Option<T>) -> Option<T> {
        self.slots.iter().filter_map(Slot::reading).find_map(of)
    }

    fn with_role(&self, role: SourceRole) -> impl Iterator<Item = &Slot> {
        self.slots.iter().filter(move |slot| slot.spec.role == role)
    }

    #[must_use]
    pub fn election_timeout_us(&self) -> u64 {
        let reported = || self.first(|reading| reading.election_timeout_us);
        let us = self.spec.election_timeout_us.or_else(reported).unwrap_or(self.spec.default_election_timeout_us);
        // Shorter times cannot be observed by polling.
        us.max(self.spec.every_us / 2)
    }

    /// A call to a source begins.
    pub fn begin(&mut self, source: usize, now_us: u64) {
        self.slots[source].pending_us = Some(now_us);
    }

    /// The call has ended.
    pub fn end(
        &mut self,
        source: usize,
        now_us: u64,
        result: Result<SourceReading, SourceError>,
        directory: &mut Directory,
    ) {
        if let Some(member) = result.as_ref().ok().and_then(|reading| reading.member.clone()) {
            self.identify(member);
        }
        let slot = &mut self.slots[source];
        (slot.began_us, slot.ended_us) = (slot.pending_us.take().unwrap_or(now_us), now_us);
        let has_failed = result.as_ref().map_or(true, |reading| matches!(reading.probe, Some(Err(_))));
        slot.failing_us = has_failed.then(|| slot.failing_us.unwrap_or(slot.began_us));
        slot.last = Some(result);
        match slot.reading().cloned() {
            Some(reading) => self.take(source, now_us, reading, directory),
            None if slot.spec.role == SourceRole::Counters => self.history.counters = None,
            None => {}
        }
        if let Contact::Lost(_) = self.contact() {
            // Nothing is known about the time in between, so ages start again.
            let History { member, members, cluster, sizes, .. } = std::mem::take(&mut self.history);
            self.history = History { member, sizes, members, cluster, ..History::default() };
        }
    }

    /// Behind a load balancer, or after a replacement, another member may answer at the same address.
    fn identify(&mut self, member: String) {
        if self.history.member.as_ref().is_some_and(|known| *known != member) {
            self.history = History::default();
            self.slots.iter_mut().for_each(|slot| slot.last = slot.last.take().filter(Result::is_err));
        }
        self.history.member = Some(member);
    }

    fn take(&mut self, source: usize, now_us: u64, reading: SourceReading, directory: &mut Directory) {
        let history = &mut self.history;
        if let Some(id) = reading.cluster {
            history.cluster =
                Some((id, reading.cluster_name.as_deref().map_or_else(|| cluster_name(&self.spec.engine, id), text)));
        }
        if let Some(members) = reading.members {
            directory.list(&members);
            let commit = history.position.as_ref().and_then(|(_, position)| position.commit);
            history.members = Some((members, commit.unwrap_or(0)));
        }
        // The member may have been restored since the last connection.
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
        }
        if let Some((bytes, _)) = reading.database {
            // After a defragmentation, earlier sizes say nothing about growth.
            history.sizes.retain(|(at_us, size)| *size <= bytes && at_us + GROWTH_WINDOW_US > now_us);
            if history.sizes.back().is_none_or(|(at_us, _)| at_us + GROWTH_EVERY_US <= now_us) {
                history.sizes.push_back((now_us, bytes));
            }
        }
        if let Some(position) = reading.position.filter(|_| self.position_source() == Some(source)) {
            self.advance(source, now_us, position, reading.is_new_connection, directory);
        }
        let commit = self.history.position.as_ref().and_then(|(_, position)| position.commit);
        let applied = self.first(|reading| reading.applied).or_else(|| self.history.counters.as_ref()?.last.applied);
        let behind = applied.filter(|applied| commit > Some(*applied));
        let since_us = |applied| self.history.stuck.filter(|(at, _)| *at == applied).map_or(now_us, |(_, us)| us);
        self.history.stuck = behind.map(|applied| (applied, since_us(applied)));
    }

    /// The source whose position counts: the first that is not outdated. One that is called rarely counts only if it has
    /// answered since the others began to fail.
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
        let history = &mut self.history;
        let before = history.position.take();
        if is_new_connection || before.as_ref().is_none_or(|(former, _)| *former != source) {
            self.epoch = self.epoch.next();
            history.commits.clear();
        }
        let before = before.map(|(_, position)| position);
        if before.as_ref().is_none_or(|before| (before.role, &before.leader) != (now.role, &now.leader)) {
            history.role_since_us = now_us;
        }
        let has_changed = |before: &RaftPosition| {
            before.leader != now.leader
                || now.leader.is_some() && before.term.zip(now.term).is_some_and(|(was, is)| was != is)
        };
        if before.as_ref().is_some_and(has_changed) {
            if now.leader.is_some() {
                // A new leader commits an empty entry, which is no write.
                history.commits.iter_mut().for_each(|(_, commit)| *commit = commit.saturating_add(1));
            }
            let term = now.term.map_or_else(String::new, |term| format!(" in term {term}"));
            self.changes.push((
                now_us,
                match now.leader.as_ref().and_then(|leader| directory.id(leader)) {
                    _ if now.role == Role::Leader => format!("is the leader{term}"),
                    Some(leader) => format!("follows {leader}{term}"),
                    None => "has lost its leader".to_owned(),
                },
            ));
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

    #[must_use]
    pub fn contact(&self) -> Contact {
        let positions = || self.with_role(SourceRole::Position);
        // Names come from the member list, and a better source may be about to answer.
        let is_early = positions().chain(self.with_role(SourceRole::Members)).any(|slot| slot.last.is_none());
        match self.position_source().map(|source| &self.slots[source]) {
            Some(slot) if !is_early && self.history.position.is_some() => {
                Contact::Live { began_us: slot.began_us, ended_us: slot.ended_us }
            }
            None if positions().all(|slot| slot.error().is_some()) => {
                let errors = || positions().filter_map(Slot::error);
                let error = errors().find(|error| error.failure == ConnectFailure::Tls).or_else(|| errors().last());
                error.map_or(Contact::Connecting, |error| {
                    Contact::Lost(SourceError { why: text(&error.why), ..error.clone() })
                })
            }
            Some(_) | None => Contact::Connecting,
        }
    }

    /// Changes that were seen since the last call, with their times.
    pub fn take_changes(&mut self) -> Vec<(u64, String)> {
        std::mem::take(&mut self.changes)
    }

    /// Whether something may be wrong, and the member's role and leader. Counters are read more often when this changes.
    #[must_use]
    pub fn condition(&self, now_us: u64) -> (bool, Option<(Role, Option<String>)>) {
        let history = &self.history;
        let is_long = |since_us: u64| now_us.saturating_sub(since_us) > self.election_timeout_us() / 2;
        let position = history.position.as_ref().map(|(_, position)| position);
        let probe_waits = self.with_role(SourceRole::Probe).any(|slot| {
            slot.reading().is_some() && slot.failing_us.is_some()
                || slot.error().is_none() && slot.pending_us.is_some_and(is_long)
        });
        let followers = position.and_then(|position| position.followers.as_ref());
        let is_silent = |id: &str| {
            let traffic = history.counters.as_ref().and_then(|counters| counters.traffic(id, NodeId(0), now_us));
            traffic.is_some_and(|traffic| traffic.silent_us > 0)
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

    /// Who the member is and what it reports at `now_us`; `None` unless it answers.
    pub fn state(&self, now_us: u64, directory: &mut Directory) -> Option<(MemberIdentity, MemberState)> {
        let Contact::Live { ended_us, .. } = self.contact() else { return None };
        let (own, (_, position)) = self.history.member.as_ref().zip(self.history.position.as_ref())?;
        if let Some(name) = self.first(|reading| reading.name.as_ref()).filter(|_| !directory.is_named(own)) {
            directory.name(own, name, directory.has_name(name));
        }
        let id = directory.id(own)?;
        let known = self.known_members(own, position);
        let member = |(native_id, address): &(&String, Option<&String>)| {
            Some(Member {
                id: directory.id(native_id)?,
                peer_address: String::new(),
                control_address: address.cloned(),
            })
        };
        let members: Vec<_> = known.iter().filter_map(member).collect();
        let peers = known.iter().filter(|(peer, _)| *peer != own);
        let traffic: Vec<_> =
            peers.filter_map(|(peer, _)| self.traffic(position, peer, directory.id(peer)?, now_us)).collect();
        let report = NodeReport {
            epoch: self.epoch,
            role: (!self.is_sealed()).then_some(position.role),
            term: position.term.map(Term),
            voted_for: position.vote.as_ref().and_then(|vote| directory.id(vote)),
            leader: position.leader.as_ref().and_then(|leader| directory.id(leader)),
            first_index: None,
            last: position.last.map(|(index, term)| LogPosition::new(index, term)),
            commit: position.commit.map(Index),
            applied: self.first(|reading| reading.applied).map(Index),
            followers: self.followers(position, &traffic, directory),
            configuration: self.configuration(directory),
            vitals: Vitals { traffic, ..self.vitals(position, ended_us, now_us) },
        };
        let state = MemberState {
            id,
            run_state: if self.is_sealed() { RunState::Sealed } else { RunState::Running },
            report: Some(report),
            own: None,
            now_us,
            faults: Vec::new(),
            links: Vec::new(),
            alarms: self.alarms(id, directory),
            members,
            labels: known.iter().filter_map(|(native_id, _)| directory.label(native_id)).collect(),
            revisions: self.history.revisions.iter().copied().collect(),
            dropped_details: 0,
            surroundings: Surroundings {
                certificate_days: self.first(|reading| reading.certificate_days),
                ..Surroundings::default()
            },
            sent: Vec::new(),
            tail: std::sync::Arc::default(),
        };
        Some((self.identity(id), state))
    }

    fn is_sealed(&self) -> bool {
        self.slots.iter().filter_map(Slot::reading).any(|reading| reading.is_sealed)
    }

    /// What passes between this member and a peer. An age that the engine reports replaces the one derived from counters.
    fn traffic(&self, position: &RaftPosition, native_id: &str, peer: NodeId, now_us: u64) -> Option<LinkTraffic> {
        let counted = self.history.counters.as_ref().and_then(|counters| counters.traffic(native_id, peer, now_us));
        if position.leader_silent_us.is_none() {
            return counted;
        }
        let age_us = position.heard.get(native_id).copied();
        let (received_bytes, sent_bytes) =
            counted.map(|it| (it.received_bytes, it.sent_bytes)).or_else(|| age_us.map(|_| (0, 0)))?;
        Some(LinkTraffic {
            peer,
            received_bytes,
            sent_bytes,
            silent_us: age_us.unwrap_or(0),
            heard_within_us: age_us,
            sending_us: age_us.unwrap_or(0),
        })
    }

    fn identity(&self, node: NodeId) -> MemberIdentity {
        MemberIdentity {
            node,
            cluster: self.history.cluster.clone(),
            epoch: self.epoch,
            version: self.first(|reading| reading.version.as_deref()).map(text).unwrap_or_default(),
            machine: None,
            access: Access::Viewer,
            chaos: false,
            chaos_allowed: false,
            members: Vec::new(),
        }
    }

    /// The members with their addresses. Without a list, these are the ones that the position names.
    fn known_members<'a>(
        &'a self,
        own: &'a String,
        position: &'a RaftPosition,
    ) -> Vec<(&'a String, Option<&'a String>)> {
        let listed = self.history.members.iter().flat_map(|(members, _)| members);
        let mut known: Vec<_> = listed.map(|member| (&member.id, member.address.as_ref())).collect();
        let followers = position.followers.iter().flatten().map(|follower| &follower.id);
        for id in [own].into_iter().chain(&position.leader).chain(followers) {
            if !known.iter().any(|(listed, _)| *listed == id) {
                known.push((id, None));
            }
        }
        known
    }

    fn configuration(&self, directory: &mut Directory) -> Option<Configuration> {
        let (members, commit) = self.history.members.as_ref()?;
        let mut ids = |learners: bool| -> Vec<_> {
            members.iter().filter(|it| it.is_learner == learners).filter_map(|it| directory.id(&it.id)).collect()
        };
        let (voters, learners) = (ids(false), ids(true));
        let last = directory.last_listed().filter(|_| !voters.is_empty())?;
        Some(Configuration::observed(voters, learners, last, Index(*commit)))
    }

    fn followers(
        &self,
        position: &RaftPosition,
        traffic: &[LinkTraffic],
        directory: &mut Directory,
    ) -> Option<Vec<FollowerProgress>> {
        // Before it led, it had no reason to hear the other followers.
        let led_us =
            self.history.counters.as_ref().map_or(0, |it| it.last_us.saturating_sub(self.history.role_since_us));
        let mut followers = Vec::new();
        for follower in position.followers.as_ref()? {
            let id = directory.id(&follower.id)?;
            followers.push(FollowerProgress {
                id,
                match_index: follower.match_index.map(Index),
                next_index: follower.next_index.map(Index),
                mode: follower.mode,
                in_flight: None,
                silent_us: follower.silent_us.or_else(|| {
                    let link = traffic.iter().find(|link| link.peer == id && position.leader_silent_us.is_none())?;
                    Some(link.silent_us.min(led_us))
                }),
                snapshot: None,
                counted: true,
            });
        }
        followers.sort_by_key(|follower| follower.id);
        Some(followers)
    }

    fn alarms(&self, own: NodeId, directory: &mut Directory) -> Vec<Alarm> {
        let raised = self.first(|reading| reading.alarms.as_ref()).into_iter().flatten();
        // Every member repeats all alarms. Attributing each to its cause lets the hub merge the copies.
        let alarm = |it: &super::reading::ClusterAlarm| {
            let node = it.member.as_ref().and_then(|member| directory.id(member)).unwrap_or(own);
            Alarm::of_kind(node, it.kind.clone(), text(&it.text))
        };
        let expiry = self.first(|reading| reading.certificate_warning.clone());
        raised
            .map(alarm)
            .chain(expiry.map(|text| Alarm::of_kind(own, crate::model::AlarmKind::CertificateExpiry, text)))
            .collect()
    }

    /// `read_us` is when the position was read.
    fn vitals(&self, position: &RaftPosition, read_us: u64, now_us: u64) -> Vitals {
        let history = &self.history;
        let counters = history.counters.as_ref();
        let rate = history.commits.front().zip(history.commits.back()).filter(|(old, new)| new.0 > old.0);
        Vitals {
            election_timeout_us: Some(self.election_timeout_us()),
            since_leader_us: match history.leaderless_since_us {
                Some(since_us) => Some(read_us.saturating_sub(since_us)).max(position.leader_silent_us),
                None if position.role != Role::Leader && position.leader_silent_us.is_some() => {
                    position.leader_silent_us
                }
                None => (position.reports_leader || position.role == Role::Leader).then_some(0),
            },
            in_role_us: Some(now_us.saturating_sub(history.role_since_us)),
            backlog: match history.backlog {
                Some((_, since_us)) => Backlog::Waiting(read_us.saturating_sub(since_us)),
                None if position.has_lease || position.last.is_some() && position.commit.is_some() => Backlog::Empty,
                None => Backlog::Unknown,
            },
            unsynced_us: history.stuck.and_then(|(_, since_us)| counters?.without_sync_us(since_us)),
            sync: counters.map(Counters::sync_latency).unwrap_or_default(),
            recent_sync_us: counters.and_then(Counters::recent_sync_us),
            applied_per_second: rate
                .map(|(old, new)| new.1.saturating_sub(old.1) as f32 * 1e6 / (new.0 - old.0) as f32),
            apply_latency: Latency::default(),
            database: self.database(now_us),
            read_probe: self.read_probe(now_us),
            traffic: Vec::new(),
            leaders_seen: counters.and_then(|counters| counters.last.leaders_seen.zip(counters.last.uptime_us)),
            pre_vote: self.first(|reading| reading.pre_vote),
            polling: Some(self.polling(now_us)),
        }
    }

    fn database(&self, now_us: u64) -> Option<DatabaseSize> {
        let (bytes, in_use_bytes) = self.first(|reading| reading.database)?;
        let growth = self
            .history
            .sizes
            .front()
            .map(|(at_us, size)| (bytes.saturating_sub(*size), now_us.saturating_sub(*at_us)));
        Some(DatabaseSize { bytes, in_use_bytes, quota_bytes: self.first(|reading| reading.quota_bytes), growth })
    }

    /// A read that fails or waits counts only after two election timeouts, since an election may explain a shorter time.
    fn read_probe(&self, now_us: u64) -> Option<ReadProbe> {
        let slot = self.with_role(SourceRole::Probe).next().filter(|slot| slot.error().is_none())?;
        let for_us = slot.failing_us.or(slot.pending_us).map_or(0, |since_us| now_us.saturating_sub(since_us));
        let is_long = for_us > 2 * self.election_timeout_us();
        match slot.reading().and_then(|reading| reading.probe.as_ref()) {
            Some(Err(why)) => is_long.then(|| ReadProbe::Failed { why: text(why) }),
            _ if is_long => Some(ReadProbe::Waiting { for_us }),
            Some(Ok(())) => Some(ReadProbe::Ok),
            None => None,
        }
    }

    fn polling(&self, now_us: u64) -> Polling {
        let history = &self.history;
        // Long enough for the margin that `insight` allows a candidate.
        let needed_us = self.election_timeout_us() * 23 / 10;
        let has_failed = self.with_role(SourceRole::Counters).all(|slot| slot.error().is_some());
        let counters = history.counters.as_ref();
        let source = |slot: &Slot| SourceStatus {
            name: slot.spec.name.to_owned(),
            provides: slot.spec.provides.to_owned(),
            missing: slot.error().map(|error| text(&error.why)),
        };
        let reports_ages = history.position.as_ref().is_some_and(|(_, position)| position.leader_silent_us.is_some());
        Polling {
            every_us: self.spec.every_us,
            is_warm: reports_ages
                || self.is_sealed()
                || history.first_us.is_some_and(|first_us| first_us + needed_us <= now_us)
                    && counters.map_or(has_failed, |counters| counters.span_us() >= needed_us),
            counters_age_us: counters.map(|counters| now_us.saturating_sub(counters.last_us)),
            sources: self.slots.iter().map(source).collect(),
            uptime_us: counters.and_then(|counters| counters.last.uptime_us),
            warning: self.first(|reading| reading.warning.as_deref()).map(text),
        }
    }
}

/// A server's text, safe to show.
fn text(untrusted: &str) -> String {
    clip(&safe(untrusted), TEXT_CELLS)
}

/// The name by which the user knows and confirms a cluster.
pub(in crate::engine) fn cluster_name(engine: &str, id: u128) -> String {
    format!("{engine}-{}", format!("{id:08x}").split_at(8).0)
}
