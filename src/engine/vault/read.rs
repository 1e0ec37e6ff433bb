//! Translates Vault's replies. A member is identified by its API address, because a standby does not report its id.

use serde::Deserialize;
use serde_json::Value;

use crate::engine::polled::json::go_duration;
use crate::engine::polled::reading::{ListedMember, RaftPosition, SourceError, SourceReading};
use crate::model::ConnectFailure;
use crate::raft::Role;
use crate::transport::address::{self, Purpose};

/// The reply of `/v1/sys/health`, whatever its status code.
#[derive(Debug, Deserialize)]
pub struct VaultHealth {
    pub sealed: bool,
    initialized: bool,
    version: Option<String>,
    cluster_name: Option<String>,
    ha_connection_healthy: Option<bool>,
    last_request_forwarding_heartbeat_ms: Option<u64>,
}

/// `HOST:PORT` of a URL.
fn authority(url: &Value) -> Option<String> {
    let (scheme, rest) = url.as_str()?.split_once("://")?;
    let rest = rest.split('/').next()?;
    let candidates = [rest.to_owned(), format!("{rest}:{}", if scheme == "https" { 443 } else { 80 })];
    candidates.into_iter().find(|address| address::check(address, Purpose::Connect).is_ok())
}

/// The API address of the active member in a reply of `/v1/sys/leader`.
#[must_use]
pub fn active(leader: &Value) -> Option<String> {
    authority(&leader["leader_address"])
}

/// The reading of the member `id`. `leader` is null for a sealed one.
pub fn member(id: &str, health: &VaultHealth, leader: &Value) -> Result<SourceReading, SourceError> {
    let commit = leader["raft_committed_index"].as_u64();
    if !health.initialized {
        return Err(SourceError::new(ConnectFailure::Other, "it is not initialized, or has not joined its cluster"));
    }
    if leader["ha_enabled"] == false || leader["is_self"] == true && commit.is_none() {
        return Err(SourceError::new(ConnectFailure::Other, "it does not use integrated storage (Raft)").lasting());
    }
    let is_active = leader["is_self"] == true;
    // A standby that is cut off keeps naming the last active member.
    let follows = active(leader).filter(|_| health.ha_connection_healthy != Some(false));
    let heartbeat_us = health.last_request_forwarding_heartbeat_ms.map(|ms| ms.min(1 << 32) * 1_000);
    let reading = SourceReading {
        member: Some(id.to_owned()),
        version: health.version.clone(),
        is_sealed: health.sealed,
        applied: leader["raft_applied_index"].as_u64(),
        position: Some(RaftPosition {
            leader_silent_us: heartbeat_us.or_else(|| follows.as_ref().map(|_| 0)),
            leader: if is_active { Some(id.to_owned()) } else { follows },
            reports_leader: true,
            commit,
            has_lease: is_active,
            ..RaftPosition::of(if is_active { Role::Leader } else { Role::Follower })
        }),
        ..SourceReading::default()
    };
    Ok(health.cluster_name.clone().into_iter().fold(reading, SourceReading::of_cluster))
}

/// The members in autopilot's state, each with the time since the active member heard from it.
/// `/v1/sys/ha-status` has the API addresses of those that are unsealed.
#[must_use]
pub fn members(autopilot: &Value, ha_status: &Value) -> Vec<(ListedMember, Option<u64>)> {
    let nodes = || ha_status["data"]["nodes"].as_array().into_iter().flatten();
    let member = |(name, server): (&String, &Value)| {
        let peer_address = server["address"].as_str().unwrap_or_default().to_owned();
        let node = nodes().find(|node| authority(&node["cluster_address"]).as_ref() == Some(&peer_address));
        let address = node.and_then(|node| authority(&node["api_address"]));
        // `node_type` says `voter` for a non-voter too.
        let is_learner = !matches!(server["status"].as_str(), Some("leader" | "voter"));
        (
            ListedMember { id: name.clone(), name: name.clone(), address, peer_address, is_learner },
            server["last_contact"].as_str().and_then(go_duration),
        )
    };
    autopilot["data"]["servers"].as_object().into_iter().flatten().map(member).collect()
}
