//! Decides how many rows the panes of an attached dashboard need, and when that may change.
//!
//! The needs follow the cluster, but a layout that follows them at once would jump while the user
//! reads. So they change at most once in [`HOLD_TIME`], and only grow while something is wrong.

use super::layout::BOXED;
use super::panels::{groups, problem};
use super::state::State;
use crate::diagnosis::entries::find_anomalies;
use crate::model::ClusterView;
use crate::util::time::{ClusterDuration, ClusterTime};

/// The shortest time between two changes of the layout.
const HOLD_TIME: ClusterDuration = ClusterDuration::from_secs(5);

/// Logs up to this length can be followed entry by entry.
const SHORT_LOG: u64 = 32;

/// What the panes have to say.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Needs {
    pub problem_lines: u16,
    pub group_lines: u16,
    pub has_log: bool,
}

/// The needs that the layout currently follows.
#[derive(Clone, Copy, Debug, Default)]
pub struct HeldNeeds {
    /// `None` until the first view, and after the terminal has been resized.
    needs: Option<Needs>,
    changed_at: Option<ClusterTime>,
}

impl Needs {
    fn of(state: &State) -> Self {
        let (width, height) = (state.display.width(), state.display.height());
        let columns = if width >= BOXED.0 && height >= BOXED.1 { width - 2 } else { width };
        // The header, the tabs, the notice and the key hints have one row each.
        let body_rows = height.saturating_sub(4);
        Self {
            problem_lines: problem::lines(state, columns, body_rows * 2 / 5).len() as u16,
            group_lines: groups::summary_lines(state),
            has_log: logs_teach(&state.view),
        }
    }

    fn at_least(self, other: Self) -> Self {
        Self {
            problem_lines: self.problem_lines.max(other.problem_lines),
            group_lines: self.group_lines.max(other.group_lines),
            has_log: self.has_log,
        }
    }
}

/// Whether the logs say more than the lag does. Long ones that agree are a wall of one term.
fn logs_teach(view: &ClusterView) -> bool {
    let longest = view.nodes.iter().filter_map(|node| Some(node.status()?.last.index.0)).max();
    longest.is_some_and(|last| last <= SHORT_LOG) || find_anomalies(view).iter().any(|anomaly| anomaly.is_conflict)
}

/// Returns the needs to lay the screen out for. A replay can jump to any moment, so it holds nothing.
pub(crate) fn current(state: &State) -> Needs {
    match state.panels.needs.needs {
        Some(held) if state.replay.is_none() => held,
        Some(_) | None => Needs::of(state),
    }
}

/// Follows the cluster's new state, unless the layout has changed recently.
pub(crate) fn update(state: &mut State) {
    let HeldNeeds { needs: held, changed_at } = state.panels.needs;
    let now = state.view.now;
    if changed_at.is_some_and(|changed_at| now.abs_diff(changed_at) < HOLD_TIME) {
        return;
    }
    let mut needs = Needs::of(state);
    let Some(held) = held else {
        state.panels.needs.needs = Some(needs);
        return;
    };
    if needs.problem_lines > 0 {
        needs = needs.at_least(held);
    }
    if needs != held {
        state.panels.needs = HeldNeeds { needs: Some(needs), changed_at: Some(now) };
        state.display.invalidate();
    }
}
