//! Simulates unplugging a console's network cable. Connections stay open, but carry no data.

use std::io;
use std::sync::Arc;

use raft_tui::transport::net::{BoxFuture, Listener, Net, Tcp, Wire};
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::watch;

/// The buffer size of each connection, in bytes.
const BUFFER_BYTES: usize = 64 << 10;

/// A TCP network whose traffic can be suspended.
pub struct Cable {
    plugged: watch::Sender<bool>,
    /// An address that is always unreachable.
    blocked_address: Option<String>,
}

impl Cable {
    pub fn new() -> Arc<Self> {
        Arc::new(Self { plugged: watch::Sender::new(true), blocked_address: None })
    }

    /// Creates a network on which `address` is unreachable.
    pub fn without(address: String) -> Arc<Self> {
        Arc::new(Self { plugged: watch::Sender::new(true), blocked_address: Some(address) })
    }

    pub fn set_plugged(&self, plugged: bool) {
        self.plugged.send_replace(plugged);
    }
}

async fn forward(
    mut from: ReadHalf<impl tokio::io::AsyncRead>,
    mut to: WriteHalf<impl tokio::io::AsyncWrite>,
    mut plugged: watch::Receiver<bool>,
) {
    let mut buffer = vec![0; BUFFER_BYTES];
    while let Ok(count @ 1..) = from.read(&mut buffer).await {
        if plugged.wait_for(|plugged| *plugged).await.is_err() || to.write_all(&buffer[..count]).await.is_err() {
            return;
        }
    }
}

impl Net for Cable {
    fn dial<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Wire>> {
        Box::pin(async move {
            if self.blocked_address.as_deref() == Some(address) {
                return Err(io::ErrorKind::HostUnreachable.into());
            }
            let mut plugged = self.plugged.subscribe();
            // The wait cannot fail, because `self` holds the sender.
            let _ = plugged.wait_for(|plugged| *plugged).await;
            let (from_node, to_node) = tokio::io::split(Tcp.dial(address).await?);
            let (near, far) = tokio::io::duplex(BUFFER_BYTES);
            let (from_console, to_console) = tokio::io::split(far);
            tokio::spawn(forward(from_node, to_console, plugged.clone()));
            tokio::spawn(forward(from_console, to_node, plugged));
            Ok(Box::new(near) as Wire)
        })
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Tcp.listen(address)
    }
}
