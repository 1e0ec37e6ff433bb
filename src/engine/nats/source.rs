//! Polls one group on one server.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::Instant;

use super::monitor::{Group, Monitor, Settings};
use super::read::{RaftzGroup, Routes, Routez, peer_id};
use super::signals::{ROUND_TRIP, SLOW_ROUND_TRIPS};
use super::traffic::Traffic;
use super::{META, NO_JETSTREAM};
use crate::engine::EngineOptions;
use crate::engine::polled::Source;
use crate::engine::polled::json::go_duration;
use crate::engine::polled::reading::{CounterSample, SourceError, SourceReading, gauges};
use crate::engine::polled::track::{SourceRole, SourceSpec};
use crate::engine::signals::SLOW_LINK;
use crate::model::signal::{Reading, Value};
use crate::model::{Cause, ConnectFailure, Figure};
use crate::transport::net::BoxFuture;
use crate::util::sync::lock;

/// The interval between lookups of the group's name. It is long because each lookup lists all
/// streams, which is expensive.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(30);
const MISSING_LOOKUP_INTERVAL: Duration = Duration::from_secs(2);

/// The state that the pollers of all servers share.
pub(super) struct Cluster {
    pub(super) options: EngineOptions,
    /// The time and the result of the last lookup.
    lookup: tokio::sync::Mutex<Option<(Instant, Result<(), String>)>>,
    /// The Raft group that the session watches, or `None` until its name is resolved.
    pub(super) group: Mutex<Option<Group>>,
}

impl Cluster {
    pub(super) fn new(options: EngineOptions) -> Self {
        let group = options.group.as_ref().is_none_or(|name| name == META).then(Group::meta);
        Self { lookup: tokio::sync::Mutex::default(), group: Mutex::new(group), options }
    }

    /// Finds the Raft group named `wanted`. All servers are asked, because each knows only its own
    /// streams. Once a group has been found, further lookups match only in the same NATS account.
    async fn resolve(&self, wanted: &str) -> Result<(), String> {
        let list = |address| async move {
            let mut monitor = Monitor::new(&self.options, address);
            // Call `routes` first to fail fast on a frozen server. Its timeout is much shorter than
            // that of `groups`.
            monitor.routes().await?;
            monitor.groups().await
        };
        let lists = join_all(self.options.addresses.iter().map(|address| list(address))).await;
        let mut followed = lock(&self.group);
        let matches = |group: &&Group| match &*followed {
            Some(followed) => group.unique_name() == followed.unique_name(),
            None => [&group.name(), &group.unique_name(), &group.short_name(), &group.raft_name]
                .iter()
                .any(|name| *name == wanted),
        };
        let mut found: Vec<_> = lists.iter().flatten().flatten().filter(matches).collect();
        if found.iter().any(|group| group.name() == wanted) {
            found.retain(|group| group.name() == wanted);
        }
        let names: BTreeSet<_> = found.iter().map(|group| group.unique_name()).collect();
        if names.len() > 1 {
            return Err(format!(
                "`{wanted}` exists in several accounts: write `{}`",
                Vec::from_iter(names).join("` or `")
            ));
        }
        // Choose the group that most servers report. A partitioned server may still have an
        // outdated group with the same name.
        let usual = found.iter().max_by_key(|group| found.iter().filter(|other| other == group).count());
        *followed = Some(
            (*usual.ok_or_else(|| format!("it has no Raft group `{wanted}`; `raft-tui groups` lists them"))?).clone(),
        );
        Ok(())
    }

    /// Resolves the group name, or returns a recent result. Lookups must repeat because a recreated
    /// or scaled stream gets a new Raft group.
    async fn look_up(&self, wanted: &str, has_vanished: bool) -> Result<(), String> {
        let mut last = self.lookup.lock().await;
        if let Some((at, result)) = &*last {
            let interval = if result.is_ok() { LOOKUP_INTERVAL } else { MISSING_LOOKUP_INTERVAL };
            if at.elapsed() < interval && !has_vanished && !self.is_launched() {
                return result.clone();
            }
        }
        let result = self.resolve(wanted).await;
        *last = Some((Instant::now(), result.clone()));
        result
    }

    /// Whether the console has started this cluster.
    pub(super) const fn is_launched(&self) -> bool {
        !self.options.launched_members.is_empty()
    }
}

/// Returns the readings of the last round trips to each peer, of which each route has one.
fn round_trips(routez: &Routez) -> Vec<Reading> {
    let mut by_peer = BTreeMap::<_, Vec<f64>>::new();
    for route in &routez.routes {
        if let Some(us) = go_duration(&route.rtt) {
            by_peer.entry(peer_id(&route.remote_name)).or_default().push(us as f64);
        }
    }
    let mut readings = Vec::new();
    for (peer, times) in by_peer {
        let least = times.iter().copied().fold(f64::MAX, f64::min);
        let slow = times.iter().filter(|us| **us >= SLOW_LINK).count() as f64 / times.len() as f64;
        for (source, value) in [(ROUND_TRIP, least), (SLOW_ROUND_TRIPS, slow)] {
            readings.push(Reading::Value { source, peer: Some(peer.clone()), value: Value::Gauge(value) });
        }
    }
    readings
}

pub(super) struct Server {
    cluster: Arc<Cluster>,
    monitor: Monitor,
    /// The server's settings, and when they were read. They are read once per connection.
    settings: Option<(Settings, Instant)>,
    /// The term and commit index seen by the previous poll, or `None` if the server was not running
    /// the group then.
    previous: Option<(u64, u64)>,
    traffic: Traffic,
}

impl Server {
    pub(super) fn new(cluster: &Arc<Cluster>, address: &str) -> Self {
        let monitor = Monitor::new(&cluster.options, address);
        Self { cluster: Arc::clone(cluster), monitor, settings: None, previous: None, traffic: Traffic::default() }
    }

    /// Returns the internal name and state of the Raft group that the session watches. Returns
    /// `None` if this server does not run the group.
    pub(super) async fn state(&mut self) -> Result<Option<(String, RaftzGroup)>, SourceError> {
        let Some(group) = lock(&self.cluster.group).clone() else { return Ok(None) };
        let state = self.monitor.raft_group(&group.account, &group.raft_name).await?;
        Ok(state.map(|state| (group.raft_name, state)))
    }

    /// Looks up the Raft group named `wanted` again, because this server did not list it. If the
    /// group is still missing, the error says why.
    async fn look_up(&mut self, wanted: &str) -> Result<(String, RaftzGroup), SourceError> {
        let error = |message: String| SourceError::reported(Cause::ReplicaStopped, message);
        self.monitor.check_enabled().await?;
        if wanted == META {
            return Err(SourceError::reported(Cause::NoRaft, NO_JETSTREAM));
        }
        self.cluster.look_up(wanted, self.previous.take().is_some()).await.map_err(error)?;
        self.state().await?.ok_or_else(|| error(format!("it has no replica of `{wanted}`, or that is not replicated")))
    }

    async fn read(&mut self) -> Result<SourceReading, SourceError> {
        let (routez, mut reply) = self.monitor.routes().await?;
        let member = Some(peer_id(&routez.server_name));
        let (settings, read_at) = match self.settings.take().filter(|_| !reply.is_new_connection) {
            Some(known) => known,
            None => (self.monitor.settings().await?, Instant::now()),
        };
        self.settings = Some((settings.clone(), read_at));
        let wanted = self.cluster.options.group.clone().unwrap_or_else(|| META.to_owned());
        let (group, state) = match self.state().await? {
            Some(found) => found,
            None => self.look_up(&wanted).await.map_err(|error| SourceError { member: member.clone(), ..error })?,
        };
        if member.as_ref() != Some(&state.id) {
            return Err(SourceError::new(
                ConnectFailure::Other,
                "several servers respond here: list each server's own address",
            ));
        }
        // A server can reset a damaged replica without restarting, which lowers the term or commit
        // index. Set `is_new_connection` in that case, so that the reset counts as a possible
        // restart.
        let was_reset = self
            .previous
            .replace((state.term, state.committed))
            .is_some_and(|(term, commit)| state.term < term || state.committed < commit);
        reply.is_new_connection |= was_reset;
        let traffic = self.traffic.add(&routez);
        let routes = Routes::new(&routez, self.traffic.received_ago_us(), settings.has_only_routes);
        let mut reading = state.reading(&routez.server_name, &routes);
        reading.group = Some(group);
        let round_trip_us = routez.routes.iter().filter_map(|route| go_duration(&route.rtt)).max();
        reading.measurements = gauges([(Figure::PeerRoundTrip, round_trip_us)]);
        reading.signals = round_trips(&routez);
        let led_ms = state.leader_since.as_ref().and_then(|time| reply.age_ms(time));
        reading.signals.extend(led_ms.map(|ms| Reading::LeaderAge(Duration::from_millis(ms))));
        // Ignore an incomplete member list. A server lists only the peers that it has contacted.
        reading.members.take_if(|members| members.len() < state.quorum_needed);
        reading.counters = Some(CounterSample {
            started_unix_ms: settings.started_unix_ms,
            uptime_us: settings.uptime.map(|uptime| (uptime + read_at.elapsed()).as_micros() as u64),
            traffic: settings.has_only_routes.then_some(traffic),
            ..CounterSample::default()
        });
        // In a NATS supercluster, the metadata group spans clusters with different names. Use a
        // fixed name there, so that all its servers count as one cluster.
        let cluster = if settings.has_only_routes { &settings.cluster } else { "nats" };
        // A server with no routes (connections to other servers) is probably misconfigured. Ignore
        // its cluster name, so that it is not mistaken for a member of a second cluster.
        let is_named =
            !routez.routes.is_empty() || !settings.has_only_routes || self.cluster.options.addresses.len() == 1;
        let reading = if is_named { reading.with_cluster_name(format!("{cluster}:{wanted}")) } else { reading };
        Ok(reply.annotate(SourceReading {
            version: Some(settings.version),
            setting_advice: settings.sync_warning,
            ..reading
        }))
    }
}

impl Source for Server {
    fn spec(&self) -> SourceSpec {
        SourceSpec { name: "/raftz", provides: "roles, terms and indices", role: SourceRole::Position }
    }

    fn interval(&self) -> Duration {
        self.cluster.options.poll_interval()
    }

    fn poll(&mut self) -> BoxFuture<'_, Result<SourceReading, SourceError>> {
        Box::pin(self.read())
    }
}
