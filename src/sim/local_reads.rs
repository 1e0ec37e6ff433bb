//! Clients that read the applied state of one node, whether or not it can reach a leader (local reads).
//!
//! Most happen between two turns, as in the driver; a node that is down or paused, or whose machine is at work, does not answer them.
//! Some are inputs of a turn, and so are requests for a backup.
//!
//! Kept true: every answer between turns, and every backup, is judged at once.
//! Not here: linearizable reads (`workload.rs`).

use super::coverage::Situation;
use super::plan::{RunPlan, Stream};
use super::world::{SimEvent, World};
use crate::check::{CheckResult, Property, broken};
use crate::machine::kv::KvQuery;
use crate::node::{ClientOutcome, NodeInput};
use crate::raft::Index;
use crate::raft::rng::Rng;

/// When the next local read is due, and what it asks.
pub(super) struct LocalReads {
    rng: Rng,
    every_us: u64,
}

impl LocalReads {
    pub(super) fn new(plan: &RunPlan) -> Self {
        let mut rng = plan.rng(Stream::LocalReads);
        let every_us = 10_000 << rng.below(5);
        Self { rng, every_us }
    }
}

impl World<'_> {
    pub(super) fn schedule_local_read(&mut self) {
        let local_reads = &mut self.local_reads;
        let wait_us = 1 + local_reads.rng.below(2 * local_reads.every_us);
        self.after(wait_us, SimEvent::LocalRead);
    }

    /// Reads from a random node and judges the answer.
    pub(super) fn local_read(&mut self) -> CheckResult {
        if self.is_damaged_in_memory() {
            return Ok(());
        }
        self.schedule_local_read();
        let rng = &mut self.local_reads.rng;
        let place = rng.below(self.hosts.len() as u64) as usize;
        let slot = rng.below(self.plan.keys);
        let query = match rng.below(8) {
            0 => KvQuery::List { prefix: format!("k{slot}").into(), limit: 1 + rng.below(6) },
            choice => KvQuery::Get { key: self.workload.key(slot, if choice < 3 { 'c' } else { 'k' }) },
        };
        if rng.chance(1, 16) && self.hosts[place].is_up() {
            // As the driver asks when the machine may be at work, and for a backup.
            let ticket = self.hosts[place].new_ticket();
            let asks = if rng.chance(1, 4) {
                NodeInput::Freeze(ticket)
            } else {
                NodeInput::ReadLocal { ticket, query: query.encode() }
            };
            return self.give(place, asks);
        }
        let host = &self.hosts[place];
        let Some(node) = host.node().filter(|_| !host.is_paused() && !self.is_replaced(place)) else { return Ok(()) };
        let id = Self::id(place);
        let Some(outcome) = node.read_local(&query.encode()) else { return Ok(()) };
        let ClientOutcome::Value { index, reply } = outcome else {
            return broken(Property::LocalReads, || format!("{id} answers a local read with {outcome:?}"));
        };
        self.coverage.hit(Situation::LocalRead);
        self.coverage.hit_if(Situation::LocalReadBehind, index < self.judge.frontier());
        self.coverage.hit_if(Situation::LocalReadAlone, node.status().leader.is_none());
        self.coverage
            .hit_if(Situation::LocalReadOfNewIncarnation, index == Index::ZERO && self.judge.frontier() > Index::ZERO);
        self.judge.local_read(id, &query, index, &reply)
    }
}
