//! Polls one group on one server.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use super::META;
use super::monitor::{Group, Monitor, Settings};
use super::read::{RaftzGroup, Routez, peer_id};
use crate::engine::kind::EngineOptions;
use crate::engine::polled::Source;
use crate::engine::polled::addresses::MemberAddresses;
use crate::engine::polled::reading::{CounterSample, SourceError, SourceReading};
use crate::engine::polled::track::{SourceRole, SourceSpec};
use crate::model::ConnectFailure;
use crate::transport::net::BoxFuture;
use crate::util::sync::lock;

/// Listing all streams is expensive, so a server that lacks the group is asked again only this often.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(30);

/// What the servers of one session share.
pub(super) struct Cluster {
    pub(super) options: EngineOptions,
    addresses: Mutex<MemberAddresses>,
    /// The group that is followed, once a server has resolved its name.
    pub(super) group: Mutex<Option<Group>>,
}

impl Cluster {
    pub(super) fn new(options: EngineOptions) -> Self {
        let group = options.group.as_ref().is_none_or(|name| name == META).then(Group::meta);
        Self { addresses: Mutex::new(MemberAddresses::new(&options.addresses)), group: Mutex::new(group), options }
    }

    /// Whether the console has started this cluster.
    pub(super) const fn is_own(&self) -> bool {
        !self.options.own_members.is_empty()
    }
}

/// Bytes received from and sent to each peer. A route's own counters end with its connection.
#[derive(Default)]
struct Traffic {
    routes: BTreeMap<u64, (u64, u64)>,
    peers: BTreeMap<String, (u64, u64)>,
}

impl Traffic {
    /// Returns the totals of the peers that are connected.
    fn add(&mut self, routez: &Routez) -> BTreeMap<String, (u64, u64)> {
        let (before, mut connected) = (std::mem::take(&mut self.routes), BTreeMap::new());
        for route in &routez.routes {
            let (was, peer) = (before.get(&route.rid).copied().unwrap_or_default(), peer_id(&route.remote_name));
            let total = self.peers.entry(peer.clone()).or_default();
            total.0 = total.0.saturating_add(route.in_bytes.saturating_sub(was.0));
            total.1 = total.1.saturating_add(route.out_bytes.saturating_sub(was.1));
            self.routes.insert(route.rid, (route.in_bytes, route.out_bytes));
            connected.insert(peer, *total);
        }
        connected
    }
}

pub(super) struct Server {
    cluster: Arc<Cluster>,
    address: String,
    monitor: Monitor,
    /// Read once for each connection.
    settings: Option<(Settings, Instant)>,
    looked_up: Option<(Instant, SourceError)>,
    traffic: Traffic,
}

impl Server {
    pub(super) fn new(cluster: &Arc<Cluster>, address: &str) -> Self {
        let monitor = Monitor::new(&cluster.options, address);
        Self {
            cluster: Arc::clone(cluster),
            address: address.to_owned(),
            monitor,
            settings: None,
            looked_up: None,
            traffic: Traffic::default(),
        }
    }

    /// The state of the followed group, if this server runs it.
    pub(super) async fn state(&mut self) -> Result<Option<RaftzGroup>, SourceError> {
        let Some(group) = lock(&self.cluster.group).clone() else { return Ok(None) };
        let raftz = self.monitor.raft(&group.account, Some(&group.raft_name)).await?;
        Ok(raftz.into_values().find_map(|mut groups| groups.remove(&group.raft_name)))
    }

    /// Resolves the name again, because a stream that is created anew or scaled gets another group.
    async fn look_up(&mut self, wanted: &str) -> Result<RaftzGroup, SourceError> {
        if let Some((_, error)) =
            self.looked_up.as_ref().filter(|(at, _)| at.elapsed() < LOOKUP_INTERVAL && !self.cluster.is_own())
        {
            return Err(error.clone());
        }
        let all = if wanted == META { Vec::new() } else { self.monitor.groups().await? };
        let exact = all.iter().find(|group| group.name() == wanted || group.raft_name == wanted);
        let found = exact
            .map_or_else(|| all.iter().filter(|group| group.short_name() == wanted).collect(), |group| vec![group]);
        let why = match found[..] {
            [] if wanted == META => "it is not part of a JetStream cluster".to_owned(),
            [] => format!("it has no Raft group `{wanted}`; `raft-tui groups` lists them"),
            [group] => {
                *lock(&self.cluster.group) = Some(group.clone());
                if let Some(state) = self.state().await? {
                    return Ok(state);
                }
                format!("`{wanted}` is not replicated, so it has no Raft group")
            }
            [one, other, ..] => {
                format!("`{wanted}` exists in several accounts: write `{}` or `{}`", one.name(), other.name())
            }
        };
        Err(self.looked_up.insert((Instant::now(), SourceError::new(ConnectFailure::Other, why))).1.clone())
    }

    async fn read(&mut self) -> Result<SourceReading, SourceError> {
        let (routez, reply) = self.monitor.routes().await?;
        lock(&self.cluster.addresses).identify(&self.address, &peer_id(&routez.server_name));
        let (settings, read_at) = match self.settings.take().filter(|_| !reply.is_new_connection) {
            Some(known) => known,
            None => (self.monitor.settings().await?, Instant::now()),
        };
        self.settings = Some((settings.clone(), read_at));
        let wanted = self.cluster.options.group.clone().unwrap_or_else(|| META.to_owned());
        let state = match self.state().await? {
            Some(state) => state,
            None => self.look_up(&wanted).await?,
        };
        let mut reading =
            state.reading(&routez.server_name, settings.has_only_routes.then(|| routez.connected()).as_ref());
        lock(&self.cluster.addresses).complete(reading.members.as_deref_mut().unwrap_or_default(), false);
        reading.counters = Some(CounterSample {
            started_unix_ms: settings.started_unix_ms,
            uptime_us: settings.uptime.map(|uptime| (uptime + read_at.elapsed()).as_micros() as u64),
            traffic: settings.has_only_routes.then(|| self.traffic.add(&routez)),
            ..CounterSample::default()
        });
        // The metadata group of a supercluster spans clusters with different names.
        let cluster = if settings.has_only_routes { &settings.cluster } else { "nats" };
        let reading = reading.of_cluster(format!("{cluster}:{wanted}"));
        Ok(reply.complete(SourceReading { version: Some(settings.version), warning: settings.sync_warning, ..reading }))
    }
}

impl Source for Server {
    fn spec(&self) -> SourceSpec {
        SourceSpec { name: "/raftz", provides: "roles, terms and indices", role: SourceRole::Position }
    }

    fn every(&self) -> Duration {
        self.cluster.options.poll_interval()
    }

    fn poll(&mut self) -> BoxFuture<'_, Result<SourceReading, SourceError>> {
        Box::pin(self.read())
    }
}
