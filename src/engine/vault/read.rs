//! Translates Vault's replies. A listener may redact addresses, names and versions, so an absent
//! field proves nothing.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use crate::engine::polled::json::go_duration;
use crate::engine::polled::limits::check_member_count;
use crate::engine::polled::reading::{ListedMember, RaftPosition, SourceError, SourceReading, gauges};
use crate::model::{Cause, ConnectFailure, Figure};
use crate::raft::Role;
use crate::transport::address::{self, Purpose};
use crate::util::url::Url;

/// The reply of `/v1/sys/health`, whatever its status code.
#[derive(Debug, Deserialize)]
pub(super) struct VaultHealth {
    pub(super) sealed: bool,
    initialized: bool,
    standby: bool,
    #[serde(default)]
    removed_from_cluster: bool,
    version: Option<String>,
    pub(super) cluster_id: Option<String>,
    cluster_name: Option<String>,
    ha_connection_healthy: Option<bool>,
    last_request_forwarding_heartbeat_ms: Option<u64>,
    echo_duration_ms: Option<i64>,
    clock_skew_ms: Option<i64>,
}

/// The state that a member reports about itself.
pub(super) struct MemberStatus {
    pub(super) health: VaultHealth,
    /// The reply of `/v1/sys/leader`, or null if the member is sealed or is rate-limiting the
    /// console.
    pub(super) leader: Value,
}

/// `HOST:PORT` of a URL.
fn authority(url: &Value) -> Option<String> {
    let Url { scheme, rest, .. } = Url::split(url.as_str()?);
    let rest = rest.split('/').next()?;
    let candidates = [rest.to_owned(), format!("{rest}:{}", if scheme? == "https" { 443 } else { 80 })];
    candidates.into_iter().find(|address| address::check(address, Purpose::Connect).is_ok())
}

impl MemberStatus {
    pub(super) const fn is_active(&self) -> bool {
        !self.health.sealed && !self.health.standby
    }

    pub(super) fn leader_api_address(&self) -> Option<String> {
        authority(&self.leader["leader_address"])
    }

    pub(super) fn leader_cluster_address(&self) -> Option<String> {
        authority(&self.leader["leader_cluster_address"])
    }

    /// Fails if the server has no Raft state.
    pub(super) fn check(&self) -> Result<(), SourceError> {
        if self.health.removed_from_cluster {
            return Err(SourceError::reported(Cause::NotMember, "it was removed from the cluster"));
        }
        if !self.health.initialized {
            return Err(SourceError::reported(
                Cause::Uninitialized,
                "it is not initialized, or has not joined its cluster",
            ));
        }
        if self.leader["ha_enabled"] == false {
            return Err(SourceError::reported(Cause::NoRaft, "it does not use integrated storage (Raft)").persistent());
        }
        Ok(())
    }

    /// Fails if the server reports no Raft index, which suggests that it does not use Raft.
    ///
    /// The check is wrong for a server with `ha_storage "raft"`, which uses Raft but reports no
    /// index. Use it only as a fallback when the member list is unavailable.
    pub(super) fn check_index(&self) -> Result<(), SourceError> {
        if self.leader["ha_enabled"] == true && self.leader["raft_committed_index"].is_null() {
            let message = "it does not use integrated storage (Raft). If it has `ha_storage \"raft\"`, pass a token \
                       that can read the member list";
            return Err(SourceError::reported(Cause::NoRaft, message).persistent());
        }
        Ok(())
    }

    /// The error for a standby that cannot be matched to a member.
    pub(super) fn unidentified(&self) -> SourceError {
        if self.health.ha_connection_healthy == Some(false) {
            return SourceError::reported(Cause::Disconnected, "a standby responds, and has lost the active member");
        }
        SourceError::new(ConnectFailure::Other, "a standby responds, but only an active member could identify it")
    }

    /// Returns a reading that contains only the member's ID and the cluster's ID and name.
    pub(super) fn identity(&self, id: &str) -> SourceReading {
        let cluster = self.health.cluster_id.as_ref().map(|id| xxhash_rust::xxh3::xxh3_128(id.as_bytes()));
        let cluster_name = self.health.cluster_name.clone().filter(|name| !name.is_empty());
        SourceReading { member: Some(id.to_owned()), cluster, cluster_name, ..SourceReading::default() }
    }

    /// Builds the reading of member `id`. `named` is the leader according to this member, and
    /// `confirmed` is the member that recently reported itself as active.
    pub(super) fn reading(&self, id: &str, named: Option<String>, confirmed: Option<String>) -> SourceReading {
        let health = &self.health;
        // A partitioned standby keeps reporting its last known leader. Trust `named` only if the
        // standby's connection to the leader is healthy.
        let leader = match health.ha_connection_healthy {
            _ if self.is_active() => Some(id.to_owned()),
            _ if health.sealed => None,
            Some(true) => named.or(confirmed),
            Some(false) => None,
            None => confirmed,
        };
        let reports_leader = leader.is_some() || health.ha_connection_healthy == Some(false);
        // Use the applied index as the commit index too. Despite its name, Vault's
        // `raft_committed_index` is the last index in the log.
        let applied = self.leader["raft_applied_index"].as_u64();
        // Only a connected standby measures these times. Other members report zero or an old value.
        let is_measured = health.standby && leader.is_some();
        let measured_us =
            |ms: Option<i64>| ms.filter(|_| is_measured).map(|ms| ms.unsigned_abs().saturating_mul(1_000));
        let contact_ms = health.last_request_forwarding_heartbeat_ms.filter(|_| health.standby && !health.sealed);
        SourceReading {
            measurements: gauges([
                (Figure::PeerRoundTrip, measured_us(health.echo_duration_ms)),
                (Figure::ClockSkew, measured_us(health.clock_skew_ms)),
                (Figure::LeaderContact, contact_ms.map(|ms| ms.saturating_mul(1_000))),
            ]),
            version: health.version.clone().filter(|version| !version.is_empty()),
            is_sealed: health.sealed,
            applied,
            position: Some(RaftPosition {
                leader_silent_us: health
                    .last_request_forwarding_heartbeat_ms
                    .filter(|_| reports_leader)
                    .map(|ms| ms.min(1 << 32) * 1_000),
                leader,
                reports_leader,
                commit: applied,
                has_lease: self.is_active(),
                ..RaftPosition::with_role(if self.is_active() { Role::Leader } else { Role::Follower })
            }),
            ..self.identity(id)
        }
    }
}

/// Fails if either reply lists too many members.
pub(super) fn check_member_counts(autopilot: &Value, ha_status: &Value) -> Result<(), SourceError> {
    check_member_count(autopilot["data"]["servers"].as_object().map_or(0, serde_json::Map::len))?;
    check_member_count(ha_status["data"]["nodes"].as_array().map_or(0, Vec::len))
}

/// Without a `node_id`, as in the Helm chart, a member's ID is a UUID. Its host or pod says more.
fn shown_name<'a>(id: &'a str, peer_address: &'a str) -> &'a str {
    let is_uuid = id.split('-').map(str::len).eq([8, 4, 4, 4, 12]);
    let host = peer_address.split(['.', ':']).next().unwrap_or_default();
    if is_uuid && host.starts_with(char::is_alphabetic) { host } else { id }
}

/// Lists the members in the `autopilot` reply, each with the time since the active member last
/// heard from it. API addresses come from `ha_status`, which lists only unsealed members.
pub(super) fn members(autopilot: &Value, ha_status: &Value, uses_tls: bool) -> Vec<(ListedMember, Option<u64>)> {
    let nodes = || ha_status["data"]["nodes"].as_array().into_iter().flatten();
    let member = |(name, server): (&String, &Value)| {
        let peer_address = server["address"].as_str().unwrap_or_default().to_owned();
        let node = nodes().find(|node| authority(&node["cluster_address"]).as_ref() == Some(&peer_address));
        let address = node.and_then(|node| authority(&node["api_address"]));
        // Use `status`, because Vault sets `node_type` to `voter` even for a non-voter.
        let is_learner = !matches!(server["status"].as_str(), Some("leader" | "voter"));
        (
            ListedMember {
                id: name.clone(),
                name: shown_name(name, &peer_address).to_owned(),
                address,
                peer_address,
                is_learner,
                has_never_started: false,
                needs_tls: !uses_tls
                    && node.and_then(|node| node["api_address"].as_str()).is_some_and(|url| url.starts_with("https:")),
            },
            server["last_contact"].as_str().and_then(go_duration),
        )
    };
    autopilot["data"]["servers"].as_object().into_iter().flatten().map(member).collect()
}

/// The last index that each standby has reported to autopilot.
pub(super) fn standby_indices(autopilot: &Value) -> BTreeMap<String, u64> {
    let standbys =
        autopilot["data"]["servers"].as_object().into_iter().flatten().filter(|(_, it)| it["status"] != "leader");
    standbys.filter_map(|(id, server)| Some((id.clone(), server["last_index"].as_u64()?))).collect()
}

/// Returns the cluster address and API address of each server that is in `ha_status` but not in
/// `members`. Servers are matched by cluster address.
pub(super) fn unlisted(ha_status: &Value, members: &[ListedMember]) -> Vec<(String, Option<String>)> {
    let nodes = ha_status["data"]["nodes"].as_array().into_iter().flatten();
    let addresses =
        nodes.filter_map(|node| Some((authority(&node["cluster_address"])?, authority(&node["api_address"]))));
    addresses.filter(|(cluster, _)| members.iter().all(|member| member.peer_address != *cluster)).collect()
}

#[cfg(test)]
mod tests {
    use super::shown_name;

    #[test]
    fn a_pod_name_replaces_only_a_generated_id() {
        let id = "0badc0de-1111-2222-3333-444444444444";
        assert_eq!(shown_name(id, "vault-2.vault-internal:8201"), "vault-2");
        assert_eq!(shown_name(id, "10.0.0.1:8201"), id);
        assert_eq!(shown_name("east", "vault-2.vault-internal:8201"), "east");
    }
}
