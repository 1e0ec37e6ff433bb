//! The dashboard's symbols, in a Unicode set and an ASCII set.
//!
//! Each symbol is one cell wide, and none is an emoji. States always differ by symbol or text,
//! never by color alone.

use std::borrow::Cow;

use crate::model::{NodeView, RunState};
use crate::raft::Role;

/// A set of symbols.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Glyphs {
    pub leader: &'static str,
    pub follower: &'static str,
    /// A non-voting member.
    pub learner: &'static str,
    pub candidate: &'static str,
    pub pre_candidate: &'static str,
    pub down: &'static str,
    pub halted: &'static str,
    pub starting: &'static str,
    pub paused: &'static str,
    /// An unreachable node, or one whose role is unknown.
    pub unreachable: &'static str,
    pub quarantined: &'static str,
    pub unknown: &'static str,
    pub marker: &'static str,
    /// Follows the last committed entry of a log.
    pub commit: &'static str,
    pub bar_full: &'static str,
    pub bar_rest: &'static str,
    pub missing: &'static str,
    pub ellipsis: &'static str,
    pub separator: &'static str,
    pub dot: &'static str,
    /// A heartbeat in flight.
    pub heartbeat: &'static str,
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
    /// Bar chart levels, from lowest to highest.
    pub levels: [&'static str; 8],
    pub up: &'static str,
    pub below: &'static str,
    /// Points to content beyond the left edge.
    pub before: &'static str,
    /// Points to content beyond the right edge.
    pub after: &'static str,
}

/// The default symbols.
const UNICODE: Glyphs = Glyphs {
    leader: "★",
    follower: "○",
    learner: "◌",
    candidate: "◆",
    pre_candidate: "◇",
    down: "✗",
    halted: "■",
    starting: "◌",
    paused: "‖",
    unreachable: "?",
    quarantined: "□",
    unknown: "–",
    marker: "▶",
    commit: "◀",
    bar_full: "━",
    bar_rest: "─",
    missing: "·",
    ellipsis: "…",
    separator: "│",
    dot: "·",
    heartbeat: "•",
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

/// The symbols for terminals and fonts without Unicode support.
pub(crate) const ASCII: Glyphs = Glyphs {
    leader: "*",
    follower: "o",
    learner: "+",
    candidate: "C",
    pre_candidate: "p",
    down: "x",
    halted: "#",
    starting: "+",
    paused: "=",
    unreachable: "?",
    quarantined: "q",
    unknown: "-",
    marker: ">",
    commit: "|",
    bar_full: "#",
    bar_rest: "-",
    missing: ".",
    ellipsis: "~",
    separator: "|",
    dot: "-",
    heartbeat: "o",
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
    /// Returns the ASCII set or the Unicode set.
    pub(crate) const fn of(ascii: bool) -> &'static Self {
        if ascii { &ASCII } else { &UNICODE }
    }

    /// If `self` is the ASCII set, replaces the dashboard's Unicode punctuation and arrows in
    /// `text` with ASCII. Other characters are unchanged.
    pub(crate) fn transliterate<'a>(&self, text: &'a str) -> Cow<'a, str> {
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

    /// Returns the bar symbol for a fraction between 0 and 1.
    pub(crate) fn level(&self, part: f64) -> &'static str {
        let last = self.levels.len() - 1;
        // Clamp the index to the valid range. NaN becomes 0.
        self.levels[((part * last as f64).round().max(0.0) as usize).min(last)]
    }

    /// Returns the symbol for a node's role or run state.
    pub(crate) fn node(&self, node: &NodeView) -> &'static str {
        match (&node.run_state, node.role) {
            (RunState::Crashed { .. } | RunState::Stopped, _) => self.down,
            (RunState::Halted { .. }, _) => self.halted,
            (RunState::Paused | RunState::Sealed, _) => self.paused,
            (RunState::Unreachable { .. }, _) | (RunState::Running, None) => self.unreachable,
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

/// `TERM` prefixes of terminals that are limited to ASCII or to a 256-character font.
const PLAIN_TERMINALS: [&str; 7] = ["vt", "ansi", "linux", "cons25", "sun", "wy", "pcansi"];

/// Returns whether the locale uses UTF-8 and the terminal supports Unicode. `env_var` reads an
/// environment variable.
pub(crate) fn has_unicode(env_var: impl Fn(&str) -> Option<String>) -> bool {
    let term = env_var("TERM").unwrap_or_default();
    if PLAIN_TERMINALS.iter().any(|plain| term.starts_with(plain)) {
        return false;
    }
    let set = |name: &&str| env_var(name).filter(|value| !value.is_empty());
    let locale = ["LC_ALL", "LC_CTYPE", "LANG"].iter().find_map(set).unwrap_or_default();
    let locale = locale.to_ascii_lowercase();
    locale.contains("utf-8") || locale.contains("utf8")
}
