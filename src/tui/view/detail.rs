//! The scrollable pop-up that hosts all detail pages, and the detail page of an event.

use std::time::Duration;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use super::nodes::Context;
use super::widgets::{Frame, Pen, Span, blank, cut, middle, pane, span, tone, wrap};
use super::{clients, comparison, entry, forecasts, inspector, links, messages, safety, side};
use crate::insight::{self, Reason};
use crate::model::{Latency, NodeView, OwnReport, RunState, Topic, grammar};
use crate::raft::event::ProgressMode;
use crate::raft::status::Status;
use crate::raft::{Index, NodeId, Role, TICK_US};
use crate::tui::clean::clean;
use crate::tui::elements::Detail;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::update::overlay;
use crate::tui::{filters, layout};
use crate::util::text::utc;
use crate::util::units::{age, clock, duration, or_dash, percent, rate, size};

type Line = Vec<Span>;

/// The maximum width of the report age and the round-trip time together.
const HEARD: usize = 24;
/// The width of the label column.
const LABEL: usize = 10;

/// Draws the detail panel of the selected node.
pub(super) fn draw(state: &State, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let Some(node) = state.selected_node().filter(|_| !area.is_empty()) else { return };
    let context = Context::new(state, theme);
    let title = format!("Node {}", node.id);
    let frame = Frame { title: &title, note: &[], focused: false, boxed: true };
    let inner = pane(state, theme, area, buf, &frame);
    let room = Rect { x: inner.x + 1, width: inner.width.saturating_sub(2), ..inner };
    let mut lines = node_lines(&context, node, room.width);
    let hidden = lines.len().saturating_sub(usize::from(room.height));
    if hidden > 0 {
        let keep = usize::from(room.height).saturating_sub(1);
        let more = lines.len() - keep;
        lines.truncate(keep);
        lines.push(vec![span(format!("{more} more lines: Enter"), theme.style(Slot::Muted))]);
    }
    write(state, &lines, 0, room, buf);
}

/// Draws the leader's latencies and its followers' progress.
pub(super) fn draw_leader(state: &State, theme: &Theme, area: Rect, buf: &mut Buffer) {
    if area.is_empty() {
        return;
    }
    let context = Context::new(state, theme);
    let title = context.leader.map_or_else(|| String::from("Leader"), |leader| format!("Leader {}", leader.id));
    let inner = pane(state, theme, area, buf, &Frame { title: &title, note: &[], focused: false, boxed: true });
    let room = Rect { x: inner.x + 1, width: inner.width.saturating_sub(2), ..inner };
    let muted = theme.style(Slot::Muted);
    let mut lines = Vec::new();
    match context.leader {
        None => lines.push(vec![span("no leader: entries are neither sent nor committed", muted)]),
        Some(leader) if leader.own.is_none() => lines.extend(peer_lines(&context, leader).into_iter().skip(1)),
        Some(leader) => {
            lines.push(vec![span("latency from proposal, in cluster time", muted)]);
            let metrics = leader.own.as_ref().map(|own| own.metrics.clone()).unwrap_or_default();
            let stages = [
                ("to its own disk", metrics.durable_latency),
                ("committed", metrics.commit_latency),
                ("applied", metrics.apply_latency),
            ];
            for (word, latency) in stages {
                let time = |us: Option<u64>| us.map_or_else(|| String::from(context.glyphs.unknown), duration);
                let value = format!("p50 {:>7}  p99 {:>7}", time(latency.p50_us), time(latency.p99_us));
                lines.push(vec![span(format!("{word:<17}"), muted), span(value, theme.style(Slot::Text))]);
            }
            lines.extend(peer_lines(&context, leader));
        }
    }
    write(state, &lines, 0, room, buf);
}

/// Returns the preferred width of a page.
const fn columns_of(of: Detail) -> u16 {
    match of {
        Detail::Safety | Detail::Links | Detail::Clients | Detail::Messages => safety::COLUMNS,
        Detail::Forecasts(_) => forecasts::COLUMNS,
        Detail::Comparison => 140,
        Detail::Node | Detail::Entry(_) | Detail::Event(_) | Detail::Why | Detail::Faults => 76,
    }
}

/// Returns a page as plain text.
pub(in crate::tui) fn text_of(state: &State, of: Detail, theme: &Theme) -> String {
    let lines = matching(state, of, theme, page(state, of, theme, columns_of(of)).1);
    lines.iter().map(text).collect::<Vec<_>>().join("\n").trim_end().to_owned()
}

fn text(line: &Line) -> String {
    line.iter().map(|span| &*span.0).collect::<String>().trim_end().to_owned()
}

/// Keeps the rows that match the search, and the heading of a table.
fn matching(state: &State, of: Detail, theme: &Theme, mut lines: Vec<Line>) -> Vec<Line> {
    let words = state.searched();
    if words.is_empty() || lines.is_empty() {
        return lines;
    }
    let heading = usize::from(matches!(of, Detail::Links | Detail::Messages));
    let below = lines.split_off(heading);
    // A line without a label continues the previous row.
    let rows = below.chunk_by(|_, next| text(next).starts_with(&label("")));
    let found = rows.filter(|row| filters::fits(words, &row.iter().map(text).collect::<String>()));
    lines.extend(found.flatten().cloned());
    if lines.len() == heading {
        lines.push(vec![span("no matching rows", theme.style(Slot::Muted))]);
    }
    lines
}

/// Draws a detail page as a pop-up.
pub(super) fn draw_over(state: &State, of: Detail, scroll: u16, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let columns = columns_of(of).min(area.width);
    let (title, lines) = page(state, of, theme, columns);
    let lines = matching(state, of, theme, lines);
    let rows = u16::try_from(lines.len()).unwrap_or(u16::MAX).saturating_add(2);
    let place = middle(area, columns, rows);
    blank(theme, place, buf);
    let below = lines.len().saturating_sub(usize::from(scroll) + usize::from(place.height.saturating_sub(2)));
    let note = if below > 0 { format!("{below} more: PgDn  Esc closes") } else { String::from("Esc closes") };
    let note = [span(note, theme.style(Slot::Muted))];
    let frame = Frame { title: &title, note: &note, focused: true, boxed: true };
    let inner = pane(state, theme, place, buf, &frame);
    let room = Rect { x: inner.x + 1, width: inner.width.saturating_sub(2), ..inner };
    let most = u16::try_from(lines.len()).unwrap_or(u16::MAX).saturating_sub(room.height);
    write(state, &lines, scroll.min(most), room, buf);
}

/// Title and lines of a page.
fn page(state: &State, of: Detail, theme: &Theme, columns: u16) -> (String, Vec<Line>) {
    let context = Context::new(state, theme);
    match of {
        Detail::Node => match state.selected_node() {
            Some(node) => {
                let mut lines = node_lines(&context, node, columns.saturating_sub(4));
                lines.extend(peer_lines(&context, node));
                lines.extend(cluster_lines(&context));
                let rest = |own| inspector::lines(&context, node, own, columns.saturating_sub(4));
                lines.extend(node.own.as_deref().map(rest).unwrap_or_default());
                (format!("Node {}", node.id), lines)
            }
            None => (String::from("Node"), Vec::new()),
        },
        Detail::Entry(_) | Detail::Clients | Detail::Forecasts(_) if state.view.is_polled() => {
            let why = "this cluster is only monitored: the console reads no entries and sends no requests or faults";
            let lines = wrap(why, columns.saturating_sub(4)).into_iter();
            (String::from("Not available"), lines.map(|part| vec![span(part, theme.style(Slot::Muted))]).collect())
        }
        Detail::Why => (String::from("Why"), why_lines(state, theme, columns.saturating_sub(4))),
        Detail::Forecasts(shown) => {
            (String::from("Forecasts"), forecasts::lines(state, theme, columns.saturating_sub(4), shown))
        }
        Detail::Safety => (String::from("Safety"), safety::lines(state, theme, columns.saturating_sub(4))),
        Detail::Entry(index) => {
            (format!("Entry {index}"), entry::lines(state, theme, index, columns.saturating_sub(4)))
        }
        Detail::Comparison => (
            String::from("Since the branch point"),
            comparison::lines(&state.comparison, theme, columns.saturating_sub(4)),
        ),
        Detail::Faults => (String::from("Faults"), side::faults(state, theme, u16::MAX)),
        Detail::Clients => (String::from("Clients"), clients::lines(state, theme, columns.saturating_sub(4))),
        Detail::Messages => (String::from("Messages"), messages::lines(state, theme, columns.saturating_sub(4))),
        Detail::Links => (String::from("Links"), links::lines(state, theme, columns.saturating_sub(4))),
        Detail::Event(serial) => (String::from("Event"), event_lines(state, theme, serial, columns.saturating_sub(4))),
    }
}

fn write(state: &State, lines: &[Line], scroll: u16, area: Rect, buf: &mut Buffer) {
    for (row, line) in lines.iter().skip(usize::from(scroll)).take(usize::from(area.height)).enumerate() {
        Pen::new(buf, area, u16::try_from(row).unwrap_or(u16::MAX), state).spans(line);
    }
}

/// Returns the diagnosis of writes and of the selection, and the fix that Enter applies.
fn why_lines(state: &State, theme: &Theme, columns: u16) -> Vec<Line> {
    let topics = overlay::topics(state);
    let view = insight::as_running(&state.view);
    let answers = topics.map(|topic| insight::answer(&view, topic));
    let [writes, node] = answers.clone().map(|answer| answer.reason);
    let slot = |reason: &Reason| if reason.is_good() { Slot::Text } else { Slot::Warn };
    let verdict = if insight::is_electing(&view) {
        "wait for an election".to_owned()
    } else {
        insight::verdict(&view).to_string()
    };
    let mut lines = told("writes", &verdict, slot(&writes), theme, columns);
    let (word, why) = if writes.is_good() { ("but", writes.missing_words()) } else { ("because", writes.to_string()) };
    if !why.is_empty() {
        lines.extend(told(word, &clean(&why), Slot::Text, theme, columns));
    }
    if state.view.stopped {
        lines.extend(told("paused", "nothing happens until the clock is resumed", Slot::Text, theme, columns));
    }
    let of_node = node.to_string();
    if node != writes && !why.contains(&of_node) {
        let about = match topics[1] {
            Topic::Entry(_) => "entry".to_owned(),
            Topic::Node(_) => state.selected.to_string(),
            topic => topic.to_string(),
        };
        lines.extend(told(&about, &clean(&of_node), slot(&node), theme, columns));
    }
    for (at, line) in answers[0].evidence.iter().enumerate() {
        lines.extend(told(if at == 0 { "evidence" } else { "" }, &clean(line), Slot::Muted, theme, columns));
    }
    if let Some(next) = answers.iter().find_map(|answer| answer.next_step.as_ref()) {
        lines.extend(told("next", &clean(&next.to_string()), Slot::Text, theme, columns));
    }
    if let Some(remedy) = overlay::remedy(state) {
        lines.push(Vec::new());
        lines.extend(told("Enter", &clean(&grammar::print(&remedy)), Slot::Key, theme, columns));
    }
    lines
}

fn event_lines(state: &State, theme: &Theme, serial: u64, columns: u16) -> Vec<Line> {
    let muted = theme.style(Slot::Muted);
    let Some(line) = state.events.line(serial) else {
        return vec![vec![span("this event has been discarded", muted)]];
    };
    let mut lines: Vec<Line> =
        wrap(&line.text, columns).into_iter().map(|text| vec![span(text, tone(theme, line.tone))]).collect();
    lines.push(Vec::new());
    let text = theme.style(Slot::Text);
    if line.earlier {
        let when = format!("{} before attaching, from the node's journal", duration(line.at_us));
        lines.push(vec![span(label("when"), muted), span(when, text)]);
    } else {
        lines.push(vec![span(label("when"), muted), span(clock(line.at_us), text)]);
    }
    if let Some(unix_us) = line.unix_us {
        lines.push(vec![span(label("UTC"), muted), span(utc(Duration::from_micros(unix_us)), text)]);
    }
    if let Some(node) = line.node {
        lines.push(vec![span(label("where"), muted), span(node.to_string(), theme.style(Slot::Text))]);
    }
    if let Some(cause) = &line.cause {
        lines.push(vec![span(label("because"), muted), span(cause.clone(), theme.style(Slot::Text))]);
    }
    lines
}

pub(super) fn label(word: &str) -> String {
    format!("{word:<LABEL$}")
}

/// Formats a label and a value, wrapping the value as needed.
pub(super) fn told(word: &str, value: &str, slot: Slot, theme: &Theme, columns: u16) -> Vec<Line> {
    let muted = theme.style(Slot::Muted);
    let parts = wrap(value, columns.saturating_sub(LABEL as u16)).into_iter().enumerate();
    parts
        .map(|(at, part)| vec![span(label(if at == 0 { word } else { "" }), muted), span(part, theme.style(slot))])
        .collect()
}

/// Returns the lines about a node's role, run state, connection and alarms.
fn life_lines(context: &Context<'_>, node: &NodeView, columns: u16) -> Vec<Line> {
    let theme = context.theme;
    let (role, style) = context.role(node, false);
    let mut lines = vec![vec![span(label("role"), theme.style(Slot::Muted)), span(role, style)]];
    let stale = context.state.stale_us(node);
    let why = match &node.run_state {
        RunState::Halted { why } => Some((clean(why), Slot::Bad)),
        RunState::Unreachable { why, .. } => {
            Some((format!("{}. It may or may not be running", clean(why)), Slot::Warn))
        }
        RunState::Sealed => Some(("it does not vote or replicate until it is unsealed".to_owned(), Slot::Warn)),
        RunState::Paused => {
            let why = "frozen, as if by SIGSTOP: its timers will fire late. P resumes it";
            Some((String::from(why), Slot::Warn))
        }
        RunState::Running if let Some(age_us) = stale => {
            let role = node.role.map_or("running", Role::name);
            Some((format!("last report {} ago, as {role}: its current state is unknown", age(age_us)), Slot::Warn))
        }
        RunState::Connecting | RunState::Starting | RunState::Running | RunState::Crashed { .. } => None,
    };
    if let Some((why, slot)) = why {
        lines.extend(told("because", &why, slot, theme, columns));
    }
    if let Some(reach) = &node.reach {
        let unknown = context.glyphs.unknown;
        let or_unknown = |text: &str| if text.is_empty() { String::from(unknown) } else { clean(text) };
        let old =
            context.state.age_us(node).map_or_else(|| String::from("no report yet"), |us| format!("age {}", age(us)));
        let round_trip = reach.round_trip_us.map_or_else(|| String::from(unknown), duration);
        let (address, heard) = (or_unknown(&reach.address), format!("{old}  rtt {round_trip}"));
        // In a narrow panel the timings get their own line, so that changing numbers do not shift
        // the layout.
        if usize::from(columns) >= LABEL + address.chars().count() + 2 + HEARD {
            lines.extend(told("at", &format!("{address}  {heard}"), Slot::Text, theme, columns));
        } else {
            lines.extend(told("at", &address, Slot::Text, theme, columns));
            lines.extend(told("heard", &heard, Slot::Text, theme, columns));
        }
        lines.extend(told(
            "program",
            &format!("{} {}", clean(&context.view.engine.name), or_unknown(&reach.version)),
            Slot::Text,
            theme,
            columns,
        ));
    }
    for alarm in context.view.alarms.iter().filter(|alarm| alarm.node == node.id) {
        lines.extend(told("alarm", &clean(&alarm.text), Slot::Bad, theme, columns));
    }
    lines
}

/// Returns the lines about active faults, stopped nodes and alarms.
fn cluster_lines(context: &Context<'_>) -> Vec<Line> {
    let lines = side::trouble(context.state, context.theme, true);
    if lines.is_empty() { lines } else { [vec![Vec::new()], lines].concat() }
}

fn node_lines(context: &Context<'_>, node: &NodeView, columns: u16) -> Vec<Line> {
    let mut lines = life_lines(context, node, columns);
    if let Some(own) = &node.own {
        lines.extend(number_lines(context, node, own, columns));
    } else if node.role.is_some() {
        lines.extend(polled_lines(context, node, columns));
    }
    lines
}

/// Returns the lines about a polled member's status and its unavailable data sources.
fn polled_lines(context: &Context<'_>, node: &NodeView, columns: u16) -> Vec<Line> {
    let time = |us: Option<u64>| or_dash(us.map(duration));
    let (vitals, last) = (&node.vitals, node.last.map(|last| last.index));
    let mut facts: Vec<_> = node.label.iter().map(|label| ("id", clean(&label.native_id))).collect();
    facts.extend([
        (
            "term",
            format!("{}, voted for {}, follows {}", or_dash(node.term), or_dash(node.voted_for), or_dash(node.leader)),
        ),
        ("log", format!("last {}  commit {}  apply {}", or_dash(last), or_dash(node.commit), or_dash(node.applied))),
        ("disk", format!("sync p50 {} p99 {}", time(vitals.sync.p50_us), time(vitals.sync.p99_us))),
    ]);
    facts.extend(vitals.database.map(|database| ("database", insight::database_words(&database))));
    let slot = if context.is_fresh(node) { Slot::Text } else { Slot::Muted };
    let mut lines: Vec<_> =
        facts.iter().flat_map(|(word, value)| told(word, value, slot, context.theme, columns)).collect();
    for source in node.missing_sources().filter(|_| node.is_running()) {
        let text = format!("{}: {}", source.name, source.missing.as_deref().unwrap_or_default());
        lines.extend(told("missing", &clean(&text), Slot::Warn, context.theme, columns));
    }
    lines
}

fn number_lines(context: &Context<'_>, node: &NodeView, own: &OwnReport, columns: u16) -> Vec<Line> {
    let theme = context.theme;
    let is_fresh = context.is_fresh(node);
    let unknown = context.glyphs.unknown;
    let mut facts = log_facts(&own.status, unknown);
    if is_fresh {
        facts.extend(activity_facts(context, own));
    }
    let time = |us: Option<u64>| us.map_or_else(|| String::from(unknown), duration);
    let latency = |latency: Latency| format!("p50 {} p99 {}", time(latency.p50_us), time(latency.p99_us));
    facts.push(("disk", format!("sync {}, epoch {}", latency(own.metrics.sync), own.status.epoch)));
    if node.is_leader() {
        facts.push(("commit", latency(own.metrics.commit_latency)));
    }
    let slot = if is_fresh { Slot::Text } else { Slot::Muted };
    let mut lines: Vec<Line> = facts.iter().flat_map(|(word, value)| told(word, value, slot, theme, columns)).collect();
    if own.status.quarantined {
        let why = "may have lost entries: it does not vote or count until the leader has repaired its log";
        lines.extend(wrap(why, columns).into_iter().map(|part| vec![span(part, theme.style(Slot::Quarantined))]));
    }
    lines.extend(link_lines(context, node, columns));
    for note in &own.notes {
        lines.extend(wrap(&clean(note), columns).into_iter().map(|part| vec![span(part, theme.style(Slot::Warn))]));
    }
    lines
}

/// Returns labeled values for a node's term, vote, log and state machine.
fn log_facts(status: &Status, unknown: &str) -> Vec<(&'static str, String)> {
    let name = |id: Option<NodeId>| id.map_or_else(|| String::from(unknown), |id| id.to_string());
    let (term, vote) = (status.hard_state.current_term, status.hard_state.voted_for);
    let snapshot =
        if status.snapshot == Index::ZERO { String::new() } else { format!(", snapshot {}", status.snapshot) };
    let log = if status.last.index < status.first_index {
        format!("empty{snapshot}")
    } else {
        format!("{} to {}, last term {}{snapshot}", status.first_index, status.last.index, status.last.term)
    };
    vec![
        ("term", format!("{term}, voted for {}, follows {}", name(vote), name(status.leader))),
        ("log", log),
        ("", format!("durable {}  commit {}  apply {}", status.durable, status.commit, status.applied)),
        ("state", format!("digest {} at {}", status.digest, status.applied)),
    ]
}

/// Returns labeled values for a running node's timers, votes and traffic.
fn activity_facts(context: &Context<'_>, own: &OwnReport) -> Vec<(&'static str, String)> {
    let (status, metrics) = (&own.status, &own.metrics);
    let ticks = |ticks: u64| duration(ticks * TICK_US);
    let timer = if status.role == Role::Leader {
        format!("heartbeat in {}, every {}", ticks(status.heartbeat_in), ticks(own.heartbeat_ticks))
    } else {
        format!("election {} of {}", ticks(status.election_elapsed), ticks(status.election_timeout))
    };
    let mut facts = vec![("timer", timer)];
    if matches!(status.role, Role::Candidate | Role::PreCandidate) {
        let votes: Vec<String> = status.votes.iter().map(ToString::to_string).collect();
        facts.push(("votes", format!("{} of {}: {}", votes.len(), context.view.quorum(), votes.join(" "))));
    }
    if let Some((done, all)) = status.receiving {
        facts.push(("receives", format!("snapshot, {} of {} ({}%)", size(done), size(all), percent(done, all))));
    }
    let (received, sent) = (rate(metrics.in_per_second), rate(metrics.out_per_second));
    let (all_in, all_out) = (metrics.messages_in, metrics.messages_out);
    facts.push(("messages", format!("in {received}/s ({all_in}), out {sent}/s ({all_out})")));
    facts
}

/// Returns the lines about faults on the node's links.
fn link_lines(context: &Context<'_>, node: &NodeView, columns: u16) -> Vec<Line> {
    let theme = context.theme;
    let mut cut_both = Vec::new();
    let mut others = Vec::new();
    for other in context.view.nodes.iter().map(|other| other.id).filter(|id| *id != node.id) {
        let whole = |from, to| context.view.is_cut(from, to);
        if whole(node.id, other) && whole(other, node.id) {
            cut_both.push(other.to_string());
            continue;
        }
        for (from, to) in [(node.id, other), (other, node.id)] {
            for rule in context.view.rules_on(from, to) {
                let said = links::rule_words(rule);
                others.push(format!("{from}{}{to} {said}", context.glyphs.to));
            }
        }
    }
    let mut lines = Vec::new();
    let style = theme.style(Slot::Warn);
    let muted = theme.style(Slot::Muted);
    if !cut_both.is_empty() {
        lines.push(vec![span(label("cut from"), muted), span(cut_both.join(" "), style)]);
    }
    if !others.is_empty() {
        let wide = columns.saturating_sub(LABEL as u16);
        for (at, part) in wrap(&others.join("; "), wide).into_iter().enumerate() {
            lines.push(vec![span(label(if at == 0 { "links" } else { "" }), muted), span(part, style)]);
        }
    }
    lines
}

/// Returns a table of the followers' progress, as tracked by the leader `node`.
fn peer_lines(context: &Context<'_>, node: &NodeView) -> Vec<Line> {
    let Some(followers) = node.followers.as_ref().filter(|all| !all.is_empty() && node.is_running()) else {
        return Vec::new();
    };
    let theme = context.theme;
    let heading = theme.style(Slot::Heading);
    let wide = usize::from(layout::name_width(context.state));
    let mut lines = vec![
        Vec::new(),
        vec![span(
            format!(
                "{:<wide$}  {:>7} {:>7}  {:<9} {:>8} {:>7}",
                "#", "match", "next", "progress", "inflight", "silent"
            ),
            heading,
        )],
    ];
    for peer in followers {
        let mode = match (peer.mode, peer.snapshot) {
            (None, _) => String::from(context.glyphs.unknown),
            (Some(ProgressMode::Probe), _) => String::from("probe"),
            (Some(ProgressMode::Replicate), _) => String::from("replicate"),
            (Some(ProgressMode::Snapshot), Some((done, all))) => format!("snap {}%", percent(done, all)),
            (Some(ProgressMode::Snapshot), None) => String::from("snapshot"),
        };
        let text = format!(
            "{:<wide$}  {:>7} {:>7}  {:<9} {:>8} {:>7}",
            peer.id,
            or_dash(peer.match_index),
            or_dash(peer.next_index),
            cut(&mode, 9, context.glyphs),
            or_dash(peer.in_flight.map(|(messages, _)| messages)),
            or_dash(peer.silent_us.map(duration))
        );
        let is_silent = peer.silent_us.zip(node.vitals.election_timeout_us).is_some_and(|(us, limit)| us >= 2 * limit);
        let slot = if peer.counted && !is_silent { Slot::Text } else { Slot::Warn };
        lines.push(vec![span(text, theme.style(slot))]);
    }
    lines
}
