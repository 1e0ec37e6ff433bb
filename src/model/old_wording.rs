//! The phrases from which releases up to 0.8.0 drew facts about a node. They must never change.
//!
//! Only the readers of those releases' recordings and journals, and of their protocols, may use this
//! module. Everything else gets the facts as values.

use super::{AlarmKind, ClusterEventKind, HaltReason, InjectedKind, NativeReport, RunState};

/// In the reason for a halt. A disk that a fault has filled has both.
pub(crate) const INJECTED: &str = "injected fault: ";
pub(crate) const DISK_FULL: &str = "the disk is full";

/// The note that ends a run which was asked to stop.
pub(crate) const SHUTDOWN_NOTE: &str = "it is shutting down on request";
/// The same in the journals of release 0.1.1.
const FIRST_SHUTDOWN_NOTE: &str = "it ends, as it was asked to";

/// In a note about the opening of a store.
pub(crate) const DAMAGED: &str = "damaged";

/// Those releases tell only these causes apart.
pub(crate) fn cause_of_halt(reason: &str) -> Option<HaltReason> {
    match (reason.contains(INJECTED), reason.contains(DISK_FULL)) {
        (true, true) => Some(HaltReason::InjectedNoSpace),
        (true, false) => Some(HaltReason::Injected),
        (false, true) => Some(HaltReason::NoSpace),
        (false, false) => None,
    }
}

/// Classifies a fault by the verb of its command.
pub(crate) fn kind_of_fault(command: &str) -> InjectedKind {
    match command.split(' ').next() {
        Some("partition") => InjectedKind::Partition,
        Some("isolate") => InjectedKind::Isolation,
        Some("crash") => InjectedKind::TimedCrash,
        _ => InjectedKind::Other,
    }
}

pub(crate) fn read_run_state(run_state: &mut RunState) {
    if let RunState::Halted { reason, cause } = run_state {
        *cause = cause_of_halt(reason);
    }
}

pub(crate) fn read_alarm(kind: &mut AlarmKind) {
    if let AlarmKind::Halted { reason, cause } = kind {
        *cause = cause_of_halt(reason);
    }
}

pub(crate) fn read_report(report: &mut NativeReport) {
    report.damage = report.notes.iter().find(|note| note.contains(DAMAGED)).cloned();
}

/// Reads an event of a kind that nodes send and keep in their journals.
pub(crate) fn read_event(kind: &mut ClusterEventKind) {
    match kind {
        ClusterEventKind::RunState { run_state, .. } => read_run_state(run_state),
        ClusterEventKind::Note { node, note } if note == SHUTDOWN_NOTE || note == FIRST_SHUTDOWN_NOTE => {
            *kind = ClusterEventKind::ShuttingDown { node: *node };
        }
        _ => {}
    }
}
