//! Tests that three real nodes keep serving clients while their ports receive hostile traffic.
//!
//! The cluster's clock is slowed down, so that a busy machine cannot cause an election.

use std::collections::{BTreeMap, VecDeque};
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use raft_tui::machine::StateMachine as _;
use raft_tui::machine::kv::KvStore;
use raft_tui::model::operation::{Access, Operation};
use raft_tui::model::{PeerTraffic, grammar};
use raft_tui::node::ClientOutcome;
use raft_tui::raft::rng::Rng;
use raft_tui::raft::status::Status;
use raft_tui::raft::{Epoch, NodeId, Term};
use raft_tui::server::control::protocol::{ControlReply, ControlRequest, FromConsole, NodeState, SubscriptionLevel};
use raft_tui::transport::net::{Net as _, Tcp};
use raft_tui::transport::tcp::handshake::{HandshakeError, PeerHello, PeerRefusal};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::support::consoles::{Console, Greeting, LoginError, sample_requests, token};
use crate::support::members::{NodeProcess, three_members, write as submit};
use crate::support::nodes::write_secret;
use crate::support::require::{Need, require};
use crate::support::second_machine::at;
use crate::support::wait::{TIMEOUT, eventually_async, retry_async};
use crate::support::wire::{handshake_as, hello};

/// Slows the cluster's clock, so that the election timeout lasts several seconds.
const PACE: [&str; 2] = ["--pace", "1/16"];
/// The total number of connections in the flood.
const CONNECTIONS: usize = 10_000;
const CONCURRENT_CONNECTIONS: usize = 960;
const WRITERS: u64 = 4;
/// The limit on the memory growth of each node.
const GROWTH_KIB_MAX: u64 = 64 << 10;

/// A TCP proxy that records the bytes from its clients, and can flip one bit on request.
struct Proxy {
    port: u16,
    recorded: Mutex<Vec<Vec<u8>>>,
    alter: AtomicBool,
    altered: AtomicU64,
}

/// The number of bytes that are recorded per connection.
const RECORDED_MAX: usize = 64 << 10;
/// An upper bound on the size of a handshake.
const HANDSHAKE_BYTES: usize = 700;

impl Proxy {
    async fn start(target: u16) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("the address should be free");
        let proxy = Arc::new(Self {
            port: listener.local_addr().expect("the socket should be bound").port(),
            recorded: Mutex::default(),
            alter: AtomicBool::new(false),
            altered: AtomicU64::new(0),
        });
        let shared = Arc::clone(&proxy);
        tokio::spawn(async move {
            loop {
                let client = crate::support::ports::accept(&listener).await;
                let Ok(server) = TcpStream::connect(("127.0.0.1", target)).await else { continue };
                tokio::spawn(Arc::clone(&shared).forward(client, server));
            }
        });
        proxy
    }

    async fn forward(self: Arc<Self>, client: TcpStream, server: TcpStream) {
        let (mut from_client, mut to_client) = client.into_split();
        let (mut from_server, mut to_server) = server.into_split();
        let back = tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut to_client).await });
        let index = {
            let mut recorded = self.recorded.lock().expect("the mutex should not be poisoned");
            recorded.push(Vec::new());
            recorded.len() - 1
        };
        let mut buffer = vec![0; 16 << 10];
        let mut forwarded = 0;
        while let Ok(count @ 1..) = from_client.read(&mut buffer).await {
            if forwarded > HANDSHAKE_BYTES && self.alter.swap(false, Relaxed) {
                buffer[count - 1] ^= 1;
                self.altered.fetch_add(1, Relaxed);
            } else {
                let mut recorded = self.recorded.lock().expect("the mutex should not be poisoned");
                if recorded[index].len() < RECORDED_MAX {
                    recorded[index].extend_from_slice(&buffer[..count]);
                }
            }
            forwarded += count;
            if to_server.write_all(&buffer[..count]).await.is_err() {
                break;
            }
        }
        // One side has disconnected, so also stop forwarding replies to the client.
        back.abort();
    }

    /// Returns the bytes of the longest recorded connection.
    fn longest(&self) -> Vec<u8> {
        let recorded = self.recorded.lock().expect("the mutex should not be poisoned");
        recorded.iter().max_by_key(|bytes| bytes.len()).cloned().unwrap_or_default()
    }
}

/// Connects, sends `bytes`, and waits until the node closes the connection.
async fn send_until_closed(address: SocketAddr, bytes: &[u8]) {
    // Retry, because a connection attempt may fail during the flood.
    let mut stream = retry_async(async move || {
        if let Ok(Ok(stream)) = timeout(Duration::from_secs(5), TcpStream::connect(address)).await {
            return Ok(stream);
        }
        Err(format!("{address} takes no connections"))
    })
    .await;
    let _ = stream.write_all(bytes).await;
    let mut received = Vec::new();
    // A connection reset also counts as closing.
    let _ = timeout(TIMEOUT, stream.read_to_end(&mut received)).await.expect("the node should close the connection");
}

/// Sends random, oversized, replayed and slow input to a port. Returns the number of connections.
async fn send_malformed_input(address: SocketAddr, recorded: Arc<Vec<Vec<u8>>>, seed: u64) -> u64 {
    let mut rng = Rng::new(seed);
    let mut malformed_inputs = 0;
    for _ in 0..20 {
        let garbage: Vec<u8> = (0..5_000).map(|_| rng.below(256) as u8).collect();
        send_until_closed(address, &garbage).await;
        malformed_inputs += 1;
    }
    for length in [1_025_u32, 1 << 20, (8 << 20) + 1, 1 << 31, u32::MAX] {
        send_until_closed(address, &[&length.to_be_bytes()[..], &[7; 2_000]].concat()).await;
        malformed_inputs += 1;
    }
    for bytes in recorded.iter() {
        // Replay the recording unchanged, then truncated, then with one bit flipped.
        send_until_closed(address, bytes).await;
        for _ in 0..10 {
            let end = rng.below(bytes.len().min(400) as u64) as usize;
            let mut stream = TcpStream::connect(address).await;
            if let Ok(stream) = &mut stream {
                let _ = stream.write_all(&bytes[..end]).await;
            }
            let mut altered = bytes.clone();
            altered[rng.below(bytes.len().min(400) as u64) as usize] ^= 1 << rng.below(8);
            send_until_closed(address, &altered).await;
            malformed_inputs += 2;
        }
        malformed_inputs += 1;
        let stream = timeout(TIMEOUT, TcpStream::connect(address)).await.expect("the connection should succeed");
        let (mut read, mut write) = stream.expect("the connection should succeed").into_split();
        let slow = async {
            for byte in bytes {
                if write.write_all(&[*byte]).await.is_err() {
                    return;
                }
                sleep(Duration::from_secs(1)).await;
            }
        };
        let mut received = Vec::new();
        tokio::select! {
            _ = read.read_to_end(&mut received) => {}
            () = slow => panic!("the node did not time out a slow handshake"),
        }
        malformed_inputs += 1;
    }
    malformed_inputs
}

/// Opens `count` connections from several loopback addresses, and returns how many succeeded.
async fn flood(address: SocketAddr, count: usize, recorded: Arc<Vec<Vec<u8>>>) -> usize {
    let mut open = VecDeque::new();
    let mut connected = 0;
    for number in 0..count {
        let socket = TcpSocket::new_v4().expect("the socket should be created");
        // One address opens two connections in five, which exceeds its own limit.
        let host = if number % 5 < 2 { 0 } else { number % 30 };
        let from = Ipv4Addr::new(127, 0, 0, 2 + host as u8);
        let bound = socket.bind((from, 0).into());
        if bound.is_ok()
            && let Ok(Ok(mut stream)) = timeout(Duration::from_secs(10), socket.connect(address)).await
        {
            connected += 1;
            let bytes = &recorded[number % recorded.len()];
            // Each connection sends one of three things, in rotation: nothing, a partial handshake,
            // or a whole recorded stream.
            let end = [0, 30, bytes.len()][number % 3];
            let _ = stream.try_write(&bytes[..end]);
            let _ = stream.flush().await;
            // Now and then, wait for the node's reaction to a whole stream. Otherwise the flood would come
            // and go in the kernel's queue, and the node would accept only closed connections.
            if number % 30 == 2 {
                let _ = timeout(TIMEOUT, stream.readable()).await;
            }
            open.push_back(stream);
        }
        if open.len() > CONCURRENT_CONNECTIONS / 6 {
            open.pop_front();
        }
    }
    connected
}

async fn log_in(port: u16, access: Access, number: u8) -> Result<Console, LoginError> {
    let wire = Tcp.dial(&format!("127.0.0.1:{port}")).await.map_err(|_| LoginError::Closed)?;
    Console::connect(wire, Greeting::new(access, Some(token(number)))).await
}

/// Logs in with retries, because the node may evict a pending handshake during a flood.
async fn log_in_with_retries(port: u16, access: Access, number: u8) -> Console {
    retry_async(async move || {
        if let Ok(Ok(console)) = timeout(Duration::from_secs(10), log_in(port, access, number)).await {
            return Ok(console);
        }
        Err(format!("cannot log in at {port}"))
    })
    .await
}

async fn fetch_state(port: u16) -> NodeState {
    let mut console = log_in_with_retries(port, Access::Viewer, 1).await;
    console.send(&FromConsole::Follow(SubscriptionLevel::States { interval_ms: 50 })).await;
    console.next_state().await
}

/// Asserts that a viewer token is denied higher access levels and all privileged requests.
async fn assert_viewer_is_restricted(port: u16) {
    for access in [Access::Operator, Access::Chaos] {
        // Retry until the rejection arrives. During the connection flood, the node may close this
        // connection before it replies.
        eventually_async!(
            matches!(log_in(port, access, 1).await.map(|console| console.welcome), Err(LoginError::Rejected(_))),
            "{access:?} was not rejected"
        );
    }
    let mut console = log_in_with_retries(port, Access::Viewer, 1).await;
    for request in sample_requests() {
        let reply = console.request(request.clone()).await;
        let is_allowed = matches!(request, ControlRequest::Read { .. } | ControlRequest::Disarm);
        assert!(is_allowed || matches!(reply, ControlReply::Refused { .. }), "{request:?} got {reply:?}");
    }
}

/// The acknowledged commands by log index, and the longest gap between two acknowledgements.
#[derive(Default)]
struct Writes {
    acknowledged: BTreeMap<u64, Vec<u8>>,
    last: Option<Instant>,
    longest_gap: Duration,
}

impl Writes {
    fn record(&mut self, index: u64, command: &[u8]) {
        let now = Instant::now();
        let gap = self.last.replace(now).map_or(Duration::ZERO, |last| now - last);
        self.longest_gap = self.longest_gap.max(gap);
        assert!(self.acknowledged.insert(index, command.to_vec()).is_none(), "two writes at {index}");
    }
}

/// Sends sequential writes to the leader until `stop` is set.
async fn write(mut console: Console, writer: u64, writes: Arc<Mutex<Writes>>, stop: Arc<AtomicBool>) {
    for number in 0_u64.. {
        if stop.load(Relaxed) {
            return;
        }
        let line = format!("submit SET k{writer}-{} v{number}", number % 25);
        let Ok(Operation::Submit { command, .. }) = grammar::parse(&line) else { panic!("{line}") };
        match console.request(ControlRequest::Submit { command: command.clone() }).await {
            ControlReply::Client(ClientOutcome::Applied { position, .. }) => {
                writes.lock().expect("the mutex should not be poisoned").record(position.index.0, &command);
            }
            other => panic!("{line} got {other:?}"),
        }
        sleep(Duration::from_millis(10)).await;
    }
}

fn status(state: &NodeState) -> &Status {
    state.status().expect("the node should report a status")
}

/// Waits until all nodes report the same applied index, at least `index`, and returns their states.
///
/// Also waits until the cluster has upgraded its log version to `VERSION`. The upgrade appends an
/// entry, which could otherwise advance the applied index after this function returns.
async fn converged(controls: &[u16], index: u64) -> Vec<NodeState> {
    retry_async(async || {
        let mut states = Vec::new();
        for control in controls {
            states.push(fetch_state(*control).await);
        }
        let applied = states[0].status().map_or(0, |status| status.applied.0);
        let is_caught_up = |node_state: &NodeState| {
            node_state.status().is_some_and(|status| status.applied.0 == applied && status.leader.is_some())
        };
        if applied >= index && states.iter().all(is_caught_up) {
            return Ok(states);
        }
        Err("the nodes have not converged")
    })
    .await
}

/// A three-node cluster with a recording proxy on one peer link.
struct Cluster {
    _root: tempfile::TempDir,
    running: BTreeMap<u64, NodeProcess>,
    /// The peer and control ports of all nodes.
    ports: Vec<u16>,
    controls: Vec<u16>,
    leader: NodeId,
    term: Term,
    /// The leader's control port.
    leader_port: u16,
    /// The node whose traffic to n1 passes through `proxy`.
    proxied_peer: NodeId,
    proxy: Arc<Proxy>,
}

impl Cluster {
    async fn start() -> Self {
        let root = tempfile::tempdir().expect("the temp dir should be created");
        let tokens = root.path().join("tokens");
        let viewer = token(1).to_hex();
        let operator = token(2).to_hex();
        write_secret(&tokens, &format!("viewer vera {viewer}\noperator otto {operator}\n"));
        let mut members = three_members(
            root.path(),
            &[PACE[0], PACE[1], "--token-file", tokens.to_str().expect("the path should be UTF-8")],
        );
        // Route the traffic from n2 and n3 to n1 through recording proxies.
        let mut proxies = BTreeMap::new();
        for id in [2, 3] {
            let proxy = Proxy::start(members[&1].listen).await;
            members.get_mut(&id).expect("the node should exist").peers.insert(1, proxy.port);
            proxies.insert(id, proxy);
        }
        let running = members.iter().map(|(id, member)| (*id, member.start())).collect();
        let controls: Vec<_> = members.values().map(|member| member.control).collect();
        let before = converged(&controls, 0).await;
        let leader = status(&before[0]).leader.expect("there should be a leader");
        // The proxied link runs from this peer to n1. Choose the peer so that one of the two is the
        // leader, because a link between followers carries no Raft messages.
        let proxied_peer = if leader == NodeId(2) { NodeId(2) } else { NodeId(3) };
        Self {
            _root: root,
            running,
            ports: members.values().flat_map(|member| [member.listen, member.control]).collect(),
            controls,
            leader,
            term: status(&before[0]).hard_state.current_term,
            leader_port: members[&leader.0].control,
            proxied_peer,
            proxy: proxies.remove(&proxied_peer.0).expect("the peer should have a proxy"),
        }
    }

    /// Sends all kinds of hostile traffic to the nodes concurrently.
    async fn attack(&self, recorded: &Arc<Vec<Vec<u8>>>) -> AttackStats {
        let started = Instant::now();
        let mut senders = JoinSet::new();
        let mut floods = JoinSet::new();
        let mut viewers = JoinSet::new();
        for (number, port) in (1..).zip(&self.ports) {
            let address = SocketAddr::from((Ipv4Addr::LOCALHOST, *port));
            senders.spawn(send_malformed_input(address, Arc::clone(recorded), number));
            floods.spawn(flood(address, CONNECTIONS.div_ceil(self.ports.len()), Arc::clone(recorded)));
        }
        for control in &self.controls {
            viewers.spawn(assert_viewer_is_restricted(*control));
        }
        // Meanwhile, flip a bit in three successive peer connections to n1.
        for number in 1..=3 {
            self.proxy.alter.store(true, Relaxed);
            eventually_async!(self.proxy.altered.load(Relaxed) >= number, "{} sent nothing to n1", self.proxied_peer);
            sleep(Duration::from_secs(1)).await;
        }
        let connected = floods.join_all().await.into_iter().sum();
        let flood_time = started.elapsed();
        let malformed_inputs = senders.join_all().await.into_iter().sum();
        viewers.join_all().await;
        AttackStats { connected, flood_time, malformed_inputs, total_time: started.elapsed() }
    }

    /// Asserts that there was no election, and that the nodes applied exactly the acknowledged
    /// writes.
    async fn assert_unaffected(&mut self, writes: &Writes) {
        for (id, process) in &mut self.running {
            assert!(!process.has_exited(), "n{id} has ended");
        }
        let first = writes.acknowledged.first_key_value();
        let last = writes.acknowledged.last_key_value();
        let first = *first.expect("a write should be acknowledged").0;
        let last = *last.expect("a write should be acknowledged").0;
        assert_eq!(last - first + 1, writes.acknowledged.len() as u64, "the log has unexpected entries");
        let mut state = KvStore::default();
        for (index, command) in &writes.acknowledged {
            state.apply(command, at(*index));
        }
        for node_state in converged(&self.controls, last).await {
            let id = node_state.id;
            let status = status(&node_state);
            let leadership = (status.leader, status.hard_state.current_term);
            assert_eq!(leadership, (Some(self.leader), self.term), "there was an election");
            assert_eq!(status.applied.0, last, "unexpected entries were applied");
            assert_eq!(status.digest.0, state.digest(), "the state is not what was acknowledged");
            let traffic = node_state
                .own
                .as_ref()
                .and_then(|own| own.traffic.as_ref())
                .expect("the node should report its traffic");
            assert!(
                traffic.malformed >= 20 && traffic.rejected >= 100,
                "{id} saw too little hostile traffic: {traffic:?}"
            );
            let has_traffic = |peer: &PeerTraffic| peer.bytes.is_some_and(|(received, sent)| received > 0 && sent > 0);
            assert!(traffic.peers.len() == 2 && traffic.peers.iter().all(has_traffic), "{id}: {traffic:?}");
        }
    }

    /// Returns each node's resident memory in KiB and its number of open files.
    fn resource_usage(&self) -> BTreeMap<u64, (u64, usize)> {
        self.running.iter().map(|(id, process)| (*id, (process.resident_kib(), process.open_files()))).collect()
    }

    /// Asserts that no node has leaked memory or file descriptors since `before`. Returns the
    /// growth of each node's resident memory, in KiB.
    async fn assert_no_leaks(&self, before: &BTreeMap<u64, (u64, usize)>) -> Vec<u64> {
        let mut grown = Vec::new();
        for (id, process) in &self.running {
            let (resident, files) = before[id];
            let growth = process.resident_kib().saturating_sub(resident);
            assert!(growth < GROWTH_KIB_MAX, "n{id} has grown by {growth} KiB");
            grown.push(growth);
            eventually_async!(process.open_files() <= files + 8, "n{id} keeps {} files open", process.open_files());
        }
        grown
    }
}

/// Statistics about the hostile traffic that was sent.
struct AttackStats {
    connected: usize,
    flood_time: Duration,
    malformed_inputs: u64,
    total_time: Duration,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a high limit of open files"]
async fn hostile_traffic_causes_no_election_write_or_leak() {
    if !require(&[Need::OpenFiles(2_048)]) {
        return;
    }
    let file_limit = raft_tui::util::process::raise_open_file_limit();
    let mut cluster = Cluster::start().await;
    let client_proxy = Proxy::start(cluster.leader_port).await;
    let writes = Arc::<Mutex<Writes>>::default();
    let stop = Arc::<AtomicBool>::default();
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        // Record the first writer's traffic, so that it can be replayed.
        let port = if writer == 0 { client_proxy.port } else { cluster.leader_port };
        let console = log_in(port, Access::Operator, 2).await.expect("the login should succeed");
        writers.spawn(write(console, writer, Arc::clone(&writes), Arc::clone(&stop)));
    }
    let count = || writes.lock().expect("the mutex should not be poisoned").acknowledged.len();
    let started = Instant::now();
    while count() < 100 || cluster.proxy.longest().len() < 2 * HANDSHAKE_BYTES {
        assert!(started.elapsed() < TIMEOUT && writers.try_join_next().is_none(), "the writers made no progress");
        sleep(Duration::from_millis(20)).await;
    }
    let resource_usage = cluster.resource_usage();
    let count_before = count();
    let recorded = Arc::new(vec![cluster.proxy.longest(), client_proxy.longest()]);
    let AttackStats { connected, flood_time, malformed_inputs, total_time } = cluster.attack(&recorded).await;
    stop.store(true, Relaxed);
    // A writer panics if one of its writes is not acknowledged.
    writers.join_all().await;
    let during = count() - count_before;
    assert!(connected >= CONNECTIONS * 9 / 10, "only {connected} connections succeeded");
    assert!(malformed_inputs >= 200, "only {malformed_inputs} malformed inputs");
    assert!(during >= 100, "{during} writes in {total_time:?}");
    let writes = std::mem::take(&mut *writes.lock().expect("the mutex should not be poisoned"));
    cluster.assert_unaffected(&writes).await;

    // A replayed peer handshake raises an alarm, which lasts until the real peer reconnects.
    send_until_closed(SocketAddr::from((Ipv4Addr::LOCALHOST, cluster.ports[0])), &recorded[0]).await;
    let expected = format!("replayed an old handshake of {}", cluster.proxied_peer);
    eventually_async!(
        fetch_state(cluster.controls[0]).await.alarms.iter().any(|alarm| alarm.text.contains(&expected)),
        "no alarm reports the replay"
    );
    let grown = cluster.assert_no_leaks(&resource_usage).await;
    let _ = writeln!(
        std::io::stderr(),
        "hostile: {connected} connections in {flood_time:?} ({file_limit} files), {malformed_inputs} malformed inputs in {total_time:?}, {during} writes \
         meanwhile, longest gap {:?}, grown by {grown:?} KiB, {} leads {} throughout",
        writes.longest_gap,
        cluster.leader,
        cluster.term
    );
}

/// Attempts a peer handshake that must fail, and returns the error.
async fn refused_handshake(port: u16, hello: PeerHello) -> HandshakeError {
    let wire = Tcp.dial(&format!("127.0.0.1:{port}")).await.expect("the connection should succeed");
    let result = timeout(TIMEOUT, handshake_as(wire, hello)).await.expect("the node should reply");
    result.err().expect("the handshake should fail")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn impostor_peer_is_refused_with_alarm_despite_correct_cluster_id() {
    let root = tempfile::tempdir().expect("the temp dir should be created");
    let members = three_members(root.path(), &PACE);
    let mut running: BTreeMap<u64, NodeProcess> = members.iter().map(|(id, member)| (*id, member.start())).collect();
    let controls: Vec<_> = members.values().map(|member| member.control).collect();
    let knows_all_peers = async |control: u16| {
        let node_state = state_with_leader(control).await;
        node_state.members.iter().all(|member| member.control_address.is_some())
    };
    // A node trusts the first store ID that it sees for each peer. Wait until all nodes have
    // connected, so that the forged ID below is not the first.
    for control in &controls {
        eventually_async!(knows_all_peers(*control).await, "the nodes have not all connected");
    }
    let before = state_with_leader(controls[0]).await;
    let port = members[&1].listen;
    let base = PeerHello { cluster: 0x0a, store: 0xBAD, ..hello(NodeId(3), NodeId(1)) };
    for _ in 0..20 {
        let refused = |refusal: PeerRefusal| format!("{:?}", HandshakeError::RefusedThere(refusal));
        let wrong_cluster = refused_handshake(port, PeerHello { cluster: 0x0b, ..base.clone() }).await;
        assert!(matches!(wrong_cluster, HandshakeError::OtherCluster(theirs) if theirs.cluster == 0x0a));
        let other = refused_handshake(port, PeerHello { epoch: Epoch(u64::MAX), ..base.clone() }).await;
        assert_eq!(format!("{other:?}"), refused(PeerRefusal::Store));
        let ninth = refused_handshake(port, PeerHello { from: NodeId(9), ..base.clone() }).await;
        assert_eq!(format!("{ninth:?}"), refused(PeerRefusal::NotAMember));
        let itself = refused_handshake(port, PeerHello { from: NodeId(1), ..base.clone() }).await;
        assert_eq!(format!("{itself:?}"), refused(PeerRefusal::NotAMember));
        let wrong_target = refused_handshake(port, PeerHello { to: NodeId(2), ..base.clone() }).await;
        assert_eq!(format!("{wrong_target:?}"), refused(PeerRefusal::WrongNode { here: NodeId(1) }));
        let future = refused_handshake(port, PeerHello { versions: (98, 99), ..base.clone() }).await;
        assert!(matches!(future, HandshakeError::RefusedThere(PeerRefusal::Version { .. })), "{future:?}");
    }
    for number in 100..150 {
        refused_handshake(port, PeerHello { from: NodeId(number), ..base.clone() }).await;
    }
    // A hostile peer could raise unlimited alarms by claiming many node IDs. A node therefore keeps
    // at most four alarms for unknown IDs, plus four for each real peer. With two peers, that makes
    // 12.
    assert!(state_with_leader(controls[0]).await.alarms.len() <= 12);
    refused_handshake(port, PeerHello { from: NodeId(9), ..base.clone() }).await;
    refused_handshake(port, PeerHello { from: NodeId(1), ..base.clone() }).await;
    let after = state_with_leader(controls[0]).await;
    assert_eq!(
        (status(&after).leader, status(&after).hard_state.current_term),
        (status(&before).leader, status(&before).hard_state.current_term)
    );
    for expected in ["n9 at 127.0.0.1:", "claims to be n1, which is this node", "n3 at 127.0.0.1:"] {
        // The node raises the alarm after it has refused the handshake, so poll until the alarm
        // appears.
        eventually_async!(
            state_with_leader(controls[0]).await.alarms.iter().any(|alarm| alarm.text.contains(expected)),
            "no alarm contains `{expected}`"
        );
    }
    assert!(running.values_mut().all(|process| !process.has_exited()));
    // The real n3 is still accepted, so n1 and n3 can commit a write without n2.
    running.remove(&2);
    let left = [controls[0], controls[2]];
    tokio::task::spawn_blocking(move || submit(&left, "k", "v")).await.expect("the write should succeed");
}

/// Connects without a token, and returns the node's state once it knows a leader.
async fn state_with_leader(port: u16) -> NodeState {
    retry_async(async || {
        if let Ok(wire) = Tcp.dial(&format!("127.0.0.1:{port}")).await
            && let Ok(mut console) = Console::connect(wire, Greeting::new(Access::Viewer, None)).await
        {
            console.send(&FromConsole::Follow(SubscriptionLevel::States { interval_ms: 50 })).await;
            let node_state = console.next_state().await;
            if node_state.status().is_some_and(|status| status.leader.is_some()) {
                return Ok(node_state);
            }
        }
        Err(format!("no leader is known at {port}"))
    })
    .await
}
