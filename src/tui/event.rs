//! What reaches the console: keys, pasted text, sizes, time, views and observations.
//!
//! Kept true: keys are named here once (`c`, `ctrl-d`, `pgdn`), for the action table, the help and the tests alike.
//! Not here: how a terminal reports them (`input.rs`), what they mean (`action.rs`).

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use super::answers::TerminalFact;
use super::drills::DrillNews;
use crate::model::{ClusterView, Observation};

/// Something that the console takes note of.
#[derive(Clone, Debug)]
pub enum UiEvent {
    /// A key was pressed.
    Key(Key),
    Mouse(Mouse),
    /// Text was pasted; it never reaches key bindings.
    Paste(String),
    /// The terminal answered what it was asked at the start.
    Terminal(TerminalFact),
    /// The terminal has this size.
    Resize {
        /// Columns of the terminal.
        width: u16,
        /// Rows of the terminal.
        height: u16,
    },
    /// Real time since the console started.
    Tick {
        /// Real time since the console started, in milliseconds.
        now_ms: u64,
    },
    /// The cluster published what it is.
    View(Arc<ClusterView>),
    /// Something happened, or an operation was answered.
    Observed(Observation),
    /// The drill that runs tells something.
    Drill(DrillNews),
    /// Another theme is in use.
    ThemeChanged {
        /// Name of the theme.
        name: String,
    },
    /// The cluster is gone: nothing will be observed any more.
    ClusterGone,
}

/// What the mouse did, and in which cell, counted from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mouse {
    pub column: u16,
    pub row: u16,
    pub action: MouseAction,
}

/// What the mouse can do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MouseAction {
    /// The left button was pressed.
    Click,
    /// The right button was pressed.
    RightClick,
    /// The mouse moved while the left button was held.
    Drag,
    /// The wheel was turned up.
    Up,
    /// The wheel was turned down.
    Down,
}

/// A key with what was held down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Key {
    pub code: Code,
    pub ctrl: bool,
    pub alt: bool,
}

/// Keys that a terminal can report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    /// One that writes this character (Shift is in the character).
    Char(char),
    Enter,
    Esc,
    Tab,
    /// Shift and Tab.
    BackTab,
    Backspace,
    Delete,
    Up,
    Down,
    Left,
    Right,
    Home,
    End,
    PageUp,
    PageDown,
    F(u8),
    /// One that the console has no name for.
    Other,
}

impl Key {
    /// A key without Control or Alt.
    #[must_use]
    pub const fn plain(code: Code) -> Self {
        Self { code, ctrl: false, alt: false }
    }

    /// Whether it inserts a character where text is typed.
    #[must_use]
    pub const fn is_text(self) -> bool {
        matches!(self, Self { code: Code::Char(_), ctrl: false, alt: false })
    }

    /// Whether an ordinary terminal sends it differently from every other key.
    #[must_use]
    pub fn can_arrive(self) -> bool {
        match self.code {
            Code::Char(c) if self.ctrl => matches!(c, 'a'..='z' | ' ' | '4'..='7') && !matches!(c, 'i' | 'm'),
            // After an escape, these start a control sequence.
            Code::Char(c) => !(c.is_control() || self.alt && "[]OPX^_".contains(c)),
            Code::Enter | Code::Backspace => !self.ctrl,
            Code::Esc | Code::Tab | Code::BackTab => !self.ctrl && !self.alt,
            Code::F(number) => (1..=12).contains(&number),
            _ => true,
        }
    }

    /// The key that writes `c`.
    #[must_use]
    pub const fn char(c: char) -> Self {
        Self::plain(Code::Char(c))
    }
}

const NAMED: [(&str, Code); 15] = [
    ("space", Code::Char(' ')),
    ("enter", Code::Enter),
    ("esc", Code::Esc),
    ("tab", Code::Tab),
    ("shift-tab", Code::BackTab),
    ("backspace", Code::Backspace),
    ("delete", Code::Delete),
    ("up", Code::Up),
    ("down", Code::Down),
    ("left", Code::Left),
    ("right", Code::Right),
    ("home", Code::Home),
    ("end", Code::End),
    ("pgup", Code::PageUp),
    ("pgdn", Code::PageDown),
];

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.ctrl {
            write!(f, "ctrl-")?;
        }
        if self.alt {
            write!(f, "alt-")?;
        }
        if let Some((name, _)) = NAMED.iter().find(|(_, code)| *code == self.code) {
            return f.write_str(name);
        }
        match self.code {
            Code::Char(c) if c.is_control() => write!(f, "that key"),
            Code::Char(c) => write!(f, "{c}"),
            Code::F(number) => write!(f, "f{number}"),
            _ => write!(f, "that key"),
        }
    }
}

/// What was written where a key's name was expected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{0}` is not a valid key: write a character, or one of enter, esc, tab, space, up, pgdn, \
 ctrl-c, f1, …"
)]
pub struct NotAKey(pub String);

impl FromStr for Key {
    type Err = NotAKey;

    fn from_str(text: &str) -> Result<Self, NotAKey> {
        match text.split_once(['-', '+']).map(|(modifier, rest)| (modifier.to_ascii_lowercase(), rest)) {
            // Terminals do not distinguish Ctrl-K from Ctrl-k.
            Some((modifier, rest)) if modifier == "ctrl" => {
                return Ok(Self { ctrl: true, ..rest.to_ascii_lowercase().parse()? });
            }
            Some((modifier, rest)) if modifier == "alt" => return Ok(Self { alt: true, ..rest.parse()? }),
            _ => {}
        }
        let lower = text.to_ascii_lowercase().replace('+', "-");
        let aliases =
            [("escape", Code::Esc), ("return", Code::Enter), ("pageup", Code::PageUp), ("pagedown", Code::PageDown)];
        if let Some((_, code)) = NAMED.iter().chain(&aliases).find(|(name, _)| *name == lower) {
            return Ok(Self::plain(*code));
        }
        let mut chars = text.chars();
        match (chars.next(), chars.next()) {
            (Some(c), None) => Ok(Self::char(c)),
            (Some('f' | 'F'), Some(_)) => match lower.trim_start_matches('f').parse() {
                Ok(number) => Ok(Self::plain(Code::F(number))),
                Err(_) => Err(NotAKey(text.to_owned())),
            },
            _ => Err(NotAKey(text.to_owned())),
        }
    }
}
