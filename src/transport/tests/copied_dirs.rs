//! Tests that peers reject messages from a node that runs on an outdated copy of its data
//! directory. The directory is restored or wiped at random while hosts crash and links are cut. The
//! real transport runs in virtual time.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::sleep;
use turmoil::Sim;

use super::simulated_network::{Observations, PORT, node, run_for, simulation};
use crate::raft::rng::Rng;
use crate::raft::{Epoch, Incarnation};
use crate::support::turmoil_net::Simulated;
use crate::support::wire::{MemoryPeers, N1, N2, N3, envelope, spec};
use crate::transport::tcp::{KnownPeer, KnownPeerError, KnownPeers, TcpSpec, open};

/// Each run of node 2 numbers its messages from its own range of this size, so that receivers can
/// tell which run sent a message.
const MESSAGES_PER_START: u64 = 1_000_000;

/// A simulated data directory. It holds a store id and the history of node starts.
#[derive(Clone, Debug)]
struct DataDir {
    store: u128,
    starts: Vec<Incarnation>,
}

/// A node's disk, with the history of its data directory at each start.
#[derive(Debug)]
struct Disk {
    dir: DataDir,
    /// The history of the data directory at each start, keyed by the start's number. A history is
    /// the set of all starts recorded in the directory, including the new one.
    histories: BTreeMap<u64, BTreeSet<u64>>,
}

impl Disk {
    /// Records a node start in the data directory, and returns the sequence number of that start.
    fn start(&mut self) -> u64 {
        let number = self.histories.len() as u64 + 1;
        let epoch = self.dir.starts.last().map_or(1, |last| last.epoch.0 + 1);
        self.dir.starts.push(Incarnation { epoch: Epoch(epoch), boot: u128::from(number) });
        self.histories.insert(number, self.dir.starts.iter().map(|start| start.boot as u64).collect());
        number
    }
}

/// An in-memory `KnownPeers` that reports `starts` as this node's history of starts.
struct KnownWithStarts {
    peers: MemoryPeers,
    starts: Vec<Incarnation>,
}

impl KnownPeers for KnownWithStarts {
    fn remember(&self, peer: &KnownPeer) -> Result<(), KnownPeerError> {
        self.peers.remember(peer)
    }

    fn list(&self) -> Vec<KnownPeer> {
        self.peers.list()
    }

    fn incarnations(&self) -> Vec<Incarnation> {
        self.starts.clone()
    }

    fn read_file(&self, name: &str) -> Option<String> {
        self.peers.read_file(name)
    }

    fn write_file(&self, name: &str, text: Option<&str>) -> Result<(), KnownPeerError> {
        self.peers.write_file(name, text)
    }
}

/// Adds node 2 to the simulation, running on the given disk.
fn add_node_on_disk(sim: &mut Sim<'static>, disk: &Arc<Mutex<Disk>>) {
    let disk = Arc::clone(disk);
    sim.host(N2.to_string(), move || {
        let disk = Arc::clone(&disk);
        async move {
            let start = disk.lock().unwrap().start();
            let DataDir { store, starts } = disk.lock().unwrap().dir.clone();
            let epoch = starts.last().unwrap().epoch;
            let peers = [N1, N2, N3].map(|id| (id, format!("{id}:7000"))).into();
            let peer_records = Arc::new(KnownWithStarts { peers: MemoryPeers::default(), starts });
            let peers = open(TcpSpec { listen: PORT.to_owned(), peers, peer_records, ..spec(Simulated, N2) }).await?;
            let link = peers.attach(epoch, store);
            for number in 1..=u64::MAX {
                sleep(Duration::from_millis(50)).await;
                for to in [N1, N3] {
                    link.send(envelope(N2, to, epoch, start * MESSAGES_PER_START + number));
                }
            }
            Ok(())
        }
    });
}

/// Returns the runs of node 2 whose messages appear in `observations`, in arrival order.
fn received(observations: &Observations) -> Vec<u64> {
    let received = observations.received.lock().unwrap();
    let mut starts: Vec<u64> =
        received.get(&N2).into_iter().flatten().map(|(_, number)| number / MESSAGES_PER_START).collect();
    starts.dedup();
    starts
}

/// Counts how often peers accepted a restarted node, and how often they refused it as outdated.
#[derive(Debug, Default)]
struct Tally {
    accepted: usize,
    refused: usize,
}

fn run(seed: u64, tally: &mut Tally) {
    let mut rng = Rng::new(seed);
    let mut sim = simulation(seed);
    let observers = [node(&mut sim, N1, 50), node(&mut sim, N3, 50)];
    let dir = DataDir { store: 1, starts: Vec::new() };
    let disk = Arc::new(Mutex::new(Disk { dir, histories: BTreeMap::new() }));
    add_node_on_disk(&mut sim, &disk);
    let mut copies = Vec::new();
    for _ in 0..12 {
        run_for(&mut sim, 1 + rng.below(8));
        for (observer, name) in observers.iter().zip(["n1", "n3"]) {
            let starts = received(observer);
            let histories = disk.lock().unwrap().histories.clone();
            for pair in starts.windows(2) {
                assert!(
                    histories[&pair[1]].contains(&pair[0]),
                    "seed {seed}: {name} received {starts:?} of {histories:?}"
                );
            }
            tally.refused +=
                usize::from(starts.last().is_some_and(|last| !histories.last_key_value().unwrap().1.contains(last)));
            match rng.below(6) {
                0 => sim.partition("n2", name),
                1 => sim.bounce(name),
                _ => sim.repair("n2", name),
            }
        }
        sim.crash("n2");
        let mut disk = disk.lock().unwrap();
        match rng.below(8) {
            0..=2 => copies.push(disk.dir.clone()),
            3..=5 if !copies.is_empty() => {
                disk.dir = copies[rng.below(copies.len() as u64) as usize].clone();
                // Restart the old copy a few times, so that its epoch (start count) can overtake
                // the original's.
                for _ in 0..rng.below(4) {
                    disk.start();
                }
            }
            6 if rng.chance(1, 4) => disk.dir = DataDir { store: disk.dir.store + 1, starts: Vec::new() },
            _ => {}
        }
        drop(disk);
        sim.bounce("n2");
    }
    tally.accepted += observers.iter().map(|observer| received(observer).len().saturating_sub(1)).sum::<usize>();
}

#[test]
#[ignore = "slow"]
fn peers_never_accept_an_outdated_copy_of_a_data_directory() {
    let mut tally = Tally::default();
    for seed in 0..8 {
        run(seed, &mut tally);
    }
    assert!(tally.accepted > 20 && tally.refused > 20, "too few accepted or refused starts: {tally:?}");
}
