//! The leader and the followers of the probe cluster.
//!
//! The leader syncs in parallel with its followers, and encodes each batch only once. A node exits
//! if its disk or a peer fails, so that a degraded cluster is never measured.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::JoinSet;

use super::LEADER;
use super::store::Store;
use super::wire::{self, Incoming, Outgoing};

const CONNECT_AGAIN: Duration = Duration::from_millis(10);

/// The tasks of a node. The node exits when any task finishes.
type Tasks = JoinSet<anyhow::Result<()>>;

/// What a node is started with.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ProbeNode {
    #[arg(long)]
    id: usize,
    /// Where each node listens: the leader for clients, the others for the leader
    #[arg(long, value_delimiter = ',')]
    addresses: Vec<SocketAddr>,
    #[arg(long)]
    data_dir: PathBuf,
}

/// An input to the leader's event loop.
enum Event {
    /// A batch of commands. `so_far` is the number of commands received on this connection,
    /// including this batch.
    Commands {
        commands: Vec<Bytes>,
        so_far: u64,
        client: Outgoing,
    },
    Synced {
        id: usize,
        index: u64,
    },
}

impl ProbeNode {
    /// Serves until the process is killed, or something fails.
    pub(crate) fn run(&self) -> anyhow::Result<()> {
        let address = self.addresses.get(self.id.wrapping_sub(1)).context("--addresses has none for this id")?;
        let store = Store::create(&self.data_dir, self.id)?;
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let listener = TcpListener::bind(address).await?;
            let mut tasks =
                if self.id == LEADER { self.lead(listener, store).await? } else { follow(listener, store).await? };
            tasks.join_next().await.context("nothing runs")??
        })
    }

    async fn lead(&self, listener: TcpListener, store: Store) -> anyhow::Result<Tasks> {
        let mut tasks = Tasks::new();
        let (events, heard) = unbounded_channel();
        let mut followers = Vec::new();
        for (id, address) in (1..).zip(&self.addresses).filter(|(id, _)| *id != LEADER) {
            let (mut incoming, outgoing) = wire::split(connect(*address).await)?;
            followers.push(outgoing);
            let events = events.clone();
            tasks.spawn(async move {
                loop {
                    events.send(Event::Synced { id, index: incoming.next().await? })?;
                }
            });
        }
        let (disk, waiting) = channel();
        let own = events.clone();
        tasks
            .spawn_blocking(move || store.append(&waiting, |index| Ok(own.send(Event::Synced { id: LEADER, index })?)));
        tasks.spawn(turns(heard, followers, disk));
        tasks.spawn(async move {
            loop {
                let (incoming, outgoing) = wire::split(listener.accept().await?.0)?;
                tokio::spawn(listen(incoming, outgoing, events.clone()));
            }
        });
        Ok(tasks)
    }
}

async fn connect(address: SocketAddr) -> TcpStream {
    loop {
        match TcpStream::connect(address).await {
            Ok(stream) => return stream,
            Err(_) => tokio::time::sleep(CONNECT_AGAIN).await,
        }
    }
}

/// Forwards a client's commands to the leader's event loop until the client disconnects.
async fn listen(mut incoming: Incoming, client: Outgoing, events: UnboundedSender<Event>) -> anyhow::Result<()> {
    let mut so_far = 0;
    loop {
        let commands: Vec<Bytes> = incoming.next().await?;
        so_far += commands.len() as u64;
        events.send(Event::Commands { commands, so_far, client: client.clone() })?;
    }
}

/// Runs the leader's event loop, which appends new commands in batches and acknowledges those that
/// a majority has synced.
async fn turns(
    mut heard: UnboundedReceiver<Event>,
    followers: Vec<Outgoing>,
    disk: Sender<Vec<Bytes>>,
) -> anyhow::Result<()> {
    let mut synced = vec![0; followers.len() + 1];
    let mut events = Vec::new();
    let mut unanswered = VecDeque::new();
    let mut last = 0;
    while heard.recv_many(&mut events, usize::MAX).await > 0 {
        let mut batch = Vec::new();
        for event in events.drain(..) {
            match event {
                Event::Commands { commands, so_far, client } => {
                    last += commands.len() as u64;
                    unanswered.push_back((last, so_far, client));
                    batch.extend(commands);
                }
                Event::Synced { id, index } => synced[id - 1] = index,
            }
        }
        if !batch.is_empty() {
            let frame = wire::frame(&batch)?;
            followers.iter().try_for_each(|follower| follower.send(frame.clone()))?;
            disk.send(batch)?;
        }
        let committed = on_a_majority(&synced);
        while let Some((_, so_far, client)) = unanswered.pop_front_if(|(index, ..)| *index <= committed) {
            // The client may have disconnected.
            let _ = client.send(wire::frame(&so_far)?);
        }
    }
    Ok(())
}

/// The highest index that more than half of the nodes have synced.
fn on_a_majority(synced: &[u64]) -> u64 {
    let is_on_most = |index: &u64| synced.iter().filter(|other| *other >= index).count() > synced.len() / 2;
    synced.iter().copied().filter(is_on_most).max().unwrap_or(0)
}

async fn follow(listener: TcpListener, store: Store) -> anyhow::Result<Tasks> {
    let (mut incoming, leader) = wire::split(listener.accept().await?.0)?;
    let (disk, waiting) = channel();
    let mut tasks = Tasks::new();
    tasks.spawn_blocking(move || store.append(&waiting, |index| Ok(leader.send(wire::frame(&index)?)?)));
    tasks.spawn(async move {
        loop {
            disk.send(incoming.next().await?)?;
        }
    });
    Ok(tasks)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probe_acknowledges_highest_index_synced_by_a_majority() {
        assert_eq!(on_a_majority(&[9, 0, 0]), 0);
        assert_eq!(on_a_majority(&[2, 9, 5]), 5);
        assert_eq!(on_a_majority(&[9, 9, 3, 1, 1]), 3);
    }
}
