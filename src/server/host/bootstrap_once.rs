//! The `--bootstrap-once` check, which refuses to create a node that the cluster has seen before.
//!
//! The check queries the listed peers. Members that joined later are not listed, but they keep
//! dialing this node's address, so the check also listens for longer than their maximum backoff.

use std::sync::Mutex;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::try_join_all;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, sleep_until};

use super::{HostError, HostSpec};
use crate::raft::NodeId;
use crate::transport::net::{Listener, Net};
use crate::transport::tcp::first_start::FirstStart;
use crate::transport::tcp::introduction::{LISTEN_FOR_MEMBERS, caller, check_bootstrap};
use crate::transport::tls::Tls;
use crate::util::sync::lock;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const CALLERS_MAX: usize = 64;

/// Fails if a reachable member shows that this node has been part of `cluster` before.
pub(super) async fn check_first_start(
    net: &dyn Net,
    tls: Option<&Tls>,
    spec: &HostSpec,
    cluster: u128,
) -> Result<(), HostError> {
    let listener = net.listen(&spec.listen).await;
    let listener =
        listener.map_err(|source| HostError::Listen { address: spec.listen.clone(), flag: "--listen", source })?;
    let deadline = Instant::now() + LISTEN_FOR_MEMBERS;
    let evidence = Mutex::new(FirstStart::new(&spec.cluster, cluster, spec.peers.keys().copied().collect()));
    let queries = async {
        let others = spec.peers.keys().filter(|id| **id != spec.id);
        try_join_all(others.map(|id| query_until(net, tls, spec, *id, &evidence, deadline))).await?;
        if !lock(&evidence).is_expected() {
            sleep_until(deadline).await;
        }
        lock(&evidence).decide()
    };
    tokio::select! {
        decision = queries => {
            decision.map_err(|by| HostError::DataLost { path: spec.data_dir.clone(), node: spec.id, by })
        }
        never = record_callers(listener, tls, &evidence) => match never {},
    }
}

/// Queries a peer until it replies or the deadline passes. Returns the peer's ID as the error if
/// its reply shows that the cluster was founded before.
async fn query_until(
    net: &dyn Net,
    tls: Option<&Tls>,
    spec: &HostSpec,
    peer: NodeId,
    evidence: &Mutex<FirstStart<'_>>,
    deadline: Instant,
) -> Result<(), NodeId> {
    loop {
        let is_last = Instant::now() >= deadline;
        match check_bootstrap(net, tls, spec.id, &spec.peers[&peer]).await {
            Some(reply) => return lock(evidence).on_reply(peer, &reply),
            None if is_last => return Ok(()),
            None => sleep(RETRY_INTERVAL).await,
        }
    }
}

/// Records the nodes that dial this one.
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
                Err(_) => sleep(RETRY_INTERVAL).await,
            },
            Some(found) = callers.next() => {
                if let Some((caller, cluster)) = found {
                    lock(evidence).on_call(caller, cluster);
                }
            }
        }
    }
}
