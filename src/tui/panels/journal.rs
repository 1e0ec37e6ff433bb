//! A member's own account in its details: the end of its journal, and the command that reads its log.

use super::page::labeled;
use crate::model::{ClusterEvent, ClusterEventKind, Feature, Hosting, NodeView, Repair, narrate};
use crate::raft::EventKind;
use crate::tui::milestones;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::text::Span;
use crate::util::text::{safe, shell_path};
use crate::util::units::age;

/// How many of a journal's events are shown. More would push the member's report off a small screen.
const EVENTS_SHOWN: usize = 6;

/// Returns the command that reads a member's log, if nothing else tells what has happened to it.
pub(crate) fn log_command(state: &State, node: &NodeView) -> Option<String> {
    let view = &state.view;
    if node.is_running() && view.has(Feature::Events) {
        return None;
    }
    match view.session.hosting {
        Hosting::InProcess => None,
        Hosting::Processes => Some(format!("tail -n 50 {}", shell_path(format!("{}/{}.log", view.data_dir, node.id)))),
        Hosting::Attached if view.lacks(Feature::Events) => view.engine.procedure(Repair::ReadLogs)?.command.clone(),
        Hosting::Attached => {
            let of_pods = state.session.attachment().kube_logs.as_deref();
            Some(format!("{} | raft-tui logs", of_pods.unwrap_or("journalctl -u raft-tui -n 5000")))
        }
    }
}

/// Words an event of a journal, if it is a start, a stop, an election or an operator's action.
fn describe(state: &State, event: &ClusterEvent) -> Option<String> {
    let message = narrate::describe_event(event)?;
    match &event.kind {
        ClusterEventKind::Node { node, event } if matches!(event.kind, EventKind::Started { epoch, .. } if epoch.0 == 1) => {
            Some(format!("{node} starts for the first time"))
        }
        ClusterEventKind::Node { node, event }
            if matches!(event.kind, EventKind::BecameFollower { .. } | EventKind::TransferStarted { .. }) =>
        {
            Some(narrate::describe_raft_event(*node, event))
        }
        ClusterEventKind::Faults { .. } => Some(message),
        _ => milestones::describe(&state.view, event, &message, None),
    }
}

/// Returns the lines about what a member last recorded, newest first. The demo has its events for that.
pub(crate) fn lines(state: &State, theme: &Theme, node: &NodeView, columns: u16) -> Vec<Vec<Span>> {
    let mut lines = Vec::new();
    if let Some(command) = log_command(state, node) {
        let is_local =
            state.view.session.hosting != Hosting::Attached || state.session.attachment().kube_logs.is_some();
        let place = if is_local { "" } else { "on its host, under systemd: " };
        lines.extend(labeled("its log", &safe(&format!("{place}{command}  (y copies)")), Slot::Key, theme, columns));
    }

    if state.view.session.hosting != Hosting::InProcess
        && let Some(journal) = state.view.history.journals.latest.get(&node.id)
    {
        let fetched = age(state.view.unix_time.since(journal.fetched_at));
        let caveat = if node.is_running() { "" } else { ", before it stopped answering" };
        lines.extend(labeled("journal", &format!("fetched {fetched} ago{caveat}"), Slot::Muted, theme, columns));
        let events = journal.events.iter().rev().filter_map(|(at, event)| Some((*at, describe(state, event)?)));
        for (at, text) in events.take(EVENTS_SHOWN) {
            lines.extend(labeled(&state.time_of_day(at), &safe(&text), Slot::Text, theme, columns));
        }
    }
    if !lines.is_empty() {
        lines.insert(0, Vec::new());
        lines.push(Vec::new());
    }
    lines
}
