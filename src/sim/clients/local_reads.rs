//! Clients that read one node's applied state, whether or not that node can reach a leader.
//!
//! As on a real node, most local reads bypass the node's input queue. These are not answered while
//! the node is down or paused, or while its state machine is busy. The other local reads, and all
//! backup requests, go through the input queue. Every answer that bypasses the queue and every
//! backup is checked immediately.
//!
//! In some runs, these clients also wait at barriers, as a program does before it reads its own
//! state machine.

use super::Clients;
use crate::machine::kv::KvQuery;
use crate::node::{ClientOutcome, NodeInput};
use crate::raft::Index;
use crate::raft::rng::Rng;
use crate::safety::{Property, violation};
use crate::sim::context::{Checked, Context};
use crate::sim::coverage::Situation;
use crate::sim::events::{Action, SimEvent};
use crate::sim::host::{Hosts, node_id};
use crate::sim::plan::{RunPlan, Stream};

/// Issues local reads at random times, on average `interval_us` apart.
pub(in crate::sim) struct LocalReads {
    rng: Rng,
    interval_us: u64,
    /// Decides when to send a barrier, if this run has any.
    barriers: Option<Rng>,
}

impl LocalReads {
    pub(in crate::sim) fn new(plan: &RunPlan) -> Self {
        let mut rng = plan.rng(Stream::LocalReads);
        let interval_us = 10_000 << rng.below(5);
        let mut barriers = plan.rng(Stream::Barriers);
        Self { rng, interval_us, barriers: barriers.chance(1, 4).then_some(barriers) }
    }

    pub(in crate::sim) fn schedule_next(&mut self, ctx: &mut Context<'_>) {
        let wait_us = 1 + self.rng.below(2 * self.interval_us);
        ctx.schedule(wait_us, SimEvent::LocalRead);
    }

    /// Reads from a random node and checks the answer.
    pub(in crate::sim) fn read(
        &mut self,
        ctx: &mut Context<'_>,
        hosts: &mut Hosts,
        clients: &Clients<'_>,
    ) -> Checked<Option<Action>> {
        if ctx.is_memory_corrupted() {
            return Ok(None);
        }
        self.schedule_next(ctx);
        let rng = &mut self.rng;
        let target = rng.below(hosts.len() as u64) as usize;
        // Like other requests, barriers end with the healing, after which no read may stay pending.
        if !ctx.is_healing() && self.barriers.as_mut().is_some_and(|rng| rng.chance(1, 3)) && hosts[target].is_up() {
            let input = NodeInput::Barrier(hosts[target].new_ticket());
            return Ok(Some(Action::Input { host: target, input }));
        }
        let slot = rng.below(ctx.plan.keys);
        let query = match rng.below(8) {
            0 => KvQuery::List { prefix: format!("k{slot}").into(), limit: 1 + rng.below(6) },
            choice => KvQuery::Get { key: clients.key(slot, if choice < 3 { 'c' } else { 'k' }) },
        };
        if rng.chance(1, 16) && hosts[target].is_up() {
            // Sometimes send the request through the input queue. A real node does so for backups,
            // and for local reads while its state machine may be busy.
            let ticket = hosts[target].new_ticket();
            let input = if rng.chance(1, 4) {
                NodeInput::Freeze(ticket)
            } else {
                NodeInput::ReadLocal { ticket, query: query.encode() }
            };
            return Ok(Some(Action::Input { host: target, input }));
        }
        let host = &hosts[target];
        let Some(node) = host.node().filter(|_| !host.is_paused() && !hosts[target].is_replaced()) else {
            return Ok(None);
        };
        let id = node_id(target);
        let Some(outcome) = node.read_local(&query.encode()) else { return Ok(None) };
        let ClientOutcome::Value { index, reply } = outcome else {
            return violation(Property::LocalReads, || format!("{id} answers a local read with {outcome:?}"))
                .map(|()| None);
        };
        ctx.coverage.hit(Situation::LocalRead);
        ctx.coverage.hit_if(Situation::LocalReadBehind, index < ctx.checker.commit_index());
        ctx.coverage.hit_if(Situation::LocalReadAlone, node.status().leader.is_none());
        ctx.coverage.hit_if(
            Situation::LocalReadOfNewIncarnation,
            index == Index::ZERO && ctx.checker.commit_index() > Index::ZERO,
        );
        ctx.checker.local_read(id, &query, index, &reply)?;
        Ok(None)
    }
}
