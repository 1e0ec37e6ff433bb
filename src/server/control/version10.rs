//! Speaks version 10 of the control protocol, that of release 0.8.0, which has some facts only in
//! message texts. Its clients decide by them whether to retry, so those here must never change.

use super::protocol::{ControlReply, ControlRequest, FromConsole, FromNode, NodeState};
use crate::model::old_wording::{self, DAMAGED, DISK_FULL, INJECTED, SHUTDOWN_NOTE};
use crate::model::{ClusterEventKind, FailureReason, RefusalCode, RunState, message};
use crate::util::facts::Facts;

pub(super) const VERSION: u16 = 10;

const FAILURES: [(FailureReason, &str); 8] = [
    (FailureReason::Replaced, "another leader's entry was committed in its place"),
    (FailureReason::NotRunning, "the node does not run"),
    (FailureReason::Unconfirmed, "it is in the leader's log, but no majority confirmed it in time"),
    (FailureReason::ChangeInProgress, "another change of the members is under way: wait until it is complete"),
    (FailureReason::SessionFull, "this session has too many pending commands"),
    (FailureReason::ValueTooLarge, "the response exceeds the frame size limit: request less data"),
    (FailureReason::ReplyTooLarge, "the command was applied, but its response exceeds the frame size limit"),
    (FailureReason::StateNotRestored, "this node needs a leader before it can rebuild its state"),
];

/// A refusal for lack of room begins with this.
const NO_SPACE: &str = "out of disk space";

/// Precedes such a refusal if it begins otherwise. Clients do not show it.
const NO_SPACE_MARK: &str = "out of disk space or memory: ";

pub(super) fn write_message(message: &mut FromNode) {
    for_each_part(message, write_event, write_failure);
}

pub(super) fn read_message(message: &mut FromNode) {
    for_each_part(message, old_wording::read_event, read_failure);
}

fn for_each_part(message: &mut FromNode, on_event: fn(&mut ClusterEventKind), on_failure: fn(&mut FailureReason)) {
    match message {
        FromNode::Event(event) => on_event(&mut event.kind),
        FromNode::Reply { reply: ControlReply::Journal(part), .. } => {
            for entry in &mut part.entries {
                on_event(&mut entry.kind);
            }
        }
        FromNode::Reply { reply: ControlReply::Client(outcome), .. } => {
            if let Some(reason) = outcome.reason_mut() {
                on_failure(reason);
            }
        }
        _ => {}
    }
}

fn write_failure(reason: &mut FailureReason) {
    if let Some((_, sentence)) = FAILURES.into_iter().find(|(known, _)| known == reason) {
        *reason = sentence.into();
    } else if let FailureReason::Coded(RefusalCode::NoSpace, text) = reason
        && !text.starts_with(NO_SPACE)
    {
        *text = message!["{NO_SPACE_MARK}{text}"];
    }
}

fn read_failure(reason: &mut FailureReason) {
    let FailureReason::Other(text) = reason else { return };
    if let Some((known, _)) = FAILURES.into_iter().find(|(_, sentence)| text == sentence) {
        *reason = known;
    } else if text.starts_with(NO_SPACE) {
        let shown = text.strip_prefix(NO_SPACE_MARK).unwrap_or(text);
        *reason = FailureReason::Coded(RefusalCode::NoSpace, shown.into());
    }
}

fn write_event(kind: &mut ClusterEventKind) {
    match kind {
        ClusterEventKind::RunState { run_state, .. } => write_run_state(run_state),
        ClusterEventKind::ShuttingDown { node } => {
            *kind = ClusterEventKind::Note { node: *node, note: SHUTDOWN_NOTE.to_owned() };
        }
        _ => {}
    }
}

/// Adds the phrases for the cause of a halt, unless its message has them anyway.
fn write_run_state(run_state: &mut RunState) {
    let RunState::Halted { reason, cause: Some(cause) } = run_state else { return };
    if cause.is_full_disk() && !reason.contains(DISK_FULL) {
        *reason = message!["{DISK_FULL}: {reason}"];
    }
    if cause.is_injected() && !reason.contains(INJECTED) {
        *reason = message!["{INJECTED}{reason}"];
    }
}

pub(super) fn write_state(state: &NodeState) -> NodeState {
    let mut state = state.clone();
    write_run_state(&mut state.run_state);
    if let Some(report) = &mut state.own
        && let Some(damage) = &report.damage
        && !report.notes.iter().any(|note| note.contains(DAMAGED))
    {
        report.notes.push(format!("its data was {DAMAGED}: {damage}"));
    }
    state
}

pub(super) fn read_state(state: &mut NodeState) {
    old_wording::read_run_state(&mut state.run_state);
    if let Some(report) = &mut state.own {
        old_wording::read_report(report);
    }
    for fault in &mut state.faults {
        fault.kind = old_wording::kind_of_fault(&fault.text);
    }
    for index in 0..state.alarms.len() {
        let (mut kind, _) = state.alarm_kind(index);
        old_wording::read_alarm(&mut kind);
        state.alarms[index].facts = Facts::of(&mut kind);
    }
}

pub(super) fn read_request(message: &mut FromConsole) {
    if let FromConsole::Request { request: ControlRequest::Fault(fault), .. } = message {
        fault.kind = old_wording::kind_of_fault(&fault.text);
    }
}
