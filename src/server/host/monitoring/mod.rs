//! The port for monitoring: `/metrics` for Prometheus, `/livez` and `/readyz` for whoever starts and stops nodes.
//!
//! - `/livez` is 503 when only a new start can help: the node has halted, or its disk or the node itself has not answered for
//!   [`DEAD_AFTER`].
//! - `/readyz` is a confirmed read: 200 says that the node reached a majority just now. Those who ask within
//!   [`SHARED_FOR`] share an answer, so that asking often costs the cluster nothing.
//!
//! Kept true: a port that other machines reach takes TLS only, and asks for a certificate of the cluster's CA or a token;
//! a slow client holds one of few places, and that for a short time only.
//! Not here: what the metrics are (`exposition.rs`).

mod exposition;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, WWW_AUTHENTICATE};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::service::HostedNode;
use super::{Host, HostError, preflight};
use crate::model::RunState;
use crate::node::ClientOutcome;
use crate::node::driver::ClientRequest;
use crate::server::control::live_tokens::LiveTokens;
use crate::server::control::tokens::Token;
use crate::transport::admission::{Handshake, HandshakeLimits, PendingHandshakes};
use crate::transport::net::{Listener, Net as _, Tcp, Wire};
use crate::transport::tls::Tls;
use exposition::Format;

/// A node that has said nothing for so long, or whose disk has not, does not live.
const DEAD_AFTER: Duration = Duration::from_secs(20);
/// How long a confirmed read may take.
const READY_WITHIN: Duration = Duration::from_secs(1);
/// How long its answer is good for others.
const SHARED_FOR: Duration = Duration::from_millis(100);
/// Bounds on open connections. When there are too many, one that has sent no request is closed.
const CONNECTIONS: HandshakeLimits = HandshakeLimits { total: 64, per_address: 32, duration: Duration::from_secs(10) };
/// Time before the next attempt when no connection can be accepted.
const ACCEPT_AGAIN: Duration = Duration::from_millis(100);

/// A port for monitoring. It is closed when this is dropped.
pub struct Monitoring {
    address: SocketAddr,
    task: JoinHandle<()>,
}

impl Monitoring {
    /// Where it listens.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for Monitoring {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Who may ask, and what about.
struct Server {
    cluster: String,
    node: Arc<HostedNode>,
    /// On a port that other machines reach: the certificates of the node.
    tls: Option<Arc<Tls>>,
    tokens: Option<LiveTokens>,
    /// When the last confirmed read ended, and why it failed if it did.
    ready: Mutex<Option<(Instant, Result<(), String>)>>,
}

impl Host {
    /// Opens the monitoring port if there is an address. If that fails, the node is shut down cleanly.
    pub async fn monitored(self, address: Option<&str>) -> Result<(Self, Option<Monitoring>), HostError> {
        let Some(address) = address else { return Ok((self, None)) };
        match self.monitor(address).await {
            Ok(monitoring) => Ok((self, Some(monitoring))),
            Err(error) => {
                self.run(std::future::ready(()), std::future::ready(())).await;
                Err(error)
            }
        }
    }

    /// Opens a port for monitoring on `host:port`. One that other machines reach needs TLS, and takes only those who show a
    /// certificate of the cluster's CA, or a token; without them it is refused, unless the node is insecure anyway.
    pub async fn monitor(&self, address: &str) -> Result<Monitoring, HostError> {
        let guarded = preflight::check_monitoring(address, self.node.spec.insecure, self.guard.tls.is_some())?;
        let listener = Tcp.listen(address).await;
        let listener =
            listener.map_err(|source| HostError::Listen { address: address.to_owned(), flag: "--metrics", source })?;
        let server = Arc::new(Server {
            cluster: self.guard.cluster.clone(),
            node: Arc::clone(&self.node),
            tls: self.guard.tls.clone().filter(|_| guarded),
            tokens: self.guard.tokens.clone(),
            ready: Mutex::default(),
        });
        let address = listener.address();
        Ok(Monitoring { address, task: tokio::spawn(server.serve(listener)) })
    }
}

impl Server {
    async fn serve(self: Arc<Self>, mut listener: Box<dyn Listener>) {
        let open = Arc::new(PendingHandshakes::new(CONNECTIONS));
        let mut connections = tokio::task::JoinSet::new();
        loop {
            let (wire, place) = match listener.accept().await {
                Ok((wire, from)) => (wire, open.admit(from.ip())),
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection on the monitoring port");
                    tokio::time::sleep(ACCEPT_AGAIN).await;
                    continue;
                }
            };
            while connections.try_join_next().is_some() {}
            let server = Arc::clone(&self);
            connections.spawn(async move {
                // Whoever is slower than this gets no answer.
                let _ = place.run(server.connection(wire, &place)).await;
            });
        }
    }

    /// Answers one request.
    async fn connection(&self, wire: Wire, place: &Handshake) {
        let (wire, has_certificate) = match &self.tls {
            None => (wire, true),
            Some(tls) => match tls.accept_client(wire).await {
                Ok(accepted) => accepted,
                Err(error) => return tracing::debug!(%error, "a connection to the monitoring port failed"),
            },
        };
        let answer = async |request: Request<hyper::body::Incoming>| {
            place.mark_valid();
            Ok::<_, Infallible>(if has_certificate || self.has_token(&request) {
                self.answer(
                    request.method(),
                    request.uri().path(),
                    Format::accepted(request.headers().get(ACCEPT).and_then(|value| value.to_str().ok())),
                )
                .await
            } else if let path @ ("/livez" | "/readyz") = request.uri().path() {
                // A kubelet has no credentials. It gets the status, but not the reason.
                text(self.answer(request.method(), path, Format::Prometheus).await.status(), "")
            } else {
                let mut refusal =
                    text(StatusCode::UNAUTHORIZED, "a client certificate or a `Bearer` token is required\n");
                refusal.headers_mut().insert(WWW_AUTHENTICATE, hyper::header::HeaderValue::from_static("Bearer"));
                refusal
            })
        };
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new()).keep_alive(false);
        if let Err(error) = http.serve_connection(TokioIo::new(wire), service_fn(answer)).await {
            tracing::debug!(%error, "a request to the monitoring port failed");
        }
    }

    /// Whether a request has a token of the node; each allows at least to look.
    fn has_token<B>(&self, request: &Request<B>) -> bool {
        let shown = request.headers().get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let bearer =
            shown.and_then(|value| value.split_once(' ')).filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
        let token = bearer.and_then(|(_, hex)| Token::from_hex(hex.trim()));
        token.is_some_and(|token| self.tokens.as_ref().is_some_and(|tokens| tokens.with(|tokens| tokens.has(&token))))
    }

    async fn answer(&self, method: &Method, path: &str, format: Format) -> Response<Full<Bytes>> {
        if *method != Method::GET && *method != Method::HEAD {
            return text(StatusCode::METHOD_NOT_ALLOWED, "only GET is supported\n");
        }
        match path {
            "/metrics" => match exposition::text(&self.node, &self.cluster, format) {
                Ok(metrics) => {
                    let mut answer = text(StatusCode::OK, metrics);
                    answer
                        .headers_mut()
                        .insert(CONTENT_TYPE, hyper::header::HeaderValue::from_static(format.content_type()));
                    answer
                }
                Err(error) => text(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
            },
            "/livez" => health(self.lives()),
            "/readyz" => health(self.is_ready().await),
            _ => text(StatusCode::NOT_FOUND, "not found: use /metrics, /livez or /readyz\n"),
        }
    }

    /// Whether the node can go on without a new start, or why not.
    fn lives(&self) -> Result<(), String> {
        match self.node.run_state() {
            RunState::Halted { why } => return Err(format!("the node halted: {why}")),
            RunState::Running => {}
            // It may have a long log to read.
            _ => return Ok(()),
        }
        let Some(report) = self.node.report() else { return Ok(()) };
        let silent = report.made_at.elapsed();
        let unsynced = Duration::from_micros(report.metrics.unsynced_us.unwrap_or(0));
        if silent >= DEAD_AFTER {
            return Err(format!("the node has not responded for {} s", silent.as_secs()));
        }
        if unsynced >= DEAD_AFTER {
            return Err(format!("the disk has not responded for {} s", unsynced.as_secs()));
        }
        Ok(())
    }

    /// Whether the node answers a read that a majority confirms, or why not.
    async fn is_ready(&self) -> Result<(), String> {
        // Whoever comes while a read is under way waits for it, and has its answer then.
        let mut last = self.ready.lock().await;
        if let Some((_, answer)) = last.as_ref().filter(|(at, _)| at.elapsed() < SHARED_FOR) {
            return answer.clone();
        }
        let read = ClientRequest::Read { query: Bytes::new(), by_lease: false };
        let answer = match timeout(READY_WITHIN, self.node.ask(read)).await {
            Ok(Ok(ClientOutcome::Value { .. })) => Ok(()),
            Ok(Ok(ClientOutcome::ReadFailed { why })) => Err(why.to_string()),
            Ok(_) => Err("no leader is known to this node".to_owned()),
            Err(_) => Err(format!("no majority has confirmed a read within {} s", READY_WITHIN.as_secs())),
        };
        *last = Some((Instant::now(), answer.clone()));
        answer
    }
}

fn health(state: Result<(), String>) -> Response<Full<Bytes>> {
    match state {
        Ok(()) => text(StatusCode::OK, "ok\n"),
        Err(why) => text(StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
    }
}

fn text(status: StatusCode, body: impl Into<Bytes>) -> Response<Full<Bytes>> {
    let mut answer = Response::new(Full::new(body.into()));
    *answer.status_mut() = status;
    let plain = hyper::header::HeaderValue::from_static("text/plain; charset=utf-8");
    answer.headers_mut().insert(CONTENT_TYPE, plain);
    answer
}
