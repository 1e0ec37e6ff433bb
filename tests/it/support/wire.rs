//! Test helpers for the peer transport: endpoints with no node behind them, and manual handshakes.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use raft_tui::raft::{Envelope, Epoch, Incarnation, LogPosition, Message, NodeId, Term};
use raft_tui::transport::Link;
use raft_tui::transport::clock::ClusterClock;
use raft_tui::transport::faults::Rules;
use raft_tui::transport::frame::{FrameReader, FrameWriter, frames};
use raft_tui::transport::net::{BoxFuture, Listener, Net, Tcp, Wire};
use raft_tui::transport::tcp::handshake::{
    HELLO_BYTES_MAX, HandshakeError, MAGIC, Negotiated, PeerHello, VERSIONS, connect,
};
use raft_tui::transport::tcp::{FRAME_BYTES_MAX, KnownPeer, KnownPeerError, KnownPeers, Peers, TcpSpec, open};

use super::wait::until_async;

pub const N1: NodeId = NodeId(1);
pub const N2: NodeId = NodeId(2);
pub const N3: NodeId = NodeId(3);
pub const CLUSTER: u128 = 77;

/// Returns the default store id of a node in tests.
pub fn store(node: NodeId) -> u128 {
    u128::from(node.0) * 1_000
}

/// A loopback TCP network that resolves names such as `n1` to the node's current address.
#[derive(Clone, Default)]
pub struct AddressBook {
    addresses: Arc<Mutex<BTreeMap<String, SocketAddr>>>,
}

impl AddressBook {
    pub fn put(&self, name: &str, socket_address: SocketAddr) {
        self.addresses.lock().unwrap().insert(name.to_owned(), socket_address);
    }

    pub fn find(&self, name: &str) -> Option<SocketAddr> {
        self.addresses.lock().unwrap().get(name).copied()
    }
}

impl Net for AddressBook {
    fn dial<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Wire>> {
        Box::pin(async move {
            let socket_address = self.find(address).ok_or(io::ErrorKind::ConnectionRefused)?;
            Tcp.dial(&socket_address.to_string()).await
        })
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Tcp.listen(address)
    }
}

/// An in-memory record of known peers.
#[derive(Debug, Default)]
pub struct MemoryPeers {
    peers: Mutex<BTreeMap<NodeId, KnownPeer>>,
    files: Mutex<BTreeMap<String, Option<String>>>,
}

impl KnownPeers for MemoryPeers {
    fn remember(&self, peer: &KnownPeer) -> Result<(), KnownPeerError> {
        let mut peers = self.peers.lock().unwrap();
        match peers.get(&peer.node) {
            Some(KnownPeer { store, .. }) if *store != peer.store => {
                Err(KnownPeerError::OtherStore { remembered: *store })
            }
            _ => {
                peers.insert(peer.node, peer.clone());
                Ok(())
            }
        }
    }

    fn list(&self) -> Vec<KnownPeer> {
        self.peers.lock().unwrap().values().cloned().collect()
    }

    fn incarnations(&self) -> Vec<Incarnation> {
        Vec::new()
    }

    fn read_file(&self, name: &str) -> Option<String> {
        self.files.lock().unwrap().get(name)?.clone()
    }

    fn write_file(&self, name: &str, text: Option<&str>) -> Result<(), KnownPeerError> {
        self.files.lock().unwrap().insert(name.to_owned(), text.map(str::to_owned));
        Ok(())
    }
}

/// Returns the spec of one of three nodes in [`CLUSTER`], which are dialed as `n1`, `n2` and `n3`.
pub fn spec(net: impl Net, node: NodeId) -> TcpSpec {
    raft_tui::util::process::raise_open_file_limit();
    TcpSpec {
        net: Arc::new(net),
        clock: ClusterClock::on_tokio_time(1, 1),
        cluster: CLUSTER,
        node,
        listen: "127.0.0.1:0".to_owned(),
        peers: [N1, N2, N3].map(|id| (id, id.to_string())).into(),
        control: format!("0.0.0.0:{}", 7_000 + node.0),
        seed: 1,
        rules: Rules::new([N1, N2, N3], 0),
        tls: None,
        peer_records: Arc::new(MemoryPeers::default()),
        previous_addresses: BTreeMap::new(),
        seeds: Vec::new(),
        settings: Vec::new(),
        release: "0.1.0".to_owned(),
    }
}

/// A node's transport and link, driven by a test instead of a Raft node.
pub struct Endpoint {
    pub node: NodeId,
    pub epoch: Epoch,
    pub peers: Peers,
    pub link: Link,
    pub number: u64,
}

impl Endpoint {
    /// Opens a transport, registers its address in `book`, and attaches its first incarnation.
    pub async fn open(book: &AddressBook, spec: TcpSpec) -> Self {
        Self::start(book, spec, Epoch(1)).await
    }

    /// Like [`Self::open`], but attaches in the given epoch.
    pub async fn start(book: &AddressBook, spec: TcpSpec, epoch: Epoch) -> Self {
        let node = spec.node;
        let store = store(node);
        let peers = open(spec).await.expect("the transport should bind a free port");
        book.put(&node.to_string(), peers.address());
        let link = peers.attach(epoch, store);
        Self { node, epoch, peers, link, number: 0 }
    }

    /// Opens an endpoint with the default spec.
    pub async fn plain(book: &AddressBook, node: NodeId) -> Self {
        Self::open(book, spec(book.clone(), node)).await
    }

    /// Attaches a new incarnation with the given epoch and store id.
    pub fn reattach(&mut self, epoch: u64, store: u128) {
        self.epoch = Epoch(epoch);
        self.link = self.peers.attach(self.epoch, store);
    }

    /// Sends a numbered message to `to`, and returns its number. The message is lost if the queue
    /// is full.
    pub fn send_to(&mut self, to: NodeId) -> u64 {
        self.number += 1;
        let envelope = envelope(self.node, to, self.epoch, self.number);
        self.link.send(envelope);
        self.number
    }

    /// Drains and returns all received messages.
    pub fn take_received(&mut self) -> Vec<Envelope> {
        std::iter::from_fn(|| self.link.incoming.try_recv().ok()).collect()
    }

    pub fn is_connected(&self, to: NodeId) -> bool {
        self.peers.view().iter().any(|peer| peer.id == to && peer.connected)
    }

    pub fn has_alarm(&self, text: &str) -> bool {
        self.peers.alarms().iter().any(|alarm| alarm.contains(text))
    }
}

pub fn envelope(from: NodeId, to: NodeId, epoch: Epoch, number: u64) -> Envelope {
    let message = Message::RequestVote { last: LogPosition::ZERO };
    Envelope { from, to, epoch, number, term: Term(1), message }
}

/// Sends messages from one endpoint to another until one arrives.
pub async fn wait_for_delivery(from: &mut Endpoint, to: &mut Endpoint) {
    let node = to.node;
    until_async("a message arrives", || {
        from.send_to(node);
        to.take_received().iter().any(|envelope| envelope.from == from.node)
    })
    .await;
}

/// Returns a valid hello from `from` to `to`.
pub fn hello(from: NodeId, to: NodeId) -> PeerHello {
    PeerHello {
        magic: MAGIC,
        versions: VERSIONS,
        cluster: CLUSTER,
        from,
        to,
        store: store(from),
        epoch: Epoch(1),
        boot: 9,
        control: "127.0.0.1:7000".to_owned(),
        nonce: 0xAB,
        metadata: Bytes::new(),
    }
}

/// Performs the peer handshake as the connecting side. Returns the raw connection, on which a test
/// can send any frame.
pub async fn handshake_as(
    wire: Wire,
    hello: PeerHello,
) -> Result<(FrameReader, FrameWriter, Negotiated), HandshakeError> {
    let (mut reader, mut writer) = frames(wire, HELLO_BYTES_MAX);
    let negotiated = connect(&mut reader, &mut writer, hello, async |_| Ok(())).await?;
    reader.set_max_bytes(FRAME_BYTES_MAX);
    writer.set_max_bytes(FRAME_BYTES_MAX);
    reader.set_seed(negotiated.seed);
    writer.set_seed(negotiated.seed);
    Ok((reader, writer, negotiated))
}

/// Returns both ends of a loopback TCP connection.
pub async fn pair() -> (Wire, Wire) {
    let mut listener = Tcp.listen("127.0.0.1:0").await.unwrap();
    let address = listener.address().to_string();
    let (dialled, accepted) = tokio::join!(Tcp.dial(&address), listener.accept());
    (dialled.unwrap(), accepted.unwrap().0)
}
