//! A TCP network that bypasses the operating system for connections within this process. If the
//! listener and the dialer use the same `ShortcutNet`, they are connected by an in-memory pipe.
//!
//! The pipe carries the same bytes as a TCP connection would, so it bypasses no access checks.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Mutex;

use tokio::sync::mpsc;

use super::net::{BoxFuture, Listener, Net, Tcp, Wire};
use crate::util::sync::lock;

const BUFFER_BYTES: usize = 256 << 10;
const BACKLOG: usize = 16;

#[derive(Default)]
pub(crate) struct ShortcutNet {
    listeners: Mutex<BTreeMap<String, mpsc::Sender<Wire>>>,
}

impl ShortcutNet {
    /// Registers `name` as an alias of the local listener at `address`.
    pub(crate) fn alias(&self, name: String, address: SocketAddr) {
        let mut listeners = lock(&self.listeners);
        if let Some(listener) = listeners.get(&address.to_string()).cloned() {
            listeners.insert(name, listener);
        }
    }
}

impl Net for ShortcutNet {
    fn look_up<'a>(&'a self, address: &'a str) -> BoxFuture<'a, ()> {
        Tcp.look_up(address)
    }

    fn dial<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Wire>> {
        let Some(listener) = lock(&self.listeners).get(address).cloned() else { return Tcp.dial(address) };
        Box::pin(async move {
            let (ours, theirs) = tokio::io::duplex(BUFFER_BYTES);
            listener.send(Box::new(theirs)).await.map_err(|_| io::ErrorKind::ConnectionRefused)?;
            Ok(Box::new(ours) as Wire)
        })
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let tcp = Tcp.listen(address).await?;
            let (sender, local) = mpsc::channel(BACKLOG);
            lock(&self.listeners).insert(tcp.address().to_string(), sender);
            Ok(Box::new(ShortcutListener { tcp, local }) as Box<dyn Listener>)
        })
    }
}

struct ShortcutListener {
    tcp: Box<dyn Listener>,
    local: mpsc::Receiver<Wire>,
}

impl Listener for ShortcutListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Wire, SocketAddr)>> {
        Box::pin(async move {
            tokio::select! {
                accepted = self.tcp.accept() => accepted,
                Some(wire) = self.local.recv() => Ok((wire, (Ipv4Addr::LOCALHOST, 0).into())),
            }
        })
    }

    fn address(&self) -> SocketAddr {
        self.tcp.address()
    }
}
