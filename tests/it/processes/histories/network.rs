//! A network in memory and in virtual time, on which messages are late and hosts can be paused.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_tui::raft::rng::Rng;
use raft_tui::transport::net::{BoxFuture, Listener, Net, Wire};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf};
use tokio::sync::{mpsc, watch};

const BUFFER_BYTES: usize = 16 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Power {
    On,
    /// Connections are accepted, but nothing moves on them.
    Paused,
    Off,
}

#[derive(Clone)]
struct Port {
    accepted: mpsc::UnboundedSender<Wire>,
    power: watch::Receiver<Power>,
}

/// One process's access to the network.
#[derive(Clone)]
pub struct Plug {
    ports: Arc<Mutex<BTreeMap<String, Port>>>,
    rng: Arc<Mutex<Rng>>,
    /// The longest delay on the connections that this process makes.
    delay_max: Duration,
    pub power: watch::Sender<Power>,
}

impl Plug {
    /// Creates a network, and returns a plug whose connections have no delay.
    pub fn new(seed: u64) -> Self {
        let rng = Arc::new(Mutex::new(Rng::new(seed)));
        Self { ports: Arc::default(), rng, delay_max: Duration::ZERO, power: watch::Sender::new(Power::On) }
    }

    /// Returns a plug for another process on the same network.
    pub fn another(&self, delay_max: Duration) -> Self {
        Self { delay_max, power: watch::Sender::new(Power::On), ..self.clone() }
    }

    pub fn random(&self) -> u64 {
        self.rng.lock().expect("no holder should panic").next_u64()
    }

    /// Carries one direction of a connection, until it is closed or one of its `ends` is off.
    async fn carry(
        self,
        mut from: ReadHalf<DuplexStream>,
        mut to: WriteHalf<DuplexStream>,
        mut ends: [watch::Receiver<Power>; 2],
    ) {
        let [mut one, mut other] = ends.clone();
        let copy = async {
            let mut buffer = vec![0; BUFFER_BYTES];
            while let Ok(length @ 1..) = from.read(&mut buffer).await {
                if !self.delay_max.is_zero() {
                    tokio::time::sleep(self.delay_max * (self.random() % 100) as u32 / 100).await;
                }
                for end in &mut ends {
                    drop(end.wait_for(|power| *power == Power::On).await);
                }
                if to.write_all(&buffer[..length]).await.is_err() {
                    break;
                }
            }
        };
        tokio::select! {
            biased;
            () = is_switched_off(&mut one) => {}
            () = is_switched_off(&mut other) => {}
            () = copy => {}
        }
        drop(to.shutdown().await);
    }
}

async fn is_switched_off(power: &mut watch::Receiver<Power>) {
    drop(power.wait_for(|power| *power == Power::Off).await);
}

impl Net for Plug {
    fn dial<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Wire>> {
        Box::pin(async move {
            let port = self.ports.lock().expect("no holder should panic").get(address).cloned();
            let port = port.ok_or(io::ErrorKind::ConnectionRefused)?;
            let (ours, near) = tokio::io::duplex(BUFFER_BYTES);
            let (theirs, far) = tokio::io::duplex(BUFFER_BYTES);
            if *port.power.borrow() == Power::Off || port.accepted.send(Box::new(theirs)).is_err() {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }

            let (from_near, to_near) = tokio::io::split(near);
            let (from_far, to_far) = tokio::io::split(far);
            let ends = [self.power.subscribe(), port.power];
            tokio::spawn(self.clone().carry(from_near, to_far, ends.clone()));
            tokio::spawn(self.clone().carry(from_far, to_near, ends));
            Ok(Box::new(ours) as Wire)
        })
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let (accepted, waiting) = mpsc::unbounded_channel();
            let port = Port { accepted, power: self.power.subscribe() };
            self.ports.lock().expect("no holder should panic").insert(address.to_owned(), port);
            let address = address.parse().map_err(io::Error::other)?;
            Ok(Box::new(Socket { address, waiting }) as Box<dyn Listener>)
        })
    }
}

struct Socket {
    address: SocketAddr,
    waiting: mpsc::UnboundedReceiver<Wire>,
}

impl Listener for Socket {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Wire, SocketAddr)>> {
        Box::pin(async move {
            let wire = self.waiting.recv().await.ok_or(io::ErrorKind::NotConnected)?;
            Ok((wire, SocketAddr::new(self.address.ip(), 0)))
        })
    }

    fn address(&self) -> SocketAddr {
        self.address
    }
}
