//! Determines which cluster a starting node belongs to.
//!
//! A node that joins a running cluster gets the cluster ID from the existing nodes, and the
//! membership from the replicated log. Nothing is written into the data directory until the cluster
//! ID is known.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{HostError, HostSpec, preflight};
use crate::raft::Configuration;
use crate::transport::cluster_id;
use crate::transport::net::Net;
use crate::transport::tcp::introduction::{ClusterIdError, request_cluster_id};
use crate::transport::tls::Tls;

/// How long to keep trying to reach the cluster's nodes, which may be starting too.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay between rounds of attempts to reach the cluster's nodes.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Returns the ID of the cluster that the node belongs to or will join, and the node's initial
/// membership.
pub(super) async fn resolve_cluster(
    net: &dyn Net,
    tls: Option<&Tls>,
    spec: &HostSpec,
) -> Result<(u128, Configuration), HostError> {
    let (cluster, initial_members) = preflight::resolve_cluster(spec)?;
    if let Some(cluster) = cluster.filter(|_| spec.bootstrap_once && crate::storage::holds_nothing(&spec.data_dir)) {
        super::bootstrap_once::check_first_start(net, tls, spec, cluster).await?;
    }
    crate::util::durable::create_dir_all(&spec.data_dir)
        .map_err(|error| preflight::cannot_create(&spec.data_dir, &error))?;
    let cluster = match cluster {
        Some(cluster) => cluster,
        None => fetch_cluster_id(net, tls, spec).await?,
    };
    Ok((cluster, initial_members))
}

/// Fetches the cluster ID from the nodes listed in `spec.join`.
async fn fetch_cluster_id(net: &dyn Net, tls: Option<&Tls>, spec: &HostSpec) -> Result<u128, HostError> {
    let began = Instant::now();
    loop {
        let mut failures = Vec::new();
        for address in &spec.join {
            match request_cluster_id(net, tls, spec.id, address).await {
                Ok(cluster) if spec.chaos && !cluster_id::allows_faults(cluster) => {
                    return Err(HostError::NoChaos { path: spec.data_dir.clone() });
                }
                Ok(cluster) if cluster_id::has_name(cluster, &spec.cluster) => return Ok(cluster),
                Ok(_) => {
                    let why = format!("the node at {address} does not belong to cluster {}", spec.cluster);
                    return Err(HostError::Members(format!("{why}: check --join and --cluster")));
                }
                Err(ClusterIdError::Refused(why)) => return Err(HostError::Members(why)),
                Err(ClusterIdError::NoAnswer(why)) => failures.push(why),
            }
        }
        if began.elapsed() >= JOIN_TIMEOUT {
            return Err(HostError::JoinUnreachable { why: failures.join("; ") });
        }
        sleep(RETRY_INTERVAL).await;
    }
}
