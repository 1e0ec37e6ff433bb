//! Commands that come while the disk is busy wait for it, and are proposed together (thesis §10.2.2).
//!
//! They could not be written sooner anyway. Proposed one by one, each would cost a message to every follower, a wake-up there and
//! an answer. Together they cost one of each, and the followers sync the same groups as the leader.
//!
//! Kept true: commands keep their order, also with what an operator asks; none waits past the next tick; reads never wait; nothing
//! waits for a slow disk, where the writer gathers the groups (`group.rs`).
//! Not here: the turn that proposes them (`driver.rs`).

use std::time::Duration;

use super::NodeInput;
use super::group::SLOW_SYNC;
use crate::machine::sessions::SessionRequest;

/// So many commands, or bytes of commands, are worth their messages.
const COMMANDS_MAX: usize = 1_024;
const BYTES_MAX: usize = 256 << 10;

/// The commands of one node that wait for its disk.
#[derive(Default)]
pub(super) struct Proposals {
    held: Vec<NodeInput>,
    bytes: usize,
    /// The last group was written quickly, and no tick has passed since.
    is_disk_quick: bool,
}

impl Proposals {
    /// The disk took so long for a group of writes.
    pub(super) fn written(&mut self, took: Duration) {
        self.is_disk_quick = took < SLOW_SYNC;
    }

    /// A tick has passed: the disk may have stalled.
    pub(super) const fn tick(&mut self) {
        self.is_disk_quick = false;
    }

    /// Holds a command, and adds any other request to `inputs`.
    pub(super) fn take(&mut self, request: NodeInput, inputs: &mut Vec<NodeInput>) {
        match &request {
            NodeInput::Submit { command, .. }
            | NodeInput::InSession { request: SessionRequest::Submit { command, .. }, .. } => {
                self.bytes += command.len();
                return self.held.push(request);
            }
            NodeInput::Read { .. } | NodeInput::ReadLocal { .. } => {}
            _ => self.release(inputs),
        }
        inputs.push(request);
    }

    /// Whether the commands are worth a turn, whatever the disk does.
    pub(super) fn is_full(&self) -> bool {
        self.held.len() >= COMMANDS_MAX || self.bytes >= BYTES_MAX
    }

    /// Adds the commands to the inputs of a turn, unless they wait.
    pub(super) fn release_if_due(&mut self, is_disk_busy: bool, inputs: &mut Vec<NodeInput>) {
        if !is_disk_busy || !self.is_disk_quick || self.is_full() {
            self.release(inputs);
        }
    }

    fn release(&mut self, inputs: &mut Vec<NodeInput>) {
        inputs.append(&mut self.held);
        self.bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::Ticket;

    fn command(bytes: usize) -> NodeInput {
        NodeInput::Submit { ticket: Ticket(1), command: vec![0; bytes].into() }
    }

    /// The inputs of the next turn, after a command came while a quick disk was busy, and then this happened.
    fn after(happens: impl FnOnce(&mut Proposals, &mut Vec<NodeInput>)) -> Vec<NodeInput> {
        let (mut proposals, mut inputs) = (Proposals::default(), Vec::new());
        proposals.written(SLOW_SYNC / 2);
        proposals.take(command(1), &mut inputs);
        happens(&mut proposals, &mut inputs);
        proposals.release_if_due(true, &mut inputs);
        inputs
    }

    #[test]
    fn commands_wait_only_for_a_quick_disk_that_is_busy() {
        assert_eq!(after(|_, _| ()).len(), 0);
        assert_eq!(after(|proposals, inputs| proposals.release_if_due(false, inputs)).len(), 1);
        assert_eq!(after(|proposals, _| proposals.tick()).len(), 1);
        assert_eq!(after(|proposals, _| proposals.written(SLOW_SYNC)).len(), 1);
        assert_eq!(after(|proposals, inputs| proposals.take(command(BYTES_MAX), inputs)).len(), 2);
    }

    #[test]
    fn a_read_passes_them_and_an_operator_does_not() {
        let read = NodeInput::Read { by_lease: false, ticket: Ticket(2), query: bytes::Bytes::new() };
        assert!(matches!(after(|proposals, inputs| proposals.take(read, inputs))[..], [NodeInput::Read { .. }]));
        let transfer = NodeInput::Transfer { ticket: Ticket(2), to: None };
        let inputs = after(|proposals, inputs| proposals.take(transfer, inputs));
        assert!(matches!(inputs[..], [NodeInput::Submit { .. }, NodeInput::Transfer { .. }]));
    }
}
