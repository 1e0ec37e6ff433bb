//! The last line of the screen, which shows key hints unless a prompt or search is open.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use super::dialog::Dialog;
use super::presentation::active_show;
use super::{prompt, search};
use crate::model::{Hosting, SessionMode};
use crate::tui::action::{
    Action, BINDINGS, Binding, BrowseAction, Context, DialogAction, OverlayAction, PresentationAction, ReplayAction,
    TimelineAction,
};
use crate::tui::state::{InputMode, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::update::key_context;
use crate::tui::widgets::text::{span, spans_width};
use crate::tui::widgets::writer::LineWriter;

/// The minimum terminal width for the long forms of hints.
const LONG_HINTS_WIDTH: u16 = 100;

/// The actions whose key hints come first on the main screen, in display order.
const PRIORITY_ACTIONS: [BrowseAction; 12] = {
    use BrowseAction::{Arm, Clock, Command, Crash, Diagram, Heal, Load, Menu, Partition, Restart, Submit, Why};
    [Arm, Crash, Restart, Partition, Heal, Submit, Clock, Why, Diagram, Command, Menu, Load]
};

pub(crate) fn draw(state: &State, theme: &Theme, area: Rect, buf: &mut Buffer) {
    match (&state.mode, &state.search) {
        (InputMode::Prompt(prompt), _) => prompt::draw(state, prompt, theme, area, buf),
        (_, Some(search)) => search::draw(state, search, theme, area, buf),
        (_, None) => draw_keys(state, theme, area, buf),
    }
}

pub(crate) fn draw_keys(state: &State, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let is_presenting = matches!(state.mode, InputMode::Browse) && active_show(state).is_some();
    let is_replaying = matches!(state.mode, InputMode::Browse) && state.replay.is_some();
    let context = match () {
        () if state.menu.is_some() => Context::Overlay,
        () if is_presenting => Context::Presentation,
        () if is_replaying => Context::Replay,
        () => key_context(&state.mode),
    };
    let in_detail = matches!(state.mode, InputMode::Detail { .. });
    let in_preview = matches!(state.mode, InputMode::Dialog(Dialog::Preview(_)));
    let runs = |row: &Binding| row.action == Action::Overlay(OverlayAction::Run);
    let chooses = |row: &Binding| matches!(row.action, Action::Dialog(DialogAction::Less | DialogAction::More));
    let fits = |row: &&Binding| {
        let is_hinted = row.hint.is_some() && row.requirement.is_hinted(state.session.capabilities());
        row.context == context && is_hinted && !(in_detail && runs(row)) && !(in_preview && chooses(row))
    };
    let mut rows: Vec<&Binding> = BINDINGS.iter().filter(fits).collect();
    rows.sort_by_key(|row| {
        PRIORITY_ACTIONS.iter().position(|first| row.action == Action::Browse(*first)).unwrap_or(PRIORITY_ACTIONS.len())
    });
    let hint = |row: &Binding| {
        let met = row.requirement.check(state.session.capabilities(), &state.view.session.mode).is_yes();
        let (key, word) = if met { (Slot::Key, Slot::Hint) } else { (Slot::Placeholder, Slot::Placeholder) };
        let mut text = row.hint.unwrap_or("");
        if matches!(row.action, Action::Browse(BrowseAction::Clock) | Action::Presentation(PresentationAction::Hold))
            && state.view.stopped
        {
            text = "resume";
        }
        if matches!(row.action, Action::Replay(ReplayAction::Last) | Action::Timeline(TimelineAction::Now))
            && state.replay.as_ref().is_some_and(|position| !position.is_live)
        {
            text = "end";
        }
        if row.action == Action::Browse(BrowseAction::Arm)
            && matches!(state.view.session.mode, SessionMode::Armed { .. })
        {
            text = "disarm";
        }
        if row.action == Action::Browse(BrowseAction::Quit)
            && state.view.session.hosting == Hosting::Attached
            && area.width >= LONG_HINTS_WIDTH
        {
            text = "quit (the cluster keeps running)";
        }
        let mut keys = state.keymap.key_label(row);
        if row.action == Action::Browse(BrowseAction::Diagram) {
            // The binding is a sequence of keys. Show only the first, which opens the menu of
            // views.
            keys = keys.split(' ').next().unwrap_or_default().to_owned().into();
        }
        [span(keys, theme.style(key)), span(format!(" {text}"), theme.style(word))]
    };
    // The help and exit hints are always at the right. The other hints share the remaining width.
    let Some((out, others)) = rows.split_last() else { return };
    let (help, others): (Vec<&Binding>, Vec<&Binding>) =
        others.iter().partition(|row| row.action == Action::Browse(BrowseAction::Help));
    let out: Vec<_> = help.into_iter().chain([*out]).map(|row| hint(row).to_vec()).collect();
    let out = out.join(&span("  ", theme.style(Slot::Hint)));
    let mut writer = LineWriter::new(buf, area, 0, state);
    writer.skip(1);
    let end = area.right().saturating_sub(spans_width(&out) + 1);
    for row in others {
        let spans = hint(row);
        if writer.column() + spans_width(&spans) + 1 > end {
            break;
        }
        writer.spans(&spans).skip(2);
    }
    writer.advance_to(end).spans(&out);
}
