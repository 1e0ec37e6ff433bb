//! `--bootstrap-once`: before a node is created, looks for a member that remembers an earlier one.
//!
//! The listed peers are asked. Members that joined later are not listed, but they keep dialing
//! this node's address, so it also listens for longer than their longest back-off.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::try_join_all;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, sleep_until};

use super::{HostError, HostSpec};
use crate::raft::NodeId;
use crate::transport::cluster_id;
use crate::transport::net::{Listener, Net};
use crate::transport::tcp::introduction::{LISTEN_FOR_MEMBERS, Recollection, caller, recall};
use crate::transport::tls::Tls;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const CALLERS_MAX: usize = 64;

/// Fails if a reachable member shows that the cluster `cluster` has had this node before.
pub(super) async fn check_first_start(
    net: &dyn Net,
    tls: Option<&Tls>,
    spec: &HostSpec,
    cluster: u128,
) -> Result<(), HostError> {
    let listener = net.listen(&spec.listen).await;
    let listener =
        listener.map_err(|source| HostError::Listen { address: spec.listen.clone(), flag: "--listen", source })?;
    let (deadline, mut unlisted) = (Instant::now() + LISTEN_FOR_MEMBERS, None);
    let asking = async {
        let others = spec.peers.keys().filter(|id| **id != spec.id);
        let responses = try_join_all(others.map(|id| ask_until(net, tls, spec, *id, cluster, deadline))).await?;
        let is_expected = responses.contains(&true);
        if !is_expected {
            sleep_until(deadline).await;
        }
        Ok(is_expected)
    };
    let asked = tokio::select! {
        asked = asking => asked,
        never = note_callers(listener, tls, spec, &mut unlisted) => match never {},
    };
    // A founding member that starts late is dialed by later members too, but a listed peer expects it.
    match (asked, unlisted) {
        (Err(by), _) | (Ok(false), Some(by)) => {
            Err(HostError::DataLost { path: spec.data_dir.clone(), node: spec.id, by })
        }
        (Ok(_), _) => Ok(()),
    }
}

/// Returns whether a peer responded that it still awaits this node. The error is the peer, if it objects.
async fn ask_until(
    net: &dyn Net,
    tls: Option<&Tls>,
    spec: &HostSpec,
    peer: NodeId,
    cluster: u128,
    deadline: Instant,
) -> Result<bool, NodeId> {
    loop {
        let is_last = Instant::now() >= deadline;
        match recall(net, tls, spec.id, &spec.peers[&peer]).await {
            Some(Recollection::Remembered) => return Err(peer),
            // The cluster was recovered or restored without this node.
            Some(Recollection::New { cluster: theirs })
                if theirs >> 1 != cluster >> 1 && cluster_id::has_name(theirs, &spec.cluster) =>
            {
                return Err(peer);
            }
            Some(Recollection::New { .. }) => return Ok(true),
            None if is_last => return Ok(false),
            None => sleep(RETRY_INTERVAL).await,
        }
    }
}

/// Notes a member of the cluster that dials this node although it is not a founding member.
async fn note_callers(
    mut listener: Box<dyn Listener>,
    tls: Option<&Tls>,
    spec: &HostSpec,
    unlisted: &mut Option<NodeId>,
) -> std::convert::Infallible {
    let mut callers = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if callers.len() < CALLERS_MAX => match accepted {
                Ok((wire, _)) => callers.push(caller(wire, tls)),
                Err(_) => sleep(RETRY_INTERVAL).await,
            },
            Some(found) = callers.next() => {
                let is_later = |(id, of): &_| !spec.peers.contains_key(id) && cluster_id::has_name(*of, &spec.cluster);
                *unlisted = found.filter(is_later).map(|(id, _)| id).or(*unlisted);
            }
        }
    }
}
