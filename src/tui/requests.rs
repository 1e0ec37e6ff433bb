//! Tracks the operations that this console has sent, and how to undo its faults.

use super::panels::clients::ClientCalls;
use super::panels::dialog::AfterArming;
use crate::model::{Answer, ClusterView, Operation, OperationId, Request, RunState, Target, impact};
use crate::util::time::ClusterTime;

/// The maximum depth of the undo stack.
const MAX_UNDO_STEPS: usize = 50;

/// The operations that this console has sent.
#[derive(Clone, Debug, Default)]
pub struct Requests {
    /// The unanswered operations, oldest first.
    pending: Vec<PendingOperation>,
    calls: ClientCalls,
    undo: UndoStack,
    /// The id of the most recent operation, or 0 before the first.
    last_id: OperationId,
    /// The most recent operation as a command line.
    last_line: Option<String>,
    /// The dashboard quits when this operation succeeds.
    quit_after: Option<OperationId>,
    /// What goes on once the console is armed.
    pub(crate) after_arming: Option<AfterArming>,
}

impl Requests {
    pub(crate) fn pending(&self) -> &[PendingOperation] {
        &self.pending
    }

    pub(crate) fn calls(&self) -> &ClientCalls {
        &self.calls
    }

    /// Returns the id that the next operation will get.
    pub(crate) const fn next_id(&self) -> OperationId {
        self.last_id + 1
    }

    pub(crate) fn last_line(&self) -> Option<&str> {
        self.last_line.as_deref()
    }

    #[cfg(test)]
    pub(crate) fn set_last_line(&mut self, line: Option<String>) {
        self.last_line = line;
    }

    /// Records `operation` as pending, and returns the request to send. `line` is its command line.
    pub(crate) fn begin(&mut self, operation: Operation, line: String, view: &ClusterView) -> Request {
        let id = self.next_id();
        self.last_id = id;
        self.calls.begin(id, &operation, &line, view.now);
        self.last_line = Some(line.clone());
        let undo = if impact::is_fault(&operation) {
            impact::undo_only(&impact::resolve(view, operation.clone()))
        } else {
            Vec::new()
        };
        self.pending.push(PendingOperation { id, line, operation: operation.clone(), undo });
        Request::new(id, operation)
    }

    /// Records an answer, and returns the operation that was waiting for it.
    pub(crate) fn finish(&mut self, id: OperationId, answer: &Answer, now: ClusterTime) -> Option<PendingOperation> {
        let index = self.pending.iter().position(|pending| pending.id == id)?;
        let mut finished = self.pending.remove(index);
        self.calls.end(id, answer, now);
        if answer.is_ok() && !finished.undo.is_empty() {
            self.undo.push(UndoStep { line: finished.line.clone(), operations: std::mem::take(&mut finished.undo) });
        }
        Some(finished)
    }

    pub(crate) fn clear_pending(&mut self) {
        self.pending.clear();
    }

    /// Removes and returns the undo step of the newest active fault.
    pub(crate) fn pop_undo(&mut self, view: &ClusterView) -> Option<UndoStep> {
        self.undo.pop(view)
    }

    /// Makes the dashboard quit once the next operation has succeeded.
    pub(crate) fn quit_after_next(&mut self) {
        self.quit_after = Some(self.next_id());
    }

    /// Returns whether the dashboard should quit if the operation `id` succeeds.
    pub(crate) fn quits_after(&self, id: OperationId) -> bool {
        self.quit_after == Some(id)
    }
}

/// A fault and the operations that undo it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UndoStep {
    /// The fault as a sanitized command line.
    pub line: String,
    pub operations: Vec<Operation>,
}

/// The faults that this console injected, oldest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct UndoStack(Vec<UndoStep>);

impl UndoStack {
    pub(crate) fn push(&mut self, step: UndoStep) {
        self.0.push(step);
        if self.0.len() > MAX_UNDO_STEPS {
            self.0.remove(0);
        }
    }

    /// Removes and returns the undo step of the newest active fault. Newer steps are discarded,
    /// because their faults have already ended.
    pub(crate) fn pop(&mut self, view: &ClusterView) -> Option<UndoStep> {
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
pub(crate) struct PendingOperation {
    /// The request id.
    pub id: OperationId,
    /// The operation as a sanitized command line.
    pub line: String,
    pub operation: Operation,
    /// The operations that undo this one, if it is a fault.
    pub undo: Vec<Operation>,
}
