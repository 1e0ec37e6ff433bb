//! Connects a node's disk space, memory and state machine to the core's limits, and words the alarms about them.

use super::{ClientOutcome, FailureReason, Node};
use crate::machine;
use crate::machine::sessions::{SessionRequest, Stamp};
use crate::model::message;
use crate::raft::{
    Conditions, Lack, MemoryStatus, MemoryUse, NodeId, PeerResources, Room, Shortage, SpaceStatus, TICK_US,
};
use crate::transport::alarm::{AlarmKind, Problem};
use crate::util::units::{seconds, size};

pub(crate) type MeasureMemory = Box<dyn FnMut(u64) -> Option<MemoryUse> + Send>;

/// The sizes by which an operator plans a node's disk and memory.
#[derive(Clone, Copy, Debug, Default)]
#[allow(clippy::struct_field_names, reason = "the names carry the unit")]
pub(crate) struct Sizes {
    pub(crate) state_bytes: u64,
    /// See [`SpaceStatus::headroom_bytes`].
    pub(crate) headroom_bytes: Option<i64>,
    /// See [`MemoryStatus::headroom_bytes`].
    pub(crate) memory_headroom_bytes: Option<i64>,
}

impl Node {
    /// Records the store's free space. Call this before each turn.
    pub(crate) fn set_free_bytes(&mut self, free_bytes: Option<u64>) {
        self.raft.set_free_bytes(free_bytes);
    }

    /// Measures the memory of the process. That takes effect with [`Self::set_free_bytes`].
    pub(crate) fn measure_memory(&mut self, mut measure: impl FnMut(u64) -> Option<MemoryUse>) -> Option<MemoryUse> {
        let memory = measure(self.raft.state_bytes());
        self.raft.set_memory_use(memory);
        memory
    }

    /// Returns what this node's peers should pass to [`Self::set_conditions`].
    pub(crate) fn condition(&self) -> PeerResources {
        self.raft.condition()
    }

    pub(crate) fn set_conditions(&mut self, conditions: Conditions) {
        self.raft.set_conditions(conditions);
    }

    /// Returns a follower that is fitter to lead. The caller should request a transfer to it.
    pub(crate) fn take_handover(&mut self) -> Option<NodeId> {
        self.raft.take_handover()
    }

    pub(crate) fn hindered_nodes(&self) -> Vec<NodeId> {
        self.raft.hindered_nodes()
    }

    pub(super) fn measure_state(&mut self) {
        if let Some(machine) = &self.machine {
            self.raft.set_state_bytes(machine.state().size_bytes());
            self.raft.set_state_memory_bytes(machine.state().memory_bytes());
            self.session_table_bytes = machine.state().sessions().size_bytes();
        }
    }

    /// On a leader, returns the size of the session table.
    pub(super) fn leaders_table_bytes(&self) -> Option<u64> {
        self.raft.is_leader().then_some(self.session_table_bytes)
    }

    /// Whether the command is known to be applied. While the state machine is away, none is.
    pub(super) fn has_reply(&self, stamp: Stamp) -> bool {
        self.machine.as_ref().is_some_and(|machine| machine.state().sessions().has_reply(stamp))
    }

    /// Returns the answer to a command for which the nodes have no room.
    pub(super) fn refusal(&self, adds_data: impl FnOnce() -> bool) -> Option<ClientOutcome> {
        let shortage = self.raft.shortage()?;
        if !shortage.refuses_all && !adds_data() {
            return None;
        }
        if self.raft.transfer_in_progress().is_some() {
            // The client tries again, and the next leader may have room.
            return Some(ClientOutcome::Busy { uncommitted_bytes: 0 });
        }
        Some(ClientOutcome::NotApplied { reason: self.no_space(&shortage) })
    }

    fn no_space(&self, shortage: &Shortage) -> FailureReason {
        let reason = FailureReason::no_space(shortage);
        if machine::is_default(self.commands) {
            return reason;
        }
        let add_room = match shortage.lack {
            Lack::Disk => return reason,
            Lack::DiskOrMemory => "add disk space, raise the memory limit",
            Lack::Memory { .. } => "raise the memory limit",
        };

        // Unless a program says otherwise, every command counts as adding data.
        let FailureReason::Coded(code, text) = reason else { return reason };
        FailureReason::Coded(code, message![text, "; {add_room}, or let deletions pass with `CommandSet::adds_data`"])
    }

    pub(super) fn adds_data_in_session(&self, request: &SessionRequest) -> bool {
        let SessionRequest::Submit { stamp, command } = request else { return false };
        !self.has_reply(*stamp) && self.commands.adds_data(command)
    }

    pub(crate) fn sizes(&self) -> Sizes {
        Sizes {
            state_bytes: self.raft.state_bytes(),
            headroom_bytes: self.raft.space_status().map(|space| space.headroom_bytes),
            memory_headroom_bytes: self.raft.memory_status().map(|memory| memory.headroom_bytes),
        }
    }

    /// Returns the alarms about disk space, memory and a state machine that is behind.
    pub(crate) fn alarms(&self) -> Vec<Problem> {
        let mut alarms = Vec::new();
        if let Some(shortage) = self.raft.shortage() {
            alarms.push(Problem::local(AlarmKind::NoSpace, self.no_space(&shortage).to_string()));
        }
        if let Some(space) = self.raft.space_status()
            && let Some(text) = describe_space(space, self.raft.state_bytes())
        {
            let is_full = space.room < Room::Little || space.refused_bytes.is_some();
            alarms.push(Problem::local(if is_full { AlarmKind::FullDisk } else { AlarmKind::LowSpace }, text));
        }
        alarms.extend(self.raft.memory_status().and_then(memory_alarm));
        if let Some(stall) = self.raft.stall() {
            let waited = seconds(stall.ticks * TICK_US);
            let text = format!(
                "its state machine is {waited} behind, and has yet to apply {} of the committed entries",
                stall.entries
            );
            alarms.push(Problem::local(AlarmKind::Unapplied, text));
        }
        alarms
    }
}

/// New data needs its size twice: in the log, and as room for the next snapshot. The warning comes
/// when the state can grow by less than a quarter.
fn describe_space(space: SpaceStatus, state_bytes: u64) -> Option<String> {
    let state = size(state_bytes);
    let amount = space.headroom_bytes.unsigned_abs();
    if let Some(bytes) = space.refused_bytes {
        return Some(format!(
            "it cannot catch up, because its disk has no room for the leader's snapshot of {}",
            size(bytes)
        ));
    }
    if space.room < Room::Little {
        let postponed = if space.is_snapshot_postponed { ", so snapshots are postponed" } else { "" };
        return Some(format!(
            "its disk is {} short of room for a snapshot of {state} and a reserve of 256 MiB{postponed}",
            size(amount)
        ));
    }
    if space.is_snapshot_postponed {
        return Some("its last snapshot did not fit on the disk, and is postponed".to_owned());
    }
    if amount < state_bytes / 2 {
        return Some(format!("its disk has room for only {} more data, beside a state of {state}", size(amount / 2)));
    }
    None
}

/// The warning comes when the state can grow by less than a quarter.
fn memory_alarm(memory: MemoryStatus) -> Option<Problem> {
    let limit = size(memory.limit_bytes);
    let state = size(memory.state_bytes);
    if memory.is_full {
        let text = format!(
            "its memory of {limit} is full, because it must fit a reserve and two copies of its state of {state}"
        );
        return Some(Problem::local(AlarmKind::FullMemory, text));
    }
    let headroom = memory.headroom_bytes.max(0).unsigned_abs();
    if headroom >= memory.state_bytes / 4 {
        return None;
    }
    let amount = size(headroom);
    let text = format!("its memory of {limit} has room for only {amount} more data, beside a state of {state}");
    Some(Problem::local(AlarmKind::LowMemory, text))
}
