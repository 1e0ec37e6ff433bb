//! The layout of the main screen for an attached cluster, or for another engine's servers.
//!
//! From the top: the node table, what is wrong, the worst groups, the events, the logs and the
//! charts. The table and the charts stay in place, and the events yield their rows to the others.

use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::Rect;

use super::elements::Pane;
use super::layout::{Areas, split_columns, split_rows};
use super::pane_needs;
use super::panels::figures;
use super::state::State;
use crate::model::{ClusterView, Feature, Hosting};

/// The least inner height of the charts. With less, they are one line.
pub(crate) const CHARTS_MIN: u16 = 12;

/// The inner height beyond which the charts gain nothing.
const CHARTS_MAX: u16 = 24;

/// The rows that the events keep before the logs or the charts get any.
const EVENTS_MIN: u16 = 3;

/// The charts are one line, unless they leave this many rows for what is wrong and what happened.
const NEWS_ROWS: u16 = 13;

/// The diagram replaces the node table too, if it would otherwise have fewer rows than this.
const DIAGRAM_MIN: u16 = 14;

/// Returns whether the cluster gets this layout.
pub(crate) fn applies(view: &ClusterView) -> bool {
    view.session.hosting == Hosting::Attached || view.lacks(Feature::Messages)
}

/// Returns whether the cluster has data for `pane`.
pub(crate) fn has_pane(view: &ClusterView, pane: Pane) -> bool {
    match pane {
        Pane::Log if applies(view) => view.nodes.iter().any(|node| node.native.is_some()),
        Pane::Nodes | Pane::Log | Pane::Events => true,
        Pane::Charts => applies(view),
    }
}

/// Divides the body among the panes. Rows are handed out in order of importance.
pub(super) fn place(areas: &mut Areas, state: &State) {
    let body = areas.body;
    let view = &state.view;
    let focus = state.layout.focus();
    let frame = 1 + u16::from(areas.boxed);
    let needs = pane_needs::current(state);
    let shows_diagram = state.layout.shows_diagram() && focus != Pane::Charts;
    let table = u16::try_from(view.nodes.len()).unwrap_or(u16::MAX).saturating_add(1 + frame);
    let nodes = table.min(if focus == Pane::Nodes { body.height } else { body.height * 9 / 20 });

    // The height of the charts depends only on the terminal and on the number of members.
    let mut free = body.height - nodes;
    let tall = (free * 2 / 5).clamp(CHARTS_MIN + frame, CHARTS_MAX + frame);
    let wants_tall = free >= tall + NEWS_ROWS || shows_diagram;
    let mut take = |least: u16, most: u16| {
        let rows = if free >= least { most.min(free) } else { 0 };
        free -= rows;
        rows
    };

    // The pane with the focus comes first, so that it is always visible.
    let mut events = take(0, if focus == Pane::Events { EVENTS_MIN + frame } else { 0 });
    let mut log = take(0, if focus == Pane::Log { table } else { 0 });
    let mut charts = take(0, if focus == Pane::Charts { tall } else { 0 });
    let wrong = if needs.problem_lines > 0 { take(1 + frame, needs.problem_lines + frame) } else { 0 };
    if events == 0 {
        events = take(1 + frame, EVENTS_MIN + frame);
    }
    let groups = if needs.group_lines > 0 { take(2 + frame, needs.group_lines + frame) } else { 0 };
    if log == 0 && needs.has_log && !shows_diagram {
        log = take(table.min(4 + frame), table);
    }
    if charts == 0 && wants_tall {
        charts = take(CHARTS_MIN + frame, tall);
    }
    let is_tall = charts > 0;
    if !is_tall {
        charts = take(1 + frame, 1 + frame);
    }
    let has_figures = !figures::listed(view).is_empty();
    let summary = if has_figures && !areas.boxed && wrong == 0 { take(3, 3) } else { 0 };
    events += free;
    [areas.nodes, areas.problem, areas.groups, areas.events, areas.log, areas.figures, areas.charts] =
        split_rows(body, [nodes, wrong, groups, events, log, summary, charts].map(Length));

    if shows_diagram && focus != Pane::Log {
        areas.diagram = std::mem::take(&mut areas.charts);
        if charts < DIAGRAM_MIN {
            [areas.diagram, areas.events] = split_rows(body, [Fill(1), Length(events.min(EVENTS_MIN + frame))]);
            [areas.nodes, areas.problem, areas.groups, areas.figures] = [Rect::ZERO; 4];
        }
    } else if areas.boxed && has_figures {
        let width = figures::table_width(state).min(body.width * 46 / 100);
        let neighbor = if is_tall { &mut areas.charts } else { &mut areas.events };
        [*neighbor, areas.figures] = split_columns(*neighbor, [Fill(1), Length(width)]);
    }
}
