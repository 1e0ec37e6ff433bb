//! Identifies the cluster behind the given endpoints, and finds a direct address for each member.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;

use super::{EtcdError, READ_TIMEOUT};
use crate::engine::EngineOptions;
use crate::engine::etcd::api::Api;
use crate::engine::etcd::calls::Cluster;
use crate::engine::etcd::messages::Member;
use crate::engine::polled::track::cluster_name;

/// How many connections are made to each endpoint, to find out whether it is a load balancer.
const SAMPLES: usize = 8;

/// An endpoint that has responded.
struct Endpoint {
    api: Api,
    /// The member lists received at this endpoint, keyed by the sender's cluster ID and member ID.
    lists: BTreeMap<(u64, u64), Vec<Member>>,
}

pub(super) struct Endpoints {
    pub(super) cluster_id: u64,
    responding: Vec<Endpoint>,
}

/// Creates a client for `address` with its own login. With a shared login, a frozen member could
/// block the other clients, and a member of another cluster could replace their token.
fn connect(options: &EngineOptions, address: &str, login_addresses: Vec<String>) -> Api {
    Api::new(&Arc::new(Cluster::new(options.clone()).logging_in_at(login_addresses)), address)
}

impl Endpoint {
    async fn sample(api: Api) -> Result<Self, String> {
        let list = || api.member_list(READ_TIMEOUT);
        let first = list().await.map_err(|error| format!("{}: {}", api.member.address, error.message))?;
        // Concurrent calls use separate connections, so a load balancer may route them to different
        // members.
        let replies = join_all((0..SAMPLES).map(|_| list())).await.into_iter().flatten().chain([first]);
        let lists = replies.map(|reply| {
            let header = reply.header.unwrap_or_default();
            ((header.cluster_id, header.member_id), reply.members)
        });
        Ok(Self { lists: lists.collect(), api })
    }
}

impl Endpoints {
    /// Contacts the configured endpoints. Returns those that respond, and the most commonly
    /// reported member list.
    pub(super) async fn open(options: &EngineOptions) -> Result<(Self, Vec<Member>), EtcdError> {
        let sample = |address: &String| Endpoint::sample(connect(options, address, Vec::new()));
        let mut results = join_all(options.addresses.iter().map(sample)).await;
        if results.iter().all(Result::is_err) {
            results.extend(join_all(options.fallback_addresses.iter().map(sample)).await);
        }
        let errors = results.iter().filter_map(|result| result.as_ref().err().cloned()).collect::<Vec<_>>().join("; ");
        let responding: Vec<_> = results.into_iter().flatten().collect();
        let lists: BTreeMap<_, _> = responding.iter().flat_map(|endpoint| endpoint.lists.clone()).collect();
        let support = |list: &Vec<Member>| (lists.values().filter(|other| *other == list).count(), list.len());
        let Some((&(cluster_id, _), members)) = lists.iter().max_by_key(|(_, list)| support(list)) else {
            let hint = if options.credentials.is_some() && errors.contains("no leader") {
                ". A login needs a majority; docs/guide/etcd.md shows how to back up a member without one"
            } else {
                ""
            };
            return Err(EtcdError::Unreachable(format!("cannot list the members at {errors}{hint}")));
        };
        if lists.keys().any(|(cluster, _)| *cluster != cluster_id) {
            let each = responding.iter().flat_map(|Endpoint { api, lists }| {
                lists
                    .keys()
                    .map(|(id, _)| format!("{} is in {}", api.member.address, cluster_name("etcd", (*id).into())))
            });
            return Err(EtcdError::Refused(format!(
                "the endpoints belong to different clusters ({}): list only members of the one that you mean",
                Vec::from_iter(each.collect::<BTreeSet<_>>()).join(", ")
            )));
        }
        if 2 * members.len().max(responding.len()) < options.addresses.len() {
            return Err(EtcdError::Refused(format!(
                "most endpoints do not respond ({errors}), and the rest may be another cluster, because they list so few \
                 members: list only members of the one that you mean"
            )));
        }
        Ok((Self { cluster_id, responding }, members.clone()))
    }

    /// Returns the clients that may reach a member, best first, or the reason that there are none.
    pub(super) fn candidates(&self, member: &Member, all: &[Member]) -> Result<Vec<Api>, String> {
        let through = &self.responding[0].api.member;
        let addresses = |member: &Member| -> Vec<String> {
            member.client_urls.iter().filter_map(|url| through.address_among(std::slice::from_ref(url))).collect()
        };
        let given = |address: &String| self.responding.iter().find(|endpoint| endpoint.api.member.address == *address);
        let is_own = |address: &String| {
            given(address).is_none_or(|endpoint| endpoint.lists.len() == 1)
                && all.iter().all(|other| other.id == member.id || !addresses(other).contains(address))
        };
        let advertised: Vec<_> = addresses(member).into_iter().filter(is_own).collect();
        // A learner refuses logins, so its client must log in at a voter. Every responding endpoint
        // is a voter, because only voters answer `MemberList`.
        let voters: Vec<_> =
            self.responding.iter().filter(|_| member.is_learner).map(|it| it.api.member.address.clone()).collect();
        let api = |address| {
            given(address)
                .map_or_else(|| connect(&through.cluster.options, address, voters.clone()), |it| it.api.clone())
        };
        // Try the member's advertised addresses first. The `unlisted` endpoints are less reliable.
        // They have reached only this member so far, but could be sticky load balancers rather than
        // tunnels.
        let unlisted = self.responding.iter().filter(|endpoint| {
            endpoint.lists.keys().eq([&(self.cluster_id, member.id)])
                && !advertised.contains(&endpoint.api.member.address)
        });
        let apis = advertised.iter().map(api).chain(unlisted.map(|endpoint| endpoint.api.clone()));
        let apis: Vec<_> = apis.map(|api| api.expecting(self.cluster_id, member.id)).collect();
        match self.responding.iter().find(|endpoint| endpoint.lists.len() > 1) {
            _ if !apis.is_empty() => Ok(apis),
            _ if member.name.is_empty() => Err("it has not started".into()),
            Some(balancer) => Err(format!(
                "several members respond at {}, as behind a load balancer; pass each member's own address in --endpoints",
                balancer.api.member.address
            )),
            None => Err("its client address is not among the endpoints".into()),
        }
    }
}
