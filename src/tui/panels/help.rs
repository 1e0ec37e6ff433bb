//! The searchable help panel. Enter runs the selected entry.
//!
//! It opens with the main keys that work on this cluster. The entries come from the action table, the
//! grammar and `docs/reference/glossary.md`, so nothing is described twice.

use std::borrow::Cow;

use ratatui::buffer::Buffer;
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::Rect;
use ratatui::widgets::Widget;

use super::prompt::{self, PromptKind};
use super::search::FilteredList;
use crate::model::{Operation, policy};
use crate::tui::action::{Action, BINDINGS, Binding, BrowseAction, Context, OverlayAction, binding};
use crate::tui::availability;
use crate::tui::effect::Effect;
use crate::tui::event::Key;
use crate::tui::glyphs::Glyphs;
use crate::tui::keymap::Keymap;
use crate::tui::layout::{centered, split_rows};
use crate::tui::state::{InputMode, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::update::{perform, warn};
use crate::tui::widgets::ListView;
use crate::tui::widgets::frame::draw_popup;
use crate::tui::widgets::text::{Span, padded, span, width, wrap};
use crate::tui::widgets::writer::{LineWriter, draw_input};

/// Contexts, in the order of the help.
const ORDER: [Context; 12] = [
    Context::Browse,
    Context::Everywhere,
    Context::Presentation,
    Context::Replay,
    Context::Drills,
    Context::Timeline,
    Context::Partition,
    Context::Members,
    Context::Prompt,
    Context::Choice,
    Context::Form,
    Context::Overlay,
];

/// The actions on the help's first page, which lists the first `MAIN_ACTIONS_MAX` that work.
const MAIN_ACTIONS: [BrowseAction; 26] = {
    #[cfg_attr(not(test), expect(clippy::enum_glob_use, reason = "this lists a third of the variants"))]
    use BrowseAction::*;
    [
        Digit, Crash, Restart, Partition, Heal, Submit, Load, Clock, Step, Slower, Faster, Campaign, Pause, Snapshot,
        Members, Why, NextTab, Present, Past, Command, Copy, Left, Open, Zoom, Groups, Arm,
    ]
};
const MAIN_ACTIONS_MAX: usize = 20;

const GLOSSARY: &str = include_str!("../../../docs/reference/glossary.md");

/// The width of the key column.
const KEY_WIDTH: u16 = 12;
/// The width of the help panel.
const WIDTH: u16 = 100;

/// An entry in the help.
#[derive(Clone, Debug)]
pub(crate) enum HelpEntry {
    Key(&'static Binding),
    /// An operation's syntax and description.
    Operation(&'static str, Cow<'static, str>),
    /// A symbol and its meaning.
    Symbol(&'static str, &'static str),
    /// A glossary term and its definition.
    Word(&'static str, &'static str),
}

impl HelpEntry {
    /// Returns the heading under which the entry is listed.
    pub(crate) fn heading(&self) -> &'static str {
        match self {
            Self::Key(row) if main_key_rank(row).is_some() => "Main keys",
            Self::Key(row) => row.context.title(),
            Self::Operation(..) => "Operations, typed after :",
            Self::Symbol(..) => "Symbols",
            Self::Word(..) => "Glossary",
        }
    }

    /// Returns the text that a search matches against.
    fn text(&self) -> String {
        match self {
            Self::Key(row) => format!("{} {} {}", row.name, row.help, row.context.title()),
            Self::Operation(syntax, what) => format!("{syntax} {what}"),
            Self::Symbol(symbol, what) => format!("{symbol} {what}"),
            Self::Word(word, what) => format!("{word} {what}"),
        }
    }

    fn has_key(&self, keymap: &Keymap, word: &str) -> bool {
        matches!(self, Self::Key(row) if keymap.keys(row).iter().any(|key| key == word))
    }
}

fn main_key_rank(row: &Binding) -> Option<usize> {
    MAIN_ACTIONS.iter().position(|main| row.action == Action::Browse(*main))
}

fn symbols(glyphs: &Glyphs) -> [(&'static str, &'static str); 25] {
    [
        (glyphs.leader, "node: leader"),
        (glyphs.follower, "node: follower"),
        (glyphs.learner, "node: learner, or starting"),
        (glyphs.candidate, "node: candidate, asks for votes"),
        (glyphs.pre_candidate, "node: pre-vote, asks whether it could win"),
        (glyphs.down, "node: down; link: blocked"),
        (glyphs.halted, "node: halted, it stopped itself"),
        (glyphs.paused, "node: frozen, or sealed"),
        (glyphs.quarantined, "node: in quarantine, it may have lost entries"),
        (glyphs.unreachable, "node: no data; link: not measured"),
        (glyphs.unknown, "unknown value"),
        ("t2 Oslo", "entry: written in term 2; a solid block is committed, and a faint one is not"),
        (glyphs.commit, "log: the node knows that the entries up to here are committed"),
        ("[Oslo]", "entry, without color: applied; (Oslo) is committed but not applied yet"),
        ("!Rome!", "entry: in conflict with the leader's log"),
        ("?a>b", "entry: a CAS, which writes b only if the value is a"),
        (glyphs.missing, "entry: missing"),
        (glyphs.before, "log: a problem off-screen left"),
        (glyphs.after, "log: a problem off-screen right"),
        (glyphs.good, "link: open"),
        ("%", "link: loses some messages"),
        ("~", "link: open, with a fault"),
        (glyphs.to, "link: blocked in this direction only"),
        (glyphs.heartbeat, "a heartbeat"),
        ("*", "entry: internal, such as the start of a term or of a client session"),
    ]
}

/// Returns the terms and definitions of the glossary's first table, which covers the dashboard.
fn glossary() -> impl Iterator<Item = (&'static str, &'static str)> {
    let rows =
        GLOSSARY.lines().skip_while(|line| !line.starts_with('|')).take_while(|line| line.starts_with('|')).skip(2);
    rows.filter_map(|row| {
        let mut cells = row.trim_matches('|').split('|').map(str::trim);
        Some((cells.next()?, cells.next()?))
    })
}

/// Returns the entries that match every word of `filter`, by description or by key. An empty filter
/// gives the main keys, and a blank one gives everything.
pub(crate) fn find(state: &State, filter: &str) -> Vec<HelpEntry> {
    if filter.is_empty() {
        let rows = MAIN_ACTIONS.into_iter().filter_map(|action| binding(Action::Browse(action)));
        return rows.filter(|row| availability::works(state, row)).take(MAIN_ACTIONS_MAX).map(HelpEntry::Key).collect();
    }
    let concerns = |row: &&Binding| availability::works(state, row) && !(row.is_rare() && filter.trim().is_empty());
    let keys = ORDER.into_iter().flat_map(|context| BINDINGS.iter().filter(move |row| row.context == context));
    let (grammar, capabilities) = (state.session.grammar(), state.session.capabilities());
    let operations = grammar.help().filter(|(syntax, _)| match grammar.sample(syntax) {
        Some(Operation::Arm { .. } | Operation::Disarm) => capabilities.arm.is_yes(),
        Some(operation) => policy::support_for(&operation, &capabilities).is_yes(),
        None => true,
    });
    let signs = symbols(state.glyphs());
    let all = keys
        .filter(concerns)
        .map(HelpEntry::Key)
        .chain(operations.map(|(syntax, what)| HelpEntry::Operation(syntax, what)))
        .chain(signs.into_iter().map(|(symbol, what)| HelpEntry::Symbol(symbol, what)))
        .chain(glossary().map(|(word, what)| HelpEntry::Word(word, what)));
    let wanted: Vec<String> = filter.split_whitespace().map(str::to_lowercase).collect();
    let fits = |found: &HelpEntry| {
        let text = found.text().to_lowercase();
        wanted.iter().all(|word| text.contains(word.as_str()) || found.has_key(&state.keymap, word))
    };
    let mut found: Vec<HelpEntry> = all.filter(fits).collect();
    found.sort_by_key(|found| match found {
        HelpEntry::Key(row) if let Some(place) = main_key_rank(row) => place,
        // A glossary entry whose term contains the filter ranks directly after `MAIN_ACTIONS`.
        HelpEntry::Word(word, _) if word.contains(filter.trim()) => MAIN_ACTIONS.len(),
        _ => MAIN_ACTIONS.len() + 1,
    });
    // If the filter is the name of a key, rank the action bound to that key above all text matches.
    found.sort_by_key(|found| !(wanted.len() == 1 && found.has_key(&state.keymap, filter.trim())));
    found
}

pub(crate) fn handle_action(state: &mut State, action: OverlayAction, page_size: usize) -> Vec<Effect> {
    let InputMode::Help(list) = &state.mode else { return Vec::new() };
    let entries = find(state, list.filter.value());
    let InputMode::Help(list) = &mut state.mode else { return Vec::new() };
    match (action, entries.get(list.selected)) {
        (OverlayAction::Run, Some(HelpEntry::Key(row))) => {
            state.mode = InputMode::Browse;
            return run_binding(state, row);
        }
        (OverlayAction::Run, Some(HelpEntry::Operation(syntax, _))) => {
            let word = syntax.split(' ').next().unwrap_or_default();
            prompt::open_with(state, PromptKind::Command, format!("{word} "));
        }
        // Symbols and glossary terms have no action to run.
        (OverlayAction::Run, Some(HelpEntry::Symbol(..) | HelpEntry::Word(..))) => {}
        (OverlayAction::Run, None) | (OverlayAction::Close, _) => state.mode = InputMode::Browse,
        _ => list.selected = action.scroll(list.selected, page_size, entries.len().saturating_sub(1)),
    }
    Vec::new()
}

fn run_binding(state: &mut State, row: &'static Binding) -> Vec<Effect> {
    let name = row.keys.first().and_then(|keys| keys.split(' ').next_back());
    match (row.context, name.and_then(|name| name.parse::<Key>().ok())) {
        (Context::Browse | Context::Everywhere, Some(key)) => perform(state, row.action, key),
        (Context::Partition, _) => warn(state, "that key works in the partition editor: press p first"),
        (Context::Timeline, _) => warn(state, "that key works in the timeline: press g t first"),
        (Context::Drills, _) => warn(state, "that key works in the drill list: press D first"),
        (Context::Presentation, _) => warn(state, "that key works in the scenes: press F5 first"),
        (Context::Replay, _) => warn(state, "that key works in history: press , first"),
        (Context::Members, _) => warn(state, "that key works in the members editor: press M first"),
        (Context::Prompt, _) => warn(state, "that key works while you type a line: press s or : first"),
        (Context::Choice | Context::Form, _) => warn(state, "that key works only in a dialog"),
        (Context::Overlay, _) | (_, None) => warn(state, "that key works while the help is open"),
    }
}

pub(crate) fn draw(state: &State, help: &FilteredList, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let found = find(state, help.filter.value());
    let mut lines = Vec::new();
    let mut selected = 0..0;
    let mut heading = "";
    for (place, entry) in found.iter().enumerate() {
        if entry.heading() != std::mem::replace(&mut heading, entry.heading()) {
            lines.push(vec![span(heading, theme.style(Slot::Heading))]);
        }
        let first = lines.len();
        lines.extend(entry_lines(state, theme, entry, place == help.selected, WIDTH.min(area.width).saturating_sub(4)));
        if place == help.selected {
            selected = first..lines.len();
        }
    }
    if help.filter.value().is_empty() {
        let more = "Type to search all keys, operations and terms, or press Space to list them.".to_owned();
        for text in availability::how_to_get_more(state).into_iter().chain([more]) {
            let parts = wrap(&text, WIDTH.min(area.width).saturating_sub(4));
            lines.extend(parts.into_iter().map(|part| vec![span(format!("  {part}"), theme.style(Slot::Muted))]));
        }
    }
    let place = centered(area, WIDTH, u16::try_from(lines.len()).unwrap_or(u16::MAX).max(2).saturating_add(3));
    let muted = theme.style(Slot::Muted);
    let note = [span("type to search  Enter runs  Esc closes", muted)];
    let title = if state.view.session.values_masked { "Help (values are masked)" } else { "Help" };
    let inner = draw_popup(state, theme, title, &note, place, buf);
    let mut writer = LineWriter::new(buf, inner, 0, state);
    writer.skip(1).write("search ", theme.style(Slot::Key));
    draw_input(&mut writer, &help.filter, theme);
    if found.is_empty() {
        LineWriter::new(buf, inner, 2, state).skip(1).write("no matches; press Backspace to edit the search", muted);
    }
    let [_, list_area] = split_rows(inner, [Length(1), Fill(1)]);
    // If the selected entry is taller than the list, keep its first line visible.
    let last = selected.end.min(selected.start + usize::from(list_area.height)).saturating_sub(1);
    ListView::new(state, theme, lines).highlight(selected).scroll_to(last).render(list_area, buf);
}

/// Formats a help entry, wrapping its description as needed.
fn entry_lines(state: &State, theme: &Theme, entry: &HelpEntry, is_selected: bool, columns: u16) -> Vec<Vec<Span>> {
    let (name, text, slots) = match entry {
        HelpEntry::Key(row) => {
            let keys = if state.display.is_ascii() {
                state.keymap.keys(row).join(" ").into()
            } else {
                state.keymap.key_label(row)
            };
            (keys, row.help.into(), [Slot::Key, Slot::Text])
        }
        HelpEntry::Operation(syntax, what) => ((*syntax).into(), what.clone(), [Slot::Key, Slot::Text]),
        HelpEntry::Symbol(name, what) | HelpEntry::Word(name, what) => {
            ((*name).into(), (*what).into(), [Slot::Title, Slot::Text])
        }
    };
    let indent = KEY_WIDTH.max(width(&name) + 2);
    let row = |(at, part): (usize, String)| {
        let style = theme.style(slots[0]);
        let marker = if is_selected && at == 0 {
            span(state.glyphs().marker, style.patch(theme.style(Slot::Key)))
        } else {
            span(" ", style)
        };
        let name = format!(" {}", padded(if at == 0 { &name } else { "" }, indent));
        vec![marker, span(name, style), span(part, theme.style(slots[1]))]
    };
    wrap(&state.glyphs().transliterate(&text), columns.saturating_sub(indent))
        .into_iter()
        .enumerate()
        .map(row)
        .collect()
}
