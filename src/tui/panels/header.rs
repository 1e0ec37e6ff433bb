//! The header: who leads, how many nodes are up, whether writes work, and the clock.
//!
//! Its second line has the tabs, and says what kind of session this is. Only what is dangerous,
//! such as an armed console, is highlighted there.

use std::time::Duration;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use super::{dialog, health, tabs};
use crate::diagnosis;
use crate::model::topology::Topology;
use crate::model::topology::members::Attendance;
use crate::model::{Access, ClusterView, Feature, Hosting, Pace, STALE_AGE, SessionMode};
use crate::raft::{NodeId, Term};
use crate::tui::action::BrowseAction;
use crate::tui::layout::Areas;
use crate::tui::seek::{Position, SPEEDS};
use crate::tui::state::{InputMode, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::status_line::{self, EXPANDABLE, StatusItem, status_item};
use crate::tui::widgets::text::{Span, span, spans_width, truncate, width};
use crate::tui::widgets::writer::LineWriter;
use crate::util::text::safe;
use crate::util::time::ClusterTime;
use crate::util::units::{age, minutes, or_dash};

/// The width of the usual tabs, which have priority over the long forms beside them.
const TABS_WIDTH: u16 = 40;
/// The minimum terminal width for the long form of the clock.
const LONG_CLOCK_WIDTH: u16 = 110;

pub(crate) fn draw(state: &State, theme: &Theme, areas: &Areas, buf: &mut Buffer) {
    let area = areas.header;
    let view = &*diagnosis::as_running(&state.view);
    buf.set_style(area, theme.style(Slot::Bar));
    let mut first = vec![name(state, theme), leadership(state, view, theme), nodes_up(view, theme)];
    first.extend(joint(view, theme));
    let mut writes = health::summary(view, theme);
    if let Some(Ok(groups)) = state.session.groups()
        && groups.has_stalled_group()
        && diagnosis::verdict(view).is_healthy()
    {
        writes[0] = status_item(10, vec![span(" WRITES STALLED in other groups ", theme.style(Slot::Violation))]);
    }
    first.extend(writes);
    let row = tabs_area(state, areas);
    tabs::draw(state, theme, row, buf);
    status_line::write(LineWriter::new(buf, areas.tabs, 0, state).advance_to(row.right()), session(state, theme));
    // Drop the clock if the essential items would not fit otherwise.
    let needed: u16 =
        first.iter().filter(|one| one.priority >= 10).map(|one| spans_width(&one.short).min(area.width) + 2).sum();
    let mut right = clock(state, theme);
    while needed + 2 + spans_width(&right) > area.width && right.pop().is_some() {}
    let column = area.width.saturating_sub(spans_width(&right) + 1);
    status_line::write(LineWriter::new(buf, Rect { width: column.saturating_sub(2), ..area }, 0, state).skip(1), first);
    LineWriter::new(buf, area, 0, state).skip(column).spans(&right);
}

/// Returns the part of the second line that is left for the tabs.
pub(crate) fn tabs_area(state: &State, areas: &Areas) -> Rect {
    let items = session(state, &Theme::plain());
    let needed = |form: fn(&StatusItem) -> &[Span]| {
        items.iter().map(|item| spans_width(form(item)) + 2).fold(0, u16::saturating_add)
    };
    let long = needed(|item| &item.long);
    let columns = if long.saturating_add(TABS_WIDTH) <= areas.tabs.width { long } else { needed(|item| &item.short) };
    Rect { width: areas.tabs.width.saturating_sub(columns), ..areas.tabs }
}

/// Returns the name of an attached cluster, or else that of the program.
fn name(state: &State, theme: &Theme) -> StatusItem {
    let bar = theme.style(Slot::Bar);
    if state.view.session.hosting != Hosting::Attached {
        return status_item(3, vec![span("raft-tui", bar)]);
    }
    let name = safe(&state.view.name);
    let short = vec![span(truncate(&name, 12, state.glyphs()).into_owned(), bar)];
    StatusItem { priority: EXPANDABLE, long: vec![span(name, bar)], short }
}

/// Returns the items that describe how the cluster is hosted, and what the session may do.
fn session(state: &State, theme: &Theme) -> Vec<StatusItem> {
    let view = &state.view;
    let attachment = state.session.attachment();
    let muted = theme.style(Slot::Muted);
    let mut all = Vec::new();
    if !["", "main"].contains(&view.branch.as_str()) {
        all.push(status_item(8, vec![span(safe(&view.branch), theme.style(Slot::InProcess))]));
    }
    if view.session.hosting == Hosting::Processes {
        let what = if view.lacks(Feature::Control) { safe(&view.engine.name) } else { String::from("processes") };
        all.push(status_item(5, vec![span(what, muted)]));
    }
    if let Some(rules) = view.rules {
        let name = span(format!("{} rules", rules.name()), muted);
        let mut long = vec![name.clone()];
        if state.replay.is_none() {
            long.push(span(format!(" (press {})", state.keymap.key_of(BrowseAction::Rules)), muted));
        }
        all.push(StatusItem { priority: 5, long, short: vec![name] });
    }
    if let Some(context) = &attachment.kube_context {
        let context = safe(context);
        // Cloud providers put the part that tells clusters apart at the end of the name.
        let last = context.rsplit(['/', '_']).next().unwrap_or_default();
        let short = vec![span(format!("in {}", truncate(last, 16, state.glyphs())), muted)];
        all.push(StatusItem { priority: EXPANDABLE, long: vec![span(format!("in {context}"), muted)], short });
    }
    let band = |word| vec![span(word, theme.style(Slot::Violation))];
    if attachment.is_production {
        all.push(StatusItem { priority: EXPANDABLE, long: band(" PRODUCTION "), short: band(" PROD ") });
    }
    if attachment.is_unverified {
        all.push(StatusItem { priority: EXPANDABLE, long: band(" TLS UNVERIFIED "), short: band(" UNVERIFIED ") });
    }
    if view.session.chaos && view.session.hosting == Hosting::Attached && view.session.mode == SessionMode::Observe {
        all.push(status_item(4, vec![span("accepts faults", muted)]));
    }
    all.extend(mode(state, theme));
    all
}

/// Returns the header item that names the nodes that claim leadership.
fn leadership(state: &State, view: &ClusterView, theme: &Theme) -> StatusItem {
    let mut leaders = view.self_declared_leaders();
    // Ignore leaders with stale reports, because they may have stepped down since.
    if leaders.iter().any(|leader| state.stale_age(leader).is_none()) {
        leaders.retain(|leader| state.stale_age(leader).is_none());
    }
    let in_term = |term: Option<Term>| term.map_or_default(|term| format!(" term {term}"));
    let (short, more, slot) = match leaders[..] {
        [] if let Some((leader, term)) = view.unreachable_leader() => {
            (format!("{leader} leads"), format!("{}, per its followers", in_term(term)), Slot::Warn)
        }
        [] if health::is_starting(view) => ("starting".into(), String::new(), Slot::Muted),
        [] if !diagnosis::is_known(view) && view.session.hosting == Hosting::Attached => {
            ("leader unknown".into(), String::new(), Slot::Warn)
        }
        [] if diagnosis::is_electing(view) => ("electing a leader".into(), String::new(), Slot::Candidate),
        [] => ("no leader".into(), String::new(), Slot::Bad),
        [leader] if !diagnosis::is_known(view) => (format!("{} led", leader.id), in_term(leader.term), Slot::Muted),
        [leader] => {
            let star = state.glyphs().leader;
            (format!("{star} {} leads{}", leader.id, in_term(leader.term)), String::new(), Slot::Leader)
        }
        [..] => {
            let each: Vec<_> = leaders.iter().map(|it| format!("{} term {}", it.id, or_dash(it.term))).collect();
            (format!("{} LEADERS", leaders.len()), format!(": {}", each.join(", ")), Slot::Bad)
        }
    };
    let style = theme.style(slot);
    StatusItem { priority: 10, long: vec![span(format!("{short}{more}"), style)], short: vec![span(short, style)] }
}

/// Formats how many members are up, as in `2 of 3 up`, with `separator` between the numbers. If a cut
/// divides them, it counts the largest side instead.
pub(crate) fn describe_attendance(attendance: Attendance, separator: &str) -> String {
    let Attendance { members, up, connected } = attendance;
    match (connected, up) {
        (Some(connected), _) => format!("{connected}{separator}{members} connected"),
        (None, Some(up)) => format!("{up}{separator}{members} up"),
        (None, None) => format!("?{separator}{members} up"),
    }
}

/// Counts the members as if the cluster's clock ran, because no report arrives while it stands.
pub(crate) fn attendance(view: &ClusterView) -> Attendance {
    Topology::of(&diagnosis::as_running(view)).attendance()
}

fn nodes_up(view: &ClusterView, theme: &Theme) -> StatusItem {
    let attendance = attendance(view);
    let is_complete = attendance.connected.is_none() && attendance.up == Some(attendance.members);
    let slot = if is_complete { Slot::Ok } else { Slot::Warn };
    status_item(EXPANDABLE, vec![span(describe_attendance(attendance, " of "), theme.style(slot))])
}

fn joint(view: &ClusterView, theme: &Theme) -> Option<StatusItem> {
    let members = Some(&view.members).filter(|members| members.is_joint())?;
    let style = theme.style(Slot::Warn);
    let half = |voters: &[NodeId]| format!("{} of {}", voters.len() / 2 + 1, voters.len());
    let long = format!("joint config: needs {} and {}", half(members.outgoing()), half(members.voters()));
    Some(StatusItem { priority: EXPANDABLE, long: vec![span(long, style)], short: vec![span("joint config", style)] })
}

/// Describes the session's mode. Returns an empty string if the console started the cluster.
pub(crate) fn mode_label(state: &State) -> String {
    match &state.view.session.mode {
        SessionMode::Owner => String::new(),
        SessionMode::Observe => String::from("read-only"),
        SessionMode::Armed { remaining, .. } => format!("{} left", armed_label(state, *remaining)),
    }
}

fn armed_label(state: &State, left: Duration) -> String {
    format!("{} {}", state.view.session.mode.name().to_uppercase(), minutes(state.left(left)))
}

/// Returns the highlighted header item for the session's mode.
fn mode(state: &State, theme: &Theme) -> Option<StatusItem> {
    let (access, left) = match state.view.session.mode {
        SessionMode::Owner => return None,
        SessionMode::Observe => return Some(status_item(7, vec![span(mode_label(state), theme.style(Slot::Muted))])),
        SessionMode::Armed { access, remaining, .. } => (access, remaining),
    };
    let style = theme.style(if access == Access::Chaos { Slot::Drill } else { Slot::Operate });
    let long = mode_label(state);
    let short = armed_label(state, left);
    let short = vec![span(format!(" {short} "), style)];
    let long = vec![span(format!(" {long} "), style)];
    Some(StatusItem { priority: 9, long, short })
}

/// Returns the age of the oldest report among the nodes that answer, and the time of day. A narrow header
/// has room for one of them, which is the age unless all reports are current.
fn attached_clock(state: &State, theme: &Theme) -> Vec<Span> {
    let oldest = state.view.nodes.iter().filter(|node| node.is_running()).filter_map(|node| state.age(node)).max();
    let slot = if oldest >= Some(STALE_AGE) { Slot::Warn } else { Slot::Muted };
    let report_age = span(format!("age {}", or_dash(oldest.map(age))), theme.style(slot));

    let Some(time) = time_of_day(state) else { return vec![report_age] };
    if state.display.width() >= LONG_CLOCK_WIDTH {
        vec![report_age, span(format!("  {time}"), theme.style(Slot::Muted))]
    } else if oldest.is_some_and(|age| age < STALE_AGE) {
        vec![span(time, theme.style(Slot::Muted))]
    } else {
        vec![report_age]
    }
}

/// Formats the playback position in cluster time.
fn position(state: &State, position: &Position) -> String {
    let word = if position.is_live { "PAST" } else { "REPLAY" };
    let speed = match (position.is_playing, SPEEDS[position.speed]) {
        (false, _) => String::new(),
        (true, (recorded, 1)) => format!(", {recorded}x"),
        (true, (recorded, real)) => format!(", {recorded}/{real}x"),
    };
    format!(" {word} {} of {}{speed} ", tenths(state.view.now), tenths(position.last_at))
}

/// Formats a cluster time as `mm:ss.t`.
fn tenths(time: ClusterTime) -> String {
    format!("{}.{}", minutes(time.since_start()), time.as_millis() / 100 % 10)
}

/// Describes the pace, between the keys that change it.
fn speed(state: &State) -> String {
    let pace = state.view.pace;
    let text = match pace {
        Pace::REAL => "real time".to_owned(),
        _ if pace.is_slow() => format!("{}/{} speed", pace.cluster, pace.real),
        _ => format!("{pace} speed"),
    };
    if !state.session.capabilities().pace.is_yes() {
        return text;
    }
    format!("{} {text} {}", state.keymap.key_of(BrowseAction::Slower), state.keymap.key_of(BrowseAction::Faster))
}

/// Formats the wall clock of an attached console. A narrow header has no room for the zone.
fn time_of_day(state: &State) -> Option<String> {
    if state.view.session.hosting != Hosting::Attached {
        return None;
    }
    let time = state.time_of_day(state.view.unix_time_at(state.view.now)?);
    Some(if state.display.width() >= LONG_CLOCK_WIDTH { format!("{time} UTC") } else { time })
}

/// Returns the right end of the header: the pace, and the cluster's time.
fn clock(state: &State, theme: &Theme) -> Vec<Span> {
    let view = &state.view;
    let is_wide = state.display.width() >= LONG_CLOCK_WIDTH;
    let is_attached = view.session.hosting == Hosting::Attached;
    let pace = match &state.replay {
        Some(here) => {
            let position = span(position(state, here), theme.style(Slot::Stopped));
            let time = time_of_day(state).map(|time| span(format!("{time} "), theme.style(Slot::Muted)));
            return time.into_iter().chain([position]).collect();
        }
        None if state.session.is_closed() => {
            span(if is_attached { " CONNECTION ENDED " } else { " CLUSTER ENDED " }, theme.style(Slot::Violation))
        }
        None if is_attached => return attached_clock(state, theme),
        None if view.stopped => span(" PAUSED ", theme.style(Slot::Stopped)),
        None => span(speed(state), theme.style(Slot::Muted)),
    };
    let name = if is_wide { "clock " } else { "" };
    // At full speed, the header is redrawn only once per second.
    let time = if view.pace.is_slow() || view.stopped { tenths(view.now) } else { minutes(view.now.since_start()) };
    vec![pace, span(format!("  {name}{time}"), theme.style(Slot::Muted))]
}

/// Draws the longest one-line status that fits, for terminals that are too small for panes.
pub(crate) fn draw_one_line(state: &State, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let view = &state.view;
    let leaders = view.self_declared_leaders();
    let leads = match leaders[..] {
        [] if let Some((leader, _)) = view.unreachable_leader() => format!("{leader} leads"),
        [] if !diagnosis::is_known(view) && view.session.hosting == Hosting::Attached => "leader unknown".into(),
        [] => String::from("no leader"),
        [leader] => format!("{} leads", leader.id),
        [..] => format!("{} leaders", leaders.len()),
    };
    let is_violated = view.safety.violations().next().is_some();
    let (writes, slot) =
        if is_violated { ("SAFETY VIOLATED", Slot::Bad) } else { health::verdict_label(&diagnosis::as_running(view)) };
    if let InputMode::Dialog(dialog) = &state.mode {
        LineWriter::new(buf, area, 0, state).write(&dialog::one_line(dialog), theme.style(Slot::Key));
        return;
    }
    let stopped = if view.stopped { "PAUSED " } else { "" };
    let held = match (view.session.hosting, &view.session.mode) {
        (Hosting::InProcess, _) => String::new(),
        (held, SessionMode::Owner) => format!("{} ", held.name().to_uppercase()),
        (held, mode) => format!("{} {} ", held.name().to_uppercase(), mode.name().to_uppercase()),
    };
    let up = describe_attendance(attendance(view), "/");
    let forms = [
        format!("raft-tui {held}{stopped}{leads}, {up}, {writes}, enlarge to 60x16"),
        format!("{held}{stopped}{leads}, {up}, {writes}, enlarge to 60x16"),
        format!("{held}{stopped}{leads}, {up}, {writes}"),
        format!("{leads}, {writes}, enlarge to 60x16"),
        format!("{leads}, {up}, {writes}"),
        format!("{leads}, {writes}"),
        leads,
    ];
    let second = "enlarge to 60x16";
    let fits = forms.iter().find(|form| width(form) <= area.width);
    let shown = fits.or_else(|| forms.last()).map_or("", String::as_str);
    LineWriter::new(buf, area, 0, state).write(shown, theme.style(slot));
    if area.height > 1 && !shown.contains(second) && width(second) <= area.width {
        LineWriter::new(buf, area, 1, state).write(second, theme.style(Slot::Muted));
    }
}
