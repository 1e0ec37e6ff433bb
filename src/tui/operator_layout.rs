//! The layout of the main screen for an attached cluster, or for another engine's servers.
//!
//! From the top: the node table, what is wrong, the worst groups, the logs, the charts, and the
//! events beside the figures.

use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::Rect;

use super::elements::Pane;
use super::layout::{Areas, split_columns, split_rows};
use super::pane_needs;
use super::panels::figures;
use super::state::State;
use crate::model::{ClusterView, Hosting};

/// The inner height of the charts: for one chart, and for two. With less, they are one line.
pub(crate) const CHARTS_MIN: u16 = 6;
const CHARTS_SMALL: u16 = 10;

/// The fewest rows below the figures that are worth the details of the selected member.
const DETAIL_MIN: u16 = 9;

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
    let needs = pane_needs::current(state);
    let shows_diagram = state.layout.shows_diagram() && focus != Pane::Charts;
    let has_log = has_pane(view, Pane::Log) && (focus == Pane::Log || !state.layout.shows_diagram());
    let table = u16::try_from(view.nodes.len()).unwrap_or(u16::MAX).saturating_add(1 + frame);
    let nodes = take(0, if focus == Pane::Nodes { table } else { table.min(body.height * 9 / 20) });

    // The pane with the focus comes next, so that it is always visible.
    let mut bottom = take(0, if focus == Pane::Events { 4 + frame } else { 0 });
    let mut log = take(0, if focus == Pane::Log { table } else { 0 });
    let mut charts = take(0, if focus == Pane::Charts { CHARTS_SMALL + frame } else { 0 });
    let wrong = if needs.problem_lines > 0 { take(1 + frame, needs.problem_lines + frame) } else { 0 };
    if bottom == 0 {
        bottom = take(1 + frame, 1 + frame);
    }
    let groups = if needs.group_lines > 0 { take(2 + frame, needs.group_lines + frame) } else { 0 };
    if has_log && log == 0 {
        log = take(table.min(4 + frame), table);
    }
    let wants_tall = needs.has_tall_charts || shows_diagram;
    if charts == 0 && wants_tall {
        charts = take(CHARTS_MIN + frame, CHARTS_MIN + frame);
    }
    let is_tall = charts > 0;
    if !is_tall {
        charts = take(1 + frame, 1 + frame);
    }
    bottom += take(0, (2 + frame).saturating_sub(bottom));
    if is_tall {
        charts += take(0, (CHARTS_SMALL + frame).saturating_sub(charts));
    }
    let has_figures = !figures::listed(view).is_empty();
    let summary = if has_figures && !areas.boxed && wrong == 0 { take(3, 3) } else { 0 };
    bottom += take(0, if areas.boxed { (body.height / 4).max(9) } else { body.height / 5 }.saturating_sub(bottom));
    *if is_tall { &mut charts } else { &mut bottom } += free;
    [areas.nodes, areas.problem, areas.groups, areas.figures, areas.log, areas.charts, areas.events] =
        split_rows(body, [nodes, wrong, groups, summary, log, charts, bottom].map(Length));

    if shows_diagram && focus != Pane::Log {
        areas.diagram = std::mem::take(&mut areas.charts);
        if charts < DIAGRAM_MIN {
            areas.diagram = Rect { height: body.height - bottom, ..body };
            [areas.nodes, areas.problem, areas.groups, areas.figures] = [Rect::ZERO; 4];
        }
    }
    if areas.boxed && has_figures {
        place_figures(areas, state);
    }
}

/// Puts the figures beside the events, and the selected member's details in the rows that they leave.
fn place_figures(areas: &mut Areas, state: &State) {
    let width = figures::table_width(state).min(areas.body.width * 46 / 100);
    [areas.events, areas.figures] = split_columns(areas.events, [Fill(1), Length(width)]);
    let rows = figures::listed(&state.view).len() as u16 + 3;
    // Other engines report too few of these details.
    if has_pane(&state.view, Pane::Log) && areas.figures.height >= rows + DETAIL_MIN {
        [areas.figures, areas.detail] = split_rows(areas.figures, [Length(rows), Fill(1)]);
    }
}
