//! The layout of the main screen for an attached cluster, or for another engine's servers.
//!
//! From the top: the node table, what is wrong, the charts, and the events beside the figures.

use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::Rect;

use super::elements::Pane;
use super::layout::{Areas, split_columns, split_rows};
use super::panels::{figures, problem};
use super::state::State;
use crate::model::{ClusterView, Hosting};

/// The inner height of the charts: for one chart, for two, and for two with taller lanes.
const CHARTS_MIN: u16 = 6;
const CHARTS_SMALL: u16 = 10;
const CHARTS_LARGE: u16 = 16;

/// The diagram replaces the node table too, if it would otherwise have fewer rows than this.
const DIAGRAM_MIN: u16 = 14;

/// Returns whether the cluster gets this layout.
pub(crate) fn applies(view: &ClusterView) -> bool {
    view.session.hosting == Hosting::Attached || view.is_polled()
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
    let mut free = body.height;
    let mut take = |least: u16, most: u16| {
        let rows = if free >= least { most.min(free) } else { 0 };
        free -= rows;
        rows
    };
    let table = u16::try_from(view.nodes.len()).unwrap_or(u16::MAX).saturating_add(1 + frame);
    let nodes = take(0, if focus == Pane::Nodes { table } else { table.min(body.height * 11 / 20) });
    let mut bottom = take(0, if focus == Pane::Events { 4 + frame } else { 0 });
    let mut middle = take(0, if matches!(focus, Pane::Log | Pane::Charts) { CHARTS_SMALL + frame } else { 0 });
    let lines = problem::lines(state, areas.inner(body).width, body.height * 2 / 5).len() as u16;
    let wrong = if lines > 0 { take(1 + frame, lines + frame) } else { 0 };
    if bottom == 0 {
        bottom = take(1 + frame, 2 + frame);
    }
    if middle == 0 {
        middle = take(CHARTS_MIN + frame, CHARTS_SMALL + frame);
    }
    let has_figures = !figures::listed(view).is_empty();
    let summary = if has_figures && !areas.boxed && wrong == 0 { take(3, 3) } else { 0 };
    bottom += take(0, if areas.boxed { (body.height / 4).max(9) } else { body.height / 5 }.saturating_sub(bottom));
    let has_log = has_pane(view, Pane::Log) && !state.layout.shows_diagram();
    let log = if has_log { take(table.saturating_add(CHARTS_LARGE - CHARTS_SMALL), table) } else { 0 };
    *if middle > 0 { &mut middle } else { &mut bottom } += free;
    [areas.nodes, areas.problem, areas.figures, areas.log, areas.charts, areas.events] =
        split_rows(body, [nodes, wrong, summary, log, middle, bottom].map(Length));

    if focus == Pane::Log && log == 0 {
        areas.log = std::mem::take(&mut areas.charts);
    } else if state.layout.shows_diagram() && focus != Pane::Charts {
        areas.diagram = std::mem::take(&mut areas.charts);
        if middle < DIAGRAM_MIN {
            areas.diagram = Rect { height: body.height - bottom, ..body };
            [areas.nodes, areas.problem, areas.figures] = [Rect::ZERO; 3];
        }
    }
    if areas.boxed && has_figures {
        let width = figures::table_width(state).min(body.width * 46 / 100);
        [areas.events, areas.figures] = split_columns(areas.events, [Fill(1), Length(width)]);
    }
}
