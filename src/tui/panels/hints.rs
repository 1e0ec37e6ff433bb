//! The last line of the screen, which shows key hints unless a prompt or search is open.

use ratatui::buffer::Buffer;
use ratatui::layout::{Position, Rect};

use super::dialog::Dialog;
use super::presentation::active_show;
use super::{prompt, search};
use crate::model::{ElectionRules, Hosting, SessionMode};
use crate::tui::action::{
    self, Action, BINDINGS, Binding, BrowseAction, Context, DialogAction, OverlayAction, PresentationAction,
    ReplayAction, TimelineAction,
};
use crate::tui::availability;
use crate::tui::event::Key;
use crate::tui::state::{InputMode, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::update::key_context;
use crate::tui::widgets::text::width;
use crate::tui::widgets::writer::LineWriter;

/// The minimum terminal width for the long forms of hints.
const LONG_HINTS_WIDTH: u16 = 100;

/// The actions whose key hints come first on the main screen, in display order.
const PRIORITY_ACTIONS: [BrowseAction; 15] = {
    use BrowseAction::{
        Arm, Campaign, Clock, Command, Crash, Diagram, Heal, Load, Menu, Partition, Pause, Restart, Snapshot, Submit,
        Why,
    };
    [Arm, Crash, Restart, Partition, Heal, Submit, Clock, Why, Campaign, Pause, Snapshot, Diagram, Command, Menu, Load]
};

pub(crate) fn draw(state: &State, theme: &Theme, area: Rect, buf: &mut Buffer) {
    match (&state.mode, &state.search) {
        (InputMode::Prompt(prompt), _) => prompt::draw(state, prompt, theme, area, buf),
        (_, Some(search)) => search::draw(state, search, theme, area, buf),
        (_, None) => draw_keys(state, theme, area, buf),
    }
}

/// A key with its description, and the column at which it starts.
struct Hint {
    row: &'static Binding,
    keys: String,
    text: &'static str,
    x: u16,
}

impl Hint {
    fn new(state: &State, row: &'static Binding, columns: u16) -> Self {
        let is_past_recording = state.replay.as_ref().is_some_and(|position| !position.is_live);
        let is_attached = state.view.session.hosting == Hosting::Attached;
        let text = match row.action {
            Action::Browse(BrowseAction::Clock) | Action::Presentation(PresentationAction::Hold)
                if state.view.stopped =>
            {
                "resume"
            }
            Action::Replay(ReplayAction::Last) | Action::Timeline(TimelineAction::Now) if is_past_recording => "end",
            Action::Browse(BrowseAction::Arm) if matches!(state.view.session.mode, SessionMode::Armed { .. }) => {
                "disarm"
            }
            Action::Browse(BrowseAction::Quit) if is_attached && !is_past_recording && columns >= LONG_HINTS_WIDTH => {
                "quit (the cluster keeps running)"
            }
            _ => row.hint.unwrap_or(""),
        };
        let mut keys = state.keymap.key_label(row).into_owned();
        if row.action == Action::Browse(BrowseAction::Diagram) {
            // The binding is a sequence of keys. Show only the first, which opens the menu of views.
            keys.truncate(keys.find(' ').unwrap_or(keys.len()));
        }
        Self { row, keys, text, x: 0 }
    }

    fn width(&self) -> u16 {
        width(&self.keys) + 1 + width(self.text)
    }
}

/// Returns the actions that have a hint in the current mode, the most important first.
fn hinted_actions(state: &State) -> Vec<&'static Binding> {
    let is_browsing = matches!(state.mode, InputMode::Browse);
    let context = match () {
        () if state.menu.is_some() => Context::Overlay,
        () if is_browsing && active_show(state).is_some() => Context::Presentation,
        () if is_browsing && state.replay.is_some() => Context::Replay,
        () => key_context(&state.mode),
    };
    let is_unused = |row: &Binding| match row.action {
        // With pre-vote, an early timeout rarely has any effect.
        Action::Browse(BrowseAction::Campaign) => state.view.rules != Some(ElectionRules::Paper),
        Action::Overlay(OverlayAction::Run) => matches!(state.mode, InputMode::Detail { .. }),
        Action::Dialog(DialogAction::Less | DialogAction::More) => {
            matches!(state.mode, InputMode::Dialog(Dialog::Preview(_)))
        }
        _ => false,
    };
    let mut rows: Vec<_> = BINDINGS.iter().filter(|row| row.context == context && row.hint.is_some()).collect();
    rows.retain(|row| !is_unused(row) && availability::works(state, row));
    rows.sort_by_key(|row| {
        PRIORITY_ACTIONS.iter().position(|first| row.action == Action::Browse(*first)).unwrap_or(PRIORITY_ACTIONS.len())
    });
    // In a recording, the main screen's key for quitting is the way out.
    if context == Context::Replay && state.replay.as_ref().is_some_and(|position| !position.is_live) {
        rows.extend(action::binding(Action::Browse(BrowseAction::Quit)));
    }
    rows
}

/// Returns the hints that fit in `area`, from left to right. Help and exit are always at the right.
fn place(state: &State, area: Rect) -> Vec<Hint> {
    let mut hints: Vec<_> = hinted_actions(state).into_iter().map(|row| Hint::new(state, row, area.width)).collect();
    let exit = hints.pop();
    let help = hints.extract_if(.., |hint| hint.row.action == Action::Browse(BrowseAction::Help)).next();
    let right: Vec<_> = help.into_iter().chain(exit).collect();
    let end = (area.right() + 1).saturating_sub(right.iter().map(|hint| hint.width() + 2).sum());
    let mut placed = Vec::new();
    let mut x = area.x + 1;
    for hint in hints {
        let next = x + hint.width() + 2;
        if next > end + 1 {
            break;
        }
        placed.push(Hint { x, ..hint });
        x = next;
    }
    x = end;
    for hint in right {
        let next = x + hint.width() + 2;
        placed.push(Hint { x, ..hint });
        x = next;
    }
    placed
}

/// Returns the key of the hint at a screen position.
pub(crate) fn key_at(state: &State, area: Rect, at: Position) -> Option<Key> {
    if !area.contains(at) || matches!(state.mode, InputMode::Prompt(_)) || state.search.is_some() {
        return None;
    }
    let hint = place(state, area).into_iter().find(|hint| (hint.x..hint.x + hint.width()).contains(&at.x))?;
    state.keymap.keys(hint.row).first()?.split(' ').next()?.parse().ok()
}

pub(crate) fn draw_keys(state: &State, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let mut writer = LineWriter::new(buf, area, 0, state);
    for hint in place(state, area) {
        writer
            .advance_to(hint.x)
            .write(&hint.keys, theme.style(Slot::Key))
            .skip(1)
            .write(hint.text, theme.style(Slot::Hint));
    }
}
