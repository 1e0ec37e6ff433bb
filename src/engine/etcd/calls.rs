//! Polls an etcd member. Polling does not write to the Raft log, except when it logs in with a
//! password.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hyper::{Method, StatusCode};
use prost::Message as _;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, timeout};

use super::follower::{Follower, Latest, TimedReading};
use super::messages::{AuthenticateRequest, AuthenticateResponse};
use super::peer_port::PeerPort;
use super::read;
use crate::engine::polled::Source;
use crate::engine::polled::http::{Channel, GrpcCall, GrpcStatus, Protocol, Reply};
use crate::engine::polled::limits;
use crate::engine::polled::plain_check::PlainCheck;
use crate::engine::polled::pulse::{IdleCall, Pulse};
use crate::engine::polled::reading::{ListedMember, SourceError, SourceReading};
use crate::engine::polled::track::{SourceRole, SourceSpec, is_older};
use crate::engine::secret::{self, Secret};
use crate::engine::{Credentials, EngineOptions};
use crate::model::{Access, Cause, ConnectFailure, PeerContact};
use crate::raft::Role;
use crate::transport::address::{self, Purpose};
use crate::transport::net::BoxFuture;

const POSITION_INTERVAL: Duration = Duration::from_millis(500);
const HEALTH_INTERVAL: Duration = Duration::from_secs(1);
const CLOSE_HEALTH_INTERVAL: Duration = Duration::from_millis(170);
const MEMBERS_INTERVAL: Duration = Duration::from_secs(5);

/// etcd has no such path, so its answer touches nothing. Since 3.6, even `/version` waits for the disk.
const PULSE: IdleCall = IdleCall { method: Method::GET, path: "/ping", interval: Duration::from_secs(1) };

/// Metrics are polled rarely, because they cost the server ten times as much as other calls.
const METRICS_INTERVAL: Duration = Duration::from_secs(5);
/// The interval between metrics polls if `/health` cannot be used. It is shorter because the
/// metrics are then the only way to detect a one-way link failure.
const METRICS_WITHOUT_PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// Sessions that inject faults poll at these shorter intervals.
const FAST_POSITION_INTERVAL: Duration = Duration::from_millis(125);
const FAST_METRICS_INTERVAL: Duration = Duration::from_millis(500);

const CALL_TIMEOUT: Duration = Duration::from_secs(2);
const METRICS_TIMEOUT: Duration = Duration::from_secs(4);
/// The timeout for `/health`. It leaves time for etcd to report a failure itself, which it does
/// after seven seconds.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(10);

/// The delay before a rejected password is retried. Password checks are expensive for the server.
const LOGIN_RETRY_DELAY: Duration = Duration::from_mins(1);

/// A poll first uses the auth token that all members share. If it is still waiting after this time,
/// it also tries to log in at the polled member.
const SEPARATE_LOGIN_AFTER: Duration = Duration::from_millis(700);

/// The maximum number of connection attempts to reach the same member again through a load
/// balancer.
const RECONNECTS: usize = 12;

const UNKNOWN: u32 = 2;
pub(super) const INVALID_ARGUMENT: u32 = 3;
pub(super) const PERMISSION_DENIED: u32 = 7;
const FAILED_PRECONDITION: u32 = 9;
const UNIMPLEMENTED: u32 = 12;
pub(super) const UNAUTHENTICATED: u32 = 16;

/// etcd may refuse this call without a login, but any other gRPC server does not know it.
const PLAIN_CHECK: PlainCheck = PlainCheck {
    paths: &["/etcdserverpb.Maintenance/Status"],
    is_expected: |reply| reply.message().is_ok_and(|answer| !answer.is_err_and(|status| status.code == UNIMPLEMENTED)),
};

const TIMEOUT_HINT: &str = "; its --metrics-port would show whether it is waiting for a majority";

const LOCAL_HTTP_HINT: &str =
    "if the HTTP port listens only on loopback, as on k3s and RKE2, run raft-tui on each member";

/// The state shared by the connections to all members.
pub(super) struct Cluster {
    pub(super) options: EngineOptions,
    /// The login state. One login serves the whole cluster, because its token is valid on all
    /// members.
    login: Mutex<Login>,
    /// Fallback addresses for logging in, needed because learners refuse logins.
    login_addresses: Vec<String>,
    /// The newest member list.
    pub(super) members: watch::Sender<Vec<ListedMember>>,
    leader_vars: Latest,
}

enum Login {
    Needed,
    /// The login is complete. The token is `None` if the cluster has authentication turned off.
    Done(Option<Secret>),
    Rejected(SourceError, Instant),
}

/// The state shared by all calls to one member.
pub(super) struct Member {
    pub(super) cluster: Arc<Cluster>,
    pub(super) address: String,
    /// The member's ID, once a reply has included it.
    id: watch::Sender<Option<String>>,
    version: watch::Sender<Option<String>>,
    has_probe: AtomicBool,
    /// Whether the latest connection to the separate HTTP port was refused.
    refuses_http: AtomicBool,
    /// Whether several members have responded at this address.
    is_shared: AtomicBool,
    /// When the member's client port last responded.
    responded_at: watch::Sender<Option<Instant>>,
    status: Latest,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Vars,
    Status,
    MemberList,
    Metrics,
    Health,
}

struct Call {
    kind: Kind,
    member: Arc<Member>,
    /// A second client for this member, with a separate login.
    separate: Arc<Member>,
    channel: Channel,
    /// A fallback channel to another port with the same content. It is tried if `channel` cannot
    /// connect.
    alternative: Option<Channel>,
    follower: Follower,
    is_first: bool,
    /// Whether the previous call could not connect.
    was_unreachable: bool,
    /// Whether `/health` is known not to write to the member's log.
    is_health_read_only: bool,
    /// The applied index in the previous `Status` reply.
    applied: Option<u64>,
}

impl Cluster {
    pub(super) fn new(mut options: EngineOptions) -> Self {
        options.conventions.plain_check = PLAIN_CHECK;
        Self {
            options,
            login: Mutex::new(Login::Needed),
            login_addresses: Vec::new(),
            members: watch::Sender::default(),
            leader_vars: Latest::default(),
        }
    }

    pub(super) fn logging_in_at(self, login_addresses: Vec<String>) -> Self {
        Self { login_addresses, ..self }
    }

    pub(super) fn channel(&self, address: &str) -> Channel {
        Channel::new(&self.options, address, Protocol::Grpc, "")
    }

    async fn authenticate(&self, channel: &mut Channel, credentials: &Credentials) -> Result<Reply, SourceError> {
        let mut reply = log_in(channel, credentials).await?;
        for address in &self.login_addresses {
            if reply.message()?.is_err_and(|status| status.code != INVALID_ARGUMENT) {
                reply = log_in(&mut self.channel(address), credentials).await.unwrap_or(reply);
            }
        }
        Ok(reply)
    }
}

async fn log_in(channel: &mut Channel, Credentials { user, password, .. }: &Credentials) -> Result<Reply, SourceError> {
    let clearance =
        channel.clearance().ok_or_else(|| SourceError::new(ConnectFailure::Denied, secret::withheld("password")))?;
    let request = AuthenticateRequest { name: user.clone(), password: password.reveal(clearance).clone() };
    let call = GrpcCall {
        method: "/etcdserverpb.Auth/Authenticate",
        message: &request.encode_to_vec(),
        // With `hasleader`, a member without a leader refuses at once instead of waiting.
        metadata: &[("hasleader", "true")],
        token: None,
        clearance: Some(clearance),
    };
    channel.unary(call, limits::STATE, CALL_TIMEOUT).await
}

pub(super) fn position_interval(options: &EngineOptions) -> Duration {
    if options.access == Some(Access::Chaos) { FAST_POSITION_INTERVAL } else { POSITION_INTERVAL }
}

/// The limit on the size of a member's database, if its metrics can be read.
pub(super) async fn quota(member: &Member) -> Option<u64> {
    let mut metrics =
        sources(&member.cluster, &member.address).into_iter().find(|it| it.spec().role == SourceRole::Counters)?;
    metrics.poll().await.ok()?.quota_bytes
}

pub(super) fn sources(cluster: &Arc<Cluster>, address: &str) -> Vec<Box<dyn Source>> {
    let options = &cluster.options;
    let member = Member::new(cluster, address);
    let separate = Member::new(&Arc::new(Cluster::new(options.clone())), address);
    let at = |port: Option<u16>| {
        port.map_or_else(|| address.to_owned(), |port| format!("{}:{port}", address::host(address)))
    };
    let source = |kind| {
        let http = |port| Channel::new(options, &at(port), Protocol::Http1, "");
        let (channel, alternative) = match kind {
            Kind::Status | Kind::MemberList => (Channel::new(options, address, Protocol::Grpc, TIMEOUT_HINT), None),
            Kind::Metrics | Kind::Health if options.metrics_port.is_some() => {
                // kubeadm and k3s serve the metrics port without TLS, and only on the loopback
                // address.
                let metrics = http(options.metrics_port).without_tls();
                let is_remote =
                    options.addresses.iter().all(|it| address::is_loopback(it)) && !address::is_loopback(address);
                if is_remote {
                    (http(options.http_port), Some(metrics))
                } else {
                    (metrics, Some(http(options.http_port)))
                }
            }
            Kind::Vars | Kind::Metrics | Kind::Health => (http(options.http_port), None),
        };
        Box::new(Call {
            kind,
            member: Arc::clone(&member),
            separate: Arc::clone(&separate),
            channel,
            alternative,
            follower: Follower::default(),
            is_first: true,
            was_unreachable: false,
            is_health_read_only: false,
            applied: None,
        }) as Box<dyn Source>
    };
    let mut sources = Vec::from([Kind::Vars, Kind::Status, Kind::MemberList, Kind::Metrics, Kind::Health].map(source));
    // Sessions that inject faults measure the cluster with clients of their own.
    if options.access != Some(Access::Chaos) {
        sources.push(Box::new(Pulse::new(options, &at(options.http_port), PULSE)));
    }
    if !options.no_discover && options.launched_members.is_empty() {
        sources.push(Box::new(PeerPort::new(member)));
    }
    sources
}

impl Member {
    pub(super) fn new(cluster: &Arc<Cluster>, address: &str) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            address: address.to_owned(),
            id: watch::Sender::new(None),
            version: watch::Sender::new(None),
            has_probe: AtomicBool::new(true),
            refuses_http: AtomicBool::new(false),
            is_shared: AtomicBool::new(false),
            responded_at: watch::Sender::new(None),
            status: Latest::default(),
        })
    }

    pub(super) fn id(&self) -> Option<String> {
        self.id.borrow().clone()
    }

    pub(super) fn is_silent(&self) -> bool {
        self.responded_at.borrow().is_none_or(|at| at.elapsed() > CALL_TIMEOUT * 3 / 4)
    }

    /// Returns the auth token. Logs in first if there has been no login, or if the last one had
    /// the result `outdated`.
    pub(super) async fn token(
        &self,
        channel: &mut Channel,
        outdated: Option<&Option<Secret>>,
    ) -> Result<Option<Secret>, SourceError> {
        let Some(credentials) = self.credentials() else { return Ok(None) };
        let waiting = || SourceError::new(ConnectFailure::Other, "the login has not completed");
        let mut login = timeout(CALL_TIMEOUT + self.cluster.options.extra_time, self.cluster.login.lock())
            .await
            .map_err(|_| waiting())?;
        match &*login {
            Login::Done(token) if outdated != Some(token) => return Ok(token.clone()),
            Login::Rejected(error, at) if at.elapsed() < LOGIN_RETRY_DELAY => return Err(error.clone()),
            Login::Needed | Login::Done(_) | Login::Rejected(..) => {}
        }
        let reply = self.cluster.authenticate(channel, credentials).await?;
        let token = match reply.message()? {
            Ok(message) => {
                Some(Secret::new(AuthenticateResponse::decode(message).map_err(SourceError::malformed)?.token))
            }
            // Authentication is turned off. Check the message as well as the code, because since
            // etcd 3.6 a learner also refuses logins with `FAILED_PRECONDITION`.
            Err(status) if status.code == FAILED_PRECONDITION && status.message.contains("not enabled") => None,
            Err(status) => {
                let error = self.refusal(&status);
                if status.code == INVALID_ARGUMENT {
                    *login = Login::Rejected(error.clone(), Instant::now());
                }
                return Err(error);
            }
        };
        *login = Login::Done(token.clone());
        Ok(token)
    }

    /// Calls a method, and logs in again if the token has expired.
    pub(super) async fn unary(
        &self,
        channel: &mut Channel,
        method: &str,
        request: &[u8],
        time_limit: Duration,
    ) -> Result<Reply, SourceError> {
        let mut token = match self.token(channel, None).await {
            Err(error) if error.is_unreachable => return Err(error),
            token => token,
        };
        let limit = if method.starts_with("/etcdserverpb.KV/") { limits::DATA } else { limits::STATE };
        let mut is_renewed = false;
        loop {
            // If the login failed, try the call without a token, because many clusters need none.
            // The login error is reported only if the call is refused too.
            let present = token.clone().unwrap_or_default();
            let call = GrpcCall { method, message: request, token: present.as_ref(), ..GrpcCall::default() };
            let reply = channel.unary(call, limit, time_limit).await?;
            let status = reply.message()?.err();
            let wants_login =
                token.is_ok() && status.as_ref().is_some_and(|it| it.message.contains("user name is empty"));
            // A token is outdated if it has expired. A JWT also becomes outdated when a user's role
            // changes.
            let is_outdated = status
                .as_ref()
                .is_some_and(|it| it.code == UNAUTHENTICATED || it.message.contains("revision of auth store is old"));
            match (status.map(|status| status.code), &present) {
                // This member requires a token, but the earlier login found authentication turned
                // off. That login may have reached a different cluster, so log in again.
                (_, None) if wants_login && !is_renewed && self.credentials().is_some() => {
                    token = self.token(channel, Some(&present)).await;
                    is_renewed = true;
                }
                (_, Some(_)) if is_outdated && !is_renewed => {
                    token = self.token(channel, Some(&present)).await;
                    is_renewed = true;
                }
                (Some(UNAUTHENTICATED | PERMISSION_DENIED | INVALID_ARGUMENT | FAILED_PRECONDITION | UNKNOWN), _) => {
                    return token.map(|_| reply);
                }
                _ => return Ok(reply),
            }
        }
    }

    /// Chooses the address to poll from a member's advertised client URLs.
    pub(super) fn address_among(&self, urls: &[String]) -> Option<String> {
        let options = &self.cluster.options;
        let scheme = if options.tls.is_some() { "https://" } else { "http://" };
        let addresses = urls.iter().filter_map(|url| Some(url.strip_prefix(scheme)?.trim_end_matches('/')));
        let mut valid: Vec<_> = addresses.filter(|it| address::check(it, Purpose::Advertise).is_ok()).collect();
        if let Some(given) = valid.iter().find_map(|it| options.given(it)) {
            return Some(given.clone());
        }
        if let Some(pod) = options
            .dialer
            .kube()
            .filter(|_| !options.no_discover)
            .and_then(|kube| kube.endpoint(&valid, &options.addresses))
        {
            return Some(pod);
        }
        // Ignore loopback addresses that a remote member advertises, because they would lead to
        // this machine.
        valid.retain(|it| !options.no_discover && (!address::is_loopback(it) || address::is_loopback(&self.address)));
        valid.into_iter().min_by_key(|it| address::is_loopback(it)).map(str::to_owned)
    }

    /// Returns the credentials if they may be sent to this member.
    fn credentials(&self) -> Option<&Credentials> {
        let options = &self.cluster.options;
        options.clearance(&self.address, options.tls.as_ref())?;
        options.credentials.as_ref()
    }

    pub(super) fn refusal(&self, status: &GrpcStatus) -> SourceError {
        let message = &status.message;
        let advice = match (&self.cluster.options.credentials, self.credentials()) {
            _ if status.code == PERMISSION_DENIED => "this call needs a user with the role root",
            (Some(_), None) => &secret::withheld("password"),
            (Some(_), Some(_)) => "check --user and its password",
            (None, _) => "pass --user and --password-file",
        };
        let is_denied = matches!(status.code, PERMISSION_DENIED | UNAUTHENTICATED)
            || message.contains("user name")
            || message.contains("auth");
        if is_denied {
            SourceError::new(ConnectFailure::Denied, format!("{message}; {advice}")).persistent()
        } else {
            SourceError::new(ConnectFailure::Other, format!("{message} (gRPC status {})", status.code))
        }
    }
}

impl Call {
    fn is_other_port(&self) -> bool {
        let options = &self.member.cluster.options;
        match self.kind {
            Kind::Status | Kind::MemberList => false,
            Kind::Vars => options.http_port.is_some(),
            Kind::Metrics | Kind::Health => options.http_port.or(options.metrics_port).is_some(),
        }
    }

    /// Calls a method that takes an empty message.
    async fn rpc(
        &mut self,
        method: &str,
        parse: impl Fn(&[u8]) -> Result<SourceReading, SourceError>,
    ) -> Result<SourceReading, SourceError> {
        // Logins run one at a time. Let responsive members go first, so that a hung member cannot
        // block them.
        if std::mem::take(&mut self.is_first) && self.member.credentials().is_some() {
            let _ = timeout(SEPARATE_LOGIN_AFTER, self.member.responded_at.subscribe().wait_for(Option::is_some)).await;
        }
        // The shared auth token contains a log index, and a member blocks each call until it has
        // applied that index. A member that belongs to another cluster may block forever. If the
        // call is slow, also try it with a token from this member itself.
        let with_separate_login = async {
            self.separate.credentials().filter(|_| !self.was_unreachable)?;
            sleep(SEPARATE_LOGIN_AFTER).await;
            if !matches!(*self.member.cluster.login.lock().await, Login::Done(Some(_))) {
                return None;
            }
            let mut channel = self.separate.cluster.channel(&self.separate.address);
            let reply = self.separate.unary(&mut channel, method, &[], CALL_TIMEOUT).await.ok()?;
            matches!(reply.message(), Ok(Ok(_))).then_some(reply)
        };
        let reply = tokio::select! {
            biased;
            reply = self.member.unary(&mut self.channel, method, &[], CALL_TIMEOUT) => reply?,
            Some(reply) = with_separate_login => reply,
        };
        match reply.message()? {
            Ok(message) => Ok(reply.annotate(parse(message)?)),
            // Learners always refuse `MemberList`. The voters supply the list instead.
            Err(status) if self.kind == Kind::MemberList && status.message.contains("learner") => {
                Ok(SourceReading::default())
            }
            Err(status) => Err(self.member.refusal(&status)),
        }
    }

    async fn vars(&mut self) -> Result<SourceReading, SourceError> {
        let began = Instant::now();
        let Member { cluster, status, .. } = &*self.member;
        if let Some(reading) = self.follower.confirm(status, &cluster.leader_vars).await {
            return Ok(reading);
        }
        // The wait for `Status` must not delay the news of a frozen member.
        let waited = Duration::from_millis(began.elapsed().as_millis() as u64).min(CALL_TIMEOUT / 2);
        let reply = self.channel.get("/debug/vars", CALL_TIMEOUT.saturating_sub(waited)).await?;
        let mut reading = reply.annotate(read::vars(reply.content()?)?);
        // Faults are verified only against complete replies.
        if cluster.options.access != Some(Access::Chaos) {
            self.follower.record(&mut reading, began, &cluster.leader_vars);
        }
        Ok(reading)
    }

    async fn status_once(&mut self) -> Result<SourceReading, SourceError> {
        let before = self.applied.take().unwrap_or(0);
        let parse =
            |message: &[u8]| Ok(SourceReading { revision: read::revision(message, before), ..read::status(message)? });
        let began = Instant::now();
        let result = self.rpc("/etcdserverpb.Maintenance/Status", parse).await;
        self.member.status.send_replace(result.as_ref().ok().map(|reading| TimedReading::new(reading, began)));
        let mut reading = result?;
        self.applied = reading.applied;
        reading.revision.take_if(|_| reading.is_new_connection);
        Ok(reading)
    }

    /// Calls `Status` once or twice. While the member's applied index is advancing, matching a
    /// revision to a log index takes two replies in quick succession.
    ///
    /// The second call is skipped if the first took at least `SEPARATE_LOGIN_AFTER`. Such a delay
    /// can mean that the member belongs to another cluster.
    async fn status(&mut self) -> Result<SourceReading, SourceError> {
        let before = self.applied;
        let began = Instant::now();
        let first = self.status_once().await?;
        if first.applied == before || began.elapsed() >= SEPARATE_LOGIN_AFTER {
            return Ok(first);
        }
        let mut second = self.status_once().await?;
        // The revision sample combines both replies. Discard it if a proxy routed the two calls to
        // different members.
        second.revision.take_if(|_| second.member != first.member);
        second.is_new_connection |= first.is_new_connection;
        second.bytes += first.bytes;
        Ok(second)
    }

    async fn metrics(&mut self) -> Result<SourceReading, SourceError> {
        let reply = self.channel.get_within("/metrics", limits::DATA, METRICS_TIMEOUT).await?;
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64;
        let mut reading = read::metrics(reply.content()?, reply.server_time_ms().unwrap_or(now_ms))?;
        // The metrics omit peers that have never connected, so treat any missing peer as lost.
        for peer in self.member.cluster.members.borrow().iter() {
            reading.peers.entry(peer.id.clone()).or_insert(PeerContact::Lost);
        }
        Ok(reply.annotate(reading))
    }

    /// Fails if calling `/health` would append to the Raft log. It does so before etcd 3.5, or if
    /// the v2 API is enabled.
    async fn check_health_is_read_only(&mut self) -> Result<(), SourceError> {
        let mut versions = self.member.version.subscribe();
        let known = timeout(CALL_TIMEOUT, versions.wait_for(Option::is_some)).await;
        let version = known.ok().and_then(|version| version.ok()?.clone());
        let version = version
            .ok_or_else(|| SourceError::new(ConnectFailure::Other, "not called, because the version is unknown"))?;
        let writes = |when: &str| {
            SourceError::new(ConnectFailure::Other, format!("not called, because it adds a log entry {when}"))
                .persistent()
        };
        if is_older(&version, "3.5") {
            return Err(writes("before etcd 3.5"));
        }
        if !self.is_health_read_only
            && self.channel.get("/v2/stats/self", CALL_TIMEOUT).await?.status != StatusCode::NOT_FOUND
        {
            return Err(writes("with --enable-v2"));
        }
        self.is_health_read_only = true;
        Ok(())
    }

    async fn health(&mut self) -> Result<SourceReading, SourceError> {
        let read_only = self.check_health_is_read_only().await;
        self.member.has_probe.store(read_only.is_ok(), Ordering::Relaxed);
        read_only?;
        let reply = self.channel.get("/health", HEALTH_TIMEOUT).await;
        // After a reconnect, etcd may have restarted with different flags. The next poll must then
        // check again that `/health` is read-only.
        self.is_health_read_only = reply.as_ref().is_ok_and(|reply| !reply.is_new_connection);
        match reply {
            Ok(reply) if reply.status == StatusCode::SERVICE_UNAVAILABLE => {
                Ok(reply.annotate(read::health(&reply.body)?))
            }
            Ok(reply) => Ok(reply.annotate(read::health(reply.content()?)?)),
            Err(error) if error.failure == ConnectFailure::NoAnswer => {
                Ok(SourceReading { probe: Some(Err(error.message)), ..SourceReading::default() })
            }
            Err(error) => Err(error),
        }
    }

    async fn call_once(&mut self) -> Result<SourceReading, SourceError> {
        match self.kind {
            Kind::Vars => self.vars().await,
            Kind::Status => self.status().await,
            Kind::MemberList => {
                let member = Arc::clone(&self.member);
                let uses_tls = member.cluster.options.tls.is_some();
                let parse = |message: &[u8]| read::member_list(message, uses_tls, |urls| member.address_among(urls));
                self.rpc("/etcdserverpb.Cluster/MemberList", parse).await
            }
            Kind::Metrics => self.metrics().await,
            Kind::Health => self.health().await,
        }
    }

    async fn call_either_port(&mut self) -> Result<SourceReading, SourceError> {
        match (self.call_once().await, &mut self.alternative) {
            (Err(error), Some(alternative))
                if matches!(
                    error.failure,
                    ConnectFailure::Refused
                        | ConnectFailure::Timeout
                        | ConnectFailure::NoAnswer
                        | ConnectFailure::Route
                ) =>
            {
                std::mem::swap(&mut self.channel, alternative);
                self.call_once().await
            }
            (result, _) => result,
        }
    }

    /// Makes the call, and reconnects until the expected member responds. If all attempts reach
    /// another member, the expected member is assumed to have been replaced.
    async fn call_same_member(&mut self) -> Result<SourceReading, SourceError> {
        let mut reading = self.call_either_port().await?;
        for _ in 0..RECONNECTS {
            if reading.member.is_none() || self.member.id().is_none_or(|id| reading.member == Some(id)) {
                break;
            }
            self.channel.disconnect();
            let former = std::mem::replace(&mut reading, self.call_once().await?);
            self.member.is_shared.fetch_or(former.member != reading.member, Ordering::Relaxed);
        }
        reading.is_shared_address = self.member.is_shared.load(Ordering::Relaxed);
        // Discard a failed health check if several members share this address. The `/health` reply
        // does not say which member failed.
        reading.probe.take_if(|probe| probe.is_err() && reading.is_shared_address);
        Ok(reading)
    }

    async fn call(&mut self) -> Result<SourceReading, SourceError> {
        let member = Arc::clone(&self.member);
        let result = self.call_same_member().await;
        self.was_unreachable = result.as_ref().is_err_and(|error| error.is_unreachable);
        if self.kind == Kind::Vars && member.cluster.options.http_port.is_some() {
            let is_refused = result.as_ref().is_err_and(|error| error.failure == ConnectFailure::Refused);
            member.refuses_http.store(is_refused, Ordering::Relaxed);
        }
        let mut reading = result?;
        if self.kind == Kind::Status && member.refuses_http.load(Ordering::Relaxed) {
            reading.warning.get_or_insert_with(|| LOCAL_HTTP_HINT.to_owned());
        }
        // Many calls need no login, so they would hide that it has failed.
        if let Ok(login) = member.cluster.login.try_lock()
            && let Login::Rejected(error, _) = &*login
            && reading.position.as_ref().is_some_and(|position| position.role == Role::Leader)
        {
            reading.problems.push((Cause::CredentialRejected, error.message.clone()));
        }
        if let Some(members) = &reading.members {
            member.cluster.members.send_replace(members.clone());
        }
        if reading.member.is_some() && !self.is_other_port() {
            member.id.send_replace(reading.member.clone());
            member.responded_at.send_replace(Some(Instant::now()));
        }
        // If several members run on one host, only one of them can own a given HTTP or metrics
        // port. Check that the reply came from the expected member.
        if member.id.borrow().as_ref().zip(reading.member.as_ref()).is_some_and(|(known, id)| known != id) {
            return Err(
                SourceError::new(ConnectFailure::Other, "a different member responded on that port").persistent()
            );
        }
        if reading.version.is_some() {
            member.version.send_replace(reading.version.clone());
        }
        let is_old = member.version.borrow().as_ref().is_some_and(|version| version.starts_with("3.4."));
        if self.kind == Kind::Vars && is_old {
            // In etcd 3.4, pre-vote is off by default. Later versions turn it on.
            reading.pre_vote.get_or_insert(false);
        }
        Ok(reading)
    }
}

impl Source for Call {
    fn spec(&self) -> SourceSpec {
        let (name, provides, role) = match self.kind {
            Kind::Vars => ("/debug/vars", "terms, votes and the progress of followers", SourceRole::Position),
            Kind::Status => {
                ("Status", "the applied index, alarms, and whether the revisions agree", SourceRole::Position)
            }
            Kind::MemberList => ("MemberList", "the voters and their addresses", SourceRole::Members),
            Kind::Metrics => ("/metrics", "cut links, slow disks and the quota", SourceRole::Counters),
            Kind::Health => ("/health", "whether a member serves its clients", SourceRole::Probe),
        };
        SourceSpec { name, provides, role }
    }

    fn interval(&self) -> Duration {
        match self.kind {
            Kind::Vars | Kind::Status => position_interval(&self.member.cluster.options),
            Kind::Metrics if self.member.cluster.options.access == Some(Access::Chaos) => FAST_METRICS_INTERVAL,
            Kind::MemberList => MEMBERS_INTERVAL,
            Kind::Metrics if self.member.has_probe.load(Ordering::Relaxed) => METRICS_INTERVAL,
            Kind::Metrics => METRICS_WITHOUT_PROBE_INTERVAL,
            Kind::Health => HEALTH_INTERVAL,
        }
    }

    fn close_interval(&self) -> Option<Duration> {
        (self.kind == Kind::Health).then_some(CLOSE_HEALTH_INTERVAL)
    }

    fn poll(&mut self) -> BoxFuture<'_, Result<SourceReading, SourceError>> {
        Box::pin(self.call())
    }

    fn has_own_port(&self) -> bool {
        self.kind != Kind::Health && self.is_other_port()
    }

    fn reset(&mut self) {
        self.channel.disconnect();
        self.is_health_read_only = false;
    }
}
