//! Reads all Raft groups from all servers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;

use super::counts::{Counts, Suspects};
use super::monitor::Monitor;
use super::quotas::{self, Full};
use super::read::{RaftzGroup, Routes, peer_id};
use super::traffic::Traffic;
use super::{META, NO_JETSTREAM};
use crate::engine::EngineOptions;
use crate::engine::polled::directory::Directory;
use crate::engine::polled::reading::{ListedMember, SourceError, SourceReading};
use crate::engine::polled::snapshot;
use crate::engine::polled::track::TrackerConfig;
use crate::model::{Cause, ClusterView, EngineInfo, Repair};
use crate::session::groups::{ReachedLimit, SurveyGroups, Unreplicated};
use crate::transport::net::BoxFuture;
use crate::util::text::safe;

/// Counting the messages costs as much as the rest of a survey, so only one in this many does it.
const COUNT_EVERY: u64 = 12;

struct Server {
    address: String,
    monitor: Monitor,
    /// The server's Raft ID, if it has ever responded.
    id: Option<String>,
    /// Maps internal group names to display names.
    names: BTreeMap<String, String>,
    traffic: Traffic,
    full: Full,
}

/// The state that one server has reported.
struct Report {
    name: String,
    routes: Routes,
    groups: BTreeMap<String, RaftzGroup>,
    problems: Vec<(Cause, String)>,
    /// The messages of each stream, by its internal name, if this survey has counted them.
    counts: BTreeMap<String, Counts>,
}

impl Report {
    /// Returns the members of the metadata group, if it has a leader. Without one, the list may be
    /// a guess.
    fn cluster(&self) -> Option<BTreeSet<&String>> {
        let meta = self.groups.get(META).filter(|meta| meta.leader.is_some())?;
        Some(meta.peer_ids().chain([&meta.id]).collect())
    }
}

/// Leaves out the servers that have formed a cluster of their own, which the session reports and
/// ignores too. Their groups can have the same names as those of the largest cluster.
fn of_largest_cluster(mut reports: Vec<&Report>) -> Vec<&Report> {
    let clusters: Vec<_> = reports.iter().filter_map(|report| report.cluster()).collect();
    let servers_in = |cluster: &BTreeSet<&String>| clusters.iter().filter(|other| *other == cluster).count();
    if let Some(largest) = clusters.iter().rev().max_by_key(|cluster| (servers_in(cluster), cluster.len())) {
        reports.retain(|report| report.cluster().is_none_or(|cluster| !cluster.is_disjoint(largest)));
    }
    reports
}

impl Server {
    async fn read(&mut self, counts_messages: bool) -> Result<Report, SourceError> {
        let was_full = !std::mem::take(&mut self.full).is_empty();
        let (routez, _) = self.monitor.routes().await?;
        self.id = Some(peer_id(&routez.server_name));
        let settings = self.monitor.settings().await?;
        self.traffic.add(&routez);
        let routes = Routes::new(&routez, self.traffic.received_ago_us(), settings.has_only_routes);
        let groups = self.monitor.raft_groups().await?;
        if !groups.contains_key(META) {
            self.monitor.check_enabled().await?;
        }
        if groups.is_empty() {
            return Err(SourceError::reported(Cause::NoRaft, NO_JETSTREAM));
        }
        let mut counts = BTreeMap::new();
        if groups.keys().any(|group| group != META && (counts_messages || !self.names.contains_key(group))) {
            self.names.clear();
            for (group, state) in self.monitor.groups_with_counts().await? {
                counts.extend(state.map(|state| (group.raft_name.clone(), state)));
                self.names.insert(group.raft_name.clone(), group.name());
            }
        }
        if counts_messages || was_full {
            // The other servers report the same limits, so this one's groups count even if the call fails.
            self.full = self.monitor.full().await.unwrap_or_default();
        }
        Ok(Report { name: routez.server_name, routes, groups, problems: settings.problems, counts })
    }
}

pub(super) struct Survey {
    spec: TrackerConfig,
    directory: Directory,
    servers: Vec<Server>,
    meta_engine: Arc<EngineInfo>,
    /// The advice for streams and consumers, which a rescue of the metadata group does not help.
    stream_engine: Arc<EngineInfo>,
    suspects: Suspects,
    surveys: u64,
    /// The internal names of the groups in the last survey.
    groups: BTreeSet<String>,
}

impl Survey {
    pub(super) fn new(options: &EngineOptions) -> Self {
        let server = |address: &String| Server {
            address: address.clone(),
            monitor: Monitor::new(options, address),
            id: None,
            names: BTreeMap::new(),
            traffic: Traffic::default(),
            full: Full::default(),
        };
        let meta_engine = super::ENGINE.info(options);
        let mut stream_engine = meta_engine.clone();
        stream_engine.procedures.retain(|procedure| procedure.repair != Repair::Recover);
        Self {
            spec: super::track_spec(options),
            directory: Directory::default(),
            servers: options.addresses.iter().map(server).collect(),
            meta_engine: Arc::new(meta_engine),
            stream_engine: Arc::new(stream_engine),
            suspects: Suspects::default(),
            surveys: 0,
            groups: BTreeSet::new(),
        }
    }
}

/// Returns a server's reading of one group. A replica that is behind is reported as stuck, which
/// counts only if later surveys find it at the same entry.
fn reading(report: &Report, group: &str, leader_commit: Option<u64>) -> Option<SourceReading> {
    let replica = report.groups.get(group)?;
    let mut reading = replica.reading(&report.name, &report.routes);
    reading.problems.extend(report.problems.iter().cloned());
    if leader_commit > Some(replica.committed) {
        reading.problems.push((Cause::Stuck, format!("it stays at entry {}", replica.committed)));
    }
    Some(reading)
}

impl SurveyGroups for Survey {
    fn survey<'a>(&'a mut self, each: &'a mut (dyn FnMut(ClusterView) + Send)) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let counts_messages = self.surveys.is_multiple_of(COUNT_EVERY) || !self.suspects.is_empty();
            self.surveys += 1;
            self.suspects.look_again();
            let results = join_all(self.servers.iter_mut().map(|server| server.read(counts_messages))).await;
            let servers = || self.servers.iter().zip(&results);
            // Deduplicate the reports by server name, because two addresses may lead to the same
            // server.
            let reports = of_largest_cluster(results.iter().flatten().collect());
            let reports: BTreeMap<_, _> = reports.into_iter().map(|report| (&report.name, report)).collect();
            let groups: BTreeSet<_> = reports.values().flat_map(|report| report.groups.keys()).collect();
            if groups.is_empty() {
                let message = servers().map(|(server, result)| {
                    format!(
                        "{}: {}",
                        server.address,
                        result.as_ref().map_or_else(|error| &*error.message, |_| "it has no Raft groups")
                    )
                });
                return Err(safe(&message.collect::<Vec<_>>().join("; ")));
            }
            self.groups = groups.iter().map(|group| (*group).clone()).collect();
            let replicas = reports.values().flat_map(|report| report.groups.values());
            let mut unmatched: BTreeSet<_> = replicas.flat_map(RaftzGroup::peer_ids).collect();
            unmatched.retain(|id| self.servers.iter().all(|server| server.id.as_ref() != Some(id)));
            // An endpoint that has never reported an ID may belong to any of the `unmatched`
            // members. If there are at least as many such endpoints as unmatched members, assume
            // that they do. The first such endpoint's error then explains why those members are
            // absent.
            let silent: Vec<_> = servers().filter(|(server, _)| server.id.is_none()).collect();
            let silent = silent.first().copied().filter(|_| silent.len() >= unmatched.len());
            let absence = |member: &ListedMember| {
                let own = servers().find(|(server, _)| server.id.as_ref() == Some(&member.id));
                let (_, result) = own.or(silent)?;
                Some(result.as_ref().map_or_else(Clone::clone, |_| {
                    SourceError::reported(Cause::ReplicaStopped, "it does not run this group")
                }))
            };
            for group in groups {
                let replicas = reports.values().filter_map(|report| report.groups.get(group));
                let leader = replicas.filter(|it| it.leader.as_ref() == Some(&it.id)).max_by_key(|it| it.term);
                let leader_commit = leader.map(|leader| leader.committed);
                let mut readings = Vec::new();
                for report in reports.values() {
                    let Some(mut reading) = reading(report, group, leader_commit) else { continue };
                    let others = reports.values().filter(|other| other.name != report.name);
                    let others: Vec<_> = others.filter_map(|other| other.counts.get(group).copied()).collect();
                    // A replica that is copying the stream has not got all messages yet.
                    let is_copying = reading.problems.iter().any(|(cause, _)| *cause == Cause::CatchingUp);
                    if let Some(own) = report.counts.get(group).filter(|_| !is_copying)
                        && let Some(evidence) = self.suspects.check(group, &report.name, *own, &others)
                    {
                        reading.problems.push((Cause::MissingData, evidence));
                    }
                    readings.push(reading);
                }
                let view = snapshot::view(&self.spec, &mut self.directory, readings, absence);
                let name = self.servers.iter().find_map(|server| server.names.get(group)).unwrap_or(group);
                let engine = if group == META { &self.meta_engine } else { &self.stream_engine };
                each(ClusterView { name: name.clone(), engine: Arc::clone(engine), ..view });
                tokio::task::coop::consume_budget().await;
            }
            Ok(())
        })
    }

    fn reached_limits(&self) -> Vec<ReachedLimit> {
        quotas::reached_limits(&self.servers.iter().map(|server| &server.full).collect::<Vec<_>>())
    }

    fn unreplicated_on<'a>(&'a mut self, member: &'a str) -> BoxFuture<'a, Vec<String>> {
        Box::pin(async move {
            let Some(server) = self.servers.iter_mut().find(|server| server.id.as_deref() == Some(member)) else {
                return Vec::new();
            };

            // The streams of a server that does not answer are out of service already.
            let stored = server.monitor.groups_with_counts().await.unwrap_or_default();
            let streams = stored.into_iter().map(|(group, _)| group).filter(|group| group.consumer.is_none());
            streams.filter(|stream| !self.groups.contains(&stream.raft_name)).map(|stream| stream.name()).collect()
        })
    }

    fn unreplicated(&self) -> Option<Unreplicated> {
        Some(Unreplicated {
            what: "streams with one replica",
            step: "`nats stream report` lists them as inaccessible. They return with their server; give those that \
                   matter three replicas then",
        })
    }
}
