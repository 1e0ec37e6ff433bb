//! An abstraction of byte streams, so that TCP, TLS and a simulated network are interchangeable.
//!
//! Both the peer protocol and the control protocol dial and listen through a [`Net`], which returns
//! each connection as a [`Wire`].

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::StreamExt as _;
pub use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use super::resolve::resolve;
use crate::model::{Message, Setting, message};

/// If a host has several addresses, how long to wait for one before also trying the next (RFC
/// 8305).
const ATTEMPT_DELAY: Duration = Duration::from_millis(200);

/// How long [`bind`] waits for a port that is in use.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// The connections that may wait to be accepted. The usual 128 are too few when all clients return
/// at once, and one that does not fit loses a second.
const BACKLOG: u32 = 4_096;

/// A byte stream in both directions.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A connection of any [`Net`], encrypted or not.
pub type Wire = Box<dyn Stream>;

/// The interval between a console's attempts to connect to a member that is down. It leaves time
/// to see the member's return within two seconds.
pub(crate) const RECONNECT_INTERVAL: Duration = Duration::from_millis(1_500);

/// A network that supports outgoing and incoming connections.
pub trait Net: Send + Sync + 'static {
    /// Connects to `host:port`.
    fn dial<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Wire>>;

    /// Resolves the host of `host:port` in advance, so that slow DNS does not use up the timeout of
    /// the next [`Self::dial`]. A failed lookup is reported by `dial`.
    fn look_up<'a>(&'a self, _address: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }

    /// Returns how often a console should repeat a [`Self::dial`] that keeps failing.
    fn redial_interval(&self) -> Duration {
        RECONNECT_INTERVAL
    }

    /// Listens on `host:port`; port 0 takes any free one.
    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>>;
}

/// A bound port that accepts connections.
pub trait Listener: Send {
    /// Waits for the next connection, and returns it with its remote address.
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Wire, SocketAddr)>>;

    /// Returns the local address of the listener.
    fn address(&self) -> SocketAddr;
}

/// The operating system's TCP stack.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tcp;

impl Net for Tcp {
    fn look_up<'a>(&'a self, address: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(async move { drop(resolve(address).await) })
    }

    fn dial<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Wire>> {
        Box::pin(async move { Ok(Box::new(with_nodelay(connect_any(resolve(address).await?).await?)?) as Wire) })
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let listener = bind(address).await?;
            let address = listener.local_addr()?;
            Ok(Box::new(BoundListener { listener, address }) as Box<dyn Listener>)
        })
    }
}

/// Binds a port, and waits briefly if it is in use. A server that has just stopped or failed to start
/// keeps its ports until the runtime drops its tasks, and a child process keeps them until its `exec`.
async fn bind(address: &str) -> io::Result<TcpListener> {
    let started = tokio::time::Instant::now();
    loop {
        match listen_on_any(address).await {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && started.elapsed() < RELEASE_TIMEOUT => {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            result => return result,
        }
    }
}

/// Listens on the first address of `host:port` that can be bound.
async fn listen_on_any(address: &str) -> io::Result<TcpListener> {
    let mut last_error = io::ErrorKind::AddrNotAvailable.into();
    for address in tokio::net::lookup_host(address).await? {
        match listen_on(address) {
            Ok(listener) => return Ok(listener),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

fn listen_on(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Connects to the first address that accepts the connection. An unresponsive address delays the
/// next attempt only briefly.
pub(crate) async fn connect_any(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let mut waiting = addresses.into_iter();
    let mut attempts = FuturesUnordered::new();
    let mut last_error = io::ErrorKind::AddrNotAvailable.into();
    loop {
        attempts.extend(waiting.next().map(TcpStream::connect));
        tokio::select! {
            attempt = attempts.next() => match attempt {
                Some(Ok(stream)) => return Ok(stream),
                Some(Err(error)) => last_error = error,
                None => return Err(last_error),
            },
            () = tokio::time::sleep(ATTEMPT_DELAY), if waiting.len() > 0 => {}
        }
    }
}

/// Disables Nagle's algorithm, because callers already batch their writes.
fn with_nodelay(stream: TcpStream) -> io::Result<TcpStream> {
    stream.set_nodelay(true)?;
    Ok(stream)
}

struct BoundListener {
    listener: TcpListener,
    address: SocketAddr,
}

impl Listener for BoundListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Wire, SocketAddr)>> {
        Box::pin(async move {
            let (stream, from) = self.listener.accept().await?;
            Ok((Box::new(with_nodelay(stream)?) as Wire, from))
        })
    }

    fn address(&self) -> SocketAddr {
        self.address
    }
}

/// Says why the address in a setting could not be bound, and how to fix it.
pub(crate) fn cannot_listen(address: &str, error: &io::Error, setting: Setting) -> Message {
    let advice = match error.kind() {
        io::ErrorKind::AddrInUse => "choose a free port",
        io::ErrorKind::PermissionDenied => "choose port 1024 or higher",
        _ => "choose an address of this machine",
    };
    message!["listening on {address}: {error}; {advice} with ", setting]
}
