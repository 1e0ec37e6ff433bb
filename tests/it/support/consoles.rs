//! Test fixtures for the control port: scripted consoles, a fake node, and in-memory connections
//! between them.

use raft_tui::machine::Frozen;
use raft_tui::node::{ClientOutcome, FrozenState};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use raft_tui::machine::sessions::SessionRequest;
use raft_tui::model::InjectedKind;
use raft_tui::model::operation::Access;
use raft_tui::model::policy::ChaosFlags;
use raft_tui::model::{ClockRate, LinkRule, Links, NodeEnvironment, RunState};
use raft_tui::raft::{
    Configuration, Digest, Epoch, Index, LogPosition, MemberChange, NodeId, Role, SnapshotRequest, Term, TransferError,
};
use raft_tui::server::control::audit::Audit;
use raft_tui::server::control::port::{ControlConfig, EventBus, LeasedDisk, NodeService, ReplyTo, ServerState, serve};
use raft_tui::server::control::protocol::{
    Admission, Challenge, ControlReply, ControlRequest, FRAME_BYTES_MAX, Fault, FromConsole, FromNode, HELLO_BYTES_MAX,
    Hello, MAGIC, Member, NodeState, Precondition, Proof, Purpose, ReadLevel, Rejection, VERSIONS, Welcome,
};
use raft_tui::server::control::state_parts::apply;
use raft_tui::server::control::tokens::{Claim, Holder, Token, Tokens, proof, random_bytes};
use raft_tui::transport::faults::Rules;
use raft_tui::transport::frame::{FrameError, FrameReader, FrameWriter, frames};
use raft_tui::transport::net::{BoxFuture, Listener, Wire};
use raft_tui::util::facts::Facts;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::{Notify, mpsc};

use super::views;
use super::wait::TIMEOUT;

/// The size of the fake node's state. A backup sends it as three full chunks and a partial one.
pub const STATE_BYTES: usize = 800 << 10;

/// A fake node that records requests instead of executing them. It poses as follower n3 in a
/// three-node cluster, with n1 leading term 8.
pub struct FakeNode {
    pub leadership: Mutex<(Precondition, Option<NodeId>)>,
    pub submitted: Mutex<Vec<Bytes>>,
    pub rules: Mutex<(Rules, Option<u64>)>,
    pub failed_disks: AtomicU64,
    pub crashes: AtomicU64,
    /// If set, each command and each check before a timed crash waits for the test to signal this `Notify`.
    pub gate: Option<Arc<Notify>>,
    pub state_count: AtomicU64,
    /// If set, the node reports this state.
    pub state: Mutex<Option<NodeState>>,
    pub reads: AtomicU64,
    /// Why the node would not come back after a timed crash.
    pub obstacle: Option<raft_tui::model::Refused>,
    /// Whether the node's state names it as the leader, so that a session sends requests to it.
    pub reports_leading: bool,
    pub state_bytes: usize,
    /// How much of a backup has been written, while one is being written.
    pub backup_bytes: Arc<Mutex<Option<usize>>>,
}

pub fn clean() -> Rules {
    Rules::new((1..=3).map(NodeId), 0)
}

pub fn follower_precondition() -> Precondition {
    Precondition { epoch: Epoch(1), term: Term(8), role: Role::Follower }
}

impl Default for FakeNode {
    fn default() -> Self {
        Self {
            leadership: Mutex::new((follower_precondition(), Some(NodeId(1)))),
            submitted: Mutex::default(),
            rules: Mutex::new((clean(), None)),
            failed_disks: AtomicU64::new(0),
            crashes: AtomicU64::new(0),
            gate: None,
            state_count: AtomicU64::new(0),
            state: Mutex::default(),
            reads: AtomicU64::new(0),
            obstacle: None,
            reports_leading: false,
            state_bytes: STATE_BYTES,
            backup_bytes: Arc::default(),
        }
    }
}

pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("the mutex should not be poisoned")
}

impl FakeNode {
    /// Returns whether the node has received no command and has no fault.
    pub fn is_untouched(&self) -> bool {
        let rules = lock(&self.rules);
        lock(&self.submitted).is_empty()
            && rules.0.is_clean()
            && rules.1.is_none()
            && self.failed_disks.load(Ordering::Relaxed) == 0
            && self.crashes.load(Ordering::Relaxed) == 0
    }
}

impl NodeService for FakeNode {
    fn leadership(&self) -> Option<(Precondition, Option<NodeId>)> {
        Some(*lock(&self.leadership))
    }

    fn node_state(&self) -> NodeState {
        if let Some(state) = lock(&self.state).clone() {
            return state;
        }
        let number = self.state_count.fetch_add(1, Ordering::Relaxed);
        let mut own = views::report(3);
        if self.reports_leading {
            own.status.role = Role::Leader;
        }
        NodeState {
            facts: Facts::default(),
            data_bytes: None,
            delays: None,
            alarm_kinds: Vec::new(),
            id: NodeId(3),
            run_state: RunState::Running,
            own: Some(own),
            now_us: number,
            up_us: number,
            links: Vec::new(),
            faults: Vec::new(),
            alarms: Vec::new(),
            members: self.members(),
            consoles: 0,
            console_bytes: 0,
            dropped_details: 0,
            environment: NodeEnvironment { certificate_days: Some(30), ..NodeEnvironment::default() },
            sent: Vec::new(),
            tail: [].into(),
            data: None,
        }
    }

    fn members(&self) -> Vec<Member> {
        let member = |id| Member { id: NodeId(id), peer_address: format!("127.0.0.1:{id}"), control_address: None };
        (1..=3).map(member).collect()
    }

    fn submit(&self, command: Bytes, to: ReplyTo) {
        let mut submitted = lock(&self.submitted);
        submitted.push(command);
        let position = LogPosition::new(submitted.len() as u64, 8);
        let reply = ControlReply::Client(ClientOutcome::Applied { position, reply: Bytes::from_static(b"ok") });
        match self.gate.clone() {
            None => to.reply(reply),
            Some(gate) => {
                tokio::spawn(async move {
                    gate.notified().await;
                    to.reply(reply);
                });
            }
        }
    }

    fn in_session(&self, request: SessionRequest, to: ReplyTo) {
        match request {
            SessionRequest::Submit { command, .. } => self.submit(command, to),
            SessionRequest::Open => {
                let opened = ClientOutcome::Applied { position: LogPosition::new(1, 8), reply: Bytes::new() };
                to.reply(ControlReply::Client(opened));
            }
        }
    }

    /// Answers a number with that many bytes, and any other query with itself.
    fn read(&self, query: Bytes, _: ReadLevel, to: ReplyTo) {
        self.reads.fetch_add(1, Ordering::Relaxed);
        let length = std::str::from_utf8(&query).ok().and_then(|text| text.parse().ok());
        let reply = length.map_or(query, |length| vec![0; length].into());
        to.reply(ControlReply::Client(ClientOutcome::Value { index: Index(7), reply }));
    }

    fn change_members(&self, _: Vec<MemberChange>, decided_on: Index) -> BoxFuture<'static, ControlReply> {
        let position = LogPosition { index: decided_on.next(), term: Term(8) };
        Box::pin(async move { ControlReply::Client(ClientOutcome::Applied { position, reply: Bytes::new() }) })
    }

    fn freeze(&self) -> BoxFuture<'static, Result<FrozenState, raft_tui::model::Refused>> {
        let covers = SnapshotRequest {
            last: LogPosition::new(7, 8),
            chain: Digest(7),
            configuration: Configuration::first(3),
            proposed_at_us: 7,
        };
        let state = vec![7; self.state_bytes];
        let written = Arc::clone(&self.backup_bytes);
        *lock(&written) = Some(0);
        let body: Frozen = Box::new(move |to| {
            let result = state.chunks(64 << 10).try_for_each(|chunk| {
                to.write_all(chunk)?;
                *lock(&written).get_or_insert(0) += chunk.len();
                Ok(())
            });
            *lock(&written) = None;
            result
        });
        Box::pin(std::future::ready(Ok(FrozenState { covers, digest: Digest(7), summary: "7 keys".into(), body })))
    }

    fn transfer(&self, to: Option<NodeId>) -> BoxFuture<'static, Result<NodeId, raft_tui::model::Refused>> {
        let transferred = to.ok_or(TransferError::Nobody).map_err(Into::into);
        Box::pin(std::future::ready(transferred))
    }

    fn set_faults(&self, rules: Rules, disk: LeasedDisk, _: ClockRate) {
        *lock(&self.rules) = (rules, disk.delay_us);
    }

    fn fail_disk(&self) {
        self.failed_disks.fetch_add(1, Ordering::Relaxed);
    }

    fn cancel_disk_failure(&self) {
        self.failed_disks.store(0, Ordering::Relaxed);
    }

    fn nudge(&self, _: raft_tui::model::request::Nudge) {}

    fn set_clock_stopped(&self, _: bool) {}

    fn check_return(&self) -> BoxFuture<'static, Result<(), raft_tui::model::Refused>> {
        let checked = self.obstacle.clone().map_or(Ok(()), Err);
        let gate = self.gate.clone();
        Box::pin(async move {
            if let Some(gate) = gate {
                gate.notified().await;
            }
            checked
        })
    }

    fn crash(&self) {
        self.crashes.fetch_add(1, Ordering::Relaxed);
    }
}

/// A listener that accepts in-memory connections.
struct PipeListener {
    connections: mpsc::UnboundedReceiver<(Wire, SocketAddr)>,
}

impl Listener for PipeListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Wire, SocketAddr)>> {
        Box::pin(async move {
            match self.connections.recv().await {
                Some(connection) => Ok(connection),
                None => std::future::pending().await,
            }
        })
    }

    fn address(&self) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], 7_103))
    }
}

/// A control server with a fake node, reachable over in-memory connections.
pub struct ServerFixture {
    pub node: Arc<FakeNode>,
    pub events: EventBus,
    pub state: Arc<ServerState>,
    connections: mpsc::UnboundedSender<(Wire, SocketAddr)>,
}

pub const BOTH_KEYS: ChaosFlags = ChaosFlags { cluster: true, node: true };
pub const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
/// The buffer size of an in-memory connection.
pub const PIPE_BYTES: usize = 16 << 10;

pub fn token(number: u8) -> Token {
    Token::from_hex(&format!("{number:02x}").repeat(32)).expect("the token should have 64 hex digits")
}

/// Returns the test tokens: 1 is the viewer `vera`, 2 is the operator `otto`, and 3 and 4 give
/// chaos access to `cora` and `carl`.
pub fn tokens() -> Tokens {
    let holder = |access, name: &str, number| Holder { access, name: name.into(), token: token(number) };
    Tokens::new(vec![
        holder(Access::Viewer, "vera", 1),
        holder(Access::Operator, "otto", 2),
        holder(Access::Chaos, "cora", 3),
        holder(Access::Chaos, "carl", 4),
    ])
}

impl ServerFixture {
    pub fn new(keys: ChaosFlags, tokens: Option<Tokens>) -> Self {
        Self::with(FakeNode::default(), keys, tokens, Audit::disabled())
    }

    pub fn with(node: FakeNode, keys: ChaosFlags, tokens: Option<Tokens>, audit: Audit) -> Self {
        let node = Arc::new(node);
        let events = EventBus::default();
        let (connections, receiver) = mpsc::unbounded_channel();
        let spec = server(Arc::clone(&node), keys, tokens, audit, events.clone());
        let state = ServerState::new(spec);
        tokio::spawn(serve(Box::new(PipeListener { connections: receiver }), Arc::clone(&state)));
        Self { node, events, state, connections }
    }

    /// Opens a connection to the server that appears to come from `ip`.
    pub fn dial_from(&self, ip: IpAddr) -> Wire {
        let (client_end, server_end) = tokio::io::duplex(PIPE_BYTES);
        self.connections
            .send((Box::new(server_end), SocketAddr::new(ip, 50_000)))
            .expect("the server should be running");
        Box::new(client_end)
    }

    pub fn dial(&self) -> Wire {
        self.dial_from(LOCALHOST)
    }

    pub async fn connect(&self, greeting: Greeting) -> Result<Console, LoginError> {
        Console::connect(self.dial(), greeting).await
    }

    /// Connects a console with `Access::Chaos`, and sends `Arm` so that it may inject faults.
    pub async fn chaos_console(&self, session: u128) -> Console {
        let greeting = Greeting { session, ..Greeting::new(Access::Chaos, Some(token(3))) };
        let mut console = self.connect(greeting).await.expect("the handshake should succeed");
        let arm = ControlRequest::Arm { access: Access::Chaos, duration_ms: 3_600_000, reason: "a test".into() };
        let reply = console.request(arm).await;
        assert!(matches!(reply, ControlReply::Done(_)), "{reply:?}");
        console
    }
}

pub fn server(
    node: Arc<FakeNode>,
    keys: ChaosFlags,
    tokens: Option<Tokens>,
    audit: Audit,
    bus: EventBus,
) -> ControlConfig {
    ControlConfig {
        node,
        id: NodeId(3),
        cluster: 12,
        name: "demo".into(),
        commands: raft_tui::machine::default_commands(),
        base_rules: clean(),
        keys,
        tokens: tokens.map(Into::into),
        local_users: None,
        tls_acceptor: None,
        insecure: false,
        open_files: None,
        audit,
        events: bus,
    }
}

/// The parameters of a console's handshake.
#[derive(Clone)]
pub struct Greeting {
    pub versions: (u16, u16),
    pub access: Access,
    pub name: String,
    pub session: u128,
    pub token: Option<Token>,
    pub purpose: Purpose,
}

impl Greeting {
    pub fn new(access: Access, token: Option<Token>) -> Self {
        let session = u128::from_le_bytes(random_bytes());
        Self { versions: VERSIONS, access, name: "test".into(), session, token, purpose: Purpose::Console }
    }
}

/// The way in which a handshake failed.
#[derive(Debug, PartialEq, Eq)]
pub enum LoginError {
    Rejected(Rejection),
    Closed,
}

impl From<FrameError> for LoginError {
    fn from(_: FrameError) -> Self {
        Self::Closed
    }
}

/// A console that has completed the handshake.
pub struct Console {
    pub reader: FrameReader,
    pub writer: FrameWriter,
    pub welcome: Welcome,
    /// The HMAC that the console sent during the handshake to prove that it has the token.
    pub proof: Vec<u8>,
    pub received: Vec<FromNode>,
    pub state: Option<NodeState>,
    pub id: u64,
    version: u16,
}

impl Console {
    pub async fn connect(wire: Wire, greeting: Greeting) -> Result<Self, LoginError> {
        let token = greeting.token.clone();
        Self::connect_with(wire, greeting, random_bytes(), |claim| token.map_or_default(|token| proof(&token, claim)))
            .await
    }

    /// Performs the handshake with the given `nonce`. `prove` computes the response to the node's
    /// authentication challenge, so a test can forge it.
    pub async fn connect_with(
        wire: Wire,
        greeting: Greeting,
        nonce: [u8; 32],
        prove: impl FnOnce(&Claim) -> Vec<u8>,
    ) -> Result<Self, LoginError> {
        let Greeting { versions, access, name, session, purpose, .. } = greeting;
        let (mut reader, mut writer) = frames(wire, HELLO_BYTES_MAX);
        reader.set_max_bytes(FRAME_BYTES_MAX);
        writer.send(&Hello { magic: MAGIC, versions, access, name, session, nonce }).await?;
        let (node_nonce, version) = match reader.next::<Challenge>().await?.ok_or(LoginError::Closed)? {
            Challenge::Prove { nonce, version, .. } => (nonce, version),
            Challenge::Refused(rejection) => return Err(LoginError::Rejected(rejection)),
        };
        let hmac = prove(&Claim { console_nonce: nonce, node_nonce, session, access });
        writer.send(&Proof { hmac: hmac.clone() }).await?;
        writer.send(&purpose).await?;
        writer.set_max_bytes(FRAME_BYTES_MAX);
        match reader.next::<Admission>().await?.ok_or(LoginError::Closed)? {
            Admission::Unused => panic!("no node sends this"),
            Admission::Welcome(welcome, _) | Admission::Welcome10(welcome, _) => Ok(Self {
                reader,
                writer,
                welcome: *welcome,
                proof: hmac,
                received: Vec::new(),
                state: None,
                id: 0,
                version,
            }),
            Admission::Refused(rejection) => Err(LoginError::Rejected(rejection)),
        }
    }

    pub async fn send(&mut self, message: &FromConsole) {
        self.writer.send(message).await.expect("the message should be sent");
    }

    /// Receives the next message, or returns `None` if the node has closed the connection.
    pub async fn receive(&mut self) -> Option<FromNode> {
        let next = tokio::time::timeout(TIMEOUT, self.reader.next::<FromNode>())
            .await
            .expect("the node should send a message in time");
        let message = next.ok().flatten()?.received(self.version).expect("the message should be readable");
        match &message {
            FromNode::State { state, parts, .. } => {
                let mut whole = (**state).clone();
                apply(&mut whole, parts).expect("the state parts should apply");
                self.state = Some(whole);
            }
            FromNode::Change { parts, .. } => {
                let state = self.state.as_mut().expect("a full state should precede a delta");
                apply(state, parts).expect("the state parts should apply");
            }
            _ => {}
        }
        self.received.push(message.clone());
        Some(message)
    }

    pub async fn request(&mut self, request: ControlRequest) -> ControlReply {
        self.id += 1;
        self.request_with_id(self.id, None, request).await
    }

    pub async fn request_with_id(
        &mut self,
        id: u64,
        if_unchanged: Option<Precondition>,
        request: ControlRequest,
    ) -> ControlReply {
        self.send(&FromConsole::Request { id, if_unchanged, request }).await;
        self.wait_for_reply(id).await
    }

    pub async fn wait_for_reply(&mut self, expected: u64) -> ControlReply {
        loop {
            match self.receive().await.expect("the connection should stay open") {
                FromNode::Reply { id, reply } if id == expected => return reply,
                _ => {}
            }
        }
    }

    /// Waits for the next state update, and returns the resulting node state.
    pub async fn next_state(&mut self) -> NodeState {
        while !matches!(
            self.receive().await.expect("the connection should stay open"),
            FromNode::State { .. } | FromNode::Change { .. }
        ) {}
        let mut state = self.state.clone().expect("a state should have arrived");
        state.restore_facts(self.version);
        state
    }
}

/// Returns a request to cut the link between n1 and n3 for `ttl_ms`. `number` identifies the fault.
pub fn cut(number: u64, ttl_ms: u64) -> ControlRequest {
    let rule = LinkRule::Cut { kind: None };
    let links = vec![(Links::Between(NodeId(1), NodeId(3)), rule)];
    ControlRequest::Fault(Fault {
        kind: InjectedKind::Other,
        number,
        text: "cut n1<>n3".into(),
        links,
        disk_delay_us: None,
        disk_full: false,
        clock_rate: None,
        ttl_ms,
    })
}

/// Returns sample requests that cover every access level.
pub fn sample_requests() -> Vec<ControlRequest> {
    let fault = Fault {
        kind: InjectedKind::Other,
        number: 9,
        text: "slow-disk n3 50ms".into(),
        links: Vec::new(),
        disk_delay_us: Some(50_000),
        disk_full: false,
        clock_rate: None,
        ttl_ms: 1_000,
    };
    vec![
        ControlRequest::Submit { command: Bytes::from_static(b"x") },
        ControlRequest::Read { query: Bytes::from_static(b"q"), level: ReadLevel::Local },
        ControlRequest::Read { query: Bytes::from_static(b"q"), level: ReadLevel::Linearizable },
        ControlRequest::Arm { access: Access::Operator, duration_ms: 1_000, reason: "why".into() },
        ControlRequest::Arm { access: Access::Chaos, duration_ms: 1_000, reason: "why".into() },
        ControlRequest::Disarm,
        cut(1, 1_000),
        ControlRequest::Fault(fault),
        ControlRequest::HealFault { fault: 1 },
        ControlRequest::HealAll,
        ControlRequest::HealLinks(Links::All),
        ControlRequest::FailDisk,
        ControlRequest::Crash,
        ControlRequest::BeginBackup,
        ControlRequest::ReadBackup { piece: 0 },
    ]
}

/// Wraps a connection, and returns a channel for injecting raw bytes into its outgoing stream.
pub fn tapped(wire: Wire) -> (Wire, mpsc::UnboundedSender<Vec<u8>>) {
    let (client_end, server_end) = tokio::io::duplex(PIPE_BYTES);
    let (injector, mut receiver) = mpsc::unbounded_channel::<Vec<u8>>();
    let (mut from_server, mut to_server) = tokio::io::split(wire);
    let (mut from_console, mut to_console) = tokio::io::split(server_end);
    tokio::spawn(async move {
        // Forward the server's bytes to the console. When the server closes the connection, close
        // the console's side too.
        let _ = tokio::io::copy(&mut from_server, &mut to_console).await;
        let _ = to_console.shutdown().await;
    });
    tokio::spawn(async move {
        let mut buffer = [0; 4096];
        loop {
            let bytes = tokio::select! {
                Some(bytes) = receiver.recv() => bytes,
                read = from_console.read(&mut buffer) => match read {
                    Ok(count) if count > 0 => buffer[..count].to_vec(),
                    _ => return,
                },
            };
            if to_server.write_all(&bytes).await.is_err() {
                return;
            }
        }
    });
    (Box::new(client_end), injector)
}
