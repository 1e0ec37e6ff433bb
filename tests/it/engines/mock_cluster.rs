//! Three mock members of any engine. They serve the replies that real servers gave in a row of the
//! deployment table, on real sockets, and record what they receive.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::header::{HeaderName, HeaderValue};
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use raft_tui::engine::polled::http::Reply;
use raft_tui::transport::net::Wire;
use raft_tui::util::sync::lock;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_rustls::TlsAcceptor;

use super::deployments::replies::Replies;
use crate::support::ports::{accept, free_ports};

pub const MEMBERS: [u8; 3] = [1, 2, 3];

/// Limits the clusters that exist at once. Behind a proxy, each takes over 50 file descriptors, and
/// all tests together may have only 256.
static CLUSTERS: Semaphore = Semaphore::const_new(2);

/// The reply for each member and path.
pub type RepliesByMember = BTreeMap<(u8, String), Reply>;

#[derive(Default)]
pub struct Setup {
    /// Serves the API with TLS.
    pub tls: Option<TlsAcceptor>,
    /// Offers TLS on the client port of NATS, without requiring it.
    pub client_tls: Option<TlsAcceptor>,
    /// The members can be reached only at [`Ports::hidden`]. Decoys listen at their addresses.
    pub is_hidden: bool,
    /// Denies every request that lacks this header, as a gateway may.
    pub required_header: Option<&'static str>,
    /// Replaces the greeting of the NATS client port.
    pub greeting: Option<Vec<u8>>,
}

/// A request, or a line of the NATS protocol.
#[derive(Clone, Debug)]
pub struct Received {
    pub member: u8,
    pub text: String,
    pub is_encrypted: bool,
}

/// The API port, then etcd's peer port or the client port of NATS. Then both for each hidden member.
#[derive(Clone)]
pub struct Ports(Vec<u16>);

impl Ports {
    pub fn advertised(&self) -> [u16; 2] {
        [self.0[0], self.0[1]]
    }

    /// Returns the port of 127.0.0.1 that stands for an advertised port of a hidden member.
    pub fn hidden(&self, member: u8, port: u16) -> u16 {
        self.0[usize::from(member) * 2 + usize::from(port != self.0[0])]
    }
}

struct Shared {
    setup: Setup,
    replies: RepliesByMember,
    received: Mutex<Vec<Received>>,
    decoy_connections: Mutex<usize>,
}

pub struct MockCluster {
    pub runtime: Runtime,
    pub ports: Ports,
    /// The member that leads.
    pub leader: u8,
    shared: Arc<Shared>,
    _permit: SemaphorePermit<'static>,
}

impl MockCluster {
    /// Starts the members of `engine` at 127.0.0.1, 127.0.0.2 and 127.0.0.3.
    pub fn start(engine: &str, setup: Setup) -> Self {
        Self::start_edited(engine, setup, |_| {})
    }

    /// Like [`Self::start`], but first lets `edit` change the replies.
    pub fn start_edited(engine: &str, setup: Setup, edit: impl FnOnce(&mut RepliesByMember)) -> Self {
        let ports = Ports(free_ports(8));
        let recording = recording(engine);
        let mut replies = rewrite(&recording, &ports, setup.tls.is_some());
        edit(&mut replies);
        let shared = Arc::new(Shared { setup, replies, received: Mutex::default(), decoy_connections: Mutex::new(0) });
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.expect("the runtime should start");
        let permit = runtime.block_on(CLUSTERS.acquire()).expect("the semaphore should stay open");
        let listen = |host: u8, port: u16| {
            runtime.block_on(TcpListener::bind(format!("127.0.0.{host}:{port}"))).expect("the port should be free")
        };
        for member in MEMBERS {
            for port in ports.advertised() {
                let mut listener = listen(member, port);
                if shared.setup.is_hidden {
                    runtime.spawn(Arc::clone(&shared).count_connections(listener));
                    listener = listen(1, ports.hidden(member, port));
                }
                let is_nats_client_port = engine == "nats" && port != ports.advertised()[0];
                runtime.spawn(Arc::clone(&shared).accept(listener, member, is_nats_client_port));
            }
        }
        let leader = recording.roles[0].parse().expect("a role should be a number");
        Self { runtime, ports, leader, shared, _permit: permit }
    }

    /// Returns the API addresses of some members, separated by commas.
    pub fn addresses(&self, members: impl IntoIterator<Item = u8>) -> String {
        let address = |member| format!("127.0.0.{member}:{}", self.ports.advertised()[0]);
        members.into_iter().map(address).collect::<Vec<_>>().join(",")
    }

    pub fn follower(&self) -> u8 {
        self.leader % 3 + 1
    }

    /// Returns the real reply of a member for each path, the leader's if it has one.
    pub fn replies(&self) -> BTreeMap<String, Reply> {
        let mut replies: Vec<_> = self.shared.replies.iter().collect();
        replies.sort_by_key(|((member, _), _)| *member == self.leader);
        replies.into_iter().map(|((_, path), reply)| (path.clone(), reply.clone())).collect()
    }

    pub fn received(&self) -> Vec<Received> {
        lock(&self.shared.received).clone()
    }

    pub fn decoy_connections(&self) -> usize {
        *lock(&self.shared.decoy_connections)
    }
}

fn recording(engine: &str) -> Replies {
    let deployment = if engine == "nats" { "default" } else { "production" };
    Replies::load(&format!("{engine}/{deployment}/healthy")).expect("the row should be recorded")
}

#[derive(Clone, PartialEq, Message)]
struct MemberList {
    #[prost(bytes = "vec", tag = "1")]
    header: Vec<u8>,
    #[prost(message, repeated, tag = "2")]
    members: Vec<Member>,
}

#[derive(Clone, PartialEq, Message)]
struct Member {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(string, repeated, tag = "3")]
    peer_urls: Vec<String>,
    #[prost(string, repeated, tag = "4")]
    client_urls: Vec<String>,
}

pub fn grpc_frame(message: &[u8]) -> Bytes {
    [&[0], &(message.len() as u32).to_be_bytes()[..], message].concat().into()
}

/// Returns the last reply of each member for each path, with the mock's addresses in it.
fn rewrite(recording: &Replies, ports: &Ports, uses_tls: bool) -> RepliesByMember {
    let api_port = recording.settings.addresses[0].rsplit(':').next().unwrap_or_default();
    let replace = |text: &str| {
        let mut result = String::new();
        for piece in text.split_inclusive(|it: char| !it.is_ascii_alphanumeric()) {
            let word = piece.trim_end_matches(|it: char| !it.is_ascii_alphanumeric());
            match word {
                "2380" | "4222" => result += &ports.advertised()[1].to_string(),
                _ if word == api_port => result += &ports.advertised()[0].to_string(),
                _ => result += word,
            }
            result += piece.strip_prefix(word).unwrap_or_default();
        }
        result.replace("10.9.0.", "127.0.0.").replace("https://", if uses_tls { "https://" } else { "http://" })
    };
    let mut replies = BTreeMap::new();
    for (key, calls) in &recording.calls {
        let (address, path) = key.split_once(' ').expect("a key should have two parts");
        let stored = calls.iter().rev().find_map(|call| call.outcome.clone()?.1.ok());
        let Some(mut reply) = stored.and_then(|it| it.into_reply(path)).filter(|_| path.starts_with('/')) else {
            continue;
        };
        if path.ends_with("/MemberList") {
            let mut list = MemberList::decode(&reply.body[5..]).expect("the recording should be valid");
            for member in &mut list.members {
                for url in member.peer_urls.iter_mut().chain(&mut member.client_urls) {
                    *url = replace(url);
                }
            }
            reply.body = grpc_frame(&list.encode_to_vec());
        } else if !path.starts_with("/etcdserverpb") {
            reply.body = replace(&String::from_utf8_lossy(&reply.body)).into();
        }
        // A recording can have several logins. Keep one, so that all members give the same token.
        let member = if path.ends_with("/Authenticate") { 1 } else { address.as_bytes()["10.9.0.".len()] - b'0' };
        replies.insert((member, path.to_owned()), reply);
    }
    replies
}

impl Shared {
    async fn count_connections(self: Arc<Self>, listener: TcpListener) {
        loop {
            accept(&listener).await;
            *lock(&self.decoy_connections) += 1;
        }
    }

    async fn accept(self: Arc<Self>, listener: TcpListener, member: u8, is_nats_client_port: bool) {
        loop {
            let stream = accept(&listener).await;
            if is_nats_client_port {
                tokio::spawn(Arc::clone(&self).serve_nats(stream, member));
            } else {
                tokio::spawn(Arc::clone(&self).serve_http(stream, member));
            }
        }
    }

    async fn serve_http(self: Arc<Self>, stream: TcpStream, member: u8) -> io::Result<()> {
        let (mut wire, is_encrypted) = accept_tls(stream, self.setup.tls.as_ref()).await?;
        let is_http2 = wire.fill_buf().await?.starts_with(b"PRI");
        let service = service_fn(move |request| Arc::clone(&self).respond(request, member, is_encrypted));
        let result = if is_http2 {
            http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(wire), service).await
        } else {
            http1::Builder::new().serve_connection(TokioIo::new(wire), service).await
        };
        result.map_err(io::Error::other)
    }

    async fn respond(
        self: Arc<Self>,
        request: Request<Incoming>,
        member: u8,
        is_encrypted: bool,
    ) -> Result<Response<Full<Bytes>>, Infallible> {
        let (head, body) = request.into_parts();
        let path = head.uri.path_and_query().map_or_default(ToString::to_string);
        let mut text = path.clone();
        let body = body.collect().await.map_or_default(http_body_util::Collected::to_bytes);
        for part in head.headers.values().map(HeaderValue::as_bytes).chain([&*body]) {
            text = format!("{text} {}", String::from_utf8_lossy(part));
        }
        lock(&self.received).push(Received { member, text, is_encrypted });

        if self.setup.required_header.is_some_and(|name| !head.headers.contains_key(name)) {
            let mut denial = Response::new(Full::default());
            *denial.status_mut() = hyper::StatusCode::FORBIDDEN;
            return Ok(denial);
        }

        // A member passes on what only the leader can answer.
        let recorded = [member].iter().chain(&MEMBERS).find_map(|member| self.replies.get(&(*member, path.clone())));
        let reply = recorded.cloned().unwrap_or_else(|| unrecorded_reply(&path));
        let mut response = Response::new(Full::new(reply.body));
        *response.status_mut() = reply.status;
        *response.headers_mut() = reply.headers;
        Ok(response)
    }

    /// Accepts any login, and denies the first request.
    async fn serve_nats(self: Arc<Self>, mut stream: TcpStream, member: u8) -> io::Result<()> {
        let varz: Value = serde_json::from_slice(&self.replies[&(member, "/varz".to_owned())].body)?;
        let tls = self.setup.client_tls.as_ref();
        let info = json!({"server_id": varz["server_id"], "nonce": "nonce", "tls_available": tls.is_some()});
        let greeting = self.setup.greeting.clone().unwrap_or_else(|| format!("INFO {info}\r\n").into());
        stream.write_all(&greeting).await?;
        let (mut wire, is_encrypted) = accept_tls(stream, tls).await?;
        loop {
            let mut text = String::new();
            wire.read_line(&mut text).await?;
            lock(&self.received).push(Received { member, text: text.clone(), is_encrypted });
            match text.split_whitespace().next() {
                Some("CONNECT" | "SUB") => {}
                Some("PING") => wire.write_all(b"PONG\r\n").await?,
                _ => return wire.write_all(b"-ERR 'Permissions Violation'\r\n").await,
            }
            wire.flush().await?;
        }
    }
}

/// Lets any other gRPC call succeed with an empty message.
pub fn unrecorded_reply(path: &str) -> Reply {
    if path.starts_with("/etcdserverpb") {
        let headers = [(HeaderName::from_static("grpc-status"), 0.into())].into_iter().collect();
        Reply { headers, body: grpc_frame(&[]), ..Reply::default() }
    } else {
        Reply { status: hyper::StatusCode::NOT_FOUND, ..Reply::default() }
    }
}

/// Performs the handshake if the client begins one. Also returns whether it did.
async fn accept_tls(stream: TcpStream, tls: Option<&TlsAcceptor>) -> io::Result<(BufReader<Wire>, bool)> {
    const HANDSHAKE: u8 = 22;
    let mut first = [0];
    stream.set_nodelay(true)?;
    stream.peek(&mut first).await?;
    Ok(match tls {
        Some(tls) if first == [HANDSHAKE] => (BufReader::new(Box::new(tls.accept(stream).await?)), true),
        _ => (BufReader::new(Box::new(stream)), false),
    })
}
