//! Determines which cluster a starting node belongs to, and runs the `--bootstrap-once` check.
//!
//! A node that joins a running cluster gets the cluster ID from the existing nodes, and the
//! membership from the replicated log. Nothing is written into the data directory until the cluster
//! ID is known.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::try_join_all;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::{HostError, permissions, preflight};
use crate::model::{Setting, message};
use crate::raft::{Configuration, NodeId};
use crate::server::NodeConfig;
use crate::transport::cluster_id;
use crate::transport::net::{Listener, Net};
use crate::transport::tcp::first_start::FirstStart;
use crate::transport::tcp::introduction::{ClusterIdError, caller, check_bootstrap, request_cluster_id};
use crate::transport::tcp::redial::listen_for_members;
use crate::transport::tls::Tls;
use crate::util::sync::lock;

/// How long to keep trying to reach the cluster's nodes, which may be starting too.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay between rounds of attempts to reach the cluster's nodes.
const JOIN_RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The delay before the `--bootstrap-once` check queries a silent peer again.
const QUERY_RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum number of incoming connections that the `--bootstrap-once` check handles at once.
const CALLERS_MAX: usize = 64;

/// Returns the ID of the cluster that the node belongs to or will join, and the node's initial
/// membership.
pub(super) async fn resolve_cluster(
    net: &dyn Net,
    tls: Option<&Tls>,
    config: &NodeConfig,
) -> Result<(u128, Configuration), HostError> {
    let (cluster, initial_members) = preflight::resolve_cluster(config)?;
    if let Some(cluster) =
        cluster.filter(|_| config.bootstrap_once && crate::storage::is_empty_data_dir(&config.data_dir))
    {
        check_first_start(net, tls, config, cluster).await?;
    }
    crate::util::durable::create_dir_all(&config.data_dir)
        .map_err(|error| permissions::cannot_create(&config.data_dir, &error))?;
    let cluster = match cluster {
        Some(cluster) => cluster,
        None => fetch_cluster_id(net, tls, config).await?,
    };
    Ok((cluster, initial_members))
}

/// Fetches the cluster ID from the nodes listed in `config.join`.
async fn fetch_cluster_id(net: &dyn Net, tls: Option<&Tls>, config: &NodeConfig) -> Result<u128, HostError> {
    let began = Instant::now();
    loop {
        let ask = async |address| (address, request_cluster_id(net, tls, config.id, &config.listen, address).await);
        let mut requests: FuturesUnordered<_> = config.join.iter().map(|address| ask(address.as_str())).collect();
        let mut clusters = BTreeMap::<u128, Vec<&str>>::new();
        let mut failures = Vec::new();

        // The first answer is not enough, since a trial restore may run at one of the addresses.
        while let Some((address, answer)) = requests.next().await {
            match answer {
                Ok(cluster) => {
                    let addresses = clusters.entry(cluster).or_default();
                    addresses.push(address);
                    if 2 * addresses.len() > config.join.len() {
                        return check_cluster(config, cluster, address);
                    }
                }
                Err(ClusterIdError::Refused(reason)) => return Err(HostError::Members(reason)),
                Err(ClusterIdError::NoAnswer(reason)) => failures.push(reason),
            }
        }

        if clusters.len() > 1 {
            let sides: Vec<_> = clusters.values().map(|addresses| addresses.join(", ")).collect();
            let sides = sides.join(" and at ");
            let advice = message!["list only members of the one to join in ", Setting::Join, " or ", Setting::Peers];
            return Err(HostError::Members(message!["different clusters answer at {sides}: ", advice]));
        }
        if let Some((cluster, addresses)) = clusters.first_key_value() {
            return check_cluster(config, *cluster, addresses[0]);
        }

        if began.elapsed() >= JOIN_TIMEOUT {
            failures.sort();
            return Err(HostError::JoinUnreachable { reason: failures.join("; ") });
        }
        sleep(JOIN_RETRY_INTERVAL).await;
    }
}

/// Returns the ID that the node at `address` gave, if it fits this node's settings.
fn check_cluster(config: &NodeConfig, cluster: u128, address: &str) -> Result<u128, HostError> {
    if config.chaos && !cluster_id::allows_faults(cluster) {
        return Err(HostError::NoChaos { path: config.data_dir.clone() });
    }
    if !cluster_id::has_name(cluster, &config.cluster) {
        let reason = format!("the node at {address} does not belong to cluster {}", config.cluster);
        return Err(HostError::Members(message!["{reason}: check ", Setting::Join, " and ", Setting::Cluster]));
    }
    Ok(cluster)
}

/// Fails if a reachable member shows that this node has been part of `cluster` before.
///
/// The check queries the peers in `config.peers`. Members that joined after bootstrap are not in
/// that list, but they keep dialing this node. So the check also listens for connections, for
/// longer than their maximum reconnection delay.
async fn check_first_start(
    net: &dyn Net,
    tls: Option<&Tls>,
    config: &NodeConfig,
    cluster: u128,
) -> Result<(), HostError> {
    let listener = net.listen(&config.listen).await;
    let listener = listener.map_err(|source| HostError::Listen {
        address: config.listen.clone(),
        setting: Setting::Listen,
        source,
    })?;
    let deadline = Instant::now() + listen_for_members();
    let evidence = Mutex::new(FirstStart::new(&config.cluster, cluster, config.peers.keys().copied().collect()));
    let queries = async {
        let others = config.peers.keys().filter(|id| **id != config.id);
        try_join_all(others.map(|id| query_until(net, tls, config, *id, &evidence, deadline))).await?;
        if !lock(&evidence).is_expected() {
            sleep_until(deadline).await;
        }
        lock(&evidence).decide()
    };
    tokio::select! {
        decision = queries => {
            decision.map_err(|by| HostError::DataLost { path: config.data_dir.clone(), node: config.id, by })
        }
        never = record_callers(listener, tls, &evidence) => match never {},
    }
}

/// Queries a peer until it replies or the deadline passes. Returns the peer's ID as the error if
/// its reply shows that the cluster was founded before.
async fn query_until(
    net: &dyn Net,
    tls: Option<&Tls>,
    config: &NodeConfig,
    peer: NodeId,
    evidence: &Mutex<FirstStart<'_>>,
    deadline: Instant,
) -> Result<(), NodeId> {
    let query = async {
        loop {
            match check_bootstrap(net, tls, config.id, &config.listen, &config.peers[&peer]).await {
                Some(reply) => return lock(evidence).on_reply(peer, &reply),
                None => sleep(QUERY_RETRY_INTERVAL).await,
            }
        }
    };
    timeout_at(deadline, query).await.unwrap_or(Ok(()))
}

/// Accepts incoming connections, and records each connecting node in `evidence`.
async fn record_callers(
    mut listener: Box<dyn Listener>,
    tls: Option<&Tls>,
    evidence: &Mutex<FirstStart<'_>>,
) -> std::convert::Infallible {
    let mut callers = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if callers.len() < CALLERS_MAX => match accepted {
                Ok((wire, _)) => callers.push(caller(wire, tls)),
                Err(_) => sleep(QUERY_RETRY_INTERVAL).await,
            },
            Some(found) = callers.next() => {
                if let Some((caller, cluster)) = found {
                    lock(evidence).on_call(caller, cluster);
                }
            }
        }
    }
}
