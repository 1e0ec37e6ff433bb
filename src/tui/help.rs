//! The searchable help panel. Enter runs the selected entry.
//!
//! The entries come from the action table, the grammar and `docs/reference/glossary.md`, so nothing
//! is described twice.

use std::borrow::Cow;

use super::action::{Action, BrowseAction, Context, Requirement, Row, TABLE};
use super::glyphs::Glyphs;
use super::keymap::Keymap;
use super::state::State;

/// An entry in the help.
#[derive(Clone, Debug)]
pub enum HelpEntry {
    Key(&'static Row),
    /// An operation's syntax and description.
    Operation(&'static str, Cow<'static, str>),
    /// A symbol and its meaning.
    Sign(&'static str, &'static str),
    /// A glossary term and its definition.
    Word(&'static str, &'static str),
}

/// Contexts, in the order of the help.
const ORDER: [Context; 12] = [
    Context::Browse,
    Context::Everywhere,
    Context::Stage,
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

/// The actions listed first in the help.
const MAIN: [BrowseAction; 10] = {
    use BrowseAction::{Clock, Command, Crash, Digit, Heal, Load, Partition, Restart, Submit, Why};
    [Digit, Crash, Restart, Partition, Heal, Submit, Load, Clock, Why, Command]
};

fn main_place(row: &Row) -> Option<usize> {
    MAIN.iter().position(|main| row.action == Action::Browse(*main))
}

const GLOSSARY: &str = include_str!("../../docs/reference/glossary.md");

impl HelpEntry {
    /// Returns the heading under which the entry is listed.
    #[must_use]
    pub fn heading(&self) -> &'static str {
        match self {
            Self::Key(row) if main_place(row).is_some() => "Main keys",
            Self::Key(row) => row.context.title(),
            Self::Operation(..) => "Operations, typed after :",
            Self::Sign(..) => "Symbols",
            Self::Word(..) => "Glossary",
        }
    }

    /// Returns the text that a search matches against.
    fn text(&self) -> String {
        match self {
            Self::Key(row) => format!("{} {} {}", row.name, row.help, row.context.title()),
            Self::Operation(how, what) => format!("{how} {what}"),
            Self::Sign(sign, what) => format!("{sign} {what}"),
            Self::Word(word, what) => format!("{word} {what}"),
        }
    }

    fn has_key(&self, keymap: &Keymap, word: &str) -> bool {
        matches!(self, Self::Key(row) if keymap.keys(row).iter().any(|key| key == word))
    }
}

fn signs(glyphs: &Glyphs) -> [(&'static str, &'static str); 25] {
    [
        (glyphs.leader, "node: leader"),
        (glyphs.follower, "node: follower"),
        (glyphs.learner, "node: learner, or starting"),
        (glyphs.candidate, "node: candidate, asks for votes"),
        (glyphs.pre_candidate, "node: pre-candidate, asks whether it could win"),
        (glyphs.down, "node: down; link: blocked"),
        (glyphs.halted, "node: halted, it stopped itself"),
        (glyphs.paused, "node: paused"),
        (glyphs.quarantined, "node: in quarantine, it may have lost entries"),
        (glyphs.unheard, "node: no data; link: not measured"),
        (glyphs.unknown, "unknown value"),
        ("[Oslo]", "entry: committed and applied; under load, cells show the term instead of the value"),
        ("(Oslo)", "entry: committed, not applied yet"),
        (" Oslo", "entry: not committed yet"),
        ("!Rome!", "entry: in conflict with the leader's log, and will be replaced"),
        ("==", "entry: only in a snapshot"),
        (glyphs.missing, "entry: missing"),
        (glyphs.before, "log: a problem off-screen left; e jumps to it"),
        (glyphs.after, "log: a problem off-screen right; e jumps to it"),
        (glyphs.good, "link: open"),
        ("%", "link: loses some messages"),
        ("~", "link: open, with a fault"),
        (glyphs.to, "link: blocked in this direction only"),
        (glyphs.beat, "a heartbeat"),
        ("*", "entry: written by Raft itself, for an election, a new client or a change of members"),
    ]
}

/// Returns the terms and definitions of the glossary's first table, which covers the dashboard.
fn words() -> impl Iterator<Item = (&'static str, &'static str)> {
    let rows =
        GLOSSARY.lines().skip_while(|line| !line.starts_with('|')).take_while(|line| line.starts_with('|')).skip(2);
    rows.filter_map(|row| {
        let mut cells = row.trim_matches('|').split('|').map(str::trim);
        Some((cells.next()?, cells.next()?))
    })
}

/// Returns the entries that match every word of `filter`, by description or by key.
#[must_use]
pub fn find(state: &State, filter: &str) -> Vec<HelpEntry> {
    let concerns = |row: &&Row| {
        let needs_mode = matches!(row.need, Requirement::Arm | Requirement::Pause | Requirement::Simulation);
        (!needs_mode || row.need.is_hinted(state.capabilities))
            && (row.context != Context::Stage || state.stage.is_some())
    };
    let keys = ORDER.into_iter().flat_map(|context| TABLE.iter().filter(move |row| row.context == context));
    let needs_arming = Requirement::Arm.is_hinted(state.capabilities);
    let operations = state.grammar.help().filter(|(how, what)| {
        (needs_arming || !how.contains("arm"))
            && (state.capabilities.simulation.is_yes() || !what.starts_with("simulated"))
    });
    let signs = signs(Glyphs::of(state.ascii));
    let all = keys
        .filter(concerns)
        .map(HelpEntry::Key)
        .chain(operations.map(|(how, what)| HelpEntry::Operation(how, what)))
        .chain(signs.into_iter().map(|(sign, what)| HelpEntry::Sign(sign, what)))
        .chain(words().map(|(word, what)| HelpEntry::Word(word, what)));
    let wanted: Vec<String> = filter.split_whitespace().map(str::to_lowercase).collect();
    let fits = |found: &HelpEntry| {
        let text = found.text().to_lowercase();
        wanted.iter().all(|word| text.contains(word.as_str()) || found.has_key(&state.keymap, word))
    };
    let mut found: Vec<HelpEntry> = all.filter(fits).collect();
    found.sort_by_key(|found| match found {
        HelpEntry::Key(row) if let Some(place) = main_place(row) => place,
        // Glossary terms that match by name rank directly after the main keys.
        HelpEntry::Word(word, _) if word.contains(filter.trim()) => MAIN.len(),
        _ => MAIN.len() + 1,
    });
    // If the filter is exactly a key, rank that key's action above all text matches.
    found.sort_by_key(|found| !(wanted.len() == 1 && found.has_key(&state.keymap, filter.trim())));
    found
}
