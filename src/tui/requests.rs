//! Tracks the operations that this console has sent, and how to undo its faults.

use crate::model::{ClusterView, Operation, OperationId, RunState, Target};

/// The maximum depth of the undo stack.
const MAX_UNDO_STEPS: usize = 50;

/// A fault and the operations that undo it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UndoStep {
    /// The fault as a sanitized command line.
    pub line: String,
    pub operations: Vec<Operation>,
}

/// The faults that this console injected, oldest first.
#[derive(Clone, Debug, Default)]
pub struct UndoStack(Vec<UndoStep>);

impl UndoStack {
    pub fn push(&mut self, step: UndoStep) {
        self.0.push(step);
        if self.0.len() > MAX_UNDO_STEPS {
            self.0.remove(0);
        }
    }

    /// Removes and returns the newest active fault, discarding faults that have already ended.
    pub fn pop(&mut self, view: &ClusterView) -> Option<UndoStep> {
        while let Some(step) = self.0.pop() {
            if step.operations.iter().any(|operation| is_needed(view, operation)) {
                return Some(step);
            }
        }
        None
    }
}

fn is_needed(view: &ClusterView, operation: &Operation) -> bool {
    let any = |target: &Target, is: fn(&RunState) -> bool| {
        let hit = view.nodes.iter().filter(|node| !matches!(target, Target::Node(id) if *id != node.id));
        hit.into_iter().any(|node| is(&node.run_state))
    };
    match operation {
        Operation::Restart(target) => {
            any(target, |state| matches!(state, RunState::Crashed { .. } | RunState::Halted { .. }))
        }
        Operation::Unpause(target) => any(target, |state| matches!(state, RunState::Paused)),
        _ => !view.faults.is_empty(),
    }
}

/// An operation that is not answered yet.
#[derive(Clone, Debug)]
pub struct PendingOperation {
    /// The request id.
    pub id: OperationId,
    /// The operation as a sanitized command line.
    pub line: String,
    pub operation: Operation,
    /// The operations that undo this one, if it is a fault.
    pub undo: Vec<Operation>,
}
