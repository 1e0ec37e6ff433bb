//! The node table, with its selection, filter and sort order.
//!
//! A stopped or unreachable node shows its last report dimmed, without timers or rates. A value
//! that was never reported is not drawn as a number.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;

use super::widgets::{Frame, Pen, Span, cut, pane, span, spans_width, width};
use crate::insight;
use crate::model::{
    ClusterView, FollowerProgress, Hosting, LinkTraffic, Metrics, NodeView, ReadProbe, RunState, STALE_US,
};
use crate::raft::status::Status;
use crate::raft::{Index, NodeId, Role};
use crate::tui::clean::clean;
use crate::tui::elements::Pane;
use crate::tui::filters::NodeOrder;
use crate::tui::glyphs::Glyphs;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::{layout, order};
use crate::util::units::{age, counted, duration, percent, rate, seconds, short_count, size};

/// The state, theme and derived cluster data that panels need for drawing nodes.
pub(super) struct Context<'a> {
    pub(super) state: &'a State,
    pub(super) view: &'a ClusterView,
    pub(super) theme: &'a Theme,
    pub(super) glyphs: &'static Glyphs,
    pub(super) leader: Option<&'a NodeView>,
    /// The sides of the current partition. A connected cluster has a single group.
    groups: Vec<Vec<NodeId>>,
}

impl<'a> Context<'a> {
    pub(super) fn new(state: &'a State, theme: &'a Theme) -> Self {
        let view = &state.view;
        Self {
            state,
            view,
            theme,
            glyphs: Glyphs::of(state.ascii),
            leader: view.leader(),
            groups: insight::groups(view),
        }
    }

    pub(super) fn unknown(&self) -> Span {
        span(self.glyphs.unknown, self.theme.style(Slot::Unknown))
    }

    /// Returns the index of the node's side of the partition, or `None` if there is no partition.
    pub(super) fn group(&self, node: NodeId) -> Option<usize> {
        self.groups.iter().position(|group| group.contains(&node)).filter(|_| self.groups.len() > 1)
    }

    /// Returns a label that says whether the node is on the majority or a minority side.
    pub(super) fn side(&self, node: NodeId) -> Option<Span> {
        let group = &self.groups[self.group(node)?];
        let is_majority = self.view.members.is_majority(|voter| group.contains(&voter));
        let (word, slot) = if is_majority { ("majority", Slot::Muted) } else { ("minority", Slot::Warn) };
        Some(span(word, self.theme.style(slot)))
    }

    /// Returns whether to highlight `node`. A presentation hides the selection until the speaker
    /// selects a node.
    pub(super) fn is_selected(&self, node: &NodeView) -> bool {
        self.state.selected == node.id
            && self.state.stage.as_ref().is_none_or(|stage| !stage.is_active || stage.shows_selection)
    }

    /// Returns which voter sets of a joint configuration contain `node`.
    pub(super) fn votes_in(&self, node: NodeId) -> Option<&'static str> {
        let members = Some(&self.view.members).filter(|members| members.is_joint())?;
        match (members.outgoing().contains(&node), members.voters().contains(&node)) {
            (true, true) => Some("both"),
            (true, false) => Some("before"),
            (false, true) => Some("after"),
            (false, false) => None,
        }
    }

    /// Returns the leader's replication progress for `node`.
    pub(super) fn peer(&self, node: &NodeView) -> Option<&'a FollowerProgress> {
        self.leader?.follower(node.id)
    }

    /// Returns the symbol and name of a node's role or run state, with its style.
    pub(super) fn role(&self, node: &NodeView, short: bool) -> (String, Style) {
        let glyph = self.glyphs.node(node);
        let stale = self.leader.is_some_and(|leader| leader.term > node.term);
        let (word, slot) = match (&node.run_state, node.role) {
            // Omit the downtime, because it is in real time and the cluster's clock may run at
            // another pace.
            (RunState::Crashed { .. }, _) if self.view.session.hosting != Hosting::Attached => ("DOWN", Slot::Down),
            (RunState::Crashed { at_us }, _) => {
                let since = seconds(self.state.real_us().saturating_sub(*at_us));
                let since = if since == "0s" { String::from("now") } else { since };
                return (format!("{glyph} DOWN {since}"), self.theme.style(Slot::Down));
            }
            (RunState::Connecting, _) => ("connecting", Slot::Muted),
            (RunState::Halted { .. }, _) => ("HALTED", Slot::Halted),
            (RunState::Sealed, _) => ("SEALED", Slot::Paused),
            (RunState::Paused, _) => ("PAUSED", Slot::Paused),
            (RunState::Unreachable { since_us, .. }, _) => {
                let since = seconds(self.state.real_us().saturating_sub(*since_us));
                let text = if short { format!("{glyph} no data") } else { format!("{glyph} no data {since}") };
                return (text, self.theme.style(Slot::Unreachable));
            }
            (RunState::Starting, _) => ("starting", Slot::Starting),
            (RunState::Running, _) if let Some(age) = self.state.stale_us(node) => {
                return (format!("{glyph} stale {}", seconds(age)), self.theme.style(Slot::Stale));
            }
            (RunState::Running, Some(Role::Leader)) if stale => {
                (if short { "EX-LEADER" } else { "OLD LEADER" }, Slot::Bad)
            }
            (RunState::Running, _) if node.is_quarantined() => ("QUARANTINE", Slot::Quarantined),
            (RunState::Running, Some(Role::Leader)) => ("LEADER", Slot::Leader),
            (RunState::Running, Some(Role::Follower)) if node.is_learner => {
                let word = if short { "learn" } else { "learner" };
                let text = self.caught_up(node).map_or_else(|| String::from("learner"), |has| format!("{word} {has}%"));
                return (format!("{glyph} {text}"), self.theme.style(Slot::Learner));
            }
            (RunState::Running, Some(Role::Follower)) => ("follower", Slot::Follower),
            (RunState::Running, Some(Role::Candidate)) => ("CANDIDATE", Slot::Candidate),
            (RunState::Running, Some(Role::PreCandidate)) => {
                (if short { "pre-vote" } else { "pre-candidate" }, Slot::PreCandidate)
            }
            (RunState::Running, None) => ("running", Slot::Muted),
        };
        (format!("{glyph} {word}"), self.theme.style(slot))
    }

    /// Returns the percentage of the log that a learner has, or `None` once it has caught up.
    fn caught_up(&self, node: &NodeView) -> Option<u64> {
        let (peer, last) = (self.peer(node)?, self.leader?.last?.index);
        Some(percent(peer.match_index?.0, last.0)).filter(|has| *has < 100)
    }

    /// Formats a reported value, dimmed if the node's report is out of date.
    fn value(&self, node: &NodeView, value: Option<impl ToString>) -> Vec<Span> {
        let slot = if self.is_fresh(node) { Slot::Text } else { Slot::Muted };
        vec![value.map_or_else(|| self.unknown(), |value| span(value.to_string(), self.theme.style(slot)))]
    }

    /// Caps a follower's index at its leader's, so that reports from different times look
    /// consistent.
    fn by_now(&self, node: &NodeView, own: Option<Index>, of: fn(&NodeView) -> Option<Index>) -> Option<Index> {
        let leader = self.view.leader().filter(|leader| node.leader == Some(leader.id) && node.term == leader.term);
        let most = leader.filter(|leader| leader.id != node.id && self.is_fresh(leader)).and_then(of);
        own.map(|own| most.map_or(own, |most| own.min(most)))
    }

    /// Returns whether the node is running and its report is recent.
    pub(super) fn is_fresh(&self, node: &NodeView) -> bool {
        node.is_running() && self.state.stale_us(node).is_none()
    }
}

type Cell = fn(&Context<'_>, &NodeView) -> Vec<Span>;

/// A column of the node table. Columns with the lowest `keep` are dropped first when space is
/// short.
struct Column {
    /// The column's name in `--columns`.
    name: &'static str,
    head: &'static str,
    width: u16,
    keep: u8,
    to_right: bool,
    indent: u16,
    cell: Cell,
}

/// The priority of the partition and joint-configuration columns, which are shown even if
/// `--columns` omits them.
const ALWAYS: u8 = u8::MAX;

/// Creates a right-aligned numeric column.
fn number(head: &'static str, keep: u8, digits: u16, cell: Cell) -> Column {
    Column { name: head, head, width: digits.max(width(head)), keep, to_right: true, indent: 0, cell }
}

/// Creates a left-aligned text column.
const fn words(head: &'static str, width: u16, keep: u8, cell: Cell) -> Column {
    Column { name: head, head, width, keep, to_right: false, indent: 0, cell }
}

impl Column {
    /// Returns the same column with a name in `--columns` that differs from its heading.
    const fn named(self, name: &'static str) -> Self {
        Self { name, ..self }
    }
}

/// All columns that this cluster can fill.
fn all_columns(context: &Context<'_>) -> Vec<Column> {
    let nodes = &context.view.nodes;
    let widest =
        |value: fn(&NodeView) -> Option<u64>| nodes.iter().filter_map(value).map(layout::digits).max().unwrap_or(1);
    let index = layout::digits(layout::log_end(context.state));
    let name = layout::name_width(context.state);
    // In a joint configuration, each decision needs a majority of both the old and the new voters.
    let votes = words("votes", 6, ALWAYS, |c, n| {
        vec![c.votes_in(n.id).map_or_else(|| c.unknown(), |word| span(word, c.theme.style(Slot::Info)))]
    });
    let group = words("side", 8, ALWAYS, |c, n| vec![c.side(n.id).unwrap_or_else(|| c.unknown())]);
    let mut all: Vec<_> = context.view.members.is_joint().then_some(votes).into_iter().collect();
    all.extend((context.groups.len() > 1).then_some(group));
    all.extend([
        number("term", 20, widest(|node| node.term.map(|term| term.0)), |c, n| c.value(n, n.term)),
        words("vote", name.max(4), 10, |c, n| c.value(n, n.voted_for)),
        words("follows", name.max(7), 5, |c, n| c.value(n, n.leader.filter(|_| n.is_running()))),
        number("first", 2, index, |c, n| c.value(n, n.first_index)),
        number("log", 19, index, |c, n| {
            c.value(n, c.by_now(n, n.last.map(|last| last.index), |leader| leader.last.map(|last| last.index)))
        }),
        number("durable", 4, index, |c, n| c.value(n, n.status().map(|status| status.durable))),
        number("commit", 18, index, |c, n| c.value(n, c.by_now(n, n.commit, |leader| leader.commit))),
        number("applied", 17, index, |c, n| c.value(n, c.by_now(n, n.applied, |leader| leader.commit))).named("apply"),
        number("sent", 16, 5, |c, n| c.value(n, n.own.as_ref().map(|own| short_count(own.metrics.messages_out)))),
        number("received", 15, 5, |c, n| c.value(n, n.own.as_ref().map(|own| short_count(own.metrics.messages_in)))),
        number("lag", 14, index.max(3), lag),
        number("match", 8, index, |c, n| c.value(n, c.peer(n).and_then(|peer| peer.match_index))),
        number("next", 7, index, |c, n| c.value(n, c.peer(n).and_then(|peer| peer.next_index))),
        words("progress", 10, 6, feed),
        words("timeout", 8, 13, timer).named("timer"),
        number("in/out per s", 9, 9, message_rates).named("in-out"),
        number("sync p99", 11, 8, sync).named("sync-p99"),
        words("digest", 8, 3, digest),
        number("snapshot", 1, index, |c, n| {
            c.value(n, n.status().map(|status| status.snapshot).filter(|index| *index > Index::ZERO))
        }),
        number("epoch", 0, widest(|node| Some(node.status()?.epoch.0)), |c, n| {
            c.value(n, n.status().map(|status| status.epoch))
        }),
        number("in memory", 0, 9, |c, n| c.value(n, n.status().map(|status| size(status.log_bytes))))
            .named("in-memory"),
    ]);
    if context.view.is_polled() {
        all.retain(|column| !STREAMED_ONLY.contains(&column.name));
        all.extend(polled_columns());
    }
    if context.view.session.hosting != Hosting::InProcess {
        all.push(number("age", 11, 5, age_of));
        all.push(number("rtt", 3, 6, |c, n| {
            let round_trip = n.reach.as_ref().and_then(|reach| reach.round_trip_us).filter(|_| c.is_fresh(n));
            c.value(n, round_trip.map(duration))
        }));
    }
    all
}

/// The columns that the default layout always shows.
const MAIN: [&str; 6] = ["term", "log", "commit", "apply", "sent", "received"];

/// Columns that stay empty for polled members.
const STREAMED_ONLY: [&str; 10] =
    ["first", "durable", "sent", "received", "timer", "in-out", "digest", "snapshot", "epoch", "in-memory"];

/// Returns the columns specific to polled members, whose traffic is counted in bytes instead of
/// messages.
fn polled_columns() -> [Column; 4] {
    fn total(node: &NodeView, bytes: fn(&LinkTraffic) -> u64) -> Option<String> {
        node.vitals.traffic.iter().map(bytes).reduce(u64::saturating_add).map(size)
    }
    let reads = words("reads", 7, 13, |c, n| match n.vitals.read_probe.as_ref().filter(|_| c.is_fresh(n)) {
        None => vec![c.unknown()],
        Some(ReadProbe::Ok) => vec![span("ok", c.theme.style(Slot::Muted))],
        Some(ReadProbe::Waiting { .. }) => vec![span("waiting", c.theme.style(Slot::Bad))],
        Some(ReadProbe::Failed { .. }) => vec![span("failed", c.theme.style(Slot::Bad))],
    });
    [
        number("sent", 9, 10, |c, n| c.value(n, total(n, |link| link.sent_bytes))),
        number("received", 9, 10, |c, n| c.value(n, total(n, |link| link.received_bytes))),
        number("database", 12, 10, |c, n| c.value(n, n.vitals.database.map(|database| size(database.bytes)))),
        reads,
    ]
}

/// Selects the columns that fit in `room`, and distributes the spare width among them.
fn columns(context: &Context<'_>, room: u16, is_joined: bool) -> Vec<Column> {
    let mut all = all_columns(context);
    let chosen = &context.state.columns;
    if chosen.is_empty() && is_joined {
        all.retain(|column| MAIN.contains(&column.name));
    } else if chosen.is_empty() && context.state.is_layout_automatic && context.view.pace.is_slow() {
        // Without the diagram, a demo's table also shows what the cards would.
        all.retain(|column| MAIN.contains(&column.name) || column.keep == ALWAYS || column.name == "timer");
    }
    if !chosen.is_empty() {
        let place = |column: &Column| chosen.iter().position(|name| name == column.name);
        all.retain(|column| column.keep == ALWAYS || place(column).is_some());
        all.sort_by_key(place);
        // Drop the last chosen columns first when space is short.
        all.iter_mut().rev().zip(0..).for_each(|(column, keep)| column.keep = keep);
    }
    let used = |all: &[Column]| all.iter().map(|column| column.width + 1).fold(0, u16::saturating_add);
    while used(&all) > room && all.len() > 1 {
        let least = (0..all.len()).min_by_key(|at| all[*at].keep).unwrap_or(0);
        all.remove(least);
    }
    // Spare width first lengthens the timer bar for legibility, and then widens the other columns.
    let mut spare = room.saturating_sub(used(&all));
    if let Some(timer) = all.iter_mut().find(|column| column.name == "timer") {
        let more = spare.min(18);
        timer.width += more;
        spare -= more;
    }
    // A left-aligned column needs extra space after a right-aligned one.
    for at in 1..all.len() {
        if spare > 0 && !all[at].to_right && all[at - 1].to_right {
            all[at].indent = 1;
            all[at].width += 1;
            spare -= 1;
        }
    }
    let count = u16::try_from(all.len()).unwrap_or(1).max(1);
    let each = (spare / count).min(3);
    for column in &mut all {
        column.width += if column.name == "timer" { 0 } else { each };
        column.indent += if column.to_right || column.name == "timer" { 0 } else { each };
    }
    all
}

/// Formats the age of the node's last report.
fn age_of(context: &Context<'_>, node: &NodeView) -> Vec<Span> {
    let Some(us) = context.state.age_us(node) else { return vec![context.unknown()] };
    let slot = if us >= STALE_US { Slot::Warn } else { Slot::Muted };
    vec![span(age(us), context.theme.style(slot))]
}

fn lag(context: &Context<'_>, node: &NodeView) -> Vec<Span> {
    let follows = context.leader.is_some_and(|leader| leader.id != node.id);
    let Some(lag) = context.view.lag(node).filter(|_| follows) else { return vec![context.unknown()] };
    let slot = match lag {
        0 => Slot::Muted,
        1..10 if !context.is_fresh(node) => Slot::Muted,
        1..10 => Slot::Text,
        _ => Slot::Warn,
    };
    vec![span(lag.to_string(), context.theme.style(slot))]
}

fn feed(context: &Context<'_>, node: &NodeView) -> Vec<Span> {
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
fn timer(context: &Context<'_>, node: &NodeView) -> Vec<Span> {
    timer_of(context, node, 8)
}

pub(super) fn timer_of(context: &Context<'_>, node: &NodeView, columns: u16) -> Vec<Span> {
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
            let (have, needed) = (counted(votes, "vote", "votes"), voters.len() / 2 + 1);
            let long = if status.role == Role::Candidate {
                format!("{have}, needs {needed}")
            } else {
                format!("{votes} yes, needs {needed}")
            };
            let forms = [long, format!("{votes} of {needed} votes")];
            let text = forms.into_iter().find(|form| width(form) <= columns).unwrap_or(have);
            vec![span(text, theme.style(Slot::Candidate))]
        }
        Role::Leader => Vec::new(),
        Role::Follower => election_timer(context, status, columns),
    }
}

/// Returns a bar that shows the elapsed part of the election timeout.
fn election_timer(context: &Context<'_>, status: &Status, columns: u16) -> Vec<Span> {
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

fn message_rates(context: &Context<'_>, node: &NodeView) -> Vec<Span> {
    let metrics = node.own.as_ref().map(|own| &own.metrics).filter(|_| context.is_fresh(node));
    let rates = |metrics: &Metrics| format!("{}/{}", rate(metrics.in_per_second), rate(metrics.out_per_second));
    context.value(node, metrics.map(rates))
}

fn sync(context: &Context<'_>, node: &NodeView) -> Vec<Span> {
    let p99_us = node.vitals.sync.p99_us.filter(|_| node.is_running());
    context.value(node, p99_us.map(duration))
}

fn digest(context: &Context<'_>, node: &NodeView) -> Vec<Span> {
    let state = |node: &NodeView| node.status().map(|status| (status.applied, status.digest));
    let Some((applied, digest)) = state(node).filter(|(applied, _)| *applied > Index::ZERO) else {
        return vec![context.unknown()];
    };
    let differs = |other: &NodeView| state(other).is_some_and(|(at, found)| at == applied && found != digest);
    let differs = node.is_running() && context.view.nodes.iter().filter(|other| other.is_running()).any(differs);
    let slot = if differs { Slot::Violation } else { Slot::Muted };
    vec![span(digest.to_string(), context.theme.style(slot))]
}

pub(super) fn draw(state: &State, theme: &Theme, area: Rect, buf: &mut Buffer) {
    if area.is_empty() {
        return;
    }
    let context = Context::new(state, theme);
    let areas = layout::areas(state.width, state.height, state);
    let all = order::nodes(state);
    let count = all.len();
    let rows = usize::from(layout::inner(area, areas.boxed).height.saturating_sub(1)).max(1);
    let first = order::first_row(state, &all, rows);
    let muted = theme.style(Slot::Muted);
    let filter = &state.filters.nodes;
    let mut shown = if !filter.is_empty() {
        format!("/{}  {count} of {}", clean(filter), state.view.nodes.len())
    } else if rows < count {
        format!("{}{}{} of {count}", first + 1, context.glyphs.range, (first + rows).min(count))
    } else {
        String::from(if areas.is_joined { "" } else { "1-9 select  Enter details" })
    };
    if state.order != NodeOrder::Id {
        shown = format!("{}  {shown}", state.order.name());
    }
    if !state.pins.nodes.is_empty() {
        shown = format!("pinned {}  {shown}", crate::raft::format_node_ids(&state.pins.nodes));
    }
    let mut note = vec![span(shown, muted)];
    let (title, whole) =
        if areas.is_joined { ("Nodes and their logs", area.union(areas.log)) } else { ("Nodes", area) };
    if areas.is_joined {
        note.extend((!note[0].0.is_empty()).then(|| span("   ", muted)));
        note.extend(super::log::legend(
            state,
            theme,
            whole.width.saturating_sub(width(title) + spans_width(&note) + 8),
        ));
    }
    let focused = state.focus == Pane::Nodes || areas.is_joined && state.focus == Pane::Log;
    pane(state, theme, whole, buf, &Frame { title, note: &note, focused, boxed: areas.boxed });
    let inner = areas.inner(area);

    let short = inner.width < 78 && !areas.is_joined;
    let role_width = if short { 11 } else { 15 };
    let label = 2 + layout::name_width(state) + 1 + role_width;
    let columns = columns(&context, inner.width.saturating_sub(label + 1), areas.is_joined);
    // The selection continues over the gap between the table and the log.
    let inner = Rect { width: inner.width + 2 * u16::from(areas.is_joined), ..inner };
    let mut pen = Pen::new(buf, inner, 0, state);
    let heading = theme.style(Slot::Heading);
    pen.skip(2).field(&[span("#", heading)], layout::name_width(state), false).skip(1);
    pen.field(&[span("role", heading)], role_width, false);
    for column in &columns {
        pen.skip(1 + column.indent);
        pen.field(&[span(column.head, heading)], column.width - column.indent, column.to_right);
    }
    for (row, node) in order::node_rows(state, rows).into_iter().enumerate() {
        let y = u16::try_from(row + 1).unwrap_or(u16::MAX);
        draw_row(&context, node, &columns, role_width, short, inner, y, buf);
    }
}

#[expect(clippy::too_many_arguments, reason = "a row is drawn at one place, with all that the table knows")]
fn draw_row(
    context: &Context<'_>,
    node: &NodeView,
    columns: &[Column],
    role_width: u16,
    short: bool,
    inner: Rect,
    y: u16,
    buf: &mut Buffer,
) {
    let theme = context.theme;
    let selected = context.state.selected == node.id;
    if selected && y < inner.height {
        buf.set_style(Rect { y: inner.y + y, height: 1, ..inner }.intersection(buf.area), theme.style(Slot::Selection));
    }
    let mark = if selected { context.glyphs.mark } else { " " };
    let (role, style) = context.role(node, short);
    let mut pen = Pen::new(buf, inner, y, context.state);
    pen.field(&[span(mark, theme.style(Slot::Key))], 2, false);
    pen.field(&[span(node.id.to_string(), style)], layout::name_width(context.state), false).skip(1);
    pen.field(&[span(cut(&role, role_width, context.glyphs).into_owned(), style)], role_width, false);
    // Why it halted says more than the numbers that it had; they are in its detail.
    if let RunState::Halted { why } = &node.run_state {
        pen.skip(1).put(&clean(why), theme.style(Slot::Bad));
        return;
    }
    for column in columns {
        pen.skip(1 + column.indent);
        let columns = column.width - column.indent;
        if column.name == "timer" {
            pen.field(&timer_of(context, node, columns), columns, false);
        } else {
            pen.field(&(column.cell)(context, node), columns, column.to_right);
        }
    }
}
