//! Starts, halts and crashes simulated nodes.

use super::Incarnation;
use super::disk::rebuild;
use super::lease_settings::promised_ticks;
use super::{Host, Hosts, PlannedCrash, node_id};
use crate::machine::ReplicatedState;
use crate::machine::kv::KvStore;
use crate::node::Node;
use crate::node::tracer::Tracer;
use crate::raft::{Raft, Recovered, Remembered, Role, Ticks};
use crate::safety::trace::TraceRecord;
use crate::safety::{CheckResult, Property, Violation, violation};
use crate::sim::context::{Checked, Context};
use crate::sim::coverage::Situation;
use crate::sim::events::HostTask;
use crate::sim::invariants::Invariants;
use crate::storage::Storage;
use crate::storage::faults::Survival;
use crate::storage::memory::MemoryStorage;
use crate::storage::{Identity, StorageError};

impl Host {
    /// Opens a host's store for a new incarnation. Returns `None` if the node can never start
    /// again.
    pub(in crate::sim) fn open_disk(&mut self, ctx: &mut Context<'_>) -> Checked<Option<(MemoryStorage, Recovered)>> {
        let id = self.id;
        self.incarnation += 1;
        self.planned_crash = None;
        // Tickets (request ids) are unique only until the node restarts. Reuse a few, so that a
        // late answer from before the restart can collide with a new request.
        self.last_ticket = self.last_ticket.saturating_sub(4);
        let configuration = self.options.configuration.clone();
        let identity = Identity { cluster: u128::from(ctx.plan.seed), node: id, configuration };
        let to_violation = |error: &StorageError| {
            Box::new(Violation { property: Property::Assertion, evidence: format!("{id}: {error}") })
        };
        match self.disk.open(&identity) {
            Ok(mut storage) => {
                let loaded = storage.load().map_err(|error| to_violation(&error))?;
                self.notes = loaded.notes.into();
                self.damage = storage.damage().or_else(|| loaded.recovered.quarantine.clone());
                Ok(Some((storage, loaded.recovered)))
            }
            Err(StorageError::Amnesia { .. }) => {
                self.is_permanently_down = true;
                ctx.coverage.hit(Situation::FenceLost);
                ctx.log(|| format!("{id} has lost its vote and cannot run again"));
                Ok(None)
            }
            Err(error) => Err(to_violation(&error)),
        }
    }

    /// Starts a node on its opened store. The node stays down if its log can never be repaired.
    pub(in crate::sim) fn boot(
        &mut self,
        ctx: &mut Context<'_>,
        storage: MemoryStorage,
        recovered: Recovered,
        has_met_peers: bool,
    ) -> CheckResult {
        let id = self.id;
        let is_checked = self.is_checked;
        let is_resumed =
            recovered.quarantine.is_some() && !ctx.checker.is_quarantined(id) && ctx.checker.has_stored_quarantine(id);
        ctx.coverage.hit_if(Situation::QuarantineResumed, is_checked && is_resumed);
        if is_checked {
            ctx.checker.booted(id, &recovered)?;
        }
        ctx.coverage.hit_if(Situation::RestartWithLog, !recovered.entries.is_empty());
        ctx.coverage.hit_if(Situation::RestartWithSnapshot, recovered.snapshot.is_some());
        ctx.coverage.hit_if(Situation::QuarantineEntered, recovered.quarantine.is_some());
        self.damaged = recovered.quarantine.is_some();
        self.has_corrupt_snapshots = false;
        if is_checked
            && recovered.quarantine.is_some()
            && recovered.configuration(&self.options.configuration).voters() == [id]
        {
            // The node may have lost log entries and is the only voter, so no peer can restore
            // them.
            self.is_permanently_down = true;
            ctx.coverage.hit_if(Situation::OnlyVoterLost, ctx.checker.members().voters() != [id]);
            return Ok(());
        }
        let limits = ctx.plan.session_limits;
        let state = match &recovered.snapshot {
            None => ReplicatedState::with_limits(Box::new(KvStore::new()), limits),
            Some(meta) => match rebuild(&*storage.snapshots(), meta, limits) {
                Ok(state) => {
                    ctx.coverage.hit_if(Situation::SessionRestored, !state.sessions().is_empty());
                    state
                }
                Err(error) => return violation(Property::Snapshots, || format!("{id}: {error}")),
            },
        };
        let seed = self.seed.wrapping_add(recovered.epoch.0.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let tracer = ctx
            .trace
            .node_sink(id)
            .filter(|_| is_checked)
            .map(|sink| Tracer::boot(sink, ctx.now_us(), &self.options.configuration, &recovered));
        let clock_us = self.clock.uptime_us(ctx.now_us());
        let lease_ticks = self.settings.start(&self.options, clock_us);
        let remembered = Remembered { committed: storage.committed(), lease_ticks, has_met_peers };
        let raft = Raft::resume(self.options.clone(), recovered, remembered, seed).with_limits(ctx.plan.limits);
        let node = Node::new(raft, state, ctx.plan.client_timeout_ticks);
        let promise = self.promise.take().filter(|_| is_checked);
        let invariants = Invariants::new((self.options.clone(), ctx.plan.limits), node.status(), clock_us, promise);
        ctx.checker.set_node_bounds(&self.options, ctx.plan.limits, ctx.plan.fills_disks);
        self.running = Some(Incarnation::new(node, storage, tracer, invariants));
        self.clock.restart(ctx.now_us());
        let first_tick_us = ctx.timing.below(self.clock.tick_us());
        self.schedule(ctx, first_tick_us, HostTask::Tick);
        Ok(())
    }

    /// Schedules a node to start after `wait_us`, unless it has been started by then.
    pub(in crate::sim) fn start_later(&self, ctx: &mut Context<'_>, wait_us: u64) {
        self.schedule(ctx, wait_us, HostTask::Start);
    }

    /// Sets the election timeout and lease setting for the node's next start.
    pub(in crate::sim) fn reconfigure(&mut self, ctx: &mut Context<'_>, timeout_ticks: Ticks, leases: bool) {
        let options = &mut self.options;
        let before = promised_ticks(options);
        options.election_timeout_ticks = timeout_ticks;
        // Enable leases only if the plan has them. In other plans, clocks may drift too much for
        // leases to be safe.
        options.leases = leases && ctx.plan.options.leases;
        ctx.coverage.hit_if(Situation::PromiseShortened, promised_ticks(options) < before);
    }

    /// Records in the traces that the node is stopping itself.
    pub(in crate::sim) fn trace_halt(&mut self, ctx: &mut Context<'_>, reason: &str) {
        ctx.log(|| format!("{} halts: {reason}", self.id));
        if let Some(tracer) = self.running.as_mut().and_then(|incarnation| incarnation.tracer.take()) {
            tracer.finish(ctx.now_us(), TraceRecord::Crash { reason: Some(reason.to_owned()) });
        }
    }

    /// Prevents the node from ever starting again.
    pub(in crate::sim) const fn retire(&mut self) {
        self.is_permanently_down = true;
    }

    pub(in crate::sim) const fn set_planned_crash(&mut self, crash: Option<PlannedCrash>) {
        self.planned_crash = crash;
    }

    /// Advances the countdown to the planned crash. Call this before executing each output. Returns
    /// the crash when it is due, in which case the output must not be executed.
    pub(in crate::sim) fn count_down_to_crash(&mut self) -> Option<PlannedCrash> {
        let crash = self.planned_crash.as_mut()?;
        if crash.outputs_left == 0 {
            return Some(*crash);
        }
        crash.outputs_left -= 1;
        None
    }

    /// Cancels the node's scheduled restart and any planned crash.
    #[cfg(test)]
    pub(in crate::sim) fn cancel_restart_and_crash(&mut self) {
        self.planned_crash = None;
        if self.running.is_none() {
            self.incarnation += 1;
        }
    }
}

impl Hosts {
    /// Crashes a node. If `power` is set, the host loses power and unsynced writes may be lost.
    /// Returns the client operations that the node had not answered, or `None` if it was already
    /// down.
    pub(in crate::sim) fn crash(
        &mut self,
        ctx: &mut Context<'_>,
        host: usize,
        power: bool,
    ) -> Checked<Option<Vec<u64>>> {
        let id = node_id(host);
        let this = &mut self.hosts[host];
        this.planned_crash = None;
        let Some(incarnation) = this.running.take() else { return Ok(None) };
        this.settings.stop(this.clock.uptime_us(ctx.now_us()));
        this.promise = incarnation.invariants.lasting_promise();
        let unsynced = this.disk.unsynced();
        let fates = if power { this.disk_faults.crash(unsynced) } else { vec![Survival::Kept; unsynced] };
        this.disk.crash(|position| fates.get(position).copied().unwrap_or(Survival::Lost));
        this.incarnation += 1;
        let kept = fates.iter().take_while(|fate| **fate == Survival::Kept).count();
        this.has_unsynced_survivors |= kept > 0;
        let torn = fates.get(kept) == Some(&Survival::Torn);
        ctx.trace.add_to_fingerprint([id.0, kept as u64, unsynced as u64]);
        ctx.log(|| {
            format!(
                "{id} {}, {kept} of {unsynced} unsynced writes survive",
                if power { "loses power" } else { "crashes" }
            )
        });
        let is_next = |other: &Host| other.leader_term().is_some() && other.transfer_target == Some(id);
        ctx.coverage.hit_if(Situation::NextLeaderCrashed, self.hosts.iter().any(is_next));
        let leads = incarnation.role == Role::Leader;
        self.leader_crashed |= leads;
        ctx.coverage.hit_if(Situation::LeaderCrashed, leads);
        ctx.coverage
            .hit_if(Situation::LeaderCrashedUnsynced, leads && (unsynced > 0 || !incarnation.queue.writes.is_empty()));
        ctx.coverage.hit_if(Situation::CandidateCrashed, incarnation.role == Role::Candidate);
        ctx.coverage.hit_if(
            Situation::VoteUnsyncedAtCrash,
            incarnation.queue.writes.iter().any(|write| write.hard_state.is_some()) || torn,
        );
        ctx.coverage.hit_if(Situation::PowerLostWrite, power && kept < unsynced);
        ctx.coverage.hit_if(Situation::PowerKeptWrite, power && kept > 0);
        ctx.coverage.hit_if(Situation::PowerTornWrite, power && torn);
        ctx.coverage.hit_if(Situation::CrashWhileInstalling, incarnation.installing);
        ctx.coverage.hit_if(Situation::CrashWhileTaking, incarnation.taking_snapshot);
        ctx.coverage.hit_if(Situation::CrashWhileJoint, incarnation.members.is_joint());
        if self.hosts[host].is_checked {
            ctx.checker.crashed(id, kept, torn)?;
        }
        let Incarnation { tickets, tracer, .. } = incarnation;
        if let Some(tracer) = tracer {
            tracer.finish(ctx.now_us(), TraceRecord::Crash { reason: None });
        }
        ctx.coverage.hit_if(Situation::AllDown, self.hosts.iter().all(|host| !host.is_up()));
        Ok(Some(tickets.into_values().collect()))
    }
}
