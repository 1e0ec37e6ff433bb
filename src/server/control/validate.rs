//! Validates and sanitizes the messages that a console receives from a node.
//!
//! After validation, no string contains terminal control sequences, and no list is longer than a
//! real cluster could make it.

use super::journal::ENTRIES_MAX;
use super::protocol::{BackupPart, ControlReply, Member, NodeState, Welcome};
use crate::model::cluster_view::MEMBERS_MAX;
use crate::model::event::{ClusterEvent, ClusterEventKind};
use crate::model::native_report::{NativeReport, RunState};
use crate::model::provenance::Provenance;
use crate::model::{LogEntry, PolledChange};
use crate::node::FailureReason;
use crate::raft::EventKind;
use crate::util::text::{Untrusted, is_safe};

/// The maximum number of link fault rules in a node's state. A rule that covers several links
/// counts once per link.
const LINKS_MAX: usize = 1 << 15;
/// The maximum length of any list that has no specific limit.
const LIST_MAX: usize = 1_024;
/// The maximum number of terms in a log.
const TERMS_MAX: usize = 1 << 16;

/// The maximum width of a message, in terminal cells.
const MESSAGE_CELLS: usize = 400;
/// The maximum width of a name or address, in terminal cells.
const NAME_CELLS: usize = 100;

/// The error for a list that is longer than any genuine node would send.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it reports more {what} than any cluster has: is it a compatible raft-tui?")]
pub(crate) struct ListTooLong {
    what: &'static str,
}

fn at_most<T>(list: &[T], max: usize, what: &'static str) -> Result<(), ListTooLong> {
    if list.len() <= max { Ok(()) } else { Err(ListTooLong { what }) }
}

/// Makes `text` safe to display, and truncates it to at most `cells` terminal cells.
pub(crate) fn sanitize(text: &mut String, cells: usize) {
    if text.len() > cells || !is_safe(text) {
        *text = Untrusted::from(std::mem::take(text)).display_max(cells);
    }
}

/// Makes a message safe to display, and limits its length.
pub(crate) fn sanitize_message(text: &mut String) {
    sanitize(text, MESSAGE_CELLS);
}

fn members(members: &mut [Member]) -> Result<(), ListTooLong> {
    at_most(members, MEMBERS_MAX, "members")?;
    for member in members {
        sanitize(&mut member.peer_address, NAME_CELLS);
        if let Some(address) = &mut member.control_address {
            sanitize(address, NAME_CELLS);
        }
    }
    Ok(())
}

pub(crate) fn welcome(welcome: &mut Welcome) -> Result<(), ListTooLong> {
    sanitize(&mut welcome.name, NAME_CELLS);
    sanitize(&mut welcome.program, NAME_CELLS);
    sanitize(&mut welcome.machine, NAME_CELLS);
    provenance(&mut welcome.provenance);
    members(&mut welcome.members)
}

pub(crate) fn provenance(provenance: &mut Provenance) {
    if let Some(succession) = &mut provenance.succession {
        sanitize_message(&mut succession.sighting.address);
        sanitize_message(&mut succession.data_dir);
    }
}

pub(crate) fn node_state(state: &mut NodeState) -> Result<(), ListTooLong> {
    run_state(&mut state.run_state);
    state.own.as_mut().map_or(Ok(()), own_report)?;
    at_most(&state.links, LINKS_MAX, "rules")?;
    at_most(&state.faults, LIST_MAX, "faults")?;
    at_most(&state.alarms, LIST_MAX, "alarms")?;
    at_most(&state.alarm_kinds, LIST_MAX, "alarms")?;
    at_most(&state.tail, LIST_MAX, "entries")?;
    LogEntry::sanitize_all(&mut state.tail);
    state.data = state.data.take().map(|data| crate::model::DataSample::new(&data.pairs));
    for fault in &mut state.faults {
        sanitize(&mut fault.injected_by, NAME_CELLS);
        sanitize_message(&mut fault.text);
    }
    for alarm in &mut state.alarms {
        sanitize_message(&mut alarm.text);
    }
    at_most(&state.environment.links, MEMBERS_MAX, "links")?;
    members(&mut state.members)
}

fn own_report(own: &mut NativeReport) -> Result<(), ListTooLong> {
    at_most(&own.status.votes, MEMBERS_MAX, "votes")?;
    at_most(&own.status.refusals, MEMBERS_MAX, "votes")?;
    at_most(&own.status.peers, MEMBERS_MAX, "followers")?;
    at_most(&own.status.terms, TERMS_MAX, "terms")?;
    at_most(own.traffic.as_ref().map_or(&[], |traffic| &traffic.peers), MEMBERS_MAX, "peers")?;
    at_most(&own.notes, LIST_MAX, "notes")?;
    at_most(&own.facts.hashes, LIST_MAX, "log marks")?;
    at_most(&own.metrics.messages_by_kind, LIST_MAX, "message types")?;
    let recent = &own.metrics.recent;
    at_most(&recent.refused, LIST_MAX, "votes")?;
    at_most(&recent.led, LIST_MAX, "terms")?;
    at_most(&recent.replaced, LIST_MAX, "entries")?;
    if let Some(traffic) = &mut own.traffic {
        traffic.dial_errors.retain(|peer, _| traffic.peers.iter().any(|known| known.id == *peer));
        traffic.dial_errors.values_mut().for_each(sanitize_message);
    }
    own.notes.iter_mut().chain(&mut own.status.halted).chain(&mut own.damage).for_each(sanitize_message);
    Ok(())
}

fn run_state(state: &mut RunState) {
    match state {
        RunState::Halted { reason, .. } | RunState::Unreachable { reason, .. } => reason.clean_with(sanitize_message),
        RunState::Connecting
        | RunState::Starting
        | RunState::Running
        | RunState::Paused
        | RunState::Sealed
        | RunState::Crashed { .. }
        | RunState::Stopped => {}
    }
}

/// Sanitizes the text in an event from a node.
pub(crate) fn event(event: &mut ClusterEvent) {
    event_kind(&mut event.kind);
}

fn event_kind(what: &mut ClusterEventKind) {
    match what {
        ClusterEventKind::Node { event, .. } => {
            if let EventKind::Violated { evidence, .. } = &mut event.kind {
                sanitize_message(evidence);
            }
        }
        ClusterEventKind::RunState { run_state: state, .. } => run_state(state),
        ClusterEventKind::Note { note: text, .. }
        | ClusterEventKind::LeaderGone { cause: text, .. }
        | ClusterEventKind::Faults { message: text }
        | ClusterEventKind::Forecast { message: text, .. }
        | ClusterEventKind::Clock { message: text, .. } => sanitize_message(text),
        ClusterEventKind::Applied { command, .. } => sanitize_message(command),
        ClusterEventKind::Polled { change: PolledChange::Other(change), .. } => sanitize_message(change),
        ClusterEventKind::Finding { kind, text, .. } => {
            sanitize_message(kind);
            sanitize_message(text);
        }
        ClusterEventKind::Polled { change: PolledChange::Elected { .. } | PolledChange::Follows { .. }, .. }
        | ClusterEventKind::ShuttingDown { .. }
        | ClusterEventKind::RunEnded { .. }
        | ClusterEventKind::Dropped { .. }
        | ClusterEventKind::Outage(_)
        | ClusterEventKind::LostElection { .. } => {}
    }
}

/// Sanitizes the text in a reply, except for the state machine's output. That output is sanitized
/// later, when it is formatted for display.
pub(crate) fn reply(reply: &mut ControlReply) {
    match reply {
        ControlReply::Done(text) => sanitize_message(text),
        ControlReply::Refused { message, .. } => message.clean_with(sanitize_message),
        ControlReply::Client(outcome) => {
            if let Some(message) = outcome.reason_mut().and_then(FailureReason::text_mut) {
                message.clean_with(sanitize_message);
            }
        }
        ControlReply::Reported | ControlReply::Backup(BackupPart::Piece(_) | BackupPart::End { .. }) => {}
        ControlReply::Backup(BackupPart::Begun { summary, .. }) => sanitize(summary, NAME_CELLS),
        ControlReply::Journal(part) => {
            part.entries.truncate(ENTRIES_MAX);
            part.entries.iter_mut().for_each(|entry| event_kind(&mut entry.kind));
        }
    }
}
