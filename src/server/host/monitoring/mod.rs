//! The monitoring port, which serves `/metrics` for Prometheus, and `/livez` and `/readyz` for
//! process supervisors.
//!
//! - `/livez` returns 503 if only a restart can help: the node has halted, or the node or its disk
//!   has been unresponsive for [`LIVENESS_TIMEOUT`].
//! - `/readyz` performs a linearizable read, so 200 means that the node has just reached a
//!   majority. The result is cached for [`READINESS_CACHE_TTL`], so frequent probes do not load the
//!   cluster.
//!
//! A node that an injected fault keeps down is live, but not ready, and has no metrics.
//!
//! A port that other machines can reach requires TLS, and either a token or a client certificate
//! from the cluster's CA. Connections are limited in number and duration, so slow clients cannot
//! exhaust the port.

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
use super::{CrashedHost, Host, HostError, MonitoringConfig, preflight};
use crate::model::RunState;
use crate::model::Setting;
use crate::node::ClientOutcome;
use crate::node::driver::ClientRequest;
use crate::server::control::live_tokens::LiveTokens;
use crate::server::control::tokens::Token;
use crate::transport::admission::{Handshake, HandshakeLimits, PendingHandshakes};
use crate::transport::net::{Listener, Net as _, Tcp, Wire};
use crate::transport::tls::Tls;
use exposition::Format;

/// The liveness probe fails if the node or its disk has been unresponsive for this long.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout for the readiness probe's read.
const READINESS_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the result of a readiness probe is reused.
const READINESS_CACHE_TTL: Duration = Duration::from_millis(100);
/// The limits on open monitoring connections. When a limit is reached, an older connection is
/// closed to make room, preferably one that has not sent a request.
const CONNECTIONS: HandshakeLimits = HandshakeLimits { total: 64, per_address: 32, duration: Duration::from_secs(10) };
/// The delay after a failed accept.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// An open monitoring port. Dropping it closes the port.
pub(crate) struct Monitoring {
    address: SocketAddr,
    task: JoinHandle<()>,
}

impl Monitoring {
    /// Returns the address on which the monitoring port listens.
    pub(crate) const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Closes the port, and returns once its address is free.
    pub(crate) async fn close(mut self) {
        self.task.abort();
        let _ = (&mut self.task).await;
    }
}

impl Drop for Monitoring {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The state of the monitoring HTTP server.
struct Server {
    cluster: String,
    node: Arc<HostedNode>,
    /// The node's TLS configuration, if other machines can reach the port.
    tls: Option<Arc<Tls>>,
    tokens: Option<LiveTokens>,
    /// The completion time and result of the last readiness check.
    ready: Mutex<Option<(Instant, Result<(), String>)>>,
}

impl Host {
    /// Opens the monitoring port if one is configured. If that fails, the node is shut down
    /// cleanly.
    pub(crate) async fn with_monitoring(self) -> Result<(Self, Option<Monitoring>), HostError> {
        match self.monitoring.open(&self.node).await {
            Ok(monitoring) => Ok((self, monitoring)),
            Err(error) => {
                self.run(std::future::ready(()), std::future::ready(())).await;
                Err(error)
            }
        }
    }
}

impl CrashedHost {
    pub(crate) async fn open_monitoring(&self) -> Result<Option<Monitoring>, HostError> {
        self.monitoring.open(&self.node).await
    }
}

impl MonitoringConfig {
    /// Starts the HTTP server for metrics and health checks, if it has an address.
    ///
    /// It serves plain HTTP if the address is a loopback address or the node runs in insecure mode.
    /// Otherwise it uses TLS, and fails to start if TLS is not configured. Over TLS, a client needs
    /// a token or a certificate from the cluster's CA, except to get the status code of `/livez` or
    /// `/readyz`.
    async fn open(&self, node: &Arc<HostedNode>) -> Result<Option<Monitoring>, HostError> {
        let Some(address) = &self.address else { return Ok(None) };
        let needs_tls = preflight::check_monitoring(address, node.spec.insecure, self.tls.is_some())?;
        let listener = Tcp.listen(address).await;
        let listener = listener.map_err(|source| HostError::Listen {
            address: address.to_owned(),
            setting: Setting::Metrics,
            source,
        })?;
        let server = Arc::new(Server {
            cluster: self.cluster.clone(),
            node: Arc::clone(node),
            tls: self.tls.clone().filter(|_| needs_tls),
            tokens: self.tokens.clone(),
            ready: Mutex::default(),
        });
        let address = listener.address();
        Ok(Some(Monitoring { address, task: tokio::spawn(server.serve(listener)) }))
    }
}

impl Server {
    async fn serve(self: Arc<Self>, mut listener: Box<dyn Listener>) {
        let open = Arc::new(PendingHandshakes::new(CONNECTIONS));
        let mut connections = tokio::task::JoinSet::new();
        loop {
            let (wire, permit) = match listener.accept().await {
                Ok((wire, from)) => (wire, open.admit(from.ip())),
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection on the monitoring port");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                    continue;
                }
            };
            while connections.try_join_next().is_some() {}
            let server = Arc::clone(&self);
            connections.spawn(async move {
                // A client that exceeds the connection's time limit gets no response.
                let _ = permit.run(server.connection(wire, &permit)).await;
            });
        }
    }

    /// Serves one HTTP request on a connection.
    async fn connection(&self, wire: Wire, permit: &Handshake) {
        let (wire, has_certificate) = match &self.tls {
            None => (wire, true),
            Some(tls) => match tls.accept_client(wire).await {
                Ok(accepted) => accepted,
                Err(error) => return tracing::debug!(%error, "a connection to the monitoring port failed"),
            },
        };
        let respond = async |request: Request<hyper::body::Incoming>| {
            permit.mark_valid();
            Ok::<_, Infallible>(if has_certificate || self.has_token(&request) {
                self.respond(
                    request.method(),
                    request.uri().path(),
                    Format::accepted(request.headers().get(ACCEPT).and_then(|value| value.to_str().ok())),
                )
                .await
            } else if let path @ ("/livez" | "/readyz") = request.uri().path() {
                // Kubernetes health probes carry no credentials, so these paths must work without
                // them. Reveal only the status code, not the explanation in the body.
                text(self.respond(request.method(), path, Format::Prometheus).await.status(), "")
            } else {
                let mut refusal =
                    text(StatusCode::UNAUTHORIZED, "a client certificate or a `Bearer` token is required\n");
                refusal.headers_mut().insert(WWW_AUTHENTICATE, hyper::header::HeaderValue::from_static("Bearer"));
                refusal
            })
        };
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new()).keep_alive(false);
        if let Err(error) = http.serve_connection(TokioIo::new(wire), service_fn(respond)).await {
            tracing::debug!(%error, "a request to the monitoring port failed");
        }
    }

    /// Returns whether the request carries a valid bearer token. Any access level may read metrics.
    fn has_token<B>(&self, request: &Request<B>) -> bool {
        let header = request.headers().get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let bearer =
            header.and_then(|value| value.split_once(' ')).filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
        let token = bearer.and_then(|(_, hex)| Token::from_hex(hex.trim()));
        token.is_some_and(|token| {
            self.tokens.as_ref().is_some_and(|tokens| tokens.with(|tokens| tokens.contains(&token)))
        })
    }

    async fn respond(&self, method: &Method, path: &str, format: Format) -> Response<Full<Bytes>> {
        if *method != Method::GET && *method != Method::HEAD {
            return text(StatusCode::METHOD_NOT_ALLOWED, "only GET is supported\n");
        }
        match path {
            "/metrics" | "/readyz" if self.node.is_waiting() => health(Err("the node is down by a fault".to_owned())),
            "/metrics" => match exposition::text(&self.node, &self.cluster, format) {
                Ok(metrics) => {
                    let mut response = text(StatusCode::OK, metrics);
                    response
                        .headers_mut()
                        .insert(CONTENT_TYPE, hyper::header::HeaderValue::from_static(format.content_type()));
                    response
                }
                Err(error) => text(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
            },
            "/livez" => health(self.check_liveness()),
            "/readyz" => health(self.check_readiness().await),
            _ => text(StatusCode::NOT_FOUND, "not found: use /metrics, /livez or /readyz\n"),
        }
    }

    /// Fails with a reason if the node needs a restart.
    fn check_liveness(&self) -> Result<(), String> {
        match &self.node.run_state() {
            // After an injected fault, the node either waits for its restart or exits.
            state @ RunState::Halted { reason, .. } if !state.is_halted_by_fault() => {
                return Err(format!("the node halted: {reason}"));
            }
            RunState::Running => {}
            // A starting node counts as live, since it may have a long log to load.
            _ => return Ok(()),
        }
        let Some(report) = self.node.report() else { return Ok(()) };
        let silent = report.made_at.elapsed();
        let unsynced = Duration::from_micros(report.metrics.unsynced_us.unwrap_or(0));
        if silent >= LIVENESS_TIMEOUT {
            return Err(format!("the node has not responded for {} s", silent.as_secs()));
        }
        if unsynced >= LIVENESS_TIMEOUT {
            return Err(format!("the disk has not responded for {} s", unsynced.as_secs()));
        }
        Ok(())
    }

    /// Checks that the node can complete a linearizable read. The error is the reason why it
    /// cannot.
    async fn check_readiness(&self) -> Result<(), String> {
        // Holding the lock during the read makes concurrent probes wait and share its result.
        let mut last = self.ready.lock().await;
        if let Some((_, result)) = last.as_ref().filter(|(at, _)| at.elapsed() < READINESS_CACHE_TTL) {
            return result.clone();
        }
        let read = ClientRequest::Read { query: Bytes::new(), by_lease: false };
        let result = match timeout(READINESS_TIMEOUT, self.node.request(read)).await {
            Ok(Ok(ClientOutcome::Value { .. })) => Ok(()),
            Ok(Ok(ClientOutcome::ReadFailed { reason })) => Err(reason.to_string()),
            Ok(_) => Err("no leader is known to this node".to_owned()),
            Err(_) => Err(format!(
                "a read took over {} s: this node is behind, or reaches no majority",
                READINESS_TIMEOUT.as_secs()
            )),
        };
        *last = Some((Instant::now(), result.clone()));
        result
    }
}

fn health(state: Result<(), String>) -> Response<Full<Bytes>> {
    match state {
        Ok(()) => text(StatusCode::OK, "ok\n"),
        Err(reason) => text(StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    }
}

fn text(status: StatusCode, body: impl Into<Bytes>) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    let plain = hyper::header::HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(CONTENT_TYPE, plain);
    response
}
