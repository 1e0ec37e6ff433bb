//! A small client for HTTP/1.1 and gRPC calls. Every call has a time limit and a size limit, and
//! follows no redirect. Without TLS, a connection carries a secret only after it has passed the
//! engine's [`PlainCheck`].

use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::{http1, http2};
use hyper::header::{ACCEPT_ENCODING, DATE, HOST, HeaderMap, HeaderValue, USER_AGENT};
use hyper::http::request::Builder;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use super::certificate::{CertificateStatus, ServerCertificate};
use super::gzip;
use super::limits::{self, ReplyLimit};
use super::plain_check::PlainCheck;
use super::reading::{SourceError, SourceReading};
use super::tls::{self, ClientTls, OtherNames};
use crate::engine::EngineOptions;
use crate::engine::dial::{Dialer, authority};
use crate::engine::options::Conventions;
use crate::engine::secret::{Clearance, Secret};
use crate::model::ConnectFailure;
use crate::transport::address;
use crate::transport::net::{BoxFuture, Wire};

const PROGRAM: &str = concat!(env!("CARGO_PKG_NAME"), "/", env!("CARGO_PKG_VERSION"));

/// The size of the prefix of a gRPC message: a one-byte compression flag and a four-byte length.
const PREFIX_BYTES: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Protocol {
    Http1,
    Grpc,
}

enum Sender {
    Http1(http1::SendRequest<Full<Bytes>>),
    Http2(http2::SendRequest<Full<Bytes>>),
}

struct Connection {
    sender: Sender,
    certificate: Option<ServerCertificate>,
    /// The error message to use if the connection closes before the first reply.
    if_closed: Option<&'static str>,
    has_answered: bool,
    /// Whether it uses TLS, or has passed the engine's [`PlainCheck`].
    may_carry_secrets: bool,
    /// Drives the connection, and closes it when it is dropped.
    _task: JoinSet<()>,
}

/// One connection to one address, which is opened again after a failure.
pub(in crate::engine) struct Channel {
    address: String,
    dialer: Dialer,
    protocol: Protocol,
    conventions: Conventions,
    extra_time: Duration,
    /// Whether a member advertised the address, which its certificate then need not list.
    is_discovered: bool,
    tls: Option<ClientTls>,
    /// The hint that is added to the error if the server accepts the connection but does not
    /// respond.
    timeout_hint: &'static str,
    open: Option<Connection>,
    /// Whether any call has had a reply, which shows that the port and the protocol are right.
    has_worked: bool,
    clearance: Option<Clearance>,
    interceptor: Option<Arc<dyn Interceptor>>,
    /// If true, calls fail when the connection is lost. Reconnecting could reach a different
    /// server.
    pub(in crate::engine) is_pinned: bool,
}

/// A complete reply.
#[derive(Clone, Default)]
pub struct Reply {
    pub status: StatusCode,
    /// Headers and trailers.
    pub headers: HeaderMap,
    pub body: Bytes,
    /// The size of the body before decompression.
    pub received_bytes: u64,
    pub is_new_connection: bool,
    pub certificate: Option<CertificateStatus>,
}

/// A call that is made only when it is awaited.
pub type PendingCall<'a> = BoxFuture<'a, Result<Reply, SourceError>>;

/// Wraps or replaces every call, so that tests can record replies and serve them again.
pub trait Interceptor: Send + Sync {
    fn intercept<'a>(&'a self, address: &'a str, path: &'a str, call: PendingCall<'a>) -> PendingCall<'a>;
}

/// The request of a gRPC call.
#[derive(Clone, Copy, Default)]
pub(in crate::engine) struct GrpcCall<'a> {
    /// A path such as `/etcdserverpb.Maintenance/Status`.
    pub(in crate::engine) method: &'a str,
    pub(in crate::engine) message: &'a [u8],
    pub(in crate::engine) metadata: &'a [(&'static str, &'static str)],
    /// It is sent as the metadata `token`, if secrets may go to the address.
    pub(in crate::engine) token: Option<&'a Secret>,
    /// The clearance with which a secret was put into `message`, if it has one.
    pub(in crate::engine) clearance: Option<Clearance>,
}

/// The error status of a gRPC call.
pub(in crate::engine) struct GrpcStatus {
    pub(in crate::engine) code: u32,
    pub(in crate::engine) message: String,
}

impl Reply {
    /// Adds the certificate status, the reply size and the reconnect flag to a reading.
    pub(in crate::engine) fn annotate(&self, reading: SourceReading) -> SourceReading {
        SourceReading {
            certificate_days: self.certificate.as_ref().map(|certificate| certificate.days_left),
            certificate_warning: self.certificate.as_ref().and_then(|certificate| certificate.warning("server")),
            is_new_connection: self.is_new_connection,
            bytes: self.received_bytes,
            ..reading
        }
    }

    /// Returns the server's time in milliseconds since 1970, to within half a second.
    pub(in crate::engine) fn server_time_ms(&self) -> Option<u64> {
        let time = httpdate::parse_http_date(self.headers.get(DATE)?.to_str().ok()?).ok()?;
        Some(time.duration_since(UNIX_EPOCH).ok()?.as_millis() as u64 + 500)
    }

    /// Returns how far the server's clock is from this machine's.
    pub(in crate::engine) fn clock_offset_ms(&self) -> Option<u64> {
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).ok()?.as_millis() as u64;
        Some(self.server_time_ms()?.abs_diff(now_ms))
    }

    /// Returns how long before this reply something happened, given its time in RFC 3339.
    pub(in crate::engine) fn age_ms(&self, time: &str) -> Option<u64> {
        let time = time::OffsetDateTime::parse(time, &time::format_description::well_known::Rfc3339).ok()?;
        let then_ms = u64::try_from(time.unix_timestamp_nanos() / 1_000_000).ok()?;
        Some(self.server_time_ms()?.saturating_sub(then_ms))
    }

    /// Whether the request lacked a valid token or login.
    pub(in crate::engine) fn is_denial(&self) -> bool {
        matches!(self.status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)
    }

    /// The body of a successful reply.
    pub(in crate::engine) fn content(&self) -> Result<&[u8], SourceError> {
        let error = |failure| SourceError::new(failure, format!("HTTP status {}", self.status));
        match self.status {
            StatusCode::OK => Ok(&self.body),
            _ if self.is_denial() => Err(error(ConnectFailure::Denied).persistent()),
            StatusCode::NOT_FOUND => Err(error(ConnectFailure::Other).persistent()),
            _ => Err(error(ConnectFailure::Other)),
        }
    }

    /// Returns the protobuf payload of a gRPC reply, or its error status. The status may be in
    /// either the headers or the trailers.
    pub(in crate::engine) fn message(&self) -> Result<Result<&[u8], GrpcStatus>, SourceError> {
        let body = self.content()?;
        if let Err(status) = grpc_status(&self.headers)? {
            return Ok(Err(status));
        }
        let whole = first_message(body).filter(|message| PREFIX_BYTES + message.len() == body.len());
        whole.map(Ok).ok_or_else(|| SourceError::malformed("the gRPC message is truncated or compressed"))
    }
}

fn first_message(bytes: &[u8]) -> Option<&[u8]> {
    let ([0, length @ ..], rest) = bytes.split_first_chunk::<PREFIX_BYTES>()? else { return None };
    rest.get(..u32::from_be_bytes(*length) as usize)
}

fn grpc_status(headers: &HeaderMap) -> Result<Result<(), GrpcStatus>, SourceError> {
    let header = |name| headers.get(name).and_then(|value| value.to_str().ok());
    match header("grpc-status").and_then(|code| code.parse().ok()) {
        None => Err(SourceError::malformed("it has no gRPC status")),
        Some(0) => Ok(Ok(())),
        Some(code) => Ok(Err(GrpcStatus { code, message: header("grpc-message").unwrap_or_default().to_owned() })),
    }
}

impl Channel {
    pub(in crate::engine) fn new(
        options: &EngineOptions,
        address: &str,
        protocol: Protocol,
        timeout_hint: &'static str,
    ) -> Self {
        Self {
            address: address.to_owned(),
            dialer: options.dialer.clone(),
            protocol,
            conventions: options.conventions,
            extra_time: options.extra_time,
            is_discovered: options.given(address).is_none(),
            tls: options.tls.clone(),
            timeout_hint,
            open: None,
            has_worked: false,
            clearance: options.clearance(address, options.tls.as_ref()),
            interceptor: options.interceptor.clone(),
            is_pinned: false,
        }
    }

    pub(in crate::engine) fn without_tls(self) -> Self {
        Self { tls: None, clearance: None, ..self }
    }

    /// Returns the permission to send secrets on this channel, if it has one.
    pub(in crate::engine) const fn clearance(&self) -> Option<Clearance> {
        self.clearance
    }

    /// Adds a header that ends with `secret`, unless secrets may not go to this address. A request
    /// with a secret carries its clearance as an extension.
    fn with_secret(
        &self,
        request: Builder,
        name: &str,
        prefix: &str,
        secret: Option<&Secret>,
    ) -> Result<Builder, SourceError> {
        let (Some(secret), Some(clearance)) = (secret, self.clearance) else { return Ok(request) };
        let mut value = HeaderValue::from_str(&format!("{prefix}{}", secret.reveal(clearance))).map_err(invalid)?;
        value.set_sensitive(true);
        Ok(request.header(name, value).extension(clearance))
    }

    /// Makes the next call use a new connection, which a load balancer may pass to another member.
    pub(in crate::engine) fn disconnect(&mut self) {
        self.open = None;
    }

    pub(in crate::engine) async fn get(&mut self, path: &str, time_limit: Duration) -> Result<Reply, SourceError> {
        self.get_with_token(path, None, time_limit).await
    }

    /// Sends a GET request whose reply may be larger than usual.
    pub(in crate::engine) async fn get_within(
        &mut self,
        path: &str,
        limit: ReplyLimit,
        time_limit: Duration,
    ) -> Result<Reply, SourceError> {
        self.get_with_token_within(path, None, limit, time_limit).await
    }

    pub(in crate::engine) async fn get_with_token_within(
        &mut self,
        path: &str,
        token: Option<&Secret>,
        limit: ReplyLimit,
        time_limit: Duration,
    ) -> Result<Reply, SourceError> {
        self.call(self.get_request(path, token)?, limit, time_limit).await
    }

    /// Sends a request without a body, a token or compression.
    pub(in crate::engine) async fn request(
        &mut self,
        method: Method,
        path: &str,
        time_limit: Duration,
    ) -> Result<Reply, SourceError> {
        let request = self.begin_request(method, path);
        self.call(request.body(Full::default()).map_err(invalid)?, limits::STATE, time_limit).await
    }

    /// Returns a future that opens another connection, closes it, and tells how long that took. It
    /// gives up after `time_limit`, and gives `None` if the attempt fails before.
    pub(in crate::engine) fn time_connecting(
        &self,
        time_limit: Duration,
    ) -> impl Future<Output = Option<Duration>> + use<> {
        let (address, dialer, interceptor) = (self.address.clone(), self.dialer.clone(), self.interceptor.clone());
        async move {
            let began = Instant::now();
            let call: PendingCall<'_> = Box::pin(async {
                match timeout(time_limit, dialer.connect(&address)).await {
                    Ok(Err(error)) => Err(SourceError::new(error.failure, error.message)),
                    Ok(Ok(_)) | Err(_) => Ok(Reply::default()),
                }
            });
            match &interceptor {
                Some(interceptor) => interceptor.intercept(&address, "connect", call).await.ok()?,
                None => call.await.ok()?,
            };
            Some(began.elapsed())
        }
    }

    /// Sends a GET request. It has the bearer token only if secrets may go to this address.
    pub(in crate::engine) async fn get_with_token(
        &mut self,
        path: &str,
        token: Option<&Secret>,
        time_limit: Duration,
    ) -> Result<Reply, SourceError> {
        self.get_with_token_within(path, token, limits::STATE, time_limit).await
    }

    /// Sends a GET request whose reply never ends, and returns what arrives within `span`.
    pub(in crate::engine) async fn listen(
        &mut self,
        path: &str,
        token: Option<&Secret>,
        span: Duration,
        bytes_max: usize,
    ) -> Result<Reply, SourceError> {
        let deadline = Instant::now() + span;
        let silent = SourceError::new(ConnectFailure::NoAnswer, "no response");
        let mut request = self.get_request(path, token)?;
        let mut open = match self.connection_for(&request, span, &silent).await? {
            Ok(open) => open,
            Err(refusal) => return Ok(refusal),
        };
        request.headers_mut().remove(ACCEPT_ENCODING);
        // Some servers send their headers only with the first data.
        let Ok(response) = timeout_at(deadline, open.sender.send(request)).await else { return Ok(Reply::default()) };
        let (head, mut incoming) = response.map_err(|error| self.explain(&error, &open))?.into_parts();
        let mut body = Vec::new();
        while body.len() < bytes_max
            && let Ok(Some(Ok(frame))) = timeout_at(deadline, incoming.frame()).await
        {
            body.extend_from_slice(&frame.into_data().unwrap_or_default());
        }
        Ok(Reply { status: head.status, body: body.into(), ..Reply::default() })
    }

    fn begin_request(&self, method: Method, path: &str) -> Builder {
        // An ingress may compare the whole header with a host name.
        let host = authority(&self.address);
        let host = host.strip_suffix(if self.tls.is_some() { ":443" } else { ":80" }).unwrap_or(host);
        let mut request = Request::builder().method(method).uri(path).header(HOST, host).header(USER_AGENT, PROGRAM);
        for (name, value) in self.conventions.headers {
            request = request.header(*name, *value);
        }
        request
    }

    fn get_request(&self, path: &str, token: Option<&Secret>) -> Result<Request<Full<Bytes>>, SourceError> {
        let request = self.begin_request(Method::GET, path).header(ACCEPT_ENCODING, "gzip");
        let (name, prefix) = self.conventions.token_header.map_or(("authorization", "Bearer "), |name| (name, ""));
        self.with_secret(request, name, prefix, token)?.body(Full::default()).map_err(invalid)
    }

    /// Calls a gRPC method that has one reply.
    pub(in crate::engine) async fn unary(
        &mut self,
        call: GrpcCall<'_>,
        limit: ReplyLimit,
        time_limit: Duration,
    ) -> Result<Reply, SourceError> {
        self.call(self.grpc_request(call)?, limit, time_limit).await
    }

    /// Calls a streaming gRPC method, and passes each message to `each`.
    /// `time_limit` applies to each wait for more data, not to the whole call.
    pub(in crate::engine) async fn stream(
        &mut self,
        call: GrpcCall<'_>,
        time_limit: Duration,
        mut each: impl FnMut(&[u8]) -> Result<(), String>,
    ) -> Result<Result<(), GrpcStatus>, SourceError> {
        let silent = SourceError::new(ConnectFailure::NoAnswer, format!("no data for {} s", time_limit.as_secs()));
        let broken = |error: hyper::Error| SourceError::new(ConnectFailure::Other, root_cause(&error));
        let request = self.grpc_request(call)?;
        let mut open = match self.connection_for(&request, time_limit, &silent).await? {
            Ok(open) => open,
            Err(refusal) => return Ok(refusal.message()?.map(drop)),
        };
        let sent = timeout(time_limit, open.sender.send(request)).await;
        let (mut head, mut body) = sent.map_err(|_| silent.clone())?.map_err(broken)?.into_parts();
        let mut buffer = BytesMut::new();
        while let Some(frame) = timeout(time_limit, body.frame()).await.map_err(|_| silent.clone())? {
            match frame.map_err(broken)?.into_data() {
                Ok(data) if buffer.len() <= limits::DATA.bytes => buffer.extend_from_slice(&data),
                Ok(_) => return Err(SourceError::malformed("a gRPC message is too large, or compressed")),
                Err(frame) => head.headers.extend(frame.into_trailers().unwrap_or_default()),
            }
            while let Some(length) = first_message(&buffer).map(<[u8]>::len) {
                each(&buffer.split_to(PREFIX_BYTES + length)[PREFIX_BYTES..])
                    .map_err(|reason| SourceError::new(ConnectFailure::Other, reason))?;
            }
        }
        grpc_status(&head.headers)
    }

    fn grpc_request(&self, call: GrpcCall<'_>) -> Result<Request<Full<Bytes>>, SourceError> {
        let body = [&[0], &(call.message.len() as u32).to_be_bytes()[..], call.message].concat();
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let mut request = Request::post(format!("{scheme}://{}{}", authority(&self.address), call.method))
            .header("content-type", "application/grpc")
            .header(USER_AGENT, PROGRAM)
            .header("te", "trailers");
        for (name, value) in call.metadata {
            request = request.header(*name, *value);
        }
        if let Some(clearance) = call.clearance {
            request = request.extension(clearance);
        }
        self.with_secret(request, "token", "", call.token)?.body(Full::from(body)).map_err(invalid)
    }

    /// Reads the server's certificate without trusting it, and sends no request.
    pub(in crate::engine) async fn inspect_certificate(&self, time_limit: Duration) -> Result<Reply, SourceError> {
        let call = Box::pin(async move {
            let deadline = Instant::now() + time_limit + self.extra_time;
            let wire = self.dial(deadline, time_limit).await?;
            let handshake = timeout_at(deadline, tls::inspect(wire, address::host(&self.address)));
            let certificate = handshake
                .await
                .ok()
                .flatten()
                .ok_or_else(|| SourceError::new(ConnectFailure::NoAnswer, "it sent no certificate"))?;
            Ok(Reply { certificate: Some(certificate.status()), ..Reply::default() })
        });
        match &self.interceptor {
            Some(interceptor) => interceptor.intercept(&self.address, "certificate", call).await,
            None => call.await,
        }
    }

    async fn call(
        &mut self,
        request: Request<Full<Bytes>>,
        limit: ReplyLimit,
        time_limit: Duration,
    ) -> Result<Reply, SourceError> {
        let Some(interceptor) = self.interceptor.clone() else {
            return self.exchange(request, limit, time_limit).await;
        };
        let address = self.address.clone();
        let path = request.uri().path_and_query().map_or_default(ToString::to_string);
        interceptor.intercept(&address, &path, Box::pin(self.exchange(request, limit, time_limit))).await
    }

    async fn exchange(
        &mut self,
        request: Request<Full<Bytes>>,
        limit: ReplyLimit,
        time_limit: Duration,
    ) -> Result<Reply, SourceError> {
        let time_limit = time_limit + self.extra_time;
        let silent = SourceError::new(
            ConnectFailure::NoAnswer,
            format!("connected, but no response within {} s{}", time_limit.as_secs_f32(), self.timeout_hint),
        );
        // After any failure the connection is dropped, because it may be in the middle of a reply.
        let mut open = match self.connection_for(&request, time_limit, &silent).await? {
            Ok(open) => open,
            Err(refusal) => return Ok(refusal),
        };
        let reply = self.round_trip(&mut open, request, limit, time_limit, &silent).await?;

        let is_new_connection = !std::mem::replace(&mut open.has_answered, true);
        self.open = Some(open);
        self.has_worked = true;
        self.tls.iter().for_each(ClientTls::note_accepted);
        Ok(Reply { is_new_connection, ..reply })
    }

    /// Returns a connection that may carry `request`. If the server fails the check for that with an
    /// error status, its reply stands for the reply to `request`.
    async fn connection_for(
        &mut self,
        request: &Request<Full<Bytes>>,
        time_limit: Duration,
        silent: &SourceError,
    ) -> Result<Result<Connection, Reply>, SourceError> {
        let mut open = self.take_connection(time_limit, silent).await?;
        if open.may_carry_secrets || request.extensions().get::<Clearance>().is_none() {
            return Ok(Ok(open));
        }

        // Each connection is checked, because a server may have restarted with TLS.
        let check = self.conventions.plain_check;
        let mut reply = Reply::default();
        for (asked, path) in check.paths.iter().enumerate() {
            if asked > 0 {
                open = self.reopened(open, time_limit, silent).await?;
            }
            let question = match self.protocol {
                Protocol::Http1 => self.get_request(path, None)?,
                Protocol::Grpc => self.grpc_request(GrpcCall { method: path, ..GrpcCall::default() })?,
            };
            reply = self.round_trip(&mut open, question, limits::STATE, time_limit, silent).await?;
            if (check.is_expected)(&reply) {
                let open = self.reopened(open, time_limit, silent).await?;
                return Ok(Ok(Connection { may_carry_secrets: true, ..open }));
            }
        }
        PlainCheck::refusal(reply).map(Err)
    }

    /// Returns `open`, or a new connection if it was closed. Some load balancers do that after each reply.
    async fn reopened(
        &mut self,
        mut open: Connection,
        time_limit: Duration,
        silent: &SourceError,
    ) -> Result<Connection, SourceError> {
        match timeout(time_limit, open.sender.ready()).await.map_err(|_| silent.clone())? {
            Ok(()) => Ok(open),
            Err(_) => self.take_connection(time_limit, silent).await,
        }
    }

    async fn round_trip(
        &self,
        open: &mut Connection,
        request: Request<Full<Bytes>>,
        limit: ReplyLimit,
        time_limit: Duration,
        silent: &SourceError,
    ) -> Result<Reply, SourceError> {
        // Connecting takes several round trips, so it does not use up the time of the call.
        let deadline = Instant::now() + time_limit;
        let response = timeout_at(deadline, open.sender.send(request)).await.map_err(|_| silent.clone())?;
        // A tunnel accepts the connection before it finds that the member is down.
        let (head, mut incoming) = response.map_err(|error| self.explain(&error, open).unreachable())?.into_parts();
        let (status, mut headers) = (head.status, head.headers);
        let mut body = Vec::new();
        let mut turn = None;
        while let Some(frame) = timeout_at(deadline, incoming.frame()).await.map_err(|_| silent.clone())? {
            match frame.map_err(|error| self.explain(&error, open))?.into_data() {
                Ok(data) => {
                    limit.check_size(body.len() + data.len())?;
                    if turn.is_none() && body.len() > limits::STATE.bytes {
                        turn = Some(
                            timeout_at(deadline, limits::turn_for_large_reply()).await.map_err(|_| silent.clone())?,
                        );
                        body.reserve_exact(limit.bytes - body.len());
                    }
                    body.extend_from_slice(&data);
                }
                Err(frame) => headers.extend(frame.into_trailers().unwrap_or_default()),
            }
        }
        Ok(Reply {
            status,
            received_bytes: body.len() as u64,
            body: gzip::decode(&mut headers, body.into(), limit)?,
            headers,
            is_new_connection: false,
            certificate: open.certificate.as_ref().map(ServerCertificate::status),
        })
    }

    async fn take_connection(&mut self, time_limit: Duration, silent: &SourceError) -> Result<Connection, SourceError> {
        match self.open.take().filter(|open| !open.sender.is_closed()) {
            Some(open) => Ok(open),
            None if self.is_pinned => Err(SourceError::new(ConnectFailure::Refused, "the connection was closed")),
            None => {
                let result = self.connect(Instant::now() + time_limit, time_limit, silent).await;
                result.map_err(|error| if error == *silent { error } else { error.unreachable() })
            }
        }
    }

    async fn dial(&self, deadline: Instant, time_limit: Duration) -> Result<Wire, SourceError> {
        let late = |_| {
            SourceError::new(
                ConnectFailure::Timeout,
                format!(
                    "no connection within {} s{}",
                    time_limit.as_secs_f32(),
                    self.dialer.timeout_suffix(&[&self.address])
                ),
            )
        };
        timeout_at(deadline, self.dialer.connect(&self.address))
            .await
            .map_err(late)?
            .map_err(|error| SourceError::new(error.failure, error.message))
    }

    /// Returns the names that may stand for this address in a certificate.
    fn other_names(&self) -> OtherNames {
        let may_have_role_name = self.is_discovered || self.dialer.kube().is_some();
        OtherNames {
            exact: self.dialer.pod_names(&self.address),
            role_domain: self.conventions.role_domain.filter(|_| may_have_role_name),
        }
    }

    async fn connect(
        &self,
        deadline: Instant,
        time_limit: Duration,
        silent: &SourceError,
    ) -> Result<Connection, SourceError> {
        let mut wire = self.dial(deadline, time_limit).await?;
        let mut certificate = None;
        let mut if_closed = None;
        if let Some(tls) = &self.tls {
            let protocol: &[u8] = if self.protocol == Protocol::Grpc { b"h2" } else { b"http/1.1" };
            let host = address::host(authority(&self.address));
            let handshake = timeout_at(deadline, tls.connect(wire, host, self.other_names(), protocol));
            let secured = handshake.await.map_err(|_| silent.clone())??;
            wire = secured.wire;
            certificate = secured.certificate;
            if_closed = secured.if_closed;
        }
        let io = TokioIo::new(wire);
        let mut task = JoinSet::new();
        // Connection errors can be dropped here, because they also fail the pending call.
        let sender = async {
            Ok::<_, hyper::Error>(if self.protocol == Protocol::Grpc {
                let (sender, connection) = http2::handshake(TokioExecutor::new(), io).await?;
                task.spawn(async move { drop(connection.await) });
                Sender::Http2(sender)
            } else {
                let (sender, connection) = http1::handshake(io).await?;
                task.spawn(async move { drop(connection.await) });
                Sender::Http1(sender)
            })
        };
        let sender = timeout_at(deadline, sender).await.map_err(|_| silent.clone())?;
        let sender = sender.map_err(|error| SourceError::new(ConnectFailure::Other, root_cause(&error)))?;
        let may_carry_secrets = self.tls.is_some();
        Ok(Connection { sender, certificate, if_closed, has_answered: false, may_carry_secrets, _task: task })
    }

    fn explain(&self, error: &(dyn Error + 'static), open: &Connection) -> SourceError {
        match open.if_closed {
            _ if open.has_answered => SourceError::new(ConnectFailure::Other, root_cause(error)),
            // The server may have closed the connection because it rejected the client certificate,
            // or simply because it exited. Report a rejection only if there was a TLS alert, or if
            // the certificate has never been accepted.
            Some(reason)
                if root_cause(error).contains("alert") || !self.tls.as_ref().is_some_and(ClientTls::was_accepted) =>
            {
                SourceError::new(ConnectFailure::Tls, reason)
            }
            _ if self.tls.is_some() || self.has_worked => SourceError::new(ConnectFailure::Other, root_cause(error)),
            _ => {
                let hint = match self.protocol {
                    Protocol::Grpc => "check that this is the client port; if it uses TLS, add `+tls` to the scheme",
                    Protocol::Http1 => "check that this port serves HTTP",
                };
                let reason = format!(
                    "{}; behind a tunnel or proxy, the server may be down. Otherwise {hint}",
                    root_cause(error)
                );
                SourceError::new(ConnectFailure::Other, reason)
            }
        }
    }
}

impl Sender {
    fn is_closed(&self) -> bool {
        match self {
            Self::Http1(sender) => sender.is_closed(),
            Self::Http2(sender) => sender.is_closed(),
        }
    }

    async fn ready(&mut self) -> hyper::Result<()> {
        match self {
            Self::Http1(sender) => sender.ready().await,
            Self::Http2(sender) => sender.ready().await,
        }
    }

    async fn send(&mut self, request: Request<Full<Bytes>>) -> hyper::Result<Response<hyper::body::Incoming>> {
        self.ready().await?;
        match self {
            Self::Http1(sender) => sender.send_request(request).await,
            Self::Http2(sender) => sender.send_request(request).await,
        }
    }
}

fn invalid(error: impl Error) -> SourceError {
    SourceError::new(ConnectFailure::Other, error.to_string())
}

/// Returns the message of an error's root cause, which is the most specific.
fn root_cause(error: &(dyn Error + 'static)) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}
