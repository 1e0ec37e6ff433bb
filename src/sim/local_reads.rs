//! Clients that read one node's applied state, whether or not that node can reach a leader.
//!
//! As on a real node, most local reads bypass the node's input queue. These are not answered while
//! the node is down or paused, or while its state machine is busy. The other local reads, and all
//! backup requests, go through the input queue. Every answer that bypasses the queue and every
//! backup is checked immediately.

use super::coverage::Situation;
use super::plan::{RunPlan, Stream};
use super::world::{SimEvent, World};
use crate::check::{CheckResult, Property, broken};
use crate::machine::kv::KvQuery;
use crate::node::{ClientOutcome, NodeInput};
use crate::raft::Index;
use crate::raft::rng::Rng;

/// The random stream and mean interval of local reads.
pub(super) struct LocalReads {
    rng: Rng,
    interval_us: u64,
}

impl LocalReads {
    pub(super) fn new(plan: &RunPlan) -> Self {
        let mut rng = plan.rng(Stream::LocalReads);
        let interval_us = 10_000 << rng.below(5);
        Self { rng, interval_us }
    }
}

impl World<'_> {
    pub(super) fn schedule_local_read(&mut self) {
        let local_reads = &mut self.local_reads;
        let wait_us = 1 + local_reads.rng.below(2 * local_reads.interval_us);
        self.schedule(wait_us, SimEvent::LocalRead);
    }

    /// Reads from a random node and checks the answer.
    pub(super) fn local_read(&mut self) -> CheckResult {
        if self.is_damaged_in_memory() {
            return Ok(());
        }
        self.schedule_local_read();
        let rng = &mut self.local_reads.rng;
        let host_index = rng.below(self.hosts.len() as u64) as usize;
        let slot = rng.below(self.plan.keys);
        let query = match rng.below(8) {
            0 => KvQuery::List { prefix: format!("k{slot}").into(), limit: 1 + rng.below(6) },
            choice => KvQuery::Get { key: self.workload.key(slot, if choice < 3 { 'c' } else { 'k' }) },
        };
        if rng.chance(1, 16) && self.hosts[host_index].is_up() {
            // A real node uses its input queue for backups, and whenever the state machine may be
            // busy.
            let ticket = self.hosts[host_index].new_ticket();
            let input = if rng.chance(1, 4) {
                NodeInput::Freeze(ticket)
            } else {
                NodeInput::ReadLocal { ticket, query: query.encode() }
            };
            return self.send_input(host_index, input);
        }
        let host = &self.hosts[host_index];
        let Some(node) = host.node().filter(|_| !host.is_paused() && !self.is_replaced(host_index)) else {
            return Ok(());
        };
        let id = Self::id(host_index);
        let Some(outcome) = node.read_local(&query.encode()) else { return Ok(()) };
        let ClientOutcome::Value { index, reply } = outcome else {
            return broken(Property::LocalReads, || format!("{id} answers a local read with {outcome:?}"));
        };
        self.coverage.hit(Situation::LocalRead);
        self.coverage.hit_if(Situation::LocalReadBehind, index < self.checker.frontier());
        self.coverage.hit_if(Situation::LocalReadAlone, node.status().leader.is_none());
        self.coverage.hit_if(
            Situation::LocalReadOfNewIncarnation,
            index == Index::ZERO && self.checker.frontier() > Index::ZERO,
        );
        self.checker.local_read(id, &query, index, &reply)
    }
}
