//! Polls one address of a Vault cluster.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use hyper::StatusCode;
use serde_json::Value;
use tokio::time::Instant;

use super::list::{Active, Cluster, List, RATE_LIMITED, REFUSED_INTERVAL};
use super::read::MemberStatus;
use crate::engine::polled::Source;
use crate::engine::polled::addresses::is_discoverable;
use crate::engine::polled::http::{Channel, Reply};
use crate::engine::polled::json::{self, TIMEOUT};
use crate::engine::polled::reading::{ListedFollower, RaftPosition, SourceError, SourceReading};
use crate::engine::polled::track::{SourceRole, SourceSpec};
use crate::model::signal::Reading;
use crate::model::{Cause, ConnectFailure, PeerContact};
use crate::raft::Role;
use crate::transport::net::BoxFuture;
use crate::util::sync::lock;
use crate::util::time::ClusterDuration;

/// Like Vault's own client, this asks for a status below 400 in every state. Vault Agent and Vault
/// Proxy retry any other instead of passing it on.
pub(super) const HEALTH: &str = "/v1/sys/health?uninitcode=299&sealedcode=299&standbycode=299&drsecondarycode=299\
    &performancestandbycode=299&removedcode=299&haunhealthycode=299";

/// How long a member's report that it is active remains valid. During this time, it is assumed to
/// be the standbys' leader.
const CONFIRMED_FOR: Duration = Duration::from_secs(3);

/// The maximum number of connection attempts to reach an unsealed member through a load balancer.
const RECONNECTS: usize = 5;

pub(super) struct Member {
    cluster: Arc<Cluster>,
    address: String,
    channel: Channel,
    rate_limited_at: Option<Instant>,
}

impl Member {
    pub(super) fn new(cluster: &Arc<Cluster>, address: &str) -> Self {
        Self {
            cluster: Arc::clone(cluster),
            address: address.to_owned(),
            channel: json::channel(&cluster.options, address),
            rate_limited_at: None,
        }
    }

    /// Makes a call for which Vault needs no token. A gateway may demand one anyway, because
    /// Vault's own client always sends it.
    async fn get_public(&mut self, path: &str) -> Result<Reply, SourceError> {
        let reply = self.channel.get(path, TIMEOUT).await?;
        match self.cluster.token.get() {
            Some(token) if reply.is_denial() => self.channel.get_with_token(path, Some(&token), TIMEOUT).await,
            _ => Ok(reply),
        }
    }

    async fn read_state_once(&mut self) -> Result<(MemberStatus, Reply), SourceError> {
        let reply = self.get_public(HEALTH).await?;
        let mut state =
            MemberStatus { health: json::parse(&reply.body).or_else(|_| reply.json())?, leader: Value::Null };
        self.rate_limited_at.take_if(|at| at.elapsed() > REFUSED_INTERVAL);
        if !state.health.sealed && self.rate_limited_at.is_none() {
            let leader = self.get_public("/v1/sys/leader").await?;
            self.rate_limited_at = (leader.status == StatusCode::TOO_MANY_REQUESTS).then(Instant::now);
            // A load balancer may have routed the health and leader calls to different members. If
            // the replies disagree on whether the member is active, discard the applied index.
            state.leader = leader.json().unwrap_or_default();
            // OpenBao omits the field if it is false.
            if (state.leader["is_self"] == true) != state.is_active()
                && let Some(fields) = state.leader.as_object_mut()
            {
                fields.remove("raft_applied_index");
            }
        }
        Ok((state, reply))
    }

    /// Reads the member's state. If the user gave only one endpoint, it may be a load balancer.
    /// When a sealed member responds there, this reconnects to look for an unsealed one.
    async fn read_state(&mut self) -> Result<(MemberStatus, Reply), SourceError> {
        let (mut state, mut reply) = self.read_state_once().await?;
        let list = lock(&self.cluster.list).clone();
        if state.health.sealed
            && self.cluster.options.addresses == [self.address.as_str()]
            && list.member_at(&self.cluster.options.dialer, &self.address).await.is_none()
        {
            for _ in 0..RECONNECTS {
                self.channel.disconnect();
                (state, reply) = self.read_state_once().await?;
                if !state.health.sealed {
                    break;
                }
            }
        }
        Ok((state, reply))
    }

    /// Reads the member list of the cluster that most endpoints belong to, preferably from the
    /// active member.
    async fn find_list(cluster: &Arc<Cluster>) {
        let mut members: Vec<_> = cluster.options.addresses.iter().map(|address| Self::new(cluster, address)).collect();
        let replies = join_all(members.iter_mut().map(Self::read_state)).await;
        let unsealed = || {
            replies
                .iter()
                .enumerate()
                .filter_map(|(position, reply)| Some((position, &reply.as_ref().ok()?.0)))
                .filter(|(_, state)| !state.health.sealed)
        };
        let support = |state: &MemberStatus| {
            unsealed().filter(|(_, other)| other.health.cluster_id == state.health.cluster_id).count()
        };
        if let Some((position, state)) = unsealed().max_by_key(|(_, state)| (support(state), state.is_active())) {
            // Retry, because a load balancer may route the call to a member that has just been
            // sealed.
            for _ in 0..RECONNECTS {
                cluster.read_list(&mut members[position].channel, state).await;
                if lock(&cluster.list)
                    .error
                    .as_ref()
                    .is_none_or(|error| error.is_persistent || error.failure != ConnectFailure::Other)
                {
                    break;
                }
            }
            let mut list = lock(&cluster.list);
            list.cluster_id.clone_from(&state.health.cluster_id);
            let active = list.leader.clone().or_else(|| state.is_active().then(|| members[position].address.clone()));
            if let Some(id) = active {
                let active = Active { id, seen_at: Instant::now(), gets_token: true };
                lock(&cluster.active).insert(list.cluster_id.clone(), active);
            }
        }
    }

    /// Returns the member that recently reported itself as active in the same cluster as `state`.
    fn confirmed_active(&self, state: &MemberStatus) -> Option<Active> {
        let active = lock(&self.cluster.active);
        active.get(&state.health.cluster_id).filter(|active| active.seen_at.elapsed() < CONFIRMED_FOR).cloned()
    }

    /// Whether a call to this address gets a token: ours, or that of an agent that the user has named.
    fn may_read_list(&self) -> bool {
        let options = &self.cluster.options;
        self.channel.clearance().is_some()
            && (self.cluster.token.get().is_some() || options.given(&self.address).is_some())
    }

    /// Whether to read the member list at this address now. The active member is preferred.
    fn should_read_list(&self, state: &MemberStatus) -> bool {
        if state.health.sealed {
            return false;
        }
        if !self.may_read_list() {
            // The attempt has no token. It fails, which marks the list as outdated.
            return self.cluster.is_list_abandoned();
        }
        let active = self.confirmed_active(state);
        let may_list = state.is_active() || active.as_ref().is_none_or(|active| !active.gets_token);
        may_list && self.cluster.is_list_due(state.is_active() && active.is_none())
    }

    /// Builds a reading without a member list, using addresses as member IDs.
    async fn read_unlisted(&self, state: &MemberStatus, error: Option<SourceError>) -> SourceReading {
        let list = List::assumed(&self.cluster.options.addresses);
        let has_several = list.members.len() > 1;
        let mut named = None;
        for address in [state.leader_cluster_address(), state.leader_api_address()].into_iter().flatten() {
            named =
                named.or(list.member_at(&self.cluster.options.dialer, &address).await.filter(|id| *id != self.address));
        }
        let named = named.or_else(|| state.leader_cluster_address().filter(|_| !has_several));
        let has_forwarding_failed = error.as_ref().is_some_and(|error| !error.is_persistent);
        let message =
            error.map_or_else(|| "only an active member can list the members".to_owned(), |error| error.message);
        let mut reading = state.reading(&self.address, named, self.confirmed_active(state).map(|active| active.id));
        // If the only endpoint is a standby, the active member cannot be polled. Infer that it is
        // alive from the standby's last heartbeat with it.
        if let Some(position) = reading.position.as_mut().filter(|_| !has_several)
            && let Some((active, age_us)) = position.leader.clone().zip(position.leader_silent_us)
        {
            position.has_lease = true;
            reading.peers.insert(
                active,
                if has_forwarding_failed {
                    PeerContact::Pending
                } else {
                    PeerContact::Within(ClusterDuration::from_micros(age_us))
                },
            );
        }
        SourceReading {
            warning: Some(if has_several {
                format!("assuming that the endpoints are all voters; {message}")
            } else {
                message
            }),
            members: has_several.then_some(list.members),
            ..reading
        }
    }

    async fn read_listed(
        &self,
        state: &MemberStatus,
        own_id: Option<String>,
        mut list: List,
    ) -> Result<SourceReading, SourceError> {
        let named = match state.leader_cluster_address() {
            Some(address) => list.member_at(&self.cluster.options.dialer, &address).await,
            None => None,
        };
        let active = named.clone().or_else(|| list.leader.clone());
        let confirmed = self.confirmed_active(state).map(|active| active.id).or_else(|| list.leader.clone());
        let mut reading = match (&own_id, active, &list.leader) {
            (Some(id), ..) => state.reading(id, named, confirmed),
            (None, ..) if state.health.sealed => return Err(SourceError::reported(Cause::Sealed, "it is sealed")),
            (None, Some(id), _) if state.is_active() => state.reading(&id, None, None),
            // The standby at this address cannot be identified. The member list that it relayed
            // came from the active member, so build a reading for the active member instead.
            (None, _, Some(id)) => SourceReading {
                position: Some(RaftPosition {
                    leader: Some(id.clone()),
                    reports_leader: true,
                    has_lease: true,
                    ..RaftPosition::with_role(Role::Leader)
                }),
                is_shared_address: true,
                ..state.identity(id)
            },
            (None, _, None) => match self.cluster.member_by_order(&list, &self.address) {
                Some(id) => state.reading(&id, named, confirmed),
                None => return Err(state.unidentified()),
            },
        };
        reading.is_shared_address |= list.shared.contains(&self.address);
        list.add_peers(&self.cluster.options.dialer, &mut reading).await;
        if let Some(position) =
            reading.position.as_mut().filter(|position| position.has_lease && position.leader == list.leader)
        {
            let others = list.ages_us.iter().filter(|(id, _)| Some(*id) != list.leader.as_ref());
            let follower = |(id, age_us): (&String, &u64)| ListedFollower {
                id: id.clone(),
                match_index: None,
                next_index: None,
                mode: None,
                silent_us: Some(*age_us),
            };
            position.followers = Some(others.map(follower).collect());
        }
        let options = &self.cluster.options;
        for member in &mut list.members {
            let may_discover = !options.no_discover && !member.needs_tls;
            member.address.take_if(|address| {
                options.given(address).is_none() && !(may_discover && is_discoverable(address, &options.addresses))
            });
        }
        Ok(SourceReading { members: Some(list.members), warning: list.error.map(|error| error.message), ..reading })
    }

    async fn read(&mut self) -> Result<SourceReading, SourceError> {
        let cluster = Arc::clone(&self.cluster);
        // Run both calls concurrently, because each may wait for a frozen member.
        let ((), result) = tokio::join!(
            async { *cluster.first_attempt.get_or_init(|| Self::find_list(&cluster)).await },
            self.read_state()
        );
        let (state, reply) = result?;
        state.check()?;
        let cluster_id = state.health.cluster_id.as_ref();
        if lock(&cluster.list).cluster_id.as_ref().zip(cluster_id).is_some_and(|(ours, its)| ours != its) {
            return Ok(reply.annotate(state.reading(&self.address, None, None)));
        }
        if self.should_read_list(&state) {
            cluster.read_list(&mut self.channel, &state).await;
        }
        let list = lock(&cluster.list).clone();
        let problem = list.active_problem().filter(|_| state.is_active());
        let is_rejected = cluster.token.get().is_some()
            && !cluster.options.is_token_found
            && list.error.as_ref().is_some_and(|error| error.failure == ConnectFailure::Denied);
        let has_read_failed = list.error.as_ref().is_some_and(|error| {
            matches!(error.failure, ConnectFailure::Other | ConnectFailure::Reported(Cause::RequestsFail))
                && !error.is_persistent
        });
        let mut reading = if list.members.is_empty() {
            if list.error.as_ref().is_some_and(|error| error.is_persistent) {
                state.check_index()?;
            }
            self.read_unlisted(&state, list.error).await
        } else {
            // A member sends this header only if `enable_response_header_raft_node_id` is set in
            // its configuration.
            let header = reply.headers.get("x-vault-raft-node-id").and_then(|id| id.to_str().ok()).map(str::to_owned);
            self.read_listed(&state, header.or(list.member_at(&self.cluster.options.dialer, &self.address).await), list)
                .await?
        };
        if let Some(id) = reading.member.clone().filter(|_| state.is_active()) {
            lock(&cluster.identified).insert(self.address.clone(), id.clone());
            let active = Active { id, seen_at: Instant::now(), gets_token: self.may_read_list() };
            lock(&cluster.active).insert(cluster_id.cloned(), active);
        }
        // A member can win elections and fail to become active. Standbys then name none, or each other,
        // and only the failure of the read that they pass on shows that there is no active member.
        if has_read_failed
            && !state.health.sealed
            && cluster.options.addresses.len() > 1
            && self.confirmed_active(&state).is_none()
            && let Some(position) = &mut reading.position
        {
            position.reports_leader = true;
            position.leader = None;
        }
        reading.problems.extend(problem);
        if is_rejected && (state.is_active() || self.confirmed_active(&state).is_none()) {
            reading.problems.push((Cause::CredentialRejected, "it denies the member list to that token".to_owned()));
        }
        let active_for_ms = state.leader["active_time"].as_str().and_then(|time| reply.age_ms(time));
        reading.signals.extend(
            active_for_ms.filter(|_| state.is_active()).map(|ms| Reading::LeaderAge(Duration::from_millis(ms))),
        );
        reading.warning = reading.warning.or_else(|| self.rate_limited_at.map(|_| RATE_LIMITED.to_owned()));
        Ok(reply.annotate(reading))
    }
}

impl Source for Member {
    fn spec(&self) -> SourceSpec {
        SourceSpec { name: "/v1/sys/leader", provides: "roles and indices", role: SourceRole::Position }
    }

    fn interval(&self) -> Duration {
        self.cluster.options.poll_interval()
    }

    fn poll(&mut self) -> BoxFuture<'_, Result<SourceReading, SourceError>> {
        Box::pin(self.read())
    }
}
