//! A small disk, which fills with its node's log and snapshots.
//!
//! Another program takes and returns space at random times, so that a short run meets each of the
//! node's thresholds. Once the cluster is healed, there is ample space.

use super::{Host, Hosts, host_index};
use crate::node::{NodeInput, NodeOutput};
use crate::raft::rng::Rng;
use crate::raft::{NodeId, Role};
use crate::safety::{CheckResult, Property, violation};
use crate::sim::context::Context;
use crate::sim::coverage::Situation;
use crate::sim::events::Action;
use crate::sim::plan::{MS, RunPlan, SECOND, Stream, log_uniform};

const AMPLE_BYTES: u64 = 1 << 40;

pub(super) struct Volume {
    rng: Rng,
    capacity_bytes: u64,
    resize_at_us: u64,
}

impl Volume {
    pub(super) fn new(plan: &RunPlan, node: NodeId) -> Self {
        Self { rng: plan.rng(Stream::Volumes).fork(node.0), capacity_bytes: 0, resize_at_us: 0 }
    }
}

impl Host {
    /// Returns the free space of the disk, or `None` in a run whose disks have no size.
    pub(super) fn free_bytes(&mut self, ctx: &Context<'_>) -> Option<u64> {
        if !ctx.plan.fills_disks {
            return None;
        }
        if ctx.is_healing() {
            return Some(AMPLE_BYTES);
        }
        let used = self.disk.used_bytes();
        let volume = &mut self.volume;
        if ctx.now_us() >= volume.resize_at_us {
            let reserve = ctx.plan.limits.reserve_bytes;
            volume.capacity_bytes = used + log_uniform(&mut volume.rng, reserve / 8, 8 * reserve);
            volume.resize_at_us = ctx.now_us() + log_uniform(&mut volume.rng, 100 * MS, 5 * SECOND);
        }
        Some(volume.capacity_bytes.saturating_sub(used))
    }

    /// Checks that a follower leaves the last part of its disk to elections and membership changes.
    pub(super) fn check_space(&self, ctx: &mut Context<'_>, free_bytes: u64, outputs: &[NodeOutput]) -> CheckResult {
        let Some(node) = self.node() else { return Ok(()) };
        if let Some(space) = node.space_status() {
            ctx.coverage.hit_if(Situation::SnapshotPostponed, space.is_snapshot_postponed);
            ctx.coverage.hit_if(Situation::SnapshotRefused, space.refused_bytes.is_some());
        }
        ctx.coverage.hit_if(Situation::DataRefused, node.is_short_of_space());
        if free_bytes >= ctx.plan.limits.stop_floor_bytes() || self.role() != Some(Role::Follower) {
            return Ok(());
        }
        for output in outputs {
            let NodeOutput::Persist(write) = output else { continue };
            if write.entries.iter().any(|entry| entry.kind.is_from_client())
                || write.pieces.iter().any(|piece| !piece.bytes.is_empty())
            {
                return violation(Property::Bounds, || {
                    format!("{} stores more data with {free_bytes} bytes free", self.id)
                });
            }
        }
        Ok(())
    }
}

impl Hosts {
    /// Tells a node what a transport would before a tick: which connections have closed, and the
    /// conditions of its peers. Returns the transfer that the node then asks for, if any.
    pub(in crate::sim) fn report_peers(&mut self, ctx: &mut Context<'_>, index: usize) -> Option<Action> {
        let target = self[index].node()?.transfer_in_progress();
        if target.is_some_and(|target| !self[host_index(target)].is_up()) {
            let incarnation = self[index].running.as_mut()?;
            incarnation.node.abandon_transfer_if_disconnected(|_| false);
            incarnation.invariants.record_closed_transfer();
            ctx.coverage.hit(Situation::TransferDisconnected);
        }
        // In all other runs, every node is always in good condition.
        if !ctx.plan.fills_disks && ctx.plan.apply_us == 0 {
            return None;
        }
        let conditions = self.iter().filter_map(|host| Some((host.id, host.node()?.condition()))).collect();
        let node = self[index].node_mut()?;
        node.set_conditions(conditions);
        if ctx.is_healing() {
            return None;
        }
        let to = node.take_handover()?;
        ctx.coverage.hit(Situation::HandoverForRoom);
        Some(self[index].request(|ticket| NodeInput::Transfer { ticket, to: Some(to) }))
    }
}
