//! A node whose folder is restored from older copies, or wiped, while others crash and links are cut: whoever has met a newer
//! start of it hears nothing more of an older one. The wire is the real one, in virtual time.
#![allow(clippy::unwrap_used, reason = "a test that finds nothing there has failed")]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_tui::raft::rng::Rng;
use raft_tui::raft::{Epoch, Incarnation};
use raft_tui::transport::tcp::{KnownPeer, KnownPeerError, KnownPeers, TcpSpec, open};
use tokio::time::sleep;
use turmoil::Sim;

use super::wire_turmoil::{PORT, Seen, Simulated, node, pass, simulation};
use crate::support::wire::{Memory, N1, N2, N3, envelope, spec};

/// Messages that one start may send: their numbers tell which start they are of.
const NUMBERS: u64 = 1_000_000;

/// What is in the folder: the id of its store, and its starts.
#[derive(Clone, Debug)]
struct Folder {
    store: u128,
    starts: Vec<Incarnation>,
}

/// The disk of the node, and what every start of it had in its folder.
#[derive(Debug)]
struct Disk {
    folder: Folder,
    /// By number of the start: the numbers of those that its folder knew, with itself.
    known: BTreeMap<u64, BTreeSet<u64>>,
}

impl Disk {
    /// Another start on this folder; returns its number.
    fn start(&mut self) -> u64 {
        let number = self.known.len() as u64 + 1;
        let epoch = self.folder.starts.last().map_or(1, |last| last.epoch.0 + 1);
        self.folder.starts.push(Incarnation { epoch: Epoch(epoch), boot: u128::from(number) });
        self.known.insert(number, self.folder.starts.iter().map(|start| start.boot as u64).collect());
        number
    }
}

/// The list of peers in such a folder.
struct Listed {
    peers: Memory,
    starts: Vec<Incarnation>,
}

impl KnownPeers for Listed {
    fn remember(&self, peer: &KnownPeer) -> Result<(), KnownPeerError> {
        self.peers.remember(peer)
    }

    fn list(&self) -> Vec<KnownPeer> {
        self.peers.list()
    }

    fn incarnations(&self) -> Vec<Incarnation> {
        self.starts.clone()
    }
}

/// Node 2, on this disk.
fn on_disk(sim: &mut Sim<'static>, disk: &Arc<Mutex<Disk>>) {
    let disk = Arc::clone(disk);
    sim.host(N2.to_string(), move || {
        let disk = Arc::clone(&disk);
        async move {
            let start = disk.lock().unwrap().start();
            let Folder { store, starts } = disk.lock().unwrap().folder.clone();
            let epoch = starts.last().unwrap().epoch;
            let peers = [N1, N2, N3].map(|id| (id, format!("{id}:7000"))).into();
            let known = Arc::new(Listed { peers: Memory::default(), starts });
            let peers = open(TcpSpec { listen: PORT.to_owned(), peers, known, ..spec(Simulated, N2) }).await?;
            let link = peers.attach(epoch, store);
            for number in 1.. {
                sleep(Duration::from_millis(50)).await;
                for to in [N1, N3] {
                    link.send(envelope(N2, to, epoch, start * NUMBERS + number));
                }
            }
            Ok(())
        }
    });
}

/// The starts of node 2 that were heard, in order.
fn heard(seen: &Seen) -> Vec<u64> {
    let heard = seen.heard.lock().unwrap();
    let mut starts: Vec<u64> = heard.get(&N2).into_iter().flatten().map(|(_, number)| number / NUMBERS).collect();
    starts.dedup();
    starts
}

/// How often a start was heard after another, and how often one was not because its folder lacked one that had been heard.
#[derive(Debug, Default)]
struct Tally {
    followed: usize,
    refused: usize,
}

fn run(seed: u64, tally: &mut Tally) {
    let mut rng = Rng::new(seed);
    let mut sim = simulation(seed);
    let ends = [node(&mut sim, N1, 50), node(&mut sim, N3, 50)];
    let folder = Folder { store: 1, starts: Vec::new() };
    let disk = Arc::new(Mutex::new(Disk { folder, known: BTreeMap::new() }));
    on_disk(&mut sim, &disk);
    let mut copies = Vec::new();
    for _ in 0..12 {
        pass(&mut sim, 1 + rng.below(8));
        for (end, name) in ends.iter().zip(["n1", "n3"]) {
            let (starts, known) = (heard(end), disk.lock().unwrap().known.clone());
            for two in starts.windows(2) {
                assert!(known[&two[1]].contains(&two[0]), "seed {seed}: {name} heard {starts:?} of {known:?}");
            }
            tally.refused +=
                usize::from(starts.last().is_some_and(|last| !known.last_key_value().unwrap().1.contains(last)));
            match rng.below(6) {
                0 => sim.partition("n2", name),
                1 => sim.bounce(name),
                _ => sim.repair("n2", name),
            }
        }
        sim.crash("n2");
        let mut disk = disk.lock().unwrap();
        match rng.below(8) {
            0..=2 => copies.push(disk.folder.clone()),
            3..=5 if !copies.is_empty() => {
                disk.folder = copies[rng.below(copies.len() as u64) as usize].clone();
                // Started often enough, a copy has as many starts as the folder that it was taken of.
                for _ in 0..rng.below(4) {
                    disk.start();
                }
            }
            6 if rng.chance(1, 4) => disk.folder = Folder { store: disk.folder.store + 1, starts: Vec::new() },
            _ => {}
        }
        drop(disk);
        sim.bounce("n2");
    }
    tally.followed += ends.iter().map(|end| heard(end).len().saturating_sub(1)).sum::<usize>();
}

#[test]
#[ignore = "slow"]
fn who_has_met_a_newer_start_hears_no_older_copy_of_a_folder() {
    let mut tally = Tally::default();
    for seed in 0..8 {
        run(seed, &mut tally);
    }
    assert!(tally.followed > 20 && tally.refused > 20, "too little of both happened: {tally:?}");
}
