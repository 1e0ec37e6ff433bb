//! Builds the report of a member from its readings and their history.

use std::time::Duration;

use super::{Contact, MemberTracker, Slot, SourceRole, text};
use crate::engine::polled::addresses::Location;
use crate::engine::polled::counters::Counters;
use crate::engine::polled::directory::Directory;
use crate::engine::polled::reading::RaftPosition;
use crate::model::exchange::Member;
use crate::model::lag_trend::LagTrend;
use crate::model::provenance::Provenance;
use crate::model::timing::{LONGEST_ELECTION, STUCK_TIME, WARM_UP};
use crate::model::{
    Access, Alarm, AlarmKind, Backlog, Cause, DatabaseSize, Figures, FollowerProgress, Latency, LinkTraffic,
    NodeEnvironment, NodeReport, PeersHeard, Polling, ReadProbe, RunState, STALE_AGE, SourceStatus, Vitals,
};
use crate::raft::{Configuration, Index, LogPosition, NodeId, Role, Term};
use crate::session::member::{MemberIdentity, MemberState, PolledState};
use crate::util::time::{ClusterDuration, ClusterTime, RealTime, Span};

/// A read is made every second, so an older one means that the next has not returned.
const READ_AGE_MAX_US: u64 = 1_500_000;

/// Disks and load are evaluated from samples that span this time, as they do with default timers.
const SAMPLED_MIN_US: u64 = 2_300_000;

impl MemberTracker {
    /// Returns the member's identity and state, or `None` if the member is not responding.
    pub(crate) fn state(&self, now_us: u64, directory: &mut Directory) -> Option<(MemberIdentity, MemberState)> {
        let Contact::Live { ended_us, .. } = self.contact() else { return None };
        let (own_id, (_, position)) = self.history.member.as_ref().zip(self.history.position.as_ref())?;
        if let Some(name) = self.first(|reading| reading.name.as_ref()).filter(|_| !directory.is_named(own_id)) {
            directory.set_name(own_id, name, directory.has_name(name));
        }
        let id = directory.id(own_id)?;
        let known = self.known_members(own_id, position, directory);
        let member = |(native_id, location): &(&String, Option<Location>)| {
            Some(Member {
                id: directory.id(native_id)?,
                peer_address: self.peer_address(native_id),
                control_address: location.as_ref().map(|location| location.address.clone()),
            })
        };
        let members: Vec<_> = known.iter().filter_map(member).collect();
        let peers = known.iter().filter(|(peer, _)| *peer != own_id);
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
            applied: self.first(|reading| reading.applied).and_then(|_| self.applied()).map(Index),
            followers: self.followers(position, &traffic, directory),
            configuration: self.configuration(directory),
            vitals: Vitals { traffic, ..self.vitals(position, ended_us, now_us) },
        };
        let state = MemberState {
            id,
            run_state: if self.is_sealed() { RunState::Sealed } else { RunState::Running },
            report: Some(report),
            native: None,
            now: ClusterTime::from_micros(now_us),
            faults: Vec::new(),
            links: Vec::new(),
            alarms: self.alarms(id, ended_us, directory),
            members,
            labels: known.iter().filter_map(|(native_id, _)| directory.label(native_id)).collect(),
            revisions: self.history.revisions.iter().copied().collect(),
            polled: Some(self.polled_state(&known, now_us, directory)),
            dropped_details: 0,
            environment: NodeEnvironment {
                certificate_days: self.slots.iter().filter_map(|slot| slot.reading()?.certificate_days).min(),
                ..NodeEnvironment::default()
            },
            sent: Vec::new(),
            tail: std::sync::Arc::default(),
            data: None,
        };
        Some((self.identity(id), state))
    }

    /// Returns the Raft address of a listed member, or an empty string.
    fn peer_address(&self, native_id: &str) -> String {
        let mut listed = self.history.members.iter().flat_map(|(members, _)| members);
        listed.find(|member| member.id == native_id).map_or_else(String::new, |member| text(&member.peer_address))
    }

    fn polled_state(
        &self,
        known: &[(&String, Option<Location>)],
        now_us: u64,
        directory: &mut Directory,
    ) -> PolledState {
        let is_shared_address = self.slots.iter().filter_map(Slot::reading).any(|reading| reading.is_shared_address);
        let own_entry = self.own_entry().map(|own| (own.name.clone(), own.address.clone()));
        let mut state = PolledState { group: self.group(), is_shared_address, own_entry, ..PolledState::default() };
        for (native_id, location) in known {
            let Some(id) = directory.id(native_id) else { continue };
            if location.as_ref().is_some_and(|location| location.is_guess) {
                state.guessed.push(id);
            }
            let contact = |slot: &Slot| {
                Some((
                    id,
                    slot.reading()?
                        .peers
                        .get(*native_id)?
                        .aged(ClusterDuration::from_micros(now_us.saturating_sub(slot.began_us))),
                ))
            };
            state.peers.extend(self.slots.iter().find_map(contact));
        }
        state
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.slots.iter().filter_map(Slot::reading).any(|reading| reading.is_sealed)
    }

    /// Returns the traffic between this member and a peer. Contact times that the engine reports
    /// take precedence over those derived from counters.
    fn traffic(&self, position: &RaftPosition, native_id: &str, peer: NodeId, now_us: u64) -> Option<LinkTraffic> {
        let mut counted = self.history.counters.as_ref().and_then(|counters| counters.traffic(native_id, peer, now_us));
        // A peer owed no messages before it was added.
        if let (Some(link), Some(added_us)) = (&mut counted, self.history.added_us.get(native_id)) {
            link.silence = link.silence.min(ClusterDuration::from_micros(now_us.saturating_sub(*added_us)));
        }
        if position.leader_silent_us.is_none() {
            return counted;
        }
        let age_us = position.peer_contact_us.get(native_id).copied();
        let (received_bytes, sent_bytes) =
            counted.map(|it| (it.received_bytes, it.sent_bytes)).or_else(|| age_us.map(|_| (0, 0)))?;
        Some(LinkTraffic {
            peer,
            received_bytes,
            sent_bytes,
            silence: ClusterDuration::from_micros(age_us.unwrap_or(0)),
            received_within: age_us.map(ClusterDuration::from_micros),
            sending_for: ClusterDuration::from_micros(age_us.unwrap_or(0)),
        })
    }

    fn identity(&self, node: NodeId) -> MemberIdentity {
        MemberIdentity {
            node,
            cluster: self.history.cluster.clone(),
            epoch: self.epoch,
            version: self.first(|reading| reading.version.as_deref()).map_or_default(text),
            machine: None,
            access: Access::Viewer,
            chaos: false,
            chaos_allowed: false,
            provenance: Provenance::default(),
            members: Vec::new(),
        }
    }

    /// Returns the listed members with their addresses, plus any other members that the Raft state
    /// mentions.
    fn known_members<'a>(
        &'a self,
        own_id: &'a String,
        position: &'a RaftPosition,
        directory: &Directory,
    ) -> Vec<(&'a String, Option<Location>)> {
        let listed = self.history.members.as_ref().map_or(&[][..], |(members, _)| members);
        let mut known: Vec<_> =
            listed.iter().map(|member| &member.id).zip(directory.addresses.locate(listed)).collect();
        let followers = position.followers.iter().flatten().map(|follower| &follower.id);
        for id in [own_id].into_iter().chain(&position.leader).chain(followers) {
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
        let voters = ids(false);
        let learners = ids(true);
        let last = directory.last_listed().filter(|_| !voters.is_empty())?;
        Some(Configuration::observed(voters, learners, last, Index(*commit)))
    }

    fn followers(
        &self,
        position: &RaftPosition,
        traffic: &[LinkTraffic],
        directory: &mut Directory,
    ) -> Option<Vec<FollowerProgress>> {
        // Count a peer's silence only from when this member became leader. Silence before that is
        // normal, because followers do not message each other.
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
                silence: follower.silent_us.map(ClusterDuration::from_micros).or_else(|| {
                    let link = traffic.iter().find(|link| link.peer == id && position.leader_silent_us.is_none())?;
                    Some(link.silence.min(ClusterDuration::from_micros(led_us)))
                }),
                snapshot: None,
                counted: true,
            });
        }
        followers.sort_by_key(|follower| follower.id);
        Some(followers)
    }

    fn alarms(&self, own_id: NodeId, read_us: u64, directory: &mut Directory) -> Vec<Alarm> {
        let peer_alarms = self.slots.iter().filter_map(Slot::reading).flat_map(|reading| &reading.peer_problems);
        let peer_alarms: Vec<_> = peer_alarms
            .filter_map(|(peer, cause, message)| {
                Some(Alarm::of_kind(directory.id(peer)?, AlarmKind::Reported(*cause), text(message)))
            })
            .collect();
        let raised = self.first(|reading| reading.alarms.as_ref()).into_iter().flatten();
        // Every member reports the alarms of the whole cluster. Attribute each alarm to the
        // affected member instead of the reporting member, so that duplicates can be merged.
        let alarm = |it: &crate::engine::polled::reading::ClusterAlarm| {
            let node = it.member.as_ref().and_then(|member| directory.id(member)).unwrap_or(own_id);
            Alarm::of_kind(node, it.kind.clone(), text(&it.text))
        };
        let expiry = self.first(|reading| reading.certificate_warning.clone());
        let stuck = self.history.behind.filter(|(_, since_us)| since_us + STUCK_TIME.as_micros() <= read_us);
        let stuck = stuck.map(|(index, _)| {
            (Cause::Stuck, format!("it stays at entry {index}, although the leader has committed more"))
        });
        let falling = self.history.lag.and_then(LagTrend::evidence).map(|text| (Cause::FallingBehind, text));
        raised
            .map(alarm)
            .chain(peer_alarms)
            .chain(
                self.problems()
                    .chain(&stuck)
                    .chain(&falling)
                    .map(|(cause, message)| Alarm::of_kind(own_id, AlarmKind::Reported(*cause), text(message))),
            )
            .chain(expiry.map(|text| Alarm::of_kind(own_id, AlarmKind::CertificateExpiry, text)))
            .collect()
    }

    /// Computes the member's health metrics. `read_us` is the time at which `position` was read.
    fn vitals(&self, position: &RaftPosition, read_us: u64, now_us: u64) -> Vitals {
        let history = &self.history;
        let counters = history.counters.as_ref();
        let rate = history.commits.front().zip(history.commits.back()).filter(|(old, new)| new.0 > old.0);
        Vitals {
            election_timeout: Some(self.election_timeout()),
            since_leader: match history.leaderless_since_us {
                Some(since_us) => Some(read_us.saturating_sub(since_us))
                    .max(position.leader_silent_us)
                    .map(ClusterDuration::from_micros),
                None if position.role != Role::Leader && position.leader_silent_us.is_some() => {
                    position.leader_silent_us.map(ClusterDuration::from_micros)
                }
                None => (position.reports_leader || position.role == Role::Leader).then_some(ClusterDuration::ZERO),
            },
            in_role_for: Some(ClusterDuration::from_micros(now_us.saturating_sub(history.role_since_us))),
            backlog: match history.backlog {
                Some((_, since_us)) => Backlog::Waiting(ClusterDuration::from_micros(read_us.saturating_sub(since_us))),
                None if position.has_lease || (position.last.is_some() && position.commit.is_some()) => Backlog::Empty,
                None => Backlog::Unknown,
            },
            unsynced_for: history
                .stuck
                .and_then(|(_, since_us)| counters?.without_sync_us(since_us))
                .map(Duration::from_micros),
            sync: counters.map_or_default(Counters::sync_latency),
            recent_sync: counters.and_then(Counters::recent_sync_us).map(Duration::from_micros),
            applied_per_second: rate
                .map(|(old, new)| new.1.saturating_sub(old.1) as f32 * 1e6 / (new.0 - old.0) as f32),
            apply_latency: Latency::default(),
            database: self.database(now_us),
            read_probe: self.read_probe(now_us),
            traffic: Vec::new(),
            leaders_seen: counters.and_then(|counters| {
                counters.last.leaders_seen.zip(counters.last.uptime_us.map(ClusterDuration::from_micros))
            }),
            pre_vote: self.first(|reading| reading.pre_vote),
            polling: Some(self.polling(now_us)),
            figures: self.figures(now_us),
        }
    }

    fn election_timeout(&self) -> ClusterDuration {
        ClusterDuration::from_micros(self.election_timeout_us())
    }

    fn figures(&self, now_us: u64) -> Figures {
        // While a call hangs, the figures of the call before it no longer describe the member.
        let is_current = |slot: &&Slot| slot.pending_us.is_none_or(|since_us| now_us < since_us + STALE_AGE.micros());
        self.slots.iter().rev().filter(is_current).flat_map(|slot| slot.rates.figures.clone()).collect()
    }

    fn database(&self, now_us: u64) -> Option<DatabaseSize> {
        let (bytes, in_use_bytes) = self.first(|reading| reading.database)?;
        let growth = self.history.sizes.sustained(RealTime::from_micros(now_us), bytes);
        Some(DatabaseSize { bytes, in_use_bytes, quota_bytes: self.first(|reading| reading.quota_bytes), growth })
    }

    /// Returns the result of the read that probes the member's health. Reads can fail or block
    /// during a normal election, so that is reported only after two election timeouts.
    fn read_probe(&self, now_us: u64) -> Option<ReadProbe> {
        let slot = self.with_role(SourceRole::Probe).next().filter(|slot| slot.error().is_none())?;
        // While the console could not reach the member, its reads said nothing about it.
        let since_us = slot.failing_us.or(slot.pending_us).map(|since_us| since_us.max(self.history.returned_us));
        let for_us = since_us.map_or(0, |since_us| now_us.saturating_sub(since_us));
        let lasted = ClusterDuration::from_micros(for_us);
        let is_long = lasted > LONGEST_ELECTION.of(self.election_timeout());
        match slot.reading().and_then(|reading| reading.probe.as_ref()) {
            Some(Err(message)) => is_long.then(|| ReadProbe::Failed { message: text(message) }),
            _ if is_long => Some(ReadProbe::Waiting { lasted }),
            Some(Ok(())) => Some(ReadProbe::Ok),
            None => None,
        }
    }

    fn peers_heard(&self) -> Option<PeersHeard> {
        let (members, _) = self.history.members.as_ref()?;
        self.history.counters.as_ref()?.keepalives.heard(members.len().saturating_sub(1))
    }

    pub(in crate::engine::polled) fn has_keepalives(&self) -> bool {
        self.history.counters.as_ref().is_some_and(|counters| counters.keepalives.heard(0).is_some())
    }

    /// Whether all links of the member are known to work, without waiting for Raft's own traffic. A
    /// recent linearizable read shows that for its leader, and the keepalives for every other peer.
    fn has_working_links(&self, now_us: u64) -> bool {
        let is_recent = |slot: &Slot| slot.failing_us.is_none() && now_us < slot.began_us + READ_AGE_MAX_US;
        let has_read =
            self.read_probe(now_us) == Some(ReadProbe::Ok) && self.with_role(SourceRole::Probe).all(is_recent);

        let members = self.history.members.as_ref().map_or(0, |(members, _)| members.len());
        let hears_all = self.peers_heard().is_some_and(|heard| heard.at_least + 1 >= members);
        let is_sampled = self.history.counters.as_ref().is_some_and(|counters| counters.span_us() >= SAMPLED_MIN_US);
        has_read && hears_all && is_sampled
    }

    fn polling(&self, now_us: u64) -> Polling {
        let history = &self.history;
        let needed_us = WARM_UP.of(self.election_timeout()).as_micros();
        let has_failed = self.with_role(SourceRole::Counters).all(|slot| slot.error().is_some());
        let counters = history.counters.as_ref();
        let source = |slot: &Slot| SourceStatus {
            name: slot.spec.name.to_owned(),
            provides: slot.spec.provides.to_owned(),
            missing: slot.error().map(|error| text(&error.message)),
        };
        let reports_ages = history.position.as_ref().is_some_and(|(_, position)| position.leader_silent_us.is_some());
        let has_enough_samples = history.first_us.is_some_and(|first_us| first_us + needed_us <= now_us)
            && counters.map_or(has_failed, |counters| counters.span_us() >= needed_us);
        let needs_samples = !reports_ages && self.with_role(SourceRole::Counters).next().is_some();
        let too_old = self.first(|reading| self.spec.too_old(reading.version.as_ref()?));
        let warning = too_old.as_deref().or_else(|| self.first(|reading| reading.warning.as_deref()));
        let advice = self.first(|reading| reading.setting_advice.as_deref());
        Polling {
            interval: Duration::from_micros(self.spec.interval_us),
            is_warm: (has_enough_samples || !needs_samples || self.has_working_links(now_us))
                && self.with_role(SourceRole::Details).all(|slot| slot.last.is_some())
                && !(0..self.slots.len()).any(|source| self.has_doubt(source)),
            counters_age: counters
                .map(|counters| now_us.saturating_sub(counters.last_us))
                .map(ClusterDuration::from_micros),
            sources: self.slots.iter().map(source).collect(),
            uptime: counters.and_then(|counters| counters.last.uptime_us).map(ClusterDuration::from_micros),
            started_unix_ms: counters.and_then(|counters| counters.last.started_unix_ms),
            has_had_slow_syncs: counters.is_some_and(Counters::has_had_slow_syncs),
            peers_heard: self.peers_heard(),
            since_stall: self.since_stall_us(now_us).map(ClusterDuration::from_micros),
            is_about_setting: warning.is_none() && advice.is_some(),
            warning: warning.or(advice).map(text),
        }
    }
}
