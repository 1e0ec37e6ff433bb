//! The dashboard's words for advice, which name a key where there is one.

use super::action::BrowseAction;
use super::state::State;
use crate::model::{Advice, Feature, Hosting, Message};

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
    state.view.has(Feature::Events) && state.view.session.hosting != Hosting::InProcess
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{ClusterView, SessionView, Setting, message};
    use crate::raft::NodeId;
    use crate::support::screen::Screen;
    use crate::support::views;

    #[test]
    fn keys_are_named_only_where_they_help() {
        let logs = |member| Advice::Logs { servers: "n2".into(), member };
        let message =
            message![logs(Some(NodeId(2))), "; ", logs(None), "; ", Advice::AskWhy, "; ", Setting::Nodes(None)];
        for (hosting, expected) in [
            (Hosting::InProcess, "what n2 logged; what n2 logged; press w; --nodes"),
            (
                Hosting::Attached,
                "what n2 logged (press 2 then Enter); what n2 logged (press Enter on a member); press w; --nodes",
            ),
        ] {
            let view = ClusterView { session: SessionView { hosting, ..SessionView::default() }, ..views::healthy(3) };
            assert_eq!(for_dashboard(&Screen::new(80, 24, view).state, &message), expected);
        }
    }
}
