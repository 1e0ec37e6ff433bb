//! The disk I/O of a simulated host: group commit, snapshots and disk faults.
//!
//! The safety checker learns of a sync before the node does. A failed write or sync stops the node.
//!
//! Besides its log, a node stores records of its commit index and of its quarantine state (set when
//! its log may have lost entries). These use the same code and write order as on a real node.

use super::Host;
use super::Incarnation;
use crate::machine::kv::KvStore;
use crate::machine::sessions::SessionLimits;
use crate::machine::{Frozen, ReplicatedState};
use crate::model::HaltReason;
use crate::node::group_commit::{Group, StoreCall};
use crate::node::startup::restore;
use crate::node::store_notes::StoreNotes;
use crate::node::writer::Job;
use crate::node::{NodeInput, read_chunk};
use crate::raft::{Base, ChunkRequest, Digest, Index, SnapshotMeta, SnapshotRequest, SyncPoint, Term};
use crate::safety::{CheckResult, Property, violation};
use crate::sim::context::{Checked, Context};
use crate::sim::coverage::Situation;
use crate::sim::events::{Action, HostTask};
use crate::sim::faults::{Damage, DiskFault};
use crate::storage::faults::{DiskRequest, DiskRules, DiskStatus, Failure, Kind, Stall, Survival, When};
use crate::storage::faulty::batch_size_bytes;
use crate::storage::memory::MemoryDisk;
use crate::storage::{Snapshots, StorageError};
use crate::util::mutants::mutant;

/// Decides when a node writes its commit index and quarantine state to disk.
#[derive(Default)]
pub(super) struct StoreRecords {
    notes: StoreNotes,
    /// The node's term and commit index when it queued its last commit record.
    queued_at: (Term, Index),
}

impl Incarnation {
    /// Queues a write of the node's commit index or quarantine state, if one is due.
    pub(super) fn queue_records(&mut self, now_us: u64) {
        let mut has_commit = false;
        self.records.notes.after_turn(now_us, &mut self.node, &mut |job| {
            has_commit |= matches!(job, Job::Committed(_));
            self.queue.add(job);
        });
        if has_commit {
            let status = self.node.status();
            self.records.queued_at = (status.hard_state.current_term, status.commit);
        }
    }

    /// Checks that the term and entries behind a commit index are on disk before the index is
    /// stored. The node may crash right after this write.
    fn check_commit_record(&self, entry: Base) -> Result<(), String> {
        let (hard_state, last, _) = self.storage.disk().durable();
        let (term, commit) = self.records.queued_at;
        let flaw = if hard_state.current_term < term {
            format!("it is in term {term} and its disk in term {}", hard_state.current_term)
        } else if entry.position.index > last.index.min(commit) {
            format!("its commit index is {commit} and its disk ends at {last}")
        } else {
            return Ok(());
        };
        Err(format!("records entry {} as committed, but {flaw}", entry.position))
    }
}

const fn is_record(call: &StoreCall<'_>) -> bool {
    !matches!(call, StoreCall::Persist(_))
}

impl Host {
    /// Writes all queued storage jobs to disk as one group. Does nothing while the previous group
    /// is still being written.
    pub(in crate::sim) fn start_writing(&mut self, ctx: &mut Context<'_>) -> CheckResult {
        let Self { running: Some(incarnation), disk_faults, .. } = self else { return Ok(()) };
        if !incarnation.storing.writes.is_empty() || incarnation.queue.calls().next().is_none() {
            return Ok(());
        }
        // A disk stall delays only log writes. Fault injection on a real node works the same way.
        let is_stalled = disk_faults.is_stalled() && !incarnation.queue.writes.is_empty();
        if is_stalled {
            return Ok(());
        }
        let group = std::mem::take(&mut incarnation.queue);
        group.calls().take_while(is_record).try_for_each(|call| self.store_record(ctx, call))?;
        if group.writes.is_empty() { Ok(()) } else { self.write_group(ctx, group) }
    }

    fn write_group(&mut self, ctx: &mut Context<'_>, group: Group) -> CheckResult {
        let Self { running: Some(incarnation), disk_faults, .. } = self else {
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
                if ctx.is_memory_corrupted() {
                    ctx.corruption_detected();
                    return Ok(());
                }
                return violation(Property::Assertion, || format!("{}: its store refuses a write: {error}", self.id));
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
        let wait_us = fate.delay_us.unwrap_or(0);
        self.schedule(ctx, wait_us, HostTask::Synced { point, result: fate.result, survives: fate.survives });
        Ok(())
    }

    /// Executes a store call that isn't a log write, such as recording the commit index. Such calls
    /// take no virtual time.
    fn store_record(&mut self, ctx: &mut Context<'_>, call: StoreCall<'_>) -> CheckResult {
        let id = self.id;
        let is_checked = self.is_checked;
        let Some(incarnation) = &mut self.running else { return Ok(()) };
        match call {
            StoreCall::NoteCommitted(entry) => {
                incarnation
                    .check_commit_record(entry)
                    .or_else(|reason| violation(Property::Promise, || format!("{id} {reason}")))?;
            }
            StoreCall::BeginQuarantine(_) => {
                ctx.coverage.hit(Situation::LossReported);
                ctx.checker.quarantine_stored(id);
            }
            StoreCall::EndQuarantine if is_checked => {
                self.damaged = self.has_corrupt_snapshots;
                ctx.checker.quarantine_cleared(id);
            }
            StoreCall::EndQuarantine | StoreCall::Persist(_) => {}
        }
        call.apply(&mut incarnation.storage)
            .or_else(|error| violation(Property::Assertion, || format!("{id}: {error}")))
    }

    pub(in crate::sim) fn finish_sync(
        &mut self,
        ctx: &mut Context<'_>,
        point: SyncPoint,
        result: DiskStatus,
        survives: Survival,
    ) -> Checked<Vec<Action>> {
        let id = self.id;
        let Some(incarnation) = &mut self.running else { return Ok(Vec::new()) };
        let group = std::mem::take(&mut incarnation.storing);
        let since_us = std::mem::replace(
            &mut incarnation.unsynced_since_us,
            (!incarnation.queue.writes.is_empty()).then_some(ctx.now_us()),
        );
        incarnation.node.meters().sync.add(since_us.map_or(0, |since_us| ctx.now_us() - since_us));
        let written = incarnation.storage.disk().unsynced() > 0;
        if mutant!("ignore_failed_sync", false, result == DiskStatus::Failed && written) {
            return Ok(vec![self.input(NodeInput::Persisted(point))]);
        }
        if result == DiskStatus::Done || survives == Survival::Kept {
            if let Err(error) = incarnation.storage.sync() {
                violation(Property::Assertion, || format!("{id}: {error}"))?;
            }
            if self.is_checked {
                ctx.checker.synced(id, point.number)?;
            }
        }
        if result != DiskStatus::Done {
            let situation = match (result, written) {
                (DiskStatus::NoSpace, _) => Situation::NoSpace,
                (_, true) => Situation::SyncFailed,
                (_, false) => Situation::WriteFailed,
            };
            ctx.coverage.hit(situation);
            let halt = if result == DiskStatus::NoSpace {
                self.halt("the disk is full", HaltReason::InjectedNoSpace)
            } else {
                self.halt("injected fault: its disk failed", HaltReason::Injected)
            };
            return Ok(vec![halt]);
        }
        group.calls().skip_while(is_record).skip(1).try_for_each(|call| self.store_record(ctx, call))?;
        ctx.coverage.hit_if(Situation::GroupCommit, group.writes.len() > 1);
        ctx.log(|| format!("{id} synced {}", point.number));
        Ok(vec![self.input(NodeInput::Persisted(point)), Action::StartWriting { host: self.index() }])
    }

    pub(in crate::sim) fn finish_snapshot(
        &mut self,
        ctx: &mut Context<'_>,
        request: SnapshotRequest,
        digest: Digest,
        frozen: Frozen,
        result: DiskStatus,
    ) -> Checked<Option<Action>> {
        let free_bytes = self.free_bytes(ctx);
        let Some(incarnation) = &mut self.running else { return Ok(None) };
        incarnation.taking_snapshot = false;
        if result != DiskStatus::Done {
            ctx.coverage.hit(Situation::SnapshotWriteFailed);
            return Ok(Some(self.halt("its snapshot could not be written", HaltReason::Injected)));
        }
        let needed_bytes = incarnation.node.sizes().state_bytes + ctx.plan.limits.stop_floor_bytes();
        if free_bytes.is_some_and(|free| free < needed_bytes) {
            ctx.coverage.hit(Situation::SnapshotAbandoned);
            return Ok(Some(self.input(NodeInput::SnapshotPostponed)));
        }
        let written = incarnation.snapshots.write(request.last, frozen);
        let Ok((size_bytes, checksum)) = written else {
            return violation(Property::Assertion, || format!("{}: {written:?}", self.id)).map(|()| None);
        };
        ctx.coverage.hit_if(Situation::SnapshotTakenWhileInstalling, incarnation.installing);
        let SnapshotRequest { last, chain, configuration, proposed_at_us } = request;
        let meta = SnapshotMeta { last, chain, configuration, proposed_at_us, digest, size_bytes, checksum };
        Ok(Some(self.input(NodeInput::SnapshotWritten(meta))))
    }

    /// Rebuilds the state machine from a received snapshot. The caller must perform the returned
    /// action and then call `end_restore`.
    pub(in crate::sim) fn begin_restore(
        &mut self,
        ctx: &mut Context<'_>,
        meta: SnapshotMeta,
    ) -> Checked<Option<Action>> {
        let Some(incarnation) = &mut self.running else { return Ok(None) };
        incarnation.installing = false;
        match rebuild(&*incarnation.snapshots, &meta, ctx.plan.session_limits) {
            Ok(state) => {
                ctx.coverage.hit_if(Situation::SessionRestored, !state.sessions().is_empty());
                incarnation.restoring = true;
                Ok(Some(self.input(NodeInput::Restored { meta, state })))
            }
            // The snapshot was corrupted after its last chunk was written.
            Err(_) if self.damaged => Ok(Some(self.halt("its snapshot cannot be read", HaltReason::Injected))),
            Err(error) => violation(Property::Snapshots, || format!("{}: {error}", self.id)).map(|()| None),
        }
    }

    pub(in crate::sim) const fn end_restore(&mut self) {
        if let Some(incarnation) = &mut self.running {
            incarnation.restoring = false;
        }
    }

    pub(in crate::sim) fn read_snapshot_chunk(
        &mut self,
        ctx: &mut Context<'_>,
        request: ChunkRequest,
    ) -> Option<Action> {
        let incarnation = self.running.as_mut()?;
        let before = incarnation.snapshot_progress.insert(request.to, request.offset).unwrap_or(0);
        let is_restart = request.offset == 0 && before > 0;
        let is_later_chunk = request.offset > 0;
        let read = read_chunk(&*incarnation.snapshots, request);
        ctx.coverage.hit_if(Situation::RotFoundWhileRunning, matches!(read, NodeInput::SnapshotDamaged(_)));
        ctx.coverage.hit_if(Situation::SnapshotStartedAgain, is_restart);
        ctx.coverage.hit_if(Situation::SnapshotSeveralChunks, is_later_chunk);
        Some(self.input(read))
    }

    const fn halt(&self, reason: &'static str, cause: HaltReason) -> Action {
        Action::Halt { host: self.index(), reason, cause }
    }
}

// Disk faults and damage.
impl Host {
    #[cfg(test)]
    pub(in crate::sim) const fn disk_faults(&self) -> &crate::storage::faults::DiskFaults {
        &self.disk_faults
    }

    pub(in crate::sim) fn set_disk_rules(&mut self, rules: DiskRules) {
        self.disk_faults.set_rules(rules);
    }

    pub(in crate::sim) fn break_disk(&mut self, ctx: &Context<'_>, fault: DiskFault) {
        let mut rules = ctx.plan.disk.clone();
        let next = |kind| vec![Failure { kind, when: When::Nth(1) }];
        match fault {
            DiskFault::Slow { latency_us } => rules.latency_us += latency_us,
            DiskFault::StallOnce { stall_us } => rules.stall = Some(Stall::OnceUs(stall_us)),
            DiskFault::Stall => rules.stall = Some(Stall::UntilHealed),
            DiskFault::FailSync => rules.failures = next(Kind::Sync),
            DiskFault::FailWrite => rules.failures = next(Kind::Write),
            DiskFault::FailSnapshot => rules.failures = next(Kind::SnapshotWrite),
            DiskFault::Full { space_bytes } => rules.space_bytes = Some(space_bytes),
        }
        self.disk_faults.set_rules(rules);
    }

    pub(in crate::sim) fn heal_disk(&mut self, ctx: &mut Context<'_>) -> CheckResult {
        let rules = ctx.plan.disk.clone();
        ctx.coverage.hit_if(Situation::DiskStalled, self.disk_faults.is_stalled());
        self.disk_faults.set_rules(rules);
        self.start_writing(ctx)
    }

    /// Records that the disk may have lost data, and tells the safety checker to expect the loss.
    pub(in crate::sim) fn mark_damaged(&mut self, ctx: &mut Context<'_>) {
        ctx.checker.damaged(self.id);
        self.damaged = true;
    }

    pub(in crate::sim) fn corrupt_snapshots(&mut self, ctx: &mut Context<'_>) {
        self.mark_damaged(ctx);
        self.has_corrupt_snapshots = true;
        self.disk.rot_snapshots();
    }

    /// Updates the coverage counters just before the node is crashed and its disk is damaged.
    pub(in crate::sim) fn count_upcoming_damage(&self, ctx: &mut Context<'_>) {
        ctx.coverage.hit_if(Situation::DamagedAgain, self.damaged);
        ctx.coverage.hit_if(Situation::DamageAfterUnsyncedSurvived, self.has_unsynced_survivors);
    }

    /// Damages the disk of a stopped node.
    pub(in crate::sim) fn damage_disk(&mut self, ctx: &mut Context<'_>, damage: Damage) {
        self.mark_damaged(ctx);
        let disk = self.disk.clone();
        let (_, last, _) = disk.durable();
        let index_at = |permille: u64| Index(1 + last.index.0 * permille / 1000);
        if let Damage::Entry { permille } | Damage::Tail { permille } = damage
            && permille % 2 == 0
        {
            disk.doubt_mark();
        }
        match damage {
            Damage::Entry { permille } => {
                ctx.coverage.hit_if(Situation::RotLogEntry, last.index > Index::ZERO);
                disk.rot_entry(index_at(permille));
            }
            Damage::Tail { permille } => {
                ctx.coverage.hit_if(Situation::RotLogTail, last.index >= index_at(permille));
                disk.lose_synced_from(index_at(permille));
            }
            Damage::Snapshot => {
                ctx.coverage.hit(Situation::RotSnapshot);
                disk.rot_snapshots();
            }
            Damage::Fence => {
                disk.lose_fence();
                self.has_lost_vote = true;
            }
        }
    }

    /// Restores a stopped node's disk from a volume snapshot. The peers' handshakes cannot detect
    /// this rollback.
    pub(in crate::sim) fn roll_back_disk(&mut self, ctx: &mut Context<'_>, copy: MemoryDisk) {
        self.disk = copy;
        ctx.coverage.hit(Situation::DiskRestored);
        ctx.checker.rolled_back(self.id);
    }

    /// Gives a stopped node an outdated or empty disk, which its peers will refuse.
    pub(in crate::sim) fn replace_disk(&mut self, disk: MemoryDisk) {
        self.disk = disk;
        self.is_replaced = true;
        self.disable_checker();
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
