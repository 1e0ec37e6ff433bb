//! A network of one link with a limited rate, in virtual time. All its connections share that rate.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf, duplex, split};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until};

use crate::transport::net::{BoxFuture, Listener, Net, Wire};
use crate::util::sync::lock;

const PACKET_BYTES: usize = 1_448;
/// How late a timer can fire. A sender that is no later than this has kept the link busy.
const TIMER_SLACK: Duration = Duration::from_millis(2);

pub(crate) struct SlowLink {
    pub(crate) up: Arc<Direction>,
    pub(crate) down: Arc<Direction>,
    pub(crate) dials: AtomicUsize,
    listener: Mutex<Option<mpsc::UnboundedSender<Wire>>>,
    carriers: Mutex<Vec<AbortHandle>>,
}

pub(crate) struct Direction {
    bits_per_second: u32,
    /// A sender can write this much at once, and then nothing until all of it has crossed the link.
    buffer_bytes: usize,
    free_at: Mutex<Instant>,
    is_frozen: AtomicBool,
    pub(crate) carried_bytes: AtomicUsize,
}

impl SlowLink {
    pub(crate) fn new(bits_per_second: u32, buffer_bytes: usize) -> Arc<Self> {
        let direction = || {
            Arc::new(Direction {
                bits_per_second,
                buffer_bytes,
                free_at: Mutex::new(Instant::now()),
                is_frozen: AtomicBool::new(false),
                carried_bytes: AtomicUsize::new(0),
            })
        };
        Arc::new(Self {
            up: direction(),
            down: direction(),
            dials: AtomicUsize::new(0),
            listener: Mutex::default(),
            carriers: Mutex::default(),
        })
    }

    /// Closes all connections.
    pub(crate) fn reset(&self) {
        for carrier in lock(&self.carriers).drain(..) {
            carrier.abort();
        }
    }
}

impl Direction {
    pub(crate) fn time_for(&self, bytes: usize) -> Duration {
        Duration::from_secs(8 * bytes as u64) / self.bits_per_second
    }

    /// Delivers nothing from now on, without closing anything.
    pub(crate) fn freeze(&self) {
        self.is_frozen.store(true, Ordering::Relaxed);
    }

    async fn carry(self: Arc<Self>, mut from: ReadHalf<DuplexStream>, mut to: WriteHalf<DuplexStream>) {
        let mut buffer = vec![0; self.buffer_bytes];
        while let Ok(count @ 1..) = from.read(&mut buffer).await {
            for packet in buffer[..count].chunks(PACKET_BYTES) {
                sleep_until(self.reserve(packet.len())).await;
                if self.is_frozen.load(Ordering::Relaxed) {
                    std::future::pending::<()>().await;
                }
                self.carried_bytes.fetch_add(packet.len(), Ordering::Relaxed);
                if to.write_all(packet).await.is_err() {
                    return;
                }
            }
        }
        let _ = to.shutdown().await;
    }

    /// Queues a packet, and returns when it arrives.
    fn reserve(&self, bytes: usize) -> Instant {
        let mut free_at = lock(&self.free_at);
        if free_at.elapsed() > TIMER_SLACK {
            *free_at = Instant::now();
        }
        *free_at += self.time_for(bytes);
        *free_at
    }
}

impl Net for SlowLink {
    fn dial<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Wire>> {
        self.dials.fetch_add(1, Ordering::Relaxed);
        let (client, near) = duplex(self.up.buffer_bytes);
        let (server, far) = duplex(self.down.buffer_bytes);
        let (from_client, to_client) = split(near);
        let (from_server, to_server) = split(far);
        lock(&self.carriers).extend([
            tokio::spawn(Arc::clone(&self.up).carry(from_client, to_server)).abort_handle(),
            tokio::spawn(Arc::clone(&self.down).carry(from_server, to_client)).abort_handle(),
        ]);
        let listener = lock(&self.listener);
        listener.as_ref().expect("a server should listen").send(Box::new(server)).expect("the server should run");
        Box::pin(async { Ok(Box::new(client) as Wire) })
    }

    fn listen<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        let (sender, receiver) = mpsc::unbounded_channel();
        *lock(&self.listener) = Some(sender);
        Box::pin(async { Ok(Box::new(Incoming(receiver)) as Box<dyn Listener>) })
    }
}

struct Incoming(mpsc::UnboundedReceiver<Wire>);

impl Listener for Incoming {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Wire, SocketAddr)>> {
        Box::pin(async {
            match self.0.recv().await {
                Some(wire) => Ok((wire, self.address())),
                None => std::future::pending().await,
            }
        })
    }

    fn address(&self) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], 7_103))
    }
}
