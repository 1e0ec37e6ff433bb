//! The details of a node, for the side panels and for the node's detail page.
//!
//! The page shows everything that the node reports. A node that runs an older release reports fewer
//! values, and the missing ones are omitted.

use std::time::Duration;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::widgets::Widget;

use super::page::{LABEL_WIDTH, label, labeled};
use super::{health, links};
use crate::diagnosis::{self, describe_step_down};
use crate::model::TICK;
use crate::model::{ClusterView, Latency, Metrics, NativeReport, NodeView, RunState, Traffic};
use crate::raft::event::ProgressMode;
use crate::raft::status::Status;
use crate::raft::{Configuration, Index, NodeId, Role, format_node_ids};
use crate::tui::layout;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::TextView;
use crate::tui::widgets::context::DrawContext;
use crate::tui::widgets::frame::{PaneFrame, draw_frame, inset};
use crate::tui::widgets::text::{Span, span, truncate, wrap};
use crate::util::text::safe;
use crate::util::time::ClusterDuration;
use crate::util::units::{age, counted, duration, or_dash, percent, rate, size};

/// The maximum width of the report age and the round-trip time together.
const TIMINGS_WIDTH: usize = 24;

/// Draws the detail panel of the selected node.
pub(crate) fn draw(state: &State, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let Some(node) = state.selected_node().filter(|_| !area.is_empty()) else { return };
    let context = DrawContext::new(state, theme);
    let title = format!("Node {}", node.id);
    let frame = PaneFrame { title: &title, note: &[], focused: false, boxed: true };
    let inner = draw_frame(state, theme, area, buf, &frame);
    let content_area = inset(inner);
    let mut lines = run_state_lines(&context, node, content_area.width);
    lines.extend(node_lines(&context, node, content_area.width));
    let hidden = lines.len().saturating_sub(usize::from(content_area.height));
    if hidden > 0 {
        let keep = usize::from(content_area.height).saturating_sub(1);
        let more = lines.len() - keep;
        lines.truncate(keep);
        lines.push(vec![span(format!("{more} more lines: Enter"), theme.style(Slot::Muted))]);
    }
    TextView::new(state, &lines).render(content_area, buf);
}

/// Draws the leader's latencies and its followers' progress.
pub(crate) fn draw_leader(state: &State, theme: &Theme, area: Rect, buf: &mut Buffer) {
    if area.is_empty() {
        return;
    }
    let context = DrawContext::new(state, theme);
    let title = context.leader.map_or_else(|| String::from("Leader"), |leader| format!("Leader {}", leader.id));
    let inner =
        draw_frame(state, theme, area, buf, &PaneFrame { title: &title, note: &[], focused: false, boxed: true });
    let available = inset(inner);
    let muted = theme.style(Slot::Muted);
    let mut lines = Vec::new();
    match context.leader {
        None => lines.push(vec![span("no leader: nothing is committed", muted)]),
        Some(leader) if leader.native.is_none() => lines.extend(peer_lines(&context, leader).into_iter().skip(1)),
        Some(leader) => {
            lines.push(vec![span("latency from proposal, in cluster time", muted)]);
            let metrics = leader.native.as_ref().map_or_default(|own| own.metrics.clone());
            let stages = [
                ("to its own disk", metrics.durable_latency),
                ("committed", metrics.commit_latency),
                ("applied", metrics.apply_latency),
            ];
            for (word, latency) in stages {
                let time =
                    |span: Option<ClusterDuration>| span.map_or_else(|| String::from(context.glyphs.unknown), duration);
                let value = format!("p50 {:>7}  p99 {:>7}", time(latency.p50), time(latency.p99));
                lines.push(vec![span(format!("{word:<17}"), muted), span(value, theme.style(Slot::Text))]);
            }
            lines.extend(peer_lines(&context, leader));
        }
    }
    TextView::new(state, &lines).render(available, buf);
}

/// Returns the lines about a node's role, run state, connection and alarms.
pub(crate) fn run_state_lines(context: &DrawContext<'_>, node: &NodeView, columns: u16) -> Vec<Vec<Span>> {
    let theme = context.theme;
    let (role, style) = context.role(node, false);
    let mut lines = vec![vec![span(label("role"), theme.style(Slot::Muted)), span(role, style)]];
    let stale = context.state.stale_age(node);
    let cause = match &node.run_state {
        RunState::Halted { reason, .. } => Some((safe(reason), Slot::Bad)),
        RunState::Unreachable { reason, .. } => {
            Some((format!("{}. It may or may not be running", safe(reason)), Slot::Warn))
        }
        RunState::Sealed => Some(("it does not vote or replicate until it is unsealed".to_owned(), Slot::Warn)),
        RunState::Paused => {
            let cause = "frozen, as if by SIGSTOP: its timers will fire late. P resumes it";
            Some((String::from(cause), Slot::Warn))
        }
        RunState::Running if let Some(report_age) = stale => {
            let role =
                node.role.map_or("running", |role| if role == Role::PreCandidate { "pre-vote" } else { role.name() });
            Some((format!("last report {} ago, as {role}: its current state is unknown", age(report_age)), Slot::Warn))
        }
        RunState::Connecting
        | RunState::Starting
        | RunState::Running
        | RunState::Crashed { .. }
        | RunState::Stopped => None,
    };
    if let Some((cause, slot)) = cause {
        lines.extend(labeled("because", &cause, slot, theme, columns));
    }
    if let Some(reach) = &node.connection {
        let unknown = context.glyphs.unknown;
        let or_unknown = |text: &str| if text.is_empty() { String::from(unknown) } else { safe(text) };
        let old =
            context.state.age(node).map_or_else(|| String::from("no report yet"), |time| format!("age {}", age(time)));
        let round_trip = reach.round_trip.map_or_else(|| String::from(unknown), duration);
        let address = or_unknown(&reach.address);
        let timings = format!("{old}  rtt {round_trip}");
        // In a narrow panel the timings get their own line, so that changing numbers do not shift
        // the layout.
        if usize::from(columns) >= LABEL_WIDTH + address.chars().count() + 2 + TIMINGS_WIDTH {
            lines.extend(labeled("at", &format!("{address}  {timings}"), Slot::Text, theme, columns));
        } else {
            lines.extend(labeled("at", &address, Slot::Text, theme, columns));
            lines.extend(labeled("heard", &timings, Slot::Text, theme, columns));
        }
        let process = reach.process_id.map_or_default(|id| format!(", process {id}"));
        let program = format!("{} {}{process}", safe(&context.view.engine.name), or_unknown(&reach.version));
        lines.extend(labeled("program", &program, Slot::Text, theme, columns));
    }
    for alarm in context.view.alarms.iter().filter(|alarm| alarm.about == node.id) {
        let text = if alarm.node == node.id { safe(&alarm.text) } else { health::describe_alarm(alarm) };
        let since =
            if alarm.number > 0 { format!(", since {}", context.state.time_of(alarm.since)) } else { String::new() };
        lines.extend(labeled("alarm", &(text + &since), Slot::Bad, theme, columns));
    }
    lines
}

/// Returns the lines about the injected faults that concern a node.
pub(crate) fn fault_lines(context: &DrawContext<'_>, node: &NodeView, columns: u16) -> Vec<Vec<Span>> {
    let faults = context.view.faults.iter().filter(|fault| fault.nodes.contains(&node.id));
    let line =
        |fault| labeled("fault", &health::describe_fault(context.state, fault), Slot::Warn, context.theme, columns);
    faults.flat_map(line).collect()
}

/// Returns the lines about what the node last reported.
pub(crate) fn node_lines(context: &DrawContext<'_>, node: &NodeView, columns: u16) -> Vec<Vec<Span>> {
    if let Some(own) = &node.native {
        status_lines(context, node, own, columns)
    } else if node.role.is_some() {
        polled_lines(context, node, columns)
    } else {
        Vec::new()
    }
}

/// Returns the lines about a polled member's status and its unavailable data sources.
fn polled_lines(context: &DrawContext<'_>, node: &NodeView, columns: u16) -> Vec<Vec<Span>> {
    let time = |span: Option<Duration>| or_dash(span.map(duration));
    let vitals = &node.vitals;
    let last = node.last.map(|last| last.index);
    let mut fields: Vec<_> = node.label.iter().map(|label| ("id", safe(&label.native_id))).collect();
    fields.extend([
        (
            "term",
            format!("{}, voted for {}, follows {}", or_dash(node.term), or_dash(node.voted_for), or_dash(node.leader)),
        ),
        ("log", format!("last {}  commit {}  applied {}", or_dash(last), or_dash(node.commit), or_dash(node.applied))),
        ("disk", format!("sync p50 {} p99 {}", time(vitals.sync.p50), time(vitals.sync.p99))),
    ]);
    fields.extend(vitals.database.map(|database| ("database", diagnosis::describe_database(&database))));
    let slot = if context.is_fresh(node) { Slot::Text } else { Slot::Muted };
    let mut lines: Vec<_> =
        fields.iter().flat_map(|(word, value)| labeled(word, value, slot, context.theme, columns)).collect();
    for source in node.missing_sources().filter(|_| node.is_running()) {
        let text = format!("{}: {}", source.name, source.missing.as_deref().unwrap_or_default());
        lines.extend(labeled("missing", &safe(&text), Slot::Warn, context.theme, columns));
    }
    lines
}

fn status_lines(context: &DrawContext<'_>, node: &NodeView, own: &NativeReport, columns: u16) -> Vec<Vec<Span>> {
    let theme = context.theme;
    let is_fresh = context.is_fresh(node);
    let unknown = context.glyphs.unknown;
    let mut fields = log_fields(&own.status, unknown);
    if is_fresh {
        fields.extend(activity_fields(context, own));
    }
    fields.push(("disk", format!("sync {}, epoch {}", percentiles(own.metrics.sync, unknown), own.status.epoch)));
    if node.is_leader() {
        fields.push(("commit", percentiles(own.metrics.commit_latency, unknown)));
    }
    let slot = if is_fresh { Slot::Text } else { Slot::Muted };
    let mut lines: Vec<Vec<Span>> =
        fields.iter().flat_map(|(word, value)| labeled(word, value, slot, theme, columns)).collect();
    if own.status.quarantined {
        let reason = "may have lost entries: it does not vote or count until the leader has repaired its log";
        lines.extend(wrap(reason, columns).into_iter().map(|part| vec![span(part, theme.style(Slot::Quarantined))]));
    }
    lines.extend(link_lines(context, node, columns));
    for note in &own.notes {
        lines.extend(wrap(&safe(note), columns).into_iter().map(|part| vec![span(part, theme.style(Slot::Warn))]));
    }
    lines
}

/// Returns labeled values for a node's term, vote, log and state machine.
fn log_fields(status: &Status, unknown: &str) -> Vec<(&'static str, String)> {
    let name = |id: Option<NodeId>| id.map_or_else(|| String::from(unknown), |id| id.to_string());
    let term = status.hard_state.current_term;
    let vote = status.hard_state.voted_for;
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
        ("", format!("durable {}  commit {}  applied {}", status.durable, status.commit, status.applied)),
        ("state", format!("digest {} at {}", status.digest, status.applied)),
    ]
}

/// Returns labeled values for a running node's timers, votes and traffic.
fn activity_fields(context: &DrawContext<'_>, own: &NativeReport) -> Vec<(&'static str, String)> {
    let status = &own.status;
    let metrics = &own.metrics;
    let ticks = |ticks: u64| duration(ticks * TICK);
    let timer = if status.role == Role::Leader {
        format!("heartbeat in {}, every {}", ticks(status.heartbeat_in), ticks(own.heartbeat_ticks))
    } else {
        format!("election {} of {}", ticks(status.election_elapsed), ticks(status.election_timeout))
    };
    let mut fields = vec![("timer", timer)];
    if matches!(status.role, Role::Candidate | Role::PreCandidate) {
        let votes: Vec<String> = status.votes.iter().map(ToString::to_string).collect();
        let word = if status.role == Role::Candidate { "votes" } else { "pre-votes" };
        fields.push((word, format!("{} of {}: {}", votes.len(), context.view.quorum(), votes.join(" "))));
    }
    if let Some((done, all)) = status.receiving {
        fields.push(("receives", format!("snapshot, {} of {} ({}%)", size(done), size(all), percent(done, all))));
    }
    let (received, sent) = (rate(metrics.in_per_second), rate(metrics.out_per_second));
    let all_in = metrics.messages_in;
    let all_out = metrics.messages_out;
    fields.push(("messages", format!("in {received}/s ({all_in}), out {sent}/s ({all_out})")));
    fields
}

/// Returns the lines about faults on the node's links.
fn link_lines(context: &DrawContext<'_>, node: &NodeView, columns: u16) -> Vec<Vec<Span>> {
    let theme = context.theme;
    let mut cut_both = Vec::new();
    let mut others = Vec::new();
    for other in context.view.nodes.iter().map(|other| other.id).filter(|id| *id != node.id) {
        let whole = |from, to| context.view.is_cut_by_rule(from, to);
        if whole(node.id, other) && whole(other, node.id) {
            cut_both.push(other.to_string());
            continue;
        }
        for (from, to) in [(node.id, other), (other, node.id)] {
            for rule in context.view.rules_on(from, to) {
                let text = links::describe_rule(rule);
                others.push(format!("{from}{}{to} {text}", context.glyphs.to));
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
        let wide = columns.saturating_sub(LABEL_WIDTH as u16);
        for (at, part) in wrap(&others.join("; "), wide).into_iter().enumerate() {
            lines.push(vec![span(label(if at == 0 { "links" } else { "" }), muted), span(part, style)]);
        }
    }
    lines
}

/// Returns a table of the followers' progress, as tracked by the leader `node`.
pub(crate) fn peer_lines(context: &DrawContext<'_>, node: &NodeView) -> Vec<Vec<Span>> {
    let Some(followers) = node.followers.as_ref().filter(|all| !all.is_empty() && node.is_running()) else {
        return Vec::new();
    };
    let theme = context.theme;
    let heading = theme.style(Slot::Heading);
    let wide = usize::from(layout::name_width(context.state));
    let index = usize::from(layout::digits(layout::log_end(context.state).saturating_add(1))).max("match".len());
    let mut lines = vec![
        Vec::new(),
        vec![span(
            format!(
                "{:<wide$}  {:>index$} {:>index$}  {:<9} {:>8} {:>6}",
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
            "{:<wide$}  {:>index$} {:>index$}  {:<9} {:>8} {:>6}",
            peer.id,
            or_dash(peer.match_index),
            or_dash(peer.next_index),
            truncate(&mode, 9, context.glyphs),
            or_dash(peer.in_flight.map(|(messages, _)| messages)),
            or_dash(peer.silence.map(duration))
        );
        let is_silent =
            peer.silence.zip(node.vitals.election_timeout).is_some_and(|(silence, limit)| silence >= 2 * limit);
        let slot = if peer.counted && !is_silent { Slot::Text } else { Slot::Warn };
        lines.push(vec![span(text, theme.style(slot))]);
    }
    lines
}

fn members(configuration: &Configuration) -> String {
    let before = if configuration.is_joint() {
        format!(", outgoing voters {}", format_node_ids(configuration.outgoing()))
    } else {
        String::new()
    };
    let learners = match configuration.learners() {
        [] => String::new(),
        learners => format!(", learners {}", format_node_ids(learners)),
    };
    let voters =
        if configuration.voters().is_empty() { String::from("none") } else { format_node_ids(configuration.voters()) };
    format!("voters {}{before}{learners}; at entry {}", voters, configuration.index())
}

/// Describes which entries belong to each of the last five terms in a log.
fn describe_terms(status: &Status) -> String {
    let ends = status.terms.iter().skip(1).map(|next| next.first.0.saturating_sub(1)).chain([status.last.index.0]);
    let runs = status.terms.iter().zip(ends).skip(status.terms.len().saturating_sub(5)).map(|(run, last)| {
        if last > run.first.0 {
            format!("entries {}–{last}: term {}", run.first, run.term)
        } else {
            format!("entry {}: term {}", run.first, run.term)
        }
    });
    runs.collect::<Vec<_>>().join("; ")
}

/// Returns labeled values for the Raft status fields that the summary omits.
fn raft_fields(status: &Status) -> Vec<(&'static str, String)> {
    let mut fields = vec![
        ("members", members(&status.configuration)),
        ("terms", describe_terms(status)),
        ("memory", format!("log {}, not committed {}", size(status.log_bytes), size(status.uncommitted_bytes))),
        ("reads", format!("{} waiting", status.pending_reads)),
    ];
    if !status.refusals.is_empty() {
        fields.push(("refused", format!("by {}", format_node_ids(&status.refusals))));
    }
    if let Some(reason) = &status.halted {
        fields.push(("halted", safe(reason)));
    }
    fields
}

fn metric_fields(metrics: &Metrics) -> Vec<(&'static str, String)> {
    let ago = |us: u64| format!("{} ago", age(us));
    let mut fields = vec![("leader", format!("last known {}", ago(metrics.since_leader_us)))];
    if let Some(us) = metrics.uncommitted_us {
        fields.push(("commit", format!("an entry has waited {}", duration(us))));
    }
    if let Some(us) = metrics.unsynced_us {
        fields.push(("disk", format!("a write has waited {}", duration(us))));
    }
    let recent = &metrics.recent;
    let elections = counted(metrics.elections as usize, "election", "elections");
    fields
        .push(("campaigns", format!("{elections} since its start, {} since it last knew a leader", recent.campaigns)));
    let led = recent.led.iter().map(|led| match led.ended {
        Some(reason) => format!("{} ({})", led.term, describe_step_down(reason)),
        None => format!("{} (at this report)", led.term),
    });
    if !recent.led.is_empty() {
        fields.push(("led term", led.collect::<Vec<_>>().join(", ")));
    }
    for run in &recent.replaced {
        let by = run.by.map_or_else(String::new, |by| format!(" by {by}"));
        fields.push(("replaced", format!("{} to {}{by} in term {}", run.from, run.to, run.term)));
    }
    let kinds = metrics.messages_by_kind.iter().map(|(kind, received, sent)| format!("{kind} {received}/{sent}"));
    fields.push(("in/out", kinds.collect::<Vec<_>>().join(", ")));
    fields
}

fn traffic_fields(traffic: &Traffic) -> Vec<(&'static str, String)> {
    let mut fields = Vec::new();
    for peer in &traffic.peers {
        let bytes = peer
            .bytes
            .map_or_else(String::new, |(received, sent)| format!(", {} in, {} out", size(received), size(sent)));
        let dropped = peer.dropped;
        let lost = [
            ("by faults", dropped.by_rule),
            ("full queue", dropped.by_queue),
            ("too old", dropped.by_age),
            ("node too slow", dropped.by_inbox),
            ("peer gone", dropped.by_detach),
            ("unfit", dropped.invalid),
            ("forged", dropped.forged),
        ];
        let lost: Vec<_> =
            lost.iter().filter(|(_, count)| *count > 0).map(|(reason, count)| format!("{count} {reason}")).collect();
        let lost = if lost.is_empty() { String::new() } else { format!("; dropped: {}", lost.join(", ")) };
        fields.push((
            "traffic",
            format!("{} {}{bytes}{lost}", peer.id, counted(peer.received as usize, "message", "messages")),
        ));
    }
    if traffic.rejected + traffic.malformed > 0 {
        fields.push(("port", format!("{} rejected, {} malformed", traffic.rejected, traffic.malformed)));
    }
    fields
}

fn environment_fields(view: &ClusterView, node: &NodeView) -> Vec<(&'static str, String)> {
    let environment = &node.environment;
    let mut fields = Vec::new();
    if let Some(disk) = environment.disk {
        fields.push(("space", format!("{} of {} free", size(disk.free_bytes), size(disk.total_bytes))));
    }
    if let Some(days) = environment.certificate_days {
        fields.push((
            "TLS",
            if days < 0 {
                String::from("a certificate has expired")
            } else {
                format!("a certificate expires in {days} days")
            },
        ));
    }
    for link in &environment.links {
        let clock = link.clock.map_or_else(String::new, |clock| {
            let way = if clock.ahead_us < 0 { "behind" } else { "ahead" };
            format!(", its clock {} {way}", duration(clock.ahead_us.unsigned_abs()))
        });
        let state = links::describe_peer(view, node.id, link.peer);
        fields.push(("link", format!("{}: {state}{clock}", link.peer)));
    }
    fields
}

/// Returns the lines with the age of a node's report, and with the details that the summary omits.
pub(crate) fn report_lines(
    context: &DrawContext<'_>,
    node: &NodeView,
    own: &NativeReport,
    columns: u16,
) -> Vec<Vec<Span>> {
    let age = context
        .state
        .age(node)
        .map_or_else(|| String::from("just now, in this process"), |time| format!("{} ago", age(time)));
    let age = if node.is_running() { age } else { String::from("before it stopped") };
    let mut fields = vec![("reported", age)];
    fields.extend(raft_fields(&own.status));
    fields.extend(metric_fields(&own.metrics));
    fields.extend(own.traffic.iter().flat_map(traffic_fields));
    fields.extend(environment_fields(context.view, node));
    let slot = if context.is_fresh(node) { Slot::Text } else { Slot::Muted };
    let mut lines = vec![Vec::new()];
    lines.extend(fields.iter().flat_map(|(word, value)| labeled(word, value, slot, context.theme, columns)));
    lines
}

fn percentiles(latency: Latency<impl crate::util::time::Span>, unknown: &str) -> String {
    let [p50, p99] = [latency.p50, latency.p99].map(|time| time.map_or_else(|| String::from(unknown), duration));
    format!("p50 {p50} p99 {p99}")
}
