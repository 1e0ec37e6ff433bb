//! Calls an operator who is not looking: the terminal's title has the cluster's state, and the bell
//! rings when that gets worse.

use std::collections::BTreeSet;
use std::time::Duration;

use super::panels::{header, health};
use super::state::State;
use super::theme::Theme;
use super::widgets::context::DrawContext;
use crate::diagnosis::{self, Verdict};
use crate::raft::NodeId;
use crate::util::text::{clip, safe};
use crate::util::time::RealTime;

/// What follows a trouble within this time belongs to it, as a stall does to the loss of a leader.
const SAME_TROUBLE: Duration = Duration::from_secs(10);

/// The most bytes of the cluster's name in the title.
const NAME_MAX: usize = 60;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Trouble {
    Stall,
    Lost(NodeId),
}

/// What the operator has been told.
#[derive(Debug, Default)]
pub(crate) struct Attention {
    troubles: BTreeSet<Trouble>,
    rang_at: RealTime,
}

impl Attention {
    /// Follows the cluster's state, and returns whether the bell should ring.
    pub(crate) fn rings(&mut self, state: &State) -> bool {
        let theme = Theme::plain();
        let context = DrawContext::new(state, &theme);
        let lost = state.view.nodes.iter().filter(|node| context.is_lost(node));
        let mut troubles: BTreeSet<_> = lost.map(|node| Trouble::Lost(node.id)).collect();
        if matches!(diagnosis::verdict(&state.view), Verdict::Stalled { .. }) {
            troubles.insert(Trouble::Stall);
        }

        let now = state.clock.now();
        let is_told = !self.troubles.is_empty() && now < self.rang_at + SAME_TROUBLE;
        let rings = !troubles.is_subset(&self.troubles) && !is_told;
        if rings {
            self.rang_at = now;
        }
        self.troubles = troubles;
        rings
    }
}

/// Returns the terminal's title.
pub(crate) fn title(state: &State) -> String {
    let name = if state.view.name.is_empty() { &state.view.engine.name } else { &state.view.name };
    let (writes, _) = health::verdict_label(&state.view);
    let members = header::describe_attendance(header::attendance(&state.view), " of ");
    safe(&format!("{}: {writes}, {members}", clip(name, NAME_MAX)))
}
