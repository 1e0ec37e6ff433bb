//! The crash and restart keys: what they request, and what is offered if the console cannot start a node.

use std::time::Duration;

use super::{request, warn};
use crate::model::address::is_loopback;
use crate::model::{Feature, Hosting, NodeView, Operation, RunState, Target, impact};
use crate::raft::NodeId;
use crate::tui::action::BrowseAction;
use crate::tui::effect::Effect;
use crate::tui::elements::{Toast, Tone};
use crate::tui::state::State;
use crate::util::text::safe;

/// How long the command is shown.
const OFFER_TIME: Duration = Duration::from_secs(20);

const fn is_down(node: &NodeView) -> bool {
    matches!(
        node.run_state,
        RunState::Crashed { .. } | RunState::Halted { .. } | RunState::Stopped | RunState::Unreachable { .. }
    )
}

/// Returns the selected node if it is down, and otherwise the first node that is.
pub(crate) fn target(state: &State) -> Option<NodeId> {
    let waiting = state.view.nodes.iter().filter(|node| node.is_waiting());
    for node in state.selected_node().into_iter().chain(waiting).chain(&state.view.nodes) {
        let restart = Operation::Restart(Target::Node(node.id));
        if is_down(node) && state.requests.pending().iter().all(|pending| pending.operation != restart) {
            return Some(node.id);
        }
    }
    None
}

/// Crashes the selected node. On an attached cluster, only a timed crash can be undone.
pub(super) fn request_crash(state: &mut State) -> Vec<Effect> {
    let target = Target::Node(state.panels.nodes.selected());
    let crash = Operation::Crash(target);
    if state.view.session.hosting != Hosting::Attached {
        return request(state, crash);
    }
    let loses_quorum = impact::estimate(&state.view, &crash).is_some_and(|impact| impact.loses_quorum);
    let ttl = state.session.attachment().fault_ttl.unwrap_or_else(|| impact::default_ttl(loses_quorum));
    request(state, Operation::CrashFor { target, duration: ttl })
}

/// Whether the console itself can restart the node that the key means.
pub(super) fn is_possible(state: &State) -> bool {
    if state.view.session.hosting != Hosting::Attached {
        return state.session.capabilities().restart.is_yes();
    }
    target(state).and_then(|id| state.view.node(id)).is_some_and(NodeView::is_waiting)
}

pub(super) fn request_restart(state: &mut State) -> Vec<Effect> {
    let selected = state.panels.nodes.selected();
    // The view may not show a crash yet that was requested a moment ago.
    let crash = Operation::Crash(Target::Node(selected));
    let is_crashing = state.requests.pending().iter().any(|pending| pending.operation == crash);
    let down = if is_crashing { Some(selected) } else { target(state) };
    let mut nodes = state.selected_node().into_iter().chain(&state.view.nodes);
    if down.is_none()
        && let Some(frozen) = nodes.find(|node| node.run_state == RunState::Paused)
    {
        let text =
            format!("{} is frozen, not down: {} thaws it", frozen.id, state.keys_for(frozen.id, BrowseAction::Pause));
        return warn(state, &text);
    }
    request(state, Operation::Restart(Target::Node(down.unwrap_or(selected))))
}

/// Shows the command that restarts a node of an attached cluster. The console never runs it.
pub(super) fn offer_command(state: &mut State) -> Vec<Effect> {
    let Some(node) = target(state) else { return warn(state, "no node is down") };
    let Some(offer) = offer_for(state, node) else {
        return warn(state, &format!("start {node} on its own machine, with the command that started it"));
    };
    state.toast = Some(Toast { text: offer.text, tone: Tone::Info, until: state.clock.now() + OFFER_TIME });
    Vec::new()
}

/// Returns the command for the copy key, while the offer is on the screen.
pub(super) fn offered_command(state: &State) -> Option<String> {
    let offer = offer_for(state, target(state)?)?;
    (state.toast.as_ref()?.text == offer.text).then_some(offer.command)
}

struct Offer {
    command: String,
    text: String,
}

fn offer_for(state: &State, node: NodeId) -> Option<Offer> {
    let (how, command) = match state.session.attachment().drills.hooks.restart_commands().get(&node.to_string()) {
        Some(command) => ("", command.clone()),
        // Nodes on the loopback address were usually started by hand, or with --keep.
        None if state.view.lacks(Feature::Control)
            || is_loopback(&state.view.node(node)?.connection.as_ref()?.address) =>
        {
            return None;
        }
        None => (" under systemd, on its host", "systemctl start raft-tui".to_owned()),
    };
    let key = state.keymap.key_of(BrowseAction::Copy);
    Some(Offer { text: format!("to restart {node}{how} ({key} copies): {}", safe(&command)), command })
}
