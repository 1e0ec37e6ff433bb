//! Byte streams between machines, so that TCP, TLS and a simulated network can replace each other.
//!
//! Both protocols (node to node, console to node) ask a [`Net`] to dial or to listen and get a [`Wire`].
//!
//! Kept true: nothing here depends on what is sent.
//! Not here: frames (`frame.rs`), certificates (`tls.rs`).

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::StreamExt as _;
pub use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};

use super::resolve::resolve;

/// How long one address of a host is tried alone before the next is tried too (RFC 8305).
const ATTEMPT_DELAY: Duration = Duration::from_millis(200);

/// A byte stream in both directions.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A connection of any [`Net`], encrypted or not.
pub type Wire = Box<dyn Stream>;

/// A network on which one can dial and listen.
pub trait Net: Send + Sync + 'static {
    /// Connects to `host:port`.
    fn dial<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Wire>>;

    /// Looks up the host of `host:port`, so that a slow resolver does not count against the timeout of
    /// a following [`Self::dial`]. That call reports a failed lookup.
    fn look_up<'a>(&'a self, _address: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }

    /// Listens on `host:port`; port 0 takes any free one.
    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>>;
}

/// A port that others can dial.
pub trait Listener: Send {
    /// The next connection, and the address that it comes from.
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Wire, SocketAddr)>>;

    /// The address it listens on.
    fn address(&self) -> SocketAddr;
}

/// TCP of the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tcp;

impl Net for Tcp {
    fn look_up<'a>(&'a self, address: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(async move { drop(resolve(address).await) })
    }

    fn dial<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Wire>> {
        Box::pin(async move { Ok(Box::new(without_delay(connect_any(resolve(address).await?).await?)?) as Wire) })
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let listener = TcpListener::bind(address).await?;
            let address = listener.local_addr()?;
            Ok(Box::new(Bound { listener, address }) as Box<dyn Listener>)
        })
    }
}

/// Connects to the first address that accepts. One that drops packets only delays the next.
pub async fn connect_any(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let (mut waiting, mut attempts) = (addresses.into_iter(), FuturesUnordered::new());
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

/// Small messages leave at once: what is queued is written together anyway.
fn without_delay(stream: TcpStream) -> io::Result<TcpStream> {
    stream.set_nodelay(true)?;
    Ok(stream)
}

struct Bound {
    listener: TcpListener,
    address: SocketAddr,
}

impl Listener for Bound {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Wire, SocketAddr)>> {
        Box::pin(async move {
            let (stream, from) = self.listener.accept().await?;
            Ok((Box::new(without_delay(stream)?) as Wire, from))
        })
    }

    fn address(&self) -> SocketAddr {
        self.address
    }
}

/// What to choose instead of an address that cannot be listened on.
#[must_use]
pub fn instead_of(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => "choose a free port",
        io::ErrorKind::PermissionDenied => "choose port 1024 or higher",
        _ => "choose an address of this machine",
    }
}
