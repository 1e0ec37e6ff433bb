//! The node table, with its selection, filter and sort order.
//!
//! A stopped or unreachable node shows its last report dimmed, without timers or rates. A value
//! that was never reported is not drawn as a number.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::widgets::Widget;

use super::{data, log};
use crate::diagnosis::{self, Presence};
use crate::model::{ClusterView, Figure, Hosting, Metrics, NodeView, ReadProbe, RunState, STALE_AGE, Unit};
use crate::raft::status::Status;
use crate::raft::{Index, NodeId, Role};
use crate::tui::elements::{Pane, Tone};
use crate::tui::event::{Key, KeyCode};
use crate::tui::filters::{self, matches_filter};
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::update::toast;
use crate::tui::widgets::context::DrawContext;
use crate::tui::widgets::frame::{PaneFrame, draw_frame};
use crate::tui::widgets::text::{Span, spacer, span, spans_width, truncate, width};
use crate::tui::widgets::writer::fill;
use crate::tui::widgets::{TableColumn, TableRow, TableView, selection_marker};
use crate::tui::{layout, operator_layout};
use crate::util::text::safe;
use crate::util::units::{age, counted, duration, percent, rate, short_count, size};

/// The priority of columns that are shown even if `--columns` omits them. These are the columns for
/// a partition and for a joint configuration.
const ALWAYS: u8 = u8::MAX;

/// The columns that the default layout always shows.
const MAIN_COLUMNS: [&str; 7] = ["pid", "term", "length", "commit", "applied", "sent", "received"];

/// Columns that only native nodes fill. They stay empty for members that the console polls.
const STREAMED_ONLY: [&str; 12] = [
    "data",
    "length",
    "first",
    "durable",
    "sent",
    "received",
    "timer",
    "in-out",
    "digest",
    "snapshot",
    "epoch",
    "in-memory",
];

/// The selection, filter and order of the nodes, which also apply to the log pane.
#[derive(Clone, Debug)]
pub struct NodesPanel {
    selected: NodeId,
    /// Whether to select the first leader that appears. A selection by the user clears this.
    selects_leader: bool,
    filter: String,
    order: NodeOrder,
    /// The names of the chosen columns. If empty, as many as fit are shown.
    columns: Vec<String>,
    /// The nodes that stay at the top regardless of filtering and scrolling.
    pins: Vec<NodeId>,
}

impl NodesPanel {
    pub(crate) fn new(selected: NodeId) -> Self {
        Self {
            selected,
            selects_leader: false,
            filter: String::new(),
            order: NodeOrder::Id,
            columns: Vec::new(),
            pins: Vec::new(),
        }
    }

    pub(crate) const fn selected(&self) -> NodeId {
        self.selected
    }

    pub(crate) fn select(&mut self, selected: NodeId) {
        self.selected = selected;
    }

    pub(crate) const fn selects_leader(&self) -> bool {
        self.selects_leader
    }

    pub(crate) fn set_selects_leader(&mut self, selects_leader: bool) {
        self.selects_leader = selects_leader;
    }

    pub(crate) fn filter(&self) -> &str {
        &self.filter
    }

    #[cfg(test)]
    pub(crate) const fn order(&self) -> NodeOrder {
        self.order
    }

    pub(crate) fn columns(&self) -> &[String] {
        &self.columns
    }

    pub(crate) fn set_columns(&mut self, columns: Vec<String>) {
        self.columns = columns;
        for name in &mut self.columns {
            if let Some((_, current)) = filters::COLUMN_ALIASES.iter().find(|(alias, _)| alias == name) {
                *name = (*current).to_owned();
            }
        }
    }

    pub(crate) const fn filter_mut(&mut self) -> &mut String {
        &mut self.filter
    }

    /// Pins or unpins the selected node.
    pub(crate) fn toggle_pin(&mut self) {
        filters::toggle_pin(&mut self.pins, self.selected, NodeId::eq);
    }

    /// Copies the filter and order from `other`, and the selection if `view` has that node.
    pub(crate) fn copy_preferences(&mut self, other: &Self, view: &ClusterView) {
        self.filter.clone_from(&other.filter);
        self.order = other.order;
        if view.node(other.selected).is_some() {
            self.selected = other.selected;
        }
    }
}

/// The order of the nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum NodeOrder {
    #[default]
    Id,
    /// The leader, then nodes that are missing or not trusted, then the others.
    Health,
    /// Sorted by lag, largest first.
    Lag,
}

impl NodeOrder {
    /// Returns the label shown in the table's frame, which is empty for the default order.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Id => "",
            Self::Health => "by health",
            Self::Lag => "by lag",
        }
    }

    /// Returns the next sort order in the cycle.
    pub(crate) const fn next(self) -> Self {
        match self {
            Self::Id => Self::Health,
            Self::Health => Self::Lag,
            Self::Lag => Self::Id,
        }
    }
}

/// Returns the nodes that match the filter, in display order.
pub(crate) fn sorted_nodes(state: &State) -> Vec<&NodeView> {
    let view = &state.view;
    let mut nodes: Vec<_> = view.nodes.iter().filter(|node| shows_node(state, node)).collect();
    let leader = view.leader().map(|leader| leader.id);
    match state.panels.nodes.order {
        NodeOrder::Id => {}
        NodeOrder::Health => nodes.sort_by_key(|node| {
            let is_healthy = diagnosis::presence(view, node) == Presence::Up && !node.is_quarantined();
            (Some(node.id) != leader, is_healthy)
        }),
        NodeOrder::Lag => nodes.sort_by_key(|node| std::cmp::Reverse(view.lag(node))),
    }
    nodes.sort_by_key(|node| !state.panels.nodes.pins.contains(&node.id));
    nodes
}

fn shows_node(state: &State, node: &NodeView) -> bool {
    let filter = &state.panels.nodes.filter;
    if filter.is_empty() || state.panels.nodes.pins.contains(&node.id) {
        return true;
    }
    let role = node.role_name().unwrap_or_default();
    let address = node.connection.as_ref().map_or("", |reach| reach.address.as_str());
    let presence = diagnosis::presence(&state.view, node).name();
    matches_filter(filter, &format!("{} {role} {} {presence} {address}", node.id, node.run_state.name()))
}

/// Returns the nodes to show in `rows` rows. The selected node and the leader take priority, then
/// pinned nodes.
pub(crate) fn visible_nodes(state: &State, rows: usize) -> Vec<&NodeView> {
    let mut pinned = sorted_nodes(state);
    let count = pinned.partition_point(|node| state.panels.nodes.pins.contains(&node.id)).min(rows.saturating_sub(2));
    let all = pinned.split_off(count);
    let rows = rows - count;
    let first = first_row(state, &all, rows);
    let mut shown: Vec<_> = all.iter().copied().skip(first).take(rows).collect();
    let leader = state.view.leader().map(|leader| leader.id);
    let place = |id: Option<NodeId>| all.iter().position(|node| Some(node.id) == id);
    if let Some(at) = place(leader)
        && !(first..first + rows).contains(&at)
        && rows > 1
        && let Some(last) = shown.len().checked_sub(1)
    {
        let end = if at < first { 0 } else { last };
        // If the leader is scrolled out of view, show it in place of the first or last visible row.
        // If that row holds the selected node, replace the row at the other end.
        let end = if shown[end].id == state.panels.nodes.selected { last - end } else { end };
        shown[end] = all[at];
    }
    [pinned, shown].concat()
}

/// Returns the scroll offset that centers the selected node in `rows` rows.
fn first_row(state: &State, all: &[&NodeView], rows: usize) -> usize {
    let index = all.iter().position(|node| node.id == state.panels.nodes.selected).unwrap_or(0);
    index.saturating_sub(rows / 2).min(all.len().saturating_sub(rows))
}

pub(crate) fn cycle_order(state: &mut State) {
    state.panels.nodes.order = state.panels.nodes.order.next();
    let name = if state.panels.nodes.order == NodeOrder::Id { "by id" } else { state.panels.nodes.order.name() };
    toast(state, Tone::Info, format!("nodes {name}"));
}

pub(crate) fn select_by_digit(state: &mut State, key: Key) {
    let KeyCode::Char(c) = key.code else { return };
    let Some(digit) = c.to_digit(10) else { return };
    let number = if digit == 0 { 10 } else { digit };
    // If the members have names, the digit selects by position in the node list. Otherwise it is a
    // node ID.
    let named = state.view.nodes.get(number as usize - 1).filter(|node| node.label.is_some());
    let id = named.map_or_else(|| NodeId(u64::from(number)), |node| node.id);
    if state.view.node(id).is_some() {
        state.panels.nodes.select(id);
        state.panels.nodes.set_selects_leader(false);
    } else {
        toast(state, Tone::Warn, format!("there is no {id}: the cluster has {} nodes", state.view.nodes.len()));
    }
}

type CellFormatter = fn(&DrawContext<'_>, &NodeView) -> Vec<Span>;

/// A column of the node table. Columns with the lowest `priority` are dropped first when space is
/// short.
struct Column {
    /// The column's name in `--columns`.
    name: &'static str,
    heading: &'static str,
    width: u16,
    priority: u8,
    is_right_aligned: bool,
    indent: u16,
    cell: CellFormatter,
}

/// Creates a right-aligned numeric column.
fn number_column(heading: &'static str, priority: u8, digits: u16, cell: CellFormatter) -> Column {
    Column {
        name: heading,
        heading,
        width: digits.max(width(heading)),
        priority,
        is_right_aligned: true,
        indent: 0,
        cell,
    }
}

/// Creates a left-aligned text column.
const fn text_column(heading: &'static str, width: u16, priority: u8, cell: CellFormatter) -> Column {
    Column { name: heading, heading, width, priority, is_right_aligned: false, indent: 0, cell }
}

impl Column {
    /// Sets the name by which `--columns` selects this column. The default is the column's heading.
    const fn named(self, name: &'static str) -> Self {
        Self { name, ..self }
    }
}

fn process_id(node: &NodeView) -> Option<u32> {
    node.connection.as_ref()?.process_id
}

/// Returns the width of the column of process IDs, or 0 if the console has started no processes.
pub(crate) fn pid_width(view: &ClusterView) -> u16 {
    view.nodes.iter().filter_map(process_id).max().map_or(0, |id| layout::digits(id.into()).max(3))
}

/// All columns that this cluster can fill.
fn all_columns(context: &DrawContext<'_>) -> Vec<Column> {
    let nodes = &context.view.nodes;
    let widest =
        |value: fn(&NodeView) -> Option<u64>| nodes.iter().filter_map(value).map(layout::digits).max().unwrap_or(1);
    let index = layout::digits(layout::log_end(context.state));
    let name = layout::name_width(context.state);
    // In a joint configuration, each decision needs a majority of both the old and the new voters.
    let votes = text_column("votes", 6, ALWAYS, |c, n| {
        vec![c.votes_in(n.id).map_or_else(|| c.unknown(), |word| span(word, c.theme.style(Slot::Info)))]
    });
    let group = text_column("side", 8, ALWAYS, |c, n| vec![c.side(n.id).unwrap_or_else(|| c.unknown())]);
    let mut all: Vec<_> = context.view.members.is_joint().then_some(votes).into_iter().collect();
    all.extend((context.groups.len() > 1).then_some(group));
    let pid = pid_width(context.view);
    all.extend((pid > 0).then(|| number_column("pid", 14, pid, |c, n| c.value(n, process_id(n)))));
    all.extend([
        number_column("term", 20, widest(|node| node.term.map(|term| term.0)), |c, n| c.value(n, n.term)),
        text_column("vote", name.max(4), 10, |c, n| c.value(n, n.voted_for)),
        text_column("follows", name.max(7), 5, |c, n| c.value(n, n.leader.filter(|_| n.is_running()))),
        number_column("first", 2, index, |c, n| c.value(n, n.first_index)),
        number_column("length", 19, widest(NodeView::log_length), |c, n| c.value(n, n.log_length())),
        number_column("last", if context.view.is_polled() { 19 } else { 10 }, index, |c, n| {
            // Some engines report a follower's log only through its leader.
            let confirmed = || c.peer(n).filter(|_| n.vitals.polling.is_some())?.match_index.max(n.commit);
            let last = n.last.map(|last| last.index).or_else(confirmed);
            c.value(n, c.capped_at_leader(n, last, |leader| leader.last.map(|last| last.index)))
        }),
        number_column("durable", 4, index, |c, n| c.value(n, n.status().map(|status| status.durable))),
        number_column("commit", 18, index, |c, n| c.value(n, c.capped_at_leader(n, n.commit, |leader| leader.commit))),
        number_column("applied", 17, index, |c, n| {
            // A polled member's two indexes may come from calls at different times.
            let applied = n.applied.map(|applied| n.commit.map_or(applied, |commit| applied.min(commit)));
            c.value(n, c.capped_at_leader(n, applied, |leader| leader.commit))
        }),
        number_column("sent", 16, 5, |c, n| {
            c.value(n, n.native.as_ref().map(|own| short_count(own.metrics.messages_out)))
        }),
        number_column("received", 15, 5, |c, n| {
            c.value(n, n.native.as_ref().map(|own| short_count(own.metrics.messages_in)))
        }),
        number_column("lag", 14, index.max(3), lag),
        number_column("match", 8, index, |c, n| c.value(n, c.peer(n).and_then(|peer| peer.match_index))),
        number_column("next", 7, index, |c, n| c.value(n, c.peer(n).and_then(|peer| peer.next_index))),
        text_column("progress", 10, 6, progress_cell),
        text_column("data", 12, 12, |c, n| data::line(c, n).unwrap_or_else(|| vec![c.unknown()])),
        text_column("timeout", 8, 13, timer).named("timer"),
        number_column("in/out per s", 9, 9, message_rates).named("in-out"),
        number_column("sync p99", 11, 8, sync).named("sync-p99"),
        text_column("digest", 8, 3, digest),
        number_column("snapshot", 1, index, |c, n| {
            c.value(n, n.status().map(|status| status.snapshot).filter(|index| *index > Index::ZERO))
        }),
        number_column("epoch", 0, widest(|node| Some(node.status()?.epoch.0)), |c, n| {
            c.value(n, n.status().map(|status| status.epoch))
        }),
        number_column("in memory", 0, 9, |c, n| c.value(n, n.status().map(|status| size(status.log_bytes))))
            .named("in-memory"),
    ]);
    if context.view.is_polled() {
        all.retain(|column| !STREAMED_ONLY.contains(&column.name));
        all.extend(polled_columns());
    }
    if context.view.session.hosting != Hosting::InProcess {
        all.push(number_column("age", if context.view.is_polled() { 11 } else { 14 }, 5, age_of));
        all.push(number_column("rtt", 3, 6, |c, n| {
            let round_trip = n.connection.as_ref().and_then(|reach| reach.round_trip).filter(|_| c.is_fresh(n));
            c.value(n, round_trip.map(duration))
        }));
    }
    all
}

/// Returns the columns specific to polled members, whose traffic is counted in bytes instead of
/// messages.
fn polled_columns() -> [Column; 4] {
    fn traffic(context: &DrawContext<'_>, node: &NodeView, figure: Figure) -> Vec<Span> {
        let bytes = node.vitals.figures.get(&figure).filter(|_| context.is_fresh(node));
        context.value(node, bytes.map(|bytes| Unit::BytesPerSecond.format(*bytes)))
    }
    let reads = text_column("reads", 7, 13, |c, n| match n.vitals.read_probe.as_ref().filter(|_| c.is_fresh(n)) {
        None => vec![c.unknown()],
        Some(ReadProbe::Ok) => vec![span("ok", c.theme.style(Slot::Muted))],
        Some(ReadProbe::Waiting { .. }) => vec![span("waiting", c.theme.style(Slot::Bad))],
        Some(ReadProbe::Failed { .. }) => vec![span("failed", c.theme.style(Slot::Bad))],
    });
    [
        number_column("sent", 8, 11, |c, n| traffic(c, n, Figure::SentBytes)),
        number_column("received", 8, 11, |c, n| traffic(c, n, Figure::ReceivedBytes)),
        number_column("database", 12, 10, |c, n| c.value(n, n.vitals.database.map(|database| size(database.bytes)))),
        reads,
    ]
}

/// Returns whether a polled member gives a reason to show a column by default. Columns that its
/// engine cannot fill, or that mostly repeat others, appear only with `--columns`.
fn is_polled_default(node: &NodeView, column: &str) -> bool {
    let vitals = &node.vitals;
    match column {
        "commit" | "follows" | "age" | "pid" => true,
        "term" | "last" => node.term.is_some(),
        "applied" | "lag" => node.applied.is_some(),
        "sent" | "received" => vitals.figures.contains_key(&Figure::SentBytes),
        "sync-p99" => vitals.sync.p99.is_some() || vitals.database.is_some(),
        "database" => vitals.database.is_some(),
        "reads" => vitals.read_probe.is_some(),
        _ => false,
    }
}

/// Selects the columns that fit in `available`, and distributes the spare width among them.
fn fit_columns(context: &DrawContext<'_>, available: u16, is_joined: bool) -> Vec<Column> {
    let mut all = all_columns(context);
    let chosen = &context.state.panels.nodes.columns;
    if chosen.is_empty() && context.view.is_polled() {
        all.retain(|column| {
            column.priority == ALWAYS || context.view.nodes.iter().any(|node| is_polled_default(node, column.name))
        });
    } else if chosen.is_empty() && is_joined {
        all.retain(|column| MAIN_COLUMNS.contains(&column.name));
        if context.state.display.width() < layout::BOXED.0
            && let Some(received) = all.last_mut()
        {
            received.heading = "recv";
            received.width = 5;
        }
    } else if chosen.is_empty() && context.state.layout.is_automatic() && context.view.pace.is_slow() {
        // In slow motion without the diagram, the table stands in for the diagram's node cards.
        // Keep the columns that a card would show, such as the timer.
        all.retain(|column| {
            MAIN_COLUMNS.contains(&column.name) || column.priority == ALWAYS || ["timer", "data"].contains(&column.name)
        });
    }
    if chosen.is_empty() && data::shown_key(context.state).is_none() {
        all.retain(|column| column.name != "data");
    }
    if !chosen.is_empty() {
        let place = |column: &Column| chosen.iter().position(|name| name == column.name);
        all.retain(|column| column.priority == ALWAYS || place(column).is_some());
        all.sort_by_key(place);
        // When space is short, drop columns from the end of the user's list first.
        all.iter_mut().rev().zip(0..).for_each(|(column, priority)| column.priority = priority);
    }
    let used = |all: &[Column]| all.iter().map(|column| column.width + 1).fold(0, u16::saturating_add);
    while used(&all) > available && all.len() > 1 {
        let min = (0..all.len()).min_by_key(|at| all[*at].priority).unwrap_or(0);
        all.remove(min);
    }
    // Spare width first lengthens the timer bar for legibility, and then widens the other columns.
    let mut spare = available.saturating_sub(used(&all));
    if let Some(timer) = all.iter_mut().find(|column| column.name == "timer") {
        let more = spare.min(18);
        timer.width += more;
        spare -= more;
    }
    // A left-aligned column needs extra space after a right-aligned one.
    for at in 1..all.len() {
        if spare > 0 && !all[at].is_right_aligned && all[at - 1].is_right_aligned {
            all[at].indent = 1;
            all[at].width += 1;
            spare -= 1;
        }
    }
    let count = u16::try_from(all.len()).unwrap_or(1).max(1);
    let each = (spare / count).min(3);
    for column in &mut all {
        column.width += if column.name == "timer" { 0 } else { each };
        column.indent += if column.is_right_aligned || column.name == "timer" { 0 } else { each };
    }
    all
}

/// Formats the age of the node's last report.
fn age_of(context: &DrawContext<'_>, node: &NodeView) -> Vec<Span> {
    let Some(report_age) = context.state.age(node) else { return vec![context.unknown()] };
    let slot = if report_age >= STALE_AGE { Slot::Warn } else { Slot::Muted };
    vec![span(age(report_age), context.theme.style(slot))]
}

fn lag(context: &DrawContext<'_>, node: &NodeView) -> Vec<Span> {
    // The charts include the leader, which lags if it applies entries slowly.
    let is_shown = operator_layout::applies(context.view) || context.leader.is_some_and(|leader| leader.id != node.id);
    let Some(lag) = context.view.lag(node).filter(|_| is_shown) else { return vec![context.unknown()] };
    let slot = match lag {
        0 => Slot::Muted,
        1..10 if !context.is_fresh(node) => Slot::Muted,
        1..10 => Slot::Text,
        _ => Slot::Warn,
    };
    vec![span(lag.to_string(), context.theme.style(slot))]
}

fn progress_cell(context: &DrawContext<'_>, node: &NodeView) -> Vec<Span> {
    use crate::raft::event::ProgressMode;
    let Some(progress) = context.peer(node).and_then(|peer| Some((peer.mode?, peer.snapshot))) else {
        return vec![context.unknown()];
    };
    let (text, slot) = match progress {
        (ProgressMode::Probe, _) => (String::from("probe"), Slot::Info),
        (ProgressMode::Replicate, _) => (String::from("replicate"), Slot::Muted),
        (ProgressMode::Snapshot, Some((done, all))) => (format!("snap {:>3}%", percent(done, all)), Slot::Warn),
        (ProgressMode::Snapshot, None) => (String::from("snapshot"), Slot::Warn),
    };
    vec![span(text, context.theme.style(slot))]
}

/// Formats a follower's election timer as a bar, or a candidate's vote count.
fn timer(context: &DrawContext<'_>, node: &NodeView) -> Vec<Span> {
    timer_spans(context, node, 8)
}

pub(crate) fn timer_spans(context: &DrawContext<'_>, node: &NodeView, columns: u16) -> Vec<Span> {
    let theme = context.theme;
    let Some(status) = node.status().filter(|_| context.is_fresh(node)) else { return vec![context.unknown()] };
    if let Some((done, all)) = status.receiving {
        return vec![span(format!("snap {:>2}%", percent(done, all)), theme.style(Slot::Info))];
    }
    match status.role {
        Role::Candidate | Role::PreCandidate => {
            // In a joint configuration, show the voter set that is furthest from a majority.
            let voters = context.view.members.weakest(|voter| status.votes.contains(&voter));
            let votes = voters.iter().filter(|voter| status.votes.contains(voter)).count();
            let needed = voters.len() / 2 + 1;
            let noun = if status.role == Role::Candidate { "vote" } else { "pre-vote" };
            let have = counted(votes, noun, &format!("{noun}s"));
            let forms = [format!("{have}, needs {needed}"), have];
            let text =
                forms.into_iter().find(|form| width(form) <= columns).unwrap_or_else(|| format!("{votes} of {needed}"));
            vec![span(text, theme.style(Slot::Candidate))]
        }
        Role::Leader => Vec::new(),
        Role::Follower => election_timer(context, status, columns),
    }
}

/// Returns a bar that shows the elapsed part of the election timeout.
fn election_timer(context: &DrawContext<'_>, status: &Status, columns: u16) -> Vec<Span> {
    let theme = context.theme;
    let times = format!(" {}/{}ms", status.election_elapsed * 10, status.election_timeout * 10);
    let with_times = columns >= 8 + 12 && !context.view.pace.is_slow();
    let bar = if with_times { columns - 12 } else { columns };
    let timeout = status.election_timeout.max(1);
    let elapsed = status.election_elapsed.min(timeout);
    let full = usize::try_from(elapsed * u64::from(bar) / timeout).unwrap_or(0);
    let slot = if elapsed * 4 >= timeout * 3 { Slot::TimerUrgent } else { Slot::TimerElapsed };
    let mut spans = vec![
        span(context.glyphs.bar_full.repeat(full), theme.style(slot)),
        span(context.glyphs.bar_rest.repeat(usize::from(bar) - full), theme.style(Slot::TimerRest)),
    ];
    if with_times {
        spans.push(span(times, theme.style(Slot::Muted)));
    }
    spans
}

fn message_rates(context: &DrawContext<'_>, node: &NodeView) -> Vec<Span> {
    let metrics = node.native.as_ref().map(|own| &own.metrics).filter(|_| context.is_fresh(node));
    let rates = |metrics: &Metrics| format!("{}/{}", rate(metrics.in_per_second), rate(metrics.out_per_second));
    context.value(node, metrics.map(rates))
}

fn sync(context: &DrawContext<'_>, node: &NodeView) -> Vec<Span> {
    let p99 = node.vitals.sync.p99.filter(|_| node.is_running());
    context.value(node, p99.map(duration))
}

fn digest(context: &DrawContext<'_>, node: &NodeView) -> Vec<Span> {
    let state = |node: &NodeView| node.status().map(|status| (status.applied, status.digest));
    let Some((applied, digest)) = state(node).filter(|(applied, _)| *applied > Index::ZERO) else {
        return vec![context.unknown()];
    };
    let differs = |other: &NodeView| state(other).is_some_and(|(at, found)| at == applied && found != digest);
    let differs = node.is_running() && context.view.nodes.iter().filter(|other| other.is_running()).any(differs);
    let slot = if differs { Slot::Violation } else { Slot::Muted };
    vec![span(digest.to_string(), context.theme.style(slot))]
}

pub(crate) fn draw(state: &State, theme: &Theme, area: Rect, buf: &mut Buffer) {
    if area.is_empty() {
        return;
    }
    let context = DrawContext::new(state, theme);
    let areas = state.areas();
    let all = sorted_nodes(state);
    let count = all.len();
    let rows = usize::from(layout::inner(area, areas.boxed).height.saturating_sub(1)).max(1);
    let first = first_row(state, &all, rows);
    let muted = theme.style(Slot::Muted);
    let filter = &state.panels.nodes.filter;
    let mut shown = if !filter.is_empty() {
        format!("/{}  {count} of {}", safe(filter), state.view.nodes.len())
    } else if rows < count {
        format!("{}{}{} of {count}", first + 1, context.glyphs.range, (first + rows).min(count))
    } else {
        String::from(if areas.is_joined { "" } else { "1-9 select  Enter details" })
    };
    if state.panels.nodes.order != NodeOrder::Id {
        shown = format!("{}  {shown}", state.panels.nodes.order.name());
    }
    if !state.panels.nodes.pins.is_empty() {
        shown = format!("pinned {}  {shown}", crate::raft::format_node_ids(&state.panels.nodes.pins));
    }
    let mut note = vec![span(shown, muted)];
    let (title, whole) = if areas.is_joined {
        ("Nodes and their logs", Rect { width: area.width + areas.log.width, ..area })
    } else {
        ("Nodes", area)
    };
    if areas.is_joined {
        note.extend((!note[0].content.is_empty()).then(|| span("   ", muted)));
        note.extend(log::legend(state, theme, whole.width.saturating_sub(width(title) + spans_width(&note) + 8)));
    }
    let focused = state.layout.focus() == Pane::Nodes || (areas.is_joined && state.layout.focus() == Pane::Log);
    draw_frame(state, theme, whole, buf, &PaneFrame { title, note: &note, focused, boxed: areas.boxed });
    let inner = areas.inner(area);

    let short = if areas.is_joined { whole.width < layout::BOXED.0 } else { inner.width < 78 };
    let role_width = if short { 11 } else { 15 };
    let label = 2 + layout::name_width(state) + 1 + role_width;
    // The last column is followed by a blank one, unless the frames already leave a gap before the log.
    let has_gap = areas.is_joined && areas.boxed;
    let columns = fit_columns(&context, inner.width.saturating_sub(label + u16::from(!has_gap)), areas.is_joined);
    // Widen the area, so that the selected row's highlight also covers the gap between the table
    // and the log.
    let inner = Rect { width: inner.width + 2 * u16::from(has_gap), ..inner };
    let heading = |text: &'static str| vec![span(text, theme.style(Slot::Heading))];
    let mut header = TableRow { cells: vec![Vec::new(), heading("#"), heading("role")], rest: Vec::new() };
    header.cells.extend(columns.iter().map(|column| heading(column.heading)));
    let mut table_columns = label_columns(state, role_width);
    table_columns.extend(columns.iter().map(|column| TableColumn {
        margin: 1 + column.indent,
        width: column.width - column.indent,
        is_right_aligned: column.is_right_aligned,
    }));
    let visible = visible_nodes(state, rows);
    let selected = visible.iter().position(|node| node.id == state.panels.nodes.selected);
    let rows = visible.iter().map(|node| table_row(&context, node, &columns, role_width, short)).collect();
    TableView { state, theme, columns: table_columns, header, rows, selected }.render(inner, buf);
    if operator_layout::applies(&state.view) {
        let loud = Style::reset().patch(theme.style(Slot::Violation));
        for (node, row) in visible.into_iter().zip(inner.rows().skip(1)) {
            if context.is_lost(node) {
                fill(buf, row, loud);
            }
        }
    }
}

fn table_row(context: &DrawContext<'_>, node: &NodeView, columns: &[Column], role_width: u16, short: bool) -> TableRow {
    let (role, style) = context.role(node, short);
    let role = span(truncate(&role, role_width, context.glyphs).into_owned(), style);
    let mut cells = label_cells(context, node.id, role, context.state.panels.nodes.selected == node.id);
    // A halted node shows the reason instead of its last numbers, which remain on its detail page.
    if let RunState::Halted { reason } = &node.run_state {
        return TableRow { cells, rest: vec![spacer(1), span(safe(reason), context.theme.style(Slot::Bad))] };
    }
    cells.extend(columns.iter().map(|column| match column.name {
        "timer" => timer_spans(context, node, column.width - column.indent),
        _ => (column.cell)(context, node),
    }));
    TableRow { cells, rest: Vec::new() }
}

/// Returns the columns that start every table of nodes: selection marker, name and role.
pub(crate) fn label_columns(state: &State, role_width: u16) -> Vec<TableColumn> {
    vec![TableColumn::left(0, 2), TableColumn::left(0, layout::name_width(state)), TableColumn::left(1, role_width)]
}

/// Returns a node's selection marker, name and role as table cells.
pub(crate) fn label_cells(context: &DrawContext<'_>, node: NodeId, role: Span, is_selected: bool) -> Vec<Vec<Span>> {
    let marker = selection_marker(context.state, context.theme, is_selected);
    vec![vec![marker], vec![span(node.to_string(), role.style)], vec![role]]
}
