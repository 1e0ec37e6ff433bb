//! The columns of the node table: their names, which of them fit, and what each cell shows.

use std::collections::BTreeSet;

use super::data;
use crate::model::address;
use crate::model::{ClusterView, Feature, Figure, Hosting, Metrics, NodeView, ReadProbe, STALE_AGE, Unit};
use crate::raft::status::Status;
use crate::raft::{Index, Role};
use crate::tui::theme::Slot;
use crate::tui::widgets::context::DrawContext;
use crate::tui::widgets::text::{Span, span, width};
use crate::tui::{layout, operator_layout};
use crate::util::text::safe;
use crate::util::units::{age, counted, duration, percent, rate, short_count, size};

/// The priority of columns that are shown even if `--columns` omits them. These are the columns for
/// a partition and for a joint configuration.
const ALWAYS: u8 = u8::MAX;

/// A column of the node table. The table has them in this order, and `--columns` takes their names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Column {
    #[value(skip)]
    Votes,
    #[value(skip)]
    Side,
    Pid,
    Host,
    Term,
    Vote,
    Follows,
    First,
    Length,
    // Settings files may still have the names `log` and `apply`.
    #[value(alias = "log")]
    Last,
    Durable,
    Commit,
    #[value(alias = "apply")]
    Applied,
    Sent,
    Received,
    Lag,
    Match,
    Next,
    Progress,
    Data,
    Timer,
    InOut,
    SyncP99,
    Digest,
    Snapshot,
    Epoch,
    InMemory,
    Database,
    Reads,
    Age,
    Rtt,
}

type CellFormatter = fn(&DrawContext<'_>, &NodeView) -> Vec<Span>;

/// How a column is drawn. Columns with the lowest `priority` are dropped first when space is short.
pub(super) struct Spec {
    column: Column,
    pub(super) heading: &'static str,
    pub(super) width: u16,
    priority: u8,
    pub(super) is_right_aligned: bool,
    pub(super) indent: u16,
    format: CellFormatter,
}

impl Spec {
    pub(super) fn cell(&self, context: &DrawContext<'_>, node: &NodeView) -> Vec<Span> {
        // Only the timer's bar grows with its column.
        if self.column == Column::Timer {
            return timer_spans(context, node, self.width - self.indent);
        }
        (self.format)(context, node)
    }
}

impl Column {
    /// Whether the default layout always shows the column.
    const fn is_main(self) -> bool {
        matches!(
            self,
            Self::Pid | Self::Term | Self::Length | Self::Commit | Self::Applied | Self::Sent | Self::Received
        )
    }

    /// Whether this cluster can fill the column.
    fn applies(self, context: &DrawContext<'_>) -> bool {
        let view = context.view;
        match self {
            // In a joint configuration, each decision needs a majority of both the old and the new voters.
            Self::Votes => view.members.is_joint(),
            Self::Side => context.groups.len() > 1,
            Self::Pid => pid_width(view) > 0,
            // One host for all tells nothing about a member.
            Self::Host => view.nodes.iter().filter_map(host).collect::<BTreeSet<_>>().len() > 1,
            Self::Age | Self::Rtt => view.session.hosting != Hosting::InProcess,
            Self::Database | Self::Reads => view.has(Feature::Database),
            Self::First
            | Self::Length
            | Self::Durable
            | Self::Data
            | Self::Timer
            | Self::InOut
            | Self::Digest
            | Self::Snapshot
            | Self::Epoch
            | Self::InMemory => view.has(Feature::Messages),
            _ => true,
        }
    }

    /// Whether a polled member gives a reason to show the column by default. Columns that its
    /// engine cannot fill, or that mostly repeat others, appear only with `--columns`.
    fn is_polled_default(self, node: &NodeView) -> bool {
        let vitals = &node.vitals;
        match self {
            Self::Commit | Self::Follows | Self::Age | Self::Pid | Self::Host => true,
            Self::Term | Self::Last => node.term.is_some(),
            Self::Applied | Self::Lag => node.applied.is_some(),
            Self::Sent | Self::Received => vitals.figures.contains_key(&Figure::SentBytes),
            Self::SyncP99 => vitals.sync.p99.is_some() || vitals.database.is_some(),
            Self::Database => vitals.database.is_some(),
            Self::Reads => vitals.read_probe.is_some(),
            _ => false,
        }
    }

    /// Returns how the column is drawn, where a log index has `index` digits and a name takes `name` cells.
    fn spec(self, context: &DrawContext<'_>, index: u16, name: u16) -> Spec {
        // Both take a heading, a priority and a width.
        let text = |heading, priority, width, format: CellFormatter| Spec {
            column: self,
            heading,
            width,
            priority,
            is_right_aligned: false,
            indent: 0,
            format,
        };
        let number = |heading, priority, digits: u16, format: CellFormatter| Spec {
            is_right_aligned: true,
            ..text(heading, priority, digits.max(width(heading)), format)
        };
        let widest = |value: fn(&NodeView) -> Option<u64>| {
            context.view.nodes.iter().filter_map(value).map(layout::digits).max().unwrap_or(1)
        };
        let is_polled = context.view.lacks(Feature::Messages);

        match self {
            Self::Votes => text("votes", ALWAYS, 6, votes),
            Self::Side => text("side", ALWAYS, 8, |c, n| vec![c.side(n.id).unwrap_or_else(|| c.unknown())]),
            Self::Pid => number("pid", 14, pid_width(context.view), |c, n| c.value(n, process_id(n))),
            Self::Host => text("host", 12, host_width(context.view), |c, n| c.value(n, host(n).map(safe))),
            Self::Term => number("term", 20, widest(|node| Some(node.term?.0)), |c, n| c.value(n, n.term)),
            Self::Vote => text("vote", 10, name.max(4), |c, n| c.value(n, n.voted_for)),
            Self::Follows => text("follows", 5, name.max(7), follows),
            Self::First => number("first", 2, index, |c, n| c.value(n, n.first_index)),
            Self::Length => number("length", 19, widest(NodeView::log_length), |c, n| c.value(n, n.log_length())),
            Self::Last => number("last", if is_polled { 19 } else { 10 }, index, last),
            Self::Durable => number("durable", 4, index, |c, n| c.value(n, n.status().map(|status| status.durable))),
            Self::Commit => number("commit", 18, index, commit),
            Self::Applied => number("applied", 17, index, applied),
            // The traffic of a polled member is counted in bytes instead of messages.
            Self::Sent if is_polled => number("sent", 8, 11, |c, n| traffic(c, n, Figure::SentBytes)),
            Self::Received if is_polled => number("received", 8, 11, |c, n| traffic(c, n, Figure::ReceivedBytes)),
            Self::Sent => number("sent", 16, 5, |c, n| messages(c, n, |metrics| metrics.messages_out)),
            Self::Received => number("received", 15, 5, |c, n| messages(c, n, |metrics| metrics.messages_in)),
            Self::Lag => number("lag", 14, index.max(3), lag),
            Self::Match => number("match", 8, index, |c, n| c.value(n, c.peer(n).and_then(|peer| peer.match_index))),
            Self::Next => number("next", 7, index, |c, n| c.value(n, c.peer(n).and_then(|peer| peer.next_index))),
            Self::Progress => text("progress", 6, 10, progress_cell),
            Self::Data => text("data", 12, 12, |c, n| data::line(c, n).unwrap_or_else(|| vec![c.unknown()])),
            Self::Timer => text("timeout", 13, 8, |c, n| timer_spans(c, n, 8)),
            Self::InOut => number("in/out per s", 9, 9, message_rates),
            Self::SyncP99 => number("sync p99", 11, 8, sync),
            Self::Digest => text("digest", 3, 8, digest),
            Self::Snapshot => number("snapshot", 1, index, snapshot),
            Self::Epoch => number("epoch", 0, widest(|node| Some(node.status()?.epoch.0)), epoch),
            Self::InMemory => number("in memory", 0, 9, |c, n| c.value(n, n.status().map(|it| size(it.log_bytes)))),
            Self::Database => number("database", 12, 10, |c, n| c.value(n, n.vitals.database.map(|it| size(it.bytes)))),
            Self::Reads => text("reads", 13, 7, reads),
            Self::Age => number("age", if is_polled { 11 } else { 14 }, 5, age_of),
            Self::Rtt => number("rtt", 3, 6, round_trip),
        }
    }
}

/// Returns the host at which an attached console reaches a member.
fn host(node: &NodeView) -> Option<&str> {
    let address = &node.connection.as_ref()?.address;
    if address.is_empty() { None } else { Some(address::host(address)) }
}

fn host_width(view: &ClusterView) -> u16 {
    let widths = view.nodes.iter().filter_map(host).map(|host| width(&safe(host)));
    widths.fold(width("host"), u16::max)
}

/// Returns all columns that this cluster can fill.
fn all_columns(context: &DrawContext<'_>) -> Vec<Spec> {
    let mut all = [&[Column::Votes, Column::Side], <Column as clap::ValueEnum>::value_variants()].concat();
    all.retain(|column| column.applies(context));

    // Bytes are no part of the protocol's state, so they follow it.
    if context.view.lacks(Feature::Messages) {
        all.sort_by_key(|column| match column {
            Column::Sent | Column::Received => Column::InMemory as u8,
            other => *other as u8,
        });
    }

    let index = layout::digits(layout::log_end(context.state));
    let name = layout::name_width(context.state);
    all.into_iter().map(|column| column.spec(context, index, name)).collect()
}

/// Selects the columns that fit in `available`, and distributes the spare width among them.
pub(super) fn fit_columns(context: &DrawContext<'_>, available: u16, is_joined: bool) -> Vec<Spec> {
    let mut all = all_columns(context);
    let chosen = context.state.panels.nodes.columns();
    if chosen.is_empty() && context.view.lacks(Feature::Messages) {
        all.retain(|spec| {
            spec.priority == ALWAYS || context.view.nodes.iter().any(|node| spec.column.is_polled_default(node))
        });
    } else if chosen.is_empty() && is_joined {
        all.retain(|spec| spec.column.is_main());
        if context.state.display.width() < layout::BOXED.0
            && let Some(received) = all.last_mut()
        {
            received.heading = "recv";
            received.width = 5;
        }
    } else if chosen.is_empty() && context.state.layout.is_automatic() && context.view.pace.is_slow() {
        // In slow motion without the diagram, the table stands in for the diagram's node cards.
        // Keep the columns that a card would show, such as the timer.
        all.retain(|spec| {
            spec.column.is_main() || spec.priority == ALWAYS || matches!(spec.column, Column::Timer | Column::Data)
        });
    }
    if chosen.is_empty() && data::shown_key(context.state).is_none() {
        all.retain(|spec| spec.column != Column::Data);
    }
    if !chosen.is_empty() {
        let place = |spec: &Spec| chosen.iter().position(|one| *one == spec.column);
        all.retain(|spec| spec.priority == ALWAYS || place(spec).is_some());
        all.sort_by_key(place);
        // When space is short, drop columns from the end of the user's list first.
        all.iter_mut().rev().zip(0..).for_each(|(spec, priority)| spec.priority = priority);
    }
    let used = |all: &[Spec]| all.iter().map(|spec| spec.width + 1).fold(0, u16::saturating_add);
    while used(&all) > available && all.len() > 1 {
        let min = (0..all.len()).min_by_key(|at| all[*at].priority).unwrap_or(0);
        all.remove(min);
    }
    // Spare width first lengthens the timer bar for legibility, and then widens the other columns.
    let mut spare = available.saturating_sub(used(&all));
    if let Some(timer) = all.iter_mut().find(|spec| spec.column == Column::Timer) {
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
    for spec in &mut all {
        spec.width += if spec.column == Column::Timer { 0 } else { each };
        spec.indent += if spec.is_right_aligned || spec.column == Column::Timer { 0 } else { each };
    }
    all
}

fn process_id(node: &NodeView) -> Option<u32> {
    node.connection.as_ref()?.process_id
}

/// Returns the width of the column of process IDs, or 0 if the console has started no processes.
pub(crate) fn pid_width(view: &ClusterView) -> u16 {
    view.nodes.iter().filter_map(process_id).max().map_or(0, |id| layout::digits(id.into()).max(3))
}

fn votes(context: &DrawContext<'_>, node: &NodeView) -> Vec<Span> {
    let Some(word) = context.votes_in(node.id) else { return vec![context.unknown()] };
    vec![span(word, context.theme.style(Slot::Info))]
}

fn follows(context: &DrawContext<'_>, node: &NodeView) -> Vec<Span> {
    context.value(node, if node.is_running() { node.leader } else { None })
}

fn last(context: &DrawContext<'_>, node: &NodeView) -> Vec<Span> {
    let mut last = node.last.map(|last| last.index);
    // Some engines report a follower's log only through its leader.
    if last.is_none() && node.vitals.polling.is_some() {
        last = context.peer(node).and_then(|peer| peer.match_index.max(node.commit));
    }
    context.value(node, context.capped_at_leader(node, last, |leader| leader.last.map(|last| last.index)))
}

fn commit(context: &DrawContext<'_>, node: &NodeView) -> Vec<Span> {
    context.value(node, context.capped_at_leader(node, node.commit, |leader| leader.commit))
}

fn applied(context: &DrawContext<'_>, node: &NodeView) -> Vec<Span> {
    // A polled member's two indexes may come from calls at different times.
    let applied = node.applied.map(|applied| node.commit.map_or(applied, |commit| applied.min(commit)));
    context.value(node, context.capped_at_leader(node, applied, |leader| leader.commit))
}

fn messages(context: &DrawContext<'_>, node: &NodeView, count: fn(&Metrics) -> u64) -> Vec<Span> {
    context.value(node, node.native.as_ref().map(|own| short_count(count(&own.metrics))))
}

fn traffic(context: &DrawContext<'_>, node: &NodeView, figure: Figure) -> Vec<Span> {
    let bytes = if context.is_fresh(node) { node.vitals.figures.get(&figure) } else { None };
    context.value(node, bytes.map(|bytes| Unit::BytesPerSecond.format(*bytes)))
}

fn snapshot(context: &DrawContext<'_>, node: &NodeView) -> Vec<Span> {
    context.value(node, node.status().map(|status| status.snapshot).filter(|index| *index > Index::ZERO))
}

fn epoch(context: &DrawContext<'_>, node: &NodeView) -> Vec<Span> {
    context.value(node, node.status().map(|status| status.epoch))
}

fn reads(context: &DrawContext<'_>, node: &NodeView) -> Vec<Span> {
    let (text, slot) = match &node.vitals.read_probe {
        _ if !context.is_fresh(node) => return vec![context.unknown()],
        None => return vec![context.unknown()],
        Some(ReadProbe::Ok) => ("ok", Slot::Muted),
        Some(ReadProbe::Waiting { .. }) => ("waiting", Slot::Bad),
        Some(ReadProbe::Failed { .. }) => ("failed", Slot::Bad),
    };
    vec![span(text, context.theme.style(slot))]
}

fn round_trip(context: &DrawContext<'_>, node: &NodeView) -> Vec<Span> {
    let connection = if context.is_fresh(node) { node.connection.as_ref() } else { None };
    context.value(node, connection.and_then(|connection| connection.round_trip).map(duration))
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
