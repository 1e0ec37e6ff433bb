//! Starts, halts and crashes simulated nodes.

use super::{Host, Incarnation, disk};
use crate::check::trace::TraceRecord;
use crate::check::{CheckResult, Property, Violation, broken};
use crate::machine::ReplicatedState;
use crate::machine::kv::KvStore;
use crate::node::Node;
use crate::node::driver::HaltReason;
use crate::node::tracer::Tracer;
use crate::raft::{Raft, Recovered, Remembered, Role};
use crate::sim::HostEventKind;
use crate::sim::coverage::Situation;
use crate::sim::invariants::Invariants;
use crate::sim::workload::Response;
use crate::sim::world::{SimEvent, World};
use crate::storage::faults::Survival;
use crate::storage::memory::MemoryStorage;
use crate::storage::{Identity, Storage, StorageError};

impl World<'_> {
    /// Opens a host's store for a new incarnation. Returns `None` if the node can never start
    /// again.
    fn open_disk(&mut self, host: usize) -> Result<Option<(MemoryStorage, Recovered)>, Box<Violation>> {
        self.record_store_start(host);
        let id = Self::id(host);
        let this = &mut self.hosts[host];
        this.incarnation += 1;
        this.crash_after = None;
        // Tickets (request ids) are unique only until the node restarts. Reuse a few, so that a
        // late answer from before the restart can collide with a new request.
        this.last_ticket = this.last_ticket.saturating_sub(4);
        let configuration = this.options.configuration.clone();
        let identity = Identity { cluster: u128::from(self.plan.seed), node: id, configuration };
        let to_violation = |error: &StorageError| {
            Box::new(Violation { property: Property::Assertion, evidence: format!("{id}: {error}") })
        };
        match this.disk.open(&identity) {
            Ok(mut storage) => {
                let loaded = storage.load().map_err(|error| to_violation(&error))?;
                this.notes = loaded.notes.into();
                Ok(Some((storage, loaded.recovered)))
            }
            Err(StorageError::Amnesia { .. }) => {
                this.dead = true;
                self.report_halted(
                    host,
                    "its store has lost the vote of its node, so it cannot run again",
                    HaltReason::Corrupt,
                );
                self.coverage.hit(Situation::FenceLost);
                self.trace.line(self.now_us, || format!("{id} has lost its vote and cannot run again"));
                Ok(None)
            }
            Err(error) => Err(to_violation(&error)),
        }
    }

    /// Starts a node from the contents of its disk.
    pub(in crate::sim) fn boot(&mut self, host: usize) -> CheckResult {
        let id = Self::id(host);
        if self.hosts[host].dead || self.hosts[host].running.is_some() {
            return Ok(());
        }
        let Some((storage, recovered)) = self.open_disk(host)? else { return Ok(()) };
        let is_checked = self.is_checked(host);
        let is_resumed = recovered.quarantine.is_some()
            && !self.checker.is_quarantined(id)
            && self.checker.has_stored_quarantine(id);
        self.coverage.hit_if(Situation::QuarantineResumed, is_checked && is_resumed);
        if is_checked {
            self.checker.booted(id, &recovered)?;
        }
        let this = &mut self.hosts[host];
        self.coverage.hit_if(Situation::RestartWithLog, !recovered.entries.is_empty());
        self.coverage.hit_if(Situation::RestartWithSnapshot, recovered.snapshot.is_some());
        self.coverage.hit_if(Situation::QuarantineEntered, recovered.quarantine.is_some());
        this.damaged = recovered.quarantine.is_some();
        this.has_rotten_snapshots = false;
        if is_checked
            && recovered.quarantine.is_some()
            && recovered.configuration(&this.options.configuration).voters() == [id]
        {
            // The node may have lost log entries and is the only voter, so no peer can restore
            // them.
            this.dead = true;
            self.coverage.hit_if(Situation::OnlyVoterLost, self.checker.members().voters() != [id]);
            return Ok(());
        }
        let limits = self.plan.session_limits;
        let state = match &recovered.snapshot {
            None => ReplicatedState::with_limits(Box::new(KvStore::new()), limits),
            Some(meta) => match disk::rebuild(&*storage.snapshots(), meta, limits) {
                Ok(state) => {
                    self.coverage.hit_if(Situation::SessionRestored, !state.sessions().is_empty());
                    state
                }
                Err(error) => return broken(Property::Snapshots, || format!("{id}: {error}")),
            },
        };
        let seed = this.seed.wrapping_add(recovered.epoch.0.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let tracer = self
            .node_traces
            .as_ref()
            .filter(|_| is_checked)
            .map(|traces| Tracer::boot(traces.of(id), self.now_us, &this.options.configuration, &recovered));
        let clock_us = this.clock.uptime_us(self.now_us);
        let lease_ticks = this.settings.start(&this.options, clock_us);
        let has_met_peers = self.handshakes.as_ref().is_some_and(|handshakes| handshakes.has_met_peers(host));
        let remembered = Remembered { committed: storage.committed(), lease_ticks, has_met_peers };
        let raft = Raft::resume(this.options.clone(), recovered, remembered, seed).with_limits(self.plan.limits);
        let node = Node::new(raft, state, self.plan.client_timeout_ticks);
        let promise = this.promise.take().filter(|_| is_checked);
        let invariants = Invariants::new((this.options.clone(), self.plan.limits), node.status(), clock_us, promise);
        self.checker.set_node_bounds(&this.options, self.plan.limits);
        this.running = Some(Incarnation::new(node, storage, tracer, invariants));
        self.reset_peer_directory(host);
        self.start_clock(host);
        if !self.healing.has_begun() {
            self.replay_former_incarnation(host);
        }
        self.report_started(host);
        // Run the node once without inputs, so that it reports what it found on disk.
        self.turn(host, std::iter::empty())
    }

    /// Starts a node's clock, with its first tick at a random offset.
    fn start_clock(&mut self, host: usize) {
        let this = &mut self.hosts[host];
        this.clock.restart(self.now_us);
        let incarnation = this.incarnation;
        let tick_us = this.clock.tick_us();
        let wait_us = self.timing.below(tick_us);
        self.schedule(wait_us, SimEvent::Tick { host, incarnation });
    }

    /// Stops a node after a disk failure. In a seeded run, the disk is then healed and the node
    /// restarts later.
    pub(super) fn halt(&mut self, host: usize, reason: &str) -> CheckResult {
        self.trace.line(self.now_us, || format!("{} halts: {reason}", Self::id(host)));
        if let Some(tracer) = self.hosts[host].running.as_mut().and_then(|incarnation| incarnation.tracer.take()) {
            tracer.finish(self.now_us, TraceRecord::Crash { reason: Some(reason.to_owned()) });
        }
        if self.is_driven() {
            // The external driver decides when to heal the disk and restart the node.
            self.report_halted(host, reason, HaltReason::OnPurpose);
            return self.crash_for(host, true, None);
        }
        let down_us = 100_000 + self.timing.below(900_000);
        self.crash_for(host, true, Some(down_us).filter(|_| !self.interventions.is_in_progress()))?;
        let disk = self.plan.disk.clone();
        self.hosts[host].disk_faults.set_rules(disk);
        Ok(())
    }

    /// Crashes a node, and restarts it after `down_us` if that is set. If `power` is set, the host
    /// loses power and unsynced writes may be lost.
    pub(in crate::sim) fn crash_for(&mut self, host: usize, power: bool, down_us: Option<u64>) -> CheckResult {
        let id = Self::id(host);
        let this = &mut self.hosts[host];
        this.crash_after = None;
        let Some(incarnation) = this.running.take() else { return Ok(()) };
        this.settings.stop(this.clock.uptime_us(self.now_us));
        this.promise = incarnation.invariants.lasting_promise();
        let unsynced = this.disk.unsynced();
        let fates = if power { this.disk_faults.crash(unsynced) } else { vec![Survival::Kept; unsynced] };
        this.disk.crash(|position| fates.get(position).copied().unwrap_or(Survival::Lost));
        this.incarnation += 1;
        let kept = fates.iter().take_while(|fate| **fate == Survival::Kept).count();
        this.has_unsynced_survivors |= kept > 0;
        let torn = fates.get(kept) == Some(&Survival::Torn);
        self.trace.add_to_fingerprint([id.0, kept as u64, unsynced as u64]);
        self.trace.line(self.now_us, || {
            format!(
                "{id} {}, {kept} of {unsynced} unsynced writes survive",
                if power { "loses power" } else { "crashes" }
            )
        });
        let is_next = |other: &Host| other.leader_term().is_some() && other.transfer_target == Some(id);
        self.coverage.hit_if(Situation::NextLeaderCrashed, self.hosts.iter().any(is_next));
        let leads = incarnation.role == Role::Leader;
        self.leader_crashed |= leads;
        self.coverage.hit_if(Situation::LeaderCrashed, leads);
        self.coverage
            .hit_if(Situation::LeaderCrashedUnsynced, leads && (unsynced > 0 || !incarnation.queue.writes.is_empty()));
        self.coverage.hit_if(Situation::CandidateCrashed, incarnation.role == Role::Candidate);
        self.coverage.hit_if(
            Situation::VoteUnsyncedAtCrash,
            incarnation.queue.writes.iter().any(|write| write.hard_state.is_some()) || torn,
        );
        self.coverage.hit_if(Situation::PowerLostWrite, power && kept < unsynced);
        self.coverage.hit_if(Situation::PowerKeptWrite, power && kept > 0);
        self.coverage.hit_if(Situation::PowerTornWrite, power && torn);
        self.coverage.hit_if(Situation::CrashWhileInstalling, incarnation.installing);
        self.coverage.hit_if(Situation::CrashWhileTaking, incarnation.taking_snapshot);
        self.coverage.hit_if(Situation::CrashWhileJoint, incarnation.members.is_joint());
        if self.is_checked(host) {
            self.checker.crashed(id, kept, torn)?;
        }
        let Incarnation { tickets, inbox, tracer, .. } = incarnation;
        if let Some(tracer) = tracer {
            tracer.finish(self.now_us, TraceRecord::Crash { reason: None });
        }
        drop(inbox);
        self.drop_pending_requests(host);
        for operation in tickets.into_values() {
            self.respond(operation, Response::Disconnected);
        }
        self.coverage.hit_if(Situation::AllDown, self.hosts.iter().all(|host| !host.is_up()));
        if let Some(down_us) = down_us {
            self.start_later(host, down_us);
        }
        self.report_planned(host, || HostEventKind::Crashed);
        Ok(())
    }

    /// Stops a node that has learned of its removal, as a real node would. Sometimes restarts it,
    /// as a process supervisor would.
    pub(super) fn end_if_removed(&mut self, host: usize) -> CheckResult {
        let is_removed = |node: &Node| matches!(node.ended(), Some((_, HaltReason::Removed)));
        if self.is_driven() || self.is_observed() || !self.hosts[host].node().is_some_and(is_removed) {
            return Ok(());
        }
        let restarts = !self.healing.has_begun() && self.timing.chance(1, 4);
        self.coverage.hit_if(Situation::RemovedNodeEnded, !restarts);
        self.hosts[host].dead = !restarts;
        self.crash_for(host, false, restarts.then_some(300_000))
    }

    /// Schedules a node to start after `wait_us`, unless it has been started by then.
    pub(in crate::sim) fn start_later(&mut self, host: usize, wait_us: u64) {
        let incarnation = self.hosts[host].incarnation;
        self.schedule(wait_us, SimEvent::Start { host, incarnation });
    }
}
