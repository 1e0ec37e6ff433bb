//! The dashboard's words for advice, which name a key where there is one.

use super::action::BrowseAction;
use super::state::State;
use crate::model::{Advice, Hosting, Message};

pub(crate) fn for_dashboard(state: &State, message: &Message) -> String {
    message.worded(|advice| match advice {
        Advice::AskWhy => format!("press {}", state.keymap.key_of(BrowseAction::Why)),
        Advice::Logs { member: Some(member), .. } if shows_journals(state) => {
            format!("{advice} (press {})", state.keys_for(*member, BrowseAction::Open))
        }
        Advice::Logs { member: None, .. } if shows_journals(state) => {
            format!("{advice} (press {} on a member)", state.keymap.key_of(BrowseAction::Open))
        }
        // The prompt takes the commands of the command line.
        _ => advice.to_string(),
    })
}

/// Whether a member's page has its own account of what happened.
fn shows_journals(state: &State) -> bool {
    !state.view.is_polled() && state.view.session.hosting != Hosting::InProcess
}
