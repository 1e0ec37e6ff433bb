//! Selects and phrases milestones, the events that the dashboard shows by default. Each fault
//! produces one line.

use crate::diagnosis::{entries, paper_rules};
use crate::model::narrate::{self, Severity};
use crate::model::{
    Answer, ClusterEvent, ClusterEventKind, ClusterView, Hosting, LogEntry, NodeView, Operation, PolledChange,
    SimulationOperation, impact,
};
use crate::raft::event::StepDownReason;
use crate::raft::{Event, EventKind, NodeId};
use crate::util::units::duration;

/// Returns the event in plain words, if it is a milestone. `dropped` is the first command among the
/// entries that the event removes.
pub(crate) fn describe(
    view: &ClusterView,
    cluster_event: &ClusterEvent,
    message: &str,
    dropped: Option<&LogEntry>,
) -> Option<String> {
    match &cluster_event.kind {
        ClusterEventKind::Node { node, event } => describe_node_event(view, *node, event, dropped).or_else(|| {
            let is_notable = is_notable(&event.kind) || narrate::severity(cluster_event) == Severity::Error;
            is_notable.then(|| narrate::describe_raft_event(*node, event))
        }),
        // A leader that this console reads announces itself.
        ClusterEventKind::Polled { change: PolledChange::Follows { leader, .. }, .. }
            if view.node(*leader).is_some_and(NodeView::is_running) =>
        {
            None
        }
        ClusterEventKind::RunState { .. }
        | ClusterEventKind::Note { .. }
        | ClusterEventKind::ShuttingDown { .. }
        | ClusterEventKind::RunEnded { .. }
        | ClusterEventKind::Polled { .. }
        | ClusterEventKind::LeaderGone { .. }
        | ClusterEventKind::LostElection { .. }
        | ClusterEventKind::Finding { .. } => Some(message.to_owned()),
        // Pace changes and pauses are not milestones, because the header shows them. Any other
        // clock event reports a simulation breakpoint, and is one.
        ClusterEventKind::Clock { is_setting, .. } => (!is_setting).then(|| message.to_owned()),
        ClusterEventKind::Faults { message: what } => Some(narrate::safe(what)),
        ClusterEventKind::Outage(outage) => Some(format!("writes work again after {}", duration(outage.duration))),
        ClusterEventKind::Applied { .. } | ClusterEventKind::Dropped { .. } | ClusterEventKind::Forecast { .. } => None,
    }
}

/// Whether an event is the start of a node in another process. The console gets that only if it has
/// connected again in time, so the end of the incident says it instead.
pub(crate) fn is_restart_of_process(view: &ClusterView, cluster_event: &ClusterEvent) -> bool {
    let ClusterEventKind::Node { event, .. } = &cluster_event.kind else { return false };
    view.session.hosting != Hosting::InProcess && matches!(event.kind, EventKind::Started { quarantined: false, .. })
}

/// Returns a node event's text for the default list, which shows only milestones. Covers only
/// events that are worded differently there than in the full event log.
fn describe_node_event(view: &ClusterView, node: NodeId, event: &Event, dropped: Option<&LogEntry>) -> Option<String> {
    Some(match &event.kind {
        EventKind::Started { epoch, last, quarantined: false, .. } if epoch.0 > 1 => {
            format!("{node} restarts, with its log up to entry {}", last.index)
        }
        EventKind::Truncated { from, to } => {
            let what = match (dropped.map(|entry| entry.content.text()), to.0.saturating_sub(from.0)) {
                (Some(command), 0) => command.to_owned(),
                (Some(command), more) => format!("{command} and {more} more"),
                (None, 0) => "an entry".to_owned(),
                (None, more) => format!("{} entries", more + 1),
            };
            // The text is about this entry, because a client may still send its command again.
            let fate = match dropped.and_then(|entry| entries::repeated_as(view, entry)) {
                Some(index) if from == to => format!("the same command is now entry {index}"),
                Some(index) => format!("the first command is now entry {index}"),
                None if view.load.is_some() => "never committed; the clients retry".to_owned(),
                None if from == to => format!("its entry {from} was never committed"),
                None => format!("its entries from {from} were never committed"),
            };
            format!("{node} discards {what}: {fate}")
        }
        EventKind::SteppedDown { .. } if let Some(by) = paper_rules::deposed_by(&view.history, node, event) => {
            format!("{by} returns with term {} and deposes {node}; pre-vote prevents this", event.term)
        }
        // A candidate that loses also emits this event, so the text must not assume that the node
        // was the leader.
        EventKind::SteppedDown { why: StepDownReason::HigherTerm } => {
            format!("{node} becomes a follower: it saw the newer term {}", event.term)
        }
        _ => return None,
    })
}

fn is_notable(kind: &EventKind) -> bool {
    match kind {
        EventKind::SteppedDown { why } => *why != StepDownReason::LeaderExists,
        EventKind::MembersChanged { configuration } => configuration.members_since() >= configuration.index(),
        _ => matches!(
            kind,
            EventKind::BecameLeader
                | EventKind::Removed { .. }
                | EventKind::SnapshotInstalled { .. }
                | EventKind::TransferFailed { .. }
                | EventKind::QuarantineLeft
        ),
    }
}

/// Returns whether an operation's answer is redundant, because an event or the header already shows
/// the result.
pub(crate) fn is_echo(operation: &Operation, answer: &Answer) -> bool {
    let is_shown = match operation {
        // These disk faults show no effect until later, so the answer is the user's only
        // confirmation.
        Operation::FailDisk(_) | Operation::FlipByte { .. } => false,
        Operation::Restart(_) | Operation::Unpause(_) | Operation::Heal | Operation::HealLinks(_) => true,
        Operation::Simulation(operation) => {
            matches!(operation, SimulationOperation::Step | SimulationOperation::Compare(_))
        }
        other => impact::is_fault(other) || other.changes_clock(),
    };
    is_shown && answer.is_ok()
}
