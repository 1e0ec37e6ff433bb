//! A new node of a cluster that runs already: it learns the cluster's id from its nodes, and its members from their log.
//!
//! Kept true: nothing is written into the folder before the cluster's id is known.
//! Not here: how it asks (`transport/tcp/introduction.rs`), how it is added (`raft/membership.rs`).

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{HostError, HostSpec, preflight};
use crate::raft::Configuration;
use crate::transport::cluster_id;
use crate::transport::net::Net;
use crate::transport::tcp::introduction::{NotTold, ask};
use crate::transport::tls::Tls;

/// How long the nodes of the cluster may take to answer: they may be starting too.
const ANSWERED_WITHIN: Duration = Duration::from_secs(10);
/// Pause before all of them are asked again.
const AGAIN_AFTER: Duration = Duration::from_millis(200);

/// The cluster to which the node belongs, or is to belong, and the members with which it starts or has started.
pub(super) async fn settle(
    net: &dyn Net,
    tls: Option<&Tls>,
    spec: &HostSpec,
) -> Result<(u128, Configuration), HostError> {
    let (cluster, first) = preflight::settle(spec)?;
    if let Some(cluster) = cluster.filter(|_| spec.bootstrap_once && crate::storage::holds_nothing(&spec.data_dir)) {
        super::founding::check_first_start(net, tls, spec, cluster).await?;
    }
    crate::util::durable::create_dir_all(&spec.data_dir)
        .map_err(|error| preflight::cannot_create(&spec.data_dir, &error))?;
    let cluster = match cluster {
        Some(cluster) => cluster,
        None => ask_all(net, tls, spec).await?,
    };
    Ok((cluster, first))
}

/// The id of the cluster that `spec` says to join.
async fn ask_all(net: &dyn Net, tls: Option<&Tls>, spec: &HostSpec) -> Result<u128, HostError> {
    let began = Instant::now();
    loop {
        let mut unanswered = Vec::new();
        for address in &spec.join {
            match ask(net, tls, spec.id, address).await {
                Ok(cluster) if spec.chaos && !cluster_id::allows_faults(cluster) => {
                    return Err(HostError::NoChaos { path: spec.data_dir.clone() });
                }
                Ok(cluster) if cluster_id::has_name(cluster, &spec.cluster) => return Ok(cluster),
                Ok(_) => {
                    let why = format!("the node at {address} does not belong to cluster {}", spec.cluster);
                    return Err(HostError::Members(format!("{why}: check --join and --cluster")));
                }
                Err(NotTold::Refused(why)) => return Err(HostError::Members(why)),
                Err(NotTold::NoAnswer(why)) => unanswered.push(why),
            }
        }
        if began.elapsed() >= ANSWERED_WITHIN {
            return Err(HostError::NobodyToJoin { why: unanswered.join("; ") });
        }
        sleep(AGAIN_AFTER).await;
    }
}
