//! The last line of the screen, which shows key hints unless a prompt or search is open.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use super::widgets::{Pen, blank, span, spans_width, tone, width};
use crate::model::{Hosting, SessionMode};
use crate::tui::action::{Action, BrowseAction, Context, DialogAction as Act, OverlayAction, Row, TABLE};
use crate::tui::completion::Completions;
use crate::tui::dialog::Dialog;
use crate::tui::state::{InputMode, Prompt, PromptKind, Search, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::update::context;
use crate::tui::{command, state};

/// The minimum terminal width for the long forms of hints.
const ROOMY: u16 = 100;

/// The hints of the main screen that come before all others, in this order.
const FIRST: [BrowseAction; 12] = {
    use BrowseAction::{Arm, Clock, Command, Crash, Heal, Load, Menu, Partition, Picture, Restart, Submit, Why};
    [Arm, Crash, Restart, Partition, Heal, Submit, Clock, Why, Picture, Command, Menu, Load]
};

pub(super) fn draw(state: &State, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let above = Rect { y: area.y.saturating_sub(1), ..area };
    match &state.mode {
        InputMode::Prompt(prompt) => {
            draw_prompt(state, prompt, theme, area, buf);
            if let Some(completions) = &prompt.completions {
                draw_completions(state, completions, theme, Rect { y: above.y.saturating_sub(1), ..area }, buf);
                blank(theme, above, buf);
            }
            let message = prompt.error.as_deref().map(|error| (error, theme.style(Slot::Error)));
            let toast = state.toast.as_ref().map(|toast| (toast.text.as_str(), tone(theme, toast.tone)));
            let typed = Some(prompt).filter(|prompt| prompt.kind == PromptKind::Command);
            let usage = typed.and_then(|prompt| command::usage(state.grammar, prompt.input.value()));
            let forecast = typed.and_then(|prompt| {
                command::forecast(state.grammar, state.capabilities, &state.view, prompt.input.value())
            });
            if let Some((text, style)) = message.or(toast) {
                blank(theme, above, buf);
                Pen::new(buf, above, 0, state).skip(1).put(text, style);
            } else if let Some(forecast) = forecast {
                blank(theme, above, buf);
                let slot = if forecast.is_ok() { Slot::Text } else { Slot::Bad };
                let text = forecast.unwrap_or_else(|why| why);
                Pen::new(buf, above, 0, state).skip(1).put(&text, theme.style(slot));
            } else if let Some((how, what)) = usage {
                blank(theme, above, buf);
                let mut pen = Pen::new(buf, above, 0, state);
                pen.skip(1).put(how, theme.style(Slot::Key)).skip(2).put(&what, theme.style(Slot::Muted));
            }
        }
        InputMode::Browse
        | InputMode::Partition(_)
        | InputMode::Members(_)
        | InputMode::Timeline(_)
        | InputMode::Drills(_)
        | InputMode::Help(_)
        | InputMode::Groups(_)
        | InputMode::Detail { .. }
        | InputMode::Dialog(_) => match &state.search {
            Some(search) => draw_search(state, search, theme, area, buf),
            None => draw_keys(state, theme, area, buf),
        },
    }
}

/// Draws as many completions as fit, including the selected one.
fn draw_completions(state: &State, completions: &Completions, theme: &Theme, row: Rect, buf: &mut Buffer) {
    let Completions { words, selected } = completions;
    let columns =
        |first: usize| words[first..=*selected].iter().map(|word| usize::from(width(word)) + 2).sum::<usize>();
    let first = (0..*selected).find(|first| columns(*first) < usize::from(row.width)).unwrap_or(*selected);
    blank(theme, row, buf);
    let mut pen = Pen::new(buf, row, 0, state);
    for (at, word) in words.iter().enumerate().skip(first) {
        pen.put(&format!(" {word} "), theme.style(if at == *selected { Slot::Cursor } else { Slot::Text }));
    }
}

/// Draws the search text, with a cursor during editing and followed by the key hints afterwards.
fn draw_search(state: &State, search: &Search, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let mut pen = Pen::new(buf, area, 0, state);
    pen.skip(1).put("/", theme.style(Slot::Key));
    if search.is_typed {
        draw_line(&mut pen, &search.input, theme);
        pen.skip(2).put("Enter done  Esc shows all", theme.style(Slot::Muted));
    } else {
        pen.put(state.searched(), theme.style(Slot::Input)).skip(1);
        let rest = Rect { x: pen.column(), width: pen.left(), ..area };
        draw_keys(state, theme, rest, buf);
    }
}

fn draw_keys(state: &State, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let on_stage = matches!(state.mode, InputMode::Browse) && state::shown(state).is_some();
    let in_past = matches!(state.mode, InputMode::Browse) && state.replay.is_some();
    let context = match () {
        () if state.menu.is_some() => Context::Overlay,
        () if on_stage => Context::Stage,
        () if in_past => Context::Replay,
        () => context(&state.mode),
    };
    let in_detail = matches!(state.mode, InputMode::Detail { .. });
    let in_preview = matches!(state.mode, InputMode::Dialog(Dialog::Preview(_)));
    let runs = |row: &Row| row.action == Action::Overlay(OverlayAction::Run);
    let chooses = |row: &Row| matches!(row.action, Action::Dialog(Act::Less | Act::More));
    let fits = |row: &&Row| {
        let is_hinted = row.hint.is_some() && row.need.is_hinted(state.capabilities);
        row.context == context && is_hinted && !(in_detail && runs(row)) && !(in_preview && chooses(row))
    };
    let mut rows: Vec<&Row> = TABLE.iter().filter(fits).collect();
    rows.sort_by_key(|row| FIRST.iter().position(|first| row.action == Action::Browse(*first)).unwrap_or(FIRST.len()));
    let hint = |row: &Row| {
        let met = row.need.met(state.capabilities, &state.view.session.mode).is_yes();
        let (key, word) = if met { (Slot::Key, Slot::Hint) } else { (Slot::Placeholder, Slot::Placeholder) };
        let mut text = row.hint.unwrap_or("");
        if text == "pause" && state.view.stopped {
            text = "resume";
        }
        if text == "now" && state.replay.as_ref().is_some_and(|position| !position.is_live) {
            text = "end";
        }
        if text == "arm" && matches!(state.view.session.mode, SessionMode::Armed { .. }) {
            text = "disarm";
        }
        if text == "quit" && state.view.session.hosting == Hosting::Attached && area.width >= ROOMY {
            text = "quit (the cluster keeps running)";
        }
        let mut keys = state.keymap.shown(row);
        if text == "views" {
            // Show only the prefix key, which opens the menu of views.
            keys = keys.split(' ').next().unwrap_or_default().to_owned().into();
        }
        [span(keys, theme.style(key)), span(format!(" {text}"), theme.style(word))]
    };
    // The help and exit hints are always at the right. The other hints share the remaining width.
    let Some((out, others)) = rows.split_last() else { return };
    let (help, others): (Vec<&Row>, Vec<&Row>) =
        others.iter().partition(|row| row.action == Action::Browse(BrowseAction::Help));
    let out: Vec<_> = help.into_iter().chain([*out]).map(|row| hint(row).to_vec()).collect();
    let out = out.join(&span("  ", theme.style(Slot::Hint)));
    let mut pen = Pen::new(buf, area, 0, state);
    pen.skip(1);
    let end = area.right().saturating_sub(spans_width(&out) + 1);
    for row in others {
        let spans = hint(row);
        if pen.column() + spans_width(&spans) + 1 > end {
            break;
        }
        pen.spans(&spans).skip(2);
    }
    pen.to(end).spans(&out);
}

fn draw_prompt(state: &State, prompt: &Prompt, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let label = match prompt.kind.label() {
        ":" => String::from(":"),
        label => format!("{label}> "),
    };
    let mut pen = Pen::new(buf, area, 0, state);
    pen.skip(1).put(&label, theme.style(Slot::Key));
    draw_line(&mut pen, &prompt.input, theme);
    if prompt.input.value().is_empty() {
        pen.skip(1).put(&prompt.kind.placeholder(state.grammar), theme.style(Slot::Placeholder));
    }
    let hint =
        if prompt.kind == PromptKind::Command { "Tab complete  Enter go  Esc cancel" } else { "Enter go  Esc cancel" };
    if pen.left() > width(hint) + 2 {
        let column = area.right().saturating_sub(width(hint) + 1);
        pen.to(column).put(hint, theme.style(Slot::Muted));
    }
}

/// Draws a text field and its cursor.
pub(super) fn draw_line(pen: &mut Pen<'_>, input: &tui_input::Input, theme: &Theme) {
    let style = theme.style(Slot::Input);
    let room = usize::from(pen.left().saturating_sub(2)).max(1);
    let scroll = input.visual_scroll(room);
    let mut seen = 0;
    let (mut before, mut under, mut after) = (String::new(), String::from(" "), String::new());
    for (at, c) in input.value().chars().enumerate() {
        let wide = unicode_width::UnicodeWidthChar::width(c).unwrap_or(0);
        if seen >= scroll && seen + wide <= scroll + room {
            match at.cmp(&input.cursor()) {
                std::cmp::Ordering::Less => before.push(c),
                std::cmp::Ordering::Equal => under = c.to_string(),
                std::cmp::Ordering::Greater => after.push(c),
            }
        }
        seen += wide;
    }
    pen.put(&before, style).put(&under, theme.style(Slot::Cursor)).put(&after, style);
}
