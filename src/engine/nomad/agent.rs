//! Polls one Nomad or Consul server.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::autopilot::Autopilot;
use super::client_agent::{self, ClientAgent, Upstream};
use super::{Product, read};
use crate::engine::EngineOptions;
use crate::engine::polled::Source;
use crate::engine::polled::http::Channel;
use crate::engine::polled::json::{self, TIMEOUT};
use crate::engine::polled::limits::check_member_count;
use crate::engine::polled::reading::{ListedMember, RaftPosition, SourceError, SourceReading};
use crate::engine::polled::token::BearerToken;
use crate::engine::polled::track::{SourceRole, SourceSpec};
use crate::engine::secret;
use crate::model::signal::Reading;
use crate::model::{Cause, ConnectFailure, PeerContact};
use crate::raft::Role;
use crate::transport::address;
use crate::transport::net::BoxFuture;
use crate::util::sync::lock;
use crate::util::text::list_with_and;

/// The timeout for reading autopilot's report. Followers forward this call to the leader, so it
/// hangs on an isolated follower. The timeout is short for that reason.
const AUTOPILOT_TIMEOUT: Duration = Duration::from_millis(800);
const AUTOPILOT_DENIED_INTERVAL: Duration = Duration::from_secs(30);

/// If a server has not responded for this long, its state is taken from autopilot's health report
/// instead.
const SILENT_AFTER: Duration = Duration::from_millis(1_500);

/// How long a server that rejects the token waits to be compared with one that accepts it.
const RESPONDER_WAIT: Duration = Duration::from_millis(500);

/// How many times a denied request is retried without backoff. Followers may briefly reject a new
/// token until it has been replicated to them.
const QUICK_RETRIES: u32 = 5;

pub(super) struct Cluster {
    product: &'static Product,
    pub(super) options: EngineOptions,
    pub(super) token: Arc<BearerToken>,
    known: Mutex<SharedState>,
}

/// The state that the pollers of all servers share.
#[derive(Default)]
struct SharedState {
    members: Vec<ListedMember>,
    names: BTreeMap<String, String>,
    responded_at: BTreeMap<String, Instant>,
    /// The number of gossip members seen by each server that has not joined a Raft cluster.
    unjoined: BTreeMap<String, u64>,
    /// The servers that have just responded, in the order of their first replies.
    responders: Vec<Responder>,
}

struct Responder {
    name: String,
    id: String,
    at: Instant,
}

impl SharedState {
    /// Notes that a server has responded, and adds a problem if another one has the same ID.
    fn note_responder(&mut self, reading: &mut SourceReading) {
        let (Some(id), Some(name)) = (reading.member.clone(), reading.name.clone()) else { return };
        self.responders.retain(|responder| responder.at.elapsed() <= SILENT_AFTER);
        match self.responders.iter_mut().find(|responder| responder.name == name && responder.id == id) {
            Some(responder) => responder.at = Instant::now(),
            None => self.responders.push(Responder { name: name.clone(), id: id.clone(), at: Instant::now() }),
        }
        let mut names: Vec<_> = self.responders.iter().filter(|it| it.id == id).map(|it| it.name.as_str()).collect();
        if names.len() > 1 {
            // A session keeps only one address of a member, unless the others are marked as shared.
            reading.is_shared_address |= names[0] != name;
            names.sort_unstable();
            reading
                .problems
                .push((Cause::SharedId, format!("{} respond with the node id {id}", list_with_and(&names))));
        }
    }

    fn is_silent(&self, id: &str) -> bool {
        self.responded_at.get(id).is_none_or(|at| at.elapsed() > SILENT_AFTER)
    }

    /// Returns the Raft addresses of the members that have just answered a call with the token.
    fn responding_peers(&self) -> Vec<String> {
        let responding = self.members.iter().filter(|member| !self.is_silent(&member.id));
        responding.map(|member| member.peer_address.clone()).collect()
    }

    /// Returns whether some other unjoined server sees fewer gossip members than this server's
    /// `gossip_size`. If so, the other server is the more likely reason that the cluster has not
    /// formed.
    fn waits_for_another(&self, gossip_size: u64) -> bool {
        self.unjoined.iter().any(|(id, size)| *size < gossip_size && !self.is_silent(id))
    }
}

impl Cluster {
    pub(super) fn new(product: &'static Product, options: EngineOptions) -> Self {
        Self { product, token: Arc::new(BearerToken::new(&options)), options, known: Mutex::default() }
    }

    /// All servers are first asked at the same moment, so the others may need a little longer to answer.
    async fn wait_for_responder(&self) {
        let until = Instant::now() + RESPONDER_WAIT;
        while lock(&self.known).responding_peers().is_empty() && Instant::now() < until {
            sleep(RESPONDER_WAIT / 25).await;
        }
    }
}

/// Returns a member that is known only by its Raft address.
fn member_at(peer_address: String) -> ListedMember {
    ListedMember { id: peer_address.clone(), name: peer_address.clone(), peer_address, ..ListedMember::default() }
}

pub(super) struct Agent {
    cluster: Arc<Cluster>,
    address: String,
    channel: Channel,
    /// The ID of the server that last responded at this address.
    id: Option<String>,
    denials: u32,
    upstream: Upstream,
    autopilot: Autopilot,
    autopilot_denied_at: Option<Instant>,
    has_polled: bool,
    /// Whether two servers have answered on one connection, as through a load balancer for HTTP.
    is_balanced: bool,
}

impl Agent {
    pub(super) fn new(cluster: &Arc<Cluster>, address: &str) -> Self {
        Self {
            cluster: Arc::clone(cluster),
            address: address.to_owned(),
            channel: json::channel(&cluster.options, address),
            id: None,
            denials: 0,
            upstream: Upstream::default(),
            autopilot: Autopilot::default(),
            autopilot_denied_at: None,
            has_polled: false,
            is_balanced: false,
        }
    }

    /// Reads autopilot's report to learn about unresponsive servers. The leader is asked if any
    /// server is unresponsive, and once for the age of its leadership. A follower is asked only if
    /// the leader is unresponsive.
    async fn read_autopilot(&mut self, reading: &mut SourceReading) -> Option<BTreeMap<String, PeerContact>> {
        let is_first = !std::mem::replace(&mut self.has_polled, true);
        let mut autopilot = std::mem::take(&mut self.autopilot);
        let position = reading.position.as_ref()?;
        let is_silent = |id: &str| lock(&self.cluster.known).is_silent(id);
        let is_needed = match position.role {
            Role::Leader => is_first || reading.members.iter().flatten().any(|member| is_silent(&member.id)),
            _ => is_silent(position.leader.as_ref()?),
        };
        if !is_needed || self.autopilot_denied_at.is_some_and(|at| at.elapsed() < AUTOPILOT_DENIED_INTERVAL) {
            return None;
        }
        let token = self.cluster.token.get();
        let reply = self
            .channel
            .get_with_token("/v1/operator/autopilot/health", token.as_ref(), AUTOPILOT_TIMEOUT)
            .await
            .unwrap_or_default();
        self.autopilot_denied_at = reply.content().is_err_and(|error| error.is_persistent).then(Instant::now);
        // Parse the body regardless of the status code, because an unhealthy cluster sends its
        // report with status 429.
        let health: Value = json::parse(&reply.body).unwrap_or_default();
        let servers = health["Servers"].as_array().map_or(&[][..], Vec::as_slice);
        check_member_count(servers.len()).ok()?;
        let leader = servers.iter().find(|server| server["Leader"] == true);
        let led_ms = leader.and_then(|leader| reply.age_ms(leader["StableSince"].as_str()?));
        reading.signals.extend(led_ms.map(|ms| Reading::LeaderAge(Duration::from_millis(ms))));
        let named = |server: &Value| {
            Some((server["ID"].as_str()?.to_owned(), server["Name"].as_str().filter(|it| !it.is_empty())?.to_owned()))
        };
        lock(&self.cluster.known).names.extend(servers.iter().filter_map(named));
        let mut contacts = autopilot.update(servers);
        // After an election, autopilot takes a moment to report on the members. Mark those without
        // a report as pending.
        for member in reading.members.iter().flatten().filter(|_| self.autopilot_denied_at.is_none()) {
            contacts.entry(member.id.clone()).or_insert(PeerContact::Pending);
        }
        self.autopilot = autopilot;
        Some(contacts)
    }

    /// Returns the Raft address of the server's leader, or an empty string. This needs no token.
    async fn read_leader(&mut self) -> Option<String> {
        self.channel.get("/v1/status/leader?stale", TIMEOUT).await.ok()?.json().ok()
    }

    /// Returns the Raft addresses of the server's members. This needs no token.
    async fn read_peers(&mut self) -> Option<Vec<String>> {
        let peers: Vec<String> = self.channel.get("/v1/status/peers?stale", TIMEOUT).await.ok()?.json().ok()?;
        check_member_count(peers.len()).ok()?;
        Some(peers)
    }

    /// A server that has formed a separate cluster rejects our token. Returns a reading that
    /// shows this, if the server has a leader and lists none of the servers that accept the token.
    async fn read_other_cluster(&mut self, leader: String) -> Option<SourceReading> {
        let peers = self.read_peers().await.filter(|peers| peers.contains(&leader))?;
        if self.denials == 0 && self.cluster.options.addresses.len() > 1 {
            self.cluster.wait_for_responder().await;
        }
        let ours = lock(&self.cluster.known).responding_peers();
        if ours.is_empty() || ours.iter().any(|peer| peers.contains(peer)) {
            return None;
        }
        let on_host: Vec<_> = peers.iter().filter(|peer| address::host(peer) == address::host(&self.address)).collect();
        let id = if let [only] = on_host[..] { only.clone() } else { self.address.clone() };
        let role = if id == leader { Role::Leader } else { Role::Follower };
        let name = format!("led by {leader}");
        let reading = SourceReading {
            member: Some(id),
            members: Some(peers.into_iter().map(member_at).collect()),
            position: Some(RaftPosition {
                leader: Some(leader),
                reports_leader: true,
                ..RaftPosition::with_role(role)
            }),
            ..SourceReading::default()
        };
        Some(reading.with_cluster_name(name))
    }

    /// A server without a leader may reject all tokens. This fallback reads its state from the
    /// endpoints that need none.
    async fn read_leaderless(&mut self) -> Option<SourceReading> {
        let peers = self.read_peers().await?;
        let mut members = lock(&self.cluster.known).members.clone();
        if members.is_empty() {
            // Use the Raft addresses as member IDs until a server reports the real ones.
            members = peers.into_iter().map(member_at).collect();
        }
        let on_host: Vec<_> = members
            .iter()
            .filter(|member| address::host(&member.peer_address) == address::host(&self.address))
            .collect();
        let id = self.id.clone().or_else(|| if let [only] = on_host[..] { Some(only.id.clone()) } else { None });
        let mut warning = format!(
            "a server without a leader may reject valid tokens, so only /v1/status was read{}",
            self.cluster.product.recovery_hint
        );
        if on_host.is_empty() && !members.is_empty() {
            let mut listed: Vec<_> = members.iter().map(|member| member.peer_address.as_str()).collect();
            listed.sort_unstable();
            warning = format!(
                "Raft expects the servers at {}. If they have moved, list their present addresses in peers.json; {warning}",
                list_with_and(&listed)
            );
        }
        Some(SourceReading {
            members: id.is_some().then_some(members),
            member: id.or_else(|| Some(self.address.clone())),
            position: Some(RaftPosition { reports_leader: true, ..RaftPosition::with_role(Role::Follower) }),
            warning: Some(warning),
            ..SourceReading::default()
        })
    }

    async fn read_self(&mut self) -> Result<SourceReading, SourceError> {
        let reply = self.channel.get_with_token("/v1/agent/self", self.cluster.token.get().as_ref(), TIMEOUT).await?;
        let body = reply.json()?;
        read::check_product(&body, self.cluster.product.name)?;
        let token = self.cluster.token.get();
        let mut agent = ClientAgent {
            options: &self.cluster.options,
            address: &self.address,
            channel: &mut self.channel,
            token: token.as_ref(),
        };
        if let Some(cluster_name) = client_agent::cluster_name(&body) {
            return Ok(agent.read(&mut self.upstream).await?.with_cluster_name(cluster_name));
        }
        let mut reading = read::agent(&body)?;
        self.is_balanced |= !reply.is_new_connection && self.id.is_some() && self.id != reading.member;
        if self.is_balanced {
            // Single replies of changing servers give no steady view. Unless the leader can be asked
            // directly, its report describes them all.
            let leader = reading.position.as_ref().and_then(|position| position.leader.as_ref());
            if leader.is_some_and(|leader| lock(&self.cluster.known).is_silent(leader))
                && let Ok(report) = agent.read_autopilot().await
            {
                reading = report.with_cluster_name(reading.cluster_name.unwrap_or_default());
            }
            return Ok(SourceReading { is_shared_address: true, ..reading });
        }
        let id = reading.member.clone().unwrap_or_default();
        let mut known = lock(&self.cluster.known);
        known.note_responder(&mut reading);
        known.unjoined.remove(&id);
        if let Some(size) = read::gossip_size(&body).filter(|_| reading.members.as_ref().is_some_and(Vec::is_empty)) {
            known.unjoined.insert(id, size);
            if known.waits_for_another(size) {
                reading.problems.retain(|(cause, _)| *cause != Cause::Disconnected);
            }
        }
        Ok(reply.annotate(reading))
    }

    async fn explain(&mut self, error: SourceError) -> Result<SourceReading, SourceError> {
        let may_lack_leader = match error.failure {
            ConnectFailure::Denied => true,
            ConnectFailure::NoAnswer | ConnectFailure::Other => {
                !error.is_persistent && !error.is_unreachable && self.cluster.token.get().is_some()
            }
            _ => false,
        };
        let leader = if may_lack_leader { self.read_leader().await } else { None };
        if leader.as_ref().is_some_and(String::is_empty)
            && let Some(reading) = self.read_leaderless().await
        {
            return Ok(reading);
        }
        if error.failure != ConnectFailure::Denied {
            return Err(error);
        }
        let leader = leader.filter(|leader| !leader.is_empty());
        if let Some(leader) = &leader
            && let Some(reading) = self.read_other_cluster(leader.clone()).await
        {
            return Ok(reading);
        }
        if self.channel.clearance().is_none() && self.cluster.token.get().is_some() {
            return Err(SourceError { message: secret::withheld("token"), ..error });
        }
        self.denials = if self.cluster.token.reload() { 0 } else { self.denials.saturating_add(1) };
        let variable = self.cluster.product.variables.token;
        let mut message = match self.cluster.token.get() {
            Some(_) => format!(
                "permission denied: it rejects the token from {variable} or --token-file. Check that the token is valid and has agent read access; if other tokens fail too, read the server's log"
            ),
            None => format!("permission denied: pass a token with agent read access in {variable} or --token-file"),
        };
        if let Some(leader) = leader {
            let _ = write!(message, " (it names {leader} as its leader)");
        }
        Err(SourceError { message, is_persistent: self.denials > QUICK_RETRIES, ..error })
    }

    async fn read(&mut self) -> Result<SourceReading, SourceError> {
        let mut reading = match self.read_self().await {
            Ok(reading) => reading,
            Err(error) => return self.explain(error).await,
        };
        self.denials = 0;
        self.id = reading.member.clone().filter(|_| !reading.is_shared_address);
        if !self.is_balanced {
            lock(&self.cluster.known).responded_at.extend(reading.member.clone().map(|id| (id, Instant::now())));
        }
        reading.peers = self.read_autopilot(&mut reading).await.unwrap_or_default();
        self.autopilot.progress.apply(&mut reading);

        let mut known = lock(&self.cluster.known);
        if reading.problems.iter().all(|(cause, _)| *cause != Cause::SharedId) {
            known.names.extend(reading.member.clone().zip(reading.name.clone()));
        }
        for member in reading.members.iter_mut().flatten() {
            member.name.clone_from(known.names.get(&member.id).unwrap_or(&member.peer_address));
        }
        if let Some(members) = reading.members.as_ref().filter(|members| !members.is_empty()) {
            known.members.clone_from(members);
        }
        Ok(reading)
    }
}

impl Source for Agent {
    fn spec(&self) -> SourceSpec {
        SourceSpec { name: "/v1/agent/self", provides: "roles, terms and indices", role: SourceRole::Position }
    }

    fn interval(&self) -> Duration {
        self.cluster.options.poll_interval()
    }

    fn poll(&mut self) -> BoxFuture<'_, Result<SourceReading, SourceError>> {
        Box::pin(self.read())
    }
}
