//! A TCP relay that cuts and delays the links between unmodified servers, without root privileges.
//!
//! Each member advertises its relay port to its peers. A rule applies to the direction in which the
//! bytes flow, regardless of which end connected. A cut holds bytes back instead of dropping them,
//! and healing closes the affected connections, so no member sees a stream with a gap.

mod handle;
mod origin;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::model::LinkRule;
use crate::raft::NodeId;
use crate::raft::rng::Rng;
use crate::server::control::leases::Leases;
use crate::transport::faults::Rules;
use crate::util::mutants::mutant;
use crate::util::sync::lock;

/// The maximum number of chunks that are buffered in each direction of a connection.
const CHUNKS_MAX: usize = 256;
const CHUNK_BYTES: usize = 16 << 10;

/// How long a connection on a cut link stays open. Members keep dialing new connections, which
/// would otherwise pile up.
const HOLD_TIMEOUT: Duration = Duration::from_secs(10);

const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

pub(super) struct Relay {
    /// The session that owns all faults.
    session: u128,
    leases: Mutex<Leases>,
    base_rules: Rules,
    rules: watch::Sender<Rules>,
    jitter: Mutex<Rng>,
    processes: Mutex<BTreeMap<NodeId, u32>>,
}

impl Relay {
    pub(super) fn new(members: &[NodeId], session: u128, seed: u64) -> Arc<Self> {
        let base_rules = Rules::new(members.iter().copied(), 0);
        let leases = Leases::new(members.iter().copied());
        let rules = watch::Sender::new(base_rules.clone());
        let jitter = Mutex::new(Rng::new(seed));
        Arc::new(Self { session, leases: Mutex::new(leases), base_rules, rules, jitter, processes: Mutex::default() })
    }

    pub(super) fn set_process(&self, member: NodeId, process: u32) {
        lock(&self.processes).insert(member, process);
    }

    fn change<T>(&self, change: impl FnOnce(&mut Leases) -> T) -> T {
        let mut leases = lock(&self.leases);
        let result = change(&mut leases);
        mutant!("skip_link_fault", drop(self.rules.send_replace(leases.rules(&self.base_rules))));
        result
    }

    /// Forwards incoming connections to a member until the future is dropped.
    pub(super) async fn serve(self: Arc<Self>, listener: TcpListener, member: NodeId, address: SocketAddr) {
        let mut connections = JoinSet::new();
        loop {
            match listener.accept().await {
                Ok((dialer, _)) => drop(connections.spawn(Arc::clone(&self).connect(dialer, member, address))),
                Err(_) => sleep(ACCEPT_RETRY_DELAY).await,
            }
            while connections.try_join_next().is_some() {}
        }
    }

    /// Relays one connection. Any failure closes both sides, after which the member reconnects.
    async fn connect(self: Arc<Self>, mut dialer: TcpStream, to: NodeId, address: SocketAddr) -> Option<()> {
        // Connect to the target before the costly lookup of the dialing process. Peers dial a dead
        // member many times a second, and those attempts then fail cheaply.
        let mut target = TcpStream::connect(address).await.ok()?;
        let ports = (dialer.peer_addr().ok()?.port(), dialer.local_addr().ok()?.port());
        let members: BTreeMap<_, _> =
            lock(&self.processes).iter().map(|(member, process)| (*process, *member)).collect();
        let find = move || members.get(&origin::owner(members.keys().copied(), ports.0, ports.1)?).copied();
        let from = spawn_blocking(find).await.ok()??;
        dialer.set_nodelay(true).and_then(|()| target.set_nodelay(true)).ok()?;
        let (from_dialer, to_dialer) = dialer.split();
        let (from_target, to_target) = target.split();
        tokio::select! {
            end = self.forward(from_dialer, to_target, from, to) => end,
            end = self.forward(from_target, to_dialer, to, from) => end,
        }
    }

    async fn forward(&self, mut source: ReadHalf<'_>, mut sink: WriteHalf<'_>, from: NodeId, to: NodeId) -> Option<()> {
        let (sender, mut chunks) = mpsc::channel(CHUNKS_MAX);
        let read = async {
            let mut buffer = vec![0; CHUNK_BYTES];
            loop {
                // An empty chunk marks the end of the stream. Cuts and delays apply to it just as
                // they do to data.
                let length = source.read(&mut buffer).await.unwrap_or(0);
                sender.send((self.due(from, to), buffer[..length].to_vec())).await.ok()?;
                if length == 0 {
                    return std::future::pending().await;
                }
            }
        };
        let write = async {
            loop {
                let (due, chunk): (Option<Instant>, Vec<u8>) = chunks.recv().await?;
                if let Some(due) = due {
                    sleep_until(due).await;
                }
                if self.rules.borrow().is_cut(from, to) {
                    return timeout(HOLD_TIMEOUT, self.rules.subscribe().wait_for(|rules| !rules.is_cut(from, to)))
                        .await
                        .ok()
                        .map(drop);
                }
                sink.write_all(&chunk).await.ok().filter(|()| !chunk.is_empty())?;
            }
        };
        tokio::select! { end = read => end, end = write => end }
    }

    /// Returns the delivery time for bytes that are sent now, or `None` if the link has no delay.
    fn due(&self, from: NodeId, to: NodeId) -> Option<Instant> {
        self.rules.borrow().list().find_map(|(links, rule)| match rule {
            LinkRule::Delay { delay_us, jitter_us } if links.covers(from, to) => {
                Some(Instant::now() + Duration::from_micros(delay_us + lock(&self.jitter).below(jitter_us + 1)))
            }
            _ => None,
        })
    }
}
