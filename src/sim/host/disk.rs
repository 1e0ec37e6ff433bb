//! The disk I/O of a simulated host: group commit, snapshots and disk faults.
//!
//! The safety checker learns of a sync before the node does. A failed write or sync stops the node.

use super::Host;
use crate::check::{CheckResult, Property, broken};
use crate::machine::kv::KvStore;
use crate::machine::sessions::SessionLimits;
use crate::machine::{Frozen, ReplicatedState};
use crate::node::group::{Group, StoreCall};
use crate::node::opening::restore;
use crate::node::{NodeInput, read_chunk};
use crate::raft::{ChunkRequest, Digest, SnapshotMeta, SnapshotRequest, SyncPoint};
use crate::sim::coverage::Situation;
use crate::sim::world::{SimEvent, World};
use crate::storage::faults::{DiskRequest, DiskStatus, Survival};
use crate::storage::faulty::batch_size_bytes;
use crate::storage::{Snapshots, StorageError};
use crate::util::mutants::mutant;

const fn is_record(call: &StoreCall<'_>) -> bool {
    !matches!(call, StoreCall::Persist(_))
}

impl World<'_> {
    /// Writes all queued jobs as one group, unless another group is still being written.
    pub(in crate::sim) fn start_writing(&mut self, host: usize) -> CheckResult {
        let Host { running: Some(incarnation), disk_faults, .. } = &mut self.hosts[host] else { return Ok(()) };
        if !incarnation.storing.writes.is_empty() || incarnation.queue.calls().next().is_none() {
            return Ok(());
        }
        // As with injected faults on a real node, a disk stall delays only log writes.
        incarnation.stalled = disk_faults.is_stalled() && !incarnation.queue.writes.is_empty();
        if incarnation.stalled {
            return Ok(());
        }
        let group = std::mem::take(&mut incarnation.queue);
        group.calls().take_while(is_record).try_for_each(|call| self.store_record(host, call))?;
        if group.writes.is_empty() { Ok(()) } else { self.write_group(host, group) }
    }

    fn write_group(&mut self, host: usize, group: Group) -> CheckResult {
        let Host { running: Some(incarnation), disk_faults, incarnation: number, .. } = &mut self.hosts[host] else {
            return Ok(());
        };
        incarnation.storing = group;
        let group = &incarnation.storing.writes;
        let write = disk_faults.decide(DiskRequest::Write { bytes: batch_size_bytes(group) });
        let mut fate = write;
        if write.result == DiskStatus::Done {
            if let Err(error) = incarnation.storage.write(group) {
                // A log that was deliberately corrupted in memory may conflict with the log on
                // disk.
                if self.is_damaged_in_memory() {
                    self.damage_noticed();
                    return Ok(());
                }
                return broken(Property::Assertion, || {
                    format!("{}: its store refuses a write: {error}", Self::id(host))
                });
            }
            fate = disk_faults.decide(DiskRequest::Sync);
            fate.delay_us = fate.delay_us.map(|us| us + write.delay_us.unwrap_or(0));
        }
        let Some(point) = group.last().map(|persist| persist.point) else { return Ok(()) };
        mutant!("ignore_full_disk", (), {
            if write.result == DiskStatus::NoSpace {
                fate = disk_faults.decide(DiskRequest::Sync);
            }
        });
        let incarnation = *number;
        let wait_us = fate.delay_us.unwrap_or(0);
        self.schedule(
            wait_us,
            SimEvent::Synced { host, incarnation, point, result: fate.result, survives: fate.survives },
        );
        Ok(())
    }

    pub(in crate::sim) fn finish_sync(
        &mut self,
        host: usize,
        point: SyncPoint,
        result: DiskStatus,
        survives: Survival,
    ) -> CheckResult {
        let id = Self::id(host);
        let Some(incarnation) = &mut self.hosts[host].running else { return Ok(()) };
        let group = std::mem::take(&mut incarnation.storing);
        let since_us = std::mem::replace(
            &mut incarnation.unsynced_since_us,
            (!incarnation.queue.writes.is_empty()).then_some(self.now_us),
        );
        incarnation.node.meters().sync.add(since_us.map_or(0, |since_us| self.now_us - since_us));
        let written = incarnation.storage.disk().unsynced() > 0;
        if mutant!("ignore_failed_sync", false, result == DiskStatus::Failed && written) {
            return self.send_input(host, NodeInput::Persisted(point));
        }
        if result == DiskStatus::Done || survives == Survival::Kept {
            if let Err(error) = incarnation.storage.sync() {
                return broken(Property::Assertion, || format!("{id}: {error}"));
            }
            if self.is_checked(host) {
                self.checker.synced(id, point.number)?;
            }
        }
        if result != DiskStatus::Done {
            let situation = match (result, written) {
                (DiskStatus::NoSpace, _) => Situation::NoSpace,
                (_, true) => Situation::SyncFailed,
                (_, false) => Situation::WriteFailed,
            };
            self.coverage.hit(situation);
            let reason =
                if result == DiskStatus::NoSpace { "the disk is full" } else { "injected fault: its disk failed" };
            return self.halt(host, reason);
        }
        group.calls().skip_while(is_record).skip(1).try_for_each(|call| self.store_record(host, call))?;
        self.coverage.hit_if(Situation::GroupCommit, group.writes.len() > 1);
        self.trace.line(self.now_us, || format!("{id} synced {}", point.number));
        self.send_input(host, NodeInput::Persisted(point))?;
        self.start_writing(host)
    }

    pub(in crate::sim) fn snapshot_done(
        &mut self,
        host: usize,
        request: SnapshotRequest,
        digest: Digest,
        frozen: Frozen,
        result: DiskStatus,
    ) -> CheckResult {
        let Some(incarnation) = &mut self.hosts[host].running else { return Ok(()) };
        incarnation.taking_snapshot = false;
        if result != DiskStatus::Done {
            self.coverage.hit(Situation::SnapshotWriteFailed);
            return self.halt(host, "its snapshot could not be written");
        }
        let written = incarnation.snapshots.write(request.last, frozen);
        let Ok((size_bytes, checksum)) = written else {
            return broken(Property::Assertion, || format!("{}: {written:?}", Self::id(host)));
        };
        self.coverage.hit_if(Situation::SnapshotTakenWhileInstalling, incarnation.installing);
        let SnapshotRequest { last, chain, configuration, proposed_at_us } = request;
        let meta = SnapshotMeta { last, chain, configuration, proposed_at_us, digest, size_bytes, checksum };
        self.send_input(host, NodeInput::SnapshotWritten(meta))
    }

    pub(in crate::sim) fn restore(&mut self, host: usize, meta: SnapshotMeta) -> CheckResult {
        let Some(incarnation) = &mut self.hosts[host].running else { return Ok(()) };
        incarnation.installing = false;
        match rebuild(&*incarnation.snapshots, &meta, self.plan.session_limits) {
            Ok(state) => {
                self.coverage.hit_if(Situation::SessionRestored, !state.sessions().is_empty());
                incarnation.restoring = true;
                self.send_input(host, NodeInput::Restored { meta, state })?;
                if let Some(incarnation) = &mut self.hosts[host].running {
                    incarnation.restoring = false;
                }
                Ok(())
            }
            // The snapshot was corrupted after its last chunk was written.
            Err(_) if self.hosts[host].damaged => self.halt(host, "its snapshot cannot be read"),
            Err(error) => broken(Property::Snapshots, || format!("{}: {error}", Self::id(host))),
        }
    }

    pub(in crate::sim) fn read_snapshot_chunk(&mut self, host: usize, request: ChunkRequest) -> CheckResult {
        let Some(incarnation) = &mut self.hosts[host].running else { return Ok(()) };
        let before = incarnation.snapshot_progress.insert(request.to, request.offset).unwrap_or(0);
        let is_restart = request.offset == 0 && before > 0;
        let is_later_chunk = request.offset > 0;
        let read = read_chunk(&*incarnation.snapshots, request);
        self.coverage.hit_if(Situation::RotFoundWhileRunning, matches!(read, NodeInput::SnapshotDamaged(_)));
        self.coverage.hit_if(Situation::SnapshotStartedAgain, is_restart);
        self.coverage.hit_if(Situation::SnapshotSeveralChunks, is_later_chunk);
        self.send_input(host, read)
    }
}

/// Restores a new state machine from a snapshot.
pub(super) fn rebuild(
    snapshots: &dyn Snapshots,
    meta: &SnapshotMeta,
    limits: SessionLimits,
) -> Result<ReplicatedState, StorageError> {
    let mut state = ReplicatedState::with_limits(Box::new(KvStore::new()), limits);
    restore(&mut state, snapshots, meta)?;
    Ok(state)
}
