//! Reads all Raft groups from all servers.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;

use super::META;
use super::monitor::{Group, Monitor};
use super::read::{RaftzGroup, peer_id};
use crate::engine::kind::EngineOptions;
use crate::engine::polled::directory::Directory;
use crate::engine::polled::reading::{ListedMember, SourceError};
use crate::engine::polled::snapshot;
use crate::engine::polled::track::TrackSpec;
use crate::model::{ClusterView, ConnectFailure};
use crate::session::groups::SurveyGroups;
use crate::transport::net::BoxFuture;
use crate::util::text::safe;

struct Server {
    address: String,
    monitor: Monitor,
    /// Its Raft id, if it has ever responded.
    id: Option<String>,
    /// The names of its groups, by their internal names.
    names: BTreeMap<String, String>,
}

/// All that one server reported.
struct Report {
    name: String,
    routes: Option<BTreeSet<String>>,
    groups: BTreeMap<String, RaftzGroup>,
}

impl Server {
    async fn read(&mut self) -> Result<Report, SourceError> {
        let (routez, _) = self.monitor.routes().await?;
        self.id = Some(peer_id(&routez.server_name));
        let routes = self.monitor.settings().await?.has_only_routes.then(|| routez.connected());
        let mut groups = BTreeMap::new();
        for account in self.monitor.accounts().await? {
            groups.extend(self.monitor.raft(&account, None).await?.into_values().flatten());
        }
        if groups.keys().any(|group| group != META && !self.names.contains_key(group)) {
            let named = |group: Group| (group.raft_name.clone(), group.name());
            self.names = self.monitor.groups().await?.into_iter().map(named).collect();
        }
        Ok(Report { name: routez.server_name, routes, groups })
    }
}

pub(super) struct Survey {
    spec: TrackSpec,
    directory: Directory,
    servers: Vec<Server>,
}

impl Survey {
    pub(super) fn new(options: &EngineOptions) -> Self {
        let server = |address: &String| Server {
            address: address.clone(),
            monitor: Monitor::new(options, address),
            id: None,
            names: BTreeMap::new(),
        };
        Self {
            spec: super::track_spec(options),
            directory: Directory::default(),
            servers: options.addresses.iter().map(server).collect(),
        }
    }
}

impl SurveyGroups for Survey {
    fn survey<'a>(&'a mut self, each: &'a mut (dyn FnMut(ClusterView) + Send)) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let results = join_all(self.servers.iter_mut().map(Server::read)).await;
            let servers = || self.servers.iter().zip(&results);
            // Two addresses may lead to the same server.
            let reports: BTreeMap<_, _> = results.iter().flatten().map(|report| (&report.name, report)).collect();
            let groups: BTreeSet<_> = reports.values().flat_map(|report| report.groups.keys()).collect();
            if groups.is_empty() {
                let why = servers().map(|(server, result)| {
                    format!(
                        "{}: {}",
                        server.address,
                        result.as_ref().map_or_else(|error| &*error.why, |_| "it has no Raft groups")
                    )
                });
                return Err(safe(&why.collect::<Vec<_>>().join("; ")));
            }
            let absence = |member: &ListedMember| {
                let own = servers().find(|(server, _)| server.id.as_ref() == Some(&member.id));
                match own.or_else(|| servers().find(|(server, _)| server.id.is_none())) {
                    Some((_, Err(error))) => error.clone(),
                    Some((_, Ok(_))) => SourceError::new(ConnectFailure::Other, "it does not run this group"),
                    None => {
                        SourceError::new(ConnectFailure::Other, "its monitoring address is not among the endpoints")
                    }
                }
            };
            for group in groups {
                let reading =
                    |report: &&Report| Some(report.groups.get(group)?.reading(&report.name, report.routes.as_ref()));
                let view = snapshot::view(
                    &self.spec,
                    &mut self.directory,
                    reports.values().filter_map(reading).collect(),
                    absence,
                );
                let name = self.servers.iter().find_map(|server| server.names.get(group)).unwrap_or(group);
                each(ClusterView { name: name.clone(), ..view });
                tokio::task::coop::consume_budget().await;
            }
            Ok(())
        })
    }
}
