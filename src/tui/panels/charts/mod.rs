//! Charts of the recent past on one time axis. A chart has a lane of bars for each member.
//!
//! A row below the charts shows who led, and when writes failed. Unknown values leave a gap.

mod choice;
mod line;
mod series;

use std::sync::Arc;

use ratatui::buffer::Buffer;
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::Rect;
use ratatui::style::Style;

use self::choice::Placed;
use self::series::{Lane, Plot, Window};
use super::nodes;
use crate::diagnosis::group_list::GroupList;
use crate::diagnosis::group_trends::GroupTrends;
use crate::diagnosis::trends::Trends;
use crate::model::ClusterView;
use crate::raft::{NodeId, Term};
use crate::tui::action::BrowseAction;
use crate::tui::elements::Pane;
use crate::tui::layout::{Areas, split_columns, split_rows};
use crate::tui::operator_layout::CHARTS_MIN;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::frame::{PaneFrame, draw_frame, inset};
use crate::tui::widgets::text::{Span, span, spans_width, width};
use crate::tui::widgets::writer::LineWriter;
use crate::util::time::{ClusterDuration, ClusterTime};
use crate::util::units::exact_duration;

const MINUTE: ClusterDuration = ClusterDuration::from_secs(60);

/// The time spans that the charts can cover. Only the user chooses the last one.
const SPANS: [ClusterDuration; 4] = [
    MINUTE,
    ClusterDuration::from_secs(5 * 60),
    ClusterDuration::from_secs(15 * 60),
    ClusterDuration::from_secs(60 * 60),
];

/// The height of the smallest chart, with the leaders and the axis.
const ONE_CHART: u16 = 6;

/// The colors of the lanes. Red and yellow are left for problems.
const LANE_SLOTS: [Slot; 5] = [Slot::Info, Slot::Candidate, Slot::Ok, Slot::Leader, Slot::Hint];

/// The width of a lane's current value.
const VALUE_WIDTH: u16 = 15;

/// The samples of the charts, and the span that the user chose.
#[derive(Clone, Debug, Default)]
pub struct ChartsPanel {
    pub(crate) trends: Arc<Trends>,
    groups: Arc<GroupTrends>,
    /// An index into `SPANS`. If `None`, the span grows with the session.
    span: Option<usize>,
}

impl ChartsPanel {
    /// Takes a sample of `view` if one is due. `keeps_all` retains samples for a replay.
    pub(crate) fn observe(&mut self, view: &ClusterView, keeps_all: bool) {
        if self.trends.is_due(view) {
            let retention = if keeps_all { ClusterDuration::MAX } else { SPANS[SPANS.len() - 1] };
            Arc::make_mut(&mut self.trends).record(view, retention);
        }
    }

    /// Takes a sample of a new survey of the cluster's Raft groups.
    pub(crate) fn observe_groups(&mut self, list: &Arc<GroupList>, now: ClusterTime) {
        Arc::make_mut(&mut self.groups).record(list, now, SPANS[SPANS.len() - 1]);
    }

    fn span(&self, now: ClusterTime) -> usize {
        let watched = self
            .trends
            .between(ClusterTime::ZERO, now)
            .next()
            .map_or(ClusterDuration::ZERO, |first| now.since(first.at));
        // Wait until the samples fill most of the next span.
        self.span.unwrap_or_else(|| SPANS.partition_point(|span| 3 * *span < watched).min(SPANS.len() - 2))
    }

    /// Selects a longer span if `by` is positive, and a shorter one if it is negative.
    pub(crate) fn change_span(&mut self, now: ClusterTime, by: isize) {
        self.span = Some(self.span(now).saturating_add_signed(by).min(SPANS.len() - 1));
    }
}

fn lane_style(theme: &Theme, position: Option<usize>) -> Style {
    let slot = position.map_or(Slot::Muted, |position| LANE_SLOTS[position % LANE_SLOTS.len()]);
    Style { fg: theme.style(slot).fg, ..Style::new() }
}

fn member_style(state: &State, theme: &Theme, id: NodeId) -> Style {
    lane_style(theme, state.view.nodes.iter().position(|node| node.id == id))
}

fn window(state: &State) -> Window<'_> {
    let panel = &state.panels.charts;
    let view = &state.view;
    let span = SPANS[panel.span(view.now)];
    let from = view.now.saturating_sub(span);
    Window {
        view,
        members: nodes::sorted_nodes(state),
        span,
        samples: panel.trends.between(from, view.now).collect(),
        group_samples: panel.groups.between(from, view.now).collect(),
    }
}

pub(crate) fn draw(state: &State, theme: &Theme, areas: &Areas, buf: &mut Buffer) {
    if areas.charts.is_empty() {
        return;
    }
    let window = window(state);
    let span = window.span;
    let title = format!("Last {} min", span / MINUTE);
    let inner = inset(areas.inner(areas.charts));
    let is_tall = inner.height >= CHARTS_MIN || (inner.height >= ONE_CHART && state.layout.focus() == Pane::Charts);
    let note =
        if is_tall { legend(state, theme, areas.charts.width.saturating_sub(width(&title) + 8)) } else { Vec::new() };
    let focused = state.layout.focus() == Pane::Charts;
    draw_frame(state, theme, areas.charts, buf, &PaneFrame { title: &title, note: &note, focused, boxed: areas.boxed });

    let choose = if state.layout.is_zoomed() { choice::all } else { choice::main };
    let plots = choose(&window, state.panels.charts.groups.has_survey());
    if !is_tall {
        return line::draw(state, theme, &window, &plots, inner, buf);
    }
    let [body, leaders, axis] = split_rows(inner, [Fill(1), Length(1), Length(1)]);
    let placed = choice::place(plots, usize::from(body.height));
    let names = placed.iter().flat_map(|one| &one.plot.lanes).map(|lane| width(&lane.name));
    let name_width = names.fold(width("leader"), u16::max).min(body.width / 4) + 1;
    let columns = [Length(name_width), Fill(1), Length(VALUE_WIDTH.min(body.width / 4))];
    let [names, bars, values] = split_columns(body, columns);
    let charts = Charts { state, theme, window: &window, names, bars, values };
    // The charts stand on the time axis, so spare rows go between them.
    let spare = usize::from(body.height) - placed.iter().map(Placed::rows).sum::<usize>();
    let mut row = 0;
    for (index, one) in placed.iter().enumerate() {
        row += (spare + index) / placed.len();
        charts.draw_plot(one, row as u16, buf);
        row += one.rows();
    }
    LineWriter::new(buf, leaders, 0, state).write("leader", theme.style(Slot::Muted));
    draw_leaders(state, theme, &window, Rect { x: bars.x, width: bars.width, ..leaders }, buf);
    draw_axis(state, theme, span, Rect { x: bars.x, width: bars.width, ..axis }, buf);
}

/// Returns as much of the legend as fits in `columns`.
fn legend(state: &State, theme: &Theme, columns: u16) -> Vec<Span> {
    let glyphs = state.glyphs();
    let muted = theme.style(Slot::Muted);
    let [longer, shorter] = [BrowseAction::Left, BrowseAction::Right].map(|action| state.keymap.key_of(action));
    let mut spans = vec![
        span(format!("{} election  {} outage", glyphs.vertical, glyphs.bad), muted),
        span(format!("  {longer} {shorter} time span"), muted),
    ];
    while spans_width(&spans) > columns && spans.pop().is_some() {}
    spans
}

/// The three columns that all charts share.
struct Charts<'a> {
    state: &'a State,
    theme: &'a Theme,
    window: &'a Window<'a>,
    names: Rect,
    bars: Rect,
    values: Rect,
}

impl Charts<'_> {
    /// Draws a chart whose title is in row `top`.
    fn draw_plot(&self, placed: &Placed, top: u16, buf: &mut Buffer) {
        let Self { state, theme, .. } = *self;
        let plot = &placed.plot;
        let mut note = format!("  0 to {}", plot.unit.format(plot.top));
        if plot.lanes.len() < placed.all_lanes {
            note = format!("{note}, the top {}", plot.lanes.len());
        }
        LineWriter::new(buf, self.names.union(self.values), top, state)
            .write(plot.title, theme.style(Slot::Title))
            .write(&note, theme.style(Slot::Muted));
        let height = placed.lane_rows as u16;
        for (index, lane) in plot.lanes.iter().enumerate() {
            let style = lane.member.map_or_else(|| lane_style(theme, Some(index)), |id| member_style(state, theme, id));
            let bottom = top + (index as u16 + 1) * height;
            let names = Rect { width: self.names.width - 1, ..self.names };
            LineWriter::new(buf, names, bottom, state).write(&lane.name, style);
            self.draw_bars(plot, lane, Rect { y: self.bars.y + bottom + 1 - height, height, ..self.bars }, style, buf);
            let value = self.current_value(plot, lane);
            LineWriter::new(buf, self.values, bottom, state).skip(1).write(&value, theme.style(Slot::Text));
        }
    }

    fn draw_bars(&self, plot: &Plot, lane: &Lane, area: Rect, style: Style, buf: &mut Buffer) {
        let levels = self.state.glyphs().levels;
        let steps = usize::from(area.height) * levels.len();
        for (x, bar) in (area.x..).zip(lane.bars(self.window, area.width)) {
            let Some(value) = bar else { continue };
            // The lowest step stands for zero, which must look different from no value.
            let mut left = ((value / plot.top * steps as f64).round() as usize).clamp(1, steps);
            for y in (area.y..area.bottom()).rev() {
                let filled = left.min(levels.len());
                if filled > 0 {
                    buf[(x, y)].set_symbol(levels[filled - 1]).set_style(style);
                }
                left -= filled;
            }
        }
    }

    fn current_value(&self, plot: &Plot, lane: &Lane) -> String {
        match (lane.current, lane.quota) {
            (Some(bytes), Some(quota)) => {
                format!("{} {:.0}%", plot.unit.format(bytes), (bytes * 100.0 / quota).floor())
            }
            (Some(value), None) => plot.unit.format(value),
            (None, _) => self.state.glyphs().unknown.to_owned(),
        }
    }
}

/// Draws who led, with a mark at each election, and the outages.
fn draw_leaders(state: &State, theme: &Theme, window: &Window<'_>, area: Rect, buf: &mut Buffer) {
    if area.is_empty() {
        return;
    }
    let glyphs = state.glyphs();
    let row = area.y;
    let now = window.view.now;
    let column = |at| window.column(at, area.width);
    let mut leaders = vec![None; usize::from(area.width)];
    let mut elections = Vec::new();
    let mut previous: Option<(NodeId, Option<Term>)> = None;
    for (sample, end) in window.stretches() {
        let Some((id, term)) = sample.leader else { continue };
        leaders[column(sample.at)..=column(end)].fill(Some(id));
        let is_new = |(old, old_term): (NodeId, Option<Term>)| {
            old != id || old_term.zip(term).is_some_and(|(was, is)| was != is)
        };
        if previous.replace((id, term)).is_some_and(is_new) {
            elections.push(column(sample.at));
        }
    }
    for x in elections {
        buf[(area.x + x as u16, row)].set_symbol(glyphs.vertical).set_style(theme.style(Slot::Warn));
        leaders[x].take();
    }
    for outage in &state.view.history.interruptions {
        let ended = outage.ended.unwrap_or(now);
        if ended + window.span >= now {
            for x in column(outage.began)..=column(ended) {
                buf[(area.x + x as u16, row)].set_symbol(glyphs.bad).set_style(theme.style(Slot::Bad));
                leaders[x].take();
            }
        }
    }
    let mut writer = LineWriter::new(buf, area, 0, state);
    for run in leaders.chunk_by(PartialEq::eq) {
        let length = run.len() as u16;
        let Some(id) = run[0] else {
            writer.skip(length);
            continue;
        };
        let name = Some(id.to_string()).filter(|name| width(name) <= length).unwrap_or_default();
        let line = glyphs.bar_full.repeat(usize::from(length - width(&name)));
        writer.write(&(name + &line), member_style(state, theme, id));
    }
}

fn draw_axis(state: &State, theme: &Theme, span: ClusterDuration, area: Rect, buf: &mut Buffer) {
    let muted = theme.style(Slot::Muted);
    let ticks: u16 = if area.width < 30 {
        1
    } else if span == 5 * MINUTE {
        5
    } else {
        3
    };
    let mut writer = LineWriter::new(buf, area, 0, state);
    for tick in 0..ticks {
        let ago = exact_duration(span / u64::from(ticks) * u64::from(ticks - tick));
        writer.advance_to(area.x + area.width.saturating_mul(tick) / ticks).write(&format!("-{ago}"), muted);
    }
    writer.advance_to(area.right().saturating_sub(3)).write("now", muted);
}
