//! Probes a member's peer port, which presents the peer certificate and responds even without a
//! majority.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, timeout};

use super::calls::Member;
use crate::engine::polled::Source;
use crate::engine::polled::http::{Channel, Protocol, Reply};
use crate::engine::polled::reading::{ListedMember, SourceError, SourceReading};
use crate::engine::polled::track::{SourceRole, SourceSpec};
use crate::model::{Cause, ConnectFailure};
use crate::transport::address::{self, Purpose};
use crate::transport::net::BoxFuture;
use crate::util::url::Url;

const TIMEOUT: Duration = Duration::from_secs(2);
const MEMBER_LIST_TIMEOUT: Duration = Duration::from_secs(1);

/// The interval between probes of the peer port. It is long because older releases of etcd log
/// each TLS handshake that is left unfinished.
const INTERVAL: Duration = Duration::from_mins(10);
const UNHEALTHY_INTERVAL: Duration = Duration::from_secs(10);

const NOT_READY: &str = "its peer port responds, and its client port accepts connections but does not answer";

pub(super) struct PeerPort {
    member: Arc<Member>,
    last: Option<Probe>,
}

struct Probe {
    url: String,
    at: Instant,
    was_silent: bool,
    members: Vec<ListedMember>,
    result: Result<SourceReading, SourceError>,
}

fn authority(url: &str) -> &str {
    let url = Url::split(url);
    if url.scheme.is_some() { url.rest.trim_end_matches('/') } else { "" }
}

impl PeerPort {
    pub(super) const fn new(member: Arc<Member>) -> Self {
        Self { member, last: None }
    }

    /// Returns the member's peer URL. Without a member list, port 2380 is assumed if the client
    /// port is 2379.
    async fn url(&self) -> Option<String> {
        let Member { cluster, address, .. } = &*self.member;
        let mut lists = cluster.members.subscribe();
        let _ = timeout(MEMBER_LIST_TIMEOUT, lists.wait_for(|members| !members.is_empty())).await;
        let id = self.member.id();
        let members = lists.borrow();
        let listed = members
            .iter()
            .find(|member| id.as_ref().map_or_else(|| member.address.as_ref() == Some(address), |id| *id == member.id));
        let scheme = if cluster.options.tls.is_some() { "https" } else { "http" };
        let default =
            address.strip_suffix(":2379").filter(|_| members.is_empty()).map(|host| format!("{scheme}://{host}:2380"));
        listed.map(|member| member.peer_address.clone()).or(default)
    }

    /// Connects to a peer URL. If the URL uses TLS, the reply contains the member's certificate.
    /// Otherwise, it contains the cluster ID.
    async fn contact(&self, url: &str) -> Result<Reply, SourceError> {
        let peer = authority(url);
        // A remote member may list a loopback peer URL. Dialing that URL would reach this machine
        // instead of the member.
        let is_remote = address::is_loopback(peer) && !address::is_loopback(&self.member.address);
        if is_remote || address::check(peer, Purpose::Connect).is_err() {
            return Err(SourceError::new(ConnectFailure::Other, "its address cannot be used from here"));
        }
        self.member.cluster.options.dialer.prepare(&[peer]).await;
        let channel = Channel::new(&self.member.cluster.options, peer, Protocol::Http1, "");
        if url.starts_with("https:") {
            return channel.inspect_certificate(TIMEOUT).await;
        }
        channel.without_tls().get("/members", TIMEOUT).await
    }

    /// Guesses the member's actual peer URL when the `listed` URL is unreachable. Returns `None` if
    /// another member's peer URL is unreachable too, because the problem may then be in the local
    /// network.
    async fn find_actual_url(&self, listed: &str) -> Option<String> {
        let members = self.member.cluster.members.borrow().clone();
        let id = self.member.id()?;
        let host = address::host(members.iter().find(|member| member.id == id)?.address.as_ref()?);
        let others = || members.iter().filter(|member| member.id != id);
        let has_own_host =
            others().filter_map(|member| member.address.as_ref()).all(|other| address::host(other) != host);
        let other = &others().next().filter(|_| has_own_host)?.peer_address;
        let expected = format!("{}://{host}:{}", Url::split(other).scheme?, authority(other).rsplit_once(':')?.1);
        let has_same_scheme = expected.starts_with("https:") == listed.starts_with("https:");
        if has_same_scheme && self.member.cluster.options.dialer.is_same(authority(&expected), authority(listed)) {
            return None;
        }
        self.contact(other).await.ok()?;
        self.contact(&expected).await.ok()?;
        // The member may have started only since the listed URL was tried.
        self.contact(listed).await.is_err().then_some(expected)
    }

    async fn probe(&self, url: &str, is_silent: bool) -> Result<SourceReading, SourceError> {
        let mut reading = SourceReading::default();
        let peer = authority(url);
        let not_ready = (Cause::NotReady, NOT_READY.to_owned());
        let certificate = match self.contact(url).await.map(|reply| reply.certificate) {
            Ok(Some(certificate)) => certificate,
            Ok(None) => return Ok(SourceReading { timeout_cause: is_silent.then_some(not_ready), ..reading }),
            Err(error) => {
                let real = if matches!(error.failure, ConnectFailure::NoAnswer | ConnectFailure::Route) {
                    None
                } else {
                    self.find_actual_url(url).await
                };
                let problem = real.map(|real| {
                    (Cause::PeerAddress, format!("it listens at {real}, but its peer URL is {url} ({})", error.message))
                });
                reading.problems.extend(problem);
                return if reading.problems.is_empty() && url.starts_with("https:") { Err(error) } else { Ok(reading) };
            }
        };
        reading.certificate_days = Some(certificate.days_left);
        match certificate.warning("peer") {
            Some(expired) if certificate.days_left < 0 => reading.problems.push((Cause::PeerCertificate, expired)),
            warning => reading.certificate_warning = warning,
        }
        // With `--peer-auto-tls`, etcd checks neither the host nor the issuer of a certificate. A
        // mismatch can thus be harmless, so report it only if the member is unresponsive.
        if is_silent {
            let flaw = if let Some((_, expired)) = reading.problems.first() {
                Some(expired.clone())
            } else if !certificate.lists_host {
                Some(format!("its peer certificate does not list {}", address::host(peer)))
            } else if self.common_issuer(url).await.is_some_and(|issuer| issuer != certificate.issuer) {
                Some("its peer certificate is from another CA than those of all other members".to_owned())
            } else {
                None
            };
            reading.timeout_cause = Some(flaw.map_or(not_ready, |evidence| (Cause::PeerCertificate, evidence)));
        }
        Ok(reading)
    }

    /// The issuer of the other members' peer certificates, if at least two respond and all agree.
    async fn common_issuer(&self, own_url: &str) -> Option<u64> {
        let members = self.member.cluster.members.borrow().clone();
        let others = members.iter().filter(|member| member.peer_address != own_url);
        let replies = join_all(others.map(|member| self.contact(&member.peer_address))).await;
        let issuers: Vec<_> = replies.into_iter().filter_map(|reply| Some(reply.ok()?.certificate?.issuer)).collect();
        let (first, rest) = issuers.split_first()?;
        (!rest.is_empty() && rest.iter().all(|issuer| issuer == first)).then_some(*first)
    }

    /// Checks whether a member that has never joined is running.
    async fn probe_newcomer(&self, own_url: &str, newcomer: ListedMember) -> Option<(String, Cause, String)> {
        let cluster_id = |reply: Reply| Some(reply.headers.get("x-etcd-cluster-id")?.to_str().ok()?.to_owned());
        let theirs = cluster_id(self.contact(&newcomer.peer_address).await.ok()?);
        let evidence = match theirs.zip(self.contact(own_url).await.ok().and_then(cluster_id)) {
            Some((theirs, ours)) if theirs != ours => {
                format!("its peer port reports the cluster ID {theirs} instead of {ours}")
            }
            Some(_) | None => "it has not joined, although its peer port responds".to_owned(),
        };
        Some((newcomer.id, Cause::Disconnected, evidence))
    }

    async fn read(&mut self) -> Result<SourceReading, SourceError> {
        let Some(url) = self.url().await else { return Ok(SourceReading::default()) };
        let is_silent = self.member.is_silent();
        let members = self.member.cluster.members.borrow().clone();
        let newcomer = members.iter().find(|member| member.has_never_started).cloned();
        if let Some(last) = &self.last {
            let has_problem = last
                .result
                .as_ref()
                .is_ok_and(|reading| !reading.problems.is_empty() || !reading.peer_problems.is_empty());
            let interval = if is_silent || has_problem || newcomer.is_some() { UNHEALTHY_INTERVAL } else { INTERVAL };
            let is_unchanged = last.url == url && last.was_silent == is_silent && last.members == members;
            if is_unchanged && last.at.elapsed() < interval {
                return last.result.clone();
            }
        }
        let mut result = self.probe(&url, is_silent).await;
        if let (Ok(reading), Some(newcomer)) = (&mut result, newcomer) {
            reading.peer_problems.extend(self.probe_newcomer(&url, newcomer).await);
        }
        self.last = Some(Probe { url, at: Instant::now(), was_silent: is_silent, members, result: result.clone() });
        result
    }
}

impl Source for PeerPort {
    fn spec(&self) -> SourceSpec {
        SourceSpec { name: "the peer port", provides: "the peer certificate", role: SourceRole::Details }
    }

    fn interval(&self) -> Duration {
        Duration::from_secs(1)
    }

    fn poll(&mut self) -> BoxFuture<'_, Result<SourceReading, SourceError>> {
        Box::pin(self.read())
    }

    fn reset(&mut self) {
        self.last = None;
    }
}
