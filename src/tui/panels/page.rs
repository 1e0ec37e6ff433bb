//! The scrollable pop-up that hosts all detail pages, and the detail page of an event.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::widgets::Widget;

use super::{clients, comparison, diagnosis, entry, forecasts, inspector, journal, links, messages, safety};
use crate::diagnosis::describe_stop;
use crate::model::{Feature, Topic};
use crate::tui::action::OverlayAction;
use crate::tui::effect::{ClipboardContent, Effect};
use crate::tui::elements::Detail;
use crate::tui::event::{Key, KeyCode};
use crate::tui::filters::matches_filter;
use crate::tui::layout::popup;
use crate::tui::state::{InputMode, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::update::{self, close_and_forward, handle_overlay_action};
use crate::tui::widgets::context::DrawContext;
use crate::tui::widgets::frame::{draw_popup, inset};
use crate::tui::widgets::text::{Span, span, tone_style, wrap};
use crate::tui::widgets::{TextView, labeled_lines};
use crate::util::text::utc;
use crate::util::units::duration;

/// The width of the label column.
pub(crate) const LABEL_WIDTH: usize = 10;

/// Handles a key that detail pages do not bind. A main-screen key closes the page and then takes
/// effect.
pub(crate) fn on_unbound_key(state: &mut State, key: Key) -> Vec<Effect> {
    if let (InputMode::Detail { of, .. }, KeyCode::Char('y')) = (&state.mode, key.code) {
        let logs = state.selected_node().and_then(|node| journal::log_command(state, node));
        let content = match logs {
            Some(command) if *of == Detail::Node => ClipboardContent::Line(command),
            _ => ClipboardContent::Page(*of),
        };
        return vec![Effect::Copy(content)];
    }
    let scrolled = match key.code {
        KeyCode::Char('j') => Some(OverlayAction::Down),
        KeyCode::Char('k') => Some(OverlayAction::Up),
        KeyCode::Char('q') => Some(OverlayAction::Close),
        _ => None,
    };
    if let Some(action) = scrolled {
        return handle_overlay_action(state, action);
    }
    let shows = |wanted: Detail| matches!(state.mode, InputMode::Detail { of, .. } if of == wanted);
    let about = if shows(Detail::Links) || shows(Detail::Network) { links::blocked_link(state) } else { None };
    let about = about.or_else(|| shows(Detail::Clients).then_some(Topic::Reads));
    close_and_forward(state, key, about)
}

pub(crate) fn handle_action(state: &mut State, action: OverlayAction) -> Vec<Effect> {
    let InputMode::Detail { of, .. } = state.mode else { return Vec::new() };
    let (_, lines, area) = lay_out(state, of, &Theme::plain(), state.areas().body);
    let rows = usize::from(area.height.saturating_sub(2));
    let last = lines.len().saturating_sub(rows);
    let InputMode::Detail { of: subject, scroll } = &mut state.mode else { return Vec::new() };
    match (action, subject) {
        (OverlayAction::Run, Detail::Why) => {
            state.mode = InputMode::Browse;
            if let Some(operation) = diagnosis::remedy(state) {
                return update::request(state, operation);
            }
        }
        (OverlayAction::Run, Detail::Forecasts(shown)) if forecasts::previous_wrong(&state.view, None).is_some() => {
            *shown = forecasts::previous_wrong(state.view.as_ref(), *shown);
            *scroll = 0;
        }
        (OverlayAction::Run | OverlayAction::Close, _) => state.mode = InputMode::Browse,
        _ => *scroll = action.scroll(usize::from(*scroll).min(last), rows, last) as u16,
    }
    Vec::new()
}

/// Returns the preferred width of a page.
const fn preferred_width(of: Detail) -> u16 {
    match of {
        Detail::Safety | Detail::Links | Detail::Clients | Detail::Messages => safety::WIDTH,
        Detail::Faults | Detail::Forecasts(_) => forecasts::WIDTH,
        Detail::Comparison | Detail::Network | Detail::Checks => 140,
        Detail::Node | Detail::Entry(_) | Detail::Event(_) | Detail::Why => 76,
    }
}

/// Returns a page as plain text.
pub(crate) fn plain_text(state: &State, of: Detail, theme: &Theme) -> String {
    let lines = filter_lines(state, of, theme, contents(state, of, theme, preferred_width(of)).1);
    lines.iter().map(|line| line_text(line)).collect::<Vec<_>>().join("\n").trim_end().to_owned()
}

fn line_text(line: &[Span]) -> String {
    line.iter().map(|span| &*span.content).collect::<String>().trim_end().to_owned()
}

/// Removes the rows that do not match the search. A table's heading is always kept.
fn filter_lines(state: &State, of: Detail, theme: &Theme, mut lines: Vec<Vec<Span>>) -> Vec<Vec<Span>> {
    let words = state.search_text();
    if words.is_empty() || lines.is_empty() {
        return lines;
    }
    let heading = usize::from(matches!(of, Detail::Links | Detail::Messages));
    let below = lines.split_off(heading);
    // A line without a label continues the previous row.
    let rows = below.chunk_by(|_, next| line_text(next).starts_with(&label("")));
    let found = rows.filter(|row| matches_filter(words, &row.iter().map(|line| line_text(line)).collect::<String>()));
    lines.extend(found.flatten().cloned());
    if lines.len() == heading {
        lines.push(vec![span("no matching rows", theme.style(Slot::Muted))]);
    }
    lines
}

/// Returns a page's title, the lines that match the search, and the page's area within `body`.
fn lay_out(state: &State, of: Detail, theme: &Theme, body: Rect) -> (String, Vec<Vec<Span>>, Rect) {
    if of.is_tab() {
        let (title, lines) = contents(state, of, theme, body.width);
        return (title, filter_lines(state, of, theme, lines), body);
    }
    let columns = popup(state, body, preferred_width(of), 0).width;
    let (title, lines) = contents(state, of, theme, columns);
    let lines = filter_lines(state, of, theme, lines);
    let rows = u16::try_from(lines.len()).unwrap_or(u16::MAX).saturating_add(2);
    (title, lines, popup(state, body, columns, rows))
}

/// Draws a detail page as a pop-up.
pub(crate) fn draw(state: &State, of: Detail, scroll: u16, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let (title, lines, popup_area) = lay_out(state, of, theme, area);
    let below = lines.len().saturating_sub(usize::from(scroll) + usize::from(popup_area.height.saturating_sub(2)));
    let note = if below > 0 { format!("{below} more: PgDn  Esc closes") } else { String::from("Esc closes") };
    let note = [span(note, theme.style(Slot::Muted))];
    let inner = draw_popup(state, theme, &title, &note, popup_area, buf);
    TextView::new(state, &lines).scroll(scroll).render(inset(inner), buf);
}

/// Returns the title and lines of a page.
fn contents(state: &State, of: Detail, theme: &Theme, columns: u16) -> (String, Vec<Vec<Span>>) {
    let context = DrawContext::new(state, theme);
    let text_width = columns.saturating_sub(4);
    match of {
        Detail::Node => match state.selected_node() {
            Some(node) => {
                let mut lines = inspector::run_state_lines(&context, node, text_width);
                let answer = describe_stop(&state.view, state.session.groups(), node.id);
                lines.extend(labeled("may stop", &answer, Slot::Text, theme, text_width));
                lines.extend(inspector::fault_lines(&context, node, text_width));
                lines.extend(journal::lines(state, theme, node, text_width));
                lines.extend(inspector::node_lines(&context, node, text_width));
                lines.extend(inspector::peer_lines(&context, node));
                let rest = |own| inspector::report_lines(&context, node, own, text_width);
                lines.extend(node.native.as_deref().map_or_default(rest));
                (format!("Node {}", node.id), lines)
            }
            None => (String::from("Node"), Vec::new()),
        },
        Detail::Entry(_) | Detail::Clients if state.view.lacks(Feature::Entries) => {
            let reason = "this cluster is only monitored: the console reads no entries and sends no requests or faults";
            let lines = wrap(reason, text_width).into_iter();
            (String::from("Not available"), lines.map(|part| vec![span(part, theme.style(Slot::Muted))]).collect())
        }
        Detail::Why => (String::from("Why"), diagnosis::lines(state, theme, text_width)),
        Detail::Faults => (String::from("Faults"), forecasts::fault_lines(state, theme, text_width)),
        Detail::Forecasts(shown) => (String::from("Faults"), forecasts::lines(state, theme, text_width, shown)),
        Detail::Network => {
            (String::from("Network"), sections(state, &[Detail::Links, Detail::Messages], theme, columns))
        }
        Detail::Checks => (
            String::from("Checks"),
            sections(state, &[Detail::Safety, Detail::Faults, Detail::Clients], theme, columns),
        ),
        Detail::Safety => (String::from("Safety"), safety::lines(state, theme, text_width)),
        Detail::Entry(index) => (format!("Entry {index}"), entry::lines(state, theme, index, text_width)),
        Detail::Comparison => {
            (String::from("Since the branch point"), comparison::lines(&state.panels.comparison, theme, text_width))
        }
        Detail::Clients => (String::from("Clients"), clients::lines(state, theme, text_width)),
        Detail::Messages => (String::from("Messages"), messages::lines(state, theme, text_width)),
        Detail::Links => (String::from("Links"), links::lines(state, theme, text_width)),
        Detail::Event(serial) => (String::from("Event"), event_lines(state, theme, serial, text_width)),
    }
}

/// Joins the pages that apply to this cluster, each below its title.
fn sections(state: &State, pages: &[Detail], theme: &Theme, columns: u16) -> Vec<Vec<Span>> {
    let mut all = Vec::new();
    for page in pages {
        let applies = match page {
            Detail::Clients => state.view.has(Feature::Entries),
            Detail::Messages => state.view.nodes.iter().any(|node| !node.sent.is_empty()),
            _ => true,
        };
        if applies {
            let (title, lines) = contents(state, *page, theme, columns);
            all.push([vec![vec![span(title, theme.style(Slot::Key))]], lines].concat());
        }
    }
    all.join(&Vec::new())
}

fn event_lines(state: &State, theme: &Theme, serial: u64, columns: u16) -> Vec<Vec<Span>> {
    let muted = theme.style(Slot::Muted);
    let Some(line) = state.events.line(serial) else {
        return vec![vec![span("this event has been discarded", muted)]];
    };
    let mut lines: Vec<Vec<Span>> =
        wrap(&line.text, columns).into_iter().map(|text| vec![span(text, tone_style(theme, line.tone))]).collect();
    lines.push(Vec::new());
    let text = theme.style(Slot::Text);
    if line.is_from_journal {
        let when = format!("{} before attaching, from the node's journal", duration(line.at.since_start()));
        lines.push(vec![span(label("when"), muted), span(when, text)]);
    } else {
        lines.push(vec![span(label("when"), muted), span(state.time_of(line.at), text)]);
    }
    if let Some(unix_time) = line.unix_time {
        lines.push(vec![span(label("UTC"), muted), span(utc(unix_time.since_start()), text)]);
    }
    if let Some(node) = line.node {
        lines.push(vec![span(label("where"), muted), span(node.to_string(), theme.style(Slot::Text))]);
    }
    if let Some(cause) = &line.cause {
        lines.push(vec![span(label("because"), muted), span(cause.clone(), theme.style(Slot::Text))]);
    }
    lines
}

pub(crate) fn label(word: &str) -> String {
    format!("{word:<LABEL_WIDTH$}")
}

/// Formats a label and a value, wrapping the value as needed.
pub(crate) fn labeled(word: &str, value: &str, slot: Slot, theme: &Theme, columns: u16) -> Vec<Vec<Span>> {
    labeled_lines(theme, word, LABEL_WIDTH, value, theme.style(slot), columns)
}
