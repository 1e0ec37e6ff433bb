//! A connection to the leader of the probe, a reference system that replicates without Raft. Many
//! clients share the connection.
//!
//! Pending writes are batched into one frame and acknowledged in order. They all fail if the
//! connection fails. There are no timeouts or retries.

use anyhow::Context as _;
use bytes::Bytes;
use tokio::net::TcpStream;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;

use super::wire::{self, Incoming, Outgoing};

const CLOSED: &str = "the connection to the probe is closed";

type Done = oneshot::Sender<()>;

/// A client of the probe cluster. Clones share one connection.
#[derive(Clone)]
pub(crate) struct ProbeClient(UnboundedSender<(Bytes, Done)>);

impl ProbeClient {
    pub(crate) async fn connect(address: &str) -> anyhow::Result<Self> {
        let (incoming, outgoing) = wire::split(TcpStream::connect(address).await?)?;
        let (writes, waiting) = unbounded_channel();
        let (sent, in_flight) = unbounded_channel();
        tokio::spawn(send(waiting, outgoing, sent));
        tokio::spawn(receive(incoming, in_flight));
        Ok(Self(writes))
    }

    /// Returns when a majority has synced the command.
    pub(crate) async fn write(&self, command: impl Into<Bytes>) -> anyhow::Result<()> {
        let (done, acknowledged) = oneshot::channel();
        self.0.send((command.into(), done)).context(CLOSED)?;
        acknowledged.await.context(CLOSED)
    }
}

async fn send(
    mut waiting: UnboundedReceiver<(Bytes, Done)>,
    outgoing: Outgoing,
    sent: UnboundedSender<Done>,
) -> anyhow::Result<()> {
    while let Some(first) = waiting.recv().await {
        // Yield so that clients that were acknowledged together can join the same frame.
        tokio::task::yield_now().await;
        let mut commands = Vec::new();
        for (command, done) in std::iter::successors(Some(first), |_| waiting.try_recv().ok()) {
            commands.push(command);
            sent.send(done)?;
        }
        outgoing.send(wire::frame(&commands)?)?;
    }
    Ok(())
}

async fn receive(mut incoming: Incoming, mut in_flight: UnboundedReceiver<Done>) -> anyhow::Result<()> {
    let mut told = 0;
    loop {
        let done: u64 = incoming.next().await?;
        for _ in told..done {
            // The client may have given up.
            let _ = in_flight.try_recv()?.send(());
        }
        told = done;
    }
}
