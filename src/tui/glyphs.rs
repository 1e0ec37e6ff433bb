//! The signs that the console draws with: one set for most terminals, one of ASCII only.
//!
//! Kept true: each takes one cell; none is an emoji; each state differs in its sign or word, never by colour alone.

use std::borrow::Cow;

use crate::model::{NodeView, RunState};
use crate::raft::Role;

/// A set of signs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Glyphs {
    pub leader: &'static str,
    pub follower: &'static str,
    /// A node that gets the log and does not vote.
    pub learner: &'static str,
    pub candidate: &'static str,
    pub pre_candidate: &'static str,
    pub down: &'static str,
    pub halted: &'static str,
    pub starting: &'static str,
    pub paused: &'static str,
    /// A node of which nothing is heard.
    pub unheard: &'static str,
    pub quarantined: &'static str,
    pub unknown: &'static str,
    pub mark: &'static str,
    pub bar_full: &'static str,
    pub bar_rest: &'static str,
    pub missing: &'static str,
    pub ellipsis: &'static str,
    pub separator: &'static str,
    pub dot: &'static str,
    /// A heartbeat on its way.
    pub beat: &'static str,
    pub running: &'static str,
    pub stopped: &'static str,
    pub to: &'static str,
    pub range: &'static str,
    pub horizontal: &'static str,
    pub vertical: &'static str,
    pub corners: [&'static str; 4],
    pub focus_horizontal: &'static str,
    pub focus_vertical: &'static str,
    pub focus_corners: [&'static str; 4],
    pub good: &'static str,
    pub bad: &'static str,
    /// From the lowest bar to the highest.
    pub levels: [&'static str; 8],
    pub up: &'static str,
    pub below: &'static str,
    /// Something lies to the left of what is shown …
    pub before: &'static str,
    /// … or to the right.
    pub after: &'static str,
}

/// For most terminals.
pub const UNICODE: Glyphs = Glyphs {
    leader: "★",
    follower: "○",
    learner: "◌",
    candidate: "◆",
    pre_candidate: "◇",
    down: "✗",
    halted: "■",
    starting: "◌",
    paused: "‖",
    unheard: "?",
    quarantined: "□",
    unknown: "–",
    mark: "▶",
    bar_full: "━",
    bar_rest: "─",
    missing: "·",
    ellipsis: "…",
    separator: "│",
    dot: "·",
    beat: "•",
    running: "▶",
    stopped: "■",
    to: "→",
    range: "–",
    horizontal: "─",
    vertical: "│",
    corners: ["╭", "╮", "╰", "╯"],
    focus_horizontal: "━",
    focus_vertical: "┃",
    focus_corners: ["┏", "┓", "┗", "┛"],
    good: "✓",
    bad: "✗",
    levels: ["▁", "▂", "▃", "▄", "▅", "▆", "▇", "█"],
    up: "↑",
    below: "↓",
    before: "‹",
    after: "›",
};

/// For terminals and fonts that have nothing else.
pub const ASCII: Glyphs = Glyphs {
    leader: "*",
    follower: "o",
    learner: "+",
    candidate: "C",
    pre_candidate: "p",
    down: "x",
    halted: "#",
    starting: "+",
    paused: "=",
    unheard: "?",
    quarantined: "q",
    unknown: "-",
    mark: ">",
    bar_full: "#",
    bar_rest: "-",
    missing: ".",
    ellipsis: "~",
    separator: "|",
    dot: "-",
    beat: "o",
    running: ">",
    stopped: "#",
    to: ">",
    range: "-",
    horizontal: "-",
    vertical: "|",
    corners: ["+", "+", "+", "+"],
    focus_horizontal: "=",
    focus_vertical: "|",
    focus_corners: ["+", "+", "+", "+"],
    good: "+",
    bad: "x",
    levels: ["_", ".", "-", ":", "=", "+", "*", "#"],
    up: "^",
    below: "v",
    before: "<",
    after: ">",
};

impl Glyphs {
    /// The set for a state.
    #[must_use]
    pub const fn of(ascii: bool) -> &'static Self {
        if ascii { &ASCII } else { &UNICODE }
    }

    /// A sentence in this set: signs of the narrator that ASCII lacks are spelt out. Keys and values stay as they are.
    #[must_use]
    pub fn spell<'a>(&self, text: &'a str) -> Cow<'a, str> {
        if self.ellipsis == UNICODE.ellipsis || text.is_ascii() {
            return Cow::Borrowed(text);
        }
        let spelt = |c: char| match c {
            '§' => Some("par. "),
            '…' => Some("..."),
            '–' => Some("-"),
            '→' | '›' => Some(">"),
            '↑' => Some("^"),
            '↓' => Some("v"),
            '←' | '‹' => Some("<"),
            _ => None,
        };
        let mut out = String::with_capacity(text.len());
        for c in text.chars() {
            match spelt(c) {
                Some(words) => out += words,
                None => out.push(c),
            }
        }
        Cow::Owned(out)
    }

    /// The bar for a part of the highest, from 0 to 1.
    #[must_use]
    pub fn level(&self, part: f64) -> &'static str {
        let last = self.levels.len() - 1;
        // Never beyond the last: what is no number is 0.
        self.levels[((part * last as f64).round().max(0.0) as usize).min(last)]
    }

    /// The sign of a node.
    #[must_use]
    pub fn node(&self, node: &NodeView) -> &'static str {
        match (&node.run_state, node.role) {
            (RunState::Crashed { .. }, _) => self.down,
            (RunState::Halted { .. }, _) => self.halted,
            (RunState::Paused | RunState::Sealed, _) => self.paused,
            (RunState::Unreachable { .. }, _) | (RunState::Running, None) => self.unheard,
            (RunState::Connecting | RunState::Starting, _) => self.starting,
            (RunState::Running, _) if node.is_quarantined() => self.quarantined,
            (RunState::Running, Some(Role::Leader)) => self.leader,
            (RunState::Running, Some(Role::Follower)) if node.is_learner => self.learner,
            (RunState::Running, Some(Role::Follower)) => self.follower,
            (RunState::Running, Some(Role::Candidate)) => self.candidate,
            (RunState::Running, Some(Role::PreCandidate)) => self.pre_candidate,
        }
    }
}

/// Terminals that have no more than ASCII, or a font of 256 signs, by the beginning of their name.
const PLAIN_TERMINALS: [&str; 7] = ["vt", "ansi", "linux", "cons25", "sun", "wy", "pcansi"];

/// Whether these signs can be shown: the locale writes text as UTF-8, and the terminal is none of the old ones. `look` finds
/// variables of the environment.
#[must_use]
pub fn has_unicode(look: impl Fn(&str) -> Option<String>) -> bool {
    let term = look("TERM").unwrap_or_default();
    if PLAIN_TERMINALS.iter().any(|plain| term.starts_with(plain)) {
        return false;
    }
    let set = |name: &&str| look(name).filter(|value| !value.is_empty());
    let locale = ["LC_ALL", "LC_CTYPE", "LANG"].iter().find_map(set).unwrap_or_default();
    let locale = locale.to_ascii_lowercase();
    locale.contains("utf-8") || locale.contains("utf8")
}
