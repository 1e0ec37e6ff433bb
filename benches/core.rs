//! Measures the proposal throughput of three Raft cores on one thread, without I/O or encoding.
//!
//! Each round submits a batch of 256-byte proposals, and delivers messages until the leader has
//! applied them. Run it with `cargo bench --bench core`.
#![allow(clippy::print_stdout, reason = "a bench prints what it measured")]

#[path = "support/samples.rs"]
mod samples;

use std::collections::VecDeque;
use std::time::Instant;

use bytes::Bytes;
use raft_tui::raft::{
    Configuration, Digest, Effects, EntryKind, Envelope, Index, Input, NodeId, Options, Proposal, Raft, Recovered,
    TICK_US, Ticket,
};
use samples::Samples;

struct Cluster {
    nodes: Vec<Raft>,
    wire: VecDeque<Envelope>,
    tickets: u64,
    now_us: u64,
}

impl Cluster {
    /// Creates three nodes and elects the first as leader.
    fn new() -> Self {
        let configuration = Configuration::first(3);
        let nodes = (1..=3).map(|id| {
            let mut options = Options::new(NodeId(id), configuration.clone());
            options.snapshot_entries = u64::MAX;
            Raft::new(options, Recovered { epoch: raft_tui::raft::Epoch(1), ..Recovered::default() }, 1)
        });
        let mut cluster = Self { nodes: nodes.collect(), wire: VecDeque::new(), tickets: 0, now_us: 0 };
        while !cluster.nodes[0].is_leader() {
            cluster.now_us += TICK_US;
            cluster.nodes[0].step(cluster.now_us, Input::Tick);
            cluster.settle(0);
            cluster.deliver();
        }
        cluster
    }

    /// Processes a node's effects. Disk writes and state machine updates complete immediately.
    fn settle(&mut self, index: usize) {
        loop {
            let now_us = self.now_us;
            let node = &mut self.nodes[index];
            let Effects { sends, persist, apply, .. } = node.take_effects();
            self.wire.extend(sends.into_iter().map(|send| send.envelope));
            let quiet = persist.is_none() && apply.is_empty();
            if let Some(persist) = persist {
                node.step(now_us, Input::Persisted(persist.point));
            }
            if !apply.is_empty() {
                node.step(now_us, Input::Applied(apply.iter().map(|entry| (entry.index, Digest(0))).collect()));
            }
            if quiet {
                return;
            }
        }
    }

    fn deliver(&mut self) {
        while let Some(envelope) = self.wire.pop_front() {
            let index = envelope.to.0 as usize - 1;
            self.nodes[index].step(self.now_us, Input::Receive(envelope));
            self.settle(index);
        }
    }

    /// Submits `count` proposals in one batch, and runs until all are applied.
    fn round(&mut self, count: u64, command: &Bytes) -> Index {
        for _ in 0..count {
            self.tickets += 1;
            let ticket = Ticket(self.tickets);
            let kind = EntryKind::Command;
            let proposal = Proposal { ticket, kind, command: command.clone(), proposed_at_us: 0 };
            self.nodes[0].step(self.now_us, Input::Propose(proposal));
        }
        self.settle(0);
        self.deliver();
        self.nodes[0].status().applied
    }
}

fn main() {
    let command = Bytes::from(vec![7; 256]);
    for count in [64, 256] {
        let proposals = count * 16;
        let times = Samples::take(2_000, || {
            let mut cluster = Cluster::new();
            let mut applied = Index::ZERO;
            let started = Instant::now();
            for _ in 0..16 {
                applied = cluster.round(count, &command);
            }
            assert_eq!(applied, Index(proposals + 1), "everything is applied");
            started.elapsed()
        });
        println!("{count} a round: {:.0} proposals/s; {times}", times.per_second(proposals));
    }
}
