//! Decides which actions the help, the menus and the key hints list for the cluster at hand.
//!
//! An action that is not listed still has its key, which works or says why it does not.

use super::action::{Action, Binding, BrowseAction, Context, Requirement};
use super::operator_layout;
use super::state::State;
use crate::model::{Feature, Hosting, Supported};

/// Returns whether the session supports and allows an action.
pub(crate) fn check(state: &State, row: &Binding) -> Supported {
    row.requirement.check(state.session.capabilities(), &state.view.session.mode)
}

/// Returns whether an action does something on this cluster.
pub(crate) fn works(state: &State, row: &Binding) -> bool {
    let capabilities = state.session.capabilities();
    let can = |requirement: Requirement| requirement.check(capabilities, &state.view.session.mode).is_yes();
    let applies = match (row.context, row.action) {
        (Context::Presentation, _) | (_, Action::Browse(BrowseAction::Present | BrowseAction::Tour)) => is_demo(state),
        // Healing needs no arming, but is of no use to a console that only watches.
        (_, Action::Browse(BrowseAction::Heal | BrowseAction::Undo | BrowseAction::StopAll)) => {
            can(Requirement::Links) || !state.view.faults.is_empty()
        }
        (Context::Partition, _) => can(Requirement::Links),
        (Context::Members, _) | (_, Action::Browse(BrowseAction::Members)) => {
            can(Requirement::Write) && state.view.has(Feature::Control)
        }
        (_, Action::Browse(BrowseAction::Groups)) => state.session.groups().is_some(),
        (_, Action::Browse(BrowseAction::Clients | BrowseAction::Messages)) => state.view.has(Feature::Entries),
        (_, Action::Browse(BrowseAction::Drills)) => capabilities.crash.is_yes(),
        (_, Action::Browse(BrowseAction::NextEntry | BrowseAction::Motion)) => !operator_layout::applies(&state.view),
        _ => true,
    };
    applies && check(state, row).is_yes()
}

/// Returns whether the console runs its own nodes, which the tour and the scenes need.
pub(crate) fn is_demo(state: &State) -> bool {
    state.view.session.hosting != Hosting::Attached && state.view.has(Feature::Control) && state.replay.is_none()
}

/// Says how to get the actions that change an attached cluster, unless the console has them.
pub(crate) fn how_to_get_more(state: &State) -> Option<String> {
    let capabilities = state.session.capabilities();
    let mode = &state.view.session.mode;
    if capabilities.owns_cluster || state.replay.is_some() || Requirement::Crash.check(capabilities, mode).is_yes() {
        return None;
    }
    Some(match capabilities.arm {
        Supported::Yes => {
            format!("{} arms the console, for keys that change the cluster", state.keymap.key_of(BrowseAction::Arm))
        }
        Supported::No(reason) => reason.to_owned(),
    })
}
