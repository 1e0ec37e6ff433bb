//! The events of a run, and the queue that orders them in virtual time.
//!
//! Virtual time jumps from one event to the next. Events that are due at the same time run in the
//! order in which they were scheduled, so a run depends only on its plan.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::clients::Response;
use super::faults::{Damage, DiskFault, Heal};
use crate::machine::Frozen;
use crate::machine::sessions::SessionRequest;
use crate::model::HaltReason;
use crate::node::{Applier, NodeInput};
use crate::raft::{ChunkRequest, Digest, Envelope, SnapshotMeta, SnapshotRequest, SyncPoint};
use crate::storage::faults::{DiskStatus, Survival};
use crate::storage::memory::MemoryDisk;

/// A scheduled event of a run. `host` is an index into the list of hosts.
pub(super) enum SimEvent {
    /// A timer or background task of a host. It is ignored if the node has started or stopped since
    /// the event was scheduled.
    Host {
        host: usize,
        incarnation: u64,
        task: HostTask,
    },
    Deliver {
        envelope: Envelope,
        receiver_incarnation: u64,
    },
    /// Injects a planned fault. `involved` is the host whose event triggered the fault, if any.
    Fault {
        fault_index: usize,
        involved: Option<usize>,
    },
    /// An operator sends a request to a leader that is cut off.
    RequestFromStranded {
        host: usize,
    },
    /// Injects a second fault after this host has noticed in-memory corruption.
    SecondFault {
        host: usize,
    },
    /// Every node dials its peers.
    Dial,
    /// Ends a fault, unless `Nemesis::cancel_heals` was called after the fault began.
    Heal {
        heal: Heal,
        generation: u64,
    },
    /// A client starts its next operation.
    Invoke {
        client: usize,
    },
    LocalRead,
    CpuStall,
    RequestArrives {
        operation: u64,
        host: usize,
    },
    /// A timed-out attempt of a session command finally reaches a node.
    LateCopy {
        host: usize,
        request: SessionRequest,
    },
    /// A response reaches its client.
    Respond {
        operation: u64,
        response: Response,
    },
    ClientTimeout {
        operation: u64,
    },
    /// Faults stop and healing begins.
    EndOfFaults,
    CheckProgress,
    #[cfg(test)]
    Observer(super::observers::ObserverEvent),
    /// Replaces a node's data directory with an older copy or an empty one.
    ReplaceDataDir,
}

/// A timer that expires, or background work that completes, on one host.
pub(super) enum HostTask {
    Start,
    Tick,
    /// The node processes its queued inputs as one batch.
    ProcessInputs,
    Synced {
        point: SyncPoint,
        result: DiskStatus,
        survives: Survival,
    },
    SnapshotWritten {
        request: SnapshotRequest,
        digest: Digest,
        frozen: Frozen,
        result: DiskStatus,
    },
    Restore(SnapshotMeta),
    ReadChunk(ChunkRequest),
    /// A slow state machine completes a batch of work.
    Work(Box<Applier>),
}

/// A step that one part of the simulator asks the `World` to perform immediately.
///
/// Most actions run or crash a node. That affects the network, the clients and the checks, so only
/// the world can do it. A step is also an action if it must come after a node has run or crashed.
pub(super) enum Action {
    Input {
        host: usize,
        input: NodeInput,
    },
    /// Crashes a node, and restarts it after `down_us` if that is set. If `power` is set, the host
    /// loses power and unsynced writes may be lost.
    Crash {
        host: usize,
        power: bool,
        down_us: Option<u64>,
    },
    /// Stops a node because its disk has failed.
    Halt {
        host: usize,
        reason: &'static str,
        cause: HaltReason,
    },
    #[cfg(test)]
    Start {
        host: usize,
    },
    StartLater {
        host: usize,
        wait_us: u64,
    },
    Pause {
        host: usize,
        for_us: u64,
    },
    Resume {
        host: usize,
    },
    StartWriting {
        host: usize,
    },
    BreakDisk {
        host: usize,
        fault: DiskFault,
    },
    HealDisk {
        host: usize,
    },
    DamageDisk {
        host: usize,
        damage: Damage,
    },
    /// Replaces a stopped node's disk with an earlier copy.
    RollBackDisk {
        host: usize,
        copy: MemoryDisk,
    },
    /// Sends a write that tests whether the healed cluster makes progress.
    Probe,
    /// Describes an injected fault to the external driver, if there is one.
    Announce {
        host: usize,
        description: String,
    },
    Schedule {
        wait_us: u64,
        event: SimEvent,
    },
}

/// The scheduled events and the virtual clock.
#[derive(Default)]
pub(super) struct EventQueue {
    now_us: u64,
    /// The due time, sequence number and index in `slots` of each event. The events themselves are
    /// kept outside the heap, because they are large and would be slow to reorder.
    heap: BinaryHeap<Reverse<(u64, u64, u32)>>,
    slots: Vec<Option<SimEvent>>,
    free_slots: Vec<u32>,
    last_sequence: u64,
}

impl EventQueue {
    pub(super) const fn now_us(&self) -> u64 {
        self.now_us
    }

    /// Advances the clock to `now_us`, unless it is already later.
    pub(super) fn advance_to(&mut self, now_us: u64) {
        self.now_us = self.now_us.max(now_us);
    }

    /// Schedules an event to run after `wait_us`.
    pub(super) fn push(&mut self, wait_us: u64, event: SimEvent) {
        let slot = if let Some(slot) = self.free_slots.pop() {
            self.slots[slot as usize] = Some(event);
            slot
        } else {
            self.slots.push(Some(event));
            self.slots.len() as u32 - 1
        };
        self.last_sequence += 1;
        self.heap.push(Reverse((self.now_us + wait_us, self.last_sequence, slot)));
    }

    /// Returns the time at which the next event is due.
    pub(super) fn next_us(&self) -> Option<u64> {
        self.heap.peek().map(|Reverse((at_us, ..))| *at_us)
    }

    /// Removes the next event if it is due by `deadline_us`, and sets the clock to its due time.
    /// Returns the event with its sequence number.
    pub(super) fn pop(&mut self, deadline_us: u64) -> Option<(u64, SimEvent)> {
        if self.next_us()? > deadline_us {
            return None;
        }
        let Reverse((at_us, sequence, slot)) = self.heap.pop()?;
        self.now_us = at_us;
        self.free_slots.push(slot);
        Some((sequence, self.slots[slot as usize].take().expect("every heap entry has an event")))
    }

    /// Returns the time by which all messages in flight, slow state machine work and failing
    /// snapshot writes will have completed.
    pub(super) fn last_disruption_us(&self) -> u64 {
        let is_disruptive = |slot: u32| match &self.slots[slot as usize] {
            Some(SimEvent::Host { task: HostTask::SnapshotWritten { result, .. }, .. }) => *result != DiskStatus::Done,
            event => matches!(event, Some(SimEvent::Deliver { .. } | SimEvent::Host { task: HostTask::Work(_), .. })),
        };
        self.heap
            .iter()
            .filter(|Reverse((.., slot))| is_disruptive(*slot))
            .map(|Reverse((at_us, ..))| *at_us)
            .max()
            .unwrap_or(0)
    }
}
