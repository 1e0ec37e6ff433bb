//! The side panels for clients, load and faults, shown on wide screens.

use ratatui::buffer::Buffer;
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::Rect;
use ratatui::widgets::Widget;

use super::health::{describe_alarm, describe_fault};
use crate::model::{Access, Feature, Hosting, Operation, policy};
use crate::tui::action::BrowseAction;
use crate::tui::command;
use crate::tui::layout::{split_columns, split_rows};
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::TextView;
use crate::tui::widgets::frame::{PaneFrame, draw_frame, inset};
use crate::tui::widgets::text::{Span, span, wrap_lines};
use crate::tui::widgets::writer::LineWriter;
use crate::util::text::safe;
use crate::util::time::ClusterDuration;
use crate::util::units::{duration, rate, size};

/// The height of the clients panel, including its frame.
const CLIENTS_HEIGHT: u16 = 10;

/// Draws the clients panel and the faults panel.
pub(crate) fn draw(state: &State, theme: &Theme, area: Rect, buf: &mut Buffer) {
    if area.is_empty() {
        return;
    }
    if !state.session.capabilities().clients.is_yes() && state.view.lacks(Feature::Control) {
        return draw_lines(
            state,
            theme,
            &title(state, "Cluster"),
            &fault_lines(state, theme, area.width, area.height),
            area,
            buf,
        );
    }
    // In a short area, show the load and the faults instead of the client statistics.
    if area.height < CLIENTS_HEIGHT + 4 {
        let mut lines = vec![load(state, theme)];
        lines.extend(fault_lines(state, theme, area.width, area.height.saturating_sub(3)));
        draw_lines(state, theme, &title(state, "Load and faults"), &lines, area, buf);
        return;
    }
    let [clients_area, faults_area] = if area.width >= 66 {
        split_columns(area, [Length((area.width * 2 / 5).clamp(35, 40)), Fill(1)])
    } else {
        split_rows(area, [Length(CLIENTS_HEIGHT), Fill(1)])
    };
    draw_lines(state, theme, "Clients of this console", &client_lines(state, theme), clients_area, buf);
    let lines = fault_lines(state, theme, faults_area.width, faults_area.height.saturating_sub(2));
    draw_lines(state, theme, &title(state, "Faults"), &lines, faults_area, buf);
}

fn draw_lines(state: &State, theme: &Theme, title: &str, lines: &[Vec<Span>], area: Rect, buf: &mut Buffer) {
    if area.is_empty() {
        return;
    }
    let inner = draw_frame(state, theme, area, buf, &PaneFrame { title, note: &[], focused: false, boxed: true });
    let content_area = inset(inner);
    let lines = wrap_lines(lines.to_vec(), content_area.width);
    let height = usize::from(content_area.height);
    let fits = if lines.len() > height { height.saturating_sub(1) } else { height };
    TextView::new(state, &lines[..fits.min(lines.len())]).render(content_area, buf);
    if lines.len() > height {
        let more =
            format!("{} more lines: {} shows all", lines.len() - fits, state.keymap.key_of(BrowseAction::Faults));
        LineWriter::new(buf, content_area, content_area.height.saturating_sub(1), state)
            .write(&more, theme.style(Slot::Muted));
    }
}

fn load(state: &State, theme: &Theme) -> Vec<Span> {
    let text = state.view.load.map_or_else(
        || {
            let may = state.view.session.mode.allows(Access::Operator);
            if may { format!("none (press {})", state.keymap.key_of(BrowseAction::Load)) } else { String::from("none") }
        },
        |load| {
            format!(
                "{}/s{}",
                load.per_second,
                load.remaining.map_or_else(String::new, |left| format!(" for {}", duration(left)))
            )
        },
    );
    vec![span(format!("{:<12}", "load"), theme.style(Slot::Muted)), span(text, theme.style(Slot::Text))]
}

pub(crate) fn client_lines(state: &State, theme: &Theme) -> Vec<Vec<Span>> {
    let clients = &state.view.clients;
    let unknown = state.glyphs().unknown;
    let muted = theme.style(Slot::Muted);
    let text = theme.style(Slot::Text);
    let time = |span: Option<ClusterDuration>| span.map_or_else(|| String::from(unknown), duration);
    let line = |word: &str, value: String| vec![span(format!("{word:<12}"), muted), span(value, text)];
    let mut lines = vec![
        load(state, theme),
        line("applied", format!("{} ({}/s)", clients.applied, rate(clients.applied_per_second))),
        line("latency", format!("p50 {} p99 {}", time(clients.latency.p50), time(clients.latency.p99))),
        line("reads", clients.reads.to_string()),
        line("waiting", clients.waiting.to_string()),
        line("not applied", clients.not_applied.to_string()),
        line("unknown", clients.unknown.to_string()),
    ];
    if clients.unknown > 0 {
        lines[6] =
            vec![span(format!("{:<12}", "unknown"), muted), span(clients.unknown.to_string(), theme.style(Slot::Warn))];
    }
    if state.view.session.hosting != Hosting::Attached {
        lines.push(line("seed", state.view.seed.to_string()));
    }
    lines
}

/// Lists active faults, stopped nodes and alarms. `with_description` adds a description of each
/// fault.
fn problem_lines(state: &State, theme: &Theme, with_description: bool) -> Vec<Vec<Span>> {
    let muted = theme.style(Slot::Muted);
    let warn = theme.style(Slot::Warn);
    let bad = theme.style(Slot::Bad);
    let mut lines: Vec<Vec<Span>> = Vec::new();
    for fault in &state.view.faults {
        let mut line = vec![span(format!("#{} ", fault.number), muted), span(describe_fault(state, fault), warn)];
        // Show the start time only for faults without a countdown.
        if fault.remaining.is_none() {
            line.push(span(format!("  until healed, since {}", state.time_of(fault.since)), muted));
        }
        lines.push(line);
        if let Some((_, what)) = command::usage(state.session.grammar(), &fault.text).filter(|_| with_description) {
            // Drop the example that follows the description.
            let what = what.split([':', ';']).next().unwrap_or_default().to_owned();
            lines.push(vec![span(format!("   {what}"), muted)]);
        }
    }
    for (node, word, key) in command::stopped_nodes(&state.view) {
        lines.push(vec![span(format!("{node} is {word}"), bad), span(format!("  {key}"), muted)]);
    }
    if !state.view.faults.is_empty() && policy::required_for(&Operation::Heal).is_met(&state.view.session) {
        lines.push(vec![span(format!("{} heals all faults", state.keymap.key_of(BrowseAction::Heal)), muted)]);
    }
    for alarm in &state.view.alarms {
        let since = if alarm.number > 0 { format!("  since {}", state.time_of(alarm.since)) } else { String::new() };
        lines.push(vec![span("alarm ", bad), span(describe_alarm(alarm), theme.style(Slot::Text)), span(since, muted)]);
    }
    lines
}

/// Returns the lines of the faults panel. Fault descriptions are omitted if they do not fit in
/// `rows` of a panel that is `columns` wide, including its frame.
pub(crate) fn fault_lines(state: &State, theme: &Theme, columns: u16, rows: u16) -> Vec<Vec<Span>> {
    let lines = problem_and_session_lines(state, theme, true);
    let fits = wrap_lines(lines.clone(), columns.saturating_sub(4)).len() <= usize::from(rows);
    if fits { lines } else { problem_and_session_lines(state, theme, false) }
}

fn problem_and_session_lines(state: &State, theme: &Theme, with_description: bool) -> Vec<Vec<Span>> {
    let muted = theme.style(Slot::Muted);
    let mut lines = problem_lines(state, theme, with_description);
    let is_allowed = state.view.session.mode.allows(Access::Chaos);
    if !state.session.capabilities().clients.is_yes() && state.view.lacks(Feature::Control) {
        let engine = safe(&state.view.engine.name);
        lines.push(vec![span(format!("{engine} is monitored read-only"), muted)]);
    } else if lines.is_empty() && (state.session.capabilities().owns_cluster || state.view.has(Feature::Control)) {
        lines.push(vec![span("no faults", muted)]);
        let [isolate, partition, arm] = [BrowseAction::Isolate, BrowseAction::Partition, BrowseAction::Arm]
            .map(|action| state.keymap.key_of(action));
        let syntax = if is_allowed {
            format!("{isolate} isolate  {partition} partition  : any other")
        } else {
            format!("{arm} arms for a drill")
        };
        lines.push(vec![span(syntax, muted)]);
    }
    if state.view.dropped_details > 0 {
        lines.push(vec![span(format!("console too slow: {} events dropped", state.view.dropped_details), muted)]);
    }
    if let Some(bytes) = state.view.session.console_bytes_per_second {
        lines.push(vec![span(format!("this console's traffic is {}/s", size(bytes)), muted)]);
    }
    if !state.view.data_dir.is_empty() {
        let word = if state.view.session.hosting == Hosting::Attached { "attached  " } else { "data  " };
        lines.push(vec![span(word, muted), span(safe(&state.view.data_dir), theme.style(Slot::Text))]);
    }
    lines
}

/// Returns a panel title followed by the number of problems, if any.
fn title(state: &State, word: &str) -> String {
    let count = state.view.faults.len() + command::stopped_nodes(&state.view).len() + state.view.alarms.len();
    if count == 0 { word.to_owned() } else { format!("{word} {count}") }
}
