//! Runs raft-tui in memory with default options, as bare cores and as an embedded cluster.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use anyhow::ensure;
use bytes::Bytes;
use raft_tui::machine::{ApplyContext, Frozen, StateMachine};
use raft_tui::raft::{
    Configuration, Digest, Effects, EntryKind, Envelope, Epoch, Input, NodeId, Options, Proposal, Raft, Recovered,
    SnapshotMeta, SnapshotRequest, TICK_US, Ticket,
};

use super::{COMPACT_EVERY, Cores, KEEP_ENTRIES, NODES, Submit};

const ELECTED_WITHIN_US: u64 = 1_000 * TICK_US;

pub(super) struct Group {
    nodes: Vec<Raft>,
    wire: VecDeque<Envelope>,
    tickets: u64,
    now_us: u64,
}

impl Group {
    pub(super) fn new() -> anyhow::Result<Self> {
        let nodes = (1..=NODES).map(|id| {
            let mut options = Options::new(NodeId(id), Configuration::first(NODES));
            options.snapshot_entries = COMPACT_EVERY;
            options.keep_entries = KEEP_ENTRIES;
            Raft::new(options, Recovered { epoch: Epoch(1), ..Recovered::default() }, 1)
        });
        let mut group = Self { nodes: nodes.collect(), wire: VecDeque::new(), tickets: 0, now_us: 0 };
        while !group.nodes[0].is_leader() {
            ensure!(group.now_us < ELECTED_WITHIN_US, "the first node was not elected");
            group.now_us += TICK_US;
            group.nodes[0].step(group.now_us, Input::Tick);
            group.deliver();
        }
        Ok(group)
    }

    /// Processes a node's effects until it has none left.
    fn settle(&mut self, place: usize) {
        let node = &mut self.nodes[place];
        loop {
            let Effects { sends, persist, apply, take_snapshot, .. } = node.take_effects();
            self.wire.extend(sends.into_iter().map(|send| send.envelope));
            if persist.is_none() && apply.is_empty() && take_snapshot.is_none() {
                return;
            }
            if let Some(SnapshotRequest { last, chain, configuration, proposed_at_us }) = take_snapshot {
                let digest = Digest(0);
                let checksum = Digest(0);
                let meta = SnapshotMeta { last, chain, configuration, proposed_at_us, digest, size_bytes: 0, checksum };
                node.step(self.now_us, Input::SnapshotTaken(meta));
            }
            if let Some(persist) = persist {
                node.step(self.now_us, Input::Persisted(persist.point));
            }
            if !apply.is_empty() {
                node.step(self.now_us, Input::Applied(apply.iter().map(|entry| (entry.index, Digest(0))).collect()));
            }
        }
    }

    /// Delivers messages in batches, so that each node receives all pending messages before it
    /// acts.
    fn deliver(&mut self) {
        loop {
            (0..self.nodes.len()).for_each(|place| self.settle(place));
            if self.wire.is_empty() {
                return;
            }
            while let Some(envelope) = self.wire.pop_front() {
                self.nodes[envelope.to.0 as usize - 1].step(self.now_us, Input::Receive(envelope));
            }
        }
    }
}

impl Cores for Group {
    fn turn(&mut self, proposals: u64, command: &Bytes) -> anyhow::Result<()> {
        for _ in 0..proposals {
            self.tickets += 1;
            let ticket = Ticket(self.tickets);
            let kind = EntryKind::Command;
            let proposal = Proposal { ticket, kind, command: command.clone(), proposed_at_us: 0 };
            self.nodes[0].step(self.now_us, Input::Propose(proposal));
        }
        self.deliver();
        Ok(())
    }

    fn applied(&self) -> u64 {
        self.nodes[0].status().applied.0
    }

    #[cfg(test)]
    fn first_index(&self) -> u64 {
        self.nodes[0].status().first_index.0
    }
}

/// Counts the bytes of all commands.
struct Counter(u64);

impl StateMachine for Counter {
    fn apply(&mut self, command: &[u8], _: ApplyContext) -> Bytes {
        self.0 += command.len() as u64;
        Bytes::new()
    }

    fn query(&self, _: &[u8]) -> Bytes {
        self.0.to_string().into()
    }

    fn snapshot(&self) -> Frozen {
        let bytes = self.0.to_le_bytes();
        Box::new(move |body| body.write_all(&bytes))
    }

    fn restore(&mut self, body: &mut dyn io::Read) -> io::Result<()> {
        let mut bytes = [0; 8];
        body.read_exact(&mut bytes)?;
        self.0 = u64::from_le_bytes(bytes);
        Ok(())
    }

    fn digest(&self) -> u128 {
        self.0.into()
    }

    fn is_quick(&self) -> bool {
        true
    }
}

impl Submit for raft_tui::Client {
    async fn apply(&self, command: Bytes) -> anyhow::Result<()> {
        self.submit(command).await?;
        Ok(())
    }
}

/// Measures the commands per second of a new cluster.
pub(super) async fn cluster(clients: u64, duration: Duration) -> anyhow::Result<f64> {
    let cluster = raft_tui::Cluster::builder().nodes(NODES).in_memory().machine(|| Counter(0)).start().await?;
    let rate = super::clients(cluster.client(), clients, duration).await;
    cluster.shut_down().await?;
    rate
}
