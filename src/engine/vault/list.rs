//! Reads Vault's member list, and uses it to identify the member at each address. This is necessary
//! because a standby does not report its own ID.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{join, join_all};
use hyper::StatusCode;
use serde_json::Value;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout};

use super::HEARTBEAT_US;
use super::read::{self, MemberStatus};
use crate::engine::EngineOptions;
use crate::engine::dial::Dialer;
use crate::engine::polled::http::Channel;
use crate::engine::polled::json::TIMEOUT;
use crate::engine::polled::progress::ReportedProgress;
use crate::engine::polled::reading::{ListedMember, SourceError, SourceReading};
use crate::engine::polled::token::BearerToken;
use crate::engine::secret;
use crate::model::{Cause, ConnectFailure, PeerContact};
use crate::transport::address;
use crate::transport::resolve::resolve;
use crate::util::sync::lock;
use crate::util::time::ClusterDuration;

/// The member list is read rarely, because the calls appear in Vault's audit log.
const INTERVAL: Duration = Duration::from_secs(5);
/// The delay before retrying a call that Vault denied or rate-limited.
pub(super) const REFUSED_INTERVAL: Duration = Duration::from_mins(1);

pub(super) const HA_STATUS: &str = "/v1/sys/ha-status";

const LOOKUP_TIMEOUT: Duration = Duration::from_millis(300);

/// Autopilot's update interval. The contact times that it reports may be too low by this much.
const AUTOPILOT_INTERVAL_US: u64 = 2_000_000;

pub(super) const RATE_LIMITED: &str = "a rate limit quota rejects this console's calls, so indices or members are unknown: exempt sys/leader, sys/ha-status and sys/storage/raft/autopilot/state";

pub(super) struct Cluster {
    pub(super) options: EngineOptions,
    pub(super) token: Arc<BearerToken>,
    pub(super) list: Mutex<List>,
    /// Set after the first attempt to read the member list. Each poller needs that list to identify
    /// its member.
    pub(super) first_attempt: OnceCell<()>,
    /// For each cluster ID, the member that last reported itself as active.
    pub(super) active: Mutex<BTreeMap<Option<String>, Active>>,
    /// For each address, the member that most recently responded there as Vault's active member.
    pub(super) identified: Mutex<BTreeMap<String, String>>,
}

#[derive(Clone)]
pub(super) struct Active {
    pub(super) id: String,
    pub(super) seen_at: Instant,
    /// Whether the token may go to its address. If not, a standby has to read the member list.
    pub(super) gets_token: bool,
}

#[derive(Clone, Default)]
pub(super) struct List {
    pub(super) cluster_id: Option<String>,
    pub(super) members: Vec<ListedMember>,
    /// API addresses that several members advertise.
    pub(super) shared: BTreeSet<String>,
    /// The active member. This field and `ages_us` are cleared when a call fails.
    pub(super) leader: Option<String>,
    pub(super) ages_us: BTreeMap<String, u64>,
    pub(super) error: Option<SourceError>,
    tried_at: Option<Instant>,
    /// The number of consecutive timeouts or internal errors from the active member.
    failures: u32,
    progress: ReportedProgress,
    /// Set if a member is no longer at the cluster address that the Raft configuration lists.
    /// Contains the member and its actual address.
    moved: Option<(ListedMember, String)>,
}

/// Whether two addresses lead to one host.
async fn is_same_host(dialer: &Dialer, one: &str, other: &str) -> bool {
    if address::host(one) == address::host(other) {
        return true;
    }
    if dialer.is_routed(one) || dialer.is_routed(other) {
        return dialer.kube().is_some_and(|kube| kube.is_same_pod(one, other));
    }
    // Put a timeout on the DNS lookups. Looking up a name that exists only inside the cluster can
    // hang for a long time.
    let Ok((Ok(own), Ok(theirs))) = timeout(LOOKUP_TIMEOUT, join(resolve(one), resolve(other))).await else {
        return false;
    };
    // A host name with several IPv4 addresses could lead to any member, so it never counts as a
    // match.
    own.iter().filter(|it| it.is_ipv4()).count() <= 1
        && own.iter().any(|own| theirs.iter().any(|it| it.ip() == own.ip()))
}

fn port(address: &str) -> Option<u32> {
    address.rsplit(':').next()?.parse::<u16>().ok().map(u32::from)
}

impl List {
    /// Builds a list that assumes one voter per endpoint, for use when the real list is
    /// unavailable.
    pub(super) fn assumed(addresses: &[String]) -> Self {
        let member = |it: &String| ListedMember {
            id: it.clone(),
            name: it.clone(),
            address: Some(it.clone()),
            peer_address: format!("{}:{}", address::host(it), port(it).unwrap_or(0) + 1),
            ..ListedMember::default()
        };
        Self { members: addresses.iter().map(member).collect(), ..Self::default() }
    }

    /// Finds the member with this API or cluster address. The cluster port defaults to the API port
    /// plus one.
    pub(super) async fn member_at(&self, dialer: &Dialer, address: &str) -> Option<String> {
        let is_exact =
            |member: &&ListedMember| member.peer_address == address || member.address.as_deref() == Some(address);
        if let Some(member) = self.members.iter().find(is_exact) {
            return Some(member.id.clone());
        }
        let own_port = port(address).filter(|_| !self.shared.contains(address))?;
        let matches = self.members.iter().map(|member| async move {
            let api = member.address.as_deref();
            let has_api_port = api.and_then(port) == Some(own_port);
            let has_port = has_api_port || port(&member.peer_address) == Some(own_port + 1);
            let is_match = (has_port && is_same_host(dialer, address, &member.peer_address).await)
                || (has_api_port && is_same_host(dialer, address, api?).await);
            is_match.then(|| member.id.clone())
        });
        join_all(matches).await.into_iter().flatten().next()
    }

    /// Adds the active member's reports about its peers to a reading.
    pub(super) async fn add_peers(&self, dialer: &Dialer, reading: &mut SourceReading) {
        reading.peers = self.peers();
        self.progress.apply(reading);
        if let Some((ListedMember { id, peer_address: listed, .. }, real)) = &self.moved
            && (port(listed) != port(real) || (!dialer.is_routed(real) && !is_same_host(dialer, listed, real).await))
        {
            reading.peer_problems.push((
                id.clone(),
                Cause::PeerAddress,
                format!("it runs at {real}, but the Raft configuration lists {listed}"),
            ));
        }
    }

    /// Returns a problem if an authenticated request to the active member has failed, even though
    /// its health check passes.
    pub(super) fn active_problem(&self) -> Option<(Cause, String)> {
        (self.failures > 0).then(|| {
            (Cause::RequestsFail, "its health check responds, but requests with a token time out or fail".to_owned())
        })
    }

    fn peers(&self) -> BTreeMap<String, PeerContact> {
        let since_us = self.tried_at.map_or(0, |at| at.elapsed().as_micros() as u64);
        let contact = |age_us: u64| {
            if age_us > 2 * HEARTBEAT_US {
                PeerContact::Lost
            } else {
                PeerContact::Within(ClusterDuration::from_micros(age_us + AUTOPILOT_INTERVAL_US + since_us))
            }
        };
        self.ages_us.iter().map(|(id, age_us)| (id.clone(), contact(*age_us))).collect()
    }

    fn update(&mut self, autopilot: &Value, ha_status: &Value, uses_tls: bool) {
        let listed = read::members(autopilot, ha_status, uses_tls);
        if listed.is_empty() {
            return;
        }
        self.leader = autopilot["data"]["leader"].as_str().map(str::to_owned);
        self.ages_us = listed.iter().filter_map(|(member, age_us)| Some((member.id.clone(), (*age_us)?))).collect();
        let former = std::mem::replace(&mut self.members, listed.into_iter().map(|(member, _)| member).collect());
        self.progress.update(read::standby_indices(autopilot));
        // Look for a member whose address has changed. A member that recently reported to autopilot
        // is unsealed, so it must be in `ha_status`. If exactly one such member and one `ha_status`
        // entry are unmatched, they are the same server.
        let is_unmatched = |it: &&mut ListedMember| {
            it.address.is_none() && self.ages_us.get(&it.id).is_some_and(|us| *us < 2 * HEARTBEAT_US)
        };
        if let [(cluster_address, api_address)] = &read::unlisted(ha_status, &self.members)[..]
            && let [member] = &mut self.members.iter_mut().filter(is_unmatched).collect::<Vec<_>>()[..]
        {
            member.address.clone_from(api_address);
            self.moved = Some((member.clone(), cluster_address.clone()));
        }
        let mut seen = BTreeSet::new();
        self.shared.extend(
            self.members
                .iter()
                .filter_map(|member| member.address.clone())
                .filter(|address| !seen.insert(address.clone())),
        );
        for member in &mut self.members {
            // A sealed member does not advertise its API address, so keep the last known one.
            if let (None, Some(old)) = (&member.address, former.iter().find(|old| old.id == member.id)) {
                member.address.clone_from(&old.address);
                member.needs_tls = old.needs_tls;
            }
            member.address.take_if(|address| self.shared.contains(address));
        }
        // If a member has no address of its own, assume that its listener is like the others'.
        let needs_tls = self.members.iter().any(|member| member.needs_tls && member.address.is_some());
        for member in self.members.iter_mut().filter(|member| member.address.is_none()) {
            member.needs_tls = needs_tls;
        }
    }
}

fn needs_token() -> String {
    let variable = super::Client::in_use().variables.token;
    format!(
        "it is unknown whether requests work. That test, like the member list, needs a valid token that can read sys/storage/raft/autopilot/state and sys/ha-status in the root namespace: set {variable} or --token-file (token helpers are not run)"
    )
}

impl Cluster {
    pub(super) fn new(options: EngineOptions) -> Self {
        Self {
            token: Arc::new(BearerToken::new(&options)),
            options,
            list: Mutex::default(),
            first_attempt: OnceCell::new(),
            active: Mutex::default(),
            identified: Mutex::default(),
        }
    }

    /// Guesses which member is behind `address`, such as a forwarded port. The user guide says to
    /// list endpoints in order of member name, so unidentified endpoints are paired with the
    /// remaining members in that order.
    pub(super) fn member_by_order(&self, list: &List, address: &str) -> Option<String> {
        let mut ports: Vec<_> = self.options.addresses.iter().collect();
        let by_name: BTreeSet<_> = list.members.iter().map(|member| (&member.name, &member.id)).collect();
        let mut ids: Vec<_> = by_name.into_iter().map(|(_, id)| id).collect();
        if ports.len() != ids.len() {
            return None;
        }
        for (port, id) in lock(&self.identified).iter() {
            if !ids.contains(&id) {
                continue;
            }
            if port == address {
                return Some(id.clone());
            }
            ports.retain(|other| *other != port);
            ids.retain(|other| *other != id);
        }
        let position = ports.iter().position(|port| *port == address).filter(|_| ports.len() == ids.len())?;
        Some(ids[position].clone())
    }

    async fn get(&self, channel: &mut Channel, path: &str) -> Result<Value, SourceError> {
        let denied = || SourceError::new(ConnectFailure::Denied, needs_token()).persistent();
        let Some(token) = self.token.get() else {
            // Vault Agent and Vault Proxy add a token of their own. Once that has worked, only a denial ends it.
            let has_worked = !lock(&self.list).members.is_empty();
            return channel
                .get(path, TIMEOUT)
                .await
                .and_then(|reply| reply.json())
                .map_err(|error| if has_worked && error.failure != ConnectFailure::Denied { error } else { denied() });
        };
        if channel.clearance().is_none() {
            let message =
                format!("cannot read the member list: {}, and none of them serves it", secret::withheld("token"));
            return Err(SourceError::new(ConnectFailure::Other, message));
        }
        let reply = channel.get_with_token(path, Some(&token), TIMEOUT).await;
        if reply.as_ref().is_ok_and(|reply| reply.status == StatusCode::TOO_MANY_REQUESTS) {
            return Err(SourceError::new(ConnectFailure::Other, RATE_LIMITED).persistent());
        }
        if reply.as_ref().is_ok_and(|reply| reply.status == StatusCode::INTERNAL_SERVER_ERROR) {
            return Err(SourceError::reported(Cause::RequestsFail, "cannot read the member list: HTTP status 500"));
        }
        reply.and_then(|reply| reply.json()).map_err(|error| match error.failure {
            ConnectFailure::Denied => denied(),
            failure => SourceError::new(failure, format!("cannot read the member list: {}", error.message)),
        })
    }

    pub(super) fn is_list_due(&self, is_newly_active: bool) -> bool {
        let list = lock(&self.list);
        let was_refused = list.error.as_ref().is_some_and(|error| error.is_persistent);
        let interval = match &list.error {
            Some(_) if was_refused => REFUSED_INTERVAL,
            // Retry immediately after an election, or after a single failure that may be transient.
            Some(_) if is_newly_active || list.failures == 1 => Duration::ZERO,
            Some(_) | None => INTERVAL,
        };
        (was_refused && self.token.reload()) || list.tried_at.is_none_or(|at| at.elapsed() >= interval)
    }

    /// Whether no address that may get the token has tried to read the list for some time.
    pub(super) fn is_list_abandoned(&self) -> bool {
        let list = lock(&self.list);
        let was_refused = list.error.as_ref().is_some_and(|error| error.is_persistent);
        !was_refused && list.tried_at.is_some_and(|at| at.elapsed() >= 2 * INTERVAL)
    }

    /// Refreshes the member list. On failure, the previous members are kept. `channel` may lead to
    /// a standby, which forwards the calls to the active member.
    pub(super) async fn read_list(&self, channel: &mut Channel, state: &MemberStatus) {
        let replies = match self.get(channel, "/v1/sys/storage/raft/autopilot/state").await {
            Ok(autopilot) => self.get(channel, HA_STATUS).await.map(|ha_status| (autopilot, ha_status)),
            // Try a second API path, to see whether the internal error affects all requests.
            Err(error) if error.failure == ConnectFailure::Reported(Cause::RequestsFail) => {
                match self.get(channel, HA_STATUS).await {
                    Ok(_) => Err(SourceError { failure: ConnectFailure::Other, ..error }),
                    Err(second) => Err(second),
                }
            }
            Err(error) => Err(error),
        };
        let replies = replies.and_then(|(autopilot, ha_status)| {
            read::check_member_counts(&autopilot, &ha_status).map(|()| (autopilot, ha_status))
        });
        let mut list = lock(&self.list);
        list.tried_at = Some(Instant::now());
        list.leader = None;
        list.moved = None;
        list.ages_us.clear();
        if let Ok((autopilot, ha_status)) = &replies {
            list.cluster_id.clone_from(&state.health.cluster_id);
            list.update(autopilot, ha_status, self.options.tls.is_some());
        }
        list.error = replies.err();
        let has_failed = list
            .error
            .as_ref()
            .is_some_and(|error| matches!(error.failure, ConnectFailure::NoAnswer | ConnectFailure::Reported(_)));
        list.failures = if has_failed && state.is_active() { list.failures.saturating_add(1) } else { 0 };
    }
}
