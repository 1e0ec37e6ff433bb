//! Charts of the recent past, with one line per member and one time axis.
//!
//! A row below the charts shows who led, and when writes failed. Unknown values leave a gap.

mod series;

use std::sync::Arc;

use ratatui::buffer::Buffer;
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::symbols::Marker;
use ratatui::widgets::{Axis, Chart, Dataset, GraphType, Widget};

use self::series::{GAP_US, Plot, Window};
use super::nodes;
use crate::insight::trends::{Metric, Trends};
use crate::model::ClusterView;
use crate::raft::{NodeId, Term};
use crate::tui::action::BrowseAction;
use crate::tui::elements::Pane;
use crate::tui::layout::{self, Areas, split_columns, split_rows};
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::frame::{PaneFrame, draw_frame, inset};
use crate::tui::widgets::text::{Span, span, spans_width, width};
use crate::tui::widgets::writer::LineWriter;
use crate::util::units::exact_duration;

const MINUTE_US: u64 = 60_000_000;

/// The time spans that the charts can cover. Only the user chooses the last one.
const SPANS_US: [u64; 4] = [MINUTE_US, 5 * MINUTE_US, 15 * MINUTE_US, 60 * MINUTE_US];

/// The colors of the members. Red and yellow are left for problems.
const MEMBER_SLOTS: [Slot; 5] = [Slot::Info, Slot::Candidate, Slot::Text, Slot::Ok, Slot::Leader];

/// The width of a chart's name, scale and axis line.
const LABEL_WIDTH: u16 = 19;
/// The width of a current value, without the member's name.
const VALUE_WIDTH: u16 = 16;

/// The samples of the charts, and the span that the user chose.
#[derive(Clone, Debug, Default)]
pub struct ChartsPanel {
    pub(crate) trends: Arc<Trends>,
    /// An index into `SPANS_US`. If `None`, the span grows with the session.
    span: Option<usize>,
}

impl ChartsPanel {
    /// Takes a sample of `view` if one is due. `keeps_all` retains samples for a replay.
    pub(crate) fn observe(&mut self, view: &ClusterView, keeps_all: bool) {
        if self.trends.is_due(view) {
            let keep_us = if keeps_all { u64::MAX } else { SPANS_US[SPANS_US.len() - 1] };
            Arc::make_mut(&mut self.trends).record(view, keep_us);
        }
    }

    fn span(&self, now_us: u64) -> usize {
        let watched_us = self.trends.between(0, now_us).next().map_or(0, |first| now_us - first.at_us);
        // Wait until the samples fill most of the next span.
        self.span.unwrap_or_else(|| SPANS_US.partition_point(|us| 3 * us < watched_us).min(SPANS_US.len() - 2))
    }

    /// Selects a longer span if `by` is positive, and a shorter one if it is negative.
    pub(crate) fn change_span(&mut self, now_us: u64, by: isize) {
        self.span = Some(self.span(now_us).saturating_add_signed(by).min(SPANS_US.len() - 1));
    }
}

fn member_style(state: &State, theme: &Theme, id: NodeId) -> Style {
    let position = state.view.nodes.iter().position(|node| node.id == id);
    let slot = position.map_or(Slot::Muted, |position| MEMBER_SLOTS[position % MEMBER_SLOTS.len()]);
    Style { fg: theme.style(slot).fg, ..Style::new() }
}

/// Divides a row of the pane into the label, the chart and the current values.
fn columns(state: &State, area: Rect) -> [Rect; 3] {
    let values = (layout::name_width(state) + VALUE_WIDTH).min(area.width / 3);
    split_columns(area, [Length(LABEL_WIDTH), Fill(1), Length(values)])
}

pub(crate) fn draw(state: &State, theme: &Theme, areas: &Areas, buf: &mut Buffer) {
    if areas.charts.is_empty() {
        return;
    }
    let panel = &state.panels.charts;
    let now_us = state.view.now_us;
    let span_us = SPANS_US[panel.span(now_us)];
    let window =
        Window { now_us, span_us, samples: panel.trends.between(now_us.saturating_sub(span_us), now_us).collect() };
    let [body, leaders, axis] = split_rows(inset(areas.inner(areas.charts)), [Fill(1), Length(1), Length(1)]);
    let steps = columns(state, body)[1].width.saturating_mul(2);
    let members = nodes::sorted_nodes(state);
    let mut plots: Vec<_> =
        Metric::ALL.into_iter().filter_map(|metric| Plot::new(&window, &members, metric, steps)).collect();
    let count = plots.len();
    while plots.len() > usize::from(body.height) {
        plots.remove(plots.iter().rposition(|plot| !plot.is_notable).unwrap_or(plots.len() - 1));
    }
    let hidden = if plots.len() < count { format!(", {} of {count} charts", plots.len()) } else { String::new() };
    let title = format!("Last {} min{hidden}", span_us / MINUTE_US);
    let note = legend(state, theme, areas.charts.width.saturating_sub(width(&title) + 8));
    let focused = state.layout.focus() == Pane::Charts;
    draw_frame(state, theme, areas.charts, buf, &PaneFrame { title: &title, note: &note, focused, boxed: areas.boxed });
    if plots.is_empty() || steps == 0 {
        LineWriter::new(buf, body, 0, state).write("no measurements yet", theme.style(Slot::Muted));
        return;
    }
    let edge = |index: usize| (usize::from(body.height) * index).div_ceil(plots.len()) as u16;
    for (index, plot) in plots.iter().enumerate() {
        let [label, chart, values] =
            columns(state, Rect { y: body.y + edge(index), height: edge(index + 1) - edge(index), ..body });
        draw_label(state, theme, plot, label, buf);
        draw_lines(state, theme, plot, chart, buf);
        draw_values(state, theme, plot, values, buf);
    }
    LineWriter::new(buf, leaders, 0, state).write("leader", theme.style(Slot::Title));
    draw_leaders(state, theme, &window, columns(state, body.union(leaders))[1], buf);
    draw_axis(state, theme, span_us, columns(state, axis)[1], buf);
}

/// Returns as much of the legend as fits in `columns`.
fn legend(state: &State, theme: &Theme, columns: u16) -> Vec<Span> {
    let glyphs = state.glyphs();
    let muted = theme.style(Slot::Muted);
    let [longer, shorter] = [BrowseAction::Left, BrowseAction::Right].map(|action| state.keymap.key_of(action));
    let member = |id: NodeId| span(format!("{} {id}  ", glyphs.bar_full), member_style(state, theme, id));
    let mut spans: Vec<_> = nodes::sorted_nodes(state).iter().map(|node| member(node.id)).collect();
    spans.push(span(format!("{} election", glyphs.vertical), muted));
    spans.push(span(format!("  {} outage", glyphs.bad), muted));
    spans.push(span(format!("  {longer} {shorter} time span"), muted));
    while spans_width(&spans) > columns && spans.pop().is_some() {}
    spans
}

fn draw_label(state: &State, theme: &Theme, plot: &Plot, area: Rect, buf: &mut Buffer) {
    let glyphs = state.glyphs();
    for row in 0..area.height {
        let (name, scale, line) = match row {
            0 if area.height == 1 => (plot.metric.label(), plot.metric.unit().format(plot.top), glyphs.vertical),
            0 => (plot.metric.label(), plot.metric.unit().format(plot.top), glyphs.corners[0]),
            _ if row + 1 == area.height => ("", "0".to_owned(), glyphs.corners[2]),
            _ => ("", String::new(), glyphs.vertical),
        };
        LineWriter::new(buf, area, row, state)
            .write(&format!("{name:<8}"), theme.style(Slot::Title))
            .write(&format!("{scale:>10}{line}"), theme.style(Slot::Muted));
    }
}

fn draw_lines(state: &State, theme: &Theme, plot: &Plot, area: Rect, buf: &mut Buffer) {
    let right = f64::from(area.width) * 2.0 - 1.0;
    let dots = (0..area.width).step_by(2).filter(|_| area.height > 1);
    let quota: Vec<_> = dots.filter_map(|column| Some((f64::from(column) * 2.0, plot.quota?))).collect();
    let dataset = || Dataset::default().marker(Marker::Braille);
    let mut datasets = vec![dataset().style(theme.style(Slot::Warn)).data(&quota)];
    // Lines hide each other where they share a cell, so the highest one is drawn last.
    let mut series: Vec<_> = plot.series.iter().collect();
    series.sort_by_key(|one| ((one.peak / plot.top * 4.0) as u8, one.id == state.panels.nodes.selected()));
    for one in series {
        let style = member_style(state, theme, one.id);
        datasets.extend(one.runs.iter().map(|run| dataset().graph_type(GraphType::Line).style(style).data(run)));
    }
    let chart = Chart::new(datasets)
        .x_axis(Axis::default().bounds([0.0, right]))
        .y_axis(Axis::default().bounds([0.0, plot.top]));
    chart.style(theme.style(Slot::Background)).render(area, buf);
    if state.display.is_ascii() {
        for position in area.positions() {
            // Approximate each braille pattern by its highest dot.
            let symbol = match buf[position].symbol().chars().next().map_or(0, u32::from) {
                ..=0x2800 => " ",
                dots if dots & 0x09 != 0 => "'",
                dots if dots & 0x36 != 0 => "-",
                _ => "_",
            };
            buf[position].set_symbol(symbol);
        }
    }
}

/// Lists the members' current values. If not all fit, the highest are shown.
fn draw_values(state: &State, theme: &Theme, plot: &Plot, area: Rect, buf: &mut Buffer) {
    let mut series: Vec<_> = plot.series.iter().collect();
    if series.len() > usize::from(area.height) {
        series.sort_by(|one, other| other.current.unwrap_or(-1.0).total_cmp(&one.current.unwrap_or(-1.0)));
    }
    let name_width = layout::name_width(state).min(area.width.saturating_sub(VALUE_WIDTH).max(4));
    for (row, one) in (0..area.height).zip(series) {
        let value =
            one.current.map_or_else(|| state.glyphs().unknown.to_owned(), |value| plot.metric.unit().format(value));
        let share =
            one.current.zip(one.quota).map(|(bytes, quota)| format!(" {:.0}%", (bytes * 100.0 / quota).floor()));
        LineWriter::new(buf, area, row, state)
            .skip(1)
            .field(&[span(one.id.to_string(), member_style(state, theme, one.id))], name_width)
            .skip(1)
            .write(&(value + &share.unwrap_or_default()), theme.style(Slot::Text));
    }
}

/// Draws the leaders and outages in the last row of `area`, and a line above each election.
fn draw_leaders(state: &State, theme: &Theme, window: &Window<'_>, area: Rect, buf: &mut Buffer) {
    let glyphs = state.glyphs();
    let row = area.bottom() - 1;
    let column = |at_us| usize::from(window.position(at_us, area.width));
    let mut leaders = vec![None; usize::from(area.width)];
    let mut previous: Option<(NodeId, Option<Term>)> = None;
    for (index, sample) in window.samples.iter().enumerate() {
        let Some((id, term)) = sample.leader else { continue };
        let next_us = window.samples.get(index + 1).map_or(window.now_us, |next| next.at_us);
        leaders[column(sample.at_us)..=column(next_us.min(sample.at_us.saturating_add(GAP_US)))].fill(Some(id));
        let is_new = |(old, old_term): (NodeId, Option<Term>)| {
            old != id || old_term.zip(term).is_some_and(|(was, is)| was != is)
        };
        if previous.replace((id, term)).is_some_and(is_new) {
            for y in area.y..row {
                buf[(area.x + column(sample.at_us) as u16, y)]
                    .set_symbol(glyphs.vertical)
                    .set_style(theme.style(Slot::Warn));
            }
        }
    }
    for outage in &state.view.history.interruptions {
        let ended_us = outage.ended_us.unwrap_or(window.now_us);
        if ended_us.saturating_add(window.span_us) >= window.now_us {
            for x in column(outage.began_us)..=column(ended_us) {
                buf[(area.x + x as u16, row)].set_symbol(glyphs.bad).set_style(theme.style(Slot::Bad));
                leaders[x].take();
            }
        }
    }
    let mut writer = LineWriter::new(buf, area, area.height - 1, state);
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

fn draw_axis(state: &State, theme: &Theme, span_us: u64, area: Rect, buf: &mut Buffer) {
    let muted = theme.style(Slot::Muted);
    let ticks: u16 = if area.width < 30 {
        1
    } else if span_us == 5 * MINUTE_US {
        5
    } else {
        3
    };
    let mut writer = LineWriter::new(buf, area, 0, state);
    for tick in 0..ticks {
        let ago = exact_duration(span_us / u64::from(ticks) * u64::from(ticks - tick));
        writer.advance_to(area.x + area.width.saturating_mul(tick) / ticks).write(&format!("-{ago}"), muted);
    }
    writer.advance_to(area.right().saturating_sub(3)).write("now", muted);
}
