//! The notice line above the key hints, which shows a toast, or else current problems and one piece
//! of advice.

use ratatui::buffer::Buffer;

use super::health::Cause;
use super::presentation::active_show;
use super::{events, health, tour};
use crate::diagnosis;
use crate::model::topology::Topology;
use crate::model::{ClusterView, FaultKind, InjectedKind, NodeView, RunState};
use crate::tui::action::BrowseAction;
use crate::tui::layout::Areas;
use crate::tui::state::{InputMode, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::status_line::{self, StatusItem, status_item};
use crate::tui::widgets::text::{span, tone_style};
use crate::tui::widgets::writer::LineWriter;

pub(crate) fn draw(state: &State, theme: &Theme, areas: &Areas, buf: &mut Buffer) {
    let mut writer = LineWriter::new(buf, areas.notice, 0, state);
    writer.skip(1);
    if let Some(toast) = &state.toast
        && !events::repeats(state, areas, &toast.text)
    {
        writer.write(&toast.text, tone_style(theme, toast.tone));
    } else if active_show(state).is_some() {
        // A presentation shows its own text instead of notices.
    } else if let Some(pending) = state.requests.pending().last().filter(|_| areas.events.is_empty()) {
        writer.write(&format!("waiting: {} {}", pending.line, state.glyphs().ellipsis), theme.style(Slot::Info));
    } else {
        status_line::write(&mut writer, items(state, theme));
    }
}

/// Returns what is wrong with the cluster, and at most one piece of advice.
fn items(state: &State, theme: &Theme) -> Vec<StatusItem> {
    let view = &*diagnosis::as_running(&state.view);
    let item = |priority, text: String, slot| status_item(priority, vec![span(text, theme.style(slot))]);
    let gives_tips =
        matches!(state.mode, InputMode::Browse) && state.tour.is_none() && state.session.capabilities().owns_cluster;
    let recovery = recovery_tip(state, view).filter(|_| gives_tips).map(|tip| item(7, tip, Slot::Info));
    let remark = || experiment_tip(state, view).filter(|_| gives_tips).map(|tip| item(7, tip, Slot::Info));
    let (cause, advice) = match (health::cause(state, view, theme), recovery) {
        (Some(Cause { without_advice: Some(cause), .. }), Some(tip)) => (Some(cause), Some(tip)),
        (Some(cause), _) => (Some(cause.with_advice), None),
        (None, tip) => (None, tip.or_else(remark)),
    };
    let mut all: Vec<_> = cause.into_iter().chain(health::problems(state, view, theme)).chain(advice).collect();
    all.extend(groups_trouble(state).map(|summary| item(5, summary, Slot::Warn)));
    all.extend(diagnosis::engine_warnings(&state.view).into_iter().map(|text| item(5, text, Slot::Muted)));
    all
}

/// Returns the state of the cluster's groups, unless all of them are healthy.
fn groups_trouble(state: &State) -> Option<String> {
    let summary = match state.session.groups()? {
        Ok(all) if all.groups().first().is_none_or(|worst| worst.causes.is_empty()) => return None,
        Ok(all) => all.summary(),
        Err(_) => "groups unknown".to_owned(),
    };
    Some(format!("{summary} ({})", state.keymap.key_of(BrowseAction::Groups)))
}

/// Suggests how to go on from a paused clock or a fault.
fn recovery_tip(state: &State, view: &ClusterView) -> Option<String> {
    let key = |action| state.keymap.key_of(action);
    if state.view.stopped {
        return Some(format!("The clock is paused. Press {} to resume.", key(BrowseAction::Clock)));
    }
    if let Some(old) = state.selected_node()
        && old.is_leader()
        && !view.members.is_majority(|voter| Topology::of(view).are_connected(old.id, voter))
    {
        let has_write = old.last.map(|last| last.index) > old.commit;
        return Some(if has_write {
            format!("{} heals.", key(BrowseAction::Heal))
        } else {
            format!("Try: {} writes to {}.", key(BrowseAction::Submit), old.id)
        });
    }
    working_leader(view)?;
    if !view.faults.is_empty() {
        return Some(format!("{} heals.", key(BrowseAction::Heal)));
    }
    if let Some(node) = view.nodes.iter().find(|node| node.run_state == RunState::Paused) {
        return Some(format!("Try: {} thaws {}.", state.keys_for(node.id, BrowseAction::Pause), node.id));
    }
    let crashed = view.nodes.iter().find(|node| matches!(node.run_state, RunState::Crashed { .. }))?;
    Some(format!("Try: {} restarts {}.", state.keys_for(crashed.id, BrowseAction::Restart), crashed.id))
}

/// Returns the leader, if writes work.
fn working_leader(view: &ClusterView) -> Option<&NodeView> {
    view.leader().filter(|_| diagnosis::verdict(view).is_healthy())
}

/// Suggests the next thing to try. Returns `None` while writes fail, or once the user has tried
/// everything.
fn experiment_tip(state: &State, view: &ClusterView) -> Option<String> {
    let key = |action| state.keymap.key_of(action);
    let is_untouched = view.history.faults().next().is_none() && view.clients.applied == 0 && view.load.is_none();
    if is_untouched && tour::suits(view) {
        return Some(format!("New here? {} starts a tour.", key(BrowseAction::Tour)));
    }
    let leader = working_leader(view)?;
    let has_partitioned = view.history.faults().any(|fault| fault.kind == FaultKind::Injected(InjectedKind::Partition));
    Some(if view.history.faults().next().is_none() {
        format!("Try: {} crashes the leader.", state.keys_for(leader.id, BrowseAction::Crash))
    } else if view.clients.applied == 0 {
        format!("Try: {} submits a write, such as SET city Oslo.", key(BrowseAction::Submit))
    } else if !has_partitioned {
        format!("Try: {} and Enter cut the leader off from the majority.", key(BrowseAction::Partition))
    } else if view.load.is_none() && view.clients.applied < 10 {
        format!("Try: {} and Enter start a steady load of writes.", key(BrowseAction::Load))
    } else {
        return None;
    })
}
