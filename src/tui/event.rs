//! The dashboard's input events, and the key names (`c`, `ctrl-d`, `pgdn`) used in bindings, help
//! and tests.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use super::input::TerminalReply;
use super::panels::drills::DrillUpdate;
use crate::model::{ClusterView, Observation};
use crate::util::time::RealTime;

/// An event that updates the dashboard's state.
#[derive(Clone, Debug)]
pub enum UiEvent {
    Key(Key),
    Mouse(Mouse),
    /// Text was pasted. Pasted text never triggers key bindings.
    Paste(String),
    /// The terminal replied to a startup query.
    Terminal(TerminalReply),
    /// The terminal was resized.
    Resize {
        width: u16,
        height: u16,
    },
    Tick {
        /// Real time since the console started.
        now: RealTime,
    },
    /// The session published a new view of the cluster.
    View(Arc<ClusterView>),
    /// A cluster event occurred, or an operation was answered.
    Observed(Observation),
    /// The running drill made progress or finished.
    Drill(DrillUpdate),
    /// The active theme changed.
    ThemeChanged {
        name: String,
    },
    /// The session has ended, and no more observations will arrive.
    SessionEnded,
}

/// A mouse event at a zero-based cell position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mouse {
    pub column: u16,
    pub row: u16,
    pub action: MouseAction,
}

/// The kind of a mouse event.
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

/// A key with its modifiers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Key {
    pub code: KeyCode,
    pub ctrl: bool,
    pub alt: bool,
}

/// Keys that a terminal can report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyCode {
    /// A character key, with Shift already applied.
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
    /// Any other key.
    Other,
}

impl Key {
    /// Returns a key without Control or Alt.
    pub(crate) const fn plain(code: KeyCode) -> Self {
        Self { code, ctrl: false, alt: false }
    }

    /// Returns whether the key inserts a character in a text field.
    pub(crate) const fn is_text(self) -> bool {
        matches!(self, Self { code: KeyCode::Char(_), ctrl: false, alt: false })
    }

    /// Returns whether ordinary terminals can send this key distinctly from all other keys.
    pub(crate) fn is_distinguishable(self) -> bool {
        match self.code {
            KeyCode::Char(c) if self.ctrl => matches!(c, 'a'..='z' | ' ' | '4'..='7') && !matches!(c, 'i' | 'm'),
            // Alt is sent as ESC, and ESC followed by one of these characters starts a control
            // sequence.
            KeyCode::Char(c) => !(c.is_control() || (self.alt && "[]OPX^_".contains(c))),
            KeyCode::Enter | KeyCode::Backspace => !self.ctrl,
            KeyCode::Esc | KeyCode::Tab | KeyCode::BackTab => !self.ctrl && !self.alt,
            KeyCode::F(number) => (1..=12).contains(&number),
            _ => true,
        }
    }

    /// Returns the key that writes `c`.
    #[must_use]
    pub const fn char(c: char) -> Self {
        Self::plain(KeyCode::Char(c))
    }
}

const NAMED: [(&str, KeyCode); 15] = [
    ("space", KeyCode::Char(' ')),
    ("enter", KeyCode::Enter),
    ("esc", KeyCode::Esc),
    ("tab", KeyCode::Tab),
    ("shift-tab", KeyCode::BackTab),
    ("backspace", KeyCode::Backspace),
    ("delete", KeyCode::Delete),
    ("up", KeyCode::Up),
    ("down", KeyCode::Down),
    ("left", KeyCode::Left),
    ("right", KeyCode::Right),
    ("home", KeyCode::Home),
    ("end", KeyCode::End),
    ("pgup", KeyCode::PageUp),
    ("pgdn", KeyCode::PageDown),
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
            KeyCode::Char(c) if c.is_control() => write!(f, "that key"),
            KeyCode::Char(c) => write!(f, "{c}"),
            KeyCode::F(number) => write!(f, "f{number}"),
            _ => write!(f, "that key"),
        }
    }
}

/// The error for an invalid key name.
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
        let aliases = [
            ("escape", KeyCode::Esc),
            ("return", KeyCode::Enter),
            ("pageup", KeyCode::PageUp),
            ("pagedown", KeyCode::PageDown),
        ];
        if let Some((_, code)) = NAMED.iter().chain(&aliases).find(|(name, _)| *name == lower) {
            return Ok(Self::plain(*code));
        }
        let mut chars = text.chars();
        match (chars.next(), chars.next()) {
            (Some(c), None) => Ok(Self::char(c)),
            (Some('f' | 'F'), Some(_)) => match lower.trim_start_matches('f').parse() {
                Ok(number) => Ok(Self::plain(KeyCode::F(number))),
                Err(_) => Err(NotAKey(text.to_owned())),
            },
            _ => Err(NotAKey(text.to_owned())),
        }
    }
}
